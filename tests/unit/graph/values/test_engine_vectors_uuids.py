"""Vectors and UUIDs as values: made, stored, found, compared, ordered, replicated."""

from typing import Any

import pytest

from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.number_vectors import COORDINATE_TYPES
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

TEXT = "550e8400-e29b-41d4-a716-446655440000"


def vector(kind: str, *numbers: float) -> NumberVector:
    return NumberVector.of(numbers, COORDINATE_TYPES.index(kind))


ONE, TWO = vector("INTEGER8", 1, 2), vector("FLOAT32", 1.5, 2)

VALUES: list[tuple[str, Any]] = [
    ("vector([1, 2], 2, INT8)", ONE),
    ("vector([1.9, -2.9], 2, INTEGER16)", vector("INTEGER16", 1, -2)),
    ("vector([1, 2], 2, SIGNED INTEGER)", vector("INTEGER", 1, 2)),
    ("vector('[1.5, 2e0]', 2, float32)", TWO),
    ("vector($list, $size, FLOAT64)", vector("FLOAT", 1, 2.5)),
    ("vector(null, 2, FLOAT)", None),
    ("vector([1], null, FLOAT)", None),
    ("valueType($vector)", "VECTOR<INTEGER8 NOT NULL>(2) NOT NULL"),
    ("valueType(uuid())", "UUID NOT NULL"),
    ("$vector IS :: VECTOR", True),
    ("$vector IS :: VECTOR<INT8>(2) NOT NULL", True),
    ("$vector IS :: VECTOR(3) | VECTOR<FLOAT>", False),
    ("$vector IS :: LIST<INTEGER>", False),
    ("$vector IS :: PROPERTY VALUE", True),
    ("vector_dimension_count($vector)", 2),
    ("size($vector)", 2),
    ("vector_norm(vector([3, -4], 2, INT8), EUCLIDEAN)", 5.0),
    ("vector_norm(vector([3, -4], 2, INT8), MANHATTAN)", 7.0),
    ("vector_distance([0, 0], vector([3, 4], 2, INT8), EUCLIDEAN)", 5.0),
    ("vector_distance([1, 2], [3, 5], HAMMING)", 2.0),
    ("vector_distance([1, 2], [3, 5], DOT)", -13.0),
    ("vector_distance([1, 0], [0, 5], COSINE)", 1.0),
    ("vector.similarity.euclidean($vector, [1, 3])", 0.5),
    ("vector.similarity.cosine(vector([1, 0], 2, INT8), [0, 1])", 0.5),
    ("toIntegerList($vector)", [1, 2]),
    ("toFloatList($vector)", [1.0, 2.0]),
    ("$vector = vector([1, 2], 2, INT8)", True),
    ("$vector = vector([1, 2], 2, INT16)", False),
    ("vector([-0.0], 1, FLOAT) = vector([0.0], 1, FLOAT)", True),
    ("$vector < vector([2, 2], 2, INT8)", None),
    (f"uuid('{TEXT}')", UUID(TEXT)),
    ("uuid(42, -1)", UUID("00000000-0000-002a-ffff-ffffffffffff")),
    ("uuid.leastSignificantBits(uuid(42, -1))", -1),
    ("uuid.mostSignificantBits(uuid(42, -1))", 42),
    (f"toString(uuid('{TEXT}'))", TEXT),
    ("uuid(1, 2) < uuid(1, 3)", None),
    ("uuid(1, 2) <= uuid(1, 2)", True),
    ("uuid() = uuid()", False),
    # of the time first, and of version 7
    ("substring(toString(uuid()), 0, 15) = '018f8687-d540-7'", True),
    ("uuid(null)", None),
]


@pytest.mark.parametrize(("text", "value"), VALUES)
def test_values(text: str, value: Any) -> None:
    parameters = {"vector": ONE, "list": [1, 2.5], "size": 2}
    found = Graph().value(f"RETURN {text} AS x", **parameters)
    assert (type(found), found) == (type(value), value)


REFUSED = [
    ("vector([1, 2], 3, INT8)", "2 numbers make no 3"),
    ("vector([], 0, INT8)", "dimension must be"),
    ("vector(range(1, 5000), 5000, INT8)", "dimension must be"),
    ("vector([128], 1, INT8)", "range of INTEGER8"),
    ("vector([1e39], 1, FLOAT32)", "finite"),
    ("vector([0.0 / 0.0], 1, FLOAT)", "finite"),
    ("vector([0.0 / 0.0], 1, INT8)", "integer"),
    ("vector(['1'], 1, INT8)", "List of Numbers"),
    ("vector([null], 1, INT8)", "List of Numbers"),
    ("vector('1, 2', 2, INT8)", "in brackets"),
    ("vector('[1, x]', 2, INT8)", "not a number"),
    ("vector([1], 1, STRING)", "not defined"),
    ("vector([1], 1, 'STRING')", "must be one of"),
    ("vector_norm([1], DOT)", "not defined"),
    ("$vector + 1", "Vector"),
    ("uuid('550e8400')", "8-4-4-4-12"),
    ("uuid(1.5, 2)", "Integer"),
    ("vector_distance([1], [1, 2], DOT)", "different dimensions"),
]


@pytest.mark.parametrize(("text", "match"), REFUSED)
def test_refused(text: str, match: str) -> None:
    with pytest.raises(GraphError, match=match):
        Graph().run(f"RETURN {text} AS x", vector=ONE)


def test_stored_found_and_replicated() -> None:
    graph = Graph("CREATE INDEX FOR (d:Doc) ON (d.id)")
    identities = [UUID(int=i) for i in range(3)]
    graph.run(
        "UNWIND $ids AS id CREATE (:Doc {id: id, embedding: $vector, both: [id, id]})",
        ids=identities,
        vector=TWO,
    )
    assert graph.column("MATCH (d:Doc {id: $id}) RETURN d.embedding", id=identities[1]) == [TWO]
    assert graph.column("MATCH (d:Doc) WHERE d.embedding = $v RETURN d.id", v=TWO) == identities
    assert graph.run("MATCH (d:Doc) RETURN DISTINCT d.embedding, count(*)") == [(TWO, 3)]
    rows = graph.column("MATCH (d:Doc) RETURN vector.similarity.cosine(d.embedding, [3, 4])")
    assert rows == [pytest.approx(1.0)] * 3
    for root in (graph.replayed(), read_snapshot(write_snapshot(graph.root))):
        assert digest(root) == graph.digest()
        copy = Graph()
        copy.root = root
        assert copy.column("MATCH (d:Doc) RETURN d.both[0]") == identities


def test_order() -> None:
    values = [1, UUID(int=2), UUID(int=1), True, "x", vector("FLOAT", 1), vector("INTEGER8", 9), []]
    found = Graph().column("UNWIND $values AS x RETURN x ORDER BY x", values=values)
    assert found == [
        [],
        vector("INTEGER8", 9),
        vector("FLOAT", 1),
        "x",
        True,
        UUID(int=1),
        UUID(int=2),
        1,
    ]


@pytest.mark.parametrize("value", [ONE, TWO, UUID(TEXT), [UUID(TEXT)]])
def test_bytes(value: Any) -> None:
    data = encode_value(value)
    assert decode_value(data) == value
    for size in range(len(data)):
        with pytest.raises(CorruptionError):
            decode_value(data[:size])


def test_damaged_vectors() -> None:
    data = bytearray(encode_value(ONE))
    data[1] = len(COORDINATE_TYPES)
    with pytest.raises(CorruptionError):
        decode_value(bytes(data))
