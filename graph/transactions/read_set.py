"""Derives a statement's *read set*: the part of the graph on which its outcome can depend.

The read set is derived from the statement's text, so it also covers entities that do not exist yet
(phantoms). If no concurrent write *disturbs* the read set, the statement would have the same
outcome at its end time as at its start. The statement's writes count as reads, so a write that does
not disturb it changes different cells.

A statement reaches entities through its patterns:

* An *anchor* such as ``(n:L {id: row.id})`` sees the nodes with its label and one of its values
  (``cypher/statements/anchor_values.py``).
* A pattern whose nodes are all anchors or bound variables sees the relationships between them.
* Another pattern with a relationship sees the relationships of its types, and their end nodes.
* Any other pattern sees the nodes with its label, or all nodes if it has none.
* A batch of ``CALL { } IN TRANSACTIONS`` also sees the nodes and relationships in its rows.
* A batch of an import that only creates sees the entities of its labels and types, and depends on
  the existence and the labels of the nodes that it links.

The statement reads those entities' labels, and the properties that it names. The read set may be
too large, but never too small: another procedure, a user's function and any syntax that is not
listed here read everything.

The procedures of ``gds`` are the exception. They work on an earlier snapshot, so no concurrent
write disturbs them. The same holds for a statement whose only writes are ``gds`` calls.

For example, ``MATCH (n:User {id: 7}) SET n.age = n.age + 1`` has the anchor (``User``, ``id``, {7})
and the keys ``id`` and ``age``. A concurrent write of another user's ``age`` does not disturb it,
but one of this user's does. ``read_set_of`` builds the read set, and ``ReadSet.is_disturbed_by``
tests a write against it. ``start`` is the graph on which the statement began.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import read_by_function
from rayft.graph.cypher.statements.anchor_values import AnchorFinder, comparable
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.cypher.syntax.gds_names import GDS
from rayft.graph.cypher.syntax.label_logic import alternatives
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.storage import write_set as w
from rayft.graph.storage.store import Root
from rayft.graph.transactions.in_transactions import PieceShape
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.library.procedures import bulk_procedures
else:
    bulk_procedures = LazyModule("rayft.graph.library.procedures.bulk_procedures")


# A wildcard in a set of labels, types or keys: it matches every name.
_ANY = None
Names = set[str | None]

# Syntax nodes that add nothing to the read set beyond what their children read. Label tests are
# among them, because the labels of every node that a statement sees already count as read.
_TRANSPARENT = frozenset(
    {
        s.AnyLabel,
        s.Arithmetic,
        s.Binary,
        s.CallSubquery,
        s.Case,
        s.CaseSubject,
        s.CollectSubquery,
        s.Comparison,
        s.CountStar,
        s.CountSubquery,
        s.DynamicLabels,
        s.ExistsSubquery,
        s.Finish,
        s.Foreach,
        s.HasLabels,
        s.InTransactions,
        s.IndexHint,
        s.IsNormalized,
        s.IsNull,
        s.IsTyped,
        s.LabelJunction,
        s.LabelName,
        s.Lambda,
        s.ListComprehension,
        s.ListLiteral,
        s.Literal,
        s.MapLiteral,
        s.Match,
        s.MatchesLabels,
        s.Merge,
        s.NotLabel,
        s.Parameter,
        s.PathSearch,
        s.PathSelector,
        s.PatternComprehension,
        s.PatternCount,
        s.PatternPredicate,
        s.Projection,
        s.ProjectionItem,
        s.QuantifiedPath,
        s.Quantifier,
        s.Query,
        s.Reduce,
        s.Remove,
        s.RemoveLabels,
        s.Return,
        s.Set,
        s.SetLabels,
        s.SingleQuery,
        s.Slice,
        s.SortItem,
        s.TypeName,
        s.Unary,
        s.Unwind,
        s.ValueType,
        s.Variable,
        s.With,
    }
)
# The procedures that do not look at the graph.
_WITHOUT_READS = (LOAD_CSV, "apoc.util.sleep", "rayft.import.noteBatch", "rayft.import.advance")
_IMPORT_BATCHES = ("rayft.import.create", "rayft.import.merge")
_SCALARS = frozenset({type(None), bool, int, float, str})
# The maximum number of values (rows times columns) in a batch that are scanned for entities. The
# scan blocks other writes.
_LISTED_CELLS_MAX = 200_000
# The maximum number of values of an anchor, and of values that are compared with them. Listing
# this many blocks other writes for some tens of milliseconds.
_ANCHOR_VALUES_MAX = 50_000
_NAMED_KEY = (s.Property, s.SetProperty, s.RemoveProperty)
_ANY_KEY = (s.AddToMap, s.Index, s.SetProperties, s.SetDynamicProperty, s.RemoveDynamicProperty)


@dataclass(frozen=True, slots=True, eq=False)
class _Anchor:
    """The nodes that have a label, and one of some values in a property."""

    label: str
    key: str
    values: set[Any]

    def has_one_of(self, ids: IntArray, start: Root) -> bool:
        """Whether any of the nodes ``ids`` belongs to this anchor in ``start``."""
        ids = ids[start.has_label(ids, self.label)]
        return bool(len(ids)) and self._has_any_value(start.node_property(ids, self.key))

    def may_gain_by(self, step: w.Operation, start: Root) -> bool:
        """Whether a write may add a node to these."""
        match step:
            case w.CreateNodes() if self.label in step.labels and self.key in step.properties:
                return self._has_any_value(step.properties[self.key])
            case w.SetNodeProperty() if step.key == self.key and self._has_any_value(step.values):
                # A node that is newer than ``start`` may have any label.
                has_new = not start.nodes_alive(step.ids).all()
                return has_new or bool(start.has_label(step.ids, self.label).any())
            case w.AddLabel():
                return step.label == self.label
        return False

    def _has_any_value(self, values: Vector) -> bool:
        """Whether any of ``values`` is one of the anchor's. Too many to compare count as a hit."""
        is_large = len(values) > _ANCHOR_VALUES_MAX
        return is_large or not self.values.isdisjoint(comparable(values.to_list()))


