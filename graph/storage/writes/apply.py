"""Applies a write set to a root. This is the only code that changes the state of a graph.

``apply`` validates first (``validate.py``) and changes after, so a refused write set has changed
nothing. Everything here is a function of the root's contents and the write set: no clock, no
randomness, no iteration over sets, no hash order. The change of one entity is applied by
``apply_entities.py``, with the same result as an operation of one row would have here.

A valid write set can still fail half-way, at a block that cannot be read. The root is then *lost*:
it drops its pieces, so that nobody can read, fork or store half a write set. A caller that must
survive such a failure applies the write set to a fork.

A *root* is one version of the graph, and a *write set* is the list of a transaction's changes. Each
of its *steps* is either an *operation* on columns of many entities, or the change of a single one.
``root.own_...()`` returns a structure that may be written, and copies it first if another root
shares it. ``partial`` means that more write sets of the same transaction may follow.
"""

from collections.abc import Callable
from typing import Any

import numpy as np

from rayft.graph.storage.base.distinct import distinct, is_ascending
from rayft.graph.storage.cells.chunked import ChunkRows, split_by_chunk
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.entity_changes import (
    LabelAdded,
    NewNode,
    NewRelationship,
    NodeValue,
    RelationshipValue,
)
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.range_building import INDEX_FAULTS
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.write_set import (
    AddLabel,
    Counters,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
    names_in,
)
from rayft.graph.storage.writes.apply_entities import ENTITY_APPLIERS, indexes_on
from rayft.graph.storage.writes.index_maintenance import (
    entries_before,
    index_created,
    update_entries,
)
from rayft.graph.storage.writes.joined import JoinedRelationships, unjoined, with_joined_creations
from rayft.graph.storage.writes.regrouped import CHANGES_MIN, regrouped
from rayft.graph.storage.writes.repacking import make_slots
from rayft.graph.storage.writes.schema_changes import apply_schema
from rayft.graph.storage.writes.validate import check_outcome, check_references, dangling
from rayft.graph.values.vector import BoolArray, IntArray, Vector


def apply(root: IndexReads, write_set: WriteSet, partial: bool) -> Counters:
    """Validate a write set and apply it to ``root``. See ``Root.apply`` for the contract."""
    counters = Counters()
    if write_set.has_schema:
        apply_schema(root, write_set, counters)
        return counters
    steps = _valid_steps(root, write_set, partial)
    if not names_are_known(root, steps):
        root.add_names(*names_in(unjoined(steps)))
    fault_count = INDEX_FAULTS.count
    try:
        for step in steps:
            _APPLIERS[type(step)](root, step, counters)
        # A step may have found that an index disagrees with the graph.
        if INDEX_FAULTS.count != fault_count:
            root.rebuild_wrong_indexes()
        # Remember the deleted nodes that still have relationships. A later step may delete those.
        if partial and not _CREATIONS.issuperset(map(type, steps)):
            root.dangling = dangling(root, write_set)
    except BaseException:
        # The root is half changed. Without its data, any later use of it fails.
        del root.alive, root.table, root.topology, root.ranges
        del root.labels_members, root.node_columns, root.relationship_columns
        raise
    return counters


def _valid_steps(root: IndexReads, write_set: WriteSet, partial: bool) -> list[Any]:
    """Validate a write set, and return equivalent steps in the form that is fastest to apply."""
    is_long = write_set.is_checked and len(write_set.steps) >= CHANGES_MIN
    if is_long and (changes := write_set.entity_changes) is not None:
        steps = regrouped(root, changes)
        # Regroup only if no name is new, since names enter the catalog in the order of the steps.
        if names_are_known(root, unjoined(steps)):
            write_set = WriteSet(steps, is_checked=True)
    write_set = with_joined_creations(write_set, root.schema)
    check_references(root, write_set.steps)  # on a follower, a failure means that it has diverged
    if not write_set.is_checked:
        check_outcome(root, write_set, partial)
    return write_set.steps


def names_are_known(root: IndexReads, steps: list[Any]) -> bool:
    """Whether the catalog certainly has all labels, types and keys that the steps need."""
    keys = root.key_names.ids
    for step in steps:
        kind = type(step)
        if kind in _SETTINGS:
            known = step.key in keys
        elif kind is NewRelationship or kind is CreateRelationships:
            known = step.type in root.type_names.ids and step.properties.keys() <= keys.keys()
        elif kind is JoinedRelationships:
            known = False
        elif kind is NewNode or kind is CreateNodes:
            labels = root.label_names.ids
            known = labels.keys() >= {*step.labels} and step.properties.keys() <= keys.keys()
        else:
            known = kind not in _LABELLINGS or step.label in root.label_names.ids
        if not known:
            return False
    return True


