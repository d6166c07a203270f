"""The three-way merge of a branch into its parent.

The *base* is the parent as it was when the branch began. If the branch has set ``n.age`` and the
parent ``n.name``, the merge writes the branch's ``age`` to the parent.

In general, the branch's changes since the base are applied to the parent, unless the parent has
changed the same thing in another way:

=================================================  =============================================
both have set one property of an entity            a conflict, unless the values are the same
one has deleted an entity, the other changed it    a conflict
one has deleted a node, the other connected it     a conflict
both have changed one index or constraint          a conflict, unless the definitions are the same
=================================================  =============================================

Different properties or labels of one entity merge. The parent is only asked about the entities that
the branch has changed, so its own changes cost nothing, however many they are.

A ``Winner`` decides the conflicts. An entity that the winner has changed and the other side has
deleted survives: a relationship with its ends, and a node with its relationships to other
survivors. ``merged_constraints.py`` has the conflicts that only show in the merged data.

A *revert* is the merge of an earlier state, whose base is a later one. The entities that this
"branch" has created are those that were deleted in between, and they come back with their ids. A
revert has more conflicts, and so has the merge of a branch that holds one:

* what the parent has *assigned* counts as changed, even if its value is the same. If the
  assignments are incomplete, so does all that the merge would write;
* an entity does not come back if the parent has deleted it again, or has ruled it out;
* nor does it come back, or get back a key or label, beside a conflicting duplicate
  (``duplicate_relationships.py``).

If the past wins, rows that leave a merged node take their later values away (``provenance.py``).

Conversely, a relationship that any branch has created conflicts with a duplicate that
the parent has restored since.

``merge`` plans the work in the order schema, creations, changes, deletions, and returns write sets
or conflicts. It changes no graph. A *root* is one version of a graph, and a *rule* is an index or a
constraint. ``ours`` is the parent's version of something, and ``theirs`` the branch's.
``assignments.py`` defines *assigned*. An entity is *ruled out* if a later import has declared that
it supplies all entities of that label or type.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

import numpy as np
from msgspec import Struct, field, structs

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.branches import copies
from rayft.graph.branches.assignments import Assignments, Column
from rayft.graph.branches.cells import Check
from rayft.graph.branches.conflicts import Conflict, Reason, Side, Sides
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
from rayft.graph.branches.duplicate_nodes import RevertedNodes
from rayft.graph.branches.duplicate_relationships import Restoration
from rayft.graph.branches.visible_changes import VisibleChanges
from rayft.graph.errors import GraphError
from rayft.graph.library.provenance import unmerge
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.names import ROWS
from rayft.graph.storage.schema import CLOSED_SCHEMA, NODE, ConstraintInfo, IndexSpec
from rayft.graph.storage.sources import merged_changes
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import CreateConstraint, DropConstraint, WriteSet
from rayft.graph.values.vector import BoolArray, IntArray

# The maximum number of conflicts to list. Further ones are only counted.
CONFLICTS_MAX = 10_000
# A step that creates or deletes relationships may visit every adjacency group, so such steps are
# large.
_RELATIONSHIPS_PER_STEP = 1 << 19  # tuning only; tests vary it from 1 to 16


class Winner(NamedTuple):
    """The side that wins conflicts, and the id allocator for relationships that get other ends."""

    side: Side
    ids: IdAllocator


class BranchMerge(Struct):
    """A planned merge. Conflicting changes leave the parent's data unchanged."""

    sides: Sides
    visible: VisibleChanges
    winner: Winner | None
    check: Check
    dropped: WriteSet = field(default_factory=WriteSet)  # drops indexes and constraints
    data: WriteSet = field(default_factory=lambda: WriteSet(allows_nested=True))
    # New indexes and constraints.
    defined: WriteSet = field(default_factory=lambda: WriteSet(allows_nested=True))
    remembered: WriteSet = field(default_factory=WriteSet)  # changes the records of sources
    # The constraints of the merged graph, each with a root (parent or branch) that satisfies it.
    constraints: list[tuple[ConstraintInfo, Root]] = field(default_factory=list)
    conflicts: list[Conflict] = field(default_factory=list)
    conflict_count: int = 0
    is_revert: bool = False
    restoration: Restoration | None = None  # set if conflicting duplicates win
    # For each winning conflicting duplicate, a restored node that ``check_constraints`` must make
    # one with it.
    twins: dict[int, int] = field(default_factory=dict)
    # What the parent's past is to record, such as the changes that both sides have made.
    confirmed: Assignments | None = None

    @property
    def write_sets(self) -> list[WriteSet]:
        """The write sets that the parent must apply atomically; empty if the merge is blocked."""
        if self.conflict_count or self.visible.has_hidden:
            return []
        in_order = self.dropped, self.data, self.defined, self.remembered
        return [each for each in in_order if not each.empty]

    def add_conflicts(self, conflicts: Iterable[Conflict], count: int) -> None:
        self.conflicts += islice(conflicts, CONFLICTS_MAX - len(self.conflicts))
        self.conflict_count += count

    def applied_to(self, parent: Root) -> Root:
        """A fork of the parent with the branch's changes; the parent stays as it is.

        Raises ``ConstraintError`` if the changes of both sides together break a constraint.
        """
        assert not self.conflict_count, "a merge with conflicts cannot be applied"
        merged = parent.fork()
        for write_set in self.write_sets:
            merged.apply(write_set)
        return merged


