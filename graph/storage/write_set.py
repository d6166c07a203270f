"""Write sets: what a transaction changes, as a list of steps.

A write set is the only thing that changes a root (``Root.apply``) and the only thing that is
replicated. Steps are applied in order; names are text and ids explicit, so a write set means the
same on every server. The executor fills one with the builder methods of :class:`WriteSet`;
``write_set_codec.py`` turns it into bytes and back.

A step is a columnar *operation* on many entities, a change of the schema, or the change of a single
entity (``entity_changes.py``). Code that only deals in columns reads ``WriteSet.operations``, where
each change of one entity appears as an operation of one row.

Arrays and vectors handed in are kept, not copied: the caller must not change them afterwards.

A *root* is one version of the graph. For example, ``UNWIND $rows AS x CREATE (:User {id: x.id})``
can give one ``CreateNodes`` step with an array of ids and a column ``id``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, filterfalse
from operator import is_not
from typing import Any, NamedTuple, TypeGuard

import numpy as np
import numpy.typing as npt
from msgspec import Struct

from rayft.graph.errors import CypherArgumentError, GraphError, LimitError, SchemaError
from rayft.graph.limits import (
    LIST_LENGTH_MAX,
    NAME_BYTES_MAX,
    OPERATION_ROWS_MAX,
    VALUE_BYTES_MAX,
    WRITE_SET_OPERATIONS_MAX,
)
from rayft.graph.storage.base.distinct import distinct, without
from rayft.graph.storage.base.keys import (
    INT64_MAX,
    INT64_MIN,
    NESTED_REMEDY,
    is_nested,
    property_value,
    utf8_bytes,
)
from rayft.graph.storage.base.layers import SLICE_KEYS
from rayft.graph.storage.base.nested_values import is_path
from rayft.graph.storage.base.property_types import MAP
from rayft.graph.storage.cells.list_cells import is_plain_lists
from rayft.graph.storage.entity_changes import (
    ENTITY_CHANGES,
    EntityChange,
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.projections.catalog import CatalogChange
from rayft.graph.storage.schema import (
    CLOSED,
    IMPLIED,
    LOOKUP,
    SOURCE,
    TARGET,
    TTL,
    TYPE,
    ConstraintSpec,
    IndexSpec,
)
from rayft.graph.storage.sources import SourceChange
from rayft.graph.storage.triggers import Alter, Define, Drop, Pause, TriggerChange
from rayft.graph.values.arrow_texts import ArrowTexts, is_for_kernels, text_array, where_present
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.float_lists import FloatLists, float_lists
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.vector import IntArray, Kind, Vector

_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
# A name of up to this many characters cannot exceed ``NAME_BYTES_MAX`` in UTF-8.
_SHORT_NAME = NAME_BYTES_MAX // 4


class Counters(Struct, gc=False):
    """The numbers of changes that a write set made, for the query's summary."""

    nodes_created: int = 0
    nodes_deleted: int = 0
    relationships_created: int = 0
    relationships_deleted: int = 0
    properties_set: int = 0
    labels_added: int = 0
    labels_removed: int = 0
    indexes_added: int = 0
    indexes_removed: int = 0
    constraints_added: int = 0
    constraints_removed: int = 0

    def add(self, other: Counters) -> None:
        """Add the counts of another write set."""
        self.nodes_created += other.nodes_created
        self.nodes_deleted += other.nodes_deleted
        self.relationships_created += other.relationships_created
        self.relationships_deleted += other.relationships_deleted
        self.properties_set += other.properties_set
        self.labels_added += other.labels_added
        self.labels_removed += other.labels_removed
        self.indexes_added += other.indexes_added
        self.indexes_removed += other.indexes_removed
        self.constraints_added += other.constraints_added
        self.constraints_removed += other.constraints_removed


@dataclass(slots=True)
class CreateNodes:
    """New nodes that share a set of labels. A null property is an absent one."""

    ids: IntArray
    labels: tuple[str, ...]
    properties: dict[str, Vector]


@dataclass(slots=True)
class CreateRelationships:
    """New relationships of one type."""

    ids: IntArray
    type: str
    sources: IntArray
    targets: IntArray
    properties: dict[str, Vector]


