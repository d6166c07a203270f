"""Computes the final states of the entities in a write set, for checking constraints.

A write set contains new values, not deltas. So the result is the same before and after the root
applies it, and a statement applied in steps is checked like one applied at once.

A NumPy call costs as much for one value as for a thousand. So the values of a few entities are
returned as lists. Those of many are returned as vectors, in batches between which other threads can
run.

For example, under ``REQUIRE (n.a, n.b) IS UNIQUE`` for ``:User``, the step ``SET n.a = 1`` on a
user yields that node's id, with the new ``a`` and the stored ``b``. A *root* is one version of the
graph, and a *rule* is a constraint. A label, type or key is *guarded* if a constraint mentions it.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import compress, repeat
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.storage.base.layers import SLICE_ARRAY_KEYS, SLICE_KEYS
from rayft.graph.storage.entity_changes import (
    ENTITY_CHANGES,
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, ConstraintInfo, Guarded, Schema
from rayft.graph.storage.write_set import (
    CREATIONS,
    LABEL_STEPS,
    PROPERTY_STEPS,
    SCHEMA_OPERATIONS,
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
)
from rayft.graph.values.vector import IntArray, Kind, Vector

# Up to this many entities, reading one by one is faster than using arrays.
_FEW_ROWS = 32  # tuning only; tests vary it from 0 to 4
_LABELLINGS = frozenset([LabelAdded, AddLabel, LabelRemoved, RemoveLabel])
_ENTITY_OF_COLUMN_STEP = {SetNodeProperty: NODE, SetRelationshipProperty: RELATIONSHIP}
_ENTITY_OF_VALUE_STEP = {NodeValue: NODE, RelationshipValue: RELATIONSHIP}
_OF_RELATIONSHIPS = (
    CreateRelationships,
    NewRelationship,
    RelationshipValue,
    SetRelationshipProperty,
    RelationshipDeleted,
    DeleteRelationships,
)

# Maps (entity kind, label or key), and then an entity id, to the last value that the steps wrote.
_LastWritten = defaultdict[tuple[str, str], dict[int, Any]]


class ConstrainedEntities(Struct):
    """Entities that ``rule`` applies to after a write, with the values of its properties."""

    rule: ConstraintInfo
    ids: list[int] | IntArray
    columns: list[Any]  # lists if ``ids`` is a list, else vectors
    # The entities whose old keys in the root must be ignored. The write either deletes them, or
    # their new values are in this or another ``ConstrainedEntities``.
    replaced: Container[int] = ()


def outcome(
    root: IndexReads, steps: Sequence[Any], *, only_unique: bool = False
) -> Iterable[ConstrainedEntities]:
    """Return the final states of all entities that may now violate a constraint, or a superset.

    With ``only_unique``, only uniqueness and key constraints are considered.
    """
    schema = root.schema
    labels, keys, types, relationship_keys = _guarded(schema, only_unique)
    creations: list[Any] = []
    changes: list[Any] = []  # the other steps that affect a constraint
    # Sort each step into one of the two lists. A step that concerns no constraint is left out.
    for step in steps:
        kind = type(step)
        if kind is NodeValue or kind is SetNodeProperty:
            target_list = changes if step.key in keys else None
        elif kind is NewNode or kind is CreateNodes:
            target_list = creations
        elif kind is NewRelationship or isinstance(step, CreateRelationships):
            target_list = creations if step.type in types else None
        elif kind is RelationshipValue or kind is SetRelationshipProperty:
            target_list = changes if step.key in relationship_keys else None
        elif kind in _LABELLINGS:
            target_list = changes if step.label in labels else None
        else:
            target_list = changes if types or kind is NodeDeleted or kind is DeleteNodes else None
        if target_list is not None:
            target_list.append(step)
    # Creations alone, and a single setting, have shortcuts. ``_after_any_steps`` handles any mix.
    if not changes:
        return _after_creations(schema, creations, only_unique) if creations else ()
    only_step = None if creations or len(changes) > 1 else changes[0]
    if type(only_step) in _ENTITY_OF_COLUMN_STEP:
        return _after_column_write(root, only_step, only_unique)
    if type(only_step) in _ENTITY_OF_VALUE_STEP:
        return _after_single_value(root, only_step, only_unique)
    return _after_any_steps(root, creations + changes, only_unique)


def _guarded(schema: Schema, only_unique: bool) -> Guarded:
    return schema.guarded_unique if only_unique else schema.guarded


def _rules_on(
    schema: Schema, names: Iterable[tuple[str, str]], only_unique: bool
) -> list[ConstraintInfo]:
    rules = schema.rules_on(names)
    return [rule for rule in rules if (rule.indexed if only_unique else rule.is_on_values)]


def _after_creations(
    schema: Schema, creations: list[Any], only_unique: bool
) -> Iterator[ConstrainedEntities]:
    """Yield the states of new entities from their creation steps; no later step changes them."""
    for step in creations:
        for rule in _rules_on(schema, _names_of_new(step), only_unique):
            if type(step) in ENTITY_CHANGES:
                yield ConstrainedEntities(
                    rule, [step.id], [[step.properties.get(k)] for k in rule.properties]
                )
                continue
            for start in range(0, len(step.ids), SLICE_ARRAY_KEYS):
                ids = step.ids[start : start + SLICE_ARRAY_KEYS]
                columns = [
                    step.properties[key].slice(start, start + SLICE_ARRAY_KEYS)
                    if key in step.properties
                    else Vector.nulls(Kind.OBJECT, len(ids))
                    for key in rule.properties
                ]
                yield ConstrainedEntities(rule, ids, columns)


def _names_of_new(step: Any) -> Iterator[tuple[str, str]]:
    """Yield (entity kind, name) for each label or the type that a creation gives."""
    if isinstance(step, _OF_RELATIONSHIPS):
        return iter([(RELATIONSHIP, step.type)])  # type: ignore[union-attr]
    return zip(repeat(NODE), step.labels)


def _after_single_value(
    root: IndexReads, step: Any, only_unique: bool
) -> Iterator[ConstrainedEntities]:
    """Yield the final state of an entity after one step that sets one of its properties."""
    entity = _ENTITY_OF_VALUE_STEP[type(step)]
    ids = [step.id]
    names = zip(repeat(entity), root.names_of(entity, step.id))
    for rule in _rules_on(root.schema, names, only_unique):
        keys = rule.properties
        if step.key in keys:
            stored = root.indexed_values(rule, step.id) if len(keys) > 1 else [None]
            pairs = zip(keys, stored, strict=True)
            columns = [[step.value if key == step.key else value] for key, value in pairs]
            yield ConstrainedEntities(rule, ids, columns, ids)


def _after_column_write(
    root: IndexReads, step: Any, only_unique: bool
) -> Iterator[ConstrainedEntities]:
    """Yield the final states after one step that sets a property, keeping values as vectors."""
    entity = _ENTITY_OF_COLUMN_STEP[type(step)]
    touched: dict[int, bool] = {}
    _record_last_written(touched, step.ids, True)
    if len(touched) < len(step.ids):  # only the last value of an entity counts
        yield from _after_any_steps(root, [step], only_unique)
        return
    names = zip(repeat(entity), root.names_of(entity, step.ids))
    rules = _rules_on(root.schema, names, only_unique)
    for rule in [rule for rule in rules if step.key in rule.top_keys]:
        for start in range(0, len(step.ids), SLICE_KEYS):
            ids = step.ids[start : start + SLICE_KEYS]
            if len(rows := np.flatnonzero(root.members(rule, ids))):
                new = step.values.take(rows + start)
                stored = root.values_of(rule, ids[rows])
                pairs = zip(rule.top_keys, stored, strict=True)
                yield ConstrainedEntities(
                    rule, ids[rows], [new if k == step.key else v for k, v in pairs], touched
                )


def _after_any_steps(
    root: IndexReads, steps: Sequence[Any], only_unique: bool
) -> Iterator[ConstrainedEntities]:
    """Yield the entities' states after all steps. Unwritten values come from the root."""
    guarded = _guarded(root.schema, only_unique)
    labels = _LastWritten(dict)
    values = _LastWritten(dict)
    names: set[tuple[str, str]] = set()  # the labels and types whose constraints may be violated
    deletions: list[tuple[str, Any]] = []
    # First, replay the steps. ``labels`` records who gains or loses a label or type, and ``values``
    # the last value of each property.
    for step in steps:
        if isinstance(step, SCHEMA_OPERATIONS):
            continue
        entity = RELATIONSHIP if isinstance(step, _OF_RELATIONSHIPS) else NODE
        # ``guarded`` is (labels, node keys, types, relationship keys).
        guarded_names, keys = guarded[:2] if entity == NODE else guarded[2:]
        ids: Any = step.id if type(step) in ENTITY_CHANGES else step.ids
        if isinstance(step, CREATIONS):
            for name in _names_of_new(step):
                if name[1] in guarded_names:
                    _record_last_written(labels[name], ids, True)
                    names.add(name)
            for key in filter(keys.__contains__, step.properties):
                _record_last_written(values[entity, key], ids, step.properties[key])
        elif isinstance(step, PROPERTY_STEPS):
            if step.key in keys:
                written_value = (
                    step.value if isinstance(step, NodeValue | RelationshipValue) else step.values
                )
                _record_last_written(values[entity, step.key], ids, written_value)
                names.update(zip(repeat(entity), root.names_of(entity, ids)))
        elif isinstance(step, LABEL_STEPS):
            if step.label in guarded_names:
                _record_last_written(
                    labels[NODE, step.label], ids, isinstance(step, LabelAdded | AddLabel)
                )
                names.add((NODE, step.label))
        else:
            deletions.append((entity, ids))
    # Then combine those records with the stored state, for each affected constraint.
    if names:
        for rule in _rules_on(root.schema, names, only_unique):
            members = labels[rule.entity, rule.label]
            for entity, ids in deletions:  # a deletion overrides any later write
                if entity == rule.entity:
                    _record_last_written(members, ids, False)
            written = [values[rule.entity, key] for key in rule.properties]
            if members or any(written):
                yield from _final_values(root, rule, members, written)


