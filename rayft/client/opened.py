"""The connection pools of ``rayft.open``, whose database runs without a cluster.

``OpenedPool`` keeps a database open in the handle's own process (``actors/launch/in_process/``). It
speaks Bolt to that database over socket pairs, so the rest of the client works as it does with a
cluster. Small reads skip the connection and call the engine directly (``read_directly``).

``DirectoryPool`` is the base class that it shares with ``SharedPool`` (``shared.py``), the pool for
a directory that several processes use.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.config import PORT_MAX, ConfigurationError
from rayft.actors.base.errors import explain_disk_error
from rayft.actors.launch.in_process.directory_sharing import HOST, ConnectionOptions
from rayft.actors.platform.open_files import is_nearly_reserved
from rayft.bolt import status as codes
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending
from rayft.client.base_handle import BaseHandle
from rayft.client.bolt_connection import (
    GREETING_SECONDS_MAX,
    BoltConnection,
    ConnectionLost,
    Endpoint,
    Refused,
)
from rayft.client.cancellation import check_not_cancelled
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import Fixed, Place, refused, secret_endpoint, token_of
from rayft.client.errors import NotReachable
from rayft.client.handle_result import HeldRows, RowStream
from rayft.client.parameters import packed

if TYPE_CHECKING:
    from rayft.actors.launch.in_process import database as databases
    from rayft.actors.launch.in_process import direct_reads, registry
    from rayft.actors.launch.in_process import gateway as gateways
    from rayft.actors.launch.in_process.database import InProcessDatabase, OpenMode
    from rayft.actors.launch.in_process.direct_reads import DirectResult
else:  # a guest of a shared directory does not load the engine
    databases = LazyModule("rayft.actors.launch.in_process.database")
    direct_reads = LazyModule("rayft.actors.launch.in_process.direct_reads")
    gateways = LazyModule("rayft.actors.launch.in_process.gateway")
    registry = LazyModule("rayft.actors.launch.in_process.registry")


# The pause before another attempt to connect, while the process is short of descriptors.
ROOM_POLL_SECONDS = 0.02
# Maps each server flag that an error message may mention to its argument in ``rayft.open``.
_ARGUMENTS = {
    "--allow_user_functions": "allow_user_functions=True",
    "--import_directory": "import_directory",
    "--memory_limit": "memory_limit_mib",
    "--query_memory_limit": "query_memory_limit_mib",
    "--query_disk_limit": "query_disk_limit_mib",
    "--query_execution_timeout_sec": "query_timeout",
}
_READ_ONLY = (
    "The database was opened with read_only=True, so nothing was done. To write, open it without "
    "that argument, or use the shell without --access-mode read."
)
_OTHER_PROCESS = (
    "This database runs inside process {process} (rayft.open), and other processes cannot reach "
    "it. Open it with shared=True, or call db.serve() before you {action}; processes on the same "
    "host can then use the handle. For other hosts, serve the directory with `rayft`."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _SocketPair(Endpoint):
    connect: Callable[[], socket.socket]

    def open(self, seconds: float) -> socket.socket:
        return self.connect()


class DirectoryConnection(BoltConnection):
    """A connection that explains server errors in terms of the arguments of ``rayft.open``."""

    read_only = False

    def answer(self, body: bytes) -> dict[str, Any]:
        try:
            return super().answer(body)
        except Refused as error:
            if self.read_only and error.code == codes.STATEMENT_ACCESS_MODE:
                error.message = _READ_ONLY
            for flag, argument in _ARGUMENTS.items():
                if flag in error.message:
                    error.message += f" In rayft.open, {flag} is the argument {argument}."
            raise


def _direct_rows(result: DirectResult, bookmark: int) -> HeldRows:
    """Return the rows of a direct read, with the summary that a server would have sent."""
    if result.records:
        rows = ROWS
    elif result.fields:
        rows = NO_ROWS
    else:
        rows = OMITTED
    summary = {
        "type": "r",
        "db": result.database,
        "has_more": False,
        "bookmark": bookmark_of(bookmark),
        **ending(direct_reads.DIALECT, rows),
        "t_last": int(result.seconds * 1000),
    }
    return HeldRows(direct_reads.DIALECT, result.records, summary)


class DirectoryPool(ConnectionPool):
    """The connections of a handle that ``rayft.open`` has returned."""

    read_only = False

    def __init__(self, place: Place, root: Path) -> None:
        super().__init__(place)
        self.root = root
        self._greeted: BoltConnection | None = None
        self._login: tuple[str, str] | None = None

    def log_on(self, login: tuple[str, str]) -> None:
        """Act with a user's rights from now on. Raises ``QueryError`` if the login is wrong."""
        self._login = login
        while connection := self._take_idle():
            connection.close()
        self.give(self.take(GREETING_SECONDS_MAX))

    def own_server(self) -> InProcessDatabase | None:
        """Return the database if it is open in this process, and otherwise None."""
        raise NotImplementedError

    def read_directly(
        self, text: str, parameters: Mapping[str, Any], database: str | None, timeout_ms: int
    ) -> tuple[list[str], RowStream] | None:
        server = self.own_server()
        connection = self._greeted
        reads = None if server is None else server.direct_reads
        if reads is None or connection is None or self.closed or self._login:
            return None
        values = partial(packed, parameters, direct_reads.DIALECT)
        bookmark = self.seen.newest()
        result = reads.run(text, values, database, bookmark, timeout_ms)
        if result is None:
            return None
        if result.log_index > bookmark:
            bookmark = result.log_index
            self.seen.add(bookmark)
        return list(result.fields), _direct_rows(result, bookmark)

    def give(self, connection: BoltConnection) -> None:
        if self._idle and is_nearly_reserved(connection.descriptor):
            connection.close()  # another database of this process may be waiting for room
        else:
            super().give(connection)

    def open_socket(self) -> socket.socket:
        """Open a socket to the database. Its session needs no login. Raises ``OSError``."""
        raise NotImplementedError

    def new_connection(
        self, endpoint: Endpoint, seconds: float, due_at: float
    ) -> DirectoryConnection:
        return DirectoryConnection(endpoint, seconds, due_at)

    def greet(self, seconds: float, due_at: float = inf) -> BoltConnection:
        """Open a connection. Raises ``ConnectionLost`` or ``QueryError``."""
        endpoint = _SocketPair(
            str(self.root), token=token_of(self._login), connect=self.open_socket
        )
        try:
            connection = self.new_connection(endpoint, seconds, due_at)
        except Refused as error:
            raise refused(error, endpoint) from None
        connection.read_only = self.read_only
        self._greeted = connection
        return connection

    def is_in_use(self) -> bool:
        """Whether the program still uses the handle.

        In a notebook, the handle counts as used only if one of the user's variables refers to it.
        Other references prove nothing, because notebooks retain every cell's output and the frames
        of the last error. A handle that is wrongly considered unused reopens its directory on its
        next use.
        """
        # The handle is still being constructed, or has an open transaction.
        if self.handle is None or self.transactions:
            return True
        if self.handle() is None:
            return False
        shell = sys.modules["IPython"].get_ipython() if "IPython" in sys.modules else None
        if shell is None:
            return True
        variables = [value for name, value in list(shell.user_ns.items()) if name[:1] != "_"]
        return any(isinstance(one, BaseHandle) and one._pool is self for one in variables)


