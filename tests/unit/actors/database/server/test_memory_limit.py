"""The limit on memory, with whole servers whose resident memory the test sets."""

import gc
import weakref
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.base import limits
from rayft.actors.database.execution.memory_pool import default_limit
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Administer,
    Begin,
    Commit,
    FreeMemory,
    Pull,
    Run,
    StorageInfo,
)
from rayft.actors.database.server import reclaimer
from rayft.actors.database.server.reclaimer import servers_on_host
from rayft.actors.database.state_machine import capacity_watch
from rayft.actors.database.state_machine.log_commands import FRAGMENT_BYTES
from rayft.actors.platform.process_memory import ProcessMemory, is_scarce, machine_bytes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.bolt.status import MEMORY_POOL_OUT_OF_MEMORY
from rayft.graph.engine import BatchedStatement
from rayft.graph.errors import GraphError
from rayft.graph.storage.cells.stored_values import DECODED
from tests.support.checkers.integrity import check_integrity
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.extended(needs="whole servers")

MIB = 2**20
LIMIT = 100 * MIB
LARGE = "UNWIND range(1, 2000) AS i CREATE (:N {name: 'name' + i})"
SMALL = "CREATE (:N {name: 'small'})"


class Memory(ProcessMemory):
    """``freed_mib`` stays resident until it is trimmed."""

    def __init__(self) -> None:
        self.used_mib = 10.0
        self.freed_mib = 0.0
        self.garbage_mib = 0.0  # the part of ``used_mib`` that a collection frees

    def resident_bytes(self) -> int:
        return int((self.used_mib + self.freed_mib) * MIB)

    def trim(self) -> None:
        self.freed_mib = 0

    def collect(self) -> None:
        self.used_mib, self.garbage_mib = self.used_mib - self.garbage_mib, 0


def limited_cluster(**settings: Any) -> LittleCluster:
    cluster = LittleCluster(queries=QuerySettings(server_bytes_max=LIMIT), **settings)
    for server in cluster.servers.values():
        server.memory = Memory()
        server.start()
    cluster.write("UNWIND range(1, 10) AS i CREATE (:N {i: i})")
    return cluster


def follower(cluster: LittleCluster) -> Server:
    leader = cluster.leader()
    return next(server for server in cluster.servers.values() if server is not leader)


def is_refused(reply: Reply) -> bool:
    assert reply.status is not Status.FAILED or reply.head.decode() == MEMORY_POOL_OUT_OF_MEMORY
    return reply.status is Status.FAILED


def storage(cluster: LittleCluster) -> dict[str, Any]:
    rows, _ = unpack(cluster.ask(StorageInfo).body, 0, RESULTS)
    return {item: value for _, item, value in rows}


# --- Writes ---------------------------------------------------------------------------------------


@pytest.mark.sampled(2)
@pytest.mark.parametrize("of_leader", [True, False])
@pytest.mark.parametrize(
    ("used_mib", "refused", "large", "small"),
    [(60, None, False, False), (72, "large", True, False), (96, "adding", True, True)],
)
def test_the_voter_with_the_least_room_decides(
    of_leader: bool, used_mib: int, refused: str | None, large: bool, small: bool
) -> None:
    cluster = limited_cluster()
    leader = cluster.leader()
    server = leader if of_leader else follower(cluster)
    server.memory.used_mib = used_mib
    cluster.pass_time(2.0)
    assert storage(cluster).get("refused_writes") == refused
    kinds = {s: [note.kind for note in notes] for s, notes in leader.machine.unhealthy().items()}
    assert kinds == ({server.id: ["memory"]} if refused else {})
    reply = cluster.write(LARGE)
    assert is_refused(reply) == large
    assert (b"Server %d has no room in memory" % server.id in reply.body) == large
    assert is_refused(cluster.write(SMALL)) == small
    assert leader.leads


def use_up_reserve(cluster: LittleCluster) -> int:
    """Write 10 kB at a time until that is refused, and return how many writes were taken."""
    write = "CREATE (:Filler {text: apoc.text.repeat('x', 10000)})"
    return next(count for count in range(200) if is_refused(cluster.write(write)))


