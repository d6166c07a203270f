"""Evaluates list and map literals, map projections, indexing and slicing.

Each node has two forms. For many rows, the result is columnar: ``[a, b]`` becomes a
``TupleVector``, and ``{x: a}`` a ``MapVector``, which hold one vector for each position or key. For
few rows, or values that have no such form, it is a vector of Python lists or dictionaries.

``evaluate`` takes a *chunk*, a batch of rows, and returns a *vector* with one value for each row.
``operand`` may instead return a constant as a vector of length 1. ``boxed`` converts a vector to
Python values, and ``tighten`` and ``objects`` convert them back. ``counted`` checks the statement's
deadline and memory limit while values are computed.
"""

import math
import operator
from collections.abc import Sequence
from itertools import islice
from typing import Any

from rayft.graph.cypher.expressions.basic import check_alive, property_of, property_vector, repeat
from rayft.graph.cypher.runtime.evaluation import (
    Compiled,
    Context,
    counted,
    counted_lists,
    with_nulls,
)
from rayft.graph.errors import CypherTypeError
from rayft.graph.values import Node, Relationship, semantics
from rayft.graph.values.nested.base import NESTED_ROWS_MIN, VECTORS_MAX, NestedVector
from rayft.graph.values.nested.list_operations import as_lists, flattened, sliced, typed_lists
from rayft.graph.values.nested.structs import MapVector, StructVector, TupleVector
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, objects, tighten
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import BoolArray, Chunk, Kind, Vector


def _suits_columnar_form(length: int, width: int) -> bool:
    """Whether ``length`` lists or maps of ``width`` values are stored as one vector per field."""
    return length >= NESTED_ROWS_MIN and 0 < width <= VECTORS_MAX


def _map_vector(fields: dict[str, Vector], present: BoolArray | None = None) -> Vector:
    return MapVector(list(fields.values()), tuple(fields), present)


class ListNode(Compiled):
    """Evaluates a list literal, ``[a, b, c]``."""

    items: Sequence[Compiled]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        if not self.items:
            return objects([[] for _ in range(length)])
        if _suits_columnar_form(length, len(self.items)):
            return TupleVector([item.evaluate(chunk, context) for item in self.items])
        columns = [boxed(item.operand(chunk, context), length) for item in self.items]
        return objects([list(row) for row in zip(*columns, strict=True)])


class MapNode(Compiled):
    """Evaluates a map literal, ``{key: value, ...}``."""

    keys: tuple[str, ...]
    values: Sequence[Compiled]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        if not self.keys:
            return objects([{} for _ in range(length)])
        if _suits_columnar_form(length, len(self.keys)):
            items = zip(self.keys, self.values, strict=True)
            return _map_vector({key: value.evaluate(chunk, context) for key, value in items})
        columns = [boxed(value.operand(chunk, context), length) for value in self.values]
        keys = self.keys
        return objects([dict(zip(keys, row)) for row in zip(*columns)])  # noqa: B905


def properties_of(value: Any, context: Context) -> dict[str, Any] | None:
    """All properties of a node or relationship, or the map itself; ``None`` for null.

    Raises:
        CypherTypeError: any other value.
    """
    if value is None or isinstance(value, dict):
        return value
    if isinstance(value, Node | Relationship):  # a virtual entity, which is not stored
        return dict(value.properties)
    if isinstance(value, NodeRef):
        properties = context.root.node_properties
    elif isinstance(value, RelationshipRef):
        properties = context.root.relationship_properties
    else:
        raise CypherTypeError(
            "Type mismatch: expected a Map, Node or Relationship but was "
            f"{semantics.type_name(value)}."
        )
    found: dict[str, Any] = properties(value.id)
    if not found and context.check_deleted:
        property_of(value, "", context)  # raises if the entity has been deleted
    return found


