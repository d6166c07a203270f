"""Purging: rewrites a stored root so that no block retains deleted or overwritten values.

Live blocks keep such values beneath patches, as garbage in heaps, and as dead entries of adjacency
groups and indexes. The directories show which blocks are affected, except for heap garbage, which
is found by scanning the cells. Only the affected blocks are rewritten, one at a time. No other
blocks are read.

An erasure of personal data needs this. A *root* is one version of the graph, which a checkpoint
stores as a tree of immutable *blocks*; *directories* are the blocks that list others. For example,
after ``SET n.email = null`` the old address is still in a block of the column's strings (its
*heap*), and the old cell may lie beneath a *patch*, the list of cells that override those of a
block.
"""

from collections.abc import Callable

from rayft.graph.storage.base.blocks import Steps, Store
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.cells import purge_cells
from rayft.graph.storage.stored.groups import purge_groups
from rayft.graph.storage.stored.index_runs import purged_entries
from rayft.graph.storage.stored.roots import open_root, write_root
from rayft.graph.storage.stored.searches import purge_searches


def purge_root(top: bytes, store: Store, opener: Callable[..., Root] = open_root) -> Steps[bytes]:
    """Rewrite the stored root ``top`` without deleted values. Returns the new top block's name.

    Raises ``CorruptionError``.
    """
    # The in-memory indexes are not needed here, so ``lend`` supplies empty ones instead of filling
    # them.
    # This root shares no object with any other, so its pieces are changed in place.
    root = opener(top, store, lend=lambda _, info: Index(info))
    yield from purge_searches(root, store)
    for side in root.topology.sides():
        yield from purge_groups(side, root.table, store)
    yield from purge_cells(root, store)
    for name, entries in list(root.ranges.items()):
        root.ranges[name] = yield from purged_entries(entries, store)
    return (yield from write_root(root, store, with_searches=True))
