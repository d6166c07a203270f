"""The forms in which text files write numbers, Booleans and dates, as regular expressions."""

from __future__ import annotations

import re
from typing import Final

from rayft.actors.tools.transfer.typed_text import MONTH_NAMES, TextConventions

__all__ = ["PATTERNS", "TEXT_NAMES", "Form", "types_of_text"]

_DAY: Final = r"(?:0?[1-9]|[12]\d|3[01])"
_MONTH: Final = r"(?:0?[1-9]|1[0-2])"
_CLOCK: Final = r"[T ]\d\d?:\d\d(?::\d\d(?:\.\d+)?)?"
_MONTH_NAME: Final = f"(?i:{'|'.join(MONTH_NAMES)})"
_BLANKS: Final = " \u00a0\u202f'\u2019"  # between thousands
_UNBROKEN: Final = rf"[1-9]\d{{0,2}}(?:[{_BLANKS[1:]}]\d{{3}}){{1,4}}"


def _decimal(point: str, comma: str) -> str:
    # Groups with plain blanks need a fraction: without one, they may be a telephone number.
    spaced = rf"[1-9]\d{{0,2}}(?:[{_BLANKS}]\d{{3}})+(?={point})|{_UNBROKEN}"
    whole = rf"(?:0|[1-9]\d{{0,17}}|[1-9]\d{{0,2}}(?:{comma}\d{{3}})+|{spaced}|(?={point}\d))"
    return rf"[-\u2212]?(?:{whole}(?:{point}\d+)?(?:[eE][+-]?\d+)?|inf|Infinity|NaN)"


# Maps (type, convention) to the pattern that all cells must match. The first form that fits wins.
Form = tuple[str, str]
_FORMS: Final[dict[Form, str]] = {
    ("long", ""): rf"[-\u2212]?(?:0|[1-9]\d{{0,17}}|[1-8]\d{{18}}|{_UNBROKEN})",
    ("long", "."): r"-?(?:0|[1-9]\d{0,17}|[1-9]\d{0,2}(?:,\d{3}){1,4})",
    ("long", ","): r"-?(?:0|[1-9]\d{0,17}|[1-9]\d{0,2}(?:\.\d{3}){1,4})",
    ("double", "."): _decimal(r"\.", ","),
    ("double", ","): _decimal(",", r"\."),
    ("boolean", ""): r"(?i:true|false)|t|f",  # the letters are PostgreSQL's
    ("date", ""): rf"\d{{4}}([-/.])\d\d\1\d\d|{_DAY}[ -]{_MONTH_NAME}[ -]\d{{4}}",
    ("localdatetime", ""): rf"\d{{4}}([-/])\d\d\1\d\d(?:{_CLOCK})?",
    ("datetime", ""): rf"\d{{4}}-\d\d-\d\d{_CLOCK}(?:Z| UTC| ?[+-]\d\d(?::?\d\d)?)",
    ("date", "dmy"): rf"{_DAY}([./-]){_MONTH}\1\d{{4}}",
    ("date", "mdy"): rf"{_MONTH}([/-]){_DAY}\1\d{{4}}",
    ("localdatetime", "dmy"): rf"{_DAY}([./-]){_MONTH}\1\d{{4}}(?:{_CLOCK}(?: [AP]M)?)?",
    ("localdatetime", "mdy"): rf"{_MONTH}([/-]){_DAY}\1\d{{4}}(?:{_CLOCK}(?: [AP]M)?)?",
}
PATTERNS: Final = {form: re.compile(text, re.ASCII) for form, text in _FORMS.items()}
# Columns of text that can look like numbers or truth values: version 1.10, code 1E5, sex f.
TEXT_NAMES: Final = {
    "double": re.compile(r"(version|release|code|sku)$", re.IGNORECASE),
    "boolean": re.compile(r"(sex|gender)$", re.IGNORECASE),
}


def types_of_text(text: str, reading: TextConventions) -> list[str]:
    """The types whose form a cell has, the narrowest first. ``007`` has none, and stays text."""
    ways = ("", reading.decimal or ".", reading.dates)
    return [kind for (kind, way), form in PATTERNS.items() if way in ways and form.fullmatch(text)]
