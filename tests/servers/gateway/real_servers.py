"""Three real servers for a real gateway, in its process and its event loop: no Ray, no disk.

They are those of ``tests/unit/actors/little_cluster.py``, on the true clock.
"""

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from rayft.actors.base import formats
from rayft.actors.database.gateway.gateway import Gateway
from rayft.actors.database.rpc.cluster_name import NO_NAME
from rayft.actors.database.rpc.codec import decode_requests, encode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.rpc.replies import Reply
from tests.servers.gateway.pretending import UNANSWERED

sys.path.insert(0, str(Path(__file__).parents[2] / "unit/actors"))
from little_cluster import LittleCluster, Server

PUMP_SECONDS = 0.005
# After this time without a request, the servers work only at their ticks.
BUSY_SECONDS = 0.1
TICK_SECONDS = 0.05


class RealServers(LittleCluster):
    """Three real servers in a gateway's process and event loop, without Ray or disks."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._news = asyncio.Event()
        self._busy_until = 0.0
        super().__init__(3, address="127.0.0.1:7000")

    def introductions(self) -> list[Introduction]:
        """What the gateway is told of them."""
        return [
            Introduction(
                "server",
                server.id,
                1,
                self._handle(server),
                format=formats.NEWEST,
            )
            for server in self.servers.values()
        ]

    def _handle(self, server: Server) -> Any:
        """As a handle of Ray's: handle.method.remote(...)."""

        def submit(key: int, data: bytes, *_: int) -> None:
            server.assembly.dispatcher.submit(key, decode_requests(data))
            self._busy_until = self.now + BUSY_SECONDS
            self._news.set()

        return SimpleNamespace(
            submit=SimpleNamespace(remote=submit),
            watch=SimpleNamespace(remote=asyncio.Future),
            describe=UNANSWERED,
        )

    def replied(self, server: Server, gateway: int, replies: Sequence[Reply]) -> None:
        self._gateway.deliver(encode_replies(list(replies)))

    def announced(self, server_id: int, *news: int) -> None:
        decisions = PeerDecisions((server_id, "", 1, ""))
        self._gateway.announcements.of_leader(server_id, 1, *news, 0, NO_NAME, decisions)

    async def run(self) -> None:
        """Keep them going."""
        loop = asyncio.get_running_loop()
        last, ticked = loop.time(), 0.0
        while True:
            # When this process was held up, time stood still: no server was silent meanwhile.
            self.now += min(loop.time() - last, TICK_SECONDS)
            last = loop.time()
            if self.now - ticked >= TICK_SECONDS:
                ticked = self.now
                self.tick()
            self._news.clear()
            self.settle()
            pause = PUMP_SECONDS if self.now < self._busy_until else TICK_SECONDS
            timer = loop.call_later(pause, self._news.set)
            await asyncio.sleep(0)  # a request from within ``settle`` must not starve other tasks
            await self._news.wait()
            timer.cancel()
