"""Batches the leader's writes, proposes them to Raft, and answers them once committed.

COMMITs and autocommit writes wait in one queue. Whenever no batch is under way, all that wait are
executed in their order and proposed as one log entry. So batches grow with the load: one entry, one
sync and one message serve many transactions. If the other servers are far away, several batches are
under way at once. A transaction that fails is answered with its batch, too, because what made it
fail may not be committed yet.

A batch may have writes of any databases, and executes them database by database. If the queue is
longer than a batch, admission control chooses among the writes (``admission/``). No batch is
executed while a change of the directory is uncommitted, so no write can follow the drop of its
database in the log.

A slow write leaves the queue, runs in the background, and then returns (``long_writes.py``). If its
write set is large, the writes queued meanwhile go first, in an entry of their own. A write set of
several megabytes is proposed in parts, with other writes between them (``staging.py``).

The *directory* is the replicated list of databases. A *tenant* is a user of a database, among which
admission control shares processor time. A *speculation* is a proposal that the leader has applied
to its newest graphs (the *heads*), and that is not committed yet. The main loop is
``Writer.run_pending``.
"""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from math import inf
from operator import attrgetter

from rayft.actors.base import formats, limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.admission.fair_queuing import FairQueue
from rayft.actors.database.admission.job import FINISHING, Job
from rayft.actors.database.execution.context import OWN_GATEWAY, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.jobs import job_of, statement_of
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.scheduler import Replies
from rayft.actors.database.past.authors import ANONYMOUS, FOLLOWED, Author, encode_authors, naming
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ChangeLog
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.capacity_watch import CapacityWatch
from rayft.actors.database.state_machine.commit.cdc import capture
from rayft.actors.database.state_machine.commit.entry import Answer, DraftEntry, done
from rayft.actors.database.state_machine.commit.intake import Intake
from rayft.actors.database.state_machine.commit.long_writes import (
    LongWrite,
    LongWrites,
    WriteAttempt,
)
from rayft.actors.database.state_machine.commit.pipeline import CommitPipeline, check_size
from rayft.actors.database.state_machine.commit.runs import WriteRunner
from rayft.actors.database.state_machine.commit.staging import Staging
from rayft.actors.database.state_machine.commit.trigger_users import TriggerUsers
from rayft.actors.database.state_machine.commit.triggers import TriggerRunner
from rayft.actors.database.state_machine.commit.write import Write
from rayft.actors.database.state_machine.events import WriteProposal
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.log_commands import StagedPart
from rayft.actors.database.state_machine.replica import Replica, Speculation
from rayft.actors.database.statements.transaction_rows import connection_name
from rayft.actors.raft.ready import RefusalReason, Role
from rayft.actors.raft.window import overlapping_batches
from rayft.graph.errors import (
    CorruptionError,
    GraphError,
)
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.store import Root

_Jobs = list[Job[RequestContext]]
_Authors = Mapping[ServerDatabase, Sequence[RequestContext]]
_TRIGGER_RUN = naming("trigger")
# After this time, the next batch waits until the entries that were committed meanwhile are applied.
_RUN_SECONDS_MAX = 0.005
_AT_ONCE = 1e-9  # the delay that asks for another call right away, since 0 asks for none
_NUMBER = attrgetter("number")
_STEP_SECONDS = 0.00002  # about the time to commit one step of a write set