@pytest.mark.slow
@pytest.mark.parametrize("of_leader", [True, False])
def test_small_writes_have_a_reserve_each_time_that_memory_is_full(of_leader: bool) -> None:
    cluster = limited_cluster()
    memory = (cluster.leader() if of_leader else follower(cluster)).memory
    for _ in range(2):
        memory.used_mib = 80
        cluster.pass_time(2.0)
        assert is_refused(cluster.write(LARGE)) and storage(cluster)["refused_writes"] == "large"
        assert 40 < use_up_reserve(cluster) < 60
        cluster.pass_time(2.0)
        assert is_refused(cluster.write(SMALL)) and storage(cluster)["refused_writes"] == "adding"
        assert storage(cluster)["refusal"].startswith("Writes that add data are refused")
        memory.used_mib = 60
        cluster.pass_time(0.2)


def test_what_frees_memory_works_when_it_is_full_and_then_writes_do() -> None:
    cluster = limited_cluster()
    cluster.write("CREATE INDEX by_i FOR (n:N) ON (n.i)")
    for _ in range(20):  # until a generated function runs it
        cluster.write("CREATE (:N {text: toString(rand())})")
    leader = cluster.leader()
    leader.memory.used_mib = 80
    cluster.pass_time(2.0)
    use_up_reserve(cluster)
    root = leader.machine.replica.database.head
    heap = root.node_columns[root.key_names.ids["text"]].heap
    values = heap.count
    for statement in (
        "CREATE (:N {text: toString(rand())})",
        "MATCH (n:N) SET n.text = 'new'",
        "CREATE INDEX FOR (n:N) ON (n.text)",
    ):
        assert is_refused(cluster.write(statement)), statement
    assert heap.count == values, "a refused write has left its values behind"
    for statement in (
        "MATCH (n:N) RETURN count(n)",
        "MERGE (n:N {i: 1})",
        "MATCH (n:N) REMOVE n.text",
        "DROP INDEX by_i",
        "MATCH (n:N) DETACH DELETE n",
    ):
        assert cluster.ask(Autocommit, statement, rows=-1).status is Status.DONE, statement
    leader.memory.used_mib, leader.memory.freed_mib = 10, 70
    cluster.pass_time(0.2)
    assert not is_refused(cluster.write(LARGE))
    cluster.pass_time(11.0)
    assert leader.machine.unhealthy() == {} and "refused_writes" not in storage(cluster)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("index", "used_mib", "at_once", "refused"),
    [
        ("VECTOR INDEX FOR (n:N) ON n.i", 5, 2, False),
        ("FULLTEXT INDEX FOR (n:N) ON EACH [n.i]", 5, 2, False),
        ("FULLTEXT INDEX FOR (n:N) ON EACH [n.i]", 5, 10, True),
        ("VECTOR INDEX FOR (n:N) ON n.i", 10, 2, True),
        ("INDEX FOR (n:N) ON (n.i)", 5, 2, True),
    ],
)
def test_a_search_index_need_not_fit_in_memory(monkeypatch, index, used_mib, at_once, refused):
    cluster = limited_cluster()
    for server in cluster.servers.values():
        server.memory.used_mib = used_mib
    cluster.pass_time(2.0)
    monkeypatch.setattr("rayft.graph.storage.writes.growth._INDEX_ENTRY_BYTES", LIMIT // 5)
    monkeypatch.setattr("rayft.graph.storage.writes.growth.FILL_ROWS_MAX", at_once)
    assert is_refused(cluster.write(f"CREATE {index}")) == refused


def test_a_refused_long_write_keeps_no_index_alive() -> None:
    cluster = limited_cluster()
    cluster.write("CREATE TEXT INDEX names FOR (n:N) ON (n.name)")
    leader = cluster.leader()
    index = weakref.ref(leader.view().schema.indexes["names"])
    leader.machine.writer.long_writes.expects_long = lambda context: True
    leader.memory.used_mib = 72
    cluster.pass_time(0.2)
    gc.disable()
    try:
        assert is_refused(cluster.write(LARGE))
        assert cluster.write("DROP INDEX names").status is Status.DONE
        assert index() is None
    finally:
        gc.enable()


def test_garbage_is_collected_after_a_write_while_memory_is_short() -> None:
    cluster = limited_cluster()
    memory = cluster.leader().memory
    memory.used_mib = 80
    cluster.pass_time(0.2)
    memory.garbage_mib = 70
    cluster.write("MATCH (n:N) DELETE n")
    assert cluster.pass_time(6.0, lambda: memory.used_mib == 10)


@pytest.mark.parametrize(("peak_mib", "left_mib"), [(20, 12), (40, 10)])
def test_garbage_is_collected_once_large_work_has_ended(peak_mib: int, left_mib: int) -> None:
    cluster = limited_cluster()
    memory = follower(cluster).memory
    memory.used_mib = peak_mib
    cluster.pass_time(1.0)
    memory.used_mib, memory.garbage_mib = 12, 2
    cluster.pass_time(1.0)
    assert memory.used_mib == left_mib


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("used_mib", "has_room_again", "advised"), [(72, True, 0), (72, False, 1), (96, True, 1)]
)
def test_a_load_that_is_only_slowed_down_logs_no_error(
    monkeypatch: pytest.MonkeyPatch, used_mib: int, has_room_again: bool, advised: int
) -> None:
    monkeypatch.setattr(capacity_watch, "STALLED_SECONDS", 5.0)
    errors: list[str] = []
    log = SimpleNamespace(error=lambda text, **_: errors.append(text), info=lambda *_, **__: None)
    monkeypatch.setattr(capacity_watch, "log", log)
    cluster = LittleCluster(1, queries=QuerySettings(server_bytes_max=LIMIT))
    server = cluster.servers[1]
    server.memory = Memory()
    server.start()
    for _ in range(4):
        server.memory.used_mib = used_mib
        cluster.pass_time(1.0)
        assert is_refused(cluster.write(LARGE))
        server.memory.used_mib = 40 if has_room_again else used_mib
        cluster.pass_time(1.0)
        assert is_refused(cluster.write(LARGE)) != has_room_again
    assert errors == ["memory is short; delete data, or raise --memory_limit"] * advised


