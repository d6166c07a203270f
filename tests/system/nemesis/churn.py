"""Churn at a constant live size: does a cluster of three servers grow or slow down with age?

    python -m tests.system.nemesis.churn --hours 1

Each round replaces all sessions of two databases. A session has values under every kind of index,
a vector, a key with a new name, and a relationship to one hub. A few survivors of the last rounds
keep old chunks thin. The smaller database moves to the other group in each round. The larger one
stays, because a move would free whatever it had leaked.

Each round also changes the leader, creates and drops a database, a branch, a user and a role, opens
connections, sends new query texts and reads the change stream. ``rayft backup --every`` runs all
the time. The change log grows to 512 MiB by design, so each cycle of two rounds discards it.

After each cycle, the cluster rests until a new backup has replaced the cycle's archived log. Its
processes are sampled as in ``soak.py``. Server 3 is then killed, to measure a start; the other two
run all the time. Processor times vary twofold on a shared machine, so each cost is a percentage of
that of a *control* cluster, which has no churn and does the same work at the same time. The last
sixth of the samples is compared with the second sixth.
"""

import argparse
import logging
import os
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import psutil

import rayft
from rayft.actors.database.storage.compaction import LEFT_BYTES
from rayft.backup.file_names import backup_names, log_names, made_at
from tests.system.cluster.running import eventually

from .__main__ import interrupted
from .deployment import OneCommand
from .soak import SAMPLES_MIN, Sample, medians, sample, size_mb

GROWTH_MAX = 1.2
NAME, MOVING = "aged", "moving"
# On a busy machine, the default timeouts would start elections that fail a statement.
RAFT = {"election_timeout_min": 5_000, "election_timeout_max": 7_000}
# Servers keep 4 MiB of log for followers. This value fills that in the second group's first cycles.
BLOB_BYTES = 400_000
# Servers take a last checkpoint five seconds after large writes. Samples are taken after that.
REST_SECONDS = 10.0
NEW_KEYS = 10  # in each round
# The survivors of a round live for this many rounds.
SURVIVED_ROUNDS = 8
TRANSACTIONS = 300
STARTS = 2
SCHEMA = (
    "CREATE CONSTRAINT FOR (s:Session) REQUIRE s.id IS UNIQUE",
    "CREATE INDEX FOR (s:Session) ON (s.round)",
    "CREATE INDEX FOR ()-[r:AT]-() ON (r.id)",
    "CREATE TEXT INDEX FOR (s:Session) ON (s.token)",
    "CREATE POINT INDEX FOR (s:Session) ON (s.place)",
    "CREATE FULLTEXT INDEX words FOR (s:Session) ON EACH [s.token]",
    "CREATE VECTOR INDEX vectors FOR (s:Session) ON (s.vector)",
    "CREATE (:Hub {visits: 0})",
)
ARRIVE = """MATCH (hub:Hub) UNWIND range($first, $first + 999) AS i
    CREATE (s:Session {id: i, round: $round, token: 'token w' + i, place: point({x: i, y: i % 97}),
        vector: [sin(i), cos(i), sin(3 * i), cos(7 * i)]})-[:AT {id: i}]->(hub)
    SET s += $extras[i % size($extras)]"""
LEAVE = """MATCH (s:Session) WHERE s.round < $round AND (s.id % 500 > 0 OR s.round < $oldest)
    DETACH DELETE s"""
VISIT = "MATCH (:Session {id: $id})-[:AT]->(hub) SET hub.visits = hub.visits + 1 RETURN 1"
SEARCHES = (
    "MATCH (s:Session) WHERE s.token ENDS WITH 'w' + $id RETURN s.id",
    "MATCH (s:Session) WHERE point.distance(s.place, point({x: $id, y: $id % 97})) < 1 RETURN s.id",
    "MATCH (s)-[:AT {id: $id}]->() RETURN s.id",
    "CALL db.index.fulltext.queryNodes('words', 'w' + $id) YIELD node RETURN node.id",
    """MATCH (s:Session {id: $id}) CALL db.index.vector.queryNodes('vectors', 1, s.vector)
    YIELD score WHERE score > 0.99 RETURN s.id""",
)


