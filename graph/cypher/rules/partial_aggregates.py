"""Splits an aggregation for parallel execution: a partial one per morsel, and a final merge.

``RETURN k, count(*) AS n, avg(x) AS a, count(DISTINCT y) AS d``::

    Aggregation k, sum(n), avg_of_sums(s, c), count(DISTINCT y)
    Gather
    Aggregation k, y, count(*) AS n, partial_sum(x) AS s, count(x) AS c

The argument of a DISTINCT aggregate becomes an additional grouping key of the partial aggregation.
If an aggregate needs every value, as ``collect`` and ``stDev`` do, the morsels only compute keys
and arguments.
"""

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import decomposed, takes_weights
from rayft.graph.cypher.syntax import Expression, Variable


def in_two_steps(plan: p.Aggregation, gather: Callable[[p.Plan], p.Plan]) -> p.Aggregation:
    """Split an aggregation into a partial and a final phase, with ``gather`` between them."""
    # The keys and arguments that the morsels compute, by the names of their hidden columns.
    columns: dict[str, Expression] = {}
    partials: list[p.AggregateItem] = []

    def column(value: Expression) -> Variable:
        name = f"{p.HIDDEN}key{len(columns)}"
        columns[name] = value
        return Variable(name)

    def merged(item: p.AggregateItem) -> p.AggregateItem:
        if item.distinct or not is_reduced:
            return replace(item, arguments=tuple(map(column, item.arguments)))
        return decomposed(item, partials)

    # Whether the morsels can aggregate, too. Otherwise they only compute ``columns``.
    is_reduced = all(map(takes_weights, plan.aggregates))
    keys = tuple((name, column(value)) for name, value in plan.keys)
    aggregates = tuple(map(merged, plan.aggregates))
    items = tuple(columns.items())
    below = plan.input
    if is_reduced:
        partials = [
            replace(a, function="partial_sum") if a.function == "sum" else a for a in partials
        ]
        below = p.Aggregation(below, items, tuple(partials), rows=plan.rows)
    else:
        below = p.Project(below, items, rows=below.rows)
    return replace(plan, input=gather(below), keys=keys, aggregates=aggregates)
