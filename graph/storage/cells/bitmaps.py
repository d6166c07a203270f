"""Bitmaps over ids: which nodes are alive, which nodes have a label.

One byte for each id, not one bit: a gather is then a single NumPy ``take`` and a write needs no
read. An absent chunk has no member, so a rare label costs nothing where it does not occur.
"""

from bisect import bisect_left
from itertools import accumulate
from math import gcd

import numpy as np

from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import Chunked, ChunkRows, Epoch
from rayft.graph.storage.cells.patches import Layout
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

_LAYOUT: Layout = ((np.bool_, False),)


# The maximum number of chunks from which ``spread`` samples.
_SPREAD_CHUNKS = 16  # randomized: 1..4


class Bitmap(Chunked):
    """A set of ids with its size, copied on write."""

    __slots__ = ("count",)

    def __init__(self, epoch: Epoch) -> None:
        super().__init__(epoch, _LAYOUT)
        self.count = 0

    def copy(self, epoch: Epoch) -> Bitmap:
        twin = Bitmap(epoch)
        twin._share(self)
        twin.count = self.count
        return twin

    def mask(self, ids: IntArray) -> BoolArray:
        """Return a mask of the ``ids`` that are in the bitmap."""
        if len(ids) == 1:
            return np.array([ids.item(0) in self], dtype=np.bool_)
        if self.count == 0:
            return np.zeros(len(ids), dtype=np.bool_)
        return self.gather(ids)[0]

    def add_one(self, member: int) -> None:
        """Add an id that is not a member."""
        self.put_cells(member, (True,))
        self.count += 1

    def remove_one(self, member: int) -> None:
        """Remove an id that is a member."""
        self.put_cells(member, (False,))
        self.count -= 1

    def add(self, parts: list[ChunkRows]) -> int:
        """Add distinct ids, and return how many of them are new."""
        added = self.put_pieces(parts, (True,)).count(0)
        self.count += added
        return added

    # A table of cells (``cells/tables.py``) treats a bitmap as a column whose only value is True.

    def vector(self, ids: IntArray) -> Vector:
        mask = self.mask(ids)
        return Vector(Kind.BOOL, mask, mask)

    def put(self, member: int, value: bool | None) -> bool:
        """Add an id, or remove it with None. Returns whether it was a member."""
        is_member = value is not None
        if not is_member and member not in self:
            return False
        was_member = self.put_cells(member, (is_member,))
        self.count += is_member - was_member
        return was_member != 0

    def write(self, parts: list[ChunkRows], vector: Vector, *, fresh: bool = False) -> int:
        """Add distinct ids, and return how many of them were members."""
        return len(vector) - self.add(parts)

    def clear(self, parts: list[ChunkRows]) -> int:
        """Remove distinct ids, and return how many of them were members."""
        removed = len(self.clear_pieces(parts))
        self.count -= removed
        return removed

    def scan(self, start: int, limit: int) -> tuple[IntArray, int | None]:
        """Return up to ``limit`` members from ``start`` on, and the next start or None."""
        return scan_chunks(self, start, limit)

    def spread(self, limit: int) -> IntArray:
        """Sample members evenly from across the set.

        Returns all members, or a sample whose size is more than half of ``limit``.
        """
        order = self.order()
        chosen = order[:: -(-len(order) // _SPREAD_CHUNKS)] if order else []
        found: list[IntArray | range] = []
        for number in chosen:
            chunk = self.chunks[number]
            first = number << CHUNK_BITS
            every = range(first, first + CHUNK_IDS)
            found.append(every if chunk.common_cell() else chunk.arrays[0].nonzero()[0] + first)
        starts = [0, *accumulate(map(len, found))]
        step = -(-starts.pop() // limit) or 1
        # Avoid multiples of 2, 3 and 5: data often repeats with such a period.
        while step > 5 and gcd(step, 30) > 1:
            step += 1
        picked = [slots[-at % step :: step] for slots, at in zip(found, starts, strict=True)]
        return self.packing.ids(_joined(picked))


def scan_chunks(
    table: Chunked, start: int, limit: int, member: int | None = None
) -> tuple[IntArray, int | None]:
    """Scan a table for the ids whose first field is non-zero, or equals ``member`` if given.

    Returns at most ``limit`` ids from ``start`` on, ascending, and the id at which the next scan
    starts, or None at the end.
    """
    packing = table.packing
    if start >= packing.stop:
        return _scan_slots(table, start, limit, member)
    return packing.scanned(*_scan_slots(table, packing.scan_start(start), limit, member))


def _scan_slots(
    table: Chunked, start: int, limit: int, member: int | None
) -> tuple[IntArray, int | None]:
    order = table.order()
    found: list[IntArray | range] = []
    total = 0
    for number in order[bisect_left(order, start >> CHUNK_BITS) :]:
        chunk = table.chunks[number]
        if (common := chunk.common_cell()) and member not in (None, common):
            continue
        low = start & CHUNK_MASK if number == start >> CHUNK_BITS else 0
        first = (number << CHUNK_BITS) + low
        count = CHUNK_IDS - low
        if not common:
            cells = chunk.first_array[low:]
            bits = cells if member is None else cells == member
            count = int(np.count_nonzero(bits))
        if not count:
            continue
        if total + count > limit and 4 * total > 3 * limit >= 3 * CHUNK_IDS:
            # The page is over three quarters full. End it before this chunk, which would otherwise
            # be split between two pages and read twice.
            return _joined(found), first
        if count < CHUNK_IDS - low:
            found.append(np.flatnonzero(bits) + first)
        elif found and type(found[-1]) is range and found[-1].stop == first:
            found[-1] = range(found[-1].start, first + count)
        else:
            found.append(range(first, first + count))
        total += count
        if total > limit:
            ids = _joined(found)
            return ids[:limit], ids.item(limit)
    return _joined(found), None


def _joined(found: list[IntArray | range]) -> IntArray:
    parts = [np.arange(p.start, p.stop, p.step) if isinstance(p, range) else p for p in found]
    if not parts:
        return np.empty(0, dtype=np.int64)
    return parts[0] if len(parts) == 1 else np.concatenate(parts)
