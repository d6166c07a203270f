"""Formats and parses property values as text, for file formats without types.

Types have the names that ``neo4j-admin database import`` knows: ``long``, ``double``, ``date``,
``string[]`` and so on. Rayft adds four types that ``neo4j-admin`` lacks: ``uuid``, ``vector``,
``any[]`` for a list of byte arrays or vectors, and ``json`` for a nested value. Inside a ``json``
value, a type that JSON lacks is written as an object such as ``{"$type": "date", "$value":
"2024-02-29"}``.
"""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final
from uuid import UUID

from msgspec import Struct

from rayft.graph.cypher.functions import temporal_parse
from rayft.graph.cypher.functions.spatial import point
from rayft.graph.cypher.syntax.literals import scalar_text, temporal_function
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import is_nested, property_value
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import (
    COORDINATE_TYPES,
    NumberVector,
    is_driver_vector,
    vector_type,
)
from rayft.graph.values.temporal.values import temporal_text
from rayft.graph.values.temporal.vector import TemporalType
from rayft.graph.values.temporal.wide_dates import refuse_wide
from rayft.option_spelling import option

ANY: Final = "any"
JSON: Final = "json"
TYPE_KEY, VALUE_KEY = "$type", "$value"
# The ``$type`` that escapes a user's map whose only keys are "$type" and "$value". The map is
# written as a list of pairs.
PAIRS: Final = "map"
PLAIN_NAMES: Final = {bool: "boolean", int: "long", float: "double", str: "string"}
TEMPORAL_NAMES: Final = {
    TemporalType.DATE: "date",
    TemporalType.LOCAL_TIME: "localtime",
    TemporalType.ZONED_TIME: "time",
    TemporalType.LOCAL_DATETIME: "localdatetime",
    TemporalType.ZONED_DATETIME: "datetime",
    TemporalType.DURATION: "duration",
}


class TemporalText(Struct):
    """Stands for a date, time or duration in an export: its ``type_of`` and its ``text_of``."""

    type: str
    text: str


def is_temporal(value: Any) -> bool:
    return type(value) is TemporalText or type(value) in driver.TEMPORALS


def type_of(value: Any) -> str:
    """The type of a property value, such as ``long`` or ``date[]``; ``[]`` for an empty list."""
    if name := PLAIN_NAMES.get(type(value)):
        return name
    if is_temporal(value):
        return value.type if type(value) is TemporalText else temporal_function(value)
    if type(value) is list and len(set(map(type, value))) == 1 and type(value[0]) in PLAIN_NAMES:
        return f"{PLAIN_NAMES[type(value[0])]}[]"
    if isinstance(value, (bytes, bytearray)):
        return "byte[]"
    if is_driver_vector(value) or type(value) is NumberVector:
        return f"vector{{type:{vector_type(value)}}}"
    if isinstance(value, (list, dict)) and is_nested(value):
        return JSON
    if isinstance(value, list):
        name = type_of(value[0]) if value else ""
        return f"{ANY if name.endswith((']', '}')) else name}[]"
    for kind, name in PLAIN_NAMES.items():
        if isinstance(value, kind):
            return name
    if isinstance(value, driver.TEMPORALS):
        return temporal_function(value)
    if isinstance(value, driver.Point):
        return "point"
    if isinstance(value, UUID):
        return "uuid"
    raise TypeError(f"{type(value).__name__} is not a supported property type")


def text_of(value: Any) -> str:
    """Format a property value that is not a list as text for a file."""
    if type(value) in PLAIN_NAMES:
        return value if type(value) is str else scalar_text(value)
    if is_temporal(value):
        return value.text if type(value) is TemporalText else temporal_text(value)
    text = scalar_text(value)
    return text[len("point(") : -1] if isinstance(value, driver.Point) else text


def quoted(text: str) -> str:
    """Put a text in double quotes, as a cell of CSV or a name of SQL."""
    return '"' + text.replace('"', '""') + '"'


