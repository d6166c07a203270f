"""Maps chunk numbers, however far apart, to consecutive rows of a lookup table.

Ids are never reused, so an old graph has few chunks with high numbers. Flat copies and page tables
use this mapping so that their size depends on the number of chunks, and not on the highest id.

For example, the chunks 900, 901 and 903 get the rows 1, 2 and 4, and the missing chunk 902 gets row
3. The chunks 5 and 90,000 are too far apart for that, and get the rows 1 and 2.

This module also defines the size of a *chunk*, the unit in which cells are stored. A *slot* is an
entity's position in storage, which is usually its id (``packing.py``). It lies in the chunk
``slot >> CHUNK_BITS``, at the offset ``slot & CHUNK_MASK``.
"""

from collections.abc import Sequence

import numpy as np

from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.values.vector import IntArray

CHUNK_BITS = 12  # tuning only; tests vary it from 3 to 6
CHUNK_IDS = 1 << CHUNK_BITS
CHUNK_MASK = CHUNK_IDS - 1

# Missing chunks also get rows as long as the table then has at most
# ``sparseness_max * len(numbers) + _SPARE_CHUNKS`` rows.
_SPARE_CHUNKS = 64  # tuning only; tests vary it from 0 to 4


class ChunkIndex:
    """Assigns each of the ascending chunk ``numbers`` a row from 1 to ``count``.

    If the range of the numbers is at most ``sparseness_max`` times their count, the missing chunks
    get rows too, and a lookup is a subtraction. A table that is indexed by these rows has an extra
    row at each end, which stands for all other chunks. A computed row may lie outside the table, so
    read the table with ``mode="clip"``.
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
        """Whether missing chunks have rows too, so that a lookup is a subtraction."""
        return self._numbering is None

    def row(self, number: int) -> int:
        """Return the row of one chunk, clipped to the bounds of the table."""
        if self._numbering is not None:
            return self._rows.get(number, 0)
        row = number - self._first + 1
        return 0 if row < 0 else row if row <= self.count else self.count + 1

    def rows(self, numbers: IntArray) -> IntArray:
        """Replace the chunk ``numbers`` by their rows in place, and return the array."""
        if self._numbering is None:
            numbers -= self._first - 1
        else:
            np.add(self._numbering[numbers], 1, out=numbers)
        return numbers

    def position(self, slot: int) -> int:
        """Return a slot's index in an array of all chunks with a padding cell at each end."""
        return (self.row(slot >> CHUNK_BITS) - 1 << CHUNK_BITS) + (slot & CHUNK_MASK) + 1

    def positions(self, slots: IntArray) -> IntArray:
        """The ``position`` of each of ``slots``."""
        slots = slots.astype(np.int64, copy=False)
        if self._numbering is None:
            return slots - ((self._first << CHUNK_BITS) - 1)
        positions = self.rows(slots >> CHUNK_BITS)
        positions <<= CHUNK_BITS
        positions += slots & CHUNK_MASK
        # This equals ``- CHUNK_IDS + 1``: rows start at 1, and one padding cell comes first.
        positions -= CHUNK_MASK
        return positions
