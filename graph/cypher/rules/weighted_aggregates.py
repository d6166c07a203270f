"""Aggregates over rows that stand for many, for ``count_matches.py``.

A weight makes ``count(*)`` a sum of weights, and is a second argument of ``sum`` and ``avg``. An
aggregate of the value of one node or relationship can also be left to the ``CountMatches`` below
as a *measure*. That gives it for each of its rows, and the aggregation only combines these.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.rules.reach import IGNORE_DUPLICATES
from rayft.graph.cypher.syntax import Case, Expression, IsNull, Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["heeds_duplicates", "measurable", "takes_weights", "unless_null", "with_weights"]


def heeds_duplicates(item: p.AggregateItem) -> bool:
    return not item.distinct and item.function not in IGNORE_DUPLICATES


def takes_weights(item: p.AggregateItem) -> bool:
    return item.function in ("count", "sum", "avg") or not heeds_duplicates(item)


def measurable(plan: p.Aggregation, pattern: p.CountedPattern, *, is_tree: bool) -> frozenset[str]:
    """The variables of a pattern that are read by nothing but aggregates which could be measures.

    Unless the pattern ``is_tree``, with one term, only sums and counts of relationships can be.
    """
    found, others = set[str](), free_variables(tuple(key for _, key in plan.keys))
    for item in plan.aggregates:
        names = free_variables(item.arguments)
        subject = _subject(names, pattern)
        if is_tree:
            fits = heeds_duplicates(item) or item.function in IGNORE_DUPLICATES
        else:
            fits = heeds_duplicates(item) and subject not in pattern.nodes
        if fits and subject is not None:
            found |= names
        else:
            others |= names
    return frozenset(found - others)


def _subject(names: frozenset[str], pattern: p.CountedPattern) -> str | None:
    """The one node that a value reads, or the relationship that it reads with at most its ends."""
    for link in pattern.links:
        if link.role == "each" and names - {link.source, link.target} == {link.relationship}:
            return link.relationship
    return next((node for node in pattern.nodes if names == {node}), None)


def with_weights(
    plan: p.Aggregation, rows: p.Plan, weight: str | None, fresh: Callable[[str], str]
) -> p.Aggregation:
    """The aggregation over ``rows``. It measures the variables of their pattern that they lack."""
    hidden, measures = set[str](), list[p.Measure]()
    if isinstance(rows, p.CountMatches):
        pattern = rows.pattern
        hidden = {*pattern.nodes, *(link.relationship for link in pattern.links)} - {*rows.outputs}

    def measured(function: str, value: Expression) -> Variable:
        subject = _subject(free_variables(value), pattern)
        assert subject is not None, "only what is measurable is left out of the rows"
        measures.append(p.Measure(fresh(function), function, subject, value))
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
