"""The client-facing side of a gateway: creates each connection's protocol and session.

The frontend knows servers only through a ``Router``, and nothing of Ray. So a gateway actor and a
database in a user's process serve their clients with the same code.
"""

import asyncio
import itertools
from functools import cached_property, partial
from typing import TYPE_CHECKING

from cachetools import LRUCache

from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.gateway.cluster.client import READ_ONLY_BIT
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.admission import ConnectionSlot
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.connections.cohort import Cohort
from rayft.actors.database.gateway.connections.listener import Listener, is_http
from rayft.actors.database.gateway.connections.request_times import RequestTimes
from rayft.actors.database.gateway.security.audit import AuditLog
from rayft.actors.database.gateway.security.handle_access import (
    HandleAuthenticator,
    SocketKind,
    new_secret,
)
from rayft.actors.platform.peer_accounts import account_of

if TYPE_CHECKING:
    from rayft.actors.database.gateway.connections.pages import Pages
    from rayft.actors.database.gateway.http.query_api import QueryApi


_PASSWORDS_MAX = 100  # the number of port passwords whose authenticators are cached


class Frontend:
    """Manages the client connections of one gateway. It belongs to one event loop."""

    def __init__(self, router: Router, bolt: BoltSettings) -> None:
        self._router = router
        self._bolt = bolt
        self.secret = bolt.secret or new_secret()
        self._authenticators = {
            door: HandleAuthenticator(router, bolt.authentication, self.secret, door)
            for door in SocketKind
        }
        self.authenticator = self._authenticators[SocketKind.BOLT]
        # By password. All connections of a port share one, which counts their wrong guesses.
        self._of_ports: LRUCache[str, HandleAuthenticator] = LRUCache(_PASSWORDS_MAX)
        self._cohort = Cohort()
        self.times = RequestTimes()
        self.sessions: set[BoltProtocol] = set()
        self.numbers = itertools.count(1)  # numbers the connections
        # Set before the first client connects, if authentication is on.
        self.audit: AuditLog | None = None

    def require_logins(self) -> None:
        """Require a login of all further clients of the Bolt port, whatever the settings say."""
        for authenticator in self._authenticators.values():
            authenticator.requires_login = True

    def sweep(self, listener: Listener) -> None:
        """End overdue connections, and keep waiting ones alive. Call this about once a second."""
        listener.sweep()
        if self.audit is not None:
            self.audit.sweep()
        now = self._router.view.clock()
        for session in list(self.sessions):
            if reason := session.overdue(now, self._bolt.idle_seconds_max):
                listener.ended(reason, session.slot)
                session.abort()
            session.keep_alive(now)

    def greet(self, slot: ConnectionSlot, first: bytes, encrypted: bool) -> asyncio.Protocol:
        """Choose the protocol for a new connection, Bolt or HTTP, by its first bytes."""

        def new_session() -> BoltProtocol:
            return self._new_session(slot, self._authenticator_of(slot))

        if not (self.authenticator.requires_login or slot.password or self._bolt.admits_others):
            assert slot.transport is not None, "the first bytes came through it"
            peer = slot.transport.get_extra_info("peername")
            slot.account = account_of(peer, slot.transport.get_extra_info("sockname"))
        if not is_http(first):
            return new_session()
        # The HTTP modules are imported lazily, because ``rayft.open`` rarely needs them.
        from rayft.actors.database.gateway.http import routes
        from rayft.actors.database.gateway.http.exchange import HttpExchange

        answer = partial(
            routes.answer,
            queries=lambda exchange: self._query_api.answer(exchange),
            pages=partial(self._pages_of, slot),
            new_session=new_session,
            # With authentication on, any origin is allowed, since a web page can do nothing without
            # credentials.
            origins=("*",) if self._bolt.authentication.enabled else self._bolt.origins,
        )
        return HttpExchange(slot, encrypted, answer)

    def _authenticator_of(self, slot: ConnectionSlot) -> HandleAuthenticator:
        if not slot.password:
            return self.authenticator
        if slot.password not in self._of_ports:
            self._of_ports[slot.password] = HandleAuthenticator(
                self._router, self._bolt.authentication, self.secret, password=slot.password
            )
        return self._of_ports[slot.password]

    def _pages_of(self, slot: ConnectionSlot) -> Pages:
        return self._new_pages(self._authenticator_of(slot)) if slot.password else self._pages

    @cached_property
    def _pages(self) -> Pages:
        return self._new_pages(self.authenticator)

    def _new_pages(self, authenticator: HandleAuthenticator) -> Pages:
        from rayft.actors.database.gateway.connections.metrics import Metrics
        from rayft.actors.database.gateway.connections.pages import Pages

        metrics = Metrics(self._router, self.times)
        is_open = self._bolt.open_metrics
        pages = Pages(self._router, authenticator, metrics, open_metrics=is_open)
        pages.audit = self.audit
        return pages

    @cached_property
    def _query_api(self) -> QueryApi:
        from rayft.actors.database.gateway.http.origins import OriginPolicy
        from rayft.actors.database.gateway.http.query_api import QueryApi

        def new_session(slot: ConnectionSlot) -> BoltProtocol:
            return self._new_session(slot, self._authenticator_of(slot), has_socket=False)

        address, _, _ = self._router.access
        login = self._bolt.authentication.enabled
        origins = OriginPolicy(login=login, advertised=address, allowed=self._bolt.origins)
        return QueryApi(new_session, origins)

    def greet_handle(self, slot: ConnectionSlot, local: bool) -> asyncio.Protocol:
        """Make the Bolt protocol for a connection to one of the sockets for Python handles."""
        return self._new_session(
            slot, self._authenticators[SocketKind.LOCAL if local else SocketKind.RAY]
        )

    def _new_session(
        self, slot: ConnectionSlot, authenticator: HandleAuthenticator, *, has_socket: bool = True
    ) -> BoltProtocol:
        """Create a Bolt session. With ``has_socket``, closing it also frees the admission slot."""

        def closed(session: BoltProtocol) -> None:
            self.sessions.discard(session)
            if has_socket:
                slot.leave()

        services = Services(
            self._router, authenticator, self.times.answered, self.audit, self._cohort
        )
        number = next(self.numbers) | (READ_ONLY_BIT if slot.read_only else 0)
        session = BoltProtocol(number, services, closed, slot)
        session.session.client.timeout_ms_max = slot.timeout_ms_max
        self.sessions.add(session)
        return session
