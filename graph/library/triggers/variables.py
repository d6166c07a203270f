"""The predefined variables of Memgraph's triggers, and the parameters of APOC's.

Both are built from the same events when the trigger runs. A created or updated entity is read from
the graph at that time, and is omitted if it has since been deleted. A deleted entity is a virtual
one, with the labels and properties that it had before the transaction.

A variable of few events is a Python list or map. One of many events has the same value as a vector
(``columnar_variables.py``).

The tables ``MEMGRAPH`` and ``APOC`` at the end map each name to its builders. For example, after
``SET n.age = 31``, ``setVertexProperties`` is ``[{vertex: n, key: 'age', old: 30, new: 31}]``. In
this module, ``entity`` is NODE or RELATIONSHIP, ``event`` is CREATE, UPDATE or DELETE, ``how`` is
"set" or "removed", and ``word`` is the map key that holds the entity, such as "vertex".
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache
from typing import Any, Final, NamedTuple

from rayft.graph.library.triggers import columnar_variables as columnar
from rayft.graph.library.triggers.events import KINDS, Events, is_many
from rayft.graph.library.triggers.updates import Updates
from rayft.graph.storage.capture.touched import CREATE, DELETE, UPDATE, Kind
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.values import Node
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.values import DeletedRelationship

_MEMGRAPH_WORDS: Final = {NODE: "vertex", RELATIONSHIP: "edge"}
_SET = columnar.SET
_REMOVED = columnar.REMOVED


class TriggerVariable(NamedTuple):
    """A predefined variable: the kinds of events that it shows, and the builder of its value."""

    kinds: tuple[Kind, ...]
    value: Callable[[Events, Root], Any]
    columns: Callable[[Events, Root], Any]  # builds the same value from many events

    def parameter(self, events: Events, root: Root) -> Any:
        """Build the variable's value for a run on ``root``."""
        kinds = [kind for kind in self.kinds if kind in events]
        # A deleted entity is a Python object in any case.
        has_deletions = any(event == DELETE for _, event in kinds)
        if not has_deletions and any(_is_large(kind, events[kind]) for kind in kinds):
            return self.columns(events, root)
        return self.value(events, root)


def _is_large(kind: Kind, listed: Any) -> bool:
    """Whether the events of one kind are so many that a vector is cheaper than a list."""
    if isinstance(listed, Updates):
        return True
    if kind[1] == UPDATE and is_many(len(listed)):
        return is_many(len(listed), len({event[1] for event in listed}))
    return is_many(len(listed))


@cache
def kinds_of(entity: str, event: str) -> tuple[Kind, ...]:
    """The event kinds that an ON clause selects. An empty ``entity`` or ``event`` matches all."""
    return tuple(kind for kind in KINDS if entity in ("", kind[0]) and event in ("", kind[1]))


def _entities(events: Events, root: Root, entity: str, event: str) -> list[Any]:
    """Return the created entities that still exist, or the deleted entities."""
    ids_or_entities: list[Any] = events.get((entity, event), [])
    if event == CREATE and entity == NODE:
        return [NodeRef(id) for id in ids_or_entities if root.has_node(id)]
    if event == CREATE:
        return [RelationshipRef(id) for id in ids_or_entities if root.has_relationship(id)]
    if entity == NODE:
        return ids_or_entities
    # A deleted relationship carries a copy of each end node that no longer exists.
    deleted = {node.id: node for node in events.get((NODE, DELETE), ())}

    def end(id: int) -> Node | None:
        return None if root.has_node(id) else deleted.get(id) or Node(id, (), {})

    return [
        DeletedRelationship(
            r.id, r.type, r.start, r.end, r.properties, "", (end(r.start), end(r.end))
        )
        for r in ids_or_entities
    ]


def _updates(events: Events, root: Root, entity: str) -> Iterator[tuple[str, Any, dict[str, Any]]]:
    """Yield ("set" or "removed", entity, details) for each changed label or property."""
    exists, reference = (
        (root.has_node, NodeRef) if entity == NODE else (root.has_relationship, RelationshipRef)
    )
    for id, name, *values in events.get((entity, UPDATE), ()):
        if not exists(id):
            continue
        # A label's event ends with whether it was added, and a property's with (old, new).
        if len(values) == 1:
            yield _SET if values[0] else _REMOVED, reference(id), {"label": name}
        elif values[1] is None:
            yield _REMOVED, reference(id), {"key": name, "old": values[0]}
        else:
            yield _SET, reference(id), {"key": name, "old": values[0], "new": values[1]}


def _properties(events: Events, root: Root, entity: str, how: str, word: str) -> list[Any]:
    """Return a map for each property that was set, or that was removed."""
    updates = _updates(events, root, entity)
    return [
        {word: owner, **details}
        for action, owner, details in updates
        if action == how and "key" in details
    ]


def _labels(events: Events, root: Root, how: str) -> dict[str, list[Any]]:
    """Return the nodes that gained a label, or that lost one, grouped by that label."""
    updates = _updates(events, root, NODE)
    return _grouped(
        (details["label"], node)
        for action, node, details in updates
        if action == how and "label" in details
    )


def _grouped(pairs: Iterable[tuple[str, Any]]) -> dict[str, list[Any]]:
    groups: dict[str, list[Any]] = {}
    for name, value in pairs:
        groups.setdefault(name, []).append(value)
    return groups


