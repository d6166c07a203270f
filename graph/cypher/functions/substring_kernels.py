"""Searches and cuts a whole column of strings, where each row has its own substring or position.

These are vectorized forms of string functions (*kernels*). ``kernels.py`` has those whose other
arguments are constants. A kernel returns None for columns that it does not handle.

The *signature* of a string is a 64-bit Bloom filter of its pairs of adjacent bytes: "abc" sets one
bit for "ab" and one for "bc". If the substring has a bit that the string lacks, it cannot occur in
the string, and the row need not be searched.
"""

from collections.abc import Callable
from functools import partial
from itertools import cycle
from operator import contains
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.texts import for_dictionaries
from rayft.graph.cypher.functions.letters import letters_of
from rayft.graph.cypher.runtime.evaluation import Context, paced
from rayft.graph.storage.base.byte_strings import ByteStrings
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.arrow_texts import (
    TEXT_BYTES_MAX,
    byte_lengths,
    from_joined,
    text_array,
    text_buffers,
    to_vector,
)
from rayft.graph.values.vector import Kind, Vector

# The kernels here need eight bytes for each letter, and take at most so many letters at once.
_LETTERS_MAX = 1 << 20  # tuning only; tests vary it from 4_000 to 16
# Above this mean length in bytes, signatures have too many bits set to exclude many rows.
_SIGNED_MEAN_MAX = 64
# Above this mean length, substrings are copied faster one by one than letter by letter.
_CUT_MEAN_MAX = 32  # tuning only; tests vary it from 1_000 to 2


def _signatures(column: Vector) -> Vector | None:
    """Compute the signature of each string, or return None if the strings are unsuitable."""
    if (array := text_array(column)) is None or byte_lengths(array).mean() > _SIGNED_MEAN_MAX:
        return None
    signatures = np.empty(len(array), np.int64)
    for rows in pieces(byte_lengths(array), _LETTERS_MAX):
        texts = ByteStrings(*text_buffers(array[rows])).terminated()
        following = np.roll(texts.data, -1)
        is_pair = np.minimum(texts.data, following) > 0
        bits = np.left_shift(is_pair, (texts.data * 37 + following) % 64, dtype=np.int64)
        signatures[rows] = np.bitwise_or.reduceat(bits, texts.offsets[:-1])
    return Vector(Kind.INT, signatures)


def _search_rows(method: Any, missed: Any, context: Context, node: object, *columns: Vector) -> Any:
    """Call a string search such as ``str.find`` for each row, without a loop in Python.

    ``columns`` are the arguments of ``method``: the string, the substring, and for ``replace`` the
    replacement. A column of length 1 applies to all rows. ``missed`` is the result for a row whose
    string does not contain the substring. None, as for ``replace``, means the unchanged string.
    """
    rows: Any = slice(None)
    length = max(map(len, columns))
    if signatures := for_dictionaries((node, _signatures), columns[:2], _signatures, context):
        # Search only the rows whose string has all signature bits of the substring.
        rows = np.flatnonzero((signatures[1].data & ~signatures[0].data) == 0)
    output = np.full(length, columns[0].data if missed is None else missed)
    texts = [(each.take(rows) if len(each) > 1 else each).data.tolist() for each in columns]
    if missed is None:
        text_length, replacement_length = (
            max(map(len, strings), default=0) + 1 for strings in (texts[0], texts[-1])
        )
        if text_length * replacement_length > TEXT_BYTES_MAX:  # bounds the result of ``replace``
            return None
        context.budget.expect(text_length * replacement_length * length)
    arguments = [cycle(strings) if len(strings) == 1 else strings for strings in texts]
    results = paced(map(method, *arguments), context)
    output[rows] = np.fromiter(results, output.dtype, len(output[rows]))
    return Vector({"b": Kind.BOOL, "i": Kind.INT, "O": Kind.STRING}[output.dtype.kind], output)


def _cut_rows(bounds: Any, context: Context, node: object, column: Vector, *counts: Vector) -> Any:
    """Cut a substring out of each string, for ``left``, ``right`` and ``substring``.

    ``counts`` are the integer arguments of the function. ``bounds`` takes the lengths of the
    strings and those arguments, and returns the start and end positions of the substrings.
    """
    if any(each.data.min() < 0 for each in counts):
        return None
    if (texts := letters_of(context, node, column, max(map(len, counts)))) is None:
        return None
    numbers = (np.minimum(each.data, TEXT_BYTES_MAX) for each in counts)
    starts, ends = (np.clip(each, 0, texts.lengths) for each in bounds(texts.lengths, *numbers))
    if (sizes := ends - starts).sum() > min(_LETTERS_MAX, _CUT_MEAN_MAX * len(starts)):
        return None
    units = texts.units.take(spans(texts.starts.take(texts.places) + starts, sizes))
    context.budget.expect(2 * units.nbytes)
    text = units.tobytes().decode("ascii" if units.itemsize == 1 else "utf-16-le")
    return to_vector(from_joined(text, sizes))


SEARCHES: dict[str, Callable[..., Vector | None]] = {
    "starts_with": partial(_search_rows, str.startswith, False),
    "ends_with": partial(_search_rows, str.endswith, False),
    "contains": partial(_search_rows, contains, False),
    "index_of": partial(_search_rows, str.find, -1),
    "replace": partial(_search_rows, str.replace, None),
}
CUTS: dict[str, Callable[..., Vector | None]] = {
    "left": partial(_cut_rows, lambda _, count: (0, count)),
    "right": partial(_cut_rows, lambda ends, count: (ends - count, ends)),
    "substring": partial(_cut_rows, lambda _, start, count=TEXT_BYTES_MAX: (start, start + count)),
}
