"""Bitmaps, columns and the relationship table as blocks.

A chunk is stored as a *base* and a *patch*. The base is a block with the chunk's arrays, one after
the other, as they lie in memory. The patch has the few cells that differ from it, and stands in the
directory. So scattered small writes add no block, and forks that differ a little share their bases.
A chunk with hardly any cells has zeros for its base, which are not stored.

A directory lists at most 256 consecutive chunks, so that a write changes one small directory.
"""

from __future__ import annotations

import threading
from collections.abc import Hashable
from functools import cache, partial
from itertools import groupby
from typing import Any

import numpy as np

from rayft.graph.limits import ID_MAX
from rayft.graph.storage.chunked import (
    CHUNK_BITS,
    CHUNK_IDS,
    Arrays,
    CellChunk,
    Chunked,
    Layout,
    StoredChunk,
)
from rayft.graph.storage.stored.blocks import (
    Block,
    Directory,
    Extent,
    Listing,
    Sink,
    Source,
    Steps,
    put,
)

__all__ = ["adopt_chunks", "by_directory", "open_chunks", "write_chunks"]

_DIRECTORY_BITS = 8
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
        self.stored, self.base, self.extent = stored, stored.base, stored.base.extent

    def __getattr__(self, name: str) -> Any:
        if name not in ("_arrays", "edits", "views"):
            raise AttributeError(name)
        stored, extent = self.stored, self.extent
        if stored is not None and extent is not None:  # or else another thread has read it
            ready = _read(stored, extent)
            with _loading:
                if not self.is_read:  # readers look at the edits first, so those come last
                    self._arrays, self.views, self.extent = ready._arrays, ready.views, ready.extent
                    self.edits = ready.edits
                    self.__class__ = CellChunk  # type: ignore[assignment]
        with _loading:
            return object.__getattribute__(self, name)


def _read(stored: StoredChunk, extent: Extent) -> CellChunk:
    base, patch, layout = stored
    chunk = CellChunk(None, _arrays_of(base, extent.read(), layout))
    if patch:
        rows = np.frombuffer(patch, _patch_type(layout)).tolist()
        chunk.edits = {row[0]: row[1:] for row in rows}
        if max(chunk.edits) >= CHUNK_IDS:
            raise base.malformed()
    if len(chunk.edits) > _PATCH_CELLS_MAX:
        return CellChunk(None, chunk.arrays)
    chunk.extent = extent
    return chunk


def by_directory(numbers: list[int]) -> list[list[int]]:
    """Cut the ascending numbers of chunks or groups into those of each directory."""
    return [list(some) for _, some in groupby(numbers, lambda number: number >> _DIRECTORY_BITS)]


def write_chunks(piece: Chunked, sink: Sink, top: Listing) -> Steps[None]:
    """Write the chunks of an array that nobody changes, and list their directories in ``top``."""
    parts = by_directory(piece.order())
    top.numbers(len(parts))
    for numbers in parts:
        listing = Listing()
        for number in numbers:
            chunk = piece.chunks[number]
            stored = chunk.stored
            if stored is None or not _keep(stored.base, sink):
                stored = chunk.stored = StoredChunk(*_write_chunk(chunk, piece, sink), piece.layout)
                chunk.base = stored.base
                yield
            base, patch, _ = stored
            listing.numbers(number, base is not _ZEROS)
            listing.data(patch)
            if base is not _ZEROS:
                listing.leaves.append(base.name)
        top.directories.append(listing.put(sink))
        yield


def _keep(base: Block, sink: Sink) -> bool:
    return base is _ZEROS or base.keep(sink)


def _write_chunk(chunk: CellChunk, piece: Chunked, sink: Sink) -> tuple[Block, bytes]:
    """Find or write a base for a chunk, and return it with the patch."""
    edits, under = chunk.layers()
    arrays = chunk.arrays
    for base in (chunk.base, _ZEROS):
        if base is not None and base.extent is not None:
            offsets = _differences(arrays, _arrays_of(base, base.read(), piece.layout))
            is_lone = base is _ZEROS and len(piece.chunks) == 1
            if len(offsets) <= (_LONE_CELLS_MAX if is_lone else _PATCH_CELLS_MAX):
                _keep(base, sink)
                return base, _patch(arrays, offsets, piece.layout)
    if len(edits) > _PATCH_CELLS_MAX:
        under = arrays
    # Other forks may borrow the same arrays for other edits.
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


def open_chunks(piece: Chunked, top: Directory, role: Hashable) -> None:
    """Give an empty array the chunks that ``top`` lists next.

    Args:
        role: says what the cells mean. Roots share a chunk, and what is kept with it, if it has the
            same role, number and contents in them.
    """
    piece.is_stored = True
    row_bytes = _patch_type(piece.layout).itemsize
    for _ in range(top.number()):
        directory = top.next_directory()
        while directory.has_more:
            number, has_base = directory.numbers(2)
            patch = directory.data()
            if number in piece.chunks or number >= ID_MAX >> CHUNK_BITS or len(patch) % row_bytes:
                raise directory.malformed()
            name = directory.next_name() if has_base else b""
            make = partial(_opened, directory, name, patch, piece.layout)
            piece.chunks[number] = directory.share((role, number, name, patch), make)
            if piece.on_new_chunk is not None:
                piece.on_new_chunk(number)


def _opened(directory: Directory, name: bytes, patch: bytes, layout: Layout) -> CellChunk:
    return _UnreadChunk(StoredChunk(directory.block(name) if name else _ZEROS, patch, layout))


def adopt_chunks(piece: Chunked, source: Source) -> None:
    """Exchange the chunks that have not changed since they were written for stored ones."""
    patch_bytes_max = _PATCH_CELLS_MAX * _patch_type(piece.layout).itemsize
    exchanged: dict[int, CellChunk] = {}
    for number, chunk in list(piece.chunks.items()):
        if chunk.base is not None:
            chunk.base.locate(source)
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
