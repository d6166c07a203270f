"""Searches from given nodes of a projection: breadth first, depth first, and cheapest paths.

``graph/traversal`` has the searches. This module gives them a projection, and turns their trees
into columns. ``local_searches.py`` searches the stored graph without projecting all of it.
"""

from collections.abc import Collection
from itertools import islice

import numpy as np

from rayft.graph.algorithms.projection import Columns, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import among
from rayft.graph.traversal.breadth import breadth_first_tree
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.compiled import scipy_depth_first
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph
from rayft.graph.traversal.tree import PathArrays, SearchTree
from rayft.graph.traversal.yen import cheapest_simple_paths
from rayft.graph.values.vector import IntArray


class Paths(PathArrays):
    """The paths in a job's result. Servers of the previous release unpickle this class by name."""


def breadth_first(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Traverse the graph breadth first, and return the nodes in the order of their visit."""
    network = _by_neighbour(graph, options, budget)
    return visits(graph.ids, breadth_first_tree(network, options["sources"], options.get("depth")))


def depth_first(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Traverse the graph depth first, and return the nodes in the order of their visit.

    With ``depth``, the search is limited to nodes within that distance of the source.
    """
    network = _by_neighbour(graph, options, budget)
    if options.get("depth") is not None:
        is_near = np.zeros(graph.count, dtype=np.bool_)
        is_near[breadth_first_tree(network, options["sources"], options["depth"]).nodes] = True
        network = network.over(network.subgraph.where(is_near[network.subgraph.targets]))
    return visits(graph.ids, scipy_depth_first(network, options["sources"].item()))


def _by_neighbour(graph: Graph, options: Options, budget: Budget) -> SubgraphNetwork:
    """Build the network for BFS or DFS, with each node's neighbours in ascending order."""
    if options["sources"] is None or len(options["sources"]) != 1:
        raise CypherArgumentError("A search needs exactly one start node: give it as `source`.")
    budget.charge(40 * len(graph.sources) + 8 * graph.count)
    matrix = graph.simple(options["direction"])
    subgraph = Subgraph(graph.ids, matrix.indptr, matrix.indices, np.arange(matrix.nnz))
    return SubgraphNetwork(subgraph, budget, is_isolated=True)


def visits(ids: IntArray, tree: SearchTree) -> Columns:
    """Convert a search tree to result columns. The tree's nodes are indexes into ``ids``."""
    nodes = ids[tree.nodes]
    parents = tree.links.parents
    return {"node": nodes, "depth": tree.depths, "parent": (nodes[parents], parents >= 0)}


# --------------------------------------------------------------------------- cheapest paths


def not_negative(weights: FloatArray) -> FloatArray:
    """Return the weights, or raise ``CypherArgumentError`` if one is negative."""
    if (weights < 0).any():
        raise CypherArgumentError("Shortest paths do not support negative weights.")
    return weights


def _weighted(graph: Graph, direction: str, budget: Budget) -> SubgraphNetwork:
    """Build the weighted network for a job.

    It is marked ``is_isolated``, because the runner gives a large job a process of its own.
    """
    budget.expect(40 * len(graph.sources) + 8 * graph.count)
    offsets, targets, edges = graph.rows(direction)
    weights = np.ones(len(edges)) if graph.weights is None else not_negative(graph.weights[edges])
    ids = edges.astype(np.int64) if graph.relationships is None else graph.relationships[edges]
    subgraph = Subgraph(graph.ids, offsets, targets, ids, weights)
    budget.charge(subgraph.size_bytes)
    return SubgraphNetwork(subgraph, budget, is_isolated=True)


def shortest_paths(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Find the cheapest paths from each of ``sources`` (default: all nodes) to ``targets``.

    A node that cannot be reached, or costs more than ``cost``, has no row. If ``costs`` is
    wanted, it has the cost up to each node of each path.
    """
    network = _weighted(graph, options["direction"], budget)
    search = CheapestPaths(network, np.inf if options["cost"] is None else options["cost"])
    given = options["sources"]
    targets = options["targets"]
    sources = np.arange(graph.count) if given is None else given
    is_all_pairs = given is None and targets is None
    columns = routes(search, sources, targets, budget, wanted, to_itself=not is_all_pairs)
    for name in ("source", "target"):
        columns[name] = graph.ids[columns[name]]
    if "path" in columns:
        ends, nodes, entries = columns["path"]
        columns["path"] = Paths(ends, graph.ids[nodes], network.subgraph.relationships[entries])
    return columns


def routes(
    search: CheapestPaths,
    sources: IntArray,
    targets: IntArray | None,
    budget: Budget,
    wanted: Collection[str],
    *,
    to_itself: bool = True,
) -> Columns:
    """Run the searches, and return the result columns of ``shortest_paths``.

    Nodes and relationships keep the numbering of the searched network.
    """
    with_paths = "path" in wanted or "costs" in wanted
    held = HeldMemory(budget)
    # For each source, ``rows`` gets (sources, targets, costs), and ``ways`` gets (path sizes,
    # nodes, relationships, cost up to each node). Both begin with empty arrays.
    rows: list[tuple[IntArray, IntArray, FloatArray]] = [(NO_IDS, NO_IDS, np.zeros(0))]
    ways: list[tuple[IntArray, IntArray, IntArray, FloatArray]] = [(NO_IDS, *rows[0])]
    for done, tree in enumerate(search.trees(sources, targets)):
        budget.check()
        budget.progress = done / len(sources)
        source = sources.item(done)
        if targets is None:
            places = (
                np.arange(len(tree.nodes)) if to_itself else (tree.nodes != source).nonzero()[0]
            )
        else:
            places = tree.nodes.searchsorted(targets[among(targets, tree.nodes)])
        held.add(32 * len(places))
        rows.append((np.full(len(places), source), tree.nodes[places], tree.costs[places]))
        if with_paths:
            along, ends = tree.lineages(places)
            held.add(32 * len(along))
            _, nodes, relationships = tree.paths_along(along, ends)
            ways.append((np.diff(ends, prepend=0), nodes, relationships, tree.costs[along]))
    joined = map(np.concatenate, zip(*rows, strict=True))
    columns: Columns = dict(zip(("source", "target", "cost"), joined, strict=True))
    if with_paths:
        sizes, nodes, relationships, costs = map(np.concatenate, zip(*ways, strict=True))
        columns["path"] = Paths(sizes.cumsum(), nodes, relationships)
        if "costs" in wanted:
            columns["costs"] = costs
    return columns


def yens(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Return up to ``k`` paths, the cheapest first, with the cost up to each of their nodes.

    Raises:
        CypherArgumentError: the source or the target is not one node, or a weight is negative.
    """
    sources = options["sources"]
    targets = options["targets"]
    if sources is None or targets is None or len(sources) != 1 or len(targets) != 1:
        raise CypherArgumentError("Yen's algorithm takes one node as source and one as target.")
    source = int(sources[0])
    target = int(targets[0])
    network = _weighted(graph, options["direction"], budget)
    found = []
    for route in islice(cheapest_simple_paths(network, source, target), options["k"]):
        found.append(route)
        budget.progress = len(found) / options["k"]
    paths = Paths(
        np.cumsum([len(path.nodes) for path, _ in found], dtype=np.int64),
        np.array([node for path, _ in found for node in path.nodes], dtype=np.int64),
        np.array([id for path, _ in found for id in path.relationships], dtype=np.int64),
    )
    return {
        "index": np.arange(len(found)),
        "source": np.full(len(found), graph.ids[source]),
        "target": np.full(len(found), graph.ids[target]),
        "cost": np.array([costs[-1] for _, costs in found]),
        "path": paths,
        "costs": np.array([cost for _, costs in found for cost in costs]),
    }
