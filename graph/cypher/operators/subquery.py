"""The operators for CALL { } and FOREACH, which run an inner plan for the outer rows.

If the inner plan only reads, the outer rows stream through it chunk by chunk. If it is also
uncorrelated, it runs once, and its result is cached for all outer rows, unless that is too large.

If the inner plan writes, all input is read first, because earlier clauses must not see its writes.
Its output is buffered until it has finished, because later clauses must see all of its writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.apply import sorted_by
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    arange,
    concat_chunks,
    pick,
    slices,
)
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.writes.merge import row_keys
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.cypher.operators.writes.statement_writer import consume, writer_of
from rayft.graph.cypher.operators.writes.update import entity_reads
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.values.references import boxed
from rayft.graph.values.semantics import equals
from rayft.graph.values.vector import BoolArray, Chunk, Kind, Vector

__all__ = ["ApplyOperator", "ApplyShape", "KeyShape", "RowOrderOperator"]

# Fewer independent rows are faster in generated code, together with the dependent ones.
_KEYS_MIN = 128  # drawn: 1..4
# The maximum number of cached rows of an uncorrelated subquery. With more, it is run again.
_HELD_ROWS_MAX = 65_536  # drawn: 0..16


@dataclass(frozen=True, slots=True)
class GuardShape:
    """A compiled ``plan.Guard``: checks whether a writing subquery may run rows as one batch."""

    value: Compiled
    keys: Mapping[str, Compiled | None]

    def holds(self, chunk: Chunk, execution: Execution) -> bool:
        """Whether the check passes for all rows, so that the chunk may run as one batch."""
        context = execution.context
        same: dict[str, list[Any]] = {}
        for row, value in enumerate(boxed(self.value.evaluate(chunk, context), chunk.length)):
            if value is None:
                continue
            if not isinstance(value, dict):
                return False
            for key in value.keys() & self.keys.keys():
                expected = self.keys[key]
                if expected is None:
                    return False
                if key not in same:
                    same[key] = boxed(expected.evaluate(chunk, context), chunk.length)
                if equals(same[key][row], value[key]) is not True:
                    return False
        return True


@dataclass(frozen=True, slots=True)
class KeyShape:
    """A compiled ``KeyedRows`` (``compiler/keyed_rows.py``)."""

    key: Mapping[str, Compiled]
    written: frozenset[str]
    maps: tuple[Compiled, ...]
    parameters: frozenset[str]

    def first_rows(self, chunk: Chunk, execution: Execution) -> BoolArray | None:
        """Mark the first row of each key, or return None if those may not run ahead of others."""
        context = execution.context
        # Under a constraint, a row may need a value that an earlier row of another key gives up.
        _, guarded, _, _ = writer_of(execution).root.schema.guarded
        if not self.written.isdisjoint(guarded) or context.may_hold_entities(self.parameters):
            return None
        fixed: dict[str, Compiled | None] = {**dict.fromkeys(guarded), **self.key}
        try:
            if not all(GuardShape(each, fixed).holds(chunk, execution) for each in self.maps):
                return None
            columns = {name: value.evaluate(chunk, context) for name, value in self.key.items()}
        except GraphError:  # the subquery may never evaluate that value
            return None
        keys = row_keys(columns, chunk.length)
        firsts = dict(zip(reversed(keys), reversed(range(chunk.length)), strict=True))
        is_first = np.zeros(chunk.length, np.bool_)
        is_first[[*firsts.values()]] = True
        return is_first if len(firsts) >= _KEYS_MIN else None


@dataclass(frozen=True, slots=True)
class ApplyShape:
    """The compiled settings of ``plan.Apply``.

    ``constant`` says that the inner plan gives the same rows for every outer row.
    """

    row: str
    imports: tuple[str, ...]
    names: tuple[tuple[str, Kind], ...]
    unit: bool
    optional: bool
    writes: bool
    each_row: bool
    constant: bool
    guards: tuple[GuardShape, ...] = ()
    plain: frozenset[str] = frozenset()
    keyed: KeyShape | None = None


class ApplyOperator(Operator):
    """A dependent join: joins each input row with the inner plan's results for that row."""

    __slots__ = ("each", "inner", "input", "shape")

    def __init__(self, input: Operator, inner: Operator, shape: ApplyShape, each: RowByRow) -> None:
        self.each = each
        self.input = input
        self.inner = inner
        self.shape = shape

    def run(self, execution: Execution) -> Iterator[Chunk]:
        if self.shape.writes:
            yield from self._writing(execution)
        elif self.shape.constant:
            yield from self._crossing(execution)
        else:
            for chunk in self.input.stream(execution):
                yield from self._rows(execution, chunk)

    # ----------------------------------------------------------------- the ways

    def _writing(self, execution: Execution) -> Iterator[Chunk]:
        chunks = consume(self.input, execution)
        if not chunks:
            return
        results: list[Chunk] = []
        for found in self._written(chunks, execution):
            if not self.shape.unit:
                execution.budget.charge(chunk_bytes(found))
                results.append(found)
        if self.shape.unit:
            yield from chunks
            return
        # Combine the small chunks that result from running the input rows one at a time.
        for group in _groups(results, execution.chunk_rows):
            yield from slices(concat_chunks(group), execution.chunk_rows)

    def _written(self, chunks: Sequence[Chunk], execution: Execution) -> Iterator[Chunk]:
        """Run the writing subquery in row order, in batches where safe, and yield its output."""
        shape, size = self.shape, execution.chunk_rows
        for group in _groups(chunks, size):
            for chunk in slices(concat_chunks(group), size):
                # The planner assumes that parameters hold no entities. In a nested statement they
                # can, so the rows are checked here.
                is_judged = not shape.each_row and entity_reads(chunk, shape.plain) == frozenset()
                if is_judged and all(guard.holds(chunk, execution) for guard in shape.guards):
                    yield from self._in_order(execution, chunk)
                else:
                    yield from self._dependent(execution, chunk)

    def _dependent(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Run rows that may notice each other's writes."""
        keyed, writer = self.shape.keyed, writer_of(execution)
        may_reorder = writer.run_piece is not None and not writer.is_restricted
        if (
            keyed is not None
            and may_reorder
            and chunk.length >= _KEYS_MIN
            and entity_reads(chunk, frozenset(self.shape.imports)) == frozenset()
            and (is_first := keyed.first_rows(chunk, execution)) is not None
        ):
            count = int(np.count_nonzero(is_first))
            yield from self._rows(execution, chunk.take(is_first, count))
            chunk = chunk.take(~is_first, chunk.length - count)
        if chunk.length:
            yield from self.each.run(execution, chunk, self._rows)

    def _in_order(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Like ``_rows``, but the output keeps the order of the chunk's rows."""
        row = self.shape.row
        if self.shape.unit or chunk.length == 1:
            yield from self._rows(execution, chunk)
            return
        numbered = chunk.with_columns({row: Vector(Kind.INT, arange(chunk.length))})
        budget, found = execution.budget, []
        for part in self._rows(execution, numbered):
            budget.charge(chunk_bytes(part))
            found.append(part)
        budget.release(sum(map(chunk_bytes, found)))
        if found:
            rows = sorted_by(concat_chunks(found), row)
            yield Chunk({name: v for name, v in rows.columns.items() if name != row}, rows.length)

    def _crossing(self, execution: Execution) -> Iterator[Chunk]:
        held: list[Chunk] | None = None
        too_many = False
        for chunk in self.input.stream(execution):
            if held is None and not too_many and chunk.length > 1:
                held = self._hold(execution)
                too_many = held is None
            if held is None:
                yield from self._rows(execution, chunk)
                continue
            if self.shape.unit:
                yield chunk
            elif held:
                for found in cross(chunk, concat_chunks(held), execution.chunk_rows):
                    execution.budget.check()
                    yield found
            elif self.shape.optional:
                yield chunk.with_columns(self._nulls(chunk.length))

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

    # ----------------------------------------------------------------- one chunk

    def _rows(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Run the inner plan for a chunk, and join each row with its results."""
        shape = self.shape
        execution.budget.check()
        columns = {name: chunk.columns[name] for name in (*shape.imports, *execution.carried)}
        columns[shape.row] = Vector(Kind.INT, arange(chunk.length))
        argument = Chunk(columns, chunk.length)
        seen: BoolArray = np.zeros(chunk.length, dtype=np.bool_)
        for found in self.inner.stream(execution.inner(argument, shape.row)):
            execution.budget.check()
            if shape.unit:
                continue
            rows = found.columns[shape.row].data
            seen[rows] = True
            added = {name: found.columns[name] for name, _ in shape.names}
            yield pick(chunk, rows, added)
        if shape.unit:
            yield chunk
        elif shape.optional and not seen.all():
            missing = np.flatnonzero(~seen)
            yield pick(chunk, missing, self._nulls(len(missing)))

    def _nulls(self, count: int) -> dict[str, Vector]:
        return {name: Vector.nulls(kind, count) for name, kind in self.shape.names}


def _groups(chunks: Sequence[Chunk], size: int) -> Iterator[list[Chunk]]:
    """Group consecutive small chunks until they have about ``size`` rows."""
    group: list[Chunk] = []
    rows = 0
    for chunk in chunks:
        if group and rows + chunk.length > size:
            yield group
            group, rows = [], 0
        group.append(chunk)
        rows += chunk.length
    if group:
        yield group


class RowOrderOperator(Operator):
    """Sorts the rows of an inner plan by the outer row that they belong to."""

    __slots__ = ("input",)

    def __init__(self, input: Operator) -> None:
        self.input = input

    def run(self, execution: Execution) -> Iterator[Chunk]:
        row = execution.partition
        if row is None or execution.argument.length <= 1:
            yield from self.input.stream(execution)
            return
        chunks = consume(self.input, execution)
        if not chunks:
            return
        yield from slices(sorted_by(concat_chunks(chunks), row), execution.chunk_rows)
