"""The leader's writes: executed on the head in batches, proposed, and answered when committed.

COMMITs and autocommit writes wait in one queue. Whenever no batch is under way, all that wait are
executed in their order and proposed as one log entry. So batches grow with the load: one entry, one
sync and one message serve many transactions. A transaction that fails is answered with its batch,
too, because what made it fail may not be committed yet.

A batch may have writes of any databases, and executes them database by database. While the queue is
longer than a batch, the writes of other databases go before those of the busy ones. No batch is
executed while a change of the directory is on its way, so none can follow its database's end.

A write that takes long leaves the queue, and comes back when it has run beside the others
(``execution/long_writes.py``). If it has many bytes, the writes that wait by then go before it, in
an entry of their own. If it has some megabytes, others go on between its parts (``staging.py``).

Of the transactions with one idempotency key at most one is ever executed. A key is looked up in
what is committed, in what is proposed, and in the batch itself. So it is decided here, once, in the
order of the log, and followers only record it.
"""

from __future__ import annotations

import threading
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import inf

from rayft.actors import formats, limits
from rayft.actors.execution.context import OpenTransaction, RequestContext, Stage
from rayft.actors.execution.database import Database
from rayft.actors.execution.executor import Executor
from rayft.actors.execution.failures import failure, no_room, transaction_gone
from rayft.actors.execution.long_writes import Attempt, LongWrite, LongWrites
from rayft.actors.execution.projections import changes_only_catalog
from rayft.actors.execution.results import reply_without_rows
from rayft.actors.execution.scheduler import Replies
from rayft.actors.logs import log
from rayft.actors.raft.ready import RefusalReason, Role
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Begin, ChangeLog, Settle
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.cdc import ChangeStream, WriteSets
from rayft.actors.state_machine.events import Proposal
from rayft.actors.state_machine.host import Host
from rayft.actors.state_machine.log_commands import Named, StagedPart, TransactionId
from rayft.actors.state_machine.replica import Replica, Speculation
from rayft.actors.state_machine.room_watch import RoomWatch
from rayft.actors.state_machine.staging import Staging
from rayft.graph.branches.prepared_merge import PreparedMerge
from rayft.graph.errors import (
    ConflictError,
    ConnectedNodeError,
    ConstraintError,
    CorruptionError,
    GraphError,
    LimitError,
    RequiredPropertyError,
)
from rayft.graph.privileges import Restrictions
from rayft.graph.restricted.view import restricted
from rayft.graph.storage.growth import growth_bytes
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys
from rayft.graph.values import UUID, NumberVector

__all__ = ["NEVER", "Writer", "done", "transaction_id"]


# The status code of a transaction that arrives after it was declared "not committed". Drivers do
# not retry it.
NEVER = "Neo.ClientError.Transaction.TransactionMarkedAsFailed"
# The format (``formats.py``) that VECTOR and UUID values came with.
_NEW_VALUES_SINCE = 2
# An index or constraint whose branch cannot become the head is built anew so often. A write that
# breaks the constraint is the usual reason. After that it is built on the head.
SCHEMA_ATTEMPTS_MAX = 3

# A request, and what makes its reply from the index at which its entry is committed.
Answer = tuple[RequestContext, Callable[[int], Reply]]


def done(context: RequestContext, status: Status = Status.DONE) -> Answer:
    """Make the answer to a write that has only a status and the log index, and no rows."""
    return context, partial(context.reply, status)


def transaction_id(context: RequestContext) -> TransactionId:
    """What the log records of a request, so that its gateway can ask for its outcome."""
    return TransactionId(context.gateway, context.request.id, context.request.acknowledged)


