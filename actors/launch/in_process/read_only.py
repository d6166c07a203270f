"""Opens a data directory read-only, and lists the requests that its server accepts.

The server starts as usual: it replays its log, and elects itself leader. Its own writes stay in
memory (``OverlayDisk``). Clients' writes are refused, because they would be lost on closing.
"""

import fcntl
import os
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.rpc import requests
from rayft.actors.database.storage.data_directory import (
    DataDirectory,
    ServerIdentity,
    check_in_place,
)
from rayft.actors.database.storage.overlay_disk import OverlayDisk

_LOCK = "lock"

# The request types that a read-only server accepts. Within a transaction, each statement that
# writes is refused separately.
READING_REQUESTS: Final = frozenset(
    {
        requests.Begin,
        requests.Run,
        requests.Pull,
        requests.Discard,
        requests.ReadPart,
        requests.Commit,
        requests.Rollback,
        requests.Release,
        requests.Cancel,
        requests.Outcome,
        requests.Settle,
        requests.ShowTransactions,
        requests.Terminate,
        requests.QueryStatistics,
        requests.RaftInfo,
        requests.StorageInfo,
        requests.FreeMemory,
        requests.FindDatabase,
        requests.ShowDatabases,
        requests.ShowBranches,
        requests.ShowPast,
        requests.ShowJobs,
        requests.AwaitChanges,
        requests.ShowReplicas,
        requests.ShowLanguage,
        requests.Identify,
        requests.ShowUsers,
        requests.ShowMyself,
        requests.Backup,
        requests.Administer,
        requests.ProxyHeartbeat,
    }
)


def open_read_only(path: Path, server_id: int) -> DataDirectory:
    """Open a server's directory with a lock that readers share, and that keeps writers out.

    Raises ``DirectoryRefused``. If a writer has the directory, its cause is a ``BlockingIOError``.
    """
    _identity(path, server_id)  # only to fail early; the identity is read again under the lock
    with ExitStack() as cleanup:
        try:
            root = OpenDirectory(path)
            cleanup.callback(root.close)
            # A copied directory may lack the lock file. Then lock the directory itself.
            lock = root.descriptor(_LOCK if root.exists(_LOCK) else "", os.O_RDONLY)
            cleanup.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            raise DirectoryRefused(f"{path} cannot be read: {error.strerror}.") from error
        identity = _identity(path, server_id)
        check_in_place(root)
        cleanup.pop_all()
    return _ReadOnlyDirectory(OverlayDisk(root), lock, identity)


def _identity(path: Path, server_id: int) -> ServerIdentity:
    identity = DataDirectory.inspect(path, server_id)
    if identity is None:
        raise DirectoryRefused(
            f"{path.parent} holds no database. Check the path, or leave read_only out to make one."
        )
    return identity


def has_readers(path: Path) -> bool:
    """Whether a server's locked directory is locked only by readers."""
    try:
        with (path / _LOCK).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            fcntl.flock(file, fcntl.LOCK_UN)
    except OSError:
        return False
    return True


class _ReadOnlyDirectory(DataDirectory):
    """An open data directory whose writes stay in memory."""

    def is_in_place(self) -> bool:
        if (self.path / _LOCK).exists():
            # A lock file that we did not lock means that a writer has opened the directory.
            return super().is_in_place()
        return self.path.exists() and os.path.samestat(os.fstat(self._lock), self.path.stat())
