"""Captures the before-images of what a transaction touches, for the change log.

``captured`` is called with the graph before the transaction. It gives the nodes and relationships
that the transaction touches as a write set that would create them, in columns like any other. So a
reader makes a small graph of them, applies the transaction, and compares (``change_events.py``).

The entities of a small transaction are read one by one. Both ways list the entities, labels and
keys in the same order, on which the order of the labels and properties in the events depends.

A *before-image* is an entity as it was before the transaction. The *ends* are the nodes of touched
relationships that are not changed themselves. *Keys* are the properties of key constraints, which
an event shows to identify an entity. In the mode FULL, an image has all properties. In the mode
DIFF, that of an updated entity has only its keys and the written properties.

For example, for ``SET n.age = 31`` in the mode DIFF, the capture creates the node ``n`` with its
labels, its old ``age``, and its keys.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import repeat
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.distinct import among, disjoint, distinct, without
from rayft.graph.storage.base.value_codec import encode_value, read_value
from rayft.graph.storage.base.zone_codec import ZoneRules, old_zone_names, reading_by
from rayft.graph.storage.capture.touched import CREATE, DELETE, UPDATE, Touched
from rayft.graph.storage.cdc.change_log import FULL
from rayft.graph.storage.entity_changes import (
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.schema import KEY, NODE, RELATIONSHIP, Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    RemoveLabel,
    Step,
    WriteSet,
)
from rayft.graph.storage.write_set_codec import decode, encode, encoded_pieces
from rayft.graph.storage.writes.conflict_keys import rekeying_steps
from rayft.graph.values.vector import IntArray, Vector

# (node or relationship, label or type, properties) of a key constraint.
KeyRule = tuple[str, str, tuple[str, ...]]
_LABEL_STEPS = frozenset((AddLabel, RemoveLabel, LabelAdded, LabelRemoved))
_RELATIONSHIP_CHANGES = frozenset((NewRelationship, RelationshipValue, RelationshipDeleted))
# Up to this many changes of single entities, the before-images are read without arrays.
_FEW_CHANGES = 64  # tuning only; tests vary it from 0 to 4


@dataclass(frozen=True, slots=True)
class Before:
    """A decoded ``capture`` of a write set: the state before its transaction.

    ``metadata`` is the transaction's, ``keys`` has the key constraints that the touched entities
    had then, and ``graph`` creates those entities as they were.
    """

    metadata: list[Any]
    keys: tuple[KeyRule, ...]
    graph: WriteSet


class Extent(NamedTuple):
    """The existing entities of which a write set's capture has images, as ascending ids."""

    nodes: IntArray  # changed or deleted
    relationships: IntArray  # changed or deleted
    ends: IntArray  # the other nodes of touched relationships, of which only labels and keys count

    @staticmethod
    def of(root: Root, write_set: WriteSet) -> Extent:
        footprint = write_set.footprint()
        nodes = footprint.nodes[root.nodes_alive(footprint.nodes)]
        relationships = footprint.relationships[root.relationships_alive(footprint.relationships)]
        ends = np.concatenate([footprint.attached, *root.relationship_ends(relationships)])
        ends = without(distinct(ends), nodes)
        return Extent(nodes, relationships, ends[root.nodes_alive(ends)])

    def is_changed_by(self, other: WriteSet, schema: Schema) -> bool:
        """Whether the capture may differ if ``other`` is applied before the captured write set."""
        if other.has_schema or other.log_settings:
            return True
        footprint = other.footprint()
        ends = footprint.nodes if changes_ends(schema, other.steps) else footprint.deleted
        return not (
            disjoint(self.nodes, footprint.nodes)
            and disjoint(self.relationships, footprint.relationships)
            and disjoint(self.ends, ends)
        )


def changes_ends(schema: Schema, steps: Sequence[Step]) -> bool:
    """Whether steps may change what an event shows of a relationship's nodes: labels and keys."""
    if not _LABEL_STEPS.isdisjoint(map(type, steps)):
        return True
    if not schema.key_constraint_count:
        return False
    keys = {step.key for step in rekeying_steps(schema, steps)}
    rules = schema.constraints.values() if keys else ()
    return any(rule.kind == KEY and keys.intersection(rule.properties) for rule in rules)


def shows_ends(changes: Sequence[Step]) -> bool:
    """Whether some changes of single entities have events that show a relationship's nodes."""
    return not _RELATIONSHIP_CHANGES.isdisjoint(map(type, changes))


def captured(root: Root, write_set: WriteSet, metadata: list[Any]) -> bytes:
    """Encode the before-images for a write set that is about to be applied to ``root``.

    ``metadata`` is a list of property values, of which one may be a list.
    """
    is_few = len(write_set.steps) <= _FEW_CHANGES and write_set.entity_changes is not None
    images = (_SingleImages if is_few else _ColumnImages)(root, write_set)
    schema = root.schema
    constraints = schema.rules_for(images.names()) if schema.key_constraint_count else ()
    rules = [(info.entity, info.label, info.properties) for info in constraints if info.kind == KEY]
    return _encode_capture(
        metadata, rules, WriteSet() if write_set.has_schema else images.before(rules)
    )


