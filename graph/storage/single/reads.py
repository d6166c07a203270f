"""Reads of single nodes and relationships, in plain Python values.

This is all that generated code (``cypher/codegen``) knows of the storage. A statement first asks
for *accessors*: functions for one property key, one label, or one way to expand. Names are thus
looked up once for a run and not once for a row. An accessor is valid until its root is changed.

``Overlay`` offers the same methods for a root with uncommitted changes beside it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from rayft.graph.storage.adjacency import Adjacency, Incident
from rayft.graph.storage.chunked import CHUNK_BITS
from rayft.graph.storage.index.reads import IndexReads
from rayft.graph.storage.schema import RANGE, IndexInfo

__all__ = ["OPPOSITE", "Connector", "Expander", "SingleReads"]

Expander = Callable[[int], Incident]
Connector = Callable[[int, int], tuple[list[int], int]]
OPPOSITE = {"out": "in", "in": "out", "both": "both"}

# Up to this many relationships of a node are looked through without a look at the other end.
_FEW_RELATIONSHIPS = 32
# More relationships of one node are joined as arrays.
_JOINED_MAX = 256
_FIRST_PAGE_ROWS = 64


def _no_value(owner: int) -> None:
    return None


def _no_member(node: int) -> bool:
    return False


class SingleReads(IndexReads):
    """The reads of a root that take and give single values."""

    __slots__ = ()

    # accessors

    def node_reader(self, key: str) -> Callable[[int], Any]:
        """A function from a node to its value of one property, or None."""
        number = self.key_names.ids.get(key)
        return _no_value if number is None else self.node_columns[number].value

    def relationship_reader(self, key: str) -> Callable[[int], Any]:
        """A function from a relationship to its value of one property, or None."""
        number = self.key_names.ids.get(key)
        return _no_value if number is None else self.relationship_columns[number].value

    def label_test(self, label: str) -> Callable[[int], bool]:
        """A function that tells whether a node has the label."""
        number = self.label_names.ids.get(label)
        return _no_member if number is None else self.labels_members[number].__contains__

    def expander(self, direction: str, types: tuple[str, ...] | None) -> Expander:
        """A function from a node to its relationships and neighbours, in the order of ``expand``.

        The caller must not change the two sequences.
        """
        if types is not None and len(types) == 1 and direction != "both":
            number = self.type_names.ids.get(types[0])
            if number is not None:
                side = (self.outgoing if direction == "out" else self.incoming)[number]
                return partial(side.incident, self.table)
        sides = self._sides(direction, types)
        return partial(self._incident, sides, direction, types)

    def connector(self, direction: str, types: tuple[str, ...] | None) -> Connector:
        """A function from two nodes to the relationships from the first to the second.

        It looks at the relationships of the node that has fewer, and also returns their number.
        """
        return partial(self._between, self._sides(direction, types), direction, types)

    def seeker(
        self, entity: str, label: str, keys: tuple[str, ...]
    ) -> Callable[[tuple[Any, ...]], list[int]]:
        """A function from values of ``keys`` to the ids that an index has for them, ascending."""
        return partial(self.index_lookup_one, self.range_index(entity, label, keys))

    def range_index(self, entity: str, label: str, keys: tuple[str, ...]) -> IndexInfo:
        """The index that a plan for this root's schema names."""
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
        sides, degree = self._sides(direction, types), 0
        for side, repeats_loops in sides:
            if node >> CHUNK_BITS not in side.groups:
                continue
            if repeats_loops:
                return len(self._incident(sides, direction, types, node)[0])
            degree += side.degree(node, self.table)
        return degree

    def each_node(self, label: str | None) -> Iterator[int]:
        """All nodes, or those with a label, ascending; they are read as they are asked for."""
        start: int | None = 0
        page = _FIRST_PAGE_ROWS
        while start is not None:
            ids, start = self.scan_nodes(label, start, page)
            yield from ids.tolist()
            page *= 4

    def _sides(self, direction: str, types: tuple[str, ...] | None) -> list[tuple[Adjacency, bool]]:
        """The adjacencies to read, each with whether it repeats loops that another one gives."""
        sides: list[tuple[Adjacency, bool]] = []
        for number in self._type_numbers(types):
            if direction != "in":
                sides.append((self.outgoing[number], False))
            if direction != "out":
                sides.append(
                    (self.incoming[number], direction == "both" and self.loops[number] > 0)
                )
        return sides

    def _incident(
        self,
        sides: Sequence[tuple[Adjacency, bool]],
        direction: str,
        types: tuple[str, ...] | None,
        node: int,
    ) -> Incident:
        relationships: Sequence[int] = ()
        neighbours: Sequence[int] = ()
        number = node >> CHUNK_BITS
        for side, repeats_loops in sides:
            if number not in side.groups:
                continue
            found, ends = side.incident(self.table, node)
            if not found:
                continue
            if len(found) > _JOINED_MAX and (relationships or repeats_loops):
                return self._many_incident(direction, types, node)
            if repeats_loops and node in ends:
                found = [each for each, end in zip(found, ends, strict=True) if end != node]
                ends = [end for end in ends if end != node]
            if not relationships:
                relationships, neighbours = found, ends
            elif len(relationships) > _JOINED_MAX:
                return self._many_incident(direction, types, node)
            else:
                relationships, neighbours = [*relationships, *found], [*neighbours, *ends]
        return relationships, neighbours

    def _many_incident(self, direction: str, types: tuple[str, ...] | None, node: int) -> Incident:
        _, relationships, neighbours = self._expand_one(node, direction, self._type_numbers(types))
        return relationships.data, neighbours.data

    def _between(
        self,
        sides: Sequence[tuple[Adjacency, bool]],
        direction: str,
        types: tuple[str, ...] | None,
        source: int,
        target: int,
    ) -> tuple[list[int], int]:
        count = 0
        for side, _ in sides:
            count += side.entry_count(source)
        if count > _FEW_RELATIONSHIPS:
            others = self._sides(OPPOSITE[direction], types)
            if sum([side.entry_count(target) for side, _ in others]) < count:
                source, target, direction, sides = target, source, OPPOSITE[direction], others
        relationships, neighbours = self._incident(sides, direction, types, source)
        if target not in neighbours:
            return [], len(neighbours)
        pairs = zip(relationships, neighbours, strict=True)
        return [relationship for relationship, end in pairs if end == target], len(neighbours)
