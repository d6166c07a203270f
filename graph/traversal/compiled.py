"""Searches of a subgraph by ``scipy.sparse.csgraph``, with their results as trees.

A call cannot be interrupted and holds the interpreter lock. ``SubgraphNetwork.scipy_work`` says
whether a subgraph is small enough for that. SciPy is imported by the first call.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import Positions, Subgraph
from rayft.graph.traversal.tree import ParentLinks, SearchTree
from rayft.graph.values.vector import IntArray

__all__ = ["scipy_breadth_first", "scipy_depth_first", "scipy_dijkstra", "scipy_dijkstra_block"]


def scipy_breadth_first(
    network: SubgraphNetwork, starts: IntArray, depth_max: int | None
) -> SearchTree:
    """Search breadth first from distinct positions."""
    _announce(network)
    from scipy.sparse import csgraph, csr_array

    subgraph, count = network.subgraph, len(network.subgraph.nodes)
    # SciPy takes one start, so an extra node leads to all starts.
    targets = np.concatenate((subgraph.targets, starts), dtype=np.int32)
    offsets = np.concatenate((subgraph.offsets, [len(targets)]), dtype=np.int32)
    ones = np.broadcast_to(1.0, len(targets))
    matrix = csr_array((ones, targets, offsets), shape=(count + 1, count + 1))
    order, before = csgraph.breadth_first_order(matrix, count)
    order = order[1:].astype(np.int64)
    # The children of the first n places follow the starts, so each level's end gives the next.
    children = np.bincount(before.take(order), minlength=count).take(order).cumsum()
    following = (children + len(starts)).data
    end, ends = len(starts), [0, len(starts)]
    for _ in range(len(order) if depth_max is None else depth_max):
        if following[end - 1] == end:
            break
        ends.append(end := following[end - 1])
    before[starts] = -1
    depths = np.arange(len(ends) - 1).repeat(np.diff(ends))
    links = partial(_links, replace(subgraph, weights=None), order[:end], before)
    return SearchTree(network.budget, order[:end], links, depths=depths)


def scipy_depth_first(network: SubgraphNetwork, start: int) -> SearchTree:
    """Search depth first. The nodes are in preorder."""
    _announce(network)
    from scipy.sparse import csgraph

    order, before = csgraph.depth_first_order(network.subgraph.matrix(), start)
    order = order.astype(np.int64)
    return SearchTree(network.budget, order, partial(_links, network.subgraph, order, before))


def scipy_dijkstra(network: SubgraphNetwork, start: int, cost_max: float) -> SearchTree:
    """Find the cheapest paths to all positions that cost at most ``cost_max``, which ascend."""
    return next(scipy_dijkstra_block(network, np.array([start]), cost_max))


def scipy_dijkstra_block(
    network: SubgraphNetwork, starts: IntArray, cost_max: float
) -> Iterator[SearchTree]:
    """Yield the tree of ``scipy_dijkstra`` for each start. One call of SciPy finds them all."""
    _announce(network)
    from scipy.sparse import csgraph

    held = HeldMemory(network.budget)
    held.add(12 * len(starts) * len(network.subgraph.nodes))
    all_costs, all_before = csgraph.dijkstra(
        network.subgraph.matrix(), indices=starts, return_predecessors=True, limit=cost_max
    )
    for costs, before in zip(all_costs, all_before, strict=True):
        reached = (costs < np.inf).nonzero()[0]
        links = partial(_links, network.subgraph, reached, before)
        yield SearchTree(network.budget, reached, links, costs=costs.take(reached))


def _announce(network: SubgraphNetwork) -> None:
    network.budget.before_long_step()
    network.budget.before_rows(network.subgraph.size // 16)
    network.budget.expect(32 * len(network.subgraph.nodes))


def _links(subgraph: Subgraph, reached: IntArray, before: Positions) -> ParentLinks:
    places = np.empty(len(before), dtype=np.int64)
    places[reached] = np.arange(len(reached))
    parents = before.take(reached)
    parents = np.where(parents < 0, -1, places.take(parents, mode="clip"))
    return ParentLinks(parents, lambda wanted: _entries_to(subgraph, before, reached.take(wanted)))


def _entries_to(subgraph: Subgraph, before: Positions, nodes: IntArray) -> IntArray:
    """For each node, the first of the lightest entries that lead to it from the node before it."""
    parents = distinct(before.take(nodes)).astype(np.int64)
    rows, entries = subgraph.entries_of(parents)
    entries = entries[before.take(subgraph.targets.take(entries)) == parents.take(rows)]
    if subgraph.weights is not None:
        entries = entries.take(subgraph.weights.take(entries).argsort(kind="stable"))
    chosen = np.empty(len(before), dtype=np.int64)
    chosen.put(subgraph.targets.take(entries[::-1]), entries[::-1])  # the last write stays
    return chosen.take(nodes)
