"""Dictionary encoding of columns with few distinct values, for fast counting.

``MATCH (n:User) RETURN n.city, count(*)`` groups rows by value. If a column has few distinct
values, each gets a code (``ValueCodes``), and each chunk caches the codes of its cells until it is
written. A chunk is encoded only after it has been grouped a few times, because encoding takes
longer than grouping its rows once.

A chunk also caches how many nodes of a label have each code, until that chunk or the label's chunk
is written. A statement that only counts can then add up these cached counts. For 600,000
nodes, that makes the statement above over ten times as fast.

Codes are local to one column in one process, so no result may depend on their order.

A *chunk* has a column's values for 4,096 ids, each as a type tag and a 64-bit *cell*. For the
cities "Oslo", null, "Rome", "Oslo", the codes could be 1, 0, 2, 1. ``Column.counted`` calls
``member_counts`` for each chunk, and adds up the results.
"""

import threading
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray

# The maximum number of distinct values in a dictionary. A column of ages or cities has fewer.
VALUES_MAX = 4_096  # tuning only; tests vary it from 16 to 2
# The number of times that a chunk is grouped in the ordinary way before it is dictionary-encoded.
USES = 3  # tuning only; tests vary it from 0 to 2

# The maximum number of labels for which a chunk caches value counts.
LABELS_MAX = 8  # tuning only; tests vary it from 1 to 2

Codes = npt.NDArray[np.uint16]
Counts = tuple[IntArray, IntArray]


class ValueCodes:
    """The dictionary of a column whose values all have one type. Code 0 stands for null."""

    __slots__ = ("_lock", "_numbers", "cells", "full", "heap", "tag")

    def __init__(self, tag: int, heap: Any) -> None:
        self.tag = tag
        self.heap = heap  # the heap to which string cells refer
        # The cell of each code. The array is replaced, never changed in place.
        self.cells: IntArray = np.zeros(1, dtype=np.int64)
        self.full = False  # set once there are too many values; encoding is not tried again
        self._numbers: dict[int, int] = {}
        self._lock = threading.Lock()

    def numbers(self, cells: IntArray) -> Codes | None:
        """The codes of some distinct cells, adding new ones; None if there are too many."""
        with self._lock:
            code_of_cell = self._numbers
            new_cells = [cell for cell in cells.tolist() if cell not in code_of_cell]
            if len(code_of_cell) + len(new_cells) > VALUES_MAX:
                self.full = True
                return None
            code_of_cell.update(
                zip(
                    new_cells,
                    range(len(code_of_cell) + 1, len(code_of_cell) + len(new_cells) + 1),
                    strict=True,
                )
            )
            self.cells = np.concatenate((self.cells, np.array(new_cells, dtype=np.int64)))
            return np.array([code_of_cell[cell] for cell in cells.tolist()], dtype=np.uint16)


def _chunk_codes(chunk: Any, dictionary: ValueCodes) -> Codes | None:
    """Return the dictionary codes of a chunk's cells, and cache them.

    Returns None for the first ``USES`` calls, and if there are too many distinct values.

    ``chunk.codes`` is None after a write, then the number of calls so far, and finally the tuple
    (dictionary, code of each cell, cached results of ``member_counts``).
    """
    cached = chunk.codes
    if type(cached) is tuple and cached[0] is dictionary:
        codes: Codes = cached[1]
        return codes
    uses = cached + 1 if type(cached) is int else 1
    if uses <= USES:
        chunk.codes = uses
        return None
    tags, cells = chunk.arrays
    distinct_cells, places = np.unique(cells, return_inverse=True)
    numbers = dictionary.numbers(distinct_cells) if len(distinct_cells) <= VALUES_MAX // 4 else None
    if numbers is None:
        dictionary.full = True
        return None
    codes = numbers[places]
    # The tag 0 marks a null.
    codes[tags == 0] = 0
    chunk.codes = (dictionary, codes, {})
    return codes


def member_counts(chunk: Any, members: Any, dictionary: ValueCodes) -> Counts | None:
    """Count a column chunk's values among the nodes in the bitmap chunk ``members``.

    Returns (dictionary codes, counts), or None if the chunk is not dictionary-encoded.
    """
    codes = _chunk_codes(chunk, dictionary)
    if codes is None:
        return None
    if members.codes is None:
        members.codes = object()  # a token for the chunk's contents, until the next write
    # A root with another dictionary may share the chunk, and may have replaced its codes.
    cached = chunk.codes
    counts_by_members: dict[Any, Counts] = (
        cached[2] if type(cached) is tuple and cached[0] is dictionary else {}
    )
    counts = counts_by_members.get(members.codes)
    if counts is None:
        member_codes = codes[members.arrays[0]]
        distinct_codes = np.array(list(dict.fromkeys(member_codes.tolist())), dtype=np.int64)
        counts = (
            distinct_codes,
            np.bincount(member_codes, minlength=len(dictionary.cells))[distinct_codes],
        )
        if len(counts_by_members) >= LABELS_MAX:
            counts_by_members.clear()  # cachetools would need a lock between threads
        counts_by_members[members.codes] = counts
    return counts
