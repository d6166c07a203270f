"""Narrows a user's rights to the data and schema of one database, for a client such as an AI agent.

The client asks for this by impersonating ``Confinement.name``. No user can have that name, because
it contains a colon. The request needs no privilege, since it only takes rights away.

For example, a client that is logged on as an administrator impersonates ``agent:+files:shop``. It
can then read and write the database ``shop``, change its schema and load files, but it cannot
manage users or open another database. The *agent* is the client with these narrowed rights, and its
*login* is the user as whom it has logged on. ``confinement_of`` parses the name, and ``narrowed``
reduces the login's permissions.
"""

import re
from functools import lru_cache
from typing import Final

from msgspec import Struct

from rayft.actors.database.auth.permissions import Allowed
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    PrivilegeAction,
    PrivilegeScope,
    included_in,
)

_P: Final = PrivilegeAction
_NAME: Final = re.compile(r"agent:(\+files)?(\+functions)?:(.{1,200})")
# What an agent keeps of its login's privileges, besides those on the graph.
_KEPT: Final = frozenset({_P.ACCESS, _P.EXECUTE_PROCEDURE, _P.EXECUTE_FUNCTION}).union(
    *map(included_in, (_P.INDEX_MANAGEMENT, _P.CONSTRAINT_MANAGEMENT, _P.NAME_MANAGEMENT))
)


class Confinement(Struct, frozen=True):
    """A client's request to have its rights narrowed to one database."""

    database: str  # the real name of the one database or branch that is open to the agent
    files: bool = False  # whether it keeps the privilege LOAD
    functions: bool = False  # whether it may call registered functions and procedures

    @property
    def name(self) -> str:
        return f"agent:{'+files' * self.files}{'+functions' * self.functions}:{self.database}"

    def keeps(self, action: PrivilegeAction) -> bool:
        """Whether the agent has a privilege in its database, provided that its login has it."""
        is_on_graph = DEFINITIONS[action].scope is PrivilegeScope.GRAPH
        return is_on_graph or action in _KEPT or (self.files and action is _P.LOAD)


def confinement_of(impersonated: str) -> Confinement | None:
    """Parse ``Confinement.name``. Return None for the name of a user."""
    # The groups are "+files", "+functions" and the name of the database.
    parts = _NAME.fullmatch(impersonated)
    return None if parts is None else Confinement(parts[3], bool(parts[1]), bool(parts[2]))


def impersonates(impersonated: str) -> bool:
    """Whether a request's field ``impersonated`` names another user."""
    return bool(impersonated) and not _NAME.fullmatch(impersonated)


class _Narrowed(Allowed):
    """A user's permissions, reduced to those that a ``Confinement`` leaves."""

    def __init__(self, allowed: Allowed, confinement: Confinement) -> None:
        super().__init__(allowed.privileges, is_branch=allowed.is_branch)
        self._confinement = confinement

    def allows(self, action: PrivilegeAction, name: str = "") -> bool:
        return self._confinement.keeps(action) and super().allows(action, name)


@lru_cache(maxsize=1_024)
def narrowed(allowed: Allowed, confinement: Confinement) -> Allowed:
    """What an agent keeps in its database of its login's permissions there."""
    return _Narrowed(allowed, confinement)
