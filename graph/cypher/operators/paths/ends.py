"""Where fixed patterns of several relationships end, each node once for an input row.

There may be a million walks to a thousand nodes, so walks are not enumerated. Hop by hop, each pair
of an input row and a node is kept once, with one *witness*: the relationships of a way there. A way
that goes on from a witness over a relationship that it has not used is a witness for the next node.
So the pairs after the last hop are all to which any walk leads. Those that have a witness are
results, because a witness is what the pattern asks for. The others are undecided: another way than
the one remembered might have gone on. They are few, most often none, and are looked for exactly:
all ways are enumerated, but only over pairs from which an undecided one can still be reached.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, entity_ids, pick, slices
from rayft.graph.cypher.operators.expand import DIRECTIONS, Found, expand_pieces
from rayft.graph.cypher.operators.paths.steps import FLIPPED
from rayft.graph.cypher.plan import Hop
from rayft.graph.storage.base.distinct import among, common, distinct, without
from rayft.graph.traversal.frontiers import searches_max
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["EndsOperator"]

# More pairs are cut between two input rows, and each part goes on alone.
_PAIRS_MAX = 1 << 16
_BLOCK_ROWS = 8192


@dataclass(slots=True)
class _HopLevel:
    """Pairs after some hops: a pair is ``row * width + node``.

    ``ways`` has a line for each hop, with the relationship over which each pair was reached.
    ``sure``: the way is a witness.
    """

    pairs: IntArray
    ways: IntArray
    sure: BoolArray

    @property
    def nbytes(self) -> int:
        return self.pairs.nbytes + self.ways.nbytes + self.sure.nbytes

    def take(self, places: IntArray | slice) -> _HopLevel:
        return _HopLevel(self.pairs[places], self.ways[:, places], self.sure[places])


class EndsOperator(Operator):
    """From bound nodes to the nodes at the other end of a pattern."""

    __slots__ = ("hops", "input", "source", "target")

    def __init__(self, input: Operator, source: str, target: str, hops: tuple[Hop, ...]) -> None:
        self.input = input
        self.source = source
        self.target = target
        self.hops = hops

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
        """A level that is too large, in two parts that share no input row; else nothing."""
        if len(level.pairs) <= _PAIRS_MAX:
            return []
        rows = level.pairs // self.width
        middle = rows[len(rows) // 2]
        cut = int(np.searchsorted(rows, middle) or np.searchsorted(rows, middle, side="right"))
        if cut == len(rows):
            return []
        return [level.take(slice(cut, None)), level.take(slice(0, cut))]

    def _next(self, level: _HopLevel) -> _HopLevel:
        hop = self.hops[len(level.ways)]
        found: list[_HopLevel] = []
        for places, relationships, pairs in self._expand(level.pairs, hop):
            sure = level.sure[places] & _fresh(level.ways, hop, places, relationships)
            best = _best(pairs, sure)
            ways = _longer(level.ways, places[best], relationships[best])
            found.append(_HopLevel(pairs[best], ways, sure[best]))
        if len(found) == 1:
            return found[0]
        whole = _HopLevel(
            np.concatenate([part.pairs for part in found]),
            np.concatenate([part.ways for part in found], axis=1),
            np.concatenate([part.sure for part in found]),
        )
        return whole.take(_best(whole.pairs, whole.sure))

    def _last(self, level: _HopLevel) -> Iterator[IntArray]:
        """The pairs after the last hop that have a witness, then those of the others that count."""
        hop = self.hops[-1]
        known: list[IntArray] = []
        others: list[IntArray] = []
        for places, relationships, pairs in self._expand(level.pairs, hop):
            sure = level.sure[places] & _fresh(level.ways, hop, places, relationships)
            if np.count_nonzero(sure) < len(sure):
                others.append(distinct(pairs[~sure]))
                pairs = pairs[sure]
            known.append(distinct(pairs))
            self.budget.charge(known[-1].nbytes)
            yield known[-1]
        self.budget.release(sum(found.nbytes for found in known))
        if others:
            undecided = distinct(np.concatenate(others))
            for found in known:
                undecided = without(undecided, found)
            if len(undecided):
                yield from self._decide(undecided)

    def _expand(self, pairs: IntArray, hop: Hop, *, back: bool = False) -> Iterator[Found]:
        """One hop from every pair: places in ``pairs``, relationships, the pairs reached."""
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
        goals = [undecided]  # after each hop: from where an undecided pair can be reached
        for hop in self.hops[:0:-1]:
            before = [distinct(pairs) for _, _, pairs in self._expand(goals[0], hop, back=True)]
            goals.insert(0, distinct(np.concatenate(before)))
        rows = distinct(undecided // self.width)
        begun = self.origins[among(self.origins // self.width, rows)]
        stack = [(begun, np.zeros((0, len(begun)), dtype=np.int64))]
        held = sum(goal.nbytes for goal in goals)
        self.budget.charge(held)
        while stack and len(goals[-1]):
            self.budget.check()
            pairs, ways = stack.pop()
            if len(ways) == len(self.hops):
                found = common(distinct(pairs), goals[-1])
                goals[-1] = without(goals[-1], found)
                yield found
                continue
            hop, goal = self.hops[len(ways)], goals[len(ways)]
            for places, relationships, reached in self._expand(pairs, hop):
                fresh = _fresh(ways, hop, places, relationships)
                kept = np.flatnonzero(fresh & among(reached, goal))
                for start in range(0, len(kept), _BLOCK_ROWS):
                    part = kept[start : start + _BLOCK_ROWS]
                    longer = _longer(ways, places[part], relationships[part])
                    stack.append((reached[part], longer))
                    self.budget.charge(longer.nbytes)
                    held += longer.nbytes
            self.budget.release(ways.nbytes)
            held -= ways.nbytes
        self.budget.release(held)


def _fresh(ways: IntArray, hop: Hop, places: IntArray, relationships: IntArray) -> BoolArray:
    """Where a relationship is none of those on the way that it must differ from."""
    fresh = np.ones(len(places), dtype=np.bool_)
    for earlier in hop.others:
        fresh &= ways[earlier][places] != relationships
    return fresh


def _longer(ways: IntArray, places: IntArray, relationships: IntArray) -> IntArray:
    return np.concatenate((ways[:, places], relationships[None]))


def _best(pairs: IntArray, sure: BoolArray) -> IntArray:
    """Where each pair stands, in their order: a place with a witness if there is one."""
    order = np.argsort(pairs * 2 + ~sure)
    ordered = pairs[order]
    first = np.ones(len(order), dtype=np.bool_)
    np.not_equal(ordered[1:], ordered[:-1], out=first[1:])
    return order[first]
