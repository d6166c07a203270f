"""Parses ISO 8601 strings into temporal values, as specified by openCypher CIP2015-08-06.

That includes basic and extended notation; calendar, week, quarter and ordinal dates; reduced
precision; and offsets and zone names.

The entry points are the functions ``parse_*``, one for each type. Each matches the whole text
against one of the regular expressions below, and builds the value from its named groups. A group
whose name ends with ``_`` holds the same field in another notation, such as ``20240517`` for
``2024-05-17``.
"""

import datetime as native
import re
from collections.abc import Callable
from fractions import Fraction
from functools import lru_cache, wraps
from typing import Any, cast

from rayft.graph import gql
from rayft.graph.cypher.functions.temporal_fields import date_from_fields
from rayft.graph.errors import CypherArgumentError, CypherSyntaxError, InvalidOffsetError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal import arithmetic
from rayft.graph.values.temporal.values import (
    UTC,
    fixed_zone,
    is_former_offset,
    named_zone,
    offset_seconds,
    pinned_zone,
    with_offset,
    zone_name,
    zoned,
)

# Longer texts are never valid, and are refused before a regular expression runs.
TEXT_CHARS_MAX = 200

_DATE = (
    r"(?P<date>(?P<year>\d{4}|[+-]\d{4,9})(?:"
    r"-?Q(?P<quarter>[1-4])(?:-?(?P<dayOfQuarter>\d{1,2}))?"
    r"|-?W(?P<week>\d{2})(?:-?(?P<dayOfWeek>\d))?"
    r"|-?W(?P<week_>\d)(?:-(?P<dayOfWeek_>\d))?"
    r"|-(?P<ordinalDay>\d{3})"
    r"|-(?P<month>\d{1,2})(?:-(?P<day>\d{1,2}))?"
    r"|(?P<month_>\d{2})(?P<day_>\d{2})?"
    r"|(?P<ordinalDay_>\d{3}))?)"
)
# A time of day, with colons (9:5:7) or without (090507). With colons, one digit per part suffices.
_CLOCK = (
    r"(?:(?P<hour>\d{1,2})"
    r"(?::(?P<minute>\d{1,2})(?::(?P<second>\d{1,2})(?:[.,](?P<fraction>\d{1,9}))?)?)?"
    r"|(?P<hour_>\d{2})(?P<minute_>\d{2})(?:(?P<second_>\d{2})(?:[.,](?P<fraction_>\d{1,9}))?)?)"
)
_OFFSET = r"(?P<zone>[Zz]|(?P<sign>[+-])(?P<oh>\d{2})(?::?(?P<om>\d{2})(?::?(?P<os>\d{2}))?)?)"
_ZONE = _OFFSET + r"?(?:\[(?P<name>[^\]]+)\])?"

_DATE_TEXT = re.compile(_DATE, re.ASCII)
_LOCAL_TIME_TEXT = re.compile(f"[Tt]?{_CLOCK}", re.ASCII)
_TIME_TEXT = re.compile(f"[Tt]?{_CLOCK}{_ZONE}", re.ASCII)
_LOCAL_DATE_TIME_TEXT = re.compile(rf"{_DATE}(?:[Tt]{_CLOCK})?", re.ASCII)
_DATE_TIME_TEXT = re.compile(rf"{_DATE}(?:[Tt]{_CLOCK}{_ZONE})?", re.ASCII)
_OFFSET_TEXT = re.compile(_OFFSET, re.ASCII)

_AMOUNT = r"[+-]?\d+(?:[.,]\d+)?"
_DURATION_TEXT = re.compile(
    rf"(?P<sign>[+-])?P(?:(?P<years>{_AMOUNT})Y)?(?:(?P<months>{_AMOUNT})M)?"
    rf"(?:(?P<weeks>{_AMOUNT})W)?(?:(?P<days>{_AMOUNT})D)?"
    rf"(?:T(?:(?P<hours>{_AMOUNT})H)?(?:(?P<minutes>{_AMOUNT})M)?(?:(?P<seconds>{_AMOUNT})S)?)?",
    re.ASCII | re.IGNORECASE,
)
_DURATION_DATE_TEXT = re.compile(
    r"P(?P<years>\d{4})-(?P<months>\d{2})-(?P<days>\d{2})"
    r"(?:T(?P<hours>\d{2}):(?P<minutes>\d{2}):(?P<seconds>\d{2}(?:[.,]\d{1,9})?))?",
    re.ASCII,
)


