"""ORDER BY, SKIP and LIMIT.

Sorting gathers its input in a ``Sorter``, which spills what does not fit in memory.

In an inner plan (``Execution.partition``), the number of the outer row is the first sort key, and
SKIP and LIMIT apply to each outer row separately.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import repeat
from typing import Any

import numpy as np

from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    UnaryOperator,
    page_sizes,
    slices,
)
from rayft.graph.cypher.operators.sort_keys import SortItems
from rayft.graph.cypher.operators.spilling.sorter import Sorter, lent
from rayft.graph.cypher.runtime.evaluation import Compiled, one_row
from rayft.graph.errors import CypherArgumentError
from rayft.graph.values.arrays import spans, stable_order
from rayft.graph.values.arrow_texts import is_for_kernels, where_present
from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.references import boxed
from rayft.graph.values.semantics import order_key
from rayft.graph.values.temporal.vector_fields import cell_operands, order_keys
from rayft.graph.values.text_vector import TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# ``TopOperator`` sorts its buffer and drops the surplus rows once the buffer exceeds both this size
# and twice the number of wanted rows.
_TOP_ROWS_HELD = 512  # tuning only; tests vary it from 0 to 16


class SortOperator(UnaryOperator):
    """Sorts all rows of its input."""

    items: SortItems

    def run(self, execution: Execution) -> Iterator[Chunk]:
        sorter = _sorter(self.items, execution)
        try:
            for chunk in self.input.stream(execution.in_bulk(self.bulk_keys)):
                sorter.add(chunk)
            yield from lent(sorter.drain(page_sizes(execution, FEW_ROWS)), execution.budget)
        finally:
            sorter.free()


def _sorter(items: SortItems, execution: Execution) -> Sorter:
    partition = execution.partition
    return Sorter(execution.budget, items if partition is None else ((partition, False), *items))


class TopOperator(UnaryOperator):
    """Implements ORDER BY with LIMIT. It buffers only a few times as many rows as it returns.

    Once it has enough rows, it drops those that come after the last of them without sorting them.

    ``plan.Top`` explains ``presorted`` and ``exhaust``. With ``streams``, the input may be run for
    each outer row alone.

    ``presorted`` is the number of leading sort items by which the input is sorted already.
    """

    items: SortItems
    limit: Compiled
    skip: Compiled | None
    presorted: int
    streams: bool
    exhaust: bool

    def run(self, execution: Execution) -> Iterator[Chunk]:
        partition = execution.partition
        skips = row_counts(self.skip, execution, "SKIP")
        limits = row_counts(self.limit, execution, "LIMIT")
        assert limits is not None
        if not (any(limits) or self.exhaust):
            return
        wanted = max(limits, default=0) + max(skips or (), default=0)
        sorter = _sorter(self.items, execution)
        last_top_row: Chunk | None = None  # the last of the top rows so far
        for chunk in self._candidates(execution, wanted):
            execution.budget.check()
            # The buffer is large, so keep only its first ``wanted`` rows.
            if sorter.count > max(2 * wanted, _TOP_ROWS_HELD) and partition is None:
                full_sorter = sorter
                sorter = _sorter(self.items, execution)
                for best in _first_rows(full_sorter, wanted):
                    sorter.add(best)
                    last_top_row = best.slice(best.length - 1, best.length)
            if last_top_row is not None:
                better = _maybe_before(chunk, last_top_row, self.items)
                if not len(better):
                    continue
                chunk = chunk if len(better) == chunk.length else chunk.take(better, len(better))
            sorter.add(chunk)
        window = Window(skips, limits)
        rows = min(wanted, execution.chunk_rows) if partition is None else execution.chunk_rows
        if wanted:
            for chunk in sorter.rows(repeat(rows)):
                if (cut := window.apply(chunk, partition)) is not None:
                    yield from lent([cut], execution.budget)
                if window.finished():
                    break
        sorter.close()

    def _candidates(self, execution: Execution, wanted: int) -> Iterator[Chunk]:
        """Yield the input, possibly without rows that cannot be among the first ``wanted``."""
        argument = execution.argument
        if self.presorted and (execution.partition is None or argument.length == 1):
            yield from self._first_groups(execution, wanted)
        elif self.presorted and self.streams:
            for row in slices(argument, 1):
                yield from self._first_groups(replace(execution, argument=row), wanted)
        else:
            chunks = self.input.stream(execution.in_bulk(self.bulk_keys))
            # A few rows are sorted first, so that they rule out most of a long first chunk.
            few = max(2 * wanted, _TOP_ROWS_HELD) + 1
            for number, chunk in enumerate(chunks):
                if number or execution.partition is not None or chunk.length < 2 * few:
                    yield chunk
                else:
                    yield chunk.slice(0, few)
                    yield chunk.slice(few, chunk.length)

    def _first_groups(self, execution: Execution, wanted: int) -> Iterator[Chunk]:
        """Read a presorted input until it has given ``wanted`` rows and all ties of the last.

        Rows tie if they are equal in the presorted columns.
        """
        last = None
        if wanted:
            for chunk in self.input.stream(execution.limited(wanted + 1)):
                yield chunk
                if last is None and wanted <= chunk.length:
                    last = self._presorted_key(chunk, wanted - 1)
                wanted -= chunk.length
                if last is not None and self._presorted_key(chunk, chunk.length - 1) != last:
                    return

    def _presorted_key(self, chunk: Chunk, row: int) -> list[Any]:
        columns = [chunk.columns[name] for name, _ in self.items[: self.presorted]]
        return [order_key(boxed(column.slice(row, row + 1))[0]) for column in columns]


def _first_rows(sorter: Sorter, wanted: int) -> Iterator[Chunk]:
    """Yield a sorter's first ``wanted`` rows, and close it before yielding the last chunk."""
    if wanted:
        for chunk in sorter.rows(repeat(wanted)):
            if chunk.length >= wanted:
                sorter.close()
                yield chunk if chunk.length == wanted else chunk.take(np.arange(wanted), wanted)
                return
            wanted -= chunk.length
            yield chunk
    sorter.close()


