"""Implements the operator for CALL of a procedure.

It evaluates the arguments, calls the procedure (``runtime/procedure.py``) for each input row, and
joins that row with the rows that the procedure yields.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import Execution, UnaryOperator, pick, with_row_numbers
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.writes.batches import BatchRows, in_row_order, in_turn, recorded
from rayft.graph.cypher.operators.writes.procedure_writes import ProcedureWrites
from rayft.graph.cypher.operators.writes.statement_writer import consume, writer_of
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.errors import GraphError
from rayft.graph.storage.overlay import NeedsRootError
from rayft.graph.storage.reading.accesses import OutOfOrderError
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.storage.reading.watches import WATCHED_ROW
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import Chunk

_Arguments = Iterable[tuple[Any, ...]]  # those of each row of a chunk


class ProcedureCallOperator(UnaryOperator):
    """Joins each input row with the rows that the procedure returns for it.

    A procedure without output columns passes the input rows on unchanged. A procedure that writes
    is called for all input rows, in order, before any row is passed on.

    ``yields`` has pairs of a procedure's output and the variable that receives it.
    """

    procedure: Procedure
    arguments: tuple[Compiled, ...]
    yields: tuple[tuple[str, str], ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        execution.budget.require(self.procedure.right, self.procedure.name)
        context = execution.context
        wanted = frozenset([name for name, _ in self.yields])
        if self.procedure.writes:
            chunks = in_row_order(execution, consume(self.input, execution))
            with in_turn(execution):
                found = self._written(execution, chunks, wanted)
            if execution.partition is None:
                writer_of(execution).check_unique()
            yield from found
            return
        context.before_outside_effect()
        call = Call(context.root, execution.budget, wanted, execution=execution)
        for chunk in self.input.stream(execution):
            yield from self._rows(execution, call, chunk, self._evaluated(execution, chunk))

    def _written(
        self, execution: Execution, chunks: Iterable[Chunk], wanted: frozenset[str]
    ) -> list[Chunk]:
        """Call a writing procedure for all rows, apply its changes, and return the output."""
        root = execution.context.root
        changes = ProcedureWrites(execution)
        found = []
        call = Call(root, execution.budget, wanted, execution=execution, changes=changes)
        merged_before = len(changes.survivors)
        try:
            for chunk in chunks:
                arguments = self._current(execution, call, chunk)
                for rows in self._rows(execution, call, chunk, arguments):
                    execution.budget.charge(chunk_bytes(rows))
                    found.append(rows)
            changes.finish()
        except GraphError:
            changes.flush()  # the error of an earlier row comes first
            raise
        if len(changes.survivors) == merged_before:
            return found
        # A later row may have merged away the node that an earlier one has yielded.
        kinds = dict(self.procedure.outputs)
        nodes = [variable for name, variable in self.yields if kinds[name] == "node"]
        return [changes.survivors.in_columns(rows, nodes) for rows in found]

    def _evaluated(self, execution: Execution, chunk: Chunk) -> _Arguments:
        columns = [boxed(each.evaluate(chunk, execution.context)) for each in self.arguments]
        return zip(*columns, strict=True) if columns else [()] * chunk.length

    def _current(self, execution: Execution, call: Call, chunk: Chunk) -> _Arguments:
        """Yield each row's arguments as they are after the calls for the rows before it.

        They are evaluated together, and used until a write conflicts with what they have read.

        The reads of that evaluation are recorded in ``log``. While ``writer.watching`` is active, a
        write that conflicts with them marks the log as refused. The remaining rows are then
        evaluated one by one.
        """
        writer = writer_of(execution)
        rows_done = 0
        if writer.is_optimized and chunk.length > 1:
            call.changes.flush()
            precomputed: _Arguments = ()
            numbered = with_row_numbers(chunk, WATCHED_ROW)
            with recorded(execution) as log, suppress(GraphError, OutOfOrderError):
                recording = BatchRows(execution, numbered, log, [WATCHED_ROW]).reading(execution)
                precomputed = self._evaluated(recording, chunk)
            with writer.watching(log) as watch:
                for arguments in precomputed:
                    if log.is_refused:
                        break
                    watch.row = rows_done
                    call.changes.begin_row()
                    yield arguments
                    rows_done += 1
        for row in range(rows_done, chunk.length):
            call.changes.begin_row()
            yield from self._of_one_row(execution, call.changes, chunk.slice(row, row + 1))

    def _of_one_row(self, execution: Execution, changes: ProcedureWrites, row: Chunk) -> _Arguments:
        """Evaluate a row's arguments. Pending writes are applied first only if they are read."""
        writer = writer_of(execution)
        log = changes.log
        if writer.is_optimized and log.has_writes:
            # First try without the pending writes. The log is refused if a read would see them.
            context = replace(execution.context, root=RecordedReads(writer.root, log))
            with (
                suppress(GraphError, OutOfOrderError, NeedsRootError),
                writer.calls.kept_if_raised(context),
            ):
                found = self._evaluated(replace(execution, context=context), row)
                if log.is_refused:
                    raise OutOfOrderError
                return found
        changes.flush()
        return self._evaluated(execution, row)

    def _rows(
        self, execution: Execution, call: Call, chunk: Chunk, arguments: _Arguments
    ) -> Iterator[Chunk]:
        """Call the procedure with each row's ``arguments``, and join the row with its results."""
        procedure = self.procedure
        if procedure.rows is not None:
            yield from self._together(execution, call, chunk, arguments)
            return
        for number, values in enumerate(arguments):
            execution.budget.check()
            row = chunk.slice(number, number + 1)
            for found in procedure.chunks(call, values):
                execution.budget.check()
                right = {variable: found.columns[name] for name, variable in self.yields}
                if procedure.columns:
                    yield from cross(row, Chunk(right, found.length), execution.chunk_rows)
            if not procedure.columns:
                yield row

    def _together(
        self, execution: Execution, call: Call, chunk: Chunk, arguments: _Arguments
    ) -> Iterator[Chunk]:
        """Call the procedure for each row of a chunk, and yield the joined results in batches."""
        procedure_rows = self.procedure.rows
        assert procedure_rows is not None, "asked only where there is one"
        output_positions = [self.procedure.columns.index(name) for name, _ in self.yields]
        size = 1 if execution.soon else execution.chunk_rows
        numbers: list[int] = []
        found: list[tuple[Any, ...]] = []
        for number, values in enumerate(arguments):
            execution.budget.check()
            for row in procedure_rows(call, values):
                if not self.procedure.columns:
                    continue
                numbers.append(number)
                found.append(row)
                if len(found) >= size:
                    yield self._joined(chunk, numbers, found, output_positions)
                    numbers = []
                    found = []
                    size = execution.chunk_rows
            if not self.procedure.columns:
                numbers.append(number)
        if numbers:
            yield self._joined(chunk, numbers, found, output_positions)

    def _joined(
        self, chunk: Chunk, numbers: list[int], found: list[tuple[Any, ...]], places: list[int]
    ) -> Chunk:
        """Join the input rows ``numbers`` with the values at ``places`` in ``found``."""
        added = {
            variable: tighten([row[place] for row in found])
            for place, (_, variable) in zip(places, self.yields, strict=True)
        }
        return pick(chunk, np.array(numbers, dtype=np.int64), added)