def _event_maps(events: Events, root: Root, entity: str, event: str) -> list[Any]:
    """Build Memgraph's event maps, each of which has an ``event_type``."""
    word = _MEMGRAPH_WORDS[entity]
    if event != UPDATE:
        found = _entities(events, root, entity, event)
        return [{"event_type": f"{event}d_{word}", word: each} for each in found]
    return [
        {
            "event_type": f"{how}_{word}_{'property' if 'key' in details else 'label'}",
            word: each,
            **details,
        }
        for how, each, details in _updates(events, root, entity)
    ]


def _entities_variable(entity: str, event: str) -> TriggerVariable:
    return TriggerVariable(
        ((entity, event),),
        lambda events, root: _entities(events, root, entity, event),
        lambda events, root: columnar.as_list([columnar.created(events, root, entity)]),
    )


def _event_maps_variable(entity: str, event: str) -> TriggerVariable:
    kinds = kinds_of(entity, event)

    def value(events: Events, root: Root) -> list[Any]:
        return [each for kind in kinds for each in _event_maps(events, root, *kind)]

    def columns(events: Events, root: Root) -> Any:
        parts = [
            columnar.event_maps(events, root, *kind, _MEMGRAPH_WORDS[kind[0]]) for kind in kinds
        ]
        return columnar.as_list([maps for part in parts for maps in part])

    return TriggerVariable(kinds, value, columns)


def _memgraph_properties(entity: str, how: str) -> TriggerVariable:
    word = _MEMGRAPH_WORDS[entity]
    return TriggerVariable(
        ((entity, UPDATE),),
        lambda events, root: _properties(events, root, entity, how, word),
        lambda events, root: columnar.as_list(columnar.properties(events, root, entity, how, word)),
    )


def _memgraph_labels(how: str) -> TriggerVariable:
    def value(events: Events, root: Root) -> list[Any]:
        groups = _labels(events, root, how).items()
        return [{"label": label, "vertices": nodes} for label, nodes in groups]

    def columns(events: Events, root: Root) -> Any:
        return columnar.as_label_groups(columnar.labels_by_name(events, root, how))

    return TriggerVariable(((NODE, UPDATE),), value, columns)


def _apoc_properties(entity: str, how: str) -> TriggerVariable:
    """Build APOC's parameter of assigned or removed properties.

    As in Neo4j, deleting an entity counts as removing all of its properties.
    """

    def value(events: Events, root: Root) -> dict[str, list[Any]]:
        found = _properties(events, root, entity, how, entity)
        if how == _REMOVED:
            for gone in _entities(events, root, entity, DELETE):
                found += [{entity: gone, "key": key, "old": old} for key, old in gone.items()]
        return _grouped((each["key"], each) for each in found)

    def columns(events: Events, root: Root) -> Any:
        return columnar.as_map(columnar.properties_by_key(events, root, entity, how))

    return TriggerVariable(_apoc_kinds(entity, how), value, columns)


def _apoc_labels(how: str) -> TriggerVariable:
    """Build APOC's parameter of assigned or removed labels.

    As in Neo4j, deleting a node counts as removing all of its labels.
    """

    def value(events: Events, root: Root) -> dict[str, list[Any]]:
        groups = _labels(events, root, how)
        if how == _REMOVED:
            for gone in _entities(events, root, NODE, DELETE):
                for label in gone.labels:
                    groups.setdefault(label, []).append(gone)
        return groups

    def columns(events: Events, root: Root) -> Any:
        return columnar.as_map(columnar.labels_by_name(events, root, how))

    return TriggerVariable(_apoc_kinds(NODE, how), value, columns)


def _apoc_kinds(entity: str, how: str) -> tuple[Kind, ...]:
    return ((entity, UPDATE), (entity, DELETE)) if how == _REMOVED else ((entity, UPDATE),)


MEMGRAPH: Final[Mapping[str, TriggerVariable]] = {
    "createdVertices": _entities_variable(NODE, CREATE),
    "createdEdges": _entities_variable(RELATIONSHIP, CREATE),
    "createdObjects": _event_maps_variable("", CREATE),
    "deletedVertices": _entities_variable(NODE, DELETE),
    "deletedEdges": _entities_variable(RELATIONSHIP, DELETE),
    "deletedObjects": _event_maps_variable("", DELETE),
    "setVertexProperties": _memgraph_properties(NODE, _SET),
    "setEdgeProperties": _memgraph_properties(RELATIONSHIP, _SET),
    "removedVertexProperties": _memgraph_properties(NODE, _REMOVED),
    "removedEdgeProperties": _memgraph_properties(RELATIONSHIP, _REMOVED),
    "setVertexLabels": _memgraph_labels(_SET),
    "removedVertexLabels": _memgraph_labels(_REMOVED),
    "updatedVertices": _event_maps_variable(NODE, UPDATE),
    "updatedEdges": _event_maps_variable(RELATIONSHIP, UPDATE),
    "updatedObjects": _event_maps_variable("", UPDATE),
}
APOC: Final[Mapping[str, TriggerVariable]] = {
    "createdNodes": MEMGRAPH["createdVertices"],
    "createdRelationships": MEMGRAPH["createdEdges"],
    "deletedNodes": MEMGRAPH["deletedVertices"],
    "deletedRelationships": MEMGRAPH["deletedEdges"],
    "assignedLabels": _apoc_labels(_SET),
    "removedLabels": _apoc_labels(_REMOVED),
    "assignedNodeProperties": _apoc_properties(NODE, _SET),
    "removedNodeProperties": _apoc_properties(NODE, _REMOVED),
    "assignedRelationshipProperties": _apoc_properties(RELATIONSHIP, _SET),
    "removedRelationshipProperties": _apoc_properties(RELATIONSHIP, _REMOVED),
}
