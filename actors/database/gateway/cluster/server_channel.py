"""A gateway's link to one server: a socket channel while one is open, Ray calls otherwise.

The gateway always opens the connection, so it listens only for clients. The server's end is in
``actors/database/rpc/channels.py``. The gateway's end runs in its event loop, and passes replies to
the router as soon as they arrive.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from rayft.actors.base.logs import log
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.rpc.connection import (
    CONNECT_SECONDS_MAX,
    dialing_context,
    is_encrypted,
    may_do_without_tls,
    targets_of,
    tune,
)
from rayft.actors.database.rpc.frames import (
    ANSWER_BYTES,
    CallerKind,
    FrameKind,
    FrameReader,
    Greeting,
    HandshakeError,
    encode_frame,
)
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.message_order import OrderedSender

# The pauses between attempts to connect.
RETRY_SECONDS = (0.1, 0.5, 1.0, 2.0)
# Replies are acknowledged with the next request, or separately when either threshold is reached.
ACKNOWLEDGE_BYTES = 2**20
ACKNOWLEDGE_SECONDS = 1.0
# The limit on request bytes that a server has not read yet. Beyond it, new requests fail as if the
# server were lost.
UNREAD_BYTES_MAX = 256 * 2**20


class _ChannelProtocol(asyncio.Protocol):
    """The gateway's end of the socket: it performs the handshake, and then carries frames."""

    def __init__(
        self,
        greeting: Greeting,
        secret: bytes,
        replied: Callable[[bytes], None],
        sender: OrderedSender,
    ) -> None:
        self._greeting = greeting
        self._secret = secret
        self._replied = replied
        self._sender = sender
        self._transport: Any = None
        self._answer = b""  # the server's part of the handshake so far
        self._reader: FrameReader | None = None  # set once the handshake is over
        self._number = 0  # the number of the last message received from the server
        self._unacknowledged_bytes = 0
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        self._transport.write(self._greeting.encode())

    def data_received(self, data: bytes) -> None:
        try:
            if self._reader is None:
                data = self._shake_hands(data)
            if self._reader is not None:
                for frame in self._reader.feed(data):
                    self._take(frame.kind, frame.number, frame.acknowledged, frame.message)
        except (HandshakeError, ValueError) as error:
            log.warning("a channel is closed", error=str(error))
            self._transport.abort()

    def _shake_hands(self, data: bytes) -> bytes:
        """Finish the handshake once the server's whole answer is there; return surplus bytes."""
        self._answer += data
        answer = self._answer[:ANSWER_BYTES]
        rest = self._answer[ANSWER_BYTES:]
        if len(answer) == ANSWER_BYTES:
            self._transport.write(self._greeting.confirm(self._secret, answer))
            self._reader = FrameReader()
            self._sender.opened(self._send)
        return rest

    def _take(self, kind: int, number: int, acknowledged: int, message: bytes) -> None:
        self._sender.acknowledged(acknowledged)
        if kind != FrameKind.REPLIES:
            return
        self._number = number
        self._unacknowledged_bytes += len(message)
        self._replied(message)
        if self._unacknowledged_bytes > ACKNOWLEDGE_BYTES:
            self.acknowledge()

    def _send(self, number: int, message: bytes) -> None:
        self._unacknowledged_bytes = 0
        self._transport.write(encode_frame(FrameKind.REQUESTS, number, self._number, message))

    def acknowledge(self) -> None:
        if self._reader is not None and self._unacknowledged_bytes and not self.ended.done():
            self._unacknowledged_bytes = 0
            self._transport.write(encode_frame(FrameKind.ACKNOWLEDGEMENT, 0, self._number))

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_lost(self, error: Exception | None) -> None:
        if not self.ended.done():
            self.ended.set_result(None)


