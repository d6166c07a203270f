"""Miscellaneous scalar functions: conversions, sizes, the clock and type names.

``coalesce`` and ``exists`` are special forms (``expressions.py``), because they do not evaluate all
their arguments.

Each decorator declares a Cypher function, and ``definition.py`` explains its options. The decorated
function handles one value. ``vector`` and ``kernel`` name optional faster forms for whole columns,
which return None to have a column done row by row.
"""

import math
import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    argument_error,
    expect_int,
    expect_list,
    expect_string,
    of_column,
    wrong_type,
)
from rayft.graph.cypher.functions.demands import ELEMENT_BYTES, demands, prints
from rayft.graph.cypher.functions.signatures import INSTANT, TypeRules
from rayft.graph.cypher.functions.uuids import random_bits
from rayft.graph.cypher.runtime.evaluation import Context, with_nulls
from rayft.graph.cypher.runtime.value_arithmetic import (
    INT_MAX,
    INT_MIN,
    check_int,
    simple_text,
)
from rayft.graph.cypher.runtime.value_types import type_of
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values import UUID, NumberVector, semantics
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import PathVector, StructVector
from rayft.graph.values.references import NESTING_LEVELS_MAX, PathRef, Work, objects, plain_texts
from rayft.graph.values.sizes import check_size
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    epoch_nanos,
)
from rayft.graph.values.vector import Kind, Vector

FAMILY = Family("Scalar")

_DIGITS = r"\d+(?:_\d+)*"
_DECIMAL = re.compile(rf"([+-]?(?:{_DIGITS}(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d{{1,9}})?)")
# Matches a number with a fraction or an exponent and a type suffix, such as ``1.5f`` or ``1e3d``.
_FLOAT_WITH_SUFFIX = re.compile(
    r"([+-]?(?:\d*\.\d+(?:[eE][+-]?\d{1,9})?|\d+[eE][+-]?\d{1,9}))[dDfF]"
)
# Java's syntax of a double, which allows surrounding blanks and a type suffix.
_JAVA_DOUBLE = re.compile(rf"\s*{_DECIMAL.pattern}[dDfF]?\s*", re.ASCII)
_INTEGER_LITERAL = re.compile(
    r"-?(0x[\da-fA-F]+(_[\da-fA-F]+)*|0o[0-7]+(_[0-7]+)*|[1-9]\d*(_\d+)+)", re.ASCII
)
# Longer strings are not parsed as 64-bit integers, because Python's int() takes time quadratic in
# their length.
_INTEGER_CHARS_MAX = 4_000
_PRINTABLE = f"STRING | BOOLEAN | INTEGER | FLOAT | POINT | DURATION | {INSTANT}"


# ----------------------------------------------------------------------------- conversion


def _to_integers(context: Context, column: Vector) -> Vector | None:
    if column.kind is Kind.INT:
        return column
    # NaN, infinities and values out of range are handled row by row.
    if not (np.abs(column.data) < 2.0**63).all():
        return None
    return Vector(Kind.INT, column.data.astype(np.int64), column.valid)


def _to_floats(context: Context, column: Vector) -> Vector:
    return Vector(Kind.FLOAT, column.data.astype(np.float64), column.valid)


@FAMILY.add(
    "toInteger(input :: STRING | BOOLEAN | INTEGER | FLOAT) :: INTEGER",
    "Converts a value to an integer by truncation; null for a string that is not a number.",
    older_names=["toInt"],
    vector=of_column(_to_integers, Kind.INT, Kind.FLOAT),
    kernel="to_integer",
)
def to_integer(value: Any) -> int | None:
    cls = type(value)
    if cls is int or cls is bool:
        return int(value)
    if cls is float:
        return _float_to_integer(value)
    if isinstance(value, str):
        return _string_to_integer(value)
    raise wrong_type("toInteger", "a Number, String or Boolean", value)


def _float_to_integer(value: float) -> int:
    """Convert a Float to an Integer as Java does: clamped to the range, and 0 for NaN."""
    return 0 if value != value else int(min(max(value, INT_MIN), INT_MAX))


