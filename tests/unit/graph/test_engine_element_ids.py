"""Element ids: their form on the way out, and both forms on the way in."""

from typing import Any

import pytest

from tests.unit.graph.engine_support import Graph

UUID = "12345678-9abc-def0-1234-56789abcdef0"
OTHER = "00000000-9abc-def0-1234-56789abcdef0"
_GRAPH = Graph("CREATE (:A {k: 0})-[:R]->(:B {k: 1})")
_GRAPH.root.database = UUID
FIRST, SECOND = _GRAPH.node_ids()  # the relationship has the id FIRST, too


@pytest.fixture
def named() -> Graph:
    return _GRAPH.fork()


def test_the_form_that_clients_see(named: Graph) -> None:
    ((node, rel, path, ids),) = named.run(
        "MATCH p = (a)-[r]->(b) RETURN a, r, p, [elementId(a), elementId(r), elementId(b)]"
    )
    expected = [f"4:{UUID}:{FIRST}", f"5:{UUID}:{FIRST}", f"4:{UUID}:{SECOND}"]
    assert ids == expected
    assert [node.element_id, rel.element_id, path.nodes[1].element_id] == expected
    ((fresh, listed),) = named.run(
        "MATCH ()-[r]->() UNWIND [r, startNode(r)] AS x RETURN collect(elementId(x)), collect(x)"
    )
    assert fresh == [f"5:{UUID}:{FIRST}", f"4:{UUID}:{FIRST}"] == [x.element_id for x in listed]


NODES = [
    ("elementId(n) = $id", f"4:{UUID}:{SECOND}", [1]),
    ("elementId(n) = $id", str(SECOND), [1]),
    ("$id = elementId(n)", str(SECOND), [1]),
    ("elementId(n) = $id", f"5:{UUID}:{SECOND}", []),
    ("elementId(n) = $id", f"4:{OTHER}:{SECOND}", []),
    ("elementId(n) = $id", f"0{SECOND}", []),
    ("elementId(n) = $id", SECOND, []),
    ("elementId(n) = $id", None, []),
    ("elementId(n) <> $id", str(SECOND), [0]),
    ("elementId(n) <> $id", f"5:{UUID}:{SECOND}", [0, 1]),
    ("elementId(n) IN $id", [f"4:{UUID}:{FIRST}", str(SECOND), "x", None, FIRST], [0, 1]),
    ("elementId(n) IN $id", ["7", [f"4:{UUID}:{FIRST}"]], []),
    ("NOT elementId(n) IN $id", [str(FIRST)], [1]),
    ("NOT elementId(n) IN $id", ["7", None], []),
    ("elementId(head([n])) = $id", str(SECOND), [1]),
    ("elementId(head([n])) <> $id", f"4:{UUID}:{SECOND}", [0]),
    ("elementId(head([n])) IN $id", [str(FIRST), f"4:{UUID}:{SECOND}"], [0, 1]),
]


@pytest.mark.parametrize(("predicate", "id", "found"), NODES)
def test_both_forms_are_found(named: Graph, predicate: str, id: Any, found: list[int]) -> None:
    query = f"MATCH (n) WHERE {predicate} RETURN n.k ORDER BY n.k"
    assert [k for (k,) in named.run(query, id=id)] == found


def test_relationships_and_joins(named: Graph) -> None:
    for id in (str(FIRST), f"5:{UUID}:{FIRST}"):
        query = "MATCH ()-[r]->() WHERE elementId(r) = $id RETURN count(r)"
        assert named.run(query, id=id) == [(1,)]
    query = "MATCH ()-[r]->() WHERE elementId(r) = $id RETURN count(r)"
    assert named.run(query, id=f"4:{UUID}:{FIRST}") == [(0,)]
    named.run(
        "CREATE (:Kept {id: $old}), (:Kept {id: $id})", old=str(SECOND), id=f"4:{UUID}:{SECOND}"
    )
    query = "MATCH (k:Kept), (n:B) WHERE k.id = elementId(n) RETURN count(*)"
    assert named.run(query) == [(2,)]


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("(a)-[r]->(b)", [("A", "B")]),
        ("(a)<-[r]-(b)", [("B", "A")]),
        ("(a)-[r]-(b)", [("A", "B"), ("B", "A")]),
        ("(a:B)-[r]-(b)", [("B", "A")]),
        ("(a)-[r:NONE]->(b)", []),
        ("(a)-[r]->(b)-[s]->(c)", []),
    ],
)
def test_a_relationship_found_by_its_id_has_its_ends(
    named: Graph, pattern: str, expected: list[tuple[str, str]]
) -> None:
    query = f"MATCH {pattern} WHERE elementId(r) = $id RETURN labels(a)[0], labels(b)[0]"
    assert sorted(named.run(query, id=f"5:{UUID}:{FIRST}")) == expected


def test_the_id_of_a_node_is_looked_up(named: Graph) -> None:
    for id in ("1", f"4:{UUID}:1"):
        query = "EXPLAIN MATCH (n) WHERE elementId(n) = $id RETURN n"
        assert "NodeByIdSeek" in str(named.result(query, {"id": id}).plan)


def test_spring_data_finds_entities_that_refer_to_their_own_type() -> None:
    """It asks for all ids first, and for what belongs to them by ids of three kinds."""
    graph = Graph()
    graph.root.database = UUID
    graph.run("CREATE (a:C {k: 1})-[:PARENT]->(b:C {k: 2})-[:PARENT]->(:C {k: 3})")
    ((roots, relationships, related),) = graph.run(
        "MATCH (n:`C`) WITH collect(elementId(n)) AS __sn__"
        " MATCH (:C)-[r:PARENT]->(m) RETURN __sn__, collect(elementId(r)), collect(elementId(m))"
    )
    rows = graph.run(
        """
        MATCH (rootNodeIds) WHERE elementId(rootNodeIds) IN $rootNodeIds
        WITH collect(rootNodeIds) AS n
        OPTIONAL MATCH ()-[relationshipIds]-() WHERE elementId(relationshipIds) IN $relationshipIds
        WITH n, collect(DISTINCT relationshipIds) AS __sr__
        OPTIONAL MATCH (relatedNodeIds) WHERE elementId(relatedNodeIds) IN $relatedNodeIds
        WITH n, __sr__ AS __sr__, collect(DISTINCT relatedNodeIds) AS __srn__
        UNWIND n AS rootNodeIds WITH rootNodeIds AS n, __sr__, __srn__
        RETURN n.k, size(__sr__), [x IN __srn__ | x.k]
        """,
        rootNodeIds=roots,
        relationshipIds=relationships,
        relatedNodeIds=related,
    )
    assert rows == [(1, 2, [2, 3]), (2, 2, [2, 3]), (3, 2, [2, 3])]
    assert not any(id.isdigit() for id in roots), (
        "what looks like a number becomes an integer there"
    )
