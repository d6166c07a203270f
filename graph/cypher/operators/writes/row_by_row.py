"""Runs a write for one row after another, where each row must see what those before it wrote.

Vectorized operators take hundreds of microseconds for a single row. So a generated function runs
the rows, in batches (``codegen/pieces.py``). If it abandons a small batch, the operators run it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import Execution, slices
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.values.vector import Chunk

__all__ = ["RowByRow"]

# Fewer rows do not pay for generating a function. After an abandoned batch, batches begin again at
# this size and double, so that the operators get few rows and little work is wasted.
_ROWS_MIN = 8  # drawn: 1..4
# The maximum batch size. Each batch pays for one write of every column that it changes.
_ROWS_MAX = 1_024  # drawn: 8..16


@dataclass(frozen=True, slots=True)
class RowByRow:
    """Runs a MERGE, SET or writing subquery row by row, and caches the code generated for that."""

    plan: p.Merge | p.Update | p.Apply
    procedures: Procedures
    functions: Functions
    programs: dict[Any, Any] = field(default_factory=dict)

    def run(
        self,
        execution: Execution,
        chunk: Chunk,
        one_row: Callable[[Execution, Chunk], Iterable[Chunk]],
    ) -> Iterator[Chunk]:
        """Run the write for a chunk's rows in order, and yield the output.

        ``one_row`` runs a single row on the operators, where generated code is not used.
        """
        generated = writer_of(execution).run_piece if chunk.length >= _ROWS_MIN else None
        start, size, skipped = 0, _ROWS_MAX, _ROWS_MIN
        while start < chunk.length:
            piece = chunk.slice(start, start + size)
            found = None if generated is None else generated(self, execution, piece)
            if found is not None:
                start, size, skipped = start + size, min(2 * size, _ROWS_MAX), _ROWS_MIN
                if found.length:
                    yield found
                continue
            if size == _ROWS_MIN:  # the operators take twice as many rows after each failure
                for row in slices(chunk.slice(start, start + skipped), 1):
                    execution.budget.check()
                    yield from one_row(execution, row)
                start, skipped = start + skipped, 2 * skipped
            size = _ROWS_MIN

    def run_leading(self, execution: Execution, chunk: Chunk) -> int:
        """Run rows as generated code until it abandons a batch. Return how many have run."""
        generated, done = writer_of(execution).run_piece, 0
        if generated is not None and chunk.length >= _ROWS_MIN:
            for piece in slices(chunk, _ROWS_MAX):
                if generated(self, execution, piece) is None:
                    break
                done += piece.length
        return done
