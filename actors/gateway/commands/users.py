"""Statements about users as a gateway answers them.

Passwords are hashed here, so that no server ever sees one; then the leader is asked to make the
change. When it is answered every server that is up knows of it, so that a client may log on
anywhere at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from rayft.actors.auth.password_worker import hash_aside, matches_aside
from rayft.actors.auth.passwords import PASSWORD_BYTES_MAX, is_allowed, is_own_hash
from rayft.actors.auth.user_changes import (
    AlterUser,
    Change,
    CreateUser,
    OwnPassword,
    change_record,
    refused,
)
from rayft.actors.auth.users import ROLES
from rayft.actors.errors import OLDER
from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.gateway.session.events import HeldChange
from rayft.actors.rpc import requests
from rayft.actors.statements.selection import Table
from rayft.actors.statements.user_statements import Asked, Shown, parse_about_users
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.literals import quoted_name
from rayft.graph.errors import GraphError
from rayft.graph.rights import Right

__all__ = ["catch_up", "change_users", "gather_about_users"]

_PACKER = Packer()
_USER_COLUMNS = ("user", "roles", "passwordChangeRequired", "suspended", "home")
STATEMENT_BYTES_MAX = 64 * 1024

# Neo4j's words for what a role may do: action, resource, segment.
_PRIVILEGES: Mapping[Right, tuple[str, str, str]] = {
    Right.READ: ("match", "all_properties", "*"),
    Right.WRITE: ("write", "graph", "*"),
    Right.LOAD: ("load", "import_directory", "*"),
    Right.SCHEMA: ("schema", "database", "database"),
    Right.ADMINISTER: ("admin", "dbms", "database"),
}


async def gather_about_users(
    caller: Caller,
    query: bytes,
    parameters: Mapping[str, Any],
    *,
    inside: bool,
    read: bool,
    held: list[HeldChange] | None,
) -> tuple[Table, str]:
    """The table of a statement for which ``is_about_users`` holds, and what is to be done with it.

    Args:
        inside: it was sent inside an explicit transaction.
        read: it was sent in read mode.
        held: takes a change that is to be made when that transaction is committed; ``None``: the
            client cannot do that.

    Raises:
        GraphError: it is wrong, or was refused.
        NotDone, OutcomeUnknown: as ``Router.write``.
    """
    if len(query) > STATEMENT_BYTES_MAX:
        raise GraphError(
            f"A statement about users has at most {STATEMENT_BYTES_MAX} bytes.",
            code=codes.STATEMENT_SYNTAX_ERROR,
        )
    asked = parse_about_users(query.decode("utf-8", "replace"), parameters)
    if isinstance(asked, Shown):
        return await _show(caller, asked, read=read), asked.rest
    if read:
        raise GraphError(
            "Users cannot be changed in read access mode. Use a session with write access. Nothing "
            "was changed.",
            code="Neo.ClientError.Statement.AccessMode",
        )
    if inside and (held is None or held):
        raise GraphError(
            "A statement that changes users must be the only one in its transaction. Run it by "
            "itself. Nothing was changed.",
            code="Neo.ClientError.Transaction.ForbiddenDueToTransactionType",
        )
    change = await _hashed(caller, asked)
    if inside and held is not None:
        held.append(partial(change_users, caller, change))
    else:
        await change_users(caller, change)
    return ([], []), ""


async def change_users(caller: Caller, change: Change) -> int:
    """Have the leader make a change; the log index as of which it is made.

    Raises as ``gather_about_users`` does.
    """
    own = isinstance(change, OwnPassword)
    kind = requests.ChangeOwnPassword if own else requests.ChangeUsers
    reply = await caller.write(kind(change=_PACKER.pack(change_record(change))))
    who = caller.client.login
    if own or (_sets_password(change) and getattr(change, "name", None) == who.name != ""):
        # The connection goes on with the new password.
        caller.client.login = replace(who, number=reply.index)
    await catch_up(caller, reply.index)
    return reply.index


async def catch_up(caller: Caller, index: int) -> None:
    """Wait until all servers have applied the log up to ``index``, but not for ever."""
    await asyncio.gather(
        *(_catch_up(caller, server, index) for server in sorted(caller.view.servers))
    )


async def _catch_up(caller: Caller, server: int, index: int) -> None:
    request = requests.ShowMyself(read_only=True, bookmark=index)
    try:
        await Caller(caller.router).ask(server, request)  # the gateway asks, not its client
    except (ServerLost, TimeoutError, GraphError):
        pass  # it will learn of it before it serves reads as new as that


def _sets_password(change: Change) -> bool:
    return isinstance(change, CreateUser | AlterUser) and change.password is not None


async def _hashed(caller: Caller, asked: Asked) -> Change:
    if asked.password is None:
        return asked.change
    if asked.encrypted:
        if not is_own_hash(asked.password):
            raise refused(
                "An encrypted password must be one that SHOW USERS AS COMMANDS of Rayft gave. "
                "Those of Neo4j cannot be used: set a new password"
            )
        return asked.hashed(asked.password)
    if not is_allowed(asked.password):
        raise refused(f"A password has 1 to {PASSWORD_BYTES_MAX} bytes")
    if asked.old is not None:
        await _check_old(caller, asked.old)
        if asked.old == asked.password:
            raise refused("The new password must differ from the old one")
    return asked.hashed(await hash_aside(asked.password))


async def _check_old(caller: Caller, old: str) -> None:
    """Raises ``GraphError``: that is not the present password of the user who asks."""
    who = caller.client.login
    if not who.name:
        raise refused("No user is logged on, so there is no password to change")
    found = await caller.read(requests.Identify(name=who.name))
    kept = found["password"] if found["login"] == who.number else None
    if kept is None or not await matches_aside(old[:PASSWORD_BYTES_MAX], kept):
        raise refused("The old password is wrong")


# ----------------------------------------------------------------- tables


async def _show(caller: Caller, asked: Shown, *, read: bool) -> Table:
    mine = asked.what in ("current user", "current role", "who") or asked.users == ()
    # One's own server knows who one is, whoever leads.
    everybody = requests.ShowUsers(read_only=read, with_hashes=asked.what == "user commands")
    users = await caller.read(requests.ShowMyself(read_only=True) if mine else everybody)
    return _TABLES[asked.what](asked, users)


def _users(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    rows = [[u["name"], u["roles"], u["change_required"], u["suspended"], None] for u in users]
    return _with_auth(asked, users, (list(_USER_COLUMNS), rows))


def _with_auth(asked: Shown, users: Sequence[Mapping[str, Any]], table: Table) -> Table:
    """How each user logs on, if that was asked: all do with a password."""
    if not asked.with_auth:
        return table
    fields, rows = table
    ways = [["native", {"password": "***", "changeRequired": u["change_required"]}] for u in users]
    return [*fields, "provider", "auth"], [row + way for row, way in zip(rows, ways, strict=True)]


def _user_commands(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    """Statements that make the same users in another cluster."""
    if not all("password" in user for user in users):
        raise GraphError(OLDER, code=codes.DATABASE_UNAVAILABLE)
    rows: list[list[Any]] = []
    for user in users:
        command = (
            f"CREATE USER {quoted_name(user['name'])} SET ENCRYPTED PASSWORD '{user['password']}'"
            f" CHANGE {'' if user['change_required'] else 'NOT '}REQUIRED"
            f"{' SET STATUS SUSPENDED' if user['suspended'] else ''}"
        )
        rows.append([command, user["name"], user["roles"]] if asked.yields else [command])
    fields = ["command", "user", "roles"] if asked.yields else ["command"]
    return _with_auth(asked, users, (fields, rows))


def _role_commands(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    """Statements that give users their roles. The roles themselves are built in."""
    granted = [(role, user["name"]) for user in users for role in user["roles"]]
    rows = [[f"GRANT ROLE {role} TO {quoted_name(name)}"] for role, name in granted]
    return ["command"], rows if asked.with_users else []


def _current_user(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    """Where nobody is asked who he is there is a user without a name, as in Neo4j."""
    fields, rows = _users(asked, users)
    return fields, rows or [["", [], False, False, None]]


def _current_roles(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    return ["role"], [[role] for user in users for role in user["roles"]]


def _who(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    fields = ["username", "roles", "flags"]
    rows: list[list[Any]] = []
    for user in users:
        flags = ["password_change_required"] if user["change_required"] else []
        rows.append([user["name"], user["roles"], flags])
    return fields, rows or [["", [], []]]


def _roles(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    members = {role: [u["name"] for u in users if role in u["roles"]] for role in ROLES}
    shown = [role for role in ROLES if members[role] or not asked.populated]
    if not asked.with_users:
        return ["role"], [[role] for role in shown]
    return ["role", "member"], [[r, member] for r in shown for member in members[r] or [None]]


def _privileges(asked: Shown, users: Sequence[Mapping[str, Any]]) -> Table:
    fields = ["access", "action", "resource", "graph", "segment", "role", "immutable"]
    if asked.users is None:
        roles = asked.roles or tuple(ROLES)
        return fields, [row for role in roles for row in _privileges_of(role)]
    named = [u for u in users if not asked.users or u["name"] in asked.users]
    rows = [
        [*row, user["name"]]
        for user in named
        for role in user["roles"]
        for row in _privileges_of(role)
    ]
    return [*fields, "user"], rows


def _privileges_of(role: str) -> list[list[Any]]:
    allowed = ROLES.get(role, frozenset())
    return [
        ["GRANTED", action, resource, "*", segment, role, True]
        for right, (action, resource, segment) in _PRIVILEGES.items()
        if right in allowed
    ]


_TABLES = {
    "users": _users,
    "user commands": _user_commands,
    "role commands": _role_commands,
    "current user": _current_user,
    "current role": _current_roles,
    "who": _who,
    "roles": _roles,
    "privileges": _privileges,
}
