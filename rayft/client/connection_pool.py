"""A handle's pool of connections, which opens new ones to any gateway that is up.

Connections break when a gateway dies or the database restarts. To open a new one, the pool tries
all known gateways in turn, until one answers or the timeout passes.
"""

from __future__ import annotations

import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from math import inf
from pathlib import Path
from typing import Any, Protocol, runtime_checkable
from weakref import WeakSet

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.local_sockets import port_of
from rayft.client.bolt_connection import (
    GREETING_SECONDS_MAX,
    BoltConnection,
    ConnectionLost,
    Endpoint,
    Refused,
)
from rayft.client.discovery import AnyOf, Fixed, Place, refused
from rayft.client.errors import NotReachable
from rayft.client.handle_result import RowStream
from rayft.client.seen_states import SeenStates

IDLE_MAX = 64
CONNECT_SECONDS_MAX = 2.0
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 0.05, 0.5
_PASSWORD_CHARS_MAX = 1_000
_LOOKUP_SECONDS_MIN = 0.05  # the least wait for the list of gateways, even after a deadline


def check_password(password: object) -> None:
    """Raise ``ConfigurationError`` unless this can be the password of a port."""
    is_text = isinstance(password, str) and password.isprintable()
    if not (is_text and 0 < len(str(password)) <= _PASSWORD_CHARS_MAX):
        problem = f"it must be a text of 1 to {_PASSWORD_CHARS_MAX} printable characters"
        raise ConfigurationError("serve", "password", problem, "use secrets.token_urlsafe()")


@runtime_checkable
class DirectoryPlace(Protocol):
    """The location of a directory from ``rayft.open``, which is reached without gateways."""

    def new_pool(self) -> ConnectionPool: ...


class OpenTransaction(Protocol):
    """A transaction that holds one of a pool's connections."""

    needs_commit: bool  # whether no ``with`` block will end it

    def abandon(self) -> None: ...


