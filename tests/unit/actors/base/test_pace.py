"""Steps grow where the round trip dominates their time, and nowhere else."""

import pytest

from rayft.actors.base.pace import Pace


def settled(pace, round_trip, unit):
    for _ in range(12):
        pace.note(round_trip + pace.scale * unit)
    return pace.scale


@pytest.mark.parametrize(
    ("round_trip", "unit", "scale"),
    [(0.0001, 0.01, 2), (0.04, 0.6, 2), (0.04, 0.005, 16), (0.3, 0.001, 32)],
    ids=["near", "thin", "long", "at the limit"],
)
def test_the_scale_suits_the_link(round_trip, unit, scale):
    assert settled(Pace(32), round_trip, unit) == scale


def test_steps_shrink_when_the_link_gets_thin():
    pace = Pace(32)
    assert settled(pace, 0.04, 0.001) == 32
    assert settled(pace, 0.04, 0.5) == 1
