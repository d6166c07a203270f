"""Parses the values in Kuzu's CSV files according to their declared types.

Kuzu does not quote strings inside a list, map or struct, so a comma in such a string looks like a
separator. Only an export to Parquet preserves those values.
"""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final

from rayft.graph.values.lazy_driver import driver
from rayft.transfer.kuzu.schema import members, parts
from rayft.transfer.typed_text import DEFAULT_READING, parse_scalar

Parser = Callable[[str], Any]

_SCALARS: Final = {
    r"U?INT\d+|SERIAL|DECIMAL\(\d+, ?0\)": "long",
    r"FLOAT|DOUBLE|DECIMAL\(.*\)": "double",
    r"BOOL(EAN)?": "boolean",
    r"DATE": "date",
    r"TIMESTAMP(_NS|_MS|_SEC)?": "localdatetime",
    r"TIMESTAMP_TZ": "datetime",
    r"UUID": "uuid",
}
_LIST: Final = re.compile(r"(.+)\[\d*\]", re.DOTALL)
_INTERVAL: Final = re.compile(
    r"(?:(-?\d+) years? ?)?(?:(-?\d+) months? ?)?(?:(-?\d+) days? ?)?"
    r"(?:(-?)(\d+):(\d\d):(\d\d)(?:\.(\d{1,9}))?)?"
)
_BYTE: Final = re.compile(rb"\\x([\dA-Fa-f]{2})")


def fields_of(kind: str, container: str = "STRUCT") -> dict[str, str]:
    """Parse a type such as ``STRUCT(a INT64)`` into {field name: type}.

    ``container`` is STRUCT or UNION. The result is empty for a type of any other kind.
    """
    is_one = kind.startswith(f"{container}(") and kind.endswith(")")
    return members(parts(kind[len(container) + 1 : -1])) if is_one else {}


@lru_cache(maxsize=1_024)
def parser_of(kind: str) -> Parser:
    """Return a function that parses a CSV cell of the Kuzu type ``kind``.

    The function raises ``ValueError`` for invalid text. Cells of unknown types remain text.
    """
    if listed := _LIST.fullmatch(kind):
        return partial(_list, parser_of(listed[1]))
    if fields := fields_of(kind):
        form = ", ".join(f"{re.escape(name)}: (.*?)" for name in fields)
        parsers = {name: parser_of(its) for name, its in fields.items()}
        return partial(_struct, re.compile(rf"\{{{form}\}}", re.DOTALL), parsers)
    if kind.startswith("MAP("):
        return partial(_map, parser_of(parts(kind[4:-1])[-1]))
    for pattern, name in _SCALARS.items():
        if re.fullmatch(pattern, kind):
            return partial(parse_scalar, name=name, reading=DEFAULT_READING)
    others: dict[str, Parser] = {"INTERVAL": _interval, "BLOB": _blob}
    return others.get(kind, str)


def _member(parse: Parser, text: str) -> Any:
    return parse(text) if text or parse is str else None


def _split(text: str, brackets: str, separator: str, *, is_flat: bool) -> list[str]:
    """Split a bracketed text, such as ``[1,2]``, into its members.

    Unless ``is_flat``, separators inside nested brackets are ignored.
    """
    if text[:1] + text[-1:] != brackets:
        raise ValueError(f"{text!r} is not enclosed in {brackets}")
    inner = text[1:-1]
    if not inner:
        return []
    found: list[str] = []
    depth = 0
    for piece in inner.split(separator):
        found.append(found.pop() + separator + piece if depth > 0 else piece)
        if not is_flat:
            depth += sum(map(piece.count, "[{")) - sum(map(piece.count, "]}"))
    return found


def _list(parse: Parser, text: str) -> list[Any]:
    return [_member(parse, one) for one in _split(text, "[]", ",", is_flat=parse is str)]


def _map(parse: Parser, text: str) -> dict[str, Any]:
    pairs = [one.partition("=") for one in _split(text, "{}", ", ", is_flat=parse is str)]
    if not all(sign for _, sign, _ in pairs):
        raise ValueError(
            f"{text!r} has text with a comma, which is ambiguous in Kuzu's CSV files; export the "
            "database as Parquet"
        )
    return {key: _member(parse, value) for key, _, value in pairs}


def _struct(form: re.Pattern[str], parsers: dict[str, Parser], text: str) -> dict[str, Any]:
    found = form.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} does not have the fields {', '.join(parsers)}")
    pairs = zip(parsers.items(), found.groups(), strict=True)
    return {name: parse(cell) if cell else None for (name, parse), cell in pairs}


def _interval(text: str) -> driver.Duration:
    found = _INTERVAL.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is not an interval")
    years, months, days, hours, minutes, seconds = (int(found[n] or 0) for n in (1, 2, 3, 5, 6, 7))
    nanos = ((hours * 60 + minutes) * 60 + seconds) * 10**9 + int((found[8] or "").ljust(9, "0"))
    return driver.Duration(
        months=12 * years + months, days=days, nanoseconds=-nanos if found[4] else nanos
    )


def _blob(text: str) -> bytes:
    return _BYTE.sub(lambda found: bytes([int(found[1], 16)]), text.encode())
