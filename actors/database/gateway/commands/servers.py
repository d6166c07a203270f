"""Executes the commands about servers: membership, leadership, and each server's own status.

Changes of the membership or the leadership go to the leader (``server/administration_server.py``).
Questions about status go to the servers themselves.
"""

import asyncio
from typing import Any, Final, get_args

from rayft.actors.base import limits
from rayft.actors.base.errors import NotDone, OutcomeUnknown
from rayft.actors.base.formats import installed_version
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.groups import changing_members
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.actors.database.statements.administration import checked
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError


async def ask_all(
    caller: Caller,
    request: type[requests.Request],
    seconds: float = limits.INFORMATION_SECONDS_MAX,
    **fields: Any,
) -> dict[int, Any]:
    """Send a request to all servers of a group, and return the answers keyed by server id.

    The answer is None if a server does not respond, or if its release lacks the request. Raises
    ``GraphError`` if the client is not authorized.
    """

    servers = sorted(caller.view.servers)
    calls = (caller.try_ask(server, request(**fields), seconds) for server in servers)
    return dict(zip(servers, await asyncio.gather(*calls), strict=True))


async def ask_all_groups(
    caller: Caller,
    request: type[requests.Request],
    seconds: float = limits.INFORMATION_SECONDS_MAX,
    **fields: Any,
) -> dict[tuple[int, int], Any]:
    """Run ``ask_all`` in every group, and return the answers by group and server."""
    callers = [caller.in_group(group) for group in caller.groups()]
    answers_by_group = await asyncio.gather(
        *(ask_all(one, request, seconds, **fields) for one in callers)
    )
    return {
        (one.group, server): answer
        for one, answers in zip(callers, answers_by_group, strict=True)
        for server, answer in answers.items()
        # Leave out the idle server that a host runs for the first group without being a member of
        # it. That server knows no users, and runs nothing.
        if answer is not None or len(callers) == 1 or one.view.may_read(server)
    }


async def administer(caller: Caller, action: c.ServerAction, *, with_notes: bool = False) -> Table:
    """Run SHOW SERVERS, or a change of membership or leadership, on the leader.

    Raises the same errors as ``Caller.administer``.
    """
    request = requests.Administer(query=str(checked(action)), with_notes=with_notes)
    async with changing_members(caller, checked(action)) as any_id:
        request.any_id = any_id
        fields, rows = await caller.administer(request, changes=action != c.ShowServers())
    return fields, rows


async def _show_servers(context: CommandContext, action: c.ShowServers) -> Table:
    return await administer(context.caller, action, with_notes=context.has_yield)


async def _restart(context: CommandContext, action: c.RestartServer) -> Table:
    checked(action)
    # Any server of a host can restart the whole host. Prefer a server that is a member of its
    # group, because only members know the client's rights.
    host, callers = action.server_id, map(context.caller.in_group, context.caller.groups())
    groups_with_member = (
        one for one in callers if host in one.view.servers and one.view.may_read(host)
    )
    try:
        fields, rows = await next(groups_with_member, context.caller).ask(host, requests.Restart())
    except ServerLost:
        raise GraphError(
            f"Server {action.server_id} is not running, so it cannot be restarted. SHOW SERVERS "
            "shows the running servers. If the server has died, its command starts it again by "
            "itself. Nothing was done.",
            code=codes.DATABASE_UNAVAILABLE,
        ) from None
    except TimeoutError:
        raise OutcomeUnknown(
            f"Server {action.server_id} does not answer. It may be restarting."
        ) from None
    return fields, rows


async def _raft_info(context: CommandContext, action: c.ShowRaftInfo) -> Table:
    caller = await context.caller.in_group_of(context.step.database)
    home = caller.view.home
    if caller.group not in caller.router.locator.groups_of_host():
        # This host has no server in the database's group.
        return ["is_leader", "term_id"], [[False, caller.view.term]]
    try:
        row = await caller.ask(home, requests.RaftInfo())
    except ServerLost, TimeoutError:
        raise NotDone(
            f"Server {home}, to which this gateway belongs, does not answer. It may be "
            "restarting. Try again, or use the address of another server."
        ) from None
    return ["is_leader", "term_id"], [row]


async def _storage_info(context: CommandContext, action: c.ShowStorageInfo) -> Table:
    caller = await context.caller.in_group_of(context.step.database)
    answers = await ask_all(caller, requests.StorageInfo)
    return ["server id", "item", "value"], [row for rows in answers.values() for row in rows or ()]


async def _free_memory(context: CommandContext, action: c.FreeMemory) -> Table:
    """Execute FREE MEMORY on all servers, except those that are down or do not support it."""
    await ask_all_groups(context.caller, requests.FreeMemory, limits.ADMINISTRATION_SECONDS_MAX)
    return [], []


async def _version(context: CommandContext, action: c.ShowVersion) -> Table:
    return ["version"], [[installed_version()]]


FUNCTIONS: Final[dict[type, Any]] = {
    **dict.fromkeys(
        get_args(c.ServerAction), lambda context, action: administer(context.caller, action)
    ),
    c.ShowServers: _show_servers,
    c.RestartServer: _restart,
    c.ShowRaftInfo: _raft_info,
    c.ShowStorageInfo: _storage_info,
    c.FreeMemory: _free_memory,
    c.ShowVersion: _version,
}
