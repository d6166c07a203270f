"""Users and roles, as an immutable value that is identical on all servers.

``Users`` is part of the replicated state. Each change in the log produces a new value. The leader
computes the new state of a user and writes that result to the log (``user_registry.py``). Servers
only store the result, so a later release with different rules cannot alter past decisions.

A *login* is the number that a connection gets when its client has given the right password: the
index of the log entry that set that password. Gateways attach the login to every request, and each
server looks it up among its current users. So a new password, a suspension or a removal invalidates
existing connections on every server as soon as it is applied, and a new user never inherits an old
one's connections. Two numbers belong to no user: ``NOBODY``, and ``CLUSTER``, which is the cluster
itself (the Python handle, and every client where authentication is off).

A user's *identity* marks what the user owns, such as branches and triggers, and survives a rename.
It is the user's id, or the name of an old user who has no id. A *token user* has logged on with a
token instead of a password, and is not stored here.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import msgspec

from rayft.actors.database.auth.confinement import Confinement
from rayft.actors.database.auth.passwords import is_hash
from rayft.actors.database.auth.permissions import Permissions
from rayft.actors.database.auth.roles import (
    FIRST_ROLES,
    FREE_NAME,
    PUBLIC,
    RoleChange,
    RolePrivilege,
    UserRole,
    decode_privileges,
    encode_privileges,
)
from rayft.graph.authorization.property_conditions import ROLES, USERNAME, PropertyCondition
from rayft.graph.cypher.syntax.privileges import NODE, PrivilegeAction

NOBODY = 0
CLUSTER = 1  # log index 1 is always a leader's own entry, so it is no user's login

# Users are limited because every server keeps all of them in memory, and in each snapshot's header.
USERS_MAX = 10_000
NAME_CHARS_MAX = 64
# The capacity of the permission cache, in combinations of roles. It needs a limit because tokens
# can name any combination.
_PERMISSIONS_MAX = 20_000
# A user's id consists of the user's original name, this separator (which no name contains), and a
# unique suffix.
_ID_SEPARATOR = "\x1f"
_CLUSTER_CHARS = 8  # the length of the cluster id prefix in the unique part of a user's id
# The id of a token user ends with this word, if it has one.
_OF_TOKEN = "token"  # noqa: S105  # the end of an id
# The permissions from which those of an agent are narrowed, if its login is ``CLUSTER``.
_OF_CLUSTER = Permissions([FIRST_ROLES[PUBLIC], FIRST_ROLES["architect"]])


@dataclass(frozen=True, slots=True)
class User:
    """One user. ``password`` is a hash (``passwords.py``)."""

    name: str
    password: str
    # The log index at which the password was set. In a ``UserChange``, 0 stands for the index of
    # the entry that carries the change.
    login: int = 0
    roles: tuple[str, ...] = ()  # in alphabetical order, without PUBLIC
    suspended: bool = False
    change_required: bool = False  # nothing may be done before the password is changed
    home: str = ""  # the name or alias of the home database, which need not exist; empty: default
    # Granted directly to the user, by Memgraph-style statements.
    privileges: tuple[RolePrivilege, ...] = ()
    id: str = ""  # empty for a user from before format 5 who has not been renamed since
    home_dropped: bool = False  # grants ON HOME do not hold until the home is set again
    # The identities that this user has inherited: those of other clusters' users who had the same
    # name when their data was copied here.
    succeeds: tuple[str, ...] = ()
    confinement: Confinement | None = None  # of one request's user; it is never stored

    @property
    def identity(self) -> str:
        """The user's immutable identity as the owner of branches and projections."""
        return self.id or self.name

    @property
    def first_name(self) -> str:
        """The name with which the user was created, and by which other clusters know it."""
        return self.identity.partition(_ID_SEPARATOR)[0]

    @property
    def other_identities(self) -> tuple[str, ...]:
        """This user's identities that another cluster cannot match to the user by name.

        These are the inherited identities and, after a rename, the user's own.
        """
        return self.succeeds if self.first_name == self.name else (*self.succeeds, self.identity)

    def record(self) -> dict[str, Any]:
        """Convert the user to the map that the log and snapshots store."""
        record = {name: getattr(self, name) for name in _SINCE_FORMAT_2}
        record |= {name: value for name in _IF_SET if (value := getattr(self, name))}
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
            user = replace(user, succeeds=tuple(map(str, user.succeeds)))
        except (KeyError, TypeError) as error:
            raise ValueError(f"a user's record is damaged: {error!r}") from error
        if (
            not is_stored_name(user.name)
            or not is_hash(user.password)
            or type(user.login) is not int
        ):
            raise ValueError("a user's record is damaged")
        return user


