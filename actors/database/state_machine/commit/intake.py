"""Makes a ``Write`` of each kind of request, and an answer or a wait of what the pipeline says.

Nothing here changes the head, except through ``Pipeline.commit``.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import failure, transaction_gone
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.projections import changes_only_catalog
from rayft.actors.database.execution.scheduler import Overran
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.requests import Begin, ChangeLog, Settle
from rayft.actors.database.state_machine.commit.cdc import ChangeStream
from rayft.actors.database.state_machine.commit.entry import DraftEntry, done
from rayft.actors.database.state_machine.commit.idempotency import is_repeated, settle
from rayft.actors.database.state_machine.commit.long_writes import (
    LongWrite,
    LongWrites,
    moves_to_head,
)
from rayft.actors.database.state_machine.commit.pipeline import Held, Locked, Part, Pipeline, Write
from rayft.actors.database.state_machine.commit.triggers import TriggerFailed, defers_checks
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.engine import Result
from rayft.graph.errors import (
    ConflictError,
    ConnectedNodeError,
    ConstraintError,
    GraphError,
    RequiredPropertyError,
)

__all__ = ["Intake"]

# An index or constraint whose fork cannot become the head is built anew so often. A write that
# breaks the constraint is the usual reason. After that it is built on the head.
SCHEMA_ATTEMPTS_MAX = 3
# A transaction whose COMMIT conflicts moves to a newer state so often, and takes its locks again.
COMMIT_REFRESHES_MAX = 3


@dataclass(slots=True)
class Intake:
    """Takes one batch's requests to one database. ``resubmit`` queues a request that has waited."""

    pipeline: Pipeline
    entry: DraftEntry
    replica: Replica
    executor: Executor
    changes: ChangeStream
    long_writes: LongWrites
    resubmit: Callable[[RequestContext], None]
    _statements: list[RequestContext] = field(default_factory=list)  # autocommit, yet to be run
    _locked: dict[RequestContext, KeySet] = field(default_factory=dict)
    _backlogs_end: float = 0.0  # from then on, each trigger of this batch gets only one run

    def take(self, contexts: list[RequestContext], finished: LongWrite | None) -> None:
        """Execute requests in their order. One of them may have ``finished`` as a long write."""
        for context in contexts:
            try:
                self._add(context, finished if finished and finished.context is context else None)
            except GraphError as error:
                self.entry.at_once.append((context, failure(context.request, error)))
        self._run_statements()
        locks = self.pipeline.database.locks
        for context in contexts:
            transaction = context.transaction
            is_statement = transaction is not None and transaction.autocommit
            if transaction and is_statement and (transaction in locks or context in self._locked):
                self.entry.afterwards.append(partial(self._change_locks, context, transaction))

    def _add(self, context: RequestContext, finished: LongWrite | None) -> None:
        """Raises ``GraphError`` if the request is refused untried."""
        request, transaction, database = context.request, context.transaction, context.database
        key = transaction.idempotency_key if transaction is not None else b""
        if self._statements and (
            type(request) is not Begin
            or context.trigger
            or (key and any(key == c.request_as(Begin).idempotency_key for c in self._statements))
        ):
            self._run_statements()  # what comes now may depend on their outcome
        if type(request) is Settle:  # it is answered on a full disk, too, since it is small
            settle(context, self.replica, self.entry)
            return
        if type(request) is ChangeLog:
            self._change_log(context)
            return
        assert transaction is not None, "all other writes belong to one"
        transaction.check_not_aborted()
        if key and is_repeated(context, key, self.replica, self.entry):
            return
        if not (database.is_available and changes_only_catalog(context)):
            database.check_writable()
            self.changes.check_writable(database)
        long_writes = self.long_writes
        if context.trigger:
            self._work_off(context, transaction, finished)
        elif not transaction.autocommit:
            if finished is None and long_writes.is_long_commit(transaction):
                long_writes.add(context)
            else:
                self._commit(context, transaction, finished)
        elif finished is not None:
            self._finish_statement(finished)
        elif long_writes.expects_long(context):
            long_writes.add(context)
        else:
            self._statements.append(context)

    # ----------------------------------------------------------------- autocommit statements

    def _run_statements(self) -> None:
        """Run the statements that have gathered: together, or one by one if that is undone."""
        contexts, self._statements = self._statements, []
        database = self.pipeline.database
        if len(contexts) > 1 and not (
            self.changes.captures(database) or database.head.triggers.active
        ):
            try:
                self._run(contexts)
            except Exception:  # noqa: S110  # the statement that has caused it meets it again
                pass
            else:
                return
        for context in contexts:
            try:
                self._run([context])
            except Locked as locked:
                self._locked[context] = locked.keys
            except Held:
                self.long_writes.hold(context)
            except Overran:
                self.long_writes.add(context)
            except Exception as error:
                self._fail(context, error)

    def _run(self, contexts: list[RequestContext]) -> None:
        database = self.pipeline.database
        results: list[Result | GraphError | None] = []  # None for one that takes long
        triggers = database.head.triggers

        def execute(write: Write) -> None:
            goes_on = defers_checks(triggers, database.head)
            outcome, overran = self.executor.run_on_head(contexts, goes_on=goes_on)
            for context, result in zip(contexts, outcome.results, strict=True):
                if context.transaction in overran and not isinstance(result, GraphError):
                    raise Overran  # a procedure has caught the error that was to stop it
                results.append(None if context.transaction in overran else result)
                if context.transaction is not None and context.transaction.has_outside_effects:
                    write.waits_for_locks = False  # after a wait it would run again
            write.parts = [Part.of(write_set, database.view()) for _, write_set in outcome.writes]
            write.applied = outcome.root
            if len(contexts) > 1 and outcome.root.triggers is not triggers:
                raise Held  # they run one by one, so that a new trigger fires for the later ones

        self.pipeline.commit(
            Write(
                contexts[0],
                execute=execute,
                waits_for_long_writes=True,
                waits_for_locks=True,
                fires_triggers=True,
            )
        )
        for context, result in zip(contexts, results, strict=True):
            if result is None:
                self.long_writes.add(context)
            elif isinstance(result, GraphError):
                self.entry.fail(context, result)
            else:
                self.entry.succeed((context, partial(self.executor.answer_write, context, result)))

    def _change_locks(self, context: RequestContext, transaction: OpenTransaction) -> None:
        """Let a statement wait for the locks that it has met, or release those of its last wait."""
        locks, keys = context.database.locks, self._locked.get(context)
        if keys is not None:
            transaction.on(Event.WAIT)
            if locks.acquire(transaction, keys, partial(self.resubmit, context)):
                self.resubmit(context)
        if keys is None or transaction.aborted is not None:
            locks.release(transaction)

    # ----------------------------------------------------------------- long writes

    def _finish_statement(self, write: LongWrite) -> None:
        context, result = write.context, write.finished.result
        try:
            if self._take_over(write, None):
                assert result is not None, "it has no error"
                self.entry.succeed((context, partial(self.executor.answer_write, context, result)))
        except Exception as error:
            self._fail(context, error)

    def _take_over(self, write: LongWrite, snapshot: int | None) -> bool:
        """Hand in a long write, or raise its error. Returns False if it is to run again."""
        attempt = write.finished
        if attempt.error is not None and snapshot is None:
            raise attempt.error
        if attempt.write_set.empty and attempt.error is None:
            return True
        root = attempt.in_place_of(self.pipeline.database.head)
        is_schema = attempt.error is None and attempt.write_set.has_schema
        if root is None and is_schema and write.attempts < SCHEMA_ATTEMPTS_MAX:
            self.long_writes.add(write.context, write.attempts)
            return False
        part = Part(attempt.write_set, attempt.keys, attempt.unique, attempt.encoded)
        # A conflict may be the cause of the error, and is then reported in its place.
        fail = None if attempt.error is None else partial(_raise, attempt.error)
        self.pipeline.commit(
            Write(write.context, [part], root, fail, snapshot, own_keys=attempt.own_keys)
        )
        return True

    # ----------------------------------------------------------------- explicit transactions

    def _commit(
        self, context: RequestContext, transaction: OpenTransaction, finished: LongWrite | None
    ) -> None:
        assert transaction.view is not None, "it has begun"
        version = transaction.view.version
        has_moved = moves_to_head(transaction) and context.database.conflicts.reaches(version)
        try:
            if finished is None:
                self.pipeline.commit(self._write_of(context, transaction))
            elif not self._take_over(finished, None if has_moved else version):
                return
        except Held:
            self.long_writes.hold(context)
        except Overran:
            self.long_writes.add(context)
        except (RequiredPropertyError, ConnectedNodeError) as error:
            # Its own doing: a relationship that another one has attached meanwhile is a conflict.
            self.entry.fail(context, error)
        except (ConflictError, ConstraintError) as error:
            self._overtaken(context, transaction, error)
        except Exception as error:
            self._fail(context, error)
        else:
            self.entry.succeed(done(context))

    def _write_of(self, context: RequestContext, transaction: OpenTransaction) -> Write:
        """What a transaction hands in. A serializable one moves to the head first."""
        database, recording, view = context.database, transaction.recording, transaction.view
        if recording is None or view is None:  # another thread has closed it just now
            raise transaction_gone()
        snapshot: int | None = view.version
        if recording.serializable and database.conflicts.reaches(view.version):
            snapshot = None
            if self.pipeline.entered or view.version != database.version:
                recording.move_to(database.head.fork())
        write_set = recording.work.write_set
        parts = () if write_set.empty else (Part(write_set, *recording.written.joined()),)
        return Write(
            context, parts, snapshot=snapshot, waits_for_long_writes=True, fires_triggers=True
        )

    def _overtaken(
        self, context: RequestContext, transaction: OpenTransaction, error: GraphError
    ) -> None:
        """Let a transaction move on and commit again, since a write without locks came first."""
        recording = transaction.recording
        may_move = recording is not None and not (recording.serializable or recording.obstacle)
        if may_move and transaction.commit_refreshes < COMMIT_REFRESHES_MAX:
            transaction.commit_refreshes += 1
            self.entry.afterwards.append(partial(self.executor.refresh, context, self.resubmit))
            return
        if isinstance(error, ConstraintError):
            # Its statements kept the constraint on its view, so another transaction was first.
            # Run again, MERGE finds what is there, and CREATE is told that it exists.
            restrictions = self.executor.restrictions(transaction)
            hides = restrictions is not None and restrictions.hides
            taken = "An entity with the same unique value exists" if hides else error
            error = ConflictError(
                f"{taken}. It was created after this transaction had begun. Nothing of the "
                "transaction was done; run it again."
            )
        self.entry.fail(context, error)

    # ----------------------------------------------------------------- triggers

    def _work_off(
        self, context: RequestContext, transaction: OpenTransaction, finished: LongWrite | None
    ) -> None:
        """Run the due firings of a trigger's backlog, each as a transaction of its own."""
        database, firer, clock = (
            context.database,
            self.long_writes.firer,
            self.executor.runtime.clock,
        )

        def execute(write: Write) -> None:
            with firer.on_head(transaction) as supervision:
                write_set = firer.run_backlog(context, database.head, supervision)
            write.parts, write.applied = [Part.of(write_set, database.view())], database.head

        has_begun = False
        end = self._backlogs_end = self._backlogs_end or clock() + limits.TRIGGER_BATCH_SECONDS
        while finished is not None or (firer.is_due(context) and not (has_begun and clock() > end)):
            try:
                if finished is None:
                    self.pipeline.commit(
                        Write(context, execute=execute, waits_for_long_writes=True)
                    )
                else:
                    self._take_over(finished, None)
            except (Held, Overran) as wait:
                if has_begun:  # what it has done is committed first
                    break
                (self.long_writes.hold if type(wait) is Held else self.long_writes.add)(context)
                return
            except Exception as error:
                if not self._note_failure(context, firer.backlog_failure(context, error)):
                    self.entry.fail(context, error)
                    return
            has_begun, finished = True, None
        result = Result((), iter(()), "w", None)
        self.entry.succeed((context, partial(self.executor.answer_write, context, result)))

    def _fail(self, context: RequestContext, error: Exception) -> None:
        self._note_failure(context, error)
        self.entry.fail(context, error)

    def _note_failure(self, context: RequestContext, error: Exception) -> bool:
        """Enter a trigger's failure for SHOW TRIGGERS. Returns whether a firing was given up."""
        if not isinstance(error, TriggerFailed):
            return False
        if not self.long_writes.firer.note_failure(context.database, error):
            return False
        with suppress(GraphError):  # such as on a full disk
            self.pipeline.commit(Write(context, [Part(error.record, set(), set())]))
            return error.gives_up
        return False

    # ----------------------------------------------------------------- the change log

    def _change_log(self, context: RequestContext) -> None:
        database = context.database
        try:
            found = self.changes.write_sets_of(context)
            parts = [Part.of(write_set, database.head, encoded) for write_set, encoded in found]
            self.pipeline.commit(Write(None, parts))
        except Exception as error:
            self.entry.fail(context, error)
            return
        assert database.ids is not None, "only a leader writes"
        database.ids.skip_to(database.head.next_node_id, database.head.next_relationship_id)
        self.entry.succeed(done(context))


def _raise(error: Exception, _: Write) -> None:
    raise error
