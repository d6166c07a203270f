"""Stores a root's nodes, relationship table, labels and properties as blocks.

The top directory lists the dense arrays (``chunks.py``), and then the sparse cells of each table. A
sparse chunk is stored as a block with its rows in their in-memory layout, plus a patch with its
size and its edits. A rare key or label thus needs no block and no directory entry, only a counter.

A *root* is one version of the graph, and a *cell* is one entity's value for a key or label. A
*dense* array is the column or bitmap of one frequent key or label, and the rare ones share *sparse*
chunks. A *heap* has the strings and objects that cells refer to. ``top`` is the root's top
directory block (``base/blocks.py``). It has no field names, so each ``open_`` function must read in
the order in which its ``write_`` function writes. Functions that return ``Steps`` are generators,
which yield wherever they may be paused.

Versions of a graph that are opened from the same blocks share their loaded chunks. Equal bytes are
not enough for that: the chunks must also have the same *kind*, a key that says what they store,
such as ``("label", "Person")``. A ``packing`` maps entity ids to the positions of their cells.

``stored/roots.py`` calls ``write_cells`` for a checkpoint, ``adopt_cells`` after it, and
``open_cells`` to load one. The order in ``top`` is::

    the bitmap of the nodes that exist
    the relationship table
    for the labels, the node properties and the relationship properties:
        number of dense arrays, whether there are sparse cells
        for each dense array: its label or key number, its count, its heap, its chunks
        the sparse cells: their heap, the count of each label or key, their chunks
"""

from array import array
from collections.abc import Hashable
from functools import partial
from typing import Any, NamedTuple

from rayft.graph.errors import CorruptionError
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
    put_readable,
)
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunked import Chunked
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.sparse_cells import PAGE_NAMES, SparseCells
from rayft.graph.storage.cells.sparse_chunks import NO_ROWS, CellArrays, SparseChunk, SparseRows
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.cells.tagged_cells import NULL, OBJECT, STRING, TAGS, TaggedCells
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.stored.chunk_directories import (
    Blocks,
    ChunkRecord,
    Unopened,
    open_directories,
    write_directories,
)
from rayft.graph.storage.stored.chunks import adopt_chunks, open_chunks, purge_chunks, write_chunks
from rayft.graph.storage.stored.heaps import adopt_heap, open_heap, purged_heap, write_heap


def _tables(root: RootState) -> list[CellTable[Any]]:
    """Return a root's three tables of cells, in their stored order."""
    return [root.labels_members, root.node_columns, root.relationship_columns]


def arrays_of(root: RootState) -> list[Chunked]:
    """All bitmaps and columns of a root, and its relationship table."""
    dense = [chunked for table in _tables(root) for chunked in list(table.arrays.values())]
    return [root.alive, root.table, *dense]


def _uses_heap(cells: TaggedCells) -> bool:
    """Whether any of the cells is a string or an object, which lie in the heap."""
    return cells.counts[STRING] + cells.counts[OBJECT] > 0


# writing


def write_cells(root: RootState, sink: Sink, top: DirectoryWriter, *, narrows: bool) -> Steps[None]:
    """Write a root's cells to ``sink``, and list them in the directory ``top``.

    The root must not change meanwhile. With ``narrows``, a block of the relationship table takes
    half the bytes if its types fit into 16 bits and its node ids into 32.
    """
    yield from write_chunks(root.alive, sink, top)
    yield from write_chunks(root.table, sink, top, narrows=narrows)
    for table in _tables(root):
        top.numbers(len(table.arrays), bool(table.sparse.chunks))
        for name, dense in sorted(table.arrays.items()):
            top.numbers(name, dense.count)
            yield from write_array(dense, sink, top)
        if table.sparse.chunks:
            yield from _write_sparse(table.sparse, sink, top)


def write_array(dense: Chunked, sink: Sink, top: DirectoryWriter) -> Steps[None]:
    """Write an array's chunks. For a column, also write its tag counts and its heap."""
    if isinstance(dense, Column):
        yield from _write_heap(dense, sink, top)
    yield from write_chunks(dense, sink, top)


def _write_heap(cells: TaggedCells, sink: Sink, top: DirectoryWriter) -> Steps[None]:
    """Write the tag counts and garbage counters of ``cells``, and their heap if it is used."""
    # Tag 0 is NULL, which is not counted. ``suspicion`` is two numbers that estimate the heap's
    # garbage: the references dropped since the last scan for garbage, and the heap's size then.
    top.numbers(*cells.counts[1:], *cells.suspicion)
    if _uses_heap(cells):
        top.directories.append((yield from write_heap(cells.heap, sink)))


def _write_sparse(sparse: SparseCells, sink: Sink, top: DirectoryWriter) -> Steps[None]:
    """Write a table's sparse cells: their heap, the count of each name, and the chunks."""
    yield from _write_heap(sparse, sink, top)
    counters = DirectoryWriter()
    for number, page in sorted(sparse.totals.items()):
        counters.numbers(number)
        counters.leaves.append(put(sink, page.tobytes()))
    top.directories.append(counters.put(sink))
    yield from write_directories(sparse.chunks, partial(_write_sparse_chunk, sink), sink, top)


def _write_sparse_chunk(sink: Sink, chunk: SparseChunk) -> ChunkRecord:
    """Store a sparse chunk's rows unless ``sink`` has them. Returns (blocks, patch)."""
    rows = chunk.rows
    block = chunk.rows.block
    patch = chunk.size.to_bytes(8, "little") + chunk.edits().encode() if chunk.edit_count else b""
    if not rows.size:
        return (), patch
    if block is None or not block.keep(sink):
        block = rows.block = Block(put(sink, rows.load()[0].encode()))
    return ((block, rows.size),), patch


