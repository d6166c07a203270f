"""An aggregation as two: one in each part of a read, and one over the rows of all parts.

``RETURN k, count(*) AS n, avg(x) AS a, count(DISTINCT y) AS d``::

    Aggregation k, sum(n), avg_of_sums(s, c), count(DISTINCT y)
    Gather
    Aggregation k, y, count(*) AS n, partial_sum(x) AS s, count(x) AS c

The arguments of aggregates that ignore duplicates become further keys of the parts. If an aggregate
needs every value, as ``collect`` and ``stDev`` do, the parts only compute keys and arguments.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.rules.weighted_aggregates import unless_null
from rayft.graph.cypher.syntax import Expression, Variable

__all__ = ["in_two_steps"]

# The function of the parts, and the one that merges their results.
_STEPS = {
    "count": ("count", "sum"),
    "max": ("max", "max"),
    "min": ("min", "min"),
    "sum": ("partial_sum", "sum"),
}
_AVERAGES = ("avg", "avg_of_sums")


def in_two_steps(plan: p.Aggregation, gather: Callable[[p.Plan], p.Plan]) -> p.Aggregation:
    """The same aggregation, with ``gather`` between its steps."""
    columns: dict[str, Expression] = {}
    partial: list[p.AggregateItem] = []

    def column(value: Expression) -> Variable:
        name = f"{p.HIDDEN}key{len(columns)}"
        columns[name] = value
        return Variable(name)

    def aggregated(function: str, *arguments: Expression) -> Variable:
        partial.append(
            p.AggregateItem(f"{p.HIDDEN}partial{len(partial)}", function, arguments, False)
        )
        return Variable(partial[-1].name)

    def merged(item: p.AggregateItem) -> p.AggregateItem:
        function, given = item.function, item.arguments
        if item.distinct or not is_reduced:
            return replace(item, arguments=tuple(map(column, given)))
        if function in _STEPS:
            own, merging = _STEPS[function]
            return replace(item, function=merging, arguments=(aggregated(own, *given),))
        total = aggregated("partial_sum", *given[: 2 if function == "avg" else 1])
        if len(given) == 1:
            count = aggregated("count", *given)
        else:
            count = aggregated("sum", unless_null(*given))
        return replace(item, function="avg_of_sums", arguments=(total, count))

    is_reduced = all(i.distinct or i.function in (*_STEPS, *_AVERAGES) for i in plan.aggregates)
    keys = tuple((name, column(value)) for name, value in plan.keys)
    aggregates = tuple(map(merged, plan.aggregates))
    items, below = tuple(columns.items()), plan.input
    if is_reduced:
        below = p.Aggregation(below, items, tuple(partial), rows=plan.rows)
    else:
        below = p.Project(below, items, rows=below.rows)
    return replace(plan, input=gather(below), keys=keys, aggregates=aggregates)
