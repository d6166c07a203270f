"""Whole servers with readers: what clients see of reads that run there, whatever goes wrong."""

import gc
import weakref
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from little_cluster import GATEWAY, Server
from msgspec import msgpack
from reader_cluster import ClientTransaction, Pending, ReaderCluster, rows_of

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import NotLeader
from rayft.actors.database.auth.passwords import hash_password
from rayft.actors.database.auth.role_changes import ChangePrivileges, CreateRole
from rayft.actors.database.auth.user_changes import CreateUser, GrantRoles, change_record
from rayft.actors.database.databases.changes import (
    AlterDatabase,
    CreateBranch,
    CreateDatabase,
    DropDatabase,
    IfTaken,
    RenameDatabase,
    encode_change,
)
from rayft.actors.database.gateway.cluster import readers as choosing
from rayft.actors.database.gateway.cluster.termination import NOWHERE, stop_retries
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.readers import messages, sizing
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replica_messages import CopyHead
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.statements.transaction_rows import ENDED, NOT_FOUND, ROW
from rayft.actors.database.storage.backup_file import MAGIC, read_backup_head
from rayft.actors.database.storage.snapshot_file import FileReader, read_parts
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.actors.raft.messages import TransferLeadership
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer, pack
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.codegen.policy import Generated
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.snapshot import read_snapshot
from tests.servers.life.disks import damaged_places
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")

MIB = 2**20
COUNT = "MATCH (n:N) RETURN count(n)"
NUMBERS = "MATCH (n:N) RETURN n.i"
SEVEN = "MATCH (n:N {text: 'needle 7'}) RETURN n.i"
RAISE = "MATCH (n:N {text: 'needle 7'}) SET n.i = n.i + 1 RETURN n.i"
TEXTS = "UNWIND range(1, 300) AS i CREATE (:N {i: i, text: 'needle ' + toString(i)})"
LINEARIZABLE = {"read_only": True, "staleness_ms_max": 0}
MODES = pytest.mark.parametrize("mode", [LINEARIZABLE, {}], ids=["read mode", "write mode"])


@pytest.fixture
def every_read_is_long(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Generated, "program", lambda *_: None)


def filled(size: int = 1, **settings: Any) -> tuple[ReaderCluster, Server]:
    cluster = ReaderCluster(size, **settings)
    assert cluster.write(TEXTS).status is Status.DONE
    cluster.pass_time(0.2)
    return cluster, cluster.leader()


def follower_of(cluster: ReaderCluster) -> Server:
    return next(server for server in cluster.servers.values() if not server.leads)


def in_reader(cluster: ReaderCluster, server: Server, query: str, **fields: Any) -> list[Any]:
    """The rows of an autocommit statement that a reader must have run."""
    rows = (transaction := cluster.begin(server, autocommit=True, **fields)).run(query)
    assert transaction.is_in_reader
    return rows


def in_server(cluster: ReaderCluster, server: Server, query: str, **fields: Any) -> list[Any]:
    rows = (transaction := cluster.begin(server, autocommit=True, **fields)).run(query)
    assert not transaction.is_in_reader
    return rows


def begun(cluster: ReaderCluster, server: Server, query: str, **fields: Any) -> ClientTransaction:
    """An explicit transaction whose first statement a reader has run."""
    (transaction := cluster.begin(server, **fields)).run(query)
    assert transaction.is_in_reader
    return transaction


def held(cluster: ReaderCluster, server: Server, query: str, **fields: Any) -> Pending:
    """Send a long read, and keep it running in the server's first reader."""
    cluster.readers(server)[0].threads.stalled = True
    pending = cluster.begin(server, autocommit=True, **fields).send(query)
    cluster.settle()
    assert not pending.outcome
    return pending


def code_of(action: Any, *arguments: Any) -> str:
    with pytest.raises((RequestFailed, GraphError)) as raised:
        action(*arguments)
    return raised.value.code


def value_of(reply: Reply) -> Any:
    return unpack(reply.body, 0, RESULTS)[0]


def storage(cluster: ReaderCluster) -> dict[str, Any]:
    return {item: value for _, item, value in value_of(cluster.ask(requests.StorageInfo))}


def change(cluster: ReaderCluster, what: Any) -> None:
    assert cluster.ask(requests.ChangeDatabases, change=encode_change(what)).status is Status.DONE


def shown(cluster: ReaderCluster) -> list[dict[str, Any]]:
    rows = value_of(cluster.ask(requests.ShowTransactions))
    return [dict(zip(ROW, row, strict=True)) for row in rows]


# --- What a read sees -----------------------------------------------------------------------------


@MODES
@pytest.mark.parametrize("size", [1, 3])
def test_reads_under_a_lease_send_their_server_nothing(mode: dict[str, Any], size: int) -> None:
    cluster, leader = filled(size)
    (reader,) = cluster.readers(leader)
    for _ in range(12):  # until the statement is known to be small, and the leader has a lease
        in_reader(cluster, leader, "RETURN 1", **mode)
    del reader.told[:], cluster.asked[:]
    cluster.write("CREATE (:N)")
    transaction = begun(cluster, leader, "RETURN 1", **mode)
    assert transaction.commit() == reader.applied_index == leader.core.commit_index
    assert not reader.told and not cluster.asked


def test_one_read_index_serves_the_reads_that_wait_on_a_follower() -> None:
    cluster, _ = filled(3)
    server = follower_of(cluster)
    (reader,) = cluster.readers(server)
    reader.told.clear()
    reads = [cluster.begin(server, autocommit=True).send(COUNT) for _ in range(5)]
    assert [rows_of(read.result().reply) for read in reads] == [[[300]]] * 5
    assert reader.told.count(messages.encode(messages.IndexWanted(1))) == 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_shared_log", [True, False])
