"""Runs a handle's statements, each in a transaction of its own, and recovers from lost connections.

An autocommit query that may write carries an idempotency key (``rayft.transaction_id``), and the
database executes at most one write with each key. So a query whose connection broke is simply
resent through another gateway, and still takes effect only once. A statement that cannot have a key
(statements about servers, users and backups, ``CALL { } IN TRANSACTIONS``) is sent again only if it
never left this process.

A ``timeout`` is the caller's deadline. It covers the wait for a thread and a connection, and all
attempts. The server gets the time that is left, and its answer is awaited a little longer.

``interruption.py`` says what happens after Ctrl-C, and when a coroutine is cancelled.
"""

from __future__ import annotations

import itertools
import os
import secrets
import threading
import time
from collections.abc import Iterator, Mapping
from functools import partial
from math import ceil, inf, isinf
from typing import Any, NamedTuple

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.execution.query_settings import READ_LEVELS
from rayft.actors.database.statements.classification import calls_gds, classify, use_clauses
from rayft.bolt import status as codes
from rayft.client.asynchronous import WorkerThreads
from rayft.client.blocks import refusal, refused_read, refused_write, running_blocks
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Overdue, Refused
from rayft.client.cancellation import attach, check_not_cancelled, detach
from rayft.client.connection_pool import ConnectionPool
from rayft.client.deadlines import deadline_after
from rayft.client.errors import NotReachable, QueryError, timed_out
from rayft.client.handle_result import FIRST_ROWS, Result, RowStream
from rayft.client.interruption import NOT_DONE, STOPPED, Scope, await_command, end_write
from rayft.client.parameters import packed
from rayft.client.statement_kinds import (
    attempted_keyword,
    cannot_write,
    has_use_clause,
    is_changing_command,
    is_inquiry,
    is_reading_command,
    takes_key,
)
from rayft.graph.cypher.syntax.commands import Command
from rayft.graph.errors import ErrorText

# The timeout for reconnecting to a lost database. It allows for a restart of all servers.
RECONNECT_SECONDS_MAX = 60.0
# The minimum number of attempts, even after the reconnect timeout, which a long query may use up.
LOSSES_MIN = 3
RESEND_PAUSE_SECONDS = 0.05

KEEPS_BREAKING = "The database closes each connection before it answers"
SNAPSHOT_KEY = "rayft.snapshot"  # see actors/database/gateway/session/options.py

_NAME_KEY, _LEVEL_KEY = "rayft.transaction_id", "rayft.read"
_TOO_LARGE = "Neo.ClientError.General.LimitReached"
_UNAVAILABLE_CODES = (codes.DATABASE_UNAVAILABLE, codes.NO_THREADS_AVAILABLE)
_LEVELS = (False, True, *READ_LEVELS)
_ISOLATION_KEY = "rayft.isolation"
_STALENESS_KEY = "rayft.max_staleness_ms"
_PART_KEY = "rayft.part"


class QueryOptions(NamedTuple):
    """The options of a query or transaction, as ``Database.query`` takes them."""

    read: bool | str = False
    max_staleness: float | None = None
    timeout: float | None = None
    transaction_id: str | None = None
    isolation: str | None = None
    # If set, other sessions can read from this transaction's snapshot. They refer to it by the name
    # in ``TransactionSession.snapshot``.
    snapshot: bool = False
    part: tuple[str, int, int] | None = None  # snapshot name, part number, number of parts
    first_rows: int = FIRST_ROWS  # the rows of an autocommit query that arrive before it returns
    due_at: float = inf  # when ``timeout`` ends, on the monotonic clock; see ``started``

    def started(self) -> QueryOptions:
        """Return these options with the deadline set from ``timeout``, unless it is set already."""
        if self.timeout and self.due_at == inf:
            return self._replace(due_at=deadline_after(self.timeout))
        return self

    @property
    def timeout_ms(self) -> int:
        """The milliseconds left until the deadline, and at least 1; 0 without a deadline."""
        return 0 if self.due_at == inf else max(1, ceil((self.due_at - time.monotonic()) * 1000))

    @property
    def only_reads(self) -> bool:
        return bool(self.read) or self.max_staleness is not None

    @property
    def is_plain(self) -> bool:
        """Whether the options are valid, and a linearizable read satisfies them."""
        return self.transaction_id is None and self.max_staleness is None and self.read in _LEVELS


