"""Operators that run an inner plan for each input chunk: OPTIONAL MATCH and pattern expressions.

The inner plan runs once for a whole chunk. Its argument is the chunk with a hidden column that
numbers the rows; every row that the inner plan gives back carries the number of the row it belongs
to, so that existence, counts and lists are scatter operations.

In each operator, ``inner`` is the inner plan, and ``row`` is the name of that hidden column.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    growing,
    pick,
    slices,
    with_row_numbers,
)
from rayft.graph.cypher.operators.deferred_errors import (
    passing_rows,
)
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.budget import chunk_bytes, vector_bytes
from rayft.graph.storage.base.distinct import among
from rayft.graph.values.nested.list_operations import lists_by_group
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# The maximum number of rows buffered for sorting. A chunk that produces more is split.
_ORDERED_ROWS_MAX = 65_536  # tuning only; tests vary it from 1 to 16
# The buffer may be ``_ROOMY_FACTOR`` times larger if there is no LIMIT above, and while it takes at
# most 1 / ``_MEMORY_SHARE`` of the remaining memory.
_ROOMY_FACTOR = 16  # tuning only; tests vary it from 1 to 4
_MEMORY_SHARE = 16
# Skipping fewer rows than this is faster than restarting the inner plan.
_RESTART_ROWS = 128  # tuning only; tests vary it from 1 to 16


def _inner(execution: Execution, inner: Operator, row: str, chunk: Chunk) -> Iterator[Chunk]:
    return inner.stream(execution.inner(with_row_numbers(chunk, row), row))


class OptionalOperator(UnaryOperator):
    """A left outer join with the inner plan: an input row without a match is padded with nulls.

    ``nulls`` has the name and kind of each column that the inner plan adds.
    """

    inner: Operator
    row: str
    nulls: tuple[tuple[str, Kind], ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            execution.budget.check()
            has_match = np.zeros(chunk.length, dtype=np.bool_)
            pending_output: Chunk | None = None
            for inner in _inner(execution, self.inner, self.row, chunk):
                if pending_output is not None:
                    yield pending_output
                rows = inner.columns[self.row].data
                has_match[rows] = True
                added = {name: inner.columns[name] for name, _ in self.nulls}
                pending_output = pick(chunk, rows, added)
            # The last matches and the unmatched rows become one chunk, if they fit.
            final_chunks = [] if pending_output is None else [pending_output]
            if not has_match.all():
                missing = np.flatnonzero(~has_match)
                nulls = {name: Vector.nulls(kind, len(missing)) for name, kind in self.nulls}
                final_chunks.append(pick(chunk, missing, nulls))
            if (
                len(final_chunks) == 2
                and final_chunks[0].length + final_chunks[1].length <= execution.chunk_rows
            ):
                final_chunks = [concat_chunks(final_chunks)]
            yield from final_chunks


class KeepOrderOperator(UnaryOperator):
    """Runs the inner plan, and sorts its results by the input row that they belong to.

    The results are buffered for sorting. If there are too many, the inner plan runs again for a
    quarter of the input rows. The results of a single input row need no buffer.
    """

    inner: Operator
    row: str

    def run(self, execution: Execution) -> Iterator[Chunk]:
        batch_rows = execution.chunk_rows
        for chunk in growing(self.input.stream(execution), execution):
            while chunk.length:
                batch = chunk.slice(0, min(batch_rows, chunk.length))
                if (ordered := self._ordered(execution, batch)) is None:
                    batch_rows = max(batch.length // 4, 1)
                    continue
                chunk = chunk.slice(batch.length, chunk.length)
                output_rows = 0
                for found in ordered:
                    output_rows += found.length
                    yield found.without(self.row)
                batch_rows = (
                    max(batch_rows, 2 * batch.length)
                    if 4 * output_rows < _ORDERED_ROWS_MAX
                    else batch_rows
                )

    def _ordered(self, execution: Execution, chunk: Chunk) -> Iterable[Chunk] | None:
        """Run the inner plan for a chunk and sort by input row; None if the buffer overflows."""
        if chunk.length == 1:
            return _inner(execution, self.inner, self.row, chunk)
        budget = execution.budget
        buffered = []
        used_bytes_before = budget.used_bytes
        rows = 0
        is_full = False
        for found in _inner(execution.limited(0), self.inner, self.row, chunk):
            budget.check()
            budget.charge(chunk_bytes(found))
            buffered.append(found)
            rows += found.length
            is_tight = (
                execution.soon
                or (budget.used_bytes - used_bytes_before) * _MEMORY_SHARE > budget.left_bytes
            )
            if is_full := rows > _ORDERED_ROWS_MAX * (1 if is_tight else _ROOMY_FACTOR):
                break
        budget.release(budget.used_bytes - used_bytes_before)
        if is_full:
            return None
        if not buffered:
            return ()
        return slices(sorted_by(concat_chunks(buffered), self.row), execution.chunk_rows)


def sorted_by(rows: Chunk, column: str) -> Chunk:
    """Sort rows stably by the column that numbers their outer rows."""
    numbers = rows.columns[column].data
    if (numbers[1:] < numbers[:-1]).any():
        return rows.take(np.argsort(numbers, kind="stable"), rows.length)
    return rows


class KnownMatches(NamedTuple):
    """The result of an EXISTS for some nodes, which a reducer has found (``reducers.py``).

    Of the nodes ``decided`` in the column ``variable``, exactly ``matching`` have a match. Both are
    ascending. The run's cache holds this under its class and the ``row`` of the EXISTS.
    """

    variable: str
    decided: IntArray
    matching: IntArray


def _known_matches(execution: Execution, row: str, chunk: Chunk) -> BoolArray | None:
    """Return the mask of the rows that pass the EXISTS ``row``, if it is known for all of them."""
    known: KnownMatches | None = execution.context.cache.get((KnownMatches, row))
    if known is None:
        return None
    nodes = chunk.columns[known.variable].data
    return among(nodes, known.matching) if among(nodes, known.decided).all() else None


class SemiApplyOperator(UnaryOperator):
    """Keeps the input rows that have a match in the inner plan, or with ``negated`` have none.

    ``ordered`` says that the inner plan preserves the order of its input rows, so it can skip to
    the next row after a match.
    """

    inner: Operator
    row: str
    negated: bool
    ordered: bool
    timing: Timing

    def run(self, execution: Execution) -> Iterator[Chunk]:
        def test(rows: Chunk) -> BoolArray:
            found = exists(execution, self.inner, self.row, rows, self.ordered)
            return ~found if self.negated else found

        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            execution.budget.check()
            mask = passing_rows(test, self.timing, chunk, execution)
            count = int(np.count_nonzero(mask))
            if count:
                yield chunk.take(np.flatnonzero(mask), count)


def exists(
    execution: Execution, inner: Operator, row: str, chunk: Chunk, ordered: bool
) -> BoolArray:
    """Return a mask of the rows for which the inner plan has a result. Stop once all have one.

    ``ordered`` says that the plan keeps the order of its argument. If a row that has already
    matched then fills a large chunk, the plan is restarted at the next row, so a hub with a million
    relationships costs at most two chunks. For a single row, and after such a restart, the plan
    begins with small batches.
    """
    if (known := _known_matches(execution, row, chunk)) is not None:
        return known
    budget = execution.budget
    has_match = np.zeros(chunk.length, dtype=np.bool_)
    start = 0
    used_bytes_before = budget.used_bytes
    restart_rows_min = min(_RESTART_ROWS, execution.chunk_rows // 2)
    while start < chunk.length:
        part = chunk.slice(start, chunk.length) if start else chunk
        offset = start
        last_row_seen = -1
        soon = start > 0 or part.length == 1
        for result in _inner(execution.limited(int(soon)), inner, row, part):
            budget.check()
            rows = result.columns[row].data
            has_match[rows + offset] = True
            if has_match.all():
                start = offset
                break
            if ordered and rows[0] == last_row_seen == rows[-1] and len(rows) >= restart_rows_min:
                start = offset + last_row_seen + 1
                break
            last_row_seen = int(rows[-1])
        # The plan has ended, or every row has a match. Otherwise it restarts at ``start``.
        if start == offset:
            break
    # Operators that were stopped early have not released their memory.
    budget.release(budget.used_bytes - used_bytes_before)
    return has_match


class RollUpOperator(UnaryOperator):
    """Adds a column with the result of an EXISTS, COUNT or COLLECT over the inner plan.

    ``plan.RollUp`` describes the fields. ``ordered`` says that the inner plan preserves the order
    of its input rows.
    """

    inner: Operator
    row: str
    name: str
    mode: str
    value: str | None
    ordered: bool = False

    def run(self, execution: Execution) -> Iterator[Chunk]:
        budget = execution.budget
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            budget.check()
            lent = budget.lent_bytes
            column = self._column(execution.limited(0), chunk)
            lent = budget.lent_bytes - lent
            holdings = budget.holdings
            yield chunk.with_columns({self.name: column})
            budget.returned(lent, holdings)

    def _column(self, execution: Execution, chunk: Chunk) -> Vector:
        if self.mode == "exists":
            found = exists(execution, self.inner, self.row, chunk, self.ordered)
            return Vector(Kind.BOOL, found)
        if self.mode == "count":
            counts: IntArray = np.zeros(chunk.length, dtype=np.int64)
            for result in _inner(execution, self.inner, self.row, chunk):
                execution.budget.check()
                rows = result.columns[self.row].data
                if self.value is None:
                    counts += np.bincount(rows, minlength=chunk.length)
                else:
                    np.add.at(counts, rows, result.columns[self.value].data)
            return Vector(Kind.INT, counts)
        return self._lists(execution, chunk)

    def _lists(self, execution: Execution, chunk: Chunk) -> Vector:
        """Collect the inner plan's column ``value`` into a list for each row of ``chunk``."""
        assert self.value is not None
        pieces: list[tuple[IntArray, Vector]] = []
        for result in _inner(execution, self.inner, self.row, chunk):
            execution.budget.check()
            column = result.columns[self.value]
            execution.budget.lend(vector_bytes(column))
            pieces.append((result.columns[self.row].data, column))
        return lists_by_group(pieces, chunk.length, execution.budget.check)
