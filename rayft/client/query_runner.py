"""Runs a handle's queries and transactions, and recovers from lost connections.

An autocommit query that may write carries an idempotency key (``rayft.transaction_id``), and the
database executes at most one write with each key. So a query whose connection broke is simply
resent through another gateway, and still takes effect only once. A statement that cannot have a key
(statements about servers, users and backups, ``CALL { } IN TRANSACTIONS``) is sent again only if it
never left this process.

A transaction is tied to its connection. If that breaks before COMMIT, nothing of it was done; if it
breaks during COMMIT, the handle looks up the outcome by the transaction's key.

The statement BEGIN opens such a transaction, too (``enclosing.py``), so that no connection goes
back to the pool with an open one.

``interruption.py`` says what happens after Ctrl-C, and when a coroutine is cancelled.
"""

from __future__ import annotations

import itertools
import os
import random
import secrets
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from math import inf, isinf
from typing import Any, NamedTuple, NoReturn

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.execution.query_settings import READ_LEVELS
from rayft.actors.database.statements.classification import (
    QueryWithTables,
    calls_gds,
    classify,
    commits_in_batches,
    rules_of,
    use_clauses,
)
from rayft.bolt import status as codes
from rayft.client.asynchronous import Aside
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Refused, Unresponsive
from rayft.client.cancellation import attach, check_not_given_up, detach
from rayft.client.connection_pool import ConnectionPool
from rayft.client.enclosing import Begun, Enclosing, Place, Registry, Scope, refusal
from rayft.client.errors import NotReachable, QueryError
from rayft.client.handle_result import FIRST_ROWS, Result, RowStream, ThreadRunner
from rayft.client.interruption import ROLLED_BACK, STOPPED, await_command, end_write
from rayft.client.parameters import packed
from rayft.graph.cypher.syntax.commands import (
    Command,
    ShowOutcome,
    ShowTransactions,
    TerminateTransactions,
    TransactionControl,
)
from rayft.graph.errors import ErrorText

# The timeout for reconnecting to a lost database. It allows for a restart of all servers.
RECONNECT_SECONDS_MAX = 60.0
# The minimum number of attempts, even after the reconnect timeout, which a long query may use up.
LOSSES_MIN = 3
RESEND_PAUSE_SECONDS = 0.05
RETRY_SECONDS_MAX = 30.0  # how long a transaction is retried after retryable errors
# The maximum length of an awaited BEGIN, COMMIT or ROLLBACK, with its comments.
_BEGIN_CHARS_MAX = 2_000

NOT_OPEN = "the transaction is not open: use it inside its with block"

