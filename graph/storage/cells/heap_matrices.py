"""Reads packed lists of floats from a heap into one matrix, without an object for each list.

Normally the first read of a page verifies the hash of all its bytes. A vector search needs one list
from each of many pages. So it supplies a checksum for each list, and only those lists are read and
verified. After any mismatch, the whole page is verified as usual.

A *heap* stores a column's lists by number (``heap.py``): older ones in *pages* of bytes, and newer
ones as objects. A *packed* list, such as an embedding, is stored as raw floats. Its *type code* is
that of Python's ``array``: "f" for 32 bits and "d" for 64.

``heap_matrix`` is the entry point for vector searches and functions: the numbers of 100 embeddings
with 384 floats each give a matrix of 100 by 384. ``undecoded_lists`` puts even that off until a
query needs the elements.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any

import numpy as np
from zlib_ng.zlib_ng import crc32

from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import ValuePage
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.nested.list_tables import ObjectLists, stacked_arrays
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import IntArray, ObjectArray

_FIRST = attrgetter("first")
# The objects of one batch stay in the processor's cache while they are checked and copied.
_JOINED_ROWS = 512  # tuning only; tests vary it from 1 to 16
# A heap with more pages (of about 1 MiB) may not fit the page cache, so scattered lists are never
# read through its mapping. Each page fault would read far ahead, and hold the interpreter lock.
_MAPPED_PAGES_MAX = 256  # tuning only; tests vary it from 0 to 4
# Fewer lists than this are decoded at once, because most of them are then returned anyway.
_UNDECODED_ROWS_MIN = 64  # tuning only; tests vary it from 1 to 4


class _UndecodedLists(ObjectLists):
    """A table of a heap's packed lists, which are decoded only if their elements are read."""

    __slots__ = ("_cells", "_heap")

    def __init__(self, heap: Heap, cells: IntArray, sizes: IntArray) -> None:
        self._heap = heap
        self._cells = cells
        self.sizes = sizes
        self.vector_count = 1

    def held(self, numbers: IntArray) -> ObjectArray:
        return self._heap.values.take(self._cells.take(numbers))

    def are_packed(self, numbers: IntArray) -> bool:
        return True

    def matrix(self, numbers: IntArray) -> Array | None:
        return heap_matrix(self._heap, self._cells.take(numbers))


def undecoded_lists(heap: Heap, cells: IntArray) -> ListVector | None:
    """Present cells as lists without decoding them; None unless all are packed, or 0 for null."""
    present = cells != 0
    if len(cells) < _UNDECODED_ROWS_MIN or not present.any():
        return None
    # Null rows borrow the number of the first list. ``present`` masks them again below.
    numbers, places = distinct_codes(np.where(present, cells, cells[present.argmax()]))
    if (sizes := _list_lengths(heap, numbers)) is None:
        return None
    return ListVector(
        places, _UndecodedLists(heap, numbers, sizes), None if present.all() else present
    )


def _list_lengths(heap: Heap, numbers: IntArray) -> IntArray | None:
    """The lengths of the values with the ascending heap ``numbers``; None unless all are packed."""
    pages, first_object, objects = heap.parts()
    sizes = np.empty(len(numbers), np.int64)
    stored_count = int(numbers.searchsorted(first_object))
    for page, rows in _by_page(pages, numbers[:stored_count]):
        if (float_rows := page.float_rows()) is None:
            return None
        # ``float_rows`` gives (type code, byte matrix). The length is the row's bytes per float.
        sizes[rows] = float_rows[1].shape[1] // np.dtype(float_rows[0]).itemsize
    newest = objects[numbers[stored_count:] - first_object].tolist()
    if not set(map(type, newest)) <= {array}:
        return None
    sizes[stored_count:] = np.fromiter(map(len, newest), np.int64, len(newest))
    return sizes


