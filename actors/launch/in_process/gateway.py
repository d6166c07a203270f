"""The gateway of ``rayft.open``: ordinary Bolt sessions that reach the server by function calls.

A handle talks Bolt over a socket pair, which has no name that another process could connect to. So
no request runs in the program's threads, where Ctrl-C could stop it half-way. Handles in other
processes are called guests, and connect to the Unix socket of ``directory_sharing.py``.

A *handle* is the object that ``rayft.open`` returns. A guest that wants to serve a TCP port *lends*
its listening socket to this gateway, which then accepts the clients on it.

``database.py`` calls ``start`` and ``stop``. Clients arrive in three ways: a handle of this process
by ``connect``, a TCP client at the port of ``listen``, and a guest at the socket of ``share``. A
*slot* (``ConnectionSlot``) is a connection's entry in the admission control, with its options.
"""

import asyncio
import errno
import os
import secrets
import socket
import threading
import time
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from contextvars import Context
from copy import copy
from math import inf
from types import SimpleNamespace
from typing import Any
from weakref import WeakSet

import msgspec
import uvloop

from rayft.actors.base import formats, limits
from rayft.actors.base.config import SEED_RAFT
from rayft.actors.base.logs import log, new_thread
from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.admission import (
    Admission,
    ConnectionSlot,
    descriptors_needed,
)
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol
from rayft.actors.database.gateway.connections.listener import Listener
from rayft.actors.database.gateway.frontend import Frontend
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.local_sockets import is_ours
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.traffic import Traffic
from rayft.actors.database.server.administration_server import GatewayMet
from rayft.actors.database.server.info import server_status
from rayft.actors.launch.in_process.directory_sharing import (
    ACCEPTED,
    HOST,
    OPTIONS,
    OPTIONS_LENGTH_BYTES,
    PORT,
    READ_ONLY,
    ConnectionOptions,
)
from rayft.actors.launch.in_process.server import SERVER_ID, InProcessServer
from rayft.actors.platform.open_files import is_reserved, raise_limit

SWEEP_SECONDS = 1.0
# The threads for slow steps of commands, which must not block the event loop.
ASIDE_THREADS_MAX = 8
# The timeout for calls into the event loop, which is slow only if other threads hold the GIL.
CALL_SECONDS_MAX = 60.0
DRAIN_POLL_SECONDS = 0.005
_NO_ROOM = (
    "this process has too many open files for another connection; close results and transactions "
    "that are not needed, or raise ulimit -Hn"
)
_NO_OPTIONS = ConnectionOptions()


