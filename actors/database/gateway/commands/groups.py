"""Executes CREATE GROUP and SHOW GROUPS, and adapts other commands to a cluster with groups.

A cluster may spread its databases over several Raft groups (``groups/DESIGN.md``).
"""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from msgspec import structs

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
from rayft.actors.database.databases.directory import SYSTEM_DATABASE, decode_records
from rayft.actors.database.gateway.cluster import publishing
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.group_survey import serving_groups, status_of
from rayft.actors.database.gateway.cluster.publishing import (
    FAILURES,
    change_groups,
    publish,
    read_catalog,
    read_status,
    tell_host,
)
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.groups.changes import ChangeHosts, CreateGroup
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError

# The timeout for a new group's servers to start and find one another.
_START_SECONDS: Final = 90.0
_COLUMNS: Final = ("group", "servers", "leader", "databases", "status")
_SPACE_COLUMNS: Final = ("sizeBytes", "freeBytes")


async def _create(context: CommandContext, action: c.CreateGroup) -> Table:
    caller = context.caller.in_group(FIRST_GROUP)
    running = caller.view.introductions()
    usable = (
        one for one in running if not one.witness and one.server_id not in caller.view.unheard
    )
    hosts = {one.server_id: one.address for one in usable}
    # A new log begins in the format of its first leader, which would shut out an older initial
    # voter.
    initial_voters = hosts.keys() & (action.servers or hosts)
    if voter_formats := [one.format for one in running if one.server_id in initial_voters]:
        formats.require(max(voter_formats), min(voter_formats), "An additional group")
    zones = {one.server_id: one.zone for one in running}
    change = CreateGroup(secrets.token_hex(16), hosts, action.servers, zones)
    await change_groups(caller, change)
    try:
        catalog = await read_catalog(caller)
        (group,) = (one for one in catalog.additional_groups if one.uuid == change.uuid)
    except (*FAILURES, ValueError):
        # The group is already recorded, so the error must not say that nothing was done.
        raise OutcomeUnknown(
            "The group was recorded, but its start could not be confirmed. SHOW GROUPS shows "
            "whether it runs."
        ) from None
    await asyncio.gather(*(tell_host(caller, host, catalog) for host in group.servers))
    await publish(caller, [group.number], _START_SECONDS)
    with suppress(*FAILURES):  # if this transfer fails, the leader makes it later by itself
        transfer = requests.Administer(query=str(c.TransferTo(group.servers[0])))
        await caller.as_cluster(group.number).administer(transfer, changes=True)
    # Wait until this gateway knows the group's leader. Until then, new databases are not placed in
    # the group.
    with suppress(*FAILURES):
        await read_status(caller.as_cluster(group.number))
    return ["group", "servers"], [[group.number, sorted(group.servers)]]


async def _space_of(group: Caller, status: GroupStatus | None) -> list[int | None]:
    """The leader's disk usage and the group's free bytes; both are None without a leader."""
    with suppress(*FAILURES):
        request = requests.StorageInfo(database=SYSTEM_DATABASE)
        items = {
            item: value for _, item, value in await group.ask(group.view.serving_leader, request)
        }
        return [items["disk_usage"], None if status is None else status.free_bytes]
    return [None, None]


async def _show(context: CommandContext, action: c.ShowGroups) -> Table:
    caller, numbers = context.caller, context.caller.groups()
    answers = await asyncio.gather(*(status_of(caller.in_group(number)) for number in numbers))
    statuses = {
        number: one for number, one in zip(numbers, answers, strict=True) if one is not None
    }
    if not statuses:
        raise NotDone("No server answers. Try again, or use the address of another server.")
    newest = max(statuses.values(), key=lambda one: one.catalog.version)

    async def row(group: GroupRecord) -> list[Any]:
        group_status = statuses.get(group.number)
        space = (
            await _space_of(caller.as_cluster(group.number), group_status)
            if context.has_yield
            else []
        )
        leader = caller.in_group(group.number).view.serving_leader
        if not leader:
            status = "no leader"
        # The group lacks a version of the shared state that it needs, or has no copy at all.
        elif group_status is None or group_status.catalog.version < max(
            group.needed, int(group.number > 0)
        ):
            status = "behind"
        elif group.draining:
            status = "draining"
        else:
            status = "full" if group_status.is_full else "online"
        servers = sorted(group.servers if group_status is None else group_status.members.addresses)
        return [
            group.number,
            servers,
            leader or None,
            newest.databases.get(group.number, 0),
            status,
            *space,
        ]

    rows = await asyncio.gather(*map(row, newest.catalog.groups))
    return [*_COLUMNS, *_SPACE_COLUMNS * context.has_yield], rows


