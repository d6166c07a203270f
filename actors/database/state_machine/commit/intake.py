"""Executes the write requests of one batch, on the leader.

``writer.py`` takes a batch from its queue, and gives each database's requests to an ``Intake``.
That turns each request (an autocommit statement, a COMMIT, a queued trigger run) into a ``Write``
for ``pipeline.py`` to validate. Depending on the result, it prepares the reply, makes the request
wait for locks, or hands it to ``long_writes.py``. This module changes no shared graph.

The *head* is the leader's newest graph, including uncommitted writes. A write runs *inline*, in the
state machine's thread, until it exceeds a short time limit (``InlineTimeout``). It then becomes a
*long write*, which runs in a query thread and returns here as ``finished``. A *guard* is a lock on
what a retried transaction reads (``execution/isolation/locks.py``).

The entry point is ``Intake.take``. A *fork* is a cheap copy-on-write copy of a graph. ``entry`` is
the log entry that the batch is building (``entry.py``): every request ends as a success or a
failure in it, unless it is put aside to wait.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import transaction_gone
from rayft.actors.database.execution.isolation.conflicts import write_conflict
from rayft.actors.database.execution.isolation.refreshing import (
    has_missed_revert,
    is_crossed,
    survives_crossing,
)
from rayft.actors.database.execution.projections import changes_only_catalog
from rayft.actors.database.execution.scheduler import InlineTimeout, InlineTrial
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.requests import Begin, ChangeLog, Settle
from rayft.actors.database.state_machine.call_in_transactions import BatchedRun
from rayft.actors.database.state_machine.commit.cdc import check_not_following, write_sets_of
from rayft.actors.database.state_machine.commit.entry import done
from rayft.actors.database.state_machine.commit.idempotency import is_repeated, settle
from rayft.actors.database.state_machine.commit.long_writes import (
    LongWrite,
    moves_to_head,
)
from rayft.actors.database.state_machine.commit.pipeline import (
    BlockedByLongWrite,
    CommitPipeline,
    Locked,
)
from rayft.actors.database.state_machine.commit.runs import own_fork, to_commit
from rayft.actors.database.state_machine.commit.triggers import Supervision, TriggerFailed
from rayft.actors.database.state_machine.commit.write import Write, WritePart
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.checkpoint import StoredGraphs
from rayft.graph.engine import Result
from rayft.graph.errors import (
    ConflictError,
    ConnectedNodeError,
    ConstraintError,
    GraphError,
    GraphTypeError,
    RequiredPropertyError,
)
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.transactions.split_writes import SplitWrite

# The maximum number of attempts to build an index or constraint on a fork, after which it is built
# on the head. The usual cause of a failed attempt is a write that breaks the constraint.
SCHEMA_ATTEMPTS_MAX = 3
# The maximum number of retries of a conflicting COMMIT. Each moves the transaction to a newer
# state, and takes its locks again.
COMMIT_REFRESHES_MAX = 3
# The maximum number of statements in a *chain*, whose members run in turn on one shared write
# buffer. If one of them is refused, all run again separately.
CHAINED_MAX = 64


class Intake:
    """Executes the requests of one batch that address one database.

    ``resubmit`` puts a request back into the write queue after it has waited.
    """

    def __init__(
        self,
        pipeline: CommitPipeline,
        replica: Replica,
        executor: Executor,
        resubmit: Callable[[RequestContext], None],
    ) -> None:
        self.pipeline = pipeline
        self.entry = pipeline.entry
        self.long_writes = pipeline.long_writes
        self.replica = replica
        self.executor = executor
        self.resubmit = resubmit
        self._statements: list[RequestContext] = []  # autocommit statements that have not run yet
        self._locked: dict[RequestContext, Locked] = {}
        # After this time, each trigger in this batch executes only one of its queued runs.
        self._backlogs_end = 0.0

    def take(self, contexts: list[RequestContext], finished: LongWrite | None) -> None:
        """Execute requests in order.

        If one of them has already run as a long write, ``finished`` holds its result.
        """
        for context in contexts:
            own_result = finished if finished and finished.context is context else None
            try:
                self._execute_or_queue(context, own_result)
            except GraphError as error:
                self.entry.at_once.append((context, context.error_reply(error)))
        if self._statements:
            self._run_statements()
        self.pipeline.finish()
        # Once the entry is proposed, autocommit statements release their locks or begin to wait.
        locks = self.pipeline.database.locks
        for context in contexts:
            transaction = context.transaction
            is_statement = transaction is not None and transaction.autocommit
            if transaction and is_statement and (transaction in locks or context in self._locked):
                self.entry.afterwards.append(
                    partial(self._wait_for_or_release_locks, context, transaction)
                )

    def _execute_or_queue(self, context: RequestContext, finished: LongWrite | None) -> None:
        """Execute or queue one request. Raises ``GraphError`` if it is refused without running."""
        request = context.request
        transaction = context.transaction
        database = context.database
        key = transaction.idempotency_key if transaction is not None else b""
        # Autocommit statements are collected, so that they can run as a chain. Any other request,
        # or a second use of an idempotency key, ends the collection.
        if self._statements and (
            type(request) is not Begin
            or context.trigger
            or (key and any(key == c.request_as(Begin).idempotency_key for c in self._statements))
        ):
            self._run_statements()  # the next request may depend on their outcome
        if self.replica.databases.transit is not None:
            database.check_not_moving()
        if type(request) is Settle:  # this request is small, so it is accepted on a full disk, too
            settle(context, self.replica, self.pipeline)
            return
        if type(request) is ChangeLog:
            self._execute_change_log(context)
            return
        assert transaction is not None, "all other writes belong to one"
        transaction.check_not_aborted()
        transaction.check_not_undone()
        if context.precondition is not None:
            context.precondition()
        if key and is_repeated(context, key, self.replica, self.pipeline):
            return
        base = self.pipeline.base
        # A standby or a read-only database refuses the write, unless it changes only the catalog.
        is_refused = base.changes.following or not database.takes_writes
        if is_refused and not (database.is_available and changes_only_catalog(context)):
            database.check_writable()
            check_not_following(base)
        long_writes = self.long_writes
        # Dispatch on the kind of request: a queued trigger run, a COMMIT, or a statement.
        if context.trigger:
            self._run_trigger_backlog(context, finished)
        elif not transaction.autocommit:
            recording = transaction.recording
            if recording is not None and recording.is_deferred:
                self._move_to_newer_snapshot(context)
            elif finished is None and long_writes.is_long_commit(transaction):
                long_writes.add(context)
            else:
                self._commit(context, transaction, finished)
        elif finished is not None:
            self._run_statement(context, finished)
        elif long_writes.expects_long(context):
            long_writes.add(context)
        else:
            self._statements.append(context)

    # ----------------------------------------------------------------- autocommit statements

    def _run_statements(self) -> None:
        """Run the collected statements: several as one write if possible, or else one by one."""
        contexts = self._statements
        self._statements = []
        while candidates := contexts[:CHAINED_MAX]:
            done_count = self._run_as_chain(candidates) if len(candidates) > 1 else 0
            # No chain has formed. ``done_count`` statements (0 or 1) are done, and the rest run
            # singly.
            if done_count < 2:
                for context in candidates[done_count:]:
                    self._run_statement(context, None)
                done_count = len(candidates)
            contexts = contexts[done_count:]

    def _run_as_chain(self, contexts: list[RequestContext]) -> int:
        """Run a prefix of the statements as one write, and return the length of that prefix."""
        base = self.pipeline.base
        clock = self.executor.runtime.clock
        # Change capture and triggers need a separate write set for each transaction.
        if base.changes.mode != OFF or base.triggers.active:
            return 0
        started = clock()
        try:
            write = self.long_writes.runner.chain(contexts, self.pipeline.newest())
            if write is None:
                return 0
            self._commit_statements(contexts[: len(write.results)], write, clock() - started)
        except Exception:  # the statements rerun singly, and the culprit fails again
            return 0
        return len(write.results)

    def _run_statement(self, context: RequestContext, finished: LongWrite | None) -> None:
        """Run and commit one autocommit statement, or commit its ``finished`` long write.

        The statement may instead be put aside: to wait for locks or for a long write, or to become
        a long write itself.
        """
        clock = self.executor.runtime.clock
        try:
            if finished is None:
                started = clock()
                write = self._run_inline(context)
                self._commit_statements([context], write, clock() - started)
            elif self._commit_long_write(finished, None):
                result = finished.finished.write.results[0]
                if result.parts:
                    self._split_write(context, result)
                else:
                    self._succeed(context, result)
        except Locked as locked:
            self._locked[context] = locked.with_traceback(None)
            context.has_queued = True
            if locked.held_up and context.transaction is not None:
                context.transaction.has_met_guard = True
        except BlockedByLongWrite:
            self.long_writes.hold(context)
        except InlineTimeout:
            self.long_writes.add(context)
        except Exception as error:
            self._fail(context, error)

    def _run_inline(self, context: RequestContext) -> Write:
        """Run a statement or a queued trigger run on the newest graph, in this thread.

        Raises ``InlineTimeout`` if it takes too long.
        """
        start = self.pipeline.newest()
        transaction = context.transaction
        assert transaction is not None, "all writes of clients belong to one"
        transaction.on(Event.RUN)
        with InlineTrial(self.executor.runtime, transaction) as trial:
            supervision = Supervision(trial.stops, trial.before_rows)
            return self.long_writes.runner.run(context, start, supervision)

    def _commit_statements(
        self, contexts: list[RequestContext], write: Write, seconds: float
    ) -> None:
        """Commit the write of some autocommit statements, which took ``seconds`` to run."""
        write.waits_for_long_writes = write.waits_for_locks = True
        write.may_become_long = len(contexts) == 1
        for context in contexts:
            context.run_seconds += seconds / len(contexts)
            if context.transaction is not None and context.transaction.has_outside_effects:
                # In both cases the statement runs again, which would repeat its external effects.
                write.waits_for_locks = write.may_become_long = False
        transaction = contexts[0].transaction
        # A write waits for guards only once, so that it cannot starve.
        has_waited = len(contexts) == 1 and transaction is not None and transaction.has_met_guard
        write.waits_for_guards = write.waits_for_locks and not has_waited
        self.pipeline.commit(write)
        for context, result in zip(contexts, write.results, strict=True):
            self._succeed(context, result)

    def _succeed(self, context: RequestContext, result: Result) -> None:
        self.pipeline.take_read_dependencies(context)
        self.entry.succeed((context, partial(self.executor.answer_write, context, result)))

    def _split_write(self, context: RequestContext, result: Result) -> None:
        """Commit a statement's write in several transactions, because it is too large for one."""
        assert context.prepared is not None, "it has run"
        split = SplitWrite(context.prepared, context.parameters, result)
        database = context.database
        view = View(database.view(), self.replica.applied_index, version=database.version)
        executor = self.executor
        BatchedRun(
            executor.context_of,
            executor.answer,
            executor.responder,
            self.resubmit,
            context,
            view,
            split,
        )

    def _wait_for_or_release_locks(
        self, context: RequestContext, transaction: OpenTransaction
    ) -> None:
        """Make a blocked statement wait for its locks, or else release the locks that it holds."""
        locks = context.database.locks
        locked = self._locked.get(context)
        if locked is not None:
            transaction.on(Event.WAIT)
            if locks.acquire(
                transaction, locked.keys, partial(self.resubmit, context), locked.held_up
            ):
                self.resubmit(context)
        if locked is None or transaction.aborted is not None:
            locks.release(transaction)

    # ----------------------------------------------------------------- long writes

    def _commit_long_write(self, long_write: LongWrite, snapshot: int | None) -> bool:
        """Commit a finished long write, or raise its error. Returns False if it must run again."""
        attempt = long_write.finished
        write = attempt.write
        write_set = attempt.part.write_set
        context = long_write.context
        write.snapshot = snapshot
        if attempt.error is not None:
            self.pipeline.check_conflicts(write)  # a conflict may be the cause, so report it first
            raise attempt.error
        write.applied = attempt.in_place_of(self.pipeline.newest())
        if write.applied is not None and attempt.newest_file != context.database.newest_file:
            self._adopt_checkpoint(write.applied)
        may_rebuild = write_set.has_schema and long_write.attempts < SCHEMA_ATTEMPTS_MAX
        # The read set of a statement keeps blind writes away from it, but a COMMIT has none.
        needed = write_set if snapshot is None else to_commit(write_set, context.database, snapshot)
        if needed is not write_set or (write.applied is None and may_rebuild):
            self.long_writes.add(context, long_write.attempts)
            return False
        self.pipeline.commit(write)
        return True

    def _adopt_checkpoint(self, fork: Root) -> None:
        """Switch a long write's fork to the checkpoint that the head has adopted meanwhile.

        Otherwise a series of long writes would keep in memory what the checkpoints have stored.
        """
        if isinstance(stored := self.replica.databases.stored, StoredGraphs):
            adopt(fork, stored.checkpoint)

    # ----------------------------------------------------------------- explicit transactions

    def _commit(
        self, context: RequestContext, transaction: OpenTransaction, finished: LongWrite | None
    ) -> None:
        """Execute an explicit transaction's COMMIT, or put it aside to wait or run again."""
        assert transaction.view is not None, "it has begun"
        version = transaction.view.version
        try:
            if has_missed_revert(transaction) and not self._writes_same_now(transaction):
                raise write_conflict()
            if finished is None:
                self.pipeline.commit(self._write_of(context, transaction))
            else:
                moved = moves_to_head(transaction) and context.database.conflicts.reaches(version)
                if not self._commit_long_write(finished, None if moved else version):
                    return
        except Locked as locked:
            transaction.has_met_guard = True
            self.entry.afterwards.append(
                partial(self._await_guards, context, locked.with_traceback(None))
            )
        except BlockedByLongWrite:
            self.long_writes.hold(context)
        except InlineTimeout:
            self.long_writes.add(context)
        except (RequiredPropertyError, ConnectedNodeError) as error:
            # The transaction itself is at fault. A relationship that another transaction attached
            # meanwhile would have raised a conflict instead.
            self._fail(context, error)
        except (ConflictError, ConstraintError) as error:
            self._retry_or_fail_commit(context, transaction, error)
        except Exception as error:
            self._fail(context, error)
        else:
            self.pipeline.take_read_dependencies(context)
            self.entry.succeed(done(context))
            # Its keys are in the conflict log now, where the next holder of a lock finds them.
            self.entry.afterwards.append(partial(context.database.locks.release, transaction))

    def _writes_same_now(self, transaction: OpenTransaction) -> bool:
        """Whether the transaction makes the same writes when it is replayed on the newest graph."""
        recording = transaction.recording
        if recording is None or recording.obstacle:
            return False
        may_try = recording.is_small or recording.serializable
        return may_try and survives_crossing(transaction, recording, self.pipeline.newest())

    def _await_guards(self, context: RequestContext, locked: Locked) -> None:
        """Make a COMMIT wait for the retrying transactions that guard what it writes.

        If those transactions are waiting for this one, the COMMIT goes first.
        """
        transaction = context.transaction
        assert transaction is not None, "it commits"
        locks = context.database.locks
        transaction.on(Event.WAIT)
        try:
            may_go = locks.acquire(
                transaction, locked.keys, partial(self.resubmit, context), locked.held_up
            )
        except GraphError:
            may_go = True
        if may_go:
            self.resubmit(context)
        if transaction.aborted is not None:
            locks.release(transaction)

    def _write_of(self, context: RequestContext, transaction: OpenTransaction) -> Write:
        """Build an explicit transaction's write, including the changes of its triggers.

        A serializable transaction is first replayed on the newest graph.
        """
        database = context.database
        recording = transaction.recording
        view = transaction.view
        if recording is None or view is None:  # another thread has closed it just now
            raise transaction_gone()
        snapshot: int | None = view.version
        must_replay = recording.serializable and not recording.work.write_set.empty
        if must_replay and database.conflicts.reaches(view.version):
            snapshot = None
            if self.pipeline.entered or view.version != database.version:
                recording.move_to(self.pipeline.newest().fork())
        elif is_crossed(transaction, recording) and not (
            recording.is_small and survives_crossing(transaction, recording, self.pipeline.newest())
        ):
            raise write_conflict()  # the transaction is checked or moved in a query thread
        write_set = to_commit(recording.work.write_set, database, view.version)
        parts = () if write_set.empty else (WritePart(write_set, *recording.written.joined()),)
        write = Write(context, parts, snapshot=snapshot, waits_for_long_writes=True)
        write.waits_for_guards = not transaction.has_met_guard
        # As a long write, a serializable COMMIT would hold up all others anyway.
        write.may_become_long = not recording.serializable
        if parts and self.pipeline.base.triggers.active:
            self.pipeline.check_conflicts(write)
            start = self.pipeline.newest()
            with InlineTrial(self.executor.runtime, transaction) as trial:
                supervision = Supervision(trial.stops, trial.before_rows)
                self.long_writes.runner.fire(write, start, supervision)
        elif (fork := own_fork(transaction, self.pipeline.newest)) is not None:
            fork.check(write_set)
            write.applied = fork
        return write

    def _move_to_newer_snapshot(self, context: RequestContext) -> None:
        """Have the executor move a COMMIT's transaction to a newer snapshot, and resubmit it."""
        self.entry.afterwards.append(partial(self.executor.refresh, context, self.resubmit))

    def _retry_or_fail_commit(
        self, context: RequestContext, transaction: OpenTransaction, error: GraphError
    ) -> None:
        """Handle a COMMIT that conflicts with an earlier write which took no locks.

        The transaction is retried on a newer state if possible, and fails otherwise.
        """
        recording = transaction.recording
        may_move = recording is not None and not (recording.serializable or recording.obstacle)
        if may_move and transaction.commit_refreshes < COMMIT_REFRESHES_MAX:
            transaction.commit_refreshes += 1
            self._move_to_newer_snapshot(context)
            return
        self.executor.refresher.retries.note_failure(transaction)
        if isinstance(error, ConstraintError):
            # The constraint held in the transaction's snapshot, so a concurrent transaction took
            # the value first. On a retry, MERGE finds that entity, and CREATE reports that it
            # exists.
            restrictions = self.executor.context_of(transaction).limits.restrictions
            hides = restrictions is not None and restrictions.hides
            taken = "An entity with the same unique value exists" if hides else error
            error = ConflictError(
                f"{taken}. It was created after this transaction had begun. Nothing of the "
                "transaction was done; run it again."
            )
        self.entry.fail(context, error)

    # ----------------------------------------------------------------- triggers

    def _run_trigger_backlog(self, context: RequestContext, finished: LongWrite | None) -> None:
        """Execute the queued runs of an AFTER COMMIT trigger, each as a transaction of its own."""
        pipeline = self.pipeline
        trigger_runner = self.long_writes.runner.trigger_runner
        clock = self.executor.runtime.clock
        has_run_one = False
        if not self._backlogs_end:
            self._backlogs_end = clock() + limits.TRIGGER_BATCH_SECONDS
        deadline = self._backlogs_end
        while finished is not None or (
            trigger_runner.is_due(context, pipeline.base)
            and not (has_run_one and clock() > deadline)
        ):
            try:
                if finished is None:
                    write = self._run_inline(context)
                    write.waits_for_long_writes = True
                    pipeline.commit(write)
                else:
                    self._commit_long_write(finished, None)
            except (BlockedByLongWrite, InlineTimeout) as wait:
                if has_run_one:
                    # Commit the firings that have already run, and leave this one for later.
                    break
                if type(wait) is BlockedByLongWrite:
                    self.long_writes.hold(context)
                else:
                    self.long_writes.add(context)
                return
            except Exception as error:
                failed = trigger_runner.backlog_failure(context, pipeline.base, error)
                if not self._record_trigger_failure(context, failed):
                    self.entry.fail(context, error)
                    return
            has_run_one = True
            finished = None
        self._succeed(context, Result((), iter(()), "w", None))

    def _fail(self, context: RequestContext, error: Exception) -> None:
        """Fail a request, without revealing values that are hidden from its user."""
        if isinstance(error, GraphTypeError) and not self._sees_everything(context):
            error = GraphTypeError(error.redacted)
        self._record_trigger_failure(context, error)
        self.entry.fail(context, error)

    def _sees_everything(self, context: RequestContext) -> bool:
        with suppress(GraphError):  # the user may have been dropped meanwhile
            if context.transaction is not None:
                restrictions = self.executor.context_of(context.transaction).limits.restrictions
                return restrictions is None or not restrictions.hides
        return False

    def _record_trigger_failure(self, context: RequestContext, error: Exception) -> bool:
        """Record a trigger's failure for SHOW TRIGGERS; return whether its run was discarded."""
        if not isinstance(error, TriggerFailed):
            return False
        trigger_runner = self.long_writes.runner.trigger_runner
        if not trigger_runner.note_failure(context.database, self.pipeline.base, error):
            return False
        with suppress(GraphError):  # such as on a full disk
            self.pipeline.commit(Write(context, [WritePart(error.record, set(), set())]))
            return error.gives_up
        return False

    # ----------------------------------------------------------------- the change log

    def _execute_change_log(self, context: RequestContext) -> None:
        """Execute a ``ChangeLog`` request: new capture settings, or transactions for a standby."""
        ids = context.database.ids
        try:
            root = self.pipeline.newest()
            write_sets = write_sets_of(context, root)
            parts = [WritePart.of(write_set, root, encoded) for write_set, encoded in write_sets]
            self.pipeline.commit(Write(None, parts, authors=[context]))
            root = self.pipeline.newest()
        except Exception as error:
            self.entry.fail(context, error)
            return
        assert ids is not None, "only a leader writes"
        # A standby's writes bring their own ids, which this leader must not give out again.
        ids.skip_to(root.next_node_id, root.next_relationship_id)
        self.entry.succeed(done(context))
