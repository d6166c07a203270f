"""The cells of all rare keys or labels in one chunk of 4,096 ids, ordered by entity.

A *name* is the catalog number of a key or a label. A cell's *place* is its entity's offset in the
chunk and then its name, in one number. ``SparseRows`` has the places in ascending order, so the
cells of one entity lie together and are found by bisection. A cell takes 13 bytes.

``SparseRows`` never change. A ``SparseChunk`` keeps recent writes beside them in dictionaries, and
folds those into new rows when they have become many.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterable
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.limits import CATALOG_NAMES_MAX
from rayft.graph.storage.base.blocks import Block, BlockSource, Extent
from rayft.graph.storage.base.distinct import spans
from rayft.graph.storage.cells.chunked import CHUNK_IDS, Epoch
from rayft.graph.storage.cells.tagged_cells import NULL, TAGS, TagArray
from rayft.graph.values.vector import IntArray

__all__ = ["CELL_BYTES", "NO_CELL", "NO_ROWS", "Cell", "CellArrays", "SparseChunk", "SparseRows"]

CELL_BYTES = 13

_NAME_BITS = 16
_NAME_MASK = (1 << _NAME_BITS) - 1
assert CATALOG_NAMES_MAX <= _NAME_MASK

# A chunk keeps up to ``_EDITS_MIN`` edits, plus one per ``_CELLS_PER_EDIT`` cells. Folding the
# edits in copies all cells, so this bounds the amortized cost of an edit.
_EDITS_MIN = 64  # drawn: 1..8
_CELLS_PER_EDIT = 128

Cell = tuple[int, int]  # (type tag, 64-bit payload)
NO_CELL: Cell = (NULL, 0)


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
        return b"".join([self.cells.data, self.places.data, self.tags.data])

    @property
    def size(self) -> int:
        return len(self.places)

    @property
    def names(self) -> npt.NDArray[np.uint16]:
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
        old, replaced = self, self.find(changes.places)
        if (replaced >= 0).any():
            old = self.without(replaced[replaced >= 0])
        new = changes.take(changes.tags != NULL)
        if not new.size and old is not self:
            return old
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


def _arrays_of(cells: list[tuple[int, int, int]]) -> CellArrays:
    """Build sorted arrays from a list of (place, tag, cell value) tuples."""
    places, tags, values = zip(*cells, strict=True) if cells else ((), (), ())
    found = CellArrays(
        np.array(places, np.uint32), np.array(tags, np.uint8), np.array(values, np.int64)
    )
    return found.take(found.places.argsort())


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
            self.extent, self._loaded = block.extent, None


NO_ROWS = SparseRows(_arrays_of([]))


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
        self.epoch, self.rows, self.size = epoch, rows, rows.size
        # Maps an entity offset, then a key or label id, to the edited cell. Copies of the chunk
        # share the inner dictionaries, so a write replaces them instead of modifying them.
        self._edits: dict[int, dict[int, Cell]] = {}
        self.edit_count = 0
        self.counts: Any = None
        self.digests: Any = None
        self.is_hashed = False
        self.stored: tuple[bytes, Hashable] | None = None

    @staticmethod
    def with_edits(rows: SparseRows, edits: CellArrays, size: int) -> SparseChunk:
        """Rebuild a chunk from its ``rows`` and the result of ``edits()``. Reads no block."""
        chunk = SparseChunk(None, rows)
        for place, tag, cell in zip(*[field.tolist() for field in edits], strict=True):
            chunk._edits.setdefault(place >> _NAME_BITS, {})[place & _NAME_MASK] = tag, cell
        chunk.size, chunk.edit_count = size, edits.size
        return chunk

    def copy(self, epoch: Epoch) -> SparseChunk:
        twin = SparseChunk(epoch, self.rows)
        twin._edits, twin.edit_count, twin.size = self._edits.copy(), self.edit_count, self.size
        twin.digests = self.digests
        return twin

    @property
    def edits_max(self) -> int:
        """The number of pending edits that triggers a merge into ``rows``."""
        return _EDITS_MIN + self.rows.size // _CELLS_PER_EDIT

    def cell(self, offset: int, name: int) -> Cell:
        """Return an entity's cell for the key or label ``name``, or ``NO_CELL`` if it has none."""
        edited = self._edits.get(offset)
        if edited is not None and name in edited:
            return edited[name]
        places, tags, cells = self.rows.load()[1]
        place = offset << _NAME_BITS | name
        at = bisect_left(places, place)
        return (tags[at], cells[at]) if at < len(places) and places[at] == place else NO_CELL

    def row(self, offset: int) -> dict[int, Cell]:
        """Return one entity's cells, as an unordered map from key or label id to cell."""
        places, tags, cells = self.rows.load()[1]
        row: dict[int, Cell] = {}
        for at in range(bisect_left(places, offset << _NAME_BITS), len(places)):
            if (place := places[at]) >> _NAME_BITS != offset:
                break
            row[place & _NAME_MASK] = tags[at], cells[at]
        if (edited := self._edits.get(offset)) is None:
            return row
        return {name: cell for name, cell in (row | edited).items() if cell[0]}

    def edits(self, offsets: Iterable[int] | None = None) -> CellArrays:
        """Return the pending edits at ``offsets`` (None: all). A null means a removed cell."""
        edited = self._edits.keys() if offsets is None else self._edits.keys() & offsets
        return _arrays_of(
            [
                (offset << _NAME_BITS | name, tag, cell)
                for offset in edited
                for name, (tag, cell) in self._edits[offset].items()
            ]
        )

    def arrays(self) -> CellArrays:
        """All cells, with the edits applied."""
        arrays = self.rows.load()[0]
        return arrays.changed(self.edits()) if self._edits else arrays

    def of_entities(self, offsets: IntArray) -> CellArrays:
        """Return all cells of the entities at the sorted, distinct ``offsets``."""
        arrays, edits = self.rows.load()[0], self.edits(offsets.tolist())
        found = arrays.take(arrays.spans(offsets)[0])
        return found.changed(edits) if edits.size else found

    def of_name(self, name: int) -> CellArrays:
        """Return all cells of the key or label ``name``, with the edits applied."""
        arrays = self.rows.load()[0]
        found = arrays.take((arrays.names == name).nonzero()[0])
        edited = [
            (offset << _NAME_BITS | name, *row[name])
            for offset, row in self._edits.items()
            if name in row
        ]
        return found.changed(_arrays_of(edited)) if edited else found

    def put(self, offset: int, name: int, cell: Cell) -> None:
        """Write one cell. The caller must update ``size``."""
        edited = self._edits.get(offset)
        self._edits[offset] = {name: cell} if edited is None else {**edited, name: cell}
        self.edit_count += edited is None or name not in edited
        self.counts, self.is_hashed = None, False
