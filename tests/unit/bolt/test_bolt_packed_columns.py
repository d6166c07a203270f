"""A column that is packed field by field has the bytes of its values packed one by one."""

import pytest
from bolt_values import (
    DIALECTS,
    INTS,
    NODES,
    POINTS,
    RELATIONSHIPS,
    TEMPORAL,
    TEXT,
    VALUES,
    ZONED_DATETIMES,
    paths,
)
from hypothesis import example, given
from hypothesis import strategies as st

from rayft.bolt.errors import EncodingError
from rayft.bolt.hydration import packer_for
from rayft.bolt.limits import PACK_DEPTH_MAX
from rayft.bolt.packer import Packer, list_header
from rayft.graph.values import Node

ROWS = st.fixed_dictionaries({"id": INTS, "name": TEXT, "more": VALUES})
KINDS = (
    INTS,
    TEXT,
    ROWS,
    st.builds(Node, INTS, st.just(("A", "B")), ROWS),
    NODES,
    RELATIONSHIPS,
    paths(),
    TEMPORAL,
    ZONED_DATETIMES,
    POINTS,
)
COLUMNS = st.one_of(st.lists(kind, min_size=4, max_size=9) for kind in KINDS)


@given(COLUMNS, st.sampled_from(DIALECTS))
@example([{"a": 1, "b": 2}] * 7 + [{"b": 1, "a": 2}], DIALECTS[0])
@example([{"a": 1}] * 7 + [{"a": 1, "b": 2}], DIALECTS[0])
@example([{}] * 8, DIALECTS[0])
@example([dict.fromkeys(map(str, range(256)), 1)] * 8, DIALECTS[0])
@example([(1,), (True,), (1.0,)] * 3, DIALECTS[0])
@example([("A",)] * 7 + [("B",)], DIALECTS[0])
@example([{"a": n} for n in range(1_000)] + ["a", None] * 13, DIALECTS[0])
@example(["", "é" * 127, "é" * 128, "x"] * 2, DIALECTS[0])
def test_a_column_and_a_list_have_the_bytes_of_their_values(values, dialect):
    packer = packer_for(dialect)
    singly = [packer.pack(value) for value in values]
    assert packer.pack_column(values) == singly
    assert packer.pack(values) == list_header(len(values)) + b"".join(singly)


@pytest.mark.parametrize(
    ("value", "cause"),
    [("\ud800", "UTF-8"), (2**63, "64 bits"), ({1: 2}, "map key"), ({"a": "\ud800"}, "UTF-8")],
)
def test_a_column_refuses_what_cannot_be_sent(value, cause):
    with pytest.raises(EncodingError, match=cause):
        Packer().pack_column([value] * 8)


@pytest.mark.parametrize("innermost", [{"a": 1}, ("A",), Node(1, (), {})])
def test_a_column_is_nested_as_deeply_as_a_value(innermost):
    packer, value = packer_for(DIALECTS[0]), innermost
    for _ in range(PACK_DEPTH_MAX - (2 if type(innermost) is Node else 1)):
        value = {"a": value}
    assert packer.pack_column([value] * 8) == [packer.pack(value)] * 8
    with pytest.raises(EncodingError, match="nested deeper"):
        packer.pack_column([{"a": value}] * 8)
