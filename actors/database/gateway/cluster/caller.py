"""Requests to servers as coroutines, for the gateway's code that runs in tasks."""

from __future__ import annotations

from typing import Any

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Administer, Request, Settle, StateRequest
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.errors import GraphError

__all__ = ["Caller", "value_of"]


class Caller:
    """Sends requests to servers for one client, or for the gateway, which has all rights.

    The methods raise what those of ``Delivery`` raise, and ``GraphError`` if a server refuses. A
    request that names no database is about ``database``, which is empty for the user's home one.
    """

    def __init__(self, router: Router, client: Client | None = None, database: str = "") -> None:
        self.database = database
        self.router = router
        self.view = router.view
        self.client = client or Client(login=CLUSTER)
        self.written_index = 0  # the log index of the last write, for the client's bookmark
        self._delivery = router.delivery

    async def write(self, request: Request) -> Reply:
        """Have the leader execute a request exactly once, and return its reply."""
        self._delivery.check_open()
        request.database = request.database or self.database
        answer = await self.router.run(self._delivery.write(self.client, request))
        self._delivery.database_names.clear()  # the request may have changed what a name means
        self.written_index = _checked(answer.reply).index
        return answer.reply

    async def read(self, request: StateRequest) -> Any:
        """Send a read request to the leader, or any server if allowed, and return its value."""
        self._delivery.check_open()
        request.database = request.database or self.database
        answer = await self.router.run(self._delivery.read(self.client, request))
        return value_of(_checked(answer.reply))

    async def ask(
        self, server: int, request: Request, seconds: float = limits.INFORMATION_SECONDS_MAX
    ) -> Any:
        """Send a request to one server, and return the value of its reply within ``seconds``."""
        request.database = request.database or self.database
        reply = await self.router.run(self._delivery.ask(self.client, request, server, 0, seconds))
        # The server does not know the client's login yet.
        if _checked(reply).status is not Status.DONE:
            raise ServerLost
        return value_of(reply)

    async def settle(self, request: Settle) -> Reply:
        """Ask the leader what became of a transaction."""
        request.database = request.database or self.database
        return _checked(await self.router.run(self._delivery.settle(self.client, request)))

    async def routing_table(self, database: str) -> dict[str, Any]:
        """Build the routing table that drivers keep under the name ``database``."""
        return await self.router.run(self._delivery.routing_table(database))

    async def administer(self, request: Administer, *, changes: bool) -> Any:
        """Send a statement about servers to the leader, and return its columns and rows."""
        steps = self._delivery.administer(self.client, request, changes=changes)
        return value_of(_checked(await self.router.run(steps)))


def value_of(reply: Reply) -> Any:
    """The PackStream value in a reply's body."""
    value, _ = unpack(reply.body, 0, RESULTS)
    return value


def _checked(reply: Reply) -> Reply:
    if reply.status is Status.FAILED:
        raise GraphError(reply.body.decode(), code=reply.head.decode())
    return reply
