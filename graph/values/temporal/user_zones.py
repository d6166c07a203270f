"""Provides the time zones that users' functions get, which work like ``zoneinfo`` and ``pytz``.

A stored value does not say which of the two it was written with, and functions expect either.
"""

from datetime import datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Any

import pytz  # type: ignore[import-untyped]

from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.from_python import as_parameter, at_offset
from rayft.graph.values.temporal.values import (
    PinnedZone,
    Zone,
    date_time_of_instant,
    epoch_nanos,
    installed_zone,
    offset_seconds,
    time_of_ticks,
)


class _LikePytz:
    """Gives a zone the interface of ``pytz``, which has an object for each offset."""

    key: Any
    _utcoffset: timedelta  # ``normalize`` of ``pytz`` reads this

    def __getattr__(self, name: str) -> Any:
        if name in ("zone", "localize", "normalize") and self.key in pytz.all_timezones_set:
            return getattr(pytz.timezone(self.key), name)
        raise AttributeError(f"a time zone has no attribute {name!r}")

    def __str__(self) -> str:
        return str(self.key)

    def fromutc(self, moment: datetime, /) -> datetime:
        rules = installed_zone(self.key)
        assert rules is not None
        local = rules.fromutc(moment.replace(tzinfo=rules))
        seconds = int((local.utcoffset() or timedelta()).total_seconds())
        return local.replace(tzinfo=_user_zone(self.key, seconds, bool(local.fold)))


class _UserZone(_LikePytz, Zone):
    """A zone that follows the installed rules."""


class _PinnedUserZone(_LikePytz, PinnedZone):
    """A zone that keeps its offset."""

    def __reduce__(self) -> tuple[Any, ...]:
        return _user_zone, (self.key, int(self._utcoffset.total_seconds()), True)


@lru_cache(maxsize=1024)
def _user_zone(name: str, seconds: int, is_pinned: bool) -> tzinfo:
    zone: _UserZone | _PinnedUserZone
    if is_pinned:
        zone = _PinnedUserZone(name, seconds)
    else:
        with pytz.open_resource(name) as data:
            zone = _UserZone.from_file(data, key=name)
    zone._utcoffset = timedelta(seconds=seconds)
    return zone


def with_engine_zone(value: driver.DateTime) -> driver.DateTime:
    """Undo ``with_user_zone`` for a function's result. Treat other zones as a parameter's."""
    zone = value.tzinfo
    if isinstance(zone, _UserZone):  # arithmetic may have led to a time that the clocks skip
        return date_time_of_instant(epoch_nanos(value), installed_zone(zone.key))
    if isinstance(zone, _PinnedUserZone):
        return at_offset(value, zone.key, offset_seconds(value) or 0)
    return value if isinstance(zone, Zone | PinnedZone) else as_parameter(value)


def with_user_zone(value: driver.DateTime) -> driver.DateTime:
    """Return an equal date-time for a user's function."""
    zone = value.tzinfo
    if not isinstance(zone, Zone | PinnedZone) or installed_zone(zone.key) is None:
        return value
    user_zone = _user_zone(zone.key, offset_seconds(value) or 0, isinstance(zone, PinnedZone))
    return driver.DateTime.combine(value.date(), time_of_ticks(value.time().ticks, user_zone))
