"""A client's Bolt connection over a blocking socket, for the Python handle.

Requests are pipelined, and responses are read on demand: the handshake and the login are sent
together, and so are RUN and PULL. Rows are decoded only when they are read. After a failure, or
when a result is abandoned, RESET is sent at once, and its response is skipped later.

When a connection is lost, ``ConnectionLost.sent`` says whether the request may have been executed.
It is false only if nothing of the request has left this process.
"""

from __future__ import annotations

import hmac
import os
import socket
import ssl
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

from rayft.actors.base.peer_certificates import (
    PROOF_FIELD,
    certificate_proof,
    is_pinned,
    verifying_context,
)
from rayft.bolt import status as codes
from rayft.bolt.columns import COLUMNS_TAG
from rayft.bolt.framing import Deframer
from rayft.bolt.handshake import MAGIC
from rayft.bolt.hydration import packer_for
from rayft.bolt.limits import AUTHENTICATED, RESULTS
from rayft.bolt.messages import Failure, RequestTag, ResponseTag, Success
from rayft.bolt.packer import Packer
from rayft.bolt.records import encode_request, unpack_message
from rayft.bolt.versions import COLUMNS_PATCH, LISTS_PATCH, PROTOCOLS, Dialect
from rayft.client.bearer_tokens import RenewedToken, token_to_send

RECEIVED_BYTES_MAX = 256 * 1024
GREETING_SECONDS_MAX = 10.0
# A gateway may wait 13 s for a server that knows the users, and then says why nobody can log on.
LOGIN_SECONDS_MAX = 20.0
# How long to wait for an answer from a server that does not announce keep-alive messages.
ANSWER_SECONDS_MAX = 1_300.0
# A server enforces a timeout itself, and only its answer tells the outcome of a write. So that
# answer is awaited for this much longer than the timeout.
GRACE_SECONDS = 0.5
_WAIT_SECONDS_MIN = 0.001  # a socket with a timeout of 0 would not block at all


# The Bolt versions offered in the handshake, newest first: 6.1 and 6.0, 5.8 to 5.6, 5.4 to 5.1. All
# of them have LOGON.
_OFFERED = bytes((0, 1, 1, 6, 0, 2, 8, 5, 0, 3, 4, 5, 0, 0, 0, 0))
_HEAD_BYTES = 2  # a message's marker and tag
_TOO_LARGE = (
    "The query and its parameters have {:,} bytes, which exceeds the limit of "
    f"{AUTHENTICATED.message_bytes_max:,} bytes for one message. Nothing was done. Send the data "
    "in smaller batches, as write() and import_nodes() do."
)
_PACKER = Packer()
_pack = _PACKER.pack
_AGENT = f"rayft-python/1 Python/{sys.version_info.major}.{sys.version_info.minor}"

_GREETING = {
    "user_agent": _AGENT,
    "bolt_agent": {"product": _AGENT},
    "patch_bolt": [COLUMNS_PATCH, LISTS_PATCH],  # Neo4j ignores them
}
_HELLO = encode_request(RequestTag.HELLO, _pack(_GREETING))
_HELLO_ASKING_PROOF = encode_request(RequestTag.HELLO, _pack({**_GREETING, PROOF_FIELD: True}))
_UNKNOWN_CERTIFICATE = (
    "the server's certificate is not the one that this handle knows, and the server cannot prove "
    "that it is the same gateway. If it has restarted, connect again"
)
_RESET = encode_request(RequestTag.RESET)
_GOODBYE = encode_request(RequestTag.GOODBYE)
_COMMIT, _ROLLBACK = encode_request(RequestTag.COMMIT), encode_request(RequestTag.ROLLBACK)


class ConnectionLost(Exception):
    """The connection failed or broke. With ``sent``, a request may have been executed."""

    def __init__(self, reason: str, *, sent: bool, is_final: bool = False) -> None:
        super().__init__(reason)
        self.is_final = is_final  # whether there is no point in trying another connection
        self.sent = sent


class NotBolt(ConnectionLost):
    """The server at an address does not speak Bolt."""


class Overdue(ConnectionLost):
    """The caller's deadline has passed, and the server has not answered."""

    def __init__(self, endpoint: Endpoint) -> None:
        super().__init__(f"no answer from {endpoint}", sent=True, is_final=True)


