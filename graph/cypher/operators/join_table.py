"""The hash join's table, which finds the matching rows for many keys at once.

Each distinct key gets an integer code, and the rows are sorted by that code. NumPy computes the
codes for a column of integers, dates, nodes or relationships, and Arrow for many strings. Other
columns use a Python dictionary. With several columns, each pair of codes is numbered again.

For the table keys ``[7, 5, 7]``, the value 5 has the code 0, and 7 has the code 1. The rows sorted
by code are ``[1, 0, 2]``, so the matches of one probe key are a contiguous range of that array.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import count, repeat
from typing import Any

import numpy as np

from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.grouping import Grouper, first_rows
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.base.layers import SLICE_KEYS
from rayft.graph.values.arrays import spans, stable_order
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, where_present
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_tables import segments
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, objects, tighten
from rayft.graph.values.semantics import equals, group_key
from rayft.graph.values.temporal.vector import (
    DAY,
    TemporalType,
    TemporalVector,
    as_cells,
    temporal_type,
)
from rayft.graph.values.vector import CHUNK_ROWS, IntArray, Kind, Vector

_INTEGER_KINDS = {Kind.INT: int, Kind.NODE: NodeRef, Kind.RELATIONSHIP: RelationshipRef}
# The bytes per row of the table's arrays, and of each column's dictionary.
_ARRAY_BYTES = 40
_ENTRY_BYTES = 80
_NO_CODE = -1
# Arrow hashes the table's strings for each search, which pays up to this many for each key.
_HASHED_PER_KEY = 2  # tuning only; tests vary it from 0 to 8


class _Codes:
    """Numbers the distinct values of one column. A value that equals nothing has ``_NO_CODE``."""

    def __init__(self) -> None:
        self._integers: Vector | None = None  # the distinct values, ascending
        self._texts: Vector | None = None  # the distinct values
        self._objects: dict[Any, int] = {None: _NO_CODE}

    def assign(self, keys: Vector) -> IntArray:
        """Number the table's own values. Each code is less than the number of rows."""
        if keys.kind is Kind.STRING and type(keys) is not Vector and len(keys) >= KERNEL_ROWS_MIN:
            self._texts = kernels.distinct_texts(keys)
        if self._texts:
            return self.find(keys)
        if (integers := _integers(keys)) is None:
            return _mapped(self._objects.setdefault, _hashable(keys), count())
        rows = np.flatnonzero(~keys.null_mask())
        codes = np.full(len(keys), _NO_CODE)
        distinct, codes[rows] = numbered(integers.take(rows))
        self._integers = Vector(keys.kind, distinct)
        return codes

    def find(self, keys: Vector) -> IntArray:
        """Look up the codes of other values."""
        if texts := self._texts:
            pays = len(texts) <= _HASHED_PER_KEY * len(keys)
            if pays and (found := where_present([keys], partial(kernels.text_places, texts))):
                return np.where(found.null_mask(), _NO_CODE, found.data)
            # Fill the Python dictionary on its first use. It starts with only the entry for null.
            if len(self._objects) == 1:
                _mapped(self._objects.setdefault, texts.to_list(), count())
        if (known := self._integers) is None:
            return _mapped(self._objects.get, _hashable(keys), repeat(_NO_CODE))
        # Convert probe keys of another type, so that 1.0 finds 1, for example.
        if keys.kind is not known.kind or _integers(keys) is None:
            keys = tighten([_as_kind(value, known.kind) for value in boxed(keys)])
            keys = as_cells(keys) or keys
        if (integers := _integers(keys)) is None or not len(known):
            return np.full(len(keys), _NO_CODE)
        places = known.data.searchsorted(integers)
        is_there = known.data.take(places, mode="clip") == integers
        return np.where(is_there & ~keys.null_mask(), places, _NO_CODE)


