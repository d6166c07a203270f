"""Assembles one server from its parts, with all effects passed in.

``Assembly`` opens a data directory and builds everything between the disk and the network: log,
snapshots, core, state machine, queries, and the loop that connects them. It does not use Ray,
starts no thread of its own and reads no clock: time, randomness, threads and network links are
handed in as ``ServerEnvironment`` and ``ServerLinks``. ``ServerActor`` hands in the real ones; the
simulator hands in its own and so runs the very same code.
"""

from __future__ import annotations

import random
import threading
import uuid
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NoReturn, Protocol

from rayft.actors.base import limits
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.errors import DAMAGED, DirectoryRefused, Diverged, Restart
from rayft.actors.base.formats import SIGHTINGS
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds
from rayft.actors.database.parts.assembly import server_exchange
from rayft.actors.database.parts.exchange import Exchange
from rayft.actors.database.parts.relay import Relay
from rayft.actors.database.parts.threads import NO_THREADS, PartThreads
from rayft.actors.database.readers.fleet import Fleet
from rayft.actors.database.readers.link import ReaderLauncher
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.peer_messages import (
    Connected,
    ImageWanted,
    SendNote,
    Sighting,
    Sightings,
    encode_note,
)
from rayft.actors.database.rpc.repair_messages import DamageReport
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import EraseDeletedData, Request
from rayft.actors.database.rpc.traffic import RAY_FETCH_ROUND_TRIPS, Traffic
from rayft.actors.database.server.administration_server import (
    Administrator,
    GatewayGone,
    PeerRefused,
)
from rayft.actors.database.server.dispatch import Dispatcher
from rayft.actors.database.server.event_loop import RaftServer
from rayft.actors.database.server.health_monitor import HealthMonitor, MonitorPorts, MonitorSettings
from rayft.actors.database.server.index_watch import IndexWatch
from rayft.actors.database.server.mailbox import Finish, Lane, Mailbox, RunStep
from rayft.actors.database.server.reclaimer import Reclaimer, servers_on_host
from rayft.actors.database.server.repair.repairing import Repairer
from rayft.actors.database.server.repair.upkeep import Upkeep
from rayft.actors.database.server.rollbacks import RollbackGuard, Start
from rayft.actors.database.server.scrubber import Scrubber
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.server.stall_detector import StallDetector, WritePulse
from rayft.actors.database.server.threads import LogThread, MachineThread, start_thread
from rayft.actors.database.state_machine.committed_entries import unarchived_log
from rayft.actors.database.state_machine.divergence import DigestWatch, Divergence
from rayft.actors.database.state_machine.failed_entry import note_failed_index, read_failed_index
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.state_machine.without_graph.log_only import LogOnlyReplica
from rayft.actors.database.state_machine.without_graph.quarantine import (
    QuarantinedMachine,
    open_case,
    resume,
)
from rayft.actors.database.state_machine.without_graph.witness import WitnessMachine, WitnessReplica
from rayft.actors.database.storage.damage import DamageError, Keeper
from rayft.actors.database.storage.data_directory import ServerIdentity, rolled_back_text
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.disk_probe import DiskProbe
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.database.storage.wal_reader import Recovered, StoredLog
from rayft.actors.raft.config import CoreConfig, Randomness
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Entry
from rayft.actors.raft.ready import Restored, Role, SnapshotMark
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.graph.engine import Engine
from rayft.graph.values.temporal.values import date_time_of

__all__ = ["Assembly", "OpenDataDirectory", "ServerEnvironment", "ServerLinks"]


class OpenDataDirectory(Protocol):
    """The interface of an open data directory (``data_directory.DataDirectory``)."""

    @property
    def disk(self) -> Disk: ...

    @property
    def identity(self) -> ServerIdentity: ...

    def join(self, cluster_id: str) -> None: ...

    def remember_peer(self, server_id: int, directory: str) -> None: ...

    def set_witness(self, witness: bool) -> None: ...


