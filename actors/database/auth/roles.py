"""Roles and their privileges, as the replicated state holds them.

A privilege names its database by number, and numbers are never used again. So the grants on a
dropped database mean nothing. Its denials pass to the next one of its name (``kept_denials.py``).

Five roles are built in and cannot be changed. Every user also has ``PUBLIC``, whose privileges can
be changed.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Final

from msgspec import MsgspecError, Struct, json, structs

from rayft.graph.authorization.property_conditions import ROLES, USERNAME, PropertyCondition
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NODE,
    RELATIONSHIP,
    PrivilegeAction,
    PrivilegeScope,
    Qualifier,
)

PUBLIC: Final = "PUBLIC"
# Special values for a database number; -1 is the number of ``system``.
EVERY_DATABASE: Final = -2
HOME_DATABASE: Final = -3
FREE_NAME: Final = -4  # whichever database gets the name ``RolePrivilege.free_name``


class RolePrivilege(Struct, frozen=True, array_like=True, gc=False):
    """One grant or denial. An empty ``name`` or ``key`` stands for all.

    Fields are stored by position: append new ones.
    """

    action: PrivilegeAction
    denied: bool = False
    database: int = EVERY_DATABASE
    element: str = ""  # NODE or RELATIONSHIP, for privileges on graphs
    name: str = ""  # a label, a type, a user, or a pattern for procedures or functions
    key: str = ""
    # For a Memgraph rule on several labels or types, a digest of all their names. It only decides
    # which later statements replace the privilege, so an older release that ignores this field
    # enforces the same rights.
    label_set: str = ""
    condition: str = ""  # an encoded ``PropertyCondition``, if the privilege is property-based
    free_name: str = ""  # of a denial on ``FREE_NAME``: a name or alias that no database has now


class RoleChange(Struct, frozen=True, array_like=True, gc=False):
    """One log entry's additions to and removals from a role. A missing role is created."""

    name: str
    added: tuple[RolePrivilege, ...] = ()
    removed: tuple[RolePrivilege, ...] = ()
    former_names: tuple[str, ...] = ()  # added to the role's former names


def encode_privileges(privileges: Iterable[RolePrivilege]) -> str:
    """Encode privileges as JSON."""
    return json.encode(tuple(privileges)).decode()


def decode_privileges(text: str) -> tuple[RolePrivilege, ...]:
    """Decode what ``encode_privileges`` wrote. Raises ``ValueError`` if it is damaged."""
    try:
        return json.decode(text, type=tuple[RolePrivilege, ...])
    except MsgspecError as error:
        raise ValueError(f"a list of privileges is damaged: {error}") from error


class UserRole:
    """The privileges of one role, in the order in which they were given. It never changes.

    ``former_names`` are the names that the role had before renames. A login token lists roles by
    name, and one that still lists a former name gets the denials of the role, but not its grants.
    """

    def __init__(
        self, privileges: Iterable[RolePrivilege] = (), former_names: Iterable[str] = ()
    ) -> None:
        self.former_names = tuple(dict.fromkeys(former_names))
        self.privileges: Mapping[RolePrivilege, None] = dict.fromkeys(privileges)

    @cached_property
    def encoded(self) -> str:
        return encode_privileges(self.privileges)

    @cached_property
    def by_database(self) -> Mapping[int, list[RolePrivilege]]:
        """The privileges, keyed by database number or by one of its special values."""
        by_number: dict[int, list[RolePrivilege]] = {}
        for privilege in self.privileges:
            by_number.setdefault(privilege.database, []).append(privilege)
        return by_number

    @cached_property
    def conditions(self) -> frozenset[PropertyCondition]:
        """The decoded conditions of the role's property-based privileges."""
        texts = {each.condition for each in self.privileges if each.condition}
        return frozenset(map(PropertyCondition.decode, texts))

    @cached_property
    def personal_operands(self) -> frozenset[str]:
        """Which of ``username()`` and ``roles()`` the conditions of the privileges use."""
        return frozenset(each.operand for each in self.conditions) & {USERNAME, ROLES}

    def for_user(self, name: str, roles: Sequence[str]) -> UserRole:
        """The role with one user's values in place of ``username()`` and ``roles()``."""

        def resolved(privilege: RolePrivilege) -> RolePrivilege:
            if not privilege.condition:
                return privilege
            condition = PropertyCondition.decode(privilege.condition).for_user(name, roles)
            return structs.replace(privilege, condition=condition.encode())

        return UserRole(map(resolved, self.privileges)) if self.personal_operands else self

    def changed(self, change: RoleChange) -> UserRole:
        """Return a copy of this role with ``change`` applied."""
        privileges = dict(self.privileges)
        for privilege in change.removed:
            privileges.pop(privilege, None)
        return UserRole([*privileges, *change.added], (*self.former_names, *change.former_names))


def _granted(*actions: PrivilegeAction) -> UserRole:
    """A role with these privileges on all databases."""
    privileges = []
    for action in actions:
        definition = DEFINITIONS[action]
        assert definition.qualifier is not Qualifier.LABELS, "that would be for nodes alone"
        elements = (NODE, RELATIONSHIP) if definition.scope is PrivilegeScope.GRAPH else ("",)
        privileges += [RolePrivilege(action, element=element) for element in elements]
    return UserRole(privileges)


_P: Final = PrivilegeAction
_READER: Final = (_P.ACCESS, _P.MATCH, _P.SHOW_INDEX, _P.SHOW_CONSTRAINT)
_EDITOR: Final = (*_READER, _P.WRITE, _P.NAME_MANAGEMENT, _P.LOAD)
_ARCHITECT: Final = (*_EDITOR, _P.INDEX_MANAGEMENT, _P.CONSTRAINT_MANAGEMENT)
_ADMIN: Final = (
    *_ARCHITECT,
    _P.START,
    _P.STOP,
    _P.TRANSACTION_MANAGEMENT,
    _P.READ_CHANGES,
    _P.BACKUP,
    _P.BRANCH,
    _P.ALL_DBMS,
)

# The built-in roles, named as in Neo4j. Unlike in Neo4j, ``editor`` may create new labels, types
# and property keys.
BUILT_IN: Final[Mapping[str, UserRole]] = {
    "admin": _granted(*_ADMIN),
    "architect": _granted(*_ARCHITECT),
    "editor": _granted(*_EDITOR),
    "publisher": _granted(*_EDITOR),
    "reader": _granted(*_READER),
}
# The privileges that BRANCH adds in a branch that the user has created.
OWNER: Final = _granted(_P.WRITE, _P.NAME_MANAGEMENT, _P.INDEX_MANAGEMENT, _P.CONSTRAINT_MANAGEMENT)
# The privileges that BRANCH adds for an owner from whom some data is hidden. They exclude changing
# labels or constraints, which could reveal that data.
RESTRICTED_OWNER: Final = _granted(
    _P.CREATE, _P.DELETE, _P.SET_PROPERTY, _P.NAME_MANAGEMENT, _P.INDEX_MANAGEMENT
)
# The roles of a new cluster. Unlike in Neo4j, PUBLIC has no access to any database or file.
FIRST_ROLES: Final[Mapping[str, UserRole]] = {
    PUBLIC: _granted(_P.EXECUTE_PROCEDURE, _P.EXECUTE_FUNCTION),
    **BUILT_IN,
}