@dataclass(slots=True)
class SetNodeProperty:
    """New values of one property; null removes it. For a repeated id, the last value wins."""

    ids: IntArray
    key: str
    values: Vector
    # A blind write's values depend on nothing that other writes change. So it conflicts with none,
    # and the last commit wins. This flag is not written to the log.
    blind: bool = field(default=False, compare=False)
    # The steps that this one stands for, if unchanged values were left out of them
    # (``writes/unchanged.py``). They are not written to the log.
    whole: tuple[SetNodeProperty, ...] = field(default=(), compare=False)


@dataclass(slots=True)
class SetRelationshipProperty:
    """New values of one property; null removes it. For a repeated id, the last value wins."""

    ids: IntArray
    key: str
    values: Vector


@dataclass(slots=True)
class AddLabel:
    ids: IntArray
    label: str


@dataclass(slots=True)
class RemoveLabel:
    ids: IntArray
    label: str


@dataclass(slots=True)
class DeleteNodes:
    ids: IntArray


@dataclass(slots=True)
class DeleteRelationships:
    ids: IntArray


@dataclass(slots=True)
class CreateIndex:
    spec: IndexSpec
    if_not_exists: bool


@dataclass(slots=True)
class DropIndex:
    name: str
    if_exists: bool


@dataclass(slots=True)
class CreateConstraint:
    spec: ConstraintSpec
    if_not_exists: bool


@dataclass(slots=True)
class DropConstraint:
    name: str
    if_exists: bool


SchemaOperation = CreateIndex | DropIndex | CreateConstraint | DropConstraint
BulkOperation = (
    CreateNodes
    | CreateRelationships
    | SetNodeProperty
    | SetRelationshipProperty
    | AddLabel
    | RemoveLabel
    | DeleteNodes
    | DeleteRelationships
)
Operation = BulkOperation | SchemaOperation
Step = Operation | EntityChange
SCHEMA_OPERATIONS = (CreateIndex, DropIndex, CreateConstraint, DropConstraint)
_SCHEMA_TYPES = frozenset(SCHEMA_OPERATIONS)
CREATIONS = (CreateNodes, CreateRelationships, NewNode, NewRelationship)
LABEL_STEPS = (AddLabel, LabelAdded, LabelRemoved, RemoveLabel)
PROPERTY_STEPS = (NodeValue, RelationshipValue, SetNodeProperty, SetRelationshipProperty)
_ONE_ROW_STEPS = EntityChange | SchemaOperation
_NODE_CHANGES = (
    SetNodeProperty,
    AddLabel,
    RemoveLabel,
    DeleteNodes,
    NodeValue,
    LabelAdded,
    LabelRemoved,
    NodeDeleted,
)
_RELATIONSHIP_CHANGES = (
    SetRelationshipProperty,
    DeleteRelationships,
    RelationshipValue,
    RelationshipDeleted,
)


class Footprint(NamedTuple):
    """The ids of the existing entities that a write set touches, in ascending arrays."""

    nodes: IntArray  # changed or deleted
    relationships: IntArray  # changed or deleted
    attached: IntArray  # ends of new relationships
    deleted: IntArray  # deleted nodes