def test_reads_are_linearizable_under_writes_and_checkpoints(has_shared_log: bool) -> None:
    cluster, leader = filled(3, has_shared_log=has_shared_log)
    rng, servers = Random(1), list(cluster.servers.values())
    writes, reads = [], []
    for _ in range(30):
        writes.append(cluster.begin(leader, autocommit=True).send("CREATE (:N)"))
        for _ in range(rng.randrange(24)):  # some steps of some processes, in any order
            rng.choice([*servers, cluster._loop]).run()
        done, mode = sum(bool(write.outcome) for write in writes), rng.choice((LINEARIZABLE, {}))
        transaction = cluster.begin(rng.choice(servers), autocommit=True, **mode)
        reads.append((transaction, transaction.send(COUNT), done))
        if rng.random() < 0.1:
            cluster.checkpoint(rng.choice(servers))
        cluster.pass_time(rng.choice((0.0, 0.0, 0.05)))
    for _, pending, least in reads:
        assert rows_of(pending.result().reply)[0][0] - 300 >= least
    assert all(transaction.is_in_reader for transaction, _, _ in reads)


def test_a_reader_waits_for_a_bookmark_and_refuses_what_is_too_stale() -> None:
    cluster, _ = filled(3)
    server = follower_of(cluster)
    in_reader(cluster, server, COUNT, **LINEARIZABLE)
    server.cut = True
    index = cluster.write("CREATE (:N)").index
    assert in_reader(cluster, server, COUNT, read_only=True) == [[300]]
    cluster.pass_time(0.1)
    assert in_server(cluster, server, COUNT, read_only=True, staleness_ms_max=50) == [[301]]
    server.cut = False
    cluster.pass_time(0.3)
    assert in_reader(cluster, server, COUNT, read_only=True, bookmark=index) == [[301]]


@MODES
def test_a_transaction_keeps_its_state_and_its_time(mode: dict[str, Any]) -> None:
    cluster, server = filled()
    query = "MATCH (n:N) RETURN count(n), toString(datetime.transaction())"
    first = (transaction := cluster.begin(server, **mode)).run(query)
    for _ in range(3):
        cluster.pass_time(0.1)
        cluster.write("CREATE (:N)")
        cluster.checkpoint(server)
    cluster.pass_time(0.3)
    assert transaction.run(query) == first and transaction.is_in_reader
    transaction.run("EXPLAIN RETURN 1")
    assert transaction.run(query) == first and not transaction.is_in_reader
    assert first[0][0] == 300


def test_readers_have_all_databases_and_branches() -> None:
    cluster, server = filled()
    change(cluster, CreateDatabase("shop"))
    change(cluster, CreateBranch("trial", parent="neo4j"))
    cluster.write("CREATE (:N)", database="neo4j@trial")
    for _ in ("from the log", "from a checkpoint"):
        counts = [
            in_reader(cluster, server, COUNT, database=d) for d in ("", "shop", "neo4j@trial")
        ]
        assert counts == [[[300]], [[0]], [[301]]]
        cluster.checkpoint(server)
        cluster.pass_time(0.2)


def test_readers_guard_older_branches() -> None:
    cluster, server = filled()
    for request in (
        CreateUser("bob", hash_password("secret"), change_required=False),
        CreateRole("clerk", "reader"),
        ChangePrivileges("DENY", "traverse", ("clerk",), elements=("NODE",), names=("Secret",)),
        GrantRoles(("clerk",), ("bob",)),
    ):
        packed = Packer().pack(change_record(request))
        assert cluster.ask(requests.ChangeUsers, change=packed).status is Status.DONE
    change(cluster, CreateBranch("trial", parent="neo4j"))
    as_bob = {"database": "neo4j@trial", "impersonated": "bob"}
    assert in_reader(cluster, server, COUNT, **as_bob) == [[300]]
    cluster.write("MATCH (n:N {i: 7}) SET n:Secret")
    assert code_of(cluster.begin(server, autocommit=True, **as_bob).run, COUNT) == codes.FORBIDDEN


@pytest.mark.parametrize("checkpointed", [False, True])
def test_a_dropped_database_ends_its_transactions(checkpointed: bool) -> None:
    cluster, server = filled()
    change(cluster, CreateDatabase("shop"))
    transaction = begun(cluster, server, COUNT, database="shop", **LINEARIZABLE)
    if checkpointed:
        cluster.checkpoint(server)
        cluster.pass_time(0.1)
    change(cluster, DropDatabase("shop"))
    assert code_of(transaction.run, COUNT) == codes.DATABASE_UNAVAILABLE
    assert code_of(cluster.begin(server, database="shop").run, COUNT) == codes.DATABASE_NOT_FOUND


def test_reads_of_the_past_stay_on_the_server() -> None:
    cluster, server = filled()
    change(cluster, AlterDatabase("neo4j", past_seconds=3600))
    earlier = f"neo4j@{bookmark_of(cluster.write('CREATE (:N)').index)}"
    cluster.write("CREATE (:N)")
    assert in_server(cluster, server, COUNT, database=earlier, read_only=True) == [[301]]
    assert in_reader(cluster, server, COUNT) == [[302]]
    diff = f"CALL rayft.past.diff('{earlier.partition('@')[2]}') YIELD change"
    assert in_reader(cluster, server, diff) == [["created"]]
    commits = "CALL rayft.past.states() YIELD commits"
    assert in_reader(cluster, server, commits) == [[1], [1], [None]]


