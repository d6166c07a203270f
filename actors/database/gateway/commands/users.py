"""Executes the commands that change users, roles and privileges, such as CREATE USER.

Passwords are hashed here, so no server ever sees one. When a command returns, every server that is
up knows of the change, so a client may log on anywhere at once.
"""

import asyncio
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from rayft.actors.base.errors import NotDone, OutcomeUnknown
from rayft.actors.database.auth import role_changes
from rayft.actors.database.auth import user_changes as changes
from rayft.actors.database.auth.password_worker import hash_aside, matches_aside
from rayft.actors.database.auth.passwords import PASSWORD_BYTES_MAX, is_allowed, is_own_hash
from rayft.actors.database.auth.user_changes import Change, change_record
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.property_rules import stored_condition
from rayft.actors.database.gateway.commands.servers import ask_all
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Reply
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError

_PACKER = Packer()


async def _apply(context: CommandContext, action: c.Action) -> Table | None:
    """Change users or roles, now or at COMMIT.

    Returns an empty table if the change has no effect, and otherwise None.
    """
    change = await _change(context, action)
    has_effect = context.step.held is None or await _would_have_effect(context.caller, change)

    async def send() -> int:
        nonlocal has_effect
        reply = await _send(context.caller, change)
        has_effect = not reply.body
        return reply.index

    await context.apply(send)
    return None if has_effect else ([], [])


async def _would_have_effect(caller: Caller, change: Change) -> bool:
    """Predict whether ``change`` will have an effect, by a dry run on the leader.

    The prediction is needed because a statement's summary is sent before its COMMIT.
    """
    if not caller.view.serving_leader or isinstance(change, changes.OwnPassword):
        return True
    packed = _PACKER.pack(change_record(change) | {"dry_run": True})
    try:
        return not (await caller.write(requests.ChangeUsers(change=packed))).body
    except GraphError, NotDone, OutcomeUnknown:
        return True  # COMMIT reports what is wrong


async def _change(context: CommandContext, action: c.Action) -> Change:
    """Turn a command into a change of users or roles: resolve parameters, hash passwords."""
    string = context.string
    match action:
        case c.CreateUser(name, settings, replaces, if_not_exists):
            return changes.CreateUser(
                string(name),
                await _hash_of(context, settings) or "",
                change_required=settings.change_required is not False,
                suspended=bool(settings.suspended),
                replaces=replaces,
                if_absent=if_not_exists,
                home=_home_of(context, settings),
            )
        case c.AlterUser(name, settings, if_exists):
            return changes.AlterUser(
                string(name),
                await _hash_of(context, settings),
                change_required=settings.change_required,
                suspended=settings.suspended,
                if_there=if_exists,
                home=_home_of(context, settings),
            )
        case c.ChangeOwnPassword(old, new):
            await _check_old(context.caller, string(old), string(new))
            return changes.OwnPassword(await _hash(string(new)))
        case c.RenameUser(name, new_name, if_exists):
            return changes.RenameUser(string(name), string(new_name), if_exists)
        case c.DropUser(name, if_exists):
            return changes.DropUser(string(name), if_exists)
        case c.SetRoles(name, roles):
            return changes.SetRoles(string(name), tuple(map(string, roles)))
        case c.GrantRoles() | c.RevokeRoles():
            kind = changes.GrantRoles if isinstance(action, c.GrantRoles) else changes.RevokeRoles
            return kind(tuple(map(string, action.roles)), tuple(map(string, action.users)))
        case c.CreateRole(name, original, replaces, if_not_exists):
            copied = None if original is None else string(original)
            return role_changes.CreateRole(string(name), copied, replaces, if_not_exists)
        case c.RenameRole(name, new_name, if_exists):
            return role_changes.RenameRole(string(name), string(new_name), if_exists)
        case c.DropRole(name, if_exists):
            return role_changes.DropRole(string(name), if_exists)
    assert isinstance(action, c.ChangePrivileges)
    return role_changes.ChangePrivileges(
        action.verb,
        action.action.value,
        tuple(map(string, action.grantees)),
        databases=tuple(map(string, action.databases)),
        home=action.home,
        elements=action.elements,
        names=tuple(map(string, action.names)),
        keys=action.keys,
        to_roles=action.to_roles,
        to_users=action.to_users,
        of_memgraph=action.of_memgraph,
        is_label_set=action.is_label_set,
        condition=await stored_condition(context, action),
    )


