"""Databases move between real servers, under the official driver."""

import asyncio
import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event, Semaphore

import neo4j
import pytest
from bolt_cluster import WAIT_SECONDS
from bolt_groups import BoltGroups
from neo4j.exceptions import ClientError, Neo4jError, TransientError

from rayft.actors.database.execution.databases import RemoteDatabase
from rayft.actors.database.gateway.cluster import heartbeats, publishing
from rayft.actors.database.gateway.cluster.moving import MoveDriver
from rayft.actors.database.moves.protocol import MoveStage
from rayft.actors.database.state_machine.moving import export, mover
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.graph.storage.stored import roots
from rayft.graph.storage.writes.repacking import Repacker

pytestmark = pytest.mark.extended(needs="whole servers")

VALUES = "MATCH (n:N) RETURN n.i ORDER BY n.i"
NUMBERS = itertools.count()


class Cluster(BoltGroups):
    def run(self, text, database="system", key=None, **options):
        query = neo4j.Query(text, key and {"rayft.transaction_id": key})
        with self.client.session(database=database, **options) as session:
            rows = session.run(query).values()
            self.bookmark = next(iter(session.last_bookmarks().raw_values), None)
        return rows

    def create(self, group=1, options=""):
        name = f"tenant{next(NUMBERS)}"
        self.run(f"CREATE DATABASE {name} OPTIONS {{group: {group}{options}}}")
        return name

    def move(self, name, group):
        return self.run(f"ALTER DATABASE {name} SET GROUP {group}")

    def group_of(self, name):
        return self.run(f"SHOW DATABASE {name} YIELD group")[0][0]

    def replica(self, group):
        return self.groups[group].servers[1].machine.replica

    def until(self, holds):
        async def wait():
            while not holds():
                await asyncio.sleep(0.01)

        self.wait(wait())

    @contextmanager
    def held_before(self, stage, name, group):
        """Begin a move, and yield the statement's future while a step waits."""
        reached, released, ask = Event(), Event(), MoveDriver._ask

        async def held(driver, to, step):
            while getattr(step, "stage", None) is stage and not released.is_set():
                reached.set()
                await asyncio.sleep(0.01)
            return await ask(driver, to, step)

        with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor() as self.pool:
            patch.setattr(MoveDriver, "_ask", held)
            moved = self.pool.submit(self.move, name, group)
            try:
                assert reached.wait(WAIT_SECONDS)
                yield moved
            finally:
                released.set()


@contextmanager
def started(further):
    with pytest.MonkeyPatch.context() as patch, Cluster(1) as found, found.driver() as found.client:
        patch.setattr(publishing, "ROUND_SECONDS", 0.03)
        patch.setattr(heartbeats, "INTERVAL_SECONDS", 0.03)
        patch.setattr(export, "PIECE_BYTES", 20_000)
        for _ in range(further):
            found.add_group()
        yield found


@pytest.fixture(scope="module")
def cluster():
    with started(2) as found:
        yield found


def test_what_was_loaded_before_the_freeze_is_copied_while_writes_go_on(cluster, monkeypatch):
    name, frozen_bytes, next_piece = cluster.create(1), [], export.Export.next_piece

    def counted(self, stage):
        answer = next_piece(self, stage)
        frozen_bytes.append(len(answer.data) * (stage is MoveStage.FROZEN))
        return answer

    monkeypatch.setattr(export.Export, "next_piece", counted)
    monkeypatch.setattr(mover, "GROWTH_BYTES_MAX", 20_000)
    with cluster.held_before(MoveStage.FROZEN, name, 2) as moved:
        load = "CALL (i) { CREATE (:N {i: i, text: randomUUID()}) } IN TRANSACTIONS"
        cluster.run(f"UNWIND range(1, 5000) AS i {load}", name)
    assert moved.result() == [[name, 1, 2]]
    assert 0 < sum(frozen_bytes) < 20_000
    assert len(cluster.run(VALUES, name)) == 5000


def test_each_managed_transaction_counts_once(cluster):
    name, stops, done = cluster.create(0), Event(), Semaphore(0)
    cluster.run("UNWIND range(0, 19999) AS i CREATE (:N {i: i, n: 0})", name)
    cluster.run("CREATE INDEX FOR (n:N) ON (n.i)", name)
    add = "MATCH (n:N {i: $i}) SET n.n = n.n + 1 RETURN n.n"

    def write(node):
        count = 0
        with cluster.client.session(database=name) as session:
            while not stops.is_set():
                count += 1
                assert session.execute_write(lambda tx: tx.run(add, i=node).value()) == [count]
                done.release()
        return count

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, node) for node in (1, 9_000, 19_000)]
        try:
            for source, target in (0, 1), (1, 2), (2, 0):
                assert done.acquire(timeout=WAIT_SECONDS)
                assert cluster.move(name, target) == [[name, source, target]]
        finally:
            stops.set()
    total = sum(writer.result() for writer in writers)
    assert cluster.run("MATCH (n) RETURN count(n), sum(n.n)", name) == [[20_000, total]]
    for replica in map(cluster.replica, (1, 2)):
        assert isinstance(replica.databases.find(name), RemoteDatabase)
        assert not replica.arrivals.blocks.names