def test_a_transaction_is_refused_at_commit_if_memory_has_filled_since() -> None:
    cluster = limited_cluster()
    begun = cluster.submit(Begin)
    cluster.answer(begun)
    assert not is_refused(cluster.ask(Run, LARGE, transaction=begun))
    follower(cluster).memory.used_mib = 72
    cluster.pass_time(0.2)
    assert is_refused(cluster.ask(Commit, transaction=begun))
    assert cluster.leader().view().node_count == 10


def test_writes_count_until_the_servers_have_measured_them() -> None:
    cluster = limited_cluster()
    follower(cluster).memory.used_mib = 69
    cluster.pass_time(0.2)
    outcomes = [is_refused(cluster.write(LARGE)) for _ in range(5)]  # no time passes
    assert not outcomes[0] and outcomes[-1]
    assert storage(cluster)["refused_writes"] == "large"
    cluster.pass_time(0.2)
    assert not is_refused(cluster.write(LARGE))


def test_a_server_that_is_gone_holds_up_no_writes() -> None:
    cluster = limited_cluster()
    server = follower(cluster)
    server.memory.used_mib = 80
    cluster.pass_time(2.0)
    server.die()
    cluster.pass_time(7.0)
    assert not is_refused(cluster.write(LARGE))


# --- One budget for all that runs -----------------------------------------------------------------


def sorted_rows(count: int) -> str:
    return f"UNWIND range(1, {count}) AS i RETURN toString(i) AS text ORDER BY i DESC"


def test_unread_results_add_up_and_the_largest_makes_room() -> None:
    cluster = limited_cluster()
    leader = cluster.leader()
    large = cluster.submit(Autocommit, sorted_rows(120_000), rows=1)
    assert cluster.answer(large).status is Status.MORE
    held_mib = storage(cluster)["query_memory"] / MIB
    assert held_mib > 4
    pool = leader.machine.executor.memory
    leader.memory.resident_bytes = lambda: int((87 - held_mib) * MIB) + pool.lent_bytes()
    assert cluster.ask(Autocommit, sorted_rows(30_000), rows=1).status is Status.MORE
    reply = cluster.ask(Pull, cursor=large, rows=1)
    assert is_refused(reply) and b"--memory_limit" in reply.body
    assert storage(cluster)["query_memory"] / MIB < held_mib
    assert storage(cluster)["transactions_stopped_for_memory"] == 1