# --- Reading --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class TextConventions:
    """The conventions for reading lists, dates and numbers from text."""

    array_delimiter: str = ";"
    dates: str = ""  # "dmy" or "mdy": the order of day and month in a date like 01/02/2024
    decimal: str = ""  # the decimal separator, "," or "."
    timezone: str = "Z"  # the default for times without a zone
    nulls: frozenset[str] = frozenset()  # cells that stand for a missing value
    century: int = 0  # the first of the hundred years that a year of two digits may mean


DEFAULT_READING: Final = TextConventions()
# A value for ``TextConventions.decimal`` in integer columns. With it, "2.000" is rejected, since it
# may mean 2 or 2000.
UNKNOWN_DECIMAL: Final = "?"
# A value for ``array_delimiter``: split at each semicolon that has no backslash before it. Other
# backslashes are ordinary text.
ESCAPABLE_SEMICOLON: Final = "\\;"

_INTEGER: Final = re.compile(r"[+-]?\d+")
_WHOLE: Final = re.compile(r"([+-]?\d+)[.,]0+")
_GROUPS: Final = re.compile(r"(?<=\d)[ \u00a0\u202f'\u2019](?=\d{3}(?!\d))")
_NUMBER: Final = re.compile(r"[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?")
_GROUPED: Final = re.compile(r"[+-]?\d{1,3}(?:[.,]\d{3})+")
WRITTEN_DATE: Final = re.compile(r"(\d{1,2})([./-])(\d{1,2})\2(\d{4}|\d\d)(?:[ T]+(\S.*))?")
_YEAR_FIRST: Final = re.compile(r"(\d{4})[./](\d{1,2})[./](\d{1,2})(?:[ T]+(\S.*))?")
_MONTHS: Final = (
    "january february march april may june july august september october november december"
)
MONTH_NAMES: Final = {
    spelled: number
    for number, name in enumerate(_MONTHS.split(), 1)
    for spelled in (name, name[:3])
}
_ZONE_GAP: Final = re.compile(r" (?=[+-]\d\d(?::?\d\d)?$)")
_HALF_DAY: Final = re.compile(r" (\d\d?)(:[\d:.]+) ([AP])M$")
_NAMED_MONTH: Final = re.compile(r"(\d{1,2})[ -]([A-Za-z]+)[ -](\d{4})")
_PAIR: Final = re.compile(
    r"""\s*["']?(\w+)["']?\s*:\s*(?:"([^"]*)"|'([^']*)'|([^,}]*))\s*(?:,|$)"""
)
_TRUE: Final = ("true", "yes", "1", "t", "y")
_FALSE: Final = ("false", "no", "0", "f", "n")


def _integer(text: str, reading: TextConventions) -> int:
    text = _GROUPS.sub("", text.strip()).replace("\u2212", "-")
    if not _INTEGER.fullmatch(text):
        if _GROUPED.fullmatch(text):
            return _grouped_integer(text, reading)
        # Accept "12.0", which spreadsheets and pandas write in columns with missing values.
        if (whole := _WHOLE.fullmatch(text)) is None:
            raise ValueError(f"{text!r} is not a whole number")
        text = whole[1]
    number = int(text)
    if not -(2**63) <= number < 2**63:
        raise ValueError(f"{text} does not fit into 64 bits")
    return number


def _grouped_integer(text: str, reading: TextConventions) -> int:
    if reading.decimal == UNKNOWN_DECIMAL:
        raise ValueError(
            f"{text!r} may have a decimal separator or a thousands separator: give the column "
            "decimal: ',' or decimal: '.' in the mapping"
        )
    number = _float(text, reading)
    if not number.is_integer():
        raise ValueError(
            f"{text!r} is not a whole number; {option('decimal')} sets the decimal separator"
        )
    return int(number)


