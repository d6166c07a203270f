"""Statements that want few rows do little work, whatever the size of the graph.

Work is the number of rows that all operators give, as PROFILE counts them.
"""

import re
from typing import Any

import pytest

from rayft.graph.cypher.operators import apply
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

_SIZE = 6_000
_DATA = (
    "UNWIND range(0, 199) AS i CREATE (:User {id: i})",
    f"UNWIND range(0, {_SIZE - 1}) AS i WITH i, i * 7919 % {_SIZE} AS at "
    "CREATE (:Post {id: i, at: at, day: at / 20, kind: i % 2, title: 't' + at, odd: at % 2 = 1})",
    "MATCH (p:Post), (u:User) WHERE u.id = p.id % 200 CREATE (u)-[:WROTE {at: p.at}]->(p)",
    "MATCH (p:Post), (u:User {id: 0}) WHERE p.id % 3 = 0 CREATE (u)-[:LIKES]->(p)",
)
_INDEXES = (
    "CREATE CONSTRAINT FOR (p:Post) REQUIRE p.id IS UNIQUE",
    "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE",
    "CREATE INDEX FOR (p:Post) ON (p.at)",
    "CREATE INDEX FOR (p:Post) ON (p.day)",
    "CREATE INDEX FOR (p:Post) ON (p.kind, p.at)",
    "CREATE INDEX FOR (p:Post) ON (p.title)",
    "CREATE TEXT INDEX FOR (p:Post) ON (p.title)",
    "CREATE INDEX FOR ()-[w:WROTE]-() ON (w.at)",
)


@pytest.fixture(scope="module")
def plain() -> Graph:
    return Graph(*_DATA)


@pytest.fixture(scope="module")
def indexed(plain: Graph) -> Graph:
    graph = plain.fork()
    for text in _INDEXES:
        graph.run(text)
    return graph


def _profiled(graph: Graph, text: str, **parameters: Any) -> tuple[list[Any], int]:
    """The rows of a statement, and the most rows that one of its operators gave."""
    result = graph.result("PROFILE " + text, parameters)
    rows, operators, most = result.rows(), [result.plan], 0
    while operators:
        operator: Any = operators.pop()
        most = max(most, operator.get("rows", 0))
        operators += operator["children"]
    return rows, most


