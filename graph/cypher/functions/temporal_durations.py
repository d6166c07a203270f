"""Durations: the constructor, and the time between two moments.

``between`` counts whole months first, then whole days, then seconds; ``inMonths``, ``inDays`` and
``inSeconds`` give the distance in one unit, truncated toward zero. A component that one operand
lacks is taken from the other: a time of day without a date is taken on the other's date, a local
time in the other's zone; a date without a time of day is its midnight. Without a date on both sides
there are no months, and only ``inDays`` counts the days that lie between two time zones.

For example, from ``2024-01-31T10:00`` to ``2024-02-02T12:00``, ``between`` gives 2 days and 2
hours, and ``inMonths`` gives 0. *Ticks* are the nanoseconds since midnight, and an *instant* is the
nanoseconds since 1970. ``temporal.py`` calls ``register`` to declare these functions.
"""

from __future__ import annotations

import datetime as native
from collections.abc import Callable, Sequence
from fractions import Fraction
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from rayft._lazy_modules import LazyModule
from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    argument_error,
    wrong_type,
)
from rayft.graph.cypher.functions.temporal_fields import usual_names
from rayft.graph.cypher.functions.temporal_patterns import read_duration
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal import arithmetic
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    SINGULARS,
    by_installed_rules,
    date_time_of_instant,
    epoch_nanos,
    time_of_ticks,
    with_offset,
    zoned,
)
from rayft.graph.values.temporal.vector_arithmetic import distance
from rayft.graph.values.temporal.vector_fields import cell_operands
from rayft.graph.values.temporal.vector_maps import durations_of
from rayft.graph.values.temporal.wide_dates import date_of_ordinal
from rayft.graph.values.vector import Vector

if TYPE_CHECKING:
    from rayft.graph.cypher.functions import temporal_parse
else:
    temporal_parse = LazyModule("rayft.graph.cypher.functions.temporal_parse")


# The size of each field's unit in months, days or seconds.
_MONTHS = {"years": 12, "quarters": 3, "months": 1}
_DAYS = {"weeks": 7, "days": 1}
_SECONDS: dict[str, Fraction | int] = {
    "hours": 3600,
    "minutes": 60,
    "seconds": 1,
    "milliseconds": Fraction(1, 1_000),
    "microseconds": Fraction(1, 1_000_000),
    "nanoseconds": Fraction(1, 1_000_000_000),
}


_OMITTED: Any = object()


def duration(value: Any, pattern: Any = _OMITTED) -> driver.Duration:
    """Make a duration from a string, a map of amounts, or another duration."""
    if pattern is not _OMITTED:
        return read_duration(value, pattern)
    if isinstance(value, str):
        return temporal_parse.parse_duration(value)
    if isinstance(value, driver.Duration):
        return value
    if not isinstance(value, dict):
        raise wrong_type("duration", "a String, Map or Duration", value)
    # Fractions are slow, so whole amounts stay integers.
    months: Fraction | int = 0
    days: Fraction | int = 0
    seconds: Fraction | int = 0
    for name, given in usual_names(value).items():
        if given is None:
            continue
        if type(given) not in (int, float):
            raise wrong_type("duration", "a Number", given, gql.INVALID_DURATION_FIELD_VALUE)
        amount = given if type(given) is int else arithmetic.fraction(given)
        name = SINGULARS.get(name, name)
        if name in _MONTHS:
            months += amount * _MONTHS[name]
        elif name in _DAYS:
            days += amount * _DAYS[name]
        elif name in _SECONDS:
            seconds += amount * _SECONDS[name]
        else:
            raise argument_error("duration", f"unknown field `{name}`.", gql.INVALID_DURATION_FIELD)
    return arithmetic.duration_of(months, days, seconds)


