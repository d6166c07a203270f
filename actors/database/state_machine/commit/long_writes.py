"""Runs slow writes in the background, so that they do not block the queue of other writes.

Writes run one after the other in the state machine's thread. A write that exceeds a short time
limit there (its *trial*, see ``execution/scheduler.py``) is stopped, and becomes a *long write*. So
do a schema change of a large graph, and a COMMIT that is large or has slow triggers. A long write
runs in a query thread, on a fork of the *head*: the leader's newest graph, which includes
uncommitted writes. Its states are:

    queued      until no older long write that resembles it is left. Further runs of the same
                statement wait behind it in a backlog, and count as younger
    running     other writes go on, unless they would disturb its read set (``ReadSet``);
                those are *held* until it has ended
    capturing   if changes are captured, a query thread reads its before-images from the head. From
                now on, writes that would change those are held, too
    finished    its fork catches up with the other writes, and becomes the head
                (``graph/storage/write_fork.py``)

Nothing that a long write has read has changed when it ends, so it is serializable at its place in
the log.

Among long writes the older one wins. A finished write waits for older ones that it would disturb,
and younger ones that it disturbs are restarted. So the oldest always completes, and no deadlock is
possible.

A write *disturbs* a long write if it changes something in that one's read set. Two long writes
*resemble* each other if their patterns suggest that one will disturb the other
(``ReadSet.resembles``). *Before-images* are the old values that change data capture records. A
*tenant* is a user of a database.

``intake.py`` calls ``LongWrites.add``, and the writer's loop (``writer.py``) calls ``start_queued``
and ``ready``. For example, ``MATCH (p:Person) SET p.score = 0`` on millions of nodes becomes a long
write. ``CREATE (:Order)`` commits meanwhile, but ``CREATE (:Person)`` is held until it ends.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf

from cachetools import FIFOCache
from msgspec import Struct, field

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.admission.adaptive_lifo import AdaptiveLifoQueue
from rayft.actors.database.admission.job import Job
from rayft.actors.database.execution.context import ContextOf, OpenTransaction, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.isolation.turns import BATCH_BYTES_MIN
from rayft.actors.database.execution.jobs import job_of, tenant_of
from rayft.actors.database.execution.query_threads import give_way
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.execution.scheduler import Scheduler
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.state_machine.commit.cdc import Capture
from rayft.actors.database.state_machine.commit.runs import (
    WriteRunner,
    applied,
    own_fork,
    to_commit,
)
from rayft.actors.database.state_machine.commit.triggers import Supervision
from rayft.actors.database.state_machine.commit.write import Write, WritePart
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.gds.writing import deletes_nodes, is_blind, without_deleted_nodes
from rayft.graph.storage.capture.change_capture import Extent
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.compaction import compact
from rayft.graph.transactions.read_set import ReadSet, read_set_of

# The number of plans that are remembered as long-running.
REMEMBERED_MAX = 64
# How many times a query thread applies concurrent writes to a long write's fork. The state
# machine's thread applies those that arrive later.
CATCH_UP_ROUNDS = 8
# The fixed cost of applying a step, expressed as a number of rows.
ROWS_PER_STEP = 8
# A batch of ``CALL { } IN TRANSACTIONS`` with this many rows is a long write. Each batch may be
# quick, but one follows the other, and together they would occupy the state machine's thread.
BATCH_ROWS_MIN = 256
# A request of this size is a long write, too. Its inline trial would time out, and leave the values
# that it has written in the columns' append-only heaps.
_REQUEST_BYTES_MIN = 2**20
# A quick write that is wrongly treated as long may have to wait until another long write ends. So
# while a long write has been running for more than DOUBT_SECONDS, small requests get an inline
# trial even if their statement was slow before. The exception is a statement with at least
# DOUBT_BACKLOG_MAX runs waiting in its backlog.
DOUBT_SECONDS = 0.25
DOUBT_BACKLOG_MAX = 32


class WriteAttempt(Struct, eq=False):
    """One run of a long write. Its query thread fills it in, and then hands it to the writer."""

    start: Root
    version: int  # the database's version at ``start``
    newest_file: float = inf  # that of the database at ``start``; it changes with each adoption
    # The head's writes since ``start`` that the fork lacks; None once they exceed the size limit.
    missed: deque[WriteSet] | None = field(default_factory=deque)
    missed_bytes: int = 0
    missed_work: int = 0
    # Whether no node was deleted since ``leave_out_deleted``, which each run of the writer calls.
    are_nodes_checked: bool = False
    finished: bool = False
    was_considered: bool = False  # whether the writer has considered the finished attempt
    error: Exception | None = None
    write: Write = field(default_factory=lambda: Write(None))
    seconds: float = 0.0  # processor time, set if the attempt succeeded
    work: float = 0.0  # the estimated cost of applying the write set
    fork: WriteFork | None = None
    own: Root | None = None  # ``start`` with the writes of a COMMIT, if that was cheap to make
    # The entities whose before-images the write needs; None if the pipeline is to capture them.
    extent: Extent | None = None
    is_guarded: bool = False  # whether the capture has begun, so that ``extent`` must not change
    # Caches, for each older attempt, whether this one changes data that the older one reads.
    disturbs: dict[WriteAttempt, bool] = field(default_factory=dict)

    @property
    def part(self) -> WritePart:
        """The attempt's only write set with its keys; an empty one if it has written nothing."""
        return self.write.parts[0] if self.write.parts else WritePart(WriteSet(), set(), set())

    def catch_up(self) -> None:
        """Apply the head's newer writes to the fork.

        The fork is dropped instead if it is cheaper to apply this attempt's write set to the head.
        """
        missed = self.missed
        if missed is None or self.missed_work > self.work:
            self.fork = None
        elif self.fork is not None:
            self.fork.catch_up([missed.popleft() for _ in range(len(missed))])

    def leave_out_deleted(self, head: Root) -> None:
        """Remove from an algorithm's write set the nodes that were deleted while it ran."""
        if self.are_nodes_checked:
            return
        part = self.part
        if (remaining := without_deleted_nodes(part.write_set, head)) is not part.write_set:
            part.write_set = remaining
            part.encoded = b""
            self.fork = None
            self.write.parts = () if remaining.empty else (part,)
        self.are_nodes_checked = True

    def is_capture_changed_by(self, write_set: WriteSet, head: Root) -> bool:
        """Whether ``write_set`` changes before-images that this attempt has begun to capture."""
        extent = self.extent if self.is_guarded else None
        return extent is not None and extent.is_changed_by(write_set, head.schema)

    def drop_capture(self) -> None:
        """Discard before-images that are out of date, and leave the capture to the pipeline."""
        part = self.part
        part.write_set = replace(part.write_set, capture=b"")
        part.encoded = b""
        part.is_captured = False
        self.extent = None
        self.is_guarded = False

    def in_place_of(self, head: Root) -> Root | None:
        """Return ``head`` with this write applied, made from the attempt's fork.

        Returns None if the fork cannot be used. The caller must then apply the write set.
        """
        self.catch_up()
        return None if self.fork is None else self.fork.in_place_of(head)