def _with_syntax_errors[Parse: Callable[..., Any]](parse: Parse) -> Parse:
    """Make a parser report invalid text as a syntax error, as Neo4j does.

    An invalid UTC offset remains an argument error.
    """

    @wraps(parse)
    def checked(*arguments: Any) -> Any:
        try:
            return parse(*arguments)
        except CypherArgumentError as error:
            if isinstance(error, InvalidOffsetError) or error.code == CypherSyntaxError.code:
                raise
            is_field = error.diagnostics == gql.INVALID_TEMPORAL
            raise _invalid(error.message, gql.DATA_EXCEPTION if is_field else gql.DEFAULT) from None

    return cast(Parse, checked)


def _invalid(message: str, diagnostics: gql.Diagnostics) -> CypherArgumentError:
    return CypherArgumentError(message, code=CypherSyntaxError.code, diagnostics=diagnostics)


def _named_zone(name: str) -> native.tzinfo:
    try:
        return named_zone(name)
    except CypherArgumentError as error:
        raise _invalid(error.message, gql.DATA_EXCEPTION) from None


def _match(pattern: re.Pattern[str], text: str, what: str) -> re.Match[str]:
    found = pattern.fullmatch(text) if len(text) <= TEXT_CHARS_MAX else None
    if found is None:
        raise _invalid(
            f"Text cannot be parsed to a {what}: '{text[:TEXT_CHARS_MAX]}'. Use ISO 8601.",
            gql.INVALID_TEMPORAL,
        )
    return found


@lru_cache(maxsize=16_384)  # a column often repeats its dates
def _date(day: str) -> driver.Date:
    groups = _match(_DATE_TEXT, day, "Date").groupdict().items()
    fields = {name.rstrip("_"): int(text) for name, text in groups if text and name != "date"}
    return date_from_fields(fields, None)


_CLOCK_PARTS = ("hour", "minute", "second", "fraction")
_COMPACT_PARTS = ("hour_", "minute_", "second_", "fraction_")


def _clock(found: re.Match[str], zone: native.tzinfo | None) -> driver.Time:
    """Build the time of day from a match. Parts that the text lacks are 0."""
    parts = found.group(*(_COMPACT_PARTS if found["hour_"] else _CLOCK_PARTS))
    hour = int(parts[0] or 0)
    minute = int(parts[1] or 0)
    second = int(parts[2] or 0)
    nanos = int((parts[3] or "").ljust(9, "0"))
    if hour < 24 and minute < 60 and second < 60:  # ``from_ticks`` is faster than ``Time()``
        return driver.Time.from_ticks(((hour * 60 + minute) * 60 + second) * 10**9 + nanos, zone)
    try:
        return driver.Time(hour, minute, second, nanos, zone)
    except ValueError as error:
        raise _invalid(f"Invalid time of day: {error}.", gql.DATA_EXCEPTION) from None


def _offset(found: re.Match[str]) -> native.tzinfo | None:
    """Return the UTC offset in a match as a time zone, or None if it has none."""
    if found["zone"] is None:
        return None
    if found["sign"] is None:
        return UTC
    hours = int(found["oh"] or 0)
    minutes = int(found["om"] or 0)
    seconds = hours * 3600 + minutes * 60 + int(found["os"] or 0)
    return fixed_zone(-seconds if found["sign"] == "-" else seconds)


@lru_cache(maxsize=1024)
@_with_syntax_errors
def parse_zone(text: str) -> native.tzinfo:
    """Parse a time zone: an offset (``+01:00``, ``Z``) or a name (``Europe/Stockholm``)."""
    found = _OFFSET_TEXT.fullmatch(text) if len(text) <= TEXT_CHARS_MAX else None
    if found is None:
        return _named_zone(text)
    zone = _offset(found)
    assert zone is not None
    return zone