class QueryRunner:
    """Runs a handle's queries in one database. Threads may share it.

    ``database`` is None for the user's home database. The runners of one pool share its bookmarks.
    """

    def __init__(
        self,
        pool: ConnectionPool,
        asynchronous: WorkerThreads,
        database: str | None = None,
        impersonated: str = "",
        metadata: Mapping[str, Any] | None = None,
    ) -> None:
        self.pool = pool
        # Inside a transaction's block, the statements of all runners of its family are checked.
        self.family: object = pool
        self.database = database
        self.impersonated = impersonated  # the name that the requests impersonate, if any
        self.metadata = metadata or {}  # is sent with each transaction
        self.asynchronous = asynchronous
        self._names = itertools.count(1)
        self._prefix = ""
        self._process = 0
        self._group: int | None = None  # the group that answered last

    @property
    def scope(self) -> Scope:
        """The fields of a request that name its database and its user."""
        scope = {"db": self.database} if self.database else {}
        if self.impersonated:
            scope["imp_user"] = self.impersonated
        return scope

    @property
    def bookmark(self) -> int:
        """The pool's newest bookmark for this database's Raft group, as an integer."""
        return self.pool.seen.newest(self._group)

    def run(self, text: str, parameters: Mapping[str, Any], options: QueryOptions) -> Result:
        """Run a statement, which commits by itself. Raises ``QueryError`` or ``NotReachable``."""
        options = options.started()
        command = classify(text)
        if keyword := attempted_keyword(command):
            raise refusal(f"{keyword} {_NO_KEYWORDS}")
        if not self._is_in_block() or is_reading_command(command):
            return self._run(text, parameters, options, command)
        if is_changing_command(command):
            raise refused_write("This command")
        self.check_read("This statement", options, any_database=has_use_clause(text))
        if options.only_reads:
            return self._run(text, parameters, options, command)
        try:  # only the server knows whether a statement writes
            reading = options._replace(read="linearizable", transaction_id=None)
            return self._run(text, parameters, reading, command)
        except QueryError as error:
            if error.code != codes.STATEMENT_ACCESS_MODE:
                raise
        raise refused_write("This write")

    async def arun(self, text: str, parameters: Mapping[str, Any], options: QueryOptions) -> Result:
        """Run a statement as ``run`` does, in a thread."""
        options = options.started()
        work = partial(self.run, text, parameters, options)
        return await self.asynchronous.current_limit().in_thread(work, due_at=options.due_at)

    def independent(self) -> QueryRunner:
        """Return a runner whose statements are not checked by the blocks of this one."""
        other = type(self)(
            self.pool, self.asynchronous, self.database, self.impersonated, self.metadata
        )
        other.family = other
        other._group = self._group
        return other

    def _is_in_block(self) -> bool:
        """Whether the caller is inside the block of a writing transaction of this handle."""
        blocks = running_blocks()
        return bool(blocks) and any(one.owner is self.family for one in blocks)

    def check_write(self, what: str) -> None:
        """Raise ``QueryError`` if the caller is in the body of a writing block."""
        if self._is_in_block():
            raise refused_write(what)

    def check_read(
        self,
        what: str,
        options: QueryOptions | None = None,
        *,
        any_database: bool = False,
        branches: bool = False,
    ) -> None:
        """Raise ``QueryError`` if ``what`` would miss the writes of a block that the caller is in.

        ``any_database`` says that it may read another database than this runner's, and
        ``branches`` that it reads the branches of this one.
        """
        for block in running_blocks():
            session = block.session
            if block.owner is not self.family or not session.has_written:
                continue
            is_same = any_database or session.database == self.database
            written = session.written_database
            parent = written.partition("@")[0] if branches else written
            if is_same or not written or self._real_name(options) in (written, parent):
                raise refused_read(what)

    def _real_name(self, options: QueryOptions | None) -> str:
        """Ask the server for the database's name, since this runner may use an alias or none."""
        asking = QueryOptions("local", due_at=options.due_at if options else inf)
        return str(self._run("CALL db.ping()", {}, asking, None).consume().get("db", ""))

    def _run(
        self,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        command: Command | None,
    ) -> Result:
        """Run a statement without checking for blocks. ``command`` is None for a Cypher query."""
        if command is None and options.is_plain and not self.impersonated:
            timeout_ms = options.timeout_ms
            if read := self.pool.read_directly(text, parameters, self.database, timeout_ms):
                failure = partial(_failed_reading, text, options)
                return Result._made(*read, self.asynchronous, failure, threading.RLock())
        try:
            return self._send(text, parameters, options, command)
        except QueryError as error:
            if error.outcome == "unknown" and _is_read(text, options):  # a gateway has said so
                raise _unanswered(text, options, error) from None
            raise

    def _send(
        self,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        command: Command | None,
    ) -> Result:
        """Send a statement to a gateway, and resend it after a lost connection if that is safe.

        Resending is safe if the statement only reads, has an idempotency key, or was never sent.
        Once an attempt at a write may have been executed, a failure to get an answer is reported as
        an unknown outcome.
        """
        is_command = is_changing_command(command) and not options.only_reads
        may_resend = options.only_reads or options.transaction_id is not None or is_inquiry(command)
        own_key = ""
        if not (may_resend or is_command) and takes_key(text, command):
            may_resend = True
            own_key = self.new_key()
            options = options._replace(transaction_id=own_key)
        deadline = reconnect_deadline(options)
        since = self.bookmark
        last_connection = None  # the last connection that the query was given to
        sent = False  # whether the query may have been executed
        try:
            for _ in attempts(deadline, options):
                try:
                    connection = self.take(deadline, options)
                except RayftError as error:
                    if sent and not _is_read(text, options):
                        raise unknown_outcome(error) from None
                    raise
                try:
                    values = packed(parameters, connection.dialect)
                    attach(None if is_command else connection, writes=not options.only_reads)
                except BaseException:
                    self.give(connection)
                    raise
                last_connection = connection
                try:
                    result = self._run_on(connection, text, values, options)
                except ConnectionLost as error:
                    check_not_cancelled()
                    sent = sent or error.sent
                    if not self.drop(connection, error) or (sent and not may_resend):
                        raise _unanswered(text, options, error) from None
                    continue
                except QueryError as error:
                    if sent and not options.only_reads and error.code in _UNAVAILABLE_CODES:
                        _await_another_server(error, deadline)
                        continue
                    # The time of this attempt may have run out before its key was looked up.
                    is_late = error.code == codes.TRANSACTION_TIMED_OUT
                    if sent and is_late and not _is_read(text, options):
                        raise QueryError(codes.COMMIT_OUTCOME_UNKNOWN, _RESENT_TOO_LATE) from None
                    may_drop_key = bool(own_key) and not sent
                    if not (may_drop_key and error.code == _TOO_LARGE and calls_gds(text)):
                        raise
                    # The result of a graph algorithm is too large for one transaction. Without a
                    # key, the server may write it in several.
                    may_resend = False
                    own_key = ""
                    options = options._replace(transaction_id=None)
                    continue
                if sent and result.fields and result.summary.get("repeated"):
                    raise QueryError(codes.COMMIT_OUTCOME_UNKNOWN, _ROWS_LOST)
                return result
        except RayftError:
            raise
        except BaseException as interrupt:
            if last_connection is not None:
                self._interrupted(interrupt, last_connection, text, options, own_key, since)
            raise
        if sent and not _is_read(text, options):
            raise unknown_outcome(NotReachable(KEEPS_BREAKING))
        raise NotReachable(f"{KEEPS_BREAKING}. Nothing was done.")

    def _interrupted(
        self,
        interrupt: BaseException,
        connection: BoltConnection,
        text: str,
        options: QueryOptions,
        own_key: str,
        since: int,
    ) -> None:
        """End an interrupted statement, and add a note on its outcome to ``interrupt``."""
        # The query has already returned its connection to the pool.
        if connection.user != threading.get_ident() and not connection.lost:
            interrupt.add_note(NOT_DONE if _is_read(text, options) else STOPPED)
        elif options.only_reads:
            connection.abort()
        elif cannot_write(text):
            connection.abort()
            interrupt.add_note(NOT_DONE)
        elif is_changing_command(classify(text)):
            interrupt.add_note(await_command(connection))
        else:
            # An idempotency key is valid in one database only, and USE may select another.
            key = "" if use_clauses(text) else own_key
            interrupt.add_note(self.end_write(connection, key, since))

    def end_write(self, connection: BoltConnection, own_key: str, since: int) -> str:
        """Stop an interrupted write, and return a note on its outcome.

        ``own_key`` is the idempotency key that the handle generated for the write, or empty.
        """
        key = own_key or self.new_key()
        return end_write(self.pool, connection, self.scope, key, since, has_key=bool(own_key))

    def drop(self, connection: BoltConnection, error: ConnectionLost) -> bool:
        """Close a connection that has failed, and return whether another may be tried."""
        connection.abort()
        if isinstance(error, Overdue):
            self.pool.avoid(connection.endpoint)
        return not error.is_final

    def take(self, deadline: float, options: QueryOptions) -> BoltConnection:
        """Take a connection for a request. Raises ``NotReachable`` or ``QueryError``."""
        connection = self.pool.take(max(0.0, deadline - time.monotonic()), options.due_at)
        connection.user = threading.get_ident()
        connection.due_at = options.due_at
        return connection

    def give(self, connection: BoltConnection) -> None:
        """Return a connection to the pool. Later interrupts and cancellations leave it alone."""
        detach(connection)
        connection.user = 0
        connection.due_at = inf
        self.pool.give(connection)

    def _run_on(
        self, connection: BoltConnection, text: str, values: bytes, options: QueryOptions
    ) -> Result:
        """Run a query on one connection. Raises ``ConnectionLost`` or ``QueryError``."""
        answers = 0
        try:
            connection.run(text, values, self.request_fields(options), -1)
            answers = 1
            head = connection.succeeded()
        except Refused as error:
            connection.reset(answers)
            self.give(connection)
            raise QueryError(error.code, error.message) from None
        rows = RowStream(connection, count=-1, qid=-1, ended=self._ended)
        try:
            rows.keep(options.first_rows)
        except Refused as error:
            raise QueryError(error.code, error.message) from None
        lock = threading.RLock()
        failure = partial(_failed_reading, text, options)
        return Result._made(head["fields"], rows, self.asynchronous, failure, lock)

    def _ended(self, rows: RowStream) -> None:
        """Give a result's connection back once it is complete, failed or abandoned."""
        self.saw(rows.summary)
        if not rows.summary:
            rows.connection.reset(rows.answers)
        self.give(rows.connection)

    def saw(self, summary: Mapping[str, Any]) -> None:
        """Advance the bookmark to the one in a result's summary."""
        if (group := self.pool.seen.add_bookmark(summary.get("bookmark"))) is not None:
            self._group = group

    def record_write(self) -> None:
        """Called after an attempt to write, which may have had an effect without a bookmark."""

    def request_fields(self, options: QueryOptions) -> dict[str, Any]:
        """Build the ``extra`` map of a RUN or BEGIN message from the options and the bookmark."""
        metadata = dict(self.metadata)
        extra: dict[str, Any] = self.scope
        if options.only_reads:
            extra["mode"] = "r"
            if isinstance(options.read, str):
                metadata[_LEVEL_KEY] = options.read
            if options.max_staleness is not None:
                any_age = isinf(options.max_staleness)
                metadata[_STALENESS_KEY] = -1 if any_age else int(options.max_staleness * 1000)
        if options.transaction_id is not None:
            metadata[_NAME_KEY] = options.transaction_id
        if options.isolation is not None:
            metadata[_ISOLATION_KEY] = options.isolation
        if options.snapshot:
            metadata[SNAPSHOT_KEY] = True
        if options.part is not None:
            metadata[_PART_KEY] = list(options.part)
        if metadata:
            extra["tx_metadata"] = metadata
        if bookmarks := self.pool.seen.bookmarks():
            extra["bookmarks"] = bookmarks
        if timeout_ms := options.timeout_ms:
            extra["tx_timeout"] = timeout_ms
        return extra

    def new_key(self) -> str:
        """Generate an idempotency key, for a write whose caller has not supplied one."""
        if self._process != os.getpid():  # a forked process needs its own prefix
            self._prefix = f"handle-{secrets.token_hex(8)}-"
            self._process = os.getpid()
        return f"{self._prefix}{next(self._names)}"

    def outcome(self, name: str, since: int | None, due_at: float = inf) -> Result:
        """Run SHOW TRANSACTION OUTCOME for an idempotency key."""
        text = "SHOW TRANSACTION OUTCOME $name"
        values = {"name": name}
        if since is not None:
            text += " SINCE $since"
            values["since"] = bookmark_of(since)
        return self._run(text, values, QueryOptions(due_at=due_at), classify(text))


