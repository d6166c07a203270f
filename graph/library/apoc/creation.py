"""``apoc.create``: creates entities with dynamic labels, types and property keys.

It also builds *virtual* nodes and relationships, which have negative ids and are returned to the
client but never stored. A procedure writes through ``call.changes``, and yields its result rows as
tuples. ``chosen`` is an argument that selects entities: one, its id, or a list of those.
"""

import base64
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from rayft.graph.cypher.functions.uuids import random_bits
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.selection import nodes_of, relationships_of
from rayft.graph.library.apoc.support.values import labels_from, properties_from
from rayft.graph.storage.read_dependencies import OTHER_NAMES, Match
from rayft.graph.values import UUID, Node, Relationship

CREATION = Namespace()
Names = Sequence[str]
Resolver = Callable[[Any, Any], Iterator[Any]]


def _checked_names(names: Any) -> list[str]:
    if any(not isinstance(name, str) or not name for name in names or ()):
        raise ValueError("each name must be a string with at least one character.")
    return list(names or ())


@CREATION.procedure(
    "apoc.create.node(labels :: LIST<STRING>, props :: MAP) :: (node :: NODE)",
    "Creates a node whose labels are values.",
    writes=True,
)
def node(call: Call, labels: Names, properties: Any) -> Iterator[Any]:
    yield (call.changes.create_node(_checked_names(labels), properties or {}),)


@CREATION.procedure(
    "apoc.create.nodes(labels :: LIST<STRING>, props :: LIST<MAP>) :: (node :: NODE)",
    "Creates a node with the same labels for each map of properties.",
    writes=True,
)
def nodes(call: Call, labels: Names, properties: Sequence[Any]) -> Iterator[Any]:
    for held in properties:
        yield (call.changes.create_node(_checked_names(labels), held or {}),)


@CREATION.procedure(
    "apoc.create.relationship(from :: NODE, relType :: STRING, props :: MAP, to :: NODE) :: "
    "(rel :: RELATIONSHIP)",
    "Creates a relationship whose type is a value.",
    writes=True,
)
def relationship(call: Call, source: Any, type: str, held: Any, target: Any) -> Iterator[Any]:
    if source is None or target is None or not type:
        raise ValueError("a relationship needs two nodes and a type.")
    yield (call.changes.create_relationship(source, type, target, held or {}),)


# ----------------------------------------------------------------------------- labels


@CREATION.procedure(
    "apoc.create.addLabels(nodes :: ANY, labels :: LIST<STRING>) :: (node :: NODE)",
    "Adds labels to nodes, which may be given by their ids.",
    writes=True,
)
def add_labels(call: Call, chosen: Any, labels: Names) -> Iterator[Any]:
    for each in nodes_of(call.graph, chosen):
        call.changes.add_labels(each, _checked_names(labels))
        yield (each,)


@CREATION.procedure(
    "apoc.create.removeLabels(nodes :: ANY, labels :: LIST<STRING>) :: (node :: NODE)",
    "Removes labels from nodes, which may be given by their ids.",
    writes=True,
)
def remove_labels(call: Call, chosen: Any, labels: Names) -> Iterator[Any]:
    for each in nodes_of(call.graph, chosen):
        call.changes.remove_labels(each, _checked_names(labels))
        yield (each,)


@CREATION.procedure(
    "apoc.create.setLabels(nodes :: ANY, labels :: LIST<STRING>) :: (node :: NODE)",
    "Gives nodes these labels and no others.",
    writes=True,
)
def set_labels(call: Call, chosen: Any, labels: Names) -> Iterator[Any]:
    wanted = _checked_names(labels)
    for each in nodes_of(call.graph, chosen):
        held = call.changes.root_of(each).labels_of(each.id)
        call.changes.add_labels(each, wanted)
        call.changes.remove_labels(each, [label for label in held if label not in wanted])
        call.budget.add_read_dependency(Match(True, OTHER_NAMES, (), each.id))
        yield (each,)


# ----------------------------------------------------------------------------- properties


def _set_properties(
    choose: Resolver, call: Call, chosen: Any, keys: Any, values: Any
) -> Iterator[Any]:
    """Set one property, or lists of keys and values, on the entities that ``choose`` resolves."""
    several = not isinstance(keys, str)
    names = _checked_names(keys if several else [keys])
    if several and (values is None or len(values) != len(names)):
        raise ValueError("there must be as many values as keys.")
    pairs = list(zip(names, values if several else [values], strict=True))
    for each in choose(call.graph, chosen):
        call.changes.set_properties(each, dict(pairs))
        yield (each,)


def _remove_properties(choose: Resolver, call: Call, chosen: Any, keys: Names) -> Iterator[Any]:
    for each in choose(call.graph, chosen):
        call.changes.set_properties(each, dict.fromkeys(_checked_names(keys)))
        yield (each,)


