"""Derives from a user's privileges the rules for what that user may traverse and read.

The rules depend on no graph, so they are cached across transactions. ``visibility.py`` applies them
to entities. They also say which indexes the planner may use for this user.
"""

from functools import lru_cache

from rayft.graph.authorization.privileges import AccessRule, GraphAction, Restrictions
from rayft.graph.storage.base.names import ROWS
from rayft.graph.storage.schema import NODE, RANGE, UNIQUE, ConstraintInfo, IndexInfo


class ReadRules:
    """The rules for TRAVERSE and READ. ``of_nodes`` chooses between nodes and relationships."""

    __slots__ = ("_keys", "condition_keys", "hides_keys", "nodes", "relationships", "tested_labels")

    def __init__(self, restrictions: Restrictions) -> None:
        self.nodes = restrictions.rule(GraphAction.TRAVERSE, of_nodes=True)
        self.relationships = restrictions.rule(GraphAction.TRAVERSE, of_nodes=False)
        # The rule for reading each property, by (of_nodes, key). The key None stands for all keys
        # that no privilege names. A rule is None if it hides nothing on a visible entity.
        self._keys: dict[tuple[bool, str | None], AccessRule | None] = {}
        privileges = (*restrictions.privileges, *(each for each, _ in restrictions.conditional))
        for of_nodes, traversal_rule in ((True, self.nodes), (False, self.relationships)):
            for key in {None, ROWS, *(each.key for each in privileges)}:
                rule = restrictions.rule(GraphAction.READ, of_nodes=of_nodes, key=key)
                self._keys[of_nodes, key] = None if _implies(traversal_rule, rule) else rule
        # Indexed by ``of_nodes``: whether a visible entity can have a hidden property.
        self.hides_keys = tuple(
            any(rule for place, rule in self._keys.items() if place[0] is of_nodes)
            for of_nodes in (False, True)
        )
        rules = (self.nodes, self.relationships, *filter(None, self._keys.values()))
        # The properties whose values decide what is visible.
        self.condition_keys = frozenset(key for rule in rules for key in rule.condition_keys)
        # The labels that decide it.
        on_nodes = (self.nodes, *(rule for (of_nodes, _), rule in self._keys.items() if of_nodes))
        cases = (case for rule in filter(None, on_nodes) for case in (*rule.grants, *rule.denials))
        self.tested_labels = frozenset(name for name, _ in cases if name is not None)

    def may_reveal(self, key: str, of_nodes: bool) -> bool:
        """Whether a change of this property can reveal another property of a visible entity."""
        rules = (rule for place, rule in self._keys.items() if rule and place[0] is of_nodes)
        return any(key in rule.condition_keys for rule in rules)

    def key(self, key: str, of_nodes: bool) -> AccessRule | None:
        """The rule for reading a property; None if it is readable on every visible entity."""
        keys = self._keys
        return keys.get((of_nodes, key), keys[of_nodes, None])

    def may_hide(self, key: str, of_nodes: bool, name: str) -> bool:
        """Whether ``key`` may be hidden on a visible entity with the label or type ``name``."""
        rule = self.key(key, of_nodes)
        if rule is None or not of_nodes:
            return rule is not None and not rule.allows((name,))
        return not rule.allows((name,)) or not _has_denials_of(self.nodes, rule)

    def lists(self, rule: IndexInfo | ConstraintInfo) -> bool:
        """Whether an index or constraint is listed for the user and available to the planner.

        An index or constraint is omitted if it names a label, type or key of which the user can
        never see anything. A composite index is also omitted if hidden values could affect the
        order of its entries.
        """
        of_nodes = rule.entity == NODE
        names = rule.labels if isinstance(rule, IndexInfo) else (rule.label,)
        if isinstance(rule, ConstraintInfo) and rule.enforced_label in self.nodes.denied:
            return False
        for name in filter(None, names):
            if name in self.nodes.denied if of_nodes else not self.relationships.may_allow(name):
                return False
            if any(self._always_hides(key, of_nodes, name) for key in rule.top_keys):
                return False
        if isinstance(rule, IndexInfo) and rule.kind in (RANGE, UNIQUE) and rule.properties[1:]:
            return not any(self.may_hide(key, of_nodes, rule.label) for key in rule.top_keys)
        return True

    def _always_hides(self, key: str, of_nodes: bool, name: str) -> bool:
        """Whether ``key`` is hidden on every entity with the label or type ``name``."""
        rule = self.key(key, of_nodes)
        if rule is None or not of_nodes:
            return rule is not None and not rule.may_allow(name)
        return rule.allows_none or name in rule.denied


def _implies(first: AccessRule, second: AccessRule) -> bool:
    """Whether everything that the rule ``first`` allows is also allowed by ``second``."""
    if not _has_denials_of(first, second):
        return False
    return second.granted is None or all(
        case[0] in second.granted or case in second.granted_if for case in first.grants
    )


def _has_denials_of(first: AccessRule, second: AccessRule) -> bool:
    """Whether ``first`` has all the denials that ``second`` has."""
    return second.denied <= first.denied and second.denied_if <= first.denied_if


@lru_cache(maxsize=1_024)
def read_rules(restrictions: Restrictions) -> ReadRules:
    """Return the ``ReadRules`` for ``restrictions``, cached across transactions."""
    return ReadRules(restrictions)
