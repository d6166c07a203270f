"""A quick proof that a write set of single-entity changes is valid. Nothing is changed here.

The functions here use no arrays, and only ever accept. A write set that they cannot vouch for goes
to ``validate.py`` and ``constraints.py``, which decide, and which word every error. So a mistake
here towards caution costs time, and nothing else.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import starmap
from typing import Any

from rayft.graph.limits import ID_MAX
from rayft.graph.storage.base.keys import Key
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
    is_same,
)
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import (
    NODE,
    RELATIONSHIP,
    TYPE,
    UNIQUE,
    ConstraintInfo,
    IndexInfo,
    Schema,
)

__all__ = ["claimed_keys", "have_required_properties", "references_hold", "surely_valid"]


def surely_valid(root: IndexReads, changes: Sequence[EntityChange], partial: bool) -> bool:
    """Whether ``root`` can certainly take the changes. ``partial`` is as for ``Root.apply``."""
    if not references_hold(root, changes, partial):
        return False
    if not root.schema.constraints:
        return True
    is_only_unique = partial or not root.schema.has_required
    claims = _claims_of_creations(root.schema, changes) if is_only_unique else None
    if claims is not None and _are_free(root, claims):
        return True
    entities = _outcomes(root, changes)
    if not entities:
        return True
    return _keys_are_free(root, entities) and (partial or _are_complete(root, entities))


def have_required_properties(root: IndexReads, changes: Sequence[EntityChange]) -> bool:
    """Whether the changed entities certainly have what constraints require of each by itself."""
    return _are_complete(root, _outcomes(root, changes))


def claimed_keys(root: IndexReads, changes: Sequence[EntityChange]) -> list[tuple[Index, Key]]:
    """The keys that the changes give to entities in the indexes of uniqueness constraints."""
    claims = _claims_of_creations(root.schema, changes)
    return [*_claims(root, _outcomes(root, changes))] if claims is None else claims


def _claims_of_creations(
    schema: Schema, changes: Sequence[EntityChange]
) -> list[tuple[Index, Key]] | None:
    """The unique keys of new nodes; None if anything else may concern a constraint.

    They need no look at the graph. What only frees keys, as a deletion does, is not heeded.
    """
    labels, keys, types, relationship_keys = schema.guarded
    claims = []
    for change in changes:
        if type(change) is NodeValue:
            if change.key in keys:
                return None
        elif type(change) is NewNode:
            value_of = change.properties.get
            for label in change.labels:
                for index in schema.by_label.get(label, ()):
                    key = index.key([*map(value_of, index.info.top_keys)]) if index.unique else None
                    if complete(key):
                        claims.append((index, key))
        elif type(change) is NewRelationship:
            if change.type in types:
                return None
        elif type(change) is RelationshipValue:
            if change.key in relationship_keys:
                return None
        elif type(change) is LabelAdded and change.label in labels:
            return None
    return claims


def _are_free(root: IndexReads, claims: list[tuple[Index, Key]]) -> bool:
    return len({*claims}) == len(claims) and not any(starmap(root.lookup_key, claims))


def references_hold(root: IndexReads, changes: Sequence[EntityChange], partial: bool) -> bool:
    """Whether new ids are new, all other ids exist, and no deleted node keeps a relationship."""
    alive, table = root.alive, root.table
    nodes: set[int] = set()  # created or changed so far, and so known to exist
    relationships: set[int] = set()
    deletes_nodes = False
    for change in changes:
        entity = change.id
        if type(change) is NewNode:
            if entity in nodes or not 0 <= entity < ID_MAX or entity in alive:
                return False
            nodes.add(entity)
        elif type(change) is NewRelationship:
            if entity in relationships or not 0 <= entity < ID_MAX or entity in table:
                return False
            for end in (change.source, change.target):
                if end not in nodes and end not in alive:
                    return False
            relationships.add(entity)
        elif type(change) is RelationshipValue or type(change) is RelationshipDeleted:
            if entity not in relationships and entity not in table:
                return False
        elif entity not in nodes and entity not in alive:
            return False
        elif type(change) is NodeDeleted:
            deletes_nodes = True
        else:
            nodes.add(entity)
    return partial or not deletes_nodes or _nothing_dangles(root, changes)


def _nothing_dangles(root: IndexReads, changes: Sequence[EntityChange]) -> bool:
    nodes = {change.id for change in changes if type(change) is NodeDeleted}
    gone = {change.id for change in changes if type(change) is RelationshipDeleted}
    for change in changes:
        kept = type(change) is NewRelationship and change.id not in gone
        if kept and not nodes.isdisjoint((change.source, change.target)):  # type: ignore[union-attr]
            return False
    for node in nodes:
        for adjacency in root.topology.sides():
            attached = adjacency.selected(root.table, None, node)[0]
            if len(attached) > len(gone) or not gone.issuperset(attached):
                return False
    return True


@dataclass(slots=True)
class _Outcome:
    """An entity's state after the changes, as far as they set it; the root has the rest."""

    entity: str  # NODE or RELATIONSHIP
    id: int
    new: bool
    labels: dict[str, bool]  # of a relationship: its type
    values: dict[str, Any]
    deleted: bool = False

    def is_member(self, root: IndexReads, rule: IndexInfo | ConstraintInfo) -> bool:
        if self.deleted or rule.entity != self.entity:
            return False
        said = self.labels.get(rule.label)
        if said is not None:
            return said
        return not self.new and root.is_member(rule, self.id)

    def names(self, root: IndexReads) -> Iterator[tuple[str, str]]:
        """Yield the entity's kind with each label or type that it may have."""
        for name in (*self.labels, *(() if self.new else root.names_of(self.entity, self.id))):
            yield self.entity, name

    def concerns(self, index: IndexInfo | ConstraintInfo) -> bool:
        """Whether the entity, if it is not deleted, may gain or lose a key of the index."""
        if index.label in self.labels:
            return True
        return not self.new and not self.values.keys().isdisjoint(index.properties)

    def values_of(self, root: IndexReads, rule: IndexInfo | ConstraintInfo) -> list[Any]:
        if self.new:
            return [*map(self.values.get, rule.properties)]
        return [*map(self.values.get, rule.properties, root.indexed_values(rule, self.id))]


