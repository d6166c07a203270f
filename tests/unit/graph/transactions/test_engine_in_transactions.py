"""CALL { ... } IN TRANSACTIONS where one transaction does all batches: rows, errors, status."""

from random import Random
from typing import Any

import pytest

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import CypherArgumentError, CypherError, GraphError, LimitError
from rayft.graph.transactions.in_transactions import BatchedStatement
from tests.unit.graph.engine_support import NOW, Graph, plain

pytestmark = pytest.mark.randomized

_BATCH = "UNWIND $values AS x CALL (x) { CREATE (n:N {v: 6 / x}) RETURN n } IN TRANSACTIONS"
_STATUS = "RETURN x, n.v, s.started, s.committed, s.errorMessage IS NULL AS fine"

ROWS: list[tuple[str, list[int], list[Any], int]] = [
    (f"{_BATCH} RETURN x, n.v", [1, 2, 3], [[1, 6], [2, 3], [3, 2]], 3),
    (f"{_BATCH} OF 2 ROWS RETURN x, n.v", [1, 2, 3], [[1, 6], [2, 3], [3, 2]], 3),
    (f"{_BATCH} OF $size ROWS RETURN x, n.v", [1, 2, 3], [[1, 6], [2, 3], [3, 2]], 3),
    (f"{_BATCH} OF 2 ROWS RETURN count(*) AS c, sum(x) AS s", [1, 2, 3], [[3, 6]], 3),
    (f"{_BATCH} OF 2 ROWS RETURN 1 AS one", [1, 2, 3], [[1], [1], [1]], 3),
    (f"{_BATCH} RETURN x", [], [], 0),
    (f"{_BATCH} FINISH", [1, 2], [], 2),
    # what comes after sees all batches; a second one begins with those rows
    (f"{_BATCH} OF 1 ROW WITH n MATCH (m:N) RETURN n.v, count(m)", [1, 2], [[6, 2], [3, 2]], 2),
    (f"{_BATCH} OF 1 ROW WITH n, x WHERE x > 1 CALL (n) {{ DETACH DELETE n }} IN TRANSACTIONS"
     " RETURN x", [1, 2, 3], [[2], [3]], 1),
    (f"{_BATCH} WITH count(*) AS c CREATE (d:Done {{c: c}}) RETURN d.c", [1, 2], [[2]], 3),
    # errors: only the batch at fault is taken back
    (f"{_BATCH} OF 1 ROW ON ERROR CONTINUE REPORT STATUS AS s {_STATUS}", [1, 0, 2],
     [[1, 6, True, True, True], [0, None, True, False, False], [2, 3, True, True, True]], 2),
    (f"{_BATCH} OF 2 ROWS ON ERROR CONTINUE REPORT STATUS AS s {_STATUS}", [1, 0, 2],
     [[1, None, True, False, False], [0, None, True, False, False], [2, 3, True, True, True]], 1),
    (f"{_BATCH} OF 1 ROW ON ERROR BREAK REPORT STATUS AS s {_STATUS}", [1, 0, 2],
     [[1, 6, True, True, True], [0, None, True, False, False], [2, None, False, False, True]], 1),
    (f"{_BATCH} OF 1 ROW ON ERROR CONTINUE RETURN x, n.v", [0, 2], [[0, None], [2, 3]], 1),
    (f"{_BATCH} ON ERROR FAIL OF 5 ROWS RETURN x", [1], [[1]], 1),
    (f"{_BATCH} OF 1 ROW ON ERROR RETRY FOR 2.5 SECONDS THEN CONTINUE RETURN x, n.v", [0, 2],
     [[0, None], [2, 3]], 1),
    (f"{_BATCH} ON ERROR RETRY FOR 1 SECOND REPORT STATUS AS s RETURN x, s.committed", [1, 2],
     [[1, True], [2, True]], 2),
    # several at once are run one after another
    ("UNWIND $values AS x CALL { WITH x MERGE (:N {v: x}) } IN 4 CONCURRENT TRANSACTIONS OF 1 ROW"
     " RETURN x", [1, 1, 2], [[1], [1], [2]], 2),
    ("UNWIND $values AS x CALL (x) { CREATE (:N) } IN CONCURRENT TRANSACTIONS", [1, 2], [], 2),
]  # fmt: skip


@pytest.mark.parametrize("chunk_rows", [1, 2048])
@pytest.mark.parametrize(("text", "values", "rows", "nodes"), ROWS)
def test_rows(text: str, values: list[int], rows: list[Any], nodes: int, chunk_rows: int) -> None:
    graph = Graph(chunk_rows=chunk_rows)
    assert plain(graph.run(text, values=values, size=2)) == rows
    assert graph.value("MATCH (n) RETURN count(n)") == nodes
    assert graph.replayed().node_count == nodes