@confined_to(MACHINE)
class Writer:
    """Queues, executes and proposes the leader's writes."""

    def __init__(self, replica: Replica, executor: Executor, host: Host) -> None:
        self._replica = replica
        self._executor = executor
        self._host = host
        self._responder = executor.responder
        self._transactions = executor.transactions
        self._turns = executor.refresher.turns
        self._wall_clock = executor.wall_clock
        self._runtime = runtime = executor.runtime
        self._usage = runtime.usage
        self._clock = runtime.clock
        self._capture = partial(capture, runtime, executor.guard, host.server_id)
        self._mutex = threading.Lock()
        self._queue: FairQueue[RequestContext] = FairQueue()
        self._unblocked: set[Job[RequestContext]] = set()  # those that a long write had blocked
        self.waiting = 0  # the length of the queue, for use without the mutex
        self.waiting_bytes = 0
        self._has_quiet_write = False  # a quiet tenant has queued a write since the last batch
        self._bytes_of: dict[object, int] = {}  # ``waiting_bytes`` by database
        self.work_seconds = 0.0  # processor time since the checkpoint scheduler last reset it
        users = TriggerUsers(executor.binder, replica.databases)
        context_of = executor.context_of
        self.trigger_runner = TriggerRunner(
            executor.binder, users, context_of, executor.memory, self._clock
        )
        runner = WriteRunner(context_of, self.trigger_runner)
        self.long_writes = LongWrites(
            runtime, executor.scheduler, context_of, host.submit, runner, self._capture
        )
        # The version of the last proposal that changes the database directory.
        self._directory_version = 0
        self.room = CapacityWatch(replica, replica.databases, host, executor.memory, self._clock)
        self._generation = 0  # see ``WriteProposal``
        self._committed_at = -inf
        self._commit_seconds = 0.0  # the moving average of the time from proposal to commit
        self._staging = Staging()
        self._short_write_at = -inf  # when a batch without a long write was last proposed
        # Tasks that each wait until all proposals up to the given version are committed or undone.
        self._deferred_tasks: deque[tuple[int, Task]] = deque()

    # ----------------------------------------------------------------- the queue

    @property
    def waiting_count(self) -> int:
        """The number of writes that are queued or blocked by a long write. Thread-safe."""
        return self.waiting + self.long_writes.waiting_count

    @property
    def waits_since(self) -> float:
        """When the oldest write that waits for its turn was queued; ``inf`` if there is none."""
        with self._mutex:
            return min(self._queue.waits_since, self.long_writes.waits_since)

    @any_thread
    def submit(self, contexts: Iterable[RequestContext], *, admitted: bool = False) -> None:
        """Queue writes.

        Those whose parameters would take too much memory are refused, unless ``admitted``.
        """
        refused = []
        now = self._clock()
        with self._mutex:
            for context in contexts:
                job = job_of(Job, context, context)
                if admitted or self._has_room_for(job):
                    self._queue.put(job, now)
                    self._has_quiet_write |= self._usage.is_quiet(job.tenant)
                    self._update_queue_totals(job, 1)
                else:
                    refused.append(context)
        if refused:
            self._refuse(refused, Status.OVERLOADED)
        # The empty task wakes the state machine's thread.
        self._host.submit(lambda: None)

    def _has_room_for(self, job: Job[RequestContext]) -> bool:
        """Whether the queue's memory limit admits another request. The caller holds the mutex."""
        size = job.work.request.size
        bytes_max = limits.WAITING_WRITES_BYTES_MAX
        if not size or not self.waiting_bytes or self.waiting_bytes + size <= bytes_max:
            return True
        # A database with little in the queue may exceed the limit, so that others cannot starve it.
        is_modest = self._bytes_of.get(job.tenant.database, 0) * limits.RESERVE_PARTS < bytes_max
        return is_modest and self.waiting_bytes + size <= 2 * bytes_max

    def _update_queue_totals(self, job: Job[RequestContext], sign: int) -> None:
        """Count a write that enters the queue (1) or leaves it (-1). The caller holds the mutex."""
        self.waiting += sign
        if sign < 0 and self._unblocked:
            self._unblocked.discard(job)
        if size := sign * job.work.request.size:
            self.waiting_bytes += size
            if left := self._bytes_of.pop(job.tenant.database, 0) + size:
                self._bytes_of[job.tenant.database] = left

    @any_thread
    def resubmit(self, context: RequestContext) -> None:
        """Queue a write to which the queue's limits do not apply."""
        self.submit([context], admitted=True)

    def defer(self, task: Task) -> None:
        """Call ``task`` once all writes executed so far have been committed or undone."""
        self._deferred_tasks.append((self._replica.version, task))

    def run_pending(self) -> float:
        """Execute and propose waiting writes, up to the limit on uncommitted batches.

        Returns the seconds after which to call it again, or 0 if only an event can bring work.
        """
        while self._deferred_tasks and self._replica.is_settled(self._deferred_tasks[0][0]):
            _, task = self._deferred_tasks.popleft()
            task()
        if self.waiting and self._replica.soft_state.role is not Role.LEADER:
            self._refuse(self._remove_queued(lambda _: True), Status.NOT_LEADER)
        long_writes = self.long_writes
        delay = 0.0
        end = self._clock() + _RUN_SECONDS_MAX
        while True:
            finished = long_writes.ready() if long_writes.writes else None
            has_work = finished or self.waiting
            if not has_work or not self.has_room() or self.changes_directory:
                break
            # A large write set is proposed in parts first. While the window of uncommitted parts is
            # full, only other writes proceed.
            if finished is not None and self._should_stage(finished):
                if not self._staging.window.is_full:
                    self._propose_part()
                    continue
                if not self.waiting:
                    break
                finished = None
            # Wait for more writes, unless a finished long write has already let a batch go first.
            gathers = finished is None or not finished.has_yielded
            if gathers and (delay := self._gathering_seconds()):
                break
            if finished is None:
                if delay := self._group_commit_delay():
                    break
            elif self.waiting and not finished.has_yielded and _is_large(finished):
                # The small writes that are waiting go first, once.
                finished.has_yielded = True
                finished = None
            else:
                long_writes.writes.remove(finished)
                self._requeue_blocked()
            self._execute(self._next_batch(), finished)
            if self.waiting and self._clock() > end:
                delay = _AT_ONCE
                break
        # Writes that a finished long write had blocked run before the next long write starts.
        # Otherwise they could starve.
        if long_writes.writes and not self._unblocked:
            long_writes.start_queued()
        return 0.0 if delay == inf else delay

    def _gathering_seconds(self) -> float:
        """How long writes accumulate before the next batch; ``inf`` to wait for a commit.

        A batch costs the same messages and syncs however small it is. So while one is uncommitted,
        the next waits, unless it is large already. If the majority is far away, a few batches are
        spread over each round trip.
        """
        pending = self._replica.pending
        if not pending or self._holds_awaited_lock():
            return 0.0
        round_trip_ms = self._host.round_trip().smoothed_ms
        # The number of additional batches that may be under way because the majority is distant.
        extra_batches = overlapping_batches(round_trip_ms)
        if self.waiting >= limits.OVERLAPPING_BATCH_MIN or self._fills_batch():
            batches = len(pending) - len(self._staging.window.inflight)
            return 0.0 if batches < limits.LARGE_BATCHES_MAX + extra_batches else inf
        if (
            not extra_batches
            or sum([len(one.payload) for one in pending]) > limits.OVERLAPPING_BYTES_MAX
        ):
            return inf
        due = pending[-1].proposed_at + round_trip_ms / 1000 / (extra_batches + 1)
        return max(due - self._clock(), 0.0)

    def _holds_awaited_lock(self) -> bool:
        """Whether a queued COMMIT holds a lock or a turn for which another transaction waits."""
        if self._turns.await_commit():
            return True
        with self._mutex:
            first = [job.work for job in islice(self._queue, limits.OVERLAPPING_BATCH_MIN)]
        return any(
            one.database.locks.blocks_others(one.transaction)
            for one in first
            if one.database.locks.waiting and one.transaction is not None
        )

    @property
    def _batch_seconds_max(self) -> float:
        """The processor time that one batch may take. It is less while tenants compete."""
        if not self._usage.is_shared:
            return limits.WRITE_BATCH_SECONDS_MAX
        # Few batches may be uncommitted, so small ones would leave the leader idle beside slow
        # disks or distant servers.
        seconds = self._commit_seconds / (2 * limits.LARGE_BATCHES_MAX)
        return min(max(seconds, limits.SHARED_BATCH_SECONDS_MAX), limits.WRITE_BATCH_SECONDS_MAX)

    def _fills_batch(self) -> bool:
        """Whether the waiting writes would take all the processor time that a batch may have."""
        with self._mutex:
            return self.waiting > 1 and self._queue.expected_seconds >= self._batch_seconds_max

    def _next_batch(self) -> _Jobs:
        """Take the writes of one batch from the queue, in the order of their arrival."""
        with self._mutex:
            jobs = self._queue.take(self._clock(), limits.WRITE_BATCH_MAX, self._batch_seconds_max)
            jobs.sort(key=_NUMBER)
            if self._unblocked:
                jobs.sort(key=lambda job: job not in self._unblocked)
            self._has_quiet_write = False
            for job in jobs:
                self._update_queue_totals(job, -1)
        return jobs

    def _should_stage(self, write: LongWrite) -> bool:
        """Whether to propose another part of a finished write's write set next.

        The first call for an attempt decides whether the write set is staged in parts at all.
        """
        attempt = write.finished
        if not attempt.was_considered:
            attempt.was_considered = True
            if self._gains_by_staging(write.context.database, attempt):
                self._staging.begin(attempt, self._clock() * 1000)
        return self._staging.lacks_parts_of(attempt)

    def _propose_part(self) -> None:
        """Propose the waiting writes, and then the next part of the write set that is staged."""
        if self.waiting:
            self._execute(self._next_batch())
        is_distant = overlapping_batches(self._host.round_trip().smoothed_ms) > 0
        part = self._staging.next_part(is_distant=is_distant)
        self.propose(log_commands.encode(part))
        self._staging.window.sent(self._replica.version, len(part.data), self._clock() * 1000)

    def _has_other_writers(self) -> bool:
        """Whether any client is writing besides those whose writes are long writes."""
        return (
            bool(self.waiting) or self._clock() - self._short_write_at < limits.OTHER_WRITES_SECONDS
        )

    def _would_stage(self, database: ServerDatabase, size: int) -> bool:
        """Whether a write set of ``size`` bytes is proposed in parts, if it is a long write's.

        A leader with followers stages even while nobody else writes, since a link may be so thin
        that somebody begins to before the write is committed.
        """
        has_others = self._has_other_writers()
        if not (has_others or len(self._host.voters()) > 1) or self.room.disk_refusal:
            return False
        return self._staging.is_worthwhile(size, has_others=has_others)

    def _gains_by_staging(self, database: ServerDatabase, attempt: WriteAttempt) -> bool:
        """Whether to propose a write set in parts, because one entry would delay other writes.

        A write set is staged only if it will be accepted, and will not be encoded again.
        """
        size = len(attempt.part.encoded)
        is_final = attempt.part.is_captured or database.head.changes.mode == OFF
        if (
            attempt.error is not None
            or not is_final
            or not database.is_open
            or not self._would_stage(database, size)
        ):
            return False
        try:
            check_size(size)
            self.room.check(database, attempt.part.write_set, size)
        except GraphError:
            return False  # the request is refused when it is executed
        return True

    def _discard_staged(self) -> None:
        """Discard the staged parts of an abandoned write on all servers; they block snapshots."""
        ready = self.long_writes.ready()
        if ready is None or ready.attempt is not self._staging.attempt:
            self._staging.end()
            if self._replica.staged.size and self.has_room():
                self.propose(log_commands.encode(StagedPart(0, memoryview(b""))))

    def _group_commit_delay(self) -> float:
        """The seconds to delay the batch so that more writes can join it; 0 for no delay.

        Among many reads, writes come one by one, and a batch for each would cost more than the
        writes themselves. Transactions that wait for a lock cannot join the batch. A quiet tenant's
        write is not delayed for the sake of a busy one's.
        """
        if self._replica.pending:  # the writes have gathered already
            return 0.0
        with self._mutex:
            first = next(iter(self._queue), None)
        if first is None or self._unblocked or self._has_quiet_write or self._fills_batch():
            return 0.0
        writes = self.waiting
        now = self._clock()
        locks = first.work.database.locks
        # Delay only if enough other transactions have begun recently, and so may commit soon.
        wanted = writes + locks.waiting + limits.GROUP_COMMIT_SIBLINGS_MIN
        since = now - limits.GROUP_COMMIT_SIBLING_AGE_SECONDS_MAX
        if (
            writes < limits.GROUP_COMMIT_WRITES
            and self._transactions.have_begun(wanted, since)
            and not self._holds_awaited_lock()
        ):
            return max(first.work.received + limits.GROUP_COMMIT_SECONDS_MAX - now, 0.0)
        return 0.0

    def _requeue_blocked(self) -> None:
        """Requeue at the front the writes that were blocked by a long write, which has ended."""
        held = self.long_writes.held
        self.long_writes.held = []
        with self._mutex:
            for context in held:
                job = job_of(Job, context, context)
                job.priority = FINISHING + 1
                self._queue.put(job, self._clock())
                self._unblocked.add(job)
                self._update_queue_totals(job, 1)

    def sweep(self, now: float) -> None:
        """Refuse the writes that have timed out, or that wait for an unresponsive majority."""
        if overdue := self.long_writes.take_overdue(now):
            self._responder.reply_all([(c, self._executor.refusal(c, now)) for c in overdue])
            self._requeue_blocked()
        self._discard_staged()
        if self.is_late():
            self._refuse(self._remove_queued(lambda _: True), Status.OVERLOADED)
        elif not self._replica.leading_term:  # a new leader cannot commit its first entry
            self._refuse(
                self._remove_queued(lambda job: job.work.deadline < now), Status.NOT_LEADER
            )
        elif self.waiting and (gone := self._remove_queued(lambda job: job.is_abandoned(now))):
            self._responder.reply_all([(c, self._executor.refusal(c, now)) for c in gone])

    def _remove_queued(self, chosen: Callable[[Job[RequestContext]], bool]) -> list[RequestContext]:
        """Remove and return the queued writes for which ``chosen`` is true, in order of arrival."""
        with self._mutex:
            jobs = sorted(self._queue.remove(chosen, self._clock()), key=_NUMBER)
            for job in jobs:
                self._update_queue_totals(job, -1)
        return [job.work for job in jobs]

    def _refuse(self, contexts: Sequence[RequestContext], status: Status) -> None:
        if contexts:
            term = self._replica.soft_state.term
            self._responder.reply_all([(c, c.reply(status, term)) for c in contexts])

    # ----------------------------------------------------------------- executing

    def _execute(self, jobs: _Jobs, finished: LongWrite | None = None) -> None:
        """Execute a batch of writes, with a ``finished`` long write, and propose one log entry."""
        batch = DraftEntry()
        thread_time = self._runtime.thread_time
        contexts = [job.work for job in jobs]
        started = thread_time()
        run_seconds_before = [context.run_seconds for context in contexts]
        everything = contexts if finished is None else [finished.context, *contexts]
        for database, group in self._by_database(everything, batch).items():
            try:
                self._replica.take_lead(database)
            except CorruptionError as error:  # a damaged graph must not block other databases
                batch.at_once += [(context, context.error_reply(error)) for context in group]
                continue
            pipeline = self._pipeline(database, batch)
            Intake(pipeline, self._replica, self._executor, self.resubmit).take(group, finished)
        seconds = thread_time() - started
        if finished is None:
            self._charge_tenants(jobs, run_seconds_before, seconds)
        if batch.answers:
            written = [database for database in batch.written if not database.dropped]
            self.propose(batch.encode(self._staging), batch.answers, batch, written, batch.authors)
            self.work_seconds += seconds + (0.0 if finished is None else finished.finished.seconds)
            if finished is None:
                self._short_write_at = self._clock()
        if finished is not None and finished.attempt is self._staging.attempt:
            self._staging.end()
        if batch.at_once:
            self._responder.reply_all(batch.at_once)
        for task in batch.afterwards:
            task()
        batch.afterwards.clear()  # a task may refer to the batch, and that cycle would keep graphs

    def _charge_tenants(self, jobs: _Jobs, before: list[float], seconds: float) -> None:
        """Divide a batch's processor time among its writes, and charge their tenants.

        ``before`` has their earlier ``run_seconds``. A COMMIT counts by the size of its write set.
        """
        weights = [
            _estimated_seconds(job.work, earlier) for job, earlier in zip(jobs, before, strict=True)
        ]
        unit = seconds / (sum(weights) or 1.0)
        usage = self._usage
        with self._mutex:
            for job, weight in zip(jobs, weights, strict=True):
                self._queue.settle(job, unit * weight)
                usage.add(job.tenant, statement_of(job.work), unit * weight, is_short=True)

    def _by_database(
        self, contexts: list[RequestContext], batch: DraftEntry
    ) -> dict[ServerDatabase, list[RequestContext]]:
        """Resolve each request's database for the last time, and group the requests by database.

        Requests that cannot be resolved, or that were sent for another term, are refused.
        """
        groups: dict[ServerDatabase, list[RequestContext]] = {}
        replica = self._replica
        rebind = self._executor.rebind
        for context in contexts:
            if context.request.term != replica.leading_term:
                term = replica.soft_state.term
                batch.at_once.append((context, context.reply(Status.NOT_LEADER, term)))
            elif (refusal := rebind(context)) is not None:
                batch.at_once.append((context, refusal))
            else:
                context.bound_in = None
                groups.setdefault(context.database, []).append(context)
        return groups

    def _pipeline(self, database: ServerDatabase, entry: DraftEntry) -> CommitPipeline:
        return CommitPipeline(
            database,
            entry,
            self._capture,
            self.room,
            self.long_writes,
            self._would_stage,
            self._replica.format,
        )

    def exchange(self, database: ServerDatabase, root: Root) -> None:
        """Replace a database's whole graph, and restart its long writes. The caller proposes it."""
        self._replica.exchange(database, root)
        self.long_writes.restart(database)

    def commit_alone(self, database: ServerDatabase, write: Write) -> list[bytes]:
        """Accept a write that gets a log entry of its own, and return its encoded write sets.

        The caller must propose them at once. Raises ``GraphError``.
        """
        pipeline = self._pipeline(database, DraftEntry())
        pipeline.commit(write)
        pipeline.finish(write.confirmed)
        return pipeline.entered

    def propose_alone(self, database: ServerDatabase, write: Write) -> None:
        """Propose a command's write as a transaction, and answer it then. Raises ``GraphError``."""
        assert write.author is not None, "a client has sent the command"
        batch = DraftEntry()
        batch.written[database] = self.commit_alone(database, write)
        batch.succeed(done(write.author))
        authors = {database: [write.author]}
        self.propose(batch.encode(self._staging), batch.answers, batch, [database], authors)

    # ----------------------------------------------------------------- the log

    def has_room(self) -> bool:
        """Whether this server leads, and may propose another entry now."""
        return self.is_format_raised and self.may_raise_format()

    @property
    def is_format_raised(self) -> bool:
        """Whether the log has a format that this version writes. Until then, all writes wait."""
        return self._replica.format >= formats.OLDEST_PEER

    def may_raise_format(self) -> bool:
        """Whether this server leads, and its uncommitted proposals are neither many nor late."""
        room = len(self._replica.pending) < limits.SPECULATIONS_MAX
        return bool(self._replica.leading_term) and room and not self.is_late()

    def is_late(self) -> bool:
        """Whether the oldest uncommitted proposal has exceeded the replication timeout."""
        pending = self._replica.pending
        timeout = self._host.replication_timeout_s
        return bool(pending) and self._clock() - pending[0].proposed_at > timeout

    @property
    def changes_directory(self) -> bool:
        """Whether a change of the database directory, such as a DROP, is still uncommitted."""
        return bool(self._replica.pending) and self._replica.is_pending(self._directory_version)

    def extend_log(self, index: int) -> None:
        """Propose an empty entry if the log would otherwise end just before ``index``."""
        replica = self._replica
        is_needed = replica.applied_index + 1 == index and not replica.pending
        if is_needed and self.has_room() and self.room.has_disk_reserve():
            self.propose(log_commands.encode_transactions((), ()))

    def propose_directory(
        self,
        payload: bytes,
        answers: Sequence[Answer],
        written: Iterable[ServerDatabase] = (),
        authors: _Authors | None = None,
    ) -> None:
        """Propose a change of the database directory, and block all writes until it commits."""
        self.propose(payload, answers, written=written, authors=authors)
        self._directory_version = self._replica.version

    def propose(
        self,
        payload: bytes,
        answers: Sequence[Answer] = (),
        batch: DraftEntry | None = None,
        written: Iterable[ServerDatabase] = (),
        authors: _Authors | None = None,
    ) -> None:
        """Propose a command that is already applied to the heads of the ``written`` databases.

        ``answers`` are sent once it commits. The pasts of the databases record its ``authors``.
        """
        replica = self._replica
        now = self._clock()
        assert self.is_format_raised or log_commands.sets_format(payload)
        ids, keys = (batch.ids, batch.keys) if batch is not None else ([], {})
        version = replica.speculate(payload, now, answers, ids, keys, written)
        encoded = self._encode_authors(authors) if authors else b""
        entries = log_commands.split(payload, self._wall_clock.stamp_ms(), encoded)
        # Whether this batch closely follows the last commit, as in a steady stream of writes.
        in_stream = batch is not None and now - self._committed_at < limits.COMMIT_DELAY_MS / 1000
        self._host.post(
            WriteProposal(version, replica.leading_term, self._generation, entries, in_stream)
        )

    def _encode_authors(self, authors: _Authors) -> bytes:
        """Encode the authors for the databases that keep their past; empty if there are none."""
        commits = {
            database.record.number: [self._author(context) for context in contexts]
            for database, contexts in authors.items()
            if database.record.past_seconds
        }
        return encode_authors(commits) if commits else b""

    def _author(self, context: RequestContext) -> Author:
        """Describe who made a commit, for the database's history."""
        request, metadata = context.origin()
        if context.trigger:
            metadata = _TRIGGER_RUN
        elif type(request) is ChangeLog:
            metadata = FOLLOWED
        connection = ""
        if metadata in ANONYMOUS and context.gateway != OWN_GATEWAY:
            connection = connection_name(context.gateway, request.connection)
        return Author(self._executor.guard.identity(request), metadata, connection)

    def committed(self, speculation: Speculation, index: int) -> Replies:
        """Return the replies to the requests of a proposal that was committed at ``index``."""
        self._committed_at = self._clock()
        seconds = self._committed_at - speculation.proposed_at
        self._commit_seconds += (seconds - self._commit_seconds) / 8
        if self._staging.window.inflight:
            now_ms = self._committed_at * 1000
            trip = self._host.round_trip()
            has_others = self._has_other_writers()
            self._staging.committed(speculation.version, now_ms, trip, has_others=has_others)
        return [(context, reply(index)) for context, reply in speculation.answers]

    def refused(self, version: int, reason: RefusalReason) -> None:
        """Undo a proposal that was not appended, and all later ones, which build on it."""
        self._generation += 1
        self._staging.end()
        self._staging.window.reset()
        status = Status.OVERLOADED if reason is RefusalReason.OVERLOADED else Status.NOT_LEADER
        undone = self._replica.take_back(version)
        self._refuse(_contexts(undone), status)
        for database in {database for speculation in undone for database in speculation.views}:
            self.long_writes.restart(database)

    def stop_leading(self) -> None:
        """Drop the pending proposals unanswered: only the next leader can tell their outcome."""
        self._generation += 1
        self._staging.end()
        self._staging.window.reset()
        transactions = self._transactions
        dropped = self._replica.follow()
        log.info("lost the leadership", unknown_batches=len(dropped))
        transactions.close_writers()
        for context in _contexts(dropped):
            if context.transaction is not None:
                transactions.close(context.transaction)
        self._refuse(self.long_writes.take_all(), Status.NOT_LEADER)
        self._refuse(self._remove_queued(lambda _: True), Status.NOT_LEADER)


def _estimated_seconds(context: RequestContext, earlier_seconds: float) -> float:
    """Estimate the seconds that a write has just taken, to compare it with others in its batch."""
    work = None if context.transaction is None else context.transaction.work
    steps = 0 if work is None else len(work.write_set.steps)
    return context.run_seconds - earlier_seconds + _STEP_SECONDS * (1 + steps)


def _is_large(write: LongWrite) -> bool:
    return len(write.finished.part.encoded) > log_commands.FRAGMENT_BYTES


def _contexts(speculations: Iterable[Speculation]) -> list[RequestContext]:
    return [context for speculation in speculations for context, _ in speculation.answers]
