"""Finds shortest paths for many input rows at once, with breadth-first searches that share work.

A search for one row spends its time on the fixed cost of NumPy's calls. Here a level takes the same
calls for all rows, and rows with the same node at one end share the search from it. The side with
fewer relationships takes the next step. So a thousand rows with one target cost about one search
from that target.

Each relationship costs more here than in a search for one row. Searches that grow large or deep are
therefore given up, and ``waiting`` says which rows are left.

For many rows among 100,000 accounts, this makes ``MATCH p =
shortestPath((a)-[:SENT*..8]->(b))`` over twenty times as fast.

A *row* is an input row of the Cypher operator. A *pair* encodes a search and a node in one integer,
``search * width + node`` (``frontiers.py``). ``ManySearches`` is the entry point.
"""

from collections.abc import Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.distinct import among
from rayft.graph.traversal.frontiers import BatchCost, Frontiers, Origins, Stepper
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.subgraph import marked, run_starts
from rayft.graph.traversal.walks import Walks
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import IntArray

# Limits on the relationships that the searches may follow, per row and in total. ``_ENTRY_BYTES``
# is the memory for each relationship while its level is sorted.
_ROW_ENTRIES_MAX = 4_096  # tuning only; tests vary it from 64 to 1
_ENTRIES_MAX = 1 << 19  # tuning only; tests vary it from 256 to 8
_ENTRY_BYTES = 128
# This many relationships that are dropped before the sort cost as much as one that is kept.
_DROPPED_PER_ENTRY = 8
_WALKS_MAX = 8_192  # tuning only; tests vary it from 1 to 16
_PROBES_MAX = 65_536  # tuning only; tests vary it from 1 to 16
# If all rows share their source or their target, one complete search can serve them all. The cost
# estimate then counts this many rows as a single search.
_ROWS_PER_SEARCH = 8

# The input row of each walk, and the walks.
Found = tuple[IntArray, Walks]


