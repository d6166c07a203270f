"""The work of a server's two stateful lanes: writing the log, and running the state machine.

A *lane* is a task queue of the server loop (``mailbox.py``). ``LogThread`` appends entries to the
write-ahead log and syncs them. ``MachineThread`` applies committed entries, and takes and installs
snapshots. Each lane owns its data, and reports its progress to the Raft core through the mailbox.

A *checkpoint* is a snapshot that stores only changed blocks, and an *image* is one that stores the
whole graph. ``Compaction`` decides when a snapshot is due, and how much log stays after it.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from rayft.actors.base import limits
from rayft.actors.base.confinement import LOG, MACHINE, any_thread, confined_to
from rayft.actors.base.errors import DirectoryRefused, NoDiskRoom, Restart
from rayft.actors.base.logs import log, new_thread
from rayft.actors.base.throttle import Throttle
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.health.meters import DiskMeter
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    SendAuxiliary,
    SnapshotPiece,
    SnapshotPieceWanted,
)
from rayft.actors.database.rpc.repair_messages import RepairMessage
from rayft.actors.database.server.adoption import Adoption
from rayft.actors.database.server.deferred_merges import DeferredMerges
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.state_machine.without_graph.witness import WitnessMachine
from rayft.actors.database.storage.compaction import IDLE_SECONDS, Compaction
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.disk_probe import DiskProbe
from rayft.actors.database.storage.roots import ChangedRoots, Roots
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore, mark_of
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.errors import CodecError
from rayft.actors.raft.messages import (
    Entry,
    Persisted,
    SnapshotChunk,
    SnapshotChunkRead,
    SnapshotRefused,
    SnapshotRestored,
    SnapshotSaved,
    SnapshotSkipped,
)
from rayft.actors.raft.ready import (
    HardState,
    RefusalReason,
    SnapshotMark,
    SnapshotWanted,
    SoftState,
)
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.stored.searches import has_unstored_searches
from rayft.graph.storage.writes.index_maintenance import BUILDING

# A follower applies entries that nobody waits for in batches (*runs*) of this size. If elected, it
# must first apply its pending run, which takes about 50 ms.
RUN_BYTES_MAX = 64 * 1024
# The smaller batch size of a follower that serves reads, since a read waits for the pending batch.
READ_RUN_BYTES_MAX = 8 * 1024
# A follower applies a batch above this size in another thread. In the server loop it would delay
# acknowledgements by some milliseconds.
LONG_RUN_BYTES = 4 * 1024
# The limit on entries in a batch. With more unapplied, the server would count as busy in an
# election.
RUN_ENTRIES_MAX = UNAPPLIED_MAX // 2
# The delay after the last append before the commit index is written by itself.
COMMIT_INDEX_DELAY_SECONDS = 0.1
# The chunk size of snapshots sent to a quarantined server. It equals Raft's snapshot chunk size.
SNAPSHOT_PIECE_BYTES = 256 * 1024
# At shutdown, deferred merges may use the time for the last snapshot divided by this.
_MERGING_TIME_DIVISOR = 4


def start_thread(name: str, task: Task) -> None:
    """Run ``task`` in a thread of its own, which ends with the process."""
    new_thread(name, task).start()


class LogThread:
    """The log's thread: appends entries, and syncs once for all appends that are waiting.

    It implements ``event_loop.Log``. The commit index is written with the next append, or by itself
    after a pause. ``meter`` times all of the thread's work, so a blocked write counts like a
    blocked sync.
    """

    def __init__(
        self,
        wal: WriteAheadLog,
        snapshots: SnapshotStore,
        mailbox: Mailbox,
        install: Callable[[str, SnapshotMark], None],
        meter: DiskMeter,
        probe: DiskProbe | None = None,
    ) -> None:
        self._meter = meter
        self._probe = probe
        self._is_probing = False  # a probe is queued, or waits for its sync
        self._is_sample = True  # the step under way only appends to the log, or probes
        self._wal = wal
        self._committed = 0  # set by the loop, read by this thread
        self._last_index = 0
        self._snapshots = snapshots
        self._post = mailbox.post
        self._lane = mailbox.log
        self._install = install
        self._unsynced: list[int] = []  # the sequence numbers of the writes that await a sync
        self._closing = threading.Lock()

    def close(self) -> None:
        """Close the log, after the server loop has stopped. Several threads may do so at once."""
        with self._closing:
            self._wal.close()
            if self._probe is not None:
                self._probe.close()

    def _submit(self, task: Task, *, is_sample: bool = False) -> None:
        """Queue a task for the log's thread. With ``is_sample``, its time measures the disk."""

        def timed() -> None:
            self._meter.begin()
            if not is_sample:
                self._is_sample = False
                self._meter.expect_several_syncs()
            task()

        self._lane.submit(timed)

    def probe(self) -> None:
        """Give an idle disk something to write and to sync, which shows whether it still works."""
        if self._probe is not None and not self._is_probing:
            self._is_probing = True
            self._submit(self._probe.write, is_sample=True)

    def write(
        self,
        sequence: int,
        hard_state: HardState | None,
        reset: SnapshotMark | None,
        entries: Sequence[Entry],
    ) -> None:
        """Queue an append to the log. ``Persisted(sequence)`` is posted once it is synced."""

        def task() -> None:
            if hard_state is not None or reset is not None or entries:
                self._wal.note_committed(self._committed)
                self._wal.append(hard_state, entries, reset)
            if reset is not None or entries:
                self._last_index = entries[-1].index if entries else 0
            self._unsynced.append(sequence)

        self._submit(task, is_sample=hard_state is None)  # a new term or vote takes several syncs

    def committed(self, index: int) -> None:
        """Record the commit index for the next write, without waking the thread."""
        self._committed = index

    @confined_to(LOG)
    def sync(self) -> float:
        """Sync after a batch of tasks. Returns the seconds after which to be called again, or 0."""
        self._meter.begin()
        has_synced = bool(self._unsynced)
        if self._probe is not None and self._probe.is_written:
            self._probe.sync()
            self._is_sample &= not has_synced
            self._is_probing = False
            has_synced = True
        seconds = self._sync_log()
        # Without probes, the time of the last large write would describe an idle disk for ever.
        self._meter.end(is_sample=has_synced and self._is_sample and self._probe is not None)
        self._is_sample = True
        return seconds

    def _sync_log(self) -> float:
        """Sync and acknowledge the pending writes; without any, write the commit index."""
        if not self._unsynced:
            if self._wal.note_committed(self._committed):
                # No sync here: the operating system flushes it eventually.
                self._wal.append(None, ())
            return COMMIT_INDEX_DELAY_SECONDS if self._committed < self._last_index else 0.0
        self._wal.sync()
        sequences = self._unsynced
        self._unsynced = []
        for sequence in sequences:
            self._post(Persisted(sequence), wakes=False)
        return COMMIT_INDEX_DELAY_SECONDS

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        """Queue the writing of a chunk of the leader's snapshot, and install it after the last."""

        def task() -> None:
            # The offset from which this server needs more. It may have later blocks already.
            wanted = min(self._snapshots.receive(chunk.offset, chunk.data), chunk.total - 1)
            if not chunk.last:
                # The next chunk is already requested, so skip ahead only if that saves a whole
                # chunk.
                if wanted >= chunk.offset + 2 * len(chunk.data):
                    self._post(SnapshotSkipped(chunk, wanted))
                return
            mark = SnapshotMark(chunk.index, chunk.snapshot_term)
            # The term of the leader that sent it may not be durable yet.
            self._wal.sync()
            try:
                name = self._snapshots.finish()
            except DirectoryRefused as error:
                log.warning("a snapshot from the leader is damaged", error=str(error))
                self._post(SnapshotRefused(*mark))
                return
            self._install(name, mark)

        self._submit(task)

    def read_chunk(self, wanted: SnapshotWanted) -> None:
        """Queue the reading of a snapshot's chunk that the Raft core wants to send."""

        def task() -> None:
            name = self._snapshots.lend(wanted.peer, wanted.index, wanted.term)
            if name is not None and (chunk := self._read(name, wanted, wanted.max_bytes)):
                index, term, offset, total, data = chunk
                last = offset + len(data) == total
                self._post(SnapshotChunkRead(wanted.peer, index, term, offset, data, last, total))

        self._submit(task)

    def send_snapshot_piece(
        self, peer: int, wanted: SnapshotPieceWanted, on_missing: Callable[[int], None]
    ) -> None:
        """Send a peer a chunk of a snapshot, or call ``on_missing`` if none is new enough."""

        def task() -> None:
            name = self._snapshots.lend(peer, wanted.index, wanted.term)
            if name is None or mark_of(name)[0] < wanted.at_least:
                on_missing(wanted.at_least)
            elif chunk := self._read(name, wanted, SNAPSHOT_PIECE_BYTES):
                self._post(SendAuxiliary(peer, SnapshotPiece(*chunk)))

        self._submit(task)

    def _read(
        self, name: str, wanted: SnapshotWanted | SnapshotPieceWanted, size: int
    ) -> tuple[int, int, int, int, bytes] | None:
        """Read a chunk of a snapshot, and return the fields of a ``SnapshotPiece``.

        The result is None if the file is missing or damaged. The peer then asks again.
        """
        index, term = mark_of(name)
        offset = wanted.offset if (index, term) == (wanted.index, wanted.term) else 0
        try:
            data = self._snapshots.chunk(name, offset, size)
            return index, term, offset, self._snapshots.size(name), data
        except FileNotFoundError, CorruptionError:
            return None

    def compact(self, keep_from: int) -> None:
        """Queue the removal of the log entries before ``keep_from``."""
        self._submit(lambda: self._wal.compact(keep_from))


