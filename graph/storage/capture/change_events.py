"""Turns a transaction of the change log into an event for each node and relationship.

The small graph of before-images is rebuilt, and the transaction is applied to it. An event compares
the two states of an entity, so it always matches the change that the servers applied.

The *change log* keeps committed transactions for change data capture. The *before-images* are the
entities that a transaction touches, as they were before it (``change_capture.py``). The events have
the form of Neo4j's. For ``SET n.age = 31``, one is::

    {"elementId": ..., "eventType": "n", "operation": "u", "labels": ["User"], "keys": {},
     "state": {"before": {"properties": {"age": 30}, "labels": []},
               "after": {"properties": {"age": 31}, "labels": []}}}
"""

from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.capture.change_capture import Before, read_capture
from rayft.graph.storage.capture.touched import Touched
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    WriteSet,
)
from rayft.graph.storage.write_set_codec import decode
from rayft.graph.values import Node, Relationship
from rayft.graph.values.element_ids import node_element_id
from rayft.graph.values.vector import IntArray

CREATED = "c"
UPDATED = "u"
DELETED = "d"

# The batch size, in entities, for building events.
_PAGE = 256  # tuning only; tests vary it from 1 to 16

Event = dict[str, Any]
_Entity = Node | Relationship


class LoggedTransaction:
    """A transaction of the change log, which yields an event for each changed entity."""

    def __init__(self, data: bytes, database: str) -> None:
        """Decode a transaction. ``database`` is the UUID for the element ids in its events."""
        self._write_set: WriteSet = decode(data)
        self._before: Before = read_capture(self._write_set.capture)
        self._database = database

    @property
    def metadata(self) -> list[Any]:
        """The transaction's metadata, as the list that was captured with it."""
        return self._before.metadata

    def events(self, *, whole: bool) -> Iterator[Event]:
        """Yield the transaction's events in an order in which they could be replayed.

        With ``whole``, the states have all properties and labels, and not only those that differ.
        """
        if self._write_set.has_schema:
            return
        old = Root.empty()
        old.database = self._database
        if not self._before.graph.empty:
            old.apply(self._before.graph)
        new = old.fork()
        new.apply(WriteSet(self._write_set.steps))
        touched = Touched(self._write_set.steps)
        nodes = touched.entities(NODE)
        relationships = touched.entities(RELATIONSHIP)
        node_survives = new.nodes_alive(nodes)
        relationship_survives = new.relationships_alive(relationships)
        # Nodes are created before their relationships, and deleted after them.
        for ids in _pages(nodes[node_survives]):
            yield from self._node_events(old, new, ids, whole)
        for ids in _pages(relationships[relationship_survives]):
            yield from self._relationship_events(old, new, ids, whole)
        for ids in _pages(relationships[~relationship_survives]):
            yield from self._relationship_events(old, new, ids, whole)
        for ids in _pages(nodes[~node_survives]):
            yield from self._node_events(old, new, ids, whole)

    def _node_events(self, old: Root, new: Root, ids: IntArray, whole: bool) -> Iterator[Event]:
        """Yield an event for each of the nodes ``ids`` that differs between the two graphs."""
        were_alive = old.nodes_alive(ids).tolist()
        are_alive = new.nodes_alive(ids).tolist()
        pairs = zip(old.nodes(ids), new.nodes(ids), were_alive, are_alive, strict=True)
        for before, after, existed, exists in pairs:
            old_node = before if existed else None
            new_node = after if exists else None
            states = _before_and_after(_node_state(old_node), _node_state(new_node), whole)
            if states is None:
                continue
            node = new_node or old_node
            assert node is not None
            yield {
                "elementId": node.element_id,
                "eventType": "n",
                "operation": _operation(old_node, new_node),
                "labels": list((old_node or node).labels),  # the old labels, as in Neo4j
                "keys": self._keys_of(node),
                "state": states,
            }

    def _relationship_events(
        self, old: Root, new: Root, ids: IntArray, whole: bool
    ) -> Iterator[Event]:
        """Yield an event for each of the relationships ``ids`` that differs in the graphs."""
        for relationship_id in ids.tolist():
            one_id = np.array([relationship_id])
            old_relationship = (
                old.relationship(relationship_id) if old.relationships_alive(one_id)[0] else None
            )
            new_relationship = (
                new.relationship(relationship_id) if new.relationships_alive(one_id)[0] else None
            )
            states = _before_and_after(
                _relationship_state(old_relationship), _relationship_state(new_relationship), whole
            )
            if states is None:
                continue
            relationship = new_relationship or old_relationship
            assert relationship is not None
            graph_with_ends = new if new_relationship is not None else old
            rules = [
                names
                for entity, label, names in self._before.keys
                if (entity, label) == (RELATIONSHIP, relationship.type)
            ]
            yield {
                "elementId": relationship.element_id,
                "eventType": "r",
                "operation": _operation(old_relationship, new_relationship),
                "type": relationship.type,
                "start": self._end(graph_with_ends, relationship.start),
                "end": self._end(graph_with_ends, relationship.end),
                "keys": _key_values(rules, relationship.properties),
                "state": states,
            }

    def _end(self, root: Root, number: int) -> dict[str, Any]:
        """Describe the node ``number`` as the start or end of a relationship's event."""
        node = root.node(number)
        return {
            "elementId": node_element_id(self._database, number),
            "labels": list(node.labels),
            "keys": self._keys_of(node),
        }

    def _keys_of(self, node: Node) -> dict[str, Any]:
        """Return the node's values for its key constraints, grouped by the constraints' labels."""
        found: dict[str, Any] = {}
        for entity, label, names in self._before.keys:
            if entity == NODE and label in node.labels:
                values = _key_values([names], node.properties)
                if values:
                    found.setdefault(label, []).extend(values)
        return found


def _pages(ids: IntArray) -> Iterator[IntArray]:
    for start in range(0, len(ids), _PAGE):
        yield ids[start : start + _PAGE]


def _operation(first: _Entity | None, last: _Entity | None) -> str:
    return CREATED if first is None else DELETED if last is None else UPDATED


def _key_values(rules: list[tuple[str, ...]], properties: Mapping[str, Any]) -> list[Any]:
    """Return the values of each key constraint whose properties are all present."""
    return [
        {name: properties[name] for name in names}
        for names in rules
        if all(name in properties for name in names)
    ]


def _node_state(node: Node | None) -> dict[str, Any] | None:
    if node is None:
        return None
    return {"properties": node.properties, "labels": list(node.labels)}


def _relationship_state(relationship: Relationship | None) -> dict[str, Any] | None:
    return None if relationship is None else {"properties": relationship.properties}


def _before_and_after(
    before: dict[str, Any] | None, after: dict[str, Any] | None, whole: bool
) -> dict[str, Any] | None:
    """The ``before`` and ``after`` states of an entity's event; None if they are equal."""
    if before is not None and after is not None:
        lost = _difference(before, after)
        gained = _difference(after, before)
        if not any([*lost.values(), *gained.values()]):
            return None
        if not whole:
            return {"before": lost, "after": gained}
    return None if before is after else {"before": before, "after": after}


def _difference(state: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """The properties and labels of one state that the other one does not share."""
    other_properties = other["properties"]
    difference: dict[str, Any] = {
        "properties": {
            name: value
            for name, value in state["properties"].items()
            if encode_value(other_properties.get(name)) != encode_value(value)
        }
    }
    if "labels" in state:
        difference["labels"] = [label for label in state["labels"] if label not in other["labels"]]
    return difference
