"""Arithmetic on single values: ``+ - * / % ^`` and the signs, with Cypher's rules.

Integers have 64 bits and overflow is an error; integer division truncates toward zero and a zero
divisor is an error; floats follow IEEE 754, so they never fail; ``^`` always gives a float. ``+``
also joins strings (with numbers too) and lists, and moves dates by durations. Null in, null out.
The vectorised forms in ``arithmetic.py`` agree with these and fall back to them wherever
an error is possible, so that messages come from one place.
"""

import math
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, CypherTypeError, too_large
from rayft.graph.values import semantics
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal import arithmetic
from rayft.graph.values.temporal.values import NANOS_PER_DAY, temporal_text

ARITHMETIC_ERROR = "Neo.ClientError.Statement.ArithmeticError"
INT_MIN = -(2**63)
INT_MAX = 2**63 - 1
# Size limits for one value: `reduce(s = 'a', i IN range(1, 60) | s + s)` would end the process.
STRING_CHARS_MAX = 64 * 1024 * 1024
LIST_ELEMENTS_MAX = 10_000_000


def check_int(value: int) -> int:
    """``value`` if it fits 64 bits.

    Raises:
        CypherArgumentError: with the code ArithmeticError.
    """
    if INT_MIN <= value <= INT_MAX:
        return value
    raise CypherArgumentError(
        "integer overflow: the result does not fit a 64-bit integer",
        code=ARITHMETIC_ERROR,
        diagnostics=gql.OVERFLOW,
    )


def float_text(value: float) -> str:
    """Format a float as Cypher does: ``1.0``, ``1.0E10``, ``NaN``, ``Infinity``."""
    if value != value:
        return "NaN"
    if value in (math.inf, -math.inf):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)  # it has no exponent in this range
    exact = Decimal(repr(value))
    digits = "".join(map(str, exact.as_tuple().digits)).rstrip("0")
    return f"{'-' if value < 0 else ''}{digits[0]}.{digits[1:] or '0'}E{exact.adjusted()}"


def number_text(value: float) -> str:
    """Format a number for ``toString`` and string concatenation."""
    return float_text(value) if isinstance(value, float) else str(value)


def _is_number(value: Any) -> bool:
    cls = type(value)
    return cls is int or cls is float


def _mismatch(verb: str, a: Any, b: Any) -> CypherTypeError:
    return CypherTypeError(
        f"Cannot {verb} {semantics.type_name(a)} and {semantics.type_name(b)}: "
        "convert one of the operands first."
    )


# Compared by exact type, because Duration and Point are subclasses of tuple.
_LISTS = (list, tuple)


