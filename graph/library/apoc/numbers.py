"""``apoc.number``, ``apoc.math`` and ``apoc.bitwise``.

These are independent functions that format and parse numbers as Java does, compute with decimal
numbers that are given as strings, and add hyperbolic and bitwise operations. Each decorator
declares a Cypher function by its signature and description (``support/definition.py``).
"""

import math
import re
from collections.abc import Callable
from decimal import ROUND_HALF_EVEN, Context, Decimal, InvalidOperation
from functools import partial
from typing import Any

from rayft.graph.cypher.functions.numeric import ROUNDINGS
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.values import text_of

NUMBERS = Namespace()
_DIGITS_MAX = 1_000
_NUMBER = re.compile(r"\s*[+-]?[\d,]*\.?\d*(?:E[+-]?\d{1,3})?", re.ASCII)
_INT = range(-(1 << 63), 1 << 63)


# ----------------------------------------------------------------------------- text


@NUMBERS.function(
    "apoc.number.format(number :: ANY, pattern = '' :: STRING, language = '' :: STRING) :: STRING",
    "A number with separators, or by a pattern such as #,##0.00.",
)
def write(number: Any, pattern: str | None, language: str | None) -> str | None:
    if type(number) not in (int, float):
        return None
    # Split the pattern: "$#,##0.00%" has the prefix "$", the integer pattern "#,##0", the fraction
    # pattern "00" and the suffix "%". A 0 is a required digit, and a # an optional one.
    before_point, _, after_point = (pattern or "#,##0.###").partition(".")
    prefix, integer_pattern = re.fullmatch(r"([^#0,]*)(.*)", before_point, re.S).groups()  # type: ignore[union-attr]
    fraction_pattern, suffix = re.fullmatch(r"([#0]*)(.*)", after_point, re.S).groups()  # type: ignore[union-attr]
    if not after_point:
        integer_pattern, suffix = re.fullmatch(r"([#0,]*)(.*)", integer_pattern, re.S).groups()  # type: ignore[union-attr]
    if len(fraction_pattern) > _DIGITS_MAX or len(integer_pattern) > _DIGITS_MAX:
        raise ValueError("the pattern is too long.")
    value = Decimal(repr(number)) * (100 if "%" in suffix else 1)
    if not value.is_finite():
        return "NaN" if value.is_nan() else f"{'-' if value < 0 else ''}∞"
    # Round to the pattern's decimals, and drop the zeros that it does not require.
    rounding = Context(prec=_DIGITS_MAX, rounding=ROUND_HALF_EVEN)
    digits = f"{abs(value.quantize(Decimal(1).scaleb(-len(fraction_pattern)), context=rounding)):f}"
    integral, _, fraction = digits.partition(".")
    required_decimals = fraction_pattern.count("0")
    fraction = fraction[:required_decimals] + fraction[required_decimals:].rstrip("0")
    integral = integral.lstrip("0").rjust(integer_pattern.count("0"), "0")
    # The digits after the pattern's last comma give the size of a group.
    if "," in integer_pattern:
        group_size = len(integer_pattern) - integer_pattern.rindex(",") - 1
        integral = (
            re.sub(rf"(?<=\d)(?=(\d{{{group_size}}})+$)", ",", integral) if group_size else integral
        )
    comma, point = _SEPARATORS.get((language or "").lower()[:2], (",", "."))
    shown = integral.replace(",", comma) + (point + fraction if fraction else "")
    sign = "-" if value < 0 and re.search("[1-9]", digits) else ""
    return f"{sign}{prefix}{shown or '0'}{suffix}"


# The thousands separator and the decimal point of the languages that differ from English.
_SEPARATORS = dict.fromkeys(("de", "it", "es", "nl", "pt"), (".", ",")) | {"fr": ("\u202f", ",")}


def _parsed(text: str, language: str | None) -> Decimal | None:
    """Parse the number that a text begins with, or return None if there is none."""
    comma, point = _SEPARATORS.get((language or "").lower()[:2], (",", "."))
    found = _NUMBER.match(text.replace(comma, "").replace(point, "."))
    digits = found[0].replace(",", "").strip() if found else ""
    if not re.search(r"\d", digits) or len(digits) > _DIGITS_MAX:
        return None
    return Decimal(digits)


@NUMBERS.function(
    "apoc.number.parseInt(text :: STRING, pattern = '' :: STRING, language = '' :: STRING) :: "
    "INTEGER",
    "The integer that a text begins with, with or without separators.",
)
def parse_int(text: str, pattern: str | None, language: str | None) -> int | None:
    found = _parsed(text, language)
    return None if found is None else int(found)


