"""Collects the Bolt clients of all gateways, for commands that list them."""

import asyncio
from typing import Any, NamedTuple

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import addresses_of, metadata_of
from rayft.actors.database.rpc.introduction import Introduction
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack


class ConnectedClient(NamedTuple):
    """A Bolt client of some gateway, as that gateway has described it."""

    address: str
    metadata: dict[str, Any]  # the metadata of the client's latest transaction


async def call_actor(process: Introduction, method: str, *arguments: Any) -> Any:
    """Call a method of a server's or gateway's Ray actor, and return the result.

    Returns None if the actor is dead, times out, or runs a release that lacks the method.
    """
    try:
        call = getattr(process.handle, method).remote(*arguments)
        return await asyncio.wait_for(call, limits.INFORMATION_SECONDS_MAX)
    except Exception:
        return None


async def client_addresses(caller: Caller, gateway: Introduction) -> dict[int, str] | None:
    """Fetch a gateway's client addresses by connection number; None if it does not answer."""
    if gateway.key == caller.view.key:
        return addresses_of(caller.router.clients)
    addresses: dict[int, str] | None = await call_actor(gateway, "clients")
    return addresses


async def all_clients(caller: Caller) -> dict[tuple[int, int], ConnectedClient]:
    """Fetch the clients of all gateways, keyed by (gateway key, connection number)."""
    found: dict[tuple[int, int], ConnectedClient] = {}

    async def metadata_at(gateway: Introduction) -> dict[int, bytes]:
        if gateway.key == caller.view.key:
            return metadata_of(caller.router.clients)
        return await call_actor(gateway, "metadata") or {}

    async def add(gateway: Introduction) -> None:
        addresses, packed = await asyncio.gather(
            client_addresses(caller, gateway), metadata_at(gateway)
        )
        for number, address in (addresses or {}).items():
            metadata = unpack(packed[number], 0, RESULTS)[0] if number in packed else {}
            found[gateway.key, number] = ConnectedClient(address, metadata)

    await asyncio.gather(*map(add, list(caller.view.gateway_processes.values())))
    return found
