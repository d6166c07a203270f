"""Maintains a reader's copy of the replicated state.

The reader opens its server's newest checkpoint from disk, and applies the committed log entries
after it. ``following.py`` fetches those entries.
"""

from collections.abc import Sequence

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.database.readers.heap_indexes import WithoutHeapIndexes, drop_heap_indexes
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.roots import StoredRoots
from rayft.actors.database.storage.snapshots import SnapshotStore, mark_of
from rayft.actors.raft.messages import Entry


class LogFollower:
    """Applies a server's committed entries. One thread at a time uses it.

    ``snapshots`` is the server's store, opened read-only. ``open_checkpoint`` replaces ``replica``
    by a new object.
    """

    def __init__(self, snapshots: SnapshotStore) -> None:
        self.replica = Replica()
        self._snapshots = snapshots
        self._checkpoint_index = 0

    def open_checkpoint(self, index_max: int) -> bool:
        """Restart from a newer checkpoint, if there is one of at most ``index_max``.

        Returns whether there was one. The entries after it must then be fetched again.
        """
        name = self._snapshots.newest()
        if name is None or not self._checkpoint_index < mark_of(name)[0] <= index_max:
            return False
        try:
            # The snapshot is an old-style image, which the server soon replaces by a checkpoint.
            if not self._snapshots.meta(name).is_checkpoint:
                return False
            meta, roots = self._snapshots.read(name)
        except FileNotFoundError, DirectoryRefused:
            if self._snapshots.newest() == name:
                raise
            return False  # the server has replaced it just now
        assert isinstance(roots, StoredRoots), "it is a checkpoint"
        replica = Replica()
        replica.restore(meta, WithoutHeapIndexes(roots))
        self.replica = replica
        self._checkpoint_index = meta.index
        return True

    def apply(self, entries: Sequence[Entry]) -> None:
        """Apply the next entries of the log. ``entries`` must not be empty."""
        replica = self.replica
        written = replica.databases.unswept
        replica.gathers_until = entries[-1].index
        for entry in entries:
            replica.apply(entry)
            for database in written:
                drop_heap_indexes(database.head)
            written.clear()
