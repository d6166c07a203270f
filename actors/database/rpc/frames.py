"""The wire format of a channel: a handshake, then frames. Nothing here does I/O.

The end that connects (*dialer*) and the end that listens know the same secret, which came to the
dialer with the listener's ``Introduction``, through Ray. Neither sends it:

    dialer    ``Greeting``: magic 8 | kind u8 | sender u64 | stream u64 | nonce 32 bytes
    listener  nonce 32 bytes | HMAC-SHA256 of both, by the secret
    dialer    HMAC-SHA256 of both, by the secret

Each end is thus authenticated before its data is parsed, and a proof is valid for only one
connection. Frames follow:

    length u32 of what follows | kind u8 | number u64 | acknowledged u64 | message

``number`` and ``acknowledged`` are those of ``message_order.py``. Frames of an unknown kind are
skipped: a later version may send them.
"""

import hmac
import secrets
import struct
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum

from msgspec import Struct

SECRET_BYTES = 32
_MAGIC = b"rayft\0\0\1"
_NONCE_BYTES = 32
_PROOF_BYTES = 32
_GREETING = struct.Struct(f"<8sBQQ{_NONCE_BYTES}s")
GREETING_BYTES = _GREETING.size
ANSWER_BYTES = _NONCE_BYTES + _PROOF_BYTES
CONFIRMATION_BYTES = _PROOF_BYTES

_HEAD = struct.Struct("<IBQQ")
_AFTER_LENGTH = _HEAD.size - 4
# Larger than any valid message, such as a transaction's parameters or a batch of log entries.
FRAME_BYTES_MAX = 1 << 30


class HandshakeError(Exception):
    """The peer is not an actor of this cluster."""


class CallerKind(IntEnum):
    """The kind of actor that opens a channel."""

    SERVER = 1
    GATEWAY = 2
    BRIDGE = 3  # an actor of another Ray cluster: see ``bridge.py``, also for its secret
    READER = 4  # a reader of the listening server; the sender is its reader number


class FrameKind(IntEnum):
    """The type of a frame's payload."""

    PEER = 1  # one server's messages to another, as in ``ServerActor.deliver``
    REQUESTS = 2  # a gateway's requests, as in ``ServerActor.submit``
    REPLIES = 3  # to a gateway, as in ``GatewayActor.deliver``
    ACKNOWLEDGEMENT = 4  # has no payload, only the numbers in the header
    CALL = 5  # a call to an actor of another Ray cluster; the frame's number identifies the call
    RESULT = 6  # the result of a bridged call
    READER = 7  # between a server and its reader, in either direction (``readers/messages.py``)


class Greeting(Struct, frozen=True):
    """The first handshake message on a channel, which the connecting side sends."""

    caller: CallerKind
    sender: int  # a server's id, or a gateway's key
    stream: int  # a gateway's stream id; see ``message_order.OrderedSender``, and ``of_bridge``
    nonce: bytes

    @staticmethod
    def new(caller: CallerKind, sender: int, stream: int = 0) -> Greeting:
        return Greeting(caller, sender, stream, secrets.token_bytes(_NONCE_BYTES))

    @staticmethod
    def of_bridge(secret: bytes) -> Greeting:
        """A greeting whose ``stream`` tells a listener with several secrets which one to prove."""
        nonce = secrets.token_bytes(_NONCE_BYTES)
        return Greeting(CallerKind.BRIDGE, 0, _hint(secret, nonce), nonce)

    def choose(self, accepted: Sequence[bytes]) -> bytes:
        """The secret that the dialer has hinted at, or else the last one."""
        return next(filter(self.hints_at, accepted), accepted[-1])

    def hints_at(self, secret: bytes) -> bool:
        """Whether the dialer of a bridge claims to know this secret."""
        return _hint(secret, self.nonce) == self.stream

    def encode(self) -> bytes:
        return _GREETING.pack(_MAGIC, self.caller, self.sender, self.stream, self.nonce)

    @staticmethod
    def decode(data: bytes) -> Greeting:
        """Decode a greeting. Raises ``HandshakeError`` if it is not one."""
        magic, caller, sender, stream, nonce = _GREETING.unpack(data)
        if magic != _MAGIC or caller not in set(CallerKind):
            raise HandshakeError("the peer did not send a valid handshake")
        return Greeting(CallerKind(caller), sender, stream, nonce)

    def answer(self, secret: bytes) -> bytes:
        """Make the listener's answer to this greeting: a nonce and its proof of the secret."""
        nonce = secrets.token_bytes(_NONCE_BYTES)
        return nonce + self._proof(secret, b"listener", nonce)

    def confirm(self, secret: bytes, answer: bytes) -> bytes:
        """Verify the listener's answer, and return the dialer's proof.

        Raises ``HandshakeError``.
        """
        nonce = answer[:_NONCE_BYTES]
        proof = answer[_NONCE_BYTES:]
        if not hmac.compare_digest(proof, self._proof(secret, b"listener", nonce)):
            raise HandshakeError(
                "authentication failed: the listening peer does not know the server's secret"
            )
        return self._proof(secret, b"dialer", nonce)

    def check(self, secret: bytes, answer: bytes, confirmation: bytes) -> None:
        """Verify the dialer's proof of the secret. Raises ``HandshakeError``."""
        expected = self._proof(secret, b"dialer", answer[:_NONCE_BYTES])
        if not hmac.compare_digest(confirmation, expected):
            raise HandshakeError(
                "authentication failed: the connecting peer does not know this server's secret"
            )

    def _proof(self, secret: bytes, role: bytes, nonce: bytes) -> bytes:
        return hmac.digest(secret, role + self.encode() + nonce, "sha256")


def _hint(secret: bytes, nonce: bytes) -> int:
    return int.from_bytes(hmac.digest(secret, b"hint" + nonce, "sha256")[:8], "little")


class ChannelFrame(Struct):
    """A message with its sequence number, and the number that it acknowledges."""

    kind: int
    number: int
    acknowledged: int
    message: bytes


def encode_frame(kind: FrameKind, number: int, acknowledged: int, message: bytes = b"") -> bytes:
    return _HEAD.pack(_AFTER_LENGTH + len(message), kind, number, acknowledged) + message


class FrameReader:
    """Splits a received byte stream into frames."""

    def __init__(self) -> None:
        self._data = bytearray()

    def feed(self, data: bytes) -> Iterable[ChannelFrame]:
        """Take received bytes, and return the complete frames. Raises ``ValueError`` on garbage."""
        # The data is nearly always exactly one frame.
        if not self._data and len(data) >= _HEAD.size:
            length, kind, number, acknowledged = _HEAD.unpack_from(data)
            if len(data) == 4 + length:
                return (ChannelFrame(kind, number, acknowledged, data[_HEAD.size :]),)
        return self._cut(data)

    def _cut(self, data: bytes) -> Iterator[ChannelFrame]:
        buffer = self._data
        buffer += data
        offset = 0
        try:
            while len(buffer) - offset >= _HEAD.size:
                length, kind, number, acknowledged = _HEAD.unpack_from(buffer, offset)
                if not _AFTER_LENGTH <= length <= FRAME_BYTES_MAX:
                    raise ValueError(f"a frame has an invalid length of {length} bytes")
                end = offset + 4 + length
                if len(buffer) < end:
                    break
                message = bytes(memoryview(buffer)[offset + _HEAD.size : end])
                offset = end
                yield ChannelFrame(kind, number, acknowledged, message)
        finally:
            del buffer[:offset]
