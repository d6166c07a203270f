"""Implements ``CALL { }`` and FOREACH when their inner plan writes.

Each row must see what the subquery wrote for earlier rows. ``clause.py`` says when rows may still
run together. ``operators/subquery.py`` has the operator for subqueries that only read.
"""

from collections.abc import Iterable, Iterator

from rayft.graph.cypher.operators.apply import sorted_by
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    concat_chunks,
    with_row_numbers,
)
from rayft.graph.cypher.operators.subquery import ApplyShape, applied
from rayft.graph.cypher.operators.writes.clause import WriteOperator
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.values.vector import Chunk


class WritingApplyOperator(WriteOperator, kw_only=True):
    """Runs an inner plan that writes. ``is_clause`` says that this plan is one clause.

    ``survivors`` names the returned columns that come from a procedure which merges several nodes
    into one. A node in these columns is replaced by the node that it was finally merged into.
    """

    inner: Operator
    shape: ApplyShape
    is_clause: bool
    survivors: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        self.gives_rows = not self.shape.unit
        if self.is_clause and isinstance(self.inner, WriteOperator):
            self.ends_clause = self.inner.ends_clause

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunks = super().run(execution)
        if not self.survivors:
            return chunks
        # All rows are written before the first is output. A later row may have merged a node of an
        # earlier row into another node.
        return (writer_of(execution).survivors.in_columns(rows, self.survivors) for rows in chunks)

    def rows_max(self, execution: Execution) -> int | None:
        """A subquery holds the rows of all its clauses, so it takes one chunk at a time."""
        return None if self.is_clause else execution.chunk_rows

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        row = self.shape.row
        writer = writer_of(execution)
        if writer.batch is not None:
            writer.row_columns.append(row)
        if self.shape.unit:
            return [*applied(self.inner, self.shape, execution, rows)]
        found = []
        numbered = with_row_numbers(rows, row)
        for chunk in applied(self.inner, self.shape, execution, numbered):
            execution.budget.charge(chunk_bytes(chunk))
            found.append(chunk)
        return [sorted_by(concat_chunks(found), row).without(row)] if found else []
