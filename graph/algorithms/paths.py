"""Searches from given nodes: breadth first, depth first, and shortest paths by weight.

The searches themselves are SciPy's, in C; each gives for a node the one before it. Everything else
(depths, whole paths) is read off that tree with arrays: all nodes go a step, or twice as far as
before, towards the source at once.

A path is given by the places of its nodes and relationships in long arrays (``Paths``); objects are
made of them a chunk at a time, when the rows are taken.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.projection import BOTH, IN, OUT, Columns, FloatArray, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import IntArray

__all__ = ["Paths", "breadth_first", "depth_first", "shortest_paths"]


# Of a block of searches, which SciPy does without a look at the clock: cells of distances, and how
# often a node or relationship is looked at.
_BLOCK_CELLS = 1 << 22
_BLOCK_STEPS = 1 << 23
_NONE = -9999  # SciPy's mark for "no predecessor"


class Paths(NamedTuple):
    """Paths stored end to end, each with its node ids and one relationship id fewer."""

    ends: IntArray  # in ``nodes``
    nodes: IntArray
    relationships: IntArray


def breadth_first(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Traverse the graph breadth first, and return the nodes in the order of their visit."""
    return _search(graph, options, budget, "breadth_first_order")


def depth_first(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Traverse the graph depth first, and return the nodes in the order of their visit.

    With ``depth``, only the nodes count that are at most so many steps from the source.
    """
    if options.get("depth") is not None:
        near = np.isin(graph.ids, breadth_first(graph, options, budget, wanted)["node"])
        kept = near[graph.sources] & near[graph.targets]
        graph = Graph(graph.ids, graph.sources[kept], graph.targets[kept])
        options = {**options, "depth": None}
    return _search(graph, options, budget, "depth_first_order")


def _search(graph: Graph, options: Options, budget: Budget, name: str) -> Columns:
    from scipy.sparse import csgraph

    budget.charge(40 * len(graph.sources) + 40 * graph.count)
    matrix = graph.simple(options["direction"])
    (source,) = _one(options["sources"])
    order, before = getattr(csgraph, name)(matrix, source, directed=True)
    depths = _depths(before, source)[order]
    parents = before[order].astype(np.int64)
    if options.get("depth") is not None:
        near = depths <= options["depth"]
        order, depths, parents = order[near], depths[near], parents[near]
    known = parents >= 0
    return {
        "node": graph.ids[order],
        "depth": depths,
        "parent": (graph.ids[np.where(known, parents, 0)], known),
    }


def _one(sources: Any) -> Any:
    if sources is None or len(sources) != 1:
        raise CypherArgumentError("A search begins at one node: give it as `source`.")
    return sources


def _depths(before: npt.NDArray[Any], source: int) -> IntArray:
    """Each node's depth in a search tree, computed by pointer doubling."""
    ahead = np.where(before < 0, np.arange(len(before)), before)
    depths = (before >= 0).astype(np.int64)
    while True:
        further = depths[ahead]
        if not further.any():
            return depths
        depths += further
        ahead = ahead[ahead]


# --------------------------------------------------------------------------- shortest paths


def shortest_paths(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """From each of ``sources`` (all nodes, if there are none) to ``targets``: cost and path.

    A node that cannot be reached, or costs more than ``cost``, has no row. If ``costs`` is
    wanted, it has the cost up to each node of each path.
    """
    from scipy.sparse import csgraph

    if graph.weights is not None and bool((graph.weights < 0).any()):
        raise CypherArgumentError("Shortest paths take no negative weights.")
    sources = options["sources"]
    every = sources is None
    sources = np.arange(graph.count) if every else sources
    budget.charge(40 * len(graph.sources) + 24 * graph.count)
    matrix = graph.matrix(options["direction"])
    limit = np.inf if options["cost"] is None else options["cost"]
    steps = graph.count + matrix.nnz + 1
    block = max(1, min(_BLOCK_CELLS // (graph.count + 1), _BLOCK_STEPS // steps, 64))
    budget.charge(24 * block * graph.count)
    parts: list[Columns] = []
    with_paths = "path" in wanted or "costs" in wanted
    for start in range(0, len(sources), block):
        budget.check()
        budget.progress = start / len(sources)
        chosen = sources[start : start + block]
        costs, before = csgraph.dijkstra(
            matrix, directed=True, indices=chosen, return_predecessors=True, limit=limit
        )
        part = _reached(graph, chosen, costs, options["targets"], every)
        if with_paths:
            paths = part["path"] = _paths(graph, options["direction"], before, part, budget)
        if "costs" in wanted:
            budget.charge(8 * len(paths.nodes))
            rows = np.repeat(part["row"], np.diff(paths.ends, prepend=0))
            part["costs"] = costs[rows, np.searchsorted(graph.ids, paths.nodes)]
        budget.charge(32 * len(part["cost"]))
        parts.append(part)
    columns = _joined(graph, parts, with_paths)
    if "costs" in wanted:
        columns["costs"] = np.concatenate([np.empty(0), *(part["costs"] for part in parts)])
    return columns


def _reached(graph: Graph, sources: Any, costs: FloatArray, targets: Any, every: bool) -> Columns:
    """The result rows of a block of searches: source, target and cost."""
    if targets is None:
        rows, ends = np.nonzero(np.isfinite(costs))
        if every:  # all pairs: a node and itself are none
            other = sources[rows] != ends
            rows, ends = rows[other], ends[other]
    else:
        rows, places = np.nonzero(np.isfinite(costs[:, targets]))
        ends = targets[places]
    return {"row": rows, "source": sources[rows], "target": ends, "cost": costs[rows, ends]}


def _paths(
    graph: Graph, direction: str, before: npt.NDArray[Any], part: Columns, budget: Budget
) -> Paths:
    """All paths of a block, walked back from their ends, a step of all at a time."""
    rows, nodes = part["row"], part["target"]
    owners, steps, edges = [np.arange(len(rows))], [nodes], []
    links = {row: _links(graph, direction, before[row]) for row in distinct(rows).tolist()}
    owner = np.arange(len(rows))
    while True:
        budget.check()
        previous = before[rows, nodes]
        going = previous != _NONE
        if not going.any():
            break
        rows, nodes, owner, previous = rows[going], nodes[going], owner[going], previous[going]
        budget.charge(24 * len(rows))
        taken = np.empty(len(rows), dtype=np.int64)
        for row in distinct(rows).tolist():
            mine = rows == row
            taken[mine] = links[row][nodes[mine]]
        edges.append(taken)
        owners.append(owner)
        steps.append(previous)
        nodes = previous
    return _forward(graph, owners, steps, edges)


def _links(graph: Graph, direction: str, before: npt.NDArray[Any]) -> IntArray:
    """For each node, the cheapest relationship that comes from the node before it."""
    found = np.full(graph.count, -1, dtype=np.int64)
    ways = []
    if direction != IN:
        ways.append((graph.sources, graph.targets))
    if direction != OUT:
        ways.append((graph.targets, graph.sources))
    assert direction in (IN, OUT, BOTH)
    cheapest = np.full(graph.count, np.inf)
    for near, far in ways:
        edges = np.flatnonzero(before[far] == near)
        costs = np.zeros(len(edges)) if graph.weights is None else graph.weights[edges]
        order = np.lexsort((-edges, -costs))  # the last one written is the cheapest, then the first
        edges, costs = edges[order], costs[order]
        best = np.full(graph.count, np.inf)
        chosen = np.full(graph.count, -1, dtype=np.int64)
        best[far[edges]], chosen[far[edges]] = costs, edges
        better = best < cheapest
        found[better], cheapest[better] = chosen[better], best[better]
    return found


def _forward(graph: Graph, owners: list[Any], steps: list[Any], edges: list[Any]) -> Paths:
    """Paths from steps that were taken backwards: the last step of each comes first."""
    assert graph.relationships is not None, "paths need the ids of relationships"
    owner = np.concatenate(owners)
    depth = np.repeat(np.arange(len(owners)), [len(part) for part in owners])
    order = np.lexsort((-depth, owner))
    lengths = np.bincount(owner, minlength=len(owners[0]))
    nodes = graph.ids[np.concatenate(steps)[order]]
    relationships = np.empty(0, dtype=np.int64)
    if edges:
        owner, depth = owner[len(owners[0]) :], depth[len(owners[0]) :]
        order = np.lexsort((-depth, owner))
        relationships = graph.relationships[np.concatenate(edges)[order]]
    return Paths(np.cumsum(lengths), nodes, relationships)


def _joined(graph: Graph, parts: list[Columns], paths: bool) -> Columns:
    if not parts:
        nothing = np.empty(0, dtype=np.int64)
        none = Paths(nothing, nothing, nothing)
        return {"source": nothing, "target": nothing, "cost": np.empty(0), "path": none}
    columns: Columns = {
        "source": graph.ids[np.concatenate([part["source"] for part in parts])],
        "target": graph.ids[np.concatenate([part["target"] for part in parts])],
        "cost": np.concatenate([part["cost"] for part in parts]),
    }
    if paths:
        found = [part["path"] for part in parts]
        shifts = np.cumsum([0, *(len(path.nodes) for path in found)])
        columns["path"] = Paths(
            np.concatenate([p.ends + s for p, s in zip(found, shifts, strict=False)]),
            np.concatenate([p.nodes for p in found]),
            np.concatenate([p.relationships for p in found]),
        )
    return columns
