"""Formats and parses instants as Java's lenient ``SimpleDateFormat`` does in the United States.

https://docs.oracle.com/en/java/javase/17/docs/api/java.base/java/text/SimpleDateFormat.html

``apoc.date.parse`` and ``apoc.date.format`` use that class, whose letters differ from those of
``DateTimeFormatter`` (``graph/values/temporal/patterns.py``). A field that is too large carries
over into the next one, weeks begin on Sunday, and dates before October 1582 are Julian. Where Java
depends on its own tables, or on the order of contradicting fields, these functions raise
``ValueError``, so that they never give another date.

The entry points are ``format_millis`` and ``parse_millis``. Both split a pattern such as
``yyyy-MM-dd`` into tokens. Parsing first reads ``fields``, a dictionary by pattern letter such as
``{"y": 2024, "M": 5, "d": 17}``, and then computes the instant from it. An *ordinal* is the number
of a day, as in Python's ``date.toordinal``.
"""

import datetime as native
import re
from collections.abc import Callable
from functools import lru_cache, partial
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec import Struct

from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.patterns import DAYS, MONTHS, TEXT_CHARS_MAX, TOKEN, week_number
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    date_time_of_instant,
    fixed_zone,
    named_zone,
    offset_at,
    zone_name,
)
from rayft.graph.values.temporal.wide_dates import YEAR_MAX, date_of_ordinal, ordinal_of

_LETTERS: Final = "GyYMLwWDdFEuaHkKhmsSzZX"
# The letters that are stored under another letter, because both mean the same field.
_SAME_FIELDS: Final = {"L": "M", "E": "u", "k": "H", "h": "K"}
_DAY_MS: Final = 86_400_000
_FIRST_GREGORIAN: Final = ordinal_of(1582, 10, 15)
# Java and the IANA database disagree on the offsets of named zones before this day.
_FIRST_WITH_RULES: Final = ordinal_of(1902, 1, 1)
_NUMBER: Final = re.compile(r"-?\d+(E-?\d)?")
_CUSTOM_ZONE: Final = re.compile(r"GMT([+-])(\d\d?)(?::?(\d\d))?")
_OFFSETS: Final = {
    ("X", 1): re.compile(r"Z|([+-])(\d\d)()"),
    ("X", 2): re.compile(r"Z|([+-])(\d\d)(\d\d)"),
    ("X", 3): re.compile(r"Z|([+-])(\d\d):(\d\d)"),
}
_RFC_OFFSET: Final = re.compile(r"([+-])(\d\d)(\d\d)")
_GMT_OFFSET: Final = re.compile(r"(?i:GMT)([+-])(\d\d?):(\d\d)|(?i:GMT)(?![+-])|(?i:UTC)")
# The abbreviations that Java and the IANA database share, with their hours east of Greenwich.
_ABBREVIATIONS: Final = {
    "EST": -5, "EDT": -4, "CST": -6, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7,
    "CET": 1, "CEST": 2, "JST": 9,
}  # fmt: skip
_FIRST_ABBREVIATED_YEAR: Final = 1980  # Java's zones for them had other offsets before
# Java's own names of zones.
_ALIASES: Final = {
    "PST": "America/Los_Angeles",
    "CST": "America/Chicago",
    "IST": "Asia/Kolkata",
    "JST": "Asia/Tokyo",
    "ECT": "Europe/Paris",
}


class Zone(NamedTuple):
    """A time zone. ``label`` is the text of the letter z, if the zone has only one."""

    rules: native.tzinfo
    label: str = ""


class _Token(NamedTuple):
    text: str  # a literal, or a pattern letter
    repeats: int = 0  # 0 for a literal
    is_number: bool = False


_END: Final = _Token("")


class _LocalTime(Struct):
    """An instant, with its offset in seconds and its local time in a zone."""

    millis: int
    zone: Zone
    offset: int
    ordinal: int
    year: int
    month: int
    day: int
    hour: int
    minute: int
    second: int


@lru_cache(maxsize=256)
def zone_of(name: str | None) -> Zone:
    """The zone of a name such as Europe/Berlin or GMT+2; UTC for none. Raises if it is unknown."""
    if name in (None, "", "UTC", "GMT", "Z"):
        return Zone(fixed_zone(0), "GMT" if name in ("GMT", "Z") else "UTC")
    assert name is not None
    if found := _CUSTOM_ZONE.fullmatch(name):
        seconds = _offset_of(*found.groups())
        return Zone(fixed_zone(seconds), "GMT" + _offset_text(seconds, ":"))
    if re.match(r"(GMT|UTC?)?[+-]", name):
        raise ValueError(f"APOC takes the time zone {name} for UTC. Write an offset as GMT+02:00.")
    return Zone(named_zone(_ALIASES.get(name, name)))


