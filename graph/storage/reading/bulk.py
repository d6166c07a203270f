"""Implements the vectorized reads of a graph: scans, properties, entities and expansions.

Reads take and give int64 arrays of ids and cost a few NumPy calls for a whole batch; each has a
short path for a single row. An id that is not alive behaves as absent: no labels, no
properties, no neighbours. Nothing here changes the root.

A *root* is one version of the graph; ``state.py`` has the structures that these methods read. The
*catalog* numbers the names of labels, types and keys. So most methods first translate a name to its
``number``, and treat an unknown name as one that nothing has.

For example, ``MATCH (a:User)-[:KNOWS]->(b) RETURN b.name`` calls ``scan_nodes("User", ...)`` for a
page of ids, ``expand(ids, "out", ("KNOWS",))`` for their neighbours, and
``node_property(neighbours, "name")``. In these methods, ``alive`` is the bitmap of existing nodes,
``table`` has the type and ends of each relationship, and ``topology`` has the adjacency lists.
"""

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.errors import GraphError
from rayft.graph.storage.adjacency import AdjacencyMatrix, Edges, FlatAdjacency, Selection
from rayft.graph.storage.reading.state import RootState
from rayft.graph.values import Node, Relationship
from rayft.graph.values.element_ids import relationship_element_id
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

_EMPTY: IntArray = np.empty(0, dtype=np.int64)
# The number of column cells that can be compared in the time of checking one node of a label.
_HOLDERS_PER_MEMBER = 16  # tuning only; tests vary it from 1 to 1_000
# The maximum average size of values that count as short, including their object overhead.
_SHORT_BYTES = 512
# The number of nodes whose degrees are sampled to estimate the relationships of a larger set.
_SAMPLED_NODES = 128  # tuning only; tests vary it from 1 to 16


