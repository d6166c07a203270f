"""Checks whether a write set keeps the constraints, without changing anything.

Two families, judged at different moments, as in Neo4j:

* *Uniqueness* is a matter between entities, and holds after every step of a statement: a later
  clause must not find two nodes where there can be one.
* What is *required* of an entity by itself (that a property exists, that it is of some type) may be
  completed later: ``CREATE (n:User) SET n.name = 'x'``, or by a later statement of an explicit
  transaction. So it holds when the transaction is whole.

Both look at the outcome of the write set alone (``outcome.py``), so every server, which applies the
same transactions in the same order, decides alike.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import repeat
from typing import Any

import numpy as np

from rayft.graph.errors import ConstraintError, RequiredPropertyError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.base.layers import SLICE_KEYS
from rayft.graph.storage.base.property_types import first_of_other_type, shown_value, type_of
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.ranges import complete, complete_keys
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, TYPE, UNIQUE, ConstraintInfo, IndexInfo
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.storage.writes.index_upkeep import created_keys
from rayft.graph.storage.writes.outcome import outcome
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = ["check_required", "check_unique", "check_values", "unique_indexes"]

_SCAN_ROWS = 16_384


def _touched(root: IndexReads, write_set: WriteSet) -> Iterator[tuple[str, str]]:
    """Yield the labels and types whose constraints a write set may break, each after its entity."""
    guarded = root.schema.guarded
    for op in write_set.operations:
        if isinstance(op, CreateNodes):
            yield from zip(repeat(NODE), op.labels)
        elif isinstance(op, CreateRelationships):
            yield RELATIONSHIP, op.type
        elif isinstance(op, AddLabel):
            yield NODE, op.label
        elif isinstance(op, SetNodeProperty) and op.key in guarded.keys:
            yield from zip(repeat(NODE), root.names_of(NODE, op.ids))
        elif isinstance(op, SetRelationshipProperty) and op.key in guarded.relationship_keys:
            yield from zip(repeat(RELATIONSHIP), root.names_of(RELATIONSHIP, op.ids))


# uniqueness


def unique_indexes(root: IndexReads, write_set: WriteSet) -> list[Index]:
    """At least those indexes of constraints in which a write set claims a key."""
    rules = root.schema.rules_for(_touched(root, write_set))
    return [root.schema.indexes[rule.name] for rule in rules if rule.indexed]


def check_unique(root: IndexReads, write_set: WriteSet, changed: set[str]) -> None:
    """Raise ``ConstraintError`` if two entities would have one key.

    ``changed`` has "node" or "relationship" if the write set does more than create such entities.
    """
    for index in unique_indexes(root, write_set):
        if index.info.entity in changed:
            _check_outcome(root, index, write_set)
        else:
            _check_creations(root, index, write_set)


def _check_creations(root: IndexReads, index: Index, write_set: WriteSet) -> None:
    """Check that the keys of created entities differ from each other and the root's."""
    claims = [
        keys for op in _creations(write_set, index.info) for keys, _ in created_keys(index, op)
    ]
    for other in _holders(root, index, write_set, claims)[:1].tolist():
        raise _taken(index, other, _current_values(root, index, other))


def _creations(
    write_set: WriteSet, rule: IndexInfo | ConstraintInfo
) -> Iterator[CreateNodes | CreateRelationships]:
    """The operations that create entities with the label or type of a rule."""
    for op in write_set.operations:
        if rule.entity == NODE:
            if isinstance(op, CreateNodes) and rule.label in op.labels:
                yield op
        elif isinstance(op, CreateRelationships) and op.type == rule.label:
            yield op


def _holders(
    root: IndexReads, index: Index, write_set: WriteSet, claims: list[list[Any]]
) -> IntArray:
    """The entities of the root that have a key which the write set claims, in the claims' order.

    Raises ``ConstraintError`` if a key is claimed twice. The claims come in slices, between which
    other threads run.
    """
    entries, seen = root.ranges[index.info.name], set[bytes]()
    holders = [np.empty(0, dtype=np.int64)]
    for claimed in claims:
        keys, before = complete_keys(claimed), len(seen)
        seen.update(keys)
        if len(seen) < before + len(keys):
            raise _claimed_twice(root, index, write_set)
        holders.append(entries.lookup(keys, unique=True)[1])
    return np.concatenate(holders)