@lru_cache(maxsize=256)
def _tokens(pattern: str) -> tuple[_Token, ...]:
    if len(pattern) > TEXT_CHARS_MAX:
        raise ValueError(f"a pattern may have at most {TEXT_CHARS_MAX} characters.")
    found = []
    for token in TOKEN.finditer(pattern):
        letters = token["letters"]
        if token["other"] == "'":
            raise ValueError("The pattern has an unmatched quote.")
        if letters is None:
            found.append(_Token(token["other"] or token["quoted"].replace("''", "'") or "'"))
        elif letters[0] not in _LETTERS or (letters[0] == "X" and len(letters) > 3):
            raise ValueError(f"Unknown pattern letter: {letters}")
        else:
            is_name = letters[0] in "GEazZX" or (letters[0] in "ML" and len(letters) > 2)
            found.append(_Token(letters[0], len(letters), not is_name))
    return tuple(found)


# ----------------------------------------------------------------------------- calendar and zones


def _julian_ordinal(year: int, month: int, day: int) -> int:
    """The ordinal of a Julian date, counted from March so that the leap day comes last."""
    years, months = divmod(12 * year + month - 3, 12)
    return 365 * years + years // 4 + (153 * months + 2) // 5 + day - 308


def _ordinal(year: int, month: int, day: int) -> int:
    """The ordinal of a date whose month and day may be out of range."""
    years, months = divmod(12 * year + month - 1, 12)
    gregorian = ordinal_of(years, months + 1, 1) + day - 1
    return gregorian if gregorian >= _FIRST_GREGORIAN else _julian_ordinal(year, month, day)


def _date(ordinal: int) -> tuple[int, int, int]:
    """Return the year, month and day of an ordinal, in the Julian calendar before October 1582."""
    if ordinal >= _FIRST_GREGORIAN:
        return date_of_ordinal(ordinal).year_month_day
    years = (4 * (ordinal + 307) + 3) // 1461
    months = (5 * (ordinal - _julian_ordinal(years, 3, 1)) + 2) // 153
    year, month = divmod(12 * years + months + 2, 12)
    return year, month + 1, ordinal - _julian_ordinal(year, month + 1, 1) + 1


def _require_gregorian(year: int) -> None:
    if year <= 1583:
        raise ValueError("Weeks and days of the year are not supported before 1584.")


