"""Stores bitmaps, columns and the relationship table as blocks.

A chunk is stored as a *base* and a *patch*. The base is a block with the chunk's arrays,
concatenated in their in-memory layout. The patch has the cells that differ from the base, up to a
sixteenth of them, and is stored in the directory (``chunk_directories.py``). So scattered writes
add no block, and similar forks share their bases. A nearly empty chunk has an all-zero base, which
is not stored.

A *narrow* base of the relationship table has 16 bits for a type and 32 for an end: half the bytes.

A *chunk* has the cells of 4,096 ids (``cells/chunked.py``), and ``piece`` is the array that it
belongs to. ``under`` stands for the arrays beneath a patch. A chunk's *origin* is the stored form
of the chunk that it was copied from, and its *family* is all chunks that borrow the same arrays. To
*adopt* blocks is to read from them instead of from memory. To *purge* them is to remove the values
that were overwritten or deleted.
"""

from collections.abc import Hashable
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Shared,
    Sink,
    Steps,
    Store,
    put,
)
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.storage.cells.chunked import (
    NARROW_LAYOUT,
    PATCH_CELLS_MAX,
    ZEROS,
    ZEROS_PATCH_CELLS_MAX,
    CellChunk,
    Chunked,
    StoredChunk,
    base_chunk,
)
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.patches import Arrays, Layout, Patch, row_format
from rayft.graph.storage.stored.chunk_directories import (
    Blocks,
    ChunkRecord,
    Unopened,
    open_directories,
    write_directories,
)

# The maximum patch size, in cells, of a one-chunk array that has no block yet. Such an array is
# small enough to stay in memory.
_LONE_CELLS_MAX = CHUNK_IDS // 2  # tuning only; tests vary it from 2 to 4
# The maximum number of cells in the patch of a new base block, whose contents forks may share.
_SHARED_CELLS_MAX = 32  # tuning only; tests vary it from 0 to 1


def write_chunks(
    piece: Chunked, sink: Sink, top: DirectoryWriter, *, narrows: bool = False
) -> Steps[None]:
    """Write an array's chunks to ``sink``, and list their directories in ``top``.

    The array must not change meanwhile. Only the relationship table may ask for ``narrows``.
    """
    return write_directories(piece.chunks, partial(_write_chunk, piece, sink, narrows), sink, top)


def _write_chunk(piece: Chunked, sink: Sink, narrows: bool, chunk: CellChunk) -> ChunkRecord:
    """Store a chunk unless ``sink`` has it, remember its stored form, and return its record."""
    stored = chunk.stored
    if stored is None or not _keep(stored.base, sink):
        layers = chunk.layers()
        family = chunk.family()
        stored = StoredChunk(*_base_and_patch(chunk, piece, sink, narrows), piece.layout)
        family.record(*layers, stored)
        chunk.origin = chunk.stored = stored
    return () if stored.base is ZEROS else ((stored.base, CHUNK_IDS),), stored.patch


def _keep(base: Block, sink: Sink) -> bool:
    return base is ZEROS or base.keep(sink)


def _base_and_patch(
    chunk: CellChunk, piece: Chunked, sink: Sink, narrows: bool
) -> tuple[Block, bytes]:
    """Reuse or write a base block for a chunk. Return it with a patch of the differing cells."""
    patch, under = chunk.layers()
    origin = chunk.origin
    # The chunk is a patch over its stored base. Keep both if the patch is still short enough.
    if patch is not None and origin is not None and _is_over(under, origin.base, piece.layout):
        rows = _changed_rows(patch, under)
        if len(rows) <= _patch_cells_max(origin.base, piece) * patch.format.size:
            _keep(origin.base, sink)
            return origin.base, rows
    # Otherwise compare all cells with the old base, and then with the block of zeros.
    arrays = chunk.arrays
    for base in (origin and origin.base, ZEROS):
        if base and base.extent is not None:
            offsets = _differences(arrays, base_chunk(base, piece.layout).arrays)
            if len(offsets) <= _patch_cells_max(base, piece):
                _keep(base, sink)
                return base, _patch(arrays, offsets, piece.layout)
    # A new base block is needed. Prefer contents that other forks also have (the last stored state,
    # or the borrowed arrays), so that all of them write the same block.
    if patch is not None and len(patch.offsets) > _SHARED_CELLS_MAX:
        under = arrays
    if origin is not None and origin.base.extent is not None:
        earlier = CellChunk.unread(origin).arrays
        if len(_differences(arrays, earlier)) <= _SHARED_CELLS_MAX:
            under = earlier
    base = _put_base(under, piece.layout, sink, narrows)
    return base, _patch(arrays, _differences(arrays, under), piece.layout)


