"""Copies the UTF-8 of many strings from a heap's pages, without an object for each.

The bytes of each distinct string become a row of a matrix. The rows are then repeated in the order
of the cells, and their padding is dropped.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter

import numpy as np
import numpy.typing as npt
from numpy.lib.stride_tricks import sliding_window_view

from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.heap_texts import HeapTexts
from rayft.graph.values.text_vector import TextVector, distinct_codes
from rayft.graph.values.vector import IntArray, Vector

__all__ = ["stored_utf8"]

_Bytes = npt.NDArray[np.uint8]
# Some bytes, and the start and the length of each string in them.
_Strings = tuple[_Bytes, IntArray, IntArray]

# Below these numbers of strings, in total or per page, handling them as objects is faster.
_STRINGS_MIN = 1_024  # drawn: 1..16
_STRINGS_PER_PAGE_MIN = 64  # drawn: 1..4
# Longer strings are faster as objects, too.
_STRING_BYTES_MAX = 128  # drawn: 4..16
# The number of strings in one matrix, which limits its memory.
_SLICE_ROWS = 32_768  # drawn: 1..16


def stored_utf8(vector: Vector) -> tuple[bytes, IntArray] | None:
    """Return a vector's strings as one run of UTF-8, and their byte lengths. Null has length 0.

    Returns None unless the vector refers to many short strings of a stored heap.
    """
    if not isinstance(vector, TextVector) or vector.is_decoded or len(vector) < _STRINGS_MIN:
        return None
    texts = vector.dictionary
    if not isinstance(texts, HeapTexts) or texts.case is not None or not texts.heap.adopted.pages:
        return None
    runs, all_lengths = [], []
    for start in range(0, len(vector), _SLICE_ROWS):
        numbers, places = distinct_codes(vector.codes[start : start + _SLICE_ROWS])
        parts = _located(texts.heap, numbers, len(places) // _STRINGS_PER_PAGE_MIN + 1)
        if parts is None:
            return None
        lengths = np.concatenate([part[2] for part in parts])
        if (width := max(int(lengths.max()), 1)) > _STRING_BYTES_MAX:
            return None
        rows = np.concatenate([_rows(data, starts, width) for data, starts, _ in parts])
        is_within = np.arange(width) < np.arange(width + 1)[:, None]  # a row for each length
        lengths = lengths.take(places)
        runs.append(rows.take(places, axis=0)[is_within.take(lengths, axis=0)].tobytes())
        all_lengths.append(lengths)
    return b"".join(runs), np.concatenate(all_lengths)


def _located(heap: Heap, numbers: IntArray, pages_max: int) -> list[_Strings] | None:
    """Find the strings with the ascending heap ``numbers``; None if they are too scattered."""
    pages, first, objects = heap.parts()
    start, stored_end = numbers.searchsorted((1, first)).tolist()
    parts = [_joined([""] * start)]
    while start < stored_end:
        page = pages[bisect_right(pages, numbers.item(start), key=attrgetter("first")) - 1]
        stop = int(numbers.searchsorted(page.first + page.count))
        spans = page.string_spans(numbers[start:stop])
        if spans is None or len(parts) > pages_max:
            return None
        parts.append((page.value_bytes()[1], *spans))
        start = stop
    newest = objects[numbers[stored_end:] - first].tolist()
    # Strings that are objects already are encoded faster all at once.
    if 2 * len(newest) > len(numbers) or max(map(len, newest), default=0) > _STRING_BYTES_MAX:
        return None
    return [*parts, _joined(newest)]


def _joined(texts: list[str]) -> _Strings:
    encoded = [text.encode("utf-8", "surrogatepass") for text in texts]
    lengths = np.array([*map(len, encoded)], np.int64)
    return np.frombuffer(b"".join(encoded), np.uint8), lengths.cumsum() - lengths, lengths


def _rows(data: _Bytes, starts: IntArray, width: int) -> _Bytes:
    """Return the ``width`` bytes from each of the ascending ``starts`` on, as a matrix."""
    if not len(starts):
        return np.empty((0, width), np.uint8)
    low, high = starts.item(0), starts.item(-1)
    padded = np.concatenate([data[low : high + width], np.zeros(width, np.uint8)])
    rows: _Bytes = sliding_window_view(padded, width)[starts - low]
    return rows
