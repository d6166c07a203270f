"""In which order patterns are walked: few rows on the way, whatever the text of the query."""

from collections.abc import Iterator
from typing import Any

import pytest

from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.planner.samples import Sample
from tests.unit.graph.engine_support import Graph

_SCRIPT = (
    "CREATE INDEX FOR (n:Country) ON (n.name)",
    "CREATE INDEX FOR (n:Person) ON (n.id)",
    "CREATE INDEX FOR (n:Tag) ON (n.name)",
    "UNWIND range(0, 4) AS i CREATE (:Country {name: i})",
    "UNWIND range(0, 39) AS i MATCH (k:Country {name: i % 5}) "
    "CREATE (:City {id: i})-[:PART_OF]->(k)",
    "UNWIND range(0, 599) AS i MATCH (c:City {id: i % 40}) "
    "CREATE (:Person {id: i})-[:LIVES_IN]->(c)",
    "UNWIND range(0, 599) AS i UNWIND [1, 5, 6, 10] AS d MATCH (a:Person {id: i}), "
    "(b:Person {id: (i + d) % 600}) CREATE (a)-[:KNOWS]->(b)",
    "UNWIND range(0, 299) AS i CREATE (:Tag {name: i})",
    "UNWIND range(0, 2999) AS i MATCH (p:Person {id: i % 600}), (k:Country {name: i % 3}), "
    "(t:Tag {name: i % 300}) CREATE (p)<-[:WROTE_BY]-(m:Message {id: i})-[:SENT_FROM]->(k), "
    "(m)-[:HAS]->(t)",
)


@pytest.fixture(scope="module")
def graph() -> Graph:
    return Graph(*_SCRIPT)


def _nodes(plan: Any) -> Iterator[Any]:
    yield plan
    for child in plan["children"]:
        yield from _nodes(child)


_FRIENDS = "(a)-[:KNOWS]-(b), (b)-[:KNOWS]-(c), (c)-[:KNOWS]-(a)"
_HOMES = tuple(f"({who}:Person)-[:LIVES_IN]->(:City)-[:PART_OF]->(k)" for who in "abc")
_WROTE = ("(f)<-[:WROTE_BY]-(m)-[:SENT_FROM]->(x)", "(f)<-[:WROTE_BY]-(n)-[:SENT_FROM]->(y)")


@pytest.mark.parametrize(
    ("text", "rows", "most"),
    [
        # Three friends in one country, in one clause and in several: not all triples of people.
        (f"MATCH (k:Country {{name: 1}}), {', '.join((*_HOMES, _FRIENDS))}", 720, 10_000),
        (f"MATCH (k:Country {{name: 1}}) MATCH {' MATCH '.join((*_HOMES, _FRIENDS))}", 720, 10_000),
        # Friends who wrote from two countries: from the person, not from a country's messages.
        (
            "MATCH (x:Country {name: 0}), (y:Country {name: 1}), (p:Person {id: 7}) "
            f"MATCH (p)-[:KNOWS]-(f), {', '.join(_WROTE)}",
            0,
            100,
        ),
        # Two ends are known: from the tag, which few messages have.
        (
            "MATCH (k:Country {name: 1})<-[:SENT_FROM]-(m)-[:HAS]->(:Tag {name: 4})",
            10,
            100,
        ),
    ],
)
def test_rows_on_the_way(graph: Graph, text: str, rows: int, most: int) -> None:
    result = graph.result(f"PROFILE {text} RETURN count(*)")
    assert result.rows() == [(rows,)]
    nodes = list(_nodes(result.plan))
    assert max(node["rows"] for node in nodes) <= most
    assert all(node["args"]["EstimatedRows"] > 0 for node in nodes)


def test_estimates_follow_the_graph(graph: Graph) -> None:
    """A city has many people and a person one city, over the same relationships."""
    estimates = {
        text: next(
            node["args"]["EstimatedRows"]
            for node in _nodes(graph.result(f"EXPLAIN MATCH {text} RETURN a.id, b.id").plan)
            if node["operatorType"] == "Expand(All)"
        )
        for text in ("(a:City {id: 1})<-[:LIVES_IN]-(b)", "(a:Person {id: 1})-[:LIVES_IN]->(b)")
    }
    assert list(estimates.values()) == [pytest.approx(15, rel=0.1), pytest.approx(1, rel=0.1)]


def test_only_relationships_of_one_clause_differ(graph: Graph) -> None:
    one = "MATCH (a:Person {id: 3})-[:LIVES_IN]->(c), (a)-[:LIVES_IN]->(d) RETURN count(*)"
    assert graph.value(one) == 0
    assert graph.value(one.replace(", (a)", " MATCH (a)")) == 1


def test_a_subquery_keeps_its_own_variables(graph: Graph) -> None:
    """``b`` of EXISTS is anybody, though the next clause has a ``b``, too."""
    text = (
        "MATCH (a:Person) WHERE a.id < 3 AND EXISTS { (a)-[:KNOWS]->(b) } "
        "MATCH (a)-[:LIVES_IN]->(b) RETURN count(*)"
    )
    assert graph.value(text) == 3


def test_relationships_between_runs_of_equal_nodes() -> None:
    """Rows with the same node are looked up together, parallel relationships included."""
    graph = Graph(
        "UNWIND range(0, 99) AS i CREATE (:N {i: i})",
        "MATCH (a:N), (b:N) WHERE (a.i + b.i) % 3 = 0 CREATE (a)-[:T]->(b)",
        "MATCH (a:N {i: 0}), (b:N {i: 3}) CREATE (a)-[:T]->(b), (b)-[:T]->(a)",
    )
    pairs = "MATCH (a:N) WITH a ORDER BY a.i MATCH (b:N) WITH a, b "
    for arrow, counted in (("-[r:T]->", 3_336), ("<-[r:T]-", 3_336), ("-[r:T]-", 6_638)):
        found = graph.run(f"{pairs} MATCH (a){arrow}(b) RETURN a.i, b.i, id(r)")
        listed = graph.run(f"MATCH (a:N){arrow}(b:N) RETURN a.i, b.i, id(r)")
        assert len(found) == counted
        assert sorted(found) == sorted(listed)


def test_a_plan_does_not_outlive_the_growth_of_a_label():
    graph = Graph(
        "UNWIND range(1, 4000) AS i CREATE (:Old {i: i})-[:R]->()",
        "MATCH (o:Old)-->(f) WHERE o.i <= 20 SET f:Few",
    )

    def scanned():
        shape = graph.engine.prepare("MATCH (n:New)-[:R]->(f:Few) RETURN n, f").shape
        return chain_of(shape.executable(graph.root).plan)[1].label

    assert scanned() == "New"
    graph.run("MATCH (o:Old) SET o:New")
    assert scanned() == "Few"


def test_a_sample_meets_all_values_that_repeat_with_a_round_period():
    graph = Graph("UNWIND range(1, 20000) AS i CREATE (:P {minute: i % 60})")
    assert 50 < Sample(graph.root).values("node", "P", "minute")[1] < 70
