"""Lets a client, such as a restore that replays a log, work on graphs larger than its memory.

Whenever the graphs have grown by ``GROWN_BYTES``, they are written as a checkpoint to a temporary
directory, and are read from its mapped files from then on. Small graphs never touch the disk.

A ``Root`` is one version of a graph. A backup has it either as an *image*, which is one stream of
bytes, or as *blocks*, which are pieces named by their hashes. ``UPLOAD`` is the key of the graph
that is being loaded.
"""

import tempfile
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from pathlib import Path

from rayft.actors.base.errors import DiskFailure, NoDiskRoom
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.packed_blocks import PackedBlock
from rayft.actors.database.storage.snapshots import FORMAT_VERSION, SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.uploaded_blocks import UPLOAD, UploadedBlocks
from rayft.backup.files import no_temporary_file
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.storage.snapshot import read_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt

GROWN_BYTES = 32 * 2**20


class Scratch(ExitStack):
    """Spills graphs to temporary files during a ``with`` block. Methods raise ``BackupRefused``.

    ``graphs`` holds the graphs that the caller still uses, under arbitrary non-negative keys. All
    of their indexes are populated only if ``for_writes`` is set.
    """

    def __init__(self, *, for_writes: bool = False) -> None:
        super().__init__()
        self.graphs: dict[int, Root] = {}
        self._for_writes = for_writes
        self._store: SnapshotStore | None = None
        self._grown_bytes = self._checkpoints = 0

    def load_image(self, image: Iterable[bytes]) -> Root:
        """Load a graph from a snapshot image. Raises ``CorruptionError``."""

        def grown(root: Root, size_bytes: int) -> None:
            if self.is_due(size_bytes):
                self.store({**self.graphs, UPLOAD: root}, is_loading=True)

        return read_snapshot(image, grown=grown, fills_indexes=self._for_writes)

    def load_blocks(self, blocks: Iterable[PackedBlock]) -> Root:
        """Load a graph from its blocks, the root block last. Raises ``CorruptionError``."""
        uploaded = UploadedBlocks()
        for block in blocks:
            uploaded.add([block])
            if self.is_due(block.size):
                self.store({**self.graphs, UPLOAD: uploaded})
        return uploaded.open(None if self._for_writes else unfilled_index)

    def is_due(self, grown_bytes: int) -> bool:
        """Count bytes that the graphs have grown by, and return whether to ``store`` them."""
        self._grown_bytes += grown_bytes
        return self._grown_bytes >= GROWN_BYTES

    def store(
        self, graphs: Mapping[int, Root | UploadedBlocks], *, is_loading: bool = False
    ) -> None:
        """Spill ``graphs`` to disk. Other graphs spilled earlier stay readable in unlinked files.

        With ``is_loading``, merges of adjacency runs are deferred, as in a server's bulk load.
        """
        self._grown_bytes = 0
        self._checkpoints += 1
        try:
            if self._store is None:
                folder = self.enter_context(tempfile.TemporaryDirectory(prefix="rayft-"))
                self._store = SnapshotStore(FileDisk(Path(folder)))
            meta = SnapshotMeta(self._checkpoints, 0, "", "", FORMAT_VERSION)
            self._store.write(meta, graphs, defers_merges=lambda: is_loading)
        except (OSError, DiskFailure, NoDiskRoom) as error:
            raise no_temporary_file(error) from error
        # Let each graph read from the new files, which frees its memory.
        for graph in graphs.values():
            if isinstance(graph, Root):
                adopt(graph, self._store.blocks.base)
            else:
                graph.adopt(self._store.blocks.base)
