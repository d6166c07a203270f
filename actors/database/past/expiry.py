"""Decides which states of a database's history have expired, even if the leader's clock jumped.

A step changes no state's age. So every time is first converted to the *last clock*, the one that
the leader had after its last step, by adding the steps that came later.

A *step* is a measured jump of the leader's wall clock, by ``step_ms``. For example, a state was
written at 10:00, and the clock then jumped forward by an hour. By the last clock, the state was
written at 11:00. A ``Mark`` is the log index and time of a state.
"""

from collections.abc import Callable
from itertools import accumulate, pairwise
from typing import NamedTuple

from rayft.actors.base.timeline import SKEW_MS, Reading
from rayft.actors.database.past.journal import Mark
from rayft.actors.database.past.past import Past


class Cutoff(NamedTuple):
    """The start of the retention time, by the last clock. The default lets nothing expire."""

    time_ms: int = 0
    steps: tuple[Reading, ...] = ()

    def is_after(self, mark: Mark) -> bool:
        """Whether the state that ended at ``mark`` has expired."""
        earlier = [step for step in self.steps if step.log_index < mark.log_index]
        if earlier and mark.time_ms < earlier[-1].time_ms - SKEW_MS:
            return False  # another leader has written it, whose clock has not made the step
        return _by_last_clock(mark, self.steps) < self.time_ms

    @property
    def lowest_ms(self) -> int:
        """The cutoff by the slowest of the clocks. An earlier moment is too old by all of them."""
        changes = (-step.step_ms for step in reversed(self.steps))
        return min(accumulate(changes, initial=self.time_ms))

    @property
    def shown_ms(self) -> int:
        """The cutoff by the clock that was in force at that time."""
        time_ms = self.time_ms
        for step in reversed(self.steps):
            if time_ms >= step.time_ms:
                break
            time_ms -= step.step_ms
        return time_ms


def cutoff_of(
    past: Past, retention_ms: int, earliest_ms: int, time_after: Callable[[int], int | None]
) -> Cutoff:
    """Compute the cutoff. The last two arguments are from this server's ``WallClock``."""
    steps = past.clock_steps
    for period, next_period in pairwise(past.periods):
        if _by_last_clock(period.end, steps) > _by_last_clock(next_period.start, steps) + SKEW_MS:
            return Cutoff()  # a setback that nobody has measured hides the ages
    if not steps:
        return Cutoff(earliest_ms - retention_ms)
    now_ms = time_after(steps[-1].step_ms)
    # A step back may undo, or be undone by, a jump at a change of leader, which nobody measures.
    # So it counts only if it undoes measured steps, and this server has the resulting clock.
    sizes = [step.step_ms for step in steps]
    if min(sizes) < 0 and (now_ms is None or min(accumulate(sizes)) < -SKEW_MS):
        return Cutoff()
    if now_ms is None:
        # This server may have any of the clocks. Assume the one by which the least time has passed.
        passed_ms = max(steps[-1].time_ms, _by_last_clock(past.latest, steps))
        times = accumulate(reversed(sizes), initial=earliest_ms)
        now_ms = min((t for t in times if t >= passed_ms - SKEW_MS), default=steps[-1].time_ms)
    return Cutoff(now_ms - retention_ms, steps)


def _by_last_clock(mark: Mark, steps: tuple[Reading, ...]) -> int:
    """The time of ``mark`` in milliseconds, plus all steps of the clock since then."""
    return mark.time_ms + sum(step.step_ms for step in steps if step.log_index >= mark.log_index)
