"""A write with a name is done once, also if it is repeated while leaders are killed."""

from typing import Any

import neo4j
import pytest
from neo4j.exceptions import DriverError, Neo4jError, TransientError
from running import (
    Cluster,
    eventually,
    values,
)

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

NAME = "rayft.transaction_id"
KILLS = 3
WRITES = 60


def outcome(session: Any, name: str) -> str:
    record = session.run("SHOW TRANSACTION OUTCOME $id", id=name).single(strict=True)
    return str(record["outcome"])


def named(name: str) -> neo4j.Query:
    return neo4j.Query("CREATE (:Named {name: $name}) RETURN 1 AS one", metadata={NAME: name})


def test_a_named_write_is_done_once(cluster: Cluster) -> None:
    with cluster.driver() as driver, driver.session() as session:
        first = session.run(named("a"), name="a")
        assert [r["one"] for r in first] == [1]
        again = session.run(named("a"), name="a")
        assert again.keys() == ["one"] and list(again) == []
        assert again.consume().metadata["repeated"] is True
        with session.begin_transaction(metadata={NAME: "t"}) as tx:
            tx.run("CREATE (:Named {name: 't'})")
        assert outcome(session, "a") == outcome(session, "t") == "committed"
        assert outcome(session, "never sent") == "not committed"
        with pytest.raises(Neo4jError, match="would never be committed"):
            session.run(named("never sent"), name="x").consume()
        rows = values(session, "MATCH (n:Named) RETURN n.name ORDER BY n.name")
        assert rows == [["a"], ["t"]]
        with pytest.raises(Neo4jError, match="1 to 128 bytes"):
            session.run(named("x" * 200), name="x").consume()


def test_named_writes_that_are_tried_until_they_are_done_are_done_once(cluster: Cluster) -> None:
    """The leader is killed again and again; whoever is told "unknown" asks, or tries again."""
    kills = 0
    told: dict[str, int] = {"committed": 0, "not committed": 0, "repeated": 0, "unknown": 0}
    with cluster.driver(scheme="neo4j") as driver:
        for number in range(WRITES):
            if number % (WRITES // KILLS) == 5:
                cluster.kill(cluster.wait_until_whole())
                kills += 1
            _write_once(driver, f"write {number}", told)
        with driver.session() as session:
            rows = values(
                session, "MATCH (n:Storm) RETURN n.name, count(*) AS times ORDER BY n.name"
            )
            assert all(
                outcome(session, f"write {number}") == "committed" for number in range(WRITES)
            )
    assert kills == KILLS
    assert sorted(rows) == sorted([f"write {number}", 1] for number in range(WRITES)), told
    cluster.wait_until_whole()


def _write_once(driver: neo4j.Driver, name: str, told: dict[str, int]) -> None:
    """Run one write to its end, whatever happens: each attempt carries the same name."""
    query = neo4j.Query("CREATE (:Storm {name: $name})", metadata={NAME: name})

    def attempt() -> bool:
        try:
            with driver.session() as session:
                summary = session.run(query, name=name).consume()
                told["repeated"] += bool(summary.metadata.get("repeated"))
                return True
        except TransientError:
            return False
        except Neo4jError, DriverError:
            told["unknown"] += 1
            return False

    eventually(attempt, f"{name} is done")
