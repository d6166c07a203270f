"""Rewrites the graphs of a checkpoint without their deleted values, for ERASE DELETED DATA.

``graph/storage/stored/purging.py`` decides which blocks change.

The new blocks go to new block files. The first checkpoint that includes a purged graph reuses those
files unchanged. Until then no manifest lists them, so a restart removes them.
"""

from collections.abc import Mapping

from rayft.actors.base.errors import NoDiskRoom
from rayft.actors.database.storage.block_files import MappedBlock
from rayft.actors.database.storage.block_table import Row
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest, StoredGraph
from rayft.actors.database.storage.roots import StoredRoot
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.upgrade.roots.reader import open_any_root
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.purging import purge_root


class PurgedGraphs:
    """Rewrites graphs of the newest checkpoint, ``base``, without their deleted values.

    It is the ``Store`` of the new blocks. One thread does the work, and another may call ``close``
    meanwhile.
    """

    def __init__(self, snapshots: SnapshotStore) -> None:
        self.index, self.base = snapshots.base()
        self.series = snapshots.blocks.begin_series()
        self._blocks = snapshots.blocks
        self._is_closed = False

    def keep(self, name: bytes) -> bool:
        return self.find(name) is not None

    def put(self, name: bytes, data: bytes) -> None:
        if self._blocks.room_bytes() < len(data):
            raise NoDiskRoom(self.series.size + len(data))
        self.series.add(name, data)

    def find(self, name: bytes) -> MappedBlock | None:
        return self.series.find(name) or self.base.find(name)

    def purge(self, graph: Root | StoredRoot) -> bytes:
        """Rewrite a graph without its deleted values, and return the name of its new top block.

        Raises ``NoDiskRoom`` or ``GraphError``.
        """
        assert isinstance(graph, StoredGraph), "it has not changed since the checkpoint"
        steps = purge_root(graph.top, self, open_any_root)
        try:
            while not self._is_closed:
                next(steps)
        except StopIteration as end:
            top: bytes = end.value
            return top
        raise GraphError("the erasure was cancelled")

    def finish(self, tops: Mapping[int, bytes]) -> dict[int, StoredGraph]:
        """Offer the new files to later checkpoints, and return the purged graphs.

        ``tops`` maps each graph's number to the top block that ``purge`` has returned.
        """
        base = self.base
        series = self.series
        series.finish()
        self._blocks.prepare(series)
        table = base.table.copy()
        files = {**base.files, **series.files}
        for place in series.places.values():
            table.set(Row(*place, as_leaf=1))
        source = Checkpoint(CheckpointManifest.of(base.manifest.top, table, files), files)
        source.table = table
        return {number: StoredGraph(source, top) for number, top in tops.items()}

    def close(self) -> None:
        """Cancel any running purge, and release the new files that no checkpoint uses."""
        self._is_closed = True
        self._blocks.end_series(self.series)
