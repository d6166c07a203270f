"""Answers of Neo4j 5.26 to statements in which databases like to differ."""

from typing import Any

import pytest

from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

AB = "CREATE (:A {a: 1, b: 2})"
Answer = tuple[str, str, list[dict[str, Any]]]

ANSWERS: list[Answer] = [
    # Columns of map projections are called like their subject.
    ("CREATE (:A {x: 1})", "MATCH (n) RETURN n {.x}, 5", [{"n": {"x": 1}, "5": 5}]),
    ("CREATE (:A {x: 1})", "MATCH (n) WITH n {.x} RETURN n.x", [{"n.x": 1}]),
    ("CREATE (:A {x: 1})", "MATCH (n) RETURN DISTINCT n {.x} ORDER BY n.x", [{"n": {"x": 1}}]),
    # Properties of one entity that one SET names in a row are set at once.
    (AB, "MATCH (p:A) SET p.a = p.b, p.b = p.a RETURN p.a, p.b", [{"p.a": 2, "p.b": 1}]),
    (AB, "MATCH (p:A) SET p['a'] = p.b, p.b = p.a RETURN p.a, p.b", [{"p.a": 2, "p.b": 1}]),
    (AB, "MATCH (p), (q) SET p.a = q.b, q.b = p.a RETURN p.a, p.b", [{"p.a": 2, "p.b": 2}]),
    (AB, "MATCH (p) SET p += {a: p.b}, p.b = p.a RETURN p.a, p.b", [{"p.a": 2, "p.b": 2}]),
    (
        AB,
        "MATCH (p) SET p.a = p.b, p.b = p.a + 10, p.c = p.b RETURN p.b, p.c",
        [{"p.b": 11, "p.c": 2}],
    ),
    (
        AB,
        "MERGE (p:A {a: 1}) ON MATCH SET p.a = p.b, p.b = p.a RETURN p.a, p.b",
        [{"p.a": 2, "p.b": 1}],
    ),
    (
        AB,
        "MATCH (p) UNWIND [1, 2] AS i SET p.a = p.a + i, p.b = p.a RETURN p.b LIMIT 1",
        [{"p.b": 2}],
    ),
    # MERGE may refer to a value that it makes.
    ("", "MERGE (a {x: 1})-[:R {y: a.x}]->(b {x: a.x}) RETURN b.x", [{"b.x": 1}]),
    ("", "RETURN datetime('1969-12-31T23:59:54.5Z').epochSeconds AS x", [{"x": -5}]),
    ("", "WITH date('2020-01-31') + duration('P1M') AS x RETURN x.day AS x", [{"x": 29}]),
    ("", "UNWIND [1e300, 0] AS x RETURN stDev(x) = 1.0 / 0 AS x", [{"x": True}]),
    # What a statement has deleted itself
    ("", "CREATE (a:A) DELETE a SET a.x = 2, a += {y: 1} REMOVE a.x RETURN 1 AS x", [{"x": 1}]),
    ("", "CREATE (a)-[r:R]->(b) DELETE r SET r.x = 2 RETURN 1 AS x", [{"x": 1}]),
    ("CREATE (:A)-[:R]->(:B)", "MATCH (a:A)-[r]->() DELETE a DELETE r RETURN 1 AS x", [{"x": 1}]),
    (AB, "MATCH (a) NODETACH DELETE a RETURN 1 AS x", [{"x": 1}]),
    # Text
    (
        "",
        "RETURN '12' =~ '\\d+' AS x, 'C:\\dir' AS y, 'a\\/b' AS z",
        [{"x": True, "y": "C:\\dir", "z": "a\\/b"}],
    ),
    (
        "",
        "RETURN 'a\\'b\\\\' AS x, '\\u0041\\t' AS y, 007.5 AS z",
        [{"x": "a'b\\", "y": "A\t", "z": 7.5}],
    ),
    # ALL in aggregating functions, and lists as predicates
    (AB, "MATCH (n) RETURN count(ALL n.a) AS x, collect(ALL n.b) AS y", [{"x": 1, "y": [2]}]),
    ("", "UNWIND [[], [1], null] AS l WITH l WHERE l RETURN l", [{"l": [1]}]),
    # A duration and a point are one value each, whatever they are made of.
    ("", "WITH [duration('P1D')] AS l UNWIND l[0] AS d RETURN d.days AS x", [{"x": 1}]),
    ("", "WITH [point({x: 1, y: 2})] AS l UNWIND l[0] AS p RETURN p.y AS x", [{"x": 2.0}]),
    (
        "",
        "UNWIND [duration('PT30H'), duration('PT40H')] AS d RETURN toString(avg(d)) AS x",
        [{"x": "P1DT11H"}],
    ),
    ("CREATE (:A {a: 1, b: 1})", "MATCH (m), (n:A) WHERE n.a IN m.b RETURN n.a", [{"n.a": 1}]),
    # A new column takes the place of the old one that * brings.
    ("", "WITH 1 AS a WITH *, 2 AS a RETURN a", [{"a": 2}]),
    ("", "WITH 1 AS a, 3 AS b RETURN *, 2 AS a", [{"b": 3, "a": 2}]),
    ("", "WITH 3 AS b, 1 AS a RETURN *, b", [{"a": 1, "b": 3}]),
    ("", "WITH 3 AS b, 1 AS a WITH *, b AS a, a AS b RETURN a, b", [{"a": 3, "b": 1}]),
    ("", "WITH 3 AS b, 1 AS a WITH *, count(*) AS a RETURN *", [{"a": 1, "b": 3}]),
    # * of a subquery with a scope clause means what is its own.
    ("", "WITH 1 AS a CALL (*) { UNWIND [2] AS b RETURN * } RETURN a, b", [{"a": 1, "b": 2}]),
    ("", "WITH 1 AS a CALL (a) { UNWIND [2] AS b RETURN *, a + b AS c } RETURN c", [{"c": 3}]),
    (
        "",
        "WITH 1 AS a CALL (a) { UNWIND [2] AS b RETURN * UNION UNWIND [3] AS b RETURN * } RETURN b",
        [{"b": 2}, {"b": 3}],
    ),
    # Memgraph's order: properties before the lambdas
    (
        "CREATE (:A)-[:R {w: 1}]->(:B)",
        "MATCH (:A)-[*wShortest 10 {w: 1} (e, n | e.w) t]->(:B) RETURN t, assert(true) AS x",
        [{"t": 1, "x": True}],
    ),
]


