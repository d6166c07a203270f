"""Rewrites aggregates for weighted rows, and splits them into a partial and a final phase.

A row with weight n stands for n equal rows. Both rewrites use the function's
``AggregateDefinition`` (``functions/aggregates.py``).
"""

from dataclasses import replace

from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.plan import HIDDEN, AggregateItem
from rayft.graph.cypher.syntax import Case, Expression, FunctionCall, IsNull, Literal, Variable


def aggregate_item(name: str, value: Expression) -> AggregateItem:
    """Convert a call of an aggregate function, or ``count(*)``, into an ``AggregateItem``."""
    if isinstance(value, FunctionCall):
        return AggregateItem(name, value.name, value.arguments, value.distinct)
    return AggregateItem(name, "count", (), False)


def counted_variable(item: AggregateItem) -> str | None:
    """Return ``x`` if the aggregate is ``count(x)`` of a variable, without DISTINCT; else None."""
    if item.function != "count" or item.distinct or not item.arguments:
        return None
    return item.arguments[0].name if isinstance(item.arguments[0], Variable) else None


def heeds_duplicates(item: AggregateItem) -> bool:
    """Whether repeating a row can change the aggregate, as for ``sum`` but not for ``max``."""
    return not item.distinct and not definition_of(item.function).ignores_duplicates


def takes_weights(item: AggregateItem) -> bool:
    """Whether an aggregate can take one row with a weight in place of several equal rows."""
    has_weight = len(item.arguments) > 1
    return item.distinct or (bool(definition_of(item.function).partials) and not has_weight)


def weighted(item: AggregateItem, weight: Expression) -> AggregateItem:
    """Rewrite an aggregate so that it counts each input row ``weight`` times."""
    arguments = item.arguments
    if not heeds_duplicates(item):
        return item
    if item.function != "count":
        return replace(item, arguments=(*arguments, weight))
    counted = unless_null(arguments[0], weight) if arguments else weight
    return replace(item, function="sum", arguments=(counted,))


def partial_column(item: AggregateItem, partials: list[AggregateItem]) -> Variable:
    """Append an aggregate to the ``partials`` of the first phase, and return its column."""
    partials.append(replace(item, name=f"{HIDDEN}partial{len(partials)}"))
    return Variable(partials[-1].name)


def decomposed(item: AggregateItem, partials: list[AggregateItem]) -> AggregateItem:
    """Split an aggregate in two: append its partial aggregates, and return the final one.

    For example, ``count(x)`` becomes the ``sum`` of a partial ``count(x)``.
    """
    definition = definition_of(item.function)
    arguments = item.arguments
    if item.function == definition.merge and len(arguments) == len(definition.partials):
        # The aggregate is itself a final phase, so its arguments are partial results.
        functions = [definition_of(function).merge for function in definition.partials]
        parts = [
            AggregateItem("", f, (v,), False) for f, v in zip(functions, arguments, strict=True)
        ]
    else:
        parts = [
            AggregateItem("", function, arguments[:1], False) for function in definition.partials
        ]
        # A second argument is the weight of the row.
        parts = [weighted(part, arguments[1]) for part in parts] if arguments[1:] else parts
    columns = tuple(partial_column(part, partials) for part in parts)
    return AggregateItem(item.name, definition.merge, columns, False)


def unless_null(value: Expression, number: Expression) -> Expression:
    """Build ``CASE WHEN value IS NULL THEN 0 ELSE number END``."""
    return Case(None, ((IsNull(value, False), Literal(0)),), number)
