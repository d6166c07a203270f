"""Finds the date-times that releases up to 0.9.0 stored without an offset, and restates them.

To *restate* a value is to write it again, which stores the offset that it has in this process
(``base/zone_codec.py``). The searches for old values read bytes, and may find deleted ones, too.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from neo4j.time import DateTime

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.base.zone_codec import (
    RULELESS,
    UnknownZone,
    ZoneRules,
    installed_rules,
    may_name_zones,
    old_zone_names,
    reading_by,
)
from rayft.graph.storage.capture.change_capture import restated_capture
from rayft.graph.storage.cells.stored_values import ValuePage
from rayft.graph.storage.cells.tagged_cells import OBJECT, TaggedCells
from rayft.graph.storage.index_check import IndexCheck
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import SetNodeProperty, SetRelationshipProperty, WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.temporal.values import zone_name
from rayft.graph.values.temporal.vector import ZONE, TemporalType, TemporalVector
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = [
    "Restatement",
    "check_index",
    "check_zoned_indexes",
    "has_objects",
    "has_old_values",
    "object_pages",
    "restate_by",
    "restated_change",
    "restatement",
]

_STEP_ROWS = 2_048  # drawn: 1..16
# In a heap of embeddings, a page of equally long values of this size or more is not searched.
_EMBEDDING_BYTES_MIN = 256


class Restatement(NamedTuple):
    """A write set that sets some entities' date-times with named zones to what they are."""

    write_set: WriteSet
    next_id: int | None  # None after the last entity
    unknown_zones: set[str]  # values with these zones were left out, because they have no offset


def restatement(root: Root, start: int, *, of_nodes: bool) -> Restatement:
    """Restate the values of the next few nodes or relationships, from the id ``start`` on."""
    write_set = WriteSet(is_checked=True)
    unknown: set[str] = set()
    table = root.node_columns if of_nodes else root.relationship_columns
    if not any(owner.counts[OBJECT] for owner in table.heap_owners()):
        return Restatement(write_set, None, unknown)
    scan = root.scan_nodes if of_nodes else root.scan_relationships
    read = root.node_property if of_nodes else root.relationship_property
    setting = SetNodeProperty if of_nodes else SetRelationshipProperty
    ids, next_id = scan(None, start, _STEP_ROWS)
    for key, rows in root.keys_held(ids, of_nodes=of_nodes) if len(ids) else ():
        if any(owner.counts[OBJECT] for owner in _owners(root, key, of_nodes)):
            holders = ids[np.sort(rows)]
            values = read(holders, key)
            if len(named := _named_rows(values, unknown)):
                write_set.steps.append(setting(holders[named], key, values.take(named)))
    if write_set.steps:  # the old values of a restored image get their offsets by being decoded
        write_set = replace(decode(encode(write_set)), is_checked=True)
    return Restatement(write_set, next_id, unknown)


def _named_rows(values: Vector, unknown: set[str]) -> IntArray:
    """The rows whose offsets come from rules. Zones without rules are added to ``unknown``."""

    def is_restated(zones: list[Any]) -> bool:
        missing = {zone.key for zone in zones if type(zone) is UnknownZone}
        unknown.update(missing)
        return not missing and any(zone_name(zone) not in (None, *RULELESS) for zone in zones)

    if isinstance(values, TemporalVector) and values.type is TemporalType.ZONED_DATETIME:
        by_zone = np.array([is_restated([zone]) for zone in values.zones])
        return np.flatnonzero(by_zone[values.cells[:, ZONE]])
    if values.kind is not Kind.OBJECT or isinstance(values, TemporalVector | FloatLists):
        return np.empty(0, np.int64)
    return np.flatnonzero([is_restated(list(_zones_in(value))) for value in values.to_list()])


def _zones_in(value: Any) -> Iterator[Any]:
    if isinstance(value, DateTime):
        yield value.tzinfo
    elif type(value) in (list, tuple, dict):
        members = value.values() if type(value) is dict else value
        if not {str, int, float}.issuperset(map(type, members)):
            for member in members:
                yield from _zones_in(member)


