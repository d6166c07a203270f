"""Applies the change of a single node or relationship to a graph, for ``apply.py``.

The change has been validated, and its names are in the catalog. An entity that is gone was deleted
by an earlier step of the same write set, and its change is skipped.

These functions use plain Python values, which is faster for one entity than the NumPy code of
``apply.py``. ``root.own_...()`` returns a structure that may be written, and copies it first if
another version of the graph shares it. ``counters`` collects the statistics of the statement.
"""

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.entity_changes import (
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
    is_same,
)
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.write_set import Counters
from rayft.graph.storage.writes.index_maintenance import (
    enter_new,
    entries_before,
    remove_entries,
    replace_entries,
    update_entries,
)
from rayft.graph.storage.writes.repacking import make_slots


def indexes_on(root: IndexReads, labels: tuple[str, ...]) -> Sequence[Index]:
    """Return the node indexes on any of ``labels``, without duplicates."""
    by_label = root.schema.by_label
    if len(labels) == 1:
        return by_label.get(labels[0], ())
    return root.schema.indexes_on(NODE, labels)


def _put_properties(
    root: IndexReads,
    columns: Properties,
    change: NewNode | NewRelationship,
    counters: Counters,
) -> None:
    key_ids = root.key_names.ids
    for key, value in change.properties.items():
        if value is not None:
            columns.put(key_ids[key], change.id, value)
            counters.properties_set += 1


def _create_node(root: IndexReads, change: NewNode, counters: Counters) -> None:
    node = change.id
    if node >= root.next_node_id:
        root.next_node_id = node + 1
    # The id may lie in a range that compaction has packed, where it has no storage slot yet.
    if node < root.alive.packing.stop:
        make_slots(root, True, np.array([node]))
    counters.nodes_created += 1
    counters.labels_added += len(change.labels)
    root.own_alive().add_one(node)
    for label in change.labels:
        root.own_labels().put(root.label_names.ids[label], node, True)
    _put_properties(root, root.own_node_columns(), change, counters)
    if indexes := indexes_on(root, change.labels):
        enter_new(root, indexes, node, change.properties)


def _create_relationship(root: IndexReads, change: NewRelationship, counters: Counters) -> None:
    relationship = change.id
    source = change.source
    target = change.target
    may_have_existed = relationship < root.next_relationship_id
    if not may_have_existed:
        root.next_relationship_id = relationship + 1
    if relationship < root.table.packing.stop:
        make_slots(root, False, np.array([relationship]))
    counters.relationships_created += 1
    number = root.type_names.ids[change.type]
    table = root.own_table()
    table.put(relationship, number, source, target)
    topology = root.own_topology()
    # A deleted relationship that comes back may still have its adjacency entries. Only the bulk
    # method reuses them.
    if may_have_existed and topology.has_dead(number, relationship, source, target):
        columns = np.array([[relationship], [source], [target]])
        topology.add(table, number, *columns, may_have_existed=True)
    else:
        topology.add_one(table, number, relationship, source, target)
    if change.properties:
        _put_properties(root, root.own_relationship_columns(), change, counters)
        if indexes := root.schema.on_type(change.type):
            enter_new(root, indexes, relationship, change.properties)


def _set_node_value(root: IndexReads, change: NodeValue, counters: Counters) -> None:
    if change.id in root.alive:
        columns = root.own_node_columns()
        _set_value(
            root,
            columns,
            root.schema.concerned(change.key, NODE, root.names_of, change.id),
            change,
            counters,
        )


def _set_relationship_value(
    root: IndexReads, change: RelationshipValue, counters: Counters
) -> None:
    if change.id in root.table:
        columns = root.own_relationship_columns()
        _set_value(
            root,
            columns,
            root.schema.concerned(change.key, RELATIONSHIP, root.names_of, change.id),
            change,
            counters,
        )


def _set_value(
    root: IndexReads,
    columns: Properties,
    indexes: Sequence[Index],
    change: NodeValue | RelationshipValue,
    counters: Counters,
) -> None:
    """Set or remove one property, and update the ``indexes`` that it concerns.

    Removing a property that does not exist is not counted.
    """
    key = root.key_names.ids[change.key]
    value = change.value
    if not indexes:
        counters.properties_set += columns.put(key, change.id, value) or value is not None
        return
    old = columns[key].value(change.id)
    counters.properties_set += old is not None or value is not None
    if not is_same(old, value):
        columns.put(key, change.id, value)
        replace_entries(root, indexes, change.id, change.key, old, value)


def _add_label(root: IndexReads, change: LabelAdded, counters: Counters) -> None:
    number = root.label_names.ids[change.label]
    if change.id in root.alive and change.id not in root.labels_members[number]:
        before = entries_before(root, root.schema.by_label.get(change.label, ()), change.id)
        root.own_labels().put(number, change.id, True)
        counters.labels_added += 1
        update_entries(root, before)


def _remove_label(root: IndexReads, change: LabelRemoved, counters: Counters) -> None:
    number = root.label_names.ids.get(change.label)
    if number is not None and change.id in root.labels_members[number]:
        before = entries_before(root, root.schema.by_label.get(change.label, ()), change.id)
        root.own_labels().put(number, change.id, None)
        update_entries(root, before)
        counters.labels_removed += 1


def _delete_node(root: IndexReads, change: NodeDeleted, counters: Counters) -> None:
    node = change.id
    if node not in root.alive:
        return
    labels = root.labels_of(node)
    remove_entries(root, indexes_on(root, labels), node)
    for label in labels:
        root.own_labels().put(root.label_names.ids[label], node, None)
    root.own_node_columns().erase_one(node)
    root.own_alive().remove_one(node)
    counters.nodes_deleted += 1


def _delete_relationship(root: IndexReads, change: RelationshipDeleted, counters: Counters) -> None:
    row = root.table.get(change.id)
    if row is None:
        return
    number, source, target = row
    if indexes := root.schema.on_type(root.type_names.names[number]):
        remove_entries(root, indexes, change.id)
    table = root.own_table()
    table.erase_one(change.id)
    root.own_relationship_columns().erase_one(change.id)
    root.own_topology().remove_one(table, number, source, target)
    counters.relationships_deleted += 1


ENTITY_APPLIERS: dict[type, Callable[[IndexReads, Any, Counters], None]] = {
    NewNode: _create_node,
    NewRelationship: _create_relationship,
    NodeValue: _set_node_value,
    RelationshipValue: _set_relationship_value,
    LabelAdded: _add_label,
    LabelRemoved: _remove_label,
    NodeDeleted: _delete_node,
    RelationshipDeleted: _delete_relationship,
}
