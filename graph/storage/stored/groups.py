"""Adjacency as blocks.

Each run of a group is a block: its 4,097 offsets, and then the relationship and the neighbour of
each entry side by side. The older part of the tail is a block too, unless the tail is short. The
group's patch (``parts.py``) has its latest entries and what it knows of deleted ones. So a few new
or deleted relationships add no block.

Runs are merged when they are written, unless the first is far larger than the rest: a page table
points into one run of each group, and copies the lists of nodes that have entries elsewhere.
"""

from __future__ import annotations

import struct
import weakref
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.adjacency import ALL_NODES, Adjacency, Group, Run, merged
from rayft.graph.storage.chunked import CHUNK_IDS
from rayft.graph.storage.stored.blocks import (
    Block,
    Directory,
    Listing,
    Shared,
    Sink,
    Source,
    Steps,
    put,
)
from rayft.graph.storage.stored.parts import Blocks, StoredPart, Unopened, open_parts, write_parts
from rayft.graph.storage.stored.tails import NO_ENTRIES, Tail, by_node_of, table_of

__all__ = ["adopt_groups", "open_groups", "write_groups"]

# A run is written again with the later ones if it is at most so many times as large as they are.
_MERGE_RATIO = 16
# Entries of a tail that stands in the patch as a whole.
_SHORT_TAIL_MAX = 16
_OFFSETS_BYTES = 8 * (CHUNK_IDS + 1)
# A patch: the numbers of dead and of latest entries, a table of the latter, and the nodes that have
# dead ones. Those are listed in 16 bits each, or have a bit each if that is shorter.
_PATCH_HEAD = struct.Struct("<qH")
_MASK_BYTES = CHUNK_IDS // 8
# A block's number of entries has this bit if the block is a tail.
_TAIL_BIT = 1 << 62


class _UnreadRun(Run):
    """A stored run, which reads its block and becomes a ``Run`` at its first use."""

    is_read = False

    __slots__ = ()

    def __init__(self, block: Block, size: int) -> None:
        self.block, self.extent, self.size, self.merged_into = block, block.extent, size, None

    def __getattr__(self, name: str) -> Any:
        if name not in ("neighbours", "offsets", "relationships", "views"):
            raise AttributeError(name)
        assert self.block is not None and self.extent is not None
        data = self.extent.read()
        if len(data) != _OFFSETS_BYTES + 16 * self.size:
            raise self.block.malformed()
        offsets = np.frombuffer(data, np.int64, CHUNK_IDS + 1)
        # Page tables rely on this.
        if offsets[0] or offsets[-1] != self.size or (offsets[1:] < offsets[:-1]).any():
            raise self.block.malformed()
        pairs = np.frombuffer(data, np.int64, offset=_OFFSETS_BYTES)
        ready = Run(offsets, pairs[1::2], pairs[0::2])
        self.offsets, self.views = offsets, ready.views
        self.relationships, self.neighbours = ready.relationships, ready.neighbours
        self.__class__ = Run  # type: ignore[assignment]
        return getattr(self, name)


def _run_in(block: Block, size: int) -> Run:
    """The run in a block that has a place. It is one object for all groups that have it."""
    run: Run | None = block.parsed and block.parsed()
    if run is None or run.extent is not block.extent or run.size != size:
        run = _UnreadRun(block, size)
        block.parsed = weakref.ref(run)
    return run


class _UnreadGroup(Group):
    """A stored group, which decodes its patch and becomes a ``Group`` when that is first used."""

    __slots__ = ()

    def __init__(self, runs: tuple[Run, ...], older: Tail, patch: bytes) -> None:
        self.epoch = self.page = self.latest_table = None
        self.runs, self.older, self.patch, self.scattered = runs, older, patch, 0
        self.dead, latest = _PATCH_HEAD.unpack_from(patch) if patch else (0, 0)
        self.tail_count = older.count + latest
        self.size = self.tail_count + sum([run.size for run in runs])

    def __getattr__(self, name: str) -> Any:
        if name not in ("latest", "nodes_with_dead"):
            raise AttributeError(name)
        patch, count = self.patch or b"", self.tail_count - self.older.count
        end = _PATCH_HEAD.size + 24 * count
        table = table_of(patch[_PATCH_HEAD.size : end], count) if count else NO_ENTRIES
        nodes = _nodes_of(patch[end:])
        if table is None or nodes is None or bool(nodes) != bool(self.dead):
            raise _malformed()
        # Nobody writes to an opened group, so two threads may both decode it.
        self.latest, self.nodes_with_dead = by_node_of(table), nodes
        self.__class__ = Group  # type: ignore[assignment]
        return getattr(self, name)


def _malformed() -> CorruptionError:
    return CorruptionError("the patch of an adjacency group of the stored graph is malformed")


def _nodes_bytes(group: Group) -> bytes:
    """The nodes that may have dead entries, as a patch has them."""
    if not group.dead:
        return b""
    if group.nodes_with_dead == ALL_NODES:
        return b"\xff"
    nodes = np.flatnonzero(group.marked_nodes()).astype("<u2")
    if nodes.nbytes < _MASK_BYTES:
        return nodes.tobytes()
    return group.nodes_with_dead.to_bytes(_MASK_BYTES, "little")


