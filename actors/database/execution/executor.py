"""Runs the statements of transactions, and sends the replies. It knows nothing of Raft.

A transaction reads one view of its database. Its writes stay its own until COMMIT hands them to the
state machine's writer. Every statement takes the same phases (``scheduler.py``)::

    set up  ->  run  ->  lock, if it has written  ->  answer

A statement is first tried in the short lane, the thread that runs small statements in batches, and
restarts in a query thread if it is not small.

A statement that has written is answered once it has locked the entities that it wrote, and may have
to run again on a newer view (``isolation/refreshing.py``).

In the code, the phases are ``set_up``, ``_run_read`` or ``_run_recorded``, ``_lock`` and
``_answer``, and their flag ``short`` says that they run in the short lane. A *view* is an immutable
snapshot. A transaction that may write keeps a ``Recording`` of its statements, so that it can
*move*: replay them on a newer view. That replay may be *deferred* until COMMIT. An *outside
effect*, such as LOAD CSV, must not be repeated.

For example, a client runs ``MATCH (n {id: 7}) SET n.x = 1`` in an explicit transaction. ``set_up``
parses it and checks the user's rights. ``_run_recorded`` runs it on the transaction's view.
``_lock`` locks the node, and ``_answer`` makes the reply. Each of these returns the next one to the
scheduler. A read in a read-only transaction takes ``set_up``, ``_run_read`` and ``_answer``.
"""

from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import Any, NoReturn

from msgspec import msgpack
from msgspec.structs import replace

from rayft.actors.base import limits
from rayft.actors.base.errors import NotLeader
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.databases.directory import SEPARATOR, SYSTEM, DatabaseDirectory
from rayft.actors.database.databases.positions import split_position
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.context import (
    UNBOUND,
    OpenTransaction,
    RequestContext,
    Unanswered,
    parameters_of,
)
from rayft.actors.database.execution.database import ServerDatabase, View, not_available
from rayft.actors.database.execution.databases import Databases, RemoteDatabase
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.failures import (
    failure,
    for_client,
    past_is_read_only,
    rows_lost,
    transaction_gone,
)
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.execution.isolation.refreshing import Next, Refresher, replay_deferred
from rayft.actors.database.execution.isolation.retries import Retries
from rayft.actors.database.execution.jobs import refusal
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.execution.older_branches import check_branch
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.projections import caller_of, check_catalog_access
from rayft.actors.database.execution.query_log import QueryLog
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.results import ResultCursor, whole_reply
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.execution.scheduler import Outcome, Scheduler
from rayft.actors.database.execution.stages import Stage
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.execution.wall_clock import WallClock
from rayft.actors.database.past.states import RetentionWindow
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.redirects import elsewhere, moving
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    ANY_STALENESS,
    AwaitChanges,
    Backup,
    Begin,
    ChangeLog,
    Commit,
    Discard,
    FindDatabase,
    MovedHead,
    Pull,
    ReadPart,
    Restore,
    SetLanguage,
    StateRequest,
)
from rayft.bolt import status as codes
from rayft.bolt.row_parameters import decode_with_rows
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.runtime.budget import StatementCaller
from rayft.graph.cypher.statements.rows_parameter import rows_parameter
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.engine import Engine, Prepared, Result
from rayft.graph.errors import ConflictError, GraphError


