"""Builds one server from its components, and connects them.

``Assembly`` opens a data directory and builds everything between the disk and the network: the log,
snapshots, the Raft core, the state machine and the query executor.

It does not use Ray, starts no thread and reads no clock by itself. Time, randomness, threads and
network links are passed in as ``ServerEnvironment`` and ``ServerLinks``. ``ServerProcess`` passes
in the real ones. The simulator passes in its own, and so runs the same code.

A *turn* is one iteration of the server loop, and a *lane* is a task queue (``mailbox.py``). The
*fleet* is the server's reader processes. A *morsel* is a piece of a parallel read. ``case`` is set
while the server is in quarantine, and so has no graph (``opening.py``).
"""

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.errors import Restart
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.hosts.rollbacks import RollbackGuard
from rayft.actors.database.morsels.assembly import server_exchange
from rayft.actors.database.morsels.exchange import Exchange
from rayft.actors.database.morsels.relay import Relay
from rayft.actors.database.morsels.threads import NO_THREADS
from rayft.actors.database.readers.fleet import Fleet
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.peer_messages import (
    History,
    LastSeenRecords,
    SnapshotPieceWanted,
    encode_auxiliary,
)
from rayft.actors.database.rpc.repair_messages import DamageReport
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.server.administration_server import (
    Administrator,
    GatewayGone,
    PeerRefused,
)
from rayft.actors.database.server.announcer import Announcer
from rayft.actors.database.server.dispatch import Dispatcher
from rayft.actors.database.server.environment import (
    OpenDataDirectory,
    ServerEnvironment,
    ServerLinks,
)
from rayft.actors.database.server.event_loop import RaftServer
from rayft.actors.database.server.health_monitor import HealthMonitor, MonitorPorts, MonitorSettings
from rayft.actors.database.server.index_watch import IndexWatch
from rayft.actors.database.server.mailbox import Finish, Lane, Mailbox, RunStep
from rayft.actors.database.server.opening import OpenedState, other_members
from rayft.actors.database.server.reclaimer import Reclaimer, servers_on_host
from rayft.actors.database.server.repair.maintenance import Maintenance
from rayft.actors.database.server.scrubber import Scrubber
from rayft.actors.database.server.server_host import ServerHost
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.server.stall_detector import StallDetector
from rayft.actors.database.server.threads import LogThread, MachineThread
from rayft.actors.database.state_machine.committed_entries import unarchived_log
from rayft.actors.database.state_machine.divergence import DigestWatch
from rayft.actors.database.state_machine.kept_views import KeptViews
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.state_machine.without_graph.quarantine import (
    QuarantinedMachine,
)
from rayft.actors.database.state_machine.without_graph.waiting import WaitingMachine
from rayft.actors.database.state_machine.without_graph.witness import WitnessMachine
from rayft.actors.database.storage.data_directory import rolled_back_text
from rayft.actors.database.storage.disk_probe import DiskProbe
from rayft.actors.database.storage.incarnations_file import IncarnationRecord
from rayft.actors.raft.log import RaftLog


