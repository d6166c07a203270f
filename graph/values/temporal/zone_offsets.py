"""Vectorized UTC offsets of a named time zone, looked up once for each distinct day."""

import datetime as native
from functools import lru_cache

import numpy as np

from rayft.graph.values.temporal.values import NANOS_PER_SECOND, UNIX_EPOCH_ORDINAL
from rayft.graph.values.temporal.wide_dates import like_ordinal
from rayft.graph.values.vector import IntArray

# Returned instead of an offset if the zone's offset changes on or near that day.
CHANGING = 1 << 20
# The number of days to check on each side of a day. Two zones differ by up to 36 hours.
_MARGIN_DAYS = 2


def steady_offsets(zone: native.tzinfo, days: IntArray) -> IntArray:
    """The zone's offset in seconds for each of ``days``, or ``CHANGING`` near a transition.

    Days are counted from 1970-01-01.
    """
    different, places = np.unique(days, return_inverse=True)
    return np.array([_steady(zone, day) for day in different.tolist()], dtype=np.int64)[places]


def local_offsets(zone: native.tzinfo, days: IntArray, ticks: IntArray) -> IntArray:
    """The zone's offset at each local time. A repeated hour resolves to its first occurrence."""
    offsets = steady_offsets(zone, days)
    for row in np.flatnonzero(offsets == CHANGING).tolist():
        offsets[row] = _offset(zone, days.item(row), ticks.item(row) // NANOS_PER_SECOND)
    return offsets


@lru_cache(maxsize=16_384)
def _steady(zone: native.tzinfo, day: int) -> int:
    around = range(day - _MARGIN_DAYS, day + _MARGIN_DAYS + 2)
    offsets = {_offset(zone, each, 0) for each in around}
    return offsets.pop() if len(offsets) == 1 else CHANGING


def _offset(zone: native.tzinfo, day: int, second: int) -> int:
    midnight = native.datetime.fromordinal(like_ordinal(day + UNIX_EPOCH_ORDINAL))
    offset = zone.utcoffset(midnight + native.timedelta(seconds=second))
    assert offset is not None
    return int(offset.total_seconds())
