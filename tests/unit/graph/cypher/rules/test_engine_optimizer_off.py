"""``CYPHER optimizer=off`` gives the usual answers, without optional rewrites or generated code."""

import pytest

from rayft.graph.cypher.binder.canonical import Canonicalizer
from rayft.graph.cypher.codegen import ALWAYS, NEVER, Generated
from rayft.graph.cypher.operators.writes import clause
from rayft.graph.cypher.planner import planner
from rayft.graph.cypher.planner.matching import patterns
from rayft.graph.cypher.rules.rewrite import RULES
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherArgumentError, CypherSyntaxError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

OFF = "CYPHER optimizer=off "
RING = (
    "CREATE INDEX FOR (n:N) ON (n.i)",
    "UNWIND range(0, 39) AS i CREATE (:N {i: i})",
    "MATCH (a:N), (b:N {i: (a.i + 1) % 40}) CREATE (a)-[:R {w: a.i}]->(b)",
)
ANSWERS = {
    "MATCH (n:N) RETURN count(*)": [40],
    "MATCH (n:N) WITH n WHERE NOT (n.i < 3 OR n.i > 9) RETURN n.i ORDER BY n.i LIMIT 2": [3, 4],
    "MATCH (:N {i: 0})-[s*]->(b) WHERE all(r IN s WHERE r.w < 5) RETURN count(DISTINCT b)": [5],
    "UNWIND [2, 77, 1] AS i OPTIONAL MATCH (n:N {i: i}) RETURN n.i": [2, None, 1],
    "RETURN 1 AS x UNION MATCH (n:N) WHERE COUNT { (n)-->() } > 0 RETURN max(n.i) AS x": [1, 39],
    "MATCH (n:N) CALL (n) { MERGE (c:C) SET c.k = coalesce(c.k, 0) + 1 RETURN c.k AS k } "
    "RETURN sum(k)": [820],
    "MATCH (n:N) CALL (n) { MERGE (c:C {k: n.i % 3}) RETURN c } IN TRANSACTIONS OF 7 ROWS "
    "RETURN count(DISTINCT c)": [3],
    "CALL apoc.cypher.run('MATCH (n:N) WHERE n.i >= x RETURN count(*) AS c', {x: 2}) YIELD value "
    "RETURN value.c": [38],
    "CALL apoc.periodic.iterate('MATCH (n:N) RETURN n', 'SET n.k = n.i + 1', {batchSize: 9}) "
    "YIELD committedOperations RETURN committedOperations": [40],
}


def faulty(*_):
    pytest.fail("an optional method has run")


@pytest.mark.parametrize("text", ANSWERS)
def test_the_option_avoids_a_fault_in_any_optional_method(text, monkeypatch):
    graph = Graph(*RING)
    assert graph.fork().column(text) == ANSWERS[text]
    monkeypatch.setattr(Engine, "code_generation", ALWAYS)
    for rule in RULES.keys() - {"stages", "kept_order"}:
        monkeypatch.setitem(RULES, rule, faulty)
    monkeypatch.setattr(Canonicalizer, "of", faulty)
    monkeypatch.setattr(Generated, "program", faulty)
    monkeypatch.setattr(patterns, "move_into_steps", faulty)
    monkeypatch.setattr(planner, "optimized", faulty)
    monkeypatch.setattr("rayft.graph.cypher.codegen.pieces.run_piece", faulty)
    monkeypatch.setattr(clause, "try_batch", faulty)
    assert graph.column(OFF + text) == ANSWERS[text]


def test_the_action_of_a_periodic_call_may_have_the_option(monkeypatch):
    graph = Graph(*RING)
    monkeypatch.setattr(clause, "try_batch", faulty)
    monkeypatch.setattr("rayft.graph.cypher.codegen.pieces.run_piece", faulty)
    call = "CALL apoc.periodic.iterate('MATCH (n:N) RETURN n', $action, {}) YIELD total RETURN *"
    assert graph.column(call, action=OFF + "SET n.k = 1") == [40]


def test_a_nested_statement_has_its_own_text_and_options():
    graph, call = Graph(), "CALL apoc.cypher.run($inner, {}) YIELD value RETURN value.one"
    assert graph.column(OFF + call, inner="CYPHER optimizer=on RETURN 1 AS one") == [1]
    messages = []
    for options in ("", OFF):
        with pytest.raises(CypherArgumentError) as caught:
            graph.column(options + call, inner="RETURN 1 + nobody AS one")
        messages.append(str(caught.value))
    assert messages[0] == messages[1]


@pytest.mark.parametrize("policy", [ALWAYS, NEVER])
@pytest.mark.parametrize("options", ["", OFF])
def test_a_limit_of_zero_spares_the_rows_of_a_sort(options, policy, monkeypatch):
    monkeypatch.setattr(Engine, "code_generation", policy)
    text = "UNWIND [1, 0] AS x RETURN 1 / x AS y ORDER BY y SKIP 1 LIMIT $k"
    assert Graph().column(options + text, k=0) == []


def test_a_misspelt_value_is_refused():
    with pytest.raises(CypherSyntaxError, match="Valid options are: on, off"):
        Engine().prepare("CYPHER optimizer=of RETURN 1")
