"""Changes users and roles on the leader, and reports them on any server.

The leader validates a statement against the current users (``user_changes.py``). The resulting
change goes through the log as an entry of its own (``log_commands.UsersChanged``).
"""

from collections.abc import Iterable
from typing import Any

from rayft.actors.database.auth.named_data import named_data
from rayft.actors.database.auth.role_changes import ChangePrivileges, CreateRole
from rayft.actors.database.auth.roles import PUBLIC, encode_privileges
from rayft.actors.database.auth.user_changes import (
    AlterUser,
    Change,
    CreateUser,
    FirstAdministrator,
    GrantRoles,
    OwnPassword,
    change_from,
    decide,
    privileges_for,
)
from rayft.actors.database.auth.users import User, Users, unique_text
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.databases.standby_reports import source_of_users
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import transaction_id
from rayft.actors.database.state_machine.log_commands import UsersChanged
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt import status as codes
from rayft.bolt.records import decode_parameters
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError


def users_change(
    context: RequestContext, replica: Replica, guard: PrivilegeGuard, unique: str
) -> bytes | None:
    """Encode the log command for a change of users or roles; None if it changes nothing.

    ``unique`` is a random text. For a dry run that would change something, the command is empty.
    """
    request = context.request
    users = replica.users
    assert isinstance(request, (requests.ChangeUsers, requests.ChangeOwnPassword))
    record = decode_parameters(request.change, DIALECTS[0])
    is_dry_run = record.pop("dry_run", False)
    change = change_from(record)
    if isinstance(change, OwnPassword) is not isinstance(request, requests.ChangeOwnPassword):
        raise ValueError("a change of users arrived in the wrong kind of request")
    if request.impersonated:
        raise GraphError(
            "Users, roles and privileges cannot be changed while a user is impersonated. Nothing "
            "was changed.",
            code=codes.FORBIDDEN,
        )
    for action in privileges_for(change):
        guard.require(request, action)
    asker = users.logged_in(request.login)
    unique = unique_text(replica.cluster_id, unique)
    decided = decide(change, users, replica.databases.directory, asker, unique)
    if decided is None:
        return None
    if (source := source_of_users(replica.standby)) and not _sets_administrator_password(
        change, users, asker
    ):
        raise GraphError(
            f"This cluster is a standby, and gets its users, roles and privileges from {source}. "
            "Change them there, or run 'rayft follow' with --no_users or --take-over. Nothing was "
            "changed.",
            code=codes.FORBIDDEN,
        )
    if is_dry_run:
        return b""
    return log_commands.encode(UsersChanged(decided, transaction_id(context)))


def _sets_administrator_password(change: Change, users: Users, asker: User | None) -> bool:
    """Whether a change gives an administrator a password, which ``rayft follow`` may need."""
    if isinstance(change, AlterUser) and change.password:
        user = users.named(change.name)
    else:
        user = asker if isinstance(change, OwnPassword) else None
    return isinstance(change, FirstAdministrator) or bool(user and users.is_administrator(user))


def may_revoke(request: requests.Request, users: Users) -> bool:
    """Whether a request that changed nothing may be the retry of one that took rights away."""
    if not isinstance(request, requests.ChangeUsers):
        return False
    record = decode_parameters(request.change, DIALECTS[0])
    if record.pop("dry_run", False):
        return False
    change = change_from(record)
    if isinstance(change, ChangePrivileges):
        return change.verb != "GRANT" or change.of_memgraph or users.has_label_rules
    if isinstance(change, GrantRoles):
        return any(map(users.may_restrict, change.roles))
    return not isinstance(change, CreateUser | CreateRole | FirstAdministrator)


def identity(users: Users, name: str, *, current: bool) -> dict[str, Any]:
    """The data with which a gateway checks a password. The hash is None for an unknown user.

    ``current`` says that this server has applied its whole log again since its start, so that an
    unknown user really does not exist.
    """
    user = users.named(name)
    found: dict[str, Any] = {"password": None, "login": 0, "suspended": False}
    if user is not None:
        found = {"password": user.password, "login": user.login, "suspended": user.suspended}
    return {
        **found,
        "current": current,
        "users": len(users),
        "administered": users.has_administrator,
    }


def shown_users(
    guard: PrivilegeGuard,
    directory: DatabaseDirectory,
    request: requests.ShowUsers | requests.ShowMyself,
) -> list[Any] | dict[str, Any] | None:
    """The value of the reply to a request about users, roles or privileges.

    For users it is a list of their records. Otherwise it is a map with ``users``, the privileges of
    ``roles`` as JSON, and the names of the ``databases`` in those privileges keyed by number.
    """
    users = guard.users
    if isinstance(request, requests.ShowMyself):
        myself = guard.user(request)
        chosen_users = [] if myself is None else [myself]
        if request.with_privileges:
            return _privileges_reply(users, directory, chosen_users, _roles_of(chosen_users))
        administers = {"administers": guard.administers(request)}
        return [
            _user_record(users, user) | administers | {"id": user.identity} for user in chosen_users
        ]
    if request.wanted == "names":
        return _named_data(guard, directory, request)
    if request.wanted == "users":
        return [_user_record(users, user, with_hash=request.with_hashes) for user in users.all()]
    if request.wanted != "privileges":
        members = users.all() if request.wanted == "members" else ()
        records = [_user_record(users, user) for user in members]
        return {"users": records, "roles": dict.fromkeys(users.roles, "[]"), "databases": {}}
    if request.users:
        chosen_users = [user for name in sorted(set(request.users)) if (user := users.named(name))]
        return _privileges_reply(users, directory, chosen_users, _roles_of(chosen_users))
    with_own = [] if request.roles else [user for user in users.all() if user.privileges]
    return _privileges_reply(users, directory, with_own, request.roles or users.roles)


def _named_data(
    guard: PrivilegeGuard, directory: DatabaseDirectory, request: requests.ShowUsers
) -> list[list[Any]] | None:
    """None if the user may not write to the request's database."""
    database = directory.named(request.database)
    if database is None or not guard.may(request, PrivilegeAction.ACCESS, database):
        return None
    restrictions = guard.restrictions(request, database)
    if restrictions is not None and not restrictions.may_write:
        return None
    number = database.number if database.parent is None else database.parent
    return named_data(guard.users, number, restrictions)


def _roles_of(found: Iterable[User]) -> set[str]:
    return {role for user in found for role in (PUBLIC, *user.roles)}


def _user_record(users: Users, user: User, *, with_hash: bool = False) -> dict[str, Any]:
    return {
        "name": user.name,
        "roles": [role for role in user.roles if role in users.roles],  # a token may name others
        "change_required": user.change_required,
        "suspended": user.suspended,
        "home": user.home,
        **({"password": user.password} if with_hash else {}),
    }


def _privileges_reply(
    users: Users, directory: DatabaseDirectory, found: Iterable[User], names: Iterable[str]
) -> dict[str, Any]:
    roles = {name: users.roles[name] for name in sorted(names) if name in users.roles}
    numbers = {number for role in roles.values() for number in role.by_database}
    records = []
    for user in found:
        numbers.update(privilege.database for privilege in user.privileges)
        records.append(
            _user_record(users, user) | {"privileges": encode_privileges(user.privileges)}
        )
    databases = filter(None, map(directory.numbered, sorted(numbers)))
    return {
        "users": records,
        "roles": {name: role.encoded for name, role in roles.items()},
        "databases": {str(record.number): record.name for record in databases},
    }