def merge(
    base: Root,
    parent: Root,
    branch: Root,
    check: Check = lambda: None,
    *,
    winner: Winner | None = None,
    restrictions: Restrictions | None = None,
    assigned: Assignments | None = None,
    has_undone: Callable[[], bool] | None = None,
) -> BranchMerge:
    """Plan how to apply to ``parent`` the changes that ``branch`` has made since ``base``.

    ``base`` is the state from which the branch began, or the branch as it was last merged. All ids
    must come from one allocator. No root is changed. Raises ``LimitError`` if the changes are more
    than a write set may hold, and what ``check`` raises.

    ``assigned`` makes the merge a revert, and has what the parent's later commits have set.
    ``has_undone`` says whether the parent has had a revert or a reset. It is seldom called.
    """
    sides = Sides(base, parent, branch)
    changed = diff(base, branch, check)
    visible = VisibleChanges(sides, restrictions)
    nodes = visible.of(changed.nodes, True)
    relationships = visible.of(changed.relationships, False)
    planned = BranchMerge(sides, visible, winner, check, is_revert=assigned is not None)
    merger = _Merger(planned, assigned or Assignments(), has_undone)
    merger.schema()
    planned.remembered.sources = merged_changes(
        base.sources, parent.sources, branch.sources, is_revert=planned.is_revert
    )
    left_out_nodes, left_out_relationships = merger.create(nodes, relationships)
    merger.change(relationships, False, left_out_relationships)
    merger.change(nodes, True, left_out_nodes)
    # The revert may undo an import's merge of source rows into a node. If the past wins, those rows
    # also take away the values that they have set since (``library/provenance.py``).
    if planned.is_revert and winner and winner.side is Side.BRANCH and ROWS in nodes.properties:
        ids = nodes.properties[ROWS]
        for root in sides:
            ids = ids[root.nodes_alive(ids)]
        for node in ids[~same_property(base, parent, ids, ROWS, True, check)].tolist():
            check()
            unmerge(planned.data, node, sides)
    merger.delete(nodes.deleted, relationships.deleted)
    confirmed = merger.shared
    if assigned is not None:  # the revert of this revert will need the same identities
        confirmed = Assignments()
        confirmed.add_read_dependencies(assigned.identities if planned.write_sets else ())
    planned.confirmed = None if confirmed.is_empty else confirmed
    return planned


def _union(*parts: IntArray) -> IntArray:
    """Return the ascending, distinct ids of all ``parts``; an empty array if there are none."""
    return distinct(np.concatenate([np.empty(0, dtype=np.int64), *parts]))


def _without(ids: IntArray, others: IntArray) -> IntArray:
    return ids[~np.isin(ids, others)] if len(others) else ids