@NUMBERS.function(
    "apoc.number.parseFloat(text :: STRING, pattern = '' :: STRING, language = '' :: STRING) :: "
    "FLOAT",
    "The number that a text begins with, with or without separators.",
)
def parse_float(text: str, pattern: str | None, language: str | None) -> float | None:
    found = _parsed(text, language)
    return None if found is None else float(found)


# ----------------------------------------------------------------------------- exact numbers


def _exact(text: Any) -> Decimal:
    try:
        found = Decimal(text_of(text))
    except InvalidOperation:
        raise ValueError(f"`{text}` is not a number.") from None
    if not found.is_finite() or abs(found.adjusted()) > _DIGITS_MAX:
        raise ValueError(f"`{text}` is too large or too small.")
    return found


_WIDE = Context(prec=2 * _DIGITS_MAX)


def _shown(value: Decimal) -> str:
    return f"{value:f}"


def _combined(combine: Callable[..., Decimal], first: str, second: str | None) -> str | None:
    return None if second is None else _shown(combine(_exact(first), _exact(second)))


for _name, _combine, _text in (
    ("add", _WIDE.add, "The sum"),
    ("sub", _WIDE.subtract, "The difference"),
):
    NUMBERS.function(
        f"apoc.number.exact.{_name}(stringA :: STRING, stringB :: STRING) :: STRING",
        f"{_text} of two numbers given as strings, with all their digits.",
    )(partial(_combined, _combine))


def _rounding(name: str | None) -> str:
    found = ROUNDINGS.get((name or "HALF_UP").upper())
    if found is None:
        raise ValueError(f"the rounding `{name}` is not known: use {', '.join(ROUNDINGS)}.")
    return found


def _rounded(value: Decimal, precision: int | None, rounding: str | None) -> str:
    digits = min(precision or 2 * _DIGITS_MAX, 2 * _DIGITS_MAX)
    return _shown(Context(prec=digits, rounding=_rounding(rounding)).plus(value))


@NUMBERS.function(
    "apoc.number.exact.mul(stringA :: STRING, stringB :: STRING, precision = 0 :: INTEGER, "
    "roundingMode = 'HALF_UP' :: STRING) :: STRING",
    "The product of two numbers given as strings, exact or with the given precision.",
)
def multiply(first: str, second: str | None, precision: int, rounding: str) -> str | None:
    if second is None:
        return None
    return _rounded(_WIDE.multiply(_exact(first), _exact(second)), precision, rounding)


