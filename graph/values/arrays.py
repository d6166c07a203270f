"""Provides NumPy helpers that concatenate ranges, batch rows, sort by keys and deduplicate."""

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray, ObjectArray

# Below this many rows, sorting key by key is faster than packing the keys.
_PACKED_ROWS_MIN = 512  # tuning only; tests vary it from 1 to 16


def spans(starts: IntArray, counts: npt.NDArray[np.signedinteger[Any]]) -> IntArray:
    """Concatenate the index ranges that begin at ``starts`` and have the lengths ``counts``.

    For example, the starts [10, 20] and the counts [2, 3] give [10, 11, 20, 21, 22].
    """
    ends = counts.cumsum()
    index: IntArray = (starts - ends + counts).repeat(counts)
    index += np.arange(len(index))
    return index


def pieces(sizes: npt.NDArray[Any], total_max: int) -> Iterator[slice]:
    """Split rows into slices whose ``sizes`` add up to at most ``total_max``.

    A row that exceeds the limit gets a slice of its own.
    """
    ends = sizes.cumsum()
    start = 0
    while start < len(ends):
        done = ends[start - 1] if start else 0
        stop = max(int(ends.searchsorted(done + total_max, side="right")), start + 1)
        yield slice(start, stop)
        start = stop


def distinct_objects(values: ObjectArray) -> tuple[ObjectArray, IntArray]:
    """Deduplicate objects by identity.

    Returns a new array of the distinct objects, and each input row's index in that array.
    """
    if len(values) < 2:
        return values.copy(), np.zeros(len(values), np.int64)
    ids = np.fromiter(map(id, values.tolist()), np.int64, len(values))
    if (ids == ids[0]).all():
        return values[:1].copy(), np.zeros(len(values), np.int64)
    ids, places = np.unique(ids, return_inverse=True)
    rows = np.empty(len(ids), np.int64)
    rows[places] = np.arange(len(places))
    return values.take(rows), places


def stable_order(keys: Sequence[npt.NDArray[Any]]) -> IntArray:
    """Return the permutation that sorts rows stably by several numeric keys.

    The most significant key comes first. No key may contain NaN.

    NumPy's ``sort`` of integers is several times faster than its ``argsort``. So this is a radix
    sort from the least significant digit. Each pass packs a digit and the row's position into one
    integer, and sorts those integers.
    """
    rows = len(keys[0])
    if rows < _PACKED_ROWS_MIN:
        return np.lexsort(keys[::-1])
    shift = rows.bit_length()
    order = None
    for digit in _digits(keys, 63 - shift):
        packed = digit if order is None else digit.take(order)
        packed <<= shift
        packed |= np.arange(rows)
        packed.sort()
        packed &= (1 << shift) - 1
        order = packed if order is None else order.take(packed)
    return np.arange(rows) if order is None else order


def _digits(keys: Sequence[npt.NDArray[Any]], bits: int) -> Iterator[IntArray]:
    """Yield the keys as radix digits of ``bits`` bits each, the least significant first.

    Each key contributes only as many bits as its range of values needs.
    """
    digit = np.zeros(len(keys[0]), np.int64)
    used = 0
    for key in keys[::-1]:
        if key.dtype.kind == "f":
            key = (key + 0.0).view(np.int64)  # the addition turns -0.0 into 0.0
            # Flip negative floats, whose bit patterns sort in reverse.
            key ^= (key >> 63) & (2**63 - 1)
        low = int(key.min())
        width = (int(key.max()) - low).bit_length()
        rest = np.subtract(key, low, dtype=np.int64) if width else key
        while width:
            some = min(width, bits - used)
            digit |= (rest & ((1 << some) - 1)) << used
            rest >>= some
            width = width - some
            used = used + some
            if used == bits:
                yield digit
                digit = np.zeros(len(key), np.int64)
                used = 0
    if used:
        yield digit