_NAME_KEY, _LEVEL_KEY = "rayft.transaction_id", "rayft.read"
_TOO_LARGE = "Neo.ClientError.General.LimitReached"
_TURNED_AWAY = (codes.DATABASE_UNAVAILABLE, codes.NO_THREADS_AVAILABLE)
_LEVELS = (False, True, *READ_LEVELS)
_ISOLATION_KEY = "rayft.isolation"
_STALENESS_KEY = "rayft.max_staleness_ms"
_SNAPSHOT_KEY = "rayft.snapshot"  # see actors/database/gateway/session/options.py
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
        asynchronous: Aside,
        database: str | None = None,
        impersonated: str = "",
        metadata: Mapping[str, Any] | None = None,
    ) -> None:
        self.pool = pool
        self.registry = pool.registry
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
        """Run a query in autocommit mode, or in the transaction that encloses the caller.

        Raises ``QueryError`` or ``NotReachable``.
        """
        command = classify(text)
        keyword = transaction_keyword(command)
        if options.part is not None or (self.registry.is_idle and not keyword):
            return self._run_outside(text, parameters, options, command)
        place = self.registry.place()
        if not keyword:
            return self._run_at(place, text, parameters, options)
        with self._entering(place) as opened:
            return self._control(place, keyword, options, opened)

    async def arun(self, text: str, parameters: Mapping[str, Any], options: QueryOptions) -> Result:
        """Run a query as ``run`` does, in a thread."""
        lane = self.asynchronous.lane()
        # Parsing a long text would block the event loop, and no such text is a BEGIN.
        keyword = transaction_keyword(classify(text)) if len(text) <= _BEGIN_CHARS_MAX else ""
        if self.registry.is_idle and not keyword:
            return await lane.aside(partial(self.run, text, parameters, options))
        place = self.registry.place()
        if keyword == "BEGIN" and _is_one_query(place):
            raise refusal(_BEGIN_ALONE)
        if (transaction := place.transaction_in(self.scope)) is not None:
            lane = transaction.lane = transaction.lane or lane.for_transaction()
        if not keyword:
            is_nested = transaction is None and any(type(one) is Begun for one in place.inside)
            work = partial(self._run_at, place, text, parameters, options)
            return await lane.aside(work, at_once=is_nested)
        with self._entering(place) as opened:
            return await lane.aside(partial(self._control, place, keyword, options, opened))

    @property
    def is_in_transaction(self) -> bool:
        """Whether the caller's statements belong to an enclosing transaction."""
        return self.registry.place().transaction_in(self.scope) is not None

    def independent(self) -> QueryRunner:
        """Return a runner to which the transactions of this one mean nothing."""
        other = QueryRunner(
            self.pool, self.asynchronous, self.database, self.impersonated, self.metadata
        )
        other.registry = Registry()
        other._group = self._group
        return other

    def apart(self, what: str) -> QueryRunner:
        """Return a runner for a job that commits by itself, whatever is begun meanwhile.

        Raises ``QueryError`` if the caller is, or may be, inside a transaction that writes.
        """
        self.registry.place().check_free(what)
        return self.independent()

    def _run_at(
        self, place: Place, text: str, parameters: Mapping[str, Any], options: QueryOptions
    ) -> Result:
        """Run a statement other than BEGIN, COMMIT or ROLLBACK beside open transactions."""
        command = classify(text)
        rules = () if command is None else rules_of(command)
        is_harmless = bool(rules) and all(rule.read_mode for rule in rules)
        if (transaction := place.transaction_in(self.scope)) is not None:
            session = transaction.session
            if any(session.metadata.get(key) != value for key, value in self.metadata.items()):
                session.fail(refusal(_OTHER_METADATA))
            if options.transaction_id is not None:
                session.fail(refusal(_OWN_KEY))
            if options.only_reads and not all(rule.read_mode for rule in rules):
                session.fail(QueryError(codes.STATEMENT_ACCESS_MODE, _WRITES))
            # A failed transaction refuses all statements, which would otherwise commit alone.
            return session.run(text, parameters, only_reads=options.only_reads and not rules)
        if (place.objection or place.is_inside_write) and not (options.only_reads or is_harmless):
            try:  # only the server knows whether a statement writes
                reading = options._replace(read="linearizable", transaction_id=None)
                return self._run_outside(text, parameters, reading, command)
            except QueryError as error:
                if error.code != codes.STATEMENT_ACCESS_MODE:
                    raise
            other = "A write under another database's or user's name"
            place.check_free(other if command is None else "This command")
        return self._run_outside(text, parameters, options, command)

    @contextmanager
    def _entering(self, place: Place) -> Iterator[list[TransactionSession]]:
        """Update the caller's own context after ``_control``, which may run in another thread."""
        opened: list[TransactionSession] = []
        try:
            yield opened
        except BaseException:
            for session in opened:
                session.abort()
            raise
        finally:
            self.registry.leave(place)
        for session in opened:
            Begun(self.registry, self.scope, session, place.task)

    def _control(
        self, place: Place, keyword: str, options: QueryOptions, opened: list[TransactionSession]
    ) -> Result:
        """Run BEGIN, COMMIT or ROLLBACK. The transaction of a BEGIN is added to ``opened``."""
        current: Enclosing | None = place.transaction_in(self.scope)
        if current is not None and not isinstance(current, Begun):
            current.session.fail(refusal(f"{keyword} {_IN_BLOCK}"))
        if keyword == "BEGIN":
            if current is not None:  # it is replaced if it has failed
                if current.session.failed is None:
                    current.session.fail(QueryError(codes.REQUEST_INVALID, _BEGUN_ALREADY))
                current.end(commit=False)
            opened.append(TransactionSession(self, options, is_begun=True))
            return opened[0].empty_result()
        if current is not None:
            current.end(commit=keyword == "COMMIT")
            return current.session.empty_result()
        if left := [one for one in place.left if one.scope == self.scope]:
            if keyword == "COMMIT":
                left[0].session.fail(refusal(_SENDER_GONE))
            left[0].end(commit=False)
            return left[0].session.empty_result()
        if keyword == "ROLLBACK" and (session := self.registry.rolled_back()) is not None:
            return session.empty_result()
        return self._run_outside(keyword, {}, options, classify(keyword))  # the server refuses it

    def _run_outside(
        self,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        command: Command | None,
    ) -> Result:
        if command is None and options.is_plain and not self.impersonated:
            timeout_ms = max(1, int(options.timeout * 1000)) if options.timeout else 0
            if read := self.pool.read_directly(text, parameters, self.database, timeout_ms):
                return Result._made(*read, self.asynchronous, _failed_reading, threading.RLock())
        return self._run_alone(text, parameters, options, command)

    def _run_alone(
        self,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        command: Command | None,
    ) -> Result:
        """Run a statement in autocommit mode. ``command`` is None if it is a query."""
        changes = command is not None and not all(rule.read_mode for rule in rules_of(command))
        is_command = changes and not options.only_reads
        repeats = options.only_reads or options.transaction_id is not None or _is_inquiry(command)
        own_key = ""
        if not (repeats or is_command) and _takes_key(text, command):
            repeats, own_key = True, self.new_name()
            options = options._replace(transaction_id=own_key)
        deadline = time.monotonic() + (options.timeout or RECONNECT_SECONDS_MAX)
        since, used = self.bookmark, None  # the last connection that the query was given to
        sent = False  # whether the query may have been executed
        try:
            for _ in _attempts(deadline):
                connection = self._take(deadline, options, sent)
                try:
                    values = packed(parameters, connection.dialect)
                    attach(None if is_command else connection, writes=not options.only_reads)
                except BaseException:
                    self.give(connection)
                    raise
                used = connection
                try:
                    result = self._run_on(connection, text, values, options)
                except ConnectionLost as error:
                    check_not_given_up()
                    sent = sent or error.sent
                    connection.abort()
                    if (sent and not repeats) or self.gives_up(error):
                        _unknown(error)
                    continue
                except QueryError as error:
                    if sent and not options.only_reads and error.code in _TURNED_AWAY:
                        _await_another_server(error, deadline)
                        continue
                    if not (own_key and not sent and error.code == _TOO_LARGE and calls_gds(text)):
                        raise
                    # Without a key, the result may be written in several transactions.
                    repeats, own_key = False, ""
                    options = options._replace(transaction_id=None)
                    continue
                if sent and result.fields and result.summary.get("repeated"):
                    raise QueryError(codes.COMMIT_OUTCOME_UNKNOWN, _ROWS_LOST)
                return result
        except RayftError:
            raise
        except BaseException as interrupt:
            if used is None:
                raise
            # The query has already returned its connection to the pool.
            if used.user != threading.get_ident() and not used.lost:
                interrupt.add_note(STOPPED)
            elif options.only_reads:
                used.abort()
            elif is_command:
                interrupt.add_note(await_command(used))
            else:
                # An idempotency key is valid in one database only, and USE may select another.
                interrupt.add_note(
                    self.end_write(used, "" if use_clauses(text) else own_key, since)
                )
            raise
        if sent:
            _unknown(NotReachable(_KEEPS_BREAKING))
        raise NotReachable(f"{_KEEPS_BREAKING}. Nothing was done.")

    def end_write(self, connection: BoltConnection, own_key: str, since: int) -> str:
        """Stop an interrupted write, and return a note on its outcome.

        ``own_key`` is the idempotency key that the handle generated for the write, or empty.
        """
        key = own_key or self.new_name()
        return end_write(self.pool, connection, self.scope, key, since, has_key=bool(own_key))

    def gives_up(self, error: ConnectionLost) -> bool:
        """Whether to stop retrying: the timeout has passed, and the only server is unresponsive."""
        return isinstance(error, Unresponsive) and not self.pool.fails_over

    def _take(self, deadline: float, options: QueryOptions, sent: bool) -> BoltConnection:
        try:
            connection = self.pool.take(max(0.0, deadline - time.monotonic()))
        except RayftError as error:
            if sent:
                _unknown(error)
            raise
        connection.user = threading.get_ident()
        if options.timeout and self.pool.own_server() is None:
            connection.due_at = deadline
        return connection

    def give(self, connection: BoltConnection) -> None:
        """Return a connection to the pool. Later interrupts and cancellations leave it alone."""
        detach(connection)
        connection.user, connection.due_at = 0, inf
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
        rows = RowStream(connection, -1, -1, self._ended)
        try:
            rows.keep(options.first_rows)
        except Refused as error:
            raise QueryError(error.code, error.message) from None
        lock = threading.RLock()
        return Result._made(head["fields"], rows, self.asynchronous, _failed_reading, lock)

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
            metadata[_SNAPSHOT_KEY] = True
        if options.part is not None:
            metadata[_PART_KEY] = list(options.part)
        if metadata:
            extra["tx_metadata"] = metadata
        if bookmarks := self.pool.seen.bookmarks():
            extra["bookmarks"] = bookmarks
        if options.timeout:
            extra["tx_timeout"] = max(1, int(options.timeout * 1000))
        return extra

    def new_name(self) -> str:
        """Generate an idempotency key, for a write whose caller has not supplied one."""
        if self._process != os.getpid():  # a forked process needs its own prefix
            self._prefix, self._process = f"handle-{secrets.token_hex(8)}-", os.getpid()
        return f"{self._prefix}{next(self._names)}"

    def outcome(self, name: str, since: int | None) -> Result:
        """Run SHOW TRANSACTION OUTCOME for an idempotency key."""
        text, values = "SHOW TRANSACTION OUTCOME $name", {"name": name}
        if since is not None:
            text, values["since"] = f"{text} SINCE $since", bookmark_of(since)
        return self._run_alone(text, values, QueryOptions(), classify(text))


