"""The socket layer of channels: endpoints, socket options, TLS and non-blocking sends.

A server has up to two *endpoints*, which are strings in its ``Introduction``:

    unix:NAME        a Unix socket in Linux's abstract namespace: no file, so a data directory's
                     path may be long, and nothing is left to remove; only processes of the same
                     user, or root's, may connect
    tcp:HOST:PORT    for other hosts; encrypted where Ray's own connections are (``RAY_USE_TLS``),
                     with the same certificates. On systems without such Unix sockets also for a
                     cluster on one machine, on its loopback address

A dialer tries the endpoints in this order. A Unix socket is reachable only on its own host.

A ``Connection`` is for threaded code. ``send`` never blocks: data that the socket does not accept
is buffered, up to a limit, and written by a background thread. Its socket is a non-blocking one,
because macOS waits in ``send`` on a blocking socket despite ``MSG_DONTWAIT``.
"""

import os
import select
import socket
import ssl
import struct
import sys
import threading
from collections import deque
from contextlib import ExitStack, suppress

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.certificates import HostCertificate
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.frames import HandshakeError
from rayft.actors.database.rpc.host_secrets import allows_plaintext, certificate_files
from rayft.actors.database.rpc.ray_registry import uses_tls

HAS_UNIX_SOCKETS = sys.platform == "linux"
CONNECT_SECONDS_MAX = 2.0
# A connection to a host that is silent for this time is closed. If kept, it would wait for TCP's
# next retransmission, which can take as long as the partition lasted.
SILENCE_SECONDS_MAX = 3
RECEIVE_BYTES = 64 * 1024
# The read size during bulk transfers. It is larger because each call has to wait for the GIL.
BULK_RECEIVE_BYTES = 2**20
# The send buffer of a Unix socket. That of a TCP socket is not set, because the kernel then stops
# adapting it to the link, and on a stock Linux allows only 416 KiB for each round trip.
UNIX_SEND_BUFFER_BYTES = 2**20
# The maximum size of unsent data for one receiver. Beyond it, ``send`` fails.
BACKLOG_BYTES_MAX = 64 * 2**20
# How often the thread that waits to write checks whether the connection was closed.
WRITE_POLL_SECONDS = 1.0
# The maximum size of an unauthenticated peer's TLS handshake.
HANDSHAKE_BYTES_MAX = 64 * 1024
# The first byte of a TLS handshake (RFC 8446, 5.1), with which no ``Greeting`` begins.
_TLS_HANDSHAKE = b"\x16"


# --- Endpoints ------------------------------------------------------------------------------------


def targets_of(endpoint: str) -> list[tuple[int, str | tuple[str, int]]]:
    """The socket families and addresses to try for an endpoint; none if it is unusable.

    A name may have addresses of either family. Its host listens on IPv4 if it has both.
    """
    kind, _, rest = endpoint.partition(":")
    if kind == "unix" and HAS_UNIX_SOCKETS:
        return [(socket.AF_UNIX, "\0" + rest)]
    if kind != "tcp":
        return []
    try:
        host, port = parse_address(rest)
    except ValueError:
        return []
    families = [socket.AF_INET6] if ":" in host else [socket.AF_INET, socket.AF_INET6]
    return [(family, (host, port)) for family in families]


def open_socket(endpoint: str) -> socket.socket | None:
    """Connect to an endpoint within a time limit; None if nobody listens there."""
    for family, address in targets_of(endpoint):
        try:
            with ExitStack() as on_failure:
                opened = on_failure.enter_context(socket.socket(family, socket.SOCK_STREAM))
                opened.settimeout(CONNECT_SECONDS_MAX)
                opened.connect(address)
                tune(opened)
                on_failure.pop_all()
                return opened
        except socket.gaierror:  # the name has no address of this family
            continue
        except OSError:
            break
    return None