# nodes


def _create_nodes(root: IndexReads, op: CreateNodes, counters: Counters) -> None:
    ids = op.ids
    count = len(ids)
    root.next_node_id = max(root.next_node_id, int(ids.max()) + 1)
    counters.nodes_created += count
    counters.labels_added += count * len(op.labels)
    # After this each new id is its own storage slot, so the ids can be grouped by chunk directly.
    make_slots(root, True, ids)
    parts = split_by_chunk(ids)
    root.own_alive().add(parts)
    for label in op.labels:
        root.own_labels().add(root.label_names.ids[label], ids, parts)
    for key, vector in op.properties.items():
        columns = root.own_node_columns()
        key_id = root.key_names.ids[key]
        counters.properties_set += _write_column(columns, key_id, ids, vector, parts)
    for index in indexes_on(root, op.labels):
        index_created(root, index, op)


def _set_property(
    root: IndexReads, op: SetNodeProperty | SetRelationshipProperty, counters: Counters
) -> None:
    ids = op.ids
    vector = op.values
    key_id = root.key_names.ids[op.key]
    of_nodes = isinstance(op, SetNodeProperty)
    deleted_count = counters.nodes_deleted if of_nodes else counters.relationships_deleted
    # Only an earlier step of this write set can have deleted one of the entities.
    if deleted_count:
        are_alive = root.nodes_alive(ids) if of_nodes else root.relationships_alive(ids)
        ids, vector = _alive_only(ids, vector, are_alive)
    if not len(ids):
        return
    stored = root.node_columns if of_nodes else root.relationship_columns
    ids, vector = _keep_last_value_per_id(ids, vector, stored, key_id, counters)
    entity = NODE if of_nodes else RELATIONSHIP
    before = entries_before(root, root.schema.concerned(op.key, entity, root.names_of, ids), ids)
    columns = root.own_node_columns() if of_nodes else root.own_relationship_columns()
    counters.properties_set += _write_column(columns, key_id, ids, vector)
    update_entries(root, before)


def _write_column(
    columns: Properties,
    key: int,
    ids: IntArray,
    vector: Vector,
    new_parts: list[ChunkRows] | None = None,
) -> int:
    """Set or remove distinct cells, and return the number of properties set or removed.

    If the entities are being created, ``new_parts`` is ``split_by_chunk(ids)``.
    """
    removed = 0
    fresh = new_parts is not None
    if _may_have_nulls(vector) and np.count_nonzero(null := vector.null_mask()):
        removed = 0 if fresh else columns.clear(key, ids[null])
        ids = ids[~null]
        vector = vector.take(~null)
        new_parts = None
    columns.write(key, ids, vector, new_parts, fresh=fresh)
    return removed + len(ids)


def _may_have_nulls(vector: Vector) -> bool:
    if type(vector) is not Vector:  # its mask is known without an object for each row
        return True
    return vector.valid is not None or not (vector.typed or all(vector.data.tolist()))


def _keep_last_value_per_id(
    ids: IntArray, vector: Vector, columns: Properties, key: int, counters: Counters
) -> tuple[IntArray, Vector]:
    """Drop all but the last row of each repeated id.

    The dropped rows are added to ``counters``, as if they had been written one after another.
    """
    if is_ascending(ids) or len(distinct(ids)) == len(ids):
        return ids, vector
    order = ids.argsort(kind="stable")
    ids = ids[order]
    is_last = np.append(ids[1:] != ids[:-1], True)
    rows = order[is_last]
    counters.properties_set += len(ids) - len(rows)
    if _may_have_nulls(vector) and (is_null := vector.null_mask()[order]).any():
        # A null does not count where the property is absent already.
        is_absent = columns[key].vector(ids[is_last]).null_mask()
        # Each row follows the previous row of its id. The first row follows the stored value.
        was_null = np.roll(is_null, 1)
        was_null[np.roll(is_last, 1)] = is_absent
        counters.properties_set -= int(np.count_nonzero(is_null & was_null))
        # That has judged the last rows, too. The caller will leave out a last null whose stored
        # property is absent, so make up for it here.
        counters.properties_set += int(np.count_nonzero(is_null[is_last] & is_absent))
    return ids[is_last], vector.take(rows)


def _add_label(root: IndexReads, op: AddLabel, counters: Counters) -> None:
    ids = distinct(op.ids)
    if counters.nodes_deleted:
        ids = ids[root.nodes_alive(ids)]
    if not len(ids):
        return
    before = entries_before(root, root.schema.by_label.get(op.label, ()), ids)
    counters.labels_added += root.own_labels().add(root.label_names.ids[op.label], ids)
    update_entries(root, before)


