"""Memgraph's privileges: how they are stored, and how they translate to Rayft's privileges.

Memgraph allows an operation only if the user has the privilege for its clause (``GRANT MATCH``) and
a permission on the label (``GRANT READ ON NODES CONTAINING LABELS :A``), from any roles that may
use the database. Neither half alone is one of our privileges. So both are stored as they were
written, with the action ``MEMGRAPH`` and their word as the key, and ``translated`` joins them when
the roles of a user are summed. Where Rayft has no exact equivalent, the translation errs towards
fewer rights. For example, the two grants above together become Rayft's MATCH privilege on nodes
with the label ``A``. Either of them alone allows no reading.

Source: Memgraph's manual, "Role-based access control" and "Multi-role users", and its
``src/auth/models.cpp``.

A stored Memgraph privilege has one of two forms. A *clause* privilege has no ``element``: ``GRANT
MATCH`` has only the key "MATCH". A *rule* has an ``element`` (nodes or relationships), a label or
type as its ``name``, and a permission such as "READ" as its key. The empty name stands for ``*``.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import structs

from rayft.actors.database.auth.roles import RolePrivilege
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NODE,
    RELATIONSHIP,
    PrivilegeAction,
    PrivilegeScope,
    included_in,
)

_P: Final = PrivilegeAction

# In Memgraph a role may use the default database until that access is revoked. This marker records
# the revocation.
NO_DEFAULT_DATABASE: Final = RolePrivilege(_P.MEMGRAPH, denied=True, key="DATABASE")

# The actions allowed by each privilege that needs no permission on labels.
_ALONE: Final[Mapping[str, tuple[PrivilegeAction, ...]]] = {
    "AUTH": (_P.USER_MANAGEMENT, _P.ROLE_MANAGEMENT, _P.PRIVILEGE_MANAGEMENT),
    "CONSTRAINT": (_P.CONSTRAINT_MANAGEMENT,),
    "INDEX": (_P.INDEX_MANAGEMENT,),
    "READ_FILE": (_P.LOAD,),
    "TRANSACTION_MANAGEMENT": (_P.TRANSACTION_MANAGEMENT,),
    "TRIGGER": (_P.TRIGGER,),
}
# The actions that denying each Memgraph privilege removes, even if a Rayft role allows them.
# Granting the Memgraph privilege does not allow these actions.
_ONLY_DENIED: Final[Mapping[str, tuple[PrivilegeAction, ...]]] = {
    "DURABILITY": (_P.BACKUP,),
    "MULTI_DATABASE_EDIT": (_P.DATABASE_MANAGEMENT, _P.ALIAS_MANAGEMENT),
    **dict.fromkeys(("COORDINATOR", "FREE_MEMORY", "REPLICATION"), (_P.SERVER_MANAGEMENT,)),
    **dict.fromkeys(("CONFIG", "DELETE", "INDEX", "MATCH"), (_P.TTL_MANAGEMENT,)),
}
# Actions that require all privileges of a set.
_TOGETHER: Final = (
    ({"DUMP"}, (_P.SHOW_INDEX, _P.SHOW_CONSTRAINT)),
    ({"CONFIG", "DELETE", "INDEX", "MATCH"}, (_P.TTL_MANAGEMENT,)),
)
# Each entry is a Rayft action on nodes or relationships, followed by the Memgraph clause privilege
# and the label permission that it requires.
_ON_ELEMENTS: Final = (
    (_P.MATCH, "MATCH", "READ"),
    (_P.CREATE, "CREATE", "CREATE"),
    (_P.SET_PROPERTY, "SET", "UPDATE"),
    (_P.DELETE, "DELETE", "DELETE"),
)
# Our label privileges apply to all visible nodes, so they require these permissions on all labels,
# without an exception for any label.
_ON_LABELS: Final = (
    (_P.SET_LABEL, "SET", {"UPDATE", "CREATE"}),
    (_P.REMOVE_LABEL, "REMOVE", {"UPDATE", "DELETE"}),
)


def is_access(privilege: RolePrivilege) -> bool:
    """Whether a grant or denial includes the ACCESS privilege on a database."""
    return _P.ACCESS in included_in(privilege.action)


def may_manage(held: Iterable[RolePrivilege]) -> bool:
    """Whether Memgraph's AUTH privilege takes effect for a user with these privileges.

    AUTH requires access to the default database.
    """
    return not any(one == NO_DEFAULT_DATABASE or (one.denied and is_access(one)) for one in held)


def translated(
    roles: Iterable[Sequence[RolePrivilege]], own: Iterable[RolePrivilege], *, manages: bool
) -> Iterator[RolePrivilege]:
    """The privileges of some roles in one database, with Memgraph's translated to Rayft's.

    ``own`` holds the privileges granted directly to the user, which also form one entry of
    ``roles``. ``manages`` is the result of ``may_manage`` for all privileges of these roles.
    """
    # Rayft's own privileges pass unchanged, and Memgraph's are collected. A Memgraph denial always
    # counts. A grant counts only if its role has access to this database; for AUTH, ``manages``
    # decides instead.
    in_memgraph_form: list[RolePrivilege] = []
    # Whether the user also has grants ON GRAPH in Neo4j's syntax (see ``_of_elements``).
    is_mixed = False
    for role_privileges in roles:
        has_access = any(
            is_access(privilege) and not privilege.denied for privilege in role_privileges
        )
        for privilege in role_privileges:
            if privilege.action is not _P.MEMGRAPH:
                is_mixed |= (
                    not privilege.denied
                    and DEFINITIONS[privilege.action].scope is PrivilegeScope.GRAPH
                )
                yield privilege
            elif privilege.denied or (manages if privilege.key == "AUTH" else has_access):
                in_memgraph_form.append(privilege)
    in_memgraph_form += _narrowing(own, set(in_memgraph_form))
    # Translate the clause privileges, then the rules for labels, then the rules for types.
    denied_clauses = {
        privilege.key
        for privilege in in_memgraph_form
        if privilege.denied and not privilege.element
    }
    granted_clauses = {
        privilege.key for privilege in in_memgraph_form if not privilege.element
    } - denied_clauses
    yield from _of_clauses(granted_clauses, denied_clauses)
    node_rules, relationship_rules = (
        [privilege for privilege in in_memgraph_form if privilege.element == element]
        for element in (NODE, RELATIONSHIP)
    )
    yield from _of_elements(node_rules, NODE, granted_clauses, is_mixed)
    relationship_clauses = (
        granted_clauses
        if _updates_what_it_reads(node_rules)
        else granted_clauses - {"CREATE", "DELETE"}
    )
    yield from _of_elements(relationship_rules, RELATIONSHIP, relationship_clauses, is_mixed)


def _narrowing(
    own: Iterable[RolePrivilege], counted: set[RolePrivilege]
) -> Iterator[RolePrivilege]:
    """Yield a user's direct grants on labels, for a database accessed only through a role.

    These grants can only narrow the access that the rules in ``counted`` give. For example, if the
    role may update ``*`` and the user was granted only READ on ``:A``, the user cannot update
    ``:A``. A permission that the role lacks on ``*`` is not granted.
    """
    names_with_rules = {(rule.element, rule.name) for rule in counted}
    granted_on_all = {(rule.element, rule.key) for rule in counted if not rule.name}
    granted_on_all -= {
        (rule.element, rule.key) for rule in counted if not rule.name and rule.denied
    }
    for rule in own:
        if rule.action is not _P.MEMGRAPH or rule.denied:
            continue
        if rule.name and (rule.element, rule.name) not in names_with_rules:
            is_covered = (rule.element, rule.key) in granted_on_all
            # A rule with an empty key permits nothing, but still overrides ``*`` for its label.
            yield rule if is_covered else structs.replace(rule, key="")


def _updates_what_it_reads(rules: list[RolePrivilege]) -> bool:
    """Whether the UPDATE permission covers every node that READ covers.

    Memgraph requires UPDATE on the end nodes in order to create or delete a relationship.

    Our privileges to create and delete relationships cannot tell one end from another.
    """
    hidden_labels = {rule.name for rule in rules if rule.denied and rule.key == "READ"}
    visible_labels = {rule.name for rule in rules if rule.key in ("READ", "UPDATE")} - hidden_labels
    updates = [rule for rule in rules if rule.key == "UPDATE" and rule.name in visible_labels]
    return {rule.name for rule in updates} == visible_labels and not any(
        rule.denied for rule in updates
    )


def _of_clauses(granted: set[str], denied: set[str]) -> Iterator[RolePrivilege]:
    """Yield the Rayft privileges that follow from granted and denied clause privileges alone."""
    for word in (granted | denied) & _ALONE.keys():
        yield from (RolePrivilege(action, word in denied) for action in _ALONE[word])
    for word in denied:
        yield from (RolePrivilege(action, denied=True) for action in _ONLY_DENIED.get(word, ()))
    for words, actions in _TOGETHER:
        yield from map(RolePrivilege, actions if words <= granted else ())
    if granted & {"CREATE", "SET"}:
        yield RolePrivilege(_P.NAME_MANAGEMENT)
    for action, clause, _ in (*_ON_ELEMENTS, *_ON_LABELS):
        if clause in denied:
            for element in (NODE, RELATIONSHIP):
                yield RolePrivilege(action, denied=True, element=element)


def _of_elements(
    rules: list[RolePrivilege], element: str, clauses: set[str], is_mixed: bool
) -> Iterator[RolePrivilege]:
    """Translate Memgraph's rules for labels or types into Neo4j-style privileges.

    An action needs both a permission in ``rules`` and its clause in ``clauses``. A rule for one
    label or type overrides the rules for ``*``.

    ``is_mixed`` means that the user also has Neo4j-style grants ON GRAPH. A denial on ``*`` is then
    never overridden, because it must cancel those grants, too.
    """
    denied = {(rule.name, rule.key) for rule in rules if rule.denied}
    granted = {(rule.name, rule.key) for rule in rules} - denied
    names = {rule.name for rule in rules} - {""}
    for action, clause, permission in _ON_ELEMENTS:
        allowed = {name for name, key in granted if key == permission and clause in clauses}
        refused = {name for name, key in denied if key == permission}
        if allowed and not is_mixed:
            refused -= {""}
        # With a grant on ``*``, a label whose own rules lack this permission needs a denial.
        if "" in allowed:
            refused |= names - allowed
        for name in allowed | refused:
            yield RolePrivilege(action, name in refused, element=element, name=name)
    if element == NODE and not names:
        for action, clause, permissions in _ON_LABELS:
            if clause in clauses and all(("", key) in granted for key in permissions):
                yield RolePrivilege(action, element=NODE)
