"""Turns single measurements of disk, host and network into the figures of ``figures.py``.

Callers pass in the time, so the simulator can run the same code.

A meter must not blame the disk, the network or the host for the server's own work. So the time in
which the server's threads could not run is taken out of the times of disk and network, and so is
the time that a modest disk needs for what the server has just written.
"""

import threading
from collections import deque
from collections.abc import Callable
from math import inf
from statistics import fmean, median_low

from rayft.actors.database.health.figures import Link, Timing
from rayft.actors.database.health.thresholds import Thresholds

# A quarter of the throughput of the smallest cloud disks, in bytes per millisecond.
DISK_BYTES_PER_MS = 30_000
# A server's own writes excuse a delay of at most this many times ``Thresholds.hung_ms``.
EXCUSED_HANGS_MAX = 3
# Compacting the log syncs a file or a directory about this often.
FURTHER_SYNCS_MAX = 12
# A server that stores more than this in ``Thresholds.stall_spread_ms`` is handling bulk data.
BULK_BYTES = 2**20
# With fewer samples than this, a median or a fraction says nothing.
MEDIAN_SAMPLES_MIN = 3
FRACTION_SAMPLES_MIN = 10


class _Window:
    """The samples of the last ``length_ms``, but at least the last ``count_min`` of them."""

    def __init__(self, length_ms: float, count_min: int = 0) -> None:
        self._length_ms = length_ms
        self._count_min = count_min
        self.samples: deque[tuple[float, float]] = deque()  # (time, value), the oldest first

    def add(self, now_ms: float, value: float) -> None:
        self.samples.append((now_ms, value))
        self._expire(now_ms)

    def values(self, now_ms: float) -> list[float]:
        self._expire(now_ms)
        return [value for _, value in self.samples]

    def _expire(self, now_ms: float) -> None:
        samples = self.samples
        while len(samples) > self._count_min and samples[0][0] < now_ms - self._length_ms:
            samples.popleft()


class _Durations:
    """Summarizes durations as a ``Timing``.

    The median has one sample for each health check, so that a busy second weighs no more than a
    slow one.
    """

    def __init__(self, thresholds: Thresholds) -> None:
        self._thresholds = thresholds
        self._usual = _Window(thresholds.usual_window_ms, MEDIAN_SAMPLES_MIN)
        self._stalls = _Window(thresholds.stall_window_ms)
        self._sampled_ms = -inf
        self._latest_ms = 0.0

    def add(self, now_ms: float, duration_ms: float) -> None:
        self._latest_ms = duration_ms
        if now_ms - self._sampled_ms >= self._thresholds.look_ms:
            self._sampled_ms = now_ms
            self._usual.add(now_ms, duration_ms)
        if duration_ms >= self._thresholds.stall_ms:
            self._stalls.add(now_ms, duration_ms)

    def timing(self, now_ms: float) -> Timing:
        usual = self._usual.values(now_ms)
        stalled_ms = sum(self._stalls.values(now_ms))
        spread_ms = 0.0
        # The time from the end of the first stall to the start of the last one.
        if stalls := self._stalls.samples:
            (first_end_ms, _), (last_end_ms, last_ms) = stalls[0], stalls[-1]
            spread_ms = last_end_ms - last_ms - first_end_ms
        usual_ms = median_low(usual) if len(usual) >= MEDIAN_SAMPLES_MIN else 0.0
        recurs = spread_ms >= self._thresholds.stall_spread_ms
        return Timing(usual_ms, self._latest_ms, stalled_ms, recurs)


