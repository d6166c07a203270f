"""Adjacency lists for sampling and random walks, in the order that ``expand`` returns.

With flat (CSR) lists, sampling reads only the chosen entries. The store's own lists are used if the
call filters nothing out. Otherwise nodes are expanded on demand, until that has cost as much as
building a filtered flat copy. The copy is built through the user's restricted view. It is reused
only for the same restrictions and the same version of the relationships and labels, and counts
towards the memory limit ``COPIES``.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import Final
from weakref import WeakKeyDictionary

import numpy as np

from rayft.graph.authorization.restricted.view import rules_by_names, stored_root
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.adjacency import FlatAdjacency, Topology
from rayft.graph.storage.adjacency.flat import FlatCopy
from rayft.graph.storage.adjacency.runs import narrowed
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.vector import BoolArray, IntArray

# The number of relationships to expand in one batch. A single node's list is never split.
_PIECE_ROWS: Final = 262_144  # tuning only; tests vary it from 1 to 16
# The fixed cost of one expansion, expressed as a number of relationships.
_CALL_ROWS: Final = 2_000  # tuning only; tests vary it from 0 to 16
# The maximum number of selections (labels, types, direction and restrictions) that are cached for
# one version of the topology.
_SELECTIONS_MAX: Final = 16  # tuning only; tests vary it from 1 to 4
# The bytes per node in a flat copy: its id, its dense number and a one-byte mark.
_NUMBERED_BYTES: Final = 13


@dataclass(slots=True)
class _Account:
    """A cache entry: the flat copy of some adjacency lists, once it has been built.

    ``debt`` counts the relationships expanded without the copy, which decides when to build it.
    """

    copy: FlatCopy | None = None
    debt: int = 0
    # Stays set if building the copy hits a limit, so that later calls do not retry and fail too.
    is_copying: bool = False


# For thread safety, the inner dictionaries are replaced and never modified.
_accounts: WeakKeyDictionary[Topology, dict[Hashable, _Account]] = WeakKeyDictionary()


@dataclass(frozen=True)
class Neighbours:
    """The filtered adjacency lists that a sample or random walk may follow.

    None for ``labels`` or ``types`` selects all of them.
    """

    root: GraphReads
    budget: Budget
    labels: tuple[str, ...] | None
    types: tuple[str, ...] | None
    direction: str

    def includes(self, nodes: IntArray) -> BoolArray:
        """Whether each node is visible and has one of the labels."""
        if self.labels is None:
            return self.root.nodes_alive(nodes)
        found = np.zeros(len(nodes), np.bool_)
        for label in self.labels:
            self.budget.check()
            found |= self.root.has_label(nodes, label)
        return found

    def flat(self) -> FlatAdjacency | None:
        """The flat adjacency lists of all nodes, if they are cached or worth building."""
        root = self.root
        sides = self.direction != "both" and root.flat_adjacency(self.direction, self.types)
        if sides and (self.labels is None or root.node_count in map(root.label_count, self.labels)):
            return sides[0]
        if (account := self._account) is None:
            return None
        if account.debt >= self._copy_rows and not account.is_copying:
            account.is_copying = True
            account.copy = self._copied()
            account.debt = 0
            account.is_copying = False
        return account.copy.lists if account.copy else None

    def pieces(self, nodes: IntArray) -> Iterator[tuple[int, FlatAdjacency, IntArray]]:
        """Yield the adjacency lists of ``nodes`` in consecutive batches.

        Each item has the batch's offset in ``nodes``, the lists, and the keys under which the
        batch's nodes are found in those lists.
        """
        self.budget.check()
        if lists := self.flat():
            yield 0, lists, nodes
            return
        for first, counts, edges, ends in self._expanded(nodes):
            lists = FlatAdjacency(
                lambda rows: rows + 1, np.concatenate(([0], counts, [0])), edges, ends
            )
            yield first, lists, np.arange(len(counts))

    def _expanded(self, nodes: IntArray) -> Iterator[tuple[int, IntArray, IntArray, IntArray]]:
        """Expand ``nodes`` in batches. Yield (offset, degrees, relationships, neighbours)."""
        totals = self.root.degree_bounds(nodes, self.direction, self.types).cumsum()
        if self._account is not None:
            self._account.debt += _CALL_ROWS + int(totals[-1])
        cuts = np.flatnonzero(np.diff(totals // _PIECE_ROWS)) + 1
        for start, stop in pairwise([0, *cuts.tolist(), len(nodes)]):
            self.budget.check()
            rows, edges, ends = self.root.expand(nodes[start:stop], self.direction, self.types)
            self.budget.expect(3 * rows.nbytes)
            if self.labels is not None and not (kept := self.includes(ends)).all():
                rows = rows[kept]
                edges = edges[kept]
                ends = ends[kept]
            yield start, np.diff(rows.searchsorted(np.arange(stop - start + 1))), edges, ends

    @cached_property
    def _account(self) -> _Account | None:
        """The selection's cache entry; None if the root is mutable or has a user's own writes."""
        root = self.root
        whole = stored_root(self.root)
        epochs = whole.topology.epoch, whole.table.epoch, whole.labels_members.epoch
        if whole.epoch in epochs or (root.restrictions is not None and not rules_by_names(root)):
            return None
        # The cache key uses label and type ids: unlike a client's names, ids are few and small.
        labels = self.labels and frozenset(map(root.label_id, self.labels))
        types = self.types and frozenset(map(root.type_id, self.types))
        key = epochs, root.restrictions, labels, types, self.direction
        known = _accounts.get(whole.topology, {})
        if key not in known:
            # Keep the newest entries, and add one for this selection.
            known = dict([*[*known.items()][1 - _SELECTIONS_MAX :], (key, _Account())])
            _accounts[whole.topology] = known
        return known[key]

    @cached_property
    def _copy_rows(self) -> int:
        """An upper bound on the nodes and relationships that are read to build a flat copy."""
        whole = stored_root(self.root)
        types = self.types
        count = whole.relationship_count if types is None else sum(map(whole.type_count, types))
        return whole.node_count + count * (2 if self.direction == "both" else 1)

    def _copied(self) -> FlatCopy | None:
        """Build the flat copy of the selected lists. Returns None if the cache has no room."""
        whole = stored_root(self.root)
        size_bytes = 8 * self._copy_rows + _NUMBERED_BYTES * whole.node_count
        if not COPIES.has_room(size_bytes, size_bytes):
            return None
        ids = [np.empty(0, np.int64)]
        counts = [np.zeros(1, np.int64)]
        relationships = [np.empty(0, np.int32)]
        neighbours = [np.empty(0, np.int32)]
        start: int | None = 0
        while start is not None:
            nodes, start = whole.alive.scan(start, _PIECE_ROWS)
            nodes = nodes[self.includes(nodes)]
            ids.append(nodes)
            if len(nodes):
                for _, degrees, edges, ends in self._expanded(nodes):
                    counts.append(degrees)
                    relationships.append(narrowed(edges))
                    neighbours.append(narrowed(ends))
        columns = np.concatenate(relationships), np.concatenate(neighbours)
        numbering = Numbering(np.concatenate(ids))
        lists = FlatAdjacency(
            lambda some: numbering[some] + 1, np.concatenate([*counts, [0]]), *columns
        )
        COPIES.add(copy := FlatCopy(lists), numbering.size_bytes + 8 * sum(map(len, ids)))
        return copy
