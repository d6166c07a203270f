"""Stores the type, source node and target node of every relationship, by relationship id.

This table is the authoritative record of relationships. The adjacency lists, which find the
relationships of a node, are derived from it (``storage/adjacency/``).

The table is a chunked array (``chunked.py``): 4,096 relationships share a chunk, and a chunk's
*patch* overrides some cells of its arrays. A relationship's position is its *slot*, which equals
its id unless compaction has packed its range (``packing.py``). ``parts`` are slots grouped by
chunk.
"""

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.cells.bitmaps import scan_chunks
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import FIRST_FIELD, Chunked, ChunkRows, Epoch
from rayft.graph.storage.cells.patches import Layout
from rayft.graph.values.vector import BoolArray, IntArray

# Type ids start at 1 here, so that the empty cell of a chunk (0) means: no such relationship.
DEAD = 0

_LAYOUT: Layout = ((np.int32, DEAD), (np.int64, 0), (np.int64, 0))

TypeArray = npt.NDArray[np.int32]


class RelationshipTable(Chunked):
    """Stores (type id + 1, source, target) for each relationship id. A type of 0 means absent."""

    __slots__ = ("count",)

    def __init__(self, epoch: Epoch) -> None:
        super().__init__(epoch, _LAYOUT)
        self.count = 0

    def copy(self, epoch: Epoch) -> RelationshipTable:
        twin = RelationshipTable(epoch)
        twin._share(self)
        twin.count = self.count
        return twin

    def mask(self, ids: IntArray) -> BoolArray:
        """Whether each of the relationships ``ids`` exists."""
        if len(ids) == 1:
            return np.array([ids.item(0) in self], dtype=np.bool_)
        alive: BoolArray = self.gather(ids, FIRST_FIELD)[0] != DEAD
        return alive

    def get(self, relationship: int) -> tuple[int, int, int] | None:
        """Type id, source and target of one relationship; None if it does not exist."""
        if relationship < self.packing.stop:
            relationship = self.packing.slot(relationship)
        chunk = self.chunks.get(relationship >> CHUNK_BITS)
        if chunk is None:
            return None
        if not chunk.is_read:
            chunk.load()
        offset = relationship & CHUNK_MASK
        if (patch := chunk.patch) is not None and chr(offset) in patch.offsets:
            type_cell, source, target = patch.cells(offset)
        else:
            types, sources, targets = chunk.views
            type_cell = types[offset]
            source = sources[offset]
            target = targets[offset]
        return None if type_cell == DEAD else (type_cell - 1, source, target)

    def ends(self, ids: IntArray) -> tuple[TypeArray, IntArray, IntArray]:
        """Type ids (-1 where there is no relationship), sources and targets."""
        types, sources, targets = self.gather(ids)
        return types - np.int32(1), sources, targets

    def put(self, relationship: int, type_id: int, source: int, target: int) -> None:
        self.put_cells(relationship, (type_id + 1, source, target))
        self.count += 1

    def write(
        self, parts: list[ChunkRows], types: IntArray | int, sources: IntArray, targets: IntArray
    ) -> None:
        """Store new relationships. ``types`` is one type id for all, or one for each."""
        self.put_pieces(parts, (types + 1, sources, targets))
        self.count += len(sources)

    def erase_one(self, relationship: int) -> None:
        """Remove a relationship that exists."""
        self.put_cells(relationship, (DEAD, 0, 0))
        self.count -= 1

    def erase(self, parts: list[ChunkRows]) -> None:
        """Remove relationships that exist."""
        self.clear_pieces(parts)
        self.count -= sum([part.length for part in parts])

    def sample(self, step_min: int, runs_max: int, run_slots: int) -> IntArray:
        """Sample relationships in runs of ``run_slots`` slots, evenly spaced over the chunks.

        The runs start at least ``step_min`` slots apart, and there are about ``runs_max`` at most.
        Returns the ids of the relationships that exist in those slots.
        """
        order = np.array(self.order(), dtype=np.int64)
        if not len(order):
            return order
        # Positions count through the existing chunks as if they lay end to end. ``end`` is the
        # position after the last relationship.
        last = self.chunks[order.item(-1)].first_array.nonzero()[0]
        end = (len(order) - 1) * CHUNK_IDS + int(last.max(initial=0)) + 1
        starts = np.arange(0, end, max(step_min, end // runs_max, run_slots))
        positions = (starts[:, None] + np.arange(run_slots)).ravel()
        positions = positions[positions < end]
        slots = order[positions >> CHUNK_BITS] << CHUNK_BITS | positions & CHUNK_MASK
        return self.packing.ids(slots[self._gather_pieces(slots, FIRST_FIELD)[0] != DEAD])

    def scan(
        self, start: int, limit: int, type_id: int | None = None
    ) -> tuple[IntArray, int | None]:
        """Scan up to ``limit`` ids from ``start`` on, optionally of one type.

        Also returns the start of the next scan, or None at the end.
        """
        return scan_chunks(self, start, limit, None if type_id is None else type_id + 1)
