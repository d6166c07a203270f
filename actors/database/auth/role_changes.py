"""Requests to change roles and privileges, and the leader's decision on each.

``user_changes.decide`` calls the functions in ``DECIDERS``, and checks what must hold afterwards.
Each returns the ``UserChange`` for the log or None for no effect, or raises ``GraphError``. For
example, ``GRANT ACCESS ON DATABASE a, b TO r`` is expanded to two ``RolePrivilege`` values, and the
change adds those that the role ``r`` lacks.

Statements come in Neo4j's syntax or in Memgraph's (``memgraph_privileges.py``). In Memgraph's, a
new privilege may also replace earlier ones. A *grantee* is the role or user that a statement
changes. A *free name* is a name that no database has now, but on which denials wait for the next
database to get it (``kept_denials.py``).

In the functions about privileges, ``named`` holds the privileges that a statement mentions, and
``held`` those that the grantee already has. ``default`` is the number of the default database.
"""

import json
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from hashlib import blake2b
from itertools import product
from math import prod
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct, structs

from rayft._lazy_modules import LazyModule
from rayft.actors.database.auth.memgraph_privileges import NO_DEFAULT_DATABASE, is_access
from rayft.actors.database.auth.permissions import Allowed, Permissions
from rayft.actors.database.auth.roles import (
    BUILT_IN,
    EVERY_DATABASE,
    HOME_DATABASE,
    PUBLIC,
    RoleChange,
    RolePrivilege,
    UserRole,
)
from rayft.actors.database.auth.saved_access import placed
from rayft.actors.database.auth.users import User, UserChange, Users, name_problem
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import SYSTEM_DATABASE, DatabaseDirectory
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NEVER_DENIED,
    PrivilegeAction,
    PrivilegeScope,
    Qualifier,
)
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    from rayft.actors.database.auth import zoned_conditions
else:
    zoned_conditions = LazyModule("rayft.actors.database.auth.zoned_conditions")


ROLES_MAX: Final = 20_000  # allows two roles per tenant, with one database per tenant
# The maximum number of privileges that one statement may grant or revoke, summed over all grantees.
AT_ONCE_MAX: Final = 10_000


class CreateRole(Struct, frozen=True):
    """A request to create a role."""

    name: str
    original: str | None = None  # AS COPY OF
    replaces: bool = False  # OR REPLACE
    if_absent: bool = False  # IF NOT EXISTS


class RenameRole(Struct, frozen=True):
    """A request to rename a role."""

    name: str
    new_name: str
    if_there: bool = False  # IF EXISTS


class DropRole(Struct, frozen=True):
    """A request to drop a role."""

    name: str
    if_there: bool = False  # IF EXISTS


class ChangePrivileges(Struct, frozen=True):
    """A GRANT, DENY or REVOKE: ``commands.ChangePrivileges`` with its parameters resolved."""

    verb: str  # "GRANT", "GRANT ONLY", "DENY", "REVOKE", "REVOKE GRANT" or "REVOKE DENY"
    action: str
    grantees: tuple[str, ...]
    databases: tuple[str, ...] = ()
    home: bool = False
    elements: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()
    to_roles: bool = True
    to_users: bool = False
    of_memgraph: bool = False  # whether the statement is in Memgraph's syntax
    is_label_set: bool = False
    condition: str = ""


RoleRequest = CreateRole | RenameRole | DropRole | ChangePrivileges
type _Privileges = tuple[RolePrivilege, ...]


def role_named(users: Users, name: str) -> UserRole:
    """Look up a role by name. Raises ``GraphError`` if there is none."""
    role = users.roles.get(name)
    if role is None:
        raise refused(f"There is no role '{name:.100}'; SHOW ROLES lists them")
    return role


def _create(change: CreateRole, users: Users, directory: DatabaseDirectory) -> UserChange | None:
    exists = change.name in users.roles
    if exists and change.if_absent:
        return None
    if exists and change.replaces:
        _check_removable(change.name)
    else:
        _check_new_name(change.name, users)
        if len(users.roles) >= ROLES_MAX:
            raise refused(f"There are already {ROLES_MAX} roles, which is the maximum")
    copied = () if change.original is None else role_named(users, change.original).privileges
    former = users.roles[change.name].former_names if exists else ()
    created = RoleChange(change.name, _living(copied, directory), former_names=former)
    if not exists:
        return UserChange(roles=(created,))
    # OR REPLACE: the old role is dropped first, and its members do not get the new one.
    return UserChange(_members(users, change.name), roles=(created,), dropped_roles=(change.name,))


