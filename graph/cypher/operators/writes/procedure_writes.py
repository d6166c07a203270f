"""Batches the writes of procedures.

A procedure changes one node or relationship at a time. ``ProcedureWrites`` combines similar changes
into single operations of a write set, which is applied before the graph is next read. So ten
thousand rows that each create a node leave one operation in the log.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.delete import delete
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.accesses import ALL_NODES, LABEL, TYPE, Access, AccessLog, Action
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import IdAllocator
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import IntArray, Vector

# The maximum number of pending changes before a flush.
_PENDING_MAX = 10_000  # drawn: 1..16
_Key = tuple[Any, ...]


class ProcedureWrites:
    """The interface through which one CALL of a writing procedure reads and changes the graph."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._context = execution.context
        self._writer = writer_of(execution)
        # For each kind of change: the ids, with their values or end nodes if any.
        self._pending: dict[_Key, list[Any]] = {}
        self._phase = ""
        self._rows = 0
        self._accesses: dict[_Key, list[Access]] = {}  # for each kind of pending change
        self.log = AccessLog(stored_root(self._writer.root))  # of the pending changes

    @property
    def root(self) -> Any:
        """The transaction's graph. Reading this property first applies all pending writes."""
        self.flush()
        return self._context.root

    @property
    def context(self) -> Context:
        """The context for functions, after all pending writes have been applied."""
        self.flush()
        return self._context

    @property
    def allocator(self) -> IdAllocator:
        """The allocator of ids for new nodes and relationships."""
        return self._writer.allocator

    def create_node(
        self, labels: Iterable[str], properties: Mapping[str, Any], *, merged: bool = False
    ) -> NodeRef:
        """Create a node, and return its reference. Null properties are left out."""
        id = self.allocator.nodes(1)
        held = {key: value for key, value in properties.items() if value is not None}
        key = ("node", tuple(dict.fromkeys(labels)), tuple(held))
        self._add("merge" if merged else "create", key, (id, *held.values()))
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
        held = {key: value for key, value in properties.items() if value is not None}
        key = ("relationship", type, tuple(held))
        self._add("merge" if merged else "create", key, (id, source.id, target.id, *held.values()))
        return RelationshipRef(id)

    def set_property(self, entity: NodeRef | RelationshipRef, key: str, value: Any) -> None:
        """Set a property, or remove it with null."""
        value = list(value) if type(value) in (list, tuple) else value
        self._add("change", ("set", type(entity) is NodeRef, key), (entity.id, value))

    def set_properties(
        self, entity: NodeRef | RelationshipRef, properties: Mapping[str, Any]
    ) -> None:
        """Set these properties and leave the others."""
        for key, value in properties.items():
            self.set_property(entity, key, value)

    def add_labels(self, node: NodeRef, labels: Iterable[str]) -> None:
        for label in labels:
            self._add("change", ("label", label), (node.id,))

    def remove_labels(self, node: NodeRef, labels: Iterable[str]) -> None:
        for label in labels:
            self._add("remove", ("no label", label), (node.id,))

    def delete(
        self, nodes: Iterable[NodeRef] = (), relationships: Iterable[RelationshipRef] = ()
    ) -> None:
        """Delete relationships, and nodes with all their relationships."""
        self.flush()
        delete(self._execution, _ids(nodes), _ids(relationships), detach=True)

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
        if not self._pending:
            return
        pending, self._pending, self._rows = self._pending, {}, 0
        self.log = AccessLog(stored_root(self._writer.root))
        step = self._writer.new_step()
        # Create nodes before the relationships that may connect them.
        for key in sorted(pending, key=lambda key: key[0] == "relationship"):
            _operation(step, key, list(zip(*pending[key], strict=True)))
        if self._phase == "merge":
            step.note_merged()
        (self._writer.apply_if_unique if checks_unique else self._writer.apply)(step)

    def _add(self, phase: str, key: _Key, row: _Key) -> None:
        # The changes of one phase can be applied in any order.
        if phase != self._phase or self._rows >= _PENDING_MAX:
            self._execution.budget.check()
            self.flush()
            self._phase = phase
        if key not in self._pending:
            self._pending[key] = []
            self._accesses[key] = _accesses(key)
            for access in self._accesses[key]:
                self.log.append(access)
        for watch in self._writer.watches:  # the next row must know of it before the flush
            for access in self._accesses[key]:
                watch.note_change(access, row[0])
        self._pending[key].append(row)
        self._rows += 1


def _ids(entities: Iterable[NodeRef | RelationshipRef]) -> IntArray:
    return distinct(np.array([entity.id for entity in entities], dtype=np.int64))


def _accesses(key: _Key) -> list[Access]:
    """What the pending changes of one kind may write, for any entity."""
    kind, *names = key
    if kind == "node":
        return [Access(Action.CREATE, LABEL, label) for label in (ALL_NODES, *names[0])]
    if kind == "relationship":
        return [Access(Action.CREATE, TYPE, names[0])]
    if kind == "set":
        return [Access(Action.WRITE, NODE if names[0] else RELATIONSHIP, names[1])]
    return [Access(Action.WRITE, LABEL, names[0])]


def _operation(step: WriteSet, key: _Key, columns: list[_Key]) -> None:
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
