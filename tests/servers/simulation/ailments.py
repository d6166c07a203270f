"""Slow and hung disks and slow hosts, in a cluster whose other faults are over.

A minority of the servers falls ill, or all disks become slow. Three things must then be true:

* The leader is healthy if a healthy server could lead, and has not changed if all are alike.
* The leadership comes to rest.
* A server that ``rayft status`` lets the operator stop can be stopped: the others still commit.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rayft.actors.database.server.administration_table import server_rows
from rayft.cli.cluster_status import ClusterStatus, status_of
from tests.servers.simulation.world import SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.host import Host
    from tests.servers.simulation.process import Process
    from tests.servers.simulation.simulation import World

__all__ = [
    "AILMENTS",
    "check_ailments",
    "cores",
    "serving_leader",
    "stop_one",
    "timeouts_us",
    "wait",
]

# In longest election time-outs, which are seconds in the product.
SETTLING = 8  # for the figures to forget the earlier faults
NOTICING = 25  # for a move, by a leader whose earlier moves have made it wait longer
RESTING = 15
COMMITTING = 15


def check_ailments(world: World) -> None:
    """Raises ``SimulationFailure``. All faults are over, and the servers agree."""
    hosts = [world.hosts[server] for server in world.membership().voters]
    wait(world, SETTLING)
    first = serving_leader(world)
    if first is None or len(hosts) < 3 or any(host.gone or host.damage for host in hosts):
        return
    term = first.assembly.core.term
    ill = _fall_ill(world, hosts, first.host)
    wait(world, NOTICING)
    leader = serving_leader(world)
    if leader is None or (ill and leader.host in ill and _has_successor(hosts, ill)):
        raise SimulationFailure("liveness", "Ailing leader", cores(world))
    if first.host not in ill and leader.assembly.core.term != term:
        raise SimulationFailure("liveness", "Needless move", cores(world))
    term = leader.assembly.core.term
    wait(world, RESTING)
    if serving_leader(world) is not leader or leader.assembly.core.term != term:
        raise SimulationFailure("liveness", "Restless leadership", cores(world))
    stop_one(world, leader, ill)
    for host in hosts:
        host.slow_sync_us = host.stalled_until_us = 0
        host.down = False
        host.start()


def _fall_ill(world: World, hosts: list[Host], leader: Host) -> list[Host]:
    """Begin some ailments, and return the hosts that are now worse than the others."""
    random = world.random
    if random.random() < 0.15:
        world.trace.count["all disks slow"] += 1
        for host in hosts:
            _slow_disk(world, host)
        return []
    ill = random.sample(hosts, random.randint(1, (len(hosts) - 1) // 2))
    if leader not in ill and random.random() < 0.4:
        ill[0] = leader
    for host in ill:
        name = random.choice(sorted(AILMENTS))
        world.trace.note("ailment", host.id, name)
        world.trace.count[name] += 1
        AILMENTS[name](world, host)
    return ill


def _hung_disk(world: World, host: Host) -> None:
    host.stalled_until_us = world.scheduler.now_us + timeouts_us(world, 1_000)


def _slow_disk(world: World, host: Host) -> None:
    host.slow_sync_us = timeouts_us(world, 0.3)


def _stalling_disk(world: World, host: Host) -> None:
    def stall() -> None:
        host.stalled_until_us = world.scheduler.now_us + timeouts_us(world, 2)
        process.after(timeouts_us(world, 5), stall)

    process = host.process
    assert process is not None
    stall()


def _slow_host(world: World, host: Host) -> None:
    def stop() -> None:
        if process.alive:
            process.pause(stall=False)
            world.scheduler.after(timeouts_us(world, 0.2), process.resume)
            world.scheduler.after(timeouts_us(world, 0.25), stop)

    process = host.process
    assert process is not None
    stop()


AILMENTS = {
    "hung disk": _hung_disk,
    "slow disk": _slow_disk,
    "stalling disk": _stalling_disk,
    "slow host": _slow_host,
}


def _has_successor(hosts: list[Host], ill: list[Host]) -> bool:
    return any(h not in ill and h.process and not h.process.assembly.is_witness for h in hosts)


def stop_one(world: World, leader: Process, ill: list[Host]) -> None:
    """Stop a server that may be stopped, if possible a healthy one, and commit an entry."""
    allowed = [world.hosts[one.id] for one in _status(leader).servers if one.may_be_stopped]
    allowed = [host for host in allowed if host not in ill] or allowed
    if not allowed:
        return
    stopped = world.random.choice(allowed)
    world.trace.count["stopped as status allows"] += 1
    stopped.down = True
    stopped.die("status allows it")
    index = max(process.assembly.core.last_index for process in world.processes()) + 1
    for _ in range(COMMITTING):
        if (found := serving_leader(world)) is not None:
            if found.assembly.replica.applied_index >= index:
                return
            found.assembly.mailbox.machine.submit(
                lambda found=found: found.assembly.machine.ask_for_entry(index)
            )
        wait(world, 1)
    text = f"nothing is committed without server {stopped.id}: {cores(world)}"
    raise SimulationFailure("liveness", "May be stopped", text)


def _status(leader: Process) -> ClusterStatus:
    assembly = leader.assembly
    columns, rows = server_rows(
        assembly.core,
        assembly.administrator.met,
        assembly.settings.election_timeout_max_ms,
        assembly.now_ms,
        assembly.machine.unhealthy(),
        assembly.health.problems,
        has_users=False,
        with_notes=True,
    )
    return status_of([dict(zip(columns, row, strict=True)) for row in rows], ())


def serving_leader(world: World) -> Process | None:
    """The server that leads in the newest term, and has a graph."""
    newest = max(world.processes(), key=lambda process: process.assembly.core.term).assembly.core
    return next(
        (
            process
            for process in world.processes()
            if process.assembly.replica.leading_term == process.assembly.core.term == newest.term
            and not process.assembly.is_witness
        ),
        None,
    )


def cores(world: World) -> str:
    return "; ".join(f"{p.assembly.core} {p.assembly.health.problems}" for p in world.processes())


def timeouts_us(world: World, timeouts: float) -> int:
    return int(timeouts * world.swarm.election_timeout_max_ms * 1_000)


def wait(world: World, timeouts: float) -> None:
    world.scheduler.run(world.scheduler.now_us + timeouts_us(world, timeouts), None)