class Measured:
    """A cluster whose starts and transactions are measured."""

    def __init__(self, deployment: OneCommand, system: rayft.Database) -> None:
        self.deployment, self.system, self.db = deployment, system, system.use(NAME)

    def visit(self, session: int) -> None:
        self.db.query(VISIT, id=session).single()

    def cause_checkpoint(self) -> None:
        self.db.query("CREATE (:Ballast {blob: $blob})", blob=os.urandom(LEFT_BYTES))
        self.db.query("MATCH (ballast:Ballast) DELETE ballast")

    def restart(self) -> float:
        """Kill server 3, and return its processor seconds from its start to its first answer."""
        deployment, old = self.deployment, self.deployment.pid(3)

        def has_started() -> bool:
            return deployment.pid(3) not in (None, old) and bool(deployment.is_whole())

        deployment.kill(3)
        eventually(has_started, "server 3 starts again", 300)
        with deployment.driver(3) as driver:
            driver.execute_query(
                "MATCH (s)-[:AT]->() RETURN sum(s.id)", database_=NAME, routing_="r"
            )
        return self.processor_seconds([3])

    def processor_seconds(self, servers: Sequence[int] = (1, 2, 3)) -> float:
        times = (psutil.Process(self.deployment.pid(server)).cpu_times() for server in servers)
        return sum(one.user + one.system for one in times)


class Churn:
    """Runs the rounds on one cluster, and checks their answers."""

    def __init__(self, cluster: Measured, control: Measured, sessions: int) -> None:
        deployment, system = cluster.deployment, cluster.system
        self._deployment, self._system, self._sessions = deployment, system, sessions
        self._cluster, self._control = cluster, control
        self.rounds = 0
        system.query("CREATE GROUP")
        for owner, name in ((system, NAME), (system, MOVING), (control.system, NAME)):
            owner.query(f"CREATE DATABASE {name} OPTIONS {{group: 0}}")
            for text in SCHEMA:
                owner.use(name).query(text)
        control.system.query("SET SERVER 1 TO LEADER")
        self._replace_sessions(control.db, sessions)
        self._db = cluster.db
        self._backups = deployment.place.path / "backups"
        program = [sys.executable, "-m", "rayft", "backup", f"{self._backups}/", "--users"]
        flags = ["--every=1m", "--keep=1", f"--address={deployment.address(1)}"]
        self._backup_command = deployment.place.run_program(program + flags)

    def cycle(self) -> None:
        """Run a round under each of two leaders."""
        system, moving = self._system, self._system.use(MOVING)
        system.query(f"ALTER DATABASE {NAME} SET OPTION txLogEnrichment 'DIFF'")
        for group in (1, 0):
            system.query(f"ALTER DATABASE {MOVING} SET GROUP {group}")
            system.query(f"SET SERVER {group + 1} TO LEADER")
            self._replace_sessions(self._db, self._sessions)
            self._replace_sessions(moving, 1_000)
            moving.query("MATCH (hub:Hub) SET hub.blob = $blob", blob=os.urandom(BLOB_BYTES))
            self._replace_the_rest()
            self.rounds += 1
        system.query(f"ALTER DATABASE {NAME} REMOVE OPTION txLogEnrichment")

    def measure(self) -> list[Sample]:
        """Let the cluster come to rest, and sample it."""
        ended = datetime.now(UTC)
        self._control.cause_checkpoint()  # or its starts would replay an ever longer log
        eventually(lambda: self._oldest_backup_file() > ended, "old backups and logs expire", 600)
        time.sleep(REST_SECONDS)
        held = [*sample(self._deployment), self._sample_backups()]
        start_cost = statistics.mean(self._start_cost() for _ in range(STARTS))
        costs = {"start_cost": start_cost, "transaction_cost": self._transaction_cost()}
        return [*held, Sample("the cluster", costs)]

    def _oldest_backup_file(self) -> datetime:
        names = [name for _, _, files in os.walk(self._backups) for name in files]
        return made_at(min(backup_names(names) + log_names(names)))

    def _sample_backups(self) -> Sample:
        command = self._backup_command
        assert command.process.poll() is None, command.output
        memory_mb = psutil.Process(command.process.pid).memory_info().rss / 2**20
        return Sample("the backups", {"memory_mb": memory_mb, "folder_mb": size_mb(self._backups)})

    def _replace_sessions(self, db: rayft.Database, sessions: int) -> None:
        number, first = self.rounds, self.rounds * sessions
        extras = [{f"key{number}_{key}": number} for key in range(NEW_KEYS)]
        for start in range(first, first + sessions, 1_000):
            db.query(ARRIVE, first=start, round=number, extras=extras)
        db.query(f"MATCH (hub:Hub) CREATE (hub)-[:TYPE{number}]->(:Visitor:Label{number})")
        db.query(f"MATCH (v:Visitor) WHERE NOT v:Label{number} DETACH DELETE v")
        db.query(LEAVE, round=number, oldest=number - SURVIVED_ROUNDS)
        survived = min(number, SURVIVED_ROUNDS) * sessions
        (count,) = db.query("MATCH (:Hub)<-[:AT]-(s) RETURN count(s.id)").single()
        assert count == sessions + survived // 500, count
        for text in SEARCHES:
            for wanted in (first + 1, first - survived):
                assert [row[0] for row in db.query(text, id=wanted)] == [wanted], text

    def _replace_the_rest(self) -> None:
        db, system, name = self._db, self._system, f"passing{self.rounds}"
        (cursor,) = db.query("CALL db.cdc.current() YIELD id RETURN id").single()
        system.query(f"CREATE BRANCH {name} FROM {NAME}")
        system.use(f"{NAME}@{name}").query("MATCH (hub:Hub) SET hub.round = $n", n=self.rounds)
        system.query(f"MERGE BRANCH {name} INTO {NAME}")
        system.query(f"DROP BRANCH {name} FROM {NAME}")
        assert db.query("CALL db.cdc.query($cursor)", cursor=cursor).all()
        system.query(f"CREATE DATABASE {name}")
        system.use(name).query("UNWIND range(1, 1000) AS i CREATE (:N {i: i})")
        system.query(f"DROP DATABASE {name}")
        system.query(f"CREATE USER {name} SET PASSWORD 'a passing password'")
        system.query(f"CREATE ROLE {name}_role")
        system.query(f"GRANT ACCESS ON DATABASE {NAME} TO {name}_role")
        system.query(f"GRANT ROLE {name}_role TO {name}")
        system.query(f"DROP USER {name}")
        system.query(f"DROP ROLE {name}_role")
        for connection in range(12):
            with self._deployment.driver(connection % 3 + 1) as driver:
                for query in range(10):
                    text = f"MATCH (hub:Hub) RETURN hub.round AS {name}_{connection}_{query}"
                    driver.execute_query(text, database_=NAME)

    def _transaction_cost(self) -> float:
        """The cost of small writes on all servers together, in percent of the control's."""
        cluster, control = self._cluster, self._control
        before, control_before = cluster.processor_seconds(), control.processor_seconds()
        for number in range(TRANSACTIONS):
            cluster.visit((self.rounds - 1) * self._sessions + number)
            control.visit(number)
        spent = cluster.processor_seconds() - before
        return 100 * spent / (control.processor_seconds() - control_before)

    def _start_cost(self) -> float:
        """The cost of a start of server 3, in percent of the control's."""
        with ThreadPoolExecutor() as pool:
            spent, control_spent = pool.map(Measured.restart, (self._cluster, self._control))
        return 100 * spent / control_spent