def _by_page(pages: Sequence[ValuePage], numbers: IntArray) -> Iterator[tuple[ValuePage, slice]]:
    """Yield each page that has some of the ascending heap ``numbers``, with their positions."""
    start = 0
    while start < len(numbers):
        page = pages[bisect_right(pages, numbers.item(start), key=_FIRST) - 1]
        stop = bisect_left(numbers.data, page.first + page.count, start)
        yield page, slice(start, stop)
        start = stop


def row_checksums(matrix: Array) -> IntArray:
    """Return the CRC-32 of each row of a matrix, seeded with the matrix's dtype."""
    seed = ord(matrix.dtype.char)
    return np.array([crc32(row, seed) for row in matrix], np.int64)


def heap_matrix(heap: Heap, numbers: IntArray, checksums: IntArray | None = None) -> Array | None:
    """Return the values with the heap ``numbers`` as the rows of a matrix.

    Returns None unless they, and the other values of their pages, are lists of one type and length.
    """
    if not heap.packs or not len(numbers) or numbers.min() < 1:
        return None
    if checksums is not None:
        return _read_rows_singly(heap, numbers, checksums)
    # Pages are read in ascending order. ``order`` puts each row back where it was asked for.
    order = None if (numbers[1:] >= numbers[:-1]).all() else numbers.argsort(kind="stable")
    ascending = np.ascontiguousarray(numbers) if order is None else numbers[order]
    matrix = None
    first_typecode = ""
    start = 0
    for batch in _byte_rows_in_batches(heap, ascending):
        if batch is None:
            return None
        typecode, rows, wanted_rows = batch
        if matrix is None:
            matrix = np.empty((len(numbers), rows.shape[1]), np.uint8)
            first_typecode = typecode
        if (first_typecode, matrix.shape[1]) != (typecode, rows.shape[1]):
            return None
        stop = start + len(wanted_rows)
        if order is None:
            rows.take(wanted_rows, axis=0, out=matrix[start:stop], mode="clip")
        else:
            matrix[order[start:stop]] = rows.take(wanted_rows, axis=0)
        start = stop
    return None if matrix is None else matrix.view(first_typecode)


def _read_rows_singly(heap: Heap, numbers: IntArray, checksums: IntArray) -> Array | None:
    """Read lists one by one into a read-only matrix; None if they differ in type or length."""
    pages, first_object, objects = heap.parts()
    rows = []
    for number, checksum in zip(numbers.tolist(), checksums.tolist(), strict=True):
        if number >= first_object:
            rows.append(objects[number - first_object])
        else:
            page = pages[bisect_right(pages, number, key=_FIRST) - 1]
            is_mapped = page.is_hot and len(pages) <= _MAPPED_PAGES_MAX
            rows.append(page.value(number) if is_mapped else _checked_value(page, number, checksum))
    return stacked_arrays(rows)


def _checked_value(page: ValuePage, number: int, checksum: int) -> Any:
    """Read one value. Its page is not verified if the value's bytes match ``checksum``."""
    if data := page.peek(number):
        for typecode in "fd":
            if crc32(data, ord(typecode)) == checksum:
                return array(typecode, data)
    return page.value(number)


def _byte_rows_in_batches(
    heap: Heap, numbers: IntArray
) -> Iterator[tuple[str, Array, IntArray] | None]:
    """Yield batches of (type code, byte matrix, wanted rows) for the ascending heap ``numbers``.

    Yields None for a batch whose values are not packed lists of one type and length.
    """
    pages, first_object, objects = heap.parts()
    stored_count = int(numbers.searchsorted(first_object))
    for page, span in _by_page(pages, numbers[:stored_count]):
        float_rows = page.float_rows()
        yield None if float_rows is None else (*float_rows, numbers[span] - page.first)
    for start in range(stored_count, len(numbers), _JOINED_ROWS):
        newest = objects[numbers[start : start + _JOINED_ROWS] - first_object].tolist()
        if (rows := stacked_arrays(newest)) is None:
            yield None
        else:
            yield rows.dtype.char, rows.view(np.uint8), np.arange(len(rows))
