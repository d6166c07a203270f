"""Finds the ids whose cells differ in two versions of a bitmap, a column or the relationship table.

Forks share the arrays and chunks that neither has written, so most are passed over by their
identity. Only this module of the folder knows how a root keeps its arrays.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile

import numpy as np

from rayft.graph.storage.chunked import CHUNK_BITS, CellChunk, Chunked
from rayft.graph.storage.columns import STRING, Column, Heap
from rayft.graph.storage.value_codec import encode_value
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

__all__ = ["Check", "changed_cells", "same_values"]

# Called between pieces of work. It raises an error to stop.
Check = Callable[[], None]

# Values of two heaps that are compared, beyond the blocks that they share.
_COMPARED_VALUES_MAX = 16_384


def changed_cells(old: Chunked | None, new: Chunked | None, check: Check) -> IntArray:
    """Ascending ids, among which are all whose cells differ. None stands for an empty array."""
    found = [np.empty(0, dtype=np.int64)]
    if old is new:
        return found[0]
    before, after = ({} if array is None else array.chunks.copy() for array in (old, new))
    # The cell of a string or an object is its number in a heap, and means nothing in another.
    diverged = None
    if isinstance(old, Column) and isinstance(new, Column):
        diverged = _first_difference(old.heap, new.heap)
    for number in sorted(before.keys() | after.keys()):
        first, second = before.get(number), after.get(number)
        if first is second:
            continue
        if first is None or second is None:
            offsets = np.flatnonzero((first or after[number]).arrays[0])
        elif _are_known_equal(first, second, diverged is None):
            continue
        else:
            offsets = _changed_offsets(first, second, diverged)
        check()
        found.append(offsets + (number << CHUNK_BITS))
    return np.concatenate(found)


def _first_difference(first: Heap, second: Heap) -> int | None:
    """The number from which two heaps may have different values; None if one continues the other.

    Roots that shared a heap have one each after a restart, made of mostly the same blocks.
    """
    if first is second:
        return None
    start, stop = 1, min(first.filled(), second.filled())
    for one, other in zip(first.written.pages, second.written.pages, strict=False):
        if one.block.name != other.block.name:
            break
        start = one.first + one.count
    end = min(stop, start + _COMPARED_VALUES_MAX)
    numbers = np.arange(start, end)
    same = map(_is_same, first.peek(numbers).tolist(), second.peek(numbers).tolist())
    agreed = start + sum(takewhile(bool, same))
    return None if agreed >= stop else agreed


def _are_known_equal(first: CellChunk, second: CellChunk, one_heap: bool) -> bool:
    """Whether two chunks are equal by what is kept with them, so that neither must be read."""
    if first.digest is not None and first.digest == second.digest:
        return True
    one, other = first.stored, second.stored
    if one is None or other is None or not one_heap:
        return False
    return (one.base.name, one.patch) == (other.base.name, other.patch)


def _changed_offsets(first: CellChunk, second: CellChunk, diverged: int | None) -> IntArray:
    (edits, arrays), (other_edits, other_arrays) = first.layers(), second.layers()
    if arrays is other_arrays and diverged is None:
        return np.array(sorted(edits.keys() | other_edits.keys()), dtype=np.int64)
    arrays, other_arrays = first.arrays, second.arrays
    differs = np.logical_or.reduce([a != b for a, b in zip(arrays, other_arrays, strict=True)])
    if diverged is not None:
        differs |= (arrays[0] >= STRING) & (arrays[1] >= diverged)
    return np.flatnonzero(differs)


def same_values(first: Vector, second: Vector) -> BoolArray:
    """Where two columns would be stored alike: 1 differs from 1.0, and NaN equals NaN."""
    same: BoolArray
    if first.kind is second.kind is Kind.STRING:
        same = first.data == second.data
    elif first.kind is second.kind and first.typed:
        one, other = (
            v.data.view(np.int64) if v.kind is Kind.FLOAT else v.data for v in (first, second)
        )
        null = first.null_mask()
        same = (null == second.null_mask()) & (null | (one == other))
    else:
        pairs = zip(first.to_list(), second.to_list(), strict=True)
        same = np.array([_is_same(*pair) for pair in pairs], dtype=np.bool_)
    return same


def _is_same(one: object, other: object) -> bool:
    if one is other or one is None or other is None:
        return one is other
    if type(one) is str:
        return one == other
    return encode_value(one) == encode_value(other)
