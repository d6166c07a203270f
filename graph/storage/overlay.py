"""An overlay: the uncommitted changes of generated code, on top of an unchanged root.

Writing to a root copies every chunk that is touched, and rollback needs a fork. An overlay keeps
its changes in dictionaries instead, and answers the reads of ``SingleReads`` as if they were
applied. It passes any other read on to the root, until its first change. Each change is also
appended to a write set, which is the authoritative record. Its owner is a transaction, or one piece
of the rows of a large write (``cypher/codegen/pieces.py``).

An overlay deals with the common cases only. Where a root would refuse a change, or where a read
cannot be answered cheaply, it raises ``NeedsRootError``. Its owner then drops it, and does the same
work on a root. So the errors of the storage are raised in one place. Only the overlay of a piece
accepts a duplicate of a unique key, since its statement checks those when the clause ends.

A *root* is one version of the graph, and *generated code* is the Python function that runs a small
statement. In the code, ``owner`` is the id of a node or relationship, and ``stored`` is what the
root has, or a function that reads it. A node is *rewired* if it has gained or lost a relationship.

For example, ``SET n.age = 31`` calls ``set_values(True, n, {"age": 31})``. That records the value
in ``_nodes.values[n]``, where later reads of the same transaction find it, and appends a step to
``write_set``, which the commit applies to the real graph.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from heapq import merge
from itertools import chain
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from rayft.graph.storage.adjacency import Incident
from rayft.graph.storage.base.keys import Key, key_of
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.base.nested_values import values_at
from rayft.graph.storage.entity_changes import is_same
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.sort_keys import equality_key
from rayft.graph.storage.reading.single import Connector, Expander
from rayft.graph.storage.schema import NODE, RELATIONSHIP, IndexInfo
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import Counters, WriteSet, checked_values
from rayft.graph.values import Node, Relationship
from rayft.graph.values.vector import CHUNK_ROWS

# Above this degree, expanding a node whose relationships have changed raises ``NeedsRootError``.
_REWIRED_DEGREE_MAX = 1_024  # tuning only; tests vary it from 0 to 4
# The maximum number of results of index lookups that an overlay remembers.
_ROOT_LOOKUPS_MAX = 4_096  # tuning only; tests vary it from 1 to 4
_NO_LABELS: Mapping[str, bool] = {}
_NO_VALUES: Mapping[str, Any] = {}

Types = tuple[str, ...] | None
# Whether an entity is a node, its id, and the keys that were set; None for a new relationship.
_Journal = list[tuple[bool, int, Iterable[str] | None]]


class NeedsRootError(Exception):
    """An overlay cannot perform an operation, and must be replaced by a real root."""


class _EntityOverlay(Struct):
    """An overlay's changes to nodes, or to relationships."""

    created: dict[int, Any] = {}  # id -> (type, source, target), or None for a node
    deleted: set[int] = set()
    # Entities whose creation step is still in ``write_set`` and can be amended.
    fresh: set[int] = set()
    # The changed properties of every changed entity. None marks a removed property.
    values: dict[int, dict[str, Any]] = {}