def test_a_query_that_does_not_fit_is_stopped_and_small_ones_are_not() -> None:
    cluster = limited_cluster()
    cluster.leader().memory.used_mib = 96
    assert is_refused(cluster.ask(Autocommit, sorted_rows(50_000), rows=1))
    assert cluster.ask(Autocommit, sorted_rows(10), rows=-1).status is Status.DONE
    assert storage(cluster)["query_memory"] == 0


def test_freed_memory_is_returned_before_anybody_is_stopped() -> None:
    cluster = limited_cluster()
    cluster.leader().memory.freed_mib = 85
    assert cluster.ask(Autocommit, sorted_rows(50_000), rows=1).status is Status.MORE


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("freed_mib", "kept_mib"), [(20, 20), (40, 0)])
def test_a_program_keeps_its_freed_pages_until_it_grows(freed_mib: int, kept_mib: int) -> None:
    cluster = limited_cluster()
    memory = cluster.leader().memory
    memory.has_program = True
    cluster.pass_time(2.0)
    reservation = cluster.leader().machine.executor.memory.open_reservation(None)
    memory.freed_mib = freed_mib
    cluster.pass_time(2.0)
    assert memory.freed_mib == freed_mib
    del reservation
    cluster.pass_time(2.0)
    assert memory.freed_mib == kept_mib


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("written_bytes", "freed_mib", "kept_mib"), [(MIB, 2, 2), (1_000, 2, 0), (MIB, 5, 0)]
)
def test_a_program_keeps_the_buffers_of_a_load_while_memory_is_ample(
    written_bytes: int, freed_mib: int, kept_mib: int
) -> None:
    cluster = limited_cluster()
    memory, pool = cluster.leader().memory, cluster.leader().machine.executor.memory
    memory.has_program = True
    cluster.pass_time(2.0)
    memory.freed_mib = freed_mib
    pool.log_bytes += written_bytes
    pool.note_freed()
    pool.sweep(pool.measured.index)
    assert memory.freed_mib == kept_mib
    cluster.pass_time(2.0)
    assert memory.freed_mib == 0


@pytest.mark.parametrize(("freed_mib", "kept_mib"), [(2, 2), (5, 0)])
def test_freed_pages_stay_during_work_while_memory_is_ample(freed_mib: int, kept_mib: int) -> None:
    cluster = limited_cluster()
    leader = cluster.leader()
    reservation = leader.machine.executor.memory.open_reservation(None)
    leader.memory.freed_mib = freed_mib
    cluster.pass_time(1.0)
    assert leader.memory.freed_mib == kept_mib
    del reservation
    cluster.pass_time(2.0)
    assert leader.memory.freed_mib == 0


def test_the_memory_of_queries_is_not_taken_for_data() -> None:
    cluster = limited_cluster()
    cluster.pass_time(0.2)
    cluster.ask(Autocommit, sorted_rows(30_000), rows=1)
    cluster.leader().memory.used_mib = 85
    cluster.pass_time(3.0)
    assert not is_refused(cluster.write(LARGE))


def test_reservations_that_are_not_yet_resident_count() -> None:
    pool = limited_cluster().leader().machine.executor.memory
    first = pool.open_reservation(None)
    second = pool.open_reservation(None)
    first.resize(50 * MIB)
    with pytest.raises(GraphError, match="all running queries share"):
        second.resize(50 * MIB)
    del first
    second.resize(50 * MIB)


def test_an_idle_transaction_is_closed_when_memory_runs_out_and_told_why() -> None:
    cluster = limited_cluster()
    begun = cluster.submit(Begin)
    cluster.answer(begun)
    cluster.leader().memory.used_mib = 85
    cluster.pass_time(3.0)
    assert cluster.ask(Run, "RETURN 1", transaction=begun, rows=-1).status is Status.DONE
    cluster.leader().memory.used_mib = 90
    cluster.pass_time(0.2)
    assert is_refused(cluster.ask(Run, "RETURN 1", transaction=begun))


# --- Memory comes back ----------------------------------------------------------------------------


def test_all_servers_drop_deleted_strings_without_another_write() -> None:
    cluster = limited_cluster()
    cluster.write("UNWIND range(1, 5000) AS i CREATE (:Gone {name: 'name' + i})")
    cluster.pass_time(0.2)
    cluster.write("MATCH (n:Gone) DELETE n")
    cluster.pass_time(0.3)
    roots = [server.view() for server in cluster.servers.values()]
    for root in (*roots, cluster.leader().machine.replica.database.leader_view.root):
        assert root.node_columns[root.key_names.ids["name"]].heap.count == 1