class InProcessGateway:
    """A gateway with an event loop in a thread of its own. It is also its server's ``ServerLinks``.

    Any thread may call the public methods.
    """

    def __init__(self, queries: QuerySettings) -> None:
        self.port = 0  # the TCP port for Bolt and HTTP; 0 while none is open
        raise_limit(descriptors_needed(DEFAULT_BOLT.connections_max))
        self.port_options = _NO_OPTIONS
        # The random, nonzero number by which the server knows this gateway.
        self._key = secrets.randbits(63) | 1
        self._loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
        self._loop.set_exception_handler(_log_failure)
        self._loop.set_default_executor(ThreadPool(ASIDE_THREADS_MAX))
        self._router = Router(
            SERVER_ID,
            lambda _, message: self._server.submit(self._key, message),
            self._loop,
            replication_timeout_s=SEED_RAFT.replication_timeout / 1000,
            queries=queries,
            key=self._key,
        )
        self._router.view.is_in_process = True
        self._frontend = Frontend(self._router, DEFAULT_BOLT)
        self.secret = self._frontend.secret
        self.times = self._frontend.times
        self._admission = Admission(
            unauthenticated_max=limits.UNAUTHENTICATED_MAX,
            clients_max=DEFAULT_BOLT.connections_max,
            clients_per_address_max=DEFAULT_BOLT.connections_per_address_max,
        )
        self._listener = Listener(
            DEFAULT_BOLT, self._admission, self._greet_at_port, self._has_room
        )
        self._thread = new_thread("gateway", self._loop.run_forever)
        # Keeps work from being submitted to an event loop that is closing.
        self._lock = threading.Lock()
        self._stopped = False
        self._opening_port = asyncio.Lock()
        self._handle_sockets: WeakSet[socket.socket] = WeakSet()
        self._shared: socket.socket | None = None  # listens for handles of other processes
        self._guest_sockets: WeakSet[socket.socket] = WeakSet()
        self._guests: WeakSet[BoltProtocol] = WeakSet()
        self._arriving: set[asyncio.Task[None]] = set()  # the tasks of ``_greet_guest``
        self._guest_ports: dict[str, bool] = {}  # address -> whether it is read-only
        self._used_at = time.monotonic()
        self._lacked_room = False  # a connection was refused since the last sweep

    @property
    def is_busy(self) -> bool:
        """Whether a client has a running statement, an open transaction or an open result."""
        return not all(one.session.idle for one in list(self._frontend.sessions))

    def unused_seconds(self) -> float:
        """For how long no client has been connected. It is as exact as its calls are frequent."""
        if self._frontend.sessions or self._guest_ports:
            self._used_at = time.monotonic()
        return time.monotonic() - self._used_at

    def start(self, server: InProcessServer) -> None:
        """Start the event loop, and accept clients for ``server``."""

        async def status() -> dict[str, Any]:
            return server_status(self._server.assembly, {})

        self._server = server
        actor = SimpleNamespace(status=SimpleNamespace(remote=status))  # see ``call_actor``
        self._router.meet(Introduction("server", SERVER_ID, 1, actor, format=formats.NEWEST))
        self._advertise("")
        self._loop.call_later(SWEEP_SECONDS, self._sweep)
        self._thread.start()

    def require_logins(self) -> None:
        """Require a login at each port that has no password of its own."""
        self._frontend.require_logins()

    def stop(self, *, drain: bool = False) -> None:
        """End all connections with their transactions, and then the thread.

        With ``drain``, the handles of other processes first get a few seconds to finish their
        transactions and read their results.
        """
        if drain and self._shared is not None:
            draining = self._start(self._drain())
            with suppress(TimeoutError):
                draining.result(CALL_SECONDS_MAX)
        with self._lock:
            self._stopped = True
        if self._thread.is_alive():
            self._start(self._end_clients())
            self._thread.join()
            self._server.assembly.executor.transactions.close_clients(self._key)
            del self._server  # free the server, since closed handles still refer to this gateway
        for one in self._handle_sockets:  # a forked child may keep the gateway's end open
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
        self._loop.close()
        if self._shared is not None:
            self._shared.close()

    def connect(
        self, options: ConnectionOptions = _NO_OPTIONS, *, read_only: bool = False
    ) -> socket.socket:
        """Open a connection that needs no login, and return its client socket.

        Raises ``OSError``, with ``EMFILE`` if it may succeed once another connection has ended.
        """
        with self._lock:
            if self._stopped:
                raise ConnectionRefusedError("the database is closed")
            client, accepted = socket.socketpair()
            # The program's own files must not lock it out of its database.
            if not self._has_room(accepted) and any(s.fileno() >= 0 for s in self._handle_sockets):
                client.close()
                accepted.close()
                raise OSError(errno.EMFILE, _NO_ROOM)
            self._handle_sockets.add(client)
            self._start(self._accept(accepted, options, read_only))
        return client

    def listen(self, port: int, options: ConnectionOptions) -> int:
        """Serve Bolt and HTTP at a loopback port, or with 0 at a free one. Raises ``OSError``."""
        with self._lock:
            if self._stopped:
                raise ConnectionRefusedError("the database is closed")
            listening = self._start(self._listen(port, options))
        listening.result(CALL_SECONDS_MAX)
        return self.port

    def share(self, listening: socket.socket) -> None:
        """Accept handles of other processes on a Unix socket, which replaces the previous one."""
        listening.setblocking(False)
        previous = self._shared
        self._shared = listening
        self._call_soon(self._close_shared, previous)
        self._call_soon(self._loop.add_reader, listening, self._take_guest, listening)

    def leave_to_parent(self) -> None:
        """In a forked child, close the copies of sockets, so that they end with the parent."""
        for one in (*self._listener.sockets, *self._guest_sockets, self._shared):
            if one is not None and one.fileno() >= 0:
                with suppress(OSError):  # the event loop may have closed the descriptor already
                    os.close(one.detach())

    # ----------------------------------------------------------- environment.ServerLinks

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None:
        raise AssertionError("a cluster of one has no peers")

    def connected(self) -> tuple[tuple[int, int], ...]:
        return ()

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        # Pass copies, because the gateway modifies replies and the server may keep the originals.
        self._call_soon(self._router.on_replies, [*map(copy, replies)])

    def announce(self, server_id: int, incarnation: int, term: int, leader: int, role: int) -> None:
        self._call_soon(self._router.on_announcement, server_id, term, leader, role)

    def _has_room(self, accepted: socket.socket) -> bool:
        """Whether a new connection leaves enough descriptors for the databases' files."""
        has_room = not is_reserved(accepted.fileno())
        if not has_room:
            self._lacked_room = True
        return has_room

    def _start(self, work: Coroutine[Any, Any, None]) -> Future[None]:
        """Run a coroutine in the event loop, without the caller's context variables.

        A socket's transport would keep the context variables alive. They may refer to the handle at
        the socket's other end, which would then never be freed.
        """
        return Context().run(asyncio.run_coroutine_threadsafe, work, self._loop)

    def _call_soon(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Have the event loop run a callback, from any thread. After ``stop`` it is dropped."""
        if threading.get_ident() == self._thread.ident and not self._stopped:
            self._loop.call_soon(callback, *arguments)
            return
        with self._lock:
            if not self._stopped:
                self._loop.call_soon_threadsafe(callback, *arguments)

    # ----------------------------------------------------------------- in the event loop

    async def _accept(
        self, accepted: socket.socket, options: ConnectionOptions, read_only: bool
    ) -> None:
        """Start a Bolt session that needs no login, on a handle's or a guest's socket."""
        accepted.setblocking(False)
        slot = self._admission.arrive("local", self._loop.time(), accepted.close)
        _apply(slot, options, read_only)
        transport, session = await self._loop.connect_accepted_socket(
            lambda: self._frontend.greet_handle(slot, True), accepted
        )
        slot.transport = transport
        if accepted in self._guest_sockets and isinstance(session, BoltProtocol):
            self._guests.add(session)

    def _take_guest(self, listening: socket.socket) -> None:
        """Accept one connection on the shared socket, if it comes from this user or root."""
        try:
            accepted, _ = listening.accept()
        except OSError:
            return
        if not (is_ours(accepted) and self._has_room(accepted)):
            accepted.close()
            return
        self._guest_sockets.add(accepted)
        self._used_at = time.monotonic()
        self._arriving.add(task := self._loop.create_task(self._greet_guest(accepted)))
        task.add_done_callback(self._arriving.discard)

    async def _greet_guest(self, guest: socket.socket) -> None:
        """Serve a guest as its first bytes ask (``directory_sharing.py``)."""
        with suppress(OSError, msgspec.DecodeError), ExitStack() as cleanup:
            cleanup.enter_context(guest).setblocking(False)
            async with asyncio.timeout(CALL_SECONDS_MAX):
                options = await self._options_of(guest)
                read_only = await self._takes_byte(guest, READ_ONLY)
                lends_port = await self._takes_byte(guest, PORT)
                if lends_port:
                    guest.send(ACCEPTED)
                    await self._readable(guest)
            if lends_port:
                # The guest passes its listening socket as a file descriptor.
                for descriptor in socket.recv_fds(guest, 1, 1)[1]:
                    await self._serve_port(
                        guest, socket.socket(fileno=descriptor), options, read_only
                    )
            else:
                # The socket now belongs to the session, and must stay open.
                cleanup.pop_all()
                await self._accept(guest, options, read_only)

    async def _options_of(self, guest: socket.socket) -> ConnectionOptions:
        """Read the options that a guest may send first, as a length followed by JSON."""
        if not await self._takes_byte(guest, OPTIONS):
            return _NO_OPTIONS
        length = int.from_bytes(await self._receive(guest, OPTIONS_LENGTH_BYTES))
        return msgspec.json.decode(await self._receive(guest, length), type=ConnectionOptions)

    async def _receive(self, guest: socket.socket, length: int) -> bytes:
        """Read exactly ``length`` bytes from a guest."""
        data = b""
        while len(data) < length:
            await self._readable(guest)
            if not (piece := guest.recv(length - len(data))):
                raise ConnectionResetError("the guest has hung up")
            data += piece
        return data

    async def _takes_byte(self, guest: socket.socket, byte: bytes) -> bool:
        """Consume the guest's next byte if it is ``byte``, and return whether it was."""
        await self._readable(guest)
        return guest.recv(1, socket.MSG_PEEK) == byte and bool(guest.recv(1))

    async def _readable(self, guest: socket.socket) -> None:
        """Wait until a guest has sent something, or has hung up."""
        readable = asyncio.Event()
        self._loop.add_reader(guest, readable.set)
        try:
            await readable.wait()
        finally:
            self._loop.remove_reader(guest)

    async def _serve_port(
        self,
        guest: socket.socket,
        listening: socket.socket,
        options: ConnectionOptions,
        read_only: bool,
    ) -> None:
        """Accept clients on a guest's socket until the guest hangs up, and then disconnect them."""
        slots: WeakSet[ConnectionSlot] = WeakSet()

        def greet(slot: ConnectionSlot, first: bytes, encrypted: bool) -> asyncio.Protocol:
            _apply(slot, options, read_only)
            slots.add(slot)
            if not listener.sockets:  # the client has been silent until the port was closed
                slot.abort()
            return self._frontend.greet(slot, first, encrypted)

        address = f"{HOST}:{listening.getsockname()[1]}"
        listening.set_inheritable(False)
        self._guest_sockets.add(listening)
        listener = Listener(DEFAULT_BOLT, self._admission, greet, self._has_room)
        listener.adopt(listening)
        self._guest_ports[address] = read_only
        self._advertise_port()
        try:
            guest.send(ACCEPTED)
            await self._readable(guest)
        finally:
            listener.close()
            for slot in list(slots):
                slot.abort()
            del self._guest_ports[address]
            self._advertise_port()

    def _advertise_port(self) -> None:
        """Name one of the open ports in routing tables, and prefer one that can write."""
        best_guest_port = min(self._guest_ports, key=self._guest_ports.__getitem__, default="")
        self._advertise(f"{HOST}:{self.port}" if self.port else best_guest_port)

    def _close_shared(self, listening: socket.socket | None) -> None:
        if listening is not None and listening.fileno() >= 0:
            self._loop.remove_reader(listening)
            listening.close()

    async def _drain(self) -> None:
        """Close each connection from another process as soon as it is idle.

        That process then reconnects to whichever process serves the directory next.
        """
        self._close_shared(self._shared)
        deadline = self._loop.time() + limits.DRAIN_SECONDS_MAX
        while self._loop.time() < deadline:
            guests = self._frontend.sessions.intersection(self._guests)
            # A port's task stays in ``_arriving`` for as long as the port is open.
            if not guests and len(self._arriving) <= len(self._guest_ports):
                return
            for guest in guests:
                if guest.session.idle:
                    guest.close()
            await asyncio.sleep(DRAIN_POLL_SECONDS)

    def _greet_at_port(
        self, slot: ConnectionSlot, first: bytes, encrypted: bool
    ) -> asyncio.Protocol:
        _apply(slot, self.port_options, read_only=False)
        return self._frontend.greet(slot, first, encrypted)

    async def _listen(self, port: int, options: ConnectionOptions) -> None:
        async with self._opening_port:
            if not self.port:
                self.port_options = options
                self.port = await self._listener.open(HOST, port)
                self._advertise_port()
                log.info("listening", host=HOST, port=self.port)

    def _advertise(self, address: str) -> None:
        """Make ``address`` this gateway's address in routing tables and SHOW SERVERS."""
        self._router.access = address, self.secret, ""
        self._router.meet(
            Introduction("gateway", SERVER_ID, 1, None, address, self._key, format=formats.NEWEST)
        )
        if address:
            self._server.assembly.mailbox.post(GatewayMet(SERVER_ID, address, True, self._key))

    def _sweep(self) -> None:
        """Do the periodic work, and schedule the next call."""
        self._loop.call_later(SWEEP_SECONDS, self._sweep)
        self._frontend.sweep(self._listener)
        if self._lacked_room:
            self._lacked_room = False
            self._close_idle_guests()

    def _close_idle_guests(self) -> None:
        """Free the descriptors of connections that other processes only keep for later."""
        before = self._router.view.clock() - SWEEP_SECONDS
        for guest in self._frontend.sessions.intersection(self._guests):
            if guest.session.idle and guest.session.last_used < before:
                guest.close()

    async def _end_clients(self) -> None:
        """Abort all connections, cancel all tasks, and then stop the event loop."""
        try:
            self._listener.close()
            for slot in self._admission.late(inf):
                slot.abort()
            for session in list(self._frontend.sessions):
                session.abort()
            await asyncio.sleep(0)
            if tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks, timeout=SWEEP_SECONDS)
        finally:
            self._loop.call_soon(self._loop.stop)


def _apply(slot: ConnectionSlot, options: ConnectionOptions, read_only: bool) -> None:
    """Set a connection's rights, time limit and password."""
    slot.read_only = read_only
    slot.timeout_ms_max = options.timeout_ms_max
    slot.password = options.password


def _log_failure(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    log.error(context["message"], exc_info=context.get("exception"))
