"""Compaction: a root lets go of memory that its contents no longer need.

Two things outlast the data that they were made for: the garbage in a column's heap (``columns.py``)
and a flat form whose chunks were written since (``chunked.py``).
Compaction changes no contents, so each server does it when it likes. The memory is freed when the
older roots that share it have ended.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

from rayft.graph.storage.adjacency import Topology
from rayft.graph.storage.chunked import Chunked
from rayft.graph.storage.columns import OBJECT, STRING
from rayft.graph.storage.state import RootState

__all__ = ["adopt_pieces", "compact", "is_mostly_garbage", "takes_long"]

# What may be wasted of a heap, and of a flat form. Readers that scan replace the latter themselves.
GARBAGE_PART = 0.25
STALE_PART = 0.5
# A heap with so many values takes some 25 ms to compact.
LARGE_HEAP_VALUES = 100_000
_SHARED_HEAP_BYTES_MIN = 2**20

_Piece = TypeVar("_Piece", bound=Chunked | Topology)


def compact(
    root: RootState, *, thorough: bool = False, goes_on: Callable[[], bool] = lambda: True
) -> bool:
    """Compact a root's wasteful columns and arrays, or all with ``thorough``; say if any were.

    Only the thread that may change ``root`` may call it. It ends early when ``goes_on`` is false.
    """
    changed = False
    for step in _steps(root, 0.0 if thorough else GARBAGE_PART, 0.0 if thorough else STALE_PART):
        step()
        changed = True
        if not goes_on():
            break
    return changed


def takes_long(root: RootState) -> bool:
    """Whether ``compact`` would work on a large heap, which it cannot do in pieces."""
    return any(
        column.heap.count > LARGE_HEAP_VALUES and column.may_have_garbage(GARBAGE_PART)
        for column in (*root.node_columns, *root.relationship_columns)
    )


def is_mostly_garbage(root: RootState) -> bool:
    """Whether a large heap has four times the values that its column can use.

    Only then does compaction pay for a root that shares its heaps with others that stay.
    """
    return any(
        column.heap.size_bytes > _SHARED_HEAP_BYTES_MIN
        and column.heap.count > 4 * (column.counts[STRING] + column.counts[OBJECT])
        for column in (*root.node_columns, *root.relationship_columns)
    )


def adopt_pieces(root: RootState, start: RootState, equal: RootState) -> None:
    """Give ``root`` the form that ``equal`` has of each piece that it still shares with ``start``.

    ``equal`` has the contents of ``start``, and is not changed any more: it is a compacted fork, or
    was opened from the blocks of ``start``.
    """
    root.alive = _chosen(root.alive, start.alive, equal.alive)
    root.table = _chosen(root.table, start.table, equal.table)
    root.topology = _chosen(root.topology, start.topology, equal.topology)
    for name in ("labels_members", "node_columns", "relationship_columns"):
        pieces, before, after = (getattr(one, name) for one in (root, start, equal))
        pieces[: len(before)] = map(_chosen, pieces, before, after)


def _chosen(piece: _Piece, old: _Piece, new: _Piece) -> _Piece:
    if piece is not old:
        return piece
    if isinstance(piece, Chunked) and isinstance(new, Chunked):
        new.on_new_chunk = piece.on_new_chunk  # an opened root has an ``Occupancy`` of its own
    return new


def _steps(root: RootState, garbage_part: float, stale_part: float) -> Iterator[Callable[[], None]]:
    for columns, own in (
        (root.node_columns, root.own_node_column),
        (root.relationship_columns, root.own_relationship_column),
    ):
        for number, column in enumerate(columns):
            if column.may_have_garbage(garbage_part):
                yield partial(own(number).compact, garbage_part)
            if columns[number].stale_part() > stale_part:
                yield own(number).leave_flat
    for piece, own_piece in _other_pieces(root):
        if piece.stale_part() > stale_part:
            yield own_piece().leave_flat


def _other_pieces(
    root: RootState,
) -> Iterator[tuple[Chunked, Callable[[], Chunked]]]:
    """Yield a root's bitmaps and tables, each with its copy-on-write function."""
    yield root.alive, root.own_alive
    yield root.table, root.own_table
    for number, members in enumerate(root.labels_members):
        yield members, partial(root.own_label, number)
