"""Which state a moment names, in logs whose clocks were wrong for a while."""

import random

import pytest

from rayft.actors.base.timeline import SKEW_MS, Reading, states_at, steps_in

MINUTE, DAY = 60_000, 86_400_000
YEARS = 5_000_000  # in minutes


def candidates(log: list, minute: float) -> list[int]:
    """``log`` has a state's minute, or a step's minutes (from, to). States count from 1."""
    readings, index = [], 0
    for item in log:
        if isinstance(item, tuple):
            readings.append(Reading(index, item[1] * MINUTE, (item[1] - item[0]) * MINUTE))
        else:
            index += 1
            readings.append(Reading(index, int(item * MINUTE)))
    found = states_at(int(minute * MINUTE), lambda times: readings, DAY)
    return [0] * found.may_precede_all + found.indexes


AHEAD = [0, 10, (11, 71), 72, 75, (76, 16), 17, 20, 90]
BEHIND = [0, 10, (11, -49), -48, -45, (-44, 16), 17, 20]


@pytest.mark.parametrize(
    ("log", "minute", "states"),
    [
        ([1, 2, 3, 4], 3, [3]),
        ([1, 2], 0, []),
        ([1, 2], 3, []),
        # Skew between leaders refuses nothing.
        ([1, 1.4, 1.3, 1.5], 1.35, [3]),
        ([1, 1.1, 1.8, 1.8, 1.8, 1.2, 1.9], 1.3, [2]),
        # The leader has measured both steps.
        (AHEAD, 10.5, [2]),
        (AHEAD, 13, [3]),
        (AHEAD, 18, [5]),
        (AHEAD, 73, [3, 6]),
        (AHEAD, 80, [6]),
        (BEHIND, 5, [1]),
        (BEHIND, 13, [3]),
        (BEHIND, -10, []),
        # Nothing says which of two clocks was the right one.
        ([0, 10, (11, 71), 72, 140], 65, [1, 2, 3]),
        ([60, 62, (65, 5), 6, 9], 3, [0, 2]),
        # Another leader had the wrong clock.
        ([0, 10, 72, 14, 20, 90], 5, [1]),
        ([0, 10, 72, 14, 20, 90], 13, [2, 3]),
        ([0, 10, 72, 14, 20, 90], 15, [2, 4]),
        ([0, 10, 72, 14, 20], 30, [2, 5]),
        ([0, 10, -48, 14, 20], 11, [2, 3]),
        ([0, 10, -48, 14, 20], 15, [4]),
        # Only one of the two steps was measured.
        ([0, 10, 72, (73, 13), 14, 20], 12.5, [2, 3]),
        ([0, 10, (11, -49), -48, -46, 15, 20], 13, [2, 4]),
        ([0, 10, -48, (-47, 13), 14], 11, [2, 3]),
        # A new leader's clock was behind, and was corrected before the next write.
        ([0, 5, 10, (-47, 13), 14], 7, [2]),
        ([0, 5, 10, (-47, 13), 14], 10, [3]),
        # No database rests for years while it is written.
        ([0, 10, YEARS, 14, 20], 15, [4]),
        ([0, 10, YEARS, 14, 20], 13, [2, 3]),
        ([0, 10, -YEARS, 14, 20], 5, [1]),
    ],
)
def test_candidates(log: list, minute: float, states: list[int]) -> None:
    assert candidates(log, minute) == states


def test_steps_are_listed() -> None:
    readings = [Reading(1, 0), Reading(1, DAY, DAY), Reading(2, DAY - SKEW_MS), Reading(3, 5)]
    assert steps_in(readings) == [Reading(1, DAY, DAY), Reading(3, 5, 5 - DAY)]


@pytest.mark.parametrize("is_measured", [False, True])
@pytest.mark.parametrize("wrong", [-YEARS, -60, 60, YEARS])
def test_a_true_time_never_names_only_a_wrong_state(wrong: int, is_measured: bool) -> None:
    for seed in range(20):
        rng = random.Random(seed)
        times = sorted(rng.sample(range(0, 400, 2), 12))
        begin = rng.randrange(1, 10)
        end = rng.randrange(begin + 1, 12)
        log = []
        for place, time in enumerate(times):
            offset = wrong * 10 * (begin <= place < end)
            if is_measured and place in (begin, end):
                log.append((time + wrong * 10 - offset, time + offset))
            log.append(time + offset)
        for place, time in enumerate(times[:-1]):
            found = candidates(log, time + 1)
            assert found == [place + 1] or (not is_measured and len(found) > 1), (log, time)
