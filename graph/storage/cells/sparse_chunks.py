"""Stores the cells of all rare keys or labels for one chunk of 4,096 ids, ordered by entity.

A *name* is the catalog number of a key or a label. A cell's *place* is its entity's offset in the
chunk and then its name, in one number. ``SparseRows`` has the places in ascending order, so the
cells of one entity lie together and are found by bisection. A cell takes 13 bytes.

``SparseRows`` never change. A ``SparseChunk`` keeps recent writes beside them as *edits*, in the
same form, and folds those into new rows when they have become many.

For example, the key number 40 of the entity at offset 3 has the place ``3 << 16 | 40``. Its cell is
a type tag and a 64-bit value (``tagged_cells.py``). Removing that property adds an edit with the
same place and the tag ``NULL``.
"""

from array import array
from bisect import bisect_left
from collections.abc import Hashable
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.limits import CATALOG_NAMES_MAX
from rayft.graph.storage.base.blocks import Block, BlockSource, Extent
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.storage.cells.chunked import Epoch
from rayft.graph.storage.cells.tagged_cells import NULL, TAGS, TagArray
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import IntArray

CELL_BYTES = 13

_NAME_BITS = 16
_NAME_MASK = (1 << _NAME_BITS) - 1
assert CATALOG_NAMES_MAX <= _NAME_MASK

# A chunk keeps up to ``_EDITS_MIN`` edits, plus one per ``_CELLS_PER_EDIT`` cells. Folding the
# edits in copies all cells, so this bounds the amortized cost of an edit.
_EDITS_MIN = 64  # tuning only; tests vary it from 1 to 8
_CELLS_PER_EDIT = 128

Cell = tuple[int, int]  # (type tag, 64-bit payload)
NO_CELL: Cell = (NULL, 0)
# The fields of ``CellArrays``, in arrays that can grow.
_Edits = tuple["array[int]", "array[int]", "array[int]"]


class CellArrays(NamedTuple):
    """The sparse cells of one chunk, as parallel arrays sorted by ``places``.

    A *place* is a unique integer that combines an entity's offset and a key or label id.
    """

    places: npt.NDArray[np.uint32]
    tags: TagArray
    cells: IntArray

    @staticmethod
    def of(name: int | IntArray, offsets: IntArray, tags: TagArray, cells: IntArray) -> CellArrays:
        """Build sorted arrays from distinct cells.

        ``name`` is one key or label id for all cells, or an array with one for each.
        """
        places = (offsets << _NAME_BITS | name).astype(np.uint32)
        return CellArrays(places, tags, cells).take(places.argsort())

    @staticmethod
    def parse(data: bytes | memoryview) -> CellArrays | None:
        """Parse the output of ``encode`` without copying it. Returns None if it is malformed."""
        size, rest = divmod(len(data), CELL_BYTES)
        places = np.frombuffer(data[8 * size : 12 * size], np.uint32)
        tags = np.frombuffer(data[12 * size :], np.uint8)
        if rest or (places[1:] <= places[:-1]).any():
            return None
        if size and (places.item(-1) >> _NAME_BITS >= CHUNK_IDS or tags.max() >= TAGS):
            return None
        return CellArrays(places, tags, np.frombuffer(data[: 8 * size], np.int64))

    def encode(self) -> bytes:
        """Return the stored form: all values (8 bytes each), all places (4), and all tags (1)."""
        return b"".join([self.cells.data, self.places.data, self.tags.data])

    @property
    def size(self) -> int:
        return len(self.places)

    @property
    def names(self) -> npt.NDArray[np.uint16]:
        """The key or label id of each cell, which is the lower 16 bits of its place."""
        return self.places.astype(np.uint16)

    @property
    def offsets(self) -> IntArray:
        return (self.places >> _NAME_BITS).astype(np.int64)

    def take(self, rows: Any) -> CellArrays:
        """The cells at some positions, or where a mask is true."""
        return CellArrays(self.places[rows], self.tags[rows], self.cells[rows])

    def find(self, places: npt.NDArray[np.uint32]) -> IntArray:
        """The position of the cell at each of ``places``, or -1."""
        if not self.size:
            return np.full(len(places), -1)
        found = self.places.searchsorted(places)
        return np.where(self.places.take(found, mode="clip") == places, found, -1)

    def spans(self, offsets: IntArray) -> tuple[IntArray, IntArray]:
        """Return the cell positions of the entities at ``offsets``, and each entity's count."""
        firsts = (offsets << _NAME_BITS).astype(np.uint32)
        starts = self.places.searchsorted(firsts)
        counts = self.places.searchsorted(firsts + np.uint32(1 << _NAME_BITS)) - starts
        return spans(starts, counts), counts

    def changed(self, changes: CellArrays) -> CellArrays:
        """Return a copy with ``changes`` applied. A null in ``changes`` removes the cell."""
        old = self
        replaced = self.find(changes.places)
        if (replaced >= 0).any():
            old = self.without(replaced[replaced >= 0])
        new = changes.take(changes.tags != NULL)
        if not new.size and old is not self:
            return old
        # Merge the two sorted lists. A new cell comes after the smaller old and new ones.
        positions = old.places.searchsorted(new.places) + np.arange(new.size)
        are_old = np.ones(old.size + new.size, dtype=np.bool_)
        are_old[positions] = False
        fields: list[Any] = [np.empty(len(are_old), field.dtype) for field in old]
        for field, of_old, of_new in zip(fields, old, new, strict=True):
            field[are_old], field[positions] = of_old, of_new
        return CellArrays(*fields)

    def without(self, positions: IntArray) -> CellArrays:
        kept = np.ones(self.size, dtype=np.bool_)
        kept[positions] = False
        return self.take(kept)


