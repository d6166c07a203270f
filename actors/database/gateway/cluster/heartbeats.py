"""A gateway's heartbeats to the servers of all groups, if the cluster has several.

A paused server keeps its sockets open. Normally its peers elect another leader and announce that,
but a group without a majority announces nothing. So each gateway finds unresponsive servers itself.

A reply carries the version of the server's catalog, and the gateway fetches a newer catalog. It
thus learns of a move or a dropped group from any server that knows of it.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from msgspec import json

from rayft.actors.base import limits
from rayft.actors.base.errors import Overloaded
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.publishing import FAILURES
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.view import Server
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.rpc.requests import RaftInfo, ReadCatalog

INTERVAL_SECONDS = 0.5
# A server is unresponsive after this many intervals without a reply. Intervals are counted,
# and not seconds, so that a stall of the gateway is not blamed on the servers.
MISSED_MAX: Final = 5
# An unanswered heartbeat is repeated after this timeout, in case its reply was lost.
_REPEAT_SECONDS: Final = 5.0


@dataclass(slots=True)
class _LastHeartbeat:
    """The newest heartbeat to one server."""

    task: asyncio.Task[None] | None = None
    missed: int = 0


async def await_all_gateways() -> None:
    """Wait until every gateway that is in reach has had time to fetch the newest catalog."""
    await asyncio.sleep(1.5 * INTERVAL_SECONDS)


class Heartbeats:
    """Keeps a gateway's catalog and each ``ClusterView.unresponsive`` up to date."""

    def __init__(self, router: Router) -> None:
        self._first = router
        self._sent: dict[Server, _LastHeartbeat] = {}
        self._fetched_version = 0  # the newest catalog version requested in this interval

    async def run(self) -> None:
        """Send heartbeats until the task is cancelled."""
        while True:
            if self._first.locator.has_groups:
                self._send_round()
            await asyncio.sleep(seconds_to_round(INTERVAL_SECONDS))

    def _send_round(self) -> None:
        earlier = self._sent
        self._sent = {}
        self._fetched_version = 0
        for router in list(self._first.routers.values()):
            view = router.view
            for server_id, server in list(view.servers.items()):
                heartbeat = self._sent[server] = earlier.get(server) or _LastHeartbeat()
                if heartbeat.missed >= MISSED_MAX:
                    view.unresponsive.setdefault(server_id, view.clock())
                # If the server has peers, they would have replaced it by now, so its requests are
                # timed out. A server without peers may just be stalled by a long statement, so its
                # requests keep their own timeouts.
                is_overdue = heartbeat.missed * INTERVAL_SECONDS > limits.STALL_SECONDS_MAX
                if is_overdue and len(view.readers or view.servers) > 1:
                    router.time_out(server)
                heartbeat.missed += 1
                if heartbeat.task is None or heartbeat.task.done():
                    heartbeat.task = asyncio.create_task(self._send(router, server_id, heartbeat))

    async def _send(self, router: Router, server_id: int, heartbeat: _LastHeartbeat) -> None:
        caller = Caller(router)
        view = router.view
        with suppress(*FAILURES):
            try:
                steps = router.delivery.ask(
                    caller.client, RaftInfo(), server_id, 0, _REPEAT_SECONDS
                )
                version = (await router.run(steps)).index
            except Overloaded:  # this gateway's own limit says nothing about the server
                heartbeat.missed = 0
                return
            heartbeat.missed = 0
            view.unresponsive.pop(server_id, None)
            if server_id == view.serving_leader:
                view.is_blank = router.group > 0 and version == 0
            if version > max(router.locator.catalog.version, self._fetched_version):
                self._fetched_version = version
                status = await caller.ask(server_id, ReadCatalog(read_only=True))
                self._first.on_catalog(json.decode(status, type=GroupStatus).catalog)
