"""Runs ``algo.shortestPaths``, ``algo.bfs`` and ``algo.dfs`` without projecting the whole graph.

Cheapest paths are searched in the store. BFS and DFS must visit neighbours in id order, which the
store does not maintain, so they run on a projection of the reachable subgraph.
"""

import numpy as np

from rayft.graph.algorithms.catalogue import Job, Runner, result_bytes, run_charged
from rayft.graph.algorithms.options import positions_of
from rayft.graph.algorithms.paths import not_negative, routes, visits
from rayft.graph.algorithms.projection import (
    OUT,
    Columns,
    Graph,
    Options,
    PositionArray,
    finite_weights,
)
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.breadth import breadth_first_tree, reachable, reached_subgraph
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.layouts import Way
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from rayft.graph.traversal.subgraph import FloatArray, Subgraph, weighted_searches_per_call
from rayft.graph.values.vector import BoolArray, IntArray

# A search with more sources than this and no cost limit runs as a ``Job`` on a full projection,
# which may get a process of its own. The manual names this limit: a projection checks all weights.
_SOURCES_MAX = 8
# The fixed cost of building a projection, expressed as a number of nodes and edges.
_PROJECTION_SIZE = 4_096  # tuning only; tests vary it from 0 to 16
# The free memory per node and edge that is required before a subgraph is copied again.
_COPY_BYTES = 256


def local_search(
    name: str, runner: Runner, call: Call, options: Options, wanted: frozenset[str]
) -> Columns | None:
    """Run the path or traversal algorithm ``name`` without projecting the whole graph.

    The result is charged to the budget. Returns None if the call needs a full projection.
    """
    if name not in ("shortestPaths", "bfs", "dfs") or options["subgraph"] is not None:
        return None
    sources = _nodes(call.root, options, "sources")
    if sources is None or (len(sources) > _SOURCES_MAX and options.get("cost") is None):
        return None
    search = _search(call, options)
    if name == "shortestPaths":
        targets = _nodes(call.root, options, "targets")
        is_unbounded = targets is None and options["cost"] is None
        if is_unbounded and (whole := _subgraph_for_job(call, search.network, sources)):
            return run_charged(runner, _routes_job(whole, sources, wanted), call.budget)
        columns = routes(search, sources, targets, call.budget, wanted)
        call.budget.charge(result_bytes(columns))
        return columns
    if name == "bfs" and (found := _shared_traversal(call, search.network, sources, options)):
        call.budget.charge(result_bytes(found))
        return found
    part = reached_subgraph(search.network, sources, options.get("depth"))
    call.memo["projected"] += _PROJECTION_SIZE + part.size
    graph = Graph(part.nodes, *_ends(part))
    job_options = {
        "direction": OUT,
        "sources": part.positions(sources),
        "depth": options.get("depth"),
    }
    return run_charged(runner, Job(name, graph, job_options, wanted), call.budget)


def _subgraph_for_job(call: Call, network: Network, sources: IntArray) -> Subgraph | None:
    """Return the whole searchable subgraph if the search should run as a ``Job``, else None.

    A job is used if the sources reach at least a quarter of the nodes, the subgraph is too large
    for one SciPy call in this process, and there is memory to copy it.
    """
    stored = stored_root(call.root)
    if weighted_searches_per_call(stored.node_count + 2 * stored.relationship_count):
        return None
    reached, _ = reachable(network, sources)
    if (compact := network.compact()) is None or compact.subgraph.fits_one_weighted_call:
        return None
    whole = compact.subgraph
    if 4 * len(reached) < len(whole.nodes) or (whole.positions(sources) < 0).any():
        return None
    return whole if _COPY_BYTES * whole.size <= call.budget.spare_bytes() else None


def _ends(subgraph: Subgraph) -> tuple[PositionArray, PositionArray]:
    """The positions of each edge's source and target."""
    return subgraph.sources().astype(np.int32), subgraph.targets.astype(np.int32, copy=False)


def _routes_job(whole: Subgraph, sources: IntArray, wanted: frozenset[str]) -> Job:
    ids = whole.relationships if wanted & {"path", "costs"} else None
    graph = Graph(whole.nodes, *_ends(whole), ids, whole.weights)
    job_options = {
        "direction": OUT,
        "sources": whole.positions(sources),
        "targets": None,
        "cost": None,
    }
    return Job("shortestPaths", graph, job_options, wanted)


def _shared_traversal(
    call: Call, network: Network, sources: IntArray, options: Options
) -> Columns | None:
    """Search breadth first in a copy of the whole subgraph that all input rows share.

    Returns None until the projections for earlier rows have cost as much as that copy.
    """
    if len(sources) != 1 or (compact := network.compact()) is None:
        return None
    whole = compact.subgraph
    if call.memo["projected"] < whole.size or _COPY_BYTES * whole.size > call.budget.spare_bytes():
        return None
    if (starts := whole.positions(sources)).item() < 0:
        return None
    # Transposing twice sorts the neighbours of each node. The network keeps both results.
    by_neighbour = compact.reversed().reversed()
    return visits(whole.nodes, breadth_first_tree(by_neighbour, starts, options.get("depth")))


def _nodes(root: GraphReads, options: Options, name: str) -> IntArray | None:
    """Return the node ids in the option ``name``, or None if the option is not set.

    Raises ``CypherArgumentError`` if a node does not exist or has none of the selected labels.
    """
    if options[name] is None:
        return None
    ids = distinct(np.array(options[name], dtype=np.int64))
    ids = ids[(ids >= 0) & (ids < root.next_node_id)]
    ids = ids[_are_selected(root, options["labels"], ids)]
    return ids[positions_of(ids, options[name], name)]


def _are_selected(root: GraphReads, labels: tuple[str, ...] | None, ids: IntArray) -> BoolArray:
    if labels is None:
        return root.nodes_alive(ids)
    mask = np.zeros(len(ids), dtype=np.bool_)
    for label in labels:
        mask |= root.has_label(ids, label)
    return mask


def _search(call: Call, options: Options) -> CheapestPaths:
    """Build the cheapest-path search for ``options``, or reuse that of the previous input row."""
    root = call.root
    labels = options["labels"]
    weight = options.get("weight")
    way = Way(options["direction"].lower(), options["types"])
    cost = options.get("cost")
    cached: tuple[object, CheapestPaths] | None = call.memo.get("search")
    if cached is not None and cached[0] == (way, labels, weight, cost):
        return cached[1]

    def allowed(here: IntArray, ids: IntArray, there: IntArray) -> BoolArray:
        return _are_selected(root, labels, here) & _are_selected(root, labels, there)

    def weights(here: IntArray, ids: IntArray, there: IntArray) -> FloatArray:
        return not_negative(finite_weights(root.relationship_property(ids, key), key))

    key = str(weight)
    rules = None
    if labels is not None:
        rules = StepRules(
            allowed,
            None if weight is None else weights,
            key=("algo", weight, labels),
            reads_nodes=True,
        )
    elif weight is not None:
        rules = StepRules(None, weights, key=("algo", key))
    network = StoredNetwork(root, call.budget, (way,), rules)
    search = CheapestPaths(network, np.inf if cost is None else cost)
    call.memo["search"] = (way, labels, weight, cost), search
    call.memo["projected"] = 0  # counts the nodes and edges projected for this search so far
    return search
