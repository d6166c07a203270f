"""``Transaction``: the explicit transaction that ``Database.transaction`` returns.

This is the public interface, with its ``with`` block and its async methods. It begins lazily: the
first statement, or entering the block, creates a ``TransactionSession``
(``transaction_session.py``), which holds the connection and speaks Bolt. While the block of a
writing transaction runs, it is registered in ``blocks.py``.
"""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError
from rayft.client.arrays.selection import Names, Selection
from rayft.client.asynchronous import ConcurrencyLimit
from rayft.client.awaitable_methods import awaitable, awaitable_with_timeout
from rayft.client.blocks import Block
from rayft.client.bulk.write_summary import WriteSummary
from rayft.client.errors import QueryError
from rayft.client.feedback import with_feedback
from rayft.client.handle_result import Result
from rayft.client.interruption import ROLLED_BACK
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.schema import Schema, read_schema
from rayft.client.script_steps import script_steps
from rayft.client.statement_kinds import has_parameter
from rayft.client.transaction_session import ENDED, TransactionSession
from rayft.frames.frame import Frame
from rayft.frames.subgraphs import Features, Subgraph

if TYPE_CHECKING:
    from rayft.client.bulk import batch_writer
else:
    batch_writer = LazyModule("rayft.client.bulk.batch_writer")

_NO_OPTIONS = QueryOptions()


