"""Ranges and prefixes are estimated from their values, and a plan that is far off is replaced."""

import gc
from unittest.mock import patch

import numpy as np
import pytest

from rayft.graph.authorization.privileges import Restrictions, privileges
from rayft.graph.authorization.restricted.estimates import _ViewEstimates
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.statements import prepared
from rayft.graph.cypher.statements.measurements import Measurement
from rayft.graph.engine import Engine, QueryLimits
from tests.unit.graph.engine_support import Graph

TEXT = "MATCH (a:P) WHERE {} WITH a MATCH (a)-[:KNOWS*1..4]-(b:P {{age: 3}}) RETURN a.id, b.id"
BY_ID = TEXT.format("a.id > $x")


@pytest.fixture(scope="module")
def people():
    return Graph(
        *(f"CREATE INDEX FOR (n:P) ON (n.{key})" for key in ("id", "age", "name", "at")),
        "UNWIND range(0, 999) AS i CREATE (:P {id: i, score: i, age: i % 25, name: 'p' + i,"
        " at: datetime() - duration({days: i})})",
        "MATCH (a:P) UNWIND [7, 31] AS k MATCH (b:P {id: (a.id * k + 1) % 1000})"
        " CREATE (a)-[:KNOWS {since: a.id}]->(b)",
    )


@pytest.fixture
def graph(people):
    graph = people.fork()
    graph.engine = Engine()
    return graph


def start_of(graph, text, **parameters):
    """Run a statement, and return the variable with which its plan has begun."""
    graph.run(text, **parameters)
    return chain_of(graph.engine.prepare(text).shape.executable(graph.root).plan)[1].variable


def estimate_of(graph, text):
    return graph.result(f"EXPLAIN {text}").plan["args"]["EstimatedRows"]


@pytest.mark.parametrize(
    ("test", "narrow", "wide"),
    [
        ("a.id > $x", 997, 10),
        ("500 <= a.id < $x", 502, 990),
        ("a.id >= 500 AND $x > a.id", 502, 990),
        ("a.name STARTS WITH $x", "p997", "p"),
        ("a.at > datetime() - duration({days: $x})", 2, 900),
        ("a.score >= 500 AND a.score < $x", 502, 990),
        ("a.name CONTAINS $x", "997", "p"),
        ("a.id IN $x", [1, 2], [*range(900)]),
    ],
)
def test_the_values_of_a_range_decide_where_a_pattern_begins(graph, test, narrow, wide):
    with patch.object(prepared, "plan_query", wraps=prepared.plan_query) as planner:
        starts = [start_of(graph, TEXT.format(test), x=x) for x in (narrow, wide, narrow, wide)]
    assert starts == ["a", "b", "a", "b"]
    assert planner.call_count == 2


def test_a_computed_predicate_is_evaluated_on_a_sample(graph):
    text = TEXT.format("a.score % $x = 1").replace("WITH a", "")
    assert [start_of(graph, text, x=x) for x in (500, 2)] == ["a", "b"]


def test_a_range_that_has_filled_gets_another_plan(graph):
    assert start_of(graph, BY_ID, x=5_000) == "a"
    graph.run("MATCH (n:P) SET n.id = n.id + 5000")
    assert start_of(graph, BY_ID, x=5_000) == "b"


def test_a_generated_function_counts_no_range_until_it_runs_too_long(graph):
    for _ in range(12):
        graph.run(BY_ID, x=998)
    with patch.object(Measurement, "size", side_effect=AssertionError):
        graph.run(BY_ID, x=999)
    assert start_of(graph, BY_ID, x=0) == "b"


def test_a_bound_that_fails_or_is_missing_is_guessed(graph):
    for bound in ("$missing", "1 / 0"):
        assert estimate_of(graph, f"MATCH (a:P) WHERE a.id > {bound} RETURN a") == 300


def test_a_sample_does_not_follow_the_period_of_its_values():
    graph = Graph("UNWIND range(0, 1999) AS i CREATE (n:P {id: i})-[:R]->(n)")
    text = "MATCH (a:P)-->(b) WHERE a.id % 2 = 1 RETURN b"
    assert estimate_of(graph, text) == pytest.approx(1_000, rel=0.3)


def test_conditions_within_a_repetition_reduce_its_paths(graph):
    text = "MATCH (:P {{id: 1}})-[r:KNOWS WHERE r.since < {}]->{{3}}(b) RETURN b"
    assert estimate_of(graph, text.format(1_000)) == pytest.approx(8, rel=0.2)
    assert estimate_of(graph, text.format(500)) == pytest.approx(1, rel=0.5)


def test_an_estimate_does_not_show_hidden_entries_of_an_index(graph):
    graph.run("MATCH (n:P) WHERE n.id < 500 SET n:Secret")
    rights = Restrictions(privileges("ALL") | privileges("MATCH", labels=("Secret",), denied=True))
    graph.limits = QueryLimits(restrictions=rights)
    text = "MATCH (a:P) WHERE a.id < {} RETURN a"
    assert estimate_of(graph, text.format(500)) == estimate_of(graph, text.format(0)) < 10


def test_a_cached_plan_keeps_no_sampled_value(graph):
    graph.run("MATCH (n:P) SET n.note = 'secret ' + n.id")
    text = TEXT.format("a.note ENDS WITH $x")
    assert start_of(graph, text, x="997") == "a"
    seen, pending = set(), [graph.engine.prepare(text).shape]
    while pending:
        held = pending.pop()
        assert not (isinstance(held, str) and held.startswith("secret "))
        if id(held) not in seen and not callable(held):
            seen.add(id(held))
            pending += [*held.flat] if isinstance(held, np.ndarray) else gc.get_referents(held)