class HostMeter:
    """Measures how late a thread of the server wakes up from its sleeps. Thread-safe."""

    def __init__(self, thresholds: Thresholds) -> None:
        self._thresholds = thresholds
        self._lock = threading.Lock()
        self._by_host = _Durations(thresholds)
        self._all = _Window(thresholds.usual_window_ms)
        self._lost = 0.0, inf  # the sum of all delays, and when the thread is due to wake up

    def sleeps_until(self, due_ms: float) -> None:
        """Record when the measuring thread is due to wake up."""
        self._lost = self._lost[0], due_ms

    def woke(self, now_ms: float, *, was_working: bool) -> None:
        """Record a wake-up. ``was_working`` says that the server's own work has delayed it."""
        lost_ms, due_ms = self._lost
        late_ms = max(now_ms - due_ms, 0.0)
        self._lost = lost_ms + late_ms, inf
        with self._lock:
            self._all.add(now_ms, late_ms)
            self._by_host.add(now_ms, 0.0 if was_working else late_ms)

    def lost_ms(self, now_ms: float) -> float:
        """The sum of all delays so far, including one that has not ended."""
        lost_ms, due_ms = self._lost
        return lost_ms + max(now_ms - due_ms, 0.0)

    def read(self, now_ms: float) -> tuple[Timing, float]:
        """The delays that the host has caused, and the mean of all delays."""
        with self._lock:
            return self._by_host.timing(now_ms), fmean(self._all.values(now_ms) or [0.0])

    def forget(self) -> None:
        """Discard the past measurements, as after an operator has repaired the host."""
        with self._lock:
            self._by_host = _Durations(self._thresholds)


class DiskMeter:
    """Measures the work of the log's thread, which calls ``begin`` and ``end``. Thread-safe.

    ``written_bytes`` returns how much the server has written to all its files since it started.
    """

    def __init__(
        self,
        thresholds: Thresholds,
        host: HostMeter,
        clock: Callable[[], float],
        written_bytes: Callable[[], int],
    ) -> None:
        self._thresholds = thresholds
        self._host = host
        self._clock = clock
        self._written_bytes = written_bytes
        self._lock = threading.Lock()
        self._durations = _Durations(thresholds)
        self._ended_ms = self._counted_ms = clock() * 1000
        self._counted_bytes = written_bytes()
        self._recent_bytes = _Window(thresholds.stall_spread_ms)
        self._backlog_ms = 0.0  # the time that a modest disk would still need for what was written
        # Of the work under way: when it began, and how much of its time is not the disk's fault.
        self._began_ms: float | None = None
        self._lost_before_ms = self._excused_ms = 0.0

    def begin(self) -> None:
        """Start timing, unless that has been done since the last ``end``."""
        if self._began_ms is None:
            with self._lock:
                now_ms = self._clock() * 1000
                self._count_writes(now_ms)
                self._began_ms, self._excused_ms = now_ms, self._backlog_ms
                self._lost_before_ms = self._host.lost_ms(now_ms)

    def expect_several_syncs(self) -> None:
        """Allow for the further syncs with which a term or a segment begins."""
        with self._lock:
            usual_ms = self._durations.timing(self._clock() * 1000).usual_ms
            self._excused_ms = max(self._excused_ms, FURTHER_SYNCS_MAX * usual_ms)

    def end(self, *, is_sample: bool) -> None:
        """Stop timing. ``is_sample`` says that the work was to append and to sync once."""
        if self._began_ms is not None:
            with self._lock:
                if is_sample:
                    now_ms = self._ended_ms = self._clock() * 1000
                    self._durations.add(now_ms, self._wait_ms(now_ms))
                self._began_ms = None

    def is_idle(self, now_ms: float) -> bool:
        """Whether the disk needs a probe, because nothing else has measured it lately."""
        return self._began_ms is None and now_ms - self._ended_ms >= self._thresholds.disk_probe_ms

    def read(self, now_ms: float) -> tuple[Timing, float, bool]:
        """The fields ``disk``, ``disk_wait_ms`` and ``writes_much`` of ``Figures``."""
        with self._lock:
            wait_ms = self._wait_ms(now_ms)
            self._recent_bytes.add(now_ms, self._counted_bytes)
            writes_much = self._counted_bytes - self._recent_bytes.samples[0][1] > BULK_BYTES
            return self._durations.timing(now_ms), wait_ms, writes_much

    def forget(self) -> None:
        """Discard the past measurements, as after an operator has repaired the disk."""
        with self._lock:
            self._durations = _Durations(self._thresholds)

    def _wait_ms(self, now_ms: float) -> float:
        """How long the work under way has taken, without what is not the disk's fault."""
        self._count_writes(now_ms)
        if self._began_ms is None:
            return 0.0
        lost_ms = self._host.lost_ms(now_ms) - self._lost_before_ms
        return max(now_ms - self._began_ms - lost_ms - self._excused_ms, 0.0)

    def _count_writes(self, now_ms: float) -> None:
        """Add the time that a modest disk needs for the newly written bytes to the excuses."""
        written = self._written_bytes()
        most_ms = EXCUSED_HANGS_MAX * self._thresholds.hung_ms
        added_ms = (written - self._counted_bytes) / DISK_BYTES_PER_MS
        left_ms = max(self._backlog_ms - (now_ms - self._counted_ms), 0.0)
        self._backlog_ms = min(left_ms + added_ms, most_ms)
        self._excused_ms += min(added_ms, max(most_ms - self._excused_ms, 0.0))
        self._counted_bytes = written
        self._counted_ms = now_ms


