"""Formats and parses dates and times with Java's patterns, such as ``yyyy-MM-dd'T'HH:mm:ss``.

https://docs.oracle.com/en/java/javase/17/docs/api/java.base/java/time/format/DateTimeFormatter.html

A pattern converts between text and *fields*: year, month, day, hour, minute, second, nano, offset
(seconds east of Greenwich) and zone (a name). A section in square brackets is formatted only if the
value has its fields. Three letters that Java lacks implement its predefined formats: ``I`` is a
fraction of a second without trailing zeros, ``R`` a zone name in brackets, and ``T`` an offset as
in mail headers. Names are English.

The predefined patterns, such as ``iso_week_date``, ignore case, and their weeks follow ISO 8601.
All others are *strict*, as Neo4j and APOC pass them to Java: they parse case-sensitively, and begin
weeks on Sunday.

``date_pattern`` is the entry point. A pattern is split into elements: ``dd.MM`` has the letter
``d`` with a count of 2, a literal dot, and ``M`` with a count of 2. ``DatePattern.write`` formats
each element (``_field_text``). ``DatePattern.read`` matches a regular expression with one group for
each letter (``_expression``), and converts the groups to fields (``_take``). The functions
``_resolve_*`` then derive what the text gives only indirectly, and refuse fields that contradict
each other.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from msgspec import Struct

from rayft.graph.errors import GraphError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import (
    fixed_zone,
    named_zone,
    offset_seconds,
    offset_text,
    zone_name,
    zoned,
)
from rayft.graph.values.temporal.wide_dates import date_of_ordinal, make_date, week_of, week_start

Fields = dict[str, Any]
MONTHS: Final = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
]
DAYS: Final = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"]
_HALVES: Final = ("AM", "PM")

_CLOCK = "HH:mm[:ss[I]]"
_OFFSET = "XXXXX"
# The predefined patterns of Java and Elasticsearch, keyed by name.
NAMED_PATTERNS: Final[Mapping[str, str]] = {
    "basic_iso_date": "uuuuMMdd[XXXX]",
    "iso_date": f"uuuu-MM-dd[{_OFFSET}]",
    "iso_date_time": f"uuuu-MM-dd'T'{_CLOCK}[{_OFFSET}[R]]",
    "iso_instant": "uuuu-MM-dd'T'HH:mm:ss[I]'Z'",
    "iso_local_date": "uuuu-MM-dd",
    "iso_local_date_time": f"uuuu-MM-dd'T'{_CLOCK}",
    "iso_local_time": _CLOCK,
    "iso_offset_date": f"uuuu-MM-dd{_OFFSET}",
    "iso_offset_date_time": f"uuuu-MM-dd'T'{_CLOCK}{_OFFSET}",
    "iso_offset_time": f"{_CLOCK}{_OFFSET}",
    "iso_ordinal_date": f"uuuu-DDD[{_OFFSET}]",
    "iso_time": f"{_CLOCK}[{_OFFSET}]",
    "iso_week_date": f"YYYY-'W'ww-e[{_OFFSET}]",
    "iso_zoned_date_time": f"uuuu-MM-dd'T'{_CLOCK}{_OFFSET}[R]",
    "rfc_1123_date_time": "EEE, d MMM uuuu HH:mm[:ss] T",
    "basic_date": "yyyyMMdd",
    "basic_date_time": "yyyyMMdd'T'HHmmss.SSSZ",
    "basic_date_time_no_millis": "yyyyMMdd'T'HHmmssZ",
    "basic_ordinal_date": "yyyyDDD",
    "basic_ordinal_date_time": "yyyyDDD'T'HHmmss.SSSZ",
    "basic_ordinal_date_time_no_millis": "yyyyDDD'T'HHmmssZ",
    "basic_t_time": "'T'HHmmss.SSSZ",
    "basic_t_time_no_millis": "'T'HHmmssZ",
    "basic_time": "HHmmss.SSSZ",
    "basic_time_no_millis": "HHmmssZ",
    "date": "yyyy-MM-dd",
    "date_hour": "yyyy-MM-dd'T'HH",
    "date_hour_minute": "yyyy-MM-dd'T'HH:mm",
    "date_hour_minute_second": "yyyy-MM-dd'T'HH:mm:ss",
    "date_hour_minute_second_fraction": "yyyy-MM-dd'T'HH:mm:ss.SSS",
    "date_hour_minute_second_millis": "yyyy-MM-dd'T'HH:mm:ss.SSS",
    "date_time": "yyyy-MM-dd'T'HH:mm:ss.SSSZZ",
    "date_time_no_millis": "yyyy-MM-dd'T'HH:mm:ssZZ",
    "hour": "HH",
    "hour_minute": "HH:mm",
    "hour_minute_second": "HH:mm:ss",
    "hour_minute_second_fraction": "HH:mm:ss.SSS",
    "hour_minute_second_millis": "HH:mm:ss.SSS",
    "ordinal_date": "yyyy-DDD",
    "ordinal_date_time": "yyyy-DDD'T'HH:mm:ss.SSSZZ",
    "ordinal_date_time_no_millis": "yyyy-DDD'T'HH:mm:ssZZ",
    "t_time": "'T'HH:mm:ss.SSSZZ",
    "t_time_no_millis": "'T'HH:mm:ssZZ",
    "time": "HH:mm:ss.SSSZZ",
    "time_no_millis": "HH:mm:ssZZ",
    "week_date": "YYYY-'W'ww-e",
    "weekyear": "YYYY",
    "weekyear_week": "YYYY-'W'ww",
    "weekyear_week_day": "YYYY-'W'ww-e",
    "year": "yyyy",
    "year_month": "yyyy-MM",
    "year_month_day": "yyyy-MM-dd",
}
TOKEN: Final = re.compile(
    r"'(?P<quoted>(?:[^']|'')*)'|(?P<letters>([A-Za-z])\3*)|(?P<other>.)", re.S
)
_LETTER: Final = re.compile("[A-Za-z]")
_ZONE_LETTERS = "XxZVvzORT"
# Maps each numeric pattern letter to its field, if it has one.
_NUMBERS: Final = {
    "u": "year",
    "y": "year",
    "M": "month",
    "L": "month",
    "d": "day",
    "H": "hour",
    "m": "minute",
    "s": "second",
    "n": "nano",
    "D": "dayOfYear",
    **dict.fromkeys("hkKewYQAq", ""),
}
# The most common letters and counts, whose text is just the number in a field.
_PLAIN: Final = {
    (letter, count): _NUMBERS[letter]
    for letters, counts in (("uy", (4,)), ("MdHms", (1, 2)))
    for letter in letters
    for count in counts
}
TEXT_CHARS_MAX = 1_000
# The allowed repeat counts of letters in a strict pattern. Other letters allow 1 to 19.
_COUNTS: Final = {
    letter: counts
    for letters, counts in (
        ("aFW", (1,)),
        ("V", (2,)),
        ("Ov", (1, 4)),
        ("z", (1, 2, 3, 4)),
        ("dhHkKmsw", (1, 2)),
        ("D", (1, 2, 3)),
        ("cEeGLMQqXxZ", (1, 2, 3, 4, 5)),
        ("B", (1, 4, 5)),
        ("S", range(1, 10)),
    )
    for letter in letters
}
# Letters that a strict pattern can format, but not parse.
_ONLY_WRITTEN: Final = frozenset("FgvW")
# Letters whose parsed values determine other fields, as a week and a weekday determine the date.
_INDIRECT: Final = frozenset("ABceGNQqwY")
# The names of the eras before and since the year 1, by the count of the letter G.
_ERAS: Final = {4: ("Before Christ", "Anno Domini"), 5: ("B", "A")}
_SHORT_ERAS: Final = ("BC", "AD")
_HOURS_MAX: Final = {"h": 12, "K": 11, "k": 24}
_PARTS_OF_DAY: Final = (
    "midnight",
    "in the morning",
    "noon",
    "in the afternoon",
    "in the evening",
    "at night",
)
_FIRST_DAY: Final = 678_576  # the ordinal of the first modified Julian day


class _PatternElement(Struct, frozen=True):
    """A part of a date pattern: a literal, a letter repeated ``count`` times, or ``[...]``."""

    text: str
    count: int = 0
    inner: tuple[_PatternElement, ...] | None = None
    # The width to which the field is left-padded with blanks: the number of p's before its letter.
    width: int = 0


def _parts(text: str, strict: bool) -> tuple[_PatternElement, ...]:
    """Split a pattern into its elements. Raises ``ValueError`` if it is malformed."""
    # A stack with the elements of the whole pattern, and those of each open ``[`` section.
    levels: list[list[_PatternElement]] = [[]]
    known = "aBEGS" + _ZONE_LETTERS + "".join(_NUMBERS) + "cFgNW"
    width = 0
    for token in TOKEN.finditer(text):
        letters = token["letters"]
        other = token["other"]
        if letters and letters[0] == "p" and _LETTER.match(text, token.end()):
            width = len(letters)
        elif letters:
            is_known = letters[0] in known and letters[0] not in "RT"
            if strict and not (is_known and len(letters) in _COUNTS.get(letters[0], range(1, 20))):
                raise ValueError(f"Unknown pattern letter: {letters}")
            levels[-1].append(_PatternElement(letters[0], len(letters), width=width))
            width = 0
        elif other == "[":
            levels.append([])
        elif other == "]" and len(levels) > 1:
            inner = tuple(levels.pop())
            levels[-1].append(_PatternElement("", inner=inner))
        elif other in ("]", "{", "}", "#", "'"):
            raise ValueError(f"Pattern includes reserved or unmatched character: {other}")
        else:
            quoted = token["quoted"]
            literal = other if quoted is None else quoted.replace("''", "'") or "'"
            levels[-1].append(_PatternElement(literal))
    # Close the sections that are still open at the end.
    while len(levels) > 1:
        inner = tuple(levels.pop())
        levels[-1].append(_PatternElement("", inner=inner))
    return tuple(levels[0])


class _MissingField(Exception):
    """The value lacks a field that the pattern needs for formatting."""


class DatePattern:
    """A compiled date pattern, which formats and parses the fields of temporal values."""

    __slots__ = ("_expression", "_instant", "_letters", "_parts", "_unread", "strict")

    def __init__(self, pattern: str, strict: bool) -> None:
        if len(pattern) > TEXT_CHARS_MAX:  # compiling a long pattern cannot be interrupted
            raise ValueError(f"a pattern may have at most {TEXT_CHARS_MAX} characters.")
        named = NAMED_PATTERNS.get(pattern.lower()) if not strict else None
        self.strict = named is None
        self._instant = named is not None and pattern.lower() == "iso_instant"
        self._parts = _parts(named or pattern, self.strict)
        # The (letter, count) of each capturing group in ``_expression``, in order.
        self._letters: list[tuple[str, int]] = []
        self._expression = re.compile(self._read(self._parts), 0 if self.strict else re.I)
        self._unread = {letter for letter, _ in self._letters} & _ONLY_WRITTEN

    # ------------------------------------------------------------------------- writing

    def write(self, fields: Fields) -> str:
        """Format the fields of a temporal value by this pattern.

        Raises:
            ValueError: the pattern has a letter for which there is no field.
        """
        if self._instant and fields.get("offset"):
            moment = moment_of(fields, None)
            fields = fields_of(moment.astimezone(fixed_zone(0)))
        try:
            return self._written(self._parts, fields)
        except _MissingField as missing:
            raise ValueError(f"Unsupported field: {missing}") from None

    def _written(self, parts: tuple[_PatternElement, ...], fields: Fields) -> str:
        """Format elements. An optional section is left out if one of its fields is missing."""
        texts: list[str] = []
        for part in parts:
            if part.inner is not None:
                try:
                    texts.append(self._written(part.inner, fields))
                except _MissingField:
                    continue
            elif not part.width and (name := _PLAIN.get((part.text, part.count))):
                number = _field(fields, name)
                if number > 0:
                    texts.append(str(number).zfill(part.count))
                else:  # a year before 1 has a sign, or counts within its era
                    texts.append(_field_text(part.text, part.count, fields))
            elif part.count:
                text = _strict_text(part.text, part.count, fields) if self.strict else None
                text = text or _field_text(part.text, part.count, fields)
                if 0 < part.width < len(text):
                    raise ValueError(f"'{text}' is longer than its padding, {'p' * part.width}")
                texts.append(text.rjust(part.width))
            else:
                texts.append(part.text)
        return "".join(texts)

    # ------------------------------------------------------------------------- reading

    def read(self, text: str) -> Fields:
        """Parse a text by this pattern, and return its fields.

        Raises:
            ValueError: it does not fit the pattern.
        """
        matched = self._expression.fullmatch(text) if len(text) <= TEXT_CHARS_MAX else None
        if matched is None:
            raise ValueError(f"Text '{text[:TEXT_CHARS_MAX]}' could not be parsed at index 0")
        if self.strict and self._unread:
            raise ValueError(
                f"The pattern letter {min(self._unread)} can be used to format dates, but not to "
                "parse them."
            )
        fields: Fields = {"offset": 0} if self._instant else {}
        for (letter, count), value in zip(self._letters, matched.groups(), strict=True):
            if value is None:
                continue
            parsed: Fields = {}
            if letter in _INDIRECT:
                _take_indirect(parsed, letter, count, value, is_iso=not self.strict)
            elif name := _PLAIN.get((letter, count)):
                parsed[name] = int(value)
            else:
                _take(parsed, letter, count, value)
            _add_fields(fields, parsed)
        if "G" in fields and "year" in fields:
            _resolve_era(fields, counts_in_era=any(letter == "y" for letter, _ in self._letters))
        _resolve_date(fields, is_iso=not self.strict)
        _resolve_hour(fields)
        return fields

    def _read(self, parts: tuple[_PatternElement, ...]) -> str:
        """Build the regular expression for elements, and append their letters to ``_letters``."""
        expressions: list[str] = []
        for place, part in enumerate(parts):
            if part.inner is not None:
                expressions.append(f"(?:{self._read(part.inner)})?")
            elif part.count:
                self._letters.append((part.text, part.count))
                expressions.append(f" {{0,{part.width}}}+" if part.width else "")
                following = parts[place + 1] if place + 1 < len(parts) else _PatternElement("")
                tight = following.count > 0 and following.text in {*_NUMBERS, "S"}
                if self.strict and (words := _words(part.text, part.count)):
                    expressions.append(f"({'|'.join(words)})")
                    continue
                expressions.append(f"({_expression(part.text, part.count, tight)})")
            else:
                expressions.append(re.escape(part.text))
        return "".join(expressions)


def _words(letter: str, count: int) -> list[str]:
    """List the words that a letter of a strict pattern can produce; empty for a numeric field."""
    if letter == "B":
        return list(_PARTS_OF_DAY)
    if letter == "G":
        return list(_ERAS.get(count, _SHORT_ERAS))
    if letter in "Qq" and count in (3, 4):
        return [str(_strict_text(letter, count, {"month": month})) for month in (3, 6, 9, 12)]
    if letter in "MLEec" and count > 2:
        return [_name(name, count) for name in (MONTHS if letter in "ML" else DAYS)]
    return []


def _take_indirect(fields: Fields, letter: str, count: int, value: str, *, is_iso: bool) -> None:
    """Store a parsed value that determines other fields, or must match them.

    ``is_iso`` says that weeks follow ISO 8601, and not the rules of the United States.
    """
    words = _words(letter, count)
    number = words.index(value) + 1 if words else int(value)
    if letter == "B":
        fields["part of day"] = value
    elif letter == "G":
        fields["G"] = _SHORT_ERAS[number - 1]
    elif letter in "ec":
        if not 1 <= number <= len(DAYS):
            raise ValueError(f"Days of the week are numbered 1 to 7. A week has no day {number}.")
        # The field counts from Monday = 1, but a number in a strict pattern from Sunday = 1.
        fields["weekday"] = number if words or is_iso else (number + 5) % 7 + 1
    elif letter in "AN":
        seconds, fields["nano"] = divmod(number * (10**6 if letter == "A" else 1), 10**9)
        fields.update(hour=seconds // 3600, minute=seconds // 60 % 60, second=seconds % 60)
    else:
        fields[letter.replace("q", "Q")] = number + 2000 * (letter == "Y" and count == 2)


def _add_fields(fields: Fields, more: Fields) -> None:
    """Add fields. Raises ``ValueError`` if the text has given one of them another value."""
    for name, value in more.items():
        if fields.setdefault(name, value) != value:
            raise ValueError(f"The text gives both {fields[name]} and {value} as its {name}.")


def _resolve_era(fields: Fields, *, counts_in_era: bool) -> None:
    """Apply a parsed era. The letter y counts within it, so 44 BC is the year -43 of letter u."""
    is_before = fields["G"] == "BC"
    if counts_in_era:
        if fields["year"] < 1:
            raise ValueError("The years of an era begin at 1.")
        if is_before:
            fields["year"] = 1 - fields["year"]
    elif is_before != (fields["year"] < 1):
        raise ValueError(f"The year {fields['year']} conflicts with the era {fields['G']}.")


def _resolve_date(fields: Fields, *, is_iso: bool) -> None:
    """Derive the date from a day of the year, or from a week and a weekday, and check it."""
    ordinal = None
    if "dayOfYear" in fields and "year" in fields:
        number = fields.pop("dayOfYear")
        ordinal = make_date(fields["year"], 1, 1).to_ordinal() + number - 1
        if number < 1 or ordinal > make_date(fields["year"], 12, 31).to_ordinal():
            raise ValueError(f"The year {fields['year']} has no day {number}.")
    elif fields.keys() >= {"Y", "w", "weekday"} and "day" not in fields:
        if is_iso:
            ordinal = week_start(fields["Y"], fields["w"], fields["weekday"])
        else:
            first = make_date(fields["Y"], 1, 1).to_ordinal()
            ordinal = first - first % 7 + 7 * (fields["w"] - 1) + fields["weekday"] % 7
    if ordinal is not None:
        _add_fields(fields, fields_of(date_of_ordinal(ordinal)))
    if fields.keys() >= {"year", "month", "day"}:
        for letter in fields.keys() & {"Y", "w", "Q"}:
            number_of = _number if letter == "Q" or is_iso else week_number
            if fields[letter] != number_of(letter, fields):
                raise ValueError(
                    f"The date conflicts with the value {fields[letter]} of the pattern letter "
                    f"{letter}."
                )


def _resolve_hour(fields: Fields) -> None:
    """Derive the hour from AM or PM, or from a phrase like "in the evening", and check it."""
    half = fields.pop("half", None)
    if half is not None and "hour of half" in fields:
        _add_fields(fields, {"hour": fields.pop("hour of half") % 12 + 12 * half})
    elif half is not None and "hour" in fields and half != fields["hour"] % 24 // 12:
        raise ValueError(f"The hour {fields['hour']} conflicts with {_HALVES[half]}.")
    if "part of day" in fields and fields.keys() & {"hour", "hour of half"}:
        early = fields.pop("hour of half", 0) % 12
        hours = [fields["hour"]] if "hour" in fields else [early, early + 12]
        fitting = [hour for hour in hours if _part_of_day(hour, fields) == fields["part of day"]]
        if not fitting:
            raise ValueError(
                f"The hour conflicts with the part of the day '{fields['part of day']}'."
            )
        fields["hour"] = fitting[0]


def _expression(letter: str, count: int, tight: bool) -> str:
    """Return the regular expression for a letter that is repeated ``count`` times.

    ``tight`` says that another number follows directly, as in ``yyyyMMdd``, so that the number of
    digits must be fixed.
    """
    if letter in "AN" and not tight:
        return r"\d{1,14}"
    if letter == "I":
        return r"\.\d{1,9}|"
    if letter in "ML" and count > 2:
        return "|".join(name[:3] for name in MONTHS)
    if letter == "E":
        return "|".join([*DAYS, *(name[:3] for name in DAYS)])
    if letter == "a":
        return "AM|PM"
    if letter == "R":
        return r"\[[\w/+-]+\]"
    if letter in "Vvz":
        return r"[A-Za-z][\w/+:-]*"
    if letter in _ZONE_LETTERS:
        return r"Z|(?:GMT|UTC)?[+-]\d\d?(?::?\d\d)?(?::?\d\d)?|GMT|UTC"
    if letter in "uy" and count != 2:
        return rf"\d{{{count}}}" if tight else rf"[+-]?\d{{{min(count, 4)},9}}"
    if tight or count > 1 or letter == "S":
        return rf"\d{{{count}}}"
    return r"\d{1,9}"


def _take(fields: Fields, letter: str, count: int, value: str) -> None:
    """Parse ``value``, the text that a pattern letter has matched, and store it in ``fields``."""
    if letter in "SI":
        digits = value.strip(".")
        fields["nano"] = int(digits.ljust(9, "0")[:9])
    elif letter in "ML" and count > 2:
        fields["month"] = [name[:3].lower() for name in MONTHS].index(value[:3].lower()) + 1
    elif letter == "a":
        fields["half"] = _HALVES.index(value.upper())
    elif letter in "RVvz":
        _take_zone(fields, value.strip("[]"))
    elif letter in _ZONE_LETTERS:
        fields["offset"] = _offset_of(value)
    elif letter in "uy" and count == 2:
        fields["year"] = 2000 + int(value)
    elif letter in _HOURS_MAX and int(value) > _HOURS_MAX[letter]:
        raise ValueError(
            f"The pattern letter {letter} takes an hour up to {_HOURS_MAX[letter]}. H takes the "
            "hours from 0 to 23."
        )
    elif letter in "hK":
        fields["hour of half"] = int(value)
    elif letter == "k":
        fields["hour"] = int(value) % 24
    elif letter == "E":
        fields["weekday"] = [name[:3].lower() for name in DAYS].index(value[:3].lower()) + 1
    elif _NUMBERS.get(letter):
        fields[_NUMBERS[letter]] = int(value)


def _take_zone(fields: Fields, name: str) -> None:
    """Store a zone's text in ``fields``: as an offset if it is one, and else as a name."""
    if re.fullmatch(r"(GMT|UTC|UT)?([+-].*)?|Z", name):
        fields["offset"] = _offset_of(name)
        return
    try:
        named_zone(name)
    except GraphError as error:
        raise ValueError(str(error)) from None
    fields["zone"] = name


