"""Bolt's message framing: splits messages into chunks, and reassembles them.

A message travels as chunks, each a 16-bit length followed by that number of bytes, and ends with a
chunk of length zero. A zero chunk where no message has begun is a NOOP, sent to keep a connection
alive. One chunk never holds parts of two messages.

Memory is allocated only for bytes that have arrived, never for a length that a peer declares. The
size of a message is checked against the limit when a chunk's header is read, before its body is
accepted.

Source: https://neo4j.com/docs/bolt/current/bolt/message/#chunking.
"""

from collections.abc import Sequence
from struct import Struct

from rayft.bolt.errors import RemoteProtocolError

CHUNK_BYTES_MAX = 0xFFFF
_END = b"\x00\x00"
# Received pieces of at least this size are kept as views until their message is complete. Smaller
# ones are copied, so that tiny chunks cannot multiply a message's memory.
_VIEW_BYTES_MIN = 16 * 1024
_read_size = Struct(">H").unpack_from


def frame(message: bytes) -> bytes:
    """Frame a message: split it into chunks of at most 65,535 bytes, and add the end marker."""
    size = len(message)
    if size <= CHUNK_BYTES_MAX:
        return size.to_bytes(2, "big") + message + _END
    return b"".join(framed_pieces([message]))


def framed_pieces(parts: Sequence[bytes]) -> list[bytes | memoryview]:
    """Frame the message that consists of ``parts``, without a copy. The caller joins the pieces."""
    left = sum(map(len, parts))
    if left <= CHUNK_BYTES_MAX:
        return [left.to_bytes(2, "big"), *parts, _END]
    pieces: list[bytes | memoryview] = []
    room = 0  # the free bytes in the current chunk
    for part in parts:
        rest = memoryview(part)
        while rest:
            if not room:
                room = min(left, CHUNK_BYTES_MAX)
                left -= room
                pieces.append(room.to_bytes(2, "big"))
            pieces.append(piece := rest[:room])
            rest = rest[room:]
            room = room - len(piece)
    return [*pieces, _END]


class Deframer:
    """Reassembles messages from chunks. ``message_bytes_max`` may be changed between calls.

    A violation stops the deframer for good and is kept in ``failure``; the messages before it are
    still handed out, so that their answers go out before the connection is closed.
    """

    __slots__ = ("_header", "_missing", "_pieces", "_size", "failure", "message_bytes_max")

    def __init__(self, message_bytes_max: int) -> None:
        self.message_bytes_max = message_bytes_max
        self.failure: RemoteProtocolError | None = None
        self._header = b""  # the first byte of a chunk's size, until the second one arrives
        self._missing = 0  # the bytes that the current chunk still lacks
        # The bytes of an incomplete message, and their number.
        self._pieces: list[bytearray | memoryview] = []
        self._size = 0

    @property
    def mid_message(self) -> bool:
        """Whether bytes of an unfinished message are held."""
        return bool(self._header or self._missing or self._pieces)

    def receive(self, data: bytes) -> list[bytes]:
        """Consume received bytes, and return the messages that are now complete, in order."""
        messages: list[bytes] = []
        if self.failure is not None:
            return messages
        if self._header:
            data = self._header + data
            self._header = b""
        data, partial, at, end = bytes(data), self._pieces, 0, len(data)
        if self._missing:
            at = min(self._missing, end)
            self._keep(memoryview(data)[:at])
            self._missing -= at
        may_exceed = self.message_bytes_max < CHUNK_BYTES_MAX
        while (start := at + 2) <= end:
            (size,) = _read_size(data, at)
            stop = start + size
            if (may_exceed or partial) and self._size + size > self.message_bytes_max:
                self._fail(self._size + size)
                return messages
            if size and not partial and data.startswith(_END, stop):  # a message of one chunk
                messages.append(data[start:stop])
                stop += 2
            elif size:
                self._keep(memoryview(data)[start:stop])
                self._missing = max(stop - end, 0)
            elif partial:
                messages.append(b"".join(partial))
                partial.clear()
                self._size = 0
            at = stop
        if at < end:
            self._header = data[at:]
        return messages

    def _keep(self, piece: memoryview) -> None:
        self._size += len(piece)
        if len(piece) >= _VIEW_BYTES_MIN:
            self._pieces.append(piece)
        elif self._pieces and isinstance(last := self._pieces[-1], bytearray):
            last.extend(piece)
        else:
            self._pieces.append(bytearray(piece))

    def _fail(self, size: int) -> None:
        self.failure = RemoteProtocolError(
            f"a message of at least {size} bytes exceeds the limit of "
            f"{self.message_bytes_max} bytes: send the work in smaller batches "
            "(before authentication the limit is lower)"
        )
        self._pieces.clear()
