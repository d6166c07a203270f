"""A release's directory of format 4 is converted, and the server dies at each step on the disk."""

from __future__ import annotations

import json
import tarfile
from collections import Counter
from copy import deepcopy
from functools import partial
from pathlib import Path
from random import Random

import numpy as np
import pytest
from little_cluster import LittleCluster

from rayft.graph.storage.digest import quick_digest
from rayft.graph.storage.store import Root
from tests.servers.simulation.disk import SimulatedDisk

pytestmark = pytest.mark.extended(needs="whole servers")

ARCHIVE = Path(__file__).parents[4] / "project/released/4560a8f/tenants.tar.xz"
# For each state: the number of relationship ends, a hash of its adjacency lists, and its digest.
Contents = dict[str, tuple[int, int, bytes]]


def released() -> tuple[SimulatedDisk, dict[str, int]]:
    """The release's files, and how many relationship ends it has found in each state."""
    disk = SimulatedDisk(Random(0), Counter())
    with tarfile.open(ARCHIVE) as archive:
        files = {one.name: archive.extractfile(one).read() for one in archive if one.isfile()}
    for name, data in files.items():
        if name.startswith("./server_1/"):
            disk.replace(name.removeprefix("./server_1/"), data)
    answers = json.loads(files["./answers.json"])
    del answers["backup"]
    return disk, {state: int(said[2].split()[0]) for state, said in answers.items()}


def root_of(cluster: LittleCluster, state: str) -> Root:
    databases = cluster.leader().machine.replica.databases
    name, _, index = state.partition("@rayft:v1:")
    database = databases.named(name)
    root = database.view()
    return databases.pasts.root_at(database.record, int(index), root) if index else root


def contents(cluster: LittleCluster, states: list[str]) -> Contents:
    found = {}
    for state in states:
        root = root_of(cluster, state)
        edges = np.array(root.expand(np.arange(root.next_node_id), "both"))
        found[state] = edges.shape[1], hash(edges.tobytes()), quick_digest(root)
    return found


def is_converted(cluster: LittleCluster, name: str = "shop") -> bool:
    databases = cluster.leader().machine.replica.databases
    return not databases.stored[databases.named(name).record.number].is_outdated()


def start(disk: SimulatedDisk, threshold: int = 1_000) -> LittleCluster:
    return LittleCluster(1, {1: disk}, log_size_snapshot_threshold=threshold)


def unlike_steps(steps: list[str]) -> set[int]:
    """The positions of the steps that repeat no earlier one.

    Between two renames, the conversion creates, writes and syncs many files in the same way.
    """
    positions = {}
    for number in range(len(steps)):
        renames = steps[:number].count("rename")
        neighbours = steps[max(0, number - 1) : number + 2]
        positions.setdefault((renames, *neighbours), number)
    return set(positions.values())


@pytest.mark.parametrize("with_repeated_steps", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_conversion_survives_a_kill_at_each_step(with_repeated_steps: bool) -> None:
    disk, ends = released()
    states = list(ends)
    expected = contents(start(deepcopy(disk), threshold=-1), states)
    assert {state: found[0] for state, found in expected.items()} == ends

    left: list[tuple[str, SimulatedDisk]] = []
    disk.on_operation = lambda step: left.append((step, deepcopy(disk)))
    cluster = start(disk)
    assert cluster.pass_time(30.0, partial(is_converted, cluster))
    disk.operation("end")
    assert {"create", "write", "sync", "rename", "remove"} <= {step for step, _ in left}

    were_converted = set()
    unlike = unlike_steps([step for step, _ in left])
    for number, (step, crashed) in enumerate(left):
        if number not in unlike and not with_repeated_steps:
            continue
        crashed.on_operation, crashed.random = None, Random(number)
        if step == "sync":  # a kill here would leave the same files as one at the next step
            crashed.power_cut()
        cluster = start(crashed)
        were_converted.add(is_converted(cluster))
        if step == "rename":  # a whole file is left over, and the conversion begins again
            assert cluster.pass_time(30.0, partial(is_converted, cluster))
        # Reading a state takes long, so they take turns until the last step.
        some = states if step == "end" else [states[number % len(states)]]
        assert contents(cluster, some).items() <= expected.items(), f"before {step} {number}"
    assert were_converted == {False, True}
    assert cluster.pass_time(
        30.0, lambda: bool(root_of(cluster, "shop@trial1")) and is_converted(cluster, "shop@trial1")
    )
    assert contents(start(crashed), ["shop@trial1"]).items() <= expected.items()
