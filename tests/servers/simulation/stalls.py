"""Stalls in a healthy cluster: they cause no election, and hide no leader that is lost.

First the leader, all followers or all servers stall for several election time-outs, and the same
server must lead afterwards, in the same term. Then the leader is lost in one of the ways in which
nobody may send proxy heartbeats for it, and another server must be elected in time. When the old
leader wakes, its lease must be over (``checks.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from rayft.actors.database.state_machine.events import ReadRequest
from rayft.actors.raft.ready import Role
from tests.servers.simulation.world import SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.process import Process
    from tests.servers.simulation.simulation import World

__all__ = ["check_stalls"]

# In longest election time-outs: how long a stall lasts, and an election with a split vote or two.
STALL = 3
ELECTION = 5
# Of a read that no client has asked for.
TOKEN = 1 << 30


def check_stalls(world: World) -> None:
    """Raises ``SimulationFailure``. All faults are over, and the servers agree."""
    voters = world.membership().voters
    processes = [process for process in world.processes() if process.host.id in voters]
    if len(processes) < max(len(voters), 3):
        return  # too few are left to do without one more
    for process in processes:
        if process.host.id not in world.gateways:
            world.open_gateway(process.host.id)
    _wait(world, 2)
    # A server that has found a damaged block only now has begun another life.
    processes = [process for process in world.processes() if process.host.id in voters]
    leader = _leader(processes) if len(processes) == len(voters) else None
    if leader is not None and not leader.assembly.is_witness:
        _stall(world, leader, processes)
        _lose(world, leader, processes)


def _stall(world: World, leader: Process, processes: list[Process]) -> None:
    term = leader.assembly.core.term
    followers = [process for process in processes if process is not leader]
    who, stalled = world.random.choice(
        (("the leader", [leader]), ("the followers", followers), ("all servers", processes))
    )
    world.trace.note("stall", who)
    world.trace.count[f"stall of {who}"] += 1
    for process in stalled:
        process.pause(stall=True)
    _wait(world, STALL)
    for process in stalled:
        world.scheduler.after(world.random.randint(0, _timeout_us(world)), process.resume)
    _wait(world, 2)
    if _leader(processes) is not leader or leader.assembly.core.term != term:
        cores = [process.assembly.core for process in processes]
        raise SimulationFailure("liveness", "Needless election", f"{who} stalled: {cores}")


def _lose(world: World, leader: Process, processes: list[Process]) -> None:
    others = [process for process in processes if process is not leader]
    how = world.random.choice(("stopped", "cut off", "dead", "stalled for good"))
    world.trace.note("stall", how)
    world.trace.count[f"leader {how}"] += 1
    leader.post(ReadRequest(TOKEN))  # so it has a lease, if the run has leases
    _wait(world, 0.1)
    leader.pause(stall=how != "stopped")
    _wait(world, 1)
    if how == "cut off":
        links = [(leader.host.id, other.host.id) for other in others]
        world.network.cut([*links, *(link[::-1] for link in links)])
    elif how == "dead":
        leader.host.down = True
        leader.host.die("in a stall")
    elif how == "stalled for good":
        _wait(world, world.swarm.stall_us_max / _timeout_us(world) - 1)
    if not _wait(world, ELECTION, lambda: _leader(others) is not None):
        raise SimulationFailure("liveness", "Fail-over", f"the leader is {how}, and not replaced")
    _wait(world, 1)  # the next leader commits
    leader.resume()
    _wait(world, 0.1)
    world.network.cut(())
    leader.host.down = False
    leader.host.start()


def _leader(processes: list[Process]) -> Process | None:
    return next((p for p in processes if p.assembly.core.role is Role.LEADER), None)


def _timeout_us(world: World) -> int:
    return world.swarm.election_timeout_max_ms * 1_000


def _wait(world: World, timeouts: float, stop: Callable[[], bool] | None = None) -> bool:
    return world.scheduler.run(world.scheduler.now_us + int(timeouts * _timeout_us(world)), stop)
