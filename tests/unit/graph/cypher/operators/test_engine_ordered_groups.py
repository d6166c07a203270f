"""Groups that are finished early are the same, in the same order, and need little memory."""

from functools import cache

import pytest

from rayft.graph.cypher.operators import aggregate
from rayft.graph.cypher.operators.counting.memory import CannotCountError
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.runtime.grouping import Grouper
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import LimitError
from tests.queries.randomized.settings import always_counting
from tests.unit.graph.engine_support import Graph

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("operators_only"),
]

PEOPLE = 60
PAIRS = "MATCH (a:P)-[:LIKES]->(:M)<-[:LIKES]-(b:P)"
LISTED = "MATCH (a:P) WITH a WHERE a.k >= 0 MATCH (a)-[:LIKES]->(m)<-[l:LIKES]-(b)"


@cache
def _liking(people):
    return Graph(
        "CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE",
        "CREATE CONSTRAINT FOR (p:P) REQUIRE p.mail IS UNIQUE",
        "CREATE CONSTRAINT FOR (p:P) REQUIRE (p.k, p.id) IS UNIQUE",
        "CREATE CONSTRAINT FOR (m:M) REQUIRE m.k IS UNIQUE",
        "UNWIND range(0, 2) AS k CREATE (:M {k: k, id: k})",
        f"UNWIND range(0, {people - 1}) AS i CREATE (:P {{id: i, k: i % 7, "
        "mail: CASE WHEN i IN [20, 50] THEN null WHEN i % 2 = 0 THEN i ELSE 'm' + i END})",
        "MATCH (m:M), (p:P) WHERE p.id % (m.k + 1) = 0 CREATE (p)-[:LIKES]->(m)",
    )


def _graph(people=PEOPLE, **limits):
    graph = _liking(people).fork()
    graph.engine, graph.limits = Engine(), QueryLimits(**limits)
    return graph


@pytest.mark.sampled(9)
@pytest.mark.parametrize("counts", [True, False])
@pytest.mark.parametrize(
    "text",
    [
        f"{PAIRS} RETURN a.id, b.id, count(*)",
        f"{PAIRS} WHERE a.id < b.id RETURN a, b.k, count(*)",
        f"{PAIRS} RETURN a.mail, b.mail, count(*)",  # two lack it
        f"{PAIRS} RETURN a.k, b.k, count(*)",  # not unique
        f"{PAIRS} RETURN a.id, b.mail, count(*), collect(b.k), count(DISTINCT b.k)",
        f"{PAIRS} RETURN a, b, a.k, count(*), sum(a.k + b.k), avg(b.id)",
        f"{PAIRS} WITH a, b.k AS b RETURN a.id, b, count(*)",
        f"{PAIRS} MATCH (b)-[l:LIKES]->() RETURN a.id, b.id, count(*), max(id(l))",
        "MATCH (a:P)-[:LIKES]->(:M)<-[:LIKES]-(:P) RETURN a.mail, count(*)",
        f"{LISTED} RETURN a.id, m.k, collect(b.id), count(DISTINCT b.k), max(id(l))",
        f"{LISTED} RETURN a.mail, count(l)",
        "MATCH (a) RETURN a.id, count(*)",  # unique only among those with a label
        "UNWIND [1, 2] AS twice MATCH (a:P) RETURN a.id, count(*)",
        "UNWIND [1, 2] AS x CALL (x) { MATCH (a:P) RETURN a.id AS i, count(*) AS n } RETURN i, n",
    ],
)
def test_groups_are_those_of_one_table(monkeypatch, text, counts):
    def refuse(*_):
        raise CannotCountError

    if not counts:
        monkeypatch.setattr(CountMatchesOperator, "_counted", refuse)
    with always_counting():
        with monkeypatch.context() as patch:
            patch.setattr(aggregate, "node_order", lambda *_: None)
            expected = _graph(chunk_rows=37).run(text)
        monkeypatch.setattr(aggregate, "_HELD_GROUPS", 3)
        assert _graph(chunk_rows=37).run(text) == expected


def test_counted_pairs_with_unique_keys_are_not_looked_up(monkeypatch):
    monkeypatch.setattr(Grouper, "assign", lambda *_: pytest.fail("a group was looked up"))
    with always_counting():
        assert len(_graph().run(f"{PAIRS} WHERE a.id < b.id RETURN a.id, b, count(*)")) == 1_770


def test_pairs_of_nodes_need_no_room_for_all_groups(monkeypatch):
    monkeypatch.setattr(aggregate, "_HELD_GROUPS", 500)
    text = PAIRS + " RETURN a.{0} AS x, b.id AS y, count(*) AS n ORDER BY n DESC, x, y LIMIT 2"
    graph = _graph(200, memory_bytes_max=1 << 20)
    with always_counting():
        assert graph.run(text.format("id")) == [(0, 6, 3), (0, 12, 3)]
        with pytest.raises(LimitError, match="memory budget"):
            graph.run(text.format("id + 0"))
