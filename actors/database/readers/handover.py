"""Hands a server's long reads to its readers, and passes their answers on.

The transaction stays open on the server, and ends there. A statement that a reader declines runs on
the server. One under which a reader has died does not, because it may be the cause.
"""

from __future__ import annotations

import threading
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import TypeVar

from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import failure, transaction_gone
from rayft.actors.database.execution.isolation.sent_rows import SentRows
from rayft.actors.database.execution.results import ROWS_BEFORE_COLUMNS, ReaderCursor
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.readers.link import Call, Link, Session
from rayft.actors.database.readers.messages import Answer, Close, Fetch, Start
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Backup, Begin, Discard, Pull, ReadPart, Run
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import Mode
from rayft.graph.errors import GraphError
from rayft.graph.values.temporal.values import NANOS_PER_DAY, UNIX_EPOCH_ORDINAL, Moment

__all__ = ["Handover"]

T = TypeVar("T")

# With fewer readers, the server runs long reads too. These delay every reply that it passes on.
READERS_ALONE_MIN = 4
# A statement that took a reader less is not worth the way there, while the server is idle.
CHEAP_SECONDS = 0.001
# A statement that was cheap, or was declined, stays on the server for so many runs.
STAYING_RUNS = 15
# For so long a statement under which a reader has died is kept away from the server.
SUSPECTED_SECONDS = 120.0
# Statements in each of the tables about them. The oldest is forgotten first.
STATEMENTS_MAX = 1_000

_TRANSIENT = b"Neo.TransientError."


@dataclass(slots=True)
class _Stay:
    runs: int
    is_cheap: bool


