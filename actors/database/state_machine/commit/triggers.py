"""Runs triggers on the leader, within the firing transaction or after its commit.

A *firing* is one pending run of an AFTER COMMIT trigger, with its events. A trigger's *backlog* is
the queue of its firings.

``TriggerRunner.fire`` follows a transaction's statements on a fork. It runs the BEFORE COMMIT
triggers, and adds their writes to the transaction's write set. For each AFTER COMMIT trigger it
adds a firing to that write set. ``TriggerRunner.run_backlog`` later runs the oldest firing of a
trigger, and returns its writes together with the firing's removal. Followers only apply write sets.

The events are those of the transaction's own steps, and nobody calls ``fire`` for the writes of a
backlog. So no trigger fires a trigger.

The constraints' requirements on an entity are checked after the triggers, which may satisfy them.

``runs.py`` calls both methods, under an ``InlineTrial`` or in the thread of a long write.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from msgspec.structs import replace

from rayft.actors.base import limits
from rayft.actors.database.auth.confinement import impersonates
from rayft.actors.database.databases.stalls import Cause
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.context import (
    ContextOf,
    OpenTransaction,
    RequestContext,
)
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import for_client
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.execution.needs import rights_for
from rayft.actors.database.execution.projections import caller_of
from rayft.actors.database.execution.state_parts import pending_bytes
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.execution.user_code import FunctionUnavailable
from rayft.actors.database.past.authors import client_metadata
from rayft.actors.database.rpc.requests import Begin, Request
from rayft.actors.database.state_machine.commit.trigger_users import TriggerUsers
from rayft.bolt import status as codes
from rayft.graph.authorization.restricted.view import restricted, stored_root
from rayft.graph.cypher.runtime.budget import TIMED_OUT, Budget, StatementCaller
from rayft.graph.errors import (
    CorruptionError,
    CypherError,
    ErrorText,
    GraphError,
    LimitError,
    RequiredPropertyError,
)
from rayft.graph.library.triggers.event_codec import METADATA, decode_events, encode_events
from rayft.graph.library.triggers.events import EventFinder, Events
from rayft.graph.library.triggers.statements import body_of
from rayft.graph.storage.capture.touched import Touched
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Dequeue, Drop, Enqueue, Fail, Firing, Trigger
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.validate import check_connected
from rayft.graph.transactions.read_set import ReadSet, read_set_of

HOOK_FAILED: Final = "Neo.ClientError.Transaction.TransactionHookFailed"
# The prefixes of errors from APOC's validations. A trigger's author wrote these messages for users.
_VALIDATIONS: Final = (
    "Failed to invoke procedure `apoc.util.validate`",
    "Failed to invoke function `apoc.util.validatePredicate`",
)
# The causes for which a run stays in its backlog.
_WAITING: Final = (Cause.NO_USER, Cause.NO_ROOM, Cause.NO_FUNCTION)
_ERROR_CHARS_MAX: Final = 1_000
_NOT_FOR_OWNER: Final = (
    "This trigger run was queued while the trigger's owner was absent, so it may contain data "
    "that is hidden from that user."
)


class TriggerFailed(GraphError):
    """A trigger has failed.

    ``record`` is a write set that stores the error, and dequeues a firing that would fail again.
    """

    def __init__(
        self, message: ErrorText, code: str, record: WriteSet, stall: Cause | None
    ) -> None:
        super().__init__(message, code=code)
        self.record = record
        self.stall = stall  # None if the failure concerns only the client

    @property
    def gives_up(self) -> bool:
        """Whether the failed run is removed from its backlog, and so is not tried again."""
        return isinstance(self.record.triggers[-1], Dequeue)


class Supervision(NamedTuple):
    """The cancellation checks and the timeout for one write's triggers, as in ``QueryLimits``."""

    cancelled: Callable[[], bool]
    before_rows: Callable[[int], None] | None = None
    seconds: float = limits.TRIGGER_SECONDS_MAX  # for each trigger


