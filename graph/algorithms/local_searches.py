"""Runs ``algo.shortestPaths``, ``algo.bfs`` and ``algo.dfs`` without projecting the whole graph.

Cheapest paths are searched in the store. A traversal goes to neighbours in the order of their ids,
which the store does not keep, so it gets a projection of the part that it reaches.
"""

from __future__ import annotations

import numpy as np

from rayft.graph.algorithms.catalogue import Job, Runner, result_bytes, run_charged
from rayft.graph.algorithms.options import positions_of
from rayft.graph.algorithms.paths import not_negative, routes
from rayft.graph.algorithms.projection import OUT, Columns, Graph, Options, finite_weights
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.breadth import (
    reached_subgraph,
)
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.layouts import Way
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from rayft.graph.traversal.subgraph import FloatArray
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["local_search"]

# Unbounded searches from more sources are a job, which may get a process of its own.
_SOURCES_MAX = 8


def local_search(
    name: str, runner: Runner, call: Call, options: Options, wanted: frozenset[str]
) -> Columns | None:
    """The result of an algorithm, charged to the budget; None if it needs a whole projection."""
    if name not in ("shortestPaths", "bfs", "dfs") or options["subgraph"] is not None:
        return None
    sources = _nodes(call.root, options, "sources")
    if sources is None or (len(sources) > _SOURCES_MAX and options.get("cost") is None):
        return None
    search = _search(call, options)
    if name == "shortestPaths":
        targets = _nodes(call.root, options, "targets")
        columns = routes(search, sources, targets, call.budget, wanted)
        call.budget.charge(result_bytes(columns))
        return columns
    part = reached_subgraph(search.network, sources, options.get("depth"))
    graph = Graph(part.nodes, part.sources().astype(np.int32), part.targets)
    given = {"direction": OUT, "sources": part.positions(sources), "depth": options.get("depth")}
    return run_charged(runner, Job(name, graph, given, wanted), call.budget)


def _nodes(root: GraphReads, options: Options, name: str) -> IntArray | None:
    """The nodes in an option. Raises ``CypherArgumentError`` for one that is not selected."""
    if options[name] is None:
        return None
    ids = distinct(np.array(options[name], dtype=np.int64))
    ids = ids[(ids >= 0) & (ids < root.next_node_id)]
    ids, none = ids[_are_selected(root, options["labels"], ids)], np.zeros(0, dtype=np.int32)
    return ids[positions_of(Graph(ids, none, none), options[name], name)]


def _are_selected(root: GraphReads, labels: tuple[str, ...] | None, ids: IntArray) -> BoolArray:
    if labels is None:
        return root.nodes_alive(ids)
    mask = np.zeros(len(ids), dtype=np.bool_)
    for label in labels:
        mask |= root.has_label(ids, label)
    return mask


def _search(call: Call, options: Options) -> CheapestPaths:
    """The search that the options describe. Consecutive rows with the same options share it."""
    root, labels, weight = call.root, options["labels"], options.get("weight")
    way, cost = Way(options["direction"].lower(), options["types"]), options.get("cost")
    kept: tuple[object, CheapestPaths] | None = call.memo.get("search")
    if kept is not None and kept[0] == (way, labels, weight, cost):
        return kept[1]

    def allowed(here: IntArray, ids: IntArray, there: IntArray) -> BoolArray:
        return _are_selected(root, labels, here) & _are_selected(root, labels, there)

    def weights(here: IntArray, ids: IntArray, there: IntArray) -> FloatArray:
        return not_negative(finite_weights(root.relationship_property(ids, key), key))

    key, rules = str(weight), None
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
    return search