# The fields of ``User`` that are always stored, and those that are stored only if they are set.
_SINCE_FORMAT_2 = ("name", "password", "login", "roles", "suspended", "change_required")
_IF_SET = ("home", "id", "home_dropped", "succeeds")


@dataclass(frozen=True, slots=True)
class UserChange:
    """One log entry's changes to users and roles. Drops are applied first."""

    users: tuple[User, ...] = ()  # the new state of the changed users
    dropped: tuple[str, ...] = ()
    roles: tuple[RoleChange, ...] = ()
    dropped_roles: tuple[str, ...] = ()
    retired: tuple[str, ...] = ()  # to add to ``Users.retired``

    def encode(self) -> bytes:
        value = {"users": [user.record() for user in self.users], "dropped": self.dropped}
        if self.roles or self.dropped_roles:
            # ``former_names`` was added in format 5, so it is omitted when empty.
            roles = [msgspec.to_builtins(r)[: None if r.former_names else -1] for r in self.roles]
            value |= {"roles": roles, "dropped_roles": self.dropped_roles}
        if self.retired:
            value["retired"] = self.retired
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
                tuple(map(str, value.get("retired", ()))),
            )
        except (KeyError, TypeError, msgspec.ValidationError) as error:
            raise ValueError(f"a change of users is damaged: {error!r}") from error


