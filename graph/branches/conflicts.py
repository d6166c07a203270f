"""Defines the conflicts of a merge or a revert, and formats them as result rows.

``merge.py`` finds the conflicts. A row shows each side's values only as the user may see them.

A merge carries a branch's changes since the *base* into its parent. A revert is run as a merge,
too: its "branch" is the state before the reverted commits, and its "parent" is the present. A
*rule* is an index or a constraint.

For example, if a user's ``age`` was 30, the parent has made it 31 and the branch 32, the row has
the ``kind`` "property", the ``name`` "age", and the values 30, 31 and 32 in ``base``, ``parent``
and ``branch``.
"""

from collections.abc import Mapping
from enum import Enum
from itertools import islice
from typing import Any, Final, NamedTuple

from rayft.graph.branches.diff import Rule, rules_of
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.schema import NODE, RANGE, UNIQUE, IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship

# The columns of SHOW BRANCH CONFLICTS.
COLUMNS: Final = (
    "entity",
    "id",
    "name",
    "reason",
    "kind",
    "labels",
    "key",
    "base",
    "parent",
    "branch",
    "otherId",
)
# A revert merges the state before a range into the present. Its base is the state after the range.
REVERT_SIDES: Final = {"base": "after", "parent": "present", "branch": "before"}
REVERT_COLUMNS: Final = tuple(REVERT_SIDES.get(name, name) for name in COLUMNS)
# The property keys that identify an entity whose label has no index.
_USUAL_KEYS: Final = ("id", "key", "name", "title")


class Side(Enum):
    """The side chosen to win the conflicts of a merge."""

    PARENT = "parent"
    BRANCH = "branch"


class Sides(NamedTuple):
    """The three graphs of a merge. ``base`` is the state from which the branch began."""

    base: Root
    parent: Root
    branch: Root


class Reason(Enum):
    """Why a change of the branch cannot be merged. The values are those of the column ``kind``."""

    PROPERTY = "property"
    DELETED_IN_PARENT = "deletedInParent"
    DELETED_IN_BRANCH = "deletedInBranch"
    SCHEMA = "schema"
    DUPLICATE = "duplicate"
    CONSTRAINT = "constraint"
    UNDECLARED = "undeclared"
    RECREATED = "recreated"
    UNRECORDED = "unrecorded"  # only in a revert, and in the merge of a branch that has one


_SENTENCES: Final = {
    Reason.PROPERTY: "both have changed the property",
    Reason.DELETED_IN_PARENT: "the parent has deleted what the branch has changed or connected",
    Reason.DELETED_IN_BRANCH: "the branch has deleted what the parent has changed or connected",
    Reason.SCHEMA: "both have changed the index or constraint of this name",
    Reason.DUPLICATE: "each side has given this unique key to another entity",
    Reason.CONSTRAINT: "the merged data would break the constraint",
    Reason.UNDECLARED: "the closed schema would not declare this label, type or property",
    Reason.RECREATED: "the parent has created or restored another one in its place",
    Reason.UNRECORDED: "a later commit may have written it, and the past has no record of that",
}
# The kind and the reason with which a revert shows a conflict, where they differ from a merge's.
_IN_REVERTS: Final = {
    Reason.PROPERTY: ("property", "a later commit has set the property again"),
    Reason.DELETED_IN_PARENT: (
        "deletedLater",
        "a later commit has deleted what the revert would change, connect or restore",
    ),
    Reason.DELETED_IN_BRANCH: (
        "usedLater",
        "a later commit has written or connected what the revert would delete",
    ),
    Reason.SCHEMA: ("schema", "a later commit has defined or dropped it, or one in its place"),
    Reason.DUPLICATE: ("duplicate", "a later commit has given this unique key to another entity"),
    Reason.CONSTRAINT: ("constraint", "the reverted data would break the constraint"),
    Reason.RECREATED: ("recreated", "a later commit has created another one in its place"),
}
_EXCLUDED: Final = "the parent has created an index or constraint that excludes this one"


class Conflict(NamedTuple):
    """A conflict that blocks a merge."""

    reason: Reason
    of_nodes: bool = False
    id: int | None = None  # the id of the node or relationship
    name: str | None = None  # the name of the property, index or constraint
    # Another entity with the same unique key. For a duplicate, it is the parent's entity.
    other: int | None = None
    # The violated constraint, or the parent's conflicting index or constraint.
    rule: Rule | None = None


