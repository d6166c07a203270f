"""Transactions of several statements wait, move and deadlock while leaders change."""

from collections import Counter

import pytest

from tests.servers.simulation.simulation import run_with_meetings

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(3), pytest.param(range(3, 15), marks=pytest.mark.slow)], ids=str
)
def test_nobody_fails_needlessly_and_all_answers_stay_true(seeds: range) -> None:
    count: Counter[str] = Counter()
    for seed in seeds:
        result = run_with_meetings(seed)
        assert result.failure is None, (
            f"python -m tests.servers.simulation --meetings --seed {seed}"
        )
        count.update(result.count)
    for ending in ("ok", "DeadlockDetected", "LeaderSwitch"):
        assert count[f"meetings: {ending}"], ending
