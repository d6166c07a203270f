"""``apoc.date`` (numbers of milliseconds and other units since 1970) and ``apoc.temporal``.

The two families use different pattern letters, as in APOC. ``apoc.date.parse`` and
``apoc.date.format`` follow Java's ``SimpleDateFormat`` (``support/simple_dates.py``).
``apoc.temporal.format`` follows ``DateTimeFormatter`` (``values/temporal/patterns.py``).
"""

import datetime as native
import re
from typing import Any, Final

from rayft.graph.cypher.functions.temporal_parse import parse_date_time, parse_zone
from rayft.graph.cypher.functions.temporal_patterns import resolved
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.simple_dates import format_millis, parse_millis, zone_of
from rayft.graph.library.apoc.support.values import text_of
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.patterns import (
    NAMED_PATTERNS,
    Fields,
    date_pattern,
    fields_of,
    moment_of,
)
from rayft.graph.values.temporal.values import UTC, component, date_time_of_instant, epoch_nanos
from rayft.graph.values.temporal.wide_dates import week_of

DATES = Namespace()
_FORMAT: Final = "yyyy-MM-dd HH:mm:ss"
_NANOS_PER_MILLI: Final = 1_000_000
_NANOS_PER_SECOND: Final = 1_000 * _NANOS_PER_MILLI
_FIELDS: Final = {
    name: field
    for names, field in (
        ("ms milli millis milliseconds", "milli"),
        ("s second seconds", "second"),
        ("m minute minutes", "minute"),
        ("h hour hours", "hour"),
        ("d day days", "day"),
        ("w weekday weekdays", "weekday"),
        ("month months", "month"),
        ("year years", "year"),
    )
    for name in names.split()
}
_NANOS: Final = {
    "milli": _NANOS_PER_MILLI,
    "second": _NANOS_PER_SECOND,
    "minute": 60 * _NANOS_PER_SECOND,
    "hour": 3600 * _NANOS_PER_SECOND,
    "day": 86_400 * _NANOS_PER_SECOND,
}
# Maps each name of a time unit to the unit's length in nanoseconds.
_UNITS: Final = {name: _NANOS[field] for name, field in _FIELDS.items() if field in _NANOS}
# The component of a duration that each pattern letter stands for.
_DURATION_LETTERS: Final = {
    letter: name
    for letters, name in (
        ("yYu", "years"),
        ("qQ", "quartersOfYear"),
        ("ML", "monthsOfYear"),
        ("wW", "weeks"),
        ("dD", "days"),
        ("hHkK", "hours"),
        ("m", "minutesOfHour"),
        ("s", "secondsOfMinute"),
        ("nSI", "nanosecondsOfSecond"),
        ("A", "milliseconds"),
        ("N", "nanoseconds"),
    )
    for letter in letters
}
_DURATION_TOKEN: Final = re.compile(rf"'([^']*)'?|([{''.join(_DURATION_LETTERS)}])\2*")
# The named patterns whose form for dates has optional parts or a zone, which a duration lacks.
_DURATION_PATTERNS: Final = {
    "basic_iso_date": "yyyyMMdd",
    "iso_date": "yyyy-MM-dd",
    "iso_ordinal_date": "yyyy-DDD",
    "iso_week_date": "YYYY-'W'ww-e",
    **dict.fromkeys(("iso_date_time", "iso_local_date_time"), "yyyy-MM-dd'T'HH:mm:ssI"),
    **dict.fromkeys(("iso_time", "iso_local_time"), "HH:mm:ssI"),
}


def _unit_nanos(name: str) -> int:
    found = _UNITS.get(name.lower())
    if found is None:
        raise ValueError(f"The unit: {name} is not correct")
    return found


def _truncated_quotient(value: int, unit: int) -> int:
    """Divide an integer by a unit, rounding towards zero."""
    return value // unit if value >= 0 else -(-value // unit)