def test_packs_move_as_they_are(cluster, monkeypatch):
    name = cluster.create(1)
    cluster.run("UNWIND range(0, 19999) AS i CREATE (:N {i: i})", name)
    cluster.run("MATCH (n:N) WHERE n.i % 1000 > 0 DELETE n", name)
    roots_of = export._roots

    def packed_roots(*arguments):
        found = {number: root.fork() for number, root in roots_of(*arguments).items()}
        assert all(Repacker().pack(root) or root.has_packs for root in found.values())
        return found

    monkeypatch.setattr(export, "_roots", packed_roots)
    cluster.move(name, 2)
    assert cluster.run(VALUES, name) == [[i] for i in range(0, 20_000, 1_000)]
    assert cluster.replica(2).databases.named(name).recent_root().has_packs


def test_branches_ids_and_the_quota_move_along(cluster):
    name = cluster.create(1, ", memoryLimit: '2MiB'")
    before = cluster.run("CREATE (n:N {i: 1}) RETURN elementId(n)", name, key="first")
    cluster.run(f"CREATE BRANCH trial FROM {name}")
    cluster.run("CREATE (:N {i: 2})", f"{name}@trial", key="second")
    refused = cluster.run("SHOW TRANSACTION OUTCOME 'late'", name)
    cluster.move(name, 2)
    assert cluster.run("MATCH (n) RETURN elementId(n)", name) == before
    cluster.run("CREATE (:N {i: 1})", name, key="first")
    cluster.run("CREATE (:N {i: 2})", f"{name}@trial", key="second")
    with pytest.raises(ClientError, match="would never be committed"):
        cluster.run("CREATE (:N {i: 9})", name, key="late")
    assert cluster.run("SHOW TRANSACTION OUTCOME 'late'", name) == refused
    cluster.run("CREATE (:N {i: 3})", name)
    cluster.run(f"MERGE BRANCH trial INTO {name}")
    cluster.move(name, 0)
    assert cluster.run(VALUES, name) == cluster.run(VALUES, f"{name}@trial") == [[1], [2], [3]]
    with pytest.raises(Neo4jError, match="memoryLimit"):
        cluster.run("UNWIND range(1, 200000) AS i CREATE ({a: i, b: i})", name)


def test_a_cursor_of_the_change_stream_goes_on_and_waiting_triggers_run_once(cluster):
    name = cluster.create(1, ", txLogEnrichment: 'FULL'")
    body = "UNWIND createdVertices AS n WITH n WHERE n:N CREATE (:Seen {i: n.i})"
    cluster.run(f"CREATE TRIGGER seen ON () CREATE AFTER COMMIT EXECUTE {body}", name)
    ((cursor,),) = cluster.run("CALL db.cdc.current()", name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TriggerBacklogs, "run_pending", lambda _: None)
        cluster.run("CREATE (:N {i: 1})", name)
        cluster.move(name, 2)
        assert cluster.replica(2).databases.backlogged
    cluster.until(lambda: not cluster.replica(2).databases.backlogged)
    changes = f"CALL db.cdc.query('{cursor}') YIELD event RETURN event.labels"
    assert cluster.run(changes, name) == [[["N"]], [["Seen"]]]


def test_a_search_index_moves_and_is_not_built_again(cluster, monkeypatch):
    name = cluster.create()
    cluster.run("CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.text]", name)
    cluster.run("CREATE (:N {i: 1, text: 'red fox'}), (:N {i: 2, text: 'grey owl'})", name)
    build, built = roots.build_index, []
    monkeypatch.setattr(
        roots, "build_index", lambda *a, **k: built.append(a[1].name) or build(*a, **k)
    )
    cluster.move(name, 2)
    cluster.move(name, 0)
    search = "CALL db.index.fulltext.queryNodes('words', 'owl') YIELD node RETURN node.i"
    assert cluster.run(search, name) == [[2]]
    assert "words" not in built


