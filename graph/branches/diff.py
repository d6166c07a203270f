"""Computes the difference between two versions of a graph that have a common ancestor.

Both must have got their ids from one allocator. An id then means the same entity in both, and a
relationship has the same type and ends. Labels and keys are matched by name, because each root may
have numbered new ones in its own order.

A *root* is one version of a graph, and a *rule* is an index or a constraint. ``diff`` finds the ids
that differ, and ``Diff.changes`` loads them as rows.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

import numpy as np
from msgspec import Struct

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.branches.cells import Check, changed_cells, changed_names, same_values
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.schema import ConstraintInfo, IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Vector

Rule = IndexInfo | ConstraintInfo
Entity = Node | Relationship


class EntityDiff(Struct, frozen=True):
    """The differences between the nodes, or the relationships, of two roots. All ids ascend.

    ``properties`` maps each key to the entities whose value differs. ``labels`` maps each label to
    the nodes that have gained or lost it. Both cover the entities of the new root, including
    created ones.
    """

    created: IntArray
    deleted: IntArray
    properties: dict[str, IntArray]
    labels: dict[str, IntArray]

    def ids(self) -> IntArray:
        """All entities that differ in any way."""
        parts = [self.created, self.deleted, *self.properties.values(), *self.labels.values()]
        return distinct(np.concatenate(parts))


class DiffRow(NamedTuple):
    """One row of a diff: an entity, index or constraint in each root, or None if absent."""

    before: Entity | Rule | None
    after: Entity | Rule | None


class Diff(Struct, frozen=True):
    """The changes from ``old`` to ``new``. Neither root may be modified afterwards."""

    old: Root
    new: Root
    nodes: EntityDiff
    relationships: EntityDiff

    def changes(self, restrictions: Restrictions | None = None) -> Iterator[DiffRow]:
        """Yield the rows of the diff: the schema by name, then nodes and relationships by id.

        With ``restrictions``, each side is what that user sees, and equal sides give no row.
        """
        old, new = (restricted(root, restrictions, writes=False) for root in (self.old, self.new))
        before = rules_of(old)
        after = rules_of(new)
        for name in sorted(before.keys() | after.keys()):
            if before.get(name) != after.get(name):
                yield DiffRow(before.get(name), after.get(name))
        for of_nodes, ids in (
            (True, self.nodes.ids()),
            (False, self._relationships_to_compare(old, new)),
        ):
            for page in _pages_that_fit(ids, of_nodes, self.old, self.new):
                sides = entities(old, page, of_nodes), entities(new, page, of_nodes)
                for change in map(DiffRow, *sides):
                    # ``old`` is ``self.old`` itself if nothing is hidden from the user.
                    if old is self.old or _comparable_contents(
                        change.before
                    ) != _comparable_contents(change.after):
                        yield change

    def _relationships_to_compare(self, old: Root, new: Root) -> IntArray:
        """Return the changed relationships, and those of nodes visible in only one view."""
        found = [self.relationships.ids()]
        changed = (*self.nodes.labels.values(), *self.nodes.properties.values())
        if old is not self.old:
            for ids in changed:
                visible_in_one = ids[old.nodes_alive(ids) != new.nodes_alive(ids)]
                found += [view.expand(visible_in_one, "both")[1] for view in (old, new)]
        return distinct(np.concatenate(found))


def _comparable_contents(entity: object) -> object:
    """Return an entity's labels and encoded values, for an exact comparison."""
    if not isinstance(entity, (Node, Relationship)):
        return None
    stored = {key: encode_value(value) for key, value in entity.properties.items()}
    return set(entity.labels if isinstance(entity, Node) else ()), stored


