"""Serializable transactions, through the official driver."""

import threading

import pytest
from bolt_cluster import BoltCluster
from neo4j import unit_of_work
from neo4j.exceptions import ClientError, TransientError

from rayft.actors.base import limits
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine

pytestmark = pytest.mark.extended(needs="whole servers")

SERIALIZABLE = {"rayft.isolation": "serializable"}
SNAPSHOT = {"rayft.isolation": "snapshot"}
ON_CALL = "MATCH (d:Doctor {onCall: true}) RETURN count(d)"
LEAVE = "MATCH (d:Doctor {name: $name}) SET d.onCall = false"


@pytest.fixture(scope="module")
def cluster():
    with BoltCluster() as cluster:
        yield cluster


@pytest.fixture
def driver(cluster, monkeypatch):
    monkeypatch.setattr(limits, "LOCK_IDLE_SECONDS_MAX", 0.0)  # one thread plays all clients
    with cluster.driver() as driver:
        driver.execute_query("MATCH (n) DETACH DELETE n")
        driver.execute_query(
            "CREATE (:Doctor {name: 'Ann', onCall: true})-[:KNOWS]->"
            "(:Doctor {name: 'Bo', onCall: true}), (:Counter {n: 0})"
        )
        yield driver


def value(driver, query):
    return driver.execute_query(query).records[0][0]


def both_leave(driver, metadata):
    """Each sees that the other one stays. Whether the second COMMIT succeeds."""
    with driver.session() as one, driver.session() as other:
        first, second = (s.begin_transaction(metadata=metadata) for s in (one, other))
        for tx, name in ((first, "Ann"), (second, "Bo")):
            assert tx.run(ON_CALL).single()[0] == 2
            tx.run(LEAVE, name=name).consume()
        first.commit()
        try:
            second.commit()
        except TransientError as error:
            assert error.code == "Neo.TransientError.Transaction.Outdated"
            assert (
                f"query 1 of this one would now return different rows: {ON_CALL}" in error.message
            )
            return False
        return True


@pytest.mark.parametrize(
    ("default", "metadata", "skewed"),
    [
        ("snapshot", None, True),
        ("snapshot", SERIALIZABLE, False),
        ("serializable", None, False),
        ("serializable", {"app": "x"}, False),
        ("serializable", SNAPSHOT, True),
    ],
)
def test_write_skew(cluster, driver, monkeypatch, default, metadata, skewed):
    monkeypatch.setattr(
        cluster.routers[1].delivery, "queries", QuerySettings(isolation_level=default)
    )
    assert both_leave(driver, metadata) == skewed
    assert value(driver, ON_CALL) == (0 if skewed else 1)


@pytest.mark.parametrize(
    ("seen", "meanwhile", "commits"),
    [
        ("MATCH (b:Booking) RETURN b.room", "CREATE (:Booking {room: 1})", False),
        ("MATCH (b:Booking {room: 2}) RETURN b", "CREATE (:Booking {room: 1})", True),
        ("MATCH (d:Doctor) RETURN d.name", "CREATE (:Doctor {name: 'Cy'})", False),
        ("MATCH (d:Doctor) RETURN d.name", "MATCH (d {name: 'Bo'}) DETACH DELETE d", False),
        ("MATCH (d:Doctor) RETURN d.name", "MATCH (d:Doctor) SET d.age = 40", True),
        ("MATCH (d:Doctor) RETURN d", "MATCH (d:Doctor) SET d.age = 40", False),
        ("MATCH p = (:Doctor)-[*]->() RETURN length(p)", "MATCH ()-[r]->() DELETE r", False),
        ("RETURN EXISTS { (:Counter)--() }", "MATCH (c:Counter) CREATE (c)-[:R]->()", False),
        ("CALL db.labels()", "CREATE (:NeverSeenBefore)", False),
        ("MATCH (d:Doctor) SET d.paid = true", "CREATE (:Doctor)", False),
        ("MERGE (:Room {number: 1})", "CREATE (:Room {number: 1})", False),
        ("MERGE (:Room {number: 1})", "CREATE (:Room {number: 2})", True),
        ("MATCH (c:Counter) SET c.m = 1 / (1 - c.n)", "MATCH (c:Counter) SET c.n = 1", False),
        ("MATCH (c:Counter) CREATE (c)-[:R]->()", "MATCH (c:Counter) DELETE c", False),
        ("MATCH (c:Counter) CREATE (c)-[:R]->()", "MATCH (c:Counter) CREATE (c)-[:R]->()", True),
        ("UNWIND range(1, 20000) AS x RETURN x, rand()", "CREATE ()", True),
    ],
)
def test_commit_fails_if_the_client_would_be_told_something_else(driver, seen, meanwhile, commits):
    with driver.session() as session, session.begin_transaction(metadata=SERIALIZABLE) as tx:
        list(tx.run(seen))
        tx.run("CREATE (:Done)").consume()
        with driver.session() as other:
            other.run(meanwhile).consume()
        if commits:
            tx.commit()
        else:
            with pytest.raises(TransientError, match="query 1 of this one would now"):
                tx.commit()
    assert value(driver, "MATCH (d:Done) RETURN count(d)") == commits


