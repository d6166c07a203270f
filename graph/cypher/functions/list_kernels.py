"""Computes list functions, such as sums, extremes and sorting, for a whole column of lists.

These vectorized forms (*kernels*, see ``kernels.py``) work on one flat array with the elements of
all lists. For example, the column ``[1, 2], [], [3]`` has the sizes ``2, 0, 1`` and the elements
``1, 2, 3``. A kernel returns None for a column that it does not handle.
"""

from typing import Any

import numpy as np
from pyarrow import compute

from rayft.graph.cypher.runtime.evaluation import Context, counted_lists
from rayft.graph.values import arrow_texts
from rayft.graph.values.arrays import stable_order
from rayft.graph.values.arrow_texts import from_sizes, scalar, text_array, to_vector
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX, typed_lists
from rayft.graph.values.nested.lists import ListVector, object_lists
from rayft.graph.values.vector import IntArray, Kind, Vector

# Integers whose sum stays below this are added without rounding, as floats too.
_EXACT_MAX = 2**53
# Floats are added position by position, which pays if a step adds this many on average.
_ADDED_PER_STEP_MIN = 32  # tuning only; tests vary it from 0 to 2


def _flat(column: Vector, *kinds: Kind) -> tuple[IntArray, Vector] | None:
    """The lists' sizes and elements. Those must be of one of ``kinds``, and not null or NaN."""
    has_objects = type(column) is Vector and column.kind is Kind.OBJECT
    lists = object_lists(column.data) if has_objects else typed_lists(column)
    if lists is None or not 0 < lists.sizes.sum() <= 4 * COPIED_ELEMENTS_MAX:
        return None
    elements = lists.elements()
    if elements.kind not in kinds or elements.null_mask().any():
        return None
    has_nan = elements.kind is Kind.FLOAT and np.isnan(elements.data).any()
    return None if has_nan else (lists.sizes, elements)


def _reduced(operation: np.ufunc, sizes: IntArray, elements: Vector) -> Vector:
    """Reduce each list. An empty one gives null."""
    is_filled = sizes > 0
    results = np.zeros(len(sizes), elements.data.dtype)
    results[is_filled] = operation.reduceat(elements.data, (sizes.cumsum() - sizes)[is_filled])
    return Vector(elements.kind, results, None if is_filled.all() else is_filled)


def _exact_sums(sizes: IntArray, elements: Vector) -> Vector | None:
    """Sum each list of integers as a float. Return None unless no sum can need rounding."""
    if elements.kind is not Kind.INT:
        return None
    largest = max(int(elements.data.max()), -int(elements.data.min()))
    if largest * int(sizes.max()) > _EXACT_MAX:
        return None
    totals = _reduced(np.add, sizes, elements)
    return Vector(Kind.FLOAT, totals.data.astype(np.float64), totals.valid)


def sums(context: Context, column: Vector) -> Vector | None:
    """Add each list's numbers as floats, from left to right."""
    if (flat := _flat(column, Kind.INT, Kind.FLOAT)) is None:
        return None
    if (exact := _exact_sums(*flat)) is not None:
        return exact
    sizes, elements = flat
    if sizes.max() * _ADDED_PER_STEP_MIN > len(elements):
        return None
    totals = np.zeros(len(sizes))
    starts = sizes.cumsum() - sizes
    rows = np.arange(len(sizes))
    with np.errstate(all="ignore"):
        for position in range(sizes.max()):
            rows = rows[sizes[rows] > position]
            totals[rows] += elements.data[starts[rows] + position]
    return Vector(Kind.FLOAT, totals, sizes > 0)


def averages(context: Context, column: Vector) -> Vector | None:
    """Average each list of integers. An empty list gives null."""
    if (flat := _flat(column, Kind.INT)) is None or (totals := _exact_sums(*flat)) is None:
        return None
    return Vector(Kind.FLOAT, totals.data / np.maximum(flat[0], 1), totals.valid)


def extremes(operation: np.ufunc, context: Context, column: Vector) -> Vector | None:
    """Find each list's smallest or largest number, as ``operation`` selects."""
    if (flat := _flat(column, Kind.INT, Kind.FLOAT)) is None:
        return None
    numbers = flat[1].data
    # 0.0 and -0.0 are equal, and NumPy may choose either. So give up if -0.0 occurs.
    return None if np.signbit(numbers[numbers == 0]).any() else _reduced(operation, *flat)


def ordered(context: Context, column: Vector) -> Vector | None:
    """Sort each list of integers in ascending order."""
    if (flat := _flat(column, Kind.INT)) is None:
        return None
    sizes, elements = flat
    order = stable_order([np.arange(len(sizes)).repeat(sizes), elements.data])
    return counted_lists(ListVector.of_elements(sizes, elements.take(order)), context)


def without_repeats(context: Context, column: Vector) -> Vector | None:
    """Keep the first occurrence of each integer or string in its list."""
    if (flat := _flat(column, Kind.INT, Kind.STRING)) is None:
        return None
    sizes, elements = flat
    if elements.kind is Kind.INT:
        codes = elements.data
    elif (texts := text_array(elements)) is not None:
        codes = texts.dictionary_encode().indices.to_numpy()
    else:
        return None
    owners = np.arange(len(sizes)).repeat(sizes)
    order = stable_order([owners, codes])
    # After sorting by list and value, a repeat directly follows an equal element of its list.
    is_repeat = (np.diff(codes.take(order)) == 0) & (owners[1:] == owners[:-1])
    first_occurrences = np.delete(np.arange(len(owners)), order[1:][is_repeat])
    counts = np.bincount(owners.take(first_occurrences), minlength=len(sizes))
    return counted_lists(ListVector.of_elements(counts, elements.take(first_occurrences)), context)


def joined(context: Context, column: Vector, delimiter: Any) -> Vector | None:
    """Join the strings of each list with a delimiter that is the same for all rows."""
    if type(delimiter) is not str or (flat := _flat(column, Kind.STRING)) is None:
        return None
    sizes, elements = flat
    texts = text_array(elements)
    if texts is None or len(delimiter) * len(texts) > arrow_texts.KERNEL_BYTES_MAX:
        return None
    joined_texts = compute.binary_join(from_sizes(sizes, texts), scalar(delimiter))
    context.budget.expect(joined_texts.nbytes)
    return to_vector(joined_texts)