class ServerLinks(Protocol):
    """Sends to other servers and to gateways without blocking, as ``transport.Transport`` does."""

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None: ...

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None: ...

    def connected(self) -> tuple[tuple[int, int], ...]:
        """The (id, incarnation) of each server to which messages can be sent now."""

    def announce(
        self, server_id: int, incarnation: int, term: int, leader: int, role: int
    ) -> None: ...


@dataclass(frozen=True, kw_only=True)
class ServerEnvironment(Runtime):
    """The effects that a server needs besides disk and network: clocks, threads, callbacks.

    ``fail`` ends the process, so on a real server it does not return. A leader calls
    ``tell_readers`` with the members that may answer reads on their own, and ``tell_unheard`` with
    those that do not respond. ``removed`` is called once this server has applied its own removal,
    and ``dismiss`` notifies another server that it was removed.
    """

    fail: Callable[[BaseException], None]
    randomness: Randomness = field(default_factory=random.Random)  # for election time-outs
    new_cluster_id: Callable[[], str] = lambda: uuid.uuid4().hex
    spawn: Callable[[str, Callable[[], None]], None] = start_thread
    tell_readers: Callable[[int, tuple[int, ...]], None] = lambda term, readers: None
    tell_unheard: Callable[[int, tuple[int, ...]], None] = lambda term, members: None
    tell_health: Callable[[GroupHealth], None] = lambda health: None  # a leader's verdict
    thresholds: Thresholds = THRESHOLDS
    probes_disk: bool = False  # whether an idle disk is given a byte to sync now and then
    written_bytes: Callable[[], int] = int  # to the data directory, since the start
    removed: Callable[[], None] = lambda: None
    dismiss: Callable[[int], None] = lambda peer: None
    pause: Callable[[float], None] = lambda _: None  # throttles snapshots and digests
    # Writes the liveness record; None disables stall detection.
    write_pulse: WritePulse | None = None
    new_engine: NewEngine = Engine
    core: Mapping[str, Any] = field(default_factory=dict)  # further fields of ``CoreConfig``
    reader_launcher: ReaderLauncher | None = None  # None if this server cannot have reader actors
    part_threads: PartThreads = NO_THREADS
    cores: int = 1  # the cores that the servers of this machine share


