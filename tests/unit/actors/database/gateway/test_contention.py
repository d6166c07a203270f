"""Transactions that meet, as drivers make them: they queue, and none has to be run again."""

import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import TransientError

from rayft.actors.base import limits
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.isolation import turns
from rayft.actors.database.execution.isolation.recording import Recording

pytestmark = pytest.mark.extended(needs="whole servers")

CLIENTS = 60


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    with BoltCluster() as cluster:
        yield cluster


@pytest.fixture
def driver(cluster: BoltCluster) -> Iterator[neo4j.Driver]:
    # Without a retry: what a managed transaction meets is the test's to see.
    with cluster.driver(cluster.leader(), max_transaction_retry_time=0.0) as driver:
        driver.execute_query("MATCH (n) DETACH DELETE n")
        yield driver


@pytest.fixture(autouse=True)
def patient_locks(monkeypatch: pytest.MonkeyPatch) -> None:
    """No transaction loses its locks because this machine is slow."""
    monkeypatch.setattr(limits, "LOCK_IDLE_SECONDS_MAX", 60.0)


def wait_until_blocked(driver: neo4j.Driver, query: str) -> None:
    """Return when SHOW TRANSACTIONS says that ``query`` waits for the one idle transaction."""
    show = "SHOW TRANSACTIONS YIELD currentQuery, status, statusDetails, transactionId"
    deadline = time.monotonic() + 30
    with driver.session() as session:
        while True:
            rows = session.run(show).values()
            holders = ", ".join(name for text, *_, name in rows if not text)
            if [query, "Blocked", f"Blocked by: [{holders}]"] in [row[:3] for row in rows]:
                return
            assert time.monotonic() < deadline, rows


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", ["", " RETURN c.x AS x"])
def test_many_clients_increment_one_counter(driver: neo4j.Driver, ending: str) -> None:
    driver.execute_query("CREATE (:Counter {x: 0})")
    query = "MATCH (c:Counter) SET c.x = c.x + 1" + ending

    def increment(_: int) -> list[int]:
        return [record["x"] for record in driver.execute_query(query).records]

    with ThreadPoolExecutor(CLIENTS) as clients:
        seen = [x for answer in clients.map(increment, range(CLIENTS)) for x in answer]
    assert sorted(seen) == (list(range(1, CLIENTS + 1)) if ending else [])
    assert driver.execute_query("MATCH (c:Counter) RETURN c.x").records[0][0] == CLIENTS


def test_overlapping_batches_take_turns_instead_of_running_twice(driver, monkeypatch) -> None:
    runs, run, batches = [], Recording.run, 24
    monkeypatch.setattr(turns, "PAUSE_SECONDS_MAX", 60.0)  # a busy machine is no pause

    def counted(*arguments):
        result = run(*arguments)
        runs.extend([result] * (result is not None))
        return result

    def send(_: int) -> None:
        driver.execute_query(
            "UNWIND $ids AS id MATCH (c:Counter {id: id}) SET c.x = c.x + 1 RETURN min(c.x)",
            ids=list(range(2_000)),
        )

    driver.execute_query("UNWIND range(0, 1999) AS id CREATE (:Counter {id: id, x: 0})")
    monkeypatch.setattr(Recording, "run", counted)
    with ThreadPoolExecutor(4) as writers:
        list(writers.map(send, range(batches)))
    assert len(runs) <= batches + 6
    assert driver.execute_query("MATCH (c:Counter) RETURN DISTINCT c.x").records == [(batches,)]


@pytest.mark.parametrize(
    "clause", ["", "CREATE (:N {i: i})", "CALL (i) { CREATE (:N {i: i}) } IN TRANSACTIONS"]
)
def test_a_large_statement_is_decoded_beside_other_requests(driver, monkeypatch, clause) -> None:
    callers, prepare = [], Executor.prepare

    def noted(*arguments):
        callers.extend(frame.name for frame in traceback.extract_stack())
        return prepare(*arguments)

    monkeypatch.setattr(Executor, "prepare", noted)
    with driver.session() as session:
        result = session.run(
            f"UNWIND $texts AS i {clause} RETURN count(*)", texts=["a" * 9_000] * 9
        )
        assert result.single()[0] == 9
        assert result.consume().counters.nodes_created == (9 if clause else 0)
    assert "_run_and_reply" in callers


