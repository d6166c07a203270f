"""BEGIN reaches the server with the first statement, and COMMIT only if there are writes."""

import time
from collections.abc import Iterator

import bolt_cluster
import pytest
from bolt_cluster import WAIT_SECONDS, BoltCluster
from neo4j.exceptions import ClientError

from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.requests import Begin, Commit, Pull, Release, Request, Run

OF_TRANSACTIONS = (Begin, Run, Pull, Commit, Release)


@pytest.fixture(scope="module")
def asked() -> Iterator[tuple[BoltCluster, list[Request]]]:
    """A cluster, and what its gateways ask."""
    seen: list[Request] = []

    def decode(data: bytes) -> list[Request]:
        requests = decode_requests(data)
        seen.extend(r for r in requests if type(r) in OF_TRANSACTIONS)
        return requests

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bolt_cluster, "decode_requests", decode)
        with BoltCluster() as cluster:
            cluster.leader()
            yield cluster, seen


def wait_until_none_is_open(session) -> None:
    """Another gateway may still hold the Release of an earlier test's transaction."""
    deadline = time.monotonic() + WAIT_SECONDS
    while len(session.run("SHOW TRANSACTIONS").data()) > 1:
        assert time.monotonic() < deadline, "an earlier transaction stays open"


def test_a_query_takes_two_requests(asked: tuple[BoltCluster, list[Request]]) -> None:
    cluster, seen = asked
    with cluster.driver() as driver:
        driver.execute_query("CREATE (:Begun {x: 1})")
        seen.clear()
        records, summary, _ = driver.execute_query(
            "CREATE (n:Begun {x: $x}) WITH n UNWIND range(1, 3) AS i RETURN n.x + i AS y", x=10
        )
        asked_for = [type(each) for each in seen if not isinstance(each, Release)]
        assert [record["y"] for record in records] == [11, 12, 13]
        assert summary.counters.nodes_created == 1
        records, _, _ = driver.execute_query("MATCH (n:Begun) RETURN n.x AS x ORDER BY x")
        assert [record["x"] for record in records] == [1, 10]
    assert asked_for == [Begin, Commit]


@pytest.mark.parametrize("method", ["execute_read", "execute_write"])
def test_a_transaction_that_only_reads_is_committed_at_the_gateway(asked, method):
    """In these, the driver waits for the answer to BEGIN before it sends the query."""
    cluster, seen = asked
    with cluster.driver(cluster.leader()) as driver, driver.session() as session:
        wait_until_none_is_open(session)
        session.run("CREATE (:Read)").consume()
        before = session.last_bookmarks().raw_values
        seen.clear()
        assert getattr(session, method)(lambda tx: tx.run("RETURN 1").single()[0]) == 1
        assert session.last_bookmarks().raw_values == before
        rows = session.run("SHOW TRANSACTIONS").data()
        assert [row["currentQuery"] for row in rows] == ["SHOW TRANSACTIONS"]
    (begin,) = (each for each in seen if isinstance(each, Begin))
    # The Release of an earlier transaction may arrive at any time.
    ends = [each for each in seen if isinstance(each, Commit | Release)]
    assert [type(end) for end in ends if end.transaction == begin.id] == [Release]


def test_a_terminated_transaction_that_only_reads_is_not_committed(asked):
    cluster, _ = asked
    with cluster.driver() as driver, driver.session() as session:
        wait_until_none_is_open(session)
        transaction = session.begin_transaction()
        transaction.run("RETURN 1").consume()
        rows = driver.execute_query("SHOW TRANSACTIONS").records
        (name,) = [row["transactionId"] for row in rows if not row["currentQuery"]]
        driver.execute_query("TERMINATE TRANSACTIONS $name", name=name)
        with pytest.raises(ClientError, match="terminated"):
            transaction.commit()


def test_a_large_result_goes_on(asked: tuple[BoltCluster, list[Request]]) -> None:
    cluster, _ = asked
    with cluster.driver() as driver:
        records, _, _ = driver.execute_query("UNWIND range(1, 5000) AS i RETURN i")
        assert [record["i"] for record in records] == list(range(1, 5001))


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ("RETURN", "Statement.SyntaxError"),
        ("CREATE (:Begun {x: 99}) WITH 1 AS one RETURN 1 / 0", "Statement.ArithmeticError"),
        ("SHOW SERVERS YIELD nothing", "Statement.SyntaxError"),
    ],
)
def test_a_failure_is_the_query_s(
    asked: tuple[BoltCluster, list[Request]], query: str, code: str
) -> None:
    cluster, _ = asked
    with cluster.driver() as driver:
        with pytest.raises(ClientError) as caught:
            driver.execute_query(query)
        assert caught.value.code == f"Neo.ClientError.{code}"
        count = "MATCH (n:Begun {x: 99}) RETURN count(n) AS count"
        assert driver.execute_query(count).records[0]["count"] == 0


def test_a_reader_writes_nothing(asked: tuple[BoltCluster, list[Request]]) -> None:
    cluster, _ = asked
    with cluster.driver() as driver, pytest.raises(ClientError) as caught:
        driver.execute_query("CREATE ()", routing_="r")
    assert caught.value.code == "Neo.ClientError.Statement.AccessMode"
