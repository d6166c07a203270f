"""Enumerates trails, walks or acyclic paths (``PathMode``) from a node, depth first by blocks.

A *block* is a few thousand partial trails of equal length, with the ids of their relationships
(``histories.py``). Extending all of them takes a handful of array operations. The stack of waiting
blocks is bounded by the depth times the fan-out of one block, not by the number of trails. The two
subclasses extend a trail by one relationship (``variable.py``), or by one match of an inner plan
(``repeat.py``).

Below a LIMIT, the first blocks are small, and each is followed to its end before the next is made.
Small blocks, as along a chain, are combined into one output chunk, and their lists are built only
if they are read. So the work is proportional to the result. Where blocks stay small for several
levels, the trails are extended in plain Python until they end or become many
(``traversal/listing.py``).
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
    UnaryOperator,
    entity_ids,
    page_sizes,
    pages,
    pick,
)
from rayft.graph.cypher.operators.paths.histories import Histories
from rayft.graph.cypher.operators.paths.methods.advice import LISTING_ADVICE
from rayft.graph.cypher.operators.paths.methods.race import Progress
from rayft.graph.cypher.operators.paths.methods.values import TooManyPathsError
from rayft.graph.cypher.operators.paths.walks import path_pages
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.breadth import leading_to
from rayft.graph.traversal.listing import NarrowTrails
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.values.nested.lazy_lists import LazyLists
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# The fixed cost of a block, in units of the work for one trail.
_BLOCK_WORK = 256
# Below a LIMIT, blocks are created lazily until the work (in trails) or the depth (in repetitions)
# reaches its limit here.
_LAZY_WORK_MAX = 1 << 18  # tuning only; tests vary it from 0 to 2_000
_LAZY_DEPTH_MAX = 16  # tuning only; tests vary it from 0 to 4
# Finished trails are buffered to fill larger chunks. The buffer is flushed when the total work has
# doubled, or at the latest after this amount of further work (in trails).
_WAITED_WORK_MAX = 1 << 16  # tuning only; tests vary it from 1 to 2_000
# An enumeration counts as exploding, and tries to prune, after ``_MANY_TRAILS`` trails plus another
# ``_MANY_TRAILS`` for every ``_MANY_ROWS`` input rows.
_MANY_TRAILS = 1 << 13  # tuning only; tests vary it from 0 to 16
_MANY_ROWS = 512
# When an output chunk is sized, this many relationships in a trail count as one extra row.
_STEPS_PER_ROW = 128  # tuning only; tests vary it from 1 to 4
# The enumeration switches to plain Python after ``_NARROW_BLOCKS`` consecutive levels with at most
# ``_NARROW_TRAILS_MAX`` trails each. Switching copies the trails, so it waits one more level for
# every ``_STEPS_PER_NARROW_BLOCK`` steps of their length.
_NARROW_BLOCKS = 4  # tuning only; tests vary it from 1 to 4
_NARROW_TRAILS_MAX = 24  # tuning only; tests vary it from 2 to 64
_STEPS_PER_NARROW_BLOCK = 256
# The minimum and maximum size of the growing batches in which plain Python outputs trails.
_BATCH_TRAILS_MIN = 32  # tuning only; tests vary it from 1 to 2
_BATCH_TRAILS_MAX = 8_192  # tuning only; tests vary it from 2 to 16
# The work of one trail in plain Python, in the units of ``traversal/limits.py``.
_TRAIL_WORK = 1_000
# A trail in plain Python costs as much as ``_PLAIN_TRAIL_COST`` short trails in a block. A trail in
# a block costs one more for every ``_STEPS_PER_COST`` relationships, up to the same amount.
_PLAIN_TRAIL_COST = 4
_STEPS_PER_COST = 12


@dataclass(slots=True)
class TrailBlock:
    """Partial trails that all have the same number of repetitions."""

    rows: IntArray  # the input row of each trail
    nodes: IntArray  # the last node of each trail
    # The relationships. Repetitions are in traversal order, and each one is in pattern order.
    trail: Histories
    lists: tuple[Histories, ...] = ()  # for each group variable, its id in each repetition

    @property
    def nbytes(self) -> int:
        ids = 2 + self.trail.length + sum([each.length for each in self.lists])
        return 8 * ids * len(self.rows)

    def take(self, rows: IntArray | slice) -> TrailBlock:
        lists = tuple(each.take(rows) for each in self.lists)
        return TrailBlock(self.rows[rows], self.nodes[rows], self.trail.take(rows), lists)


@dataclass(slots=True)
class _TrailBatch:
    """A batch of trails found in plain Python, shortest first. ``places`` indexes ``trails``."""

    rows: IntArray
    nodes: IntArray
    lengths: IntArray
    places: IntArray
    trails: NarrowTrails


class TrailsOperator(UnaryOperator):
    """Joins each input row with the trails that begin at its source node.

    ``lists`` names the group variables, which collect one entity per repetition. ``width`` is the
    number of relationships in a repetition. ``length`` names an output column for the trail's
    length.

    With ``into``, the column ``target`` is already bound, and only trails that end there match.
    ``reverse`` says that the pattern is traversed from right to left.
    """

    source: str
    target: str
    minimum: int
    maximum: int | None
    relationships: str | None
    into: bool
    reverse: bool
    width: int = 1
    lists: tuple[tuple[str, Kind], ...] = ()
    mode: PathMode | None = None
    length: str | None = None

    @abstractmethod
    def following(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Iterator[TrailBlock]:
        """Extend a block's trails by one repetition. Below a LIMIT, the first batches are small."""

    def repetitions_max(self, execution: Execution) -> int | None:
        """The maximum number of repetitions in this run, or None if there is no limit."""
        return self.maximum

    def fresh(
        self,
        root: GraphReads,
        trails: Histories,
        positions: IntArray,
        relationships: IntArray,
        ends: tuple[IntArray, IntArray],
    ) -> BoolArray:
        """A mask of the extensions that the path mode allows.

        Trail ``positions[i]`` is extended by ``relationships[i]``, from ``ends[0][i]`` to
        ``ends[1][i]``.
        """
        if self.mode is PathMode.WALK:
            return np.ones(len(relationships), dtype=np.bool_)
        fresh: BoolArray = ~trails.have(positions, relationships)
        if self.mode is PathMode.ACYCLIC:
            (here, there), before = ends, trails.matrix(positions)
            fresh &= here != there
            # A trail stores only relationships, so look up their ends to get its visited nodes.
            for nodes in root.relationship_ends(before.ravel()):
                fresh &= ~(nodes.reshape(before.shape) == there[:, None]).any(axis=1)
        return fresh

    def first_visits(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        """A filter that keeps only the first trail to each node; None if all trails are needed."""
        return None

    def pruning(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        """Return a filter that drops the trails which cannot become a match, or None.

        This is called only after many trails have been enumerated.
        """
        return None

    def postpones_pruning(self, execution: Execution, block: TrailBlock, trails: int) -> bool:
        """Whether ``pruning`` is not yet worth its cost, after ``trails`` trails were listed."""
        return False

    def plain_network(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Network | None:
        """The network for extending a block's trails in plain Python.

        Returns None if the allowed steps depend on more than a network can express.
        """
        return None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            yield from self.rows_for(execution, chunk)

    def rows_for(
        self, execution: Execution, chunk: Chunk, work_max: float = inf
    ) -> Iterator[Chunk]:
        """Yield the output rows for one input chunk.

        Raises ``TooManyPathsError`` if the work, measured in trails, exceeds ``work_max``.
        """
        blocks = self._trails(execution, chunk, work_max, _LAZY_WORK_MAX)
        advice = execution.budget.advice
        try:
            yield from self._chunks(execution, chunk, blocks)
        finally:
            execution.budget.advice = advice

    def in_stages(self, execution: Execution, chunk: Chunk) -> Progress:
        """Like ``rows_for``, but yield after each block, with its work and any rows."""
        advice = execution.budget.advice
        whole = execution.limited(0)
        try:
            for block in self._trails(execution, chunk, inf, _MANY_TRAILS):
                if isinstance(block, _TrailBatch):
                    work = _PLAIN_TRAIL_COST * len(block.rows)
                else:
                    cost = min(1 + block.trail.length // _STEPS_PER_COST, _PLAIN_TRAIL_COST)
                    work = _BLOCK_WORK + cost * len(block.rows)
                yield work, [*self._chunks(whole, chunk, iter([block]))]
        finally:
            execution.budget.advice = advice

    def _trails(
        self, execution: Execution, chunk: Chunk, work_max: float, lazy_work_max: int
    ) -> Iterator[TrailBlock | _TrailBatch]:
        """Yield the trails of a chunk in blocks, including those below the minimum length.

        The stack holds blocks, and iterators that create blocks on demand. Each round takes one
        block, prunes it, yields it, and pushes its extensions. ``work_max`` is as in ``rows_for``.
        Below a LIMIT, extensions are created on demand until the work reaches ``lazy_work_max``.
        After several levels with only a few trails each, ``_narrowly`` continues in plain Python.
        """
        ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
        rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
        rows = rows[execution.context.root.nodes_alive(ids[rows])]
        pattern_maximum = self.repetitions_max(execution)
        budget = execution.budget
        maximum = execution.shorter(pattern_maximum)
        unlimited = execution.limited(0)
        no_steps = Histories.empty(len(rows))
        first = TrailBlock(rows, ids[rows], no_steps, (no_steps,) * len(self.lists))
        stack: list[TrailBlock | Iterator[TrailBlock]] = [iter((first,))]
        work = trail_count = depth = narrow_levels = 0
        prune_after = _MANY_TRAILS * (1 + len(rows) / _MANY_ROWS)
        if (is_useful := self.first_visits(execution, chunk)) is not None:
            prune_after = inf
        while stack:
            budget.check()
            block: TrailBlock | None
            if isinstance(top := stack.pop(), TrailBlock):
                budget.release(top.nbytes)
                block = top
            elif (block := next(top, None)) is not None:
                stack.append(top)
            # After many trails, decide once whether to prune, unless the subclass postpones that.
            if (
                trail_count >= prune_after > 0
                and block
                and self.postpones_pruning(execution, block, trail_count)
            ):
                prune_after = 2 * trail_count
            elif trail_count >= prune_after and block:
                prune_after = inf
                budget.advice = LISTING_ADVICE
                may_prune = work_max == inf or self.source == self.target
                is_useful = self.pruning(execution, chunk) if may_prune else None
            if block is not None and is_useful is not None:
                block = block.take(is_useful(block).nonzero()[0])
            if block is None or not len((block := self._within(execution, chunk, block)).rows):
                continue
            yield block
            previous_depth = depth
            depth = block.trail.length // self.width
            narrow_levels = (
                narrow_levels + 1
                if depth > previous_depth and len(block.rows) <= _NARROW_TRAILS_MAX
                else 0
            )
            work += _BLOCK_WORK + len(block.rows)
            trail_count += len(block.rows)
            is_narrow = narrow_levels >= _NARROW_BLOCKS + depth // _STEPS_PER_NARROW_BLOCK
            if is_narrow and is_useful is None and depth != maximum:
                block, count = yield from self._narrowly(execution, chunk, block, work_max - work)
                work = work + count
                depth = block.trail.length // self.width
                narrow_levels = 0
            if work > work_max:
                raise TooManyPathsError
            if not len(block.rows):
                continue
            if maximum is not None and depth >= maximum:
                execution.cut_off(pattern_maximum, depth, chunk, block.rows)
            elif execution.soon and work < lazy_work_max and depth < _LAZY_DEPTH_MAX:
                stack.append(self.following(execution, chunk, block))
            else:
                place = len(stack)
                for longer in self.following(unlimited, chunk, block):
                    budget.charge(longer.nbytes)
                    stack.insert(place, longer)

    def _narrowly(
        self, execution: Execution, chunk: Chunk, block: TrailBlock, trails_max: float
    ) -> Generator[_TrailBatch, None, tuple[TrailBlock, int]]:
        """Extend a few trails in plain Python; return the new frontier and the number of trails."""
        if (network := self.plain_network(execution, chunk, block)) is None:
            return block, 0
        maximum = execution.shorter(self.repetitions_max(execution))
        earlier = block.trail.matrix(np.arange(len(block.rows)))
        trails = NarrowTrails(network, earlier, block.nodes, repeats=self.mode is PathMode.WALK)
        target = NO_IDS  # the bound target of a single row, once a trail has arrived there
        while len(trails.frontier) and not trails.is_wide and trails.length != maximum:
            if (first := trails.count) > trails_max:
                raise TooManyPathsError
            size = min(_BATCH_TRAILS_MIN + 3 * first, _BATCH_TRAILS_MAX)
            nodes, lengths = trails.advance(size, maximum)
            rows = block.rows.take(trails.origins(first))
            yield (
                trail_batch := _TrailBatch(
                    rows, nodes, lengths, np.arange(first, trails.count), trails
                )
            )
            if self.into and chunk.length == 1 and not len(target):
                target = nodes.take(self._arrived(chunk, trail_batch)[:1])
            # A trail continues past its target only because a cycle might lead back to it. Stop if
            # the target is unreachable from the frontier.
            if len(target) and len(nodes) >= size and size < _BATCH_TRAILS_MAX:
                useful = leading_to(network, target, _TRAIL_WORK * size)
                if useful is not None and not among(useful, distinct(trails.frontier)).any():
                    return block.take(NO_IDS), trails.count
        first = trails.count - len(trails.frontier)
        origins = trails.origins(first)
        if not len(origins) or trails.length == block.trail.length:
            return block.take(origins), trails.count
        steps = np.stack(trails.relationships_of(np.arange(first, trails.count)), axis=1)
        longest = block.trail.longer(origins, steps[block.trail.length :])
        return TrailBlock(block.rows.take(origins), trails.frontier, longest), trails.count

    def _within(self, execution: Execution, chunk: Chunk, block: TrailBlock) -> TrailBlock:
        """Keep the trails that ``Execution.within`` allows, and that repeat no relationship."""
        if execution.within is None or execution.partition is None or not block.trail.length:
            return block
        rows = chunk.columns[execution.partition].data[block.rows]
        newest = block.trail.recent[-self.width :]
        # Encode each pair of a relationship and an outer row as ``Execution.within`` does.
        steps = newest * execution.argument.length + rows
        allowed = among(steps.ravel(), execution.within).reshape(steps.shape).all(axis=0)
        block = block.take(np.flatnonzero(allowed))
        if self.mode is not PathMode.WALK:
            return block
        ids = np.sort(block.trail.matrix(np.arange(len(block.rows))), axis=1)
        return block.take(np.flatnonzero((ids[:, 1:] != ids[:, :-1]).all(axis=1)))

    def _chunks(
        self, execution: Execution, chunk: Chunk, blocks: Iterator[TrailBlock | _TrailBatch]
    ) -> Iterator[Chunk]:
        """Convert the matching trails to output chunks, combining small blocks."""
        sizes = page_sizes(execution, FEW_ROWS)
        waiting: list[TrailBlock] = []
        buffered_rows = work = flush_at_work = 0
        for block in blocks:
            if isinstance(block, _TrailBatch):
                yield from self._output(chunk, waiting, sizes) if waiting else ()
                yield from self._output_trail_batch(execution, chunk, block)
                waiting = []
                buffered_rows = 0
                continue
            work += _BLOCK_WORK + len(block.rows)
            if block.trail.length >= self.minimum * self.width:
                block = block.take(self._arrived(chunk, block)) if self.into else block
                waiting += [block] if len(block.rows) else []
                buffered_rows += len(block.rows) * (1 + block.trail.length // _STEPS_PER_ROW)
            if waiting and (work >= flush_at_work or 2 * buffered_rows >= execution.chunk_rows):
                yield from self._output(chunk, waiting, sizes)
                waiting = []
                buffered_rows = 0
                flush_at_work = work + min(work, _WAITED_WORK_MAX)
        if waiting:
            yield from self._output(chunk, waiting, sizes)

    def _arrived(self, chunk: Chunk, block: TrailBlock | _TrailBatch) -> IntArray:
        """Return the indexes of the trails that end at the bound target node of their row."""
        targets, valid = entity_ids(chunk.columns[self.target], Kind.NODE)
        mask = targets[block.rows] == block.nodes
        return np.flatnonzero(mask if valid is None else mask & valid[block.rows])

    def _output_trail_batch(
        self, execution: Execution, chunk: Chunk, trail_batch: _TrailBatch
    ) -> Iterator[Chunk]:
        """Yield the output rows for the matching trails of a batch from plain Python."""

        def listed(places: IntArray) -> IntArray:
            lists = trail_batch.trails.relationships_of(places)
            return np.concatenate([ids[::-1] for ids in lists] if self.reverse else lists)[None]

        matching = (
            self._arrived(chunk, trail_batch) if self.into else np.arange(len(trail_batch.rows))
        )
        matching = matching[trail_batch.lengths[matching] >= self.minimum]
        for page in path_pages(
            execution, trail_batch.lengths[matching] * (self.relationships is not None)
        ):
            execution.budget.check()
            page_trails = matching[page]
            added = dict[str, Vector]()
            lengths = trail_batch.lengths[page_trails]
            if self.relationships is not None:
                makers = np.full(len(page_trails), listed, dtype=object)
                places = trail_batch.places[page_trails]
                added[self.relationships] = LazyLists(Kind.RELATIONSHIP, makers, places, lengths)
            if self.length is not None:
                added[self.length] = Vector(Kind.INT, lengths)
            if not self.into:
                added[self.target] = Vector(Kind.NODE, trail_batch.nodes[page_trails])
            yield pick(chunk, trail_batch.rows[page_trails], added)

    def _output(
        self, chunk: Chunk, blocks: list[TrailBlock], sizes: Iterator[int]
    ) -> Iterator[Chunk]:
        """Yield an output row for each trail of ``blocks``, in chunks of the lengths ``sizes``."""
        counts = [len(block.rows) for block in blocks]
        trails = [block.trail for block in blocks]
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
        """A column with a list of ids for each trail. The lists are built only if they are read."""
        makers = [partial(self._listed, each, width) for each in ids]
        return LazyLists.made_by(kind, makers, counts, [each.length for each in ids])

    def _listed(self, ids: Histories, width: int, trails: IntArray) -> IntArray:
        """The ids of each trail in pattern order, even if it was traversed from right to left."""
        matrix = ids.matrix(trails)
        if self.reverse and ids.length:
            matrix = matrix.reshape(len(trails), -1, width)[:, ::-1].reshape(len(trails), -1)
        return matrix
