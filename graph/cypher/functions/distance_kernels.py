"""Kernels for the distances between a column of strings and one string (see ``kernels.py``)."""

from typing import TYPE_CHECKING, Any

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.arrow_texts import is_ascii, text_array, text_buffers, to_numpy
from rayft.graph.values.vector import Kind, Vector

if TYPE_CHECKING:
    import rapidfuzz
else:
    rapidfuzz = LazyModule("rapidfuzz")

# The positions of a string up to this length are the bits of one integer.
_CHARS_MAX = 62


def _is_short(other: Any) -> bool:
    return type(other) is str and other.isascii() and 0 < len(other) <= _CHARS_MAX


def levenshtein(context: Context, column: Vector, other: Any) -> Vector | None:
    texts = text_array(column) if _is_short(other) else None
    # From this byte on, a character is two units of UTF-16, which APOC counts.
    if texts is None or text_buffers(texts)[1].max(initial=0) >= 0xF0:
        return None
    scorer = rapidfuzz.distance.Levenshtein.distance
    found = rapidfuzz.process.cdist([other], to_numpy(texts), scorer=scorer, dtype=np.int64)
    return Vector(Kind.INT, found[0])


def jaro_winkler(context: Context, column: Vector, other: Any) -> Vector | None:
    """Match the first letters of all rows, then the second, and so on.

    The matched positions of ``other`` are bits. The matches do not depend on which string leads.
    """
    texts = text_array(column) if _is_short(other) else None
    if texts is None or not is_ascii(texts):
        return None
    offsets, data = text_buffers(texts)
    lengths = np.diff(offsets)
    if not 0 < lengths.max() <= _CHARS_MAX:
        return None
    positions = np.zeros(128, np.int64)  # for each letter, where ``other`` has it
    np.add.at(positions, list(other.encode()), 1 << np.arange(len(other)))
    reach = np.maximum(np.maximum(lengths, len(other)) // 2 - 1, 0)
    window = (2 << reach) - 1
    taken, count, swapped, prefix = np.zeros((4, len(lengths)), np.int64)
    steps = []
    for at in range(lengths.max()):
        context.deadline_check()
        letters = data.take(offsets[:-1] + at, mode="clip")
        alike = positions.take(letters) * (at < lengths)
        free = alike & window & ~taken
        taken |= free & -free
        window = window << 1 | (at < reach)
        steps.append((letters, free != 0))
        if at < 4:
            prefix += (prefix == at) & (alike >> at)
    for letters, is_matched in steps:
        first = taken & -taken
        count += is_matched
        swapped += is_matched & (positions.take(letters) & first == 0)
        taken ^= first * is_matched
    with np.errstate(invalid="ignore"):
        jaro = (count / lengths + count / len(other) + (count - swapped / 2) / count) / 3
    similarity = np.where(jaro < 0.7, jaro, jaro + 0.1 * prefix * (1 - jaro))
    return Vector(Kind.FLOAT, np.where(count > 0, 1 - similarity, 1.0))