def test_the_cache_of_decoded_values_gives_way_when_memory_is_short() -> None:
    cluster = LittleCluster(
        1, queries=QuerySettings(server_bytes_max=LIMIT), log_size_snapshot_threshold=100_000
    )
    server = cluster.servers[1]
    server.memory = Memory()
    server.start()
    cluster.write("UNWIND range(1, 2000) AS i CREATE (:N {text: apoc.text.repeat('x', 1000) + i})")
    assert cluster.ask(FreeMemory).status is Status.DONE
    for used_mib, is_cached in (50, True), (75, False):
        server.memory.used_mib = used_mib
        for _ in range(2):
            cluster.ask(Autocommit, "MATCH (n:N) RETURN max(n.text)", rows=-1)
            cluster.pass_time(0.2)
        assert (DECODED.size_bytes > MIB) == is_cached


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("written", "checkpoints"), [(1, 0), (40_000, 1)])
def test_growth_beside_a_running_statement_causes_a_checkpoint_if_much_was_written(
    written: int, checkpoints: int
) -> None:
    cluster = limited_cluster(log_size_snapshot_threshold=100_000)
    leader = cluster.leader()
    thread = leader.assembly.machine_thread
    cluster.pass_time(1.0)
    reservation = leader.machine.executor.memory.open_reservation(None)
    reservation.resize(40 * MIB)
    leader.memory.used_mib += 40
    cluster.write(f"MATCH (n:N {{i: 1}}) SET n.text = apoc.text.repeat('x', {written})")
    cluster.pass_time(1.0)
    assert thread.saved_count == 0, "the statement's own memory is no reason"
    leader.memory.used_mib += 25
    cluster.pass_time(1.0)
    assert thread.saved_count == checkpoints


@pytest.mark.parametrize("is_reading", [False, True])
def test_batches_that_are_stopped_for_memory_say_so(
    monkeypatch: pytest.MonkeyPatch, is_reading: bool
) -> None:
    cluster = limited_cluster()
    pool = cluster.leader().machine.executor.memory
    step = BatchedStatement.next

    def stopped(statement: BatchedStatement, *arguments: Any) -> Any:
        found = None if is_reading else step(statement, *arguments)
        for transaction, size in pool._holders() if statement.batches else ():
            pool._stop(transaction, size)
        return found or step(statement, *arguments)

    monkeypatch.setattr(BatchedStatement, "next", stopped)
    reply = cluster.write(
        "UNWIND range(1, 20000) AS i CALL () { CREATE () } IN TRANSACTIONS OF 5000 ROWS"
    )
    assert is_refused(reply)
    assert b"--memory_limit" in reply.body and b"Earlier batches stay committed" in reply.body


def test_the_log_stays_within_its_part_of_the_limit() -> None:
    cluster = limited_cluster(log_size_snapshot_threshold=100_000)
    leader = cluster.leader()
    for turn in range(16):
        cluster.write(f"MATCH (n:N {{i: 1}}) SET n.text = apoc.text.repeat('{turn:x}', 1000000)")
        cluster.pass_time(0.1)
    cluster.pass_time(6.0)
    status = leader.core.status()
    kept_bytes = (status.last_index - status.first_index) * FRAGMENT_BYTES
    assert kept_bytes < 10 * MIB


@pytest.mark.parametrize("on_a_fork", [False, True])
def test_free_memory_answers_when_even_a_little_garbage_is_gone(
    monkeypatch: pytest.MonkeyPatch, on_a_fork: bool
) -> None:
    monkeypatch.setattr(reclaimer, "takes_long", lambda root: on_a_fork)
    cluster = limited_cluster()
    cluster.write("UNWIND range(1, 5000) AS i CREATE (:Kept {i: i, name: 'name' + i})")
    cluster.pass_time(0.2)
    cluster.write("MATCH (n:Kept) WHERE n.i <= 500 DELETE n")
    cluster.pass_time(0.3)
    leader = cluster.leader()
    name = leader.view().key_names.ids["name"]
    assert leader.view().node_columns[name].heap.count == 5001
    assert cluster.ask(FreeMemory).status is Status.DONE
    assert leader.view().node_columns[name].heap.count == 4501


