"""Chunks and messages.

A message travels as chunks, each a 16-bit length and as many bytes, and ends with a chunk of length
zero. A zero chunk where no message has begun is a NOOP, sent to keep a connection alive. One
chunk never holds parts of two messages.

Bytes are kept only as they arrive: a length that a peer declares reserves nothing. The size of
a message is checked against the limit when a chunk's header is read, before its body is accepted.

Source: https://neo4j.com/docs/bolt/current/bolt/message/#chunking.
"""

from __future__ import annotations

from struct import Struct

from rayft.bolt.errors import RemoteProtocolError

__all__ = ["CHUNK_BYTES_MAX", "Deframer", "frame"]

CHUNK_BYTES_MAX = 0xFFFF
_END = b"\x00\x00"
_read_size = Struct(">H").unpack_from


def frame(message: bytes) -> bytes:
    """One message as chunks of at most 65,535 bytes and the end marker."""
    size = len(message)
    if size <= CHUNK_BYTES_MAX:
        return size.to_bytes(2, "big") + message + _END
    parts: list[bytes | memoryview] = []
    for start in range(0, size, CHUNK_BYTES_MAX):
        chunk = memoryview(message)[start : start + CHUNK_BYTES_MAX]
        parts.append(len(chunk).to_bytes(2, "big"))
        parts.append(chunk)
    parts.append(_END)
    return b"".join(parts)


class Deframer:
    """Bytes in, whole messages out. ``message_bytes_max`` may be changed between calls.

    A violation stops the deframer for good and is kept in ``failure``; the messages before it are
    still handed out, so that their answers go out before the connection is closed.
    """

    __slots__ = ("_buffer", "_message", "failure", "message_bytes_max")

    def __init__(self, message_bytes_max: int) -> None:
        self.message_bytes_max = message_bytes_max
        self.failure: RemoteProtocolError | None = None
        # Bytes of an incomplete chunk: at most one chunk and its header after each call.
        self._buffer = bytearray()
        # Chunks of an incomplete message.
        self._message = bytearray()

    @property
    def mid_message(self) -> bool:
        """Whether bytes of an unfinished message are held."""
        return bool(self._buffer or self._message)

    def receive(self, data: bytes) -> list[bytes]:
        """The messages that ``data`` completes, in order."""
        messages: list[bytes] = []
        if self.failure is not None:
            return messages
        if self._buffer:
            self._buffer += data
            size = int.from_bytes(self._buffer[:2])
            if len(self._buffer) < 2 + size and len(self._message) + size <= self.message_bytes_max:
                return messages  # the chunk is not whole yet
            data = bytes(self._buffer)
            self._buffer.clear()
        partial, at, end = self._message, 0, len(data)
        data, may_exceed = bytes(data), self.message_bytes_max < CHUNK_BYTES_MAX
        while (start := at + 2) <= end:
            (size,) = _read_size(data, at)
            stop = start + size
            if (may_exceed or partial) and len(partial) + size > self.message_bytes_max:
                self._fail(len(partial) + size)
                return messages
            if size and not partial and data.startswith(_END, stop):  # a message of one chunk
                messages.append(data[start:stop])
                stop += 2
            elif stop > end:
                break
            elif size:
                partial += memoryview(data)[start:stop]
            elif partial:
                messages.append(bytes(partial))
                partial.clear()
            at = stop
        if at < end:
            self._buffer += memoryview(data)[at:]
        return messages

    def _fail(self, size: int) -> None:
        self.failure = RemoteProtocolError(
            f"a message of at least {size} bytes exceeds the limit of "
            f"{self.message_bytes_max} bytes: send the work in smaller batches "
            "(before authentication the limit is lower)"
        )
        self._message.clear()
