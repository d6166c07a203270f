"""Heavy graph algorithms run in processes of their own, which end with their statement."""

import os
import signal
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import neo4j
import pytest
from neo4j.exceptions import Neo4jError
from running import Cluster, eventually, values

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

# A chain: a search has as many levels as there are nodes, and one from each node takes for ever.
CHAIN = (
    "UNWIND range(1, 20000) AS i CREATE (:Link {i: i})",
    "MATCH (a:Link) WITH a ORDER BY a.i WITH collect(a) AS found UNWIND range(0, 19998) AS i "
    "WITH found[i] AS a, found[i + 1] AS b CREATE (a)-[:NEXT]->(b)",
)
FOR_EVER = "CALL algo.betweenness({labels: 'Link'}) YIELD score RETURN sum(score)"
TASK = "execution.algorithm_worker"


def _tasks(cluster: Cluster) -> list[int]:
    """Ids of processes that run an algorithm, or wait for the next one."""
    found = cluster.place.processes().items()
    return [process for process, words in found if words.rstrip().endswith(TASK)]


def _kill_tasks(cluster: Cluster) -> list[int]:
    """Kill the processes that run an algorithm, and return their ids."""
    processes = _tasks(cluster)
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    return processes


@pytest.fixture(autouse=True)
def _without_tasks(cluster: Cluster) -> None:
    eventually(lambda: not _kill_tasks(cluster), "no process is left from earlier tests")


def _run_for_ever(session: neo4j.Session) -> None:
    """A failed test does not wait for it any longer than this."""
    session.run(neo4j.Query(FOR_EVER, timeout=150)).consume()


def _error(future: Future[Any]) -> str | None:
    with pytest.raises(Neo4jError) as caught:
        future.result()
    return caught.value.code


def test_heavy_algorithms_are_processes_that_can_be_ended(cluster: Cluster) -> None:
    with cluster.driver(1, "neo4j") as driver, driver.session() as session:
        for text in CHAIN:
            session.run(text).consume()
        with driver.session() as running, ThreadPoolExecutor(1) as pool:
            forever = pool.submit(_run_for_ever, running)
            eventually(lambda: _tasks(cluster), "the algorithm has a process")
            assert values(session, "MATCH (n:Link {i: 7}) RETURN n.i") == [[7]]
            shown = "SHOW TRANSACTIONS YIELD transactionId, currentQuery WHERE currentQuery = $text"
            ((found, _),) = values(session, shown, text=FOR_EVER)
            values(session, "TERMINATE TRANSACTIONS $id", id=found)
            assert _error(forever) == "Neo.ClientError.Transaction.Terminated"
            eventually(lambda: not _tasks(cluster), "the process has ended")

            killed = pool.submit(_run_for_ever, running)
            eventually(lambda: _kill_tasks(cluster), "there is a process again")
            # If a reader ran the statement, a server now tries it, with a process of its own.
            eventually(lambda: not _kill_tasks(cluster) and killed.done(), "the statement fails")
            assert _error(killed) == "Neo.TransientError.General.MemoryPoolOutOfMemoryError"


def test_a_run_of_gds_shows_its_progress_holds_no_write_back_and_can_be_ended(
    cluster: Cluster,
) -> None:
    text = "CALL gds.betweenness.write('chain', {writeProperty: 'b', jobId: 'mine'})"
    progress = "CALL gds.listProgress() YIELD jobId, progress WHERE progress <> '0%' RETURN jobId"
    with cluster.driver(1) as first, cluster.driver(2) as second, second.session() as session:
        if not values(session, "MATCH (n:Link) RETURN 1 LIMIT 1"):
            for statement in CHAIN:
                session.run(statement).consume()
        session.run("CALL gds.graph.project('chain', 'Link', 'NEXT')").consume()
        with first.session() as running, ThreadPoolExecutor(1) as pool:
            forever = pool.submit(lambda: running.run(neo4j.Query(text, timeout=150)).consume())
            assert eventually(lambda: values(session, progress), "it has advanced") == [["mine"]]
            assert _tasks(cluster)
            assert values(session, "MATCH (n:Link {i: 7}) SET n.b = 0 RETURN n.i") == [[7]]
            shown = "SHOW TRANSACTIONS YIELD transactionId, currentQuery WHERE currentQuery = $text"
            values(
                session, "TERMINATE TRANSACTIONS $id", id=values(session, shown, text=text)[0][0]
            )
            assert _error(forever) == "Neo.ClientError.Transaction.Terminated"
            eventually(lambda: not _tasks(cluster), "the process has ended")
        assert values(session, "CALL gds.listProgress()") == []
        session.run("CALL gds.graph.drop('chain')").consume()


@pytest.mark.parametrize("leaves", [10, 3000], ids=["in the server", "as a task"])
def test_what_an_algorithm_found_can_be_written(cluster: Cluster, leaves: int) -> None:
    """All shortest paths of a star lead through its middle."""
    with cluster.driver(1, "neo4j") as driver:
        driver.execute_query(
            "CREATE (m:Star {middle: true}) WITH m UNWIND range(1, $leaves) AS i "
            "CREATE (m)-[:RAY]->(:Star {middle: false})",
            leaves=leaves,
        )
        driver.execute_query(
            "CALL algo.betweenness({labels: 'Star', direction: 'BOTH'}) YIELD node, score "
            "SET node.score = score"
        )
        records, _, _ = driver.execute_query(
            "MATCH (n:Star) RETURN n.middle, n.score, count(*) ORDER BY n.middle"
        )
        assert [record.values() for record in records] == [
            [False, 0.0, leaves],
            [True, leaves * (leaves - 1) / 2, 1],
        ]
        driver.execute_query("MATCH (n:Star) DETACH DELETE n")
