"""Reads heap values as a column, and caches the columns of the segments that scans read.

A *segment* is a range of ``_SEGMENT_VALUES`` consecutive heap numbers. Its column is an array of
Arrow or a ``TemporalVector``, of which a scan then needs only a slice. The value of a number never
changes, and an erasure makes a new heap, so the cache needs no invalidation. It shares the limit of
``stored_values.DECODED``.

A *heap* stores a column's strings and objects by number (``heap.py``), the older ones encoded in
pages. Heap numbers start at 1, so the segments start at 1, ``_SEGMENT_VALUES + 1``, and so on. A
``Form`` says how to decode values into one kind of column: strings, lists or temporal values.

``heap_column`` is the entry point. It groups the wanted numbers by segment, reads each group from
the cache or else by ``form.read``, and joins the results.
"""

from collections import Counter
from collections.abc import Callable
from itertools import pairwise
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import DECODED, StoredValues
from rayft.graph.values import arrow_texts
from rayft.graph.values.vector import IntArray

_SEGMENT_VALUES = 32_768  # tuning only; tests vary it from 2 to 64
# A segment is cached once the reads from it amount to 1 / _CACHED_PER_READ of its values.
_CACHED_PER_READ = 16  # tuning only; tests vary it from 1_000 to 1
# One read adds at most this many segments to the cache, so that it takes only milliseconds.
_CACHED_AT_ONCE = 8  # tuning only; tests vary it from 1 to 4
# Unsorted numbers are taken from a cached column of their whole range, if that range has at most
# this many values for each number that is read.
_SPANNED_PER_READ = 4  # tuning only; tests vary it from 0 to 8
# A segment for which there was no room is tried again after this many scans.
_SCANS_PER_ATTEMPT = 8


class Form(NamedTuple):
    """The functions that build, concatenate and slice one kind of column.

    ``read`` decodes heap values, of which all or none are stored in pages. ``join`` concatenates
    columns. Both return None if the values do not fit this kind of column. ``part`` returns a range
    of rows. The columns themselves must have ``take`` and ``nbytes``.
    """

    read: Callable[[Heap, IntArray], Any]
    join: Callable[[list[Any]], Any]
    part: Callable[[Any, int, int], Any] = lambda column, start, stop: column[start:stop]


class _SegmentCache:
    """The cached columns of one heap, by their form and the first number of their segment."""

    __slots__ = ("__weakref__", "cached_bytes", "columns", "reads")

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        # Maps (form, first heap number) to (count of values, column). The column is None if the
        # values do not fit the form. ``reads`` counts the values read while not cached.
        self.columns: dict[tuple[Form, int], tuple[int, Any]] = {}
        self.reads: Counter[tuple[Form, int]] = Counter()
        self.cached_bytes = 0

    def count_reads(
        self, heap: Heap, form: Form, groups: list[tuple[int, IntArray]], first_object: int
    ) -> None:
        """Count the reads of each segment that is not fully cached, and cache it if they suffice.

        ``groups`` has the first number of each segment, with the numbers that are read from it.
        """
        added = 0
        for first, segment_numbers in groups:
            stop = min(first + _SEGMENT_VALUES, first_object)
            cached_count, _ = self.columns.get((form, first), (0, None))
            if first < first_object and cached_count < stop - first:
                self.reads[form, first] += len(segment_numbers)
                is_due = self.reads[form, first] * _CACHED_PER_READ >= stop - first
                if is_due and added < _CACHED_AT_ONCE:
                    self.add(heap, form, first, stop)
                    added += 1

    def add(self, heap: Heap, form: Form, first: int, stop: int) -> None:
        """Cache the values from ``first`` to before ``stop``, if there is room for them."""
        column = form.read(heap, np.arange(first, stop))
        old_column = self.columns.get((form, first), (0, None))[1]
        added_bytes = (
            0
            if column is None
            else column.nbytes - (0 if old_column is None else old_column.nbytes)
        )
        if DECODED.admits(self, added_bytes, added_bytes):
            self.columns[form, first] = stop - first, column
            self.reads[form, first] = 0
        else:
            # The negative count puts off the next attempt.
            self.reads[form, first] = -_SCANS_PER_ATTEMPT * (stop - first)