def _float(text: str, reading: TextConventions) -> float:
    text = _GROUPS.sub("", text.strip()).replace("\u2212", "-")
    if _NUMBER.fullmatch(text) and not (reading.decimal == "," and "." in text):
        return float(text)
    if text.lower().lstrip("+-") in ("nan", "inf", "infinity"):
        return float(text)
    decimal = reading.decimal or max(",.", key=text.rfind)
    other = "." if decimal == "," else ","
    if not reading.decimal and _GROUPED.fullmatch(text) and len(set(text) & set(",.")) == 1:
        raise ValueError(
            f"{text!r} may have a decimal separator or a thousands separator: say which with "
            f"{option('decimal', ',')} or {option('decimal', '.')}"
        )
    if other in text and not _GROUPED.fullmatch(text.partition(decimal)[0]):
        raise ValueError(f"{text!r} is not a number with {decimal!r} as its decimal separator")
    plain = text.replace(other, "").replace(decimal, ".")
    if not _NUMBER.fullmatch(plain):
        raise ValueError(f"{text!r} is not a number")
    return float(plain)


def _boolean(text: str, reading: TextConventions) -> bool:
    word = text.strip().lower()
    if word not in _TRUE + _FALSE:
        raise ValueError(f"{text!r} is neither true nor false")
    return word in _TRUE


def _iso_date(text: str, reading: TextConventions) -> str:
    """Convert a date as people write it to ISO 8601."""
    text = text.strip()
    named = _NAMED_MONTH.fullmatch(text)
    if named and named[2].lower() in MONTH_NAMES:
        return f"{named[3]}-{MONTH_NAMES[named[2].lower()]:02}-{int(named[1]):02}"
    if " " in text:
        text = _ZONE_GAP.sub("", text).replace(" UTC", "Z")
        text = _HALF_DAY.sub(lambda m: f" {int(m[1]) % 12 + 12 * (m[3] == 'P')}{m[2]}", text)
    text = re.sub(r"(?<=\d) (?=\d:\d\d)", " 0", text)  # an hour with one digit
    if found := _YEAR_FIRST.fullmatch(text):
        year, month, day, rest = found[1], int(found[2]), int(found[3]), found[4]
    elif found := WRITTEN_DATE.fullmatch(text):
        first, second, year, rest = int(found[1]), int(found[3]), found[4], found[5]
        if len(year) == 2:
            if not (reading.century and reading.dates):
                raise ValueError(
                    f"the year of {text!r} has two digits: add {option('dates')} and "
                    f"{option('century')}"
                )
            year = str(reading.century + (int(year) - reading.century) % 100)
        order = reading.dates or ("dmy" if found[2] == "." or first > 12 else "")
        order = order or ("mdy" if second > 12 or first == second else "")
        if not order:
            raise ValueError(
                f"{text!r} may have the day or the month first: say which with "
                f"{option('dates', 'dmy')} or {option('dates', 'mdy')}"
            )
        day, month = (first, second) if order == "dmy" else (second, first)
    else:
        return text.replace(" ", "T", 1) if re.match(r"\d{4}-\d\d-\d\d \d", text) else text
    return f"{year}-{month:02}-{day:02}" + (f"T{rest}" if rest else "")


def _date(text: str, reading: TextConventions) -> driver.Date:
    iso = _iso_date(text, reading)
    if re.fullmatch(r"\d{5}", iso):
        raise ValueError(
            f"{text!r} is a spreadsheet's serial date number: format the column as dates there"
        )
    # Strip a midnight time, which a spreadsheet adds to dates when they are copied.
    return temporal_parse.parse_date(re.sub(r"(?<=\d)T00:00(:00(\.0+)?)?$", "", iso))


def _date_time(text: str, reading: TextConventions) -> driver.DateTime:
    zone = temporal_parse.parse_zone(reading.timezone)
    return temporal_parse.parse_date_time(_iso_date(text, reading), zone)


def _point(text: str, reading: TextConventions) -> driver.Point:
    body = text.strip().removeprefix("{").removesuffix("}")
    fields: dict[str, Any] = {}
    for name, double, single, bare in _PAIR.findall(body):
        value = (double or single or bare).strip()
        fields[name] = int(value) if name == "srid" else value if name == "crs" else float(value)
    found = point(fields)
    if found is None:
        raise ValueError(f"{text!r} is not a point")
    return found


def _json(text: str, reading: TextConventions) -> Any:
    try:
        return parse_json_form(json.loads(text))
    except RecursionError:
        raise ValueError("this JSON is nested too deeply") from None


