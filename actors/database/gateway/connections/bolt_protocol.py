"""Connects a client's socket to its ``Session``: feeds the session bytes, and performs its effects.

This is where a client's request enters the gateway. The session (``session/session.py``) does no
I/O, and returns what to write and which step to perform next.

The transport is a socket, a WebSocket, or the Query API's client in the same process. A request to
a server is sent in the event loop iteration after the client's bytes arrive (``cohort.py``). The
result is written while the server's reply is read. Only logins and commands run in an asyncio task.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, cast

from msgspec import Struct, field

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.addresses import join_host_port
from rayft.actors.base.errors import Overloaded
from rayft.actors.base.logs import log
from rayft.actors.database.admission.job import NEW, Job, Tenant, priority_after
from rayft.actors.database.auth.confinement import impersonates
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import NOBODY, Client, Login
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import Ask, GatewayStep, Sleep
from rayft.actors.database.gateway.connections.admission import ConnectionSlot
from rayft.actors.database.gateway.connections.cohort import Cohort, Member
from rayft.actors.database.gateway.security.audit import AuditLog, AuditTrail
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.gateway.session.events import (
    ApplyDeferred,
    Drain,
    Execute,
    LogOn,
    Measure,
    SessionEffects,
)
from rayft.actors.database.gateway.session.session import Session
from rayft.actors.platform import tcp_info
from rayft.actors.platform.peer_accounts import Account

if TYPE_CHECKING:
    from rayft.actors.database.gateway.commands import execution as commands
else:
    commands = LazyModule("rayft.actors.database.gateway.commands.execution")


# The steps that the router performs.
_ROUTED = (Ask, Sleep)


class Services(Struct, frozen=True):
    """The parts of a gateway that all its connections use."""

    router: Router
    authenticator: Authenticator
    measure: Measure = lambda *_: None
    audit: AuditLog | None = None
    cohort: Cohort = field(default_factory=Cohort)


class BoltProtocol(asyncio.Protocol):
    """The asyncio protocol of one Bolt connection. ``number`` identifies it to the servers.

    ``closed`` is called when the transport is gone. ``slot`` is the connection's slot in
    admission control (``admission.py``), or None if connections are not limited.
    """

    def __init__(
        self,
        number: int,
        services: Services,
        closed: Callable[[BoltProtocol], None] = lambda _: None,
        slot: ConnectionSlot | None = None,
    ) -> None:
        self.slot = slot
        self.session = Session(
            Client(number),
            services.router.delivery,
            services.measure,
            audited=services.audit is not None,
        )
        self._services = services
        self._router = services.router
        self._closed = closed
        self._transport: asyncio.Transport | None = None
        self._trail: AuditTrail | None = None
        self._step: GatewayStep | None = None  # the step that is being performed
        # The task that performs the step, if the router does not.
        self._task: asyncio.Future[Any] | None = None
        self._reading = True
        self._kept_alive = 0.0  # when the last keep-alive was sent
        self._closing_since = 0.0  # when ``overdue`` first saw the transport closing

    # ----------------------------------------------------------------- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio.Transport.
        self._transport = transport = cast(asyncio.Transport, transport)
        transport.set_write_buffer_limits(high=limits.WRITE_BUFFER_BYTES_MAX)
        client = self.session.client
        client.address = _address(transport.get_extra_info("peername"))
        client.gateway_address = _address(transport.get_extra_info("sockname"))
        client.connector = transport.get_extra_info("connector", client.connector)
        client.round_trip_ms = tcp_info.round_trip_ms(transport.get_extra_info("socket"))
        client.connected = time.time()
        client.transport = transport
        self._router.clients[client.number] = client
        if self._services.audit is not None:
            self._trail = AuditTrail(self._services.audit, client.address)

    def data_received(self, data: bytes) -> None:
        if not data:
            return
        if (effects := self.session.receive(data)) is not None:
            self._perform(effects)
            return
        # The session has work, which is done together with that of other connections.
        self._services.cohort.join(self, self._router.loop)
        if self.session.connection.queue_full:
            self._perform(SessionEffects())  # pauses reading, since the queue is full

    def eof_received(self) -> bool:
        self._perform(self.session.close())
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._perform(self.session.close())
        self._router.clients.pop(self.session.client.number, None)
        if self._trail is not None:
            self._trail.closed()
        self._closed(self)

    def pause_writing(self) -> None:
        self.session.writable = False

    def resume_writing(self) -> None:
        self.session.last_used = self._router.view.clock()
        self.session.writable = True
        self._router.loop.call_soon(self._check_drained, self._step)

    # --- the session's effects

    def job(self) -> Job[Member] | None:
        """Describe the next request to admission control.

        A login does not wait. It costs less than accepting the connection did, and nobody knows
        whose turn it would be.
        """
        session = self.session
        client = self.session.client
        if client.login is NOBODY:
            return None
        user = client.impersonated if impersonates(client.impersonated) else client.login.name
        tenant = Tenant(session.next_database(), user)
        return Job(self, tenant, NEW if session.idle else priority_after(1))

    def advance(self) -> bool:
        """Run the session's next phase (``cohort.py``), and return whether another follows."""
        try:
            if (effects := self.session.advance()) is None:
                return True
            self._perform(effects)
        except Exception:
            log.exception("a Bolt connection failed")
            self.abort()
        return False

    def _perform(self, effects: SessionEffects) -> None:
        """Carry out a session's effects: write its output, and start its next step."""
        transport = self._transport
        assert transport is not None
        if effects.abandon:
            self._abandon()
        if effects.output and not transport.is_closing():
            transport.write(b"".join(effects.output))
        for request, server in effects.notices:
            self._router.notify(request, server)
        if (trail := self._trail) is not None:
            for answered in effects.answered:
                trail.impersonated = answered.impersonated
                trail.answered(answered.request, answered.code, answered.user, answered.database)
        if effects.step is not None:
            self._start(effects.step)
        if effects.close:
            transport.close()
        elif self._reading is self.session.connection.queue_full:
            # The queue has filled up while reading, or has room again while paused.
            self._reading = not self._reading
            if self._reading:
                transport.resume_reading()
            else:
                transport.pause_reading()

    def _start(self, step: GatewayStep) -> None:
        """Start the step for which the session waits. ``_resume`` is called with its result."""
        self._step = step
        if isinstance(step, _ROUTED):
            self._router.start(step, self._resume)
        elif isinstance(step, Drain):
            # uvloop only writes at the end of an event loop iteration, so only then is it known
            # whether the client keeps up.
            self._router.loop.call_soon(self._check_drained, step)
        else:
            self._task = asyncio.ensure_future(self._work_for(step))
            self._task.add_done_callback(self._on_task_done)

    def _work_for(self, step: GatewayStep) -> Awaitable[Any]:
        if isinstance(step, LogOn):
            return self._log_on(step.token)
        if isinstance(step, Execute):
            client = self.session.client
            router = self._router.in_group(client.system_group)
            return _execute(Caller(router, client, step.database), step)
        assert isinstance(step, ApplyDeferred)
        return step.change()

    def _resume(self, result: Any) -> None:
        self._step = self._task = None
        self._perform(self.session.resume(result))

    def _check_drained(self, step: GatewayStep | None) -> None:
        """Resume a session that waits in ``step`` for the client to read, if the client has."""
        if isinstance(step, Drain) and step is self._step and self.session.writable:
            self._resume(None)

    def _on_task_done(self, task: asyncio.Future[Any]) -> None:
        if not task.cancelled():
            result = task.exception() or task.result()
            if task is self._task:
                self._resume(result)

    def _abandon(self) -> None:
        """Cancel the step in progress, because the session no longer waits for it."""
        if self._task is not None:
            self._task.cancel()
        elif self._step is not None:
            self._router.abandon(self._step, self._resume)
        self._step = self._task = None

    async def _log_on(self, token: dict[str, Any]) -> Login:
        if self.slot is not None and (reason := self.slot.refusal()):
            raise Overloaded(
                f"{reason}. Close connections that are not needed, or ask the operator to raise "
                "--bolt_connections_max or --bolt_connections_per_address_max."
            )
        host = self.session.client.address.rpartition(":")[0].strip("[]")
        account = Account.OWNER if self.slot is None else self.slot.account
        login = await self._services.authenticator.log_on(token, host, account)
        if self.slot is not None:
            self.slot.mark_logged_in()
        return login

    # ----------------------------------------------------------------- housekeeping

    def keep_alive(self, now: float) -> None:
        """Send a keep-alive to a client that has waited for long. Call this every second."""
        session = self.session
        silent = now - max(session.last_used, self._kept_alive)
        if session.busy and session.writable and silent > limits.SILENCE_SECONDS_MAX / 3:
            self._kept_alive = now
            self._perform(SessionEffects(output=[session.connection.keep_alive()]))

    def overdue(self, now: float, idle_seconds_max: float) -> str:
        """Return the reason for closing a timed-out connection, or "" if it may stay open."""
        if self._transport is None:
            return ""
        if self._transport.is_closing():
            self._closing_since = self._closing_since or now
            late = now - self._closing_since > limits.CLOSE_SECONDS_MAX
            return "did not read the last answers" if late else ""
        if now - self.session.last_used <= idle_seconds_max:
            return ""
        if not self.session.writable:
            return "does not read its results"
        return "" if self.session.busy else "does nothing"

    def close(self) -> None:
        """End the connection once the client has read what it was sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """End the connection at once."""
        if self._transport is not None:
            self._transport.abort()


async def _execute(caller: Caller, step: Execute) -> Any:
    """Load the commands inside the task, so that a failed import is reported to the client."""
    return await commands.execute(caller, step)


def _address(name: Any) -> str:
    """Format the address of one end of a socket as host:port; empty for a Unix socket."""
    return join_host_port(*name[:2]) if isinstance(name, tuple) else ""