@pytest.mark.parametrize(("script", "text", "rows"), ANSWERS, ids=lambda value: str(value)[:60])
def test_answers(script: str, text: str, rows: list[dict[str, Any]]) -> None:
    result = Graph(*filter(None, [script])).result(text)
    assert result.fields == tuple(rows[0])
    assert result.rows() == [tuple(row.values()) for row in rows]


# Statements that are refused before anything runs, and what the message says.
REFUSED = {
    "UNWIND [] AS x RETURN 1 + true": "Boolean",
    "UNWIND [] AS x RETURN true + 1": "Boolean",
    "UNWIND [] AS x RETURN 'a' + {a: 1}": "Map",
    "UNWIND [] AS x RETURN 1 + date()": "Temporal",
    "UNWIND [] AS x RETURN [1]['a']": "Integer for the index",
    "UNWIND [] AS x RETURN {a: 1}[0]": "String for a key",
    "MATCH (n) RETURN n[0]": "String for a key",
    "UNWIND [] AS x RETURN 'a' =~ 1": "String for =~",
    "RETURN 0777": "write 0o777",
    "RETURN 08": "Invalid number",
    "WITH 1 AS a CALL (*) { RETURN * } RETURN a": "no variables in scope",
    "WITH 3 AS b, 1 AS a RETURN *, 2 AS a, 3 AS a": "same name",
    "MATCH (n) CALL (n) { RETURN n {.x} } RETURN *": "already declared",
    "CREATE (i) CREATE (i:Z)": "already declared",
}


@pytest.mark.parametrize("text", REFUSED)
def test_refused_before_anything_runs(text: str) -> None:
    with pytest.raises(GraphError, match=REFUSED[text]):
        Graph().engine.prepare(text)


FOREACH = [
    ("CREATE (i:Z {p: j})", [["X"], ["Z"]]),
    ("CREATE (i)", [["X"], []]),
    ("MERGE (i:Z {p: j})", [["X"], ["Z"]]),
    ("CREATE (i)-[:R]->(k:Z)", [["X"], ["Z"]]),
    ("CREATE (i:Z {p: j}) SET i:Y", [["X"], ["Y", "Z"]]),
    ("SET i:Y CREATE (i:Z)", [["X", "Y"], ["Z"]]),
    ("CREATE (i:Z) FOREACH (l IN [1] | SET i:Y)", [["X"], ["Y", "Z"]]),
]


@pytest.mark.parametrize(("body", "labels"), FOREACH)
def test_foreach_creates_variables_of_its_own(body: str, labels: list[list[str]]) -> None:
    graph = Graph(f"CREATE (i:X) FOREACH (j IN [3] | {body})")
    assert [
        sorted(row) for row in graph.column("MATCH (n) RETURN labels(n) ORDER BY id(n)")
    ] == labels


def test_labels_and_relationships_of_deleted_nodes_are_refused_for_good() -> None:
    """The client's driver must not try again: the transaction has deleted the node itself."""
    for text in ("CREATE (a) DELETE a SET a:B", "CREATE (a) DELETE a CREATE (a)-[:R]->()"):
        with pytest.raises(GraphError) as caught:
            Graph().run(text)
        assert caught.value.code == "Neo.ClientError.Statement.EntityNotFound"


def test_names_of_indexes_and_constraints_may_be_parameters() -> None:
    graph = Graph()
    graph.run("CREATE INDEX $name FOR (n:P) ON n.x", name="first")
    assert graph.run("SHOW INDEXES YIELD name, properties") == [("first", ["x"])]
    graph.run("DROP INDEX $name", name="first")
    graph.run("CREATE CONSTRAINT $name FOR (n:P) REQUIRE n.x IS UNIQUE", name="second")
    assert graph.column("SHOW CONSTRAINTS YIELD name") == ["second"]
    graph.run("DROP CONSTRAINT $name IF EXISTS", name="second")
    assert graph.column("SHOW CONSTRAINTS YIELD name") == []
    for wrong in ({}, {"name": None}, {"name": 5}, {"name": " "}):
        with pytest.raises(GraphError, match="name"):
            graph.run("CREATE INDEX $name FOR (n:P) ON (n.x)", **wrong)