@pytest.mark.parametrize("result", ["count(DISTINCT {})", "DISTINCT {}.age", "max({}.age)"])
@pytest.mark.parametrize(("start", "end"), ["ab", "ba"])
def test_a_search_goes_towards_the_end_whose_distinct_values_are_read(graph, result, start, end):
    assert start_of(graph, f"MATCH (a:P)-[:KNOWS*0..2]->(b:P) RETURN {result.format(end)}") == start


@pytest.fixture(scope="module")
def tasks():
    """Half of the tasks have the state 0, and each other task has a state of its own."""
    return Graph(
        "CREATE INDEX FOR (n:Task) ON (n.state)",
        "CREATE INDEX FOR (n:Team) ON (n.id)",
        "UNWIND range(0, 99) AS i CREATE (b:Team {id: i}) WITH b UNWIND range(0, 59) AS j"
        " WITH b, b.id * 60 + j AS n CREATE (:Task {state: n % 2 * n, name: 't' + n})-[:OF]->(b)",
    )


def test_a_lookup_that_has_found_far_too_many_rows_gets_another_plan(tasks):
    graph = tasks.fork()
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    text = "MATCH (a:Task {state: $x})-[:OF]->(b:Team) WHERE b.id < 5 RETURN a.name"
    with patch.object(prepared, "plan_query", wraps=prepared.plan_query) as planner:
        starts = [start_of(graph, text, x=x) for x in (0, 0, 1, 0, 3)]
    assert starts == ["a", "b", "a", "b", "a"]
    assert planner.call_count == 2


def test_a_well_estimated_lookup_takes_no_sample_for_a_restricted_user():
    graph = Graph(
        "CREATE INDEX FOR (n:Task) ON (n.state)",
        "UNWIND range(1, 600) AS i CREATE (:Task {state: i % 3})",
    )
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    rights = Restrictions(privileges("ALL") | privileges("MATCH", labels=("Secret",), denied=True))
    graph.limits = QueryLimits(restrictions=rights)
    text = "MATCH (a:Task {state: 1}) RETURN id(a)"
    first = graph.column(text)
    with patch.object(_ViewEstimates, "index_size", side_effect=AssertionError):
        assert graph.column(text) == first


def test_a_filter_that_has_left_far_too_few_rows_gets_another_plan(graph):
    text = "MATCH (a:P)-[:KNOWS*1..4]-(b:P {age: 3}) WHERE a.name =~ $x RETURN a.id, b.id"
    graph.engine.code_generation = NEVER
    assert [start_of(graph, text, x=x) for x in ("p77", "p77", "p.*", "p77")] == [*"baba"]


def test_a_range_whose_bound_comes_from_the_rows_gets_another_plan(graph):
    text = f"UNWIND [997] AS low {TEXT.format('a.id > low')}"
    graph.engine.code_generation = NEVER
    for uses_range in (False, True):
        result = graph.result(f"PROFILE {text}")
        assert result.rows()
        assert ("NodeIndexRange" in str(result.plan)) == uses_range


def test_a_range_of_a_small_index_is_not_taken_for_less_than_it_holds(graph):
    graph.run("CREATE INDEX FOR (n:City) ON (n.id)")
    graph.run("UNWIND range(1, 50) AS i CREATE (:City {id: i})")
    assert estimate_of(graph, "MATCH (c:City) WHERE 1 < c.id < 47 RETURN c") == 45


def test_a_correction_is_withdrawn_if_its_plan_does_more_work(graph):
    graph.run(
        "UNWIND range(1, 300) AS i CREATE (n:P {name: 'island'}) WITH collect(n) AS all"
        " UNWIND range(0, 299) AS i UNWIND [1, 2, 3, 4] AS k"
        " WITH all[i] AS a, all[(i + k) % 300] AS b CREATE (a)-[:KNOWS]->(b)"
    )
    text = "MATCH (a:P)-[:KNOWS*1..4]-(b:P {age: 3}) WHERE a.name =~ 'i.*' RETURN a.id, b.id"
    graph.engine.code_generation = NEVER
    assert [start_of(graph, text) for _ in range(4)] == [*"babb"]


@pytest.mark.parametrize("is_indexed", [False, True])
@pytest.mark.parametrize(
    ("test", "rare", "common"),
    [
        ("m.open = $x", True, False),
        ("m.state = $x", "open", "closed"),
        ("m.state IN [$x]", "open", "closed"),
        ("m.state IN $x", ["open"], ["closed"]),
    ],
)
def test_a_rare_one_of_few_values_is_estimated_by_its_frequency(is_indexed, test, rare, common):
    keys = ("open", "state") if is_indexed else ()
    graph = Graph(
        *(f"CREATE INDEX FOR (n:Host) ON (n.{key})" for key in keys),
        "UNWIND range(1, 900) AS i WITH i % 300 = 7 AS open CREATE (:Host {open: open,"
        " state: CASE WHEN open THEN 'open' ELSE 'closed' END})",
        "MATCH (m:Host) WITH m LIMIT 300 CREATE (:User)-[:USES]->(m)",
    )
    text = f"MATCH p = shortestPath((n:User)-[*1..]->(m:Host)) WHERE {test} RETURN count(p)"
    estimates = []
    for value in (rare, common):
        graph.engine = Engine()
        graph.run(text, x=value)
        plan = graph.engine.prepare(text).shape.executable(graph.root).plan
        estimates.append(max(step.rows for step in chain_of(plan)))
    assert 20 * estimates[0] < estimates[1]
