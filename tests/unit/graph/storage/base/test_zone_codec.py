"""A stored date-time means what its bytes say, whatever rules are installed."""

import struct
from datetime import date

import pytest

from rayft.actors.database.storage.backup_file import check_digest
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.base.zone_codec import Verbatim, old_zone_names, reading_by
from rayft.graph.storage.capture.change_capture import captured, restated_change
from rayft.graph.storage.cells.temporal_cells import decoded_cells, encoded_cells
from rayft.graph.storage.digest import digest
from rayft.graph.storage.entity_changes import NodeValue
from rayft.graph.storage.stored.roots import open_root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.unchanged import are_identical
from rayft.graph.values.temporal.values import offset_seconds, temporal_text
from rayft.graph.values.temporal.vector import OFFSET
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph


def stored(name: str, offset: int | None, days: int = 0) -> bytes:
    """The bytes of 09:00 on a day from 2021-01-15 on."""
    tag = 2 if offset is None else 3
    day = date(2021, 1, 15).toordinal() + days
    head = struct.pack("<BiqBH", 12, day, 9 * 3600 * 10**9, tag, len(name)) + name.encode()
    return head if offset is None else head + struct.pack("<i", offset)


def graph_with(data: bytes) -> Graph:
    graph = Graph("CREATE ()")
    graph.root.apply(WriteSet([NodeValue(0, "at", decode_value(data))]))
    return graph


@pytest.mark.parametrize("name", ["Europe/Berlin", "Mars/Olympus"])
def test_the_stored_offset_holds(name):
    value = decode_value(stored(name, 18_000))
    assert temporal_text(value) == f"2021-01-15T09:00:00+05:00[{name}]"
    assert encode_value(value) == stored(name, 18_000)


@pytest.mark.parametrize("name", ["Europe/Berlin", "Mars/Olympus"])
def test_a_column_keeps_each_offset(name):
    offsets = [3_600, 7_200, 0, -60] * 20
    data = b"".join(stored(name, offset, 5 * row) for row, offset in enumerate(offsets))
    vector, _ = decoded_cells(data, 0, len(offsets))
    assert vector.cells[:, OFFSET].tolist() == list(map(offset_seconds, vector.data)) == offsets
    assert encoded_cells(vector) == data


@pytest.mark.parametrize(
    ("name", "offset"), [("Europe/Berlin", 3_600), ("Mars/Olympus", None), ("UTC", None)]
)
def test_an_old_value_gets_its_offset_if_there_are_rules(name, offset):
    assert encode_value(decode_value(stored(name, None))) == stored(name, offset)


def test_a_change_from_an_old_source_gets_offsets_also_in_its_before_image():
    with reading_by(Verbatim.AS_STORED):
        root = graph_with(stored("Europe/Berlin", None)).root
        write_set = WriteSet([NodeValue(0, "at", decode_value(stored("Asia/Tokyo", None)))])
    write_set.capture = captured(root, write_set, [])
    assert old_zone_names(encode(write_set)) == {"Europe/Berlin", "Asia/Tokyo"}
    record = restated_change(encode(write_set), {})
    assert stored("Europe/Berlin", 3_600) in record
    assert stored("Asia/Tokyo", 32_400) in record


def test_a_backup_verifies_whose_digest_has_the_offsets_of_a_later_pytz():
    store = BlockStore()
    root = open_root(store.write(graph_with(stored("Europe/Berlin", 7_200)).root), store)
    check_digest(root, digest(graph_with(stored("Europe/Berlin", 3_600)).root).hex())
    with pytest.raises(CorruptionError):
        check_digest(root, digest(graph_with(stored("Europe/Berlin", 0)).root).hex())


def test_a_bulk_update_compares_times_whose_offsets_have_seconds():
    old, new = ([decode_value(stored("Europe/Berlin", 3_208, days))] for days in (0, 1))
    assert not are_identical(Vector.from_values([old]), Vector.from_values([new])).any()
