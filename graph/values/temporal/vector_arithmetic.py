"""Vectorized addition, difference and truncation of temporal values (see ``vector.py``).

The operands come from ``cell_operands``. Each function returns None for unsupported operands. It
also takes ``single``, the reference implementation for one row of objects. Rows near a daylight
saving transition use ``single``, so those rules exist in one place.
"""

from collections.abc import Callable
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np

from rayft.graph.values.temporal.values import NANOS_PER_DAY, NANOS_PER_SECOND, whole_zone
from rayft.graph.values.temporal.vector import (
    DAY,
    OFFSET,
    TICKS,
    ZONE,
    TemporalType,
    TemporalVector,
    pack,
)
from rayft.graph.values.temporal.vector_fields import (
    DATED,
    UNIT_STARTS,
    epoch_seconds,
    first_day,
    is_ordinary,
    month_of,
    remainder,
    toward_zero,
)
from rayft.graph.values.temporal.zone_offsets import CHANGING, steady_offsets
from rayft.graph.values.vector import IntArray, Vector

_T = TemporalType
Single = Callable[..., Any]
_UNIT_TICKS = {
    "hour": 3_600 * NANOS_PER_SECOND,
    "minute": 60 * NANOS_PER_SECOND,
    "second": NANOS_PER_SECOND,
    None: 1,
}


class _Clocks:
    """Looks up the UTC offsets for a column of date-times.

    ``unsure`` marks the rows whose offset cannot be told from the day alone, as near a daylight
    saving transition.
    """

    def __init__(self, moments: TemporalVector) -> None:
        self._cells = moments.cells
        self.zones = tuple(zone and whole_zone(zone) for zone in moments.zones)
        self.unsure = np.zeros(len(moments), dtype=np.bool_)

    def offsets(self, days: IntArray) -> IntArray:
        """Return the UTC offset of each row's zone on ``days[row]``, and update ``unsure``."""
        found = self._cells[:, OFFSET].copy()
        for place, zone in enumerate(self.zones):
            if isinstance(zone, ZoneInfo):
                rows = np.flatnonzero(self._cells[:, ZONE] == place)
                self.unsure[rows] |= steady_offsets(zone, self._cells[rows, DAY]) != found[rows]
                found[rows] = steady_offsets(zone, days[rows])
        self.unsure |= found == CHANGING
        return found

    def result(
        self, type: TemporalType, columns: tuple[Any, ...], single: Single, *given: TemporalVector
    ) -> Vector | None:
        """Build the result vector from integer ``columns``.

        Rows marked as ``unsure`` are recomputed from the operands ``given`` by the scalar function
        ``single``.
        """
        present = ~np.logical_or.reduce([operand.null_mask() for operand in given])
        cells = np.zeros((len(present), 4), dtype=np.int64, order="F")
        for place, column in enumerate(columns):
            cells[:, place] = column
        zones = self.zones if type is _T.ZONED_DATETIME else (None,)
        found = TemporalVector(type, cells, None if present.all() else present, zones)
        if not is_ordinary(found):
            return None
        rows = np.flatnonzero(self.unsure & present)
        if not len(rows):
            return found
        others = pack(list(map(single, *(operand.take(rows).to_list() for operand in given))))
        if others is None:
            return found
        places = np.arange(len(found))
        places[rows] = len(found) + np.arange(len(rows))
        return Vector.concat([found, others]).take(places)


def _divided(values: IntArray, unit: int) -> tuple[IntArray, IntArray]:
    """Like ``np.divmod``, which is several times as slow."""
    quotients = values // unit
    return quotients, values - quotients * unit


def _add_months(days: IntArray, months: IntArray) -> IntArray:
    """Add months to days since 1970. A day that the new month lacks becomes its last day."""
    if not months.any():
        return days
    month = month_of(days)
    same = first_day(month + months) + days - first_day(month)
    return np.minimum(same, first_day(month + months + 1) - 1)