class TransactionSession:
    """An explicit transaction on a dedicated connection. A lock serializes access by threads."""

    def __init__(
        self,
        runner: QueryRunner,
        options: QueryOptions,
        lane: ThreadRunner | None = None,
        *,
        is_begun: bool = False,
    ) -> None:
        """Begin the transaction. ``lane`` runs the blocking reads of its results for coroutines.

        ``is_begun`` says that the statement BEGIN opens it.

        Raises ``QueryError`` or ``NotReachable``, and then nothing was done.
        """
        if not (runner.registry.is_idle or is_begun or options.only_reads):
            runner.registry.place().check_not_inside("A second transaction")
        self._process = os.getpid()
        self._is_begun = is_begun
        self.metadata = runner.metadata
        self._runner = runner
        self._lane = lane or runner.asynchronous
        self._lock = threading.RLock()
        self._summary: dict[str, Any] = {}  # the commit's metadata
        self.failed: QueryError | None = None
        self.has_ended = False
        self.is_committed = False
        self.queries = 0  # the number of queries run so far
        self._since = runner.bookmark
        self._name = options.transaction_id or runner.new_name()
        self._own_key = "" if options.transaction_id else self._name
        self.only_reads = options.only_reads
        self._open: list[RowStream] = []  # results that have rows left
        self._reading: list[RowStream] = []  # those of them whose statements must not write
        if not options.only_reads:
            options = options._replace(transaction_id=self._name)
        deadline = time.monotonic() + (options.timeout or RECONNECT_SECONDS_MAX)
        for _ in _attempts(deadline):
            self._connection = connection = runner._take(deadline, options, sent=False)
            try:
                attach(connection)
                connection.begin(runner.request_fields(options))
                self.snapshot = str(connection.succeeded().get(_SNAPSHOT_KEY, ""))
                runner.pool.transactions.add(self)
                return
            except ConnectionLost as error:
                connection.abort()
                check_not_given_up()
                if runner.gives_up(error):
                    raise NotReachable(
                        f"The timeout has passed, and {error}. Nothing was done."
                    ) from None
            except Refused as error:
                connection.reset()
                runner.give(connection)
                raise QueryError(error.code, error.message) from None
            except BaseException:
                connection.abort()
                raise
        raise NotReachable(f"{_KEEPS_BREAKING}. Nothing was done.")

    @property
    def is_own(self) -> bool:
        """False in a forked process, which must leave its parent's connection alone."""
        return self._process == os.getpid()

    def run(self, text: str, parameters: Mapping[str, Any], *, only_reads: bool = False) -> Result:
        """Run a query in the transaction. Raises ``QueryError``."""
        with self._lock:
            if self.has_ended:
                raise RayftError(_ENDED if self._is_begun else NOT_OPEN)
            self._check()
            self.queries += 1
            try:
                attach(self._connection)
                # The idempotency key cannot tell the outcome of USE or of an administration
                # command.
                if use_clauses(text) or classify(text):
                    self._own_key = ""
                return self._run(text, parameters, only_reads)
            except RayftError:
                raise
            except BaseException as interrupt:
                self.abort()
                interrupt.add_note(ROLLED_BACK)
                raise
            finally:
                detach(self._connection)

    def abort(self) -> None:
        """Roll back by closing the connection, even during a query. Any thread may call this."""
        self.failed = self.failed or QueryError(codes.TRANSACTION_TERMINATED, _INTERRUPTED)
        if not self.has_ended:
            self._connection.abort()
        for rows in self._open:
            rows.detach()

    def _run(self, text: str, parameters: Mapping[str, Any], only_reads: bool) -> Result:
        connection = self._connection
        values = packed(parameters, connection.dialect)
        answers = 0
        try:
            connection.run(text, values, {}, FIRST_ROWS, -1)
            answers = 1
            head = connection.succeeded()
            answers = 0
            rows = RowStream(connection, FIRST_ROWS, head["qid"], lambda rows: None)
            rows.keep(FIRST_ROWS)
        except (Refused, ConnectionLost) as error:
            raise self._fail(error, answers) from None
        self._open = [one for one in (*self._open, rows) if not one.done]
        self._reading += [rows] * only_reads
        self._check_reading()
        return Result._made(head["fields"], rows, self._lane, self._fail, self._lock)

    def _check_reading(self) -> None:
        """Roll back if a statement that may only read has written. Its summary tells that."""
        if any(rows.summary.get("type", "r") != "r" for rows in self._reading):
            self._connection.abort()
            self.fail(QueryError(codes.STATEMENT_ACCESS_MODE, _WRITES))
        self._reading = [rows for rows in self._reading if not rows.done]

    def empty_result(self) -> Result:
        """Build the empty result that a BEGIN, COMMIT or ROLLBACK statement returns."""
        rows = RowStream(self._connection, -1, -1, lambda rows: None)
        rows.summary, rows.done = self._summary, True
        return Result._made([], rows, self._lane, _failed_reading, self._lock)

    def fail(self, error: QueryError) -> NoReturn:
        """Roll back, and raise ``error``."""
        self.failed = error
        self.abort()
        raise error

    def _check(self) -> None:
        if self.failed is not None:
            error = self.failed
            cause = error.message
            if self._is_begun and not self.has_ended:
                cause = f"{cause.rstrip('.')}. Send ROLLBACK to end it."
            raise QueryError(
                error.code,
                f"Nothing of this transaction was done, because one of its queries failed: {cause}",
                "not done",
            )

    def _fail(self, error: Exception, answers: int = 0) -> QueryError:
        """End the transaction after an error on its connection, and return the error to raise."""
        if isinstance(error, Refused):
            failed = QueryError(error.code, error.message)
            self._connection.reset(answers)
        elif isinstance(error, ConnectionLost):
            failed = QueryError(codes.LEADER_SWITCH, f"{_TRANSACTION_LOST} ({error})")
            self._connection.abort()
        else:
            raise error
        self.failed = self.failed or failed
        for rows in self._open:
            rows.detach()
        return failed

    def end(self, *, commit: bool) -> None:
        """Commit or roll back. Raises ``QueryError``, whose ``outcome`` tells what is done."""
        with self._lock:
            if self.has_ended:  # tasks that share the transaction have both ended it
                raise RayftError(_ENDED)
            self.has_ended = True
            self._end(commit)

    def _end(self, commit: bool) -> None:
        try:
            if commit:
                self._check()
                self._commit()
                self.is_committed = True
            elif self.failed is None:
                attach(self._connection)
                self._connection.rollback()
                self._connection.succeeded()
        except ConnectionLost:  # losing the connection rolls back, too
            self._connection.abort()
        except Refused as error:
            self._connection.reset()
            if commit:
                raise QueryError(error.code, error.message) from None
        except RayftError:
            raise
        except BaseException as interrupt:
            if commit and not self.only_reads:
                interrupt.add_note(
                    self._runner.end_write(self._connection, self._own_key, self._since)
                )
            self._connection.abort()
            raise
        finally:
            for rows in self._open:
                rows.detach()
            self._runner.pool.transactions.discard(self)
            self._runner.give(self._connection)

    def _commit(self) -> None:
        attach(self._connection, writes=not self.only_reads)
        try:
            for rows in self._open:
                rows.discard()
            self._check_reading()
            self._connection.commit()
            self._summary = self._connection.succeeded()
            self._runner.saw(self._summary)
        except ConnectionLost as error:
            check_not_given_up()
            self._connection.abort()
            if not error.sent:
                raise QueryError(codes.LEADER_SWITCH, f"{_TRANSACTION_LOST} ({error})") from None
            self._settle(error)

    def _settle(self, lost: ConnectionLost) -> None:
        """Ask whether the transaction was committed, after the answer to COMMIT was lost."""
        if self._runner.gives_up(lost):
            _unknown(lost)
        try:
            record = self._runner.outcome(self._name, self._since).single()
        except RayftError:
            _unknown(lost)
        if record["outcome"] == "committed":
            self._runner.saw({"bookmark": record["bookmark"]})
        elif record["outcome"] == "not committed":
            raise QueryError(codes.LEADER_SWITCH, f"{_TRANSACTION_LOST} ({lost})") from None
        else:
            _unknown(lost)