class OpenedPool(DirectoryPool):
    """Keeps a database of this process open, and connects to it. See ``Registry.acquire``."""

    def __init__(self, root: Path | None, settings: Mapping[str, Any], access: OpenMode) -> None:
        super().__init__(Fixed(()), root or Path())
        self._settings = settings
        self.read_only = access is databases.OpenMode.READ_ONLY
        self._database = registry.REGISTRY.acquire(root, settings, self, access)
        self.root = self._database.root

    @property
    def location(self) -> str:
        database = self._database
        place = "a temporary directory" if database.temporary else str(database.root)
        if self.read_only:
            place += ", read-only"
        port = database.gateway.port
        return f"{place}, served at {_address(port)}" if port else place

    def serve(self, port: int, password: str) -> str:
        self.check_open()
        if self._database.process != os.getpid() and not self.read_only:
            self._served_place("fork")
        else:
            self._open_again()
        return listen_at(self._database, port, ConnectionOptions(password=password))

    def close(self) -> None:
        super().close()
        if self._database.process == os.getpid():
            self._database.remove_user(self)

    def portable_place(self, access: Callable[[], Endpoint | None]) -> Place:
        self.check_open()
        if self.read_only and not self._database.gateway.port:
            return _ReadOnlyPlace(self.root, self._settings)
        return self._served_place("pass the handle on")

    def own_server(self) -> InProcessDatabase | None:
        return self._database if self._database.is_serving else None

    def _served_place(self, action: str) -> Place:
        """Return the location of the port from ``serve``.

        Raises ``NotReachable`` if there is none.
        """
        gateway = self._database.gateway
        if not gateway.port:
            raise NotReachable(_OTHER_PROCESS.format(process=self._database.process, action=action))
        return Fixed((secret_endpoint(f"{HOST}:{gateway.port}", gateway.secret),))

    def _open_again(self) -> None:
        """Reopen the directory if it was released as unused, or if this is a forked child."""
        database = self._database
        if (database.is_released or database.process != os.getpid()) and not self.closed:
            self._database = registry.REGISTRY.acquire(
                self.root, self._settings, self, database.access
            )

    def open_socket(self) -> socket.socket:
        self._open_again()
        return self._database.gateway.connect()

    def _connect(self, deadline: float, due_at: float = inf) -> BoltConnection:
        if self._database.process != os.getpid() and not self.read_only:
            self.place = self._served_place("fork")
            return super()._connect(deadline, due_at)
        while True:
            try:
                return self._take_idle() or self.greet(gateways.CALL_SECONDS_MAX, due_at)
            except ConnectionLost as error:
                self.check_open()
                lacks_room = getattr(error.__cause__, "errno", 0) == errno.EMFILE
                if not lacks_room or time.monotonic() >= deadline:
                    raise NotReachable(f"{self.root} does not answer: {error}") from None
            check_not_cancelled()
            time.sleep(ROOM_POLL_SECONDS)

    def check_open(self) -> None:
        super().check_open()
        if (failure := self._database.failure) is not None:
            raise NotReachable(
                f"The database in {self._database.root} was closed after a failure: "
                f"{explain_disk_error(failure).rstrip('.')}. Open it again once the cause is gone."
            ) from failure


