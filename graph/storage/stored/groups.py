"""Stores adjacency lists as blocks.

Each run of a group is a block::

    i32 the type of all entries or -1, u8 bytes of a relationship, u8 bytes of a neighbour,
    u8 1 if the run is narrow, u8 0
    keys, relationships, neighbours, and for a long run its 4,097 offsets; each padded to 8 bytes

A long run of one type may be *narrow*. It then has no keys, and takes 8 bytes for an entry.

The group's patch (``chunk_directories.py``) has its latest entries and its deletion marks. So a few
new or deleted relationships add no block::

    the latest keys, relationships and neighbours as i64, the nodes that may have dead entries,
    i64 number of dead entries, u16 number of latest entries

The runs before the tail are merged when they are written, one group at a time. A run is merged with
all later ones unless it is far larger than they are, so a reader mostly looks into one or two runs.
That would rewrite all lists at each checkpoint of a bulk load. So a writer may *defer* merges: it
then merges a stored run only when the result is four times its size (size-tiered compaction), and
an entry is rewritten a logarithmic number of times. No merge exceeds ``_MERGED_MAX`` entries.

A *group* has the adjacency lists of 4,096 nodes (``adjacency/groups.py``). It consists of sorted
*runs* of entries, the last of which is the *tail* while it is short, and of a few *latest* entries
that are in no run yet. A *dead* entry is that of a deleted relationship. A *batch* is the adjacent
runs that are merged into one block. To *adopt* blocks is to read from them instead of from memory.

``stored/roots.py`` calls ``write_groups`` for a checkpoint, ``adopt_groups`` after it, and
``open_groups`` to load one. An *entry* is one relationship in one node's list, and its *key*
combines that node's offset in the group with the relationship's type.
"""

import struct
import weakref
from collections.abc import Callable, Iterator
from functools import partial
from itertools import pairwise
from math import inf
from typing import Any

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.adjacency import Adjacency
from rayft.graph.storage.adjacency.buffer import BufferedGroups
from rayft.graph.storage.adjacency.groups import ALL_NODES, AdjacencyGroup, is_tail
from rayft.graph.storage.adjacency.runs import (
    ANY_TYPE,
    TYPE_BITS,
    TYPE_MASK,
    AdjacencyRun,
    RunArrays,
    merged_runs,
    offsets_of,
    offsets_type,
)
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Shared,
    Sink,
    Steps,
    Store,
    put,
)
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.stored.chunk_directories import (
    Blocks,
    ChunkRecord,
    Unopened,
    open_directories,
    write_directories,
)

Runs = tuple[AdjacencyRun, ...]

# A run is merged with the later ones if the ratio of its size to theirs is at most this.
_MERGE_RATIO = 16  # tuning only; tests vary it from 1 to 4
# While merges are deferred, the later runs must have this many times the entries of the first.
_TIER_RATIO = 3  # tuning only; tests vary it from 1 to 3
# The maximum number of entries that a merge produces. A block is written, verified and moved in one
# piece, so this bounds the memory for a group with hubs.
_MERGED_MAX = 1 << 20  # tuning only; tests vary it from 8 to 256
# The minimum size of a run whose offsets are stored. Shorter runs compute them when they are read.
_WITH_OFFSETS_MIN = 1_025
_RUN_HEAD = struct.Struct("<iBB?x")
_PATCH_END = struct.Struct("<qH")
# A patch encodes the nodes with dead entries as a list of 16-bit offsets, or as a bit mask of this
# size if that is shorter.
_MASK_BYTES = CHUNK_IDS // 8
_ID_TYPES: dict[int, np.dtype[Any]] = {4: np.dtype(np.int32), 8: np.dtype(np.int64)}


class _StoredAdjacencyRun(AdjacencyRun):
    """A run whose arrays are views of its block."""

    __slots__ = ()

    def _load(self) -> RunArrays:
        assert self.block is not None and self.extent is not None
        try:
            return _parse_run(self.extent.read(), self.size)
        except (struct.error, KeyError, ValueError) as error:
            raise self.block.malformed() from error


