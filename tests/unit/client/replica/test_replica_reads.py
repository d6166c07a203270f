"""What an embedded replica answers itself, and what it leaves to its cluster."""

import asyncio
import os
import pickle
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from bolt_cluster import BoltCluster
from neo4j.time import DateTime

import rayft
from rayft.actors.database.rpc.replica_messages import engine_versions
from rayft.client.asynchronous import WorkerThreads
from rayft.client.replica import admission, follower, local_reads
from rayft.client.replica.source import Source

pytestmark = pytest.mark.extended(needs="whole servers")

GRAPH = """
UNWIND range(1, 300) AS i
CREATE (u:User {id: i, name: 'user ' + i, born: date('2000-01-01') + duration({days: i})})
CREATE (u)-[:MEMBER {since: datetime('2020-06-01T12:00[Europe/Rome]')}]->(:Team {id: i % 7})
"""
LOOKUP = "MATCH (u:User {id: $id}) RETURN u.name"


@pytest.fixture(scope="module", autouse=True)
def _quick_heartbeats() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(follower, "HEARTBEAT_SECONDS", 0.1)  # closing waits for a heartbeat
        yield


@pytest.fixture(scope="module")
def db(tmp_path_factory: pytest.TempPathFactory) -> Iterator[rayft.Database]:
    imports = tmp_path_factory.mktemp("import")
    (imports / "rows.csv").write_text("a,b\n")
    with rayft.open(import_directory=imports, allow_user_functions=True) as db:
        db.query("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
        db.query("CREATE FULLTEXT INDEX names FOR (u:User) ON EACH [u.name]")
        db.query("CREATE TEXT INDEX FOR (t:Team) ON (t.title)")
        db.query(GRAPH)
        db.query("MATCH (t:Team) SET t.title = 'team ' + t.id")
        db.query("CREATE DATABASE other")
        db.register(lambda: "on the server", "mine")
        yield db


@pytest.fixture(scope="module")
def replica(db: rayft.Database) -> Iterator[rayft.EmbeddedReplica]:
    with db.embedded_replica() as replica:
        yield replica


def run_counted(replica: rayft.EmbeddedReplica, text: str, **options) -> tuple[rayft.Result, bool]:
    """Run a query, and return its result and whether the copy has answered it."""
    before = replica.replica_status().local_reads
    result = replica.query(text, **options)
    return result, replica.replica_status().local_reads > before


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(
    ("text", "is_local"),
    [
        ("MATCH (u:User {id: 7}) RETURN u, elementId(u), id(u), u.born", True),
        ("MATCH p = (:User {id: 7})-[r]->() RETURN p, r.since + duration('P6M')", True),
        ("MATCH (u:User) RETURN u.id, u.name ORDER BY u.id", True),
        ("MATCH (u:User {id: 0}) RETURN u", True),
        ("MATCH (n:Unknown) RETURN n", True),  # has a warning
        ("CALL db.labels() YIELD label RETURN label ORDER BY label", False),
        ("CALL db.index.fulltext.queryNodes('names', '7') YIELD node RETURN node.id", False),
        ("MATCH (t:Team) WHERE t.title CONTAINS 'am 3' RETURN count(t)", False),
        ("RETURN mine()", False),
        ("RETURN apoc.text.join(['a', 'b'], '-')", False),
        ("RETURN username()", False),
        ("LOAD CSV FROM 'file:///rows.csv' AS row RETURN row", False),
        ("USE other MATCH (n) RETURN count(n)", False),
        ("SHOW INDEXES YIELD name RETURN name ORDER BY name", False),
        ("SHOW DATABASES YIELD name RETURN name ORDER BY name", False),
        ("EXPLAIN MATCH (n) RETURN n", False),
    ],
)
def test_answers_equal_those_of_the_cluster(
    db: rayft.Database, replica: rayft.EmbeddedReplica, text: str, is_local: bool
) -> None:
    for _ in range(3):  # a repeated statement runs as generated code
        result, was_local = run_counted(replica, text, read=True)
        with db.transaction(read=True) as tx:
            expected = tx.query(text)
            assert repr(result.all()) == repr(expected.all())
        assert was_local == is_local
        for key in ("type", "db", "statuses", "notifications"):
            assert result.summary.get(key) == expected.summary.get(key)


def test_a_large_result_converts_as_on_the_cluster(db, replica) -> None:
    text = "MATCH (u:User) RETURN u.id AS id, u.name AS name, u.born AS born ORDER BY id"
    result, was_local = run_counted(replica, text)
    assert was_local and result.to_arrow() == db.query(text).to_arrow()


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("RETURN 1 / 0", {}),
        ("RETURN $missing", {}),
        ("MATCH (n RETURN n", {}),
        ("CREATE (:User)", {"read": True}),
        ("RETURN 1", {"read": "eventual"}),
        ("RETURN 1", {"max_staleness": -5}),
    ],
)
def test_errors_are_those_of_the_cluster(db, replica, text: str, options: dict) -> None:
    errors = []
    for handle in (db, replica):
        with pytest.raises(rayft.QueryError) as raised:
            handle.query(text, **options).all()
        errors.append((raised.value.code, raised.value.message))
    assert errors[0] == errors[1]


