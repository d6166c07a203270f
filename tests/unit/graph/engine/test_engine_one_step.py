"""A write that fails leaves nothing, and one that is done cannot fail any more."""

from __future__ import annotations

from typing import Any

import pytest
from engine_support import Graph

from rayft.graph.engine import QueryLimits


@pytest.mark.parametrize(
    "text",
    [
        "CREATE (n:Temp {v: $k}) RETURN 1 / n.v",
        "CREATE (n:Temp {v: $k}) RETURN n.v.x",
        "CREATE (n:Temp {v: $k}) WITH n WHERE 1 / n.v > 0 RETURN n",
        "CREATE (n:Temp {v: $k}) RETURN $missing",
        "UNWIND range(1, 5000) AS i MATCH (u:User {id: 1}) SET u.x = 1 / ($k * (5000 - i) + $k)",
    ],
)
def test_failures_after_the_write_leave_nothing(text: str) -> None:
    Graph("CREATE (:User {id: 1})").error(text, k=0)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("CREATE (n:A {x: $k}) RETURN n, n.x, id(n)", True),
        ("CREATE (n:A)-[r:T]->() RETURN r", True),
        ("MATCH (n:A) SET n.x = $k", True),
        ("MATCH (n:A) SET n.x = n.y", False),
        ("MATCH (n:A) SET n.x = 1, n.y = 2", False),
        ("CREATE (n:A) RETURN n.x + 1", False),
        ("CREATE (n:A) SET n.x = 1", False),
        ("MERGE (n:A {x: 1}) RETURN n", True),
        ("MERGE (n:A {x: 1}) ON MATCH SET n.y = 1", False),
        ("MATCH (n:A) DETACH DELETE n", True),
        ("MATCH (n:A) DETACH DELETE n RETURN n.x", False),
        ("UNWIND $rows AS r CREATE (n:A {x: r.x}) RETURN r.x", False),
    ],
)
def test_which_plans_write_in_one_step(text: str, expected: bool) -> None:
    graph = Graph()
    assert graph.engine.prepare(text).shape.executable(graph.root).one_step is expected


def test_a_statement_that_is_done_has_no_more_limits() -> None:
    graph = Graph()
    cancelled = False

    def now() -> bool:
        return cancelled

    prepared = graph.engine.prepare("UNWIND range(1, 3000) AS i CREATE (n:A {i: i}) RETURN n")
    transaction = graph.transaction(limits=QueryLimits(cancelled=now, memory_bytes_max=250_000))
    root_apply = type(graph.root).apply

    def apply(root: Any, write_set: Any, **options: Any) -> Any:
        nonlocal cancelled
        counters = root_apply(root, write_set, **options)
        cancelled = True
        return counters

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(graph.root), "apply", apply)
        assert len(transaction.run(prepared).rows()) == 3000
