"""Procedures: defaults of arguments, results in columns, budgets."""

from collections.abc import Iterator
from random import Random
from typing import Any

import numpy as np
import pytest

from rayft.graph.cypher.operators.morsels import pages_of
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import CypherError, GraphError, LimitError
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, DeleteNodes, WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.vector import Chunk, Kind, Vector
from tests.unit.graph.engine_support import NOW, Graph

pytestmark = pytest.mark.randomized


def _count(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Numbers below ``limit`` in pieces, with the nodes at these positions."""
    limit, step, word = arguments
    nodes = np.concatenate(list(pages_of(call.root, NODE, None)))
    for start in range(0, limit, step):
        ids = np.arange(start, min(start + step, limit))
        columns = {
            "number": Vector(Kind.INT, ids),
            "node": Vector(Kind.NODE, nodes.take(ids, mode="wrap")),
            "word": Vector.constant(word, len(ids)),
        }
        yield Chunk(columns, len(ids))


def _endless(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    while True:
        yield Chunk({"number": Vector(Kind.INT, np.arange(5))}, 5)


_PROCEDURES = {
    procedure.name: procedure
    for procedure in (
        Procedure(
            "test.count",
            (("limit", "integer"), ("step", "integer"), ("word", "string")),
            (("number", "integer"), ("node", "node"), ("word", "string")),
            compute=_count,
            defaults=(2, "a"),
        ),
        Procedure("test.endless", (), (("number", "integer"),), compute=_endless),
        Procedure(
            "test.rows",
            (("value", "integer"),),
            (("twice", "integer"),),
            lambda root, arguments: [(2 * arguments[0],)],
            defaults=(21,),
        ),
    )
}
_ENGINE = Engine(_PROCEDURES)


def _run(text: str, chunk_rows: int = 2048, **parameters: Any) -> list[tuple[Any, ...]]:
    checks = iter(range(1000))
    limits = QueryLimits(chunk_rows=chunk_rows, cancelled=lambda: next(checks) > 500)
    transaction = Transaction(
        _ENGINE, Root.empty(), IdAllocator(0, 0), now=NOW, random=Random(1), limits=limits
    )
    transaction.run(_ENGINE.prepare("UNWIND range(0, 9) AS i CREATE (:N {i: i})"))
    return transaction.run(_ENGINE.prepare(text), parameters).rows()


@pytest.mark.parametrize("chunk_rows", [1, 3, 2048])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("CALL test.count(3) YIELD number, word", [(0, "a"), (1, "a"), (2, "a")]),
        ("CALL test.count(3, 5) YIELD number, word", [(0, "a"), (1, "a"), (2, "a")]),
        ("CALL test.count(1, 5, 'b') YIELD number, word", [(0, "b")]),
        ("CALL test.count(0) YIELD number", []),
        ("CALL test.count(5) YIELD node AS n RETURN sum(n.i)", [(10,)]),
        ("CALL test.count(5) YIELD node AS n WITH n WHERE n.i > 3 RETURN n.i, n:N", [(4, True)]),
        (
            "UNWIND [1, 2] AS x CALL test.count(x) YIELD number RETURN x, number",
            [(1, 0), (2, 0), (2, 1)],
        ),
        ("CALL test.rows", [(42,)]),
        ("CALL test.rows()", [(42,)]),
        ("CALL test.rows(1)", [(2,)]),
        ("UNWIND [1, 2] AS x CALL test.rows YIELD twice RETURN twice", [(42,), (42,)]),
    ],
)
def test_rows(text: str, expected: list[tuple[Any, ...]], chunk_rows: int) -> None:
    assert _run(text, chunk_rows) == expected


def test_parameters_by_name_are_those_without_default() -> None:
    assert len(_run("CALL test.count", limit=4)) == 4


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("CALL test.count()", "takes 1 to 3 argument"),
        ("CALL test.count(1, 2, 'a', 4)", "takes 1 to 3 argument"),
        ("CALL test.count('a')", "Integer"),
        ("UNWIND [1] AS x CALL test.count YIELD number RETURN x", "parentheses"),
    ],
)
def test_refused(text: str, message: str) -> None:
    with pytest.raises(CypherError, match=message):
        _run(text)


def test_a_long_result_can_be_stopped() -> None:
    with pytest.raises(LimitError, match="terminated"):
        _run("CALL test.endless() YIELD number RETURN count(*)")


def test_rows_of_an_import_are_created_together() -> None:
    graph = Graph("CREATE (:Old)")
    call = "CALL rayft.import.create($rows) YIELD first RETURN first"
    numbers = Vector.from_values([4, None, 6])
    people = CreateNodes(np.array([0, 2]), ("A", "B"), {"x": numbers.take(np.array([0, 2]))})
    other = CreateNodes(np.array([1]), (), {})
    first = graph.value(call, rows=encode(WriteSet([people, other])))
    found = graph.run("MATCH (n) RETURN labels(n), n.x ORDER BY id(n)")
    assert found == [(["Old"], None), (["A", "B"], 4), ([], None), (["A", "B"], 6)]
    assert graph.node_ids()[1:] == [first, first + 1, first + 2]

    def between(*ends: int) -> bytes:
        sources, targets = (np.array([end]) for end in ends)
        return encode(WriteSet([CreateRelationships(np.array([9]), "R", sources, targets, {})]))

    graph.run(call, rows=between(first, first + 2))
    assert graph.run("MATCH (a)-[r:R]->(b) RETURN id(a), id(r) = 9, id(b)") == [
        (first, False, first + 2)
    ]
    refused = {
        "Node 7": between(first, 7),
        "each once": encode(WriteSet([CreateNodes(np.array([0, 0]), (), {})])),
        "numbers 0 to 0": encode(WriteSet([CreateNodes(np.array([5]), (), {})])),
        "other operations": encode(WriteSet([DeleteNodes(np.array([1]))])),
        "cannot read": b"nonsense",
        "byte array": "nonsense",
    }
    for reason, rows in refused.items():
        with pytest.raises(GraphError, match=reason):
            graph.run(call, rows=rows)
    assert graph.root.node_count == 4
