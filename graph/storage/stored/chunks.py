"""Bitmaps, columns and the relationship table as blocks.

A chunk is stored as a *base* and a *patch*. The base is a block with the chunk's arrays, one after
the other, as they lie in memory. The patch has the few cells that differ from it, and stands in the
directory (``parts.py``). So scattered small writes add no block, and forks that differ a little
share their bases. A chunk with hardly any cells has zeros for its base, which are not stored.
"""

from __future__ import annotations

import threading
from collections.abc import Hashable
from functools import cache, partial
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.storage.chunked import CHUNK_IDS, Arrays, CellChunk, Chunked, Layout, StoredChunk
from rayft.graph.storage.stored.blocks import (
    Block,
    Directory,
    Listing,
    Shared,
    Sink,
    Source,
    Steps,
    put,
)
from rayft.graph.storage.stored.parts import Blocks, StoredPart, Unopened, open_parts, write_parts

__all__ = ["adopt_chunks", "open_chunks", "write_chunks"]

# A patch becomes the edits of its chunk, and must leave room for more.
_PATCH_CELLS_MAX = 32
# An array of one chunk is small enough for the heap. Its patch may fill half of it.
_LONE_CELLS_MAX = CHUNK_IDS // 2

_loading = threading.Lock()


class _Zeros:
    """The extent of the base that is not stored."""

    moved = False
    _data = np.zeros(3 * CHUNK_IDS, dtype=np.int64).view(np.uint8).data.toreadonly()

    def read(self) -> memoryview:
        return self._data


_ZEROS = Block(b"", _Zeros())


@cache
def _patch_type(layout: Layout) -> np.dtype[Any]:
    return np.dtype([("", "<u2"), *[("", dtype) for dtype, _ in layout]])


def _arrays_of(base: Block, data: memoryview, layout: Layout) -> Arrays:
    """Views of the arrays in the bytes of a base."""
    size = CHUNK_IDS * (_patch_type(layout).itemsize - 2)
    if len(data) != size and base is not _ZEROS:
        raise base.malformed()
    arrays, start = [], 0
    for dtype, _ in layout:
        arrays.append(np.frombuffer(data, dtype, CHUNK_IDS, start))
        start += arrays[-1].nbytes
    return tuple(arrays)


class _UnreadChunk(CellChunk):
    """A stored chunk, which reads its block and becomes a ``CellChunk`` at its first use."""

    is_read = False

    __slots__ = ()

    def __init__(self, stored: StoredChunk) -> None:
        self.epoch = self.digest = self.codes = self.counts = None
        self.stored, self.origin, self.extent = stored, stored, stored.base.extent

    def __getattr__(self, name: str) -> Any:
        if name not in ("_arrays", "edits", "views"):
            raise AttributeError(name)
        stored = self.stored
        if stored is not None and not self.is_read:  # or else another thread has read it
            ready = _read(stored)
            with _loading:
                if not self.is_read:  # readers look at the edits first, so those come last
                    self._arrays, self.views, self.extent = ready._arrays, ready.views, ready.extent
                    self.edits = ready.edits
                    self.__class__ = CellChunk  # type: ignore[assignment]
        with _loading:
            return object.__getattribute__(self, name)


def _plain(base: Block, layout: Layout) -> CellChunk:
    """The cells of a base that has a place. All chunks on that base borrow the same arrays."""
    extent, plain = base.extent, base.parsed
    if plain is None or plain.extent is not extent or len(plain.views) != len(layout):
        assert extent is not None
        plain = CellChunk(None, _arrays_of(base, extent.read(), layout))
        plain.extent, base.parsed = extent, plain
    found: CellChunk = plain
    return found


def _read(stored: StoredChunk) -> CellChunk:
    plain, patch_type = _plain(stored.base, stored.layout), _patch_type(stored.layout)
    if not stored.patch:
        return plain
    if len(stored.patch) % patch_type.itemsize:
        raise stored.base.malformed()
    edits = {row[0]: row[1:] for row in np.frombuffer(stored.patch, patch_type).tolist()}
    if max(edits) >= CHUNK_IDS:
        raise stored.base.malformed()
    chunk = CellChunk.__new__(CellChunk)
    chunk._arrays, chunk.views, chunk.extent = plain._arrays, plain.views, plain.extent
    chunk.edits = edits
    return CellChunk(None, chunk.arrays) if len(edits) > _PATCH_CELLS_MAX else chunk


