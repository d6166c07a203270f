"""Projections belong to the cluster: any gateway, any access mode, any leader."""

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError, Neo4jError

import rayft
from rayft.actors.base import limits
from rayft.actors.database.execution import statement_context

pytestmark = pytest.mark.extended(needs="whole servers")

GRAPH = "CREATE (a:P {n: 1})-[:R]->(b:P {n: 2}), (a)-[:R]->(:P {n: 3})"
PROJECT = "MATCH (a)-->(b) RETURN gds.graph.project($name, a, b).nodeCount"
DEGREES = "CALL gds.graph.nodeProperty.stream('g', 'd') YIELD propertyValue RETURN propertyValue"
NAMES = "CALL gds.graph.list() YIELD graphName RETURN graphName"


def read(driver: neo4j.Driver, text: str, **parameters: object) -> list[object]:
    return [row[0] for row in driver.execute_query(text, parameters, routing_="r").records]


def test_a_projection_is_made_in_read_mode_and_survives_its_leader() -> None:
    with BoltCluster() as cluster:
        leader = cluster.leader()
        second, third = {1, 2, 3} - {leader}
        with cluster.driver(second) as driver:
            driver.execute_query(GRAPH)
            assert read(driver, PROJECT, name="g") == [3]
            with driver.session(default_access_mode=neo4j.READ_ACCESS) as session:
                session.run("CALL gds.degree.mutate('g', {mutateProperty: 'd'})").consume()
                with pytest.raises(ClientError, match="read access mode"):
                    session.run("CALL gds.degree.write('g', {writeProperty: 'd'})").consume()
                with session.begin_transaction() as transaction:
                    assert transaction.run(NAMES).value() == ["g"]
                    transaction.run(PROJECT, name="undone").consume()
                    assert transaction.run(NAMES).value() == ["g", "undone"]
                    with pytest.raises(ClientError, match="read access mode"):
                        transaction.run("CREATE (:P)").consume()
                    transaction.close()
            driver.execute_query("MATCH (n) DETACH DELETE n")
        cluster.kill(leader)
        assert cluster.leader() != leader
        with cluster.driver(third) as driver:
            assert read(driver, NAMES) == ["g"]
            assert read(driver, DEGREES) == [2.0, 0.0, 0.0]
            assert read(driver, "CALL gds.listProgress()") == []
            with pytest.raises(ClientError, match="No task with job id `x` was found"):
                read(driver, "CALL gds.listProgress('x') YIELD status RETURN status")
            assert read(driver, "CALL gds.graph.drop('g')") == ["g"]
            assert read(driver, NAMES) == []


def test_projections_count_against_a_limit_on_memory() -> None:
    noise = (
        "UNWIND range(1, 25000) AS i WITH i, {a: rand(), b: rand(), c: rand(), d: rand()} AS v "
        "RETURN gds.graph.project($name, i, null, {sourceNodeProperties: v})"
    )
    with BoltCluster(1) as cluster, cluster.driver() as driver:
        driver.execute_query(
            "CREATE DATABASE small OPTIONS {memoryLimit: '2M'}", database_="system"
        )
        with driver.session(database="small") as session:
            with pytest.raises(Neo4jError, match="memory"):
                for name in "abcd":  # each takes 0.7 MB
                    session.run(noise, name=name).consume()
            made = session.run(NAMES).value()
            assert made == list("abcd"[: "abcd".index(name)]) != []
            session.run("CALL gds.graph.drop($names)", names=made).consume()
            session.run(noise, name=name).consume()


EMBED = "CALL gds.fastRP.write('g', {embeddingDimension: $size, writeProperty: $key})"
EMBEDDED = "MATCH (n) WHERE n[$key] IS NOT NULL RETURN count(*)"


@pytest.fixture
def small_transactions(monkeypatch):
    """A driver for a projected ring of 1,000 nodes, where a transaction may write 200 kB."""
    monkeypatch.setattr(limits, "TRANSACTION_BYTES_MAX", 200_000)
    monkeypatch.setattr(statement_context, "TRANSACTION_BYTES_MAX", 200_000)
    with BoltCluster(1) as cluster, cluster.driver() as driver:
        driver.execute_query("UNWIND range(0, 999) AS i CREATE (:P {i: i})")
        driver.execute_query("MATCH (a:P), (b:P {i: (a.i + 1) % 1000}) CREATE (a)-[:R]->(b)")
        driver.execute_query(PROJECT, name="g")
        yield driver, cluster.address()


def test_a_large_result_is_written_in_several_transactions(small_transactions) -> None:
    driver, address = small_transactions
    with rayft.connect(f"bolt://{address}") as db:
        db.query(EMBED, size=128, key="handle").consume()
        assert read(driver, EMBEDDED, key="handle") == [1000]
    with driver.session() as session:
        result = session.run(EMBED, size=128, key="large")
        assert result.single()["nodePropertiesWritten"] == 1000
        assert result.consume().counters.properties_set == 1000
        assert read(driver, EMBEDDED, key="large") == [1000]
        similar = "{nodeProperties: 'e', topK: 30, writeRelationshipType: 'S', writeProperty: 's'}"
        session.run("CALL gds.fastRP.mutate('g', {embeddingDimension: 8, mutateProperty: 'e'})")
        written = session.run(f"CALL gds.knn.write('g', {similar})").single()[
            "relationshipsWritten"
        ]
        assert read(driver, "MATCH ()-[s:S]->() RETURN count(s.s)") == [written] == [30_000]
        for refused in (
            lambda: driver.execute_query(EMBED, size=128, key="no"),
            lambda: session.run(
                f"{EMBED} YIELD nodeCount {EMBEDDED}", size=128, key="no"
            ).consume(),
        ):
            with pytest.raises(ClientError, match=r"result would take.*statement of its own"):
                refused()


def test_a_failed_write_says_how_far_it_got_and_a_small_one_is_atomic(small_transactions) -> None:
    driver, _ = small_transactions
    driver.execute_query("MATCH (n:P {i: 900}) SET n:Last")
    driver.execute_query("CREATE CONSTRAINT FOR (n:Last) REQUIRE n.e IS :: STRING")
    with driver.session() as session:
        with pytest.raises(ClientError):
            session.run(EMBED, size=16, key="e").consume()
        assert read(driver, EMBEDDED, key="e") == [0]
        with pytest.raises(ClientError) as raised:
            session.run(EMBED, size=128, key="e").consume()
    (count,) = read(driver, EMBEDDED, key="e")
    assert count > 0 and f"first {count} of its 1,000 rows stay written" in raised.value.message
    assert "Nothing" not in raised.value.message