def test_a_result_in_a_reader_is_pulled_and_discarded() -> None:
    cluster, server = filled()
    result = (transaction := cluster.begin(server)).send(NUMBERS, rows=1).result()
    assert rows_of(result.reply) == [[1]] and transaction.fetch(result, 2) == [[2], [3]]
    assert transaction.fetch(result, None) == [] and transaction.is_in_reader
    assert code_of(transaction.fetch, result) == codes.LEADER_SWITCH


def test_a_backup_is_made_by_a_reader() -> None:
    cluster, server = filled()
    transaction = cluster.begin(server, autocommit=True)
    steps = transaction.steps.back_up(requests.Statement("BACKUP DATABASE"))
    rows = rows_of(transaction.start(steps).result().reply)
    head = read_backup_head(FileReader(*read_parts([part for (part,) in rows]), MAGIC))
    assert head.nodes == 300 and transaction.is_in_reader


def test_a_reader_makes_the_copy_of_an_embedded_replica() -> None:
    cluster, server = filled()
    cluster.checkpoint(server)
    cluster.pass_time(0.2)
    transaction = cluster.begin(server, autocommit=True)
    statement = requests.Statement("BACKUP DATABASE", pack({"replica": True}))
    (head,), *rows = rows_of(transaction.start(transaction.steps.back_up(statement)).result().reply)
    position = msgpack.decode(head, type=CopyHead).position
    replica = server.machine.replica
    assert (position.cluster_id, position.term) == (replica.cluster_id, replica.applied_term)
    assert position.index == position.search_after == replica.applied_index
    assert read_snapshot(part for (part,) in rows).node_count == 300 and transaction.is_in_reader


@pytest.mark.parametrize("checkpointed", [False, True])
def test_a_reader_searches_all_kinds_of_indexes(checkpointed: bool) -> None:
    cluster, server = filled()
    cluster.write("CREATE TEXT INDEX FOR (n:N) ON (n.text)")
    cluster.write("CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.text]")
    cluster.write("CREATE VECTOR INDEX near FOR (n:N) ON n.vector")
    if checkpointed:
        cluster.checkpoint(server)
    cluster.write("CREATE (:N {text: 'needle 77', vector: [1, 2]})")
    cluster.pass_time(0.2)
    assert in_reader(cluster, server, COUNT) == [[301]]
    for search in (
        "MATCH (n:N) WHERE n.text ENDS WITH 'e 77' RETURN count(n)",
        "CALL db.index.fulltext.queryNodes('words', '77') YIELD node RETURN count(node)",
    ):
        assert in_reader(cluster, server, search) == [[2]]
    search = "CALL db.index.vector.queryNodes('near', 5, [1, 1]) YIELD node RETURN count(node)"
    assert in_reader(cluster, server, search) == [[1]]
    assert begun(cluster, server, "RETURN 7", **LINEARIZABLE).run(search) == [[1]]


def test_a_search_stays_on_the_server_until_a_checkpoint_has_its_index(monkeypatch) -> None:
    monkeypatch.setattr("rayft.graph.storage.writes.index_maintenance.FILL_ROWS_MAX", 5)
    cluster, server = filled()
    cluster.write("MATCH (n:N) SET n.vector = [1, id(n)]")
    with monkeypatch.context() as patched:
        patched.setattr(SPARE_MEMORY, "may_fill_index", lambda: False)
        cluster.write("CREATE VECTOR INDEX near FOR (n:N) ON n.vector")
        cluster.pass_time(0.2)
        assert in_reader(cluster, server, COUNT) == [[300]]
    assert server.view().schema.indexes["near"].filled.wait(60)
    search = "CALL db.index.vector.queryNodes('near', 5, [1, 1]) YIELD node RETURN count(node)"
    assert in_server(cluster, server, search) == [[5]]


def test_a_write_without_a_keyword_is_seldom_offered_and_is_done_once() -> None:
    cluster, server = filled()
    (reader,), offered = cluster.readers(server), []
    submit = reader.reader.submit
    reader.reader.submit = lambda *arguments: [offered.append(arguments), submit(*arguments)]
    for _ in range(choosing.DECLINED_RUNS + 2):
        in_server(cluster, server, "CALL apoc.create.node(['N'], {})")
    assert len(offered) == 2
    assert in_reader(cluster, server, COUNT) == [[302 + choosing.DECLINED_RUNS]]


# --- Transactions that go on at the leader --------------------------------------------------------


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seconds", [0.0, 2.0], ids=["at once", "later"])
@pytest.mark.parametrize("home", [ReaderCluster.leader, follower_of], ids=["leader", "follower"])
def test_a_transaction_writes_on_the_snapshot_that_it_has_read(home: Any, seconds: float) -> None:
    cluster, leader = filled(3)
    transaction = begun(cluster, home(cluster), COUNT)
    (name,) = [one.name for one in cluster.readers(home(cluster))[0].reader._transactions.all()]
    cluster.write("CREATE (:N)")
    cluster.pass_time(seconds)
    cluster.write("CREATE (:N)")
    transaction.run("CREATE (:N)")
    assert transaction.run(COUNT) == [[301]] and transaction.steps.server == leader.id
    assert [row["transaction"] for row in shown(cluster)] == [name]
    transaction.commit()
    assert in_reader(cluster, leader, COUNT) == [[303]]
    assert not cluster.readers(home(cluster))[0].reader.executor.transactions.all()


