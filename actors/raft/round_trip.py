"""The round-trip time from a leader to one follower, measured with heartbeats.

Every round of heartbeats has a context of its own, which the follower's reply repeats. So a reply
says when its heartbeat left, even if other heartbeats were lost or are still in flight. The
follower answers without waiting for its disk.

Three estimates are kept. The smoothed one is TCP's (RFC 6298), and includes the time in queues and
in busy processes. The recent minimum leaves most of that out, and so stands for the distance. The
minimum of the latest few samples shows within a few heartbeats that the distance has grown.
"""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

# The weight of a new sample in the smoothed estimate.
_GAIN = 1 / 8
# The minimum covers the samples of the current period and of the one before it.
_PERIOD_MS = 5000
# So many slow samples in a row are taken for a longer route, and fewer for a busy moment.
_LATEST_SAMPLES = 4
# The limit on unanswered heartbeats whose departure is remembered. Later ones are not measured.
_UNANSWERED_MAX = 64


class QuorumRoundTrip(NamedTuple):
    """The estimates for the nearest majority, which decides how long a commit takes."""

    smoothed_ms: int = 0
    min_ms: int = 0
    latest_min_ms: int = 0
    fetch_ms: int = 0  # what the transport adds for a large message

    @staticmethod
    def of_nearest(count: int, round_trips: Sequence[RoundTrip]) -> QuorumRoundTrip:
        """The times within which ``count`` of these followers answer; 0 if there are too few."""
        if not 0 < count <= len(round_trips):
            return QuorumRoundTrip()
        return QuorumRoundTrip(
            sorted(int(one.smoothed_ms) for one in round_trips)[count - 1],
            sorted(one.min_ms for one in round_trips)[count - 1],
            sorted(one.latest_min_ms for one in round_trips)[count - 1],
        )


class RoundTrip:
    """The estimates for one follower, in milliseconds. All are 0 before the first reply."""

    def __init__(self) -> None:
        self.smoothed_ms = 0.0
        self.min_ms = 0
        # The context and the departure time of each unanswered heartbeat, oldest first.
        self._unanswered: deque[tuple[int, int]] = deque()
        self._latest: deque[int] = deque(maxlen=_LATEST_SAMPLES)
        self._period_min_ms = 0
        self._period_end_ms = 0

    @property
    def is_measured(self) -> bool:
        """Whether any reply has been measured."""
        return bool(self._latest)

    @property
    def latest_min_ms(self) -> int:
        """The minimum of the latest few samples."""
        return min(self._latest, default=0)

    def sent(self, context: int, now_ms: int) -> None:
        """Record the departure of the heartbeat of round ``context``."""
        if len(self._unanswered) < _UNANSWERED_MAX:
            self._unanswered.append((context, now_ms))

    def answered(self, context: int, now_ms: int, sample_max_ms: int = 1000) -> int | None:
        """Record the reply to round ``context``, and return when that round's heartbeat left.

        Returns None if the departure is not known, as for a duplicate or an overtaken reply. A
        reply that took longer than ``sample_max_ms`` shows an outage, and is not measured.
        """
        unanswered = self._unanswered
        while unanswered and unanswered[0][0] < context:
            unanswered.popleft()
        if not unanswered or unanswered[0][0] != context:
            return None
        _, sent_ms = unanswered.popleft()
        if now_ms - sent_ms <= sample_max_ms:
            self._add_sample(now_ms - sent_ms, now_ms)
        return sent_ms

    def _add_sample(self, sample_ms: int, now_ms: int) -> None:
        if not self.is_measured:
            self.smoothed_ms = self._period_min_ms = sample_ms
        self._latest.append(sample_ms)
        self.smoothed_ms += _GAIN * (sample_ms - self.smoothed_ms)
        # A new period begins. From now on, the minimum covers it and the period that has just
        # ended.
        if now_ms >= self._period_end_ms:
            self._period_end_ms = now_ms + _PERIOD_MS
            self.min_ms = self._period_min_ms
            self._period_min_ms = sample_ms
        self._period_min_ms = min(self._period_min_ms, sample_ms)
        self.min_ms = min(self.min_ms, sample_ms)