@_with_syntax_errors
def parse_date(text: str) -> driver.Date:
    return _date(text)


@_with_syntax_errors
def parse_local_time(text: str) -> driver.Time:
    return _clock(_match(_LOCAL_TIME_TEXT, text, "LocalTime"), None)


@_with_syntax_errors
def parse_time(text: str, default: native.tzinfo) -> driver.Time:
    found = _match(_TIME_TEXT, text, "Time")
    zone = _offset(found)
    if found["name"] is not None:
        raise InvalidOffsetError("A Time takes an offset, not a time zone name: use a DateTime.")
    return _clock(found, default if zone is None else zone)


@_with_syntax_errors
def parse_local_date_time(text: str) -> driver.DateTime:
    found = _match(_LOCAL_DATE_TIME_TEXT, text, "LocalDateTime")
    return driver.DateTime.combine(_date(found["date"]), _clock(found, None))


@_with_syntax_errors
def parse_date_time(text: str, default: native.tzinfo) -> driver.DateTime:
    found = _match(_DATE_TIME_TEXT, text, "DateTime")
    offset = _offset(found)
    name = found["name"]
    zone = _named_zone(name) if name is not None else offset or default
    value = zoned(_date(found["date"]), _clock(found, zone))
    if name is None or offset is None:
        return value
    return _at_offset(value, offset)


def _at_offset(value: driver.DateTime, offset: native.tzinfo) -> driver.DateTime:
    """Apply the explicit offset in a text such as ``...+01:00[Europe/Stockholm]``.

    An offset that the zone has lately given up is accepted, because stored values may have it.

    Raises:
        CypherArgumentError: the zone does not have the offset at that local time.
    """
    given = offset.utcoffset(None)
    assert given is not None
    seconds = given.days * 86_400 + given.seconds
    if offset_seconds(value) == seconds:
        return value
    value = with_offset(value, seconds)
    if offset_seconds(value) == seconds:
        return value
    if not is_former_offset(value, seconds):
        raise InvalidOffsetError(
            "The time zone does not have this offset at this time.", diagnostics=gql.OUT_OF_RANGE
        )
    zone = pinned_zone(zone_name(value.tzinfo), seconds)
    return driver.DateTime.combine(value.date(), driver.Time.from_ticks(value.time().ticks, zone))


# Cached because ``Fraction`` arithmetic is slow, and the text is usually a constant.
@lru_cache(maxsize=256)
@_with_syntax_errors
def parse_duration(text: str) -> driver.Duration:
    """Parse a duration such as ``P1Y2M3W4DT5H6M7.8S`` or ``P2012-02-02T14:37:21.545``.

    In the first form, each part may have a sign and a fraction.
    """
    found = _DURATION_DATE_TEXT.fullmatch(text) if len(text) <= TEXT_CHARS_MAX else None
    parts = (found or _match(_DURATION_TEXT, text, "Duration")).groupdict()
    if all(parts[key] is None for key in parts if key != "sign") or text[-1] in "Tt":
        raise _invalid(f"Text cannot be parsed to a Duration: '{text}'.", gql.INVALID_TEMPORAL)

    def amount(key: str) -> Fraction | int:
        value = (parts.get(key) or "0").replace(",", ".")
        return Fraction(value) if "." in value else int(value)

    duration = arithmetic.duration_of(
        amount("years") * 12 + amount("months"),
        amount("weeks") * 7 + amount("days"),
        amount("hours") * 3600 + amount("minutes") * 60 + amount("seconds"),
    )
    return arithmetic.negative(duration) if parts.get("sign") == "-" else duration


def zone_of(value: Any) -> native.tzinfo:
    """Parse a zone argument: a String or, as in Memgraph, an offset in minutes."""
    if type(value) is int and abs(value) < 24 * 60:
        hours, minutes = divmod(abs(value), 60)
        value = f"{'-' if value < 0 else '+'}{hours:02}:{minutes:02}"
    if not isinstance(value, str):
        raise CypherArgumentError("A time zone must be a String such as '+01:00'.")
    return parse_zone(value)