class _TriggerRun(NamedTuple):
    """A trigger with the inputs of one run."""

    trigger: Trigger
    context: StatementContext
    events: Events
    metadata: bytes  # the transaction's metadata, if the trigger uses it
    # Why the owner cannot run the trigger now. The events may then hold data hidden from the owner.
    absence: GraphError | None = None


def defers_checks(root: Root) -> bool:
    """Whether the check of required properties waits until BEFORE COMMIT triggers have run.

    If so, a transaction is applied as ``partial``, and ``TriggerRunner.fire`` does the check.
    """
    return root.schema.has_required and any(
        not trigger.definition.after_commit for trigger in root.triggers.active
    )


class TriggerRunner:
    """Runs triggers with their users' privileges and limits. Any thread may use it."""

    def __init__(
        self,
        binder: Binder,
        users: TriggerUsers,
        context_of: ContextOf,
        memory: MemoryPool,
        clock: Callable[[], float],
    ) -> None:
        self._binder = binder
        self._guard = binder.guard
        self._settings = binder.settings
        self._transaction_context = context_of
        self._memory = memory
        self._clock = clock
        self.users = users
        # Trigger failures since the server started, counted by the state machine's thread.
        self.failures = 0
        # The time of the last failure in each database for which ``status`` shows one.
        self._failed_at: dict[ServerDatabase, float] = {}

    # ----------------------------------------------------------------- a transaction's triggers

    def fire(
        self,
        context: RequestContext,
        before: Root,
        root: Root,
        write_set: WriteSet,
        supervision: Supervision,
    ) -> WriteSet:
        """Fire the triggers of ``before`` for the write set that turned ``before`` into ``root``.

        Changes ``root``, and returns the write set with those changes; the same object if there are
        none. After a ``GraphError``, the root must be dropped.
        """
        fired: list[_TriggerRun] = []
        touched = Touched(write_set.steps)
        checks_later = defers_checks(before) and not write_set.has_schema
        if checks_later:
            check_connected(root)
        dropped = [change.name for change in write_set.triggers if type(change) is Drop]
        # Collect the events of all triggers before any runs, so that none sees another's writes as
        # events.
        if write_set.steps:
            for trigger in before.triggers.active:
                present = root.triggers.by_name.get(trigger.name)
                if present is None or trigger.name in dropped or present.paused:
                    continue  # this transaction has dropped or paused the trigger
                with self._as_trigger_failure(context, trigger):
                    fired_trigger = self._collect_events(
                        context, present, before, root, touched, supervision
                    )
                if fired_trigger is not None:
                    fired.append(fired_trigger)
        whole = write_set.copy() if fired else write_set
        trigger_writes = []
        for due in fired:
            if due.trigger.definition.after_commit:
                added = WriteSet(triggers=(self._enqueue(context, due, root),))
                root.apply(added)
            else:
                with self._as_trigger_failure(context, due.trigger):
                    added = self._run(context, due, root, is_partial=checks_later)
                trigger_writes.append((due.trigger, added))
            whole.extend(added)
        if checks_later:
            try:
                root.check(whole)
            except RequiredPropertyError:
                self._raise_for_violating_trigger(context, root, write_set, trigger_writes)
                raise
        return whole

    def _raise_for_violating_trigger(
        self,
        context: RequestContext,
        root: Root,
        own: WriteSet,
        written: list[tuple[Trigger, WriteSet]],
    ) -> None:
        """Find the trigger that violated a constraint, and raise its failure.

        Raises nothing if ``own``, the transaction's write set, fails the check itself.
        """
        try:
            root.check(own)
        except RequiredPropertyError:
            return
        for trigger, added in written:
            with self._as_trigger_failure(context, trigger):
                root.check(added)

    def _collect_events(
        self,
        context: RequestContext,
        trigger: Trigger,
        before: Root,
        root: Root,
        touched: Touched,
        supervision: Supervision,
    ) -> _TriggerRun | None:
        """Collect the events that a trigger reads, as its user may see them.

        Returns None if the write does not fire the trigger.
        """
        definition = trigger.definition
        request = _transaction(context).request
        # If the owner is dropped or suspended, the firing is queued with unfiltered events.
        may_wait = definition.after_commit
        user, absence = (
            (request, None)
            if definition.as_invoker
            else self._owner_request(context, trigger, may_wait)
        )
        body = body_of(definition)
        metadata = request.metadata if body.uses_metadata and isinstance(request, Begin) else b""
        trigger_context = self._context_of(context, trigger, user, supervision, metadata)
        restrictions = trigger_context.limits.restrictions
        finder = EventFinder(
            touched,
            restricted(before, restrictions, writes=False),
            restricted(root, restrictions, writes=False),
            Budget(trigger_context.limits),
            creations_update=bool(definition.apoc_phase),
        )
        if (events := finder.events(body.needs, body.fired_by)) is None:
            return None
        if absence is not None and not may_wait:
            raise absence
        return _TriggerRun(trigger, trigger_context, events, metadata, absence)

    def _owner_request(
        self, context: RequestContext, trigger: Trigger, may_wait: bool
    ) -> tuple[Request, GraphError | None]:
        """Return (a request with the privileges of the trigger's owner, None).

        If the owner cannot run the trigger, return (an unrestricted request, the error) instead.
        """
        if may_wait and (obstacle := self.users.obstacle(context.database, trigger)):
            return Begin(), obstacle
        try:
            return self.users.request_of(trigger.definition.owner), None
        except GraphError as error:
            return Begin(), error

    def _enqueue(self, context: RequestContext, fired: _TriggerRun, root: Root) -> Enqueue | Fail:
        """Build the change that queues a run of an AFTER COMMIT trigger in its backlog.

        If the backlog is full and waits for a user or a function that does not exist, the run is
        discarded as failed.
        """
        trigger = fired.trigger
        database = context.database
        firing = self._firing(context, fired)
        backlog = trigger.backlog
        is_full = (
            len(backlog) >= limits.TRIGGER_BACKLOG_MAX
            or backlog.size_bytes >= limits.TRIGGER_BACKLOG_BYTES_MAX
        )
        share = database.record.memory_bytes_max // limits.AWAITED_BACKLOG_PARTS
        is_large = share and pending_bytes(database.record, root) + len(firing.events) > share
        if (is_full or is_large) and (obstacle := self._reason_to_wait(database, trigger)):
            reason = f"Its backlog is full, so a run was discarded. {obstacle.message}"
            return Fail(trigger.name, _error_summary(obstacle.code, reason))
        if is_full:
            raise GraphError(
                ErrorText(
                    f"The trigger `{trigger.name}` has yet to run for {len(backlog)} "
                    "transactions, and takes no more until it has caught up.",
                    "SHOW TRIGGERS shows its backlog and its last error.",
                    outcome="Nothing was done; try again later.",
                ),
                code=codes.DATABASE_UNAVAILABLE,
            )
        return Enqueue(trigger.name, firing)

    def _reason_to_wait(self, database: ServerDatabase, trigger: Trigger) -> GraphError | None:
        """The reason why a trigger's next run must wait for a user or a function to be created."""
        try:
            self._binder.engine(database.record).prepare(body_of(trigger.definition).text)
        except CypherError as error:
            # The statement was valid once. But a restore, for example, brings no functions.
            return FunctionUnavailable(error.message, code=error.code)
        return self.users.obstacle(database, trigger)

    def _firing(self, context: RequestContext, fired: _TriggerRun) -> Firing:
        """Build the queued form of a run: its encoded events, and the user as whom it will run.

        For a trigger that runs as its owner, the user is set only if the owner is absent now. That
        marks the events as unfiltered.
        """
        definition = fired.trigger.definition
        events = dict(fired.events)
        if fired.metadata:
            events[METADATA] = [fired.metadata]
        if not definition.as_invoker:
            return Firing(encode_events(events), definition.owner if fired.absence else "")
        request = _transaction(context).request
        token = None if impersonates(request.impersonated) else request.token_user
        if token is None:
            return Firing(encode_events(events), self._guard.identity(request))
        return Firing(encode_events(events), token.name, self.users.known_roles(token.roles))

    # ----------------------------------------------------------------- a backlog

    @staticmethod
    def is_due(context: RequestContext, newest: Root) -> bool:
        """Whether the request's trigger has a queued run whose transaction has committed."""
        newest_trigger, committed_trigger = (
            root.triggers.by_name.get(context.trigger) for root in (newest, context.database.view())
        )
        if newest_trigger is None or committed_trigger is None or not newest_trigger.backlog:
            return False
        # Firings are numbered in order, and ``dequeued`` is the number of the oldest one in a
        # backlog. The right side is the number of firings that committed transactions have queued.
        # Firings are numbered in order, and ``dequeued`` is the number of the oldest one in a
        # backlog. The right side is the number of firings that committed transactions have queued.
        return newest_trigger.dequeued < committed_trigger.dequeued + len(committed_trigger.backlog)

    def run_backlog(
        self, context: RequestContext, root: Root, supervision: Supervision
    ) -> WriteSet:
        """Execute the oldest queued run of a request's trigger on ``root``; return its writes.

        After a ``GraphError``, the root must be dropped.
        """
        trigger = root.triggers.by_name.get(context.trigger)
        if trigger is None or not trigger.backlog:
            return WriteSet()
        definition = trigger.definition
        firing = trigger.backlog.first
        dequeue = WriteSet(triggers=(Dequeue(trigger.name, trigger.dequeued),))
        if (obstacle := self._reason_to_wait(context.database, trigger)) is not None:
            raise self._failure(context, trigger, obstacle, may_pass=True)
        with self._as_trigger_failure(context, trigger):
            identity = firing.invoker if definition.as_invoker else definition.owner
            user = self.users.request_of(identity, firing.token_roles)
            if supervision.before_rows is not None:
                supervision.before_rows(len(firing.events) // 8)
            events = decode_events(context.database.restated(firing.events))
            (metadata,) = events.pop(METADATA, [b""])
            trigger_context = self._context_of(context, trigger, user, supervision, metadata)
            restrictions = trigger_context.limits.restrictions
            # Here ``invoker`` marks events that were queued unfiltered, while the owner was absent.
            if firing.invoker and not definition.as_invoker and restrictions and restrictions.hides:
                raise GraphError(_NOT_FOR_OWNER, code=codes.FORBIDDEN)
            write_set = self._run(
                context, _TriggerRun(trigger, trigger_context, events, metadata), root
            )
        root.apply(dequeue)
        write_set.extend(dequeue)
        return write_set

    # ----------------------------------------------------------------- one run

    def _run(
        self, context: RequestContext, fired: _TriggerRun, root: Root, *, is_partial: bool = False
    ) -> WriteSet:
        """Run a trigger's statement on ``root``, and return its writes.

        With ``is_partial``, the check of required properties is left to the caller.
        """
        trigger_context = fired.context
        definition = fired.trigger.definition
        values = tuple(map(context.database.restated, definition.parameters))
        if values != definition.parameters:
            definition = replace(definition, parameters=values)
        body = body_of(definition)
        prepared = trigger_context.engine.prepare(body.text)
        self._guard.check_rights(
            trigger_context.user, trigger_context.database, rights_for(prepared)
        )
        work = trigger_context.new_transaction(
            root, context.database.ids, explicit=is_partial, shared=False
        )
        parameters = body.parameters(fired.events, work.root, client_metadata(fired.metadata))
        for _ in work.run(prepared, parameters).chunks():
            pass  # a read-only statement raises its errors only while its rows are consumed
        if is_partial:
            check_connected(stored_root(work.root))  # this also applies the pending writes
        written = work.write_set
        if written.has_schema or written.projections or written.triggers or written.sources:
            raise GraphError(
                "A trigger cannot change indexes, constraints, projections, triggers or sources.",
                code=codes.FORBIDDEN_IN_TRANSACTION,
            )
        return work.write_set

    def _context_of(
        self,
        context: RequestContext,
        trigger: Trigger,
        user: Request,
        supervision: Supervision,
        metadata: bytes,
    ) -> StatementContext:
        """Build the context of one trigger run as ``user``.

        The run has its own time limit, and its memory is charged to the transaction.
        """
        transaction = _transaction(context)
        guard = self._guard
        record = context.database.record
        seconds = min(supervision.seconds, self._settings.seconds_max / 2)

        def caller(_: object) -> StatementCaller:
            own = caller_of(replace(transaction, request=user), guard, None)
            own = own._replace(metadata=client_metadata(metadata))
            is_invoker = trigger.definition.as_invoker
            return own if is_invoker else own._replace(invoker=caller_of(transaction, guard, None))

        return self._binder.context(user, record).limited(
            deadline_s=self._clock() + seconds,
            cancelled=supervision.cancelled,
            before_rows=supervision.before_rows,
            memory=self._memory,
            owner=transaction,
            read_dependencies=transaction.read_dependencies
            if transaction.database.keeps_read_dependencies
            else None,
            caller=caller,
        )

    # ----------------------------------------------------------------- failures

    @contextmanager
    def _as_trigger_failure(self, context: RequestContext, trigger: Trigger) -> Iterator[None]:
        """Report an error in the ``with`` block as the trigger's failure, except corruption."""
        try:
            yield
        except CorruptionError:
            raise
        except Exception as error:
            raise self._failure(context, trigger, error) from None

    def backlog_failure(self, context: RequestContext, newest: Root, error: Exception) -> Exception:
        """Wrap the error of a queued trigger run. A run that lacks memory or disk stays queued."""
        trigger = newest.triggers.by_name.get(context.trigger)
        if trigger is None or isinstance(error, TriggerFailed):
            return error
        return self._failure(context, trigger, error, may_pass=True)

    def _failure(
        self, context: RequestContext, trigger: Trigger, cause: Exception, *, may_pass: bool = False
    ) -> GraphError:
        """Build the error for a request whose trigger has failed.

        It is a ``TriggerFailed``, unless the transaction itself was aborted.

        ``may_pass`` says that the cause may go away by itself, so that a queued run stays in its
        backlog and is tried again.
        """
        transaction = _transaction(context)
        if transaction.aborted is not None:
            return transaction.aborted()
        error = for_client(cause)
        reason = (
            "It ran longer than the time limit for triggers."
            if error.code == TIMED_OUT
            else error.message
        )
        may_pass = may_pass or error.code.startswith("Neo.TransientError")
        # A retry would exceed the same limit again.
        is_temporary = may_pass and not isinstance(error, LimitError)
        record = WriteSet(triggers=(Fail(trigger.name, _error_summary(error.code, reason)),))
        # Decide what becomes of a queued run (``context.trigger`` is set): it stays in its backlog
        # until a function, a user or room appears, or it is given up and dequeued.
        stall = Cause.TOO_LONG if error.code == TIMED_OUT else None
        if context.trigger and isinstance(error, FunctionUnavailable):
            stall = Cause.NO_FUNCTION
        elif context.trigger and is_temporary:
            stall = Cause.NO_USER if error.code == codes.FORBIDDEN else Cause.NO_ROOM
        elif context.trigger:
            record.triggers += (Dequeue(trigger.name, trigger.dequeued),)
            stall = Cause.GAVE_UP
        if isinstance(error, GraphError) and error.code != TIMED_OUT and (parts := error.parts):
            reason = f"{parts.cause} {parts.remedy}"  # omit the outcome, which is added below
        rights = self._transaction_context(transaction).limits.restrictions
        may_reveal_hidden = (
            not trigger.definition.as_invoker and rights is not None and rights.hides
        )
        if may_reveal_hidden and not reason.startswith(_VALIDATIONS):
            reason = "SHOW TRIGGERS has the reason, which may name data that is hidden from you."
        message = ErrorText(
            f"The trigger `{trigger.name}` has failed,", reason, "so nothing was done."
        )
        return TriggerFailed(message, error.code if is_temporary else HOOK_FAILED, record, stall)

    def note_failure(self, database: ServerDatabase, newest: Root, failed: TriggerFailed) -> bool:
        """Count a failure, in the state machine's thread. Returns whether it is to be recorded.

        A run that waits is tried again and again, and is recorded only when its error changes.
        """
        fail = failed.record.triggers[0]
        trigger = newest.triggers.by_name.get(fail.name)
        assert isinstance(fail, Fail), "``_failure`` has made it"
        if trigger is not None and failed.stall in _WAITING:
            for cause in _WAITING:
                mark = trigger.dequeued if cause is failed.stall else -1
                database.stalls.note(cause, fail.name, mark)
            if trigger.last_error == fail.error:
                return False
        elif failed.stall is not None:
            self._show_failure(database, failed.stall, fail.name)
        self.failures += 1
        return True

    def note_given_up(self, database: ServerDatabase, write_set: WriteSet) -> None:
        """Count a transaction's trigger runs that were discarded because a backlog was full."""
        for change in write_set.triggers:
            if type(change) is Fail:
                self._show_failure(database, Cause.GAVE_UP, change.name)
                self.failures += 1

    def _show_failure(self, database: ServerDatabase, cause: Cause, name: str) -> None:
        now = self._failed_at[database] = self._clock()
        database.stalls.note(cause, name, now)

    def sweep(self, now: float) -> None:
        """Keep databases with recent failures open, because ``status`` inspects only open ones."""
        for database, at in list(self._failed_at.items()):
            if now - at >= limits.FAILURE_SHOWN_SECONDS or not database.is_available:
                del self._failed_at[database]
                continue
            database.used_at = max(database.used_at, now)
            with suppress(CorruptionError):
                database.view()

    # ----------------------------------------------------------------- long writes

    def read_set(self, context: RequestContext, statement_reads: ReadSet) -> ReadSet:
        """Extend the read set of a long write's statement by what its triggers read.

        The entities in the triggers' events need not be added, because the statement has read them.
        The exception is the nodes at the other end of relationships that DETACH DELETE removes.
        """
        database = context.database
        reads = statement_reads
        triggers = database.head.triggers
        engine = self._binder.engine(database.record)
        running = [each for each in triggers.active if not each.definition.after_commit]
        if context.trigger:
            running = [each for each in triggers.by_name.values() if each.name == context.trigger]
        elif context.prepared is not None and context.prepared.kind == "schema":
            running = []
        knows_entities = bool(statement_reads.mentioned) and not (
            statement_reads.deletes or statement_reads.links_any or context.trigger
        )
        for trigger in running:
            with suppress(GraphError):  # a trigger that cannot be prepared reads nothing
                prepared = engine.prepare(body_of(trigger.definition).text)
                reads = reads.joined(read_set_of(prepared))
                reads.given |= not knows_entities
                # The trigger may run for another user, whose privileges test these properties.
                reads.keys |= self._guard.users.condition_keys
        return reads


def _error_summary(code: str, reason: str) -> str:
    """Format an error for SHOW TRIGGERS: shortened, and encodable as UTF-8."""
    return f"{code}: {reason}"[:_ERROR_CHARS_MAX].encode(errors="replace").decode()


def _transaction(context: RequestContext) -> OpenTransaction:
    assert context.transaction is not None, "only transactions fire triggers"
    return context.transaction
