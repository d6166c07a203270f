"""``apoc.node``, ``apoc.nodes``, ``apoc.rel``, ``apoc.any`` and ``apoc.label``.

These are small functions and procedures on single nodes and relationships. A stored entity arrives
as a reference (``NodeRef``, ``RelationshipRef``), whose data is read from ``context.root``. A
virtual one arrives as a ``Node`` or ``Relationship``, which holds its own data. ``types`` is a
filter such as ``'KNOWS>|<LIKES'``, which ``steps_of`` parses.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.basic import type_names
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.selection import (
    current_ids,
    ends_of,
    ids_of,
    nodes_of,
    relationships_of,
    steps_of,
)
from rayft.graph.library.apoc.support.values import (
    is_true,
    labels_from,
    properties_from,
    property_from,
)
from rayft.graph.storage.adjacency.hubs import HUB_ENTRIES
from rayft.graph.traversal.layouts import Way
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import IntArray, Kind, Vector

ENTITIES = Namespace()
# The degree threshold for dense nodes.
_DENSE_DEGREE = 50


@ENTITIES.function(
    "apoc.any.properties(object :: ANY, keys = null :: LIST<STRING>) :: MAP",
    "The properties of a node, a relationship or a map, or those with some keys.",
    context=True,
)
def any_properties(context: Context, thing: Any, keys: Any) -> dict[str, Any]:
    held = properties_from(context, thing)
    return held if keys is None else {key: held[key] for key in keys if key in held}


ENTITIES.function(
    "apoc.any.property(object :: ANY, key :: STRING) :: ANY",
    "A property of a node, a relationship or a map. Those that a procedure gives as stand-ins have "
    "properties for this function only.",
    context=True,
)(property_from)


@ENTITIES.function(
    "apoc.any.isDeleted(object :: ANY) :: BOOLEAN",
    "Whether this transaction has deleted a node or relationship.",
    nulls=True,
    context=True,
)
def is_deleted(context: Context, thing: Any) -> bool:
    if type(thing) is NodeRef:
        return not context.root.nodes_alive(ids_of([thing]))[0]
    if type(thing) is RelationshipRef:
        return not context.root.relationships_alive(ids_of([thing]))[0]
    if thing is None:
        return True
    raise ValueError("expected a node or a relationship.")


@ENTITIES.function(
    "apoc.label.exists(node :: ANY, label :: STRING) :: BOOLEAN",
    "Whether a node has a label, or a relationship a type.",
    nulls=True,
    context=True,
)
def label_exists(context: Context, entity: Any, label: str | None) -> bool:
    if isinstance(entity, (NodeRef, Node)):
        return label in labels_from(context, entity)
    return isinstance(entity, RelationshipRef | Relationship) and rel_type(context, entity) == label


# ----------------------------------------------------------------------------- one node


@ENTITIES.function("apoc.rel.id(rel :: RELATIONSHIP) :: INTEGER", "The id of a relationship.")
@ENTITIES.function("apoc.node.id(node :: NODE) :: INTEGER", "The id of a node.")
def entity_id(entity: Any) -> int:
    return int(entity.id)


@ENTITIES.function(
    "apoc.node.labels(node :: NODE) :: LIST<STRING>", "The labels of a node.", context=True
)
def node_labels(context: Context, node: Any) -> list[str]:
    return list(labels_from(context, node))


def _degrees(context: Context, ids: IntArray, types: str | None, direction: str | None) -> IntArray:
    """Count each node's relationships. With a ``direction``, ``types`` is one plain type name."""
    totals = np.zeros(len(ids), np.int64)
    for step in [Way(direction, (types,) if types else None)] if direction else steps_of(types):
        context.deadline_check()
        totals += context.root.degree(ids, step.direction, step.types)
    return totals


def _degree(context: Context, node: Any, types: str | None, direction: str | None) -> int:
    return _degrees(context, ids_of([node]), types, direction).item()


def _degree_column(
    direction: str | None, context: Context, arguments: Sequence[Vector], length: int
) -> Vector | None:
    """Compute ``apoc.node.degree`` for a whole column, or return None to have it done by row."""
    nodes, types = (*arguments, Vector.constant("", 1))[:2]
    if nodes.kind is not Kind.NODE or len(nodes) != length or nodes.null_mask().any():
        return None
    if types.kind is not Kind.STRING or len(types) != 1:
        return None
    return Vector(Kind.INT, _degrees(context, nodes.data, types.data[0], direction))


for _name, _way, _text in (
    ("degree", None, "How many relationships a node has, of types such as 'KNOWS>|LIKES'."),
    ("degree.in", "in", "How many relationships end at a node."),
    ("degree.out", "out", "How many relationships begin at a node."),
):
    ENTITIES.function(
        f"apoc.node.{_name}(node :: NODE, relTypes = '' :: STRING) :: INTEGER",
        _text,
        context=True,
        vector=partial(_degree_column, _way),
    )(lambda context, node, types, way=_way: _degree(context, node, types, way))


def _type_filter(types: Any) -> str:
    """Join relationship types into a filter such as ``A|B``. A string is returned unchanged."""
    names = types if isinstance(types, list) or type(types) is tuple else [types or ""]
    if not all(isinstance(name, str) for name in names):
        raise ValueError("types must be a String or a List of Strings.")
    return "|".join(names)


def _has_relationships(context: Context, node: Any, types: Any) -> bool:
    return _degree(context, node, _type_filter(types), None) > 0