class Transaction:
    """An explicit transaction. Its own statements belong to it, and those of its handle never do.

    ::

        with db.transaction() as tx:  # commits at the end, and rolls back if the block raises
            tx.query("CREATE (:User {name: 'Ada'})")

    Without a ``with`` or ``async with`` block, it begins with its first statement, and ends with
    ``commit`` or ``rollback``. Threads and tasks may share it; its statements run one at a time.

    Its queries see its own writes; others see them when it is committed. A conflict with another
    transaction, or the loss of the leader, raises ``QueryError`` whose ``retryable`` is true: run
    the whole transaction again, or let ``Database.execute_write`` do that.
    """

    _runner: QueryRunner
    _options: QueryOptions
    _lock: threading.Lock  # is held while the transaction begins
    _session: TransactionSession | None = None  # is set while the transaction is open
    _has_ended = False
    _is_in_with = False
    _is_managed = False  # whether ``execute_write`` or a method like it ends the transaction
    _limit: ConcurrencyLimit  # runs this transaction's awaited calls one at a time
    _block: Block | None = None

    @classmethod
    def _made(cls, runner: QueryRunner, options: QueryOptions) -> Transaction:
        self = cls()
        self._runner = runner
        self._options = options
        self._lock = threading.Lock()
        self._limit = runner.asynchronous.current_limit().for_transaction()
        return self

    @with_feedback
    def query(
        self, text: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run a query in this transaction, and return its result.

        The query's ``$`` parameters are given as a mapping, as keywords, or both. Two keywords are
        options, unless the query needs them as parameters: ``timeout`` is the time limit of this
        statement in seconds, and with ``read=True`` it fails if it writes.

        Raises ``QueryError`` if the query fails or its time is up, which rolls the transaction
        back.
        """
        return self._run(text, *_parameters_and_options(text, parameters or {}, more))

    run = query  # the name in Neo4j's driver

    def _run(
        self, text: str, parameters: Mapping[str, Any], options: QueryOptions = _NO_OPTIONS
    ) -> Result:
        """Run a statement without the feedback that is meant for the program's own."""
        due_at = options.started().due_at
        session = self._session or self._begin(due_at)
        return session.run(text, parameters, only_reads=options.only_reads, due_at=due_at)

    def run_script(
        self, script: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run statements that are separated by semicolons, and return the last one's result.

        All statements belong to this transaction, and get the parameters.

        Raises:
            QueryError: a statement failed, which rolls the transaction back.
            ValueError: the script has no statement, a command of the shell, or a transaction of its
                own. Nothing was done.
        """
        values = {**(parameters or {}), **more}
        steps = script_steps(script, in_transaction=True)
        for _, statement in steps:
            try:
                result = self.query(statement.text, values)
                if statement is not steps[-1][1]:
                    result.consume()
            except BaseException as error:
                self._abort()
                error.add_note(
                    f"The script stopped at the statement in line {statement.line}, and the "
                    "transaction is rolled back."
                )
                raise
        return result

    def write(
        self,
        frame: Any,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        **more: Any,
    ) -> WriteSummary:
        """Run a statement for each row of a frame in this transaction, as ``Database.write`` does.

        If it fails after its first row, the transaction is rolled back. Raises ``TypeError`` for a
        Dataset of Ray Data, whose tasks cannot share a transaction.
        """
        if hasattr(frame, "write_datasink"):
            raise TypeError(
                "a Dataset is written by tasks, which cannot share a transaction. Pass its "
                "to_pandas(), or call db.write outside the transaction. Nothing was done."
            )

        def write_batch(text: str, values: dict[str, Any]) -> dict[str, Any]:
            return self._run(text, values).consume()

        def roll_back(error: BaseException, rows_written: int) -> None:
            if rows_written:
                self._abort()
                error.add_note("The transaction is rolled back.")

        values = {**(parameters or {}), **more}
        return batch_writer.write_batches(
            write_batch, roll_back, Frame.of(frame), statement, values
        )

    def schema(self) -> Schema:
        """Return the schema as ``Database.schema`` does, with this transaction's writes."""
        return read_schema(lambda text: self._run(text, {}).all())

    def subgraph(
        self,
        labels: Names = None,
        types: Names = None,
        *,
        features: Features = (),
        edge_features: Features = (),
        timeout: float | None = None,
    ) -> Subgraph:
        """Return arrays as ``Database.subgraph`` does, with this transaction's writes."""
        selection = Selection(labels, types, features, edge_features, timeout)
        return selection.subgraph(selection.read_once(self._run, "subgraph"))

    def commit(self) -> None:
        """Commit the transaction. Inside a ``with`` block, that ends it early.

        Raises ``QueryError``, whose ``outcome`` says whether it may have been committed, and
        ``RayftError`` if it has already ended.
        """
        self._check_not_managed("commit")
        if self._has_ended:
            raise RayftError(ENDED)
        self._end(commit=True)

    def rollback(self) -> None:
        """Roll the transaction back. Nothing happens if it has already ended."""
        self._check_not_managed("rollback")
        self._end(commit=False)

    def _check_not_managed(self, method: str) -> None:
        if self._is_managed:
            raise RayftError(
                f"A transaction function cannot call {method}(), because it may be run again. "
                "Return to commit, or raise an exception to roll back."
            )

    def _check_has_run(self, returned: object) -> None:
        """Raise ``TypeError`` if a transaction function returned a coroutine or a generator."""
        if inspect.iscoroutine(returned):
            returned.close()
            raise TypeError(
                "the transaction function returned a coroutine, which nobody would run: use "
                "await db.aexecute_write(...) or aexecute_read(...). Nothing was done."
            )
        lazy = inspect.isgenerator(returned) or inspect.isasyncgen(returned)
        if lazy and self._session is not None and not self._session.queries:
            raise TypeError(
                "the transaction function returned a generator, whose queries would run after the "
                "transaction has ended: return a list instead. Nothing was done."
            )

    # ----------------------------------------------------------------- beginning and end

    def _begin(self, due_at: float = inf) -> TransactionSession:
        """Begin the transaction by the time ``due_at``, unless it is open. A failure ends it."""
        with self._lock:
            if self._has_ended:
                raise RayftError(ENDED)
            if self._session is None:
                try:
                    self._session = self._new_session(due_at)
                except BaseException:
                    self._has_ended = True
                    raise
                if self._has_ended:  # its coroutine was cancelled meanwhile
                    self._session.abort()
            return self._session

    def _new_session(self, due_at: float) -> TransactionSession:
        options = self._options.started()
        if options.only_reads:
            self._runner.check_read("A second transaction", options)
        else:
            self._runner.check_write("A second transaction")
        session = TransactionSession(self._runner, options, self._limit, due_at)
        session.needs_commit = True
        return session

    def _end(self, *, commit: bool) -> None:
        self._leave_body()
        with self._lock:
            session = self._session
            self._session = None
            self._has_ended = True
        if session is not None:
            session.end(commit=commit)

    def _abort(self) -> None:
        """Roll back at once. Later statements and the commit fail."""
        if (session := self._session) is not None:
            session.abort()
        else:
            self._has_ended = True

    def _prepare_with(self) -> None:
        """Refuse a nested ``with`` block, and reset an ended transaction for a new block."""
        if self._is_in_with:
            raise RayftError("This transaction is inside a with block already. Blocks do not nest.")
        if self._has_ended:  # each block is a transaction of its own
            self._has_ended = False
            self._session = None
            self._options = self._options._replace(due_at=inf)

    def _enter_body(self, session: TransactionSession) -> None:
        """Register the running block in the caller's context. A worker thread could not do that."""
        self._is_in_with = True
        session.needs_commit = False
        if not session.only_reads:
            self._block = Block(self._runner.family, session)
            self._block.enter()

    def _leave_body(self) -> None:
        block = self._block
        self._block = None
        if block is not None:
            block.has_ended = True

    def __enter__(self) -> Transaction:
        self._prepare_with()
        self._enter_body(self._begin())
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        self._is_in_with = False
        self._end(commit=kind is None)

    # ----------------------------------------------------------------- async methods

    @with_feedback
    async def aquery(
        self, text: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run a query as ``query`` does, without blocking the event loop."""
        values, options = _parameters_and_options(text, parameters or {}, more)
        return await self._in_thread(partial(self._run, text, values, options), options.due_at)

    async def _in_thread[T](self, work: Callable[[], T], due_at: float = inf) -> T:
        """Run ``work`` in a thread. A cancellation or a timeout rolls the transaction back."""
        try:
            if self._session is None and not self._has_ended:
                await self._wait_for_admission(due_at)
            return await self._limit.in_thread(work, due_at=due_at)
        except asyncio.CancelledError as cancellation:
            if not self._has_ended:
                cancellation.add_note(ROLLED_BACK)
            self._abort()
            raise
        except QueryError:
            if due_at < inf or self._session is None:  # the time may have run out in the queue
                self._abort()
            raise

    async def _wait_for_admission(self, due_at: float) -> None:
        """Wait until the handle's concurrency limit has room for a new transaction.

        A managed transaction has already waited, and is admitted at once.
        """
        self._options = self._options.started()
        limit = self._runner.asynchronous.current_limit()
        async with limit.slot(at_once=self._is_managed, due_at=min(due_at, self._options.due_at)):
            pass

    arun_script = awaitable(run_script, _in_thread)
    awrite = awaitable(write, _in_thread)
    aschema = awaitable(schema, _in_thread)
    asubgraph = awaitable_with_timeout(subgraph, _in_thread)
    acommit = awaitable(commit, _in_thread)
    arollback = awaitable(rollback, _in_thread)

    async def __aenter__(self) -> Transaction:
        self._prepare_with()
        self._enter_body(await self._in_thread(self._begin))
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        self._is_in_with = False
        self._leave_body()  # before the first wait, in which the body's new tasks may start
        await self._in_thread(partial(self._end, commit=kind is None))


def _parameters_and_options(
    text: str, parameters: Mapping[str, Any], keywords: dict[str, Any]
) -> tuple[dict[str, Any], QueryOptions]:
    """Separate the options of one statement from its parameters, and start its timeout."""
    options = {
        name: keywords.pop(name)
        for name in ("read", "timeout")
        if name in keywords and (name in parameters or not has_parameter(text, name))
    }
    return {**parameters, **keywords}, QueryOptions(**options).started()
