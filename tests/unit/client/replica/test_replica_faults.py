"""An embedded replica under failovers, partitions, pauses, restores, moves and lost rights."""

import asyncio
import math
import queue
from collections.abc import Iterator
from pathlib import Path

import pytest
from bolt_cluster import BoltCluster
from bolt_groups import BoltGroups
from msgspec import structs

import rayft
from rayft.actors.base import limits
from rayft.actors.base.clock import server_clock
from rayft.actors.database.auth import passwords
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.security.authentication import AuthenticationSettings
from rayft.actors.database.state_machine.embedded_replicas import log_search
from rayft.bolt import status as codes
from rayft.client.replica import backlog, follower, local_reads, runner
from rayft.client.replica import source as sources
from rayft.client.replica.source import Source
from rayft.client.transaction_session import TransactionSession
from rayft.graph.storage.digest import digest
from rayft.graph.storage.writes.packed_changes import decode_logged

pytestmark = pytest.mark.extended(needs="whole servers")

COUNT = "MATCH (n:N) RETURN count(n)"
VALUE = "MATCH (n:N) RETURN n.value"


@pytest.fixture(autouse=True)
def _quick_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(follower, "HEARTBEAT_SECONDS", 0.1)  # closing waits for a heartbeat


@pytest.fixture(scope="module")
def secured() -> Iterator[BoltCluster]:
    admin = ("admin", passwords.hash_password("secret"))
    with BoltCluster(1, AuthenticationSettings(enabled=True, administrator=admin)) as servers:
        servers.leader()
        yield servers


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """A name for this test's database, user and role."""
    return f"t{abs(hash(request.node.name))}"


@pytest.fixture
def admin(secured: BoltCluster, name: str) -> Iterator[rayft.Database]:
    """The administrator's handle to a new database."""
    with rayft.connect(f"bolt://{secured.address()}", auth=("admin", "secret")) as db:
        db.query(f"CREATE DATABASE {name}")
        yield db.use(name)


@pytest.fixture
def reader(secured: BoltCluster, admin: rayft.Database, name: str) -> Iterator[rayft.Database]:
    """A handle to the same database, for a user who may only read it."""
    admin.query(f"CREATE USER {name} SET PASSWORD 'secret' CHANGE NOT REQUIRED")
    admin.query(f"CREATE ROLE {name}")
    admin.query(f"GRANT ACCESS ON DATABASE {name} TO {name}")
    admin.query(f"GRANT MATCH {{*}} ON GRAPH {name} TO {name}")
    admin.query(f"GRANT ROLE {name} TO {name}")
    with rayft.connect(f"bolt://{secured.address()}", auth=(name, "secret")) as db:
        yield db.use(name)


def local_value(replica: rayft.EmbeddedReplica, text: str) -> object:
    """The single value of a linearizable read, which the copy must answer."""
    replica.catch_up(30)
    before = replica.replica_status().local_reads
    value = replica.query(text).single()[0]
    assert replica.replica_status().local_reads == before + 1
    return value


def until_ended(replica: rayft.EmbeddedReplica) -> None:
    """Wait until a replica has given up its copy, without a read that would make it ask."""
    own = replica._pool.shared.follower
    with own._changed:
        assert own._changed.wait_for(lambda: own.has_ended, 30)
    assert own.copy is None


def source_of(db: rayft.Database) -> Source:
    return Source(db._pool, db.name, "")


def new_copy(source: Source):
    return source.copy(source.commits(None, 0, 0), lambda: None)


# ----------------------------------------------------------------- freshness


def test_it_goes_on_after_a_failover_without_a_new_copy() -> None:
    with BoltCluster() as servers:
        old = servers.leader()
        with rayft.connect(f"neo4j://{servers.address(old)}") as db:
            replica = db.embedded_replica()
            db.query("CREATE (:N)")
            servers.kill(old)
            servers.kill_gateway(old)
            db.query("CREATE (:N)")
            assert local_value(replica, COUNT) == 2
            assert replica.replica_status().copies == 1