def tune(opened: socket.socket) -> None:
    """Set the socket options that all channels use."""
    if opened.family not in (socket.AF_INET, socket.AF_INET6):
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, UNIX_SEND_BUFFER_BYTES)
        return
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", 1),
        ("TCP_KEEPALIVE", 1),  # macOS's name for TCP_KEEPIDLE
        ("TCP_KEEPINTVL", 1),
        ("TCP_KEEPCNT", SILENCE_SECONDS_MAX),
        ("TCP_USER_TIMEOUT", SILENCE_SECONDS_MAX * 1000),
    ):
        if hasattr(socket, name):
            opened.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def is_same_user(accepted: socket.socket) -> bool:
    """Whether a Unix socket's other end is a process of this user, or root's."""
    if accepted.family != getattr(socket, "AF_UNIX", None):
        return True
    size = struct.calcsize("3i")
    credentials = accepted.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, size)
    return struct.unpack("3i", credentials)[1] in (0, os.geteuid())  # the fields are pid, uid, gid


# --- Encryption -----------------------------------------------------------------------------------


def is_encrypted(family: int) -> bool:
    """Whether this host uses TLS on sockets of that address family."""
    return uses_tls() and family != getattr(socket, "AF_UNIX", None)


def may_do_without_tls(error: Exception) -> bool:
    """Whether to dial again without TLS, after a TLS handshake has failed with ``error``.

    A host without TLS just closes the connection. A refused certificate is never a reason, or the
    operator would learn of it only when plaintext is forbidden on all hosts.
    """
    return isinstance(error, ConnectionResetError | BrokenPipeError) and allows_plaintext()


def accept_encryption(accepted: socket.socket) -> Encryption | None:
    """Perform the listener's TLS handshake, if the connection needs one."""
    if not is_encrypted(accepted.family):
        return None
    if allows_plaintext() and accepted.recv(1, socket.MSG_PEEK) != _TLS_HANDSHAKE:
        return None
    encryption = Encryption()
    encryption.shake_hands(accepted)
    return encryption


def dialing_context() -> ssl.SSLContext:
    """The TLS context for opening channels, which also checks the peer's host name."""
    return _certificate().dialing


def _certificate() -> HostCertificate:
    try:
        return certificate_files().loaded
    except RayftError as error:
        raise OSError(str(error)) from error


class Encryption:
    """The TLS state of one connection. It is separate from the socket, which threads share.

    ``encrypt`` and ``decrypt`` must not run at the same time.
    """

    def __init__(self, host: str = "") -> None:
        """Set up TLS as a client of ``host``, or as the server if ``host`` is empty."""
        self._in, self._out = ssl.MemoryBIO(), ssl.MemoryBIO()
        context = dialing_context() if host else _certificate().listening
        self._tls = context.wrap_bio(
            self._in, self._out, server_side=not host, server_hostname=host or None
        )

    def shake_hands(self, opened: socket.socket) -> None:
        """Perform the TLS handshake.

        Raises ``OSError`` (with ``SSLError``) or ``HandshakeError``.
        """
        received_bytes = 0
        while True:
            try:
                self._tls.do_handshake()
                is_done = True
            except ssl.SSLWantReadError:
                is_done = False
            except ssl.SSLError:
                opened.sendall(self._out.read())  # sends the TLS alert to the peer
                raise
            if data := self._out.read():
                opened.sendall(data)
            if is_done:
                return
            data = opened.recv(RECEIVE_BYTES)
            received_bytes += len(data)
            if not data:
                raise ConnectionResetError("the other end does not speak TLS")
            if received_bytes > HANDSHAKE_BYTES_MAX:
                raise HandshakeError("the TLS handshake of the other end is too long")
            self._in.write(data)

    def encrypt(self, data: bytes) -> bytes:
        self._tls.write(data)
        return self._out.read()

    def decrypt(self, data: bytes) -> bytes:
        """Decrypt received bytes. The result is empty until a TLS record is complete."""
        self._in.write(data)
        pieces = []
        try:
            while piece := self._tls.read(RECEIVE_BYTES):
                pieces.append(piece)
        except ssl.SSLWantReadError:
            pass
        return b"".join(pieces)


# --- Connections ----------------------------------------------------------------------------------