class Executor:
    """Runs statements in their transactions, and has its ``responder`` send the replies.

    It is thread-safe, but only one thread may call the methods ``set_...``.

    Args:
        send: sends replies to a gateway.
        run_short: queues a task in the short lane (``scheduler.py``).
        new_engine: makes an engine, anew whenever users have registered functions.
        after_pending, admit: callbacks into the state machine; see ``Refresher``, ``MemoryPool``.
        shrink_readers: stops idle readers, for ``MemoryPool``.
        before_long: is called before a statement moves to a query thread.
        failure: makes the reply for the error of a phase.
    """

    databases: Databases  # assigned by ``set_functions``

    def __init__(
        self,
        runtime: Runtime,
        send: Callable[[int, list[Reply]], None],
        run_short: Callable[[Task], None],
        settings: QuerySettings = DEFAULT_QUERIES,
        new_engine: NewEngine = Engine,
        *,
        after_pending: Callable[[Task], None] = lambda task: task(),
        admit: Callable[[int], None] = lambda _: None,
        shrink_readers: Callable[[float], None] = lambda _: None,
        before_long: Callable[[RequestContext], None] = lambda _: None,
        failure: Callable[[RequestContext, Exception], Reply | None] = RequestContext.failure,
    ) -> None:
        self.runtime = runtime
        self.wall_clock = WallClock(runtime.time_of_day, runtime.clock)
        self.settings = settings
        self.binder = Binder(runtime, settings, new_engine)
        self.guard = self.binder.guard
        self.query_log = QueryLog(settings.slow_seconds, runtime.log_query, self.guard.name)
        self.transactions = OpenTransactions(send)
        self.memory = MemoryPool(
            runtime.process_memory,
            runtime.clock,
            self.transactions,
            settings.server_bytes_max,
            admit,
            shrink_readers,
        )
        self.responder = Responder(
            send, self.transactions, self.query_log, runtime.clock, self._catalog
        )
        self.scheduler = Scheduler(
            run_short, runtime, self.responder.reply_all, self._on_phase_error, self.refusal
        )
        self.refresher = Refresher(self._start, after_pending, Retries(runtime))
        self._failure = failure
        self.names_version = 0  # rises with each change of databases or users
        self._directory: DatabaseDirectory | None = None
        self._before_long = before_long

    def set_functions(self, databases: Databases, functions: Mapping[str, bytes]) -> None:
        """Set the databases, and make new engines. Prepared statements keep their functions."""
        self.databases = databases
        self.binder.set_functions(functions)
        # Build the engine now, so that no request waits for it.
        self.binder.engine(databases.directory.default)

    def set_directory(self, directory: DatabaseDirectory) -> None:
        """Abort the transactions of the databases that a new directory has dropped or stopped."""
        if directory is self._directory:
            return
        self._directory = directory
        self.names_version += 1
        for transaction in self.transactions.all():
            has_begun = transaction.view is not None or transaction.stage is not Stage.BLOCKED
            database = transaction.database
            is_backup = type(transaction.request) is Backup
            if database.is_available or is_backup or not has_begun:
                continue
            if database.moved_to is None or transaction.may_write:
                self.transactions.evict(transaction, database.unavailable)
                continue
            # A read-only transaction may finish on its snapshot of a database that has moved away,
            # while that database is available in its new group.
            record = directory.numbered((database.parent or database).record.number)
            if record is None or not record.online:
                reason = partial(not_available, record or database.record, is_dropped=not record)
                self.transactions.evict(transaction, reason)

    def set_users(self, users: Users, index: int) -> None:
        """Set the users as of a log index, and abort the transactions that have lost a right."""
        before = self.guard.users
        changed = users is not before
        self.guard.set_users(users, index, self._directory)
        if changed:
            self.names_version += 1
            for transaction in self.transactions.all():
                request = transaction.request
                database = transaction.database.record
                error = self.guard.revocation(request, database, before)
                if error is not None and not _waits_for_log(transaction):
                    self.transactions.abort(transaction, error)

    # ----------------------------------------------------------------- databases

    def _catalog(self) -> Catalog:
        return self.databases.directory.catalog

    def bind(self, context: RequestContext) -> None:
        """Find the database that a request names, and check that its user may use that database.

        This is the only place where a name is resolved. A request that waits for the log is bound
        again afterwards (``rebind``). Raises ``GraphError`` or ``NotLeader``.
        """
        request = context.request
        version = self.names_version
        context.bound_in = UNBOUND
        name = request.database
        # The name may end in a position for time travel, which is split off here.
        if SEPARATOR in name:
            name, context.position = split_position(name, self.databases.directory)
            if context.position and type(request) in (Restore, ChangeLog, SetLanguage):
                raise past_is_read_only(name)
        if type(request) is Begin and request.moved:
            # The transaction stays in its database, whatever the name means by now.
            number = msgpack.decode(request.moved, type=MovedHead).database
            if (begun_in := self.databases.get(number)) is not None:
                name = begun_in.name
        name = name or self.guard.home_database(request)
        if SEPARATOR in name:
            self.databases.check_held(name)
        database = self.databases.find(name)
        if isinstance(database, RemoteDatabase):
            if type(request) is not SetLanguage:
                raise elsewhere(database.record.group)
            # The language is stored in the database's record, which the first group changes even if
            # another group holds the graph.
            self.guard.check_access(request, database.record)
            database = self.databases.system
        elif database is not self.databases.system:
            self.guard.check_access(request, database.record)
        if not database.record.online and type(request) in (Begin, FindDatabase, AwaitChanges):
            raise database.unavailable()
        if self.databases.directory.catalog.moves and _waits_for_move(context, database):
            raise moving()
        database.used_at = context.received
        context.database = database
        context.bound_in = version
        if (transaction := context.transaction) is None:
            return
        transaction.database = database
        if (bound := context.bound) is None:
            return
        # The statement was prepared before. Check its rights again, or bind it to the new record.
        if bound.record is database.record:
            self.guard.check_rights(request, bound.record, bound.rights)
        else:
            transaction.bound = None
            transaction.rights = set()
            self.prepare(context)

    def rebind(self, context: RequestContext) -> Reply | None:
        """Bind a request again if names have changed. Returns its refusal if that fails."""
        if context.bound_in is not None and context.bound_in != self.names_version:
            try:
                self.bind(context)
            except NotLeader:
                return context.reply(Status.NOT_LEADER)
            except Exception as error:
                return context.error_reply(error)
        return None

    # ----------------------------------------------------------------- statements

    def prepare(self, context: RequestContext) -> Prepared:
        """Parse a request's statement, check its user's rights, and decode its parameters.

        Raises ``GraphError`` or ``BoltError``.
        """
        prepared = self._parse(context)
        self._decode(context)
        return prepared

    def plan(self, context: RequestContext, view: View) -> None:
        """Plan a prepared autocommit write before it is queued, so that it holds up no other."""
        transaction = context.transaction
        assert transaction is not None and context.prepared is not None, "it is prepared"
        work = self.context_of(transaction).new_transaction(view.root)
        work.plan(context.prepared, context.parameters)

    def _parse(self, context: RequestContext) -> Prepared:
        """Prepare a request's statement and check its rights, without decoding its parameters."""
        statement = context.statement
        transaction = context.transaction
        assert statement is not None and transaction is not None, "the dispatcher has opened it"
        statement_context = self.context_of(transaction)
        read_only = statement_context.engine.read_only_engine is not None and _only_reads(
            transaction
        )
        prepared = statement_context.engine.prepare(
            statement.query, read_only, limits=statement_context.limits
        )
        bound = self.binder.bind(statement_context, prepared)
        context.prepared = prepared
        context.bound = bound
        transaction.rights |= bound.rights
        transaction.bound = transaction.bound or bound
        if bound.writes:
            _check_write(transaction, prepared)
        if prepared.shape.pieces and not transaction.autocommit:
            _check_one_transaction(prepared)
        return prepared

    def _decode(self, context: RequestContext) -> None:
        assert context.statement is not None, "it is parsed"
        if len(context.statement.parameters) > limits.SHORT_REQUEST_BYTES_MAX:
            context.parameters = self.memory.decode(context, self._decode_large_parameters)
        else:
            context.parameters = parameters_of(context)
        context.is_decoded = True

    def _decode_large_parameters(self, context: RequestContext) -> dict[str, Any]:
        statement = context.statement
        prepared = context.prepared
        assert statement is not None and prepared is not None
        if (name := rows_parameter(prepared)) is None:
            return parameters_of(context)
        return decode_with_rows(statement.parameters, DIALECTS[statement.dialect], name)

    def begin(self, context: RequestContext, view: View) -> None:
        """Begin a request's transaction on a view, and run its statement if it has one."""
        transaction = context.transaction
        assert transaction is not None, "the dispatcher has opened it"
        if transaction.may_write and (not view.term or view.term != context.request.term):
            self.responder.reply(context, context.reply(Status.NOT_LEADER, view.term))
            return
        transaction.view = view
        transaction.parent_view = view.parent
        self.scheduler.run(self.set_up, context)

    def run(self, context: RequestContext) -> None:
        """Run a request's statement in its open transaction, and answer."""
        self.scheduler.run(self.set_up, context)

    def _leave_short_lane(self, context: RequestContext) -> Reply | None:
        """Restart a statement in a query thread, because it has turned out not to be small."""
        request = context.request
        if type(request) is Begin and request.only_if_small:
            return context.reply(Status.DECLINED)
        self._before_long(context)
        _forget_start(context)
        self.scheduler.run(self.set_up, context, short=False)
        return None

    def _on_phase_error(self, context: RequestContext, error: Exception) -> Reply | None:
        """Make the reply for the error of a phase, and prepare for the client's retry."""
        transaction = context.transaction
        if transaction is not None and isinstance(error, GraphError):
            is_deadlock = transaction.is_guarded and error.code == codes.DEADLOCK_DETECTED
            if is_deadlock or isinstance(error, ConflictError):
                self.refresher.retries.note_failure(transaction)
        return self._failure(context, error)

    def refusal(self, context: RequestContext, now: float) -> Reply:
        """Return the reply to a waiting request whose client has gone, or whose time is up."""
        return context.error_reply(refusal(context, now, self.settings.seconds_max))

    def renew_views(self, newest: Callable[[ServerDatabase], View | None]) -> None:
        """Move the transactions whose first statement still waits to the ``newest`` views.

        So they keep no old state of a graph in memory, however long they wait.
        """
        for transaction in self.transactions.all():
            if _is_unstarted(transaction) and transaction.mutex.acquire(blocking=False):
                try:
                    old = transaction.view if _is_unstarted(transaction) else None
                    view = (
                        old and transaction.database.is_available and newest(transaction.database)
                    )
                    if old and view and view.term == old.term and view.index > old.index:
                        transaction.view = view
                finally:
                    transaction.mutex.release()

    def set_up(self, context: RequestContext, short: bool) -> Outcome:
        """Prepare a statement, and start its transaction if necessary. This is its first phase.

        Like every phase, it returns the next phase, a reply, or None if the request now waits.
        """
        transaction = context.transaction
        request = context.request
        assert transaction is not None, "the dispatcher has found it"
        if short and request.size > limits.SHORT_REQUEST_BYTES_MAX:
            return self._leave_short_lane(context)
        transaction.run()
        if transaction.ahead_on and not self.refresher.await_snapshot(
            transaction, partial(self.run, context)
        ):
            return None
        # Without a statement, this is a plain BEGIN, or a COMMIT that must move its transaction.
        if context.statement is None:
            if type(request) is not Commit:
                return context.reply(Status.DONE, self._start(transaction).index)
        elif not context.is_decoded:
            if context.prepared is None:
                self._parse(context)
            is_first = transaction.may_write and not transaction.statements
            if is_first and not self.refresher.reserve(context, partial(self.run, context)):
                return None
            # A statement that has to wait for its turn costs little until then.
            turns = self.refresher.turns
            if transaction.may_write and turns.is_due(context):
                turns.wait(context, partial(self.run, context))
                return None
            self._decode(context)
        # The statement has run already, and is resumed after a wait.
        if context.unanswered is not None:
            return self._lock
        common = None if short or transaction.statements else self._common_view(context)
        if not transaction.may_write:
            if common is not None or transaction.work is None:
                transaction.view = common or transaction.view
                self._start(transaction)
            return self._run_read
        if not transaction.statements:
            view = self._start(transaction)
            if common is not None and common.root is view.root and common.index > view.index:
                transaction.view = replace(view, index=common.index)
        return self._run_recorded

    def _common_view(self, context: RequestContext) -> View | None:
        """Return a snapshot that all servers have, if the transaction begins with a parallel read.

        Returns None for any other transaction.
        """
        workers = self.runtime.workers
        prepared = context.prepared
        is_parallel = prepared is not None and prepared.is_parallel and prepared.kind == "read"
        is_first = is_parallel and type(context.request) is Begin
        return workers.common_view(context.transaction) if workers and is_first else None

    def _run_read(self, context: RequestContext, short: bool) -> Outcome:
        """Run a statement of a read-only transaction, and return the next phase."""
        transaction = context.transaction
        prepared = context.prepared
        assert transaction is not None and prepared is not None, "it is set up"
        work = transaction.work or _raise_closed(transaction)
        if not short:
            context.result = work.run(prepared, context.parameters, _partition(context.request))
        elif type(context.request) is not ReadPart:
            context.result = work.run_small(prepared, context.parameters)
        if context.result is None:
            return self._leave_short_lane(context)
        return self._answer

    def _run_recorded(self, context: RequestContext, short: bool) -> Outcome:
        """Run a statement in a transaction that may write. A COMMIT goes straight to locking."""
        transaction = context.transaction
        statement = context.statement
        prepared = context.prepared
        assert transaction is not None, "it is set up"
        recording = transaction.recording or _raise_closed(transaction)
        if recording.is_deferred and self._needs_replay(context, recording):
            if short:
                return self._leave_short_lane(context)
            replay_deferred(context, recording)
        # This is a COMMIT. It locks the keys of all statements.
        if statement is None or prepared is None or context.bound is None:
            keys = recording.written.joined()
            context.unanswered = Unanswered(*keys, must_move=not context.has_replayed)
            return self._lock
        if not short and self.refresher.turns.is_due(context, is_long=True):
            _forget_start(context)
            self.refresher.turns.wait(context, partial(self.run, context))
            return None
        # A large write, or a statement that cannot run twice, moves to a newer state beforehand.
        if transaction.statements and prepared.kind == "write" and not context.moves:
            view = transaction.view
            newest = transaction.database.leader_view
            context.is_behind = bool(view and newest and newest.version > view.version)
            if context.is_behind and not short:
                self.refresher.move_first(context, recording, self._runs_only_once(context))
        elif recording.due is not None and self._runs_only_once(context):
            if short:
                return self._leave_short_lane(context)
            self.refresher.move_for_read(context, recording, short)
        try:
            context.result = recording.run(statement, prepared, context.parameters, short)
        except GraphError as error:
            if recording.is_deferred:  # the error may be caused by the transaction's stale writes
                if short:
                    return self._leave_short_lane(context)
                replay_deferred(context, recording)
                return self._run_recorded
            if short or not context.is_behind:
                raise
            self.refresher.after_error(context, recording, error)
            return self._run_recorded
        if context.result is None:
            return self._leave_short_lane(context)
        if context.bound.writes:
            return self._lock
        is_checked = recording.due is not None and prepared.kind == "read"
        return self._check_read if is_checked else self._answer

    def _needs_replay(self, context: RequestContext, recording: Recording) -> bool:
        """Whether a request must wait for the replay that its transaction has deferred."""
        if context.prepared is None or self._runs_only_once(context):
            return True  # after a COMMIT or an outside effect, it would be too late
        return context.prepared.kind != "write" and recording.has_replays_left(for_read=True)

    def _runs_only_once(self, context: RequestContext) -> bool:
        """Whether a statement's text has a call that must not be repeated."""
        assert context.prepared is not None and context.bound is not None, "it is set up"
        analysed = context.prepared.shape.analysed
        if analysed.uses_gds and not analysed.only_gds_writes:
            return True
        return any(self._has_outside_effect(*demand) for demand in context.bound.rights)

    def _check_read(self, context: RequestContext, short: bool) -> Outcome:
        """Make sure that a read shows the state on which the transaction's last write has acted."""
        transaction = context.transaction
        assert transaction is not None, "it is set up"
        recording = transaction.recording or _raise_closed(transaction)
        return self._phase_after(context, self.refresher.after_read(context, recording, short))

    def _lock(self, context: RequestContext, short: bool) -> Outcome:
        """Lock what a statement has written. It may have to wait, or to run again."""
        transaction = context.transaction
        assert transaction is not None, "it is set up"
        recording = transaction.recording or _raise_closed(transaction)
        if context.unanswered is None:
            keys = recording.written.add_statement(recording.work.write_set)
            # After a replay on a newer state, the earlier statements may have written different
            # entities, so all keys are locked.
            if context.has_replayed:
                keys = recording.written.joined()
            context.unanswered = Unanswered(*keys)
        step = self.refresher.advance(context, recording, partial(self.run, context), short)
        return self._phase_after(context, step)

    def _phase_after(self, context: RequestContext, step: Next) -> Outcome:
        """Translate the refresher's decision into the next phase."""
        if step is Next.ANSWER:
            return self._answer
        if step is Next.RUN_AGAIN:
            return self._run_recorded
        if step is Next.WAIT:
            return None
        return self._leave_short_lane(context)

    def _answer(self, context: RequestContext, short: bool) -> Outcome:
        """Make the reply to a statement. This is its last phase."""
        transaction = context.transaction
        result = context.result
        assert transaction is not None and transaction.view is not None, "it is set up"
        if result is None:
            assert context.on_view is not None, "``refresh`` has set it"
            return context.on_view(context, transaction.view)
        recording = None
        if transaction.may_write:
            recording = transaction.recording or _raise_closed(transaction)
        transaction.statements += 1
        return self.answer(context, result, transaction.view.index, recording)

    def refresh(self, context: RequestContext, then: Callable[[RequestContext], None]) -> None:
        """Move a transaction to the newest snapshot after a conflict at COMMIT; call ``then``.

        If it cannot move, the COMMIT is answered with the reason.
        """
        context.unanswered = None
        context.moves = 0
        context.on_view = lambda *_: then(context)
        context.has_replayed = False
        self.scheduler.run(self.set_up, context, short=False)

    def _start(self, transaction: OpenTransaction) -> View:
        """Start or restart a transaction on its view. Its client must have seen no result yet."""
        database = transaction.database
        view = transaction.view
        assert view is not None, "the transaction has begun"
        if transaction.work is None and not transaction.autocommit:
            self.transactions.check_room(transaction)
        statement_context = self.context_of(transaction)
        if not transaction.may_write:
            clock = None if transaction.autocommit else self.runtime.now
            transaction.work = statement_context.new_transaction(view.root, clock=clock)
            return view
        newest = database.leader_view
        begin = transaction.request
        if newest is not None and newest.term == view.term and newest.index >= view.index:
            view = transaction.view = newest
        assert view.ids is not None and type(begin) is Begin, "a leader's view"
        recording = transaction.recording = Recording(
            statement_context, view.root, view.ids, begin.serializable
        )
        transaction.work = recording.work
        return view

    def _run_row_by_row(self, context: RequestContext) -> Result:
        """Run a failed read again in chunks of one row, to get the rows before its error."""
        transaction = context.transaction
        prepared = context.prepared
        assert transaction is not None and transaction.view is not None and prepared is not None
        work = (
            self.context_of(transaction)
            .limited(chunk_rows=1)
            .new_transaction(transaction.view.root)
        )
        return work.run(prepared, context.parameters, _partition(context.request))

    @property
    def waiting_count(self) -> int:
        """The number of statements that wait for the short lane, a query thread, or their turn."""
        lanes = self.scheduler.backlog()[0] + self.runtime.query_load().waiting
        return lanes + self.refresher.turns.waiting_count

    def sweep(self, now: float, writes_since: float = inf) -> None:
        """Do the periodic work. ``writes_since`` is when the oldest waiting write was queued."""
        self.scheduler.sweep(now)
        threads_since = now - self.runtime.query_load().wait_seconds
        lanes_since = min(self.scheduler.backlog()[1], threads_since)
        self.runtime.usage.look(
            now, min(lanes_since, self.refresher.turns.waits_since, writes_since)
        )
        self.query_log.sweep(now)
        if self.runtime.spill_files is not None:
            self.runtime.spill_files.give_way()

    def context_of(self, transaction: OpenTransaction) -> StatementContext:
        """Return the transaction's cached ``StatementContext``, rebuilding it if it is outdated."""
        statement_context = transaction.context
        record = transaction.database.record
        if (
            statement_context is not None
            and statement_context.version == self.guard.version
            and statement_context.database is record
        ):
            return statement_context
        statement_context = self.binder.context(transaction.request, record)
        keeps_dependencies = transaction.database.keeps_read_dependencies
        own_limits = replace(
            statement_context.limits,
            deadline_s=transaction.deadline,
            cancelled=transaction.should_stop,
            authorize=partial(self._authorize, transaction),
            memory=self.memory,
            owner=transaction,
            read_dependencies=transaction.read_dependencies if keeps_dependencies else None,
            caller=self._caller,
            workers=self.runtime.workers,
        )
        statement_context = replace(
            statement_context,
            limits=own_limits,
            staleness_seconds=self._staleness_seconds(transaction),
        )
        if record.is_branch and (
            hiding := self.guard.past_restrictions(statement_context.user, record)
        ):
            statement_context = replace(
                statement_context, check_start=partial(check_branch, transaction, hiding)
            )
        # Cache the context only while the transaction is alive. The two refer to each other, and
        # nothing would break that cycle after the transaction has closed.
        if transaction.aborted is None:
            transaction.context = statement_context
        return statement_context

    def morsel_context(self) -> StatementContext:
        """The context for a morsel of another process's parallel read, which has no user."""
        return self.binder.unbound.limited(memory=self.memory)

    def context_before_view(self, waiting: RequestContext) -> StatementContext:
        """The context of a request that still waits for its view of the database.

        The user is not looked up, because this server may not have applied the user's creation yet.
        """
        if waiting.transaction is not None and (found := waiting.transaction.context):
            return found
        return replace(self.binder.unbound, staleness_seconds=self._staleness_seconds(waiting))

    def _staleness_seconds(self, asking: RequestContext | OpenTransaction) -> float:
        """How old the state that a request reads may be: 0 for the newest, ``inf`` for any."""
        request = asking.request
        if not isinstance(request, Backup):
            if not (isinstance(request, StateRequest) and request.read_only):
                return 0.0
        elif asking.position is None:
            # A backup accepts any staleness, because it is needed most when the majority is lost.
            return inf
        allowed = request.staleness_ms_max
        # A negative value means that the client has set no bound, so the server's applies.
        if allowed < 0:
            return self.settings.staleness_seconds_max or inf
        return inf if allowed == ANY_STALENESS else allowed / 1000

    def _caller(self, transaction: OpenTransaction) -> StatementCaller:
        window = self.window(transaction.database)
        return caller_of(transaction, self.guard, window, self.databases.pasts)

    def window(self, database: ServerDatabase) -> RetentionWindow | None:
        """The time range that time-travel queries can read now; None if no history is kept."""
        past = self.databases.pasts.get(database.record.number)
        if past is None:
            return None
        now_ms = int(self.runtime.time_of_day() * 1000)
        earliest_ms = self.wall_clock.earliest_ms(1000 * database.record.past_seconds)
        group = self.databases.directory.group
        time_after = self.wall_clock.time_after
        return RetentionWindow(database.record, past, now_ms, group, earliest_ms, time_after)

    def _authorize(self, transaction: OpenTransaction, right: Right, name: str) -> None:
        """Check a right that a running statement needs, and record it in the transaction."""
        self.guard.authorize(transaction.request, transaction.database.record, right, name)
        transaction.rights.add((right, name))
        if self._has_outside_effect(right, name):
            transaction.has_outside_effects = True
            if (recording := transaction.recording) is not None:
                recording.note_outside_effect()

    def _has_outside_effect(self, right: Right | PrivilegeAction, name: str) -> bool:
        """Whether a call may have an effect outside of the graph."""
        called = name.removesuffix(FUNCTION_SUFFIX).lower()
        return right is Right.LOAD or called in self.guard.user_code

    # ----------------------------------------------------------------- results

    def answer(
        self,
        context: RequestContext,
        result: Result,
        index: int,
        recording: Recording | None = None,
        bytes_max: int = limits.FIRST_REPLY_BYTES_MAX,
    ) -> Reply:
        """Make the first reply of a result as of ``index``, and keep a cursor if rows are left."""
        transaction = context.transaction
        statement = context.statement
        clock = self.runtime.clock
        assert transaction is not None and statement is not None, "it has run"
        name = transaction.database_name
        autocommit = transaction.autocommit
        seconds = clock() - context.received
        reply = whole_reply(
            context.request, statement, result, name, index, seconds, autocommit=autocommit
        )
        sent = None if recording is None else recording.keep(reply)
        if reply is not None:
            return reply
        is_read = autocommit and context.bound is not None and not context.bound.writes
        rerun_by_row = (
            partial(self._run_row_by_row, context) if is_read and transaction.view else None
        )
        cursor = ResultCursor(context, result, index, rerun_by_row, sent)
        reply = cursor.first_reply(bytes_max, clock)
        if not cursor.finished:
            self.transactions.add_cursor(cursor)
        return reply

    def answer_write(self, context: RequestContext, result: Result, index: int) -> Reply:
        """Make the first reply of an autocommit write that is committed at log index ``index``."""
        if context.on_reply is not None:
            context.result = result
            return context.reply(Status.DONE, index)
        try:
            reply = self.answer(context, result, index, None, limits.REPLY_BYTES_MAX)
        except Exception as error:
            return failure(context.request, rows_lost(for_client(error).message))
        reply.committed = reply.status is not Status.DONE
        return reply

    def pull(self, context: RequestContext, cursor: ResultCursor) -> None:
        """Schedule the reply to a Pull or Discard request on an open cursor."""
        at_hand = cursor.result.held is not None or type(context.request) is Discard
        self.scheduler.run(partial(self._pull, cursor), context, short=at_hand)

    def _pull(self, cursor: ResultCursor, context: RequestContext, short: bool) -> Reply:
        request = context.request
        cursor.transaction.check_not_aborted()
        cursor.finished = type(request) is Discard
        rows = request.rows if type(request) is Pull else 0
        wanted_bytes = request.bytes_max if type(request) is Pull else 0
        bytes_max = max(min(wanted_bytes, limits.LARGE_REPLY_BYTES_MAX), limits.REPLY_BYTES_MAX)
        reply = cursor.next_reply(request.id, rows, bytes_max, self.runtime.clock)
        if cursor.finished:
            self.transactions.remove_cursor(cursor)
        return reply