def test_it_leaves_a_gateway_that_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "ANSWER_SECONDS_MAX", 1.0)
    monkeypatch.setattr(sources, "GATEWAY_SECONDS_MIN", 0.0)
    with BoltCluster() as servers:
        old = servers.leader()
        with (
            rayft.connect(f"neo4j://{servers.address(old)}") as db,
            rayft.connect(f"bolt://{servers.address(old % 3 + 1)}") as other,
        ):
            replica = db.embedded_replica()
            servers.cut(old, gateway=True)
            servers.leader()
            other.query("CREATE (:N)")
            assert local_value(replica, COUNT) == 1


def test_a_deposed_leader_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    with BoltCluster() as servers:
        old = servers.leader()
        with (
            rayft.connect(f"bolt://{servers.address(old)}") as db,
            rayft.connect(f"bolt://{servers.address(old % 3 + 1)}") as other,
        ):
            db.query("CREATE (:N {value: 'old'})")
            replica = db.embedded_replica()
            servers.cut(old, gateway=True)
            servers.leader()
            other.query("MATCH (n:N) SET n.value = 'new'")
            written_at = server_clock()
            assert replica.query(VALUE, max_staleness=3600).single()[0] == "old"
            for options in ({"read": True}, {"max_staleness": server_clock() - written_at}):
                with pytest.raises(rayft.RayftError):
                    replica.query(VALUE, timeout=0.3, **options)
                with pytest.raises(rayft.RayftError):
                    asyncio.run(replica.aquery(VALUE, timeout=0.3, **options))
            assert replica._pool.shared.follower.copy.proven_at < written_at
            servers.mend(old)
            assert local_value(replica, VALUE) == "new"


def test_a_forwarded_local_read_does_not_miss_the_replicas_write() -> None:
    labels = "CALL db.labels() YIELD label RETURN count(label)"
    with BoltCluster() as servers:
        leader = servers.leader()
        behind = leader % 3 + 1
        with (
            rayft.connect(f"bolt://{servers.address(behind)}") as db,
            rayft.connect(f"bolt://{servers.address(leader)}") as other,
            db.embedded_replica() as replica,
        ):
            servers.cut(behind, gateway=True)
            other.query("CREATE (:N)")
            assert db.query(labels, read="local").single()[0] == 0
            replica.seen(other.bookmark)
            with pytest.raises(rayft.QueryError):
                replica.query(labels, read="local", timeout=0.3)
            servers.mend(behind)
            assert replica.query(labels, read="local").single()[0] == 1


def test_a_pause_during_a_read_yields_no_older_data(admin, monkeypatch) -> None:
    admin.query("CREATE (:N {value: 'old'})")
    run = local_reads.LocalReads.run

    def run_and_pause(*arguments):
        found = run(*arguments)
        admin.query("MATCH (n:N) SET n.value = 'new'")
        monkeypatch.setattr(runner, "server_clock", lambda: server_clock() + 100)
        return found

    with admin.embedded_replica() as replica:
        monkeypatch.setattr(local_reads.LocalReads, "run", run_and_pause)
        assert replica.query(VALUE, max_staleness=60).single()[0] == "new"


def test_a_failed_read_leaves_the_stale_reads_their_proof(admin) -> None:
    with admin.embedded_replica() as replica:
        with pytest.raises(rayft.QueryError):
            replica.query("RETURN 1 / 0")
        with pytest.raises(rayft.ParameterError):
            replica.query("CREATE (:N {value: $value})", value=object())
        assert replica._pool.written_at == -math.inf


def test_a_transaction_with_an_unknown_outcome_is_seen_by_the_next_read(admin, monkeypatch) -> None:
    def commit_without_answer(session: TransactionSession) -> None:
        session._connection.commit()
        session._connection.succeeded()
        raise rayft.QueryError(codes.COMMIT_OUTCOME_UNKNOWN, "The answer was lost.")

    monkeypatch.setattr(TransactionSession, "_commit", commit_without_answer)
    with admin.embedded_replica() as replica:
        own = replica._pool.shared.follower
        monkeypatch.setattr(own, "_step", lambda: own._stopped.wait(30))  # nothing is pushed
        for count in (1, 2, 3):
            with pytest.raises(rayft.QueryError), replica.transaction() as tx:
                tx.query("CREATE (:N)")
            assert replica.query(COUNT, max_staleness=3600).single()[0] == count


