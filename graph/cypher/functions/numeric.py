"""Numeric, logarithmic and trigonometric functions.

They follow IEEE 754, so an argument outside the domain gives NaN instead of an error, as in
``log(-1)``.

Each decorator declares a Cypher function, and ``definition.py`` explains its options. The decorated
function handles one value. ``vector`` names a form for a whole column, which must give the same
results to the last bit, or return None to have the column done row by row.
"""

import decimal
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    VectorImplementation,
    argument_error,
    expect_number,
    expect_string,
    expect_whole,
    of_column,
)
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.value_arithmetic import INT_MIN, check_int
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Kind, Vector

FAMILY = Family("Numeric")


FloatArray = npt.NDArray[np.float64]


def _abs_vector(context: Context, vector: Vector) -> Vector | None:
    if vector.kind is Kind.INT and (vector.data == INT_MIN).any():
        return None
    return Vector(vector.kind, np.abs(vector.data), vector.valid)


@FAMILY.add(
    "abs(input :: INTEGER | FLOAT) :: INTEGER | FLOAT",
    "The absolute value.",
    vector=of_column(_abs_vector, Kind.INT, Kind.FLOAT),
)
def absolute(value: Any) -> float:
    number = abs(expect_number("abs", value))
    return check_int(number) if isinstance(number, int) else number


def _by_numpy(
    function: Callable[[FloatArray], npt.NDArray[Any]], kind: Kind
) -> VectorImplementation:
    """Vectorize a function for which NumPy and the C library give identical results."""

    def vector(context: Context, column: Vector) -> Vector | None:
        with np.errstate(all="ignore"):
            return Vector(kind, function(column.data.astype(np.float64)), column.valid)

    return of_column(vector, Kind.INT, Kind.FLOAT)


def _by_c_library(function: Callable[[float], float]) -> VectorImplementation:
    """Vectorize a C library function. The result is None if the function rejects any input."""

    def vector(context: Context, column: Vector) -> Vector | None:
        numbers = np.where(column.null_mask(), 1.0, column.data).tolist()
        try:
            results = np.fromiter(map(function, numbers), np.float64, len(numbers))
        except ValueError, OverflowError:
            return None
        return Vector(Kind.FLOAT, results, column.valid)

    return of_column(vector, Kind.INT, Kind.FLOAT)


def _signs(data: FloatArray) -> npt.NDArray[Any]:
    return (data > 0).astype(np.int64) - (data < 0)


@FAMILY.add(
    "sign(input :: INTEGER | FLOAT) :: INTEGER",
    "-1, 0 or 1: whether a number is negative, zero or positive.",
    vector=_by_numpy(_signs, Kind.INT),
)
def sign(value: Any) -> int:
    number = expect_number("sign", value)
    return (number > 0) - (number < 0)


@FAMILY.add(
    "ceil(input :: FLOAT) :: FLOAT",
    "Rounds a number up to a whole number.",
    aliases=["ceiling"],
    vector=_by_numpy(np.ceil, Kind.FLOAT),
)
def ceil(value: Any) -> float:
    number = float(expect_number("ceil", value))
    # A zero keeps the sign of the number, as in Java and NumPy.
    return math.copysign(math.ceil(number), number) if math.isfinite(number) else number


@FAMILY.add(
    "floor(input :: FLOAT) :: FLOAT",
    "Rounds a number down to a whole number.",
    vector=_by_numpy(np.floor, Kind.FLOAT),
)
def floor(value: Any) -> float:
    number = float(expect_number("floor", value))
    return math.copysign(math.floor(number), number) if math.isfinite(number) else number


ROUNDINGS = {
    "UP": decimal.ROUND_UP,
    "DOWN": decimal.ROUND_DOWN,
    "CEILING": decimal.ROUND_CEILING,
    "FLOOR": decimal.ROUND_FLOOR,
    "HALF_UP": decimal.ROUND_HALF_UP,
    "HALF_DOWN": decimal.ROUND_HALF_DOWN,
    "HALF_EVEN": decimal.ROUND_HALF_EVEN,
}
PRECISION_MAX = 400  # a double has no digits beyond this many decimal places
_DIGITS_KEPT = 15  # the decimal digits that survive a round trip through a float


