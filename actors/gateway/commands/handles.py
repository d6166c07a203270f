"""What a Python handle or a command asks of a gateway beyond Cypher, as calls of procedures.

    CALL rayft.handle.register($name, $registration)    keep a function; (index)
    CALL rayft.handle.servers()                         (status) of each server that answers
    CALL rayft.handle.clients()                         (server, clients): Bolt connections of each
    CALL rayft.handle.access()                          (address, secret, certificate) of it

The first and the last are for clients that came in as the database's own user, or with the secret
that its Ray cluster keeps (``handle_access.py``). A registered function can do on the servers
whatever they can do themselves, so a password for the graph is not enough.
"""

from __future__ import annotations

import asyncio
import re
from typing import Any

from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.gateway.commands.users import catch_up
from rayft.actors.rpc import requests
from rayft.actors.rpc.introduction import Introduction
from rayft.actors.statements.selection import Table
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

__all__ = ["answer_handle"]

STATUS_SECONDS_MAX = 1.0

_CALL = re.compile(rb"CALL rayft\.handle\.(register|servers|clients|access)\(")


async def answer_handle(caller: Caller, query: bytes, parameters: dict[str, Any]) -> Table | None:
    """The rows of such a call; None if ``query`` is none. Raises ``GraphError``."""
    match = _CALL.match(query)
    if match is None:
        return None
    if match[1] == b"servers":
        await _check_may_read(caller)
        return ["status"], [[repr(status)] for status in await _statuses(caller)]
    if match[1] == b"clients":
        await _check_may_read(caller)
        return ["server", "clients"], await _clients(caller)
    if not caller.client.login.trusted:
        raise GraphError(
            "Only programs that connect without a password can register functions: on the "
            "database's host, as the user who runs it (rayft.connect() without an address), or "
            "in its Ray cluster. Nothing was done.",
            code=codes.FORBIDDEN,
        )
    if match[1] == b"access":
        return ["address", "secret", "certificate"], [list(caller.router.access)]
    name, registration = str(parameters["name"]), bytes(parameters["registration"])
    reply = await caller.write(requests.Register(name=name, registration=registration))
    await catch_up(caller, reply.index)
    return ["index"], [[reply.index]]


async def _check_may_read(caller: Caller) -> None:
    """Raises ``GraphError``: the client may not; the guard of the gateway's own server knows."""
    try:
        await caller.ask(caller.view.home, requests.RaftInfo())
    except (ServerLost, TimeoutError):
        pass


async def _clients(caller: Caller) -> list[list[int]]:
    """How many each server's gateway has; one that does not answer is left out."""

    async def ask(gateway: Introduction) -> int:
        if gateway.key == caller.view.key:
            return len(caller.router.clients)
        return len(await asyncio.wait_for(gateway.handle.clients.remote(), STATUS_SECONDS_MAX))

    gateways = list(caller.view.gateway_processes.values())
    answers = await asyncio.gather(*map(ask, gateways), return_exceptions=True)
    found: dict[int, int] = {}
    for gateway, answer in zip(gateways, answers, strict=True):
        if isinstance(answer, int):
            found[gateway.server_id] = found.get(gateway.server_id, 0) + answer
    return [[server, count] for server, count in sorted(found.items())]


async def _statuses(caller: Caller) -> list[dict[str, Any]]:
    async def ask(handle: Any) -> dict[str, Any] | None:
        try:
            status: dict[str, Any] | None = await asyncio.wait_for(
                handle.status.remote(), STATUS_SECONDS_MAX
            )
        except Exception:  # gone, or silent
            return None
        return status  # None: it has not started yet

    found = await asyncio.gather(*(ask(one.handle) for one in caller.view.introductions()))
    return sorted((s for s in found if s is not None), key=lambda s: int(s["server_id"]))
