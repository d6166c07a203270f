"""Runs many rows of a write together, and keeps the result only if it equals running row by row.

``try_batch`` is the only place that lets rows run together. The batch reads through a view that
records what it reads, and its writes are recorded too (``storage/reading/accesses.py``). At the
first conflict or error, all that it has done is taken back.

For example, ``UNWIND $rows AS row MATCH (n {id: row.id}) SET n.x = row.x`` can write all rows at
once. But if a row reads a property that an earlier row sets, it must see the new value. That is a
*conflict*. The batch's ``AccessLog`` is then marked as *refused*, which ``OutOfOrderError``
reports, and the caller runs the rows one by one.

A read through a variable of the row, such as ``n.x``, is an *own read*. It is recorded with its
entities and rows (``BatchRows``), so that rows with different entities do not conflict.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.apply import sorted_by
from rayft.graph.cypher.operators.base import Execution, concat_chunks, with_row_numbers
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.evaluation import Context, EntityPart
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.reading.accesses import (
    LABEL,
    Access,
    AccessLog,
    Action,
    Entities,
    OutOfOrderError,
)
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.values.vector import Chunk, IntArray, Kind

_Write = Callable[[Execution, Chunk], Iterable[Chunk]]

SPACES = {Kind.NODE: NODE, Kind.RELATIONSHIP: RELATIONSHIP}
# With each consecutive conflict, the number of batches that are not tried grows by this factor.
_BACKOFF = 4
# The limit of that growth: a job whose rows always conflict tries one batch in about this many.
_BACKOFF_MAX = 64  # tuning only; tests vary it from 1 to 4


class BatchHistory:
    """Remembers whether the last batches of a plan's clause had conflicts.

    Threads share it without a lock, since it only decides what is tried.
    """

    __slots__ = ("_backoff", "_untried_rows")

    def __init__(self) -> None:
        self._backoff = 1
        self._untried_rows = 0

    def is_worth_trying(self, rows: int) -> bool:
        """Count a batch of ``rows``, and return whether to try it."""
        self._untried_rows -= rows
        return self._untried_rows < 0

    def note(self, rows: int, has_conflict: bool) -> None:
        """Record the outcome of a batch of ``rows`` rows, and set how many rows to skip next."""
        self._untried_rows = rows * (self._backoff - 1) if has_conflict else 0
        self._backoff = min(self._backoff * _BACKOFF, _BACKOFF_MAX) if has_conflict else 1


def try_batch(
    write: _Write, execution: Execution, rows: Chunk, history: BatchHistory
) -> list[Chunk] | None:
    """Write for all ``rows`` together, and return the output. With None, nothing was done."""
    writer = writer_of(execution)
    if not writer.choose(history.is_worth_trying(rows.length)):
        return None
    go_back = savepoint(execution)
    output = None
    with recorded(execution) as log:
        writer.batch = log
        writer.row_columns = []
        try:
            output = in_batch(write, execution, rows)
        except CorruptionError:
            raise
        except OutOfOrderError:
            log.refuse()
        except GraphError, OverflowError:
            pass  # if the error is real, running row by row raises it again
        finally:
            writer.batch = None
    history.note(rows.length, log.is_refused)
    if output is None or log.is_refused:
        go_back()
        return None
    return output


def in_batch(write: _Write, execution: Execution, rows: Chunk) -> list[Chunk]:
    """Number the rows of a clause that is part of the running batch, and write for all of them."""
    columns = writer_of(execution).row_columns
    (rows,) = in_row_order(execution, [rows])
    columns.append(column := f"@batch{len(columns)}")
    numbered = with_row_numbers(rows, column)
    return [chunk.without(column) for chunk in write(execution, numbered)]


def in_row_order(execution: Execution, chunks: list[Chunk]) -> list[Chunk]:
    """Sort the input of a write in a batched subquery by its outer rows."""
    if writer_of(execution).batch is None or execution.partition is None or not chunks:
        return chunks
    return [sorted_by(concat_chunks(chunks), execution.partition)]


@contextmanager
def recorded(execution: Execution, log: AccessLog | None = None) -> Iterator[AccessLog]:
    """Record what the block reads of the graph, and refuse its calls with outside effects."""
    context = execution.context
    writer = writer_of(execution)
    outer = writer.calls.batch
    log = log or AccessLog(stored_root(writer.root))
    log.is_closed = False
    writer.calls.batch = log
    context.root = RecordedReads(writer.root, log)
    writer.applied += 1  # what operators have cached was read before, and must be read again
    try:
        yield log
    finally:
        context.root = writer.root
        writer.calls.batch = outer
        log.is_closed = True


@contextmanager
def in_turn(execution: Execution) -> Iterator[None]:
    """Let a step of the running batch, if there is one, process its rows one by one.

    Inside the block, the step reads the graph directly, so its reads are not recorded. Therefore it
    must be the batch's only write, and its last access. Otherwise the batch is refused.
    """
    context = execution.context
    writer = writer_of(execution)
    if (log := writer.batch) is None:
        yield
        return
    if log.has_writes:
        raise log.refuse()
    view = context.root
    context.root = writer.root
    writer.batch = None
    try:
        with writer.watching(log):
            yield
    finally:
        context.root = view
        writer.batch = log
    log.append(Access(Action.OTHER, "", None))


def savepoint(execution: Execution) -> Callable[[], None]:
    """Return a function that takes back all that the statement does from now on."""
    steps = [writer_of(execution).savepoint(), execution.budget.savepoint()]
    steps += [] if execution.profile is None else [execution.profile.savepoint()]
    cache = execution.context.cache.copy()

    def go_back() -> None:
        for step in steps:
            step()
        execution.context.cache.clear()
        execution.context.cache.update(cache)

    return go_back


def unrecorded(execution: Execution) -> Execution:
    """The execution for a step that enters its reads into the log by itself."""
    writer = writer_of(execution)
    if writer.batch is None:
        return execution
    return replace(execution, context=replace(execution.context, root=writer.root, own_read=None))


class BatchRows:
    """Tells a log for which of a clause's ``rows`` an entity is accessed.

    ``columns`` number the rows. Without arguments, the log and the columns are those of the batch.
    """

    __slots__ = ("_columns", "_entities", "_log", "_rows", "_unrecorded")

    def __init__(
        self,
        execution: Execution,
        rows: Chunk,
        log: AccessLog | None = None,
        columns: Sequence[str] = (),
    ) -> None:
        writer = writer_of(execution)
        self._rows = rows
        self._log = log or writer.batch
        self._columns = columns or writer.row_columns
        self._entities: dict[str, Entities] = {}
        self._unrecorded = execution.context
        if self._log is not None:
            self._unrecorded = replace(execution.context, root=writer.root, own_read=None)

    def reading(self, execution: Execution) -> Execution:
        """The execution in which the clause evaluates its own expressions."""
        if self._log is None:
            return execution
        return replace(execution, context=replace(execution.context, own_read=self._own_read))

    def entities(self, ids: IntArray, rows: Chunk) -> Entities | None:
        """Pair ``ids`` with ``rows``, which has one row for each. Returns None outside a batch."""
        if self._log is None:
            return None
        known = (each for each in self._entities.values() if each.ids is ids)
        if rows is self._rows and (found := next(known, None)) is not None:
            return found
        numbers = {name: rows.columns[name].data for name in self._columns if name in rows.columns}
        return Entities(ids, numbers)

    def _own_read(self, variable: str, part: str | EntityPart) -> Context | None:
        """Record a key or part as read by every row, whichever rows the expression selects."""
        vector = self._rows.columns[variable]
        rows = self._rows
        if self._log is None or vector.kind not in SPACES:
            return None
        if part is EntityPart.FIXED:
            return self._unrecorded
        if variable not in self._entities:
            if vector.valid is not None:
                rows = rows.take(places := vector.valid.nonzero()[0], len(places))
            entities = self.entities(rows.columns[variable].data, rows)
            assert entities is not None
            self._entities[variable] = entities
        is_of_labels = part is EntityPart.LABELS and vector.kind is Kind.NODE
        space = LABEL if is_of_labels else SPACES[vector.kind]
        name = part if isinstance(part, str) else None
        self._log.add(Access(Action.READ, space, name, self._entities[variable]))
        return self._unrecorded
