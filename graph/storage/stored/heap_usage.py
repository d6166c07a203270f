"""Estimates the memory that the chunks and adjacency groups of a root hold outside mapped files.

Unlike the size of the contents (``writes/growth.py``), this includes the room of deleted entities.

A *root* is one version of the graph. "Heap" here means the memory of the process, as opposed to
mapped files. A chunk or run whose ``extent`` is None lies in that memory.
"""

from collections.abc import Callable

from rayft.graph.storage.adjacency.groups import AdjacencyGroup
from rayft.graph.storage.base.chunk_map import ChunkMap
from rayft.graph.storage.cells.chunked import CellChunk
from rayft.graph.storage.cells.sparse_chunks import CELL_BYTES, SparseChunk
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.stored.cells import arrays_of
from rayft.graph.storage.stored.chunk_directories import Unopened

# The maximum number of chunks or groups to sample from each array or adjacency.
_SAMPLE_SIZE_MAX = 64
# The overhead in bytes of the Python objects for one chunk or group, and for a latest entry.
_OBJECT_OVERHEAD_BYTES = 600
_LATEST_ENTRY_BYTES = 120


def structure_bytes(root: RootState) -> int:
    """Estimate the unmapped memory of a root's chunks and adjacency groups, reading no block.

    Memory that is shared with other roots is included.
    """
    size = sum([_estimate_from_sample(array.chunks, _chunk_bytes) for array in arrays_of(root)])
    for table in (root.labels_members, root.node_columns, root.relationship_columns):
        size += _estimate_from_sample(table.sparse.chunks, _sparse_bytes)
    for side in root.topology.sides():
        groups, buffered_bytes = side.unbuffered()
        size += buffered_bytes + _estimate_from_sample(groups, _group_bytes)
    return size


def _estimate_from_sample[T](
    parts: dict[int, T] | ChunkMap[T], part_bytes: Callable[[T], int]
) -> int:
    """Estimate the bytes of all chunks or groups from an evenly spaced sample."""
    if isinstance(parts, Unopened):
        return parts.size_bytes
    all_parts = list(parts.copy().values())  # copied, since another thread may write to it
    sample = all_parts[:: len(all_parts) // _SAMPLE_SIZE_MAX + 1]
    return len(all_parts) * (
        _OBJECT_OVERHEAD_BYTES + sum(map(part_bytes, sample)) // max(len(sample), 1)
    )


def _chunk_bytes(chunk: CellChunk) -> int:
    """Return the memory of a dense chunk: its arrays unless they are mapped, and its patch."""
    unmapped_bytes = sum([view.nbytes for view in chunk.views]) if chunk.extent is None else 0
    patch = chunk.patch
    return unmapped_bytes + (0 if patch is None else patch.size_bytes)


def _sparse_bytes(chunk: SparseChunk) -> int:
    """Return the memory of a chunk of rare keys or labels: unmapped rows, and pending edits."""
    unmapped_bytes = CELL_BYTES * chunk.rows.size if chunk.rows.extent is None else 0
    return unmapped_bytes + CELL_BYTES * chunk.edit_count


def _group_bytes(group: AdjacencyGroup) -> int:
    """Return the memory of the adjacency lists of 4,096 nodes: sorted runs, and newer entries."""
    size = _LATEST_ENTRY_BYTES * group.latest_count
    for run in group.runs:
        size += run.heap_bytes
        if run.extent is not None and run.is_read and run.arrays().offsets.flags.owndata:
            size += run.arrays().offsets.nbytes  # a short run's offsets are computed in memory
    return size
