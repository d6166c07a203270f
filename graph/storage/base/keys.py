"""Validation of property values, and hashable keys that compare them for equality.

``key_of`` turns a value into a hashable Python object such that two values have equal keys
exactly if Cypher's ``=`` says they are equal: 1 and 1.0 are one key, true and 1 are not, NaN has
no key since it equals nothing, lists compare element by element, and zoned values are equal if
they are the same moment in the same zone (``graph.values.temporal.values`` knows what that is;
``rayft.graph.values.semantics`` builds ``=`` on the same functions). Text and point indexes
rest on it; range indexes have keys that also have an order (``index/sort_keys.py``).

Never let ``neo4j.time`` compare, hash or print a value with a ``zoneinfo`` zone: it hands itself to
``ZoneInfo.utcoffset``, which in CPython reads the fields of a native ``datetime`` without looking
whether it was given one.

``property_value`` is the check that each value passes before it is stored. A *nested* value is a
map, or a list that Neo4j could not store, such as ``[1, "a"]`` or ``[[1]]``.
"""

from collections.abc import Hashable, Sequence
from typing import Any

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, CypherTypeError, LimitError, NestedValueError
from rayft.graph.limits import (
    LIST_LENGTH_MAX,
    NESTED_LEVELS_MAX,
    NESTED_MEMBERS_MAX,
    VALUE_BYTES_MAX,
)
from rayft.graph.storage.base.property_types import type_of
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import epoch_nanos, offset_seconds, time_key, zone_name
from rayft.graph.values.temporal.wide_dates import refuse_wide
from rayft.graph.values.values import PLAIN_TYPES

Key = Hashable

INT64_MIN = -(2**63)
INT64_MAX = 2**63 - 1
NESTED_REMEDY = "ALTER DATABASE name SET OPTION nestedProperties true"
_NOT_STORABLE = "Property values can only be of primitive types or arrays thereof. Encountered:"

_TRUE: Key = ("boolean", True)
_FALSE: Key = ("boolean", False)


def key_of(value: Any) -> Key | None:
    """Return a hashable key for a property value, such that equal values have equal keys.

    Returns None for a value that equals nothing: null, NaN, or a list or map that contains one.
    """
    kind = type(value)
    if kind is str or kind is int:
        return value  # type: ignore[no-any-return]
    if kind is float:
        # Only NaN differs from itself.
        return value if value == value else None
    if kind is bool:
        return _TRUE if value else _FALSE
    return _structured_key(value)


def _structured_key(value: Any) -> Key | None:
    """Return the key of a value other than a string, number or Boolean, as in ``key_of``."""
    if value is None:
        return None
    if isinstance(value, (list, tuple)) and not isinstance(value, (driver.Point, driver.Duration)):
        elements = [key_of(element) for element in value]
        return None if None in elements else ("list", *elements)
    if isinstance(value, (bytes, bytearray)):
        return bytes(value)
    if isinstance(value, driver.Point):
        return ("point", type(value).__name__, *value)
    if isinstance(value, driver.DateTime):
        if value.tzinfo is None:
            return ("local date-time", epoch_nanos(value))
        zone = zone_name(value.tzinfo) or ""
        return ("date-time", epoch_nanos(value), offset_seconds(value), zone)
    if isinstance(value, driver.Date):
        return ("date", value.toordinal())
    if isinstance(value, driver.Time):
        if value.tzinfo is None:
            return ("local time", value.ticks)
        return ("time", time_key(value))
    if isinstance(value, NumberVector):
        return ("vector", value.kind, value.data)
    if isinstance(value, UUID):
        return ("uuid", value.int)
    if isinstance(value, driver.Duration):
        return ("duration", value.months, value.days, value.seconds, value.nanoseconds)
    if isinstance(value, dict):
        members = {name: key_of(member) for name, member in value.items()}
        return None if None in members.values() else ("map", frozenset(members.items()))
    raise CypherTypeError(f"a value of type {type(value).__name__} cannot be compared as a key")


_NUMBERS = frozenset([int, float])
_FLOATS = frozenset([float])
_STRINGS = frozenset([str])
_NEVER_IN_ARRAYS = frozenset([dict, list, tuple, type(None)])


def _is_scalar(value: Any) -> bool:
    """Whether a value is stored as one item, although it is no number, string or boolean."""
    if type(value) in _NEVER_IN_ARRAYS:
        return False
    return isinstance(value, (NumberVector, UUID, bytes, bytearray, driver.Point, driver.TEMPORALS))


def property_value(value: Any, nested: bool = False) -> Any:
    """Validate a property value, and return it in the form in which it is stored.

    As in Neo4j, a list of Integers and Floats becomes a list of Floats. ``None`` means no property.

    With ``nested``, maps and lists of anything are stored as they are given, but in a copy.

    Raises ``CypherTypeError`` for graph entities and, unless ``nested``, for maps and for lists
    that hold lists, nulls or several types. Raises ``CypherArgumentError`` for an integer beyond 64
    bits or a lone surrogate, and ``LimitError`` for what is too large.
    """
    kind = type(value)
    if kind is str:
        if (len(value) if value.isascii() else utf8_bytes(value)) > VALUE_BYTES_MAX:
            raise _too_large(f"a string of {len(value)} characters")
    elif kind is int:
        if not INT64_MIN <= value <= INT64_MAX:
            raise CypherArgumentError(f"integer {value} does not fit in 64 bits")
    elif kind is float or kind is bool or value is None:
        return value
    elif isinstance(value, (bytes, bytearray)):
        if len(value) > VALUE_BYTES_MAX:
            raise _too_large(f"a byte array of {len(value)} bytes")
    elif _is_scalar(value):
        refuse_wide(value, "stored")
    elif nested and is_nested(value):
        return _NestedValueCopier().of(value, 0)
    elif isinstance(value, (list, tuple)):
        return _checked_list(value)
    elif isinstance(value, dict):
        raise _needs_nested_option("a value of type Map", gql.UNSTORABLE_VALUE)
    else:
        raise _not_storable(f"a value of type {type(value).__name__}")
    return value