def _parse_run(data: memoryview, size: int) -> RunArrays:
    """Return views of the run of ``size`` entries in a block. Raises if it is malformed."""
    only_type, *widths, is_narrow = _RUN_HEAD.unpack_from(data)
    if is_narrow and not (0 <= only_type <= TYPE_MASK and size >= _WITH_OFFSETS_MIN):
        raise ValueError("an adjacency block has neither keys nor a type and offsets")
    fields = [(_ID_TYPES[4], 0 if is_narrow else size)]
    fields += [(_ID_TYPES[width], size) for width in widths]
    if size >= _WITH_OFFSETS_MIN:
        fields.append((offsets_type(size), CHUNK_IDS + 1))
    arrays = []
    position = _RUN_HEAD.size
    for dtype, count in fields:
        arrays.append(np.frombuffer(data, dtype, count, position))
        # ``-n % 8`` is the padding that rounds ``n`` up to a multiple of 8.
        position += arrays[-1].nbytes + -arrays[-1].nbytes % 8
    keys, relationships, neighbours, *stored_offsets = arrays
    # A key has only the bits of a node's offset and of a type, so any higher bit is damage.
    if position != len(data) or keys.view(np.uint32).max(initial=0) >> TYPE_BITS + CHUNK_BITS:
        raise ValueError("an adjacency block has a wrong length or key")
    offsets = stored_offsets[0] if stored_offsets else offsets_of(keys)
    if offsets[0] or offsets[-1] != size or (offsets[1:] < offsets[:-1]).any():
        raise ValueError("an adjacency block has offsets that are out of bounds")
    return RunArrays(offsets, keys, relationships, neighbours, only_type)


def _write_run(arrays: RunArrays, sink: Sink, narrows: bool) -> Block:
    """Write a run as one block: a narrow one if ``narrows`` is set and the run suits that."""
    offsets, _, relationships, neighbours, only_type = arrays
    is_long = len(relationships) >= _WITH_OFFSETS_MIN
    is_narrow = narrows and is_long and only_type != ANY_TYPE
    columns = (relationships, neighbours) if is_narrow else arrays.entries
    head = _RUN_HEAD.pack(only_type, relationships.itemsize, neighbours.itemsize, is_narrow)
    parts: list[Any] = [head]
    for array in (*columns, offsets) if is_long else columns:
        parts += np.ascontiguousarray(array).data, bytes(-array.nbytes % 8)
    return Block(put(sink, b"".join(parts), is_run=True), is_narrow=is_narrow)


def _shared_run_of_block(block: Block, size: int) -> AdjacencyRun:
    """Return the run in a located block. All groups with that block share one object."""
    # ``block.parsed`` is a weak reference to the shared run, or None.
    run: AdjacencyRun | None = block.parsed and block.parsed()
    if run is None or run.extent is not block.extent or run.size != size:
        run = _StoredAdjacencyRun(size)
        run.block, run.extent = block, block.extent
        block.parsed = weakref.ref(run)
    return run


def malformed_patch() -> CorruptionError:
    return CorruptionError("the patch of an adjacency group of the stored graph is malformed")


def _encode_nodes_with_dead(group: AdjacencyGroup) -> bytes:
    """Encode the set of nodes that may have dead entries, for the group's patch."""
    if not group.dead:
        return b""
    if group.nodes_with_dead == ALL_NODES:
        return b"\xff"
    nodes = np.flatnonzero(group.marked_nodes()).astype("<u2")
    if nodes.nbytes < _MASK_BYTES:
        return nodes.tobytes()
    return group.nodes_with_dead.to_bytes(_MASK_BYTES, "little")


def nodes_of(data: bytes, dead: int) -> int:
    """Decode a patch's bit set of the nodes with dead entries.

    ``dead`` is the number of those entries. Raises ``CorruptionError``.
    """
    # There are three forms: a bit mask, the single byte 0xFF for all nodes, or 16-bit offsets.
    if len(data) == _MASK_BYTES:
        bits = int.from_bytes(data, "little")
    elif len(data) % 2:
        bits = ALL_NODES if data == b"\xff" else -1
    else:
        bits = sum([1 << node for node in set(memoryview(data).cast("H"))])
    if not 0 <= bits <= ALL_NODES or dead < 0 or bool(bits) != bool(dead):
        raise malformed_patch()
    return bits


def reserve_runs(adjacency: Adjacency) -> None:
    """Keep the writes of other forks from merging the runs that are about to be stored.

    A load would replace them before their blocks are adopted, and they would be written again.
    """
    if not isinstance(adjacency.groups, Unopened):
        for group in adjacency.groups.copy().values():
            for run in group.runs:
                run.is_reserved = True


def write_groups(
    adjacency: Adjacency,
    sink: Sink,
    top: DirectoryWriter,
    defers_merges: Callable[[], bool],
    *,
    narrows: bool,
) -> Steps[None]:
    """Write the adjacency lists to ``sink``, and list their directories in ``top``.

    ``adjacency`` must not change meanwhile. ``defers_merges`` is asked for each group anew.
    """
    write = partial(_write_group, sink, defers_merges, narrows)
    return write_directories(adjacency.groups, write, sink, top)