@dataclass(slots=True)
class WriteSet:
    """The changes of a transaction, as steps in order.

    The builder methods check shapes and values, not the graph.

    They raise ``CypherTypeError`` for a value that cannot be stored, ``LimitError`` when the
    write set becomes too large, ``GraphError`` for arrays that do not fit together.
    """

    steps: list[Step] = field(default_factory=list)
    # The steps in which MERGE has created nodes or relationships. Not in the log.
    merged: list[Step] = field(default_factory=list, compare=False)
    # For the change log: the before-images (``change_capture.py``), and new log settings.
    capture: bytes = b""
    log_settings: bytes = b""
    # Changes of the graph catalog, which are independent of the steps.
    projections: tuple[CatalogChange, ...] = ()
    # Changes of triggers and their backlogs, which are independent of the steps, too.
    triggers: tuple[TriggerChange, ...] = ()
    # Changes of the records of sources. Only format 15 and later can have these.
    sources: tuple[SourceChange, ...] = ()
    # Whether deleted relationships may be created again with their old ids. An older release would
    # list them twice at their nodes. It cannot decode this flag, so a standby of that release stops
    # instead.
    restores_relationships: bool = False
    # The read dependencies of a log entry's commits (``read_dependencies.py``), as encoded
    # ``Assignments``. Such a write set has nothing else, and only the time-travel history keeps it.
    confirmed: bytes = b""
    # Set if the leader has already applied this write set to an identical graph. Constraints then
    # need no second check.
    is_checked: bool = field(default=False, compare=False)
    # Whether the builder methods accept nested values, and indexes on paths into them. This flag is
    # not written to the log.
    allows_nested: bool = field(default=False, compare=False)

    @property
    def empty(self) -> bool:
        return not (self.steps or self.projections or self.triggers or self.sources)

    @property
    def operations(self) -> Sequence[Operation]:
        """The write set's steps, each in columnar form."""
        return _as_operations(self.steps)

    @property
    def entity_changes(self) -> Sequence[EntityChange] | None:
        """The steps if each of them changes a single entity, else None."""
        steps: list[Any] = self.steps
        return steps if ENTITY_CHANGES.issuperset(map(type, steps)) else None

    @property
    def rows(self) -> int:
        """The total number of rows in all steps. An entity counts again in each of its steps."""
        if self.entity_changes is not None:
            return len(self.steps)
        return sum(
            [1 if isinstance(step, _ONE_ROW_STEPS) else len(step.ids) for step in self.steps]
        )

    @property
    def has_schema(self) -> bool:
        return not _SCHEMA_TYPES.isdisjoint(map(type, self.steps))

    @property
    def has_data(self) -> bool:
        """Whether the write set changes nodes or relationships."""
        return not _SCHEMA_TYPES.issuperset(map(type, self.steps))

    @property
    def defines_triggers(self) -> bool:
        """Whether the write set changes which triggers fire, or how they run."""
        return any(isinstance(change, Define | Drop | Pause | Alter) for change in self.triggers)

    def _columns(self) -> Iterator[Vector]:
        for operation in self.operations:
            if isinstance(operation, (CreateNodes, CreateRelationships)):
                yield from operation.properties.values()
            elif isinstance(operation, (SetNodeProperty, SetRelationshipProperty)):
                yield operation.values

    def holds_nested(self) -> bool:
        """Whether a step has a nested value, or creates an index or constraint for such values."""
        objects = (column for column in self._columns() if column.kind is Kind.OBJECT)
        columns = filterfalse(_is_flat, objects)
        return any(map(_is_for_nested, self.steps)) or any(
            is_nested(value) for column in columns for value in column.data.tolist()
        )

    def __iter__(self) -> Iterator[Operation]:
        return iter(self.operations)

    def extend(self, other: WriteSet) -> None:
        """Append the steps of a later write set."""
        self.steps += other.steps
        self.merged += other.merged
        self.projections += other.projections
        self.triggers += other.triggers
        self.sources += other.sources
        if len(self.steps) > WRITE_SET_OPERATIONS_MAX:
            raise _too_many_steps()

    def copy(self) -> WriteSet:
        """A write set with the same steps, to which others can be appended."""
        return replace(self, steps=self.steps.copy(), merged=self.merged.copy())

    # one entity

    def create_node(
        self, id: int, labels: tuple[str, ...], properties: Mapping[str, Any], merged: bool = False
    ) -> None:
        for label in labels:
            _check_name(label)
        if len(labels) > 1:
            labels = tuple(dict.fromkeys(labels))
        self._add(NewNode(id, labels, checked_values(properties, self.allows_nested)))
        if merged:
            self.merged.append(self.steps[-1])

    def create_relationship(
        self,
        id: int,
        type: str,
        source: int,
        target: int,
        properties: Mapping[str, Any],
        merged: bool = False,
    ) -> None:
        """Add a new relationship. ``merged`` says that MERGE created it."""
        _check_name(type)
        values = checked_values(properties, self.allows_nested) if properties else {}
        change = NewRelationship(id, type, source, target, values)
        self._add(change)
        if merged:
            self.merged.append(change)

    def set_values(self, of_node: bool, id: int, values: Mapping[str, Any]) -> None:
        """Set an entity's properties; None removes one. ``values`` come from ``checked_values``."""
        change = NodeValue if of_node else RelationshipValue
        for key, value in values.items():
            self.steps.append(change(id, key, value))
        if len(self.steps) > WRITE_SET_OPERATIONS_MAX:
            raise _too_many_steps()

    def add_node_label(self, id: int, label: str) -> None:
        _check_name(label)
        self._add(LabelAdded(id, label))

    def remove_node_label(self, id: int, label: str) -> None:
        _check_name(label)
        self._add(LabelRemoved(id, label))

    def delete_node(self, id: int) -> None:
        self._add(NodeDeleted(id))

    def delete_relationship(self, id: int) -> None:
        self._add(RelationshipDeleted(id))

    # columns

    def create_nodes(
        self, ids: npt.ArrayLike, labels: tuple[str, ...], properties: dict[str, Vector]
    ) -> None:
        rows = _id_array(ids)
        for label in labels:
            _check_name(label)
        columns = checked_columns(properties, len(rows), self.allows_nested)
        self._add_operation(CreateNodes(rows, tuple(dict.fromkeys(labels)), columns), rows)

    def create_relationships(
        self,
        ids: npt.ArrayLike,
        type: str,
        sources: npt.ArrayLike,
        targets: npt.ArrayLike,
        properties: dict[str, Vector],
    ) -> None:
        rows = _id_array(ids)
        starts = _id_array(sources)
        ends = _id_array(targets)
        if not len(rows) == len(starts) == len(ends):
            raise GraphError(
                f"{len(rows)} relationships need as many sources and targets, but got "
                f"{len(starts)} sources and {len(ends)} targets"
            )
        _check_name(type)
        columns = checked_columns(properties, len(rows), self.allows_nested)
        self._add_operation(CreateRelationships(rows, type, starts, ends, columns), rows)

    def set_node_property(
        self, ids: npt.ArrayLike, key: str, values: Vector, *, blind: bool = False
    ) -> None:
        rows = _id_array(ids)
        columns = checked_columns({key: values}, len(rows), self.allows_nested)
        self._add_operation(SetNodeProperty(rows, key, columns[key], blind), rows)

    def set_relationship_property(self, ids: npt.ArrayLike, key: str, values: Vector) -> None:
        rows = _id_array(ids)
        columns = checked_columns({key: values}, len(rows), self.allows_nested)
        self._add_operation(SetRelationshipProperty(rows, key, columns[key]), rows)

    def add_label(self, ids: npt.ArrayLike, label: str) -> None:
        rows = _id_array(ids)
        _check_name(label)
        self._add_operation(AddLabel(rows, label), rows)

    def remove_label(self, ids: npt.ArrayLike, label: str) -> None:
        rows = _id_array(ids)
        _check_name(label)
        self._add_operation(RemoveLabel(rows, label), rows)

    def delete_nodes(self, ids: npt.ArrayLike) -> None:
        rows = _id_array(ids)
        self._add_operation(DeleteNodes(rows), rows)

    def delete_relationships(self, ids: npt.ArrayLike) -> None:
        rows = _id_array(ids)
        self._add_operation(DeleteRelationships(rows), rows)

    def create_index(self, spec: IndexSpec, if_not_exists: bool = False) -> None:
        label = () if spec.kind in (LOOKUP, TTL) else (spec.label,)
        names = (*label, *spec.more_labels, *spec.properties, spec.resolved_name())
        self._append_schema(CreateIndex(spec, if_not_exists), names)

    def drop_index(self, name: str, if_exists: bool = False) -> None:
        self._append_schema(DropIndex(name, if_exists), (name,))

    def create_constraint(self, spec: ConstraintSpec, if_not_exists: bool = False) -> None:
        labels = [] if spec.kind == CLOSED else [spec.label]
        labels += [spec.type] if spec.kind in (IMPLIED, SOURCE, TARGET) else []
        names = (*labels, *spec.properties, spec.resolved_name())
        self._append_schema(CreateConstraint(spec, if_not_exists), names)

    def drop_constraint(self, name: str, if_exists: bool = False) -> None:
        self._append_schema(DropConstraint(name, if_exists), (name,))

    def _add_operation(self, operation: Operation, rows: IntArray) -> None:
        """Add a columnar operation, unless it is empty. One row becomes a single-entity change."""
        if not len(rows):
            return
        if len(rows) > OPERATION_ROWS_MAX:
            raise LimitError(
                f"one operation may touch at most {OPERATION_ROWS_MAX} rows, this one has "
                f"{len(rows)}; write in smaller batches"
            )
        # A single-entity change has no ``blind`` flag, so a blind write stays columnar.
        single = len(rows) == 1 and not is_blind_step(operation)
        self._add(_AS_CHANGE[type(operation)](operation) if single else operation)

    def _add(self, step: Step) -> None:
        self.steps.append(step)
        if len(self.steps) > WRITE_SET_OPERATIONS_MAX:
            raise _too_many_steps()

    def _append_schema(self, operation: SchemaOperation, names: tuple[str, ...]) -> None:
        for name in names:
            _check_name(name)
        if not self.allows_nested and _is_for_nested(operation):
            raise SchemaError(
                "An index on a part of a property, and the type MAP, need a database that stores "
                f"nested values: {NESTED_REMEDY}",
                code="Neo.ClientError.Statement.SyntaxError",
            )
        self.steps.append(operation)

    def note_merged(self) -> None:
        """Mark all that this write set creates as created by MERGE."""
        creations = CreateNodes, CreateRelationships, NewNode, NewRelationship
        self.merged = [step for step in self.steps if isinstance(step, creations)]

    def footprint(self) -> Footprint:
        """Return the entities that the steps touch, without those that they create."""
        steps = self.steps
        new_nodes = ids_in(steps, (CreateNodes, NewNode))
        links = CreateRelationships, NewRelationship
        ends = [ids_in(steps, links, "source"), ids_in(steps, links, "target")]
        return Footprint(
            _touched_but_not_created(ids_in(steps, _NODE_CHANGES), new_nodes),
            _touched_but_not_created(ids_in(steps, _RELATIONSHIP_CHANGES), ids_in(steps, links)),
            _touched_but_not_created(np.concatenate(ends), new_nodes),
            _touched_but_not_created(ids_in(steps, (DeleteNodes, NodeDeleted)), new_nodes),
        )