def test_what_is_committed_is_what_the_transaction_does_after_the_others(driver):
    with driver.session() as session, session.begin_transaction(metadata=SERIALIZABLE) as tx:
        tx.run("MATCH (c:Counter) SET c.n = c.n + 1 CREATE (:Copy {n: c.n})").consume()
        with driver.session() as other:
            other.run("MATCH (c:Counter) SET c.n = 10").consume()
    assert value(driver, "MATCH (c:Counter), (d:Copy) RETURN [c.n, d.n]") == [11, 11]


def test_ids_times_and_random_values_that_the_client_has_seen_are_committed(driver):
    create = (
        "UNWIND range(1, 3) AS x CREATE (n:New {id: randomUUID(), chance: rand(), "
        "began: datetime.transaction(), at: datetime.statement()})-[r:R]->() "
        "RETURN elementId(n), elementId(r), properties(n)"
    )
    with driver.session() as session, session.begin_transaction(metadata=SERIALIZABLE) as tx:
        seen = tx.run(create).values()
        driver.execute_query("CREATE ()-[:R]->()")
        seen += tx.run(create).values()
    found = "MATCH (n:New)-[r]->() RETURN elementId(n), elementId(r), properties(n) ORDER BY id(n)"
    assert [record.values() for record in driver.execute_query(found).records] == seen
    assert len({properties["id"] for _, _, properties in seen}) == 6


@pytest.mark.parametrize(("first", "then"), [(NEVER, ALWAYS), (ALWAYS, NEVER)])
def test_a_statement_that_changes_ways_before_commit_is_no_conflict(
    driver, monkeypatch, first, then
):
    """Operators take the ids of all rows at once, and generated functions take them one by one."""
    monkeypatch.setattr(Engine, "code_generation", first)
    with driver.session() as session, session.begin_transaction(metadata=SERIALIZABLE) as tx:
        seen = tx.run("UNWIND [1, 2] AS x CREATE (n:New) RETURN elementId(n)").value()
        driver.execute_query("CREATE ()")
        monkeypatch.setattr(Engine, "code_generation", then)
    assert value(driver, "MATCH (n:New) RETURN collect(elementId(n))") == seen


@pytest.mark.slow
def test_results_that_are_read_by_turns_or_in_part_are_no_conflict(driver):
    many = "UNWIND range(1, 100000) AS x RETURN rand()"
    with (
        driver.session(fetch_size=100) as session,
        session.begin_transaction(metadata=SERIALIZABLE) as tx,
    ):
        one, other = tx.run(many), tx.run(many)
        for _ in range(3):
            assert len(one.fetch(4_000) + other.fetch(4_000)) == 8_000
        one.consume()
        other.consume()
        tx.run("CREATE (:Done)").consume()
        driver.execute_query("CREATE ()")
    assert value(driver, "MATCH (d:Done) RETURN count(d)") == 1


def test_a_transaction_that_wrote_nothing_always_commits(driver):
    with driver.session() as session, session.begin_transaction(metadata=SERIALIZABLE) as tx:
        assert tx.run(ON_CALL).single()[0] == 2
        driver.execute_query(LEAVE, name="Ann")
        assert tx.run(ON_CALL).single()[0] == 2
        tx.commit()


def test_a_limit_holds_for_clients_that_race_and_retry(driver):
    @unit_of_work(metadata=SERIALIZABLE)
    def book(tx):
        if tx.run("MATCH (s:Seat) RETURN count(s)").single()[0] < 3:
            tx.run("CREATE (:Seat)").consume()

    def client():
        with driver.session(initial_retry_delay=0.01) as session:
            together.wait(20)
            session.execute_write(book)

    together = threading.Barrier(8)
    clients = [threading.Thread(target=client) for _ in range(8)]
    for one in clients:
        one.start()
    for one in clients:
        one.join()
    assert value(driver, "MATCH (s:Seat) RETURN count(s)") == 3


def test_what_is_kept_for_the_second_run_is_limited(driver, monkeypatch):
    monkeypatch.setattr(limits, "RECORDING_BYTES_MAX", 2**20)
    with driver.session() as session:
        tx = session.begin_transaction(metadata=SERIALIZABLE)
        tx.run("CREATE (:Done) RETURN size($text)", text="x" * 600_000).consume()
        with pytest.raises(ClientError, match=r"at most 1 MiB.*isolation level 'snapshot'"):
            tx.run("RETURN size($text)", text="x" * 600_000).consume()
    assert value(driver, "MATCH (d:Done) RETURN count(d)") == 0


@pytest.mark.parametrize("level", ["SERIALIZABLE", "read committed", None, 1, ["snapshot"]])
def test_an_unknown_level_is_refused(driver, level):
    with driver.session() as session, pytest.raises(ClientError, match="snapshot, serializable"):
        session.begin_transaction(metadata={"rayft.isolation": level})
