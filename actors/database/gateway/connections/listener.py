"""The Bolt port: accepts connections, and detects the protocol of each.

The first byte identifies the protocol: 0x16 for TLS, 0x60 for Bolt, and a capital letter for HTTP,
which may be upgraded to a WebSocket. The listener only peeks at this byte, so the event loop can
still perform a normal TLS handshake. Inside TLS, the first decrypted byte is examined in the same
way. A connection that has sent nothing yet costs only a socket and a small object.

Setting a connection up takes far longer than accepting it, so only a few are set up in each turn of
the loop. The newest go first, so that a single client need not wait for a whole pool that has
connected just before it. The oldest one is always among them.
"""

import asyncio
import socket
import ssl
from collections import Counter, deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.gateway.connections.admission import Admission, ConnectionSlot
from rayft.actors.database.gateway.connections.load_balancing import LoadBalancer

if TYPE_CHECKING:
    from rayft.actors.base import certificates
else:
    certificates = LazyModule("rayft.actors.base.certificates")


BACKLOG = 1_024
# The limits on the connections that are accepted and set up in one turn of the loop, so that
# existing connections are served in between.
ACCEPTS_MAX = 128
SETUPS_MAX = 8
# The pause in accepting connections when descriptors or memory have run out.
EXHAUSTED_SECONDS = 1.0
# How long the other end may take to close its side of TLS.
TLS_CLOSE_SECONDS = 5.0

TLS_RECORD = 0x16  # a handshake (RFC 8446 section 5.1)
BOLT_MAGIC = 0x60

# Creates the protocol for a new connection. The arguments are its admission record, its first
# bytes, and whether it uses TLS.
Greeter = Callable[[ConnectionSlot, bytes, bool], asyncio.Protocol]