class LongWrite(Struct, eq=False):
    """A write request that runs in the background. The object lasts through all its attempts."""

    context: RequestContext
    transaction: OpenTransaction
    read_set: ReadSet
    attempt: WriteAttempt | None = None  # None while it is queued
    attempts: int = 0
    started_at: float = inf  # when its last attempt began
    # Whether this write, once finished, has already let one batch of queued writes go first.
    has_yielded: bool = False
    backlog: object = None  # the key of the backlog that waits behind it while it has never started

    @property
    def finished(self) -> WriteAttempt:
        assert self.attempt is not None and self.attempt.finished, "it was ready"
        return self.attempt

    def is_disturbed_by(self, write_set: WriteSet) -> bool:
        attempt = self.attempt
        if attempt is None or (attempt.finished and attempt.error is not None):
            return False
        return self.read_set.is_disturbed_by(write_set, attempt.start)


@confined_to(MACHINE)
class LongWrites:
    """Runs a leader's long writes in the background, and holds the writes that they block.

    ``submit`` schedules a task in the state machine's thread.
    """

    def __init__(
        self,
        runtime: Runtime,
        scheduler: Scheduler,
        context_of: ContextOf,
        submit: Callable[[Task], None],
        runner: WriteRunner,
        capture: Capture,
    ) -> None:
        self._runtime = runtime
        self._scheduler = scheduler
        self._context_of = context_of
        self._submit = submit
        self.runner = runner
        self._capture = capture
        self.writes: list[LongWrite] = []  # the oldest first
        self.held: list[RequestContext] = []
        # By tenant and plan. A backlog exists as long as a write in ``writes`` has its key.
        self._backlogs: dict[object, AdaptiveLifoQueue[LongWrite]] = {}
        # The statements that were slow before: maps (database, plan) to the request's size.
        self._was_long: FIFOCache[object, int] = FIFOCache(REMEMBERED_MAX)

    # ----------------------------------------------------------------- which writes are long

    def expects_long(self, context: RequestContext) -> bool:
        """Whether an autocommit statement should run as a long write without an inline attempt."""
        prepared = context.prepared
        assert prepared is not None, "the dispatcher has prepared it"
        if prepared.kind == "schema":
            command = prepared.schema_command
            schema = context.database.head.schema
            reads_data = command.action == "create" or command.body is not None or schema.is_closed
            return reads_data and _is_large(context.database)
        if prepared.shape.analysed.uses_gds or _is_large_batch(context):
            return True
        backlogs = self._backlogs
        backlog = backlogs.get((tenant_of(context), _plan_key(context))) if backlogs else None
        is_in_doubt = self.writes and len(backlog or ()) < DOUBT_BACKLOG_MAX
        if is_in_doubt and self._is_worth_a_trial(context):
            return False
        # While the backlog surges, an inline run would probably be held for the long writes, and so
        # be wasted. Here and below, a request counts as similar if it is at least half as large.
        if backlog and backlog.is_surging(self._runtime.clock()):
            return 2 * context.request.size >= next(iter(backlog)).work.context.request.size
        size = self._was_long.get(_plan_key(context)) if self._was_long else None
        return size is not None and 2 * context.request.size >= size

    def _is_worth_a_trial(self, context: RequestContext) -> bool:
        """Whether a request's size says nothing about its cost, and an error would cost much."""
        since = self._runtime.clock() - DOUBT_SECONDS
        is_small = context.request.size < BATCH_BYTES_MIN
        return is_small and any(write.started_at < since for write in self.of(context.database))

    def is_long_commit(self, transaction: OpenTransaction) -> bool:
        """Whether applying an explicit transaction's writes would hold up other writes."""
        work = transaction.work
        recording = transaction.recording
        if work is None or recording is None:
            return False
        if recording.serializable:
            return recording.only_gds_writes and not work.write_set.empty
        write_set = work.write_set
        if write_set.projections:
            return True
        if write_set.entity_changes is not None:
            return len(write_set.steps) > limits.LONG_WRITE_ROWS_MIN
        if write_set.has_schema:
            return _is_large(transaction.database)
        return is_blind(write_set) or write_set.rows > limits.LONG_WRITE_ROWS_MIN

    def of(self, database: ServerDatabase) -> list[LongWrite]:
        """The long writes of one database. Those of different databases never conflict."""
        return [write for write in self.writes if write.context.database is database]

    def add(self, context: RequestContext, attempts: int = 0) -> None:
        """Queue a statement or a COMMIT as a long write. It must have had no effect yet."""
        transaction = context.transaction
        assert transaction is not None, "all writes of clients belong to one"
        transaction.on(Event.WAIT)
        write = LongWrite(context, transaction, self._read_set(context), None, attempts)
        if context.prepared is not None and context.on_reply is None and not attempts:
            write.backlog = tenant_of(context), _plan_key(context)
            if (backlog := self._backlogs.get(write.backlog)) is not None:
                job = job_of(Job, write, context)
                job.queued_at = self._runtime.clock()
                backlog.put(job)
                return
            self._backlogs[write.backlog] = AdaptiveLifoQueue()
        self.writes.append(write)

    def _queue_next_from_backlog(self, write: LongWrite) -> None:
        """Queue the next write from the backlog behind one that has started, or is dropped."""
        key = write.backlog
        write.backlog = None
        if key is None:
            return
        if backlog := self._backlogs[key]:
            self.writes.append(backlog.take(self._runtime.clock()).work)
        else:
            del self._backlogs[key]

    @property
    def waiting_count(self) -> int:
        """The number of writes that are queued or held. Any thread may call this."""
        queued = [write for write in self.writes if write.attempt is None]
        return len(self.held) + len(queued) + sum(map(len, list(self._backlogs.values())))

    @property
    def waits_since(self) -> float:
        """When the oldest write in a backlog was queued; ``inf`` if there is none."""
        return min([backlog.waits_since for backlog in self._backlogs.values()], default=inf)

    def _read_set(self, context: RequestContext) -> ReadSet:
        """A write's read set, including the properties that decide what its user may see."""
        assert context.transaction is not None, "every long write belongs to one"
        own_reads = _own_read_set(context)
        restrictions = self._context_of(context.transaction).limits.restrictions
        if restrictions is None or not restrictions.conditional:
            return own_reads
        keys: set[str | None] = {each.key for _, each in restrictions.conditional}
        return own_reads.joined(ReadSet(keys=keys, given=own_reads.links_any))

    def _record_duration(self, context: RequestContext, seconds: float) -> None:
        """Record whether a plan was slow, so that its next run starts as a long write."""
        if context.prepared is not None and not context.trigger:
            self._was_long.pop(_plan_key(context), None)
            if seconds > limits.TRIAL_SECONDS:
                self._was_long[_plan_key(context)] = context.request.size

    # ----------------------------------------------------------------- other writes

    def are_disturbed_by(self, database: ServerDatabase, write_set: WriteSet) -> bool:
        """Whether a write set would change a long write's outcome or capture, and so must wait."""
        return any(
            write.is_disturbed_by(write_set)
            or (write.attempt and write.attempt.is_capture_changed_by(write_set, database.head))
            for write in self.of(database)
        )

    def hold(self, context: RequestContext) -> None:
        """Hold back a write that has had no effect yet, until a long write has ended."""
        if context.transaction is not None:
            context.transaction.on(Event.WAIT)
        self.held.append(context)

    def note(self, database: ServerDatabase, write_set: WriteSet, size: int) -> None:
        """Record an accepted write set, so that running long writes can apply it to their forks."""
        for write in self.of(database):
            attempt = write.attempt
            if attempt is None:
                continue
            if attempt.is_capture_changed_by(write_set, database.head):  # this write cannot wait
                attempt.drop_capture()
            if attempt.are_nodes_checked and deletes_nodes(write_set):
                attempt.are_nodes_checked = False
            attempt.missed_bytes += size
            attempt.missed_work += _apply_cost(write_set)
            if attempt.missed_bytes > limits.MISSED_BYTES_MAX:
                attempt.missed = None
            elif attempt.missed is not None:
                attempt.missed.append(write_set)

    def restart(self, database: ServerDatabase, disturbing: WriteSet | None = None) -> None:
        """Restart the long writes whose outcome ``disturbing`` may change, or all if it is None."""
        for write in self.of(database):
            if disturbing is None or write.is_disturbed_by(disturbing):
                write.attempt = None

    # ----------------------------------------------------------------- running

    def start_queued(self) -> None:
        """Start the queued long writes that may run now, each on a fork of the newest graph."""
        considered: dict[ServerDatabase, list[LongWrite]] = {}
        # The server runs twice as many long writes as one database may, so that one database cannot
        # take all slots.
        free_slots = 2 * limits.LONG_WRITES_MAX
        for write in self.writes:  # the list grows meanwhile
            older = considered.setdefault(write.context.database, [])
            if not free_slots or len(older) == limits.LONG_WRITES_MAX:
                continue
            # A queued write starts unless an older one resembles it.
            if write.attempt is None and not any(
                other.read_set.resembles(write.read_set) for other in older
            ):
                database = write.context.database
                attempt = write.attempt = WriteAttempt(
                    database.head.fork(), database.version, database.newest_file
                )
                write.attempts += 1
                write.started_at = self._runtime.clock()
                if write.attempts == 1:
                    attempt.own = own_fork(write.transaction, attempt.start.fork)
                if attempt.start.triggers.by_name:
                    write.read_set = self.runner.trigger_runner.read_set(
                        write.context, self._read_set(write.context)
                    )
                write.transaction.on(Event.RUN)
                write.context.has_started = True  # other writes may be held for it from now on
                run = partial(self._run_attempt, write, attempt)
                self._scheduler.long(run, write.context, is_urgent=True)
                self._queue_next_from_backlog(write)
            older.append(write)
            free_slots -= 1

    def _run_attempt(
        self, write: LongWrite, attempt: WriteAttempt, context: RequestContext
    ) -> None:
        """Run one attempt of a long write on its fork, in a query thread."""
        runtime = self._runtime
        started = runtime.clock()
        cpu_started = runtime.thread_time()
        try:
            self._execute(write, attempt)
            for part in attempt.write.parts:
                give_way()
                root = applied(attempt.write, attempt.start)
                attempt.write.applied = None
                if attempt.start.changes.mode == OFF:
                    part.encoded = encode(part.write_set, matrices=True)
                else:
                    attempt.extent = Extent.of(attempt.start, part.write_set)
                # ``inf`` keeps the fork in use: applying a schema change again is the slow part.
                attempt.work = inf if part.write_set.has_schema else _apply_cost(part.write_set)
                # Compact the fork here: the head is not compacted while a long write runs, and the
                # next long write may begin right after this one.
                self._merge_sparse_chunks(write, attempt, root, runtime.clock() - started)
                if write.context.database.gains_by_compacting(root):
                    compact(root, pause=give_way)
                attempt.fork = WriteFork(root, part.write_set)
            for _ in range(CATCH_UP_ROUNDS):
                give_way()
                attempt.catch_up()
        except GraphError as error:
            attempt.error = error.with_traceback(None)  # see ``DraftEntry.fail``
        except Exception as error:
            attempt.error = error
        context.run_seconds += runtime.clock() - started
        self._submit(
            partial(
                self._on_attempt_finished, context, attempt, runtime.thread_time() - cpu_started
            )
        )

    def _merge_sparse_chunks(
        self, write: LongWrite, attempt: WriteAttempt, root: Root, seconds: float
    ) -> None:
        """Merge the sparse chunks of a write's fork, for about as long as the write has run.

        Later writes and the server's sweeps continue the work.
        """
        packer = write.context.database.packer
        clock = self._runtime.clock
        deadline = clock() + seconds

        def goes_on() -> bool:
            return clock() < deadline and not _should_stop(write, attempt)

        if packer is not None:
            with suppress(CorruptionError):  # the block store has already reported the damage
                packer.pack(root, goes_on=goes_on)

    def _execute(self, write: LongWrite, attempt: WriteAttempt) -> None:
        """Fill in ``attempt.write``: run the statement, or take over the writes of a COMMIT."""
        context = write.context
        transaction = write.transaction
        start = attempt.start
        # The database was dropped or stopped while the write was queued.
        if not context.database.is_available:
            raise context.database.unavailable()
        supervision = Supervision(partial(_should_stop, write, attempt))
        if context.prepared is not None:
            attempt.write = self.runner.run(context, start, supervision)
            return
        # A request without a prepared statement is the COMMIT of an explicit transaction.
        recording = transaction.recording
        view = transaction.view
        transaction.check_not_aborted()
        assert recording is not None, "a transaction is aborted before it is closed"
        with transaction.mutex:  # an attempt that was given up may not have ended yet
            if moves_to_head(transaction):
                supervision = supervision._replace(seconds=limits.SERIAL_TRIGGER_SECONDS_MAX)
                if view is None or view.version != attempt.version or not recording.obstacle:
                    recording.move_to(start)
            write_set = without_deleted_nodes(recording.work.write_set, start)
            write_set = to_commit(write_set, context.database, 0 if view is None else view.version)
            if not write_set.empty:
                attempt.write = Write(context, [WritePart(write_set, *recording.written.joined())])
        if attempt.own is not None:
            attempt.own.check(write_set)
            attempt.write.applied = attempt.own
            attempt.own = None
        if start.triggers.active:
            self.runner.fire(attempt.write, start, supervision)

    @confined_to(MACHINE)
    def _on_attempt_finished(
        self, context: RequestContext, attempt: WriteAttempt, seconds: float
    ) -> None:
        """Mark an attempt as finished, after ``seconds`` of processor time in its query thread."""
        attempt.finished = True
        if attempt.error is None:
            attempt.seconds = seconds
            self._record_duration(context, seconds)
            # A quick batch respects locks, as a short write does. If it meets one, it waits, and
            # then runs again as a short write.
            if seconds <= limits.TRIAL_SECONDS and _is_large_batch(context):
                assert context.transaction is not None, "every long write belongs to one"
                attempt.write.waits_for_locks = not context.transaction.has_outside_effects

    # ----------------------------------------------------------------- change capture

    def _begin_capture(self, write: LongWrite, attempt: WriteAttempt) -> None:
        """Have a query thread capture a finished write, if its database captures changes."""
        head = write.context.database.head
        if head.changes.mode == OFF:
            attempt.drop_capture()
            return
        attempt.finished = False
        attempt.is_guarded = True
        run = partial(self._run_capture, attempt, head.fork(), replace(attempt.part.write_set))
        self._scheduler.long(run, write.context, is_urgent=True)

    def _run_capture(
        self, attempt: WriteAttempt, before: Root, write_set: WriteSet, context: RequestContext
    ) -> None:
        """Add before-images to a copy of a write set, and encode it, in a query thread."""
        encoded = b""
        try:
            self._capture(before, write_set, context)
            give_way()
            encoded = encode(write_set)
        except GraphError as error:
            attempt.error = error.with_traceback(None)
        except Exception as error:
            attempt.error = error
        self._submit(partial(self._on_capture_finished, attempt, write_set, encoded))

    def _on_capture_finished(
        self, attempt: WriteAttempt, write_set: WriteSet, encoded: bytes
    ) -> None:
        """Store the result of ``_run_capture``, unless the capture was dropped meanwhile."""
        attempt.finished = True
        if attempt.is_guarded and attempt.error is None:
            part = attempt.part
            part.write_set = write_set
            part.encoded = encoded
            part.is_captured = True

    # ----------------------------------------------------------------- ending

    def ready(self) -> LongWrite | None:
        """The oldest long write that has finished, and need not wait for an older one.

        Such a write is captured first. That is left to the last, because it holds up other writes.
        """
        for write in self.writes:
            attempt = write.attempt
            if attempt is None or not attempt.finished:
                continue
            others = self.of(write.context.database)
            older = others[: others.index(write)]
            if attempt.error is not None or not any(self._disturbs_older(attempt, older)):
                if is_blind(attempt.part.write_set) and write.context.database.is_available:
                    attempt.leave_out_deleted(write.context.database.head)
                lacks_capture = attempt.extent is not None and not attempt.is_guarded
                is_accepted = attempt.error is None and write.context.database.is_available
                if lacks_capture and is_accepted and attempt.write.parts:
                    self._begin_capture(write, attempt)
                if attempt.finished:
                    return write
        return None

    @staticmethod
    def _disturbs_older(attempt: WriteAttempt, older: list[LongWrite]) -> Iterator[bool]:
        """For each older write that has started, yield whether ``attempt`` changes its input."""
        for write in older:
            if write.attempt is not None:
                if write.attempt not in attempt.disturbs:
                    attempt.disturbs[write.attempt] = write.is_disturbed_by(attempt.part.write_set)
                yield attempt.disturbs[write.attempt]

    def take_overdue(self, now: float) -> list[RequestContext]:
        """Remove and return the long and held writes that are aborted or timed out."""

        def is_overdue(context: RequestContext) -> bool:
            transaction = context.transaction
            assert transaction is not None, "all writes of clients belong to one"
            return transaction.aborted is not None or transaction.deadline < now

        return self._remove_where(is_overdue)

    def take_all(self) -> list[RequestContext]:
        """Remove and return all long and held writes. None of them has had an effect."""
        return self._remove_where(lambda _: True)

    def _remove_where(self, chosen: Callable[[RequestContext], bool]) -> list[RequestContext]:
        """Remove and return the held, queued and running writes for which ``chosen`` is true."""
        now = self._runtime.clock()
        taken = dict.fromkeys(filter(chosen, [*self.held, *(one.context for one in self.writes)]))
        for backlog in self._backlogs.values():
            jobs = backlog.remove(lambda job: chosen(job.work.context), now)
            taken |= dict.fromkeys([job.work.context for job in jobs])
        dropped = [write for write in self.writes if write.context in taken]
        self.held = [context for context in self.held if context not in taken]
        self.writes = [write for write in self.writes if write.context not in taken]
        for write in dropped:
            write.attempt = None  # this makes the attempt's query thread stop
            self._queue_next_from_backlog(write)
        return list(taken)


