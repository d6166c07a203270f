"""One property: whatever one host, its disk or its links do, a healthy majority commits within ten
seconds, and ``rayft status`` blames no healthy server.

One fault is drawn, most often for the leader, and lasts. Clients at each healthy host write, small
and large, read at the leader, and ask for the status. Afterwards, a server that ``status`` lets the
operator stop must be dispensable, and once the host is repaired, nobody may be blamed any more.

A server that holds its interpreter is left out. It keeps its role for longer (``stalls.py``).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rayft.actors.base.errors import NotDone
from rayft.actors.base.server_notes import NoteKind, notes_of_row
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.http.bolt_client import BoltFailure
from rayft.actors.database.health.delivery import PADDING_BYTES
from rayft.graph.cypher.syntax.commands import ShowServers
from tests.servers.simulation.ailments import (
    AILMENTS,
    cores,
    serving_leader,
    stop_one,
    timeouts_us,
    wait,
)
from tests.servers.simulation.clients import READ
from tests.servers.simulation.gateway import rows_of
from tests.servers.simulation.link_faults import LinkFault, Obstruction
from tests.servers.simulation.world import US, SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.host import Host
    from tests.servers.simulation.simulation import World

__all__ = ["check_progress"]

# In longest election time-outs, which are seconds in the product.
COMMITTING = 10
LASTING = 20
RECOVERING = 20
# The bytes of a run's large writes: above a packet, and above a padded probe.
LARGE_BYTES = (3_000, 3_000, 30_000)
WRITE = "MERGE (p:Progress {host: $host}) SET p.text = $text"


def check_progress(world: World) -> None:
    """Raises ``SimulationFailure``. All faults are over, and the servers agree."""
    hosts = [world.hosts[server] for server in world.membership().voters]
    for host in hosts:
        if host.id not in world.gateways:
            world.open_gateway(host.id)
    wait(world, 2 + 2 * world.random.random())
    leader = serving_leader(world)
    if leader is None:
        raise SimulationFailure("liveness", "Progress", f"no leader to begin with: {cores(world)}")
    faulty = leader.host if world.random.random() < 0.6 else world.random.choice(hosts)
    watch = _Watch(world, faulty)
    repair = watch.begin_fault([host.id for host in hosts if host is not faulty])
    watch.run()
    if (leader := serving_leader(world)) is not None:
        stop_one(world, leader, [faulty])
    repair()
    for host in hosts:
        host.down = False
        host.start()

    def is_well() -> bool:
        return not any(process.assembly.health.problems for process in world.processes())

    wait(world, 2)
    if not world.scheduler.run(world.scheduler.now_us + timeouts_us(world, RECOVERING), is_well):
        raise SimulationFailure("liveness", "Blame after the repair", cores(world))


class _Watch:
    """A faulty host, and the clients that watch the others."""

    def __init__(self, world: World, faulty: Host) -> None:
        self._world, self._faulty = world, faulty
        self._fault: object = None
        self._peers: tuple[int, ...] = ()  # the other ends of the faulty links
        self._began_us = world.scheduler.now_us
        self._committed_us: dict[int, int] = {}  # by the host of a client
        self._large_bytes = world.random.choice(LARGE_BYTES)

    def begin_fault(self, others: list[int]) -> Callable[[], None]:
        """Begin a randomized fault, and return what ends it."""
        world, host = self._world, self._faulty
        if world.random.random() < 0.8:
            self._fault = fault = LinkFault.draw(world.random, host.id, others)
            self._peers, name, repair = fault.peers, fault.manner, Obstruction(world, fault).end
        else:
            self._fault = name = world.random.choice(sorted(_HOST_FAULTS))
            _HOST_FAULTS[name](world, host)
            repair = self._replace_process
        world.trace.note("faulty", host.id, self._fault)
        world.trace.count[f"progress despite: {name}"] += 1
        # Either end of a single link may be the faulty one, and may be unable to reach the leader.
        clients = [one for one in others if self._peers != (one,)]
        self._committed_us = dict.fromkeys(clients, self._began_us)
        return repair

    def _replace_process(self) -> None:
        self._faulty.slow_sync_us = self._faulty.stalled_until_us = 0
        self._faulty.die("to be repaired")

    def run(self) -> None:
        world = self._world
        work = [*map(self._write, self._committed_us), self._ask_status(min(self._committed_us))]
        tasks = [world.loop.create_task(one) for one in work]
        for _ in range(4 * LASTING):
            wait(world, 0.25)
            for task in tasks:
                if task.done():
                    task.result()
            host, since_us = min(self._committed_us.items(), key=lambda item: item[1])
            if world.scheduler.now_us - since_us > timeouts_us(world, COMMITTING):
                self._fail("No progress", f"the client at host {host} commits nothing")
        if not world.trace.count["statuses beside a faulty host"]:
            self._fail("No status", "SHOW SERVERS is never answered")
        for task in tasks:
            world.loop.call_soon(task.cancel)

    async def _write(self, host: int) -> None:
        """Write small, write large, and read. Each is tried until it succeeds."""
        steps = deque(((WRITE, 10), (WRITE, self._large_bytes), (READ, 0)))
        while True:
            query, size = steps[0]
            text = self._world.random.randbytes(size // 2).hex()
            self._world.trace.note("asks", host, query[:5], size)
            try:
                await self._ask(host, query, host=host, text=text, key=0)
            except BoltFailure as failure:
                self._world.trace.note("fails", host, failure)
            else:
                self._committed_us[host] = self._world.scheduler.now_us
                steps.rotate(-1)
            await asyncio.sleep(timeouts_us(self._world, 0.5) / US)

    async def _ask_status(self, host: int) -> None:
        caller = Caller(self._world.gateways[host].router)
        while True:
            with suppress(NotDone):
                columns, rows = await administer(caller, ShowServers(), with_notes=True)
                for row in rows:
                    self._check_row(dict(zip(columns, row, strict=True)))
                self._world.trace.count["statuses beside a faulty host"] += 1
            await asyncio.sleep(timeouts_us(self._world, 0.5) / US)

    def _check_row(self, row: dict[str, Any]) -> None:
        """A healthy server is up. The note on a single link may stand at either of its ends.

        The other end of a faulty link is down if the leader does not hear it. Where several links
        are faulty, that must end in time.
        """
        if row["id"] == self._faulty.id:
            return
        lasted_us = self._world.scheduler.now_us - self._began_us
        is_early = lasted_us < timeouts_us(self._world, COMMITTING)
        is_single_link = self._peers == (row["id"],)
        may_be_down = is_single_link or (is_early and row["id"] in self._peers)
        # A fault that padded probes do not set off may show on only one of its links.
        is_hidden = isinstance(self._fault, LinkFault) and self._fault.bytes_min > PADDING_BYTES
        may_be_named = is_single_link or (is_hidden and row["id"] in self._peers)
        blames = {NoteKind.HUNG, NoteKind.SLOW, *[NoteKind.BLOCKED] * (not may_be_named)}
        is_up = row["health"] == "up" or (may_be_down and row["health"] == "down")
        if not is_up or any(note.kind in blames for note in notes_of_row(row)):
            self._fail("Healthy server blamed", f"{row['id']} is {row['health']}: {row['note']}")

    async def _ask(self, home: int, query: str, /, **parameters: Any) -> list[Any]:
        async with self._world.gateways[home].connection() as client:
            return await rows_of(client, query, parameters)

    def _fail(self, check: str, text: str) -> None:
        about = f"host {self._faulty.id}, {self._fault}"
        raise SimulationFailure("liveness", check, f"{text}; {about}; {cores(self._world)}")


def _stop(world: World, host: Host) -> None:
    assert host.process is not None
    host.process.pause(stall=False)


def _lose_power(world: World, host: Host) -> None:
    host.down = True
    host.lose_power("for good")


_HOST_FAULTS = {**AILMENTS, "stopped host": _stop, "lost host": _lose_power}