_ROWS_LOST = (
    "The connection was lost during the answer. The write is committed, but its rows are lost. "
    "Do not run this query again; read the data with another query."
)
_BEGUN_ALREADY = (
    "BEGIN was run inside a transaction, which is rolled back now. Transactions cannot be nested."
)
_OTHER_METADATA = (
    "This handle's metadata would be lost, because another handle has begun the transaction. Open "
    "the transaction through this one."
)
_OWN_KEY = "A statement inside a transaction has no transaction_id. Give it to the transaction."
_WRITES = "A statement with read=True may not write, so its transaction is rolled back."
_IN_BLOCK = "was run inside a with block or a managed function, which ends its transaction itself."
_SENDER_GONE = (
    "The task or call that has sent BEGIN has ended, so nothing can be committed. Send ROLLBACK. "
    "To share a transaction, pass on the tx of `with db.transaction() as tx`."
)
_ENDED = "The transaction has ended before this statement had its turn. Nothing was done."
_BEGIN_ALONE = (
    "BEGIN was given a task of its own, as by asyncio.gather or wait_for, and its transaction "
    "would end with that task. Await it directly; its timeout is an argument."
)
_INTERRUPTED = "It was interrupted, or its coroutine was cancelled."
_KEEPS_BREAKING = "The database closes each connection before it answers"
_TRANSACTION_LOST = (
    "The connection of this transaction was lost. Nothing of the transaction was done; run it again"
)


