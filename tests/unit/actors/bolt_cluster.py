"""A whole database in one process, for real drivers: real servers and gateways, no Ray.

``BoltCluster`` is a ``LittleCluster`` whose clock is the true one, with a gateway's router and a
listening socket for each server. Everything runs in one thread of its own; tests talk to it as any
client does, and act on servers through ``do``.
"""

import asyncio
import itertools
import threading
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

import neo4j
from little_cluster import LittleCluster, Server
from reader_cluster import connect_reader

from rayft.actors.base import formats
from rayft.actors.database.auth.authentication_settings import (
    NO_AUTHENTICATION,
    AuthenticationSettings,
)
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.security.audit import AuditLog
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import AwaitChanges
from rayft.client.cluster_address import ClusterAddress
from rayft.client.connection_pool import JobPool
from rayft.client.discovery import place_at, token_of
from rayft.handle.database import Database

PUMP_SECONDS = 0.002
IDLE_SECONDS = 0.01  # the pump's interval when there has been no request for a tick
TICK_SECONDS = 0.05
WAIT_SECONDS = 60.0  # of a test, for anything


class _Servers(LittleCluster):
    """Servers that answer gateways."""

    def __init__(self, routers: dict[int, Router], *args: Any, **settings: Any) -> None:
        self._routers = routers
        super().__init__(*args, **settings)

    def replied(self, server: Server, gateway: int, replies: Sequence[Reply]) -> None:
        self._routers[gateway].on_replies(list(replies))

    def announced(self, server_id: int, *news: int) -> None:
        for router in self._routers.values():
            router.on_announcement(server_id, *news)