class Handover:
    """Spreads long reads over ``links``, which its owner replaces as a whole. Thread-safe."""

    def __init__(self, executor: Executor, replica: Replica) -> None:
        self.links: tuple[Link, ...] = ()
        self.answered_count = 0  # statements that readers have run
        self._executor = executor
        self._replica = replica
        self._clock = executor.runtime.clock
        self._lock = threading.Lock()
        self._numbers = count(1)
        self._sessions: dict[OpenTransaction, Session] = {}
        self._kept: list[RequestContext] = []  # long reads that run here, and some that have ended
        self._staying: dict[int, _Stay] = {}  # by the hash of the statement's text
        self._suspects: dict[int, float] = {}  # by that of text and parameters: until when
        self._names: object = None  # the users, databases and functions at the last hand-over
        self._names_index = 0  # an index as of which they were so

    def running_count(self) -> int:
        """How many long reads run now that a reader could run, wherever they are."""
        with self._lock:
            return self._count_kept() + sum(len(link.calls) for link in self.links)

    def _count_kept(self) -> int:
        self._kept = [context for context in self._kept if _is_running(context)]
        return len(self._kept)

    # ----------------------------------------------------------------- to a reader

    def take(self, context: RequestContext, index: int, run_here: Task) -> None:
        """Have a reader run a statement or backup as of a log index, or else call ``run_here``."""
        transaction = context.transaction
        assert transaction is not None, "the dispatcher has opened it"
        if not self._is_movable(context, transaction):
            run_here()
            return
        with self._lock:
            now = self._clock()
            is_suspect = bool(self._suspects) and self._suspects.get(_statement(context), 0) > now
            must_leave = is_suspect or type(context.request) is Backup
            link = self._choose(context, transaction, now, must_leave)
            if link is not None:
                self._start(link, context, index, run_here)
            elif not is_suspect:
                self._count_kept()
                self._kept.append(context)
        if link is not None:
            self.count_memory()
            if transaction.aborted is not None:  # perhaps before it had a session
                self._end(transaction)
        elif is_suspect:
            self._executor.fail(context, _reader_lost())
        else:
            run_here()

    def _is_movable(self, context: RequestContext, transaction: OpenTransaction) -> bool:
        """Whether a reader can have all that a request needs."""
        if context.position or transaction.position:  # a past state has the present's index
            return False
        if type(context.request) is Backup:
            return True
        prepared, work, database = context.prepared, transaction.work, context.database
        recording = transaction.recording
        return (
            prepared is not None
            and prepared.kind == "read"
            and prepared.mode is Mode.RUN
            and not prepared.in_transactions
            and work is not None
            and work.write_set.empty
            # A reader keeps the state on which it has first seen a transaction.
            and not (recording is not None and (recording.serializable or recording.has_moved))
            and self._replica.databases.get(database.record.number) is database
        )

    def _choose(
        self, context: RequestContext, transaction: OpenTransaction, now: float, must_leave: bool
    ) -> Link | None:
        """The reader that is to run a request; None for the server."""
        ready = [link for link in self.links if link.is_ready(now)]
        is_alone = must_leave or len(ready) >= READERS_ALONE_MIN
        if (session := self._sessions.get(transaction)) is not None:
            ready = [link for link in ready if link is session.link]
        link = min(ready, key=lambda link: len(link.calls), default=None)
        if link is None or must_leave:
            return link
        here = self._count_kept()
        stay = self._staying.get(_text(context))
        if stay is not None and stay.runs and not (stay.is_cheap and here):
            stay.runs -= 1
            return None
        return link if is_alone or len(link.calls) <= here else None

    def _start(self, link: Link, context: RequestContext, index: int, run_here: Task) -> None:
        request, transaction, replica = context.request, context.transaction, self._replica
        assert isinstance(request, Begin | Run | ReadPart | Backup) and transaction is not None
        session = self._sessions.get(transaction)
        if session is None:
            session = Session(next(self._numbers), link, transaction)
            self._sessions[transaction] = link.sessions[session.number] = session
            transaction.on_end = self._end
        session.text, session.statement = _text(context), _statement(context)
        names = self._executor.names_version, replica.functions
        if names != self._names:
            self._names, self._names_index = names, replica.applied_index
        call = next(self._numbers)
        link.calls[call] = Call(session, context, run_here)
        transaction.on(Event.RUN)
        transaction.job = session
        start = Start(
            session=session.number,
            call=call,
            request=request,
            autocommit=transaction.autocommit,
            database=context.database.record.number,
            index=index,
            needed=max(index, self._names_index),
            began_ns=_nanoseconds(transaction.began or 0),
            received=context.received,
            deadline=transaction.deadline,
        )
        link.send(start)

    def _fetch(self, session: Session, context: RequestContext) -> None:
        request, link = context.request, session.link
        assert isinstance(request, Pull | Discard)
        with self._lock:
            if is_open := session.number in link.sessions:
                call = next(self._numbers)
                link.calls[call] = Call(session, context)
                link.send(Fetch(session.number, call, request, context.received))
        if not is_open:
            self._executor.fail(context, (session.transaction.aborted or _reader_lost)())

    def count_memory(self) -> None:
        """Tell the server's memory pool how much it must leave to the readers."""
        self._executor.memory.readers_bytes = sum(link.counted_bytes for link in self.links)

    # ----------------------------------------------------------------- from a reader

    def on_answer(self, link: Link, answer: Answer) -> None:
        """Pass a reader's reply to the gateway, or run the statement here if the reader cannot."""
        reply = answer.reply
        # The server may have the memory, the thread or the index that the reader has lacked.
        is_unfit = reply.status is Status.DECLINED or (
            reply.status is Status.FAILED and reply.head.startswith(_TRANSIENT)
        )
        with self._lock:
            call = link.calls.pop(answer.call, None)
            if call is None:  # its transaction has ended
                return
            context, session = call.context, call.session
            session.job = None
            run_here = call.run_here if is_unfit or reply.status is Status.NOT_LEADER else None
            is_cheap = reply.status is Status.DONE and answer.run_seconds < CHEAP_SECONDS
            if is_unfit or (is_cheap and call.run_here is not None):
                _remember(self._staying, session.text, _Stay(STAYING_RUNS, is_cheap))
            if self._suspects and reply.status is Status.DONE:
                self._suspects.pop(session.statement, None)
            if run_here is not None:
                self._kept.append(context)
            elif call.run_here is not None:
                self.answered_count += 1
                session.transaction.statements += 1
        if run_here is not None:
            run_here()
            return
        context.run_seconds += answer.run_seconds
        session.transaction.peak_bytes = max(session.transaction.peak_bytes, answer.peak_bytes)
        try:
            self._track_cursor(call, reply)
        except GraphError as error:
            reply = failure(context.request, error)
        self._executor.reply(context, reply)

    def _track_cursor(self, call: Call, reply: Reply) -> None:
        """Open or close the server's stand-in for a reader's cursor, as its reply demands."""
        request, session = call.context.request, call.session
        goes_on = reply.status in (Status.MORE, Status.PARTIAL)
        identity = request.cursor if isinstance(request, Pull | Discard) else request.id
        cursor = ReaderCursor(identity, session.transaction, partial(self._fetch, session))
        if (recording := session.transaction.recording) is not None:
            if call.run_here is not None:
                recording.keep(identity, is_elsewhere=True)
            if (sent := recording.rows_of(identity)) is not None:
                _note_rows(sent, reply, is_discarded=type(request) is Discard)
        if goes_on and call.run_here is not None:
            self._executor.transactions.add_cursor(cursor)
        elif not goes_on and call.run_here is None:
            self._executor.transactions.remove_cursor(cursor)

    # ----------------------------------------------------------------- ends

    def _end(self, transaction: OpenTransaction) -> None:
        """End the session of a transaction that is aborted or closed, and fail its call."""
        with self._lock:
            session = self._sessions.get(transaction)
            if session is None:
                return
            calls = self._remove(session)
            session.link.send(Close(session.number))
        self.count_memory()
        for call in calls:
            self._executor.fail(call.context, (transaction.aborted or transaction_gone)())

    def _remove(self, session: Session) -> list[Call]:
        """Forget a session, and return its unanswered calls. Call with the lock."""
        link, transaction = session.link, session.transaction
        del self._sessions[transaction], link.sessions[session.number]
        transaction.on_end = transaction.job = None
        numbers = [number for number, call in link.calls.items() if call.session is session]
        return [link.calls.pop(number) for number in numbers]

    def lose(self, link: Link) -> None:
        """Fail the calls of a reader that has ended, and is no longer among ``links``."""
        with self._lock:
            now = self._clock()
            calls = [call for one in list(link.sessions.values()) for call in self._remove(one)]
            statements = {call.session.statement for call in calls}
            again = {key for key in statements if self._suspects.get(key, 0) > now}
            for key in statements:
                _remember(self._suspects, key, now + SUSPECTED_SECONDS)
        self.count_memory()
        for call in calls:
            error = _killer() if call.session.statement in again else _reader_lost()
            self._executor.fail(call.context, error)