_AFTER = "RETURN p.id ORDER BY p.kind, p.at LIMIT 5"
ORDERED = [
    "MATCH (p:Post) RETURN p.id ORDER BY p.id LIMIT 5",
    "MATCH (p:Post) RETURN p.id AS id ORDER BY p.at DESC SKIP 5 LIMIT 5",
    "MATCH (p:Post) WHERE p.at < 3000 RETURN p.id ORDER BY p.at DESC LIMIT 5",
    "MATCH (p:Post) WHERE p.kind = 1 AND p.at > 3000 RETURN p.id ORDER BY p.at LIMIT 5",
    "MATCH (p:Post {kind: 1}) RETURN p.id ORDER BY p.kind DESC, p.at LIMIT 5",
    "MATCH (p:Post {odd: true}) RETURN p.id ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) WHERE p.title STARTS WITH 't2' RETURN p.id ORDER BY p.title LIMIT 5",
    "MATCH (p:Post) WITH p AS q ORDER BY q.at LIMIT 5 RETURN collect(q.id)",
    "MATCH (p:Post) RETURN DISTINCT p.day ORDER BY p.day LIMIT 3",
    "MATCH (p:Post) RETURN p {.*} AS p ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) RETURN p {.id, at: p.id} AS m ORDER BY m.at DESC LIMIT 5",
    "MATCH (p:Post) RETURN {id: p.id, time: p.at} AS m ORDER BY m.time LIMIT 5",
    "OPTIONAL MATCH (u:User {id: -1}) MATCH (p:Post) RETURN u, p.id ORDER BY p.at LIMIT 5",
    # Paging by key.
    f"MATCH (p:Post) {_AFTER}",
    f"MATCH (p:Post) WHERE p.kind > $one OR (p.kind = $one AND p.at > 5000) {_AFTER}",
    f"MATCH (p:Post) WHERE p.kind > 0 OR (p.kind = 0 AND p.at > 5994) {_AFTER}",
    f"MATCH (p:Post) WHERE p.kind >= $one AND (p.kind > $one OR p.at > 5000) {_AFTER}",
    "MATCH (p:Post) WHERE p.day < 99 OR (p.day = 99 AND p.id < 3000) "
    "RETURN p.id ORDER BY p.day DESC, p.id DESC LIMIT 5",
    "MATCH (p:Post) WHERE $far IS NULL OR p.id > $far RETURN p.id ORDER BY p.id LIMIT 5",
    "MATCH (p:Post) WHERE $none IS NULL OR p.id > $none RETURN p.id ORDER BY p.id LIMIT 5",
    "MATCH (o:Post {id: 77}) MATCH (p:Post) WHERE p.at > o.at RETURN p.id ORDER BY p.at LIMIT 5",
    # Through further steps.
    "MATCH (u:User)-[:WROTE]->(p:Post) RETURN u.id, p.id ORDER BY p.at DESC LIMIT 5",
    "MATCH (u:User)-[w:WROTE]->(p) RETURN u.id, p.id ORDER BY w.at DESC LIMIT 5",
    "MATCH ()-[w:WROTE]->(p) WHERE w.at > 99 RETURN p.id ORDER BY w.at LIMIT 5",
    "MATCH (p:Post) OPTIONAL MATCH (p)<-[:LIKES]-(u) RETURN p.id, u.id ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) OPTIONAL MATCH (p)<--(u) WITH p, count(u) AS n "
    "RETURN p.id, n ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) WHERE p.at > 9 MATCH (p)<-[:WROTE*1..2]-(u) RETURN u.id ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) CALL (p) { MATCH (p)<-[:LIKES]-(u) RETURN u } "
    "RETURN p.id ORDER BY p.at LIMIT 5",
    "MATCH (p:Post) RETURN COUNT { (p)<--() }, p.id ORDER BY p.at LIMIT 5",
    "UNWIND [1, 0] AS k CALL (k) { MATCH (p:Post {kind: k}) RETURN p ORDER BY p.at LIMIT 2 } "
    "RETURN p.id",
    "UNWIND [9, 5] AS d CALL (d) { MATCH (p:Post) WHERE p.day > d "
    "RETURN p ORDER BY p.day, p.id LIMIT 2 } RETURN p.id",
    # The ends.
    "MATCH (p:Post) RETURN max(p.at)",
    "MATCH (p:Post) RETURN min(p.at), max(p.at), max(p.title)",
    "MATCH (p:Post {kind: 1}) WHERE p.at < 100 RETURN max(p.at) + 1",
    "MATCH ()-[w:WROTE]->() RETURN min(w.at)",
    "MATCH (p:Post) WHERE p.at < 0 RETURN min(p.at)",
]


@pytest.mark.parametrize("text", ORDERED)
def test_an_index_gives_the_first_rows_in_order(plain: Graph, indexed: Graph, text: str) -> None:
    parameters: dict[str, Any] = {"one": 1, "far": 5_000, "none": None}
    rows, most = _profiled(indexed, text, **parameters)
    assert rows == plain.run(text, **parameters) != []
    assert most < 300


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (p:Post) WHERE p.id > 0 RETURN p.id LIMIT 1",
        "MATCH (p:Post {kind: 1}) RETURN p.id LIMIT 3",
        "MATCH (p:Post) WHERE p.day IN range(0, 299) RETURN p.id LIMIT 3",
        "MATCH (p:Post) WHERE p.title CONTAINS 't' RETURN p.id LIMIT 3",
        "MATCH path = ()-->() RETURN path LIMIT 25",
        "MATCH (a:Post), (b:Post) RETURN a, b LIMIT 3",
        "MATCH (:User {id: 0})-[:LIKES]->(p) RETURN p LIMIT 3",
        "UNWIND range(1, 1000000) AS i RETURN i LIMIT 3",
        "RETURN EXISTS { MATCH (p:Post) WHERE p.at > 5 }",
        "UNWIND [1, 2] AS i CALL (i) { MATCH (p:Post) RETURN p, i AS j LIMIT 1 } RETURN p",
        "RETURN EXISTS { MATCH ()-[:WROTE]->() }",
        "MATCH (u:User {id: 0}) WHERE EXISTS { (u)-[:LIKES]->(:Post {kind: 1}) } RETURN u",
    ],
)
def test_limit_and_exists_stop_early(indexed: Graph, text: str) -> None:
    rows, most = _profiled(indexed, text)
    assert rows
    assert most < (1_500 if " IN " in text else 500)


