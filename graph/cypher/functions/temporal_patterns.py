"""Formats and parses dates, times and durations with patterns such as dd.MM.yyyy.

The letters of a duration's pattern are units. Each counts what the larger units of the pattern
leave over: 14 months give "14" with the pattern ``M``, but "1 2" with ``y M``.

``write`` implements ``format(value, pattern)``. ``read`` and ``read_duration`` implement the
constructors with a pattern, such as ``date('7.5.2024', 'd.M.yyyy')``. The patterns of dates and
times are Java's, and ``values/temporal/patterns.py`` applies them. It parses a text into *fields*,
such as ``{"year": 2024, "month": 5, "day": 7}``, from which this module builds the value.
"""

import re
from collections.abc import Callable
from fractions import Fraction
from typing import Any, Final

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    argument_error,
    expect_string,
    wrong_type,
)
from rayft.graph.errors import CypherArgumentError, CypherSyntaxError, GraphError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.arithmetic import duration_of
from rayft.graph.values.temporal.patterns import TOKEN, Fields, date_pattern, fields_of
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    UTC,
    fixed_zone,
    named_zone,
    temporal_text,
    zoned,
)
from rayft.graph.values.temporal.wide_dates import date_of_ordinal, make_date

_PATTERN_CHARS_MAX: Final = 1_000
_TEXT_CHARS_MAX: Final = 1_000


def write(value: Any, pattern: Any = None) -> str:
    """Format a temporal value with a pattern, or by default as ISO 8601."""
    if not isinstance(value, driver.TEMPORALS):
        raise wrong_type("format", "a temporal value", value)
    if pattern is None:
        return temporal_text(value)
    text = _checked_pattern(pattern)
    try:
        if isinstance(value, driver.Duration):
            return _format_duration(value, text)
        return date_pattern(text, strict=True).write(fields_of(value))
    except ValueError as error:
        raise CypherArgumentError(
            f"The pattern `{text}` cannot be used for this value: {error}",
            diagnostics=gql.INVALID_FORMAT_PATTERN,
        ) from None


def _checked_pattern(pattern: Any) -> str:
    text = expect_string("format", pattern)
    if len(text) > _PATTERN_CHARS_MAX:
        raise argument_error(
            "format", f"a pattern can have at most {_PATTERN_CHARS_MAX} characters."
        )
    return text


# ----------------------------------------------------------------------------- parsing


def read(name: str, kind: str, value: Any, pattern: Any) -> Any:
    """Parse a temporal value by a pattern, as in ``date('7.5.2024', 'd.M.yyyy')``."""
    if not isinstance(value, str):
        raise wrong_type(name, "a String together with a pattern", value)
    text = _checked_pattern(pattern)
    try:
        fields = date_pattern(text, strict=True).read(value)
        return _READERS[name](fields)
    except (ValueError, GraphError) as error:
        raise _no_match(text, value, kind, str(error)) from None


def _no_match(pattern: str, text: str, kind: str, why: str) -> CypherArgumentError:
    return CypherArgumentError(
        f"Text cannot be parsed to a {kind} by the pattern `{pattern}`: "
        f"'{text[:_TEXT_CHARS_MAX]}'. {why}",
        code=CypherSyntaxError.code,
        diagnostics=gql.INVALID_TEMPORAL,
    )