def _record_last_written(latest: dict[int, Any], ids: int | IntArray, value: Any) -> None:
    """Record in ``latest`` the value written to one id or many.

    ``value`` is one value for all ids, or a ``Vector`` with a value for each.
    """
    if not isinstance(ids, np.ndarray):
        latest[ids] = value
        return
    for start in range(0, len(ids), SLICE_KEYS):
        stop = start + SLICE_KEYS
        some = value.slice(start, stop).to_list() if isinstance(value, Vector) else repeat(value)
        latest.update(zip(ids[start:stop].tolist(), some, strict=False))


def _final_values(
    root: IndexReads, rule: ConstraintInfo, members: dict[int, bool], values: list[dict[int, Any]]
) -> Iterator[ConstrainedEntities]:
    """Yield the final property values of the written entities that ``rule`` applies to.

    ``members`` says which entities gained or lost the rule's label or type. ``values`` has the
    written values of each of the rule's properties, by entity id.
    """
    touched = members.copy()
    for latest in values:
        touched.update(latest)
    all_ids = list(touched)
    for start in range(0, len(all_ids), SLICE_KEYS):
        ids = all_ids[start : start + SLICE_KEYS]
        if len(ids) <= _FEW_ROWS:
            ids = [owner for owner in ids if members.get(owner, root.is_member(rule, owner))]
            stored: Any = zip(*[root.indexed_values(rule, owner) for owner in ids], strict=True)
        else:
            were_members = root.members(rule, np.array(ids)).tolist()
            ids = [*compress(ids, map(members.get, ids, were_members))]
            id_array = np.array(ids, np.int64)
            stored = map(Vector.to_list, root.values_of(rule, id_array))
        # An entity's final value is the one last written, or else the stored one.
        columns = []
        for written_values, stored_values in zip(values, stored, strict=False):
            final_values = list(map(written_values.get, ids, stored_values))
            columns.append(final_values)
        if len(ids) > _FEW_ROWS:
            vectors = list(map(Vector.from_values, columns))
            yield ConstrainedEntities(rule, id_array, vectors, touched)
        elif ids:
            yield ConstrainedEntities(rule, ids, columns, touched)
