"""One client's Bolt connection: requests of the driver in, answers out, in order.

``bolt.ServerConnection`` knows the protocol, ``Requests`` has the answers; a session is the loop
between them and the socket. Requests are answered one at a time. A RESET, or the client's end,
cancels the one that is under way. Nothing is read while the queue of requests is full, and no
request is begun while the client does not read the answers to earlier ones.

A task answers the requests. Most of them are a query outside of transactions with the PULL behind
it, and the steps from the socket to that task and back would cost more than all else that a gateway
does for them. So such a query leaves for its server while its bytes are received (``_send_query``),
and its result for the client while the server's answer is (``_query_ended``). If there is anything
else to do, the task goes on from there.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, cast

import structlog

from rayft.actors import limits
from rayft.actors.addresses import join_host_port
from rayft.actors.auth.login_context import ACTING, NOBODY
from rayft.actors.errors import Overloaded
from rayft.actors.gateway.audit import AuditLog, Trail
from rayft.actors.gateway.authentication import Authenticator
from rayft.actors.gateway.bolt_failures import failure_of, interrupted
from rayft.actors.gateway.bolt_requests import Requests
from rayft.actors.gateway.connections.admission import Visitor
from rayft.actors.gateway.router import Router, Sent
from rayft.actors.rpc.requests import Status
from rayft.bolt import status as codes
from rayft.bolt.connection import ServerConnection
from rayft.bolt.errors import RemoteProtocolError
from rayft.bolt.messages import (
    NEED_DATA,
    ConnectionClosed,
    Goodbye,
    Handshake,
    HandshakeReply,
    Hello,
    Ignored,
    IgnoredRequest,
    Logon,
    Run,
)
from rayft.bolt.states import INTERRUPTIBLE

__all__ = ["BoltSession"]

log = structlog.get_logger()

# A tuple, because ``Hello | Logon`` would be made anew for every request.
_LOGINS = (Hello, Logon)


class BoltSession(asyncio.Protocol):
    """See the module.

    Args:
        number: names the connection in requests to servers.
        router: the way to them.
        authenticator: knows who clients are.
        closed: called when the socket is gone.
        visitor: as which the gateway has admitted the client; None: it may do as it likes.
        answered: is told of each request: the name of its message, what came of it, the seconds.
        audit: the audit log, if there is one.
    """

    def __init__(
        self,
        number: int,
        router: Router,
        closed: Callable[[BoltSession], None],
        authenticator: Authenticator,
        visitor: Visitor | None = None,
        answered: Callable[[str, str, float], None] = lambda *_: None,
        audit: AuditLog | None = None,
    ) -> None:
        self.number = number
        self._router = router
        self._closed = closed
        self.visitor = visitor
        self._answered = answered
        self._audit = audit
        self._trail: Trail | None = None
        self._connection = ServerConnection()
        self._transport: asyncio.Transport | None = None
        self._arrived = asyncio.Event()
        self.writable = asyncio.Event()
        self.writable.set()
        self.busy = False  # a request is under way and may be interrupted
        self._requests = Requests(number, router, self._connection, self, authenticator)
        self._queries = self._requests.queries
        self._task: asyncio.Task[None] | None = None
        self._resting = False  # the task waits for bytes
        self._login = NOBODY  # as the task has it; only of use while it rests
        self._query: Run | None = None  # that the task has not seen
        self._sent: Sent | None = None  # the same on its way
        self._ready_to_close = False
        self._kept_alive = 0.0
        self.last_used = 0.0  # a request came, was answered, or its answer was read
        self._closing_since = 0.0

    # ----------------------------------------------------------------- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio.Transport.
        self._transport = transport = cast(asyncio.Transport, transport)
        transport.set_write_buffer_limits(high=limits.WRITE_BUFFER_BYTES_MAX)
        self.last_used = asyncio.get_running_loop().time()
        address = _address(transport.get_extra_info("peername"))
        self._router.clients[self.number] = address
        if self._audit is not None:
            self._trail = Trail(self._audit, address)
        self._task = asyncio.get_running_loop().create_task(self._run())

    def data_received(self, data: bytes) -> None:
        if self._resting and not self.busy and self._send_query(data):
            return
        self._connection.receive_data(data)
        if self._connection.queue_full and self._transport is not None:
            self._transport.pause_reading()
        if self._connection.interrupt_pending:
            self._interrupt()
        if self._sent is None or self._sent.done():
            self._arrived.set()

    def eof_received(self) -> bool:
        self._connection.receive_data(b"")
        self._arrived.set()
        self._interrupt()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self.writable.set()
        if self._query is not None:
            self._drop_query()
        if self._task is not None:
            self._task.cancel()
        self._closed(self)

    def pause_writing(self) -> None:
        self.writable.clear()

    def resume_writing(self) -> None:
        self.last_used = asyncio.get_running_loop().time()
        self.writable.set()

    def _interrupt(self) -> None:
        if not self.busy or self._task is None:
            return
        self.busy = False
        if (event := self._query) is not None:
            self._drop_query()
            if self._connection.interrupt_pending and not self._is_gone:
                self.write(self._connection.send(interrupted(event)))
                self._ended(event, "Ignored", self.last_used)
                self._arrived.set()
                return
        self._task.cancel()

    # ----------------------------------------------------------------- without the task

    def _send_query(self, data: bytes) -> bool:
        """Whether ``data`` is a usual query: then it is on its way, or the task has it."""
        if self._arrived.is_set() or not self.writable.is_set():
            return False
        event = self._connection.take_query(data)
        if event is None:
            return False
        self.busy = True
        self.last_used = asyncio.get_running_loop().time()
        self._query = event
        self._sent = self._queries.send(event, self._login.number, self._query_ended)
        if self._sent is None:
            self._arrived.set()
        return True

    def _query_ended(self) -> None:
        """The server has answered, or is lost."""
        event, sent = self._query, self._sent
        assert event is not None and sent is not None
        self._router.take_back(sent)
        reply = sent.reply
        if reply is None or reply.status is not Status.DONE or not self._connection.end_query():
            self._arrived.set()
            return
        self._router.finish(reply.id)
        self._query = self._sent = None
        self.write(b"".join((reply.head, reply.body, reply.tail)))
        self._note(event)
        self.busy = False
        self._ended(event, "Success", self.last_used)
        if self._connection.has_more:
            self._arrived.set()

    def _drop_query(self) -> None:
        """The client does not want the answer any more."""
        event, sent = self._query, self._sent
        self._query = self._sent = None
        self.busy = False
        if sent is not None:
            self._router.take_back(sent)
            self._router.finish(sent.request.id)
            self._queries.forget(even_if_nothing_is_open=True)
        self._note(event, codes.COMMIT_OUTCOME_UNKNOWN)

    def _ended(self, event: Any, outcome: str, begun: float) -> None:
        self.last_used = asyncio.get_running_loop().time()
        self._answered(type(event).__name__, outcome, self.last_used - begun)

    @property
    def idle(self) -> bool:
        """Nothing is under way: no request, no open transaction, no result that is being read."""
        return not self.busy and self._queries.idle

    @property
    def _is_gone(self) -> bool:
        """The client has left, or is being left: a RESET of its last words interrupts nothing."""
        return self._transport is None or self._transport.is_closing()

    def keep_alive(self, now: float) -> None:
        """Give a sign of life to a client that has been waiting for long; asked every second."""
        silent = now - max(self.last_used, self._kept_alive)
        if self.busy and silent > limits.SILENCE_SECONDS_MAX / 3 and self.writable.is_set():
            self._kept_alive = now
            self.write(self._connection.keep_alive())

    def close(self) -> None:
        """End the connection, once the client has read what it was sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """End the connection at once."""
        if self._transport is not None:
            self._transport.abort()

    def overdue(self, idle_seconds_max: float) -> str:
        """Why the connection should be ended now; empty if it should not."""
        if self._transport is None:
            return ""
        now = asyncio.get_running_loop().time()
        if self._transport.is_closing():
            self._closing_since = self._closing_since or now
            late = now - self._closing_since > limits.CLOSE_SECONDS_MAX
            return "did not read the last answers" if late else ""
        if now - self.last_used <= idle_seconds_max:
            return ""
        if not self.writable.is_set():
            return "does not read its results"
        return "" if self.busy else "does nothing"

    # ----------------------------------------------------------------- the loop

    async def _run(self) -> None:
        try:
            while not self._ready_to_close:
                await self._next()
        except RemoteProtocolError as error:
            self.write(error.farewell)
        except asyncio.CancelledError:
            pass
        except Exception:
            log.exception("a Bolt session failed")
        finally:
            if self._trail is not None:
                self._trail.closed()
            self._queries.forget()
            self._router.clients.pop(self.number, None)
            self._router.metadata.pop(self.number, None)
            self.close()

    async def _next(self) -> None:
        if not self.writable.is_set():
            await self.writable.wait()
        if self._query is not None:
            query, sent = self._query, self._sent
            self._query = self._sent = None
            await self._answer(query, sent)
            return
        event = self._connection.next_event()
        if event is NEED_DATA:
            self._arrived.clear()
            if self._transport is not None and not self._transport.is_reading():
                self._transport.resume_reading()
            self._login, self._resting = ACTING.get(), True
            await self._arrived.wait()
            self._resting = False
            return
        self.last_used = asyncio.get_running_loop().time()
        if isinstance(event, (ConnectionClosed, Goodbye)):
            self._ready_to_close = True
            return
        if isinstance(event, Handshake):
            self.write(self._connection.send(HandshakeReply()))
            return
        if isinstance(event, IgnoredRequest):
            self.write(self._connection.send(Ignored()))
            return
        await self._answer(event)

    async def _answer(self, event: Any, sent: Sent | None = None) -> None:
        """Handle one request; whatever goes wrong becomes a FAILURE. ``sent``: it has been sent."""
        self.busy = True
        outcome = "Success"
        begun = self.last_used
        try:
            if isinstance(event, _LOGINS):
                self._check_room()
            if sent is None:
                await self._requests.answer(event)
            else:
                await self._queries.go_on(sent)
            self._note(event)
        except asyncio.CancelledError:
            self._note(event, codes.COMMIT_OUTCOME_UNKNOWN)
            if self._is_gone or not self._connection.interrupt_pending or self._task is None:
                self._queries.forget(even_if_nothing_is_open=True)
                raise
            self._task.uncancel()
            self._queries.forget(even_if_nothing_is_open=True)
            self.write(self._connection.send(interrupted(event)))
            outcome = "Ignored"
        except RemoteProtocolError:
            raise
        except Exception as error:
            code = self._fail(error)
            outcome = code.split(".")[1]
            self._note(event, code, getattr(error, "user", ""))
        finally:
            self.busy = False
        self._ended(event, outcome, begun)
        if isinstance(event, _LOGINS) and self.visitor and self._connection.state in INTERRUPTIBLE:
            self.visitor.settle()  # it is in one of the states that only a login leads to
        if self._transport is not None and not self._connection.queue_full:
            self._transport.resume_reading()

    def _check_room(self) -> None:
        reason = self.visitor.refusal() if self.visitor is not None else ""
        if reason:
            raise Overloaded(
                f"{reason}. Close connections that are not needed, or ask the operator to raise "
                "--bolt_connections_max or --bolt_connections_per_address_max."
            )

    def _fail(self, error: Exception) -> str:
        """Returns the failure's code."""
        failure = failure_of(
            error, routed=self._requests.routed, own_timeout=self._queries.has_own_timeout
        )
        self._queries.forget()
        self.write(self._connection.send(failure))
        return failure.code

    def _note(self, event: Any, code: str = "", user: str = "") -> None:
        """Tell the audit log, if there is one. See ``Trail.answered``."""
        if self._trail is not None:
            self._trail.answered(event, code, user)

    def write(self, data: bytes) -> None:
        """Send bytes to the client, if it is still there."""
        if self._transport is not None and data and not self._is_gone:
            self._transport.write(data)


def _address(peer: Any) -> str:
    """host:port of a socket's other end."""
    return join_host_port(*peer[:2]) if isinstance(peer, tuple) else ""