def _add(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if _is_number(a) and _is_number(b):
        total = a + b
        return check_int(total) if type(total) is int else total
    if type(a) in _LISTS or type(b) in _LISTS:
        return _append(a, b)
    if isinstance(a, str) or isinstance(b, str):
        return _join(a, b)
    if isinstance(b, driver.Duration) and semantics.is_temporal(a):
        return arithmetic.plus(a, b)
    if isinstance(a, driver.Duration) and semantics.is_temporal(b):
        return arithmetic.plus(b, a)
    if isinstance(a, dict) and isinstance(b, dict):
        return {**a, **b}
    raise _mismatch("add", a, b)


def _join(a: Any, b: Any) -> str:
    if (left := simple_text(a)) is None or (right := simple_text(b)) is None:
        raise _mismatch("add", a, b)
    if len(left) + len(right) > STRING_CHARS_MAX:
        raise too_large(f"A string may hold at most {STRING_CHARS_MAX} characters.")
    return left + right


def simple_text(value: Any) -> str | None:
    """A string, boolean, number, temporal value or point as text; ``None`` for any other."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        return number_text(value)
    if semantics.is_temporal(value):
        return temporal_text(value)
    if isinstance(value, driver.Point):
        axes = ", ".join(f"{axis}: {number_text(c)}" for axis, c in zip("xyz", value, strict=False))
        return f"point({{{axes}, crs: '{semantics.crs_name(value)}'}})"
    return None


def _append(a: Any, b: Any) -> list[Any]:
    left = list(a) if type(a) is list or type(a) is tuple else [a]
    right = b if type(b) is list or type(b) is tuple else [b]
    if len(left) + len(right) > LIST_ELEMENTS_MAX:
        raise too_large(f"A list may hold at most {LIST_ELEMENTS_MAX} elements.")
    left.extend(right)
    return left


def _concatenate(a: Any, b: Any) -> Any:
    """``a || b``: two strings or two lists; unlike ``+`` it converts nothing."""
    if a is None or b is None:
        return None
    if isinstance(a, str) and isinstance(b, str):
        return _join(a, b)
    if type(a) in (list, tuple) and type(b) in (list, tuple):
        return _append(a, b)
    raise _mismatch("concatenate", a, b)


def _time_between(a: Any, b: Any) -> driver.Duration:
    """Return ``a - b`` for two temporal values, as a duration in days and seconds."""
    rank = semantics.rank_of(a)
    distance = semantics.instant(rank, a) - semantics.instant(rank, b)
    if rank == semantics.DATE:
        return arithmetic.exact_duration(0, distance, 0)
    days, nanos = divmod(abs(distance), NANOS_PER_DAY)
    later = arithmetic.exact_duration(0, days, nanos)
    return later if distance >= 0 else arithmetic.negative(later)


def _subtract(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if _is_number(a) and _is_number(b):
        difference = a - b
        return check_int(difference) if type(difference) is int else difference
    if isinstance(b, driver.Duration) and semantics.is_temporal(a):
        return arithmetic.plus(a, arithmetic.negative(b))
    if semantics.is_temporal(a) and semantics.rank_of(a) == semantics.rank_of(b):
        return _time_between(a, b)
    raise _mismatch("subtract", a, b)


def _multiply(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if _is_number(a) and _is_number(b):
        product = a * b
        return check_int(product) if type(product) is int else product
    if isinstance(a, driver.Duration) and _is_number(b):
        return arithmetic.times(a, b)
    if isinstance(b, driver.Duration) and _is_number(a):
        return arithmetic.times(b, a)
    raise _mismatch("multiply", a, b)


def divide_floats(a: float, b: float) -> float:
    """IEEE 754 division: zero divisors give infinities or NaN."""
    if b == 0:
        if a == 0 or a != a:
            return math.nan
        return math.copysign(math.inf, a) * math.copysign(1.0, b)
    return a / b


def _zero_divisor() -> CypherArgumentError:
    return CypherArgumentError(
        "/ by zero: the divisor of integers is 0",
        code=ARITHMETIC_ERROR,
        diagnostics=gql.DIVISION_BY_ZERO,
    )


def _divide(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if _is_number(a) and _is_number(b):
        if type(a) is int and type(b) is int:
            if b == 0:
                raise _zero_divisor()
            quotient = abs(a) // abs(b)
            return check_int(quotient if (a < 0) == (b < 0) else -quotient)
        return divide_floats(float(a), float(b))
    if isinstance(a, driver.Duration) and _is_number(b):
        if type(b) is float and (b == 0 or not math.isfinite(b)):
            return arithmetic.times(a, divide_floats(1.0, b))
        if b == 0:
            raise _zero_divisor()
        return arithmetic.times(a, 1 / arithmetic.fraction(b))
    raise _mismatch("divide", a, b)


def _modulo(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if not (_is_number(a) and _is_number(b)):
        raise _mismatch("take the remainder of", a, b)
    if type(a) is int and type(b) is int:
        if b == 0:
            raise _zero_divisor()
        rest = abs(a) % abs(b)
        return rest if a >= 0 else -rest
    if b == 0 or a in (math.inf, -math.inf):
        return math.nan
    return math.fmod(a, b)


def power_floats(a: float, b: float) -> float:
    """IEEE 754 power: never an error, never a complex number."""
    try:
        return math.pow(a, b)
    except OverflowError:
        return -math.inf if a < 0 and b % 2 == 1 else math.inf
    except ValueError:
        if a == 0:
            return math.copysign(math.inf, a) if b % 2 == 1 else math.inf
        return math.nan


def _power(a: Any, b: Any) -> Any:
    if a is None or b is None:
        return None
    if _is_number(a) and _is_number(b):
        return power_floats(float(a), float(b))
    raise _mismatch("raise to a power", a, b)


def negate(value: Any) -> Any:
    """Negate a number or a duration. Null stays null."""
    if value is None:
        return None
    if type(value) is int:
        return check_int(-value)
    if type(value) is float:
        return 0.0 - value  # unlike ``-value``, this does not turn 0.0 into -0.0
    if isinstance(value, driver.Duration):
        return arithmetic.negative(value)
    raise CypherTypeError(f"Cannot negate a {semantics.type_name(value)}: give a number.")


SCALAR_OPERATORS: dict[str, Callable[[Any, Any], Any]] = {
    "+": _add,
    "-": _subtract,
    "*": _multiply,
    "/": _divide,
    "%": _modulo,
    "^": _power,
    "||": _concatenate,
}
