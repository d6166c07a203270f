"""Encodes and decodes a result column of times, date-times or durations, as arrays of integers.

The arrays are those of the engine's ``TemporalVector``.

Its data in a COLUMNS message (``columns.py``) is the number of its ``TemporalType``, the names of
its zones with null for a plain offset, and a buffer for each of the four fields. A buffer has 8
bytes for each row, and is null if all of them are zero.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.bolt.hydration import graph_hook
from rayft.bolt.versions import Dialect
from rayft.graph.values.temporal.values import NANOS_PER_SECOND, installed_zone, zone_name
from rayft.graph.values.temporal.vector import OFFSET, TICKS, ZONE, TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_fields import epoch_seconds
from rayft.graph.values.vector import IntArray

# The tag of each type's structure, and that of a date-time in a named zone (``hydration.py``).
_TAGS = dict(zip(TemporalType, b"DtTdIE", strict=True))
_NAMED_TAG = ord("i")


def temporal_data(vector: TemporalVector) -> list[Any]:
    """Encode values that satisfy ``is_ordinary``."""
    # The cells of a null may be those of another row, which must not be sent.
    present = ~vector.null_mask()
    cells = vector.cells * present[:, None]
    names: list[str | None] = []
    if vector.type is TemporalType.ZONED_DATETIME:
        # The vector may list the zones of other rows, too, which may be hidden from the user.
        used = np.flatnonzero(np.bincount(cells[:, ZONE].compress(present)))
        own = [_known_name(vector.zones[zone]) for zone in used.tolist()]
        names = sorted(set(own), key=str) or [None]
        places = np.zeros(len(vector.zones), np.int64)
        places[used] = list(map(names.index, own))
        cells[:, ZONE] = places.take(cells[:, ZONE]) * present
    elif vector.type is TemporalType.ZONED_TIME:
        cells[:, ZONE] = 0
    buffers = [field.astype("<i8").tobytes() if field.any() else None for field in cells.T]
    return [int(vector.type), names, *buffers]


def _known_name(zone: Any) -> str | None:
    name = zone_name(zone)
    return name if name is not None and installed_zone(name) is not None else None


@dataclass(frozen=True, slots=True)
class TemporalCells:
    """A received column. ``cells`` are as in a ``TemporalVector``, and zero for a null."""

    type: TemporalType
    zone_names: Sequence[str | None]
    cells: IntArray
    dialect: Dialect

    @staticmethod
    def of_data(
        dialect: Dialect, count: int, kind: int, names: list[Any], *buffers: bytes | None
    ) -> TemporalCells:
        fields = np.zeros((4, count), np.int64)
        for field, buffer in zip(fields, buffers, strict=True):
            if buffer is not None:
                field[:] = np.frombuffer(buffer, "<i8")
        return TemporalCells(TemporalType(kind), names, fields.T, dialect)

    def values(self, rows: Any) -> list[Any]:
        """Make the objects of some rows, as they would be read from a RECORD."""
        cells = self.cells[rows]
        fields: list[Any]
        if self.type is TemporalType.DURATION:
            fields = cells.T.tolist()
        elif self.type <= TemporalType.ZONED_TIME:
            fields = [cells[:, TICKS].tolist()]
        else:
            fields = [epoch_seconds(cells).tolist(), (cells[:, TICKS] % NANOS_PER_SECOND).tolist()]
        if self.type in (TemporalType.ZONED_TIME, TemporalType.ZONED_DATETIME):
            fields.append(cells[:, OFFSET].tolist())
        tags = [_TAGS[self.type]] * len(cells)
        if any(self.zone_names):
            for row, zone in enumerate(cells[:, ZONE].tolist()):
                if name := self.zone_names[zone]:
                    tags[row] = _NAMED_TAG
                    fields[-1][row] = name
        return list(map(graph_hook(self.dialect), tags, map(list, zip(*fields, strict=True))))