def restated_change(record: bytes, rules: ZoneRules) -> bytes:
    """Add the offsets that a change log's transaction lacks, by ``rules`` or the installed ones."""
    if not old_zone_names(record):
        return record
    with reading_by(rules):
        write_set = decode(record)
        before = read_capture(write_set.capture)
        capture = _encode_capture(before.metadata, before.keys, before.graph)
        return encode(replace(write_set, capture=capture))


def _encode_capture(metadata: list[Any], rules: Sequence[KeyRule], graph: WriteSet) -> bytes:
    return b"".join([encode_value(metadata), _encoded_rules(tuple(rules)), *encoded_pieces(graph)])


@lru_cache(maxsize=256)
def _encoded_rules(rules: tuple[KeyRule, ...]) -> bytes:
    flat = [[entity, label, *names] for entity, label, names in rules]
    return b"".join(map(encode_value, [[len(flat)], *flat]))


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


class _Images[Ids: (IntArray, list[int])](ABC):
    """Reads the touched entities as they are before a transaction. Ids are in ascending order."""

    # The members of ``Extent``.
    _nodes: Ids
    _relationships: Ids
    _ends: Ids

    def __init__(self, root: Root, write_set: WriteSet) -> None:
        self._root = root
        self._touched = Touched(write_set.steps)

    def names(self) -> Iterator[tuple[str, str]]:
        """Yield (entity kind, name) for each label or type that the events may show."""
        touched = self._touched
        for step in touched.steps((NODE, CREATE)):
            yield from zip(repeat(NODE), step.labels)
        for step in touched.steps((RELATIONSHIP, CREATE)):
            yield RELATIONSHIP, step.type
        for step in touched.steps((NODE, UPDATE)):
            if isinstance(step, AddLabel | LabelAdded):
                yield NODE, step.label
        yield from zip(repeat(RELATIONSHIP), self._names_of(RELATIONSHIP, self._relationships))
        for ids in (self._nodes, self._ends):
            yield from zip(repeat(NODE), self._names_of(NODE, ids))

    def before(self, rules: Sequence[KeyRule]) -> WriteSet:
        """A write set that creates the entities. In DIFF mode, it omits what no event shows."""
        keys: dict[str, set[str]] = {NODE: set(), RELATIONSHIP: set()}
        for entity, _, names in rules:
            keys[entity].update(names)
        image_steps = self._changed(NODE, self._nodes, keys[NODE])
        if len(self._ends):
            image_steps += self._image_steps(NODE, self._ends, keys[NODE])
        if len(self._relationships):
            image_steps += self._changed(RELATIONSHIP, self._relationships, keys[RELATIONSHIP])
        return WriteSet(image_steps)

    def _changed(self, entity: str, ids: Ids, keys: set[str]) -> list[Step]:
        """Return the steps that create the images of changed or deleted entities."""
        if self._root.changes.mode == FULL or not len(ids):
            return self._image_steps(entity, ids, None)
        deleted, updated = self._split_deleted(entity, ids)
        shown = keys | self._touched.keys(entity)
        return self._image_steps(entity, deleted, None) + self._image_steps(entity, updated, shown)

    def _image_steps(self, entity: str, ids: Ids, keys: set[str] | None) -> list[Step]:
        """Steps that create entities with the properties ``keys``; None stands for all."""
        if not len(ids):
            return []
        create = self._create_nodes if entity == NODE else self._create_relationships
        return list(create(ids, keys))

    @abstractmethod
    def _names_of(self, entity: str, ids: Ids) -> Iterable[str]: ...

    @abstractmethod
    def _split_deleted(self, entity: str, ids: Ids) -> tuple[Ids, Ids]: ...

    @abstractmethod
    def _create_nodes(self, ids: Ids, keys: set[str] | None) -> Iterator[Step]: ...

    @abstractmethod
    def _create_relationships(self, ids: Ids, keys: set[str] | None) -> Iterator[Step]: ...