_ROWS_LOST = (
    "The connection was lost during the answer. The write is committed, but its rows are lost. "
    "Do not run this query again; read the data with another query."
)
_RESENT_TOO_LATE = (
    "The connection was lost before the answer came, and the timeout has passed during the next "
    "attempt. This may or may not have been done; check the data before you run it again."
)
_NO_KEYWORDS = (
    "is not a statement for a handle, because each of those commits by itself. Use a transaction: "
    "`tx = db.transaction()`, then tx.query(...), and tx.commit() or tx.rollback()."
)


def reconnect_deadline(options: QueryOptions) -> float:
    """Return the time until which a request tries to reach a database that is lost."""
    return time.monotonic() + RECONNECT_SECONDS_MAX if options.due_at == inf else options.due_at


def attempts(deadline: float, options: QueryOptions) -> Iterator[None]:
    """Yield once per attempt to send a request, until the deadline.

    Unless that is the caller's own deadline, there are at least ``LOSSES_MIN`` attempts.
    """
    attempts_min = LOSSES_MIN if options.due_at == inf else 1
    for losses in itertools.count():
        if losses >= LOSSES_MIN:
            time.sleep(RESEND_PAUSE_SECONDS)
        if losses >= attempts_min and time.monotonic() > deadline:
            return
        yield


