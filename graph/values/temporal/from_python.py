"""Converts the values of Python's ``datetime`` module, and pandas' subclasses, to Cypher's.

Results of users' functions and the cells of data frames enter the engine this way.
"""

from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

import pytz  # type: ignore[import-untyped]

from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    PinnedZone,
    Zone,
    date_time_of_instant,
    epoch_nanos,
    fixed_zone,
    installed_zone,
    offset_seconds,
    pinned_zone,
    time_of_ticks,
    zone_name,
)

PYTHON_TEMPORALS = (date, time, timedelta)  # a datetime is a date, too
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def temporal_from_python(
    value: date | time | timedelta,
) -> driver.Date | driver.DateTime | driver.Time | driver.Duration | None:
    """Return the equal Cypher value. pandas' nanoseconds are kept, and its NaT becomes null."""
    if value != value:
        return None
    if isinstance(value, timedelta):
        nanoseconds = value.microseconds * 1000 + getattr(value, "nanoseconds", 0)
        return driver.Duration(days=value.days, seconds=value.seconds, nanoseconds=nanoseconds)
    if isinstance(value, time):
        return driver.Time.from_native(value)
    if not isinstance(value, datetime):
        return driver.Date.from_native(value)
    if hasattr(value, "to_pydatetime"):
        return _date_time(value.to_pydatetime(warn=False), getattr(value, "nanosecond", 0))
    return _date_time(value, 0)


def time_span(nanoseconds: int) -> driver.Duration:
    """The duration of a ``timedelta`` of this length: whole days, and a rest of at least zero."""
    days, rest = divmod(nanoseconds, NANOS_PER_DAY)
    return driver.Duration(days=days, nanoseconds=rest)


def is_plain_utc(zone: tzinfo | None) -> bool:
    """Whether a zone stands for the offset zero, and not for Cypher's zone with the name UTC.

    Libraries choose freely among Python's three objects for UTC, so all must mean the same. Only a
    zone that has come from the graph keeps the name.
    """
    return zone is UTC or (zone_name(zone) == "UTC" and not isinstance(zone, Zone | PinnedZone))


def as_parameter(value: driver.DateTime) -> driver.DateTime:
    """Return the value that a date-time becomes as a parameter (``bolt/hydration.py``).

    In a named zone, only its instant counts. The offset is from the installed rules, and that of
    local mean time is rounded to minutes, as ``pytz`` does.
    """
    name = zone_name(value.tzinfo)
    if name is None or name == "UTC" or name not in pytz.all_timezones_set:
        return value
    nanos = epoch_nanos(value)
    exact = date_time_of_instant(nanos, installed_zone(name))
    if not (offset_seconds(exact) or 0) % 60 or exact.year <= 1:
        return exact
    instant = _EPOCH + timedelta(seconds=nanos // NANOS_PER_SECOND)
    rounded = instant.astimezone(pytz.timezone(name)).utcoffset() or timedelta()
    return at_offset(value, name, int(rounded.total_seconds()))


def at_offset(value: driver.DateTime, name: str, seconds: int) -> driver.DateTime:
    """Return the same instant in the zone ``name``, with the offset ``seconds``."""
    local = date_time_of_instant(epoch_nanos(value), fixed_zone(seconds))
    clock = time_of_ticks(local.time().ticks, pinned_zone(name, seconds))
    return driver.DateTime.combine(local.date(), clock)


def _date_time(value: datetime, nanoseconds: int) -> driver.DateTime:
    if is_plain_utc(value.tzinfo):
        value = value.replace(tzinfo=UTC)
    if value.fold and value.tzinfo is not None:
        # ``fold`` marks the second occurrence of the hour that repeats when clocks go back. Convert
        # by the instant, because the driver's conversion would choose the first occurrence.
        microseconds = (value - _EPOCH) // timedelta.resolution
        is_named = isinstance(value.tzinfo, ZoneInfo | PinnedZone)
        zone = value.tzinfo if is_named else timezone(value.utcoffset() or timedelta())
        return date_time_of_instant(microseconds * 1000 + nanoseconds, zone)
    moment = driver.DateTime.from_native(value)
    return moment.replace(nanosecond=moment.nanosecond + nanoseconds) if nanoseconds else moment