def restate_by(root: Root, rules: ZoneRules) -> None:
    """Give the old values in the blocks of ``root`` the offsets that ``rules`` have for them."""
    if installed_rules(rules) == rules:
        return
    stored = root.fork()
    for of_nodes in (True, False):
        scan = stored.scan_nodes if of_nodes else stored.scan_relationships
        setting = SetNodeProperty if of_nodes else SetRelationshipProperty
        start: int | None = 0
        while start is not None:
            ids, start = scan(None, start, _STEP_ROWS)
            for key, owner, holders, numbers in _objects(stored, ids, of_nodes):
                with reading_by(rules):
                    meant = owner.heap.peek(numbers)
                pairs = zip(meant, owner.heap.peek(numbers), strict=True)
                rows = np.flatnonzero([encode_value(a) != encode_value(b) for a, b in pairs])
                if len(rows):
                    step = setting(holders[rows], key, Vector.from_values(meant[rows].tolist()))
                    root.apply(WriteSet([step], is_checked=True))


def _objects(
    root: Root, ids: IntArray, of_nodes: bool
) -> Iterator[tuple[str, TaggedCells, IntArray, IntArray]]:
    """Yield each key with the owner of its heap, and its objects' entities and heap numbers."""
    if not len(ids):
        return
    table = root.node_columns if of_nodes else root.relationship_columns
    slots = table.packing.slots(ids)
    for key, column in table.arrays.items():
        if column.counts[OBJECT]:
            tags, cells = column.gather(slots)
            yield root.key_names.names[key], column, ids[tags == OBJECT], cells[tags == OBJECT]
    for rows, keys, tags, cells in table.sparse.rows(slots):
        for key in distinct(keys[tags == OBJECT]).tolist():
            chosen = (keys == key) & (tags == OBJECT)
            yield root.key_names.names[key], table.sparse, ids[rows[chosen]], cells[chosen]


def restated_change(record: bytes, rules: ZoneRules) -> bytes:
    """Restate a transaction of a change log by ``rules``, or else by the installed rules."""
    if not old_zone_names(record):
        return record
    with reading_by(rules):
        write_set = decode(record)
        return encode(replace(write_set, capture=restated_capture(write_set.capture)))


# searching


def _owners(root: Root, key: str, of_nodes: bool) -> list[TaggedCells]:
    """The cells whose heaps may have values of ``key``."""
    table = root.node_columns if of_nodes else root.relationship_columns
    if (number := root.key_id(key)) is None:
        return []
    dense: list[TaggedCells] = [table.arrays[number]] if number in table.arrays else []
    return [*dense, table.sparse] if table.sparse.total(number) else dense


def _all_owners(root: Root) -> list[TaggedCells]:
    return root.node_columns.heap_owners() + root.relationship_columns.heap_owners()


def _pages(owners: Iterable[TaggedCells]) -> Iterator[ValuePage]:
    for owner in owners:
        for page in owner.heap.parts()[0] if owner.counts[OBJECT] else ():
            width, rest = divmod(page.size - 5 * page.count - 4, page.count)
            is_even = page.count > 1 and not rest and not width % 4
            if not (owner.heap.packs and is_even and width >= _EMBEDDING_BYTES_MIN):
                yield page


def has_objects(root: Root) -> bool:
    """Whether any property is something other than a boolean, a number or a string."""
    return any(owner.counts[OBJECT] for owner in _all_owners(root))


def object_pages(root: Root) -> Iterator[ValuePage]:
    """Yield the stored pages in which a date-time may lie."""
    return _pages(_all_owners(root))


def has_old_values(root: Root) -> bool:
    """Whether the blocks of ``root`` may hold old values. Raises ``CorruptionError``."""
    return any(old_zone_names(page.block.read()) for page in object_pages(root))


def check_zoned_indexes(root: Root) -> None:
    """Check the indexes on stored date-times, whose keys may come from other rules.

    A wrong index is built again before its next use. Raises ``CorruptionError``.
    """
    for index in root.schema.ordered:
        info = index.info
        owners = [one for key in info.top_keys for one in _owners(root, key, info.entity == NODE)]
        if any(may_name_zones(page.block.read()) for page in _pages(owners)):
            check_index(root, info.name)


def check_index(root: Root, name: str) -> None:
    """Compare a whole range index with the graph, and note its duplicates."""
    check = IndexCheck(name)
    while not check.is_done:
        check.step(root)
