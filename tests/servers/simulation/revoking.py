"""A client that gives a new user a role, revokes it, and then reads as that user.

No read may succeed after the revocation was acknowledged: neither in a new transaction, nor in one
that was open before. A role is never granted twice, so a late statement cannot bring it back.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, Any

from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from tests.servers.simulation.gateway import GatewayLost, rows_of
from tests.servers.simulation.world import US, SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["Revoking"]

USERS_MAX = 20
LOOK_MS = 30
HASH = f"$scrypt$ln=14,r=8,p=5${'A' * 22}${'A' * 43}"
CREATE = "CREATE USER $name SET ENCRYPTED PASSWORD $hash CHANGE NOT REQUIRED"
READ = "MATCH (r:Register) RETURN count(r)"


class Revoking:
    def __init__(self, world: World) -> None:
        self.world = world

    async def work(self) -> None:
        """Be one client until the faults are healed."""
        world, numbers = self.world, count()
        while world.clients.working:
            if world.clients.ready and (number := next(numbers)) < USERS_MAX:
                with suppress(BoltFailure, GatewayLost):
                    await self._revoke(f"user{number}")
            await asyncio.sleep(world.random.randint(0, 4 * world.swarm.think_us) / US)

    async def look(self) -> None:
        """Be a client that reads often and does not wait, even while a leader is absent."""
        world = self.world
        while world.clients.working:
            if world.clients.ready:
                with suppress(BoltFailure, GatewayLost):
                    async with self._connection() as client:
                        await rows_of(client, READ, tx_timeout=LOOK_MS)
            await asyncio.sleep(world.random.uniform(0, LOOK_MS / 1000))

    def _extra(self, **more: Any) -> dict[str, Any]:
        return {"tx_timeout": self.world.swarm.request_timeout_ms, **more}

    def _connection(self) -> Any:
        if (gateway := self.world.clients.gateway()) is None:
            raise GatewayLost
        return gateway.connection()

    async def _administer(self, statement: str, name: str) -> None:
        async with self._connection() as client:
            await rows_of(client, statement, {"name": name, "hash": HASH}, **self._extra())

    async def _revoke(self, name: str) -> None:
        random = self.world.random
        await self._administer(CREATE, name)
        await self._administer("GRANT ROLE reader TO $name", name)
        async with self._connection() as early:
            await early.begin(self._extra(imp_user=name))
            await rows_of(early, READ)
            await self._administer("REVOKE ROLE reader FROM $name", name)
            self.world.trace.count["rights revoked"] += 1
            with suppress(BoltFailure):
                async with self._connection() as late:
                    extra = self._extra(imp_user=name, mode=random.choice("rw"))
                    await _must_fail(late, f"a new transaction of {name}", extra)
            await _must_fail(early, f"an open transaction of {name}", {})


async def _must_fail(client: BoltClient, what: str, extra: dict[str, Any]) -> None:
    await rows_of(client, READ, **extra)
    raise SimulationFailure("correctness", "Revoked right", f"{what} has read without its role")
