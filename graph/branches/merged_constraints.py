"""Finds the constraint violations that a merge or a revert would cause, and resolves duplicates.

``merge.merge`` plans the changes to the *parent* graph as a ``BranchMerge``, here called
``planned``. The entry point ``check_constraints`` then applies them to ``merged``, a scratch copy
of the parent without constraints, and looks for violations there. Each constraint is known to hold
in the parent or in the branch, so only the entities that differ from that graph are checked.

Example of a merge: ``email`` is unique, and the parent and the branch have each created a user with
the same address. Two such entities are a *duplicate*: ``ours`` has the key in the parent, and
``theirs`` in the branch. That is a conflict, unless the user has chosen a side to win
(``planned.winner``). Then the entity of the losing side gives way:

==========================  ========================================================================
If the losing entity        then
==========================  ========================================================================
exists on both sides        it gets the key that it has on the winning side
is a new relationship       it is left out, or deleted
is a new node               the two nodes are *folded* into one, with all their labels, properties
                            and relationships; where both have a property, the winning value stays
==========================  ========================================================================

No other violation is resolved, since that would take deleting data or dropping the constraint.

A *revert* undoes past commits. It is planned as a merge whose "branch" is the graph before those
commits, whose base is the graph after them, and whose parent is the present graph.

Example of a revert: a commit deletes ``(:User {id: 7})``, and a client later creates such a node
again. Reverting the deletion brings back the *restored* node beside the *later* one, and without a
constraint on ``id`` that is no violation. ``duplicate_nodes.py`` finds such pairs. If the present
graph wins, ``planned.twins`` maps the later node's id to the restored node's id, and the restored
node is folded into the later one here.

In the code, a *rule* is a constraint, and a ``Root`` is one version of a graph. ``planned.check()``
checks no constraint: it is a cancellation hook, which raises if the work must stop.
"""

from collections.abc import Iterator
from typing import Any, Final

import numpy as np

from rayft.graph.branches.conflicts import Conflict, Reason, Side
from rayft.graph.branches.copies import Ends, copy_relationships
from rayft.graph.branches.diff import Diff, alive, diff, pages
from rayft.graph.branches.merge import BranchMerge, Winner, drop_rule, merge
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.property_types import first_of_other_type
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.schema import (
    CLOSED_SCHEMA,
    NODE,
    RELATIONSHIP,
    TYPE,
    UNIQUE,
    ConstraintInfo,
    Schema,
)
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.graph_type_checks import stored_violations
from rayft.graph.values.vector import IntArray, Vector

# The maximum number of rounds of resolving duplicates: the key that a losing entity gets back may
# itself be a duplicate. Violations that remain are reported as conflicts.
_ROUNDS_MAX: Final = 32


def check_constraints(planned: BranchMerge) -> None:
    """Add constraint violations to a merge's conflicts. The winner, if any, resolves duplicates."""
    parent = planned.sides.parent
    if not (planned.constraints or parent.schema.is_closed or planned.twins):
        return
    # Drop all constraints and indexes from the fork, so that the data applies in any case. The
    # constraints that belong to an element type of the graph type (``is_dependent``) go first.
    merged = parent.fork()
    dropped = WriteSet()
    for rule in sorted(parent.schema.constraints.values(), key=lambda one: not one.is_dependent):
        drop_rule(dropped, rule)
    for index in parent.indexes():
        if index.properties and index.constraint is None:
            drop_rule(dropped, index)
    merged.apply(dropped)
    merged.apply(planned.data)
    violations = list(_violations(planned, merged))
    rounds = 0
    while planned.winner is not None and rounds < _ROUNDS_MAX:
        resolution = _DuplicateResolver(planned, planned.winner, merged).of(violations, rounds == 0)
        if resolution.empty:
            break
        merged.apply(resolution)
        violations = list(_violations(planned, merged))
        rounds = rounds + 1
    violations += _graph_type_violations(planned, merged)
    planned.add_conflicts(violations, len(violations))
    # If duplicates were resolved, ``planned.data`` is outdated. Merging ``merged`` as a branch of
    # an unchanged parent (base = parent) gives one write set that leads from the parent to it.
    if rounds:
        data = merge(parent, parent, merged, planned.check).data
        data.restores_relationships = planned.data.restores_relationships
        planned.data = data