def prepare_deferred_merges(adjacency: Adjacency) -> bool:
    """Return whether the first run of any group waits for a merge. Reads no run.

    If so, the groups are opened, because ``write_groups`` leaves unopened ones as they are.

    Raises:
        CorruptionError: a group's patch is malformed.
    """
    groups, _ = adjacency.unbuffered()
    if isinstance(groups, Unopened):
        sizes = ([size for _, size in blocks] for _, (blocks, _) in groups.stored())
    else:
        sizes = ([run.size for run in group.runs] for group in groups.values())
    # The first run is to be merged if the first batch, which ends at cut 1, has several runs.
    if not any(len(each) > 1 and _batch_bounds(each, None)[1] > 1 for each in sizes):
        return False
    # Copying an ``Unopened`` mapping opens it.
    groups.copy()
    return True


def _write_group(
    sink: Sink, defers_merges: Callable[[], bool], narrows: bool, group: AdjacencyGroup
) -> ChunkRecord:
    """Store a group's runs, merged in batches, and return (blocks, patch)."""
    runs = group.runs
    batches = [runs] if runs else []
    if len(runs) > 1:
        # The number of leading runs that are in blocks already.
        stored_run_count = next(
            (at for at, run in enumerate(runs) if run.extent is None), len(runs)
        )
        bounds = _batch_bounds(
            [run.size for run in runs], stored_run_count if defers_merges() else None
        )
        batches = [runs[start:stop] for start, stop in pairwise(bounds)]
    blocks = tuple([(_write_batch(batch, sink, narrows), _entry_count(batch)) for batch in batches])
    # An unchanged group keeps the patch that it was opened with.
    if group.patch is not None or not (group.latest_count or group.dead):
        return blocks, group.patch or b""
    end = _PATCH_END.pack(group.dead, group.latest_count)
    return blocks, group.latest_table().tobytes() + _encode_nodes_with_dead(group) + end


def _entry_count(runs: Runs) -> int:
    return sum([run.size for run in runs])


def _batch_bounds(sizes: list[int], stored_run_count: int | None) -> list[int]:
    """Divide the runs of a group into batches, each of which is written as one block.

    Returns the position of each batch's first run, and then the number of runs. For runs of 90,000,
    3,000 and 2,000 entries, ``[0, 1, 3]`` would mean that the last two are merged. If merges are
    deferred, ``stored_run_count`` is the number of stored runs at the start.
    """
    # The position of the tail, which is never merged; the number of runs if there is none.
    tail_position = len(sizes) - is_tail(sizes[-1])
    # New runs stay apart from stored ones. The load may replace a new run before the result is
    # adopted, and the next checkpoint would then have to merge the stored ones again.
    first_new_run = min(stored_run_count or 0, tail_position)
    starts_of_stored = _batch_starts(sizes, 0, first_new_run, 1 / _TIER_RATIO)
    return [
        *starts_of_stored,
        *_batch_starts(sizes, first_new_run, tail_position, _MERGE_RATIO),
        *range(tail_position, len(sizes) + 1),
    ]


def _batch_starts(sizes: list[int], first: int, stop: int, ratio: float) -> list[int]:
    """Batch a range of runs, so that a batch's first has at most ``ratio`` times the rest.

    Batches are formed from the newest run backwards. Returns the position of each one's first run.
    """
    starts = []
    while stop > first:
        start = stop - 1
        later_entries = sizes[start]
        for position in reversed(range(first, start)):
            if sizes[position] + later_entries > _MERGED_MAX:
                break
            if sizes[position] <= ratio * later_entries:
                start = position
            later_entries += sizes[position]
        starts.append(start)
        stop = start
    return starts[::-1]


def _write_batch(runs: Runs, sink: Sink, narrows: bool) -> Block:
    """Merge ``runs`` into one block, unless ``sink`` has that block, and return it."""
    last = runs[-1]
    if len(runs) == 1:
        block = last.block
        if block is None or not block.keep(sink):
            block = last.block = _write_run(last.arrays(), sink, narrows)
        return block
    # ``merged_into`` remembers the last such merge: (earlier runs, block name, is narrow).
    earlier = tuple(map(weakref.ref, runs[:-1]))
    last_merge = last.merged_into
    if last_merge is not None:
        merged_before, name, is_narrow = last_merge
        if merged_before == earlier and sink.keep(name):
            return Block(name, is_narrow=is_narrow)
    block = _write_run(merged_runs([run.arrays() for run in runs]), sink, narrows)
    last.merged_into = earlier, block.name, block.is_narrow
    return block


