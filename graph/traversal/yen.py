"""The k cheapest paths without repeated nodes between two nodes (Yen 1971).

Each path that was found divides the remaining paths into *branches*: those that follow it up to a
node, and then take another relationship (Lawler 1972). Yen searches the whole graph for the
cheapest path of every branch. Here one search from the target gives each node's cost to the target,
and so a lower bound for each branch. Only the branch with the least bound is looked at. If its path
along the tree of that search repeats no node, the bound is exact; otherwise the branch needs a
search of its own (Al Zoobi, Coudert and Nisse 2021).

Paths that differ only in parallel relationships are different paths, as they are in GDS.
"""

import heapq
from collections.abc import Iterator
from itertools import accumulate, count
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import FloatArray, marked
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import IntArray

# The memory for one step of a path as Python objects, with the branch that begins at that step.
_STEP_BYTES = 400


class _CandidatePath(NamedTuple):
    nodes: list[int]
    steps: list[int]  # edge indexes in the subgraph


class _Deviation(NamedTuple):
    """A branch of Yen's algorithm: a set of paths with a common prefix.

    They follow ``path`` for ``length`` edges, and their next edge is not in ``banned``.
    """

    path: _CandidatePath
    length: int
    banned: tuple[int, ...]


class _ShortestPathTree(NamedTuple):
    """For each node, its cost to the target and the next node on the way."""

    costs: FloatArray
    following: IntArray


def cheapest_simple_paths(
    network: SubgraphNetwork, source: int, target: int
) -> Iterator[tuple[PathRef, list[float]]]:
    """Yield the paths between two subgraph nodes, cheapest first, with the cost up to each node.

    ``source`` and ``target`` are positions in the subgraph, but the paths hold real ids.
    """
    search = _YenSearch(network, target)
    subgraph = network.subgraph
    for path in search.paths(source):
        nodes = subgraph.nodes[path.nodes]
        ids = subgraph.relationships[path.steps]
        yield PathRef(tuple(nodes.tolist()), tuple(ids.tolist())), search.costs(path)


class _YenSearch:
    """Enumerates the simple paths to one target, cheapest first."""

    def __init__(self, network: SubgraphNetwork, target: int) -> None:
        self._subgraph = subgraph = network.subgraph
        weights = subgraph.weights
        self._weights = np.ones(len(subgraph.targets)) if weights is None else weights
        self._against = network.reversed()
        self._target = target
        self._budget = network.budget
        self._held = HeldMemory(network.budget)
        self._held.add(32 * len(subgraph.nodes))
        self._tree = self._tree_without([])
        # Entries are (cost or lower bound, sequence number, branch, its cheapest path if known).
        self._queue: list[tuple[float, int, _Deviation, _CandidatePath | None]] = []
        self._numbers = count()

    def costs(self, path: _CandidatePath) -> list[float]:
        """The cost up to each node of a path."""
        return list(accumulate(self._weights[path.steps].tolist(), initial=0.0))

    def paths(self, source: int) -> Iterator[_CandidatePath]:
        """Yield all paths from ``source``, the cheapest first."""
        if source == self._target:
            yield _CandidatePath([source], [])
            return
        self._push(0.0, _Deviation(_CandidatePath([source], []), 0, ()), None)
        while self._queue:
            self._budget.check()
            _, _, branch, path = heapq.heappop(self._queue)
            if path is not None:
                yield path
                self._divide(branch, path)
            elif (path := self._cheapest(branch)) is not None:
                self._held.add(_STEP_BYTES * len(path.nodes))
                self._push(self.costs(path)[-1], branch, path)

    def _push(self, cost: float, branch: _Deviation, path: _CandidatePath | None) -> None:
        # Among equal costs, the newest entry comes first. A path that was just found is then
        # yielded before other branches with the same bound are searched.
        heapq.heappush(self._queue, (cost, -next(self._numbers), branch, path))

    def _divide(self, branch: _Deviation, path: _CandidatePath) -> None:
        """Split the paths of ``branch`` other than ``path`` into new branches, and queue those."""
        costs = self.costs(path)
        visited = marked(path.nodes[: branch.length], len(self._tree.costs))
        for length in range(branch.length, len(path.steps)):
            self._budget.check()
            visited[path.nodes[length]] = True
            earlier = branch.banned if length == branch.length else ()
            new_branch = _Deviation(path, length, (*earlier, path.steps[length]))
            remaining_cost, _ = self._first_step(new_branch, visited, self._tree)
            if remaining_cost < np.inf:
                self._push(costs[length] + remaining_cost, new_branch, None)

    def _first_step(
        self, branch: _Deviation, visited: npt.NDArray[np.bool_], tree: _ShortestPathTree
    ) -> tuple[float, int]:
        """Choose the best allowed edge at the node where ``branch`` deviates from its path.

        Returns the cost from that node to the target through this edge, and the edge.
        """
        node = branch.path.nodes[branch.length]
        low, high = self._subgraph.offsets[node : node + 2].tolist()
        if low == high:
            return np.inf, -1
        neighbours = self._subgraph.targets[low:high]
        costs = self._weights[low:high] + tree.costs[neighbours]
        costs[visited[neighbours]] = np.inf
        costs[[step - low for step in branch.banned]] = np.inf
        # Of equally cheap steps, the one that ends nearest to the target is taken.
        best = int(np.where(costs == costs.min(), tree.costs[neighbours], np.inf).argmin())
        return float(costs[best]), low + best

    def _cheapest(self, branch: _Deviation) -> _CandidatePath | None:
        """The cheapest path of a branch, or None if the branch is empty."""
        shared = branch.path.nodes[: branch.length + 1]
        path = self._along(branch, self._tree)
        if path is not None and len(set(path.nodes)) < len(path.nodes):
            path = self._along(branch, self._tree_without(shared))
        return path

    def _along(self, branch: _Deviation, tree: _ShortestPathTree) -> _CandidatePath | None:
        """Take the best first step of a branch, and follow ``tree`` from there."""
        nodes = branch.path.nodes[: branch.length + 1]
        steps = branch.path.steps[: branch.length]
        rest, step = self._first_step(branch, marked(nodes, len(tree.costs)), tree)
        if rest == np.inf:
            return None
        while True:
            self._budget.check()
            node = int(self._subgraph.targets[step])
            nodes.append(node)
            steps.append(step)
            if node == self._target:
                return _CandidatePath(nodes, steps)
            low, high = self._subgraph.offsets[node : node + 2].tolist()
            leads_on = self._subgraph.targets[low:high] == tree.following[node]
            step = low + int(np.where(leads_on, self._weights[low:high], np.inf).argmin())

    def _tree_without(self, nodes: list[int]) -> _ShortestPathTree:
        """Compute the shortest-path tree to the target, avoiding ``nodes``."""
        network = self._against
        size = len(self._subgraph.nodes)
        if nodes:
            is_open = ~marked(nodes, size)
            network = network.over(network.subgraph.where(is_open[network.subgraph.targets]))
        tree = CheapestPaths(network).tree(self._target)
        costs = np.full(size, np.inf)
        following = np.full(size, -1)
        costs[tree.nodes], following[tree.nodes] = tree.costs, tree.nodes[tree.links.parents]
        return _ShortestPathTree(costs, following)