def transaction_keyword(command: Command | None) -> str:
    """BEGIN, COMMIT or ROLLBACK; empty for any other statement."""
    action = command and command.action
    return action.keyword if isinstance(action, TransactionControl) else ""


def _is_one_query(place: Place) -> bool:
    """Whether the calling task consists of nothing but one call of ``aquery``."""
    coroutine = place.task and place.task.get_coro()
    return getattr(coroutine, "__qualname__", "") == "Database.aquery"


def _is_inquiry(command: Command | None) -> bool:
    """Whether a statement only asks about transactions. It is resent without a key of its own."""
    return command is not None and isinstance(command.action, (ShowOutcome, ShowTransactions))


def _takes_key(text: str, command: Command | None) -> bool:
    """Whether an idempotency key makes it safe to resend a statement."""
    if command is None or isinstance(command.action, QueryWithTables):
        return not commits_in_batches(text)
    return not isinstance(command.action, TerminateTransactions)


def retry_pauses(deadline: float) -> Iterator[float]:
    """Seconds to wait before each new attempt: exponential backoff with jitter."""
    pause = 0.01
    while time.monotonic() + pause <= deadline:
        yield pause * random.uniform(0.5, 1.5)  # noqa: S311  # no secret
        pause = min(2 * pause, 1.0)


