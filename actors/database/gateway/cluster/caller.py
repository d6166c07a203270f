"""Lets coroutines send requests to the servers.

A session's own requests are generators of steps (``delivery.py``). Commands, logins and background
work run in asyncio tasks instead, and ``Caller`` offers them the same requests as coroutines.
"""

from collections.abc import Callable
from typing import Any

from rayft.actors.base import formats, limits
from rayft.actors.base.bookmarks import INDEXES_PER_GROUP, place_of
from rayft.actors.base.errors import OLDER
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.delivery import Delivery
from rayft.actors.database.gateway.cluster.proximity import ClientLocation
from rayft.actors.database.gateway.cluster.publishing import publish
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost, Steps
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    SHARED_CHANGES,
    Administer,
    AwaitChanges,
    Request,
    Settle,
    StateRequest,
)
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.errors import GraphError

# An unresponsive server still gets a request such as TERMINATE, but with this short timeout.
_UNRESPONSIVE_SECONDS = 0.05


class Caller:
    """Sends requests to servers for one client, or for the gateway, which has all rights.

    The methods raise what those of ``Delivery`` raise, and ``GraphError`` if a server refuses. A
    request that names no database uses ``database``; an empty string means the user's home
    database.

    Requests go to the group of ``router``, which is the first one unless ``in_group`` has made the
    caller. The methods whose names end in ``_about`` go to the group of a database instead.
    """

    def __init__(self, router: Router, client: Client | None = None, database: str = "") -> None:
        self.database = database
        self.router = router
        self.group = router.group
        self.view = router.view
        self.client = client or Client(login=CLUSTER)
        self.written_index = 0  # the bookmark of the last write, as an integer
        self._delivery = router.delivery

    def in_group(self, group: int) -> Caller:
        """Return a caller for the same client that sends its requests to ``group``."""
        return Caller(self.router.in_group(group), self.client, self.database)

    def as_cluster(self, group: int) -> Caller:
        """Return a caller for ``group`` that has the gateway's rights instead of the client's."""
        return Caller(self.router.in_group(group))

    def groups(self) -> list[int]:
        """The numbers of the first group and of all other groups with a reachable server."""
        routers = self.router.routers
        return [group for group in sorted(routers) if not group or routers[group].view.servers]

    def in_any_group(self) -> Caller:
        """Return a caller for the lowest-numbered group that is serving.

        Use it to read state that all groups share, such as users.
        """
        return self.in_group(self.router.locator.by_health()[0].group)

    def own_or_member(self) -> int:
        """The gateway's own server, or another one if the own server is not in this group."""
        return self.view.nearest if self.router.locator.has_groups else self.view.home

    async def in_group_of(self, database: str) -> Caller:
        """Return a caller for the group that holds ``database``, or held it a moment ago."""
        steps = self.router.locator.locate(self.client, database.lower(), anew=True)
        return self.in_group((await self.router.run(steps)).group)

    async def write(self, request: Request) -> Reply:
        """Have the leader execute a request exactly once, and return its reply."""
        self._delivery.check_open()
        request.database = request.database or self.database
        answer = await self.router.run(self._delivery.write(self.client, request))
        # The request belongs to another group, as a change of users does.
        if self.client.system_group and is_redirect(answer.reply):
            other = self.router.in_group(answer.reply.index).delivery
            answer = await self.router.run(other.write(self.client, request))
        return await self._written(request, answer.reply)

    async def write_about(self, database: str, request: Request) -> Reply:
        """Like ``write``, but in the group that holds ``database``, following redirects."""

        def send(delivery: Delivery) -> Steps[Reply]:
            return (yield from delivery.write(self.client, request)).reply

        self._delivery.check_open()
        return await self._written(request, await self._follow(database, request, send))

    async def _written(self, request: Request, reply: Reply) -> Reply:
        """Finish a write: keep its bookmark, and wait for the groups that must apply it, too."""
        self._delivery.database_names.clear()  # a name may now refer to another database
        self.written_index = _checked(reply).index + request.group * INDEXES_PER_GROUP
        if reply.head and isinstance(request, SHARED_CHANGES):
            await publish(self, reply.head)
            self._delivery.database_names.clear()
        return reply

    async def read_about(self, database: str, request: StateRequest) -> Any:
        """Like ``read``, but in the group that holds ``database``, following redirects."""

        def send(delivery: Delivery) -> Steps[Reply]:
            return (yield from delivery.read(self.client, request)).reply

        self._delivery.check_open()
        return value_of(await self._follow(database, request, send))

    async def await_changes(self, request: AwaitChanges) -> Reply:
        """Have the leader of the caller's database hold ``request``, and return its reply.

        A leader of the last release cannot. The error is then the one that its own gateway gives.
        """

        def send(delivery: Delivery) -> Steps[Reply]:
            answer = yield from delivery.read(self.client, request)
            server = delivery.view.servers.get(answer.server)
            if server is not None and server.introduction.format < formats.AWAITED_CHANGES:
                raise GraphError(OLDER, code=codes.PROCEDURE_NOT_FOUND)
            return answer.reply

        self._delivery.check_open()
        return await self._follow(self.database, request, send)

    async def _follow(
        self, database: str, request: Request, send: Callable[[Delivery], Steps[Reply]]
    ) -> Reply:
        request.database = request.database or self.database
        steps = self.router.locator.follow(self.client, database.lower(), send)
        return _checked(await self.router.run(steps))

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
        if server in self.view.unresponsive:
            seconds = _UNRESPONSIVE_SECONDS
        reply = await self.router.run(self._delivery.ask(self.client, request, server, 0, seconds))
        # Any other status means that the server does not know the client's login yet.
        if _checked(reply).status is not Status.DONE:
            raise ServerLost
        return value_of(reply)

    async def try_ask(
        self, server: int, request: Request, seconds: float = limits.INFORMATION_SECONDS_MAX
    ) -> Any:
        """Like ``ask``, but return None if the server is lost, late or unavailable."""
        try:
            return await self.ask(server, request, seconds)
        except ServerLost, TimeoutError:
            return None
        except GraphError as error:
            if error.code != codes.DATABASE_UNAVAILABLE:
                raise
            return None

    async def settle(self, request: Settle) -> Reply:
        """Ask the leader of the caller's database for the outcome of a transaction.

        ``request.since`` is a bookmark in its integer form. It is ignored if the bookmark comes
        from another group, because it says nothing about this group's log.
        """
        group, since = place_of(request.since)

        def send(delivery: Delivery) -> Steps[Reply]:
            request.since = since if group == delivery.group else 0
            return delivery.settle(self.client, request)

        return await self._follow(self.database, request, send)

    async def routing_table(self, database: str, context: object = None) -> dict[str, Any]:
        """Build the routing table for ``database``, given the driver's routing ``context``."""
        delivery = await self.router.run(self.router.locator.locate(self.client, database))
        client = ClientLocation.of(context, self.client.round_trip_ms)
        return await self.router.run(delivery.routing_table(database, client))

    async def administer(self, request: Administer, *, changes: bool) -> Any:
        """Send a statement about servers to the leader, and return its columns and rows."""
        steps = self._delivery.administer(self.client, request, changes=changes)
        return value_of(_checked(await self.router.run(steps)))


def value_of(reply: Reply) -> Any:
    """The PackStream value in a reply's body."""
    value, _ = unpack(reply.body, 0, RESULTS)
    return value


def _checked(reply: Reply) -> Reply:
    """Return a reply, or raise its failure as a ``GraphError``."""
    if reply.status is Status.FAILED:
        raise GraphError(
            reply.body.decode(), code=reply.head.decode(), diagnostics=reply.failure_diagnostics()
        )
    return reply
