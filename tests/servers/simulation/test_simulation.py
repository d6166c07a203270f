"""The product over simulated hosts: some seeds, and what the simulator itself promises."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from tests.servers.simulation.__main__ import main, report
from tests.servers.simulation.nemesis import Nemesis
from tests.servers.simulation.regressions import FOUND
from tests.servers.simulation.simulation import (
    Options,
    World,
    run_seed,
    run_with_a_faulty_host,
    run_with_ailments,
    run_with_branches,
    run_with_checkpoints,
    run_with_clock_steps,
    run_with_distance,
    run_with_growing_lease,
    run_with_log_damage,
    run_with_readers,
    run_with_witness,
)
from tests.servers.simulation.swarm import FAULTS, Swarm
from tests.servers.simulation.world import SimulationFailure

pytestmark = pytest.mark.extended(needs="generated cases")

ROOT = Path(__file__).parents[3]
SEEDS = [*range(20), 42]  # among them every fault is drawn
WITNESS_SEEDS = 6
QUIET = replace(
    Swarm.draw(Random(0)),
    servers=3,
    gateways=1,
    faults=(),
    loss=0.0,
    duplication=0.0,
    duration_us=300_000,
)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", SEEDS)
def test_seeds(seed: int) -> None:
    result = run_seed(seed)
    assert result.failure is None, report(result)


@pytest.mark.slow
def test_seeds_with_many_checkpoints() -> None:
    results = list(map(run_with_checkpoints, range(4)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("checkpoints that merge") for result in results)


@pytest.mark.slow
def test_seeds_with_slow_and_hung_servers():
    results = list(map(run_with_ailments, range(4)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("stopped as status allows") for result in results)


@pytest.mark.slow
def test_seeds_with_a_faulty_host():
    for result in map(run_with_a_faulty_host, (1, 27)):
        assert result.failure is None, report(result)


@pytest.mark.slow
def test_seeds_at_a_distance() -> None:
    results = list(map(run_with_distance, range(2)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("loads") for result in results)


@pytest.mark.slow
def test_seeds_with_a_growing_lease() -> None:
    for result in map(run_with_growing_lease, range(2)):
        assert result.failure is None, report(result)


@pytest.mark.slow
def test_seeds_with_branches() -> None:
    results = list(map(run_with_branches, range(2)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("databases: merge ok") for result in results)
    assert any(result.count.get("past states that equal their dumps") for result in results)


@pytest.mark.slow
def test_seeds_with_clock_steps() -> None:
    results = list(map(run_with_clock_steps, range(2)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("states found by their true times") for result in results)


@pytest.mark.slow
def test_seeds_with_readers() -> None:
    results = list(map(run_with_readers, range(4)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("readers: done") for result in results)
    assert any(result.count.get("rights revoked") for result in results)


@pytest.mark.slow
def test_seeds_with_damaged_logs() -> None:
    results = list(map(run_with_log_damage, range(6)))
    for result in results:
        assert result.failure is None, report(result)
    assert any(result.count.get("starts below the floor") for result in results)


@pytest.mark.slow
def test_seeds_with_a_witness() -> None:
    """Run batches of ``WITNESS_SEEDS`` seeds until a witness has led."""
    led = 0
    for first in range(0, 10 * WITNESS_SEEDS, WITNESS_SEEDS):
        for result in map(run_with_witness, range(first, first + WITNESS_SEEDS)):
            assert result.failure is None, report(result)
            led += result.count.get("witness led", 0)
        if led:
            return
    raise AssertionError("no seed needs a witness that leads")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", sorted({found.seed for found in FOUND} - set(SEEDS)))
def test_seeds_that_failed(seed: int) -> None:
    result = run_seed(seed)
    assert result.failure is None, report(result)


@pytest.mark.parametrize("test", sorted({found.test for found in FOUND}))
def test_what_was_found_has_a_test(test: str) -> None:
    path, _, name = test.partition("::")
    assert f"def {name}(" in (ROOT / path).read_text("utf-8")


# --- Determinism ----------------------------------------------------------------------------------


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 4, 11])
def test_the_same_seed_gives_the_same_trace(seed: int) -> None:
    first, second = run_seed(seed), run_seed(seed)
    assert first.digest == second.digest
    assert first.events == second.events


@pytest.mark.slow
def test_the_same_seed_gives_the_same_trace_in_another_process() -> None:
    """Nothing depends on the hashes of strings, on addresses or on the time of day."""
    said = subprocess.check_output(
        [sys.executable, "-m", "tests.servers.simulation", "--seed", "5"],
        cwd=ROOT,
        env={**os.environ, "PYTHONHASHSEED": "random"},
        text=True,
        timeout=120,
    )
    assert f"trace {run_seed(5).digest}" in said


@pytest.mark.slow
def test_seeds_differ() -> None:
    assert len({run_seed(seed, Options(swarm=QUIET)).digest for seed in range(3)}) == 3
    swarms = {repr(World(seed, Options()).swarm) for seed in range(50)}
    assert len(swarms) == 50


def test_every_fault_is_drawn_by_some_seed() -> None:
    drawn = {fault for seed in SEEDS for fault in World(seed, Options()).swarm.faults}
    assert drawn == set(FAULTS)
    for fault in FAULTS:
        name = fault.replace(" ", "_").replace("-", "_")
        assert callable(getattr(Nemesis, f"_{name}"))


# --- What it says ---------------------------------------------------------------------------------


def test_a_run_without_faults_works() -> None:
    result = run_seed(1, Options(swarm=QUIET))
    assert result.failure is None
    assert result.count["operations ok"] > 5
    assert result.count["leaders"] >= 2  # one at first, one after the power cut


@pytest.mark.slow
def test_a_promised_fault_that_does_not_happen_fails_the_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Nemesis, "_kill", lambda nemesis: False)
    result = run_seed(1, Options(swarm=replace(QUIET, faults=("kill",))))
    assert result.failure is not None
    assert result.failure.kind == "coverage"
    assert "kill" in result.failure.text


def test_a_cluster_that_does_not_recover_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def keep_cut(nemesis: Nemesis) -> None:
        nemesis.world.network.cut([(a, b) for a in (1, 2, 3) for b in (1, 2, 3) if a != b])

    monkeypatch.setattr(Nemesis, "heal", keep_cut)
    result = run_seed(1, Options(swarm=QUIET))
    assert result.failure is not None
    assert result.failure.kind == "liveness"


def test_an_exception_is_a_crash(monkeypatch: pytest.MonkeyPatch) -> None:
    from rayft.actors.database.state_machine.state_machine import StateMachine

    def broken(machine: StateMachine) -> float:
        raise ZeroDivisionError("a defect")

    monkeypatch.setattr(StateMachine, "run_pending", broken)
    result = run_seed(1, Options(swarm=QUIET))
    assert result.failure is not None
    assert result.failure.kind == "crash"
    assert "a defect" in result.failure.text


def test_a_failure_says_how_to_see_it_again(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fails(clients: object) -> None:
        raise SimulationFailure("correctness", "Some check", "something is wrong")

    monkeypatch.setattr("tests.servers.simulation.clients.Clients.scan", fails)
    monkeypatch.setattr(Swarm, "draw", classmethod(lambda cls, random: QUIET))
    assert main(["--seeds", "1", "--first", "7"]) == 1
    output = capsys.readouterr().out
    assert "seed 7 failed, correctness: Some check" in output
    assert "something is wrong" in output
    assert "servers = 3" in output
    assert "python -m tests.servers.simulation --seed 7 --trace" in output
    assert output.endswith("0 passed, 1 failed\n")


def test_success_is_said_in_the_last_line(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(Swarm, "draw", classmethod(lambda cls, random: QUIET))
    assert main(["--seeds", "2", "--first", "3"]) == 0
    assert capsys.readouterr().out.endswith("\n2 passed, 0 failed\n")