class JoinTable:
    """A hash join's table of rows by key. Keys match exactly if Cypher's ``=`` is true."""

    def __init__(self, keys: Sequence[Vector]) -> None:
        self._length = len(keys[0])
        self._columns = [_Codes() for _ in keys]
        self._pairs = [_Codes() for _ in keys[1:]]
        codes = self._coded(keys, _Codes.assign)
        rows = np.flatnonzero(codes != _NO_CODE)
        codes = codes.take(rows)
        self._rows = rows.take(stable_order([codes]))
        self._counts = np.append(np.bincount(codes), 0)  # the extra 0 serves ``_NO_CODE`` (-1)
        self._starts = self._counts.cumsum() - self._counts

    def _coded(self, keys: Sequence[Vector], code: Callable[..., IntArray]) -> IntArray:
        """Combine all key columns into one code for each row.

        ``code`` is ``_Codes.assign`` for the table's own rows, and ``_Codes.find`` for probe rows.
        """
        codes, *others = map(code, self._columns, keys)
        for pairs, more in zip(self._pairs, others, strict=True):
            exist = np.minimum(codes, more) != _NO_CODE
            codes = code(pairs, Vector(Kind.INT, codes * self._length + more, exist))
        return codes

    @staticmethod
    def size_bytes(keys: Sequence[Vector]) -> int:
        """Estimate the memory of a table for these keys."""
        hashed = sum([_integers(key) is None for key in keys])
        return len(keys[0]) * (_ARRAY_BYTES + hashed * _ENTRY_BYTES)

    def matches(self, keys: Sequence[Vector], most: int) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield matching (probe rows, table rows) in probe order, up to ``most`` per batch."""
        codes = self._coded(keys, _Codes.find)
        for rows, offsets, counts in segments(self._counts.take(codes), repeat(most)):
            found = self._rows.take(spans(self._starts.take(codes[rows]) + offsets, counts))
            yield np.arange(rows.start, rows.stop).repeat(counts), found


def _mapped(code: Callable[[Any, int], int], keys: list[Any], defaults: Iterator[int]) -> IntArray:
    """Look up the code of each key, in slices so that other threads can run in between."""
    found = np.empty(len(keys), np.int64)
    codes = map(code, keys, defaults)
    for start in range(0, len(keys), SLICE_KEYS):
        some = found[start : start + SLICE_KEYS]
        some[:] = np.fromiter(codes, np.int64, len(some))
    return found


def _integers(keys: Vector) -> IntArray | None:
    """The numbers of integers, entities or dates; None for a vector of other values."""
    if isinstance(keys, TemporalVector) and keys.type is TemporalType.DATE:
        return keys.cells[:, DAY]
    return keys.data if keys.kind in _INTEGER_KINDS else None


def _as_kind(value: Any, kind: Kind) -> Any:
    """Convert a value to an equal one of ``kind``, such as 1.0 to 1; None if there is none."""
    if kind is Kind.OBJECT:
        return value if temporal_type(value) is TemporalType.DATE else None
    if type(value) is float and value.is_integer() and -(2**63) <= value < 2**63:
        value = int(value)
    return value if type(value) is _INTEGER_KINDS[kind] else None


def _hashable(vector: Vector) -> list[Any]:
    """A hashable key for each row; ``None`` where it can equal nothing.

    ``group_key`` agrees with ``=`` on values that equal themselves. Values that do not (null, NaN,
    lists with nulls) get no key.
    """
    if vector.kind in (Kind.STRING, Kind.INT):
        return vector.to_list()
    if len(vector) < NESTED_ROWS_MIN or not (vector.typed or isinstance(vector, TemporalVector)):
        return _keys(vector)
    keys = []
    for start in range(0, len(vector), CHUNK_ROWS):  # equal values become one object
        some = vector.slice(start, min(start + CHUNK_ROWS, len(vector)))
        groups, size = Grouper(1, keeps_keys=False).assign([some], len(some))
        keys += objects(_keys(some.take(first_rows(groups, 0, size)))).data.take(groups).tolist()
    return keys


def _keys(vector: Vector) -> list[Any]:
    return [group_key(v) if equals(v, v) is True else None for v in boxed(vector)]
