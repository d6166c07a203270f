"""Flat copies: all adjacency lists of the selected types in one array, for bulk reads.

The forks of an adjacency share its flat copy. A fork that changes a node's list marks the node as
stale in the copy, and from then on reads marked nodes from their groups. The marks are shared too,
so forking copies nothing. A mark set by another fork only makes a read slower, never wrong.

The lists normally lie in *groups* of 4,096 nodes (``groups.py``), and a bulk read pays for each
group that it touches. A flat copy has the compressed sparse row (CSR) form instead: one array of
relationship ids, one of neighbour ids, and each node's start and stop in them. A *fork* is a
copy-on-write copy of the graph. The *packing* maps a node's id to its storage slot
(``cells/packing.py``).

For example, if node 0 has the relationships 10 and 11, node 1 has none, and node 2 has 12, then the
relationship ids are ``[10, 11, 12]``, and the nodes have the ranges 0 to 2, 2 to 2, and 2 to 3.
``lists.py`` calls ``flat_copy`` once reads without a copy have cost enough.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.adjacency.groups import AdjacencyGroup
from rayft.graph.storage.adjacency.runs import TYPE_BITS, Array, Edges, Selection, narrowed
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, ChunkIndex
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

# The approximate maximum ratio of the groups that a flat copy covers to the groups that exist.
_SPARSENESS_MAX = 8  # tuning only; tests vary it from 1 to 4


class _GroupPositions(NamedTuple):
    """Maps node ids to positions in a flat copy, in which the groups are concatenated."""

    packing: Packing
    groups: ChunkIndex

    def of_many(self, ids: IntArray) -> IntArray:
        return self.groups.positions(self.packing.slots(ids))

    def of_one(self, node: int) -> int:
        return self.groups.position(self.packing.slot(node))


class FlatAdjacency:
    """Adjacency lists in CSR form. ``positions`` maps node ids to indexes in ``counts``.

    ``counts`` has an empty sentinel at each end, to which out-of-range positions are clipped.
    """

    __slots__ = (
        "_is_stale",
        "_neighbours",
        "_positions",
        "_relationships",
        "_starts",
        "_stops",
        "longest",
    )

    def __init__(
        self,
        positions: Callable[[IntArray], Array],
        counts: Array,
        relationships: Array,
        neighbours: Array,
    ) -> None:
        bounds = np.zeros(len(counts) + 1, dtype=counts.dtype)
        counts.cumsum(dtype=counts.dtype, out=bounds[1:])
        self._positions = positions
        self._starts = bounds[:-1]
        self._stops = bounds[1:]
        self._relationships = relationships
        self._neighbours = neighbours
        self._is_stale = np.zeros(len(counts), dtype=np.bool_)
        self.longest = int(counts.max())  # the maximum degree

    def of(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """Return the start position and the number of entries of each node."""
        positions = self._positions(ids)
        starts = self._starts.take(positions, mode="clip").astype(np.int64, copy=False)
        return starts, self._stops.take(positions, mode="clip") - starts

    def relationships_at(self, index: IntArray) -> IntArray:
        return self._relationships.take(index).astype(np.int64, copy=False)

    def neighbours_at(self, index: IntArray) -> IntArray:
        return self._neighbours.take(index).astype(np.int64, copy=False)

    def expand(self, ids: IntArray, without: IntArray | None = None) -> Edges:
        """Return the edges of the nodes ``ids``. ``without`` has indexes into ``ids`` to skip."""
        starts, counts = self.of(ids)
        if without is not None:
            counts[without] = 0
        index = spans(starts, counts)
        rows = np.arange(len(ids)).repeat(counts)
        return rows, self.relationships_at(index), self.neighbours_at(index)

    def mark(self, positions: IntArray | int) -> None:
        """Mark the nodes at ``positions`` as stale: their lists have changed since the copy."""
        self._is_stale.put(positions, True, mode="clip")

    def marked(self, ids: IntArray) -> BoolArray:
        """Return a mask of the nodes ``ids`` that are marked as stale."""
        return self._is_stale.take(self._positions(ids), mode="clip")

    @property
    def size_bytes(self) -> int:
        arrays = self._starts, self._is_stale, self._relationships, self._neighbours
        return sum([array.nbytes for array in arrays])


class FlatCopy:
    """A cache entry for flat adjacency lists. ``lists`` becomes None when it is evicted."""

    __slots__ = ("__weakref__", "lists")

    def __init__(self, lists: FlatAdjacency) -> None:
        self.lists: FlatAdjacency | None = lists
        COPIES.add(self, lists.size_bytes)

    def drop(self) -> None:
        self.lists = None


class GroupsCopy(FlatCopy):
    """The flat copy of an adjacency. Writes mark the nodes for which it has become stale."""

    __slots__ = ("_positions",)

    def __init__(self, lists: FlatAdjacency, positions: _GroupPositions) -> None:
        super().__init__(lists)
        self._positions = positions

    def mark(self, nodes: IntArray | int) -> None:
        if (lists := self.lists) is not None:
            positions = self._positions
            lists.mark(
                positions.of_many(nodes)
                if isinstance(nodes, np.ndarray)
                else positions.of_one(nodes)
            )


def flat_copy(
    groups: Mapping[int, AdjacencyGroup],
    packing: Packing,
    left_out: set[int],
    types: Selection,
    count: int,
    table: RelationshipTable,
) -> GroupsCopy | None:
    """Build a flat copy of the entries of ``types``, or return None if memory is short.

    ``count`` is an upper bound of the number of these entries.

    The groups ``left_out`` are not copied, and their nodes are marked as stale.
    """
    numbers = sorted(groups)
    index = ChunkIndex(numbers, _SPARSENESS_MAX)
    covered_groups = index.count
    count = min(count, sum([groups[number].size for number in numbers if number not in left_out]))
    count_type = np.dtype(np.int32 if count < 2**31 else np.int64)
    counts_bytes = count_type.itemsize * covered_groups * CHUNK_IDS
    # The copy keeps two 32-bit ids for each entry, and an offset and a mark for each node.
    # ``counts`` is needed only while it is built.
    if not COPIES.has_room(8 * count + counts_bytes + covered_groups * CHUNK_IDS, counts_bytes):
        return None
    positions = _GroupPositions(packing, index)
    end = 0
    counts = np.zeros(covered_groups * CHUNK_IDS + 2, dtype=count_type)
    # The relationship ids and the neighbour ids. Each is widened when an id needs 64 bits.
    columns: list[Array] = [np.empty(count, np.int32), np.empty(count, np.int32)]
    for number in numbers:
        if number in left_out:
            continue
        keys, *ids = groups[number].entries(types, table)
        group_start = index.position(number << CHUNK_BITS)
        # The upper bits of an entry's key are its node's offset in the group.
        counts[group_start : group_start + CHUNK_IDS] = np.bincount(
            keys >> TYPE_BITS, minlength=CHUNK_IDS
        )
        start = end
        end = end + len(keys)
        for column, part in enumerate(map(narrowed, ids)):
            if part.itemsize > columns[column].itemsize:
                columns[column] = columns[column].astype(np.int64)
            columns[column][start:end] = part
    lists = FlatAdjacency(positions.of_many, counts, *columns)
    for number in left_out:
        lists.mark(np.arange(CHUNK_IDS) + index.position(number << CHUNK_BITS))
    return GroupsCopy(lists, positions)
