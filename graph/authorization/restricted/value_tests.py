"""Compiles the condition of a property-based privilege to a test of a single value."""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.values.semantics import equals, inequality_holds


@lru_cache(maxsize=4_096)
def value_test(condition: PropertyCondition) -> Callable[[Any], bool]:
    """Compile a condition to a function of the property's value, which is None if it is missing."""
    evaluate = _evaluator(condition.operator, condition.value)
    wanted = not condition.negated
    return lambda value: evaluate(value) is wanted


def _evaluator(operator: str, operand: Any) -> Callable[[Any], bool | None]:
    match operator:
        case "IS NULL":
            return lambda value: value is None
        case "=":
            return _membership([operand])
        case "IN":
            return _membership(operand)
        case "HAS" | "HAS ANY":
            is_wanted = _membership([operand] if operator == "HAS" else operand)
            return lambda value: (
                any(map(is_wanted, value)) if type(value) in (list, tuple) else None
            )
    return lambda value: inequality_holds(operator, value, operand)


def _membership(items: Sequence[Any]) -> Callable[[Any], bool | None]:
    """Compile ``value IN items``. The items are neither null nor lists."""
    hashed = frozenset(item for item in items if type(item) in (str, int, float))

    def is_member(value: Any) -> bool | None:
        if type(value) in (str, int, float):
            return value in hashed
        return None if value is None else any(equals(value, item) for item in items)

    return is_member
