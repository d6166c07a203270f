"""Splits a heap's values into batches (*portions*) of limited size, without decoding them.

A column may hold very large strings or lists. Scans, digests and diffs use the sizes that the heap
(``heap.py``) has recorded, so that they never decode too many bytes at once.

A *heap* is the store of a column's strings and lists, which have consecutive numbers. The older
ones lie encoded in *pages*. For example, five values of 1 MiB each are split into the rows 0 to 1,
2 to 3, and 4.
"""

from bisect import bisect_right
from collections.abc import Iterator
from itertools import pairwise
from operator import attrgetter, length_hint
from typing import Any

import numpy as np

from rayft.graph.storage.cells.heap import Heap, HeapBlocks
from rayft.graph.values.vector import IntArray

# A portion ends with the value that makes it larger than this.
PORTION_BYTES = 2 * 1024 * 1024  # tuning only; tests vary it from 16 to 2_000

_FIRST = attrgetter("first")


def sizes_of(heap: Heap, numbers: IntArray) -> IntArray:
    """Estimate the size in bytes of each value with the heap ``numbers``. Null has size 0.

    A value in a page counts as the average size there, and an object as its length.
    """
    paged = HeapBlocks(heap.pages)
    sizes = np.zeros(len(numbers), dtype=np.int64)
    if paged.pages and len(numbers):
        # Only the pages between the least and the greatest number are looked at.
        low, high = (
            bisect_right(paged.pages, n, key=_FIRST) for n in (numbers.min(), numbers.max())
        )
        pages = paged.pages[max(low - 1, 0) : high]
        average_sizes = np.array([0, *[page.size // page.count for page in pages]])
        sizes = average_sizes[np.searchsorted(list(map(_FIRST, pages)), numbers, "right")]
    # The newest values are in no page yet, but are Python objects.
    if len(rows := np.flatnonzero(numbers >= paged.count)):
        lengths = map(length_hint, heap.peek(numbers[rows]).tolist())
        sizes[rows] = np.fromiter(lengths, np.int64, len(rows))
    return sizes


def portions(sizes: IntArray) -> list[slice]:
    """Split consecutive values of the given ``sizes`` into slices of about ``PORTION_BYTES``.

    The result always has at least one slice.
    """
    cuts = np.flatnonzero(np.diff((sizes.cumsum() - sizes) // PORTION_BYTES)) + 1
    return [slice(*span) for span in pairwise([0, *cuts.tolist(), len(sizes)])]


def peeked(heap: Heap, numbers: IntArray) -> Iterator[list[Any]]:
    """Yield the heap values ``numbers`` in batches of limited size, without caching them."""
    if len(numbers):
        for part in portions(sizes_of(heap, numbers)):
            yield heap.peek(numbers[part]).tolist()
