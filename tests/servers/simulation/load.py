"""Load on a healthy cluster: it never causes an election, however thin and long the links are.

Several clients write so much that the leader's links are busy for some election time-outs. The same
server must lead afterwards, in the same term, and reads at the leader must go on meanwhile.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rayft.actors.database.gateway.http.bolt_client import BoltFailure
from rayft.actors.raft.ready import Role
from tests.servers.simulation.clients import READ
from tests.servers.simulation.gateway import rows_of
from tests.servers.simulation.world import US, SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.gateway import SimulatedGateway
    from tests.servers.simulation.simulation import World

__all__ = ["check_load"]

WRITERS = 2
# In longest election time-outs: how long one write keeps a link busy, how long all may take, and
# how long a read may wait.
BUSY = 3
PATIENCE = 60
READ_WAIT = 2
# The bytes in one node. A transaction has many nodes.
NODE_BYTES = 2_000
WRITE = "UNWIND $texts AS text CREATE (:Load {text: text})"


def check_load(world: World) -> None:
    """Raises ``SimulationFailure``. All faults are over, and the servers agree."""
    timeout_us = world.swarm.election_timeout_max_ms * 1_000
    world.scheduler.run(world.scheduler.now_us + 2 * timeout_us)
    leader = next((p for p in world.processes() if p.assembly.core.role is Role.LEADER), None)
    if leader is None or leader.assembly.is_witness:
        return
    if leader.host.id not in world.gateways:
        world.open_gateway(leader.host.id)
        world.scheduler.run(world.scheduler.now_us + 2 * timeout_us)
    core, term, lives = leader.assembly.core, leader.assembly.core.term, world.processes()
    load = world.loop.create_task(_load(world, world.gateways[leader.host.id], timeout_us))

    def is_deposed() -> bool:
        return core.role is not Role.LEADER or core.term != term

    world.scheduler.run(
        world.scheduler.now_us + PATIENCE * timeout_us, lambda: load.done() or is_deposed()
    )
    if world.processes() != lives:  # a server has come upon old damage, and has begun again
        load.cancel()
    elif is_deposed():
        raise SimulationFailure("liveness", "Election by load", f"{core!r} led in term {term}")
    elif not load.done():
        raise SimulationFailure("liveness", "Load", "the large writes do not end")
    elif load.result() > READ_WAIT * timeout_us:
        raise SimulationFailure("liveness", "Read behind load", f"it took {load.result()} us")
    else:
        world.trace.count["loads"] += 1


async def _load(world: World, gateway: SimulatedGateway, timeout_us: int) -> int:
    """Write and read at the leader, and return the microseconds of the slowest read."""
    size = world.swarm.link_bytes_per_second * BUSY * timeout_us // US
    texts = [world.random.randbytes(NODE_BYTES // 2).hex() for _ in range(size // NODE_BYTES)]
    writes = [world.loop.create_task(_ask(gateway, WRITE, texts=texts)) for _ in range(WRITERS)]
    slowest_us = 0
    while not all(write.done() for write in writes):
        began_us = world.scheduler.now_us
        await _ask(gateway, READ, key=0)
        slowest_us = max(slowest_us, world.scheduler.now_us - began_us)
        await asyncio.sleep(timeout_us / 4 / US)
    await asyncio.gather(*writes)
    return slowest_us


async def _ask(gateway: SimulatedGateway, query: str, **parameters: Any) -> None:
    """Run a query. It may fail, since the load can outlast a run's replication time-out."""
    with suppress(BoltFailure):
        async with gateway.connection() as client:
            await rows_of(client, query, parameters)
