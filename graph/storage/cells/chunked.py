"""The copy-on-write array on which property columns, label bitmaps and the relationship table rest.

A ``Chunked`` maps an id to a *cell*, a tuple of one to three numbers called *fields*. Ids are cut
into *chunks* of 4,096, and a ``CellChunk`` has one NumPy array for each field. A chunk that nobody
has written to is absent. For a column, whose fields are a type tag and a value::

    id 4100  ->  chunks[1], at offset 4  ->  (arrays[0][4], arrays[1][4]) == (INTEGER, 30)

``put_cells`` writes one id, ``put_pieces`` writes many, and ``gather`` reads many. A *piece* or
*part* is the share of such a read or write that falls in one chunk (``ChunkRows``). ``number`` is
always the number of a chunk.

*Slots.* Chunks are laid out by *slot*, which equals the id until compaction packs the survivors of
mass deletions together (``packing.py``). The bitmap of all nodes and the relationship table
translate ids by their ``packing``. Other arrays are given slots by their table (``tables.py``).

*Copy on write.* Each version of the graph (a *root*) has its own ``Epoch``. An array writes in
place only to chunks that carry its epoch. Any other chunk is replaced by a new one, which borrows
the old arrays and keeps the changed cells beside them in a *patch* (``patches.py``). The arrays are
copied only when the patch grows too long. So a write costs what it changes, however widely it is
spread. A scan applies the patch of a chunk in memory for good (``CellChunk.arrays``).

*Flat form.* A gather costs some microseconds for each chunk that it touches. An array adds up that
cost, and when the sum equals the cost of copying all chunks, it lays them end to end in one flat
array. A gather is then a single ``take``. The chunks become views of that array, so memory is not
doubled. A chunk that is written afterwards is *dirty*: it is read the slow way until the next
rebuild.

*Stored chunks.* After a checkpoint, a chunk's arrays may be read-only views of a block in a file
(``stored/chunks.py``), with a patch beside them for good. The flat form of such an array is a page
table, which points at the chunks where they lie (``cells/page_table.py``).

*Threads.* Only readers build a flat form, and a reader's root is not written to meanwhile. The
build replaces chunks by views with equal contents, and then publishes the flat form in one
assignment, so two readers may build at once. Code that writes must call ``own`` immediately before
it writes, and must not gather in between.
"""

import mmap
import threading
from collections.abc import Hashable, Sequence
from contextlib import suppress
from functools import cache, reduce
from itertools import pairwise
from operator import or_
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import Block, Extent
from rayft.graph.storage.base.chunk_map import ChunkMap, forked_chunks
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK, ChunkIndex
from rayft.graph.storage.cells.packing import NO_PACKS
from rayft.graph.storage.cells.page_table import PAGES_SPARSENESS_MAX, CellPages
from rayft.graph.storage.cells.patches import (
    Arrays,
    Cells,
    Layout,
    Patch,
    joined_patches,
    row_format,
)
from rayft.graph.values.vector import IntArray

# A flat array also covers the gaps between chunks while it spans at most ``_FLAT_SPARSENESS_MAX``
# times the chunks that exist, plus a fixed allowance.
_FLAT_SPARSENESS_MAX = 8  # tuning only; tests vary it from 1 to 4
_FLAT_SPARE_CHUNKS = 64  # tuning only; tests vary it from 0 to 4
# ``zeros_with_holes`` allocates a plain array if more than this fraction of it will be written.
_DENSE_FRACTION = 0.8
# The maximum number of cells in a stored patch. A checkpoint writes a new block beyond that.
PATCH_CELLS_MAX = 256  # tuning only; tests vary it from 1 to 2
# The same for a patch over zeros. A small graph thus has plain arrays, which are faster to read.
ZEROS_PATCH_CELLS_MAX = 32  # tuning only; tests vary it from 1 to 2
# The maximum number of cells in a patch in memory. The margin lets a checkpoint rewrite a chunk
# from its block, before a write has to copy it into the heap.
_MEMORY_PATCH_CELLS_MAX = 768  # tuning only; tests vary it from 3 to 8
# Up to this many cells of a chunk are written one by one, which is faster than by NumPy.
_FEW_CELLS = 8  # tuning only; tests vary it from 0 to 2
# A write of more cells copies the chunk if the whole array has at most this many, and so takes
# about a megabyte. That is faster still.
_COPIED_CHUNKS_MAX = 32  # tuning only; tests vary it from 0 to 1
# The maximum number of ids to handle one by one. No deadline is checked during that loop.
_SCATTERED_MAX = 2_048  # tuning only; tests vary it from 0 to 16
# The same for reads of cells, which take far less time each.
_SINGLE_READS_MAX = 131_072  # tuning only; tests vary it from 0 to 16
# Fewer ids are sorted by comparison, which has a lower fixed cost.
_RADIX_ROWS_MIN = 256  # tuning only; tests vary it from 1 to 16
# The number of single reads that take as long as one gather from a chunk.
_READS_PER_PIECE = 8  # tuning only; tests vary it from 1 to 4
# Building a page table copies each chunk that is in memory rather than in a block. Copying one
# chunk costs as much as this many gathers from a chunk.
_PIECES_PER_COPY = 16  # tuning only; tests vary it from 0 to 4


# The layout of a narrow block of the relationship table. ``CellChunk.views`` and ``layers`` show
# its arrays as they are stored. All other arrays, and all writable ones, have the table's types.
NARROW_LAYOUT: Layout = ((np.uint16, 0), (np.int32, 0), (np.int32, 0))
_NARROW_TYPE = np.dtype(np.uint16)
_WIDE_TYPES: tuple[Any, ...] = np.int32, np.int64, np.int64


class Epoch:
    """An ownership token for copy on write. A root gets a new epoch whenever it is forked.

    The root may modify in place only the data that carries its current epoch.
    """

    __slots__ = ()


