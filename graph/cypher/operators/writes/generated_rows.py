"""Runs a write for one row after another in generated code.

The operators take a hundred microseconds for a single row. So a generated function runs the rows,
in pieces (``codegen/pieces.py``). If it abandons a small piece, the operators run that.

A *piece* is a batch of consecutive rows for one call of that function. The function *abandons* a
piece that it cannot finish, and then returns None. After an abandoned piece, the same rows are
tried in a piece of ``_ROWS_MIN`` rows.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from msgspec import Struct, field

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.values.vector import Chunk

# Fewer rows do not pay for generating a function. After an abandoned piece, pieces begin again at
# this size and double, so that the operators get few rows and little work is wasted.
_ROWS_MIN = 8  # tuning only; tests vary it from 1 to 4
# The maximum size of a piece. Each one pays for one write of every column that it changes.
_ROWS_MAX = 1_024  # tuning only; tests vary it from 8 to 16


class GeneratedRows(Struct, frozen=True):
    """Runs the step ``plan`` row by row, and caches the code that is generated for that."""

    plan: p.Step
    procedures: Procedures
    functions: Functions
    programs: dict[Any, Any] = field(default_factory=dict)

    def run(
        self,
        execution: Execution,
        chunk: Chunk,
        row_by_row: Callable[[Execution, Chunk], Iterable[Chunk]],
    ) -> Iterator[Chunk]:
        """Run the write for a chunk's rows in order, and yield the output.

        ``row_by_row`` runs rows on the operators, where generated code is not used.
        """
        run_piece = writer_of(execution).run_piece if chunk.length >= _ROWS_MIN else None
        start = 0
        size = _ROWS_MAX
        operator_rows = _ROWS_MIN
        while start < chunk.length:
            piece = chunk.slice(start, start + size)
            output = None if run_piece is None else run_piece(self, execution, piece)
            if output is not None:
                start = start + size
                size = min(2 * size, _ROWS_MAX)
                operator_rows = _ROWS_MIN
                if output.length:
                    yield output
                continue
            if size == _ROWS_MIN:  # the operators take twice as many rows after each failure
                yield from row_by_row(execution, chunk.slice(start, start + operator_rows))
                start = start + operator_rows
                operator_rows = 2 * operator_rows
            size = _ROWS_MIN
