"""A few uncommitted changes beside a root that stays as it is.

To write into a root copies every chunk that is touched, and to take a write back needs a fork. An
overlay keeps its changes in dictionaries instead, and answers the reads of ``SingleReads`` as the
root would after them. Each change is also appended to a write set, which is what counts in the end.

An overlay deals with the common cases only. Where a root would refuse a change, or where a read
cannot be answered cheaply, it raises ``NeedsRootError``. Its owner then drops it, and does the same
work on a root. So the errors of the storage are worded in one place.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from heapq import merge
from typing import Any

from rayft.graph.storage.adjacency import Incident
from rayft.graph.storage.catalog import Names
from rayft.graph.storage.index.sort_keys import equality_key
from rayft.graph.storage.schema import NODE, RANGE, RELATIONSHIP, UNIQUE, IndexInfo
from rayft.graph.storage.single.reads import Connector, Expander
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import Counters, WriteSet
from rayft.graph.values import Node, Relationship

__all__ = ["NeedsRootError", "Overlay"]

# A node with more relationships than this is not expanded after one of them has changed.
_REWIRED_DEGREE_MAX = 1_024

Types = tuple[str, ...] | None


class NeedsRootError(Exception):
    """The overlay cannot do this, and must not be used any more."""


class _Entities:
    """What has changed of all nodes, or of all relationships."""

    __slots__ = ("created", "deleted", "values")

    def __init__(self) -> None:
        self.created: dict[int, Any] = {}  # of a relationship: its type, source and target
        self.deleted: set[int] = set()
        self.values: dict[int, dict[str, Any]] = {}  # of every changed entity; None: removed


class Overlay:
    """The graph of ``root`` with changes. Used by one thread at a time.

    ``write_set`` and ``counters`` hold the changes since ``take_changes`` was last called.
    """

    __slots__ = (
        "_allocator",
        "_changed",
        "_entered",
        "_key_names",
        "_label_names",
        "_labels",
        "_nodes",
        "_relationships",
        "_rewired",
        "_root",
        "_type_names",
        "counters",
        "database",
        "write_set",
    )

    def __init__(self, root: Root, allocator: IdAllocator) -> None:
        self._root = root
        self._allocator = allocator
        self.database = root.database
        self.write_set = WriteSet()
        self.counters = Counters()
        self._changed = False
        self._nodes, self._relationships = _Entities(), _Entities()
        self._labels: dict[int, dict[str, bool]] = {}  # by node: added, or removed
        # Nodes that have gained or lost a relationship, each with those that it has gained.
        self._rewired: dict[int, list[int]] = {}
        # By index and key: the entities that have been given that key, whether or not they keep it.
        self._entered: dict[tuple[str, Any], list[int]] = {}
        # The catalog decides the order of labels, keys and types in results.
        self._label_names = root.label_names
        self._type_names = root.type_names
        self._key_names = root.key_names

    def take_changes(self) -> tuple[WriteSet, Counters]:
        """The changes since the last call. Reads go on seeing them."""
        taken = self.write_set, self.counters
        self.write_set, self.counters = WriteSet(), Counters()
        return taken

    def __getattr__(self, name: str) -> Any:
        """Every other read is that of the root, as long as nothing has changed."""
        if self._changed:
            raise NeedsRootError
        return getattr(self._root, name)

    # properties and labels

    def node_reader(self, key: str) -> Callable[[int], Any]:
        return partial(_value, self._nodes, self._root.node_reader(key), key)

    def relationship_reader(self, key: str) -> Callable[[int], Any]:
        return partial(_value, self._relationships, self._root.relationship_reader(key), key)

    def label_test(self, label: str) -> Callable[[int], bool]:
        return partial(self._has_label, self._root.label_test(label), label)

    def _has_label(self, stored: Callable[[int], bool], label: str, node: int) -> bool:
        changed = self._labels.get(node)
        if changed is None:
            return stored(node)
        return node not in self._nodes.deleted and changed.get(label, stored(node))

    def labels_of(self, node: int) -> tuple[str, ...]:
        changed = self._labels.get(node)
        if changed is None:
            return self._root.labels_of(node)
        _refuse_deleted(self._nodes, node)
        stored = () if node in self._nodes.created else self._root.labels_of(node)
        labels = [name for name, has in {**dict.fromkeys(stored, True), **changed}.items() if has]
        return tuple(sorted(labels, key=self._label_names.ids.__getitem__))

    def node_properties(self, node: int) -> dict[str, Any]:
        return self._properties(self._nodes, self._root.node_properties, node)

    def relationship_properties(self, relationship: int) -> dict[str, Any]:
        read = self._root.relationship_properties
        return self._properties(self._relationships, read, relationship)

    def _properties(
        self, entities: _Entities, stored: Callable[[int], dict[str, Any]], owner: int
    ) -> dict[str, Any]:
        changed = entities.values.get(owner)
        if changed is None:
            return stored(owner)
        _refuse_deleted(entities, owner)
        values = changed if owner in entities.created else {**stored(owner), **changed}
        keys = sorted(values, key=self._key_names.ids.__getitem__)
        return {key: values[key] for key in keys if values[key] is not None}

    # whole entities

    def has_node(self, node: int) -> bool:
        nodes = self._nodes
        return node not in nodes.deleted and (node in nodes.created or self._root.has_node(node))

    def has_relationship(self, relationship: int) -> bool:
        changes = self._relationships
        if relationship in changes.deleted:
            return False
        return relationship in changes.created or self._root.has_relationship(relationship)

    def relationship_entry(self, relationship: int) -> tuple[str, int, int]:
        """Type, source and target; also of a relationship that the overlay has deleted."""
        entry = self._relationships.created.get(relationship)
        entry = entry or self._root.relationship_entry(relationship)
        if entry is None:
            raise NeedsRootError
        return entry

    def node(self, node: int) -> Node:
        return Node(node, self.labels_of(node), self.node_properties(node), self.database)

    def relationship(self, relationship: int) -> Relationship:
        properties = self.relationship_properties(relationship)
        type_name, source, target = self.relationship_entry(relationship)
        return Relationship(relationship, type_name, source, target, properties, self.database)

    def each_node(self, label: str | None) -> Iterator[int]:
        has = self.has_node if label is None else self.label_test(label)
        changed = self._labels
        others = (node for node in self._root.each_node(label) if node not in changed)
        return merge(others, sorted(filter(has, changed)))

    # topology

    def expander(self, direction: str, types: Types) -> Expander:
        return partial(self._incident, self._root.expander(direction, types), direction, types)

    def _incident(self, stored: Expander, direction: str, types: Types, node: int) -> Incident:
        if node not in self._rewired:
            return stored(node)
        relationships, neighbours = stored(node)
        if len(relationships) > _REWIRED_DEGREE_MAX:
            raise NeedsRootError
        deleted = self._relationships.deleted
        pairs = [
            pair for pair in zip(relationships, neighbours, strict=True) if pair[0] not in deleted
        ]
        gained = self._gained(node, direction, types)
        if gained:
            pairs = sorted(pairs + gained, key=lambda pair: self._place(node, direction, pair[0]))
        return [pair[0] for pair in pairs], [pair[1] for pair in pairs]

    def _gained(self, node: int, direction: str, types: Types) -> list[tuple[int, int]]:
        """The new relationships of a node, each with the node at its other end."""
        found: list[tuple[int, int]] = []
        for relationship in self._rewired[node]:
            type_name, source, target = self._relationships.created[relationship]
            if types is not None and type_name not in types:
                continue
            if source == node and direction != "in":
                found.append((relationship, target))
            elif target == node and direction != "out":
                found.append((relationship, source))
        return found

    def _place(self, node: int, direction: str, relationship: int) -> tuple[int, bool, int]:
        """The key by which ``Reads.expand`` orders the relationships of a node."""
        type_name, source, _ = self.relationship_entry(relationship)
        return self._type_names.ids[type_name], direction == "both" and source != node, relationship

    def connector(self, direction: str, types: Types) -> Connector:
        return partial(self._between, self._root.connector(direction, types), direction, types)

    def _between(
        self, stored: Connector, direction: str, types: Types, source: int, target: int
    ) -> tuple[list[int], int]:
        found, looked_at = stored(source, target)
        if source in self._rewired and target in self._rewired:
            found = [each for each in found if each not in self._relationships.deleted]
            found += [each for each, end in self._gained(source, direction, types) if end == target]
        return found, looked_at

    def node_degree(self, node: int, direction: str, types: Types) -> int:
        if node in self._rewired:
            return len(self.expander(direction, types)(node)[0])
        return self._root.node_degree(node, direction, types)

    # indexes

    def seeker(
        self, entity: str, label: str, keys: tuple[str, ...]
    ) -> Callable[[tuple[Any, ...]], list[int]]:
        return partial(self._seek, self._root.range_index(entity, label, keys))

    def _seek(self, info: IndexInfo, values: tuple[Any, ...]) -> list[int]:
        found = self._root.index_lookup_one(info, values)
        if not self._changed or (key := equality_key(values)) is None:
            return found
        changed = (self._nodes if info.entity == NODE else self._relationships).values
        entered = self._entered.get((info.name, key))
        return [
            owner
            for owner in (found if entered is None else sorted({*found, *entered}))
            if owner not in changed or equality_key(self._indexed(info, owner)) == key
        ]

    def _indexed(self, info: IndexInfo, owner: int) -> tuple[Any, ...]:
        """The values that an index has of an entity; a null if it is not in the index."""
        if info.entity == NODE:
            member, reader = self.label_test(info.label)(owner), self.node_reader
        else:
            alive = owner not in self._relationships.deleted
            member = alive and self.relationship_entry(owner)[0] == info.label
            reader = self.relationship_reader
        return tuple([reader(key)(owner) for key in info.properties]) if member else (None,)

    def _enter(self, indexes: Iterable[Any], owner: int) -> None:
        """Let lookups find an entity by its present values, which must not be taken."""
        for index in indexes:
            info = index.info
            if info.kind != RANGE and info.kind != UNIQUE:
                continue
            values = self._indexed(info, owner)
            key = equality_key(values)
            if key is None:
                continue
            if index.unique and self._seek(info, values) not in ([], [owner]):
                raise NeedsRootError
            self._entered.setdefault((info.name, key), []).append(owner)

    # writes; they raise what the methods of ``WriteSet`` raise

    def create_node(self, labels: tuple[str, ...], properties: Mapping[str, Any]) -> int:
        node = self._allocator.nodes(1)
        self.write_set.create_node(node, labels, _own_copy(properties))
        self._nodes.created[node] = None
        self._labels[node] = distinct = dict.fromkeys(labels, True)
        self._label_names = _with_names(self._label_names, labels)
        self._note_created(self._nodes, node)
        self.counters.nodes_created += 1
        self.counters.labels_added += len(distinct)
        if properties:
            for label in distinct:
                self._enter(self._root.schema.by_label.get(label, ()), node)
        return node

    def create_relationship(
        self, type_name: str, source: int, target: int, properties: Mapping[str, Any], merged: bool
    ) -> int:
        """``merged`` says that MERGE has looked for the relationship and not found it."""
        _refuse_deleted(self._nodes, source)
        _refuse_deleted(self._nodes, target)
        new = self._allocator.relationships(1)
        values = _own_copy(properties)
        self.write_set.create_relationship(new, type_name, source, target, values, merged)
        self._relationships.created[new] = (type_name, source, target)
        self._type_names = _with_names(self._type_names, (type_name,))
        for end in {source, target}:
            self._rewired.setdefault(end, []).append(new)
        self._note_created(self._relationships, new)
        self.counters.relationships_created += 1
        if properties:
            self._enter(self._root.schema.by_type.get(type_name, ()), new)
        return new

    def _note_created(self, entities: _Entities, owner: int) -> None:
        """Take over the properties of the last step, in the form in which they are stored."""
        self._changed = True
        step: Any = self.write_set.steps[-1]
        entities.values[owner] = values = dict(step.properties)
        if values:
            self._key_names = _with_names(self._key_names, values)
            self.counters.properties_set += sum([value is not None for value in values.values()])

    def set_values(self, of_node: bool, owner: int, values: Mapping[str, Any]) -> None:
        """Set properties of a node or a relationship; None removes one."""
        entities, write_set = self._nodes if of_node else self._relationships, self.write_set
        _refuse_deleted(entities, owner)
        self._changed = True
        self._key_names = _with_names(self._key_names, values)
        changed = entities.values.setdefault(owner, {})
        write = write_set.set_node_value if of_node else write_set.set_relationship_value
        reader = self.node_reader if of_node else self.relationship_reader
        steps: list[Any] = write_set.steps
        concerned = self._root.schema.concerned
        indexes: list[Any] = []
        for key, value in values.items():
            self.counters.properties_set += value is not None or reader(key)(owner) is not None
            write(owner, key, list(value) if type(value) is list else value)
            changed[key] = steps[-1].value
            indexes += concerned(key, NODE if of_node else RELATIONSHIP)
        if indexes:
            self._enter(indexes, owner)

    def set_label(self, node: int, label: str, present: bool) -> None:
        """Add or remove a label."""
        _refuse_deleted(self._nodes, node)
        self._changed = True
        had = self.label_test(label)(node)
        self._nodes.values.setdefault(node, {})
        self._labels.setdefault(node, {})[label] = present
        if not present:
            self.write_set.remove_node_label(node, label)
            self.counters.labels_removed += had
            return
        self.write_set.add_node_label(node, label)
        self._label_names = _with_names(self._label_names, (label,))
        self.counters.labels_added += not had
        self._enter(self._root.schema.by_label.get(label, ()), node)

    def delete_relationship(self, relationship: int) -> None:
        """Delete a relationship that exists."""
        _, source, target = self.relationship_entry(relationship)
        for end in {source, target}:
            gained = self._rewired.setdefault(end, [])
            if relationship in gained:
                gained.remove(relationship)
        self._note_deleted(self._relationships, relationship)
        self.write_set.delete_relationship(relationship)
        self.counters.relationships_deleted += 1

    def delete_node(self, node: int) -> None:
        """Delete a node that exists and has no relationships."""
        if self.node_degree(node, "both", None):
            raise NeedsRootError
        self._labels[node] = {}
        self._note_deleted(self._nodes, node)
        self.write_set.delete_node(node)
        self.counters.nodes_deleted += 1

    def _note_deleted(self, entities: _Entities, owner: int) -> None:
        self._changed = True
        entities.deleted.add(owner)
        entities.values[owner] = {}


def _value(entities: _Entities, stored: Callable[[int], Any], key: str, owner: int) -> Any:
    changed = entities.values.get(owner)
    if changed is None:
        return stored(owner)
    if key in changed:
        return changed[key]
    _refuse_deleted(entities, owner)
    return stored(owner)


def _refuse_deleted(entities: _Entities, owner: int) -> None:
    if owner in entities.deleted:
        raise NeedsRootError


def _with_names(names: Names, mentioned: Iterable[str]) -> Names:
    for name in mentioned:
        if name not in names.ids:
            return names.with_names(mentioned)
    return names


def _own_copy(properties: Mapping[str, Any]) -> dict[str, Any]:
    """Lists are copied, since whoever gave them may change them later."""
    return {key: list(v) if type(v) is list else v for key, v in properties.items()}
