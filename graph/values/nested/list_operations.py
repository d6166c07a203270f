"""Operations that build a column of lists: conversion, grouping, slicing and concatenation.

Operations that copy elements return None if there are more than ``COPIED_ELEMENTS_MAX``. The caller
then falls back to row-by-row evaluation, which accounts for each list and checks the deadline.
"""

from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any

import numpy as np

from rayft.graph.values.arrays import distinct_objects, spans, stable_order
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_tables import FlatLists, ObjectLists
from rayft.graph.values.nested.lists import ListVector, object_lists
from rayft.graph.values.nested.structs import TupleVector
from rayft.graph.values.references import boxed, concat_values, objects, tighten
from rayft.graph.values.semantics import as_list
from rayft.graph.values.temporal.vector import as_cells
from rayft.graph.values.vector import IntArray, Kind, Vector

# The maximum number of list elements to copy at once. That takes 2 MiB and a few milliseconds.
COPIED_ELEMENTS_MAX = 1 << 18  # tuning only; tests vary it from 256 to 1
# Below this many elements, converting all lists is faster than first finding the shared ones.
_FEW_ELEMENTS = 256  # tuning only; tests vary it from 0 to 16


def typed_lists(vector: Vector) -> ListVector | None:
    """Return a ``ListVector`` or ``TupleVector`` as a ``ListVector``; None for any other vector."""
    if not isinstance(vector, TupleVector):
        return vector if isinstance(vector, ListVector) else None
    length = len(vector)
    width = len(vector.fields)
    # The fields are concatenated one after the other. Reorder the elements row by row.
    order = np.arange(length * width).reshape(width, length).T.ravel()
    elements = concat_values(vector.fields).take(order)
    return ListVector.of_elements(np.full(length, width), elements, vector.present)


def singletons(vector: Vector) -> ListVector:
    """Wrap each value in a one-element list. A null stays null."""
    return ListVector.of_elements(np.ones(len(vector), np.int64), vector, ~vector.null_mask())


def as_lists(vector: Vector) -> ListVector:
    """Convert any values to lists for iteration. A non-list becomes a one-element list."""
    if (lists := typed_lists(vector)) is not None:
        return lists
    if vector.kind is not Kind.OBJECT or type(vector) is not Vector:
        return singletons(vector)
    few = vector.data.tolist() if len(vector) < NESTED_ROWS_MIN else []
    if set(map(type, few)) == {list} and sum(map(len, few)) < _FEW_ELEMENTS:
        elements = tighten(list(chain.from_iterable(few)))
        return ListVector.of_elements(np.array(list(map(len, few))), elements)
    if (lists := object_lists(vector.data)) is None:
        values, numbers = distinct_objects(vector.data)
        table = ObjectLists(objects(list(map(as_list, values.tolist()))).data)
        lists = ListVector(numbers, table, ~vector.null_mask())
    return flattened(lists) if 2 * len(lists.table.sizes) <= len(lists) else lists


def flattened(lists: ListVector) -> ListVector:
    """Convert a table of Python lists to one vector of elements, unless there are too many.

    A list that many rows share is then converted once, instead of once for each row.
    """
    sizes = lists.table.sizes
    if isinstance(lists.table, FlatLists) or sizes.sum() > COPIED_ELEMENTS_MAX:
        return lists
    elements = ListVector(np.arange(len(sizes)), lists.table).elements()
    return ListVector(
        lists.numbers, FlatLists(sizes, as_cells(elements) or elements), lists.present
    )


def lists_by_group(
    pieces: Sequence[tuple[IntArray, Vector]], count: int, check: Callable[[], None] | None = None
) -> Vector:
    """Collect values into one list for each of ``count`` groups.

    Each piece is a pair of equally long columns: group numbers and values.
    """
    if count + sum([len(groups) for groups, _ in pieces]) < NESTED_ROWS_MIN:
        few: list[list[Any]] = [[] for _ in range(count)]
        for groups, values in pieces:
            for group, value in zip(groups.tolist(), boxed(values), strict=True):
                few[group].append(value)
        return objects(few)
    elements = concat_values([values for _, values in pieces])
    if count == 1 or not pieces:
        return ListVector.of_elements(np.full(count, len(elements)), elements, None, check)
    groups = np.concatenate([groups for groups, _ in pieces])
    if (groups[1:] < groups[:-1]).any():
        elements = elements.take(stable_order([groups]))
    return ListVector.of_elements(np.bincount(groups, minlength=count), elements, None, check)


def sliced(lists: ListVector, starts: IntArray | int, stops: IntArray | int) -> ListVector | None:
    """Evaluate ``list[start..stop]`` for each row. Negative positions count from the end.

    Returns None if that would copy more than ``COPIED_ELEMENTS_MAX`` elements.
    """
    sizes = lists.sizes
    first, end = ((np.where(at < 0, sizes, 0) + at).clip(0, sizes) for at in (starts, stops))
    counts = np.maximum(end - first, 0)
    if counts.sum() > COPIED_ELEMENTS_MAX:
        return None
    elements = lists.table.read(lists.numbers, first, counts)
    return ListVector.of_elements(counts, elements, lists.present)


def joined(parts: Sequence[ListVector]) -> ListVector | None:
    """Concatenate the lists of each row. The result is null if any of them is null."""
    sizes = np.stack([part.sizes for part in parts])
    if sizes.sum() > COPIED_ELEMENTS_MAX:
        return None
    starts = sizes.cumsum().reshape(sizes.shape) - sizes
    elements = concat_values([part.elements() for part in parts])
    elements = elements.take(spans(starts.T.ravel(), sizes.T.ravel()))
    nulls = np.logical_or.reduce([part.null_mask() for part in parts])
    return ListVector.of_elements(sizes.sum(axis=0), elements, ~nulls if nulls.any() else None)
