"""Commands that create, drop and show groups, and what groups add to other commands."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from msgspec import json, structs

from rayft.actors.base import formats
from rayft.actors.base.errors import NotDone, OutcomeUnknown
from rayft.actors.database.databases.catalog import FIRST_GROUP, GroupRecord
from rayft.actors.database.databases.changes import (
    Change,
    CreateDatabase,
    DropDatabase,
    IfTaken,
    refused,
)
from rayft.actors.database.databases.directory import decode_records
from rayft.actors.database.gateway.cluster import publishing
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.publishing import (
    FAILURES,
    change_groups,
    publish,
    read_catalog,
    read_status,
    tell_host,
)
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.context import Context
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.groups.changes import ChangeHosts, CreateGroup, DropGroup
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError

__all__ = ["FUNCTIONS", "changing_members", "with_facts_of_groups"]

# For the hosts of a new group to start its servers, and for those to find one another.
_START_SECONDS: Final = 90.0
_COLUMNS: Final = ("group", "servers", "leader", "databases", "status")


async def _create(context: Context, action: c.CreateGroup) -> Table:
    caller = context.caller.in_group(FIRST_GROUP)
    running = caller.view.introductions()
    oldest = min((one.format for one in running), default=formats.GROUPS)
    formats.require(formats.GROUPS, oldest, "A further group")
    usable = (
        one for one in running if not one.witness and one.server_id not in caller.view.unheard
    )
    hosts = {one.server_id: one.address for one in usable}
    change = CreateGroup(secrets.token_hex(16), hosts, action.servers)
    await change_groups(caller, change)
    try:
        catalog = await read_catalog(caller)
        (group,) = (one for one in catalog.further if one.uuid == change.uuid)
    except (*FAILURES, ValueError):  # no error may say that nothing was done
        raise OutcomeUnknown("The group was recorded. SHOW GROUPS shows whether it runs.") from None
    await asyncio.gather(*(tell_host(caller, host, catalog) for host in group.servers))
    await publish(caller, [group.number], _START_SECONDS)
    with suppress(*FAILURES):  # then the leader does it later by itself
        transfer = requests.Administer(query=str(c.TransferTo(group.servers[0])))
        await caller.as_cluster(group.number).administer(transfer, changes=True)
    with suppress(*FAILURES):  # a new database avoids a group whose leader the gateway lacks
        await read_status(caller.as_cluster(group.number))
    return ["group", "servers"], [[group.number, sorted(group.servers)]]


async def _drop(context: Context, action: c.DropGroup) -> Table | None:
    is_changed = await change_groups(context.caller, DropGroup(action.number, action.if_exists))
    return None if is_changed else ([], [])


async def _status_of(caller: Caller) -> GroupStatus | None:
    """What a group's leader says, or else any of its servers; None if none answers."""
    view = caller.view
    for server in sorted(
        view.servers, key=lambda one: (one != view.leader, not view.may_read(one))
    ):
        with suppress(ServerLost, TimeoutError):
            request = requests.ReadCatalog(read_only=True, with_counts=True)
            return json.decode(await caller.ask(server, request), type=GroupStatus)
    return None


async def _show(context: Context, action: c.ShowGroups) -> Table:
    caller, numbers = context.caller, context.caller.groups()
    answers = await asyncio.gather(*(_status_of(caller.in_group(number)) for number in numbers))
    found = {number: one for number, one in zip(numbers, answers, strict=True) if one is not None}
    if not found:
        raise NotDone("No server answers. Try again, or use the address of another server.")
    newest = max(found.values(), key=lambda one: one.catalog.version)

    def row(group: GroupRecord) -> list[Any]:
        own = found.get(group.number)
        leader = caller.in_group(group.number).view.serving_leader
        if not leader:
            status = "no leader"
        elif own is None or own.catalog.version < max(group.needed, int(group.number > 0)):
            status = "behind"
        else:
            status = "draining" if group.draining else "online"
        servers = sorted(group.servers if own is None else own.members.addresses)
        return [
            group.number,
            servers,
            leader or None,
            newest.databases.get(group.number, 0),
            status,
        ]

    return list(_COLUMNS), list(map(row, newest.catalog.groups))


async def with_facts_of_groups(caller: Caller, change: Change) -> Change:
    """Add to a statement about databases what the first group does not know of the others."""
    if isinstance(change, CreateDatabase):
        led = (number for number in caller.groups() if caller.in_group(number).view.serving_leader)
        change = structs.replace(change, reachable=tuple(led))
        if change.if_taken is not IfTaken.REPLACE:
            return change
    if isinstance(change, DropDatabase | CreateDatabase):
        request = requests.ShowBranches(parent=change.name)
        cluster = caller.as_cluster(FIRST_GROUP)
        seconds = publishing.patience_with(await cluster.in_group_of(change.name))
        with suppress(*FAILURES):  # or the databases of a lost group could never be dropped
            found = await asyncio.wait_for(cluster.read_about(change.name, request), seconds)
            names = tuple(branch.name for branch in decode_records(found["records"])[:10])
            change = structs.replace(change, branches=names)
    return change


@asynccontextmanager
async def changing_members(caller: Caller, action: c.ServerAction) -> AsyncIterator[None]:
    """Have a host start the server that a further group is to get, and keep a host that is needed.

    The catalog hears of a server that has left from ``keep_publishing``.
    """
    number = caller.group
    if number == FIRST_GROUP and isinstance(action, c.RemoveServer | c.ReplaceServer):
        await _check_unused(caller, getattr(action, "old_id", action.server_id))
    if number == FIRST_GROUP or not isinstance(action, c.AddServer | c.ReplaceServer):
        yield
        return
    host, members = action.server_id, (await read_status(caller.as_cluster(number))).members
    if host <= members.last_used_id:
        yield  # the leader says what is wrong with that id
        return
    is_new = await change_groups(caller, ChangeHosts(number, {host: action.address}))
    try:
        yield
    except (GraphError, NotDone):
        if is_new:
            with suppress(*FAILURES):
                await change_groups(caller, ChangeHosts(number, removed=(host,)))
        raise


async def _check_unused(caller: Caller, host: int) -> None:
    """A host's command ends with its server of the first group, and takes all others along."""
    for number in caller.groups()[1:]:
        view = caller.in_group(number).view
        if host in view.servers and host not in view.unheard:
            await read_status(caller)  # which refuses a user who may not know of servers
            raise refused(
                f"The host of server {host} also runs a server of group {number}, which would end "
                f"with it. Remove or replace that one first, in the database `system@{number}`"
            )


FUNCTIONS: Final[dict[type, Any]] = {
    c.CreateGroup: _create,
    c.DropGroup: _drop,
    c.ShowGroups: _show,
}