def test_batches_are_read_as_they_are_needed() -> None:
    """The rows come from the graph as it was, whatever the batches do to it."""
    graph = Graph("UNWIND range(1, 10) AS i CREATE (:N {v: i})", chunk_rows=2)
    graph.run("MATCH (n:N) CALL (n) { CREATE (:N {v: -n.v}) } IN TRANSACTIONS OF 3 ROWS")
    assert graph.value("MATCH (n:N) RETURN count(n)") == 20


def test_counters_are_those_of_all_batches() -> None:
    text = f"{_BATCH} OF 1 ROW WITH x MERGE (:M {{v: x}})"
    statistics = Graph().result(text, {"values": [1, 2, 3]}).statistics
    assert (statistics["nodes-created"], statistics["labels-added"]) == (6, 6)


def test_an_error_fails_the_statement_and_later_batches_do_not_run() -> None:
    graph = Graph()
    prepared = graph.engine.prepare(f"{_BATCH} OF 1 ROW RETURN x")
    values = {"values": [1, 0, 2]}
    run = BatchedStatement(prepared, values, now=NOW, random=Random(3), limits=graph.limits)
    with pytest.raises(CypherArgumentError, match="by zero"):
        while (step := run.next(lambda: graph.root)) is not None:
            transaction = graph.transaction()
            try:
                run.done(transaction.run(step.prepared, run.parameters), "batch")
                graph.root = transaction.root
            except CypherArgumentError as error:
                run.failed(error, "batch")
    assert graph.value("MATCH (n:N) RETURN count(n)") == 1


@pytest.mark.parametrize("size", [0, -1, 1.5, "a", None, True])
def test_a_size_that_is_none(size: Any) -> None:
    with pytest.raises(CypherArgumentError, match="positive integer"):
        Graph().run(f"{_BATCH} OF $size ROWS RETURN x", values=[1], size=size)


REFUSED = [
    ("CALL () { CALL () { CREATE (n) } IN TRANSACTIONS }", "Nested CALL"),
    ("RETURN COLLECT { CALL () { RETURN 1 AS x } IN TRANSACTIONS RETURN x }", "Nested CALL"),
    ("CALL () { CREATE (n) } IN TRANSACTIONS UNION CREATE (m)", "in a UNION"),
    ("CREATE (n) WITH n CALL (n) { SET n.x = 1 } IN TRANSACTIONS", "after a write clause"),
    ("CALL () { CREATE (n) RETURN n } CALL (n) { SET n.x = 1 } IN TRANSACTIONS",
     "after a write clause"),
    ("CALL () { CREATE (n) } IN TRANSACTIONS REPORT STATUS AS s RETURN s", "REPORT STATUS can"),
    ("WITH 1 AS s CALL () { CREATE (n) } IN TRANSACTIONS ON ERROR BREAK REPORT STATUS AS s"
     " RETURN s", "already declared"),
    ("CALL () { CREATE (n) } IN TRANSACTIONS OF 0 ROWS", "Must be a positive integer"),
    ("WITH 1 AS x CALL () { CREATE (n) } IN TRANSACTIONS OF x ROWS", "refer to variables"),
    ("CALL () { CREATE (n) } IN 'a' CONCURRENT TRANSACTIONS", "expected Integer"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "message"), REFUSED)
def test_what_is_refused(text: str, message: str) -> None:
    with pytest.raises(CypherError, match=message) as caught:
        Graph().run(text)
    assert "^" in caught.value.message


def test_reading_alone_is_not_enough() -> None:
    graph = Graph()
    with pytest.raises(GraphError, match="read access mode"):
        graph.transaction(read_only=True).run(
            graph.engine.prepare("CALL () { CREATE (n) } IN TRANSACTIONS")
        )


def test_time_that_is_up_ends_it_whatever_an_error_means() -> None:
    graph = Graph()
    now = iter(range(1_000_000))
    limits = QueryLimits(clock=lambda: float(next(now)), deadline_s=60.0)
    text = "UNWIND range(1, 1000) AS x CALL (x) { CREATE (:N) } IN TRANSACTIONS OF 1 ROW"
    with pytest.raises(LimitError, match="timeout"):
        graph.transaction(limits=limits).run(graph.engine.prepare(f"{text} ON ERROR CONTINUE"))


@pytest.mark.parametrize(
    "call",
    [
        "CALL () { CREATE () RETURN NEW AS b } IN TRANSACTIONS OF 1 ROW",
        "CALL apoc.cypher.run('RETURN NEW AS b', {}) YIELD value WITH a, value.b AS b",
    ],
)
def test_batches_and_nested_statements_give_virtual_nodes_different_ids(call: str) -> None:
    text = f"UNWIND [1, 2] AS i WITH NEW AS a {call} RETURN id(a), id(b), id(NEW)"
    first, second = Graph().run(text.replace("NEW", "apoc.create.vNode([], {})"))
    assert len({*first, *second}) == 6
