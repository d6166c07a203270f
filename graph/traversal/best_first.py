"""Lists paths in the order of their cost, the cheapest first.

First the least cost from each node to an end is found. With that exact estimate, A* (Hart, Nilsson
and Raphael 1968) goes straight along the best path, and finds each further path in time roughly
proportional to its length.

The priority of a partial path grows by the *slack* of each step: how much more the step costs than
the best one. The slack is exactly 0 along a best path, even with floats.

With negative costs, as for the longest paths, the search runs in an acyclic graph of search states
(``unfolding.py``).

The entry point is ``CheapestFirst.search``. A ``PathSet`` describes the wanted paths: a subgraph,
their sources, their ends and their lengths. A ``Fold`` has their costs: ``first`` for each source,
``terms`` for each edge, and ``last`` for each end node. A path costs the sum of those that it uses.

An *entry* is the index of an edge in the path set's subgraph. A *move* is the index of an edge in
the searched graph, and follows one entry. The two differ only in a graph of search states.
"""

from collections.abc import Iterator
from dataclasses import replace
from heapq import heapify, heappop, heappush
from math import inf
from typing import NamedTuple

import numpy as np

from rayft.graph.traversal.limits import ENTRY_WORK, HeldMemory
from rayft.graph.traversal.path_sets import Fold, MustListError, PathSet, least_costs
from rayft.graph.traversal.propagation import MOVE_WORK, propagate_best
from rayft.graph.traversal.subgraph import FloatArray, Subgraph
from rayft.graph.traversal.unfolding import unfolded
from rayft.graph.values.vector import IntArray

# A search gives up after ``_WORK_MAX`` steps, plus ``_WORK_PER_ELEMENT`` for each node and edge of
# its subgraph.
_WORK_MAX = 1 << 18  # tuning only; tests vary it from 2_000 to 0
_WORK_PER_ELEMENT = 16
_WORK_PER_CHECK = 512  # the steps between two checks of the time and memory limits
_QUEUED_BYTES = 200  # the estimated size of an item in the queue, or of a partial path
# The cost of one such step, in the units of ``limits.py``.
_STEP_WORK = 2_000
# In the queue, these take the place of an entry: starting at a source, and ending the path.
_BEGIN = -1
_FINISH = -2


class RankedPath(NamedTuple):
    """A path in a subgraph, with its cost.

    ``origin`` is an index into the path set's sources, ``entries`` are the edges, and ``end`` is
    the position of the last node.
    """

    cost: float
    origin: int
    entries: list[int]
    end: int


class _Estimated(NamedTuple):
    """The graph that A* searches, with its exact heuristic.

    In place of real ids, ``graph`` holds the node and edge indexes of the path set's subgraph. For
    each node, ``last`` is the cost of ending a path there, and ``rest`` is the least cost from
    there to any end node.
    """

    graph: Subgraph
    starts: IntArray
    last: FloatArray
    rest: FloatArray


class CheapestFirst:
    """Yields paths in order of their total cost, skipping those with an infinite edge cost.

    The search ends at costs above ``ceiling``, which the caller may change while it iterates. It
    raises ``MustListError`` once its work far exceeds the size of the subgraph.
    """

    def __init__(self, ceiling: float) -> None:
        self.ceiling = ceiling

    def search(self, paths: PathSet, costs: Fold) -> Iterator[RankedPath]:
        """Yield the paths of ``paths``, the cheapest by ``costs`` first."""
        graph, starts, last, rest = _estimated(paths, costs)
        positions = graph.nodes.data
        offsets = graph.offsets.data
        targets = graph.targets.data
        entries = graph.relationships.data
        edge_costs = costs.terms.data
        estimates = rest.data
        hops = None if paths.maximum is None else paths.hops_to_ends().data
        trail = _Trail(paths)
        held = HeldMemory(paths.budget)
        # An item of the queue is a partial path with one more edge. It is a tuple of:
        # 1. the least total cost of a whole path that begins in this way;
        # 2. a tie-breaker, which prefers the newest item;
        # 3. the partial path's label, its number in ``trail``;
        # 4. the entry of the further edge, or ``_BEGIN`` or ``_FINISH``;
        # 5. the node that the path then has reached.
        firsts = zip((costs.first + rest.take(starts)).tolist(), starts.tolist(), strict=True)
        queue = [
            (cost, source, source, _BEGIN, node)
            for source, (cost, node) in enumerate(firsts)
            if cost < inf
        ]
        heapify(queue)
        work = checked = check_at = 0
        work_max = _WORK_MAX + _WORK_PER_ELEMENT * paths.subgraph.size
        while queue and queue[0][0] <= self.ceiling:
            if work >= check_at:
                paths.spend(_STEP_WORK * (work - checked))
                checked = work
                check_at = work + _WORK_PER_CHECK
                paths.budget.check()
                held.resize(_QUEUED_BYTES * (len(queue) + trail.count))
                if work > work_max:
                    raise MustListError
            cost, _, parent_label, entry, node = heappop(queue)
            work += 1 + trail.go_to(parent_label)
            if entry == _FINISH:
                # Copying 8 edges of the result counts as one step of work.
                work += len(trail.entries) // 8
                yield RankedPath(cost, trail.origin, trail.entries.copy(), positions[node])
                continue
            label = parent_label if entry == _BEGIN else trail.extend(entry)
            length = len(trail.entries)
            estimate = estimates[node]
            # Queue each extension of the path, and then the choice of ending it here.
            for move in range(offsets[node], offsets[node + 1]):
                work += 1
                entry = entries[move]
                target = targets[move]
                slack = estimates[target] + edge_costs[entry] - estimate
                # Whether an end is still within the maximum length of a path.
                is_near = hops is None or length + hops[positions[target]] < (paths.maximum or 0)
                if slack < inf and is_near and trail.allows(entry):
                    heappush(queue, (cost + slack, -work, label, entry, target))
            if length >= paths.minimum and (slack := last.item(node) - estimate) < inf:
                heappush(queue, (cost + slack, -work - 1, label, _FINISH, node))