@pytest.mark.parametrize(
    "test",
    [
        "(p)<-[:WROTE]-(u) OR (p)<-[:WROTE]-(:User {id: 8})",
        "p.id = 8 OR (p.kind = 1 AND (p)<-[:WROTE]-(u)) OR p.at IN [1, 2]",
        "(p)<-[:WROTE]-(u) OR (p)<-[:WROTE]-(nobody)",
        "(p)<-[:WROTE]-(u) OR (p.id > 5990 AND NOT (p)<-[:LIKES]-())",
        "COUNT { (p)<-[:WROTE]-(u) } > 0",
        "size([(p)<-[:WROTE]-(x) WHERE x.id = 7 | 1]) >= 1",
        "COUNT { (p)<-[:WROTE]-(u) } <> 0 AND COUNT { (p)<-[:LIKES]-() } = 0",
        "COUNT { (p)<-[:WROTE]-(nobody) } = 0 AND p.id < 9",
        "COUNT { (p)<--() } > 1 AND p.id < 9",
        "any(row IN [{id: 3}, {id: null}, {}] WHERE p.id = row.id)",
        "$one IN [p.id, p.at]",
        "p.id = coalesce($one, p.id)",
        "p.at = coalesce($none, p.at) AND p.id < 9",
    ],
)
def test_a_rewritten_predicate_finds_what_a_scan_finds(indexed: Graph, test: str) -> None:
    start = "OPTIONAL MATCH (nobody:User {id: -1}) MATCH (u:User {id: 7}) MATCH (p:Post)"
    opaque = re.sub(r"(\}|\]\)) (>|>=|<>|=) ", r"\1 + 0 \2 ", test)
    found, expected = (
        indexed.run(f"{start} WHERE {where} RETURN p.id ORDER BY p.id + 0", one=1, none=None)
        for where in (test, f"CASE WHEN {opaque} THEN true END")
    )
    assert found == expected != []


def test_only_rows_of_the_result_are_projected(plain: Graph) -> None:
    for end in ("ORDER BY p.at DESC LIMIT 1", f"SKIP {_SIZE - 1}"):
        assert len(plain.run(f"MATCH (p:Post) RETURN 1 / p.at {end}")) == 1


def test_nodes_without_the_property_stand_where_null_does() -> None:
    graph = Graph(
        "CREATE INDEX FOR (n:N) ON (n.a, n.b)",
        "UNWIND [[1, 1], [null, 2], ['x', null], [null, 1], [0.0 / 0.0, 1], [1, null]] AS v "
        "CREATE (:N {a: v[0], b: v[1]})",
    )
    wanted = [graph.node_ids()[rank] for rank in (2, 0, 5, 4, 3, 1)]
    assert graph.column("MATCH (n:N) RETURN id(n) ORDER BY n.a, n.b") == wanted
    assert graph.column("MATCH (n:N) RETURN id(n) ORDER BY n.a DESC, n.b DESC") == wanted[::-1]
    assert repr(graph.run("MATCH (n:N) RETURN min(n.a), max(n.a)")) == "[('x', nan)]"
    assert graph.run("MATCH (n:N {a: 1}) RETURN max(n.b)") == [(1,)]


def test_a_transaction_reads_its_own_writes_in_order(indexed: Graph) -> None:
    graph = indexed.fork()
    first = "MATCH (p:Post) RETURN p.at ORDER BY p.at LIMIT 2"
    transaction = graph.fork().transaction()
    for text in (
        "MATCH (p:Post) WITH p ORDER BY p.at LIMIT 3 DETACH DELETE p",
        "CREATE (:Post {at: -1})",
    ):
        transaction.run(graph.engine.prepare(text))
    assert transaction.run(graph.engine.prepare(first)).rows() == [(-1,), (3,)]
    assert graph.run(first) == [(0,), (1,)]


def test_a_rare_value_is_found_by_a_scan_and_not_by_walking_an_index(plain: Graph) -> None:
    graph = plain.fork()
    graph.run("CREATE INDEX FOR (p:Post) ON (p.at)")
    assert _profiled(graph, "MATCH (p:Post {id: 7}) RETURN p.id ORDER BY p.at LIMIT 5") == (
        [(7,)],
        1,
    )


def test_order_is_kept_when_a_chunk_gives_too_many_rows_to_hold(
    plain: Graph, indexed: Graph, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apply, "_ORDERED_ROWS_MAX", 3)
    text = (
        "MATCH (p:Post) OPTIONAL MATCH (p)<-[:LIKES]-(u) RETURN p.id, u.id ORDER BY p.at LIMIT 30"
    )
    assert indexed.run(text) == plain.run(text)