def test_the_past_keeps_its_bookmarks(cluster):
    name, states = cluster.create(1, ", pastRetention: '1 day'"), {}
    for group in 2, 1, 0:
        for _ in range(2):
            cluster.run(f"CREATE (:N {{i: {len(states)}}})", name)
            states[cluster.bookmark] = [[i] for i in range(len(states) + 1)]
        cluster.move(name, group)
    assert {one: cluster.run(VALUES, f"{name}@{one}") for one in states} == states
    listed = cluster.run("CALL rayft.past.states()", name)
    assert [row[1] for row in reversed(listed) if row[1] in states] == list(states)
    with pytest.raises(Neo4jError, match="did not hold the database"):
        cluster.run(VALUES, f"{name}@rayft:v1:1")
    first, second, *_ = states
    cluster.run(f"CREATE BRANCH old FROM {name} AS OF '{second}'")
    cluster.run(f"RESET DATABASE {name} TO '{first}'")
    assert (cluster.run(VALUES, name), cluster.run(VALUES, f"{name}@old")) == ([[0]], [[0], [1]])


def test_what_a_branch_has_matched_moves_along(cluster):
    name = cluster.create(1, ", pastRetention: '1 day'")
    cluster.run("CREATE ()", name)
    before = cluster.bookmark
    cluster.run("CREATE (:N {i: 1}), (:N {i: 2})", name)
    span = f"'{before}' AND '{cluster.bookmark}'"
    cluster.run(f"CREATE BRANCH trial FROM {name}")
    cluster.run("MERGE (:N {i: 1})", f"{name}@trial")
    cluster.move(name, 2)
    cluster.run(f"MERGE BRANCH trial INTO {name}")
    assert cluster.run(f"SHOW REVERT CONFLICTS {name} BETWEEN {span} YIELD kind") == [["usedLater"]]


def test_an_open_read_ends_on_its_state_and_an_open_write_is_retried(cluster):
    name = cluster.create()
    cluster.run("CREATE (:N {i: 1})", name)
    reader = cluster.client.session(database=name, default_access_mode="READ")
    with reader, cluster.client.session(database=name) as writer:
        reading, writing = reader.begin_transaction(), writer.begin_transaction()
        reading.run(VALUES).consume()
        writing.run("CREATE (:N {i: 2})").consume()
        cluster.move(name, 2)
        cluster.move(name, 1)
        assert reading.run(VALUES).values() == [[1]]
        with pytest.raises(TransientError):
            writing.commit()
    assert cluster.run(VALUES, name) == [[1]]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("suffix", "ending", "error"),
    [
        ("", "DROP DATABASE {}", "dropped"),
        ("", "CREATE OR REPLACE DATABASE {}", "replaced"),
        ("", "STOP DATABASE {}", "stopped"),
        ("@trial", "STOP DATABASE {}", "stopped"),
    ],
)
def test_an_open_read_ends_with_its_database_after_a_move(cluster, suffix, ending, error):
    name = cluster.create(1)
    cluster.run("CREATE (:N {i: 1})", name)
    if suffix:
        cluster.run(f"CREATE BRANCH trial FROM {name}")
    options = {"database": name + suffix, "default_access_mode": neo4j.READ_ACCESS}
    with cluster.client.session(**options) as session:
        reading = session.begin_transaction()
        assert reading.run(VALUES).value() == [1]
        cluster.move(name, 2)
        assert reading.run(VALUES).value() == [1]
        cluster.run(ending.format(name))
        with pytest.raises(Neo4jError, match=error):
            reading.run(VALUES).value()


def test_changes_of_a_frozen_database_are_not_lost(cluster):
    name = cluster.create()
    cluster.run(f"CREATE BRANCH old FROM {name}")
    with cluster.held_before(MoveStage.LEFT, name, 2):
        cluster.run(f"RENAME DATABASE {name} TO renamed")
        waiting = [
            cluster.pool.submit(cluster.run, "CREATE BRANCH new FROM renamed"),
            cluster.pool.submit(cluster.run, "CREATE (:N {i: 1})", "renamed@old"),
            cluster.pool.submit(cluster.run, "SHOW TRANSACTION OUTCOME 'late'", "renamed"),
        ]
        for _ in range(10):
            assert cluster.run(VALUES, "renamed", default_access_mode="READ") == []
        assert ["renamed", 1, 2, "moving", None] in cluster.run("SHOW MOVES")
        with pytest.raises(ClientError, match="is moving to group 2"):
            cluster.move("renamed", 0)
        assert not any(future.done() for future in waiting)
    assert [future.exception() for future in waiting] == [None] * 3
    assert (cluster.run(VALUES, "renamed@old"), cluster.run(VALUES, "renamed@new")) == ([[1]], [])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("reason", ["cancelled", "wait for too long"])
