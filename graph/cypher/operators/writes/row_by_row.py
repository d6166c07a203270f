"""Runs a write for one row after another, where each row must see what those before it wrote.

Vectorized operators take hundreds of microseconds for a single row. So a generated function runs
the rows, in batches (``codegen/pieces.py``). If it abandons a batch, the operators run that batch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.values.vector import Chunk

__all__ = ["RowByRow"]

# Fewer rows do not pay for generating a function. This is also the size of the first batch. Later
# batches double in size, so that an abandoned batch wastes little work.
_ROWS_MIN = 8
# The maximum batch size. It is small because some reads of an overlay scan all of its changes.
_ROWS_MAX = 128
# After this many consecutive abandoned batches, the operators run the rest of the chunk.
_FAILURES_MAX = 2


@dataclass(frozen=True, slots=True)
class RowByRow:
    """Runs a MERGE or a writing subquery row by row, and caches the code generated for that."""

    plan: p.Merge | p.Apply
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
        start, size, failures = 0, _ROWS_MIN, 0
        while start < chunk.length:
            piece, found = chunk.slice(start, start + size), None
            start += size
            if generated is not None and failures < _FAILURES_MAX:
                found = generated(self, execution, piece)
            if found is not None:
                size, failures = min(2 * size, _ROWS_MAX), 0
                if found.length:
                    yield found
                continue
            size, failures = _ROWS_MIN, failures + 1
            for row in range(piece.length):
                execution.budget.check()
                yield from one_row(execution, piece.slice(row, row + 1))
