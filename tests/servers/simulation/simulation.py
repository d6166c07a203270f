"""One run: a world drawn from a seed, faults, healing, and what must be true at the end.

    phase 1, safety       clients work while everything fails that the swarm promised to fail
    phase 2, liveness     all is healed; within a bound a leader serves and all servers agree;
                          in some runs, links are then loaded (``load.py``), and servers stall
                          (``stalls.py``) or ail (``ailments.py``), or one host fails in any way
                          (``progress.py``), or clients surge (``surges.py``)
    phase 3, durability   the power goes everywhere; what is on the disks must be all that was
                          acknowledged and nothing that was refused

``run_seed`` is the whole interface: it returns a ``Result`` and never raises for what it finds.
"""

import logging
import traceback
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any

import structlog

from rayft.actors.base import formats, limits
from rayft.actors.database.gateway.cluster import readers as choosing
from rayft.actors.database.readers import following, reader, shared_log
from rayft.actors.database.server import scrubber
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.storage import block_table, merging
from rayft.actors.raft.membership import MemberRole, Membership
from rayft.graph.storage.writes import apply, regrouped
from tests.servers.simulation.ailments import check_ailments
from tests.servers.simulation.checks import Checks
from tests.servers.simulation.clients import Clients
from tests.servers.simulation.gateway import SimulatedGateway
from tests.servers.simulation.host import Host
from tests.servers.simulation.load import check_load
from tests.servers.simulation.loop import SimulatedLoop
from tests.servers.simulation.mixes import MIXES, check_mix
from tests.servers.simulation.nemesis import Nemesis
from tests.servers.simulation.network import Network
from tests.servers.simulation.operator import add_witness
from tests.servers.simulation.process import Process
from tests.servers.simulation.progress import check_progress
from tests.servers.simulation.stalls import check_stalls
from tests.servers.simulation.surges import check_surge
from tests.servers.simulation.swarm import Swarm
from tests.servers.simulation.world import US, Scheduler, SimulationFailure, Trace

__all__ = [
    "Options",
    "Result",
    "World",
    "run_seed",
    "run_with_a_faulty_host",
    "run_with_ailments",
    "run_with_branches",
    "run_with_checkpoints",
    "run_with_clock_steps",
    "run_with_damage",
    "run_with_databases",
    "run_with_distance",
    "run_with_growing_lease",
    "run_with_log_damage",
    "run_with_meetings",
    "run_with_stalls",
    "run_with_surge",
    "run_with_witness",
]

NOTICE_US = 15_000  # from the death of a process to its notice (measured)
INTRODUCTION_US = 5_000
INTRODUCTION_RETRY_US = 100_000
EXTENSION_US = 8_000_000  # for promised faults that wait for their occasion
EXTENSION_ROUND_TRIPS = 300
HEALED_ELECTIONS = 40  # longest election time-outs until all must agree again


@dataclass(frozen=True)
class Options:
    """What the caller may set; everything else is drawn."""

    swarm: Swarm | None = None
    show: Callable[[str], None] | None = None  # every event, as it happens


@dataclass
class Result:
    """What became of a seed. ``failure`` is None if nothing was found."""

    seed: int
    swarm: Swarm
    failure: SimulationFailure | None
    digest: str  # of everything that happened
    events: int
    operations: int
    count: dict[str, int]
    last: list[str] = field(default_factory=list)


