"""Throttles background work, so that queries get most of the interpreter's time.

Both run in one Python process, and compete for the global interpreter lock.
"""

from collections.abc import Callable

# After each step, the thread sleeps ``PAUSE`` times as long as the step took, up to
# ``PAUSE_SECONDS_MAX``. The work then takes four times as long, and leaves time for queries.
PAUSE = 3.0
PAUSE_SECONDS_MAX = 0.5
# Shorter steps are added up until they reach this duration.
STEP_SECONDS_MIN = 0.0005


class Throttle:
    """Paces one background job, which calls ``rest`` after each of its steps.

    Args:
        clock: returns monotonic seconds.
        pause: sleeps for some seconds.
        is_urgent: returns whether the job must run at full speed for now.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        pause: Callable[[float], None],
        is_urgent: Callable[[], bool],
    ) -> None:
        self._clock = clock
        self._pause = pause
        self._is_urgent = is_urgent
        self._began_at = self._rested_at = clock()
        self.paused_seconds = 0.0

    @property
    def worked_seconds(self) -> float:
        """The time since the job began, without its pauses."""
        return self._clock() - self._began_at - self.paused_seconds

    def rest(self) -> None:
        """Sleep in proportion to the work since the last pause, unless the job is urgent."""
        now = self._clock()
        worked = now - self._rested_at
        if worked >= STEP_SECONDS_MIN and not self._is_urgent():
            self._pause(min(PAUSE * worked, PAUSE_SECONDS_MAX))
            self._rested_at = self._clock()
            self.paused_seconds += self._rested_at - now
