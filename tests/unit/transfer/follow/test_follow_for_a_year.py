"""Draws migrations, awkward rows, restores and switchovers, while an application works.

The tests use the first PostgreSQL on PATH. CONTRIBUTING.md says how to try other versions.
"""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from tests.support import sql_servers
from tests.support.follow_migrations import SCHEMA, Migrations
from tests.support.follow_workload import ACCOUNTS, Workload, dump, fresh_import, rows

pytestmark = [
    pytest.mark.extended(needs="other programs"),
    pytest.mark.filterwarnings("ignore:the graph lacks"),
]

SHORT = ["restore", "switchover"]
ALL = ["restore", "switchover", "crash", "restart", "stopped migration"]
MARK = "MATCH (n) WHERE n.uid IS NOT NULL SET n.mine = n.uid RETURN n.uid"
MARKS = "MATCH (n) WHERE n.uid IS NOT NULL RETURN n.uid, n.mine"


class Scene:
    def __init__(self, psycopg, pair, db, seed):
        self._psycopg, self._pair, self._db = psycopg, pair, db
        self._rng, self._workload = random.Random(seed), Workload(seed, partial_nulls=False)
        self._migrations = Migrations(seed, huge_rows=seed % 4 == 1)
        self._marked = set()
        with self._connect() as sql:
            sql.execute(";".join(["CREATE EXTENSION citext", SCHEMA, *self._workload.schema()]))
            for _ in range(2):
                self._migrations.migrate(sql)
                self._migrations.work(sql)
        self._follow()
        db.query("MATCH (a:Account) SET a.mine = a.id CREATE (a)-[:MINE]->(a)")

    def _connect(self):
        return self._psycopg.connect(self._pair.primary.address, autocommit=True)

    def _follow(self):
        self.follower = self._db.follow(self._pair.address, **self._workload.options)

    @contextmanager
    def _application(self):
        """Run transactions beside a block. One that fails makes the test fail."""
        has_ended = threading.Event()

        def transact():
            with self._connect() as sql:
                while not has_ended.wait(0.02):
                    self._workload.transact(sql)

        with ThreadPoolExecutor(1) as pool:
            outcome = pool.submit(transact)
            try:
                yield
            finally:
                has_ended.set()
            outcome.result()

    def work(self, *, waits=True):
        """Let migrations follow each other so closely that they meet the follower's refreshes."""
        with self._application(), self._connect() as sql:
            for _ in range(3):
                self._migrations.migrate(sql)
                for _ in range(3):
                    self._migrations.work(sql)
                    threading.Event().wait(self._rng.random() / 5)
            if waits:
                self.follower.catch_up(150)
                for _ in range(5):  # these reach the graph through the stream
                    self._migrations.work(sql)

    def suffer(self, fault):
        pair = self._pair
        if fault == "restore":
            pair.take_snapshot()
            self.work()
            self.follower.stop()
            pair.restore_snapshot()
            self._marked = set()  # the lost migrations may have dropped their tables
            with self._connect() as sql:  # the log grows beyond the graph's position
                for _ in range(30):
                    sql.execute("SELECT pg_logical_emit_message(true, 'x', ''), pg_switch_wal()")
            self._follow()
        elif fault == "switchover":
            if pair.primary.version >= 17 and self._rng.random() < 0.7:
                pair.copy_slots()
            pair.switch_over()
        elif fault == "crash":
            pair.primary.crash()
        elif fault in ("restart", "stopped migration"):
            self.follower.stop()
            if fault == "stopped migration":
                self.work(waits=False)
            self._follow()

    def check(self):
        db, script = self._db, "\n".join(self._migrations.script)
        self.follower.catch_up(150)
        found, fresh = dump(db), fresh_import(self._pair.primary.address, **self._workload.options)
        # A restore can make a row too large again. It is set aside, and keeps the node it had.
        with self._connect() as sql:
            for (id,) in sql.execute("SELECT id FROM oddities WHERE length(body) > 5"):
                found.pop(str((["Oddity"], [("body", "'xxxxx'"), ("id", str(id))])), None)
        assert (found - fresh, fresh - found) == ({}, {}), script
        kept = self._marked - self._migrations.take_forgotten()
        assert [uid for uid, mine in db.query(MARKS) if uid in kept and mine != uid] == [], script
        own = "MATCH (a:Account)-[:MINE]->(a) WHERE a.mine = a.id RETURN count(*)"
        assert rows(db, own) == [[ACCOUNTS]]
        self._marked = {uid for (uid,) in db.query(MARK)}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("seed", "faults"),
    [pytest.param(0, SHORT, id="short")]
    + [pytest.param(seed, ALL, marks=pytest.mark.slow, id=str(seed)) for seed in range(1, 9)],
)
def test_the_graph_equals_a_fresh_import_and_no_statement_fails(psycopg, graph, seed, faults):
    with ExitStack() as stack:
        scene = Scene(psycopg, stack.enter_context(sql_servers.postgresql_pair()), graph, seed)
        stack.callback(lambda: scene.follower.stop())
        for fault in random.Random(seed).sample(faults, len(faults)):
            scene.suffer(fault)
            scene.check()
            scene.work()
            scene.check()
