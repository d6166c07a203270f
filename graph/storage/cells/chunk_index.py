"""Lays the chunks of a piece end to end, however far apart their numbers are."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.values.vector import IntArray

__all__ = ["CHUNK_BITS", "CHUNK_IDS", "CHUNK_MASK", "ChunkIndex"]

CHUNK_BITS = 12
CHUNK_IDS = 1 << CHUNK_BITS
CHUNK_MASK = CHUNK_IDS - 1

# A range may have this many holes in addition to those that ``sparseness_max`` allows.
_SPARE_CHUNKS = 64


class ChunkIndex:
    """Gives each of some chunks, whose ``numbers`` ascend, a row from 1 to ``count``.

    If their range has at most ``sparseness_max`` numbers for each chunk, the holes get rows too,
    and a lookup is a subtraction. A table has one more row at each end, for all other chunks.
    Results may lie beyond those, so a table must be read with ``mode="clip"``.
    """

    __slots__ = ("_first", "_numbering", "_rows", "count")

    def __init__(self, numbers: Sequence[int], sparseness_max: int) -> None:
        self._first = numbers[0] if numbers else 0
        self.count = numbers[-1] - self._first + 1 if numbers else 0
        self._numbering: Numbering | None = None
        self._rows: dict[int, int] = {}
        if self.count > sparseness_max * len(numbers) + _SPARE_CHUNKS:
            self.count = len(numbers)
            self._numbering = Numbering(np.array(numbers, dtype=np.int64))
            self._rows = {number: row for row, number in enumerate(numbers, 1)}

    @property
    def is_range(self) -> bool:
        return self._numbering is None

    def row(self, number: int) -> int:
        """The row of one chunk, which is already clipped."""
        if self._numbering is not None:
            return self._rows.get(number, 0)
        row = number - self._first + 1
        return 0 if row < 0 else row if row <= self.count else self.count + 1

    def rows(self, numbers: IntArray) -> IntArray:
        """The rows of chunks. ``numbers`` is overwritten with them."""
        if self._numbering is None:
            numbers -= self._first - 1
        else:
            np.add(self._numbering[numbers], 1, out=numbers)
        return numbers

    def position(self, slot: int) -> int:
        """The position of a cell in an array of all rows, with one more cell at each end."""
        return (self.row(slot >> CHUNK_BITS) - 1 << CHUNK_BITS) + (slot & CHUNK_MASK) + 1

    def positions(self, slots: IntArray) -> IntArray:
        """The ``position`` of each of ``slots``."""
        slots = slots.astype(np.int64, copy=False)
        if self._numbering is None:
            return slots - ((self._first << CHUNK_BITS) - 1)
        positions = self.rows(slots >> CHUNK_BITS)
        positions <<= CHUNK_BITS
        positions += slots & CHUNK_MASK
        positions -= CHUNK_MASK
        return positions
