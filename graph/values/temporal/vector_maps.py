"""Vectorized ``date(map)``, ``datetime(map)`` and ``duration(map)``, for maps of integers.

Each function returns None for unsupported keys, nulls, and invalid or extreme values. The caller
then falls back to the scalar functions, which define the correct results.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np

from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.temporal.values import NANOS_PER_SECOND, UTC
from rayft.graph.values.temporal.vector import (
    DAY,
    DAYS,
    MONTHS,
    NANOS,
    SECONDS,
    TICKS,
    TemporalType,
    TemporalVector,
)
from rayft.graph.values.temporal.vector_fields import first_day, is_ordinary
from rayft.graph.values.vector import IntArray, Kind, Vector

_RANGES = {
    "year": (1, 9999),
    "month": (1, 12),
    "day": (1, 31),
    "hour": (0, 23),
    "minute": (0, 59),
    "second": (0, 59),
}
_PER_SECOND = {"epochSeconds": 1, "epochMillis": 1_000}
# For each key of ``duration(map)``: the part of the duration that it adds to, and its multiplier.
_AMOUNTS = {
    "years": (MONTHS, 12),
    "months": (MONTHS, 1),
    "weeks": (DAYS, 7),
    "days": (DAYS, 1),
    "hours": (SECONDS, 3_600),
    "minutes": (SECONDS, 60),
    "seconds": (SECONDS, 1),
    "milliseconds": (NANOS, 1_000_000),
}
_AMOUNT_MAX = 1 << 40


def _integers(maps: Vector) -> dict[str, IntArray]:
    """Return each map key's column; an empty dict unless all values are non-null integers."""
    if not isinstance(maps, MapVector):
        return {}
    fields = {key: maps.get(key) for key in maps.keys}
    if not all(v and v.kind is Kind.INT and not v.null_mask().any() for v in fields.values()):
        return {}
    return {key: vector.data for key, vector in fields.items()}


def wall_clock(fields: Mapping[str, IntArray]) -> tuple[IntArray, Any] | None:
    """Convert columns of year, month, ... second to (days since 1970, nanoseconds of the day).

    A missing field takes its lowest value. Returns None if any value is out of range.
    """
    values: list[Any] = [fields.get(name, low) for name, (low, _) in _RANGES.items()]
    for numbers, (low, high) in zip(values, _RANGES.values(), strict=True):
        if np.min(numbers) < low or np.max(numbers) > high:
            return None
    year, month, day, hour, minute, second = values
    months = (year - 1970) * 12 + month - 1
    days = first_day(months) + day - 1
    if (days >= first_day(months + 1)).any():
        return None
    return days, (hour * 3_600 + minute * 60 + second) * NANOS_PER_SECOND


def moments_of(maps: Vector, type: TemporalType) -> TemporalVector | None:
    """Evaluate ``date``, ``localdatetime`` or ``datetime`` on maps; None if unsupported."""
    fields = _integers(maps)
    is_zoned = type is TemporalType.ZONED_DATETIME
    names = list(_RANGES)[: 3 if type is TemporalType.DATE else None]
    if is_zoned and len(fields) == 1 and fields.keys() <= _PER_SECOND.keys():
        ((unit, counts),) = fields.items()
        days, rest = np.divmod(counts, 86_400 * _PER_SECOND[unit])
        ticks = rest * (NANOS_PER_SECOND // _PER_SECOND[unit])
    elif fields and set(fields) == set(names[: len(fields)]) and (clock := wall_clock(fields)):
        days, ticks = clock
    else:
        return None
    cells = np.zeros((len(maps), 4), np.int64, order="F")
    cells[:, DAY], cells[:, TICKS] = days, ticks
    found = TemporalVector(type, cells, None, (UTC if is_zoned else None,))
    return found if is_ordinary(found) else None


def durations_of(maps: Vector) -> TemporalVector | None:
    """Evaluate ``duration(map)`` on a column of maps; None if they are unsupported."""
    fields = _integers(maps)
    if not fields or not fields.keys() <= _AMOUNTS.keys():
        return None
    cells = np.zeros((len(maps), 4), np.int64, order="F")
    for name, amounts in fields.items():
        if amounts.min() < -_AMOUNT_MAX or amounts.max() > _AMOUNT_MAX:
            return None
        part, factor = _AMOUNTS[name]
        cells[:, part] += amounts * factor
    carry, cells[:, NANOS] = np.divmod(cells[:, NANOS], NANOS_PER_SECOND)
    cells[:, SECONDS] += carry
    found = TemporalVector(TemporalType.DURATION, cells)
    return found if is_ordinary(found) else None
