"""The lifecycle of an in-process database: one thread opens, maintains and closes it.

The program's threads only ask for these steps and wait for them, so an interrupt leaves nothing
half done. The directory stays locked until no thread writes to it any more.

A *handle* is the object that ``rayft.open`` returns. Each handle's connection pool is a *user* of
the database, which closes when it has no user left.

``open`` starts that thread, which runs ``_live``: it locks the directory and starts the server and
the gateway (``_start``), does periodic work until ``closing`` is set (``_run``), and cleans up.
"""

import os
import shlex
import shutil
import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Any, Protocol
from weakref import WeakSet

from rayft.actors.base.errors import (
    DAMAGED,
    DirectoryRefused,
    Outdated,
    RayftError,
    explain_disk_error,
    for_python,
)
from rayft.actors.base.formats import installed_version
from rayft.actors.base.group_places import group_directories
from rayft.actors.base.logs import OwnLog, log, use_own_log
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.security.required_logins import are_logins_required
from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.actors.database.storage.data_directory import DataDirectory, lock_holder
from rayft.actors.launch.in_process.direct_reads import DirectReads
from rayft.actors.launch.in_process.directory_sharing import (
    DirectorySharing,
    ServedElsewhere,
    announcement,
    is_served,
)
from rayft.actors.launch.in_process.gateway import InProcessGateway
from rayft.actors.launch.in_process.read_only import has_readers, open_read_only
from rayft.actors.launch.in_process.server import SERVER_ID, InProcessServer, belongs_to_cluster
from rayft.actors.launch.in_process.stored_settings import STORED, store_settings, stored_settings

SWEEP_SECONDS = 0.5
READY_POLL_SECONDS_MIN = 0.0005
READY_POLL_SECONDS_MAX = 0.02
# How long opening waits for the leader's first writes. After that, the database serves reads even
# if it cannot write, as on a full disk.
FIRST_WRITES_SECONDS_MAX = 5.0
# The timeout for opening. Replaying a long log takes minutes.
OPEN_SECONDS_MAX = 3600.0
LAST_SNAPSHOT_SECONDS_MAX = 20.0
CLOSE_SECONDS_MAX = 120.0
# How long to retry the data directory's lock after its owner was killed. The system releases that
# process's lock on ``rayft.shared`` and its lock on the directory one after the other.
KILLED_SECONDS_MAX = 2.0
_DAMAGED = "The directory is damaged. Keep it for inspection, and restore a backup into a new one."


# Held while a lock file is opened or closed, and during a fork. So a forked child knows exactly
# which lock descriptors it must close.
LOCKING = threading.Lock()


class OpenMode(Enum):
    """How a directory is opened. Each value describes the mode in error messages."""

    ALONE = "without shared=True and read_only=True"
    SHARED = "shared=True"
    READ_ONLY = "read_only=True"


class _SharedQueries(QuerySettings):
    """The settings of a shared directory, where the gateway applies each handle's time limit."""

    def seconds(self, timeout_ms: int) -> float:
        return timeout_ms / 1000 or self.seconds_max


def _queries(settings: Mapping[str, Any], access: OpenMode) -> QuerySettings:
    """The query settings for a directory that is opened in the mode ``access``."""
    if access is not OpenMode.SHARED:
        return replace(DEFAULT_QUERIES, readers=0, **settings)
    # One program's short timeout must not stop the triggers and the statements of the others.
    seconds_max = max(settings.get("seconds_max", 0), DEFAULT_QUERIES.seconds_max)
    return _SharedQueries(readers=0, **{**settings, "seconds_max": seconds_max})


class DatabaseHolder(Protocol):
    """A handle's connection pool. The database stays open as long as such a pool exists."""

    def is_in_use(self) -> bool:
        """Whether the program can still use the handle, and not only its old results."""