class RepairHooks(Protocol):
    """The calls from the state machine's thread to ``repair.repairing.Repairer``."""

    def on_message(self, peer: int, message: RepairMessage) -> None: ...

    def on_unsavable(self, graph: int) -> None: ...

    def holds_checkpoint(self, *, is_needed: bool) -> bool: ...


class MaintenanceHooks(Protocol):
    """The calls from the state machine's thread to ``repair.maintenance.Maintenance``."""

    @property
    def repairer(self) -> RepairHooks: ...

    def applied(self, entries: Sequence[Entry]) -> None: ...

    def saved(self, index: int) -> None: ...

    def restored(self, index: int) -> None: ...


class MachineThread:
    """The state machine's thread, which also takes and installs snapshots.

    A snapshot is written by a thread of its own from a root, which costs nothing to take. That
    thread competes with all others for the interpreter, so a ``Throttle`` makes it pause after
    each piece (``pause`` does nothing by default).
    """

    def __init__(
        self,
        machine: StateMachine,
        snapshots: SnapshotStore,
        mailbox: Mailbox,
        on_failure: Callable[[BaseException], None],
        *,
        new_maintenance: Callable[[MachineThread], MaintenanceHooks],
        threshold: int,
        snapshot_index: int,
        spawn: Callable[[str, Task], None] = start_thread,
        clock: Callable[[], float] = time.monotonic,
        thread_time: Callable[[], float] = time.thread_time,
        pause: Callable[[float], None] = lambda _: None,
        server_id: int = 0,
        covered: Sequence[tuple[int, int]] = (),
    ) -> None:
        self.machine = machine
        self._snapshots = snapshots
        self._post = mailbox.post
        self.lane = mailbox.machine
        self._on_failure = on_failure
        newest = snapshots.newest()
        size = snapshots.size(newest) if newest is not None else 0
        copies = isinstance(machine, WitnessMachine)
        self._compaction = Compaction(
            threshold, snapshot_index, server_id, size, copies=copies, covered=covered
        )
        # Set once the shutdown snapshot is done or not needed.
        self._shutdown_snapshot_done = threading.Event()
        self._ending = False
        self.saving = False  # whether a snapshot is being written
        # A snapshot is due, and the replica is amid a transaction.
        self._awaits_transaction_end = False
        self._snapshot_did_not_fit = False  # the last snapshot that was due did not fit on the disk
        self._wanted_index = 0  # a snapshot of at least this log index is wanted
        self._needed_index = 0  # like ``_wanted_index``, but for a mandatory snapshot
        self._is_snapshot_forced = False  # a snapshot is wanted even if the log has not grown
        self._building_seen = -1  # ``BUILDING.progress`` at the last check for new indexes
        self._spawn = spawn
        self._clock = clock
        self._thread_time = thread_time
        self._pause = pause
        self._has_image = newest is not None and not snapshots.meta(newest).is_checkpoint
        self._applied_at = clock()
        # The entries to apply next. The loop appends them, and a task of the lane removes them.
        self._run: deque[Entry] = deque()
        self._run_bytes = 0
        self.is_short = False  # memory is short, so checkpoints come sooner and do not pause
        self.is_loading = False  # the log grows as quickly as in a bulk load
        self._merges_until = 0.0  # at shutdown: the time from which merges are deferred
        self._merges = DeferredMerges(lambda: snapshots.blocks.base.size, self._should_defer_merges)
        self.saved_count = 0
        # If True, the log keeps some entries that a snapshot covers, for lagging followers.
        self.may_have_followers = True
        # The number of dropped databases as of the newest snapshot.
        self._dropped_count = machine.replica.databases.dropped_count
        databases = machine.replica.databases
        self.adoption = Adoption(databases, snapshots.blocks, self.lane.submit, clock)
        self.maintenance = new_maintenance(self)

    # ----------------------------------------------------------------- server.Machine

    def apply(self, entries: Sequence[Entry]) -> None:
        """Queue entries to be applied in a batch, at once if the batch is full or awaited."""
        run = self._run
        self._run_bytes = sum([len(entry.data) for entry in entries], self._run_bytes if run else 0)
        run += entries
        bytes_max = READ_RUN_BYTES_MAX if self.machine.reading.is_in_use else RUN_BYTES_MAX
        has_room = self._run_bytes < bytes_max and len(run) < RUN_ENTRIES_MAX
        is_long = self._run_bytes > LONG_RUN_BYTES and not self.machine.replica.leading_term
        self.lane.submit_later(partial(self._apply, run), is_long=is_long)
        # Check for waiting reads only after queuing the task. A read that arrives after this check
        # is then queued behind the task.
        if not (has_room and self.machine.may_put_off(entries)):
            self._run = deque()
            # An ordinary task makes the lane run the deferred one now.
            self.lane.submit(lambda: None)

    @confined_to(MACHINE)
    def _apply(self, run: deque[Entry]) -> None:
        """Apply the queued entries.

        While a snapshot waits for a large transaction to end, they are applied one at a time.
        """
        entries = [run.popleft() for _ in range(len(run))]
        done_count = 0
        # A leader executes writes before they commit, so the writer's time counts as apply work.
        writer = self.machine.writer
        while done_count < len(entries):
            batch = (
                entries[done_count : done_count + 1]
                if self._awaits_transaction_end
                else entries[done_count:]
            )
            started = self._thread_time()
            done_count += len(batch)
            self.machine.apply(batch)
            self._applied_at = self._clock()
            self._compaction.work_seconds += self._thread_time() - started + writer.work_seconds
            writer.work_seconds = 0.0
            self._compaction.applied(batch)
            self.maintenance.applied(batch)
            self._maybe_save()

    def role_changed(self, state: SoftState) -> None:
        self._run = deque()  # later entries must not overtake this task
        self.lane.submit(lambda: self.machine.role_changed(state))

    def proposal_refused(self, token: int, reason: RefusalReason) -> None:
        self.lane.submit(lambda: self.machine.proposal_refused(token, reason))

    def reads_ready(self, reads: Sequence[tuple[int, int]]) -> None:
        self.machine.reading.confirmed(reads)

    def reads_failed(self, tokens: Sequence[int]) -> None:
        self.machine.reading.refused(tokens)

    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        if isinstance(message, RepairMessage):
            self.lane.submit(partial(self.maintenance.repairer.on_message, peer, message))
        else:
            self.lane.submit(partial(self.machine.on_auxiliary_message, peer, message))

    # ----------------------------------------------------------------- snapshots

    @property
    def takes_snapshots(self) -> bool:
        return self._compaction.is_enabled

    @property
    def snapshot_index(self) -> int:
        return self._compaction.snapshot_index

    @confined_to(MACHINE)
    def save_again(self) -> None:
        """Take a checkpoint soon, asking for an empty log entry if the log has not grown."""
        self._is_snapshot_forced = True
        self._maybe_save()

    @confined_to(MACHINE)
    def limit_log(self, bytes_max: int, kept_bytes_max: int) -> None:
        """Set the memory limits for the log."""
        self._compaction.bytes_max = bytes_max
        self._compaction.kept_bytes_max = kept_bytes_max
        self._maybe_save()

    @confined_to(MACHINE)
    def sweep(self, *, frees_memory: bool) -> None:
        """Take a checkpoint if writes have ended, or if it ``frees_memory`` that is needed."""
        compaction = self._compaction
        is_idle = self._clock() - self._applied_at >= IDLE_SECONDS
        compaction.is_in_burst &= not is_idle
        if compaction.incremental and not self.saving:
            self._record_built_indexes()
            self._record_deferred_merges()
            is_time = self.is_short or is_idle
            # The files of a dropped database are freed by the next checkpoint.
            databases = self.machine.replica.databases
            is_due = (
                compaction.leaves_much
                or databases.dropped_count > self._dropped_count
                # A database can be closed only once it is saved.
                or len(databases.unsaved) > limits.OPEN_DATABASES_MIN
            )
            if frees_memory or self._has_image or (is_time and is_due):
                self._wanted_index = max(self._wanted_index, self.machine.replica.applied_index)
        self._maybe_save()

    def _record_built_indexes(self) -> None:
        """Schedule a checkpoint for indexes built in the background, which no log entry shows."""
        replica = self.machine.replica
        progress = BUILDING.progress
        if self._compaction.incremental and progress != self._building_seen and not self.saving:
            self._building_seen = progress
            for database in list(replica.databases.open):
                if has_unstored_searches(database.head):
                    database.set_changed()
                    self._is_snapshot_forced = True

    def _record_deferred_merges(self) -> None:
        """Schedule a checkpoint for the merges that were deferred, once there is time for them."""
        if not self.saving and self._merges.mark_due(list(self.machine.replica.databases.open)):
            self._is_snapshot_forced = True

    def _should_defer_merges(self) -> bool:
        """Whether a checkpoint should defer the merging of relationship lists."""
        if self._ending:
            return self._clock() >= self._merges_until
        # A load whose writes are refused for lack of memory goes on after the checkpoint.
        return self.is_loading or bool(self.machine.room.memory_trouble)

    def _save_once_more(self) -> bool:
        """At shutdown, begin a snapshot if one is wanted; return whether one will come.

        If the log has not grown since the last snapshot, a new one needs an empty log entry first.
        Shutdown waits for that only in a cluster of one server, where the entry is sure to commit.
        """
        self._record_built_indexes()
        self._record_deferred_merges()
        self._maybe_save()
        awaits_entry = not self._compaction.lacks(self.machine.replica.applied_index)
        is_alone = not self.may_have_followers and self._compaction.incremental
        return self.saving or (
            self._is_snapshot_forced and awaits_entry and is_alone and self._snapshots.has_room()
        )

    @any_thread
    def save_now(self, at_least: int) -> None:
        """Take a snapshot now, unless there is one of log index ``at_least`` or later."""

        def task() -> None:
            self._wanted_index = self._needed_index = max(self._wanted_index, at_least)
            self._maybe_save()

        self.lane.submit(task)

    @any_thread
    def save_before_end(self, seconds: float) -> None:
        """Take a last snapshot if a restart would replay a long log; wait up to ``seconds``.

        Another thread calls this, and the server keeps running meanwhile.
        """

        def task() -> None:
            self._merges_until = self._clock() + seconds / _MERGING_TIME_DIVISOR
            self._ending = True
            replays = not isinstance(self.machine, WitnessMachine)
            # A server without followers takes a snapshot even for a short log. One entry after the
            # last snapshot would keep a whole log segment on disk, which each start reads.
            frees_log = not self.may_have_followers and (self.saved_count or self.saving)
            if self._compaction.leaves_much or frees_log:
                self._wanted_index = self.machine.replica.applied_index
            if not (self._save_once_more() and replays):
                self._shutdown_snapshot_done.set()

        self.lane.submit(task)
        if not self._shutdown_snapshot_done.wait(seconds):
            log.warning("no time for a snapshot: the next start has to apply the log")

    @confined_to(MACHINE)
    def _maybe_save(self) -> None:
        """Begin a snapshot if one is due or wanted, and nothing stands in its way."""
        replica = self.machine.replica
        compaction = self._compaction
        self._awaits_transaction_end = False
        compaction.incremental = self.machine.has_graph and compaction.is_enabled
        if not replica.may_be_saved:
            return
        self._wanted_index = max(self._wanted_index, replica.upgrade.migrated_past_index)
        has_blocks = replica.restore_parts.wants_checkpoint or replica.arrivals.wants_checkpoint
        if has_blocks or (self._is_snapshot_forced and not self.saving):
            self._wanted_index = self._needed_index = max(self._wanted_index, replica.applied_index)
            if self._is_snapshot_forced and not compaction.lacks(replica.applied_index):
                self.machine.ask_for_entry(replica.applied_index + 1)
        # The wanted index has been applied, and no snapshot covers it yet.
        wanted = self._wanted_index <= replica.applied_index and compaction.lacks(
            self._wanted_index
        )
        if self.saving or not (wanted or self._compaction.due):
            return
        is_needed = compaction.is_overdue or self.is_short or compaction.lacks(self._needed_index)
        if self.maintenance.repairer.holds_checkpoint(is_needed=is_needed):
            return
        if not self._snapshots.has_room():
            if not self._snapshot_did_not_fit:
                log.error("no snapshot is taken: the disk has no room for it")
            self._snapshot_did_not_fit = True
            return
        self._snapshot_did_not_fit = False
        # A witness has no graph, so it fetches its snapshot from another server.
        if isinstance(self.machine, WitnessMachine):
            self.saving = True
            self._is_snapshot_forced = False
            self._compaction.begin()
            self.machine.fetch(
                max(self._compaction.halfway, self._wanted_index), self._on_snapshot_fetched
            )
            return
        # The result is None while, for example, a large transaction is only partly applied.
        captured = self.machine.replica.capture()
        if captured is None:
            self._awaits_transaction_end = True
            return
        self.saving = True
        self._is_snapshot_forced = False
        self._compaction.begin()
        self._dropped_count = replica.databases.dropped_count
        self._spawn("snapshot", partial(self._save, *captured))

    def _save(self, meta: SnapshotMeta, roots: Roots) -> None:
        """Write a snapshot. It runs in a thread of its own."""
        try:
            started = self._clock()
            throttle = self.new_throttle()
            written = self._snapshots.write(meta, roots, throttle.rest, self._merges.defers)
            self._merges.end_checkpoint(roots.changes if isinstance(roots, ChangedRoots) else roots)
            seconds = round(self._clock() - started, 3)
            self._compaction.cost_seconds = seconds - throttle.paused_seconds
            log.info("snapshot saved", index=meta.index, seconds=seconds, **written.sizes())
            reopened = self.adoption.reopen(roots, written)
            done = partial(self._saved, meta)
            self.lane.submit(partial(self.adoption.begin, roots, written, reopened, done))
        except NoDiskRoom:
            self.lane.submit(partial(self._on_snapshot_failed, meta.index))
        except CorruptionError as error:
            log.error("no snapshot is taken", reason=error.message)
            if isinstance(error, DamageError) and error.graph is not None:
                self.lane.submit(partial(self.maintenance.repairer.on_unsavable, error.graph))
            self.lane.submit(partial(self._on_snapshot_failed, 0))
        except BaseException as error:
            self._on_failure(error)

    @confined_to(MACHINE)
    def _on_snapshot_failed(self, wanted: int) -> None:
        """Record that a snapshot has failed, and retry for index ``wanted`` once there is room."""
        self.saving = False
        self._wanted_index = wanted
        if self._ending:
            self._shutdown_snapshot_done.set()

    def _on_snapshot_fetched(self, meta: SnapshotMeta | None) -> None:
        if meta is None:  # Raft has installed another snapshot
            self.saving = False
        else:
            self._saved(meta)

    def new_throttle(self) -> Throttle:
        """Make a throttle for a background job that keeps an earlier state of the graphs in use."""
        return Throttle(self._clock, self._pause, self._is_urgent)

    def _is_urgent(self) -> bool:
        """Whether a snapshot must be written at full speed, without pauses for queries."""
        # ``frees_space`` means that an erasure or a full disk is waiting.
        is_awaited = self._ending or self._snapshots.blocks.frees_space
        lacks_room = self.is_short or bool(self.machine.room.disk_trouble)
        return is_awaited or lacks_room or (self.saving and self._compaction.is_outrun)

    @confined_to(MACHINE)
    def _saved(self, meta: SnapshotMeta) -> None:
        """Record a finished snapshot, and tell the Raft core how much of the log to keep."""
        self.saving = False
        self._has_image = not meta.is_checkpoint
        self.saved_count += 1
        self.machine.replica.restore_parts.adopt(self._snapshots.blocks.base)
        self.machine.replica.arrivals.blocks.adopt(self._snapshots.blocks.base)
        newest = self._snapshots.newest()
        self._compaction.at(meta.index, self._snapshots.size(newest) if newest is not None else 0)
        # Keep the log that followers, a snapshot being sent, and the log's archive still need.
        archiving = self.machine.archiving
        archived = self.machine.replica.archived.index
        fetched = archiving.archived_index if archiving.has_stopped else meta.index
        if self._snapshots.blocks.frees_space:
            archived = archiving.awaited_index
            fetched = 0
        keep_from = self._compaction.keep_from(
            meta.index,
            self._snapshots.lent(),
            archived,
            frees_space=self._snapshots.blocks.frees_space or not self.may_have_followers,
            fetched=fetched,
        )
        if self._compaction.unarchived != archiving.lost:
            archiving.lost = self._compaction.unarchived
            log.error("dropped log entries that were not archived", archived=archiving.lost)
        membership = meta.decoded_membership()
        self._post(SnapshotSaved(meta.index, meta.term, keep_from, membership))
        self.maintenance.saved(meta.index)
        # The snapshot that has just finished may be older than the one that shutdown needs.
        if self._ending and not self._save_once_more():
            self._shutdown_snapshot_done.set()

    def install(self, name: str, mark: SnapshotMark) -> None:
        """Load a snapshot that has arrived from the leader, and take its state."""

        def task() -> None:
            replica = self.machine.replica
            memory = self.machine.executor.memory
            try:
                if not (self._snapshots.meta(name).is_checkpoint or memory.has_room_for_graph()):
                    raise Restart(
                        "the server cannot hold both its graph and the received snapshot within "
                        "its memory limit"
                    )
                meta, roots = self._snapshots.read(name, graphs=replica.loads_graphs)
                membership = meta.decoded_membership()
                replica.restore(meta, roots)
            except (DirectoryRefused, CorruptionError, CodecError) as error:
                log.warning("a snapshot from the leader cannot be loaded", error=str(error))
                self._snapshots.remove(name)  # or the next start would begin from it
                self._post(SnapshotRefused(*mark))
                return
            self.maintenance.restored(meta.index)
            self.machine.restored()
            self._has_image = not meta.is_checkpoint
            self._compaction.at(meta.index, self._snapshots.size(name))
            self._snapshots.remove_older(name)
            log.info("snapshot installed", index=meta.index)
            self._post(SnapshotRestored(meta.index, meta.term, membership))

        self.lane.submit(task, is_long=True)
