"""Opens a stored root of any released version.

A server converts its own checkpoint before it runs (``conversion.py``). But version 2 also arrives
later: in a backup, in the log of a restore or a move, and in the snapshot of a leader of 0.11.0.
Such a root converts each part when it is read, and is written in the current version.

A *root* is one version of a graph, and "version 2" is the storage version of release 0.3.0.
"""

from functools import partial

import numpy as np

from rayft.actors.upgrade.roots.adjacency import open_sides
from rayft.actors.upgrade.roots.cells import open_arrays
from rayft.graph.storage.base.blocks import DirectoryReader
from rayft.graph.storage.snapshot import described
from rayft.graph.storage.stored.roots import OpenedGraph, open_root

OLD_VERSION = 2


def _open_graph(top: DirectoryReader) -> OpenedGraph:
    """Read the directory of a version 2 root: its description, its counts, and then its data."""
    root, indexes, constraints = described(top.data())
    root.alive.count, root.table.count = top.numbers(2)
    type_count = len(root.type_names)
    root.topology.set_tallies(np.array(top.numbers(2 * type_count), np.int64).reshape(2, -1))
    side_count = open_arrays(root, top)
    open_sides(root.topology, type_count, side_count, top)
    return root, indexes, constraints


open_any_root = partial(open_root, other_versions={OLD_VERSION: _open_graph})
