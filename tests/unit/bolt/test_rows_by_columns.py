"""Rows by columns: what a client reads is what a RECORD would have said."""

from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from neo4j.time import Date, Duration

from rayft.bolt.columns import ColumnKind, decode_columns, encode_columns, row_count
from rayft.bolt.errors import EncodingError
from rayft.bolt.framing import Deframer
from rayft.bolt.versions import PROTOCOLS
from rayft.graph.values import Node
from rayft.graph.values.vector import Kind, Vector

NEWEST = PROTOCOLS[6, 1].dialect
DATES = st.dates().map(Date.from_native)
FLOATS = st.floats(allow_nan=False)
MEMBERS: list[st.SearchStrategy[Any]] = [
    st.booleans(),
    st.integers(-(2**63), 2**63 - 1),
    FLOATS,
    st.text(),
    DATES,
    st.lists(FLOATS),
    st.lists(st.integers(0, 9)),
    st.lists(st.text() | st.none()),
    st.lists(st.booleans()),
    st.binary(),
]


def decoded(columns: list[Any], count: int, with_lists: bool = False) -> list[Any]:
    [body] = Deframer(2**31).receive(encode_columns(columns, count, NEWEST, with_lists=with_lists))
    assert row_count(body) == count
    rows, found = decode_columns(body, NEWEST)
    assert rows == count
    return found


def same(one: Any, other: Any) -> bool:
    return repr(one) == repr(other)  # 1 is not 1.0, and -0.0 not 0.0


@given(st.one_of(*(st.lists(m | st.none()) for m in (*MEMBERS, st.one_of(*MEMBERS)))))
def test_values_come_back(values: list[Any]) -> None:
    for with_lists in (False, True):
        [column] = decoded([values], len(values), with_lists)
        assert same(column.values(), values)
        assert with_lists or column.kind is not ColumnKind.LIST


@pytest.mark.parametrize(
    ("column", "kind", "values"),
    [
        (Vector.of(Kind.INT, [1, 2]), ColumnKind.INTEGER, [1, 2]),
        (Vector.of(Kind.INT, [1, 2], np.array([True, False])), ColumnKind.INTEGER, [1, None]),
        (Vector.of(Kind.FLOAT, [1.0, np.inf]), ColumnKind.FLOAT, [1.0, np.inf]),
        (Vector.of(Kind.BOOL, [True, False]), ColumnKind.BOOLEAN, [True, False]),
        (Vector.objects(["é", None], Kind.STRING), ColumnKind.STRING, ["é", None]),
        ([Date(2020, 1, 2), None], ColumnKind.DATE, [Date(2020, 1, 2), None]),
        ([[1.5], None, []], ColumnKind.FLOATS, [[1.5], None, []]),
        ([[1.5], [2]], ColumnKind.VALUES, [[1.5], [2]]),
        ([1, 1.0], ColumnKind.VALUES, [1, 1.0]),
        ([-0.0, None], ColumnKind.FLOAT, [-0.0, None]),
        ([Duration(days=1), Node(1, ("A",), {"x": 1}, "d")], ColumnKind.VALUES, None),
    ],
)
def test_kinds(column: Any, kind: ColumnKind, values: Any) -> None:
    [found] = decoded([column], len(column))
    assert found.kind is kind
    assert same(found.values(), column if values is None else values)


@pytest.mark.parametrize("value", ["\ud800", 2**63])
def test_what_cannot_be_sent_is_refused(value: Any) -> None:
    with pytest.raises(EncodingError):
        encode_columns([[value]], 1, NEWEST)
