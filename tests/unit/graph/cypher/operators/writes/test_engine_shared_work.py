"""Rows that run in turn share the work whose input none of them changes, and only that."""

from functools import cache
from unittest.mock import patch

import pytest

from rayft.graph.cypher.codegen import NEVER, Policy
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.operators.apply import RollUpOperator
from rayft.graph.cypher.operators.writes import merge
from rayft.graph.cypher.rules import stages
from rayft.graph.engine import Engine
from rayft.graph.errors import ConstraintError
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from rayft.graph.storage.digest import digest
from tests.queries.differential import neo4j_writes
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

_PIECES = Policy(runs_before=None, overrun=0, adaptive=False)
_SAME = user_function(
    describe_function("my.f", ("x",), 0, ""), 1, 1, lambda _, given: given[0], reads_graph=False
)
_START = "MATCH (h:Hub), (e:Empty), (n:N) WITH h, e, n, n.id AS i ORDER BY i "
_SUM = "COLLECT { MATCH (o:O) RETURN sum(o.v) }[0]"


@cache
def _stored(rows):
    return Graph(
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        f"CREATE (:Empty), (h:Hub) WITH h UNWIND range(1, {rows}) AS i "
        "CREATE (h)-[:OWNS {k: i}]->(:O {id: i, v: i % 5}), (:N {id: i, v: i % 3})",
    )


def _graph(rows, policy):
    graph = _stored(rows).fork()
    graph.engine = Engine(functions={"my.f": _SAME})
    graph.engine.code_generation = policy
    return graph