@pytest.mark.parametrize(
    ("read", "is_true"),
    [(COUNT, True), ("RETURN rand(), randomUUID(), datetime()", True), (SEVEN, False)],
)
def test_an_overtaken_transaction_goes_on_if_what_a_reader_has_told_it_holds(
    read: str, is_true: bool
) -> None:
    cluster, server = filled()
    transaction = begun(cluster, server, read)
    cluster.write(RAISE)
    if is_true:
        assert transaction.run(RAISE) == [[9]]
    else:
        assert code_of(transaction.run, RAISE) == codes.OUTDATED


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("read", "is_true"), [(SEVEN, True), (COUNT, False)])
def test_a_new_leader_takes_a_transaction_if_its_rows_are_the_same(
    read: str, is_true: bool
) -> None:
    cluster, old = filled(3)
    transaction = begun(cluster, follower_of(cluster), read)
    old.cut = True
    cluster.write("CREATE (:N)")
    if is_true:
        assert transaction.run(RAISE) == [[8]] and transaction.commit()
    else:
        assert code_of(transaction.run, RAISE) == codes.OUTDATED


@pytest.mark.parametrize("is_name_reused", [False, True])
def test_a_transaction_writes_to_its_database_after_a_rename(is_name_reused):
    cluster, server = filled()
    change(cluster, CreateDatabase("shop"))
    transaction = begun(cluster, server, COUNT, database="shop")
    change(cluster, RenameDatabase("shop", "archive"))
    if is_name_reused:
        change(cluster, CreateDatabase("shop"))
    transaction.run("CREATE (:N)")
    transaction.commit()
    assert cluster.begin(server, autocommit=True, database="archive").run(COUNT) == [[1]]


def test_transactions_that_usually_write_later_begin_on_the_leader() -> None:
    cluster, server = filled()

    def begins_in_reader(later: str, **mode: Any) -> bool:
        (transaction := cluster.begin(server, **mode)).run(SEVEN)
        was_in_reader = transaction.is_in_reader
        transaction.run(later)
        transaction.commit()
        return was_in_reader

    runs = choosing.Readers.moved_runs
    assert [begins_in_reader(RAISE) for _ in range(runs + 2)] == [True] + [False] * (runs + 1)
    assert begins_in_reader(COUNT, **LINEARIZABLE) and in_reader(cluster, server, SEVEN)
    assert [begins_in_reader(COUNT) for _ in range(runs + 2)] == [False] * runs + [True] * 2


def test_a_result_stays_in_its_reader_while_its_transaction_writes() -> None:
    cluster, server = filled()
    result = (transaction := cluster.begin(server)).send(NUMBERS, rows=1).result()
    transaction.run("CREATE (:N {i: 0})")
    assert len(shown(cluster)) == 1
    assert transaction.fetch(result) == [[i] for i in range(2, 301)]
    transaction.commit()
    cluster.pass_time(0.1)
    assert in_reader(cluster, server, COUNT) == [[301]] and not shown(cluster)


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_transaction_in_read_mode_cannot_write(has_moved: bool) -> None:
    cluster, server = filled()
    transaction = begun(cluster, server, COUNT, **LINEARIZABLE)
    transaction.run("EXPLAIN RETURN 1" if has_moved else "RETURN 1")
    assert code_of(transaction.run, RAISE) == "Neo.ClientError.Statement.AccessMode"


@pytest.mark.parametrize("fields", [{"serializable": True}, {"idempotency_key": b"mine"}])
def test_transactions_that_pass_the_log_begin_on_the_leader(fields: dict[str, Any]) -> None:
    cluster, server = filled()
    (transaction := cluster.begin(server, **fields)).run(COUNT)
    assert not transaction.is_in_reader


def test_the_leader_lets_go_of_the_views_that_no_reader_needs() -> None:
    cluster, server = filled()
    transaction, kept = begun(cluster, server, COUNT), server.machine.kept_views
    database, index = server.machine.replica.database, server.core.commit_index
    cluster.write("CREATE (:N)")
    cluster.pass_time(1.0)
    assert kept.at(database, index).root.node_count == 300
    transaction.commit()
    cluster.pass_time(3.5)
    assert kept.at(database, index) is None


# --- What operators see ---------------------------------------------------------------------------


@pytest.mark.usefixtures("every_read_is_long")
def test_a_read_in_a_reader_is_shown_terminated_counted_and_logged() -> None:
    cluster, server = filled()
    in_reader(cluster, server, NUMBERS)
    pending = held(cluster, server, COUNT)
    (row,) = shown(cluster)
    assert (row["query"], row["status"]) == (COUNT, "Running")
    assert (storage(cluster)["readers"], storage(cluster)["reader_queries"]) == (1, 1)
    name = row["transaction"]
    assert value_of(cluster.ask(requests.Terminate, names=[name])) == {name: ENDED}
    (reader,) = cluster.readers(server)
    reader.threads.stalled = False
    assert code_of(pending.result) == codes.TRANSACTION_TERMINATED and not shown(cluster)
    totals = {one["query"]: one for one in value_of(cluster.ask(requests.QueryStatistics))}
    assert (totals[NUMBERS]["rows"], totals[COUNT]["failures"]) == (300, 1)
    (line,) = [m for m in map(messages.decode_for_server, reader.told) if hasattr(m, "fields")]
    assert (line.fields["outcome"], line.fields["transaction"]) == ("terminated", name)
    in_reader(cluster, server, NUMBERS)
    assert storage(cluster)["queries_run_by_readers"] == 3
    in_reader(cluster, server, NUMBERS)
    assert value_of(cluster.ask(requests.QueryStatistics, reset=True)) == []
    assert value_of(cluster.ask(requests.QueryStatistics)) == []


