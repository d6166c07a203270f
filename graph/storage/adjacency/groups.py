"""Stores the adjacency lists of a *group* of 4,096 nodes, as a log-structured merge tree.

Entries that come one by one gather in a small dictionary, so a group is cheap to copy for each
write. From there they go to the *tail*: the last run, while that is short. A full tail is merged
with the runs of similar size before it. So there are O(log n) runs and each entry is rewritten
O(log n) times (O'Neil et al. 1996): a hub is not rewritten for each new relationship.

A deleted relationship stays where it is, and readers ask the relationship table. The group counts
its dead entries, and is compacted when they are more than half of it. A relationship that comes
back with its id takes its dead entry again, if that is still there.

An *entry* is (key, relationship id, neighbour id). Its key is ``local << TYPE_BITS | type``, where
``local`` is the node's offset in the group. A *run* is an immutable, sorted array of entries
(``runs.py``). An entry is *dead* if its relationship was deleted. A *hub* is a node with very many
relationships.

A group's entries thus lie in up to three kinds of places, the oldest first::

    runs[:-1]   long sorted runs, such as one of 50,000 entries and one of 4,000
    runs[-1]    the tail, with up to 1,024 entries
    latest      up to 24 entries, as in {3: ((3 << 16 | type, relationship, neighbour),)}

``lists.py`` owns the groups. It writes by ``append_one`` and ``append``, and reads a node's entries
from all three places.
"""

from bisect import bisect_left
from collections.abc import Iterator

import numpy as np

from rayft.graph.storage.adjacency.hubs import charge_copy
from rayft.graph.storage.adjacency.runs import (
    ANY_TYPE,
    ENTRY_BYTES,
    SEARCHED_TYPES_MAX,
    TYPE_BITS,
    AdjacencyRun,
    Array,
    Entries,
    RunArrays,
    Selection,
    merged,
    merged_runs,
    of_types,
    sorted_entries,
    taken,
)
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.storage.cells.chunked import Epoch
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.values.vector import BoolArray, IntArray

Entry = tuple[int, int, int]

# The maximum number of entries in a group's dictionary ``latest``, and in its tail.
_LATEST_MAX = 24  # tuning only; tests vary it from 2 to 4
_TAIL_MAX = 1_024  # tuning only; tests vary it from 4 to 32
# A run is merged with the newer entries if the ratio of its size to theirs is at most this.
_MERGE_RATIO = 3  # tuning only; tests vary it from 1 to 8
# Entries that need no merge yet stay unsorted up to this number. The next checkpoint then sorts
# them once, and a batch that is spread over thousands of groups sorts nothing.
_UNSORTED_MAX = 8_192  # tuning only; tests vary it from 4 to 64
# A group is compacted when its dead entries outnumber the live ones by more than this.
_DEAD_SPARE = 256  # tuning only; tests vary it from 0 to 4
# A node's list, merged from several runs, is cached only if it is longer than this.
_CACHED_LIST_MIN = 256  # tuning only; tests vary it from 0 to 4
# The memory for each entry while a list is merged, and its dead entries are removed.
_MERGING_BYTES = 56
_COUNT_BYTES = 256  # the memory of a cached count
# The number of entries that are read at once in order to count them. The hubs among a chunk of
# nodes may have a tenth of all relationships.
COUNTED_AT_ONCE = 1 << 16  # tuning only; tests vary it from 1 to 16
ALL_NODES = (1 << CHUNK_IDS) - 1


def node_bits(local: Array | slice) -> int:
    """Return a bit set of the nodes at the offsets ``local`` within their group."""
    marks = np.zeros(CHUNK_IDS, dtype=np.bool_)
    marks[local] = True
    return int.from_bytes(np.packbits(marks, bitorder="little").tobytes(), "little")


def is_tail(size: int) -> bool:
    """Whether a group's last run of this size is so short that new entries are added to it."""
    return size <= _TAIL_MAX


def _merges_on_write(size: int, older: AdjacencyRun) -> bool:
    """Whether a write merges ``size`` new entries with the run before them.

    Stored runs are left for the checkpoint to merge, one group at a time. A write would load them
    into memory, and a bulk load would hold the lists of all groups at once.
    """
    return not older.is_settled and size * _MERGE_RATIO >= older.size


