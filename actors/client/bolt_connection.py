"""A client's Bolt connection over a blocking socket, for the Python handle.

Requests go out as soon as they are known, answers are read when somebody wants them: greeting,
login and the first query travel together, and so do a query and the request for its rows. Rows stay
bytes until they are read. After a failure, or when a result is given up, a RESET is sent at once
and its answer is skipped before the next request's.

What may have been done is told by the connection's end: ``ConnectionLost.sent`` is false only if
nothing of the request has left this process.
"""

from __future__ import annotations

import os
import socket
import ssl
import sys
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from rayft.bolt.columns import COLUMNS_TAG
from rayft.bolt.framing import Deframer
from rayft.bolt.handshake import MAGIC
from rayft.bolt.limits import RESULTS
from rayft.bolt.messages import Failure, RequestTag, ResponseTag, Success
from rayft.bolt.packer import Packer
from rayft.bolt.records import encode_request, unpack_message
from rayft.bolt.versions import COLUMNS_PATCH, PROTOCOLS, Dialect

__all__ = ["BoltConnection", "ConnectionLost", "Endpoint", "NotBolt", "Refused"]

RECEIVED_BYTES_MAX = 256 * 1024
GREETING_SECONDS_MAX = 10.0
# What a server that says nothing about keep-alive messages may take for an answer.
ANSWER_SECONDS_MAX = 1_300.0

# Newest first: 6.1 and 6.0, 5.8 to 5.6, 5.4 to 5.1 (which have LOGON).
_OFFERED = bytes((0, 1, 1, 6, 0, 2, 8, 5, 0, 3, 4, 5, 0, 0, 0, 0))
_PACKER = Packer()
_pack = _PACKER.pack
_AGENT = f"rayft-python/1 Python/{sys.version_info.major}.{sys.version_info.minor}"

_HELLO = encode_request(
    RequestTag.HELLO,
    _pack(
        {
            "user_agent": _AGENT,
            "bolt_agent": {"product": _AGENT},
            "patch_bolt": [COLUMNS_PATCH],  # older gateways, and Neo4j, look over it
        }
    ),
)
_RESET = encode_request(RequestTag.RESET)
_GOODBYE = encode_request(RequestTag.GOODBYE)
_ROUTE = encode_request(RequestTag.ROUTE, _pack({}), _pack([]), _pack({}))
_COMMIT, _ROLLBACK = encode_request(RequestTag.COMMIT), encode_request(RequestTag.ROLLBACK)


class ConnectionLost(Exception):
    """There is no connection, or none any more. ``sent``: a request may have been carried out."""

    def __init__(self, reason: str, *, sent: bool) -> None:
        super().__init__(reason)
        self.sent = sent


class NotBolt(ConnectionLost):
    """Something else answers at that address."""


class Refused(Exception):
    """A request failed: the server's code and message."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.code = failure.code
        self.message = failure.message


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One gateway, and how to get in there."""

    host: str  # or the path of a Unix socket, if ``port`` is 0
    port: int = 0
    token: Mapping[str, str] = field(
        default_factory=lambda: {"scheme": "none"}, repr=False, hash=False
    )
    # "": no encryption; "verified", "trusted" (whatever certificate it shows), or that one in PEM.
    encryption: str = ""

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else self.host

    def open(self, seconds: float) -> socket.socket:
        """A connected socket. Raises ``OSError``."""
        if not self.port:
            connected = socket.socket(socket.AF_UNIX)
            connected.settimeout(seconds)
            try:
                connected.connect(self.host)
            except OSError:
                connected.close()
                raise
            return connected
        connected = socket.create_connection((self.host, self.port), timeout=seconds)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if not self.encryption:
            return connected
        return self._context().wrap_socket(connected, server_hostname=self.host)

    def _context(self) -> ssl.SSLContext:
        context = ssl.create_default_context()
        if self.encryption == "verified":
            return context
        context.check_hostname = False
        if self.encryption == "trusted":
            context.verify_mode = ssl.CERT_NONE
        else:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            context.load_verify_locations(cadata=self.encryption)
        return context