def _rename(change: RenameRole, users: Users, directory: DatabaseDirectory) -> UserChange | None:
    if change.if_there and change.name not in users.roles:
        return None
    role = role_named(users, change.name)
    _check_removable(change.name)
    if change.new_name == change.name:
        return None
    _check_new_name(change.new_name, users)
    former = tuple(name for name in (*role.former_names, change.name) if name != change.new_name)
    return UserChange(
        _members(users, change.name, change.new_name),
        roles=(RoleChange(change.new_name, _living(role.privileges, directory), (), former),),
        dropped_roles=(change.name,),
    )


def _drop(change: DropRole, users: Users, directory: DatabaseDirectory) -> UserChange | None:
    if change.if_there and change.name not in users.roles:
        return None
    role_named(users, change.name)
    _check_removable(change.name)
    return UserChange(_members(users, change.name), dropped_roles=(change.name,))


def _check_new_name(name: str, users: Users) -> None:
    if problem := name_problem(name, "role"):
        raise refused(problem.capitalize())
    if name in users.roles:
        raise refused(f"There is a role '{name}' already")


def _check_removable(name: str) -> None:
    if name == PUBLIC:
        raise refused(f"Every user has the role {PUBLIC}; only its privileges can be changed")
    if name in BUILT_IN:
        raise _built_in(name)


def _built_in(name: str) -> GraphError:
    return refused(
        f"The role '{name}' is built in, and cannot be changed. Make one of your own with "
        f"CREATE ROLE name AS COPY OF {name}"
    )


def _members(users: Users, role: str, *instead: str) -> tuple[User, ...]:
    """Copies of the users who have ``role``, with that role removed or replaced by ``instead``."""
    return tuple(
        replace(user, roles=tuple(sorted({*user.roles, *instead} - {role})))
        for user in users
        if role in user.roles
    )


def _change_privileges(
    change: ChangePrivileges, users: Users, directory: DatabaseDirectory
) -> UserChange | None:
    """Decide a GRANT, DENY or REVOKE for each grantee, which is a role or a user."""
    named = _privileges_of(change, users, directory)
    roles = []
    changed_users = []
    for name in dict.fromkeys(change.grantees):
        user = _user_meant(change, users, name)
        held: Collection[RolePrivilege] = (
            role_named(users, name).privileges if user is None else set(user.privileges)
        )
        to_add, to_remove = ((), named) if change.verb.startswith("REVOKE") else (named, ())
        if change.of_memgraph and change.action == PrivilegeAction.ACCESS:
            to_add, to_remove = _access_as_in_memgraph(
                change, named, held, directory.default.number
            )
        elif change.of_memgraph:
            to_add, to_remove = _rules_as_in_memgraph(change, named, held, directory.default.number)
            if any(map(is_access, to_add)):
                _check_opens_nothing_else(name, user, users, directory)
        # Also revoke conditions that differ only because a time zone's rules have changed.
        if any(each.condition for each in to_remove):
            to_remove = tuple(
                dict.fromkeys([*to_remove, *zoned_conditions.held_as(to_remove, held)])
            )
        difference = RoleChange(
            name,
            tuple(each for each in to_add if each not in held),
            tuple(each for each in to_remove if each in held),
        )
        # Skip a grantee for whom nothing is added or removed.
        if difference == RoleChange(name):
            continue
        if user is not None:
            user_privileges = UserRole(user.privileges).changed(difference).privileges
            changed_users.append(replace(user, privileges=_living(user_privileges, directory)))
        elif name in BUILT_IN:
            raise _built_in(name)
        else:
            roles.append(difference)
    return UserChange(tuple(changed_users), roles=tuple(roles)) if roles or changed_users else None


def _access_as_in_memgraph(
    change: ChangePrivileges, named: _Privileges, held: Collection[RolePrivilege], default: int
) -> tuple[_Privileges, _Privileges]:
    """The privileges that GRANT, DENY or REVOKE DATABASE adds, and those that it removes.

    In Memgraph a grantee has access either to all databases or to a list of them, and granting one
    form replaces the other.
    """
    if change.verb == "DENY" or not named:
        return named, ()
    grants = [one for one in held if one.action is PrivilegeAction.ACCESS and not one.denied]
    # A grant on a list of databases narrows an earlier GRANT DATABASE *.
    narrows = change.verb == "GRANT" and RolePrivilege(PrivilegeAction.ACCESS) in grants
    replaced = (
        tuple(grant for grant in grants if grant not in named)
        if narrows or not change.databases
        else ()
    )
    # The marker ``NO_DEFAULT_DATABASE`` is removed when the default database is granted, and added
    # when it is revoked or left out of a narrowing grant.
    names_default = any(one.database in (default, EVERY_DATABASE) for one in named)
    if change.verb == "GRANT" and names_default:
        return named, (*replaced, NO_DEFAULT_DATABASE)
    if change.verb == "GRANT":
        return (*named, NO_DEFAULT_DATABASE) if narrows else named, replaced
    if change.verb == "REVOKE" and names_default:
        return (NO_DEFAULT_DATABASE,), (*named, *replaced)
    return (), named