async def with_facts_of_groups(caller: Caller, change: Change) -> Change:
    """Add the facts about other groups that the first group needs to decide a change."""
    if isinstance(change, CreateDatabase):
        serving = await serving_groups(caller)
        full = tuple(number for number, status in serving.items() if status.is_full)
        change = structs.replace(change, reachable=tuple(serving), full=full)
        if change.if_taken is not IfTaken.REPLACE:
            return change
    if isinstance(change, DropDatabase | CreateDatabase):
        request = requests.ShowBranches(parent=change.name)
        cluster = caller.as_cluster(FIRST_GROUP)
        seconds = publishing.timeout_for(await cluster.in_group_of(change.name))
        # Failures are ignored, or else the databases of a lost group could never be dropped.
        with suppress(*FAILURES):
            answer = await asyncio.wait_for(cluster.read_about(change.name, request), seconds)
            names = tuple(branch.name for branch in decode_records(answer["records"])[:10])
            change = structs.replace(change, branches=names)
    return change


@asynccontextmanager
async def changing_members(caller: Caller, action: c.ServerAction) -> AsyncIterator[bool]:
    """Prepare a membership change: have a host start the group's new server, if one is added.

    Refuses to remove a host that other groups still use. Yields whether the new server's id is at
    most the highest id that the group has used. Removed servers are taken out of the catalog later,
    by ``keep_publishing``.
    """
    number = caller.group
    if number == FIRST_GROUP and isinstance(action, c.RemoveServer | c.ReplaceServer):
        removed = action.old_id if isinstance(action, c.ReplaceServer) else action.server_id
        await _check_unused(caller, removed)
    if not (caller.router.locator.has_groups and isinstance(action, c.AddServer | c.ReplaceServer)):
        yield False
        return
    host = action.server_id
    status = await read_status(caller.as_cluster(number))
    has_low_id = host <= status.members.last_used_id
    # The first group usually needs no catalog change, because every running host already has a
    # server for it. The catalog does not list the first group's witnesses.
    needs_catalog = number != FIRST_GROUP or (
        has_low_id and host in caller.view.servers and not action.witness
    )
    if host in status.members.addresses or not needs_catalog:
        # If the server id is invalid, the leader reports that.
        yield False
        return
    is_new = await change_groups(
        caller, ChangeHosts(number, {host: action.address}, joining=has_low_id)
    )
    try:
        if number == FIRST_GROUP and not await tell_host(caller, host, await read_catalog(caller)):
            raise refused(f"Server {host} does not answer. Try again", codes.DATABASE_UNAVAILABLE)
        yield has_low_id
    except GraphError, NotDone:
        # The server was not added, so take its host out of the catalog again.
        if is_new:
            with suppress(*FAILURES):
                await change_groups(caller, ChangeHosts(number, removed=(host,)))
        raise


async def _check_unused(caller: Caller, host: int) -> None:
    """Refuse to remove a host from the first group while it runs a server of another group.

    When a host's server of the first group ends, the host's command exits and stops all its other
    servers.
    """
    for number in caller.groups()[1:]:
        view = caller.in_group(number).view
        if host in view.servers and host not in view.unheard:
            await read_status(caller)  # this refuses a user who may not list servers
            raise refused(
                f"The host of server {host} also runs a server of group {number}, which would "
                f"stop if server {host} left the cluster. Remove or replace that group's server "
                f"first, in the database `system@{number}`"
            )


FUNCTIONS: Final[dict[type, Any]] = {
    c.CreateGroup: _create,
    c.ShowGroups: _show,
}