@dataclass(frozen=True)
class _ReadOnlyPlace:
    """The location of a read-only directory in a pickled handle.

    Each process opens it separately.
    """

    root: Path
    settings: Mapping[str, Any]

    def endpoints(self) -> list[Endpoint]:
        return []

    def new_pool(self) -> OpenedPool:
        return OpenedPool(self.root, self.settings, databases.OpenMode.READ_ONLY)


def listen(port: int, current: int, open_port: Callable[[int], int]) -> str:
    """Open ``port`` unless the port ``current`` is open already, and return the address."""
    if type(port) is not int or not 0 <= port <= PORT_MAX:
        raise _bad_port(f"{port!r} is not a port")
    try:
        current = current or open_port(port)
    except OSError as error:
        raise _bad_port(f"{HOST}:{port} cannot be used: {error.strerror or error}") from None
    if port not in (0, current):
        raise _bad_port(f"the database is served at {_address(current)} already")
    return _address(current)


def listen_at(database: InProcessDatabase, port: int, options: ConnectionOptions) -> str:
    """Open the Bolt port of a database in this process, as ``listen`` does."""
    gateway = database.gateway
    address = listen(port, gateway.port, partial(gateway.listen, options=options))
    check_same_password(address, gateway.port_options.password, options.password)
    return address


def check_same_password(address: str, current: str, wanted: str) -> None:
    """Raise if a password is asked for at a port that is open with none, or with another."""
    if wanted not in ("", current):
        how = "with another password" if current else "without a password"
        message = f"the database is served at {address} already, {how}"
        raise ConfigurationError("serve", "password", message, "close it, and open it again")


def _address(port: int) -> str:
    return f"bolt://{HOST}:{port}"


def _bad_port(message: str) -> ConfigurationError:
    return ConfigurationError("serve", "port", message, "leave the port out")