class InProcessDatabase:
    """Runs a server and its gateway in this process, on the data directory ``root``.

    With ``temporary``, the directory is deleted on closing. ``settings`` are the fields of
    ``QuerySettings`` that differ from the defaults, or from those that the directory has stored. A
    background server announces ``idle_seconds``.
    """

    gateway: InProcessGateway  # set while the database opens

    def __init__(
        self,
        root: Path,
        settings: Mapping[str, Any],
        access: OpenMode,
        *,
        temporary: bool,
        idle_seconds: float = 0.0,
    ) -> None:
        self.root = root
        self.settings = dict(settings)
        self.queries = _queries(settings, access)
        self.access = access
        self.temporary = temporary
        self._idle_seconds = idle_seconds
        self.process = os.getpid()
        self.failure: BaseException | None = None
        self.closing = threading.Event()
        self.closed = threading.Event()
        self.server: InProcessServer | None = None
        self._has_gateway = False
        self.direct_reads: DirectReads | None = None
        self.is_open = False
        self.is_released = False  # the database was closed because none of its handles was in use
        self._directory: DataDirectory | None = None  # set while the directory is locked
        self._sharing: DirectorySharing | None = None  # set while we serve other processes
        self._started = threading.Event()  # set once opening has succeeded or failed
        self._server_ended = threading.Event()
        self._users: WeakSet[DatabaseHolder] = WeakSet()
        self._users_lock = threading.Lock()

    def has_settings(self, settings: Mapping[str, Any]) -> bool:
        """Whether a further handle's settings are in force."""
        # In a shared directory, each handle may have a time limit of its own.
        per_handle_names = ("seconds_max",) if self.access is OpenMode.SHARED else ()
        common = {name: value for name, value in settings.items() if name not in per_handle_names}
        return replace(self.queries, **common) == self.queries

    def add_user(self, user: DatabaseHolder) -> bool:
        """Keep the database open while ``user`` lives. Returns False if it is already closing."""
        with self._users_lock:
            self._users.add(user)
            return not self.closing.is_set()

    def release_if_unused(self) -> bool:
        """Start closing unless a handle is in use. Returns whether the database is closing."""
        with self._users_lock:
            if not (self.closing.is_set() or any(user.is_in_use() for user in self._users)):
                self.is_released = True
                self.closing.set()
            return self.closing.is_set()

    def remove_user(self, user: DatabaseHolder) -> None:
        """Unregister a handle's pool, and close the database unless another handle is in use."""
        with self._users_lock:
            self._users.discard(user)
        if self.release_if_unused():
            self.close()

    def _begin_closing_if_unused(self) -> bool:
        """Start closing if no pool is left. Returns whether the database is closing."""
        with self._users_lock:
            if not self._users:
                self.closing.set()
            return self.closing.is_set()

    def open(self) -> None:
        """Open the directory, and wait until queries can run. Raises ``RayftError``."""
        try:
            threading.Thread(target=self._live, name="rayft", daemon=True).start()
            if not self._started.wait(OPEN_SECONDS_MAX):
                raise RayftError(f"{self.root} was not open after {OPEN_SECONDS_MAX:.0f} s")
        except BaseException:
            self.closing.set()
            raise
        if isinstance(self.failure, ServedElsewhere):
            raise ServedElsewhere
        if isinstance(self.failure, Outdated):
            raise DirectoryRefused(
                f"A newer release of Rayft has written to {self.root}, and this program runs "
                f"{installed_version()}. Restart it with the newer release. The data is kept."
            )
        if isinstance(self.failure, DirectoryRefused):
            raise DirectoryRefused(for_python(str(self.failure)).replace(DAMAGED, _DAMAGED))
        if self.failure is not None:
            reason = explain_disk_error(self.failure)
            raise RayftError(f"{self.root} cannot be opened: {reason}") from self.failure

    def close(self) -> None:
        """Close the database, and wait until its directory is free."""
        self.closing.set()
        if not self.closed.wait(CLOSE_SECONDS_MAX):
            raise RayftError(
                f"{self.root} is still being closed after {CLOSE_SECONDS_MAX:.0f} s, and stays "
                "locked until then. All acknowledged writes are on its disk."
            )

    @property
    def is_serving(self) -> bool:
        """Whether the database is open in this very process, and not about to close."""
        return self.is_open and not self.closing.is_set()

    def is_in_place(self) -> bool:
        """Whether ``root`` still leads to the directory that was opened."""
        directory = self._directory
        return directory is not None and directory.is_in_place()

    def leave_to_parent(self) -> None:
        """In a forked child, which has none of the threads, close the locks and sockets."""
        self.is_open = False
        if self._sharing is not None:
            self._sharing.close()
            self._sharing = None
        if self._directory is not None:
            self._directory.close()
            self._directory = None
        if self._has_gateway:
            self.gateway.leave_to_parent()

    def _fail(self, error: BaseException) -> None:
        """Handle a fatal error: stop acknowledging writes at once, and close the database.

        The next ``open`` recovers from the disk.
        """
        self._server_ended.set()
        self.failure = self.failure or error
        log.critical("server failed", error=repr(error), exc_info=error)
        self.closing.set()

    def _live(self) -> None:
        """The database's thread: open, serve until closing is asked for, and clean up."""
        try:
            with ExitStack() as cleanup:
                self._start(cleanup)
                self._wait_until_ready()
                if not self.closing.is_set():
                    self._share()
                    self.is_open = True
                    self._started.set()
                    self._run()
        except BaseException as error:
            self.failure = self.failure or error
        finally:
            self.is_open = False
            self.closing.set()
            # Closed handles and the registry keep this object, but must not keep the graphs.
            self.direct_reads = None
            self.server = None
            self.closed.set()
            self._started.set()

    def _start(self, cleanup: ExitStack) -> None:
        """Lock the directory, and start the gateway and the server. ``cleanup`` undoes that."""
        if self.temporary:
            cleanup.callback(shutil.rmtree, self.root, ignore_errors=True)
        path = self.root / f"server_{SERVER_ID}"
        read_only = self.access is OpenMode.READ_ONLY
        _check_root(self.root, path, read_only=read_only)
        if self.access is OpenMode.SHARED:
            with LOCKING:
                self._sharing = DirectorySharing(self.root, self._idle_seconds)
            cleanup.callback(self._stop_sharing, self._sharing)
            self._sharing.announce(self.settings)
        directory = self._lock(path)
        cleanup.callback(self._unlock, directory)
        # Record that server 1 is the only initial voter, so that any later server has to join it.
        if not (read_only or DataDirectory.began_alone(path)):
            directory.begin_alone()
        # The given settings override the stored ones, and are stored for the next opening.
        stored = stored_settings(path)
        self.settings = {**stored, **self.settings}
        self.queries = _queries(self.settings, self.access)
        if not read_only and any(self.settings.get(name) != stored.get(name) for name in STORED):
            store_settings(directory.disk, self.settings)
        own_log = OwnLog(Path(os.devnull) if read_only else path / "log" / "server.log", SERVER_ID)
        use_own_log(own_log)
        cleanup.callback(own_log.close)
        # Cleanup runs in reverse order, so the gateway stops before the server does.
        server_cleanup = cleanup.enter_context(ExitStack())
        self.gateway = InProcessGateway(self.queries)
        self._has_gateway = True
        cleanup.callback(self.gateway.stop)
        if are_logins_required(path):
            self.gateway.require_logins()
        self.server = InProcessServer(
            directory,
            self.queries,
            self.gateway,
            self._fail,
            self._server_ended,
            server_cleanup,
            read_only=read_only,
        )
        self.direct_reads = DirectReads(self.server.assembly, own_log, self.gateway.times)
        server_cleanup.callback(self.direct_reads.close)
        self.gateway.start(self.server)

    def _lock(self, path: Path) -> DataDirectory:
        """Open and lock the data directory. Retry briefly if its last owner was just killed."""
        owner_was_killed = self._sharing is not None and self._sharing.follows_a_kill
        deadline = time.monotonic() + owner_was_killed * KILLED_SECONDS_MAX
        while True:
            try:
                with LOCKING:
                    self._directory = (
                        open_read_only(path, SERVER_ID)
                        if self.access is OpenMode.READ_ONLY
                        else DataDirectory.open(path, SERVER_ID, durable=not self.temporary)
                    )
                    return self._directory
            except DirectoryRefused as error:
                if not isinstance(error.__cause__, BlockingIOError):
                    raise
                if time.monotonic() >= deadline:
                    raise _in_use(self.root, path, self.access) from None
            time.sleep(READY_POLL_SECONDS_MAX)

    def _share(self) -> None:
        """In shared mode, listen for other processes. Recreates the socket if it was deleted."""
        if self._sharing is not None and not self._sharing.has_socket:
            with LOCKING:
                self.gateway.share(self._sharing.listen())
            self._sharing.announce(self.settings)

    def _stop_sharing(self, sharing: DirectorySharing) -> None:
        with LOCKING:
            self._sharing = None
            sharing.release()

    def _wait_until_ready(self) -> None:
        """Tick the server until it is ready, or has led for ``FIRST_WRITES_SECONDS_MAX``."""
        assert self.server is not None
        pause = READY_POLL_SECONDS_MIN
        led_seconds = 0.0
        while not self.server.is_ready and led_seconds < FIRST_WRITES_SECONDS_MAX:
            self.server.assembly.mailbox.tick()
            if self.closing.wait(pause):
                return
            led_seconds += pause if self.server.assembly.replica.leading_term else 0.0
            pause = min(1.1 * pause, READY_POLL_SECONDS_MAX)

    def _run(self) -> None:
        """Do the periodic work until the database closes, and then take a last snapshot."""
        assert self.server is not None
        assembly = self.server.assembly
        while not self.closing.wait(SWEEP_SECONDS):
            if not self.is_in_place():
                # Further writes would be acknowledged, and be missing at the next open.
                self._fail(RayftError("its directory was removed or moved"))
                break
            # A database that serves a port stays open without a handle.
            if self.gateway.port or not self._begin_closing_if_unused():
                assembly.sweep()
                self._share()
        log.info("stopping")
        self.gateway.stop(drain=self.failure is None)
        is_kept = not (self.temporary or self.access is OpenMode.READ_ONLY)
        if self.failure is None and is_kept and self.is_in_place():
            assembly.machine_thread.save_before_end(LAST_SNAPSHOT_SECONDS_MAX)

    def _unlock(self, directory: DataDirectory) -> None:
        """Release the directory's lock, unless a thread may still write to the directory."""
        if self.server is not None and (names := self.server.writing_threads()):
            log.critical("the directory stays locked, because threads hang", threads=names)
            return
        with LOCKING:
            self._directory = None
            directory.unlock()
            directory.close()


