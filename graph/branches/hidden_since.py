"""Finds out whether a branch shows a user what its parent has hidden since the branch began.

Privileges are checked against the labels and values of the graph that is read, and a branch keeps
those of its base. Only the labels and properties that the user's rules test are compared, and only
in the chunks that the two roots do not share. A deleted entity has no labels or values left, so
those must be compared when it is deleted.
"""

from collections.abc import Iterable, Iterator, Set

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.rules import ReadRules, read_rules
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.branches.cells import changed_cells, changed_names
from rayft.graph.branches.diff import alive, pages, same_property
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray


def has_hidden_since(base: Root, parent: Root, restrictions: Restrictions) -> bool:
    """Whether ``parent`` hides an entity or a property that the user can read in ``base``."""
    rules = read_rules(restrictions)
    then = Visibility(base, rules)
    now = Visibility(parent, rules)
    for of_nodes in (True, False):
        found = rules.nodes if of_nodes else rules.relationships
        for changed in _changed(base, parent, rules, of_nodes):
            ids = changed[alive(base, changed, of_nodes) & alive(parent, changed, of_nodes)]
            ids = ids[then.entities(ids, of_nodes)]
            if not now.allowed(found, ids, of_nodes).all():
                return True
            if rules.hides_keys[of_nodes] and _hides_value(then, now, ids, of_nodes):
                return True
    return False


def tests_any(restrictions: Restrictions, names: Iterable[str]) -> bool:
    """Whether one of these labels or keys decides what a user sees."""
    rules = read_rules(restrictions)
    return any(name in rules.tested_labels or name in rules.condition_keys for name in names)


def deleted_between(before: Root, after: Root) -> dict[bool, IntArray]:
    """The entities that only ``before`` has, keyed by whether they are nodes."""
    found = {}
    for of_nodes, old, new in (
        (True, before.alive, after.alive),
        (False, before.table, after.table),
    ):
        ids = changed_cells(old, new, lambda: None, (old.packing, new.packing))
        found[of_nodes] = ids[alive(before, ids, of_nodes) & ~alive(after, ids, of_nodes)]
    return found


def differing_names(
    base: Root, parent: Root, entities: dict[bool, IntArray], names: Set[str]
) -> Iterator[str]:
    """Yield the labels and keys among ``names`` in which the parent has changed these entities."""
    roots = base, parent
    for of_nodes, all_ids in entities.items():
        for ids in pages(all_ids[alive(base, all_ids, of_nodes)]):
            keys = {key for root in roots for key, _ in root.keys_held(ids, of_nodes=of_nodes)}
            for key in keys & names:
                if not same_property(base, parent, ids, key, of_nodes, lambda: None).all():
                    yield key
            sets = (labels for root in roots if of_nodes for labels in root.label_sets(ids)[1])
            for label in set[str]().union(*sets) & names:
                if (base.has_label(ids, label) != parent.has_label(ids, label)).any():
                    yield label


def _changed(base: Root, parent: Root, rules: ReadRules, of_nodes: bool) -> Iterator[IntArray]:
    """Yield pages of the entities in which a label or a value that is tested may differ."""
    roots = base, parent
    tables = []
    if of_nodes and rules.tested_labels:
        members = [(root.label_names, root.labels_members) for root in roots]
        tables.append(changed_names(members[0], members[1], lambda: None, rules.tested_labels))
    if rules.condition_keys:
        columns = [
            (root.key_names, root.node_columns if of_nodes else root.relationship_columns)
            for root in roots
        ]
        tables.append(changed_names(columns[0], columns[1], lambda: None, rules.condition_keys))
    for table in tables:
        for _, ids in table:
            yield from pages(ids)


def _hides_value(then: Visibility, now: Visibility, ids: IntArray, of_nodes: bool) -> bool:
    """Whether one of these entities has a property in the base that is hidden only now."""
    for key, rows in then.root.keys_held(ids, of_nodes=of_nodes):
        holders = ids[rows]
        if (then.keys(holders, key, of_nodes) & ~now.keys(holders, key, of_nodes)).any():
            return True
    return False
