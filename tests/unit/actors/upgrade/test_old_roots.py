"""A release's directory of format 4 is converted, and the server dies at each step on the disk."""

import json
import tarfile
from collections import Counter
from copy import deepcopy
from pathlib import Path
from random import Random

import numpy as np
import pytest
from little_cluster import LittleCluster

from rayft.actors.base import formats
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.upgrade import migrations
from rayft.actors.upgrade.roots.conversion import old_roots
from rayft.graph.storage.digest import quick_digest
from rayft.graph.storage.store import Root
from tests.servers.simulation.disk import SimulatedDisk

pytestmark = pytest.mark.extended(needs="whole servers")

ARCHIVE = Path(__file__).parents[3] / "project/released/4560a8f/tenants.tar.xz"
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


def old_graphs(disk: SimulatedDisk) -> list[int]:
    store = SnapshotStore(disk, read_only=True)
    return old_roots(store.read(store.newest())[1])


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


@pytest.mark.slow
@pytest.mark.parametrize("with_repeated_steps", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_conversion_survives_a_kill_at_each_step(with_repeated_steps: bool) -> None:
    disk, ends = released()
    states = list(ends)
    expected = contents(start(deepcopy(disk), threshold=-1), states)
    assert {state: found[0] for state, found in expected.items()} == ends

    left: list[tuple[str, SimulatedDisk]] = []
    count = len(old_graphs(disk))
    assert min(old_graphs(disk)) < -(2**40)  # past states are among them
    disk.on_operation = lambda step: left.append((step, deepcopy(disk)))
    start(disk)  # no time passes, so the server does not run yet
    disk.operation("end")
    assert {"create", "write", "sync", "rename", "remove"} <= {step for step, _ in left}

    counts = set()
    unlike = unlike_steps([step for step, _ in left])
    for number, (step, crashed) in enumerate(left):
        if number not in unlike and not with_repeated_steps:
            continue
        crashed.on_operation = None
        crashed.random = Random(number)
        if step == "sync":  # a kill here would leave the same files as one at the next step
            crashed.power_cut()
        counts.add(len(old_graphs(crashed)))
        # Converting and reading take long, so most steps only open the files, and read one state.
        converts = with_repeated_steps or step in ("rename", "end")
        cluster = start(crashed, threshold=1_000 if converts else -1)
        assert not (converts and old_graphs(crashed))
        some = states if step == "end" else [states[number % len(states)]]
        assert contents(cluster, some).items() <= expected.items(), f"before {step} {number}"
    assert counts == {count, 0}


def test_a_full_disk_postpones_the_conversion(monkeypatch) -> None:
    disk, ends = released()
    before = old_graphs(disk)
    with monkeypatch.context() as full:
        full.setattr(BlockDirectory, "room_bytes", lambda _: 0)
        cluster = start(disk)
    assert old_graphs(disk) == before
    assert contents(cluster, ["shop"])["shop"][0] == ends["shop"]
    cluster.servers[1].die()
    start(disk)
    assert not old_graphs(disk)


def test_a_member_of_an_old_cluster_converts_at_its_next_start(monkeypatch) -> None:
    """Its release must be able to open the directory, as long as the others may still run that."""
    disk, _ = released()
    before = old_graphs(disk)
    with monkeypatch.context() as member:
        member.setattr(
            "rayft.actors.database.server.opening.convert_checkpoint",
            lambda *given, is_alone: migrations.convert_checkpoint(*given, is_alone=False),
        )
        cluster = start(disk)
        assert old_graphs(disk) == before
        for _ in range(30):
            cluster.write("CREATE (:Later)")
        store = SnapshotStore(disk, read_only=True)
        assert cluster.pass_time(
            30, lambda: store.meta(store.newest()).log_format == formats.NEWEST
        )
        cluster.servers[1].die()
        assert old_graphs(disk)
        start(disk)
    assert not old_graphs(disk)
