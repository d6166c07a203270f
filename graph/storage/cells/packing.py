"""Translates ids to *slots*, the positions at which the pieces of a root keep their entities.

In a young graph, an entity's slot is its id. When deletions have thinned out a range of chunks,
compaction moves the survivors into the first chunk of that range (``writes/repacking.py``). A
*pack* lists their ids in ascending order, like an array container of a Roaring bitmap, and the
position of an id in that list is its offset in the chunk. So slots have the same order as ids.

A root has one packing for its nodes and one for its relationships. All bitmaps, columns and
adjacency groups of those entities use the same slots. Values are never translated: the cells of the
relationship table, adjacency entries and indexes hold ids.

For example, a chunk has 4,096 slots. If only the ids 4,100, 9,000 and 13,000 survive in the chunks
1 to 3, their pack has ``first`` 1 and ``last`` 3, and their slots are 4,096, 4,097 and 4,098. The
id 5,000 then has ``NO_SLOT``. The id 20,000 lies outside the pack, and is its own slot.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import Block, BlockSource, Extent
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_MASK
from rayft.graph.values.vector import IntArray

# The slot of an id that lies in the range of a pack but is not listed there. No chunk has this
# slot.
NO_SLOT = -1
# Up to this many ids are translated faster without NumPy.
_FEW_IDS = 16  # tuning only; tests vary it from 0 to 4
# The fixed cost of searching one pack, expressed as a number of id lookups.
_IDS_PER_PACK = 128  # tuning only; tests vary it from 1 to 16
# The maximum size of the hash table per id, in bytes.
_HASHED_BYTES = 48


class Pack:
    """The sorted ids that survive in the chunks ``first`` to ``last``, compacted into one chunk.

    The ``size`` ids are immutable, and are held in memory or in ``block``. A deleted entity keeps
    its slot until the next repacking.
    """

    __slots__ = ("__weakref__", "_extent", "_loaded", "block", "first", "last", "size")

    def __init__(self, first: int, last: int, size: int, block: Block | None) -> None:
        self.first = first
        self.last = last
        self.size = size
        self.block = block
        self._extent: Extent | None = None if block is None else block.extent
        self._loaded: tuple[IntArray, memoryview] | None = None

    @staticmethod
    def of(ids: IntArray) -> Pack:
        """Make a pack of 1 to 4,096 ascending ids."""
        pack = Pack(ids.item(0) >> CHUNK_BITS, ids.item(-1) >> CHUNK_BITS, len(ids), None)
        own = ids.copy()
        pack._loaded = own, own.data
        return pack

    def _load(self) -> tuple[IntArray, memoryview]:
        """Read and check the block. Returns the ids as an array, and as a view for ``bisect``."""
        assert self.block is not None and self._extent is not None
        data = self._extent.read()
        if len(data) != 8 * self.size:
            raise self.block.malformed()
        ids = np.frombuffer(data, np.int64)
        ends = ids.item(0) >> CHUNK_BITS, ids.item(-1) >> CHUNK_BITS
        if ends != (self.first, self.last) or (ids[1:] <= ids[:-1]).any():
            raise self.block.malformed()
        loaded = self._loaded = ids, ids.data
        return loaded

    @property
    def ids(self) -> IntArray:
        """The id at each offset of the packed chunk. Raises ``CorruptionError`` if damaged."""
        return (self._loaded or self._load())[0]

    def slot(self, id: int) -> int:
        """Return the slot of an id in this pack's range, or ``NO_SLOT`` if it is not listed."""
        ids = (self._loaded or self._load())[1]
        offset = bisect_left(ids, id)
        is_listed = offset < self.size and ids[offset] == id
        return (self.first << CHUNK_BITS) + offset if is_listed else NO_SLOT

    def slots(self, ids: IntArray) -> IntArray:
        """Return the ``slot`` of each of ``ids``."""
        listed = self.ids
        slots = listed.searchsorted(ids)
        are_missing = listed.take(slots, mode="clip") != ids
        slots += self.first << CHUNK_BITS
        slots[are_missing] = NO_SLOT
        return slots

    def has_same_ids(self, other: Pack) -> bool:
        if self.block is not None and other.block is not None:
            return self.block.name == other.block.name
        return self is other or np.array_equal(self.ids, other.ids)

    def adopt(self, source: BlockSource) -> None:
        """Read the ids from their block from now on, if ``source`` has that block."""
        block = self.block
        if block is not None and block.locate(source) and self._extent is not block.extent:
            self._extent = block.extent
            self._loaded = None


