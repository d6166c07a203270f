"""Java's ``String.format``, with specifiers such as ``%s``, ``%05d`` and ``%,.2f``.

https://docs.oracle.com/en/java/javase/17/docs/api/java.base/java/util/Formatter.html
"""

import re
from collections.abc import Sequence
from decimal import MAX_PREC, ROUND_HALF_UP, Context, Decimal
from typing import Any, Final

from rayft.graph.library.apoc.support.values import check_chars, text_of

_SPECIFIER: Final = re.compile(
    r"%(?:(?P<index>\d+)\$|(?P<again><))?(?P<flags>[-#+ 0,(]*)(?P<width>\d+)?"
    r"(?:\.(?P<precision>\d+))?(?P<kind>[a-zA-Z%])"
)
_INTEGER_KINDS = "dxXo"
_FLOAT_KINDS = "feEgG"


def formatted(text: str, values: Sequence[Any]) -> str:
    """Fill a format string's specifiers with values, as Java's ``String.format`` does.

    Raises:
        ValueError: a specifier has no value, or one of the wrong type.
    """
    parts: list[str] = []
    text_position = ordinary_count = value_number = 0
    for specifier in _SPECIFIER.finditer(text):
        parts.append(text[text_position : specifier.start()])
        text_position = specifier.end()
        kind = specifier["kind"]
        if kind in "%n":
            parts.append("%" if kind == "%" else "\n")
            continue
        # Values count from 1. ``%2$s`` names one, ``%<s`` repeats the last, ``%s`` takes the next.
        if specifier["index"]:
            value_number = int(specifier["index"])
        elif not specifier["again"]:
            ordinary_count += 1
            value_number = ordinary_count
        if not 0 < value_number <= len(values):
            raise ValueError(f"Format specifier '{specifier[0]}' has no matching value in the list")
        width = int(specifier["width"] or 0)
        check_chars(width + int(specifier["precision"] or 0))
        parts.append(_format_value(specifier, values[value_number - 1], width))
    rest = text[text_position:]
    # Every second part is literal text, where a % is left only from a malformed specifier.
    if "%" in rest or any("%" in part for part in parts[::2] if part != "%"):
        raise ValueError("UnknownFormatConversionException: Conversion = '%'")
    return "".join((*parts, rest))


def _format_value(specifier: re.Match[str], value: Any, width: int) -> str:
    kind = specifier["kind"]
    flags = specifier["flags"]
    precision = None if specifier["precision"] is None else int(specifier["precision"])
    if kind in "sS" or value is None:
        text = text_of(value)[:precision]
    elif kind in "bB":
        text = text_of(value if type(value) is bool else True)[:precision]
    elif kind in "cC":
        text = chr(value) if type(value) is int else text_of(value)
    elif kind in _INTEGER_KINDS and type(value) is int:
        # Octal and hexadecimal show a negative number in two's complement, without a sign.
        has_minus = value < 0 and kind == "d"
        text = _with_sign(_integer_digits(kind, value, flags), has_minus, flags, width)
    elif kind in _FLOAT_KINDS and type(value) is float:
        text = _with_sign(
            _float_digits(kind, value, 6 if precision is None else precision, flags),
            value < 0,
            flags,
            width,
        )
    else:
        raise ValueError(
            f"the format specifier %{kind} cannot format this value ({kind} != "
            f"{type(value).__name__})"
        )
    text = text.upper() if kind.isupper() else text
    return text.ljust(width) if "-" in flags else text.rjust(width)


def _integer_digits(kind: str, value: int, flags: str) -> str:
    if kind == "d":
        return f"{abs(value):,}" if "," in flags else str(abs(value))
    base = "x" if kind in "xX" else "o"
    prefix = {"x": "0x", "o": "0"}[base] if "#" in flags else ""
    return prefix + format(value & (1 << 64) - 1 if value < 0 else value, base)


def _float_digits(kind: str, value: float, precision: int, flags: str) -> str:
    if value != value or value in (float("inf"), float("-inf")):
        return "NaN" if value != value else "Infinity"
    if kind == "f":
        # Java rounds half up, whereas Python rounds half to even.
        exact = Context(prec=MAX_PREC, rounding=ROUND_HALF_UP)
        digits = exact.quantize(Decimal(repr(abs(value))), Decimal(f"1e-{precision}"))
        return f"{digits:,f}" if "," in flags else f"{digits:f}"
    return format(abs(value), f".{precision}{kind}")


def _with_sign(digits: str, negative: bool, flags: str, width: int) -> str:
    """Add the sign or the parentheses that the flags ask for, and pad with zeros."""
    if negative:
        before, after = ("(", ")") if "(" in flags else ("-", "")
    else:
        before = next((sign for sign in "+ " if sign in flags), "")
        after = ""
    if "0" in flags:
        digits = digits.rjust(width - len(before) - len(after), "0")
    return f"{before}{digits}{after}"