def _date(fields: Fields) -> driver.Date:
    """Build a date from parsed fields. As in Java, the day is clamped to the month's last day."""
    if not fields.keys() >= {"year", "month", "day"}:
        raise ValueError("A date needs a year, a month and a day.")
    year, month, day = (fields[name] for name in ("year", "month", "day"))
    if not (1 <= month <= 12 and 1 <= day <= 31):
        raise ValueError("There is no such month or day.")
    following = make_date(year + month // 12, month % 12 + 1, 1)
    date = make_date(year, month, min(day, date_of_ordinal(following.to_ordinal() - 1).day))
    if fields.get("weekday", (date.to_ordinal() - 1) % 7 + 1) != (date.to_ordinal() - 1) % 7 + 1:
        raise ValueError("The day of the week does not match the date.")
    return date


def _clock(fields: Fields, zone: Any = None) -> driver.Time:
    if "hour" not in fields:
        return driver.Time(0, 0, 0, 0, zone)
    hour, minute, second, nano = (
        int(fields.get(name, 0)) for name in ("hour", "minute", "second", "nano")
    )
    if hour == 24 and not (minute or second or nano):
        hour = 0
    return driver.Time(hour, minute, second, nano, zone)


def _time_of_day(fields: Fields, zone: Any = None) -> driver.Time:
    if "hour" not in fields:
        raise ValueError(
            "A time needs an hour, and the 12-hour field `hh` also needs the AM/PM field `a`."
        )
    return _clock(fields, zone)


def _zone(fields: Fields) -> Any:
    if fields.get("zone"):
        return named_zone(fields["zone"])
    return fixed_zone(fields["offset"]) if "offset" in fields else UTC


def resolved(fields: Fields) -> Fields:
    """Parsed fields as Java completes them: 30 February is clamped, and 24:00 is the next day."""
    if fields.keys() >= {"year", "month", "day"}:
        moment = _moment(fields, None)
        return fields | fields_of(moment if "hour" in fields else moment.date())
    if not (1 <= fields.get("month", 1) <= 12 and 1 <= fields.get("day", 1) <= 31):
        raise ValueError("There is no such month or day.")
    return fields | fields_of(_clock(fields)) if "hour" in fields else fields


def _moment(fields: Fields, zone: Any) -> driver.DateTime:
    date = _date(fields)
    if fields.get("hour") == 24:
        date = date_of_ordinal(date.to_ordinal() + 1)
    return zoned(date, _clock(fields, zone))


_READERS: Final[dict[str, Callable[[Fields], Any]]] = {
    "date": _date,
    "localtime": _time_of_day,
    "time": lambda fields: _time_of_day(fields, fixed_zone(fields.get("offset", 0))),
    "localdatetime": lambda fields: _moment(fields, None),
    "datetime": lambda fields: _moment(fields, _zone(fields)),
}


# ----------------------------------------------------------------------------- durations

# The size of each pattern letter's unit in months, days or nanoseconds.
_MONTHS: Final = {"y": 12, "u": 12, "Y": 12, "q": 3, "Q": 3, "M": 1, "L": 1}
_DAYS: Final = {"w": 7, "W": 7, "d": 1, "D": 1}
_NANOS: Final = {
    **dict.fromkeys("hHkK", 3600 * NANOS_PER_SECOND),
    "m": 60 * NANOS_PER_SECOND,
    "s": NANOS_PER_SECOND,
    "A": 1_000_000,
    "N": 1,
}
_FRACTION: Final = "Sn"
_UNITS: Final = frozenset({*_MONTHS, *_DAYS, *_NANOS, *_FRACTION})
_NANO_DIGITS: Final = 9


def _tokens(pattern: str) -> list[tuple[str, int]]:
    """Split a duration pattern into (letter, repetitions) and (literal text, 0) tokens."""
    found: list[tuple[str, int]] = []
    for token in TOKEN.finditer(pattern):
        letters = token["letters"]
        quoted = token["quoted"]
        if letters and letters[0] in _UNITS:
            found.append((letters[0], len(letters)))
        elif token["other"] == "'":
            raise ValueError("A quotation mark is not closed.")
        else:
            found.append((token[0] if quoted is None else quoted.replace("''", "'"), 0))
    return found


def _format_duration(value: driver.Duration, pattern: str) -> str:
    tokens = _tokens(pattern)
    used = {text for text, count in tokens if count}
    nanos = value.seconds * NANOS_PER_SECOND + value.nanoseconds
    fraction = nanos % NANOS_PER_SECOND
    amounts: dict[str, int] = {}
    # The fraction of a second is never negative: -1.25 seconds are split into -2 and 0.75.
    for units, whole in (
        (_MONTHS, value.months),
        (_DAYS, value.days),
        (_NANOS, nanos - fraction),
    ):
        amounts |= _amounts_by_letter(units, used, whole, fraction if units is _NANOS else 0)
    written: list[str] = []
    for text, count in tokens:
        if not count:
            written.append(text)
        elif text in _FRACTION:
            if count > _NANO_DIGITS:
                raise ValueError(f"A second can have at most {_NANO_DIGITS} decimal places.")
            written.append(f"{fraction:09d}"[:count])
        else:
            written.append(f"{amounts[text]:0{count}d}")
    return "".join(written)


def _amounts_by_letter(
    units: dict[str, int], used: set[str], remainder: int, fraction: int
) -> dict[str, int]:
    """Divide a duration among the units that a pattern uses, the largest first."""
    amounts: dict[str, int] = {}
    for size in sorted({units[letter] for letter in used & units.keys()}, reverse=True):
        if size < NANOS_PER_SECOND and fraction:
            remainder = remainder + fraction
            fraction = 0
        count = abs(remainder) // size * (1 if remainder >= 0 else -1)
        remainder -= count * size
        amounts |= dict.fromkeys([letter for letter in units if units[letter] == size], count)
    return amounts


def read_duration(value: Any, pattern: Any) -> driver.Duration:
    """Parse a duration with a pattern, as in ``duration('2:30', 'h:mm')``."""
    if not isinstance(value, str):
        raise wrong_type("duration", "a String together with a pattern", value)
    text = _checked_pattern(pattern)
    try:
        tokens = _tokens(text)
    except ValueError as error:
        raise _no_match(text, value, "DURATION", str(error)) from None
    expression = "".join(r"(-?\d{1,18}+)" if count else re.escape(text) for text, count in tokens)
    found = re.fullmatch(expression, value, re.ASCII) if len(value) <= _TEXT_CHARS_MAX else None
    if found is None:
        raise _no_match(
            text, value, "DURATION", "The text must have an integer for each unit in the pattern."
        )
    months = days = nanos = 0
    letters = [letter for letter, count in tokens if count]
    for letter, digits in zip(letters, found.groups(), strict=True):
        if letter in _FRACTION:
            nanos += int(digits.lstrip("-").ljust(_NANO_DIGITS, "0")[:_NANO_DIGITS])
        else:
            months += int(digits) * _MONTHS.get(letter, 0)
            days += int(digits) * _DAYS.get(letter, 0)
            nanos += int(digits) * _NANOS.get(letter, 0)
    return duration_of(Fraction(months), Fraction(days), Fraction(nanos, NANOS_PER_SECOND))


def register(family: Family) -> None:
    """Add the functions of this module to a family."""
    family.add(
        "format(value :: DATE | LOCAL TIME | ZONED TIME | LOCAL DATETIME | "
        "ZONED DATETIME | DURATION, pattern = null :: STRING) :: STRING",
        "A temporal value as text, by a pattern such as 'dd.MM.yyyy HH:mm' or in the form of ISO "
        "8601.",
    )(write)
