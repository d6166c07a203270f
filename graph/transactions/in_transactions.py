"""Drives statements that commit as they go, such as ``CALL { } IN TRANSACTIONS``.

``CALL { ... } IN TRANSACTIONS`` is several transactions, so the engine cannot run it by itself. The
caller asks for each step, runs it, and reports the outcome::

    run = BatchedStatement(prepared, parameters, now=now, random=random, limits=limits)
    while (step := run.next(committed_root)) is not None:
        ... run step.prepared as a transaction of its own, commit it, then ...
        run.done(result, name)   or   run.failed(error, name)
    result = run.result()

A server commits each step as its own log entry, and other clients' writes run in between. A
``Transaction`` instead runs all steps inside itself. ``cypher/rules/transaction_pieces.py`` cuts
the statement into pieces.

A *periodic call*, such as ``apoc.periodic.iterate``, is a piece of its own. For each of its input
rows an inner ``BatchedStatement`` runs, whose steps are passed to the caller
(``library/apoc/periodic.py``).

For example, ``UNWIND $rows AS r CALL (r) { CREATE (:N) } IN TRANSACTIONS RETURN count(*)`` has
three *pieces*. The first (UNWIND) is the *source* of the rows. The second is the *body*, which runs
once for each *batch* of those rows. The last (RETURN) runs once, on the output of all batches. A
*step* is one transaction that the caller runs. An *intermediate* step (``held``) keeps its output
rows as vectors, for the next piece. A ``Shape`` is a statement with its cached plans, and a
``Chunk`` is some rows in columns.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import Struct
from msgspec.structs import asdict

from rayft._lazy_modules import LazyModule
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.binder.clauses import BoundQuery, bind
from rayft.graph.cypher.compiler import compile_plan
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.operators.base import ONE_ROW, Execution, concat_chunks
from rayft.graph.cypher.planner.probes import (
    Measure,
)
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.reports.remark_notifications import is_empty, notifications_of
from rayft.graph.cypher.runtime.budget import (
    TERMINATED,
    TIMED_OUT,
    Budget,
    QueryLimits,
    chunk_bytes,
)
from rayft.graph.cypher.runtime.evaluation import Context, Scope, missing_parameter
from rayft.graph.cypher.statements.measurements import RunValues
from rayft.graph.cypher.statements.prepared import Executable, Prepared, Shape
from rayft.graph.cypher.syntax import Expression, InTransactions, Mode, Query
from rayft.graph.errors import CypherArgumentError, ErrorText, GraphError
from rayft.graph.library.apoc.periodic import call_columns, statistics_of_batches, with_call_pieces
from rayft.graph.notifications import Notification
from rayft.graph.result import Result
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import Counters
from rayft.graph.supervision import supervised
from rayft.graph.values.references import boxed
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.vector import Chunk, Kind, Vector

if TYPE_CHECKING:
    from random import Random

    from rayft.graph.cypher.rules import transaction_pieces
else:
    transaction_pieces = LazyModule("rayft.graph.cypher.rules.transaction_pieces")


# The default batch size in rows, as in Neo4j.
_ROWS_DEFAULT = 1_000


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class PieceExecutable(Executable):
    """The plan of a statement fragment. A failed batch sets the fields in ``nulls`` to null."""

    nulls: tuple[tuple[str, Kind], ...] = ()


class PieceShape(Shape):
    """One piece of a batched statement, which is planned like a statement of its own."""

    __slots__ = ("_number", "_query", "piece")

    def __init__(
        self, whole: Shape, query: BoundQuery, number: int, piece: transaction_pieces.StatementPiece
    ) -> None:
        super().__init__(whole.analysed, whole.procedures, whole.functions)
        self.piece = piece
        self._query = query
        self._number = number

    def _plan(
        self, root: GraphReads, measure: Measure, observed: Mapping[Expression, float]
    ) -> Executable:
        statistics = statistics_of(root, measure)
        plans = transaction_pieces.plan_pieces(self._query, statistics, self.procedures)
        planned = plans[self._number]
        plan = planned.plan
        operator = compile_plan(plan, self.procedures, self.functions, planned.columns)
        return PieceExecutable(plan, operator, planned.fields, nulls=planned.nulls)


def pieces_of(shape: Shape) -> tuple[PieceShape, ...]:
    """Split a statement into pieces at each CALL { ... } IN TRANSACTIONS."""
    assert isinstance(shape.statement, Query)
    (part,) = with_call_pieces(shape.statement).parts
    query = bind(part, shape.procedures, shape.is_optimized)
    pieces = transaction_pieces.cut(query)
    return tuple(PieceShape(shape, query, *each) for each in enumerate(pieces))


class BatchStep(Struct, frozen=True):
    """The next transaction of a batched statement. A ``final`` one gives its result.

    If the final step is read-only, the caller need not commit it.
    """

    prepared: Prepared
    final: bool


class _RowBatcher:
    """Regroups a stream of chunks into batches of a requested number of rows."""

    def __init__(self, chunks: Iterator[Chunk], names: tuple[str, ...]) -> None:
        self._chunks = chunks
        self._names = names
        self._leftover: Chunk | None = None

    def take(self, count: int) -> Chunk | None:
        """The next ``count`` rows, or as many as there are; ``None`` at the end."""
        taken: list[Chunk] = []
        while count:
            chunk = self._leftover or next(self._chunks, None)
            if chunk is None:
                break
            part = chunk if chunk.length <= count else chunk.slice(0, count)
            self._leftover = None if part is chunk else chunk.slice(count, chunk.length)
            taken.append(Chunk({n: part.columns[n] for n in self._names}, part.length))
            count -= part.length
        return concat_chunks(taken) if taken else None


class BatchedStatement:
    """One run of a statement that commits in batches. Used by one thread at a time.

    ``batches`` counts the committed batches, and ``steps`` the attempted transactions.
    """

    def __init__(
        self,
        prepared: Prepared,
        parameters: Mapping[str, Any],
        *,
        now: Moment,
        random: Random,
        limits: QueryLimits,
    ) -> None:
        """Start a run. The literals that were extracted from the text join ``parameters``."""
        self.batches = self.steps = 0
        self._parameters: Mapping[str, Any] = {**parameters, **prepared.literals}
        self._missing_parameters = prepared.shape.analysed.parameters - self._parameters.keys()
        self._inner_statement = partial(BatchedStatement, now=now, random=random, limits=limits)
        # Runs the current ``apoc.periodic`` call, if one is in progress.
        self._inner: BatchedStatement | None = None
        self._budget = Budget(limits)
        self._context = Context(
            Root.empty(), self._parameters, now, random, self._budget.check, self._budget
        )
        self._context.real_time = limits.real_time
        # The column, if any, whose value 0 in a batch's output ends the run.
        self._until_zero: str | None = None
        virtual_ids = self._context.virtual_ids()
        self._prepared = replace(prepared, mode=Mode.RUN, literals={}, virtual_ids=virtual_ids)
        self._pieces: tuple[PieceShape, ...] = prepared.shape.pieces  # type: ignore[assignment]
        self._chunk_rows = limits.chunk_rows
        self._restrictions = limits.restrictions
        self._counters = Counters()
        self._result: Result | None = None
        self._piece_index = 0  # the piece that is being run
        self._output_rows: list[Chunk] = []  # the output rows of the batched subquery so far
        self._source: _RowBatcher | None = None
        self._body: PieceExecutable | None = None
        self._input_rows = ONE_ROW  # the input rows of the current batch or the next piece
        self._stopped = False  # a batch has failed under ON ERROR BREAK
        # The rows per batch. It is 0 until the first batch of a piece evaluates it.
        self._size = 0
        self._concurrency = 1

    @property
    def parameters(self) -> Mapping[str, Any]:
        """The parameters of the step that ``next`` has returned last."""
        return self._parameters if self._inner is None else self._inner.parameters

    @property
    def is_concurrent(self) -> bool:
        """Whether ``next_concurrent`` may find a batch to follow the last step."""
        is_batched = (
            self._inner is None and self._pieces[self._piece_index].piece.batches is not None
        )
        return is_batched and self._concurrency > 1

    # ----------------------------------------------------------------- what to run

    def next(self, root: Callable[[], Root]) -> BatchStep | None:
        """The next step, or ``None`` at the end.

        Args:
            root: returns an immutable snapshot of the graph as committed so far.

        Raises:
            GraphError: reading the rows of the next batch has failed, or a parameter is missing.
        """
        if self._missing_parameters:
            raise missing_parameter(*self._missing_parameters)
        root = partial(self._visible_graph, root)
        # Ask the current piece for a step. A piece that has none left gives way to the next one.
        while True:
            shape = self._pieces[self._piece_index]
            call = call_columns(shape.piece.clauses)
            if call is not None:
                step = self._next_step_of_call(*call, root)
            elif shape.piece.batches is not None:
                step = self._next_batch(shape, shape.piece.batches)
            elif self._piece_index == len(self._pieces) - 1:
                return self._final_step(shape, root)
            else:
                step = self._begin(shape, root())
            if step is not None:
                return step
            self._piece_index += 1

    def next_concurrent(self, uncommitted: int) -> BatchStep | None:
        """A further batch of ``IN n CONCURRENT TRANSACTIONS``, or ``None`` if none may begin now.

        The ``uncommitted`` steps before it must have run without an error. The caller reports all
        outcomes in order before it calls ``next`` again. Raises as ``next`` does.
        """
        assert self._source is not None
        if not self.is_concurrent or uncommitted >= self._concurrency:
            return None
        if (chunk := self._source.take(self._size)) is None:
            return None
        self._input_rows = chunk
        return self._intermediate_step(self._pieces[self._piece_index])

    def _visible_graph(self, root: Callable[[], Root]) -> Root:
        """Return the committed graph as this statement's user may see it."""
        return restricted(root(), self._restrictions, writes=False)

    def _planned(self, shape: Shape, root: Root) -> Executable:
        return supervised(self._budget.check, partial(shape.executable, root))

    def _stream_rows(self, shape: Shape, root: Root) -> _RowBatcher:
        """Stream the rows of a read-only statement fragment, all from the snapshot ``root``."""
        values = RunValues(self._parameters, self._context.now)
        executable = supervised(self._budget.check, partial(shape.fitting, root, values))
        context = replace(self._context.without_cache(), root=root)
        execution = Execution(context, self._budget, self._input_rows, self._chunk_rows)
        return _RowBatcher(executable.operator.stream(execution), executable.fields)

    def _begin(self, shape: PieceShape, root: Root) -> BatchStep | None:
        """Start the piece that produces the input rows of a batched subquery or periodic call.

        If the piece writes, it needs its own transaction, and is returned as a step.
        """
        body = self._planned(self._pieces[self._piece_index + 1], root)
        assert isinstance(body, PieceExecutable)
        self._body = body
        self._stopped = False
        self._size = 0
        if writes(self._planned(shape, root).plan):
            return self._intermediate_step(shape)
        self._source = self._stream_rows(shape, root)
        return None

    def _intermediate_step(self, shape: PieceShape) -> BatchStep:
        """Return a step that runs a piece on ``_input_rows``, and keeps its output as vectors."""
        step = replace(self._prepared, shape=shape, fields=(), argument=self._input_rows, held=True)
        return BatchStep(step, False)

    def _next_step_of_call(
        self, arguments: str, outcome: str, root: Callable[[], Root]
    ) -> BatchStep | None:
        """Return the next step of an ``apoc.periodic`` call, which runs once per input row.

        ``arguments`` names the input column with the call's arguments, and ``outcome`` the output
        column for its result. Returns None once all input rows are done.
        """
        assert self._source is not None and self._body is not None
        while True:
            if self._inner is None:
                row = self._source.take(1)
                if row is None:
                    self._pass_rows_to_next_piece()
                    return None
                self._input_rows = row
                self._inner = self._start_periodic_call(boxed(row.columns[arguments])[0])
            inner = self._inner
            step = inner.next(root)
            assert step is not None, "an unfolded call ends with RETURN"
            if not step.final:
                return step
            # The inner statement's final RETURN only sums up its batches, so it is evaluated here.
            summary = inner._stream_rows(step.prepared.shape, root()).take(1)
            assert summary is not None, "an aggregation without keys gives a row"
            value = [
                boxed(summary.columns["found"])[0],
                statistics_of_batches(asdict(inner._counters)),
            ]
            columns = {**self._input_rows.columns, outcome: Vector.objects([value])}
            self._add_output(Chunk({name: columns[name] for name in self._body.fields}, 1))
            self._inner = None

    def _start_periodic_call(self, call: list[Any]) -> BatchedStatement:
        """Start the batched statement that one periodic call with the arguments ``call`` means."""
        assert self._prepared.shape.unfold is not None
        shape, unfolded = self._prepared.shape.unfold(call, self._context)
        parameters = {**self._parameters, **unfolded.parameters}
        inner = self._inner_statement(replace(self._prepared, shape=shape), parameters)
        inner._until_zero = unfolded.until_zero
        # Skip the up-front check for missing parameters. A batch that lacks one fails by itself,
        # and the call reports that failure.
        inner._missing_parameters = frozenset()
        return inner

    def _next_batch(self, shape: PieceShape, batches: InTransactions) -> BatchStep | None:
        """Return the step for the next batch of a body, or None when its input is used up."""
        assert self._source is not None
        if not self._size:
            self._size = self._positive_integer(batches.rows, _ROWS_DEFAULT)
            self._concurrency = self._positive_integer(batches.concurrency, 1)
        while (chunk := self._source.take(self._size)) is not None:
            self._input_rows = chunk
            if not self._stopped:
                return self._intermediate_step(shape)
            # After ON ERROR BREAK, the remaining batches do not run, but their rows are passed on.
            self._add_rows_of_failed_batch(batches, _status_map(False, False, None, None))
        self._pass_rows_to_next_piece()
        return None

    def _pass_rows_to_next_piece(self) -> None:
        """Make the output rows of the batched subquery the input of the next piece."""
        self._input_rows = concat_chunks(self._output_rows) if self._output_rows else Chunk({}, 0)
        self._output_rows = []

    def _final_step(self, shape: PieceShape, root: Callable[[], Root]) -> BatchStep | None:
        """Return the step of the last piece; None if it has no clauses or has run already."""
        if not shape.piece.clauses or self._result is not None:
            return None
        kind = "write" if writes(self._planned(shape, root()).plan) else "read"
        return BatchStep(
            replace(self._prepared, shape=shape, kind=kind, argument=self._input_rows), True
        )

    def _positive_integer(self, expression: Expression | None, default: int) -> int:
        """Evaluate a batch size or a concurrency, which must be a positive integer."""
        if expression is None:
            return default
        value = compile_expression(expression, Scope({})).value(self._context)
        if type(value) is not int or value <= 0:
            raise CypherArgumentError(
                f"IN TRANSACTIONS needs a positive integer, but got {value!r}."
            )
        return value

    # ----------------------------------------------------------------- outcomes of steps

    def done(self, result: Result, name: str) -> None:
        """Record that the current step was committed, as the transaction ``name``."""
        if result.counters is not None:
            self._counters.add(result.counters)
        self._context.notify(result.met)
        self.steps += 1
        if self._piece_index == len(self._pieces) - 1:
            self._result = result
            return
        self.batches += 1
        if self._inner is not None:
            self._inner.done(result, name)
            return
        # The result of an intermediate step holds vectors, not lists of Python values.
        held: Iterator[tuple[int, Any]] = result.chunks()
        chunks = [
            Chunk(dict(zip(result.fields, vectors, strict=True)), length)
            for length, vectors in held
        ]
        batches = self._pieces[self._piece_index].piece.batches
        if batches is None:  # the step ran the writing clauses before an apoc.periodic call
            self._source = _RowBatcher(iter(chunks), result.fields)
            self._piece_index += 1
            return
        for chunk in chunks:
            # A batch that returns 0 is the last one, so empty the source.
            if self._until_zero is not None and not chunk.columns[self._until_zero].to_list()[0]:
                self._source = _RowBatcher(iter(()), ())
            self._add_batch_output(chunk, batches, _status_map(True, True, name, None))

    def failed(self, error: GraphError, name: str) -> None:
        """Record that the current step has failed and changed nothing.

        Raises:
            GraphError: ``error``, because the statement ends with it; see ``ended``.
        """
        self.steps += 1
        if self._inner is not None:
            self._inner.failed(error, name)
            return
        batches = self._pieces[self._piece_index].piece.batches
        if batches is None or batches.on_error == "fail" or error.code in (TERMINATED, TIMED_OUT):
            raise error
        self._stopped = batches.on_error == "break"
        self._add_rows_of_failed_batch(batches, _status_map(True, False, name, error.message))

    def ended(self, error: GraphError) -> GraphError:
        """Extend the error that aborts a batched statement to say what stays committed.

        The message gives the number of committed transactions, in Neo4j's wording.
        """
        message = error.message
        if self.batches and (parts := error.parts) is not None:
            cause = parts.cause.rstrip(",.")
            message = str(ErrorText(f"{cause}.", parts.remedy, "Earlier batches stay committed."))
        return GraphError(
            f"{message} (Transactions committed: {self.batches})",
            code=error.code,
            diagnostics=error.diagnostics,
        )

    def result(self) -> Result:
        """The statement's result, after the last step."""
        if self._result is None:
            result = Result((), iter(()), "w", self._counters)
        else:
            result = Result(self._result.fields, self._result.chunks(), "rw", self._counters)
        result.met = self._context.notifications
        return result

    def notifications(self, root: Root) -> tuple[Notification, ...]:
        """The statement's notifications, based on the current state of the graph."""
        visible = self._visible_graph(lambda: root)
        has_remarks = self._prepared.shape.remarks
        return notifications_of(self._prepared, visible, is_empty(visible)) if has_remarks else ()

    # ----------------------------------------------------------------- rows for the next piece

    def _add_rows_of_failed_batch(self, batches: InTransactions, status: dict[str, Any]) -> None:
        """Pass on the input rows of a failed batch, with nulls in the body's output columns."""
        assert self._body is not None
        columns = dict(self._input_rows.columns)
        for name, kind in self._body.nulls:
            columns[name] = Vector.nulls(kind, self._input_rows.length)
        wanted = {name: columns[name] for name in self._body.fields}
        self._add_batch_output(Chunk(wanted, self._input_rows.length), batches, status)

    def _add_batch_output(
        self, chunk: Chunk, batches: InTransactions, status: dict[str, Any]
    ) -> None:
        """Pass on a batch's output rows, with a status column if REPORT STATUS asks for one."""
        if not self._pieces[self._piece_index + 1].piece.clauses and self._piece_index + 2 == len(
            self._pieces
        ):
            return  # no later clause uses the rows
        if batches.status is not None:
            column = Vector.objects([status] * chunk.length)
            chunk = Chunk({**chunk.columns, batches.status: column}, chunk.length)
        self._add_output(chunk)

    def _add_output(self, chunk: Chunk) -> None:
        """Keep rows for the next piece. Rows without columns are only counted."""
        if chunk.columns:
            self._budget.charge(chunk_bytes(chunk))
        elif self._output_rows:
            chunk = Chunk({}, self._output_rows.pop().length + chunk.length)
        self._output_rows.append(chunk)


def _status_map(
    started: bool, committed: bool, name: str | None, message: str | None
) -> dict[str, Any]:
    """Build the map that REPORT STATUS returns."""
    return {
        "started": started,
        "committed": committed,
        "transactionId": name,
        "errorMessage": message,
    }
