"""One HTTP request and its response, after which the connection closes.

``HttpExchange`` is a socket's protocol, and the interface for a handler (``routes.py``). The
handler gets the request's headers first, so that the client is known before its body is read. It
then reads the body and streams the response. The ``h11`` library handles the wire format. If the
client disconnects before the response is complete, the handler is cancelled.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, cast

import h11

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.connections.admission import ConnectionSlot
from rayft.bolt import status as codes


class HttpRefusal(Exception):
    """An error response: an HTTP status, plus a Neo4j error code and a message."""

    def __init__(
        self, status: int, code: str, message: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.message = message
        self.headers = headers or {}


def invalid_request(status: int, message: str) -> HttpRefusal:
    """The response to a request that is at fault itself."""
    return HttpRefusal(status, codes.REQUEST_INVALID, message)


class HttpExchange(asyncio.Protocol):
    """The asyncio protocol of one HTTP request, and the handler's access to it.

    Args:
        slot: the connection's slot in the gateway's admission control.
        encrypted: whether this is within TLS.
        handler: answers the request, and may raise ``HttpRefusal``.
    """

    def __init__(
        self,
        slot: ConnectionSlot,
        encrypted: bool,
        handler: Callable[[HttpExchange], Awaitable[None]],
    ) -> None:
        self.slot = slot
        self.encrypted = encrypted
        self._handler = handler
        self._http = h11.Connection(
            h11.SERVER, max_incomplete_event_size=limits.HTTP_REQUEST_BYTES_MAX
        )
        self._arrived = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()
        self._task: asyncio.Task[None] | None = None
        self.method = ""
        self.target = ""  # the path with its query
        self.headers: dict[str, str] = {}  # by names in lower case

    # ----------------------------------------------------------------- what handlers use

    @property
    def ends(self) -> dict[str, Any]:
        """The connection's two socket addresses, keyed by "peername" and "sockname"."""
        return {name: self._transport.get_extra_info(name) for name in ("peername", "sockname")}

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    def header(self, name: str) -> str:
        """The value of a request header; empty if it is absent, and joined if it is repeated."""
        return self.headers.get(name.lower(), "")

    async def body(self) -> bytes:
        """Read the whole request body.

        Raises ``HttpRefusal`` if it is too long or does not arrive.
        """
        remedy = "Send the parameters in several requests."
        return b"".join([piece async for piece in self.pieces(limits.HTTP_BODY_BYTES_MAX, remedy)])

    async def pieces(self, bytes_max: int, remedy: str) -> AsyncIterator[bytes]:
        """Yield the request body as it arrives. Raises ``HttpRefusal`` as ``body`` does."""
        size = 0
        if self._http.they_are_waiting_for_100_continue:
            self._write(h11.InformationalResponse(status_code=100, headers=[]))
        seconds = limits.HTTP_BODY_SECONDS_MAX * bytes_max / limits.HTTP_BODY_BYTES_MAX
        deadline = asyncio.get_running_loop().time() + seconds
        while True:
            try:
                async with asyncio.timeout_at(deadline):
                    event = await self._next()
            except TimeoutError:
                raise invalid_request(408, "The body did not arrive in time.") from None
            if not isinstance(event, h11.Data):
                return
            size += len(event.data)
            if size > bytes_max:
                message = f"The body is longer than {bytes_max} bytes. {remedy}"
                raise invalid_request(413, message)
            yield bytes(event.data)

    def start(self, status: int, headers: Mapping[str, str]) -> None:
        """Send the response's status and headers."""
        fields = {
            "Cache-Control": "no-store",
            "X-Content-Type-Options": "nosniff",
            **headers,
            "Connection": "close",
        }
        reason = HTTPStatus(status).phrase.encode()
        self._write(h11.Response(status_code=status, headers=list(fields.items()), reason=reason))

    async def write(self, data: bytes) -> None:
        """Send a piece of the response's body, and wait while the client does not read."""
        self._write(h11.Data(data=data))
        async with asyncio.timeout(limits.CURSOR_IDLE_SECONDS_MAX):
            await self._writable.wait()

    async def respond(self, status: int, headers: Mapping[str, str], text: str) -> None:
        """Send a whole response."""
        data = text.encode()
        self.start(status, {**headers, "Content-Length": str(len(data))})
        if self.method != "HEAD":
            await self.write(data)

    def switch(self, protocol: asyncio.Protocol, headers: Mapping[str, str]) -> None:
        """Grant the request's upgrade, and give the connection to ``protocol``."""
        if not isinstance(self._http.next_event(), h11.EndOfMessage):
            raise invalid_request(400, "An upgrade has no body.")
        if self._transport.is_closing():
            return  # ``protocol`` might never hear that the connection is lost
        fields = list(headers.items())
        self._write(
            h11.InformationalResponse(
                status_code=101, headers=fields, reason=b"Switching Protocols"
            )
        )
        self._transport.set_protocol(protocol)
        self._transport.resume_reading()
        protocol.connection_made(self._transport)
        if early := self._http.trailing_data[0]:
            protocol.data_received(early)

    @property
    def started(self) -> bool:
        """Whether the response's status has been sent."""
        return self._http.our_state not in (h11.IDLE, h11.SEND_RESPONSE)

    # ----------------------------------------------------------------- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio.Transport.
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=limits.WRITE_BUFFER_BYTES_MAX)
        self._task = asyncio.get_running_loop().create_task(self._serve())

    def data_received(self, data: bytes) -> None:
        if self._http.their_state in (h11.IDLE, h11.SEND_BODY):
            self._http.receive_data(data)
            self._transport.pause_reading()  # until the handler wants more
            self._arrived.set()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._task is not None:
            self._task.cancel()
        self.slot.leave()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    # --- internals

    async def _serve(self) -> None:
        try:
            try:
                await self._read_head()
                await self._handler(self)
            except h11.RemoteProtocolError as error:
                status = 431 if error.error_status_hint == 431 else 400
                raise invalid_request(status, f"{error}.") from None
        except HttpRefusal as refusal:
            if not self.started:
                await self._refuse(refusal)
        except TimeoutError:
            self._transport.abort()  # the client does not read the response
            return
        except Exception:
            log.exception("a request of HTTP failed")
            self._transport.abort()
            return
        if self._http.our_state is not h11.SWITCHED_PROTOCOL:
            await self._close()

    async def _read_head(self) -> None:
        request = await self._next()
        if not isinstance(request, h11.Request):
            raise invalid_request(400, "This is not a valid HTTP request.")
        self.method = request.method.decode("ascii")
        self.target = request.target.decode("ascii", "replace")
        for name, value in request.headers:
            key = name.decode("ascii")
            text = value.decode("latin-1")
            self.headers[key] = f"{self.headers[key]}, {text}" if key in self.headers else text

    async def _next(self) -> Any:
        """Wait for the next HTTP event that h11 parses from the connection."""
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._arrived.clear()
            self._transport.resume_reading()
            await self._arrived.wait()
        if isinstance(event, h11.EndOfMessage):
            self._transport.resume_reading()  # to notice when the client leaves
        return event

    async def _refuse(self, refusal: HttpRefusal) -> None:
        document = {"errors": [{"code": refusal.code, "message": refusal.message}]}
        text = json.dumps(document, ensure_ascii=False, separators=(",", ":"))
        headers = {"Content-Type": "application/json", **refusal.headers}
        await self.respond(refusal.status, headers, text)

    async def _close(self) -> None:
        """Finish the response, and drain the request so that closing does not lose the response."""
        if self._http.our_state is h11.SEND_BODY:
            self._write(h11.EndOfMessage())
        try:
            async with asyncio.timeout(limits.CLOSE_SECONDS_MAX):
                while self._http.their_state is h11.SEND_BODY:
                    await self._next()
        except TimeoutError, h11.RemoteProtocolError:
            pass
        self._transport.close()
        # Cancelled when the socket has closed; otherwise the connection is aborted.
        await asyncio.sleep(limits.CURSOR_IDLE_SECONDS_MAX)
        self._transport.abort()

    def _write(self, event: Any) -> None:
        if data := self._http.send(event):
            self._transport.write(data)
