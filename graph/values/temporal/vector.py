"""Dates, times and durations of one type as an array of integers.

An object of ``neo4j.time`` takes microseconds to make. A ``TemporalVector`` is an OBJECT vector
that makes its objects only when somebody reads ``data``. Code that knows the class computes with
``cells`` instead, which has a row of four integers for each value:

* a date, time or date-time: ``DAY`` since 1970-01-01 and ``TICKS`` (nanoseconds since midnight) on
  its own clock, ``OFFSET`` in seconds east of Greenwich, and ``ZONE``, a position in ``zones``.
  What the type lacks is 0.
* a duration: ``MONTHS``, ``DAYS``, ``SECONDS`` and ``NANOS``, which is from 0 to 999,999,999.

The row of a null is unspecified.
"""

from collections.abc import Iterator, Sequence
from datetime import tzinfo
from enum import IntEnum
from functools import lru_cache
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.arrays import distinct_objects, stable_order
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    local_nanos,
    offset_seconds,
)
from rayft.graph.values.temporal.wide_dates import date_of_ordinal
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

DAY, TICKS, OFFSET, ZONE = range(4)
MONTHS, DAYS, SECONDS, NANOS = range(4)
_MADE_AT_ONCE = 8_192  # tuning only; tests vary it from 1 to 16


class TemporalType(IntEnum):
    """Cypher's temporal types. Their numbers may be stored, so they must not change."""

    DATE = 0
    LOCAL_TIME = 1
    ZONED_TIME = 2
    LOCAL_DATETIME = 3
    ZONED_DATETIME = 4
    DURATION = 5


class TemporalVector(Vector):
    """Temporal values of one type. ``present`` is false for nulls, and None if there are none.

    If the values already exist as Python objects, ``source`` is the array that holds them, and each
    row's index in that array.
    """

    __slots__ = ("_objects", "_source", "cells", "present", "type", "zones")

    def __init__(
        self,
        type: TemporalType,
        cells: IntArray,
        present: BoolArray | None = None,
        zones: tuple[tzinfo | None, ...] = (None,),
        objects: npt.NDArray[Any] | None = None,
        source: tuple[npt.NDArray[Any], IntArray] | None = None,
    ) -> None:
        self.kind = Kind.OBJECT
        self.valid = None
        self.type = type
        self.cells = cells
        self.present = present
        self.zones = zones
        self._objects = objects
        self._source = source

    def _existing(self) -> npt.NDArray[Any] | None:
        """Return the values as Python objects if those exist already, and otherwise None."""
        if self._objects is None and self._source is not None:
            self._objects = self._source[0].take(self._source[1])
        return self._objects

    @property
    def data(self) -> npt.NDArray[Any]:  # type: ignore[override]  # no vector is ever changed
        if (objects := self._existing()) is None:
            objects = np.empty(len(self.cells), dtype=object)
            rows = np.flatnonzero(~self.null_mask())
            for start in range(0, len(rows), _MADE_AT_ONCE):
                some = rows[start : start + _MADE_AT_ONCE]
                some = some.take(stable_order([column[some] for column in self.cells.T]))
                cells = self.take(some).cells
                is_new = np.ones(len(some), np.bool_)
                # Build equal values only once, since expanding a pattern repeats rows.
                is_new[1:] = (cells[1:] != cells[:-1]).any(axis=1)
                made = np.fromiter(self._made(*cells[is_new].T.tolist()), object)
                objects[some] = made.take(is_new.cumsum() - 1)
            self._objects = objects
        return objects

    def _made(self, *columns: Sequence[int]) -> Iterator[Any]:
        """Build a ``neo4j.time`` object for each row of the four columns of ``cells``."""
        if self.type is TemporalType.DURATION:
            return map(_duration, *columns)
        dates = map(_date, columns[DAY])
        if self.type is TemporalType.DATE:
            return dates
        clocks = map(
            driver.Time.from_ticks, columns[TICKS], map(self.zones.__getitem__, columns[ZONE])
        )
        if self.type <= TemporalType.ZONED_TIME:
            return clocks
        return map(driver.DateTime.combine, dates, clocks)

    def __len__(self) -> int:
        return len(self.cells)

    @property
    def nbytes(self) -> int:
        return self.cells.nbytes

    def null_mask(self) -> BoolArray:
        return np.zeros(len(self), np.bool_) if self.present is None else ~self.present

    def take(self, rows: Any) -> TemporalVector:
        present = None if self.present is None else self.present[rows]
        source = self._source and (self._source[0], self._source[1][rows])
        objects = None if source or self._objects is None else self._objects[rows]
        if isinstance(rows, np.ndarray) and rows.dtype == np.int64 and self.cells.flags.forc:
            by_rows = self.cells.flags.c_contiguous  # ``take`` is faster than ``cells[rows]``
            cells = self.cells.take(rows, 0) if by_rows else self.cells.T.take(rows, 1).T
        else:
            cells = self.cells[rows]
        return TemporalVector(self.type, cells, present, self.zones, objects, source)

    def slice(self, start: int, stop: int) -> TemporalVector:
        return self.take(np.s_[start:stop])

    def with_nulls(self, valid: BoolArray) -> TemporalVector:
        return TemporalVector(self.type, self.cells, valid & ~self.null_mask(), self.zones)

    def adopted(self, other: Vector) -> Vector | None:
        return as_cells(other)

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [v for v in vectors if isinstance(v, TemporalVector) and v.type is self.type]
        if len(alike) < len(vectors):
            return Vector._concat(self, vectors)
        cells = np.concatenate([vector.cells for vector in alike])
        zones = self.zones
        if any(vector.zones != zones for vector in alike):
            # The vectors have different lists of zones. Merge those, and renumber the column.
            places: dict[tzinfo | None, int] = {}
            moved = [[places.setdefault(zone, len(places)) for zone in v.zones] for v in alike]
            pairs = zip(moved, alike, strict=True)
            cells[:, ZONE] = np.concatenate(
                [np.take(new, vector.cells[:, ZONE], mode="clip") for new, vector in pairs]
            )
            zones = tuple(places)
        nulls = np.concatenate([vector.null_mask() for vector in alike])
        joined = TemporalVector(self.type, cells, ~nulls if nulls.any() else None, zones)
        # Keep the Python objects if all parts have them already.
        sources = [vector._source for vector in alike if vector._source]
        if len(sources) == len(alike) and all(array is sources[0][0] for array, _ in sources):
            joined._source = sources[0][0], np.concatenate([places for _, places in sources])
        else:
            made = [objects for vector in alike if (objects := vector._existing()) is not None]
            joined._objects = np.concatenate(made) if len(made) == len(alike) else None
        return joined