def _maybe_before(chunk: Chunk, last: Chunk, items: SortItems) -> IntArray:
    """The positions of the rows that may sort before the single row of ``last``."""
    kept = np.zeros(chunk.length, dtype=np.bool_)
    tied = np.arange(chunk.length)
    for name, descending in items:
        column = chunk.columns[name]
        column = column if len(tied) == chunk.length else column.take(tied)
        compared = _compared(column, last.columns[name])
        if compared is None:
            kept[tied] = True
            break
        less, equal = compared
        kept[tied.take(np.flatnonzero(~(less | equal) if descending else less))] = True
        tied = tied.take(np.flatnonzero(equal))
        if not len(tied):
            break
    return np.flatnonzero(kept)


def _compared(vector: Vector, one: Vector) -> tuple[BoolArray, BoolArray] | None:
    """Return the masks (less than, equal to) against the value ``one``; None if unsupported."""
    if is_for_kernels(vector) and (order := where_present([vector, one], kernels.text_order)):
        present = ~order.null_mask()
        return (order.data < 0) & present, (order.data == 0) & present
    if isinstance(vector, TextVector):
        codes, places = distinct_codes(vector.codes)
        compared = _compared(vector.decoded(codes), one)
        return compared and (compared[0].take(places), compared[1].take(places))
    if isinstance(vector, NestedVector):
        return None
    nulls = None if vector.typed and vector.valid is None else vector.null_mask()
    if nulls is not None and one.null_mask()[0]:
        return ~nulls, nulls
    if one.null_mask()[0] or vector.kind is not one.kind:
        return None
    if vector.kind is Kind.OBJECT:
        cells = cell_operands(vector, one)
        if not cells or cells[0].type is not cells[1].type:
            return None
        less = np.zeros(len(vector), np.bool_)
        equal = np.ones(len(vector), np.bool_)
        for a, b in zip(
            order_keys(cells[0], cells[1:]), order_keys(cells[1], cells[:1]), strict=True
        ):
            less = less | (equal & (a < b))
            equal = equal & (a == b)
    else:
        data = vector.data
        value = one.data
        if value[0] != value[0]:  # the bound is NaN; a NaN in ``data`` correctly counts as greater
            return None
        if vector.kind is Kind.STRING and nulls is not None and nulls.any():
            data = np.where(nulls, value, data)
        less = data < value
        equal = data == value
    return (less, equal) if nulls is None else (less & ~nulls, equal & ~nulls)


