"""The connection pool for a directory that several processes open with ``shared=True``.

One process serves the directory, and announces its Unix socket in a file there
(``actors/launch/in_process/directory_sharing.py``). The other processes, its guests, connect to
that socket.

If the handle needs a connection and no process serves the directory, the handle's own process tries
to become the server, or starts a background server. Queries treat such a take-over as a lost
connection, like a failover in a cluster (``query_runner.py``).
"""

from __future__ import annotations

import os
import shlex
import socket
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib import metadata
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule, was_reinstalled
from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.formats import installed_version
from rayft.actors.base.server_release import check_release
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.rpc.local_sockets import is_ours, is_private
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.in_process.background import start_server
from rayft.actors.launch.in_process.directory_sharing import (
    PORT,
    READ_ONLY,
    SERVER_ID,
    Announcement,
    ConnectionOptions,
    ServedElsewhere,
    announcement,
    is_served,
    is_suspended,
    prepare,
)
from rayft.actors.launch.in_process.stored_settings import STORED
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint
from rayft.client.cancellation import check_not_cancelled
from rayft.client.discovery import Place
from rayft.client.errors import NotReachable
from rayft.client.guest_port import GuestPort
from rayft.client.opened import (
    DirectoryConnection,
    DirectoryPool,
    check_same_password,
    listen,
    listen_at,
)

if TYPE_CHECKING:
    from rayft.actors.launch.in_process import database as databases
    from rayft.actors.launch.in_process import registry
    from rayft.actors.launch.in_process.database import InProcessDatabase
else:
    databases = LazyModule("rayft.actors.launch.in_process.database")
    registry = LazyModule("rayft.actors.launch.in_process.registry")


# How long ``open`` waits for another process that is opening or closing the directory.
OPEN_SECONDS_MAX = 180.0
# The minimum time that a query waits for a take-over, unless it has a timeout.
TAKE_OVER_SECONDS_MIN = 5.0
CONNECT_SECONDS_MAX, GREETING_SECONDS_MAX = 2.0, 5.0
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.005, 0.1
# How long the serving process may be suspended before its guests give up.
SUSPENDED_SECONDS_MAX = 3.0
# After this much silence, a connection looks whether the serving process is suspended.
SILENT_SECONDS = 1.0

# The argument of ``rayft.open`` for each field of ``QuerySettings``.
_ARGUMENTS = {
    "bytes_max": "query_memory_limit_mib",
    "dialect": "dialect",
    "disk_bytes_max": "query_disk_limit_mib",
    "import_directory": "import_directory",
    "nested_properties": "nested_properties",
    "seconds_max": "query_timeout",
    "server_bytes_max": "memory_limit_mib",
    "user_functions": "allow_user_functions",
}


class _OutOfReach(ConnectionRefusedError):
    """This process cannot reach the socket that the serving process has announced.

    If the socket was only deleted, that process soon creates a new one.
    """


class _GuestConnection(DirectoryConnection):
    """A connection that stops waiting for a serving process that is suspended."""

    def __init__(self, endpoint: Endpoint, seconds: float, due_at: float, root: Path) -> None:
        self._root = root
        super().__init__(endpoint, seconds, due_at)

    def _watched[T](self, call: Callable[[Any], T], argument: Any) -> T:
        usual = self._socket.gettimeout()
        deadline = time.monotonic() + (usual or inf)
        try:
            while True:
                self._socket.settimeout(min(usual or inf, SILENT_SECONDS))
                try:
                    return super()._watched(call, argument)
                except TimeoutError:
                    if time.monotonic() >= deadline:
                        raise
                if process := _suspended_server(self._root, self.due_at):
                    self.lost = True
                    reason = f"process {process}, which serves {self._root}, is suspended"
                    raise ConnectionLost(reason, sent=True, is_final=True)
        finally:
            self._socket.settimeout(usual)


