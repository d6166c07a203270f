"""Finds the log index at which the clock showed a given time, for time travel and restores.

The log orders the states. Their timestamps come from the leaders' wall clocks, which differ and are
sometimes stepped. A *stretch* is a part of the log in which the clock ran evenly. A stretch ends

* at a *measured step*, which the leader has noticed and logged with its size; or
* at an *unmeasured setback*: a timestamp is lower than the one before by more than ``SKEW_MS``, as
  after a restart or a change of leader. The opposite step cannot be seen, because a clock that
  jumps forward looks like a pause between two writes.

A moment names the state at which the clock showed that moment. If the clock showed it twice, or
skipped it, several states are candidates, and the user must choose one by its bookmark. The
retained past and the archived log both use these rules.

``states_at`` is the entry point. Usually one stretch has the moment, and the answer is the last
reading up to it. With the readings (index 5, 10:00), (index 6, 10:20), (index 7, 09:50) and (index
8, 10:30), the clock was set back before index 7. So 10:10 may mean the state 5 or the state 7. A
*pause* is the time between two consecutive readings.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from msgspec import Struct

# Clocks that differ by no more than this count as one clock. A moment may then name a state that is
# off by that difference, but it is never refused.
SKEW_MS: Final = 60_000
# A pause counts as a jump of the clock only if it is this many times as long as a rival pause.
_JUMP_RATIO: Final = 10


class Reading(NamedTuple):
    """A clock reading: at ``time_ms``, the state at ``log_index`` was the current one."""

    log_index: int
    time_ms: int
    step_ms: int = 0  # the measured step that has just brought the clock to ``time_ms``


class Candidates(NamedTuple):
    """The log indexes of the states that a moment may name, in ascending order.

    There are none if the moment lies before the log's beginning or after its end.
    """

    indexes: list[int]
    may_precede_all: bool = False  # the moment may also lie before the first state

    @property
    def is_ambiguous(self) -> bool:
        return len(self.indexes) + self.may_precede_all > 1


# Returns readings in the order of the log. Of a part that has none of the given times and no step,
# it may return only the first and the last reading.
Read = Callable[[Sequence[int]], Iterable[Reading]]


class _Pause(NamedTuple):
    """The time between two readings, and the state that was current meanwhile."""

    log_index: int
    begin_ms: int
    end_ms: int


class _Stretch(Struct):
    """A section of the log in which the leaders' clocks ran evenly."""

    readings: list[Reading]
    begin_ms: int
    end_ms: int
    step_ms: int  # the measured step that began this stretch, or 0

    def shows(self, time_ms: int) -> bool:
        return self.begin_ms <= time_ms <= self.end_ms

    def pause_at(self, time_ms: int) -> _Pause:
        """The pause that contains a time, or else the first or the last state.

        Skew may have put timestamps out of order. So this chooses the place that leaves the fewest
        readings on the wrong side of the time.
        """
        # ``score`` counts the readings so far that are not after the time, minus those that are.
        chosen = score = best_score = 0
        for position, reading in enumerate(self.readings[1:], 1):
            score += 1 if reading.time_ms <= time_ms else -1
            if score >= best_score and reading.time_ms <= time_ms:
                chosen = position
                best_score = score
        pair = self.readings[chosen : chosen + 2]
        return _Pause(pair[0].log_index, pair[0].time_ms, pair[-1].time_ms)


def _stretches(readings: Iterable[Reading]) -> list[_Stretch]:
    """Split readings into stretches, at each measured step and each unmeasured setback."""
    stretches: list[_Stretch] = []
    for reading in readings:
        index, time_ms, step_ms = reading
        if stretches and step_ms:
            # End the previous stretch with the time that its clock showed just before the step.
            before_ms = time_ms - step_ms
            if before_ms < stretches[-1].end_ms - SKEW_MS:
                # The stretch has the times of another leader's clock.
                before_ms = stretches[-1].end_ms
            stretches[-1].readings.append(Reading(index, before_ms))
            stretches[-1].end_ms = max(stretches[-1].end_ms, before_ms)
        if not stretches or step_ms or time_ms < stretches[-1].end_ms - SKEW_MS:
            stretches.append(_Stretch([], time_ms, time_ms, step_ms))
        stretches[-1].readings.append(reading)
        stretches[-1].end_ms = max(stretches[-1].end_ms, time_ms)
    return stretches


def steps_in(readings: Iterable[Reading]) -> list[Reading]:
    """The first reading after each step or setback of the clock, with the size that it shows."""
    stretches = _stretches(readings)
    return [
        later.readings[0]._replace(step_ms=later.step_ms or later.begin_ms - earlier.end_ms)
        for earlier, later in pairwise(stretches)
    ]


