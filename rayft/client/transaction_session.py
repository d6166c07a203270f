"""The Bolt side of an explicit transaction: BEGIN, the statements, and COMMIT or ROLLBACK.

The public ``Transaction`` creates one ``TransactionSession``, which keeps a connection of the pool
until it ends. If that connection breaks before COMMIT, nothing of the transaction was done. If it
breaks during COMMIT, the outcome is looked up by the transaction's idempotency key.
"""

from __future__ import annotations

import os
import threading
import time
import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from math import inf
from typing import Any, Final, NoReturn

from rayft.actors.base.errors import RayftError
from rayft.actors.database.statements.classification import classify, use_clauses
from rayft.bolt import status as codes
from rayft.client.blocks import refusal
from rayft.client.bolt_connection import GRACE_SECONDS, ConnectionLost, Overdue, Refused
from rayft.client.cancellation import attach, check_not_cancelled, detach
from rayft.client.errors import NotReachable, QueryError, timed_out
from rayft.client.handle_result import FIRST_ROWS, Result, RowStream, ThreadRunner
from rayft.client.interruption import ROLLED_BACK
from rayft.client.parameters import packed
from rayft.client.query_runner import (
    KEEPS_BREAKING,
    SNAPSHOT_KEY,
    QueryOptions,
    QueryRunner,
    attempts,
    reconnect_deadline,
    unknown_outcome,
)
from rayft.client.statement_kinds import attempted_keyword, cannot_write, is_changing_command

ENDED: Final = (
    "The transaction is not open any more. Nothing was done. Use it inside its with block, or "
    "before its commit() or rollback()."
)
_WRITES: Final = "A statement with read=True may not write, so its transaction is rolled back."
_NO_KEYWORDS: Final = (
    "is not a statement for a transaction, which is rolled back now. The end of its with block "
    "ends a transaction, and so do tx.commit() and tx.rollback()."
)
_INTERRUPTED: Final = "It was interrupted, its coroutine was cancelled, or its handle was closed."
_LOST: Final = (
    "The connection of this transaction was lost. Nothing of the transaction was done; run it again"
)
_NEVER_COMMITTED: Final = (
    "A transaction has written, but was never committed, so it is rolled back. Call tx.commit() or "
    "tx.rollback(), or use `with db.transaction() as tx`."
)