@dataclass(slots=True)
class _Batch:
    """The transactions of one log entry, while the leader executes them."""

    database: Database  # whose turn it is
    answers: list[Answer] = field(default_factory=list)
    at_once: Replies = field(default_factory=list)  # that do not depend on the entry
    ids: list[TransactionId] = field(default_factory=list)
    written: dict[Database, WriteSets] = field(default_factory=dict)
    keys: dict[bytes, bool] = field(default_factory=dict)  # settled here: committed, or never
    statements: list[RequestContext] = field(default_factory=list)  # autocommit, yet to be run

    @property
    def write_sets(self) -> WriteSets:
        """What the batch has written to the database whose turn it is."""
        return self.written[self.database]

    def encode(self, staging: Staging) -> bytes:
        keys = [Named(key, committed) for key, committed in self.keys.items()]
        encoded = [data for found in self.written.values() for _, data in found]
        numbers = [db.record.number for db, found in self.written.items() for _ in found]
        staged = bool(encoded) and staging.has_whole(encoded[0])
        return log_commands.encode_transactions(self.ids, encoded, keys, numbers, staged=staged)

    def fail(self, context: RequestContext, error: BaseException) -> None:
        reply = failure(context.request, error)
        # Its frames refer to it. That cycle would keep their graph until garbage is collected.
        error.__traceback__ = None
        self.answers.append((context, lambda _: reply))

    def succeed(self, answer: Answer, *, repeated: bool = False) -> None:
        context, _ = answer
        self.answers.append(answer)
        self.ids.append(transaction_id(context))
        transaction = context.transaction
        # A statement of many batches has no key, and can be terminated between them.
        if transaction is not None and context.on_reply is None:
            transaction.stage = Stage.EXECUTED
            if transaction.idempotency_key and not repeated:
                self.keys[self.database.scoped(transaction.idempotency_key)] = True


