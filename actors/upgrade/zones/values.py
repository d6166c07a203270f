"""Finds the date-times that releases up to 0.9.0 stored without an offset, and restates them.

Such an *old value* has a local time and a zone's name, such as 2024-06-01T12:00 Europe/Berlin. Its
UTC offset comes from the *rules*, the time zone files, which may differ between servers. To
*restate* a value is to write it again, which stores the offset that it has in this process
(``zone_codec.py``). The module has three groups of functions:

* ``restatement`` builds the write sets that the leader logs (``leader.py``).
* ``restate_by`` corrects a graph in memory, on a server whose installed rules are not the leader's.
* The searches (``has_old_values`` and the like) tell whether a graph is concerned at all. They read
  bytes, and may find deleted values, too.

A *root* is one version of a graph. A property's *cell* holds a number or a Boolean itself. For a
date-time or a list, it has the tag ``OBJECT``, and the value's number in a *heap*, whose older
values are stored in *pages*. An *owner* is a set of cells with its heap. A *doubted* index may have
keys from other rules, and is checked at its next use.
"""

import zlib
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cached_property
from operator import is_not
from typing import Any, NamedTuple

import numpy as np
import pytz  # type: ignore[import-untyped]
from msgspec import msgpack, structs

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.value_codec import read_value, write_value
from rayft.graph.storage.base.zone_codec import (
    RULELESS,
    PresumedZone,
    UnknownZone,
    Verbatim,
    ZoneRules,
    installed_rules,
    may_name_zones,
    old_zone_names,
    reading_by,
    zone_by,
)
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import ValuePage
from rayft.graph.storage.cells.tagged_cells import OBJECT, TaggedCells
from rayft.graph.storage.cells.temporal_cells import uncached_cells
from rayft.graph.storage.index.range_building import doubt_steps
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES, Doubt
from rayft.graph.storage.index_check import IndexCheck
from rayft.graph.storage.schema import NODE, Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Backlog, Trigger, Triggers
from rayft.graph.storage.write_set import SetNodeProperty, SetRelationshipProperty, WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values.driver_types import DateTime
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.temporal.values import time_of_ticks, zone_name
from rayft.graph.values.temporal.vector import OFFSET, ZONE, TemporalType, TemporalVector
from rayft.graph.values.vector import IntArray, Kind, Vector

_STEP_ROWS = 2_048  # tuning only; tests vary it from 1 to 16
# In a heap of embeddings, a page of equally long values of this size or more is not searched.
_EMBEDDING_BYTES_MIN = 256
_TIMELESS = frozenset((str, int, float))  # the types of list members that have no date-time in them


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
    if len(ids):
        for key, rows in root.keys_held(ids, of_nodes=of_nodes):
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
        if not _TIMELESS.issuperset(map(type, members)):
            for member in members:
                yield from _zones_in(member)


class FixedRules:
    """The rules by which a graph's old values are read, whatever rules are installed."""

    def __init__(self, rules: ZoneRules) -> None:
        self.rules = rules

    @staticmethod
    def installed() -> FixedRules:
        return FixedRules(installed_rules(pytz.all_timezones))

    @staticmethod
    def unpack(data: bytes) -> FixedRules:
        """The inverse of ``packed``."""
        files = msgpack.decode(zlib.decompress(data), type=list[tuple[bytes, list[str]]])
        return FixedRules({name: file for file, names in files for name in names})

    @cached_property
    def packed(self) -> bytes:
        """The rules in a compact form: about 100 kB for all zones."""
        names: dict[bytes, list[str]] = {}
        for name, file in self.rules.items():
            names.setdefault(file, []).append(name)
        return zlib.compress(msgpack.encode(list(names.items())))

    @cached_property
    def differing(self) -> ZoneRules:
        """Those of the rules that are not the installed ones."""
        installed = installed_rules(self.rules)
        return {name: file for name, file in self.rules.items() if installed.get(name) != file}