def _rules_as_in_memgraph(
    change: ChangePrivileges, named: _Privileges, held: Collection[RolePrivilege], default: int
) -> tuple[_Privileges, _Privileges]:
    """The privileges that a statement about Memgraph's clauses or labels adds and removes."""
    subjects = {_subject(change, one) for one in named}
    held_rules = [one for one in held if one.action is PrivilegeAction.MEMGRAPH]
    replaced = tuple(one for one in held_rules if _subject(change, one) in subjects)
    if change.verb == "REVOKE" and change.is_label_set:
        replaced += _granted_singly(named, held)
    if change.verb == "REVOKE" and not replaced:
        _check_no_other_rule_grants(named, held_rules)
    if change.verb.startswith("REVOKE"):
        return (), replaced
    to_add = tuple(one for one in named if not (one.denied and one.key in NEVER_DENIED))
    # As in Memgraph, a grantee about whose databases nothing was said may use the default one.
    has_access_rule = NO_DEFAULT_DATABASE in held or any(map(is_access, held))
    if change.verb.startswith("GRANT") and not has_access_rule:
        to_add += (RolePrivilege(PrivilegeAction.ACCESS, database=default),)
    return to_add, tuple(one for one in replaced if one not in to_add)


def _subject(change: ChangePrivileges, one: RolePrivilege) -> tuple[object, ...]:
    """The key by which a statement matches the privileges that it replaces or revokes.

    The database is not part of the key, because a restore may have tied a denial to a specific
    database.
    """
    # Revoking on * also clears the rules for single labels.
    if change.verb == "REVOKE" and not change.names:
        return one.element, one.key
    if change.verb == "GRANT ONLY":
        return one.element, one.name, one.label_set
    is_revoked_denial = change.verb == "REVOKE DENY" and one.denied
    return one.element, one.name, one.label_set, one.key, is_revoked_denial


def _granted_singly(named: _Privileges, held: Collection[RolePrivilege]) -> _Privileges:
    """Find the per-label rules in ``held`` that together equal a grant on a list of labels.

    Format 6 stored a rule for a list of labels as one rule for each label. A permission is included
    only if every label of the list has such a rule.
    """
    singles = [structs.replace(one, label_set="") for one in named if not one.denied]
    incomplete = {one.key for one in singles if one not in held}
    return tuple(one for one in singles if one.key not in incomplete)


def _check_no_other_rule_grants(named: _Privileges, held: Iterable[RolePrivilege]) -> None:
    """Refuse a REVOKE that matches no rule, and would silently leave the permission granted."""
    revoked = {(one.element, one.name, one.key) for one in named}
    for one in held:
        if not one.denied and (one.element, one.name, one.key) in revoked:
            raise refused(
                f"{one.key} on :{one.name:.100} was granted for another list of labels or types "
                "than this REVOKE names. Revoke it with the list that SHOW PRIVILEGES FOR shows"
            )


def _check_opens_nothing_else(
    name: str, user: User | None, users: Users, directory: DatabaseDirectory
) -> None:
    """Refuse a first Memgraph-style grant that would activate other grants as a side effect.

    Such a grant implicitly gives access to the default database, where existing Neo4j-style grants
    would then take effect.
    """
    default = directory.default

    def waits_for_access(allowed: Allowed) -> bool:
        """Whether there are grants on the database that lack only ACCESS to take effect."""
        scopes = {DEFINITIONS[one.action].scope for one in allowed.privileges if not one.denied}
        is_decided = any(map(is_access, allowed.privileges))
        return not (
            is_decided or scopes.isdisjoint((PrivilegeScope.GRAPH, PrivilegeScope.DATABASE))
        )

    members = [user] if user else [one for one in users if name in (PUBLIC, *one.roles)]
    # The permissions of each affected user, and whether the default database is that user's home.
    holders = {(users.permissions(one), one.home in ("", *default.names)) for one in members}
    if user is None:
        holders.add((Permissions([users.roles[name]]), True))
    if any(waits_for_access(each.in_database(default.number, home)) for each, home in holders):
        raise refused(
            f"A first grant in Memgraph's syntax would open the database '{default.name}' to "
            f"'{name}', and earlier grants in Neo4j's syntax would then take effect there, too. "
            f"Write GRANT DATABASE d TO {name} first, where d is the intended database"
        )