class ServerChannel:
    """Sends a gateway's requests to one server, and reconnects. It belongs to one event loop.

    Args:
        key: identifies this gateway to the server.
        server: the incarnation of the server at the other end.
        stream: the stream number, which must exceed that of any earlier channel to the same
            incarnation.
        replied: is called with each encoded batch of replies.
        found_local: is called when the server turns out to run on this machine.
        dials: whether to open a channel. Otherwise Ray calls carry all messages.
    """

    def __init__(
        self,
        key: int,
        server: Introduction,
        stream: int,
        replied: Callable[[bytes], None],
        found_local: Callable[[], None] = lambda: None,
        dials: bool = True,
    ) -> None:
        self._key = key
        self._found_local = found_local
        self._server = server
        self._replied = replied
        self._sender = OrderedSender(self._call, stream)
        self._protocol: _ChannelProtocol | None = None
        self._keeper: asyncio.Task[None] | None = None
        if dials and server.endpoints:
            self._keeper = asyncio.get_running_loop().create_task(self._keep_connected())

    @property
    def connected(self) -> bool:
        """Whether a socket channel to the server is open."""
        return self._sender.has_channel

    def send(self, message: bytes) -> None:
        """Send a message of requests to the server. Raises an error if it cannot be sent."""
        if self._sender.waiting_bytes > UNREAD_BYTES_MAX:
            raise ConnectionError(
                f"server {self._server.server_id} is overloaded or hangs: it has not acknowledged "
                "earlier requests"
            )
        self._sender.send(message)

    def close(self) -> None:
        """Close the channel and stop reconnecting, because the server is considered lost."""
        if self._keeper is not None:
            self._keeper.cancel()
        if self._protocol is not None:
            self._protocol.close()

    def _call(self, stream: int, number: int, message: bytes) -> None:
        """Send a numbered message by a Ray call, while no socket channel is open."""
        self._server.handle.submit.remote(self._key, message, stream, number)

    async def _keep_connected(self) -> None:
        failures = 0
        while True:
            self._protocol = await self._connect()
            if self._protocol is not None:
                await self._watch(self._protocol)
            if self._sender.has_channel:
                failures = 0
                log.info("channel closed", server=self._server.server_id)
                self._sender.broke()
            else:
                await asyncio.sleep(RETRY_SECONDS[min(failures, len(RETRY_SECONDS) - 1)])
                failures += 1

    async def _watch(self, protocol: _ChannelProtocol) -> None:
        """Acknowledge replies periodically until the channel ends or its handshake times out."""
        deadline = asyncio.get_running_loop().time() + CONNECT_SECONDS_MAX
        while not protocol.ended.done():
            await asyncio.wait([protocol.ended], timeout=seconds_to_round(ACKNOWLEDGE_SECONDS))
            protocol.acknowledge()
            if not self._sender.has_channel and asyncio.get_running_loop().time() > deadline:
                protocol.close()  # the peer does not answer

    async def _connect(self) -> _ChannelProtocol | None:
        """Connect to the server's first endpoint that can be reached; None if none can."""
        for endpoint in self._server.endpoints:
            for target in targets_of(endpoint):
                try:
                    async with asyncio.timeout(CONNECT_SECONDS_MAX):
                        return await self._connect_to(*target)
                except socket.gaierror:  # the name has no address of this family
                    continue
                except OSError, TimeoutError, ssl.SSLError:
                    break
        return None

    async def _connect_to(self, family: int, address: Any) -> _ChannelProtocol:
        """Connect with TLS if this host uses it, and fall back to plaintext where allowed."""
        if is_encrypted(family):
            try:
                return await self._open(family, address, dialing_context())
            except OSError as error:
                if not may_do_without_tls(error):
                    raise
        return await self._open(family, address, None)

    async def _open(
        self, family: int, address: Any, tls: ssl.SSLContext | None
    ) -> _ChannelProtocol:
        loop = asyncio.get_running_loop()
        opened = socket.socket(family, socket.SOCK_STREAM)
        try:
            opened.setblocking(False)
            await loop.sock_connect(opened, address)
            tune(opened)
            greeting = Greeting.new(CallerKind.GATEWAY, self._key, self._sender.stream)

            def new_protocol() -> _ChannelProtocol:
                return _ChannelProtocol(greeting, self._server.secret, self._replied, self._sender)

            if family == getattr(socket, "AF_UNIX", None):
                _, protocol = await loop.create_unix_connection(new_protocol, sock=opened)
                self._found_local()
            else:
                encryption: dict[str, Any] = {}
                if tls is not None:
                    encryption = {"ssl": tls, "server_hostname": address[0]}
                _, protocol = await loop.create_connection(new_protocol, sock=opened, **encryption)
        except BaseException:
            opened.close()
            raise
        return protocol


class ReaderSocket(ServerChannel):
    """A channel to one of a server's reader processes, authenticated with the server's secret.

    It neither falls back to Ray calls nor reconnects. When the connection ends, ``ended`` is
    called.
    """

    def __init__(
        self,
        key: int,
        server: Introduction,
        endpoints: tuple[str, ...],
        stream: int,
        replied: Callable[[bytes], None],
        ended: Callable[[], None],
    ) -> None:
        self._ended = ended
        super().__init__(key, replace(server, endpoints=endpoints), stream, replied)

    def _call(self, stream: int, number: int, message: bytes) -> None:
        raise ConnectionError("the reader is not connected")

    async def _keep_connected(self) -> None:
        self._protocol = await self._connect()
        if self._protocol is not None:
            await self._watch(self._protocol)
        self._ended()
