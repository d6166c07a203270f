"""Vectors and UUIDs: to clients that know them, and to those that do not."""

from typing import Any

import pytest

from rayft.bolt.errors import PackStreamError, ParameterError
from rayft.bolt.framing import Deframer
from rayft.bolt.hydration import unreadable
from rayft.bolt.packer import pack
from rayft.bolt.packstream import Structure, skip, unpack
from rayft.bolt.records import decode_parameters, decode_records, encode_records
from rayft.bolt.versions import PROTOCOLS
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.number_vectors import COORDINATE_TYPES, DIMENSIONS_MAX

V5, V6_0, V6_1 = (PROTOCOLS[version].dialect for version in ((5, 8), (6, 0), (6, 1)))
IDENTITY = UUID("550e8400-e29b-41d4-a716-446655440000")
FLOATS = NumberVector.of([1.5, -2.0], COORDINATE_TYPES.index("FLOAT32"))
INTEGERS = NumberVector.of([1, -2, 300], COORDINATE_TYPES.index("INTEGER16"))


def plain_rows(data: bytes) -> list[Any]:
    """The first value of each record, as PackStream alone sees it."""
    return [unpack(body, 2)[0][0] for body in Deframer(1 << 20).receive(data)]


@pytest.mark.parametrize(
    ("value", "wire"),
    [
        (FLOATS, "B2 56 CC 01 C6 CC 08 3FC00000 C0000000"),
        (INTEGERS, "B2 56 CC 01 C9 CC 06 0001 FFFE 012C"),
        (IDENTITY, "E0 550e8400e29b41d4a716446655440000"),
    ],
)
def test_as_they_travel(value: Any, wire: str) -> None:
    data = encode_records([[value]], 1, V6_1)
    assert bytes.fromhex(wire) in data
    assert decode_records(data, V6_1) == [[value]]
    assert decode_parameters(b"\xa1\x81x" + bytes.fromhex(wire), V6_1) == {"x": value}
    assert not unreadable(data, V6_1)


def test_what_older_clients_find_in_their_place() -> None:
    data = encode_records([[FLOATS, INTEGERS, IDENTITY]], 3, V5)
    assert plain_rows(data) == [
        {"originalType": kind, "reason": "UNKNOWN_TYPE"}
        for kind in ("VECTOR(2, FLOAT32)", "VECTOR(3, INTEGER16)", f'UUID("{IDENTITY}")')
    ]
    assert unreadable(data, V5)
    data = encode_records([[[IDENTITY]]], 1, V6_0)
    [[structure]] = plain_rows(data)
    assert structure == Structure(0x3F, ("UUID", 6, 1, {"message": f"the value is {IDENTITY}"}))
    assert unreadable(data, V6_0)
    for dialect in (V5, V6_0):
        assert not unreadable(encode_records([[1, "UNKNOWN_TYPE"]], 2, dialect), dialect)


@pytest.mark.parametrize(
    ("wire", "match"),
    [
        ("B2 56 CC 01 C7 CC 01 00", "not a valid marker"),
        ("B2 56 CC 01 C9 CC 01 00", "size of 1 bytes"),
        ("B2 56 CC 01 C8 CC 00", "1 to 4096"),
        ("B2 56 CC 01 C6 CC 04 7FC00000", "finite"),
        ("B2 56 CC 01 C1 CC 08 7FF0000000000000", "finite"),
        ("B2 56 01 CC 01 00", "fields"),
        ("B1 56 CC 01 C8", "fields"),
    ],
)
def test_vectors_that_are_none(wire: str, match: str) -> None:
    with pytest.raises(ParameterError, match=match):
        decode_parameters(b"\xa1\x81x" + bytes.fromhex(wire), V6_0)


def test_too_many_numbers() -> None:
    data = Structure(0x56, (b"\xc8", bytes(DIMENSIONS_MAX + 1)))
    with pytest.raises(ParameterError, match="1 to 4096"):
        decode_parameters(pack({"x": data}), V6_0)


def test_vectors_belong_to_bolt_6() -> None:
    with pytest.raises(ParameterError, match="56 is not known"):
        decode_parameters(pack({"x": Structure(0x56, (b"\xc8", b"\x01"))}), V5)


@pytest.mark.parametrize("size", range(16))
def test_a_uuid_cut_short(size: int) -> None:
    data = b"\xe0" + IDENTITY.bytes[:size]
    with pytest.raises(PackStreamError, match="truncated"):
        unpack(data)
    with pytest.raises(PackStreamError, match="truncated"):
        skip(data)
    assert skip(b"\xe0" + IDENTITY.bytes) == 17
