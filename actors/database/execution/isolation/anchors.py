"""Finds the last statement of a transaction that other transactions can have affected.

A statement is *anchored* if each of its patterns has a node that is given by a constant, as in
``(n {id: $id})``, or that an earlier pattern has found. It sees only what lies within its number of
hops from the nodes with those values, whether they exist or not. So it is unaffected if no changed
node is that near to such a node, in the old state or in the new one. These are precision locks
(Jordan, Banerjee and Batman, 1981), checked against a diff of the two states.

The analysis is conservative: it may report an unaffected statement, but never misses one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import Any, NamedTuple

import numpy as np

from rayft.actors.database.execution.isolation.key_set import as_array
from rayft.graph.branches.diff import diff, rules_of
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.engine import Prepared
from rayft.graph.read_set import ReadSet, read_set_of
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import Step, WriteSet
from rayft.graph.storage.writes.conflict_keys import conflict_keys, nodes_among
from rayft.graph.values.vector import IntArray

__all__ = ["ChangedEntities", "Reach"]

# The maximum number of anchor values taken from a list. A statement with more is not analyzed, but
# replayed.
_VALUES_MAX = 1_000
# The maximum number of nodes that are changed or near a changed node.
_NEAR_MAX = 20_000
# A cost ratio: copying this many changed nodes into a transaction's graph takes as long as
# replaying one statement.
_NODES_PER_STATEMENT = 64
# The pseudo property key for a pattern that selects a node by its id.
_ID = None
_CLAUSES = (s.Match, s.Merge, s.Create, s.With, s.Unwind, s.Set, s.Remove, s.Delete, s.Return)

_Types = tuple[str, ...] | None
_Constants = dict[str, list[Any]]  # all values that each variable may have


class _NotAnalyzable(Exception):
    """The analysis is impossible or too expensive."""


def _reads_of(prepared: Prepared) -> ReadSet | None:
    """A statement's read set; None unless it reads only through its clauses' top-level patterns."""
    statement = prepared.shape.statement
    if not isinstance(statement, s.Query) or len(statement.parts) > 1:
        return None
    for clause in statement.parts[0].clauses:
        paths = sum(isinstance(node, s.PathPattern) for node in all_nodes((clause,)))
        if type(clause) not in _CLAUSES or paths > len(_paths(clause)):
            return None
    reads = read_set_of(prepared)
    return None if reads.everything or reads.given else reads


def _paths(clause: s.Clause) -> Sequence[s.PathPattern]:
    return (clause.pattern,) if isinstance(clause, s.Merge) else getattr(clause, "patterns", ())


class _Finder:
    """Collects a statement's anchors: the constant values that identify its patterns' nodes.

    Raises ``_NotAnalyzable`` at a pattern that has no anchor.
    """

    def __init__(self, parameters: Mapping[str, Any]) -> None:
        self.hops = 0
        self.values: list[tuple[str | None, set[Any]]] = []  # (property key, anchor values)
        self._parameters = parameters
        self._bound: set[str | None] = set()
        self._constants: _Constants = {}

    def take(self, clause: s.Clause) -> None:
        for path in _paths(clause):
            if not isinstance(clause, s.Create):
                self._anchor(path, clause.where if isinstance(clause, s.Match) else None)
            self._bound.update(node.variable for node in path.nodes if node.variable)
        if isinstance(clause, s.Unwind):
            self._unwind(clause)
        elif isinstance(clause, s.With):
            self._project(clause.projection)

    def _unwind(self, clause: s.Unwind) -> None:
        values = self._elements(clause.source)
        self._bound.add(clause.variable)
        self._constants.pop(clause.variable, None)
        if values is not None:
            self._constants[clause.variable] = values

    def _project(self, projection: s.Projection) -> None:
        named = {item.name: self._values(item.expression) for item in projection.items}
        keeps_all = projection.star and not getattr(projection, "keys", None)
        kept = {**self._constants, **named} if keeps_all else named
        self._constants = {name: values for name, values in kept.items() if values is not None}
        self._bound = {*named, *(self._bound if keeps_all else ())}

    def _anchor(self, path: s.PathPattern, where: s.Expression | None) -> None:
        for step in path.relationships:
            if not isinstance(step, s.RelationshipPattern) or step.hops is not None:
                raise _NotAnalyzable
        self.hops += len(path.relationships)
        if any(node.variable in self._bound for node in path.nodes):
            return
        for node in path.nodes:
            for key, values in self._equalities(node, where):
                if values is not None and all(_is_plain(value) for value in values):
                    self.values.append((key, _comparable(values)))
                    return
        raise _NotAnalyzable

    def _equalities(
        self, node: s.NodePattern, where: s.Expression | None
    ) -> Iterator[tuple[str | None, list[Any] | None]]:
        """Yield each constrained property key of a node pattern, with its possible values."""
        if isinstance(node.properties, s.MapLiteral):
            yield from ((key, self._values(value)) for key, value in node.properties.items)
        for test in (*_conjuncts(node.where), *_conjuncts(where)):
            sides = [(test.left, test.right), (test.right, test.left)]
            for own, other in {"=": sides, "IN": sides[:1]}.get(test.operator, ()):
                values = (self._values if test.operator == "=" else self._elements)(other)
                if isinstance(own, s.Property) and _is_variable(own.subject, node):
                    yield own.key, values
                elif _is_id(own, node):
                    yield _ID, values and [_id_in(value) for value in values]

    def _values(self, expression: s.Expression) -> list[Any] | None:
        """All values that an expression may have; None if that depends on the graph."""
        if isinstance(expression, s.Literal):
            return [expression.value]
        if isinstance(expression, s.Parameter):
            return [self._parameters.get(expression.name)]
        if isinstance(expression, s.Variable):
            return self._constants.get(expression.name)
        if isinstance(expression, s.Property):
            maps = self._values(expression.subject)
            if maps is not None and all(type(one) is dict for one in maps):
                return [one.get(expression.key) for one in maps]
        return None

    def _elements(self, expression: s.Expression) -> list[Any] | None:
        """All values that the elements of a list may have."""
        lists: list[Any] | None = self._values(expression)
        if isinstance(expression, s.ListLiteral):
            lists = [self._values(item) for item in expression.items]
        if lists is None or not all(type(one) is list for one in lists):
            return None
        return None if sum(map(len, lists)) > _VALUES_MAX else [v for one in lists for v in one]


def _conjuncts(test: s.Expression | None) -> list[s.Binary]:
    if not isinstance(test, s.Binary):
        return []
    return _conjuncts(test.left) + _conjuncts(test.right) if test.operator == "AND" else [test]


def _is_variable(expression: s.Expression, node: s.NodePattern) -> bool:
    return isinstance(expression, s.Variable) and expression.name == node.variable


def _is_id(expression: s.Expression, node: s.NodePattern) -> bool:
    if not isinstance(expression, s.FunctionCall) or expression.name not in ("id", "elementid"):
        return False
    return _is_variable(expression.arguments[0], node)


def _id_in(value: Any) -> Any:
    """The numeric id in an element id. A malformed string gives (), which is not a plain value."""
    if type(value) is not str:
        return value
    digits = value.rpartition(":")[2]
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < 20 else ()


def _is_plain(value: Any) -> bool:
    return value is None or type(value) in (str, int, float, bool)


def _comparable(values: Iterable[Any]) -> set[Any]:
    """Normalize values so that those equal in Cypher are equal in Python.

    Strings stay, numbers become floats, and other values are left out.
    """
    return {
        v if isinstance(v, str) else float(v) for v in values if isinstance(v, str | int | float)
    }


@dataclass(slots=True)
class _AnchorGroup:
    """The anchors of all statements whose patterns have the same hop count and types.

    An anchor is a constant by which a pattern finds a node, as in ``(n {id: 7})``.
    Statements are identified by their position in the transaction, counted from 1.
    """

    last: int = 0
    # For each property key and value, the last statement that has it as an anchor.
    anchors: dict[str | None, dict[Any, int]] = field(default_factory=dict)


class Reach:
    """Describes what a transaction's first ``count`` statements can read, and have written."""

    def __init__(self) -> None:
        self.count = 0
        self.last_unanchored = 0
        self.groups: dict[
            tuple[int, _Types], _AnchorGroup
        ] = {}  # keyed by hop count and relationship types
        self.touched: set[int] = set()  # existing nodes that the statements changed or connected
        self._reads: dict[object, ReadSet | None] = {}  # a cache by statement shape

    def add_steps(self, steps: list[Step]) -> None:
        self.touched |= nodes_among(as_array(conflict_keys(WriteSet(steps))).tolist())

    def add(self, prepared: Prepared, parameters: Mapping[str, Any]) -> None:
        """Add the read scope of the next statement."""
        self.count += 1
        if prepared.shape not in self._reads:
            self._reads[prepared.shape] = _reads_of(prepared)
        reads, statement = self._reads[prepared.shape], prepared.shape.statement
        finder = _Finder({**parameters, **prepared.literals})
        try:
            if reads is None or not isinstance(statement, s.Query):
                raise _NotAnalyzable
            for clause in statement.parts[0].clauses:
                finder.take(clause)
        except _NotAnalyzable:
            self.last_unanchored = self.count
            return
        types = None if None in reads.types else tuple(sorted(filter(None, reads.types)))
        group = self.groups.setdefault((finder.hops, types), _AnchorGroup())
        group.last = self.count
        for key, values in finder.values:
            group.anchors.setdefault(key, {}).update(dict.fromkeys(values, self.count))