@dataclass(frozen=True)
class SharedPlace:
    """The location of a shared directory in a pickled handle.

    ``settings`` are the handle's own, and ``inherited`` those that it has found in force.
    ``identity`` identifies the data, to detect a directory that was removed or replaced.
    """

    root: Path
    settings: Mapping[str, Any]
    identity: str = ""
    idle_seconds: float = 0.0  # with 0, the handle's process serves, and no background server
    read_only: bool = False
    inherited: Mapping[str, Any] | None = None

    @property
    def server_settings(self) -> dict[str, Any]:
        """The settings of a server that this handle starts."""
        return {**(self.inherited or {}), **self.settings}

    def endpoints(self) -> list[Endpoint]:
        return []

    def new_pool(self) -> SharedPool:
        return SharedPool(self)


class SharedPool(DirectoryPool):
    """Connects to the process that serves a shared directory, which may be this one."""

    place: SharedPlace

    def __init__(self, place: SharedPlace) -> None:
        super().__init__(place, place.root)
        self._served: InProcessDatabase | None = None  # set if this process is the server
        self._announced: Announcement | None = None  # the details of the last server reached
        self.read_only = place.read_only
        self._release = installed_version()
        self._port: GuestPort | None = None
        self._options = ConnectionOptions.of(place.settings)
        self._port_options = self._options
        # The locks are kept by process id, because a forked child may inherit a held one.
        self._locks: dict[tuple[int, str], threading.Lock] = {}

    @classmethod
    def open(cls, place: SharedPlace) -> SharedPool:
        """Connect to the directory's server. If there is none, become it, or start it.

        The server's settings are remembered, in case this process takes over later.
        """
        self = cls(place)
        root = place.root
        if place.read_only and not is_served(root) and not any(root.glob("server_*")):
            raise DirectoryRefused(
                f"{root} holds no database. Check the path, or leave read_only out to make one."
            )
        if (older := announcement(root)) is not None and older.gives_way and is_served(root):
            start_server(root, _known(older.settings), older.idle_seconds, check_not_cancelled)
        connection = self._connect(time.monotonic() + OPEN_SECONDS_MAX)
        self.place = replace(self.place, identity=_identity(root))
        self.give(connection)
        return self

    @property
    def location(self) -> str:
        return f"{self.root}, shared" + ", read-only" * self.read_only

    def take(self, seconds: float, due_at: float = inf) -> BoltConnection:
        # A request that is sent to a suspended process would have an unknown outcome.
        if (server := self._announced) is not None and is_suspended(server.process):
            self._check_waiting(due_at)
        return super().take(seconds, due_at)

    def new_connection(
        self, endpoint: Endpoint, seconds: float, due_at: float
    ) -> DirectoryConnection:
        if self.own_server() is not None:
            return super().new_connection(endpoint, seconds, due_at)
        return _GuestConnection(endpoint, seconds, due_at, self.root)

    def serve(self, port: int, password: str) -> str:
        self.give(self.take(OPEN_SECONDS_MAX))
        with self._lock("port"):
            lent = 0 if self._port is None or self._port.closed.is_set() else self._port.number
            served = self.own_server()
            if served is not None and not (lent or self.read_only or password):
                return listen_at(served, port, self._options)
            if not lent:
                self._port_options = ConnectionOptions.of(self.place.settings, password)
            address = listen(port, lent, self._open_port)
            check_same_password(address, self._port_options.password, password)
            return address

    def _open_port(self, port: int) -> int:
        self._port = GuestPort(port, self._offer_port)
        return self._port.number

    def _offer_port(self) -> socket.socket:
        self.give(self._connect(time.monotonic() + OPEN_SECONDS_MAX))
        return self._join(announcement(self.root), self._port_options, PORT)

    def _lock(self, name: str) -> threading.Lock:
        return self._locks.setdefault((os.getpid(), name), threading.Lock())

    def close(self) -> None:
        super().close()
        if self._port is not None:
            self._port.close()
        if self._served is not None and self._served.process == os.getpid():
            self._served.remove_user(self)

    def portable_place(self, access: Callable[[], Endpoint | None]) -> Place:
        self.check_open()
        return self.place

    def _server(self) -> int:
        """Return the id of the process that is announced as the directory's server, or 0."""
        found = announcement(self.root)
        return 0 if found is None else found.process

    def own_server(self) -> InProcessDatabase | None:
        return self._served if self._served is not None and self._served.is_serving else None

    def _connect(self, deadline: float, due_at: float = inf) -> BoltConnection:
        take_over_deadline = min(max(deadline, time.monotonic() + TAKE_OVER_SECONDS_MIN), due_at)
        pause = POLL_SECONDS_MIN
        reach_deadline = inf
        while True:
            self._check_waiting(due_at)
            seconds = min(deadline - time.monotonic(), GREETING_SECONDS_MAX)
            try:
                return self._take_idle() or self.greet(max(seconds, CONNECT_SECONDS_MAX), due_at)
            except ConnectionLost as reason:
                is_far = isinstance(reason.__cause__, _OutOfReach)
                now = time.monotonic()
                reach_deadline = min(reach_deadline, now + TAKE_OVER_SECONDS_MIN) if is_far else inf
                # No other process can take over from a server that hangs.
                hangs = isinstance(reason.__cause__, TimeoutError)
                if now + pause > min(deadline if hangs else take_over_deadline, reach_deadline):
                    raise NotReachable(
                        f"Process {self._server()} serves {self.root}, and does not answer "
                        f"({reason}). Nothing was done. If it hangs, end it: another process then "
                        "takes its place."
                    ) from None
            time.sleep(pause)
            pause = min(2 * pause, POLL_SECONDS_MAX)

    def _check_waiting(self, due_at: float = inf) -> None:
        """Raise if there is no point in waiting for the server any longer."""
        self.check_open()
        check_not_cancelled()
        if process := _suspended_server(self.root, due_at):
            raise NotReachable(
                f"Process {process} serves {self.root}, and is suspended, as by Ctrl-Z. Nothing "
                f"was done. Resume it with fg or kill -CONT {process}, or kill it: another process "
                "then takes its place. If every program opens the directory with background=True, "
                "suspending one does not stop the others."
            )

    def open_socket(self) -> socket.socket:
        if (served := self.own_server()) is not None:
            return served.gateway.connect(self._options, read_only=self.read_only)
        if self._announced is not None:
            try:
                return self._join(self._announced, self._options)
            except OSError:
                self._announced = None
        # If the database is gone, opening the directory below would create a new, empty one.
        if self.place.identity not in ("", _identity(self.root)):
            raise NotReachable(
                f"{self.root} no longer holds the database that was opened: it was removed or "
                "replaced, or this is another host. Nothing was done."
            )
        if self.place.idle_seconds:
            self._start_background_server()
        elif not is_served(self.root) or self._server() == os.getpid():
            with suppress(ServedElsewhere):
                return self._become_server().gateway.connect(
                    self._options, read_only=self.read_only
                )
        elif not self.place.identity:
            prepare(self.root)  # raises if the directory is another user's
        server = self._with_settings(announcement(self.root))
        connected = self._join(server, self._options)
        assert server is not None, "it has been joined"
        self._inherit(server.settings)
        self._announced = server
        return connected

    def _inherit(self, settings: Mapping[str, Any]) -> None:
        """Remember a server's settings, except those that the directory keeps itself."""
        inherited = {name: value for name, value in _known(settings).items() if name not in STORED}
        self.place = replace(self.place, inherited=inherited)

    def _with_settings(self, server: Announcement | None) -> Announcement | None:
        """Return a server at which the handle's settings are in force, or None if none is ready.

        Raises ``ConfigurationError``. A handle that is open already insists only on the settings
        that change the meaning of data.
        """
        wanted = self.place.settings
        if server is not None and server.can_add(wanted):
            with self._lock("start"):
                start_server(self.root, wanted, server.idle_seconds, self._check_waiting)
            server = announcement(self.root)
        if server is None or not server.socket or not is_served(self.root):
            return None
        lacking = server.lacks(wanted).keys()
        if lacking & STORED if self.place.identity else lacking:
            raise _other_arguments(self.root, server, wanted)
        return server

    def _start_background_server(self) -> None:
        place = self.place
        with self._lock("start"):
            if not is_served(self.root):
                start_server(
                    self.root, place.server_settings, place.idle_seconds, self._check_waiting
                )

    def _become_server(self) -> InProcessDatabase:
        """Open the directory in this process, which then serves it to the others."""
        if was_reinstalled() and self._release not in _releases_on_disk():
            raise NotReachable(
                f"Rayft {self._release} was upgraded or removed while this program was running, so "
                f"it cannot serve {self.root}. Nothing was done. Restart the program."
            )
        access = databases.OpenMode.SHARED
        served = registry.REGISTRY.acquire(self.root, self.place.server_settings, self, access)
        self._served = served
        self._inherit(served.settings)
        if self.closed:  # another thread has closed the pool meanwhile
            served.remove_user(self)
        return served

    def _join(
        self, server: Announcement | None, options: ConnectionOptions, request: bytes = b""
    ) -> socket.socket:
        """Connect to a server's socket, and send the bytes that precede Bolt, if any."""
        if server is None or not server.socket:
            raise ConnectionRefusedError("the serving process is opening or closing the directory")
        check_release(server.release, f"Process {server.process}, which serves {self.root},")
        request = options.encoded() + READ_ONLY * self.read_only + request
        connected = _connected(server)
        with suppress(OSError):  # the next use of the socket reports that it is broken
            connected.sendall(request)
        return connected