def moves_to_head(transaction: OpenTransaction) -> bool:
    """Whether COMMIT replays a transaction's statements on the leader's newest graph."""
    recording = transaction.recording
    return recording is not None and recording.serializable and not recording.only_gds_writes


def _own_read_set(context: RequestContext) -> ReadSet:
    """A request's own read set. That of a COMMIT is empty, unless it is serializable."""
    if context.transaction is not None and moves_to_head(context.transaction):
        # Long writes run one at a time if ``ReadSet.resembles`` holds, which needs a name in
        # ``mentioned``. The dummy name thus makes serializable commits run one at a time.
        return ReadSet(everything=True, mentioned={""})
    prepared = context.prepared
    if prepared is None or context.trigger:
        return ReadSet()
    return read_set_of(prepared, context.parameters)


def _should_stop(write: LongWrite, attempt: WriteAttempt) -> bool:
    return write.transaction.should_stop() or write.attempt is not attempt


def _is_large_batch(context: RequestContext) -> bool:
    """Whether a request has many rows or bytes, and has not yet waited for locks or a turn."""
    rows = 0 if context.prepared is None else context.prepared.argument.length
    is_large = rows >= BATCH_ROWS_MIN or context.request.size >= _REQUEST_BYTES_MIN
    return is_large and not context.has_queued


def _is_large(database: ServerDatabase) -> bool:
    head = database.head
    return head.node_count + head.relationship_count > limits.LONG_WRITE_ROWS_MIN


def _plan_key(context: RequestContext) -> object:
    assert context.prepared is not None, "the dispatcher has prepared it"
    return context.database.record.number, context.prepared.shape


def _apply_cost(write_set: WriteSet) -> int:
    """Estimate the cost of applying a write set, in rows."""
    return write_set.rows + ROWS_PER_STEP * len(write_set.steps)
