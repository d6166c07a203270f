"""A condition guards the patterns and subqueries behind it, as it does any other operand."""

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

_GRAPH = "CREATE (a:N {total: 0})-[:R {w: 6}]->(:N {total: 2})-[:R {w: 6}]->(a)"
_PLAIN = "(6 / n.total)"
# Each equals ``_PLAIN``, and fails where that does.
_SUBQUERIES = [
    "[(n)-[e]->() | e.w / n.total][0]",
    "COLLECT { MATCH (n)-[e]->() RETURN e.w / n.total }[0]",
    "3 * COUNT { (n)-[e]->() WHERE e.w / n.total > 1 }",
    "3 * toInteger(EXISTS { (n)-[{w: 12 / n.total}]->() })",
    "[m IN [n] WHERE (m)-->() | 6 / m.total][0]",
    "reduce(t = 0, w IN [6 / n.total] | t + w * COUNT { (n)-->() })",
]
_GUARDS = [
    "CASE WHEN n.total > 0 THEN @ END",
    "CASE WHEN n.total = 0 THEN -1 WHEN n.missing THEN -2 ELSE @ END",
    "CASE WHEN n.total = 0 THEN -1 WHEN @ = 2 THEN -2 WHEN @ = 3 THEN @ END",
    "CASE n.total WHEN 0 THEN -1 WHEN @ - 1 THEN 7 END",
    "CASE n.total WHEN < 1, > @ THEN -1 WHEN IS NULL THEN -2 ELSE 1 END",
    "CASE WHEN n.total > 0 THEN CASE WHEN 4 / n.total = 2 THEN [@] END END",
    "CASE WHEN (n)-->({total: 0}) THEN @ END",
    "n.total > 0 AND n.missing AND @ > 5",
    "n.total = 0 OR n.missing OR @ > 1",
    "0 < n.total < @",
    "coalesce(n.missing, nullIf(n.total, 2), @)",
    "[x IN [1, 2] | CASE WHEN n.total >= x THEN @ END]",
    "any(x IN [1, 2] WHERE n.total >= x AND @ > 1)",
    "reduce(s = 0, x IN [1, 2] | CASE WHEN n.total < x THEN s ELSE s + @ END)",
    "reduce(s = 0, x IN [1, 2] | CASE WHEN s < 9 AND n.total >= x THEN s + @ ELSE s END)",
    "reduce(s = 0, x IN [n.total] | s + size([y IN range(1, x) WHERE 2 / x > 0 AND @ > 0]))",
    "reduce(s = 0, x IN [n.total] | reduce(u = s, y IN range(1, x) | "
    "CASE WHEN 2 / x > 0 THEN u + @ END))",
]
_PLACES = [
    "RETURN @ ORDER BY n.total",
    "WHERE toStringOrNull(@) IN ['3', 'true'] RETURN n.total ORDER BY n.total",
    "WITH n ORDER BY n.total RETURN collect(@)",
    "RETURN n.total ORDER BY @, n.total",
    "SET n.x = toStringOrNull(@) RETURN n.x ORDER BY n.total",
    "CREATE (c {x: toStringOrNull(@)}) RETURN c.x ORDER BY n.total",
    "WITH n, count(*) AS c UNWIND [@] AS y RETURN y ORDER BY n.total",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("number", range(len(_GUARDS)))
def test_a_guarded_subquery_equals_the_plain_expression(number):
    stored = Graph(_GRAPH)
    for shift, subquery in enumerate(_SUBQUERIES):
        place = _PLACES[(number + shift) % len(_PLACES) if shift else 0]
        text = f"MATCH (n:N) {place}".replace("@", _GUARDS[number])
        expected = stored.fork().run(text.replace("@", _PLAIN))
        for policy in (NEVER, ALWAYS):
            graph = stored.fork()
            graph.engine = Engine()
            graph.engine.code_generation = policy
            assert graph.run(text.replace("@", subquery)) == expected, (text, subquery)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("RETURN CASE WHEN n.total > 0 THEN [(n)-[e]->() | e.w / n.total] END", [None, [3]]),
        (
            "RETURN CASE WHEN n.total > 5 THEN COLLECT { MATCH (m) RETURN 1 / m.total } END",
            [None] * 2,
        ),
        (f"RETURN CASE WHEN counter('c', 0) = 1 THEN {_SUBQUERIES[0]} END", [None, 3]),
        (f"WHERE n.total > 0 AND {_SUBQUERIES[0]} = 3 RETURN n.total", [2]),
        (f"WHERE n.total = 0 OR {_SUBQUERIES[0]} = 3 RETURN n.total", [0, 2]),
    ],
)
def test_only_the_rows_that_pass_a_condition_run_its_subquery(text, expected):
    assert Graph(_GRAPH).column(f"MATCH (n:N) WITH n ORDER BY n.total {text}") == expected


def test_a_row_that_passes_the_condition_still_fails():
    text = f"MATCH (n:N) RETURN CASE WHEN n.total >= 0 THEN {_SUBQUERIES[0]} END"
    with pytest.raises(GraphError, match="by zero"):
        Graph(_GRAPH).run(text)
