"""Groups and distinct rows come in the order of their first rows, on every way of the engine."""

from functools import cache

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

_KEYS = (
    "i / 2.0",
    "[i / 2.0, null, 0.0 / 0.0, i * 1e19, 1.5][i % 5]",
    "CASE WHEN i % 3 > 0 THEN i * 1000003 / 4.0 END",
    "CASE WHEN i % 3 > 0 THEN i END",
    "[true, null, false][i % 3]",
    "[i, i / 2.0, toString(i), [i]][i % 4]",
    "CASE WHEN i % 3 > 0 THEN date('2020-01-01') + duration({days: i}) END",
)
_ENDS = (
    "RETURN x, count(*)",
    "RETURN 1 AS one, x, count(*)",
    "RETURN DISTINCT x",
    "RETURN collect(DISTINCT x)",
)


@cache
def _engine(way):
    engine = Engine()
    engine.code_generation = way
    return engine


def _rows(graph, way, text):
    graph.engine = _engine(way)
    return graph.run(text)


def test_the_first_group_is_that_of_the_first_row():
    text = "UNWIND range(1, 9) AS i WITH i / 2.0 AS x ORDER BY x DESC RETURN x, count(*) LIMIT 1"
    assert _rows(Graph(), NEVER, text) == [(4.5, 1)]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("key", _KEYS)
def test_groups_of_any_type_keep_the_order(key):
    graph = Graph(chunk_rows=900)
    for end in _ENDS:
        text = f"UNWIND range(1, 1000) AS j WITH j % 950 AS i ORDER BY -j WITH {key} AS x {end}"
        found, expected = (list(map(repr, _rows(graph, way, text))) for way in (NEVER, ALWAYS))
        assert found == expected, end


@pytest.mark.parametrize(
    "clause",
    [
        "OPTIONAL MATCH (n)-->(m)",
        "MATCH (n)-[*]->(m:End)",
        "MATCH (n) (()-->()-->())+ (m:End)",
        "OPTIONAL CALL (n) { MATCH (n)-->(m) RETURN m }",
        "CALL (n) { OPTIONAL MATCH (n)-->(m) RETURN m }",
        "MATCH (m:End), p = shortestPath((n)-[*]->(m))",
    ],
)
def test_sorted_rows_keep_their_order_through_later_clauses(clause):
    graph = Graph(
        "CREATE (:End)<-[:R]-(:N {i: 1})<-[:R]-(:N {i: 2})<-[:R]-(:N {i: 3})<-[:R]-(:N {i: 4})",
        "CREATE (:N {i: 5})",
    )
    for end in ("n.i, count(*)", "DISTINCT n.i", "n.i, m"):
        rows = _rows(graph, NEVER, f"MATCH (n:N) WITH n ORDER BY n.i DESC {clause} RETURN {end}")
        found = [row[0] for row in rows]
        assert len(found) > 1 and found == sorted(found, reverse=True), end
