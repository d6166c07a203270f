"""Privileges on labels, types and property keys: what one user may see and change in one graph.

``privileges`` turns a GRANT or DENY into single ``Privilege`` values, and ``restrictions_of`` makes
one ``Restrictions`` of those of all the user's roles. It is immutable and hashable, and knows no
graph; ``graph/authorization/restricted`` enforces it. The meaning is Neo4j's:

* Nothing is allowed unless it is granted, and a denial wins over any grant.
* A privilege covers a node if it names any one of its labels, or all nodes. So one granted
  label allows access to the node, and one denied label forbids it. A node without labels is
  covered by ``NODES *`` only.
* A relationship can be found only if its type and both of its ends can.
* A property can be read only of an entity that can be found.
* A privilege with a condition covers only the entities for which that is true.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cached_property, lru_cache
from typing import NamedTuple

from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.storage.base.names import ROWS

# A reserved property key that no entity has. Removing it from an entity changes nothing, and only
# locks the entity. Using this key does not count as creating a new property name.
LOCK_KEY = "\x01lock"


class GraphAction(Enum):
    """The action that a privilege controls. The values are the keywords of GRANT."""

    TRAVERSE = "TRAVERSE"
    READ = "READ"
    CREATE = "CREATE"
    DELETE = "DELETE"
    SET_PROPERTY = "SET PROPERTY"
    SET_LABEL = "SET LABEL"
    REMOVE_LABEL = "REMOVE LABEL"


_READS = (GraphAction.TRAVERSE, GraphAction.READ)
_WRITES = tuple(action for action in GraphAction if action not in _READS)
_WITH_KEYS = (GraphAction.READ, GraphAction.SET_PROPERTY)
_OF_LABELS = (GraphAction.SET_LABEL, GraphAction.REMOVE_LABEL)
COMPOUND_ACTIONS = {
    "MATCH": _READS,
    "MERGE": (*_READS, GraphAction.CREATE, GraphAction.SET_PROPERTY),
    "WRITE": _WRITES,
    "ALL": tuple(GraphAction),
}


class Privilege(NamedTuple):
    """One grant or denial."""

    action: GraphAction
    of_nodes: bool  # False: the privilege is on relationships
    name: str | None = None  # the label or type; None: all
    key: str | None = None  # for READ and SET PROPERTY; None: all
    denied: bool = False


def privileges(
    action: str,
    *,
    labels: Sequence[str] | None = None,
    types: Sequence[str] | None = None,
    keys: Sequence[str] | None = None,
    denied: bool = False,
) -> frozenset[Privilege]:
    """Expand one GRANT or DENY command into individual privileges.

    Args:
        action: the value of a ``GraphAction``, or a key of ``COMPOUND_ACTIONS``.
        labels: the labels of the covered nodes; for SET LABEL and REMOVE LABEL, the labels to set
            or remove. None stands for ``*``. If it is empty, as for ``RELATIONSHIPS T``, no node
            is covered.
        types: the types of the covered relationships, in the same form.
        keys: the property keys in braces; None stands for ``*``.
    """
    actions = COMPOUND_ACTIONS.get(action) or (GraphAction(action),)
    if denied and keys is not None:
        # DENY MATCH {key} hides the property, and not the entity.
        actions = tuple(each for each in actions if each in _WITH_KEYS)
    return frozenset(
        Privilege(each, of_nodes, name, key, denied)
        for each in actions
        for of_nodes, names in ((True, labels), (False, types))
        if of_nodes or each not in _OF_LABELS
        for name in ((None,) if names is None else names)
        for key in ((None,) if keys is None or each not in _WITH_KEYS else keys)
    )


# A (label or type, condition) pair, which selects the entities that match both. None in either
# position matches every entity.
Case = tuple[str | None, PropertyCondition | None]
_Given = tuple[Privilege, PropertyCondition | None]


@dataclass(frozen=True)
class AccessRule:
    """Defines the nodes or relationships on which one action is allowed."""

    granted: frozenset[str] | None  # labels or types; None: all
    denied: frozenset[str]
    # The grants and denials that apply only to entities that satisfy a property condition.
    granted_if: frozenset[Case] = frozenset()
    denied_if: frozenset[Case] = frozenset()

    @cached_property
    def allows_all(self) -> bool:
        return self.granted is None and not self.denials

    @cached_property
    def allows_none(self) -> bool:
        return not self.grants

    @cached_property
    def grants(self) -> tuple[Case, ...]:
        names = (None,) if self.granted is None else self.granted
        return (*((name, None) for name in names), *self.granted_if)

    @cached_property
    def denials(self) -> tuple[Case, ...]:
        return (*((name, None) for name in self.denied), *self.denied_if)

    @cached_property
    def condition_keys(self) -> frozenset[str]:
        """The properties on whose values the rule depends."""
        cases = self.granted_if | self.denied_if
        return frozenset(condition.key for _, condition in cases if condition)

    @cached_property
    def candidates(self) -> frozenset[str] | None:
        """The labels or types that the grants name, or None if a grant applies to all."""
        names = [name for name, _ in self.grants]
        return None if None in names else frozenset(filter(None, names))

    def allows(self, names: Collection[str]) -> bool:
        """Whether every node with these labels, or relationship of this one type, is allowed."""
        if not self.denied.isdisjoint(names):
            return False
        if self.denied_if and any(name is None or name in names for name, _ in self.denied_if):
            return False
        return self.granted is None or not self.granted.isdisjoint(names)

    def may_allow(self, type: str) -> bool:
        """Whether relationships of this type can be allowed, subject to property conditions."""
        return type not in self.denied and (self.candidates is None or type in self.candidates)


@dataclass(frozen=True)
class Restrictions:
    """The privileges of a user who may not do everything in a graph."""

    privileges: frozenset[Privilege]
    # The NAME MANAGEMENT privileges: whether a write may introduce a new label, relationship type
    # or property key.
    new_labels: bool = True
    new_types: bool = True
    new_keys: bool = True
    # Whether SET may change a property that the user cannot read. This is forbidden in a branch:
    # the user could test a guess of the hidden value by setting it, and checking whether the branch
    # now differs from its base.
    sets_hidden: bool = True
    # The privileges to traverse and to read that depend on a property's value.
    conditional: frozenset[tuple[Privilege, PropertyCondition]] = frozenset()

    def rule(self, action: GraphAction, *, of_nodes: bool, key: str | None = None) -> AccessRule:
        """Return the rule for an action on nodes or on relationships.

        ``key`` is the property for READ and SET PROPERTY. None selects the default rule, which
        applies to all keys that no privilege names.
        """
        rules = self._rules
        return rules.get((action, of_nodes, key)) or rules[action, of_nodes, None]

    @cached_property
    def hides(self) -> bool:
        """Whether there can be a node, a relationship or a property that the user does not see."""
        return not self._allows_all(_READS)

    @cached_property
    def limits_writes(self) -> bool:
        """Whether at least one kind of write is forbidden to the user."""
        names = self.new_labels and self.new_types and self.new_keys
        return not (names and self._allows_all(_WRITES))

    @cached_property
    def allows_all_data(self) -> bool:
        """Whether the user may read and change every entity, if perhaps not introduce new names."""
        return not self.hides and self._allows_all(_WRITES)

    @cached_property
    def may_write(self) -> bool:
        """Whether at least one kind of write is allowed to the user."""
        rules = self._rules.items()
        return any(place[0] in _WRITES and not rule.allows_none for place, rule in rules)

    def _allows_all(self, actions: Collection[GraphAction]) -> bool:
        return all(rule.allows_all for place, rule in self._rules.items() if place[0] in actions)

    @cached_property
    def _rules(self) -> dict[tuple[GraphAction, bool, str | None], AccessRule]:
        """The rule for each (action, of_nodes, property key). The key None has the default.

        A key's rule combines the privileges that name the key with those for all keys.
        """
        places: dict[tuple[GraphAction, bool, str | None], list[_Given]] = {
            (action, of_nodes, None): []
            for action in GraphAction
            for of_nodes in (True, False)
            if of_nodes or action not in _OF_LABELS
        }
        for privilege, condition in (*((one, None) for one in self.privileges), *self.conditional):
            places.setdefault((privilege.action, privilege.of_nodes, privilege.key), []).append(
                (privilege, condition)
            )
            if (
                privilege.denied
                and privilege.action is GraphAction.READ
                and privilege.key is not None
            ):
                # That property has kept keys and all names. Only a grant that names it shows it.
                grants = (
                    privilege._replace(name=n, key=ROWS, denied=False)
                    for n in (None, privilege.name)
                )
                if self.privileges.isdisjoint(grants):
                    place = privilege.action, privilege.of_nodes, ROWS
                    places.setdefault(place, []).append((privilege, condition))
        return {
            place: _rule([*own, *places[place[0], place[1], None]]) for place, own in places.items()
        }


def _rule(given: Sequence[_Given]) -> AccessRule:
    """Combine the privileges for one action into a rule. A name of None stands for ``*``."""
    granted = {each.name for each, condition in given if not (each.denied or condition)}
    denied = {each.name for each, condition in given if each.denied and not condition}
    if None in denied:
        return AccessRule(frozenset(), frozenset())
    refused = frozenset(name for name in denied if name is not None)
    # The conditional privileges that no unconditional denial overrides.
    open_cases = [
        (each, condition) for each, condition in given if condition and each.name not in denied
    ]
    denied_if = frozenset((each.name, condition) for each, condition in open_cases if each.denied)
    if None in granted:
        return AccessRule(None, refused, denied_if=denied_if)
    granted_if = frozenset(
        (each.name, condition)
        for each, condition in open_cases
        if not each.denied and each.name not in granted
    )
    allowed = frozenset(name for name in granted if name is not None) - refused
    return AccessRule(allowed, refused, granted_if, denied_if)


@lru_cache(maxsize=1_024)
def _interned(restrictions: Restrictions) -> Restrictions:
    """Intern equal restrictions, so that caches need not compare their privileges."""
    return restrictions


def restrictions_of(
    given: Iterable[Privilege],
    new_labels: bool = True,
    new_types: bool = True,
    new_keys: bool = True,
    sets_hidden: bool = True,
    conditional: Iterable[tuple[Privilege, PropertyCondition]] = (),
) -> Restrictions | None:
    """The restrictions of a user with these privileges; None if the user may do everything."""
    restrictions = _interned(
        Restrictions(
            frozenset(given), new_labels, new_types, new_keys, sets_hidden, frozenset(conditional)
        )
    )
    return restrictions if restrictions.hides or restrictions.limits_writes else None
