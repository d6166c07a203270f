"""What tools ask about the database: identity, settings, statistics, Memgraph's schema."""

import json

import pytest

from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

UUID = "12345678-9abc-def0-1234-56789abcdef0"


@pytest.fixture(scope="module")
def graph() -> Graph:
    graph = Graph("CREATE (:P {name: 'a', age: 1})-[:AT {km: 1.5}]->(:C), (:P {name: 'b'})")
    graph.root.database = UUID
    graph.run("CREATE CONSTRAINT one FOR (p:P) REQUIRE p.name IS UNIQUE")
    return graph


CALLS = [
    ("db.info()", [(UUID.replace("-", "").upper(), "neo4j", None)]),
    ("db.createLabel('New')", []),
    ("db.stats.retrieve('tokens')", None),
    ("db.stats.status()", [("QUERIES", "idle", {})]),
    ("db.stats.collect('QUERIES')", [("QUERIES", False, "Rayft does not collect queries.")]),
    (
        "schema.node_type_properties()",
        [
            (":`P`", ["P"], "age", ["Int"], False, 1, 2),
            (":`P`", ["P"], "name", ["String"], False, 2, 2),
            (":`C`", ["C"], "", [], False, 0, 1),
        ],
    ),
    (
        "schema.node_type_properties({includeLabels: ['C', 'D'], excludeLabels: ['D']})",
        [(":`C`", ["C"], "", [], False, 0, 1)],
    ),
    ("schema.rel_type_properties({excludeRels: ['AT']})", []),
    (
        "schema.rel_type_properties()",
        [(":`AT`", ["P"], ["C"], "km", ["Float"], False, 1, 1)],
    ),
]


@pytest.mark.parametrize(("call", "rows"), CALLS)
def test_calls(graph: Graph, call: str, rows: list[tuple[object, ...]] | None) -> None:
    found = graph.run(f"CALL {call}")
    assert found == rows if rows is not None else len(found) == 1


def test_settings_are_those_that_hold(graph: Graph) -> None:
    assert graph.run("CALL dbms.listConfig('bolt') YIELD name, value") == [
        ("server.bolt.enabled", "true")
    ]
    shown = graph.run("SHOW SETTINGS YIELD name, value WHERE name CONTAINS 'database'")
    assert shown == [("initial.dbms.default_database", "neo4j")]
    bolt = "server.bolt.enabled"
    for names in (f"'{bolt}'", f"'{bolt}', 'x' YIELD name", "$names", "'x', $names"):
        assert [row[0] for row in graph.run(f"SHOW SETTING {names}", names=[bolt])] == [bolt]
    assert graph.run("SHOW SETTINGS null") == []
    assert len(graph.run("SHOW CONFIG")) > 2
    assert graph.result("SHOW TRIGGERS").fields[0] == "trigger name"


def test_counts(graph: Graph) -> None:
    ((_, data),) = graph.run("CALL db.stats.retrieve('GRAPH COUNTS')")
    assert data["nodes"] == [
        {"count": 3},
        {"label": "P", "count": 2},
        {"label": "C", "count": 1},
    ]
    with pytest.raises(GraphError, match="GRAPH COUNTS"):
        graph.run("CALL db.stats.retrieve('x')")


def test_memgraphs_schema(graph: Graph) -> None:
    ((text,),) = graph.run("SHOW SCHEMA INFO")
    schema = json.loads(text)
    person = next(node for node in schema["nodes"] if node["labels"] == ["P"])
    assert person["count"] == 2
    assert person["properties"][0] == {
        "key": "age",
        "count": 1,
        "filling_factor": 50.0,
        "types": [{"type": "Integer", "count": 1}],
    }
    (edge,) = schema["edges"]
    assert (edge["start_node_labels"], edge["type"], edge["end_node_labels"]) == (
        ["P"],
        "AT",
        ["C"],
    )
    assert schema["node_constraints"] == [
        {"type": "unique", "labels": ["P"], "properties": ["name"]}
    ]


def test_all_columns_amid_a_query(graph: Graph) -> None:
    """For Memgraph's procedures; openCypher and Neo4j refuse it."""
    assert len(graph.run("CALL pagerank.get() YIELD * RETURN node, rank")) == 3
    assert graph.result("CALL pagerank.get() YIELD * RETURN *").fields == ("node", "rank")
    with pytest.raises(GraphError, match="name the columns"):
        graph.run("CALL db.labels() YIELD * RETURN label")


def test_memgraphs_merge() -> None:
    graph = Graph()
    for _ in range(2):
        graph.run("CALL merge.node(['A'], {id: 1}, {new: true}, {new: false}) YIELD node RETURN 1")
    assert graph.run("MATCH (a:A) RETURN a.id, a.new") == [(1, False)]
    graph.run("MATCH (a:A) CALL merge.relationship(a, 'R', {}, {}, a, {}) YIELD rel RETURN rel")
    assert graph.value("MATCH (:A)-[r:R]->(:A) RETURN count(r)") == 1
