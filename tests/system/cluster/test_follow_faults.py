"""``rayft import --follow`` while the follower, the leader and PostgreSQL are killed."""

import random
import signal
import sys
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest
from running import eventually

import rayft
from tests.support import sql_servers
from tests.support.follow_workload import ACCOUNTS, BALANCE, TOTAL, Workload, dump, fresh_import

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

SHORT = ["follower", "leader", "postgresql"]
ALL = [*SHORT, "second follower", "column", "slot"]
BEGUN = "following|waiting"


@contextmanager
def totals_seen(db):
    """Collect the sums of all balances that a reader sees."""
    totals, has_ended = set(), threading.Event()

    def read():
        while not has_ended.wait(0.03):
            with suppress(rayft.RayftError):
                totals.add(db.query(TOTAL).single()[0])

    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield totals
    finally:
        has_ended.set()
        reader.join()


class Scene:
    """A source with its workload, and the followers that copy it to a database."""

    def __init__(self, cluster, server, db, database, seed):
        self._cluster, self._server, self._db = cluster, server, db
        self._psycopg = pytest.importorskip("psycopg")
        self._rng, self.workload = random.Random(seed), Workload(seed, partial_nulls=False)
        self._command = [sys.executable, "-m", "rayft", "import", server.address]
        self._command += [f"--address=neo4j://{cluster.address(1)}", f"--database={database}"]
        flags = {"start": "--from", "end": "--to"}
        self._command += [f"{flags[name]}={v}" for name, v in self.workload.options.items()]
        self.sql = self._psycopg.connect(server.address, autocommit=True)
        self.sql.execute(";".join(self.workload.schema()))
        # A partition without a TOAST table looks the same after TRUNCATE as after SET UNLOGGED.
        self.sql.execute("ALTER TABLE orders ADD note text")
        self.followers = []

    def run(self, flag):
        return self._cluster.place.run_program([*self._command, flag])

    def follow(self):
        self.followers.append(self.run("--follow"))

    def work(self):
        for _ in range(self._rng.randint(20, 60)):
            self.workload.transact(self.sql)

    def catch_up(self):
        (lsn,) = self.sql.execute("SELECT pg_current_wal_lsn()::text").fetchone()
        try:
            self._db.wait_for_lsn(lsn, timeout=150)
        except TimeoutError as error:
            pytest.fail("\n".join([str(error), *(one.output for one in self.followers)]))

    def suffer(self, fault):
        if fault == "follower":
            victim = self.followers.pop(0)
            victim.process.kill()
            victim.wait()
            self.follow()
        elif fault == "leader":
            self._cluster.kill(self._cluster.wait_until_whole())
        elif fault == "postgresql":
            self.sql.close()
            self._server.crash()
            self.sql = self._psycopg.connect(self._server.address, autocommit=True)
        elif fault == "second follower" and len(self.followers) == 1:
            self.follow()
        elif fault == "column":
            self.workload.transact(self.sql, changes_schema=True)
        elif fault == "slot":
            eventually(self._drop_slot, "the slot is dropped")

    def _drop_slot(self):
        with suppress(self._psycopg.OperationalError):
            self.sql.execute(
                "SELECT pg_terminate_backend(active_pid, 1000), "
                "pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
            )
            return True


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("seed", "faults"),
    [pytest.param(3, SHORT, id="short")]
    + [pytest.param(seed, ALL * 2, id=str(seed)) for seed in range(4)],
)
def test_the_graph_equals_a_fresh_import_after_kills(cluster, seed, faults):
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    database = f"followed{seed}x{len(faults)}"
    with ExitStack() as stack:
        server = stack.enter_context(sql_servers.postgresql_server())
        handle = stack.enter_context(rayft.connect(f"neo4j://{cluster.address(1)}"))
        handle.query(f"CREATE DATABASE {database}")
        db = handle.use(database)
        scene = Scene(cluster, server, db, database, seed)
        stack.callback(lambda: [one.process.kill() for one in scene.followers])
        scene.follow()
        scene.work()
        scene.catch_up()
        db.query("MATCH (a:Account) SET a.mine = a.id CREATE (a)-[:MINE]->(a)")
        with totals_seen(db) as totals:
            for fault in random.Random(seed).sample(faults, len(faults)):
                scene.work()
                scene.suffer(fault)
                scene.work()
                scene.catch_up()
        assert totals == {ACCOUNTS * BALANCE}
        assert dump(db) == fresh_import(server.address, **scene.workload.options)
        own = "MATCH (a:Account)-[:MINE]->(a) WHERE a.mine = a.id RETURN count(*)"
        assert db.query(own).single()[0] == ACCOUNTS
        if faults == SHORT:  # none of these faults needs a refresh, which would hide a mistake
            assert not [one.output for one in scene.followers if "refreshing" in one.output]
        for follower in scene.followers:
            follower.wait_for(BEGUN)
            assert follower.stop(signal.SIGTERM) == 0, follower.output
        assert scene.run("--unfollow").wait(120) == 0
        assert not scene.sql.execute("TABLE pg_replication_slots").fetchall()
        scene.sql.close()
