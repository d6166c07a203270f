"""Applying a write set to a root: the only code that changes graph state.

``apply`` validates first (``validate.py``) and changes after, so a refused write set has changed
nothing. Everything here is a function of the root's contents and the write set: no clock, no
randomness, no iteration over sets, no hash order. One row and many rows take different paths to
the same result, since a NumPy call costs as much as changing ten cells by hand.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from rayft.graph.storage.chunked import pieces
from rayft.graph.storage.columns import Column
from rayft.graph.storage.constraints import check_free, check_required
from rayft.graph.storage.distinct import distinct
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.reads import IndexReads
from rayft.graph.storage.index.upkeep import (
    entries_of_one,
    index_created,
    index_existing,
    sweep_indexes,
)
from rayft.graph.storage.keys import Key
from rayft.graph.storage.schema import RELATIONSHIP
from rayft.graph.storage.schema_changes import apply_schema
from rayft.graph.storage.validate import check_new_id, dangling, validate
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
)
from rayft.graph.values.vector import BoolArray, IntArray, Vector

__all__ = ["apply"]


def apply(root: IndexReads, write_set: WriteSet, partial: bool) -> Counters:
    """Change ``root`` as the write set says, or raise and change nothing.

    ``partial``: more of the transaction follows, which may complete what is created here.
    Raises ``ConflictError``, ``ConstraintError``, ``SchemaError`` or ``GraphError``.
    """
    counters = Counters()
    operations = write_set.operations
    if len(operations) == 1:
        only = operations[0]
        if isinstance(only, CreateNodes) and len(only.ids) == 1:
            _create_one_node(root, write_set, only, counters, partial)
            sweep_indexes(root, False)
            return counters
    if write_set.has_schema:
        apply_schema(root, write_set, counters)
        return counters
    validate(root, write_set, partial)
    _enter_names(root, write_set)
    tolerant = len(operations) > 1
    shrinks = False
    for op in operations:
        if isinstance(op, CreateNodes):
            _create_nodes(root, op, counters)
            continue
        if isinstance(op, CreateRelationships):
            _create_relationships(root, op, counters)
            continue
        shrinks = True
        if isinstance(op, SetNodeProperty):
            _set_node_property(root, op, counters, tolerant)
        elif isinstance(op, SetRelationshipProperty):
            _set_relationship_property(root, op, counters, tolerant)
        elif isinstance(op, AddLabel):
            _add_label(root, op, counters, tolerant)
        elif isinstance(op, RemoveLabel):
            _remove_label(root, op, counters)
        elif isinstance(op, DeleteNodes):
            _delete_nodes(root, op, counters)
        elif isinstance(op, DeleteRelationships):
            _delete_relationships(root, op, counters)
    if partial and shrinks:
        root.dangling = dangling(root, write_set)
    sweep_indexes(root, shrinks)
    return counters


def _enter_names(root: IndexReads, write_set: WriteSet) -> None:
    """Give catalog numbers to new names, in the order in which the operations mention them."""
    labels: list[str] = []
    types: list[str] = []
    keys: list[str] = []
    for op in write_set.operations:
        if isinstance(op, CreateNodes):
            labels += [name for name in op.labels if name not in root.label_names.ids]
            keys += [name for name in op.properties if name not in root.key_names.ids]
        elif isinstance(op, CreateRelationships):
            if op.type not in root.type_names.ids:
                types.append(op.type)
            keys += [name for name in op.properties if name not in root.key_names.ids]
        elif isinstance(op, AddLabel):
            if op.label not in root.label_names.ids:
                labels.append(op.label)
        elif isinstance(op, (SetNodeProperty, SetRelationshipProperty)):
            keys += [] if op.key in root.key_names.ids else [op.key]
    if labels or types or keys:
        root.add_names(labels, types, keys)


# nodes


def _create_one_node(
    root: IndexReads, write_set: WriteSet, op: CreateNodes, counters: Counters, partial: bool
) -> None:
    """The commonest write set of all, validated and applied in one go."""
    node = op.ids.item(0)
    check_new_id(node, node in root.alive, "node")
    entries = _entries_of_node(root, op) if root.schema.by_label else []
    for index, key in entries:
        if index.unique:
            check_free(root, index, key)
    if root.schema.required and not partial:
        check_required(root, write_set)
    _enter_names(root, write_set)
    _write_one_node(root, op, node, counters)
    for index, key in entries:
        index.add_one(key, node)


def _entries_of_node(root: IndexReads, op: CreateNodes) -> list[tuple[Index, Key]]:
    """The index entries of one new node."""
    indexes = _indexes_on(root, op.labels)
    return entries_of_one(indexes, _values_of_one(op)) if indexes else []


def _indexes_on(root: IndexReads, labels: tuple[str, ...]) -> list[Index]:
    """The indexes that concern new nodes with these labels; one may be on several of them."""
    by_label = root.schema.by_label
    found = [index for label in labels for index in by_label.get(label, ())]
    return list(dict.fromkeys(found)) if len(labels) > 1 else found


def _values_of_one(op: CreateNodes | CreateRelationships) -> dict[str, Any]:
    return {key: _only(vector) for key, vector in op.properties.items()}


def _write_one_node(root: IndexReads, op: CreateNodes, node: int, counters: Counters) -> None:
    if node >= root.next_node_id:
        root.next_node_id = node + 1
    counters.nodes_created += 1
    counters.labels_added += len(op.labels)
    root.own_alive().add_one(node)
    label_ids = root.label_names.ids
    for label in op.labels:
        root.own_label(label_ids[label]).add_one(node)
    key_ids = root.key_names.ids
    for key, vector in op.properties.items():
        value = _only(vector)
        if value is not None:
            root.own_node_column(key_ids[key]).put(node, value)
            counters.properties_set += 1


def _create_nodes(root: IndexReads, op: CreateNodes, counters: Counters) -> None:
    ids = op.ids
    count = len(ids)
    by_label = root.schema.by_label
    if count == 1:
        node = ids.item(0)
        _write_one_node(root, op, node, counters)
        if by_label:
            for index, key in _entries_of_node(root, op):
                index.add_one(key, node)
        return
    root.next_node_id = max(root.next_node_id, int(ids.max()) + 1)
    counters.nodes_created += count
    counters.labels_added += count * len(op.labels)
    parts = pieces(ids)
    root.own_alive().add(parts)
    for label in op.labels:
        root.own_label(root.label_names.ids[label]).add(parts)
    for key, vector in op.properties.items():
        column = root.own_node_column(root.key_names.ids[key])
        before = column.count
        column.write(parts, vector, fresh=True)
        counters.properties_set += column.count - before
    for index in _indexes_on(root, op.labels) if by_label else ():
        index_created(index, op)


def _only(vector: Vector) -> Any:
    """The value of a vector of one row as a Python object."""
    if vector.valid is not None and not vector.valid.item(0):
        return None
    return vector.data.item(0)


def _set_node_property(
    root: IndexReads, op: SetNodeProperty, counters: Counters, tolerant: bool
) -> None:
    number = root.key_names.ids[op.key]
    if len(op.ids) == 1:
        node = op.ids.item(0)
        if tolerant and node not in root.alive:
            return
        value = _only(op.values)
        had = root.own_node_column(number).put(node, value)
        counters.properties_set += value is not None or had
        ids = op.ids
    else:
        ids, vector = _distinct(op.ids, op.values)
        counters.properties_set += _overwritten(op.values, vector)
        if tolerant:
            ids, vector = _alive_only(ids, vector, root.nodes_alive(ids))
            if not len(ids):
                return
        counters.properties_set += _write_column(root.own_node_column(number), ids, vector)
    for index in root.schema.concerned(op.key):
        index_existing(root, index, ids)


def _write_column(column: Column, ids: IntArray, vector: Vector) -> int:
    """Set or remove distinct cells; the number of values set plus that of values removed."""
    null = vector.null_mask()
    if not null.any():
        column.write(pieces(ids), vector)
        return len(ids)
    removed = column.clear(pieces(ids[null]))
    kept = ~null
    ids = ids[kept]
    if len(ids):
        column.write(pieces(ids), vector.take(kept))
    return removed + len(ids)


def _distinct(ids: IntArray, vector: Vector) -> tuple[IntArray, Vector]:
    """Drop all but the last row of each repeated id."""
    if bool((ids[1:] > ids[:-1]).all()):
        return ids, vector
    _, first_from_behind = np.unique(ids[::-1], return_index=True)
    if len(first_from_behind) == len(ids):
        return ids, vector
    rows = len(ids) - 1 - first_from_behind
    return ids[rows], vector.take(rows)


def _overwritten(values: Vector, kept: Vector) -> int:
    """Values that were set and at once set again: to a client they were set, too."""
    if len(values) == len(kept):
        return 0
    return int(np.count_nonzero(~values.null_mask())) - int(np.count_nonzero(~kept.null_mask()))


def _add_label(root: IndexReads, op: AddLabel, counters: Counters, tolerant: bool) -> None:
    ids = distinct(op.ids)
    if tolerant:
        ids = ids[root.nodes_alive(ids)]
        if not len(ids):
            return
    counters.labels_added += root.own_label(root.label_names.ids[op.label]).add(pieces(ids))
    for index in root.schema.by_label.get(op.label, ()):
        index_existing(root, index, ids)


def _remove_label(root: IndexReads, op: RemoveLabel, counters: Counters) -> None:
    number = root.label_names.ids.get(op.label)
    if number is not None:
        ids = distinct(op.ids)
        counters.labels_removed += root.own_label(number).discard(pieces(ids))


def _delete_nodes(root: IndexReads, op: DeleteNodes, counters: Counters) -> None:
    ids = distinct(op.ids)
    ids = ids[root.nodes_alive(ids)]
    if not len(ids):
        return
    parts = pieces(ids)
    for number, members in enumerate(root.labels_members):
        if members.count:
            root.own_label(number).discard(parts)
    for number, column in enumerate(root.node_columns):
        if column.chunks:
            root.own_node_column(number).clear(parts)
    root.own_alive().discard(parts)
    counters.nodes_deleted += len(ids)


# relationships


def _create_relationships(root: IndexReads, op: CreateRelationships, counters: Counters) -> None:
    ids = op.ids
    count = len(ids)
    last = int(ids.max()) if count > 1 else ids.item(0)
    root.next_relationship_id = max(root.next_relationship_id, last + 1)
    counters.relationships_created += count
    number = root.type_names.ids[op.type]
    root.type_counts[number] += count
    table = root.own_table()
    outgoing = root.own_adjacency(root.outgoing, number)
    incoming = root.own_adjacency(root.incoming, number)
    key_ids = root.key_names.ids
    if count == 1:
        relationship, source, target = ids.item(0), op.sources.item(0), op.targets.item(0)
        root.loops[number] += source == target
        table.put(relationship, number, source, target)
        outgoing.add_one(source, relationship, target, table.mask)
        incoming.add_one(target, relationship, source, table.mask)
        for key, vector in op.properties.items():
            value = _only(vector)
            if value is not None:
                root.own_relationship_column(key_ids[key]).put(relationship, value)
                counters.properties_set += 1
        if root.schema.by_type:
            indexes = root.schema.by_type.get(op.type, ())
            for index, entry in entries_of_one(indexes, _values_of_one(op)):
                index.add_one(entry, relationship)
        return
    root.loops[number] += int(np.count_nonzero(op.sources == op.targets))
    parts = pieces(ids)
    table.write(parts, number, op.sources, op.targets)
    outgoing.add(op.sources, ids, op.targets, table.mask)
    incoming.add(op.targets, ids, op.sources, table.mask)
    for key, vector in op.properties.items():
        column = root.own_relationship_column(key_ids[key])
        before = column.count
        column.write(parts, vector, fresh=True)
        counters.properties_set += column.count - before
    for index in root.schema.by_type.get(op.type, ()):
        index_created(index, op)


def _set_relationship_property(
    root: IndexReads, op: SetRelationshipProperty, counters: Counters, tolerant: bool
) -> None:
    number = root.key_names.ids[op.key]
    if len(op.ids) == 1:
        relationship = op.ids.item(0)
        if tolerant and root.table.get(relationship) is None:
            return
        value = _only(op.values)
        had = root.own_relationship_column(number).put(relationship, value)
        counters.properties_set += value is not None or had
        ids = op.ids
    else:
        ids, vector = _distinct(op.ids, op.values)
        counters.properties_set += _overwritten(op.values, vector)
        if tolerant:
            ids, vector = _alive_only(ids, vector, root.relationships_alive(ids))
            if not len(ids):
                return
        column = root.own_relationship_column(number)
        counters.properties_set += _write_column(column, ids, vector)
    for index in root.schema.concerned(op.key, RELATIONSHIP):
        index_existing(root, index, ids)


def _alive_only(ids: IntArray, vector: Vector, alive: BoolArray) -> tuple[IntArray, Vector]:
    """Drop rows of entities that the same write set has deleted."""
    return (ids, vector) if alive.all() else (ids[alive], vector.take(alive))


def _delete_relationships(root: IndexReads, op: DeleteRelationships, counters: Counters) -> None:
    ids = distinct(op.ids)
    types, sources, targets = root.table.ends(ids)
    alive = types >= 0
    if not alive.all():
        ids, types, sources, targets = ids[alive], types[alive], sources[alive], targets[alive]
    if not len(ids):
        return
    parts = pieces(ids)
    table = root.own_table()
    table.erase(parts)
    for column_number, column in enumerate(root.relationship_columns):
        if column.chunks:
            root.own_relationship_column(column_number).clear(parts)
    for number in distinct(types).tolist():
        rows = types == number
        starts, ends = sources[rows], targets[rows]
        root.type_counts[number] -= len(starts)
        root.loops[number] -= int(np.count_nonzero(starts == ends))
        root.own_adjacency(root.outgoing, number).remove(starts, table.mask)
        root.own_adjacency(root.incoming, number).remove(ends, table.mask)
    counters.relationships_deleted += len(ids)
