"""Whole servers with checkpoints: when they take one, and what they do about a damaged file."""

from typing import Any

import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.base import limits
from rayft.actors.database.databases.changes import (
    CreateBranch,
    CreateDatabase,
    DropDatabase,
    IfTaken,
    encode_change,
)
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.server import scrubber
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.storage import checkpoint_writer, compaction
from rayft.actors.database.storage.snapshots import mark_of
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.graph.storage.digest import digest

pytestmark = pytest.mark.extended(needs="whole servers")

MIB = 2**20
TEXTS = "UNWIND range(1, 300) AS i CREATE (:N {text: 'needle ' + toString(i)})"


def new_cluster(size: int = 3, **settings: Any) -> LittleCluster:
    cluster = LittleCluster(size, log_size_snapshot_threshold=1_000, **settings)
    assert cluster.write(TEXTS).status is Status.DONE
    return cluster


def checkpoint(cluster: LittleCluster) -> None:
    cluster.pass_time(0.3)
    for server in cluster.servers.values():
        server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
    cluster.settle()


def is_up_to_date(server: Server) -> bool:
    name = server.assembly.snapshots.newest()
    return name is not None and mark_of(name)[0] == server.machine.replica.applied_index


def damage(server: Server) -> None:
    """Stop a server, and change a byte of its strings on the disk."""
    server.die()
    for path, data in server.disk.files.items():
        if path.endswith(".blocks") and b"needle 7" in data:
            server.disk.overwrite(path, data.replace(b"needle 7", b"noodle 7", 1))
            return
    raise AssertionError("no file has the strings")


def slow_leader(cluster: LittleCluster, clock: str) -> Server:
    """The leader, which advances the cluster's attribute ``clock`` whenever it applies entries."""
    server = cluster.leader()
    apply = server.machine.apply

    def slowly(entries: Any) -> None:
        setattr(cluster, clock, getattr(cluster, clock) + 0.3 * compaction.REPLAY_SECONDS)
        apply(entries)

    server.machine.apply = slowly
    return server


def test_a_checkpoint_is_due_when_the_log_would_take_long_to_apply() -> None:
    cluster = new_cluster(1)
    server = slow_leader(cluster, "processor_seconds")
    for taken in (False, False, False, True, False):
        cluster.write("CREATE ()")
        assert is_up_to_date(server) == taken
    assert cluster.pass_time(compaction.IDLE_SECONDS + 0.2, lambda: is_up_to_date(server))


def test_a_burst_of_heavy_writes_takes_few_checkpoints() -> None:
    cluster = new_cluster(1)
    server = slow_leader(cluster, "processor_seconds")
    for _ in range(2):  # after a pause, the first one comes early again
        taken = []
        for number in range(1, 41):
            cluster.write("CREATE ()")
            taken += [number] * is_up_to_date(server)
        assert taken in ([4, 29], [4, 30])
        assert cluster.pass_time(compaction.IDLE_SECONDS + 0.2, lambda: is_up_to_date(server))
        cluster.pass_time(0.5, lambda: False)


def test_the_time_that_writes_wait_for_the_processor_makes_no_checkpoint_due() -> None:
    cluster = new_cluster(1)
    server = slow_leader(cluster, "now")
    for _ in range(5):
        cluster.write("CREATE ()")
        assert not is_up_to_date(server)


@pytest.mark.parametrize(("grown_mib", "taken"), [(5, False), (20, True)])
def test_a_checkpoint_is_due_when_data_has_used_much_of_its_room(
    grown_mib: int, taken: bool
) -> None:
    cluster = new_cluster(1, queries=QuerySettings(server_bytes_max=100 * MIB))
    server, used = cluster.leader(), [10 * MIB]
    server.memory = ProcessMemory()
    server.memory.resident_bytes = lambda: used[0]  # type: ignore[method-assign]
    server.start()
    cluster.write("CREATE ()")
    used[0] += grown_mib * MIB
    cluster.pass_time(1.0)
    assert is_up_to_date(server) == taken


