"""Vectorised arithmetic on INT and FLOAT vectors, and concatenation of short strings.

A kernel returns ``None`` if an integer might overflow or a divisor is zero, even in a null row. The
whole chunk then goes through the scalar operators of ``value_arithmetic.py``, which handle nulls
and raise any error. So the fast path's test may have false positives, but no false negatives.
Chunks of a few rows always take the scalar path, because the fixed cost of NumPy calls is larger:
``reduce`` computes one row at a time, however long its list is.

``_apply_operator`` is the main flow. A *vector* is one column of a *chunk*, a batch of rows. Its
``valid`` mask is false in null rows. ``boxed`` converts a vector to Python values, and ``tighten``
converts them back. ``budget.lent_bytes`` counts the memory of large temporary values, and
``without_operands`` releases the operands' share once the result exists.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import add
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.expressions.basic import repeat
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.evaluation import (
    LARGE_VALUE,
    BinaryNode,
    Compiled,
    Context,
    counted,
    counted_lists,
    without_operands,
)
from rayft.graph.cypher.runtime.value_arithmetic import INT_MIN, SCALAR_OPERATORS, negate
from rayft.graph.errors import CypherTypeError
from rayft.graph.values.arrow_texts import is_for_kernels, where_present
from rayft.graph.values.nested.base import NESTED_ROWS_MIN, NestedVector
from rayft.graph.values.nested.list_operations import as_lists, joined, typed_lists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import boxed, objects, plain_texts, tighten
from rayft.graph.values.temporal.vector_arithmetic import moved
from rayft.graph.values.temporal.vector_fields import cell_operands
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, Chunk, Kind, Vector

# Up to this many rows, a Python loop is faster than NumPy (measured: the break-even is near 6).
_SMALL_ROWS = 4  # tuning only; tests vary it from 0 to 16
# Products whose float estimate stays below this cannot overflow, whatever the rounding.
SAFE_PRODUCT = 2.0**62

Array = npt.NDArray[Any]


def _safe_add(a: Array, b: Array) -> Array | None:
    total = a + b
    # A sum has overflowed if its sign differs from the signs of both operands.
    overflow = ((a ^ total) & (b ^ total)) < 0
    return None if overflow.any() else total


def _safe_subtract(a: Array, b: Array) -> Array | None:
    difference = a - b
    # A difference has overflowed if the operands' signs differ, and its sign is not that of ``a``.
    overflow = ((a ^ b) & (a ^ difference)) < 0
    return None if overflow.any() else difference


def _largest_magnitude(values: Array) -> int:
    return max(int(values.max()), -int(values.min()))


def _safe_multiply(a: Array, b: Array) -> Array | None:
    if _largest_magnitude(a) * _largest_magnitude(b) < SAFE_PRODUCT:
        return np.asarray(a * b)
    estimate = np.abs(a.astype(np.float64) * b.astype(np.float64))
    return None if (estimate >= SAFE_PRODUCT).any() else a * b


def _safe_divide(a: Array, b: Array) -> Array | None:
    # A constant positive divisor and no negative dividend: rounding down is rounding toward zero.
    if len(b) == 1 and b[0] > 0 and a.min() >= 0:
        return np.asarray(a // b[0])
    if (b == 0).any() or (a == INT_MIN).any():
        return None
    quotient = a // b
    # NumPy rounds down, whereas Cypher rounds toward zero.
    quotient += (quotient * b != a) & ((a < 0) != (b < 0))
    return quotient


def _safe_modulo(a: Array, b: Array) -> Array | None:
    if (b == 0).any() or (a == INT_MIN).any():
        return None
    return np.asarray(np.fmod(a, b))


_INT_KERNELS: dict[str, Callable[[Array, Array], Array | None]] = {
    "+": _safe_add,
    "-": _safe_subtract,
    "*": _safe_multiply,
    "/": _safe_divide,
    "%": _safe_modulo,
}
_FLOAT_KERNELS: dict[str, Callable[[Array, Array], Array]] = {
    "+": np.add,
    "-": np.subtract,
    "*": np.multiply,
    "/": np.divide,
    "%": np.fmod,
}
_NUMERIC = (Kind.INT, Kind.FLOAT)
_CONCATENATED_KINDS = {"+": (Kind.STRING, Kind.INT), "||": (Kind.STRING,)}


def both_valid(a: Vector, b: Vector, length: int) -> BoolArray | None:
    """Return the mask of rows in which neither operand is null. None stands for all rows.

    One operand may be a constant of length 1.
    """
    if a.valid is None or b.valid is None:
        valid = a.valid if b.valid is None else b.valid
    else:
        valid = a.valid & b.valid
    return valid if valid is None or len(valid) == length else np.repeat(valid, length)


def _apply_operator(
    operator: str, left: Vector, right: Vector, length: int, context: Context
) -> Vector:
    """Apply an arithmetic operator to two vectors. Either may be a constant of length 1.

    The vectorized forms are tried in turn: for lists, for strings, for numbers, and for temporal
    values plus or minus a duration. If none applies, the scalar operator runs for each row.
    """
    if (isinstance(left, NestedVector) or isinstance(right, NestedVector)) and (
        lists := counted_lists(_concatenate_lists(operator, left, right, length), context)
    ):
        return lists
    if _suits_string_kernel(operator, left, right) and (
        texts := where_present([left, right], partial(kernels.joined_texts, context))
    ):
        return texts
    if length > _SMALL_ROWS:
        is_numeric = left.kind in _NUMERIC and right.kind in _NUMERIC
        vector = (_apply_to_numbers if is_numeric else _concatenate_strings)(
            operator, left, right, length
        )
        if vector is None and operator in ("+", "-") and (cells := cell_operands(left, right)):
            sign = 1 if operator == "+" else -1
            vector = moved(cells[0], cells[1], sign, SCALAR_OPERATORS[operator])
        if vector is not None:
            return vector
    scalar = SCALAR_OPERATORS[operator]
    pairs = zip(boxed(left, length), boxed(right, length), strict=True)
    return tighten(counted((scalar(a, b) for a, b in pairs), context))


def _suits_string_kernel(operator: str, left: Vector, right: Vector) -> bool:
    """Whether this is a concatenation of strings, and a side suits the string kernels."""
    if Kind.STRING not in (left.kind, right.kind):
        return False
    is_joined = operator == "+" or (operator == "||" and left.kind is right.kind)
    return is_joined and (is_for_kernels(left) or is_for_kernels(right))


def _concatenate_lists(
    operator: str, left: Vector, right: Vector, length: int
) -> ListVector | None:
    """Concatenate a column of lists with lists or single elements; None for other operands."""
    if operator not in ("+", "||") or (type(left) is Vector and length < NESTED_ROWS_MIN):
        return None
    sides = repeat(left, length), repeat(right, length)
    typed = list(map(typed_lists, sides))
    # ``+`` needs a list on one side, since it can append an element. ``||`` needs two lists.
    if not (any if operator == "+" else all)(typed):
        return None
    return joined([lists or as_lists(side) for lists, side in zip(typed, sides, strict=True)])


def _concatenate_strings(operator: str, left: Vector, right: Vector, length: int) -> Vector | None:
    """Concatenate strings without nulls, unless a result may exceed ``LARGE_VALUE``."""
    kinds = _CONCATENATED_KINDS.get(operator, ())
    if left.kind not in kinds or right.kind not in kinds:
        return None
    if (
        length >= CODED_ROWS_MIN
        and (coded := _concatenate_coded_strings(left, right, length)) is not None
    ):
        return coded
    firsts = plain_texts(left)
    seconds = plain_texts(right)
    if not firsts or not seconds or max(map(len, firsts)) + max(map(len, seconds)) > LARGE_VALUE:
        return None
    sides = (texts if len(texts) == length else texts * length for texts in (firsts, seconds))
    return objects(list(map(add, *sides)), Kind.STRING)


def _concatenate_coded_strings(left: Vector, right: Vector, length: int) -> Vector | None:
    """Concatenate dictionary-encoded strings, once for each distinct pair of codes.

    Returns None unless each side is a constant or has a small dictionary.
    """
    # Combine each row's two codes into one number, like two digits.
    pairs = np.zeros(length, np.int64)
    possible_pairs = 1
    for side in (left, right):
        if isinstance(side, TextVector):
            width = side.dictionary.code_count
            pairs = pairs * width + side.codes
            possible_pairs = possible_pairs * width
        if 2 * possible_pairs > length or (len(side) > 1 and not isinstance(side, TextVector)):
            return None
    distinct_pairs, places = distinct_codes(pairs)
    # Pick one row for each distinct pair, concatenate those rows, and spread their results.
    rows = np.empty(len(distinct_pairs), np.int64)
    rows[places] = np.arange(length)
    left, right = (side if len(side) == 1 else side.take(rows) for side in (left, right))
    texts = _concatenate_strings("+", left, right, len(rows))
    return None if texts is None else TextList().add(texts).take(places)


def _apply_to_numbers(operator: str, left: Vector, right: Vector, length: int) -> Vector | None:
    """Apply an operator to INT or FLOAT vectors; None if the scalar operators must do it."""
    valid = both_valid(left, right, length)
    if operator in ("||", "^"):
        # The scalar path raises the error of ``||``. It also calls C's power, from which NumPy's
        # differs in the last digit on some machines.
        return None
    with np.errstate(all="ignore"):
        if left.kind is Kind.INT and right.kind is Kind.INT:
            data = _INT_KERNELS[operator](left.data, right.data)
            return None if data is None else Vector(Kind.INT, _broadcast(data, length), valid)
        a = left.data.astype(np.float64, copy=False)
        b = right.data.astype(np.float64, copy=False)
        return Vector(Kind.FLOAT, _broadcast(_FLOAT_KERNELS[operator](a, b), length), valid)


class ArithmeticNode(BinaryNode):
    """Evaluates ``left operator right`` for one of ``+ - * / % ^ ||``."""

    operator: str

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lent = context.budget.lent_bytes
        left = self.left.operand(chunk, context)
        right = self.right.operand(chunk, context)
        lent = context.budget.lent_bytes - lent
        result = _apply_operator(self.operator, left, right, chunk.length, context)
        return without_operands(result, lent, context)


class LongArithmeticNode(Compiled):
    """Evaluates a chain such as ``a + b - c`` from left to right."""

    operands: Sequence[Compiled]
    operators: Sequence[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        budget = context.budget
        lent_before = budget.lent_bytes
        result = self.operands[0].operand(chunk, context)
        for operator, operand in zip(self.operators, self.operands[1:], strict=True):
            right = operand.operand(chunk, context)
            lent = budget.lent_bytes - lent_before
            result = _apply_operator(operator, result, right, chunk.length, context)
            result = without_operands(result, lent, context)
        return result


def _broadcast(data: Array, length: int) -> Array:
    """Repeat the result of two constants, so that there is one for each row."""
    return data if len(data) == length else np.repeat(data, length)


class NegateNode(Compiled):
    """Evaluates ``-operand``."""

    operand_node: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        vector = self.operand_node.evaluate(chunk, context)
        if vector.kind is Kind.FLOAT:
            return Vector(Kind.FLOAT, 0.0 - vector.data, vector.valid)
        if vector.kind is Kind.INT and not (vector.data == INT_MIN).any():
            return Vector(Kind.INT, -vector.data, vector.valid)
        return tighten([negate(value) for value in boxed(vector)])


class PlusNode(Compiled):
    """Evaluates unary plus, which returns its operand after checking that it is a number."""

    operand_node: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        vector = self.operand_node.evaluate(chunk, context)
        if vector.kind not in _NUMERIC:
            for value in boxed(vector):
                if value is not None and type(value) not in (int, float):
                    raise CypherTypeError("Type mismatch: unary + needs a number.")
        return vector
