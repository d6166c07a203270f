"""Cheapest paths in a subgraph that is too large for one call of SciPy.

Each round extends the cheaper part of the waiting nodes by one step (Meyer and Sanders 2003). A
node whose cost falls later waits again. Unlike ``relaxation.py``, the search keeps only a cost and
a predecessor for each node, in arrays by position, so a round needs far fewer calls of NumPy.

That halves the time of a long route by ``CALL apoc.algo.dijkstra(a, b, 'ROAD>', 'metres')`` among
250,000 junctions.
"""

import numpy as np

from rayft.graph.traversal.compiled import tree_of_costs
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.vector import IntArray

NODE_BYTES = 32
# If more nodes than this are queued, a round expands only the cheaper half of them.
_ROUND_NODES_MIN = 768  # tuning only; tests vary it from 2 to 8


def delta_stepping(
    network: SubgraphNetwork, source: int, targets: IntArray | None, cost_max: float
) -> SearchTree:
    """Find the cheapest paths up to ``cost_max``, or up to the cost of the farthest target."""
    count = len(network.subgraph.nodes)
    held = HeldMemory(network.budget)
    held.add(NODE_BYTES * count)
    costs = np.full(count, np.inf)
    predecessors = np.full(count, -1, dtype=np.int32)
    marks = np.empty(count, dtype=np.int64)
    waiting = np.array([source])
    costs[source] = 0.0
    while len(waiting):
        parts = [NO_IDS]
        waiting_costs = costs.take(waiting)
        if len(waiting) > _ROUND_NODES_MIN:
            middle = len(waiting) // 2
            is_near = waiting_costs <= np.partition(waiting_costs, middle)[middle]
            parts = [waiting.compress(~is_near)]
            waiting = waiting.compress(is_near)
            waiting_costs = waiting_costs.compress(is_near)
        for places, entries, ends in network.expand(waiting):
            totals = waiting_costs.take(places) + network.weights(NO_IDS, entries, NO_IDS)
            better = (totals < costs.take(ends)).nonzero()[0]
            ends = ends.take(better)
            totals = totals.take(better)
            np.minimum.at(costs, ends, totals)
            best = ((totals == costs.take(ends)) & (totals <= cost_max)).nonzero()[0]
            parts.append(ends.take(best))
            predecessors.put(parts[-1], waiting.take(places.take(better.take(best))))
        waiting = np.concatenate(parts)
        marks.put(waiting, numbers := np.arange(len(waiting)))  # deduplicate without sorting
        waiting = waiting.compress(marks.take(waiting) == numbers)
        if targets is not None:
            cost_max = min(cost_max, costs.take(targets).max(initial=0.0))
    costs[costs > cost_max] = np.inf
    return tree_of_costs(network, costs, predecessors)