def test_an_interrupted_read_discards_the_copy(admin, monkeypatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    with admin.embedded_replica() as replica:
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr(local_reads.LocalReads, "run", interrupt)
            replica.query(COUNT)
        assert local_value(replica, COUNT) == 0 and replica.replica_status().copies == 2


# ----------------------------------------------------------------- what changes a graph


def test_commits_of_all_sizes_and_kinds_need_no_new_copy(secured, admin, name, monkeypatch) -> None:
    monkeypatch.setattr(log_search, "ANSWER_BYTES", 1)  # each answer ends after one commit
    monkeypatch.setattr(limits, "STAGED_PART_BYTES", 20_000)
    source = source_of(admin)
    copy = new_copy(source)
    for statement in (
        "CREATE INDEX FOR (n:N) ON (n.value)",
        "UNWIND range(1, 4000) AS i CREATE (:N {value: i, text: randomUUID() + randomUUID()})",
        "MATCH (a:N {value: 1}), (b:N {value: 2}) CREATE (a)-[:R {at: datetime()}]->(b)",
        f"ALTER DATABASE {name} SET OPTION pastRetention '1 hour'",
        f"ALTER DATABASE {name} SET OPTION txLogEnrichment 'FULL'",
        "CREATE TRIGGER marks ON () CREATE BEFORE COMMIT EXECUTE "
        "UNWIND createdVertices AS n SET n.marked = true",
        "CREATE (:N {value: 0})",
        "CREATE VECTOR INDEX FOR (n:N) ON (n.vector)",
        "MATCH (n:N) WHERE n.value % 2 = 0 DETACH DELETE n",
        "CREATE USER bystander IF NOT EXISTS SET PASSWORD 'secret'",
    ):
        admin.query(statement).consume()
    answers = 1
    while not (answer := source.commits(copy.position, 0, 0)).is_complete:
        copy = copy.advanced(answer, 0.0)
        answers += 1
    copy = copy.advanced(answer, 0.0)
    assert answers >= 6 and copy.root.node_count == 2000
    assert not copy.root.searches
    assert digest(copy.root) == digest(new_copy(source).root)


def test_a_commit_too_large_for_an_answer_brings_a_new_copy(admin, monkeypatch) -> None:
    monkeypatch.setattr(log_search, "COMMIT_BYTES_MAX", 1_000)
    with admin.embedded_replica() as replica:
        admin.query("CREATE (:N)")
        assert local_value(replica, COUNT) == 1 and replica.replica_status().copies == 1
        admin.query("UNWIND range(1, 1000) AS i CREATE (:N {value: i})")
        assert local_value(replica, COUNT) == 1001 and replica.replica_status().copies == 2


@pytest.mark.parametrize("way", ["restore", "reset", "replace"])
def test_a_replaced_graph_is_copied_anew(admin, name: str, way: str, tmp_path: Path) -> None:
    admin.query(f"ALTER DATABASE {name} SET OPTION pastRetention '1 hour'")
    admin.query("CREATE (:N {value: 'first'})")
    first = admin.bookmark
    admin.backup(tmp_path / "first.backup")
    admin.query("MATCH (n:N) SET n.value = 'second'")  # the counts do not tell the graphs apart
    with admin.embedded_replica() as replica:
        if way == "restore":
            admin.restore(tmp_path / "first.backup", replace=True)
        elif way == "reset":
            admin.query(f"RESET DATABASE {name} TO 'rayft:v1:{first}'")
        else:
            admin.query(f"CREATE OR REPLACE DATABASE {name}")
            admin.query("CREATE (:N {value: 'first'})")
        assert replica.query(VALUE).single()[0] == "first"
        assert local_value(replica, VALUE) == "first"


def test_a_replica_of_a_branch_follows_its_writes_and_its_update(admin) -> None:
    with admin.branch() as branch, branch.embedded_replica() as replica:
        branch.query("CREATE (:N)")
        admin.query("CREATE (:N), (:N)")
        assert local_value(replica, COUNT) == 1
        branch.update()
        assert local_value(replica, COUNT) == 3


def test_a_change_of_dialect_applies_to_local_reads(admin, name: str) -> None:
    with admin.embedded_replica() as replica:
        text = "RETURN valueType(1)"
        before = local_value(replica, text)
        admin.query(f"ALTER DATABASE {name} SET OPTION dialect 'memgraph'")
        assert replica.query(text).single()[0] == admin.query(text).single()[0] != before


def test_the_cluster_keeps_no_log_for_a_replica() -> None:
    with BoltCluster(1, log_size_snapshot_threshold=10) as servers, servers.handle() as db:
        servers.leader()
        source = source_of(db)
        copy = new_copy(source)
        log = servers.cluster.servers[1].core.log
        while log.base_index <= copy.position.index:
            db.query("CREATE (:N)")
        assert source.commits(copy.position, 0, 0).position is None


def test_a_copy_survives_a_compaction_and_an_election_during_its_load(monkeypatch) -> None:
    fetched: queue.Queue[int] = queue.Queue()  # the positions of the backlog's answers
    failures = [rayft.QueryError(codes.DATABASE_UNAVAILABLE, "There is no leader.")]
    commits = Source.commits
    read_snapshot = sources.read_snapshot
    loads = 0
    writes = 0

    def watched_commits(*arguments, is_copying: bool = False):
        if is_copying and failures:
            raise failures.pop()
        answer = commits(*arguments, is_copying=is_copying)
        if is_copying:
            fetched.put(answer.index)
        return answer

    def load_during_writes(*arguments, **options):
        nonlocal loads, writes
        loads += 1
        log = servers.cluster.servers[1].core.log
        began_at = log.commit_index
        while log.base_index <= began_at:
            writes += 1
            db.query("CREATE (:N)")
            while fetched.get(timeout=30) < log.commit_index:
                pass
        listed = db.query("CALL rayft.cluster.replicas()").data()
        assert [row["state"] for row in listed] == ["copying"]
        return read_snapshot(*arguments, **options)

    monkeypatch.setattr(backlog, "POLL_SECONDS", 0.005)
    monkeypatch.setattr(Source, "commits", watched_commits)
    monkeypatch.setattr(sources, "read_snapshot", load_during_writes)
    with BoltCluster(1, log_size_snapshot_threshold=20) as servers, servers.handle() as db:
        servers.leader()
        with db.embedded_replica(timeout=60) as replica:
            assert (local_value(replica, COUNT), loads) == (writes, 1)


def test_copies_that_are_outdated_while_they_load_get_growing_pauses(admin, monkeypatch) -> None:
    pauses = []
    is_same = iter([False, False, False, True])
    monkeypatch.setattr(sources, "_is_same_database", lambda *_: next(is_same))
    monkeypatch.setattr(follower, "server_clock", lambda: 0.0)
    monkeypatch.setattr(follower.Follower, "_pause", lambda _, seconds: pauses.append(seconds))
    own = follower.Follower(source_of(admin), None)
    for _ in range(3):
        with pytest.raises(follower.CopyOutdated):
            own._step()
    own._step()
    assert own.copies == 1 and pauses == [-math.inf, 0.05, 0.1, 0.2]


def test_it_follows_a_database_to_another_group() -> None:
    with BoltGroups(1) as servers:
        servers.leader()
        servers.leader_of(servers.add_group())
        with rayft.connect(f"bolt://{servers.address()}") as db:
            db.query("CREATE DATABASE shop")
            replica = db.use("shop").embedded_replica()
            replica.query("CREATE (:N)")
            group = db.query("SHOW DATABASE shop YIELD group").single()[0]
            replica.query(f"ALTER DATABASE shop SET GROUP {1 - group}")
            replica.query("CREATE (:N)")
            assert replica.query(COUNT, max_staleness=60).single()[0] == 2
            assert local_value(replica, COUNT) == 2
            # The bookmark of the former group does not make every later read ask the leader.
            pool = replica._pool
            copy = pool.shared.follower.copy
            assert pool.seen.needed_proof(copy) < copy.proven_at


def test_a_cluster_with_older_servers_refuses_replicas() -> None:
    with BoltCluster(1, newest_format=14) as servers, servers.handle() as db:
        servers.leader()
        with pytest.raises(rayft.QueryError, match="SHOW SERVERS") as raised:
            db.embedded_replica()
        assert raised.value.retryable


# ----------------------------------------------------------------- rights


@pytest.mark.parametrize(
    "statement",
    [
        "DENY READ {{secret}} ON GRAPH {name} TO {name}",
        "DENY TRAVERSE ON GRAPH {name} NODES N TO {name}",
        "DENY ACCESS ON DATABASE {name} TO {name}",
        "REVOKE ROLE {name} FROM {name}",
        "ALTER USER {name} SET STATUS SUSPENDED",
        "DROP USER {name}",
        "DROP DATABASE {name}",
    ],
)
def test_a_lost_right_ends_the_replica(admin, reader, name: str, statement: str) -> None:
    text = "MATCH (n:N) RETURN n.secret"
    admin.query("CREATE (:N {secret: 'plans'})")
    with reader.embedded_replica() as replica:
        assert local_value(replica, text) == "plans"
        position = replica._pool.shared.follower.copy.position
        state = source_of(reader).commits(None, 0, 0)
        admin.query(statement.format(name=name))
        until_ended(replica)
        try:
            rows = replica.query(text, max_staleness=math.inf).all()
        except rayft.QueryError:
            rows = []
        assert ["plans"] not in map(list, rows)
        for refused in (
            reader.embedded_replica,
            replica.catch_up,
            lambda: source_of(reader).commits(position, 0, 0),
            lambda: source_of(reader).copy(state, lambda: None),
        ):
            with pytest.raises(rayft.QueryError):
                refused()


def test_a_replica_resumes_when_its_right_returns(admin, reader, name: str) -> None:
    with reader.embedded_replica() as replica:
        admin.query(f"DENY READ {{secret}} ON GRAPH {name} TO {name}")
        until_ended(replica)
        assert "without denials" in replica.replica_status().problem
        admin.query(f"REVOKE DENY READ {{secret}} ON GRAPH {name} FROM {name}")
        assert local_value(replica, COUNT) == 0


def test_other_changes_of_rights_leave_the_copy(admin, reader, name: str) -> None:
    with reader.embedded_replica() as replica:
        admin.query(f"DENY WRITE ON GRAPH {name} TO {name}")
        admin.query(f"DENY EXECUTE PROCEDURE * ON DBMS TO {name}")
        admin.query("CREATE (:N)")
        assert local_value(replica, COUNT) == 1 and replica.replica_status().copies == 1
        with pytest.raises(rayft.QueryError):
            reader.query("BACKUP DATABASE").all()


def test_an_impersonated_user_has_only_that_users_rights(admin, reader, name: str) -> None:
    with admin.impersonate(name).embedded_replica() as replica:
        assert local_value(replica, COUNT) == 0
        admin.query(f"DENY READ {{secret}} ON GRAPH {name} TO {name}")
        until_ended(replica)


def test_the_copy_and_the_commits_have_only_this_graph(admin, reader, name: str) -> None:
    admin.query(f"ALTER DATABASE {name} SET OPTION txLogEnrichment 'FULL'")
    admin.query(f"ALTER DATABASE {name} SET OPTION pastRetention '1 hour'")
    admin.query("CREATE (:N {value: 'hidden before'})")
    admin.query("MATCH (n:N) SET n.value = 'shown'")
    trigger = "CREATE TRIGGER {} ON () DELETE AFTER COMMIT EXECUTE RETURN 'hidden'"
    admin.query(trigger.format("first"))
    admin.query("CALL gds.graph.project('hidden first', '*', '*')").consume()
    source = source_of(reader)
    copy = new_copy(source)
    root = copy.root
    assert not (root.triggers.by_name or root.projections.size_bytes or root.changes.size)

    admin.query(trigger.format("second"))
    admin.query("CALL gds.graph.project('hidden second', '*', '*')").consume()
    admin.use("neo4j").query("CREATE (:Elsewhere {value: 'hidden'})")
    admin.query(f"CREATE USER hidden{name} SET PASSWORD 'secret'")
    admin.with_metadata({"author": "hidden"}).query("MATCH (n:N) SET n.value = 'shown later'")
    (commit,) = source.commits(copy.position, 0, 0).commits
    (write_set,) = commit.write_sets
    assert b"shown later" in write_set and b"hidden" not in write_set
    assert not decode_logged(write_set).capture


def test_only_a_signed_position_is_followed(admin, reader) -> None:
    admin.query("CREATE (:N {value: 'deleted'})")
    before = admin.bookmark - 1
    admins = new_copy(source_of(admin)).position
    admin.query("MATCH (n) DELETE n")
    source = source_of(reader)
    own = new_copy(source).position
    assert source.commits(own, 0, 0).is_complete
    for position in (admins, structs.replace(own, index=before, search_after=before)):
        answer = source.commits(position, 0, 0)
        assert answer.position is None and not answer.commits


@pytest.mark.sampled(1)
@pytest.mark.parametrize("rows", [1, 300])
def test_commits_lack_what_their_transaction_has_overwritten(admin, reader, rows: int) -> None:
    each = f"UNWIND range(1, {rows}) AS i"
    transactions = [
        [f"{each} CREATE (n:N {{b: 'hidden', a: i}}) SET n.b = 'shown'"],
        [
            f"{each} CREATE (:M {{key: -i, c: ['hidden']}})",
            "MATCH (n:M) SET n.key = n.key * -1, n.c = 1",
        ],
        ["MATCH (n:N) SET n.d = 'hidden'", "MATCH (n:N) REMOVE n.d SET n.e = date('2020-01-01')"],
        ["MATCH (n:N) UNWIND ['hidden', 'shown'] AS text SET n.d = text"],
        ["MATCH (n:N) CREATE (n)-[:R {f: 'hidden'}]->(n)", "MATCH ()-[r]->() SET r.f = 'shown'"],
        [
            "MATCH (n:N) CREATE (n)-[:S {f: 'hidden'}]->(:O {f: 'hidden'})",
            "MATCH (o:O) DETACH DELETE o",
        ],
        [
            "MATCH (n:N) SET n.b = CASE n.a % 2 WHEN 1 THEN 'hidden' ELSE 'kept' END",
            "MATCH (n:N {b: 'hidden'}) DETACH DELETE n",
        ],
    ]
    admin.query("CREATE CONSTRAINT FOR (n:M) REQUIRE n.key IS NODE KEY")
    source = source_of(reader)
    copy = new_copy(source)
    for statements in transactions:
        with admin.transaction() as transaction:
            for text in statements:
                transaction.query(text).consume()
        answer = source.commits(copy.position, 0, 0)
        (commit,) = answer.commits
        assert b"hidden" not in b"".join(commit.write_sets), statements
        copy = copy.advanced(answer, 0)
        fresh = new_copy(source).root
        assert digest(copy.root) == digest(fresh), statements
        assert copy.root.key_names.names == fresh.key_names.names


def test_a_user_gets_no_commits_from_a_time_without_rights(admin, reader, name: str) -> None:
    source = source_of(reader)
    position = new_copy(source).position
    admin.query("CREATE (:N)")
    assert len(source.commits(position, 0, 0).commits) == 1
    admin.query(f"REVOKE ROLE {name} FROM {name}")
    admin.query("CREATE (n:N {value: 'passing'})")
    admin.query("MATCH (n) DELETE n")
    admin.query(f"GRANT ROLE {name} TO {name}")
    assert source.commits(position, 0, 0).position is None


def test_a_request_that_is_no_replicas_is_refused(reader: rayft.Database) -> None:
    for wanted in (b"", b"noise", b"x" * 5_000):
        with pytest.raises(rayft.QueryError) as raised:
            reader.query("CALL rayft.handle.commits($wanted, 0.1)", wanted=wanted)
        assert raised.value.code == codes.STATEMENT_ARGUMENT_ERROR


# ----------------------------------------------------------------- lag


def test_the_cluster_shows_each_replica_with_its_lag(secured, admin, reader, name: str) -> None:
    def listed(db: rayft.Database) -> dict[str, dict]:
        rows = db.query("CALL rayft.cluster.replicas()").data()
        return {row["id"]: row for row in rows if row["database"] == name}

    source = source_of(reader)
    position = new_copy(source).position
    admin.query("CREATE (:N)")
    source.commits(position, 0, 42.0)
    with admin.embedded_replica() as replica:
        current = listed(admin)[replica.replica_status().id]
        behind = listed(admin)[source.replica_id]
        assert (current["user"], current["lag_entries"]) == ("admin", 0)
        assert behind["lag_seconds"] >= 42 and behind["lag_entries"] >= 1
        assert list(listed(reader)) == [source.replica_id]
        text = secured.wait(Metrics(secured.routers[1]).text())
        assert (
            f'rayft_embedded_replica_lag_seconds{{id="{source.replica_id}",server="1"}} 4' in text
        )
        assert name not in text