def ids_in(steps: Sequence[Step], kinds: tuple[type, ...], name: str = "id") -> IntArray:
    """Collect each ``id``, ``source`` or ``target`` in the steps of some kinds.

    Those of columnar steps come first. The result may be a step's own array.
    """
    arrays: list[IntArray] = []
    singles: list[int] = []
    for step in steps:
        if (kind := type(step)) in ENTITY_CHANGES:
            if kind in kinds:
                singles.append(getattr(step, name))
        elif issubclass(kind, kinds):
            arrays.append(getattr(step, f"{name}s"))
    if singles:
        arrays.append(np.array(singles, np.int64))
    return np.concatenate(arrays) if len(arrays) > 1 else arrays[0] if arrays else _NO_IDS


def is_blind_step(step: Step) -> TypeGuard[SetNodeProperty]:
    """Whether a step stores an algorithm's result, and so has no conflict keys."""
    return type(step) is SetNodeProperty and step.blind


def names_in(steps: list[Step]) -> tuple[list[str], list[str], list[str]]:
    """List the labels, types and keys that ``steps`` need in the catalog of names.

    The lists are in the order of the steps, and may have duplicates.
    """
    labels: list[str] = []
    types: list[str] = []
    keys: list[str] = []
    for step in steps:
        if isinstance(
            step, (NodeValue, SetNodeProperty, RelationshipValue, SetRelationshipProperty)
        ):
            keys.append(step.key)
        elif isinstance(step, (NewNode, CreateNodes)):
            labels += step.labels
            keys += step.properties
        elif isinstance(step, (NewRelationship, CreateRelationships)):
            types.append(step.type)
            keys += step.properties
        elif isinstance(step, (LabelAdded, AddLabel)):
            labels.append(step.label)
    return labels, types, keys