class Users:
    """All users and roles as of one index of the log. Any thread may read them."""

    def __init__(
        self,
        users: Iterable[User] = (),
        roles: Mapping[str, UserRole] = FIRST_ROLES,
        retired: frozenset[str] = frozenset(),
    ) -> None:
        # The former names of renamed or dropped users who had no id. Such a name remains the
        # identity of its former user.
        self.retired = retired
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

    def of_token(self, name: str, roles: tuple[str, ...]) -> User:
        """Build the ``User`` for a client that logged on with a token. It is never stored."""
        # A retired name is still the identity of its former user, whose property this user must not
        # get. So the token user needs an id then.
        own_id = user_id(name, _OF_TOKEN) if name in self.retired else ""
        return User(name, "", NOBODY, roles, id=own_id)

    def name_of(self, identity: str) -> str:
        """The present name of the owner of a branch or a projection."""
        if (user := self._by_identity.get(identity)) is not None:
            return user.name
        name, _, unique = identity.partition(_ID_SEPARATOR)
        is_dropped = unique != _OF_TOKEN if unique else name in self.retired
        return f"{name} (dropped)" if is_dropped else name

    def acting_for(self, identity: str, cluster_id: str) -> User | None:
        """The user with whose rights this cluster runs a trigger that ``identity`` owns.

        A backup or a standby brings triggers that another cluster's users own. Such an owner is
        matched to a local user by name, even after a rename in either cluster. Returns None for an
        owner whom this cluster has dropped.
        """
        user = self._by_identity.get(identity)
        if user is not None or self._is_own(identity, cluster_id):
            return user
        name = identity.partition(_ID_SEPARATOR)[0]
        return self._successors.get(identity) or self.named(name) or self._renamed.get(name)

    def may_arrive(self, identity: str, cluster_id: str) -> bool:
        """Whether ``identity`` comes from another cluster, and matches no local user yet."""
        is_foreign = bool(identity) and not self._is_own(identity, cluster_id)
        return is_foreign and self.acting_for(identity, cluster_id) is None

    def _is_own(self, identity: str, cluster_id: str) -> bool:
        """Whether ``identity`` is that of a user of this cluster, by its id or retired name."""
        name, _, unique = identity.partition(_ID_SEPARATOR)
        return unique.startswith(cluster_id[:_CLUSTER_CHARS]) if unique else name in self.retired

    @cached_property
    def _successors(self) -> Mapping[str, User]:
        return {identity: user for user in self for identity in user.succeeds}

    @cached_property
    def _renamed(self) -> Mapping[str, User]:
        return {user.first_name: user for user in self.all() if user.first_name != user.name}

    @cached_property
    def _by_identity(self) -> Mapping[str, User]:
        return {user.identity: user for user in self}

    @cached_property
    def _former_denials(self) -> Mapping[str, list[UserRole]]:
        """Map each former role name to the denials of the roles that had it."""
        denials_by_name: dict[str, list[UserRole]] = {}
        for role in self.roles.values():
            if role.former_names:
                denials = UserRole(each for each in role.privileges if each.denied)
                for name in role.former_names:
                    denials_by_name.setdefault(name, []).append(denials)
        return denials_by_name

    def knows_role(self, name: str) -> bool:
        """Whether a role has this name, or had it.

        A former name still applies denials to tokens.
        """
        return name in self.roles or name in self._former_denials

    def all(self) -> list[User]:
        """All users, sorted by name."""
        return [user for _, user in sorted(self._by_name.items())]

    def permissions(self, user: User) -> Permissions:
        """A user's permissions. Users with the same roles share one cached result."""
        if user.confinement is not None and user.login == CLUSTER:
            return _OF_CLUSTER
        has_token = not user.password
        # The name matters only if some privilege's condition refers to the user's name.
        user_name = user.name if USERNAME in self._personal_operands else ""
        # A user with direct privileges has a cache entry of its own.
        key = (
            (user.login,)
            if user.privileges
            else (user.roles, has_token, user.home_dropped, user_name)
        )
        permissions = self._permissions.get(key)
        if permissions is None:
            roles = [self.roles[name] for name in (PUBLIC, *user.roles) if name in self.roles]
            if has_token:
                # A token may still name a role by a former name, whose denials hold.
                for name in user.roles:
                    roles += self._former_denials.get(name, ())
            roles = [role.for_user(user_name, user.roles) for role in roles]
            if len(self._permissions) >= _PERMISSIONS_MAX:
                self._permissions.clear()  # cachetools would need a lock between threads
            permissions = self._permissions[key] = Permissions(
                roles, user.home_dropped, user.privileges
            )
        return permissions

    @cached_property
    def condition_keys(self) -> frozenset[str]:
        """The property keys that occur in the conditions of property-based privileges."""
        return frozenset(each.key for role in self.roles.values() for each in role.conditions)

    @cached_property
    def tested_names(self) -> Mapping[int, frozenset[str]]:
        """The labels and keys that privileges test, by database number or special value."""
        names_by_database: dict[int, set[str]] = {}
        for holder in (*self.roles.values(), *self):
            for each in holder.privileges:
                if each.element == NODE and each.name:
                    names_by_database.setdefault(each.database, set()).add(each.name)
                if each.condition:
                    key = PropertyCondition.decode(each.condition).key
                    names_by_database.setdefault(each.database, set()).add(key)
        return {place: frozenset(names) for place, names in names_by_database.items()}

    @cached_property
    def free_names(self) -> frozenset[str]:
        """The names on which denials wait for a database (``kept_denials.py``)."""
        of_roles = (role.by_database.get(FREE_NAME, ()) for role in self.roles.values())
        lists = *of_roles, *(user.privileges for user in self)
        return frozenset(each.free_name for held in lists for each in held if each.free_name)

    @cached_property
    def _personal_operands(self) -> frozenset[str]:
        """The facts about a user (``USERNAME``, ``ROLES``) to which any condition refers."""
        return frozenset(each for role in self.roles.values() for each in role.personal_operands)

    def is_administrator(self, user: User) -> bool:
        """Whether a user is not suspended, and may manage users, roles and privileges."""
        return not user.suspended and self.permissions(user).is_administrator

    @cached_property
    def has_administrator(self) -> bool:
        """Whether any user is an administrator. Members of ``admin`` are tried first."""
        likely = (user for user in self if "admin" in user.roles)
        return any(map(self.is_administrator, likely)) or any(map(self.is_administrator, self))

    @cached_property
    def has_label_rules(self) -> bool:
        """Whether any Memgraph-style rule on labels or types exists.

        If so, even a grant can reduce a user's rights, because it overrides the rules for ``*``.
        """
        lists = *(role.privileges for role in self.roles.values()), *(u.privileges for u in self)
        held = (each for privileges in lists for each in privileges)
        return any(each.action is PrivilegeAction.MEMGRAPH and each.element for each in held)

    def may_restrict(self, role: str) -> bool:
        """Whether a user may lose a right by getting this role."""
        if ROLES in self._personal_operands:
            return True
        held = self.roles.get(role, UserRole()).privileges
        return self.has_label_rules or any(each.denied for each in held)

    @cached_property
    def roles_bytes(self) -> int:
        """The estimated bytes that roles, their privileges and memberships take in a snapshot."""
        of_roles = sum(len(name) + len(role.encoded) for name, role in self.roles.items())
        of_roles += sum(len(name) + 4 for role in self.roles.values() for name in role.former_names)
        members = sum(len(name) + 4 for user in self for name in user.roles)
        return of_roles + members + 40 * sum(len(user.privileges) for user in self)

    def changed(self, change: UserChange, index: int) -> Users:
        """Return the users and roles that result from the change in log entry ``index``."""
        users = self._by_name.copy()
        for name in change.dropped:
            users.pop(name, None)
        for user in change.users:
            users[user.name] = user if user.login else replace(user, login=index)
        roles = dict(self.roles)
        for name in change.dropped_roles:
            roles.pop(name, None)
        for role in change.roles:
            roles[role.name] = roles.get(role.name, UserRole()).changed(role)
        return Users(users.values(), roles, self.retired.union(change.retired))

    def records(self) -> list[dict[str, Any]]:
        """All users as the maps that a snapshot stores, and then the retired names, if any."""
        retired = [{"retired": sorted(self.retired)}] if self.retired else []
        return [*(user.record() for user in self.all()), *retired]

    def role_records(self) -> list[dict[str, Any]]:
        """The snapshot records of all roles except the unchanged default ones."""
        changed_roles = (
            (name, role) for name, role in self.roles.items() if role is not FIRST_ROLES.get(name)
        )
        return [
            {"name": name, "privileges": role.encoded}
            | ({"former_names": role.former_names} if role.former_names else {})
            for name, role in changed_roles
        ]

    @staticmethod
    def of(records: Iterable[Mapping[str, Any]], roles: Iterable[Mapping[str, Any]] = ()) -> Users:
        """Build users and roles from a snapshot's maps. Raises ``ValueError`` if one is damaged."""
        stored = list(records)
        try:
            stored_roles = {str(role["name"]): _role_of(role) for role in roles}
            retired = stored.pop()["retired"] if stored and "retired" in stored[-1] else ()
        except (KeyError, TypeError) as error:
            raise ValueError(f"a role's record is damaged: {error!r}") from error
        return Users(map(User.of, stored), {**FIRST_ROLES, **stored_roles}, frozenset(retired))


