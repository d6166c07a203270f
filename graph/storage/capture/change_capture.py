"""Captures the before-images of what a transaction touches, for the change log.

``captured`` is called with the graph before the transaction. It gives the nodes and relationships
that the transaction touches as a write set that would create them, in columns like any other. So a
reader makes a small graph of them, applies the transaction to it, and compares (``changes_of``).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from typing import Any

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.distinct import among, distinct, without
from rayft.graph.storage.base.value_codec import encode_value, read_value
from rayft.graph.storage.cdc.change_log import FULL
from rayft.graph.storage.schema import KEY, NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values.vector import IntArray, Vector

__all__ = ["Before", "captured", "read_capture", "restated_capture"]

# (node or relationship, label or type, properties) of a key constraint.
KeyRule = tuple[str, str, tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class Before:
    """A decoded ``capture`` of a write set: the state before its transaction.

    ``metadata`` is the transaction's, ``keys`` has the key constraints that the touched entities
    had then, and ``graph`` creates those entities as they were.
    """

    metadata: list[Any]
    keys: tuple[KeyRule, ...]
    graph: WriteSet


def captured(root: Root, write_set: WriteSet, metadata: list[Any]) -> bytes:
    """Encode the before-images for a write set that is about to be applied to ``root``.

    ``metadata`` is a list of property values, of which one may be a list.
    """
    schema = root.schema
    rules = [
        (info.entity, info.label, info.properties)
        for info in (schema.rules_for(_names_in(root, write_set)) if schema.has_required else ())
        if info.kind == KEY
    ]
    graph = _Capturing(root, write_set, rules).before() if not write_set.has_schema else WriteSet()
    return _encoded(metadata, rules, graph)


def restated_capture(data: bytes) -> bytes:
    """Decode a write set's ``capture``, and encode it as this release does."""
    before = read_capture(data)
    return _encoded(before.metadata, before.keys, before.graph)


def _encoded(metadata: list[Any], rules: Sequence[KeyRule], graph: WriteSet) -> bytes:
    flat = [[entity, label, *names] for entity, label, names in rules]
    rules_data = b"".join(map(encode_value, flat))
    return encode_value(metadata) + encode_value([len(flat)]) + rules_data + encode(graph)


def _names_in(root: Root, write_set: WriteSet) -> Iterator[tuple[str, str]]:
    """Yield (entity kind, name) for each label or type that a write set's events may show."""
    nodes, relationships = [np.empty(0, np.int64)], [np.empty(0, np.int64)]
    for op in write_set.operations:
        if isinstance(op, CreateNodes):
            yield from zip(repeat(NODE), op.labels)
        elif isinstance(op, CreateRelationships):
            yield RELATIONSHIP, op.type
            nodes += op.sources, op.targets
        elif isinstance(op, AddLabel):
            yield NODE, op.label
            nodes.append(op.ids)
        elif isinstance(op, SetNodeProperty | RemoveLabel | DeleteNodes):
            nodes.append(op.ids)
        elif isinstance(op, SetRelationshipProperty | DeleteRelationships):
            relationships.append(op.ids)
    ids = np.concatenate(relationships)
    ids = ids[root.relationships_alive(ids)]
    yield from zip(repeat(RELATIONSHIP), root.names_of(RELATIONSHIP, ids))
    ids = distinct(np.concatenate([*nodes, *root.relationship_ends(ids)]))
    yield from zip(repeat(NODE), root.names_of(NODE, ids))


def read_capture(data: bytes) -> Before:
    """Decode a write set's ``capture``. Raises ``CorruptionError``."""
    try:
        metadata, position = read_value(data, 0)
        (count,), position = read_value(data, position)
        rules: list[KeyRule] = []
        for _ in range(count):
            (entity, label, *names), position = read_value(data, position)
            rules.append((entity, label, tuple(names)))
    except (ValueError, IndexError, TypeError) as error:
        raise CorruptionError(f"a captured change is damaged: {error}") from error
    return Before(metadata, tuple(rules), decode(data[position:]))


class _Capturing:
    def __init__(self, root: Root, write_set: WriteSet, rules: Sequence[KeyRule]) -> None:
        self._root = root
        self._operations = write_set.operations
        self._footprint = write_set.footprint()
        self._keys = {name for entity, _, names in rules if entity == NODE for name in names}
        self._relationship_keys = {n for e, _, names in rules if e != NODE for n in names}
        self._found = WriteSet()

    def before(self) -> WriteSet:
        """A write set that creates the touched entities as they are before the transaction."""
        root, footprint = self._root, self._footprint
        everything = root.changes.mode == FULL
        relationships = footprint.relationships[root.relationships_alive(footprint.relationships)]
        nodes = footprint.nodes[root.nodes_alive(footprint.nodes)]
        ends = distinct(
            np.concatenate([footprint.attached, *root.relationship_ends(relationships)])
        )
        ends = without(ends, nodes) if len(nodes) else ends
        gone = distinct(self._ids(DeleteNodes))
        whole = nodes if everything else nodes[among(nodes, gone)]
        self._nodes(whole, None)
        if not everything:
            set_here = {op.key for op in self._operations if isinstance(op, SetNodeProperty)}
            self._nodes(without(nodes, whole), set_here | self._keys)
        self._nodes(ends[root.nodes_alive(ends)], self._keys)
        gone = distinct(self._ids(DeleteRelationships))
        whole = relationships if everything else relationships[among(relationships, gone)]
        self._relationships(whole, None)
        if not everything:
            changed = {op.key for op in self._operations if isinstance(op, SetRelationshipProperty)}
            self._relationships(without(relationships, whole), changed | self._relationship_keys)
        return self._found

    def _ids(self, kind: type[DeleteNodes] | type[DeleteRelationships]) -> IntArray:
        found = [op.ids for op in self._operations if isinstance(op, kind)]
        return np.concatenate(found) if found else np.empty(0, dtype=np.int64)

    def _nodes(self, ids: IntArray, names: set[str] | None) -> None:
        if not len(ids):
            return
        numbers, sets = self._root.label_sets(ids)
        for number, labels in enumerate(sets):
            group = ids[numbers == number]
            columns = self._columns(names, group, of_nodes=True)
            self._found.steps.append(CreateNodes(group, labels, columns))

    def _relationships(self, ids: IntArray, names: set[str] | None) -> None:
        if not len(ids):
            return
        types = self._root.relationship_types(ids)
        for number in distinct(types).tolist():
            group = ids[types == number]
            columns = self._columns(names, group, of_nodes=False)
            ends = self._root.relationship_ends(group)
            kind = self._root.type_name(number)
            self._found.steps.append(CreateRelationships(group, kind, *ends, columns))

    def _columns(
        self, names: set[str] | None, ids: IntArray, *, of_nodes: bool
    ) -> dict[str, Vector]:
        """Read the properties ``names`` (None: all) of ``ids``, omitting all-null columns."""
        root, found = self._root, {}
        read = root.node_property if of_nodes else root.relationship_property
        held = (key for key, _ in root.keys_held(ids, of_nodes=of_nodes))
        for name in held if names is None else sorted(names):
            column = read(ids, name)
            if not column.null_mask().all():
                found[name] = column
        return found