class ConnectionPool:
    """The pool of one handle's Bolt connections. Threads may share it."""

    connect_seconds_max = CONNECT_SECONDS_MAX

    def __init__(self, place: Place, first: BoltConnection | None = None) -> None:
        self.place = place
        self.closed = False
        self.seen = SeenStates()
        self.transactions: WeakSet[OpenTransaction] = WeakSet()  # the open transactions
        self.handle: Callable[[], object] | None = None  # a weak reference to the pool's owner
        self._idle: deque[BoltConnection] = deque()
        self._routing_table: tuple[Endpoint, ...] = ()  # the gateways in the last routing table
        self._last: Endpoint | None = None  # the gateway of the newest connection
        self._silent: dict[Endpoint, float] = {}  # when each gateway last let a deadline pass
        # The last search for gateways that ran in a thread, and the process of that thread.
        self._lookup: tuple[int, Future[Sequence[Endpoint]] | None] = 0, None
        # The cached result of ``portable_place``, and the gateway that supplied it.
        self._portable: tuple[Endpoint | None, Place] | None = None
        self._wanted: tuple[Endpoint, ...] = ()  # the gateways in the zone of the address's policy
        if first is not None:
            self._record_gateway(first)
            self._idle.append(self._in_wanted_zone(first))

    def take(self, seconds: float, due_at: float = inf) -> BoltConnection:
        """Take an idle connection, or try for ``seconds`` to open a new one.

        Each gateway is tried at least once, unless the caller's deadline ``due_at`` passes first.

        Raises:
            NotReachable: no gateway answered in time.
            QueryError: the database rejected the login.
        """
        self.check_open()
        return self._take_idle() or self._connect(time.monotonic() + seconds, due_at)

    def avoid(self, endpoint: Endpoint) -> None:
        """Try the other gateways first from now on, because this one has let a deadline pass."""
        self._silent[endpoint] = time.monotonic()
        for connection in list(self._idle):
            if connection.endpoint == endpoint:
                with suppress(ValueError):  # another thread has taken it
                    self._idle.remove(connection)
                    connection.abort()

    def find_gateways(self) -> None:
        """Fetch the routing table again, since servers come and go. Raises what ``take`` raises."""
        connection = self.take(0.0)
        self._record_gateway(connection)
        self.give(connection)

    def _take_idle(self) -> BoltConnection | None:
        while self._idle:
            try:
                connection = self._idle.pop()
            except IndexError:  # another thread was faster
                break
            if not connection.is_stale:
                return connection
            connection.abort()
        return None

    def own_server(self) -> object | None:
        """Return the in-process database that this pool connects to, or None."""
        return None

    def read_directly(
        self, text: str, parameters: Mapping[str, Any], database: str | None, timeout_ms: int
    ) -> tuple[list[str], RowStream] | None:
        """Run a small read without a connection. Return its fields and rows, or None if unable."""
        return None

    def give(self, connection: BoltConnection) -> None:
        """Return a connection to the pool. It must have no open result or transaction."""
        if connection.lost or self.closed or len(self._idle) >= IDLE_MAX:
            connection.close()
            return
        self._idle.append(connection)

    def close(self) -> None:
        """Close the idle connections. Those in use are closed when they are returned.

        A transaction that no ``with`` block will end is rolled back.
        """
        self.closed = True
        for session in list(self.transactions):
            if session.needs_commit:
                session.abandon()
        while self._idle:
            self._idle.pop().close()

    def portable_place(self, access: Callable[[], Endpoint | None]) -> Place:
        """Return a ``Place`` (a picklable database location) that also works on other hosts.

        ``access`` requests an endpoint with credentials that are valid from other hosts.
        """
        if isinstance(self.place, Fixed):
            return replace(self.place, known=tuple(dict.fromkeys(self._endpoints([]))))
        if isinstance(self.place, AnyOf):
            return self.place
        if self._portable is None or self._portable[0] != self._last:
            endpoint = access()
            places = (self.place, Fixed((endpoint,))) if endpoint is not None else (self.place,)
            self._portable = self._last, AnyOf(places)
        return self._portable[1]

    @property
    def location(self) -> str:
        """The database's address for display; empty before the first connection."""
        last = self._last
        if last is None:
            return ""
        return f"bolt://{last}" if last.port else f"port {port_of(Path(last.host))} of this host"

    def serve(self, port: int, password: str) -> str:
        """Make an in-process database listen on a port, and return its address."""
        raise RayftError(
            "serve() works only on a database from rayft.open. This handle's servers have their "
            "Bolt ports already: servers() shows each bolt_address."
        )

    def check_open(self) -> None:
        """Raise ``RayftError`` if the pool has been closed."""
        if self.closed:
            raise RayftError("this handle is closed: connect again")

    def _connect(self, deadline: float, due_at: float = inf) -> BoltConnection:
        """Open a connection to any gateway, retrying with backoff until ``deadline``."""
        wait = RETRY_SECONDS_MIN
        while True:
            reasons: list[str] = []
            for endpoint in self._endpoints(reasons, due_at):
                try:
                    connection = BoltConnection(endpoint, self.connect_seconds_max, due_at)
                except ConnectionLost as error:
                    reasons.append(f"{endpoint}: {error}")
                    if isinstance(error.__cause__, TimeoutError):
                        self.avoid(endpoint)
                    if time.monotonic() >= due_at:
                        break
                except Refused as error:
                    if not _is_transient(error, endpoint):
                        raise refused(error, endpoint) from None
                    reasons.append(f"{endpoint}: {error}")
                else:
                    connection.due_at = due_at
                    self._record_gateway(connection)
                    connection.due_at = inf
                    return connection
            if time.monotonic() + wait > deadline:
                tried = "; ".join(reasons) or "none of its gateways answers any more"
                raise NotReachable(
                    f"The database does not answer ({tried}). Nothing was done. Check that it runs."
                )
            time.sleep(wait)
            wait = min(2 * wait, RETRY_SECONDS_MAX)

    def _in_wanted_zone(self, first: BoltConnection) -> BoltConnection:
        """Exchange the first connection for one in the zone of the policy, if that is possible."""
        if first.endpoint in self._wanted:
            return first
        for endpoint in random.sample(self._wanted, len(self._wanted)):
            with suppress(ConnectionLost, Refused):
                connection = BoltConnection(endpoint, CONNECT_SECONDS_MAX)
                first.close()
                self._last = endpoint
                return connection
        return first

    def _endpoints(self, reasons: list[str], due_at: float = inf) -> list[Endpoint]:
        """Return all known endpoints, beginning with the one that answered most recently.

        Those that were silent come last. Errors are added to ``reasons``.
        """
        try:
            found = list(self._look_up(due_at))
        except TimeoutError:
            reasons.append("the search for its gateways has not ended in time")
            found = []
        except Exception as error:  # Ray raises nothing more specific
            reasons.append(str(error))
            found = []
        found = list(dict.fromkeys((*self._wanted, *found, *self._routing_table)))
        return sorted(found, key=lambda one: (self._silent.get(one, -inf), one != self._last))

    def _look_up(self, due_at: float) -> Sequence[Endpoint]:
        """Ask the place for its endpoints. Raises ``TimeoutError`` if ``due_at`` passes first."""
        if due_at == inf or isinstance(self.place, Fixed):
            return self.place.endpoints()
        # A request to Ray's head cannot be interrupted. Callers share the thread that waits for it.
        process, lookup = self._lookup
        if lookup is None or lookup.done() or process != os.getpid():
            lookup = Future()
            self._lookup = os.getpid(), lookup
            threading.Thread(target=_fill, args=(lookup, self.place), daemon=True).start()
        return lookup.result(max(due_at - time.monotonic(), _LOOKUP_SECONDS_MIN))

    def _record_gateway(self, connection: BoltConnection) -> None:
        """Remember a new connection's endpoint.

        For a routed address, also fetch the routing table.
        """
        endpoint = self._last = connection.endpoint
        self._silent.pop(endpoint, None)
        if not (isinstance(self.place, Fixed) and self.place.routed):
            return
        context = {"address": str(self.place.known[0])}
        if self.place.policy:
            context["policy"] = self.place.policy
        try:
            table = connection.route(context)["rt"]
        except Refused, ConnectionLost:
            return
        # The readers come first, because they are the nearest.
        self._routing_table = _gateways(table, ("READ", "WRITE", "ROUTE"), endpoint)
        self._wanted = _gateways(table, ("READ",), endpoint) if "policy" in table else ()


