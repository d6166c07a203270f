"""Users and roles: a value that all servers hold alike.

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
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import msgspec

from rayft.actors.auth.passwords import is_hash
from rayft.actors.auth.permissions import Permissions
from rayft.actors.auth.roles import (
    FIRST_ROLES,
    PUBLIC,
    Privilege,
    Role,
    RoleChange,
    decode_privileges,
    encode_privileges,
)

__all__ = [
    "CLUSTER",
    "NAME_CHARS_MAX",
    "NOBODY",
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
# The combinations of roles whose permissions are remembered. Tokens can name any combination.
_PERMISSIONS_MAX = 20_000


@dataclass(frozen=True, slots=True)
class User:
    """One user. ``password`` is a hash (``passwords.py``)."""

    name: str
    password: str
    login: int = 0  # index of the entry that set the password; 0: the entry that this is in
    roles: tuple[str, ...] = ()  # in alphabetical order, without PUBLIC
    suspended: bool = False
    change_required: bool = False  # nothing may be done before the password is changed
    home: str = ""  # the name or alias of the home database, which need not exist; empty: default
    privileges: tuple[Privilege, ...] = ()  # the user's own, from Memgraph's GRANT DATABASE

    def record(self) -> dict[str, Any]:
        """Convert the user to the map that the log and snapshots store."""
        record = {name: getattr(self, name) for name in _SINCE_FORMAT_2}
        if self.home:
            record["home"] = self.home
        if self.privileges:
            record["privileges"] = encode_privileges(self.privileges)
        return record

    @staticmethod
    def of(record: Mapping[str, Any]) -> User:
        """Build a user from a stored map. Raises ``ValueError`` if it is damaged."""
        try:
            roles = tuple(map(str, record["roles"]))
            privileges = decode_privileges(record.get("privileges", "[]"))
            user = User(**{**record, "roles": roles, "privileges": privileges})
        except (KeyError, TypeError) as error:
            raise ValueError(f"a user's record is damaged: {error!r}") from error
        if name_problem(user.name) or not is_hash(user.password) or type(user.login) is not int:
            raise ValueError("a user's record is damaged")
        return user


_SINCE_FORMAT_2 = ("name", "password", "login", "roles", "suspended", "change_required")


@dataclass(frozen=True, slots=True)
class UserChange:
    """What one log entry says of users and roles. What it drops goes before the rest is stored."""

    users: tuple[User, ...] = ()  # as they are from now on
    dropped: tuple[str, ...] = ()
    roles: tuple[RoleChange, ...] = ()
    dropped_roles: tuple[str, ...] = ()

    @property
    def needs_format_4(self) -> bool:
        """Whether the change has something that servers of formats 2 and 3 cannot read."""
        of_users = any(user.home or user.privileges for user in self.users)
        return of_users or bool(self.roles or self.dropped_roles)

    def encode(self) -> bytes:
        value = {"users": [user.record() for user in self.users], "dropped": self.dropped}
        if self.roles or self.dropped_roles:
            value |= {"roles": msgspec.to_builtins(self.roles), "dropped_roles": self.dropped_roles}
        return json.dumps(value).encode()

    @staticmethod
    def decode(data: bytes) -> UserChange:
        """Decode a change of users from the log. Raises ``ValueError`` if it is damaged."""
        try:
            value = json.loads(data)
            return UserChange(
                tuple(User.of(record) for record in value["users"]),
                tuple(map(str, value["dropped"])),
                msgspec.convert(value.get("roles", ()), tuple[RoleChange, ...]),
                tuple(map(str, value.get("dropped_roles", ()))),
            )
        except (KeyError, TypeError, msgspec.ValidationError) as error:
            raise ValueError(f"a change of users is damaged: {error!r}") from error


class Users:
    """All users and roles as of one index of the log. Any thread may read them."""

    def __init__(self, users: Iterable[User] = (), roles: Mapping[str, Role] = FIRST_ROLES) -> None:
        self.roles = roles  # by name, with PUBLIC and the built-in ones
        self._by_name = {user.name: user for user in users}
        self._by_login = {user.login: user for user in self._by_name.values()}
        self._permissions: dict[tuple[Any, ...], Permissions] = {}

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[User]:
        return iter(self._by_name.values())

    def named(self, name: str) -> User | None:
        return self._by_name.get(name)

    def logged_in(self, login: int) -> User | None:
        """The user that a login belongs to; None if it is not, or no longer, valid."""
        return self._by_login.get(login)

    def all(self) -> list[User]:
        """All users, sorted by name."""
        return [user for _, user in sorted(self._by_name.items())]

    def permissions(self, user: User) -> Permissions:
        """What a user may do. Users with the same roles share the answer."""
        key = (user.login,) if user.privileges else user.roles
        found = self._permissions.get(key)
        if found is None:
            roles = [self.roles[name] for name in (PUBLIC, *user.roles) if name in self.roles]
            if len(self._permissions) >= _PERMISSIONS_MAX:
                self._permissions.clear()
            found = self._permissions[key] = Permissions([*roles, Role(user.privileges)])
        return found

    def is_administrator(self, user: User) -> bool:
        """Whether a user is not suspended, and may manage users, roles and privileges."""
        return not user.suspended and self.permissions(user).is_administrator

    @cached_property
    def has_administrator(self) -> bool:
        likely = (user for user in self if "admin" in user.roles)
        return any(map(self.is_administrator, likely)) or any(map(self.is_administrator, self))

    @cached_property
    def roles_bytes(self) -> int:
        """About how much of a snapshot the roles, their privileges and their members take."""
        of_roles = sum(len(name) + len(role.encoded) for name, role in self.roles.items())
        members = sum(len(name) + 4 for user in self for name in user.roles)
        return of_roles + members + 40 * sum(len(user.privileges) for user in self)

    def changed(self, change: UserChange, index: int) -> Users:
        """These users and roles after entry ``index`` of the log."""
        users = self._by_name.copy()
        for name in change.dropped:
            users.pop(name, None)
        for user in change.users:
            users[user.name] = user if user.login else replace(user, login=index)
        roles = dict(self.roles)
        for name in change.dropped_roles:
            roles.pop(name, None)
        for role in change.roles:
            roles[role.name] = roles.get(role.name, Role()).changed(role)
        return Users(users.values(), roles)

    def records(self) -> list[dict[str, Any]]:
        """All users as the maps that a snapshot stores."""
        return [user.record() for user in self.all()]

    def role_records(self) -> list[dict[str, Any]]:
        """The roles that a new cluster does not have as they are, as a snapshot stores them."""
        own = (
            (name, role) for name, role in self.roles.items() if role is not FIRST_ROLES.get(name)
        )
        return [{"name": name, "privileges": role.encoded} for name, role in own]

    @staticmethod
    def of(records: Iterable[Mapping[str, Any]], roles: Iterable[Mapping[str, Any]] = ()) -> Users:
        """Build users and roles from a snapshot's maps. Raises ``ValueError`` if one is damaged."""
        try:
            own = {str(role["name"]): Role(decode_privileges(role["privileges"])) for role in roles}
        except (KeyError, TypeError) as error:
            raise ValueError(f"a role's record is damaged: {error!r}") from error
        return Users(map(User.of, records), {**FIRST_ROLES, **own})


def name_problem(name: str, what: str = "user") -> str:
    """Why no user, or no role, can have a name; empty if one can."""
    if not 1 <= len(name) <= NAME_CHARS_MAX:
        return f"a {what}'s name has 1 to {NAME_CHARS_MAX} characters"
    # A colon or slash would end the name in files and variables that hold "name:password".
    if not name.isprintable() or any(c.isspace() or c in ":/,`'\"\\" for c in name):
        return f"a {what}'s name has no blanks, quotes, commas, colons or slashes"
    return ""
