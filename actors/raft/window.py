"""Flow control for a stream that is acknowledged in order, such as log entries or a snapshot.

A sender that waits for each acknowledgement moves one message in each round trip. A sender that
never waits fills the queues of a thin link, and delays everything behind its data. A ``Window``
finds the amount between the two from the delay, as TCP Vegas does. It doubles in each round trip in
which acknowledgements are prompt, and halves in each in which they are late. The caller derives
what counts as prompt from the measured round trip (``round_trip.py``).
"""

from collections import deque

# Small writes gather for at least this time into a batch, which has a fixed cost on every server.
_BATCH_INTERVAL_MS_MIN = 8
# With this many further batches in each round trip, a write waits for a twentieth of it on average.
_OVERLAPPING_BATCHES_MAX = 9


def overlapping_batches(round_trip_ms: float) -> int:
    """How many further batches of small writes may start while the first makes its round trip."""
    return min(int(round_trip_ms) // _BATCH_INTERVAL_MS_MIN, _OVERLAPPING_BATCHES_MAX)


class Window:
    """The unacknowledged messages of one stream, and the limit on their bytes.

    A *position* is any number that grows along the stream, such as a log index or an offset.
    """

    __slots__ = ("_bytes_max", "_bytes_min", "inflight", "inflight_bytes", "size_bytes")

    def __init__(self, bytes_min: int, bytes_max: int) -> None:
        self._bytes_min = min(bytes_min, bytes_max)
        self._bytes_max = bytes_max
        self.size_bytes = self._bytes_min
        # The end position, the bytes and the departure time of each message, oldest first.
        self.inflight: deque[tuple[int, int, float]] = deque()
        self.inflight_bytes = 0

    @property
    def is_full(self) -> bool:
        """Whether the next message must wait. The last one sent may exceed the limit."""
        return self.inflight_bytes >= self.size_bytes

    def sent(self, position: int, size_bytes: int, now_ms: float) -> None:
        """Record the departure of a message that ends at ``position``."""
        self.inflight.append((position, size_bytes, now_ms))
        self.inflight_bytes += size_bytes

    def acknowledge(self, position: int, now_ms: float, prompt_ms: float) -> None:
        """Remove the messages up to ``position``. Prompt ones took less than ``prompt_ms``."""
        inflight = self.inflight
        size = self.size_bytes
        # A sender that leaves most of its window unused learns nothing about a larger one.
        may_grow = 2 * self.inflight_bytes >= size
        while inflight and inflight[0][0] <= position:
            _, size_bytes, sent_ms = inflight.popleft()
            self.inflight_bytes -= size_bytes
            if now_ms - sent_ms >= prompt_ms:
                size -= size_bytes // 2
            elif may_grow:
                size += size_bytes
        if size != self.size_bytes:
            self.size_bytes = min(max(size, self._bytes_min), self._bytes_max)

    def shrink(self) -> None:
        """Return to the smallest size."""
        self.size_bytes = self._bytes_min

    def reset(self) -> None:
        """Give up the messages in flight as lost, and return to the smallest size."""
        self.inflight.clear()
        self.inflight_bytes = 0
        self.shrink()