_INDEPENDENT = [
    "MERGE (e)-[:OWNS]->(m:Item {id: i}) ON CREATE SET m.s = my.f(i)",
    "MERGE (h)-[:OWNS]->(m:O {id: 2 * i}) ON CREATE SET m.s = my.f(i) ON MATCH SET m.s = 0",
    "MERGE (h)-[:OWNS {k: my.f(2 * i)}]-(:O)",
    "MERGE (h)-[r:T {k: i}]->(e) ON CREATE SET r.s = my.f(i)",
    "MERGE (m:$(['N', 'O', 'P'][i % 3]) {id: 2 * i}) ON CREATE SET m.s = my.f(i)",
    "SET n.id = my.f(i) + 1",
    f"SET n.v = my.f(i) + {_SUM}",
    "SET n.v = my.f(COUNT { (:O) })",
    "SET n.v = my.f(COUNT { (h)-->(o) WHERE o.v > 2 })",
    f"SET n.v = COUNT {{ (m:N {{id: i - 1}}) WHERE m.v % 2 = 0 }} + {_SUM}",
    f"FOREACH (j IN [1, 2] | SET n.v = my.f(n.v) + {_SUM})",
    "CALL (n) { CALL () { MATCH (o:O) RETURN o ORDER BY -o.id LIMIT 2 } SET n.v = my.f(o.id) }",
    "SET n.v = my.f(2 * i IN COLLECT { MATCH (o:O) RETURN o.id })",
    "SET n.v = my.f(reduce(s = 0, v IN COLLECT { MATCH (o:O) RETURN o.v } | s + v))",
]
# Each changes the input of the subqueries below, in a few late rows.
_CHANGES = [
    "MATCH (o:O {id: i}) SET o.v = 100",
    "MATCH (o:O {id: i}) REMOVE o:O",
    "MATCH (o:O {id: i}) DETACH DELETE o",
    "MATCH (h)-[r {k: i}]->() SET r.k = 0",
    "SET n:O",
    "CREATE (o:O) SET o.v = 7",
    "CREATE (h)-[:OWNS {k: 9}]->(n)",
    "MATCH (o:O {id: i}) CALL apoc.create.setProperty(o, 'v', 100) YIELD node FINISH",
]
_DEPENDENT = [
    *(
        f"CALL (*) {{ SET n.w = [my.f({_SUM}), COUNT {{ (h)-[r]->() WHERE r.k > 2 }}, "
        f"COUNT {{ (:O) }}] WITH * WHERE i % 17 = 0 {change} }}"
        for change in _CHANGES
    ),
    "MERGE (h)-[:OWNS]->(m:O {id: my.f(i)}) ON MATCH SET m.id = i + 7.0",
    "MERGE (h)-[r:OWNS {k: my.f(i)}]-(m) ON MATCH SET r.k = i + 7, m.w = i",
    "MERGE (e)<-[:T]-(m {id: my.f(i % 25)}) ON CREATE SET m.id = i % 25 - 1 ON MATCH SET m.w = i",
    "MERGE (h)-[r:T {k: my.f(i % 25)}]->(e) ON MATCH SET r.k = r.k + 1",
    "CALL (*) { MERGE (h)-[r:OWNS]->(m:O {id: my.f(i % 9)}) WITH * WHERE i % 2 = 0 DELETE r }",
    "MERGE (m:$(['P', 'O'][..1 + i % 2]) {id: my.f(i % 7)}) ON MATCH SET m.id = m.id + 1, m:O",
    "SET n.id = my.f(i) + 1, n.w = COUNT { (:N {id: i}) }",
    "WITH *, [h] AS l CALL (l, h) { FOREACH (j IN [1, 2] | "
    "SET h.v = my.f(reduce(s = 1, m IN l | s + coalesce(m.v, 0)))) }",
    "SET n.w = my.f(COLLECT { MATCH (o:O) RETURN sum(o.v / [2, 2.0][i % 2]) }[0])",
    "WITH *, 'k' + i % 13 AS k SET h[k] = 2 * coalesce(h[k], 0) + i",
    "WITH *, 'k' + i % 13 AS k SET h[k] = coalesce(h[k], 0) + coalesce(h.k1, 1)",
    "WITH *, 'k' + i % 13 AS k SET h[k] = CASE WHEN h[k] IS NULL THEN i END, h:Seen",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("write", _INDEPENDENT + _DEPENDENT)
def test_shared_work_leaves_the_graph_of_the_definition(write):
    outcomes = []
    for options, policy in (("CYPHER optimizer=off ", NEVER), ("", NEVER), ("", _PIECES)):
        graph = _graph(40, policy)
        counters = graph.result(options + _START + write).counters
        outcomes.append((counters, neo4j_writes.digest(*graph.run(neo4j_writes.CONTENTS)[0])))
    assert outcomes[0] == outcomes[1] == outcomes[2]
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.sampled(4)
@pytest.mark.not_randomized
@pytest.mark.parametrize("write", _INDEPENDENT)
def test_the_work_of_a_row_does_not_grow_with_the_graph(write):
    rows = 400
    graph = _graph(rows, _PIECES)
    with patch.object(FunctionRun, "end", autospec=True, side_effect=FunctionRun.end) as ends:
        graph.run(_START + write)
    assert sum(call.args[0].steps for call in ends.call_args_list) < 80 * rows
    assert len(graph.log[-1].steps) < rows / 4  # the operators would log each row


@pytest.mark.not_randomized
def test_the_operators_keep_the_result_of_an_independent_subquery():
    graph = _graph(40, NEVER)
    with patch.object(RollUpOperator, "run", autospec=True, side_effect=RollUpOperator.run) as run:
        graph.run(f"{_START} CALL apoc.create.setProperty(n, 'v', my.f({_SUM})) YIELD node FINISH")
    assert graph.column("MATCH (n:N) RETURN DISTINCT n.v") == [80]
    assert run.call_count < 5


@pytest.mark.sampled(2)
@pytest.mark.not_randomized
@pytest.mark.parametrize(
    "pattern",
    [
        "(h)-[r:OWNS]->(m:O {id: i % 70 * 2.0})",
        "(m {v: i % 6})<-[r:OWNS {k: i % 50}]-(h)",
        "(h)-[r:OWNS]-(m:O {v: i % 7})",
        "(h)-[r:OWNS]->(m:N {v: i % 7})",
        "(h)-[r:OWNS]->(m {missing: [i % 3]})",
    ],
)
def test_a_batch_expands_a_hub_once(pattern):
    text = f"{_START} MERGE {pattern} RETURN i, properties(r), labels(m), properties(m)"
    expected = _graph(100, NEVER).run(f"CYPHER optimizer=off {text}")
    with patch.object(merge, "matching_neighbours", wraps=merge.matching_neighbours) as lookup:
        assert _graph(100, NEVER).run(text) == expected
    assert lookup.call_count == 1


def test_a_duplicate_that_generated_code_leaves_is_an_error():
    error = _graph(40, _PIECES).error(f"{_START} SET n.id = my.f(i % 39)")
    assert isinstance(error, ConstraintError)


def test_a_merge_from_a_bound_node_runs_in_a_plan_that_is_cut_into_stages(monkeypatch):
    monkeypatch.setattr(stages, "_UNCUT_DEPTH_MAX", 0)
    monkeypatch.setattr(stages, "_STAGE_STEPS", 3)
    graph = Graph(
        "UNWIND range(1, 6) AS x CALL (x) { CREATE (a:C {k: COUNT { (:A) }})"
        " MERGE (a)-[:T]->(:Own {k: x % 2}) CREATE (a)-[:R {w: x}]->(:B) }"
    )
    assert graph.value("MATCH (:C)-[:T]->(o:Own) RETURN count(DISTINCT o)") == 6
