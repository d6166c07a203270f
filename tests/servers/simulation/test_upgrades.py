"""Servers of two versions, side by side, and upgraded one after the other (``formats.py``).

A server of the older version writes and reads nothing but what that version did: its envelopes, its
log entries, its snapshots. It would break off at anything newer, and so fail the run.
"""

from dataclasses import replace
from random import Random

import pytest

from tests.servers.simulation.simulation import Options, run_seed
from tests.servers.simulation.swarm import Swarm

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.mark.parametrize("seed", range(2))
def test_an_upgrade_under_faults(seed: int) -> None:
    swarm = replace(Swarm.draw(Random(seed)), upgrades=True)
    result = run_seed(seed, Options(swarm=swarm))
    assert result.failure is None, result.last
    assert result.count["upgrades"] >= swarm.servers
