"""Evaluates literals, parameters, variables, property access, label tests and IS NULL.

Reading a property of a NODE or RELATIONSHIP vector is one gather from the store for the whole
chunk. The fields of maps and dates are also read for a whole column at once. Other values are
handled row by row.

Each class is a node of a compiled expression (``runtime/evaluation.py``). ``evaluate`` takes a
*chunk*, a batch of rows, and returns a *vector* with one value for each row. ``operand`` may
instead return a constant as a vector of length 1. ``context.root`` is the version of the graph that
is read. ``boxed`` converts a vector to Python values, and ``tighten`` converts them back.
"""

import itertools
from contextlib import suppress
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.cypher.runtime.evaluation import (
    Compiled,
    Context,
    EntityPart,
    bool_vector,
    dead_entity,
    missing_parameter,
    one_row,
    with_nulls,
)
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values import Node, Relationship, semantics
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.points import point_field
from rayft.graph.values.references import ColumnarValue, NodeRef, RelationshipRef, boxed, tighten
from rayft.graph.values.temporal import values
from rayft.graph.values.temporal.vector import TemporalVector, as_cells
from rayft.graph.values.temporal.vector_fields import component_vector
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector


def repeat(vector: Vector, length: int) -> Vector:
    """Broadcast a vector of length 1 to ``length`` rows. A full-length vector is unchanged."""
    if len(vector) == length:
        return vector
    assert len(vector) == 1, "only a constant may be repeated"
    if vector.kind is Kind.OBJECT and length >= NESTED_ROWS_MIN:
        vector = as_cells(vector) or vector
    if type(vector) is not Vector:
        return vector.take(np.zeros(length, dtype=np.int64))
    valid = None if vector.valid is None else np.repeat(vector.valid, length)
    return Vector(vector.kind, np.repeat(vector.data, length), valid)


class LiteralNode(Compiled):
    """A literal; its vector of length 1 is made once, at compile time."""

    one: Vector

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        return repeat(self.one, chunk.length)

    def operand(self, chunk: Chunk, context: Context) -> Vector:
        return self.one


class ParameterNode(Compiled):
    """Evaluates the parameter ``$name``. Its value may be passed as a vector of length 1."""

    name: str

    def __post_init__(self) -> None:
        self.parameters = frozenset((self.name,))

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        return repeat(self.operand(chunk, context), chunk.length)

    def operand(self, chunk: Chunk, context: Context) -> Vector:
        cached: Vector | None = context.cache.get(self)
        if cached is None:
            if isinstance(argument := context.parameters.get(self.name), Vector):
                return argument
            if type(argument) is ColumnarValue:
                return argument.vector
            try:
                cached = context.cache[self] = Vector.constant(self.value(context), 1)
            except OverflowError:
                text = f"Parameter ${self.name} does not fit a 64-bit integer."
                raise CypherArgumentError(text) from None
        return cached

    def value(self, context: Context) -> Any:
        if self.name not in context.parameters:
            raise missing_parameter(self.name)
        argument = context.parameters[self.name]
        if type(argument) is ColumnarValue:
            argument = argument.vector
        return argument.data[0] if isinstance(argument, Vector) else argument


class ConstantFold(Compiled):
    """Caches an operation on constants for the run. It is computed when the first row needs it.

    The value is recomputed each time if its parameters hold entities, as they can in triggers and
    inner statements.
    """

    inner: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        return repeat(self.operand(chunk, context), chunk.length)

    def operand(self, chunk: Chunk, context: Context) -> Vector:
        if chunk.length == 0:
            return Vector.nulls(Kind.OBJECT, 0)
        cached: Vector | None = context.cache.get(self)
        if cached is None or context.may_hold_entities(self.parameters):
            computed = self.inner.evaluate(one_row(), context)
            # If the value is still the same object, keep the old vector. IN reuses its hash set of
            # a list only as long as it gets the same vector.
            if cached is None or computed.typed or computed.data[0] is not cached.data[0]:
                cached = context.cache[self] = computed
        return cached


