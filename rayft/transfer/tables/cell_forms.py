"""The forms in which text files write numbers, Booleans and dates, as regular expressions.

Arrow matches them with RE2, which has neither back references nor lookahead.

A *form* is a pair of a type and a *convention*, which is the decimal separator or the order of day
and month, or empty if neither matters. For example, ``1,5`` has the form ``("double", ",")``, and
``31.12.2024`` has ``("date", "dmy")``. ``type_guess.py`` tests each column against ``PATTERNS`` to
infer its type. An export uses them to see whether an import would misread a value.
"""

import re
from decimal import Decimal
from typing import Final

from rayft.transfer.typed_text import MONTH_NAMES, TextConventions

_DAY: Final = r"(?:0?[1-9]|[12]\d|3[01])"
_MONTH: Final = r"(?:0?[1-9]|1[0-2])"
_CLOCK: Final = r"[T ]\d\d?:\d\d(?::\d\d(?:\.\d+)?)?"
_TIME: Final = f"(?:{_CLOCK}(?: [AP]M)?)?"
_YEAR: Final = r"\d{4}"
_TWO_DIGITS: Final = r"\d\d"
_MINUS: Final = "[-\u2212]"
_BLANKS: Final = " \u00a0\u202f'\u2019"  # the spaces and apostrophes that separate thousands
# A number whose thousands are separated by any of those but the ordinary space: 1'234'567.
_GROUPED_DIGITS: Final = rf"[1-9]\d{{0,2}}(?:[{_BLANKS[1:]}]\d{{3}}){{1,4}}"


def _any_case(*words: str) -> str:
    spelled = ("".join(f"[{one}{one.upper()}]" for one in word) for word in words)
    return f"(?:{'|'.join(spelled)})"


def _separated(separators: str, *parts: str) -> str:
    """Match the parts with the same one of the separators between them."""
    return f"(?:{'|'.join(f'[{one}]'.join(parts) for one in separators)})"


def _decimal(point: str, comma: str) -> str:
    """Match a float with the decimal separator ``point`` and the thousands separator ``comma``."""
    whole = rf"(?:0|[1-9]\d{{0,17}}|[1-9]\d{{0,2}}(?:{comma}\d{{3}})+|{_GROUPED_DIGITS})"
    # Digits grouped by ordinary spaces count as a number only with a fraction, since "123 456 789"
    # may be a telephone number.
    spaced = rf"[1-9]\d{{0,2}}(?:[{_BLANKS}]\d{{3}})+"
    number = rf"(?:{whole}|(?:{whole}|{spaced})?{point}\d+)"
    return rf"{_MINUS}?(?:{number}(?:[eE][+-]?\d+)?|inf|Infinity|NaN)"


# A form is a (type, convention) pair. ``_FORMS`` maps each form to the pattern that all cells of a
# column must match. The first matching form wins.
Form = tuple[str, str]
_FORMS: Final[dict[Form, str]] = {
    ("long", ""): rf"{_MINUS}?(?:0|[1-9]\d{{0,17}}|[1-8]\d{{18}}|{_GROUPED_DIGITS})",
    ("long", "."): r"-?(?:0|[1-9]\d{0,17}|[1-9]\d{0,2}(?:,\d{3}){1,4})",
    ("long", ","): r"-?(?:0|[1-9]\d{0,17}|[1-9]\d{0,2}(?:\.\d{3}){1,4})",
    ("double", "."): _decimal(r"\.", ","),
    ("double", ","): _decimal(",", r"\."),
    ("boolean", ""): f"{_any_case('true', 'false')}|t|f",  # PostgreSQL writes t and f
    ("date", ""): _separated("-/.", _YEAR, _TWO_DIGITS, _TWO_DIGITS)
    + f"|{_DAY}[ -]{_any_case(*MONTH_NAMES)}[ -]{_YEAR}",
    ("localdatetime", ""): _separated("-/", _YEAR, _TWO_DIGITS, _TWO_DIGITS) + f"(?:{_CLOCK})?",
    ("datetime", ""): rf"\d{{4}}-\d\d-\d\d{_CLOCK}(?:Z| UTC| ?[+-]\d\d(?::?\d\d)?)",
    ("date", "dmy"): _separated("./-", _DAY, _MONTH, _YEAR),
    ("date", "mdy"): _separated("/-", _MONTH, _DAY, _YEAR),
    ("localdatetime", "dmy"): _separated("./-", _DAY, _MONTH, _YEAR) + _TIME,
    ("localdatetime", "mdy"): _separated("/-", _MONTH, _DAY, _YEAR) + _TIME,
}
PATTERNS: Final = {form: re.compile(text, re.ASCII) for form, text in _FORMS.items()}
# The names of columns that stay text although they look like floats or Booleans, such as version
# "1.10", code "1E5" or sex "f".
TEXT_NAMES: Final = {
    "double": re.compile(r"(version|release|code|sku)$", re.IGNORECASE),
    "boolean": re.compile(r"(sex|gender)$", re.IGNORECASE),
}
# The name of a column of ids. The ids 1.1 and 1.10 differ, so neither is a float.
ID_NAME: Final = re.compile(r"(?:^|[\W_])(?i:id)$|[a-z]I[dD]$")
WHOLE_NUMBER: Final = re.compile(r"-?\d+(?:\.0)?")  # pandas writes 12.0 in a column with nulls


def is_named_as_text(name: str, kind: str) -> bool:
    """Whether a column of this name stays text, although its cells look like the type ``kind``."""
    is_id = kind == "double" and ID_NAME.search(name)
    return bool(is_id or (kind in TEXT_NAMES and TEXT_NAMES[kind].search(name)))


def forms_of_text(text: str) -> list[Form]:
    """The forms that match ``text`` under any convention."""
    return [form for form, pattern in PATTERNS.items() if pattern.fullmatch(text)]


def is_rounded(text: str) -> bool:
    """Whether the nearest float differs from a plain number within the digits that it has.

    So a float that was printed with more digits than it needs, as 0.10000000000000001, is exact.
    """
    number = float(text)
    if repr(number) == text or not (exact := Decimal(text)).is_finite():
        return False
    digits = "".join(map(str, exact.as_tuple().digits)).rstrip("0")
    return exact not in (Decimal(repr(number)), Decimal(f"{number:.{max(len(digits) - 1, 0)}e}"))


def types_of_text(text: str, reading: TextConventions) -> list[str]:
    """The types whose pattern matches ``text``, the narrowest first. ``007`` matches none."""
    conventions = ("", reading.decimal or ".", reading.dates)
    return [
        kind
        for (kind, convention), pattern in PATTERNS.items()
        if convention in conventions and pattern.fullmatch(text)
    ]
