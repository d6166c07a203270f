"""Dates of any year that Cypher knows: -999999999 to 999999999.

``neo4j.time.Date`` ends with the year 9999 and begins with 1. Expressions may go further
(``duration.between(date('-4000-01-01'), date())``), so a date outside is a ``WideDate``, which
behaves as a ``Date`` wherever this engine looks. It lives within a query only: no driver could read
one, so it is neither given to a client nor stored (``refuse_wide``).

The Gregorian calendar repeats itself after 400 years, which are a whole number of weeks. So
calendar calculations use an equivalent date within Python's range of years.
"""

import datetime as native
from functools import lru_cache
from typing import Any

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError
from rayft.graph.values.lazy_driver import driver

YEAR_MAX = 999_999_999
_DAYS_PER_CYCLE = 146_097
_ORDINAL_MAX = 3_652_059  # the ordinal of 9999-12-31


def like_ordinal(ordinal: int) -> int:
    """Shift a day ordinal into the years 1 to 9999 by whole 400-year cycles.

    The month, day and weekday stay the same.
    """
    if 1 <= ordinal <= _ORDINAL_MAX:
        return ordinal
    if ordinal < 1:
        return (ordinal - 1) % _DAYS_PER_CYCLE + 1
    return _ORDINAL_MAX - (_ORDINAL_MAX - ordinal) % _DAYS_PER_CYCLE


def ordinal_of(year: int, month: int, day: int) -> int:
    """The proleptic Gregorian ordinal: 1 is 0001-01-01.

    Raises:
        ValueError: there is no such day.
    """
    if 1 <= year <= 9999:
        return native.date(year, month, day).toordinal()
    # Compute in the years 2000 to 2399, and add the 400-year cycles afterwards.
    cycles = year // 400 - 5
    return native.date(year - 400 * cycles, month, day).toordinal() + cycles * _DAYS_PER_CYCLE


def make_date(year: int, month: int, day: int) -> driver.Date:
    """A date of any year.

    Raises:
        ValueError: there is no such day.
        CypherArgumentError: the year is beyond the limits.
    """
    if 1 <= year <= 9999:
        return driver.Date(year, month, day)
    if abs(year) > YEAR_MAX:
        raise CypherArgumentError(
            f"A date must lie in the years -{YEAR_MAX} to {YEAR_MAX}.",
            diagnostics=gql.YEAR_OUT_OF_RANGE,
        )
    wide = object.__new__(driver.WideDate)
    wide.wide_ordinal = ordinal_of(year, month, day)
    wide.wide_parts = (year, month, day)
    return wide


# ``Date.from_ordinal`` is slow, and the dates of a column repeat. This holds 22 years.
@lru_cache(maxsize=8_192)
def date_of_ordinal(ordinal: int) -> driver.Date:
    """The date with this proleptic Gregorian ordinal.

    Raises:
        CypherArgumentError: the year is beyond the limits.
    """
    if 1 <= ordinal <= _ORDINAL_MAX:
        return driver.Date.from_ordinal(ordinal)
    like = like_ordinal(ordinal)
    found = native.date.fromordinal(like)
    cycles = (ordinal - like) // _DAYS_PER_CYCLE
    return make_date(found.year + 400 * cycles, found.month, found.day)


def days_in_month(year: int, month: int) -> int:
    """The number of days of a month."""
    following = (year, month + 1) if month < 12 else (year + 1, 1)
    return ordinal_of(*following, 1) - ordinal_of(year, month, 1)


def week_of(date: driver.Date | driver.DateTime) -> tuple[int, int, int]:
    """Return the ISO 8601 (week year, week, weekday). The week year may differ from the date's."""
    ordinal = date.to_ordinal()
    like = like_ordinal(ordinal)
    # The first days of the year 1 and the last of 9999 may belong to years that Python lacks.
    like += _DAYS_PER_CYCLE if like < 8 else -_DAYS_PER_CYCLE if like > _ORDINAL_MAX - 7 else 0
    year, week, day = native.date.fromordinal(like).isocalendar()
    return year + 400 * ((ordinal - like) // _DAYS_PER_CYCLE), week, day


def week_start(year: int, week: int, day: int = 1) -> int:
    """Return the day ordinal of an ISO 8601 week date. ``day`` 1 is Monday.

    Raises:
        ValueError: the year has no such week.
    """
    cycles = year // 400 - 5
    like = native.date.fromisocalendar(year - 400 * cycles, week, day)
    return like.toordinal() + cycles * _DAYS_PER_CYCLE


def refuse_wide(value: Any, purpose: str) -> None:
    """Raise if a Date or DateTime has a year that drivers cannot read.

    Raises:
        CypherArgumentError: naming ``purpose``, such as "returned".
    """
    date = value.date() if isinstance(value, driver.DateTime) else value
    if type(date) is driver.WideDate:
        raise CypherArgumentError(
            f"A date of the year {date.year} cannot be {purpose}: drivers support only the years "
            "1 to 9999. Use toString()."
        )
