"""Liveness and catch-up checks of a gateway's own server, for supervisors such as Kubernetes.

A gateway passes queries on to other servers, so it stays ready for clients while its own server is
dead or frozen. A supervisor that is about to stop another host must know about the server itself.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from rayft.actors.base.errors import RayftError
from rayft.actors.base.server_notes import ANSWERING, NoteKind, ServerNote, joined, obstacles
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.requests import RaftInfo, StorageInfo
from rayft.actors.database.statements.refused_writes import LARGE, refusal_text
from rayft.actors.raft.quorum import majority
from rayft.graph.cypher.syntax.commands import ShowServers
from rayft.graph.errors import GraphError

# How long the server may take to reach the log index that the leader had when the check began.
CATCH_UP_SECONDS_MAX = 2.0
POLL_SECONDS = 0.05
_VOTING = ("leader", "follower", "witness")
_NOT_FULL = ("joining", "removed", "waiting")
# These troubles reach all servers at about the same time, and leave them able to serve.
_STILL_SERVING = (NoteKind.DAMAGE, NoteKind.DISK)

Row = dict[str, Any]


class ServerProbe:
    """Checks the health of a gateway's own server. It belongs to the gateway's event loop.

    Each method returns the reason for a failed check, or "" if the check passes.
    """

    def __init__(self, router: Router) -> None:
        self._caller = Caller(router, database=SYSTEM_DATABASE if router.group else "")
        self._view = router.view
        # The latest task of each shared check: caught up, room for writes, and stoppable.
        self._running: asyncio.Task[str] | None = None
        self._asking: asyncio.Task[str] | None = None
        self._sparing: asyncio.Task[str] | None = None
        self.address = ""  # the home server's host:rpc_port, once a leader has named it
        self.has_passed = False  # the catch-up check has succeeded at least once
        # Whether the group's leader answered the last check, and is not hung.
        self.leader_is_well = False

    async def why_not_answering(self) -> str:
        """Check that the home server answers. This does not depend on a leader."""
        try:
            await self._caller.ask(self._view.home, RaftInfo())
        except RayftError, ServerLost, TimeoutError:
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
        except GraphError, RayftError, ServerLost, TimeoutError:
            return ""
        refused = "".join(value for _, item, value in rows if item == "refused_writes")
        return "" if refused == LARGE else refusal_text(refused)

    async def why_not_caught_up(self) -> str:
        """Check that the home server has the leader's log. Concurrent callers share one check."""
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._look())
        return await asyncio.shield(self._running)

    async def why_not_stoppable(self) -> str:
        """Check that the group can spare the home server. Concurrent callers share one check.

        It passes without a leader, since the group then has no majority to lose.
        """
        if not self._view.is_serving:
            return ""
        if self._sparing is None or self._sparing.done():
            self._sparing = asyncio.create_task(self._judge(_why_needed))
        return await asyncio.shield(self._sparing)

    async def _look(self) -> str:
        """The catch-up check: the server must answer, and the leader must find it up to date."""
        if self._view.leaving:
            return error_texts.LEAVING
        not_answering, behind = await asyncio.gather(
            self.why_not_answering(), self._judge(_why_behind)
        )
        self.has_passed |= not (not_answering or behind)
        return not_answering or behind

    async def _judge(self, problem_of: Callable[[list[Row], int, int], str]) -> str:
        """Ask the leader for its table of servers, until that has no problem or the time is up.

        ``problem_of`` gets the rows of SHOW SERVERS, the home server's id, and the highest log
        index in the first answer. This also updates ``leader_is_well`` and ``address``.
        """
        problem = "No leader answers, so it is not known which servers are up to date."
        target = None
        servers: list[Row] = []
        try:
            async with asyncio.timeout(CATCH_UP_SECONDS_MAX):
                while True:
                    columns, rows = await administer(self._caller, ShowServers(), with_notes=True)
                    servers = [dict(zip(columns, row, strict=True)) for row in rows]
                    if target is None:
                        target = max(row["match_index"] or 0 for row in servers)
                    if not (problem := problem_of(servers, self._view.home, target)):
                        break
                    await asyncio.sleep(POLL_SECONDS)
        except GraphError, RequestFailed, RayftError, ServerLost, TimeoutError:
            pass
        self.leader_is_well = any((r["role"], r["health"]) == ("leader", "up") for r in servers)
        own_addresses = (row["address"] for row in servers if row["id"] == self._view.home)
        self.address = next(filter(None, own_addresses), self.address)
        return problem


def _why_behind(servers: list[Row], server_id: int, target: int) -> str:
    """Why a server has not caught up to log index ``target``, or "" if it has.

    ``servers`` holds the rows of SHOW SERVERS.
    """
    row = next((row for row in servers if row["id"] == server_id), None)
    if row is None or row["role"] in _NOT_FULL:
        return f"Server {server_id} is not a full member of the cluster."
    if row["health"] not in ANSWERING:
        return f"The leader gets no response from server {server_id}."
    if troubles := _own_troubles(row, servers):
        return f"Server {server_id}: {joined(troubles)}."
    if (lacking := target - (row["match_index"] or 0)) > 0:
        return f"Server {server_id} lacks {lacking} entries of the log."
    return ""


def _own_troubles(row: Row, servers: list[Row]) -> list[ServerNote]:
    """The notes of SHOW SERVERS for which a server fails the catch-up check.

    Notes that all other voters have too, and those in ``_STILL_SERVING``, are left out. They would
    take all servers out of a load balancer at once.
    """
    others = [one for one in servers if one is not row and one["role"] in _VOTING]
    kinds = [{note.kind for note in obstacles(one)} for one in others if one["health"] in ANSWERING]
    shared = set.intersection(*kinds) if kinds else set()
    return [note for note in obstacles(row) if note.kind not in {*shared, *_STILL_SERVING}]


def _why_needed(servers: list[Row], server_id: int, target: int) -> str:
    """Why the group would lose its majority with a server, or "" if it would not.

    Fewer than three voters can never spare one, so waiting would not help them.
    """
    voters = [row["id"] for row in servers if row["role"] in _VOTING]
    answering = [row["id"] for row in servers if row["health"] in ANSWERING]
    if len(voters) < 3 or server_id not in voters or server_id not in answering:
        return ""
    problems = [_why_behind(servers, other, target) for other in voters if other != server_id]
    if problems.count("") >= majority(len(voters)):
        return ""
    return " ".join([f"The majority needs server {server_id}.", *filter(None, problems)])