class LinkMeter:
    """Measures the round trips to one peer, with one probe under way at a time."""

    def __init__(self, thresholds: Thresholds) -> None:
        self._thresholds = thresholds
        self._trips = _Window(thresholds.usual_window_ms, MEDIAN_SAMPLES_MIN)
        self._late = _Window(thresholds.loss_window_ms)
        self._suspects_ms: deque[float] = deque(maxlen=FRACTION_SAMPLES_MIN)  # may have been late
        self._best_ms = inf
        self._lost_ms = inf  # the time that both servers had lost as of the last reply
        self._sent_ms: float | None = None  # of the probe under way
        self.latest_ms = 0.0

    def starts_probe(self, now_ms: float) -> bool:
        """Whether to send a probe now, because the last one was answered or is given up."""
        if self._sent_ms is not None and now_ms - self._sent_ms < self._thresholds.lost_probe_ms:
            return False
        self._sent_ms = now_ms
        return True

    def replied(self, sent_ms: float, now_ms: float, lost_ms: float, *, is_loaded: bool) -> None:
        """Record a reply. ``lost_ms`` is the sum of both servers' ``HostMeter.lost_ms``.

        While the link ``is_loaded`` with the servers' own data, it can only be found to be faster.
        """
        if sent_ms == self._sent_ms:
            self._sent_ms = None
        trip_ms = self.latest_ms = max(now_ms - sent_ms, 0.0)
        shortest_ms = min(self._trips.values(now_ms), default=trip_ms)
        # The delay beyond the shortest trip, without the time in which either server did not run.
        excess_ms = trip_ms - shortest_ms - max(lost_ms - self._lost_ms, 0.0)
        self._lost_ms, self._best_ms = lost_ms, min(self._best_ms, trip_ms)
        self._trips.add(now_ms, min(trip_ms, shortest_ms) if is_loaded else trip_ms)
        late_ms = self._thresholds.late_probe_ms
        if excess_ms >= late_ms and not is_loaded:
            self._suspects_ms.append(trip_ms)
            return
        # A probe was late only if the next ones are fast again. Else the link has grown longer.
        for earlier_ms in (*self._suspects_ms, trip_ms):
            self._late.add(now_ms, earlier_ms - trip_ms >= late_ms)
        self._suspects_ms.clear()

    def read(self, now_ms: float) -> Link | None:
        """The link's figures; None until a few probes have been answered."""
        trips = self._trips.values(now_ms)
        late = self._late.values(now_ms)
        if len(trips) < MEDIAN_SAMPLES_MIN:
            return None
        return Link(min(trips), self._best_ms, sum(late) / max(len(late), FRACTION_SAMPLES_MIN))

    def forget(self) -> None:
        """Discard the record of late probes, as after an operator has repaired the link."""
        self._late.samples.clear()
        self._suspects_ms.clear()
