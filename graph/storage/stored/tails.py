"""The older entries of an adjacency group's tail, which the group's copies share."""

from __future__ import annotations

from typing import Any

import numpy as np

from rayft.graph.storage.chunked import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.stored.blocks import Block, Extent, Source
from rayft.graph.values.vector import IntArray

__all__ = ["NO_ENTRIES", "ByNode", "Tail", "by_node_of", "table_of"]

ByNode = dict[int, tuple[tuple[int, int], ...]]  # relationship and neighbour of each entry
# Offsets as a run has them, but into a list of the table's columns; that list; and the table's
# relationships and neighbours.
Sorted = tuple[memoryview, memoryview, memoryview, memoryview]

NO_ENTRIES: IntArray = np.empty((3, 0), dtype=np.int64)


def by_node_of(table: IntArray) -> ByNode:
    """The entries of a table with rows of local nodes, relationships and neighbours."""
    by_node: ByNode = {}
    for node, relationship, neighbour in zip(*table.tolist(), strict=True):
        by_node[node] = (*by_node.get(node, ()), (relationship, neighbour))
    return by_node


def _sorted_of(table: IntArray) -> Sorted:
    """Order a table by node. A dictionary of its entries would take far more memory."""
    nodes = table[0].astype(np.uint16)
    offsets = np.bincount(nodes + 1, minlength=CHUNK_IDS + 1).cumsum(dtype=np.uint16)
    order = nodes.argsort(kind="stable").astype(np.uint16)
    return offsets.data, order.data, table[1].data, table[2].data


_NONE_SORTED = _sorted_of(NO_ENTRIES)


def table_of(data: bytes | memoryview, count: int) -> IntArray | None:
    """A view of a stored table with ``count`` entries; None if it is malformed."""
    if len(data) != 24 * count:
        return None
    table = np.frombuffer(data, np.int64).reshape(3, count)
    return None if (table[0] >> CHUNK_BITS).any() else table


class Tail:
    """An immutable table of ``count`` unsorted entries, in the heap or in ``block``.

    The first read of a single node has the table ``sorted``. ``page`` is kept for page
    tables: some runs, and where the lists lie that they and this table make together.
    """

    __slots__ = ("__weakref__", "_extent", "_table", "block", "count", "page", "sorted")

    def __init__(self, table: IntArray) -> None:
        self._table: IntArray | None = table
        self._extent: Extent | None = None  # where the table lies, if it is not in the heap
        self.count: int = table.shape[1]
        self.sorted = None if self.count else _NONE_SORTED
        self.block: Block | None = None
        self.page: Any = None

    @staticmethod
    def in_block(block: Block, count: int) -> Tail:
        """A tail that reads its block at its first use."""
        tail = Tail(NO_ENTRIES)
        tail.block, tail.count, tail._extent, tail._table = block, count, block.extent, None
        tail.sorted = None
        return tail

    @property
    def table(self) -> IntArray:
        """Rows of local nodes, relationships and neighbours. Raises ``CorruptionError``."""
        table = self._table
        if table is None:
            assert self._extent is not None and self.block is not None
            table = self._table = table_of(self._extent.read(), self.count)
            if table is None:
                raise self.block.malformed()
        return table

    def sort(self) -> Sorted:
        found = self.sorted = _sorted_of(self.table)
        return found

    def adopt(self, source: Source) -> None:
        """Read the table from its block from now on, if ``source`` has that."""
        block = self.block
        if block is not None and block.locate(source) and self._extent is not block.extent:
            self._extent, self._table, self.sorted = block.extent, None, None
