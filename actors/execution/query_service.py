"""Running requests against roots: the part of a server that knows queries and results.

It is given a root to read, or the head to write on, by the state machine (``state_machine.py``) and
gives replies back; it knows nothing of Raft, threads or Ray. Reads and statements of explicit
transactions run in reader threads; batches of writes run in the state machine's thread.
"""

from __future__ import annotations

import random
import time
import traceback
import uuid
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import structlog

from rayft.actors import limits
from rayft.actors.auth.users import Users
from rayft.actors.bookmarks import bookmark_of
from rayft.actors.execution.engine_factory import NewEngine, library_engine
from rayft.actors.execution.pending_request import PendingRequest, Stage
from rayft.actors.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.execution.recording import Recording
from rayft.actors.execution.rights import Guard, rights_for
from rayft.actors.execution.running_transactions import RunningTransactions
from rayft.actors.execution.sessions import (
    OF_VALUES,
    Cursor,
    HeldResult,
    OpenTransaction,
    Sessions,
)
from rayft.actors.execution.write_locks import Held, WriteLocks
from rayft.actors.rpc import requests
from rayft.actors.rpc.replies import Reply, Status
from rayft.bolt.errors import BoltError
from rayft.bolt.messages import Success
from rayft.bolt.notifications import NO_ROWS, OMITTED, ending
from rayft.bolt.records import decode_parameters, encode_message
from rayft.bolt.status import COMMIT_OUTCOME_UNKNOWN, TRANSACTION_TERMINATED, TRANSACTION_TIMED_OUT
from rayft.bolt.versions import Dialect
from rayft.graph.cypher.runtime.budget import TERMINATED, QueryLimits
from rayft.graph.cypher.temporal.values import Moment, date_time_of
from rayft.graph.engine import Engine, Result, Transaction, run_batch
from rayft.graph.errors import (
    CypherError,
    GraphError,
    LimitError,
)
from rayft.graph.rights import Authorize, Right
from rayft.graph.storage.store import IdAllocator, Root

__all__ = ["Executed", "PendingRequest", "QueryService"]

log = structlog.get_logger()

ACCESS_MODE = "Neo.ClientError.Statement.AccessMode"


_STATE_GONE = (
    "The state of the graph that this read belongs to is no longer kept. It is kept for as long as "
    "a query may run (--query_execution_timeout_sec), while the program that began the read runs. "
    "Begin the read again."
)


@dataclass(slots=True)
class Executed:
    """A write that was executed on the head, or failed there, and waits for its entry."""

    item: PendingRequest
    cursor: Cursor | HeldResult | None = None
    error: GraphError | None = None
    body: bytes = b""
    rows: int = 0
    repeated: bool = False  # a transaction of this name was executed before: this one was not
    status: Status | None = None  # SETTLE: the answer
    opened: OpenTransaction | None = None  # COMMIT: what it ends


class SlowPlans:
    """Plans that took too long in some way, and how many of their runs are not tried in it."""

    def __init__(self) -> None:
        self._waits: dict[Hashable, int] = {}

    def note(self, plan: Hashable) -> None:
        if len(self._waits) >= limits.SLOW_STATEMENTS_MAX:
            self._waits.clear()
        self._waits[plan] = limits.SLOW_STATEMENT_RUNS

    def skips(self, plan: Hashable) -> bool:
        """Whether this run is one of those."""
        waits = self._waits.get(plan, 0)
        if waits > 0:
            self._waits[plan] = waits - 1
        return waits > 0