def test_the_loop_leaves_a_readers_line_for_the_query_log_to_a_lane() -> None:
    """A stalled disk would hold up the heartbeats, since only steps can lose the loop."""
    cluster, server = filled()
    lines, executor = [], server.assembly.executor
    executor.runtime = replace(executor.runtime, log_query=lines.append)
    (reader,) = cluster.readers(server)
    reader.reader.executor.runtime.log_query({"query": COUNT})
    assert reader.outbound.run() and not lines
    cluster.settle()
    assert lines == [{"query": COUNT}]


def test_a_terminated_transaction_neither_moves_nor_commits() -> None:
    cluster, server = filled()
    writing, ending = begun(cluster, server, COUNT), begun(cluster, server, COUNT)
    cluster.ask(requests.Terminate, names=[row["transaction"] for row in shown(cluster)])
    assert code_of(writing.run, RAISE) == code_of(ending.commit) == codes.TRANSACTION_TERMINATED


# --- Checkpoints ----------------------------------------------------------------------------------


@pytest.mark.usefixtures("every_read_is_long")
def test_a_result_outlives_the_merge_of_its_files_which_are_then_let_go() -> None:
    cluster, server = filled()
    cluster.checkpoint(server)
    cluster.pass_time(0.2)
    (reader,) = cluster.readers(server)
    files = reader.reader.follower._snapshots.blocks.base.files
    ((number, file),) = [(number, weakref.ref(one)) for number, one in files.items()]
    del files
    transaction = cluster.begin(server, autocommit=True)
    result = transaction.send("MATCH (n:N) RETURN n.text", rows=10).result()
    while number in server.assembly.snapshots.blocks.base.files:
        cluster.write("MATCH (n:N) SET n.text = toString(rand()), n.i = n.i + 1")
        cluster.checkpoint(server)
        cluster.pass_time(0.2)
        assert cluster._ids < 100, "the file is never merged"
    assert in_reader(cluster, server, "MATCH (n:N) RETURN min(n.i) > 1") == [[True]]
    assert transaction.fetch(result) == [[f"needle {i}"] for i in range(11, 301)]
    cluster.pass_time(0.1)
    gc.collect()
    assert file() is None


def test_an_open_result_keeps_only_its_own_checkpoint(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ProcessMemory, "collect", lambda _: gc.collect())
    cluster, server = filled()
    (reader,), transaction = cluster.readers(server), cluster.begin(server, autocommit=True)
    result, seen = transaction.send(NUMBERS, rows=1).result(), []
    for _ in range(3):
        seen.append(weakref.ref(reader.reader.follower.replica.databases))
        cluster.write("CREATE (:N)")
        cluster.checkpoint(server)
        cluster.pass_time(0.1)
    assert [databases() is not None for databases in seen] == [True, False, False]
    assert len(transaction.fetch(result)) == 299
    cluster.pass_time(0.1)
    assert seen[0]() is None


def test_a_reader_follows_a_server_that_gets_a_snapshot() -> None:
    cluster, leader = filled(3, log_size_snapshot_threshold=10)
    behind = follower_of(cluster)
    (reader,) = cluster.readers(behind)
    behind.cut, before = True, behind.core.last_index
    for _ in range(25):
        cluster.write("CREATE (:N)")
    assert leader.core.log.base_index > before
    behind.cut = False
    cluster.pass_time(3.0, lambda: reader.applied_index >= before + 25)
    cluster.pass_time(0.1)
    assert in_reader(cluster, behind, COUNT, **LINEARIZABLE) == [[325]]
    assert cluster.readers(behind) == [reader]


# --- Faults ---------------------------------------------------------------------------------------


@pytest.mark.usefixtures("every_read_is_long")
def test_a_killed_reader_fails_its_transactions_for_a_retry_and_is_started_again() -> None:
    cluster, server = filled()
    result = (transaction := cluster.begin(server)).send(NUMBERS, rows=10).result()
    pending = held(cluster, server, COUNT)
    cluster.readers(server)[0].kill()
    assert code_of(transaction.fetch, result) == codes.LEADER_SWITCH
    assert len(in_server(cluster, server, NUMBERS)) == 300
    answered = pending.result()
    assert rows_of(answered.reply) == [[300]] and answered.server < 0
    assert storage(cluster)["readers_lost"] == 1 and not shown(cluster)


@pytest.mark.usefixtures("every_read_is_long")
def test_a_statement_that_kills_readers_never_reaches_the_server() -> None:
    cluster, server = filled()
    pending = held(cluster, server, COUNT)
    cluster.readers(server)[0].kill()
    assert cluster.pass_time(1.0, lambda: bool(cluster.readers(server)))
    cluster.readers(server)[0].threads.stalled = True
    cluster.pass_time(0.3)
    cluster.readers(server)[0].kill()
    assert code_of(pending.result) == codes.STATEMENT_EXECUTION_FAILED
    server.assembly.fleet.stop()
    with pytest.raises(NotLeader, match="reader process"):
        cluster.begin(server).run(COUNT)
    assert not [request for request in cluster.asked if type(request) is requests.Begin]


