"""Measures the size of one graph's contents, without what its forks added to shared heaps.

Heaps only grow, and all forks write to the same ones. So they also hold the values of branches, of
historical states and of refused writes.

A *heap* is the store of a column's strings and objects, and a *fork* is a copy-on-write copy of a
graph.
"""

from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.growth import counted_bytes
from rayft.graph.storage.writes.index_maintenance import refresh_searches


def shared_bytes(root: Root) -> int:
    """An upper bound of ``measured_bytes`` that counts shared heaps and indexes in full.

    No data is read.
    """
    size = counted_bytes(root) + sum([cells.heap.size_bytes for cells in root.heap_owners()])
    return size + root.search_bytes()


def measured_bytes(root: Root) -> int:
    """Estimate the bytes of a root's entities, properties and indexes, by scanning its cells."""
    size = counted_bytes(root) + sum(cells.used_heap_bytes() for cells in root.heap_owners())
    refresh_searches(root)
    return size + root.search_bytes()
