"""Stores and reads the adjacency lists of all nodes, for one direction and all types.

A graph has two ``Adjacency`` objects, one for outgoing and one for incoming relationships, which
``topology.py`` keeps in step. They answer ``MATCH (a)-[r:KNOWS]->(b)`` for given nodes ``a``:
``selected`` does so for one node, and ``expand`` for many.

There are three read paths, which return the same entries in the same order: by row, type and
relationship. A few nodes are read in plain Python. Many nodes are read from the runs of their
groups (``gather.py``). Frequently read types are served from a flat copy (``flat.py``).

A flat copy is made when the reads without it have cost as much as making it would. So the total is
at most about twice what the best possible timing would cost.

Terms in this file:

* A *group* has the lists of 4,096 nodes (``groups.py``). A node's *slot* is its storage position,
  which is usually its id (``cells/packing.py``). ``slot >> CHUNK_BITS`` is its group, and ``local``
  is its offset in that group.
* An *entry* is (key, relationship, neighbour), with the key ``local << TYPE_BITS | type``.
* A group has a few sorted *runs* of entries, in which a node's entries lie from ``offsets[local]``
  to before ``offsets[local + 1]``. Its newest entries are in the dictionary ``latest``.
* A *dead* entry is that of a deleted relationship. It stays in its run, and the group sets the
  node's bit in ``nodes_with_dead``.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import pairwise

import numpy as np

from rayft.graph.storage.adjacency.buffer import BufferedGroups
from rayft.graph.storage.adjacency.flat import FlatAdjacency, GroupsCopy, flat_copy
from rayft.graph.storage.adjacency.gather import EntryRanges
from rayft.graph.storage.adjacency.groups import COUNTED_AT_ONCE, AdjacencyGroup, node_bits
from rayft.graph.storage.adjacency.runs import (
    ANY_TYPE,
    ENTRY_BYTES,
    NO_EDGES,
    SEARCHED_TYPES_MAX,
    TYPE_BITS,
    TYPE_CLASSES,
    TYPE_MASK,
    AdjacencyRun,
    Edges,
    Selection,
    concatenated,
    taken,
)
from rayft.graph.storage.base.chunk_map import ChunkMap, forked_chunks
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import Epoch, is_scattered, sorted_by_chunk, split_by_chunk
from rayft.graph.storage.cells.packing import NO_PACKS
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.cells.relocation import Relocation
from rayft.graph.values.arrays import pieces as row_batches
from rayft.graph.values.vector import BoolArray, IntArray

Incident = tuple[Sequence[int], Sequence[int]]  # of one node: relationship ids, neighbour ids

# A group that gets at most ``_FEW_ENTRIES`` new entries adds them one by one, so its older entries
# stay shared. Batches of ``_BULK_ENTRIES`` or more never do that: it is too slow when they are
# spread over the groups of a large graph.
_FEW_ENTRIES = 6  # tuning only; tests vary it from 0 to 4
_BULK_ENTRIES = 512  # tuning only; tests vary it from 4 to 16
# A bulk batch goes to the write buffer if it touches at least ``_BUFFERED_GROUPS_MIN`` groups, and
# averages fewer than ``_BUFFERED_ENTRIES_MAX`` entries per group.
_BUFFERED_GROUPS_MIN = 64  # tuning only; tests vary it from 1 to 4
_BUFFERED_ENTRIES_MAX = 256
# If a node has more entries than this in a run, reads return memory views instead of copying them
# into lists, because the caller may stop early.
LISTED_MAX = 256  # tuning only; tests vary it from 0 to 4
# The *slow read cost* is the work that a flat copy would have saved. Its unit is the time that an
# expansion spends on one run. These constants give the work that equals one unit: nodes read one by
# one, nodes read from runs, and entries copied.
_NODES_PER_RUN = 6
_ROWS_PER_RUN = 64
_ENTRIES_PER_RUN = 1_024  # tuning only; tests vary it from 1 to 16
# Up to this many nodes, reading one by one is faster, whichever groups they are in.
_FEW_NODES = 16  # tuning only; tests vary it from 1 to 4
# The maximum number of flat copies per adjacency. Each write visits them all.
_COPIES_MAX = 16  # tuning only; tests vary it from 1 to 4
_COSTED_SELECTIONS_MAX = 1_024  # tuning only; tests vary it from 1 to 4
# An adjacency within both limits takes a few MiB, so reading all of it is cheap.
_SMALL_GROUPS_MAX = 128  # tuning only; tests vary it from 0 to 4
_SMALL_ENTRIES_MAX = 1 << 18
_NOT_INCIDENT: Incident = ((), ())


class Adjacency:
    """The adjacency lists of one direction. Each group of nodes is copied on write.

    ``table`` is the calling root's relationship table, which a write must have updated first.
    Methods take the ids of nodes. The groups are laid out by their slots under ``packing``.
    """

    __slots__ = ("__weakref__", "_copies", "_slow_read_costs", "epoch", "groups", "packing")

    def __init__(self, epoch: Epoch) -> None:
        self.epoch = epoch
        self.packing = NO_PACKS
        # This may also be a lazily loaded mapping from ``stored/chunk_directories.py``.
        self.groups: dict[int, AdjacencyGroup] | ChunkMap[AdjacencyGroup] | BufferedGroups = {}
        # Maps a selection of types to (flat copy, whether it is up to date for this adjacency). An
        # up-to-date copy has stale marks only from other forks, and they can be ignored.
        self._copies: dict[Selection, tuple[GroupsCopy, bool]] = {}
        # For each selection of types, the read work that a flat copy would have saved. All forks
        # share these counters.
        self._slow_read_costs: dict[Selection, int] = {}

    def copy(self, epoch: Epoch) -> Adjacency:
        twin = Adjacency.__new__(Adjacency)
        twin.epoch, groups = epoch, self.groups
        twin.groups = groups.fork() if type(groups) is BufferedGroups else forked_chunks(groups)
        twin._copies = self._copies.copy()
        twin._slow_read_costs = self._slow_read_costs
        twin.packing = self.packing
        return twin

    # writes, by the root that owns this epoch

    def _writable_group(self, number: int) -> AdjacencyGroup:
        """Return the group ``number`` for writing, creating or copying it if need be."""
        group = self.groups.get(number)
        if group is None:
            assert number >= 0, "a node gets a slot before its relationships"
            group = self.groups[number] = AdjacencyGroup(self.epoch)
        elif group.epoch is not self.epoch:
            group = self.groups[number] = group.copy(self.epoch)
        return group

    def _mark_stale_in_copies(self, nodes: IntArray | int, type_ids: IntArray | int) -> None:
        """Mark ``nodes`` as stale in the flat copies that cover any of ``type_ids``."""
        written_types = {type_ids} if isinstance(type_ids, int) else set(type_ids.tolist())
        for types, (copy, _) in self._copies.items():
            if (types is None or not written_types.isdisjoint(types)) and copy.lists:
                copy.mark(nodes)
                self._copies[types] = copy, False

    def add_one(
        self, table: RelationshipTable, type_id: int, node: int, relationship: int, neighbour: int
    ) -> None:
        """Add one relationship to the adjacency list of ``node``. ``type_id`` is its type id."""
        if self._copies:
            self._mark_stale_in_copies(node, type_id)
        if node < self.packing.stop:
            node = self.packing.slot(node)
        entry = (node & CHUNK_MASK) << TYPE_BITS | type_id, relationship, neighbour
        self._writable_group(node >> CHUNK_BITS).append_one(entry, table)

    def add(self, table: RelationshipTable, type_ids: IntArray | int, edges: Edges) -> None:
        """Add ``edges``, given as (nodes, relationships, neighbours), with their ``type_ids``."""
        nodes, relationships, neighbours = edges
        if self._copies:
            self._mark_stale_in_copies(nodes, type_ids)
        nodes = self.packing.slots(nodes)
        order, groups, cuts = sorted_by_chunk(nodes)
        entries = np.column_stack(
            ((nodes & CHUNK_MASK) << TYPE_BITS | type_ids, relationships, neighbours)
        )
        if order is not None:
            entries = entries.take(order, axis=0)
        # ``single_entries_max`` is 0 for a bulk batch, which never adds entries one by one.
        single_entries_max = _FEW_ENTRIES if len(nodes) < _BULK_ENTRIES else 0
        data = entries.tobytes()
        # Buffer a bulk batch that touches many groups, and has few entries for each of them.
        if (
            not single_entries_max
            and _BUFFERED_GROUPS_MIN <= len(groups) > len(nodes) // _BUFFERED_ENTRIES_MAX
        ):
            ends = pairwise([ENTRY_BYTES * cut for cut in cuts])
            parts = [data[start:stop] for start, stop in ends]
            self._add_to_buffer(dict(zip(groups, parts, strict=True)), len(data))
            return
        for group, (start, stop) in zip(
            map(self._writable_group, groups), pairwise(cuts), strict=True
        ):
            if stop - start > single_entries_max:
                group.append(data[ENTRY_BYTES * start : ENTRY_BYTES * stop], table)
                continue
            for entry in map(tuple, entries[start:stop].tolist()):
                group.append_one(entry, table)

    def revive(self, type_ids: IntArray | int, nodes: IntArray, ids: IntArray) -> BoolArray:
        """Let new relationships take their dead entries again, and return which had one.

        A revert or a merge can bring a deleted relationship back with its old id. ``type_ids`` are
        the type ids of the relationships ``ids``, and ``nodes`` their ends on this side.
        """
        had_entry = np.zeros(len(ids), dtype=np.bool_)
        slots = self.packing.slots(nodes)
        keys = (slots & CHUNK_MASK) << TYPE_BITS | type_ids
        groups = self.unbuffered()[0]  # a buffered entry is never dead
        for number, rows, _, _ in split_by_chunk(slots):
            group = groups.get(number)
            local = slots[rows] & CHUNK_MASK
            if group is not None and group.dead and group.nodes_with_dead & node_bits(local):
                had_entry[rows] = self._writable_group(number).revive(keys[rows], ids[rows])
        if self._copies and had_entry.any():
            self._mark_stale_in_copies(nodes[had_entry], type_ids)
        return had_entry

    def has_dead(self, type_id: int, node: int, relationship: int) -> bool:
        """Whether the list of ``node`` has a dead entry for a new relationship of a type id."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.unbuffered()[0].get(slot >> CHUNK_BITS)
        local = slot & CHUNK_MASK
        if group is None or not group.nodes_with_dead >> local & 1:
            return False
        key = local << TYPE_BITS | type_id
        for run in group.runs:
            offsets, keys, relationships, _, only_type = run.views or run.read()
            low = offsets[local]
            high = offsets[local + 1]
            if only_type == ANY_TYPE:
                low = bisect_left(keys, key, low, high)
                high = bisect_right(keys, key, low, high)
            place = bisect_left(relationships, relationship, low, high)
            if place < high and relationships[place] == relationship:
                return True
        latest = (group.latest or group.decode()).get(local, ()) if group.latest_count else ()
        return any(entry[1] == relationship for entry in latest)

    def _add_to_buffer(self, parts: dict[int, bytes], size_bytes: int) -> None:
        """Add a batch to the write buffer, and merge the buffer into the groups if it is full."""
        buffered = self.groups
        if not isinstance(buffered, BufferedGroups):
            buffered = BufferedGroups(buffered.copy())
        buffered.add(parts, size_bytes)
        self.groups = buffered.copy() if buffered.is_full else buffered

    def remove(self, table: RelationshipTable, type_ids: IntArray, nodes: IntArray) -> None:
        """Record one deleted relationship for each element of ``nodes``, which may repeat."""
        if self._copies:
            self._mark_stale_in_copies(nodes, type_ids)
        nodes = self.packing.slots(nodes)
        for number, _, local, count in split_by_chunk(nodes):
            self._count_deleted(table, number, count, node_bits(local))

    def remove_one(self, table: RelationshipTable, type_id: int, node: int) -> None:
        """Record the deletion of one relationship of ``node``. ``type_id`` is its type id."""
        if self._copies:
            self._mark_stale_in_copies(node, type_id)
        if node < self.packing.stop:
            node = self.packing.slot(node)
        self._count_deleted(table, node >> CHUNK_BITS, 1, 1 << (node & CHUNK_MASK))

    def _count_deleted(self, table: RelationshipTable, number: int, count: int, nodes: int) -> None:
        """Record ``count`` dead entries in the group ``number``. ``nodes`` is a bit set."""
        group = self._writable_group(number)
        group.count_deleted(count, nodes, table)
        if not group.size:
            del self.groups[number]
            if not self.groups:
                self._copies = {}

    def relocate(self, relocation: Relocation, table: RelationshipTable) -> None:
        """Move the lists of nodes to their new slots, without the dead entries."""
        self._copies = {}  # flat copies would keep the old packs and their files alive
        if not (numbers := relocation.within(sorted(self.groups))):
            return
        parts = [self.groups.pop(number).entries(None, table) for number in numbers]
        offsets = [part[0].astype(np.int64) >> TYPE_BITS for part in parts]
        slots = relocation.new_slots(numbers, offsets)
        keys, relationships, neighbours = concatenated(parts)
        entries = (slots & CHUNK_MASK) << TYPE_BITS | keys & TYPE_MASK, relationships, neighbours
        if len(slots):
            for number, rows, _, _ in split_by_chunk(slots):
                self.groups[number] = AdjacencyGroup(
                    self.epoch, (AdjacencyRun.of(taken(entries, rows)),)
                )

    # reads of one node, as sequences of Python integers that the caller must not change

    def of_type(self, table: RelationshipTable, type_id: int, node: int) -> Incident:
        """The relationships of one type that a node has, and the neighbours at their other ends.

        ``type_id`` is the type id. The result is ordered by relationship id.
        """
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups.get(slot >> CHUNK_BITS)
        if group is None:
            return _NOT_INCIDENT
        local = slot & CHUNK_MASK
        # Each run has a small filter of its types, which lets most other runs be skipped unread.
        type_bit = 1 << type_id % TYPE_CLASSES
        incident = _NOT_INCIDENT
        for run in group.runs:
            if not run.type_bits & type_bit:
                continue
            offsets, keys, relationships, neighbours, only_type = run.views or run.read()
            low = offsets[local]
            high = offsets[local + 1]
            if low == high:
                continue
            if only_type != type_id:
                if only_type != ANY_TYPE:
                    continue
                # The run has several types. Narrow the node's range to the entries with this key.
                key = local << TYPE_BITS | type_id
                if keys[low] != key:
                    low = bisect_left(keys, key, low, high - 1)
                    if keys[low] != key:
                        continue
                if keys[high - 1] != key:
                    high = bisect_right(keys, key, low + 1, high - 1)
            if high - low > LISTED_MAX:
                return self._list_as_views(table, (type_id,), node)
            of_run = relationships[low:high], neighbours[low:high].tolist()
            incident = (
                of_run if incident is _NOT_INCIDENT else _merge_by_relationship(incident, of_run)
            )
        if group.latest_count and local in (latest := group.latest or group.decode()):
            for key, relationship, neighbour in latest[local]:
                if key & TYPE_MASK == type_id:
                    incident = _merge_by_relationship(incident, ((relationship,), (neighbour,)))
        # Drop the deleted relationships. With one type, their ids serve as the sort keys.
        if group.dead and group.nodes_with_dead >> local & 1:
            return _sorted_live(incident[0], *incident, table)
        return incident

    def _of_any_type(self, table: RelationshipTable, node: int) -> Incident:
        """Return all relationships and neighbours of a node, ordered by type and id."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups.get(slot >> CHUNK_BITS)
        if group is None:
            return _NOT_INCIDENT
        local = slot & CHUNK_MASK
        keys: list[int] = []
        relationships: list[int] = []
        neighbours: list[int] = []
        # Append the node's entries from each run, and then its latest ones. They need a sort only
        # if some part starts below the end of the part before it.
        is_ordered = True
        for run in group.runs:
            offsets, run_keys, run_relationships, run_neighbours, only_type = (
                run.views or run.read()
            )
            low = offsets[local]
            high = offsets[local + 1]
            if high - low > LISTED_MAX:
                return self._list_as_views(table, None, node)
            if low < high:
                # A run of one type may store no keys, so they are computed.
                if only_type == ANY_TYPE:
                    new_keys = run_keys[low:high].tolist()
                else:
                    new_keys = [local << TYPE_BITS | only_type] * (high - low)
                if keys and (keys[-1], relationships[-1]) > (new_keys[0], run_relationships[low]):
                    is_ordered = False
                keys += new_keys
                relationships += run_relationships[low:high].tolist()
                neighbours += run_neighbours[low:high].tolist()
        if group.latest_count and local in (latest := group.latest or group.decode()):
            for key, relationship, neighbour in latest[local]:
                if keys and (keys[-1], relationships[-1]) > (key, relationship):
                    is_ordered = False
                keys.append(key)
                relationships.append(relationship)
                neighbours.append(neighbour)
        if group.dead and group.nodes_with_dead >> local & 1:
            return _sorted_live(keys, relationships, neighbours, table)
        return (
            (relationships, neighbours)
            if is_ordered
            else _sorted_live(keys, relationships, neighbours)
        )

    def _list_as_views(self, table: RelationshipTable, types: Selection, node: int) -> Incident:
        """Return a node's list as memory views, which spares a long list the Python integers."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups.get(slot >> CHUNK_BITS)
        if group is None:
            return _NOT_INCIDENT
        relationships, neighbours = group.list_of(slot & CHUNK_MASK, types, table)
        return relationships.data, neighbours.data

    def selected(self, table: RelationshipTable, types: Selection, node: int) -> Incident:
        """Return a node's relationships and neighbours for ``types`` (None: all types)."""
        if types is None:
            return self._of_any_type(table, node)
        if len(types) == 1:
            return self.of_type(table, types[0], node)
        if len(types) > SEARCHED_TYPES_MAX:
            return self._list_as_views(table, types, node)
        relationships: list[int] = []
        neighbours: list[int] = []
        for type_id in types:
            of_type, ends = self.of_type(table, type_id, node)
            if len(of_type) > LISTED_MAX:
                return self._list_as_views(table, types, node)
            relationships += of_type
            neighbours += ends
        return relationships, neighbours

    def degree(self, table: RelationshipTable, types: Selection, node: int) -> int:
        """The number of a node's relationships of ``types`` in this direction."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups.get(slot >> CHUNK_BITS)
        if group is not None and group.dead and group.nodes_with_dead >> (slot & CHUNK_MASK) & 1:
            if group.size > COUNTED_AT_ONCE and self.entry_count(types, node) > COUNTED_AT_ONCE:
                return group.count_of(slot & CHUNK_MASK, types, table)
            return len(self.selected(table, types, node)[0])
        return self.entry_count(types, node)

    def loop_count(self, table: RelationshipTable, types: Selection, node: int) -> int:
        """The number of self-loops of a node that has relationships of ``types``."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups[slot >> CHUNK_BITS]
        if group.size > COUNTED_AT_ONCE and self.entry_count(types, node) > COUNTED_AT_ONCE:
            return group.count_of(slot & CHUNK_MASK, types, table, node)
        ends = self.selected(table, types, node)[1]
        if type(ends) is list:
            return ends.count(node)
        return int(np.count_nonzero(np.asarray(ends) == node))

    def entry_count(self, types: Selection, node: int) -> int:
        """An upper bound of a node's degree, which may still count deleted relationships."""
        slot = self.packing.slot(node) if node < self.packing.stop else node
        group = self.groups.get(slot >> CHUNK_BITS)
        if group is None:
            return 0
        local = slot & CHUNK_MASK
        total = 0
        lowest_key = local << TYPE_BITS
        for run in group.runs:
            offsets, keys, _, _, only_type = run.views or run.read()
            low = offsets[local]
            high = offsets[local + 1]
            if types is None or low == high or only_type in types:
                total += high - low
                continue
            if only_type == ANY_TYPE:
                for type_id in types:
                    start = bisect_left(keys, lowest_key + type_id, low, high)
                    total += bisect_left(keys, lowest_key + type_id + 1, start, high) - start
        if group.latest_count:
            for key, _, _ in (group.latest or group.decode()).get(local, ()):
                total += types is None or key - lowest_key in types
        return total

    # Bulk reads. ``count`` is the total number of relationships of ``types`` in the graph.

    def flat(self, types: Selection) -> FlatAdjacency | None:
        """The flat copy of some types; None if there is none, or it is outdated."""
        if (cached := self._copies.get(types)) is None:
            return None
        copy, is_up_to_date = cached
        return copy.lists if is_up_to_date else None

    def _usable_flat_copy(
        self, types: Selection, ids: IntArray
    ) -> tuple[FlatAdjacency | None, IntArray | None]:
        """Return a flat copy worth using for ``ids``, if any, and the rows where it is stale."""
        if (cached := self._copies.get(types)) is None:
            return None, None
        copy, is_up_to_date = cached
        if (lists := copy.lists) is None:
            return None, None
        if is_up_to_date or not len(stale_rows := lists.marked(ids).nonzero()[0]):
            return lists, None
        # A copy that is stale for most of the nodes is not worth using.
        return (None, None) if 2 * len(stale_rows) > len(ids) else (lists, stale_rows)

    def expand(
        self, table: RelationshipTable, types: Selection, count: int, ids: IntArray
    ) -> Edges:
        """Return (rows, relationships, neighbours) for a non-empty array of node ``ids``."""
        lists, stale_rows = self._usable_flat_copy(types, ids)
        if lists is not None and stale_rows is None:
            return lists.expand(ids)
        # Read the nodes that no flat copy serves from their groups: singly if few, else in bulk.
        nodes = ids if stale_rows is None else ids.take(stale_rows)
        slots = self.packing.slots(nodes)
        edges = self._expand_singly(table, types, nodes) if _are_few(slots) else None
        if edges is None:
            ranges = EntryRanges(self.groups, slots, types)
            edges = ranges.edges(table)
            cost = ranges.run_count + (len(nodes) + len(edges[0]) // 4) // _ROWS_PER_RUN
        else:
            cost = len(nodes) // _NODES_PER_RUN
        self._record_slow_read(table, types, count, cost)
        if lists is None or stale_rows is None:
            return edges
        return merged_rows(lists.expand(ids, stale_rows), (stale_rows.take(edges[0]), *edges[1:]))

    def _expand_singly(
        self, table: RelationshipTable, types: Selection, ids: IntArray
    ) -> Edges | None:
        """Expand nodes one by one. Returns None if a node's degree exceeds ``LISTED_MAX``."""
        relationships: list[int] = []
        neighbours: list[int] = []
        counts = []
        for node in ids.tolist():
            found, ends = self.selected(table, types, node)
            if len(found) > LISTED_MAX:
                return None
            counts.append(len(found))
            relationships += found
            neighbours += ends
        if not relationships:
            return NO_EDGES
        rows = np.arange(len(ids)).repeat(counts)
        return rows, np.array(relationships, np.int64), np.array(neighbours, np.int64)

    def degrees(
        self, table: RelationshipTable, types: Selection, count: int, ids: IntArray
    ) -> IntArray:
        """Return the exact degree of each node. ``ids`` must not be empty."""
        lists, outdated = self._usable_flat_copy(types, ids)
        if lists is None:
            return self._degrees_from_groups(table, types, count, ids)
        degrees = lists.of(ids)[1]
        if outdated is not None:
            degrees[outdated] = self._degrees_from_groups(table, types, count, ids.take(outdated))
        return degrees

    def entry_counts(
        self, table: RelationshipTable, types: Selection, count: int, ids: IntArray
    ) -> IntArray:
        """Return an upper bound of each node's degree, at least as tight as ``entry_count``."""
        lists, outdated = self._usable_flat_copy(types, ids)
        if lists is not None and outdated is None:
            return lists.of(ids)[1]
        nodes = ids if outdated is None else ids.take(outdated)
        slots = self.packing.slots(nodes)
        if _are_few(slots):
            found = np.array([self.entry_count(types, node) for node in nodes.tolist()], np.int64)
        else:
            ranges = EntryRanges(self.groups, slots, types)
            found = ranges.counts()
            self._record_slow_read(
                table, types, count, ranges.run_count + len(nodes) // _ROWS_PER_RUN
            )
        if lists is None:
            return found
        counts = lists.of(ids)[1]
        counts[outdated] = found
        return counts

    def _degrees_from_groups(
        self, table: RelationshipTable, types: Selection, count: int, ids: IntArray
    ) -> IntArray:
        """Count each node's relationships in the groups, without a flat copy."""
        slots = self.packing.slots(ids)
        if _are_few(slots):
            return np.array([self.degree(table, types, node) for node in ids.tolist()], np.int64)
        ranges = EntryRanges(self.groups, slots, types)
        degrees = ranges.counts()
        inexact = ranges.inexact
        if inexact.any():
            sizes = degrees[inexact]
            degrees[inexact] = self.listed_counts(table, types, count, ids[inexact], sizes)
        self._record_slow_read(table, types, count, ranges.run_count + len(ids) // _ROWS_PER_RUN)
        return degrees

    def listed_counts(
        self,
        table: RelationshipTable,
        types: Selection,
        count: int,
        ids: IntArray,
        sizes: IntArray,
        *,
        only_loops: bool = False,
    ) -> IntArray:
        """Count each node's relationships, or its self-loops, by expanding a batch at a time.

        ``sizes`` estimates the length of each node's list.
        """
        # Deduplicate the nodes, so that a hub in many rows is expanded only once.
        ids, places = numbered(ids)
        lengths = np.empty(len(ids), dtype=np.int64)
        lengths[places] = sizes
        counts = np.zeros(len(ids), dtype=np.int64)
        for batch in row_batches(lengths, COUNTED_AT_ONCE):
            nodes = ids[batch]
            if lengths[batch.start] > COUNTED_AT_ONCE:  # such a hub is alone in its batch
                count_one = self.loop_count if only_loops else self.degree
                counts[batch] = count_one(table, types, nodes.item(0))
                continue
            rows, _, neighbours = self.expand(table, types, count, nodes)
            if only_loops:
                rows = rows[neighbours == nodes.take(rows)]
            counts[batch] = np.bincount(rows, minlength=len(nodes))
        return counts.take(places)

    def _record_slow_read(
        self, table: RelationshipTable, types: Selection, count: int, runs: int
    ) -> None:
        """Record read work that a flat copy would have saved. Build one once that pays off."""
        costs = self._slow_read_costs
        if len(costs) >= _COSTED_SELECTIONS_MAX:
            costs.clear()  # cachetools would need a lock between threads
        cost = costs[types] = costs.get(types, 0) + runs + 1
        # The right side estimates the cost of a copy: a fixed part, the groups, and the entries.
        if cost <= 16 + 4 * len(self.groups) + table.count // _ENTRIES_PER_RUN or not self.groups:
            return
        costs[types] = 0
        groups = self.groups.copy()
        unread = {n for n, group in groups.items() if group.runs and not group.runs[0].is_read}
        # Groups that are not loaded yet are left out of the copy only if the graph is large and
        # most of its groups are not loaded.
        is_small = len(groups) <= _SMALL_GROUPS_MAX and table.count <= _SMALL_ENTRIES_MAX
        if is_small or 2 * len(unread) <= len(groups):
            unread.clear()
        if (copy := flat_copy(groups, self.packing, unread, types, count, table)) is not None:
            # Keep the newest ``_COPIES_MAX`` copies. One that leaves groups out is not up to date.
            others = [item for item in self._copies.copy().items() if item[0] != types]
            self._copies = dict([*others[1 - _COPIES_MAX :], (types, (copy, not unread))])

    def memory_bytes(self) -> int:
        """An estimate of the bytes of all entries, shared and mapped ones included."""
        groups, size_bytes = self.unbuffered()
        return size_bytes + sum([8_192 * len(one.runs) + 12 * one.size for one in groups.values()])

    def unbuffered(self) -> tuple[dict[int, AdjacencyGroup] | ChunkMap[AdjacencyGroup], int]:
        """Return the groups without their buffered entries, and the buffer's size in bytes."""
        groups = self.groups
        return (
            (groups.base, groups.size_bytes) if isinstance(groups, BufferedGroups) else (groups, 0)
        )


def _are_few(ids: IntArray) -> bool:
    """Whether these nodes are faster to read one by one than in bulk."""
    return len(ids) <= _FEW_NODES or is_scattered(ids, _NODES_PER_RUN)


def _merge_by_relationship(older: Incident, newer: Incident) -> Incident:
    """Merge two lists of one type in the order of their relationship ids.

    ``newer`` may have lower ids, because transactions do not commit in the order of their ids.
    """
    relationships = [*older[0], *newer[0]]
    neighbours = [*older[1], *newer[1]]
    if older[0] and newer[0] and older[0][-1] > newer[0][0]:
        return _sorted_live(relationships, relationships, neighbours)
    return relationships, neighbours


def _sorted_live(
    keys: Sequence[int],
    relationships: Sequence[int],
    neighbours: Sequence[int],
    table: RelationshipTable | None = None,
) -> Incident:
    """Sort a node's entries. If ``table`` is given, also drop the deleted relationships."""
    entries = sorted(zip(keys, relationships, neighbours, strict=True))
    if table is not None:
        entries = [entry for entry in entries if entry[1] in table]
    return [entry[1] for entry in entries], [entry[2] for entry in entries]


def merged_rows(first: Edges, second: Edges) -> Edges:
    """Merge edges that are ordered by row. Within a row, those of ``first`` come first."""
    if not len(first[0]) or not len(second[0]):
        return first if len(first[0]) else second
    edges = concatenated([first, second])
    return taken(edges, edges[0].argsort(kind="stable"))