def _violations(planned: BranchMerge, merged: Root) -> Iterator[Conflict]:
    """Yield the constraint violations in ``merged`` that are visible to the merging user."""
    keys = {key for rule, _ in planned.constraints for key in rule.properties}
    # Each constraint comes with the graph, parent or branch, in which it is known to hold. The
    # difference between that graph and ``merged`` is computed once, and cached by ``id(graph)``.
    diffs: dict[int, Diff] = {}
    for rule, valid_root in planned.constraints:
        # Only uniqueness, existence, key and type constraints are about property values. The others
        # are left to ``_graph_type_violations``.
        if not rule.is_on_values:
            continue
        if id(valid_root) not in diffs:
            diffs[id(valid_root)] = diff(valid_root, merged, planned.check, keys)
        of_nodes = rule.entity == NODE
        changed = diffs[id(valid_root)].nodes if of_nodes else diffs[id(valid_root)].relationships
        # Check the entities that are new, or whose constrained label or properties have changed.
        parts = [changed.labels.get(rule.label), *map(changed.properties.get, rule.properties)]
        ids = distinct(np.concatenate([changed.created, *(p for p in parts if p is not None)]))
        ids = ids[merged.members(rule, ids)]
        if rule.kind != UNIQUE:
            for page in pages(ids):
                planned.check()
                for each in page[_invalid_rows(rule, merged.values_of(rule, page))].tolist():
                    if planned.visible.admits([each], rule.properties, of_nodes):
                        yield Conflict(Reason.CONSTRAINT, of_nodes, each, rule.name, rule=rule)
        if rule.indexed:  # a uniqueness or key constraint
            yield from _uniqueness_violations(planned, rule, valid_root, merged, ids)


def _graph_type_violations(planned: BranchMerge, merged: Root) -> Iterator[Conflict]:
    """Yield the missing labels, and the undeclared names if the parent's schema is closed."""
    parent = planned.sides.parent
    rules = {rule.name: rule for rule, _ in planned.constraints}
    if parent.schema.is_closed:
        rules[CLOSED_SCHEMA.name] = CLOSED_SCHEMA
    schema = Schema(None, rules)
    # A closed schema allows only declared names. ``enforcing`` has the constraints that require a
    # node to have some label.
    if not (schema.is_closed or schema.enforcing):
        return
    # The parent's entities are known to be valid only if the constraints stay the same.
    valid = parent if planned.dropped.empty and planned.defined.empty else Root.empty()
    changed = diff(valid, merged, planned.check)
    relationships = [changed.relationships.ids()]
    # A change of a node's labels can also invalidate the relationships at that node.
    for ids in changed.nodes.labels.values():
        relationships += [merged.expand(p, "both")[1] for p in pages(ids[valid.nodes_alive(ids)])]
    suspects = {NODE: changed.nodes.ids(), RELATIONSHIP: distinct(np.concatenate(relationships))}
    for entity, ids in suspects.items():
        of_nodes = entity == NODE
        for page in pages(ids[alive(merged, ids, of_nodes)]):
            planned.check()
            for rule, _, id, names, key in stored_violations(merged, schema, entity, page):
                if not planned.visible.admits([id], [key] if key else [], of_nodes):
                    continue
                if rule is CLOSED_SCHEMA:
                    yield Conflict(Reason.UNDECLARED, of_nodes, id, key or min(names, default=None))
                else:
                    yield Conflict(Reason.CONSTRAINT, of_nodes, id, rule.name, rule=rule)


def _invalid_rows(rule: ConstraintInfo, columns: list[Vector]) -> list[int] | IntArray:
    """The rows that lack a required property, or have one of another type."""
    if rule.kind != TYPE:
        return np.flatnonzero(np.logical_or.reduce([column.null_mask() for column in columns]))
    (column,) = columns
    first = first_of_other_type(rule.type, column)
    rows = () if first is None else range(first, len(column))
    return [row for row in rows if first_of_other_type(rule.type, column.slice(row, row + 1)) == 0]


