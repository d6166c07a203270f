"""Keeps a gateway's messages to a server in order and unique, over a channel or Ray calls.

Messages go through a channel while one is open, and otherwise by Ray calls. A call made before the
channel opened may arrive after later messages. Order matters: a gateway may cancel a connection's
work and then send the next client's request under the same number, and these must not be swapped. A
write on a broken channel must be neither duplicated nor lost.

The gateway therefore numbers its messages (``OrderedSender``) and keeps them until the server
acknowledges them. When the transport changes, it resends them on the new one. The server
(``Receiver``) drops duplicates, and holds early messages back until their predecessors arrive.
"""

from collections import deque
from collections.abc import Callable

# Limits of the resend buffer for Ray calls, which are not acknowledged and may still be in flight
# when a channel opens. The receiver waits for messages that are no longer in the buffer.
KEPT_BYTES_MAX = 4 * 2**20
KEPT_MESSAGES_MAX = 1_000
# How long later messages wait for a missing one. A message goes missing when a Ray connection
# breaks. The gateway notices that, and abandons the requests in it.
MISSING_SECONDS_MAX = 5.0
# With more out-of-order messages than this, the receiver stops waiting for the missing one.
EARLY_MESSAGES_MAX = 10_000


class Unacknowledged[T]:
    """A resend buffer: sent messages and their sequence numbers, kept until acknowledged."""

    def __init__(self) -> None:
        self.last = 0  # the number of the most recent message
        self.bytes = 0
        self._messages: deque[tuple[int, T, int]] = deque()  # number, message, size

    def add(self, message: T, size: int) -> int:
        """Keep a message until it is acknowledged, and return its number."""
        self.last += 1
        self.bytes += size
        self._messages.append((self.last, message, size))
        return self.last

    def acknowledge(self, number: int) -> None:
        """Drop the messages up to ``number``, which the other end has acknowledged."""
        while self._messages and self._messages[0][0] <= number:
            self.bytes -= self._messages.popleft()[2]

    def trim(self) -> None:
        """Drop the oldest messages beyond the limits on their number and size."""
        while self.bytes > KEPT_BYTES_MAX or len(self._messages) > KEPT_MESSAGES_MAX:
            self.bytes -= self._messages.popleft()[2]

    def kept(self) -> list[tuple[int, T]]:
        """Return the unacknowledged messages with their numbers, the oldest first."""
        return [(number, message) for number, message, _ in self._messages]


class OrderedSender:
    """Numbers and sends a gateway's messages to one server, and resends them if needed.

    Args:
        call: sends (stream, number, message) by a Ray call; may raise.
        stream: identifies this sequence of message numbers. A later sender has a higher one.
    """

    def __init__(self, call: Callable[[int, int, bytes], None], stream: int) -> None:
        self.stream = stream
        self._call = call
        self._channel: Callable[[int, bytes], None] | None = None
        self._sent: Unacknowledged[bytes] = Unacknowledged()

    @property
    def has_channel(self) -> bool:
        return self._channel is not None

    @property
    def waiting_bytes(self) -> int:
        """The size of the messages that the server has not acknowledged."""
        return self._sent.bytes

    def send(self, message: bytes) -> None:
        """Send a message by the channel, or else by a Ray call, whose errors are raised."""
        if self._channel is not None:
            self._channel(self._sent.add(message, len(message)), message)
            return
        self._call(self.stream, self._sent.last + 1, message)
        self._sent.add(message, len(message))
        self._sent.trim()

    def opened(self, channel: Callable[[int, bytes], None]) -> None:
        """Switch to a channel that has opened, and resend the unacknowledged messages on it."""
        self._channel = channel
        for number, message in self._sent.kept():
            channel(number, message)

    def broke(self) -> None:
        """Switch to Ray calls after the channel broke, and resend the unacknowledged messages."""
        self._channel = None
        try:
            for number, message in self._sent.kept():
                self._call(self.stream, number, message)
        except Exception:  # Ray has too many calls waiting: the next channel will carry them
            return
        self._sent.trim()

    def acknowledged(self, number: int) -> None:
        """Drop the messages up to ``number``, which the server has received."""
        self._sent.acknowledge(number)


class Receiver:
    """Puts one gateway's messages in order at a server, and drops duplicates."""

    def __init__(self) -> None:
        self.stream = 0
        self.taken = 0  # all messages up to this number have been delivered or skipped
        self._early: dict[int, bytes] = {}  # the messages that wait for a predecessor, by number
        self._missing_since: float | None = None

    def take(self, stream: int, number: int, message: bytes, now: float) -> list[bytes]:
        """Accept a message, and return all messages that can now be delivered in order."""
        if stream < self.stream:
            return []
        if stream > self.stream:
            self.stream = stream
            self.taken = 0
            self._early.clear()
        if number <= self.taken:
            return []
        if number == self.taken + 1 and not self._early:
            self.taken = number
            return [message]
        self._early[number] = message
        return self._in_order(now)

    def sweep(self, now: float) -> list[bytes]:
        """Skip a missing message after a timeout, and return the messages held back for it."""
        since = self._missing_since
        if not self._early or since is None or now - since < MISSING_SECONDS_MAX:
            return []
        self.taken = min(self._early) - 1
        return self._in_order(now)

    def _in_order(self, now: float) -> list[bytes]:
        """Remove and return the held messages that now follow without a gap."""
        if len(self._early) > EARLY_MESSAGES_MAX:
            self.taken = min(self._early) - 1
        ready = []
        while self.taken + 1 in self._early:
            self.taken += 1
            ready.append(self._early.pop(self.taken))
        if ready or not self._early:
            self._missing_since = None
        if self._early and self._missing_since is None:
            self._missing_since = now
        return ready