def _put_base(arrays: Arrays, layout: Layout, sink: Sink, narrows: bool) -> Block:
    """Write a base block. It is narrow if that is allowed, and all cells fit."""
    is_narrow = narrows and all(
        array.min() >= 0 and array.max() <= np.iinfo(dtype).max
        for array, (dtype, _) in zip(arrays, NARROW_LAYOUT, strict=True)
    )
    fields = zip(arrays, NARROW_LAYOUT if is_narrow else layout, strict=True)
    data = b"".join([array.astype(dtype, copy=False).data for array, (dtype, _) in fields])
    return Block(put(sink, data), is_narrow=is_narrow)


def _patch_cells_max(base: Block, piece: Chunked) -> int:
    if base is not ZEROS:
        return PATCH_CELLS_MAX
    return _LONE_CELLS_MAX if len(piece.chunks) == 1 else ZEROS_PATCH_CELLS_MAX


def _is_over(arrays: Arrays, base: Block, layout: Layout) -> bool:
    """Whether ``arrays`` are the views of the block ``base``."""
    return base.extent is not None and arrays is base_chunk(base, layout).layers()[1]


def _changed_rows(patch: Patch, under: Arrays) -> bytes:
    """Return the rows of a patch that differ from the arrays ``under`` it."""
    table = patch.table
    offsets = table["offset"].astype(np.intp)
    cells = tuple([table[field] for field in patch.format.fields])
    rows = _differences(cells, tuple([array.take(offsets) for array in under]))
    return patch.rows if len(rows) == len(table) else table.take(rows).tobytes()


def _differences(arrays: Arrays, others: Arrays) -> Any:
    """Return the positions at which any field of ``arrays`` differs from ``others``."""
    differs = arrays[0] != others[0]
    for array, other in zip(arrays[1:], others[1:], strict=True):
        differs |= array != other
    return differs.nonzero()[0]


def _patch(arrays: Arrays, offsets: Any, layout: Layout) -> bytes:
    """Encode the cells of ``arrays`` at ``offsets`` as the rows of a patch."""
    return row_format(layout).encode(offsets, [array[offsets] for array in arrays])


class _ChunkForm(NamedTuple):
    """The ``ChunkFactory`` of dense chunks (``chunk_directories.py``)."""

    kind: Hashable
    layout: Layout
    heap: Hashable

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> CellChunk:
        base = blocks[0][0] if blocks else ZEROS
        return CellChunk.unread(StoredChunk(base, patch, self.layout, self.heap))

    def fits(self, chunk: CellChunk, patch: bytes) -> bool:
        stored = chunk.stored
        return stored is not None and stored.patch == patch and stored.heap == self.heap


def open_chunks(
    piece: Chunked, top: DirectoryReader, packing: Packing, kind: Hashable, heap: Hashable = None
) -> None:
    """Attach the chunks that ``top`` lists next to the empty array ``piece``. They load on demand.

    Loaded chunks are cached, so that versions of a graph can share them. A cached chunk is reused
    only if its number, contents, ``kind`` and ``heap`` all match. ``kind`` says what the array
    stores, such as ``("label", "Person")``. ``heap`` identifies the heap that its cells refer to.
    """
    piece.is_stored = True
    open_directories(piece, "chunks", _ChunkForm(kind, piece.layout, heap), top, packing)


