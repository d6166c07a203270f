"""Liveness and catch-up checks of a gateway's own server, for supervisors such as Kubernetes.

A gateway passes queries on to other servers, so it stays ready for clients while its own server is
dead or frozen. A supervisor that is about to stop another host must know about the server itself.
"""

from __future__ import annotations

import asyncio
from typing import Any

from rayft.actors.base.errors import RayftError
from rayft.actors.base.server_notes import ANSWERING, NoteKind, joined, obstacles
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.requests import RaftInfo, StorageInfo
from rayft.actors.database.statements.refused_writes import LARGE, refusal_text
from rayft.graph.cypher.syntax.commands import ShowServers
from rayft.graph.errors import GraphError

__all__ = ["ServerProbe"]

# How long the server may take to reach the log index that the leader had when the check began.
CATCH_UP_SECONDS_MAX = 2.0
POLL_SECONDS = 0.05

Row = dict[str, Any]


class ServerProbe:
    """Checks the health of a gateway's own server. It belongs to the gateway's event loop.

    Each method returns the reason for a failed check, or "" if the check passes.
    """

    def __init__(self, router: Router) -> None:
        self._caller = Caller(router, database=SYSTEM_DATABASE if router.group else "")
        self._view = router.view
        self._running: asyncio.Task[str] | None = None
        self._asking: asyncio.Task[str] | None = None
        self.has_passed = False  # the catch-up check has succeeded at least once
        # Whether the group's leader answered the last check, and reported no problem of its own.
        self.leader_is_well = False

    async def why_not_answering(self) -> str:
        """Check that the home server answers. This does not depend on a leader."""
        try:
            await self._caller.ask(self._view.home, RaftInfo())
        except (RayftError, ServerLost, TimeoutError):
            return f"Server {self._view.home} does not answer."
        return ""

    async def why_writes_are_refused(self) -> str:
        """Check that the leader has room for writes. Concurrent callers share one check.

        A leader passes if it refuses only large writes, or is too busy to answer.
        """
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask_leader())
        return await asyncio.shield(self._asking)

    async def _ask_leader(self) -> str:
        try:
            rows = await self._caller.ask(self._view.serving_leader, StorageInfo())
        except (GraphError, RayftError, ServerLost, TimeoutError):
            return ""
        refused = "".join(value for _, item, value in rows if item == "refused_writes")
        return "" if refused == LARGE else refusal_text(refused)

    async def why_not_caught_up(self) -> str:
        """Check that the home server has the leader's log. Concurrent callers share one check."""
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._look())
        return await asyncio.shield(self._running)

    async def _look(self) -> str:
        if self._view.leaving:
            return error_texts.LEAVING
        own, of_leader = await asyncio.gather(self.why_not_answering(), self._compare_with_leader())
        self.has_passed |= not (own or of_leader)
        return own or of_leader

    async def _compare_with_leader(self) -> str:
        problem = "No leader answers, so it is not known whether this server is up to date."
        target, servers = None, []
        try:
            async with asyncio.timeout(CATCH_UP_SECONDS_MAX):
                while True:
                    columns, rows = await administer(self._caller, ShowServers(), with_notes=True)
                    servers = [dict(zip(columns, row, strict=True)) for row in rows]
                    if target is None:
                        target = max(row["match_index"] or 0 for row in servers)
                    if not (problem := _problem(servers, self._view.home, target)):
                        break
                    await asyncio.sleep(POLL_SECONDS)
        except (GraphError, RequestFailed, RayftError, ServerLost, TimeoutError):
            pass
        leaders = (row["id"] for row in servers if row["role"] == "leader")
        self.leader_is_well = any(not _problem(servers, leader, 0) for leader in leaders)
        return problem


def _problem(servers: list[Row], server_id: int, target: int) -> str:
    """Why a server has not caught up to log index ``target``, or "" if it has.

    ``servers`` holds the rows of SHOW SERVERS.
    """
    row = next((row for row in servers if row["id"] == server_id), None)
    if row is None or row["role"] in ("joining", "removed", "waiting"):
        return f"Server {server_id} is not a full member of the cluster."
    if row["health"] not in ANSWERING:
        return f"The leader gets no response from server {server_id}."
    # One damaged database must not take all servers out of a load balancer.
    if troubles := [note for note in obstacles(row) if note.kind != NoteKind.DAMAGE]:
        return f"Server {server_id}: {joined(troubles)}."
    if (lacking := target - (row["match_index"] or 0)) > 0:
        return f"Server {server_id} lacks {lacking} entries of the log."
    return ""