class _ColumnImages(_Images[IntArray]):
    """Reads the before-images in columns, for any write set."""

    def __init__(self, root: Root, write_set: WriteSet) -> None:
        super().__init__(root, write_set)
        self._nodes, self._relationships, self._ends = Extent.of(root, write_set)

    def _names_of(self, entity: str, ids: IntArray) -> Iterable[str]:
        return self._root.names_of(entity, ids)

    def _split_deleted(self, entity: str, ids: IntArray) -> tuple[IntArray, IntArray]:
        is_deleted = among(ids, distinct(self._touched.ids((entity, DELETE))))
        return ids[is_deleted], ids[~is_deleted]

    def _create_nodes(self, ids: IntArray, keys: set[str] | None) -> Iterator[Step]:
        numbers, sets = self._root.label_sets(ids)
        for number, labels in enumerate(sets):
            group = ids[numbers == number]
            yield CreateNodes(group, labels, self._columns(keys, group, of_nodes=True))

    def _create_relationships(self, ids: IntArray, keys: set[str] | None) -> Iterator[Step]:
        types = self._root.relationship_types(ids)
        for number in distinct(types).tolist():
            group = ids[types == number]
            columns = self._columns(keys, group, of_nodes=False)
            ends = self._root.relationship_ends(group)
            yield CreateRelationships(group, self._root.type_name(number), *ends, columns)

    def _columns(
        self, names: set[str] | None, ids: IntArray, *, of_nodes: bool
    ) -> dict[str, Vector]:
        """Read the properties ``names`` (None: all) of ``ids``, omitting all-null columns."""
        root = self._root
        columns = {}
        read = root.node_property if of_nodes else root.relationship_property
        held = (key for key, _ in root.keys_held(ids, of_nodes=of_nodes))
        for name in held if names is None else sorted(names):
            column = read(ids, name)
            if not column.null_mask().all():
                columns[name] = column
        return columns


class _SingleImages(_Images[list[int]]):
    """Reads the before-images one by one, for a few single-entity changes."""

    def __init__(self, root: Root, write_set: WriteSet) -> None:
        super().__init__(root, write_set)
        nodes: set[int] = set()
        ends: set[int] = set()
        self._entries: dict[int, tuple[str, int, int]] = {}
        for step in write_set.entity_changes or ():
            if type(step) is NewRelationship:
                ends.update((step.source, step.target))
            elif type(step) not in _RELATIONSHIP_CHANGES:
                nodes.add(step.id)
            elif (entry := root.relationship_entry(step.id)) is not None:
                self._entries[step.id] = entry
                ends.update(entry[1:])
        self._nodes = sorted(filter(root.has_node, nodes))
        self._relationships = sorted(self._entries)
        self._ends = sorted(filter(root.has_node, ends - nodes))

    def _names_of(self, entity: str, ids: list[int]) -> Iterable[str]:
        if entity == NODE:
            return [label for id in ids for label in self._root.labels_of(id)]
        return [self._entries[id][0] for id in ids]

    def _split_deleted(self, entity: str, ids: list[int]) -> tuple[list[int], list[int]]:
        deleted = set(self._touched.id_list((entity, DELETE)))
        return [id for id in ids if id in deleted], [id for id in ids if id not in deleted]

    def _create_nodes(self, ids: list[int], keys: set[str] | None) -> Iterator[Step]:
        groups: dict[tuple[str, ...], list[int]] = {}
        for id in ids:
            groups.setdefault(self._root.labels_of(id), []).append(id)
        # Where an event can show the order of labels or keys, use the order of ``_ColumnImages``.
        is_ordered = len(groups) > 1 and (keys != set() or self._may_show_several_labels(groups))
        for labels in self._root.label_sets(np.array(ids, np.int64))[1] if is_ordered else groups:
            group = groups[labels]
            for id, values in zip(group, self._values(keys, group, of_nodes=True), strict=True):
                yield NewNode(id, labels, values)

    def _may_show_several_labels(self, label_sets: Iterable[tuple[str, ...]]) -> bool:
        """Whether an event may list two of these labels, so that their order matters."""
        created = [step.labels for step in self._touched.steps((NODE, CREATE))]
        return bool(self._touched.labels()) or max(map(len, [*label_sets, *created])) > 1

    def _create_relationships(self, ids: list[int], keys: set[str] | None) -> Iterator[Step]:
        groups: dict[str, list[int]] = {}
        for id in ids:
            groups.setdefault(self._entries[id][0], []).append(id)
        for type in sorted(groups, key=self._root.type_names.ids.__getitem__):
            group = groups[type]
            for id, values in zip(group, self._values(keys, group, of_nodes=False), strict=True):
                yield NewRelationship(id, *self._entries[id], values)

    def _values(
        self, names: set[str] | None, ids: list[int], *, of_nodes: bool
    ) -> list[dict[str, Any]]:
        """Read the properties ``names`` (None: all). The first entity names the keys of all."""
        root = self._root
        if names is None:
            rows = [*map(root.node_properties if of_nodes else root.relationship_properties, ids)]
        else:
            reader = root.node_reader if of_nodes else root.relationship_reader
            readers = [(name, reader(name)) for name in sorted(names)]
            rows = [
                {name: value for name, read in readers if (value := read(id)) is not None}
                for id in ids
            ]
        # Give the first entity every key, with None if it lacks one. The keys then enter the
        # reader's catalog in the same order as from columns.
        if len(rows) > 1:
            order = root.key_names.ids.__getitem__ if names is None else None
            rows[0] = {key: rows[0].get(key) for key in sorted(set().union(*rows), key=order)}
        return rows