def adopt_chunks(piece: Chunked, source: BlockSource) -> None:
    """Replace chunks by views of their blocks. Changes since they were written become patches."""
    if isinstance(chunks := piece.chunks, Unopened):
        chunks.locate(source)
        return
    exchanged: dict[int, CellChunk] = {}
    for number, chunk in list(chunks.items()):
        if chunk.origin is not None:
            chunk.origin.base.locate(source)
        stored = chunk.stored
        extent = chunk.extent
        # The chunk has been patched since it was last stored.
        if stored is None and chunk.patch is not None:
            if (rebased := _rebased(chunk, source)) is not None:
                exchanged[number] = CellChunk.unread(rebased)
            elif extent is not None and extent.moved and SPARE_MEMORY.has_room(piece.chunk_bytes):
                # Copy the arrays into memory, because they would keep the old file open.
                exchanged[number] = chunk.with_arrays(chunk.arrays)
            continue
        # Skip a chunk that is not stored, whose block is not located, or that reads it already.
        if stored is None or stored.base.extent is None or chunk.extent is stored.base.extent:
            continue
        # Adopting frees nothing if the next read would copy the block into memory again.
        is_copied_when_read = stored.has_long_patch if len(piece.layout) > 1 else stored.patch
        if chunk.extent is None and chunk.epoch is None and is_copied_when_read:
            continue
        twin = exchanged[number] = CellChunk.unread(stored)
        twin.digest, twin.codes, twin.counts = chunk.digest, chunk.codes, chunk.counts
    if exchanged:
        piece.exchange(exchanged)


def _rebased(chunk: CellChunk, source: BlockSource) -> StoredChunk | None:
    """Describe a patched chunk as a patch of the block that its family was stored in last.

    Otherwise a chunk that is written during each checkpoint would never leave the heap, or lose a
    full patch. Returns None if that gains nothing, or ``source`` lacks the block.
    """
    last = chunk.family().last_stored
    if last is None or len(chunk.views) == 1:  # a bitmap is copied when it is read
        return None
    patch, under, stored = last
    is_mapped = chunk.extent is not None and not chunk.extent.moved
    # The chunk may read from that very block already.
    own_base = chunk.origin and chunk.origin.base
    if (
        is_mapped
        and own_base
        and own_base.extent is chunk.extent
        and own_base.name == stored.base.name
    ):
        return None
    base = Block(stored.base.name, is_narrow=stored.base.is_narrow)
    if not base.locate(source):
        return None
    # Find the cells changed since the family was stored, and add them to the stored patch.
    arrays = _patched_copy(*chunk.layers(), stored.layout)
    offsets = _differences(arrays, _patched_copy(patch, under, stored.layout))
    rows = _patch(arrays, offsets, stored.layout)
    if stored.patch:
        rows = Patch.merged(row_format(stored.layout), stored.parsed_patch(), rows).rows
    rebased = StoredChunk(base, rows, stored.layout)
    is_longer = len(rows) >= chunk.patch_cells * row_format(stored.layout).size
    return None if rebased.has_long_patch or (is_mapped and is_longer) else rebased


def _patched_copy(patch: Patch | None, arrays: Arrays, layout: Layout) -> Arrays:
    copies = tuple([array.astype(dtype) for array, (dtype, _) in zip(arrays, layout, strict=True)])
    if patch is not None:
        patch.write_to(copies)
    return copies


def purge_chunks(piece: Chunked, store: Store) -> Steps[None]:
    """Erase overwritten values: rewrite each base block in which a patch hides an old value.

    ``piece`` must have been opened from blocks.
    """
    for number, chunk in piece.chunks.copy().items():
        assert chunk.stored is not None
        base, patch, layout, _ = chunk.stored
        if patch and base is not ZEROS:
            arrays = chunk.arrays
            under = base_chunk(base, layout).arrays
            hidden = _differences(arrays, under)
            if any(array[hidden].any() for array in under):
                narrows = base.is_narrow and len(layout) == len(NARROW_LAYOUT)
                base = _put_base(arrays, layout, store, narrows)
                base.locate(store)
                piece.chunks[number] = CellChunk.unread(StoredChunk(base, b"", layout))
            yield
