"""Reads the relationship lists of a graph in storage version 2, which release 0.3.0 wrote.

That version has a separate adjacency structure for each relationship type and direction.

There, the entries of one type in a group of nodes are a part (``stored/chunk_directories.py``) of
their own::

    a run:     a block of 4,097 offsets, and then each entry's relationship and neighbour
    the tail:  a block with a table: all local nodes, all relationships, all neighbours
    the patch: i64 dead entries, u16 entries of a table, that table, the nodes with dead entries

All numbers are i64. An opened group has runs that convert these when they are read.

``reader.py`` calls ``open_sides``, which merges those structures into the current form. A *side* is
one direction, and a *group* has the lists of 4,096 consecutive nodes. An *entry* is one
relationship in a node's list, and is *dead* if it was deleted. A *run* is an array of entries,
sorted by node. The *tail* and the *patch* hold newer entries. A *local* node is a node's position
within its group.
"""

import struct
from collections import defaultdict
from functools import partial
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.adjacency import Topology
from rayft.graph.storage.adjacency.groups import AdjacencyGroup
from rayft.graph.storage.adjacency.runs import (
    TYPE_BITS,
    AdjacencyRun,
    Entries,
    RunArrays,
    concatenated,
    ordered,
)
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    Shared,
)
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.stored.chunk_directories import ChunkRecord, read_directories
from rayft.graph.storage.stored.groups import malformed_patch, nodes_of

_PATCH_HEAD = struct.Struct("<qH")
# A block's number of entries has this bit if the block is a tail.
_TAIL_BIT = 1 << 62


class _LegacyPiece(NamedTuple):
    """``size`` adjacency entries of one type in storage version 2, from a block or a patch."""

    type: int
    size: int
    is_table: bool
    data: Block | bytes

    def entries(self) -> Entries:
        """Decode and check the entries. Returns their keys, relationships and neighbours."""
        type_number, size, is_table, stored = self
        data = stored.read() if isinstance(stored, Block) else stored
        malformed = stored.malformed if isinstance(stored, Block) else malformed_patch
        if len(data) != 8 * (3 * size if is_table else CHUNK_IDS + 1 + 2 * size):
            raise malformed()
        numbers = np.frombuffer(data, np.int64)
        if is_table:
            local, relationships, neighbours = numbers.reshape(3, size)
            if (local >> CHUNK_BITS).any():
                raise malformed()
        else:
            offsets = numbers[: CHUNK_IDS + 1]
            if offsets[0] or offsets[-1] != size or (offsets[1:] < offsets[:-1]).any():
                raise malformed()
            local = np.arange(CHUNK_IDS).repeat(np.diff(offsets))
            relationships, neighbours = numbers[CHUNK_IDS + 1 :].reshape(size, 2).T
        # In the current form, one key holds both the local node and the type.
        return local << TYPE_BITS | type_number, relationships, neighbours


class _ConvertedRun(AdjacencyRun):
    """A run that is converted from version 2 when it is read, and again after cache eviction."""

    __slots__ = ("_pieces",)

    def __init__(self, pieces: tuple[_LegacyPiece, ...]) -> None:
        super().__init__(sum([piece.size for piece in pieces]))
        self._pieces = pieces

    def _load(self) -> RunArrays:
        arrays = RunArrays.of(ordered(concatenated([piece.entries() for piece in self._pieces])))
        COPIES.add(self, arrays.size_bytes)
        return arrays

    def drop(self) -> None:
        self._arrays = self.views = None

    def locate(self, source: BlockSource) -> None:
        for piece in self._pieces:
            if isinstance(piece.data, Block):
                piece.data.locate(source)

    @property
    def heap_bytes(self) -> int:
        return 0


def _opened_group(parts: dict[int, ChunkRecord], shared: Shared) -> AdjacencyGroup:
    """Open a version 2 group, which has a main run, a tail and a patch for each type.

    The main runs of all types become one run, the tails a second, and the patches a third. Forks
    that differ only in their newest entries can then share the older runs.
    """
    runs: list[_LegacyPiece] = []
    tails: list[_LegacyPiece] = []
    patches: list[_LegacyPiece] = []
    dead = nodes_with_dead = 0
    for type_number, (blocks, patch) in parts.items():
        for block, size in blocks:
            is_tail = size >= _TAIL_BIT
            (tails if is_tail else runs).append(
                _LegacyPiece(type_number, size % _TAIL_BIT, is_tail, block)
            )
        if patch:
            patch_dead, size = _PATCH_HEAD.unpack_from(patch)
            end = _PATCH_HEAD.size + 24 * size  # three numbers of 8 bytes for each entry
            patches.append(_LegacyPiece(type_number, size, True, patch[_PATCH_HEAD.size : end]))
            if patch_dead or len(patch) > end:
                dead += patch_dead
                nodes_with_dead |= nodes_of(patch[end:], patch_dead)
    piece_lists = [
        tuple([piece for piece in pieces if piece.size]) for pieces in (runs, tails, patches)
    ]
    converted = [
        shared.get_or_make(pieces, partial(_ConvertedRun, pieces))
        for pieces in piece_lists
        if pieces
    ]
    group = AdjacencyGroup(None, tuple(converted))
    if dead > group.size:
        raise malformed_patch()
    group.dead = dead
    group.nodes_with_dead = nodes_with_dead
    return group


def open_sides(topology: Topology, type_count: int, side_count: int, top: DirectoryReader) -> None:
    """Open the next ``side_count`` adjacencies in the directory ``top`` into an empty topology."""
    parts_by_group: dict[tuple[int, int], dict[int, ChunkRecord]] = defaultdict(dict)
    for _ in range(side_count):
        side_and_type = top.number()
        if side_and_type >= 2 * type_count:
            raise top.malformed()
        direction, type_number = divmod(side_and_type, type_count)
        for group_number, part in read_directories(top):
            parts_by_group[direction, group_number][type_number] = part
    for (direction, group_number), parts in parts_by_group.items():
        topology.sides()[direction].groups[group_number] = _opened_group(parts, top.shared)
