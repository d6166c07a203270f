"""Implements Cypher's functions of nodes, relationships and paths, such as ``id`` and ``labels``.

``definition.py`` explains how a function is declared.

Most functions have two forms. The decorated one handles a single value. The private one above it is
its vectorized form, which handles a column of ids, and returns None to have a column done row by
row. A stored entity is a reference (``NodeRef``), whose data is read from ``context.root``, the
graph. A *virtual* entity (``Node``) is not stored, and carries its own data.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.basic import check_alive, type_names
from rayft.graph.cypher.expressions.collections import properties_of, property_columns
from rayft.graph.cypher.functions.definition import Family, of_column, wrong_type
from rayft.graph.cypher.functions.list_columns import path_field
from rayft.graph.cypher.functions.scalar import size, sizes
from rayft.graph.cypher.functions.signatures import TypeRules
from rayft.graph.cypher.runtime.evaluation import Context, counted_lists, with_nulls
from rayft.graph.values import Node, Relationship
from rayft.graph.values.arrays import stable_order
from rayft.graph.values.element_ids import node_element_id, relationship_element_id
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, tighten
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, distinct_codes
from rayft.graph.values.values import DeletedRelationship
from rayft.graph.values.vector import IntArray, Kind, Vector

# Below this many entities, reading their keys one by one is faster.
_KEYS_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 16
# The number of whole entities that are read between two checks of the deadline.
_ENTITIES_AT_ONCE = 1_024  # tuning only; tests vary it from 1 to 16

FAMILY = Family("Scalar")

_ENTITIES = (Kind.NODE, Kind.RELATIONSHIP)


def _id_column(context: Context, vector: Vector) -> Vector:
    return Vector(Kind.INT, vector.data, vector.valid)


@FAMILY.add(
    "id(input :: NODE | RELATIONSHIP) :: INTEGER",
    "The id of a node or relationship.",
    replaced_by="elementId",
    rules=TypeRules(total=("node", "relationship"), is_accessor=True),
    vector=of_column(_id_column, *_ENTITIES),
)
def entity_id(value: Any) -> int:
    if isinstance(value, (NodeRef, RelationshipRef, Node, Relationship)):
        return value.id
    raise wrong_type("id", "a Node or Relationship", value)


def _element_id_column(context: Context, vector: Vector) -> Vector:
    database = context.root.database
    name = node_element_id if vector.kind is Kind.NODE else relationship_element_id
    ids = [name(database, number) for number in vector.data.tolist()]
    return with_nulls(Vector.objects(ids, Kind.STRING), vector.valid)


@FAMILY.add(
    "elementId(input :: NODE | RELATIONSHIP) :: STRING",
    "The id of a node or relationship as text: its kind, the database, its number.",
    rules=TypeRules(total=("node", "relationship"), is_accessor=True),
    needs_context=True,
    reads=None,
    vector=of_column(_element_id_column, *_ENTITIES),
)
def element_id(context: Context, value: Any) -> str:
    if isinstance(value, NodeRef | Node):
        return node_element_id(context.root.database, value.id)
    if isinstance(value, RelationshipRef | Relationship):
        return relationship_element_id(context.root.database, value.id)
    raise wrong_type("elementId", "a Node or Relationship", value)


def _labels_column(context: Context, vector: Vector) -> Vector | None:
    """The vectorized ``labels()``, in which nodes with the same labels share one list."""
    if vector.valid is not None:
        return None
    numbers, sets = context.root.label_sets(vector.data)
    # A node without labels may have been deleted, which the plain form reports as an error.
    if context.check_deleted and () in sets:
        return None
    if len(vector) < NESTED_ROWS_MIN:
        return Vector.objects([list(names) for names in sets]).take(numbers)
    counts = np.fromiter(map(len, sets), np.int64, len(sets))
    names = list(chain.from_iterable(sets))
    # Dictionary encoding pays only if many nodes share their labels.
    elements = (
        _dictionary_encoded(names)
        if 2 * len(sets) <= len(vector)
        else Vector.objects(names, Kind.STRING)
    )
    return ListVector(numbers, FlatLists(counts, elements))


def _dictionary_encoded(names: Sequence[str]) -> Vector:
    return TextList().add(Vector.objects(names, Kind.STRING))


@FAMILY.add(
    "labels(input :: NODE) :: LIST<STRING>",
    "The labels of a node.",
    category="List",
    rules=TypeRules(total=("node",), is_accessor=True),
    needs_context=True,
    vector=of_column(_labels_column, Kind.NODE),
    reads="label",
)
def labels(context: Context, value: Any) -> list[str]:
    if isinstance(value, Node):  # a virtual node
        return list(value.labels)
    if not isinstance(value, NodeRef):
        raise wrong_type("labels", "a Node", value)
    found = list(context.root.labels_of(value.id))
    if not found and context.check_deleted:
        check_alive(tighten([value]), np.ones(1, np.bool_), context)
    return found


def _type_column(context: Context, vector: Vector) -> Vector:
    root = context.root
    types = root.relationship_types(vector.data)
    if vector.valid is None and (not len(types) or types.min() >= 0):
        known = root.type_names.names
        if len(known) > len(types):
            return Vector.objects([known[number] for number in types.tolist()], Kind.STRING)
        if len(vector) >= CODED_ROWS_MIN:
            return _dictionary_encoded(tuple(known)).take(types)
        return Vector.objects(tuple(known), Kind.STRING).take(types)
    return with_nulls(Vector.objects(type_names(vector.data, context), Kind.STRING), vector.valid)


@FAMILY.add(
    "type(input :: RELATIONSHIP) :: STRING",
    "The type of a relationship.",
    rules=TypeRules(total=("relationship",), is_accessor=True),
    needs_context=True,
    reads=None,
    vector=of_column(_type_column, Kind.RELATIONSHIP),
)
def relationship_type(context: Context, value: Any) -> str | None:
    if isinstance(value, Relationship):  # a virtual relationship
        return value.type
    if not isinstance(value, RelationshipRef):
        raise wrong_type("type", "a Relationship", value)
    entry: tuple[str, int, int] | None = context.root.relationship_entry(value.id)
    return type_names(np.array([value.id], np.int64), context)[0] if entry is None else entry[0]


def _properties_column(context: Context, vector: Vector) -> Vector | None:
    """The vectorized ``properties()``. It makes at most one object for each entity."""
    root = context.root
    if vector.valid is not None or len(vector) < _KEYS_ROWS_MIN:
        return None
    if (columns := property_columns(vector, context)) is not None:
        return MapVector(list(columns.values()), tuple(columns))
    (ids, places), of_nodes = np.unique(vector.data, return_inverse=True), vector.kind is Kind.NODE
    if not (root.nodes_alive(ids) if of_nodes else root.relationships_alive(ids)).all():
        return None
    maps: list[Any] = []
    for some in np.split(ids, range(_ENTITIES_AT_ONCE, len(ids), _ENTITIES_AT_ONCE)):
        context.deadline_check()
        maps += [each.properties for each in (root.nodes if of_nodes else root.relationships)(some)]
    return Vector.objects(maps).take(places)


@FAMILY.add(
    "properties(input :: NODE | RELATIONSHIP | MAP) :: MAP",
    "The properties of a node or relationship as a map.",
    rules=TypeRules(total=("node", "relationship"), is_accessor=True),
    needs_context=True,
    vector=of_column(_properties_column, *_ENTITIES),
    reads="key",
)
def properties(context: Context, value: Any) -> dict[str, Any] | None:
    return properties_of(value, context)


def _keys_column(context: Context, vector: Vector) -> Vector | None:
    """The vectorized ``keys()``. It reads no property values, and builds one list per entity."""
    if vector.valid is not None or len(vector) < _KEYS_ROWS_MIN:
        return None
    ids, places = distinct_codes(vector.data)
    # For each key, the entities that have it. The next lines invert that to each entity's keys.
    rows_by_key = dict(context.root.keys_held(ids, of_nodes=vector.kind is Kind.NODE))
    rows = np.concatenate([ids[:0], *rows_by_key.values()])
    counts = np.fromiter(map(len, rows_by_key.values()), np.int64, len(rows_by_key))
    names = _dictionary_encoded(list(rows_by_key)).take(np.arange(len(rows_by_key)).repeat(counts))
    sizes = np.bincount(rows, minlength=len(ids))
    lists = ListVector.of_elements(sizes, names.take(stable_order([rows])))
    # An entity without keys may have been deleted, which the plain form reports as an error.
    if context.check_deleted and not lists.sizes.all():
        return None
    counted_lists(lists, context)
    return lists.take(places)


@FAMILY.add(
    "keys(input :: NODE | RELATIONSHIP | MAP) :: LIST<STRING>",
    "The names of the properties.",
    category="List",
    rules=TypeRules(total=("node", "relationship"), is_accessor=True),
    needs_context=True,
    vector=of_column(_keys_column, *_ENTITIES),
    reads="key",
)
def keys(context: Context, value: Any) -> list[str]:
    return list(properties_of(value, context) or ())


@FAMILY.add(
    "values(input :: NODE | RELATIONSHIP | MAP) :: LIST<ANY>",
    "The values of the properties, in the order of keys.",
    category="List",
    needs_context=True,
    reads="key",
)
def values(context: Context, value: Any) -> list[Any]:
    return list((properties_of(value, context) or {}).values())


def _degree_column(direction: str, context: Context, nodes: Vector) -> Vector | None:
    if nodes.valid is not None:
        return None
    return Vector(Kind.INT, context.root.degree(nodes.data, direction))


def _degree(name: str, direction: str) -> Callable[[Context, Any], int]:
    def degree(context: Context, value: Any) -> int:
        if not isinstance(value, NodeRef):
            raise wrong_type(name, "a Node", value)
        return int(context.root.node_degree(value.id, direction, None))

    return degree


for _name, _direction, _text in (
    ("degree", "both", "The number of relationships of a node."),
    ("inDegree", "in", "The number of relationships that end at a node."),
    ("outDegree", "out", "The number of relationships that begin at a node."),
):
    FAMILY.add(
        f"{_name}(node :: NODE) :: INTEGER",
        _text,
        needs_context=True,
        vector=of_column(partial(_degree_column, _direction), Kind.NODE),
        reads="type",
    )(_degree(_name, _direction))


def _end_node_column(end: int, context: Context, vector: Vector) -> Vector:
    return Vector(Kind.NODE, _end_node_ids(context, vector.data, end), vector.valid)


def _end_node_ids(context: Context, ids: IntArray, end: int) -> IntArray:
    """The start (0) or end (1) nodes of relationships, including deleted relationships."""
    nodes: IntArray = context.root.relationship_ends(ids)[end]
    deleted = context.deleted_relationships
    if deleted is not None:
        for row in np.flatnonzero(~context.root.relationships_alive(ids)).tolist():
            known = deleted.ends_of(ids.item(row))
            if known is not None:
                nodes[row] = known[end]
    return nodes


def _end_of(context: Context, value: Any, end: int, name: str) -> NodeRef | Node:
    """Return the start node of a relationship if ``end`` is 0, and its end node if it is 1."""
    if isinstance(value, DeletedRelationship) and (gone := value.ends[end]) is not None:
        return gone
    # A virtual relationship between stored nodes carries the ids of its ends.
    if isinstance(value, Relationship) and min(value.start, value.end) >= 0:
        return NodeRef((value.start, value.end)[end])
    if not isinstance(value, RelationshipRef):
        raise wrong_type(name, "a Relationship", value)
    entry = context.root.relationship_entry(value.id)
    if entry is not None:
        return NodeRef(entry[1:][end])
    return NodeRef(_end_node_ids(context, np.array([value.id], np.int64), end).item(0))


@FAMILY.add(
    "startNode(input :: RELATIONSHIP) :: NODE",
    "The node where a relationship begins.",
    rules=TypeRules(is_accessor=True),
    needs_context=True,
    reads=None,
    vector=of_column(partial(_end_node_column, 0), Kind.RELATIONSHIP),
)
def start_node(context: Context, value: Any) -> NodeRef | Node:
    return _end_of(context, value, 0, "startNode")


@FAMILY.add(
    "endNode(input :: RELATIONSHIP) :: NODE",
    "The node where a relationship ends.",
    rules=TypeRules(is_accessor=True),
    needs_context=True,
    reads=None,
    vector=of_column(partial(_end_node_column, 1), Kind.RELATIONSHIP),
)
def end_node(context: Context, value: Any) -> NodeRef | Node:
    return _end_of(context, value, 1, "endNode")


@FAMILY.add(
    "nodes(input :: PATH) :: LIST<NODE>",
    "The nodes of a path in order.",
    category="List",
    rules=TypeRules(total=("path",), is_accessor=True),
    vector=path_field(0),
)
def path_nodes(value: Any) -> list[NodeRef]:
    if not isinstance(value, PathRef):
        raise wrong_type("nodes", "a Path", value)
    return [NodeRef(id) for id in value.nodes]


@FAMILY.add(
    "relationships(input :: PATH) :: LIST<RELATIONSHIP>",
    "The relationships of a path in order.",
    category="List",
    older_names=["rels"],
    rules=TypeRules(total=("path",), is_accessor=True),
    vector=path_field(1),
)
def path_relationships(value: Any) -> list[Any]:
    if not isinstance(value, PathRef):
        raise wrong_type("relationships", "a Path", value)
    return [*value.virtual] or [RelationshipRef(id) for id in value.relationships]


@FAMILY.add(
    "length(input :: PATH | LIST<ANY> | STRING | MAP) :: INTEGER",
    "The number of relationships in a path; of another value, its size.",
    rules=TypeRules(total=("path",), is_size=True, is_accessor=True),
    vector=sizes,
)
@FAMILY.add(
    "path_length(input :: PATH | LIST<ANY> | STRING | MAP) :: INTEGER",
    "The number of relationships in a path; of another value, its size.",
    rules=TypeRules(accepts={"input": "PATH"}, is_accessor=True),
    vector=sizes,
)
def path_length(value: Any) -> int:
    return len(value.relationships) if isinstance(value, PathRef) else size(value, "length")
