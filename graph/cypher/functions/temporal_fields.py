"""Builds dates and times of day from maps of fields.

A date is given by one of four systems: calendar (year, month, day), week (year, week, dayOfWeek),
quarter (year, quarter, dayOfQuarter), ordinal (year, ordinalDay). Missing fields come from a base
date if there is one, else they are 1; the year cannot be missing. As in ``java.time``, the fields
change the base one after another, the largest first, and a day that the new month lacks becomes its
last day.

``temporal.py`` calls ``date_from_fields`` and ``time_from_fields``. For example, ``date({date:
date('2024-01-31'), month: 2})`` has the base 31 January and the field ``month``, and gives 29
February.
"""

import datetime as native
from collections.abc import Mapping
from typing import Any

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import component, field_name
from rayft.graph.values.temporal.wide_dates import (
    YEAR_MAX,
    date_of_ordinal,
    days_in_month,
    make_date,
    ordinal_of,
    week_of,
    week_start,
)

_SYSTEMS: dict[str, tuple[str, ...]] = {
    "week": ("week", "dayOfWeek"),
    "quarter": ("quarter", "dayOfQuarter"),
    "ordinal": ("ordinalDay",),
    "calendar": ("month", "day"),
}
_OTHER_NAMES = {"quarterDay": "dayOfQuarter", "weekDay": "dayOfWeek"}
DATE_FIELDS = frozenset(
    {"year", *(name for names in _SYSTEMS.values() for name in names), *_OTHER_NAMES}
)
CLOCK_FIELDS = frozenset({"hour", "minute", "second", "millisecond", "microsecond", "nanosecond"})

_RANGES = {
    "year": (-YEAR_MAX, YEAR_MAX),
    "month": (1, 12),
    "day": (1, 31),
    "week": (1, 53),
    "dayOfWeek": (1, 7),
    "quarter": (1, 4),
    "dayOfQuarter": (1, 92),
    "ordinalDay": (1, 366),
    "hour": (0, 23),
    "minute": (0, 59),
    "second": (0, 59),
}


