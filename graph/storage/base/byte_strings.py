"""Stores many byte strings in one buffer with offsets, as Arrow does.

Bulk reads and writes cut, join and frame whole columns of strings in this form, without creating a
Python object for each string.

For example, "ab", "" and "cde" are ``data = b"abcde"`` with ``offsets = [0, 2, 2, 5]``.
"""

from collections.abc import Sequence
from itertools import accumulate

import numpy as np
import numpy.typing as npt
from msgspec import Struct

from rayft.graph.values.vector import BoolArray, IntArray

Bytes = npt.NDArray[np.uint8]


class ByteStrings(Struct, frozen=True):
    """Many byte strings in one buffer: string i is ``data[offsets[i] : offsets[i + 1]]``.

    The strings fill all of ``data``.
    """

    offsets: IntArray
    data: Bytes

    @staticmethod
    def of_sizes(sizes: IntArray, data: Bytes) -> ByteStrings:
        """Cut ``data`` into consecutive strings of these sizes."""
        offsets = np.zeros(len(sizes) + 1, np.int64)
        sizes.cumsum(out=offsets[1:])
        return ByteStrings(offsets, data)

    @staticmethod
    def of_rows(matrix: Bytes, sizes: IntArray | None = None) -> ByteStrings:
        """Take each row of a matrix, or its first ``sizes[i]`` bytes."""
        count, width = matrix.shape
        if sizes is None or (sizes == width).all():
            return ByteStrings(width * np.arange(count + 1), matrix.ravel())
        return ByteStrings.of_sizes(sizes, matrix[np.arange(width) < sizes[:, None]])

    @staticmethod
    def joined(parts: Sequence[ByteStrings]) -> ByteStrings:
        """Return the strings of all ``parts``, one part after the other."""
        starts = accumulate([len(part.data) for part in parts], initial=0)
        ends = [part.offsets[1:] + start for part, start in zip(parts, starts, strict=False)]
        data = np.concatenate([part.data for part in parts])
        return ByteStrings(np.concatenate([np.zeros(1, np.int64), *ends]), data)

    def __len__(self) -> int:
        return len(self.offsets) - 1

    @property
    def sizes(self) -> IntArray:
        return self.offsets[1:] - self.offsets[:-1]

    def slice(self, start: int, stop: int) -> ByteStrings:
        offsets = self.offsets[start : stop + 1]
        return ByteStrings(offsets - offsets[0], self.data[offsets[0] : offsets[-1]])

    def where(self, kept: BoolArray) -> ByteStrings:
        """Return the strings for which the mask ``kept`` is true."""
        if kept.all():
            return self
        sizes = self.sizes
        return ByteStrings.of_sizes(sizes[kept], self.data[kept.repeat(sizes)])

    def grouped(self, counts: IntArray) -> ByteStrings:
        """Join the first ``counts[0]`` strings into one, then the next ``counts[1]``, and so on."""
        return ByteStrings(self.offsets.take(np.append(0, counts.cumsum())), self.data)

    def with_heads(self, heads: Bytes) -> ByteStrings:
        """Put each row of the matrix ``heads`` before its string."""
        offsets = self.offsets + heads.shape[1] * np.arange(len(self) + 1)
        return ByteStrings(offsets, _insert_rows(self.data, offsets[:-1], heads))

    def terminated(self) -> ByteStrings:
        """Put a zero byte after each string."""
        offsets = self.offsets + np.arange(len(self) + 1)
        zeros = np.zeros((len(self), 1), np.uint8)
        return ByteStrings(offsets, _insert_rows(self.data, offsets[1:] - 1, zeros))

    def amid_zeros(self, present: BoolArray) -> Bytes:
        """Return the strings in the rows that ``present`` marks, and a zero byte in the others.

        The strings "ab" and "c" with ``[True, False, True]`` give the bytes a, b, 0, c.
        """
        gaps = np.flatnonzero(~present)
        # Before the i-th gap lie ``gaps[i] - i`` strings and ``i`` zeros.
        positions = self.offsets.take(gaps - np.arange(len(gaps))) + np.arange(len(gaps))
        return _insert_rows(self.data, positions, np.zeros((len(gaps), 1), np.uint8))


def at_any_byte(data: Bytes, dtype: str) -> IntArray:
    """View bytes as overlapping numbers: number i begins at byte i."""
    count = len(data) - np.dtype(dtype).itemsize + 1
    return np.ndarray((count,), dtype, data.data, strides=(1,))


def padded_rows(
    data: Bytes, bounds: IntArray, sizes: IntArray, width: int, *, are_ends: bool = False
) -> Bytes:
    """Copy the strings that begin at ``bounds`` into the rows of a matrix, with zeros after them.

    With ``are_ends``, the strings end there, and the zeros come first. None may exceed ``width``.
    """
    zeros = np.zeros(width, np.uint8)
    padded = np.concatenate([zeros, data] if are_ends else [data, zeros])
    # Item ``i`` of this overlapping view is the ``width`` bytes from position ``i`` on.
    windows = np.ndarray(len(data) + 1, f"V{width}", padded, strides=(1,))
    rows: Bytes = windows[bounds].view(np.uint8).reshape(len(bounds), width)
    # Row ``n`` of ``masks`` keeps ``n`` bytes. It clears those that belong to other strings.
    masks = np.tri(width + 1, width, -1, np.uint8) * np.uint8(255)
    rows &= (masks[:, ::-1] if are_ends else masks).take(sizes, axis=0)
    return rows


def _insert_rows(data: Bytes, positions: IntArray, rows: Bytes) -> Bytes:
    """Insert the rows of a matrix, so that row i begins at ``places[i]`` of the result."""
    if not len(rows):
        return data
    out = np.empty(len(data) + rows.size, np.uint8)
    is_old = np.ones(len(out), np.bool_)
    for column in range(rows.shape[1]):
        is_old[column:][positions] = False
        out[column:][positions] = rows[:, column]
    out[is_old] = data
    return out