class _Moment(NamedTuple):
    """A temporal value whose missing date, time or zone is taken from the other operand.

    ``known`` holds the nanoseconds since 1970 if they are known, since a local time is ambiguous
    when the clocks go back.
    """

    date: driver.Date
    ticks: int
    zone: native.tzinfo | None
    known: int | None = None

    def instant(self) -> int:
        if self.known is not None:
            return self.known
        return epoch_nanos(zoned(self.date, time_of_ticks(self.ticks, self.zone)))

    def on(self, date: driver.Date) -> _Moment:
        """Return this moment's time of day on another date."""
        if self.known is None or date.to_ordinal() == self.date.to_ordinal():
            return self._replace(date=date)
        clock = time_of_ticks(self.ticks, self.zone)
        local = epoch_nanos(driver.DateTime.combine(self.date, time_of_ticks(self.ticks, None)))
        moved = with_offset(zoned(date, clock), (local - self.known) // NANOS_PER_SECOND)
        return _Moment(date, self.ticks, self.zone, epoch_nanos(moved))


def _date_ticks_and_zone(
    value: Any, name: str
) -> tuple[driver.Date | None, int | None, native.tzinfo | None]:
    if isinstance(value, driver.DateTime):
        value = by_installed_rules(value)
        return value.date(), value.time().ticks, value.tzinfo
    if isinstance(value, driver.Date):
        return value, None, None
    if isinstance(value, driver.Time):
        return None, value.ticks, value.tzinfo
    raise wrong_type(name, "a temporal instant", value)


def _aligned_moments(a: Any, b: Any, name: str) -> tuple[_Moment, _Moment, bool]:
    """Return both moments in the zone of the first, and whether both had a date."""
    a_date, a_ticks, a_zone = _date_ticks_and_zone(a, name)
    b_date, b_ticks, b_zone = _date_ticks_and_zone(b, name)
    dated = a_date is not None and b_date is not None
    some_date = a_date or b_date or driver.Date(1970, 1, 1)
    zone = a_zone or b_zone
    first = _Moment(a_date or some_date, a_ticks or 0, zone, _instant(a))
    second = _Moment(b_date or some_date, b_ticks or 0, b_zone or zone, _instant(b))
    if second.zone is not zone:
        moved = date_time_of_instant(second.instant(), zone)
        second = _Moment(moved.date(), moved.time().ticks, zone, second.instant())
    return first, second, dated


def _instant(value: Any) -> int | None:
    """The nanoseconds since 1970 of a zoned datetime; None for any other value."""
    if isinstance(value, driver.DateTime) and value.tzinfo is not None:
        return epoch_nanos(value)
    return None


def _end_date(first: _Moment, second: _Moment) -> int:
    """The day ordinal reached after the last whole day from ``first`` towards ``second``."""
    start = first.date.to_ordinal()
    end = second.date.to_ordinal()
    if end > start and second.ticks < first.ticks:
        return end - 1
    if end < start and second.ticks > first.ticks:
        return end + 1
    return end


def _whole_months(first: _Moment, second: _Moment) -> int:
    end = date_of_ordinal(_end_date(first, second))
    start = first.date
    # Count each month as 32 days. Dividing by 32 toward zero then drops an incomplete month.
    days = ((end.year - start.year) * 12 + end.month - start.month) * 32 + end.day - start.day
    return days // 32 if days >= 0 else -(-days // 32)


def _whole_days(first: _Moment, second: _Moment) -> int:
    return _end_date(first, second) - first.date.to_ordinal()


def between(a: Any, b: Any) -> driver.Duration:
    """Implement ``duration.between``. After each unit, the start moves forward by its amount."""
    first, second, dated = _aligned_moments(a, b, "duration.between")
    months = days = 0
    if dated:
        months = _whole_months(first, second)
        first = first.on(arithmetic.add_months(first.date, months))
        days = _whole_days(first, second)
        first = first.on(date_of_ordinal(first.date.to_ordinal() + days))
    return arithmetic.exact_duration(months, days, second.instant() - first.instant())


def in_months(a: Any, b: Any) -> driver.Duration:
    first, second, dated = _aligned_moments(a, b, "duration.inMonths")
    months = _whole_months(first, second) if dated else 0
    return arithmetic.exact_duration(months, 0, 0)


def in_days(a: Any, b: Any) -> driver.Duration:
    first, second, _ = _aligned_moments(a, b, "duration.inDays")
    clocks = isinstance(a, driver.Time) and isinstance(b, driver.Time)
    return arithmetic.exact_duration(0, 0 if clocks else _whole_days(first, second), 0)


def in_seconds(a: Any, b: Any) -> driver.Duration:
    first, second, _ = _aligned_moments(a, b, "duration.inSeconds")
    return arithmetic.exact_duration(0, 0, second.instant() - first.instant())


def register(family: Family) -> None:
    """Add the functions of this module to a family."""
    family.add(
        "duration(input :: ANY, pattern = null :: STRING) :: DURATION",
        "A duration from text such as 'P1M2DT3H', from a map of fields, or from text of a pattern "
        "such as 'h:mm'.",
        vector=_durations,
    )(duration)
    for name, unit, single, units, aliases in (
        ("between", "all", between, "months, days and seconds", ["duration_between"]),
        ("inMonths", "months", in_months, "whole months", []),
        ("inDays", "days", in_days, "whole days", []),
        ("inSeconds", "seconds", in_seconds, "seconds", []),
    ):
        family.add(
            f"duration.{name}(from :: ANY, to :: ANY) :: DURATION",
            f"The duration between two times in {units}.",
            aliases=aliases,
            vector=partial(_distances, unit, single),
        )(single)


def _distances(
    unit: str, single: Callable[..., Any], context: Context, arguments: Sequence[Vector], _: int
) -> Vector | None:
    cells = cell_operands(*arguments)
    return distance(cells[0], cells[1], unit, single) if cells else None


def _durations(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    return durations_of(arguments[0]) if len(arguments) == 1 else None
