"""A gateway: the real sessions and the real router, in the simulated loop.

Clients speak Bolt to the sessions, so retries, questions for outcomes and the codes of errors are
the product's. When a gateway is killed, its clients lose their answers.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.cluster.proxy_heartbeats import send_proxy_heartbeats
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.connections.cohort import Cohort
from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.codec import decode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.bolt.packer import Packer
from tests.servers.simulation.channels import SimulatedChannel
from tests.servers.simulation.readers import ReaderLine

if TYPE_CHECKING:
    from tests.servers.simulation.process import Process
    from tests.servers.simulation.simulation import World

__all__ = ["GatewayLost", "SimulatedGateway", "rows_of"]


class GatewayLost(Exception):
    """The gateway died before it answered."""


class SimulatedGateway:
    """One life of the gateway in front of server ``home``."""

    def __init__(self, world: World, home: int) -> None:
        self.world = world
        self.home = home
        self.key = world.random.getrandbits(63) | 1
        self.alive = True
        level = "serializable" if world.swarm.serializable else "snapshot"
        self.router = Router(
            home,
            self._send,
            world.loop,
            replication_timeout_s=world.swarm.replication_timeout_ms / 1000,
            queries=QuerySettings(isolation_level=level),
            key=self.key,
            connect=self._connect,
        )
        self.router.delivery.readers.moved_runs = 0  # or hardly a transaction would move
        self._services = Services(
            self.router, Authenticator(self.router), cohort=Cohort(world.loop.time)
        )
        self._numbers = itertools.count(1)
        self._idle: list[BoltClient] = []
        self._in_use: list[BoltClient] = []
        self._met: dict[Process, Introduction] = {}
        self._channels: dict[Process, SimulatedChannel] = {}
        self._streams = itertools.count(1)
        self._proxy_heartbeats: asyncio.Task[None] | None = None

    # ----------------------------------------------------------------- for servers

    def meet(self, process: Process) -> None:
        introduction = self._met.get(process)
        if introduction is None:
            identity = process.assembly.directory.identity
            introduction = self._met[process] = Introduction(
                "server",
                process.host.id,
                process.incarnation,
                handle=process,
                directory=identity.directory,
                cluster_id=identity.cluster_id,
                format=process.assembly.settings.newest_format,
                witness=process.assembly.is_witness,
                group=self.world.group,
            )
        # What was asked before is taken for lost, so its numbers count no more.
        stream = next(self._streams)
        self._channels[process] = SimulatedChannel(self.world, self.home, self.key, process, stream)
        self.soon(self._meet, introduction)

    def _meet(self, server: Introduction) -> None:
        if self.router.meet(server) and server.server_id == self.home and self.world.swarm.stalls:
            clock = self.world.hosts[self.home].clock.seconds
            proxy_heartbeats = send_proxy_heartbeats(server, server.handle, self.router, clock)
            self._proxy_heartbeats = self.world.loop.create_task(proxy_heartbeats)

    def lost(self, process: Process) -> None:
        """The server's process is noticed to be dead, or the connection to it broke."""
        introduction = self._met.get(process)
        if introduction is not None:
            self.soon(self.router.lose, introduction)

    def deliver(self, data: bytes) -> None:
        self.soon(self.router.on_replies, decode_replies(data))

    def announce(self, server_id: int, term: int, leader: int, role: int) -> None:
        self.soon(self.router.on_announcement, server_id, term, leader, role)

    def announce_readers(self, term: int, readers: tuple[int, ...]) -> None:
        self.soon(self.router.view.on_readers, term, readers)

    def soon(self, call: Any, *arguments: Any) -> None:
        if self.alive:
            self.world.loop.call_soon(call, *arguments)

    def _connect(
        self, server: Introduction, endpoints: tuple[str, ...], ended: Callable[[], None]
    ) -> ReaderLine:
        return ReaderLine(self, server.handle, endpoints, ended)

    def _send(self, server: Introduction, data: bytes) -> None:
        if self.alive:
            self._channels[server.handle].send(data)

    # ----------------------------------------------------------------- for clients

    @asynccontextmanager
    async def connection(self) -> AsyncIterator[BoltClient]:
        """A connection from a pool. It is closed, with all that is open, if its block raises.

        Raises ``GatewayLost`` in place of a ``BoltFailure`` if the gateway has died.
        """
        if not self.alive:
            raise GatewayLost
        protocol = None if self._idle else BoltProtocol(next(self._numbers), self._services)
        client = BoltClient(protocol, {}) if protocol else self._idle.pop()
        self._in_use.append(client)
        try:
            if protocol:
                await client.log_on({"scheme": "none"}, "simulation")
                protocol.session.client.routed = self.world.random.random() < 0.5
            yield client
        except GeneratorExit:  # a failed run has left this coroutine behind, and has no loop
            raise
        except BaseException as error:
            client.close()
            if isinstance(error, BoltFailure) and not self.alive:
                raise GatewayLost from None
            raise
        finally:
            self._in_use.remove(client)
        self._idle.append(client)

    def kill(self) -> None:
        self.alive = False
        for reader in self.router.delivery.readers.values():
            reader.channel.close()
        if self._proxy_heartbeats is not None:
            self._proxy_heartbeats.cancel()
        for client in (*self._idle, *self._in_use):
            self.world.loop.call_soon(client.close)


async def rows_of(
    client: BoltClient, query: str, parameters: Any = None, **extra: Any
) -> list[Any]:
    """Run a query, and read all its rows. Raises ``BoltFailure``."""
    await client.run(query, Packer().pack(parameters or {}), extra)
    return [row async for rows in client.rows() for row in rows]
