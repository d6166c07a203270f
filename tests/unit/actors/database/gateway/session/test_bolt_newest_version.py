"""The official driver on the newest version of Bolt that it speaks, against three whole servers."""

from collections.abc import Iterator
from typing import Any
from uuid import UUID

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.vector import Vector

from rayft.bolt.versions import PREFERENCE

QUERY = "MATCH (a:Document), (b:Dokument) RETURN a"
OFF, WARNING = neo4j.NotificationMinimumSeverity.OFF, neo4j.NotificationMinimumSeverity.WARNING


@pytest.fixture(scope="module")
def driver() -> Iterator[neo4j.Driver]:
    with BoltCluster() as cluster, cluster.driver(1, "neo4j") as driver:
        driver.execute_query("CREATE (:Document)")
        yield driver


def statuses(result: neo4j.Result) -> list[str]:
    return [status.gql_status for status in result.consume().gql_status_objects]


def test_version(driver: neo4j.Driver) -> None:
    assert driver.get_server_info().protocol_version == PREFERENCE[0]


def test_vectors_and_uuids(driver: neo4j.Driver) -> None:
    identity, vector = UUID(int=2**100 + 1), Vector([1.5, -2.0], "f32")
    [record] = driver.execute_query(
        "CREATE (d:Document {id: $id, embedding: $vector}) RETURN d, [d.embedding] AS list",
        id=identity,
        vector=vector,
    ).records
    assert record["d"]["id"] == identity
    assert record["d"]["embedding"].raw() == record["list"][0].raw() == vector.raw()
    found = driver.execute_query("MATCH (d {id: $id}) RETURN valueType(d.embedding)", id=identity)
    assert found.records[0].value() == "VECTOR<FLOAT32 NOT NULL>(2) NOT NULL"


@pytest.mark.parametrize(
    ("choice", "expected"),
    [
        ({}, ["02000", "01N50", "03N90"]),
        ({"notifications_min_severity": WARNING}, ["02000", "01N50"]),
        ({"notifications_min_severity": OFF}, ["02000"]),
        ({"notifications_disabled_classifications": ["UNRECOGNIZED"]}, ["02000", "03N90"]),
    ],
)
def test_notifications(driver: neo4j.Driver, choice: dict[str, Any], expected: list[str]) -> None:
    with driver.session(**choice) as session:
        assert statuses(session.run(QUERY)) == expected
        with session.begin_transaction() as transaction:
            assert statuses(transaction.run(QUERY)) == expected


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("RETURN 1", ["00000"]),
        ("MATCH (d:Document) WHERE false RETURN d", ["02000"]),
        ("CREATE (:Document)", ["00001"]),
        ("EXPLAIN MATCH (d) RETURN d", ["00001"]),
        ("SHOW DATABASES", ["00000"]),
    ],
)
def test_results(driver: neo4j.Driver, query: str, expected: list[str]) -> None:
    with driver.session() as session:
        assert statuses(session.run(query)) == expected


@pytest.mark.parametrize(
    ("query", "status", "cause"),
    [
        ("RETURN x", "42001", "42N62"),
        ("WITH [1, date()] AS values RETURN 1 + values[1]", "22G03", None),
        ("CALL no.such()", "42001", "42N08"),
        ("RETURN $x", "42001", "42N81"),
    ],
)
def test_errors(driver: neo4j.Driver, query: str, status: str, cause: str | None) -> None:
    with pytest.raises(neo4j.exceptions.Neo4jError) as caught:
        driver.execute_query(query)
    assert caught.value.gql_status == status
    assert getattr(caught.value.__cause__, "gql_status", None) == cause


def test_notifications_of_a_statement_in_many_transactions(driver: neo4j.Driver) -> None:
    query = "MATCH (a:Dokument) CALL (a) { CREATE (:Copy) } IN TRANSACTIONS"
    with driver.session() as session:
        assert "01N50" in statuses(session.run(query))


def test_arithmetic_errors(driver: neo4j.Driver) -> None:
    for expression, expected in (("1 / $n", "22012"), ("9223372036854775807 + $n + 1", "22003")):
        with pytest.raises(neo4j.exceptions.Neo4jError) as error:
            driver.execute_query(f"RETURN {expression}", n=0)
        assert error.value.gql_status == expected
