"""Batches the writes of procedures.

A procedure changes one node or relationship at a time. ``ProcedureWrites`` combines similar changes
into single operations of a write set. So ten thousand rows that each create a node leave one
operation in the log.

A pending change *touches* its entity. That of a relationship also touches both ends, and the
deletion of a node touches its relationships and neighbours. The pending changes are applied before
a touched entity is read or deleted, so rows that do not overlap form one batch.

The pending changes of one kind become one operation. These are the kinds, and their values:

* ``("node", labels, keys)``: the id, and a value for each key.
* ``("relationship", type, keys)``: the id, the source, the target, and a value for each key.
* ``("set", is_node, key)``: the id and the value.
* ``("label", label)`` and ``("no label", label)``: the id of the node that gains or loses it.
* ``("delete",)``: an id, and the nodes and the relationships to delete with it.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import chain
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.delete import delete
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.errors import CorruptionError, GraphError, LimitError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.accesses import ALL_NODES, LABEL, TYPE, Access, AccessLog, Action
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import IdAllocator
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import IntArray, Vector

# The maximum number of pending changes and touched relationships before a flush.
_PENDING_MAX = 20_000  # tuning only; tests vary it from 1 to 16
# The order in which the kinds of pending changes are applied, after the deletions.
_ORDER = ("node", "relationship", "set", "label", "no label")
_DELETION = ("delete",)  # such a change has an id, and all nodes and relationships that go with it
# A pending change is a pair of tuples. The first names its kind, and the second has its values.
_Key = tuple[Any, ...]
_Change = tuple[_Key, _Key]  # the kind of a change, and the id with its values or end nodes


class ProcedureWrites:
    """The interface through which one CALL of a writing procedure reads and changes the graph."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._context = execution.context
        self._writer = writer_of(execution)
        self._pending: list[list[_Change]] = [[]]  # for each input row
        self._count = 0
        self._touched_nodes: set[int] = set()
        self._touched_relationships: set[int] = set()
        self._is_merge = False
        self._accesses: dict[_Key, list[Access]] = {}  # for each kind of pending change
        self.log = AccessLog(stored_root(self._writer.root))  # of the pending changes
        self.survivors = self._writer.survivors
        self._deferred: list[Callable[[], None]] = []

    @property
    def root(self) -> Any:
        """The transaction's graph. Reading this property first applies all pending writes."""
        self.flush()
        return self._context.root

    def root_at(self, nodes: Iterable[int] = (), relationships: Iterable[int] = ()) -> Any:
        """The graph, for reading only these entities, and the relationships of these nodes."""
        if not (
            self._touched_nodes.isdisjoint(nodes)
            and self._touched_relationships.isdisjoint(relationships)
        ):
            self.flush()
        return self._context.root

    def root_of(self, entity: NodeRef | RelationshipRef) -> Any:
        """Like ``root_at``, for one entity."""
        is_node = type(entity) is NodeRef
        return self.root_at([entity.id]) if is_node else self.root_at((), [entity.id])

    def begin_row(self) -> None:
        """Mark the changes that follow as those of the next input row."""
        if self._pending[-1]:
            self._pending.append([])

    @property
    def allocator(self) -> IdAllocator:
        """The allocator of ids for new nodes and relationships."""
        return self._writer.allocator

    def create_node(
        self, labels: Iterable[str], properties: Mapping[str, Any], *, merged: bool = False
    ) -> NodeRef:
        """Create a node, and return its reference. Null properties are left out."""
        id = self.allocator.nodes(1)
        non_null = {key: value for key, value in properties.items() if value is not None}
        key = ("node", tuple(dict.fromkeys(labels)), tuple(non_null))
        self._is_merge = merged
        self._add(key, (id, *non_null.values()), [id])
        return NodeRef(id)

    def create_relationship(
        self,
        source: NodeRef,
        type: str,
        target: NodeRef,
        properties: Mapping[str, Any],
        *,
        merged: bool = False,
    ) -> RelationshipRef:
        """Create a relationship, and return its reference. Null properties are left out."""
        id = self.allocator.relationships(1)
        non_null = {key: value for key, value in properties.items() if value is not None}
        key = ("relationship", type, tuple(non_null))
        self._is_merge = merged
        self._add(key, (id, source.id, target.id, *non_null.values()), [source.id, target.id], [id])
        return RelationshipRef(id)

    def set_property(self, entity: NodeRef | RelationshipRef, key: str, value: Any) -> None:
        """Set a property, or remove it with null."""
        value = list(value) if type(value) in (list, tuple) else value
        if type(entity) is NodeRef:
            self._add(("set", True, key), (entity.id, value), [entity.id])
        else:
            self._add(("set", False, key), (entity.id, value), self._ends(entity.id), [entity.id])

    def set_properties(
        self, entity: NodeRef | RelationshipRef, properties: Mapping[str, Any]
    ) -> None:
        """Set these properties and leave the others."""
        for key, value in properties.items():
            self.set_property(entity, key, value)

    def add_labels(self, node: NodeRef, labels: Iterable[str]) -> None:
        for label in labels:
            if ("no label", label) in self._accesses:
                # Removals are applied after additions. So apply a pending removal first, if it may
                # concern this node.
                self.root_of(node)
            self._add(("label", label), (node.id,), [node.id])

    def remove_labels(self, node: NodeRef, labels: Iterable[str]) -> None:
        for label in labels:
            self._add(("no label", label), (node.id,), [node.id])

    def delete(self, nodes: Collection[int] = (), relationships: Collection[int] = ()) -> None:
        """Delete relationships, and nodes with all their relationships."""
        root = self.root_at(nodes, relationships)
        is_large = len(nodes) + len(relationships) > _PENDING_MAX
        if is_large or sum([root.node_degree(id, "both", None) for id in nodes]) > _PENDING_MAX:
            self.flush()
            delete(self._execution, _ids(nodes), _ids(relationships), detach=True)
            return
        for id in relationships:
            self._add(_DELETION, (id, (), [id]), self._ends(id), [id])
        for id in nodes:
            attached, neighbours = root.expander("both", None)(id)
            self._add(_DELETION, (id, [id], attached), [id, *neighbours], attached)

    def defer(self, work: Callable[[], None]) -> None:
        """Run ``work`` after the procedure was called for the last row."""
        self._deferred.append(work)

    def finish(self) -> None:
        """Run the deferred work, and apply all pending writes. Raises ``GraphError``."""
        for work in self._deferred:
            work()
        self._deferred.clear()
        self.flush()

    def apply(self, step: WriteSet) -> None:
        """Flush the pending writes, and then apply a write set."""
        self.flush()
        self._writer.apply(step)

    def flush(self, *, checks_unique: bool = False) -> None:
        """Apply the pending writes to the root. After an error they are dropped.

        Unique keys are checked when the clause ends, or with ``checks_unique`` at once.

        Raises:
            GraphError: a value cannot be stored, or a constraint forbids it.
        """
        if not self._count:
            return
        rows = self._pending
        self._pending = [[]]
        self._count = 0
        self._accesses.clear()
        self._touched_nodes.clear()
        self._touched_relationships.clear()
        self.log = AccessLog(stored_root(self._writer.root))
        try:
            self._apply(chain.from_iterable(rows), checks_unique)
        except CorruptionError, LimitError:
            raise
        except GraphError:
            # A refused step has changed nothing, and a deletion can be repeated. So the rows can
            # run in turn, which raises the error of the first one that fails.
            if len(rows) > 1:
                for changes in rows:
                    self._apply(changes, checks_unique)
            raise

    def _apply(self, changes: Iterable[_Change], checks_unique: bool) -> None:
        """Group ``changes`` by kind, and apply them with one operation for each kind."""
        kinds: dict[_Key, list[_Key]] = {}
        for key, change in changes:
            kinds.setdefault(key, []).append(change)
        if deleted := kinds.pop(_DELETION, None):  # first, so that their unique keys are free
            _, nodes, links = map(chain.from_iterable, zip(*deleted, strict=True))
            delete(self._execution, _ids(nodes), _ids(links), detach=False)
        step = self._writer.new_step()
        for key in sorted(kinds, key=lambda key: _ORDER.index(key[0])):
            _operation(step, key, list(zip(*kinds[key], strict=True)))
        if self._is_merge:
            step.note_merged()
        (self._writer.apply_if_unique if checks_unique else self._writer.apply)(step)

    def _ends(self, relationship: int) -> Iterable[int]:
        """The ends of a stored relationship. Those of a pending one are touched already."""
        entry = self._context.root.relationship_entry(relationship)
        return () if entry is None else entry[1:]

    def _add(
        self, key: _Key, change: _Key, nodes: Iterable[int], relationships: Iterable[int] = ()
    ) -> None:
        """Add a pending change, which touches these nodes and relationships."""
        if self._count + len(self._touched_relationships) >= _PENDING_MAX:
            self._execution.budget.check()
            self.flush()
        if key not in self._accesses:
            self._accesses[key] = _accesses(key)
            for access in self._accesses[key]:
                self.log.append(access)
        for watch in self._writer.watches:  # the next row must know of it before the flush
            for access in self._accesses[key]:
                watch.note_change(access, change[0])
        self._pending[-1].append((key, change))
        self._count += 1
        self._touched_nodes.update(nodes)
        self._touched_relationships.update(relationships)