class SparseRows:
    """The immutable part of a sparse chunk: ``size`` cells, held in memory or in ``block``.

    ``extent`` is the block's location, if the cells are read from there.
    """

    __slots__ = ("__weakref__", "_loaded", "block", "extent", "size")

    def __init__(self, arrays: CellArrays) -> None:
        self._loaded: tuple[CellArrays, list[Any]] | None = arrays, [each.data for each in arrays]
        self.size = arrays.size
        self.block: Block | None = None
        self.extent: Extent | None = None

    @staticmethod
    def in_block(block: Block, size: int) -> SparseRows:
        """Create rows that are loaded from ``block`` on first use."""
        rows = SparseRows(NO_ROWS.load()[0])
        rows.block, rows.extent, rows.size, rows._loaded = block, block.extent, size, None
        return rows

    def load(self) -> tuple[CellArrays, list[Any]]:
        """The arrays, and memoryviews of them. Raises ``CorruptionError``."""
        loaded = self._loaded
        if loaded is None:
            assert self.block is not None and self.extent is not None
            arrays = CellArrays.parse(self.extent.read())
            if arrays is None or arrays.size != self.size:
                raise self.block.malformed()
            loaded = self._loaded = arrays, [each.data for each in arrays]
        return loaded

    def adopt(self, source: BlockSource) -> None:
        """Switch to reading the cells from their stored block, if ``source`` has that block."""
        block = self.block
        if block is not None and block.locate(source) and self.extent is not block.extent:
            self.extent = block.extent
            self._loaded = None


_NO_CELLS = CellArrays(np.empty(0, np.uint32), np.empty(0, np.uint8), np.empty(0, np.int64))
NO_ROWS = SparseRows(_NO_CELLS)
_NO_EDITS: _Edits = array("I"), array("B"), array("q")  # never written to