class Assembly(Keeper):
    """Builds and connects the components of one server. Only the server loop calls ``turn``.

    The assembly is also the state machine's ``Host``, and the ``Keeper`` of its files.

    Raises:
        DirectoryRefused, CorruptionError: the directory cannot be used; nothing was changed.
    """

    may_lack_blocks = True

    def __init__(
        self,
        settings: ServerSettings,
        directory: OpenDataDirectory,
        links: ServerLinks,
        mailbox: Mailbox,
        surroundings: ServerEnvironment,
        inform: Callable[[Request], Reply],
    ) -> None:
        self.settings = settings
        self.server_id = settings.server_id
        self.replication_timeout_s = settings.replication_timeout_ms / 1000
        self.directory = directory
        self.failed_index = read_failed_index(directory.disk)
        self._links = links
        self.mailbox = mailbox
        self.post, self.post_applied = mailbox.post, mailbox.post_applied
        self.submit = mailbox.machine.submit
        self._around = surroundings
        self._leader_logged = -1  # the leader that was logged last
        # The arguments last passed to each announcing function.
        self._told: dict[Callable[..., None], tuple[Any, ...]] = {}
        self._unheard_due = False  # set once per sweep, because finding silent members takes time
        self._reporting = threading.Lock()  # two threads may report damage at once
        self._repairer: Repairer | None = None  # None until the directory has been opened
        self.rollbacks = RollbackGuard(directory.disk, directory.identity)
        self._build(inform, *self._open())
        self._repairer = self.upkeep.repairer
        write_pulse, interval_ms = surroundings.write_pulse, settings.heartbeat_interval_ms
        self._stalls = StallDetector(self.core, interval_ms, write_pulse) if write_pulse else None
        # Writes go first, so that replication and the disk sync overlap with small statements.
        self._steps: Sequence[tuple[Lane, Finish]] = (
            (mailbox.requests, self._dispatch),
            (mailbox.machine, self.machine.turn),
            (mailbox.log, self.log_thread.sync),
            (mailbox.statements, self.executor.scheduler.flush),
        )
        self._next_steps: deque[tuple[Lane, Finish]] = deque()

    @property
    def now_ms(self) -> int:
        return int(self._around.clock() * 1000)

    # ----------------------------------------------------------------- building

    def _open(self) -> tuple[list[Entry], SnapshotMark]:
        """Read the directory, and return the stored entries and the snapshot to start from."""
        disk = self.directory.disk
        self.wal = WriteAheadLog(disk)
        stored = self.wal.read()
        self.is_witness = self.directory.identity.witness
        self.snapshots = SnapshotStore(
            disk,
            clock=self._around.clock,
            has_graphs=not self.is_witness,
            keeper=self,
        )
        self.case = resume(disk, self.snapshots)
        newest = self.settings.newest_format
        self.replica = (WitnessReplica if self.is_witness else Replica)(newest, self)
        try:
            mark, membership = self._load_state()
            recovered = stored.salvage(mark)
            restored = Restored.from_disk(
                recovered.hard_state, mark, recovered.entries, membership, recovered.committed
            )
            restored = replace(restored, floor=recovered.floor)
            self.core = RaftCore(
                self._core_config(), restored, self._around.randomness, self.now_ms
            )
        except ValueError as error:
            raise DirectoryRefused(f"{self.settings.directory}: {error}. " + DAMAGED) from error
        self.log_damage = self._judge_damage(stored, recovered)
        self.wal.resume(stored, recovered)
        self.wal.follow(mark, recovered)
        self.snapshots.remove_older(self.snapshots.newest() or "")
        ends = [(entry.index, entry.term) for entry in recovered.entries[-1:]]
        floor = recovered.floor.index, recovered.floor.term
        self._found_in_log = max([(mark.index, mark.term), floor, *ends])
        if self._other_members() or not self.core.membership.voters:
            is_whole = (self.core.log.last_term, self.core.last_index) >= recovered.floor
            self.rollbacks.record_start(
                self.new_id()[:16], self.core.last_index if is_whole else None
            )
        log.info(
            "opened",
            directory=self.settings.directory,
            incarnation=self.directory.identity.incarnation,
            snapshot=mark.index,
            entries=len(restored.entries),
            committed=self.core.commit_index,
            torn_bytes=recovered.torn_bytes,
        )
        return recovered.entries, mark

    def _judge_damage(self, stored: StoredLog, recovered: Recovered) -> str:
        """Raise if the log's damage is irreparable; else return a warning, or "" if undamaged."""
        if recovered.torn_bytes:
            log.warning("the log ends in a write that did not complete", size=recovered.torn_bytes)
        if not recovered.damage:
            return ""
        is_alone = (stored.membership or self.core.membership).voters == (self.server_id,)
        where = f"{self.settings.directory}: {recovered.damage}"
        if is_alone and recovered.has_lost_entries:
            raise DirectoryRefused(
                f"{where}. Acknowledged writes may be lost there, and no other server has them. "
                "Restore a backup, or continue with the writes before the damage: rayft recover "
                f"{self.settings.directory}"
            )
        if recovered.has_lost_vote and not is_alone:
            raise DirectoryRefused(
                f"{where}, and the record of this server's last Raft vote is lost. {DAMAGED}"
            )
        outcome = "No write is lost"
        if recovered.has_lost_entries:
            outcome = "The lost entries will be replicated again from the other servers"
        log.error("the log was damaged", reason=recovered.damage, outcome=outcome)
        return f"{recovered.damage}. {outcome}; test that disk"

    def _load_state(self) -> tuple[SnapshotMark, Membership | None]:
        """Load the newest snapshot, and return the mark and membership at which the log begins."""
        name = self.snapshots.newest()
        if self.case is None and name is not None:
            try:
                meta, roots = self.snapshots.read(name, graphs=self.replica.loads_graphs)
                self.replica.restore(meta, roots)
                self._correct_pasts()
                return SnapshotMark(meta.index, meta.term), meta.decoded_membership()
            except DamageError as error:  # the damage is in the uploaded blocks of a restore
                refusal = DirectoryRefused(f"{error.message}. {DAMAGED}")
                self._enter_quarantine(self.snapshots.meta(name), refusal)
            except DirectoryRefused as error:
                self._enter_quarantine(self.snapshots.meta(name), error)
        if self.case is None:
            return SnapshotMark(0, 0), None
        self.replica = LogOnlyReplica()
        self.replica.applied_index = self.case.base_index
        self.replica.applied_term = self.case.base_term
        return SnapshotMark(self.case.base_index, self.case.base_term), self.case.membership()

    def _correct_pasts(self) -> None:
        """Correct damaged time-travel histories by parity, and load them again.

        This cannot wait for the ``Repairer``: a single server goes on applying writes to such a
        database, and its history would miss them.
        """
        pasts, blocks, tried = self.replica.pasts, self.snapshots.blocks, set[bytes]()
        while pasts.damaged and (names := blocks.damage.missing.keys() - tried):
            for reason in {blocks.damage.missing[name] for name in names}:
                log.critical("a block is damaged", reason=reason)
            tried |= names
            blocks.correct(names)
            pasts.restore(self.replica.databases.directory, pasts.lost)

    def _enter_quarantine(self, meta: SnapshotMeta, error: DirectoryRefused) -> None:
        """Put this server in quarantine, because the body of its newest snapshot is damaged.

        The snapshot's head and the log are sound, so the server can vote and acknowledge while it
        fetches the state from another one. Raises ``error`` if there is no other voter.
        """
        membership = meta.decoded_membership()
        voters = membership.voters if membership else self.settings.voters
        if not set(voters) - {self.settings.server_id}:
            raise error
        log.critical("the newest snapshot is damaged", reason=str(error))
        disk = self.directory.disk
        damage = f"the snapshot of log index {meta.index} is damaged"
        open_case(disk, Divergence(meta.index, meta.index, damage), self._time())
        self.case = resume(disk, self.snapshots)

    def _new_upkeep(self, thread: MachineThread) -> Upkeep:
        def connected() -> list[int]:
            return [server for server, _ in self._links.connected()]

        return Upkeep(thread, self.snapshots, self._around.spawn, self._other_members, connected)

    def _other_members(self) -> set[int]:
        return {member.server_id for member in self.core.membership.members} - {self.server_id}

    def offer(self, name: bytes, data: Callable[[], bytes]) -> None:
        self.snapshots.blocks.offer(name, data)

    def error_of(self, database: int) -> DamageError:
        return self._repairer.error_of(database) if self._repairer else super().error_of(database)

    def may_have_last_copy(self) -> bool:
        return self._repairer is not None and self._repairer.may_have_last_copy()

    def holds_log(self) -> bool:
        return self._repairer is not None and self._repairer.holds_log()

    def on_missing(self, name: bytes, what: str) -> NoReturn:
        """Start the repair of a damaged block, and fail the read. Any thread may call this."""
        if self._repairer is None:
            super().on_missing(name, what)
        if not self.machine.has_graph:
            self.on_damage(what)
        self._repairer.on_missing(name, what)

    def on_rot(self, what: str) -> None:
        """Restart, because memory may hold data that was read from a block after its corruption."""
        if self._repairer is not None:
            self._around.fail(Restart(f"{what}, and was in use"))

    def on_damage(self, what: str) -> NoReturn:
        """Handle damage that cannot be repaired block by block, by entering quarantine.

        A server without another voter goes on, and fails the work that needs the file.
        """
        if self._repairer is None:
            super().on_damage(what)
        log.critical("a file of the newest snapshot is damaged", reason=what)
        if set(self.core.membership.voters) - {self.server_id}:
            index = self.core.log.snapshot.index
            with self._reporting:
                self.diverged(Divergence(index, index, what))
            self._around.fail(Diverged(what))
        self._repairer.beyond_repair = what
        raise DamageError(
            f"The data directory of server {self.server_id} is damaged: {what}. No other server "
            "has a copy. Restore a backup into a new cluster."
        )

    def _time(self) -> str:
        """The time of day for a file's name: 20191231T235959Z."""
        text = date_time_of(self._around.now()).iso_format()
        return text[:19].replace("-", "").replace(":", "") + "Z"

    def _core_config(self) -> CoreConfig:
        settings = self.settings
        fields: dict[str, Any] = {
            "election_timeout_min_ms": settings.election_timeout_min_ms,
            "election_timeout_max_ms": settings.election_timeout_max_ms,
            "heartbeat_interval_ms": settings.heartbeat_interval_ms,
            "inflight_messages_gathering": limits.APPENDS_IN_FLIGHT_MAX,
            "uncommitted_bytes_max": limits.UNCOMMITTED_BYTES_MAX,
            "commit_delay_ms": limits.COMMIT_DELAY_MS,
            "read_lease_ms": settings.read_lease_ms,
            "read_lease_max_ms": settings.read_lease_max_ms,
            "fetch_round_trips": RAY_FETCH_ROUND_TRIPS if settings.transport == "ray" else 0,
            "hurries_at_start": True,
        }
        fields.update(self._around.core)
        fields["witness"] = self.is_witness
        if self.case is not None:
            fields["campaign"] = False
        return CoreConfig(settings.server_id, settings.voters, **fields)

    def _build(
        self, inform: Callable[[Request], Reply], stored: list[Entry], mark: SnapshotMark
    ) -> None:
        unarchived = unarchived_log(stored, self.replica.archived.index, mark)
        settings, around, mailbox = self.settings, self._around, self.mailbox
        self.parts, self.relay = self._build_parts()
        self.executor = Executor(
            self.parts.within(around),
            self._links.reply,
            mailbox.statements.submit,
            settings.queries,
            around.new_engine,
            after_pending=lambda task: self.submit(partial(self.machine.writer.defer, task)),
            admit=lambda size: self.machine.room.check_growth(size),
            shrink_readers=lambda size: self.fleet.shrink(size),
        )
        self._share_machine()
        watch = DigestWatch(
            settings.server_id,
            run=around.run_reads,
            clock=around.clock,
            entries=settings.digest_entries,
            seconds=settings.digest_seconds,
            new_throttle=lambda: self.machine_thread.new_throttle(),
        )
        self.machine = self._machine_class()(self.replica, self.executor, self, watch)
        reading = self.machine.reading
        reading.found_in_log, reading.found_committed = self._found_in_log, self.core.commit_index
        reading.freshness.next_number = around.randomness.randint(1, 2**31)
        self._begin_without_graph()
        self.machine_thread = MachineThread(
            self.machine,
            self.snapshots,
            mailbox,
            around.fail,
            new_upkeep=self._new_upkeep,
            threshold=settings.log_size_snapshot_threshold,
            snapshot_index=self.replica.applied_index,
            spawn=around.spawn,
            clock=around.clock,
            thread_time=around.thread_time,
            pause=around.pause,
            server_id=settings.server_id,
            covered=[
                (entry.index, len(entry.data)) for entry in stored if entry.index <= mark.index
            ],
        )
        assert isinstance(self.machine_thread.upkeep, Upkeep)
        self.upkeep: Upkeep = self.machine_thread.upkeep
        self.reclaimer = Reclaimer(self.machine_thread, around.clock)
        self._scrubber = Scrubber(self.snapshots.blocks, around.spawn, around.clock, around.fail)
        save = self.reclaimer.want_checkpoint
        self._index_watch = IndexWatch(self.replica.databases, around.spawn, around.clock, save)
        self.health = self._new_monitor()
        install, disk = self.machine_thread.install, self.directory.disk
        probe = DiskProbe(disk) if around.probes_disk else None
        self.log_thread = LogThread(
            self.wal, self.snapshots, mailbox, install, self.health.disk, probe
        )
        has_files = self.machine.has_graph and settings.log_size_snapshot_threshold >= 0
        launcher, reply = around.reader_launcher if has_files else None, self._links.reply
        self.fleet = Fleet(
            self.machine, self.core, self.snapshots, launcher, reply, around.cores, self.relay
        )
        self._build_loop(self.directory.identity, unarchived)
        self.dispatcher = Dispatcher(self.machine, inform, self.fleet)

    def _new_monitor(self) -> HealthMonitor:
        settings, around = self.settings, self._around
        wishes = MonitorSettings(
            preferred=settings.preferred_leaders,
            usual_leader=settings.usual_leader,
            keeps_leader=settings.keeps_leader,
            silent_ms=settings.election_timeout_max_ms,
            thresholds=around.thresholds,
        )
        ports = MonitorPorts(
            clock=around.clock,
            written_bytes=around.written_bytes,
            send=lambda peer, note: self.post(SendNote(peer, note)),
            probe_disk=lambda: self.log_thread.probe(),
            notes=self.machine.reported_problems,
            is_busy=lambda: bool(self.executor.transactions.oldest_write_versions()),
        )
        return HealthMonitor(self.core, wishes, ports)

    def _build_parts(self) -> tuple[Exchange, Relay]:
        has_graph = self.case is None and not self.is_witness
        return server_exchange(
            self._around,
            self._around.part_threads if has_graph else NO_THREADS,
            lambda: self.machine.kept_views,
            self,
            lambda: self.executor.part_context(),
            lambda only_ready: self.fleet.part_takers(only_ready),
            lambda: self._other_members() & {server for server, _ in self._links.connected()},
        )

    def _share_machine(self) -> int:
        """Set the default memory limit, and return how many servers share the machine."""
        servers = servers_on_host(
            self.core.membership,
            self.server_id,
            self.settings.address,
            self.replica.databases.directory.other_servers(),
        )
        self.executor.memory.share_machine(servers)
        return servers

    def _begin_without_graph(self) -> None:
        """Finish setting up the state machine of a witness, or of a server in quarantine."""
        if self.case is not None and isinstance(self.machine, QuarantinedMachine):
            self.machine.quarantine(self.case, self.directory.disk, self.snapshots)
        elif isinstance(self.machine, WitnessMachine):
            self.machine.witness(self.directory.disk, self.snapshots)

    def _machine_class(self) -> type[StateMachine]:
        if self.case is not None:
            return QuarantinedMachine
        return WitnessMachine if self.is_witness else StateMachine

    def _build_loop(self, identity: ServerIdentity, unarchived: RaftLog | None) -> None:
        settings = self.settings
        self.sender = EnvelopeSealer(
            settings.server_id,
            identity.incarnation,
            identity.cluster_id,
            identity.directory,
            peers=identity.peers,
            on_met=self.directory.remember_peer,
            admits=self.rollbacks.admits,
            newest=settings.newest_format,
        )
        self.sender.format_in_force = self.replica.format
        self.administrator = Administrator(
            self.core,
            lambda gateway, reply: self._links.reply(gateway, [reply]),
            place=ServerLocation(settings.address, identity.directory),
            zone=settings.zone,
            incarnation=identity.incarnation,
            silent_ms=settings.election_timeout_max_ms,
            unhealthy=lambda: self.machine.unhealthy(),
            has_users=lambda: len(self.replica.users) > 0,
            send=lambda peer, note: self.post(SendNote(peer, note)),
            health=self.health,
        )
        self.server = RaftServer(
            self.core,
            self.log_thread,
            self.machine_thread,
            self._links,
            self.sender,
            administrator=self.administrator,
            unarchived=unarchived,
            dismiss=self._around.dismiss,
            become=self._become,
            on_parts=self.relay.deliver,
            on_sightings=self.rollbacks.hear,
            on_membership=self._share_machine,
            post=self.fleet.post,
        )

    # ----------------------------------------------------------------- state_machine.host.Host

    def leased_index(self) -> int:
        return self.core.leased_index(self.now_ms)

    def round_trip(self) -> QuorumRoundTrip:
        return self.core.quorum_round_trip

    def voters(self) -> Collection[int]:
        return self.core.membership.voters

    def witnesses(self) -> Collection[int]:
        return self.core.membership.witnesses

    def member_formats(self) -> tuple[int, bool]:
        return self.sender.common_format, self.sender.all_alike

    def free_bytes(self) -> int:
        return self.directory.disk.free_bytes()

    def free_memory(self, done: Callable[[], None]) -> None:
        self.reclaimer.free(done)

    def erase(
        self, database: int | None, request: EraseDeletedData, done: Callable[..., None]
    ) -> None:
        self.upkeep.erasure.request(database, request, done)

    def new_id(self) -> str:
        return self._around.new_cluster_id()

    def cluster_changed(self, cluster_id: str, log_format: int) -> None:
        if cluster_id:
            self.directory.join(cluster_id)
            self.sender.join(cluster_id)
        self.sender.format_in_force = log_format
        log.info("member of cluster", cluster_id=cluster_id, log_format=log_format)

    def diverged(self, divergence: Divergence) -> None:
        open_case(self.directory.disk, divergence, self._time())

    def entry_failed(self, index: int) -> None:
        note_failed_index(self.directory.disk, index)

    def send_image(self, peer: int, wanted: ImageWanted) -> None:
        self.log_thread.send_image(peer, wanted, self.machine_thread.save_now)

    # ----------------------------------------------------------------- running

    def close(self) -> None:
        """End the readers and close the log, after the server loop has stopped."""
        self.fleet.stop()
        self.log_thread.close()
        self.rollbacks.save()

    def check_start(
        self, server_id: int, directory: str, incarnation: int, starts: Sequence[Start]
    ) -> bytes:
        """Check a peer's introduction for a rollback, before anything is sent to that peer.

        Returns b"" if the peer may take part, or else a message with the evidence for that peer.
        It has no envelope, because the peer may not take this server's envelopes yet.
        """
        if self.sender.is_stranger(server_id, directory):
            return b""  # it is refused for that reason
        seen = self.rollbacks.meet(server_id, directory, incarnation, starts)
        self.sender.check_again()
        if seen is None:
            return b""
        if self.rollbacks.is_certain(seen, incarnation, starts):
            self.post(PeerRefused(server_id, rolled_back_text(server_id)))
        return encode_note(Sightings((seen,)))

    def turn(self, run_step: RunStep) -> bool:
        """Run one step of each task queue that has work, handling Raft's events before each step.

        Returns False as soon as ``run_step`` does. The next turn then runs the remaining steps.
        """
        mailbox, now, steps = self.mailbox, self._around.clock(), self._next_steps
        if len(steps) < len(self._steps):
            steps += self._steps
        while steps:
            lane, finish = steps.popleft()
            if mailbox.events:
                self._advance()
            if lane.due <= now and lane.take() and not run_step(lane, finish):
                return False
        return True

    def _dispatch(self) -> float:
        """Dispatch together all requests that a gateway has sent since the last turn."""
        for gateway, messages in self.mailbox.take_messages().items():
            batch: list[Request] = []
            for message in messages:
                try:
                    batch += decode_requests(message)
                except ValueError as error:
                    log.error("a message of a gateway cannot be read", error=str(error))
            self.dispatcher.submit(gateway, batch)
        return 0.0

    def note_silent_gateway(self, name: str) -> None:
        """Make SHOW SERVERS report for a few seconds that a gateway is silent. Thread-safe."""
        note = ServerNote(NoteKind.STUCK, f"{name} does not answer")
        if (leader := self.replica.soft_state.leader) == self.server_id:
            self.machine.note_health(leader, note)
        elif leader and self.case is None and not self.machine.damage:
            # Do not overwrite a report of quarantine or damage, which matters more.
            self.post(SendNote(leader, DamageReport((note,))))

    def forget_gateway(self, gateway: int) -> None:
        """End the transactions of a gateway whose process has ended. Any thread may call this."""
        self.mailbox.requests.submit(partial(self.mailbox.forget, gateway))
        self.mailbox.requests.submit(partial(self.executor.transactions.close_clients, gateway))
        self.fleet.forget(gateway)
        self.post(GatewayGone(gateway))

    def _advance(self) -> None:
        """Step the Raft core with all events, and set the time of the next tick."""
        events, now_ms, stalls = self.mailbox.take_events(), self.now_ms, self._stalls
        if stalls is not None:
            stalls.begin_turn(events, now_ms)
        if self.server.advance(events, now_ms):
            own = self.core.membership.get(self.settings.server_id)
            if own is not None and own.witness != self.is_witness:
                self._switch(own.witness)
            self._announce()
        # Refuse the reads that wait behind a large log entry. Sweeps do that too, but this method
        # runs with every heartbeat, which is far more often.
        self.machine.reading.shed()
        deadline_ms = min(self.core.deadline_ms, self.health.due_ms)
        self.mailbox.tick_at = (stalls.end_turn(deadline_ms) if stalls else deadline_ms) / 1000

    def _become(self, witness: bool) -> None:
        """Become a witness or a full server, as the leader asks before it adds this server."""
        if self.core.membership.get(self.settings.server_id) is None and witness != self.is_witness:
            self._switch(witness)

    def _switch(self, witness: bool) -> None:
        """Record in the directory whether this server is a witness, and restart it as such."""
        self.directory.set_witness(witness)
        kind = "a witness" if witness else "a server with a graph"
        self._around.fail(Restart(f"it becomes {kind}"))

    def announce_again(self) -> None:
        """Have the leader announced after the next event even if unchanged, for a new gateway."""
        self._told = {}

    def sweep(self) -> None:
        """Do the periodic work: drop requests that waited too long, and report connections."""
        self.fleet.sweep(self._share_machine())
        self.machine.reading.shed()
        self.reclaimer.sweep()
        self.parts.helper.sweep()
        self.submit(self._scrubber.sweep)
        if self.machine.has_graph:
            self.submit(lambda: self.machine.report_findings(self._index_watch.sweep()))
        if self.case is None:
            self.submit(self.upkeep.sweep)
        self.submit(partial(self.machine.sweep, self._around.clock()))
        self.mailbox.requests.submit(self.mailbox.skip_missing)
        self._unheard_due = True
        self._tell_connected()
        if self.rollbacks.claim_save(self._around.clock()):
            self._around.spawn("sightings", self.rollbacks.save)

    def _observe_members(self) -> None:
        """As the leader, note how far each member has stored the committed log."""
        status = self.core.status()
        stored = {one.peer: one.match_index for one in status.progress}
        stored[self.server_id] = status.persisted_index
        durable = {server: min(index, status.commit_index) for server, index in stored.items()}
        sightings = self.rollbacks.observe(durable)
        if self.sender.common_format >= SIGHTINGS:
            self._tell(self._send_sightings, sightings)

    def _send_sightings(self, sightings: tuple[Sighting, ...]) -> None:
        for seen in sightings:
            if seen.server_id != self.server_id:
                self.post(SendNote(seen.server_id, Sightings(sightings)))

    def _tell_connected(self) -> None:
        """Report to the leader which peers this server reaches, and its unapplied entries."""
        leader = self.core.leader
        if leader not in (0, self.settings.server_id):
            unapplied = self.core.commit_index - self.core.applied_index
            self.post(SendNote(leader, Connected(self._links.connected(), unapplied)))

    def _tell(self, tell: Callable[..., None], *news: Any) -> bool:
        """Announce a value if it has changed, and return whether it has."""
        told = self._told  # ``announce_again`` may replace it meanwhile
        if is_new := told.get(tell) != news:
            told[tell] = news
            tell(*news)
        return is_new

    def _announce(self) -> None:
        core, own = self.core, (self.server_id, self.sender.incarnation)
        if self._tell(self._links.announce, *own, core.term, core.leader, int(core.role)):
            self._log_leader()
            self._tell_connected()
        if core.role is Role.LEADER:
            self._tell(self._around.tell_readers, core.term, self.administrator.readers)
            self._tell(self._around.tell_health, self.health.announcement)
            if self._unheard_due:
                self._unheard_due = False
                self._tell(self._around.tell_unheard, core.term, self.administrator.unheard)
                self._observe_members()
        elif core.removed:
            self._around.removed()

    def _log_leader(self) -> None:
        """Log a change of leader as a follower sees it. The leader logs its own election."""
        leader = self.core.leader
        if leader == self._leader_logged:
            return
        self._leader_logged = leader
        if not leader:
            log.warning("no leader", term=self.core.term)
        elif leader != self.settings.server_id:
            log.info("new leader", leader=leader, term=self.core.term)
