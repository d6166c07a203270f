"""The topology of a root: its two adjacencies, and how many relationships each type has.

A direction is "out", "in" or "both". With "both", a node's outgoing relationships come before its
incoming ones, and a loop (a relationship from a node to itself) counts once, as outgoing.

A *root* is one version of the graph. An *adjacency* has the lists of all nodes for one direction
(``lists.py``). ``types`` is a sorted tuple of the ids of relationship types, or None for all types.
The topology also caches adjacency matrices for statements that count (``matrices.py``).
"""

import weakref
from collections.abc import Callable, MutableMapping
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.storage.adjacency.hubs import HUB_ENTRIES, charge_copy
from rayft.graph.storage.adjacency.lists import LISTED_MAX, Adjacency, Incident, merged_rows
from rayft.graph.storage.adjacency.matrices import (
    CHANGES_MAX,
    AdjacencyMatrix,
    MatrixCopy,
    matrix_of,
    transposed,
)
from rayft.graph.storage.adjacency.runs import NO_EDGES, Edges, Selection, taken
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.forked_dict import forked
from rayft.graph.storage.cells.chunked import Epoch
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.values.vector import IntArray

# The maximum number of matrices per topology. Each write visits them all.
_MATRICES_MAX = 32  # tuning only; tests vary it from 1 to 4
# Expanding one relationship takes as long as adding ``_ENTERED`` relationships to a new matrix,
# scanning ``_SCANNED_PER_EXPANDED`` cells of the relationship table, or copying
# ``_PATCHED_PER_EXPANDED`` entries for a patch.
_ENTERED = 8  # tuning only; tests vary it from 1_000 to 1
_SCANNED_PER_EXPANDED = 256
_PATCHED_PER_EXPANDED = 32
# The memory for each entry of a list: as three columns of 64 bits, and one that readers derive.
_COPIED_BYTES = 32