@dataclass(slots=True)
class ReadSet:
    """The part of the graph on which a statement's outcome can depend.

    A schema change has an empty read set, and so conflicts only with another schema change.
    """

    everything: bool = False
    labels: Names = field(default_factory=set)  # the statement sees all nodes with these labels
    # The statement sees all relationships of these types, and their end nodes.
    types: Names = field(default_factory=set)
    anchors: set[_Anchor] = field(default_factory=set)  # the statement sees these nodes
    # The statement sees the relationships of these types between nodes that it sees.
    links: Names = field(default_factory=set)
    keys: Names = field(default_factory=set)  # the properties that the statement reads or writes
    given: bool = False  # whether the statement's input rows may hold any existing entity
    nodes: set[int] = field(default_factory=set)  # the nodes in the input rows, if known
    # The relationships in the statement's input rows. The statement also sees their end nodes.
    relationships: set[int] = field(default_factory=set)
    # A statement that deletes depends on all relationships of the nodes that it sees.
    deletes: bool = False
    links_any: bool = False  # whether the statement may link any nodes, without a pattern
    mentioned: Names = field(default_factory=set)  # the labels and types in all patterns

    def resembles(self, other: ReadSet) -> bool:
        """Guess whether one of two statements will change what the other one reads."""
        if any(one.everything or _ANY in one.labels for one in (self, other)):
            return bool(self.mentioned and other.mentioned)
        return bool((self.mentioned & other.mentioned) - {_ANY})

    def joined(self, other: ReadSet) -> ReadSet:
        """The read set of two statements in one transaction."""
        names = [one.name for one in fields(self)]
        return ReadSet(*[getattr(self, name) | getattr(other, name) for name in names])

    def is_disturbed_by(self, write_set: w.WriteSet, start: Root) -> bool:
        """Whether a write may change the outcome of the statement, which began on ``start``.

        Precondition: no earlier write since ``start`` has disturbed the read set.
        """
        if write_set.has_schema or (write_set.triggers and write_set.defines_triggers):
            return True
        if self.everything:
            return bool(write_set.steps or write_set.projections or write_set.sources)
        ways_to_see_entities = (
            self.labels,
            self.types,
            self.anchors,
            self.given,
            self.nodes,
            self.relationships,
        )
        if not any(ways_to_see_entities):
            return False
        return any(self._is_disturbed_by(step, start) for step in write_set.operations)

    def _is_disturbed_by(self, step: w.Operation, start: Root) -> bool:
        """Whether one operation may change what the statement sees. An unknown one does."""
        if any(anchor.may_gain_by(step, start) for anchor in self.anchors):
            return True
        if self.links_any and isinstance(step, w.DeleteNodes | w.AddLabel | w.RemoveLabel):
            return True
        match step:
            case w.CreateNodes():
                return _ANY in self.labels or not self.labels.isdisjoint(step.labels)
            case w.SetNodeProperty():
                return _includes(self.keys, step.key) and self._sees_nodes(step.ids, start)
            case w.AddLabel():
                return step.label in self.labels or self._sees_nodes(step.ids, start)
            case w.RemoveLabel() | w.DeleteNodes():
                return self._sees_nodes(step.ids, start)
            case w.CreateRelationships():
                return self._sees_between([step.type], (step.sources, step.targets), start)
            case w.SetRelationshipProperty():
                return _includes(self.keys, step.key) and self._sees_relationships(step.ids, start)
            case w.DeleteRelationships():
                return self._sees_relationships(step.ids, start)
        return True

    def _sees_nodes(self, ids: IntArray, start: Root) -> bool:
        """Whether the statement may see any of the nodes ``ids`` that exist in ``start``."""
        ids = ids[start.nodes_alive(ids)]
        if not len(ids) or self.given or _ANY in self.labels:
            return bool(len(ids))
        if _has_one_of(self.nodes, ids) or any(a.has_one_of(ids, start) for a in self.anchors):
            return True
        # The ends of the relationships in the rows are seen. Too many to list count as a hit.
        if self.relationships and (
            start.degree(ids, "both", None).sum() > _LISTED_CELLS_MAX
            or _has_one_of(self.relationships, start.expand(ids, "both")[1])
        ):
            return True
        if any(start.has_label(ids, label).any() for label in filter(None, self.labels)):
            return True
        # The ends of all relationships of the seen types are seen, too.
        types = None if _ANY in self.types else tuple(filter(None, self.types))
        return types != () and bool(start.degree(ids, "both", types).any())

    def _sees_relationships(self, ids: IntArray, start: Root) -> bool:
        """Whether the statement may see any of the relationships ``ids`` of ``start``."""
        ids = ids[start.relationships_alive(ids)]
        if not len(ids) or self.given or _has_one_of(self.relationships, ids):
            return bool(len(ids))
        numbers = np.flatnonzero(np.bincount(start.relationship_types(ids))).tolist()
        types = [start.type_name(number) for number in numbers]
        return self._sees_between(types, start.relationship_ends(ids), start)

    def _sees_between(self, types: list[str], ends: tuple[IntArray, IntArray], start: Root) -> bool:
        """Whether the statement may see a relationship with one of these types and ends."""
        if any(_includes(self.types, name) for name in types):
            return True
        seen = (self._sees_nodes(ids, start) for ids in ends)
        if self.deletes:
            return any(seen)
        return any(_includes(self.links, name) for name in types) and all(seen)


