"""Set operations on arrays of ids, by sorting.

Since NumPy 2.3, ``numpy.unique`` uses a hash table for integers, and holds the interpreter lock
while it does. Four million ids take 4.6 s, and block other threads for half a second at a time. A
server that applies a large transaction would miss heartbeats and lose its leadership. Sorting the
same ids takes 0.1 s and lets other threads run.
"""

from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import BoolArray, IntArray

# The number of lookup table cells that can be filled and scanned in the time of sorting one id.
_CELLS_PER_ID = 16  # tuning only; tests vary it from 0 to 4


def is_ascending(ids: npt.NDArray[Any]) -> bool:
    """Whether each id is greater than the one before it."""
    return not np.count_nonzero(ids[1:] <= ids[:-1])


def distinct[Integers: np.signedinteger[Any]](ids: npt.NDArray[Integers]) -> npt.NDArray[Integers]:
    """Return the ids sorted and without repeats; ``ids`` itself if it is so already."""
    if len(ids) < 2 or is_ascending(ids):
        return ids
    ordered = np.sort(ids)
    is_first = np.empty(len(ordered), dtype=np.bool_)
    is_first[0] = True
    np.not_equal(ordered[1:], ordered[:-1], out=is_first[1:])
    return ordered.compress(is_first)  # several times as fast as indexing by an irregular mask


def numbered(ids: IntArray) -> tuple[IntArray, IntArray]:
    """Return the sorted distinct ids, and a new array with each id's index among them.

    ``[9, 4, 9]`` gives ``[4, 9]`` and ``[1, 0, 1]``.
    """
    if len(ids) < 2 or is_ascending(ids):
        return ids, np.arange(len(ids))
    low = int(ids.min())
    span = int(ids.max()) - low + 1
    if span > _CELLS_PER_ID * len(ids):
        distinct_ids = distinct(ids)
        return distinct_ids, distinct_ids.searchsorted(ids)
    # The ids lie close together, so a table of their range replaces the sort.
    offsets = ids - low
    is_present = np.zeros(span, dtype=np.bool_)
    is_present[offsets] = True
    present = np.flatnonzero(is_present)
    if len(present) < span:
        index_of_offset = np.empty(span, dtype=np.min_scalar_type(len(present)))
        index_of_offset[present] = np.arange(len(present), dtype=index_of_offset.dtype)
        offsets[:] = index_of_offset.take(offsets)
    present += low
    return present, offsets


def among(ids: IntArray, others: IntArray) -> BoolArray:
    """Whether each of ``ids`` is in ``others``, which must be ascending and distinct."""
    if not len(others):
        return np.zeros(len(ids), dtype=np.bool_)
    found: BoolArray = others.take(others.searchsorted(ids), mode="clip") == ids
    return found


def without(ids: IntArray, others: IntArray) -> IntArray:
    """The ``ids`` that are not among ``others``. ``ids`` must be ascending and distinct."""
    kept: IntArray = ids[~among(ids, distinct(others))]
    return kept


def common(ids: IntArray, others: IntArray) -> IntArray:
    """The intersection of two arrays of ascending, distinct ids."""
    found: IntArray = ids[among(ids, others)]
    return found


def disjoint(ids: IntArray, others: IntArray) -> bool:
    """Whether two lists of ids, each ascending and distinct, have none in common."""
    if len(ids) > len(others):
        ids, others = others, ids
    return not bool(among(ids, others).any())