class Overlay:
    """A view of ``root`` with uncommitted changes on top. Used by one thread at a time.

    ``write_set`` and ``counters`` hold the changes since ``take_changes`` was last called.
    """

    __slots__ = (
        "_allocator",
        "_allows_duplicates",
        "_changed",
        "_deleted_relationships_at",
        "_journals",
        "_key_names",
        "_label_names",
        "_labels",
        "_may_have_lost_key",
        "_new_index_entries",
        "_new_relationships_at",
        "_nodes",
        "_nodes_given_label",
        "_pending_index_entries",
        "_relationships",
        "_root",
        "_root_lookups",
        "_type_names",
        "_unindexed_keys",
        "_value_tables",
        "counters",
        "database",
        "write_set",
    )

    def __init__(
        self,
        root: Root,
        allocator: IdAllocator,
        allows_nested: bool = False,
        *,
        allows_duplicates: bool = False,
    ) -> None:
        """With ``allows_duplicates``, whoever applies the changes must check unique keys."""
        self._allows_duplicates = allows_duplicates
        self._journals: tuple[_Journal, ...] = ()
        self._root = root
        self._allocator = allocator
        self.database = root.database
        self.write_set = WriteSet([], [], allows_nested=allows_nested)
        self.counters = Counters()
        self._changed = False
        self._nodes = _EntityOverlay()
        self._relationships = _EntityOverlay()
        # Maps a node, then a label, to True if the label was added and False if it was removed.
        self._labels: dict[int, dict[str, bool]] = {}
        # Maps a label to the nodes that were given it. A node stays listed even if it loses it.
        self._nodes_given_label: dict[str, set[int]] = {}
        # Maps each node that has gained or lost a relationship to its new ones, by their type.
        self._new_relationships_at: dict[int, dict[str, list[int]]] = {}
        # Node -> its stored relationships that were deleted.
        self._deleted_relationships_at: dict[int, list[int]] = {}
        # Maps an index name, then a key, to the entities that the overlay has given that key. An
        # entity stays listed even if its key changes again.
        self._new_index_entries: dict[str, dict[bytes | None, list[int]]] = {}
        # For each unchecked index, the changed entities that its next lookup must add to
        # ``_new_index_entries``.
        self._pending_index_entries: dict[str, list[int]] = {}
        # The nodes and relationships that may have lost a key under which they are indexed.
        self._may_have_lost_key: set[int] = set()
        # Recent lookups in the root's unique indexes, by the name of the index and the key.
        self._root_lookups: dict[tuple[str, bytes], list[int]] = {}
        # Maps a label and property keys, and then their values, to nodes that may have them.
        self._value_tables: dict[tuple[str | None, tuple[str, ...]], dict[Key, list[int]]] = {}
        # Property keys that were found to be in the root's catalog, and in no index.
        self._unindexed_keys: set[str] = set()
        # The catalog decides the order of labels, keys and types in results.
        self._label_names = root.label_names
        self._type_names = root.type_names
        self._key_names = root.key_names

    def take_changes(self) -> tuple[WriteSet, Counters]:
        """Return and reset the write set and the counters. Reads continue to see the changes."""
        taken = self.write_set, self.counters
        self.write_set = WriteSet([], [], allows_nested=self.write_set.allows_nested)
        self.counters = Counters()
        self._root_lookups.clear()
        self._nodes.fresh.clear()
        self._relationships.fresh.clear()
        return taken

    def start_journal(self) -> _Journal:
        """Return a list to which each new relationship and each change of values is appended."""
        self._journals += ([],)
        return self._journals[-1]

    @property
    def base(self) -> Root:
        """The graph without the changes."""
        return self._root

    @property
    def has_new_names(self) -> bool:
        """Whether the changes mention a label, type or key that the root does not know."""
        root = self._root
        return not (
            self._key_names is root.key_names
            and self._label_names is root.label_names
            and self._type_names is root.type_names
        )

    # At run time, properties made by ``_delegated_to_root`` delegate all other reads to the root.
    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...

    # properties and labels

    def node_reader(self, key: str) -> Callable[[int], Any]:
        return partial(_read_value, self._nodes, self._root.node_reader(key), key)

    def relationship_reader(self, key: str) -> Callable[[int], Any]:
        return partial(_read_value, self._relationships, self._root.relationship_reader(key), key)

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
        self, entities: _EntityOverlay, stored: Callable[[int], dict[str, Any]], owner: int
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
        """Return (type, source, target), even if the overlay has deleted the relationship."""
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
        """Yield the ids of all nodes, or of those with ``label``, in ascending order."""
        has = self.has_node if label is None else self.label_test(label)
        changed = self._labels
        added = set(changed) if label is None else self._nodes_given_label.get(label, set())
        stored = self._root.each_node(label)
        # The stored nodes that still qualify and are not in ``added``, so that none comes twice.
        others = (n for n in stored if n not in changed or (n not in added and has(n)))
        return merge(others, sorted(filter(has, added)))

    def nodes_with(
        self,
        label: str | None,
        keys: tuple[str, ...],
        values: Sequence[Any],
        spend: Callable[[int], None],
    ) -> list[int]:
        """Return a sorted superset of a label's nodes whose properties ``keys`` equal ``values``.

        The first call hashes the values of all these nodes, and reports their number to ``spend``.
        """
        if (table := self._value_tables.get((label, keys))) is None:
            root = self._root
            spend(root.node_count if label is None else root.label_count(label))
            table = self._value_tables[label, keys] = {}
            start: int | None = 0
            while start is not None:
                spend(0)
                ids, start = root.scan_nodes(label, start, CHUNK_ROWS)
                columns = [map(key_of, root.node_property(ids, key).to_list()) for key in keys]
                for node, stored in zip(ids.tolist(), zip(*columns, strict=True), strict=True):
                    table.setdefault(stored, []).append(node)
            for node in self._nodes.values.keys() - self._nodes.deleted:
                self._add_to_tables(node)
        found = () if None in (wanted := tuple(map(key_of, values))) else table.get(wanted, ())
        return sorted(filter(self.has_node if label is None else self.label_test(label), {*found}))

    def _add_to_tables(self, node: int) -> None:
        """List a node under its current values in each hash table of ``nodes_with``."""
        for (_, keys), table in self._value_tables.items():
            nodes = table.setdefault(
                tuple([key_of(self.node_reader(key)(node)) for key in keys]), []
            )
            if node not in nodes[-1:]:
                nodes.append(node)

    # topology

    def expander(self, direction: str, types: Types) -> Expander:
        return partial(self._incident, self._root.expander(direction, types), direction, types)

    def _incident(self, stored: Expander, direction: str, types: Types, node: int) -> Incident:
        """Return a node's relationships and neighbours: the stored ones, with the changes."""
        if node not in self._new_relationships_at:
            return stored(node)
        relationships, neighbours = ((), ()) if node in self._nodes.created else stored(node)
        if len(relationships) > _REWIRED_DEGREE_MAX:
            raise NeedsRootError
        deleted = self._relationships.deleted
        if not self._new_relationship_ids(node, types) and deleted.isdisjoint(relationships):
            return relationships, neighbours
        pairs = self._new_pairs(node, direction, types)
        has_gained = bool(pairs)
        if not deleted.issuperset(relationships):
            old = zip(relationships, neighbours, strict=True)
            pairs = [pair for pair in old if pair[0] not in deleted] + pairs
        if has_gained and len(pairs) > 1:
            pairs.sort(key=lambda pair: self.place_of(node, direction, pair[0]))
        relationships, neighbours = zip(*pairs, strict=True) if pairs else ((), ())
        return relationships, neighbours

    def _new_pairs(self, node: int, direction: str, types: Types) -> list[tuple[int, int]]:
        """The new relationships of a node, each with the node at its other end."""
        return self.matching(self._new_relationship_ids(node, types), node, direction, types)

    def _new_relationship_ids(self, node: int, types: Types) -> Sequence[int]:
        """The new relationships of some types at a node, in both directions, oldest first."""
        by_type = self._new_relationships_at[node]
        if types is not None and len(types) == 1:
            return by_type.get(types[0], ())
        return sorted(chain.from_iterable(by_type.values()))

    def matching(
        self, relationships: Iterable[int], node: int, direction: str, types: Types
    ) -> list[tuple[int, int]]:
        """The given relationships that an expansion of a node follows, with their other ends."""
        found: list[tuple[int, int]] = []
        for relationship in relationships:
            type_name, source, target = self.relationship_entry(relationship)
            if types is not None and type_name not in types:
                continue
            if source == node and direction != "in":
                found.append((relationship, target))
            elif target == node and direction != "out":
                found.append((relationship, source))
        return found

    def place_of(self, node: int, direction: str, relationship: int) -> tuple[bool, int, int]:
        """The key by which ``Reads.expand`` orders the relationships of a node."""
        type_name, source, _ = self.relationship_entry(relationship)
        return direction == "both" and source != node, self._type_names.ids[type_name], relationship

    def connector(self, direction: str, types: Types) -> Connector:
        return partial(self._between, self._root.connector(direction, types), direction, types)

    def _between(
        self, stored: Connector, direction: str, types: Types, source: int, target: int
    ) -> tuple[list[int], int]:
        """Return the relationships between two nodes, and how many stored ones were examined."""
        is_new = source in self._nodes.created or target in self._nodes.created
        found, looked_at = ([], 0) if is_new else stored(source, target)
        # Creating or deleting a relationship between the two has rewired both of them.
        if source in self._new_relationships_at and target in self._new_relationships_at:
            found = [each for each in found if each not in self._relationships.deleted]
            new = min(
                self._new_relationship_ids(source, types),
                self._new_relationship_ids(target, types),
                key=len,
            )
            gained = self.matching(new, source, direction, types)
            found += [each for each, end in gained if end == target]
        return found, looked_at

    def node_degree(self, node: int, direction: str, types: Types) -> int:
        degree = self._root.node_degree(node, direction, types)
        if node not in self._new_relationships_at:
            return degree
        lost = self.matching(self._deleted_relationships_at.get(node, ()), node, direction, types)
        return degree + len(self._new_pairs(node, direction, types)) - len(lost)

    # indexes

    def seeker(
        self, entity: str, label: str, keys: tuple[str, ...]
    ) -> Callable[[tuple[Any, ...]], list[int]]:
        root = self._root
        return partial(self._seek, root.serving_index(root.range_index(entity, label, keys)))

    def _seek(self, index: Index, values: Sequence[Any]) -> list[int]:
        key = equality_key(values)
        return [] if key is None else self._holders(index, key)

    def _holders(self, index: Index, key: bytes) -> list[int]:
        """The sorted entities that have a key in an index. The caller must not change the list."""
        info = index.info
        name = info.name
        # Start with the entities that have the key in the root.
        if (found := self._root_lookups.get((name, key))) is None:
            found = self._root.lookup_key(index, key)
            if index.unique and len(self._root_lookups) < _ROOT_LOOKUPS_MAX:
                self._root_lookups[name, key] = found
        # Add those to which the overlay has given the key.
        if name in self._pending_index_entries:
            for owner in self._pending_index_entries.pop(name):
                self._add_index_entry(info, equality_key(self._indexed_values(info, owner)), owner)
        if name in self._new_index_entries and (entered := self._new_index_entries[name].get(key)):
            found = sorted({*found, *entered})
        # Remove those that have lost the key since.
        if self._may_have_lost_key.isdisjoint(found):
            return found
        changed = (self._nodes if info.entity == NODE else self._relationships).values
        return [
            owner
            for owner in found
            if owner not in changed or equality_key(self._indexed_values(info, owner)) == key
        ]

    def _indexed_values(self, info: IndexInfo, owner: int) -> list[Any]:
        """Return an entity's indexed values, or ``[None]`` if the index does not cover it."""
        if info.entity == NODE:
            entities = self._nodes
            member = self._labels.get(owner, _NO_LABELS).get(info.label)
        else:
            entities = self._relationships
            created = entities.created.get(owner)
            member = None if created is None else created[0] == info.label
        if member is None:
            member = self._root.is_member(info, owner)
        if not member or owner in entities.deleted:
            return [None]
        # This is the ``get`` of the changed values, so a stored value can be its default below.
        changed_value = entities.values[owner].get
        if owner in entities.created:
            values = [*map(changed_value, info.top_keys)]
        else:
            values = [*map(changed_value, info.top_keys, self._root.indexed_values(info, owner))]
        return values_at(info.properties, values) if info.has_paths else values

    def _add_to_indexes(self, indexes: Iterable[Index], owner: int) -> None:
        """Add an entity's current values to the overlay's index entries.

        Raises ``NeedsRootError`` if a unique key is already taken, unless duplicates are allowed.
        """
        for index in indexes:
            info = index.info
            if index.unique and not self._allows_duplicates:
                values = self._indexed_values(info, owner)
                if values[0] is None:
                    continue
                key = equality_key(values)
                if key is not None and self._holders(index, key) not in ([], [owner]):
                    raise NeedsRootError
                self._add_index_entry(info, key, owner)
            elif index.ordered or index.unique:
                self._pending_index_entries.setdefault(info.name, []).append(owner)

    def _add_index_entry(self, info: IndexInfo, key: bytes | None, owner: int) -> None:
        if key is not None:
            self._new_index_entries.setdefault(info.name, {}).setdefault(key, []).append(owner)

    # writes; they raise the same errors as the methods of ``WriteSet``

    def create_node(
        self, labels: tuple[str, ...], properties: Mapping[str, Any], merged: bool = False
    ) -> int:
        """Create a node and return its id. ``merged`` says that MERGE created it."""
        node = self._allocator.nodes(1)
        self.write_set.create_node(node, labels, properties, merged)
        self._nodes.created[node] = None
        self._labels[node] = distinct = dict.fromkeys(labels, True)
        for label in labels:
            if label not in self._nodes_given_label:
                self._nodes_given_label[label] = set()
                self._label_names = _with_names(self._label_names, (label,))
            self._nodes_given_label[label].add(node)
        self._note_created(self._nodes, node)
        self.counters.nodes_created += 1
        self.counters.labels_added += len(distinct)
        if properties:
            for label in distinct:
                if indexes := self._root.schema.by_label.get(label):
                    self._add_to_indexes(indexes, node)
            if self._value_tables:
                self._add_to_tables(node)
        return node

    def create_relationship(
        self, type_name: str, source: int, target: int, properties: Mapping[str, Any], merged: bool
    ) -> int:
        """Create a relationship and return its id. ``merged`` says that MERGE created it."""
        if source in self._nodes.deleted or target in self._nodes.deleted:
            raise NeedsRootError
        new = self._allocator.relationships(1)
        self.write_set.create_relationship(new, type_name, source, target, properties, merged)
        self._relationships.created[new] = (type_name, source, target)
        if type_name not in self._type_names.ids:
            self._type_names = self._type_names.with_names((type_name,))
        for end in {source, target}:
            self._new_relationships_at.setdefault(end, {}).setdefault(type_name, []).append(new)
        self._note_created(self._relationships, new)
        self.counters.relationships_created += 1
        for journal in self._journals:
            journal.append((False, new, None))
        if properties:
            self._add_to_indexes(self._root.schema.on_type(type_name), new)
        return new

    def _note_created(self, entities: _EntityOverlay, owner: int) -> None:
        """Record a newly created entity with the stored properties of the write set's last step."""
        self._changed = True
        step: Any = self.write_set.steps[-1]
        entities.values[owner] = values = step.properties
        entities.fresh.add(owner)
        if values:
            self._key_names = _with_names(self._key_names, values)
            for value in values.values():
                self.counters.properties_set += value is not None

    def set_values(self, of_node: bool, owner: int, values: Mapping[str, Any]) -> None:
        """Set properties of a node or a relationship; None removes one."""
        entities = self._nodes if of_node else self._relationships
        if owner in entities.deleted:
            raise NeedsRootError
        self._changed = True
        values = checked_values(values, self.write_set.allows_nested)
        for journal in self._journals:
            journal.append((of_node, owner, values))
        # Removing a property that does not exist is not counted.
        count = len(values)
        for key, value in values.items():
            if value is None:
                reader = self.node_reader if of_node else self.relationship_reader
                count -= reader(key)(owner) is None
        self.counters.properties_set += count
        are_unindexed = self._unindexed_keys.issuperset(values)
        are_keys_known, indexes = (
            (True, ()) if are_unindexed else self._check_keys_and_indexes(of_node, owner, values)
        )
        # Fold the values into the step that creates the entity, unless they have new keys. New keys
        # need a step of their own, because keys enter the catalog in the order of the steps.
        if are_keys_known and owner in entities.fresh:
            entities.values[owner].update(values)
        else:
            entities.fresh.discard(owner)
            entities.values[owner] = {**entities.values.get(owner, _NO_VALUES), **values}
            self.write_set.set_values(of_node, owner, values)
        if indexes:
            self._may_have_lost_key.add(owner)
            self._add_to_indexes(indexes, owner)
        if self._value_tables and of_node:
            self._add_to_tables(owner)

    def _check_keys_and_indexes(
        self, of_node: bool, owner: int, values: Mapping[str, Any]
    ) -> tuple[bool, Sequence[Index]]:
        """Return whether the root knows all keys, and the indexes in which the entity may move."""
        schema = self._root.schema
        indexes: list[Index] = []
        known = values.keys() <= self._root.key_names.ids.keys()
        if not known:
            self._key_names = self._key_names.with_names(values)
        entity, other = (NODE, RELATIONSHIP) if of_node else (RELATIONSHIP, NODE)
        for key, value in values.items():
            if schema.is_indexed(key, entity):
                for index in schema.concerned(key, entity, self._names_of, owner):
                    if index not in indexes and self._may_change_entry(index, owner, key, value):
                        indexes.append(index)
            elif known and not schema.is_indexed(key, other):
                self._unindexed_keys.add(key)
        return known, indexes

    def _names_of(self, entity: str, owner: int) -> Sequence[str]:
        return self.labels_of(owner) if entity == NODE else self.relationship_entry(owner)[:1]

    def _may_change_entry(self, index: Index, owner: int, key: str, value: Any) -> bool:
        """Whether setting ``key`` to ``value`` may change the entity's entry in ``index``."""
        info = index.info
        if not index.unique or info.entity != NODE:
            return True
        member = self._labels.get(owner, _NO_LABELS).get(info.label)
        if member is None:
            member = owner not in self._nodes.created and self._root.is_member(info, owner)
        return member and not is_same(self.node_reader(key)(owner), value)

    def set_label(self, node: int, label: str, present: bool) -> None:
        """Add or remove a label."""
        _refuse_deleted(self._nodes, node)
        self._changed = True
        had = self.label_test(label)(node)
        self._nodes.values.setdefault(node, {})
        self._labels.setdefault(node, {})[label] = present
        if not present:
            self._may_have_lost_key.add(node)
            self.write_set.remove_node_label(node, label)
            self.counters.labels_removed += had
            return
        self.write_set.add_node_label(node, label)
        self._nodes_given_label.setdefault(label, set()).add(node)
        self._label_names = _with_names(self._label_names, (label,))
        if not had:
            self.counters.labels_added += 1
            self._add_to_tables(node)
            self._add_to_indexes(self._root.schema.by_label.get(label, ()), node)

    def delete_relationship(self, relationship: int) -> None:
        """Delete a relationship that exists."""
        type_name, source, target = self.relationship_entry(relationship)
        for end in {source, target}:
            gained = self._new_relationships_at.setdefault(end, {})
            if relationship in self._relationships.created:
                gained[type_name].remove(relationship)
            else:
                self._deleted_relationships_at.setdefault(end, []).append(relationship)
        self._note_deleted(self._relationships, relationship)
        self.write_set.delete_relationship(relationship)
        self.counters.relationships_deleted += 1

    def delete_node(self, node: int) -> None:
        """Delete a node that exists and has no relationships."""
        lost = len(self._deleted_relationships_at.get(node, ()))
        has_new = any(self._new_relationships_at.get(node, {}).values())
        if has_new or self._root.node_degree(node, "both", None) > lost:
            raise NeedsRootError
        self._labels[node] = {}
        self._note_deleted(self._nodes, node)
        self.write_set.delete_node(node)
        self.counters.nodes_deleted += 1

    def _note_deleted(self, entities: _EntityOverlay, owner: int) -> None:
        self._changed = True
        self._may_have_lost_key.add(owner)
        entities.deleted.add(owner)
        entities.values[owner] = {}


def _delegated_to_root(name: str) -> property:
    """Delegate a read to the root, as long as the overlay has no changes."""

    def read(overlay: Overlay) -> Any:
        if overlay._changed:
            raise NeedsRootError
        return getattr(overlay._root, name)

    return property(read)


# Delegate with properties, because a ``__getattr__`` would slow down every attribute access.
for _name in set(dir(Root)) - set(dir(Overlay)):
    setattr(Overlay, _name, _delegated_to_root(_name))


def _read_value(
    entities: _EntityOverlay, stored: Callable[[int], Any], key: str, owner: int
) -> Any:
    """Return an entity's value of ``key``: the changed one, or else the stored one."""
    changed = entities.values.get(owner)
    if changed is None:
        return stored(owner)
    if key in changed:
        return changed[key]
    _refuse_deleted(entities, owner)
    return stored(owner)


def _refuse_deleted(entities: _EntityOverlay, owner: int) -> None:
    if owner in entities.deleted:
        raise NeedsRootError


def _with_names(names: Names, mentioned: Iterable[str]) -> Names:
    """Return ``names`` extended by ``mentioned``; the same object if it has them all."""
    for name in mentioned:
        if name not in names.ids:
            return names.with_names(mentioned)
    return names
