"""Finds out whether a branch shows a user what its parent has hidden since the branch began.

Privileges are checked against the labels and values of the graph that is read, and a branch keeps
those of its base. Only the labels and properties that the user's rules test are compared, and only
in the chunks that the two roots do not share.
"""

from collections.abc import Iterator

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.rules import ReadRules, read_rules
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.branches.cells import changed_names
from rayft.graph.branches.diff import alive, pages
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
