"""Bitmaps over ids: which nodes are alive, which nodes have a label.

A bitmap has one byte for each id, not one bit. Reading many ids is then a single NumPy ``take``,
and a write needs no read.

* An *id* is the permanent number of a node. Its *slot* is the position of its byte in the bitmap.
* A *chunk* holds the bytes of 4,096 consecutive slots (``chunked.py``). ``slot >> CHUNK_BITS`` is
  the number of the chunk, and ``slot & CHUNK_MASK`` is the offset in it. A chunk without members is
  not stored, so a rare label costs nothing where it does not occur.
* The *packing* translates between ids and slots (``packing.py``). Usually the slot equals the id.
  But after mass deletions, compaction moves the survivors of several chunks into one: if only the
  ids 7, 5,000, 9,000 and 13,000 are left, they get the slots 0 to 3.

The bitmap of all nodes has a packing. The bitmap of a label has an empty one, because its table
(``labels.py``) has translated the ids already and passes in slots.

Bulk writes take ``parts``, which are slots grouped by chunk (``split_by_chunk``). ``scan_chunks``
lists members page by page, and also serves columns and the relationship table.
"""

from bisect import bisect_left
from itertools import accumulate
from math import gcd

import numpy as np

from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import Chunked, ChunkRows, Epoch
from rayft.graph.storage.cells.patches import Layout
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# Each slot has one field: a Boolean that is False by default.
_LAYOUT: Layout = ((np.bool_, False),)


# The maximum number of chunks from which ``spread`` samples.
_SPREAD_CHUNKS = 16  # tuning only; tests vary it from 1 to 4


class Bitmap(Chunked):
    """A set of ids that knows its size, ``count``. It is copied on write, chunk by chunk."""

    __slots__ = ("count",)

    def __init__(self, epoch: Epoch) -> None:
        super().__init__(epoch, _LAYOUT)
        self.count = 0

    def copy(self, epoch: Epoch) -> Bitmap:
        """Return a copy that ``epoch`` may write to. It shares each chunk until that is written."""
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
        # ``put_pieces`` returns the previous byte of each slot, which is 0 for a new member.
        added = self.put_pieces(parts, (True,)).count(0)
        self.count += added
        return added

    # A table of cells (``cells/tables.py``) treats a bitmap as a column whose only value is True.

    def vector(self, ids: IntArray) -> Vector:
        """Return a column that is True for the members among ``ids``, and null for the others."""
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
        chunk_numbers = self.order()
        # Choose every n-th chunk. ``-(-a // b)`` is ``a / b`` rounded up.
        chosen = chunk_numbers[:: -(-len(chunk_numbers) // _SPREAD_CHUNKS)] if chunk_numbers else []
        members: list[IntArray | range] = []
        for number in chosen:
            chunk = self.chunks[number]
            first = number << CHUNK_BITS
            all_slots = range(first, first + CHUNK_IDS)
            # ``common_cell`` is true if every slot of the chunk is a member.
            members.append(
                all_slots if chunk.common_cell() else chunk.arrays[0].nonzero()[0] + first
            )
        # Think of the chosen chunks' members as one list, from which every ``step``-th is taken.
        # ``starts`` has each chunk's position in that list. Its last item, which is popped, is the
        # length of the list.
        starts = [0, *accumulate(map(len, members))]
        step = -(-starts.pop() // limit) or 1
        # Avoid multiples of 2, 3 and 5: data often repeats with such a period.
        while step > 5 and gcd(step, 30) > 1:
            step += 1
        # ``-start % step`` is the distance from a chunk's start to the next multiple of ``step``.
        picked = [
            slots[-start % step :: step] for slots, start in zip(members, starts, strict=True)
        ]
        return self.packing.ids(_concatenate_slots(picked))


def scan_chunks(
    table: Chunked, start: int, limit: int, member: int | None = None
) -> tuple[IntArray, int | None]:
    """Scan a table for the ids whose first field is non-zero, or equals ``member`` if given.

    Returns at most ``limit`` ids from ``start`` on, ascending, and the id at which the next scan
    starts, or None at the end.
    """
    packing = table.packing
    # From ``packing.stop`` on, slots equal ids, so nothing needs to be translated.
    if start >= packing.stop:
        return _scan_slots(table, start, limit, member)
    return packing.scanned(*_scan_slots(table, packing.scan_start(start), limit, member))


def _scan_slots(
    table: Chunked, start: int, limit: int, member: int | None
) -> tuple[IntArray, int | None]:
    """Do the work of ``scan_chunks``, with slots instead of ids in ``start`` and in the result."""
    chunk_numbers = table.order()
    # The matching slots so far. Consecutive full chunks are kept as one ``range``.
    matches: list[IntArray | range] = []
    total = 0
    for number in chunk_numbers[bisect_left(chunk_numbers, start >> CHUNK_BITS) :]:
        chunk = table.chunks[number]
        # ``common`` is the value that all slots of the chunk share, or 0 if they differ. A chunk
        # that is full of another value than ``member`` has no match.
        if (common := chunk.common_cell()) and member not in (None, common):
            continue
        # Only the chunk that contains ``start`` is read from the middle.
        first_offset = start & CHUNK_MASK if number == start >> CHUNK_BITS else 0
        first = (number << CHUNK_BITS) + first_offset
        count = CHUNK_IDS - first_offset
        if not common:
            cells = chunk.first_array[first_offset:]
            is_match = cells if member is None else cells == member
            count = int(np.count_nonzero(is_match))
        if not count:
            continue
        if total + count > limit and 4 * total > 3 * limit >= 3 * CHUNK_IDS:
            # The chunk does not fit, the page is over three quarters full, and ``limit`` is at
            # least the size of a chunk. End the page before this chunk, which would otherwise be
            # split between two pages and read twice.
            return _concatenate_slots(matches), first
        # If only some slots match, list them. If all do, extend the last range or start one.
        if count < CHUNK_IDS - first_offset:
            matches.append(np.flatnonzero(is_match) + first)
        elif matches and type(matches[-1]) is range and matches[-1].stop == first:
            matches[-1] = range(matches[-1].start, first + count)
        else:
            matches.append(range(first, first + count))
        total += count
        if total > limit:
            # The first match that does not fit is where the next scan starts.
            slots = _concatenate_slots(matches)
            return slots[:limit], slots.item(limit)
    return _concatenate_slots(matches), None


def _concatenate_slots(found: list[IntArray | range]) -> IntArray:
    """Concatenate arrays and ranges of slots into one array."""
    parts = [np.arange(p.start, p.stop, p.step) if isinstance(p, range) else p for p in found]
    if not parts:
        return np.empty(0, dtype=np.int64)
    return parts[0] if len(parts) == 1 else np.concatenate(parts)
