"""Moves and revocations hold, whichever side fails at whichever step."""

import pytest

from tests.servers.simulation.groups.run import SEEDS, run_with_groups

pytestmark = pytest.mark.extended(needs="generated cases")

_MARKS = [[] if seed < 4 else [pytest.mark.slow] for seed in range(SEEDS)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [pytest.param(n, marks=mark) for n, mark in enumerate(_MARKS)])
def test_a_fault_at_a_step_loses_no_write_and_keeps_no_right(seed: int) -> None:
    failure = run_with_groups(seed).failure
    assert failure is None, f"python -m tests.servers.simulation --groups --seed {seed}"


@pytest.mark.slow
def test_a_seed_with_groups_repeats() -> None:
    assert run_with_groups(4).digest == run_with_groups(4).digest
