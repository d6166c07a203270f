"""BEGIN and the first query behind it reach the server as one request, where both have arrived."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import bolt_cluster
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

from rayft.actors.rpc.requests import Op, Request, decode_requests

OF_TRANSACTIONS = (Op.BEGIN, Op.RUN, Op.PULL, Op.COMMIT)


@pytest.fixture(scope="module", params=["new servers", "servers of the first release"])
def asked(request: pytest.FixtureRequest) -> Iterator[tuple[BoltCluster, list[Request]]]:
    """A cluster, and what its gateways ask. Servers of the first release answer BEGIN alone."""
    seen: list[Request] = []
    old = request.param != "new servers"

    def decode(data: bytes) -> list[Request]:
        requests = decode_requests(data)
        seen.extend(r for r in requests if r.op in OF_TRANSACTIONS)
        if old:
            return [replace(r, query=b"", count=0) if r.op is Op.BEGIN else r for r in requests]
        return requests

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bolt_cluster, "decode_requests", decode)
        with BoltCluster() as cluster:
            cluster.leader()
            yield cluster, seen


def test_a_query_takes_two_requests(
    asked: tuple[BoltCluster, list[Request]], request: pytest.FixtureRequest
) -> None:
    cluster, seen = asked
    with cluster.driver() as driver:
        driver.execute_query("CREATE (:Begun {x: 1})")
        seen.clear()
        records, summary, _ = driver.execute_query(
            "CREATE (n:Begun {x: $x}) WITH n UNWIND range(1, 3) AS i RETURN n.x + i AS y", x=10
        )
        asked_for = [each.op for each in seen]
        assert [record["y"] for record in records] == [11, 12, 13]
        assert summary.counters.nodes_created == 1
        records, _, _ = driver.execute_query("MATCH (n:Begun) RETURN n.x AS x ORDER BY x")
        assert [record["x"] for record in records] == [1, 10]
    new = "new servers" in request.node.name
    assert asked_for == [Op.BEGIN, Op.COMMIT] if new else [Op.BEGIN, Op.RUN, Op.COMMIT]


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
