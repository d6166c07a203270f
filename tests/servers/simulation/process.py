"""One life of a server: the real parts, with workers, timer and links made of virtual time.

``Process`` puts ``Assembly`` together as ``ServerProcess`` does. Each turn of its loop is an event,
and chance says which steps count as long: those run later, and the loop goes on meanwhile. An
event that comes after the process died is dropped; one that comes while it is paused waits.
``fail`` ends the process, as the real one does, and unwinds the stack.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from math import ceil, inf
from random import Random
from typing import TYPE_CHECKING, Any

from neo4j.time import DateTime

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.confinement import LOG
from rayft.actors.base.errors import DiskFailure, Diverged, Restart, RolledBack
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.rpc.codec import encode_replies
from rayft.actors.database.rpc.peer_messages import FreshnessAsked, SendAuxiliary
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import KeepCatalog, RaftInfo, Request
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatRecord
from rayft.actors.database.rpc.traffic import Traffic
from rayft.actors.database.server.administration_server import GatewayMet, PeerMet
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.database.server.environment import ServerEnvironment
from rayft.actors.database.server.mailbox import Finish, Lane, Mailbox
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.state_machine.events import ReadRequest
from rayft.actors.raft.messages import PeerDown
from rayft.bolt.packer import Packer
from rayft.graph.cypher.codegen import policy
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.runtime.procedure import Procedure, Procedures
from rayft.graph.engine import Engine
from tests.servers.simulation.counted_work import CountedWork
from tests.servers.simulation.disk import PowerCut, Trap
from tests.servers.simulation.readers import SimulatedLauncher
from tests.servers.simulation.wall_clocks import time_of_day
from tests.servers.simulation.world import US, SimulationFailure
from tests.support.confinement import check_confinement, run_in

if TYPE_CHECKING:
    from tests.servers.simulation.gateway import SimulatedGateway
    from tests.servers.simulation.host import Host

__all__ = ["Ended", "Process"]

# What a server does with a statement must not depend on earlier runs, so each engine keeps to one
# way: generated functions for servers with odd ids, and operators for the others.
ENGINES = Engine(), Engine()
ENGINES[0].code_generation, ENGINES[1].code_generation = policy.NEVER, policy.ALWAYS


def _engine(server: int, procedures: Procedures, functions: Functions, load: Procedure) -> Engine:
    return Engine(procedures, functions, load) if procedures or functions else ENGINES[server % 2]


SWEEP_US = 250_000
CHECKPOINT_CUTS = 0.15
LONG_STEPS = 0.5
NEVER = 1 << 62
# 2030-01-01, in seconds since 1970.


class Ended(BaseException):
    """The process has ended; nothing of it runs any further."""


class _Mailbox(Mailbox):
    """The real one, which also tells the checks of reads."""

    def __init__(self, process: Process) -> None:
        super().__init__(process.wake_loop, process.host.clock.seconds)
        self._process = process

    def post(self, event: Any, *, wakes: bool = True) -> None:
        if isinstance(event, ReadRequest):
            self._process.world.checks.read_asked(self._process, event.token)
        elif isinstance(event, SendAuxiliary) and isinstance(event.message, FreshnessAsked):
            self._process.world.checks.read_asked(self._process, ~event.message.question)
        super().post(event, wakes=wakes)


class _Links:
    """``environment.ServerLinks``: to the lives of others that this process has met."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self.peers: dict[int, Process] = {}
        self.gateways: dict[int, SimulatedGateway] = {}

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None:
        other = self.peers.get(peer)
        if other is not None:
            self._process.world.network.send(self._process, other, data, traffic)

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        known = self.gateways.get(gateway)
        if known is not None:
            data = encode_replies(replies)
            network = self._process.world.network
            random = self._process.random
            # As when a channel opens or breaks: one overtakes another, or comes twice.
            for _ in range(1 + (not network.calm and random.random() < 0.1)):
                way = random.choice((0, 1))
                deliver = partial(known.deliver, data)
                network.carry(self._process.host.id, known.home, deliver, way, len(data))

    def connected(self) -> tuple[tuple[int, int], ...]:
        return tuple((i, other.incarnation) for i, other in self.peers.items())

    def tell_readers(self, term: int, readers: tuple[int, ...]) -> None:
        self._tell(lambda gateway: gateway.announce_readers(term, readers))

    def tell_health(self, health: GroupHealth) -> None:
        self._tell(lambda gateway: gateway.soon(gateway.router.view.on_health, health))

    def announce(self, server_id: int, incarnation: int, term: int, leader: int, role: int) -> None:
        self._tell(lambda gateway: gateway.announce(server_id, term, leader, role))

    def _tell(self, news: Callable[[SimulatedGateway], None]) -> None:
        network, home = self._process.world.network, self._process.host.id
        for known in list(self.gateways.values()):
            network.carry(home, known.home, lambda known=known: news(known))


