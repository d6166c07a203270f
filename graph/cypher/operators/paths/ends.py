"""Finds the distinct end nodes of a fixed-length pattern, for each input row.

A million walks may lead to a thousand nodes, so walks are not enumerated. After each hop, every
(input row, node) pair is kept once, with one walk that reaches it. That walk is a *witness* if it
repeats no relationship that the pattern requires to be distinct. Extending a witness by an unused
relationship gives a witness for the next node.

After the last hop, the pairs with a witness are results. The other pairs are undecided, because a
walk that was not kept might have been a witness. There are few of them, usually none. They are
decided by enumerating all trails, but only through pairs from which an undecided pair can still be
reached.

``rules/ends.py`` chooses this operator, and names the statement that needs it.

An example is ``MATCH (a)-[r]-()-[s]-(b) RETURN DISTINCT b``. The walk that goes out and back over
one relationship reaches ``a`` itself, but is no witness, since r and s must differ. ``width``
exceeds every node id, so ``row * width + node`` encodes a pair as one integer.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    UnaryOperator,
    entity_ids,
    pick,
    slices,
)
from rayft.graph.cypher.operators.expand import DIRECTIONS, FLIPPED, Found
from rayft.graph.cypher.plan import Hop
from rayft.graph.storage.base.distinct import among, common, distinct, without
from rayft.graph.traversal.frontiers import searches_max
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# A level with more (row, node) pairs is split by input row, and the halves are searched separately.
_PAIRS_MAX = 1 << 16  # tuning only; tests vary it from 1 to 16
_BLOCK_ROWS = 8192  # tuning only; tests vary it from 1 to 16


@dataclass(slots=True)
class _HopLevel:
    """The (input row, node) pairs reached after some hops, encoded as ``row * width + node``.

    ``ways[hop, i]`` is a relationship of the walk that reached pair ``i``. ``sure[i]`` says that
    this walk is a witness: it repeats no relationship that must be distinct.
    """

    pairs: IntArray
    ways: IntArray
    sure: BoolArray

    @property
    def nbytes(self) -> int:
        return self.pairs.nbytes + self.ways.nbytes + self.sure.nbytes

    def take(self, places: IntArray | slice) -> _HopLevel:
        return _HopLevel(self.pairs[places], self.ways[:, places], self.sure[places])


class EndsOperator(UnaryOperator):
    """For each row's source node, finds the distinct end nodes of a fixed-length pattern."""

    source: str
    target: str
    hops: tuple[Hop, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        width = max(int(execution.context.root.next_node_id), 1)
        size = searches_max(execution.context.root)
        for chunk in (c for whole in self.input.stream(execution) for c in slices(whole, size)):
            execution.budget.check()
            ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
            rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
            if not len(rows):
                continue
            search = _EndNodeSearch(execution, self.hops, width, rows * width + ids[rows])
            for pairs in search.ends():
                for start in range(0, len(pairs), execution.chunk_rows):
                    part = pairs[start : start + execution.chunk_rows]
                    yield pick(chunk, part // width, {self.target: Vector(Kind.NODE, part % width)})


class _EndNodeSearch:
    """The search for a pattern's end nodes, for the rows of one chunk."""

    def __init__(
        self, execution: Execution, hops: tuple[Hop, ...], width: int, origins: IntArray
    ) -> None:
        self.root = execution.context.root
        self.budget = execution.budget
        self.hops = hops
        self.width = width
        self.origins = origins

    def ends(self) -> Iterator[IntArray]:
        """Yield the (row, end node) pairs as integers. A few may be repeated."""
        count = len(self.origins)
        start = _HopLevel(self.origins, np.zeros((0, count), np.int64), np.ones(count, np.bool_))
        stack = [start]
        self.budget.charge(start.nbytes)
        while stack:
            self.budget.check()
            level = stack.pop()
            following = self._halves(level)
            if not following and len(level.ways) == len(self.hops) - 1:
                yield from self._last(level)
            elif not following:
                following = [self._next(level)]
            self.budget.charge(sum(part.nbytes for part in following) - level.nbytes)
            stack.extend(part for part in following if len(part.pairs))

    def _halves(self, level: _HopLevel) -> list[_HopLevel]:
        """Split an oversized level in two by input row; return [] if it is small or has one row."""
        if len(level.pairs) <= _PAIRS_MAX:
            return []
        rows = level.pairs // self.width
        middle = rows[len(rows) // 2]
        cut = int(np.searchsorted(rows, middle) or np.searchsorted(rows, middle, side="right"))
        if cut == len(rows):
            return []
        return [level.take(slice(cut, None)), level.take(slice(0, cut))]

    def _next(self, level: _HopLevel) -> _HopLevel:
        """Take one more hop, and keep one walk for each pair that it reaches."""
        hop = self.hops[len(level.ways)]
        parts: list[_HopLevel] = []
        for places, relationships, pairs in self._expand(level.pairs, hop):
            sure = level.sure[places] & _fresh(level.ways, hop, places, relationships)
            best = _best(pairs, sure)
            ways = _longer(level.ways, places[best], relationships[best])
            parts.append(_HopLevel(pairs[best], ways, sure[best]))
        if len(parts) == 1:
            return parts[0]
        whole = _HopLevel(
            np.concatenate([part.pairs for part in parts]),
            np.concatenate([part.ways for part in parts], axis=1),
            np.concatenate([part.sure for part in parts]),
        )
        return whole.take(_best(whole.pairs, whole.sure))

    def _last(self, level: _HopLevel) -> Iterator[IntArray]:
        """Expand the last hop, and yield the (input row, end node) pairs that match the pattern.

        A pair whose recorded walk repeats a relationship is yielded only if a second search finds
        a valid trail for it.
        """
        hop = self.hops[-1]
        witnessed: list[IntArray] = []
        unwitnessed: list[IntArray] = []
        for places, relationships, pairs in self._expand(level.pairs, hop):
            sure = level.sure[places] & _fresh(level.ways, hop, places, relationships)
            if np.count_nonzero(sure) < len(sure):
                unwitnessed.append(distinct(pairs[~sure]))
                pairs = pairs[sure]
            witnessed.append(distinct(pairs))
            self.budget.charge(witnessed[-1].nbytes)
            yield witnessed[-1]
        self.budget.release(sum(found.nbytes for found in witnessed))
        if unwitnessed:
            undecided = distinct(np.concatenate(unwitnessed))
            for found in witnessed:
                undecided = without(undecided, found)
            if len(undecided):
                yield from self._decide(undecided)

    def _expand(self, pairs: IntArray, hop: Hop, *, back: bool = False) -> Iterator[Found]:
        """Expand each pair by a hop; yield (indices in ``pairs``, relationships, new pairs)."""
        direction = DIRECTIONS[hop.direction]
        nodes = pairs % self.width
        rows = pairs - nodes
        for places, relationships, neighbours in expand_pieces(
            self.root, nodes, FLIPPED[direction] if back else direction, hop.types or None
        ):
            self.budget.check()
            yield places, relationships, rows[places] + neighbours

    def _decide(self, undecided: IntArray) -> Iterator[IntArray]:
        """Yield those undecided pairs to which a path with distinct relationships leads."""
        goals = [undecided]  # for each hop, the pairs from which an undecided pair is reachable
        for hop in self.hops[:0:-1]:
            before = [distinct(pairs) for _, _, pairs in self._expand(goals[0], hop, back=True)]
            goals.insert(0, distinct(np.concatenate(before)))
        # Enumerate the trails of these rows depth first, but only through the pairs in ``goals``.
        rows = distinct(undecided // self.width)
        start_pairs = self.origins[among(self.origins // self.width, rows)]
        stack = [(start_pairs, np.zeros((0, len(start_pairs)), dtype=np.int64))]
        held_bytes = sum(goal.nbytes for goal in goals)
        self.budget.charge(held_bytes)
        while stack and len(goals[-1]):
            self.budget.check()
            pairs, ways = stack.pop()
            if len(ways) == len(self.hops):
                found = common(distinct(pairs), goals[-1])
                goals[-1] = without(goals[-1], found)
                yield found
                continue
            hop = self.hops[len(ways)]
            goal = goals[len(ways)]
            for places, relationships, reached in self._expand(pairs, hop):
                fresh = _fresh(ways, hop, places, relationships)
                kept = np.flatnonzero(fresh & among(reached, goal))
                for start in range(0, len(kept), _BLOCK_ROWS):
                    part = kept[start : start + _BLOCK_ROWS]
                    longer = _longer(ways, places[part], relationships[part])
                    stack.append((reached[part], longer))
                    self.budget.charge(longer.nbytes)
                    held_bytes += longer.nbytes
            self.budget.release(ways.nbytes)
            held_bytes -= ways.nbytes
        self.budget.release(held_bytes)


def _fresh(ways: IntArray, hop: Hop, places: IntArray, relationships: IntArray) -> BoolArray:
    """A mask of the relationships that differ from their walk's earlier hops ``hop.others``."""
    fresh = np.ones(len(places), dtype=np.bool_)
    for earlier in hop.others:
        fresh &= ways[earlier][places] != relationships
    return fresh


def _longer(ways: IntArray, places: IntArray, relationships: IntArray) -> IntArray:
    """The walks ``places`` of ``ways``, each extended by one of ``relationships``."""
    return np.concatenate((ways[:, places], relationships[None]))


def _best(pairs: IntArray, sure: BoolArray) -> IntArray:
    """The index of one occurrence of each distinct pair, in sorted order, preferring ``sure``."""
    order = np.argsort(pairs * 2 + ~sure)
    ordered = pairs[order]
    first = np.ones(len(order), dtype=np.bool_)
    np.not_equal(ordered[1:], ordered[:-1], out=first[1:])
    return order[first]
