"""Long lists of rows are decoded in bulk, with the values and errors of the plain reader."""

from dataclasses import replace
from random import Random

import pytest

from rayft.bolt import packstream, row_lists
from rayft.bolt.errors import BoltError
from rayft.bolt.limits import AUTHENTICATED
from rayft.bolt.packer import pack
from rayft.bolt.packstream import Structure, skip, unpack

pytestmark = pytest.mark.extended(needs="generated cases")

_SCALARS = [None, True, False, 0, -16, -17, 300, -70_000, -(2**63), 1.0, -0.0, "", "é", "a" * 16]
_LARGE = ["ü" * 200, [*range(20)], {f"k{i}": i for i in range(17)}, [], {}, [{"a": [{}]}]]
_UNUSUAL = [b"ab", Structure(0x44, (1,)), [0.5] * 70, [[[[[[1]]]]]]]


def _rows(rng, count):
    values = 3 * _SCALARS + _LARGE
    return [{key: rng.choice(values) for key in "abç" if rng.random() < 0.8} for _ in range(count)]


def _outcomes(data, limits=AUTHENTICATED):
    found = []
    for read in (unpack, skip):
        try:
            found.append(repr(read(data, 0, limits)))
        except BoltError as error:
            found.append(repr(error))
    return found


def test_usual_rows_are_decoded_in_bulk():
    rows = _rows(Random(1), 200)
    data = b"".join(map(pack, rows))
    found = row_lists.leading_items(data + pack([1, 2]), 0, len(rows))
    assert (repr(found.values), found.stop) == (repr(rows), len(data))


@pytest.mark.parametrize("seed", range(3))
def test_unusual_and_damaged_rows_read_as_they_do_one_by_one(seed, monkeypatch):
    rng = Random(seed)
    for _ in range(60):
        rows = _rows(rng, 20)
        if rng.random() < 0.3:
            rng.choice(rows)["x"] = rng.choice(_UNUSUAL)
        data = bytearray(pack({"rows": rows, "more": rows[:3]}))
        if rng.random() < 0.6:
            data[rng.randrange(len(data))] = rng.randrange(256)
        if rng.random() < 0.1:
            del data[rng.randrange(len(data)) :]
        limits = replace(AUTHENTICATED, depth_max=rng.choice([4, 7, 64]))
        monkeypatch.setattr(row_lists, "WINDOW_BYTES", rng.randrange(1, 1500))
        monkeypatch.setattr(packstream, "_ROWS_MIN", 2)
        in_bulk = _outcomes(bytes(data), limits)
        monkeypatch.setattr(packstream, "_ROWS_MIN", 2**32)
        assert in_bulk == _outcomes(bytes(data), limits)


def test_elements_are_counted_exactly():
    data = pack([{"a": [1, 2], "b": dict.fromkeys("abcdefghijklmnop")}] * 100)
    assert skip(data, 0, replace(AUTHENTICATED, elements_max=2100)) == len(data)
    assert "at most 2099" in _outcomes(data, replace(AUTHENTICATED, elements_max=2099))[0]


def test_a_key_that_is_no_string_is_refused():
    assert all("not a string" in each for each in _outcomes(b"\xd4\x64" + b"\xa1\x01\x01" * 100))