def test_other_databases_and_users_are_read_on_the_cluster(db, replica) -> None:
    count = "MATCH (n:User) RETURN count(n)"
    db.query("CREATE USER nobody SET PASSWORD 'secret' CHANGE NOT REQUIRED")
    with pytest.raises(rayft.QueryError):
        replica.impersonate("nobody").query(count)
    assert replica.use("other").query("MATCH (n) RETURN count(n)").single()[0] == 0
    before = replica.replica_status().local_reads
    assert replica.with_metadata({"app": "shop"}).query(count).single()[0] == 300
    assert replica.replica_status().local_reads == before + 1


def test_the_time_of_day_is_the_clusters(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DateTime, "utc_now", lambda: DateTime(2001, 6, 1))  # the servers' clock
    with BoltCluster(1) as servers, servers.handle() as db, db.embedded_replica() as replica:
        result, was_local = run_counted(replica, "RETURN datetime().year")
        assert was_local and result.single()[0] == 2001


def test_a_read_beyond_the_local_limits_goes_to_the_cluster(replica, monkeypatch) -> None:
    monkeypatch.setattr(local_reads, "RESULT_BYTES_MAX", 100)
    result, was_local = run_counted(replica, "MATCH (user:User) RETURN user.name")
    assert len(result.all()) == 300 and not was_local
    assert run_counted(replica, LOOKUP, id=1)[1]


def test_every_kind_of_write_is_seen_by_the_next_stale_read(db: rayft.Database) -> None:
    db.query("CREATE DATABASE writes")
    with db.use("writes").embedded_replica() as replica:

        def in_transaction() -> None:
            with replica.transaction() as tx:
                tx.query("CREATE (:N)")
                with pytest.raises(rayft.QueryError):
                    replica.query("MATCH (n) RETURN count(n)", max_staleness=60)

        def partly_committed() -> None:
            batches = "UNWIND [1, 0] AS i CALL (i) { CREATE (:N {x: 1 / i}) } IN TRANSACTIONS"
            with pytest.raises(rayft.QueryError):
                replica.query(f"{batches} OF 1 ROW").all()

        def merged() -> None:
            with replica.branch() as branch:
                branch.query("CREATE (:N)")
                branch.merge()

        def by_bookmark() -> None:
            db.use("writes").query("CREATE (:N)")
            replica.seen(db.bookmark)

        writes = [
            lambda: replica.query("CREATE (:N)"),
            lambda: asyncio.run(replica.aquery("CREATE (:N)")),
            lambda: replica.write([{"x": 1}], "CREATE (:N {x: row.x})"),
            in_transaction,
            partly_committed,
            merged,
            by_bookmark,
        ]
        for count, write in enumerate(writes, 1):
            write()
            result, was_local = run_counted(
                replica, "MATCH (n:N) RETURN count(n)", max_staleness=60
            )
            assert (result.single()[0], was_local) == (count, True)
        assert replica.replica_status().copies == 1


def test_a_read_function_sees_one_state_of_the_copy(db: rayft.Database) -> None:
    db.query("CREATE DATABASE snapshots")
    writer = db.use("snapshots")
    text = "MATCH (n:N) RETURN count(n), datetime.transaction()"

    def read_around_a_write(tx: rayft.Transaction) -> list[rayft.Record]:
        first = tx.query(text).single()
        writer.query("CREATE (:N)")
        replica.catch_up()
        return [first, tx.query(text).single()]

    with writer.embedded_replica() as replica:
        writer.query("CREATE (:N)")
        first, second = replica.execute_read(read_around_a_write)
        assert first == second and first[0] == 1
        first, second = asyncio.run(replica.aexecute_read(read_around_a_write))
        assert first == second and first[0] == 2
        assert replica.replica_status().local_reads == 4


