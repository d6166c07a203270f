"""The permissions of a set of roles: the union of their privileges, in which a denial wins.

``Permissions`` is built for one version of the roles, and caches its results. It is thread-safe
without locks: two threads may compute the same result, which is harmless.

For example, ``Permissions(roles).in_database(3, is_home=False)`` gives an ``Allowed`` for database
number 3. Its ``allows`` decides actions such as CREATE INDEX, and its ``restrictions`` tell the
graph engine which nodes, relationships and properties the user may read and write.

A *place* is what a privilege is stored under: a database's number, or one of the special numbers
``EVERY_DATABASE`` (ON GRAPH *), ``HOME_DATABASE`` and ``FREE_NAME``.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from fnmatch import translate
from functools import cached_property, lru_cache
from typing import Final

from rayft.actors.database.auth.memgraph_privileges import may_manage, translated
from rayft.actors.database.auth.roles import (
    EVERY_DATABASE,
    FREE_NAME,
    HOME_DATABASE,
    OWNER,
    RESTRICTED_OWNER,
    RolePrivilege,
    UserRole,
)
from rayft.graph.authorization import privileges as graph
from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NODE,
    PrivilegeAction,
    PrivilegeScope,
    Qualifier,
    included_in,
)

_P: Final = PrivilegeAction
_EXECUTE: Final = (_P.EXECUTE_PROCEDURE, _P.EXECUTE_FUNCTION)
_NO_NAMES: Final[frozenset[str]] = frozenset()


class Allowed:
    """A user's permissions in one database and on the DBMS."""

    def __init__(self, privileges: Iterable[RolePrivilege], *, is_branch: bool = False) -> None:
        self.is_branch = is_branch
        self.privileges = frozenset(privileges)
        # For each action, the names for which it is granted or denied. The empty name means all.
        self._granted: dict[PrivilegeAction, set[str]] = {}
        self._denied: dict[PrivilegeAction, set[str]] = {}
        for privilege in self.privileges:
            names = self._denied if privilege.denied else self._granted
            for action in included_in(privilege.action):
                names.setdefault(action, set()).add(privilege.name)

    def allows(self, action: PrivilegeAction, name: str = "") -> bool:
        """Whether an action on a database or the DBMS is allowed.

        ``name`` is the user, procedure or function that the action applies to. If it is empty, the
        action must be allowed for all of them.
        """
        granted = self._granted.get(action, _NO_NAMES)
        denied = self._denied.get(action, _NO_NAMES)
        if not name:
            return "" in granted and not denied
        return _covers(action, granted, name) and not _covers(action, denied, name)

    def denies(self, action: PrivilegeAction, name: str = "") -> bool:
        """Whether an action is explicitly denied, rather than merely not granted."""
        denied = self._denied.get(action, _NO_NAMES)
        return _covers(action, denied, name) if name else bool(denied)

    def is_narrower_than(self, other: Allowed) -> bool:
        """Whether these privileges lack a grant that ``other`` has, or add a denial to it."""
        lacks_grant = any(not each.denied for each in other.privileges - self.privileges)
        return lacks_grant or any(each.denied for each in self.privileges - other.privileges)

    @cached_property
    def restrictions(self) -> graph.Restrictions | None:
        """The limits on the user's reads and writes in the graph; None if there are none."""
        on_graph = [
            p for p in self.privileges if DEFINITIONS[p.action].scope is PrivilegeScope.GRAPH
        ]
        return graph.restrictions_of(
            (each for p in on_graph if not p.condition for each in _in_graph(p)),
            new_labels=self.allows(_P.CREATE_LABEL),
            new_types=self.allows(_P.CREATE_TYPE),
            new_keys=self.allows(_P.CREATE_KEY),
            sets_hidden=not self.is_branch,
            conditional=(
                (each, PropertyCondition.decode(p.condition))
                for p in on_graph
                if p.condition
                for each in _in_graph(p)
            ),
        )

    @cached_property
    def in_branch(self) -> Allowed:
        """The user's permissions in another user's branch of this database."""
        return self if self.sees_all else Allowed(self.privileges, is_branch=True)

    @cached_property
    def in_own_branch(self) -> Allowed:
        """The user's permissions in their own branch of this database. Denials still apply."""
        if not self.allows(_P.BRANCH):
            return self.in_branch
        added = OWNER if self.sees_all else RESTRICTED_OWNER
        return Allowed((*self.privileges, *added.privileges), is_branch=True)

    @property
    def sees_all(self) -> bool:
        """Whether nothing in the graph is hidden from the user."""
        return self.restrictions is None or not self.restrictions.hides

    @property
    def reads_past(self) -> bool:
        """Whether the user may read past states, in which data that is hidden now may not be."""
        return self.allows(_P.READ_PAST) or (self.sees_all and not self.denies(_P.READ_PAST))

    @property
    def deletes_all(self) -> bool:
        """Whether the user may delete every node and every relationship."""
        restrictions = self.restrictions
        return restrictions is None or all(
            restrictions.rule(graph.GraphAction.DELETE, of_nodes=of_nodes).allows_all
            for of_nodes in (True, False)
        )

    @property
    def may_write(self) -> bool:
        """Whether the user is allowed at least one kind of write to the graph."""
        return self.restrictions is None or self.restrictions.may_write