class _Merger:
    """Adds the branch's changes, and the conflicts that they cause, to a ``BranchMerge``."""

    def __init__(
        self, planned: BranchMerge, assigned: Assignments, has_undone: Callable[[], bool] | None
    ) -> None:
        self._has_undone = has_undone
        self._is_revert = planned.is_revert
        self._assigned = assigned
        self.shared = Assignments()  # the changes that both sides have made
        self._base, self._parent, self._branch = planned.sides
        self._planned = planned
        self._check = planned.check
        self._data = planned.data
        self._branch_wins = planned.winner is not None and planned.winner.side is Side.BRANCH

    def _record_conflicts(
        self, reason: Reason, ids: IntArray, of_nodes: bool, key: str | None = None
    ) -> None:
        """Record a conflict for each of ``ids``, unless a side was chosen to win."""
        if self._planned.winner is None:
            found = (Conflict(reason, of_nodes, int(each), key) for each in ids)
            self._planned.add_conflicts(found, len(ids))

    def _deleted_in_parent(self, ids: IntArray, of_nodes: bool) -> BoolArray:
        return alive(self._base, ids, of_nodes) & ~alive(self._parent, ids, of_nodes)

    def _ids_deleted_in_parent(self, of_nodes: bool, *parts: IntArray) -> IntArray:
        """Return the given entities that the parent has deleted."""
        return _union(*(ids[self._deleted_in_parent(ids, of_nodes)] for ids in parts))

    def _relationships_at(self, root: Root, nodes: IntArray) -> IntArray:
        """Return the relationships that ``nodes`` have in ``root``."""
        found = []
        for page in pages(nodes):
            self._check()
            found.append(root.expand(page, "both")[1])
        return _union(*found)

    def schema(self) -> None:
        """Merge the branch's changes to indexes and constraints."""
        planned = self._planned
        base, parent, branch = map(rules_of, planned.sides)
        # The rules that the parent has created or changed since the base.
        added = [rule for name, rule in parent.items() if rule != base.get(name)]
        kept = dict(parent)
        defined = []
        for name in base | branch:
            old = base.get(name)
            ours = parent.get(name)
            theirs = branch.get(name)
            # Both sides have made the same change.
            if theirs == ours != old:
                self.shared.rules.add(name)
            # The branch has not changed the rule, or the parent has its version already.
            if theirs in (old, ours):
                continue
            clashing = [rule for rule in added if rule.name == name or _excludes(rule, theirs)]
            clashing += [
                rule for rule in (ours, theirs) if rule and self._assigned.names_rule(rule)
            ]
            if not planned.visible.admits_rules(old, theirs, *clashing):
                continue
            if clashing and planned.winner is None:
                planned.add_conflicts([Conflict(Reason.SCHEMA, name=name, rule=clashing[0])], 1)
            if self._branch_wins or not clashing:
                for rule in filter(None, (ours, *clashing)):
                    if kept.pop(rule.name, None):
                        drop_rule(planned.dropped, rule)
                defined += [theirs] if theirs else []
        # Do not define a rule that the parent keeps under another name.
        present = {replace(rule, name="") for rule in kept.values()}
        for rule in defined:
            if replace(rule, name="") not in present:
                _define(planned.defined, rule)
        constraints = {
            replace(rule, name=""): (rule, side)
            for rules, side in ((defined, self._branch), (list(kept.values()), self._parent))
            for rule in rules
            if isinstance(rule, ConstraintInfo)
        }
        planned.constraints = list(constraints.values())
        steps = planned.dropped.steps + planned.defined.steps
        changes_constraints = any(isinstance(s, CreateConstraint | DropConstraint) for s in steps)
        if changes_constraints and self._parent.schema.is_closed:
            # Open the closed schema during the merge, and close it at the end. The data and the
            # declarations fit each other only after all three write sets.
            drop_rule(planned.dropped, CLOSED_SCHEMA)
            _define(planned.defined, CLOSED_SCHEMA)

    def create(self, nodes: EntityDiff, relationships: EntityDiff) -> tuple[IntArray, IntArray]:
        """Add the branch's new entities. Returns the nodes and the relationships left out."""
        parent = self._parent
        branch = self._branch
        # First the nodes, without those that a revert must not restore.
        new_nodes = nodes.created[~parent.nodes_alive(nodes.created)]
        unwanted = self._must_not_be_restored(new_nodes, True)
        wanted = structs.replace(nodes, created=_without(new_nodes, unwanted))
        reverted = RevertedNodes(branch, self._base, wanted, self._assigned.identities)
        duplicated = self._nodes_with_duplicates(reverted)
        new_nodes = wanted.created
        for ids in pages(new_nodes):
            copies.create_nodes(self._data, branch, ids)
        # Then find what the branch has changed or connected, but the parent has deleted.
        new_relationships = relationships.created[
            ~parent.relationships_alive(relationships.created)
        ]
        ends = branch.relationship_ends(new_relationships)
        gone_relationships = self._ids_deleted_in_parent(False, *relationships.properties.values())
        gone_nodes = self._ids_deleted_in_parent(
            True, *ends, *nodes.labels.values(), *nodes.properties.values()
        )
        self._record_conflicts(Reason.DELETED_IN_PARENT, gone_relationships, False)
        self._record_conflicts(Reason.DELETED_IN_PARENT, gone_nodes, True)
        left_out = _union()
        if self._branch_wins:
            self._restore_from_branch(gone_nodes, gone_relationships)
        else:
            left_out = new_relationships[np.isin(ends, _union(gone_nodes, unwanted)).any(axis=0)]
        # Leave out the relationships whose place a conflicting duplicate has taken.
        if self._is_revert:
            displaced = self._displaced_by_duplicates(
                _without(new_relationships, left_out), relationships, reverted
            )
            left_out = _union(left_out, displaced)
            left_out = _union(
                left_out, self._must_not_be_restored(_without(new_relationships, left_out), False)
            )
            self._data.restores_relationships |= len(left_out) < len(new_relationships)
        else:
            left_out = _union(
                left_out, self._displaced_by_restored(_without(new_relationships, left_out))
            )
        for ids in pages(_without(new_relationships, left_out), _RELATIONSHIPS_PER_STEP):
            self._check()
            copies.create_relationships(self._data, branch, ids, ids, branch.relationship_ends(ids))
        return _union(unwanted, duplicated), left_out

    def _must_not_be_restored(self, ids: IntArray, of_nodes: bool) -> IntArray:
        """Return the entities that a revert must not restore, and record them as conflicts."""
        if self._branch_wins or not self._is_revert:
            return _union()
        is_ruled_out = self._assigned.were_ruled_out(self._branch, ids, of_nodes)
        if of_nodes:  # a node that was loaded again is a duplicate, which a winner can resolve
            is_ruled_out[is_ruled_out] = ~self._have_taken_keys(ids[is_ruled_out])
        unwanted = ids[is_ruled_out | self._assigned.were_deleted(ids, of_nodes)]
        self._record_conflicts(Reason.DELETED_IN_PARENT, unwanted, of_nodes)
        if not self._assigned.is_incomplete:
            return unwanted
        self._record_conflicts(Reason.UNRECORDED, _without(ids, unwanted), of_nodes)
        return ids

    def _have_taken_keys(self, nodes: IntArray) -> BoolArray:
        """Whether another node of the parent has a unique key of each of the branch's nodes."""
        found = np.zeros(len(nodes), dtype=np.bool_)
        for index in self._parent.indexes():
            if index.constraint is not None and index.entity == NODE:
                for rows in pages(np.flatnonzero(self._branch.members(index, nodes))):
                    self._check()
                    keys = self._branch.values_of(index, nodes[rows])
                    places, holders = self._parent.index_lookup_rows(index, keys)
                    held_rows = rows[places]
                    has_other_holder = holders != nodes[held_rows]
                    found[held_rows[has_other_holder]] = True
        return found

    def _nodes_with_duplicates(self, reverted: RevertedNodes) -> IntArray:
        """Record the conflicting duplicates of reverted nodes that no constraint reports.

        Returns those of these reverted nodes that still exist in the parent.
        """
        if self._branch_wins or not self._is_revert:
            return _union()
        visible = self._planned.visible.views.parent
        new = diff(self._base, self._parent, self._check, keys=()).nodes.created
        new = new[visible.nodes_alive(new)]
        duplicates = reverted.duplicates_among(visible, new, self._check)
        ids = np.array(list(duplicates), dtype=np.int64)
        ids = ids[self._parent.nodes_alive(ids) | np.isin(ids, reverted.changed.created)]
        ids = ids[~self._have_taken_keys(ids)]
        self._record_duplicates({id: duplicates[id] for id in ids.tolist()}, True)
        is_stored = self._parent.nodes_alive(ids)
        if self._planned.winner is not None:
            self._planned.twins = {duplicates[id]: id for id in ids[~is_stored].tolist()}
        return ids[is_stored]

    def _record_duplicates(self, duplicates: dict[int, int], of_nodes: bool) -> IntArray:
        """Record a conflict for each duplicated entity unless a side wins, and return the ids."""
        if self._planned.winner is None:
            found = (
                Conflict(Reason.RECREATED, of_nodes, id, other=duplicates[id]) for id in duplicates
            )
            self._planned.add_conflicts(found, len(duplicates))
        return np.array(list(duplicates), dtype=np.int64)

    def _displaced_by_duplicates(
        self, restored: IntArray, changed: EntityDiff, nodes: RevertedNodes
    ) -> IntArray:
        """Return the relationships whose place is taken, and record them as conflicts."""
        if self._branch_wins:
            return _union()
        planned = self._planned
        replaced = self._ids_deleted_in_parent(False, changed.deleted)
        restoration = Restoration(self._branch, self._base, restored, replaced, nodes)
        duplicates = restoration.duplicates_in(planned.visible.views.parent, self._check)
        left_out = self._record_duplicates(duplicates, False)
        planned.restoration = restoration._replace(restored=_without(restored, left_out))
        return left_out

    def _displaced_by_restored(self, new: IntArray) -> IntArray:
        """Return the new relationships whose place a restored one has, and record the conflicts."""
        if self._branch_wins or self._has_undone is None or not len(new):
            return _union()
        planned = self._planned
        id_limit = self._base.next_relationship_id
        created = Restoration(self._branch, self._base, new, _union(), None, id_limit)
        duplicates = created.duplicates_in(planned.visible.views.parent, self._check)
        # The merge of another branch can also bring ids that are older than the base.
        left_out = self._record_duplicates(
            duplicates if duplicates and self._has_undone() else {}, False
        )
        planned.restoration = created._replace(restored=_without(new, left_out))
        return left_out

    def _restore_from_branch(self, nodes: IntArray, relationships: IntArray) -> None:
        """Restore entities that the parent has deleted, from their state in the branch."""
        branch = self._branch
        data = self._data
        nodes = self._ids_deleted_in_parent(True, nodes, *branch.relationship_ends(relationships))
        for ids in pages(nodes):
            copies.create_nodes(data, branch, ids)
            copies.copy_properties(data, branch, ids, ids, True)
        wanted = self._ids_deleted_in_parent(
            False, relationships, self._relationships_at(branch, nodes)
        )
        ends = branch.relationship_ends(wanted)
        # A relationship comes back only if both its ends exist or are restored here.
        missing = _without(self._ids_deleted_in_parent(True, *ends), nodes)
        for ids in pages(wanted[~np.isin(ends, missing).any(axis=0)], _RELATIONSHIPS_PER_STEP):
            copies.create_relationships(data, branch, ids, ids, branch.relationship_ends(ids))
            copies.copy_properties(data, branch, ids, ids, False)
            data.restores_relationships = True

    def _possibly_written_later(
        self, ids: IntArray, of_nodes: bool, key: str | None = None
    ) -> IntArray:
        """Return the entities that a later commit may have written, and record the conflicts."""
        if self._branch_wins or not self._assigned.is_incomplete:
            return _union()
        ids = ids[alive(self._parent, ids, of_nodes)]
        self._record_conflicts(Reason.UNRECORDED, ids, of_nodes, key)
        return ids

    def change(self, changed: EntityDiff, of_nodes: bool, left_out: IntArray) -> None:
        """Merge the branch's changes to properties and labels, except for the ids ``left_out``."""
        for label, ids in changed.labels.items():
            self._merge_label(label, ids, left_out)
        for key, ids in changed.properties.items():
            ids = _without(ids[~self._deleted_in_parent(ids, of_nodes)], left_out)
            self._merge_property(key, ids, of_nodes)

    def _merge_label(self, label: str, ids: IntArray, left_out: IntArray) -> None:
        """Set or remove ``label`` on the nodes ``ids``, as the branch has it.

        A label has only two states, so both sides cannot have changed it in different ways.
        """
        parent = self._parent
        has_in_branch = self._branch.has_label(ids, label)
        column = Column(True, "label", label)
        differs = has_in_branch != parent.has_label(ids, label)
        self.shared.assign(column, ids[~differs & parent.nodes_alive(ids)])
        differs &= parent.nodes_alive(ids) & ~np.isin(ids, left_out)
        # A revert leaves a label alone if a later commit has set it, or may have.
        if not self._branch_wins:
            differs &= ~self._assigned.in_column(parent, ids, column)
            differs &= ~np.isin(ids, self._possibly_written_later(ids[differs], True))
        for page in pages(ids[differs & has_in_branch]):
            self._data.add_label(page, label)
        for page in pages(ids[differs & ~has_in_branch]):
            self._data.remove_label(page, label)

    def _merge_property(self, key: str, ids: IntArray, of_nodes: bool) -> None:
        """Copy the branch's values of ``key`` for the entities ``ids``, or record conflicts."""
        parent = self._parent
        column = Column(of_nodes, "property", key)
        is_shared = same_property(parent, self._branch, ids, key, of_nodes, self._check)
        self.shared.assign(column, ids[is_shared])
        ids = ids[~is_shared]
        # The two sides now differ. That is a conflict if the parent has changed the value, too.
        is_conflict = ~same_property(parent, self._base, ids, key, of_nodes, self._check)
        if self._is_revert:
            assigned = self._assigned.in_column(parent, ids, column)
            is_conflict |= assigned & alive(parent, ids, of_nodes)
        self._record_conflicts(Reason.PROPERTY, ids[is_conflict], of_nodes, key)
        if not self._branch_wins:
            ids = ids[~is_conflict]
            ids = _without(ids, self._possibly_written_later(ids, of_nodes, key))
        put = self._data.set_node_property if of_nodes else self._data.set_relationship_property
        for page in pages(ids):
            put(page, key, values(self._branch, page, key, of_nodes))

    def delete(self, nodes: IntArray, relationships: IntArray) -> None:
        """Add the branch's deletions. Unless it wins, keep what the parent has changed since."""
        parent = self._parent
        for of_nodes, ids in ((True, nodes), (False, relationships)):
            self.shared.assign(Column(of_nodes, "deleted"), ids[~alive(parent, ids, of_nodes)])
        nodes = nodes[parent.nodes_alive(nodes)]
        relationships = relationships[parent.relationships_alive(relationships)]
        if not self._branch_wins:
            # A kept relationship keeps its ends, and a kept node keeps its relationships.
            kept_relationships = self._kept_by_parent(relationships, False)
            needed = _union(
                self._kept_by_parent(nodes, True), *parent.relationship_ends(kept_relationships)
            )
            stays = np.isin(nodes, needed)
            kept_relationships = _union(
                kept_relationships, self._relationships_at(parent, nodes[stays])
            )
            nodes = nodes[~stays]
            relationships = _without(relationships, kept_relationships)
        deleted = _union(relationships, self._relationships_at(parent, nodes))
        for ids in pages(deleted, _RELATIONSHIPS_PER_STEP):
            self._data.delete_relationships(ids)
        for ids in pages(nodes):
            self._data.delete_nodes(ids)

    def _kept_by_parent(self, deleted: IntArray, of_nodes: bool) -> IntArray:
        """Return the entities that the branch has deleted and the parent has changed.

        They are recorded as conflicts, unless one side was chosen to win.
        """
        changed = _union(*(self._changed_in_parent(ids, of_nodes) for ids in pages(deleted)))
        self._record_conflicts(Reason.DELETED_IN_BRANCH, changed, of_nodes)
        return _union(changed, self._possibly_written_later(_without(deleted, changed), of_nodes))

    def _changed_in_parent(self, ids: IntArray, of_nodes: bool) -> IntArray:
        """Return the entities with changed properties or labels, or with new relationships.

        A branch's merge ignores changes to hidden properties, since the user could also delete the
        entity directly in the parent.
        """
        base, parent, _ = self._planned.visible.views
        self._check()
        changed = self._assigned.still_held(self._parent, ids, of_nodes)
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