def usual_names(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Normalize the spelling of the field names."""
    return {field_name(name): value for name, value in fields.items()}


def _field(fields: Mapping[str, Any], name: str, otherwise: int) -> int:
    """Return an integer field after checking its range, or ``otherwise`` if it is missing."""
    value = fields.get(name)
    if value is None:
        return otherwise
    if type(value) is not int:
        raise CypherTypeError(
            f"The field `{name}` must be an Integer.", diagnostics=gql.INVALID_TEMPORAL_FIELD_VALUE
        )
    low, high = _RANGES[name]
    if not low <= value <= high:
        raise CypherArgumentError(
            f"`{name}` must be between {low} and {high} but was {value}.",
            diagnostics=gql.INVALID_TEMPORAL,
        )
    return value


def date_from_fields(fields: Mapping[str, Any], base: Any) -> driver.Date:
    """Build a date from ``fields``, taking missing ones from ``base`` (a Date or DateTime).

    Raises:
        CypherArgumentError: fields of two systems, a missing year, a day that does not exist.
    """
    if _OTHER_NAMES.keys() & fields.keys():
        fields = {_OTHER_NAMES.get(name, name): value for name, value in fields.items()}
    used_systems = [name for name, keys in _SYSTEMS.items() if not fields.keys().isdisjoint(keys)]
    if len(used_systems) > 1:
        raise CypherTypeError(
            f"Cannot mix {' and '.join(used_systems)} fields in one date.",
            diagnostics=gql.INVALID_TEMPORAL_FIELD,
        )
    system = used_systems[0] if used_systems else "calendar"

    def default(name: str) -> int:
        return 1 if base is None else int(component(base, name))

    if base is None and fields.get("year") is None:
        raise CypherArgumentError("`year` must be given.", diagnostics=gql.INVALID_TEMPORAL)
    is_by_week = system == "week" and (base is None or fields.get("week") is not None)
    year = _field(fields, "year", default("weekYear" if is_by_week else "year"))
    if is_by_week:
        week = _field(fields, "week", 1)
        return _week_date(year, week, _field(fields, "dayOfWeek", default("dayOfWeek")))
    if system == "ordinal":
        return _day_from(year, 1, _field(fields, "ordinalDay", 1), 13, "ordinalDay")
    # The other systems start from the base's month and day, in the new year.
    month = default("month")
    day = min(default("day"), days_in_month(year, month))
    if system == "week":
        week_year, week, weekday = week_of(make_date(year, month, day))
        return _week_date(week_year, week, _field(fields, "dayOfWeek", weekday))
    if system == "quarter":
        first_month = _field(fields, "quarter", default("quarter")) * 3 - 2
        if fields.get("dayOfQuarter") is not None:
            day = _field(fields, "dayOfQuarter", 1)
            return _day_from(year, first_month, day, first_month + 3, "dayOfQuarter")
        month = first_month + (month - 1) % 3
    month = _field(fields, "month", month)
    day = _field(fields, "day", min(day, days_in_month(year, month)))
    return _day_from(year, month, day, month + 1, "day")


def _week_date(year: int, week: int, day: int) -> driver.Date:
    try:
        return date_of_ordinal(week_start(year, week, day))
    except ValueError:
        raise CypherArgumentError(f"{year} has no week {week}.") from None


def _day_from(year: int, month: int, day: int, before_month: int, name: str) -> driver.Date:
    """Return day number ``day`` of the period from ``month`` up to ``before_month``.

    ``before_month`` is excluded. A day beyond the period is an error about the field ``name``.
    """
    first = ordinal_of(year, month, 1)
    following = (year, before_month) if before_month <= 12 else (year + 1, 1)
    end = ordinal_of(*following, 1) - 1
    ordinal = first + day - 1
    if ordinal > end:
        raise CypherArgumentError(
            f"`{name}` must be between 1 and {end - first + 1} but was {day}.",
            diagnostics=gql.INVALID_TEMPORAL,
        )
    return date_of_ordinal(ordinal)


def nanosecond(fields: Mapping[str, Any]) -> int | None:
    """Combine the sub-second fields into nanoseconds; ``None`` if there are none.

    With a millisecond given, microsecond and nanosecond count within it, and so on.
    """
    total = 0
    limit = 1_000_000_000
    given = False
    for name, unit in (("millisecond", 1_000_000), ("microsecond", 1_000), ("nanosecond", 1)):
        value = fields.get(name)
        if value is None:
            continue
        if type(value) is not int:
            raise CypherTypeError(f"`{name}` must be an Integer.")
        if not 0 <= value < limit // unit:
            raise CypherArgumentError(
                f"`{name}` must be between 0 and {limit // unit - 1} but was {value}.",
                diagnostics=gql.INVALID_TEMPORAL,
            )
        total += value * unit
        limit = unit
        given = True
    return total if given else None


def time_from_fields(
    fields: Mapping[str, Any], base: Any, zone: native.tzinfo | None
) -> driver.Time:
    """Build a time of day from ``fields``. Missing ones come from ``base``, or are zero.

    Raises:
        CypherArgumentError: a finer field without the coarser one, a value out of range.
    """
    if base is None:
        missing = None
        for name in ("hour", "minute", "second"):
            if fields.get(name) is None:
                missing = missing or name
            elif missing is not None:
                raise CypherArgumentError(
                    f"`{name}` cannot be given without `{missing}`.",
                    diagnostics=gql.INVALID_TEMPORAL,
                )
        if missing is not None and nanosecond(fields) is not None:
            raise CypherArgumentError(
                f"A fraction of a second cannot be given without `{missing}`.",
                diagnostics=gql.INVALID_TEMPORAL,
            )
    hour = _field(fields, "hour", 0 if base is None else base.hour)
    minute = _field(fields, "minute", 0 if base is None else base.minute)
    second = _field(fields, "second", 0 if base is None else base.second)
    nanos = nanosecond(fields)
    if nanos is None:
        nanos = 0 if base is None else base.nanosecond
    return driver.Time(hour, minute, second, nanos, zone)