class QueryService:
    """See the module.

    Args:
        send: takes replies to a gateway.
        clock: seconds that only grow.
        now: what a statement sees as the time of day.
        chance: what a statement sees as chance.
        settings: what queries may use.
        new_engine: makes the engine, anew whenever users have registered functions.
    """

    def __init__(
        self,
        send: Callable[[int, list[Reply]], None],
        *,
        clock: Callable[[], float] = time.monotonic,
        now: Callable[[], Moment] = time.time_ns,
        chance: random.Random | None = None,
        settings: QuerySettings = DEFAULT_QUERIES,
        new_engine: NewEngine = Engine,
    ) -> None:
        self._functions: Mapping[str, bytes] = {}
        self.language = 5  # the default version of Cypher
        self._new_engine = new_engine
        self.settings = settings
        self.sessions = Sessions()
        self.locks = WriteLocks()
        self.guard = Guard()
        self.activity = RunningTransactions(self.sessions, clock, now, self.guard, send)
        self._clock = clock
        self._now = now
        self._chance = chance or random.Random()  # noqa: S311  # for rand(): no secret
        self._send = send  # (gateway, replies)
        self._slow = SlowPlans()  # that were not answered at once
        self._long = SlowPlans()  # whose requests are not worth running together
        self.engine = self._make_engine()

    def know(self, functions: Mapping[str, bytes], language: int = 5) -> None:
        """Users' functions and the default language; prepared statements keep what they have."""
        if functions is not self._functions or language != self.language:
            self._functions, self.language = functions, language
            self.engine = self._make_engine()

    def learn(self, users: Users, index: int) -> None:
        """Who the users are as of log index ``index``."""
        changed = users is not self.guard.users
        self.guard.learn(users, index)
        if changed:
            self.activity.end_logins()

    def _make_engine(self) -> Engine:
        engine = library_engine(self._functions, self.settings, self.surroundings, self._new_engine)
        # Under the default of 5, a query that names no version may use both.
        engine.default_version = "" if self.language == 5 else str(self.language)
        return engine

    # ----------------------------------------------------------------- replies

    def reply(self, item: PendingRequest, reply: Reply) -> None:
        self.reply_all([(item, reply)])

    def reply_all(self, pairs: Sequence[tuple[PendingRequest, Reply]]) -> None:
        """Replies to one gateway travel together."""
        by_gateway: dict[int, list[Reply]] = {}
        for item, reply in pairs:
            if item.on_reply is not None:
                item.on_reply(reply)
                continue
            reply.answering(item.request)
            self.activity.answered(item)
            by_gateway.setdefault(item.gateway, []).append(reply)
        for gateway, replies in by_gateway.items():
            self._send(gateway, replies)

    def failed(self, item: PendingRequest, error: BaseException) -> Reply:
        """The reply that shows ``error``; an internal one is logged and shown as a number."""
        code, message = describe(error)
        detail = error.detail if isinstance(error, CypherError) else ""
        return Reply(
            item.request.id,
            Status.FAILED,
            head=code.encode(),
            body=message.encode(),
            tail=detail.encode(),
        )

    # ----------------------------------------------------------------- preparing

    def prepare(self, item: PendingRequest) -> None:
        """Parse the query, see that its client may run it, and decode its parameters.

        Raises ``GraphError`` or ``BoltError``.
        """
        request = item.request
        item.prepared = self.engine.prepare(item.statement.query)
        for right, procedure in rights_for(item.prepared).items():
            self.guard.authorize(request.login, right, procedure)
        self.decode(item)

    @staticmethod
    def decode(item: PendingRequest) -> None:
        """Decode a request's parameters. Raises ``BoltError``."""
        if item.statement.parameters:
            item.parameters = decode_parameters(item.statement.parameters, item.dialect)

    # ----------------------------------------------------------------- reading

    def read_part(self, item: PendingRequest) -> Reply:
        """A part of a read, on the root that an open transaction reads."""
        part: requests.ReadPart = item.request
        opened = self.sessions.transaction(part.gateway, part.transaction)
        if opened is None or opened.cancelled or not opened.read_only:
            return self.failed(item, GraphError(_STATE_GONE, code=TRANSACTION_TERMINATED))
        opened.used_at = self._clock()
        return self.read(item, opened.transaction.root, opened.index, (part.part, part.parts))

    def read(
        self, item: PendingRequest, root: Root, index: int, part: tuple[int, int] = (0, 1)
    ) -> Reply:
        """An autocommit read on ``root``, which is the graph as of log index ``index``.

        An error in its first rows comes with the PULL that meets it, as later ones do, and behind
        the rows before it: for that the query is run again, row by row.
        """
        item.stage = Stage.RUNNING

        def open_by_row() -> Cursor:
            limits = replace(self.limits_of(item), chunk_rows=1)
            return self._open(item, root, index, limits, part)

        try:
            try:
                cursor = self._open(item, root, index, self.limits_of(item), part)
                if not item.statement.rows:  # the PULL is not here yet
                    cursor.by_row = lambda: open_by_row().result
                return self._first_reply(item, cursor, bookmark_of(index))
            except OF_VALUES:
                return self._first_reply(item, open_by_row(), bookmark_of(index), fails_later=True)
        except Exception as error:
            return self.failed(item, error)

    def read_at_once(self, item: PendingRequest, root: Root, index: int) -> Reply | None:
        """``read`` by a thread that has other things to do.

        None, and nothing has happened, if that could take more than a moment: the statement is none
        that begins at an index, or has more rows than fit into one reply, or took too long, now or
        lately. Errors are left to ``read``, too. Functions of users take as long as they like.
        """
        assert item.prepared is not None
        if self._functions:
            return None
        plan = item.prepared.plan_key
        if self._slow.skips(plan):
            return None
        deadline = min(item.deadline, self._clock() + limits.MOMENT_SECONDS)
        try:
            if not item.prepared.batchable or not item.prepared.shape.executable(root).batchable:
                return None
            authorize = partial(self.guard.authorize, item.request.login)
            brief = self._limits(deadline, lambda: item.cancelled, authorize)
            cursor = self._open(item, root, index, brief)
            reply = self._whole_reply(item, cursor, bookmark_of(index))
        except Exception:
            reply = None
        if reply is None:
            self._slow.note(plan)
        return reply

    def _whole_reply(self, item: PendingRequest, cursor: Cursor, bookmark: str) -> Reply | None:
        """All rows, if the client wants them now and they fit."""
        request = item.request
        body, rows = cursor.fetch(item.statement.rows, limits.FIRST_REPLY_BYTES_MAX)
        if not cursor.finished:
            cursor.close()
            return None
        milliseconds = self._milliseconds(cursor.started)
        head, tail = (
            cursor.head(item.statement.qid, milliseconds),
            cursor.summary(milliseconds, bookmark),
        )
        return Reply(request.id, Status.DONE, cursor.index, rows, head, body, tail)

    def _open(
        self,
        item: PendingRequest,
        root: Root,
        index: int,
        limits: QueryLimits,
        part: tuple[int, int] = (0, 1),
    ) -> Cursor:
        assert item.prepared is not None
        if item.cancelled:
            raise terminated()
        transaction = Transaction(
            self.engine, root, None, read_only=True, limits=limits, **self.surroundings()
        )
        return self._cursor(transaction.run(item.prepared, item.parameters, part), item, index)

    def shared_plan(self, item: PendingRequest, root: Root) -> Hashable | None:
        """Equal for reads that are worth running together; None: it is run alone."""
        prepared = item.prepared
        assert prepared is not None
        try:
            if not prepared.batchable or not prepared.shape.executable(root).batchable:
                return None
        except GraphError:  # it cannot be planned
            return None
        return None if self._long.skips(prepared.plan_key) else prepared.plan_key

    def read_batch(self, items: Sequence[PendingRequest], root: Root, index: int) -> list[Reply]:
        """Reads that wait together on one root: those with the same plan run once."""
        begin = self._clock()
        replies = self._read_batch(items, root, index)
        if self._clock() - begin > limits.SHARED_RUN_SECONDS or not all(map(_is_whole, replies)):
            for item in items:
                assert item.prepared is not None
                self._long.note(item.prepared.plan_key)
        return replies

    def _read_batch(self, items: Sequence[PendingRequest], root: Root, index: int) -> list[Reply]:
        if len(items) == 1:
            return [self.read(items[0], root, index)]
        try:
            requests = [item.prepared_request() for item in items]
            batch = run_batch(
                self.engine,
                root,
                None,
                requests,
                limits=self.shared_limits(items),
                limits_of=lambda position: self.limits_of(items[position]),
                **self.surroundings(),
                read_only=True,
            )
        except Exception:
            log.exception("a batch of reads failed; running them one by one")
            return [self.read(item, root, index) for item in items]
        replies = []
        for item, result in zip(items, batch.results, strict=True):
            try:
                if isinstance(result, BaseException):
                    raise result
                held = HeldResult(result, item.dialect, item.received)
                if held.encode(item.statement.rows):
                    replies.append(self._held_reply(item, held, index))
                    continue
                cursor = self._cursor(result, item, index)
                replies.append(self._first_reply(item, cursor, bookmark_of(index)))
            except OF_VALUES:
                replies.append(self.read(item, root, index))
            except Exception as error:
                replies.append(self.failed(item, error))
        return replies

    def first_rows(self, item: PendingRequest, result: Any, index: int) -> Reply:
        """Answer RUN, and the PULL behind it, from what is not a query's result but like one."""
        cursor = self._cursor(result, item, index)
        return self._first_reply(item, cursor, bookmark_of(index))

    def time_of_day(self) -> str:
        """As statements see it, in ISO 8601."""
        return date_time_of(self._now()).iso_format()

    def pull(self, item: PendingRequest) -> Reply:
        """More rows of an open cursor, or none of them (DISCARD)."""
        request = item.request
        cursor = self.sessions.cursor(item.gateway, request.cursor)
        if cursor is None:
            return self.failed(
                item,
                GraphError(
                    "The result is no longer open: it was not read for too long, or its "
                    "transaction ended. Run the query again.",
                    code="Neo.TransientError.Transaction.LeaderSwitch",
                ),
            )
        opened = cursor.transaction
        if opened is not None:
            with opened.lock:
                opened.used_at = self._clock()
                return opened.describe(self._pull(item, cursor))
        if cursor.item is not None and cursor.item.ended:
            self.sessions.remove_cursor(item.gateway, request.cursor)
            return self.failed(item, terminated())
        return self._pull(item, cursor)

    def _pull(self, item: PendingRequest, cursor: Cursor) -> Reply:
        request = item.request
        try:
            if isinstance(request, requests.Discard):
                cursor.close()
                body, rows = b"", 0
            else:
                body, rows = cursor.fetch(request.rows)
            cursor.used_at = self._clock()
            inside = cursor.transaction is not None
            bookmark = None if inside else bookmark_of(cursor.index)
            if cursor.finished:
                self.sessions.remove_cursor(item.gateway, request.cursor)
                tail = cursor.summary(self._milliseconds(cursor.started), bookmark)
                return Reply(request.id, Status.DONE, cursor.index, rows, b"", body, tail)
            full = request.rows < 0 or rows < request.rows
            status = Status.PARTIAL if full else Status.MORE
            return Reply(request.id, status, cursor.index, rows, b"", body)
        except Exception as error:
            self.sessions.remove_cursor(item.gateway, request.cursor)
            if cursor.transaction is not None:
                error = _end(cursor.transaction, error)
            return self.failed(item, error)

    # ----------------------------------------------------------------- explicit transactions

    def begin(
        self,
        item: PendingRequest,
        root: Root,
        allocator: IdAllocator | None,
        version: int,
        index: int,
    ) -> Reply:
        """Open a transaction on ``root``, which is its own unless it only reads."""
        request = item.request
        now = self._clock()
        try:
            opened = OpenTransaction(
                request.id,
                item.owner,
                None,  # type: ignore[arg-type]  # set on the next line: its limits refer to it
                request.read_only,
                version,
                index,
                now + self.settings.seconds(request.timeout_ms),
                now,
                name=request.idempotency_key,
                request=request,
                began_at=now,
            )
            self.begin_anew(opened, root, allocator, version, index)
            self.sessions.add_transaction(item.gateway, opened)
        except Exception as error:
            return self.failed(item, error)
        return opened.describe(Reply(request.id, Status.DONE, index))

    def begin_anew(
        self,
        opened: OpenTransaction,
        root: Root,
        allocator: IdAllocator | None,
        version: int,
        index: int,
    ) -> None:
        """Nothing of the transaction has happened yet: give it another root."""
        opened.version, opened.index, opened.locked = version, index, 0

        def authorize(right: Right, procedure: str) -> None:
            self.guard.authorize(opened.request.login, right, procedure)
            opened.rights |= {right}  # COMMIT checks them again

        query_limits = self._limits(opened.deadline, lambda: opened.cancelled, authorize)
        if opened.request.serializable and allocator is not None:
            recording = Recording(self.engine, allocator, query_limits, self._now, self._chance)
            opened.recording, opened.transaction = recording, recording.begin(root)
            return
        opened.transaction = Transaction(
            self.engine,
            root,
            allocator,
            read_only=opened.read_only,
            limits=query_limits,
            explicit=True,
            clock=self._now,
            **self.surroundings(),
        )

    def run_inside(self, item: PendingRequest, *, may_wait: bool = False) -> Reply:
        """A statement of an explicit transaction.

        Raises ``Held`` if ``may_wait`` and another one has written the same: begin anew then.
        """
        request = item.request
        opened = self.sessions.transaction(item.gateway, request.transaction)
        if opened is None and self.sessions.was_late(item.gateway, request.transaction):
            return self.failed(item, timed_out())
        if opened is None or opened.cancelled:
            return self.failed(item, transaction_gone(opened))
        with opened.lock:
            opened.running = request
            try:
                self.prepare(item)
                assert item.prepared is not None
                if item.prepared.in_transactions and item.prepared.shape.unfold is None:
                    raise GraphError(
                        "A query with 'CALL { ... } IN TRANSACTIONS' can only be executed in an "
                        "implicit transaction, but tried to execute in an explicit transaction.",
                        code="Neo.DatabaseError.Transaction.TransactionStartFailed",
                    )
                opened.rights |= set(rights_for(item.prepared))
                if opened.recording is None:
                    result = opened.transaction.run(item.prepared, item.parameters)
                else:
                    result = opened.recording.run(opened.transaction, item)
                if not opened.read_only:
                    self.locks.take(opened, may_wait=may_wait)
                opened.statements += 1
                opened.used_at = self._clock()
                cursor = self._cursor(result, item, opened.index)
                cursor.transaction = opened
                reads = item.prepared.kind == "read"
                return opened.describe(self._first_reply(item, cursor, None, fails_later=reads))
            except Held:
                raise
            except Exception as error:
                return self.failed(item, _end(opened, error))
            finally:
                opened.running = None

    def rollback(self, item: PendingRequest) -> Reply:
        opened = self.sessions.remove_transaction(item.gateway, item.request.transaction)
        if opened is not None:
            opened.cancelled = True
        return Reply(item.request.id, Status.DONE)

    # ----------------------------------------------------------------- writing

    def execute(
        self, item: PendingRequest, result: Result | BaseException, executed_at: float
    ) -> Executed:
        """Wrap the outcome of one write; its rows are encoded already now, while it replicates."""
        executed = Executed(item)
        if isinstance(result, BaseException):
            item.stage = Stage.FAILED
            executed.error = result if isinstance(result, GraphError) else internal_error(result)
            return executed
        item.stage = Stage.EXECUTED
        if item.on_reply is not None:
            item.result = result  # it is not the client's
            return executed
        try:
            held = HeldResult(result, item.dialect, executed_at)
            if held.encode(item.statement.rows):
                executed.cursor = held
                return executed
            cursor = executed.cursor = Cursor(result, item.dialect, executed_at)
            cursor.item = item
            if item.statement.rows:
                executed.body, executed.rows = cursor.fetch(item.statement.rows)
        except Exception as error:  # the write is in the log all the same: only its rows are lost
            executed.error = _done_without_rows(internal_error(error).message)
        return executed

    def committed(self, executed: Executed, index: int) -> Reply:
        """The reply to a write whose entry is committed."""
        item, cursor = executed.item, executed.cursor
        request = item.request
        if executed.error is not None:
            return self.failed(item, executed.error)
        if executed.status is not None:
            return Reply(request.id, executed.status, index)
        if executed.repeated:
            return self.repeated(item, index)
        if cursor is None:  # COMMIT, or a part of a statement
            return Reply(request.id, Status.DONE, index)
        if isinstance(cursor, HeldResult):
            return self._held_reply(item, cursor, index)
        cursor.index = index
        milliseconds = self._milliseconds(cursor.started)
        head = cursor.head(item.statement.qid, milliseconds)
        if cursor.finished:
            tail = cursor.summary(milliseconds, bookmark_of(index))
            return Reply(request.id, Status.DONE, index, 0, head, executed.body, tail)
        try:
            self.sessions.add_cursor(item.gateway, request.id, item.owner, cursor)
        except GraphError as error:
            return self.failed(item, _done_without_rows(error.message))
        rows, wanted = executed.rows, item.statement.rows
        full = wanted < 0 or rows < wanted
        status = Status.PARTIAL if full else Status.MORE
        return Reply(request.id, status, index, rows, head, executed.body, committed=True)

    def _held_reply(self, item: PendingRequest, result: HeldResult, index: int) -> Reply:
        """Answer RUN and the PULL behind it."""
        request = item.request
        head, tail = result.ends(item.statement.qid, self._milliseconds(result.started), index)
        return Reply(request.id, Status.DONE, index, result.rows, head, result.body, tail)

    def repeated(self, item: PendingRequest, index: int) -> Reply:
        """The reply to a transaction that was committed before under the same name.

        Its rows are gone, so there are none; the summary says so (``repeated``).
        """
        request = item.request
        if item.prepared is None:  # COMMIT
            return Reply(request.id, Status.DONE, index)
        metadata = {"fields": list(item.prepared.fields), "t_first": 0}
        summary = {
            "type": "w",
            "t_last": 0,
            "db": "neo4j",
            "has_more": False,
            "bookmark": bookmark_of(index),
            "repeated": True,
            **ending(item.dialect, NO_ROWS if item.prepared.fields else OMITTED),
        }
        head = empty_success(item.dialect, metadata)
        tail = empty_success(item.dialect, summary)
        return Reply(request.id, Status.DONE, index, head=head, tail=tail)

    # ----------------------------------------------------------------- helpers

    def _cursor(self, result: Result, item: PendingRequest, index: int) -> Cursor:
        cursor = Cursor(result, item.dialect, item.received)
        cursor.index = index
        cursor.item = item
        return cursor

    def _first_reply(
        self,
        item: PendingRequest,
        cursor: Cursor,
        bookmark: str | None,
        *,
        fails_later: bool = False,
    ) -> Reply:
        """Answer RUN and, if rows are wanted already, the PULL behind it.

        ``fails_later``: an error of the query is for that PULL, and not for RUN.
        """
        request, body, rows = item.request, b"", 0
        try:
            if item.statement.rows:
                body, rows = cursor.fetch(item.statement.rows, limits.FIRST_REPLY_BYTES_MAX)
        except OF_VALUES as error:
            if not fails_later:
                raise
            cursor.fail_later(error)
        head = cursor.head(item.statement.qid, self._milliseconds(cursor.started))
        if cursor.finished:
            tail = cursor.summary(self._milliseconds(cursor.started), bookmark)
            return Reply(request.id, Status.DONE, cursor.index, rows, head, body, tail)
        self.sessions.add_cursor(item.gateway, request.id, item.owner, cursor)
        full = item.statement.rows < 0 or rows < item.statement.rows
        status = Status.PARTIAL if full else Status.MORE
        return Reply(request.id, status, cursor.index, rows, head, body)

    def _limits(
        self, deadline: float, cancelled: Callable[[], bool], authorize: Authorize
    ) -> QueryLimits:
        return QueryLimits(
            clock=self._clock,
            deadline_s=deadline,
            cancelled=cancelled,
            memory_bytes_max=self.settings.bytes_max,
            authorize=authorize,
        )

    def limits_of(self, item: PendingRequest) -> QueryLimits:
        """What one request may use."""
        authorize = partial(self.guard.authorize, item.request.login)
        return self._limits(item.deadline, lambda: item.cancelled, authorize)

    def shared_limits(self, items: Sequence[PendingRequest]) -> QueryLimits:
        """Of requests that run together: a run that is ended by one is repeated one by one."""
        if len(items) == 1:
            return self.limits_of(items[0])

        def authorize(right: Right, procedure: str) -> None:
            for item in items:
                self.guard.authorize(item.request.login, right, procedure)

        deadline = min(item.deadline for item in items)
        return self._limits(deadline, lambda: any(item.cancelled for item in items), authorize)

    def surroundings(self) -> dict[str, Any]:
        """What a statement sees of the world: the time, and chance."""
        return {"now": self._now(), "random": self._chance}

    def _milliseconds(self, since: float) -> int:
        return int((self._clock() - since) * 1000)


