"""Vectorised comparison: ``= <> < <= > >=``, chains of them, and string predicates.

Typed pairs (numbers, booleans, nodes, relationships, strings) are compared by NumPy or by a tight
loop; everything else pair by pair with ``semantics``. An INT vector is converted to floats for
comparison with a FLOAT vector only if that is exact (up to 2^53), because Cypher compares the
unrounded numbers.

``compare_vectors`` chooses the method by the kinds of the two columns. Stored strings are
dictionary-encoded (``is_coded``), so they can often be compared by their integer codes, or once for
each distinct string (``texts.py``).

A *vector* is one column of a batch of rows, and its ``valid`` mask is false in null rows.
``SCALAR_COMPARISONS`` defines the result for two single values, and every faster method must agree
with it. A *kernel* is an operation on a whole column of strings.
"""

import itertools
import operator as operators
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.expressions.arithmetic import both_valid
from rayft.graph.cypher.expressions.basic import repeat
from rayft.graph.cypher.expressions.texts import (
    for_dictionaries,
    for_each_text,
    is_coded,
    searched,
    text_codes,
    unless_null,
)
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.evaluation import (
    BinaryNode,
    Context,
    bool_vector,
    in_pieces,
    paced,
)
from rayft.graph.storage.cells.heap_texts import TEXT_TESTS
from rayft.graph.values.arrow_texts import (
    KERNEL_ROWS_MIN,
    ArrowTexts,
    is_for_kernels,
    where_present,
)
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.base import NESTED_ROWS_MIN, NestedVector
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX, typed_lists
from rayft.graph.values.nested.structs import StructVector
from rayft.graph.values.references import Work, boxed
from rayft.graph.values.semantics import MIRRORED_OPERATORS, UNORDERED, compare, equals
from rayft.graph.values.temporal.vector import TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_fields import cell_operands, order_keys
from rayft.graph.values.text_vector import TextVector
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, Kind, Vector

EXACT_FLOAT_INT = 2**53

Array = npt.NDArray[Any]
Pair = Callable[[Any, Any], Any]

_PYTHON_OPERATORS: dict[str, Pair] = {
    "=": operators.eq,
    "<>": operators.ne,
    "<": operators.lt,
    "<=": operators.le,
    ">": operators.gt,
    ">=": operators.ge,
}


def _unequal(a: Any, b: Any, work: Work | None = None) -> bool | None:
    equal = equals(a, b, work)
    return None if equal is None else not equal


def _has_strict_order(a: Any, order: int | None, wanted: int) -> bool | None:
    """Evaluate ``<`` or ``>`` from the result ``order`` of a three-way comparison.

    Equal points and equal durations give null.
    """
    if order is None or (order == 0 and isinstance(a, (driver.Point, driver.Duration))):
        return None
    return order == wanted


def _less(a: Any, b: Any, work: Work | None = None) -> bool | None:
    return _has_strict_order(a, compare(a, b, work), -1)


def _less_or_equal(a: Any, b: Any, work: Work | None = None) -> bool | None:
    order = compare(a, b, work)
    return None if order is None else order <= 0


def _greater(a: Any, b: Any, work: Work | None = None) -> bool | None:
    return _has_strict_order(a, compare(a, b, work), 1)


def _greater_or_equal(a: Any, b: Any, work: Work | None = None) -> bool | None:
    order = compare(a, b, work)
    # ``UNORDERED`` is not negative, so it must be excluded separately.
    return None if order is None else 0 <= order != UNORDERED


SCALAR_COMPARISONS: dict[str, Callable[..., bool | None]] = {
    "=": equals,
    "<>": _unequal,
    "<": _less,
    "<=": _less_or_equal,
    ">": _greater,
    ">=": _greater_or_equal,
}
# For two values of one of these types, each comparison gives what Python's operator gives.
COMPARED_AS_IN_PYTHON = frozenset((int, float, str))
_ENTITY_KINDS = (Kind.NODE, Kind.RELATIONSHIP)
# From this number of rows, those with a null are left out before objects are compared.
_SPARSE_ROWS_MIN = 32  # tuning only; tests vary it from 2 to 16