def _estimated(paths: PathSet, costs: Fold) -> _Estimated:
    """Build the graph to search, with each node's least remaining cost."""
    subgraph = paths.subgraph
    budget = paths.budget
    last = np.where(paths.ends, 0.0 if costs.last is None else costs.last, inf)
    if (costs.terms >= 0).all() and (last >= 0).all():
        paths.spend(2 * ENTRY_WORK * subgraph.size)
        if costs.last is None and (costs.terms == 1).all():
            rest = paths.hops_to_ends()
        else:
            ends = (last < inf).nonzero()[0]
            back = replace(subgraph, weights=costs.terms).where(costs.terms < inf).transposed()
            rest = least_costs(back, ends, last.take(ends), budget)
        entries = np.arange(len(subgraph.targets))
        graph = replace(subgraph, nodes=np.arange(len(last)), relationships=entries)
        return _Estimated(graph, paths.sources, last, rest)
    # With negative costs, propagate the least remaining cost backwards in an acyclic graph.
    states = unfolded(paths)
    moves = states.moves
    finals = states.accepting.nonzero()[0]
    last = np.where(states.accepting, last.take(states.positions), inf)
    seeds = zip(finals.tolist(), last.take(finals).tolist(), strict=True)
    paths.spend(MOVE_WORK * (len(moves.heads) + len(finals)))
    least = propagate_best(moves.reversed(), seeds, "+", costs.terms, budget, greatest=False)
    graph = Subgraph(states.positions, states.offsets(), moves.heads, moves.entries)
    return _Estimated(graph, states.starts, last, np.fmin(np.array(least, dtype=np.float64), inf))


class _Trail:
    """Stores all partial paths as a tree, and keeps the current path in expanded form.

    Each partial path has an integer label. The lowest labels are the empty paths at the sources.
    """

    def __init__(self, paths: PathSet) -> None:
        subgraph = paths.subgraph
        by_node = paths.unique == "nodes"
        self._paths = paths
        self._may_repeat = paths.unique == "nothing"
        # For each edge, what a path may use only once: its target node, or its relationship.
        self._marks = (subgraph.targets if by_node else subgraph.relationships).data
        self._steps: dict[int, tuple[int, int]] = {}  # label -> (parent label, last edge)
        self._label = self.origin = -1
        self._used: set[int] = set()
        self.entries: list[int] = []
        self.count = len(paths.sources)

    def go_to(self, label: int) -> int:
        """Make another partial path the current one, and return the work that this took."""
        if label == self._label:
            return 0
        self._label = label
        self.entries = []
        while label in self._steps:
            label, entry = self._steps[label]
            self.entries.append(entry)
        self.entries.reverse()
        self.origin, self._used = label, {self._marks[entry] for entry in self.entries}
        if self._paths.unique == "nodes":
            self._used.add(self._paths.sources.item(label))
        return len(self.entries) // 4  # retracing 4 edges counts as one step

    def extend(self, entry: int) -> int:
        """Extend the current path by an edge, and return the new path's label."""
        self._steps[self.count] = self._label, entry
        self._label, self.count = self.count, self.count + 1
        self.entries.append(entry)
        self._used.add(self._marks[entry])
        return self._label

    def allows(self, entry: int) -> bool:
        """Whether the current path may take an edge without a forbidden repetition."""
        return self._may_repeat or self._marks[entry] not in self._used
