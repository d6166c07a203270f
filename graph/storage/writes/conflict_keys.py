"""Conflict keys: integers that encode a write set's actions on existing entities.

Two concurrent transactions conflict if both change the same node or relationship, if one deletes a
node to which the other attaches a relationship, or if both MERGE a relationship at the same
existing nodes. Creating relationships at the same node is no conflict. Nor is a MERGE to a node
that CREATE has just made, since no other transaction could have matched it. Blind writes
(``SetNodeProperty.blind``) have no keys.

Two transactions *cross* if one changes a node to which the other attaches a relationship. That is
no conflict, but each may have decided by what the other has changed.

Each such action is encoded as a key, with its kind in the high bits and an id in the low ones. Two
write sets conflict if one has the ``opposite`` of a key of the other.

The *unique keys* of a write set are numbers of the same form: hashes of the values that it gives to
entities under uniqueness constraints. They only determine which transaction to wait for; the
constraint check decides whether there is a violation.

For example, ``SET n.x = 1`` on node 7 has the key ``_NODE | 7``. Creating a relationship at node 7
has ``_ATTACHED | 7``. Deleting node 7 has ``_NODE | 7`` and ``_DELETED | 7``, and so conflicts with
both.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Any

import numpy as np

from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.entity_changes import (
    EntityChange,
    LabelAdded,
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
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
    ids_in,
    is_blind_step,
)
from rayft.graph.storage.writes.constraints import claimed_keys
from rayft.graph.values.vector import IntArray

# A set, or a sorted array if there are more than ``SET_KEYS_MAX`` keys. Building a set of a million
# keys would hold the interpreter lock throughout, and block all other threads.
ConflictKeys = set[int] | IntArray
SET_KEYS_MAX = 1_000
# Unique keys are not computed for a write set with more rows than this. For a bulk load, computing
# them would cost more than is saved by waiting for conflicting transactions.
UNIQUE_ROWS_MAX = 50_000

ID_BITS = 56
# An ``_ATTACHED`` key conflicts with the ``_DELETED`` key of the same node, and vice versa. A key
# of any other kind conflicts with an equal key.
_NODE, _RELATIONSHIP, _MERGED_AT, _MERGED_BETWEEN, _ATTACHED, _DELETED = (
    kind << ID_BITS for kind in range(6)
)
_UNIQUE = 8 << ID_BITS  # also conflicts with an equal key
_GUARD = 9 << ID_BITS  # likewise; no write set has such a key
_ID_MASK = (1 << ID_BITS) - 1
_MIXER = 0x9E3779B97F4A7C15


def opposite[Keys: (int, IntArray)](key: Keys) -> Keys:
    """Return the key that conflicts with ``key``. Also works on an array of keys."""
    # ``_ATTACHED`` is kind 4 and ``_DELETED`` is kind 5, and no other kind has the bit of value 4.
    # So this swaps these two kinds, and leaves all others as they are.
    return key ^ ((key & _ATTACHED) >> 2)


def opposites(keys: set[int]) -> set[int]:
    """Return the keys that conflict with any of ``keys``."""
    return {key ^ ((key & _ATTACHED) >> 2) for key in keys}


def crossing(keys: set[int], changes_only: bool) -> set[int]:
    """Return the keys of the writes that cross ``keys``, or just their changes of nodes."""
    kinds = (_NODE,) if changes_only else (_NODE, _ATTACHED)
    # ``_NODE`` is 0, so the XOR swaps ``_NODE`` and ``_ATTACHED``.
    return {key ^ _ATTACHED for key in keys if key & ~_ID_MASK in kinds}


def conflict_keys(write_set: WriteSet) -> ConflictKeys:
    """Compute the conflict keys of a write set."""
    changes = write_set.entity_changes
    if changes is not None and 2 * len(changes) <= SET_KEYS_MAX:
        return _keys_of_changes(changes, write_set.merged)
    keys = _keys_of_columns(write_set)
    return keys if len(keys) > SET_KEYS_MAX else set(keys.tolist())


def merged_at[Keys: (int, IntArray)](nodes: Keys) -> Keys:
    """Return the conflict keys of a MERGE that links the existing ``nodes`` to new nodes.

    The new nodes are ones that MERGE has created. ``nodes`` is one id or an array of ids.
    """
    return nodes | _MERGED_AT


def guard_key(number: int) -> int:
    """Return a key that stands for no entity, and only serves to make a writer wait."""
    return _GUARD | number


def nodes_among(keys: Iterable[int]) -> set[int]:
    """Extract from conflict keys the nodes that were changed or given a relationship."""
    return {key & _ID_MASK for key in keys if key & ~_ID_MASK in (_NODE, _ATTACHED)}


def unique_keys(before: IndexReads, write_set: WriteSet) -> ConflictKeys:
    """Hash the values that a write set claims under uniqueness constraints.

    The hashes are valid only within this process.
    """
    if not before.schema.constraints or write_set.rows > UNIQUE_ROWS_MAX:
        return set()
    return hashed(claimed_keys(before, write_set.steps))


def hashed(claims: Iterable[tuple[str, Collection[bytes]]]) -> ConflictKeys:
    """Hash pairs of (constraint name, index keys) into conflict keys for unique values."""
    keys: set[int] = set()
    parts = []
    for name, claimed in claims:
        salt = hash(name)
        if len(claimed) <= SET_KEYS_MAX:
            keys.update([_UNIQUE | (salt ^ hash(key)) & _ID_MASK for key in claimed])
        else:
            hashes = np.fromiter(map(hash, claimed), np.int64, len(claimed))
            parts.append(_UNIQUE | (salt ^ hashes) & _ID_MASK)
    if not parts and len(keys) <= SET_KEYS_MAX:
        return keys
    many = distinct(np.concatenate([np.fromiter(keys, np.int64, len(keys)), *parts]))
    return many if len(many) > SET_KEYS_MAX else set(many.tolist())


def rekeying_steps(schema: Schema, steps: Sequence[Any]) -> list[Any]:
    """Return the steps that may change an existing entity's key under a uniqueness constraint."""
    labels, keys, _, relationship_keys = schema.guarded_unique
    found = []
    for step in steps:
        kind = type(step)
        if kind is NodeValue or kind is SetNodeProperty:
            is_guarded = step.key in keys
        elif kind is RelationshipValue or kind is SetRelationshipProperty:
            is_guarded = step.key in relationship_keys
        else:
            is_guarded = (kind is LabelAdded or kind is AddLabel) and step.label in labels
        if is_guarded:
            found.append(step)
    return found