def _string_to_integer(text: str) -> int | None:
    """Parse a text for ``toInteger``, and drop any fraction. Return None if it is no number."""
    if len(text) > _INTEGER_CHARS_MAX:
        return None
    if re.fullmatch(r"[+-]?\d+", text):
        whole = int(text)
        if INT_MIN <= whole <= INT_MAX:
            return whole
        raise _too_large(text)
    if _INTEGER_LITERAL.fullmatch(text):
        return _literal_to_integer(text)
    decimal = _DECIMAL.fullmatch(text)
    typed = _FLOAT_WITH_SUFFIX.fullmatch(text)
    if typed is not None:
        return _float_to_integer(float(typed[1]))
    if decimal is None:
        return None
    number = Decimal(decimal[1])
    if not INT_MIN <= number <= INT_MAX:
        raise _too_large(text)
    return int(number)


def _literal_to_integer(text: str) -> int | None:
    """Parse an integer as a query may write it: ``0x1F``, ``0o17``, ``1_000``. None on overflow."""
    whole = int(text, 0) if "x" in text or "o" in text else int(text)
    return whole if INT_MIN <= whole <= INT_MAX else None


def _too_large(text: str) -> CypherTypeError:
    return CypherTypeError(
        f"The number {text} is too large for an Integer: use toFloat.", diagnostics=gql.OUT_OF_RANGE
    )


@FAMILY.add(
    "toFloat(input :: STRING | INTEGER | FLOAT) :: FLOAT",
    "Converts a value to a float; null for a string that is not a number.",
    vector=of_column(_to_floats, Kind.INT, Kind.FLOAT),
    kernel="to_float",
)
def to_float(value: Any) -> float | None:
    cls = type(value)
    if cls is int or cls is float:
        return float(value)
    if isinstance(value, str):
        return _string_to_float(value)
    raise wrong_type("toFloat", "a Number or String", value)


def _string_to_float(text: str) -> float | None:
    number = _JAVA_DOUBLE.fullmatch(text)
    if number is not None:
        return float(number[1])
    if len(text) <= _INTEGER_CHARS_MAX and _INTEGER_LITERAL.fullmatch(text):
        literal = _literal_to_integer(text)
        return None if literal is None else float(literal)
    special = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
    return special.get(text.strip())


@FAMILY.add(
    "toBoolean(input :: STRING | BOOLEAN | INTEGER) :: BOOLEAN",
    "A value as a boolean; null for a string that says neither true nor false.",
)
def to_boolean(value: Any) -> bool | None:
    if isinstance(value, bool):
        return value
    if isinstance(value, int):
        return value != 0
    if isinstance(value, str):
        return {"true": True, "false": False}.get(value.strip().lower())
    raise wrong_type("toBoolean", "a Boolean, Integer or String", value)


def _to_strings(context: Context, column: Vector) -> Vector | None:
    texts = plain_texts(column)
    return None if texts is None else objects(texts, Kind.STRING)


@FAMILY.add(
    "toString(input :: ANY) :: STRING",
    "A number, boolean, point or temporal value as text.",
    category="String",
    rules=TypeRules(accepts={"input": _PRINTABLE}),
    vector=of_column(_to_strings, Kind.INT),
    kernel="to_string",
)
def to_string(value: Any) -> str:
    text = simple_text(value)
    if text is not None:
        return text
    if isinstance(value, UUID):
        return str(value)
    raise wrong_type("toString", "a Number, Boolean, String, temporal value, Point or UUID", value)