class Assembly:
    """Builds and connects the components of one server. Only the server loop calls ``turn``.

    A component that calls one which is built later gets a lambda, or a method of this class.

    Raises:
        DirectoryRefused, CorruptionError: the directory cannot be used; nothing was changed.
    """

    def __init__(
        self,
        settings: ServerSettings,
        directory: OpenDataDirectory,
        links: ServerLinks,
        mailbox: Mailbox,
        environment: ServerEnvironment,
        inform: Callable[[Request], Reply],
    ) -> None:
        self.settings = settings
        self.directory = directory
        self._links = links
        self.mailbox = mailbox
        self._environment = environment
        self.rollbacks = RollbackGuard(directory.disk, directory.identity)
        opened = OpenedState(settings, directory, environment, self.rollbacks)
        self.wal = opened.wal
        self.snapshots = opened.snapshots
        self.replica = opened.replica
        self.core = opened.core
        self.case = opened.case
        self._awaits_leader = opened.awaits_leader
        self.is_witness = opened.is_witness
        self.log_damage = opened.log_damage
        own = self.core.membership.get(settings.server_id)
        # This server's address in the log at the start, before any leader could correct it.
        self.found_address = ServerLocation.of(own.address).address if own else ""
        unarchived = unarchived_log(opened.entries, self.replica.archived.index, opened.mark)
        self.sender = self._new_sender()
        self._build_machine(opened)
        self._build_threads(opened)
        self._build_loop(unarchived)
        self.dispatcher = Dispatcher(
            self.machine, inform, self.fleet, self.reclaimer, self.maintenance.erasure
        )
        opened.keeper.begin_repairs(
            self.maintenance.repairer, self.core, has_graph=self.machine.has_graph
        )
        write_heartbeat = environment.write_heartbeat
        interval_ms = settings.heartbeat_interval_ms
        self._stalls = (
            StallDetector(self.core, interval_ms, write_heartbeat) if write_heartbeat else None
        )
        # Writes go first, so that replication and the disk sync overlap with small statements.
        self._steps: Sequence[tuple[Lane, Finish]] = (
            (mailbox.requests, self._dispatch),
            (mailbox.machine, self.machine.run_pending),
            (mailbox.log, self.log_thread.sync),
            (mailbox.statements, self.executor.scheduler.flush),
        )
        self._next_steps: deque[tuple[Lane, Finish]] = deque()

    @property
    def now_ms(self) -> int:
        return int(self._environment.clock() * 1000)

    # ----------------------------------------------------------------- building

    def _new_sender(self) -> EnvelopeSealer:
        identity = self.directory.identity
        sender = EnvelopeSealer(
            self.settings.server_id,
            identity.incarnation,
            identity.cluster_id,
            identity.directory,
            peers=identity.peers,
            on_met=self.directory.remember_peer,
            admits=self.rollbacks.admits,
            newest=self.settings.newest_format,
        )
        sender.format_in_force = self.replica.format
        return sender

    def _build_machine(self, opened: OpenedState) -> None:
        """Build the query executor and the state machine."""
        settings = self.settings
        environment = self._environment
        mailbox = self.mailbox
        host = ServerHost(
            settings,
            self.directory,
            environment,
            mailbox,
            self.core,
            self.sender,
            opened.keeper,
            self._send_snapshot_piece,
        )
        kept_views = KeptViews(lambda: self.replica, environment.clock)
        self.morsels, self.relay = self._build_exchange(host, kept_views)
        self.executor = Executor(
            self.morsels.within(environment),
            self._links.reply,
            mailbox.statements.submit,
            settings.queries,
            environment.new_engine,
            after_pending=lambda task: host.submit(partial(self.machine.writer.defer, task)),
            admit=lambda size: self.machine.room.check_growth(size),
            shrink_readers=lambda size: self.fleet.shrink(size),
        )
        self._divide_machine_memory()
        watch = DigestWatch(
            settings.server_id,
            run=environment.run_reads,
            clock=environment.clock,
            entries=settings.digest_entries,
            seconds=settings.digest_seconds,
            new_throttle=lambda: self.machine_thread.new_throttle(),
        )
        self.machine = self._machine_class()(self.replica, self.executor, host, watch, kept_views)
        reading = self.machine.reading
        reading.found_in_log = opened.found_in_log
        reading.found_committed = self.core.commit_index
        reading.freshness.next_number = environment.randomness.randint(1, 2**31)
        self._begin_without_graph()

    def _build_threads(self, opened: OpenedState) -> None:
        """Build the log's and the state machine's threads, and the background work on them."""
        settings = self.settings
        environment = self._environment
        mailbox = self.mailbox
        self.machine_thread = MachineThread(
            self.machine,
            self.snapshots,
            mailbox,
            environment.fail,
            new_maintenance=self._new_maintenance,
            threshold=settings.log_size_snapshot_threshold,
            snapshot_index=self.replica.applied_index,
            spawn=environment.spawn,
            clock=environment.clock,
            thread_time=environment.thread_time,
            pause=environment.pause,
            server_id=settings.server_id,
            covered=[
                (entry.index, len(entry.data))
                for entry in opened.entries
                if entry.index <= opened.mark.index
            ],
        )
        assert isinstance(self.machine_thread.maintenance, Maintenance)
        self.maintenance: Maintenance = self.machine_thread.maintenance
        self.reclaimer = Reclaimer(self.machine_thread, environment.clock)
        self._scrubber = Scrubber(
            self.snapshots.blocks, environment.spawn, environment.clock, environment.fail
        )
        save = self.reclaimer.want_checkpoint
        self._index_watch = IndexWatch(
            self.replica.databases, environment.spawn, environment.clock, save
        )
        self.health = self._new_monitor()
        install = self.machine_thread.install
        disk = self.directory.disk
        probe = DiskProbe(disk) if environment.probes_disk else None
        self.log_thread = LogThread(
            self.wal, self.snapshots, mailbox, install, self.health.disk, probe
        )
        has_files = self.machine.has_graph and settings.log_size_snapshot_threshold >= 0
        launcher = environment.reader_launcher if has_files else None
        reply = self._links.reply
        self.fleet = Fleet(
            self.machine, self.core, self.snapshots, launcher, reply, environment.cores, self.relay
        )

    def _new_maintenance(self, thread: MachineThread) -> Maintenance:
        members = partial(other_members, self.core)
        return Maintenance(thread, self.snapshots, self._environment.spawn, members, self.connected)

    def connected(self) -> list[int]:
        """The ids of the servers that this one reaches."""
        return [server for server, _ in self._links.connected()]

    def _reachable_members(self) -> set[int]:
        return other_members(self.core) & set(self.connected())

    def _send_snapshot_piece(self, peer: int, wanted: SnapshotPieceWanted) -> None:
        self.log_thread.send_snapshot_piece(peer, wanted, self.machine_thread.save_now)

    def _new_monitor(self) -> HealthMonitor:
        settings = self.settings
        environment = self._environment
        monitor_settings = MonitorSettings(
            preferred=settings.preferred_leaders,
            usual_leader=settings.usual_leader,
            keeps_leader=settings.keeps_leader,
            silent_ms=settings.election_timeout_max_ms,
            thresholds=environment.thresholds,
        )
        ports = MonitorPorts(
            clock=environment.clock,
            written_bytes=environment.written_bytes,
            send=self.mailbox.send_auxiliary,
            probe_disk=lambda: self.log_thread.probe(),
            notes=self.machine.reported_problems,
            is_busy=lambda: bool(self.executor.transactions.oldest_write_versions()),
        )
        return HealthMonitor(self.core, monitor_settings, ports)

    def _build_exchange(self, host: ServerHost, kept_views: KeptViews) -> tuple[Exchange, Relay]:
        """Build the parts that share the morsels of parallel reads with other processes."""
        has_graph = self.case is None and not self.is_witness
        return server_exchange(
            self._environment,
            self._environment.morsel_threads if has_graph else NO_THREADS,
            kept_views,
            host,
            lambda: self.executor.morsel_context(),
            lambda only_ready: self.fleet.morsel_takers(only_ready),
            self._reachable_members,
        )

    def _divide_machine_memory(self) -> int:
        """Set the default memory limit, and return how many servers share the machine."""
        servers = servers_on_host(
            self.core.membership,
            self.settings.server_id,
            self.settings.address,
            self.replica.databases.directory.other_servers(),
        )
        self.executor.memory.share_machine(servers)
        return servers

    def _begin_without_graph(self) -> None:
        """Finish setting up the state machine of a witness, or of a server in quarantine."""
        if self.case is not None and isinstance(self.machine, QuarantinedMachine):
            self.machine.quarantine(self.case, self.directory.disk, self.snapshots)
        elif self.case is not None and isinstance(self.machine, WaitingMachine):
            self.machine.wait(self.case.found)
        elif isinstance(self.machine, WitnessMachine):
            self.machine.witness(self.directory.disk, self.snapshots)

    def _machine_class(self) -> type[StateMachine]:
        if self.case is not None:
            return WaitingMachine if self._awaits_leader else QuarantinedMachine
        return WitnessMachine if self.is_witness else StateMachine

    def _build_loop(self, unarchived: RaftLog | None) -> None:
        """Build what the server loop drives: the administrator, Raft and the announcer."""
        identity = self.directory.identity
        settings = self.settings
        self.administrator = Administrator(
            self.core,
            lambda gateway, reply: self._links.reply(gateway, [reply]),
            place=ServerLocation(settings.address, identity.directory),
            zone=settings.zone,
            incarnation=identity.incarnation,
            silent_ms=settings.election_timeout_max_ms,
            unhealthy=self.machine.unhealthy,
            has_users=lambda: len(self.replica.users) > 0,
            send=self.mailbox.send_auxiliary,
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
            dismiss=self._environment.dismiss,
            become=self._become,
            on_morsel_message=self.relay.deliver,
            on_evidence=self._check_rollback_evidence,
            on_membership=self._divide_machine_memory,
            post=self.fleet.post,
        )
        self.announcer = Announcer(
            self.core,
            self.sender,
            self.administrator,
            self.health,
            self.rollbacks,
            self._links,
            self._environment,
            self.mailbox.send_auxiliary,
        )

    # ----------------------------------------------------------------- running

    def close(self) -> None:
        """End the readers and close the log, after the server loop has stopped."""
        self.fleet.stop()
        self.log_thread.close()
        self.rollbacks.save()

    def check_incarnation(
        self,
        server_id: int,
        directory: str,
        incarnation: int,
        incarnations: Sequence[IncarnationRecord],
    ) -> bytes:
        """Check a peer's introduction for a rollback, before anything is sent to that peer.

        Returns b"" if the peer may take part, or else a message with the evidence for that peer.
        It has no envelope, because the peer may not take this server's envelopes yet.
        """
        if self.sender.has_wrong_directory(server_id, directory):
            return b""  # it is refused for that reason
        evidence = self.rollbacks.meet(server_id, directory, incarnation, incarnations)
        self.sender.check_again()
        if not evidence:
            return b""
        if self.rollbacks.is_certain(evidence[-1], incarnation, incarnations):
            self.mailbox.post(PeerRefused(server_id, rolled_back_text(server_id)))
        if self.replica.leading_term:
            evidence = *evidence, self.rollbacks.own_last_seen()
        return encode_auxiliary(LastSeenRecords(evidence))

    def _check_rollback_evidence(self, message: LastSeenRecords | History) -> None:
        """Check a peer's evidence that this server's directory was rolled back or has forked."""
        core = self.core
        if core.leader:
            self.rollbacks.has_had_leader = True
        if isinstance(message, History):
            self.rollbacks.hear_history(message, core.log, core.leader)
        else:
            is_alone = core.membership.voters == (core.server_id,)
            self.rollbacks.hear(
                message.servers, core.last_index, core.leader, is_only_voter=is_alone
            )

    @property
    def is_in_majority(self) -> bool:
        """Whether this server is a voter that leads, or has a leader. Any thread may ask."""
        return bool(self.core.leader) and self.settings.server_id in self.core.membership.voters

    def turn(self, run_step: RunStep) -> bool:
        """Run one step of each task queue that has work, handling Raft's events before each step.

        Returns False as soon as ``run_step`` does. The next turn then runs the remaining steps.
        """
        mailbox = self.mailbox
        now = self._environment.clock()
        steps = self._next_steps
        # Steps that the last turn has left go first, followed by one step of each lane.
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
            for message in filter(None, map(self.sender.without_label, messages)):
                try:
                    batch += decode_requests(message)
                except ValueError as error:
                    log.error("a message of a gateway cannot be read", error=str(error))
            self.dispatcher.submit(gateway, batch)
        return 0.0

    def record_silent_gateway(self, name: str) -> None:
        """Make SHOW SERVERS report for a few seconds that a gateway is silent. Thread-safe."""
        message = ServerNote(NoteKind.STUCK, f"{name} does not answer")
        if (leader := self.replica.soft_state.leader) == self.settings.server_id:
            self.machine.note_health(leader, message)
        elif leader and self.case is None and not self.machine.damage:
            # Do not overwrite a report of quarantine or damage, which matters more.
            self.mailbox.send_auxiliary(leader, DamageReport((message,)))

    def forget_gateway(self, gateway: int) -> None:
        """End the transactions of a gateway whose process has ended. Any thread may call this."""
        self.mailbox.requests.submit(partial(self.mailbox.forget, gateway))
        self.mailbox.requests.submit(partial(self.executor.transactions.close_clients, gateway))
        self.fleet.forget(gateway)
        self.mailbox.post(GatewayGone(gateway))

    def _advance(self) -> None:
        """Step the Raft core with all events, and set the time of the next tick."""
        events = self.mailbox.take_events()
        now_ms = self.now_ms
        stalls = self._stalls
        if stalls is not None:
            stalls.begin_turn(events, now_ms)
        if self.server.advance(events, now_ms):
            own = self.core.membership.get(self.settings.server_id)
            if own is not None and own.witness != self.is_witness:
                self._restart_as_kind(own.witness)
            self.announcer.announce()
        # Refuse the reads that wait behind a large log entry. Sweeps do that too, but this method
        # runs with every heartbeat, which is far more often.
        self.machine.reading.shed()
        deadline_ms = min(self.core.deadline_ms, self.health.due_ms)
        self.mailbox.tick_at = (stalls.end_turn(deadline_ms) if stalls else deadline_ms) / 1000

    def _become(self, witness: bool) -> None:
        """Become a witness or a full server, as the leader asks before it adds this server."""
        if self.core.membership.get(self.settings.server_id) is None and witness != self.is_witness:
            self._restart_as_kind(witness)

    def _restart_as_kind(self, witness: bool) -> None:
        """Record in the directory whether this server is a witness, and restart it as such."""
        self.directory.set_witness(witness)
        kind = "a witness" if witness else "a server with a graph"
        self._environment.fail(Restart(f"it becomes {kind}"))

    def sweep(self) -> None:
        """Do the periodic work: drop requests that waited too long, and report connections."""
        self.fleet.sweep(self._divide_machine_memory())
        self.machine.reading.shed()
        self.reclaimer.sweep()
        self.morsels.helper.sweep()
        submit = self.mailbox.machine.submit
        submit(self._scrubber.sweep)
        if self.machine.has_graph:
            submit(lambda: self.machine.report_findings(self._index_watch.sweep()))
        if self.case is None:
            submit(self.maintenance.sweep)
        submit(partial(self.machine.sweep, self._environment.clock()))
        self.mailbox.requests.submit(self.mailbox.skip_missing)
        self.announcer.sweep()
        if self.rollbacks.claim_save(self._environment.clock()):
            self._environment.spawn("last-seen", self.rollbacks.save)