def restate_by(root: Root, rules: ZoneRules) -> None:
    """Give the old values of ``root`` in the zones of ``rules`` the offsets that these have.

    The indexes keep their keys, which are probably from these very rules, and are doubted. The cost
    is high, so pass only rules that are not installed.
    """
    if not rules:
        return
    root.changes = root.changes.with_zone_rules(rules)
    stored = root.fork()
    keys = set()
    # Without a schema, the writes leave the indexes alone.
    root.schema = Schema()
    try:
        for step in _restating_steps(stored, rules):
            root.apply(WriteSet([step], is_checked=True))
            keys.add(step.key)
    finally:
        root.schema = stored.schema
    names = [one.info.name for one in root.schema.ordered if keys.intersection(one.info.top_keys)]
    root.ranges = {**root.ranges, **{name: root.ranges[name].doubted(Doubt()) for name in names}}


def _restating_steps(
    root: Root, rules: ZoneRules
) -> Iterator[SetNodeProperty | SetRelationshipProperty]:
    """Yield the writes that correct the values whose offsets differ by ``rules``."""
    for of_nodes in (True, False):
        table = root.node_columns if of_nodes else root.relationship_columns
        suspect_heaps = {
            id(one.heap) for one in table.heap_owners() if _may_have_old_values(one, rules)
        }
        scan = root.scan_nodes if of_nodes else root.scan_relationships
        setting = SetNodeProperty if of_nodes else SetRelationshipProperty
        start = 0 if suspect_heaps else None
        while start is not None:
            ids, start = scan(None, start, _STEP_ROWS)
            for key, owner, holders, numbers in _objects(root, ids, of_nodes):
                if len(numbers) and id(owner.heap) in suspect_heaps:
                    rows, values = _misread_values(owner.heap, numbers, rules)
                    if len(rows):
                        yield setting(holders[rows], key, values)


def _may_have_old_values(owner: TaggedCells, rules: ZoneRules) -> bool:
    """Whether a heap may have old values in the zones of ``rules``."""
    if not owner.counts[OBJECT]:
        return False
    _, first_in_memory, _ = owner.heap.parts()
    if owner.heap.count > max(first_in_memory, 1):  # some of its values are in no page
        return True
    return any(old_zone_names(page.block.read()) & rules.keys() for page in _pages([owner]))


def _misread_values(heap: Heap, numbers: IntArray, rules: ZoneRules) -> tuple[IntArray, Vector]:
    """Find the values that may have other offsets by ``rules``. Returns their rows and them."""
    _, first_in_memory, _ = heap.parts()
    # If all values are stored date-times, decode them in bulk by both rules, and compare.
    if numbers.max() < first_in_memory and (read := uncached_cells(heap, numbers)) is not None:
        with reading_by(rules):
            meant = uncached_cells(heap, numbers)
        assert meant is not None
        rows = np.flatnonzero(meant.cells[:, OFFSET] != read.cells[:, OFFSET])
        return rows, meant.take(rows)
    with reading_by(Verbatim.AS_STORED):
        values = heap.peek(numbers).tolist()
    restated = [_by_rules(value, rules) for value in values]
    rows = np.flatnonzero(list(map(is_not, restated, values)))
    return rows, Vector.from_values([restated[row] for row in rows.tolist()])


def _by_rules(value: Any, rules: ZoneRules) -> Any:
    """Correct the presumed offsets in a value. Returns the same object if it has none."""
    if isinstance(value, DateTime):
        zone = value.tzinfo
        if not isinstance(zone, PresumedZone) or zone.key not in rules:
            return value
        ticks = value.time().ticks
        meant = zone_by(rules, zone.key, value.to_ordinal(), ticks)
        return DateTime.combine(value.date(), time_of_ticks(ticks, meant))
    if type(value) not in (list, dict):
        return value
    members = value.values() if type(value) is dict else value
    if _TIMELESS.issuperset(map(type, members)):
        return value
    restated = [_by_rules(member, rules) for member in members]
    if not any(map(is_not, restated, members)):
        return value
    return dict(zip(value, restated, strict=True)) if type(value) is dict else restated


def _objects(
    root: Root, ids: IntArray, of_nodes: bool
) -> Iterator[tuple[str, TaggedCells, IntArray, IntArray]]:
    """Yield each key with the owner of its heap, and its objects' entities and heap numbers."""
    if not len(ids):
        return
    table = root.node_columns if of_nodes else root.relationship_columns
    slots = table.packing.slots(ids)
    # A property's cells are in an array of their own, or among the sparse cells of the table.
    for key, column in table.arrays.items():
        if column.counts[OBJECT]:
            tags, cells = column.gather(slots)
            yield root.key_names.names[key], column, ids[tags == OBJECT], cells[tags == OBJECT]
    for rows, keys, tags, cells in table.sparse.rows(slots):
        for key in distinct(keys[tags == OBJECT]).tolist():
            chosen = (keys == key) & (tags == OBJECT)
            yield root.key_names.names[key], table.sparse, ids[rows[chosen]], cells[chosen]


