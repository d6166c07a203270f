"""Vectorized forms of the functions that take or make lists (``values/nested/``).

Each returns None for invalid arguments or too many elements. The caller then works row by row.

A function's declaration names such a form by ``vector=``. It computes all rows of a chunk at once,
on a ``ListVector``: the column ``[1, 2], [], [3]`` has the ``sizes`` ``2, 0, 1`` and the flat
``elements`` ``1, 2, 3``. An argument of length 1 is a constant. ``spans(starts, sizes)``
concatenates ranges of integers, and ``counted_lists`` charges a result's memory to the statement.
"""

import itertools
from collections.abc import Sequence
from itertools import chain

import numpy as np

from rayft.graph.cypher.expressions.basic import repeat
from rayft.graph.cypher.functions.definition import VectorImplementation
from rayft.graph.cypher.runtime.evaluation import Context, counted_lists
from rayft.graph.values.arrays import spans
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX, sliced, typed_lists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import PathVector
from rayft.graph.values.references import boxed
from rayft.graph.values.text_vector import coded_texts
from rayft.graph.values.vector import Kind, Vector

# Below this bound, the difference of two integers fits 64 bits.
_BOUND_MAX = 1 << 61
# The maximum total length of the strings that are split in one batch.
_SPLIT_CHARS_MAX = 1 << 21  # tuning only; tests vary it from 1 to 64
# The memory overhead of each substring.
_PART_BYTES = 64


def element_at(position: int, context: Context, column: Vector) -> Vector | None:
    """The vectorized ``head`` (position 0) or ``last`` (position -1)."""
    lists = typed_lists(column)
    return None if lists is None else lists.at(position)


def path_field(place: int) -> VectorImplementation:
    """The vectorized ``nodes`` (field 0) or ``relationships`` (field 1)."""

    def vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        paths = arguments[0]
        return repeat(paths.field(place), length) if isinstance(paths, PathVector) else None

    return vector


def tails(context: Context, column: Vector) -> Vector | None:
    """The vectorized ``tail``."""
    lists = typed_lists(column)
    return None if lists is None else counted_lists(sliced(lists, 1, lists.sizes), context)


def reversed_lists(context: Context, column: Vector) -> Vector | None:
    """The vectorized ``reverse`` of lists."""
    lists = typed_lists(column)
    if lists is None or lists.sizes.sum() > COPIED_ELEMENTS_MAX:
        return None
    # Count down from the last index of each list: the sizes 2 and 3 give 1, 0, 4, 3, 2.
    elements = lists.elements().take(-spans(1 - lists.sizes.cumsum(), lists.sizes))
    return counted_lists(ListVector.of_elements(lists.sizes, elements, lists.present), context)


def ranges(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    """The vectorized ``range(start, end, step)``. The step is 1 if it is left out."""
    if length < 2 or any(each.kind is not Kind.INT for each in arguments):
        return None
    columns = [repeat(each, length) for each in (*arguments, Vector.constant(1, 1))[:3]]
    present = ~np.logical_or.reduce([each.null_mask() for each in columns])
    starts, ends, steps = bounds = np.where(present, [each.data for each in columns], 1)
    if not steps.all() or bounds.min() < -_BOUND_MAX or bounds.max() > _BOUND_MAX:
        return None
    sizes = ((ends - starts) // steps + 1).clip(0, COPIED_ELEMENTS_MAX + 1)
    if sizes.sum() > COPIED_ELEMENTS_MAX:
        return None
    numbers = spans(np.zeros_like(sizes), sizes) * steps.repeat(sizes) + starts.repeat(sizes)
    valid = None if present.all() else present
    return counted_lists(ListVector.of_elements(sizes, Vector(Kind.INT, numbers), valid), context)


def splits(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    """The vectorized ``split``, for a delimiter that is the same in all rows."""
    column, delimiters = arguments
    if column.kind is not Kind.STRING or len(column) < NESTED_ROWS_MIN or len(delimiters) > 1:
        return None
    nulls = column.null_mask()
    delimiter = boxed(delimiters)[0]
    texts = np.where(nulls, "", column.data).tolist()
    if type(delimiter) is not str or not delimiter or sum(map(len, texts)) > _SPLIT_CHARS_MAX:
        return None
    sizes = 1 + np.fromiter(map(str.count, texts, itertools.repeat(delimiter)), np.int64, length)
    if (total := int(sizes.sum())) > COPIED_ELEMENTS_MAX:
        return None
    context.budget.expect(_PART_BYTES * total)
    # A one-character delimiter allows joining all strings and splitting once. A longer one could
    # then match across the boundary between two strings.
    if len(delimiter) == 1:
        parts = coded_texts(delimiter.join(texts).split(delimiter))
    else:
        parts = coded_texts(
            [*chain.from_iterable(map(str.split, texts, itertools.repeat(delimiter)))]
        )
    lists = ListVector.of_elements(sizes, parts, ~nulls if nulls.any() else None)
    return counted_lists(lists, context)
