"""Finds out whether a branch shows a user what its parent has hidden since the branch began.

Privileges are checked against the labels and values of the graph that is read, and a branch keeps
those of its base. Only the labels and properties that the user's rules test are compared, and only
in the chunks that the two roots do not share. A deleted entity has no labels or values left, so
those must be compared when it is deleted. The same holds for one that is revealed again.

For example, a user may not read nodes with the label ``Secret``. If the parent gives a node that
label after the branch began, the branch still shows the node. The *base* is the parent as it was
when the branch began. The *tested* names are the labels and keys that privileges depend on.
``has_hidden_since`` compares two states, and ``ParentStep`` examines a single commit of the parent.
"""

from collections.abc import Iterator, Set

import numpy as np

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.rules import read_rules
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.branches.cells import changed_cells, changed_names
from rayft.graph.branches.diff import alive, diff, pages, same_property
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import BoolArray, IntArray


def has_hidden_since(base: Root, parent: Root, restrictions: Restrictions) -> bool:
    """Whether ``parent`` hides an entity or a property that the user can read in ``base``."""
    rules = read_rules(restrictions)
    base_visibility = Visibility(base, rules)
    parent_visibility = Visibility(parent, rules)
    for of_nodes in (True, False):
        entity_rules = rules.nodes if of_nodes else rules.relationships
        for changed in _possibly_changed_pages(
            base, parent, rules.tested_labels, rules.condition_keys, of_nodes
        ):
            ids = changed[alive(base, changed, of_nodes) & alive(parent, changed, of_nodes)]
            ids = ids[base_visibility.entities(ids, of_nodes)]
            if not parent_visibility.allowed(entity_rules, ids, of_nodes).all():
                return True
            if rules.hides_keys[of_nodes] and _hides_value(
                base_visibility, parent_visibility, ids, of_nodes
            ):
                return True
    return False


def tested_names(restrictions: Restrictions) -> frozenset[str]:
    """The labels and keys that decide what a user sees."""
    rules = read_rules(restrictions)
    return rules.tested_labels | rules.condition_keys


def has_lost_any(base: Root, parent: Root) -> bool:
    """Whether ``parent`` lacks an entity, a label or a value that ``base`` has."""
    changed = diff(base, parent)
    return any(
        _have_lost(base, parent, ids[alive(base, ids, of_nodes)], of_nodes).any()
        for of_nodes, entity_diff in ((True, changed.nodes), (False, changed.relationships))
        for ids in pages(entity_diff.ids())
    )


class ParentStep:
    """A commit of a parent, from ``before`` to ``after``. Privileges test the ``tested`` names."""

    def __init__(self, before: Root, after: Root, tested: Set[str]) -> None:
        self._before = before
        self._after = after
        # The entities that the commit deletes, and those that it may reveal, by ``of_nodes``.
        self._entities: dict[bool, IntArray] = {}
        for of_nodes, old, new in (
            (True, before.alive, after.alive),
            (False, before.table, after.table),
        ):
            ids = changed_cells(old, new, lambda: None, (old.packing, new.packing))
            parts = [ids[~alive(after, ids, of_nodes)]]
            parts += _possibly_changed_pages(before, after, tested, tested, of_nodes)
            ids = distinct(np.concatenate(parts))
            self._entities[of_nodes] = ids[alive(before, ids, of_nodes)]
        self.entity_count = sum(map(len, self._entities.values()))

    def hiding_names(self, base: Root, names: Set[str]) -> Iterator[str]:
        """Yield those ``names`` that may have hidden data of ``base`` which is now gone."""
        for of_nodes, all_ids in self._entities.items():
            for ids in pages(all_ids[alive(base, all_ids, of_nodes)]):
                for name, changed_ids in _changed_by_name(base, self._before, ids, of_nodes, names):
                    if _have_lost(base, self._after, changed_ids, of_nodes, name).any():
                        yield name


def _changed_by_name(
    base: Root, parent: Root, ids: IntArray, of_nodes: bool, names: Set[str]
) -> Iterator[tuple[str, IntArray]]:
    """Yield labels and keys among ``names``, each with the entities in which it has changed."""
    roots = base, parent
    keys = {key for root in roots for key, _ in root.keys_held(ids, of_nodes=of_nodes)}
    for key in keys & names:
        yield key, ids[~same_property(base, parent, ids, key, of_nodes, lambda: None)]
    sets = (labels for root in roots if of_nodes for labels in root.label_sets(ids)[1])
    for label in set[str]().union(*sets) & names:
        yield label, ids[base.has_label(ids, label) != parent.has_label(ids, label)]


def _have_lost(
    base: Root, parent: Root, ids: IntArray, of_nodes: bool, ignored: str = ""
) -> BoolArray:
    """Whether ``parent`` lacks each entity of ``base``, or a value, label or relationship of it."""
    lost = ~alive(parent, ids, of_nodes)
    if lost.all():
        return lost
    for key, rows in base.keys_held(ids, of_nodes=of_nodes):
        if key != ignored:
            lost[rows] |= ~same_property(base, parent, ids[rows], key, of_nodes, lambda: None)
    if of_nodes:
        for label in set[str]().union(*base.label_sets(ids)[1]) - {ignored}:
            lost |= base.has_label(ids, label) & ~parent.has_label(ids, label)
        ends, relationships, _ = base.expand(ids, "both")
        lost[ends[_have_lost(base, parent, relationships, False)]] = True
    return lost


def _possibly_changed_pages(
    base: Root, parent: Root, labels: Set[str], keys: Set[str], of_nodes: bool
) -> Iterator[IntArray]:
    """Yield pages of the entities in which one of these labels or keys may differ."""
    roots = base, parent
    tables = []
    if of_nodes and labels:
        members = [(root.label_names, root.labels_members) for root in roots]
        tables.append(changed_names(members[0], members[1], lambda: None, labels))
    if keys:
        columns = [
            (root.key_names, root.node_columns if of_nodes else root.relationship_columns)
            for root in roots
        ]
        tables.append(changed_names(columns[0], columns[1], lambda: None, keys))
    for table in tables:
        for _, ids in table:
            yield from pages(ids)


def _hides_value(
    base_visibility: Visibility, parent_visibility: Visibility, ids: IntArray, of_nodes: bool
) -> bool:
    """Whether one of these entities has a property in the base that is hidden only now."""
    for key, rows in base_visibility.root.keys_held(ids, of_nodes=of_nodes):
        holders = ids[rows]
        if (
            base_visibility.keys(holders, key, of_nodes)
            & ~parent_visibility.keys(holders, key, of_nodes)
        ).any():
            return True
    return False
