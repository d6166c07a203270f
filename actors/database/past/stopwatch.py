"""Measures how much older a database's history has become, without trusting the wall clock.

A wall clock that is ahead would make all states look expired. So the leader measures time with its
monotonic clock, and logs it (``PastChange.aged``) several times in each retention period.

No monotonic clock covers the time before a server started. The wall clock must supply that, so it
counts only once for each start, and only up to a limit.
"""


class Stopwatch:
    """One server's measure of the time since a history was last aged."""

    def __init__(self) -> None:
        # The start and the last reading, by the monotonic clock. A watch that stands has no start.
        self._since: float | None = None
        self._read_at = 0.0
        self.counts_downtime = True

    def restart(self, logged_ms: int) -> None:
        """Count from the last reading on, but not the time that a leader has logged already.

        A follower that was paused has taken no reading during that time.
        """
        if self._since is not None:
            self._since = max(self._read_at, self._since + logged_ms / 1000)

    def stop(self) -> None:
        """Count from the next reading on."""
        self._since = None

    def elapsed_ms(self, now: float, downtime_ms: int) -> int:
        """The time up to the monotonic time ``now``, plus the downtime if that still counts."""
        self._since = now if self._since is None else min(self._since, now)
        self._read_at = now
        return int((now - self._since) * 1000) + (downtime_ms if self.counts_downtime else 0)