class VariableNode(Compiled):
    """Evaluates a variable, by returning the chunk's column of that name."""

    name: str

    def __post_init__(self) -> None:
        self.constant = False

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        return chunk.columns[self.name]


class PropertyNode(Compiled):
    """Evaluates the property access ``subject.key``."""

    subject: Compiled
    key: str

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        subject = self.subject.evaluate(chunk, context)
        return property_vector(subject, self.key, context)


class OwnReadNode(Compiled):
    """Wraps a read such as ``n.x`` in a write clause, so that it is recorded for each entity.

    When many rows are written together, their reads and writes are compared to detect conflicts
    (``operators/writes/batches.py``). ``context.own_read`` records that each row reads the property
    key or ``part`` of its own ``variable``, so rows with different entities do not conflict.

    ``node`` must read nothing of the graph but that part of that entity.
    """

    node: Compiled
    variable: str
    part: str | EntityPart

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        if context.own_read is not None:
            context = context.own_read(self.variable, self.part) or context
        return self.node.evaluate(chunk, context)


def property_vector(subject: Vector, key: str, context: Context) -> Vector:
    """Evaluate the property access ``subject.key`` for a whole vector."""
    kind = subject.kind
    if kind is Kind.NODE or kind is Kind.RELATIONSHIP:
        root = context.root
        read = root.node_property if kind is Kind.NODE else root.relationship_property
        properties = read(subject.data, key)
        if subject.valid is not None:
            properties = with_nulls(properties, subject.valid)
        # A deleted entity reads as null, but reading from it must be an error.
        if context.check_deleted and has_nulls(properties):
            check_alive(subject, properties.null_mask(), context)
        return properties
    if isinstance(subject, MapVector):
        return subject.get(key)
    if isinstance(subject, TemporalVector) and (part := component_vector(subject, key)) is not None:
        return part
    values = boxed(subject)
    # Fast path for a column of maps, such as UNWIND produces. It needs no Python loop.
    with suppress(TypeError):
        return tighten(list(map(dict.get, values, itertools.repeat(key))))
    # A column of Python objects may still hold only nodes, or only relationships.
    entities = tighten(values) if kind is Kind.OBJECT else subject
    if entities.kind is Kind.NODE or entities.kind is Kind.RELATIONSHIP:
        return property_vector(entities, key, context)
    return tighten([property_of(value, key, context) for value in values])


def has_nulls(vector: Vector) -> bool:
    """Whether any element is null."""
    # The kinds before STRING are NumPy numbers, whose nulls are marked in ``valid``.
    if vector.kind < Kind.STRING:
        return vector.valid is not None and not vector.valid.all()
    if type(vector) is not Vector:  # a subclass can find its nulls without creating Python objects
        return bool(vector.null_mask().any())
    if vector.kind is Kind.STRING:
        return None in vector.data.tolist()
    return any(value is None for value in vector.data.tolist())


def check_alive(subject: Vector, concerned: BoolArray, context: Context) -> None:
    """Raise if ``subject`` holds a deleted entity in a row that the mask ``concerned`` selects."""
    if subject.valid is not None:
        concerned = concerned & subject.valid
    ids: IntArray = subject.data[concerned]
    if not len(ids):
        return
    is_node = subject.kind is Kind.NODE
    alive = context.root.nodes_alive(ids) if is_node else context.root.relationships_alive(ids)
    if not alive.all():
        raise dead_entity(subject.kind, int(ids[~alive][0]), context.root.database)


