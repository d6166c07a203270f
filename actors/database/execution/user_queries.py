"""Runs the queries that a user's function or procedure sends through ``graph.query``.

A read streams its rows. A write runs at once, as a part of the calling statement. It changes the
graph in place, so the reads that are still open are first read to their end and buffered.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from rayft._lazy_modules import LazyModule
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax import Mode
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.user_functions import cypher_value, python_value
from rayft.graph.storage.store import Root
from rayft.graph.transactions.transaction import ACCESS_MODE
from rayft.graph.values.sizes import own_bytes

if TYPE_CHECKING:
    from rayft.graph.library.apoc.support import statements
else:
    statements = LazyModule("rayft.graph.library.apoc.support.statements")


Batch = list[dict[str, Any]]

_READ_ONLY = (
    "graph.query cannot write here. To change the graph, register a procedure with "
    'right="write", and CALL it in a transaction that may write, outside any expression.'
)


class UserCursor:
    """The rows of one query. Buffered rows count towards the statement's memory limit."""

    def __init__(self, batches: Iterable[Batch], budget: Budget) -> None:
        self._batches = iter(batches)
        self._budget = budget
        self._buffered: deque[tuple[Batch, int]] = deque()  # each with its size in bytes

    def next_batch(self) -> Batch | None:
        if not self._buffered:
            return next(self._batches, None)
        batch, size_bytes = self._buffered.popleft()
        self._budget.release(size_bytes)
        return batch

    def buffer(self) -> None:
        """Run the query to its end, and keep the remaining rows."""
        for batch in self._batches:
            size_bytes = own_bytes(batch)
            self._budget.charge(size_bytes)
            self._buffered.append((batch, size_bytes))

    def close(self) -> None:
        self._batches = iter(())
        while self._buffered:
            self.next_batch()


class UserQueries:
    """Runs the queries of one call of user code. They may write only if ``execution`` is given."""

    def __init__(
        self, context: StatementContext, root: Root, budget: Budget, execution: Execution | None
    ) -> None:
        self._context = context
        self._root = root
        self._budget = budget
        self._execution = execution
        self._streaming: set[UserCursor] = set()
        self._write_error: BaseException | None = None
        # Cursors that the user's code has dropped. Closing a cursor runs engine code, which the
        # watchdog must not interrupt, so they are closed by the next ``settle``.
        self.abandoned: list[UserCursor] = []

    def start(self, text: str, parameters: Mapping[str, Any]) -> UserCursor:
        """Start a query. Raises ``GraphError`` if it is invalid, or is a write that fails."""
        self.settle()
        prepared = self._context.engine.prepare(text, self._execution is None)
        used = prepared.shape.analysed.parameters & parameters.keys()
        values = {name: cypher_value(f"${name}", parameters[name]) for name in used}
        if prepared.kind in ("write", "schema") and prepared.mode is not Mode.EXPLAIN:
            return self._write(text, values)
        cursor = UserCursor(self._read(prepared, values), self._budget)
        self._streaming.add(cursor)
        return cursor

    def next_batch(self, cursor: UserCursor) -> Batch | None:
        self.settle()
        return cursor.next_batch()

    def settle(self) -> None:
        """Close the abandoned cursors, and raise the error of a failed write again.

        Such a write may be half done, so the statement fails even if the user's code catches it.
        """
        while self.abandoned:
            cursor = self.abandoned.pop()
            self._streaming.discard(cursor)
            cursor.close()
        if self._write_error is not None:
            raise self._write_error

    def _read(self, prepared: Prepared, parameters: Mapping[str, Any]) -> Iterator[Batch]:
        for name in prepared.shape.analysed.functions:
            self._budget.require(Right.READ, name + FUNCTION_SUFFIX)
        with self._budget.nested() as limits:
            transaction = replace(self._context, limits=limits).new_transaction(self._root)
            result = transaction.run(prepared, parameters)
            for _, columns in result.chunks():
                rows = zip(*columns, strict=True)
                yield [dict(zip(result.fields, row, strict=True)) for row in rows]

    def _write(self, text: str, parameters: Mapping[str, Any]) -> UserCursor:
        execution = self._execution
        if execution is None:
            raise GraphError(_READ_ONLY, code=ACCESS_MODE)
        context = execution.context
        prepared = statements.prepare_statement(context, text, writes=True)
        try:
            while self._streaming:
                self._streaming.pop().buffer()
            # Run the write to its end before converting any row to Python values. The relationships
            # that it deletes become readable only after its last row.
            raw_rows = UserCursor(
                ([row] for row in statements.rows_of(execution, prepared, parameters)), self._budget
            )
            raw_rows.buffer()
            source = context.deleted_relationships or self._root
            batches = (python_value(batch, source) for batch in iter(raw_rows.next_batch, None))
            cursor = UserCursor(batches, self._budget)
            cursor.buffer()
        except BaseException as error:
            self._write_error = error
            raise
        return cursor
