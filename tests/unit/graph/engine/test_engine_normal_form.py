"""The logical rewrites and memos keep errors, guards and limits as they are."""

from __future__ import annotations

import pytest
from engine_support import Graph

from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators import memoize
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.differential.compare import always_memoizing


@pytest.fixture
def graph():
    return Graph(
        "CREATE INDEX FOR (b:B) ON (b.id)",
        "UNWIND range(0, 9) AS i CREATE (:A {k: i})-[:R]->(:B {id: i, k: i})",
    )


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a:A) WITH a, 1 / a.k AS unread RETURN count(*)",
        "MATCH (a:A) WITH count(*) AS n, collect(1 / a.k) AS unread RETURN n",
        "MATCH (a:A) WITH a ORDER BY 1 / a.k RETURN count(*)",
        "MATCH (a:A) RETURN size([(a)-->(b) | 1 / b.k])",
        "MATCH (a:A) CALL (a) { MATCH (a)-->(b) RETURN 1 / b.k AS unread } RETURN count(*)",
        "MATCH (a:A) WITH a.k AS k WITH k.x AS unread RETURN count(*)",
        "MATCH (a:A) DETACH DELETE a WITH a.k AS unread RETURN count(*)",
        "WITH 1 / $zero AS x MATCH (n:None {k: x}) RETURN n",
    ],
)
def test_an_unread_value_still_fails(graph, text):
    with pytest.raises(GraphError):
        graph.run(text, zero=0)


@pytest.mark.parametrize(
    "rest",
    [
        "WITH a MATCH (a)-->(b:B {id: 0}) WHERE 1 / b.k > 0",
        "WITH a MATCH (a)-->(b:B {id: 0}) WITH b WHERE 1 / b.k > 0",
        "CALL (a) { MATCH (a)-->(b:B {id: 0}) WHERE 1 / b.k > 0 RETURN b }",
    ],
)
def test_an_earlier_condition_still_guards_a_later_one(graph, rest):
    assert graph.run(f"MATCH (a:A) WHERE a.k > 90 {rest} RETURN b") == []


@pytest.mark.parametrize("between", ["WITH a", "CALL (a) { MATCH (a)--() RETURN 1 AS one }"])
def test_a_condition_that_raises_sees_all_its_rows(graph, between):
    check = "apoc.util.validatePredicate(a.k = 3, 'Forbidden', [])"
    with pytest.raises(GraphError, match="Forbidden"):
        graph.run(f"MATCH (a:A) WHERE {check} {between} MATCH (a)-->(b:B {{id: 0}}) RETURN b")


@pytest.mark.parametrize("room_bytes", [100, 6_000, 1 << 20])
def test_a_memo_of_any_size_gives_the_same_rows(monkeypatch, room_bytes):
    graph = Graph(chunk_rows=8)
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    monkeypatch.setattr(memoize, "_BYTES_MAX", room_bytes)
    keys = [i * i % 151 for i in range(300)]
    text = "UNWIND $keys AS k CALL (k) { UNWIND range(1, k % 9) AS j RETURN k * j AS v } RETURN v"
    with always_memoizing():
        assert "Memoize" in str(graph.result(f"EXPLAIN {text}", {"keys": keys}).plan)
        assert graph.column(text, keys=keys) == [k * j for k in keys for j in range(1, k % 9 + 1)]
