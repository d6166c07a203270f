"""Java's ``String.format``, with specifiers such as ``%s``, ``%05d`` and ``%,.2f``.

https://docs.oracle.com/en/java/javase/17/docs/api/java.base/java/util/Formatter.html
"""

import re
from collections.abc import Sequence
from decimal import MAX_PREC, ROUND_HALF_UP, Context, Decimal
from typing import Any, Final

from rayft.graph.library.apoc.support.values import check_chars, text_of

_PLACE: Final = re.compile(
    r"%(?:(?P<index>\d+)\$|(?P<again><))?(?P<flags>[-#+ 0,(]*)(?P<width>\d+)?"
    r"(?:\.(?P<precision>\d+))?(?P<kind>[a-zA-Z%])"
)
_WHOLE = "dxXo"
_REAL = "feEgG"


def formatted(text: str, values: Sequence[Any]) -> str:
    """Fill a format string's specifiers with values, as Java's ``String.format`` does.

    Raises:
        ValueError: a specifier has no value, or one of the wrong type.
    """
    parts: list[str] = []
    at = used = last = 0
    for place in _PLACE.finditer(text):
        parts.append(text[at : place.start()])
        at = place.end()
        kind = place["kind"]
        if kind in "%n":
            parts.append("%" if kind == "%" else "\n")
            continue
        if place["index"]:
            last = int(place["index"])
        elif not place["again"]:
            used += 1
            last = used
        if not 0 < last <= len(values):
            raise ValueError(f"Format specifier '{place[0]}' has no matching value in the list")
        width = int(place["width"] or 0)
        check_chars(width + int(place["precision"] or 0))
        parts.append(_filled(place, values[last - 1], width))
    rest = text[at:]
    if "%" in rest or any("%" in part for part in parts[::2] if part != "%"):
        raise ValueError("UnknownFormatConversionException: Conversion = '%'")
    return "".join((*parts, rest))


def _filled(place: re.Match[str], value: Any, width: int) -> str:
    kind = place["kind"]
    flags = place["flags"]
    precision = None if place["precision"] is None else int(place["precision"])
    if kind in "sS" or value is None:
        found = text_of(value)[:precision]
    elif kind in "bB":
        found = text_of(value if type(value) is bool else True)[:precision]
    elif kind in "cC":
        found = chr(value) if type(value) is int else text_of(value)
    elif kind in _WHOLE and type(value) is int:
        found = _signed(_whole(kind, value, flags), value < 0, flags, width)
    elif kind in _REAL and type(value) is float:
        found = _signed(
            _real(kind, value, 6 if precision is None else precision, flags),
            value < 0,
            flags,
            width,
        )
    else:
        raise ValueError(
            f"the format specifier %{kind} cannot format this value ({kind} != "
            f"{type(value).__name__})"
        )
    found = found.upper() if kind.isupper() else found
    return found.ljust(width) if "-" in flags else found.rjust(width)


def _whole(kind: str, value: int, flags: str) -> str:
    if kind == "d":
        return f"{abs(value):,}" if "," in flags else str(abs(value))
    base = "x" if kind in "xX" else "o"
    prefix = {"x": "0x", "o": "0"}[base] if "#" in flags else ""
    return prefix + format(value & (1 << 64) - 1 if value < 0 else value, base)


def _real(kind: str, value: float, precision: int, flags: str) -> str:
    if value != value or value in (float("inf"), float("-inf")):
        return "NaN" if value != value else "Infinity"
    if kind == "f":
        # Java rounds half up, whereas Python rounds half to even.
        exact = Context(prec=MAX_PREC, rounding=ROUND_HALF_UP)
        digits = exact.quantize(Decimal(repr(abs(value))), Decimal(f"1e-{precision}"))
        return f"{digits:,f}" if "," in flags else f"{digits:f}"
    return format(abs(value), f".{precision}{kind}")


def _signed(digits: str, negative: bool, flags: str, width: int) -> str:
    if negative and digits[:2] not in ("ff", "0x"):
        before, after = ("(", ")") if "(" in flags else ("-", "")
    else:
        before = next((sign for sign in "+ " if sign in flags), "")
        after = ""
    if "0" in flags:
        digits = digits.rjust(width - len(before) - len(after), "0")
    return f"{before}{digits}{after}"