class Writer:
    """Queues, executes and proposes the leader's writes.

    It belongs to the state machine's thread; only ``submit`` may be called by others.
    """

    def __init__(self, replica: Replica, executor: Executor, host: Host) -> None:
        self._replica = replica
        self._executor = executor
        self._host = host
        self._clock = executor.runtime.clock
        self._changes = ChangeStream(replica, executor, host.server_id)
        self._mutex = threading.Lock()
        self.waiting: deque[RequestContext] = deque()
        self.waiting_bytes = 0
        self.long_writes = LongWrites(executor, host.submit)
        self._released = 0  # so many at the front of ``waiting`` were held by a long write
        self._busy: Collection[Database] = ()  # those that had much of the last batch
        self._ahead = 0  # so many at the front of ``waiting`` have overtaken the busy databases
        self._directory_version = 0  # of the last proposal that changes the directory
        self.room = RoomWatch(replica, host, executor.memory, self._clock)
        self._generation = 0  # see ``Proposal``
        self._committed_at = -inf
        self._staging = Staging()
        self._others_at = -inf  # when a batch without a long write was last proposed

    # ----------------------------------------------------------------- the queue

    @property
    def waiting_count(self) -> int:
        """How many writes are in the queue, or wait for a long write. Any thread may ask."""
        queued = [write for write in self.long_writes.writes if write.attempt is None]
        return len(self.waiting) + len(self.long_writes.held) + len(queued)

    def submit(self, contexts: Iterable[RequestContext], *, admitted: bool = False) -> None:
        """Queue writes, from any thread. Those beyond the limits are refused, unless ``admitted``.

        So neither the state machine nor the server loop has any work with an overload.
        """
        refused = []
        with self._mutex:
            for context in contexts:
                size = self.waiting_bytes + context.request.size
                overtakes = bool(self._busy) and context.database not in self._busy
                factor = 1 + overtakes
                full = len(self.waiting) >= factor * limits.WAITING_WRITES_MAX or (
                    self.waiting_bytes and size > factor * limits.WAITING_WRITES_BYTES_MAX
                )
                if full and not admitted:
                    refused.append(context)
                    continue
                self.waiting.insert(self._ahead if overtakes else len(self.waiting), context)
                self._ahead += overtakes
                self.waiting_bytes = size
        self._refuse(refused, Status.OVERLOADED)
        self._host.submit(lambda: None)

    def turn(self) -> float:
        """Execute and propose the waiting writes, as far as more batches may be in flight.

        Returns the seconds after which to call it again, or 0 if only an event can bring work.
        """
        if self._replica.soft_state.role is not Role.LEADER:
            self._refuse(self._take(lambda _: True), Status.NOT_LEADER)
        long_writes, delay = self.long_writes, 0.0
        while True:
            finished = long_writes.ready() if long_writes.writes else None
            if not ((finished or self.waiting) and self.has_room()) or self.changes_directory:
                break
            # A batch costs the same messages and syncs however small it is. So the next one gathers
            # while one is under way, unless it is large already.
            gathers = self._replica.pending and len(self.waiting) < limits.OVERLAPPING_BATCH_MIN
            if gathers and not (finished and finished.has_yielded):
                break
            if finished is None:
                if delay := self._group_commit_delay():
                    break
            elif self._is_to_stage(finished):
                if self.waiting:
                    self._execute(self._next_batch())
                self.propose(log_commands.encode_part(self._staging.next_part()))
                continue
            elif self.waiting and not finished.has_yielded and _is_large(finished):
                finished.has_yielded, finished = True, None
            else:
                long_writes.writes.remove(finished)
                self._release()
            self._execute(self._next_batch(), finished)
        # What one long write has held goes before the next one, or it might never have its turn.
        if long_writes.writes and not (self._released and self.waiting):
            long_writes.start_queued()
        return delay

    def _next_batch(self) -> list[RequestContext]:
        """Take the writes of one batch from the queue."""
        with self._mutex:
            count = min(len(self.waiting), limits.WRITE_BATCH_MAX)
            contexts = [self.waiting.popleft() for _ in range(count)]
            self.waiting_bytes -= sum([context.request.size for context in contexts])
            self._ahead, self._busy = max(self._ahead - count, 0), _busy_databases(contexts)
        self._released = max(self._released - count, 0)
        return contexts

    def _is_to_stage(self, write: LongWrite) -> bool:
        """Whether a part of a finished write is to be proposed next. The first call decides."""
        attempt = _attempt_of(write)
        if not attempt.has_had_turn:
            attempt.has_had_turn = True
            if self._gains_by_staging(write.context.database, attempt):
                self._staging.begin(attempt)
        return self._staging.lacks_parts_of(attempt)

    def _gains_by_staging(self, database: Database, attempt: Attempt) -> bool:
        """Whether others would wait for a write set, which the log will take as it is encoded."""
        size = len(attempt.encoded)
        has_others = self.waiting or self._clock() - self._others_at < limits.OTHER_WRITES_SECONDS
        if not has_others or size <= 2 * limits.STAGED_PART_BYTES:
            return False
        if self._replica.format < formats.STAGED_WRITES or self.room.disk_refusal:
            return False
        if attempt.error is not None or not database.is_open or self._changes.captures(database):
            return False
        try:
            _check_size(size)
            self.room.check(database, attempt.write_set, size)
        except GraphError:
            return False  # it is refused when it is executed
        return True

    def _discard_staged(self) -> None:
        """Have the servers discard parts whose write cannot go on, since they hold up snapshots."""
        ready = self.long_writes.ready()
        if ready is None or ready.attempt is not self._staging.attempt:
            self._staging.end()
            if self._replica.staged.size and self.has_room():
                self.propose(log_commands.encode_part(StagedPart(0, memoryview(b""))))

    def _group_commit_delay(self) -> float:
        """For how many seconds the waiting writes are to wait for further ones; 0 for none.

        Among many reads, writes come one by one, and a batch for each would cost more than the
        writes themselves. Transactions that wait for a lock cannot join the batch.
        """
        writes, now, locks = len(self.waiting), self._clock(), self.waiting[0].database.locks
        wanted = writes + locks.waiting + limits.GROUP_COMMIT_SIBLINGS_MIN
        since = now - limits.GROUP_COMMIT_SIBLING_AGE_SECONDS_MAX
        if writes < limits.GROUP_COMMIT_WRITES and self._executor.transactions.have_begun(
            wanted, since
        ):
            return max(self.waiting[0].received + limits.GROUP_COMMIT_SECONDS_MAX - now, 0.0)
        return 0.0

    def _release(self) -> None:
        """Put the writes that were held at the front of the queue, since a long write has ended."""
        held, self.long_writes.held = self.long_writes.held, []
        with self._mutex:
            self.waiting.extendleft(reversed(held))
            self.waiting_bytes += sum([context.request.size for context in held])
        self._released += len(held)

    def sweep(self, now: float) -> None:
        """Refuse the writes that wait for a majority which does not answer, or for too long."""
        if overdue := self.long_writes.take_overdue(now):
            self._executor.reply_all([(c, failure(c.request, error)) for c, error in overdue])
            self._release()
        self._discard_staged()
        if self.is_late():
            self._refuse(self._take(lambda _: True), Status.OVERLOADED)
        elif not self._replica.leading_term:  # a new leader cannot commit its first entry
            self._refuse(self._take(lambda context: context.deadline < now), Status.NOT_LEADER)

    def _take(self, chosen: Callable[[RequestContext], bool]) -> list[RequestContext]:
        if not self.waiting:
            return []
        with self._mutex:
            taken = list(filter(chosen, self.waiting))
            self.waiting = deque(context for context in self.waiting if not chosen(context))
            self.waiting_bytes -= sum([context.request.size for context in taken])
        return taken

    def _refuse(self, contexts: Sequence[RequestContext], status: Status) -> None:
        if contexts:
            term = self._replica.soft_state.term
            self._executor.reply_all([(c, c.reply(status, term)) for c in contexts])

    # ----------------------------------------------------------------- executing

    def _execute(self, contexts: list[RequestContext], finished: LongWrite | None = None) -> None:
        batch = _Batch(self._replica.databases.system)
        everything = contexts if finished is None else [finished.context, *contexts]
        for database, group in self._by_database(everything, batch).items():
            try:
                self._replica.take_lead(database)
            except CorruptionError as error:  # a graph that cannot be opened stops no other one
                batch.at_once += [(context, failure(context.request, error)) for context in group]
                continue
            batch.database, batch.written[database] = database, []
            for context in group:
                is_finished = finished is not None and context is finished.context
                try:
                    self._add(context, batch, finished if is_finished else None)
                except GraphError as error:
                    batch.at_once.append((context, failure(context.request, error)))
            self._run_statements(batch)
        if batch.answers:
            written = [database for database in batch.written if not database.dropped]
            self.propose(batch.encode(self._staging), batch.answers, batch, written)
            if finished is None:
                self._others_at = self._clock()
        if finished is not None and finished.attempt is self._staging.attempt:
            self._staging.end()
        self._executor.reply_all(batch.at_once)

    def _by_database(
        self, contexts: list[RequestContext], batch: _Batch
    ) -> dict[Database, list[RequestContext]]:
        """Sort requests by their databases, which are final from now on. Refuse the others."""
        groups: dict[Database, list[RequestContext]] = {}
        replica, rebind = self._replica, self._executor.rebind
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

    def _add(self, context: RequestContext, batch: _Batch, finished: LongWrite | None) -> None:
        """Add a request to a batch. Raises ``GraphError`` if it is refused untried.

        ``finished`` is given if the request has run as a long write.
        """
        request, transaction, database = context.request, context.transaction, batch.database
        key = transaction.idempotency_key if transaction is not None else b""
        if type(request) is not Begin or (
            key
            and any(key == other.request_as(Begin).idempotency_key for other in batch.statements)
        ):
            self._run_statements(batch)  # what comes now may depend on their outcome
        if type(request) is Settle:  # it is answered on a full disk, too, since it is small
            self._settle(context, request, batch)
            return
        if self.room.disk_refusal:
            raise no_room(self.room.disk_refusal)
        if type(request) is ChangeLog:
            self._change_log(context, batch)
            return
        assert transaction is not None, "all other writes belong to one"
        transaction.check_not_aborted()
        if key and self._is_repeated(context, key, batch):
            return
        if not (database.is_available and changes_only_catalog(context)):
            database.check_writable()
            self._changes.check_writable(database)
        long_writes = self.long_writes
        if not transaction.autocommit:
            if finished is None and long_writes.is_long_commit(transaction):
                long_writes.add(context)
            else:
                self._commit(context, transaction, batch, finished)
        elif finished is not None:
            self._finish_statement(finished, batch)
        elif long_writes.expects_long(context):
            long_writes.add(context)
        else:
            batch.statements.append(context)

    def _finish_statement(self, write: LongWrite, batch: _Batch) -> None:
        """Apply the writes of a long autocommit statement to the head, and add its answer."""
        attempt = _attempt_of(write)
        try:
            if not self._take_over(write, batch):
                return
        except Exception as error:
            self._rebuild_head(batch)
            batch.fail(write.context, error)
            return
        assert attempt.result is not None, "it has no error"
        answer = partial(self._executor.answer_write, write.context, attempt.result)
        batch.succeed((write.context, answer))

    def _take_over(self, write: LongWrite, batch: _Batch) -> bool:
        """Apply a long write to the head, or raise its error. False if it is to run again."""
        attempt, head = _attempt_of(write), batch.database.head
        write_set, encoded = attempt.write_set, attempt.encoded
        if attempt.error is not None:
            raise attempt.error
        if write_set.empty:
            return True
        root = attempt.in_place_of(head)
        if root is None and write_set.has_schema and write.attempts < SCHEMA_ATTEMPTS_MAX:
            self.long_writes.add(write.context, write.attempts)
            return False
        if self._changes.captures(batch.database):
            self._changes.capture(head, write_set, write.transaction)
            encoded = b""
        encoded = self._admit(batch.database, write_set, encoded)
        if root is None:
            head.apply(write_set)
        else:
            batch.database.head = root
        self._check_limit(batch, batch.database.head, [write_set])
        self.long_writes.restart(batch.database, write_set)
        self._enter(batch, write_set, encoded, attempt.keys)
        return True

    def _commit(
        self,
        context: RequestContext,
        transaction: OpenTransaction,
        batch: _Batch,
        finished: LongWrite | None,
    ) -> None:
        """Apply the write set of an explicit transaction to the head, unless it conflicts."""
        database, head = batch.database, batch.database.head
        try:
            if finished is not None:
                self._check_conflicts(transaction, _attempt_of(finished).keys)
                if self._take_over(finished, batch):
                    batch.succeed(done(context))
                return
            write_set, keys = self._final_write_set(transaction, batch)
            if self.long_writes.writes and self.long_writes.are_disturbed_by(database, write_set):
                self.long_writes.hold(context)
                return
            if not write_set.empty:
                if self._changes.captures(database):
                    self._changes.capture(head, write_set, transaction)
                encoded = self._admit(database, write_set)
                head.apply(write_set)
                self._check_limit(batch, head, [write_set])
                self._enter(batch, write_set, encoded, keys)
        except (RequiredPropertyError, ConnectedNodeError) as error:
            # Its own doing: a relationship that another one has attached meanwhile is a conflict.
            batch.fail(context, error)
        except ConstraintError as error:
            # Its statements kept the constraint on its view, so another transaction was first.
            # Run again, MERGE finds what is there, and CREATE is told that it exists.
            restrictions = self._executor.restrictions(transaction)
            hides = restrictions is not None and restrictions.hides
            taken = "An entity with the same unique value exists" if hides else error
            conflict = ConflictError(
                f"{taken}. It was created after this transaction had begun. Nothing of the "
                "transaction was done; run it again."
            )
            batch.fail(context, conflict)
        except Exception as error:
            if not isinstance(error, GraphError):  # a defect may have stopped half-way
                self._rebuild_head(batch)
            batch.fail(context, error)
        else:
            batch.succeed(done(context))

    def _final_write_set(
        self, transaction: OpenTransaction, batch: _Batch
    ) -> tuple[WriteSet, ConflictKeys]:
        """The write set that a transaction may commit now, and its conflict keys.

        Raises ``GraphError``.
        """
        database, view = batch.database, transaction.view
        recording, work = transaction.recording, transaction.work
        if work is None or view is None:  # another thread has closed it just now
            raise transaction_gone()
        write_set = work.write_set
        if recording is not None and database.conflicts.reaches(view.version):
            if batch.write_sets or view.version != database.version:
                write_set = recording.run_again(database.head.fork())
            return write_set, conflict_keys(write_set)
        keys = conflict_keys(write_set)
        self._check_conflicts(transaction, keys)
        return write_set, keys

    def _check_conflicts(self, transaction: OpenTransaction, keys: ConflictKeys) -> None:
        assert transaction.view is not None, "it has begun"
        if transaction.database.conflicts.conflict(transaction.view.version, keys):
            raise ConflictError(
                "Another transaction changed the same nodes or relationships since this one "
                "began. Nothing of it was done; run it again."
            )

    def _run_statements(self, batch: _Batch) -> None:
        """Run the autocommit writes that have gathered. Captured changes need them one by one."""
        contexts, batch.statements = batch.statements, []
        together = len(contexts) > 1 and not self._changes.captures(batch.database)
        if together and self._run(contexts, batch):
            return
        for context in contexts:
            self._run([context], batch)

    def _run(self, contexts: list[RequestContext], batch: _Batch) -> bool:
        """Run statements on the head. Returns False if they were undone, to be run one by one.

        That happens if the log cannot take them, or if one of them must wait for a long write.
        """
        database, long_writes = batch.database, self.long_writes
        captures = self._changes.captures(database)
        beside_long = long_writes.writes and long_writes.of(database)
        before = database.head.fork() if captures or beside_long else None
        try:
            outcome, overran = self._executor.run_on_head(contexts)
            write_sets = [write_set for _, write_set in outcome.writes]
            if overran and _has_gone_on(contexts, outcome.results, overran):
                self._rebuild_head(batch)
                if len(contexts) == 1:
                    long_writes.add(contexts[0])
                return False
            if before is not None and any(
                long_writes.are_disturbed_by(database, write_set) for write_set in write_sets
            ):
                database.head = before
                if len(contexts) == 1:
                    long_writes.hold(contexts[0])
                return False
            if captures and before and write_sets and contexts[0].transaction is not None:
                self._changes.capture(before, write_sets[0], contexts[0].transaction)
            encoded = [self._admit(database, write_set) for write_set in write_sets]
            _check_size(sum(map(len, encoded)))
            self._check_limit(batch, outcome.root, write_sets)
        except Exception as error:
            self._rebuild_head(batch)
            if len(contexts) == 1:
                batch.fail(contexts[0], error)
            return False
        database.head = outcome.root
        for write_set, data in zip(write_sets, encoded, strict=True):
            self._enter(batch, write_set, data, conflict_keys(write_set))
        for context, result in zip(contexts, outcome.results, strict=True):
            if not isinstance(result, GraphError):
                batch.succeed((context, partial(self._executor.answer_write, context, result)))
            elif context.transaction in overran:
                long_writes.add(context)
            else:
                batch.fail(context, result)
        return True

    def _admit(self, database: Database, write_set: WriteSet, encoded: bytes = b"") -> bytes:
        """A write set's bytes for the log. Raises ``GraphError`` if the servers cannot take it."""
        encoded = _encode(write_set, self._replica.format, encoded)
        self.room.admit(database, write_set, len(encoded))
        return encoded

    def _check_limit(self, batch: _Batch, root: Root, write_sets: Sequence[WriteSet]) -> None:
        """If write sets have grown ``root`` beyond its limit, undo them; raise ``GraphError``."""
        if batch.database.record.memory_bytes_max and any(
            growth_bytes(root, w) for w in write_sets
        ):
            try:
                batch.database.check_size(root)
            except GraphError:
                self._rebuild_head(batch)
                raise

    def _change_log(self, context: RequestContext, batch: _Batch) -> None:
        database = batch.database
        try:
            write_sets = self._changes.take(context)
            for write_set, encoded in write_sets:
                self.room.admit(database, write_set, len(encoded))
            self._check_limit(batch, database.head, [write_set for write_set, _ in write_sets])
        except Exception as error:
            self._rebuild_head(batch)
            batch.fail(context, error)
            return
        batch.write_sets.extend(write_sets)
        self.long_writes.note_unseen(database)
        for write_set, _ in write_sets:
            database.conflicts.record(database.version + 1, conflict_keys(write_set))
        batch.succeed(done(context))

    def apply_merge(
        self,
        context: RequestContext,
        parent: Database,
        merge: PreparedMerge,
        restrictions: Restrictions | None,
    ) -> list[bytes]:
        """Apply a merge to the parent's head, all or nothing, and return its bytes for the log.

        The caller must propose them at once. Raises ``GraphError``.
        """
        captures, encoded = self._changes.captures(parent), []
        merged = None if captures else merge.merged
        root = merged or parent.head.fork()
        for place, write_set in enumerate(merge.write_sets):
            if captures:
                self._changes.capture_for(root, write_set, context.request, context.received)
            encoded.append(self._admit(parent, write_set, merge.encoded[place] if merged else b""))
            _check_size(sum(map(len, encoded)))
            if merged is None:
                restricted(root, restrictions, writes=True).apply(write_set)
                root.changes = root.changes.applied(write_set, encoded[-1])
        limit = parent.record.memory_bytes_max
        if limit and any(growth_bytes(root, write_set) for write_set in merge.write_sets):
            parent.check_size(root)
        parent.head = root
        self.long_writes.note_unseen(parent)
        for keys in merge.keys:
            parent.conflicts.record(parent.version + 1, keys)
        return encoded

    def _enter(self, batch: _Batch, write_set: WriteSet, data: bytes, keys: ConflictKeys) -> None:
        """Add a write set, already applied to the head, to the batch, change log and conflicts."""
        database = batch.database
        self._changes.enter(database, write_set, data)
        database.conflicts.record(database.version + 1, keys)
        batch.write_sets.append((write_set, data))
        if self.long_writes.writes:
            self.long_writes.note(database, write_set, len(data))

    def _rebuild_head(self, batch: _Batch) -> None:
        """Rebuild the head from the batch's write sets, undoing everything else.

        A savepoint is not used, because it would make each write copy its chunks.
        """
        self._replica.reset_head(batch.database)
        for write_set, encoded in batch.write_sets:
            batch.database.apply(write_set, encoded)

    # ----------------------------------------------------------------- idempotency keys

    def _is_repeated(self, context: RequestContext, key: bytes, batch: _Batch) -> bool:
        """Answer a transaction whose idempotency key is used already, and return whether it is.

        Raises ``GraphError`` if the key was declared "not committed".
        """
        scoped = batch.database.scoped(key)
        committed = self._key_outcome(scoped, batch)
        if committed is None:
            return False
        if not committed:
            raise GraphError(
                f"The outcome of transaction {key.decode('utf-8', 'replace')!r} was asked for "
                "before the transaction arrived, and the answer was that it would never be "
                "committed. Nothing of it was done. Run it with another rayft.transaction_id.",
                code=NEVER,
            )
        _, reply = done(context)
        if type(context.request) is Begin:
            reply = partial(reply_without_rows, context, repeated=True)
        if (found := self._replica.outcomes.names.find(scoped)) is not None:
            batch.at_once.append((context, reply(found[0])))
        else:  # the first one is on its way, and this one is done when that one is
            batch.succeed((context, reply), repeated=True)
        return True

    def _settle(self, context: RequestContext, request: Settle, batch: _Batch) -> None:
        """Answer whether an idempotency key was committed. An unused key is ruled out for good."""
        key, table = batch.database.scoped(request.idempotency_key), self._replica.outcomes.names
        if (found := table.find(key)) is not None:
            status = Status.DONE if found[1] else Status.ABSENT
            batch.at_once.append((context, context.reply(status, found[0])))
            return
        committed = self._key_outcome(key, batch)
        if committed is None and table.may_be_forgotten(request.since):
            batch.at_once.append((context, context.reply(Status.FORGOTTEN)))
            return
        if committed is None:
            batch.keys[key] = False
        batch.answers.append(done(context, Status.DONE if committed else Status.ABSENT))

    def _key_outcome(self, key: bytes, batch: _Batch) -> bool | None:
        outcome = self._replica.key_outcome(key)
        return batch.keys.get(key) if outcome is None else outcome

    # ----------------------------------------------------------------- the log

    def has_room(self) -> bool:
        """Whether this server leads, and may propose another entry now."""
        room = len(self._replica.pending) < limits.SPECULATIONS_MAX
        return bool(self._replica.leading_term) and room and not self.is_late()

    def is_late(self) -> bool:
        """Whether a proposal has waited for its majority for too long."""
        pending, timeout = self._replica.pending, self._host.replication_timeout_s
        return bool(pending) and self._clock() - pending[0].proposed_at > timeout

    @property
    def changes_directory(self) -> bool:
        """Whether a change of the directory is proposed, and not committed yet."""
        return bool(self._replica.pending) and self._replica.is_pending(self._directory_version)

    def extend_log(self, index: int) -> None:
        """Propose an empty entry if the log would otherwise end just before ``index``."""
        replica = self._replica
        is_needed = replica.applied_index + 1 == index and not replica.pending
        if is_needed and self.has_room() and not self.room.disk_refusal:
            self.propose(log_commands.encode_transactions((), ()))

    def propose_directory(
        self, payload: bytes, answers: Sequence[Answer], written: Iterable[Database] = ()
    ) -> None:
        """Propose a change of the directory, and hold all writes until it is committed."""
        self.propose(payload, answers, written=written)
        self._directory_version, self._busy = self._replica.version, ()

    def propose(
        self,
        payload: bytes,
        answers: Sequence[Answer] = (),
        batch: _Batch | None = None,
        written: Iterable[Database] = (),
    ) -> None:
        """Propose a command whose effects the heads of the ``written`` databases have.

        ``answers`` are sent once it commits.
        """
        replica, now = self._replica, self._clock()
        ids, keys = (batch.ids, batch.keys) if batch is not None else ([], {})
        version = replica.speculate(payload, now, answers, ids, keys, written)
        timed = replica.format >= formats.TIMED_ENTRIES
        time_ms = int(self._executor.runtime.time_of_day() * 1000) if timed else 0
        entries = log_commands.split(payload, time_ms)
        in_stream = batch is not None and now - self._committed_at < limits.COMMIT_DELAY_MS / 1000
        self._host.post(
            Proposal(version, replica.leading_term, self._generation, entries, in_stream)
        )

    def committed(self, speculation: Speculation, index: int) -> Replies:
        """The replies to the requests of a proposal that is committed at ``index``."""
        self._committed_at = self._clock()
        return [(context, reply(index)) for context, reply in speculation.answers]

    def refused(self, version: int, reason: RefusalReason) -> None:
        """Undo a proposal that was not appended, and all later ones, which build on it."""
        self._generation += 1
        self._staging.end()
        status = Status.OVERLOADED if reason is RefusalReason.OVERLOADED else Status.NOT_LEADER
        undone = self._replica.take_back(version)
        self._refuse(_contexts(undone), status)
        for database in {database for speculation in undone for database in speculation.views}:
            self.long_writes.restart(database)

    def stop_leading(self) -> None:
        """Drop the pending proposals unanswered: only the next leader can tell their outcome."""
        self._generation += 1
        self._staging.end()
        transactions = self._executor.transactions
        dropped = self._replica.follow()
        log.info("lost the leadership", unknown_batches=len(dropped))
        transactions.close_writers()
        for context in _contexts(dropped):
            if context.transaction is not None:
                transactions.close(context.transaction)
        self._refuse(self.long_writes.take_all(), Status.NOT_LEADER)
        self._refuse(self._take(lambda _: True), Status.NOT_LEADER)


