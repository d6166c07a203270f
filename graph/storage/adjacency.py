"""Adjacency lists: each node's relationships and neighbours, for one type and direction.

Nodes are cut into groups of 4,096. A group is a few *runs* and a *tail*. A run is an immutable
CSR piece: for each node of the group a stretch of ``neighbours`` and ``relationships``, ascending
by relationship id. The tail is a small unsorted table of the newest entries. A full tail becomes
a run, and a run that is at least half as large as the one before it is merged with it, so there
are O(log n) runs and each entry is rewritten O(log n) times (a log-structured merge; O'Neil et
al. 1996): a hub with a million relationships is not rewritten for each new one. Entries that come
one by one first gather in a small dictionary, so that a group is cheap to copy for each write, and
its copies share all other entries.

A deleted relationship stays in its run and is masked by the relationships' liveness; the group
counts its dead entries and is compacted when they outnumber half of it. A group without dead
entries needs no mask.

Putting one node's entries together from several runs takes longer than reading them from one. When
such reads have cost as much as merging the group, they merge it.

*Flat form.* As in ``chunked.py``: when expansions over many groups have cost as much as a
rebuild, all groups are laid end to end into one CSR for all nodes, and the groups become views
of it. A group written afterwards is dirty and is read on its own until the next rebuild.

*Stored runs.* The arrays of a run may be read-only views of a block (``stored/groups.py``). Once an
adjacency has been stored, its flat form is a page table that points at the runs where they lie
(``stored/page_tables.py``). Only the lists of nodes that have other entries as well are copied.
Forks share those copies, and each has its own lists of the few nodes that were written last.

Whatever the history, entries come out in one order: by row, then by relationship id.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.chunked import (
    CHUNK_BITS,
    CHUNK_IDS,
    CHUNK_MASK,
    Epoch,
    is_scattered,
    pieces,
    sorted_by_chunk,
    worth_reading,
    zeros_with_holes,
)
from rayft.graph.storage.relationships import RelationshipTable
from rayft.graph.storage.spare_memory import SPARE_MEMORY
from rayft.graph.storage.stored.blocks import Block, Extent
from rayft.graph.storage.stored.page_tables import ListPage, ListPages
from rayft.graph.storage.stored.tails import NO_ENTRIES, ByNode, Tail
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = [
    "ALL_NODES",
    "Adjacency",
    "Alive",
    "Edges",
    "FlatLists",
    "Group",
    "Incident",
    "Run",
    "merged",
    "spans",
]

Alive = Callable[[IntArray], BoolArray]  # which relationship ids exist in the asking root
Edges = tuple[IntArray, IntArray, IntArray]  # rows, relationship ids, neighbour ids
Incident = tuple[Sequence[int], Sequence[int]]  # of one node: relationship ids, neighbour ids

_LATEST_MAX = 24
# Up to so many new entries of one group are added one by one, which keeps the older ones shared.
# That is too slow for a batch of ``_BULK_ENTRIES`` that is spread over the groups of a large graph.
_FEW_ENTRIES = 6
_BULK_ENTRIES = 512
_TAIL_MAX = 1_024
_DEAD_SPARE = 256
# Entries that a flat rebuild moves in the time that one group costs an expansion.
_ENTRIES_PER_PIECE = 2_048
# A hole takes a few bytes in a page table.
_PAGES_SPARSENESS_MAX = 256
# Entries that merging a group moves in the time that one node read from several runs loses.
_ENTRIES_PER_READ = 128
# A node with more entries in a run gives views of them: the reader may want only the first few.
_LISTED_MAX = 256
# So many nodes are expanded one by one in the time that one group costs an expansion.
_NODES_PER_PIECE = 6
# A group gets a whole page of its own if more of its nodes have dead entries, or if the lists that
# differ from the shared page are longer. Each new page table copies those lists.
_MARKED_NODES_MAX = 32
_EXCEPTED_ENTRIES_MAX = 2_048
_EMPTY: IntArray = np.empty(0, dtype=np.int64)
_NOT_INCIDENT: Incident = ((), ())
ALL_NODES = -1


def spans(starts: IntArray, counts: IntArray, step: int = 1) -> IntArray:
    """For each ``i``, ``counts[i]`` indices from ``starts[i]`` on, ``step`` apart; end to end."""
    lengths = counts if step == 1 else counts * step
    ends = np.cumsum(lengths)
    total = ends.item(-1) if len(ends) else 0
    shifts: IntArray = starts - ends + lengths
    return np.repeat(shifts, counts) + np.arange(0, total, step)


class Run:
    """Adjacency in CSR form for the 4,096 nodes of a group. ``offsets`` index the whole arrays.

    ``block`` is where the run was stored, and ``extent`` where its arrays lie if they are not in
    the heap. ``merged_into`` has the runs before this one and the block that holds them all.
    """

    is_read = True  # False for a stored run whose block nobody has looked at

    __slots__ = (
        "__weakref__",
        "block",
        "extent",
        "merged_into",
        "neighbours",
        "offsets",
        "relationships",
        "size",
        "views",
    )

    def __init__(self, offsets: IntArray, neighbours: IntArray, relationships: IntArray) -> None:
        self.offsets = offsets
        self.neighbours = neighbours
        self.relationships = relationships
        # A memoryview gives single elements and short slices faster than NumPy does.
        self.views = (offsets.data, relationships.data, neighbours.data)
        self.size: int = offsets.item(CHUNK_IDS) - offsets.item(0)
        self.block: Block | None = None
        self.extent: Extent | None = None
        self.merged_into: tuple[tuple[Run, ...], Block] | None = None

    def __len__(self) -> int:
        return self.size

    def entries(self) -> Edges:
        """Return the run's entries as arrays of local nodes, relationships and neighbours."""
        low, high = self.offsets.item(0), self.offsets.item(CHUNK_IDS)
        local = np.repeat(np.arange(CHUNK_IDS), np.diff(self.offsets))
        return local, self.relationships[low:high], self.neighbours[low:high]

    def copy(self) -> Run:
        """Copy the run's entries into arrays of their own."""
        low, high = self.offsets.item(0), self.offsets.item(CHUNK_IDS)
        neighbours, relationships = self.neighbours[low:high], self.relationships[low:high]
        return Run(self.offsets - low, neighbours.copy(), relationships.copy())

    @staticmethod
    def of(local: IntArray, relationships: IntArray, neighbours: IntArray) -> Run:
        """Build a run from entries that are ordered by node and relationship."""
        offsets = np.zeros(CHUNK_IDS + 1, dtype=np.int64)
        np.cumsum(np.bincount(local, minlength=CHUNK_IDS), out=offsets[1:])
        return Run(offsets, neighbours, relationships)