class ChunkRows(NamedTuple):
    """The rows of an id array that fall in one chunk: ``ids[rows] & mask == offsets``.

    ``chunk`` is the chunk's number, and ``length`` the number of rows. ``rows`` and ``offsets`` are
    arrays or slices. For the ids ``[5, 4100, 9]``, chunk 0 has the rows ``[0, 2]`` and the offsets
    ``[5, 9]``, and chunk 1 has the row ``[1]`` and the offset ``[4]``.
    """

    chunk: int
    rows: Any
    offsets: Any
    length: int


class StoredChunk(NamedTuple):
    """A stored chunk: the block ``base`` with its arrays, and a ``patch`` of changed cells.

    For a column opened from blocks, ``heap`` identifies the heap to which the cells refer.
    """

    base: Block
    patch: bytes
    layout: Layout
    heap: Hashable = None

    @property
    def has_long_patch(self) -> bool:
        """Whether the patch is so long that loading applies it to a copy of the arrays."""
        cells_max = ZEROS_PATCH_CELLS_MAX if self.base is ZEROS else _MEMORY_PATCH_CELLS_MAX
        return len(self.patch) > cells_max * row_format(self.layout).size

    def parsed_patch(self) -> Patch | None:
        """Check and return the patch, if there is one. Raises ``CorruptionError``."""
        if not self.patch:
            return None
        format = row_format(self.layout)
        if len(self.patch) % format.size:
            raise self.base.malformed()
        offsets = np.frombuffer(self.patch, format.dtype)["offset"]
        if offsets.item(-1) >= CHUNK_IDS or np.count_nonzero(offsets[1:] <= offsets[:-1]):
            raise self.base.malformed()
        return Patch.of_rows(format, self.patch)


def split_by_chunk(ids: IntArray) -> list[ChunkRows]:
    """Group the non-empty, possibly unsorted ``ids`` by chunk. Consecutive ids give slices."""
    count = len(ids)
    first = ids.item(0)
    if count == 1:
        return [ChunkRows(first >> CHUNK_BITS, _FIRST_ROW, _slice_at(first & CHUNK_MASK, 1), 1)]
    if _is_range(ids):
        return _split_range_by_chunk(first, count)
    order, numbers, cuts = sorted_by_chunk(ids)
    offsets = (ids if order is None else ids[order]) & CHUNK_MASK
    result = []
    for number, (start, stop) in zip(numbers, pairwise(cuts), strict=True):
        rows: Any = slice(start, stop) if order is None else order[start:stop]
        result.append(ChunkRows(number, rows, offsets[start:stop], stop - start))
    return result


def sorted_by_chunk(ids: IntArray) -> tuple[IntArray | None, list[int], list[int]]:
    """Sort ``ids`` (not empty) by chunk, keeping their order within each.

    Returns the sorting permutation (None if ``ids`` is sorted by chunk already), the chunk numbers,
    and the start position of each chunk followed by the end of the last one.
    """
    numbers = ids >> CHUNK_BITS
    is_boundary = numbers[1:] != numbers[:-1]
    if not np.count_nonzero(is_boundary):
        return None, [numbers.item(0)], [0, len(ids)]
    order: IntArray | None = None
    if np.count_nonzero(numbers[1:] < numbers[:-1]):
        sort_keys: npt.NDArray[Any] = numbers
        if (
            len(ids) >= _RADIX_ROWS_MIN
            and int(numbers.max()) - (low := int(numbers.min())) < 65_536
        ):
            sort_keys = (numbers - low).astype(np.uint16)  # NumPy sorts 16-bit keys by radix
        order = sort_keys.argsort(kind="stable")
        numbers = numbers[order]
        is_boundary = numbers[1:] != numbers[:-1]
    starts = is_boundary.nonzero()[0] + 1
    return order, [numbers.item(0), *numbers[starts].tolist()], [0, *starts.tolist(), len(ids)]


def is_scattered(ids: IntArray, rows_max: int) -> bool:
    """Whether ``ids`` are few, and average at most ``rows_max`` per chunk that they touch.

    Such ids are faster to handle one by one than chunk by chunk.
    """
    return len(ids) <= _SCATTERED_MAX and _are_few_per_chunk(ids, rows_max)


def _are_few_per_chunk(ids: IntArray, rows_max: int) -> bool:
    """Whether ``ids`` average at most ``rows_max`` per chunk that they touch."""
    count = len(ids)
    if count <= rows_max:
        return True
    numbers = ids >> CHUNK_BITS
    # There are too many ids even if they touch every chunk in their range.
    if count >= _RADIX_ROWS_MIN and count > rows_max * (int(numbers.max() - numbers.min()) + 1):
        return False
    return count <= rows_max * len(set(numbers.tolist()))


def _is_range(ids: IntArray) -> bool:
    """Whether the ids are consecutive and ascending."""
    return ids.item(-1) - ids.item(0) == len(ids) - 1 and not np.count_nonzero(ids[1:] <= ids[:-1])


def _split_range_by_chunk(first: int, count: int) -> list[ChunkRows]:
    """Group the ``count`` consecutive ids from ``first`` on by chunk."""
    result = []
    row = 0
    while row < count:
        offset = (first + row) & CHUNK_MASK
        length = min(count - row, CHUNK_IDS - offset)
        number = (first + row) >> CHUNK_BITS
        result.append(
            ChunkRows(number, slice(row, row + length), _slice_at(offset, length), length)
        )
        row += length
    return result


def _slice_at(start: int, length: int) -> slice:
    return slice(start, start + length)


def zeros_with_holes(length: int, dtype: Any, filled_fraction: float) -> npt.NDArray[Any]:
    """Allocate a zeroed array, of which the fraction ``filled_fraction`` will be written.

    If that fraction is small, the array is mapped so that unwritten pages take no memory.

    Ids are never reused, so a graph whose contents are replaced again and again is mostly holes.
    """
    if filled_fraction > _DENSE_FRACTION:
        return np.zeros(length, dtype)
    pages = mmap.mmap(-1, length * np.dtype(dtype).itemsize, access=mmap.ACCESS_COPY)
    return np.frombuffer(pages, dtype)