def test_two_open_transactions_attach_nodes_to_one_hub(driver: neo4j.Driver) -> None:
    driver.execute_query("CREATE (:Hub)")
    attach = "MATCH (h:Hub) CREATE (:Spoke)-[:OF]->(h)"
    with driver.session() as one, driver.session() as two:
        first, second = one.begin_transaction(), two.begin_transaction()
        first.run(attach).consume()
        second.run(attach).consume()
        second.commit()
        first.commit()
    assert driver.execute_query("MATCH (:Hub)<-[:OF]-(s) RETURN count(s)").records[0][0] == 2


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("mine", "theirs", "counts"),
    [
        ("MATCH (h:Hub) CREATE (:Spoke)-[:OF]->(h)", "MATCH (h:Hub) DETACH DELETE h", [2, 0]),
        ("MATCH (h:Hub) DETACH DELETE h", "MATCH (h:Hub) CREATE (:Spoke)-[:OF]->(h)", [1, 0]),
        ("MATCH (h:Hub) DELETE h", "MATCH (h:Hub) CREATE (:Spoke)-[:OF]->(h)", [1, 0]),
        (*["MATCH (h:Hub), (o:Other) MERGE (o)-[:OF]->(h)"] * 2, [2, 1]),
        (*["MATCH (h:Hub) MERGE (:Spoke {x: 1})-[:OF]->(h)"] * 2, [3, 1]),
        ("MATCH (h:Hub) SET h.x = 1", "MATCH (h:Hub) SET h.y = 1", [2, 0]),
    ],
)
def test_what_cannot_be_done_side_by_side_is_done_in_turn(
    driver: neo4j.Driver, mine: str, theirs: str, counts: list[int]
) -> None:
    driver.execute_query("CREATE (:Hub), (:Other)")
    with driver.session() as one, driver.session() as two, ThreadPoolExecutor(1) as clients:
        transaction = one.begin_transaction()
        transaction.run("RETURN 1").consume()  # from now on it sees this state
        transaction.run(mine).consume()
        waiting = clients.submit(lambda: two.run(theirs).consume())
        wait_until_blocked(driver, theirs)
        transaction.commit()
        waiting.result(60)
    assert driver.execute_query("RETURN [COUNT { () }, COUNT { ()-->() }]").records[0][0] == counts


def test_a_driver_hears_of_a_deadlock(driver: neo4j.Driver) -> None:
    driver.execute_query("CREATE (:A), (:B)")
    set_a, set_b = "MATCH (n:A) SET n.x = 1", "MATCH (n:B) SET n.x = 1"
    with driver.session() as one, driver.session() as two, ThreadPoolExecutor(1) as clients:
        first, second = one.begin_transaction(), two.begin_transaction()
        first.run(set_a).consume()
        second.run(set_b).consume()
        waiting = clients.submit(lambda: first.run(set_b).consume())
        wait_until_blocked(driver, set_b)
        with pytest.raises(TransientError) as refused:
            second.run(set_a).consume()
        assert refused.value.code == "Neo.TransientError.Transaction.DeadlockDetected"
        assert refused.value.is_retryable()
        waiting.result(60)
        first.commit()


def test_who_waits_goes_on_after_a_rollback(driver: neo4j.Driver) -> None:
    driver.execute_query("CREATE (:Counter {x: 0})")
    increment = "MATCH (c:Counter) SET c.x = c.x + 1 RETURN c.x AS x"
    with driver.session() as session, ThreadPoolExecutor(1) as clients:
        transaction = session.begin_transaction()
        transaction.run(increment).consume()
        waiting = clients.submit(driver.execute_query, increment)
        wait_until_blocked(driver, increment)
        assert not waiting.done()
        transaction.rollback()
        assert waiting.result(60).records[0]["x"] == 1


def test_a_thread_that_began_both_does_not_wait_for_itself_for_ever(
    driver: neo4j.Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "LOCK_IDLE_SECONDS_MAX", 0.0)
    driver.execute_query("CREATE (:Counter {x: 0})")
    with driver.session() as one, driver.session() as two:
        first, second = one.begin_transaction(), two.begin_transaction()
        for transaction in (first, second):
            transaction.run("MATCH (c:Counter) SET c.x = c.x + 1").consume()
        first.commit()
        second.commit()
    assert driver.execute_query("MATCH (c:Counter) RETURN c.x").records[0][0] == 2