def states_at(moment_ms: int, read: Read, idle_ms_max: int) -> Candidates:
    """Find the states that a moment may name.

    ``idle_ms_max`` is the longest pause between two readings that needs no explanation.
    """
    stretches = _stretches(read([moment_ms]))
    pauses = {n: one.pause_at(moment_ms) for n, one in enumerate(stretches) if one.shows(moment_ms)}
    if not pauses:
        return _states_of_skipped_moment(moment_ms, stretches, read)
    shortest_ms = min(pause.end_ms - pause.begin_ms for pause in pauses.values())
    indexes = set()
    for number, pause in pauses.items():
        rivals = _states_if_pause_was_jump(moment_ms, pause, stretches, number)
        length_ms = pause.end_ms - pause.begin_ms
        # A very long pause that a setback could explain was a jump of the clock, and does not
        # count.
        if not rivals or length_ms <= max(idle_ms_max, _JUMP_RATIO * shortest_ms):
            indexes.update([pause.log_index, *rivals])
    return Candidates(sorted(indexes))


def _states_if_pause_was_jump(
    moment_ms: int, pause: _Pause, stretches: list[_Stretch], number: int
) -> list[int]:
    """The states that the moment names if ``pause``, in stretch ``number``, was really a jump.

    That is plausible if a setback next to that stretch has undone the pause, or was undone by it,
    and no measured step explains the setback. The jump is taken to be at most twice the setback.
    """
    stretch = stretches[number]
    indexes = []
    # The clock may have jumped ahead in the pause, and been set back after this stretch.
    if number + 1 < len(stretches) and not _is_undone(stretches[number + 1 : number + 3]):
        later = stretches[number + 1]
        if pause.begin_ms <= later.begin_ms + SKEW_MS < pause.end_ms:
            if moment_ms >= later.begin_ms:
                indexes.append(later.pause_at(moment_ms).log_index)
            elif later.begin_ms - moment_ms <= stretch.end_ms - later.begin_ms:
                indexes.append(stretch.readings[-1].log_index)
    # Or it was set back before this stretch, and has jumped to the right time in the pause.
    if number and not _is_undone(stretches[number - 1 : number + 1]):
        earlier = stretches[number - 1]
        is_near = moment_ms - earlier.end_ms <= earlier.end_ms - stretch.begin_ms
        if is_near and pause.begin_ms < earlier.end_ms - SKEW_MS <= pause.end_ms:
            indexes.append(earlier.pause_at(moment_ms).log_index)
    return indexes


def _is_undone(pair: Sequence[_Stretch]) -> bool:
    """Whether two stretches begin with measured steps that cancel each other."""
    steps = [one.step_ms for one in pair if one.step_ms]
    return len(steps) == 2 and abs(sum(steps)) <= SKEW_MS


def _states_of_skipped_moment(moment_ms: int, stretches: list[_Stretch], read: Read) -> Candidates:
    """Find the candidates for a moment that the clock never showed.

    Either the clock before the moment was right, or the one after it. If a wrong clock was in force
    between two right ones, both give the same state.
    """
    before, after = _neighbours(moment_ms, stretches)
    # The moment lies before the log's beginning, or after its end.
    if after in (None, 0) or before == len(stretches) - 1:
        return Candidates([])
    # Read again, now also around the times that the other clock showed at that moment.
    nearby = [moment_ms - stretches[after].step_ms]
    nearby += [] if before is None else [moment_ms + stretches[before + 1].step_ms]
    stretches = _stretches(read([moment_ms, *nearby]))
    before, after = _neighbours(moment_ms, stretches)
    if not after or before == len(stretches) - 1:
        return Candidates([])
    step_ms = stretches[after].step_ms
    before_later = stretches[after - 1]
    # ``by_later`` is the state that the moment names if the later clock was right, and
    # ``by_earlier`` is the state if the earlier clock was.
    by_later = before_later.pause_at(
        moment_ms - step_ms if step_ms else before_later.end_ms
    ).log_index
    if before is None:
        return Candidates([by_later], may_precede_all=True)
    after_earlier = stretches[before + 1]
    by_earlier = stretches[before].readings[-1].log_index
    if after_earlier.step_ms:
        by_earlier = after_earlier.pause_at(moment_ms + after_earlier.step_ms).log_index
    if after_earlier is before_later and _is_undone([after_earlier, stretches[after]]):
        return Candidates([min(by_earlier, by_later)])
    # A virtual machine that was paused also skips time. Then both clocks were right.
    paused = [before_later.readings[-1].log_index] if after == before + 1 else []
    return Candidates(sorted({by_earlier, by_later, *paused}))


def _neighbours(moment_ms: int, stretches: list[_Stretch]) -> tuple[int | None, int | None]:
    """The numbers of the stretches that end last before a moment, and begin first after it."""
    before = [(one.end_ms, n) for n, one in enumerate(stretches) if one.end_ms < moment_ms]
    after = [(one.begin_ms, n) for n, one in enumerate(stretches) if one.begin_ms > moment_ms]
    return max(before)[1] if before else None, min(after)[1] if after else None
