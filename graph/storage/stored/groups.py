"""Adjacency as blocks.

Each run of a group is a block: its 4,097 offsets, and then the relationship and the neighbour of
each entry side by side. The tail is a block too, unless it is short enough for the directory. So
new relationships cost their groups' tails, and deleted ones a count.

Runs are merged when they are written, unless the first is far larger than the rest: a page table
points into one run of each group, and copies the lists of nodes that have entries elsewhere.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import numpy as np

from rayft.graph.limits import ID_MAX
from rayft.graph.storage.adjacency import Adjacency, Group, Run, merged
from rayft.graph.storage.chunked import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.stored.blocks import Block, Directory, Listing, Sink, Source, Steps, put
from rayft.graph.storage.stored.chunks import by_directory
from rayft.graph.values.vector import IntArray

__all__ = ["adopt_groups", "open_groups", "write_groups"]

# A run is written again with the later ones if it is at most so many times as large as they are.
_MERGE_RATIO = 16
# Entries of a tail that stands in the directory.
_SHORT_TAIL_MAX = 16
_NODE_BITS_END = 1 << CHUNK_IDS
_OFFSETS_BYTES = 8 * (CHUNK_IDS + 1)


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


class _UnreadGroup(Group):
    """A stored group, which reads its tail and becomes a ``Group`` when that is first used."""

    __slots__ = ()

    def __init__(self, like: Group, tail: Block, tail_count: int) -> None:
        self.epoch = self.page = self.by_node = None
        self.runs, self.size, self.scattered = like.runs, like.size, 0
        self.dead, self.nodes_with_dead = like.dead, like.nodes_with_dead
        self.tail_block, self.tail_extent, self.tail_count = tail, tail.extent, tail_count
        self.latest = {}

    def __getattr__(self, name: str) -> Any:
        if name not in ("_tail", "older"):
            raise AttributeError(name)
        assert self.tail_block is not None and self.tail_extent is not None
        table = _tail_of(self.tail_extent.read(), self.tail_count)
        if table is None:
            raise self.tail_block.malformed()
        self.older = self._tail = table
        self.__class__ = Group  # type: ignore[assignment]
        return table


def _tail_of(data: bytes | memoryview, count: int) -> IntArray | None:
    """A view of a stored tail with ``count`` entries; None if it is malformed."""
    if len(data) != 24 * count:
        return None
    table = np.frombuffer(data, np.int64).reshape(3, count)
    return None if (table[0] >> CHUNK_BITS).any() else table


def write_groups(adjacency: Adjacency, sink: Sink, top: Listing) -> Steps[None]:
    """Write an adjacency that nobody changes, and list its directories in ``top``."""
    groups = adjacency.groups.copy()
    parts = by_directory(sorted(groups))
    top.numbers(len(parts))
    for numbers in parts:
        listing = Listing()
        for number in numbers:
            group = groups[number]
            runs = _write_runs(group.runs, sink)
            listing.numbers(number, group.dead, group.tail_count, len(runs))
            listing.numbers(*[size for _, size in runs])
            listing.leaves += [block.name for block, _ in runs]
            nodes = group.nodes_with_dead if group.dead else 0
            listing.data(nodes.to_bytes(nodes.bit_length() // 8 + 1, "little", signed=True))
            if group.tail_count <= _SHORT_TAIL_MAX:
                listing.data(group.tail.tobytes())
            else:
                if group.tail_block is None or not group.tail_block.keep(sink):
                    group.tail_block = Block(put(sink, group.tail.tobytes()))
                listing.leaves.append(group.tail_block.name)
            yield
        top.directories.append(listing.put(sink))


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


def open_groups(adjacency: Adjacency, top: Directory) -> None:
    """Give an empty adjacency the groups that ``top`` lists next."""
    for _ in range(top.number()):
        directory = top.next_directory()
        while directory.has_more:
            number, dead, tail_count, run_count = directory.numbers(4)
            if number in adjacency.groups or number >= ID_MAX >> CHUNK_BITS:
                raise directory.malformed()
            runs = tuple([(directory.next_name(), size) for size in directory.numbers(run_count)])
            nodes = int.from_bytes(directory.data(), "little", signed=True)
            tail = directory.data() if tail_count <= _SHORT_TAIL_MAX else directory.next_name()
            form = (runs, dead, nodes, tail_count, tail)
            make = partial(_group, directory, *form)
            # Which of its entries are dead may differ between roots that store a group alike.
            adjacency.groups[number] = make() if dead else directory.share(form, make)
            adjacency.is_stored = True


def _group(
    directory: Directory,
    runs: tuple[tuple[bytes, int], ...],
    dead: int,
    nodes_with_dead: int,
    tail_count: int,
    tail: bytes,
) -> Group:
    group = Group(None)
    group.runs = tuple([directory.share(run, partial(_run, directory, *run)) for run in runs])
    group.size = tail_count + sum([size for _, size in runs])
    group.dead, group.nodes_with_dead = dead, nodes_with_dead
    if dead > group.size or not -1 <= nodes_with_dead < _NODE_BITS_END:
        raise directory.malformed()
    if tail_count > _SHORT_TAIL_MAX:
        return _UnreadGroup(group, directory.block(tail), tail_count)
    if tail_count:
        table = _tail_of(tail, tail_count)
        if table is None:
            raise directory.malformed()
        group.set_tail(table, None)
    return group


def _run(directory: Directory, name: bytes, size: int) -> Run:
    return _UnreadRun(directory.block(name), size)


def adopt_groups(adjacency: Adjacency, source: Source) -> None:
    """Exchange the runs and tails that have been written for stored ones."""
    for number, group in list(adjacency.groups.items()):
        runs = _stored_runs(group.runs, source)
        if runs != group.runs:
            group.runs, group.page = runs, None
        tail = group.tail_block
        if tail is not None and tail.locate(source) and group.tail_extent is not tail.extent:
            adjacency.groups[number] = _UnreadGroup(group, tail, group.tail_count)
    if adjacency.is_stored:  # another root may have exchanged the runs of groups that it shares
        adjacency.exchanged()


def _stored_runs(runs: tuple[Run, ...], source: Source) -> tuple[Run, ...]:
    for count in range(len(runs), 1, -1):
        known = runs[count - 1].merged_into
        if known is not None and known[0] == runs[: count - 1] and known[1].locate(source):
            runs = (_UnreadRun(known[1], sum(map(len, runs[:count]))), *runs[count:])
            break
    return tuple(
        [
            _UnreadRun(run.block, len(run))
            if run.block is not None
            and run.block.locate(source)
            and run.extent is not run.block.extent
            else run
            for run in runs
        ]
    )
