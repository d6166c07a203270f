"""Implements a *reader*: a process that answers reads from its own copy of a server's state.

One task queue, the *lane*, accepts the requests, applies the log and runs the small statements.
Larger statements run in query threads. The server's ticks are answered by the thread that receives
them, so a reader stays responsive while it applies a slow entry.

A first statement is refused with DECLINED if no reader can run it, and with NOT_LEADER if this one
is not up to date. A later statement is refused by ``moving.describe``. In each case nothing was
done.

A request goes from ``submit`` to ``Following``, which holds it until the graph is fresh enough. It
continues in ``_begin`` if it starts a transaction, and in ``_go_on`` otherwise. A *tick* is the
server's periodic message, which the reader answers with a report. A reader is *current* while it
keeps up with the log, and *borrowing* while it may use its whole memory allowance.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any, NoReturn, Protocol

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.execution import running_transactions
from rayft.actors.database.execution.backup import Backups
from rayft.actors.database.execution.context import OpenTransaction, RequestContext, is_own_key
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.memory_pool import QUERIES_FRACTION
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.request_rules import accept, proceed
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.execution.scheduler import Outcome
from rayft.actors.database.execution.stages import Stage
from rayft.actors.database.morsels.assembly import reader_exchange
from rayft.actors.database.morsels.threads import NO_THREADS, MorselThreads
from rayft.actors.database.readers import messages, moving
from rayft.actors.database.readers.following import Following, Waiting
from rayft.actors.database.readers.heap_indexes import may_search_heap_index
from rayft.actors.database.readers.log_follower import LogFollower
from rayft.actors.database.readers.shared_log import SharedLog
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Backup,
    Begin,
    ReadPart,
    Request,
)
from rayft.actors.database.state_machine.kept_views import KeptViews
from rayft.actors.database.storage.backup_file import LogPlace
from rayft.actors.database.storage.damage import Keeper, UnderRepair
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.bolt.packer import pack
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.syntax import Mode
from rayft.graph.storage.store import IdAllocator

# A reader that lags behind its server by this time or more takes no transactions.
BEHIND_SECONDS = 0.4
# Once an explicit transaction is this old, the server is asked to keep its snapshot
# (``kept_views.py``).
HELD_SECONDS = 0.03
# Hysteresis: a reader counts as busy once its loop uses 75 % of a core, until that falls to 30 %.
BUSY_FRACTIONS = (0.75, 0.3)
# The caller id of the server's own requests. A gateway's key is odd.
SERVER = 0

_TRANSIENT = b"Neo.TransientError."
_NO_IDS = IdAllocator(0, 0)  # a dummy: transactions in write mode never write in a reader


class ReaderLinks(Protocol):
    """Connects a reader to its lane, its server and gateways. Any thread may call the methods."""

    @property
    def endpoints(self) -> tuple[str, ...]:
        """Where gateways reach this reader."""

    def submit(self, task: Task) -> None:
        """Queue a task in the lane, each of whose steps ends with ``Reader.finish``."""

    def send(self, data: bytes) -> None:
        """Send the server a message."""

    def reply(self, gateway: int, replies: Sequence[Reply]) -> object:
        """Send a gateway replies."""


class Reader(Keeper):
    """A reader's logic, with all I/O passed in. ``disk`` is the server's, and is only read.

    One thread at a time calls ``receive``. The other methods run in the reader's task queue.
    """

    def __init__(
        self,
        disk: Disk,
        shared_log: SharedLog | None,
        settings: QuerySettings,
        runtime: Runtime,
        links: ReaderLinks,
        new_engine: NewEngine,
        morsel_threads: MorselThreads = NO_THREADS,
    ) -> None:
        snapshots = SnapshotStore(disk, read_only=True, keeper=self)
        self.follower = LogFollower(snapshots)
        self.allowed_bytes = 0  # the memory allowance from the server's last tick
        runtime = replace(runtime, log_query=lambda fields: self._send(messages.Logged(fields)))
        self._views = KeptViews(lambda: self.follower.replica, runtime.clock)
        self.morsels = reader_exchange(
            runtime,
            morsel_threads,
            self._views,
            lambda task: links.submit(task),
            lambda: self.executor.morsel_context(),
            lambda message: self._send(messages.ParallelRead(message)),
        )
        runtime = self.morsels.within(runtime)
        self.executor = Executor(
            runtime,
            self._reply,
            lambda task: task(),
            settings,
            new_engine,
            before_long=self._note_long,
            failure=self._failure,
        )
        self._transactions = self.executor.transactions
        self._responder = self.executor.responder
        self._following = Following(
            self.follower, shared_log, self.executor.memory, runtime.clock, self._send, self._update
        )
        self._backups = Backups(
            self.executor.guard,
            settings,
            self.executor.scheduler,
            runtime,
            self.executor.answer,
        )
        self._backup_count = 0
        self._clock = runtime.clock
        self._links = links
        self._lacking: deque[tuple[float, int]] = deque()  # (time, commit index) of each tick
        self._is_current = False
        self._has_ticked = False
        self._is_busy = False
        # The time of the last measurement, and the loop's total processor seconds at that time.
        self._swept = (-inf, 0.0)
        self._is_borrowing = False  # the value last reported to the server
        self._running = 0  # the number of running statements, as last reported
        self._held: list[tuple[int, int]] = []  # the snapshots in use, as last reported
        self._held_due = inf  # when to next report the snapshots that the leader must keep
        self._executor_index = -1  # the log index of the executor's users and functions
        self._functions: Mapping[str, bytes] | None = None
        self._directory: DatabaseDirectory | None = None
        # The ``id()`` of each database of an earlier checkpoint that was still in use at the last
        # garbage collection.
        self._old_ids: set[int] = set()
        self._collected = self.follower.replica.databases
        self._update()

    def _send(self, message: messages.ToServer) -> None:
        self._links.send(messages.encode(message))

    def _reply(self, caller: int, replies: list[Reply]) -> None:
        if self._running and not self._transactions.all():
            # Report that this reader is idle before replying, because the client's next statement
            # may need the memory that the server has reserved for this reader.
            self._report()
        if caller != SERVER:
            self._links.reply(caller, replies)
            return
        for reply in replies:
            self._send(messages.Answer(reply.id, reply))

    def receive(self, data: bytes) -> None:
        """Act on a message of the server. Raises ``ValueError`` if it is damaged."""
        message = messages.decode_for_reader(data)
        submit = self._links.submit
        if isinstance(message, messages.IndexTold):
            submit(partial(self._following.on_index, message.number, message.index))
        elif isinstance(message, messages.Entries):
            submit(partial(self._following.on_entries, message))
        elif isinstance(message, messages.ParallelRead):
            self.morsels.receive(message.message)
        elif isinstance(message, messages.Asked):
            (request,) = decode_requests(message.request)
            request.id = message.call
            if type(request) is requests.QueryStatistics:  # the totals travel in a report
                self._report()
                self._reply(SERVER, [Reply(request.id, Status.DONE, body=pack(None))])
            else:
                submit(partial(self.submit, SERVER, [request]))
        else:
            self._on_tick(message)

    def on_missing(self, name: bytes, what: str) -> NoReturn:
        self._send(messages.Damaged(name))
        raise UnderRepair(f"The server's data directory is damaged: {what}.")

    # ----------------------------------------------------------------- requests

    def submit(self, caller: int, batch: Sequence[Request]) -> None:
        """Accept a batch of requests. ``caller`` is a gateway's key, or ``SERVER``."""
        executor = self.executor
        now = self._clock()
        for request in batch:
            if (context := accept(executor, caller, request, now)) is not None:
                try:
                    self._following.add(self._waiting(context))
                except Exception as error:
                    self._responder.fail(context, error)

    def finish(self) -> float:
        """Serve the waiting requests, after each batch of tasks.

        Returns the seconds after which to call it again, or 0 if that is not needed.
        """
        following = self._following
        following.serve()
        wait = self.executor.scheduler.flush()
        is_applied = self.follower.replica.applied_index >= following.committed
        if is_applied and self._has_ticked and not self._is_current:
            self._is_current = True
            self._report()
        if wait or self._held_due == inf:
            return wait
        if (now := self._clock()) >= self._held_due:
            self._report_held(now)
        return 0.0 if self._held_due == inf else self._held_due - now

    def forget(self, gateway: int) -> None:
        """End the transactions of a gateway whose connection has ended."""
        self._transactions.close_clients(gateway)

    def _waiting(self, context: RequestContext) -> Waiting:
        """Determine how fresh the graph must be for a request.

        Every request waits for the known commits, so that revoked privileges take effect.
        """
        request = context.request
        transaction = context.transaction
        if type(request) is Begin or type(request) is Backup:
            self._transactions.open(context)
            seconds = self.executor.context_before_view(context).staleness_seconds
            # The product is the bookmark in read mode, and 0 (no minimum index) otherwise.
            return Waiting(context, self._begin, seconds, request.bookmark * request.read_only)
        if type(request) is ReadPart:
            self._transactions.open(context)
            return Waiting(context, self._begin, 0.0, request.index)
        if context.gateway == SERVER:
            return Waiting(context, self._answer_server)
        # A statement in write mode must see all commits, as it would on the leader.
        is_strict = transaction and transaction.may_write and type(request) is requests.Run
        return Waiting(context, self._go_on, 0.0 if is_strict else None)

    def _answer_server(self, context: RequestContext, _: bool) -> None:
        """Answer a request that the server has authorized and forwarded to its readers."""
        executor = self.executor
        request = context.request
        value: list[Any]
        if type(request) is requests.Terminate:
            found = running_transactions.terminate(executor, request, request.names)
            value = [name for name, transaction in found.items() if transaction is not None]
        else:
            value = running_transactions.transaction_rows(executor, request)
        self._responder.reply(context, context.reply(body=pack(value)))

    # ----------------------------------------------------------------- statements

    def _begin(self, context: RequestContext, has_state: bool) -> None:
        """Start a transaction or a backup on this reader's graph, or refuse it.

        ``has_state`` is False if the reader has not caught up with the log in time.
        """
        executor = self.executor
        request = context.request
        transaction = context.transaction
        assert transaction is not None, "it was opened"
        replica = self.follower.replica
        if not has_state:
            self._responder.reply(context, context.reply(Status.NOT_LEADER))
            return
        try:
            executor.guard.check(request)
            executor.bind(context)
            if type(request) is Backup and context.position is None:
                self._note_long(context)
                if request.for_replica:
                    self._backups.begin_for_replica(context, replica)
                    return
                self._backup_count += 1
                place = LogPlace(replica.command_index, replica.applied_term, replica.cluster_id)
                self._backups.begin(context, self.executor.databases, replica.functions, place)
                return
            if is_fit := self._may_begin(context, transaction):
                root = context.database.view()
                transaction.view = View(root, replica.applied_index, 0, 0, _NO_IDS)
                transaction.parent_view = replica.parent_view(context.database)
        except Exception:  # the server finds the error, too, and logs it
            is_fit = False
        if not is_fit:
            self._responder.reply(context, context.reply(Status.DECLINED))
            return
        if self._held_due == inf and not transaction.autocommit:
            self._held_due = context.received + HELD_SECONDS
        executor.scheduler.run(self._prepare_first, context)

    def _prepare_first(self, context: RequestContext, short: bool) -> Outcome:
        """The first phase of a transaction's first statement: decline it, or go on with it."""
        assert context.transaction is not None, "it was opened"
        with suppress(Exception):  # the server finds the error, too, and logs it
            if self._prepare(context, context.transaction):
                return self.executor.set_up
        return context.reply(Status.DECLINED)

    def _may_begin(self, context: RequestContext, transaction: OpenTransaction) -> bool:
        """Whether a reader can serve this transaction, whatever its statement is.

        It cannot serve time travel, the system database, or a ``ReadPart`` whose database has
        changed since the requested index.
        """
        replica = self.follower.replica
        request = context.request
        if type(request) is ReadPart:
            is_same = context.database.record.number == request.number
            if not is_same or replica.unchanged_since(context.database) > request.index:
                return False
        return (
            context.position is None
            and context.database is not replica.databases.system
            and not is_own_key(transaction.idempotency_key)
        )

    def _prepare(self, context: RequestContext, transaction: OpenTransaction) -> bool:
        """Prepare a statement, and return whether it can run here. Raises ``GraphError``."""
        prepared = self.executor.prepare(context)
        view = transaction.view
        assert view is not None, "the transaction has begun"
        if prepared.kind != "read" or prepared.mode is not Mode.RUN or prepared.in_transactions:
            return False
        # A parallel query is divided among all servers, so the server must run it.
        if prepared.is_parallel and type(context.request) is Begin:
            return False
        if not view.root.schema.stand_ins:
            return True
        restrictions = self.executor.context_of(transaction).limits.restrictions
        root = restricted(view.root, restrictions, writes=False)
        return not may_search_heap_index(prepared, root)

    def _go_on(self, context: RequestContext, has_state: bool) -> None:
        """Serve a later request of an open transaction, or move the transaction to a server."""
        executor = self.executor
        request = context.request
        transaction = context.transaction
        try:
            executor.guard.check(request)
            if not proceed(executor, context):
                return
            assert transaction is not None, "``proceed`` has found it"
            transaction.check_not_aborted()
            is_fit = self._prepare(context, transaction)
        except Exception as error:
            self._responder.fail(context, error)
            return
        if transaction.may_write:
            is_fit &= has_state
        elif context.bound is not None and context.bound.writes:
            is_fit = True  # run the write here, so that it fails with the usual read-mode error
        if is_fit:
            self._run(context)
        elif reply := self._decline(context):
            self._responder.reply(context, reply)

    def _run(self, context: RequestContext) -> None:
        if self._held_due == inf and context.transaction and not context.transaction.autocommit:
            self._held_due = context.received + HELD_SECONDS
        self.executor.run(context)

    def _note_long(self, context: RequestContext) -> None:
        """Notify the gateway that a statement is slow, and the server that it may need memory."""
        self._reply(context.gateway, [context.reply(Status.RUNNING).answering(context.request)])
        if not self._is_borrowing:
            self._report(is_borrowing=True)

    def _failure(self, context: RequestContext, error: Exception) -> Reply | None:
        """Build a failed statement's reply, or decline the statement so that a server runs it.

        It is declined if it lacked memory or an index, which a server may have.
        """
        reply = context.failure(error)
        is_transient = context.prepared is not None and reply.head.startswith(_TRANSIENT)
        # Do not decline if the database is gone: a server might find a new one of the same name.
        return self._decline(context) if is_transient and context.database.is_available else reply

    def _decline(self, context: RequestContext) -> Reply | None:
        """Build the reply that declines a statement.

        If the transaction has open results, send the reply here to keep them open, and return None.
        """
        transaction = context.transaction
        assert transaction is not None, "it was opened"
        if type(context.request) in (Begin, ReadPart):
            return context.reply(Status.DECLINED)
        reply = moving.describe(context)
        if not transaction.cursors:
            return reply
        transaction.running = None
        self._reply(context.gateway, [reply.answering(context.request)])
        return None

    # ----------------------------------------------------------------- the state

    def _update(self) -> None:
        """Update the executor from the replica, but never to older users or functions."""
        replica = self.follower.replica
        executor = self.executor
        executor.databases = databases = replica.databases
        if replica.applied_index <= self._executor_index:
            return
        self._executor_index = replica.applied_index
        if self._functions != replica.functions:
            self._functions = replica.functions
            executor.set_functions(databases, replica.functions)
        if databases.directory is not self._directory:
            self._directory = databases.directory
            for transaction in self._transactions.all():
                _follow_directory(transaction.database, databases)
            executor.set_directory(databases.directory)
        executor.set_users(replica.users, replica.users_index)

    # ----------------------------------------------------------------- reports

    def _on_tick(self, tick: messages.Tick) -> None:
        now = self._clock()
        unapplied_ticks = self._lacking
        # Forget the ticks whose commit index has been applied. If one remains for too long, this
        # reader has fallen behind.
        while unapplied_ticks and unapplied_ticks[0][1] <= self._executor_index:
            unapplied_ticks.popleft()
        if unapplied_ticks and now - unapplied_ticks[0][0] >= BEHIND_SECONDS:
            self._is_current = False
            unapplied_ticks.clear()
        unapplied_ticks.append((now, tick.committed))
        self._report()
        self._links.submit(partial(self._sweep, tick))

    def _report(self, *, is_borrowing: bool = False) -> None:
        executor = self.executor
        transactions = self._transactions.all()
        process = executor.runtime.process_memory
        running = sum(one.stage is Stage.RUNNING for one in transactions)
        self._is_borrowing = is_borrowing or running > 0 or any(t.cursors for t in transactions)
        self._is_borrowing |= self.morsels.helper.is_helping
        # A report that asks for memory repeats the previous count of running statements. Otherwise
        # the server would mistake one brief statement in a query thread for sustained load.
        if not is_borrowing:
            self._running = running
        read_seconds, totals = executor.query_log.drain()
        report = messages.Report(
            self._links.endpoints,
            self._is_current,
            process.resident_bytes() - process.shared_bytes,
            len(transactions),
            self._running,
            self._is_borrowing,
            self._held,
            self._backup_count,
            read_seconds,
            totals,
            self._is_busy,
            executor.waiting_count,
            executor.runtime.usage.overload,
        )
        self._send(report)

    def _report_held(self, now: float) -> None:
        """Report the snapshots of long-open explicit transactions to the server, if any is new."""
        held = set[tuple[int, int]]()
        self._held_due = inf
        for transaction in self._transactions.all():
            if transaction.view is not None and not transaction.autocommit:
                if now - transaction.began_at >= HELD_SECONDS:
                    held.add((transaction.database.record.number, transaction.view.index))
                else:
                    self._held_due = now + HELD_SECONDS
        has_new = not held.issubset(self._held)
        self._held = sorted(held)
        if has_new:
            self._report(is_borrowing=self._is_borrowing)

    def _measure_lane(self, now: float) -> None:
        """Update ``_is_busy`` from the lane's processor time since the last measurement."""
        (then, before), used = self._swept, self.executor.runtime.thread_time()
        # Skip intervals that are too short to measure, as when queued ticks arrive together.
        if now - then >= BEHIND_SECONDS:
            # The flag selects the threshold: the upper one while not busy, the lower one while
            # busy.
            self._is_busy = used - before > BUSY_FRACTIONS[self._is_busy] * (now - then)
            self._swept = (now, used)

    def _newest_view(self, database: ServerDatabase) -> View | None:
        """A newer view for a waiting transaction, unless that might need a heap index there."""
        replica = self.follower.replica
        if not _belongs(database, replica.databases) or (root := database.view()).schema.stand_ins:
            return None
        return View(root, replica.applied_index, 0, 0, _NO_IDS)

    def _sweep(self, tick: messages.Tick) -> None:
        """Do the periodic work for a tick: timeouts, new checkpoints, and freeing memory."""
        executor = self.executor
        now = self._clock()
        self._has_ticked = True
        self._measure_lane(now)
        self._following.sweep(tick.committed)
        self._transactions.sweep(now)
        self.morsels.helper.sweep()
        self._views.sweep({})
        executor.sweep(now)
        executor.renew_views(self._newest_view)
        self._report_held(now)
        memory = executor.memory
        databases = self.follower.replica.databases
        shared_bytes = executor.runtime.process_memory.shared_bytes
        self.allowed_bytes = tick.memory_bytes_max
        memory.limit_bytes = int((self.allowed_bytes + shared_bytes) / QUERIES_FRACTION)
        in_use = {one.database for one in self._transactions.all() if one.view or one.cursors}
        if len(databases.open) > limits.OPEN_DATABASES_MIN:
            databases.close_idle(now, in_use)
        old_ids = {id(database) for database in in_use if not _belongs(database, databases)}
        if old_ids != self._old_ids or databases is not self._collected:
            self._old_ids = old_ids
            self._collected = databases
            # Databases refer to one another, so only the garbage collector frees them.
            memory.release()
        memory.sweep(self.follower.replica.applied_index)


def _belongs(database: ServerDatabase, databases: Databases) -> bool:
    """Whether a database object is part of ``databases``, and not of an earlier checkpoint."""
    return database in (databases.system, databases.get(database.record.number))


def _follow_directory(database: ServerDatabase, databases: Databases) -> None:
    """Update a database object of an earlier checkpoint: set its record, or mark it dropped."""
    if database.record is not databases.system.record and not _belongs(database, databases):
        record = databases.directory.numbered(database.record.number)
        database.record = record or database.record
        database.dropped = record is None