# opening


def open_cells(root: RootState, top: DirectoryReader) -> None:
    """Open the cells that ``top`` lists next into a new root, whose catalog must be loaded."""
    open_entities(root, top, of_nodes=True)
    open_entities(root, top, of_nodes=False)
    for table in _tables(root):
        array_count, has_sparse = top.numbers(2)
        for _ in range(array_count):
            name, count = top.numbers(2)
            open_array(root, table, name, count, top)
        if has_sparse:
            _open_sparse(root, table, top)


def open_entities(root: RootState, top: DirectoryReader, *, of_nodes: bool) -> None:
    """Open the bitmap of the nodes that exist, or the relationship table."""
    # The last argument is the chunks' kind. That of the relationship table includes the names of
    # all types, because the data cached with its chunks depends on them.
    if of_nodes:
        open_chunks(root.alive, top, root.alive.packing, ("label", None))
    else:
        open_chunks(
            root.table,
            top,
            root.table.packing,
            ("relationships", repr(list(root.type_names.names))),
        )


def open_array(
    root: RootState, table: CellTable[Any], name: int, count: int, top: DirectoryReader
) -> None:
    """Open the dense array of the key or label ``name``. ``count`` is used only for a label."""
    dense = table.array_to_load(name)
    if isinstance(dense, Bitmap):
        dense.count = count
        open_chunks(dense, top, table.packing, ("label", root.label_names.names[name]))
    else:
        # The second item tells a property of nodes from one of relationships with the same key.
        kind = "column", table is root.node_columns, root.key_names.names[name]
        open_chunks(dense, top, table.packing, kind, _open_heap(dense, top))


def _open_heap(cells: TaggedCells, top: DirectoryReader) -> bytes | None:
    """Read the tag counts of ``cells`` and open their heap. Returns the heap's block name."""
    cells.counts = [0, *top.numbers(TAGS - 1)]
    cells.suspicion = top.number(), top.number()
    if not _uses_heap(cells):
        return None
    directory = top.next_directory()
    cells.heap = open_heap(directory)
    return directory.name


def _open_sparse(root: RootState, table: CellTable[Any], top: DirectoryReader) -> None:
    """Open what ``_write_sparse`` has written into ``table``."""
    sparse = table.own_sparse()
    is_labels = table is root.labels_members
    names = root.label_names if is_labels else root.key_names
    heap = _open_heap(sparse, top)
    counters = top.next_directory()
    while counters.has_more:
        number = counters.number()
        block = counters.next_block()
        page = top.shared.get_or_make(
            ("totals", block.name), partial(array, "q", block.read().tobytes())
        )
        if len(page) != PAGE_NAMES or number * PAGE_NAMES >= len(names):
            raise block.malformed()
        sparse.totals[number] = page
    # The kind has all label names for labels, and otherwise whether the properties are of nodes.
    kind = "sparse", repr(list(names.names)) if is_labels else table is root.node_columns
    open_directories(sparse, "chunks", _SparseChunkFactory(kind, heap), top, table.packing)


class _SparseChunkFactory(NamedTuple):
    """The ``ChunkFactory`` of sparse chunks (``chunk_directories.py``)."""

    kind: Hashable
    heap: Hashable

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> SparseChunk:
        rows = NO_ROWS
        # A patch is the chunk's size in 8 bytes, followed by its edits.
        edits = CellArrays.parse(patch[8:])
        if edits is None:
            raise CorruptionError("the stored graph has a chunk whose list of edits is malformed")
        if blocks:
            block, cell_count = blocks[0]  # a sparse chunk has at most one block
            # ``extent`` is the block's location. Only rows from that very object are shared.
            key = "rows", blocks[0], id(block.extent)
            rows = shared.get_or_make(key, partial(SparseRows.in_block, block, cell_count))
        size = int.from_bytes(patch[:8], "little") if patch else rows.size
        chunk = SparseChunk.with_edits(rows, edits, size)
        chunk.stored = patch, self.heap
        return chunk

    def fits(self, chunk: SparseChunk, patch: bytes) -> bool:
        return chunk.stored == (patch, self.heap)


# adopting


def adopt_cells(root: RootState, source: BlockSource) -> None:
    """Make ``root`` read its cells from their blocks in ``source`` instead of from memory.

    Cells that have changed since they were stored stay in memory.
    """
    for dense in arrays_of(root):
        adopt_chunks(dense, source)
    for owner in (*root.node_columns.heap_owners(), *root.relationship_columns.heap_owners()):
        adopt_heap(owner.heap, source)
    for table in _tables(root):
        if isinstance(chunks := table.sparse.chunks, Unopened):
            chunks.locate(source)
        else:
            for chunk in list(chunks.values()):
                chunk.rows.adopt(source)


# purging


def purge_cells(root: RootState, store: Store) -> Steps[None]:
    """Rewrite the blocks of an opened root that still hold deleted or overwritten values."""
    for owner in (*root.node_columns.heap_owners(), *root.relationship_columns.heap_owners()):
        if _uses_heap(owner):
            owner.heap = yield from purged_heap(owner.heap, owner.used_tags() != NULL, store)
    for dense in arrays_of(root):
        yield from purge_chunks(dense, store)
    for table in _tables(root):
        for number, chunk in table.sparse.chunks.copy().items():
            if chunk.edit_count:
                block = put_readable(store, chunk.arrays().encode())
                table.sparse.chunks[number] = SparseChunk(
                    None, SparseRows.in_block(block, chunk.size)
                )
                yield