class Reads(RootState):
    """The base class of ``Root`` that has its vectorized reads."""

    __slots__ = ()

    # counts and names

    @property
    def node_count(self) -> int:
        return self.alive.count

    @property
    def relationship_count(self) -> int:
        return self.table.count

    def label_id(self, name: str) -> int | None:
        return self.label_names.ids.get(name)

    def type_id(self, name: str) -> int | None:
        return self.type_names.ids.get(name)

    def key_id(self, name: str) -> int | None:
        return self.key_names.ids.get(name)

    def type_name(self, number: int) -> str:
        return self.type_names.names[number]

    def labels(self) -> list[str]:
        """The labels that at least one node has."""
        return list(map(self.label_names.names.__getitem__, self.labels_members.used()))

    def types(self) -> list[str]:
        """The types that at least one relationship has."""
        names = self.type_names.names
        counts = self.topology.counts
        return [names[number] for number, count in sorted(counts.items()) if count]

    def keys(self) -> list[str]:
        """The property keys that at least one node or relationship has."""
        used = {*self.node_columns.used(), *self.relationship_columns.used()}
        return list(map(self.key_names.names.__getitem__, sorted(used)))

    def label_count(self, label: str) -> int:
        number = self.label_names.ids.get(label)
        return 0 if number is None else self.labels_members[number].count

    def type_count(self, type: str) -> int:
        number = self.type_names.ids.get(type)
        return 0 if number is None else self.topology.counts.get(number, 0)

    def end_count(self, type: str | None) -> int:
        """The number of relationship ends (of a type): two for each, but one for a self-loop."""
        topology = self.topology
        if type is None:
            return 2 * self.table.count - topology.loop_count
        number = self.type_names.ids.get(type, -1)
        return 2 * topology.counts.get(number, 0) - topology.loops.get(number, 0)

    def may_have_loops(self, types: tuple[str, ...] | None) -> bool:
        """Whether a relationship of some types may lead from a node to itself."""
        return self.topology.has_loops(self._selection(types))

    def value_count(self, key: str) -> int:
        """The number of nodes that have a property with this key."""
        number = self.key_names.ids.get(key)
        return 0 if number is None else self.node_columns[number].count

    # scans and membership

    def scan_nodes(self, label: str | None, start: int, limit: int) -> tuple[IntArray, int | None]:
        """Return up to ``limit`` node ids from ``start`` on, and the next start or None.

        Even a page that is not the last may be shorter, if its nodes have large values.
        """
        if label is None:
            return self.node_columns.trimmed(*self.alive.scan(start, limit))
        number = self.label_names.ids.get(label)
        if number is None:
            return _EMPTY, None
        return self.node_columns.trimmed(*self.labels_members[number].scan(start, limit))

    def may_be_large(self, key: str, *, of_nodes: bool) -> bool:
        """Whether a key may have stored values that take much memory when they are decoded."""
        table = self.node_columns if of_nodes else self.relationship_columns
        column = table.arrays.get(self.key_names.ids.get(key, -1))
        return table.sparse.heap.has_large or (column is not None and column.heap.has_large)

    def has_short_values(self, key: str) -> bool:
        """Whether a key's strings and lists take a few hundred bytes at most, on average."""
        number = self.key_names.ids.get(key, -1)
        heaps = []
        for table in (self.node_columns, self.relationship_columns):
            heaps += [table.arrays[number].heap] if number in table.arrays else []
            heaps += [table.sparse.heap] if number >= 0 and table.sparse.total(number) else []
        return all(
            heap.size_bytes <= _SHORT_BYTES * heap.count and not heap.has_large for heap in heaps
        )

    def rows_that_fit(self, ids: IntArray, *, of_nodes: bool) -> int:
        """How many leading ``ids`` fit into one batch, given the size of their large values."""
        table = self.node_columns if of_nodes else self.relationship_columns
        return len(table.trimmed(ids, None)[0])

    def rows_as_objects(
        self, ids: IntArray, keys: tuple[str, ...] | None, *, of_nodes: bool
    ) -> int:
        """How many leading ``ids`` fit into one batch when ``keys`` (None: all) are decoded."""
        table = self.node_columns if of_nodes else self.relationship_columns
        numbers = None if keys is None else (self.key_names.ids.get(key, -1) for key in keys)
        rows = table.rows_as_objects(ids, numbers)
        if keys is None or any(self.may_be_large(key, of_nodes=of_nodes) for key in keys):
            return self.rows_that_fit(ids[:rows], of_nodes=of_nodes)
        return rows

    def some_nodes(self, label: str | None, limit: int) -> IntArray:
        """A sample of at most ``limit`` nodes with ``label``, spread over the whole graph."""
        if label is None:
            return self.alive.spread(limit)
        number = self.label_names.ids.get(label)
        return _EMPTY if number is None else self.labels_members[number].spread(limit)

    def some_relationships(self, step_min: int, runs_max: int, run_ids: int) -> IntArray:
        """Sample relationships in runs of ``run_ids`` slots, at least ``step_min`` slots apart."""
        return self.table.sample(step_min, runs_max, run_ids)

    def scan_relationships(
        self, type: str | None, start: int, limit: int
    ) -> tuple[IntArray, int | None]:
        """Return up to ``limit`` relationship ids from ``start`` on, and the next start or None."""
        if type is None:
            return self.relationship_columns.trimmed(*self.table.scan(start, limit))
        number = self.type_names.ids.get(type)
        if number is None or not self.topology.counts.get(number):
            return _EMPTY, None
        return self.relationship_columns.trimmed(*self.table.scan(start, limit, number))

    def nodes_holding(
        self, label: str | None, key: str, value: int | str
    ) -> Iterator[IntArray] | None:
        """Scan a column for the nodes with ``label`` (None: any) whose ``key`` equals ``value``.

        Returns an iterator over sorted batches of ids. Returns None if scanning the column is no
        faster than scanning the nodes, or would not be exact.
        """
        number = self.key_names.ids.get(key)
        if number is None:
            return iter(())
        column = self.node_columns[number]
        if label is not None and self.label_count(label) * _HOLDERS_PER_MEMBER < column.count:
            return None
        found = column.holders(value)
        if found is None or label is None:
            return found
        return (ids[self.has_label(ids, label)] for ids in found)

    def nodes_alive(self, ids: IntArray) -> BoolArray:
        return self.alive.mask(ids)

    def relationships_alive(self, ids: IntArray) -> BoolArray:
        return self.table.mask(ids)

    def has_label(self, ids: IntArray, label: str) -> BoolArray:
        number = self.label_names.ids.get(label)
        if number is None:
            return np.zeros(len(ids), dtype=np.bool_)
        return self.labels_members[number].mask(ids)

    def has_any_label(self, ids: IntArray) -> BoolArray:
        found = np.zeros(len(ids), dtype=np.bool_)
        found[self.labels_members.held(ids)[0]] = True
        return found

    def labels_of(self, node_id: int) -> tuple[str, ...]:
        """Labels of one node in the order of the catalog."""
        return self.labels_members.of_one(node_id, self.label_names.names)

    def label_sets(self, ids: IntArray) -> tuple[IntArray, list[tuple[str, ...]]]:
        """Return the index of each node's label set, and the list of the distinct label sets."""
        return self.labels_members.sets(ids, self.label_names.names)

    # properties

    def node_property(self, ids: IntArray, key: str) -> Vector:
        """Return the nodes' values of one property, as a vector of the most specific kind."""
        number = self.key_names.ids.get(key)
        if number is None:
            return Vector.nulls(Kind.OBJECT, len(ids))
        return self.node_columns[number].vector(ids)

    def counted_property(self, label: str | None, key: str) -> tuple[Vector, IntArray] | None:
        """The distinct values of a node property and their counts; None if not cached."""
        number = self.key_names.ids.get(key)
        members = self.alive
        if label is not None:
            label_number = self.label_names.ids.get(label)
            if label_number is None or self.labels_members.sparse.total(label_number):
                return None
            members = self.labels_members.as_array(label_number)
        return None if number is None else self.node_columns[number].counted(members)

    def relationship_property(self, ids: IntArray, key: str) -> Vector:
        """Return the relationships' values of one property, in the most specific vector kind."""
        number = self.key_names.ids.get(key)
        if number is None:
            return Vector.nulls(Kind.OBJECT, len(ids))
        return self.relationship_columns[number].vector(ids)

    def keys_held(self, ids: IntArray, *, of_nodes: bool) -> Iterator[tuple[str, IntArray]]:
        """Yield each property key that some of ``ids`` have, with the rows that have it."""
        columns = self.node_columns if of_nodes else self.relationship_columns
        for number, rows in columns.holders_by_name(ids):
            yield self.key_names.names[number], rows

    def node_properties(self, node_id: int) -> dict[str, Any]:
        """All properties of one node, in the order of the catalog."""
        return self.node_columns.of_one(node_id, self.key_names.names)

    def relationship_properties(self, relationship_id: int) -> dict[str, Any]:
        """All properties of one relationship, in the order of the catalog."""
        return self.relationship_columns.of_one(relationship_id, self.key_names.names)

    # whole entities

    def node(self, node_id: int) -> Node:
        """Read a whole node. If it does not exist, it has no labels and no properties."""
        properties = self.node_properties(node_id)
        return Node(node_id, self.labels_of(node_id), properties, self.database)

    def relationship(self, relationship_id: int) -> Relationship:
        """Read a whole relationship. Raises ``GraphError`` if it does not exist."""
        row = self.table.get(relationship_id)
        if row is None:
            raise self._deleted(relationship_id)
        type_id, source, target = row
        properties = self.relationship_properties(relationship_id)
        return Relationship(
            relationship_id,
            self.type_names.names[type_id],
            source,
            target,
            properties,
            self.database,
        )

    def nodes(self, ids: IntArray) -> list[Node]:
        """Read whole nodes, one for each of ``ids``."""
        if len(ids) < 8:
            return [self.node(node_id) for node_id in ids.tolist()]
        places, sets = self.label_sets(ids)
        properties = self.node_columns.of_many(ids, self.key_names.names)
        database = self.database
        return [
            Node(node_id, sets[place], values, database)
            for node_id, place, values in zip(
                ids.tolist(), places.tolist(), properties, strict=True
            )
        ]

    def relationships(self, ids: IntArray) -> list[Relationship]:
        """Whole relationships, one for each row; ``GraphError`` if one does not exist."""
        if len(ids) < 8:
            return [self.relationship(relationship_id) for relationship_id in ids.tolist()]
        types, sources, targets = self.table.ends(ids)
        if bool((types < 0).any()):
            raise self._deleted(ids[types < 0].item(0))
        properties = self.relationship_columns.of_many(ids, self.key_names.names)
        names = self.type_names.names
        rows = zip(
            ids.tolist(),
            types.tolist(),
            sources.tolist(),
            targets.tolist(),
            properties,
            strict=True,
        )
        database = self.database
        return [
            Relationship(i, names[t], start, end, values, database)
            for i, t, start, end, values in rows
        ]

    def _deleted(self, relationship_id: int) -> GraphError:
        element_id = relationship_element_id(self.database, relationship_id)
        return GraphError(
            f"relationship {element_id} has been deleted or does not exist",
            code="Neo.ClientError.Statement.EntityNotFound",
        )

    def relationship_ends(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """The source and target nodes of relationships; 0 for those that do not exist."""
        _, sources, targets = self.table.gather(ids)
        return sources, targets

    def relationship_types(self, ids: IntArray) -> IntArray:
        """The type numbers of relationships; -1 for those that do not exist."""
        return self.table.ends(ids)[0].astype(np.int64)

    # topology

    def expand(self, ids: IntArray, direction: str, types: tuple[str, ...] | None = None) -> Edges:
        """All relationships of the nodes ``ids``: rows, relationship ids, neighbour ids.

        ``rows`` are positions in ``ids``, ascending. Within a row: outgoing before incoming, by
        type in the order of the catalog, then by relationship id. With ``both``, a
        relationship of a node with itself appears once. The arrays must not be written to.
        """
        return self.topology.expand(self.table, direction, self._selection(types), ids)

    def flat_adjacency(
        self, direction: str, types: tuple[str, ...] | None = None
    ) -> list[FlatAdjacency] | None:
        """The flat adjacency lists that ``expand`` reads (see ``Adjacency.flat``).

        Returns None unless each direction has an up-to-date flat copy. With ``both``, a self-loop
        appears twice.
        """
        selection = self._selection(types)
        sides = self.topology.sides(direction)
        found = [lists for side in sides if (lists := side.flat(selection)) is not None]
        return found if len(found) == len(sides) else None

    def adjacency_matrix(
        self, ids: IntArray | None, direction: str, types: tuple[str, ...] | None = None
    ) -> AdjacencyMatrix | None:
        """Return the adjacency matrix of all relationships of ``types``, if it is worth using.

        ``ids`` are the nodes that the caller needs (None: all). Returns None if the caller should
        use ``expand`` instead.
        """
        selection = self._selection(types)
        share = None
        if ids is not None and not self.topology.has_matrix(direction, selection):
            # Estimate, from a sample of degrees, which share of the matrix the caller would expand.
            sample = ids[:: len(ids) // _SAMPLED_NODES + 1]
            entries = self.degree_bounds(sample, direction, types).sum() * len(ids)
            count = self.topology.count(self.table, selection) * (1 + (direction == "both"))
            share = float(entries / max(len(sample) * count, 1))
        return self.topology.matrix(self.table, direction, selection, share)

    def topology_version(self, types: tuple[str, ...] | None) -> object | None:
        """Return a cache key that identifies the current relationships of ``types``.

        Roots that return the same object have the same relationships of these types. The object can
        be weakly referenced. A restricted view returns None.
        """
        return self.topology.version(self._selection(types))

    def ends_have_label(self, matrix: AdjacencyMatrix, side: int, label: str, asked: int) -> bool:
        """Whether all sources (``side`` 0) or targets of a matrix are known to have a label.

        The check runs only if ``asked``, the number of nodes that the caller would otherwise test,
        is at least half the number of these end nodes. The matrix caches the result until any label
        changes.
        """
        end_nodes = matrix.targets if side else matrix.sources
        labels_epoch = self.labels_members.epoch
        # The cached value is (epoch of the label table, answer).
        cached = matrix.labelled.get((side, label))
        if cached is None or cached[0] is not labels_epoch:
            # Cache nothing if this root owns the label table: labels would then change in place,
            # without a new epoch to invalidate the result.
            if (
                labels_epoch is self.epoch
                or 2 * asked < len(end_nodes)
                or self.label_count(label) < len(end_nodes)
            ):
                return False
            cached = matrix.labelled[side, label] = (
                labels_epoch,
                bool(self.has_label(end_nodes, label).all()),
            )
        return cached[1]

    def degree(
        self, ids: IntArray, direction: str, types: tuple[str, ...] | None = None
    ) -> IntArray:
        """Number of relationships of each node; ``both`` counts a self-loop once."""
        return self.topology.degrees(self.table, direction, self._selection(types), ids)

    def degree_bounds(
        self, ids: IntArray, direction: str, types: tuple[str, ...] | None = None
    ) -> IntArray:
        """A cheap upper bound on each node's degree, which may count deleted relationships."""
        selection = self._selection(types)
        bounds = np.zeros(len(ids), dtype=np.int64)
        count = self.topology.count(self.table, selection)
        if len(ids) and count:
            for side in self.topology.sides(direction):
                bounds += side.entry_counts(self.table, selection, count, ids)
        return bounds

    def degree_max(self, direction: str, types: tuple[str, ...] | None = None) -> int:
        """An upper bound on any node's degree, which is computed in constant time."""
        return self.topology.degree_max(self.table, direction, self._selection(types))

    def _selection(self, types: tuple[str, ...] | None) -> Selection:
        """Convert type names to catalog numbers, skipping unknown names."""
        ids = self.type_names.ids
        if types is None:
            # If only one type exists, "all types" shares that type's flat copy.
            return (0,) if len(ids) == 1 else None
        if len(types) == 1:
            number = ids.get(types[0])
            return () if number is None else (number,)
        return tuple(sorted({ids[name] for name in types if name in ids}))

    # size

    def memory_bytes(self) -> int:
        """Estimate the bytes that this root refers to, including those shared with others."""
        total = self.alive.memory_bytes() + self.table.memory_bytes()
        total += self.labels_members.memory_bytes()
        for columns in (self.node_columns, self.relationship_columns):
            total += columns.memory_bytes()
            total += 120 * sum([owner.heap.count for owner in columns.heap_owners()])
        for adjacency in self.topology.sides():
            total += adjacency.memory_bytes()
        total += sum([len(segment.held or b"") for segment in self.changes.segments])
        total += self.projections.size_bytes + self.triggers.size_bytes
        total += sum([entries.memory_bytes for entries in self.ranges.values()])
        return total + self.search_bytes()