def _includes(names: Names, name: str) -> bool:
    """Whether ``names`` has ``name`` or the wildcard."""
    return name in names or _ANY in names


def _has_one_of(listed: set[int], ids: IntArray) -> bool:
    return bool(listed) and not listed.isdisjoint(ids.tolist())


def read_set_of(prepared: Prepared, parameters: Mapping[str, Any] | None = None) -> ReadSet:
    """The read set of a statement that writes, or of one batch of such a statement.

    APOC can pass entities to a batch in its parameters. So the read set is narrowed to the entities
    in the batch's rows only if ``parameters`` are given and are all scalars. Anchors need
    ``parameters``, too.
    """
    shape = prepared.shape
    statement = prepared.shape.statement
    if not isinstance(statement, s.Query) or shape.analysed.only_gds_writes:
        return ReadSet()
    # A batch gets input rows, which may hold any entity until they are listed below.
    read_set = ReadSet(given=isinstance(shape, PieceShape), mentioned={_ANY})
    # A returned entity shows all its properties.
    if read_set.given or not all(_returns_no_entity(part) for part in statement.parts):
        read_set.keys.add(_ANY)
    if (
        read_set.given
        and parameters is not None
        and set(map(type, parameters.values())) <= _SCALARS
    ):
        read_set.given = not _add_input_rows(prepared.argument, read_set)
    # A batch gets its rows from an earlier snapshot, so the clauses that found them do not count.
    trees = shape.piece.clauses if isinstance(shape, PieceShape) else (statement,)
    handled_patterns: set[int] = (
        set()
    )  # the anchored patterns, and those of CREATE, which match nothing
    if parameters is not None and not isinstance(shape, PieceShape):
        for part in statement.parts:
            handled_patterns.update(
                map(id, _add_anchored_paths(part, {**parameters, **prepared.literals}, read_set))
            )
        read_set.anchors = _merge_anchors(read_set.anchors)
    # Every other syntax node adds what it reads.
    for node in all_nodes(trees):
        if isinstance(node, s.Create):
            handled_patterns.update(map(id, node.patterns))
        elif isinstance(node, s.PathPattern):
            if id(node) not in handled_patterns:
                _add_unanchored_path(node, read_set)
        elif isinstance(node, s.CallProcedure) and node.name in _IMPORT_BATCHES:
            _add_import_batch(node, parameters or {}, read_set)
        elif type(node) not in _TRANSPARENT:
            _add_syntax_node(node, read_set)
    return read_set


