"""Saves bitmaps, property columns and the relationship table in a checkpoint, and opens them again.

Each of these structures is a chunked array (``cells/chunked.py``). A *chunk* has the *cells*, or
stored values, of 4,096 consecutive ids. It is stored in two parts:

* The *base* is a block (an immutable byte string) with the chunk's NumPy arrays end to end. A
  nearly empty chunk has the all-zero base ``ZEROS``, which is not written.
* The *patch* lists the few cells that differ from the base. It lies in the directory block that
  lists the chunk (``chunk_directories.py``).

For example, after ``SET n.age = 31`` for the node at offset 7, the next checkpoint keeps the old
base of that chunk of ``age``, and stores a patch with the one row ``(7, INTEGER, 31)``. Only when
the patch would exceed ``PATCH_CELLS_MAX`` cells does it write a new base. So scattered writes add
no block, and similar versions of a graph share their bases.

``stored/cells.py`` calls these functions for each array of a graph:

* ``write_chunks`` gives the blocks to a *sink*, the destination of a checkpoint or a backup.
* ``adopt_chunks`` then frees memory, by making the chunks read from the written blocks.
* ``open_chunks`` attaches stored chunks to an empty array, as at a server's start.
* ``purge_chunks`` erases old values that a base still has beneath its patch.

A *narrow* base of the relationship table has 16 bits for a type and 32 for a node: half the bytes.
A block's ``extent`` is its place in a file, or None if that is not known yet.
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
_NEW_BASE_PATCH_CELLS_MAX = 32  # tuning only; tests vary it from 0 to 1


def write_chunks(
    chunked: Chunked, sink: Sink, top: DirectoryWriter, *, narrows: bool = False
) -> Steps[None]:
    """Write an array's chunks to ``sink``, and list their directories in the directory ``top``.

    The result is a generator that does the work in steps. The array must not change meanwhile.
    ``narrows`` allows narrow blocks, and only the relationship table may ask for them.
    """
    return write_directories(
        chunked.chunks, partial(_write_chunk, chunked, sink, narrows), sink, top
    )


def _write_chunk(chunked: Chunked, sink: Sink, may_narrow: bool, chunk: CellChunk) -> ChunkRecord:
    """Store a chunk unless ``sink`` has it, remember its stored form, and return its record."""
    stored = chunk.stored
    if stored is None or not _keep_in_sink(stored.base, sink):
        layers = chunk.layers()
        family = chunk.family()
        stored = StoredChunk(
            *_choose_base_and_patch(chunk, chunked, sink, may_narrow), chunked.layout
        )
        # The *family* is all chunks that borrow the same arrays. Its other members can later switch
        # to this block (see ``_rebase_on_last_checkpoint``).
        family.record(*layers, stored)
        chunk.origin = chunk.stored = stored
    blocks = () if stored.base is ZEROS else ((stored.base, CHUNK_IDS),)
    return blocks, stored.patch


def _keep_in_sink(base: Block, sink: Sink) -> bool:
    """Tell ``sink`` that the block ``base`` is still in use. Returns False if the block is lost."""
    return base is ZEROS or base.keep(sink)


def _choose_base_and_patch(
    chunk: CellChunk, chunked: Chunked, sink: Sink, may_narrow: bool
) -> tuple[Block, bytes]:
    """Reuse or write a base block for a chunk. Return it with a patch of the differing cells."""
    patch, base_arrays = chunk.layers()
    origin = chunk.origin  # the stored form of the chunk that this one was copied from
    # Case 1: the chunk is a patch over its stored base. Keep both if the patch is short enough.
    if (
        patch is not None
        and origin is not None
        and _are_views_of(base_arrays, origin.base, chunked.layout)
    ):
        rows = _effective_patch_rows(patch, base_arrays)
        if len(rows) <= _patch_cells_max(origin.base, chunked) * patch.format.size:
            _keep_in_sink(origin.base, sink)
            return origin.base, rows
    # Case 2: few cells differ from the old base, or else from the block of zeros.
    arrays = chunk.arrays
    for base in (origin and origin.base, ZEROS):
        if base and base.extent is not None:
            offsets = _differing_offsets(arrays, base_chunk(base, chunked.layout).arrays)
            if len(offsets) <= _patch_cells_max(base, chunked):
                _keep_in_sink(base, sink)
                return base, _encode_patch(arrays, offsets, chunked.layout)
    # Case 3: a new base block is needed. Prefer contents that other versions of the graph also have
    # (the last stored state, or the unpatched arrays), so that all of them write the same block.
    if patch is not None and len(patch.offsets) > _NEW_BASE_PATCH_CELLS_MAX:
        base_arrays = arrays
    if origin is not None and origin.base.extent is not None:
        last_stored_arrays = CellChunk.unread(origin).arrays
        if len(_differing_offsets(arrays, last_stored_arrays)) <= _NEW_BASE_PATCH_CELLS_MAX:
            base_arrays = last_stored_arrays
    base = _put_base(base_arrays, chunked.layout, sink, may_narrow)
    return base, _encode_patch(arrays, _differing_offsets(arrays, base_arrays), chunked.layout)


def _put_base(arrays: Arrays, layout: Layout, sink: Sink, may_narrow: bool) -> Block:
    """Write a base block. It is narrow if that is allowed, and all cells fit."""
    is_narrow = may_narrow and all(
        array.min() >= 0 and array.max() <= np.iinfo(dtype).max
        for array, (dtype, _) in zip(arrays, NARROW_LAYOUT, strict=True)
    )
    fields = zip(arrays, NARROW_LAYOUT if is_narrow else layout, strict=True)
    data = b"".join([array.astype(dtype, copy=False).data for array, (dtype, _) in fields])
    return Block(put(sink, data), is_narrow=is_narrow)


def _patch_cells_max(base: Block, chunked: Chunked) -> int:
    """Return how many cells a stored patch over ``base`` may have."""
    if base is not ZEROS:
        return PATCH_CELLS_MAX
    return _LONE_CELLS_MAX if len(chunked.chunks) == 1 else ZEROS_PATCH_CELLS_MAX


def _are_views_of(arrays: Arrays, base: Block, layout: Layout) -> bool:
    """Whether ``arrays`` are the views of the block ``base``."""
    return base.extent is not None and arrays is base_chunk(base, layout).layers()[1]


def _effective_patch_rows(patch: Patch, base_arrays: Arrays) -> bytes:
    """Return the encoded rows of a patch, without those that repeat the value of the base."""
    table = patch.table
    offsets = table["offset"].astype(np.intp)
    cells = tuple([table[field] for field in patch.format.fields])
    rows = _differing_offsets(cells, tuple([array.take(offsets) for array in base_arrays]))
    return patch.rows if len(rows) == len(table) else table.take(rows).tobytes()


def _differing_offsets(arrays: Arrays, others: Arrays) -> Any:
    """Return the positions at which any field of ``arrays`` differs from ``others``."""
    differs = arrays[0] != others[0]
    for array, other in zip(arrays[1:], others[1:], strict=True):
        differs |= array != other
    return differs.nonzero()[0]


def _encode_patch(arrays: Arrays, offsets: Any, layout: Layout) -> bytes:
    """Encode the cells of ``arrays`` at ``offsets`` as the rows of a patch."""
    return row_format(layout).encode(offsets, [array[offsets] for array in arrays])


class _DenseChunkFactory(NamedTuple):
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
    chunked: Chunked, top: DirectoryReader, packing: Packing, kind: Hashable, heap: Hashable = None
) -> None:
    """Attach the chunks that ``top`` lists next to the empty ``chunked``. They load on demand.

    Loaded chunks are cached, so that versions of a graph can share them. A cached chunk is reused
    only if its number, contents, ``kind`` and ``heap`` all match. ``kind`` says what the array
    stores, such as ``("label", "Person")``. ``heap`` identifies the heap that its cells refer to.
    """
    chunked.is_stored = True
    open_directories(
        chunked, "chunks", _DenseChunkFactory(kind, chunked.layout, heap), top, packing
    )


def adopt_chunks(chunked: Chunked, source: BlockSource) -> None:
    """Free memory after a checkpoint: replace chunks by views of their blocks in ``source``.

    Cells that have changed since the checkpoint stay in memory, as patches.
    """
    if isinstance(chunks := chunked.chunks, Unopened):
        chunks.locate(source)
        return
    replacements: dict[int, CellChunk] = {}
    for number, chunk in list(chunks.items()):
        if chunk.origin is not None:
            chunk.origin.base.locate(source)
        stored = chunk.stored
        if stored is None:
            if chunk.patch is not None and (equal := _adopt_patched(chunk, chunked, source)):
                replacements[number] = equal
        elif _gains_from_block(chunk, stored, chunked.layout):
            equal = replacements[number] = CellChunk.unread(stored)
            # The contents are the same, so what was computed from them stays valid.
            equal.digest = chunk.digest
            equal.codes = chunk.codes
            equal.counts = chunk.counts
    if replacements:
        chunked.exchange(replacements)


def _gains_from_block(chunk: CellChunk, stored: StoredChunk, layout: Layout) -> bool:
    """Whether a chunk that is unchanged since it was stored should switch to its block."""
    if stored.base.extent is None or chunk.extent is stored.base.extent:
        return False  # the block was not found, or the chunk reads from it already
    # Switching frees nothing if the next read would copy the block into memory again. That happens
    # to a bitmap, which has one field, with any patch, and to other arrays with a long one.
    is_copied_when_read = stored.has_long_patch if len(layout) > 1 else stored.patch
    return not (chunk.extent is None and chunk.epoch is None and is_copied_when_read)


def _adopt_patched(chunk: CellChunk, chunked: Chunked, source: BlockSource) -> CellChunk | None:
    """Return an equal replacement for a chunk that was patched since it was stored, or None."""
    extent = chunk.extent
    if (rebased := _rebase_on_last_checkpoint(chunk, source)) is not None:
        return CellChunk.unread(rebased)
    if extent is not None and extent.moved and SPARE_MEMORY.has_room(chunked.chunk_bytes):
        # Copy the arrays into memory, because they would keep the old file open.
        return chunk.with_arrays(chunk.arrays)
    return None


def _rebase_on_last_checkpoint(chunk: CellChunk, source: BlockSource) -> StoredChunk | None:
    """Describe a patched chunk as a patch over the block that the last checkpoint has written.

    The checkpoint has stored an earlier state of the chunk, which borrows the same arrays. Without
    this step, a chunk that is written during each checkpoint would never leave memory, or lose a
    full patch. Returns None if that gains nothing, or ``source`` lacks the block.
    """
    last_stored = chunk.family().last_stored
    if last_stored is None or len(chunk.views) == 1:  # a bitmap is copied when it is read
        return None
    patch_then, arrays_then, stored = last_stored
    reads_from_file = chunk.extent is not None and not chunk.extent.moved
    # The chunk may read from that very block already.
    own_base = chunk.origin and chunk.origin.base
    if (
        reads_from_file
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
    offsets = _differing_offsets(arrays, _patched_copy(patch_then, arrays_then, stored.layout))
    rows = _encode_patch(arrays, offsets, stored.layout)
    if stored.patch:
        rows = Patch.merged(row_format(stored.layout), stored.parsed_patch(), rows).rows
    rebased = StoredChunk(base, rows, stored.layout)
    is_longer = len(rows) >= chunk.patch_cells * row_format(stored.layout).size
    return None if rebased.has_long_patch or (reads_from_file and is_longer) else rebased


def _patched_copy(patch: Patch | None, arrays: Arrays, layout: Layout) -> Arrays:
    """Return a copy of ``arrays``, in the types of ``layout``, with ``patch`` applied."""
    copies = tuple([array.astype(dtype) for array, (dtype, _) in zip(arrays, layout, strict=True)])
    if patch is not None:
        patch.write_to(copies)
    return copies


def purge_chunks(chunked: Chunked, store: Store) -> Steps[None]:
    """Erase overwritten values: rewrite each base block in which a patch hides an old value.

    ``chunked`` must have been opened from blocks.
    """
    for number, chunk in chunked.chunks.copy().items():
        assert chunk.stored is not None
        base, patch, layout, _ = chunk.stored
        if patch and base is not ZEROS:
            arrays = chunk.arrays
            base_arrays = base_chunk(base, layout).arrays
            patched_offsets = _differing_offsets(arrays, base_arrays)
            # A zero beneath the patch is an empty cell, which reveals nothing.
            if any(array[patched_offsets].any() for array in base_arrays):
                may_narrow = base.is_narrow and len(layout) == len(NARROW_LAYOUT)
                base = _put_base(arrays, layout, store, may_narrow)
                base.locate(store)
                chunked.chunks[number] = CellChunk.unread(StoredChunk(base, b"", layout))
            yield
