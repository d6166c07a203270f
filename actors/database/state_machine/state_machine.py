"""The state machine of a server: it applies committed entries, and follows the server's role.

One thread calls ``StateMachine`` (``server/threads.py``). That thread owns the replica, and both
executes writes and proposes their log entries, so the two happen in the same order. Clients'
requests are handled by the components ``reading``, ``writer``, ``commands``, ``archiving`` and
``jobs``.

The main entry points are ``apply`` for committed entries, ``run_pending`` after each batch of
tasks, ``role_changed``, and ``sweep`` for periodic work. A *digest* is a hash of a graph that
servers compare (``divergence.py``). *Room* is free disk space and memory.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, NoReturn

from rayft._lazy_modules import LazyModule
from rayft.actors.base import formats, limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.errors import Diverged, EntryFailed
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import NoteKind, ServerNote, joined
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.scheduler import Replies
from rayft.actors.database.execution.state_parts import PARTS
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    DigestFound,
    DiskRoom,
    EmptyEntryWanted,
    FreshnessTold,
    MemoryRoom,
    SendAuxiliary,
    SnapshotPieceWanted,
    ViewsWanted,
)
from rayft.actors.database.rpc.repair_messages import DamageReport
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.abandoned_drafts import AbandonedDrafts
from rayft.actors.database.state_machine.change_waiters import ChangeWaiters
from rayft.actors.database.state_machine.commands import CommandQueue
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.divergence import DigestWatch, Divergence
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.state_machine.expiry import Expiry
from rayft.actors.database.state_machine.failed_entry import (
    OTHER_CAUSES,
    failure_text,
    repeated_failure_text,
)
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.job_board import JobBoard
from rayft.actors.database.state_machine.kept_views import KeptViews
from rayft.actors.database.state_machine.log_archiving import LogArchiving
from rayft.actors.database.state_machine.log_commands import (
    NOBODY,
    ClusterNamed,
    DigestAgreed,
    DigestAsked,
    FormatRaised,
    PastChange,
    PastChanged,
    encode,
)
from rayft.actors.database.state_machine.own_writes import OwnWrites
from rayft.actors.database.state_machine.reading import PendingReads
from rayft.actors.database.state_machine.replica import Replica, Speculation
from rayft.actors.database.state_machine.restoring.restorer import Restorer
from rayft.actors.database.state_machine.trigger_backlogs import TriggerBacklogs
from rayft.actors.raft.messages import Entry, EntryKind, TransferLeadership
from rayft.actors.raft.ready import RefusalReason, Role, SoftState
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.embedded_replicas import feed as feeds
else:
    feeds = LazyModule("rayft.actors.database.state_machine.embedded_replicas.feed")

# The time for which another server's health report is shown.
UNHEALTHY_SECONDS = 6.0
# The maximum number of stuck background tasks that a health report lists. The rest are only
# counted.
STUCK_NOTES_MAX = 10
# The pause between two steps of a migration on an idle leader.
_MIGRATION_PAUSE_SECONDS = 0.001


class StateMachine:
    """Applies committed entries to ``replica``, which nothing else may change.

    ``watch`` compares digests between servers; None gives one with the default settings.
    ``kept_views`` is given if another component shares them.
    """

    has_graph = True
    # Whether TTL expiry and trigger backlogs run; False for a data directory opened read-only.
    starts_own_writes = True
    damage: tuple[ServerNote, ...] = ()  # which databases are damaged here, and the remedy

    def __init__(
        self,
        replica: Replica,
        executor: Executor,
        host: Host,
        watch: DigestWatch | None = None,
        kept_views: KeptViews | None = None,
    ) -> None:
        runtime = executor.runtime
        settings = executor.settings
        guard = executor.guard
        self.replica = replica
        self.executor = executor
        self.host = host
        self._databases = databases = replica.databases
        self._responder = responder = executor.responder
        self._transactions = executor.transactions
        self._memory = executor.memory
        self._turns = executor.refresher.turns
        self._clock = runtime.clock
        self.reading = PendingReads(replica, executor, host)
        self.change_waiters = ChangeWaiters(
            replica, executor, responder, runtime.clock, self.reading, host, self._new_replica_feed
        )
        self.kept_views = kept_views or KeptViews(lambda: replica, self._clock)
        self.writer = writer = Writer(replica, executor, host)
        self.own_writes = OwnWrites(
            replica, self._transactions, executor.prepare, writer.resubmit, settings, self._clock
        )
        self.expiry = Expiry(replica, databases, runtime, self.own_writes, writer.long_writes)
        self._drafts = AbandonedDrafts(databases, self._transactions, self.own_writes)
        self._trigger_users = writer.trigger_runner.users
        self._backlogs = TriggerBacklogs(
            replica, databases, self.own_writes, self._trigger_users, self._clock
        )
        self._restorer = Restorer(
            replica,
            databases,
            replica.restore_parts,
            writer,
            responder,
            runtime,
            settings,
            host,
        )
        self.commands = CommandQueue(replica, executor, writer, self._restorer, host)
        self.archiving = LogArchiving(
            replica, writer, responder, guard, runtime, executor.wall_clock, host.post
        )
        self.jobs = JobBoard(replica, databases, writer, self.archiving, responder, guard, runtime)
        self.room = self.writer.room
        self.watch = watch or DigestWatch(host.server_id, run=runtime.run_reads, clock=self._clock)
        # The time and the notes of each server's last report.
        self._unhealthy: dict[int, tuple[float, Sequence[ServerNote]]] = {}
        # What this server has found wrong with its indexes and functions, and the others' reports.
        self._findings: list[str] = []
        self._peer_findings: dict[int, tuple[float, Sequence[ServerNote]]] = {}
        self._known_cluster = replica.cluster_id, replica.format
        # The user-defined functions that the engines have loaded.
        self._functions: Mapping[str, bytes] | None = None
        self._update_executor()

    def _new_replica_feed(self) -> feeds.ReplicaFeed:
        executor = self.executor
        return feeds.ReplicaFeed(
            self.replica,
            executor.binder,
            executor.bind,
            executor.responder,
            executor.scheduler,
            executor.runtime,
            self.host.post,
        )

    @property
    def health(self) -> str:
        """A description of this server's health problem; empty if it has none."""
        return joined(self._problems())

    def _problems(self) -> list[ServerNote]:
        full = [ServerNote(NoteKind.DISK, text)] if (text := self.room.disk_trouble) else []
        if full or self.damage or not self.watch.undecided:
            return [*full, *self.damage]
        text = f"the servers' graphs differ as of log index {self.watch.undecided}"
        return [ServerNote(NoteKind.PROBLEM, f"{text}, and no majority agrees")]

    @any_thread
    def stuck(self) -> list[str]:
        """Describe this server's findings, and a leader's stuck background work."""
        databases = self._databases
        texts = []
        now = self._clock()
        if self.replica.leading_term:
            for database in list(databases.open):
                if database.is_open and database.is_available and database.record.number >= 0:
                    state = database.state(database.recent_root())
                    state = state._replace(has_user=self._trigger_users.has_user, now=now)
                    texts += [
                        f"in {database.name}, {text}" for p in PARTS for text in p.stuck(state)
                    ]
        if (migration := self.replica.upgrade.migration) is not None:
            texts += migration.stuck()
        return texts + self._findings

    @confined_to(MACHINE)
    def report_findings(self, about_indexes: list[str]) -> None:
        """Have SHOW SERVERS show what needs attention here, but leaves the server fit to serve."""
        before = self._findings
        self._findings = about_indexes + self.executor.binder.function_warnings()
        if before or self._findings:
            notes = tuple(_stuck_notes(self._findings.copy()))
            self._tell_leader(DamageReport(notes, are_findings=True))

    @confined_to(MACHINE)
    def note_findings(self, peer: int, notes: Sequence[ServerNote]) -> None:
        """Record what another server has sent with ``report_findings``."""
        self._peer_findings[peer] = self._clock(), notes

    @any_thread
    def note_health(self, peer: int, *notes: ServerNote) -> None:
        """Record a server's health problems. A call without notes clears them."""
        self._unhealthy[peer] = (self._clock() if notes else -inf), notes

    @any_thread
    def reported_problems(self) -> dict[int, Sequence[ServerNote]]:
        """The health problems that servers have reported lately, by server id."""
        since = self._clock() - UNHEALTHY_SECONDS
        told = {peer: notes for peer, (at, notes) in list(self._unhealthy.items()) if at > since}
        return {**self.room.troubles(), **told}

    @any_thread
    def unhealthy(self) -> dict[int, Sequence[ServerNote]]:
        """The health problems of this server and of others, by server id."""
        own = self._problems()
        if text := self.room.memory_trouble:
            own.append(ServerNote(NoteKind.MEMORY, text))
        own += self.jobs.notes()
        own += _stuck_notes(self.stuck())
        if (migration := self.replica.upgrade.migration) is not None and (
            text := migration.progress()
        ):
            own.append(ServerNote(NoteKind.PROGRESS, text))
        reported = self.reported_problems()
        for peer, (at, notes) in list(self._peer_findings.items()):
            if notes and self._clock() - at < UNHEALTHY_SECONDS:
                reported[peer] = [*reported.get(peer, ()), *notes]
        return reported | ({self.host.server_id: own} if own else {})

    # ----------------------------------------------------------------- the log

    @any_thread
    def may_put_off(self, entries: Sequence[Entry]) -> bool:
        """Whether applying these entries may be deferred, since no request waits for them.

        A follower applies entries more cheaply in a batch, and deferring them leaves the processor
        to the leader while its clients wait. A read that arrives meanwhile is queued behind them.
        """
        if self.replica.soft_state.role is Role.LEADER or self.reading.waits:
            return False
        return all(log_commands.is_transactions(entry.data) for entry in entries)

    @confined_to(MACHINE)
    def apply(self, entries: Sequence[Entry]) -> None:
        """Apply committed entries, and answer the requests in them."""
        replies: Replies = []
        # Only a follower refuses reads during a long apply. A leader has already executed its
        # entries, and a server without a leader has no other server to send the reads to.
        if sheds := self.replica.soft_state.leader not in (0, self.host.server_id):
            self.reading.begin_applying()
        first = entries[0].index
        # After an entry has failed, entries are applied one by one, to find the exact one.
        self.replica.gathers_until = entries[-1].index if first > self.host.failed_index else 0
        for entry in entries:
            # A write set that was staged in parts counts in full at the entry that commits it.
            staged = self.replica.staged.size
            is_end = staged and log_commands.is_staged_transactions(entry.data)
            size = len(entry.data) + (staged if is_end else 0)
            self._memory.log_bytes += size
            self.watch.applying(size)
            speculation = self._apply_one(entry, first)
            if speculation is not None:
                replies += self.writer.committed(speculation, entry.index)
            elif entry.kind is EntryKind.NOOP and entry.term == self.replica.soft_state.term:
                self._maybe_lead(entry.term)
        if sheds:
            self.reading.end_applying()
        self._update_executor()
        self.host.post_applied(entries[-1].index)
        # Publish the new view before replying: a reply releases locks, whose next holders must see
        # this commit.
        self.reading.serve()
        self._responder.reply_all(replies)
        self.change_waiters.wake()
        self._note_cluster()

    def _apply_one(self, entry: Entry, first: int) -> Speculation | None:
        """Apply one entry of a batch that begins at index ``first``.

        Raises ``Diverged`` if this server's graph is wrong, and ``EntryFailed``.
        """
        try:
            speculation = self.replica.apply(entry)
        except OTHER_CAUSES:
            raise
        except Exception as error:
            self._fail_at(first if self.replica.gathers_until else entry.index, entry, error)
        # Releases up to 0.9.0 hashed a date-time without the offset that it gets here.
        is_comparable = self.replica.format >= min(formats.ZONE_OFFSETS, self.replica.newest_format)
        digest_command = self.replica.digest_command if is_comparable else None
        if isinstance(digest_command, DigestAsked):
            databases = filter(None, map(self._databases.get, digest_command.databases))
            self.watch.asked(entry.index, *(d.committed() or Root.empty() for d in databases))
            for number in digest_command.databases:
                self._databases.compared(number)
        elif digest_command is not None:
            self.watch.agreed(digest_command, entry.index)
            self._look_for_divergence()
        return speculation

    @confined_to(MACHINE)
    def restored(self) -> None:
        """Update the executor and serve waiting reads, after a snapshot has replaced the state."""
        self.watch.reset()
        self._update_executor()
        self._note_cluster()
        self.reading.serve()

    def _update_executor(self) -> None:
        """Pass on the replica's current functions, directory, users and jobs."""
        replica = self.replica
        self.jobs.observe(replica.jobs)
        if self._functions != replica.functions:
            self._functions = replica.functions
            self.executor.set_functions(replica.databases, replica.functions)
        self.executor.set_directory(replica.databases.directory)
        if self.has_graph:  # a server without a graph knows no users, and would end all logins
            self.executor.set_users(replica.users, replica.users_index)

    def _note_cluster(self) -> None:
        known = self.replica.cluster_id, self.replica.format
        if known != self._known_cluster:
            self._known_cluster = known
            self.host.cluster_changed(*known)

    # ----------------------------------------------------------------- leading

    @confined_to(MACHINE)
    def role_changed(self, state: SoftState) -> None:
        replica = self.replica
        before = replica.soft_state
        replica.soft_state = state
        if replica.leading_term and (
            state.role is not Role.LEADER or state.term != replica.leading_term
        ):
            self.reading.freshness.leads()
            self._restorer.lose()
            self.writer.stop_leading()
            self.own_writes.lose()
            self.replica.upgrade.migration = None
            self.change_waiters.wake()
        if state.leader != before.leader:
            self.reading.leader_changed()
            self._report_room_to_new_leader()

    @confined_to(MACHINE)
    def proposal_refused(self, token: int, reason: RefusalReason) -> None:
        """Undo a proposal that Raft has refused to append, and those that build on it."""
        # A proposal that is no longer pending was already undone, with all that built on it.
        if self.replica.is_pending(token):
            self._restorer.lose()
            self.writer.refused(token, reason)

    def _maybe_lead(self, term: int) -> None:
        """Begin to execute writes, now that this leader's first entry of ``term`` is applied."""
        replica = self.replica
        if replica.soft_state.role is Role.LEADER and not replica.leading_term:
            replica.lead(term)
            log.info("elected leader", term=term, applied=replica.applied_index)
            self.room.begin_leading()
            self._report_room_to_new_leader()
            if replica.cluster_id:
                self._raise_format()  # in the log of an earlier release, writes wait for this
            self._name_cluster()

    def _name_cluster(self) -> None:
        """As the first leader, generate the cluster's id and propose it, unless the log has one."""
        replica = self.replica
        if replica.leading_term and not replica.cluster_id and not replica.pending:
            # Use this server's newest format, since no older server has to read a new log.
            cluster_id = self.host.new_id()
            format = replica.newest_format
            named = replica.name_graph(cluster_id, format)
            self.writer.propose(encode(ClusterNamed(cluster_id, format)), written=named)

    def _raise_format(self) -> None:
        """Upgrade the log's format once all members support a newer one."""
        common, _ = self.host.member_formats()
        if common > self.replica.format and self.writer.may_raise_format():
            named = self.replica.name_graph(self.replica.cluster_id, common)
            self.writer.propose(encode(FormatRaised(common)), written=named)

    @confined_to(MACHINE)
    def run_pending(self) -> float:
        """Execute the waiting commands and writes, after each batch of tasks.

        Returns the seconds after which to call it again, or 0 if that is not needed.
        """
        if self._restorer.loaded:
            self._restorer.run_pending()
        if self.commands.waiting:
            self.commands.run_pending()
        if self.expiry.writing:
            self.expiry.run_pending()
        if self._databases.backlogged and self.starts_own_writes:
            self._backlogs.run_pending()
        delay = self.writer.run_pending()
        turns = self._turns
        is_migrating = self.replica.upgrade.unmigrated and self.starts_own_writes
        if is_migrating and self.commands.migrate_graphs():
            delay = min(delay or inf, _MIGRATION_PAUSE_SECONDS)
        if seconds := self.change_waiters.run_pending():
            delay = min(delay or inf, seconds)
        if turns.queues and (seconds := turns.advance(self._clock())):
            return min(delay or inf, seconds)
        return delay

    @confined_to(MACHINE)
    def sweep(self, now: float) -> None:
        """Do the periodic work, and drop the requests that have waited for too long."""
        self.reading.sweep(now)
        self.writer.sweep(now)
        self._name_cluster()
        self._raise_format()
        self._follow_clock()
        self._restorer.sweep(now)
        self.commands.sweep()
        self.commands.migrate_privileges()
        self.expiry.sweep(now)
        if self.starts_own_writes and self.replica.leading_term:
            self._drafts.sweep(now)
        self.writer.trigger_runner.sweep(now)
        self._compare_digests()
        self._report_room()
        self._hand_over_if_full()
        self._transactions.sweep(now)
        self.executor.sweep(now, self.writer.waits_since)
        self.executor.renew_views(self._newest_view)
        oldest = self._transactions.oldest_write_versions()
        for database in oldest:
            database.locks.sweep(now)
        databases = self._databases
        self.kept_views.sweep(oldest, has_room=self._memory.can_spare(0))
        databases.forget_conflicts(oldest)
        self.close_idle(now)

    def _newest_view(self, database: ServerDatabase) -> View | None:
        try:
            return self.replica.committed_view(database)
        except CorruptionError:  # the transaction keeps its view
            return None

    def _follow_clock(self) -> None:
        """Accept a step of the wall clock. A leader logs it, as soon as the log has room."""
        clock = self.executor.wall_clock
        leads = bool(self.replica.leading_term)
        if (not leads or self.writer.has_room()) and (step_ms := clock.accept_step()):
            log.warning("the wall clock was stepped", seconds=round(step_ms / 1000))
            if leads:
                stepped = PastChanged(PastChange(clock_step_ms=step_ms), NOBODY)
                self.writer.propose(log_commands.encode(stepped))

    @confined_to(MACHINE)
    def close_idle(self, now: float, *, all_branches: bool = False) -> None:
        """Close the graphs of idle databases; with ``all_branches``, of any branch not in use."""
        databases = self._databases
        if databases.branched or len(databases.open) > limits.OPEN_DATABASES_MIN:
            in_use = {transaction.database for transaction in self._transactions.all()}
            seconds = -inf if all_branches else limits.DATABASE_IDLE_SECONDS
            databases.close_branches(now, in_use, seconds)
            databases.close_idle(now, in_use)

    # ----------------------------------------------------------------- other servers

    @confined_to(MACHINE)
    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        if isinstance(message, DigestFound) and peer in self.host.voters():
            self.watch.reported(peer, message)
        elif isinstance(message, SnapshotPieceWanted):
            if peer not in self.host.witnesses():
                text = f"diverged, and is being sent another state: {message.offset} bytes so far"
                self.note_health(peer, ServerNote(NoteKind.PROBLEM, text))
            self.host.send_snapshot_piece(peer, message)
        elif isinstance(message, (DiskRoom, MemoryRoom)):
            self.room.on_report(peer, message)
        elif isinstance(message, FreshnessTold):
            self.reading.on_leader_index(message)
        elif isinstance(message, EmptyEntryWanted):
            self.writer.extend_log(message.index)
        elif isinstance(message, ViewsWanted) and self._memory.can_spare(0):
            self.kept_views.want(message.views)

    @confined_to(MACHINE)
    def want_views(self, wanted: ViewsWanted) -> None:
        """Ask this server and the leader to retain the snapshots that reader processes need."""
        self.on_auxiliary_message(self.host.server_id, wanted)
        self._tell_leader(wanted)

    @confined_to(MACHINE)
    def ask_for_entry(self, index: int) -> None:
        """Ask the leader, possibly this server, for an empty entry so the log reaches ``index``."""
        if self.replica.leading_term:
            self.writer.extend_log(index)
        else:
            self._tell_leader(EmptyEntryWanted(index))

    def _report_room(self, *, with_memory: bool = True) -> None:
        for report in self.room.look(with_memory=with_memory):
            self._tell_leader(report)

    def _report_room_to_new_leader(self) -> None:
        """A new leader has no reports, so it would accept any write until the next sweep."""
        # A server alone waits for that sweep. Short programs rely on it where a disk is small.
        if len(self.host.voters()) > 1:
            is_measured = self._memory.measured.data_bytes > 0
            self._report_room(with_memory=is_measured)

    def _hand_over_if_full(self) -> None:
        if self.replica.leading_term and (successors := self.room.successors()):
            log.warning("another server, whose disk has room, is to lead", servers=successors)
            self.host.post(TransferLeadership(NOBODYS_TOKEN, among=successors))

    def _tell_leader(self, message: AuxiliaryMessage) -> None:
        """Send a note to the leader, if that is another server."""
        leader = self.replica.soft_state.leader
        if leader not in (0, self.host.server_id):
            self.host.post(SendAuxiliary(leader, message))

    def _compare_digests(self) -> None:
        """Report this server's digest, or as the leader drive the comparison forward."""
        self._look_for_divergence()
        if not self.replica.leading_term:
            if (report := self.watch.report()) is not None:
                self._tell_leader(report)
        elif self.writer.is_format_raised and not self.writer.is_late():
            voters = set(self.host.voters()) - set(self.host.witnesses())
            # Different releases may compute digests differently.
            common, alike = self.host.member_formats()
            alike = alike and common <= self.replica.format  # not while the format is being raised
            may_ask = len(voters) > 1 and alike and not self.room.disk_refusal
            if (decision := self.watch.decision(voters)) is not None:
                self.writer.propose(encode(DigestAgreed(decision.index, decision.digest)))
            elif may_ask and self.watch.due(self.replica.applied_index):
                numbers = self._databases.to_compare(limits.DIGEST_DATABASES_MAX)
                if numbers or not self.replica.upgrade.unmigrated:
                    self.writer.propose(encode(DigestAsked(tuple(numbers))))

    def _look_for_divergence(self) -> None:
        if (divergence := self.watch.divergence()) is not None:
            self._give_up(divergence)

    def _fail_at(self, first: int, entry: Entry, error: Exception) -> NoReturn:
        """End this process with the next remedy for a failed entry (``failed_entry.py``)."""
        last = entry.index
        text = failure_text(first, last, self.replica.failed_databases(), error)
        is_repeated = last <= self.host.failed_index
        is_refused = isinstance(error, GraphError) and not isinstance(error, CorruptionError)
        state = self.replica.soft_state
        # A later leader may be about to fail at the same entry.
        has_executed = state.leader not in (0, self.host.server_id) and state.term == entry.term
        if has_executed and (is_repeated or is_refused):
            self._give_up(Divergence(last, last, text))
        self.host.entry_failed(last, awaits_leader=text if is_repeated else "")
        raise EntryFailed(repeated_failure_text(text, last) if is_repeated else text) from error

    def _give_up(self, divergence: Divergence) -> NoReturn:
        log.critical("this server has diverged and stops serving", found=divergence.found)
        self.host.diverged(divergence)
        raise Diverged(divergence.found)


def _stuck_notes(texts: list[str]) -> list[ServerNote]:
    if len(texts) > STUCK_NOTES_MAX:
        texts[STUCK_NOTES_MAX:] = [
            f"{len(texts) - STUCK_NOTES_MAX:,} more background tasks are stuck"
        ]
    return [ServerNote(NoteKind.STUCK, text) for text in texts]
