"""What a Bolt client may ask, and who answers it.

Here are the requests about the connection itself (who is there, who leads); ``Queries`` has those
about the graph. Each handler answers its request, or raises what ``failure_of`` makes an answer of.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from rayft.actors import limits
from rayft.actors.auth.login_context import ACTING, NOBODY
from rayft.actors.gateway.authentication import Authenticator
from rayft.actors.gateway.bolt_failures import RequestFailed
from rayft.actors.gateway.bolt_queries import Queries, Wire
from rayft.actors.gateway.databases import checked_database
from rayft.actors.gateway.router import Router
from rayft.actors.gateway.routing import home_routing_table, routing_table
from rayft.bolt.connection import ServerConnection
from rayft.bolt.messages import (
    Begin,
    Commit,
    Discard,
    Hello,
    InvalidRequest,
    Logoff,
    Logon,
    Pull,
    Reset,
    Rollback,
    Route,
    Run,
    Telemetry,
)
from rayft.bolt.notifications import chosen

__all__ = ["AGENT", "NEO4J_VERSION", "Requests"]

# What tools take us for, and what they expect of it.
NEO4J_VERSION = "5.26.0"
# Drivers refuse an agent that does not begin with "Neo4j/".
AGENT = f"Neo4j/{NEO4J_VERSION} (Rayft)"


class Requests:
    """The requests of one connection. ``number`` names it to servers."""

    def __init__(
        self,
        number: int,
        router: Router,
        connection: ServerConnection,
        wire: Wire,
        authenticator: Authenticator,
    ) -> None:
        self._number = number
        self._authenticator = authenticator
        self._router = router
        self._connection = connection
        self.queries = Queries(number, router, connection, wire)
        self._succeed = self.queries.succeed
        self.routed = False  # the driver asks for routing tables
        self._greeting: dict[str, Any] = {}  # what HELLO said
        self._handlers: dict[type, Callable[[Any], Awaitable[None]]] = {
            Hello: self._hello,
            Logon: self._logon,
            Logoff: self._logoff,
            Telemetry: self._acknowledge,
            Reset: self._reset,
            Route: self._route,
            Run: self.queries.run,
            Pull: self.queries.pull,
            Discard: self.queries.discard,
            Begin: self.queries.begin,
            Commit: self.queries.commit,
            Rollback: self.queries.rollback,
            InvalidRequest: self._refuse,
        }

    async def answer(self, event: Any) -> None:
        """Answer one request of the client."""
        await self._handlers[type(event)](event)

    async def _refuse(self, event: InvalidRequest) -> None:
        raise RequestFailed(event.code, event.message)

    async def _hello(self, event: Hello) -> None:
        self._greeting = event.extra
        self.routed = event.extra.get("routing") is not None
        # Any gateway takes writes to the leader, so drivers need not ask which database is theirs
        # before each session (Bolt 5.8).
        hints: dict[str, Any] = {"telemetry.enabled": False, "ssr.enabled": True}
        if self._connection.keeps_alive:
            hints["connection.recv_timeout_seconds"] = limits.SILENCE_SECONDS_MAX
        metadata = {"server": AGENT, "connection_id": f"bolt-{self._number}", "hints": hints}
        if self._connection.dialect.gql_failures:  # from 5.7 on, as in Neo4j
            metadata["protocol_version"] = "{}.{}".format(*self._connection.version or ())
        self.queries.notifications = chosen(event.extra)
        if event.auth is not None:  # before Bolt 5.1 there is no LOGON
            await self._log_on(event.auth)
        self._succeed(metadata)

    async def _logon(self, event: Logon) -> None:
        await self._log_on(event.auth)
        gateway = self._router.gateways.get(self._router.home)
        told = gateway is not None and self._connection.dialect.home_database
        self._succeed({"advertised_address": gateway.address} if gateway and told else None)

    async def _log_on(self, token: dict[str, Any]) -> None:
        """From here on servers are told who asks: this runs in the connection's own task."""
        address = self._router.clients.get(self._number, "")
        host = address.rpartition(":")[0].strip("[]")
        ACTING.set(await self._authenticator.log_on(token, host))

    async def _logoff(self, event: Logoff) -> None:
        ACTING.set(NOBODY)
        self._succeed()

    async def _acknowledge(self, event: Telemetry) -> None:
        self._succeed()

    async def _reset(self, event: Reset) -> None:
        self.queries.forget()
        self._succeed()

    async def _route(self, event: Route) -> None:
        try:
            database = checked_database({"db": event.db, "imp_user": event.imp_user})
        except RequestFailed as error:
            raise RequestFailed(error.code, f"No routing table. {error.message}") from None
        if event.db:
            table = routing_table(self._router, database)
        else:
            table = home_routing_table(self._router, database, self._greeting)
        self._succeed({"rt": table})
