"""Bolt over WebSocket, for browsers. Binary frames carry the Bolt stream, on the Bolt port.

``WebSocket`` stands between the socket and a session: to the socket it is the protocol, to the
session the transport. The ``websockets`` library parses the frames. Their payload is passed on as
it arrives, because Bolt has its own message framing. The HTTP request that opens a WebSocket is
parsed like any other (``http/exchange.py``).

Browsers let any page open a WebSocket to any address, including localhost. So a page is accepted
only if its origin is this machine, or a site that the operator has allowed. Otherwise any site that
a user visits could query a local database that has no authentication (RFC 6455 section 10.2).
"""

import asyncio
import logging
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

from websockets.datastructures import Headers
from websockets.exceptions import InvalidHandshake
from websockets.frames import Frame, Opcode
from websockets.http11 import Request
from websockets.protocol import State
from websockets.server import ServerProtocol

from rayft.actors.base import limits
from rayft.actors.database.gateway.connections.pages import HttpPage

_LOCAL_PAGE = re.compile(r"https?://(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?")
UNSUPPORTED_DATA = 1003  # RFC 6455 section 7.4.1
GOING_AWAY = 1001

_log = logging.getLogger("websockets.server")
_log.setLevel(logging.ERROR)  # the library would log every connection


def may_connect(origin: str | None, allowed: Sequence[str]) -> bool:
    """Whether a web page of ``origin`` may connect. Programs send no origin, and always may."""
    return (
        origin is None
        or "*" in allowed
        or origin in allowed
        or _LOCAL_PAGE.fullmatch(origin) is not None
    )


def handshake(headers: Mapping[str, str], origins: Sequence[str]) -> HttpPage:
    """The response to a request for a WebSocket. Its status is 101 if the request is granted."""
    if not may_connect(origin := headers.get("origin") or None, origins):
        return HttpPage(
            403,
            f"Web pages of {origin} may not use this database. The operator can allow them "
            f"with --bolt_allowed_origins={origin}\n",
        )
    try:
        response = _Frames().accept(Request("/", Headers(headers)))
    except InvalidHandshake as error:
        return HttpPage(400, f"{error}\n")
    return HttpPage(
        response.status_code, bytes(response.body or b"").decode(), {**response.headers}
    )


class _Frames(ServerProtocol):
    """A WebSocket parser that limits frame size only, since messages are never reassembled."""

    def __init__(self) -> None:
        super().__init__(
            select_subprotocol=lambda _, offered: offered[0] if offered else None,
            state=State.OPEN,
            max_size=(None, limits.UNAUTHENTICATED_FRAME_BYTES_MAX),
            logger=_log,
        )


class WebSocket(asyncio.Transport, asyncio.Protocol):
    """Carries a Bolt session in WebSocket frames, after the handshake.

    Args:
        session: makes the Bolt protocol.
        trusted: whether the session's client has logged in.
        lost: called when the socket is gone.
    """

    def __init__(
        self,
        session: Callable[[], asyncio.Protocol],
        *,
        trusted: Callable[[], bool],
        lost: Callable[[], None],
    ) -> None:
        super().__init__()
        self._session = session()
        self._trusted = trusted
        self._lost = lost
        self._frames = _Frames()
        self._writable = True
        # The bytes of control frames queued since the client stopped reading.
        self._unread_bytes = 0

    # ----------------------------------------------------------------- the socket's protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._session.connection_made(self)

    def data_received(self, data: bytes) -> None:
        if self._trusted():
            self._frames.max_fragment_size = limits.CLIENTS_FRAME_BYTES_MAX
        self._frames.receive_data(data)
        payloads = []
        for event in self._frames.events_received():
            assert isinstance(event, Frame), "the handshake is over"
            if event.opcode is Opcode.TEXT:
                self._frames.fail(UNSUPPORTED_DATA, "Bolt must be sent in binary frames")
                break
            if event.opcode in (Opcode.BINARY, Opcode.CONT):
                payloads.append(bytes(event.data))
        if payload := b"".join(payloads):
            self._session.data_received(payload)
        self._flush(asked=False)

    def eof_received(self) -> bool:
        self._session.eof_received()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._session.connection_lost(exc)
        self._lost()

    def pause_writing(self) -> None:
        self._writable = False
        self._session.pause_writing()

    def resume_writing(self) -> None:
        self._writable = True
        self._unread_bytes = 0
        self._session.resume_writing()

    # ----------------------------------------------------------------- the session's transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if data and not self._ended:
            self._frames.send_binary(data)
            self._flush(asked=True)

    def close(self) -> None:
        if not self._ended:
            self._frames.send_close(GOING_AWAY)
            self._flush(asked=True)
        self._transport.close()

    def abort(self) -> None:
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def pause_reading(self) -> None:
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        self._transport.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._transport.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    # --- internals

    @property
    def _ended(self) -> bool:
        """Whether the WebSocket can send no more: after a close frame, or without a socket."""
        closing = self._frames.close_sent is not None or self._frames.close_rcvd is not None
        return closing or self._transport.is_closing()

    def _flush(self, *, asked: bool) -> None:
        """Send the pending frames.

        ``asked`` is true if the Bolt session wrote them, and false for automatic output such as
        pongs.
        """
        for data in self._frames.data_to_send():
            if not data:
                self._transport.close()
                return
            if not asked and not self._writable:
                self._unread_bytes += len(data)
                if self._unread_bytes > limits.UNREAD_PONG_BYTES_MAX:
                    self._transport.abort()
                    return
            self._transport.write(data)
        if self._frames.close_expected():
            self._transport.close()