def _busy_databases(contexts: list[RequestContext]) -> Collection[Database]:
    """The databases that have a large part of a batch."""
    least = limits.WRITE_BATCH_MAX // limits.BUSY_DATABASE_PARTS
    if len(contexts) < least:
        return ()
    counts = Counter([context.database for context in contexts])
    return {database for database, count in counts.items() if count >= least}


def _has_gone_on(
    contexts: list[RequestContext], results: Sequence[object], overran: set[OpenTransaction]
) -> bool:
    """Whether a statement has succeeded though it was stopped: a procedure has caught the error."""
    return any(
        context.transaction in overran and not isinstance(result, GraphError)
        for context, result in zip(contexts, results, strict=True)
    )


def _is_large(write: LongWrite) -> bool:
    return len(_attempt_of(write).encoded) > log_commands.FRAGMENT_BYTES


def _attempt_of(write: LongWrite) -> Attempt:
    assert write.attempt is not None, "it has finished"
    return write.attempt


def _contexts(speculations: Iterable[Speculation]) -> list[RequestContext]:
    return [context for speculation in speculations for context, _ in speculation.answers]


def _encode(write_set: WriteSet, format: int, encoded: bytes = b"") -> bytes:
    """Encode a write set. Raises ``GraphError`` if it is too large, or too new for ``format``."""
    if format < _NEW_VALUES_SINCE and write_set.holds((NumberVector, UUID)):
        formats.require(_NEW_VALUES_SINCE, format, "VECTOR and UUID values")
    if format < formats.SEARCHED_INDEXES and write_set.creates_searched:
        formats.require(formats.SEARCHED_INDEXES, format, "Vector and full-text indexes")
    if format < formats.PROJECTIONS and write_set.projections:
        formats.require(formats.PROJECTIONS, format, "Projections")
    encoded = encoded or encode(write_set)
    _check_size(len(encoded))
    return encoded


def _check_size(size: int) -> None:
    if size > limits.TRANSACTION_BYTES_MAX:
        raise LimitError(
            f"A transaction may write at most {limits.TRANSACTION_BYTES_MAX >> 20} MiB to the "
            "log, and this one writes more. Nothing was done. Divide the work into several "
            "transactions.",
            code="Neo.ClientError.General.LimitReached",
        )