def _rounded_half_up(numbers: Any) -> Any:
    lower = np.floor(numbers)
    return lower + (numbers - lower >= 0.5)


def _round_vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    if len(arguments) == 1:
        return _by_numpy(_rounded_half_up, Kind.FLOAT)(context, arguments, length)
    column = arguments[0]
    digits = boxed(arguments[1])[0] if len(arguments[1]) == 1 else None
    if len(arguments) > 2 or type(digits) is not int or not 0 < digits < _DIGITS_KEPT:
        return None
    # Larger numbers have too few decimal places left in a float to be rounded in this way.
    bound = 10.0 ** (_DIGITS_KEPT - 1 - digits)
    if column.kind is not Kind.FLOAT or not (np.abs(column.data) < bound).all():
        return None
    return _by_numpy(partial(_rounded_to, 10.0**digits), Kind.FLOAT)(context, [column], length)


def _rounded_to(scale: float, numbers: FloatArray) -> Any:
    """Round a column to a precision, as if each number were its shortest decimal form.

    For example, 2.675 rounds up to 2.68, although the float is slightly less than 2.675. To get
    this result, each number is compared with the float nearest to the halfway point.
    """
    lower = np.floor(np.abs(numbers) * scale)
    whole = lower + (np.abs(numbers) >= (lower + 0.5) / scale)
    return np.copysign(whole / scale, numbers) + 0.0


@FAMILY.add(
    "round(value :: FLOAT, precision = 0 :: INTEGER | FLOAT, mode = HALF_UP :: STRING) :: FLOAT",
    "A number rounded to a given precision. Modes: UP, DOWN, CEILING, FLOOR, HALF_UP, HALF_DOWN, "
    "HALF_EVEN.",
    vector=_round_vector,
)
def round_number(value: Any, precision: Any = 0, mode: Any = None) -> float:
    """Round a number to ``precision`` decimal places.

    Without a ``mode``, ties round up at precision 0 (-1.5 gives -1.0), and otherwise away from
    zero.
    """
    number = float(expect_number("round", value))
    digits = expect_whole("round", precision)
    name = "HALF_UP" if mode is None else expect_string("round", mode).upper()
    if name not in ROUNDINGS:
        raise argument_error(
            "round",
            f"unknown mode; the valid ones are {', '.join(ROUNDINGS)}.",
            gql.UNKNOWN_ROUNDING_MODE,
        )
    if digits < 0:
        raise argument_error(
            "round", "the precision must not be negative.", gql.ARGUMENT_OUT_OF_RANGE
        )
    if not math.isfinite(number):
        return number
    if mode is None and digits == 0:
        lower = math.floor(number)
        return float(lower if number - lower < 0.5 else lower + 1)
    with decimal.localcontext() as settings:
        settings.prec = 2 * PRECISION_MAX
        unit = decimal.Decimal(1).scaleb(-min(digits, PRECISION_MAX))
        rounded = decimal.Decimal(repr(number)).quantize(unit, rounding=ROUNDINGS[name])
        return float(rounded) + 0.0  # adding 0.0 turns -0.0 into 0.0


@FAMILY.add(
    "isNaN(input :: INTEGER | FLOAT) :: BOOLEAN",
    "Whether a number is NaN.",
    vector=_by_numpy(np.isnan, Kind.BOOL),
)
def is_nan(value: Any) -> bool:
    number = expect_number("isNaN", value)
    return number != number


@FAMILY.add(
    "pi() :: FLOAT",
    "The ratio of a circle's circumference to its diameter.",
    category="Trigonometric",
)
def pi() -> float:
    return math.pi


@FAMILY.add("e() :: FLOAT", "The base of the natural logarithm.", category="Logarithmic")
def euler() -> float:
    return math.e


@FAMILY.add(
    "sqrt(input :: FLOAT) :: FLOAT",
    "The square root.",
    category="Logarithmic",
    vector=_by_numpy(np.sqrt, Kind.FLOAT),
)
def sqrt(value: Any) -> float:
    number = expect_number("sqrt", value)
    return math.sqrt(number) if number >= 0 else math.nan


