"""Requests to change users, and the leader's decisions on them.

A gateway makes one of these values from a command (``gateway/commands/users.py``), with the
password hashed already, and sends it as a PackStream map. ``decide`` computes the new state of the
affected users, or refuses; only that result goes through the log.

``decide`` looks up the function for the request's type in ``_DECIDERS``, or in ``role_changes.py``
for roles and privileges. ``asker`` is the user who sends the request. A new password is stored with
``login=0``, which is replaced by the index of the log entry when that is applied, and so ends the
user's existing connections (``users.py``).

A cluster that has an administrator always keeps one who can log on: otherwise everybody would be
locked out. docs/guides/users.md says how to recover from a lost password.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, get_args

from msgspec import Struct, structs

from rayft.actors.database.auth import identities, role_changes
from rayft.actors.database.auth.passwords import is_hash
from rayft.actors.database.auth.role_changes import RoleRequest, role_named
from rayft.actors.database.auth.roles import PUBLIC
from rayft.actors.database.auth.users import USERS_MAX, User, UserChange, Users, name_problem
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

# The size limit of all roles, privileges and memberships, which are in each snapshot's header.
ROLES_BYTES_MAX = 12 * 2**20
HOME_CHARS_MAX = 255


class CreateUser(Struct, frozen=True):
    """A request to create a user."""

    name: str
    password: str  # hashed
    change_required: bool = True
    suspended: bool = False
    replaces: bool = False  # OR REPLACE
    if_absent: bool = False  # IF NOT EXISTS
    home: str | None = None


class AlterUser(Struct, frozen=True):
    """A request to alter a user. A field that is ``None`` stays as it is."""

    name: str
    password: str | None = None  # hashed
    change_required: bool | None = None
    suspended: bool | None = None
    if_there: bool = False  # IF EXISTS
    home: str | None = None  # empty for REMOVE HOME DATABASE


class RenameUser(Struct, frozen=True):
    """A request to rename a user."""

    name: str
    new_name: str
    if_there: bool = False


class DropUser(Struct, frozen=True):
    """A request to drop a user."""

    name: str
    if_there: bool = False


class GrantRoles(Struct, frozen=True):
    """A request to give roles to users."""

    roles: tuple[str, ...]
    names: tuple[str, ...]


class RevokeRoles(Struct, frozen=True):
    """A request to take roles away from users."""

    roles: tuple[str, ...]
    names: tuple[str, ...]


class SetRoles(Struct, frozen=True):
    """A request to give a user these roles, and to take all others away."""

    name: str
    roles: tuple[str, ...]


class FirstAdministrator(Struct, frozen=True):
    """A request to create the configured administrator, if the cluster has no active one."""

    name: str
    password: str  # hashed


class OwnPassword(Struct, frozen=True):
    """A request to change the password of the user who sends it."""

    password: str  # hashed


Change = (
    CreateUser
    | AlterUser
    | RenameUser
    | DropUser
    | GrantRoles
    | RevokeRoles
    | SetRoles
    | FirstAdministrator
    | OwnPassword
    | RoleRequest
)
_CHANGES: dict[str, type[Any]] = {kind.__name__: kind for kind in get_args(Change)}


def change_record(change: Change) -> dict[str, Any]:
    """Convert a change of users to the map that is sent to the leader."""
    return {"change": type(change).__name__, **structs.asdict(change)}


def change_from(record: Mapping[str, Any]) -> Change:
    """Convert a map back to a change of users. Raises ``ValueError`` if it is malformed."""
    fields: dict[str, Any] = {
        key: tuple(value) if isinstance(value, list) else value for key, value in record.items()
    }
    kind = _CHANGES.get(str(fields.pop("change", None)))
    password = fields.get("password")
    if kind is None or (password is not None and not is_hash(password)):
        raise ValueError("this version does not support this change of users: upgrade this server")
    try:
        change: Change = kind(**fields)
    except TypeError as error:
        raise ValueError(f"a change of users is damaged: {error}") from error
    return change


def privileges_for(change: Change) -> list[PrivilegeAction]:
    """The privileges that a user needs in order to make ``change``."""
    p = PrivilegeAction
    # ``needed`` maps each privilege that may apply to whether this request needs it.
    match change:
        case CreateUser():
            needed = {p.CREATE_USER: True, p.DROP_USER: change.replaces}
        case AlterUser():
            needed = {
                p.SET_PASSWORDS: (change.password, change.change_required) != (None, None),
                p.SET_USER_STATUS: change.suspended is not None,
                p.SET_USER_HOME: change.home is not None,
            }
        case role_changes.CreateRole():
            needed = {
                p.CREATE_ROLE: True,
                p.DROP_ROLE: change.replaces,
                p.ASSIGN_PRIVILEGE: change.original is not None,
            }
        case role_changes.ChangePrivileges():
            revokes = change.verb.startswith("REVOKE")
            # A Memgraph-style grant also removes a matching denial.
            replaces = change.action == p.MEMGRAPH
            needed = {p.REMOVE_PRIVILEGE: revokes or replaces, p.ASSIGN_PRIVILEGE: not revokes}
        case SetRoles():
            needed = {p.ASSIGN_ROLE: bool(change.roles), p.REMOVE_ROLE: True}
        case OwnPassword():
            needed = {}
        case _:
            needed = {_PRIVILEGES[type(change)]: True}
    return [action for action, is_needed in needed.items() if is_needed]


_PRIVILEGES: Mapping[type[Any], PrivilegeAction] = {
    RenameUser: PrivilegeAction.RENAME_USER,
    DropUser: PrivilegeAction.DROP_USER,
    GrantRoles: PrivilegeAction.ASSIGN_ROLE,
    RevokeRoles: PrivilegeAction.REMOVE_ROLE,
    FirstAdministrator: PrivilegeAction.ALL_DBMS,
    role_changes.RenameRole: PrivilegeAction.RENAME_ROLE,
    role_changes.DropRole: PrivilegeAction.DROP_ROLE,
}


def decide(
    change: Change,
    users: Users,
    directory: DatabaseDirectory,
    asker: User | None = None,
    unique: str = "",
) -> UserChange | None:
    """Validate the change that ``asker`` requests, and compute the ``UserChange`` for the log.

    Returns None if it has no effect, and raises ``GraphError`` if it is refused. ``unique`` is a
    random string for a new user's id; it is empty while the log's format does not support ids.
    """
    decided = _decided(change, users, directory, asker, unique)
    if decided is None:
        return None
    # Try the change on a copy. The 0 takes the place of the log index, which is not known yet.
    after = users.changed(decided, 0)
    if after.roles_bytes > max(ROLES_BYTES_MAX, users.roles_bytes):
        decided = _with_room(change, users, directory, asker, unique)
        after = users.changed(decided, 0)
        if after.roles_bytes > ROLES_BYTES_MAX:
            raise refused(
                f"Roles, their privileges and their members would take more than "
                f"{ROLES_BYTES_MAX >> 20} MiB, which is the maximum. Drop roles that are not needed"
            )
    if users.has_administrator and not after.has_administrator:
        raise refused(
            "The cluster would have no administrator left who can log on. Give another user the "
            "role admin first"
        )
    return decided


def _decided(
    change: Change, users: Users, directory: DatabaseDirectory, asker: User | None, unique: str
) -> UserChange | None:
    """Compute a request's ``UserChange``, without the checks that ``decide`` makes afterwards."""
    if isinstance(change, RoleRequest):
        return role_changes.DECIDERS[type(change)](change, users, directory)
    decided = _DECIDERS[type(change)](change, users, asker)
    if decided is None:
        return None
    # Renaming, creating or dropping a user also affects ids, and the privileges about that user.
    if isinstance(change, RenameUser):
        return identities.renamed(decided, users, has_ids=bool(unique))
    is_new = isinstance(change, FirstAdministrator) and users.named(change.name) is None
    if is_new or isinstance(change, CreateUser | DropUser):
        return identities.replaced(decided, users, unique)
    return decided