def _ids(ids: Iterable[int]) -> IntArray:
    return distinct(np.fromiter(ids, np.int64))


def _accesses(key: _Key) -> list[Access]:
    """List what the pending changes of one kind may write, for any entity."""
    kind, *names = key
    if kind == "delete":
        return [Access(Action.OTHER, "", None)]
    if kind == "node":
        return [Access(Action.CREATE, LABEL, label) for label in (ALL_NODES, *names[0])]
    if kind == "relationship":
        return [Access(Action.CREATE, TYPE, names[0])]
    if kind == "set":
        return [Access(Action.WRITE, NODE if names[0] else RELATIONSHIP, names[1])]
    return [Access(Action.WRITE, LABEL, names[0])]


def _operation(step: WriteSet, key: _Key, columns: list[_Key]) -> None:
    """Add one operation to ``step``, for the changes of kind ``key``, given as columns."""
    kind, *names = key
    ids = np.array(columns[0], dtype=np.int64)
    if kind == "node":
        labels, keys = names
        step.create_nodes(ids, labels, _properties(keys, columns[1:]))
    elif kind == "relationship":
        type, keys = names
        sources, targets = (np.array(column, dtype=np.int64) for column in columns[1:3])
        step.create_relationships(ids, type, sources, targets, _properties(keys, columns[3:]))
    elif kind == "set":
        node, name = names
        put = step.set_node_property if node else step.set_relationship_property
        put(ids, name, Vector.from_values(columns[1]))
    elif kind == "label":
        step.add_label(ids, *names)
    else:
        step.remove_label(ids, *names)


def _properties(keys: tuple[str, ...], columns: list[_Key]) -> dict[str, Vector]:
    return {
        key: Vector.from_values([list(v) if type(v) in (list, tuple) else v for v in column])
        for key, column in zip(keys, columns, strict=True)
    }
