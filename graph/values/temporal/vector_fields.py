"""Vectorized field access and sort keys for temporal values (see ``vector.py``).

Days and months are counted from 1970. The results must equal those of the scalar functions.
"""

from collections.abc import Callable, Sequence
from functools import cache

import numpy as np

from rayft.graph.values.temporal.values import (
    DURATION_FIELDS,
    FRACTIONS,
    NANOS_PER_SECOND,
    SINGULARS,
    field_name,
    zone_name,
)
from rayft.graph.values.temporal.vector import (
    DAY,
    DAYS,
    MONTHS,
    NANOS,
    OFFSET,
    SECONDS,
    TICKS,
    ZONE,
    TemporalType,
    TemporalVector,
    as_cells,
)
from rayft.graph.values.vector import IntArray, Kind, Vector

_T = TemporalType
DATED = (_T.DATE, _T.LOCAL_DATETIME, _T.ZONED_DATETIME)
_CLOCKED = (_T.LOCAL_TIME, _T.ZONED_TIME, _T.LOCAL_DATETIME, _T.ZONED_DATETIME)
# The first day of the year 1 and the last day of 9999, counted from 1970-01-01.
_DAY_MIN = -719_162
_DAY_MAX = 2_932_896
# The limit on each part of a duration. This many seconds (272 years) still fit in 64 bits as
# nanoseconds.
_PART_MAX = 1 << 33
# Below this many rows, handling objects one by one is faster than converting them to cells.
_PACKED_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 16
_SECONDS_PER_MONTH = 2_629_746
# The days and months of 400 years, after which the calendar repeats.
_CYCLE = {"D": 146_097, "M": 4_800}
_TABLED_ROWS_MIN = 4_096  # tuning only; tests vary it from 1 to 16

_Column = Callable[[IntArray], IntArray]


def is_ordinary(vector: TemporalVector) -> bool:
    """Whether all values are in the range where 64-bit arithmetic on them cannot overflow."""
    cells = vector.cells if vector.cells.strides[0] else vector.cells[:1]  # a repeated constant
    if vector.type is _T.DURATION:
        return bool(cells.min(initial=0) > -_PART_MAX and cells.max(initial=0) < _PART_MAX)
    days = cells[:, DAY]
    return bool(days.min(initial=0) >= _DAY_MIN and days.max(initial=0) <= _DAY_MAX)


def cell_operands(*vectors: Vector) -> list[TemporalVector]:
    """Convert operands to equally long ``TemporalVector``s, for vectorized computation.

    Returns an empty list if the caller should compute row by row: there are too few rows, or an
    operand is not of one temporal type, has extreme values, or is the constant null.
    """
    length = max(map(len, vectors))
    if length < (2 if TemporalVector in map(type, vectors) else _PACKED_ROWS_MIN):
        return []
    found = []
    for vector in vectors:
        typed = as_cells(vector)
        if typed is None or not is_ordinary(typed) or (len(typed) == 1 and typed.null_mask()[0]):
            return []
        if len(typed) == 1:
            cells = np.broadcast_to(typed.cells, (length, 4))
            typed = TemporalVector(typed.type, cells, None, typed.zones)
        found.append(typed)
    return found


# the calendar


def month_of(days: IntArray) -> IntArray:
    """Convert days since 1970 to months since 1970."""
    return _converted(days, "D", "M")


def first_day(months: IntArray) -> IntArray:
    """Convert months since 1970 to their first days, in days since 1970."""
    return _converted(months, "M", "D")


def _converted(counts: IntArray, unit: str, to_unit: str) -> IntArray:
    """Convert between NumPy's units of time. A table is several times as fast for many values."""
    if len(counts) < _TABLED_ROWS_MIN:
        return counts.view(f"M8[{unit}]").astype(f"M8[{to_unit}]").view(np.int64)
    cycles = counts // _CYCLE[unit]
    found: IntArray = _cycle_table(unit, to_unit).take(counts - cycles * _CYCLE[unit])
    return found + cycles * _CYCLE[to_unit]


@cache
def _cycle_table(unit: str, to_unit: str) -> IntArray:
    return np.arange(_CYCLE[unit]).view(f"M8[{unit}]").astype(f"M8[{to_unit}]").view(np.int64)


