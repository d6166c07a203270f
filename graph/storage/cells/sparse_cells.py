"""Chunked storage for the cells of rare keys and labels (see ``sparse_chunks.py``).

A *name* (a key or label) needs no object here, only a counter and 13 bytes for each cell. All names
share one heap.

Reading one name for many entities visits each of their chunks. So the cells of recently read names
are cached as lists, ordered by id. A write marks its chunk in the name's list, and the next reader
fetches that chunk again.

A *cell* is a type tag and a 64-bit value, which may be the number of a string or object in the
*heap* (``tagged_cells.py``). A *slot* is an entity's position in storage, which is usually its id.
``number`` is the number of a chunk of 4,096 slots, and ``offset`` a position in it.

For example, if only the nodes 3 and 9,000 have the key number 40, then the chunks 0 and 2 have one
cell each, ``total(40)`` is 2, and ``listed(40).ids`` is ``[3, 9000]``. ``tables.py`` decides which
names are stored here.

Versions of a graph (*roots*) share chunks. An *epoch* is a root's token of ownership: a chunk with
the root's current epoch is changed in place, and any other is copied first.
"""

from array import array
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.base.chunk_map import ChunkMap, forked_chunks
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import Epoch, split_by_chunk
from rayft.graph.storage.cells.sparse_chunks import (
    NO_CELL,
    NO_ROWS,
    Cell,
    CellArrays,
    SparseChunk,
    SparseRows,
)
from rayft.graph.storage.cells.tagged_cells import NULL, OBJECT, STRING, TAGS, TagArray, TaggedCells
from rayft.graph.values.vector import IntArray

# Counters are kept in pages of ``PAGE_NAMES`` names. The first write in an epoch copies the page.
_PAGE_BITS = 8  # tuning only; tests vary it from 1 to 3
PAGE_NAMES = 1 << _PAGE_BITS
# The maximum number of names with a cached list of cells, and of stale chunks in each list.
_LISTS_MAX = 64  # tuning only; tests vary it from 1 to 4
_STALE_CHUNKS_MAX = 32  # tuning only; tests vary it from 1 to 4
# Up to this many ids, reading one by one is faster.
_FEW_IDS = 32  # tuning only; tests vary it from 0 to 4
# A read builds a name's list if it touches at least 1 / _LISTED_CHUNKS_DIVISOR of the chunks.
_LISTED_CHUNKS_DIVISOR = 4  # tuning only; tests vary it from 1 to 16


class CellList(NamedTuple):
    """The cells of one key or label, sorted by the ids of their entities."""

    ids: IntArray
    tags: TagArray
    cells: IntArray

    def part(self, start: int, stop: int) -> CellList:
        return CellList(self.ids[start:stop], self.tags[start:stop], self.cells[start:stop])


_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
_NO_LIST = CellList(_NO_IDS, np.empty(0, dtype=np.uint8), _NO_IDS)


def _concatenate_lists(parts: list[CellList]) -> CellList:
    return CellList(*map(np.concatenate, zip(_NO_LIST, *parts, strict=True)))


