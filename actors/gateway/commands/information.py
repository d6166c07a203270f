"""SHOW RAFT INFO, SHOW STORAGE INFO and SHOW VERSION."""

from __future__ import annotations

import asyncio

from rayft.actors.errors import NotDone
from rayft.actors.formats import installed_version
from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.rpc import requests
from rayft.actors.statements.selection import Table

__all__ = ["gather_raft_info", "gather_storage_info", "gather_version"]


async def gather_raft_info(caller: Caller) -> Table:
    """(is_leader, term_id) of this gateway's own server.

    Raises ``NotDone``: it does not answer; ``GraphError``: the client may not know.
    """
    try:
        row = await caller.ask(caller.view.home, requests.RaftInfo())
    except (ServerLost, TimeoutError):
        raise NotDone(
            f"Server {caller.view.home}, to which this gateway belongs, does not answer. It may be "
            "restarting. Try again, or use the address of another server."
        ) from None
    return ["is_leader", "term_id"], [row]


async def gather_storage_info(caller: Caller) -> Table:
    """(server id, item, value) of all servers; one that is silent for a second has no rows.

    Raises ``GraphError``: the client may not know.
    """
    servers = sorted(caller.view.servers)
    answers = await asyncio.gather(
        *(caller.ask(server, requests.StorageInfo()) for server in servers), return_exceptions=True
    )
    rows = []
    for answer in answers:
        if isinstance(answer, list):
            rows += answer
        elif not isinstance(answer, (ServerLost, TimeoutError)):
            raise answer
    return ["server id", "item", "value"], rows


async def gather_version(caller: Caller) -> Table:
    """(version) of the program that this gateway runs."""
    return ["version"], [[installed_version()]]