def test_a_move_that_cannot_finish_gives_the_writes_back(cluster, monkeypatch, reason):
    name = cluster.create()
    with cluster.held_before(MoveStage.LEFT, name, 2) as moved:
        if reason == "cancelled":
            assert cluster.move(name, 1) == []
        else:
            monkeypatch.setattr(mover, "FROZEN_SECONDS_MAX", 0.0)
        cluster.run("CREATE (:N {i: 1})", name)
    assert reason in str(moved.exception())
    cluster.until(lambda: not cluster.replica(2).arrivals.blocks.names)
    monkeypatch.undo()
    assert cluster.move(name, 2) == [[name, 1, 2]]
    assert cluster.run(VALUES, name) == [[1]]


@pytest.mark.parametrize("stage", [MoveStage.FROZEN, MoveStage.LEFT, MoveStage.SERVING])
def test_a_moving_database_can_be_dropped(cluster, stage):
    name = cluster.create()
    with cluster.held_before(stage, name, 2), pytest.MonkeyPatch.context() as patch:
        patch.setattr("rayft.actors.database.gateway.cluster.locator.REDIRECTS_MAX", 2)
        cluster.run(f"DROP DATABASE {name}")
    cluster.until(lambda: not cluster.replica(0).databases.directory.catalog.moves)
    assert not cluster.replica(2).arrivals.blocks.names
    assert not any(cluster.replica(g).databases.directory.named(name) for g in range(3))


def test_a_statement_in_batches_is_not_cut_in_two(cluster):
    name = cluster.create()
    batches = "UNWIND range(1, 20) AS i CALL (i) { CREATE (:N {i: i}) } IN TRANSACTIONS OF 1 ROW"
    writer, parked = cluster.groups[1].servers[1].machine.writer, []
    with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor() as pool:
        submit, drain, calls = writer.submit, mover.Mover._drain, itertools.count()

        def park(contexts, **more):
            (parked.extend if next(calls) == 5 else submit)(contexts)

        def release(self, database):
            if (obstacle := drain(self, database)) and parked:
                submit([parked.pop()])
            return obstacle

        patch.setattr(writer, "submit", park)
        patch.setattr(mover.Mover, "_drain", release)
        loading = pool.submit(cluster.run, batches, name)
        cluster.until(lambda: parked)
        cluster.move(name, 2)
        cluster.do(lambda: submit(parked))
        loading.result()
    assert len(cluster.run(VALUES, name)) == 20


@pytest.mark.parametrize(
    ("statement", "problem"),
    [
        ("ALTER DATABASE neo4j SET GROUP 1", "stays in the first group"),
        ("ALTER DATABASE neo4j SET GROUP 9", "There is no group 9"),
        ("ALTER DATABASE nothing SET GROUP 1", "does not exist"),
        ("ALTER DATABASE `neo4j@trial` SET GROUP 1", "moves with its database"),
        ("DRYRUN DEALLOCATE DATABASES FROM GROUP 9", "There is no group 9"),
        ("DEALLOCATE DATABASES FROM SERVER 2", "REMOVE SERVER"),
    ],
)
def test_a_mistake_is_explained(cluster, statement, problem):
    with pytest.raises(ClientError, match=problem):
        cluster.run(statement)


def test_groups_are_evened_out_emptied_and_dropped():
    with started(0) as cluster:
        names = [cluster.create(0) for _ in range(3)]
        for name in names:
            cluster.run("CREATE (:N {i: 1})", name, key="from before the groups")
        assert cluster.run("REALLOCATE DATABASES") == cluster.run("SHOW MOVES") == []
        cluster.add_group()
        cluster.run("CREATE USER eve SET PASSWORD 'a long password' CHANGE NOT REQUIRED")
        cluster.run("GRANT ROLE reader TO eve")
        for statement in "DRYRUN REALLOCATE DATABASES", f"ALTER DATABASE {names[0]} SET GROUP 1":
            with pytest.raises(ClientError, match="SERVER MANAGEMENT"):
                cluster.run(statement, impersonated_user="eve")

        plan = cluster.run("DRYRUN REALLOCATE DATABASES")
        assert plan == sorted([name, 0, 1] for name in names[1:])
        assert cluster.run("SHOW GROUPS YIELD databases") == [[4], [0]]
        assert cluster.run("REALLOCATE DATABASES") == plan
        assert list(map(cluster.group_of, names)) == [0, 1, 1]
        cluster.run("CREATE (:N {i: 1})", names[1], key="from before the groups")

        assert len(cluster.run("DEALLOCATE DATABASES FROM GROUP 1")) == 2
        assert cluster.run("DRYRUN REALLOCATE DATABASES") == []
        cluster.run("ENABLE GROUP 1")
        assert cluster.run("DRYRUN REALLOCATE DATABASES") == plan
        cluster.run("DROP GROUP 1")
        assert [cluster.run(VALUES, name) for name in names] == [[[1]]] * 3