def _home_of(context: CommandContext, settings: c.UserSettings) -> str | None:
    return None if settings.home is None else context.string(settings.home)


async def _hash_of(context: CommandContext, settings: c.UserSettings) -> str | None:
    if settings.password is None:
        return None
    password = context.string(settings.password)
    if not settings.encrypted:
        return await _hash(password)
    if not is_own_hash(password):
        raise refused(
            "An encrypted password must come from Rayft's SHOW USERS AS COMMANDS. Neo4j's "
            "password hashes cannot be used: set a new password"
        )
    return password


async def _hash(password: str) -> str:
    if not is_allowed(password):
        raise refused(f"A password must have 1 to {PASSWORD_BYTES_MAX} bytes")
    return await hash_aside(password)


async def _check_old(caller: Caller, old: str, new: str) -> None:
    """Raise ``GraphError`` unless ``old`` is the user's password, and ``new`` differs from it."""
    login = caller.client.login
    if not login.name:
        raise refused("No user is logged on, so there is no password to change")
    if login.token_user is not None:
        raise refused("A user who has logged on with a token has no password here")
    identity = await caller.read(requests.Identify(name=login.name))
    stored_hash = identity["password"] if identity["login"] == login.number else None
    if stored_hash is None or not await matches_aside(old[:PASSWORD_BYTES_MAX], stored_hash):
        raise refused("The old password is wrong")
    if old == new:
        raise refused("The new password must differ from the old one")


async def _send(caller: Caller, change: Change) -> Reply:
    """Have the leader change users. Its reply has a body if nothing has changed."""
    is_own_password = isinstance(change, changes.OwnPassword)
    kind = requests.ChangeOwnPassword if is_own_password else requests.ChangeUsers
    reply = await caller.write(kind(change=_PACKER.pack(change_record(change))))
    login = caller.client.login
    if login.token_user is None and (is_own_password or _sets_password_of(change, login.name)):
        # Keep this connection logged on after its user's password has changed. The new login number
        # is the index of the log entry that set the password.
        caller.client.login = replace(login, number=reply.index)
    await catch_up(caller, reply.index)
    return reply


def _sets_password_of(change: Change, name: str) -> bool:
    """Whether a change that succeeds has surely given the existing user ``name`` a new password.

    Only then may the caller use the reply's index as the new login number. After a change without
    effect, that index belongs to another log entry, and may be another user's login number.
    """
    if isinstance(change, changes.CreateUser):
        return change.name == name and change.replaces
    if isinstance(change, changes.AlterUser):
        return change.name == name != "" and change.password is not None
    return False


async def catch_up(caller: Caller, index: int) -> None:
    """Wait a moment for all servers to have the change at ``index`` of the first group's log.

    A lagging server still applies the change before it serves any read at that index or a later
    one.
    """

    async def wait_for(group: int) -> None:
        # ``index`` only applies to the first group. The other groups have committed their copies of
        # the change by now, so a linearizable read waits for the copy.
        state: dict[str, Any] = {"staleness_ms_max": 0} if group else {"bookmark": index}
        # Ask with the gateway's rights, because the change may have ended the client's login.
        with suppress(GraphError):
            await ask_all(caller.as_cluster(group), requests.ShowMyself, read_only=True, **state)

    await asyncio.gather(*map(wait_for, caller.groups()))


FUNCTIONS: Final[dict[type, Any]] = {
    c.CreateUser: _apply,
    c.AlterUser: _apply,
    c.ChangeOwnPassword: _apply,
    c.RenameUser: _apply,
    c.DropUser: _apply,
    c.GrantRoles: _apply,
    c.RevokeRoles: _apply,
    c.SetRoles: _apply,
    c.CreateRole: _apply,
    c.RenameRole: _apply,
    c.DropRole: _apply,
    c.ChangePrivileges: _apply,
}
