"""A server's channels: direct socket connections that replace Ray calls, 50 times as fast.

A server listens (``connection.py`` says where) and connects to each server that is introduced to
it, once for each kind of traffic (``traffic.py``). A channel between two servers is one-way, from
the server that connected, and the listener treats both kinds alike. A gateway opens its own
channel, which carries both requests and replies. After the handshake, the server loop reads the
socket itself (``poller.py``), and puts messages into the same mailbox as Ray's threads do.

Correctness does not depend on channels. Without one, Ray calls carry the messages. When one breaks,
Raft resends its lost messages, the gateway resends its requests (``message_order.py``), and this
server resends its replies.
"""

import secrets
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.codec import encode_replies
from rayft.actors.database.rpc.connection import (
    HAS_UNIX_SOCKETS,
    Connection,
    accept_encryption,
    is_same_user,
    tune,
)
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import (
    CONFIRMATION_BYTES,
    GREETING_BYTES,
    SECRET_BYTES,
    CallerKind,
    ChannelFrame,
    FrameKind,
    FrameReader,
    Greeting,
    HandshakeError,
    encode_frame,
)
from rayft.actors.database.rpc.host_secrets import goes_by_name, own_address
from rayft.actors.database.rpc.message_order import Unacknowledged
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.rpc.replies import Reply, lost_replies
from rayft.actors.database.rpc.traffic import Traffic

LOOPBACK = "127.0.0.1"
# The maximum number of unauthenticated connections, and their handshake timeout. Beyond that number
# the oldest is closed, since an actor needs only a thousandth of the timeout.
UNAUTHENTICATED_MAX = 32
UNAUTHENTICATED_SECONDS_MAX = 5.0
ACCEPT_SECONDS = 1.0
# The minimum interval between log lines about refused connections.
TELL_SECONDS = 10.0
# The backoff delays between attempts to connect or to listen.
RETRY_SECONDS = (0.1, 0.5, 1.0, 2.0)
# A gateway's messages are acknowledged with the next reply, or once this many are unacknowledged.
ACKNOWLEDGE_MESSAGES = 32
# The limit on a gateway's unacknowledged replies. Further ones are reported to it as lost.
UNREAD_BYTES_MAX = 32 * 2**20

# The handler for connections from other Ray clusters, and the secrets that are accepted for them.
Bridge = tuple[Callable[[Connection], None], Callable[[], Sequence[bytes]]]

_UNREADABLE = "a channel has received a malformed message"