def lacks_changes(sides: Sides, fork: Root, check: Check) -> bool:
    """Whether a revert that is written to a branch with the base ``fork`` could miss the parent.

    That is so if something which it changes is in ``fork`` as in neither the base nor the parent.
    """
    base, parent, _ = sides
    changed = diff(base, sides.branch, check)
    for of_nodes, entity_diff in ((True, changed.nodes), (False, changed.relationships)):
        ids = _union(entity_diff.created, entity_diff.deleted)
        exist = alive(fork, ids, of_nodes)
        if ((exist != alive(base, ids, of_nodes)) & (exist != alive(parent, ids, of_nodes))).any():
            return True
        for key, ids in entity_diff.properties.items():
            ids = ids[~same_property(fork, base, ids, key, of_nodes, check)]
            if not same_property(fork, parent, ids, key, of_nodes, check).all():
                return True
        for label, ids in entity_diff.labels.items():
            has_in_fork = fork.has_label(ids, label)
            if (
                (has_in_fork != base.has_label(ids, label))
                & (has_in_fork != parent.has_label(ids, label))
            ).any():
                return True
    old, ours, theirs, forked = map(rules_of, (*sides, fork))
    names = (name for name in old | theirs if old.get(name) != theirs.get(name))
    return any(forked.get(name) not in (old.get(name), ours.get(name)) for name in names)


