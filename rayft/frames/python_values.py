"""Converts the Python values in query parameters to graph values.

``plain`` accepts all types that Neo4j's driver accepts, and more. It converts them as follows:

datetime.date, time, datetime, timedelta     the temporal types, also of subclasses
NumPy scalars and arrays                     numbers, strings, temporal values; lists of them
pandas Timestamp, Timedelta, NaT and NA      temporal values, null
Series, indexes and arrays                   lists, with null for a missing value
frames of pandas, polars and Arrow           lists with a map for each row
any Mapping, set, range, generator's list    maps and lists
dataclasses; paths                           maps of their fields; strings
"""

import datetime as native
import os
from collections.abc import Mapping, Sequence, Set
from fractions import Fraction
from functools import lru_cache
from typing import Any

import numpy as np

from rayft.frames.frame import Frame, cell_value, fields_as_map, is_frame, series_values
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.from_python import (
    PYTHON_TEMPORALS,
    temporal_from_python,
    time_span,
)

_EPOCH = native.datetime(1970, 1, 1)
# NumPy's units of time. Its own conversions between them overflow without an error.
_MONTHS_OF_UNIT = {"Y": 12, "M": 1}
_SECONDS_OF_UNIT: dict[str, int | Fraction] = {
    "W": 604_800,
    "D": 86_400,
    "h": 3_600,
    "m": 60,
    "s": 1,
    "ms": Fraction(1, 10**3),
    "us": Fraction(1, 10**6),
    "ns": Fraction(1, 10**9),
    "ps": Fraction(1, 10**12),
    "fs": Fraction(1, 10**15),
    "as": Fraction(1, 10**18),
    "generic": Fraction(1, 10**9),
}


def plain(value: Any) -> Any:
    """Convert a value to types that PackStream has. Other values are returned unchanged."""
    kind = type(value)
    if kind in _PLAIN:
        return value
    if kind is native.date:
        return _driver_date(value)
    if kind is list or kind is tuple:
        is_plain = _PLAIN.issuperset(map(type, value))
        return list(value) if is_plain else [plain(item) for item in value]
    if kind is dict:
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, (np.ndarray, np.generic)):
        return _of_numpy(value)
    if kind in driver.TEMPORALS:
        return value
    if is_frame(value):
        frame = Frame.of(value)
        return plain(frame.rows(0, frame.row_count))
    if kind.__module__.partition(".")[0] == "pandas":
        return _of_pandas(value)
    values = series_values(value)
    return _of_other(value) if values is None else plain(values)


_PLAIN = frozenset((type(None), bool, int, float, str, bytes, bytearray))


# Cached, because dates repeat and are slow to construct.
@lru_cache(maxsize=50_000)
def _driver_date(value: native.date) -> driver.Date:
    return driver.Date.from_native(value)


def _of_other(value: Any) -> Any:
    if isinstance(value, PYTHON_TEMPORALS):
        return temporal_from_python(value)
    if isinstance(value, Mapping):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, (Set, Sequence)) and not isinstance(value, (str, bytes, bytearray)):
        return value if isinstance(value, driver.Point) else [plain(item) for item in value]
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    converted = fields_as_map(value)
    return value if converted is value else plain(converted)


def _of_numpy(value: Any) -> Any:
    """Convert a NumPy array to a list, and a NumPy scalar to a Python value."""
    kind = value.dtype.kind
    fields = value.dtype.names
    # NumPy's kinds "m" and "M" are durations and date-times. ``fields`` marks a record array.
    if kind not in "mM" and not fields:
        return plain((value.astype("float64") if kind == "f" else value).tolist())
    if value.ndim:
        return [_of_numpy(item) for item in value]
    if fields:
        return [plain(value[name]) for name in fields]
    if value != value:  # NaT
        return None
    unit, multiple = np.datetime_data(value.dtype)
    count = int(value.astype("int64")) * multiple
    if kind == "m" and unit in _MONTHS_OF_UNIT:
        return driver.Duration(months=count * _MONTHS_OF_UNIT[unit])
    if kind == "m":
        return time_span(_nanoseconds(count, unit))
    try:
        return _moment(count, unit)
    except OverflowError, ValueError:
        raise ValueError(f"{value} is not within the years 1 to 9999") from None


def _nanoseconds(count: int, unit: str) -> int:
    seconds = _SECONDS_OF_UNIT[unit]
    return count * 10**9 * seconds.numerator // seconds.denominator


def _moment(count: int, unit: str) -> driver.Date | driver.DateTime:
    """Return the date or date-time that is ``count`` units after the start of 1970."""
    if unit in _MONTHS_OF_UNIT:
        years, months = divmod(count * _MONTHS_OF_UNIT[unit], 12)
        return driver.DateTime.from_native(
            _EPOCH.replace(year=_EPOCH.year + years, month=1 + months)
        )
    seconds, rest = divmod(_nanoseconds(count, unit), 10**9)
    moment = _EPOCH + native.timedelta(seconds=seconds)
    if unit == "D":
        return driver.Date.from_native(moment.date())
    return driver.DateTime.from_native(moment).replace(nanosecond=rest)


def _of_pandas(value: Any) -> Any:
    name = type(value).__name__
    if name in ("NaTType", "NAType"):
        return None
    if isinstance(value, PYTHON_TEMPORALS):
        return temporal_from_python(value)
    if name == "MultiIndex":
        return plain(list(value))
    if not hasattr(value, "isna"):
        return cell_value(value)
    cells = zip(value, value.isna(), strict=True)  # the value is a Series, an Index or an array
    return [None if is_missing else plain(cell_value(cell)) for cell, is_missing in cells]
