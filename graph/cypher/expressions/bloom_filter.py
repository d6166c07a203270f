"""A Bloom filter with one hash function, for the (list number, value) pairs of an IN test.

Most tested values are not in the list. The filter rejects them in a few vectorized passes over
their integer and id fields, so that only the rest need a lookup.

``membership_columns.py`` uses it for ``value IN list`` where rows have different lists. The *list
number* says which list a row searches. A value may be a map or list with several *fields*.
"""

from typing import Any

import numpy as np

from rayft.graph.values.nested.structs import StructVector
from rayft.graph.values.vector import IntArray, Kind, Vector

# The filter's size in one-byte slots: slots per member, the minimum, and log2 of the maximum.
_SLOTS_PER_MEMBER = 16  # tuning only; tests vary it from 1 to 4
_SLOTS_MIN = 1 << 15  # tuning only; tests vary it from 2 to 16
_SLOT_BITS_MAX = 22
# Fibonacci hashing multiplies by 2**64 divided by the golden ratio.
_FACTOR = np.uint64(0x9E3779B97F4A7C15)
_HASHED_KINDS = (Kind.INT, Kind.NODE, Kind.RELATIONSHIP)


class BloomFilter:
    """Rejects (list number, value) pairs that were certainly not added.

    Values are rejected only if they have the same map keys and kinds as all members. Otherwise
    equal values, such as 1 and 1.0, could have different hashes.
    """

    __slots__ = ("_bits", "_is_used", "_layouts")

    def __init__(self, members: int) -> None:
        self._bits = min((_SLOTS_PER_MEMBER * members + _SLOTS_MIN).bit_length(), _SLOT_BITS_MAX)
        self._is_used = np.zeros(1 << self._bits, np.bool_)
        self._layouts: set[Any] = set()

    def add(self, numbers: IntArray, values: Vector) -> None:
        layout, columns = _layout_and_integers(values)
        self._layouts.add(layout)
        self._is_used[self._slots(numbers, columns)] = True

    def candidates(self, numbers: IntArray, values: Vector) -> IntArray:
        """The rows whose pair may have been added. Rows with a null value may be missing."""
        layout, columns = _layout_and_integers(values)
        if not columns or self._layouts != {layout}:
            return np.arange(len(numbers))
        return np.flatnonzero(self._is_used.take(self._slots(numbers, columns)))

    def _slots(self, numbers: IntArray, columns: list[IntArray]) -> IntArray:
        """Hash each row's list number and integer fields to a position in ``_is_used``."""
        mixed = numbers.astype(np.uint64) * _FACTOR
        for column in columns:
            mixed += column.astype(np.uint64)
            mixed *= _FACTOR
        mixed >>= np.uint64(64 - self._bits)
        return mixed.view(np.int64)


def _layout_and_integers(values: Vector) -> tuple[Any, list[IntArray]]:
    """Return a vector's layout (its keys and field kinds), and its integer and id columns."""
    keys, fields = (
        (values.keys, values.fields) if isinstance(values, StructVector) else ((), [values])
    )
    layout = keys, *[field.kind for field in fields]
    return layout, [field.data for field in fields if field.kind in _HASHED_KINDS]