def _excludes(rule: Rule, new: Rule | None) -> bool:
    """Whether two indexes or constraints are incompatible, such as two types for one property."""
    if new is None or not _are_related(rule, new):
        return False
    if replace(rule, name=new.name) == new:
        return False
    # Let the schema itself decide: try to define both in an empty graph.
    root = Root.empty()
    try:
        for each in (rule, new):
            _define(write_set := WriteSet(allows_nested=True), each)
            root.apply(write_set)
    except GraphError:
        return True
    return False


def _are_related(rule: Rule, new: Rule) -> bool:
    """Whether two rules concern the same label or properties, so that they could clash."""
    if (rule.label, rule.properties) == (new.label, new.properties):
        return True
    if not (isinstance(rule, ConstraintInfo) and isinstance(new, ConstraintInfo)):
        return False
    if rule.label == new.label:
        return rule.is_dependent != new.is_dependent
    return rule.label == new.enforced_label or new.label == rule.enforced_label


def drop_rule(write_set: WriteSet, rule: Rule) -> None:
    """Add a step to ``write_set`` that drops an index or a constraint."""
    is_constraint = isinstance(rule, ConstraintInfo)
    (write_set.drop_constraint if is_constraint else write_set.drop_index)(rule.name)


def _define(write_set: WriteSet, rule: Rule) -> None:
    """Add a step that creates an index or constraint.

    An index is skipped if the parent already has an equivalent one.
    """
    if isinstance(rule, ConstraintInfo):
        write_set.create_constraint(rule.spec)
    else:
        common = rule.label, rule.properties, rule.kind, rule.name, rule.entity
        spec = IndexSpec(*common, rule.more_labels, rule.options)
        write_set.create_index(spec, if_not_exists=True)