def _await_another_server(error: QueryError, deadline: float) -> None:
    """Pause before resending a write that a server has refused as unavailable or overloaded.

    That refusal says nothing about an earlier attempt, so after the deadline the outcome is
    unknown.
    """
    if time.monotonic() > deadline:
        raise unknown_outcome(error) from None
    time.sleep(RESEND_PAUSE_SECONDS)


def unknown_outcome(error: Exception) -> QueryError:
    """Return the error for a write that was sent, but got no answer because of ``error``."""
    # The error's own outcome describes the attempt to reconnect, not the request.
    reason = ErrorText.from_error(error).reason
    cause = "The timeout has passed" if isinstance(error, Overdue) else "The database was lost"
    return QueryError(
        codes.COMMIT_OUTCOME_UNKNOWN,
        f"{cause} before the answer came ({reason}). This may or may not have been done; check the "
        "data before you run it again.",
    )


def _is_read(text: str, options: QueryOptions) -> bool:
    return options.only_reads or cannot_write(text)


def _unanswered(text: str, options: QueryOptions, error: Exception) -> QueryError:
    """Return the error for a read or a write that was sent, and is given up after ``error``."""
    if not _is_read(text, options):
        return unknown_outcome(error)
    if time.monotonic() >= options.due_at:
        return timed_out("the database has not answered")
    reason = f" ({error})" if isinstance(error, ConnectionLost) else ""
    return QueryError(
        codes.DATABASE_UNAVAILABLE,
        f"The database was lost before the answer came{reason}. Nothing was done; run it again.",
    )


def _failed_reading(text: str, options: QueryOptions, error: Exception) -> Exception:
    """Translate an error that occurs while the later rows of an autocommit query are read."""
    if isinstance(error, Refused):
        failed = QueryError(error.code, error.message)
        if failed.outcome == "unknown" and _is_read(text, options):
            return _unanswered(text, options, error)
        return failed
    if not isinstance(error, ConnectionLost):
        return error
    lost = f"The rest of this result was lost with its connection ({error})."
    if not _is_read(text, options):
        return QueryError(
            codes.COMMIT_OUTCOME_UNKNOWN, f"{lost} If the query wrote something, that is committed."
        )
    if isinstance(error, Overdue):
        return timed_out("the rest of this result has not arrived")
    return QueryError(codes.DATABASE_UNAVAILABLE, f"{lost} Run the query again.")
