"""The final states of the entities in a write set, by which constraints are checked.

A write set says of each thing what it is from then on, not how it differs from before. So the same
answer comes out whether the root has taken the write set yet or not, and a statement that was
applied in steps is judged like one that was not.

A NumPy call costs as much for one value as for a thousand. So the values of a few entities come as
lists, and those of many as vectors, in slices between which other threads run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import compress, repeat
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.storage.base.layers import SLICE_KEYS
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
from rayft.graph.storage.schema import NODE, RELATIONSHIP, ConstraintInfo
from rayft.graph.storage.write_set import (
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

__all__ = ["Rows", "outcome"]

# Up to so many entities are sooner read one by one than as arrays.
_FEW_ROWS = 32
_LABELLINGS = frozenset([LabelAdded, AddLabel, LabelRemoved, RemoveLabel])
_COLUMNS = {SetNodeProperty: NODE, SetRelationshipProperty: RELATIONSHIP}
_OF_RELATIONSHIPS = (
    CreateRelationships,
    NewRelationship,
    RelationshipValue,
    SetRelationshipProperty,
    RelationshipDeleted,
    DeleteRelationships,
)

# By kind of entity and name, and then by id: what the steps have last said of a label or a key.
_Said = defaultdict[tuple[str, str], dict[int, Any]]


class Rows(Struct):
    """Entities that end with the label or type of ``rule``, with their values of its properties."""

    rule: ConstraintInfo
    ids: list[int] | IntArray
    columns: list[Any]  # lists if ``ids`` is one, else vectors
    # The entities whose keys in the root count no more: they are deleted, or among some ``Rows``.
    replaced: Container[int] = ()


def outcome(root: IndexReads, steps: Sequence[Any]) -> Iterable[Rows]:
    """The final states of at least those entities that may newly break a constraint."""
    labels, keys, types, relationship_keys = root.schema.guarded
    creations: list[Any] = []
    others: list[Any] = []  # that concern a constraint
    for step in steps:
        kind = type(step)
        if kind is NodeValue or kind is SetNodeProperty:
            found = others if step.key in keys else None
        elif kind is NewNode or kind is CreateNodes:
            found = creations
        elif kind is NewRelationship or isinstance(step, CreateRelationships):
            found = creations if step.type in types else None
        elif kind is RelationshipValue or kind is SetRelationshipProperty:
            found = others if step.key in relationship_keys else None
        elif kind in _LABELLINGS:
            found = others if step.label in labels else None
        else:
            found = others if types or kind is NodeDeleted or kind is DeleteNodes else None
        if found is not None:
            found.append(step)
    if not others:
        return _created(root, creations) if creations else ()
    is_column = not creations and len(others) == 1 and type(others[0]) in _COLUMNS
    return _column_set(root, others[0]) if is_column else _changed(root, creations + others)


def _created(root: IndexReads, creations: list[Any]) -> Iterator[Rows]:
    """The states of new entities that no later step concerns, which stand in their steps."""
    for step in creations:
        for rule in root.schema.rules_on(_names_of_new(step)):
            if type(step) in ENTITY_CHANGES:
                yield Rows(rule, [step.id], [[step.properties.get(k)] for k in rule.properties])
                continue
            for start in range(0, len(step.ids), SLICE_KEYS):
                ids = step.ids[start : start + SLICE_KEYS]
                columns = [
                    step.properties[key].slice(start, start + SLICE_KEYS)
                    if key in step.properties
                    else Vector.nulls(Kind.OBJECT, len(ids))
                    for key in rule.properties
                ]
                yield Rows(rule, ids, columns)


def _names_of_new(step: Any) -> Iterator[tuple[str, str]]:
    if isinstance(step, _OF_RELATIONSHIPS):
        return iter([(RELATIONSHIP, step.type)])  # type: ignore[union-attr]
    return zip(repeat(NODE), step.labels)


def _column_set(root: IndexReads, step: Any) -> Iterator[Rows]:
    """The states of entities of which one step sets a key. Its values stay a vector."""
    entity, touched = _COLUMNS[type(step)], dict[int, bool]()
    _say(touched, step.ids, True)
    if len(touched) < len(step.ids):  # only the last value of an entity counts
        yield from _changed(root, [step])
        return
    rules = root.schema.rules_on(zip(repeat(entity), root.names_of(entity, step.ids)))
    for rule in [rule for rule in rules if step.key in rule.top_keys]:
        for start in range(0, len(step.ids), SLICE_KEYS):
            ids = step.ids[start : start + SLICE_KEYS]
            if len(rows := np.flatnonzero(root.members(rule, ids))):
                new, stored = step.values.take(rows + start), root.values_of(rule, ids[rows])
                pairs = zip(rule.top_keys, stored, strict=True)
                yield Rows(
                    rule, ids[rows], [new if k == step.key else v for k, v in pairs], touched
                )


def _changed(root: IndexReads, steps: Sequence[Any]) -> Iterator[Rows]:
    """The states of entities after all steps. The root has what no step says of them."""
    guarded = root.schema.guarded
    labels, values = _Said(dict), _Said(dict)
    names: set[tuple[str, str]] = set()  # whose constraints may be broken
    deletions: list[tuple[str, Any]] = []
    for step in steps:
        entity = RELATIONSHIP if isinstance(step, _OF_RELATIONSHIPS) else NODE
        guarded_names, keys = guarded[:2] if entity == NODE else guarded[2:]
        ids: Any = step.id if type(step) in ENTITY_CHANGES else getattr(step, "ids", None)
        if hasattr(step, "properties"):
            for name in _names_of_new(step):
                if name[1] in guarded_names:
                    _say(labels[name], ids, True)
                    names.add(name)
            for key in filter(keys.__contains__, step.properties):
                _say(values[entity, key], ids, step.properties[key])
        elif hasattr(step, "key"):
            if step.key in keys:
                _say(values[entity, step.key], ids, step.value if type(ids) is int else step.values)
                names.update(zip(repeat(entity), root.names_of(entity, ids)))
        elif hasattr(step, "label"):
            if step.label in guarded_names:
                _say(labels[NODE, step.label], ids, isinstance(step, LabelAdded | AddLabel))
                names.add((NODE, step.label))
        elif ids is not None:
            deletions.append((entity, ids))
    for rule in root.schema.rules_on(names) if names else ():
        members = labels[rule.entity, rule.label]
        for entity, ids in deletions:  # what is deleted stays so, whatever was said afterwards
            if entity == rule.entity:
                _say(members, ids, False)
        yield from _rows(root, rule, members, [values[rule.entity, k] for k in rule.properties])


def _say(said: dict[int, Any], ids: int | IntArray, value: Any) -> None:
    """Enter a value for one or many entities, or a vector with a value for each."""
    if not isinstance(ids, np.ndarray):
        said[ids] = value
        return
    for start in range(0, len(ids), SLICE_KEYS):
        stop = start + SLICE_KEYS
        some = value.slice(start, stop).to_list() if isinstance(value, Vector) else repeat(value)
        said.update(zip(ids[start:stop].tolist(), some, strict=False))


def _rows(
    root: IndexReads, rule: ConstraintInfo, members: dict[int, bool], values: list[dict[int, Any]]
) -> Iterator[Rows]:
    touched = members.copy()
    for said in values:
        touched.update(said)
    all_ids = list(touched)
    for start in range(0, len(all_ids), SLICE_KEYS):
        ids = all_ids[start : start + SLICE_KEYS]
        if len(ids) <= _FEW_ROWS:
            ids = [one for one in ids if members.get(one, root.is_member(rule, one))]
            stored: Any = zip(*[root.indexed_values(rule, one) for one in ids], strict=True)
        else:
            were_members = root.members(rule, np.array(ids)).tolist()
            ids = [*compress(ids, map(members.get, ids, were_members))]
            stored = map(Vector.to_list, root.values_of(rule, array := np.array(ids, np.int64)))
        columns = [[*map(said.get, ids, old)] for said, old in zip(values, stored, strict=False)]
        if len(ids) > _FEW_ROWS:
            yield Rows(rule, array, [*map(Vector.from_values, columns)], touched)
        elif ids:
            yield Rows(rule, ids, columns, touched)
