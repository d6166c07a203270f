"""Warns when a statement writes a vector that an index omits because it has the wrong length.

Such a write succeeds, as in Neo4j. Candidate entities are taken from the write set, and are checked
against the graph after the statement. That graph is the user's view, so a warning reveals no hidden
value.
"""

from array import array
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from rayft.graph.notifications import Notification, wrong_dimensions
from rayft.graph.storage.entity_changes import (
    LabelAdded,
    NewNode,
    NewRelationship,
    NodeValue,
    RelationshipValue,
)
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.schema import NODE, RELATIONSHIP, Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    SetNodeProperty,
    SetRelationshipProperty,
    Step,
)
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.vector import CHUNK_ROWS, IntArray, Vector

_LISTS: Final = (list, tuple, array, NumberVector)


def length_warnings(
    graph: Root | Overlay, schema: Schema, steps: Sequence[Step]
) -> list[Notification]:
    """Return a warning for each vector index that omits a vector written by ``steps``.

    ``graph`` must already include these writes.
    """
    warnings: dict[str, Notification] = {}
    if schema.vectors:
        for step in steps:
            for index in _indexes(graph, schema, step):
                info = index.info
                if (
                    not isinstance(index, VectorIndex)
                    or not index.dimensions
                    or info.name in warnings
                ):
                    continue
                key = info.properties[0]
                dimensions = int(index.dimensions)
                for owner in _suspects(step, key, dimensions):
                    if set(info.labels).isdisjoint(_names(graph, info.entity, owner)):
                        continue
                    reader = graph.node_reader if info.entity == NODE else graph.relationship_reader
                    if _is_wrong(value := reader(key)(owner), dimensions):
                        warnings[info.name] = wrong_dimensions(
                            info.name, key, dimensions, len(value)
                        )
                        break
    return [*warnings.values()]


def _is_wrong(value: Any, dimensions: int) -> bool:
    return isinstance(value, _LISTS) and len(value) != dimensions


def _names(graph: Root | Overlay, entity: str, owner: int) -> Sequence[str]:
    """The labels or the type of an entity; none if it is deleted or hidden."""
    if entity == NODE:
        return graph.labels_of(owner) if graph.has_node(owner) else ()
    entry = graph.relationship_entry(owner) if graph.has_relationship(owner) else None
    return () if entry is None else entry[:1]


def _indexes(graph: Root | Overlay, schema: Schema, step: Step) -> Iterable[Index]:
    """Return a superset of the indexes to which a write step adds entries."""
    match step:
        case NewNode() | CreateNodes():
            return schema.indexes_on(NODE, step.labels)
        case NewRelationship() | CreateRelationships():
            return schema.by_type.get(step.type, ())
        case LabelAdded() | AddLabel():
            return schema.by_label.get(step.label, ())
        case NodeValue() | RelationshipValue() if isinstance(step.value, _LISTS):
            entity = NODE if isinstance(step, NodeValue) else RELATIONSHIP
            return schema.indexes_on(entity, _names(graph, entity, step.id))
        case SetNodeProperty() | SetRelationshipProperty():
            entity = NODE if isinstance(step, SetNodeProperty) else RELATIONSHIP
            if schema.is_indexed(step.key, entity):
                return [index for index in schema.vectors if index.info.entity == entity]
    return ()


def _suspects(step: Step, key: str, dimensions: int) -> Iterator[int]:
    """Yield the entities to which a step gives a new label, or a vector of the wrong length."""
    match step:
        case LabelAdded():
            yield step.id
        case AddLabel():
            yield from step.ids.tolist()
        case NewNode() | NewRelationship() if _is_wrong(step.properties.get(key), dimensions):
            yield step.id
        case NodeValue() | RelationshipValue() if step.key == key:
            yield from [step.id] if _is_wrong(step.value, dimensions) else ()
        case CreateNodes() | CreateRelationships() if key in step.properties:
            yield from _with_wrong(step.ids, step.properties[key], dimensions)
        case SetNodeProperty() | SetRelationshipProperty() if step.key == key:
            yield from _with_wrong(step.ids, step.values, dimensions)


def _with_wrong(ids: IntArray, values: Vector, dimensions: int) -> Iterator[int]:
    """Yield the ids whose value is a list with another length than ``dimensions``."""
    if isinstance(values, FloatLists):
        yield from ids[~values.null_mask()].tolist() if values.width != dimensions else ()
        return
    for start in range(0, len(ids), CHUNK_ROWS):
        for row, value in enumerate(values.slice(start, start + CHUNK_ROWS).to_list(), start):
            if _is_wrong(value, dimensions):
                yield ids.item(row)