class World:
    """Everything that is simulated, and the way to everything else."""

    group = 0

    def __init__(self, seed: int, options: Options) -> None:
        self.random = Random(seed)
        drawn = Swarm.draw(self.random)
        self.swarm = options.swarm or drawn
        self.scheduler = Scheduler()
        self.trace = Trace(self.scheduler, options.show)
        self.loop = SimulatedLoop(self.scheduler)
        self.network = Network(self)
        self.checks = Checks(self)
        # Who votes at the beginning; a witness is added to them.
        self.voters = tuple(range(1, self.swarm.servers + 1 - self.swarm.witness))
        self.hosts = {i: Host(self, i) for i in self.voters}
        self.gateways: dict[int, SimulatedGateway] = {}
        self.nemesis = Nemesis(self)
        self.clients = Clients(self)

    # ----------------------------------------------------------------- members

    def ids(self) -> list[int]:
        """Hosts that have a part in the cluster, or wait for one."""
        return [host.id for host in self.hosts.values() if not host.retired]

    def membership(self) -> Membership:
        """What is committed, as far as any server knows."""
        logs = [process.assembly.core._state.log for process in self.processes()]
        if not logs:
            return Membership.of_voters(self.voters)
        newest = max(logs, key=lambda log: log.commit_index)
        return newest.configuration_at(newest.commit_index).membership

    def member_ids(self) -> list[int]:
        return [entry.server_id for entry in self.membership().members]

    def role_of(self, server: int) -> MemberRole | None:
        entry = self.membership().get(server)
        return None if entry is None else entry.role

    def new_host(self) -> int:
        """A host with an empty disk, on which a server waits to be added."""
        server = max(self.hosts) + 1
        host = self.hosts[server] = Host(self, server, joins=True)
        host.upgrade()  # an older one might not be able to read the log any more
        host.start()
        return server

    def may_lose(self, server: int) -> bool:
        """Whether enough voters are left without that one, now and while it is replaced."""
        voters = self.membership().voters
        sound = [i for i in voters if i != server and not self.hosts[i].gone]
        return len(sound) >= len(voters) // 2 + 1

    def retire(self, server: int, why: str = "an operator stopped it") -> None:
        self.hosts[server].retire(why)

    # ----------------------------------------------------------------- introductions

    def processes(self) -> list[Process]:
        return [host.process for host in self.hosts.values() if host.process is not None]

    def introduce(self, process: Process) -> None:
        """A new life meets everybody, and everybody meets it."""
        for other in self.processes():
            if other is not process:
                self._meet(other, process)
                self._meet(process, other)
        for gateway in self.gateways.values():
            self._meet_gateway(process, gateway)

    def open_gateway(self, home: int) -> None:
        gateway = self.gateways[home] = SimulatedGateway(self, home)
        for process in self.processes():
            self._meet_gateway(process, gateway)

    def close_gateway(self, home: int) -> None:
        gateway = self.gateways.pop(home)
        gateway.kill()
        for process in self.processes():
            self.scheduler.after(NOTICE_US, lambda p=process: p.gateway_down(gateway.key))
        delay_us = self.random.randint(1_000, self.swarm.restart_us)
        self.scheduler.after(delay_us, lambda: self.open_gateway(home))

    def _meet(self, process: Process, newcomer: Process) -> None:
        def meet() -> None:
            if not process.alive or not newcomer.alive:
                return
            if (newcomer.host.id, process.host.id) in self.network.blocked:
                self.scheduler.after(INTRODUCTION_RETRY_US, meet)
            else:
                process.meet(newcomer)

        self.scheduler.after(self.random.randint(0, INTRODUCTION_US), meet)

    def _meet_gateway(self, process: Process, gateway: SimulatedGateway) -> None:
        def meet() -> None:
            if not process.alive or not gateway.alive:
                return
            pair = (process.host.id, gateway.home)
            if pair in self.network.blocked or pair[::-1] in self.network.blocked:
                self.scheduler.after(INTRODUCTION_RETRY_US, meet)
            else:
                gateway.meet(process)
                process.meet_gateway(gateway)

        self.scheduler.after(self.random.randint(0, INTRODUCTION_US), meet)

    def connections_broke(self) -> None:
        """Gateways lose sight of servers behind cut links, and find them when they can."""
        for gateway in self.gateways.values():
            for process in self.processes():
                pair = (process.host.id, gateway.home)
                if pair in self.network.blocked or pair[::-1] in self.network.blocked:
                    self.break_connection(gateway, process)

    def break_connection(self, gateway: SimulatedGateway, process: Process) -> None:
        self.trace.count["connections broken"] += 1
        gateway.lost(process)
        self._meet_gateway(process, gateway)

    def noticed(self, process: Process) -> None:
        """A process has died: some notice it at once, others by its silence."""
        for other in self.processes():
            if self.random.random() < self.swarm.notices:
                self.trace.count["notices"] += 1
                self.scheduler.after(NOTICE_US, lambda o=other: o.lost(process))
        for gateway in self.gateways.values():
            if self.random.random() < max(0.5, self.swarm.notices):
                self.scheduler.after(NOTICE_US, lambda g=gateway: g.lost(process))

    # ----------------------------------------------------------------- phases

    def run(self) -> None:
        for host in self.hosts.values():
            self.scheduler.after(self.random.randint(0, 20_000), host.start)
        for home in self.voters[: self.swarm.gateways]:
            self.open_gateway(home)
        if self.swarm.witness:
            self._add_witness()
        self.clients.start()
        self.nemesis.start()
        self._phase_safety()
        self._phase_liveness()
        if self.swarm.link_bytes_per_second:
            check_load(self)
            self._converge("after the load")
        if self.swarm.stalls:
            check_stalls(self)
        if self.swarm.ailments:
            check_ailments(self)
        if self.swarm.surge:
            (check_mix if self.swarm.surge in MIXES else check_surge)(self)
            self._converge("after the surge")
        if self.swarm.progress:
            check_progress(self)
            self._converge("after the faulty host was repaired")
        self._phase_durability()

    def _add_witness(self) -> None:
        self.loop.create_task(add_witness(self))
        if not self._until(EXTENSION_US, lambda: len(self.membership().voters) == 3):
            raise SimulationFailure("liveness", "Witness", "it has not been added")

    def _phase_safety(self) -> None:
        end_us = self.scheduler.now_us + self.swarm.duration_us
        self._until(end_us)
        if self.nemesis.pending():
            self.nemesis.only_what_is_missing()
            extension_us = EXTENSION_US + EXTENSION_ROUND_TRIPS * self.swarm.round_trip_us
            self._until(end_us + extension_us, lambda: not self.nemesis.pending())
        self.nemesis.check_coverage()

    def _phase_liveness(self) -> None:
        self.trace.note("phase", "healing")
        self.nemesis.heal()
        self.clients.finish()
        self._converge("after healing")
        for process in self.processes():
            process.run(partial(self.checks.integrity, process))

    def _phase_durability(self) -> None:
        self.trace.note("phase", "durability")
        for host in self.hosts.values():
            host.upgrade()
            host.lose_power("durability scan")
        self._converge("after the power came back")
        self._expect_newest_format()
        self.clients.scan()
        self._converge("after the scan")

    def _converge(self, when: str) -> None:
        bound_us = HEALED_ELECTIONS * self.swarm.election_timeout_max_ms * 1_000
        bound_us += 4 * self.swarm.request_timeout_ms * 1_000 + 2 * self.swarm.restart_us
        self.clients.probe()
        if not self._until(self.scheduler.now_us + bound_us, self._agreed):
            raise SimulationFailure("liveness", "Convergence", f"{when}: {self._disagreement()}")
        for process in self.processes():
            process.run(partial(self.checks.compare, process))  # it may come upon damage

    def _expect_newest_format(self) -> None:
        """All servers are upgraded, so the log's format must be raised."""
        members = [self.hosts[server] for server in self.member_ids()]
        if any(host.gone for host in members):
            return  # nobody knows what that one would read

        def found() -> dict[int, int]:
            # Whoever does not belong to the cluster, or not yet, is sent no log.
            running = [host.process for host in members if host.process is not None]
            return {p.host.id: p.assembly.replica.format for p in running}

        def raised() -> bool:
            return set(found().values()) == {formats.NEWEST}

        bound_us = HEALED_ELECTIONS * self.swarm.election_timeout_max_ms * 1_000
        if not raised() and not self._until(self.scheduler.now_us + bound_us, raised):
            raise SimulationFailure("liveness", "Format", f"the log stays in an old one: {found()}")

    def _agreed(self) -> bool:
        if not self.clients.quiet():
            return False
        living = [host for host in self.hosts.values() if not host.gone]
        if any(host.process is None for host in living):
            return False
        members = self.member_ids()
        indexes = {
            host.process.assembly.replica.applied_index
            for host in living
            if host.process is not None and host.id in members
        }
        return indexes == {self.checks.committed_index}

    def _disagreement(self) -> str:
        servers = [
            f"{h.id}: {'refused' if h.refused else 'down'}"
            if h.process is None
            else f"{h.id}: {h.process.assembly.core!r} applied "
            f"{h.process.assembly.replica.applied_index} {h.process.assembly.server.refused_peers}"
            for h in self.hosts.values()
        ]
        return f"{'; '.join(servers)}; waiting: {self.clients.waiting_for()}"

    def _until(self, until_us: int, stop: Callable[[], bool] | None = None) -> bool:
        return self.scheduler.run(until_us, stop)


