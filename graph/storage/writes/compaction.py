"""Releases the memory of a graph that its contents no longer need.

It reclaims three things: garbage in a heap (``cells/heap.py``), the dense array of a key or label
that has become rare (``cells/tables.py``), and a flat copy that later writes have made stale
(``chunked.py``). Compaction changes no contents, so each server schedules it independently. The
memory is freed once the older roots that share it are released.

A *root* is one version of the graph. A *heap* is the append-only store of a column's strings and
objects. ``_due_compactions`` yields each due piece of work as a function, so that ``compact`` can
stop between any two. ``writable_table`` is a function that returns a table for writing, and copies
it first if another root shares it.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from rayft.graph.storage.adjacency import Topology
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.chunked import Chunked
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.cells.tagged_cells import OBJECT, STRING, TaggedCells
from rayft.graph.storage.reading.state import RootState

# The tolerated fraction of garbage in a heap, and of stale data in a flat form. Readers that scan
# rebuild flat forms themselves.
GARBAGE_FRACTION = 0.25
STALE_FRACTION = 0.5
# The number of values above which a heap is large. Compacting this number takes about 25 ms.
LARGE_HEAP_VALUES = 100_000  # tuning only; tests vary it from 0 to 16
_SHARED_HEAP_BYTES_MIN = 2**20


def compact(
    root: RootState,
    *,
    thorough: bool = False,
    goes_on: Callable[[], bool] = lambda: True,
    pause: Callable[[], None] = lambda: None,
) -> bool:
    """Compact a root's wasteful columns and arrays, and return whether there were any.

    With ``thorough``, no fraction of garbage or stale data in memory is tolerated.

    Only the thread that may change ``root`` may call it. It ends early when ``goes_on`` is false.
    ``pause`` is called between the slices of a large heap.
    """
    changed = False
    garbage_fraction, stale_fraction = (
        (0.0, 0.0) if thorough else (GARBAGE_FRACTION, STALE_FRACTION)
    )
    for step in _due_compactions(root, garbage_fraction, stale_fraction, pause):
        step()
        changed = True
        if not goes_on():
            break
    return changed


def takes_long(root: RootState) -> bool:
    """Whether ``compact`` would work on a large heap, which it cannot do incrementally."""
    return any(
        column.heap.count > LARGE_HEAP_VALUES and column.may_have_garbage(GARBAGE_FRACTION)
        for column in root.heap_owners()
    )


def is_mostly_garbage(root: RootState) -> bool:
    """Whether a large heap has over four times as many values as its column has references.

    Only then is compaction worthwhile for a root that shares its heaps with long-lived roots.
    """
    return any(
        column.heap.size_bytes > _SHARED_HEAP_BYTES_MIN
        and column.heap.count > 4 * (column.counts[STRING] + column.counts[OBJECT])
        for column in root.heap_owners()
    )


def adopt_pieces(root: RootState, start: RootState, equal: RootState) -> None:
    """Replace each structure that ``root`` still shares with ``start`` by that of ``equal``.

    ``equal`` has the contents of ``start``, and is not used any more. It is a
    compacted fork, or was opened from the blocks of ``start``.
    """
    for of_nodes, old, new in ((True, start.alive, equal.alive), (False, start.table, equal.table)):
        if new.packing.differences(old.packing):  # structures with other slots do not fit
            return
        if new.packing is not old.packing:  # a root's structures must share one ``Packing``
            equal.set_packing(of_nodes, old.packing)
    root.alive = _replaced_if_unchanged(root.alive, start.alive, equal.alive)
    root.table = _replaced_if_unchanged(root.table, start.table, equal.table)
    equal.topology.share_matrices(start.topology)
    root.topology = _replaced_if_unchanged(root.topology, start.topology, equal.topology)
    root.own_labels().adopt_parts(start.labels_members, equal.labels_members)
    root.own_node_columns().adopt_parts(start.node_columns, equal.node_columns)
    root.own_relationship_columns().adopt_parts(
        start.relationship_columns, equal.relationship_columns
    )


def _replaced_if_unchanged[Piece: Chunked | Topology](
    piece: Piece, old: Piece, new: Piece
) -> Piece:
    """Return ``new`` if ``piece`` is still ``old``, and otherwise the changed ``piece``."""
    return new if piece is old else piece


def _due_compactions(
    root: RootState, garbage_fraction: float, stale_fraction: float, pause: Callable[[], None]
) -> Iterator[Callable[[], None]]:
    """Yield a function for each due compaction. The caller must run it before taking the next."""
    for table, writable_table in (
        (root.labels_members, root.own_labels),
        (root.node_columns, root.own_node_columns),
        (root.relationship_columns, root.own_relationship_columns),
    ):
        thin = table.thin_names()
        for name in thin:
            array = table.arrays[name]
            heap_bytes = array.heap.size_bytes if isinstance(array, Column) else 0
            if heap_bytes < array.memory_bytes() and SPARE_MEMORY.has_room(array.memory_bytes()):
                yield partial(_make_sparse, root, writable_table, name)
        yield from _due_table_compactions(
            writable_table() if thin else table,
            writable_table,
            garbage_fraction,
            stale_fraction,
            pause,
        )
    for piece, own_piece in ((root.alive, root.own_alive), (root.table, root.own_table)):
        if piece.stale_fraction() > stale_fraction:
            yield own_piece().leave_flat


def _make_sparse(root: RootState, writable_table: Callable[[], CellTable[Any]], name: int) -> None:
    """Move a rare key or label to sparse storage, and undo that if it fails."""
    before = root.fork()
    try:
        writable_table().make_sparse(name)
    except BaseException:  # a damaged block may interrupt the move half-way
        root.go_back_to(before)
        raise


def _due_table_compactions(
    table: CellTable[Any],
    writable_table: Callable[[], CellTable[Any]],
    garbage_fraction: float,
    stale_fraction: float,
    pause: Callable[[], None],
) -> Iterator[Callable[[], None]]:
    """Yield the compactions of one table's heaps, and the release of its stale flat copies."""

    def tolerated(cells: TaggedCells) -> float:
        # Garbage in blocks takes no memory, while compacting it loads all other values.
        return GARBAGE_FRACTION if cells.heap.adopted.pages else garbage_fraction

    if table.sparse.may_have_garbage(fraction := tolerated(table.sparse)):
        yield partial(writable_table().own_sparse().compact, fraction, pause)
    for name, array in list(table.arrays.items()):
        if isinstance(array, Column) and array.may_have_garbage(fraction := tolerated(array)):
            table = writable_table()
            yield partial(table.own_array(name).compact, fraction, pause)
        if table.arrays[name].stale_fraction() > stale_fraction:
            yield writable_table().own_array(name).leave_flat
