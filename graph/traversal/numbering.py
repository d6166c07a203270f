"""Numbers the nodes that a search has met, in the order in which it met them.

A search indexes its arrays by these numbers, so its memory is proportional to the part of the graph
that it reaches. The numbers are kept in a dictionary. They move to an array indexed by id only if
the ids are dense, and the search is large enough that zeroing the array costs comparatively little.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import count, filterfalse, islice, repeat

import numpy as np

from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import PIECE_ENTRIES_MAX, Network
from rayft.graph.traversal.subgraph import Positions
from rayft.graph.values.vector import IntArray

# The number of array cells that can be zeroed in the time of one dictionary lookup.
_CELLS_PER_LOOKUP = 1_024  # tuning only; tests vary it from 1 to 16
# ``_NODE_BYTES`` is the memory of one node in the dictionary. The budget is charged in batches,
# whenever more than ``_UNCHARGED_NODES_MAX`` nodes have been added.
_NODE_BYTES = 120
_UNCHARGED_NODES_MAX = 2_048


class NodeNumbers:
    """An insert-only set of nodes, which numbers them from 0 in insertion order."""

    __slots__ = ("_charged", "_held", "_known", "_lookups", "_network", "_table", "count", "has")

    def __init__(self, network: Network) -> None:
        self._network = network
        # ``_known`` and ``_table`` map a node id to its number plus 1, so that 0 means unknown.
        self._known: dict[int, int] = {}
        self._table: Positions | None = None
        self._held: HeldMemory | None = None
        self.count = self._charged = self._lookups = 0
        self.has: Callable[[int], object] = self._known.__contains__

    def has_any(self, nodes: Sequence[int]) -> bool:
        if self._table is None:
            return not self._known.keys().isdisjoint(nodes)
        return any(map(self.has, nodes))

    def add_few(self, nodes: Iterable[int]) -> list[int]:
        """Add nodes, and return those that are new, in order."""
        # The filter is lazy, so it also drops a node that has just been added.
        numbered = zip(filterfalse(self.has, nodes), count(self.count + 1))
        if self._table is None:
            self._known.update(numbered)
            # A dictionary keeps its insertion order, so the new nodes are its last keys.
            new = [*islice(reversed(self._known), len(self._known) - self.count)][::-1]
            self.count += len(new)
            if self.count - self._charged > _UNCHARGED_NODES_MAX:
                self._charge()
            return new
        cells = self._table.data
        new = []
        for node, number in numbered:
            cells[node] = number
            new.append(node)
        self.count += len(new)
        return new

    def add(self, nodes: IntArray) -> IntArray:
        """Add nodes, and return the sorted index of each new node's first occurrence."""
        table = self._table_for(len(nodes))
        if table is None and len(nodes) > PIECE_ENTRIES_MAX:  # split, so that other threads can run
            half = len(nodes) // 2
            return np.concatenate((self.add(nodes[:half]), half + self.add(nodes[half:])))
        if table is None:
            ids = nodes.tolist()
            firsts = dict(zip(reversed(ids), reversed(range(len(ids))), strict=True))
            return np.fromiter(map(firsts.__getitem__, self.add_few(ids)), np.int64)
        places: IntArray = (table.take(nodes) == 0).nonzero()[0]
        new = nodes.take(places)
        table.put(new[::-1], places[::-1])  # of several writes to a cell, the last one stays
        places = places.compress(table.take(new) == places)
        table.put(nodes.take(places), np.arange(self.count + 1, self.count + 1 + len(places)))
        self.count += len(places)
        return places

    def add_new(self, nodes: IntArray) -> None:
        """Add distinct nodes, none of which is known."""
        if (table := self._table_for(len(nodes))) is None:
            self.add(nodes)
            return
        table[nodes] = np.arange(self.count + 1, self.count + 1 + len(nodes), dtype=np.int32)
        self.count += len(nodes)

    def find(self, nodes: IntArray) -> Positions:
        """The number of each node, or -1."""
        table = self._table_for(len(nodes))
        if table is not None:
            return table.take(nodes) - 1
        found = map(self._known.get, nodes.tolist(), repeat(0))
        return np.fromiter(found, np.int64, len(nodes)) - 1

    def _charge(self) -> None:
        if self._table_for(0) is None:
            self._held = self._held or HeldMemory(self._network.budget)
            self._held.add(_NODE_BYTES * (self.count - self._charged))
            self._charged = self.count

    def _table_for(self, lookups: int) -> Positions | None:
        """Return the array that maps node ids to numbers, or None while the dictionary is in use.

        The array is built once enough lookups justify it.
        """
        if self._table is not None:
            return self._table
        self._lookups += lookups
        bound = self._network.dense_bound()
        if bound is None or bound > _CELLS_PER_LOOKUP * (self._lookups + self.count):
            return None
        budget = self._network.budget
        if 4 * bound > max(budget.left_bytes // 8, _NODE_BYTES * (self.count + lookups)):
            return None
        known = np.fromiter(self._known, np.int64, self.count)
        self._held = HeldMemory(budget)
        self._held.add(4 * bound)
        table = self._table = np.zeros(bound, dtype=np.int32)
        table[known] = np.arange(1, self.count + 1)
        self._known, self.has = {}, table.data.__getitem__
        return table