def _judge(samples: Sequence[Sequence[Sample]]) -> list[str]:
    """Print the early and the late value of each figure, and return those that grew too much."""
    if len(samples) < SAMPLES_MIN:
        return [f"{len(samples)} cycles are too few to judge; {SAMPLES_MIN} are needed"]
    findings = []
    for who, figure, before, after in medians(samples, parts=6):
        print(f"{who:24}{figure:18}{before:9.1f}{after:9.1f}")
        if after > before * GROWTH_MAX:
            findings.append(f"{figure} of {who} grew from {before:.1f} to {after:.1f}")
    return findings


def _row(rounds: int, taken: Sequence[Sample]) -> str:
    most: dict[str, float] = {}
    for one in taken:
        for figure, value in one.figures.items():
            most[figure] = max(most.get(figure, 0.0), value)
    return f"round {rounds}: " + ", ".join(f"{name} {value:.1f}" for name, value in most.items())


def main(arguments: Sequence[str] | None = None) -> int:
    """The exit status: 0 if the run was long enough to judge, and nothing grew."""
    parser = argparse.ArgumentParser(prog="python -m tests.system.nemesis.churn")
    parser.add_argument("--hours", type=float, default=1.0)
    parser.add_argument("--thousands", type=int, default=4, help="of sessions in each round")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, interrupted)
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    samples: list[list[Sample]] = []
    with (
        OneCommand(**RAFT) as deployment,
        OneCommand(**RAFT) as control,
        rayft.connect(f"neo4j://{deployment.address(1)}") as db,
        rayft.connect(f"neo4j://{control.address(1)}") as control_db,
    ):
        sessions = 1_000 * options.thousands
        churn = Churn(Measured(deployment, db), Measured(control, control_db), sessions)
        end = time.monotonic() + options.hours * 3600
        while time.monotonic() < end:
            churn.cycle()
            samples.append(churn.measure())
            print(_row(churn.rounds, samples[-1]), flush=True)
        findings = deployment.trouble() + _judge(samples)
    print("\n" + "\n".join(findings or ["nothing grew beyond its bound"]))
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main())
