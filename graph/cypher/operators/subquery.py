"""The operators for CALL { }, which run an inner plan for the outer rows.

The outer rows stream through the inner plan chunk by chunk. If that is uncorrelated, it runs once,
and its result is cached for all outer rows, unless that is too large. ``writes/subquery.py`` has
the operator for an inner plan that writes.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.operators.apply import sorted_by
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    pick,
    slices,
)
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.writes.statement_writer import consume
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.vector import BoolArray, Chunk, Kind, Vector

# The maximum number of cached rows of an uncorrelated subquery. With more, it is run again.
_HELD_ROWS_MAX = 65_536  # tuning only; tests vary it from 0 to 16


@dataclass(frozen=True, slots=True)
class ApplyShape:
    """The compiled settings of ``plan.Apply``.

    ``constant`` says that the inner plan gives the same rows for every outer row.

    ``imports`` are the outer columns that it reads, and ``names`` the columns that it returns.
    ``row`` is the hidden column that numbers the outer rows. A ``unit`` subquery returns nothing,
    so each outer row passes once. With ``optional``, an outer row without results is padded with
    nulls.
    """

    row: str
    imports: tuple[str, ...]
    names: tuple[tuple[str, Kind], ...]
    unit: bool
    optional: bool
    constant: bool

    def nulls(self, count: int) -> dict[str, Vector]:
        return {name: Vector.nulls(kind, count) for name, kind in self.names}


class ApplyOperator(UnaryOperator):
    """A dependent join: joins each input row with the inner plan's results for that row."""

    inner: Operator
    shape: ApplyShape

    def run(self, execution: Execution) -> Iterator[Chunk]:
        cached_rows: list[Chunk] | None = None
        may_cache = self.shape.constant
        for chunk in self.input.stream(execution):
            if may_cache and chunk.length > 1:
                cached_rows = self._cached(execution)
                may_cache = False
            if cached_rows is None:
                yield from applied(self.inner, self.shape, execution, chunk)
            elif self.shape.unit:
                yield chunk
            elif cached_rows:
                for found in cross(chunk, concat_chunks(cached_rows), execution.chunk_rows):
                    execution.budget.check()
                    yield found
            elif self.shape.optional:
                yield chunk.with_columns(self.shape.nulls(chunk.length))

    def _cached(self, execution: Execution) -> list[Chunk] | None:
        """Inside another subquery, keep the rows for its next chunks, until the next write."""
        context = execution.context
        if execution.partition is None or isinstance(context.root, Overlay):
            return self._hold(execution)
        writes = 0 if execution.writer is None else execution.writer.applied
        if self not in context.cache or context.cache[self][0] != writes:
            context.cache[self] = writes, self._hold(execution)
        held: list[Chunk] | None = context.cache[self][1]
        return held

    def _hold(self, execution: Execution) -> list[Chunk] | None:
        """Run an uncorrelated subquery once, and return its rows; None if too many to cache."""
        row = self.shape.row
        argument = Chunk({row: Vector.of(Kind.INT, [0])}, 1)
        alone = replace(execution, argument=argument, partition=row, carried=(row,), within=None)
        held: list[Chunk] = []
        count = charged = 0
        for found in self.inner.stream(alone):
            execution.budget.check()
            columns = {name: found.columns[name] for name, _ in self.shape.names}
            held.append(Chunk(columns, found.length))
            size = chunk_bytes(held[-1])
            execution.budget.charge(size)
            charged += size
            count += found.length
            if count > _HELD_ROWS_MAX:
                execution.budget.release(charged)
                return None
        return [concat_chunks(held)] if held else []


def applied(
    inner: Operator, shape: ApplyShape, execution: Execution, chunk: Chunk
) -> Iterator[Chunk]:
    """Run an inner plan for a chunk, and join each row with its results."""
    execution.budget.check()
    columns = {name: chunk.columns[name] for name in (*shape.imports, *execution.carried)}
    columns[shape.row] = Vector(Kind.INT, np.arange(chunk.length))
    argument = Chunk(columns, chunk.length)
    has_result: BoolArray = np.zeros(chunk.length, dtype=np.bool_)
    for found in inner.stream(execution.inner(argument, shape.row)):
        execution.budget.check()
        if shape.unit:
            continue
        rows = found.columns[shape.row].data
        has_result[rows] = True
        added = {name: found.columns[name] for name, _ in shape.names}
        yield pick(chunk, rows, added)
    if shape.unit:
        yield chunk
    elif shape.optional and not has_result.all():
        missing = np.flatnonzero(~has_result)
        yield pick(chunk, missing, shape.nulls(len(missing)))


class RowOrderOperator(UnaryOperator):
    """Sorts the rows of an inner plan by the outer row that they belong to."""

    def run(self, execution: Execution) -> Iterator[Chunk]:
        row = execution.partition
        if row is None or execution.argument.length <= 1:
            yield from self.input.stream(execution)
        elif chunks := consume(self.input, execution):
            yield from slices(sorted_by(concat_chunks(chunks), row), execution.chunk_rows)
