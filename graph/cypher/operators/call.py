"""CALL of a procedure for each input row."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, pick, slices
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.writes.procedure_writes import ProcedureWrites
from rayft.graph.cypher.operators.writes.statement_writer import consume
from rayft.graph.cypher.operators.writes.update import share_entities
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import Chunk

__all__ = ["ArgumentReads", "ProcedureCallOperator"]


@dataclass(frozen=True, slots=True)
class ArgumentReads:
    """What the arguments of a procedure read of the graph."""

    variables: frozenset[str]  # all variables in the arguments
    inspected: frozenset[str]  # those whose labels or properties may be read
    reaches: bool  # whether a function looks beyond these variables


class ProcedureCallOperator(Operator):
    """Joins each input row with the rows that the procedure returns for it.

    A procedure without output columns passes the input rows on unchanged. A procedure that writes
    is called for all input rows, in order, before any row is passed on.
    """

    __slots__ = ("arguments", "input", "procedure", "reads", "yields")

    def __init__(
        self,
        input: Operator,
        procedure: Procedure,
        arguments: tuple[Compiled, ...],
        yields: tuple[tuple[str, str], ...],
        reads: ArgumentReads,
    ) -> None:
        self.reads = reads
        self.input = input
        self.procedure = procedure
        self.arguments = arguments
        self.yields = yields

    def run(self, execution: Execution) -> Iterator[Chunk]:
        execution.budget.require(self.procedure.right, self.procedure.name)
        context = execution.context
        wanted = frozenset([name for name, _ in self.yields])
        if not self.procedure.writes:
            call = Call(context.root, execution.budget, wanted, execution=execution)
            yield from self._rows(execution, call, self.input.stream(execution))
            return
        changes = ProcedureWrites(execution)
        call = Call(context.root, execution.budget, wanted, execution=execution, changes=changes)
        chunks = self._in_turn(execution, consume(self.input, execution), changes)
        found: list[Chunk] = []
        for chunk in self._rows(execution, call, chunks):
            execution.budget.charge(chunk_bytes(chunk))
            found.append(chunk)
        changes.flush()
        yield from found

    def _in_turn(
        self, execution: Execution, chunks: list[Chunk], changes: ProcedureWrites
    ) -> Iterator[Chunk]:
        """Cut the input, so that arguments see what the procedure has written for earlier rows."""
        reads, is_inner = self.reads, execution.partition is not None
        if not reads.reaches and not is_inner:
            yield from chunks
            return
        for chunk in chunks:
            each_row = reads.reaches or self.procedure.runs_statements
            each_row = each_row or share_entities(chunk, reads.inspected, reads.variables)
            for rows in slices(chunk, 1) if each_row else [chunk]:
                changes.flush()
                yield rows

    def _rows(self, execution: Execution, call: Call, chunks: Iterator[Chunk]) -> Iterator[Chunk]:
        context, procedure = execution.context, self.procedure
        if procedure.rows is not None:
            for chunk in chunks:
                yield from self._together(execution, call, chunk)
            return
        for chunk in chunks:
            columns = [boxed(a.evaluate(chunk, context)) for a in self.arguments]
            for number in range(chunk.length):
                execution.budget.check()
                values = tuple(column[number] for column in columns)
                row = chunk.slice(number, number + 1)
                for found in procedure.chunks(call, values):
                    execution.budget.check()
                    right = {variable: found.columns[name] for name, variable in self.yields}
                    if procedure.columns:
                        yield from cross(row, Chunk(right, found.length), execution.chunk_rows)
                if not procedure.columns:
                    yield row

    def _together(self, execution: Execution, call: Call, chunk: Chunk) -> Iterator[Chunk]:
        """Call the procedure for each row of a chunk, and yield the joined results in batches."""
        give = self.procedure.rows
        assert give is not None, "asked only where there is one"
        columns = [boxed(a.evaluate(chunk, execution.context)) for a in self.arguments]
        places = [self.procedure.columns.index(name) for name, _ in self.yields]
        size = 1 if execution.soon else execution.chunk_rows
        numbers: list[int] = []
        found: list[tuple[Any, ...]] = []
        for number in range(chunk.length):
            execution.budget.check()
            for row in give(call, tuple([column[number] for column in columns])):
                if not self.procedure.columns:
                    continue
                numbers.append(number)
                found.append(row)
                if len(found) >= size:
                    yield self._joined(chunk, numbers, found, places)
                    numbers, found, size = [], [], execution.chunk_rows
            if not self.procedure.columns:
                numbers.append(number)
        if numbers:
            yield self._joined(chunk, numbers, found, places)

    def _joined(
        self, chunk: Chunk, numbers: list[int], found: list[tuple[Any, ...]], places: list[int]
    ) -> Chunk:
        added = {
            variable: tighten([row[place] for row in found])
            for place, (_, variable) in zip(places, self.yields, strict=True)
        }
        return pick(chunk, np.array(numbers, dtype=np.int64), added)