def _uniqueness_violations(
    planned: BranchMerge, rule: ConstraintInfo, side: Root, merged: Root, changed: IntArray
) -> Iterator[Conflict]:
    """Yield the violations of a uniqueness constraint in ``merged``.

    ``side`` is the graph, parent or branch, in which the constraint is known to hold. It need not
    be the winning one. Only the entities ``changed`` differ between it and ``merged``.
    """
    index = side.schema.indexes[rule.name]
    of_nodes = rule.entity == NODE

    def keys_in(root: Root, ids: IntArray) -> Iterator[tuple[int, Any]]:
        """Yield (id, key), except for keys with a null or NaN, which need not be unique."""
        for page in pages(ids[root.members(rule, ids)]):
            planned.check()
            pairs = zip(page.tolist(), index.keys(root.values_of(rule, page)), strict=True)
            yield from (pair for pair in pairs if complete(pair[1]))

    # Group the changed entities, and those that hold their keys in ``side``, by their merged key.
    holders_in_side = (
        side.index_lookup_rows(index.info, merged.values_of(rule, p))[1] for p in pages(changed)
    )
    holders: dict[Any, list[int]] = {}
    for holder, key in keys_in(merged, distinct(np.concatenate([changed, *holders_in_side]))):
        holders.setdefault(key, []).append(holder)
    groups = {key: group for key, group in holders.items() if len(group) > 1}
    ids = np.array([each for group in groups.values() for each in group], dtype=np.int64)
    # ``sides`` is (base, parent, branch). Look up the keys that these entities have in the last
    # two.
    in_parent, in_branch = (dict(keys_in(root, ids)) for root in planned.sides[1:])
    for key, group in groups.items():
        if not planned.visible.admits(group, rule.properties, of_nodes):
            continue
        # A duplicate is exactly two entities, of which each side has given the key to one.
        ours, theirs = ([e for e in group if keys.get(e) == key] for keys in (in_parent, in_branch))
        is_duplicate = len(ours) == len(theirs) == 1 and sorted(ours + theirs) == group
        reason = Reason.DUPLICATE if is_duplicate else Reason.CONSTRAINT
        other = (ours or group)[0]
        for each in group:
            if each != other:
                yield Conflict(reason, of_nodes, each, rule.name, other, rule)


def _shapes(root: Root, ids: IntArray, ends: Ends) -> Iterator[tuple[int, ...]]:
    """Yield each relationship's *shape*: (number of its type, start node, end node)."""
    return map(tuple, np.column_stack((root.relationship_types(ids), *ends)).tolist())