def property_of(value: Any, key: str, context: Context) -> Any:
    """Evaluate the property access ``value.key`` for a single value.

    Raises:
        CypherTypeError: the value has no properties.
    """
    if value is None:
        return None
    if isinstance(value, dict):
        return value.get(key)
    if isinstance(value, (NodeRef, RelationshipRef)):
        root = context.root
        reader = root.node_reader if isinstance(value, NodeRef) else root.relationship_reader
        stored = reader(key)(value.id)
        if stored is None and context.check_deleted:
            check_alive(tighten([value]), np.ones(1, np.bool_), context)
        return stored
    if isinstance(value, Node | Relationship):  # a virtual entity, which is not stored
        return value.properties.get(key)
    if semantics.is_temporal(value):
        component = values.component(value, key)
        if component is None:
            raise CypherTypeError(
                f"No such field: {key} (of a {semantics.type_name(value)})",
                diagnostics=gql.UNKNOWN_TEMPORAL_COMPONENT,
            )
        return component
    if isinstance(value, driver.Point):
        return _point_component(value, key)
    raise CypherTypeError(
        f"Type mismatch: cannot read property `{key}` of a {semantics.type_name(value)}: expected "
        "a Map, Node, Relationship, Point or temporal value."
    )


def _point_component(point: driver.Point, key: str) -> Any:
    found = point_field(point, key)
    if found is None:
        is_coordinate = key in ("x", "y", "z", "latitude", "longitude", "height")
        raise CypherArgumentError(
            f"Field: {key} is not available on a {semantics.crs_name(point)} point",
            diagnostics=gql.DATA_EXCEPTION if is_coordinate else gql.DEFAULT,
        )
    return found


class HasLabelsNode(Compiled):
    """Evaluates ``n:A:B``: whether a node has all the labels, or a relationship has the type."""

    subject: Compiled
    labels: tuple[str, ...]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        subject = self.subject.evaluate(chunk, context)
        if subject.kind is Kind.OBJECT:
            subject = tighten(boxed(subject))
        root = context.root
        if subject.kind is Kind.NODE:
            has: BoolArray = root.has_label(subject.data, self.labels[0])
            for label in self.labels[1:]:
                has = has & root.has_label(subject.data, label)
            return Vector(Kind.BOOL, has, subject.valid)
        if subject.kind is Kind.RELATIONSHIP:
            names = type_names(subject.data, context)
            same = [all(label == name for label in self.labels) for name in names]
            return Vector(Kind.BOOL, np.array(same, dtype=np.bool_), subject.valid)
        return bool_vector([self._test_value(value, context) for value in boxed(subject)])

    def _test_value(self, value: Any, context: Context) -> bool | None:
        """The test for a single value, in a column that mixes several types."""
        if value is None:
            return None
        if isinstance(value, NodeRef):
            return set(self.labels) <= set(context.root.labels_of(value.id))
        if isinstance(value, RelationshipRef):
            return {type_names(np.array([value.id]), context)[0]} == set(self.labels)
        if isinstance(value, Node | Relationship):  # a virtual entity, which is not stored
            return set(self.labels) <= set(
                value.labels if isinstance(value, Node) else [value.type]
            )
        raise CypherTypeError(
            f"Type mismatch: expected a Node or Relationship but was {semantics.type_name(value)}."
        )


def type_names(ids: IntArray, context: Context) -> list[str | None]:
    """Return the type name of each relationship, including those this statement has deleted."""
    # A deleted relationship has the type number -1.
    types = context.root.relationship_types(ids).tolist()
    names = {type: context.root.type_name(type) for type in set(types) if type >= 0}
    deleted = context.deleted_relationships
    if deleted is not None and -1 in types:
        pairs = zip(ids.tolist(), types, strict=True)
        return [names[type] if type >= 0 else deleted.type_of(id) for id, type in pairs]
    return [names.get(type) for type in types]


class IsNullNode(Compiled):
    """Evaluates ``IS NULL`` or ``IS NOT NULL``."""

    operand_node: Compiled
    negated: bool

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        nulls = self.operand_node.evaluate(chunk, context).null_mask()
        return Vector(Kind.BOOL, ~nulls if self.negated else nulls)