def _is_for_nested(step: Step) -> bool:
    """Whether a step creates a constraint of the type MAP, or an index on a path."""
    if isinstance(step, CreateConstraint):
        return step.spec.kind == TYPE and MAP in step.spec.type
    return isinstance(step, CreateIndex) and any(map(is_path, step.spec.properties))


def _too_many_steps() -> LimitError:
    return LimitError(
        f"a transaction may have at most {WRITE_SET_OPERATIONS_MAX} operations; commit earlier"
    )


def _touched_but_not_created(touched: IntArray, created: IntArray) -> IntArray:
    ids = distinct(touched)
    return without(ids, created) if len(ids) and len(created) else ids


def _as_operations(steps: list[Step]) -> list[Operation]:
    return [
        _AS_OPERATION[type(step)](step) if type(step) in ENTITY_CHANGES else step  # type: ignore[misc]
        for step in steps
    ]


def _one_id_array(entity: int) -> IntArray:
    return np.array([entity], dtype=np.int64)


def _one_value_column(value: Any) -> Vector:
    return Vector.from_values([value])


def _columns(properties: dict[str, Any]) -> dict[str, Vector]:
    return {key: _one_value_column(value) for key, value in properties.items()}


def _value(column: Vector) -> Any:
    return column.data.item(0) if column.valid is None or column.valid.item(0) else None


