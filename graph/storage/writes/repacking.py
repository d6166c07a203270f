"""Merges nearly empty chunks into packs, so that storage is proportional to the live entities.

A *survey* scans the chunks of the nodes or of the relationships in order. It merges each run of
adjacent, nearly empty chunks whose entities fit into one chunk (``cells/packing.py``). Each merge
does a bounded amount of work. It changes no ids and no contents, so each server schedules packing
independently.

An entity may be created with an id in the range of a pack: by a long transaction, or by the merge
of a branch. Its chunk is then taken out of the pack first.

A *chunk* has the storage *slots* of 4,096 consecutive ids. A *pack* lists the surviving ids of
several chunks, whose data then lies in the first of them. A *root* is one version of the graph.
``of_nodes`` selects the nodes or the relationships, which are packed separately.

For example, if each of the chunks 0 to 9 has 100 nodes left, they become one pack of 1,000 ids, and
nine chunks of every column are freed. A server calls ``Repacker.pack`` in its maintenance.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
from msgspec import Struct, field

from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.cells.chunked import Chunked
from rayft.graph.storage.cells.packing import Pack
from rayft.graph.storage.cells.relocation import Relocation
from rayft.graph.storage.reading.state import RootState
from rayft.graph.values.vector import IntArray

# A chunk with more entities than this is not packed, because reads of a pack must translate ids.
_THIN_ENTITIES_MAX = CHUNK_IDS // 8
# The minimum number of adjacent chunks that are worth merging. Two are enough if the next chunk
# would not fit, or if the merge combines existing packs.
_RUN_CHUNKS_MIN = 4  # tuning only; tests vary it from 2 to 3
# The work limits of one merge: the chunks that it reads from all arrays together, and the adjacency
# entries that it reads.
_STEP_CHUNKS_MAX = 1_024  # tuning only; tests vary it from 256 to 16
_STEP_ENTRIES_MAX = 1 << 18
# No survey (a scan for chunks to pack) starts while at least this fraction of all slots is in use.
_FULL_FRACTION = 0.75
# A survey is due once the ids deleted or skipped since the last survey reach this fraction of the
# live ids. So surveys have a constant amortized cost per deletion.
_CHURN_FRACTION = 1 / 16


class _PackingSurvey(NamedTuple):
    unused_ids: int  # the number of deleted or skipped ids when the survey began
    next_chunk: int | None  # where to resume; None once the survey has ended


class Repacker:
    """Incrementally merges the nearly empty chunks of one database, resuming where it stopped.

    Its state only saves work: any state is correct for any root.
    """

    __slots__ = ("_surveys",)

    def __init__(self) -> None:
        self._surveys = [_PackingSurvey(0, None)] * 2  # indexed by ``of_nodes``

    def pack(
        self, root: RootState, *, thorough: bool = False, goes_on: Callable[[], bool] = lambda: True
    ) -> bool:
        """Merge nearly empty chunks while ``goes_on()`` is true. Return whether any were merged.

        Only the thread that may change ``root`` may call this. ``thorough`` restarts the scan even
        if little was deleted. A ``CorruptionError`` leaves the root consistent.
        """
        changed = False
        for of_nodes in (True, False):
            unused_ids, start = self._due(root, of_nodes, thorough)
            if start is None:
                continue
            for numbers, resume_at in _runs_to_merge(root, of_nodes, start):
                self._surveys[of_nodes] = _PackingSurvey(unused_ids, resume_at)
                if numbers:
                    pack_chunks(root, of_nodes, numbers)
                    changed = True
                if (numbers or resume_at > start) and not goes_on():
                    return changed
            self._surveys[of_nodes] = _PackingSurvey(unused_ids, None)
        return changed

    def is_due(self, root: RootState) -> bool:
        """Whether ``pack`` would begin or continue a scan for chunks to merge. Reads no block."""
        return any(self._due(root, nodes, False).next_chunk is not None for nodes in (True, False))

    def _due(self, root: RootState, of_nodes: bool, thorough: bool) -> _PackingSurvey:
        """Return the survey to run now. Its ``next_chunk`` is None if there is nothing to do."""
        survey = self._surveys[of_nodes]
        entities = root.alive if of_nodes else root.table
        unused_ids = _next_id(root, of_nodes) - entities.count
        has_churned = abs(unused_ids - survey.unused_ids) > _CHURN_FRACTION * entities.count
        chunk_count = max(len(entities.chunks), len(entities.packing.packs))
        # Too few ids are unused to save a chunk, or a deleted node still has relationships.
        if unused_ids < CHUNK_IDS or root.dangling:
            return _PackingSurvey(unused_ids, None)
        is_wasteful = entities.count < _FULL_FRACTION * CHUNK_IDS * chunk_count
        if thorough or (survey.next_chunk is None and has_churned and is_wasteful):
            return _PackingSurvey(unused_ids, 0)
        return survey


def _entities(root: RootState, of_nodes: bool) -> Chunked:
    return root.alive if of_nodes else root.table


def _next_id(root: RootState, of_nodes: bool) -> int:
    return root.next_node_id if of_nodes else root.next_relationship_id


def _live_offsets(entities: Chunked, number: int) -> IntArray:
    chunk = entities.chunks.get(number)
    return np.empty(0, np.int64) if chunk is None else (chunk.first_array != 0).nonzero()[0]


class _ChunkRun(Struct):
    """Neighbouring chunks that could become one pack."""

    numbers: list[int] = field(default_factory=list)
    entities: int = 0
    entries: int = 0  # the number of adjacency entries
    chunks: int = 0  # the number of chunks in all columns, bitmaps and adjacencies
    packs: int = 0
    is_half_dead: bool = False  # whether one of the packs has lost at least half of its entities

    def has_room(self, other: _ChunkRun) -> bool:
        return (
            self.entities + other.entities <= CHUNK_IDS
            and self.entries + other.entries <= _STEP_ENTRIES_MAX
            and (self.chunks + other.chunks <= _STEP_CHUNKS_MAX or len(self.numbers) < 2)
        )

    def extend(self, other: _ChunkRun) -> None:
        self.numbers += other.numbers
        self.entities += other.entities
        self.entries += other.entries
        self.chunks += other.chunks
        self.packs += other.packs
        self.is_half_dead |= other.is_half_dead

    def is_worth_merging(self, is_full: bool) -> bool:
        """Whether to merge this run. ``is_full`` says that the next chunk did not fit into it."""
        least = 2 if is_full or self.packs > 1 else _RUN_CHUNKS_MIN
        return len(self.numbers) >= least or self.is_half_dead


def _packing_candidate(root: RootState, of_nodes: bool, number: int) -> _ChunkRun | None:
    """Describe one chunk as a candidate for packing; None if it should not be packed."""
    entities = _entities(root, of_nodes)
    pack = entities.packing.packs.get(number)
    count = len(_live_offsets(entities, number))
    if pack is None and count > _THIN_ENTITIES_MAX:
        return None
    entries = 0
    chunks = 1
    if of_nodes:
        groups = [side.groups.get(number) for side in root.topology.sides()]
        entries = sum([group.size for group in groups if group is not None])
        chunks += len(groups) + len(root.labels_members.dense_in(number))
    chunks += len((root.node_columns if of_nodes else root.relationship_columns).dense_in(number))
    # With this many adjacency entries, the space that packing would save is negligible.
    if entries > _STEP_ENTRIES_MAX:
        return None
    is_half_dead = pack is not None and 2 * count <= pack.size
    return _ChunkRun([number], count, entries, chunks, int(pack is not None), is_half_dead)


def _runs_to_merge(root: RootState, of_nodes: bool, start: int) -> Iterator[tuple[list[int], int]]:
    """Yield (chunks to merge, chunk number at which the scan can resume).

    The list may be empty. The caller must merge its chunks before advancing the iterator.
    """
    entities = _entities(root, of_nodes)
    run = _ChunkRun()
    order = sorted({*entities.order(), *entities.packing.packs})
    newest = _next_id(root, of_nodes) >> CHUNK_BITS  # this chunk is still being filled
    for number in order[bisect_left(order, start) : bisect_left(order, newest)]:
        candidate = _packing_candidate(root, of_nodes, number)
        # This chunk cannot join the current run, which therefore ends.
        if candidate is None or not run.has_room(candidate):
            if run.is_worth_merging(is_full=candidate is not None):
                yield run.numbers, run.numbers[0]
                # If only the work limit of a step ended the run, the new pack may have room left.
                # So the next run starts with that pack.
                packs = _entities(root, of_nodes).packing.packs
                new_pack_numbers = [first for first in packs if run.numbers[0] <= first < number]
                new_packs = [
                    _packing_candidate(root, of_nodes, first) for first in new_pack_numbers
                ]
                run = next(filter(None, new_packs), _ChunkRun())
            if candidate is None or not run.has_room(candidate):
                run = _ChunkRun()
                yield [], number
        if candidate is not None:
            run.extend(candidate)
    if run.is_worth_merging(is_full=False):
        yield run.numbers, newest


def pack_chunks(root: RootState, of_nodes: bool, numbers: list[int]) -> None:
    """Merge neighbouring chunks, which have at most 4,096 entities together, into one pack."""
    entities = _entities(root, of_nodes)
    packing = entities.packing
    ids = np.concatenate([packing.ids_in(one, _live_offsets(entities, one)) for one in numbers])
    assert len(ids) <= CHUNK_IDS
    last = packing.packs[numbers[-1]].last if numbers[-1] in packing.packs else numbers[-1]
    packed = root.fork()  # work on a fork, since a damaged block may interrupt the move
    _relocate(packed, of_nodes, range(numbers[0], last + 1), [Pack.of(ids)] if len(ids) else [])
    root.go_back_to(packed)


def make_slots(root: RootState, of_nodes: bool, new_ids: IntArray) -> None:
    """Make room for ``new_ids`` by unpacking the chunks that they fall into.

    Afterwards the slot of each new id equals the id. If this fails, the root must be discarded.
    """
    packing = _entities(root, of_nodes).packing
    if not packing.stop or new_ids.min() >= packing.stop:
        return
    for pack, rows in packing.by_pack(new_ids):
        # The chunks of the new ids leave the pack. The ids between them form new, smaller packs.
        freed = distinct(new_ids[rows] >> CHUNK_BITS)
        kept = pack.ids[~among(pack.ids >> CHUNK_BITS, freed)]
        parts = np.split(kept, kept.searchsorted(freed << CHUNK_BITS))
        packs = [Pack.of(part) for part in parts if len(part)]
        _relocate(root, of_nodes, range(pack.first, pack.last + 1), packs)


def _relocate(root: RootState, of_nodes: bool, numbers: range, packs: list[Pack]) -> None:
    """Replace the packs in the chunks ``numbers``, and move their data to the new slots."""
    old = _entities(root, of_nodes).packing
    relocation = Relocation(old, old.replaced(numbers, packs), numbers)
    if of_nodes:
        relocation.move(root.own_alive())
        root.own_labels().relocate(relocation)
        root.own_node_columns().relocate(relocation)
        for side in root.own_topology().sides():
            side.relocate(relocation, root.table)
    else:
        relocation.move(root.own_table())
        root.own_relationship_columns().relocate(relocation)
    root.set_packing(of_nodes, relocation.new)
