"""Rewrites aggregates for rows that each stand for several matches (``count_matches.py``).

A row's *weight* is its number of matches. ``count(*)`` becomes the sum of the weights, and ``sum``
and ``avg`` take the weight as a second argument. An aggregate that reads one node or relationship
can also be pushed into the ``CountMatches`` below, where it is called a *measure*. That step
computes a partial result for each of its rows, and the aggregation combines them.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import (
    decomposed,
    heeds_duplicates,
    unless_null,
    weighted,
)
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.syntax import Binary, Expression, FunctionCall, Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables


def has_path_weight(item: p.AggregateItem) -> bool:
    """Whether a sum or average is already weighted by the path count of a ``PathSummary``."""
    match item.arguments:
        case (_, FunctionCall("@path_count")):
            return item.function in ("avg", "sum")
    return False


def _measured(item: p.AggregateItem) -> p.AggregateItem:
    """Return the aggregate to push into ``CountMatches``. A sum's path weight is applied later."""
    if item.function == "sum" and has_path_weight(item):
        return replace(item, arguments=item.arguments[:1])
    return item


def _with_weight(item: p.AggregateItem, weight: Expression) -> p.AggregateItem:
    """Weight an aggregate. If it already has a path count as its weight, multiply the two."""
    if not has_path_weight(item):
        return weighted(item, weight)
    value, paths = item.arguments
    return replace(item, arguments=(value, Binary("*", paths, weight)))


def measurable(plan: p.Aggregation, pattern: p.CountedPattern, *, is_tree: bool) -> frozenset[str]:
    """Return the pattern variables that are read only by aggregates ``CountMatches`` can compute.

    ``is_tree`` says that the pattern has no cycle and one term (``plan/terms.py``). Otherwise, only
    sums and counts over relationships qualify.
    """
    measured = set[str]()
    read_otherwise = free_variables(tuple(key for _, key in plan.keys))
    for item in plan.aggregates:
        names = free_variables(_measured(item).arguments)
        subject = _subject(names, pattern)
        if is_tree:
            fits = heeds_duplicates(item) or definition_of(item.function).ignores_duplicates
        else:
            fits = heeds_duplicates(item) and subject not in pattern.nodes
        if fits and subject is not None:
            measured |= names
        else:
            read_otherwise |= names
    return frozenset(measured - read_otherwise)


def _subject(names: frozenset[str], pattern: p.CountedPattern) -> str | None:
    """Return the pattern element that an aggregate over the variables ``names`` belongs to.

    ``names`` must be one node, or one relationship and optionally its ends. Otherwise return None.
    """
    for link in pattern.links:
        if link.role == "each" and names - {link.source, link.target} == {link.relationship}:
            return link.relationship
    return next((node for node in pattern.nodes if names == {node}), None)


def with_weights(plan: p.Aggregation, rows: p.Plan, weight: str | None) -> p.Aggregation:
    """Put an aggregation on weighted ``rows``.

    An aggregate that reads a pattern variable which ``rows`` lacks is pushed into ``CountMatches``.
    """
    items = [i if weight is None else _with_weight(i, Variable(weight)) for i in plan.aggregates]
    if isinstance(rows, p.CountMatches):
        pattern = rows.pattern
        partials = list[p.AggregateItem]()
        omitted = {*pattern.nodes, *(link.relationship for link in pattern.links)} - {*rows.outputs}
        for at, item in enumerate(plan.aggregates):
            if omitted & free_variables(item):
                merged = decomposed(_measured(item), partials)
                items[at] = weighted(merged, item.arguments[1]) if has_path_weight(item) else merged
        measures = tuple(
            p.Measure(i.name, i.function, str(_subject(free_variables(i), pattern)), *i.arguments)
            for i in partials
        )
        # The fallback plan, which lists the matches, must output the same columns.
        inner = extended(rows.inner, dict(map(_of_one_match, measures)))
        rows = replace(rows, inner=inner, measures=measures)
    return replace(plan, input=rows, aggregates=tuple(items))


def _of_one_match(measure: p.Measure) -> tuple[str, Expression]:
    """Return a measure's column, and its value for a row that is a single match."""
    is_count = measure.function == "count"
    return measure.name, unless_null(measure.value, Literal(1)) if is_count else measure.value
