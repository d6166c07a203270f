"""Join ordering: chooses the order in which the relationships of a pattern are expanded.

A greedy choice is not enough, because the step with the fewest rows may force large steps after it.
So Dijkstra's algorithm searches the orders, where the cost of an order is the sum of the rows that
its steps produce. A relationship between two bound nodes is always expanded at once.
"""

import heapq
from collections.abc import Set

from rayft.graph.cypher.planner.matching.estimates import Estimates, Reached
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph
from rayft.graph.supervision import EXPRESSION_WORK, count_work

# The maximum number of sets of bound nodes to explore. After that, the cheapest prefix is used.
_STATES_MAX = 128  # tuning only; tests vary it from 2 to 16
# Patterns with more relationships than this are ordered greedily.
_EDGES_MAX = 12  # tuning only; tests vary it from 1 to 4


def best_order(
    graph: PatternGraph, edges: list[Edge], known: Set[str], estimates: Estimates, reached: Reached
) -> tuple[float, list[Edge]]:
    """Return the lowest cost per input row, and the order of edges that has this cost.

    Each edge in the order leads from a bound node to a new one. For a pattern that is too long to
    be searched, the cost is 0 and the order is empty.
    """
    if len(edges) > _EDGES_MAX:
        return 0.0, []
    count = 0
    # A state holds: cost, tie-breaker, rows, bound variables, their expansions, and the order.
    heap: list[_State] = [(0.0, count, 1.0, frozenset(known), reached, ())]
    seen: set[frozenset[str]] = set()
    while True:
        cost, _, rows, bound, reached, order = heapq.heappop(heap)
        if bound in seen:
            continue
        seen.add(bound)
        count_work(EXPRESSION_WORK)
        open_edges = [e for e in edges if (e.left in bound) != (e.right in bound)]
        if not open_edges or len(seen) > _STATES_MAX:
            return cost, list(order)
        for edge in open_edges:
            source, target = edge.ends if edge.left in bound else edge.ends[::-1]
            # The other edges whose ends are both bound once ``target`` is. They are followed at
            # once.
            closed_edges = [e for e in edges if e is not edge and {*e.ends} - bound == {target}]
            new_bound = bound | {target, edge.variable, *(other.variable for other in closed_edges)}
            new_reached = estimates.reached_over(edge, source, reached)
            expanded_rows = rows * estimates.fan_out(edge, source, reached)
            new_cost = cost + rows + expanded_rows
            remaining_rows = expanded_rows
            for predicate in graph.predicates:
                if predicate.variables <= new_bound and not predicate.variables <= bound:
                    remaining_rows *= estimates.share(predicate.expression, new_reached)
            for other in closed_edges:
                new_cost += remaining_rows * min(
                    estimates.fan_out(other, end) for end in other.ends
                )
                remaining_rows *= estimates.closing(other)
            count += 1
            heapq.heappush(
                heap, (new_cost, count, remaining_rows, new_bound, new_reached, (*order, edge))
            )


_State = tuple[float, int, float, frozenset[str], Reached, tuple[Edge, ...]]