class SparseChunk:
    """One chunk of sparse cells: immutable ``rows`` plus pending edits. Only ``epoch`` may write.

    ``size`` is the number of non-null cells. ``counts`` is a cache, as in ``CellChunk``. While an
    opened chunk is unchanged, ``stored`` has the patch and the heap that it was opened with.
    ``digest.py`` caches hashes in ``digests``. Unless ``is_hashed`` is set, they are stale for the
    names that have edits.
    """

    __slots__ = (
        "__weakref__",
        "_edits",
        "counts",
        "digests",
        "edit_count",
        "epoch",
        "is_hashed",
        "rows",
        "size",
        "stored",
    )

    def __init__(self, epoch: Epoch | None, rows: SparseRows) -> None:
        self.epoch = epoch
        self.rows = rows
        self.size = rows.size
        self._edits = _NO_EDITS
        self.edit_count = 0
        self.counts: Any = None
        self.digests: Any = None
        self.is_hashed = False
        self.stored: tuple[bytes, Hashable] | None = None

    @staticmethod
    def with_edits(rows: SparseRows, edits: CellArrays, size: int) -> SparseChunk:
        """Rebuild a chunk from its ``rows`` and the result of ``edits()``. Reads no block."""
        chunk = SparseChunk(None, rows)
        if edits.size:
            places, tags, cells = [field.tobytes() for field in edits]
            chunk._edits = array("I", places), array("B", tags), array("q", cells)
        chunk.size, chunk.edit_count = size, edits.size
        return chunk

    def copy(self, epoch: Epoch) -> SparseChunk:
        twin = SparseChunk(epoch, self.rows)
        if self.edit_count:
            places, tags, cells = self._edits
            twin._edits = places[:], tags[:], cells[:]
        twin.edit_count = self.edit_count
        twin.size = self.size
        twin.digests = self.digests
        return twin

    @property
    def edits_max(self) -> int:
        """The number of pending edits that triggers a merge into ``rows``."""
        return _EDITS_MIN + self.rows.size // _CELLS_PER_EDIT

    def cell(self, offset: int, name: int) -> Cell:
        """Return an entity's cell for the key or label ``name``, or ``NO_CELL`` if it has none."""
        place = offset << _NAME_BITS | name
        if self.edit_count:
            places, tags, cells = self._edits
            index = bisect_left(places, place)
            if index < len(places) and places[index] == place:
                return tags[index], cells[index]
        places, tags, cells = self.rows.load()[1]
        index = bisect_left(places, place)
        return (
            (tags[index], cells[index])
            if index < len(places) and places[index] == place
            else NO_CELL
        )

    def row(self, offset: int) -> dict[int, Cell]:
        """Return one entity's cells, as an unordered map from key or label id to cell."""
        row = _row_of(offset, *self.rows.load()[1]) if self.rows.size else {}
        if not self.edit_count or not (edited := _row_of(offset, *self._edits)):
            return row
        # Edits override the rows, and an edit with the tag ``NULL`` (0) removes the cell.
        return {name: cell for name, cell in (row | edited).items() if cell[0]}

    def edits(self) -> CellArrays:
        """Return the pending edits. A null means a removed cell."""
        if not self.edit_count:
            return _NO_CELLS
        places, tags, cells = self._edits
        return CellArrays(
            np.frombuffer(places.tobytes(), np.uint32),
            np.frombuffer(tags.tobytes(), np.uint8),
            np.frombuffer(cells.tobytes(), np.int64),
        )

    def arrays(self) -> CellArrays:
        """All cells, with the edits applied."""
        arrays = self.rows.load()[0]
        return arrays.changed(self.edits()) if self.edit_count else arrays

    def of_entities(self, offsets: IntArray) -> CellArrays:
        """Return all cells of the entities at the sorted, distinct ``offsets``."""
        arrays = self.rows.load()[0]
        found = arrays.take(arrays.spans(offsets)[0])
        if not self.edit_count:
            return found
        edits = self.edits()
        edits = edits.take(edits.spans(offsets)[0])
        return found.changed(edits) if edits.size else found

    def of_name(self, name: int) -> CellArrays:
        """Return all cells of the key or label ``name``, with the edits applied."""
        arrays = self.rows.load()[0]
        found = arrays.take((arrays.names == name).nonzero()[0])
        if not self.edit_count:
            return found
        edits = self.edits()
        edits = edits.take((edits.names == name).nonzero()[0])
        return found.changed(edits) if edits.size else found

    def put(self, offset: int, name: int, cell: Cell) -> None:
        """Write one cell. The caller must update ``size``."""
        if not self.edit_count:
            self._edits = array("I"), array("B"), array("q")
        places, tags, cells = self._edits
        place = offset << _NAME_BITS | name
        index = bisect_left(places, place)
        if index < len(places) and places[index] == place:
            tags[index], cells[index] = cell
        else:
            cells.insert(index, cell[1])
            tags.insert(index, cell[0])
            places.insert(index, place)
            self.edit_count += 1
        self.counts = None
        self.is_hashed = False


def _row_of(offset: int, places: Any, tags: Any, cells: Any) -> dict[int, Cell]:
    """Return the cells of the entity at ``offset`` in the given parallel arrays, by name."""
    row: dict[int, Cell] = {}
    for index in range(bisect_left(places, offset << _NAME_BITS), len(places)):
        if (place := places[index]) >> _NAME_BITS != offset:
            break
        row[place & _NAME_MASK] = tags[index], cells[index]
    return row