def address_of(server_id: int) -> str:
    return f"10.0.0.{server_id}:7001"


class Process:
    """One incarnation of a simulated server. The constructor raises as ``Assembly`` does."""

    def __init__(self, host: Host) -> None:
        check_confinement()
        self.host = host
        self.world = host.world
        self.random: Random = self.world.random
        self.alive = True
        self.paused = False
        self.stopped = False  # it is paused by a signal, and not by a stall
        self._beat = HeartbeatRecord(0, 0, 0, 0)
        self.parked: list[Callable[[], None]] = []
        self.links = _Links(self)
        self.launcher = SimulatedLauncher(self)
        self.mailbox = _Mailbox(self)
        self._loop_awake = False
        self._paced_ms = 0
        self._timer_round = 0
        self._armed_us = NEVER
        self.work = CountedWork(self) if self.world.swarm.surge else None
        directory = host.open_directory()
        self.incarnation = directory.identity.incarnation
        self.assembly = Assembly(
            self._settings(),
            directory,
            self.links,
            self.mailbox,
            self._surroundings(),
            self._inform,
        )
        self._draw_long_writes()
        if self.work is not None:
            self.work.count()
        self.world.checks.opened(self)
        host.clock.on_change = lambda: self._arm(anew=True)
        self.wake_loop()
        self.after(self._sweep_us(), self._sweep)
        if self.world.swarm.checkpoint_us and not self.assembly.is_witness:
            self._checkpoint_later()

    def _checkpoint_later(self) -> None:
        def checkpoint() -> None:
            self.assembly.machine_thread.save_now(self.assembly.replica.applied_index)
            self._checkpoint_later()

        self.after(self.random.randint(1, 2 * self.world.swarm.checkpoint_us), checkpoint)

    def _draw_long_writes(self) -> None:
        """No time passes within a statement, so chance says which writes are long."""

        def is_long(_: object) -> bool:
            drawn = self.random.random() < self.world.swarm.long_writes
            self.world.trace.count["long writes"] += drawn
            return drawn

        if self.world.swarm.long_writes:
            long_writes = self.assembly.machine.writer.long_writes
            long_writes.expects_long = is_long  # type: ignore[method-assign,assignment]
            long_writes.is_long_commit = lambda one: not one.request.serializable and is_long(one)  # type: ignore[method-assign,assignment]

    def _settings(self) -> ServerSettings:
        swarm, host = self.world.swarm, self.host
        return ServerSettings(
            server_id=host.id,
            voters=() if host.joins else self.world.voters,
            directory=f"server {host.id}",
            supervisor_pid=0,
            election_timeout_min_ms=swarm.election_timeout_min_ms,
            election_timeout_max_ms=swarm.election_timeout_max_ms,
            heartbeat_interval_ms=swarm.heartbeat_interval_ms,
            replication_timeout_ms=swarm.replication_timeout_ms,
            log_size_snapshot_threshold=swarm.snapshot_threshold,
            address=address_of(host.id),
            digest_entries=swarm.digest_entries,
            digest_seconds=0.05,
            newest_format=host.newest_format,
            read_lease_ms=swarm.read_lease_ms,
            read_lease_max_ms=swarm.read_lease_max_ms,
            queries=QuerySettings(readers=swarm.readers),
            group=self.world.group,
        )

    def _surroundings(self) -> ServerEnvironment:
        swarm, random = self.world.swarm, self.random
        read_us = swarm.think_us if swarm.long_writes else swarm.task_us  # others write meanwhile
        surroundings = ServerEnvironment(
            run_reads=lambda task: self.after(
                random.randint(0, read_us), partial(run_in, "a query thread", task)
            ),
            thread_time=lambda: 0.0,
            fail=self.fail,
            clock=self.host.clock.seconds,
            now=self._time_of_day,
            time_of_day=partial(time_of_day, self.host),
            rng=Random(random.getrandbits(64)),
            randomness=random,
            new_cluster_id=lambda: f"{random.getrandbits(128):032x}",
            tell_readers=self.links.tell_readers,
            tell_health=self.links.tell_health,
            thresholds=swarm.thresholds,
            probes_disk=True,
            removed=self._removed,
            dismiss=self._dismiss,
            write_heartbeat=self._write_heartbeat,
            spawn=lambda name, task: self.after(
                random.randint(0, 20 * swarm.disk_us), partial(self._run_spawned, name, task)
            ),
            new_engine=partial(_engine, self.host.id),
            reader_launcher=self.launcher,
            core={
                "append_entries_max": swarm.append_entries_max,
                "append_bytes_max": swarm.append_bytes_max,
                "inflight_bytes_max": max(65_536, swarm.append_bytes_max),
                "append_window_bytes_min": max(16_384, swarm.append_bytes_max),
                "snapshot_chunk_bytes": swarm.snapshot_chunk_bytes,
                "snapshot_retry_ms": 2 * swarm.election_timeout_min_ms,
            },
        )
        if self.work is None:
            return surroundings
        # Short statements need generated code, which the second engine has.
        return replace(surroundings, new_engine=partial(_engine, 1), **self.work.surroundings())

    def _run_spawned(self, name: str, task: Callable[[], None]) -> None:
        """Run what has a thread of its own. Now and then the power goes amid a checkpoint."""
        disk, world = self.host.disk, self.world
        aims = name == "snapshot" and world.swarm.checkpoint_us and not world.network.calm
        if not aims or disk.trap is not None or self.random.random() > CHECKPOINT_CUTS:
            run_in(name, task)
            return
        steps = "create", "sync", "rename", "remove"
        disk.trap = Trap("power", steps, self.random.randint(1, 8))
        try:
            run_in(name, task)
        finally:
            disk.trap = None

    def _time_of_day(self) -> DateTime:
        moment = datetime.fromtimestamp(time_of_day(self.host), UTC)
        return DateTime.from_native(moment.replace(tzinfo=None))

    # ----------------------------------------------------------------- running

    def after(self, delay_us: int, action: Callable[[], None]) -> None:
        """Do that here, unless the process has died by then."""
        self.world.scheduler.after(delay_us * self.host.slowness, lambda: self.run(action))

    def run(self, action: Callable[[], None]) -> None:
        """Do that now, or when the process goes on, or never if it is dead."""
        if not self.alive:
            return
        if self.paused:
            self.parked.append(action)
            return
        try:
            action()
        except Ended:
            pass
        except SimulationFailure:
            raise
        except BaseException as error:
            try:
                self.fail(error)
            except Ended:
                pass

    def fail(self, error: BaseException) -> None:
        """``ServerActor._fail``: the process ends. What no fault explains is a finding."""
        if isinstance(error, Ended | SimulationFailure):
            raise error
        if isinstance(error, PowerCut):
            self.host.lose_power("at " + str(error))
        elif isinstance(error, DiskFailure) or (isinstance(error, OSError) and error.errno == 5):
            self.host.die("disk failure")
        elif isinstance(error, RolledBack) and self.host.is_rolled_back:
            self.host.refused = str(error)
            self.host.die("rolled back")
        elif isinstance(error, Restart):
            self.world.trace.count["restarts asked for"] += 1
            self.host.die(f"restart: {error}")
        elif isinstance(error, Diverged) and self.host.damage:
            self.world.trace.count["damage found while running"] += 1
            self.host.die(f"damage: {error}")
        elif isinstance(error, AssertionError):
            raise SimulationFailure("correctness", "assertion", repr(error)) from error
        else:
            raise SimulationFailure("crash", "server", repr(error)) from error
        raise Ended

    def _write_heartbeat(self, *beat: int) -> None:
        self._beat = HeartbeatRecord(*beat)

    def read(self) -> HeartbeatRecord:
        """``HeartbeatReader.read``."""
        return self._beat

    def is_running(self) -> bool:
        """``HeartbeatReader.is_running``."""
        return self.alive and not self.stopped

    def pause(self, *, stall: bool) -> None:
        """Run nothing until ``resume``. In a stall the process still counts as running."""
        if not self.paused:
            self.assembly.health.host.sleeps_until(self.assembly.now_ms)
        self.paused, self.stopped = True, not stall

    def resume(self) -> None:
        if self.paused:
            self._note_wake_up(was_working=not self.stopped)
        self.paused = self.stopped = False
        parked, self.parked = self.parked, []
        for action in parked:
            self.after(self.random.randint(0, 200), action)

    def _note_wake_up(self, *, was_working: bool) -> None:
        """Measure the wake-up latency once. It is the length of a pause, and else zero."""
        self._paced_ms = self.assembly.now_ms
        self.assembly.health.host.woke(self._paced_ms, was_working=was_working)

    def wake_loop(self) -> None:
        if not self._loop_awake:
            self._loop_awake = True
            self.after(self.random.randint(0, self.world.swarm.task_us), self._loop)

    def _loop(self) -> None:
        """``ServerLoop._loop``, once."""
        self._loop_awake, mailbox = False, self.mailbox
        mailbox.record_awake()
        if self.assembly.now_ms - self._paced_ms >= self.world.swarm.heartbeat_interval_ms:
            self._note_wake_up(was_working=False)
        if mailbox.tick_at <= mailbox.clock():
            mailbox.tick_at = inf
            mailbox.tick()
        self.assembly.turn(self._run_step)
        if mailbox.fall_asleep():
            self._arm()
        else:
            self.wake_loop()

    def _run_step(self, lane: Lane, finish: Finish) -> bool:
        random = self.random
        is_log = lane is self.mailbox.log
        if self.work is not None and not is_log:
            return self.work.run_step(lane, finish)
        # One statement, or all.
        self.assembly.executor.scheduler.phase_seconds = random.choice((0, 1))
        self.assembly.executor.scheduler.phase_requests_min = 1
        step = partial(
            self._write if is_log else Lane.run, lane, finish, random.choice((1, 4, 256))
        )
        if is_log or random.random() < LONG_STEPS:
            self.after(random.randint(0, self.world.swarm.task_us), step)
        else:
            step()
        return True

    def _write(self, lane: Lane, sync: Finish, count: int) -> None:
        """Run a step of the log, in which time passes between the writes and their sync."""
        for _ in range(min(count, len(lane._tasks))):
            run_in(LOG, lane._tasks.popleft())
        # A disk does not wait longer because its host is slow.
        end = partial(self.run, partial(lane.run, sync, 0))
        self.world.scheduler.after(self.host.sync_delay_us(), end)

    def _arm(self, anew: bool = False) -> None:
        """The loop wakes when the host's clock shows the end of its sleep: late, or never."""
        until = self.mailbox.sleeps_until
        when_us = self.host.clock.when(ceil(until * US) + 1) if abs(until) < inf else None
        if when_us is None or not self.alive:
            self._armed_us = NEVER
        elif when_us < self._armed_us or anew:
            self._armed_us = when_us
            self._timer_round += 1
            this_round = self._timer_round
            self.world.scheduler.at(when_us, lambda: self._expired(this_round))

    def _expired(self, this_round: int) -> None:
        if this_round != self._timer_round:
            return
        self._armed_us = NEVER
        self.run(self.wake_loop)

    def _sweep_us(self) -> int:
        """Readers take some sweeps to start, and must be there for the first faults."""
        return SWEEP_US // 5 if self.world.swarm.readers else SWEEP_US

    def _sweep(self) -> None:
        run_in("housekeeping", self.assembly.sweep)
        self.after(self._sweep_us(), self._sweep)

    # ----------------------------------------------------------------- mailbox

    def deliver(self, data: bytes) -> None:
        self.run(lambda: self.mailbox.deliver(data))

    def submit(self, gateway: int, data: bytes, stream: int = 0, number: int = 0) -> None:
        self.run(lambda: self.mailbox.submit(gateway, data, stream, number))

    def post(self, event: Any) -> None:
        self.run(lambda: self.mailbox.post(event))

    def meet(self, other: Process) -> None:
        """A new life of another server."""
        self.run(lambda: self._meet(other))

    def _meet(self, other: Process) -> None:
        """As ``ServerActor._meet_server``."""
        assembly, identity = self.assembly, other.assembly.directory.identity
        server_id, life, directory = other.host.id, other.incarnation, identity.directory
        if assembly.server.was_removed(server_id):
            self.world.trace.note("removed", server_id, "says", self.host.id)
            return
        peer_format = other.assembly.settings.newest_format
        if assembly.sender.is_outdated(peer_format):
            raise SimulationFailure("correctness", "Format", f"server {server_id} is outdated")
        starts = other.assembly.rollbacks.incarnations
        if evidence := assembly.check_incarnation(server_id, directory, life, starts):
            self.world.network.carry(self.host.id, server_id, partial(other.deliver, evidence))
            return
        objection = assembly.sender.objection(server_id, life, directory, identity.cluster_id)
        known = self.links.peers.get(server_id)
        if objection:
            self.world.trace.note("objection", self.host.id, server_id, objection[:40])
        elif known is None or known.incarnation < life:
            self.links.peers[server_id] = other
            peers = tuple(other.assembly.sender.known_directories.items())
            place = ServerLocation(address_of(server_id), directory)
            witness = other.assembly.is_witness
            self.mailbox.post(PeerMet(server_id, life, place, peers, peer_format, witness=witness))

    def lost(self, other: Process) -> None:
        """Handle the end of another server's incarnation, as ``Transport`` does."""
        if self.links.peers.get(other.host.id) is other:
            del self.links.peers[other.host.id]
            self.post(PeerDown(other.host.id))

    def _removed(self) -> None:
        """``ServerProcess._on_own_removal``: this server has applied its own removal."""
        self.after(0, self.end_for_good)

    def _dismiss(self, peer: int) -> None:
        """Tell a server that it was removed."""
        other = self.links.peers.get(peer)
        if other is not None:
            self.world.network.carry(self.host.id, peer, lambda: other.run(other.end_for_good))

    def end_for_good(self) -> None:
        """``ServerActor._end``: the server was removed, and must not take part any more."""
        self.assembly.directory.mark_removed()
        self.world.trace.count["removed servers"] += 1
        self.host.retire("removed")

    def meet_gateway(self, gateway: SimulatedGateway) -> None:
        self.links.gateways[gateway.key] = gateway

        def tell() -> None:
            address = f"gateway {gateway.home}"
            self.mailbox.post(GatewayMet(gateway.home, address, key=gateway.key))
            self.assembly.announcer.announce_again()
            self.mailbox.tick()

        self.run(tell)

    def gateway_down(self, key: int) -> None:
        self.links.gateways.pop(key, None)
        self.run(lambda: self.assembly.forget_gateway(key))

    def _inform(self, request: Request) -> Reply:
        assert isinstance(request, RaftInfo | KeepCatalog)
        return Reply(request.id, Status.DONE, body=Packer().pack(None))
