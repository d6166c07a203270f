"""Regroups many changes of single entities into a few operations on columns, for speed.

A server applies the small transactions of its log entries as one write set. The leader has
checked them, so only their outcome matters. No id is used twice, and an entity is changed only
between its creation and its deletion. So the outcome is the same in this order: all creations, the
last value of each cell, the changes of labels, all deletions.

The same holds for the changes that a piece of a large statement has made in an overlay.

The counters of the regrouped steps leave out values that were overwritten.

For example, 500 steps that each set ``age`` on one node become one ``SetNodeProperty`` with 500
rows. An *overlay* holds a transaction's uncommitted changes. *Names* are labels, types and keys.
The catalog numbers them in the order of their first use, so steps with new names must keep their
order. ``rows_min`` is the least number of changes that become one operation.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, repeat
from operator import attrgetter
from typing import Any

import numpy as np
from msgspec import structs

from rayft.graph.storage.entity_changes import (
    EntityChange,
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
from rayft.graph.storage.schema import Schema
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    Step,
    WriteSet,
    names_in,
)
from rayft.graph.storage.writes.joined import JoinedRelationships, may_join
from rayft.graph.values.vector import IntArray, Vector

# Below this many changes, applying them in order is faster than regrouping them.
CHANGES_MIN = 128  # tuning only; tests vary it from 1 to 16
# From this many changes, one bulk operation on a column is cheaper than single changes. The
# bulk operation has a fixed cost, because it copies each stored chunk that it touches.
_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 4
# The same break-even point for unchecked changes. It is lower because they also need validation.
_UNCHECKED_ROWS_MIN = 8  # tuning only; tests vary it from 1 to 4
# Absent keys are filled with nulls while that multiplies the cells by at most this.
_PADDING_MAX = 4  # tuning only; tests vary it from 1 to 16
_CREATIONS_AND_VALUES = {NewNode, NewRelationship, NodeValue, RelationshipValue}

_ID, _VALUE, _TYPE = map(attrgetter, ("id", "value", "type"))
_SOURCE, _TARGET, _PROPERTIES = map(attrgetter, ("source", "target", "properties"))


def regrouped(root: IndexReads, changes: Sequence[EntityChange]) -> list[Step]:
    """Regroup validated changes into equivalent steps. Names may appear in a different order."""
    by_kind = _by_kind(changes)
    labellings: list[Step] = []
    if by_kind[LabelAdded] or by_kind[LabelRemoved]:
        labellings = [c for c in changes if type(c) is LabelAdded or type(c) is LabelRemoved]
    return [
        *_node_creations(by_kind[NewNode], _ROWS_MIN),
        *_relationship_creations(by_kind[NewRelationship], _ROWS_MIN, root.schema),
        *_property_steps(SetNodeProperty, by_kind[NodeValue], _ROWS_MIN),
        *_property_steps(SetRelationshipProperty, by_kind[RelationshipValue], _ROWS_MIN),
        *labellings,
        *_deletion_steps(DeleteRelationships, by_kind[RelationshipDeleted], _ROWS_MIN),
        *_deletion_steps(DeleteNodes, by_kind[NodeDeleted], _ROWS_MIN),
    ]


def in_columns(
    root: IndexReads, write_set: WriteSet, is_restricted: bool, has_new_names: bool
) -> WriteSet:
    """Regroup an overlay's write set into a few column operations, if that is worthwhile.

    The steps up to the last new name stay as they are, since their order decides the catalog's. So
    do all steps of a restricted user that deletes or changes labels, on which privileges depend.
    """
    if is_restricted and not _CREATIONS_AND_VALUES.issuperset(map(type, write_set.steps)):
        return write_set
    unchanged_count = _steps_until_names_are_known(root, write_set.steps) if has_new_names else 0
    unchanged_steps = write_set.steps[:unchanged_count]
    later_steps = write_set.steps[unchanged_count:]
    # The creations that MERGE made are listed in ``merged``, because they cause conflicts. So they
    # are grouped separately from the others. ``id`` here is Python's object identity.
    merged = set(map(id, write_set.merged))
    result = WriteSet(allows_nested=write_set.allows_nested)
    result.extend(
        WriteSet(unchanged_steps, [step for step in unchanged_steps if id(step) in merged])
    )
    by_kind = _by_kind(later_steps)
    _drop_short_lived(by_kind, merged)
    for kind, grouped in ((NewNode, _node_creations), (NewRelationship, _relationship_creations)):
        result.steps += grouped([one for one in by_kind[kind] if id(one) not in merged], 2)
        steps = [*grouped([one for one in by_kind[kind] if id(one) in merged], 2)]
        result.extend(WriteSet(steps, steps))
    result.steps += _property_steps(SetNodeProperty, by_kind[NodeValue], 2)
    result.steps += _property_steps(SetRelationshipProperty, by_kind[RelationshipValue], 2)
    if by_kind[LabelAdded] or by_kind[LabelRemoved]:
        result.steps += _label_steps(later_steps)
    result.steps += _deletion_steps(DeleteRelationships, by_kind[RelationshipDeleted], 2)
    result.steps += _deletion_steps(DeleteNodes, by_kind[NodeDeleted], 2)
    # Regroup only if each new step replaces enough changes on average.
    is_worthwhile = _UNCHECKED_ROWS_MIN * (len(result.steps) - unchanged_count) <= len(later_steps)
    return result if is_worthwhile else write_set


def _steps_until_names_are_known(root: IndexReads, steps: list[Step]) -> int:
    """The length of the shortest prefix of ``steps`` that has all names which the root lacks."""
    catalog = root.label_names, root.type_names, root.key_names
    lacking = [
        {name for name in set(group) if name not in known.ids}
        for known, group in zip(catalog, names_in(steps), strict=True)
    ]
    count = 0
    while any(lacking):
        for names, found in zip(lacking, names_in(steps[count : count + 1]), strict=True):
            names.difference_update(found)
        count += 1
    return count


def _drop_short_lived(by_kind: dict[type, list[Any]], merged: set[int]) -> None:
    """Leave out the relationships that are both created and deleted.

    Those of MERGE stay, since they cause conflicts. So does the newest, from which every server
    learns which ids are used.
    """
    created = {one.id for one in by_kind[NewRelationship][:-1] if id(one) not in merged}
    if gone := created.intersection(map(_ID, by_kind[RelationshipDeleted])):
        for kind in (NewRelationship, RelationshipValue, RelationshipDeleted):
            by_kind[kind] = [change for change in by_kind[kind] if change.id not in gone]


def _by_kind(changes: Iterable[Step]) -> dict[type, list[Any]]:
    by_kind: dict[type, list[Any]] = defaultdict(list)
    for change in changes:
        by_kind[type(change)].append(change)
    return by_kind


def _node_creations(changes: list[NewNode], rows_min: int) -> Iterator[Step]:
    by_labels: dict[tuple[str, ...], list[NewNode]] = defaultdict(list)
    for change in sorted(changes, key=_ID):
        by_labels[change.labels].append(change)
    for labels, same_kind in by_labels.items():
        for keys, group in _group_by_keys(same_kind, rows_min):
            if len(group) < rows_min:
                yield from group
            else:
                yield CreateNodes(
                    _int_array(map(_ID, group)), labels, _property_columns(group, keys)
                )


def _group_by_keys(
    creations: list[Any], rows_min: int
) -> Iterable[tuple[tuple[str, ...], list[Any]]]:
    """Group creations by their keys. Records that only differ in optional keys stay together."""
    rows = [*map(_PROPERTIES, creations)]
    keys = tuple(dict.fromkeys(chain.from_iterable(rows)))
    cells = sum(map(len, rows))
    # One step for all has a cell for each key in each row. Use it unless most would be nulls.
    if len(keys) * max(len(rows), _PADDING_MAX * rows_min) <= _PADDING_MAX * cells:
        return [(keys, creations)]
    shapes: dict[tuple[str, ...], list[Any]] = defaultdict(list)
    for change in creations:
        shapes[tuple(change.properties)].append(change)
    return shapes.items()


def _relationship_creations(
    changes: list[NewRelationship], rows_min: int, schema: Schema | None = None
) -> Iterator[Step]:
    """Group new relationships into columnar steps.

    If ``schema`` is given, a step may mix relationship types. Such a step cannot be encoded.
    """
    by_type: dict[str, list[NewRelationship]] = defaultdict(list)
    for change in changes:
        by_type[change.type].append(change)
    # Maps (type, *keys) to lists of creations. The type is None where types may be mixed.
    joinable: dict[Any, list[list[NewRelationship]]] = defaultdict(list)
    for type_name, same_kind in by_type.items():
        for names, creations in _group_by_keys(same_kind, rows_min):
            is_free = schema is not None and may_join(schema, type_name, names)
            joinable[None if is_free else type_name, *names].append(creations)
    for (name, *keys), parts in joinable.items():
        creations = sorted(chain.from_iterable(parts), key=_ID)
        if len(creations) < rows_min:
            yield from creations
            continue
        ids, sources, targets = (
            _int_array(map(field, creations)) for field in (_ID, _SOURCE, _TARGET)
        )
        fields = ids, creations[0].type, sources, targets, _property_columns(creations, keys)
        if name is not None:
            yield CreateRelationships(*fields)
            continue
        # A joined step lists one example creation for each type, and each row's index in that list.
        places = {part[0].type: place for place, part in enumerate(parts)}
        types = _int_array(map(places.__getitem__, map(_TYPE, creations)))
        examples = [structs.replace(part[0], properties=dict.fromkeys(keys)) for part in parts]
        yield JoinedRelationships(*fields, [*examples], types)


def _property_steps(
    operation: type[SetNodeProperty | SetRelationshipProperty], changes: list[Any], rows_min: int
) -> Iterator[Step]:
    """Group the changes of properties by key. Only the last value of each entity is kept."""
    by_key: dict[str, dict[int, Any]] = defaultdict(dict)
    for change in changes:
        by_key[change.key][change.id] = change
    for key, last in by_key.items():
        if len(last) < rows_min:
            yield from last.values()
        else:
            group = sorted(last.values(), key=_ID)
            yield operation(
                _int_array(map(_ID, group)), key, Vector.from_values([*map(_VALUE, group)])
            )


def _label_steps(changes: list[Step]) -> Iterator[Step]:
    """Group the changes of labels. The last change of each node's label decides."""
    last = {(c.label, c.id): c for c in changes if isinstance(c, LabelAdded | LabelRemoved)}
    groups: dict[tuple[bool, str], list[int]] = defaultdict(list)
    for (label, node), change in last.items():
        groups[type(change) is LabelAdded, label].append(node)
    for (is_added, label), nodes in groups.items():
        if len(nodes) == 1:
            yield last[label, nodes[0]]
        else:
            yield (AddLabel if is_added else RemoveLabel)(_int_array(sorted(nodes)), label)


def _deletion_steps(
    operation: type[DeleteNodes | DeleteRelationships], changes: list[Any], rows_min: int
) -> list[Step]:
    return (
        changes if len(changes) < rows_min else [operation(_int_array(sorted(map(_ID, changes))))]
    )


def _property_columns(creations: list[Any], keys: Iterable[str]) -> dict[str, Vector]:
    rows = [*map(_PROPERTIES, creations)]
    return {key: Vector.from_values([*map(dict.get, rows, repeat(key))]) for key in keys}


def _int_array(numbers: Iterable[int]) -> IntArray:
    return np.fromiter(numbers, np.int64)