@pytest.mark.parametrize(("is_written", "calls"), [(False, 1), (True, 2)])
def test_a_read_function_that_needs_the_cluster_sees_one_state(db, is_written, calls) -> None:
    counts = []

    def count_twice(tx: rayft.Transaction) -> int:
        counts.append(tx.query("MATCH (n:Counted) RETURN count(n)").single()[0])
        if is_written:
            db.query("CREATE (:Counted)")
        return tx.query("MATCH (n:Counted) WHERE mine() <> '' RETURN count(n)").single()[0]

    with db.embedded_replica() as replica:
        assert replica.execute_read(count_twice) == counts[-1]
        assert (len(counts), replica.replica_status().local_reads) == (calls, 1)


@pytest.mark.parametrize("text", ["RETURN 1 / 0", "CREATE (:User)", "COMMIT"])
def test_a_read_function_fails_as_on_the_cluster(db, replica, text: str) -> None:
    def swallow_the_error(tx: rayft.Transaction) -> None:
        tx.query(LOOKUP, id=1)
        for failing in (text, "RETURN 1"):
            with pytest.raises(rayft.QueryError):
                tx.query(failing)

    errors = []
    for handle in (db, replica):
        with pytest.raises(rayft.QueryError) as raised:
            handle.execute_read(swallow_the_error)
        errors.append((raised.value.code, raised.value.message))
    assert errors[0] == errors[1]


