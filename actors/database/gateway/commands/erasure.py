"""Executes ERASE DELETED DATA, which has each server remove deleted values from its files.

``server/repair/erasure.py`` does the work on one server.

The servers take turns, so that only one is busy. The leader is first: it knows every acknowledged
deletion, and the checkpoints that it may send to the others are clean afterwards.

Groups take turns, too. All of them erase even if one database is named, because a move leaves that
database's blocks and writes in the files of its source, and a failed move leaves them in the files
of its target. A database that moves meanwhile may carry old blocks into a group that is done, and
is reported.

The result has a row [kind, name, remedy] for each *holder*: a server, a group or anything else that
may still have deleted data. No rows means that the erasure is complete. In the functions, ``only``
is the named database or "", and ``first`` is a caller for the first group.
"""

import asyncio
from typing import Any, Final

from rayft.actors.database.databases.catalog import FIRST_GROUP, Catalog
from rayft.actors.database.databases.directory import SEPARATOR, SYSTEM_DATABASE, decode_records
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.publishing import (
    FAILURES,
    publish,
    read_catalog,
)
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax import commands as c

# The timeout for a host to end the servers of a dropped group, and to delete their directories.
DELETION_SECONDS = 10.0
# The timeout for one server's erasure.
SECONDS_MAX: Final = 6 * 3600.0
_AWAY: Final = (
    "The server is down, or has not answered. Try again when it is back, or destroy its disk."
)
_REMOVED: Final = "It was removed from the cluster. Destroy its data directory."
_NEW_LEADER: Final = (
    "The leader changed during the erasure, so old files may have been copied between servers. "
    "Try again."
)
_NO_LEADER: Final = "It has no leader, or has not finished. Try again when it is online."
_DROPPED: Final = (
    "The server is down, and may have a dropped group's files. Start it, or destroy its disk."
)
_NOT_DELETED: Final = (
    "It could not delete {}, which belongs to a dropped group. Delete it, and the target of any "
    "symbolic link."
)
_MOVED: Final = "It was moving between groups meanwhile. Try again when it has arrived."


async def _erase(context: CommandContext, action: c.EraseDeletedData) -> Table:
    caller = context.caller
    only = "" if action.name is None else context.string(action.name)
    if caller.router.locator.has_groups:
        holders = await _erase_in_all_groups(caller.in_group(FIRST_GROUP), only)
    else:
        holders = await _erase_in_group(caller, only)
    return ["holder", "name", "remedy"], [list(row) for row in sorted(set(map(tuple, holders)))]


async def _erase_in_all_groups(first: Caller, only: str) -> list[Any]:
    only = only.partition(SEPARATOR)[0].lower()  # a branch shares its parent's blocks
    before = await _places(first, only)
    holders = []
    catalog = await read_catalog(first)
    for group in (one.number for one in catalog.groups):
        caller = Caller(first.router.in_group(group), first.client, SYSTEM_DATABASE)
        try:
            if group:  # the group must know which databases and users were dropped
                await publish(first, [group])
            group_holders = await _erase_in_group(caller, only)
        except FAILURES:
            if not group:  # the first group checks the client's rights and the name
                raise
            group_holders = [["group", str(group), _NO_LEADER]]
        for kind, name, remedy in group_holders:
            holders.append([kind, f"{name} of group {group}" if kind == "server" else name, remedy])
    # Some groups have been dropped. A host deletes their files when it receives the catalog.
    if len(catalog.groups) < catalog.next_group:
        for rows in await asyncio.gather(
            *(_dropped_files(first, h, catalog) for h in first.view.addresses)
        ):
            holders += rows
    # Report each database that was moving at any time during the erasure.
    for number, (name, move_count, is_moving) in (await _places(first, only)).items():
        _, earlier_count, was_moving = before.get(number, (name, move_count, False))
        if is_moving or was_moving or move_count != earlier_count:
            holders.append(["database", name, _MOVED])
    return holders


async def _dropped_files(first: Caller, host: int, catalog: Catalog) -> list[list[str]]:
    """Wait for a host to delete its dropped groups. Return rows for files that may remain."""
    cluster = first.as_cluster(FIRST_GROUP)
    deadline = first.view.clock() + DELETION_SECONDS
    while True:
        try:
            request = requests.KeepCatalog(catalog=catalog.encode())
            paths = await cluster.ask(host, request, DELETION_SECONDS)
        except FAILURES:
            return [["server", str(host), _DROPPED]]
        if not paths:
            return []
        if first.view.clock() > deadline:
            return [["server", str(host), _NOT_DELETED.format(path)] for path in paths]
        await asyncio.sleep(DELETION_SECONDS / 40)


async def _places(first: Caller, only: str) -> dict[int, tuple[str, int, bool]]:
    """Map each database's number to its name, its move count, and whether it is moving."""
    moving = {move.database for move in (await read_catalog(first)).moves if move.id}
    request = requests.ShowDatabases(names=[only] if only else None)
    records = decode_records((await first.as_cluster(FIRST_GROUP).read(request))["records"])
    return {one.number: (one.name, one.move_count, one.number in moving) for one in records}


async def _erase_in_group(caller: Caller, only: str) -> list[Any]:
    """Have each server of a group erase, the leader first, and return the remaining holders."""
    fields, rows = await administer(caller, c.ShowServers())
    roles = {row[fields.index("id")]: row[fields.index("role")] for row in rows}
    servers = sorted(roles, key=lambda server: roles[server] != "leader")
    holders: list[Any] = []
    after = 0  # the log index that the first server has returned, which the others get
    term = caller.view.term
    for server in (server for server in servers if roles[server] != "waiting"):
        if roles[server] == "removed":
            holders.append(["server", str(server), _REMOVED])
            continue
        try:
            # Once a server has kept its log for the archive, the others do not wait for that.
            awaits = all(remedy != requests.KEPT_FOR_ARCHIVE for _, _, remedy in holders)
            request = requests.EraseDeletedData(only=only, after=after, awaits_archive=awaits)
            # A witness has no user records, so it is asked with the gateway's rights. Another
            # server has already checked the client's rights.
            asking = Caller(caller.router) if after and roles[server] == "witness" else caller
            index, found = await asking.ask(server, request, SECONDS_MAX)
        except ServerLost, TimeoutError:
            index, found = 0, [["server", str(server), _AWAY]]
        after = after or index
        holders += found
    if caller.view.term != term:
        holders.append(["server", str(servers[0]), _NEW_LEADER])
    return holders


FUNCTIONS: Final[dict[type, Any]] = {c.EraseDeletedData: _erase}