class SparseCells(TaggedCells):
    """Stores the cells of rare keys or labels (*names*). Each chunk is copied on write.

    ``totals`` counts the cells of each name, in pages of ``PAGE_NAMES`` counters.

    The base class manages the heap. ``counts`` has the number of cells with each tag, and ``_lost``
    that of dropped references to the heap. ``_count_change`` updates both for one write. ``_sweep``
    rebuilds a heap that is mostly garbage, for which it calls ``_all_cells`` and ``_renumber``.
    """

    def __init__(self, epoch: Epoch) -> None:
        super().__init__()
        self.epoch = epoch
        # This may also be a lazily loaded mapping from ``stored/chunk_directories.py``.
        self.chunks: dict[int, SparseChunk] | ChunkMap[SparseChunk] = {}
        self.totals: dict[int, array[int]] = {}
        self._own_pages: set[int] = set()  # the pages of ``totals`` that no other root shares
        # Maps a key or label id to (cached list of its cells, chunks for which that list is stale).
        self._cached_lists: dict[int, tuple[CellList, frozenset[int]]] = {}

    def copy(self, epoch: Epoch) -> SparseCells:
        """Return a copy for the root with ``epoch``, which shares the chunks and the heap."""
        duplicate = SparseCells.__new__(SparseCells)
        duplicate._share_heap(self)
        duplicate.epoch = epoch
        duplicate.chunks = forked_chunks(self.chunks)
        duplicate.totals = self.totals.copy()
        duplicate._own_pages = set()
        duplicate._cached_lists = self._cached_lists.copy()
        return duplicate

    # reads

    def total(self, name: int) -> int:
        """The number of sparse cells of the key or label with the id ``name``."""
        page = self.totals.get(name >> _PAGE_BITS)
        return 0 if page is None else page[name % PAGE_NAMES]

    def all_totals(self) -> tuple[IntArray, IntArray]:
        """Return the sorted ids of the keys or labels with sparse cells, and their cell counts."""
        totals = np.zeros((max(self.totals, default=-1) + 1, PAGE_NAMES), dtype=np.int64)
        for number, page in self.totals.items():
            totals[number] = page
        names = np.flatnonzero(totals)
        return names, totals.take(names)

    def cell(self, name: int, slot: int) -> Cell:
        chunk = self.chunks.get(slot >> CHUNK_BITS)
        return NO_CELL if chunk is None else chunk.cell(slot & CHUNK_MASK, name)

    def row(self, slot: int) -> dict[int, Cell]:
        """Return one entity's sparse cells, as an unordered map from key or label id to cell."""
        chunk = self.chunks.get(slot >> CHUNK_BITS)
        return {} if chunk is None else chunk.row(slot & CHUNK_MASK)

    def rows(self, ids: IntArray) -> Iterator[tuple[IntArray, IntArray, TagArray, IntArray]]:
        """Yield all cells of ``ids`` in batches of (rows in ``ids``, names, tags, cell values)."""
        if not self.chunks or not len(ids):
            return
        all_rows = np.arange(len(ids))
        # (row, name, tag, cell value) from the chunks with few ids, yielded as one last batch.
        singles = list[tuple[int, int, int, int]]()
        for number, rows, _, count in split_by_chunk(ids):
            if (chunk := self.chunks.get(number)) is None:
                continue
            offsets = ids[rows] & CHUNK_MASK
            if count <= _FEW_IDS:
                for row, offset in zip(all_rows[rows].tolist(), offsets.tolist(), strict=True):
                    singles += [(row, name, *cell) for name, cell in chunk.row(offset).items()]
                continue
            arrays = chunk.of_entities(distinct(offsets))
            positions, counts = arrays.spans(offsets)
            if (cells := arrays.take(positions)).size:
                names = cells.names.astype(np.int64)
                yield all_rows[rows].repeat(counts), names, cells.tags, cells.cells
        if singles:
            table = np.array(singles, dtype=np.int64).T
            yield table[0], table[1], table[2].astype(np.uint8), table[3]

    def gather(self, name: int, ids: IntArray) -> tuple[TagArray, IntArray]:
        """Return the tag and the cell value of ``name`` for each of ``ids``."""
        if len(ids) <= _FEW_IDS:
            pairs = np.array([self.cell(name, slot) for slot in ids.tolist()], dtype=np.int64)
            return pairs.ravel()[0::2].astype(np.uint8), pairs.ravel()[1::2].copy()
        # Build the name's whole list only if the read touches enough chunks to pay for it.
        touched_chunks = (
            None if name in self._cached_lists else distinct(ids >> CHUNK_BITS).tolist()
        )
        if touched_chunks is not None and _LISTED_CHUNKS_DIVISOR * len(touched_chunks) < len(
            self.chunks
        ):
            cell_list = self.in_chunks(name, touched_chunks)
        else:
            cell_list = self.listed(name)
        tags = np.zeros(len(ids), dtype=np.uint8)
        cells = np.zeros(len(ids), dtype=np.int64)
        if len(cell_list.ids):
            rows = ((ids >= cell_list.ids[0]) & (ids <= cell_list.ids[-1])).nonzero()[0]
            positions = cell_list.ids.searchsorted(ids[rows])
            hits = cell_list.ids[positions] == ids[rows]
            rows = rows[hits]
            positions = positions[hits]
            tags[rows] = cell_list.tags[positions]
            cells[rows] = cell_list.cells[positions]
        return tags, cells

    def in_chunks(self, name: int, numbers: Iterable[int]) -> CellList:
        """Return the cells of the key or label ``name`` in the sorted chunks ``numbers``."""
        parts = []
        remaining = self.total(name)
        for number in numbers:
            if not remaining:
                break
            chunk = self.chunks.get(number)
            if chunk is not None and (found := chunk.of_name(name)).size:
                ids = found.offsets + (number << CHUNK_BITS)
                parts.append(CellList(ids, found.tags, found.cells))
                remaining -= found.size
        return _concatenate_lists(parts)

    def listed(self, name: int) -> CellList:
        """Return all cells of the key or label ``name``. The result is cached: do not modify it."""
        cell_list, stale_chunks = self._cached_lists.get(name, (None, ()))
        if cell_list is None:
            cell_list = self.in_chunks(name, sorted(self.chunks))
        elif stale_chunks:
            # Keep the cached list between the stale chunks, and read only those chunks again.
            parts = []
            start = 0
            for number in sorted(stale_chunks):
                bounds = cell_list.ids.searchsorted(
                    [number << CHUNK_BITS, number + 1 << CHUNK_BITS]
                )
                parts.append(cell_list.part(start, bounds.item(0)))
                parts.append(self.in_chunks(name, [number]))
                start = bounds.item(1)
            cell_list = _concatenate_lists([*parts, cell_list.part(start, len(cell_list.ids))])
        else:
            return cell_list
        size_bytes = sum([field.nbytes for field in cell_list])
        if len(self._cached_lists) >= _LISTS_MAX or not SPARE_MEMORY.has_room(size_bytes):
            self._cached_lists = {}
        self._cached_lists[name] = cell_list, frozenset()
        return cell_list

    # writes (by the root that owns this epoch)

    def put(self, name: int, slot: int, cell: Cell) -> tuple[bool, bool]:
        """Write one cell.

        Returns whether the cell existed before, and whether the write caused the chunk's pending
        edits to be merged into its rows.
        """
        number = slot >> CHUNK_BITS
        offset = slot & CHUNK_MASK
        tag = cell[0]
        chunk = self.chunks.get(number)
        old = NO_CELL if chunk is None else chunk.cell(offset, name)
        if old == cell:
            return tag != NULL, False
        if chunk is None:
            chunk = self.chunks[number] = SparseChunk(self.epoch, NO_ROWS)
        elif chunk.epoch is not self.epoch:
            chunk = self.chunks[number] = chunk.copy(self.epoch)
        chunk.put(offset, name, cell)
        added = (tag != NULL) - (old[0] != NULL)
        chunk.size += added
        self._record_write(name, number, added)
        # Merge the edits into the rows when they are many. An empty chunk is dropped here, too.
        if merges_edits := not chunk.size or chunk.edit_count >= chunk.edits_max:
            self._set_chunk(number, chunk.arrays())
        self._count_change(old[0], tag)
        return old[0] != NULL, merges_edits

    def takes_singly(self, number: int, count: int) -> bool:
        """Whether ``put`` is faster than ``merge`` for writing ``count`` cells of a chunk."""
        chunk = self.chunks.get(number)
        return count < (_FEW_IDS if chunk is None else chunk.edits_max // 2)

    def merge(self, number: int, changes: CellArrays) -> int:
        """Write many cells of one chunk, and return how many of them existed before.

        A null in ``changes`` removes the cell.
        """
        chunk = self.chunks.get(number) or SparseChunk(None, NO_ROWS)
        arrays = chunk.arrays()
        positions = arrays.find(changes.places)
        old = arrays.take(positions[positions >= 0])
        new = changes.take(changes.tags != NULL)
        if old.size or new.size:
            self._set_chunk(number, arrays.changed(changes))
            self._update_counters(number, old, -1)
            self._update_counters(number, new, 1)
        if new.size:
            self._sweep()
        return old.size

    def remove(self, number: int, cells: CellArrays) -> None:
        """Remove some cells of one chunk."""
        self.merge(number, cells._replace(tags=np.zeros_like(cells.tags)))

    def replace_chunks(self, numbers: list[int], chunks: dict[int, CellArrays]) -> None:
        """Replace some chunks by others that hold the same cells in different slots."""
        self._cached_lists = {}
        for number in numbers:
            del self.chunks[number]
        for number, arrays in chunks.items():
            self._set_chunk(number, arrays)

    def _set_chunk(self, number: int, arrays: CellArrays) -> None:
        """Replace a chunk by one with the cells ``arrays`` and no edits, or drop it if empty."""
        if arrays.size:
            self.chunks[number] = SparseChunk(self.epoch, SparseRows(arrays))
        else:
            del self.chunks[number]

    def _update_counters(self, number: int, cells: CellArrays, sign: int) -> None:
        """Update the counters after a chunk has gained (``sign`` 1) or lost (-1) ``cells``."""
        if not cells.size:
            return
        by_tag = np.bincount(cells.tags, minlength=TAGS).tolist()
        self.counts = [had + sign * more for had, more in zip(self.counts, by_tag, strict=True)]
        if sign < 0:
            self._lost += by_tag[STRING] + by_tag[OBJECT]
        names, counts = np.unique(cells.names, return_counts=True)
        for name, count in zip(names.tolist(), counts.tolist(), strict=True):
            self._record_write(name, number, sign * count)

    def _record_write(self, name: int, number: int, added: int) -> None:
        """Adjust a key's or label's cell count, and mark the chunk as stale in its cached list."""
        if added:
            page = name >> _PAGE_BITS
            if page not in self._own_pages:
                self.totals[page] = array("q", self.totals.get(page) or bytes(8 * PAGE_NAMES))
                self._own_pages.add(page)
            self.totals[page][name % PAGE_NAMES] += added
        if name in self._cached_lists:
            cell_list, stale_chunks = self._cached_lists.pop(name)
            if len(stale_chunks) < _STALE_CHUNKS_MAX:
                self._cached_lists[name] = cell_list, stale_chunks | {number}

    def _all_cells(self) -> Iterator[tuple[TagArray, IntArray]]:
        """Yield the tags and the cell values of each chunk."""
        for chunk in list(self.chunks.values()):
            arrays = chunk.arrays()
            yield arrays.tags, arrays.cells

    def _renumber(self, numbers: IntArray) -> None:
        """Point the cells at a rebuilt heap, in which the old value ``n`` is ``numbers[n]``."""
        self._cached_lists = {}
        for number, chunk in list(self.chunks.items()):
            arrays = chunk.arrays()
            # Strings and objects have the highest tags, and only they lie in the heap.
            rows = np.flatnonzero(arrays.tags >= STRING)
            cells = arrays.cells.copy()
            # A cell overwritten by an edit may still refer to the old heap.
            if rows.size or chunk.edit_count:
                cells[rows] = numbers[cells[rows]]
                self._set_chunk(number, arrays._replace(cells=cells))
