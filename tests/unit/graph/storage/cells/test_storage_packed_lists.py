"""Lists of floats take 4 or 8 bytes a number, and nobody who reads them notices."""

from array import array

import numpy as np

from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector

NARROW = [0.5, -0.0, 1.0, float("inf"), 3.0, 4.0, 5.0, 6.0]
WIDE = [0.1, *NARROW, float("nan"), 1e300]
VALUES = [NARROW, WIDE, [1.0, 2.0], [1] * 9, ["a"] * 9, "text", None, 7]


def test_values_come_back_as_they_were() -> None:
    root, writes = Root.empty(), WriteSet()
    writes.create_nodes(range(len(VALUES)), ("A",), {"e": Vector.objects(list(VALUES))})
    root.apply(writes)
    column = root.node_columns[0]
    kept = column.stored(np.arange(len(VALUES)))
    assert [type(value) is array for value in kept] == [True, True, *[False] * 6]
    assert (kept[0].itemsize, kept[1].itemsize) == (4, 8)
    restored = read_snapshot(write_snapshot(root))
    assert digest(restored) == digest(root)
    for read in (root, restored):
        ids = np.arange(len(VALUES))
        ones = [read.node_property(ids[row : row + 1], "e").to_list()[0] for row in ids.tolist()]
        several = read.node_property(ids, "e").to_list()
        assert repr(several) == repr(ones) == repr(VALUES)
        assert repr(read.node_properties(1)["e"]) == repr(WIDE)


def test_their_bytes_are_those_of_lists() -> None:
    assert encode_value(array("f", NARROW)) == encode_value(NARROW)
    assert encode_value(array("d", WIDE)) == encode_value(WIDE)