def test_a_reader_that_falls_behind_leaves_its_reads_to_the_server_and_holds_up_no_write() -> None:
    cluster, server = filled()
    (reader,) = cluster.readers(server)
    reader.lane.stalled = True
    assert cluster.write("CREATE (:N)").status is Status.DONE
    assert cluster.begin(server).run(COUNT) == [[301]]
    cluster.pass_time(0.5)
    assert storage(cluster)["readers"] == 0
    reader.lane.stalled = False
    cluster.pass_time(0.1)
    assert in_reader(cluster, server, COUNT) == [[301]]
    assert not reader.reader.executor.transactions.all()


def paused_under(step: str, **fields: Any) -> tuple[ReaderCluster, Pending, str]:
    """Pause a reader under a step of a transaction. Returns that step and the transaction's id."""
    cluster, server = filled()
    if step == "first statement":
        pending = held(cluster, server, COUNT, **fields)
    else:
        transaction = cluster.begin(server, autocommit=step == "next rows", **fields)
        result = transaction.send(NUMBERS, rows=1).result()
    (row,) = shown(cluster)
    cluster.readers(server)[0].pause()
    if step == "later statement":
        pending = transaction.send(COUNT)
    elif step == "next rows":
        pending = transaction.start(transaction.steps.fetch(result, 1))
    elif step == "late commit":
        cluster.pass_time(0.5)
        pending = transaction.start(transaction.steps.commit())
    return cluster, pending, row["transaction"]


@pytest.mark.usefixtures("every_read_is_long")
@pytest.mark.parametrize("step", ["first statement", "later statement", "next rows", "late commit"])
def test_a_timeout_does_not_wait_for_a_paused_reader(step: str) -> None:
    cluster, pending, _ = paused_under(step, timeout_ms=400)
    assert cluster.pass_time(1.6, lambda: bool(pending.outcome))
    assert code_of(pending.result) == codes.TRANSACTION_TIMED_OUT


@pytest.mark.usefixtures("every_read_is_long")
@pytest.mark.parametrize("step", ["first statement", "later statement", "next rows"])
def test_terminate_does_not_wait_for_a_paused_reader(step: str) -> None:
    cluster, pending, name = paused_under(step)
    assert not stop_retries(cluster.routers[1], [name], "another user") and not pending.outcome
    assert stop_retries(cluster.routers[1], [name], None) == {name: NOWHERE}
    assert code_of(pending.result) == codes.TRANSACTION_TERMINATED
    cluster.readers(cluster.leader())[0].pause(False)
    cluster.pass_time(0.1)
    assert not shown(cluster)


def test_a_server_does_not_deny_the_transactions_of_a_paused_reader() -> None:
    cluster, server = filled()
    transaction, (reader,) = begun(cluster, server, COUNT), cluster.readers(server)
    name = shown(cluster)[0]["transaction"]
    reader.pause()
    assert (
        "reader process did not answer"
        in value_of(cluster.ask(requests.Terminate, names=[name]))[name]
    )
    reader.pause(False)
    cluster.settle()
    assert code_of(transaction.run, COUNT) == codes.TRANSACTION_TERMINATED
    assert value_of(cluster.ask(requests.Terminate, names=[name])) == {name: NOT_FOUND}


def test_a_silent_reader_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "STALL_SECONDS_MAX", 3.0)
    cluster, server = filled()
    (reader,) = cluster.readers(server)
    reader.inbound.stalled = True
    assert not shown(cluster)
    cluster.pass_time(2.1)
    assert in_server(cluster, server, COUNT) == [[300]]
    assert cluster.pass_time(2.0, lambda: not reader.alive)
    cluster.pass_time(0.3)
    assert in_reader(cluster, server, COUNT) == [[300]]


@pytest.mark.sampled(1)
@MODES
def test_the_readers_of_a_deposed_leader_show_nothing_stale(mode: dict[str, Any]) -> None:
    cluster, old = filled(3)
    (reader,) = cluster.readers(old)
    in_reader(cluster, old, COUNT)
    old.cut = True
    undone = make_request(Autocommit, "CREATE (:N), (:N)", id=999, term=old.core.term)
    old.assembly.dispatcher.submit(GATEWAY, [undone])
    assert cluster.write("CREATE (:N)").status is Status.DONE
    assert in_server(cluster, old, COUNT, **mode) == [[301]]
    old.cut = False
    cluster.pass_time(1.0)
    assert in_reader(cluster, old, COUNT, **mode) == [[301]]
    assert cluster.readers(old) == [reader]


def test_a_leader_takes_its_lease_off_the_shared_log_before_it_hands_over() -> None:
    cluster, leader = filled(3)
    in_reader(cluster, leader, COUNT)
    shared_log = leader.assembly.fleet._shared_log
    leases = []
    assert shared_log.posting().lease_until > cluster.now
    send = leader.send
    leader.send = lambda *message: [leases.append(shared_log.posting().lease_until), send(*message)]
    leader.inbox.post(TransferLeadership(NOBODYS_TOKEN))
    cluster.settle()
    assert leases and not any(leases)


def test_damage_that_a_reader_finds_is_repaired_by_its_server() -> None:
    cluster, _ = filled(3)
    server = follower_of(cluster)
    cluster.checkpoint(server)
    for path, data in server.disk.files.items():
        if path.endswith(".blocks"):
            server.disk.overwrite(path, data.replace(b"needle 7", b"noodle 7", 1))
    cluster.introduce(server.start())
    cluster.pass_time(1.0)
    query = "MATCH (n:N {i: 7}) RETURN n.text"
    assert cluster.begin(server, autocommit=True).run(query) == [["needle 7"]]
    assert cluster.pass_time(3.0, lambda: not damaged_places(server)) and server.alive
    cluster.pass_time(1.0)
    assert in_reader(cluster, server, f"{query} AS text") == [["needle 7"]]


