"""Finds the last statement of a transaction that other transactions can have affected.

A statement is *anchored* if each of its patterns has a node that is given by a constant, as in
``(n {id: $id})``, or that an earlier pattern has found. It sees only what lies within its number of
hops from the nodes with those values, whether they exist or not. So it is unaffected if no changed
node is that near to such a node, in the old state or in the new one. These are precision locks
(Jordan, Banerjee and Batman, 1981), checked against a diff of the two states.

The analysis is conservative: it may report an unaffected statement, but never misses one.

For example, ``MATCH (a {id: 7})-[:KNOWS]->(b) RETURN b.name`` has the anchor ``id = 7`` and one
hop. A change of a node two hops away cannot affect it. ``recording.py`` fills a ``Reach`` with the
transaction's statements, and asks ``ChangedEntities.last_affected`` how many of them to replay.
"""

from collections.abc import Mapping
from itertools import count
from typing import Any, NamedTuple

import numpy as np
from msgspec import Struct, field

from rayft.actors.database.execution.isolation.key_set import as_array
from rayft.graph.branches.diff import diff, rules_of
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.statements.anchor_values import BY_ID, AnchorFinder, comparable, paths_of
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.engine import Prepared
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import Step, WriteSet
from rayft.graph.storage.writes.conflict_keys import conflict_keys, nodes_among
from rayft.graph.transactions.read_set import ReadSet, read_set_of
from rayft.graph.values.vector import IntArray

# The maximum number of anchor values taken from a list. A statement with more is not analyzed, but
# replayed.
_VALUES_MAX = 1_000
# The maximum number of nodes that are changed or near a changed node.
_NEAR_MAX = 20_000
# A cost ratio: copying this many changed nodes into a transaction's graph takes as long as
# replaying one statement.
_NODES_PER_STATEMENT = 64
_CLAUSES = (s.Match, s.Merge, s.Create, s.With, s.Unwind, s.Set, s.Remove, s.Delete, s.Return)

# The relationship types that a statement follows; None stands for any type.
_Types = tuple[str, ...] | None


class _NotAnalyzable(Exception):
    """The analysis is impossible or too expensive."""


def _reads_of(prepared: Prepared) -> ReadSet | None:
    """A statement's read set; None unless it reads only through its clauses' top-level patterns."""
    statement = prepared.shape.statement
    if not isinstance(statement, s.Query) or len(statement.parts) > 1:
        return None
    for clause in statement.parts[0].clauses:
        paths = sum(isinstance(node, s.PathPattern) for node in all_nodes((clause,)))
        # A surplus path pattern is nested in an expression, such as ``EXISTS { ... }``.
        if type(clause) not in _CLAUSES or paths > len(paths_of(clause)):
            return None
    reads = read_set_of(prepared)
    return None if reads.everything or reads.given else reads


def _anchors_of(
    statement: s.Query, parameters: Mapping[str, Any]
) -> tuple[int, list[tuple[str | None, set[Any]]]]:
    """A statement's number of hops, and the property key and the values of each of its anchors.

    Raises ``_NotAnalyzable`` at a pattern that has no anchor.
    """
    finder = AnchorFinder(parameters, _VALUES_MAX)
    hops = 0
    anchors = []
    for path in finder.matched_paths(statement.parts[0].clauses):
        for step in path.relationships:
            # A variable-length or quantified pattern has no fixed number of hops.
            if not isinstance(step, s.RelationshipPattern) or step.hops is not None:
                raise _NotAnalyzable
        hops += len(path.relationships)
        if not any(node.variable in finder.bound for node in path.nodes):
            if (anchor := next(filter(None, map(finder.anchor, path.nodes)), None)) is None:
                raise _NotAnalyzable
            anchors.append(anchor)
    return hops, anchors


class _AnchorGroup(Struct):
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
        # Keyed by hop count and relationship types.
        self.groups: dict[tuple[int, _Types], _AnchorGroup] = {}
        self.touched: set[int] = set()  # existing nodes that the statements changed or connected
        self._reads: dict[object, ReadSet | None] = {}  # a cache by statement shape

    def add_steps(self, steps: list[Step]) -> None:
        """Add the nodes that these steps of the transaction's write set change or connect."""
        self.touched |= nodes_among(as_array(conflict_keys(WriteSet(steps))).tolist())

    def add(self, prepared: Prepared, parameters: Mapping[str, Any]) -> None:
        """Add the read scope of the next statement."""
        self.count += 1
        if prepared.shape not in self._reads:
            self._reads[prepared.shape] = _reads_of(prepared)
        reads = self._reads[prepared.shape]
        statement = prepared.shape.statement
        try:
            if reads is None or not isinstance(statement, s.Query):
                raise _NotAnalyzable
            hops, anchors = _anchors_of(statement, {**parameters, **prepared.literals})
        except _NotAnalyzable:
            self.last_unanchored = self.count
            return
        types = None if None in reads.types else tuple(sorted(filter(None, reads.types)))
        group = self.groups.setdefault((hops, types), _AnchorGroup())
        group.last = self.count
        for key, values in anchors:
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
        # ``diff`` calls ``check`` as it proceeds. It is given up after one call for each statement.
        check_calls = count()

        def check() -> None:
            if next(check_calls) > statements:
                raise _NotAnalyzable

        if old.schema is not new.schema and rules_of(old) != rules_of(new):
            return None
        try:
            difference = diff(old, new, check)
        except _NotAnalyzable:
            return None
        node_ids = [difference.nodes.ids()]
        relationships = difference.relationships.ids()
        for root in (old, new):
            node_ids += root.relationship_ends(
                relationships[root.relationships_alive(relationships)]
            )
        nodes = distinct(np.concatenate(node_ids))
        is_few = len(nodes) <= min(_NEAR_MAX, _NODES_PER_STATEMENT * statements)
        return ChangedEntities((old, new), nodes, relationships) if is_few else None

    def last_affected(self, reach: Reach) -> int:
        """The number of the last statement that the changes may affect; 0 if there is none."""
        last = reach.last_unanchored
        for (hops, types), group in reach.groups.items():
            near = self._nodes_near(hops, types)
            # Neither state contains the transaction's own writes. So if it has touched a node near
            # a change, the anchors prove nothing, and all statements of the group count as
            # affected.
            if near is None or not reach.touched.isdisjoint(near.tolist()):
                last = max(last, group.last)
                continue
            for key, statement_by_value in group.anchors.items():
                last = max(
                    [
                        last,
                        *(
                            statement_by_value.get(value, 0)
                            for value in self._property_values(near, key)
                        ),
                    ]
                )
        return last

    def _nodes_near(self, hops: int, types: _Types) -> IntArray | None:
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

    def _property_values(self, nodes: IntArray, key: str | None) -> set[Any]:
        """The values that ``nodes`` have for the property ``key``, in the old or the new state."""
        if key is BY_ID:
            return comparable(nodes.tolist())
        columns = (root.node_property(nodes[root.nodes_alive(nodes)], key) for root in self.roots)
        return comparable([value for column in columns for value in column.to_list()])
