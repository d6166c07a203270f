"""Kernels that parse dates and times, or write them as texts of one width (see ``kernels.py``).

Arrow's ``strftime`` is slower than this, which fills the columns of a matrix of bytes.
"""

import re
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.arrow_texts import (
    byte_lengths,
    from_buffers,
    text_array,
    text_bytes,
    to_vector,
)
from rayft.graph.values.temporal.values import NANOS_PER_SECOND
from rayft.graph.values.temporal.vector import DAY, TICKS, TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_fields import first_day, is_ordinary, month_of
from rayft.graph.values.temporal.vector_parse import parsed_bytes
from rayft.graph.values.vector import Vector

# One part of a pattern: a repeated letter such as "yyyy", the quoted T, or any other character.
_PART = re.compile(r"([a-zA-Z])\1*|'T'|.", re.DOTALL)
_LITERALS = {"'T'": "T", **{mark: mark for mark in "-/.:, _"}}
_PATTERN_CHARS_MAX = 40
_DATED = (TemporalType.DATE, TemporalType.LOCAL_DATETIME, TemporalType.ZONED_DATETIME)


def parsed(type: TemporalType, context: Context, column: Vector, *pattern: Any) -> Vector | None:
    """Parse texts in the usual forms of ISO 8601."""
    if pattern or (texts := text_array(column)) is None:
        return None
    return parsed_bytes(text_bytes(texts), byte_lengths(texts), type, "T", True)


def iso_texts(context: Context, column: Vector) -> Vector | None:
    """Write dates as ``toString`` does."""
    is_date = isinstance(column, TemporalVector) and column.type is TemporalType.DATE
    return formatted(context, column) if is_date else None


def formatted(context: Context, column: Vector, pattern: Any = "yyyy-MM-dd") -> Vector | None:
    """Write dates or date-times of the years 1 to 9999 by a pattern of numeric fields."""
    if not isinstance(column, TemporalVector) or column.type not in _DATED:
        return None
    if type(pattern) is not str or len(pattern) > _PATTERN_CHARS_MAX or not is_ordinary(column):
        return None
    days = np.ascontiguousarray(column.cells[:, DAY])
    months = month_of(days)
    fields = {"yyyy": months // 12 + 1970, "MM": months % 12 + 1}
    if fields["yyyy"].min() < 1 or fields["yyyy"].max() > 9999:
        return None
    fields["dd"] = days - first_day(months) + 1
    if column.type is not TemporalType.DATE and not {*pattern}.isdisjoint("Hms"):
        seconds = column.cells[:, TICKS] // NANOS_PER_SECOND
        fields |= {"HH": seconds // 3_600, "mm": seconds // 60 % 60, "ss": seconds % 60}
    parts = [match[0] for match in _PART.finditer(pattern)]
    if not parts or "''" in pattern or not {*parts} <= {*fields, *_LITERALS}:
        return None
    width = sum([len(_LITERALS.get(part, part)) for part in parts])
    context.budget.expect(width * len(days))
    # Each row is one text. The loop fills one character position of all rows at a time.
    matrix = np.empty((len(days), width), np.uint8)
    byte_columns = iter(matrix.T)
    for part in parts:
        if part in _LITERALS:
            next(byte_columns)[:] = ord(_LITERALS[part])
            continue
        numbers = fields[part].astype(np.uint16)
        for power in reversed(range(len(part))):
            next(byte_columns)[:] = numbers // 10**power % 10 + ord("0")
    return to_vector(from_buffers(np.arange(0, matrix.size + 1, width), matrix.ravel()))
