"""The hash join's table, which finds the matching rows for many keys at once.

Each distinct key gets an integer code, and the rows are sorted by that code. NumPy computes the
codes for a single column of integers, nodes or relationships. Other keys use a Python dictionary.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import count, repeat
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.grouping import Grouper, first_rows
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.base.layers import SLICE_KEYS
from rayft.graph.values.arrays import spans
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_tables import segments
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, objects, tighten
from rayft.graph.values.semantics import equals, group_key
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import CHUNK_ROWS, IntArray, Kind, Vector

_INTEGER_KINDS = {Kind.INT: int, Kind.NODE: NodeRef, Kind.RELATIONSHIP: RelationshipRef}
# The bytes per row with integer keys (arrays only), and with other keys (a dictionary).
_ARRAY_BYTES, _ENTRY_BYTES = 40, 120
_NO_CODE = -1


class JoinTable:
    """A hash join's table of rows by key. Keys match exactly if Cypher's ``=`` is true."""

    __slots__ = ("_codes", "_counts", "_integers", "_rows", "_starts")

    def __init__(self, keys: Sequence[Vector]) -> None:
        self._integers: Vector | None = None  # the distinct keys, ascending
        self._codes: dict[Any, int] = {None: _NO_CODE}
        if _are_integers(keys):
            rows = np.flatnonzero(~keys[0].null_mask())
            integers, codes = numbered(keys[0].data.take(rows))
            self._integers = Vector(keys[0].kind, integers)
        else:
            # The code of a key is the number of the first row that has it.
            codes = _mapped(self._codes.setdefault, _hashable(keys), count())
            rows = np.flatnonzero(codes != _NO_CODE)
            codes = codes.take(rows)
        self._rows = rows.take(np.argsort(codes, kind="stable"))
        self._counts = np.append(np.bincount(codes), 0)  # the extra 0 serves ``_NO_CODE`` (-1)
        self._starts = self._counts.cumsum() - self._counts

    @staticmethod
    def size_bytes(keys: Sequence[Vector]) -> int:
        """Estimate the memory of a table for these keys."""
        return len(keys[0]) * (_ARRAY_BYTES if _are_integers(keys) else _ENTRY_BYTES)

    def matches(self, keys: Sequence[Vector], most: int) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield matching (probe rows, table rows) in probe order, up to ``most`` per batch."""
        if self._integers is None:
            codes = _mapped(self._codes.get, _hashable(keys), repeat(_NO_CODE))
        else:
            codes = _places(self._integers, keys[0])
        for rows, offsets, counts in segments(self._counts.take(codes), repeat(most)):
            found = self._rows.take(spans(self._starts.take(codes[rows]) + offsets, counts))
            yield np.arange(rows.start, rows.stop).repeat(counts), found


def _mapped(code: Callable[[Any, int], int], keys: list[Any], defaults: Iterator[int]) -> IntArray:
    """Look up the code of each key, in slices so that other threads can run in between."""
    found, codes = np.empty(len(keys), np.int64), map(code, keys, defaults)
    for start in range(0, len(keys), SLICE_KEYS):
        some = found[start : start + SLICE_KEYS]
        some[:] = np.fromiter(codes, np.int64, len(some))
    return found


def _are_integers(keys: Sequence[Vector]) -> bool:
    return len(keys) == 1 and keys[0].kind in _INTEGER_KINDS


def _places(integers: Vector, keys: Vector) -> IntArray:
    """Return the index of each key in the sorted ``integers``, or ``_NO_CODE`` if it is absent."""
    if keys.kind is not integers.kind:
        keys = tighten([_as_kind(value, integers.kind) for value in boxed(keys)])
    if keys.kind is not integers.kind or not len(integers):
        return np.full(len(keys), _NO_CODE)
    places = integers.data.searchsorted(keys.data)
    is_there = integers.data.take(places, mode="clip") == keys.data
    found: IntArray = np.where(is_there & ~keys.null_mask(), places, _NO_CODE)
    return found


def _as_kind(value: Any, kind: Kind) -> Any:
    """Convert a value to an equal one of ``kind``, such as 1.0 to 1; None if there is none."""
    if type(value) is float and value.is_integer() and -(2**63) <= value < 2**63:
        value = int(value)
    return value if type(value) is _INTEGER_KINDS[kind] else None


def _hashable(keys: Sequence[Vector]) -> list[Any]:
    """A hashable key for each row; ``None`` where it can equal nothing.

    ``group_key`` agrees with ``=`` on values that equal themselves. Values that do not (null, NaN,
    lists with nulls) get no key.
    """
    columns = list(map(_hashable_column, keys))
    if len(columns) == 1:
        return columns[0]
    return [None if None in row else row for row in zip(*columns, strict=True)]


def _hashable_column(vector: Vector) -> list[Any]:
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