def property_columns(entities: Vector, context: Context) -> dict[str, Vector] | None:
    """Read all properties of many entities, as one vector per key.

    Returns None unless all entities have the same few keys, and the values are small.
    """
    root = context.root
    of_nodes = entities.kind is Kind.NODE
    if entities.kind not in (Kind.NODE, Kind.RELATIONSHIP) or entities.null_mask().any():
        return None
    ids = distinct_codes(entities.data)[0]
    for tested_ids in (
        ids[:NESTED_ROWS_MIN],
        ids,
    ):  # a small sample usually shows if the keys differ
        rows_by_key = dict(islice(root.keys_held(tested_ids, of_nodes=of_nodes), VECTORS_MAX + 1))
        # Each key must occur in every one of the entities.
        if len(rows_by_key) > VECTORS_MAX or {*map(len, rows_by_key.values())} != {len(tested_ids)}:
            return None
    if any(
        root.may_be_large(k, of_nodes=of_nodes) or not root.has_short_values(k) for k in rows_by_key
    ):
        return None
    return {key: property_vector(entities, key, context) for key in rows_by_key}


class MapProjectionNode(Compiled):
    """``subject {.key, .*, key: value}``; null where the subject is null.

    ``items`` has a key and an expression for each entry. The expression is None for ``.key``, and
    the entry ``("*", None)`` stands for ``.*``.
    """

    subject: Compiled
    items: Sequence[tuple[str, Compiled | None]]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = self.subject.evaluate(chunk, context)
        # ``all_properties`` has the columns that ``.*`` adds. It stays None if the result cannot be
        # columnar.
        all_properties: dict[str, Vector] | None = None
        if _suits_columnar_form(length, len(self.items)):
            all_properties = property_columns(subject, context) if ("*", None) in self.items else {}
        if all_properties is not None:
            fields: dict[str, Vector] = {}
            for key, node in self.items:
                if node is not None:
                    fields[key] = node.evaluate(chunk, context)
                else:
                    fields |= (
                        all_properties
                        if key == "*"
                        else {key: property_vector(subject, key, context)}
                    )
            nulls = subject.null_mask()
            return _map_vector(fields, ~nulls if nulls.any() else None)
        # The columnar form does not apply, so build a dictionary for each row.
        subjects = boxed(subject)
        rows: list[dict[str, Any] | None] = [None if s is None else {} for s in subjects]
        for key, node in self.items:
            if node is None and key == "*":
                with_all_properties = (
                    None if row is None else row | (properties_of(value, context) or {})
                    for row, value in zip(rows, subjects, strict=True)
                )
                rows = counted(with_all_properties, context)
                continue
            if node is None:
                column = boxed(property_vector(subject, key, context))
            else:
                column = boxed(node.operand(chunk, context), length)
            for row, value in zip(rows, column, strict=True):
                if row is not None:
                    row[key] = value
        return objects(rows)


class IndexNode(Compiled):
    """Evaluates ``subject[index]``: an element of a list, a value of a map, or a property.

    A negative index counts from the end of the list.
    """

    subject: Compiled
    index: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = self.subject.operand(chunk, context)
        index = self.index.operand(chunk, context)
        # ``n[key]`` reads a property. That is one read for the column if all rows have the same
        # key.
        if subject.kind is Kind.NODE or subject.kind is Kind.RELATIONSHIP:
            keys = boxed(index)
            if len(subject) == length and set(map(type, keys)) == {str}:
                if len(distinct := set(keys)) == 1:
                    return property_vector(subject, keys[0], context)
                if subject.valid is None:
                    return _property_of_each(subject, keys, distinct, context)
        elif (found := _index_column(subject, index, length)) is not None:
            return found
        pairs = zip(boxed(subject, length), boxed(index, length), strict=True)
        return tighten([element_of(value, key, context) for value, key in pairs])