def _note_rows(sent: SentRows, reply: Reply, *, is_discarded: bool) -> None:
    """Enter a reader's reply into what the client was told, as a local cursor does."""
    sent.add(reply.rows, reply.body)
    sent.is_open = reply.status is not Status.DONE
    sent.is_comparable = not sent.dialect.columns or sent.count <= ROWS_BEFORE_COLUMNS
    if not is_discarded:
        is_known = reply.status is Status.DONE or (reply.status is Status.MORE and reply.rows > 0)
        sent.has_more = sent.is_open if is_known else None


def _is_running(context: RequestContext) -> bool:
    transaction = context.transaction
    return bool(transaction and transaction.running is context.request and not transaction.aborted)


def _text(context: RequestContext) -> int:
    """A key that is equal for statements that differ only in their literals and parameters."""
    prepared = context.prepared
    return 0 if prepared is None else hash(prepared.shape.text or prepared.text)


def _statement(context: RequestContext) -> int:
    statement = context.statement
    return 0 if statement is None else hash((statement.query, statement.parameters))


def _remember(table: dict[int, T], key: int, value: T) -> None:
    table.pop(key, None)
    table[key] = value
    if len(table) > STATEMENTS_MAX:
        del table[next(iter(table))]


def _nanoseconds(moment: Moment) -> int:
    if isinstance(moment, int):
        return moment
    return int((moment.to_ordinal() - UNIX_EPOCH_ORDINAL) * NANOS_PER_DAY + moment.time().ticks)


def _reader_lost() -> GraphError:
    return GraphError(
        "The reader process that ran this query has ended, and another one is being started. "
        "Nothing of the transaction was done; run it again in a moment.",
        code=codes.LEADER_SWITCH,
    )


def _killer() -> GraphError:
    return GraphError(
        "Two reader processes have ended, one after the other, while they were running this "
        "statement, so it may be the cause. Nothing of its transaction was done. Look at the "
        "readers' logs, and at the memory that the statement needs and the functions that it "
        "calls, before you run it again.",
        code=codes.STATEMENT_EXECUTION_FAILED,
    )