def _nodes_of(data: bytes) -> int | None:
    """The bit mask that ``_nodes_bytes`` has encoded; None if it is malformed."""
    if len(data) == _MASK_BYTES:
        return int.from_bytes(data, "little")
    if len(data) % 2:
        return ALL_NODES if data == b"\xff" else None
    nodes = set(memoryview(data).cast("H"))
    return sum([1 << node for node in nodes]) if max(nodes, default=0) < CHUNK_IDS else None


def write_groups(adjacency: Adjacency, sink: Sink, top: Listing) -> Steps[None]:
    """Write an adjacency that nobody changes, and list its directories in ``top``."""
    return write_parts(adjacency.groups, partial(_write_group, sink), sink, top)


def _write_group(sink: Sink, group: Group) -> StoredPart:
    blocks, older = _write_runs(group.runs, sink), group.older
    has_block = older.block is not None or (older.count and group.tail_count > _SHORT_TAIL_MAX)
    if has_block:
        block = older.block
        if block is None or not block.keep(sink):
            block = older.block = Block(put(sink, older.table.tobytes()))
        blocks.append((block, older.count | _TAIL_BIT))
    if type(group) is _UnreadGroup and group.patch is not None:
        return tuple(blocks), group.patch
    table = group.latest_entries() if has_block else group.tail
    if not table.size and not group.dead:
        return tuple(blocks), b""
    head = _PATCH_HEAD.pack(group.dead, table.shape[1])
    return tuple(blocks), head + table.tobytes() + _nodes_bytes(group)


def _write_runs(runs: tuple[Run, ...], sink: Sink) -> list[tuple[Block, int]]:
    """Write the runs of a group, and return the blocks with their numbers of entries."""
    size = sum(map(len, runs))
    if len(runs) > 1 and len(runs[0]) <= _MERGE_RATIO * (size - len(runs[0])):
        known = runs[-1].merged_into
        if known is None or known[0] != runs[:-1] or not known[1].keep(sink):
            whole = Run.of(*merged([run.entries() for run in runs]))
            known = runs[-1].merged_into = runs[:-1], _write_run(whole, sink)
        return [(known[1], size)]
    written = []
    for run in runs:
        block = run.block
        if block is None or not block.keep(sink):
            block = run.block = _write_run(run, sink)
        written.append((block, len(run)))
    return written


def _write_run(run: Run, sink: Sink) -> Block:
    low, high = run.offsets.item(0), run.offsets.item(CHUNK_IDS)
    numbers = np.empty(CHUNK_IDS + 1 + 2 * len(run), dtype=np.int64)
    numbers[: CHUNK_IDS + 1] = run.offsets - low
    numbers[CHUNK_IDS + 1 :: 2] = run.relationships[low:high]
    numbers[CHUNK_IDS + 2 :: 2] = run.neighbours[low:high]
    return Block(put(sink, numbers.tobytes()))


class _GroupForm:
    kind = "group"

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> Group:
        if 0 < len(patch) < _PATCH_HEAD.size:
            raise _malformed()
        runs = [_run_in(block, size) for block, size in blocks if size < _TAIL_BIT]
        # A tail keeps the page of one combination of runs, so each combination has its own.
        group = _UnreadGroup(tuple(runs), shared.part(blocks, partial(_tail, blocks)), patch)
        if not 0 <= group.dead <= group.size:
            raise _malformed()
        return group

    def fits(self, part: Group, patch: bytes) -> bool:
        # Which of its entries are dead may differ between roots that store a group alike.
        return part.patch == patch and not part.dead


def _tail(blocks: Blocks) -> Tail:
    if blocks and blocks[-1][1] >= _TAIL_BIT:
        return Tail.in_block(blocks[-1][0], blocks[-1][1] - _TAIL_BIT)
    return Tail(NO_ENTRIES)


def open_groups(adjacency: Adjacency, top: Directory) -> None:
    """Give an empty adjacency the groups that ``top`` lists next."""
    adjacency.is_stored = True
    open_parts(adjacency, "groups", _GroupForm(), top)


def adopt_groups(adjacency: Adjacency, source: Source) -> None:
    """Exchange the runs and tails that have been written for stored ones."""
    if isinstance(groups := adjacency.groups, Unopened):
        groups.locate(source)
        return
    for group in list(groups.values()):
        runs = _stored_runs(group.runs, source)
        if runs != group.runs:
            group.runs, group.page, group.older.page = runs, None, None
        group.older.adopt(source)
    if adjacency.is_stored:  # another root may have exchanged the runs of groups that it shares
        adjacency.exchanged()


def _stored_runs(runs: tuple[Run, ...], source: Source) -> tuple[Run, ...]:
    for count in range(len(runs), 1, -1):
        known = runs[count - 1].merged_into
        if known is not None and known[0] == runs[: count - 1] and known[1].locate(source):
            runs = (_run_in(known[1], sum(map(len, runs[:count]))), *runs[count:])
            break
    return tuple([_stored_run(run, source) for run in runs])


def _stored_run(run: Run, source: Source) -> Run:
    block = run.block  # once: a backup that writes the run meanwhile may replace it
    if block is not None and block.locate(source) and run.extent is not block.extent:
        return _run_in(block, len(run))
    return run
