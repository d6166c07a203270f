"""Offsets, instants, text forms and components of temporal values.

The values themselves are those of ``neo4j.time``. Its offsets must be whole minutes, while
history has others (Stockholm in 1818: +00:53:28) and openCypher asks for them; so offsets,
comparison and text are worked out here, from the time zone object, and never by the package's own
operators. Zones made here are ``datetime.timezone`` for offsets and ``zoneinfo.ZoneInfo`` for
names; those of the driver (``pytz``) are understood too.

When clocks go back, an hour occurs twice. With a ``ZoneInfo`` zone, such a local time means its
first occurrence, since ``neo4j.time.DateTime`` has no ``fold``. The second occurrence has a
``PinnedZone`` instead, and so has a stored value whose offset the installed rules do not give. Like
the zone objects of ``pytz``, it is wrong at other times of the year. And a local time that is
skipped in spring does not exist. So always use :func:`zoned` to turn a new local time into a
date-time.

Sources: openCypher CIP2015-08-06 (date and time); ISO 8601; Neo4j's Cypher manual, "Temporal
values".
"""

import datetime as native
from functools import lru_cache
from typing import Any
from zoneinfo import ZoneInfo

import pytz  # type: ignore[import-untyped]

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, InvalidOffsetError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.wide_dates import (
    date_of_ordinal,
    like_ordinal,
    ordinal_of,
    week_of,
)

NANOS_PER_SECOND = 1_000_000_000
NANOS_PER_DAY = 86_400 * NANOS_PER_SECOND
UNIX_EPOCH_ORDINAL = 719_163  # proleptic Gregorian ordinal of 1970-01-01
_LIKE_MAX = 3_652_058  # ordinal of 9999-12-30
# The year of the oldest rules by which a stored value may have been made.
_OLDEST_RULES_YEAR = 2022
OFFSET_SECONDS_MAX = 18 * 3600
UTC: native.tzinfo = native.UTC
_FIXED_ZONES = (native.timezone, type(pytz.FixedOffset(1)))
# A timestamp: a DateTime, or nanoseconds since 1970. Rarely read timestamps stay integers, because
# constructing a DateTime takes as long as a short query.
type Moment = driver.DateTime | int


@lru_cache(maxsize=1024)
def fixed_zone(seconds: int) -> native.tzinfo:
    """The zone of a constant offset in seconds east of Greenwich, at most 18 hours."""
    if abs(seconds) > OFFSET_SECONDS_MAX:
        raise InvalidOffsetError(
            "A time zone offset must be between -18:00 and +18:00.",
            diagnostics=gql.INVALID_TEMPORAL,
        )
    return UTC if seconds == 0 else native.timezone(native.timedelta(seconds=seconds))


class Zone(ZoneInfo):
    """A named time zone that is loaded from the data of ``pytz``, and not from the host's.

    It has the offsets of local mean time to the second (Stockholm in 1818: +00:53:28).
    """

    def __reduce__(self) -> tuple[Any, ...]:
        return named_zone, (self.key,)

    # CPython's ZoneInfo reads any argument as if it were a native datetime. Printing the driver's
    # DateTime passes that object in, which can crash the interpreter.

    def utcoffset(self, moment: Any) -> native.timedelta | None:
        return super().utcoffset(self._native(moment))

    def dst(self, moment: Any) -> native.timedelta | None:
        return super().dst(self._native(moment))

    def tzname(self, moment: Any) -> str | None:
        return super().tzname(self._native(moment))

    def _native(self, moment: Any) -> native.datetime | None:
        if moment is None or isinstance(moment, native.datetime):
            return moment
        return _native_moment(moment, self)


class PinnedZone(native.tzinfo):
    """A zone's name with one UTC offset, which holds whatever the installed rules say."""

    def __init__(self, key: str, seconds: int) -> None:
        self.key = key
        self._offset = native.timedelta(seconds=seconds)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.key, int(self._offset.total_seconds()))

    def utcoffset(self, moment: Any) -> native.timedelta:
        return self._offset

    def dst(self, moment: Any) -> native.timedelta:
        return native.timedelta()

    def tzname(self, moment: Any) -> str:
        return self.key


pinned_zone = lru_cache(maxsize=4096)(PinnedZone)


