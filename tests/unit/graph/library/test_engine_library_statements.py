"""Statements that libraries send, word for word, in the order in which they send them."""

import pytest

from tests.unit.graph.engine_support import Graph, answer_to

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]


@pytest.mark.not_randomized
def test_cognee() -> None:
    graph = Graph("CREATE CONSTRAINT FOR (n:`__Node__`) REQUIRE n.id IS UNIQUE")
    nodes = [
        {"node_id": "a", "label": "Person", "properties": {"name": "Ann"}},
        {"node_id": "b", "label": "Firm", "properties": {"name": "Acme"}},
    ]
    write = (
        "UNWIND $nodes AS node MERGE (n: `__Node__`{id: node.node_id})"
        " ON CREATE SET n += node.properties, n.updated_at = timestamp()"
        " ON MATCH SET n += node.properties, n.updated_at = timestamp()"
        " WITH n, node.label AS label CALL apoc.create.addLabels(n, [label]) YIELD node AS labeled"
        " RETURN ID(labeled) AS internal_id, labeled.id AS nodeId"
    )
    edges = [{"from_node": "a", "to_node": "b", "relationship_name": "works_at", "properties": {}}]
    join = (
        "UNWIND $edges AS edge MATCH (from_node: `__Node__`{id: edge.from_node})"
        " MATCH (to_node: `__Node__`{id: edge.to_node}) CALL apoc.merge.relationship(from_node,"
        " edge.relationship_name, {source_node_id: edge.from_node, target_node_id: edge.to_node},"
        " edge.properties, to_node) YIELD rel RETURN rel"
    )
    for _ in range(2):
        assert [name for _, name in graph.run(write, nodes=nodes)] == ["a", "b"]
        assert len(graph.run(join, edges=edges)) == 1
    asked = "MATCH (p:Person)-[r:works_at]->(f:Firm) RETURN p.name, r.source_node_id, f.name"
    assert graph.run(asked) == [("Ann", "a", "Acme")]
    one = "CALL apoc.merge.node(['__Node__'], $properties, {}, {}) YIELD node RETURN node.name"
    assert graph.run(one, properties={"id": "a"}) == [("Ann",)]


def test_spring_ai() -> None:
    graph = Graph(
        "CREATE CONSTRAINT Document_unique_idx IF NOT EXISTS FOR (n:Document)"
        " REQUIRE n.id IS UNIQUE",
        "CREATE VECTOR INDEX `spring-ai-document-index` IF NOT EXISTS FOR (n:Document) ON"
        " (n.embedding) OPTIONS {indexConfig: {`vector.dimensions`: 2,"
        " `vector.similarity_function`: 'cosine'}}",
        "CALL db.awaitIndexes()",
    )
    rows = [
        {"id": "a", "properties": {"text": "x", "metadata.k": 1}, "embedding": [1.0, 0.0]},
        {"id": "b", "properties": {"text": "y", "metadata.k": 2}, "embedding": [0.0, 1.0]},
    ]
    graph.run(
        "UNWIND $rows AS row MERGE (u:Document {id: row.id}) ON CREATE SET u += row.properties"
        " ON MATCH SET u = {} SET u.id = row.id, u += row.properties WITH row, u"
        " CALL db.create.setNodeVectorProperty(u, $embeddingProperty, row[$embeddingProperty])",
        rows=rows,
        embeddingProperty="embedding",
    )
    search = (
        "CALL db.index.vector.queryNodes($indexName, $numberOfNearestNeighbours, $embeddingValue)"
        " YIELD node, score WHERE score >= $threshold AND node.`metadata.k` IN $ks"
        " RETURN node.text"
    )
    given = {"indexName": "spring-ai-document-index", "numberOfNearestNeighbours": 4}
    given |= {"embeddingValue": [1.0, 0.1], "threshold": 0.1}
    assert graph.run(search, **given, ks=[1, 2]) == [("x",), ("y",)]
    assert graph.run(search, **given, ks=[2]) == [("y",)]
    delete = (
        "MATCH (n:Document) WHERE n.id IN $ids CALL { WITH n DETACH DELETE n } IN TRANSACTIONS OF"
        " $transactionSize ROWS RETURN count(*)"
    )
    assert graph.run(delete, ids=["a"], transactionSize=10) == [(1,)]
    assert graph.run(search, **given, ks=[1, 2]) == [("y",)]


def test_what_the_jdbc_driver_relies_on() -> None:
    """It filters SHOW by the names of columns that it has renamed, and asks for capabilities."""
    graph = Graph()
    assert graph.run("CALL dbms.listCapabilities() YIELD name RETURN count(*)") == [(0,)]
    for what, name in (("PROCEDURES", "apoc.meta.schema"), ("FUNCTIONS", "abs")):
        asked = f"SHOW {what} YIELD name AS N ORDER BY N WHERE name = $name RETURN DISTINCT N"
        assert graph.run(asked, name=name) == [(name,)]
    for asked, rows in (
        ("YIELD name AS n WHERE name = 'db.ping' RETURN n", [("db.ping",)]),
        ("YIELD name AS n ORDER BY name LIMIT 1 RETURN n STARTS WITH 'algo.'", [(True,)]),
        ("YIELD name AS n WHERE any(name IN [1] WHERE name = 1) AND n = 'db.ping'", [("db.ping",)]),
        ("YIELD name AS mode, mode AS name WHERE mode = 'db.ping' RETURN name", [("READ",)]),
    ):
        assert graph.run(f"SHOW PROCEDURES {asked}") == rows
    earlier = "WITH 'db.ping' AS name SHOW PROCEDURES YIELD name AS n WHERE n = name RETURN n"
    assert graph.run(earlier) == [("db.ping",)]
    after = answer_to(graph, "SHOW PROCEDURES YIELD name AS n WHERE name = 'db.ping' RETURN name")
    assert after == "! Neo.ClientError.Statement.SyntaxError"


def test_what_monitoring_tools_ask() -> None:
    graph = Graph()
    for pattern in ("*:*", "neo4j.metrics:*", "java.lang:type=Memory,*"):
        assert graph.run("CALL dbms.queryJmx($pattern)", pattern=pattern) == []
    refused = answer_to(graph, "CALL dbms.queryJmx('nonsense')")
    assert refused == "! Neo.ClientError.Procedure.ProcedureCallFailed"
    assert graph.column("CALL dbms.upgradeStatus()") == ["CURRENT"]
    assert graph.run("CALL dbms.upgrade()") == [("CURRENT", "Success")]


def test_run_many_ends_no_statement_inside_a_string_or_comment():
    graph = Graph()
    script = "CREATE ({code: 'a;\nb'}) /* one;\n */; // two\nCREATE ({code: 'c'});\n// the end"
    graph.run("CALL apoc.cypher.runMany($script, {})", script=script)
    assert graph.run("MATCH (n) RETURN n.code ORDER BY n.code") == [("a;\nb",), ("c",)]
