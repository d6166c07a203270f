"""Expansion over variable numbers of relationships: trails, and sets of nodes reached.

A trail uses no relationship twice (openCypher 9: relationship uniqueness). Trails are enumerated
by blocks, see ``blocks``.

Where only the nodes reached matter (``reach``), each (row, node) pair is visited once, level by
level. That is equal because the shortest way to a node is a trail, provided that the minimum is at
most 1 (see ``rules/reach.py`` for the case of a node that reaches itself).
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, entity_ids, pick
from rayft.graph.cypher.operators.expand import DIRECTIONS, expand_pieces
from rayft.graph.cypher.operators.paths.blocks import Block, TrailsOperator
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.operators.paths.walks import path_vector
from rayft.graph.cypher.plan import WALKED
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.storage.distinct import distinct
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["ReachOperator", "VariableExpandOperator"]

_BLOCK_ROWS = 8192


class VariableExpandOperator(TrailsOperator):
    """All trails of the allowed lengths."""

    __slots__ = ("steps",)

    def __init__(
        self,
        input: Operator,
        ends: tuple[str, str],
        relationship: str | None,
        steps: Steps,
        *,
        into: bool,
        reverse: bool,
        mode: PathMode | None = None,
    ) -> None:
        hops = (steps.minimum, steps.maximum)
        super().__init__(input, ends, hops, relationship, into=into, reverse=reverse, mode=mode)
        self.steps = steps

    def following(self, execution: Execution, chunk: Chunk, block: Block) -> Iterator[Block]:
        steps, blocks = self.steps, []
        direction = DIRECTIONS[steps.direction]
        for positions, relationships, neighbours in expand_pieces(
            execution.context.root, block.nodes, direction, steps.types
        ):
            before = block.trail[positions]
            here = block.nodes[positions]
            fresh = self.fresh(execution.context.root, before, relationships, (here, neighbours))
            rows = block.rows[positions]
            # What a test calls the step's node is at its right end, as the pattern is read.
            ends = (neighbours, here) if self.reverse else (here, neighbours)
            more = None
            if steps.greedy:
                more = {WALKED: self._walked(execution, chunk, block, positions, relationships)}
            allowed = steps.allowed(execution, chunk, rows, relationships, ends, more)
            if allowed is not None:
                fresh &= allowed
            kept = np.flatnonzero(fresh)
            trail = np.concatenate((before[kept], relationships[kept, None]), axis=1)
            rows, neighbours = rows[kept], neighbours[kept]
            for start in range(0, len(kept), _BLOCK_ROWS):
                stop = start + _BLOCK_ROWS
                blocks.append(Block(rows[start:stop], neighbours[start:stop], trail[start:stop]))
        return reversed(blocks)

    def _walked(
        self,
        execution: Execution,
        chunk: Chunk,
        block: Block,
        positions: IntArray,
        relationships: IntArray,
    ) -> Vector:
        """The paths so far, each with the step that is to be tested."""
        nodes, _ = entity_ids(chunk.columns[self.source], Kind.NODE)
        trail = np.concatenate((block.trail[positions], relationships[:, None]), axis=1)
        walked = [nodes[block.rows[positions]]]
        for hop in trail.T:
            sources, targets = execution.context.root.relationship_ends(hop)
            walked.append(np.where(sources == walked[-1], targets, sources))
        return path_vector(np.stack(walked, axis=1), trail)


class ReachOperator(Operator):
    """Nodes within a number of hops, each once for an input row."""

    __slots__ = ("input", "reverse", "source", "steps", "target")

    def __init__(
        self, input: Operator, source: str, target: str, steps: Steps, *, reverse: bool
    ) -> None:
        assert not steps.distinct_from and not steps.greedy
        self.input = input
        self.reverse = reverse
        self.source = source
        self.target = target
        self.steps = steps

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            execution.budget.check()
            ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
            rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
            for found_rows, found_nodes in self._levels(execution, chunk, rows, ids[rows]):
                for start in range(0, len(found_rows), execution.chunk_rows):
                    stop = start + execution.chunk_rows
                    added = {self.target: Vector(Kind.NODE, found_nodes[start:stop])}
                    yield pick(chunk, found_rows[start:stop], added)

    def _levels(
        self, execution: Execution, chunk: Chunk, rows: IntArray, nodes: IntArray
    ) -> Iterator[tuple[IntArray, IntArray]]:
        """(row, node) pairs not seen before, level by level, from the minimum on."""
        root, steps = execution.context.root, self.steps
        alive = root.nodes_alive(nodes)
        rows, nodes = rows[alive], nodes[alive]
        width = max(int(root.next_node_id), 1)
        # A pair is one integer, so that sets of pairs are sorted arrays.
        seen: IntArray = np.zeros(0, dtype=np.int64)
        if steps.minimum == 0:
            seen = np.sort(rows * width + nodes)
            yield rows, nodes
        depth = 0
        direction = DIRECTIONS[steps.direction]
        while len(rows) and (steps.maximum is None or depth < steps.maximum):
            depth += 1
            pairs: list[IntArray] = []
            for positions, relationships, neighbours in expand_pieces(
                root, nodes, direction, steps.types
            ):
                execution.budget.check()
                origin = rows[positions]
                here = nodes[positions]
                ends = (neighbours, here) if self.reverse else (here, neighbours)
                allowed = steps.allowed(execution, chunk, origin, relationships, ends)
                if allowed is not None:
                    origin, neighbours = origin[allowed], neighbours[allowed]
                pairs.append(distinct(origin * width + neighbours))
            found = distinct(np.concatenate(pairs)) if len(pairs) > 1 else pairs[0]
            if len(seen):
                places = np.minimum(np.searchsorted(seen, found), len(seen) - 1)
                found = found[seen[places] != found]
            rows, nodes = found // width, found % width
            if depth >= steps.minimum and len(rows):
                execution.budget.charge(found.nbytes)
                seen = np.sort(np.concatenate((seen, found)), kind="stable")
                yield rows, nodes
        execution.budget.release(seen.nbytes)
