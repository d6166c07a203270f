"""Users, their roles, and what a role allows: a value that all servers hold alike.

``Users`` is part of the replicated state. It never changes: a change, which comes through the log,
makes another one. The leader decides what a user looks like afterwards and puts that into the log
(``user_registry.py``); all servers only take it down, so a later version with other rules
changes nothing that was decided.

A *login* is what a connection has once its client has shown a password: a number, the index of the
log entry that set that password. Gateways put it on every request, and each server looks up what it
is worth with the users as they are then. So a new password, a suspension or a removal ends what was
opened before, everywhere, as soon as it is applied, and a new user never inherits an old one's
connections. Two numbers belong to no user: ``NOBODY``, and ``CLUSTER``, which is the cluster itself
(the Python handle, and every client where authentication is off).
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any

from rayft.actors.auth.passwords import is_hash
from rayft.graph.rights import Right

__all__ = [
    "CLUSTER",
    "NAME_CHARS_MAX",
    "NOBODY",
    "ROLES",
    "USERS_MAX",
    "User",
    "UserChange",
    "Users",
    "name_problem",
]

NOBODY = 0
CLUSTER = 1  # the first entry of a log is a leader's own, so no user has it

# All of them are in the memory of every server, and in the heads of snapshots.
USERS_MAX = 10_000
NAME_CHARS_MAX = 64


_EDITOR = frozenset({Right.READ, Right.WRITE, Right.LOAD})

# The roles that Neo4j has built in, by their names there; what each may do here. Names of labels,
# types and properties are no resource of their own, so an editor may make new ones.
ROLES: Mapping[str, frozenset[Right]] = {
    "admin": frozenset(Right),
    "architect": _EDITOR | {Right.SCHEMA},
    "editor": _EDITOR,
    "publisher": _EDITOR,
    "reader": frozenset({Right.READ}),
}


@dataclass(frozen=True, slots=True)
class User:
    """One user. ``password`` is a hash (``passwords.py``)."""

    name: str
    password: str
    login: int = 0  # index of the entry that set the password; 0: the entry that this is in
    roles: tuple[str, ...] = ()  # names in ``ROLES``, in alphabetical order
    suspended: bool = False
    change_required: bool = False  # nothing may be done before the password is changed
    rights: frozenset[Right] = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        # A role of a later version allows nothing here.
        allowed = (ROLES.get(role, frozenset()) for role in self.roles)
        object.__setattr__(self, "rights", frozenset().union(*allowed))

    @property
    def is_administrator(self) -> bool:
        """Whether this user is an administrator who is not suspended."""
        return Right.ADMINISTER in self.rights and not self.suspended

    def record(self) -> dict[str, Any]:
        """Convert the user to the map that the log and snapshots store."""
        return {name: getattr(self, name) for name in _RECORDED}

    @staticmethod
    def of(record: Mapping[str, Any]) -> User:
        """Build a user from a stored map. Raises ``ValueError`` if it is damaged."""
        try:
            user = User(**{**record, "roles": tuple(map(str, record["roles"]))})
        except (KeyError, TypeError) as error:
            raise ValueError(f"a user's record is damaged: {error!r}") from error
        if name_problem(user.name) or not is_hash(user.password) or type(user.login) is not int:
            raise ValueError("a user's record is damaged")
        return user


_RECORDED = tuple(column.name for column in fields(User) if column.init)


@dataclass(frozen=True, slots=True)
class UserChange:
    """What one entry of the log says of users: how they are from now on, and who is gone."""

    users: tuple[User, ...] = ()
    dropped: tuple[str, ...] = ()

    def encode(self) -> bytes:
        users = [user.record() for user in self.users]
        return json.dumps({"users": users, "dropped": self.dropped}).encode()

    @staticmethod
    def decode(data: bytes) -> UserChange:
        """Decode a change of users from the log. Raises ``ValueError`` if it is damaged."""
        try:
            value = json.loads(data)
            dropped = tuple(str(name) for name in value["dropped"])
            return UserChange(tuple(User.of(record) for record in value["users"]), dropped)
        except (KeyError, TypeError) as error:
            raise ValueError(f"a change of users is damaged: {error!r}") from error


class Users:
    """All users as of one index of the log."""

    def __init__(self, users: Iterable[User] = ()) -> None:
        self._by_name = {user.name: user for user in users}
        self._by_login = {user.login: user for user in self._by_name.values()}

    def __len__(self) -> int:
        return len(self._by_name)

    def named(self, name: str) -> User | None:
        return self._by_name.get(name)

    def logged_in(self, login: int) -> User | None:
        """The user that a login belongs to; None if it is not, or no longer, valid."""
        return self._by_login.get(login)

    def all(self) -> list[User]:
        """All users, sorted by name."""
        return [user for _, user in sorted(self._by_name.items())]

    def changed(self, change: UserChange, index: int) -> Users:
        """These users after entry ``index`` of the log."""
        users = {name: u for name, u in self._by_name.items() if name not in change.dropped}
        for user in change.users:
            users[user.name] = user if user.login else replace(user, login=index)
        return Users(users.values())

    def records(self) -> list[dict[str, Any]]:
        """All users as the maps that a snapshot stores."""
        return [user.record() for user in self.all()]

    @staticmethod
    def of(records: Iterable[Mapping[str, Any]]) -> Users:
        """Build the users from a snapshot's maps. Raises ``ValueError`` if one is damaged."""
        return Users(User.of(record) for record in records)


def name_problem(name: str) -> str:
    """Why nobody can be called that; empty if somebody can."""
    if not 1 <= len(name) <= NAME_CHARS_MAX:
        return f"a user's name has 1 to {NAME_CHARS_MAX} characters"
    # A colon or slash would end the name in files and variables that hold "name:password".
    if not name.isprintable() or any(c.isspace() or c in ":/,`'\"\\" for c in name):
        return "a user's name has no blanks, quotes, commas, colons or slashes"
    return ""