def _with_room(
    change: Change, users: Users, directory: DatabaseDirectory, asker: User | None, unique: str
) -> UserChange:
    """Compute a change, and free space for it by removing the privileges on dropped databases."""
    removal = role_changes.without_dropped_databases(users, directory)
    decided = _decided(change, users.changed(removal, 0), directory, asker, unique) or UserChange()
    return replace(
        decided,
        users=(*(u for u in removal.users if u.name not in decided.dropped), *decided.users),
        roles=(*(r for r in removal.roles if r.name not in decided.dropped_roles), *decided.roles),
    )


def _create(change: CreateUser, users: Users, asker: User | None) -> UserChange | None:
    if problem := name_problem(change.name):
        raise refused(f"{problem[:1].upper()}{problem[1:]}")
    if users.named(change.name) is not None and not change.replaces:
        if change.if_absent:
            return None
        raise refused(f"There is a user '{change.name}' already")
    if len(users) >= USERS_MAX:
        raise refused(f"There are already {USERS_MAX} users, which is the maximum")
    user = User(
        change.name,
        change.password,
        suspended=change.suspended,
        change_required=change.change_required,
        home=_checked_home(change.home or ""),
    )
    return UserChange((user,))


def _alter(change: AlterUser, users: Users, asker: User | None) -> UserChange | None:
    before = _find(users, change.name, change.if_there)
    if before is None:
        return None
    after = before
    if change.password is not None:
        after = replace(after, password=change.password, login=0)
    if change.change_required is not None:
        after = replace(after, change_required=change.change_required)
    if change.suspended is not None:
        after = replace(after, suspended=change.suspended)
    if change.home is not None:
        after = replace(after, home=_checked_home(change.home), home_dropped=False)
    return UserChange((after,)) if after != before else None


