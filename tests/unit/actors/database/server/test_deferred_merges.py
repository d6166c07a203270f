"""Checkpoints defer merges during a bulk load, and the server makes up for them afterwards."""

import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.database.server import deferred_merges, reclaimer
from tests.support.checkers.integrity import check_integrity

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(autouse=True)
def small_loads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deferred_merges, "STORED_BYTES_MIN", 0)
    monkeypatch.setattr(reclaimer, "_CALM_BYTES", 10_000)


def loaded(size: int) -> LittleCluster:
    cluster = LittleCluster(size, log_size_snapshot_threshold=100_000)
    cluster.write("UNWIND range(1, 40) AS i CREATE (:N)")
    for _ in range(3):
        cluster.write("MATCH (a:N), (b:N) CREATE (a)-[:R]->(b)")
        cluster.pass_time(0.5)
        for server in cluster.servers.values():
            server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        cluster.pass_time(0.5)
    return cluster


def stored_runs(server: Server) -> list[int]:
    root = server.machine.replica.databases.stored[0].open()
    assert check_integrity(root).valid
    return [run.size for run in root.topology.outgoing.groups[0].runs]


def test_all_servers_merge_when_the_load_has_ended() -> None:
    cluster = loaded(3)
    assert [stored_runs(server) for server in cluster.servers.values()] == [[1_600] * 3] * 3
    cluster.pass_time(8.0)
    assert [stored_runs(server) for server in cluster.servers.values()] == [[4_800]] * 3
    counts = [server.assembly.machine_thread.saved_count for server in cluster.servers.values()]
    cluster.pass_time(12.0)
    assert counts == [each.assembly.machine_thread.saved_count for each in cluster.servers.values()]


def test_a_server_that_ended_during_a_load_merges_after_its_start() -> None:
    cluster = loaded(1)
    server = cluster.leader()
    server.die()
    server.start()
    assert stored_runs(cluster.leader()) == [1_600] * 3
    assert server.view().relationship_count == 4_800
    cluster.pass_time(8.0)
    assert stored_runs(server) == [4_800]


def test_little_data_is_merged_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deferred_merges, "STORED_BYTES_MIN", 2**20)
    assert stored_runs(loaded(1).leader()) == [4_800]