def _zone(name: str | None) -> native.tzinfo:
    """Parse a time zone name or offset. An empty or missing name means UTC."""
    if not name or name in ("UTC", "GMT", "Z"):
        return UTC
    return parse_zone(name.removeprefix("GMT").removeprefix("UTC") or "Z")


@DATES.function(
    f"apoc.date.parse(time :: STRING, unit = 'ms' :: STRING, format = '{_FORMAT}' :: STRING, "
    "timezone = '' :: STRING) :: INTEGER",
    "A date as a number of milliseconds, or of another unit, since 1970.",
    context=True,
)
def parse(
    context: Context, time: str, unit: str, format: str | None, zone: str | None
) -> int | None:
    if not time.strip():
        return None
    now_ms = epoch_nanos(context.now) // _NANOS_PER_MILLI
    millis = parse_millis(time, format or _FORMAT, zone_of(zone), now_ms)
    return _truncated_quotient(millis * _NANOS_PER_MILLI, _unit_nanos(unit))


@DATES.function(
    f"apoc.date.format(time :: INTEGER, unit = 'ms' :: STRING, format = '{_FORMAT}' :: STRING, "
    "timezone = '' :: STRING) :: STRING",
    "A number of milliseconds, or of another unit, since 1970 as a date.",
)
def write(time: int, unit: str, format: str | None, zone: str | None) -> str:
    return format_millis(
        time * _unit_nanos(unit) // _NANOS_PER_MILLI, format or _FORMAT, zone_of(zone)
    )


@DATES.function(
    "apoc.date.toISO8601(time :: INTEGER, unit = 'ms' :: STRING) :: STRING",
    "A number of milliseconds, or of another unit, since 1970 as 2024-05-17T12:30:00.000Z.",
)
def to_iso(time: int, unit: str) -> str:
    return write(time, unit, "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", "")


@DATES.function(
    "apoc.date.fromISO8601(time :: STRING) :: INTEGER",
    "A date such as 2024-05-17T12:30:00Z as a number of milliseconds since 1970.",
)
def from_iso(time: str) -> int:
    return epoch_nanos(parse_date_time(time, UTC)) // _NANOS_PER_MILLI


@DATES.function(
    "apoc.date.convert(time :: INTEGER, unit :: STRING, toUnit :: STRING) :: INTEGER",
    "Converts a timestamp to another unit.",
)
def convert(time: int, unit: str, other: str) -> int:
    return _truncated_quotient(time * _unit_nanos(unit), _unit_nanos(other))


@DATES.function(
    "apoc.date.add(time :: INTEGER, unit :: STRING, addValue :: INTEGER, addUnit :: STRING) :: "
    "INTEGER",
    "Adds an amount in `addUnit` to a timestamp in `unit`.",
)
def add(time: int, unit: str, value: int, other: str) -> int:
    return time + convert(value, other, unit)


@DATES.function(
    "apoc.date.convertFormat(temporal :: STRING, currentFormat :: STRING, "
    "convertTo = 'yyyy-MM-dd' :: STRING) :: STRING",
    "A date as text of one pattern in another one; patterns may have names, such as iso_date.",
)
def convert_format(text: str, format: str, other: str) -> str | None:
    return date_pattern(other).write(resolved(date_pattern(format).read(text))) if text else None