def restated_triggers(triggers: Triggers, rules: ZoneRules) -> Triggers:
    """Restate the parameters and the waiting runs of triggers. Only ``rules`` decide the result."""
    return Triggers({name: _restated_trigger(one, rules) for name, one in triggers.by_name.items()})


def _restated_trigger(trigger: Trigger, rules: ZoneRules) -> Trigger:
    backlog = Backlog()
    for page in trigger.backlog.pages:
        for firing in page:
            events = restated_values(firing.events, rules)
            backlog = backlog.with_last(structs.replace(firing, events=events))
    if backlog.size_bytes == trigger.backlog.size_bytes:  # an offset would have added bytes
        backlog = trigger.backlog
    parameters = tuple(restated_values(data, rules) for data in trigger.definition.parameters)
    definition = structs.replace(trigger.definition, parameters=parameters)
    return structs.replace(trigger, definition=definition, backlog=backlog)


def restated_values(data: bytes, rules: ZoneRules) -> bytes:
    """Restate encoded values that lie end to end."""
    if not old_zone_names(data):
        return data
    out = bytearray()
    start = 0
    with reading_by(Verbatim.AS_STORED):
        while start < len(data):
            value, end = read_value(data, start)
            if (restated := _by_rules(value, rules)) is value:
                out += data[start:end]
            else:
                write_value(out, restated)
            start = end
    return bytes(out)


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
    """Yield the stored pages of these cells' heaps, except for those that hold embeddings."""
    for owner in owners:
        if owner.counts[OBJECT]:
            for page in owner.heap.parts()[0]:
                # Guess from the page's size whether it has only equally long lists of 4-byte
                # floats.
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


def _zoned_indexes(root: Root) -> Iterator[str]:
    """The indexes on stored date-times, whose keys may come from other rules."""
    for index in root.schema.ordered:
        info = index.info
        owners = [one for key in info.top_keys for one in _owners(root, key, info.entity == NODE)]
        is_empty = root.ranges[info.name] is NO_ENTRIES
        if not is_empty and any(may_name_zones(page.block.read()) for page in _pages(owners)):
            yield info.name


def doubt_indexes(root: Root) -> None:
    """Have the indexes on stored date-times checked at their next use, here or in a related root.

    Raises ``CorruptionError``.
    """
    for name in _zoned_indexes(root):
        root.ranges[name].lineage.doubt = Doubt()


def correct_past(
    own: ZoneRules, fixed: FixedRules | None, doubts: dict[str, Doubt] | None, root: Root
) -> ZoneRules:
    """Correct an old past state, and return those of its rules that are not the installed ones.

    Equal roots share ``doubts``, and so the checks of their indexes. A root without them was built
    from a corrected one.
    """
    differing = fixed.differing if fixed else {}
    rules = {name: file for name, file in differing.items() if name not in own}
    rules |= FixedRules(own).differing
    if doubts is not None:
        restate_by(root, rules)
        doubted = [name for name, one in root.ranges.items() if one.lineage.doubt is not None]
        for name in {*doubted, *_zoned_indexes(root)}:
            entries = root.ranges[name].doubted(doubts.setdefault(name, Doubt()))
            root.ranges = {**root.ranges, name: entries}
    return rules


def check_zoned_indexes(root: Root) -> None:
    """Check the indexes on old date-times now, so that no write has to wait for that."""
    if has_old_values(root):
        doubt_indexes(root)
        for name in list(root.ranges):
            root.exact_entries(name)


def settling_steps(root: Root) -> Iterator[None]:
    """Check the doubted indexes of an unchanging root in short steps."""
    for index in root.schema.ordered:
        yield from doubt_steps(root, index, root.ranges[index.info.name])


def check_index(root: Root, name: str) -> None:
    """Compare a whole range index with the graph, and note its duplicates."""
    check = IndexCheck(name)
    while not check.is_done:
        check.step(root)
