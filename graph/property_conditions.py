"""The conditions of property-based privileges: ``GRANT ... FOR (n:Doc) WHERE n.team IN ['a']``.

A condition tests one property with Cypher's three-valued logic, and its privilege applies only
where the result is true. So neither a grant nor a denial applies to an entity that lacks the
property, unless the condition is IS NULL.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.values.semantics import compare, equals

__all__ = ["ROLES", "USERNAME", "PropertyCondition", "operand_of", "value_test"]

# Operands that stand for a value of the user, until ``for_user`` replaces them.
USERNAME: Final = "username()"
ROLES: Final = "roles()"

# The results of ``compare`` for which each operator holds.
_ORDERS: Final = {"<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}


class PropertyCondition(NamedTuple):
    """A test of one property against a constant."""

    key: str
    # A comparison, IS NULL or IN. For a property that is a list: HAS, if it must contain the
    # operand, or HAS ANY, if it must contain an element of the operand.
    operator: str
    operand: str  # from ``operand_of``, or USERNAME or ROLES
    negated: bool

    @property
    def value(self) -> Any:
        """The constant that the operand encodes."""
        return decode_value(bytes.fromhex(self.operand))

    def for_user(self, name: str, roles: Sequence[str]) -> PropertyCondition:
        """Replace ``username()`` or ``roles()`` by its value."""
        if self.operand not in (USERNAME, ROLES):
            return self
        return self._replace(operand=operand_of(sorted(roles) if self.operand == ROLES else name))

    def encode(self) -> str:
        """The text that the log and snapshots hold."""
        return json.dumps(self)

    @staticmethod
    def decode(text: str) -> PropertyCondition:
        return PropertyCondition(*json.loads(text))


def operand_of(value: Any) -> str:
    """Encode a constant. Unlike the value, the text is hashable, and tells 1 from true."""
    return encode_value(value).hex()


@lru_cache(maxsize=4_096)
def value_test(condition: PropertyCondition) -> Callable[[Any], bool]:
    """Compile a condition to a function of the property's value, which is None if it is missing."""
    evaluate, wanted = _evaluator(condition.operator, condition.value), not condition.negated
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
    orders = _ORDERS[operator]
    return lambda value: None if (order := compare(value, operand)) is None else order in orders


def _membership(items: Sequence[Any]) -> Callable[[Any], bool | None]:
    """Compile ``value IN items``. The items are neither null nor lists."""
    hashed = frozenset(item for item in items if type(item) in (str, int, float))

    def is_member(value: Any) -> bool | None:
        if type(value) in (str, int, float):
            return value in hashed
        return None if value is None else any(equals(value, item) for item in items)

    return is_member