class ChangedEntities(NamedTuple):
    """The entities that differ between two states. ``nodes`` includes the relationships' ends."""

    roots: tuple[Root, Root]
    nodes: IntArray
    relationships: IntArray

    @staticmethod
    def between(old: Root, new: Root, statements: int) -> ChangedEntities | None:
        """The changes from ``old`` to ``new``.

        Returns None if the schemas differ, or if replaying ``statements`` statements is cheaper.
        """
        chunks = count()

        def check() -> None:
            if next(chunks) > statements:
                raise _NotAnalyzable

        if old.schema is not new.schema and rules_of(old) != rules_of(new):
            return None
        try:
            found = diff(old, new, check)
        except _NotAnalyzable:
            return None
        parts, relationships = [found.nodes.ids()], found.relationships.ids()
        for root in (old, new):
            parts += root.relationship_ends(relationships[root.relationships_alive(relationships)])
        nodes = distinct(np.concatenate(parts))
        is_few = len(nodes) <= min(_NEAR_MAX, _NODES_PER_STATEMENT * statements)
        return ChangedEntities((old, new), nodes, relationships) if is_few else None

    def last_affected(self, reach: Reach) -> int:
        """The number of the last statement that the changes may affect; 0 if there is none."""
        last = reach.last_unanchored
        for (hops, types), group in reach.groups.items():
            near = self._near(hops, types)
            # Neither state contains the transaction's own writes. So if it has touched a node near
            # a change, the anchors prove nothing, and all statements of the group count as
            # affected.
            if near is None or not reach.touched.isdisjoint(near.tolist()):
                last = max(last, group.last)
                continue
            for key, numbers in group.anchors.items():
                last = max([last, *(numbers.get(value, 0) for value in self._values(near, key))])
        return last

    def _near(self, hops: int, types: _Types) -> IntArray | None:
        """The nodes within ``hops`` hops of a changed one; None if there are too many."""
        nodes = self.nodes
        for _ in range(hops):
            parts = [nodes]
            for root in self.roots:
                alive = nodes[root.nodes_alive(nodes)]
                if len(nodes) + root.degree(alive, "both", types).sum() > _NEAR_MAX:
                    return None
                parts += root.relationship_ends(root.expand(alive, "both", types)[1])
            nodes = distinct(np.concatenate(parts))
        return nodes

    def _values(self, nodes: IntArray, key: str | None) -> set[Any]:
        if key is _ID:
            return _comparable(nodes.tolist())
        columns = (root.node_property(nodes[root.nodes_alive(nodes)], key) for root in self.roots)
        return _comparable(value for column in columns for value in column.to_list())