def _offset_ms(millis: int, zone: Zone) -> int:
    if not zone.label and millis // _DAY_MS + UNIX_EPOCH_ORDINAL < _FIRST_WITH_RULES:
        raise ValueError("A named time zone is not supported before 1902. Use GMT+01:00 or UTC.")
    if abs(millis) > 365 * YEAR_MAX * _DAY_MS:
        _moment(millis, zone)  # raises beyond the limits of years
    return 1000 * offset_at(millis // 1000, zone.rules)[0]


def _moment(millis: int, zone: Zone) -> driver.DateTime:
    return date_time_of_instant(millis // 1000 * NANOS_PER_SECOND, zone.rules)


def _instant(local_ms: int, zone: Zone) -> int:
    """Convert a local time to milliseconds since 1970.

    If the clocks go back, a repeated local time means the later instant. If they go forward, a
    skipped time has the offset from before the change.
    """
    before = _offset_ms(local_ms - _DAY_MS, zone)
    after = _offset_ms(local_ms + _DAY_MS, zone)
    is_after = after != before and _offset_ms(local_ms - after, zone) == after
    return local_ms - (after if is_after else before)


def _offset_of(sign: str | None, hours: str | None, minutes: str | None) -> int:
    if int(hours or 0) > 23 or int(minutes or 0) > 59:
        raise ValueError(f"There is no offset of {hours} hours and {minutes or 0} minutes.")
    return (-1 if sign == "-" else 1) * (3600 * int(hours or 0) + 60 * int(minutes or 0))


def _offset_text(seconds: int, colon: str) -> str:
    hours, minutes = divmod(abs(seconds) // 60, 60)
    return f"{'-' if seconds < 0 else '+'}{hours:02d}{colon}{minutes:02d}"


# ----------------------------------------------------------------------------- formatting


def format_millis(millis: int, pattern: str, zone: Zone) -> str:
    """Format milliseconds since 1970 as a local time in a zone. Raises ``ValueError``."""
    offset_ms = _offset_ms(millis, zone)
    minutes, second = divmod((millis + offset_ms) // 1000, 60)
    days, minutes = divmod(minutes, 24 * 60)
    ordinal = days + UNIX_EPOCH_ORDINAL
    local = _LocalTime(
        millis, zone, offset_ms // 1000, ordinal, *_date(ordinal), *divmod(minutes, 60), second
    )
    template, fields = _template(pattern)
    return template % tuple([field(local) for field in fields])


@lru_cache(maxsize=256)
def _template(pattern: str) -> tuple[str, list[Callable[[_LocalTime], int | str]]]:
    """Translate a pattern to a template for ``%``, and a function for each of its fields."""
    template = ""
    fields: list[Callable[[_LocalTime], int | str]] = []
    for token in _tokens(pattern):
        if not token.repeats:
            template += token.text.replace("%", "%%")
        elif token.is_number:
            template += f"%0{token.repeats}d"
            is_short = token.text in "yY" and token.repeats == 2
            number = _NUMERIC_FIELDS[token.text]
            fields.append(partial(_two_digits, number) if is_short else number)
        else:
            template += "%s"
            fields.append(partial(_zone_text if token.text in "zZX" else _name_text, token))
    return template, fields


def _two_digits(year_of: Callable[[_LocalTime], int], local: _LocalTime) -> int:
    return year_of(local) % 100


def _within_year(letter: str, local: _LocalTime) -> int:
    _require_gregorian(local.year)
    if letter == "D":
        return local.ordinal - _ordinal(local.year, 1, 1) + 1
    return week_number(letter, {"year": local.year, "month": local.month, "day": local.day})


_NUMERIC_FIELDS: Final[dict[str, Callable[[_LocalTime], int]]] = {
    "y": lambda local: local.year if local.year > 0 else 1 - local.year,
    "M": attrgetter("month"),
    "L": attrgetter("month"),
    "d": attrgetter("day"),
    "F": lambda local: (local.day + 6) // 7,
    "u": lambda local: (local.ordinal - 1) % 7 + 1,
    "H": attrgetter("hour"),
    "k": lambda local: local.hour or 24,
    "K": lambda local: local.hour % 12,
    "h": lambda local: local.hour % 12 or 12,
    "m": attrgetter("minute"),
    "s": attrgetter("second"),
    "S": lambda local: local.millis % 1000,
    **{letter: partial(_within_year, letter) for letter in "YwWD"},
}


def _name_text(token: _Token, local: _LocalTime) -> str:
    """Format an era, AM or PM, a weekday or a month: in full from four pattern letters on."""
    name = {
        "G": "AD" if local.year > 0 else "BC",
        "a": "PM" if local.hour >= 12 else "AM",
        "E": DAYS[(local.ordinal - 1) % 7],
    }.get(token.text, MONTHS[local.month - 1])
    return name if token.repeats > 3 else name[:3]


def _zone_text(token: _Token, local: _LocalTime) -> str:
    seconds = local.offset
    if token.text == "Z":
        return _offset_text(seconds, "")
    if token.text == "X":
        text = _offset_text(seconds, ":" * (token.repeats == 3))
        return "Z" if not seconds else text[:3] if token.repeats == 1 else text
    zone = local.zone
    moment = _moment(local.millis, zone)
    name = zone.label or moment.tzname() or ""
    is_shared = zone.label or _ABBREVIATIONS.get(name) == seconds / 3600
    is_british = zone_name(zone.rules) == "Europe/London" and moment.year >= _FIRST_ABBREVIATED_YEAR
    if token.repeats > 3 or not (is_british or (is_shared and _has_usual_name(moment, zone))):
        raise ValueError("The name of this time zone is not supported: use XXX for its offset.")
    return name


def _has_usual_name(moment: driver.DateTime, zone: Zone) -> bool:
    """Whether the zone's abbreviation at that moment is still in use.

    Java always prints today's abbreviation, so any other would differ from APOC's result.
    """
    return bool(zone.label) or moment.tzname() in {
        zone.rules.tzname(native.datetime(2025, month, 15)) for month in (1, 7)
    }


# ----------------------------------------------------------------------------- parsing


def parse_millis(text: str, pattern: str, zone: Zone, now_ms: int) -> int:
    """Parse the beginning of a text as milliseconds since 1970. Raises ``ValueError``.

    A year of two digits lies within the 80 years before now, or the 20 years after it.
    """
    fields = _read_fields(text[:TEXT_CHARS_MAX], _tokens(pattern))
    if not fields.pop("is_short", False):
        return _millis_of_fields(fields, zone)
    # The year has two digits. Choose the century that puts it at most 80 years back.
    year, month, day = _date(now_ms // _DAY_MS + UNIX_EPOCH_ORDINAL)
    earliest = (_ordinal(year - 80, month, day) - UNIX_EPOCH_ORDINAL) * _DAY_MS + now_ms % _DAY_MS
    letter = "Y" if "Y" in fields else "y"
    fields[letter] = year - 80 + (fields[letter] - year + 80) % 100
    if fields[letter] == year - 80 and _millis_of_fields(fields, zone) < earliest:
        fields[letter] += 100
    return _millis_of_fields(fields, zone)


def _read_fields(text: str, tokens: tuple[_Token, ...]) -> dict[str, int]:
    """The value of each letter. Letters that mean one field, such as H and k, share an entry."""
    fields: dict[str, int] = {}
    at = 0
    for token, following in zip(tokens, (*tokens[1:], _END), strict=False):
        if not token.repeats:
            end = at + len(token.text) if text.startswith(token.text, at) else None
        else:
            # A number that another follows directly, as in yyyyMMdd, has a fixed width.
            stop = at + token.repeats if token.is_number and following.is_number else len(text)
            while text[at : at + 1] in (" ", "\t"):
                at += 1
            end = _read_field(fields, token, text[:stop], at) if stop <= len(text) else None
        if end is None:
            raise ValueError(f'Unparseable date: "{text}"')
        at = end
    return fields


def _read_field(fields: dict[str, int], token: _Token, text: str, at: int) -> int | None:
    """Store the field that begins at ``at``, and return its end; None if there is no such field."""
    letter = token.text
    if letter in "zZX":
        return _read_zone(fields, token, text, at)
    if not token.is_number:
        names = {"G": ["BC", "AD"], "a": ["AM", "PM"], "E": DAYS}.get(letter, MONTHS)
        for length in (None, 3):
            for number, name in enumerate(names, 1):
                if text[at:].lower().startswith(name[:length].lower()):
                    fields[_SAME_FIELDS.get(letter, letter)] = number
                    return at + len(name[:length])
        return None
    found = _NUMBER.match(text, at)
    if found is None or found[1] or abs(value := int(found[0])) >= 2**31:
        return None
    if letter in "yY":
        fields["is_short"] = token.repeats <= 2 and len(found[0]) == 2 and found[0].isdigit()
    elif letter in "hk" and value == (12 if letter == "h" else 24):
        value = 0
    fields[_SAME_FIELDS.get(letter, letter)] = value
    return found.end()


def _read_zone(fields: dict[str, int], token: _Token, text: str, at: int) -> int | None:
    """Read an offset or a zone's abbreviation into ``fields``, and return its end, or None."""
    forms = (
        [_OFFSETS[token.text, token.repeats]] if token.text == "X" else [_RFC_OFFSET, _GMT_OFFSET]
    )
    for form in forms:
        if found := form.match(text, at):
            fields["offset"] = _offset_of(*found.groups())
            return found.end()
    word = re.compile("[A-Z]*").match(text, at)
    if token.text == "X" or word is None or word[0] not in _ABBREVIATIONS:
        return None
    fields["offset"] = 3600 * _ABBREVIATIONS[word[0]]
    fields["is_abbreviated"] = True
    return word.end()


def _millis_of_fields(fields: dict[str, int], zone: Zone) -> int:
    """Compute the instant that parsed fields mean. ``zone`` applies if they have no offset."""
    if fields.keys() >= {"H", "K"}:
        raise ValueError("The pattern has two hours, of which only one would count.")
    hours = fields.get("H", fields.get("K", 0) + 12 * (fields.get("a") == 2))
    seconds = (hours * 60 + fields.get("m", 0)) * 60 + fields.get("s", 0)
    ordinal = _day_of_fields(fields)
    local_ms = (ordinal - UNIX_EPOCH_ORDINAL) * _DAY_MS + seconds * 1000 + fields.get("S", 0)
    if "offset" not in fields:
        return _instant(local_ms, zone)
    if fields.get("is_abbreviated"):
        # Java prefers a meaning of the abbreviation in the given zone, such as China's CST.
        is_far = abs(_offset_ms(local_ms, zone) - 1000 * fields["offset"]) > 3_600_000
        if _date(ordinal)[0] < _FIRST_ABBREVIATED_YEAR or (is_far and not zone.label):
            raise ValueError("The abbreviation of this time zone is ambiguous: use an offset.")
    return local_ms - 1000 * fields["offset"]


def _day_of_fields(fields: dict[str, int]) -> int:
    """The ordinal of the day that the fields give. A weekday beside a full date is ignored."""
    year = fields.get("Y", fields.get("y", 1970))
    year = 1 - year if fields.get("G") == 1 else year
    if fields.keys().isdisjoint("YDwWF" if "d" in fields else "YDwWFu"):
        return _ordinal(year, fields.get("M", 1), fields.get("d", 1))
    _require_gregorian(year)
    given = fields.keys() & set("YyMdDwWFu")
    if "D" in given and given <= set("yDu"):
        return _ordinal(year, 1, fields["D"])
    weekday = fields.get("u", 7)
    if given - {"u"} in ({"Y", "w"}, {"y", "w"}) and 1 <= weekday <= 7:
        first = ordinal_of(year, 1, 1)
        return first - first % 7 + 7 * (fields["w"] - 1) + weekday % 7
    raise ValueError(
        "The pattern must give the day by y, M and d, by y and D, or by Y, w and u. Y is the year "
        "of a week, and y that of a date."
    )
