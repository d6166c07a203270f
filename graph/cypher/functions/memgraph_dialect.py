"""Memgraph's variants of the functions that behave differently in Neo4j.

Only the parser generates calls of them (``parser/dialect.py``).

Sources: Memgraph's manual, "Functions" and "Data types".
"""

import math
from typing import Any, Final

from rayft.graph.cypher.functions import scalar
from rayft.graph.cypher.functions.definition import Family, expect_number
from rayft.graph.cypher.functions.signatures import INSTANT
from rayft.graph.cypher.functions.temporal_durations import duration
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.value_types import type_name_of
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.arithmetic import exact_duration
from rayft.graph.values.temporal.values import NANOS_PER_DAY

FAMILY = Family()

_LETTERS: Final = {"t": True, "f": False}


@FAMILY.add(
    f"@memgraph_timestamp(input = null :: {INSTANT} | DURATION) :: ANY",
    needs_context=True,
    reads=None,
)
def timestamp(context: Context, *value: Any) -> int:
    """Like ``timestamp()``, but in microseconds instead of milliseconds."""
    return scalar.timestamp_in(1_000, context, *value)


@FAMILY.add("@memgraph_round(value :: FLOAT) :: FLOAT")
def round_number(value: Any) -> float:
    """Round to a whole number, with ties away from zero: -1.5 gives -2.0."""
    number = float(expect_number("round", value))
    if not math.isfinite(number):
        return number
    lower = math.floor(abs(number))
    # Adding 0.0 turns -0.0 into 0.0.
    return math.copysign(lower + (abs(number) - lower >= 0.5), number) + 0.0


@FAMILY.add("@memgraph_valuetype(input :: ANY) :: ANY", nulls=True)
def value_type(value: Any) -> str:
    """The bare name of a type, such as ``INTEGER``, ``LIST`` or ``LOCAL_DATE_TIME``."""
    return type_name_of(value).replace("DATETIME", "DATE TIME").replace(" ", "_")


@FAMILY.add("@memgraph_toboolean(input :: STRING | BOOLEAN | INTEGER) :: BOOLEAN")
def to_boolean(value: Any) -> bool | None:
    """Like ``toBoolean``, but this variant also accepts ``'t'`` and ``'f'``."""
    letter = _LETTERS.get(value.strip().lower()) if isinstance(value, str) else None
    return scalar.to_boolean(value) if letter is None else letter


FAMILY.add("@memgraph_tobooleanornull(input :: ANY) :: ANY")(scalar.or_null(to_boolean))
FAMILY.add("@memgraph_tobooleanlist(input :: LIST<ANY>) :: ANY")(
    scalar.list_of("toBooleanList", to_boolean)
)


@FAMILY.add("@memgraph_duration(input :: ANY) :: DURATION")
def balanced_duration(value: Any) -> driver.Duration:
    """Create a duration, normalized as in Memgraph: 26 hours become 1 day and 2 hours."""
    given = duration(value)
    if given.months:  # Memgraph's durations have no months
        return given
    nanos = scalar.nanos_of(given)
    days = abs(nanos) // NANOS_PER_DAY * (-1 if nanos < 0 else 1)
    return exact_duration(0, days, nanos - days * NANOS_PER_DAY)


@FAMILY.add("@memgraph_span(input :: ANY) :: ANY")
def span(value: Any) -> list[int] | None:
    """Return a duration's sort key: [days, nanoseconds]. Null for months or other types."""
    if not isinstance(value, driver.Duration) or value.months:
        return None
    return list(divmod(scalar.nanos_of(value), NANOS_PER_DAY))


@FAMILY.add("@memgraph_fields(input :: ANY) :: ANY")
def fields(value: Any) -> Any:
    """Wrap a time so that ``.microsecond`` counts within the millisecond, as in Memgraph."""
    if isinstance(value, driver.Time | driver.DateTime):
        return {"microsecond": value.nanosecond // 1_000 % 1_000}
    return value
