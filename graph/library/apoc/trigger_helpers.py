"""The helper functions of ``apoc.trigger``, which extract data from a trigger's parameters.

The procedures are in ``library/triggers/``.
"""

from typing import Any

from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.values import labels_from
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import NodeRef

TRIGGER_HELPERS = Namespace()

Entries = dict[str, Any]  # maps labels to lists of nodes, or property keys to lists of changes


@TRIGGER_HELPERS.function(
    "apoc.trigger.nodesByLabel(labelEntries :: ANY, label :: STRING) :: LIST<ANY>",
    "The nodes that have got or lost a label, or those with a label whose properties have changed.",
    nulls=True,
    context=True,
)
def nodes_by_label(context: Context, entries: Any, label: str | None) -> list[Any]:
    found: dict[int, Any] = {}
    if isinstance(entries, dict):
        for name, listed in entries.items():
            for each in listed:
                node = each.get("node") if isinstance(each, dict) else each
                if isinstance(node, Node | NodeRef):
                    labels = (name,) if node is each else labels_from(context, node)
                    if label is None or label in labels:
                        found[node.id] = node
    return list(found.values())


@TRIGGER_HELPERS.function(
    "apoc.trigger.propertiesByKey(propertyEntries :: MAP, key :: STRING) :: LIST<ANY>",
    "The changes of the properties with a key.",
    nulls=True,
)
def properties_by_key(entries: Entries | None, key: str) -> list[Any]:
    return list((entries or {}).get(key) or ())


@TRIGGER_HELPERS.function(
    "apoc.trigger.toNode(node :: NODE, removedLabels :: MAP, removedNodeProperties :: MAP) :: NODE",
    "A virtual node with the labels and properties that a node has lost.",
)
def to_node(node: Node | NodeRef, labels: Entries, properties: Entries) -> Node:
    if isinstance(node, Node):  # a deleted node has lost all of its labels and properties
        return node
    lost = tuple(name for name, nodes in labels.items() if any(n.id == node.id for n in nodes))
    return Node(node.id, lost, _lost_properties(properties, "node", node.id))


@TRIGGER_HELPERS.function(
    "apoc.trigger.toRelationship(rel :: RELATIONSHIP, removedRelationshipProperties :: MAP) "
    ":: RELATIONSHIP",
    "A virtual relationship with the properties that a relationship has lost.",
    context=True,
)
def to_relationship(context: Context, relationship: Any, properties: Entries) -> Relationship:
    if isinstance(relationship, Relationship):
        return relationship
    now = context.root.relationship(relationship.id)
    lost = _lost_properties(properties, "relationship", now.id)
    return Relationship(now.id, now.type, now.start, now.end, lost)


def _lost_properties(entries: Entries, entity: str, id: int) -> dict[str, Any]:
    changes = ((key, change) for key, listed in entries.items() for change in listed)
    return {key: change.get("old") for key, change in changes if change.get(entity).id == id}
