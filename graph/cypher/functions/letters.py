"""Converts columns of strings to NumPy arrays of characters.

``distance_kernels.py`` and ``substring_kernels.py`` compute on these arrays when all arguments of a
function are columns.

For example, the column ``["ab", "c"]`` has the ``units`` ``[97, 98, 99, 0, ...]``, the ``starts``
``[0, 2]`` and the ``lengths`` ``[2, 1]``. The entry point is ``letters_of``.
"""

from functools import partial
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from pyarrow import compute

from rayft.graph.cypher.expressions.texts import for_dictionaries
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.arrow_texts import (
    TEXT_BYTES_MAX,
    byte_lengths,
    in_case,
    is_ascii,
    text_array,
    text_bytes,
    to_numpy,
)
from rayft.graph.values.vector import IntArray, Vector

_IS_BLANK = np.strings.isspace(np.arange(1 << 16, dtype=np.uint32).view("U1"))


class Letters(NamedTuple):
    """A column of strings as arrays, if each character is one UTF-16 unit, as APOC counts them."""

    strings: Vector
    units: npt.NDArray[Any]  # the characters of all strings, followed by zeros as padding
    starts: IntArray  # for each string, its position in ``units``
    places: IntArray  # for each row, the position of its string
    lengths: IntArray  # for each row

    @staticmethod
    def of(column: Vector, as_words: bool) -> Letters | None:
        """Convert a column of strings to arrays, or return None if they do not fit this form.

        With ``as_words``, the characters are in lower case, and all blanks are spaces.
        """
        array = text_array(column)
        array = array and in_case(array, str.lower) if as_words else array
        # A UTF-8 byte of 0xF0 or more begins a character that needs two UTF-16 units.
        if array is None or (data := text_bytes(array)).max(initial=0) > 0xEF:
            return None
        if (lengths := byte_lengths(array)).max() > TEXT_BYTES_MAX:
            return None
        if not is_ascii(array):
            lengths = to_numpy(compute.utf8_length(array))
            data = np.frombuffer(data.tobytes().decode().encode("utf-16-le"), "<u2")
        units = np.append(data, np.zeros(TEXT_BYTES_MAX + 1, data.dtype))
        if as_words:
            units[_IS_BLANK.take(units)] = ord(" ")
        return Letters(column, units, lengths.cumsum() - lengths, np.arange(len(column)), lengths)

    def take(self, rows: IntArray) -> Letters:
        return self._replace(places=self.places.take(rows), lengths=self.lengths.take(rows))


def letters_of(
    context: Context, key: object, column: Vector, length: int, *, as_words: bool = False
) -> Letters | None:
    """Convert a column to ``Letters`` with ``length`` rows, or return None if it does not fit.

    A column with one constant string is repeated for all rows. That string is converted only once,
    and so is a string that a join repeats in many rows.
    """
    read = partial(Letters.of, as_words=as_words)
    shared = for_dictionaries((key, Letters), [column], read, context)
    letters = shared[0] if shared else read(column)
    return (
        letters if letters is None or len(column) == length else letters.take(np.zeros(length, int))
    )
