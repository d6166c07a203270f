"""The size of one root's contents, without what other roots have put into the parts they share.

Heaps and vector indexes only grow, and all forks write to the same ones. So
they also hold the values of branches, of the past and of refused writes.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from rayft.graph.storage.cells.tagged_cells import TaggedCells
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.growth import counted_bytes
from rayft.graph.storage.writes.index_upkeep import members_of, refresh_searches

__all__ = ["measured_bytes", "shared_bytes"]

_SAMPLE_ROWS: Final = 256
_ENTRY_BYTES: Final = 120  # beside its vector


def shared_bytes(root: Root) -> int:
    """An upper bound of ``measured_bytes``, with heaps and indexes whole. It reads no data."""
    size = counted_bytes(root) + sum([cells.heap.size_bytes for cells in _heap_owners(root)])
    return size + root.search_bytes() + sum([index.memory_bytes for index in root.schema.shared])


def measured_bytes(root: Root) -> int:
    """Estimate a root's nodes, relationships, properties and indexes, by a pass over its cells."""
    size = counted_bytes(root) + sum(cells.used_heap_bytes() for cells in _heap_owners(root))
    refresh_searches(root)
    size += root.search_bytes()
    indexes = (index for index in root.schema.shared if index.size)
    return size + sum(min(index.memory_bytes, _index_bytes(root, index)) for index in indexes)


def _heap_owners(root: Root) -> list[TaggedCells]:
    return [*root.node_columns.heap_owners(), *root.relationship_columns.heap_owners()]


def _index_bytes(root: Root, index: Index) -> int:
    """Estimate what a vector index would take if it were built for this root alone."""
    entries = root.live_max(index)
    if not entries:
        return 0
    members = np.concatenate(list(members_of(root, index.info)))
    # A fixed stride could miss all members that have a value.
    count = min(_SAMPLE_ROWS * len(members) // entries, len(members))
    sample = np.random.default_rng(0).choice(members, count, replace=False)
    keys: list[Any] = [key for key in root.entry_keys(index, sample) if key is not None]
    entries = len(members) * len(keys) // count
    return entries * (_ENTRY_BYTES + sum(map(len, keys)) // max(len(keys), 1))