def worth_reading(unread: int, total: int) -> bool:
    """Whether to load the ``unread`` of ``total`` stored chunks when building a page table.

    They are loaded once at least half of all chunks have been read. This avoids loading a large
    graph of which only a part is used.
    """
    return 2 * unread <= total


_FIRST_ROW = slice(0, 1)
# Below this many ids, gathering is faster than checking whether they lie close together.
_NEAR_IDS_MIN = 64  # tuning only; tests vary it from 2 to 16
# The number of cells that can be copied in the time of one page table lookup. The first value is
# for columns, and the second for bitmaps.
_SPAN_PER_ID = 8  # tuning only; tests vary it from 1 to 4
_BITMAP_SPAN_PER_ID = 32  # tuning only; tests vary it from 1 to 4
_ALL_FIELDS = slice(None)
FIRST_FIELD = slice(0, 1)  # of a cell, which is zero if the cell is empty


class ChunkFamily:
    """The state that is shared by all chunks which borrow the same arrays.

    ``last_stored`` has the patch, the arrays and the stored form of the member that was stored
    last. A member that was patched meanwhile can move to the same block (``stored/chunks.py``).
    """

    __slots__ = ("last_stored",)

    def __init__(self) -> None:
        self.last_stored: tuple[Patch | None, Arrays, StoredChunk] | None = None

    def record(self, patch: Patch | None, arrays: Arrays, stored: StoredChunk) -> None:
        """Set ``last_stored``, without the block's location, which would keep its file open."""
        base = Block(stored.base.name, is_narrow=stored.base.is_narrow)
        self.last_stored = patch, arrays, StoredChunk(base, stored.patch, stored.layout)


class CellChunk:
    """The cells of 4,096 ids, and the epoch that may write them in place.

    ``digest``, ``codes``, ``counts`` and ``common`` are caches that a write resets to None. They
    are filled by ``digest.py``, ``value_codes.py``, ``procedures/chunk_counts.py`` and
    ``common_cell``, respectively.

    A reader of one id takes its cells from ``patch``, or else from ``views``, which are memoryviews
    of the arrays. It must look in this order, since another reader may merge the two. Before that
    it must ``load`` a chunk of which ``is_read`` is false.

    ``stored`` is the stored form of this chunk. ``origin`` is the stored form of this chunk or of
    one that it was copied from. ``extent`` locates the arrays if they are views of a block.
    """

    __slots__ = (
        "__weakref__",
        "_arrays",
        "_family",
        "codes",
        "common",
        "counts",
        "digest",
        "epoch",
        "extent",
        "is_read",
        "origin",
        "patch",
        "stored",
        "views",
    )

    def __init__(
        self, epoch: Epoch | None, arrays: Arrays, digest: bytes | None = None, codes: Any = None
    ) -> None:
        self.epoch = epoch
        self._arrays = arrays
        self.views: tuple[Any, ...] = tuple([array.data for array in arrays])
        self.patch: Patch | None = None
        self._family: ChunkFamily | None = None
        self.digest = digest
        self.codes = codes
        self.counts: Any = None
        self.common: int | None = None
        self.origin: StoredChunk | None = None
        self.stored: StoredChunk | None = None
        self.extent: Extent | None = None
        self.is_read = True

    @staticmethod
    def unread(stored: StoredChunk) -> CellChunk:
        """Create a lazily loaded chunk, whose block is read on first use."""
        chunk = CellChunk(None, ())
        chunk.stored, chunk.origin, chunk.extent = stored, stored, stored.base.extent
        chunk.is_read = False
        return chunk

    def load(self) -> None:
        """Read the block of a stored chunk, or raise ``CorruptionError`` and stay unread."""
        stored = self.stored
        if self.is_read or stored is None:
            return
        unpatched = base_chunk(stored.base, stored.layout)
        patch = stored.parsed_patch()
        if patch is not None and stored.has_long_patch:
            unpatched = CellChunk(None, unpatched.copied_arrays())
            patch.write_to(unpatched._arrays)
            patch = None
        with _load_lock:
            if not self.is_read:  # otherwise another thread has loaded the chunk first
                self._arrays = unpatched._arrays
                self.views = unpatched.views
                self.extent = unpatched.extent
                self.patch = patch
                self.is_read = True

    @property
    def arrays(self) -> Arrays:
        """The chunk's arrays, one for each field of its cells, with the patch applied.

        As a side effect, a patched chunk usually switches to the patched copy and drops its patch.
        """
        if not self.is_read:
            self.load()
        if (patch := self.patch) is not None:
            arrays = self.copied_arrays()
            patch.write_to(arrays)
            # A stored chunk caches the patched copy only if it is a bitmap, which is small.
            if self.extent is not None and len(arrays) > 1:
                return arrays
            self._arrays = arrays
            self.views = tuple([array.data for array in arrays])
            self.extent = self._family = None
            self.patch = None
        return _widened(self._arrays)

    @property
    def first_array(self) -> npt.NDArray[Any]:
        """The values of ``arrays[0]``. The other arrays of a stored chunk are not copied."""
        patch, arrays = self.layers()
        if patch is not None and (self.extent is None or len(arrays) == 1):
            return self.arrays[0]
        return self.first_cells()

    def first_cells(self) -> npt.NDArray[Any]:
        """Return the same cells as ``first_array``, without folding the chunk's patch into it."""
        patch, arrays = self.layers()
        if patch is None:
            return arrays[0]
        first = np.frombuffer(bytearray(arrays[0].data), arrays[0].dtype)
        patch.write_to((first,))
        return first

    def first_cell(self, offset: int) -> int:
        """Return the first field at ``offset``. The chunk must have been read."""
        if (patch := self.patch) is not None and chr(offset) in patch.offsets:
            return patch.cells(offset)[0]
        first: int = self.views[0][offset]
        return first

    def take(self, offsets: IntArray | slice, fields: slice) -> Arrays:
        """Return the ``fields`` of the cells at ``offsets``. A slice may give views."""
        patch, arrays = self.layers()
        if patch is not None:
            # For many offsets, apply the patch to a copy of the arrays. For few, read the unpatched
            # arrays and correct the result.
            rows_max = _NEAR_IDS_MIN if self.extent is None else _MEMORY_PATCH_CELLS_MAX
            if isinstance(offsets, slice) or len(offsets) > rows_max:
                arrays = (self.first_array,) if fields == FIRST_FIELD else self.arrays
            elif len(offsets) > _NEAR_IDS_MIN or patch.has_any(offsets.tolist()):
                cells = _take_fields(arrays, offsets, fields)
                patch.correct(offsets, cells, fields)
                return cells
        return _take_fields(arrays, offsets, fields)

    def common_cell(self) -> int:
        """Return the value that all ids share in the first field, or 0 if they differ.

        The result is cached, which saves later scans a pass over the chunk.
        """
        if self.common is None:
            cells = self.first_array
            is_common = cells.tobytes() == cells[:1].tobytes() * CHUNK_IDS
            self.common = cells.item(0) if is_common else 0
        return self.common

    def layers(self) -> tuple[Patch | None, Arrays]:
        """Return the chunk's patch, and its arrays without that patch."""
        if not self.is_read:
            self.load()
        return self.patch, self._arrays

    @property
    def patch_cells(self) -> int:
        """The number of cells in the patch. No block is read."""
        if not self.is_read and (stored := self.stored) is not None:
            return len(stored.patch) // row_format(stored.layout).size
        patch = self.patch
        return 0 if patch is None else len(patch.offsets)

    def with_arrays(self, arrays: Arrays) -> CellChunk:
        """Return an equal chunk that uses ``arrays`` and that no epoch owns.

        ``arrays`` must hold this chunk's cells with its patch applied.
        """
        duplicate = CellChunk(None, arrays, self.digest, self.codes)
        duplicate.counts = self.counts
        duplicate.origin = self.origin
        duplicate.stored = self.stored
        return duplicate

    def copied_arrays(self) -> Arrays:
        """Copy the arrays without the patch, and without releasing the interpreter lock."""
        arrays = self._arrays
        if arrays[0].dtype == _NARROW_TYPE:
            return _widened(arrays)
        return tuple([np.frombuffer(bytearray(array.data), array.dtype) for array in arrays])

    def patched(self, epoch: Epoch, patch: Patch) -> CellChunk:
        """Return a chunk that shares the arrays, and has ``patch`` in place of this one's."""
        duplicate = CellChunk.__new__(CellChunk)
        duplicate.patch = patch
        duplicate._family = self._family or self.family()
        duplicate.epoch = epoch
        duplicate._arrays = self._arrays
        duplicate.views = self.views
        duplicate.digest = duplicate.codes = duplicate.counts = duplicate.common = (
            duplicate.stored
        ) = None
        duplicate.origin = self.origin
        duplicate.extent = self.extent
        duplicate.is_read = True
        return duplicate

    def family(self) -> ChunkFamily:
        """Return the family of the chunks that share this one's arrays. It must have been read."""
        family = self._family
        if family is None:
            stored = self.stored
            family = self._family = ChunkFamily()
            if stored is not None:
                family.record(*self.layers(), stored)
        return family

    def is_empty(self, offset: int) -> bool:
        """Whether the chunk has no id left, given that the one at ``offset`` was just cleared."""
        # Two quick proofs that an id is left: the neighbour ``offset ^ 1`` is present, or the
        # arrays have more ids than the patch can have cleared.
        if self.first_cell(offset ^ 1) or np.count_nonzero(self._arrays[0]) > self.patch_cells:
            return False
        return not np.count_nonzero(self.first_cells())