class Window:
    """Applies SKIP and LIMIT to a stream of chunks, separately for each outer row.

    ``skips`` and ``limits`` have a number for each outer row, or are None without that clause.
    ``apply`` counts both lists down in place.
    """

    def __init__(self, skips: list[int] | None, limits: list[int] | None) -> None:
        self.skips = skips
        self.limits = limits
        self._open = sum(map(bool, limits or ()))  # the number of limits not yet reached

    def finished(self) -> bool:
        return self.limits is not None and not self._open

    def apply(self, chunk: Chunk, partition: str | None) -> Chunk | None:
        """The rows of the next chunk that SKIP and LIMIT let through, or None."""
        if partition is not None:
            return self._apply_each(chunk, chunk.columns[partition].data)
        start, stop = self._bounds(0, chunk.length)
        if start >= stop:
            return None
        return chunk if stop - start == chunk.length else chunk.slice(start, stop)

    def _bounds(self, number: int, rows: int) -> tuple[int, int]:
        """Apply SKIP and LIMIT to the next ``rows`` rows of partition ``number``.

        Returns the (start, stop) range of the rows that pass.
        """
        start = 0
        stop = rows
        if self.skips is not None:
            start = min(self.skips[number], rows)
            self.skips[number] -= start
        if self.limits is not None:
            stop = min(start + self.limits[number], rows)
            if stop > start:
                self.limits[number] -= stop - start
                self._open -= not self.limits[number]
        return start, stop

    def _apply_each(self, chunk: Chunk, numbers: IntArray) -> Chunk | None:
        if not chunk.length:
            return None
        outer_rows, places = distinct_codes(numbers)
        counts = np.bincount(places)
        bounds = [*map(self._bounds, outer_rows.tolist(), counts.tolist())]
        ranks = np.empty(chunk.length, dtype=np.int64)  # each row's rank within its partition
        ranks[stable_order([places])] = spans(np.zeros_like(counts), counts)
        starts, stops = np.array(bounds).T.take(places, axis=1)
        inside = (starts <= ranks) & (ranks < stops)
        count = int(np.count_nonzero(inside))
        return chunk.take(np.flatnonzero(inside), count) if count else None


def row_counts(expression: Compiled | None, execution: Execution, clause: str) -> list[int] | None:
    """The value of SKIP or LIMIT: one number, or one for each outer row."""
    if expression is None:
        return None
    context = execution.context
    if execution.partition is None and expression.constant:
        values = [expression.value(context)]
    else:
        chunk = one_row() if execution.partition is None else execution.argument
        values = boxed(expression.evaluate(chunk, context), chunk.length)
    for value in values:
        if isinstance(value, bool) or not isinstance(value, int):
            raise CypherArgumentError(
                f"{clause} needs an integer, but got {value!r}.",
            )
        if value < 0:
            raise CypherArgumentError(f"{clause} must not be negative, but got {value}.")
    return values


class LimitOperator(UnaryOperator):
    """SKIP and LIMIT. Stops pulling as soon as it has enough, unless something below writes.

    ``ordered`` says that the input processes the outer rows in order. If an outer row has reached
    its limit and fills another whole chunk, the input is restarted at the next one.

    With ``exhaust``, the input is read to its end even after the limit is reached.
    """

    limit: Compiled | None
    skip: Compiled | None
    exhaust: bool
    ordered: bool = False

    def run(self, execution: Execution) -> Iterator[Chunk]:
        window = Window(
            row_counts(self.skip, execution, "SKIP"), row_counts(self.limit, execution, "LIMIT")
        )
        if window.finished() and not self.exhaust:
            return
        next_run: Execution | None = execution.limited(self._wanted(window, execution))
        while next_run is not None:
            current_run = next_run
            next_run = None
            for chunk in self.input.stream(current_run):
                execution.budget.check()
                passed = window.apply(chunk, execution.partition)
                if passed is not None:
                    yield passed
                elif self.ordered and execution.partition is not None:
                    next_run = _behind(current_run, chunk, window)
                    if next_run is not None:
                        break
                if window.finished() and not self.exhaust:
                    return

    def _wanted(self, window: Window, execution: Execution) -> int:
        """Return the number of input rows that may satisfy SKIP and LIMIT; 0 if all are needed."""
        if self.exhaust or not (window.limits or execution.soon):
            return 0
        if window.limits and not self.ordered:  # the input then ends only when all have enough
            return sum(window.limits) + sum(window.skips or ())
        return max(window.limits or (execution.soon,)) + max(window.skips or (0,))


def _behind(execution: Execution, chunk: Chunk, window: Window) -> Execution | None:
    """The execution that restarts the input at the next outer row.

    Returns None unless all of ``chunk`` belongs to one outer row that has reached its limit.
    """
    assert execution.partition is not None and window.limits is not None
    numbers = chunk.columns[execution.partition].data
    if numbers[0] != numbers[-1] or window.limits[numbers[0]]:
        return None
    argument = execution.argument
    outer = argument.columns[execution.partition].data
    start = int(np.searchsorted(outer, numbers[0], side="right"))
    return replace(execution, argument=argument.slice(start, argument.length))