def _offset_of(text: str) -> int:
    """Convert a text such as ``+01:30``, ``GMT-5`` or ``Z`` to seconds east of Greenwich."""
    digits = re.sub(r"\D", "", text)
    if len(digits) % 2:
        digits = "0" + digits
    hours, minutes, seconds = (int(digits[at : at + 2] or 0) for at in (0, 2, 4))
    total = hours * 3600 + minutes * 60 + seconds
    return -total if "-" in text else total


def _field_text(letter: str, count: int, fields: Fields) -> str:
    """Format one pattern letter that is repeated ``count`` times."""
    if letter in _ZONE_LETTERS:
        return _zone_text(letter, count, fields)
    if letter in "SI":
        nanos = f"{_field(fields, 'nano'):09d}"
        if letter == "I":
            return f".{nanos}".rstrip("0").rstrip(".")
        return nanos[:count].ljust(count, "0")
    if letter in "ML" and count > 2:
        return _name(MONTHS[_field(fields, "month") - 1], count)
    if letter == "E":
        return _name(DAYS[week_of(_date(fields))[2] - 1], count)
    if letter == "a":
        return _HALVES[_field(fields, "hour") >= 12]
    if letter == "B":
        return _part_of_day(_field(fields, "hour"), fields)
    if letter == "G":
        return _ERAS.get(count, _SHORT_ERAS)[_field(fields, "year") > 0]
    value = _number(letter, fields)
    if letter in "uyY" and count == 2:
        return f"{abs(value) % 100:02d}"
    return f"{'-' * (value < 0)}{abs(value):0{count}d}"


