"""Reads of single nodes and relationships, in plain Python values.

Generated code (``cypher/codegen``) reads the storage only through these methods. A statement first
requests *accessors*: functions bound to one property key, one label, or one direction and set of
types. Names are thus resolved once per execution instead of once per row. An accessor is valid
until its root is changed.

``Overlay`` offers the same methods for a root with uncommitted changes beside it.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from rayft.graph.storage.adjacency import Incident, Selection, Topology
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import RANGE, IndexInfo

Expander = Callable[[int], Incident]
Connector = Callable[[int, int], tuple[list[int], int]]
OPPOSITE = {"out": "in", "in": "out", "both": "both"}

# Up to this degree, a node's relationships are scanned without checking the other node's degree.
_FEW_RELATIONSHIPS = 32  # tuning only; tests vary it from 0 to 4
_FIRST_PAGE_ROWS = 64  # tuning only; tests vary it from 1 to 4
_PAGE_ROWS_MAX = 16_384  # tuning only; tests vary it from 4 to 16


def _no_value(owner: int) -> None:
    return None


def _no_member(node: int) -> bool:
    return False


class _Connector:
    """Finds the relationships between two nodes.

    Consecutive calls usually share one of the nodes, so the last adjacency list is cached.
    """

    __slots__ = (
        "_cached_list",
        "_direction",
        "_source",
        "_table",
        "_target",
        "_topology",
        "_types",
    )

    def __init__(
        self, topology: Topology, table: RelationshipTable, direction: str, types: Selection
    ) -> None:
        self._topology = topology
        self._table = table
        self._direction = direction
        self._types = types
        self._cached_list: Incident = ((), ())
        # ``_cached_list`` caches the adjacency list of either ``_source`` or ``_target``.
        self._source = self._target = -1

    def between(self, source: int, target: int) -> tuple[list[int], int]:
        """Return the relationships from ``source`` to ``target``, and how many were examined."""
        relationships, neighbours = self._cached_list
        is_known = source == self._source or target == self._target
        if not is_known or len(neighbours) > _FEW_RELATIONSHIPS:
            relationships, neighbours = self._load_shorter_list(source, target)
        # The list belongs to one of the two nodes. Search it for the other.
        other_node = target if source == self._source else source
        if other_node not in neighbours:
            return [], len(neighbours)
        pairs = zip(relationships, neighbours, strict=True)
        return [relationship for relationship, end in pairs if end == other_node], len(neighbours)

    def _load_shorter_list(self, source: int, target: int) -> Incident:
        """Load the source's adjacency list, or the target's if that avoids a long list."""
        topology = self._topology
        direction = self._direction
        types = self._types
        count = topology.entry_count(direction, types, source)
        back = OPPOSITE[direction]
        if count > _FEW_RELATIONSHIPS and topology.entry_count(back, types, target) < count:
            if target != self._target:
                self._cached_list = topology.expander(self._table, back, types)(target)
                self._source = -1
                self._target = target
        elif source != self._source:
            self._cached_list = (
                topology.expander(self._table, direction, types)(source) if count else ((), ())
            )
            self._source = source
            self._target = -1
        return self._cached_list


class SingleReads(IndexReads):
    """The base class of ``Root`` that has its single-entity reads."""

    __slots__ = ()

    # accessors

    def node_reader(self, key: str) -> Callable[[int], Any]:
        """A function from a node to its value of one property, or None."""
        number = self.key_names.ids.get(key)
        return _no_value if number is None else self.node_columns.reader(number)

    def relationship_reader(self, key: str) -> Callable[[int], Any]:
        """A function from a relationship to its value of one property, or None."""
        number = self.key_names.ids.get(key)
        return _no_value if number is None else self.relationship_columns.reader(number)

    def label_test(self, label: str) -> Callable[[int], bool]:
        """A function that tells whether a node has the label."""
        number = self.label_names.ids.get(label)
        return _no_member if number is None else self.labels_members[number].__contains__

    def expander(self, direction: str, types: tuple[str, ...] | None) -> Expander:
        """A function from a node to its relationships and neighbours, in the order of ``expand``.

        The caller must not change the two sequences.
        """
        return self.topology.expander(self.table, direction, self._selection(types))

    def connector(self, direction: str, types: tuple[str, ...] | None) -> Connector:
        """A function from two nodes to the relationships from the first to the second.

        The function also returns the number of relationships that it examined. It never scans a hub
        if the other node has fewer relationships.
        """
        return _Connector(self.topology, self.table, direction, self._selection(types)).between

    def seeker(
        self, entity: str, label: str, keys: tuple[str, ...]
    ) -> Callable[[tuple[Any, ...]], list[int]]:
        """Return a function that looks up values of ``keys`` in an index, giving sorted ids."""
        return partial(self.index_lookup_one, self.range_index(entity, label, keys))

    def range_index(self, entity: str, label: str, keys: tuple[str, ...]) -> IndexInfo:
        """Return the range index that a query plan refers to. The index must exist."""
        info = self.find_index(label, keys, RANGE, entity)
        assert info is not None, f"the plan is older than the schema: no index on :{label}"
        return info

    # single entities

    def has_node(self, node: int) -> bool:
        return node in self.alive

    def has_relationship(self, relationship: int) -> bool:
        return relationship in self.table

    def relationship_entry(self, relationship: int) -> tuple[str, int, int] | None:
        """Type, source and target of a relationship; None if it does not exist."""
        row = self.table.get(relationship)
        return None if row is None else (self.type_names.names[row[0]], row[1], row[2])

    def node_degree(self, node: int, direction: str, types: tuple[str, ...] | None) -> int:
        """The number of relationships of a node; ``both`` counts a loop once."""
        return self.topology.degree(self.table, direction, self._selection(types), node)

    def each_node(self, label: str | None) -> Iterator[int]:
        """Lazily yield the ids of all nodes, or of those with a label, in ascending order."""
        start: int | None = 0
        page = _FIRST_PAGE_ROWS
        while start is not None:
            ids, start = self.scan_nodes(label, start, page)
            yield from ids.tolist()
            page = min(4 * page, _PAGE_ROWS_MAX)