class BoltConnection:
    """A connection that has logged on. One thread uses it at a time.

    Raises:
        ConnectionLost: the server cannot be reached, or is none (``NotBolt``).
        Refused: it lets nobody in like that.
    """

    def __init__(self, endpoint: Endpoint, seconds: float = GREETING_SECONDS_MAX) -> None:
        self.endpoint = endpoint
        self.process = os.getpid()
        self._bodies: deque[bytes] = deque()
        self._deframer = Deframer(RESULTS.message_bytes_max)
        self._skipped = 0  # answers that nobody waits for
        self.before_sending: Callable[[], None] | None = None  # receives what was asked for earlier
        self.lost = False
        try:
            self._socket = endpoint.open(seconds)
        except OSError as error:
            self.lost = True
            raise ConnectionLost(_reason(error), sent=False) from error
        try:
            self._greet(seconds)
        except BaseException:
            self.abort()
            raise

    def _greet(self, seconds: float) -> None:
        logon = encode_request(RequestTag.LOGON, _pack(dict(self.endpoint.token)))
        self._socket.settimeout(seconds)
        try:
            self._socket.sendall(MAGIC + _OFFERED + _HELLO + logon)
            version = b""
            while len(version) < 4 and (data := self._socket.recv(4 - len(version))):
                version += data
        except OSError as error:
            raise ConnectionLost(_reason(error), sent=False) from error
        protocol = PROTOCOLS.get((version[3], version[2])) if len(version) == 4 else None
        if protocol is None or version[:2] != b"\0\0":
            raise NotBolt("no Bolt server answers there", sent=False)
        self.dialect: Dialect = protocol.dialect
        hello = self.succeeded()
        hints = hello.get("hints", {})
        self.is_rayft = COLUMNS_PATCH in hello.get("patch_bolt", ())
        self.succeeded()
        self._socket.settimeout(hints.get("connection.recv_timeout_seconds", ANSWER_SECONDS_MAX))

    # ----------------------------------------------------------------- requests

    def run(
        self, query: str, parameters: bytes, extra: dict[str, Any], count: int, qid: int = -1
    ) -> None:
        """Ask for a query and its first ``count`` rows (-1: all); two answers follow."""
        run = encode_request(RequestTag.RUN, _pack(query), parameters, _pack(extra))
        self._send(run + _pull(count, qid))

    def pull(self, count: int, qid: int) -> None:
        """Ask for more rows; one answer follows."""
        self._send(_pull(count, qid))

    def discard(self, qid: int) -> None:
        """Leave the rest of a result; one answer follows."""
        self._send(encode_request(RequestTag.DISCARD, _pack({"n": -1, "qid": qid})))

    def begin(self, extra: dict[str, Any]) -> None:
        self._send(encode_request(RequestTag.BEGIN, _pack(extra)))

    def commit(self) -> None:
        self._send(_COMMIT)

    def rollback(self) -> None:
        self._send(_ROLLBACK)

    def route(self) -> dict[str, Any]:
        """The routing table."""
        self._send(_ROUTE)
        try:
            return self.succeeded()
        except Refused:
            self.reset()
            raise

    def reset(self, answers: int = 0) -> None:
        """Give up all that is open; ``answers`` to earlier requests are still to come."""
        self.before_sending = None
        try:
            self._send(_RESET)
        except ConnectionLost:
            return
        self._skipped += answers + 1

    def close(self) -> None:
        """Say good-bye, if there is anybody."""
        if not self.lost and self.process == os.getpid():
            try:
                self._socket.sendall(_GOODBYE)
            except OSError:
                pass
        self.abort()

    def abort(self) -> None:
        """End the connection at once; whoever reads from it hears of it."""
        self.lost = True
        try:
            if self.process == os.getpid():  # else it is the parent's, which goes on with it
                self._socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
        self._socket.close()

    @property
    def is_stale(self) -> bool:
        """Whether the server has closed it while nobody looked."""
        if self.lost or self.process != os.getpid():
            return True
        timeout = self._socket.gettimeout()
        try:
            self._socket.setblocking(False)
            data = self._socket.recv(RECEIVED_BYTES_MAX)
        except (BlockingIOError, ssl.SSLWantReadError):
            return False
        except OSError:
            return True
        finally:
            self._socket.settimeout(timeout)
        self._bodies.extend(self._deframer.receive(data))
        return not data

    def _send(self, data: bytes) -> None:
        if self.before_sending is not None:
            self.before_sending()
        if self.lost:
            raise ConnectionLost("the connection was closed", sent=False)
        try:
            self._socket.sendall(data)
        except OSError as error:
            self.lost = True
            raise ConnectionLost(_reason(error), sent=True) from error

    # ----------------------------------------------------------------- answers

    def succeeded(self) -> dict[str, Any]:
        """The metadata of the next answer. Raises ``Refused`` or ``ConnectionLost``."""
        return self.answer(self.next_message())

    def answer(self, body: bytes) -> dict[str, Any]:
        """The same of a message that has been read, and that is no row."""
        message = unpack_message(body, self.dialect)
        if isinstance(message, Success):
            return message.metadata
        if isinstance(message, Failure):
            raise Refused(message)
        raise ConnectionLost(f"an unexpected {type(message).__name__} was received", sent=True)

    def next_message(self) -> bytes:
        """The next message to somebody who waits for it; see ``has_rows``."""
        while self._skipped:
            if not has_rows(self._next_body()):
                self._skipped -= 1
        return self._next_body()

    def rows_at_hand(self, limit: int) -> list[bytes]:
        """RECORD messages that have been received already."""
        rows: list[bytes] = []
        bodies = self._bodies
        while bodies and len(rows) < limit and bodies[0][1] == ResponseTag.RECORD:
            rows.append(bodies.popleft())
        return rows

    def _next_body(self) -> bytes:
        while not self._bodies:
            try:
                data = self._socket.recv(RECEIVED_BYTES_MAX)
            except OSError as error:
                self.lost = True
                raise ConnectionLost(_reason(error), sent=True) from error
            if not data:
                self.lost = True
                raise ConnectionLost("the server closed the connection", sent=True)
            self._bodies.extend(self._deframer.receive(data))
            if self._deframer.failure is not None:
                self.lost = True
                raise ConnectionLost(str(self._deframer.failure), sent=True)
        return self._bodies.popleft()


def has_rows(body: bytes) -> bool:
    """Whether a message is a RECORD, or COLUMNS."""
    return body[1] == ResponseTag.RECORD or is_columns(body)


def is_columns(body: bytes) -> bool:
    """Whether a message has its rows by columns (``bolt/columns.py``)."""
    return body[1] == COLUMNS_TAG


def _pull(count: int, qid: int) -> bytes:
    if qid < 0:
        return _PULL_ALL if count < 0 else encode_request(RequestTag.PULL, _pack({"n": count}))
    return encode_request(RequestTag.PULL, _pack({"n": count, "qid": qid}))


_PULL_ALL = encode_request(RequestTag.PULL, _pack({"n": -1}))


def _reason(error: OSError) -> str:
    if isinstance(error, TimeoutError):
        return "no answer in time"
    return error.strerror or str(error) or type(error).__name__
