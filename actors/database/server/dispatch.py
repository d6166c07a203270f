"""Routes each request of a gateway to the component of the server that handles it.

The dispatcher first checks the client's rights. The requests of a transaction then go to the
components below. A *view* is an immutable, committed state of a graph, and the *head* is its newest
state, including the writes that are not committed yet.

::

    Begin                      reading (a view), executor (its statement)
    Begin, autocommit write    writer (executed on the head, answered when committed)
    Run, Pull, Discard         executor
    Commit                     writer, unless the transaction has written nothing

A request that names a database is bound to it at once. If that fails, this server's list of
databases may be out of date, so the request waits for the log, and is bound or refused then.

Other requests wait for a view as Begin does, go to the state machine's queue of commands, or are
answered here.

Two terms recur. A *position* names a past state of a database, as in ``shop@rayft:v1:815``. The
*fleet* is this server's reader processes.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from msgspec import json, structs, to_builtins

from rayft._lazy_modules import LazyModule
from rayft.actors.base.confinement import REQUESTS, confined_to
from rayft.actors.base.errors import OLDER, NotLeader
from rayft.actors.database.auth.users import CLUSTER
from rayft.actors.database.databases.directory import (
    SYSTEM,
    DatabaseRecord,
    encode_records,
    not_found,
)
from rayft.actors.database.execution import running_transactions
from rayft.actors.database.execution.backup import Backups
from rayft.actors.database.execution.context import UNBOUND, RequestContext
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.failures import failure, write_in_read_mode
from rayft.actors.database.execution.query_threads import give_way
from rayft.actors.database.execution.request_rules import accept, proceed
from rayft.actors.database.past.space import limit_of, used_bytes
from rayft.actors.database.past.states import PastState
from rayft.actors.database.readers.fleet import Fleet
from rayft.actors.database.readers.moving import adopt
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS, Request, StateRequest
from rayft.actors.database.server.administration_server import AdminRequest
from rayft.actors.database.server.group_status import group_status
from rayft.actors.database.server.outcome_reply import outcome_reply
from rayft.actors.database.server.reclaimer import Reclaimer
from rayft.actors.database.server.repair.erasure import Erasure
from rayft.actors.database.state_machine.call_in_transactions import BatchedRun
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.state_machine.user_registry import identity, shown_users
from rayft.actors.database.state_machine.without_graph.quarantine import QuarantinedMachine
from rayft.actors.database.state_machine.without_graph.waiting import WaitingMachine
from rayft.actors.database.statements.transaction_rows import ENDED, NOT_FOUND, READER_SILENT, ROW
from rayft.actors.raft.messages import PeerBusy
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.branches.root_sharing import own_bytes
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.database.storage import backup_file
else:
    backup_file = LazyModule("rayft.actors.database.storage.backup_file")


# The size up to which an autocommit statement is prepared in the lane of requests. Decoding its
# parameters then takes a few milliseconds.
_PREPARED_HERE_BYTES_MAX = 64 * 1024
# A longer text is parsed and planned in a query thread, too.
_PREPARED_HERE_CHARS_MAX = 8 * 1024
# Once the dispatch of a message has taken this long, its statements wait for the scheduler.
_PREPARING_SECONDS_MAX = 0.003

_PACKER = Packer()
_STATE_GONE = (
    "The snapshot of this read is no longer kept. It is kept for as long as a query may run "
    "(--query_execution_timeout_sec), while the program that began the read runs. Begin the read "
    "again."
)


class Dispatcher:
    """Routes each request of a gateway to the part of the server that handles it.

    ``inform`` answers RaftInfo, StorageInfo, Restart and KeepCatalog. A state machine that runs
    without a server has no ``fleet``, ``reclaimer`` or ``erasure``.
    """

    def __init__(
        self,
        machine: StateMachine,
        inform: Callable[[Request], Reply],
        fleet: Fleet | None = None,
        reclaimer: Reclaimer | None = None,
        erasure: Erasure | None = None,
    ) -> None:
        self._machine = machine
        self._fleet = fleet
        self._reclaimer = reclaimer
        self._erasure = erasure
        self._executor = executor = machine.executor
        self._responder = executor.responder
        self._transactions = executor.transactions
        self._inform = inform
        self._backups = Backups(
            executor.guard,
            executor.settings,
            executor.scheduler,
            executor.runtime,
            executor.answer,
        )
        # The reads and writes of one message are passed on as batches.
        self._reads: list[RequestContext] = []
        self._writes: list[RequestContext] = []

    @confined_to(REQUESTS)
    def submit(self, gateway: int, batch: Sequence[Request]) -> None:
        """Dispatch the requests of one message from a gateway, in their order."""
        executor = self._executor
        now = executor.runtime.clock()
        replies = []
        for request in batch:
            context = accept(executor, gateway, request, now)
            if context is not None and (reply := self._dispatch(context)) is not None:
                replies.append((context, reply))
        reads, writes, self._reads, self._writes = self._reads, self._writes, [], []
        if replies:
            self._responder.reply_all(replies)
        if writes:
            self._machine.writer.submit(writes)
        if reads:
            self._machine.reading.submit(reads)

    def _dispatch(self, context: RequestContext) -> Reply | None:
        request: Any = context.request
        kind = type(request)
        try:
            # A new additional group has no copy of the users and databases yet.
            if request.group and not self._executor.databases.directory.group:
                _check_before_first_copy(request)
            self._executor.guard.check(request)
            if kind in _IN_DATABASE:
                self._bind(context)
            return _HANDLERS[kind](self, context)
        except NotLeader:
            return context.reply(Status.NOT_LEADER, self._machine.replica.soft_state.term)
        except Exception as error:
            return failure(request, error)

    def _bind(self, context: RequestContext) -> None:
        """Bind a request to the database that it names, if this server knows that database.

        Otherwise the request becomes linearizable. It then waits for the log, and is bound later.
        """
        try:
            self._executor.bind(context)
        except GraphError:
            request = context.request
            if isinstance(request, StateRequest) and request.staleness_ms_max != ANY_STALENESS:
                request.staleness_ms_max = 0
        if context.position and isinstance(request := context.request, _READS_A_GRAPH):
            states = self._machine.commands.past_states
            if not states.is_settled(context.database, context.position):
                # A stale server might lack writes made before the requested past moment.
                request.staleness_ms_max = 0

    def _bind_or_use_system(self, context: RequestContext) -> None:
        """Bind a request to its database, or leave it with ``system`` if that fails."""
        with suppress(GraphError):
            self._executor.bind(context)
        context.bound_in = None

    def _read(self, context: RequestContext, then: Callable[[RequestContext, View], Any]) -> None:
        """Add a request to this message's reads. ``then`` is called once it has a view."""
        self._require_graph()
        context.on_view = then
        self._reads.append(context)

    def _write(self, context: RequestContext) -> None:
        """Add a request to this message's writes."""
        self._require_graph()
        self._writes.append(context)

    def _require_graph(self) -> None:
        if not self._machine.has_graph:
            raise NotLeader("This server has no graph, so another server must run the request.")

    # ----------------------------------------------------------------- transactions

    def _begin(self, context: RequestContext) -> None:
        """Open a transaction, and route its first statement.

        The statement is usually prepared here. That is put off if it is large, if its database is
        not known yet, or if other requests would have to wait for it.
        """
        self._transactions.open(context)
        request = context.request_as(requests.Begin)
        if request.autocommit and (request.size > _PREPARED_HERE_BYTES_MAX or _is_long(context)):
            self._read(context, self._begin_large)
            return
        if context.bound_in == UNBOUND:
            self._read(context, self._begin_late)
        elif request.autocommit and self._would_delay_others(context):
            self._require_graph()
            self._executor.scheduler.run(self._begin_when_scheduled, context)
        elif (then := self._continuation_of(context)) is None:
            self._write(context)
        else:
            self._read(context, then)

    def _would_delay_others(self, context: RequestContext) -> bool:
        """Whether preparing a statement here would make the requests of other tenants wait."""
        executor = self._executor
        seconds = executor.runtime.clock() - context.received
        return seconds > _PREPARING_SECONDS_MAX or executor.scheduler.has_backlog

    def _begin_when_scheduled(self, context: RequestContext, short: bool) -> None:
        """Prepare an autocommit statement in the short lane, whose time is shared fairly."""
        # The names of databases have changed while the request waited.
        if context.bound_in != self._executor.names_version:
            context.on_view = self._begin_late
        else:
            context.on_view = self._continuation_of(context)
        if context.on_view is None:
            self._machine.writer.submit([context])
        else:
            self._machine.reading.submit([context])

    def _begin_large(self, context: RequestContext, view: View) -> None:
        """Prepare a large statement in a query thread, so that other requests need not wait."""
        self._executor.scheduler.long(partial(self._begin_late, view=view), context)

    def _begin_late(self, context: RequestContext, view: View) -> None:
        """Continue a transaction that is large, or whose database was unknown until now.

        Any thread may call this.
        """
        try:
            then = self._continuation_of(context)
            if then is None and _is_long(context):
                self._executor.plan(context, view)
        except Exception as error:
            self._responder.fail(context, error)
            return
        give_way()
        if then is not None:
            then(context, view)
        else:
            self._machine.writer.submit([context])

    def _continuation_of(
        self, context: RequestContext
    ) -> Callable[[RequestContext, View], Any] | None:
        """Return the function that continues a transaction once it has a view of the graph.

        The result is None for an autocommit write, which goes straight to the writer.
        """
        request: Any = context.request
        if request.moved:
            # The transaction began in a reader process, and continues here.
            return partial(adopt, self._executor, self._machine.kept_views)
        if not (request.autocommit and self._prepare_writes(context)):
            return self._begin_in_past if context.position else self._executor.begin
        if request.read_only:
            raise write_in_read_mode()
        if context.prepared is None or not context.prepared.in_transactions:
            return None
        if request.idempotency_key:
            raise GraphError(
                "CALL { ... } IN TRANSACTIONS runs several transactions, so it cannot have a "
                "rayft.transaction_id. Nothing was done; run it without one.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        # CALL { ... } IN TRANSACTIONS commits its batches one by one.
        executor = self._executor
        return partial(
            BatchedRun,
            executor.context_of,
            executor.answer,
            self._responder,
            self._machine.writer.resubmit,
        )

    def _begin_in_past(self, context: RequestContext, view: View) -> None:
        """Begin a transaction on the past state that its request names, in any thread."""

        def begin(state: PastState) -> None:
            assert context.transaction is not None, "it was opened"
            context.transaction.present = view.root
            # The index becomes the client's bookmark, which must not go back.
            self._executor.begin(context, View(state.root, self._machine.replica.applied_index))

        self._with_past(context, begin)

    def _with_past(self, context: RequestContext, then: Callable[[PastState], None]) -> None:
        """Call ``then`` in the state machine's thread with a time-travel request's past graph."""
        assert context.position is not None, "it names one"
        try:
            self._require_past(context)
        except (GraphError, NotLeader) as error:
            self._responder.fail(context, error)
            return
        request = self._machine.commands.past_states.request
        self._machine.host.submit(
            partial(request, context, context.database, context.position, then)
        )

    def _require_past(self, context: RequestContext) -> None:
        guard = self._executor.guard
        guard.require(context.request, PrivilegeAction.READ_PAST, context.database.record)

    def _prepare_writes(self, context: RequestContext) -> bool:
        """Prepare a request's statement, and return whether it writes."""
        self._executor.prepare(context)
        return context.bound is not None and context.bound.writes

    def _continue_transaction(self, context: RequestContext) -> None:
        if proceed(self._executor, context):
            if context.statement is None:  # a COMMIT
                self._write(context)
            else:
                self._executor.run(context)

    def _read_part(self, context: RequestContext) -> None:
        """Run a request's query in another transaction's view, possibly another gateway's."""
        request = context.request_as(requests.ReadPart)
        # The open read transaction whose snapshot this request shares.
        whole = self._transactions.find(request.gateway, request.transaction)
        context.database = self._machine.replica.database if whole is None else whole.database
        transaction = self._transactions.open(context)
        self._executor.guard.check_access(request, context.database.record)
        if self._prepare_writes(context):
            raise write_in_read_mode()
        if not 0 <= request.part < request.parts:
            text = f"invalid partitioned read: there is no part {request.part} of {request.parts}"
            raise GraphError(text, code=codes.REQUEST_INVALID)
        if (
            whole is None
            or whole.view is None
            or whole.aborted
            or whole.autocommit
            or whole.may_write
        ):
            raise GraphError(_STATE_GONE, code=codes.TRANSACTION_TERMINATED)
        if whole.position:
            self._require_past(context)
        whole.used_at, transaction.position = context.received, whole.position
        if request.for_reader and not whole.position:
            # Decline, but describe the snapshot, so that the gateway can offer the query to a
            # reader.
            record = whole.database.record
            state = Reply(request.id, Status.DECLINED, whole.view.index, record.number)
            state.database = record.name
            self._responder.reply(context, state)
        else:
            self._executor.begin(context, whole.view)

    def _outcome(self, context: RequestContext) -> None:
        """Tell a gateway whether one of its writes was committed, after its server was lost."""
        machine = self._machine

        def answer() -> None:
            self._bind_or_use_system(context)
            self._responder.reply(
                context, outcome_reply(machine.executor, machine.replica, context)
            )

        self._read(context, lambda *_: machine.host.submit(answer))

    def _forward_to_readers(
        self, context: RequestContext, answer: Callable[[list[Any]], Any]
    ) -> None:
        """Forward a request to all readers, and reply with ``answer(values)``.

        ``values`` has each reader's result, or None for a reader that did not respond.
        """

        def reply(replies: list[Reply | None]) -> None:
            values = [one and unpack(one.body, 0, RESULTS)[0] for one in replies]
            self._responder.reply(context, _packed(context, answer(values)))

        if self._fleet is None:
            reply([])
        else:
            self._fleet.ask_all(context.request, reply)

    def _show_transactions(self, context: RequestContext) -> None:
        def answer(of_readers: list[Any]) -> list[Any]:
            server_rows = running_transactions.transaction_rows(self._executor, context.request)
            # A transaction that has moved here may still have open results in its reader.
            rows = chain(*filter(None, of_readers), server_rows)
            return list({row[ROW.index("transaction")]: row for row in rows}.values())

        self._forward_to_readers(context, answer)

    def _query_statistics(self, context: RequestContext) -> None:
        request, executor = context.request_as(requests.QueryStatistics), self._executor

        def answer(_: list[Any]) -> Any:  # the readers have reported their totals by now
            if request.reset:
                executor.query_log.reset()
            may_see = partial(executor.guard.may, request, PrivilegeAction.SHOW_TRANSACTION)
            return executor.query_log.totals(executor.databases, may_see)

        self._forward_to_readers(context, answer)

    def _terminate(self, context: RequestContext) -> None:
        request = context.request_as(requests.Terminate)
        terminated = running_transactions.terminate(self._executor, request, request.names)

        def answer(outcomes: dict[str, str], of_readers: list[Any]) -> dict[str, str]:
            """Add the readers' results for the transactions that this server does not have."""
            ended = set(chain(*filter(None, of_readers)))
            absent = READER_SILENT if None in of_readers else NOT_FOUND
            elsewhere = (name for name in outcomes if outcomes[name] == NOT_FOUND)
            return outcomes | {name: ENDED if name in ended else absent for name in elsewhere}

        def ask_readers() -> None:
            outcomes = {name: running_transactions.outcome(one) for name, one in terminated.items()}
            self._forward_to_readers(context, partial(answer, outcomes))

        self._machine.host.submit(ask_readers)

    def _watch_readers(self, context: RequestContext) -> None:
        if self._fleet is not None:
            self._fleet.watch(context.gateway)

    # ----------------------------------------------------------------- other requests

    def _backup(self, context: RequestContext) -> None:
        replica = self._machine.replica

        def begin() -> None:
            if requests.is_of_replica(context.request):
                self._backups.begin_for_replica(context, replica)
                return
            place = backup_file.LogPlace(
                replica.command_index, replica.applied_term, replica.cluster_id
            )
            self._backups.begin(context, self._executor.databases, replica.functions, place)

        def begin_in_past(state: PastState) -> None:
            place = backup_file.LogPlace(
                max(state.last_index, 0), replica.applied_term, replica.cluster_id
            )
            self._backups.begin(
                context, self._executor.databases, replica.functions, place, state.root
            )

        def on_view(context: RequestContext, view: View) -> None:
            if context.position:
                self._with_past(context, begin_in_past)
            else:
                self._machine.host.submit(begin)

        if context.position and requests.is_of_replica(context.request):
            raise GraphError(
                "An embedded replica follows the present. Name the database itself.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        self._transactions.open(context)
        self._read(context, on_view)

    def _command(self, context: RequestContext) -> None:
        """Queue an administrative request for the state machine's thread."""
        self._require_graph()
        machine = self._machine
        queue = (
            machine.archiving if type(context.request) is requests.BackupLog else machine.commands
        )
        machine.host.submit(partial(queue.submit, context))

    def _change_jobs(self, context: RequestContext) -> None:
        self._require_graph()
        self._machine.host.submit(partial(self._machine.jobs.submit, context))

    def _await_changes(self, context: RequestContext) -> None:
        machine = self._machine
        if context.position:
            raise GraphError(
                "A past state gets no commits to wait for. Name the database itself.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        if context.request_as(requests.AwaitChanges).wait_ms:
            self._require_graph()
            machine.host.submit(partial(machine.change_waiters.park, context))
        else:
            self._read(context, machine.change_waiters.answer)

    def _show_replicas(self, context: RequestContext) -> Reply:
        self._require_graph()
        feed = self._machine.change_waiters.replica_feed
        reports = [] if feed is None else feed.reports.shown_to(context.request)
        return _packed(context, to_builtins(reports))

    def _show_jobs(self, context: RequestContext) -> Reply:
        self._require_graph()
        return _packed(context, self._machine.jobs.rows(context.request))

    def _find_database(self, context: RequestContext) -> None:
        def answer(context: RequestContext, view: View) -> None:
            record = context.database.record
            if context.position:
                record = structs.replace(record, name=context.position.in_database(record.name))
            encoded = encode_records([record])
            self._responder.reply(context, _packed(context, encoded, view.index))

        self._read(context, answer)

    def _show_databases(self, context: RequestContext) -> None:
        def answer(context: RequestContext, view: View) -> None:
            request, guard = context.request_as(requests.ShowDatabases), self._executor.guard
            directory, home = self._executor.databases.directory, guard.home_database(request)
            records: Iterable[DatabaseRecord] = (one for one in directory if not one.is_branch)
            if request.names is not None:
                named = (directory.named(name or home) for name in request.names)
                records = dict.fromkeys(filter(None, named))
            in_force = self._executor.settings.in_force
            visible = [in_force(record) for record in records if guard.may_see(request, record)]
            result = {
                "records": encode_records(visible),
                "home": home,
                "inherited": directory.inherited,
            }
            self._responder.reply(context, _packed(context, result, view.index))

        self._read(context, answer)

    def _show_branches(self, context: RequestContext) -> None:
        def answer(index: int, context: RequestContext) -> Reply:
            request, databases = context.request_as(requests.ShowBranches), self._executor.databases
            records = (directory := databases.directory).branches
            if request.parent:
                databases.check_held(request.parent)
                if (parent := directory.named(request.parent)) is None:
                    raise not_found(request.parent)
                records = directory.branches_of(parent)
            visible = [
                record for record in records if self._executor.guard.may_see(request, record)
            ]
            sizes = [_own_bytes(databases.get(record.number)) for record in visible]
            name_of = self._executor.guard.users.name_of
            shown = [structs.replace(record, owner=name_of(record.owner)) for record in visible]
            return _packed(context, {"records": encode_records(shown), "bytes": sizes}, index)

        long = self._executor.scheduler.long
        self._read(context, lambda _, view: long(partial(answer, view.index), context))

    def _show_past(self, context: RequestContext) -> None:
        request, machine = context.request_as(requests.ShowPast), self._machine

        def row(database: ServerDatabase) -> list[Any]:
            record, past, *_ = window = machine.commands.past_states.window(database)
            sizes = used_bytes(past), limit_of(record, past)
            return [record.name, record.past_seconds, window.oldest_ms, *sizes]

        def answer() -> None:
            databases, guard = machine.replica.databases, self._executor.guard
            try:
                databases.check_held(request.name)
                named = [databases.named(request.name)] if request.name else databases
                with_past = (one for one in named if databases.pasts.get(one.record.number))
                rows = [row(one) for one in with_past if guard.may_see(request, one.record)]
            except GraphError as error:
                self._responder.fail(context, error)
                return
            self._responder.reply(context, _packed(context, rows, machine.replica.applied_index))

        self._read(context, lambda *_: machine.host.submit(answer))

    def _show_language(self, context: RequestContext) -> Reply:
        self._bind_or_use_system(context)
        record, default = context.database.record, self._executor.databases.directory.default
        return _packed(context, (default if record is SYSTEM else record).language)

    def _storage_info(self, context: RequestContext) -> Reply | None:
        self._bind_or_use_system(context)
        context.request.database = context.database.name
        if self._fleet is None or not self._fleet.links:
            return self._inform(context.request)
        # Ask the readers first, so that their figures are up to date.
        short = partial(self._executor.scheduler.run, lambda *_: self._inform(context.request))
        self._fleet.ask_all(requests.QueryStatistics(), lambda _: short(context))
        return None

    def _show_users(self, context: RequestContext) -> None:
        def answer(context: RequestContext, view: View) -> None:
            assert isinstance(context.request, (requests.ShowUsers, requests.ShowMyself))
            directory = self._executor.databases.directory
            users = shown_users(self._executor.guard, directory, context.request)
            self._responder.reply(context, _packed(context, users, view.index))

        self._read(context, answer)

    def _identify(self, context: RequestContext) -> Reply | None:
        """Answer a look-up of a user, at once if allowed, so that logins need no leader."""
        machine, request = self._machine, context.request_as(requests.Identify)

        def reply(current: bool) -> Reply:
            users = self._executor.guard.users
            fields = identity(users, request.name, current=current)
            if isinstance(machine, WaitingMachine):
                fields["failed_entry"] = machine.host.failed_index
            return _packed(context, fields)

        if request.read_only:
            return reply(machine.has_graph and machine.reading.is_current())
        self._read(context, lambda *_: self._responder.reply(context, reply(True)))
        return None

    def _read_catalog(self, context: RequestContext) -> Reply | None:
        request = context.request_as(requests.ReadCatalog)

        def reply() -> Reply:
            return _packed(context, json.encode(group_status(request, self._machine)))

        self._require_graph()
        if not self._machine.replica.cluster_id:
            raise NotLeader("This server is not a member of the cluster yet.")
        if request.sizes_of:
            self._executor.scheduler.long(lambda _: reply(), context)
            return None
        if request.read_only:
            return reply()

        # This runs between two log entries, so the reported catalog version is fully applied.
        def answer() -> None:
            self._responder.reply(context, reply())

        self._read(context, lambda *_: self._machine.host.submit(answer))
        return None

    def _read_copy(self, context: RequestContext) -> None:
        def answer() -> None:
            request = context.request_as(requests.ReadCopy)
            try:
                copy = self._machine.commands.sharing.copy_for(request)
            except GraphError as error:
                self._responder.fail(context, error)
            else:
                self._responder.reply(context, _packed(context, copy.encode()))

        self._read(context, lambda *_: self._machine.host.submit(answer))

    def _administer(self, context: RequestContext) -> None:
        request = context.request_as(requests.Administer)
        self._machine.host.post(AdminRequest(context.gateway, request, context.deadline))

    def _proxy_heartbeat(self, context: RequestContext) -> None:
        request = context.request_as(requests.ProxyHeartbeat)
        self._machine.host.post(PeerBusy(request.server, request.server_term, request.leader))

    def _free_memory(self, context: RequestContext) -> None:
        reply = _packed(context, True)
        assert self._reclaimer is not None, "every server has one"
        self._reclaimer.free(partial(self._responder.reply, context, reply))

    def _erase(self, context: RequestContext) -> None:
        request, machine = context.request_as(requests.EraseDeletedData), self._machine
        if isinstance(machine, QuarantinedMachine):
            raise NotLeader(
                "This server is in quarantine, because its data differs from that of the other "
                "servers."
            )
        number = None
        if request.only and machine.has_graph:
            record = machine.replica.databases.find(request.only).record
            # A branch shares its parent's blocks, so erase the parent.
            number = record.number if record.parent is None else record.parent

        def answer(*result: Any) -> None:
            self._responder.reply(context, _packed(context, list(result)))

        assert self._erasure is not None, "every server has one"
        self._erasure.request(number, request, answer)

    def _unknown(self, context: RequestContext) -> None:
        raise GraphError(OLDER, code=codes.DATABASE_UNAVAILABLE)


def _check_before_first_copy(request: Request) -> None:
    """Refuse requests that need users or databases, which a new group does not know yet."""
    if type(request) in _IN_DATABASE or type(request) is requests.BackupLog:
        raise GraphError(
            f"Group {request.group} has no databases yet: it is starting, or has lost its "
            "directories. Nothing was done.",
            code=codes.DATABASE_UNAVAILABLE,
        )
    is_for_copy = isinstance(request, requests.ReadCatalog | requests.Outcome)
    if request.login != CLUSTER or (isinstance(request, StateRequest) and not is_for_copy):
        raise NotLeader("This group is not ready yet.")


def _packed(context: RequestContext, value: Any, index: int = 0) -> Reply:
    """A successful reply whose body is ``value`` in PackStream."""
    return context.reply(Status.DONE, index, _PACKER.pack(value))


def _own_bytes(branch: ServerDatabase | None) -> int:
    """The bytes of the chunks that only this branch uses; 0 if its graph is not open."""
    if branch is None or branch.base is None or not branch.is_open:
        return 0
    # Compare with the base, the state at which the branch was forked. After a restart the base
    # stays closed, and the branch shares its chunks with the parent instead.
    other = branch.base if branch.base.is_open else branch.parent
    shared = other.recent_root() if other is not None and other.is_open else Root.empty()
    return own_bytes(shared, branch.recent_root())


_READS_A_GRAPH = (requests.Begin, requests.Backup)
# The requests that are bound to a database before they are handled.
_IN_DATABASE = {
    requests.AwaitChanges,
    requests.Begin,
    requests.FindDatabase,
    requests.Settle,
    requests.Backup,
    requests.Restore,
    requests.ChangeLog,
    requests.SetLanguage,
}
# A handler returns the reply, or None if the request is answered later or not at all.
_HANDLERS: dict[type[Request], Callable[[Dispatcher, RequestContext], Reply | None]] = {
    requests.Begin: Dispatcher._begin,
    requests.Run: Dispatcher._continue_transaction,
    requests.Pull: Dispatcher._continue_transaction,
    requests.Discard: Dispatcher._continue_transaction,
    requests.Commit: Dispatcher._continue_transaction,
    requests.Outcome: Dispatcher._outcome,
    requests.Settle: Dispatcher._write,
    requests.ReadPart: Dispatcher._read_part,
    requests.ShowTransactions: Dispatcher._show_transactions,
    requests.Terminate: Dispatcher._terminate,
    requests.QueryStatistics: Dispatcher._query_statistics,
    requests.RaftInfo: lambda self, context: self._inform(context.request),
    requests.StorageInfo: Dispatcher._storage_info,
    requests.Restart: lambda self, context: self._inform(context.request),
    requests.FreeMemory: Dispatcher._free_memory,
    requests.EraseDeletedData: Dispatcher._erase,
    requests.Administer: Dispatcher._administer,
    requests.ProxyHeartbeat: Dispatcher._proxy_heartbeat,
    requests.WatchReaders: Dispatcher._watch_readers,
    requests.Backup: Dispatcher._backup,
    requests.BackupLog: Dispatcher._command,
    requests.Restore: Dispatcher._command,
    requests.ChangeLog: Dispatcher._write,
    requests.AwaitChanges: Dispatcher._await_changes,
    requests.Register: Dispatcher._command,
    requests.SetLanguage: Dispatcher._command,
    requests.ShowLanguage: Dispatcher._show_language,
    requests.Identify: Dispatcher._identify,
    requests.ShowUsers: Dispatcher._show_users,
    requests.ShowMyself: Dispatcher._show_users,
    requests.ChangeUsers: Dispatcher._command,
    requests.ChangeOwnPassword: Dispatcher._command,
    requests.FindDatabase: Dispatcher._find_database,
    requests.ShowDatabases: Dispatcher._show_databases,
    requests.ShowBranches: Dispatcher._show_branches,
    requests.ShowPast: Dispatcher._show_past,
    requests.ChangeDatabases: Dispatcher._command,
    requests.ReadCatalog: Dispatcher._read_catalog,
    requests.ChangeGroups: Dispatcher._command,
    requests.ReadCopy: Dispatcher._read_copy,
    requests.MoveStep: Dispatcher._command,
    requests.TakeCopy: Dispatcher._command,
    requests.KeepCatalog: lambda self, context: self._inform(context.request),
    requests.ShowReplicas: Dispatcher._show_replicas,
    requests.ShowJobs: Dispatcher._show_jobs,
    requests.ReportJob: Dispatcher._change_jobs,
    requests.ForgetJob: Dispatcher._change_jobs,
    requests.Unknown: Dispatcher._unknown,
}


def _is_long(context: RequestContext) -> bool:
    statement = context.statement
    return statement is not None and len(statement.query) > _PREPARED_HERE_CHARS_MAX