class _HubCache:
    """Caches the merged adjacency lists of a group's high-degree nodes, by node and types.

    ``counts`` has the results of ``count_of``.
    """

    __slots__ = ("__weakref__", "counts", "lists")

    def __init__(self) -> None:
        self.lists: dict[tuple[int, Selection], tuple[Array, Array]] = {}
        self.counts: dict[tuple[int, Selection, int | None], int] = {}

    def drop(self) -> None:
        self.lists = {}
        self.counts = {}


class AdjacencyGroup:
    """The adjacency entries of 4,096 nodes: immutable ``runs``, and recent entries in ``latest``.

    Of its ``size`` entries, ``dead`` have a deleted relationship. ``nodes_with_dead`` has a bit for
    each node that may have such an entry.

    A group opened from blocks has its latest entries encoded at the start of ``patch``. A reader
    must call ``decode`` if ``latest`` is empty.
    """

    __slots__ = (
        "__weakref__",
        "_hub_cache",
        "_sorted_latest",
        "dead",
        "epoch",
        "latest",
        "latest_count",
        "nodes_with_dead",
        "patch",
        "runs",
        "size",
    )

    def __init__(self, epoch: Epoch | None, runs: tuple[AdjacencyRun, ...] = ()) -> None:
        self.epoch = epoch
        self.runs = runs
        self.latest: dict[int, tuple[Entry, ...]] = {}  # keyed by the node's offset in the group
        self.size = sum([run.size for run in runs])
        self.latest_count = self.dead = self.nodes_with_dead = 0
        self.patch: bytes | None = None
        self._sorted_latest: Entries | None = None  # cache for ``latest_entries``
        self._hub_cache: _HubCache | None = None

    def copy(self, epoch: Epoch | None) -> AdjacencyGroup:
        duplicate = AdjacencyGroup.__new__(AdjacencyGroup)
        duplicate.epoch = epoch
        duplicate.runs = self.runs
        duplicate.size = self.size
        duplicate.dead = self.dead
        duplicate.nodes_with_dead = self.nodes_with_dead
        duplicate.latest_count = count = self.latest_count
        duplicate.latest = (self.latest or self.decode()).copy() if count else {}
        duplicate.patch = duplicate._sorted_latest = duplicate._hub_cache = None
        return duplicate

    def decode(self) -> dict[int, tuple[Entry, ...]]:
        """Decode the latest entries from the stored patch into ``latest``, and return it."""
        latest: dict[int, tuple[Entry, ...]] = {}
        for entry in zip(*self.latest_table().tolist(), strict=True):
            local = entry[0] >> TYPE_BITS
            latest[local] = (*latest.get(local, ()), entry)
        self.latest = latest
        return latest

    def latest_table(self) -> IntArray:
        """Return ``latest`` as a matrix with three rows: keys, relationships and neighbours."""
        if self.patch is not None:
            return np.frombuffer(self.patch, np.int64, 3 * self.latest_count).reshape(3, -1)
        numbers = [n for entries in self.latest.values() for entry in entries for n in entry]
        return np.array(numbers, dtype=np.int64).reshape(-1, 3).T

    def latest_entries(self) -> Entries:
        """Return the entries that are in no run yet, sorted by key and relationship."""
        entries = self._sorted_latest
        if entries is None:
            table = self.latest_table()
            table = table.take(np.lexsort((table[1], table[0])), axis=1)
            entries = self._sorted_latest = table[0], table[1], table[2]
        return entries

    # Writes. The caller has already applied the change to the relationship ``table``.

    def append_one(self, entry: Entry, table: RelationshipTable) -> None:
        """Add one entry to ``latest``, after flushing that dictionary if it is full."""
        if self.latest_count >= _LATEST_MAX:
            self._flush_into_runs(b"", table)
        local = entry[0] >> TYPE_BITS
        self.latest[local] = (*self.latest.get(local, ()), entry)
        self._sorted_latest = self._hub_cache = None
        self.latest_count += 1
        self.size += 1

    def append(self, entries: bytes, table: RelationshipTable | None) -> None:
        """Add ``entries``, given as the bytes of int64 triples (key, relationship, neighbour).

        Without a ``table``, a merge keeps the dead entries.
        """
        self._flush_into_runs(entries, table)
        self.size += len(entries) // ENTRY_BYTES

    def _flush_into_runs(self, added: bytes, table: RelationshipTable | None) -> None:
        """Flush ``latest`` and ``added`` into the short last run (the *tail*).

        If the tail overflows, it is merged with older runs of similar size.
        """
        if self.latest_count:
            added += self.latest_table().T.tobytes()
        runs = list(self.runs)
        size = len(added) // ENTRY_BYTES
        tail = None
        # Take the last run apart if it is short or still unsorted, and extend it.
        if runs and (is_tail(runs[-1].size) or runs[-1].is_open):
            size += runs[-1].size
            tail = runs.pop().unsorted()
        # If no merge is due, the entries become a new last run, which its first reader sorts.
        may_wait = size <= _UNSORTED_MAX and runs and not _merges_on_write(size, runs[-1])
        if size <= _TAIL_MAX or may_wait:
            self._set_runs((*runs, AdjacencyRun(size, (added, tail))), 0)
            return
        # Otherwise, sort them, and merge them with each older run that is not much larger.
        parts = [RunArrays.of(sorted_entries((added, tail)))]
        while runs and _merges_on_write(size, runs[-1]):
            size += runs[-1].size
            parts.insert(0, runs.pop().arrays())
        if not self.dead or table is None:
            self._set_runs((*runs, AdjacencyRun.with_arrays(merged_runs(parts))), 0)
            return
        # The merge also drops the dead entries of these runs.
        entries = self._without_dead(merged([part.entries for part in parts]), table)
        if len(entries[0]):
            runs.append(AdjacencyRun.of(entries))
        self._set_runs(tuple(runs), size - len(entries[0]))

    def _set_runs(self, runs: tuple[AdjacencyRun, ...], removed: int) -> None:
        """Replace the runs. The new ones have all entries except ``removed`` dead ones."""
        self.runs = runs
        self.latest = {}
        self.latest_count = 0
        self._sorted_latest = self._hub_cache = None
        self.size -= removed
        self.dead -= removed
        if not self.dead:
            self.nodes_with_dead = 0

    def count_deleted(self, count: int, nodes: int, table: RelationshipTable) -> None:
        """Record ``count`` deleted entries, and compact the group if many entries are dead.

        ``nodes`` is the bit set of the nodes that have these entries.
        """
        self.nodes_with_dead |= nodes
        self.dead += count
        self._hub_cache = None
        if self.dead == self.size:
            self._set_runs((), self.dead)
        elif 2 * self.dead > self.size + _DEAD_SPARE:
            self._set_runs((AdjacencyRun.of(self.entries(None, table)),), self.dead)

    def revive(self, keys: IntArray, relationships: IntArray) -> BoolArray:
        """Count the dead entries of these new relationships as live, and return which had one.

        ``keys`` has the key of each entry. An id always stands for the same type and ends.
        """
        had_entry = np.zeros(len(relationships), dtype=np.bool_)
        if self.latest_count:
            had_entry |= among(relationships, distinct(self.latest_entries()[1]))
        for run in self.runs:
            had_entry |= run.arrays().contains(keys, relationships)
        self._hub_cache = None
        self.dead -= int(np.count_nonzero(had_entry))
        if not self.dead:
            self.nodes_with_dead = 0
        return had_entry

    # reads

    def marked_nodes(self) -> BoolArray:
        """Return a mask of the nodes that may have entries of deleted relationships."""
        bits = np.frombuffer(self.nodes_with_dead.to_bytes(CHUNK_IDS // 8, "little"), np.uint8)
        return np.unpackbits(bits, bitorder="little").view(np.bool_)

    def _without_dead(self, entries: Entries, table: RelationshipTable | None) -> Entries:
        """Return ``entries`` without the dead ones; unchanged if there is no ``table``."""
        if not self.dead or table is None:
            return entries
        may_be_dead = self.marked_nodes().take(entries[0] >> TYPE_BITS)
        if not may_be_dead.any():
            return entries
        kept = ~may_be_dead
        kept[may_be_dead] = table.mask(entries[1][may_be_dead].astype(np.int64))
        return taken(entries, kept)

    def entries(self, types: Selection, table: RelationshipTable) -> Entries:
        """Return the group's sorted entries of ``types``, without deleted relationships."""
        parts = [run.arrays().entries for run in self.runs]
        if self.latest_count:
            parts.append(self.latest_entries())
        if types is not None:
            parts = [taken(part, of_types(part[0], types).nonzero()[0]) for part in parts]
        return self._without_dead(merged(parts), table)

    def list_of(
        self, local: int, types: Selection, table: RelationshipTable
    ) -> tuple[Array, Array]:
        """The relationships and neighbours of one node, as views of a run where possible."""
        hub_cache = self._hub_cache
        if hub_cache is not None and (cached := hub_cache.lists.get((local, types))) is not None:
            return cached
        parts = list(self._parts(local, types))
        is_marked = self.nodes_with_dead >> local & 1
        # A single part without dead entries is returned as a view, and nothing is copied.
        copied_entries = sum([len(part[0]) for part in parts]) if is_marked or len(parts) > 1 else 0
        release = charge_copy(copied_entries, _MERGING_BYTES)
        try:
            entries = merged(parts)
            relationships_and_neighbours = (
                self._without_dead(entries, table) if is_marked else entries
            )[1:]
        finally:
            release()
        if copied_entries > _CACHED_LIST_MIN:
            size_bytes = 16 * len(entries[0])
            if COPIES.has_room(size_bytes):
                hub_cache = self._hub_cache = hub_cache or _HubCache()
                COPIES.add(hub_cache, size_bytes)
                hub_cache.lists[local, types] = relationships_and_neighbours
        return relationships_and_neighbours

    def count_of(
        self, local: int, types: Selection, table: RelationshipTable, neighbour: int | None = None
    ) -> int:
        """Count a hub's relationships, or those to one ``neighbour``, without a merged list."""
        hub_cache = self._hub_cache = self._hub_cache or _HubCache()
        if (cached := hub_cache.counts.get((local, types, neighbour))) is not None:
            return cached
        is_marked = self.nodes_with_dead >> local & 1
        total = 0
        for _, relationships, neighbours in self._parts(local, types):
            for start in range(0, len(relationships), COUNTED_AT_ONCE):
                rows = slice(start, start + COUNTED_AT_ONCE)
                ids = relationships[rows]
                if neighbour is not None:
                    ids = ids[neighbours[rows] == neighbour]
                total += int(table.mask(ids.astype(np.int64)).sum()) if is_marked else len(ids)
        COPIES.add(hub_cache, _COUNT_BYTES)
        hub_cache.counts[local, types, neighbour] = total
        return total

    def _parts(self, local: int, types: Selection) -> Iterator[Entries]:
        """Yield one node's entries, dead ones included, in sorted parts."""
        for run in self.runs:
            yield from _entries_in_run(run, local, types)
        if self.latest_count and (latest := (self.latest or self.decode()).get(local)):
            keys, relationships, neighbours = np.array(sorted(latest), np.int64).T.copy()
            part = keys, relationships, neighbours
            yield part if types is None else taken(part, of_types(keys, types))


def _entries_in_run(run: AdjacencyRun, local: int, types: Selection) -> list[Entries]:
    """Return one node's entries of ``types`` in one run, as sorted parts."""
    offsets, keys, _, _, only_type = run.views or run.read()
    low = offsets[local]
    high = offsets[local + 1]
    if low == high:
        return []
    arrays = run.arrays()
    if only_type != ANY_TYPE:
        if types is not None and only_type not in types:
            return []
        # A run of one type may have no keys, so they are computed.
        implied = np.full(high - low, local << TYPE_BITS | only_type, np.int32)
        return [(implied, arrays.relationships[low:high], arrays.neighbours[low:high])]
    entries = arrays.entries
    if types is None or len(types) > SEARCHED_TYPES_MAX:
        part = taken(entries, slice(low, high))
        return [part if types is None else taken(part, of_types(part[0], types))]
    parts = []
    for type_id in types:
        key = local << TYPE_BITS | type_id
        start = bisect_left(keys, key, low, high)
        low = bisect_left(keys, key + 1, start, high)
        if start < low:
            parts.append(taken(entries, slice(start, low)))
    return parts
