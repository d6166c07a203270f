"""Converts the graphs that release 0.3.0 has stored, by writing the newest checkpoint again.

A *root* is one version of a graph. Each root is rewritten in the current storage version.

That includes closed databases, the bases of branches, and past states. The checkpoint keeps its log
index and its contents, so no other server needs to know. New blocks go to new files, which are
synced. One rename then replaces the snapshot's file, and only after that are old blocks removed. So
a crash leaves the old checkpoint or the new one, and the next start removes what is unused.
"""

from msgspec import Struct

from rayft.actors.base.logs import log
from rayft.actors.database.storage.checkpoint import StoredGraph, StoredGraphs
from rayft.actors.database.storage.roots import ChangedRoots
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.uploaded_blocks import ARRIVAL, UPLOAD
from rayft.actors.upgrade.roots.reader import OLD_VERSION, open_any_root
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender, version_of


class _OldRoot(Struct, frozen=True):
    """A ``StoredRoot`` that a checkpoint opens and writes, so that one is in memory at a time."""

    graph: StoredGraph

    def open(self, lend: Lender | None = None) -> Root:
        return open_any_root(self.graph.top, self.graph.checkpoint, lend=unfilled_index)


def old_roots(graphs: StoredGraphs) -> list[int]:
    """The numbers of the graphs that have the old version. Raises ``CorruptionError``."""
    numbers = (number for number in graphs if number not in (UPLOAD, ARRIVAL))
    return [n for n in numbers if version_of(graphs[n].top, graphs.checkpoint) == OLD_VERSION]


def convert_roots(
    snapshots: SnapshotStore, meta: SnapshotMeta, graphs: StoredGraphs
) -> StoredGraphs:
    """Rewrite a checkpoint with all its graphs in the current storage version.

    Raises ``NoDiskRoom`` or ``CorruptionError``, and has then changed nothing.
    """
    if not (numbers := old_roots(graphs)):
        return graphs
    log.info("converting the graphs of release 0.3.0", graphs=len(numbers))
    roots = ChangedRoots(graphs, {number: _OldRoot(graphs[number]) for number in numbers})
    with reading_by(Verbatim.AS_STORED):  # only the log may give a date-time its offset
        return snapshots.write(meta, roots).graphs
