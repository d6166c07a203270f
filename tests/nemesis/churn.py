"""Churn at a constant live size: does a cluster of three servers grow or slow down with age?

    python -m tests.nemesis.churn --hours 1

Each round replaces all sessions of one database. They have values under every kind of index, a
vector, a key with a new name, and a relationship to one hub. A few survivors of the last rounds
keep old chunks thin. Each round also creates and drops a database, a branch and a user, opens
connections, sends new query texts, reads the change stream and takes a backup. Some rounds change
the leader and move the database to the other group.

After each cycle of rounds, the processes are sampled as in ``soak.py``. Server 3 is then killed, to
measure a start; the other two run all the time. Times are processor times, so that other load on
the machine matters little. The last sixth of the samples is compared with the second sixth.

The change log grows to its limit of 512 MiB by design, so each cycle discards it.
"""

from __future__ import annotations

import argparse
import logging
import signal
import sys
import time
from collections.abc import Sequence

import psutil

import rayft
from tests.cluster.running import eventually

from .__main__ import interrupted
from .deployment import OneCommand
from .soak import SAMPLES_MIN, Sample, growth, sample

GROWTH_MAX = 1.2
NAME = "aged"
# The survivors of a round live for this many rounds.
SURVIVED_ROUNDS = 8
TRANSACTIONS = 300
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
    SET s += $extra"""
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
        system.query(f"CREATE DATABASE {NAME} OPTIONS {{group: 0}}")
        self._db = system.use(NAME)
        for text in SCHEMA:
            self._db.query(text)

    def cycle(self) -> list[Sample]:
        """Run rounds in both groups and under two leaders, and return what is held afterwards."""
        self._system.query(f"ALTER DATABASE {NAME} SET OPTION txLogEnrichment 'DIFF'")
        for group in (1, 0):
            self._system.query(f"ALTER DATABASE {NAME} SET GROUP {group}")
            self._system.query(f"SET SERVER {group + 1} TO LEADER")
            self._replace_sessions()
            self._replace_the_rest()
            self.rounds += 1
        self._system.query(f"ALTER DATABASE {NAME} REMOVE OPTION txLogEnrichment")
        self._db.query("CREATE SNAPSHOT")
        costs = {"transaction_ms": self._transaction_ms()}
        held = sample(self._deployment)
        return [*held, Sample("the cluster", costs | {"start_ms": self._start_ms()})]

    def _replace_sessions(self) -> None:
        db, number, first = self._db, self.rounds, self.rounds * self._sessions
        for start in range(first, first + self._sessions, 1_000):
            db.query(ARRIVE, first=start, round=number, extra={f"key{number}": number})
        db.query(LEAVE, round=number, oldest=number - SURVIVED_ROUNDS)
        survived = min(number, SURVIVED_ROUNDS) * self._sessions
        (count,) = db.query("MATCH (:Hub)<-[:AT]-(s) RETURN count(s.id)").single()
        assert count == self._sessions + survived // 500, count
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
        system.query(f"DROP USER {name}")
        for connection in range(12):
            with self._deployment.driver(connection % 3 + 1) as driver:
                for query in range(10):
                    text = f"MATCH (hub:Hub) RETURN hub.round AS {name}_{connection}_{query}"
                    driver.execute_query(text, database_=NAME)
        db.backup(self._deployment.place.path / "churn.backup")

    def _transaction_ms(self) -> float:
        before = sum(map(self._processor_ms, self._deployment.members))
        for number in range(TRANSACTIONS):
            self._db.query(
                "MATCH (:Session {id: $id})-[:AT]->(hub) SET hub.visits = hub.visits + 1",
                id=(self.rounds - 1) * self._sessions + number,
            )
        return (sum(map(self._processor_ms, self._deployment.members)) - before) / TRANSACTIONS

    def _start_ms(self) -> float:
        deployment, old = self._deployment, self._deployment.pid(3)
        deployment.kill(3)
        eventually(lambda: deployment.pid(3) not in (None, old), "server 3 starts again", 120)
        deployment.wait_until_whole(120)
        with deployment.driver(3) as driver:
            driver.execute_query(
                "MATCH (s)-[:AT]->() RETURN sum(s.id)", database_=NAME, routing_="r"
            )
        return self._processor_ms(3)

    def _processor_ms(self, server: int) -> float:
        times = psutil.Process(self._deployment.pid(server)).cpu_times()
        return 1_000 * (times.user + times.system)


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
    parser.add_argument("--thousands", type=int, default=20, help="of sessions in each round")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, interrupted)
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    samples: list[list[Sample]] = []
    with OneCommand() as deployment, rayft.connect(f"neo4j://{deployment.address(1)}") as db:
        churn = Churn(deployment, db, 1_000 * options.thousands)
        end = time.monotonic() + options.hours * 3600
        while time.monotonic() < end:
            samples.append(churn.cycle())
            print(_row(churn.rounds, samples[-1]), flush=True)
        findings = deployment.trouble() + growth(samples, parts=6, growth_max=GROWTH_MAX)
    if len(samples) < SAMPLES_MIN:
        findings.append(f"{len(samples)} cycles are too few to judge; {SAMPLES_MIN} are needed")
    print("\n" + "\n".join(findings or ["nothing grew beyond its bound"]))
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main())