def _strict_text(letter: str, count: int, fields: Fields) -> str | None:
    """Format a letter that is specific to strict patterns; None if ``_field_text`` applies."""
    if letter in "zvV":
        _field(fields, "year")
        if not fields.get("zone"):
            return offset_text(_field(fields, "offset"))
        if letter == "v" or count == 4:
            raise ValueError(
                f"The pattern {letter * count} for a time zone's name is not supported: use VV "
                "for the zone's id."
            )
    if letter in "eEc" and (letter == "E" or count > 2):
        return _name(DAYS[week_of(_date(fields))[2] - 1], max(count, 3))
    if letter in "Qq" and count > 2:
        quarter = _number("Q", fields)
        long = ("1st", "2nd", "3rd", "4th")[quarter - 1] + " quarter"
        return {3: f"Q{quarter}", 4: long}.get(count, str(quarter))
    if letter not in "ecwYWFgN":
        return None
    value = week_number(letter, fields) if letter != "N" else _nano_of_day(fields)
    return f"{value % 100:02d}" if letter == "Y" and count == 2 else f"{value:0{count}d}"


def _part_of_day(hour: int, fields: Fields) -> str:
    if hour % 12 == 0 and not any(map(fields.get, ("minute", "second", "nano"))):
        return "noon" if hour else "midnight"
    parts = ((12, "in the morning"), (18, "in the afternoon"), (21, "in the evening"))
    return next((name for end, name in parts if hour < end), "at night")


