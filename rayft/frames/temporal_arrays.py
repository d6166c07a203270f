"""Converts a result's column of times, date-times or durations directly to an Arrow array.

Such a column arrives as a matrix of integers (``bolt/temporal_columns.py``). ``arrow_tables.py``
uses this fast path so that it need not create a Python object for each value. The result is the
same as if it had, with the types of ``arrow_types.py``.

The matrix has a row for each value. Its column ``TICKS`` is the time of day in nanoseconds,
``OFFSET`` the offset from UTC, and ``ZONE`` an index into ``zone_names``. ``valid`` is the bitmap
of the rows that are not null.
"""

from functools import reduce
from typing import Any

import numpy as np
import pyarrow as pa

from rayft.bolt.columns import WireColumn
from rayft.bolt.temporal_columns import TemporalCells
from rayft.frames.arrow_types import join_types, timestamp_type
from rayft.graph.values.temporal.values import NANOS_PER_SECOND
from rayft.graph.values.temporal.vector import OFFSET, TICKS, ZONE, TemporalType
from rayft.graph.values.temporal.vector_fields import epoch_seconds
from rayft.graph.values.temporal.vector_text import duration_parts
from rayft.graph.values.vector import IntArray

_DURATION = pa.struct((name, pa.int64()) for name in ("months", "days", "seconds", "nanoseconds"))
_DATE_TIMES = (TemporalType.LOCAL_DATETIME, TemporalType.ZONED_DATETIME)


def temporal_column_type(column: WireColumn) -> Any:
    """Return the inferred type (see ``arrow_types.py``) of a received temporal column."""
    temporals: TemporalCells = column.parts[0]
    if not len(rows := np.flatnonzero(column.present())):
        return pa.null()
    if temporals.type is TemporalType.DURATION:
        return _DURATION
    if temporals.type is TemporalType.ZONED_TIME:
        return pa.string()
    cells = temporals.cells
    has_nanoseconds = bool((cells[:, TICKS] % 1_000).any())
    if temporals.type is TemporalType.LOCAL_TIME:
        return pa.time64("ns" if has_nanoseconds else "us")
    # Two values tell whether the column has one zone: the first, and the first that differs.
    # Give each row a code for its zone. The lowest bit marks a nonzero offset without a zone name.
    zones = 2 * cells[:, ZONE][rows]
    if None in temporals.zone_names:
        zones += (zones == 2 * temporals.zone_names.index(None)) & (cells[:, OFFSET][rows] != 0)
    samples = temporals.values(rows[sorted({0, int((zones != zones[0]).argmax())})])
    distance = int(abs(_microseconds(cells)).max())
    return reduce(join_types, [timestamp_type(one, distance, has_nanoseconds) for one in samples])


def temporal_array(column: WireColumn, kind: Any) -> Any:
    """Convert a column to the storage type ``kind``. Returns None if that needs its objects."""
    temporals: TemporalCells = column.parts[0]
    cells = temporals.cells
    valid = None if column.valid is None else pa.py_buffer(column.valid)
    if temporals.type is TemporalType.DURATION and kind == _DURATION:
        fields = [_of_counts(part, pa.int64(), valid) for part in duration_parts(cells)]
        return pa.Array.from_buffers(kind, column.count, [valid], children=fields)
    is_time = temporals.type is TemporalType.LOCAL_TIME and pa.types.is_time(kind)
    if not is_time and not (temporals.type in _DATE_TIMES and pa.types.is_timestamp(kind)):
        return None
    counts = _microseconds(cells)
    if kind.unit == "ns":
        counts = counts * 1_000 + cells[:, TICKS] % 1_000
    return _of_counts(counts, kind, valid)


def _microseconds(cells: IntArray) -> IntArray:
    """The microseconds since 1970 of each date-time, or since midnight of each local time."""
    return epoch_seconds(cells) * 1_000_000 + cells[:, TICKS] % NANOS_PER_SECOND // 1_000


def _of_counts(counts: IntArray, kind: Any, valid: Any) -> Any:
    return pa.Array.from_buffers(kind, len(counts), [valid, pa.py_buffer(counts)])