def _is_whole(reply: Reply) -> bool:
    """Whether no rows of its result are left."""
    return reply.status not in (Status.PARTIAL, Status.MORE)


def empty_success(dialect: Dialect, metadata: dict[str, Any]) -> bytes:
    """A SUCCESS message in Bolt bytes."""
    return encode_message(Success(metadata), dialect)


def _end(opened: OpenTransaction, error: Exception) -> Exception:
    """A statement of the transaction failed; what its client is told."""
    gone = opened.cancelled and isinstance(error, GraphError) and error.code == TERMINATED
    opened.cancelled = True
    # Drivers take "terminated" for somebody's will and do not retry: not if a leader was deposed.
    return transaction_gone(opened) if gone else error


def terminated() -> GraphError:
    """Somebody ended it with TERMINATE TRANSACTIONS, or its client went away."""
    return LimitError(
        "The transaction was terminated. Nothing of it was done.", code=TRANSACTION_TERMINATED
    )


def timed_out() -> GraphError:
    """Its client was away for longer than the transaction may take."""
    return LimitError(
        "The transaction was open for longer than its timeout and was closed. Nothing of it was"
        " done. Raise the timeout, or end the transaction sooner.",
        code=TRANSACTION_TIMED_OUT,
    )


def transaction_gone(opened: OpenTransaction | None = None) -> GraphError:
    """Why ``opened``, or one that is no longer known, cannot go on."""
    if opened is not None and opened.terminated:
        return terminated()
    return GraphError(
        "The transaction is not open on this server: its server lost the leadership, or it was "
        "terminated, timed out or failed before. Nothing of it was done; begin it again.",
        code="Neo.TransientError.Transaction.LeaderSwitch",
    )


