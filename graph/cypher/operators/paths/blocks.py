"""All trails from a node, depth first by *blocks*; also walks and acyclic paths (``PathMode``).

A block is a few thousand partial trails of equal length, held as a matrix of relationship ids.
Going on from all of them at once is a handful of array operations; the stack of blocks waiting is
bounded by depth times fan-out of one block, never by the number of trails. How trails go on is
what the two operators differ in: by one relationship (``variable``), or by what a plan finds
(``repeat``).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    Operator,
    entity_ids,
    page_sizes,
    pages,
    pick,
)
from rayft.graph.cypher.operators.paths.walks import Matrix, relationship_lists
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.references import NodeRef
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["Block", "TrailsOperator"]


@dataclass(slots=True)
class Block:
    """Partial trails of equally many repetitions."""

    rows: IntArray  # where they come from
    nodes: IntArray  # where they have come to
    trail: Matrix  # relationships in the order walked, those of one repetition as they are read
    lists: tuple[Matrix, ...] = ()  # one column for each repetition

    @property
    def nbytes(self) -> int:
        lists = sum(matrix.nbytes for matrix in self.lists)
        return self.rows.nbytes + self.nodes.nbytes + self.trail.nbytes + lists

    def take(self, rows: IntArray | BoolArray | slice) -> Block:
        lists = tuple(matrix[rows] for matrix in self.lists)
        return Block(self.rows[rows], self.nodes[rows], self.trail[rows], lists)


class TrailsOperator(Operator):
    """Input rows with each trail that begins at a node of theirs.

    ``lists``: what a block has besides relationships. ``width``: relationships in a repetition.
    ``length``: a column for the number of relationships.
    """

    __slots__ = (
        "input",
        "into",
        "length",
        "lists",
        "maximum",
        "minimum",
        "mode",
        "relationships",
        "reverse",
        "source",
        "target",
        "width",
    )

    def __init__(
        self,
        input: Operator,
        ends: tuple[str, str],
        repetitions: tuple[int, int | None],
        relationships: str | None,
        *,
        into: bool,
        reverse: bool,
        width: int = 1,
        lists: tuple[tuple[str, Kind], ...] = (),
        mode: PathMode | None = None,
        length: str | None = None,
    ) -> None:
        self.input = input
        self.source, self.target = ends
        self.minimum, self.maximum = repetitions
        self.relationships = relationships
        self.into = into
        self.reverse = reverse
        self.width = width
        self.lists = lists
        self.mode = mode
        self.length = length

    @abstractmethod
    def following(self, execution: Execution, chunk: Chunk, block: Block) -> Iterable[Block]:
        """The trails of a block with one more repetition; of those given last, more come first."""

    def repetitions_max(self, execution: Execution) -> int | None:
        return self.maximum

    def fresh(
        self,
        root: GraphReads,
        before: Matrix,
        relationships: IntArray,
        ends: tuple[IntArray, IntArray],
    ) -> BoolArray:
        """Which trails may go on with a relationship, or a repetition with it, from end to end."""
        if self.mode is PathMode.WALK:
            return np.ones(len(relationships), dtype=np.bool_)
        fresh: BoolArray = ~(before == relationships[:, None]).any(axis=1)
        if self.mode is PathMode.ACYCLIC:
            here, there = ends
            fresh &= here != there
            # The ends of the relationships so far are the nodes so far.
            for nodes in root.relationship_ends(before.ravel()):
                fresh &= ~(nodes.reshape(before.shape) == there[:, None]).any(axis=1)
        return fresh

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            execution.budget.check()
            ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
            rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
            rows = rows[execution.context.root.nodes_alive(ids[rows])]
            yield from self._trails(execution, chunk, rows, ids[rows])

    def _trails(
        self, execution: Execution, chunk: Chunk, rows: IntArray, nodes: IntArray
    ) -> Iterator[Chunk]:
        allowed = self.repetitions_max(execution)
        budget, maximum = execution.budget, execution.shorter(allowed)
        nothing = np.zeros((len(rows), 0), dtype=np.int64)
        stack = [Block(rows, nodes, nothing, (nothing,) * len(self.lists))]
        budget.charge(stack[0].nbytes)
        sizes = page_sizes(execution, FEW_ROWS)
        while stack:
            budget.check()
            block = stack.pop()
            budget.release(block.nbytes)
            depth = block.trail.shape[1] // self.width
            if depth >= self.minimum:
                yield from self._output(chunk, block, sizes)
            if not len(block.rows):
                continue
            if maximum is not None and depth >= maximum:
                execution.cut_off(allowed, depth, chunk, block.rows)
                continue
            for longer in self.following(execution, chunk, block):
                longer = self._within(execution, chunk, longer)
                budget.charge(longer.nbytes)
                stack.append(longer)

    def _within(self, execution: Execution, chunk: Chunk, block: Block) -> Block:
        """The trails whose newest relationships ``Execution.within`` allows."""
        if execution.within is None or execution.partition is None:
            return block
        rows = chunk.columns[execution.partition].data[block.rows]
        before, newest = block.trail[:, : -self.width], block.trail[:, -self.width :]
        steps = newest * execution.argument.length + rows[:, None]
        allowed = among(steps.ravel(), execution.within).reshape(steps.shape)
        allowed &= (before[:, :, None] != newest[:, None, :]).all(axis=1)  # also in a WALK
        return block.take(np.flatnonzero(allowed.all(axis=1)))

    def _output(self, chunk: Chunk, block: Block, sizes: Iterator[int]) -> Iterator[Chunk]:
        if self.into:
            targets, valid = entity_ids(chunk.columns[self.target], Kind.NODE)
            mask = targets[block.rows] == block.nodes
            if valid is not None:
                mask &= valid[block.rows]
            block = block.take(mask)
        for part in map(block.take, pages(len(block.rows), sizes)):
            added: dict[str, Vector] = {}
            if self.relationships is not None:
                added[self.relationships] = relationship_lists(self._as_read(part.trail))
            for matrix, (name, kind) in zip(part.lists, self.lists, strict=True):
                added[name] = _lists(matrix[:, ::-1] if self.reverse else matrix, kind)
            if self.length is not None:
                added[self.length] = Vector(Kind.INT, np.full(len(part.rows), part.trail.shape[1]))
            if not self.into:
                added[self.target] = Vector(Kind.NODE, part.nodes)
            yield pick(chunk, part.rows, added)

    def _as_read(self, trail: Matrix) -> Matrix:
        """The relationships from left to right, if they were walked the other way."""
        if not self.reverse or not trail.shape[1]:
            return trail
        return trail.reshape(len(trail), -1, self.width)[:, ::-1].reshape(len(trail), -1)


def _lists(matrix: Matrix, kind: Kind) -> Vector:
    if kind is Kind.RELATIONSHIP:
        return relationship_lists(matrix)
    return Vector.objects([[NodeRef(id) for id in row] for row in matrix.tolist()])
