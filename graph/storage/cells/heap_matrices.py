"""Reads packed lists of floats from a heap into one matrix, without an object for each list."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from operator import attrgetter

import numpy as np

from rayft.graph.storage.cells.heap import Heap
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.vector import IntArray

__all__ = ["heap_matrix"]

_FIRST = attrgetter("first")


def heap_matrix(heap: Heap, numbers: IntArray) -> Array | None:
    """The values with some numbers as the rows of a matrix.

    Returns None unless they, and the other values of their pages, are lists of one type and length.
    """
    if not heap.packs or not len(numbers) or numbers.min() < 1:
        return None
    order = None if (numbers[1:] >= numbers[:-1]).all() else numbers.argsort()
    numbers = np.ascontiguousarray(numbers) if order is None else numbers[order]
    pages, first_object, objects = heap.parts()
    start, stored_count = 0, int(numbers.searchsorted(first_object))
    pieces: list[memoryview] = []
    forms: set[tuple[str, int]] = set()  # the type code, and the bytes of a list
    while start < stored_count:
        page = pages[bisect_right(pages, numbers.item(start), key=_FIRST) - 1]
        stop = bisect_left(numbers.data, page.first + page.count, start)
        if (found := page.float_rows()) is None:
            return None
        typecode, rows = found
        forms.add((typecode, rows.shape[1]))
        pieces.append(rows.take(numbers[start:stop] - page.first, axis=0).data)
        start = stop
    newest = objects[numbers[stored_count:] - first_object].tolist()
    if set(map(type, newest)) - {array}:
        return None
    forms.update([(value.typecode, len(value) * value.itemsize) for value in newest])
    if len(forms) > 1:
        return None
    matrix = np.frombuffer(b"".join([*pieces, *newest]), forms.pop()[0]).reshape(len(numbers), -1)
    if order is None:
        return matrix
    unsorted = np.empty_like(matrix)
    unsorted[order] = matrix
    return unsorted
