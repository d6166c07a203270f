"""Who should lead, and when the leadership moves."""

import pytest

from rayft.actors.database.health.decision import Evidence, judge
from rayft.actors.database.health.figures import Figures, Timing
from rayft.actors.database.health.leadership import (
    Candidate,
    Move,
    Reason,
    Situation,
    TransferBackoff,
    better_leader,
    majority_distance_ms,
    ranking,
)

HUNG, SLOW = {"figures": Figures(disk_wait_ms=3_500)}, {"figures": Figures(Timing(500, 500))}
NEAR, FAR = {"distance_ms": 1}, {"distance_ms": 80}
WANTED, USUAL = {"preference": -1}, {"is_usual": True}


def situation(*servers, chosen_at_ms=None):
    """Server 1 leads. Each server is given by its ``figures`` and the fields of a candidate."""
    servers = {number: dict(one) for number, one in enumerate(servers, 1)}
    evidence = Evidence({n: one.pop("figures", Figures()) for n, one in servers.items()}, {})
    leader, *others = (Candidate(number, **one) for number, one in servers.items())
    return Situation(leader, others, evidence, judge(evidence, {}), chosen_at_ms)


@pytest.mark.parametrize(
    ("servers", "move"),
    [
        (({}, {}, {}), None),
        ((HUNG, SLOW | WANTED, {}), (3, Reason.HUNG)),
        ((HUNG, SLOW, HUNG), (2, Reason.HUNG)),
        ((HUNG, {"is_current": False}, {"has_problem": True}), (3, Reason.HUNG)),
        ((HUNG, {"has_failed": True}, {}), (3, Reason.HUNG)),
        ((HUNG, *[{"figures": Figures(disk_wait_ms=2_000)}] * 2), None),
        ((SLOW | WANTED, FAR, NEAR), (3, Reason.SLOW)),
        ((SLOW, SLOW, SLOW), None),
        ((SLOW, {"has_problem": True}, SLOW), None),
        (({"figures": Figures(Timing(110))}, {"figures": Figures(Timing(90))}, HUNG), None),
        ((NEAR, NEAR | USUAL, FAR | WANTED), (3, Reason.PREFERENCE)),
        (({}, {}, SLOW | WANTED), None),
        ((FAR | WANTED, NEAR, NEAR), None),
        ((FAR | USUAL, NEAR, NEAR), (2, Reason.DISTANCE)),
        (({"distance_ms": 9}, NEAR, NEAR), None),
        ((FAR, {"distance_ms": 60}, FAR), None),
        ((FAR | {"figures": Figures(loop_delay_ms=20)}, NEAR, NEAR), None),
        ((NEAR, NEAR, {"distance_ms": 3} | USUAL), (3, Reason.BALANCE)),
        (({}, {}, USUAL), (3, Reason.BALANCE)),
        ((NEAR, NEAR, FAR | USUAL), None),
    ],
)
def test_moves(servers, move):
    assert better_leader(situation(*servers)) == move


@pytest.mark.parametrize(
    ("servers", "chosen_at_ms", "reason"),
    [
        ((FAR, NEAR, NEAR), 80, None),
        ((NEAR, NEAR, NEAR | USUAL), 1, None),
        ((FAR, NEAR, NEAR), 1, Reason.DISTANCE),  # it was near when the operator chose it
        ((SLOW, {}, {}), 1, Reason.SLOW),
        (({}, WANTED, {}), 1, Reason.PREFERENCE),
    ],
)
def test_an_operators_choice_stands_against_small_gains(servers, chosen_at_ms, reason):
    move = better_leader(situation(*servers, chosen_at_ms=chosen_at_ms))
    assert (move and move.reason) == reason


def test_the_order_of_successors():
    found = ranking(situation({}, SLOW | WANTED, FAR | USUAL, NEAR, NEAR | USUAL, FAR | WANTED))
    assert [one.server for one in found] == [6, 5, 4, 3, 2]


@pytest.mark.parametrize(
    ("trips_ms", "voters", "distance_ms"),
    [([80, 1], 3, 1), ([1, 80, 2, 90], 5, 2), ([1], 5, None), ([1, None], 3, None), ([], 1, None)],
)
def test_distance(trips_ms, voters, distance_ms):
    assert majority_distance_ms(trips_ms, voters) == distance_ms


def test_each_move_doubles_the_wait_until_the_leadership_has_rested():
    backoff = TransferBackoff()
    move = Move(2, Reason.SLOW)

    def seconds_until_move(start):
        due = (s for s in range(100) if backoff.is_due(move, (start + s) * 1000, is_busy=True))
        seconds = next(due)
        backoff.end_term((start + seconds) * 1000)
        return seconds

    assert [seconds_until_move(start) for start in (0, 100, 200, 300, 4_000)] == [1, 2, 4, 8, 1]