class CompareNode(BinaryNode):
    """Evaluates a comparison, ``left operator right``."""

    operator: str

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        left = self.left.operand(chunk, context)
        right = self.right.operand(chunk, context)
        operator = self.operator
        if is_coded(left) and self.right.constant:
            return self._compare_with_constant(operator, left, right, context)
        if is_coded(right) and self.left.constant:
            return self._compare_with_constant(MIRRORED_OPERATORS[operator], right, left, context)
        if (
            is_coded(left)
            and is_coded(right)
            and chunk.length >= KERNEL_ROWS_MIN
            and not (operator in ("=", "<>") and _have_one_dictionary(left, right))
        ):
            # Replace the strings of both columns by their ranks in a common sort order.
            ranks = for_dictionaries(self, [left, right], kernels.text_ranks, context)
            left, right = ranks or (left, right)
        return compare_vectors(operator, left, right, chunk.length, context)

    def _compare_with_constant(
        self, operator: str, texts: TextVector, constant: Vector, context: Context
    ) -> Vector:
        """Compare a column of dictionary-encoded strings with a constant."""
        constant = constant.slice(0, 1)
        if operator in ("=", "<>") and type(text := constant.data[0]) is str:
            codes = text_codes(self, texts, lambda: [text], context)
            if codes is not None:
                # A string that is not in the dictionary gets -1, which equals no code.
                code = codes[0] if len(codes) else -1
                return unless_null(_PYTHON_OPERATORS[operator](texts.codes, code), texts)
            if (equal := searched(self, "=", texts, text, context)) is not None:
                return equal if operator == "=" else Vector(Kind.BOOL, ~equal.data, equal.valid)

        def compared(some: Vector) -> Vector:
            return compare_vectors(operator, some, constant, len(some), context)

        return for_each_text(self, texts, compared, context)


def compare_vectors(
    operator: str, left: Vector, right: Vector, length: int, context: Context
) -> Vector:
    """The comparison of two vectors, either of which may be a constant of length 1."""
    a_kind = left.kind
    b_kind = right.kind
    if a_kind is b_kind:
        if a_kind is Kind.STRING:
            return _compare_strings(operator, left, right, length)
        # Numbers and booleans, and entities if they are tested for equality, which compares ids.
        if a_kind is not Kind.OBJECT and (a_kind not in _ENTITY_KINDS or operator in ("=", "<>")):
            return _compare_arrays(operator, left, right, length)
        cells = cell_operands(left, right)
        # Both sides hold dates or times of one type. Durations are left to the scalar comparison.
        if cells and cells[0].type is cells[1].type is not TemporalType.DURATION:
            return _compare_temporals(operator, *cells)
        if operator in ("=", "<>") and (equal := _nested_equal(left, right, length, context)):
            return equal if operator == "=" else Vector(Kind.BOOL, ~equal.data, equal.valid)
    elif (a_kind, b_kind) in ((Kind.INT, Kind.FLOAT), (Kind.FLOAT, Kind.INT)):
        integers = left.data if a_kind is Kind.INT else right.data
        exact = (integers <= EXACT_FLOAT_INT) & (integers >= -EXACT_FLOAT_INT)
        if exact.all():
            return _compare_arrays(operator, left, right, length)
    if length >= _SPARSE_ROWS_MIN and (_begins_with_null(left) or _begins_with_null(right)):
        return _without_nulls(operator, left, right, length, context)
    return _pair_by_pair(operator, left, right, length, context)


def _begins_with_null(vector: Vector) -> bool:
    """A quick test for a column of objects that is probably sparse, as a rare property's is."""
    return type(vector) is Vector and vector.kind is Kind.OBJECT and vector.data[0] is None


