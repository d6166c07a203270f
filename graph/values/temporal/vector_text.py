"""Formats a whole column of dates, times or durations as ISO 8601 text.

It works on the integer cells of a ``TemporalVector`` (``vector.py``), and gives the same text as
``temporal_text`` does for single objects.
"""

from collections.abc import Sequence
from operator import add
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.values.temporal.values import NANOS_PER_SECOND, duration_text, offset_text
from rayft.graph.values.temporal.vector import (
    DAY,
    NANOS,
    OFFSET,
    SECONDS,
    TICKS,
    ZONE,
    TemporalType,
)
from rayft.graph.values.vector import IntArray


class _DurationParts(NamedTuple):
    months: int
    days: int
    seconds: int
    nanoseconds: int


def duration_parts(cells: IntArray) -> IntArray:
    """The four fields of durations as their objects have them: nanoseconds have the same sign."""
    fields = cells.T.copy()
    borrows = (fields[SECONDS] < 0) & (fields[NANOS] > 0)
    fields[SECONDS] += borrows
    fields[NANOS] -= borrows * NANOS_PER_SECOND
    return fields


def date_texts(days: IntArray) -> list[str]:
    """Write days since 1970, which must lie in the years 1 to 9999."""
    return _iso_texts(days.astype("M8[D]"), 0, 10)


def cell_texts(kind: TemporalType, cells: IntArray, zone_names: Sequence[str | None]) -> list[str]:
    """Write values that satisfy ``is_ordinary``."""
    if kind is TemporalType.DURATION:
        parts: Any = map(_DurationParts, *duration_parts(cells).tolist())
        return list(map(duration_text, parts))
    if kind is TemporalType.DATE:
        return date_texts(cells[:, DAY])
    seconds, nanos = np.divmod(cells[:, TICKS], NANOS_PER_SECOND)
    start = len("1970-01-01T") if kind <= TemporalType.ZONED_TIME else 0
    texts = _iso_texts((cells[:, DAY] * 86_400 + seconds).astype("M8[s]"), start, 19)
    if nanos.any():
        # Adding 10**9 pads the nanoseconds with zeros. The leading 1 is then cut off.
        fractions = map(str, (nanos + NANOS_PER_SECOND).tolist())
        pairs = zip(texts, fractions, strict=True)
        texts = [f"{text}.{digits[1:]}".rstrip("0").removesuffix(".") for text, digits in pairs]
    if kind in (TemporalType.LOCAL_TIME, TemporalType.LOCAL_DATETIME):
        return texts
    names = zone_names if kind is TemporalType.ZONED_DATETIME else [None]
    # Format each distinct pair of an offset and a zone only once.
    keys = cells[:, OFFSET] * len(names) + cells[:, ZONE] % len(names)
    keys, places = np.unique(keys, return_inverse=True)
    endings = []
    for key in keys.tolist():
        offset, zone = divmod(key, len(names))
        endings.append(offset_text(offset) + (f"[{names[zone]}]" if names[zone] else ""))
    return list(map(add, texts, map(endings.__getitem__, places.tolist())))


def _iso_texts(moments: Any, start: int, stop: int) -> list[str]:
    """The characters from ``start`` to ``stop`` of NumPy's text for each of the moments."""
    lines = moments.astype(f"S{stop + 1}").view(np.uint8).reshape(-1, stop + 1)
    lines[:, stop] = ord("\n")
    texts: list[str] = lines[:, start:].tobytes().decode().splitlines()
    return texts
