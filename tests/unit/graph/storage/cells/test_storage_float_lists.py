"""A matrix of embeddings is stored and logged exactly as its rows would be, one by one."""

import numpy as np
import pytest

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import CreateNodes, SetNodeProperty, WriteSet
from rayft.graph.storage.write_set_codec import ByteReader, decode, encode, has_matrices
from rayft.graph.values.nested.float_lists import FloatLists, float_lists
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="generated cases")

ROWS = 100
IDS = np.arange(ROWS)
NULLS = [[], [0], [ROWS - 1], [0, 1, 5, 6, 50], [*range(1, ROWS)]]


def lists_with(nulls):
    matrix = np.random.default_rng(0).random((ROWS, 9), np.float32).astype(np.float64)
    matrix[2:9, 3] = 0.1, np.nan, -np.inf, -0.0, 1e300, 5e-324, 1e-45
    return [None if row in nulls else values for row, values in enumerate(matrix.tolist())]


def writing(column):
    update = SetNodeProperty(IDS[:60], "e", column.take(IDS[::-1][:60]))
    return WriteSet([CreateNodes(IDS, ("A",), {"e": column, "f": column}), update])


def stored(write_set):
    root = Root.empty()
    counters = root.apply(write_set)
    return counters, digest(root), repr(root.node_columns[root.key_id("f")].stored(IDS))


@pytest.mark.parametrize("nulls", NULLS)
def test_a_matrix_has_the_bytes_and_the_effect_of_its_lists(nulls):
    plain, column = Vector.objects(lists_with(nulls)), float_lists(lists_with(nulls))
    assert (data := encode(writing(column))) == encode(writing(plain))
    assert isinstance(decode(data).steps[0].properties["e"], FloatLists)
    assert stored(writing(plain)) == stored(writing(column)) == stored(decode(data))
    pieces = [column.slice(0, 1), column.slice(1, 1), column.take(IDS > 0)]
    assert repr(Vector.concat(pieces).to_list()) == repr(plain.to_list())


@pytest.mark.parametrize("other", [[0.5] * 8, [0.5] * 10, [1] * 9, [True] * 9, [], "text", 0.5])
@pytest.mark.parametrize("row", [0, 40, ROWS - 1])
def test_another_value_among_the_lists_stays_what_it_is(other, row):
    values, write_set = lists_with([7]), WriteSet()
    values[row] = other
    write_set.create_nodes(IDS, (), {"e": Vector.objects(values)})
    assert repr(decode(encode(write_set)).steps[0].properties["e"].to_list()) == repr(values)


def test_a_column_that_is_cut_short_is_refused():
    data = b"\x06\x00" + (b"\x09\x08\x00\x00\x00" + bytes(64)) * 2
    assert ByteReader(data, 0, len(data)).vector(2).to_list() == [[0.0] * 8] * 2
    for given in (data, data[:-1]):
        with pytest.raises(CorruptionError):
            ByteReader(given, 0, len(data) - 1).vector(2)


@pytest.mark.parametrize("nulls", NULLS)
def test_version_2_is_used_only_where_32_bits_lose_nothing(nulls):
    narrow = writing(float_lists(lists_with([*nulls, 2, 3, 6, 7, 8])))
    data = encode(narrow, matrices=True)
    assert has_matrices(data) and encode(decode(data)) == encode(narrow)
    assert stored(decode(data)) == stored(narrow)
    wide = writing(float_lists(lists_with(nulls)))
    assert encode(decode(encode(wide, matrices=True))) == encode(wide)
    narrow.capture = b"for the change log"
    assert not has_matrices(encode(narrow, matrices=True))


@pytest.mark.parametrize("other", [None, [0.1] * 9, [0.5] * 18, [1] * 9, "text", 5])
def test_a_matrix_is_read_from_pages_and_from_newer_values(other, monkeypatch):
    monkeypatch.setattr("rayft.graph.storage.cells.stored_values.PAGE_BYTES", 500)
    rng, root = np.random.default_rng(1), Root.empty()
    matrix = rng.random((ROWS, 9), np.float32)
    root.apply(WriteSet([CreateNodes(IDS, (), {"e": FloatLists(matrix)})]))
    root = BlockStore().reopened(root)
    matrix[::3] += 1
    root.apply(WriteSet([SetNodeProperty(IDS[::3], "e", FloatLists(matrix[::3]))]))
    for ids in (IDS, IDS[1::3], rng.choice(IDS, 150)):
        assert np.array_equal(root.node_columns[0].matrix(ids), matrix[ids])
    root.apply(WriteSet([SetNodeProperty(IDS[5:6], "e", Vector.from_values([other]))]))
    assert root.node_columns[0].matrix(IDS) is None
    assert BlockStore().reopened(root).node_columns[0].matrix(IDS) is None


@pytest.mark.parametrize("last", [[0.5] * 9, None, [0.1] * 9, [0.5] * 18, [1] * 9, "text"])
def test_the_digest_of_large_matrices_is_that_of_their_lists(last, monkeypatch):
    values, root = np.random.default_rng(1).random((ROWS, 9), np.float32).tolist(), Root.empty()
    root.apply(WriteSet([CreateNodes(IDS, (), {"e": Vector.objects([*values[1:], last])})]))
    expected = digest(root)
    monkeypatch.setitem(digest.__globals__, "_HELD_BYTES_MAX", 0)
    for portion_bytes in (1, 200):
        monkeypatch.setattr("rayft.graph.storage.cells.portions.PORTION_BYTES", portion_bytes)
        assert digest(root) == digest(BlockStore().reopened(root)) == expected