def _rename(change: RenameUser, users: Users, asker: User | None) -> UserChange | None:
    before = _find(users, change.name, change.if_there)
    if before is None or change.name == change.new_name:
        return None
    if problem := name_problem(change.new_name):
        raise refused(f"{problem[:1].upper()}{problem[1:]}")
    if users.named(change.new_name) is not None:
        raise refused(f"There is a user '{change.new_name}' already")
    return UserChange((replace(before, name=change.new_name),), (change.name,))


def _drop(change: DropUser, users: Users, asker: User | None) -> UserChange | None:
    before = _find(users, change.name, change.if_there)
    return None if before is None else UserChange(dropped=(change.name,))


def _grant(change: GrantRoles, users: Users, asker: User | None) -> UserChange | None:
    roles = _known(change.roles, users) - {PUBLIC}
    return _with_roles(change.names, users, lambda had: had | roles)


def _revoke(change: RevokeRoles, users: Users, asker: User | None) -> UserChange | None:
    roles = _known(change.roles, users)
    if PUBLIC in roles:
        raise refused(f"Every user has the role {PUBLIC}; only its privileges can be revoked")
    return _with_roles(change.names, users, lambda had: had - roles)


def _set(change: SetRoles, users: Users, asker: User | None) -> UserChange | None:
    roles = _known(change.roles, users) - {PUBLIC}
    return _with_roles((change.name,), users, lambda _: roles)


def _first(change: FirstAdministrator, users: Users, asker: User | None) -> UserChange | None:
    """Create the first administrator, unless there is one. Other users may exist already."""
    if users.has_administrator:
        return None
    before = users.named(change.name)
    roles = tuple(sorted({"admin", *(before.roles if before is not None else ())}))
    user = User(change.name, change.password, roles=roles)
    if before is not None:
        user = replace(user, home=before.home, id=before.id, home_dropped=before.home_dropped)
    return UserChange((user,))


def _own(change: OwnPassword, users: Users, asker: User | None) -> UserChange | None:
    if asker is None:
        raise refused("No user is logged on, so there is no password to change")
    return UserChange((replace(asker, password=change.password, login=0, change_required=False),))


def _find(users: Users, name: str, if_there: bool) -> User | None:
    """Look up a user. If there is none, return None with IF EXISTS, and otherwise refuse."""
    user = users.named(name)
    if user is None and not if_there:
        raise refused(f"There is no user '{name}'")
    return user


def _known(roles: Iterable[str], users: Users) -> set[str]:
    """Return the role names as a set. Raises ``GraphError`` if one does not exist."""
    for role in roles:
        role_named(users, role)
    return set(roles)


def _checked_home(name: str) -> str:
    """Normalize the name of a home database. As in Neo4j, that database need not exist yet."""
    if len(name) > HOME_CHARS_MAX or not name.isprintable():
        raise refused("That is not a valid database name")
    return name.lower()


def _with_roles(
    names: Iterable[str], users: Users, roles: Callable[[set[str]], set[str]]
) -> UserChange | None:
    """Give each named user the roles that ``roles`` computes from the user's present ones."""
    changed = []
    for name in dict.fromkeys(names):
        before = _find(users, name, if_there=False)
        assert before is not None
        after = replace(before, roles=tuple(sorted(roles(set(before.roles)))))
        if after != before:
            changed.append(after)
    return UserChange(tuple(changed)) if changed else None


_DECIDERS: dict[type[Any], Callable[[Any, Users, User | None], UserChange | None]] = {
    CreateUser: _create,
    AlterUser: _alter,
    RenameUser: _rename,
    DropUser: _drop,
    GrantRoles: _grant,
    RevokeRoles: _revoke,
    SetRoles: _set,
    FirstAdministrator: _first,
    OwnPassword: _own,
}