def utf8_bytes(text: str) -> int:
    """Return the UTF-8 size of a text. Raises ``CypherArgumentError`` for a lone surrogate.

    Bolt cannot send a lone surrogate, so no client could read the text. Data that is already stored
    may still contain one.
    """
    try:
        return len(text.encode())
    except UnicodeEncodeError as error:
        near = text[max(0, error.start - 20) : error.end][:30]
        raise CypherArgumentError(
            f"the string {near!a} has half of a surrogate pair, which is not valid Unicode and "
            "cannot be stored. Remove it, or decode the text with the right encoding"
        ) from None


def is_nested(value: Any) -> bool:
    """Whether a value is a map, or a list that Neo4j would refuse or convert."""
    if not isinstance(value, (list, tuple)) or _is_scalar(value):
        return isinstance(value, dict)
    classes = set(map(type, value))
    return not classes.isdisjoint(_NEVER_IN_ARRAYS) or len(_member_types(value, classes)) > 1


class _NestedValueCopier:
    """Validates and copies one nested value. Map keys are sorted, as in the encoded form."""

    __slots__ = ("members", "size_bytes")

    def __init__(self) -> None:
        self.members = self.size_bytes = 0

    def of(self, value: Any, level: int) -> Any:
        """Return a checked copy of ``value``, which lies ``level`` containers deep."""
        if isinstance(value, dict):
            self._enter(len(value), level)
            if not all(type(key) is str for key in value):
                raise _not_storable("a map with a key that is not a string")
            return {self.of(key, level): self.of(value[key], level + 1) for key in sorted(value)}
        if isinstance(value, (list, tuple)) and not _is_scalar(value):
            self._enter(len(value), level)
            return [self.of(member, level + 1) for member in value]
        if isinstance(value, str):
            self.size_bytes += len(value) if value.isascii() else utf8_bytes(value)
        elif isinstance(value, (bytes, bytearray, NumberVector)):
            self.size_bytes += len(value.data if isinstance(value, NumberVector) else value)
        if self.size_bytes > VALUE_BYTES_MAX:
            raise _too_large("a map or list with this much text")
        return bytes(value) if type(value) is bytearray else property_value(value)

    def _enter(self, members: int, level: int) -> None:
        """Count a map or list with this many ``members``, and raise if a limit is exceeded."""
        self.members += members
        if level >= NESTED_LEVELS_MAX:
            raise _beyond_limit(f"{NESTED_LEVELS_MAX} levels of maps and lists")
        if self.members > NESTED_MEMBERS_MAX:
            raise _beyond_limit(f"{NESTED_MEMBERS_MAX} members of maps and lists in all")


def _checked_list(values: Sequence[Any]) -> Sequence[Any]:
    """Validate a list that is not nested, and return it in the form in which it is stored."""
    if len(values) > LIST_LENGTH_MAX:
        raise _too_large(f"a list of {len(values)} elements")
    classes = set(map(type, values))
    if classes == _FLOATS:  # a fast path for embeddings
        return values
    is_short_text = classes == _STRINGS and sum(map(len, values)) <= VALUE_BYTES_MAX
    if is_short_text and all(map(str.isascii, values)):
        return values
    for element in values:
        if element is None:
            raise _needs_nested_option("a list that contains null")
        if isinstance(element, (list, tuple)) and not _is_scalar(element):
            raise _needs_nested_option("a list within a list")
        property_value(element)
    if classes == _NUMBERS:
        return list(map(float, values))
    if len(types := _member_types(values, classes)) > 1:
        raise _needs_nested_option(
            f"a list with members of several types ({', '.join(sorted(types))})"
        )
    return values


def _member_types(values: Sequence[Any], classes: set[type]) -> set[str]:
    """Return the types of a list's members; empty if ``classes`` implies a single type."""
    may_have_zone = not classes <= PLAIN_TYPES and not classes.isdisjoint(
        (driver.DateTime, driver.Time)
    )
    if len(classes) <= 1 and not may_have_zone:
        return set()
    return set(map(type_of, values))


def _not_storable(what: str) -> CypherTypeError:
    return CypherTypeError(f"{_NOT_STORABLE} {what}.", diagnostics=gql.UNSTORABLE_VALUE)


def _needs_nested_option(
    what: str, diagnostics: gql.Diagnostics = gql.UNSTORABLE_LIST
) -> CypherTypeError:
    """Return the error for a value that only a database with nested properties stores."""
    message = f"{_NOT_STORABLE} {what}. A database stores such values after {NESTED_REMEDY}."
    return NestedValueError(message, diagnostics=diagnostics)


def _beyond_limit(limit: str) -> LimitError:
    return LimitError(
        f"A nested property value may have at most {limit}. Divide it among several properties "
        "or nodes.",
        code="Neo.ClientError.General.LimitReached",
    )


def _too_large(what: str) -> LimitError:
    return LimitError(
        f"{what} is too large for a property (limit {VALUE_BYTES_MAX} bytes); split it",
        code="Neo.ClientError.General.LimitReached",
    )