def _forget_start(context: RequestContext) -> None:
    """Make a transaction start anew after a wait, unless one of its statements has run."""
    transaction = context.transaction
    is_first = transaction is not None and context.request is transaction.request
    if transaction and is_first and not transaction.statements and context.unanswered is None:
        transaction.work = transaction.recording = None


def _is_unstarted(transaction: OpenTransaction) -> bool:
    """Whether a transaction has a view of the present, and has read nothing from it."""
    is_begin = type(transaction.request) is Begin and transaction.position is None
    has_run = transaction.work is not None or transaction.statements > 0
    return is_begin and transaction.view is not None and not has_run


def _waits_for_move(context: RequestContext, database: ServerDatabase) -> bool:
    """Whether a transaction that may write should wait until its database has moved."""
    begin = context.request
    may_write = type(begin) is Begin and not (begin.read_only or context.position)
    is_draining = context.received < (database.parent or database).drains_until
    return may_write and (is_draining or database.is_frozen)


def _waits_for_log(transaction: OpenTransaction) -> bool:
    """Whether a transaction on a follower or reader is still waiting for its view.

    Its rights are checked when it gets that view. They must not be checked now, because the client
    may have begun it after the log entries that are being applied.
    """
    begin = transaction.request
    database = transaction.database
    if type(begin) is not Begin or transaction.view or transaction.position or database.leader_view:
        return False
    return begin.read_only or database.record is SYSTEM