def _ordered(entries: Edges) -> Edges:
    """Sort entries by node, then relationship."""
    local, relationships, neighbours = entries
    if bool((relationships[1:] > relationships[:-1]).all()):
        order = np.argsort(local.astype(np.uint16), kind="stable")  # 16 bits: radix sort
    else:
        order = np.lexsort((relationships, local))
    return local[order], relationships[order], neighbours[order]


def merged(parts: list[Edges]) -> Edges:
    """Merge entries that are ordered in each part, oldest part first."""
    parts = [part for part in parts if len(part[0])]
    entries = _concatenated(parts)
    if len(parts) < 2:
        return entries
    local, relationships, neighbours = entries
    if all(int(a[1].max()) < int(b[1].min()) for a, b in pairwise(parts)):
        order = np.argsort(local.astype(np.uint16), kind="stable")
    else:
        order = np.lexsort((relationships, local))
    return local[order], relationships[order], neighbours[order]


class Group:
    """The adjacency entries of 4,096 nodes. ``dead`` counts entries whose relationship is deleted.

    ``scattered`` counts reads of nodes whose entries were in several places. While entries are
    dead, ``nodes_with_dead`` has a bit for each node that may have a dead entry.

    The tail has ``tail_count`` entries in two parts. Copies of a group share ``older``, and
    ``latest`` is the group's own.

    ``latest_table`` and ``page`` are kept until somebody writes. ``patch`` is what the group was
    opened from (``stored/groups.py``).
    """

    __slots__ = (
        "__weakref__",
        "dead",
        "epoch",
        "latest",
        "latest_table",
        "nodes_with_dead",
        "older",
        "page",
        "patch",
        "runs",
        "scattered",
        "size",
        "tail_count",
    )

    def __init__(self, epoch: Epoch | None) -> None:
        self.epoch = epoch
        self.runs: tuple[Run, ...] = ()
        self.size = self.dead = self.nodes_with_dead = self.scattered = 0
        self.page: ListPage | None = None
        self.patch: bytes | None = None
        self._set_tail(Tail(NO_ENTRIES))

    def _set_tail(self, older: Tail) -> None:
        self.older, self.tail_count = older, older.count
        self.latest: ByNode = {}
        self.latest_table: IntArray | None = None

    def copy(self, epoch: Epoch) -> Group:
        twin = Group.__new__(Group)
        twin.epoch, twin.runs, twin.size = epoch, self.runs, self.size
        twin.dead, twin.nodes_with_dead, twin.scattered = self.dead, self.nodes_with_dead, 0
        twin.older, twin.latest, twin.tail_count = self.older, self.latest.copy(), self.tail_count
        twin.page = twin.patch = twin.latest_table = None
        return twin

    def latest_entries(self) -> IntArray:
        """The entries of ``latest``, as rows of local nodes, relationships and neighbours."""
        if not self.latest:
            return NO_ENTRIES
        rows = [(node, *pair) for node, pairs in self.latest.items() for pair in pairs]
        return np.array(rows, dtype=np.int64).T

    @property
    def tail(self) -> IntArray:
        """The group's newest entries, ``older`` and ``latest``, as one table."""
        older, latest = self.older, self.latest_table
        if self.tail_count == older.count:
            return older.table
        if latest is None:
            latest = self.latest_table = self.latest_entries()
        return np.concatenate((older.table, latest), axis=1) if older.count else latest

    def append_one(self, local: int, relationship: int, neighbour: int, alive: Alive) -> None:
        if self.tail_count >= _TAIL_MAX:
            self._seal(NO_ENTRIES, alive)
        elif self.tail_count - self.older.count >= _LATEST_MAX:
            self._set_tail(Tail(self.tail))
        self.latest[local] = (*self.latest.get(local, ()), (relationship, neighbour))
        self.latest_table = None
        self.tail_count += 1
        self.size += 1

    def append(self, entries: IntArray, alive: Alive) -> None:
        """Add a table with rows of local nodes, relationships and neighbours."""
        count = entries.shape[1]
        self.size += count
        if self.tail_count + count > _TAIL_MAX:
            self._seal(entries, alive)
        else:
            self._set_tail(Tail(np.concatenate((self.tail, entries), axis=1)))

    def _tail_entries(self) -> Edges:
        local, relationships, neighbours = self.tail
        return local, relationships, neighbours

    def _seal(self, added: IntArray, alive: Alive) -> None:
        """Turn the tail and a table of entries into a new run, and merge runs of similar size."""
        local, relationships, neighbours = np.concatenate((self.tail, added), axis=1)
        parts = [_ordered((local, relationships, neighbours))]
        size = len(parts[0][0])
        self._set_tail(Tail(NO_ENTRIES))
        runs = list(self.runs)
        while runs and size * 2 >= len(runs[-1]):
            parts.insert(0, runs.pop().entries())
            size += len(parts[0][0])
        entries = merged(parts)
        if self.dead:
            entries = self._without_dead(entries, alive)
        if len(entries[0]):
            runs.append(Run.of(*entries))
        self.runs = tuple(runs)

    def _without_dead(self, entries: Edges, alive: Alive) -> Edges:
        mask = alive(entries[1])
        local, relationships, neighbours = entries
        kept = local[mask], relationships[mask], neighbours[mask]
        gone = len(local) - len(kept[0])
        self.dead -= gone
        self.size -= gone
        return kept

    def entries(self, alive: Alive) -> Edges:
        """Return the group's live entries, ordered by node and relationship."""
        parts = [run.entries() for run in self.runs]
        if self.tail_count:
            parts.append(_ordered(self._tail_entries()))
        entries = merged(parts)
        if self.dead:
            mask = alive(entries[1])
            entries = entries[0][mask], entries[1][mask], entries[2][mask]
        return entries

    def merged(self, alive: Alive) -> Group:
        """Return a copy of the group with all entries in one run, which no epoch owns."""
        twin = Group(None)
        entries = self.entries(alive)
        twin.size = len(entries[0])
        twin.runs = (Run.of(*entries),) if twin.size else ()
        return twin

    def count_deleted(self, count: int, nodes: int, alive: Alive) -> None:
        """Count deleted entries of the nodes in the bit mask ``nodes``; compact if many are."""
        self.nodes_with_dead = self.nodes_with_dead | nodes if self.dead else nodes
        self.dead += count
        if 2 * self.dead > self.size + _DEAD_SPARE or self.dead == self.size:
            entries = self.entries(alive)
            self._set_tail(Tail(NO_ENTRIES))
            self.size, self.dead = len(entries[0]), 0
            self.runs = (Run.of(*entries),) if self.size else ()

    def neighbourhood(self, local: int, alive: Alive) -> tuple[IntArray, IntArray]:
        """Relationships and neighbours of one node, ascending by relationship."""
        relationships, neighbours = _EMPTY, _EMPTY
        parts = 0
        for run in self.runs:
            low, high = run.offsets.item(local), run.offsets.item(local + 1)
            if low < high:
                parts += 1
                if parts == 1:
                    relationships = run.relationships[low:high]
                    neighbours = run.neighbours[low:high]
                else:
                    relationships = np.concatenate((relationships, run.relationships[low:high]))
                    neighbours = np.concatenate((neighbours, run.neighbours[low:high]))
        if self.tail_count and (pairs := self.in_tail(local)):
            parts += len(pairs)
            more = np.array(pairs, dtype=np.int64)
            relationships = np.concatenate((relationships, more[:, 0]))
            neighbours = np.concatenate((neighbours, more[:, 1]))
        if self.dead and self.nodes_with_dead >> local & 1 and relationships.size:
            mask = alive(relationships)
            relationships, neighbours = relationships[mask], neighbours[mask]
        if parts > 1:
            self.scattered += 1
            order = relationships.argsort()
            relationships, neighbours = relationships[order], neighbours[order]
        return relationships, neighbours

    def in_tail(self, local: int) -> Sequence[tuple[int, int]]:
        """One node's (relationship, neighbour) pairs in the group's tail, dead ones included."""
        offsets, order, relationships, neighbours = self.older.sorted or self.older.sort()
        low, high = offsets[local], offsets[local + 1]
        if low == high:
            return self.latest.get(local, ())
        pairs = []
        for column in order[low:high]:  # mostly one, for which a comprehension is slower
            pairs.append((relationships[column], neighbours[column]))  # noqa: PERF401
        if local in self.latest:
            pairs += self.latest[local]
        return pairs

    def degrees(self, local: IntArray, alive: Alive) -> IntArray:
        """Count the live entries of each of the nodes ``local``."""
        if self.dead:
            # Each node once: a hub that many rows end at is not to be walked for each of them.
            nodes, places = np.unique(local, return_inverse=True)
            return np.bincount(self.expand(nodes, alive)[0], minlength=len(nodes))[places]
        counts = np.zeros(len(local), dtype=np.int64)
        for run in self.runs:
            counts += run.offsets[local + 1] - run.offsets[local]
        if self.tail_count:
            counts += np.bincount(self.tail[0], minlength=CHUNK_IDS)[local]
        return counts

    def expand(self, local: IntArray, alive: Alive) -> Edges:
        """Return the live entries of the nodes ``local``, ordered by row and relationship."""
        found: list[Edges] = []
        for run in self.runs:
            starts = run.offsets[local]
            counts = run.offsets[local + 1] - starts
            index = spans(starts, counts)
            if index.size:
                rows = np.repeat(np.arange(len(local)), counts)
                found.append((rows, run.relationships[index], run.neighbours[index]))
        if self.tail_count:
            found.append(_join_tail(self.tail, local))
        rows, relationships, neighbours = _concatenated(found)
        if self.dead and rows.size:
            if self.nodes_with_dead == ALL_NODES:
                mask = alive(relationships)
            else:  # the table is not read for the others
                mask = ~self.marked_nodes()[local][rows]
                suspects = np.flatnonzero(~mask)
                if not suspects.size:
                    return rows, relationships, neighbours
                mask[suspects] = alive(relationships[suspects])
            rows, relationships, neighbours = rows[mask], relationships[mask], neighbours[mask]
        return rows, relationships, neighbours

    def marked_nodes(self) -> BoolArray:
        """For each node, whether ``nodes_with_dead`` has its bit."""
        bits = np.frombuffer(self.nodes_with_dead.to_bytes(CHUNK_IDS // 8, "little"), np.uint8)
        return np.unpackbits(bits, bitorder="little").view(np.bool_)

    def list_page(self, alive: Alive) -> ListPage | None:
        """Where the list of each node lies; None if there is no room for those to be copied."""
        if self.page is not None:
            return self.page
        marks = self.nodes_with_dead if self.dead else 0
        if marks == ALL_NODES or marks.bit_count() > _MARKED_NODES_MAX:
            page = self._whole_page(alive)
        elif not marks and not self.latest:
            page = self._shared_page(alive)
        else:
            page = self._page_with_exceptions(alive)
        self.page = page
        return page

    def _page_with_exceptions(self, alive: Alive) -> ListPage | None:
        changed = self.marked_nodes() if self.dead else np.zeros(CHUNK_IDS, dtype=np.bool_)
        changed[list(self.latest)] = True
        nodes = np.flatnonzero(changed)
        sizes = [(run.offsets[nodes + 1] - run.offsets[nodes]).sum() for run in self.runs]
        if sum(sizes) > _EXCEPTED_ENTRIES_MAX:
            return self._whole_page(alive)
        shared = self._shared_page(alive)
        return shared and shared.with_exceptions(nodes, *self._lists(nodes, alive))

    def _shared_page(self, alive: Alive) -> ListPage | None:
        """The page of the runs and of ``older``, dead entries included, for all who have them."""
        runs, older = self.runs, self.older
        kept: tuple[tuple[Run, ...], ListPage] | None = older.page
        if kept is not None and kept[0] == runs:
            return kept[1]
        plain = Group(None)
        plain._set_tail(older)
        plain.runs, plain.size = runs, older.count + sum(map(len, runs))
        page = plain._whole_page(alive)
        if page is not None:
            older.page = runs, page
        return page

    def _whole_page(self, alive: Alive) -> ListPage | None:
        runs = self.runs
        first = runs[0] if runs and runs[0].extent is not None else None
        stored = None if first is None else ListPage.of_run(first.offsets, first.relationships)
        if first is not None and self.size == len(first) and not self.dead:
            return stored
        if not SPARE_MEMORY.has_room(16 * (CHUNK_IDS + self.size)):
            return None
        changed = np.zeros(CHUNK_IDS, dtype=np.bool_)
        changed[self.tail[0]] = True
        for run in runs[first is not None :]:
            changed |= run.offsets[1:] > run.offsets[:-1]
        if first is not None and self.dead:
            changed[self._nodes_with_dead(first, alive)] = True
        nodes = np.flatnonzero(changed)
        return ListPage.with_lists(stored, CHUNK_IDS, nodes, *self._lists(nodes, alive))

    def _lists(self, nodes: IntArray, alive: Alive) -> tuple[IntArray, tuple[IntArray, IntArray]]:
        """The lengths of some nodes' lists, and their relationships and neighbours end to end."""
        rows, relationships, neighbours = self.expand(nodes, alive)
        order = np.lexsort((relationships, rows))
        return np.bincount(rows, minlength=len(nodes)), (relationships[order], neighbours[order])

    def _nodes_with_dead(self, run: Run, alive: Alive) -> IntArray:
        """At least those nodes that have a dead entry in ``run``."""
        if self.nodes_with_dead != ALL_NODES:
            return np.flatnonzero(self.marked_nodes())
        local, relationships, _ = run.entries()
        return local[~alive(relationships)]


def _join_tail(tail: IntArray, local: IntArray) -> Edges:
    """Match every row of ``local`` (repeats allowed) with the tail entries of that node."""
    order = np.lexsort((tail[1], tail[0]))
    nodes = tail[0][order]
    starts = nodes.searchsorted(local, "left")
    counts = nodes.searchsorted(local, "right") - starts
    index = order[spans(starts, counts)]
    return np.repeat(np.arange(len(local)), counts), tail[1][index], tail[2][index]


def _concatenated(found: list[Edges]) -> Edges:
    if not found:
        return _EMPTY, _EMPTY, _EMPTY
    if len(found) == 1:
        return found[0]
    rows, relationships, neighbours = zip(*found, strict=True)
    return np.concatenate(rows), np.concatenate(relationships), np.concatenate(neighbours)


class _Lists:
    """The adjacency of all nodes in CSR form. A node's entries start at ``bounds[node + 1]``.

    One further cell at either end makes a clipped ``take`` give nothing for unknown nodes.
    """

    step = 1  # from one entry to the next

    __slots__ = ("bounds", "longest", "neighbours", "relationships")

    def __init__(self, bounds: IntArray, relationships: IntArray, neighbours: IntArray) -> None:
        self.bounds = bounds
        self.longest = int(np.diff(bounds).max())  # how many entries a node has at most
        self.relationships = relationships
        self.neighbours = neighbours

    def of(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """Where the entries of each node start, and how many they are."""
        starts = self.bounds.take(ids + 1, mode="clip")
        return starts, self.bounds.take(ids + 2, mode="clip") - starts


# The lists of all nodes: ``of`` gives places from which ``relationships`` and ``neighbours`` can be
# taken, ``step`` apart, for as long as this object lives.
FlatLists = _Lists | ListPages


class _Flat:
    """The flat form of an adjacency, and the groups that have been written since it was made."""

    __slots__ = ("dirty", "dirty_any", "lists")

    def __init__(self, lists: FlatLists, dirty: BoolArray, dirty_any: bool) -> None:
        self.lists = lists
        self.dirty = dirty  # index: group number + 1; the last one stands for all beyond the end
        self.dirty_any = dirty_any

    def copy(self) -> _Flat:
        return _Flat(self.lists, self.dirty.copy(), self.dirty_any)

    def mark(self, number: int) -> None:
        last = len(self.dirty) - 1
        self.dirty[number + 1 if number < last else last] = True
        self.dirty_any = True

    def expand(self, ids: IntArray) -> Edges:
        lists = self.lists
        starts, counts = lists.of(ids)
        index = spans(starts, counts, lists.step)
        rows = np.repeat(np.arange(len(ids)), counts)
        return rows, lists.relationships.take(index), lists.neighbours.take(index)


class Adjacency:
    """The adjacency lists of one relationship type in one direction, copied on write by group."""

    __slots__ = ("__weakref__", "_debt", "_flat", "epoch", "groups", "is_stored")

    def __init__(self, epoch: Epoch) -> None:
        self.epoch = epoch
        self.groups: dict[int, Group] = {}  # or what stands for it: ``stored/parts.py``
        self._flat: _Flat | None = None
        self._debt = 0
        self.is_stored = False

    def copy(self, epoch: Epoch) -> Adjacency:
        twin = Adjacency(epoch)
        twin.groups = self.groups.copy()
        flat = self._flat
        twin._flat = None if flat is None else flat.copy()
        twin._debt, twin.is_stored = self._debt, self.is_stored
        return twin

    def _own(self, number: int) -> Group:
        group = self.groups.get(number)
        if group is None:
            group = self.groups[number] = Group(self.epoch)
        elif group.epoch is not self.epoch:
            group = self.groups[number] = group.copy(self.epoch)
        elif group.page is not None:
            group.page, group.scattered = None, 0
        if self._flat is not None:
            self._flat.mark(number)
        return group

    # writes (by the root that owns this epoch; the relationship table is up to date already)

    def add_one(self, node: int, relationship: int, neighbour: int, alive: Alive) -> None:
        group = self._own(node >> CHUNK_BITS)
        group.append_one(node & CHUNK_MASK, relationship, neighbour, alive)

    def add(
        self, nodes: IntArray, relationships: IntArray, neighbours: IntArray, alive: Alive
    ) -> None:
        """Add an entry for each relationship. ``relationships`` must be ascending."""
        order, numbers, cuts = sorted_by_chunk(nodes)
        table = np.array((nodes & CHUNK_MASK, relationships, neighbours))
        if order is not None:
            table = table.take(order, axis=1)
        few = _FEW_ENTRIES if len(nodes) < _BULK_ENTRIES else 0
        for number, (start, stop) in zip(numbers, pairwise(cuts), strict=True):
            group = self._own(number)
            if stop - start > few:
                group.append(table[:, start:stop], alive)
                continue
            for local, relationship, neighbour in table[:, start:stop].T.tolist():
                group.append_one(local, relationship, neighbour, alive)

    def remove(self, nodes: IntArray, alive: Alive) -> None:
        """Count one deleted entry for each element of ``nodes`` (repeats allowed)."""
        for number, _, _, count in pieces(nodes):
            self._count_deleted(number, count, ALL_NODES, alive)

    def remove_one(self, node: int, alive: Alive) -> None:
        """Count one deleted entry of a node."""
        self._count_deleted(node >> CHUNK_BITS, 1, 1 << (node & CHUNK_MASK), alive)

    def _count_deleted(self, number: int, count: int, nodes: int, alive: Alive) -> None:
        group = self._own(number)
        group.count_deleted(count, nodes, alive)
        if not group.size:
            del self.groups[number]

    # reads

    def flat(self) -> FlatLists | None:
        """The lists of all nodes in flat form; None if there is none, or it is outdated."""
        flat = self._flat
        return None if flat is None or flat.dirty_any else flat.lists

    def neighbourhood(self, node: int, alive: Alive) -> tuple[IntArray, IntArray]:
        """Relationships and neighbours of one node, ascending by relationship."""
        flat = self._flat
        lists = None if flat is None or flat.dirty_any else flat.lists
        if type(lists) is _Lists and node + 2 < len(lists.bounds):
            low, high = lists.bounds.item(node + 1), lists.bounds.item(node + 2)
            return lists.relationships[low:high], lists.neighbours[low:high]
        group = self.groups.get(node >> CHUNK_BITS)
        if group is None:
            return _EMPTY, _EMPTY
        if group.scattered * _ENTRIES_PER_READ > group.size + CHUNK_IDS:
            if self.is_stored:  # a merge would copy the group into the heap
                page = group.list_page(alive)
                if page is not None:
                    return page.list_of(node & CHUNK_MASK)
            else:
                group = self.groups[node >> CHUNK_BITS] = group.merged(alive)
        return group.neighbourhood(node & CHUNK_MASK, alive)

    def incident(self, table: RelationshipTable, node: int) -> Incident:
        """The relationships and neighbours of one node, as sequences of Python integers."""
        group = self.groups.get(node >> CHUNK_BITS)
        if group is None:
            return _NOT_INCIDENT
        local = node & CHUNK_MASK
        relationships: list[int] = []
        neighbours: list[int] = []
        unordered = False
        for run in group.runs:
            offsets, of_relationships, of_neighbours = run.views
            low, high = offsets[local], offsets[local + 1]
            if low == high:
                continue
            if high - low > _LISTED_MAX:
                many = self.neighbourhood(node, table.mask)
                return many[0].data, many[1].data
            if relationships:
                unordered = unordered or relationships[-1] > of_relationships[low]
                relationships += of_relationships[low:high].tolist()
                neighbours += of_neighbours[low:high].tolist()
            else:
                relationships = of_relationships[low:high].tolist()
                neighbours = of_neighbours[low:high].tolist()
        if group.tail_count:
            for relationship, neighbour in group.in_tail(local):
                # Transactions do not commit in the order in which they took their ids.
                unordered = unordered or bool(relationships and relationships[-1] > relationship)
                relationships.append(relationship)
                neighbours.append(neighbour)
        if unordered or (group.dead and group.nodes_with_dead >> local & 1):
            pairs = zip(relationships, neighbours, strict=True)
            live = sorted([pair for pair in pairs if pair[0] in table])
            return [pair[0] for pair in live], [pair[1] for pair in live]
        return relationships, neighbours

    def degree(self, node: int, table: RelationshipTable) -> int:
        """The number of live entries of one node."""
        group = self.groups.get(node >> CHUNK_BITS)
        if group is not None and group.dead and group.nodes_with_dead >> (node & CHUNK_MASK) & 1:
            return len(self.incident(table, node)[0])
        return self.entry_count(node)

    def entry_count(self, node: int) -> int:
        """The number of entries of one node, dead ones included: an upper bound of its degree."""
        group = self.groups.get(node >> CHUNK_BITS)
        if group is None:
            return 0
        local = node & CHUNK_MASK
        total = 0
        if group.tail_count:
            offsets = (group.older.sorted or group.older.sort())[0]
            total = offsets[local + 1] - offsets[local] + len(group.latest.get(local, ()))
        for run in group.runs:
            offsets = run.views[0]
            total += offsets[local + 1] - offsets[local]
        return total

    def degree_max(self, count: int) -> int:
        """An upper bound on any node's number of entries. ``count`` is the total."""
        flat = self._flat
        return count if flat is None or flat.dirty_any else flat.lists.longest

    def degrees(self, ids: IntArray, alive: Alive) -> IntArray:
        """Count the live entries of each of the nodes ``ids``."""
        flat = self._flat
        if flat is not None and not flat.dirty_any:
            return flat.lists.of(ids)[1]
        counts = np.zeros(len(ids), dtype=np.int64)
        for number, rows, offsets, _ in pieces(ids):
            group = self.groups.get(number)
            if group is not None:
                if isinstance(offsets, slice):
                    offsets = np.arange(offsets.start, offsets.stop)
                counts[rows] = group.degrees(offsets, alive)
        return counts

    def expand(self, ids: IntArray, alive: Alive) -> Edges:
        """Return the live entries of the nodes ``ids``, ordered by row and relationship."""
        flat = self._flat
        if flat is None:
            return self._expand_groups(ids, alive)
        if not flat.dirty_any:
            return flat.expand(ids)
        dirty = flat.dirty.take((ids >> CHUNK_BITS) + 1, mode="clip")
        slow = np.flatnonzero(dirty)
        if not slow.size:
            return flat.expand(ids)
        quick = np.flatnonzero(~dirty)
        rows, relationships, neighbours = self._expand_groups(ids[slow], alive)
        if not quick.size:
            return rows, relationships, neighbours
        more = flat.expand(ids[quick])
        both = np.concatenate((quick[more[0]], slow[rows]))
        order = _row_order(both, len(ids))  # a row is in one of the two, so this is total
        return (
            both[order],
            np.concatenate((more[1], relationships))[order],
            np.concatenate((more[2], neighbours))[order],
        )

    def _expand_groups(self, ids: IntArray, alive: Alive) -> Edges:
        if not len(ids) or not self.groups:
            return _EMPTY, _EMPTY, _EMPTY
        if is_scattered(ids, _NODES_PER_PIECE):
            return self._expand_singly(ids, alive)
        found: list[Edges] = []
        parts = pieces(ids)
        simple = True
        for number, rows, offsets, _ in parts:
            group = self.groups.get(number)
            if group is None:
                continue
            if isinstance(offsets, slice):
                offsets = np.arange(offsets.start, offsets.stop)
            simple = simple and len(group.runs) + (group.tail_count > 0) == 1
            local_rows, relationships, neighbours = group.expand(offsets, alive)
            if isinstance(rows, slice):
                found.append((local_rows + rows.start, relationships, neighbours))
            else:
                found.append((rows[local_rows], relationships, neighbours))
        self._owe(len(parts), alive)
        edges = _concatenated(found)
        if simple and isinstance(parts[0].rows, slice):
            return edges
        order = np.lexsort((edges[1], edges[0]))
        return edges[0][order], edges[1][order], edges[2][order]

    def _expand_singly(self, ids: IntArray, alive: Alive) -> Edges:
        rows: list[int] = []
        found: list[tuple[IntArray, IntArray]] = []
        for row, node in enumerate(ids.tolist()):
            if node >> CHUNK_BITS in self.groups and self.entry_count(node):
                rows.append(row)
                found.append(self.neighbourhood(node, alive))
        if not rows:
            return _EMPTY, _EMPTY, _EMPTY
        self._owe(len(rows) // _NODES_PER_PIECE + 1, alive)
        relationships, neighbours = zip(*found, strict=True)
        repeated = np.array(rows, dtype=np.int64).repeat(list(map(len, neighbours)))
        return repeated, np.concatenate(relationships), np.concatenate(neighbours)

    def _owe(self, groups: int, alive: Alive) -> None:
        """Count work that a flat form would have saved, and build one if that pays."""
        self._debt += groups
        spare = self._debt - len(self.groups) - 16
        if spare > 0 and self.is_stored:
            self._make_pages(alive)
        elif spare > 0 and spare > self._size() // _ENTRIES_PER_PIECE:
            self._flatten(alive)

    def _size(self) -> int:
        return sum([group.size for group in self.groups.values()])

    def _flatten(self, alive: Alive) -> None:
        self._debt = 0
        numbers = sorted(self.groups)
        group_count = numbers[-1] + 1
        if group_count > 8 * len(numbers) + 64:
            return
        groups = self.groups.copy()
        total = sum([group.size - group.dead for group in groups.values()])
        if not SPARE_MEMORY.has_room(16 * (total + group_count * CHUNK_IDS)):
            return
        bounds = zeros_with_holes(group_count * CHUNK_IDS + 3, np.int64, len(numbers) / group_count)
        relationships = np.empty(total, dtype=np.int64)
        neighbours = np.empty(total, dtype=np.int64)
        position = 0
        for number in range(group_count):
            start = number * CHUNK_IDS + 1
            if number not in groups:
                if position:
                    bounds[start : start + CHUNK_IDS + 1] = position
                continue
            part = groups.pop(number).entries(alive)
            end = position + len(part[0])
            relationships[position:end] = part[1]
            neighbours[position:end] = part[2]
            offsets = bounds[start : start + CHUNK_IDS + 1]
            offsets[0] = position
            np.cumsum(np.bincount(part[0], minlength=CHUNK_IDS), out=offsets[1:])
            offsets[1:] += position
            group = Group(None)
            group.runs = (Run(offsets, neighbours, relationships),)
            group.size = end - position
            self.groups[number] = group
            position = end
        assert position == total, "each group counts its dead entries"
        bounds[-1] = position
        dirty = np.zeros(group_count + 2, dtype=np.bool_)
        self._flat = _Flat(_Lists(bounds, relationships, neighbours), dirty, False)

    def _make_pages(self, alive: Alive) -> None:
        """Make a page table the flat form. Groups that are left out of it count as dirty."""
        self._debt = 0
        groups = self.groups.copy()
        last = max(groups)
        if last > _PAGES_SPARSENESS_MAX * len(groups):
            return
        unread = {n for n, group in groups.items() if group.runs and not group.runs[0].is_read}
        if worth_reading(len(unread), len(groups)):
            unread.clear()
        dirty = np.zeros(last + 3, dtype=np.bool_)
        pages = {}
        for number, group in groups.items():
            page = None if number in unread else group.list_page(alive)
            if page is None:
                dirty[number + 1] = True
            else:
                pages[number] = page
        self._flat = _Flat(ListPages(pages, CHUNK_BITS), dirty, len(pages) < len(groups))

    def exchanged(self) -> None:
        """Let go of the flat form, after runs were replaced by stored ones of equal contents."""
        flat, self._flat = self._flat, None
        if flat is not None:
            self._debt = len(self.groups) + 16  # the next expansion makes a page table

    def stale_part(self) -> float:
        """The fraction of the flat arrays that later writes have made obsolete, from 0 to 1."""
        flat = self._flat
        if flat is None or not flat.dirty_any or not isinstance(flat.lists, _Lists):
            return 0.0
        viewed = [run for group in list(self.groups.values()) for run in _views(group, flat)]
        return 1 - sum(map(len, viewed)) / max(len(flat.lists.neighbours), 1)

    def leave_flat(self) -> None:
        """Copy each group's entries out of the flat arrays, so that those can be freed."""
        flat, self._flat, self._debt = self._flat, None, 0
        for number, group in list(self.groups.items()):
            if flat is not None and (views := _views(group, flat)):
                own = self._own(number)
                own.runs = tuple(run.copy() if run in views else run for run in own.runs)

    def memory_bytes(self) -> int:
        """Bytes of runs and tails, shared ones included."""
        total = 0
        for group in self.groups.values():
            total += len(group.runs) * (CHUNK_IDS + 1) * 8 + group.size * 16
            total += group.tail_count * 8
        return total


def _views(group: Group, flat: _Flat) -> list[Run]:
    """The runs of a group that are views of the flat arrays."""
    return [run for run in group.runs if run.is_read and run.neighbours is flat.lists.neighbours]


def _row_order(rows: IntArray, count: int) -> npt.NDArray[Any]:
    keys: npt.NDArray[Any] = rows.astype(np.uint16) if count <= 65_536 else rows
    return np.argsort(keys, kind="stable")
