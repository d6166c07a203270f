"""Measures how old the timestamps in job records are, although wall clocks differ and jump.

A *stamp* is a reading of the leader's wall clock (``records.py``).

A server reads the wall clock when it first sees a stamp, and counts on with its monotonic clock.
If the wall clock is stepped, either the earlier reading or the present one is wrong. The age is
then the smaller of the two results, but at least the time for which the server has known the stamp.
So no step changes the age of a stamp that was new when the server saw it, and every age grows.
"""

from collections.abc import Callable, Iterable
from math import inf

from rayft.actors.base.timeline import SKEW_MS


class StampAges:
    """Tracks the ages of timestamps. One thread calls ``observe``, and any may call ``age``."""

    def __init__(self, time_of_day: Callable[[], float], clock: Callable[[], float]) -> None:
        self._time_of_day = time_of_day
        self._clock = clock
        # For each stamp: the monotonic time at which it was first seen, and its age then.
        self._seen: dict[int, tuple[float, float]] = {}

    def observe(self, stamps: Iterable[int]) -> None:
        """Begin to measure the new ones among ``stamps``, and forget all others."""
        seen = self._seen
        self._seen = {stamp: seen.get(stamp) or self._first_sight(stamp) for stamp in stamps}

    def age(self, stamp_ms: int) -> float:
        """The seconds that have passed since a stamp was made."""
        seen_at, age_then = self._seen.get(stamp_ms) or self._first_sight(stamp_ms)
        known = self._clock() - seen_at
        return max(known, min(age_then + known, self._by_wall_clock(stamp_ms)))

    def _first_sight(self, stamp_ms: int) -> tuple[float, float]:
        """Return the monotonic time, and a stamp's age according to the wall clock."""
        age = self._by_wall_clock(stamp_ms)
        # For a stamp from the future, one of the clocks is wrong, so this reading says nothing.
        return self._clock(), age if age > -SKEW_MS / 1000 else inf

    def _by_wall_clock(self, stamp_ms: int) -> float:
        return self._time_of_day() - stamp_ms / 1000
