"""The three-way merge of a branch into its parent.

What the branch has changed since ``base`` is applied to the parent, unless the parent has changed
the same thing in another way:

=================================================  =============================================
both have set one property of an entity            a conflict, unless the values are the same
one has deleted an entity, the other changed it    a conflict
one has deleted a node, the other connected it     a conflict
both have changed one index or constraint          a conflict, unless the definitions are the same
=================================================  =============================================

Different properties or labels of one entity merge. The parent is only asked about the entities that
the branch has changed, so its own changes cost nothing, however many they are.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

import numpy as np

from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import (
    EntityDiff,
    Rule,
    alive,
    diff,
    pages,
    rules_of,
    same_property,
    values,
)
from rayft.graph.storage.distinct import distinct
from rayft.graph.storage.schema import ConstraintInfo, ConstraintSpec, IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["CONFLICTS_MAX", "Conflict", "Merge", "Reason", "merge"]

# More conflicts are only counted.
CONFLICTS_MAX = 10_000


class Reason(Enum):
    """Why a change of the branch cannot be merged."""

    PROPERTY = "both have changed the property"
    DELETED_IN_PARENT = "the parent has deleted what the branch has changed or connected"
    DELETED_IN_BRANCH = "the branch has deleted what the parent has changed or connected"
    SCHEMA = "both have changed the index or constraint of this name"


class Conflict(NamedTuple):
    """One thing that both sides have changed."""

    reason: Reason
    of_nodes: bool = False
    id: int | None = None  # of the node or relationship
    name: str | None = None  # of the property, index or constraint


@dataclass(slots=True)
class Merge:
    """The outcome of a merge: either write sets for the parent, or conflicts.

    A write set changes either the schema or data. So there are up to three, which must be applied
    all or none: what is dropped, the data, and new indexes and constraints.
    """

    write_sets: list[WriteSet] = field(default_factory=list)
    conflicts: list[Conflict] = field(default_factory=list)
    conflict_count: int = 0

    def applied_to(self, parent: Root) -> Root:
        """A fork of the parent with the branch's changes; the parent stays as it is.

        Raises ``ConstraintError`` if the changes of both sides together break a constraint.
        """
        assert not self.conflict_count, "a merge with conflicts cannot be applied"
        merged = parent.fork()
        for write_set in self.write_sets:
            merged.apply(write_set)
        return merged


def merge(base: Root, parent: Root, branch: Root, check: Check = lambda: None) -> Merge:
    """Work out how to give ``parent`` what ``branch`` has changed since ``base``.

    ``base`` is the state from which the branch began, or the branch as it was last merged. All ids
    must come from one allocator. No root is changed. Raises ``LimitError`` if the changes are more
    than a write set may hold, and what ``check`` raises.
    """
    changed = diff(base, branch, check)
    work = _Merger(base, parent, branch, check)
    dropped, defined = work.schema()
    work.create_nodes(changed.nodes.created)
    work.create_relationships(changed.relationships.created)
    for of_nodes, entities in ((False, changed.relationships), (True, changed.nodes)):
        work.change(entities, of_nodes)
        work.delete(entities.deleted, of_nodes)
    outcome = work.outcome
    if not outcome.conflict_count:
        outcome.write_sets = [each for each in (dropped, work.data, defined) if not each.empty]
    return outcome


class _Merger:
    """The state of one call of ``merge``."""

    def __init__(self, base: Root, parent: Root, branch: Root, check: Check) -> None:
        self._base, self._parent, self._branch, self._check = base, parent, branch, check
        self._needed_nodes = [np.empty(0, dtype=np.int64)]  # the ends of new relationships
        self.outcome = Merge()
        self.data = WriteSet()

    def _conflicts(
        self, reason: Reason, ids: IntArray, of_nodes: bool, key: str | None = None
    ) -> None:
        listed = self.outcome.conflicts
        room = max(CONFLICTS_MAX - len(listed), 0)
        listed += [Conflict(reason, of_nodes, each, key) for each in ids[:room].tolist()]
        self.outcome.conflict_count += len(ids)

    def _deleted_in_parent(self, ids: IntArray, of_nodes: bool) -> BoolArray:
        return alive(self._base, ids, of_nodes) & ~alive(self._parent, ids, of_nodes)

    def schema(self) -> tuple[WriteSet, WriteSet]:
        """The write sets that drop, and that create, indexes and constraints."""
        base, parent, branch = map(rules_of, (self._base, self._parent, self._branch))
        dropped, defined = WriteSet(), WriteSet()
        for name in base | branch:
            old, ours, theirs = base.get(name), parent.get(name), branch.get(name)
            if theirs in (old, ours):
                continue
            if ours != old and ours is not None:
                self.outcome.conflicts.append(Conflict(Reason.SCHEMA, name=name))
                self.outcome.conflict_count += 1
            if isinstance(ours, ConstraintInfo):
                dropped.drop_constraint(name)
            elif ours is not None:
                dropped.drop_index(name)
            if theirs is not None:
                _define(defined, theirs)
        return dropped, defined

    def create_nodes(self, created: IntArray) -> None:
        """Create nodes with their labels, by which privileges judge them. Properties follow."""
        for ids in pages(created[~self._parent.nodes_alive(created)]):
            numbers, label_sets = self._branch.label_sets(ids)
            for number, labels in enumerate(label_sets):
                self.data.create_nodes(ids[numbers == number], labels, {})

    def create_relationships(self, created: IntArray) -> None:
        branch = self._branch
        for page in pages(created[~self._parent.relationships_alive(created)]):
            self._check()
            types = branch.relationship_types(page)
            for number in distinct(types).tolist():
                ids = page[types == number]
                ends = branch.relationship_ends(ids)
                self.data.create_relationships(ids, branch.type_name(number), *ends, {})
                self._needed_nodes += ends

    def change(self, changed: EntityDiff, of_nodes: bool) -> None:
        """Set properties and labels."""
        base, parent, branch, data = self._base, self._parent, self._branch, self.data
        needed = [*self._needed_nodes[: None if of_nodes else 1], *changed.labels.values()]
        needed_ids = distinct(np.concatenate([*needed, *changed.properties.values()]))
        gone = needed_ids[self._deleted_in_parent(needed_ids, of_nodes)]
        self._conflicts(Reason.DELETED_IN_PARENT, gone, of_nodes)
        for label, ids in changed.labels.items():
            has = branch.has_label(ids, label)
            differs = (has != parent.has_label(ids, label)) & parent.nodes_alive(ids)
            for page in pages(ids[differs & has]):
                data.add_label(page, label)
            for page in pages(ids[differs & ~has]):
                data.remove_label(page, label)
        put = data.set_node_property if of_nodes else data.set_relationship_property
        for key, all_ids in changed.properties.items():
            ids = all_ids[~self._deleted_in_parent(all_ids, of_nodes)]
            ids = ids[~same_property(parent, branch, ids, key, of_nodes, self._check)]
            both = ids[~same_property(parent, base, ids, key, of_nodes, self._check)]
            self._conflicts(Reason.PROPERTY, both, of_nodes, key)
            for page in pages(ids):
                put(page, key, values(branch, page, key, of_nodes))

    def delete(self, deleted: IntArray, of_nodes: bool) -> None:
        for ids in pages(deleted[alive(self._parent, deleted, of_nodes)]):
            changed = self._changed_in_parent(ids, of_nodes)
            self._conflicts(Reason.DELETED_IN_BRANCH, changed, of_nodes)
            (self.data.delete_nodes if of_nodes else self.data.delete_relationships)(ids)

    def _changed_in_parent(self, ids: IntArray, of_nodes: bool) -> IntArray:
        """Those of the entities whose properties or labels differ, or that have new neighbours."""
        base, parent = self._base, self._parent
        self._check()
        changed = np.zeros(len(ids), dtype=np.bool_)
        for key in {
            key for root in (base, parent) for key, _ in root.keys_held(ids, of_nodes=of_nodes)
        }:
            changed |= ~same_property(base, parent, ids, key, of_nodes, self._check)
        if of_nodes:
            sets = [labels for root in (base, parent) for labels in root.label_sets(ids)[1]]
            for label in set[str]().union(*sets):
                changed |= base.has_label(ids, label) != parent.has_label(ids, label)
            rows, relationships, _ = parent.expand(ids, "both")
            changed[rows[~base.relationships_alive(relationships)]] = True
        return ids[changed]


def _define(write_set: WriteSet, rule: Rule) -> None:
    """Add the creation of a rule. The parent may have an equivalent one under another name."""
    common = rule.label, rule.properties, rule.kind, rule.name, rule.entity
    if isinstance(rule, ConstraintInfo):
        write_set.create_constraint(ConstraintSpec(*common, rule.type), if_not_exists=True)
    else:
        spec = IndexSpec(*common, rule.more_labels, rule.options)
        write_set.create_index(spec, if_not_exists=True)