_load_lock = threading.Lock()


class _Zeros:
    """A virtual location for the all-zero block, which is never actually stored."""

    moved = False
    _data = np.zeros(3 * CHUNK_IDS, dtype=np.int64).view(np.uint8).data.toreadonly()

    def read(self) -> memoryview:
        return self._data


ZEROS = Block(b"", _Zeros())


def _views_of_block(base: Block, data: memoryview, layout: Layout) -> Arrays:
    """Return views of a chunk's arrays within ``data``, the bytes of the block ``base``."""
    size = CHUNK_IDS * row_format(layout).cell_bytes
    # A block of the relationship table that has half the usual size is a narrow one.
    if len(layout) == len(NARROW_LAYOUT) and 2 * len(data) == size:
        layout = NARROW_LAYOUT
    elif len(data) != size and base is not ZEROS:
        raise base.malformed()
    arrays = []
    start = 0
    for dtype, _ in layout:
        arrays.append(np.frombuffer(data, dtype, CHUNK_IDS, start))
        start += arrays[-1].nbytes
    return tuple(arrays)


def _widened(arrays: Arrays) -> Arrays:
    """Copy the arrays of a narrow block into the types of the table. Return others as they are."""
    if arrays[0].dtype != _NARROW_TYPE:
        return arrays
    return tuple(map(np.ndarray.astype, arrays, _WIDE_TYPES))


def _take_fields(arrays: Arrays, offsets: IntArray | slice, fields: slice) -> Arrays:
    """Return some ``fields`` of a chunk's arrays at ``offsets``, in the types of its layout."""
    if arrays[0].dtype != _NARROW_TYPE:
        return tuple([array[offsets] for array in arrays[fields]])
    typed = zip(arrays[fields], _WIDE_TYPES[fields], strict=True)
    return tuple([array[offsets].astype(dtype) for array, dtype in typed])


def base_chunk(base: Block, layout: Layout) -> CellChunk:
    """Return the unpatched chunk in the block ``base``, which must have been located.

    The result is cached, so all chunks that patch this block share the same arrays.
    """
    extent = base.extent
    cached = base.parsed
    if cached is None or cached.extent is not extent or len(cached.views) != len(layout):
        assert extent is not None
        cached = CellChunk(None, _views_of_block(base, extent.read(), layout))
        cached.extent = extent
        base.parsed = cached
    found: CellChunk = cached
    return found