@NUMBERS.function(
    "apoc.number.exact.div(stringA :: STRING, stringB :: STRING, precision = 0 :: INTEGER, "
    "roundingMode = 'HALF_UP' :: STRING) :: STRING",
    "The quotient of two numbers given as strings, with the given precision.",
)
def divide(first: str, second: str | None, precision: int, rounding: str) -> str | None:
    if second is None:
        return None
    digits = min(precision or _DIGITS_MAX // 10, _DIGITS_MAX)
    context = Context(prec=digits, rounding=_rounding(rounding))
    return _shown(context.divide(_exact(first), _exact(second)))


@NUMBERS.function(
    "apoc.number.exact.toInteger(string :: STRING, precision = 0 :: INTEGER, "
    "roundingMode = 'HALF_UP' :: STRING) :: INTEGER",
    "Parses a numeric string as an integer.",
)
def to_integer(text: str, precision: int, rounding: str) -> int:
    return int(_exact(text))


@NUMBERS.function(
    "apoc.number.exact.toFloat(string :: STRING, precision = 0 :: INTEGER, "
    "roundingMode = 'HALF_UP' :: STRING) :: FLOAT",
    "Parses a numeric string as a float.",
)
def to_float(text: str, precision: int, rounding: str) -> float:
    return float(_rounded(_exact(text), precision, rounding))


@NUMBERS.function(
    "apoc.number.exact.toExact(number :: INTEGER) :: INTEGER", "The integer that it is given."
)
def to_exact(number: int) -> int:
    return number


_ROMANS = (
    (1000, "M"),
    (900, "CM"),
    (500, "D"),
    (400, "CD"),
    (100, "C"),
    (90, "XC"),
    (50, "L"),
    (40, "XL"),
    (10, "X"),
    (9, "IX"),
    (5, "V"),
    (4, "IV"),
    (1, "I"),
)


@NUMBERS.function(
    "apoc.number.arabicToRoman(number :: ANY) :: STRING", "A number in Roman numerals."
)
def to_roman(number: Any) -> str | None:
    left = int(number) if type(number) in (int, float) else 0
    if not 0 < left < 4000:
        return None
    found = ""
    for value, letters in _ROMANS:
        found += letters * (left // value)
        left %= value
    return found


@NUMBERS.function(
    "apoc.number.romanToArabic(romanNumber :: STRING) :: INTEGER | FLOAT", "Parses Roman numerals."
)
def from_roman(text: str) -> int:
    rest = text.upper()
    found = 0
    for value, letters in _ROMANS:
        while rest.startswith(letters):
            rest = rest[len(letters) :]
            found = found + value
    if rest:
        raise ValueError(f"`{text}` is not a Roman number.")
    return found


# ----------------------------------------------------------------------------- apoc.math


def _of_float(compute: Callable[[float], float]) -> Callable[[float], float]:
    """Wrap a function so that an overflow gives the infinity with the sign of the argument."""

    def safe(value: float) -> float:
        try:
            return compute(value)
        except OverflowError:
            return math.inf if value > 0 else -math.inf
        except ValueError:
            return math.nan

    return safe


_cosh, _sinh, _exp = map(_of_float, (math.cosh, math.sinh, math.exp))


def _tanh(value: float) -> float:
    if abs(value) > 20:
        return math.copysign(1.0, value)
    up = math.exp(value)
    down = math.exp(-value)
    return (up - down) / (up + down)


def _coth(value: float) -> float:
    if abs(value) > 20:
        return math.copysign(1.0, value)
    up = math.exp(value)
    down = math.exp(-value)
    if up == down:
        return 1 / value if value else math.nan
    return (up + down) / (up - down)


for _name, _compute, _text in (
    ("cosh", lambda v: _cosh(abs(v)), "The hyperbolic cosine."),
    ("sinh", math.sinh, "The hyperbolic sine."),
    ("tanh", _tanh, "The hyperbolic tangent."),
    ("coth", _coth, "The hyperbolic cotangent."),
    ("sech", lambda v: 1 / _cosh(abs(v)), "The hyperbolic secant."),
    ("csch", lambda v: 1 / _sinh(v) if v else math.nan, "The hyperbolic cosecant."),
    ("sigmoid", lambda v: 1 / (1 + _exp(-v)), "The sigmoid: 1 / (1 + e^-x)."),
    (
        "sigmoidPrime",
        lambda v: math.exp(-abs(v)) / (1 + math.exp(-abs(v))) ** 2,
        "The derivative of the sigmoid.",
    ),
):
    NUMBERS.function(f"apoc.math.{_name}(value :: FLOAT) :: FLOAT", _text)(_of_float(_compute))

for _bits, _type in ((8, "Byte"), (32, "Int"), (64, "Long")):
    for _end, _bound in (("max", (1 << _bits - 1) - 1), ("min", -(1 << _bits - 1))):
        NUMBERS.function(f"apoc.math.{_end}{_type}() :: INTEGER", f"{_bound}, of {_bits} bits.")(
            lambda _bound=_bound: _bound
        )
NUMBERS.function("apoc.math.maxDouble() :: FLOAT", "The greatest float.")(
    lambda: 1.7976931348623157e308
)
NUMBERS.function("apoc.math.minDouble() :: FLOAT", "The least positive float.")(lambda: 5e-324)


@NUMBERS.function(
    "apoc.bitwise.op(a :: INTEGER, operator :: STRING, b :: INTEGER) :: INTEGER",
    "A bitwise operation: &, |, ^, ~, <<, >>, >>> or and, or, xor, not.",
)
def bitwise(a: int, operator: str | None, b: int | None) -> int | None:
    name = (operator or "").strip()
    name = {"and": "&", "or": "|", "xor": "^", "not": "~"}.get(name.lower(), name)
    name = {"left shift": "<<", "right shift": ">>", "right shift unsigned": ">>>"}.get(name, name)
    if name == "~":
        return ~a
    if operator is None or b is None:
        return None
    # As in Java, only six bits of a shift count, and the result wraps around at 64 bits.
    shift = b & 63
    mask = (1 << 64) - 1
    results: dict[str, Callable[[], int]] = {
        "&": lambda: a & b,
        "|": lambda: a | b,
        "^": lambda: a ^ b,
        "<<": lambda: a << shift & mask,
        ">>": lambda: a >> shift,
        ">>>": lambda: (a & mask) >> shift,
    }
    if name not in results:
        raise ValueError(f"Invalid bitwise operator: '{operator}'")
    found = results[name]() & mask
    return found - (1 << 64) if found not in _INT else found
