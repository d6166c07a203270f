"""Reads the time of day, and detects jumps (*steps*) of it against the monotonic clock.

The leader logs each step (``PastChange.clock_step_ms``), and stamps entries by the former clock
until then. So the log says exactly which entries have which clock (``base/timeline.py``).

For example, an operator sets the clock forward by an hour. The difference between the two clocks
(the *offset*) then grows by 3,600 seconds. The step is *accepted* once this class follows it.
"""

from collections.abc import Callable
from typing import Final

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.timeline import SKEW_MS

# The number of steps that are remembered. A sound host has one or two in its life.
STEPS_MAX: Final = 64


class WallClock:
    """Gives the time of day in milliseconds since 1970, and detects when the system clock jumps."""

    def __init__(self, time_of_day: Callable[[], float], clock: Callable[[], float]) -> None:
        self._time_of_day = time_of_day
        self._clock = clock
        self._offset: float | None = None  # the accepted wall clock minus the monotonic one
        # Each former offset, with the monotonic time at which it was given up.
        self._former_offsets: tuple[tuple[float, float], ...] = ()

    @confined_to(MACHINE)
    def stamp_ms(self) -> int:
        """The time for a log entry. It follows a step only after ``accept_step``."""
        wall, step = self._read()
        return int((wall - step) * 1000)

    @confined_to(MACHINE)
    def accept_step(self) -> int:
        """Follow the clock's step from now on, and return its size in milliseconds, or 0."""
        step = self._read()[1]
        if step and self._offset is not None:
            self._former_offsets = (
                *self._former_offsets[1 - STEPS_MAX :],
                (self._offset, self._clock()),
            )
            self._offset += step
        return round(step * 1000)

    def earliest_ms(self, within_ms: float) -> int:
        """The time by the slowest of the clocks that were in force in the last ``within_ms``.

        Compare a deadline with this, so that a step forward does not cut a lifetime short.
        """
        now = self._clock()
        offsets = [
            offset for offset, until in self._former_offsets if now - until < within_ms / 1000
        ]
        offsets += [] if self._offset is None else [self._offset + SKEW_MS / 1000]
        return int(min([self._time_of_day(), *(now + offset for offset in offsets)]) * 1000)

    def time_after(self, step_ms: int) -> int | None:
        """The time by the accepted clock, if its last step had about this size; otherwise None."""
        if self._offset is None or not self._former_offsets:
            return None
        is_same = abs(1000 * (self._offset - self._former_offsets[-1][0]) - step_ms) < SKEW_MS
        return int((self._clock() + self._offset) * 1000) if is_same else None

    def _read(self) -> tuple[float, float]:
        """The time of day, and the seconds of the step that is not accepted yet, or 0."""
        wall = self._time_of_day()
        offset = wall - self._clock()
        if self._offset is not None and abs(offset - self._offset) > SKEW_MS / 1000:
            return wall, offset - self._offset
        self._offset = offset
        return wall, 0.0