def count_questions(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record each request that a replica sends for a waiting read."""
    asked: list[float] = []
    commits = Source.commits

    def counted(self, position, wait_seconds, staleness_seconds):
        if not wait_seconds:
            asked.append(wait_seconds)
        return commits(self, position, wait_seconds, staleness_seconds)

    monkeypatch.setattr(Source, "commits", counted)
    return asked


def test_reads_that_wait_together_share_a_request(replica, monkeypatch) -> None:
    for _ in range(5):
        replica.query(LOOKUP, id=1)
    monkeypatch.setattr(local_reads, "SHORT_SECONDS", 1.0)
    asked = count_questions(monkeypatch)

    async def read_all(**options) -> list[str]:
        reads = (replica.aquery(LOOKUP, id=i, **options) for i in range(1, 101))
        return [result.single()[0] for result in await asyncio.gather(*reads)]

    expected = [f"user {i}" for i in range(1, 101)]
    assert asyncio.run(read_all(max_staleness=60)) == expected
    assert len(asked) <= 1  # the following thread asks so after a stall of the process
    assert asyncio.run(read_all(read=True)) == expected
    assert 1 <= len(asked) < 25


@pytest.mark.parametrize(
    ("text", "is_locked", "needs_thread"),
    [
        ("RETURN 1", False, False),
        ("RETURN 1", True, True),
        ("UNWIND range(1, 200) AS i RETURN i", False, True),
        ("RETURN range(1, 10000)", False, True),
    ],
)
def test_a_small_result_is_read_without_a_thread(
    replica, monkeypatch, text: str, is_locked: bool, needs_thread: bool
) -> None:
    in_thread = WorkerThreads.in_thread
    calls = []

    def counted(threads: WorkerThreads, work):
        calls.append(work)
        may_unlock.set()
        return in_thread(threads, work)

    def hold(result: rayft.Result) -> None:
        with result._lock:  # as another statement of a transaction does
            has_locked.set()
            may_unlock.wait(30)

    async def iterate(result: rayft.Result) -> list[rayft.Record]:
        return [record async for record in result]

    monkeypatch.setattr(WorkerThreads, "in_thread", counted)
    for read in (iterate, rayft.Result.aall):
        calls.clear()
        has_locked = threading.Event()
        may_unlock = threading.Event()
        result = replica.query(text)
        if is_locked:
            threading.Thread(target=hold, args=(result,)).start()
            assert has_locked.wait(30)
        assert asyncio.run(read(result)) == replica.query(text).all()
        assert bool(calls) == needs_thread


def test_threads_read_their_own_writes(db: rayft.Database) -> None:
    db.query("CREATE DATABASE threads")
    writer = db.use("threads")
    with writer.embedded_replica() as replica, ThreadPoolExecutor(4) as threads:

        def work(key: int) -> None:
            for value in range(10):
                writer.query("MERGE (n:N {key: $key}) SET n.value = $value", key=key, value=value)
                read = replica.query("MATCH (n:N {key: $key}) RETURN n.value", key=key)
                assert read.single()[0] == value

        list(threads.map(work, range(4)))
        assert replica.replica_status().copies == 1


def test_unpickled_handles_share_one_copy_that_is_made_at_the_first_read(db, monkeypatch) -> None:
    db.serve()
    with db.embedded_replica() as original:
        pickled = pickle.dumps(original)
        assert pickle.loads(pickled).replica_status().id == original.replica_status().id
    assert len(pickled) < 2_000
    with pickle.loads(pickled) as first:
        first.query("MATCH (n:Nothing) DELETE n")
        assert not first._pool.shared.follower._threads
        assert first.query(LOOKUP, id=1).single()[0] == "user 1"
        first.catch_up()
    with pickle.loads(pickled) as second:
        assert run_counted(second, LOOKUP, id=1)[1] and second.replica_status().copies == 1
        second._pool.shared.follower.stop()


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_makes_its_own_copy(db, replica) -> None:
    db.serve()
    parents = replica.replica_status().id
    if (child := os.fork()) == 0:
        is_right = False
        try:
            is_right = replica.replica_status().state == "copying"
            replica.catch_up(30)
            is_right &= run_counted(replica, LOOKUP, id=1)[1]
            is_right &= replica.replica_status().id != parents
        finally:
            os._exit(0 if is_right else 1)
    assert os.waitpid(child, 0)[1] == 0
    assert run_counted(replica, LOOKUP, id=1)[1]


def test_closing_frees_the_copy_and_leaves_the_handle_open(db, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with db.embedded_replica() as replica:
        assert not list(tmp_path.iterdir())
    own = replica._pool.shared.follower
    for thread in own._threads:
        thread.join(30)
    assert own.copy is None and replica.replica_status().state == "ended"
    with pytest.raises(rayft.RayftError, match="closed"):
        replica.query(LOOKUP, id=1, max_staleness=60)
    listed = db.query("CALL rayft.cluster.replicas()").data()
    assert replica.replica_status().id not in [row["id"] for row in listed]


def test_closing_the_handle_ends_its_replica_without_a_warning(db, caplog) -> None:
    with rayft.connect(db.serve()) as other:
        own = other.embedded_replica()._pool.shared.follower
    own.give_up(rayft.RayftError("this handle is closed"))  # as a request that was under way does
    own._threads[0].join(30)
    assert own.copy is None and not caplog.records


def test_a_forgotten_replica_ends(db: rayft.Database) -> None:
    own = db.embedded_replica()._pool.shared.follower
    own._threads[0].join(30)
    assert own.copy is None


def test_a_graph_that_does_not_fit_is_refused_before_its_copy(db, monkeypatch) -> None:
    monkeypatch.setattr(Source, "copy", lambda *_: pytest.fail("a copy was begun"))
    with pytest.raises(rayft.RayftError, match="memory_limit_mib"):
        db.embedded_replica(memory_limit_mib=0.01)
    monkeypatch.setattr(follower, "available_bytes", lambda: 1_000)
    with pytest.raises(rayft.RayftError, match="more memory"):
        db.embedded_replica()


def test_a_copy_that_outgrows_its_limit_ends(db: rayft.Database, monkeypatch) -> None:
    monkeypatch.setattr(follower, "COMPACTION_SECONDS", 0.0)
    db.query("CREATE DATABASE growing")
    with db.use("growing").embedded_replica(memory_limit_mib=1) as replica:
        replica.query("UNWIND range(1, 20000) AS i CREATE (:N {text: 'number ' + i})")
        own = replica._pool.shared.follower
        with own._changed:
            assert own._changed.wait_for(lambda: own.has_ended, 30)
        assert "memory_limit_mib" in replica.replica_status().problem
        assert replica.query("MATCH (n) RETURN count(n)", max_staleness=60).single()[0] == 20000


def test_another_installation_reads_on_the_cluster(db, monkeypatch) -> None:
    other = {**engine_versions(), "time zone rules (pytz)": "1999a"}
    monkeypatch.setattr(admission, "engine_versions", lambda: other)
    with pytest.warns(UserWarning, match="1999a here"):
        replica = db.embedded_replica()
    with replica:
        result, was_local = run_counted(replica, LOOKUP, id=1)
        assert result.single()[0] == "user 1" and not was_local
        monkeypatch.undo()
        replica.catch_up()
        assert run_counted(replica, LOOKUP, id=1)[1]


@pytest.mark.parametrize("name", ["system", "missing", "neo4j@rayft:v1:3"])
def test_what_has_no_present_graph_is_refused(db: rayft.Database, name: str) -> None:
    with pytest.raises(rayft.QueryError):
        db.use(name).embedded_replica()


@pytest.mark.parametrize("options", [{"timeout": 0}, {"memory_limit_mib": -1}, {"timeout": "1"}])
def test_wrong_arguments(db: rayft.Database, options: dict) -> None:
    with pytest.raises(ValueError, match="positive"):
        db.embedded_replica(**options)