class Topology:
    """Adjacency and counts, derived from the relationship ``table`` that each method takes.

    ``counts`` and ``loops`` map a type id to its number of relationships and of self-loops. Types
    that never had any are absent.
    """

    __slots__ = (
        "__weakref__",
        "_matrices",
        "counts",
        "epoch",
        "incoming",
        "loop_count",
        "loops",
        "outgoing",
    )

    def __init__(self, epoch: Epoch) -> None:
        self.epoch = epoch
        self.outgoing = Adjacency(epoch)
        self.incoming = Adjacency(epoch)
        self.counts: MutableMapping[int, int] = {}
        self.loops: MutableMapping[int, int] = {}
        self.loop_count = 0
        # Readers replace this dictionary instead of mutating it, so forks can share it.
        self._matrices: dict[tuple[str, Selection], MatrixCopy] = {}

    def copy(self, epoch: Epoch) -> Topology:
        twin = Topology.__new__(Topology)
        twin.epoch, twin.loop_count, twin._matrices = epoch, self.loop_count, self._matrices
        twin.outgoing, twin.incoming = self.outgoing.copy(epoch), self.incoming.copy(epoch)
        twin.counts, twin.loops = forked(self.counts), forked(self.loops)
        return twin

    def sides(self, direction: str = "both") -> tuple[Adjacency, ...]:
        """Return the adjacencies that a direction reads."""
        if direction == "both":
            return self.outgoing, self.incoming
        return (self.outgoing if direction == "out" else self.incoming,)

    # counts

    def count(self, table: RelationshipTable, types: Selection) -> int:
        """The number of relationships of some types."""
        if types is None:
            return table.count
        total = 0
        for type_id in types:
            total += self.counts.get(type_id, 0)
        return total

    def has_loops(self, types: Selection) -> bool:
        return self.loop_count > 0 and (types is None or any(map(self.loops.get, types)))

    def tallies(self, type_count: int) -> IntArray:
        """Return a matrix with a column per type id, and rows for relationship and loop counts."""
        tallies = np.zeros((2, type_count), dtype=np.int64)
        for row, counts in zip(tallies, (self.counts, self.loops), strict=True):
            row[np.fromiter(counts, np.int64)] = np.fromiter(counts.values(), np.int64)
        return tallies

    def set_tallies(self, tallies: IntArray) -> None:
        """Restore the counts of an opened topology from the result of ``tallies()``."""
        self.counts, self.loops = (
            dict(zip(row.nonzero()[0].tolist(), row[row != 0].tolist(), strict=True))
            for row in tallies
        )
        self.loop_count = int(tallies[1].sum())

    def _add_to_counts(self, type_id: int, count: int, loops: int) -> None:
        """Add to the counts of relationships and of self-loops of the type ``type_id``."""
        self.counts[type_id] = self.counts.get(type_id, 0) + count
        if loops:
            self.loops[type_id] = self.loops.get(type_id, 0) + loops
            self.loop_count += loops

    def _record_in_matrices(self, type_ids: Any, sources: Any, targets: Any, sign: int) -> None:
        """Record created (``sign`` 1) or deleted (-1) relationships in the cached matrices.

        The type ids ``type_ids`` and the end nodes are single integers or arrays.
        """
        # (type id, source, target) of each relationship; None if they are too many to record.
        changes: list[Any] | None = None
        if not isinstance(sources, np.ndarray):
            written = {type_ids}
            changes = [(type_ids, sources, targets)]
        else:
            types = np.broadcast_to(type_ids, len(sources))
            written = {*distinct(np.atleast_1d(type_ids)).tolist()}
            if len(sources) <= CHANGES_MAX:
                changes = np.column_stack((types, sources, targets)).tolist()
        # Each key is (direction, types). A matrix of other types is kept as it is. An affected one
        # records the changes if it can, and is otherwise dropped.
        matrices = {}
        for key, copy in self._matrices.items():
            affected_types = written if key[1] is None else written.intersection(key[1])
            if not affected_types:
                matrices[key] = copy
            elif changes:
                own_changes = [
                    (source, target, sign)
                    for type_id, source, target in changes
                    if type_id in affected_types
                ]
                if later := copy.after(own_changes):
                    matrices[key] = later
        self._matrices = matrices

    def _add_many_to_counts(
        self, type_ids: IntArray, sources: IntArray, targets: IntArray, sign: int
    ) -> None:
        """Count many relationships as created (``sign`` 1) or deleted (-1)."""
        # Group by type and by being a self-loop. The lowest bit of each code marks the loops.
        codes, counts = np.unique(2 * type_ids + (sources == targets), return_counts=True)
        for code, count in zip(codes.tolist(), (sign * counts).tolist(), strict=True):
            self._add_to_counts(code >> 1, count, count * (code & 1))

    # Writes, by the root that owns this epoch. The caller has already updated ``table``.

    def add_one(
        self, table: RelationshipTable, type_id: int, relationship: int, source: int, target: int
    ) -> None:
        self._add_to_counts(type_id, 1, source == target)
        if self._matrices:
            self._record_in_matrices(type_id, source, target, 1)
        self.outgoing.add_one(table, type_id, source, relationship, target)
        self.incoming.add_one(table, type_id, target, relationship, source)

    def add(
        self,
        table: RelationshipTable,
        type_ids: IntArray | int,
        ids: IntArray,
        sources: IntArray,
        targets: IntArray,
        *,
        may_have_existed: bool = False,
    ) -> None:
        """Add at least one relationship. ``type_ids`` is one type id for all, or one for each.

        Without ``may_have_existed``, no id may be that of a deleted relationship.
        """
        if isinstance(type_ids, int):
            self._add_to_counts(type_ids, len(ids), int(np.count_nonzero(sources == targets)))
        else:
            self._add_many_to_counts(type_ids, sources, targets, 1)
        if self._matrices:
            self._record_in_matrices(type_ids, sources, targets, 1)
        sides = (self.outgoing, (sources, ids, targets)), (self.incoming, (targets, ids, sources))
        # A relationship that comes back may still have its old entry. Only the others are added.
        for side, edges in sides:
            if not may_have_existed or not (revived := side.revive(type_ids, edges[0], ids)).any():
                side.add(table, type_ids, edges)
            elif not revived.all():
                new_types = type_ids if isinstance(type_ids, int) else type_ids[~revived]
                side.add(table, new_types, taken(edges, ~revived))

    def has_dead(self, type_id: int, relationship: int, source: int, target: int) -> bool:
        """Whether a relationship that comes back still has an entry, which ``add_one`` ignores."""
        is_listed = self.outgoing.has_dead(type_id, source, relationship)
        return is_listed or self.incoming.has_dead(type_id, target, relationship)

    def remove_one(self, table: RelationshipTable, type_id: int, source: int, target: int) -> None:
        self._add_to_counts(type_id, -1, -(source == target))
        if self._matrices:
            self._record_in_matrices(type_id, source, target, -1)
        self.outgoing.remove_one(table, type_id, source)
        self.incoming.remove_one(table, type_id, target)

    def remove(
        self, table: RelationshipTable, type_ids: IntArray, sources: IntArray, targets: IntArray
    ) -> None:
        self._add_many_to_counts(type_ids, sources, targets, -1)
        if self._matrices:
            self._record_in_matrices(type_ids, sources, targets, -1)
        self.outgoing.remove(table, type_ids, sources)
        self.incoming.remove(table, type_ids, targets)

    # reads of one node

    def expander(
        self, table: RelationshipTable, direction: str, types: Selection
    ) -> Callable[[int], Incident]:
        """A function from a node to its relationships and neighbours, as Python integers."""
        if direction == "both":
            ways = self.expander(table, "out", types), self.expander(table, "in", types)
            return partial(self._both_ways, *ways, types)
        side = self.outgoing if direction == "out" else self.incoming
        if types is not None and len(types) == 1:
            return partial(side.of_type, table, types[0])
        return partial(side.selected, table, types)

    def _both_ways(
        self,
        outgoing: Callable[[int], Incident],
        incoming: Callable[[int], Incident],
        types: Selection,
        node: int,
    ) -> Incident:
        """Join a node's outgoing and incoming lists, without listing a self-loop twice."""
        out_ids, targets = out = outgoing(node)
        in_ids, sources = incoming(node)
        if not in_ids or not out_ids:
            return (in_ids, sources) if in_ids else out
        # Long lists are joined by NumPy, and the copy counts against the statement's memory.
        if len(out_ids) + len(in_ids) > LISTED_MAX:
            release = charge_copy(len(out_ids) + len(in_ids), _COPIED_BYTES)
            try:
                kept = np.asarray(sources) != node if self.has_loops(types) else slice(None)
                relationships = np.concatenate((out_ids, np.asarray(in_ids)[kept]))
                return relationships.data, np.concatenate((targets, np.asarray(sources)[kept])).data
            finally:
                release()
        if self.loop_count and node in sources:
            in_ids = [id for id, source in zip(in_ids, sources, strict=True) if source != node]
            sources = [source for source in sources if source != node]
        return [*out_ids, *in_ids], [*targets, *sources]

    def degree(self, table: RelationshipTable, direction: str, types: Selection, node: int) -> int:
        """The number of relationships of one node."""
        out_degree = 0 if direction == "in" else self.outgoing.degree(table, types, node)
        in_degree = 0 if direction == "out" else self.incoming.degree(table, types, node)
        if not (out_degree and in_degree and self.has_loops(types)):
            return out_degree + in_degree
        # Subtract the self-loops. They appear in both lists, so only the shorter one is searched.
        shorter = self.outgoing if out_degree <= in_degree else self.incoming
        return out_degree + in_degree - shorter.loop_count(table, types, node)

    def entry_count(self, direction: str, types: Selection, node: int) -> int:
        """A cheap upper bound of a node's degree, which may count deleted relationships."""
        out = 0 if direction == "in" else self.outgoing.entry_count(types, node)
        return out if direction == "out" else out + self.incoming.entry_count(types, node)

    # reads of many nodes

    def expand(
        self, table: RelationshipTable, direction: str, types: Selection, ids: IntArray
    ) -> Edges:
        """Return the edges of the nodes ``ids``, sorted by input row, direction, type and id."""
        if len(ids) == 1:
            relationships, neighbours = self.expander(table, direction, types)(ids.item(0))
            release = charge_copy(len(relationships), _COPIED_BYTES)
            rows = np.zeros(len(relationships), dtype=np.int64)
            # A hub's copy stays charged to the statement until the result is freed.
            if len(rows) > HUB_ENTRIES:
                weakref.finalize(rows, release)
            return rows, np.asarray(relationships, np.int64), np.asarray(neighbours, np.int64)
        count = self.count(table, types)
        if not count or not len(ids):
            return NO_EDGES
        if direction == "out":
            return self.outgoing.expand(table, types, count, ids)
        in_edges = self.incoming.expand(table, types, count, ids)
        if direction == "in":
            return in_edges
        # A self-loop is among the outgoing edges already, so drop it from the incoming ones.
        if self.has_loops(types) and not (kept := ids.take(in_edges[0]) != in_edges[2]).all():
            in_edges = taken(in_edges, kept)
        return merged_rows(self.outgoing.expand(table, types, count, ids), in_edges)

    def degrees(
        self, table: RelationshipTable, direction: str, types: Selection, ids: IntArray
    ) -> IntArray:
        """The number of relationships of each of the nodes ``ids``."""
        if len(ids) == 1:
            return np.array([self.degree(table, direction, types, ids.item(0))], np.int64)
        count = self.count(table, types)
        if not count or not len(ids):
            return np.zeros(len(ids), dtype=np.int64)
        if direction != "both":
            return self.sides(direction)[0].degrees(table, types, count, ids)
        out_degrees, in_degrees = [side.degrees(table, types, count, ids) for side in self.sides()]
        both = out_degrees + in_degrees
        if self.has_loops(types):
            # Self-loops were counted twice. Look for them in the shorter list of each node.
            shorter = np.minimum(out_degrees, in_degrees)
            for side, is_shorter in (
                (self.outgoing, out_degrees <= in_degrees),
                (self.incoming, out_degrees > in_degrees),
            ):
                both[is_shorter] -= side.listed_counts(
                    table, types, count, ids[is_shorter], shorter[is_shorter], only_loops=True
                )
        return both

    def version(self, types: Selection) -> object:
        """A token that is replaced when a relationship of these types is created or deleted."""
        # The token is a cache entry without a matrix, which any write to these types drops.
        return self._matrix_entry(("version", types))

    def _matrix_entry(self, key: tuple[str, Selection]) -> MatrixCopy:
        """Return the cache entry for ``key``. A new one evicts the oldest if the cache is full."""
        copy = self._matrices.get(key)
        if copy is None:
            copy = MatrixCopy()
            self._matrices = dict([*[*self._matrices.items()][1 - _MATRICES_MAX :], (key, copy)])
        return copy

    def has_matrix(self, direction: str, types: Selection) -> bool:
        copy = self._matrices.get((direction, types))
        return copy is not None and copy.matrix is not None

    def matrix(
        self, table: RelationshipTable, direction: str, types: Selection, share: float | None
    ) -> AdjacencyMatrix | None:
        """Return the matrix of some types; None if it is not yet worth building, or does not fit.

        ``share`` is the fraction of the matrix's entries that the reader would otherwise find by
        expansions. None means that the reader would scan the relationship table instead, which
        takes about as long as building the matrix.
        """
        total = self.count(table, types)
        entry = self._matrix_entry((direction, types))
        count = total * len(self.sides(direction))
        matrix = entry.matrix
        if matrix is None:
            # Build the matrix once the work that readers did without it (the debt) reaches its
            # cost.
            build_cost = count // _ENTERED + table.count // _SCANNED_PER_EXPANDED
            build_cost = count // _PATCHED_PER_EXPANDED if entry.can_be_patched else build_cost
            entry.debt += build_cost if share is None else round(share * count)
            if count and entry.debt >= build_cost and entry.fits(count):
                matrix = entry.made(
                    lambda: entry.patched(direction) or self._new_matrix(table, direction, types)
                )
        return matrix

    def _new_matrix(
        self, table: RelationshipTable, direction: str, types: Selection
    ) -> AdjacencyMatrix:
        # Derive "in" from "out" by transposing, but never the reverse: the table is often ordered
        # by source, so the "out" matrix can be built without sorting.
        if direction == "in" and (other := self._matrices.get(("out", types))) is not None:
            matrix = other.matrix or other.patched("out")
            if matrix is not None and matrix.is_simple:
                return transposed(matrix)
        return matrix_of(table, direction, types, self.count(table, types))

    def share_matrices(self, equal: Topology) -> None:
        """Take over the matrices of a topology that has the same relationships."""
        self._matrices = equal._matrices

    def degree_max(self, table: RelationshipTable, direction: str, types: Selection) -> int:
        """A cheap upper bound of the maximum degree. No adjacency list is read."""
        most = 0
        for side in self.sides(direction):
            lists = side.flat(types)
            most += self.count(table, types) if lists is None else lists.longest
        return most
