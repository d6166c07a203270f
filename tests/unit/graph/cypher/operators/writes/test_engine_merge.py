"""MERGE: the fast ways, the general way, and that they agree."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph, plain

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

_DUMP = "MATCH (n) RETURN labels(n), properties(n) ORDER BY id(n)"


def _way(graph: Graph, text: str) -> str:
    """Which way MERGE takes: the ``fast`` of its plan."""
    executable = graph.engine.prepare(text).shape.executable(graph.root)
    return next(node.fast for node in walk(executable.plan) if isinstance(node, p.Merge))


@pytest.mark.parametrize(
    ("text", "way"),
    [
        ("MERGE (n:A {x: 1})", "node"),
        ("MATCH (a:A), (b:B) MERGE (a)-[:T]->(b)", "relationship"),
        ("MATCH (a:A), (b:B) MERGE (a)-[:T]-(b)", "relationship"),
        ("MATCH (a:A) MERGE (a)-[:T]->(b:B {x: 1})", "neighbour"),
        ("MATCH (a:A) MERGE (a)-[:T]->(b:$(a.label))", ""),
        ("MERGE (a:A)-[:T]->(b:B)", ""),
    ],
)
def test_ways(text: str, way: str) -> None:
    assert _way(Graph(), text) == way


def test_a_node_is_found_or_created() -> None:
    graph = Graph("CREATE (:A {x: 1, y: 'old'})")
    assert graph.value("MERGE (n:A {x: 1}) RETURN n.y") == "old"
    assert graph.value("MERGE (n:A {x: 2}) RETURN n.y") is None
    assert graph.value("MATCH (n:A) RETURN count(*)") == 2


def test_later_rows_find_what_earlier_rows_created() -> None:
    graph = Graph()
    rows = graph.run(
        "UNWIND [1, 2, 1, 1.0, 2] AS x MERGE (n:A {x: x}) "
        "ON CREATE SET n.count = 1 ON MATCH SET n.count = n.count + 1 RETURN id(n)"
    )
    assert graph.ranks([row[0] for row in rows]) == [0, 1, 0, 0, 1]
    assert graph.column("MATCH (n:A) RETURN n.count ORDER BY n.x") == [3, 2]


def test_all_matches_are_rows() -> None:
    graph = Graph("CREATE (:A {x: 1}), (:A {x: 1}), (:A {x: 2})")
    assert graph.ranks(graph.column("MERGE (n:A {x: 1}) RETURN id(n)")) == [0, 1]
    assert graph.ranks(graph.column("MERGE (n:A) RETURN id(n)")) == [0, 1, 2]


def test_labels_and_all_properties_must_agree() -> None:
    graph = Graph("CREATE (:A {x: 1, y: 1}), (:A:B {x: 1})")
    assert graph.ranks(graph.column("MERGE (n:A:B {x: 1}) RETURN id(n)")) == [1]
    assert graph.ranks(graph.column("MERGE (n:A {x: 1, y: 2}) RETURN id(n)")) == [2]


@pytest.mark.parametrize(
    "schema",
    [
        "",
        "CREATE INDEX FOR (n:A) ON (n.x)",
        "CREATE CONSTRAINT FOR (n:A) REQUIRE (n.x, n.y) IS UNIQUE",
    ],
)
def test_an_index_changes_nothing_but_speed(schema: str) -> None:
    graph = Graph(*([schema] if schema else []), "CREATE (:A {x: 1, y: 1}), (:A {x: 1, y: 2})")
    found = graph.column("UNWIND [1, 2, 3] AS y MERGE (n:A {x: 1, y: y}) RETURN id(n)")
    assert graph.ranks(found) == [0, 1, 2]


@pytest.mark.parametrize("value", [None, float("nan")])
@pytest.mark.parametrize(
    "text",
    [
        "MERGE (n:A {x: $x})",
        "CREATE (a:A), (b:B) MERGE (a)-[:T {x: $x}]->(b)",
        "MERGE (a:A {x: $x})-[:T]->(b:B)",
        "UNWIND [1, $x] AS x MERGE (n:A {x: x})",
        "UNWIND ['a', $x] AS x MERGE (n:A {x: x})",
        "WITH ['A'] AS labels CALL apoc.merge.node(labels, {x: $x}) YIELD node RETURN node",
    ],
)
def test_what_equals_nothing_cannot_be_merged(text: str, value: float | None) -> None:
    with pytest.raises(GraphError, match="null" if value is None else "NaN") as raised:
        Graph().run(text, x=value)
    assert raised.value.code == "Neo.ClientError.Statement.SemanticError"


def test_relationships_between_bound_nodes() -> None:
    graph = Graph("CREATE (:A)-[:T {w: 1}]->(:B)")
    text = "MATCH (a:A), (b:B) MERGE (a)-[r:T {w: $w}]->(b) RETURN id(r)"
    assert graph.column(text, w=1) == [graph.relationship_ids()[0]]
    assert graph.column(text, w=2) == [graph.relationship_ids()[1]]
    assert graph.column(text, w=2.0) == [graph.relationship_ids()[1]]
    backwards = "MATCH (a:A), (b:B) MERGE (b)-[r:T]->(a) RETURN id(r)"
    assert graph.column(backwards) == [graph.relationship_ids()[2]]
    either = "MATCH (a:A), (b:B) MERGE (a)-[r:T]-(b) RETURN id(r)"
    assert sorted(graph.column(either)) == graph.relationship_ids()
    assert graph.root.relationship_count == 3


def test_undirected_relationships_are_one_for_both_ways() -> None:
    graph = Graph("CREATE (:N {i: 1}), (:N {i: 2})")
    graph.run(
        "UNWIND [[1, 2], [2, 1], [1, 2]] AS p MATCH (a:N {i: p[0]}), (b:N {i: p[1]}) "
        "MERGE (a)-[:T]-(b)"
    )
    assert graph.run("MATCH (a)-[:T]->(b) RETURN a.i, b.i") == [(1, 2)]


def test_a_whole_path_is_one_thing() -> None:
    graph = Graph("CREATE (:A)-[:T]->(:B)")
    graph.run("MERGE (a:A)-[:T]->(b:B)-[:U]->(c:C)")
    assert graph.value("MATCH (n) RETURN count(*)") == 5
    ((path,),) = graph.run("MERGE p = (a:A)-[:T]->(b:B)-[:U]->(c:C) RETURN p")
    assert graph.ranks([n.id for n in path.nodes]) == [2, 3, 4]
    assert graph.value("MATCH (n) RETURN count(*)") == 5


def test_maps_that_change_what_later_rows_find() -> None:
    graph = Graph()
    text = "UNWIND $rows AS r MERGE (n:A {x: r.x}) ON CREATE SET n += r.map RETURN id(n)"
    rows = [{"x": 1, "map": {"x": 2}}, {"x": 2, "map": {}}, {"x": 1, "map": {"x": 1, "y": 1}}]
    assert graph.ranks(graph.column(text, rows=rows)) == [0, 0, 1]
    assert graph.run("MATCH (n:A) RETURN n.x, n.y ORDER BY n.x") == [(1, 1), (2, None)]
    assert graph.ranks(graph.column(text, rows=rows[1:])) == [0, 1]


def test_paths_are_bound_by_every_way() -> None:
    graph = Graph()
    assert graph.ranks([n.id for n in graph.value("MERGE p = (a:A {x: 1}) RETURN p").nodes]) == [0]
    text = "MATCH (a:A) CREATE (b:B) MERGE p = (a)-[:T]->(b) RETURN [n IN nodes(p) | id(n)]"
    assert graph.ranks(graph.value(text)) == [0, 1]
    assert len(graph.value("MERGE p = (:X)-[:T]->(:Y) RETURN p").nodes) == 2


def test_properties_may_come_from_rows() -> None:
    graph = Graph("CREATE (:Src {v: 1}), (:Src {v: 2}), (:Src {v: 1})")
    graph.run("MATCH (s:Src) MERGE (d:Dst {v: s.v}) MERGE (s)-[:TO]->(d)")
    assert graph.value("MATCH (d:Dst) RETURN count(*)") == 2
    assert graph.value("MATCH (:Src)-[r:TO]->(:Dst) RETURN count(r)") == 3


_values = st.one_of(
    st.integers(-2, 2), st.sampled_from([1.0, 0.5, "a", "b", True, "1"]), st.just([1])
)


@pytest.mark.slow
@given(st.lists(st.tuples(_values, st.integers(0, 2)), max_size=12), st.booleans())
@pytest.mark.not_randomized
def test_fast_and_general_ways_agree(rows: list[tuple[Any, int]], index: bool) -> None:
    prepared = [{"x": x, "y": y} for x, y in rows]
    dumps = []
    for force in ("", "CYPHER optimizer=off "):
        graph = Graph("CREATE (:A {x: 1, y: 0}), (:A {x: 'a'})", chunk_rows=5)  # in several parts
        if index:
            graph.run("CREATE INDEX FOR (n:A) ON (n.x)")
        text = (
            f"{force}UNWIND $rows AS r MERGE (n:A {{x: r.x, y: r.y}}) ON CREATE SET n.c = 1"
            " ON MATCH SET n.o = r.y SET n.m = r.y RETURN id(n)"
        )
        assert _way(graph, text) == ("" if force else "node")
        found = graph.run(text, rows=prepared)
        dumps.append((plain(found), plain(graph.run(_DUMP))))
        assert digest(graph.replayed()) == graph.digest()
    assert dumps[0] == dumps[1]


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("chunk_rows", [7, 4_096])
@pytest.mark.parametrize(
    "pattern",
    [
        "(a)-[r:T]->(b:A {x: i % 4})",
        "(a)-[r:T {x: i % 2}]-(b:B {x: i % 3})",
        "(b {x: i % 5})-[r:T]->(b)",
        "(a)-[r:$('T' + i % 4)]->(c)",
        "(a)-[r:$(['T' + i % 2]) {x: i % 5}]-(c)",
    ],
)
def test_relationships_are_merged_as_row_by_row(pattern: str, chunk_rows: int) -> None:
    dumps = []
    for force in ("", "CYPHER optimizer=off "):
        graph = Graph(
            "UNWIND range(0, 2) AS x CREATE (:A {x: x})",
            "MATCH (a:A), (c:A) WHERE a.x <= c.x UNWIND ['T', 'T', 'T1'] AS type "
            "CREATE (a)-[:$(type) {x: 1}]->(c)",
            "MATCH (a:A) WHERE a.x > 0 UNWIND range(1, 600) AS i CREATE (a)-[:HUB]->()",
            chunk_rows=chunk_rows,
        )
        text = (
            f"{force}MATCH (a:A), (c:A) WITH * ORDER BY a.x, c.x UNWIND range(0, 6) AS i "
            "UNWIND [toInteger(100 * a.x + 10 * c.x + i)] AS n "
            f"MERGE {pattern} ON CREATE SET r.first = n ON MATCH SET r.last = n "
            "RETURN n, type(r), r.x, r.first, r.last, startNode(r).x, endNode(r).x"
        )
        assert bool(_way(graph, text)) != bool(force)
        dumps.append((sorted(map(repr, graph.run(text))), plain(graph.run(_DUMP))))
        assert digest(graph.replayed()) == graph.digest()
    assert dumps[0] == dumps[1]


def test_relationships_that_an_earlier_part_of_the_rows_has_merged_are_found() -> None:
    graph = Graph("CREATE (:A), (:B)", chunk_rows=4)
    text = (
        "MATCH (a:A), (b:B) UNWIND range(0, 10) AS i MERGE (a)-[r:T {k: i % 3}]-(b) "
        "ON CREATE SET r.first = i RETURN r.k, r.first"
    )
    assert _way(graph, text) == "relationship"
    assert [list(row) for row in graph.run(text)] == [[i % 3, i % 3] for i in range(11)]
    assert graph.root.relationship_count == 3
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.parametrize("rest", ["", " SET n.seen = true"])
def test_more_rows_than_a_chunk_holds_are_merged(rest: str) -> None:
    graph = Graph("CREATE INDEX FOR (n:A) ON (n.x)", chunk_rows=4)
    graph.run(f"UNWIND range(0, 20) AS i MERGE (n:A {{x: i % 11}}){rest}")
    assert graph.root.node_count == 11
    assert digest(graph.replayed()) == graph.digest()