def describe(error: BaseException) -> tuple[str, str]:
    """Status code and message for a client; internals stay in the server's log."""
    if isinstance(error, GraphError):
        return error.code, error.message
    if isinstance(error, BoltError):
        return error.code, error.message
    internal = internal_error(error)
    return internal.code, internal.message


def _done_without_rows(why: str) -> GraphError:
    """A code that nobody retries: the write is committed."""
    return GraphError(
        f"The write was committed, but its rows cannot be returned: {why} Do not run it again; "
        "read the data with another query.",
        code=COMMIT_OUTCOME_UNKNOWN,
    )


def lost_between_batches(batches: int) -> GraphError:
    """What stays of a statement that commits as it goes, when its leader is lost."""
    return GraphError(
        "The server that ran the statement was lost before the statement ended. Before you run "
        f"it again, make sure that it repeats nothing. (Transactions committed: {batches})",
        code=COMMIT_OUTCOME_UNKNOWN,
    )


def internal_error(error: BaseException) -> GraphError:
    """What clients are told of a defect of ours; the trace is logged, under the number they get."""
    identity = uuid.uuid4().hex[:12]
    trace = "".join(traceback.format_exception(error))
    log.error("internal error", id=identity, trace=trace)
    return GraphError(
        f"An internal error occurred. The server's log has the details under {identity}.",
        code="Neo.DatabaseError.General.UnknownError",
    )