def _claimed_twice(root: IndexReads, index: Index, write_set: WriteSet) -> ConstraintError:
    found = outcome(root, write_set, index.info)
    assert found is not None, "what claims a key is in the write set"
    claims: dict[Key, int] = {}
    pairs = zip(index.keys(found.vectors()), found.ids[found.members].tolist(), strict=True)
    first = next(
        claims[k] for k, owner in pairs if complete(k) and claims.setdefault(k, owner) != owner
    )
    return _taken(index, first, found.values_of(first))


def _check_outcome(root: IndexReads, index: Index, write_set: WriteSet) -> None:
    """Check uniqueness by the final states of all entities that the write set affects."""
    found = outcome(root, write_set, index.info)
    if found is None:
        return
    columns = found.vectors()
    claims = [
        index.keys([column.slice(start, start + SLICE_KEYS) for column in columns])
        for start in range(0, len(columns[0]), SLICE_KEYS)
    ]
    holders = _holders(root, index, write_set, claims)
    if not len(holders):
        return
    kind = DeleteNodes if index.info.entity == NODE else DeleteRelationships
    gone = [op.ids for op in write_set.operations if isinstance(op, kind)]
    judged = distinct(np.concatenate([found.ids, *gone]))
    for other in holders[~among(holders, judged)][:1].tolist():
        raise _taken(index, other, _current_values(root, index, other))


def _current_values(root: IndexReads, index: Index, owner: int) -> list[Any]:
    """The values that an entity of the root has of the index's properties."""
    return [column.to_list()[0] for column in root.values_of(index.info, np.array([owner]))]


def _taken(index: Index, owner: int, values: list[Any]) -> ConstraintError:
    info = index.info
    names = ", ".join([f"`{name}`" for name in info.properties])
    noun = "property" if index.single else "properties"
    shown = ", ".join(map(shown_value, values))
    return ConstraintError(f"{_entity(info, owner, 'already exists')} and {noun} {names} = {shown}")


def _entity(rule: IndexInfo | ConstraintInfo, owner: int, verb: str = "") -> str:
    """Name an entity for an error message, in the words that drivers and tools look for."""
    what, name = ("Node", "label") if rule.entity == NODE else ("Relationship", "type")
    return f"{what}({owner}) {verb}{' ' if verb else ''}with {name} `{rule.label}`"


# what is required of one entity


def check_required(root: IndexReads, write_set: WriteSet) -> None:
    """Raise ``RequiredPropertyError`` if an entity lacks a property or has one of a wrong type.

    The root may have the write set already.
    """
    if not root.schema.has_required:
        return
    for rule in root.schema.rules_for(_touched(root, write_set)):
        if rule.kind == UNIQUE:
            continue
        if all(isinstance(op, (CreateNodes, CreateRelationships)) for op in write_set.operations):
            for op in _creations(write_set, rule):
                columns = [op.properties.get(name) for name in rule.properties]
                nulls = Vector.nulls(Kind.OBJECT, len(op.ids))
                check_values(rule, op.ids, [nulls if c is None else c for c in columns])
            continue
        found = outcome(root, write_set, rule)
        if found is not None:
            check_values(rule, found.ids[found.members], found.vectors())


def check_values(rule: ConstraintInfo, ids: IntArray, columns: list[Vector]) -> None:
    """Raise ``RequiredPropertyError`` for the first of ``ids`` that a rule does not allow.

    ``columns``: values of the rule's properties, a row for each id.
    """
    if not len(ids):
        return
    if rule.kind == TYPE:
        (values,) = columns
        row = first_of_other_type(rule.type, values)
        if row is not None:
            raise RequiredPropertyError(
                f"{_entity(rule, ids.item(row))} required the property `{rule.properties[0]}` to be"
                f" of type `{rule.type}`, but was of type `{type_of(values.to_list()[row])}`."
            )
        return
    missing = np.logical_or.reduce([column.null_mask() for column in columns])
    if missing.any():
        names = [f"`{name}`" for name in rule.properties]
        shown = f"property {names[0]}" if len(names) == 1 else f"properties ({', '.join(names)})"
        owner = ids.item(int(missing.argmax()))
        raise RequiredPropertyError(f"{_entity(rule, owner)} must have the {shown}")