class _GroupFactory:
    """The ``ChunkFactory`` of adjacency groups (``chunk_directories.py``)."""

    kind = "group"

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> AdjacencyGroup:
        group = AdjacencyGroup(
            None, tuple([_shared_run_of_block(block, size) for block, size in blocks])
        )
        group.patch = patch
        if patch:
            # The patch ends with its two counts. Each latest entry takes 24 bytes at its start.
            end = len(patch) - _PATCH_END.size
            group.dead, count = _PATCH_END.unpack_from(patch, end) if end >= 0 else (0, 0)
            group.latest_count = count
            group.size += count
            if 24 * count > end or group.dead > group.size:
                raise malformed_patch()
            if max(struct.unpack_from(f"<{count}Q", patch), default=0) >> TYPE_BITS + CHUNK_BITS:
                raise malformed_patch()
            group.nodes_with_dead = nodes_of(patch[24 * count : end], group.dead)
        return group

    def fits(self, chunk: AdjacencyGroup, patch: bytes) -> bool:
        # Never share a group with dead entries: the same entry may be live in the other root.
        return chunk.patch == patch and not chunk.dead


def open_groups(adjacency: Adjacency, top: DirectoryReader) -> None:
    """Lazily open the next groups in the directory ``top`` into an empty adjacency."""
    open_directories(adjacency, "groups", _GroupFactory(), top, adjacency.packing)


def adopt_groups(adjacency: Adjacency, source: BlockSource) -> None:
    """Replace the runs that have been written by views of their blocks."""
    if isinstance(groups := adjacency.groups, Unopened):
        groups.locate(source)
        return
    if isinstance(groups, BufferedGroups) and (complete := groups.complete()) is not None:
        groups = adjacency.groups = complete
    for group in groups.made() if isinstance(groups, BufferedGroups) else list(groups.values()):
        runs = _adopted_runs(group.runs, source)
        if runs != group.runs:
            group.runs = runs


def _adopted_runs(runs: Runs, source: BlockSource) -> Runs:
    """Replace each run, or each batch that was stored merged, by the run in its block."""
    adopted = []
    stop = len(runs)
    while stop:
        run = runs[stop - 1]
        start = stop - 1
        # ``merged_into`` is (earlier runs, block name, is narrow). It applies only if the same runs
        # still come before this one.
        if (last_merge := run.merged_into) is not None:
            earlier, name, is_narrow = last_merge
            first = max(start - len(earlier), 0)
            block = Block(name, is_narrow=is_narrow)
            if earlier == tuple(map(weakref.ref, runs[first:start])) and block.locate(source):
                run = _shared_run_of_block(block, _entry_count(runs[first:stop]))
                start = first
        adopted.append(_adopted_run(run, source))
        stop = start
    return tuple(adopted[::-1])


def _adopted_run(run: AdjacencyRun, source: BlockSource) -> AdjacencyRun:
    """Return the view of a run's block if ``source`` has that block, and otherwise the run."""
    block = run.block  # read once: a concurrent backup of the run may replace it
    if block is not None and block.locate(source) and run.extent is not block.extent:
        return _shared_run_of_block(block, run.size)
    run.locate(source)
    return run


def purge_groups(adjacency: Adjacency, table: RelationshipTable, store: Store) -> Steps[None]:
    """Erase deleted relationships: rewrite each group that has any, in as few runs as merges allow.

    ``adjacency`` must have been opened from blocks.
    """
    groups = adjacency.groups = adjacency.groups.copy()
    for number in [number for number, group in groups.items() if group.dead]:
        group = groups.pop(number)
        narrows = any(run.block is not None and run.block.is_narrow for run in group.runs)
        runs = []
        for partial_group in _split_for_merging(group):
            entries = partial_group.entries(None, table)
            if size := len(entries[0]):
                block = _write_run(RunArrays.of(entries), store, narrows)
                block.locate(store)
                runs.append(_shared_run_of_block(block, size))
            yield
        if runs:
            groups[number] = AdjacencyGroup(None, tuple(runs))


def _split_for_merging(group: AdjacencyGroup) -> Iterator[AdjacencyGroup]:
    """Split a group into temporary groups, each with as many runs as one merge may take."""
    sizes = [run.size for run in group.runs]
    starts = _batch_starts(sizes, 0, len(sizes), inf)[1:]
    for start, stop in pairwise([0, *starts, len(sizes)]):
        partial_group = group.copy(None) if stop == len(sizes) else AdjacencyGroup(None)
        partial_group.runs = group.runs[start:stop]
        partial_group.dead = group.dead
        partial_group.nodes_with_dead = group.nodes_with_dead
        yield partial_group