@DATES.function(
    "apoc.date.field(time :: INTEGER, unit = 'd' :: STRING, timezone = 'UTC' :: STRING) :: INTEGER",
    "A field of a number of milliseconds since 1970: the day, or hours, months, weekdays.",
)
def field(time: int, unit: str, zone: str) -> int:
    name = _FIELDS.get(unit.lower())
    if name is None:
        raise ValueError(f"The unit: {unit} is not correct")
    moment = date_time_of_instant(time * _NANOS_PER_MILLI, _zone(zone))
    if name == "weekday":
        return int(week_of(moment)[2])
    return int(moment.nanosecond // _NANOS_PER_MILLI if name == "milli" else getattr(moment, name))


@DATES.function(
    f"apoc.date.fields(date :: STRING, pattern = '{_FORMAT}' :: STRING) :: MAP",
    "A map of years, months, days and so on of a date.",
    nulls=True,
)
def fields(date: str | None, pattern: str | None) -> dict[str, Any]:
    if date is None:
        return {}
    found = resolved(date_pattern(pattern or _FORMAT).read(date))
    named: dict[str, Any] = {}
    for name in ("year", "month", "day", "hour", "minute", "second"):
        if name == "day" and found.keys() >= {"year", "month", "day"}:
            named["weekdays"] = week_of(moment_of(found, UTC))[2]
        if name in found:
            named[f"{name}s"] = found[name]
    named["zoneid"] = found.get("zone") or _offset_name(found)
    return named


def _offset_name(found: Fields) -> str:
    return date_pattern("XXX").write(found) if found.get("offset") else "UTC"


@DATES.function(
    "apoc.date.currentTimestamp() :: INTEGER",
    "Milliseconds since 1970, at this call.",
    context=True,
    volatile=True,
)
def current_timestamp(context: Context) -> int:
    return epoch_nanos(context.real_now()) // _NANOS_PER_MILLI


@DATES.function("apoc.date.systemTimezone() :: STRING", "The time zone of the servers: UTC.")
def system_timezone() -> str:
    return "UTC"


@DATES.function(
    f"apoc.date.toYears(value :: ANY, format = '{_FORMAT}' :: STRING) :: FLOAT",
    "A number of milliseconds, or a date, as years.",
    context=True,
)
def to_years(context: Context, value: Any, format: str) -> float:
    year_ms = 365 * 24 * 3600 * 1000
    if type(value) in (int, float):
        return int(value) / year_ms
    return 1970 + (parse(context, text_of(value), "ms", format, "") or 0) / year_ms


@DATES.function(
    "apoc.temporal.format(temporal :: ANY, format = 'yyyy-MM-dd' :: STRING) :: STRING",
    "A temporal value by a pattern, or by the name of one, such as iso_date.",
    kernel="format_temporal",
)
def format_temporal(value: Any, format: str) -> str:
    if isinstance(value, driver.Duration):
        return format_duration(value, format)
    if isinstance(value, (driver.Date, driver.DateTime, driver.Time)):
        return date_pattern(format).write(fields_of(value))
    return text_of(value)


@DATES.function(
    "apoc.temporal.formatDuration(input :: ANY, format :: STRING) :: STRING",
    "A duration by a pattern. Hours do not wrap into days, nor days into months.",
)
def format_duration(value: Any, format: str) -> str:
    if not isinstance(value, driver.Duration):
        raise ValueError("the value is not a duration.")
    name = format.lower()
    pattern = _DURATION_PATTERNS.get(name) or NAMED_PATTERNS.get(name, format)
    return _DURATION_TOKEN.sub(lambda token: _duration_text(value, token), pattern)


def _duration_text(value: driver.Duration, token: re.Match[str]) -> str:
    """The text for a run of one pattern letter, or for a quotation."""
    if (letter := token[2]) is None:
        return token[1]
    number = component(value, _DURATION_LETTERS[letter])
    width = len(token[0])
    if letter == "I":
        return f".{number:09}".rstrip("0").removesuffix(".")
    if letter in "nS":  # APOC drops the leading zeros of a fraction, and so writes 0.05 as 0.5
        return f"{number:09}".zfill(width)[:width]
    return f"{number:0{width}}"


@DATES.function(
    f"apoc.temporal.toZonedTemporal(time :: STRING, format = '{_FORMAT}' :: STRING, "
    "timezone = 'UTC' :: STRING) :: ZONED DATETIME",
    "Parses a date-time by a pattern, in a time zone.",
    context=True,
)
def to_zoned(context: Context, time: str, format: str, zone: str) -> driver.DateTime:
    millis = parse_millis(time, format, zone_of(zone), epoch_nanos(context.now) // _NANOS_PER_MILLI)
    return date_time_of_instant(millis * _NANOS_PER_MILLI, _zone(zone))