def diff(
    old: Root, new: Root, check: Check = lambda: None, keys: Collection[str] | None = None
) -> Diff:
    """Compare two roots with a common ancestor, which may be ``old`` itself.

    Only chunks that the two do not share are looked at. ``check`` is called for each of them.
    If ``keys`` are given, other properties are left out.
    """
    labels = {}
    sides = (old.label_names, old.labels_members), (new.label_names, new.labels_members)
    for label, candidates in changed_names(*sides, check):
        ids = candidates[new.nodes_alive(candidates)]
        ids = ids[old.has_label(ids, label) != new.has_label(ids, label)]
        if len(ids):
            labels[label] = ids
    nodes = _entity_diff(old, new, True, labels, check, keys)
    return Diff(old, new, nodes, _entity_diff(old, new, False, {}, check, keys))


def _entity_diff(
    old: Root,
    new: Root,
    of_nodes: bool,
    labels: dict[str, IntArray],
    check: Check,
    keys: Collection[str] | None,
) -> EntityDiff:
    """Compare the existence and the properties of the nodes, or of the relationships."""
    before, after = (r.node_columns if of_nodes else r.relationship_columns for r in (old, new))
    properties = {}
    for key, candidates in changed_names(
        (old.key_names, before), (new.key_names, after), check, keys
    ):
        ids = candidates[alive(new, candidates, of_nodes)]
        ids = ids[~same_property(old, new, ids, key, of_nodes, check)]
        if len(ids):
            properties[key] = ids
    existence = (old.alive, new.alive) if of_nodes else (old.table, new.table)
    ids = changed_cells(existence[0], existence[1], check, (before.packing, after.packing))
    existed = alive(old, ids, of_nodes)
    exist = alive(new, ids, of_nodes)
    return EntityDiff(ids[exist & ~existed], ids[existed & ~exist], properties, labels)


# Helpers that read either nodes or relationships from a root, as ``of_nodes`` selects.


def pages(ids: IntArray, rows: int = CHUNK_ROWS) -> Iterator[IntArray]:
    """Yield ``ids`` in batches of up to ``rows``."""
    return (ids[start : start + rows] for start in range(0, len(ids), rows))


def _pages_that_fit(ids: IntArray, of_nodes: bool, *roots: Root) -> Iterator[IntArray]:
    """Split ids into batches, which are shorter where entities have large values."""
    while len(page := ids[:CHUNK_ROWS]):
        for root in roots:
            page = page[: root.rows_that_fit(page, of_nodes=of_nodes)]
        yield page
        ids = ids[len(page) :]


def alive(root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
    """Return a mask of the entities that exist."""
    return root.nodes_alive(ids) if of_nodes else root.relationships_alive(ids)


def values(root: Root, ids: IntArray, key: str, of_nodes: bool) -> Vector:
    """The entities' values of one property."""
    return (root.node_property if of_nodes else root.relationship_property)(ids, key)


def same_property(
    one: Root, other: Root, ids: IntArray, key: str, of_nodes: bool, check: Check
) -> BoolArray:
    """Return a mask of the entities whose property ``key`` is the same in both roots."""
    found = [np.empty(0, dtype=np.bool_)]
    for page in _pages_that_fit(ids, of_nodes, one, other):
        check()
        found.append(same_values(*(values(root, page, key, of_nodes) for root in (one, other))))
    return np.concatenate(found)


def entities(root: Root, ids: IntArray, of_nodes: bool) -> list[Entity | None]:
    """Load the nodes or relationships ``ids`` as objects, with None for those that do not exist."""
    mask = alive(root, ids, of_nodes)
    existing: Sequence[Entity] = (
        root.nodes(ids[mask]) if of_nodes else root.relationships(ids[mask])
    )
    found = iter(existing)
    return [next(found) if exists else None for exists in mask.tolist()]


def rules_of(root: Root) -> dict[str, Rule]:
    """Return a root's constraints and indexes, keyed by name.

    An index that belongs to a constraint is left out.
    """
    indexes: dict[str, Rule] = {index.name: index for index in root.indexes()}
    return indexes | {rule.name: rule for rule in root.constraints()}
