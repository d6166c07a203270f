"""A reader: runs the statements that its server hands over, and keeps up with the server's log.

The thread that receives the server's messages ends sessions and answers ticks itself, so that both
work while an entry takes long. A worker owns the ``LogFollower``, and gives each statement its
view. Statements run in the executor's query threads.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from math import inf
from typing import NoReturn, Protocol

from rayft.actors.base import limits
from rayft.actors.database.execution.backup import Backups
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.database import Database, Databases
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import failure, terminated
from rayft.actors.database.execution.memory_pool import QUERIES_PART
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.readers.heap_indexes import may_search_heap_index
from rayft.actors.database.readers.log_follower import LogFollower
from rayft.actors.database.readers.messages import (
    Answer,
    Close,
    Damaged,
    Entries,
    EntriesWanted,
    Fetch,
    Report,
    Start,
    Tick,
    ToServer,
    decode_for_reader,
    encode,
)
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Backup, Begin
from rayft.actors.database.storage.backup_file import LogPlace
from rayft.actors.database.storage.damage import Keeper, UnderRepair
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.graph.errors import CorruptionError
from rayft.graph.restricted.view import restricted

__all__ = ["Reader"]

# Entries are applied so late unless a statement needs them.
LAG_SECONDS = 0.05
# For so long after a statement, an idle reader fetches entries at that interval, to be ready for
# the next. Otherwise it fetches them for a statement or after a tick, which costs its server less.
EAGER_SECONDS = 10.0
# A reader that has lacked an entry of its server for so long takes no statements.
BEHIND_SECONDS = 0.4


class _Worker(Protocol):
    def submit(self, task: Task) -> None: ...


class Reader(Keeper):
    """One reader, with all effects passed in. One thread at a time calls ``receive``.

    Args:
        disk: the server's data directory, which is only read.
        send: takes a message for the server, from any thread.
        new_worker: makes a lane (``server/mailbox.py``) whose steps end with the given function.
    """

    def __init__(
        self,
        disk: Disk,
        settings: QuerySettings,
        runtime: Runtime,
        send: Callable[[bytes], None],
        new_worker: Callable[[Callable[[], float]], _Worker],
        new_engine: NewEngine,
    ) -> None:
        snapshots = SnapshotStore(disk, read_only=True, keeper=self)
        self.follower = LogFollower(snapshots)
        self.executor = Executor(runtime, lambda *_: None, self._run_short, settings, new_engine)
        self._backups = Backups(self.executor)
        self._clock = runtime.clock
        self._send_bytes = send
        self._worker = new_worker(self._turn)
        self._lock = threading.Lock()  # of the two tables below
        self._waiting: list[Start] = []
        self._sessions: dict[int, OpenTransaction] = {}
        self._lacking: deque[tuple[float, int]] = deque()  # of ticks: when, and the applied index
        self._is_current = False
        self._server_index = -1  # that the server has applied; unknown before its first tick
        # The rest belongs to the worker.
        self._is_asking = False
        self._eager_until = -inf
        self._lacks_checkpoint = False  # the server has neither the next entries nor one, so far
        self._due_index, self._due_at = 0, inf  # of the next entries to apply
        self._executor_index = -1  # as of which the executor has the users and functions
        self._functions: Mapping[str, bytes] | None = None
        # The ids of the databases of earlier checkpoints that were in use at the last collection.
        self._old_ids: set[int] | None = set()  # None: a checkpoint was opened since

    def _send(self, message: ToServer) -> None:
        self._send_bytes(encode(message))

    def receive(self, data: bytes) -> None:
        """Act on a message of the server. Raises ``ValueError`` if it is damaged."""
        message = decode_for_reader(data)
        if isinstance(message, Start):
            with self._lock:
                self._waiting.append(message)
            self._worker.submit(self._begin_waiting)
        elif isinstance(message, Fetch):
            self._fetch(message)
        elif isinstance(message, Close):
            self._close(message.session)
        elif isinstance(message, Entries):
            self._worker.submit(partial(self._take_entries, message))
        else:
            self._on_tick(message)

    def on_missing(self, name: bytes, what: str) -> NoReturn:
        self._send(Damaged(name))
        raise UnderRepair(f"The server's data directory is damaged: {what}.")

    # ----------------------------------------------------------------- statements

    def _begin_waiting(self) -> None:
        """Begin the waiting statements whose entries are here, the oldest state first."""
        follower = self.follower
        while True:
            with self._lock:
                start = min(self._waiting, key=lambda one: one.needed, default=None)
            if start is None:
                return
            self._server_index = max(self._server_index, start.needed)
            follower.apply_until(start.needed)
            if follower.replica.applied_index < start.needed:
                return
            self._begin(start)

    def _begin(self, start: Start) -> None:
        self._update_executor()
        replica, self._eager_until = self.follower.replica, start.received + EAGER_SECONDS
        with self._lock:
            if start not in self._waiting:  # it was closed or declined meanwhile
                return
            self._waiting.remove(start)
            context = self._context_of(start, replica.databases.get(start.database))
        if context is None:
            self._decline(start)
        elif type(start.request) is Backup:
            place = LogPlace(replica.command_index, replica.applied_term, replica.cluster_id)
            self._backups.begin(context, place, replica.format)
        elif self._find_view(context, start.index):
            self.executor.scheduler.long(self._run, context)
        else:
            self._decline(start)

    def _context_of(self, start: Start, database: Database | None) -> RequestContext | None:
        """Make a call's context, in a session that is opened if need be. Call with the lock."""
        request, transaction = start.request, self._sessions.get(start.session)
        if type(request) is Backup and start.database < 0:
            database = self.follower.replica.databases.system
        if transaction is not None:
            database = transaction.database
        elif database is None:
            return None
        context = RequestContext(start.session, request, database, start.received, start.deadline)
        if transaction is None:
            context.request = Begin(
                login=request.login,
                token_user=request.token_user,
                impersonated=request.impersonated,
                read_only=True,
                autocommit=start.autocommit,
            )
            transaction = self._sessions[start.session] = self.executor.transactions.open(context)
        transaction.running, transaction.began = request, start.began_ns
        context.request, context.statement = request, request.statement
        context.transaction, context.on_reply = transaction, partial(self._answer, start.call)
        database.used_at = start.received
        return context

    def _find_view(self, context: RequestContext, index: int) -> bool:
        """Give a call's transaction the state of a log index; return whether that is possible."""
        transaction, database = context.transaction, context.database
        assert transaction is not None, "each call has a session"
        if transaction.view is None or transaction.view.index != index:
            is_current = self.follower.replica.databases.get(database.record.number) is database
            transaction.view, transaction.work, transaction.statements = None, None, 0
            with suppress(CorruptionError):
                transaction.view = self.follower.view(database, index) if is_current else None
        return transaction.view is not None

    def _run(self, context: RequestContext) -> Reply | None:
        transaction = context.transaction
        assert transaction is not None and transaction.view is not None, "it has begun"
        try:
            prepared = self.executor.prepare(context)
            restrictions = self.executor.restrictions(transaction)
            root = restricted(transaction.view.root, restrictions, writes=False)
            if may_search_heap_index(prepared, root):
                return context.reply(Status.DECLINED)
        except Exception as error:
            return failure(context.request, error)
        return self.executor.run_here(context)

    def _run_short(self, task: Task) -> None:
        """Serve as the short lane, in the receiving thread. Only rows at hand come this way."""
        task()
        self.executor.scheduler.flush()

    def _fetch(self, fetch: Fetch) -> None:
        try:
            cursor = self.executor.transactions.cursor(fetch.session, fetch.request.cursor)
        except Exception as error:
            self._send(Answer(fetch.call, failure(fetch.request, error)))
            return
        transaction = cursor.transaction
        context = RequestContext(
            fetch.session, fetch.request, transaction.database, fetch.received, transaction.deadline
        )
        context.transaction, context.on_reply = transaction, partial(self._answer, fetch.call)
        transaction.running = fetch.request
        self.executor.pull(context, cursor)

    def _answer(self, call: int, context: RequestContext, reply: Reply) -> None:
        transaction = context.transaction
        assert transaction is not None, "each call has a session"
        peak_bytes, transaction.peak_bytes, transaction.running = transaction.peak_bytes, 0, None
        self._send(Answer(call, reply, context.run_seconds, peak_bytes))

    def _decline(self, start: Start) -> None:
        self._send(Answer(start.call, Reply(start.request.id, Status.NOT_LEADER)))

    def _close(self, session: int) -> None:
        with self._lock:
            self._waiting = [start for start in self._waiting if start.session != session]
            transaction = self._sessions.pop(session, None)
        if transaction is not None:
            self.executor.transactions.close(transaction, terminated)

    def _update_executor(self) -> None:
        """Give the executor the replica's databases. Users and functions never go back in time."""
        replica, executor = self.follower.replica, self.executor
        if replica.applied_index > self._executor_index:
            self._executor_index = replica.applied_index
            executor.guard.set_users(replica.users, replica.applied_index)
            if self._functions != replica.functions:
                self._functions = replica.functions
                executor.set_functions(replica.databases, replica.functions)
        executor.databases = replica.databases

    # ----------------------------------------------------------------- the log

    def _take_entries(self, message: Entries) -> None:
        follower, self._is_asking = self.follower, False
        self._server_index = max(self._server_index, message.applied)
        if message.after != follower.fetched_index:  # a checkpoint was opened meanwhile
            return
        if message.entries is None:
            self._lacks_checkpoint = not self._open_checkpoint()
        elif message.entries:
            follower.add(message.entries)
            self.executor.memory.log_bytes += sum(len(entry.data) for entry in message.entries)
        self._begin_waiting()
        if follower.fetched_index < message.applied or not self._is_current:
            follower.apply_until(follower.fetched_index)
        elif message.entries and self._due_at == inf:
            self._due_index, self._due_at = follower.fetched_index, self._clock() + LAG_SECONDS

    def _turn(self) -> float:
        """Apply and fetch the entries that are due; return the seconds until the next time."""
        follower, now = self.follower, self._clock()
        wants_more = follower.fetched_index < self._server_index
        if now >= self._due_at:
            follower.apply_until(self._due_index)
            is_applied = follower.replica.applied_index == follower.fetched_index
            self._due_index = follower.fetched_index
            self._due_at = inf if is_applied else now + LAG_SECONDS
            wants_more |= now < self._eager_until and not self._sessions
        if wants_more and not (self._is_asking or self._lacks_checkpoint):
            self._is_asking = True
            self._send(EntriesWanted(follower.fetched_index))
        if not self._is_current and 0 <= self._server_index <= follower.replica.applied_index:
            self._is_current = True
            self._report()
        return 0.0 if self._due_at == inf else max(self._due_at - self._clock(), 0.001)

    def _open_checkpoint(self) -> bool:
        if not self.follower.open_checkpoint(self._server_index):
            return False
        self._old_ids, self._due_at = None, inf
        return True

    # ----------------------------------------------------------------- twice a second

    def _on_tick(self, tick: Tick) -> None:
        now, lacking = self._clock(), self._lacking
        self._server_index = max(self._server_index, tick.applied)
        while lacking and lacking[0][1] <= self.follower.replica.applied_index:
            lacking.popleft()
        if lacking and now - lacking[0][0] >= BEHIND_SECONDS:
            self._is_current = False
            lacking.clear()
        lacking.append((now, tick.applied))
        if not self._is_current:
            with self._lock:
                declined, self._waiting = self._waiting, []
            for start in declined:
                self._decline(start)
        self._report()
        self._worker.submit(partial(self._sweep, tick))

    def _report(self) -> None:
        process = self.executor.runtime.process_memory
        own_bytes = process.resident_bytes() - process.shared_bytes
        with self._lock:
            jobs = [(session, one.job) for session, one in self._sessions.items()]
        shown = {session: job.shown() for session, job in jobs if job is not None}
        self._send(Report(self._is_current, own_bytes, shown))

    def _sweep(self, tick: Tick) -> None:
        self._lacks_checkpoint = False
        self._open_checkpoint()
        memory, databases = self.executor.memory, self.follower.replica.databases
        shared_bytes = self.executor.runtime.process_memory.shared_bytes
        memory.limit_bytes = int((tick.memory_bytes_max + shared_bytes) / QUERIES_PART)
        in_use = {transaction.database for transaction in self.executor.transactions.all()}
        if len(databases.open) > limits.OPEN_DATABASES_MIN:
            databases.close_idle(self._clock(), in_use)
        old_ids = {id(database) for database in in_use if not _belongs(database, databases)}
        if old_ids != self._old_ids:
            self._old_ids = old_ids
            self._update_executor()
            memory.release()  # databases refer to one another, so only the collector frees them
        memory.sweep(self.follower.replica.applied_index)
        self._begin_waiting()


def _belongs(database: Database, databases: Databases) -> bool:
    return database in (databases.system, databases.get(database.record.number))
