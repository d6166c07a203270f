"""The k cheapest paths without repeated nodes between two nodes (Yen 1971).

Each path that was found divides the remaining paths into *branches*: those that follow it up to a
node, and then take another relationship (Lawler 1972). Yen searches the whole graph for the
cheapest path of every branch. Here one search from the target gives each node's cost to the target,
and so a lower bound for each branch. Only the branch with the least bound is looked at. If its path
along the tree of that search repeats no node, the bound is exact; otherwise the branch needs a
search of its own (Al Zoobi, Coudert and Nisse 2021).

Paths that differ only in parallel relationships are different paths, as they are in GDS.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterator
from itertools import accumulate, count, islice
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.paths import Paths
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Columns, FloatArray, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError

__all__ = ["yens"]


# A step of a path as Python objects, and the branch that begins at it.
_STEP_BYTES = 400


class _Path(NamedTuple):
    nodes: list[int]
    steps: list[int]  # places in ``_Search.rows``


class _Branch(NamedTuple):
    """The paths that follow ``path`` for ``length`` steps, and then take no ``banned`` step."""

    path: _Path
    length: int
    banned: tuple[int, ...]


class _Tree(NamedTuple):
    """For each node, its cost to the target and the next node on the way."""

    costs: FloatArray
    following: npt.NDArray[Any]


def yens(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Return up to ``k`` paths, the cheapest first, with the cost up to each of their nodes.

    Raises:
        CypherArgumentError: the source or the target is not one node, or a weight is negative.
    """
    sources, targets = options["sources"], options["targets"]
    if sources is None or targets is None or len(sources) != 1 or len(targets) != 1:
        raise CypherArgumentError("Yen's algorithm takes one node as source and one as target.")
    if graph.weights is not None and bool((graph.weights < 0).any()):
        raise CypherArgumentError("Shortest paths take no negative weights.")
    budget.charge(96 * len(graph.sources) + 48 * graph.count)
    source, target = int(sources[0]), int(targets[0])
    search = _Search(graph, options["direction"], target, budget)
    found: list[_Path] = []
    for path in islice(search.paths(source), options["k"]):
        found.append(path)
        budget.progress = len(found) / options["k"]
    costs = [search.costs(path) for path in found]
    edges = search.rows.edges[[step for path in found for step in path.steps]]
    paths = Paths(
        np.cumsum([len(path.nodes) for path in found], dtype=np.int64),
        graph.ids[[node for path in found for node in path.nodes]],
        edges.astype(np.int64) if graph.relationships is None else graph.relationships[edges],
    )
    return {
        "index": np.arange(len(found)),
        "source": np.full(len(found), graph.ids[source]),
        "target": np.full(len(found), graph.ids[target]),
        "cost": np.array([each[-1] for each in costs]),
        "path": paths,
        "costs": np.array([cost for each in costs for cost in each]),
    }


class _Search:
    """The paths to one target, in the order of their costs."""

    def __init__(self, graph: Graph, direction: str, target: int, budget: Budget) -> None:
        self.rows = graph.rows(direction)
        edges = self.rows.edges
        self._weights = np.ones(len(edges)) if graph.weights is None else graph.weights[edges]
        self._against = graph.matrix({OUT: IN, IN: OUT, BOTH: BOTH}[direction])
        self._target, self._budget = target, budget
        self._tree = self._tree_without([])
        # Entries are (cost or lower bound, sequence number, branch, its cheapest path if known).
        self._queue: list[tuple[float, int, _Branch, _Path | None]] = []
        self._numbers = count()

    def costs(self, path: _Path) -> list[float]:
        """The cost up to each node of a path."""
        return list(accumulate(self._weights[path.steps].tolist(), initial=0.0))

    def paths(self, source: int) -> Iterator[_Path]:
        """Yield all paths from ``source``, the cheapest first."""
        if source == self._target:
            yield _Path([source], [])
            return
        self._push(0.0, _Branch(_Path([source], []), 0, ()), None)
        while self._queue:
            self._budget.check()
            _, _, branch, path = heapq.heappop(self._queue)
            if path is not None:
                yield path
                self._divide(branch, path)
            elif (path := self._cheapest(branch)) is not None:
                self._budget.charge(_STEP_BYTES * len(path.nodes))
                self._push(self.costs(path)[-1], branch, path)

    def _push(self, cost: float, branch: _Branch, path: _Path | None) -> None:
        # Of equal costs the latest comes first, so that ties are not all searched in advance.
        heapq.heappush(self._queue, (cost, -next(self._numbers), branch, path))

    def _divide(self, branch: _Branch, path: _Path) -> None:
        """Queue the branches that hold all other paths of ``branch`` than ``path``."""
        costs = self.costs(path)
        visited = np.zeros(len(self._tree.costs), dtype=np.bool_)
        visited[path.nodes[: branch.length]] = True
        for length in range(branch.length, len(path.steps)):
            self._budget.check()
            visited[path.nodes[length]] = True
            earlier = branch.banned if length == branch.length else ()
            part = _Branch(path, length, (*earlier, path.steps[length]))
            rest, _ = self._first_step(part, visited, self._tree)
            if rest < np.inf:
                self._push(costs[length] + rest, part, None)

    def _first_step(
        self, branch: _Branch, visited: npt.NDArray[np.bool_], tree: _Tree
    ) -> tuple[float, int]:
        """The least cost from where a branch begins to the target, and the step that has it."""
        node = branch.path.nodes[branch.length]
        low, high = self.rows.starts[node : node + 2].tolist()
        if low == high:
            return np.inf, -1
        neighbours = self.rows.neighbours[low:high]
        costs = self._weights[low:high] + tree.costs[neighbours]
        costs[visited[neighbours]] = np.inf
        costs[[step - low for step in branch.banned]] = np.inf
        best = int(costs.argmin())
        return float(costs[best]), low + best

    def _cheapest(self, branch: _Branch) -> _Path | None:
        """The cheapest path of a branch, or None if the branch is empty."""
        shared = branch.path.nodes[: branch.length + 1]
        path = self._along(branch, self._tree)
        if path is not None and len(set(path.nodes)) < len(path.nodes):
            path = self._along(branch, self._tree_without(shared))
        return path

    def _along(self, branch: _Branch, tree: _Tree) -> _Path | None:
        """Take the best first step of a branch, and follow ``tree`` from there."""
        nodes, steps = branch.path.nodes[: branch.length + 1], branch.path.steps[: branch.length]
        visited = np.zeros(len(tree.costs), dtype=np.bool_)
        visited[nodes] = True
        rest, step = self._first_step(branch, visited, tree)
        if rest == np.inf:
            return None
        while True:
            self._budget.check()
            node = int(self.rows.neighbours[step])
            nodes.append(node)
            steps.append(step)
            if node == self._target:
                return _Path(nodes, steps)
            low, high = self.rows.starts[node : node + 2].tolist()
            leads_on = self.rows.neighbours[low:high] == tree.following[node]
            step = low + int(np.where(leads_on, self._weights[low:high], np.inf).argmin())

    def _tree_without(self, nodes: list[int]) -> _Tree:
        """Search backwards from the target, through all nodes but these."""
        from scipy import sparse
        from scipy.sparse import csgraph

        matrix = self._against
        if nodes:
            barred = np.zeros(matrix.shape[0], dtype=np.bool_)
            barred[nodes] = True
            weights = np.where(barred[matrix.indices], np.inf, matrix.data)
            matrix = sparse.csr_array((weights, matrix.indices, matrix.indptr), shape=matrix.shape)
        return _Tree(*csgraph.dijkstra(matrix, indices=self._target, return_predecessors=True))