def or_null(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a conversion so that it gives null instead of an error."""

    def converted(value: Any) -> Any:
        try:
            return convert(value)
        except CypherArgumentError, CypherTypeError:
            return None

    return converted


def list_of(name: str, convert: Callable[[Any], Any]) -> Callable[[Any], list[Any]]:
    """Build the function ``name``, which converts each element of a list, or gives null for it."""
    tolerant = or_null(convert)

    def converted(value: Any) -> list[Any]:
        if type(value) is NumberVector:
            value = value.to_native()
        return [None if item is None else tolerant(item) for item in expect_list(name, value)]

    return converted


def _add_tolerant(name: str, convert: Callable[[Any], Any], result: str, category: str) -> None:
    """Declare the two variants of a conversion that give null where it fails."""
    FAMILY.add(
        f"{name}OrNull(input :: ANY) :: {result}",
        f"As {name}, but returns null if the value cannot be converted.",
        category=category,
    )(or_null(convert))
    FAMILY.add(
        f"{name}List(input :: LIST<ANY>) :: LIST<{result}>",
        f"Converts each element with {name}OrNull.",
        category="List",
    )(list_of(f"{name}List", convert))


_add_tolerant("toInteger", to_integer, "INTEGER", "Scalar")
_add_tolerant("toFloat", to_float, "FLOAT", "Scalar")
_add_tolerant("toBoolean", to_boolean, "BOOLEAN", "Scalar")
_add_tolerant("toString", to_string, "STRING", "String")


# ----------------------------------------------------------------------------- size and types


def sizes(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    """The vectorized ``size``, for strings, lists, and maps and paths in columnar form."""
    (values,) = arguments
    if isinstance(values, PathVector):
        found = sizes(context, values.fields[1:], length)
        return None if found is None else with_nulls(found, values.present)
    if isinstance(values, StructVector) and len(values) == length:
        return Vector(Kind.INT, np.full(length, len(values.fields)), values.present)
    if isinstance(values, ListVector) and len(values) == length:
        return Vector(Kind.INT, values.sizes, values.present)
    items = values.data.tolist()
    if len(items) != length or not set(map(type, items)) <= {str, list}:
        return None
    return Vector(Kind.INT, np.fromiter(map(len, items), np.int64, length))


@FAMILY.add(
    "size(input :: STRING | LIST<ANY> | MAP | PATH) :: INTEGER",
    "The number of elements of a list, of entries of a map, of Unicode characters in a string, "
    "or of relationships in a path.",
    rules=TypeRules(total=("list",), is_size=True, is_accessor=True),
    vector=sizes,
    kernel="length",
)
def size(value: Any, name: str = "size") -> int:
    """Implement both ``size`` and ``length``, which accept the same types, as in Memgraph."""
    if isinstance(value, (str, list, dict, bytes, NumberVector)) or type(value) is tuple:
        return len(value)
    if isinstance(value, PathRef):
        return len(value.relationships)
    raise wrong_type(name, "a List, Map, String or Path", value)


@FAMILY.add(
    "cardinality(input :: LIST<ANY> | MAP | PATH) :: INTEGER",
    "The number of elements, of keys, or of nodes and relationships.",
)
def cardinality(value: Any) -> int:
    if isinstance(value, PathRef):
        return len(value.nodes) + len(value.relationships)
    if isinstance(value, (dict, list)) or type(value) is tuple:
        return len(value)
    raise wrong_type("cardinality", "a List, Map or Path", value)


def _are_empty(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    found = None if isinstance(arguments[0], PathVector) else sizes(context, arguments, length)
    return None if found is None else Vector(Kind.BOOL, found.data == 0, found.valid)


@FAMILY.add(
    "isEmpty(input :: STRING | LIST<ANY> | MAP) :: BOOLEAN",
    "Whether a string, list or map is empty.",
    category="Predicate",
    vector=_are_empty,
)
def is_empty(value: Any) -> bool:
    if isinstance(value, (str, list, dict)) or type(value) is tuple:
        return len(value) == 0
    raise wrong_type("isEmpty", "a List, Map or String", value)


@FAMILY.add(
    "nullIf(v1 :: ANY, v2 :: ANY) :: ANY",
    "Null if both values are equal, else the first.",
    nulls=True,
    needs_context=True,
    reads=None,
)
def null_if(context: Context, value: Any, other: Any) -> Any:
    work = Work(context.deadline_check) if type(value) in (list, tuple, dict) else None
    return None if semantics.equals(value, other, work) else value


@FAMILY.add(
    "valueType(input :: ANY) :: STRING",
    "The narrowest type that a value has, such as INTEGER NOT NULL.",
    nulls=True,
)
@demands(lambda value: ELEMENT_BYTES * check_size(value, flattened=NESTING_LEVELS_MAX))
def value_type(value: Any) -> str:
    """The Cypher type of a value, as ``INTEGER NOT NULL`` or ``LIST<STRING> NOT NULL``."""
    return str(type_of(value))


@FAMILY.add(
    "assert(expression :: BOOLEAN, message = null :: STRING) :: NULL",
    "Ends the query with an error unless the expression is true.",
    nulls=True,
    asserts=True,
)
@prints
def assert_true(value: Any, message: Any = None) -> bool:
    """Return true if ``value`` is true, and otherwise fail the query with ``message``."""
    if value is not True:
        raise argument_error("assert", str(message or "the expression is not true."))
    return True


@FAMILY.add(
    "counter(name :: STRING, initial :: INTEGER, increment = 1 :: INTEGER) :: INTEGER",
    "The next number of a counter that lives as long as the query.",
    needs_context=True,
    reads=None,
    volatile=True,
    has_state=True,
)
def counter(context: Context, name: Any, initial: Any, increment: Any = 1) -> int:
    """Return the next value of a named per-query counter, which starts at ``initial``."""
    key = ("counter", expect_string("counter", name))
    step = expect_int("counter", increment)
    if step == 0:
        raise argument_error("counter", "the increment must not be 0.", gql.ARGUMENT_OUT_OF_RANGE)
    first = expect_int("counter", initial)

    def following(context: Context) -> int:
        current: int = context.cache.get(key, first)
        context.cache[key] = check_int(current + step)
        return current

    return int(context.call_once((key, step), following))


# ----------------------------------------------------------------------------- clock and random


@FAMILY.add(
    "timestamp(input = null :: ANY) :: INTEGER",
    "Milliseconds since 1970-01-01T00:00Z until a date or moment, by default until the statement "
    "began; of a duration, its length. In Memgraph's dialect these are microseconds.",
    rules=TypeRules(accepts={"input": f"{INSTANT} | DURATION"}),
    needs_context=True,
    reads=None,
)
def timestamp(context: Context, *value: Any) -> int:
    """Return the statement's start in milliseconds since 1970, or convert a temporal value."""
    return timestamp_in(1_000_000, context, *value)


def timestamp_in(unit_nanos: int, context: Context, *value: Any) -> int:
    """Compute ``timestamp()`` in units of ``unit_nanos``.

    Dates, times and durations all use the same unit, so that their timestamps can be added.
    """
    return check_int((nanos_of(*value) if value else epoch_nanos(context.now)) // unit_nanos)


def nanos_of(value: Any) -> int:
    """Convert a temporal value to nanoseconds. Values without a zone count as UTC.

    A date or datetime counts from 1970, a time from midnight, and a duration gives its length.
    """
    if isinstance(value, driver.DateTime):
        return epoch_nanos(value)
    if isinstance(value, driver.Date):
        return int(value.to_ordinal() - UNIX_EPOCH_ORDINAL) * NANOS_PER_DAY
    if isinstance(value, driver.Time):
        return int(value.ticks)
    if not isinstance(value, driver.Duration):
        raise wrong_type("timestamp", "a date, a time or a Duration", value)
    if value.months:
        raise argument_error("timestamp", "months have no fixed length. Add them to a date first.")
    return int(value.days * NANOS_PER_DAY + value.seconds * NANOS_PER_SECOND + value.nanoseconds)


@FAMILY.add(
    "randomUUID() :: STRING", "A random UUID.", needs_context=True, reads=None, volatile=True
)
def random_uuid(context: Context) -> str:
    """A random UUID as text."""
    digits = random_bits(context).to_bytes(16).hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


@FAMILY.add(
    "rand() :: FLOAT",
    "A random number from 0 (inclusive) to 1 (exclusive).",
    category="Numeric",
    needs_context=True,
    reads=None,
    volatile=True,
)
def rand(context: Context) -> float:
    return context.random.random()