class Connection:
    """A connected socket on which one thread receives, and any may send without blocking."""

    def __init__(self, opened: socket.socket, encryption: Encryption | None = None) -> None:
        opened.setblocking(False)
        self._socket = opened
        self._encryption = encryption
        self._lock = threading.Lock()
        self._more = threading.Condition(self._lock)  # wakes the writer thread
        self._backlog: deque[memoryview] = deque()  # data that the socket has not accepted yet
        self._backlog_bytes = 0
        self._in_bulk = False  # the last read was large, so more is likely to come
        self._writer: threading.Thread | None = None
        self._closed = False
        # A reusable buffer. ``recv`` would allocate one for each message, which is slow in a
        # fragmented heap.
        self._buffer = memoryview(bytearray(RECEIVE_BYTES))
        # Data received but not yet consumed. Some may arrive with the end of the TLS handshake.
        self._rest = encryption.decrypt(b"") if encryption is not None else b""

    def fileno(self) -> int:
        """The socket's descriptor."""
        return self._socket.fileno()

    def receive_exactly(self, size: int, silence_seconds: float | None = None) -> bytes:
        """Read ``size`` bytes. Raises ``HandshakeError`` if the peer is gone or silent."""
        data = b""
        while len(data) < size:
            piece = self.receive(silence_seconds)
            if not piece:
                raise HandshakeError("the peer has closed the connection")
            data += piece
        self._rest = data[size:]
        return data[:size]

    def receive(self, silence_seconds: float | None = None) -> bytes:
        """Wait for data and return it; b"" if the connection has ended or the wait timed out."""
        while self._rest or self._wait(select.POLLIN, silence_seconds):
            if (data := self.receive_at_once()) is not None:
                return data
        return b""

    def _wait(self, event: int, seconds: float | None) -> bool:
        """Wait until the socket is ready or has ended. Returns False if the time is up first."""
        if (descriptor := self.fileno()) < 0:
            return True
        poll = select.poll()
        poll.register(descriptor, event)
        return bool(poll.poll(None if seconds is None else seconds * 1000))

    def receive_at_once(self) -> bytes | None:
        """Like ``receive``, but return None instead of waiting."""
        if self._rest:
            data = self._rest
            self._rest = b""
            return data
        try:
            if self._in_bulk:
                data = self._socket.recv(BULK_RECEIVE_BYTES)
            else:
                data = bytes(self._buffer[: self._socket.recv_into(self._buffer)])
            self._in_bulk = len(data) >= RECEIVE_BYTES
            if not data or self._encryption is None:
                return data
            with self._lock:
                return self._encryption.decrypt(data) or None
        except BlockingIOError:
            return None
        except OSError:
            return b""

    def send(self, data: bytes) -> bool:
        """Send without blocking. Returns False if the peer is gone, or too far behind."""
        with self._lock:
            if self._closed or self._backlog_bytes > BACKLOG_BYTES_MAX:
                return False
            if self._encryption is not None:
                data = self._encryption.encrypt(data)
            sent = 0
            if not self._backlog:
                try:
                    sent = self._socket.send(data)
                except BlockingIOError:
                    pass
                except OSError:
                    self._shut()
                    return False
            if sent < len(data):
                self._put_off(memoryview(data)[sent:])
            return True

    def _put_off(self, rest: memoryview) -> None:
        """Add data to the backlog, and start or wake the writer thread. The lock must be held."""
        self._backlog.append(rest)
        self._backlog_bytes += len(rest)
        if self._writer is None:
            self._writer = threading.Thread(target=self._write, name="channel-writer", daemon=True)
            self._writer.start()
        else:
            self._more.notify()

    def _write(self) -> None:
        """Write the backlog. Data stays in it until written, so that nothing overtakes it."""
        while True:
            with self._lock:
                while not self._backlog and not self._closed:
                    self._more.wait()
                if self._closed:
                    return
                first = self._backlog[0]
            try:
                self._send_all(first)
            except OSError:
                self.close()
                return
            with self._lock:
                if self._backlog:
                    self._backlog.popleft()
                    self._backlog_bytes -= len(first)

    def _send_all(self, data: memoryview) -> None:
        while data:
            try:
                data = data[self._socket.send(data) :]
            except BlockingIOError:
                self._wait(select.POLLOUT, WRITE_POLL_SECONDS)

    def close(self) -> None:
        """Shut the connection down from any thread, which ends ``receive`` and ``send``."""
        with self._lock:
            self._shut()

    def _shut(self) -> None:
        """Shut the socket down, and discard the backlog. The lock must be held."""
        if self._closed:
            return
        self._closed = True
        self._backlog.clear()
        self._more.notify()
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def release(self) -> None:
        """Close the socket's descriptor, after ``receive`` has ended."""
        self.close()
        self._socket.close()
