"""Lists all shortest or all cheapest paths, from the distances that a search has found.

A step lies on such a path if the distance of the node before it and its own weight add up to the
distance of the node after it. The paths are read off backwards from their ends, in blocks.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.distinct import among, numbered
from rayft.graph.traversal.between import PairSearch
from rayft.graph.traversal.breadth import (
    BreadthFirst,
    breadth_first_tree,
    steps_within,
)
from rayft.graph.traversal.limits import DEEP_LEVELS, HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX, ROUNDING, reached_mask
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.traversal.walks import Walks, block_rows
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import BoolArray, IntArray

_BLOCK_ROWS = 8_192  # tuning only; tests vary it from 1 to 16
# If the levels average fewer nodes than this, a bidirectional search saves little.
_THIN = 32  # tuning only; tests vary it from 0 to 4


class ShortestSteps:
    """The shortest-path DAG: all edges from each level of a breadth-first tree to the next."""

    def __init__(self, network: Network, tree: SearchTree) -> None:
        self._budget = network.budget
        self._held = HeldMemory(network.budget)
        self.depth: int = tree.depths.item(-1)
        parts = [(NO_IDS, NO_IDS, NO_IDS)]
        for here, ids, there in steps_within(network, tree, self.depth):
            on = (tree.depths.take(there) > tree.depths.take(here)).nonzero()[0]
            self._held.add(32 * len(on))
            parts.append((tree.nodes[there[on]], ids[on], tree.nodes[here[on]]))
        there, ids, here = map(np.concatenate, zip(*parts, strict=True))
        order = there.argsort(kind="stable")
        self._nodes = there[order]
        self._relationships = ids[order]
        self._before = here[order]

    def edges(self) -> Edges:
        """Return all edges as arrays of (sources, relationships, targets)."""
        return self._before, self._relationships, self._nodes

    def back(self, walks: Walks, depth: int) -> Iterator[Walks]:
        """Extend walks back to the start of the search, along every shortest path.

        All ``walks`` must end at nodes that are ``depth`` steps from the start.
        """
        rows_max = block_rows(self._budget, depth + walks.relationships.shape[1])
        held = HeldMemory(self._budget)
        stack = [(depth, walks)]
        held.add(walks.nbytes)
        while stack:
            self._budget.check()
            depth, walks = stack.pop()
            held.add(-walks.nbytes)
            if depth == 0:
                yield walks
                continue
            starts = self._nodes.searchsorted(walks.nodes[:, -1])
            counts = self._nodes.searchsorted(walks.nodes[:, -1], "right") - starts
            for piece in pieces(counts, rows_max):
                steps = spans(starts[piece], counts[piece])
                rows = np.arange(piece.start, piece.stop).repeat(counts[piece])
                longer = walks.longer(rows, self._relationships[steps], self._before[steps])
                held.add(longer.nbytes)
                stack.append((depth - 1, longer))


class _Halves(NamedTuple):
    """The result of a bidirectional search: two shortest-path DAGs and the nodes where they meet.

    ``first`` leads forwards from the source, and ``second`` backwards from the target.
    """

    first: ShortestSteps
    meeting: IntArray
    second: ShortestSteps


def all_between(
    network: Network, source: int, target: int, minimum: int, maximum: int | None
) -> Iterator[Walks]:
    """Yield all shortest paths between two different nodes, if their length is within bounds."""
    if (halves := _halves(network, source, target, maximum)) is None:
        return
    first, meeting, second = halves
    if first.depth + second.depth >= minimum:
        for walks in first.back(Walks.of_length_zero(np.sort(meeting)), first.depth):
            yield from second.back(walks.turned(), second.depth)


def shortest_subgraph(network: Network, source: int, target: int, maximum: int | None) -> Subgraph:
    """Return the acyclic subgraph of all shortest paths between two different nodes."""
    ends = np.array([source, target])
    if (halves := _halves(network, source, target, maximum)) is None:
        return Subgraph.of_steps(NO_IDS, NO_IDS, NO_IDS, ends)
    both = zip(halves.first.edges(), halves.second.edges()[::-1], strict=True)
    subgraph = Subgraph.of_steps(*map(np.concatenate, both))
    ends = subgraph.positions(ends)
    is_used = reached_mask(subgraph, ends[:1], network.budget)
    is_used &= reached_mask(subgraph.transposed(), ends[1:], network.budget)
    return subgraph.where(is_used.take(subgraph.targets)).leaving(is_used.nonzero()[0])


def _halves(network: Network, source: int, target: int, maximum: int | None) -> _Halves | None:
    """Search from both ends until the frontiers meet. Returns None if there is no path."""
    ahead = BreadthFirst(network, [source])
    back = BreadthFirst(network.reversed(), [target])
    meeting = NO_IDS
    while not len(meeting):
        near, far = (back, ahead) if len(back.frontier) < len(ahead.frontier) else (ahead, back)
        if not len(near.frontier) or ahead.depth + back.depth == maximum:
            return None
        if ahead.depth + back.depth >= DEEP_LEVELS and ahead.numbers.count < _THIN * ahead.depth:
            return _from_source(network, source, target, maximum)
        near.advance()
        frontier = np.asarray(near.frontier, dtype=np.int64)
        meeting = frontier[far.numbers.find(frontier) >= 0]
    first, second = (ShortestSteps(side.network, side.tree(meeting)) for side in (ahead, back))
    return _Halves(first, meeting, second)


def _from_source(network: Network, source: int, target: int, maximum: int | None) -> _Halves | None:
    """Like ``_halves``, but use a one-sided search from ``source``, which SciPy can run."""
    if (length := PairSearch(network, network.reversed(), maximum).distance(source, target)) < 0:
        return None
    tree = breadth_first_tree(network, np.array([source]), length, with_paths=False)
    end = BreadthFirst(network, [target]).tree()
    return _Halves(ShortestSteps(network, tree), end.nodes, ShortestSteps(network, end))


def are_tied(costs: FloatArray, others: FloatArray, steps_max: int) -> BoolArray:
    """Whether sums of up to ``steps_max`` weights differ by no more than their rounding errors.

    So 0.1 + 0.2 ties with 0.3. Whole numbers that floats hold exactly have no such errors.
    """
    is_exact = (costs == np.floor(costs)) & (others == np.floor(others)) & (costs < EXACT_FLOAT_MAX)
    margin = np.where(is_exact, 0.0, ROUNDING * steps_max * np.minimum(costs, others))
    tied: BoolArray = np.abs(costs - others) <= margin
    return tied


def all_cheapest(
    network: Network, origin: int, tree: SearchTree, places: IntArray, maximum: int | None
) -> Iterator[tuple[Walks, FloatArray]]:
    """Yield all cheapest simple paths from ``origin`` to ``tree.nodes[places]``, with their costs.

    If ``maximum`` is set, ``tree`` must come from ``Relaxation.labels`` of a search ``by_length``.
    """
    least = _LeastCosts(tree)
    back = network.reversed()
    held = HeldMemory(network.budget)
    # An item has walks that go backwards from the ends, the costs of their whole paths, and the
    # least cost from the origin to their current node.
    stack = [
        (Walks.of_length_zero(tree.nodes[part]), tree.costs[part], tree.costs[part])
        for part in np.array_split(places, max(len(places) // _BLOCK_ROWS, 1))
    ]
    held.add(places.nbytes)
    steps_max = int(tree.depths.max()) + 1
    while stack:
        walks, totals, here = stack.pop()
        held.add(-walks.nbytes)
        steps_left = None if maximum is None else maximum - walks.relationships.shape[1]
        if steps_left == 0 or not len(walks):
            continue
        last = walks.nodes[:, -1]
        for rows, ids, nodes in back.expand(last):
            before = least.of(nodes, None if steps_left is None else steps_left - 1)
            costs = before + back.weights(last[rows], ids, nodes)
            # Keep the steps that lie on a cheapest path, and that repeat no node of their walk.
            steps = are_tied(costs, here[rows], steps_max).nonzero()[0]
            steps = steps[(walks.nodes[rows[steps]] != nodes[steps, None]).all(axis=1)]
            for start in range(0, len(steps), _BLOCK_ROWS):
                part = steps[start : start + _BLOCK_ROWS]
                longer = walks.longer(rows[part], ids[part], nodes[part])
                sums = totals[rows[part]]
                done = nodes[part] == origin
                if done.any():
                    yield longer.take(done).turned(), sums[done]
                stack.append((longer.take(~done), sums[~done], before[part][~done]))
                held.add(stack[-1][0].nbytes)


class _LeastCosts:
    """Looks up the lowest cost of reaching a node within a given number of steps."""

    def __init__(self, tree: SearchTree) -> None:
        self._nodes, numbers = numbered(tree.nodes)
        self._width = int(tree.depths.max()) + 1
        keys = numbers * self._width + tree.depths
        # The sort is stable because, among paths with the same node and depth, the last is
        # cheapest.
        order = keys.argsort(kind="stable")
        self._keys = keys[order]
        self._costs = tree.costs[order]

    def of(self, nodes: IntArray, steps_max: int | None) -> FloatArray:
        """The least cost of reaching each node within ``steps_max`` steps; infinite if unknown."""
        firsts = self._nodes.searchsorted(nodes) * self._width
        depth = self._width - 1 if steps_max is None else min(steps_max, self._width - 1)
        places = self._keys.searchsorted(firsts + depth, "right") - 1
        known = among(nodes, self._nodes) & (places >= 0) & (self._keys[places] >= firsts)
        return np.where(known, self._costs[places], np.inf)
