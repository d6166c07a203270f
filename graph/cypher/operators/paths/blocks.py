"""All trails from a node, depth first by *blocks*; also walks and acyclic paths (``PathMode``).

A block is a few thousand partial trails of equal length, with the ids of their relationships
(``histories.py``). Going on from all of them at once is a handful of array operations; the stack of
blocks waiting is bounded by depth times fan-out of one block, never by the number of trails. How
trails go on is what the two operators differ in: by one relationship (``variable``), or by what a
plan finds (``repeat``).

Below a LIMIT, the first blocks are small, and each is followed to its end before the next is made.
Small blocks, as a chain gives, leave the operator together, and their lists are made only for who
reads them. So the work follows the answer. Where blocks stay small for several levels, the trails
go on in plain Python until they end or become many (``traversal/listing.py``).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from functools import partial
from math import inf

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
from rayft.graph.cypher.operators.paths.histories import Histories
from rayft.graph.cypher.operators.paths.methods.advice import LISTING_ADVICE
from rayft.graph.cypher.operators.paths.methods.values import TooManyPathsError
from rayft.graph.cypher.operators.paths.walks import path_pages
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.listing import NarrowTrails
from rayft.graph.traversal.network import Network
from rayft.graph.values.nested.lazy_lists import LazyLists
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["TrailBlock", "TrailsOperator"]

# Work is counted in trails. A block costs so many besides its own.
_BLOCK_WORK = 256
# Below a LIMIT, blocks are made one at a time for so much work, and up to so many repetitions.
_LAZY_WORK_MAX, _LAZY_DEPTH_MAX = 1 << 18, 16
# Trails wait for others to leave with them for no more work than was done before, up to so much.
_WAITED_WORK_MAX = 1 << 16
# After this many trails, and as many again for this many rows, a listing is taken to be exploding.
_MANY_TRAILS, _MANY_ROWS = 1 << 13, 512
# A trail counts as one more row of a chunk for so many relationships.
_STEPS_PER_ROW = 128
# Trails go on in plain Python after this many ever longer blocks of at most this many trails. The
# change copies the trails, so it waits for one more block for each 256 of their steps.
_NARROW_BLOCKS, _NARROW_TRAILS_MAX, _STEPS_PER_NARROW_BLOCK = 4, 24, 256
# They are passed on in stretches that grow between these sizes.
_STRETCH_TRAILS_MIN, _STRETCH_TRAILS_MAX = 32, 8_192


@dataclass(slots=True)
class TrailBlock:
    """Partial trails of equally many repetitions."""

    rows: IntArray  # where they come from
    nodes: IntArray  # where they have come to
    trail: Histories  # relationships in the order walked, those of one repetition as they are read
    lists: tuple[Histories, ...] = ()  # one id for each repetition

    @property
    def nbytes(self) -> int:
        ids = 2 + self.trail.length + sum([each.length for each in self.lists])
        return 8 * ids * len(self.rows)

    def take(self, rows: IntArray | slice) -> TrailBlock:
        lists = tuple(each.take(rows) for each in self.lists)
        return TrailBlock(self.rows[rows], self.nodes[rows], self.trail.take(rows), lists)


@dataclass(slots=True)
class _Stretch:
    """Trails of ascending lengths, at the ``places`` of a listing in plain Python."""

    rows: IntArray
    nodes: IntArray
    lengths: IntArray
    places: IntArray
    trails: NarrowTrails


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
    def following(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Iterator[TrailBlock]:
        """The trails of a block with one more repetition; below a LIMIT, a few at first."""

    def repetitions_max(self, execution: Execution) -> int | None:
        return self.maximum

    def fresh(
        self,
        root: GraphReads,
        trails: Histories,
        positions: IntArray,
        relationships: IntArray,
        ends: tuple[IntArray, IntArray],
    ) -> BoolArray:
        """Which of the trails at ``positions`` may go on with a relationship, from end to end."""
        if self.mode is PathMode.WALK:
            return np.ones(len(relationships), dtype=np.bool_)
        fresh: BoolArray = ~trails.have(positions, relationships)
        if self.mode is PathMode.ACYCLIC:
            (here, there), before = ends, trails.matrix(positions)
            fresh &= here != there
            # The ends of the relationships so far are the nodes so far.
            for nodes in root.relationship_ends(before.ravel()):
                fresh &= ~(nodes.reshape(before.shape) == there[:, None]).any(axis=1)
        return fresh

    def first_visits(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        """A test of which trails are the first at their node, if the others are not needed."""
        return None

    def pruning(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        """A test of which trails are worth following. A listing asks for it once they are many."""
        return None

    def postpones_pruning(self, execution: Execution, block: TrailBlock, trails: int) -> bool:
        """Whether ``pruning`` would still cost more than it saves, after listing some trails."""
        return False

    def plain_network(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Network | None:
        """The network in which the trails of a block go on, if it alone decides on their steps."""
        return None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            yield from self.rows_for(execution, chunk)

    def rows_for(
        self, execution: Execution, chunk: Chunk, work_max: float = inf
    ) -> Iterator[Chunk]:
        """The output for one chunk. Raises ``TooManyPathsError`` beyond ``work_max``."""
        execution.budget.check()
        ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
        rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
        rows = rows[execution.context.root.nodes_alive(ids[rows])]
        blocks = self._trails(execution, chunk, rows, ids[rows], work_max)
        advice = execution.budget.advice
        try:
            yield from self._chunks(execution, chunk, blocks)
        finally:
            execution.budget.advice = advice

    def _trails(
        self, execution: Execution, chunk: Chunk, rows: IntArray, nodes: IntArray, work_max: float
    ) -> Iterator[TrailBlock | _Stretch]:
        """All blocks, also those whose trails are too short."""
        allowed = self.repetitions_max(execution)
        budget, maximum, whole = execution.budget, execution.shorter(allowed), execution.limited(0)
        nothing = Histories.empty(len(rows))
        first = TrailBlock(rows, nodes, nothing, (nothing,) * len(self.lists))
        stack: list[TrailBlock | Iterator[TrailBlock]] = [iter((first,))]
        work = trails = depth = narrow = 0
        many = _MANY_TRAILS * (1 + len(rows) / _MANY_ROWS)
        if (is_useful := self.first_visits(execution, chunk)) is not None:
            many = inf
        while stack:
            budget.check()
            block: TrailBlock | None
            if isinstance(top := stack.pop(), TrailBlock):
                budget.release(top.nbytes)
                block = top
            elif (block := next(top, None)) is not None:
                stack.append(top)
            if trails >= many > 0 and block and self.postpones_pruning(execution, block, trails):
                many = 2 * trails
            elif trails >= many and block:
                many, budget.advice = inf, LISTING_ADVICE
                may_prune = work_max == inf or self.source == self.target
                is_useful = self.pruning(execution, chunk) if may_prune else None
            if block is not None and is_useful is not None:
                block = block.take(is_useful(block).nonzero()[0])
            if block is None or not len((block := self._within(execution, chunk, block)).rows):
                continue
            yield block
            before, depth = depth, block.trail.length // self.width
            narrow = narrow + 1 if depth > before and len(block.rows) <= _NARROW_TRAILS_MAX else 0
            work += _BLOCK_WORK + len(block.rows)
            trails += len(block.rows)
            is_narrow = narrow >= _NARROW_BLOCKS + depth // _STEPS_PER_NARROW_BLOCK
            if is_narrow and is_useful is None and depth != maximum:
                block, count = yield from self._narrowly(execution, chunk, block, work_max - work)
                work, depth, narrow = work + count, block.trail.length // self.width, 0
            if work > work_max:
                raise TooManyPathsError
            if not len(block.rows):
                continue
            if maximum is not None and depth >= maximum:
                execution.cut_off(allowed, depth, chunk, block.rows)
            elif execution.soon and work < _LAZY_WORK_MAX and depth < _LAZY_DEPTH_MAX:
                stack.append(self.following(execution, chunk, block))
            else:
                place = len(stack)
                for longer in self.following(whole, chunk, block):
                    budget.charge(longer.nbytes)
                    stack.insert(place, longer)

    def _narrowly(
        self, execution: Execution, chunk: Chunk, block: TrailBlock, trails_max: float
    ) -> Generator[_Stretch, None, tuple[TrailBlock, int]]:
        """Extend a few trails in plain Python. Returns the longest ones, and the number of all."""
        if (network := self.plain_network(execution, chunk, block)) is None:
            return block, 0
        maximum = execution.shorter(self.repetitions_max(execution))
        earlier = block.trail.matrix(np.arange(len(block.rows)))
        trails = NarrowTrails(network, earlier, block.nodes, repeats=self.mode is PathMode.WALK)
        while len(trails.frontier) and not trails.is_wide and trails.length != maximum:
            if (first := trails.count) > trails_max:
                raise TooManyPathsError
            size = min(_STRETCH_TRAILS_MIN + 3 * first, _STRETCH_TRAILS_MAX)
            nodes, lengths = trails.advance(size, maximum)
            rows = block.rows.take(trails.origins(first))
            yield _Stretch(rows, nodes, lengths, np.arange(first, trails.count), trails)
        first = trails.count - len(trails.frontier)
        origins = trails.origins(first)
        if not len(origins) or trails.length == block.trail.length:
            return block.take(origins), trails.count
        steps = np.stack(trails.relationships_of(np.arange(first, trails.count)), axis=1)
        longest = block.trail.longer(origins, steps[block.trail.length :])
        return TrailBlock(block.rows.take(origins), trails.frontier, longest), trails.count

    def _within(self, execution: Execution, chunk: Chunk, block: TrailBlock) -> TrailBlock:
        """The trails whose newest relationships ``Execution.within`` allows, each once."""
        if execution.within is None or execution.partition is None or not block.trail.length:
            return block
        rows = chunk.columns[execution.partition].data[block.rows]
        newest = block.trail.recent[-self.width :]
        steps = newest * execution.argument.length + rows
        allowed = among(steps.ravel(), execution.within).reshape(steps.shape).all(axis=0)
        block = block.take(np.flatnonzero(allowed))
        if self.mode is not PathMode.WALK:
            return block
        ids = np.sort(block.trail.matrix(np.arange(len(block.rows))), axis=1)
        return block.take(np.flatnonzero((ids[:, 1:] != ids[:, :-1]).all(axis=1)))

    def _chunks(
        self, execution: Execution, chunk: Chunk, blocks: Iterator[TrailBlock | _Stretch]
    ) -> Iterator[Chunk]:
        """The rows for the trails that match, with those of small blocks together."""
        sizes = page_sizes(execution, FEW_ROWS)
        waiting: list[TrailBlock] = []
        weight = work = due = 0
        for block in blocks:
            if isinstance(block, _Stretch):
                yield from self._output(chunk, waiting, sizes) if waiting else ()
                yield from self._output_stretch(execution, chunk, block)
                waiting, weight = [], 0
                continue
            work += _BLOCK_WORK + len(block.rows)
            if block.trail.length >= self.minimum * self.width:
                block = block.take(self._arrived(chunk, block)) if self.into else block
                waiting += [block] if len(block.rows) else []
                weight += len(block.rows) * (1 + block.trail.length // _STEPS_PER_ROW)
            if waiting and (work >= due or 2 * weight >= execution.chunk_rows):
                yield from self._output(chunk, waiting, sizes)
                waiting, weight, due = [], 0, work + min(work, _WAITED_WORK_MAX)
        if waiting:
            yield from self._output(chunk, waiting, sizes)

    def _arrived(self, chunk: Chunk, block: TrailBlock | _Stretch) -> IntArray:
        """The places of the trails that end at the target of their row."""
        targets, valid = entity_ids(chunk.columns[self.target], Kind.NODE)
        mask = targets[block.rows] == block.nodes
        return np.flatnonzero(mask if valid is None else mask & valid[block.rows])

    def _output_stretch(
        self, execution: Execution, chunk: Chunk, stretch: _Stretch
    ) -> Iterator[Chunk]:
        def listed(places: IntArray) -> IntArray:
            lists = stretch.trails.relationships_of(places)
            return np.concatenate([ids[::-1] for ids in lists] if self.reverse else lists)[None]

        kept = self._arrived(chunk, stretch) if self.into else np.arange(len(stretch.rows))
        kept = kept[stretch.lengths[kept] >= self.minimum]
        for page in path_pages(execution, stretch.lengths[kept] * (self.relationships is not None)):
            execution.budget.check()
            some, added = kept[page], dict[str, Vector]()
            lengths = stretch.lengths[some]
            if self.relationships is not None:
                makers, places = np.full(len(some), listed, dtype=object), stretch.places[some]
                added[self.relationships] = LazyLists(Kind.RELATIONSHIP, makers, places, lengths)
            if self.length is not None:
                added[self.length] = Vector(Kind.INT, lengths)
            if not self.into:
                added[self.target] = Vector(Kind.NODE, stretch.nodes[some])
            yield pick(chunk, stretch.rows[some], added)

    def _output(
        self, chunk: Chunk, blocks: list[TrailBlock], sizes: Iterator[int]
    ) -> Iterator[Chunk]:
        counts, trails = [len(block.rows) for block in blocks], [block.trail for block in blocks]
        added: dict[str, Vector] = {}
        if self.relationships is not None:
            added[self.relationships] = self._lists(trails, counts, Kind.RELATIONSHIP, self.width)
        for place, (name, kind) in enumerate(self.lists):
            added[name] = self._lists([block.lists[place] for block in blocks], counts, kind, 1)
        if self.length is not None:
            added[self.length] = Vector(Kind.INT, np.repeat([t.length for t in trails], counts))
        if not self.into:
            added[self.target] = Vector(Kind.NODE, np.concatenate([b.nodes for b in blocks]))
        rows = np.concatenate([block.rows for block in blocks])
        for page in pages(len(rows), sizes):
            some = {name: vector.slice(page.start, page.stop) for name, vector in added.items()}
            yield pick(chunk, rows[page], some)

    def _lists(self, ids: list[Histories], counts: list[int], kind: Kind, width: int) -> Vector:
        makers = [partial(self._listed, each, width) for each in ids]
        return LazyLists.made_by(kind, makers, counts, [each.length for each in ids])

    def _listed(self, ids: Histories, width: int, trails: IntArray) -> IntArray:
        """Lists from left to right, also if the repetitions were walked the other way."""
        matrix = ids.matrix(trails)
        if self.reverse and ids.length:
            matrix = matrix.reshape(len(trails), -1, width)[:, ::-1].reshape(len(trails), -1)
        return matrix