class _DuplicateResolver:
    """Builds a write set that resolves duplicate unique keys in ``merged``.

    Each entity takes part in at most one resolution per write set.
    """

    def __init__(self, planned: BranchMerge, winner: Winner, merged: Root) -> None:
        self._planned = planned
        self._winner = winner
        self._merged = merged
        # Maps (whether of nodes, property key) to the new values by entity id.
        self._new_values: dict[tuple[bool, str], dict[int, Any]] = {}
        self._labels: dict[tuple[bool, str], list[int]] = {}  # (whether to add, label) -> node ids
        self._folded: dict[int, int] = {}  # maps each removed duplicate to its surviving node
        self._deleted: list[int] = []  # the relationships to delete

    def of(self, conflicts: list[Conflict], is_first: bool) -> WriteSet:
        """Return the write set for one round. The first round folds a revert's twins, if any."""
        if is_first and self._planned.twins:
            for later, restored in self._planned.twins.items():
                self._fold_node(restored, later, overwrites=False)
            return self._write_set()
        duplicates = [each for each in conflicts if each.reason is Reason.DUPLICATE]
        # Resolve duplicate relationships first, since combining two nodes gives the moved
        # relationships new ids.
        of_nodes = all(each.of_nodes for each in duplicates)
        resolved_ids = set[int]()
        for _, is_node, theirs, _, ours, rule in duplicates:
            assert ours is not None and theirs is not None and isinstance(rule, ConstraintInfo)
            if is_node is of_nodes and resolved_ids.isdisjoint((ours, theirs)):
                self._planned.check()
                resolved_ids.update((ours, theirs))
                self._resolve(rule, ours, theirs)
        return self._write_set()

    def _resolve(self, rule: ConstraintInfo, ours: int, theirs: int) -> None:
        """Make the losing entity of one duplicate give way, as the module's table describes."""
        _, parent, branch = self._planned.sides
        of_nodes = rule.entity == NODE
        parent_wins = self._winner.side is Side.PARENT
        winning_root, winning_id, losing_id = (
            (parent, ours, theirs) if parent_wins else (branch, theirs, ours)
        )
        # The loser exists on the winning side, too, and takes the key that it has there.
        if winning_root.is_member(rule, losing_id):
            held = (
                winning_root.node_properties if of_nodes else winning_root.relationship_properties
            )(losing_id)
            for key in rule.properties:
                self._new_values.setdefault((of_nodes, key), {})[losing_id] = held.get(key)
        elif not of_nodes:
            self._deleted.append(losing_id)
        # On the winning side the loser lacks the constraint's label, so it loses that label.
        elif winning_root.has_node(losing_id):
            self._labels.setdefault((False, rule.label), []).append(losing_id)
        elif parent.has_node(winning_id):
            self._fold_node(losing_id, winning_id, overwrites=False)
        else:  # keep the parent's node, since the parent's clients know its id
            self._fold_node(winning_id, losing_id, overwrites=True)

    def _fold_node(self, source: int, target: int, *, overwrites: bool) -> None:
        """Plan to move the labels and properties of ``source`` to ``target``, and to delete it.

        With ``overwrites``, the values of ``source`` win. Nothing is planned if any of it is
        hidden.
        """
        removed_node = self._merged.node(source)
        surviving_node = self._merged.node(target)
        if not self._planned.visible.admits([source, target], removed_node.properties, True):
            return
        self._folded[source] = target
        for key, value in removed_node.properties.items():
            if overwrites or key not in surviving_node.properties:
                self._new_values.setdefault((True, key), {})[target] = value
        for label in removed_node.labels:
            self._labels.setdefault((True, label), []).append(target)

    def _later_relationship_shapes(self, nodes: IntArray) -> set[tuple[int, ...]]:
        """The shapes of the relationships at ``nodes`` that were created after reverted commits.

        Folding does not copy a relationship with such a shape. A client that has created a deleted
        node again may have created its relationships again too, and would not want each twice. In
        an ordinary merge, neither side's relationships replace the other's, so all are kept and the
        result is empty. It is also empty if the past (the "branch") wins the revert.
        """
        if not self._planned.is_revert or self._winner.side is Side.BRANCH:
            return set()
        base, _, branch = self._planned.sides
        ids = self._merged.expand(nodes, "both")[1]
        ids = ids[~base.relationships_alive(ids) & ~branch.relationships_alive(ids)]
        return set(_shapes(self._merged, ids, self._merged.relationship_ends(ids)))

    def _write_set(self) -> WriteSet:
        """Turn the planned changes into a write set."""
        data = WriteSet(allows_nested=True)
        merged = self._merged
        for (of_nodes, key), value_by_id in self._new_values.items():
            put = data.set_node_property if of_nodes else data.set_relationship_property
            put(np.array(list(value_by_id)), key, Vector.objects(list(value_by_id.values())))
        for (adds, label), nodes in self._labels.items():
            (data.add_label if adds else data.remove_label)(np.array(nodes), label)
        if self._deleted:
            data.delete_relationships(np.array(sorted(self._deleted)))
        if self._folded:
            # Copy each relationship of a folded node to the surviving node; a revert skips those
            # that were created again there. Then delete the old relationships and the folded nodes.
            folded, survivors = map(np.array, zip(*sorted(self._folded.items()), strict=True))
            existing_shapes = self._later_relationship_shapes(survivors)
            allocator = self._winner.ids
            for ids in pages(distinct(merged.expand(folded, "both")[1])):
                starts, ends = (each.copy() for each in merged.relationship_ends(ids))
                # Replace each end that is a folded node by its survivor.
                for nodes_at in (starts, ends):
                    moved = among(nodes_at, folded)
                    moved_nodes = nodes_at[moved]
                    places_in_folded = np.searchsorted(folded, moved_nodes)
                    nodes_at[moved] = survivors[places_in_folded]
                rows = np.array(
                    [one not in existing_shapes for one in _shapes(merged, ids, (starts, ends))]
                )
                copy_relationships(data, merged, ids[rows], (starts[rows], ends[rows]), allocator)
                data.delete_relationships(ids)
            data.delete_nodes(folded)
        return data