def _user_meant(change: ChangePrivileges, users: Users, name: str) -> User | None:
    """Resolve a grantee's name to a user; return None if it names a role."""
    user = users.named(name)
    is_role = change.to_roles and name in users.roles
    if not change.to_users:
        if user is not None and not is_role:
            raise refused(
                f"'{name}' is a user, and privileges belong to roles. Give the privilege to a "
                "role, and that role to the user"
            )
        return None
    if user is not None and is_role:
        raise refused(f"'{name}' is a user and a role. Write USER or ROLE before the name")
    if user is None and not is_role:
        raise refused(f"There is no user{' or role' if change.to_roles else ''} '{name:.100}'")
    return user


def _privileges_of(
    change: ChangePrivileges, users: Users, directory: DatabaseDirectory
) -> tuple[RolePrivilege, ...]:
    """Expand a statement into one privilege per database, element kind, name and property key."""
    action = PrivilegeAction(change.action)
    if "" in (*change.names, *change.keys):
        raise refused("The name of a label, a type, a key or a user cannot be empty")
    names = change.names
    if DEFINITIONS[action].qualifier is Qualifier.PATTERNS:
        names = tuple("" if name == "*" else name for name in names)
    # The values of ``denied``. A plain REVOKE removes both grants and denials.
    denied_values = (False, True) if change.verb == "REVOKE" else (change.verb.endswith("DENY"),)
    # The possible values of each field of ``RolePrivilege`` after the action, in their order.
    field_values: list[Any] = [
        denied_values,
        _places(change, users, directory),
        *(each or ("",) for each in (change.elements, names, change.keys)),
        [_digest(names) if change.is_label_set else ""],
        [change.condition],
    ]
    if prod(map(len, field_values[1:])) * len(change.grantees) > AT_ONCE_MAX:
        raise refused(
            f"One statement can name {AT_ONCE_MAX} privileges at most. Divide it into several "
            "statements"
        )
    named = (
        placed(RolePrivilege(action, denied, EVERY_DATABASE, *rest), place)
        for denied, place, *rest in product(*field_values)
    )
    return tuple(dict.fromkeys(named))


def _digest(names: Iterable[str]) -> str:
    """A short hash that identifies a set of labels or types, in whatever order they are written."""
    return blake2b(json.dumps(sorted(set(names))).encode(), digest_size=8).hexdigest()


def _places(
    change: ChangePrivileges, users: Users, directory: DatabaseDirectory
) -> list[int | str]:
    """The numbers of the databases that a statement names, and the free names of a REVOKE."""
    if not change.databases:
        return [HOME_DATABASE if change.home else EVERY_DATABASE]
    places: list[int | str] = []
    for name in change.databases:
        if is_free := change.verb.startswith("REVOKE") and name.lower() in users.free_names:
            places.append(name.lower())
        if (record := directory.named(name)) is not None:
            if record.is_branch:
                raise refused(
                    f"'{record.name}' is a branch, and has the privileges of its parent. Name "
                    f"'{record.parent_names[0]}' instead"
                )
            places.append(record.number)
        elif is_free:
            continue
        elif name.lower() != SYSTEM_DATABASE:
            raise refused(f"There is no database '{name:.100}'", codes.DATABASE_NOT_FOUND)
        # GRANT ACCESS ON DATABASE system is accepted and stores nothing: all users have it.
        elif (change.verb, change.action) != ("GRANT", PrivilegeAction.ACCESS):
            raise refused(
                "The database 'system' has no privileges of its own: every user has ACCESS to it, "
                "and its commands need privileges ON DBMS"
            )
    return places


def _living(
    privileges: Iterable[RolePrivilege], directory: DatabaseDirectory
) -> tuple[RolePrivilege, ...]:
    """The privileges without those on dropped databases."""
    return tuple(each for each in privileges if not _is_dropped(each.database, directory))


def _is_dropped(number: int, directory: DatabaseDirectory) -> bool:
    """Whether a database was dropped. That is false for special values, which are negative."""
    return number >= 0 and directory.numbered(number) is None


def without_dropped_databases(users: Users, directory: DatabaseDirectory) -> UserChange:
    """The change that removes all privileges on databases that no longer exist."""
    roles = []
    for name, role in users.roles.items():
        places = role.by_database.items()
        obsolete = [
            p for number, privileges in places if _is_dropped(number, directory) for p in privileges
        ]
        if obsolete:
            roles.append(RoleChange(name, removed=tuple(obsolete)))
    living = ((user, _living(user.privileges, directory)) for user in users if user.privileges)
    changed = (
        replace(user, privileges=remaining)
        for user, remaining in living
        if remaining != user.privileges
    )
    return UserChange(tuple(changed), roles=tuple(roles))


DECIDERS: Final[
    Mapping[type[Any], Callable[[Any, Users, DatabaseDirectory], UserChange | None]]
] = {
    CreateRole: _create,
    RenameRole: _rename,
    DropRole: _drop,
    ChangePrivileges: _change_privileges,
}