def _other_arguments(
    root: Path, server: Announcement, wanted: Mapping[str, Any]
) -> ConfigurationError:
    names = ", ".join(sorted(_ARGUMENTS[name] for name in server.lacks(wanted)))
    message = f"{root} is served by process {server.process}, with other arguments ({names})"
    remedy = "give the same arguments in all processes, or leave them out"
    if server.can_add(wanted):
        remedy = "try again when no other program has a running statement or an open transaction"
    if server.idle_seconds:
        remedy += f"; to change them now, first run rayft stop {shlex.quote(str(root))}"
    return ConfigurationError("rayft.open", "", message, remedy)


def _known(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings without those that only another release has."""
    return {key: value for key, value in settings.items() if hasattr(DEFAULT_QUERIES, key)}


def _releases_on_disk() -> list[str]:
    return [package.version for package in metadata.distributions(name="rayft")][:1]


def _suspended_server(root: Path, due_at: float) -> int:
    """Wait out a short pause of the serving process. Return its id if it stays suspended, or 0."""
    if (server := announcement(root)) is None:
        return 0
    for _ in range(round(SUSPENDED_SECONDS_MAX / POLL_SECONDS_MAX)):
        if not (is_suspended(server.process) and is_served(root)):
            return 0
        if time.monotonic() >= due_at:
            break
        time.sleep(POLL_SECONDS_MAX)
    return server.process


def _connected(announced: Announcement) -> socket.socket:
    if is_private(Path(announced.socket).parent):
        connected = Endpoint(announced.socket).open(CONNECT_SECONDS_MAX)
        # Check the peer, too, because the folder may have been replaced since ``is_private``.
        if is_ours(connected):
            return connected
        connected.close()
    raise _OutOfReach(
        "the serving process's socket is gone, or belongs to another user, container or host"
    )


def _identity(root: Path) -> str:
    """Return the id of the database in a directory, or ``"?"`` if there is none."""
    try:
        found = DataDirectory.inspect(root / f"server_{SERVER_ID}", SERVER_ID)
    except DirectoryRefused:
        return "?"
    return "?" if found is None else found.directory