def toward_zero(values: IntArray, unit: int) -> IntArray:
    """Divide and round toward zero, as Java does."""
    if unit == 1:
        return values
    quotient: IntArray = np.sign(values) * (np.abs(values) // unit)
    return quotient


def remainder(values: IntArray, unit: int) -> IntArray:
    """Return ``values % unit``. NumPy's division by a constant is several times as fast."""
    return values - values // unit * unit


def epoch_seconds(cells: IntArray) -> IntArray:
    """Each row's whole seconds since 1970. A value without a zone counts as UTC."""
    return cells[:, DAY] * 86_400 + cells[:, TICKS] // NANOS_PER_SECOND - cells[:, OFFSET]


def _monday(days: IntArray) -> IntArray:
    """Return the Monday of each day's week. Day 0, 1970-01-01, was a Thursday."""
    return (days + 3) // 7 * 7 - 3


# For each calendar unit, a function that truncates days to the first day of that unit.
UNIT_STARTS: dict[str, _Column] = {
    "year": lambda days: first_day(month_of(days) // 12 * 12),
    "quarter": lambda days: first_day(month_of(days) // 3 * 3),
    "month": lambda days: first_day(month_of(days)),
    "week": _monday,
    "day": lambda days: days,
}


# components


def _day_of(unit: str) -> _Column:
    """Return a function that gives each day's number within its ``unit``, from 1."""
    return lambda days: days - UNIT_STARTS[unit](days) + 1


_OF_DAYS: dict[str, _Column] = {
    "year": lambda days: month_of(days) // 12 + 1970,
    "quarter": lambda days: remainder(month_of(days), 12) // 3 + 1,
    "month": lambda days: remainder(month_of(days), 12) + 1,
    # A week belongs to the year of its Thursday (ISO 8601).
    "weekYear": lambda days: _OF_DAYS["year"](_monday(days) + 3),
    "week": lambda days: (_OF_DAYS["ordinalDay"](_monday(days) + 3) + 6) // 7,
    "day": _day_of("month"),
    "ordinalDay": _day_of("year"),
    **dict.fromkeys(("dayOfWeek", "weekDay"), _day_of("week")),
    **dict.fromkeys(("dayOfQuarter", "quarterDay"), _day_of("quarter")),
}
# For each component of a time of day: its unit in nanoseconds, and its modulus.
_OF_TICKS = {
    "hour": (3_600 * NANOS_PER_SECOND, 24),
    "minute": (60 * NANOS_PER_SECOND, 60),
    "second": (NANOS_PER_SECOND, 60),
    "millisecond": (1_000_000, 1_000),
    "microsecond": (1_000, 1_000_000),
    "nanosecond": (1, NANOS_PER_SECOND),
}


def component_vector(vector: TemporalVector, key: str) -> Vector | None:
    """Evaluate ``value.key`` for all rows; None if the caller must fall back to Python objects."""
    found = _component(vector.type, vector.cells, field_name(key)) if is_ordinary(vector) else None
    return None if found is None else Vector(Kind.INT, found, vector.present)


def _component(type: TemporalType, cells: IntArray, key: str) -> IntArray | None:
    if type is _T.DURATION:
        return _duration_component(cells, SINGULARS.get(key, key))
    if type in DATED and key in _OF_DAYS:
        return _OF_DAYS[key](cells[:, DAY])
    if type in _CLOCKED and key in _OF_TICKS:
        unit, count = _OF_TICKS[key]
        return remainder(cells[:, TICKS] // unit, count)
    if type is _T.ZONED_DATETIME and key in ("epochMillis", "epochSeconds"):
        millis = epoch_seconds(cells) * 1_000 + remainder(cells[:, TICKS] // 1_000_000, 1_000)
        return millis if key == "epochMillis" else toward_zero(millis, 1_000)
    return None


def _duration_component(cells: IntArray, key: str) -> IntArray | None:
    if key in FRACTIONS:
        return (cells[:, SECONDS] * NANOS_PER_SECOND + cells[:, NANOS]) // FRACTIONS[key]
    if key not in DURATION_FIELDS:
        return None
    part, unit, count = DURATION_FIELDS[key]
    whole = toward_zero(cells[:, part], unit)
    return np.fmod(whole, count) if count else whole


# order


def order_keys(vector: TemporalVector, others: Sequence[TemporalVector] = ()) -> list[IntArray]:
    """Return integer columns for sorting and comparing the values, the most significant first.

    The values must satisfy ``is_ordinary``. The keys are comparable with those of the vectors in
    ``others``. Null rows get 0.
    """
    cells = vector.cells
    if vector.type is _T.DURATION:
        length = cells[:, MONTHS] * _SECONDS_PER_MONTH + cells[:, DAYS] * 86_400 + cells[:, SECONDS]
        keys = [length, cells[:, NANOS], cells[:, MONTHS], cells[:, DAYS]]
    elif vector.type is _T.DATE:
        keys = [cells[:, DAY]]
    else:
        keys = [
            epoch_seconds(cells),
            remainder(cells[:, TICKS], NANOS_PER_SECOND),
            cells[:, OFFSET],
        ]
    names = sorted({zone_name(zone) or "" for each in (vector, *others) for zone in each.zones})
    if vector.type is _T.ZONED_DATETIME and len(names) > 1:
        ranks = [names.index(zone_name(zone) or "") for zone in vector.zones]
        keys.append(np.take(ranks, cells[:, ZONE], mode="clip"))
    return keys if vector.present is None else [key * vector.present for key in keys]