class Refused(Exception):
    """The server answered a request with FAILURE; this carries its code and message."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.code = failure.code
        self.message = failure.message


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address of one gateway, with the credentials and the encryption to use for it."""

    host: str  # a host name or IP address; if ``port`` is 0, the path of a Unix socket
    port: int = 0
    token: Mapping[str, str] = field(
        default_factory=lambda: {"scheme": "none"}, repr=False, hash=False
    )
    # "" means no encryption, "verified" needs a valid certificate, and "trusted" accepts any.
    # Another value is the gateway's certificate in PEM. ``BoltConnection`` checks it, not ``open``.
    encryption: str = ""

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else self.host

    def open(self, seconds: float) -> socket.socket:
        """Connect a socket to the gateway within ``seconds``. Raises ``OSError``."""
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
        if self.encryption == "verified":
            return verifying_context()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context


class BoltConnection:
    """A connection that has logged on. One thread uses it at a time.

    Raises:
        ConnectionLost: the server cannot be reached, or does not speak Bolt (``NotBolt``).
        Refused: the server rejected the login.
    """

    def __init__(
        self, endpoint: Endpoint, seconds: float = GREETING_SECONDS_MAX, due_at: float = inf
    ) -> None:
        """Connect and log on.

        ``seconds`` limits each step, and the deadline ``due_at`` the total.
        """
        seconds = min(seconds, max(due_at - time.monotonic(), 0.0) + GRACE_SECONDS)
        self.endpoint = endpoint
        self.process = os.getpid()
        self._bodies: deque[bytes] = deque()
        self._deframer = Deframer(RESULTS.message_bytes_max)
        self._skipped = 0  # the number of outstanding answers to discard
        # Called before the next request is sent, to receive the rows that are still outstanding.
        self.before_sending: Callable[[], None] | None = None
        self.lost = False
        self.due_at = due_at  # the deadline of the current query or transaction
        self.grace_seconds = GRACE_SECONDS
        self.user = 0  # the id of the thread that took this connection from the pool, or 0
        self._renews = False  # whether the login used a renewable token
        token, self._replaced_at = token_to_send(endpoint.token)
        try:
            self._socket = endpoint.open(seconds)
        except OSError as error:
            self.lost = True
            raise ConnectionLost(_reason(error), sent=False) from error
        try:
            self._greet(token, seconds)
        except BaseException:
            self.abort()
            raise
        self.due_at = inf

    def _greet(self, token: dict[str, str], seconds: float) -> None:
        """Negotiate the Bolt version, and log on with HELLO and LOGON."""
        logon = encode_request(RequestTag.LOGON, _pack(token))
        self._socket.settimeout(seconds)
        try:
            expected_proof = self._expected_proof()
            greeting = _HELLO_ASKING_PROOF if expected_proof else _HELLO + logon
            self._socket.sendall(MAGIC + _OFFERED + greeting)
            version = b""
            while len(version) < 4 and (data := self._timed(self._socket.recv, 4 - len(version))):
                version += data
        except OSError as error:
            raise ConnectionLost(_reason(error), sent=False) from error
        protocol = PROTOCOLS.get((version[3], version[2])) if len(version) == 4 else None
        if protocol is None or version[:2] != b"\0\0":
            raise NotBolt("no Bolt server answers there", sent=False)
        self.dialect: Dialect = protocol.dialect
        if token.get("scheme") == "basic":  # a busy server can take seconds to hash a password
            self._socket.settimeout(max(seconds, LOGIN_SECONDS_MAX))
        hello = self.succeeded()
        if expected_proof:
            proof = hello.get(PROOF_FIELD)
            if not isinstance(proof, bytes) or not hmac.compare_digest(proof, expected_proof):
                raise ConnectionLost(_UNKNOWN_CERTIFICATE, sent=False)
            self._send(logon)
        hints = hello.get("hints", {})
        self.is_rayft: bool = COLUMNS_PATCH in hello.get("patch_bolt", ())
        self.succeeded()
        self._renews = isinstance(self.endpoint.token, RenewedToken)
        self._socket.settimeout(hints.get("connection.recv_timeout_seconds", ANSWER_SECONDS_MAX))

    def _expected_proof(self) -> bytes:
        """Return the proof that the server must send before it gets this client's secret.

        It is empty if the server's certificate is trusted already, or the connection has no TLS.
        """
        encryption = self.endpoint.encryption
        if encryption in ("verified", "trusted") or not isinstance(self._socket, ssl.SSLSocket):
            return b""
        presented = self._socket.getpeercert(binary_form=True) or b""
        if is_pinned(presented, encryption):
            return b""
        return certificate_proof(self.endpoint.token["credentials"], presented)

    # ----------------------------------------------------------------- requests

    def run(
        self, query: str, parameters: bytes, extra: dict[str, Any], count: int, qid: int = -1
    ) -> None:
        """Send RUN, and PULL for the first ``count`` rows (-1: all). Two answers follow.

        Raises ``Refused``, and sends nothing, if the message exceeds the server's size limit.
        """
        text = _pack(query)
        fields = packer_for(self.dialect).pack(extra)
        size = _HEAD_BYTES + len(text) + len(parameters) + len(fields)
        if size > AUTHENTICATED.message_bytes_max and self.is_rayft:
            raise Refused(Failure(codes.REQUEST_INVALID, _TOO_LARGE.format(size)))
        self._send(encode_request(RequestTag.RUN, text, parameters, fields, then=_pull(count, qid)))

    def pull(self, count: int, qid: int) -> None:
        """Send PULL for more rows of a result. One answer follows."""
        self._send(_pull(count, qid))

    def discard(self, qid: int) -> None:
        """Send DISCARD for the rest of a result. One answer follows."""
        self._send(encode_request(RequestTag.DISCARD, _pack({"n": -1, "qid": qid})))

    def begin(self, extra: dict[str, Any]) -> None:
        self._send(encode_request(RequestTag.BEGIN, packer_for(self.dialect).pack(extra)))

    def commit(self) -> None:
        self._send(_COMMIT)

    def rollback(self) -> None:
        self._send(_ROLLBACK)

    def route(self, context: Mapping[str, str]) -> dict[str, Any]:
        """Send ROUTE with a routing context, and return the reply with the routing table."""
        self._send(encode_request(RequestTag.ROUTE, _pack(dict(context)), _pack([]), _pack({})))
        try:
            return self.succeeded()
        except Refused:
            self.reset()
            raise

    def reset(self, answers: int = 0) -> None:
        """Send RESET, and arrange to skip its answer and ``answers`` outstanding earlier ones."""
        self.before_sending = None
        try:
            self._send(_RESET)
        except ConnectionLost:
            return
        self._skipped += answers + 1

    def close(self) -> None:
        """Send GOODBYE if the connection still works, and close it."""
        if not self.lost and self.process == os.getpid():
            with suppress(OSError):
                self._socket.sendall(_GOODBYE)
        self.abort()

    def hang_up(self) -> None:
        """Close the sending side. The gateway cancels the request, then closes its side."""
        self.lost = True
        with suppress(OSError):
            # Bypass ``SSLSocket.shutdown``, which would also stop decrypting incoming data.
            socket.socket.shutdown(self._socket, socket.SHUT_WR)

    def end(self, seconds: float) -> bool:
        """Hang up and close. Returns whether the gateway has closed its side within ``seconds``."""
        self.hang_up()
        deadline = time.monotonic() + seconds
        try:
            while (left := deadline - time.monotonic()) > 0:
                self._socket.settimeout(left)
                if not self._socket.recv(RECEIVED_BYTES_MAX):
                    return True
        except OSError as error:
            return isinstance(error, ConnectionResetError)
        finally:
            self.abort()
        return False

    def limit_waiting(self, seconds: float) -> None:
        """Treat the connection as lost after ``seconds`` of silence, from now on."""
        self.due_at = inf
        with suppress(OSError):  # the socket is closed already
            self._socket.settimeout(max(seconds, _WAIT_SECONDS_MIN))

    def abort(self) -> None:
        """Close the socket at once, which wakes a thread that is reading from it."""
        self.lost = True
        if self.process == os.getpid():  # after a fork, the parent still uses the connection
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    @property
    def descriptor(self) -> int:
        """The socket's file descriptor; -1 once it is closed."""
        return self._socket.fileno()

    @property
    def is_stale(self) -> bool:
        """Whether an idle connection is unusable: closed, inherited by a fork, or expiring."""
        if self.lost or self.process != os.getpid() or time.time() >= self._replaced_at:
            return True
        timeout = self._socket.gettimeout()
        try:
            self._socket.setblocking(False)
            data = self._socket.recv(RECEIVED_BYTES_MAX)
        except BlockingIOError, ssl.SSLWantReadError:
            return False
        except OSError:
            return True
        finally:
            self._socket.settimeout(timeout)
        self._bodies.extend(self._deframer.receive(data))
        return not data

    def _check_process(self) -> None:
        """Keep a forked child from ending its parent's transaction, or taking its rows."""
        if self.process != os.getpid():
            self.abort()
            raise ConnectionLost(
                "the connection belongs to the parent process, and cannot be used after a fork",
                sent=False,
            )

    def _send(self, data: bytes) -> None:
        if self.before_sending is not None:
            self.before_sending()
        if self.lost:
            raise ConnectionLost("the connection was closed", sent=False)
        self._check_process()
        try:
            if self.due_at == inf:
                self._socket.sendall(data)
            else:
                rest = memoryview(data)
                while rest:
                    rest = rest[self._watched(self._socket.send, rest) :]
        except OSError as error:
            self.lost = True
            raise ConnectionLost(_reason(error), sent=True) from error

    def _watched[T](self, call: Callable[[Any], T], argument: Any) -> T:
        """Call the socket's ``send`` or ``recv`` after the login. A subclass may give up sooner."""
        return self._timed(call, argument)

    def _timed[T](self, call: Callable[[Any], T], argument: Any) -> T:
        """Call ``send`` or ``recv``. Raises ``Overdue`` after silence past ``due_at``."""
        if self.due_at == inf:
            return call(argument)
        usual = self._socket.gettimeout()
        seconds = max(self.due_at - time.monotonic(), 0.0) + self.grace_seconds
        if seconds > (usual or inf):
            return call(argument)
        self._socket.settimeout(max(seconds, _WAIT_SECONDS_MIN))
        try:
            return call(argument)
        except TimeoutError as error:
            self.lost = True
            raise Overdue(self.endpoint) from error
        finally:
            with suppress(OSError):  # another thread has closed the socket
                self._socket.settimeout(usual)

    # ----------------------------------------------------------------- answers

    def succeeded(self) -> dict[str, Any]:
        """Receive the next answer and return its metadata.

        Raises ``Refused`` or ``ConnectionLost``.
        """
        return self.answer(self.next_message())

    def answer(self, body: bytes) -> dict[str, Any]:
        """Decode a SUCCESS message to its metadata.

        Raises ``Refused`` or ``ConnectionLost`` for any other message.
        """
        message = unpack_message(body, self.dialect)
        if isinstance(message, Success):
            return message.metadata
        if isinstance(message, Failure):
            # The token expired before we renewed it, so the local clock is behind.
            if self._renews and message.code == codes.TOKEN_EXPIRED:
                self.abort()
                raise ConnectionLost("the connection's login token has expired", sent=False)
            raise Refused(message)
        raise ConnectionLost(f"an unexpected {type(message).__name__} was received", sent=True)

    def next_message(self) -> bytes:
        """Receive the next message, after skipping the answers that nobody waits for."""
        while self._skipped:
            if not has_rows(self._next_body()):
                self._skipped -= 1
        return self._next_body()

    def rows_at_hand(self, limit: int) -> list[bytes]:
        """Take up to ``limit`` RECORD messages that are already buffered, without blocking."""
        rows: list[bytes] = []
        bodies = self._bodies
        while bodies and len(rows) < limit and bodies[0][1] == ResponseTag.RECORD:
            rows.append(bodies.popleft())
        return rows

    def _next_body(self) -> bytes:
        while not self._bodies:
            self._check_process()
            try:
                data = self._watched(self._socket.recv, RECEIVED_BYTES_MAX)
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
    """Whether a message is COLUMNS, which holds rows in columnar form (``bolt/columns.py``)."""
    return body[1] == COLUMNS_TAG


def _pull(count: int, qid: int) -> bytes:
    if qid < 0:
        return _PULL_ALL if count < 0 else encode_request(RequestTag.PULL, _pack({"n": count}))
    return encode_request(RequestTag.PULL, _pack({"n": count, "qid": qid}))


_PULL_ALL = encode_request(RequestTag.PULL, _pack({"n": -1}))


def _reason(error: OSError) -> str:
    if isinstance(error, TimeoutError):
        return "the request timed out"
    return error.strerror or str(error) or type(error).__name__