@lru_cache(maxsize=1024)
def installed_zone(name: str) -> Zone | None:
    """The installed rules of the zone with this name; None if there are none."""
    try:
        with pytz.open_resource(name) as data:
            return Zone.from_file(data, key=name)
    except KeyError, ValueError, OSError:
        return None


@lru_cache(maxsize=1024)
def named_zone(name: str) -> native.tzinfo:
    """The zone of the IANA database with this name, in which blanks may stand for ``_``.

    Raises:
        CypherArgumentError: there is no such zone.
    """
    name = name.replace(" ", "_")
    # Other paths to a zone's file are no names that drivers or earlier releases can read.
    key = "/".join(part for part in name.split("/") if part not in ("", "."))
    zone = installed_zone(key) if len(key) < 256 else None
    if zone is None:
        raise CypherArgumentError(
            f"Unknown time zone `{name}`: use an offset such as +01:00 or a name of the IANA "
            "database such as Europe/Stockholm."
        )
    return zone


def zone_name(zone: native.tzinfo | None) -> str | None:
    """The IANA name of a zone; ``None`` for an offset."""
    if zone is None or isinstance(zone, native.timezone):
        return None
    name = getattr(zone, "key", None) or getattr(zone, "zone", None)
    return str(name) if name else None


def _native_moment(value: driver.DateTime, zone: native.tzinfo) -> native.datetime:
    """Convert ``value`` to a Python datetime with the same local time.

    A year outside Python's range is replaced by one with the same calendar.
    """
    hour, minute, second, _ = value.hour_minute_second_nanosecond
    day = native.date.fromordinal(like_ordinal(value.to_ordinal()))
    return native.datetime(day.year, day.month, day.day, hour, minute, second, 0, zone)


def offset_seconds(value: Any) -> int | None:
    """The UTC offset of a Time or DateTime in seconds; None if it has no time zone."""
    zone = value.tzinfo
    if zone is None:
        return None
    if zone is UTC or zone is pytz.utc:
        return 0
    if type(value) is driver.DateTime and not isinstance(zone, _FIXED_ZONES):
        offset = zone.utcoffset(_native_moment(value, zone))
    elif (offset := zone.utcoffset(None)) is None:  # a named zone has no offset without a date
        offset = zone.utcoffset(native.datetime(1970, 1, 1, tzinfo=zone))
    assert offset is not None
    return int(offset.days * 86_400 + offset.seconds)


def local_nanos(value: driver.DateTime) -> int:
    """Nanoseconds from 1970-01-01T00:00 to the value's local time, ignoring its offset."""
    # Avoid ``value.time()``, which would construct a new Time object.
    hour, minute, second, nanosecond = value.hour_minute_second_nanosecond
    seconds = (
        (value.to_ordinal() - UNIX_EPOCH_ORDINAL) * 86_400 + hour * 3600 + minute * 60 + second
    )
    return seconds * NANOS_PER_SECOND + nanosecond


def epoch_nanos(value: Moment) -> int:
    """Nanoseconds from 1970-01-01T00:00Z; a local value counts as UTC."""
    if isinstance(value, int):
        return value
    return local_nanos(value) - (offset_seconds(value) or 0) * NANOS_PER_SECOND


def date_time_of(moment: Moment) -> driver.DateTime:
    """Convert a moment to a date-time in UTC, without a zone."""
    return date_time_of_instant(moment, None) if isinstance(moment, int) else moment