# --- Number and memory ----------------------------------------------------------------------------


def test_two_cores_get_no_reader_no_shared_log_and_no_kept_views() -> None:
    cluster, server = filled(readers=None, cores=2)
    assert not server.launcher.started and storage(cluster)["readers"] == 0
    assert (
        server.assembly.fleet._shared_log is server.machine.replica.databases.replaced_views is None
    )


def test_small_reads_fill_one_reader_before_the_next_and_avoid_a_long_one() -> None:
    cluster, server = filled(readers=3)

    def places(query: str, count: int) -> list[int]:
        reads = [cluster.begin(server, autocommit=True).send(query) for _ in range(count)]
        return [read.result().server for read in reads]

    filled_at = choosing.FILLED_IF_BUSY
    assert len({place for _ in range(5) for place in places("RETURN 1", 3 * filled_at)}) == 1
    for reader in cluster.readers(server):
        reader.load = 1.0
    cluster.pass_time(2)
    for _ in range(15):  # until each reader knows that the statement is small
        places("RETURN 1", 3 * filled_at)
    first, *others, last = places("RETURN 1", filled_at + 1)
    assert set(others) == {first} != {last}
    for reader in cluster.readers(server):
        reader.threads.stalled = True
    held(cluster, server, "UNWIND range(1, 9) AS i RETURN i")
    assert places("RETURN 1", 1) == [first]
    cluster.pass_time(2 * choosing.LONG_SECONDS)
    assert places("RETURN 1", 1) == [last]


@pytest.mark.usefixtures("every_read_is_long")
def test_the_number_of_readers_follows_the_load(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sizing, "KEPT_SECONDS", 1.0)
    cluster, server = filled(readers=None, cores=4)
    assert not server.launcher.started
    scheduler, running = server.machine.executor.scheduler, []
    monkeypatch.setattr(scheduler, "_run_long", running.append)
    for _ in range(5):
        cluster.begin(server, autocommit=True).send(COUNT)
    cluster.pass_time(0.5)
    assert len(cluster.readers(server)) == 2
    for task in running:
        task()
    in_reader(cluster, server, COUNT)
    for reader in cluster.readers(server):
        reader.threads.stalled = True
    for _ in range(3):
        cluster.begin(server, autocommit=True).send(COUNT)
        cluster.pass_time(2 * choosing.LONG_SECONDS)
    assert [len(reader.running) for reader in cluster.routers[1].delivery.readers.values()] == [
        1,
        1,
    ]
    running[-1]()
    for reader in cluster.readers(server):
        reader.threads.stalled = False
    cluster.pass_time(2.5)
    assert not cluster.readers(server) and storage(cluster)["readers_lost"] == 0


def test_readers_draw_on_the_memory_limit_of_their_server() -> None:
    cluster, server = filled(queries={"server_bytes_max": 250 * MIB})
    (reader,), pool = cluster.readers(server), server.machine.executor.memory
    reader.memory.resident_bytes = lambda: 200 * MIB  # type: ignore[method-assign]
    cluster.pass_time(0.2)
    assert pool.readers_bytes == storage(cluster)["reader_memory"] == 200 * MIB
    collect = "UNWIND range(1, {}) AS i WITH collect(i) AS all RETURN size(all)"
    assert in_reader(cluster, server, collect.format(1000)) == [[1000]]
    transaction = begun(cluster, server, COUNT)
    cluster.pass_time(0.1)
    assert "OutOfMemory" in code_of(in_server, cluster, server, collect.format(9_000_000))
    transaction.commit()
    server.memory.resident_bytes = lambda: 130 * MIB  # type: ignore[method-assign]
    cluster.pass_time(0.5)
    assert not cluster.readers(server) and not pool.readers_bytes
    assert len(server.launcher.started) == 1


@pytest.mark.usefixtures("every_read_is_long")
def test_idle_readers_give_way_before_a_statement_is_stopped() -> None:
    cluster, server = filled(readers=4, queries={"server_bytes_max": 1000 * MIB})
    pool, readers = server.machine.executor.memory, cluster.readers(server)
    transaction = begun(cluster, server, COUNT)
    for reader in readers:
        reader.memory.resident_bytes = lambda: 215 * MIB  # type: ignore[method-assign]
    cluster.pass_time(0.2)
    pool.open_reservation(None).resize(300 * MIB)
    assert len(cluster.readers(server)) == 2 and not pool.stopped
    assert transaction.run(COUNT) == [[300]] and storage(cluster)["readers_lost"] == 0


@pytest.mark.usefixtures("every_read_is_long")
def test_a_reader_gives_way_as_soon_as_its_long_read_has_ended() -> None:
    cluster, server = filled(queries={"server_bytes_max": 1000 * MIB})
    pending = held(cluster, server, COUNT)
    cluster.pass_time(0.2)
    cluster.readers(server)[0].threads.stalled = False
    cluster.settle()
    assert pending.outcome
    server.machine.executor.memory.open_reservation(None).resize(800 * MIB)


def test_many_cores_get_no_more_readers_than_half_of_the_room_holds(monkeypatch) -> None:
    cluster, server = filled(readers=None, cores=32, queries={"server_bytes_max": 700 * MIB})
    assert len(cluster.readers(server)) == 1
    monkeypatch.setattr(sizing.Demand, "wanted", lambda _self, _running, _seconds, most, _: most)
    cluster.pass_time(0.5)
    assert len(cluster.readers(server)) == 3


