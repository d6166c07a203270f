"""Aggregates over rows that stand for many, for ``count_matches.py``.

A weight makes ``count(*)`` a sum of weights, and is a second argument of ``sum`` and ``avg``. An
aggregate of one node's value can also be left to the ``CountMatches`` below as a *measure*. That
gives it for each of its rows, and the aggregation only combines these.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.planner.context import free_variables
from rayft.graph.cypher.rules.reach import IGNORE_DUPLICATES
from rayft.graph.cypher.syntax import Case, Expression, IsNull, Literal, Variable

__all__ = ["heeds_duplicates", "measurable", "takes_weights", "unless_null", "with_weights"]


def heeds_duplicates(item: p.AggregateItem) -> bool:
    return not item.distinct and item.function not in IGNORE_DUPLICATES


def takes_weights(item: p.AggregateItem) -> bool:
    return item.function in ("count", "sum", "avg") or not heeds_duplicates(item)


def measurable(plan: p.Aggregation) -> frozenset[str]:
    """The variables that are read by nothing but aggregates which could be measures."""
    found, others = set[str](), free_variables(tuple(key for _, key in plan.keys))
    for item in plan.aggregates:
        names = free_variables(item.arguments)
        if len(names) == 1 and (heeds_duplicates(item) or item.function in IGNORE_DUPLICATES):
            found |= names
        else:
            others |= names
    return frozenset(found - others)


def with_weights(
    plan: p.Aggregation, rows: p.Plan, weight: str | None, fresh: Callable[[str], str]
) -> p.Aggregation:
    """The aggregation over ``rows``. It measures the nodes of their pattern that they lack."""
    hidden = {*rows.pattern.nodes} - {*rows.outputs} if isinstance(rows, p.CountMatches) else set()
    measures: list[p.Measure] = []

    def measured(function: str, value: Expression) -> Variable:
        (node,) = free_variables(value)
        measures.append(p.Measure(fresh(function), function, node, value))
        return Variable(measures[-1].name)

    items = []
    for item in plan.aggregates:
        function, given = item.function, item.arguments
        if hidden.isdisjoint(free_variables(given)):
            if weight is not None and heeds_duplicates(item):
                function, given = _weighted(item, Variable(weight))
        elif function == "avg":
            function, given = "avg_of_sums", (measured("sum", *given), measured("count", *given))
        else:
            function, given = function.replace("count", "sum"), (measured(function, *given),)
        items.append(replace(item, function=function, arguments=given))
    if measures:
        assert isinstance(rows, p.CountMatches)
        inner = p.Extend(rows.inner, tuple(map(_of_one_match, measures)), rows=rows.inner.rows)
        rows = replace(rows, inner=inner, measures=tuple(measures))
    return replace(plan, input=rows, aggregates=tuple(items))


def _weighted(item: p.AggregateItem, weight: Variable) -> tuple[str, tuple[Expression, ...]]:
    if item.function != "count":
        return item.function, (*item.arguments, weight)
    return "sum", (unless_null(item.arguments[0], weight) if item.arguments else weight,)


def _of_one_match(measure: p.Measure) -> tuple[str, Expression]:
    is_count = measure.function == "count"
    return measure.name, unless_null(measure.value, Literal(1)) if is_count else measure.value


def unless_null(value: Expression, number: Expression) -> Expression:
    """An expression for ``number``, or for 0 where ``value`` is null."""
    return Case(None, ((IsNull(value, False), Literal(0)),), number)