def write_chunks(piece: Chunked, sink: Sink, top: Listing) -> Steps[None]:
    """Write the chunks of an array that nobody changes, and list their directories in ``top``."""
    return write_parts(piece.chunks, partial(_write_chunk, piece, sink), sink, top)


def _write_chunk(piece: Chunked, sink: Sink, chunk: CellChunk) -> StoredPart:
    stored = chunk.stored
    if stored is None or not _keep(stored.base, sink):
        stored = StoredChunk(*_base_and_patch(chunk, piece, sink), piece.layout)
        chunk.origin = chunk.stored = stored
    return () if stored.base is _ZEROS else ((stored.base, CHUNK_IDS),), stored.patch


def _keep(base: Block, sink: Sink) -> bool:
    return base is _ZEROS or base.keep(sink)


def _base_and_patch(chunk: CellChunk, piece: Chunked, sink: Sink) -> tuple[Block, bytes]:
    """Find or write a base for a chunk, and return it with the patch."""
    edits, under = chunk.layers()
    arrays, origin = chunk.arrays, chunk.origin
    for base in (origin and origin.base, _ZEROS):
        if base and base.extent is not None:
            offsets = _differences(arrays, _plain(base, piece.layout).arrays)
            is_lone = base is _ZEROS and len(piece.chunks) == 1
            if len(offsets) <= (_LONE_CELLS_MAX if is_lone else _PATCH_CELLS_MAX):
                _keep(base, sink)
                return base, _patch(arrays, offsets, piece.layout)
    # Other forks descend from the same stored chunk, or borrow the same arrays for other edits.
    # They will write the same block.
    if len(edits) > _PATCH_CELLS_MAX:
        under = arrays
    if origin is not None and origin.base.extent is not None:
        earlier = _read(origin).arrays
        if len(_differences(arrays, earlier)) <= _PATCH_CELLS_MAX // 2:
            under = earlier
    base = Block(put(sink, b"".join([array.data for array in under])))
    return base, _patch(arrays, _differences(arrays, under), piece.layout)


def _differences(arrays: Arrays, others: Arrays) -> Any:
    differs = arrays[0] != others[0]
    for array, other in zip(arrays[1:], others[1:], strict=True):
        differs |= array != other
    return np.flatnonzero(differs)


def _patch(arrays: Arrays, offsets: Any, layout: Layout) -> bytes:
    rows = np.empty(len(offsets), _patch_type(layout))
    for place, cells in enumerate([offsets, *[array[offsets] for array in arrays]]):
        rows[f"f{place}"] = cells
    return rows.tobytes()


class _ChunkForm(NamedTuple):
    kind: Hashable
    layout: Layout
    heap: Hashable

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> CellChunk:
        base = blocks[0][0] if blocks else _ZEROS
        return _UnreadChunk(StoredChunk(base, patch, self.layout, self.heap))

    def fits(self, part: CellChunk, patch: bytes) -> bool:
        stored = part.stored
        return stored is not None and stored.patch == patch and stored.heap == self.heap


def open_chunks(piece: Chunked, top: Directory, kind: Hashable, heap: Hashable = None) -> None:
    """Give an empty array the chunks that ``top`` lists next.

    ``kind`` and ``heap`` say what the cells mean. Roots share a chunk, and what is kept with it,
    only if it has the same meaning, number and contents in them.
    """
    piece.is_stored = True
    open_parts(piece, "chunks", _ChunkForm(kind, piece.layout, heap), top)
    if piece.on_new_chunk is not None:
        for number in piece.chunks:
            piece.on_new_chunk(number)


def adopt_chunks(piece: Chunked, source: Source) -> None:
    """Exchange the chunks that have not changed since they were written for stored ones."""
    if isinstance(chunks := piece.chunks, Unopened):
        chunks.locate(source)
        return
    patch_bytes_max = _PATCH_CELLS_MAX * _patch_type(piece.layout).itemsize
    exchanged: dict[int, CellChunk] = {}
    for number, chunk in list(chunks.items()):
        if chunk.origin is not None:
            chunk.origin.base.locate(source)
        stored = chunk.stored
        if stored is None or stored.base.extent is None or chunk.extent is stored.base.extent:
            continue
        is_copied_when_read = len(stored.patch) > (patch_bytes_max if len(piece.layout) > 1 else 0)
        if chunk.extent is None and chunk.epoch is None and is_copied_when_read:
            continue
        twin = exchanged[number] = _UnreadChunk(stored)
        twin.digest, twin.codes, twin.counts = chunk.digest, chunk.codes, chunk.counts
    if exchanged:
        piece.exchange(exchanged)