def _attempts(deadline: float) -> Iterator[None]:
    """Yield once per attempt to send a request: ``LOSSES_MIN`` times, then until the deadline."""
    for losses in itertools.count():
        if losses >= LOSSES_MIN:
            if time.monotonic() > deadline:
                return
            time.sleep(RESEND_PAUSE_SECONDS)
        yield


def _await_another_server(error: QueryError, deadline: float) -> None:
    """Pause after a refusal by a server that cannot say what has become of an earlier attempt."""
    if time.monotonic() > deadline:
        _unknown(error)
    time.sleep(RESEND_PAUSE_SECONDS)


def _unknown(error: Exception) -> NoReturn:
    # The error's own outcome describes the attempt to reconnect, not the request.
    reason = ErrorText.from_error(error).reason
    raise QueryError(
        codes.COMMIT_OUTCOME_UNKNOWN,
        f"The database was lost before it answered ({reason}). This may or may not have been "
        "done; check the data before you run it again.",
    ) from None


def _failed_reading(error: Exception) -> Exception:
    """Translate an error that occurs while the later rows of an autocommit query are read."""
    if isinstance(error, Refused):
        return QueryError(error.code, error.message)
    if isinstance(error, ConnectionLost):
        return QueryError(
            codes.COMMIT_OUTCOME_UNKNOWN,
            f"The rest of this result was lost with its connection ({error}). If the query wrote "
            "something, that is committed. If it only reads, run it again.",
        )
    return error