@contextmanager
def _tuned(swarm: Swarm) -> Any:
    """Constants of the product that are small in a simulation, so that their limits are met."""
    part_bytes = 24 if swarm.fragment_bytes > 1_000 else 140
    if swarm.link_bytes_per_second or swarm.progress:
        part_bytes = 32_000 if swarm.progress else 4_000
    tuned = [
        (log_commands, "FRAGMENT_BYTES", swarm.fragment_bytes),
        (limits, "STAGED_PART_BYTES", part_bytes),
        (limits, "STAGED_PART_BYTES_MIN", 1_000),
        (limits, "LONG_WRITE_BYTES_MIN", 8_000 if swarm.duration_us % 4 < 2 else 2**20),
        (limits, "OPEN_DATABASES_MIN", 0),
        (limits, "DATABASE_IDLE_SECONDS", 0.02),
        (limits, "SNAPSHOT_LEASE_SECONDS", 0.3),
        (block_table, "REPEATED_ROWS_MIN", 100),
        (apply, "CHANGES_MIN", 2),
        (regrouped, "_ROWS_MIN", 2),
        (shared_log, "ENTRY_BYTES_MAX", 300),
        (following, "WAIT_SECONDS_MAX", 0.1),
        (reader, "HELD_SECONDS", 0.005),
        (choosing, "AVOID_SECONDS", 0.02),
        (merging, "SMALL_FILES_MAX", 3),
        (merging, "LIVE_FRACTION_MIN", 0.1),  # or the few cold blocks would move each time
        (scrubber, "FIRST_SECONDS", 0.6),
        (limits, "STALL_SECONDS_MAX", swarm.stall_us_max / US),
    ]
    before = [getattr(module, name) for module, name, _ in tuned]
    for module, name, value in tuned:
        setattr(module, name, value)
    try:
        yield
    finally:
        for (module, name, _), value in zip(tuned, before, strict=True):
            setattr(module, name, value)