def _nano_of_day(fields: Fields) -> int:
    seconds = (_field(fields, "hour") * 60 + fields.get("minute", 0)) * 60 + fields.get("second", 0)
    return int(seconds * 1_000_000_000 + fields.get("nano", 0))


def week_number(letter: str, fields: Fields) -> int:
    """A week-based field as in the United States, where 1 January is in the first week."""
    date = _date(fields)
    ordinal = date.to_ordinal()
    sunday = ordinal - ordinal % 7
    if letter in "ec":
        return int(ordinal - sunday + 1)
    if letter == "F":
        return int((date.day - 1) // 7 + 1)
    if letter == "g":
        return int(ordinal - _FIRST_DAY)
    year = date_of_ordinal(sunday + 6).year
    if letter == "Y":
        return int(year)
    first = make_date(date.year, date.month, 1) if letter == "W" else make_date(year, 1, 1)
    start = first.to_ordinal()
    return int((sunday - (start - start % 7)) // 7 + 1)


def _name(name: str, count: int) -> str:
    """Shorten the name of a month or day: a count of 3 gives Jan, 4 January, and 5 J."""
    return name[:3] if count <= 3 else name if count == 4 else name[:1]


def _number(letter: str, fields: Fields) -> int:
    """Return the value of a numeric pattern letter. Weeks follow ISO 8601 here."""
    if letter in "hkK":
        hour = _field(fields, "hour")
        return hour % 12 if letter == "K" else (hour % 12 or 12) if letter == "h" else hour or 24
    if letter == "y":  # the year of the era: the year 0 is 1 BC
        year = _field(fields, "year")
        return year if year > 0 else 1 - year
    if letter == "D":
        date = _date(fields)
        return int(date.to_ordinal() - make_date(date.year, 1, 1).to_ordinal() + 1)
    if letter in "Ywe":
        return int(week_of(_date(fields))["Ywe".index(letter)])
    if letter in "Qq":
        return (_field(fields, "month") + 2) // 3
    if letter == "A":
        return _nano_of_day(fields) // 1_000_000
    return _field(fields, _NUMBERS[letter])


def _zone_text(letter: str, count: int, fields: Fields) -> str:
    """Format a zone or an offset. The letter and its count choose the notation."""
    name = fields.get("zone")
    if letter == "R":
        if name is None:
            raise _MissingField("ZoneRegion")
        return f"[{name}]"
    if letter in "Vvz":  # ``_strict_text`` has formatted a value without a zone's name
        return str(name) if letter == "V" else _zone_name(str(name), fields)
    offset = _field(fields, "offset")
    hours, minutes = divmod(abs(offset) // 60, 60)
    sign = "-" if offset < 0 else "+"
    if letter == "O" or (letter == "Z" and count == 4):
        short = f"{hours}:{minutes:02d}" if minutes else str(hours)
        shown = f"{hours:02d}:{minutes:02d}" if count == 4 else short
        return f"GMT{sign}{shown}" if offset else "GMT"
    if letter == "T":
        return f"{sign}{hours:02d}{minutes:02d}" if offset else "GMT"
    if offset == 0 and (letter == "X" or (letter == "Z" and count == 5)):
        return "Z"
    if letter != "Z" and count == 1:
        return f"{sign}{hours:02d}{minutes:02d}" if minutes else f"{sign}{hours:02d}"
    colon = ":" if (letter != "Z" and count in (3, 5)) or (letter == "Z" and count == 5) else ""
    seconds = abs(offset) % 60
    rest = f"{colon}{seconds:02d}" if seconds and count >= 4 else ""
    return f"{sign}{hours:02d}{colon}{minutes:02d}{rest}"


def _zone_name(name: str, fields: Fields) -> str:
    """The abbreviation of a zone at a moment, such as CET."""
    abbreviation = str(named_zone(name).tzname(moment_of(fields, None)))
    if not abbreviation.isalpha():
        raise ValueError(f"No abbreviation of {name} is known: use VV for the zone's id.")
    return abbreviation


def _field(fields: Fields, name: str) -> int:
    value = fields.get(name)
    if value is None:
        raise _MissingField(name)
    return int(value)


def _date(fields: Fields) -> Any:
    return make_date(*(_field(fields, name) for name in ("year", "month", "day")))


@lru_cache(maxsize=256)
def date_pattern(pattern: str, *, strict: bool = False) -> DatePattern:
    """Compile a date pattern, given as text or by a name such as ``iso_date``.

    ``strict`` is for Cypher's own functions, which know no names.

    Raises:
        ValueError: a letter of it has no meaning.
    """
    return DatePattern(pattern, strict)


def fields_of(value: Any) -> Fields:
    """Split a date, time or date-time into its fields: year, month, hour, offset and so on."""
    found: Fields = {}
    if isinstance(value, (driver.Date, driver.DateTime)):
        found["year"], found["month"], found["day"] = value.year_month_day
    if isinstance(value, (driver.Time, driver.DateTime)):
        hour, minute, second, nano = value.hour_minute_second_nanosecond
        found.update(hour=hour, minute=minute, second=second, nano=nano)
        offset = offset_seconds(value)
        if offset is not None:
            found.update(offset=offset, zone=zone_name(value.tzinfo))
    return found


def moment_of(fields: Fields, default_zone: Any) -> driver.DateTime:
    """Build a date-time from fields. Defaults are the start of 1970 and ``default_zone``."""
    date = make_date(fields.get("year", 1970), fields.get("month", 1), fields.get("day", 1))
    zone = default_zone
    if fields.get("zone"):
        zone = named_zone(fields["zone"])
    elif "offset" in fields:
        zone = fixed_zone(fields["offset"])
    hour, minute, second, nano = (
        int(fields.get(name, 0)) for name in ("hour", "minute", "second", "nano")
    )
    return zoned(date, driver.Time(hour, minute, second, nano, zone))