class Listener:
    """The sockets on which a gateway listens. Belongs to one event loop."""

    def __init__(
        self,
        settings: BoltSettings,
        admission: Admission,
        greet: Greeter,
        has_room: Callable[[socket.socket], bool] = lambda _: True,
    ) -> None:
        """Load the certificate, if any. Raises ``ConfigurationError`` if it cannot be used.

        A new connection is closed at once unless ``has_room`` accepts its socket.
        """
        self._has_room = has_room
        self.plain = settings.plain
        self.admission = admission
        self.greet = greet
        self.certificates: certificates.CertificateFiles[certificates.BoltCertificate] | None = None
        if settings.certificate_file:
            self.certificates = certificates.bolt_certificate(
                settings.certificate_file, settings.key_file
            )
        self.balancer: LoadBalancer | None = None
        self.sockets: list[socket.socket] = []
        self._ended: Counter[str] = Counter()  # connections closed since the last sweep, by reason
        self._setups: deque[Callable[[], None]] = deque()

    async def open(self, host: str, port: int, *, shared: bool = False, first: bool = True) -> int:
        """Listen, and return the port, which the system chooses if it is 0. Raises ``OSError``.

        With ``shared``, other processes of the same user may listen on the port too. ``first``
        means that none of them listens yet, so a port that is in use belongs to another program.
        """
        loop = asyncio.get_running_loop()
        name = None if host == "::" else host  # None stands for all addresses of both families
        entries = await loop.getaddrinfo(
            name, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        try:
            for family, address in dict.fromkeys((entry[0], entry[4]) for entry in entries):
                place = cast(tuple[str, int], address)
                if shared and first:
                    # Bind once without sharing, which fails if another program has the port.
                    socket.create_server(place, family=family).close()
                listening = socket.create_server(
                    place, family=family, backlog=BACKLOG, reuse_port=shared
                )
                self.adopt(listening)
        except OSError:
            self.close()
            raise
        return int(self.sockets[0].getsockname()[1])

    def adopt(self, listening: socket.socket) -> None:
        """Accept connections on a socket that listens already, and close it with the others."""
        listening.setblocking(False)
        self.sockets.append(listening)
        asyncio.get_running_loop().add_reader(listening, self._accept, listening)

    def balance_at(self, place: str) -> None:
        """Start distributing connections to the gateway's other processes."""
        try:
            self.balancer = LoadBalancer(place, self.admission)
        except OSError as error:
            log.warning("one process serves all connections", reason=str(error))

    def take(self, accepted: socket.socket, ended: Callable[[], None]) -> None:
        """Serve a connection that another process has accepted, and call ``ended`` at its end."""
        accepted.setblocking(False)
        try:
            _Arrival(self, accepted, str(accepted.getpeername()[0]), ended)
        except OSError:
            accepted.close()
            ended()

    def close(self) -> None:
        """Stop accepting connections. Open ones stay as they are."""
        if self.balancer is not None:
            self.balancer.close()
        listening = self.sockets
        self.sockets = []
        for one in listening:
            asyncio.get_running_loop().remove_reader(one)
            one.close()

    def sweep(self) -> None:
        """Enforce the login timeout, reload changed certificates, and log closed connections.

        Call this about once a second.
        """
        now = asyncio.get_running_loop().time()
        for slot in self.admission.late(now - limits.AUTHENTICATION_SECONDS_MAX):
            self.ended("did not log in in time", slot)
            slot.abort()
        if self.certificates is not None:
            self.certificates.refresh()
        if self.admission.evicted:
            log.warning("too many unauthenticated connections", turned_out=self.admission.evicted)
            self.admission.evicted = 0
        for reason, count in self._ended.items():
            log.info("connections ended", reason=reason, count=count)
        self._ended.clear()

    def ended(self, reason: str, slot: ConnectionSlot | None) -> None:
        """Count a connection that the gateway has closed. The counts are logged once a second."""
        if len(self._ended) < limits.ENDS_LOGGED_MAX:
            self._ended[f"{slot.address if slot else ''} {reason}"] += 1

    def set_up_soon(self, set_up: Callable[[], None]) -> None:
        """Call ``set_up`` when it is a new connection's turn. It must not raise."""
        if not self._setups:
            asyncio.get_running_loop().call_soon(self._set_up_some)
        self._setups.append(set_up)

    def _set_up_some(self) -> None:
        """Set up the oldest waiting connection, and as many of the newest as the limit allows."""
        setups = self._setups
        chosen = [setups.popleft()] + [
            setups.pop() for _ in range(min(len(setups), SETUPS_MAX - 1))
        ]
        if setups:
            asyncio.get_running_loop().call_soon(self._set_up_some)
        for set_up in chosen:
            set_up()

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(ACCEPTS_MAX):
            try:
                accepted, peer = listening.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                log.error("cannot accept connections for a moment", reason=str(error))
                loop = asyncio.get_running_loop()
                loop.remove_reader(listening)
                loop.call_later(EXHAUSTED_SECONDS, self._accept_again, listening)
                return
            if not self._has_room(accepted):
                self.ended("was refused for lack of open files (ulimit -Hn)", None)
                accepted.close()
                continue
            accepted.setblocking(False)
            # TCP keep-alive detects a peer that vanished without closing.
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _Arrival(self, accepted, str(peer[0]))

    def _accept_again(self, listening: socket.socket) -> None:
        if listening in self.sockets:
            asyncio.get_running_loop().add_reader(listening, self._accept, listening)


class _Arrival:
    """Holds a newly accepted socket until its first byte shows whether it uses TLS."""

    def __init__(
        self,
        listener: Listener,
        accepted: socket.socket,
        host: str,
        ended: Callable[[], None] | None = None,
    ) -> None:
        self._listener = listener
        self._socket = accepted
        self._loop = asyncio.get_running_loop()
        self._task: asyncio.Task[None] | None = None
        self._slot = listener.admission.arrive(host, self._loop.time(), self._abort, ended)
        self._loop.add_reader(accepted, self._readable)

    def _readable(self) -> None:
        """Peek at the first byte, and refuse the connection or queue it to be set up."""
        try:
            first = self._socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError, InterruptedError:
            return
        except OSError:
            first = b""
        if not first:
            self._abort()
            return
        self._loop.remove_reader(self._socket)
        encrypted = first[0] == TLS_RECORD
        if encrypted and self._listener.certificates is None:
            self._refuse("wants TLS, for which there is no certificate (--bolt_cert_file)")
        elif not encrypted and not self._listener.plain:
            answer = _ENCRYPT if is_http(first) else b""
            self._refuse("is not encrypted (--bolt_tls_level is required)", answer)
        else:
            balancer = self._listener.balancer if first[0] == BOLT_MAGIC else None
            self._listener.set_up_soon(partial(self._set_up, encrypted, balancer))

    def _set_up(self, encrypted: bool, balancer: LoadBalancer | None) -> None:
        if self._socket.fileno() >= 0:  # or else it was evicted meanwhile
            self._task = self._loop.create_task(self._connect(encrypted, balancer))

    async def _connect(self, encrypted: bool, balancer: LoadBalancer | None) -> None:
        """Hand the socket to a sibling, or to the event loop, with TLS if it is ``encrypted``."""
        options: dict[str, Any] = {}
        if encrypted:
            assert self._listener.certificates is not None
            options = {
                "ssl": self._listener.certificates.loaded.context,
                "ssl_handshake_timeout": limits.AUTHENTICATION_SECONDS_MAX,
                "ssl_shutdown_timeout": TLS_CLOSE_SECONDS,
            }
        try:
            if balancer and await balancer.hand_over(self._socket, self._slot):
                return
            await self._loop.connect_accepted_socket(
                lambda: _FirstByte(self._listener.greet, self._slot, encrypted),
                self._socket,
                **options,
            )
        except (OSError, ssl.SSLError) as error:
            reason = getattr(error, "reason", None) or type(error).__name__
            self._listener.ended(f"failed in the handshake of TLS: {reason}", self._slot)
            self._end()
        except asyncio.CancelledError:  # evicted, or timed out
            self._end()

    def _refuse(self, reason: str, answer: bytes = b"") -> None:
        self._listener.ended(reason, self._slot)
        if answer:
            try:
                # Read the request first, because closing a socket with unread data would drop the
                # answer.
                self._socket.recv(limits.REFUSED_BYTES_READ)
                self._socket.send(answer)
            except OSError:
                pass
        self._abort()

    def _abort(self) -> None:
        if self._task is not None:
            self._task.cancel()
            return
        self._loop.remove_reader(self._socket)
        self._end()

    def _end(self) -> None:
        self._slot.leave()
        self._socket.close()


class _FirstByte(asyncio.Protocol):
    """Reads a connection's first bytes, and then hands it to the matching protocol."""

    def __init__(self, greet: Greeter, slot: ConnectionSlot, encrypted: bool) -> None:
        self._greet = greet
        self._slot = slot
        self._encrypted = encrypted

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio.Transport.
        self._transport = self._slot.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        protocol = self._greet(self._slot, data, self._encrypted)
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._slot.leave()


def is_http(data: bytes) -> bool:
    """Whether a connection's first bytes begin an HTTP request, with a method in capitals."""
    return data[:1].isalpha() and data[:1].isupper()


_TEXT = b"This port takes encrypted connections only: https://, wss://, bolt+s:// or neo4j+s://.\n"
_ENCRYPT = (
    b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: text/plain\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(_TEXT), _TEXT)
)
