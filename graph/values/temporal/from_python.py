"""Converts the values of Python's ``datetime`` module, and pandas' subclasses, to Cypher's."""

from __future__ import annotations

from datetime import UTC, date, datetime, time, timedelta, timezone
from zoneinfo import ZoneInfo

from neo4j.time import Date, DateTime, Duration, Time

from rayft.graph.values.temporal.values import PinnedZone, date_time_of_instant

__all__ = ["PYTHON_TEMPORALS", "temporal_from_python"]

PYTHON_TEMPORALS = (date, time, timedelta)  # a datetime is a date, too
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def temporal_from_python(
    value: date | time | timedelta,
) -> Date | DateTime | Time | Duration | None:
    """Return the equal Cypher value. pandas' nanoseconds are kept, and its NaT becomes null."""
    if value != value:
        return None
    if isinstance(value, timedelta):
        nanoseconds = value.microseconds * 1000 + getattr(value, "nanoseconds", 0)
        return Duration(days=value.days, seconds=value.seconds, nanoseconds=nanoseconds)
    if isinstance(value, time):
        return Time.from_native(value)
    if not isinstance(value, datetime):
        return Date.from_native(value)
    if hasattr(value, "to_pydatetime"):
        return _date_time(value.to_pydatetime(warn=False), getattr(value, "nanosecond", 0))
    return _date_time(value, 0)


def _date_time(value: datetime, nanoseconds: int) -> DateTime:
    if value.fold and value.tzinfo is not None:
        # ``fold`` marks the second occurrence of the hour that repeats when clocks go back. Convert
        # by the instant, because the driver's conversion would choose the first occurrence.
        microseconds = (value - _EPOCH) // timedelta.resolution
        is_named = isinstance(value.tzinfo, ZoneInfo | PinnedZone)
        zone = value.tzinfo if is_named else timezone(value.utcoffset() or timedelta())
        return date_time_of_instant(microseconds * 1000 + nanoseconds, zone)
    moment = DateTime.from_native(value)
    return moment.replace(nanosecond=moment.nanosecond + nanoseconds) if nanoseconds else moment