def _part_of(whole: ClientTransaction, cluster: ReaderCluster, server: Server, number: int) -> Any:
    """The rows of one of two parts in the state of ``whole``, and whether a reader has run it."""
    task = cluster.begin(server, autocommit=True, read_only=True)
    request = requests.ReadPart(
        statement=requests.Statement(NUMBERS, rows=5),
        gateway=cluster.routers[server.id].view.key,
        transaction=whole.steps.begin.id,
        part=number,
        parts=2,
    )
    result = task.start(task.steps.read_part(whole.steps.server, request)).result()
    return rows_of(result.reply) + task.fetch(result), task.is_in_reader


@pytest.mark.parametrize("size", [1, 3])
def test_readers_run_the_parts_of_a_dataset_while_they_have_its_state(size: int) -> None:
    cluster, server = filled(size)
    whole = cluster.begin(server, **LINEARIZABLE)
    whole.start(whole.steps.open(away=True)).result()
    (first, in_reader), (second, _) = [_part_of(whole, cluster, server, at) for at in (0, 1)]
    assert in_reader and first and second and first + second == [[i] for i in range(1, 301)]
    cluster.write(RAISE)
    assert _part_of(whole, cluster, server, 0) == (first, False)
    assert len(cluster.servers[whole.steps.server].assembly.executor.transactions.all()) == 1
    whole.start(whole.steps.rollback()).result()
    with pytest.raises(RequestFailed):
        _part_of(whole, cluster, server, 0)


# --- The same outcome as without readers ----------------------------------------------------------

# A reader leaves PROFILE to its server.
SEARCH = "PROFILE CALL db.index.vector.queryNodes('near', 5, [1, 1]) YIELD node RETURN count(node)"
LOCAL = {"read_only": True, "staleness_ms_max": requests.ANY_STALENESS}


@pytest.mark.usefixtures("every_read_is_long")
def test_a_first_read_does_not_go_on_in_the_database_that_replaces_its_own() -> None:
    cluster, server = filled()
    change = encode_change(CreateDatabase("shop", if_taken=IfTaken.REPLACE))
    cluster.ask(requests.ChangeDatabases, change=change)
    (reader,) = cluster.readers(server)
    reader.threads.stalled = True
    pending = cluster.begin(server, database="shop").send(COUNT)
    cluster.settle()
    cluster.ask(requests.ChangeDatabases, change=change)
    cluster.pass_time(0.1)
    reader.threads.stalled = False
    assert code_of(pending.result) == codes.DATABASE_UNAVAILABLE


@pytest.mark.sampled(1)
@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("is_written", [False, True])
def test_a_local_transaction_searches_without_a_majority(leads: bool, is_written: bool) -> None:
    cluster, leader = filled(3)
    cluster.write("MATCH (n:N) WITH n LIMIT 1 SET n.vector = [1, 2]")
    cluster.write("CREATE VECTOR INDEX near FOR (n:N) ON n.vector")
    cluster.pass_time(0.3)
    server = leader if leads else follower_of(cluster)
    transaction = begun(cluster, server, COUNT, **LOCAL)
    cluster.pass_time(0.2)
    if is_written:
        cluster.write("CREATE (:N {vector: [2, 1]})")
    for other in set(cluster.servers.values()) - {server}:
        die(cluster, other)
    cluster.pass_time(4.0)
    assert transaction.run(SEARCH) == [[1]] and transaction.run(COUNT) == [[300]]
    assert transaction.steps.server == server.id and transaction.commit()


@pytest.mark.parametrize("has_leader", [False, True])
def test_a_state_that_its_own_server_has_passed_is_only_at_the_leader(has_leader: bool) -> None:
    cluster, leader = filled(3)
    cluster.write("MATCH (n:N) WITH n LIMIT 1 SET n.vector = [1, 2]")
    cluster.write("CREATE VECTOR INDEX near FOR (n:N) ON n.vector")
    server = follower_of(cluster)
    transaction = begun(cluster, server, COUNT, **LINEARIZABLE)
    cluster.write("CREATE (:N {vector: [2, 1]})")
    in_server(cluster, server, SEARCH, **LOCAL, bookmark=leader.core.commit_index)
    if has_leader:
        assert transaction.run(SEARCH) == [[1]] and transaction.steps.server == leader.id
    else:
        die(cluster, leader)
        assert code_of(transaction.run, SEARCH) == codes.OUTDATED


def die(cluster: ReaderCluster, server: Server) -> None:
    server.die()
    for router in cluster.routers.values():
        router.lose(router.view.servers[server.id].introduction)


@pytest.mark.sampled(1)
@pytest.mark.usefixtures("every_read_is_long")
@pytest.mark.parametrize("readers", [0, 4])
def test_one_death_under_a_read_in_both_modes_counts_once(readers: int) -> None:
    cluster, server = filled(3, readers=readers)
    cluster.pass_time(1.0)
    server.machine.executor.scheduler._run_long = lambda task: None
    for reader in cluster.readers(server):
        reader.threads.stalled = True
    reads = []
    for mode in ({}, LINEARIZABLE) * 2:
        reads.append(cluster.begin(server, **mode).send(COUNT))
        cluster.pass_time(0.1)
    for reader in cluster.readers(server):  # a gateway may hear of these first
        reader.stop()
    die(cluster, server)
    assert [rows_of(read.result().reply) for read in reads] == [[[300]]] * 4