def _role_of(record: Mapping[str, Any]) -> UserRole:
    return UserRole(
        decode_privileges(record["privileges"]), map(str, record.get("former_names", ()))
    )


def unique_text(cluster_id: str, random_text: str) -> str:
    """The unique part of a new user's id. It shows which cluster has created the user."""
    return cluster_id[:_CLUSTER_CHARS] + random_text


def user_id(name: str, unique: str) -> str:
    """Build a new user's id. It contains the name, so a dropped owner can still be displayed."""
    return f"{name}{_ID_SEPARATOR}{unique}"


def is_stored_name(name: str) -> bool:
    """Whether some leader may have accepted ``name``. Its Python may know more characters."""
    return not name_problem(name.encode("ascii", "replace").decode())


def name_problem(name: str, what: str = "user") -> str:
    """Why ``name`` is invalid for a user or role (``what``); "" if it is valid."""
    if not 1 <= len(name) <= NAME_CHARS_MAX:
        return f"a {what}'s name must have 1 to {NAME_CHARS_MAX} characters"
    # A colon or slash would end the name in files and variables that hold "name:password".
    if not name.isprintable() or any(c.isspace() or c in ":/,`'\"\\" for c in name):
        return f"a {what}'s name must not contain spaces, quotes, commas, colons or slashes"
    return ""