def _merge_anchors(anchors: set[_Anchor]) -> set[_Anchor]:
    """One anchor for each label and key, since each concurrent write is compared with them all."""
    values: dict[tuple[str, str], set[Any]] = {}
    for anchor in anchors:
        values.setdefault((anchor.label, anchor.key), set()).update(anchor.values)
    return {_Anchor(label, key, found) for (label, key), found in values.items()}


def _add_import_batch(
    call: s.CallProcedure, parameters: Mapping[str, Any], read_set: ReadSet
) -> None:
    """Record what a batch of an import reads, if its arguments are parameters."""
    parameter_names = [
        one.name if isinstance(one, s.Parameter) else "" for one in call.arguments or ()
    ]
    names = None
    if len(parameter_names) in (1, 2) and all(
        name and name in parameters for name in parameter_names
    ):
        names = bulk_procedures.batch_names(*[parameters[name] for name in parameter_names])
    if names is None:
        read_set.everything = True
        return
    labels, types = names
    read_set.labels.update(labels)
    read_set.types.update(types)
    read_set.keys.add(_ANY)
    read_set.links_any |= bool(types)


def _add_anchored_paths(
    query: s.SingleQuery, parameters: Mapping[str, Any], read_set: ReadSet
) -> Iterator[s.PathPattern]:
    """Record and yield the patterns of single hops whose nodes are all anchors, or bound."""
    finder = AnchorFinder(parameters, _ANCHOR_VALUES_MAX)
    for path in finder.matched_paths(query.clauses):
        if path.shortest or not all(
            isinstance(step, s.RelationshipPattern) and step.hops is None and step.search is None
            for step in path.relationships
        ):
            continue
        unbound_nodes = [node for node in path.nodes if node.variable not in finder.bound]
        anchors = [_anchor_of(node, finder) for node in unbound_nodes]
        if all(anchors):
            read_set.anchors.update(filter(None, anchors))
            read_set.links.update(name for step in path.singles for name in step.types or (_ANY,))
            yield path