def _logarithm(name: str, function: Callable[[float], float]) -> Callable[[Any], float]:
    def logarithm(value: Any) -> float:
        number = expect_number(name, value)
        if number > 0:
            return function(number)
        return -math.inf if number == 0 else math.nan

    return logarithm


FAMILY.add(
    "log(input :: FLOAT) :: FLOAT",
    "The natural logarithm.",
    category="Logarithmic",
    aliases=["ln"],
    vector=_by_c_library(math.log),
    kernel="ln",
)(_logarithm("log", math.log))
FAMILY.add(
    "log10(input :: FLOAT) :: FLOAT",
    "The logarithm to the base of 10.",
    category="Logarithmic",
    vector=_by_c_library(math.log10),
    kernel="log10",
)(_logarithm("log10", math.log10))


@FAMILY.add(
    "exp(input :: FLOAT) :: FLOAT",
    "e to the power of a number.",
    category="Logarithmic",
    vector=_by_c_library(math.exp),
    kernel="exp",
)
def exp(value: Any) -> float:
    return _without_errors("exp", math.exp, value)


def _without_errors(name: str, function: Callable[[float], float], value: Any) -> float:
    """Call a function of ``math``, and return NaN or an infinity where it would raise an error."""
    number = float(expect_number(name, value))
    try:
        return function(number)
    except ValueError:
        return math.nan
    except OverflowError:
        return math.copysign(math.inf, number)


def _haversine(angle: float) -> float:
    return (1 - math.cos(angle)) / 2


def _cotangent(angle: float) -> float:
    tangent = math.tan(angle)
    return 1 / tangent if tangent else math.copysign(math.inf, tangent)


# Beyond this argument, coth rounds to 1, and cosh and sinh eventually overflow.
_COTH_IS_1 = 20.0


def _hyperbolic_cotangent(x: float) -> float:
    if abs(x) > _COTH_IS_1:
        return math.copysign(1.0, x)
    return math.cosh(x) / math.sinh(x) if x else math.nan


def _hyperbolic_cosine(number: float) -> float:
    try:
        return math.cosh(number)
    except OverflowError:
        return math.inf  # cosh is positive for either sign of the argument


def _add_trigonometric(name: str, function: Callable[[float], float], text: str) -> None:
    FAMILY.add(
        f"{name}(input :: FLOAT) :: FLOAT",
        text,
        category="Trigonometric",
        vector=_by_c_library(function),
        kernel=name if name in ("sin", "cos", "tan") else "",
    )(lambda value: _without_errors(name, function, value))


_add_trigonometric("sin", math.sin, "The sine of an angle in radians.")
_add_trigonometric("cos", math.cos, "The cosine of an angle in radians.")
_add_trigonometric("tan", math.tan, "The tangent of an angle in radians.")
_add_trigonometric("cot", _cotangent, "The cotangent of an angle in radians.")
_add_trigonometric("coth", _hyperbolic_cotangent, "The hyperbolic cotangent.")
_add_trigonometric("asin", math.asin, "The angle in radians that has this sine.")
_add_trigonometric("acos", math.acos, "The angle in radians that has this cosine.")
_add_trigonometric("atan", math.atan, "The angle in radians that has this tangent.")
_add_trigonometric("sinh", math.sinh, "The hyperbolic sine.")
_add_trigonometric("cosh", _hyperbolic_cosine, "The hyperbolic cosine.")
_add_trigonometric("tanh", math.tanh, "The hyperbolic tangent.")
_add_trigonometric("degrees", math.degrees, "Radians as degrees.")
_add_trigonometric("radians", math.radians, "Degrees as radians.")
_add_trigonometric("haversin", _haversine, "Half the versine of an angle in radians.")


@FAMILY.add(
    "atan2(y :: FLOAT, x :: FLOAT) :: FLOAT",
    "The angle in radians between the x axis and the point (x, y).",
    category="Trigonometric",
)
def atan2(y: Any, x: Any) -> float:
    return math.atan2(expect_number("atan2", y), expect_number("atan2", x))
