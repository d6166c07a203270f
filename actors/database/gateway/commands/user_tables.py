"""Executes the commands that show users, such as SHOW USERS and SHOW CURRENT USER.

The gateway fetches the users from a server, and formats them as rows.
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from rayft.actors.database.auth.users import CLUSTER
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.literals import quoted_name

type Users = Sequence[Mapping[str, Any]]

_USER_COLUMNS: Final = ["user", "roles", "passwordChangeRequired", "suspended", "home"]
# Where authentication is off, the client is a user without a name, as in Neo4j.
_NAMELESS: Final = {"name": "", "roles": [], "change_required": False, "suspended": False}


async def own_user(context: CommandContext) -> Mapping[str, Any]:
    """Fetch the record of the client's user from any server."""
    users: Users = await context.caller.in_any_group().read(requests.ShowMyself(read_only=True))
    return users[0] if users else _NAMELESS


async def own_name_unless_administrator(context: CommandContext) -> str | None:
    """Return the name of the client's user, or None if the client is an administrator."""
    client = context.caller.client
    if client.login.number == CLUSTER and not client.impersonated:
        return None
    user = await own_user(context)
    administers = user.get("administers", False)
    return None if administers else client.impersonated or client.login.name


async def _all_users(context: CommandContext, *, with_hashes: bool = False) -> Users:
    request = requests.ShowUsers(read_only=context.step.read_only, with_hashes=with_hashes)
    users: Users = await context.caller.read(request)
    return users


def _user_rows(users: Users) -> Table:
    rows = [
        [u["name"], u["roles"], u["change_required"], u["suspended"], u.get("home") or None]
        for u in users
    ]
    return _USER_COLUMNS, rows


def _with_auth(users: Users, table: Table) -> Table:
    """Add the columns of SHOW USERS WITH AUTH. Every user logs in with a password."""
    fields, rows = table
    ways = [["native", {"password": "***", "changeRequired": u["change_required"]}] for u in users]
    return [*fields, "provider", "auth"], [row + way for row, way in zip(rows, ways, strict=True)]


async def _users(context: CommandContext, action: c.ShowUsers) -> Table:
    users = await _all_users(context)
    return _with_auth(users, _user_rows(users)) if action.with_auth else _user_rows(users)


async def _user_commands(context: CommandContext, action: c.ShowUserCommands) -> Table:
    """Statements that create the same users in another cluster."""
    users = await _all_users(context, with_hashes=True)
    width = 3 if context.has_yield else 1
    rows = []
    for user in users:
        command = (
            f"CREATE USER {quoted_name(user['name'])} SET ENCRYPTED PASSWORD '{user['password']}'"
            f" CHANGE {'' if user['change_required'] else 'NOT '}REQUIRED"
            f"{' SET STATUS SUSPENDED' if user['suspended'] else ''}"
        )
        if user.get("home"):
            command += f" SET HOME DATABASE {quoted_name(user['home'])}"
        rows.append([command, user["name"], user["roles"]][:width])
    table = ["command", "user", "roles"][:width], rows
    return _with_auth(users, table) if action.with_auth else table


async def _current_user(context: CommandContext, action: c.ShowCurrentUser) -> Table:
    """Execute SHOW CURRENT USER.

    With YIELD, the column ``id`` distinguishes the user from an earlier one with the same name.
    """
    user = await own_user(context)
    fields, (row,) = _user_rows([user])
    if not context.has_yield:
        return fields, [row]
    identity = user.get("id")
    digest = identity and hashlib.blake2b(identity.encode(), digest_size=16).hexdigest()
    return [*fields, "id"], [[*row, digest]]


async def _own_roles(context: CommandContext, action: c.ShowOwnRoles) -> Table:
    return ["role"], [[role] for role in (await own_user(context))["roles"]]


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowUsers: _users,
    c.ShowUserCommands: _user_commands,
    c.ShowCurrentUser: _current_user,
    c.ShowOwnRoles: _own_roles,
}