def _only_reads(transaction: OpenTransaction) -> bool:
    """Whether a transaction's access mode, its database or time travel rules out all writes."""
    begin = transaction.request
    database = transaction.database
    if transaction.position or not database.takes_writes:
        return True
    if type(begin) is Begin and (begin.read_only or begin.catalog_only):
        return True
    view = transaction.view or database.leader_view
    return view is not None and bool(view.root.changes.following)  # a standby


def _check_write(transaction: OpenTransaction, prepared: Prepared) -> None:
    """Raise ``GraphError`` if a transaction may not run a statement that writes."""
    begin = transaction.request
    if transaction.position:
        raise past_is_read_only(transaction.database.name)
    if type(begin) is Begin and (begin.read_only or begin.catalog_only):
        check_catalog_access(prepared, begin)
    if transaction.may_write and not prepared.only_catalog:
        transaction.database.check_writable()


def _check_one_transaction(prepared: Prepared) -> None:
    if prepared.in_transactions and not prepared.shape.unfold:
        raise GraphError(
            "A query with 'CALL { ... } IN TRANSACTIONS' can only be executed in an implicit "
            "transaction, but tried to execute in an explicit transaction.",
            code="Neo.DatabaseError.Transaction.TransactionStartFailed",
        )


def _raise_closed(transaction: OpenTransaction) -> NoReturn:
    """Raise the error of a transaction that another thread has closed just now."""
    raise (transaction.aborted or transaction_gone)()


def _partition(request: object) -> tuple[int, int]:
    """The part of the data that a request reads, and the number of parts."""
    return (request.part, request.parts) if isinstance(request, ReadPart) else (0, 1)