def _without_nulls(
    operator: str, left: Vector, right: Vector, length: int, context: Context
) -> Vector:
    """Compare only the rows in which neither value is null. All others give null."""
    rows = np.flatnonzero(np.broadcast_to(~(left.null_mask() | right.null_mask()), length))
    truths = np.zeros(length, dtype=np.bool_)
    valid = np.zeros(length, dtype=np.bool_)
    if len(rows):
        left, right = (side if len(side) == 1 else side.take(rows) for side in (left, right))
        compared = _pair_by_pair(operator, left, right, len(rows), context)
        truths[rows] = compared.data
        valid[rows] = ~compared.null_mask()
    return Vector(Kind.BOOL, truths, valid)


def _pair_by_pair(
    operator: str, left: Vector, right: Vector, length: int, context: Context
) -> Vector:
    """Compare the values of each row as Python objects."""
    scalar = SCALAR_COMPARISONS[operator]
    pairs = zip(boxed(left, length), boxed(right, length), strict=True)
    if left.kind is right.kind:  # both may be lists or maps
        check = context.deadline_check
        return bool_vector([scalar(a, b, Work(check)) for a, b in paced(pairs, context)])
    return bool_vector([scalar(a, b) for a, b in paced(pairs, context)])


def junction(truths: Sequence[Vector], *, conjunction: bool) -> Vector:
    """Combine BOOL vectors with AND (if ``conjunction``) or OR, in three-valued logic."""
    nulls = np.array([truth.null_mask() for truth in truths])
    # A false operand decides AND, and a true one decides OR. An undecided row is null if it has a
    # null operand.
    decided = ((np.array([truth.data for truth in truths]) != conjunction) & ~nulls).any(axis=0)
    valid = decided | ~nulls.any(axis=0) if nulls.any() else None
    return Vector(Kind.BOOL, decided != conjunction, valid)


def _nested_equal(left: Vector, right: Vector, length: int, context: Context) -> Vector | None:
    """Compare two columns of lists or maps for equality; None if that cannot be vectorized."""
    if not isinstance(left, NestedVector):
        left, right = right, left
    if not isinstance(left, NestedVector) or length < NESTED_ROWS_MIN:
        return None
    # Convert Python lists or maps to the columnar form of ``left``, if they fit it.
    right = (left.adopted(right) or right) if type(right) is Vector else right
    left = repeat(left, length)
    right = repeat(right, length)
    present = ~(left.null_mask() | right.null_mask())
    if isinstance(left, StructVector) and left.has_shape_of(right):
        pairs = zip(left.fields, right.fields, strict=True)
        fields = [compare_vectors("=", a, b, length, context) for a, b in pairs]
        return junction(fields, conjunction=True).with_nulls(present)
    left_lists = typed_lists(left)
    right_lists = typed_lists(right)
    if left_lists is None or right_lists is None:
        return None
    # Only lists of equal length can be equal. ``unknown`` marks the rows in which comparing two
    # elements gave null.
    equal = left_lists.sizes == right_lists.sizes
    unknown = np.zeros(length, np.bool_)
    # Long lists usually differ early, and only the scalar comparison can stop there.
    if left_lists.sizes[equal].sum() > COPIED_ELEMENTS_MAX:
        return None
    sides = [
        side.with_nulls(equal).pieces(itertools.repeat(CHUNK_ROWS))
        for side in (left_lists, right_lists)
    ]
    for (rows, a), (_, b) in zip(*sides, strict=True):
        context.deadline_check()
        same = compare_vectors("=", a, b, len(rows), context)
        nulls = same.null_mask()
        equal[rows[~same.data & ~nulls]] = False
        unknown[rows[nulls]] = True
    return Vector(Kind.BOOL, equal, present & ~(equal & unknown))


