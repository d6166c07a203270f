"""The order in which the relationships of a pattern are followed.

Which step gives the fewest rows *now* says little about the steps after it: from a country to its
few cities, then to the cities of the next person, gives all pairs of cities before anybody has
asked who knows whom. So orders are searched, cheapest first (Dijkstra), and the cost of one is the
sum of the rows that its steps make. A relationship whose two ends are bound is followed at once.
"""

from __future__ import annotations

import heapq
from collections.abc import Set

from rayft.graph.cypher.planner.matching.estimates import Estimates, Reached
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph

__all__ = ["best_order"]

# The maximum number of sets of bound nodes to explore. After that, the cheapest prefix is used.
_STATES_MAX = 128
# In longer patterns the next relationship is the one with the fewest rows.
_EDGES_MAX = 12


def best_order(
    graph: PatternGraph, edges: list[Edge], known: Set[str], estimates: Estimates, reached: Reached
) -> tuple[float, list[Edge]]:
    """The least cost for each row so far, and the order that has it.

    The order has edges that each lead from what is bound to a new node. It is empty, and all
    costs are alike, for patterns that are too long to be searched.
    """
    if len(edges) > _EDGES_MAX:
        return 0.0, []
    count = 0
    # Cost, a number to compare before the rest, rows, what is bound, how it was reached, the order.
    heap: list[_State] = [(0.0, count, 1.0, frozenset(known), reached, ())]
    seen: set[frozenset[str]] = set()
    while True:
        cost, _, rows, bound, reached, order = heapq.heappop(heap)
        if bound in seen:
            continue
        seen.add(bound)
        open_edges = [e for e in edges if (e.left in bound) != (e.right in bound)]
        if not open_edges or len(seen) > _STATES_MAX:
            return cost, list(order)
        for edge in open_edges:
            source, target = edge.ends if edge.left in bound else edge.ends[::-1]
            closed = [e for e in edges if e is not edge and {*e.ends} - bound == {target}]
            after = bound | {target, edge.variable, *(other.variable for other in closed)}
            way = estimates.reached_over(edge, source, reached)
            made = rows * estimates.fan_out(edge, source, reached)
            spent, left = cost + rows + made, made
            for predicate in graph.predicates:
                if predicate.variables <= after and not predicate.variables <= bound:
                    left *= estimates.share(predicate.expression, way)
            for other in closed:
                spent += left * min(estimates.fan_out(other, end) for end in other.ends)
                left *= estimates.closing(other)
            count += 1
            heapq.heappush(heap, (spent, count, left, after, way, (*order, edge)))


_State = tuple[float, int, float, frozenset[str], Reached, tuple[Edge, ...]]