def parse_json_form(form: Any) -> Any:
    """Convert decoded JSON of the type ``json`` to a property value. Raises ``ValueError``."""
    try:
        return property_value(_typed(form), nested=True)
    except GraphError as error:
        raise ValueError(str(error)) from None
    except KeyError, TypeError, AttributeError, RecursionError:
        raise ValueError(f"this JSON is nested too deeply, or has a wrong {TYPE_KEY}") from None


def _typed(form: Any) -> Any:
    if type(form) is list:
        return list(map(_typed, form))
    if type(form) is not dict:
        return form
    if form.keys() != {TYPE_KEY, VALUE_KEY}:
        return {key: _typed(member) for key, member in form.items()}
    if form[TYPE_KEY] == PAIRS:
        return {key: _typed(member) for key, member in form[VALUE_KEY]}
    return parse_typed(form[TYPE_KEY], form[VALUE_KEY])


_PARSERS: Final[Mapping[str, Callable[[str, TextConventions], Any]]] = {
    **dict.fromkeys(("int", "long", "short", "byte", "integer"), _integer),
    **dict.fromkeys(("float", "double"), _float),
    "boolean": _boolean,
    "string": lambda text, reading: text,
    "char": lambda text, reading: text,
    "date": _date,
    "localtime": lambda text, reading: temporal_parse.parse_local_time(text.strip()),
    "time": lambda text, reading: temporal_parse.parse_time(
        text.strip(), temporal_parse.parse_zone(reading.timezone)
    ),
    "localdatetime": lambda text, reading: temporal_parse.parse_local_date_time(
        _iso_date(text, reading)
    ),
    "datetime": _date_time,
    "duration": lambda text, reading: temporal_parse.parse_duration(text.strip()),
    "point": _point,
    "uuid": lambda text, reading: UUID(text.strip()),
    JSON: _json,
}
TYPES: Final = frozenset((*_PARSERS, "vector", ANY))


def parse_scalar(text: str, name: str, reading: TextConventions) -> Any:
    """Parse a text as the type ``name``. Raises ``ValueError`` if it is not of that type."""
    try:
        value = _PARSERS[name](text, reading)
        if "date" in name:
            refuse_wide(value, "stored")
    except GraphError as error:
        raise ValueError(f"{text!r}: {error}") from None
    return value


def parse_list(texts: Sequence[Any], name: str, reading: TextConventions) -> Any:
    """Parse the texts of members into a list, a byte array (``byte[]``) or a vector."""
    base, _, options = name.partition("{")
    if base == "vector":
        kind = options.removeprefix("type:").removesuffix("}") or "FLOAT"
        parse = _integer if kind.startswith("INTEGER") else _float
        if kind not in COORDINATE_TYPES:
            raise ValueError(f"{kind!r} is not a valid type for a vector's coordinates")
        numbers = [parse(text, reading) for text in texts]
        return NumberVector.of(numbers, COORDINATE_TYPES.index(kind))
    if base == "byte[]":
        return bytes(int(text) & 0xFF for text in texts)
    member = base.removesuffix("[]")
    if member == ANY:
        pairs = (json.loads(pair) if isinstance(pair, str) else pair for pair in texts)
        return [parse_typed(kind, text, reading) for kind, text in pairs]
    return [parse_scalar(text, member, reading) for text in texts]


def parse_typed(name: str, text: Any, reading: TextConventions = DEFAULT_READING) -> Any:
    """Parse a value that is given as its type, and its text or the texts of its members."""
    if isinstance(text, list):
        return parse_list(text, name, reading)
    return parse_scalar(text, name, reading)


def split_list(text: str, delimiter: str, escaped: bool) -> list[str]:
    """Split a cell into a list's members. With ``escaped``, a backslash protects a delimiter."""
    if not text:
        return []
    if delimiter == ESCAPABLE_SEMICOLON:
        return [part.replace(delimiter, ";") for part in re.split(r"(?<!\\);", text)]
    if not escaped:
        return text.split(delimiter)
    parts = [""]
    characters = iter(text)
    for character in characters:
        if character == "\\":
            parts[-1] += next(characters, "")
        elif character == delimiter:
            parts.append("")
        else:
            parts[-1] += character
    return parts