def date_time_of_instant(nanos: int, zone: native.tzinfo | None) -> driver.DateTime:
    """Convert nanoseconds since 1970-01-01T00:00Z to a date-time in ``zone`` (None: no zone).

    Raises:
        CypherArgumentError: the year is beyond what a date can have.
    """
    if zone is not None and zone is not UTC:
        zone = whole_zone(zone)
        seconds, is_repeated = offset_at(nanos // NANOS_PER_SECOND, zone)
        if is_repeated and isinstance(zone, ZoneInfo):
            zone = pinned_zone(zone.key, seconds)
        nanos += seconds * NANOS_PER_SECOND
    days, ticks = divmod(nanos, NANOS_PER_DAY)
    return driver.DateTime.combine(
        date_of_ordinal(days + UNIX_EPOCH_ORDINAL), time_of_ticks(ticks, zone)
    )


def offset_at(epoch_seconds: int, zone: native.tzinfo) -> tuple[int, bool]:
    """A zone's offset in seconds at an instant, and whether the local time has occurred before."""
    if type(zone) is native.timezone:
        offset = zone.utcoffset(None)
        return offset.days * 86_400 + offset.seconds, False
    days, seconds = divmod(epoch_seconds, 86_400)
    # Applying an offset to Python's first or last date could overflow.
    like = min(max(like_ordinal(days + UNIX_EPOCH_ORDINAL), 2), _LIKE_MAX)
    utc = native.datetime(1, 1, 1, 0, 0, 0, 0, zone) + native.timedelta(like - 1, seconds)
    local = zone.fromutc(utc)
    applied = local.utcoffset()
    assert applied is not None
    return applied.days * 86_400 + applied.seconds, bool(local.fold)


def whole_zone(zone: native.tzinfo) -> native.tzinfo:
    """The installed rules, if there are any, for a zone object that has only one of its offsets."""
    if isinstance(zone, PinnedZone):
        return installed_zone(zone.key) or zone
    return named_zone(zone.zone) if isinstance(zone, pytz.tzinfo.DstTzInfo) else zone


def by_installed_rules(value: Any) -> Any:
    """Give a stored date-time the local time that the installed rules have for its instant.

    Other values are returned as they are. So is local mean time, which drivers round to minutes.
    """
    if not isinstance(value, driver.DateTime) or not isinstance(value.tzinfo, PinnedZone):
        return value
    current = date_time_of_instant(epoch_nanos(value), value.tzinfo)
    is_same = abs(local_nanos(current) - local_nanos(value)) < 60 * NANOS_PER_SECOND
    return value if is_same else current


def is_former_offset(value: driver.DateTime, seconds: int) -> bool:
    """Whether the zone of ``value`` has lately given up an offset, so that older rules have it."""
    assert value.tzinfo is not None
    zone = whole_zone(value.tzinfo)
    offset = native.timedelta(seconds=seconds)

    def is_used_in(year: int) -> bool:
        return any(zone.utcoffset(native.datetime(year, m, 1)) == offset for m in range(1, 13))

    years = range(_OLDEST_RULES_YEAR, min(value.year, _OLDEST_RULES_YEAR + 50) + 1)
    return any(map(is_used_in, years)) and not is_used_in(years.stop)


def restatable(value: Any) -> Any:
    """Return ``value`` if ``datetime()`` accepts its text, and else a value of the same instant."""
    current = by_installed_rules(value)
    if current is value or is_former_offset(value, offset_seconds(value) or 0):
        return value
    return current


def zoned(date: driver.Date, clock: driver.Time) -> driver.DateTime:
    """Combine a date and a time, keeping the time's offset only if its zone has it on that date.

    So ``clock`` may come from another day: a summer's offset is not taken into winter. A time that
    is skipped when clocks go forward moves ahead by the length of the gap: 02:30 becomes 03:30.
    """
    value = driver.DateTime.combine(date, clock)
    zone = clock.tzinfo
    if not isinstance(zone, (ZoneInfo, PinnedZone, pytz.tzinfo.DstTzInfo)):
        return value
    seconds = offset_seconds(value) or 0
    nanos = local_nanos(value) - seconds * NANOS_PER_SECOND
    if isinstance(zone, ZoneInfo):
        exists = offset_at(nanos // NANOS_PER_SECOND, zone)[0] == seconds
        return value if exists else date_time_of_instant(nanos, zone)
    # The zone object has a fixed offset. If that is wrong on this date, use the zone's rules.
    same = date_time_of_instant(nanos, zone)
    if local_nanos(same) == local_nanos(value):
        return same
    return zoned(date, time_of_ticks(clock.ticks, whole_zone(zone)))


def with_offset(value: driver.DateTime, seconds: int | None) -> driver.DateTime:
    """Return the same local time with the given offset, if the zone allows it.

    This disambiguates the hour that repeats when clocks go back.
    """
    if seconds is None or offset_seconds(value) == seconds:
        return value
    other = date_time_of_instant(local_nanos(value) - seconds * NANOS_PER_SECOND, value.tzinfo)
    return other if local_nanos(other) == local_nanos(value) else value


def time_of_ticks(ticks: int, zone: native.tzinfo | None) -> driver.Time:
    """The time of day ``ticks`` nanoseconds after midnight."""
    return driver.Time.from_ticks(ticks, zone)


def time_key(value: driver.Time) -> tuple[int, int]:
    """The sort key of a time of day with an offset: (nanoseconds in UTC, offset)."""
    offset = offset_seconds(value) or 0
    return value.ticks - offset * NANOS_PER_SECOND, offset


# ----------------------------------------------------------------------------- text


def _clock_text(hour: int, minute: int, second: int, nanos: int) -> str:
    text = f"{hour:02d}:{minute:02d}:{second:02d}"
    return text + f".{nanos:09d}".rstrip("0") if nanos else text


def offset_text(seconds: int) -> str:
    """Format an offset from UTC as ``Z``, ``+01:00`` or ``+00:53:28``."""
    if seconds == 0:
        return "Z"
    minutes, second = divmod(abs(seconds), 60)
    hour, minute = divmod(minutes, 60)
    text = f"{'-' if seconds < 0 else '+'}{hour:02d}:{minute:02d}"
    return f"{text}:{second:02d}" if second else text


def _date_text(value: driver.Date | driver.DateTime) -> str:
    year, month, day = value.year_month_day
    sign = "-" if year < 0 else "+" if year > 9999 else ""
    return f"{sign}{abs(year):04d}-{month:02d}-{day:02d}"


def temporal_text(value: Any) -> str:
    """ISO 8601 text of any temporal value, as ``toString`` gives it."""
    if isinstance(value, driver.Duration):
        return duration_text(value)
    if isinstance(value, driver.Date):
        return _date_text(value)
    text = _clock_text(*value.hour_minute_second_nanosecond)
    if isinstance(value, driver.DateTime):
        text = f"{_date_text(value)}T{text}"
    offset = offset_seconds(value)
    if offset is not None:
        text += offset_text(offset)
        name = zone_name(value.tzinfo)
        if name is not None and isinstance(value, driver.DateTime):
            text += f"[{name}]"
    return text


def duration_text(value: driver.Duration) -> str:
    """ISO 8601 text of a duration: each part carries its own sign."""
    years, months = _quotient(value.months, 12)
    text = "".join(
        f"{amount}{unit}"
        for amount, unit in ((years, "Y"), (months, "M"), (value.days, "D"))
        if amount
    )
    minutes, seconds = _quotient(value.seconds, 60)
    hours, minutes = _quotient(minutes, 60)
    clock = "".join(f"{amount}{unit}" for amount, unit in ((hours, "H"), (minutes, "M")) if amount)
    nanos = value.nanoseconds
    if seconds or nanos:
        sign = "-" if seconds < 0 or nanos < 0 else ""
        fraction = f".{abs(nanos):09d}".rstrip("0") if nanos else ""
        clock += f"{sign}{abs(seconds)}{fraction}S"
    if clock:
        text += "T" + clock
    return "P" + (text or "T0S")


def _quotient(value: int, unit: int) -> tuple[int, int]:
    """Division that truncates toward zero; both results carry the sign of ``value``."""
    whole, rest = divmod(abs(value), unit)
    return (whole, rest) if value >= 0 else (-whole, -rest)


# ----------------------------------------------------------------------------- components


_MONTHS, _DAYS, _SECONDS = range(3)  # as in the cells of a ``TemporalVector``
# For each component of a duration: its source field, its unit, and its modulus (0: none).
DURATION_FIELDS = {
    "years": (_MONTHS, 12, 0),
    "quarters": (_MONTHS, 3, 0),
    "months": (_MONTHS, 1, 0),
    "monthsOfYear": (_MONTHS, 1, 12),
    "monthsOfQuarter": (_MONTHS, 1, 3),
    "quartersOfYear": (_MONTHS, 3, 4),
    "weeks": (_DAYS, 7, 0),
    "days": (_DAYS, 1, 0),
    "daysOfWeek": (_DAYS, 1, 7),
    "hours": (_SECONDS, 3_600, 0),
    "minutes": (_SECONDS, 60, 0),
    "minutesOfHour": (_SECONDS, 60, 60),
    "seconds": (_SECONDS, 1, 0),
    "secondsOfMinute": (_SECONDS, 1, 60),
}
FRACTIONS = {"milliseconds": 1_000_000, "microseconds": 1_000, "nanoseconds": 1}
_FIELDS = {
    name.lower(): name
    for name in (
        "year",
        "quarter",
        "month",
        "week",
        "weekYear",
        "day",
        "dayOfQuarter",
        "quarterDay",
        "dayOfWeek",
        "weekDay",
        "ordinalDay",
        "hour",
        "minute",
        "second",
        "millisecond",
        "microsecond",
        "nanosecond",
        "timezone",
        "offset",
        "offsetMinutes",
        "offsetSeconds",
        "epochMillis",
        "epochSeconds",
        "date",
        "time",
        "datetime",
        *DURATION_FIELDS,
        *FRACTIONS,
        *[f"{name}OfSecond" for name in FRACTIONS],
    )
}


# Maps Memgraph's singular names for the fields of a duration to Neo4j's plural ones.
SINGULARS = {
    name: f"{name}s"
    for name in ("day", "hour", "minute", "second", "millisecond", "microsecond", "nanosecond")
}


def field_name(key: str) -> str:
    """Return the canonical spelling of a temporal field, such as ``year`` for ``YEAR``."""
    return _FIELDS.get(key.lower(), key)


def component(value: Any, key: str) -> Any:
    """Evaluate ``value.key`` for a temporal value; None if its type has no such component."""
    found = _component(value, key)
    usual = key if found is not None else field_name(key)
    return found if usual == key else _component(value, usual)


def _component(value: Any, key: str) -> Any:
    if isinstance(value, driver.Duration):
        return _duration_component(value, key)
    if isinstance(value, (driver.Date, driver.DateTime)):
        found = _date_component(value, key)
        if found is not None:
            return found
    if isinstance(value, (driver.Time, driver.DateTime)):
        found = _clock_component(value, key)
        if found is not None:
            return found
        if value.tzinfo is not None:
            return _zone_component(value, key)
    return None


def _date_component(value: Any, key: str) -> int | None:
    if key in ("year", "month", "day"):
        return int(getattr(value, key))
    if key == "quarter":
        return int((value.month - 1) // 3 + 1)
    if key in ("week", "weekYear", "weekDay", "dayOfWeek"):
        year, week, day = week_of(value)
        return int({"weekYear": year, "week": week}.get(key, day))
    if key == "ordinalDay":
        return _days_since(value, 1)
    if key in ("dayOfQuarter", "quarterDay"):
        return _days_since(value, (value.month - 1) // 3 * 3 + 1)
    return None


def _days_since(value: Any, month: int) -> int:
    """Day number, from 1, counted from the first of ``month`` of the same year."""
    return int(value.to_ordinal() - ordinal_of(value.year, month, 1) + 1)


def _clock_component(value: Any, key: str) -> int | None:
    if key in ("hour", "minute", "second", "nanosecond"):
        return int(getattr(value, key))
    if key == "millisecond":
        return int(value.nanosecond // 1_000_000)
    if key == "microsecond":
        return int(value.nanosecond // 1_000)
    return None


def _zone_component(value: Any, key: str) -> Any:
    offset = offset_seconds(value)
    assert offset is not None
    if key == "timezone":
        return zone_name(value.tzinfo) or offset_text(offset)
    if key == "offset":
        return offset_text(offset)
    if key == "offsetMinutes":
        return offset // 60
    if key == "offsetSeconds":
        return offset
    if isinstance(value, driver.DateTime):
        millis = epoch_nanos(value) // 1_000_000
        if key == "epochSeconds":
            # Round toward zero, as Java's division does in Neo4j. This matters before 1970.
            return _quotient(millis, 1_000)[0]
        if key == "epochMillis":
            return millis
    return None


def _duration_component(value: driver.Duration, key: str) -> int | None:
    key = SINGULARS.get(key, key)
    nanos = value.seconds * NANOS_PER_SECOND + value.nanoseconds
    seconds, fraction = divmod(nanos, NANOS_PER_SECOND)
    if unit := FRACTIONS.get(key.removesuffix("OfSecond")):
        return (fraction if key.endswith("OfSecond") else nanos) // unit
    if key not in DURATION_FIELDS:
        return None
    part, unit, count = DURATION_FIELDS[key]
    whole = _quotient((value.months, value.days, seconds)[part], unit)[0]
    return _quotient(whole, count)[1] if count else whole
