"""Defines the base of all write operators: their row-by-row meaning, and the faster ways to run.

A clause ends for all rows before the next clause begins. Within a clause or a subquery, each row
sees what earlier rows wrote, except in what is computed first (``DESIGN.md``).
``WriteOperator.row_by_row`` is that definition, and is all that runs with ``CYPHER optimizer=off``.
Otherwise the rows are first tried as a batch (``batches.py``), and then as generated code
(``generated_rows.py``). ``DESIGN.md`` says why that gives the same outcome.

A *batch* evaluates and writes many rows as vectors, and is undone if one row turns out to depend on
another. *Generated code* is a Python function that is compiled from the plan, and runs the rows one
by one much faster than the operators. A subclass implements only ``write_rows``.
"""

from collections.abc import Iterable, Iterator
from contextlib import nullcontext

from msgspec import field

from rayft.graph.cypher.operators.base import Execution, UnaryOperator, regrouped, slices
from rayft.graph.cypher.operators.writes.batches import BatchHistory, in_batch, try_batch
from rayft.graph.cypher.operators.writes.generated_rows import GeneratedRows
from rayft.graph.cypher.operators.writes.statement_writer import consume, writer_of
from rayft.graph.values.vector import Chunk


class WriteOperator(UnaryOperator):
    """Base of the operators for CREATE, MERGE, SET, REMOVE, DELETE and subqueries that write."""

    generated: GeneratedRows
    history: BatchHistory = field(default_factory=BatchHistory)
    # False if more items of the same clause follow, so that unique keys are not checked yet.
    ends_clause: bool = True
    # Whether ``write_rows`` gives the output. Otherwise the input rows are passed on.
    gives_rows: bool = True

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        """Write for one row, or for a batch. A batch may take its steps in any order.

        It must read through ``execution.context.root``, or enter its reads into the batch's log.
        """
        raise NotImplementedError

    def rows_max(self, execution: Execution) -> int | None:
        """The largest batch that is worth trying; None for all rows."""
        return None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        """Read the whole input, write for all its rows, and only then yield the output."""
        writer = writer_of(execution)
        chunks = consume(self.input, execution)
        size = self.rows_max(execution) if writer.batch is None else None
        output: list[Chunk] = []
        # ``execution.partition`` names the column that numbers the outer rows when this operator
        # runs inside an inner plan, such as a subquery. It is None for an outermost clause. Only
        # such a clause lets its subqueries cache their results, and checks unique keys at its end.
        with writer.keeping_results() if execution.partition is None else nullcontext():
            for rows in regrouped(chunks, size):
                output += self.write(execution, rows)
        if execution.partition is None and self.ends_clause:
            writer.check_unique()
        yield from regrouped(output if self.gives_rows else chunks, execution.chunk_rows)

    def write(self, execution: Execution, rows: Chunk) -> list[Chunk]:
        """Write for ``rows``, with the outcome of ``row_by_row``."""
        writer = writer_of(execution)
        # An enclosing clause is already running a batch, and these rows become part of it.
        if writer.batch is not None:
            return in_batch(self.write_rows, execution, rows)
        if rows.length == 1 or not writer.is_optimized:
            return self._output(execution, self.row_by_row(execution, rows))
        if (batch_output := try_batch(self.write_rows, execution, rows, self.history)) is not None:
            return batch_output
        # The batch has failed or was not tried. Smaller batches may still be free of conflicts.
        if rows.length > execution.chunk_rows:
            parts = slices(rows, execution.chunk_rows)
            return [chunk for part in parts for chunk in self.write(execution, part)]
        return self._output(execution, self.generated.run(execution, rows, self.row_by_row))

    def row_by_row(self, execution: Execution, rows: Chunk) -> Iterator[Chunk]:
        """Write for one row after another."""
        for row in slices(rows, 1):
            execution.budget.check()
            yield from self.write_rows(execution, row)

    def _output(self, execution: Execution, chunks: Iterator[Chunk]) -> list[Chunk]:
        """Run ``chunks`` to its end, and return its rows if this operator ``gives_rows``."""
        # Iterating over ``chunks`` is what performs the writes. So even if no row is wanted, the
        # filter must drain the generator; an early return would skip the writes.
        wanted = (chunk for chunk in chunks if self.gives_rows)
        return [*regrouped(wanted, execution.chunk_rows)]
