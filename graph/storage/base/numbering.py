"""Numbers a set of ids from 0 on, in memory that is proportional to the size of the set.

Ids are never reused, so the live ids of an old graph lie far apart, and an array that is indexed by
id would grow with the graph's age. Ids that lie close together get such an array for their range.
Others get a hash table with one id in each bucket, and a binary search resolves the collisions.

For example, ``Numbering(np.array([7, 40, 900]))[np.array([900, 8, 7])]`` is ``[2, -1, 0]``.
"""

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray

# A direct lookup array may have ``_CELLS_PER_ID`` cells per id, plus ``_SPARE_CELLS``.
_CELLS_PER_ID = 8  # tuning only; tests vary it from 0 to 4
_SPARE_CELLS = 16_384  # tuning only; tests vary it from 0 to 16
# The minimum number of hash buckets per id. Rounding up to a power of two may double it.
_BUCKETS_PER_ID = 4  # tuning only; tests vary it from 1 to 2
# Spreads the high bits of an id over the buckets. Consecutive ids stay in consecutive buckets.
_MULTIPLIER = 0x9E3779B1


class Numbering:
    """Maps each id to its index in ``ids``, a sorted array of fewer than 2^31 distinct ids."""

    __slots__ = ("_hash_bits", "_ids", "_origin", "_table")

    def __init__(self, ids: IntArray) -> None:
        self._ids = ids
        self._origin = ids.item(0) - 1 if len(ids) else 0
        # A direct lookup table covers the range of the ids, plus an empty cell at each end.
        length = ids.item(-1) - self._origin + 2 if len(ids) else 1
        self._hash_bits = 0
        if length > _CELLS_PER_ID * len(ids) + _SPARE_CELLS:
            self._hash_bits = (_BUCKETS_PER_ID * len(ids)).bit_length()
            length = 1 << self._hash_bits
        self._table = np.full(length, -1, dtype=np.int32)
        self._table[self._cells(ids)] = np.arange(len(ids), dtype=np.int32)

    def _cells(self, ids: IntArray) -> IntArray:
        """Return each id's index in ``_table``: its distance from the origin, or its hash."""
        if not self._hash_bits:
            return ids - np.int64(self._origin)
        cells = ids >> self._hash_bits
        cells *= _MULTIPLIER
        cells += ids
        cells &= len(self._table) - 1
        return cells

    def __getitem__(self, ids: IntArray) -> npt.NDArray[np.int32]:
        """Return a new array with the position of each id, or -1 if the set lacks it."""
        ids = ids.astype(np.int64, copy=False)
        positions = self._table.take(self._cells(ids), mode="clip")
        if self._hash_bits:
            collided = ((self._ids.take(positions) != ids) & (positions >= 0)).nonzero()[0]
            wanted = ids.take(collided)
            found = self._ids.searchsorted(wanted)
            found[self._ids.take(found, mode="clip") != wanted] = -1
            positions[collided] = found
        return positions

    @property
    def size_bytes(self) -> int:
        """The memory that the numbering takes in addition to the ids."""
        return self._table.nbytes