def _has_each_type(context: Context, node: Any, types: Any) -> dict[str, bool]:
    parts = [part.strip() for part in _type_filter(types).split("|")]
    return {part: _has_relationships(context, node, part) for part in parts if part}


def _relationship_types(context: Context, node: Any, types: Any) -> list[str]:
    found: dict[str, None] = {}
    for step in steps_of(_type_filter(types)):
        edges = context.root.expand(ids_of([node]), step.direction, step.types)
        for start in range(0, len(edges[1]), HUB_ENTRIES):
            context.deadline_check()
            names = type_names(edges[1][start : start + HUB_ENTRIES], context)
            found.update(dict.fromkeys(filter(None, names)))
    return list(found)


ENTITIES.function(
    "apoc.node.relationship.exists(node :: NODE, relTypes = '' :: ANY) :: BOOLEAN",
    "Whether a node has relationships of some types.",
    context=True,
)(_has_relationships)
ENTITIES.function(
    "apoc.node.relationship.types(node :: NODE, relTypes = '' :: ANY) :: LIST<STRING>",
    "The types of a node's relationships.",
    context=True,
)(_relationship_types)
ENTITIES.function(
    "apoc.node.relationships.exist(node :: NODE, relTypes = '' :: ANY) :: MAP",
    "For each of some types, whether a node has relationships of it.",
    context=True,
)(_has_each_type)


# ----------------------------------------------------------------------------- several nodes


@ENTITIES.function(
    "apoc.nodes.connected(startNode :: NODE, endNode :: NODE, types = '' :: STRING) :: BOOLEAN",
    "Whether a relationship, of types such as 'KNOWS>', joins two nodes.",
    context=True,
)
def connected(context: Context, start: Any, end: Any, types: str | None) -> bool | None:
    if end is None:
        return None
    return any(
        end.id in context.root.expand(ids_of([start]), step.direction, step.types)[2]
        for step in steps_of(types)
    )


@ENTITIES.function(
    "apoc.nodes.isDense(node :: NODE) :: BOOLEAN",
    "Whether a node has more than 50 relationships.",
    context=True,
)
def is_dense(context: Context, node: Any) -> bool:
    return _degree(context, node, None, "both") > _DENSE_DEGREE


for _name, _result, _find, _text_ in (
    ("relationship.types", "types", _relationship_types, "The types of each node's relationships."),
    ("relationships.exist", "exists", _has_each_type, "For each node, which of some types it has."),
):

    def _for_each(
        context: Context, nodes: Any, types: Any, find: Any = _find, result: str = _result
    ) -> list[dict[str, Any]]:
        found = nodes_of(context.root, nodes)
        return [{"node": node, result: find(context, node, types)} for node in found]

    ENTITIES.function(
        f"apoc.nodes.{_name}(nodes :: ANY, types = '' :: ANY) :: LIST<MAP>",
        _text_,
        context=True,
    )(_for_each)


@ENTITIES.procedure("apoc.nodes.get(nodes :: ANY) :: (node :: NODE)", "Nodes by their ids.")
def get(call: Call, nodes: Any) -> Iterator[Any]:
    yield from ((node,) for node in nodes_of(call.root, nodes))


@ENTITIES.procedure(
    "apoc.nodes.rels(rels :: ANY) :: (rel :: RELATIONSHIP)", "Relationships by their ids."
)
def rels(call: Call, relationships: Any) -> Iterator[Any]:
    yield from ((rel,) for rel in relationships_of(call.root, relationships))


@ENTITIES.procedure(
    "apoc.nodes.delete(nodes :: ANY, batchSize :: INTEGER) :: (value :: INTEGER)",
    "Deletes nodes with their relationships.",
    writes=True,
)
def delete(call: Call, nodes: Any, size: int) -> Iterator[Any]:
    found = set(current_ids(call, nodes, of_nodes=True))
    call.changes.delete(found)
    yield (len(found),)


@ENTITIES.procedure(
    "apoc.nodes.link(nodes :: LIST<NODE>, type :: STRING, config = {} :: MAP)",
    "Joins each node with the next one. {avoidDuplicates: true} leaves out what is there.",
    writes=True,
)
def link(call: Call, nodes: Any, type: str, config: Mapping[str, Any] | None) -> None:
    once = is_true((config or {}).get("avoidDuplicates"))
    for first, second in zip(nodes or (), (nodes or ())[1:], strict=False):
        if once and call.changes.root_of(first).connector("out", (type,))(first.id, second.id)[0]:
            continue
        call.changes.create_relationship(first, type, second, {})


# ----------------------------------------------------------------------------- relationships


@ENTITIES.function(
    "apoc.rel.type(rel :: RELATIONSHIP) :: STRING", "The type of a relationship.", context=True
)
def rel_type(context: Context, rel: Any) -> str | None:
    return rel.type if isinstance(rel, Relationship) else type_names(ids_of([rel]), context)[0]


def _end(end: int, context: Context, rel: Any) -> NodeRef:
    ends = (rel.start, rel.end) if isinstance(rel, Relationship) else ends_of(context.root, rel)
    return NodeRef(ends[end])


for _place, _name in enumerate(("startNode", "endNode")):
    ENTITIES.function(
        f"apoc.rel.{_name}(rel :: RELATIONSHIP) :: NODE",
        f"The node where a relationship {'ends' if _place else 'begins'}.",
        context=True,
    )(partial(_end, _place))