class Describer:
    """Formats conflicts as result rows. ``views`` are the three graphs as the user sees them."""

    def __init__(self, views: Sides) -> None:
        self._views = views
        self._rules = [rules_of(view) for view in views]
        # Maps (is of nodes, label or type) to the properties of its indexes, unique ones first.
        self._indexed_keys: dict[tuple[bool, str], list[tuple[str, ...]]] = {}
        indexes = [*views.parent.indexes(), *views.branch.indexes()]
        for index in sorted(indexes, key=lambda each: each.constraint is None):
            if index.kind in (UNIQUE, RANGE) and index.properties and not index.has_paths:
                place = index.entity == NODE, index.label
                self._indexed_keys.setdefault(place, []).append(index.properties)

    def row(self, conflict: Conflict) -> dict[str, Any]:
        """Describe a conflict as a row with the keys ``COLUMNS``."""
        row: dict[str, Any] = dict.fromkeys(COLUMNS)
        row |= {"id": conflict.id, "name": conflict.name, "otherId": conflict.other}
        row |= {"reason": _SENTENCES[conflict.reason], "kind": conflict.reason.value}
        if conflict.id is None:
            return row | self._schema_columns(conflict)
        return row | self._entity_columns(conflict)

    def _schema_columns(self, conflict: Conflict) -> dict[str, Any]:
        """Return the columns for a conflict of a rule, with its three definitions."""
        assert conflict.name is not None and conflict.rule is not None
        base_rules, parent_rules, branch_rules = self._rules
        base = base_rules.get(conflict.name)
        parent = parent_rules.get(conflict.rule.name)
        branch = branch_rules.get(conflict.name)
        states = (rule and definition(rule) for rule in (base, parent, branch))
        row: dict[str, Any] = dict(zip(Sides._fields, states, strict=True))
        if conflict.rule.name != conflict.name:
            row["reason"] = _EXCLUDED
        return row | {"entity": "schema", "labels": [conflict.rule.label]}

    def _entity_columns(self, conflict: Conflict) -> dict[str, Any]:
        """Return the columns for a conflict of a node or relationship, with its three states."""
        of_nodes = conflict.of_nodes
        # For a duplicate, the parent's column shows the other entity.
        shows_other_entity = conflict.reason in (Reason.DUPLICATE, Reason.RECREATED)
        in_parent = conflict.other if shows_other_entity else conflict.id
        ids = conflict.id, in_parent, conflict.id
        versions = [_load_entity(*pair, of_nodes) for pair in zip(self._views, ids, strict=True)]
        states = [None if each is None else dict(each.properties) for each in versions]
        if conflict.reason in (Reason.PROPERTY, Reason.UNRECORDED) and conflict.name:
            states = [(state or {}).get(conflict.name or "") for state in states]
        row: dict[str, Any] = dict(zip(Sides._fields, states, strict=True))
        # Identify the entity by its key in the base, which both sides know. For a constraint
        # conflict the key itself may be the problem, so prefer the branch's state.
        for entity in versions if conflict.rule is None else reversed(versions):
            if entity is not None:
                labels = sorted(entity.labels) if isinstance(entity, Node) else [entity.type]
                row |= {
                    "labels": labels,
                    "key": self._identifying_properties(conflict, labels, entity.properties),
                }
                break
        return row | {"entity": "node" if of_nodes else "relationship"}

    def _identifying_properties(
        self, conflict: Conflict, labels: list[str], properties: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Choose the properties that best identify an entity."""
        candidates = [
            *([conflict.rule.properties] if conflict.rule and conflict.other is not None else ()),
            *(
                keys
                for label in labels
                for keys in self._indexed_keys.get((conflict.of_nodes, label), ())
            ),
            *((key,) for key in _USUAL_KEYS),
            tuple(islice(properties, 1)),
        ]
        chosen = next(keys for keys in candidates if all(key in properties for key in keys))
        return {key: properties[key] for key in chosen}


def in_revert(row: dict[str, Any]) -> dict[str, Any]:
    """Reword the row of a conflict for a revert. It gets the keys ``REVERT_COLUMNS``."""
    kind, reason = _IN_REVERTS.get(Reason(row["kind"]), (row["kind"], row["reason"]))
    renamed = {REVERT_SIDES.get(name, name): row[name] for name in COLUMNS}
    return renamed | {"kind": kind, "reason": reason}


def _load_entity(view: Root, id: int | None, of_nodes: bool) -> Node | Relationship | None:
    assert id is not None, "the conflict is about an entity"
    if of_nodes:
        return view.node(id) if view.has_node(id) else None
    return view.relationship(id) if view.has_relationship(id) else None


def definition(rule: Rule) -> dict[str, Any]:
    """An index or a constraint as the map that diffs and conflicts show."""
    details: dict[str, Any] = {}
    if not isinstance(rule, IndexInfo) and rule.type:
        details["enforcedLabel" if rule.enforced_label else "propertyType"] = rule.type
    elif isinstance(rule, IndexInfo) and rule.options:
        details["options"] = dict(rule.options)
    return {
        "name": rule.name,
        "type": rule.kind.upper(),
        "entityType": rule.entity.upper(),
        "labelsOrTypes": list(rule.labels) if isinstance(rule, IndexInfo) else [rule.label],
        "properties": [*map(dotted, rule.properties)],
        **details,
    }
