"""What drivers, shells, browsers and libraries ask on connecting, and the columns that they read.

Each is asked of a live database with the official driver.
"""

import platform
from collections.abc import Iterator

import neo4j
import pytest
import pytz
from bolt_cluster import BoltCluster
from neo4j.exceptions import Neo4jError

ASKED = {
    "cypher-shell": [
        ("CALL db.ping()", "success"),
        ("CALL dbms.components() YIELD versions", "versions"),
    ],
    "Neo4j Browser, NeoDash": [
        ("SHOW DATABASES", "name type aliases access address role writer"),
        ("SHOW DATABASES YIELD name, currentStatus WHERE name <> 'system' RETURN name", "name"),
        ("CALL dbms.components() YIELD name, versions, edition", "name versions edition"),
        ("CALL db.labels() YIELD label RETURN collect(label)[..1000] AS result", "result"),
        ("CALL db.relationshipTypes()", "relationshipType"),
        ("CALL db.propertyKeys()", "propertyKey"),
        ("MATCH () RETURN {name: 'nodes', data: count(*)} AS result", "result"),
        ("MATCH ()-[]->() RETURN {name: 'relationships', data: count(*)} AS result", "result"),
        ("SHOW PROCEDURES YIELD name, description, signature", "name description signature"),
        ("SHOW FUNCTIONS YIELD name, description, signature", "name description signature"),
        ("CALL dbms.clientConfig()", "name description value dynamic"),
        ("CALL dbms.showCurrentUser()", "username roles flags"),
        ("SHOW CURRENT USER", "user roles"),
        ("CALL db.schema.visualization()", "nodes relationships"),
        ("SHOW INDEXES", "id name state populationPercent type entityType labelsOrTypes"),
        ("SHOW CONSTRAINTS", "id name type entityType labelsOrTypes properties"),
        ("SHOW TRANSACTIONS YIELD database, transactionId, currentQuery", "database transactionId"),
    ],
    "neomodel": [
        ("SHOW CONSTRAINTS YIELD name", "name"),
        ("SHOW INDEXES YIELD name, type, labelsOrTypes, properties", "name type"),
        ("MATCH (n) RETURN elementId(n) AS id", "id"),
    ],
    "langchain-neo4j": [
        (
            "CALL apoc.meta.data({sample: 9}) YIELD label, other, elementType, type, property"
            " WHERE NOT type = 'RELATIONSHIP' RETURN label, property",
            "label property",
        ),
        (
            "SHOW INDEXES YIELD name, type, entityType, labelsOrTypes, properties, options",
            "name type entityType labelsOrTypes properties options",
        ),
        (
            "CALL apoc.schema.nodes() YIELD label, properties, type, size, valuesSelectivity"
            " WHERE type = 'RANGE' RETURN *, size * valuesSelectivity AS distinctValues",
            "label properties size type valuesSelectivity distinctValues",
        ),
        (
            "CALL apoc.meta.graph({sample: 9, maxRels: 9}) YIELD nodes, relationships"
            " RETURN nodes, [r IN relationships | {name: apoc.any.property(r, 'type'),"
            " count: apoc.any.property(r, 'count')}] AS relationships",
            "nodes relationships",
        ),
        ("CALL apoc.schema.properties.distinct('Person', 'name') YIELD value", "value"),
    ],
    "gqlalchemy, pymgclient, Memgraph Lab": [
        ("SHOW INDEX INFO", "index type,label,property,count"),
        ("SHOW CONSTRAINT INFO", "constraint type,label,properties"),
        ("SHOW STORAGE INFO", "server id,item,value"),
        ("SHOW STORAGE INFO ON CURRENT DATABASE", "server id,item,value"),
        ("SHOW VERSION", "version"),
        ("CALL mg.procedures() YIELD *", "name is_write path signature is_editable"),
        ("STORAGE MODE IN_MEMORY_TRANSACTIONAL", ""),
        ("ANALYZE GRAPH", "label,property,num estimation nodes"),
        ("FREE MEMORY", ""),
        ("create snapshot;", ""),
        ("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", ""),
        ("USE DATABASE memgraph", ""),
        ("SHOW STREAMS", "name,type,batch_interval"),
        ("SHOW ENUMS", "Enum Name,Enum Values"),
        ("SHOW BUILD INFO", "build info,value"),
        ("DROP ALL CONSTRAINTS", ""),
    ],
}


@pytest.fixture(scope="module")
def driver() -> Iterator[neo4j.Driver]:
    with BoltCluster() as cluster, cluster.driver(1, "neo4j") as driver:
        driver.execute_query("CREATE INDEX FOR (p:Person) ON (p.name)")
        driver.execute_query("CREATE (:Person {name: 'Ada'})-[:KNOWS {since: 1}]->(:Person)")
        yield driver


@pytest.mark.parametrize(("query", "columns"), [pair for pairs in ASKED.values() for pair in pairs])
def test_what_tools_ask(driver: neo4j.Driver, query: str, columns: str) -> None:
    _, _, keys = driver.execute_query(query)
    expected = columns.split("," if "," in columns else None)
    assert keys[: len(expected)] == expected


def test_only_yield_shows_the_kinds_of_notes(driver: neo4j.Driver) -> None:
    usual = driver.execute_query("SHOW SERVERS WHERE id > 0").keys
    rows, _, keys = driver.execute_query("SHOW SERVERS YIELD *")
    more = ["notes", "zone", "python_version", "ray_version", "zone_rules"]
    assert (usual[-1], keys, rows[0]["notes"]) == ("version", [*usual, *more], [])
    (leader,) = (row for row in rows if row["role"] == "leader")
    assert leader["python_version"] == platform.python_version()
    assert leader["zone_rules"] == pytz.OLSON_VERSION


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ("CALL dbms.licenseAgreementDetails()", "Neo.ClientError.Procedure.ProcedureNotFound"),
        ("SHOW SERVERS YIELD nothing", "Neo.ClientError.Statement.SyntaxError"),
        ("CREATE ENUM Status VALUES {Good, Bad}", "Neo.ClientError.Statement.ArgumentError"),
        (
            "CREATE COMPOSITE DATABASE x IF NOT EXISTS",
            "Neo.ClientError.Statement.UnsupportedAdministrationCommand",
        ),
        (
            "SHOW TENANT PROFILES",
            "Neo.ClientError.Statement.UnsupportedAdministrationCommand",
        ),
        ("CREATE GLOBAL EDGE INDEX ON :(since)", "Neo.ClientError.Statement.ArgumentError"),
        ("FREE MEMORY now", "Neo.ClientError.Statement.SyntaxError"),
    ],
)
def test_what_is_refused(driver: neo4j.Driver, query: str, code: str) -> None:
    with pytest.raises(Neo4jError) as caught:
        driver.execute_query(query)
    assert caught.value.code == code


def test_commits_after_so_many_rows(driver: neo4j.Driver) -> None:
    with driver.session() as session:
        text = "USING PERIODIC COMMIT 2 UNWIND range(1, 5) AS i CREATE (:Periodic)"
        assert session.run(text).consume().counters.nodes_created == 5
