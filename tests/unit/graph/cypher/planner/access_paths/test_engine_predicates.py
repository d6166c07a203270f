"""Predicates that are moved or rewritten so that an index answers them: same rows, other plans."""

from typing import Any

import pytest

from tests.unit.graph.engine_support import Graph

_SCRIPT = (
    "UNWIND [1, 2, 2.0, '2', true, null, 3] AS x CREATE (:A {x: x, y: 1})",
    "UNWIND range(1, 9) AS i CREATE (:B {x: i, y: i % 3})",
    "MATCH (a:A), (b:B {x: a.x}) CREATE (a)-[:R]->(b)",
)


@pytest.fixture(scope="module")
def graphs() -> tuple[Graph, Graph]:
    """Without an index and with one."""
    return Graph(*_SCRIPT), Graph("CREATE INDEX FOR (n:A) ON (n.x)", *_SCRIPT)


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("MATCH (n:A) WITH n WHERE n.x = $two RETURN n.x", [2, 2.0]),
        ("MATCH (n:A) WITH * WHERE n.x = $two AND n.y = 1 RETURN n.x", [2, 2.0]),
        ("MATCH (n:A)-->(m) WITH n, m WHERE n.x = m.x AND m.x = 2 RETURN n.x", [2, 2.0]),
        ("MATCH (n:A) WITH n LIMIT 1 WHERE n.x = $two RETURN n.x", []),
        ("MATCH (n:A) WITH n ORDER BY n.y SKIP 6 WHERE n.x = 1 RETURN n.x", []),
        ("MATCH (n:A) WITH n.x AS x, n WHERE n.x = 1 RETURN x", [1]),
        ("MATCH (n:A), (m:B {x: 3}) WITH m AS n, n AS m WHERE n.x = 3 RETURN count(m)", [7]),
        ("MATCH (n:A) WITH DISTINCT n WHERE n.x = 1 RETURN n.x", [1]),
        ("OPTIONAL MATCH (n:A {x: 1}) WITH n WHERE n.x = 5 RETURN n.x", []),
        ("OPTIONAL MATCH (n:A {x: 5}) WITH n WHERE n.x IS NULL RETURN n.x", [None]),
        ("MATCH (n:A) OPTIONAL MATCH (n)-->(m) WITH n, m WHERE n.x = 3 RETURN m.x", [3]),
        (
            "MATCH (n:A) OPTIONAL MATCH (n)-->(m) WITH n, m WHERE m.x IS NULL RETURN n.x",
            ["2", True, None],
        ),
        (
            "MATCH (n:A) OPTIONAL MATCH (m:B) WHERE 1 / (n.x - 2) > m.x WITH n, m WHERE n.x = 3"
            " RETURN m.x",
            [None],
        ),
        ("MATCH (n:A) OPTIONAL MATCH (m:B) WHERE m.x > date() + n.x RETURN DISTINCT n.y", [1]),
        ("MATCH (n:A) OPTIONAL MATCH (n)-->(m) RETURN count(n)", [7]),
        ("MATCH (n:A) OPTIONAL MATCH (m:B) RETURN count(n)", [63]),
        ("MATCH (n:A) WITH n WHERE n.x IN $two + [1] AND NOT n.x = 1 RETURN n.x", [2, 2.0]),
        ("MATCH (n:A) WITH n WHERE n.x IN [1, 3] XOR n.y = 1 RETURN n.x", [2, 2.0, "2", True]),
        ("MATCH (n) WHERE (n:A AND n.x = 1) OR (n:A AND n.x = 3) RETURN n.x", [1, 3]),
        ("MATCH (n:A) WHERE n.x = 1 OR n.x = '2' OR 3 = n.x RETURN n.x", [1, 3, "2"]),
        ("MATCH (n:A) WHERE n.x = 1 OR n.x = true RETURN n.x", [True, 1]),
        ("MATCH (n:A) WHERE n.x = 1 OR n.x = null RETURN n.x", [1]),
        ("MATCH (n:A) WHERE NOT (n.x = 1 OR n.x = null) RETURN n.x", []),
        ("MATCH (n:A) WHERE (n.y = 1 AND n.x = 1) OR n.y = 1 RETURN count(*)", [7]),
        ("MATCH (n:A) WHERE (n.y = 1 AND n.x = 1) OR (n.x = 3 AND n.y = 2) RETURN n.x", [1]),
        ("MATCH (n:A) WHERE n.x = 1 OR n.y = 2 RETURN n.x", [1]),
    ],
)
def test_rows_are_the_same(graphs: tuple[Graph, Graph], text: str, rows: list[Any]) -> None:
    for graph in graphs:
        found = graph.column(text, two=2)
        assert sorted(map(repr, found)) == sorted(map(repr, rows))


@pytest.mark.parametrize(
    ("text", "operator"),
    [
        ("MATCH (n:A) WITH n WHERE n.x = 1 RETURN n", "NodeIndexSeek"),
        ("MATCH (n:A) WITH n WHERE n.x IN $list RETURN n", "NodeIndexIn"),
        ("MATCH (n:A) OPTIONAL MATCH (n)-->(m) WITH * WHERE n.x = 1 RETURN m", "NodeIndexSeek"),
        ("MATCH (n) WHERE (n:A AND n.x = 1) OR (n:A AND n.x = 2) RETURN n", "NodeIndexIn"),
        ("MATCH (n:A) WHERE n.x = 1 OR n.x = 2 RETURN n", "NodeIndexIn"),
    ],
)
def test_an_index_is_used(graphs: tuple[Graph, Graph], text: str, operator: str) -> None:
    plan = graphs[1].result(f"EXPLAIN {text}").plan
    found = []
    while plan:
        found.append(plan["operatorType"])
        plan = next(iter(plan["children"]), None)
    assert operator in found


@pytest.mark.parametrize("pattern", ["(n:N)", "(n:N), (:N)", "(n:N)-[:R]->()", "p = (:N)-->()"])
def test_a_random_test_is_made_for_each_row(pattern: str) -> None:
    graph = Graph("UNWIND range(1, 100) AS x CREATE (:N)-[:R]->()")
    some = graph.value(f"MATCH {pattern} WHERE rand() < 0.5 RETURN count(*)")
    assert 0 < some < graph.value(f"MATCH {pattern} RETURN count(*)")