def names_in_memory(server: Server) -> int:
    root = server.view()
    heap = root.node_columns[root.key_names.ids["name"]].heap
    return int(heap.count - heap.adopted.count)


@pytest.mark.slow
@pytest.mark.parametrize("by_command", [False, True])
def test_what_is_compacted_after_the_last_write_goes_to_files(by_command: bool) -> None:
    cluster = limited_cluster(log_size_snapshot_threshold=100_000)
    cluster.write("UNWIND range(1, 9000) AS i CREATE (:Kept {i: i, name: 'name' + i})")
    cluster.pass_time(0.2)
    cluster.write("MATCH (n:Kept) WHERE n.i <= 4000 DELETE n")
    server = follower(cluster)
    server.assembly.machine_thread.save_now(cluster.leader().core.commit_index)
    cluster.pass_time(1.0)
    if by_command:
        answers: list[bool] = []
        server.assembly.reclaimer.free(lambda: answers.append(True))
        assert cluster.pass_time(1.0, lambda: bool(answers))
        assert server.view().node_columns[server.view().key_names.ids["name"]].heap.count == 5001
    else:
        assert names_in_memory(server) == 5000
        cluster.pass_time(6.0)
    assert names_in_memory(server) == 0
    cluster.pass_time(5.0)
    last_index = server.core.commit_index
    cluster.pass_time(6.0)
    assert server.core.commit_index == last_index, "an idle cluster goes on writing"


def test_a_long_write_does_not_undo_what_a_checkpoint_has_freed_meanwhile() -> None:
    cluster = limited_cluster(log_size_snapshot_threshold=100_000)
    cluster.write("UNWIND range(1, 9000) AS i CREATE (:Kept {i: i})")
    leader = cluster.leader()
    long_writes = leader.machine.writer.long_writes
    endings: list[Any] = []
    submit = long_writes._submit
    long_writes._submit = endings.append
    long_writes.expects_long = lambda context: True
    request = cluster.submit(Autocommit, "MATCH (n:Kept {i: 9000}) SET n.i = 0")
    assert cluster.pass_time(1.0, lambda: bool(endings))
    assert leader.assembly.machine_thread.saved_count == 0
    leader.assembly.machine_thread.save_now(leader.core.commit_index)
    cluster.pass_time(0.1)
    submit(endings.pop())
    assert cluster.answer(request).status is Status.DONE
    root = leader.view()
    assert root.node_columns[root.key_names.ids["i"]].chunks[0].extent is not None
    assert root.node_properties(9009) == {"i": 0}
    assert check_integrity(root).valid


def test_a_new_graph_is_reopened_after_large_work_while_small_writes_go_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "REOPENED_IDS_MIN", 10_000)
    monkeypatch.setattr(reclaimer, "_CALM_BYTES", 50_000)
    cluster = limited_cluster(log_size_snapshot_threshold=100_000)
    load = "UNWIND range(1, 6000) AS i CREATE (:A {name: 'a' + i})-[:R {w: i}]->(:B {late: i})"
    cluster.write(load)
    servers = cluster.servers.values()
    tables = [weakref.ref(server.view().table) for server in servers]
    for _ in range(40):
        assert cluster.write("MATCH (n:N {i: 1}) SET n.late = 0").status is Status.DONE
        cluster.pass_time(0.2)
    assert [table() for table in tables] == [None] * 3
    cluster.write(load)
    cluster.write("MATCH (a:A) WHERE a.name ENDS WITH '7' DETACH DELETE a")
    cluster.pass_time(0.2)
    for server in servers:
        root = server.view()
        assert check_integrity(root).valid and root.relationship_count == 10_800
        assert all(root.node_properties(node) for node in root.scan_nodes(None, 0, 30_000)[0])


def test_a_checkpoint_is_installed_beside_a_large_graph() -> None:
    cluster = limited_cluster(log_size_snapshot_threshold=10)
    server = follower(cluster)
    server.memory.used_mib, server.cut = 60, True
    for _ in range(30):
        cluster.write(SMALL)
    server.cut = False
    cluster.pass_time(3.0)
    assert server.alive and server.view().node_count == 40