class Packing:
    """Maps ids to storage slots, through an immutable set of packs with disjoint id ranges.

    ``packs`` is keyed by each pack's first chunk number. For ids from ``stop`` on, the slot equals
    the id, so hot paths test that before they call ``slot``.

    A bulk translation has a fixed cost for each pack that it touches. Once the accumulated cost
    equals that of building a hash table of all packed ids, that table is built and cached.
    """

    __slots__ = (
        "__weakref__",
        "_bound_array",
        "_bounds",
        "_hash_table",
        "_last",
        "_search_cost",
        "_sorted_packs",
        "block_names",
        "packs",
        "size",
        "stop",
    )

    def __init__(self, packs: Iterable[Pack] = ()) -> None:
        self._sorted_packs = sorted(packs, key=lambda pack: pack.first)
        self.packs = {pack.first: pack for pack in self._sorted_packs}
        # The block names of the packs that were stored when this packing was made.
        self.block_names = {
            pack.first: pack.block.name for pack in self._sorted_packs if pack.block
        }
        # The start and stop of each pack's id range, in one sorted list. An id lies in a pack's
        # range if bisecting this list gives an odd index.
        self._bounds = [
            number << CHUNK_BITS
            for pack in self._sorted_packs
            for number in (pack.first, pack.last + 1)
        ]
        self._bound_array = np.array(self._bounds, dtype=np.int64)
        self.stop = self._bounds[-1] if self._bounds else 0
        self.size = sum([pack.size for pack in self._sorted_packs])
        # The cost of the searches so far, in id lookups. It decides when ``_hash_table`` is built.
        self._search_cost = 0
        # The last id translated and its slot, in one tuple so that threads see both change
        # together.
        self._last = NO_SLOT, NO_SLOT
        # The hash table: the position of each packed id, and the slot at each position.
        self._hash_table: tuple[Numbering, IntArray] | None = None

    def covering(self, id: int) -> Pack | None:
        """Return the pack whose id range contains ``id``, or None."""
        bound_index = bisect_right(self._bounds, id)
        # The odd index ``2 * n + 1`` lies between the start and the stop of pack ``n``.
        return self._sorted_packs[bound_index >> 1] if bound_index & 1 else None

    def slot(self, id: int) -> int:
        """The slot of an id, or ``NO_SLOT``."""
        last_id, slot = self._last
        if id != last_id:  # a statement often accesses one entity several times in a row
            bound_index = bisect_right(self._bounds, id)
            if not bound_index & 1:
                return id
            slot = self._sorted_packs[bound_index >> 1].slot(id)
            self._last = id, slot
        return slot

    def slots(self, ids: IntArray) -> IntArray:
        """The ``slot`` of each of ``ids``. The result may be ``ids`` itself."""
        if not self.stop:
            return ids
        if len(ids) <= _FEW_IDS:
            return np.array([self.slot(id) for id in ids.tolist()], dtype=np.int64)
        low = bisect_right(self._bounds, int(ids.min()))
        high = low if low == len(self._bounds) else bisect_right(self._bounds, int(ids.max()))
        # All ids lie in one gap between packs, where slots equal ids.
        if low == high and not low & 1:
            return ids
        if (hash_table := self._hash_table) is None:
            return self._translate_by_pack(ids)
        numbering, slot_at_position = hash_table
        positions = numbering[ids]
        slots = slot_at_position.take(positions)
        # An id that no pack lists has no slot if it lies in a pack's range (an odd index).
        # Otherwise it is its own slot.
        if len(rows := (positions < 0).nonzero()[0]):
            unlisted = ids.take(rows)
            unlisted[self._bound_array.searchsorted(unlisted, "right") & 1 != 0] = NO_SLOT
            slots[rows] = unlisted
        return slots

    def _translate_by_pack(self, ids: IntArray) -> IntArray:
        """Translate ``ids`` pack by pack, and build the hash table once that would be cheaper."""
        slots = ids.astype(np.int64)
        for pack, rows in self.by_pack(ids):
            slots[rows] = pack.slots(ids.take(rows))
            self._search_cost += _IDS_PER_PACK + len(rows)
        if self._search_cost > self.size:
            self._search_cost = 0
            if COPIES.has_room(_HASHED_BYTES * self.size):
                self._build_hash_table()
        return slots

    def by_pack(self, ids: IntArray) -> Iterator[tuple[Pack, IntArray]]:
        """Yield each pack that covers some of ``ids``, with the positions of those in ``ids``."""
        # Keep the rows with an odd index in the bounds, sort them by it, and cut where it changes.
        bound_indexes = self._bound_array.searchsorted(ids, "right")
        rows = (bound_indexes & 1).nonzero()[0]
        rows = rows.take(bound_indexes.take(rows).argsort(kind="stable"))
        bound_indexes = bound_indexes.take(rows)
        for start, stop in pairwise(
            [*np.diff(bound_indexes, prepend=0).nonzero()[0].tolist(), len(rows)]
        ):
            yield self._sorted_packs[bound_indexes.item(start) >> 1], rows[start:stop]

    def _build_hash_table(self) -> None:
        try:
            ids = np.concatenate([pack.ids for pack in self._sorted_packs])
        except CorruptionError:  # only the readers of the damaged pack get the error
            return
        slots = [np.arange(pack.size) + (pack.first << CHUNK_BITS) for pack in self._sorted_packs]
        numbering = Numbering(ids)
        self._hash_table = numbering, np.concatenate(slots)
        COPIES.add(self, numbering.size_bytes + 2 * ids.nbytes)

    def drop(self) -> None:
        """Free the hash table. The cache ``COPIES`` calls this when it needs room."""
        self._hash_table = None

    def ids(self, slots: IntArray) -> IntArray:
        """Translate ascending ``slots`` to ids. Each slot must belong to an id."""
        if not len(slots) or slots.item(0) >= self.stop:
            return slots
        # The packs from ``first`` to before ``stop`` overlap the slots. ``cuts`` has, for each of
        # them, the start and the end of its part of ``slots``.
        low, high = (bisect_right(self._bounds, slots.item(end)) for end in (0, -1))
        first = low >> 1
        stop = high + 1 >> 1
        cuts = slots.searchsorted(self._bound_array[2 * first : 2 * stop]).reshape(-1, 2)
        ids = slots.copy()
        for pack, (start, end) in zip(self._sorted_packs[first:stop], cuts.tolist(), strict=True):
            if start < end:
                ids[start:end] = pack.ids.take(slots[start:end] & CHUNK_MASK)
        return ids

    def ids_in(self, number: int, offsets: IntArray) -> IntArray:
        """Translate offsets within the chunk ``number`` to ids."""
        pack = self.packs.get(number)
        return offsets + (number << CHUNK_BITS) if pack is None else pack.ids.take(offsets)

    def scan_start(self, id: int) -> int:
        """The slot at which a scan of the ids from ``id`` on begins."""
        pack = self.covering(id)
        return id if pack is None else (pack.first << CHUNK_BITS) + int(pack.ids.searchsorted(id))

    def scanned(self, slots: IntArray, next_start: int | None) -> tuple[IntArray, int | None]:
        """Translate a page of a scan to ids, and also the slot at which the next page begins."""
        if (
            next_start is not None
            and (pack := self.packs.get(next_start >> CHUNK_BITS)) is not None
        ):
            next_start = pack.ids.item(next_start & CHUNK_MASK)
        return self.ids(slots), next_start

    def replaced(self, numbers: range, packs: Sequence[Pack]) -> Packing:
        """Return a copy in which ``packs`` replace those starting in the chunks ``numbers``."""
        return Packing(
            [*[pack for pack in self._sorted_packs if pack.first not in numbers], *packs]
        )

    def differences(self, other: Packing) -> set[int]:
        """The chunks whose slots stand for different ids in two packings."""
        if self is other:
            return set()
        both = self.packs.keys() & other.packs.keys()
        changed = {
            number for number in both if not self.packs[number].has_same_ids(other.packs[number])
        }
        return changed | (self.packs.keys() ^ other.packs.keys())


NO_PACKS = Packing()
