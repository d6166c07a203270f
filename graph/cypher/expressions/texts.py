"""Operations on dictionary-encoded strings (``values/text_vector.py``).

An operation whose other operands are constants is computed once for each distinct code, and its
results are kept for the later chunks of the run, unless a write may change those constants.

Equality and IN compare codes, and substring tests search the stored bytes
(``storage/cells/heap_texts.py``).

A ``TextVector`` holds an integer *code* for each row, and a *dictionary* that maps codes to
strings. The code 0 means null. So ``toUpper(n.city)`` over a million rows with fifty cities needs
only fifty conversions. ``HeapTexts`` is the dictionary of a stored column.

The caches are in ``context.cache``. Their keys pair the expression ``node`` with the function or
class that owns the entry. ``context.may_hold_entities`` says that a write could change a constant.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from itertools import accumulate
from typing import TypeGuard

import numpy as np

from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Compiled, Context
from rayft.graph.storage.cells.heap_texts import HeapTexts, TextSearch
from rayft.graph.values.arrow_texts import text_array, to_vector
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.text_vector import (
    CODED_ROWS_MIN,
    Dictionary,
    TextList,
    TextVector,
    distinct_codes,
)
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

Operation = Callable[[Vector], Vector]

# An operation caches its results for later chunks. These are the limits on the number of those
# results, and on the total length of their strings.
_CACHED_RESULTS_MAX = 32_768  # tuning only; tests vary it from 0 to 16
_CACHED_CHARS_MAX = 1 << 20  # tuning only; tests vary it from 0 to 64
# ``_CACHE_BYTES`` is the typical size of one operation's cache. ``_HELD_BYTES_MAX`` limits all
# caches and code tables of a run. A code table is an array with one entry for each dictionary code.
_CACHE_BYTES = 2 << 20
_HELD_BYTES_MAX = 128 << 20
_CODE_BYTES = 128  # the typical size of one result
# The maximum number of entries in a code table, per row of the chunk.
_TABLE_ENTRIES_PER_ROW = 4_096
# An operation builds no code table until it has seen this many rows, unless the rows far
# outnumber the column's distinct strings.
_FIRST_ROWS = 4_096  # tuning only; tests vary it from 0 to 16
# A kernel takes whole dictionaries of up to this size, once it has seen so many rows for each code.
_WHOLE_CODES_MAX = 1 << 20  # tuning only; tests vary it from 0 to 64
_ROWS_PER_CODE = 4  # tuning only; tests vary it from 0 to 2


def is_coded(vector: Vector) -> TypeGuard[TextVector]:
    """Whether a vector is dictionary-encoded, and long enough to be worth processing by codes."""
    return type(vector) is TextVector and len(vector.codes) >= CODED_ROWS_MIN


def unless_null(passed: BoolArray, vector: TextVector) -> Vector:
    """Turn the results of a string test into a BOOL vector that is null for null strings."""
    return Vector(Kind.BOOL, passed, None if vector.codes.all() else vector.codes != 0)


def text_codes(
    node: Compiled, vector: TextVector, texts: Callable[[], list[str]], context: Context
) -> IntArray | None:
    """Look up an operation's constant strings in the vector's dictionary; return sorted codes.

    Returns None if comparing codes cannot replace comparing the strings.
    """
    dictionary = vector.dictionary
    if not isinstance(dictionary, HeapTexts) or not dictionary.is_distinct:
        return None
    cached_dictionary, count, codes = context.cache.get((node, text_codes), (None, 0, None))
    # The statement itself may have added one of the strings since they were looked up.
    is_stale = cached_dictionary != dictionary or int(vector.codes.max()) >= count
    if is_stale or context.may_hold_entities(node.parameters):
        count = dictionary.heap.filled()
        codes = dictionary.codes_of(texts())
        codes = None if codes is None else np.sort(codes)
        context.cache[node, text_codes] = dictionary, count, codes
    found: IntArray | None = codes
    return found


def searched(
    node: Compiled, operator: str, vector: TextVector, text: str, context: Context
) -> Vector | None:
    """Evaluate a predicate such as ``vector CONTAINS text`` by searching the stored bytes.

    Returns None if the strings are not the store's, or if a cached search is unsuitable here.
    """
    dictionary = vector.dictionary
    if not isinstance(dictionary, HeapTexts) or context.may_hold_entities(node.parameters):
        return None
    search: TextSearch | None = context.cache.get((node, TextSearch))
    if search is None or search.dictionary != dictionary:
        size_bytes = dictionary.code_count
        if _count_rows_and_test_if_few(node, vector, context) or not _reserve_table(
            node, vector, size_bytes, context
        ):
            return None
        search = context.cache[node, TextSearch] = TextSearch(dictionary, operator, text)
    return unless_null(search.holds(vector.codes, context.deadline_check), vector)


def in_case(vector: TextVector, case: Callable[[str], str]) -> TextVector | None:
    """Return a view of stored strings that lazily converts them to lower or upper case.

    Returns None unless the dictionary is the store's, and has many short strings.
    """
    dictionary = vector.dictionary
    if not isinstance(dictionary, HeapTexts) or dictionary.case is not None:
        return None
    heap = dictionary.heap
    # With few distinct strings, the caller converts each one once. Long strings must be charged to
    # the memory budget when they are created.
    if not dictionary.is_large or heap.has_large or heap.size_bytes > LARGE_VALUE * heap.count:
        return None
    return TextVector(vector.codes, HeapTexts(heap, case))


def for_each_text(
    node: Compiled, vector: TextVector, operation: Operation, context: Context
) -> Vector:
    """Apply an operation once per distinct string. Its result must depend only on that string."""
    if context.may_hold_entities(node.parameters):
        return _once_per_distinct(vector, operation)
    cached_results: _ResultCache | None = context.cache.get((node, _ResultCache))
    if cached_results is None or cached_results.dictionary != vector.dictionary:
        if _count_rows_and_test_if_few(node, vector, context):
            return operation(Vector(Kind.STRING, vector.data))
        if not _reserve_table(
            node, vector, 4 * vector.dictionary.code_count + _CACHE_BYTES, context
        ):
            return _once_per_distinct(vector, operation)
        cached_results = context.cache[node, _ResultCache] = _ResultCache(vector.dictionary)
    return cached_results.of(vector, operation)


def for_dictionaries[Table](
    node: Hashable,
    vectors: Sequence[Vector],
    kernel: Callable[[Vector], Table | None],
    context: Context,
) -> list[Table] | None:
    """Apply a kernel once to all strings of some dictionaries, and look up each vector's results.

    Returns None unless the rows so far outnumber those strings, as the pairs of a join do. The
    kernel's table is kept under the key ``node``, so it must depend only on the strings.
    """
    coded = [vector for vector in vectors if is_coded(vector)]
    if len(coded) < len(vectors):
        return None
    sizes = {vector.dictionary: vector.dictionary.code_count - 1 for vector in coded}
    cached_sizes, rows, table = context.cache.get((node, for_dictionaries), (None, 0, None))
    if cached_sizes != list(sizes.items()):
        rows = 0
        table = None
    rows += sum(map(len, coded))
    count = sum(sizes.values())
    if table is None and rows >= _ROWS_PER_CODE * count and 0 < count <= _WHOLE_CODES_MAX:
        room = min(_HELD_BYTES_MAX, context.budget.left_bytes)
        texts = _reserve_table(node, coded[0], _CODE_BYTES * count, context, room) and _all_texts(
            sizes
        )
        # False records a failed attempt, so that it is not repeated. None means not tried yet.
        table = (texts and kernel(texts)) or False
    context.cache[node, for_dictionaries] = list(sizes.items()), rows, table
    if not table:
        return None
    # The table has the results for one dictionary after another, without the code 0.
    starts = dict(zip(sizes, accumulate(sizes.values(), initial=-1), strict=False))
    found = [table.take(vector.codes + starts[vector.dictionary]) for vector in coded]
    return [
        each if vector.codes.all() else each.with_nulls(vector.codes != 0)
        for each, vector in zip(found, coded, strict=True)
    ]


def _all_texts(sizes: dict[Dictionary, int]) -> Vector | None:
    """The strings of dictionaries; None if they are large, or if a heap has other values, too."""
    if any(isinstance(one, HeapTexts) and one.heap.size_bytes > _HELD_BYTES_MAX for one in sizes):
        return None
    with suppress(TypeError):
        arrays = [text_array(TextVector(np.arange(size) + 1, one)) for one, size in sizes.items()]
        parts = [part for array in arrays if array and (part := to_vector(array))]
        return Vector.concat(parts) if len(parts) == len(sizes) else None
    return None


def _count_rows_and_test_if_few(node: Compiled, vector: TextVector, context: Context) -> bool:
    """Count the rows that an operation has seen; return whether a cache is not yet worthwhile."""
    rows = context.cache[node, _count_rows_and_test_if_few] = context.cache.get(
        (node, _count_rows_and_test_if_few), 0
    ) + len(vector)
    return bool(rows < min(_FIRST_ROWS, 4 * vector.dictionary.code_count))


def _reserve_table(
    node: Hashable,
    vector: TextVector,
    size_bytes: int,
    context: Context,
    room_bytes: int = _HELD_BYTES_MAX,
) -> bool:
    """Reserve ``size_bytes`` for an operation's code table, or return False if that is too much.

    The reservation replaces any earlier one of the same operation.
    """
    held: dict[Hashable, int] = context.cache.setdefault(_reserve_table, {})
    if vector.dictionary.code_count > _TABLE_ENTRIES_PER_ROW * len(vector):
        return False
    if sum(held.values()) - held.get(node, 0) + size_bytes > room_bytes:
        return False
    held[node] = size_bytes
    return True


def _once_per_distinct(vector: TextVector, operation: Operation) -> Vector:
    """Apply an operation to the distinct strings of one chunk, without any cache."""
    codes, places = distinct_codes(vector.codes)
    return operation(vector.decoded(codes)).take(places)


class _ResultCache:
    """Caches an operation's results by string code while they are few, small and of one kind."""

    __slots__ = ("_chars", "_is_full", "_places", "_results", "_texts", "dictionary")

    def __init__(self, dictionary: Dictionary) -> None:
        self.dictionary = dictionary
        # For each code, its position in ``_results`` plus 1, or 0 if it is not cached.
        self._places = np.zeros(0, dtype=np.int32)
        self._results: Vector | None = None
        self._texts = TextList()
        self._chars = 0
        self._is_full = False

    def of(self, vector: TextVector, operation: Operation) -> Vector:
        """The operation's result for each row. Only strings that are not cached are computed."""
        codes = vector.codes
        if not self._is_full:
            self._grow_places()
            places = self._places.take(codes)
            if not places.all():
                new_codes, new_places = distinct_codes(codes[places == 0])
                results = operation(vector.decoded(new_codes))
                # If the cache is full but all rows were new, ``results`` already covers them.
                if not self._add_results(new_codes, results) and len(new_places) == len(codes):
                    return results.take(new_places)
                places = self._places.take(codes)
            if not self._is_full and self._results is not None:
                return self._results.take(np.subtract(places, 1, dtype=np.int64))
        return _once_per_distinct(vector, operation)

    def _grow_places(self) -> None:
        """Grow ``_places``, so that it has an entry for every code of the dictionary."""
        count = self.dictionary.code_count
        if len(self._places) < count:
            places = np.zeros(count + count // 8, dtype=np.int32)
            places[: len(self._places)] = self._places
            self._places = places

    def _add_results(self, codes: IntArray, results: Vector) -> bool:
        """Cache the results for new codes. If they do not fit, stop caching and return False."""
        before = self._results
        count = len(codes) + (0 if before is None else len(before))
        if results.kind is Kind.STRING:
            self._chars += sum(map(len, filter(None, results.data.tolist())))
        is_small = results.kind is not Kind.OBJECT or isinstance(results, TemporalVector)
        fits = is_small and (before is None or before.kind is results.kind)
        if not fits or count > _CACHED_RESULTS_MAX or self._chars > _CACHED_CHARS_MAX:
            self._is_full = True
            self._results = None
            return False
        if results.kind is Kind.STRING:
            results = self._texts.add(results)
        self._results = results if before is None else Vector.concat([before, results])
        self._places[codes] = np.arange(count - len(codes) + 1, count + 1)
        return True
