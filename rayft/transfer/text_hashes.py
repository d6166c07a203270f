"""Hashes a column of texts at once, with keys that each process draws at random."""

import secrets
from typing import Final

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from rayft.graph.values.arrow_texts import Bytes
from rayft.graph.values.vector import IntArray

_WORDS_MAX: Final = 16  # Python hashes a longer text
_BYTES_MAX: Final = 8 * _WORDS_MAX
_ROWS: Final = 8_192  # so many texts at a time fit into the processor's cache
# For each length of a text, the bits of its words that belong to it.
_MASKS: Final = (np.tri(_BYTES_MAX + 1, _BYTES_MAX, -1, np.uint8) * np.uint8(255)).view(np.uint64)
_KEYS: Final = np.frombuffer(secrets.token_bytes(48 * (_BYTES_MAX + 1)), np.uint64).reshape(
    2, 3, -1
)
_HALF: Final = np.uint64(32)


def text_hashes(offsets: IntArray, data: Bytes, variant: int = 0) -> IntArray:
    """The 64-bit hashes of the texts between offsets. The variants 0 and 1 are independent."""
    inner, outer = _KEYS[variant, :2] | np.uint64(1)
    starts = offsets[:-1]
    lengths = offsets[1:] - starts
    is_long = lengths > _BYTES_MAX
    lengths[is_long] = 0
    hashes = _KEYS[variant, 2].take(lengths)
    width = int(lengths.max(initial=1) + 7) // 8
    windows = sliding_window_view(np.append(data, np.zeros(8 * width, np.uint8)), 8 * width)
    for first in range(0, len(starts), _ROWS):
        rows = slice(first, first + _ROWS)
        # Each word is mixed reversibly, and one beyond the end of its text stays 0.
        words = windows[starts[rows]].view(np.uint64)
        words &= _MASKS[:, :width].take(lengths[rows], axis=0)
        words ^= words >> _HALF
        words *= inner[:width]
        words ^= words >> _HALF
        hashes[rows] += words @ outer[:width]
    found: IntArray = hashes.view(np.int64)
    bounds = zip(starts[is_long].tolist(), offsets[1:][is_long].tolist(), strict=True)
    found[is_long] = [hash(data[start:stop].tobytes() + bytes(variant)) for start, stop in bounds]
    return found