def moved(values: TemporalVector, by: TemporalVector, sign: int, single: Single) -> Vector | None:
    """Add durations to dates or date-times, or subtract them if ``sign`` is -1."""
    if values.type not in DATED or by.type is not _T.DURATION:
        return None
    cells = values.cells
    clocks = _Clocks(values)
    is_constant = not by.cells.strides[0]
    months, days, seconds, fraction = sign * (by.cells[:1] if is_constant else by.cells).T
    nanos = seconds * NANOS_PER_SECOND + fraction
    day = _add_months(cells[:, DAY], months) + days
    if values.type is _T.DATE:
        day += toward_zero(nanos, NANOS_PER_DAY)
        return clocks.result(_T.DATE, (day,), single, values, by)
    nanos = nanos + cells[:, TICKS]
    # Seconds pass in real time, so the clock shifts by any change of the offset meanwhile.
    offsets = clocks.offsets(day + nanos // NANOS_PER_DAY)
    nanos += (offsets - clocks.offsets(day)) * NANOS_PER_SECOND
    more, ticks = _divided(nanos, NANOS_PER_DAY)
    columns = day + more, ticks, offsets, cells[:, ZONE]
    return clocks.result(values.type, columns, single, values, by)


def truncated(
    values: TemporalVector, type: TemporalType, unit: str | None, single: Single
) -> Vector | None:
    """Convert dates or date-times to ``type``, truncated to ``unit`` if one is given."""
    if values.type not in DATED or (type is _T.ZONED_DATETIME and values.type is not type):
        return None
    cells = values.cells
    clocks = _Clocks(values)
    columns: tuple[Any, ...]
    if unit in UNIT_STARTS or (unit is None and type is _T.DATE):
        columns = UNIT_STARTS[unit or "day"](cells[:, DAY]), 0
    elif unit in _UNIT_TICKS and type is not _T.DATE:
        columns = cells[:, DAY], cells[:, TICKS] // _UNIT_TICKS[unit] * _UNIT_TICKS[unit]
    else:
        return None
    if type is _T.ZONED_DATETIME:
        columns += clocks.offsets(columns[0]), cells[:, ZONE]
    return clocks.result(type, columns, single, values)


def distance(a: TemporalVector, b: TemporalVector, unit: str, single: Single) -> Vector | None:
    """Compute the duration from ``a`` to ``b`` for each row; None if the types are unsupported.

    ``unit`` is "months", "days", "seconds", or "all" for a duration with all three parts.
    """
    if a.type not in DATED or b.type not in DATED:
        return None
    clocks = _Clocks(a if a.type is _T.ZONED_DATETIME else b)
    if a.type is b.type is _T.DATE and unit == "days":
        return clocks.result(_T.DURATION, (0, b.cells[:, DAY] - a.cells[:, DAY]), single, a, b)
    # Both operands as seconds since 1970. One without a zone takes the zone of the other.
    start, end = (
        epoch_seconds(v.cells)
        - (0 if v.type is _T.ZONED_DATETIME else clocks.offsets(v.cells[:, DAY]))
        for v in (a, b)
    )
    day = a.cells[:, DAY]
    ticks = a.cells[:, TICKS]
    fraction = remainder(b.cells[:, TICKS], NANOS_PER_SECOND)
    months = days = np.zeros(len(a), dtype=np.int64)
    if unit != "seconds":
        # Count whole months and then whole days on the local clock. The seconds take the rest.
        end_day, second = _divided(end + clocks.offsets(b.cells[:, DAY]), 86_400)
        later = np.sign(second * NANOS_PER_SECOND + fraction - ticks)
        if unit != "days":
            last = day + _whole_days(end_day - day, later)
            months = toward_zero(_in_long_months(last) - _in_long_months(day), 32)
            day = _add_months(day, months)
        if unit != "months":
            days = _whole_days(end_day - day, later)
        if unit != "all":
            return clocks.result(_T.DURATION, (months, days), single, a, b)
        start = (day + days) * 86_400 + ticks // NANOS_PER_SECOND - clocks.offsets(day + days)
    carry, nanos = _divided(fraction - remainder(ticks, NANOS_PER_SECOND), NANOS_PER_SECOND)
    return clocks.result(_T.DURATION, (months, days, end - start + carry, nanos), single, a, b)


def _whole_days(days: IntArray, later: IntArray) -> IntArray:
    """Reduce a difference of dates to complete days: Monday 18:00 to Wednesday 06:00 is one day.

    ``later`` is the sign of the end's time of day minus the start's.
    """
    return np.where(np.sign(days) == -later, days + later, days)


def _in_long_months(days: IntArray) -> IntArray:
    """Number the days as if each month had 32, so that a difference / 32 counts whole months."""
    month = month_of(days)
    return month * 32 + days - first_day(month)
