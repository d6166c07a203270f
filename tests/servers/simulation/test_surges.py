"""Goodput holds in a surge and no tenant starves; without admission control, neither is so."""

from dataclasses import replace
from math import inf

import pytest

from rayft.actors.database.admission import adaptive_lifo
from rayft.actors.database.admission.job import Tenant
from rayft.actors.database.execution import jobs
from tests.servers.simulation.mixes import MIXES
from tests.servers.simulation.simulation import Options, run_seed, run_with_surge
from tests.servers.simulation.surges import KINDS
from tests.servers.simulation.swarm import Swarm

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(1, len(KINDS)), pytest.param(range(4, 24), marks=pytest.mark.slow)], ids=str
)
def test_goodput_holds_and_no_tenant_starves(seeds: range) -> None:
    for seed in seeds:
        result = run_with_surge(seed)
        assert result.failure is None, f"python -m tests.servers.simulation --surges --seed {seed}"
        assert result.count[f"surges of {result.swarm.surge}"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mix", MIXES)
@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 6)]]
)
def test_patient_clients_advance_although_predictions_are_wrong(mix: str, seed: int) -> None:
    result = run_seed(seed, Options(swarm=replace(Swarm.with_surge(seed), surge=mix)))
    assert result.failure is None
    assert result.count[f"mixes of {mix}"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(len(KINDS)))
@pytest.mark.parametrize(
    ("module", "name", "value", "check"),
    [
        (adaptive_lifo, "STANDING_SECONDS", inf, "Goodput"),
        (jobs, "tenant_of", lambda _: Tenant(0, 0), "Starvation"),
    ],
    ids=["first come, first served", "no shares"],
)
def test_the_checks_find_what_is_missing(monkeypatch, seed, module, name, value, check) -> None:
    monkeypatch.setattr(module, name, value)
    failure = run_with_surge(seed).failure
    assert failure is not None and failure.check == check