@lru_cache(maxsize=40_000)  # the dates of birth of all living people
def _date(day: int) -> driver.Date:
    return date_of_ordinal(day + UNIX_EPOCH_ORDINAL)


def _duration(months: int, days: int, seconds: int, nanos: int) -> driver.Duration:
    return driver.Duration(months=months, days=days, nanoseconds=seconds * NANOS_PER_SECOND + nanos)


# Values of these types are recognized without importing the driver.
_PLAIN = frozenset((type(None), bool, int, float, str, bytes, list, tuple, dict))


def temporal_type(value: Any) -> TemporalType | None:
    """The type of a temporal value; None for any other value."""
    if type(value) in _PLAIN:
        return None
    if isinstance(value, driver.DateTime):
        return TemporalType.LOCAL_DATETIME if value.tzinfo is None else TemporalType.ZONED_DATETIME
    if isinstance(value, driver.Time):
        return TemporalType.LOCAL_TIME if value.tzinfo is None else TemporalType.ZONED_TIME
    if isinstance(value, driver.Date):
        return TemporalType.DATE
    return TemporalType.DURATION if isinstance(value, driver.Duration) else None


def as_cells(vector: Vector) -> TemporalVector | None:
    """Convert a vector to a ``TemporalVector``; None unless its values have one temporal type.

    An object that several rows share is converted only once.
    """
    if isinstance(vector, TemporalVector):
        return vector
    if type(vector) is not Vector or vector.kind is not Kind.OBJECT:
        return None
    if temporal_type(next((value for value in vector.data if value is not None), None)) is None:
        return None
    values, places = distinct_objects(vector.data)
    if (packed := pack(values.tolist())) is None:
        return None
    packed._objects = values
    return packed.take(places)


def pack(values: Sequence[Any]) -> TemporalVector | None:
    """Convert objects to a ``TemporalVector``.

    Returns None if all values are null, or the non-null values are not all of one temporal type.
    """
    type = temporal_type(next((value for value in values if value is not None), None))
    if type is None:
        return None
    zones: dict[tzinfo | None, int] = {}
    rows = []
    for value in values:
        if value is not None and temporal_type(value) is not type:
            return None
        rows.append((0, 0, 0, 0) if value is None else _cell(value, zones))
    try:
        cells = np.array(rows, dtype=np.int64)
    except OverflowError:  # one part of a duration may exceed 64 bits if another part cancels it
        return None
    present = np.array([value is not None for value in values], dtype=np.bool_)
    return TemporalVector(type, cells, None if present.all() else present, tuple(zones) or (None,))


def _cell(value: Any, zones: dict[tzinfo | None, int]) -> tuple[int, int, int, int]:
    """Convert a value to its row of four integers. A new zone is added to ``zones``."""
    if isinstance(value, driver.Duration):
        carry, nanos = divmod(value.nanoseconds, NANOS_PER_SECOND)
        return value.months, value.days, value.seconds + carry, nanos
    if isinstance(value, driver.Date):
        return value.to_ordinal() - UNIX_EPOCH_ORDINAL, 0, 0, 0
    nanos = value.ticks if isinstance(value, driver.Time) else local_nanos(value)
    day, ticks = divmod(nanos, NANOS_PER_DAY)
    return day, ticks, offset_seconds(value) or 0, zones.setdefault(value.tzinfo, len(zones))