def test_a_graph_that_has_not_changed_is_not_visited(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = new_cluster()
    checkpoint(cluster)
    visited, write_root = [], checkpoint_writer.write_root
    monkeypatch.setattr(
        checkpoint_writer,
        "write_root",
        lambda *given, **named: visited.append(1) or write_root(*given, **named),
    )
    cluster.leader().machine.writer.propose(log_commands.encode(log_commands.DigestAsked()))
    checkpoint(cluster)
    assert all(map(is_up_to_date, cluster.servers.values())) and not visited
    cluster.write("CREATE ()")
    checkpoint(cluster)
    assert len(visited) == 3


def test_damage_that_nobody_reads_is_found_and_repaired(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scrubber, "FIRST_SECONDS", 1.0)
    cluster = new_cluster()
    checkpoint(cluster)
    leader = cluster.leader()
    victim = next(server for server in cluster.servers.values() if server is not leader)
    damage(victim)
    victim.start()
    cluster.pass_time(2.0)
    leader.die()
    victim.start()
    assert victim.alive and digest(victim.view()) == digest(leader.view())


def test_a_server_alone_fails_only_the_statements_that_need_a_damaged_block() -> None:
    cluster = new_cluster(1)
    checkpoint(cluster)
    server = cluster.leader()
    damage(server)
    server.start()
    copy = "MATCH (n:N) SET n.copy = n.text + '!'"
    reply = cluster.write(copy)
    assert reply.status is Status.FAILED and b"is repairing it" in reply.body
    assert cluster.write("MATCH (n:N) SET n.seen = true").status is Status.DONE
    cluster.pass_time(1.0)
    assert cluster.write(copy).status is Status.DONE


def test_idle_databases_are_closed_once_a_checkpoint_has_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "OPEN_DATABASES_MIN", 0)
    monkeypatch.setattr(limits, "DATABASE_IDLE_SECONDS", 0.0)
    cluster = new_cluster()
    for name in ("idle", "held"):
        cluster.ask(requests.ChangeDatabases, change=encode_change(CreateDatabase(name)))
        cluster.write("CREATE ()", database=name)
    held = cluster.ask(requests.Begin, "CREATE ()", database="held")

    def open_on_leader() -> set[str]:
        cluster.pass_time(1.0)
        return {d.name for d in cluster.leader().machine.replica.databases.open} & {"idle", "held"}

    assert open_on_leader() == {"idle", "held"}
    checkpoint(cluster)
    assert open_on_leader() == {"held"}
    assert cluster.ask(requests.Commit, transaction=held.id).status is Status.DONE
    cluster.write("CREATE ()", database="idle")
    checkpoint(cluster)
    assert not open_on_leader()
    for server in cluster.servers.values():
        databases = server.start().machine.replica.databases
        assert [databases.named(name).head.node_count for name in ("idle", "held")] == [2, 2]


def test_the_files_of_a_dropped_database_are_freed_without_further_writes() -> None:
    def block_bytes() -> int:
        files = cluster.leader().disk.files
        return sum(len(files[path]) for path in files if path.endswith(".blocks"))

    cluster = new_cluster(1)
    cluster.ask(requests.ChangeDatabases, change=encode_change(CreateDatabase("big")))
    cluster.write("UNWIND range(1, 50000) AS i CREATE ({x: rand(), y: rand()})", database="big")
    checkpoint(cluster)
    before = block_bytes()
    cluster.ask(requests.ChangeDatabases, change=encode_change(DropDatabase("big")))
    assert cluster.pass_time(compaction.IDLE_SECONDS + 2, lambda: block_bytes() < before - 500_000)


def test_branches_share_their_parents_blocks_and_chunks_across_restarts() -> None:
    def block_bytes() -> int:
        cluster.ask(requests.FreeMemory)
        checkpoint(cluster)
        return server.assembly.snapshots.blocks.base.size

    cluster = new_cluster(1)
    server = cluster.leader()
    cluster.write("UNWIND range(1, 30000) AS i CREATE (n {i: i, s: 'n' + i})-[:R {w: rand()}]->(n)")
    alone, names = block_bytes(), [f"neo4j@b{number}" for number in range(4)]
    for _ in range(2):
        for number, name in enumerate(names):
            change = CreateBranch(name, if_taken=IfTaken.SKIP)
            cluster.ask(requests.ChangeDatabases, change=encode_change(change))
            query = f"MATCH (n) WHERE n.i = {number + 1} SET n.s = randomUUID() CREATE (n)-[:R]->()"
            assert cluster.write(query, database=name).status is Status.DONE
        assert block_bytes() < 1.1 * alone
        databases = server.start().machine.replica.databases
        parent, branch = (databases.named(name).head for name in ("neo4j", names[0]))
        assert parent.table.chunks[0] is branch.table.chunks[0]
    assert branch.relationship_count == parent.relationship_count + 2