class _SearchSide(Frontiers):
    """One side (forward or backward) of the bidirectional searches of all rows.

    It records the edges by which each node was reached, so that paths can be reconstructed.
    """

    __slots__ = ("_degrees", "_every", "last_step_count", "levels", "of_row")

    def __init__(
        self, stepper: Stepper, rows: IntArray, nodes: IntArray, *, backwards: bool, every: bool
    ) -> None:
        # The number of each row's search. Rows with the same node share one, if their filters
        # agree.
        self.of_row: IntArray = np.arange(len(rows))
        if stepper.alike:
            nodes, first, self.of_row = np.unique(nodes, return_index=True, return_inverse=True)
            rows = rows[first]
        super().__init__(stepper, Origins.at(rows, nodes), nodes if backwards else None)
        self._every = every
        # Each level is a matrix with three rows: the sorted (search, node) pairs, the relationship
        # that reached each pair, and the previous node.
        self.levels: list[IntArray] = []
        # How many steps the last level had to sort, after the filter and without dead ends.
        self.last_step_count = 0
        # The total degree of each search's frontier, once it has been read.
        self._degrees: npt.NDArray[Any] | None = None
        self.remember()

    def serve(self, rows: IntArray) -> int:
        """Drop the searches that ``rows`` do not need.

        Returns the number of relationships that the next step of the remaining searches will read.
        """
        wanted = marked(self.of_row[rows], len(self._origins.rows))
        self.keep(wanted)
        if self._degrees is None:
            degrees = self._stepper.degrees(self.nodes, backwards=self._backwards)
            self._degrees = np.bincount(self.searches, degrees, minlength=len(wanted))
        return int(self._degrees[wanted].sum())

    def advance(self, *, onward: bool = False) -> None:
        stepper = self._stepper
        self.has_advanced = True
        self._degrees = None
        origins = self._origins.take(self.searches)
        places = np.arange(len(self.nodes))
        steps = stepper.follow(
            origins, places, self.nodes, backwards=self._backwards, onward=onward
        )
        places, relationships, nodes = map(np.concatenate, zip(*steps, strict=True))
        self.last_step_count = len(places)
        pairs = self.searches[places] * stepper.width + nodes
        # Sort the steps by pair, and drop those to visited pairs. ``first`` has one step per pair.
        order = np.argsort(pairs)
        order = order[~self.seen(pairs[order])]
        first = order[run_starts(pairs[order])]
        kept = order if self._every else first
        origins = self.nodes[places[kept]]
        level = pairs[kept], relationships[kept], origins
        self.levels.append(np.stack(level))
        self._held.add(self.levels[-1].nbytes)
        self.pairs, self.searches, self.nodes = (
            pairs[first],
            self.searches[places[first]],
            nodes[first],
        )
        self.remember()

    def sizes(self, rows: IntArray) -> IntArray:
        """How many nodes the frontier of each row has."""
        return np.bincount(self.searches, minlength=len(self._origins.rows))[self.of_row[rows]]

    def pairs_of(self, rows: IntArray, nodes: IntArray | int) -> IntArray:
        return self.of_row[rows] * self._stepper.width + nodes

    def reached(self, pairs: IntArray, rows: IntArray) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield batches of (rows, nodes): for each of ``rows``, the nodes of its search.

        The nodes are taken from ``pairs``, a sorted array of encoded (search, node) pairs.
        """
        width = self._stepper.width
        bounds = pairs.searchsorted(np.arange(len(self._origins.rows) + 1) * width)
        starts = bounds[self.of_row[rows]]
        counts = np.diff(bounds)[self.of_row[rows]]
        for piece in pieces(counts, _PROBES_MAX):
            self._stepper.budget.check()
            index = spans(starts[piece], counts[piece])
            yield rows[piece].repeat(counts[piece]), pairs[index] % width

    def back(self, rows: IntArray, walks: Walks, depth: int) -> Iterator[Found]:
        """Extend walks that end at level ``depth`` back to this side's start nodes."""
        stack: list[Iterator[Found]] = [iter([(rows, walks)])]
        while stack:
            found = next(stack[-1], None)
            if found is None:
                stack.pop()
            elif len(stack) > depth:
                yield found
            elif self._every:
                stack.append(self._all_before(self.levels[depth - len(stack)], *found))
            else:
                yield from self._one_back(self.levels[:depth], *found)

    def _one_back(self, levels: list[IntArray], rows: IntArray, walks: Walks) -> Iterator[Found]:
        """Extend each walk back through ``levels``, by the one recorded step to each node."""
        size = max(_PROBES_MAX // len(levels), 1)
        for start in range(0, len(rows), size):
            self._stepper.budget.check()
            some = rows[start : start + size]
            begun = walks.slice(start, start + size)
            nodes = list(begun.nodes.T)
            relationships = list(begun.relationships.T)
            for pairs, over, before in reversed(levels):
                index = pairs.searchsorted(self.pairs_of(some, nodes[-1]))
                nodes.append(before[index])
                relationships.append(over[index])
            yield some, Walks(np.stack(nodes, axis=1), np.stack(relationships, axis=1))

    def _all_before(self, level: IntArray, rows: IntArray, walks: Walks) -> Iterator[Found]:
        """Extend each walk one step back, by every recorded step to its last node."""
        budget = self._stepper.budget
        held = HeldMemory(budget)
        held.add(walks.nbytes)
        pairs, over, before = level
        last = self.pairs_of(rows, walks.nodes[:, -1])
        starts = pairs.searchsorted(last)
        counts = pairs.searchsorted(last, "right") - starts
        # One batch of walks per level is in memory at once, so longer walks need smaller batches.
        length = len(self.levels) + walks.nodes.shape[1]
        for piece in pieces(counts, min(_WALKS_MAX, _ENTRIES_MAX // length**2)):
            budget.check()
            index = spans(starts[piece], counts[piece])
            places = np.arange(piece.start, piece.stop).repeat(counts[piece])
            yield rows[places], walks.longer(places, over[index], before[index])


class ManySearches:
    """Finds shortest paths for a batch of input rows: one per node pair, or all if ``every``."""

    def __init__(self, stepper: Stepper, rows: IntArray, *, every: bool) -> None:
        self._stepper = stepper
        self._rows = rows
        self._every = every
        room = stepper.budget.left_bytes // _ENTRY_BYTES
        self._entries_left = min(_ROW_ENTRIES_MAX * len(rows), _ENTRIES_MAX, room)
        self._cost = BatchCost()
        self.waiting = rows[:0]  # the abandoned rows, for which no path has been yielded

    def between(self, sources: IntArray, targets: IntArray) -> Iterator[Found]:
        """Yield the shortest paths from each source to its target. The two nodes must differ."""
        stepper = self._stepper
        ahead = self._side(sources, backwards=False)
        back = self._side(targets, backwards=True)
        open_rows = np.arange(len(sources))
        length = 0
        sharing = _ROWS_PER_SEARCH if min(len(ahead.nodes), len(back.nodes)) == 1 else 1
        while len(open_rows) and length != stepper.maximum:
            costs = ahead.serve(open_rows), back.serve(open_rows)
            near, far = (ahead, back) if costs[0] <= costs[1] else (back, ahead)
            if not self._affords(min(costs), open_rows):
                break
            near.advance(onward=far.has_advanced)
            dropped = min(costs) - near.last_step_count
            self._charge(near.last_step_count + dropped // _DROPPED_PER_ENTRY, open_rows, sharing)
            length += 1
            # A row ends when its frontier is empty, or when its two sides meet.
            is_open = near.sizes(np.arange(len(sources))) > 0
            for rows, nodes in self._meetings(ahead, back, open_rows):
                is_open[rows] = False
                if length < stepper.minimum:
                    continue
                # From the meeting node, go back to the source, turn round, and go on to the target.
                for some, half in ahead.back(rows, Walks.of_length_zero(nodes), len(ahead.levels)):
                    for owners, walks in back.back(some, half.turned(), len(back.levels)):
                        yield self._rows[owners], walks
            open_rows = open_rows[is_open[open_rows]]

    def everywhere(self, origins: IntArray, *, backwards: bool) -> Iterator[Found]:
        """Yield the shortest paths between each origin and all nodes, in pattern order."""
        stepper = self._stepper
        side = self._side(origins, backwards=backwards)
        rows = np.arange(len(origins))
        while len(side.pairs) and len(side.levels) != stepper.maximum:
            entries = side.serve(rows)
            if not self._affords(entries, rows):
                return
            side.advance()
            self._charge(entries, rows)
        if stepper.minimum == 0:
            alive = self._stepper.root.nodes_alive(origins)
            yield self._rows[alive], Walks.of_length_zero(origins[alive])
        for depth in range(max(stepper.minimum, 1), len(side.levels) + 1):
            pairs = side.levels[depth - 1][0]
            for some, nodes in side.reached(pairs[run_starts(pairs)], rows):
                for owners, walks in side.back(some, Walks.of_length_zero(nodes), depth):
                    yield self._rows[owners], walks if backwards else walks.turned()

    def _side(self, nodes: IntArray, *, backwards: bool) -> _SearchSide:
        return _SearchSide(self._stepper, self._rows, nodes, backwards=backwards, every=self._every)

    def _affords(self, entries: int, going: IntArray) -> bool:
        """Whether a level of ``entries`` edges may follow. If not, give up the rows ``going``."""
        if entries > self._entries_left or self._cost.is_deep:
            self.waiting = self._rows[going]
            return False
        return True

    def _charge(self, entries: int, going: IntArray, sharing: int = 1) -> None:
        """Charge for a level of ``entries`` edges, which the rows ``going`` have needed."""
        self._entries_left -= entries
        # The rows that have finished early leave their share of the work to the others.
        self._cost.add_level(entries * len(going) // len(self._rows), len(going) // sharing)

    def _meetings(
        self, ahead: _SearchSide, back: _SearchSide, going: IntArray
    ) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield (rows, nodes) where a row's frontiers meet. The smaller probes the larger."""
        fewer = ahead.sizes(going) <= back.sizes(going)
        for small, large, chosen in ((ahead, back, going[fewer]), (back, ahead, going[~fewer])):
            for rows, nodes in small.reached(small.pairs, chosen):
                met = np.flatnonzero(among(large.pairs_of(rows, nodes), large.pairs))
                if len(met):
                    met = met if self._every else met[run_starts(rows[met])]
                    yield rows[met], nodes[met]