def _index_column(subject: Vector, index: Vector, length: int) -> Vector | None:
    """``subject[index]`` for a column of lists or maps; None if it must run row by row."""
    # A constant index into columnar lists or maps selects one of their vectors.
    if isinstance(subject, StructVector) and len(index) == 1:
        (key,), width = boxed(index), len(subject.fields)
        if isinstance(subject, MapVector) and type(key) is str:
            return repeat(subject.get(key), length)
        if isinstance(subject, TupleVector) and type(key) is int and -width <= key < width:
            return repeat(subject.field(key), length)
    # The subject is one constant map or list, which all rows use as a lookup table.
    if len(subject) == 1 and len(index) >= NESTED_ROWS_MIN:
        (table,) = boxed(subject)
        if type(table) is dict and index.kind is Kind.STRING:
            return tighten([*map(table.get, index.data.tolist())])
        if type(table) is list and len(table) <= length:
            subject = flattened(as_lists(subject))
    if index.kind is not Kind.INT or not isinstance(subject, NestedVector):
        return None
    lists = typed_lists(repeat(subject, length))
    index = repeat(index, length)
    return None if lists is None else with_nulls(lists.at(index.data), index.valid)


def _property_of_each(
    entities: Vector, keys: list[str], distinct: set[str], context: Context
) -> Vector:
    """Evaluate ``entity[key]`` where the key differs by row. No entity may be null."""
    root = context.root
    reader = root.node_reader if entities.kind is Kind.NODE else root.relationship_reader
    readers = {key: reader(key) for key in distinct}
    found = tighten([*map(operator.call, map(readers.__getitem__, keys), entities.data.tolist())])
    if context.check_deleted:
        check_alive(entities, found.null_mask(), context)
    return found


def element_of(value: Any, key: Any, context: Context) -> Any:
    """Evaluate ``value[key]`` for a single list, map or entity."""
    if value is None or key is None:
        return None
    if isinstance(value, list) or type(value) is tuple:
        if type(key) is not int:
            raise CypherTypeError(
                f"Cannot index a List with a {semantics.type_name(key)}: give an Integer."
            )
        return value[key] if -len(value) <= key < len(value) else None
    if isinstance(value, (dict, NodeRef, RelationshipRef, Node, Relationship)):
        if not isinstance(key, str):
            raise CypherTypeError(
                f"Cannot access a {semantics.type_name(value)} with a "
                f"{semantics.type_name(key)}: map elements are accessed by String keys."
            )
        return property_of(value, key, context)
    raise CypherTypeError(
        f"Cannot index a {semantics.type_name(value)}: expected a List, Map, Node or Relationship."
    )


class SliceNode(Compiled):
    """Evaluates the slice ``subject[start..stop]``. A null bound gives null."""

    subject: Compiled
    start: Compiled | None
    stop: Compiled | None

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = self.subject.operand(chunk, context)
        ends = [
            None if end is None else end.operand(chunk, context) for end in (self.start, self.stop)
        ]
        written_ends = [end for end in ends if end is not None]
        are_integers = all(end.kind is Kind.INT for end in written_ends)
        if are_integers and len(subject) == length and (lists := typed_lists(subject)):
            for end in written_ends:
                lists = lists if end.valid is None else lists.with_nulls(end.valid)
            start, stop = ends
            slices = sliced(lists, start.data if start else 0, stop.data if stop else lists.sizes)
            if slices := counted_lists(slices, context):
                return slices
        bounds = ([OPEN_END] * length if end is None else boxed(end, length) for end in ends)
        rows = zip(boxed(subject, length), *bounds, strict=True)
        return objects(counted((slice_of(*row) for row in rows), context))


# A sentinel for an omitted slice bound, as in ``list[2..]``.
OPEN_END: Any = object()


def slice_of(value: Any, start: Any, stop: Any) -> list[Any] | None:
    """Evaluate the slice ``value[start..stop]`` for a single value."""
    if value is None or start is None or stop is None:
        return None
    return list(semantics.as_list(value)[_slice_bound(start) : _slice_bound(stop)])


def _slice_bound(value: Any) -> int | None:
    """Convert a slice bound. A Float is truncated, because JavaScript sends numbers as Floats."""
    if value is OPEN_END:
        return None
    if type(value) is not int and (type(value) is not float or not math.isfinite(value)):
        raise CypherTypeError(
            f"The ends of a slice must be Integers, not {semantics.type_name(value)}."
        )
    return int(value)
