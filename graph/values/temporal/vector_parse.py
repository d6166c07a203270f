"""Parses a column of ISO 8601 dates or date-times, without creating an object for each.

Texts of equal length become the rows of a byte matrix, in which each field has fixed columns.
Unusual forms and invalid texts are left to the scalar parser, which defines the correct results.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from rayft.graph.values.arrow_texts import Bytes
from rayft.graph.values.temporal.values import fixed_zone
from rayft.graph.values.temporal.vector import OFFSET, ZONE, TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_maps import wall_clock
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import IntArray

# Below this many strings, parsing one by one is faster.
_TEXTS_MIN = 32  # tuning only; tests vary it from 1 to 16
_FORM = re.compile(
    r"(?P<year>\d{4})-(?P<month>\d\d)-(?P<day>\d\d)"
    r"(?:(?P<gap>.)(?P<hour>\d\d):(?P<minute>\d\d)"
    r"(?::(?P<second>\d\d)(?:\.(?P<fraction>\d{1,9}))?)?"
    r"(?P<zone>Z|(?P<sign>[+-])(?P<hours>\d\d)(?::?(?P<minutes>\d\d))?)?)?"
)
_FORM_CHARS_MAX = len("2000-01-01T00:00:00.000000000+00:00")
_NUMBERS = _FORM.groupindex.keys() - {"gap", "zone", "sign"}


def parsed_cells(
    texts: Sequence[str | None], type: TemporalType, gaps: str = "T", *, in_utc: bool = False
) -> TemporalVector | None:
    """Parse ISO 8601 texts as ``type``; None if they are too few, or one does not fit ``_FORM``.

    ``gaps`` has the allowed separators before the time. With ``in_utc``, a missing zone means UTC.
    """
    if len(texts) < _TEXTS_MIN:
        return None
    lengths = np.array([-1 if text is None else len(text) for text in texts])
    if lengths.max() > _FORM_CHARS_MAX or not (joined := "".join(filter(None, texts))).isascii():
        return None
    return parsed_bytes(np.frombuffer(joined.encode(), np.uint8), lengths, type, gaps, in_utc)


def parsed_bytes(
    data: Bytes, lengths: IntArray, type: TemporalType, gaps: str, in_utc: bool
) -> TemporalVector | None:
    """Like ``parsed_cells``, for texts that follow each other in ``data``. Null has length -1."""
    if len(lengths) < _TEXTS_MIN:
        return None
    cells = np.zeros((len(lengths), 4), np.int64, order="F")
    present = lengths >= 0
    for rows, matrix in _by_length(data, lengths):
        form = _FORM.fullmatch(matrix[0].tobytes().decode("latin-1"))
        if form is None or not _fits(form, type, gaps, in_utc):
            return None
        if (some := _cells(matrix, form)) is None:
            return None
        for place, column in enumerate(some):
            cells[rows, place] = column
    if not present.any():
        return None
    zones: tuple[Any, ...] = (None,)
    if type is TemporalType.ZONED_DATETIME:
        filled = slice(None) if present.all() else present
        offsets, cells[filled, ZONE] = distinct_codes(cells[filled, OFFSET])
        zones = tuple(map(fixed_zone, offsets.tolist()))
    return TemporalVector(type, cells, None if present.all() else present, zones)


def _by_length(data: Bytes, lengths: IntArray) -> Iterator[tuple[IntArray | slice, Bytes]]:
    """For each length, yield the rows that have it, and a matrix of their texts."""
    if (length := lengths.item(0)) > 0 and (lengths == length).all():
        yield slice(None), data[: length * len(lengths)].reshape(-1, length)
        return
    starts = np.maximum(lengths, 0).cumsum() - lengths
    for length in distinct_codes(lengths)[0].tolist():
        if length >= 0:
            rows = np.flatnonzero(lengths == length)
            yield rows, sliding_window_view(data, length)[starts[rows]]


def _fits(form: re.Match[str], type: TemporalType, gaps: str, in_utc: bool) -> bool:
    """Whether a text's form suits ``type``: a date has no time, and a local value no zone."""
    if form["gap"] is None or type is TemporalType.DATE:
        return form["gap"] is None and type is TemporalType.DATE
    is_zoned = type is TemporalType.ZONED_DATETIME
    return form["gap"] in gaps and (is_zoned if form["zone"] else in_utc or not is_zoned)


def _cells(matrix: Bytes, form: re.Match[str]) -> tuple[IntArray, ...] | None:
    """Parse texts, one in each row, into columns of days, nanoseconds of the day, and offsets.

    Returns None unless all are valid and have the layout of ``form``, the match of the first text.
    """
    columns = np.ascontiguousarray(matrix.T)
    digits = columns - np.uint8(ord("0"))
    # Where the first text has a digit, all must have one. Elsewhere all must be equal to it, except
    # for the sign of the offset.
    begins_with_digit = digits[:, 0] < 10
    has_only_digits = digits.max(axis=1) < 10
    is_constant = np.ptp(columns, axis=1) == 0
    is_right = np.where(begins_with_digit, has_only_digits, is_constant)
    signs = columns[form.start("sign")]
    if form["sign"]:
        is_right[form.start("sign")] = ((signs == ord("+")) | (signs == ord("-"))).all()
    if not is_right.all():
        return None
    fields = dict.fromkeys(_NUMBERS, np.zeros(len(matrix), np.int64))
    for name in _NUMBERS:
        if form[name]:
            first, *others = digits[slice(*form.span(name))]
            number = first.astype(np.int32)
            for digit in others:
                number *= 10
                number += digit
            fields[name] = number.astype(np.int64)
    clock = wall_clock(fields)
    if clock is None or fields["hours"].max() > 17 or fields["minutes"].max() > 59:
        return None
    days, ticks = clock
    ticks += fields["fraction"] * 10 ** (9 - len(form["fraction"] or ""))
    offsets = fields["hours"] * 3_600 + fields["minutes"] * 60
    return days, ticks, np.where(signs == ord("-"), -offsets, offsets)
