"""CALL { ... } IN TRANSACTIONS over a cluster: others write meanwhile, and a killed leader's client

hears how many batches stay.
"""

import re
import threading
from typing import Any

import neo4j
import pytest
from neo4j.exceptions import DatabaseError, Neo4jError
from running import SERVERS, Cluster, eventually, values

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

ROWS = 20_000
SIZE = 200
LOAD = (
    "UNWIND range(1, $rows) AS x CALL (x) { CREATE (:%s {id: x}) } "
    f"IN TRANSACTIONS OF {SIZE} ROWS"
)
OUTCOME_UNKNOWN = "Neo.DatabaseError.Transaction.TransactionCommitFailed"


def _count(label: str) -> str:
    return f"MATCH (n:{label}) RETURN count(n)"


def test_other_clients_write_between_batches(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    with cluster.driver(1) as driver, driver.session() as session, driver.session() as other:
        (before,) = values(session, "SHOW RAFT INFO")
        done = threading.Event()
        seen: list[int] = []

        def write() -> None:
            while not done.is_set():
                other.run("CREATE (:Other)").consume()
                seen.append(values(other, _count("Loaded"))[0][0])

        thread = threading.Thread(target=write)
        thread.start()
        try:
            summary = session.run(LOAD % "Loaded", rows=ROWS).consume()
        finally:
            done.set()
            thread.join(60)
        assert summary.counters.nodes_created == ROWS
        # They saw it grow, batch by batch.
        assert all(count % SIZE == 0 for count in seen)
        assert len({count for count in seen if 0 < count < ROWS}) > 1
        (after,) = values(session, "SHOW RAFT INFO")
        assert before == after  # nobody missed a heartbeat
        bookmarks = session.last_bookmarks()
    for server in SERVERS:
        assert cluster.read(server, _count("Loaded"), bookmarks) == [[ROWS]]


def test_a_killed_leader_leaves_whole_batches_and_its_client_hears_how_many(
    cluster: Cluster,
) -> None:
    leader = cluster.wait_until_whole()
    follower = next(server for server in SERVERS if server != leader)
    errors: list[Neo4jError] = []

    def load(driver: neo4j.Driver) -> None:
        with driver.session() as session:
            try:
                session.run(LOAD % "Cut", rows=1_000_000).consume()
            except Neo4jError as error:
                errors.append(error)

    with cluster.driver(follower) as driver, driver.session() as session:
        thread = threading.Thread(target=load, args=(driver,))
        thread.start()
        eventually(lambda: values(session, _count("Cut"))[0][0] >= 5 * SIZE, "some batches")
        cluster.kill(leader)
        thread.join(120)
        assert not thread.is_alive()
        (error,) = errors
        assert error.code == OUTCOME_UNKNOWN
        assert not error.is_retryable()
        said: Any = re.search(r"Transactions committed: (\d+)", str(error.message))
        assert said is not None, error.message
        assert values(session, _count("Cut")) == [[int(said[1]) * SIZE]]
    cluster.wait_until_whole()


def test_it_is_refused_inside_a_transaction(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    with cluster.driver(1) as driver, driver.session() as session:
        tx = session.begin_transaction()
        with pytest.raises(DatabaseError) as one:
            tx.run(LOAD % "Never", rows=1).consume()
        tx.close()
        assert one.value.code == "Neo.DatabaseError.Transaction.TransactionStartFailed"
        assert values(session, _count("Never")) == [[0]]