class JobPool(ConnectionPool):
    """A connection pool for a command that handles the loss of a server itself.

    It tries each gateway only once. It does not record the bookmarks of results, because the
    command may outlive its cluster, and a new cluster at the same address has a different log.
    """

    connect_seconds_max = GREETING_SECONDS_MAX

    def __init__(self, place: Place, first: BoltConnection | None = None) -> None:
        super().__init__(place, first)
        self.seen = SeenStates(follows_results=False)

    def _connect(self, deadline: float, due_at: float = inf) -> BoltConnection:
        return super()._connect(0.0, due_at)


def _fill(lookup: Future[Sequence[Endpoint]], place: Place) -> None:
    """Look up the endpoints of a place, and store them or the error in the future ``lookup``."""
    try:
        lookup.set_result(place.endpoints())
    except Exception as error:  # Ray raises nothing more specific
        lookup.set_exception(error)


def _gateways(table: dict[str, Any], roles: Sequence[str], like: Endpoint) -> tuple[Endpoint, ...]:
    """Return a routing table's gateways with these roles, each with the login of ``like``."""
    by_role = {entry["role"]: entry["addresses"] for entry in table["servers"]}
    addresses = dict.fromkeys(address for role in roles for address in by_role.get(role, ()))
    return tuple(Endpoint(*parse_address(one), like.token, like.encryption) for one in addresses)


def _is_transient(error: Refused, endpoint: Endpoint) -> bool:
    """Whether a rejected login may succeed later, or at another gateway."""
    secret = endpoint.token.get("scheme") == "rayft"  # a gateway's secret changes at each start
    return secret or error.code.startswith("Neo.TransientError.")