@cache
def _empty_chunk(layout: Layout) -> CellChunk:
    """Return the shared read-only chunk of zeros, which stands in for missing chunks."""
    return CellChunk(None, _views_of_block(ZEROS, _Zeros().read(), layout))


def _concatenate_small(arrays: Arrays, dtype: Any) -> npt.NDArray[Any]:
    """Concatenate small arrays. NumPy would hand over the interpreter lock for each of them."""
    first = arrays[0].dtype
    if any(array.dtype != first for array in arrays):
        return np.concatenate(arrays, dtype=dtype)
    joined = np.frombuffer(bytearray().join([array.data for array in arrays]), first)
    return joined.astype(dtype, copy=False)


def _as_sequence(offsets: IntArray | slice) -> Sequence[int]:
    return range(offsets.start, offsets.stop) if isinstance(offsets, slice) else offsets.tolist()


def _as_array(offsets: IntArray | slice) -> IntArray:
    return np.arange(offsets.start, offsets.stop) if isinstance(offsets, slice) else offsets


class _FlatForm:
    """The *flat form* of a chunked array: all chunks concatenated, for fast bulk reads.

    An empty cell at each end serves out-of-range ids. If the chunks are stored in blocks, the page
    table ``pages`` is used instead of ``arrays``.
    """

    __slots__ = ("arrays", "chunks", "dirty", "dirty_any", "has_marks", "index", "pages")

    def __init__(
        self,
        index: ChunkIndex,
        arrays: Arrays,
        dirty: npt.NDArray[np.bool_],
        dirty_any: bool,
        chunks: int,
        pages: CellPages | None = None,
    ) -> None:
        self.arrays = arrays
        self.pages = pages
        self.index = index
        self.chunks = chunks  # the number of chunks when the flat form was built
        self.dirty = dirty  # marks the rows of ``index`` whose chunk must be read directly
        self.dirty_any = dirty_any
        self.has_marks = False  # whether the marks of ``pages`` concern this array

    def copy(self) -> _FlatForm:
        duplicate = _FlatForm(
            self.index, self.arrays, self.dirty.copy(), self.dirty_any, self.chunks, self.pages
        )
        duplicate.has_marks = self.has_marks
        return duplicate

    def mark(self, number: int) -> None:
        """Record that the chunk ``number`` has changed, so that its flat copy is not read."""
        self.dirty[self.index.row(number)] = True
        self.dirty_any = True

    def mark_patched(self, number: int, offsets: IntArray | int) -> None:
        """Record a write to the patch of a chunk."""
        if self.pages is None:
            self.mark(number)
        else:
            self.pages.mark(offsets + (number << CHUNK_BITS))
            self.has_marks = True

    def outdated_rows(self, slots: IntArray) -> IntArray:
        """Return the rows of ``slots`` that may have been written since the flat form was built."""
        slots = slots.astype(np.int64, copy=False)
        masks = [self.pages.marked(slots)] if self.pages is not None and self.has_marks else []
        if self.dirty_any:
            masks.append(self.dirty.take(self.index.rows(slots >> CHUNK_BITS), mode="clip"))
        rows: IntArray = reduce(or_, masks).nonzero()[0]
        return rows