def _anchor_of(node: s.NodePattern, finder: AnchorFinder) -> _Anchor | None:
    if node.test or not node.labels or (anchor := finder.anchor(node)) is None:
        return None
    key, values = anchor
    return None if key is None else _Anchor(node.labels[0], key, values)


def _add_input_rows(rows: Chunk, read_set: ReadSet) -> bool:
    """Record the entities in a batch's rows, and return whether the record is complete."""
    if rows.length * len(rows.columns) > _LISTED_CELLS_MAX:
        return False
    for vector in rows.columns.values():
        if vector.kind in (Kind.NODE, Kind.RELATIONSHIP):
            listed = read_set.nodes if vector.kind is Kind.NODE else read_set.relationships
            listed.update(vector.data[~vector.null_mask()].tolist())
    return all(vector.kind is not Kind.OBJECT for vector in rows.columns.values())


def _returns_no_entity(query: s.SingleQuery) -> bool:
    """Whether a query is certain to return no whole node or relationship.

    Returning an entity reads all of its properties.
    """
    last = query.clauses[-1]
    if not isinstance(last, s.Return):
        return True
    return not last.projection.star and all(
        isinstance(value := item.expression, s.CountStar | s.Literal | s.Parameter)
        or (isinstance(value, s.FunctionCall) and value.name in ("count", "sum"))
        for item in last.projection.items
    )


def _add_unanchored_path(path: s.PathPattern, read_set: ReadSet) -> None:
    """Record a pattern that is not anchored: its types, or else one label of its nodes."""
    for step in path.singles:
        read_set.types.update(step.types or (_ANY,))
    # If the path must have a relationship, its types cover all its nodes.
    if not path.shortest and any(step.hops is None or step.hops[0] != 0 for step in path.singles):
        return
    # The path may match a single node without relationships, which must fit all its node patterns.
    for node in path.nodes:
        choices = alternatives(node.test) if node.test else (node.labels,)
        if choices and all(choices):
            read_set.labels.update(labels[0] for labels in choices)
            return
    read_set.labels.add(_ANY)


def _add_syntax_node(node: Any, read_set: ReadSet) -> None:
    """Record what one syntax node reads. A node that is not known here reads everything."""
    if isinstance(node, s.NodePattern | s.RelationshipPattern):
        read_set.mentioned.update(node.labels if isinstance(node, s.NodePattern) else node.types)
        if isinstance(node.properties, s.MapLiteral):
            read_set.keys.update(key for key, _ in node.properties.items)
        elif node.properties is not None:
            read_set.keys.add(_ANY)
        if isinstance(node, s.RelationshipPattern) and node.search is not None:
            read_set.keys.add(_ANY)
    elif isinstance(node, _NAMED_KEY):
        read_set.keys.add(node.key)
    elif isinstance(node, _ANY_KEY):
        read_set.keys.add(_ANY)
    elif isinstance(node, s.MapProjection):
        read_set.keys.update(_ANY if key == "*" else key for key, _ in node.items)
    elif isinstance(node, s.Delete):
        read_set.deletes = True
        read_set.keys.add(_ANY)
    elif isinstance(node, s.FunctionCall | s.CallProcedure) and node.name.startswith(GDS):
        read_set.given = True
    elif isinstance(node, s.FunctionCall):
        for kind, name in read_by_function(node):
            read_set.everything |= kind == "node"
            if kind in ("key", "type"):
                (read_set.keys if kind == "key" else read_set.types).add(name)
    elif not (isinstance(node, s.CallProcedure) and node.name in _WITHOUT_READS):
        read_set.everything = True