def _remove_label(root: IndexReads, op: RemoveLabel, counters: Counters) -> None:
    number = root.label_names.ids.get(op.label)
    if number is not None:
        ids = distinct(op.ids)
        before = entries_before(root, root.schema.by_label.get(op.label, ()), ids)
        counters.labels_removed += root.own_labels().clear(number, ids)
        update_entries(root, before)


def _indexes_of_entities(root: IndexReads, entity: str, ids: IntArray) -> list[Index]:
    """The range and search indexes that may have entries of these entities."""
    schema = root.schema
    if not (schema.by_label if entity == NODE else schema.by_type):
        return []
    indexes = schema.indexes_on(entity, root.names_of(entity, ids))
    return [index for index in indexes if index.ordered or index.segmented]


def _delete_nodes(root: IndexReads, op: DeleteNodes, counters: Counters) -> None:
    ids = distinct(op.ids)
    ids = ids[root.nodes_alive(ids)]
    if not len(ids):
        return
    parts = split_by_chunk(root.alive.packing.slots(ids))
    before = entries_before(root, _indexes_of_entities(root, NODE, ids), ids)
    root.own_labels().erase(parts)
    root.own_node_columns().erase(parts)
    root.own_alive().clear(parts)
    update_entries(root, before)
    counters.nodes_deleted += len(ids)


# relationships


def _create_relationships(root: IndexReads, op: CreateRelationships, counters: Counters) -> None:
    ids = op.ids
    count = len(ids)
    # An old id may be that of a deleted relationship that a revert or a merge brings back.
    may_have_existed = int(ids.min()) < root.next_relationship_id
    root.next_relationship_id = max(root.next_relationship_id, int(ids.max()) + 1)
    counters.relationships_created += count
    type_ids: IntArray | int = root.type_names.ids[op.type]
    if type(op) is JoinedRelationships:
        type_ids = np.array([root.type_names.ids[step.type] for step in op.steps]).take(op.places)
    make_slots(root, False, ids)
    table = root.own_table()
    key_ids = root.key_names.ids
    parts = split_by_chunk(ids)
    table.write(parts, type_ids, op.sources, op.targets)
    root.own_topology().add(
        table, type_ids, ids, op.sources, op.targets, may_have_existed=may_have_existed
    )
    for key, vector in op.properties.items():
        columns = root.own_relationship_columns()
        counters.properties_set += _write_column(columns, key_ids[key], ids, vector, parts)
    for index in root.schema.on_type(op.type):
        index_created(root, index, op)


def _alive_only(ids: IntArray, vector: Vector, alive: BoolArray) -> tuple[IntArray, Vector]:
    """Drop rows of entities that the same write set has deleted."""
    return (ids, vector) if alive.all() else (ids[alive], vector.take(alive))


def _delete_relationships(root: IndexReads, op: DeleteRelationships, counters: Counters) -> None:
    ids = distinct(op.ids)
    types, sources, targets = root.table.ends(ids)
    alive = types >= 0
    if not alive.all():
        ids = ids[alive]
        types = types[alive]
        sources = sources[alive]
        targets = targets[alive]
    if not len(ids):
        return
    parts = split_by_chunk(root.table.packing.slots(ids))
    before = entries_before(root, _indexes_of_entities(root, RELATIONSHIP, ids), ids)
    table = root.own_table()
    table.erase(parts)
    root.own_relationship_columns().erase(parts)
    root.own_topology().remove(table, types.astype(np.int64), sources, targets)
    update_entries(root, before)
    counters.relationships_deleted += len(ids)


_APPLIERS: dict[type, Callable[[IndexReads, Any, Counters], None]] = {
    CreateNodes: _create_nodes,
    CreateRelationships: _create_relationships,
    JoinedRelationships: _create_relationships,
    SetNodeProperty: _set_property,
    SetRelationshipProperty: _set_property,
    AddLabel: _add_label,
    RemoveLabel: _remove_label,
    DeleteNodes: _delete_nodes,
    DeleteRelationships: _delete_relationships,
    **ENTITY_APPLIERS,
}
_CREATIONS = frozenset(
    [CreateNodes, CreateRelationships, JoinedRelationships, NewNode, NewRelationship]
)
_SETTINGS = frozenset([SetNodeProperty, SetRelationshipProperty, NodeValue, RelationshipValue])
_LABELLINGS = frozenset([AddLabel, LabelAdded])
