"""Churn at a constant live size: does a cluster of three servers grow or slow down with age?

    python -m tests.nemesis.churn --hours 1

Each round replaces all sessions of two databases. A session has values under every kind of index,
a vector, a key with a new name, and a relationship to one hub. A few survivors of the last rounds
keep old chunks thin. The smaller database moves to the other group in each round. The larger one
stays, because a move would free whatever it had leaked.

Each round also changes the leader, creates and drops a database, a branch, a user and a role, opens
connections, sends new query texts and reads the change stream. ``rayft backup --every`` runs all
the time. The change log grows to 512 MiB by design, so each cycle of two rounds discards it.

After each cycle, the processes are sampled as in ``soak.py``. Server 3 is then killed, to measure a
start; the other two run all the time. Costs are processor times, in multiples of a reference loop
that runs beside them, because the speed of a shared machine varies. The last sixth of the samples
is compared with the second sixth.
"""

from __future__ import annotations

import argparse
import logging
import os
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

import psutil

import rayft
from tests.cluster.running import eventually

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
REST_SECONDS_MIN = 10.0
NEW_KEYS = 10  # in each round
# The survivors of a round live for this many rounds.
SURVIVED_ROUNDS = 8
BATCHES, BATCH_TRANSACTIONS = 4, 60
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
SEARCHES = (
    "MATCH (s:Session) WHERE s.token ENDS WITH 'w' + $id RETURN s.id",
    "MATCH (s:Session) WHERE point.distance(s.place, point({x: $id, y: $id % 97})) < 1 RETURN s.id",
    "MATCH (s)-[:AT {id: $id}]->() RETURN s.id",
    "CALL db.index.fulltext.queryNodes('words', 'w' + $id) YIELD node RETURN node.id",
    """MATCH (s:Session {id: $id}) CALL db.index.vector.queryNodes('vectors', 1, s.vector)
    YIELD score WHERE score > 0.99 RETURN s.id""",
)


class Churn:
    """Runs the rounds on one cluster, and checks their answers."""

    def __init__(self, deployment: OneCommand, system: rayft.Database, sessions: int) -> None:
        self._deployment, self._system, self._sessions = deployment, system, sessions
        self.rounds = 0
        system.query("CREATE GROUP")
        for name in (NAME, MOVING):
            system.query(f"CREATE DATABASE {name} OPTIONS {{group: 0}}")
            for text in SCHEMA:
                system.use(name).query(text)
        self._db = system.use(NAME)
        self._backups = deployment.place.path / "backups"
        self._backups_peak_mb = 0.0
        program = [sys.executable, "-m", "rayft", "backup", f"{self._backups}/", "--users"]
        flags = ["--every=1m", "--keep=2", f"--address={deployment.address(1)}"]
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
            moving.query("CREATE SNAPSHOT")
            self.rounds += 1
        system.query(f"ALTER DATABASE {NAME} REMOVE OPTION txLogEnrichment")
        self._db.query("CREATE SNAPSHOT")

    def measure(self) -> list[Sample]:
        """Sample the cluster at rest. Other load only adds to a cost, so the least one counts."""
        held = [*sample(self._deployment), self._sample_backups()]
        start_cost = min(self._start_cost() for _ in range(STARTS))
        costs = {"start_cost": start_cost, "transaction_cost": self._transaction_cost()}
        return [*held, Sample("the cluster", costs)]

    def _sample_backups(self) -> Sample:
        command = self._backup_command
        assert command.process.poll() is None, command.output
        memory_mb = psutil.Process(command.process.pid).memory_info().rss / 2**20
        # The folder's size swings with the writes since its oldest backup, so its peak is judged.
        self._backups_peak_mb = max(self._backups_peak_mb, size_mb(self._backups))
        return Sample("the backups", {"memory_mb": memory_mb, "peak_mb": self._backups_peak_mb})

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
        """The cost of a small write on all servers together, in the cheapest batch."""
        costs, members = [], self._deployment.members
        for batch in range(BATCHES):
            before, references = sum(map(self._processor_ms, members)), []
            for number in range(BATCH_TRANSACTIONS):
                self._db.query(
                    "MATCH (:Session {id: $id})-[:AT]->(hub) SET hub.visits = hub.visits + 1",
                    id=(self.rounds - 1) * self._sessions + batch * BATCH_TRANSACTIONS + number,
                )
                references.append(_reference_ms())
            spent = sum(map(self._processor_ms, members)) - before
            costs.append(spent / BATCH_TRANSACTIONS / statistics.median(references))
        return min(costs)

    def _start_cost(self) -> float:
        """The cost of server 3 from its start to its first answer."""
        deployment, old = self._deployment, self._deployment.pid(3)
        references = []

        def has_started() -> bool:
            references.extend(_reference_ms() for _ in range(10))
            return deployment.pid(3) not in (None, old) and bool(deployment.is_whole())

        deployment.kill(3)
        eventually(has_started, "server 3 starts again", 300)
        with deployment.driver(3) as driver:
            driver.execute_query(
                "MATCH (s)-[:AT]->() RETURN sum(s.id)", database_=NAME, routing_="r"
            )
        return self._processor_ms(3) / statistics.median(references)

    def _processor_ms(self, server: int) -> float:
        times = psutil.Process(self._deployment.pid(server)).cpu_times()
        return 1_000 * (times.user + times.system)


def _reference_ms() -> float:
    """The processor time of a fixed piece of work, which takes about a millisecond."""
    began = time.thread_time()
    sorted({str(number * 7_919): number for number in range(3_000)})
    return 1_000 * (time.thread_time() - began)


def _processor_seconds(deployment: OneCommand) -> dict[int, float]:
    """The processor time of this process and of each one in the deployment, by process id."""
    seconds = {}
    for pid in (os.getpid(), *deployment.place.processes()):
        with suppress(psutil.NoSuchProcess):
            times = psutil.Process(pid).cpu_times()
            seconds[pid] = times.user + times.system
    return seconds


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
    parser = argparse.ArgumentParser(prog="python -m tests.nemesis.churn")
    parser.add_argument("--hours", type=float, default=1.0)
    parser.add_argument("--thousands", type=int, default=4, help="of sessions in each round")
    parser.add_argument("--cores", type=float, default=0.35, help="to use on average")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, interrupted)
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    samples: list[list[Sample]] = []
    with OneCommand(**RAFT) as deployment, rayft.connect(f"neo4j://{deployment.address(1)}") as db:
        churn = Churn(deployment, db, 1_000 * options.thousands)
        end = time.monotonic() + options.hours * 3600
        began, before = time.monotonic(), _processor_seconds(deployment)
        while time.monotonic() < end:
            churn.cycle()
            after = _processor_seconds(deployment)
            used = sum(seconds - before.get(pid, 0.0) for pid, seconds in after.items())
            time.sleep(max(REST_SECONDS_MIN, began + used / options.cores - time.monotonic()))
            began, before = time.monotonic(), after
            samples.append(churn.measure())
            print(_row(churn.rounds, samples[-1]), flush=True)
        findings = deployment.trouble() + _judge(samples)
    print("\n" + "\n".join(findings or ["nothing grew beyond its bound"]))
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main())