_Outcomes = dict[tuple[str, int], _Outcome]


def _outcomes(root: IndexReads, changes: Sequence[EntityChange]) -> _Outcomes:
    """The final states of the changed entities that some constraint may concern."""
    guarded = root.schema.guarded
    found: _Outcomes = {}
    for change in changes:
        entity = change.id
        if type(change) is NodeValue:
            if change.key in guarded.keys and not _keeps_key(root, found, change):
                _outcome(found, NODE, entity).values[change.key] = change.value
        elif type(change) is NewNode:
            if guarded.labels:  # a later change may add a label
                labels = dict.fromkeys(change.labels, True)
                found[NODE, entity] = _Outcome(NODE, entity, True, labels, {**change.properties})
        elif type(change) is NewRelationship:
            if change.type in guarded.types:
                types, values = {change.type: True}, {**change.properties}
                found[RELATIONSHIP, entity] = _Outcome(RELATIONSHIP, entity, True, types, values)
        elif type(change) is RelationshipValue:
            if change.key in guarded.relationship_keys:
                _outcome(found, RELATIONSHIP, entity).values[change.key] = change.value
        elif type(change) is LabelAdded or type(change) is LabelRemoved:
            if change.label in guarded.labels:
                _outcome(found, NODE, entity).labels[change.label] = type(change) is LabelAdded
        elif type(change) is NodeDeleted:
            _outcome(found, NODE, entity).deleted = True
        elif guarded.types:
            _outcome(found, RELATIONSHIP, entity).deleted = True
    return found


def _keeps_key(root: IndexReads, found: _Outcomes, change: NodeValue) -> bool:
    """Whether a change writes back the value that a node has, where only uniqueness is asked."""
    if root.schema.has_required or (NODE, change.id) in found:
        return False
    number = root.key_names.ids.get(change.key)
    return number is not None and is_same(root.node_columns[number].value(change.id), change.value)


def _outcome(found: _Outcomes, kind: str, entity: int) -> _Outcome:
    outcome = found.get((kind, entity))
    if outcome is None:
        outcome = found[kind, entity] = _Outcome(kind, entity, False, {}, {})
    return outcome


def _claims(root: IndexReads, entities: _Outcomes) -> Iterator[tuple[Index, Key]]:
    for outcome in entities.values():
        for info in () if outcome.deleted else root.schema.rules_for(outcome.names(root)):
            if outcome.concerns(info) and info.indexed and outcome.is_member(root, info):
                index = root.schema.indexes[info.name]
                key = index.key(outcome.values_of(root, info))
                if complete(key):
                    yield index, key


def _keys_are_free(root: IndexReads, entities: _Outcomes) -> bool:
    """Whether no two entities end with one key in the index of a uniqueness constraint."""
    claimed: set[tuple[Index, Key]] = set()
    for index, key in _claims(root, entities):
        if (index, key) in claimed:
            return False
        claimed.add((index, key))
        # A present holder whose key may change claims the key itself if it keeps it.
        for holder in root.lookup_key(index, key):
            other = entities.get((index.info.entity, holder))
            if other is None or not (other.deleted or other.concerns(index.info)):
                return False
    return True


def _are_complete(root: IndexReads, entities: _Outcomes) -> bool:
    for outcome in entities.values() if root.schema.has_required else ():
        for rule in root.schema.rules_for(outcome.names(root)):
            if rule.kind == UNIQUE or not outcome.is_member(root, rule):
                continue
            absent = [value is None for value in outcome.values_of(root, rule)]
            if not all(absent) if rule.kind == TYPE else any(absent):
                return False
    return True
