"""ORDER BY, SKIP and LIMIT.

Sorting gathers its input and computes one stable permutation. A column of one typed kind becomes
NumPy keys, and so do the fields of maps and the elements of short lists. Any other is ranked
through ``order_key``, Cypher's total order over all types.

Where outer rows are kept apart (``Execution.partition``), their
number is the first key, and SKIP and LIMIT count within each.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import repeat
from operator import is_not
from types import NoneType
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    Operator,
    concat_chunks,
    page_sizes,
    pages,
    slices,
)
from rayft.graph.cypher.runtime.budget import Budget, chunk_bytes
from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Compiled, one_row
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.sorting import ranks_in_pieces
from rayft.graph.values.arrays import spans, stable_order
from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector, TupleVector
from rayft.graph.values.references import Work, boxed
from rayft.graph.values.semantics import order_key
from rayft.graph.values.temporal.vector_fields import cell_operands, order_keys
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["LimitOperator", "SortOperator", "TopOperator", "permutation"]

SortItems = tuple[tuple[str, bool], ...]
Keys = list[npt.NDArray[Any]]
# Rows that Top holds before it sorts and cuts, unless LIMIT itself is larger.
_TOP_ROWS_HELD = 512
# Lists are sorted position by position if that takes at most so many vectors.
_LIST_KEYS_MAX = 32
# An element of a list or map in an order key: a pair in a tuple.
_KEY_BYTES = 64
# What sorting takes for each row: for a key in NumPy, and to rank strings or other objects first.
_SORTED_BYTES, _RANKED_BYTES = 24, 220


def permutation(chunk: Chunk, items: SortItems, partition: str | None, budget: Budget) -> IntArray:
    """The order of the rows by ``items`` (column, descending), within each partition."""
    keys: Keys = [] if partition is None else [chunk.columns[partition].data]
    ranked = any(chunk.columns[name].kind >= Kind.STRING for name, _ in items)
    with budget.reserving(chunk.length * (_SORTED_BYTES * len(items) + _RANKED_BYTES * ranked)):
        for name, descending in items:
            keys.extend(_keys(chunk.columns[name], descending, budget))
        return stable_order(keys)


def _keys(vector: Vector, descending: bool, budget: Budget) -> Keys:
    """NumPy keys, the most important first, that sort as the values do."""
    if cells := cell_operands(vector):
        keys: Keys = [vector.null_mask(), *order_keys(cells[0])]
        return [~key for key in keys] if descending else keys
    if isinstance(vector, TextVector) and len(vector) >= CODED_ROWS_MIN:
        codes, places = distinct_codes(vector.codes)
        return [key.take(places) for key in _keys(vector.decoded(codes), descending, budget)]
    if isinstance(vector, NestedVector) and (keys := _nested_keys(vector, descending, budget)):
        return keys
    kind, data = vector.kind, vector.data
    if vector.typed and (kind is not Kind.FLOAT or not np.isnan(data).any()):
        if kind is Kind.FLOAT:
            key = -data if descending else data
        else:
            # ~x is -x - 1: it reverses the order without overflow at the smallest integer.
            key = ~data if descending else data
        if vector.valid is None:
            return [key]
        # null is larger than any value: last ascending, first descending.
        absent = vector.valid if descending else ~vector.valid
        return [absent, np.where(vector.valid, key, np.zeros_like(key))]
    values = boxed(vector)
    types = set(map(type, values))
    if types == {str}:
        ranks = ranks_in_pieces(values, check=budget.check)
    elif types == {str, NoneType}:
        present = np.fromiter(map(is_not, values, repeat(None)), np.bool_, len(values))
        ranks = np.full(len(values), len(values), dtype=np.int64)
        ranks[present] = ranks_in_pieces(data[present].tolist(), check=budget.check)
    elif list in types or dict in types:
        ranks = _nested_ranks(values, budget)
    else:
        ranks = ranks_in_pieces(values, order_key, budget.check)
    return [-ranks if descending else ranks]


def _nested_keys(vector: NestedVector, descending: bool, budget: Budget) -> Keys:
    """The keys of maps by their sorted names, and of short lists; none for other values."""
    keys: Keys = [vector.null_mask() ^ descending]
    if isinstance(vector, MapVector | TupleVector):
        places = [*map(vector.keys.index, sorted(vector.keys))] or range(len(vector.fields))
        for place in places:
            budget.check()
            keys += _keys(vector.field(place), descending, budget)
        return keys
    if not isinstance(vector, ListVector):
        return []
    width = int(vector.sizes.max(initial=0))
    if width * vector.vector_count > _LIST_KEYS_MAX:
        return []
    for position in range(width):
        budget.check()
        if isinstance(elements := vector.at(position), NestedVector):
            return []
        keys += [(vector.sizes > position) ^ descending, *_keys(elements, descending, budget)]
    return keys


def _nested_ranks(values: list[Any], budget: Budget) -> IntArray:
    """The ranks of values among which are lists or maps.

    A key is as large as its value, and many rows may share one: it is made and compared once.
    """
    rows: list[int] = []
    keys: list[Any] = []
    known: dict[int, int] = {}
    charged = 0
    for value in values:
        number = known.get(id(value))
        if number is None:
            number = known[id(value)] = len(keys)
            work = Work(budget.check)
            keys.append(order_key(value, work))
            if work.elements > LARGE_VALUE:
                budget.charge(_KEY_BYTES * work.elements)
                charged += _KEY_BYTES * work.elements
                budget.check()
        rows.append(number)
    ranks = ranks_in_pieces(keys, check=budget.check)[np.array(rows, dtype=np.int64)]
    budget.release(charged)
    return ranks


class SortOperator(Operator):
    """Sorts all rows of its input."""

    __slots__ = ("input", "items")

    def __init__(self, input: Operator, items: SortItems) -> None:
        self.input = input
        self.items = items

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunks: list[Chunk] = []
        try:
            yield from self._sorted(chunks, execution)
        finally:
            while chunks:  # one by one, because freeing their values holds the interpreter's lock
                chunks.pop()

    def _sorted(self, chunks: list[Chunk], execution: Execution) -> Iterator[Chunk]:
        charged = 0
        for chunk in self.input.stream(execution.in_bulk(self.bulk_keys)):
            execution.budget.check()
            size = chunk_bytes(chunk)
            execution.budget.charge(size)
            charged += size
            chunks.append(chunk)
        if not chunks:
            return
        everything = concat_chunks(chunks)
        order = permutation(everything, self.items, execution.partition, execution.budget)
        for page in pages(everything.length, page_sizes(execution, FEW_ROWS)):
            execution.budget.check()
            rows = order[page]
            yield everything.take(rows, len(rows))
        execution.budget.release(charged)


class TopOperator(Operator):
    """The first rows in order. Holds a few times as many rows as it gives.

    Once it has enough rows, it drops those that come after the last of them without sorting them.

    ``presorted``: see ``plan.Top``. ``streams``: the input may be run for each outer row alone.
    """

    __slots__ = ("input", "items", "limit", "presorted", "skip", "streams")

    def __init__(
        self,
        input: Operator,
        items: SortItems,
        limit: Compiled,
        skip: Compiled | None,
        presorted: int,
        streams: bool,
    ) -> None:
        self.input = input
        self.items = items
        self.limit = limit
        self.skip = skip
        self.presorted = presorted
        self.streams = streams

    def run(self, execution: Execution) -> Iterator[Chunk]:
        partition = execution.partition
        skips = row_counts(self.skip, execution, "SKIP")
        limits = row_counts(self.limit, execution, "LIMIT")
        assert limits is not None
        wanted = max(limits, default=0) + max(skips or (), default=0)
        chunks: list[Chunk] = []
        charged = rows = 0
        last: Chunk | None = None  # of the rows that are wanted so far
        for chunk in self._candidates(execution, wanted):
            execution.budget.check()
            if rows > max(2 * wanted, _TOP_ROWS_HELD) and partition is None:
                chunks = [self._cut(concat_chunks(chunks), wanted, execution.budget)]
                rows, size = chunks[0].length, chunk_bytes(chunks[0])
                last = chunks[0].slice(rows - 1, rows) if rows else None
                execution.budget.release(charged - size)
                charged = size
            if last is not None:
                better = _maybe_before(chunk, last, self.items)
                if not len(better):
                    continue
                chunk = chunk if len(better) == chunk.length else chunk.take(better, len(better))
            chunks.append(chunk)
            rows += chunk.length
            size = chunk_bytes(chunk)
            execution.budget.charge(size)
            charged += size
        if not chunks:
            return
        held = concat_chunks(chunks)
        order = permutation(held, self.items, partition, execution.budget)
        order = order[:wanted] if partition is None else order
        ordered = held.take(order, len(order))
        window = Window(skips, limits)
        cut = window.apply(ordered, partition)
        if cut is not None:
            yield from slices(cut, execution.chunk_rows)
        execution.budget.release(charged)

    def _candidates(self, execution: Execution, wanted: int) -> Iterator[Chunk]:
        """The rows of the input, but for some that cannot be among the first ``wanted``."""
        argument = execution.argument
        if self.presorted and (execution.partition is None or argument.length == 1):
            yield from self._first_groups(execution, wanted)
        elif self.presorted and self.streams:
            for row in slices(argument, 1):
                yield from self._first_groups(replace(execution, argument=row), wanted)
        else:
            yield from self.input.stream(execution.in_bulk(self.bulk_keys))

    def _first_groups(self, execution: Execution, wanted: int) -> Iterator[Chunk]:
        """The first ``wanted`` rows, and those that equal the last in the presorted columns."""
        last = None
        for chunk in self.input.stream(execution.limited(wanted + 1)) if wanted else ():
            yield chunk
            if last is None and wanted <= chunk.length:
                last = self._presorted_key(chunk, wanted - 1)
            wanted -= chunk.length
            if last is not None and self._presorted_key(chunk, chunk.length - 1) != last:
                return

    def _presorted_key(self, chunk: Chunk, row: int) -> list[Any]:
        columns = [chunk.columns[name] for name, _ in self.items[: self.presorted]]
        return [order_key(boxed(column.slice(row, row + 1))[0]) for column in columns]

    def _cut(self, held: Chunk, wanted: int, budget: Budget) -> Chunk:
        order = permutation(held, self.items, None, budget)[:wanted]
        return held.take(order, len(order))


def _maybe_before(chunk: Chunk, last: Chunk, items: SortItems) -> IntArray:
    """The rows of a chunk, but for some that do not sort before the one row of ``last``."""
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
    """Where values sort before the single value ``one``, and where with it; None if not known."""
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
        less, equal = np.zeros(len(vector), np.bool_), np.ones(len(vector), np.bool_)
        for a, b in zip(
            order_keys(cells[0], cells[1:]), order_keys(cells[1], cells[:1]), strict=True
        ):
            less, equal = less | (equal & (a < b)), equal & (a == b)
    else:
        data, value = vector.data, one.data
        if value[0] != value[0]:  # NaN; other values that are NaN are greater, as they should be
            return None
        if vector.kind is Kind.STRING and nulls is not None and nulls.any():
            data = np.where(nulls, value, data)
        less, equal = data < value, data == value
    return (less, equal) if nulls is None else (less & ~nulls, equal & ~nulls)


class Window:
    """SKIP and LIMIT over a stream of chunks; one for each number in a partition."""

    def __init__(self, skips: list[int] | None, limits: list[int] | None) -> None:
        self.skips = skips
        self.limits = limits
        self._open = sum(map(bool, limits or ()))  # limits that are not reached

    def finished(self) -> bool:
        return self.limits is not None and not self._open

    def apply(self, chunk: Chunk, partition: str | None) -> Chunk | None:
        """The part of the next chunk that is inside, or ``None``."""
        if partition is not None:
            return self._apply_each(chunk, chunk.columns[partition].data)
        start, stop = self._bounds(0, chunk.length)
        if start >= stop:
            return None
        return chunk if stop - start == chunk.length else chunk.slice(start, stop)

    def _bounds(self, number: int, rows: int) -> tuple[int, int]:
        """Count the next ``rows`` rows of a partition, and return the range of those inside."""
        start, stop = 0, rows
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
        met, places = distinct_codes(numbers)
        counts, bounds = np.bincount(places), []
        for number, rows in zip(met.tolist(), counts.tolist(), strict=True):
            bounds.append(self._bounds(number, rows))
        ranks = np.empty(chunk.length, dtype=np.int64)  # of each row within its partition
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


class LimitOperator(Operator):
    """SKIP and LIMIT. Stops pulling as soon as it has enough, unless something below writes.

    ``ordered``: the input works through the outer rows in their order. Then one that has enough,
    and fills a whole chunk more, is left there, and the input begins anew behind it.
    """

    __slots__ = ("exhaust", "input", "limit", "ordered", "skip")

    def __init__(
        self,
        input: Operator,
        limit: Compiled | None,
        skip: Compiled | None,
        exhaust: bool,
        ordered: bool = False,
    ) -> None:
        self.input = input
        self.limit = limit
        self.skip = skip
        self.exhaust = exhaust
        self.ordered = ordered

    def run(self, execution: Execution) -> Iterator[Chunk]:
        window = Window(
            row_counts(self.skip, execution, "SKIP"), row_counts(self.limit, execution, "LIMIT")
        )
        if window.finished() and not self.exhaust:
            return
        rest: Execution | None = execution.limited(self._wanted(window, execution))
        while rest is not None:
            begun, rest = rest, None
            for chunk in self.input.stream(begun):
                execution.budget.check()
                cut = window.apply(chunk, execution.partition)
                if cut is not None:
                    yield cut
                elif self.ordered and execution.partition is not None:
                    rest = _behind(begun, chunk, window)
                    if rest is not None:
                        break
                if window.finished() and not self.exhaust:
                    return

    def _wanted(self, window: Window, execution: Execution) -> int:
        """How many rows of the input may be enough; 0: all are needed."""
        if self.exhaust or not (window.limits or execution.soon):
            return 0
        return max(window.limits or (execution.soon,)) + max(window.skips or (0,))


def _behind(execution: Execution, chunk: Chunk, window: Window) -> Execution | None:
    """The run for the outer rows behind that of ``chunk``, if it is of one only, which is done."""
    assert execution.partition is not None and window.limits is not None
    numbers = chunk.columns[execution.partition].data
    if numbers[0] != numbers[-1] or window.limits[numbers[0]]:
        return None
    argument = execution.argument
    outer = argument.columns[execution.partition].data
    start = int(np.searchsorted(outer, numbers[0], side="right"))
    return replace(execution, argument=argument.slice(start, argument.length))