class TransactionSession:
    """An explicit transaction on a dedicated connection. A lock serializes access by threads."""

    has_ended = True  # the finalizer reads this default if the transaction never began

    def __init__(
        self,
        runner: QueryRunner,
        options: QueryOptions,
        threads: ThreadRunner | None = None,
        due_at: float = inf,
    ) -> None:
        """Begin the transaction. ``threads`` runs the blocking reads of its results for coroutines.

        ``due_at`` is the deadline of a statement that waits for the transaction to begin. Raises
        ``QueryError`` or ``NotReachable``, and then nothing was done.
        """
        self._process = os.getpid()
        self._runner = runner
        self._threads = threads or runner.asynchronous
        self._lock = threading.RLock()
        self.database = runner.database
        self.only_reads = options.only_reads
        self.needs_commit = False  # whether no block ends it, so that the program must
        self.failed: QueryError | None = None
        self.queries = 0  # the number of queries run so far
        self.written_database = ""  # the name that the server has given for the writes, if any
        self._has_written = False  # as the summaries of the complete results tell
        self._since = runner.bookmark
        self._name = options.transaction_id or runner.new_key()
        self._own_key = "" if options.transaction_id else self._name
        self._open: dict[RowStream, str] = {}  # results that had rows left, and their statements
        self._reading: list[RowStream] = []  # those of them whose statements must not write
        options = options.started()
        self._due_at = options.due_at
        if not self.only_reads:
            options = options._replace(transaction_id=self._name)
        self._begin(options, options._replace(due_at=min(due_at, self._due_at)))
        self._connection.due_at = self._due_at
        self.has_ended = False
        runner.pool.transactions.add(self)

    def _begin(self, options: QueryOptions, waiting: QueryOptions) -> None:
        """Take a connection and send BEGIN, retrying until the deadline in ``waiting``."""
        runner = self._runner
        deadline = reconnect_deadline(waiting)
        for _ in attempts(deadline, waiting):
            self._connection = connection = runner.take(deadline, waiting)
            try:
                attach(connection)
                connection.begin(runner.request_fields(options))
                self.snapshot = str(connection.succeeded().get(SNAPSHOT_KEY, ""))
                detach(connection)
                return
            except ConnectionLost as error:
                may_try_again = runner.drop(connection, error)
                check_not_cancelled()
                if isinstance(error, Overdue):
                    raise timed_out("the database has not answered") from None
                if not may_try_again:
                    raise NotReachable(
                        f"No transaction began: {error}. Nothing was done."
                    ) from None
            except Refused as error:
                connection.reset()
                runner.give(connection)
                raise QueryError(error.code, error.message) from None
            except BaseException:
                connection.abort()
                raise
        raise NotReachable(f"{KEEPS_BREAKING}. Nothing was done.")

    @property
    def has_written(self) -> bool:
        """Whether a statement that writes has run, and can still be committed. Thread-safe."""
        if self.has_ended or self.failed is not None:
            return False
        return self._may_have_written()

    def _may_have_written(self) -> bool:
        if self.only_reads:
            return False
        # Only the summary, which follows the last row, says what kind of statement it was.
        return self._has_written or any(
            _has_written(rows) if rows.summary else not cannot_write(text)
            for rows, text in self._open.items()
        )

    def run(
        self,
        text: str,
        parameters: Mapping[str, Any],
        *,
        only_reads: bool = False,
        due_at: float = inf,
    ) -> Result:
        """Run a query in the transaction. Raises ``QueryError``, which rolls it back.

        ``due_at`` is the deadline of this one statement.
        """
        with self._locked_for_statement(due_at):
            if self.has_ended:
                raise RayftError(ENDED)
            self._check()
            command = classify(text)
            if keyword := attempted_keyword(command):
                self.fail(refusal(f"{keyword} {_NO_KEYWORDS}"))
            if only_reads and is_changing_command(command):
                self.fail(QueryError(codes.STATEMENT_ACCESS_MODE, _WRITES))
            self.queries += 1
            try:
                attach(self._connection)
                # The idempotency key cannot tell the outcome of USE or of an administration
                # command.
                if use_clauses(text) or command:
                    self._own_key = ""
                return self._run(text, parameters, only_reads and command is None)
            except RayftError:
                raise
            except BaseException as interrupt:
                self.abort()
                interrupt.add_note(ROLLED_BACK)
                raise
            finally:
                detach(self._connection)

    @contextmanager
    def _locked_for_statement(self, due_at: float) -> Iterator[None]:
        """Lock the connection for one statement, and apply that statement's deadline to it."""
        if due_at >= self._due_at:
            with self._lock:
                yield
            return
        if not self._lock.acquire(timeout=max(due_at - time.monotonic(), 0.0)):
            self.fail(timed_out("another statement of the transaction is still running"))
        connection = self._connection
        is_ours = not self.has_ended  # or else the pool has the connection again
        if is_ours:
            # The server does not know this deadline, so there is no answer to wait for.
            connection.due_at = due_at
            connection.grace_seconds = 0.0
        try:
            yield
        finally:
            if is_ours:
                connection.due_at = self._due_at
                connection.grace_seconds = GRACE_SECONDS
            self._lock.release()

    def abort(self) -> None:
        """Roll back by closing the connection, even during a query. Any thread may call this."""
        self.failed = self.failed or QueryError(codes.TRANSACTION_TERMINATED, _INTERRUPTED)
        if not self.has_ended:
            self._connection.abort()
        for rows in self._open:
            rows.detach()

    def abandon(self) -> None:
        """Roll back a transaction that its program has not ended, and warn of lost writes."""
        is_loss = self.needs_commit and self.has_written and self._process == os.getpid()
        self.abort()
        if is_loss:
            warnings.warn(_NEVER_COMMITTED, RuntimeWarning, stacklevel=1)

    def __del__(self) -> None:
        if not self.has_ended:
            self.abandon()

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
        results = {**self._open, rows: text}
        for written in filter(_has_written, results):
            self.written_database = str(written.summary.get("db", ""))
            self._has_written = True
        self._open = {one: statement for one, statement in results.items() if not one.done}
        if only_reads:
            self._reading.append(rows)
        self._check_reading()
        return Result._made(head["fields"], rows, self._threads, self._fail, self._lock)

    def _check_reading(self) -> None:
        """Roll back if a statement that may only read has written. Its summary tells that."""
        if any(map(_has_written, self._reading)):
            self._connection.abort()
            self.fail(QueryError(codes.STATEMENT_ACCESS_MODE, _WRITES))
        self._reading = [rows for rows in self._reading if not rows.done]

    def fail(self, error: QueryError) -> NoReturn:
        """Roll back, and raise ``error``."""
        self.failed = error
        self.abort()
        raise error

    def _check(self) -> None:
        """Raise ``QueryError`` if an earlier statement of the transaction has failed."""
        if (error := self.failed) is not None:
            cause = error.message
            if self.needs_commit and not self.has_ended:
                cause = f"{cause.rstrip('.')}. Roll it back to end it."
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
            failed = _not_committed(error)
            self._runner.drop(self._connection, error)
        else:
            raise error
        self.failed = self.failed or failed
        for rows in self._open:
            rows.detach()
        return failed

    def end(self, *, commit: bool) -> None:
        """Commit or roll back. Raises ``QueryError``, whose ``outcome`` tells what is done."""
        with self._lock:
            if self.has_ended:
                raise RayftError(ENDED)
            self.has_ended = True
            may_write = commit and self.failed is None and self._may_have_written()
            try:
                self._end(commit)
            finally:
                if may_write:
                    self._runner.record_write()

    def _end(self, commit: bool) -> None:
        try:
            if commit:
                self._check()
                self._commit()
            elif self.failed is None:
                attach(self._connection)
                self._connection.rollback()
                self._connection.succeeded()
        except ConnectionLost as error:  # losing the connection rolls back, too
            self._runner.drop(self._connection, error)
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
        except ConnectionLost as error:
            check_not_cancelled()
            self._runner.drop(self._connection, error)
            raise _not_committed(error) from None
        self._check_reading()
        try:
            self._connection.commit()
            self._runner.saw(self._connection.succeeded())
        except ConnectionLost as error:
            check_not_cancelled()
            may_ask = self._runner.drop(self._connection, error)
            if not (error.sent and self._may_have_written()):
                raise _not_committed(error) from None
            if not may_ask:
                raise unknown_outcome(error) from None
            self._resolve_outcome(error)

    def _resolve_outcome(self, lost: ConnectionLost) -> None:
        """Ask whether the transaction was committed, after the answer to COMMIT was lost."""
        try:
            record = self._runner.outcome(self._name, self._since, self._due_at).single()
        except RayftError:
            raise unknown_outcome(lost) from None
        if record["outcome"] == "committed":
            self._runner.saw({"bookmark": record["bookmark"]})
        elif record["outcome"] == "not committed":
            raise _not_committed(lost) from None
        else:
            raise unknown_outcome(lost) from None


def _has_written(rows: RowStream) -> bool:
    return bool(rows.summary.get("type", "r") != "r")


def _not_committed(error: ConnectionLost) -> QueryError:
    """Return the error for a transaction that was rolled back by the loss of its connection."""
    if isinstance(error, Overdue):
        return timed_out("the transaction is rolled back")
    return QueryError(codes.LEADER_SWITCH, f"{_LOST} ({error})")