class BoltCluster:
    """Real servers and gateways in one process, without Ray; a context manager."""

    def __init__(
        self,
        size: int = 3,
        authentication: AuthenticationSettings = NO_AUTHENTICATION,
        audit: AuditLog | None = None,
        **settings: Any,
    ) -> None:
        self._audit = audit
        self._authentication = authentication
        self.authenticators: dict[int, Authenticator] = {}
        self._loop = asyncio.new_event_loop()
        self._size = size
        self._settings = settings
        self._numbers = itertools.count(1)
        self._lives: dict[int, Introduction] = {}
        self.routers: dict[int, Router] = {}
        self.ports: dict[int, int] = {}
        self._news = asyncio.Event()
        self._asked_at = 0.0
        self._listeners: dict[int, asyncio.Server] = {}
        self._sessions: dict[int, set[BoltProtocol]] = {}  # by server
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> BoltCluster:
        self._thread.start()
        self.do(self._build)
        asyncio.run_coroutine_threadsafe(self._listen(), self._loop).result(WAIT_SECONDS)
        return self

    def __exit__(self, *_: object) -> None:
        async def finish() -> None:
            # Again, because ``wait_for`` may miss a cancellation that comes with its result.
            while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks, timeout=0.1)

        asyncio.run_coroutine_threadsafe(finish(), self._loop).result(WAIT_SECONDS)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(WAIT_SECONDS)
        self._loop.close()

    def address(self, server: int = 1) -> str:
        return f"127.0.0.1:{self.ports[server]}"

    def driver(self, server: int = 1, scheme: str = "bolt", **options: Any) -> neo4j.Driver:
        """The official driver on one server's gateway."""
        defaults = {"max_transaction_retry_time": 20.0, "connection_timeout": 10.0}
        url = f"{scheme}://{self.address(server)}"
        return neo4j.GraphDatabase.driver(url, **{**defaults, **options})

    def handle(self, server: int = 1, scheme: str = "bolt", auth: Any = None) -> Database:
        """A handle on one server's gateway, as the commands for backups and standbys have it."""
        address = ClusterAddress.parse(f"{scheme}://{self.address(server)}")
        return Database._made(JobPool(place_at(address, token_of(auth))))

    def do[T](self, action: Callable[[], T]) -> T:
        """Run a function in the database's thread."""

        async def run() -> T:
            return action()

        return self.wait(run())

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the database's thread."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(WAIT_SECONDS)

    def leader(self) -> int:
        """The id of the server that leads, once there is one."""

        async def wait() -> int:
            while True:
                leaders = [s.id for s in self.cluster.servers.values() if s.leads and not s.cut]
                if len(leaders) == 1:
                    return leaders[0]
                await asyncio.sleep(PUMP_SECONDS)

        return asyncio.run_coroutine_threadsafe(wait(), self._loop).result(WAIT_SECONDS)

    def kill(self, server_id: int) -> None:
        """End a server's process, as its gateways hear of it."""

        def kill() -> None:
            self.cluster.servers[server_id].die()
            life = self._lives[server_id]
            for router in self.routers.values():
                router.lose(life)

        self.do(kill)

    def kill_gateway(self, server_id: int) -> None:
        """End a gateway's process for good, as the others hear of it."""

        def kill() -> None:
            self._listeners.pop(server_id).close()
            for session in self._sessions.pop(server_id, set()).copy():
                session.close()
            gone = self.routers[server_id].view.gateways[server_id]
            for router in self.routers.values():
                router.lose(gone)

        self.do(kill)

    def cut(self, server_id: int, *, gateway: bool = False) -> None:
        """Part a server from the others; and its gateway, too, which keeps its own server."""

        def cut() -> None:
            self.cluster.servers[server_id].cut = True
            for other, life in self._lives.items():
                if gateway and other != server_id:
                    self.routers[server_id].lose(life)

        self.do(cut)

    def mend(self, server_id: int) -> None:
        """The opposite of ``cut``."""

        def mend() -> None:
            self.cluster.servers[server_id].cut = False
            for life in self._lives.values():
                self.routers[server_id].meet(life)

        self.do(mend)

    # ----------------------------------------------------------------- inside

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()

    def _build(self) -> None:
        self.cluster = _Servers(self.routers, self._size, **self._settings)
        self.groups = [self.cluster]
        self._ahead = self.cluster.now - self._loop.time()
        for server_id, server in self.cluster.servers.items():
            send = partial(self._send, server_id)
            self.routers[server_id] = Router(
                server_id,
                send,
                self._loop,
                replication_timeout_s=20.0,
                key=server_id,
                queries=self._settings.get("queries", DEFAULT_QUERIES),
                connect=partial(connect_reader, self.routers, server_id),
            )
            self._lives[server_id] = Introduction(
                "server", server_id, 1, server, format=formats.NEWEST
            )
            self.authenticators[server_id] = Authenticator(
                self.routers[server_id], self._authentication
            )
        for router in self.routers.values():
            for life in self._lives.values():
                router.meet(life)

    async def _listen(self) -> None:
        for server_id in self.routers:
            connected = partial(self._connected, server_id)
            listener = await self._loop.create_server(connected, "127.0.0.1", 0)
            self._listeners[server_id] = listener
            port = self.ports[server_id] = listener.sockets[0].getsockname()[1]
            gateway = Introduction(
                "gateway", server_id, 1, None, address=f"127.0.0.1:{port}", key=server_id
            )
            for router in self.routers.values():
                router.meet(gateway)
        self._pumping = self._loop.create_task(self._pump())
        self._beginning = [
            self._loop.create_task(authenticator.make_administrator())
            for authenticator in self.authenticators.values()
        ]

    def _connected(self, server_id: int) -> BoltProtocol:
        sessions = self._sessions.setdefault(server_id, set())
        services = Services(
            self.routers[server_id], self.authenticators[server_id], audit=self._audit
        )
        session = BoltProtocol(next(self._numbers), services, sessions.discard)
        sessions.add(session)
        return session

    def _send(self, gateway: int, server: Introduction, data: bytes) -> None:
        if not server.handle.alive:
            raise ConnectionError
        requests = decode_requests(data)
        # A server reports for how long it has held such a request, and a replica's freshness
        # depends on that. So the request must not arrive at the time of the pump's last turn.
        if any(type(request) is AwaitChanges for request in requests):
            self._advance_clock()
        server.handle.assembly.dispatcher.submit(gateway, requests)
        self._asked_at = self._loop.time()
        self._news.set()

    def _advance_clock(self) -> float:
        """Bring the servers' clock up to date, and return its time."""
        # When this thread was held up, time stood still: no server was silent meanwhile.
        passed = self._loop.time() + self._ahead - self.cluster.now
        self._ahead -= max(0.0, passed - TICK_SECONDS)
        now = self._loop.time() + self._ahead
        for group in self.groups:
            group.now = now
        return now

    async def _pump(self) -> None:
        """Keep the servers going: at once when there is a request, and as time passes."""
        ticked = 0.0
        while True:
            now = self._advance_clock()
            if is_due := now - ticked >= TICK_SECONDS:
                ticked = now
            self._news.clear()
            for group in self.groups:
                if is_due:
                    group.tick()
                group.settle()
            is_idle = self._loop.time() - self._asked_at > TICK_SECONDS
            timer = self._loop.call_later(IDLE_SECONDS if is_idle else PUMP_SECONDS, self._news.set)
            await asyncio.sleep(0)  # a request from within ``settle`` must not starve other tasks
            await self._news.wait()
            timer.cancel()