class Permissions:
    """The combined permissions of a user's roles.

    ``own`` holds the privileges that were granted directly to the user. With ``home_dropped``,
    grants ON HOME are ignored.
    """

    def __init__(
        self,
        roles: Sequence[UserRole],
        home_dropped: bool = False,
        own: Sequence[RolePrivilege] = (),
    ) -> None:
        self._home_dropped = home_dropped
        self._own = own
        self._roles = [*roles, UserRole(own)]
        self._places = {place for role in self._roles for place in role.by_database} - {FREE_NAME}
        # A cache, by place and whether it is the home.
        self._allowed: dict[tuple[int, bool], Allowed] = {}
        self.has_home_privileges = HOME_DATABASE in self._places
        # The permissions on the DBMS, and in each database that no privilege names.
        self.general = self._sum((EVERY_DATABASE,))

    def in_database(self, number: int, is_home: bool) -> Allowed:
        """The permissions in a database, which may be the user's home database."""
        is_named = number in self._places
        is_home = is_home and self.has_home_privileges
        if not (is_named or is_home):
            return self.general
        # All databases that no privilege names share one cache entry, under ``EVERY_DATABASE``.
        key = (number if is_named else EVERY_DATABASE, is_home)
        allowed = self._allowed.get(key)
        if allowed is None:
            places = {EVERY_DATABASE, key[0], HOME_DATABASE if is_home else EVERY_DATABASE}
            allowed = self._allowed[key] = self._sum(places)
        return allowed

    def everywhere(self) -> list[Allowed]:
        """The permissions in each database that a privilege names, as home and as non-home."""
        homes = (False, True)
        return [self.in_database(place, is_home) for place in self._places for is_home in homes]

    @cached_property
    def is_empty(self) -> bool:
        """Whether nothing is granted but EXECUTE, which is of no use by itself."""
        held = (privilege for role in self._roles for privilege in role.privileges)
        return all(privilege.denied or privilege.action in _EXECUTE for privilege in held)

    @cached_property
    def is_administrator(self) -> bool:
        """Whether the holder may manage users, roles and privileges, and so can grant any right."""
        managed = (_P.ALL_DBMS, _P.USER_MANAGEMENT, _P.ROLE_MANAGEMENT, _P.PRIVILEGE_MANAGEMENT)
        # ALL_DBMS itself, and every action that the three management privileges include.
        needed = {managed[0]}.union(*map(included_in, managed[1:]))
        return all(map(self.general.allows, needed))

    def _sum(self, places: Collection[int]) -> Allowed:
        """Combine the privileges that all roles have on these places, and translate Memgraph's."""
        by_role = [
            [
                each
                for place in places
                for each in role.by_database.get(place, ())
                if each.denied or not (self._home_dropped and place == HOME_DATABASE)
            ]
            for role in self._roles
        ]
        all_privileges = [each for privileges in by_role for each in privileges]
        if all(each.action is not _P.MEMGRAPH for each in all_privileges):
            return Allowed(all_privileges)
        manages = may_manage(each for role in self._roles for each in role.privileges)
        return Allowed(translated(by_role, self._own, manages=manages))


def _covers(action: PrivilegeAction, names: Collection[str], name: str) -> bool:
    """Whether ``names`` includes ``name``: as "" (all), literally, or for EXECUTE by a pattern."""
    if "" in names or name in names:
        return True
    return action in _EXECUTE and any(_pattern(each).match(name) for each in names)


@lru_cache(maxsize=1_024)
def _pattern(text: str) -> re.Pattern[str]:
    """Compile a glob pattern with the wildcards ``*`` and ``?``, such as ``apoc.*``."""
    return re.compile(translate(text.replace("[", "[[]")), re.IGNORECASE)


def _in_graph(privilege: RolePrivilege) -> frozenset[graph.Privilege]:
    """Convert a role's ON GRAPH privilege to the privileges that the graph engine enforces."""
    definition = DEFINITIONS[privilege.action]
    names = (privilege.name,) if privilege.name else None
    of_nodes = privilege.element == NODE
    has_key = definition.qualifier is Qualifier.KEYS
    return graph.privileges(
        "ALL" if privilege.action is _P.ALL_GRAPH else definition.words,
        labels=names if of_nodes else (),
        types=() if of_nodes else names,
        keys=(privilege.key,) if has_key and privilege.key else None,
        denied=privilege.denied,
    )