def _only_values(properties: dict[str, Vector]) -> dict[str, Any]:
    return {key: _value(column) for key, column in properties.items()}


_AS_OPERATION: dict[type, Callable[[Any], Operation]] = {
    NewNode: lambda c: CreateNodes(_one_id_array(c.id), c.labels, _columns(c.properties)),
    NewRelationship: lambda c: CreateRelationships(
        _one_id_array(c.id),
        c.type,
        _one_id_array(c.source),
        _one_id_array(c.target),
        _columns(c.properties),
    ),
    NodeValue: lambda c: SetNodeProperty(_one_id_array(c.id), c.key, _one_value_column(c.value)),
    RelationshipValue: lambda c: SetRelationshipProperty(
        _one_id_array(c.id), c.key, _one_value_column(c.value)
    ),
    LabelAdded: lambda c: AddLabel(_one_id_array(c.id), c.label),
    LabelRemoved: lambda c: RemoveLabel(_one_id_array(c.id), c.label),
    NodeDeleted: lambda c: DeleteNodes(_one_id_array(c.id)),
    RelationshipDeleted: lambda c: DeleteRelationships(_one_id_array(c.id)),
}
_AS_CHANGE: dict[type, Callable[[Any], EntityChange]] = {
    CreateNodes: lambda op: NewNode(op.ids.item(), op.labels, _only_values(op.properties)),
    CreateRelationships: lambda op: NewRelationship(
        op.ids.item(), op.type, op.sources.item(), op.targets.item(), _only_values(op.properties)
    ),
    SetNodeProperty: lambda op: NodeValue(op.ids.item(), op.key, _value(op.values)),
    SetRelationshipProperty: lambda op: RelationshipValue(op.ids.item(), op.key, _value(op.values)),
    AddLabel: lambda op: LabelAdded(op.ids.item(), op.label),
    RemoveLabel: lambda op: LabelRemoved(op.ids.item(), op.label),
    DeleteNodes: lambda op: NodeDeleted(op.ids.item()),
    DeleteRelationships: lambda op: RelationshipDeleted(op.ids.item()),
}


def checked_values(properties: Mapping[str, Any], nested: bool = False) -> dict[str, Any]:
    """Validate properties, and return them in stored form. Lists are copied."""
    checked = {}
    for key, value in properties.items():
        if not (0 < len(key) <= _SHORT_NAME and key.isascii()):
            _check_name(key)
        kind = type(value)
        if (kind is int and INT64_MIN <= value <= INT64_MAX) or (
            kind is str and len(value) <= VALUE_BYTES_MAX and value.isascii()
        ):
            checked[key] = value
        else:
            checked[key] = property_value(list(value) if kind is list else value, nested)
    return checked