class Chunked:
    """A sparse array from ids to tuples of cells, which is copied on write chunk by chunk.

    ``layout`` gives dtype and zero value of each of the tuple's one to three cells.
    """

    __slots__ = (
        "__weakref__",
        "_flat",
        "_order",
        "_slow_read_cost",
        "chunks",
        "epoch",
        "is_stored",
        "layout",
        "packing",
    )

    def __init__(self, epoch: Epoch, layout: Layout) -> None:
        self.epoch = epoch
        self.layout = layout
        self.packing = NO_PACKS
        # This may also be a lazily loaded mapping from ``stored/chunk_directories.py``.
        self.chunks: dict[int, CellChunk] | ChunkMap[CellChunk] = {}
        self._flat: _FlatForm | None = None
        # The number of chunk visits by gathers that a new flat form would have saved.
        self._slow_read_cost = 0
        self.is_stored = False  # whether chunks have been switched to blocks of a checkpoint
        self._order: list[int] | None = None

    def _share(self, other: Chunked) -> None:
        """Become a shallow copy of ``other``, which must have a different epoch."""
        self.chunks = forked_chunks(other.chunks)
        flat = other._flat
        self._flat = None if flat is None else flat.copy()
        self._slow_read_cost = other._slow_read_cost
        self.is_stored = other.is_stored
        self._order = other._order
        self.packing = other.packing

    def order(self) -> list[int]:
        """Numbers of the chunks that exist, ascending."""
        order = self._order
        if order is None:
            order = self._order = sorted(self.chunks)
        return order

    def __contains__(self, entity: int) -> bool:
        """Whether an id is present. The result is its first cell, which is zero if it is absent."""
        if entity < self.packing.stop:
            entity = self.packing.slot(entity)
        chunk = self.chunks.get(entity >> CHUNK_BITS)
        if chunk is None:
            return False
        if not chunk.is_read:
            chunk.load()
        offset = entity & CHUNK_MASK
        if (patch := chunk.patch) is not None and chr(offset) in patch.offsets:
            return patch.cells(offset)[0]  # type: ignore[return-value]
        return chunk.views[0][offset]  # type: ignore[no-any-return]

    def own(self, number: int) -> Arrays:
        """Return a chunk's arrays for writing in place, creating or copying them if need be."""
        chunk = self.chunks.get(number)
        if chunk is None:
            assert number >= 0, "an entity gets a slot before it is written"
            arrays = tuple([np.zeros(CHUNK_IDS, dtype) for dtype, _ in self.layout])
            chunk = self.chunks[number] = CellChunk(self.epoch, arrays)
            self._order = None
        # The chunk is shared with another root, or is a read-only view of a block.
        elif chunk.epoch is not self.epoch or chunk.extent is not None:
            patch = chunk.layers()[0]
            origin = chunk.origin
            chunk = self.chunks[number] = CellChunk(self.epoch, chunk.copied_arrays())
            chunk.origin = origin
            # A page table would have to copy this chunk too, so put off building one.
            if self.is_stored and self._slow_read_cost > -_PIECES_PER_COPY * len(self.chunks):
                self._slow_read_cost -= _PIECES_PER_COPY
            if patch is not None:
                patch.write_to(chunk.arrays)
        else:
            chunk.digest = chunk.codes = chunk.counts = chunk.common = None
        if self._flat is not None:
            self._flat.mark(number)
        return chunk.arrays

    def put_cells(self, entity: int, cells: Cells) -> int:
        """Write the cells of one id, and return the previous value of its first cell.

        A chunk whose first cells all become zero is dropped.
        """
        if entity < self.packing.stop:
            entity = self.packing.slot(entity)
        return self._put(entity >> CHUNK_BITS, entity & CHUNK_MASK, cells)

    def _put(self, number: int, offset: int, cells: Cells) -> int:
        """Do the work of ``put_cells``, for the slot at ``offset`` in the chunk ``number``."""
        chunk = self.chunks.get(number)
        if chunk is not None and not chunk.is_read:
            chunk.load()
        patch = None if chunk is None else chunk.patch
        # A missing chunk, or one whose patch is full, gets writable arrays of its own.
        if chunk is None or (patch is not None and len(patch.offsets) >= _MEMORY_PATCH_CELLS_MAX):
            self.own(number)
            chunk = self.chunks[number]
            patch = None
        views = chunk.views
        previous_first_cell: int = views[0][offset]
        if patch is not None:
            if chr(offset) in patch.offsets:
                previous_first_cell = patch.cells(offset)[0]
            patch = patch.with_cells(offset, cells)
        # A shared chunk is replaced by one that borrows its arrays and has the new patch. A chunk
        # of this epoch is written in place: in its patch if it has one, or else in its arrays.
        if chunk.epoch is not self.epoch:
            patch = patch or Patch.of_one(row_format(self.layout), offset, cells)
            chunk = self.chunks[number] = chunk.patched(self.epoch, patch)
        else:
            chunk.digest = chunk.codes = chunk.counts = chunk.common = None
            if patch is not None:
                chunk.patch = patch
            elif len(views) == 1:
                (views[0][offset],) = cells
            elif len(views) == 2:
                views[0][offset], views[1][offset] = cells
            else:
                views[0][offset], views[1][offset], views[2][offset] = cells
        if self._flat is not None:
            if patch is None:
                self._flat.mark(number)
            else:
                self._flat.mark_patched(number, offset)
        if not cells[0] and chunk.is_empty(offset):
            self.drop(number)
        return previous_first_cell

    def put_pieces(self, parts: list[ChunkRows], cells: Sequence[Any]) -> bytes:
        """Write the non-empty cells of distinct slots, and return their previous first fields.

        ``cells`` has, for each field, one value or an array with a value for each row. The result
        has the bytes of an array, in any order.
        """
        # The previous first fields: from the chunks written in bulk, and from the single writes.
        replaced: list[bytes] = []
        singles: list[int] = []
        for number, rows, offsets, count in parts:
            chunk_cells = [
                field[rows] if isinstance(field, np.ndarray) else field for field in cells
            ]
            if count > _FEW_CELLS:
                if (chunk := self.chunks.get(number)) is None:
                    replaced.append(np.zeros(count, self.layout[0][0]).tobytes())
                else:
                    old = chunk.first_cells()[offsets]
                    replaced.append(old.astype(self.layout[0][0], copy=False).tobytes())
                self._put_many(number, offsets, count, chunk_cells)
                continue
            fields = [f.tolist() if isinstance(f, np.ndarray) else [f] * count for f in chunk_cells]
            for offset, cell in zip(_as_sequence(offsets), zip(*fields, strict=True), strict=True):
                singles.append(self._put(number, offset, cell))
        return b"".join([*replaced, np.array(singles, self.layout[0][0]).tobytes()])

    def clear_pieces(self, parts: list[ChunkRows]) -> bytes:
        """Empty the cells of distinct slots, and drop the chunks that have no cell left.

        Returns the first fields of the cells that were not empty, in the form of ``put_pieces``.
        """
        removed: list[bytes] = []
        singles: list[int] = []
        zeros = tuple([zero for _, zero in self.layout])
        for number, _, offsets, count in parts:
            if count <= _FEW_CELLS:
                for offset in _as_sequence(offsets):
                    if (chunk := self.chunks.get(number)) is not None:
                        chunk.load()
                        if chunk.first_cell(offset):
                            singles.append(self._put(number, offset, zeros))
            elif (chunk := self.chunks.get(number)) is not None:
                first_field = chunk.first_cells()
                filled = _as_array(offsets)
                old = first_field.take(filled)
                if np.count_nonzero(old) < count:
                    filled = filled[old != 0]
                    old = first_field.take(filled)
                removed.append(old.tobytes())
                if len(filled) == np.count_nonzero(first_field):
                    self.drop(number)
                elif len(filled):
                    self._put_many(number, filled, len(filled), zeros)
        return b"".join([*removed, np.array(singles, self.layout[0][0]).tobytes()])

    def _put_many(self, number: int, offsets: Any, count: int, cells: Sequence[Any]) -> None:
        """Write ``count`` cells of one chunk."""
        chunk = self.chunks.get(number)
        if chunk is None or self._is_own(chunk) or not self._writes_to_patch(chunk, count):
            for array, values in zip(self.own(number), cells, strict=True):
                array[offsets] = values
            return
        offsets = _as_array(offsets)
        format = row_format(self.layout)
        patch = Patch.merged(format, chunk.patch, format.encode(offsets, cells))
        self.chunks[number] = chunk.patched(self.epoch, patch)
        if self._flat is not None:
            self._flat.mark_patched(number, offsets)

    def _writes_to_patch(self, chunk: CellChunk, count: int) -> bool:
        """Whether a write of ``count`` cells goes to the patch of one of this array's chunks."""
        is_worth_it = count <= _FEW_CELLS or len(self.chunks) > _COPIED_CHUNKS_MAX
        return is_worth_it and chunk.patch_cells + count <= _MEMORY_PATCH_CELLS_MAX

    def _is_own(self, chunk: CellChunk) -> bool:
        """Whether this array may write to the arrays of ``chunk``."""
        return chunk.epoch is self.epoch and chunk.patch is None

    def copied_chunks(self, parts: list[ChunkRows]) -> list[CellChunk]:
        """Return the chunks that a write to ``parts`` would copy if a fork shared them."""
        return [
            chunk
            for number, _, _, count in parts
            if (chunk := self.chunks.get(number)) is not None
            and count < CHUNK_IDS
            and not self._writes_to_patch(chunk, count)
        ]

    def drop(self, number: int) -> None:
        """Forget a chunk whose cells are all empty."""
        if self.chunks.pop(number, None) is not None:
            self._order = None
            if self._flat is not None:
                self._flat.mark(number)

    def replace_chunks(self, numbers: list[int], chunks: dict[int, CellChunk]) -> None:
        """Replace some chunks by others that hold the same cells in different slots."""
        for number in numbers:
            self.drop(number)
        for number, chunk in chunks.items():
            self.chunks[number] = chunk
            if self._flat is not None:
                self._flat.mark(number)
        self._order = None

    def gather(self, ids: IntArray, fields: slice = _ALL_FIELDS) -> Arrays:
        """Read the cells at ``ids`` into one new array for each of ``fields``.

        Unknown ids give empty cells.
        """
        # The ways to read are tried in this order: from a single chunk, from a copy of a short
        # range of stored chunks, and from the flat form. Without one, read chunk by chunk.
        ids = self.packing.slots(ids)
        flat = self._flat
        if len(ids) and (flat is None or flat.dirty_any or flat.pages is not None):
            in_one_chunk = self._gather_in_one_chunk(ids, fields)
            if in_one_chunk is not None:
                return in_one_chunk
        if self.is_stored and len(ids) >= _NEAR_IDS_MIN:
            near = self._gather_from_range(ids, fields)
            if near is not None:
                return near
        if flat is None:
            return self._gather_pieces(ids, fields)
        # The rows that were written after the flat form was built. They are corrected at the end.
        stale_rows: Any = ()
        if flat.dirty_any or flat.has_marks:
            stale_rows = flat.outdated_rows(ids)
            self._slow_read_cost += len(ids) // CHUNK_IDS  # a new flat form would save this check
            if len(stale_rows) == len(ids):
                return self._gather_pieces(ids, fields)
        if flat.pages is None:
            index = flat.index.positions(ids)
            gathered = tuple([array.take(index, mode="clip") for array in flat.arrays[fields]])
        else:
            gathered = flat.pages.gather(ids, fields)
        if len(stale_rows):
            for target, source in zip(
                gathered, self._gather_pieces(ids[stale_rows], fields), strict=True
            ):
                target[stale_rows] = source
        return gathered

    def _gather_in_one_chunk(self, ids: IntArray, fields: slice) -> Arrays | None:
        """Gather ids of one chunk, as those of a batch often are; else None."""
        number = ids.item(0) >> CHUNK_BITS
        if ids.item(-1) >> CHUNK_BITS != number or (chunk := self.chunks.get(number)) is None:
            return None
        offsets = ids - (number << CHUNK_BITS)
        return None if np.count_nonzero(offsets >> CHUNK_BITS) else chunk.take(offsets, fields)

    def span(self, ids: IntArray, fields: slice = _ALL_FIELDS) -> Arrays | None:
        """Return the cells at ``ids`` as views of the flat form, without copying them.

        Returns None if that is not possible, for example because the ids are not consecutive. The
        arrays must not be written to.
        """
        flat = self._flat
        if flat is None or flat.pages is not None or flat.dirty_any or len(ids) < _NEAR_IDS_MIN:
            return None
        if not flat.index.is_range or self.packing.stop or not _is_range(ids):
            return None
        start = flat.index.position(ids.item(0))
        if not 0 < start <= len(flat.arrays[0]) - len(ids):
            return None
        return tuple([array[start : start + len(ids)] for array in flat.arrays[fields]])

    def _gather_from_range(self, ids: IntArray, fields: slice) -> Arrays | None:
        """Gather ids that lie close together, as in a scan, by copying their whole id range.

        Returns None if the ids are too far apart.
        """
        span_max = len(ids) * (_SPAN_PER_ID if len(self.layout) > 1 else _BITMAP_SPAN_PER_ID)
        if abs(ids.item(-1) - ids.item(0)) > span_max:
            return None
        is_range = _is_range(ids)
        low, high = (ids.item(0), ids.item(-1)) if is_range else (int(ids.min()), int(ids.max()))
        joined = self._copy_range(low, high + 1, fields) if high - low <= span_max else None
        if is_range or joined is None:
            return joined
        offsets = ids - low
        return tuple([array.take(offsets) for array in joined])

    def _copy_range(self, first: int, stop: int, fields: slice) -> Arrays:
        """Copy the cells in ``range(first, stop)`` into one array for each field."""
        parts = []
        patches = {}
        for number in range(first >> CHUNK_BITS, ((stop - 1) >> CHUNK_BITS) + 1):
            patch, arrays = (self.chunks.get(number) or _empty_chunk(self.layout)).layers()
            start = number << CHUNK_BITS
            arrays = arrays[fields]
            # Trim a chunk that lies only partly in the range.
            if not first <= start <= stop - CHUNK_IDS:
                arrays = tuple([array[max(first - start, 0) : stop - start] for array in arrays])
            parts.append(arrays)
            if patch is not None:
                patches[number] = patch
        typed = zip(zip(*parts, strict=True), self.layout[fields], strict=True)
        out = tuple([_concatenate_small(field, dtype) for field, (dtype, _) in typed])
        # Overwrite the copied cells with those patched cells that lie in the range.
        if patches:
            slots, cells = joined_patches(patches, CHUNK_BITS)
            inside = slice(*slots.searchsorted((first, stop)).tolist())
            rows = slots[inside] - first
            for array, values in zip(out, cells[fields], strict=True):
                array[rows] = values[inside]
        return out

    def _gather_pieces(self, ids: IntArray, fields: slice) -> Arrays:
        """Read slots from their chunks, and build a flat form once slow reads justify one."""
        count = len(ids)
        if count == 0:
            return tuple([np.empty(0, dtype) for dtype, _ in self.layout[fields]])
        if count <= _SINGLE_READS_MAX and _are_few_per_chunk(ids, _READS_PER_PIECE):
            self._slow_read_cost += 1 + count // _READS_PER_PIECE
            out = self._gather_singly(ids, fields)
        else:
            parts = split_by_chunk(ids)
            self._slow_read_cost += len(parts)
            out = self._gather_chunks(parts, count, fields)
        if self._slow_read_cost > _FLAT_SPARE_CHUNKS + len(self.chunks):
            self._build_flat_form()
        return out

    def _gather_singly(self, ids: IntArray, fields: slice) -> Arrays:
        """Read slots one by one, which is fastest if each chunk has only a few of them."""
        get = self.chunks.get
        empty = _empty_chunk(self.layout)
        chunks = [get(number) or empty for number in (ids >> CHUNK_BITS).tolist()]
        offsets = (ids & CHUNK_MASK).tolist()
        patched = []
        for row, chunk in enumerate(chunks):
            if not chunk.is_read:
                chunk.load()
            if (patch := chunk.patch) is not None and chr(offsets[row]) in patch.offsets:
                patched.append((row, patch.cells(offsets[row])))
        out = []
        for field in range(len(self.layout))[fields]:
            cells = [chunk.views[field][at] for chunk, at in zip(chunks, offsets, strict=True)]
            for row, patched_cells in patched:
                cells[row] = patched_cells[field]
            out.append(np.array(cells, self.layout[field][0]))
        return tuple(out)

    def _gather_chunks(self, parts: list[ChunkRows], count: int, fields: slice) -> Arrays:
        """Read ``count`` slots with one NumPy call for each chunk and field."""
        out = tuple([np.empty(count, dtype) for dtype, _ in self.layout[fields]])
        empty = _empty_chunk(self.layout)
        for number, rows, offsets, _ in parts:
            cells = (self.chunks.get(number) or empty).take(offsets, fields)
            for target, source in zip(out, cells, strict=True):
                target[rows] = source
        return out

    def _build_flat_form(self) -> None:
        """Build the flat form: a page table if the array is stored, or else one flat array."""
        self._slow_read_cost = 0
        order = self.order()
        if len(order) < 2:
            return
        if self.is_stored:
            self._build_page_table(order)
            return
        if not SPARE_MEMORY.has_room(self.memory_bytes()):
            # Memory is short. The negative cost puts off the next attempt.
            self._slow_read_cost = -16 * len(order)
            return
        index = ChunkIndex(order, _FLAT_SPARSENESS_MAX)
        cells = index.count * CHUNK_IDS
        assert not any(fill for _, fill in self.layout), "holes are zeros"
        filled = len(order) / index.count
        arrays = tuple([zeros_with_holes(cells + 2, dtype, filled) for dtype, _ in self.layout])
        for number in order:
            start = index.position(number << CHUNK_BITS)
            views = tuple([array[start : start + CHUNK_IDS] for array in arrays])
            chunk = self.chunks[number]
            for view, source in zip(views, chunk.arrays, strict=True):
                view[:] = source
            self.chunks[number] = chunk.with_arrays(views)
        self._flat = _FlatForm(
            index, arrays, np.zeros(index.count + 2, np.bool_), False, len(order)
        )

    def _build_page_table(self, order: list[int]) -> None:
        """Build a page table for bulk reads. Chunks that stay unloaded are marked as dirty."""
        chunks = self.chunks.copy()
        unread = [number for number in order if not chunks[number].is_read]
        index = ChunkIndex(order, PAGES_SPARSENESS_MAX)
        dirty = np.zeros(index.count + 2, np.bool_)
        for number in unread:
            if worth_reading(len(unread), len(order)):
                with suppress(CorruptionError):  # a later read of the chunk raises the error
                    chunks[number].load()
            if not chunks[number].is_read:
                dirty[index.row(number)] = True
                del chunks[number]
        layers = {number: chunk.layers() for number, chunk in chunks.items()}
        pages = CellPages([dtype for dtype, _ in self.layout], layers, CHUNK_BITS)
        self._flat = _FlatForm(index, (), dirty, len(chunks) < len(order), len(order), pages)

    def exchange(self, chunks: dict[int, CellChunk]) -> None:
        """Replace chunks by equal ones that are backed by blocks, and release the old arrays."""
        flat = self._flat
        self._flat = None
        self.is_stored = True
        self.chunks.update(chunks)
        if flat is None:
            return
        # Set the cost high enough that the next gather builds a page table.
        self._slow_read_cost = _FLAT_SPARE_CHUNKS + len(self.chunks)
        if flat.pages is None:
            self.leave_flat()

    def stale_fraction(self) -> float:
        """The fraction of the flat arrays that later writes have made obsolete, from 0 to 1."""
        flat = self._flat
        if flat is None or not flat.dirty_any or flat.pages is not None:
            return 0.0
        return min(int(np.count_nonzero(flat.dirty[1:-1])) / flat.chunks, 1.0)

    def leave_flat(self) -> None:
        """Give each chunk arrays of its own, so that the flat form can be freed."""
        self._flat = None
        self._slow_read_cost = 0
        for number, chunk in list(self.chunks.items()):
            if chunk.extent is None and (chunk.epoch is None or chunk.patch is not None):
                self.chunks[number] = chunk.with_arrays(tuple(map(np.copy, chunk.arrays)))

    def memory_bytes(self) -> int:
        """Bytes of the chunks, shared ones included; views of a flat form count once."""
        return len(self.chunks) * self.chunk_bytes

    @property
    def chunk_bytes(self) -> int:
        """The bytes of one chunk's arrays."""
        return CHUNK_IDS * row_format(self.layout).cell_bytes