def _keys_of_changes(changes: Sequence[EntityChange], merged: Sequence[Any]) -> set[int]:
    """Compute the keys of single-entity changes. ``merged`` has those that MERGE made."""
    keys: set[int] = set()
    new_nodes: set[int] = set()
    new_relationships: set[int] = set()
    for change in changes:
        if type(change) is NewNode:
            new_nodes.add(change.id)
        elif type(change) is NewRelationship:
            new_relationships.add(change.id)
            for end in (change.source, change.target):
                if end not in new_nodes:
                    keys.add(_ATTACHED | end)
        elif type(change) is RelationshipValue or type(change) is RelationshipDeleted:
            if change.id not in new_relationships:
                keys.add(_RELATIONSHIP | change.id)
        elif change.id not in new_nodes:
            keys.add(_NODE | change.id)
            if type(change) is NodeDeleted:
                keys.add(_DELETED | change.id)
    # A merged relationship between two existing nodes has a hash of that unordered pair as its key.
    # One between an existing node and a merged new node has the existing node.
    merged_nodes: set[int] = set()
    for change in merged:
        if type(change) is NewNode:
            merged_nodes.add(change.id)
            continue
        existing_ends = [end for end in (change.source, change.target) if end not in new_nodes]
        if len(existing_ends) == 2:
            keys.add(
                _MERGED_BETWEEN | (min(existing_ends) * _MIXER ^ max(existing_ends)) & _ID_MASK
            )
        elif existing_ends and not merged_nodes.isdisjoint((change.source, change.target)):
            keys.add(_MERGED_AT | existing_ends[0])
    return keys


def _keys_of_columns(write_set: WriteSet) -> IntArray:
    """Compute the keys of any write set with NumPy, as a sorted array."""
    touched = WriteSet([step for step in write_set.steps if not is_blind_step(step)]).footprint()
    parts = [
        _NODE | touched.nodes,
        _RELATIONSHIP | touched.relationships,
        *([_merged_keys(write_set)] if write_set.merged else []),
        _ATTACHED | touched.attached,
        _DELETED | touched.deleted,
    ]
    return np.concatenate(parts)


def _merged_keys(write_set: WriteSet) -> IntArray:
    """Compute the keys of the relationships that MERGE created, as ``_keys_of_changes`` does."""
    merged = write_set.merged
    links = (CreateRelationships, NewRelationship)
    sources = ids_in(merged, links, "source")
    targets = ids_in(merged, links, "target")
    if not len(sources):
        return sources
    created = distinct(ids_in(write_set.steps, (CreateNodes, NewNode)))
    merged_nodes = distinct(ids_in(merged, (CreateNodes, NewNode)))
    old_sources = ~among(sources, created)
    old_targets = ~among(targets, created)
    both = old_sources & old_targets
    low = np.minimum(sources, targets)[both].astype(np.uint64)
    high = np.maximum(sources, targets)[both].astype(np.uint64)
    pairs = (low * np.uint64(_MIXER) ^ high) & np.uint64(_ID_MASK)
    keys = [
        _MERGED_BETWEEN | pairs.astype(np.int64),
        _MERGED_AT | sources[old_sources & among(targets, merged_nodes)],
        _MERGED_AT | targets[old_targets & among(sources, merged_nodes)],
    ]
    return distinct(np.concatenate(keys))
