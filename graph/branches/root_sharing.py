"""Measures and exploits the data that a graph shares with the graph it was forked from.

``own_bytes`` estimates the memory that a branch needs beyond its base. ``index_from`` lets a branch
or a past state reuse the search indexes of a related graph, instead of building them again.

A *root* is one version of a graph. A fork shares its *chunks* (the cells of 4,096 ids) and its
adjacency *groups* with the original until it writes them, so the fork's own memory is that of the
objects which are not identical. An ``extent`` of None means that data lies in memory, and not in a
mapped file.
"""

from typing import Any

import numpy as np

from rayft.graph.branches.diff import diff
from rayft.graph.storage.adjacency import Adjacency
from rayft.graph.storage.base.chunk_map import ChunkMap
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.cells.chunked import Chunked
from rayft.graph.storage.cells.sparse_chunks import CELL_BYTES
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.segments import Segment
from rayft.graph.storage.schema import NODE, IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.chunk_directories import Unopened
from rayft.graph.storage.writes.index_maintenance import FILL_ROWS_MAX

# The overhead in bytes of the Python objects for a chunk or group, an edit, and a dictionary slot.
_OBJECT_OVERHEAD_BYTES = 400
_EDIT_BYTES = 120
_SLOT_BYTES = 40


def index_from(lender: Root, root: Root, info: IndexInfo) -> Index | None:
    """Give ``root`` a search index that reuses the segments of the related root ``lender``.

    Returns None if ``lender`` has no such search index, or if ``root`` has changed much.
    """
    index = lender.schema.indexes.get(info.name)
    if index is None or index.info != info or index.failure is not None or not index.segmented:
        return None
    found = diff(lender, root, keys=None if info.whole else info.top_keys)
    changed = found.nodes if info.entity == NODE else found.relationships
    relabelled = [ids for label, ids in changed.labels.items() if label in info.labels]
    ids = distinct(np.concatenate([changed.created, *changed.properties.values(), *relabelled]))
    ids = distinct(np.concatenate([ids, changed.deleted]))
    if np.count_nonzero(root.members(info, ids)) > FILL_ROWS_MAX:
        return None
    entries = lender.searches[info.name].with_changes(ids)
    root.searches = {**root.searches, info.name: entries}
    entries.refreshed(root, index)
    return index


def unfilled_index(root: Root, info: IndexInfo) -> Index:
    """An index without entries, for a root that is only compared and never searched."""
    return Index(info)


def own_bytes(base: Root, root: Root) -> int:
    """The bytes of the chunks and adjacency lists that ``root`` has, and ``base`` has not.

    Mapped files do not count, and neither do the heaps that both write to.
    No stored block is read.
    """
    size = _array_bytes(base.alive, root.alive) + _array_bytes(base.table, root.table)
    for name in ("labels_members", "node_columns", "relationship_columns"):
        size += _table_bytes(getattr(base, name), getattr(root, name))
    size += sum([segment.size_bytes for segment in _held_segments(root) - _held_segments(base)])
    return size + sum(map(_adjacency_bytes, base.topology.sides(), root.topology.sides()))


def _held_segments(root: Root) -> set[Segment]:
    """Return the segments of a root's search indexes that are still in memory."""
    parts = [part for entries in root.searches.values() for part in entries.recent_segments()]
    return {part.segment for part in parts if part.segment.head.held}


def _unshared_chunks[T](
    old: dict[int, T] | ChunkMap[T], new: dict[int, T] | ChunkMap[T]
) -> tuple[int, list[tuple[T | None, T]]]:
    """Return the bytes of the mapping ``new``, and (old, new) pairs of its unshared chunks."""
    if isinstance(new, Unopened):
        return new.size_bytes, []
    # Copy both mappings, since another thread may write to them.
    before = {} if isinstance(old, Unopened) else old.copy()
    pairs = [
        (before.get(n), chunk) for n, chunk in new.copy().items() if before.get(n) is not chunk
    ]
    return _SLOT_BYTES * len(new), pairs


def _table_bytes(old: CellTable[Any], new: CellTable[Any]) -> int:
    arrays = list(new.arrays.items())
    size = sum([_array_bytes(old.arrays.get(name), array) for name, array in arrays])
    if old.sparse is new.sparse:
        return size
    mapping_bytes, pairs = _unshared_chunks(old.sparse.chunks, new.sparse.chunks)
    for old_chunk, chunk in pairs:
        size += _OBJECT_OVERHEAD_BYTES + CELL_BYTES * chunk.edit_count
        if chunk.rows.extent is None and (old_chunk is None or old_chunk.rows is not chunk.rows):
            size += CELL_BYTES * chunk.rows.size
    return size + mapping_bytes


def _array_bytes(old: Chunked | None, new: Chunked) -> int:
    if old is new:
        return 0
    size, pairs = _unshared_chunks({} if old is None else old.chunks, new.chunks)
    for old_chunk, chunk in pairs:
        if not chunk.is_read:
            continue
        patch, arrays = chunk.layers()
        size += _OBJECT_OVERHEAD_BYTES + (0 if patch is None else patch.size_bytes)
        is_borrowed = (
            old_chunk is not None and old_chunk.is_read and old_chunk.layers()[1] is arrays
        )
        if chunk.extent is None and not is_borrowed:
            size += sum(array.nbytes for array in arrays if array.base is None or _is_copy(array))
    return size


def _is_copy(array: object) -> bool:
    """Whether an array has a private buffer, rather than being a view of a shared flat copy."""
    return isinstance(getattr(array, "base", None), memoryview | bytearray)


def _adjacency_bytes(old: Adjacency, new: Adjacency) -> int:
    if old is new:
        return 0
    before, _ = old.unbuffered()
    groups, buffered_bytes = new.unbuffered()
    size, pairs = _unshared_chunks(before, groups)
    size += buffered_bytes
    for old_group, group in pairs:
        size += _OBJECT_OVERHEAD_BYTES + _EDIT_BYTES * group.latest_count
        size += sum(
            run.heap_bytes for run in group.runs if old_group is None or run not in old_group.runs
        )
    return size
