"""Arithmetic of temporal values: moments plus durations, durations times numbers.

A duration has three independent parts: months, days, and seconds with nanoseconds. Adding one to a
moment adds the months first (the day is clamped to the month's length), then the days, both on the
local clock, then the seconds in real time, so that a day added over a change of summer time keeps
the hour and 24 hours do not (openCypher CIP2015-08-06, "Adding durations").

A fraction of a part carries into the next finer one, a month being 30.436875 days on average
(1/12 of a Gregorian year) and a day 86,400 seconds. Fractions are exact until the last
nanosecond is cut off.
"""

from fractions import Fraction
from math import isfinite, isnan, trunc
from typing import Any

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    by_installed_rules,
    date_time_of_instant,
    epoch_nanos,
    offset_seconds,
    time_of_ticks,
    with_offset,
    zoned,
)
from rayft.graph.values.temporal.wide_dates import date_of_ordinal, days_in_month, make_date

DAYS_PER_MONTH = Fraction(30_436_875, 1_000_000)


def fraction(value: float | Fraction) -> Fraction:
    """Convert a number as it is written: 2.3 becomes 23/10, not the nearest binary fraction.

    Raises:
        CypherArgumentError: NaN or infinite.
    """
    if isinstance(value, float):
        try:
            return Fraction(repr(value))
        except ValueError:
            raise CypherArgumentError("A duration needs finite numbers.") from None
    return Fraction(value)


def duration_of(
    months: Fraction | int, days: Fraction | int, seconds: Fraction | int
) -> driver.Duration:
    """Build a duration, carrying fractional months into days and fractional days into seconds.

    Raises:
        CypherArgumentError: it is longer than 64 bits of seconds.
    """
    whole_months = trunc(months)
    if months != whole_months:
        days += (months - whole_months) * DAYS_PER_MONTH
    whole_days = trunc(days)
    seconds += (days - whole_days) * 86_400
    return exact_duration(whole_months, whole_days, trunc(seconds * NANOS_PER_SECOND))


def exact_duration(months: int, days: int, nanos: int) -> driver.Duration:
    """Build a duration from integers. ``nanos`` is its whole time part, including the seconds."""
    try:
        return driver.Duration(months=months, days=days, nanoseconds=nanos)
    except ValueError:
        raise CypherArgumentError(
            "The duration is out of range: use a shorter one.", diagnostics=gql.DURATION_OVERFLOW
        ) from None


def _nanos(duration: driver.Duration) -> int:
    return duration.seconds * NANOS_PER_SECOND + duration.nanoseconds


def negative(duration: driver.Duration) -> driver.Duration:
    """Negate each part of a duration."""
    return exact_duration(-duration.months, -duration.days, -_nanos(duration))


def times(duration: driver.Duration, factor: float | Fraction) -> driver.Duration:
    """Multiply each part of a duration by ``factor``.

    As in Neo4j, NaN gives a zero duration. So does infinity, unless the duration has months.
    """
    if (
        isinstance(factor, float)
        and not isfinite(factor)
        and (isnan(factor) or not duration.months)
    ):
        return driver.Duration()
    by = fraction(factor)
    return duration_of(
        duration.months * by, duration.days * by, Fraction(_nanos(duration), NANOS_PER_SECOND) * by
    )


def with_whole_days(duration: driver.Duration) -> driver.Duration:
    """Convert each full 24 hours of a duration's seconds to a day, unless they are negative."""
    days, nanos = divmod(max(_nanos(duration), 0), 86_400 * NANOS_PER_SECOND)
    rest = nanos if _nanos(duration) > 0 else _nanos(duration)
    return exact_duration(duration.months, duration.days + days, rest)


def add_months(date: driver.Date, months: int) -> driver.Date:
    """The same day ``months`` later, or the last day of that month if it has no such day."""
    year, month = divmod(date.year * 12 + date.month - 1 + months, 12)
    return make_date(year, month + 1, min(date.day, days_in_month(year, month + 1)))


def _plus_days(date: driver.Date, duration: driver.Duration, extra_days: int) -> driver.Date:
    if duration.months:
        date = add_months(date, duration.months)
    days = duration.days + extra_days
    return date_of_ordinal(date.to_ordinal() + days) if days else date


def plus(value: Any, duration: driver.Duration) -> Any:
    """Add a duration to a date, time, date-time or duration."""
    nanos = _nanos(duration)
    if isinstance(value, driver.Duration):
        return exact_duration(
            value.months + duration.months, value.days + duration.days, _nanos(value) + nanos
        )
    if isinstance(value, driver.DateTime):
        if duration.months or duration.days:
            value = by_installed_rules(value)
            date = _plus_days(value.date(), duration, 0)
            value = with_offset(zoned(date, value.timetz()), offset_seconds(value))
        return date_time_of_instant(epoch_nanos(value) + nanos, value.tzinfo) if nanos else value
    if isinstance(value, driver.Date):
        whole_days = abs(nanos) // NANOS_PER_DAY
        return _plus_days(value, duration, whole_days if nanos >= 0 else -whole_days)
    if isinstance(value, driver.Time):
        return time_of_ticks((value.ticks + nanos) % NANOS_PER_DAY, value.tzinfo)
    raise CypherTypeError("A duration can be added to temporal values only.")