def _be_silent() -> None:
    """The product's log has no reader here; what matters is in the trace."""
    silent = structlog.make_filtering_bound_logger(logging.CRITICAL)
    structlog.configure(processors=[_drop], wrapper_class=silent, cache_logger_on_first_use=True)


def _drop(*_: Any) -> Any:
    raise structlog.DropEvent


def run_seed(seed: int, options: Options | None = None) -> Result:
    """Run one seed to its end, or to its first finding."""
    _be_silent()
    world = World(seed, options or Options())
    failure: SimulationFailure | None = None
    with _tuned(world.swarm):
        try:
            world.run()
        except SimulationFailure as found:
            failure = found
        except Exception as error:
            text = "".join(traceback.format_exception(error)[-4:])
            failure = SimulationFailure("crash", "simulation", f"{error!r}\n{text}")
    world.loop.close()
    trace = world.trace
    trace.note("end", str(failure) if failure else "passed")
    return Result(
        seed,
        world.swarm,
        failure,
        trace.digest(),
        world.scheduler.events_run,
        world.clients.operations(),
        dict(sorted(trace.count.items())),
        trace.last() if failure else [],
    )


def run_with_a_faulty_host(seed: int) -> Result:
    """Run a seed in which one host, its disk or its links fail for good."""
    return run_seed(seed, Options(swarm=Swarm.with_a_faulty_host(seed)))


def run_with_ailments(seed: int) -> Result:
    """Run a seed with slow and hung disks and slow hosts."""
    return run_seed(seed, Options(swarm=Swarm.with_ailments(seed)))


def run_with_witness(seed: int) -> Result:
    """Run a seed on two servers and a witness."""
    return run_seed(seed, Options(swarm=Swarm.with_witness(seed)))


def run_with_databases(seed: int) -> Result:
    """Run a seed with databases that are created, replaced and dropped."""
    return run_seed(seed, Options(swarm=Swarm.with_databases(seed)))


def run_with_distance(seed: int) -> Result:
    """Run a seed on long and thin links."""
    return run_seed(seed, Options(swarm=Swarm.with_distance(seed)))


def run_with_growing_lease(seed: int) -> Result:
    """Run a seed with a read lease that follows the round trip."""
    return run_seed(seed, Options(swarm=Swarm.with_growing_lease(seed)))


def run_with_surge(seed: int) -> Result:
    """Run a seed in which clients ask for more than the leader can do."""
    return run_seed(seed, Options(swarm=Swarm.with_surge(seed)))


def run_with_meetings(seed: int) -> Result:
    """Run a seed with transactions that wait, move to newer states, and deadlock."""
    return run_seed(seed, Options(swarm=Swarm.with_meetings(seed)))


def run_with_clock_steps(seed: int) -> Result:
    """A run in which wall clocks are stepped."""
    return run_seed(seed, Options(swarm=Swarm.with_clock_steps(seed)))


def run_with_branches(seed: int) -> Result:
    """Run a seed with several databases, and with branches that are merged and dropped."""
    return run_seed(seed, Options(swarm=Swarm.with_branches(seed)))


def run_with_checkpoints(seed: int) -> Result:
    """Run a seed with servers that take many checkpoints."""
    return run_seed(seed, Options(swarm=Swarm.with_checkpoints(seed)))


def run_with_readers(seed: int) -> Result:
    """Run a seed with readers, which gateways ask directly."""
    return run_seed(seed, Options(swarm=Swarm.with_readers(seed)))


def run_with_log_damage(seed: int) -> Result:
    """Run a seed in which bits of the servers' logs are flipped, one after the other."""
    return run_seed(seed, Options(swarm=Swarm.with_log_damage(seed)))


def run_with_damage(seed: int) -> Result:
    """Run a seed in which bits of a server's files are flipped."""
    return run_seed(seed, Options(swarm=Swarm.with_damage(seed)))


def run_with_stalls(seed: int) -> Result:
    """Run a seed with servers that stall."""
    return run_seed(seed, Options(swarm=Swarm.with_stalls(seed)))