# --- The default limit ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("cgroup", "files", "mib"),
    [
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": 300 * MIB}, 300),
        ("0::/a/b", {"a/b/memory.max": 200 * MIB, "a/memory.max": 300 * MIB}, 200),
        ("0::/a", {"a/memory.max": 2048 * MIB}, 2048),
        ("0::/a", {"a/memory.max": "max", "a/memory.high": 250 * MIB}, 250),
        ("0::/a", {"a/memory.max": 200 * MIB, "a/memory.high": "max"}, 200),
        ("0::/not/in/the/container", {"memory.max": 400 * MIB}, 400),
        ("4:cpu,memory:/a\n0::/", {"memory/a/memory.limit_in_bytes": 500 * MIB}, 500),
        ("4:memory:/", {"memory/memory.limit_in_bytes": 2**63 - 4096}, None),
    ],
)
def test_cgroups(tmp_path: Path, cgroup: str, files: dict[str, Any], mib: int | None) -> None:
    host_bytes = machine_bytes(tmp_path)
    paths = {"proc/self/cgroup": cgroup} | {f"sys/fs/cgroup/{n}": v for n, v in files.items()}
    for name, value in paths.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    assert machine_bytes(tmp_path) == (min(mib * MIB, host_bytes) if mib else host_bytes)
    assert is_scarce(0, 1, tmp_path) == bool(mib or host_bytes <= 2048 * MIB)
    assert is_scarce(2**40, 1, tmp_path)


@pytest.mark.parametrize(
    ("hosts", "sharing"),
    [
        (["10.0.0.1", "10.0.0.2", "10.0.0.3"], [1, 1, 1]),
        (["10.0.0.1", "10.0.0.1", "[fd00::3]"], [2, 2, 1]),
        (["localhost", "127.0.0.2", "[::1]"], [3, 3, 3]),
    ],
)
def test_servers_of_one_machine_share_it(hosts: list[str], sharing: list[int]) -> None:
    addresses = [f"{host}:700{number}" for number, host in enumerate(hosts)]
    places = dict(enumerate([*addresses, addresses[0]], 1))
    members = [SimpleNamespace(server_id=number, address=text) for number, text in places.items()]
    membership: Any = SimpleNamespace(members=members, witnesses=(4,))
    assert [servers_on_host(membership, n, places[n]) for n in (1, 2, 3)] == sharing
    # Servers that --servers has added are told no address.
    assert [servers_on_host(membership, n, "") for n in (1, 2, 3)] == sharing
    assert servers_on_host(membership, 5, places[1]) == sharing[0] + 1  # it is about to join


def test_servers_have_their_shares_as_soon_as_one_is_added(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reclaimer, "host_key", lambda host: "one machine")
    cluster = LittleCluster(1)
    servers = cluster.leader(), cluster.join()
    cluster.pass_time(1.0)
    for server in servers:
        server.memory.machine_bytes = 4096 * MIB
        monkeypatch.setattr(server.assembly, "sweep", lambda: None)
    assert cluster.ask(Administer, "ADD SERVER 2 AT '10.0.0.2:7000'").status is Status.DONE
    assert cluster.pass_time(5, lambda: 2 in servers[1].core.membership.voters)
    for server in servers:
        assert server.machine.executor.memory.limit_bytes == default_limit(server.memory, 2)


def test_a_server_has_its_share_before_it_applies_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reclaimer, "host_key", lambda host: "one machine")
    cluster = LittleCluster()
    cluster.leader()
    cluster.pass_time(1.0)
    server = follower(cluster)
    server.die()
    server.memory = Memory()
    server.memory.machine_bytes = 4096 * MIB
    server.start()
    share = default_limit(server.memory, 3)
    assert server.machine.executor.memory.limit_bytes == share
    assert DECODED.bytes_max == share // 16


@pytest.mark.parametrize(
    ("machine_mib", "servers", "limit_mib"), [(4096, 1, 3402), (4096, 3, 1200), (512, 3, 320)]
)
def test_the_default_limit(machine_mib: int, servers: int, limit_mib: int) -> None:
    process = ProcessMemory()
    process.machine_bytes = machine_mib * MIB
    process.empty_bytes, process.shared_bytes = 160 * MIB, 100 * MIB
    assert default_limit(process, servers) // MIB == limit_mib


def test_a_database_in_a_program_leaves_no_memory_to_ray() -> None:
    process = ProcessMemory()
    process.machine_bytes = 512 * MIB
    process.has_program = True
    assert default_limit(process, 1) // MIB == 460
