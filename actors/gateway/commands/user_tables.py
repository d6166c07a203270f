"""Commands that show users, roles and privileges."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from rayft.actors.auth.users import CLUSTER, ROLES
from rayft.actors.errors import OLDER
from rayft.actors.gateway.commands.context import Context
from rayft.actors.gateway.commands.tables import Table
from rayft.actors.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.cypher.literals import quoted_name
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError
from rayft.graph.rights import Right

__all__ = ["FUNCTIONS", "own_name_unless_administrator", "own_user"]

Users: TypeAlias = Sequence[Mapping[str, Any]]

_USER_COLUMNS: Final = ["user", "roles", "passwordChangeRequired", "suspended", "home"]
_PRIVILEGE_COLUMNS: Final = [
    "access",
    "action",
    "resource",
    "graph",
    "segment",
    "role",
    "immutable",
]
# Neo4j's words for a right: action, resource and segment.
_PRIVILEGES: Final = {
    Right.READ: ("match", "all_properties", "*"),
    Right.WRITE: ("write", "graph", "*"),
    Right.LOAD: ("load", "import_directory", "*"),
    Right.SCHEMA: ("schema", "database", "database"),
    Right.ADMINISTER: ("admin", "dbms", "database"),
}
# Where authentication is off, the client is a user without a name, as in Neo4j.
_NAMELESS: Final = {"name": "", "roles": [], "change_required": False, "suspended": False}


async def own_user(context: Context) -> Mapping[str, Any]:
    """Fetch the record of the client's user from any server."""
    users: Users = await context.caller.read(requests.ShowMyself(read_only=True))
    return users[0] if users else _NAMELESS


async def own_name_unless_administrator(context: Context) -> str | None:
    """The client's user name, to which it is restricted; None for an administrator."""
    login = context.caller.client.login
    if login.number == CLUSTER:
        return None
    roles = (await own_user(context))["roles"]
    return None if any(Right.ADMINISTER in ROLES.get(role, ()) for role in roles) else login.name


async def _all_users(context: Context, *, with_hashes: bool = False) -> Users:
    request = requests.ShowUsers(read_only=context.step.read_only, with_hashes=with_hashes)
    users: Users = await context.caller.read(request)
    return users


def _user_rows(users: Users) -> Table:
    rows = [[u["name"], u["roles"], u["change_required"], u["suspended"], None] for u in users]
    return _USER_COLUMNS, rows


def _with_auth(users: Users, table: Table) -> Table:
    """Add the columns of SHOW USERS WITH AUTH. Every user logs in with a password."""
    fields, rows = table
    ways = [["native", {"password": "***", "changeRequired": u["change_required"]}] for u in users]
    return [*fields, "provider", "auth"], [row + way for row, way in zip(rows, ways, strict=True)]


async def _users(context: Context, action: c.ShowUsers) -> Table:
    users = await _all_users(context)
    return _with_auth(users, _user_rows(users)) if action.with_auth else _user_rows(users)


async def _user_commands(context: Context, action: c.ShowUserCommands) -> Table:
    """Statements that create the same users in another cluster."""
    users = await _all_users(context, with_hashes=True)
    if not all("password" in user for user in users):
        raise GraphError(OLDER, code=codes.DATABASE_UNAVAILABLE)
    selection = context.step.command.selection
    width = 3 if selection and (selection.yields or selection.all_columns) else 1
    rows = []
    for user in users:
        command = (
            f"CREATE USER {quoted_name(user['name'])} SET ENCRYPTED PASSWORD '{user['password']}'"
            f" CHANGE {'' if user['change_required'] else 'NOT '}REQUIRED"
            f"{' SET STATUS SUSPENDED' if user['suspended'] else ''}"
        )
        rows.append([command, user["name"], user["roles"]][:width])
    table = ["command", "user", "roles"][:width], rows
    return _with_auth(users, table) if action.with_auth else table


async def _roles(context: Context, action: c.ShowRoles) -> Table:
    users = await _all_users(context)
    if action.as_commands:  # the roles themselves are built in
        granted = [(role, user["name"]) for user in users for role in user["roles"]]
        commands = [[f"GRANT ROLE {role} TO {quoted_name(name)}"] for role, name in granted]
        return ["command"], commands if action.with_users else []
    members = {role: [u["name"] for u in users if role in u["roles"]] for role in ROLES}
    shown = [role for role in ROLES if members[role] or not action.populated]
    if not action.with_users:
        return ["role"], [[role] for role in shown]
    return ["role", "member"], [[r, member] for r in shown for member in members[r] or [None]]


async def _privileges(context: Context, action: c.ShowPrivileges) -> Table:
    names, roles = set(map(context.string, action.users)), list(map(context.string, action.roles))
    users = await _all_users(context)
    if names:
        return _privileges_of_users([user for user in users if user["name"] in names])
    return _PRIVILEGE_COLUMNS, [row for role in roles or ROLES for row in _privileges_of(role)]


def _privileges_of_users(users: Users) -> Table:
    held = [(user["name"], role) for user in users for role in user["roles"]]
    rows = [[*row, name] for name, role in held for row in _privileges_of(role)]
    return [*_PRIVILEGE_COLUMNS, "user"], rows


def _privileges_of(role: str) -> list[list[Any]]:
    return [
        ["GRANTED", action, resource, "*", segment, role, True]
        for right, (action, resource, segment) in _PRIVILEGES.items()
        if right in ROLES.get(role, ())
    ]


async def _current_user(context: Context, action: c.ShowCurrentUser) -> Table:
    return _user_rows([await own_user(context)])


async def _own_roles(context: Context, action: c.ShowOwnRoles) -> Table:
    return ["role"], [[role] for role in (await own_user(context))["roles"]]


async def _own_privileges(context: Context, action: c.ShowOwnPrivileges) -> Table:
    return _privileges_of_users([await own_user(context)])


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowUsers: _users,
    c.ShowUserCommands: _user_commands,
    c.ShowRoles: _roles,
    c.ShowPrivileges: _privileges,
    c.ShowCurrentUser: _current_user,
    c.ShowOwnRoles: _own_roles,
    c.ShowOwnPrivileges: _own_privileges,
}