# Declare setProperty, setProperties and removeProperties, and setRelProperty and so on.
for _what, _argument, _column, _choose in (
    ("", "nodes", "node :: NODE", nodes_of),
    ("Rel", "rels", "rel :: RELATIONSHIP", relationships_of),
):
    _entities = "nodes" if not _what else "relationships"
    CREATION.procedure(
        f"apoc.create.set{_what}Property({_argument} :: ANY, key :: STRING, value :: ANY) :: "
        f"({_column})",
        f"Sets a property of {_entities} whose key is a value.",
        writes=True,
    )(partial(_set_properties, _choose))
    CREATION.procedure(
        f"apoc.create.set{_what}Properties({_argument} :: ANY, keys :: LIST<STRING>, "
        f"values :: LIST<ANY>) :: ({_column})",
        f"Sets properties of {_entities} whose keys are values.",
        writes=True,
    )(partial(_set_properties, _choose))
    CREATION.procedure(
        f"apoc.create.remove{_what}Properties({_argument} :: ANY, keys :: LIST<STRING>) :: "
        f"({_column})",
        f"Removes properties of {_entities} whose keys are values.",
        writes=True,
    )(partial(_remove_properties, _choose))


# ----------------------------------------------------------------------------- virtual entities


def _virtual_id(context: Context) -> int:
    """A negative id for a virtual entity, unique within this run of the statement."""
    return next(context.virtual_ids())


def virtual_node_of(context: Context, labels: Names, properties: Any) -> Node:
    held = properties_from(context, properties) if properties else {}
    return Node(_virtual_id(context), tuple(_checked_names(labels)), dict(held))


def virtual_relationship_of(
    context: Context, source: Any, type: str, properties: Mapping[str, Any] | None, target: Any
) -> Relationship:
    held = dict(properties or {})
    return Relationship(_virtual_id(context), type, source.id, target.id, held)


CREATION.function(
    "apoc.create.vNode(labels :: LIST<STRING>, props = {} :: MAP) :: NODE",
    "A node that is only shown, and not stored.",
    context=True,
    volatile=True,
)(virtual_node_of)
CREATION.function(
    "apoc.create.vRelationship(from :: NODE, relType :: STRING, props :: MAP, to :: NODE) :: "
    "RELATIONSHIP",
    "A relationship that is only shown, and not stored.",
    context=True,
    volatile=True,
)(virtual_relationship_of)


@CREATION.procedure(
    "apoc.create.vNode(labels :: LIST<STRING>, props :: MAP) :: (node :: NODE)",
    "A node that is only shown, and not stored.",
)
def virtual_node(call: Call, labels: Names, properties: Any) -> Iterator[Any]:
    yield (virtual_node_of(call.execution.context, labels, properties),)


@CREATION.procedure(
    "apoc.create.vNodes(labels :: LIST<STRING>, props :: LIST<MAP>) :: (node :: NODE)",
    "Nodes that are only shown, and not stored: one for each map of properties.",
)
def virtual_nodes(call: Call, labels: Names, properties: Sequence[Any]) -> Iterator[Any]:
    for held in properties:
        yield (virtual_node_of(call.execution.context, labels, held),)


@CREATION.procedure(
    "apoc.create.vRelationship(from :: NODE, relType :: STRING, props :: MAP, to :: NODE) :: "
    "(rel :: RELATIONSHIP)",
    "A relationship that is only shown, and not stored.",
)
def virtual_relationship(
    call: Call, source: Any, type: str, held: Any, target: Any
) -> Iterator[Any]:
    yield (virtual_relationship_of(call.execution.context, source, type, held, target),)


@CREATION.function(
    "apoc.create.virtual.fromNode(node :: NODE, propertyNames :: LIST<STRING>) :: NODE",
    "A copy of a node with some of its properties that is only shown, and not stored.",
    context=True,
    volatile=True,
)
def from_node(context: Context, node: Any, keys: Names) -> Node:
    labels = labels_from(context, node)
    held = properties_from(context, node)
    return Node(
        _virtual_id(context), tuple(labels), {key: held[key] for key in keys if key in held}
    )


# ----------------------------------------------------------------------------- UUIDs


@CREATION.function(
    "apoc.create.uuid() :: STRING", "A random UUID as text.", context=True, volatile=True
)
def uuid(context: Context) -> str:
    return str(UUID(int=random_bits(context)))


@CREATION.function(
    "apoc.create.uuidBase64() :: STRING",
    "A random UUID in Base64.",
    context=True,
    volatile=True,
)
def uuid_base64(context: Context) -> str:
    return to_base64(uuid(context))


@CREATION.function(
    "apoc.create.uuidHexToBase64(uuid :: STRING) :: STRING", "Converts a hex UUID to Base64."
)
def to_base64(text: str) -> str:
    return base64.urlsafe_b64encode(UUID(text).bytes).decode().rstrip("=")


@CREATION.function(
    "apoc.create.uuidBase64ToHex(base64Uuid :: STRING) :: STRING",
    "Converts a Base64 UUID to hex.",
)
def from_base64(text: str) -> str:
    return str(UUID(bytes=base64.urlsafe_b64decode(text + "==")))