def _id_array(ids: npt.ArrayLike) -> IntArray:
    rows = np.asarray(ids, dtype=np.int64)
    if rows.ndim != 1:
        raise GraphError(f"ids must be a one-dimensional array, not of shape {rows.shape}")
    return rows


def checked_columns(properties: dict[str, Vector], rows: int, nested: bool) -> dict[str, Vector]:
    """Validate property columns, and convert their values to the stored form."""
    checked = properties
    for key, vector in properties.items():
        _check_name(key)
        kind = vector.kind
        if len(vector) != rows:
            raise GraphError(f"property {key!r} has {len(vector)} values for {rows} rows")
        # Some forms of columns can hold only valid values, and need no check of each one.
        if isinstance(vector, TemporalVector) and is_ordinary(vector):
            continue
        if isinstance(vector, (FloatLists, ArrowTexts)) or is_plain_lists(vector):
            continue
        if is_for_kernels(vector) and (buffered := where_present([vector], _in_buffers)):
            checked = {**checked, key: buffered}
            continue
        if kind is Kind.OBJECT or kind is Kind.STRING:
            values = vector.data.tolist()
            if kind is Kind.STRING:
                texts = list(filter(None, values))
                # UTF-8 needs at most 4 bytes per character, so these strings fit the limit.
                if max(map(len, texts), default=0) <= VALUE_BYTES_MAX // 4:
                    for text in filterfalse(str.isascii, texts):
                        # This raises for a lone surrogate.
                        utf8_bytes(text)
                    continue
            elif rows >= NESTED_ROWS_MIN and (lists := float_lists(values)):
                checked = {**checked, key: lists}
                continue
            stored_values = _stored_forms(values, nested)
            if any(map(is_not, stored_values, values)):
                checked = {**checked, key: Vector.objects(stored_values)}
        elif kind is Kind.NODE or kind is Kind.RELATIONSHIP:
            # This raises the error for a value that cannot be stored.
            property_value(kind)
    return checked


def _is_flat(column: Vector) -> bool:
    """Whether the form of a column of objects shows that none of them is a nested value."""
    return isinstance(column, TemporalVector | FloatLists) or is_plain_lists(column)


def _in_buffers(texts: Vector) -> Vector | None:
    """Convert a column of strings to Arrow's form; None if that is not possible."""
    array = text_array(texts)
    return None if array is None else ArrowTexts.of_array(array)


def _stored_forms(values: list[Any], nested: bool) -> list[Any]:
    """Convert values to the stored form. A list or map that rows share is converted once."""
    classes = set(map(type, values))
    if not nested and list not in classes:
        return list(map(property_value, values))
    if classes <= {list, type(None)} and _are_short_text_lists([*filter(None, values)]):
        return values
    stored_by_identity = {
        key: property_value(v, nested) for key, v in {id(v): v for v in values}.items()
    }
    return [stored_by_identity[id(value)] for value in values]


def _are_short_text_lists(lists: list[list[Any]]) -> bool:
    """Whether lists hold only ASCII strings, and are within the limits even taken together."""
    if sum(map(len, lists)) > min(SLICE_KEYS, LIST_LENGTH_MAX):
        return False
    texts = [*chain.from_iterable(lists)]
    are_ascii = set(map(type, texts)) <= {str} and all(map(str.isascii, texts))
    return are_ascii and sum(map(len, texts)) <= VALUE_BYTES_MAX


def _check_name(name: str) -> None:
    if not name:
        raise CypherArgumentError(
            "'' is not a valid name for a label, type, key or schema object; it must not be empty",
            code="Neo.ClientError.Schema.TokenNameError",
        )
    if (len(name) if name.isascii() else utf8_bytes(name)) > NAME_BYTES_MAX:
        raise LimitError(
            f"a label, type, key or schema name may have at most {NAME_BYTES_MAX} bytes, not "
            f"{len(name)} characters",
            code="Neo.ClientError.General.LimitReached",
        )