_CACHES: WeakKeyDictionary[StoredValues, _SegmentCache] = WeakKeyDictionary()


def heap_column(heap: Heap, numbers: IntArray, form: Form) -> Any:
    """Read the values with ``numbers``, none of which is null; None unless all have the form."""
    # ``first_object`` is the first heap number that is not in a page. Only values in pages are
    # cached.
    first_object = heap.parts()[1]
    values = heap.values
    if not isinstance(values, StoredValues) or numbers.min() >= first_object:
        return form.read(heap, numbers)
    cache = _CACHES.get(values) or _CACHES.setdefault(values, _SegmentCache())
    low = int(numbers.min())
    high = int(numbers.max()) + 1
    # Shortcut for unsorted numbers in a short, fully cached range: read the range and index it.
    if high - low <= _SPANNED_PER_READ * len(numbers) and (numbers[1:] < numbers[:-1]).any():
        firsts = range(low - (low - 1) % _SEGMENT_VALUES, high, _SEGMENT_VALUES)
        if all(cache.columns.get((form, first), (0, None))[1] is not None for first in firsts):
            spanned = heap_column(heap, np.arange(low, high), form)
            if spanned is not None:
                return spanned.take(numbers - low)
    groups, order = _by_segment(numbers, first_object)
    cache.count_reads(heap, form, groups, first_object)
    # Read each group, from the cache if possible.
    parts = []
    size = 0
    for first, segment_numbers in groups:
        count, column = cache.columns.get((form, first), (0, None))
        is_cached = column is not None and segment_numbers.max() < first + count
        part = (
            _select_rows(form, column, segment_numbers - first)
            if is_cached
            else form.read(heap, segment_numbers)
        )
        if part is None or (size := size + part.nbytes) > arrow_texts.KERNEL_BYTES_MAX:
            return None
        parts.append(part)
    whole = parts[0] if len(parts) == 1 else form.join(parts)
    if whole is None or order is None:
        return whole
    # Undo the grouping, so that the rows are in the order of ``numbers``.
    places = np.empty_like(order)
    places[order] = np.arange(len(order))
    return whole.take(places)


def _by_segment(
    numbers: IntArray, first_object: int
) -> tuple[list[tuple[int, IntArray]], IntArray | None]:
    """Group numbers by their segment's first one. Those from ``first_object`` on are one group.

    Also returns the order of the grouped numbers, or None if it is unchanged.
    """
    lowest = (int(numbers.min()) - 1) // _SEGMENT_VALUES * _SEGMENT_VALUES + 1
    segment_starts = [
        *range(lowest, min(int(numbers.max()) + 1, first_object), _SEGMENT_VALUES),
        first_object,
    ]
    order = None
    if (numbers[1:] < numbers[:-1]).any():
        segments = (numbers - lowest) // _SEGMENT_VALUES
        segments[numbers >= first_object] = len(segment_starts) - 1
        if (segments[1:] < segments[:-1]).any():
            order = segments.astype(np.min_scalar_type(len(segment_starts))).argsort(kind="stable")
            numbers = numbers.take(order)
    # The numbers need not ascend within a group for this search.
    bounds = pairwise([*numbers.searchsorted(segment_starts).tolist(), len(numbers)])
    groups = zip(segment_starts, bounds, strict=True)
    return [(first, numbers[start:stop]) for first, (start, stop) in groups if start < stop], order


def _select_rows(form: Form, column: Any, rows: IntArray) -> Any:
    """Return the ``rows`` of a cached column, as a slice if they are consecutive."""
    start = rows.item(0)
    stop = start + len(rows)
    is_range = rows.item(-1) == stop - 1 and (rows[1:] > rows[:-1]).all()
    return form.part(column, start, stop) if is_range else column.take(rows)