def _compare_arrays(operator: str, left: Vector, right: Vector, length: int) -> Vector:
    data: Array = _PYTHON_OPERATORS[operator](left.data, right.data)
    if len(data) != length:
        data = np.repeat(data, length)
    return Vector(Kind.BOOL, data, both_valid(left, right, length))


def _compare_temporals(operator: str, left: TemporalVector, right: TemporalVector) -> Vector:
    """Compare temporal values of one type, by the first of their sort keys that differs."""
    (a, b), *others = zip(order_keys(left, [right]), order_keys(right, [left]), strict=True)
    order = a - b
    for a, b in others:
        order = np.where(order == 0, a - b, order)
    nulls = left.null_mask() | right.null_mask()
    return Vector(Kind.BOOL, _PYTHON_OPERATORS[operator](order, 0), ~nulls if nulls.any() else None)


def _have_one_dictionary(left: TextVector, right: TextVector) -> bool:
    """Whether two strings of these columns are equal exactly if their codes are."""
    return left.dictionary == right.dictionary and left.dictionary.is_distinct


def _compare_strings(operator: str, left: Vector, right: Vector, length: int) -> Vector:
    python = _PYTHON_OPERATORS[operator]
    is_equality = operator in ("=", "<>")
    if is_equality and is_coded(left) and is_coded(right) and _have_one_dictionary(left, right):
        # The code 0 means null.
        valid = (left.codes != 0) & (right.codes != 0)
        return Vector(Kind.BOOL, python(left.codes, right.codes), None if valid.all() else valid)
    has_objects = any(type(side) is Vector and len(side) > 1 for side in (left, right))
    suits_kernel = not has_objects and (is_for_kernels(left) or is_for_kernels(right))
    if suits_kernel and (
        result := where_present([left, right], partial(kernels.compared_texts, operator))
    ):
        return result
    missing = left.null_mask() | right.null_mask()
    present = ~missing if missing.any() else None
    sides = left.data, right.data
    if present is not None and not is_equality:  # null has no order
        sides = np.where(present, left.data, ""), np.where(present, right.data, "")
    # On object arrays NumPy compares with Python's own operator, in C.
    return repeat(Vector(Kind.BOOL, python(*sides), present), length)


STRING_TESTS = {operator: test for operator, test in TEXT_TESTS.items() if operator != "="}


class StringPredicateNode(BinaryNode):
    """``STARTS WITH``, ``ENDS WITH``, ``CONTAINS``: null unless both operands are strings."""

    operator: str

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        subject = self.left.operand(chunk, context)
        pattern = self.right.operand(chunk, context)
        suits_kernel = len(pattern) >= KERNEL_ROWS_MIN or (
            self.right.constant and type(subject) is ArrowTexts and is_for_kernels(subject)
        )
        if suits_kernel and (
            result := kernels.called(self.operator.lower(), context, [subject, pattern], node=self)
        ):
            return result
        if not is_coded(subject) or not self.right.constant:
            return self._test_each_row(subject, pattern, chunk.length, context)
        pattern = pattern.slice(0, 1)
        if type(text := pattern.data[0]) is not str:
            return Vector.nulls(Kind.BOOL, chunk.length)
        # Dictionary-encoded strings and a constant pattern: search the stored bytes, or else test
        # each distinct string once.
        if (result := searched(self, self.operator, subject, text, context)) is not None:
            return result
        return for_each_text(
            self,
            subject,
            lambda some: self._test_each_row(some, pattern, len(some), context),
            context,
        )

    def _test_each_row(
        self, subject: Vector, pattern: Vector, length: int, context: Context
    ) -> Vector:
        test = STRING_TESTS[self.operator]
        pairs = zip(boxed(subject, length), boxed(pattern, length), strict=True)
        return bool_vector(
            [
                test(a, b) if a.__class__ is str and b.__class__ is str else None
                for piece in in_pieces(pairs, context)
                for a, b in piece
            ]
        )
