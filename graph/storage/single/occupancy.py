"""Which columns, or which labels, have something in each chunk of ids.

A node has a few of the graph's keys and labels, and its neighbours in id mostly have the same. To
read or delete a whole node, only the columns that have its chunk are looked at. So the cost does
not grow with the size of the schema.

All forks of a root share one ``Occupancy``, which only grows. It therefore names at least the
pieces that have a chunk in any of them, and the reader checks each in its own root. Ids are never
reused, so a chunk that is long gone must cost no more than a place in a list.
"""

from __future__ import annotations

import threading
from bisect import bisect_left
from functools import lru_cache

from rayft.graph.storage.chunked import CHUNK_BITS

__all__ = ["Occupancy"]

_PAGE_BITS = 8
_PAGE_MASK = (1 << _PAGE_BITS) - 1


@lru_cache(maxsize=256)  # most chunks have the same numbers, and then share one tuple
def _with(numbers: tuple[int, ...], number: int) -> tuple[int, ...]:
    place = bisect_left(numbers, number)
    if numbers[place : place + 1] == (number,):
        return numbers
    return (*numbers[:place], number, *numbers[place:])


class Occupancy:
    """The catalog numbers of the columns or labels that occupy each chunk. Thread-safe."""

    __slots__ = ("_lock", "_pages")

    def __init__(self) -> None:
        self._pages: dict[int, list[tuple[int, ...]]] = {}  # each for consecutive chunks
        self._lock = threading.Lock()

    def note(self, number: int, chunk: int) -> None:
        """Record that the column or label with catalog number ``number`` occupies ``chunk``."""
        with self._lock:
            page, place = self._pages.setdefault(chunk >> _PAGE_BITS, []), chunk & _PAGE_MASK
            page += [()] * (place + 1 - len(page))
            page[place] = _with(page[place], number)

    def at(self, owner: int, count: int) -> tuple[int, ...]:
        """The ascending catalog numbers below ``count`` that may have a value for the id ``owner``.

        Another fork may have more names in its catalog than the ``count`` of the asking root.
        """
        chunk = owner >> CHUNK_BITS
        try:
            numbers = self._pages[chunk >> _PAGE_BITS][chunk & _PAGE_MASK]
        except LookupError:
            return ()
        if numbers and numbers[-1] >= count:
            return numbers[: bisect_left(numbers, count)]
        return numbers