def _in_use(root: Path, own: Path, access: OpenMode) -> DirectoryRefused:
    """Build the error for a directory that another process has locked, including the remedy."""
    holder = lock_holder(own).strip(" .") or "Another process has it open"
    if access is not OpenMode.READ_ONLY and has_readers(own):
        text = "Other processes have it open with read_only=True, which keeps writers out. End them"
        text += " first, or open it with shared=True in all processes."
    elif access is not OpenMode.SHARED and is_served(root):
        text = f"{holder} with shared=True. Open it with shared=True here, too."
        if (server := announcement(root)) is not None and server.idle_seconds:
            text = f"Process {server.process} serves it in the background. Open it with"
            text += f" background=True, or end that server: rayft stop {shlex.quote(str(root))}"
    else:
        text = f"{holder}, and does not share it. Close it there, or open it with shared=True in"
        text += " all processes. If that is the command rayft, use rayft.connect()."
    return DirectoryRefused(f"{root} is in use. {text}")


def _check_root(root: Path, own: Path, *, read_only: bool) -> None:
    """Refuse a path that is a file, or that holds the data of a cluster of several servers."""
    if root.is_file():
        raise DirectoryRefused(
            f"{root} is a file, and a database is a directory. If it is a backup, open a new "
            "directory and call restore."
        )
    if DataDirectory.holds_identity(root):
        raise DirectoryRefused(f"{root} is the directory of one server. Open {root.parent}.")
    catalog = stored_catalog(own)
    if catalog.additional_groups or (group_directories(own) and not catalog.version):
        raise DirectoryRefused(
            f"{root} holds a cluster of several groups, of which this would open only the first. "
            "Start it with the command rayft, and use rayft.connect; or restore a backup of it "
            "into a new directory."
        )
    servers = [folder.parent for folder in root.glob("server_*/raft")]
    if DataDirectory.began_alone(own) or not servers:
        return
    # Releases before 0.4.0 did not mark a directory as that of a single server. For them, a server
    # that has never met a peer counts as single.
    identity = DataDirectory.inspect(own, SERVER_ID) if read_only and servers == [own] else None
    if identity is None or identity.peers or not identity.directory or identity.witness:
        raise belongs_to_cluster(root)