class MessageReceiver(Protocol):
    """The receiver of a server's messages, whether they came by a channel or by Ray."""

    def deliver(self, data: bytes) -> None:
        """Take a message from another server."""

    def submit(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        """Take a numbered message with requests from a gateway."""

    def taken(self, gateway: int) -> int:
        """The sequence number up to which the gateway's messages have been delivered."""

    def unreachable(self, peer: int) -> None:
        """Report that messages to another server may have been lost."""


class _GatewayChannel:
    """A server's channel to one gateway, which keeps replies until they are acknowledged."""

    def __init__(self, key: int, connection: Connection, mailbox: MessageReceiver) -> None:
        self._key = key
        self.connection = connection
        self._mailbox = mailbox
        self._lock = threading.Lock()
        self._sent: Unacknowledged[Sequence[Reply]] = Unacknowledged()
        self._acknowledged = 0  # the number of the gateway's last acknowledged message
        self._broken = False

    def reply(self, replies: Sequence[Reply]) -> bool:
        """Send replies, and keep them until acknowledged. Returns False if the channel broke."""
        if self._sent.bytes > UNREAD_BYTES_MAX:
            replies = lost_replies(replies)
        data = encode_replies(replies)
        with self._lock:
            if self._broken:
                return False
            number = self._sent.add(replies, len(data))
            self._acknowledged = taken = self._mailbox.taken(self._key)
            # If the send fails, the replies are resent after the connection has ended.
            if not self.connection.send(encode_frame(FrameKind.REPLIES, number, taken, data)):
                self.connection.close()
        return True

    def heard(self, acknowledged: int) -> None:
        """Drop the kept replies up to the number that the gateway has acknowledged."""
        with self._lock:
            self._sent.acknowledge(acknowledged)

    def acknowledge(self, least: int = 1) -> None:
        """Acknowledge the gateway's messages, if at least ``least`` are new."""
        taken = self._mailbox.taken(self._key)
        if taken - self._acknowledged >= least:
            self._acknowledged = taken
            self.connection.send(encode_frame(FrameKind.ACKNOWLEDGEMENT, 0, taken))

    def broke(self) -> list[Sequence[Reply]]:
        """Mark the channel as broken, and return the replies that the gateway may lack."""
        with self._lock:
            self._broken = True
            return [replies for _, replies in self._sent.kept()]


class Channels:
    """A server's direct connections to other servers and to gateways.

    Any thread may call all methods. ``resend`` is called with the unacknowledged replies of a
    broken channel. A reader listens in the same way, with its server's ``secret``.

    Args:
        serve_reader: is called with a reader's number and connection, which it must release.
        gateway_closed: is called with the key of a gateway whose channel has ended.
    """

    def __init__(
        self,
        server_id: int,
        mailbox: MessageReceiver,
        poller: Poller,
        resend: Callable[[int, Sequence[Reply]], None],
        *,
        secret: bytes = b"",
        serve_reader: Callable[[int, Connection], None] = lambda _, one: one.release(),
        gateway_closed: Callable[[int], None] = lambda _: None,
    ) -> None:
        self._server_id = server_id
        self._mailbox = mailbox
        self._poller = poller
        self._resend = resend
        self.secret = secret or secrets.token_bytes(SECRET_BYTES)
        self._bridge_server: Bridge | None = None
        self._serve_reader = serve_reader
        self._gateway_closed = gateway_closed
        self.endpoints: tuple[str, ...] = ()
        # The channels that this server has opened.
        self._peers: dict[tuple[int, Traffic], Connection] = {}
        # The secret of each server to which a channel should be kept open.
        self._wanted: dict[int, bytes] = {}
        self._gateways: dict[int, _GatewayChannel] = {}
        # With their arrival times.
        self._unauthenticated: deque[tuple[float, socket.socket]] = deque()
        self._lock = threading.Lock()
        self._failed_handshake_logged = -TELL_SECONDS

    # ----------------------------------------------------------------- sending

    def send(self, peer: int, data: bytes, traffic: Traffic) -> bool:
        """Send a message to another server. Returns False if no channel takes it."""
        connection = self._peers.get((peer, traffic))
        return connection is not None and connection.send(encode_frame(FrameKind.PEER, 0, 0, data))

    def reply(self, gateway: int, replies: Sequence[Reply]) -> bool:
        """Send replies to a gateway. Returns False if there is no channel to it."""
        channel = self._gateways.get(gateway)
        return channel is not None and channel.reply(replies)

    def sweep(self) -> None:
        """Acknowledge the gateways' latest messages. Call this periodically."""
        for channel in list(self._gateways.values()):
            channel.acknowledge()

    # ----------------------------------------------------------------- connecting

    def connect(self, peer: int, endpoints: Sequence[str], secret: bytes) -> None:
        """Keep channels open to the incarnation of a server that has this secret."""
        if not endpoints:
            return  # the peer listens for no channels
        with self._lock:
            if self._wanted.get(peer) == secret:
                return
            self._wanted[peer] = secret
            self._close_channels_to(peer)
        for traffic in Traffic:
            keep = partial(self._keep_connected, peer, traffic, endpoints, secret)
            _in_thread(f"channel-to-{peer}", keep)

    def forget(self, peer: int) -> None:
        """Close the channels to a server that is gone, and stop reconnecting."""
        with self._lock:
            self._wanted.pop(peer, None)
            self._close_channels_to(peer)

    def _close_channels_to(self, peer: int) -> None:
        for traffic in Traffic:
            if (connection := self._peers.get((peer, traffic))) is not None:
                connection.close()

    def _keep_connected(
        self, peer: int, traffic: Traffic, endpoints: Sequence[str], secret: bytes
    ) -> None:
        """Keep one channel to a server open, until that incarnation is no longer wanted."""
        failures = 0
        key = (peer, traffic)
        while self._wanted.get(peer) == secret:
            connection = dial(endpoints, secret, Greeting.new(CallerKind.SERVER, self._server_id))
            if connection is None:
                time.sleep(RETRY_SECONDS[min(failures, len(RETRY_SECONDS) - 1)])
                failures += 1
                continue
            failures = 0
            log.info("channel open", server=peer, traffic=traffic.name.lower())
            with self._lock:
                if self._wanted.get(peer) == secret:
                    self._peers[key] = connection
                else:
                    connection.close()
            while connection.receive():
                pass  # the peer sends nothing in this direction
            with self._lock:
                if self._peers.get(key) is connection:
                    del self._peers[key]
            connection.release()
            log.info("channel closed", server=peer, traffic=traffic.name.lower())
            # Lost control messages are repeated anyway, but lost entries must be sent again.
            if traffic is Traffic.BULK and self._wanted.get(peer) == secret:
                self._mailbox.unreachable(peer)

    # ----------------------------------------------------------------- listening

    def listen(self, host: str, port: int, bridge_server: Bridge | None = None) -> None:
        """Listen for processes on this host, and on ``port`` for other hosts unless it is 0."""
        self._bridge_server = bridge_server
        if HAS_UNIX_SOCKETS:
            name = f"rayft-{self._server_id}-{secrets.token_hex(8)}"
            listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            listener.bind("\0" + name)
            self._open(listener, f"unix:{name}")
        elif not port:
            listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
            listener.bind((LOOPBACK, 0))
            self._open(listener, f"tcp:{LOOPBACK}:{listener.getsockname()[1]}")
        if port:
            self.endpoints += ("tcp:" + write_host_port(host, port),)
            address = own_address() if goes_by_name() else host  # a name server may be outdated
            _in_thread("channels-tcp", lambda: self._listen_to_hosts(address, port))

    def _open(self, listener: socket.socket, endpoint: str) -> None:
        listener.listen(UNAUTHENTICATED_MAX)
        self.endpoints += (endpoint,)
        _in_thread("channels", lambda: self._accept(listener))

    def _listen_to_hosts(self, host: str, port: int) -> None:
        """Listen on the TCP port, and retry while it is taken. Ray calls serve meanwhile."""
        failures = 0
        while True:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            listener = socket.socket(family, socket.SOCK_STREAM)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                listener.bind((host, port))
                listener.listen(UNAUTHENTICATED_MAX)
                break
            except OSError as error:
                listener.close()
                if not failures:
                    log.warning(
                        "no direct connections from other hosts: their port cannot be used",
                        address=write_host_port(host, port),
                        error=error.strerror,
                    )
                time.sleep(RETRY_SECONDS[min(failures, len(RETRY_SECONDS) - 1)])
                failures += 1
        log.info("listening for other hosts", address=write_host_port(host, port))
        self._accept(listener)

    def _accept(self, listener: socket.socket) -> None:
        poll = select.poll()
        poll.register(listener, select.POLLIN)
        while True:
            if poll.poll(ACCEPT_SECONDS * 1000 if self._unauthenticated else None):
                try:
                    accepted, _ = listener.accept()
                except OSError:  # the peer has disconnected, or no file descriptors are left
                    time.sleep(RETRY_SECONDS[0])
                    continue
                self._greet(accepted)
            self._close_overdue_handshakes()

    def _greet(self, accepted: socket.socket) -> None:
        if not is_same_user(accepted):
            accepted.close()
            return
        pending = (time.monotonic(), accepted)
        with self._lock:
            self._unauthenticated.append(pending)
        _in_thread("channel", lambda: self._serve(pending))

    def _close_overdue_handshakes(self) -> None:
        """Close unauthenticated connections that timed out or exceed the limit, oldest first."""
        oldest = time.monotonic() - UNAUTHENTICATED_SECONDS_MAX
        with self._lock:
            while self._unauthenticated and (
                len(self._unauthenticated) > UNAUTHENTICATED_MAX
                or self._unauthenticated[0][0] < oldest
            ):
                with suppress(OSError):  # the socket's thread sees the end, and closes it
                    self._unauthenticated.popleft()[1].shutdown(socket.SHUT_RDWR)

    def _serve(self, pending: tuple[float, socket.socket]) -> None:
        """Authenticate an accepted connection, and pass it to the handler for its kind of peer."""
        accepted = pending[1]
        connection = None
        try:
            tune(accepted)
            connection = Connection(accepted, accept_encryption(accepted))
            greeting = self._identify(connection)
        except (HandshakeError, OSError) as error:
            self._log_failed_handshake(error)
            if connection is not None:
                connection.release()
            accepted.close()
            return
        finally:
            with self._lock:
                if pending in self._unauthenticated:
                    self._unauthenticated.remove(pending)
        if greeting.caller is CallerKind.SERVER:
            self._poller.add(connection, frame_cutter(self._take_from_server), connection.release)
        elif greeting.caller is CallerKind.READER:
            self._serve_reader(greeting.sender, connection)
        elif self._bridge_server is not None and greeting.caller is CallerKind.BRIDGE:
            try:
                self._bridge_server[0](connection)
            except ValueError as error:
                log.error(_UNREADABLE, error=str(error))
            finally:
                connection.release()
        else:
            self._receive_from_gateway(connection, greeting)

    def _log_failed_handshake(self, error: Exception) -> None:
        """Log a refused connection, with a rate limit so that attackers cannot fill the disk."""
        if time.monotonic() - self._failed_handshake_logged > TELL_SECONDS:
            self._failed_handshake_logged = time.monotonic()
            log.warning("a connection was refused", error=str(error))

    def _identify(self, connection: Connection) -> Greeting:
        """Perform the listener's side of the handshake, and return the caller's greeting."""
        greeting = Greeting.decode(connection.receive_exactly(GREETING_BYTES))
        secret = self.secret
        if greeting.caller is CallerKind.BRIDGE:
            if self._bridge_server is None:
                raise HandshakeError("calls from other Ray clusters are not accepted yet")
            secret = greeting.choose(self._bridge_server[1]())
        answer = greeting.answer(secret)
        connection.send(answer)
        greeting.check(secret, answer, connection.receive_exactly(CONFIRMATION_BYTES))
        return greeting

    def _take_from_server(self, frame: ChannelFrame) -> None:
        if frame.kind == FrameKind.PEER:
            self._mailbox.deliver(frame.message)

    def _receive_from_gateway(self, connection: Connection, greeting: Greeting) -> None:
        """Make a connection the gateway's channel, in place of an earlier one."""
        key = greeting.sender
        channel = _GatewayChannel(key, connection, self._mailbox)
        earlier = self._gateways.get(key)
        self._gateways[key] = channel
        if earlier is not None:
            earlier.connection.close()

        def take(frame: ChannelFrame) -> None:
            channel.heard(frame.acknowledged)
            if frame.kind == FrameKind.REQUESTS:
                self._mailbox.submit(key, frame.message, greeting.stream, frame.number)
                channel.acknowledge(ACKNOWLEDGE_MESSAGES)

        def ended() -> None:
            if self._gateways.get(key) is channel:
                del self._gateways[key]
                self._gateway_closed(key)
            for replies in channel.broke():
                self._resend(key, replies)
            connection.release()

        self._poller.add(connection, frame_cutter(take), ended)


def frame_cutter(take: Callable[[ChannelFrame], None]) -> Callable[[bytes], bool]:
    """Return a callback that splits received bytes into frames, and passes each to ``take``.

    The callback returns False if the data is malformed.
    """
    reader = FrameReader()

    def take_bytes(data: bytes) -> bool:
        try:
            for frame in reader.feed(data):
                take(frame)
        except ValueError as error:
            log.error(_UNREADABLE, error=str(error))
            return False
        return True

    return take_bytes


def _in_thread(name: str, work: Callable[[], None]) -> None:
    threading.Thread(target=work, name=name, daemon=True).start()
