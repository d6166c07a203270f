"""Reads the cells of many ids from memory-mapped blocks at once, without copying the blocks.

NumPy gathers from one array only. So the chunks of an array that lie in one buffer, which is a
mapped file as a rule, are read through one *window*: a view of that buffer from the first of them
to the last. The table has the window of each chunk, and the chunk's position in it. A gather takes
a few calls for each window, and NumPy checks every position against the window's length.

A position is a table entry plus the low bits of an id, so it always lies within that id's chunk. No
position depends on data read from a block. An id without a chunk maps to a window of zeros.

A *chunk* has the cells of 4,096 ids, in one array for each *field* of a cell. Its *patch* lists the
cells that override those arrays. ``CellPages.gather`` reads the arrays through the windows, and
then overwrites the rows that are patched. Ids that are patched after the table was built are only
*marked*, and the caller (``chunked.py``) reads those from their chunks.

For example, let the values of the chunks 0 and 1 lie 5,000 array elements apart in one file. They
share a window, in which they start at the positions 0 and 5,000. The id 4,100 is at offset 4 of
chunk 1, and so is read from position 5,004.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.chunk_index import ChunkIndex
from rayft.graph.storage.cells.patches import Patch, joined_patches
from rayft.graph.values.vector import BoolArray, IntArray

Array = npt.NDArray[Any]
Layers = tuple[Patch | None, Sequence[Array]]  # of a chunk
# For each field: an array, and a map from chunk number to the chunk's start in that array.
_Window = list[tuple[Array, dict[int, int]]]

# A table indexed by the low bits of an id quickly rules out ids that are in no patch. It has this
# many slots for each patched id, or a quarter of them if it would exceed ``_FILTER_BYTES``.
_FILTER_PLACES = 32  # tuning only; tests vary it from 1 to 4
_FILTER_BYTES = 1 << 22  # tuning only; tests vary it from 1 to 64
# The same kind of table has the ids that were patched later. It has this many slots for each chunk.
_MARKS_PER_CHUNK = 256  # tuning only; tests vary it from 1 to 8
# Above this number, in-memory chunks are copied into one window if memory allows.
_LOOSE_CHUNKS_MAX = 4  # tuning only; tests vary it from 0 to 2
# The ``sparseness_max`` of page tables. It is high because a missing chunk costs only a few bytes.
PAGES_SPARSENESS_MAX = 256  # tuning only; tests vary it from 1 to 4


@cache
def _zeros(dtype: np.dtype[Any], length: int) -> Array:
    return np.zeros(length, dtype)


def _buffer_of(array: Array) -> Any:
    """Return the mapped file or bytes behind a stored array; None for an in-memory array."""
    view: Any = array.base
    return view.obj if isinstance(view, memoryview) and view.readonly else None


def _window_over(buffer: Any, chunks: dict[int, Sequence[Array]]) -> _Window:
    """For each field, the shortest view of ``buffer`` that has its arrays, and their positions.

    The arrays of a chunk follow one another in its block.
    """
    whole = np.frombuffer(buffer, np.uint8)
    starts = np.array([arrays[0].ctypes.data for arrays in chunks.values()]) - whole.ctypes.data
    low = int(starts.min())
    starts -= low
    last = int(starts.max())
    window = []
    for field_array in next(iter(chunks.values())):
        high = low + last + field_array.nbytes
        assert 0 <= low < high <= len(whole), "the arrays lie in the buffer"
        assert not (starts % field_array.itemsize).any(), "blocks are aligned"
        positions = dict(zip(chunks, (starts // field_array.itemsize).tolist(), strict=True))
        window.append((whole[low:high].view(field_array.dtype), positions))
        low += field_array.nbytes
    return window


def _build_windows(chunks: Mapping[int, Layers], bits: int) -> list[_Window]:
    """Build windows that cover all ``chunks``. The window with the most chunks comes first."""
    # Group the chunks by their buffer and by their item size, which is smaller in narrow blocks.
    groups: dict[tuple[int, int], dict[int, Sequence[Array]]] = {}
    for number, (_, arrays) in chunks.items():
        groups.setdefault((id(_buffer_of(arrays[0])), arrays[0].itemsize), {})[number] = arrays
    windows: list[_Window] = []
    for group in groups.values():
        fields = list(zip(*group.values(), strict=True))
        size_bytes = len(group) * sum([field[0].nbytes for field in fields])
        # Stored chunks share a view of their buffer. Chunks in memory are copied into one window if
        # they are many, and otherwise each is a window of its own.
        if (buffer := _buffer_of(fields[0][0])) is not None:
            windows.append(_window_over(buffer, group))
        elif len(group) > _LOOSE_CHUNKS_MAX and SPARE_MEMORY.has_room(size_bytes):
            positions = {number: place << bits for place, number in enumerate(group)}
            windows.append([(np.concatenate(field), positions) for field in fields])
        else:
            windows += [[(array, {n: 0}) for array in arrays] for n, arrays in group.items()]
    return sorted(windows, key=lambda window: -len(window[0][1]))


class _PatchedIds:
    """The sorted ids whose cells are in patches, which override the values in their blocks."""

    __slots__ = ("_filter", "_ids")

    def __init__(self, ids: IntArray) -> None:
        self._ids = ids
        places = _FILTER_PLACES * len(ids)
        places = max(min(places, _FILTER_BYTES), places // 4)
        self._filter = np.zeros(1 << places.bit_length(), dtype=np.bool_)
        self._filter[ids & (len(self._filter) - 1)] = True

    def among(self, ids: IntArray) -> tuple[IntArray, IntArray] | None:
        """Return the rows of ``ids`` that are patched, and their indexes among all patched ids."""
        if not len(self._ids):
            return None
        rows = self._filter.take(ids & (len(self._filter) - 1)).nonzero()[0]
        if not len(rows):
            return None
        candidates = ids.take(rows)
        places = self._ids.searchsorted(candidates)
        hits = self._ids.take(places, mode="clip") == candidates
        return rows[hits], places[hits]


class CellPages:
    """A page table for bulk reads of a chunked array. Each chunk has ``2 ** bits`` ids."""

    __slots__ = ("_bits", "_fields", "_index", "_marks", "_patched", "_patched_cells", "_window_of")

    def __init__(self, dtypes: Sequence[Any], chunks: Mapping[int, Layers], bits: int) -> None:
        self._bits = bits
        windows = _build_windows(chunks, bits)
        windows.append([(_zeros(np.dtype(dtype), 1 << bits), {}) for dtype in dtypes])
        self._index = ChunkIndex(sorted(chunks), PAGES_SPARSENESS_MAX)
        length = self._index.count + 2
        # The window of each chunk, by its row in ``_index``. The default is the window of zeros.
        self._window_of = np.full(length, len(windows) - 1, np.min_scalar_type(len(windows)))
        # For each field: its array in each window, and each chunk's start in its window.
        self._fields: list[tuple[list[Array], IntArray]] = []
        for field in zip(*windows, strict=True):
            chunk_starts = np.zeros(length, dtype=np.int64)
            for window_number, (_, positions) in enumerate(field[:-1]):
                indexes = self._index.rows(np.array(list(positions)))
                self._window_of[indexes] = window_number
                chunk_starts[indexes] = list(positions.values())
            self._fields.append(([array for array, _ in field], chunk_starts))
        patches = {n: patch for n in sorted(chunks) if (patch := chunks[n][0]) is not None}
        ids, self._patched_cells = (
            joined_patches(patches, bits) if patches else (np.empty(0, np.int64), ())
        )
        self._patched = _PatchedIds(ids)
        self._marks = np.zeros(1 << (_MARKS_PER_CHUNK * len(chunks)).bit_length(), dtype=np.bool_)

    def mark(self, ids: IntArray | int) -> None:
        """Record that a root has patched ``ids`` since the table was built.

        All roots that share the table share the marks, so none is ever removed.
        """
        self._marks[ids & (len(self._marks) - 1)] = True

    def marked(self, ids: IntArray) -> BoolArray:
        """Return a mask that includes the marked ones of ``ids``."""
        return self._marks.take(ids & (len(self._marks) - 1))

    def gather(self, ids: IntArray, fields: slice = slice(None)) -> tuple[Array, ...]:
        """Read the cells at ``ids`` into one new array for each of ``fields``."""
        chunk_rows = self._index.rows(ids.astype(np.int64, copy=False) >> self._bits)
        offsets = ids & ((1 << self._bits) - 1)
        windows = self._window_of.take(chunk_rows, mode="clip")
        other_rows = (windows != 0).nonzero()[0]  # the rows that the first window does not have
        # Sort those rows by window. ``spans`` gets (window, slice of ``other_rows``) for each one.
        spans = []
        if len(other_rows):
            windows = windows.take(other_rows)
            order = windows.argsort(kind="stable")
            other_rows = other_rows.take(order)
            windows = windows.take(order)
            cuts = [0, *((windows[1:] != windows[:-1]).nonzero()[0] + 1).tolist(), len(other_rows)]
            spans = [(windows.item(start), slice(start, stop)) for start, stop in pairwise(cuts)]
        gathered = []
        for arrays, chunk_starts in self._fields[fields]:
            positions = chunk_starts.take(chunk_rows, mode="clip")
            positions += offsets
            # All rows are first read from the first window. Rows of other windows read position 0
            # there, and are overwritten below.
            if spans:
                other_positions = positions.take(other_rows)
                positions[other_rows] = 0
            # A window of narrow blocks has smaller types than the last one, which has the zeros.
            gathered.append(arrays[0].take(positions).astype(arrays[-1].dtype, copy=False))
            if spans:
                parts = [arrays[window].take(other_positions[span]) for window, span in spans]
                gathered[-1][other_rows] = np.concatenate(parts)
        if (patched := self._patched.among(ids)) is not None:
            rows, places = patched
            for target, cells in zip(gathered, self._patched_cells[fields], strict=True):
                target[rows] = cells[places]
        return tuple(gathered)
