"""ERASE DELETED DATA: has each server rewrite its files (``server/repair/erasure.py``).

The servers take turns, so that only one is busy. The leader is first: it knows every acknowledged
deletion, and the checkpoints that it may send to the others are clean afterwards.
"""

from __future__ import annotations

from typing import Any, Final

from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.context import Context
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax import commands as c

__all__ = ["FUNCTIONS"]

# So long one server may take.
SECONDS_MAX: Final = 6 * 3600.0
_AWAY: Final = "It is away, or has not answered. Try again when it is back, or destroy its disk."
_REMOVED: Final = "It was removed from the cluster. Destroy its data directory."
_NEW_LEADER: Final = "Its term has ended meanwhile, so old files may have been sent. Try again."


async def _erase(context: Context, action: c.EraseDeletedData) -> Table:
    caller = context.caller
    only = "" if action.name is None else context.string(action.name)
    fields, rows = await administer(caller, c.ShowServers())
    roles = {row[fields.index("id")]: row[fields.index("role")] for row in rows}
    servers = sorted(roles, key=lambda server: roles[server] != "leader")
    holders: list[Any] = []
    after, term = 0, caller.view.term
    for server in (server for server in servers if roles[server] != "waiting"):
        if roles[server] == "removed":
            holders.append(["server", str(server), _REMOVED])
            continue
        try:
            awaits = all(remedy != requests.KEPT_FOR_ARCHIVE for _, _, remedy in holders)
            request = requests.EraseDeletedData(only=only, after=after, awaits_archive=awaits)
            # A witness knows no users. Another server has checked this one's rights by now.
            asking = Caller(caller.router) if after and roles[server] == "witness" else caller
            index, found = await asking.ask(server, request, SECONDS_MAX)
        except (ServerLost, TimeoutError):
            index, found = 0, [["server", str(server), _AWAY]]
        after = after or index
        holders += found
    if caller.view.term != term:
        holders.append(["server", str(servers[0]), _NEW_LEADER])
    return ["holder", "name", "remedy"], [list(row) for row in sorted(set(map(tuple, holders)))]


FUNCTIONS: Final[dict[type, Any]] = {c.EraseDeletedData: _erase}
