"""Searches of a subgraph by ``scipy.sparse.csgraph``, with their results as trees.

A call cannot be interrupted and holds the interpreter lock. ``SubgraphNetwork.scipy_work`` says
whether a subgraph is small enough for that. SciPy is imported by the first call.

Nodes are *positions* in the subgraph, and edges are its *entries*. Throughout, ``before`` is
SciPy's array of predecessors: for each position the previous node on its path, or a negative number
if there is none.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import FloatArray, Positions, Subgraph
from rayft.graph.traversal.tree import ParentLinks, SearchTree, lineage
from rayft.graph.values.vector import IntArray

# SciPy's search has no depth limit, so its result is truncated afterwards. To find the cut, depths
# are first computed for this number of leading nodes, and for more only if needed.
_FIRST_NODES = 4_096  # tuning only; tests vary it from 1 to 16


def scipy_breadth_first(
    network: SubgraphNetwork, starts: IntArray, depth_max: int | None
) -> SearchTree:
    """Search breadth first from ``starts``, which are distinct node positions in the subgraph."""
    _announce(network)
    from scipy.sparse import csgraph, csr_array

    subgraph, count = network.subgraph, len(network.subgraph.nodes)
    targets, offsets = (
        e.astype(np.int32, copy=False) for e in (subgraph.targets, subgraph.offsets)
    )
    if len(starts) == 1:
        origin = starts.item()
    else:  # SciPy takes one start, so an extra node leads to all starts
        origin = count
        count = count + 1
        targets = np.concatenate((targets, starts), dtype=np.int32)
        offsets = np.concatenate((offsets, [len(targets)]), dtype=np.int32)
    ones = np.broadcast_to(1.0, len(targets))
    matrix = csr_array((ones, targets, offsets), shape=(count, count))
    order, before = csgraph.breadth_first_order(matrix, origin)
    order = order if len(starts) == 1 else order[1:]
    before[starts] = -1
    depths: IntArray | Callable[[], IntArray]
    if depth_max is None or depth_max >= len(order):
        order = order.astype(np.int64)
        depths = partial(_depths, order, before, len(starts), len(order))
    else:
        size = _FIRST_NODES + len(starts)
        while len(known := _depths(order[:size], before, len(starts), depth_max)) == size:
            size *= 8
        order = order[: len(known)].astype(np.int64)
        depths = known
    if subgraph.weights is not None:
        subgraph = replace(subgraph, weights=None)
    links = partial(_links, subgraph, order, before)
    route = partial(_route, subgraph, order, before, network.budget)
    return SearchTree(network.budget, order, links, depths=depths, route=route)


def _depths(order: Positions, before: Positions, start_count: int, depth_max: int) -> IntArray:
    """Return the depths of the nodes in the breadth-first ``order``, up to ``depth_max``."""
    children = np.bincount(before.take(order[start_count:]), minlength=len(before)).take(order)
    # In breadth-first order, if one level ends at index n, the next ends at ``start_count`` plus
    # the number of children of the first n nodes. ``following`` holds these running sums.
    children[:1] += start_count
    following = children.cumsum(out=children).data
    end = start_count
    ends = [0, start_count]
    count = len(order)
    for _ in range(depth_max):
        if end == count:
            break
        ends.append(end := following[end - 1])
    return np.arange(len(ends) - 1).repeat(np.diff(ends))


def scipy_depth_first(network: SubgraphNetwork, start: int) -> SearchTree:
    """Search depth first. The nodes are in preorder."""
    _announce(network)
    from scipy.sparse import csgraph

    order, before = csgraph.depth_first_order(network.subgraph.matrix(), start)
    order = order.astype(np.int64)
    return SearchTree(network.budget, order, partial(_links, network.subgraph, order, before))


def scipy_dijkstra(network: SubgraphNetwork, start: int, cost_max: float) -> SearchTree:
    """Find the cheapest paths that cost at most ``cost_max``. The tree's nodes are sorted."""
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
        yield tree_of_costs(network, costs, before)


def tree_of_costs(network: SubgraphNetwork, costs: FloatArray, before: Positions) -> SearchTree:
    """Build the tree of the nodes with a finite cost, given their predecessors ``before``."""
    reached = (costs < np.inf).nonzero()[0]
    links = partial(_links, network.subgraph, reached, before)
    route = partial(_route, network.subgraph, reached, before, network.budget)
    return SearchTree(network.budget, reached, links, costs=costs.take(reached), route=route)


def _announce(network: SubgraphNetwork) -> None:
    """Tell the statement's budget that a long call which cannot be interrupted follows."""
    network.budget.before_long_step()
    network.budget.before_rows(network.subgraph.size // 16)
    network.budget.expect(32 * len(network.subgraph.nodes))


def _links(subgraph: Subgraph, reached: IntArray, before: Positions) -> ParentLinks:
    """Convert the predecessors to parent links, whose indexes refer to ``reached``."""
    places = np.empty(len(before), dtype=np.int64)
    places[reached] = np.arange(len(reached))
    parents = before.take(reached)
    parents = np.where(parents < 0, -1, places.take(parents, mode="clip"))
    return ParentLinks(parents, lambda wanted: _entries_to(subgraph, before, reached.take(wanted)))


def _route(
    subgraph: Subgraph, reached: IntArray, before: Positions, budget: SearchBudget, place: int
) -> tuple[IntArray, IntArray]:
    """Return the node positions and the edges of the path to ``reached[place]``."""
    positions = lineage(before.data, reached.item(place), budget)
    return positions, _entries_to(subgraph, before, positions[1:])


def _entries_to(subgraph: Subgraph, before: Positions, nodes: IntArray) -> IntArray:
    """For each node, the lightest edge from its parent in ``before``. The first wins a tie."""
    parents = distinct(before.take(nodes)).astype(np.int64)
    rows, entries = subgraph.entries_of(parents)
    entries = entries[before.take(subgraph.targets.take(entries)) == parents.take(rows)]
    if subgraph.weights is not None:
        entries = entries.take(subgraph.weights.take(entries).argsort(kind="stable"))
    chosen = np.empty(len(before), dtype=np.int64)
    # Reversed, because the last write to a cell wins.
    chosen.put(subgraph.targets.take(entries[::-1]), entries[::-1])
    return chosen.take(nodes)
