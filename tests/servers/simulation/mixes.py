"""Long and short work of patient clients, with drawn costs that are counted (``counted_work.py``).

All reads have one text, and take their cost from a parameter, so the predictions are wrong. Each
limit is a multiple of what equal shares for all statements would give.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TYPE_CHECKING

from tests.servers.simulation.gateway import rows_of
from tests.servers.simulation.world import US, SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["MIXES", "check_mix"]

SECONDS_MAX = 60.0
REPORT_MS = 1_000_000
_WORK = "RETURN $ms // long $ms"
_SMALL_WRITE = "MATCH (m:Mix) SET m.n = 0"


class _Mix:
    def __init__(self, world: World) -> None:
        self._world = world
        self._random = world.random
        self._gateway = next(iter(world.gateways.values()))
        self.background: list[asyncio.Task[None]] = []

    async def short_beside_long(self) -> None:
        reports = await self._start_reports(_WORK, self._random.choice((1, 4, 9)))
        costs = [self._random.randint(20, 150) for _ in range(12)]
        seconds = 3 * (sum(costs) + reports * max(costs)) / 1000
        await _within(seconds, asyncio.gather(*[self._run(_WORK, ms) for ms in costs]))

    async def bulk_write(self) -> None:
        await self._run("CREATE (:Mix)")
        await self._start_reports("RETURN $ms AS report{} // long $ms", self._random.randint(8, 16))
        ms = self._random.randint(200, 400)
        self._start("MATCH (m:Mix) SET m.n = $ms // long $ms", ms)
        await asyncio.sleep(0.1)
        await _within(5 * ms / 1000, self._run(_SMALL_WRITE))

    async def lock_holder(self) -> None:
        await self._run("CREATE (:Mix)")
        await self._start_reports(_WORK, self._random.randint(8, 16))
        ms = self._random.randint(400, 800)
        async with self._gateway.connection() as client:
            await client.begin({})
            await rows_of(client, "MATCH (m:Mix) SET m.n = 1")
            self._start(_SMALL_WRITE, 0)
            await _within(5 * ms / 1000, rows_of(client, _WORK, {"ms": ms}))
            await client.commit()

    async def repeating_clients(self) -> None:
        runs = [0] * 2 * self._random.randint(4, 9)
        ms = self._random.randint(30, 120)

        async def repeat(number: int) -> None:
            async with self._gateway.connection() as client:
                if number % 2:
                    await client.begin({})
                while sum(runs) < 6 * len(runs):
                    await rows_of(client, _WORK, {"ms": ms})
                    runs[number] += 1
                if number % 2:
                    await client.commit()

        await asyncio.gather(*map(repeat, range(len(runs))))
        if min(runs) < 4:
            raise SimulationFailure("liveness", "Starvation", f"the clients have finished {runs}")

    async def _start_reports(self, text: str, count: int) -> int:
        for number in range(count):
            self._start(text.format(number), REPORT_MS)
        await asyncio.sleep(self._random.uniform(4, 7))
        return count

    def _start(self, query: str, ms: int) -> None:
        self.background.append(self._world.loop.create_task(self._run(query, ms)))

    async def _run(self, query: str, ms: int = 0) -> None:
        async with self._gateway.connection() as client:
            await rows_of(client, query, {"ms": ms})


MIXES = {
    "short beside long": _Mix.short_beside_long,
    "a bulk write": _Mix.bulk_write,
    "a lock holder": _Mix.lock_holder,
    "repeating clients": _Mix.repeating_clients,
}


def check_mix(world: World) -> None:
    """Raises ``SimulationFailure``. All faults are over, and the servers agree."""
    mix = _Mix(world)
    name = world.swarm.surge
    task = world.loop.create_task(MIXES[name](mix))
    if not world.scheduler.run(world.scheduler.now_us + int(SECONDS_MAX * US), task.done):
        raise SimulationFailure("liveness", "Starvation", f"{name}: clients still wait")
    for other in mix.background:
        if not other.cancel():
            other.result()
    task.result()
    world.trace.count[f"mixes of {name}"] += 1


async def _within(seconds: float, work: Awaitable[object]) -> None:
    try:
        await asyncio.wait_for(work, seconds)
    except TimeoutError:
        raise SimulationFailure("liveness", "Starvation", f"no answer in {seconds:g} s") from None
