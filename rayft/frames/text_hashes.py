"""Computes 64-bit hashes for a whole column of strings at once, with NumPy.

Imports use them to group and look up text keys. Each string is padded to 64-bit words. Each word is
multiplied and mixed with random keys, and the words are summed with a key for the length. Strings
of more than 128 bytes get Python's own hash instead.

Each process draws its own keys, so the hashes must not be stored or sent.
"""

import secrets
from typing import Final

import numpy as np

from rayft.graph.storage.base.byte_strings import Bytes, padded_rows
from rayft.graph.values.vector import IntArray

_WORDS_MAX: Final = 16  # Python hashes a longer text
_BYTES_MAX: Final = 8 * _WORDS_MAX
_ROWS: Final = 32_768  # so many texts at a time fit into the processor's cache
# The random keys. For each of the two independent hashes, there are three rows: the first
# multiplier of each word, its second multiplier, and the key for each length in bytes.
_KEYS: Final = np.frombuffer(secrets.token_bytes(48 * (_BYTES_MAX + 1)), np.uint64).reshape(
    2, 3, -1
)
_HALF: Final = np.uint64(32)


def text_hashes(offsets: IntArray, data: Bytes) -> IntArray:
    """Return a 64-bit hash for each string. ``offsets`` delimits the strings in ``data``."""
    hashes: IntArray = fingerprints(offsets, data, 1)[0]
    return hashes


def fingerprints(offsets: IntArray, data: Bytes, count: int) -> IntArray:
    """Return ``count`` (1 or 2) independent hashes for each string, as rows of a matrix."""
    hashes = np.empty((count, len(offsets) - 1), np.uint64)
    for first in range(0, len(offsets) - 1, _ROWS):
        bounds = offsets[first : first + _ROWS + 1]
        sizes = np.diff(bounds)
        long_rows = np.flatnonzero(sizes > _BYTES_MAX)
        sizes[long_rows] = 0
        width = int(sizes.max(initial=1) + 7) // 8
        batch_bytes = data[bounds[0] : bounds[-1]]
        # Each word is mixed reversibly, and one beyond the end of its text stays 0.
        words = padded_rows(batch_bytes, bounds[:-1] - bounds[0], sizes, 8 * width).view(np.uint64)
        words ^= words >> _HALF
        spans = list(zip(bounds[long_rows].tolist(), bounds[long_rows + 1].tolist(), strict=True))
        for variant, batch_hashes in enumerate(hashes[:, first : first + _ROWS]):
            # The multipliers are made odd, so that multiplying loses no bits.
            first_factors, second_factors = _KEYS[variant, :2, :width] | np.uint64(1)
            mixed = words * first_factors
            mixed ^= mixed >> _HALF
            np.add(
                np.einsum("ij,j", mixed, second_factors),
                _KEYS[variant, 2].take(sizes),
                out=batch_hashes,
            )
            texts = (data[start:stop].tobytes() + bytes(variant) for start, stop in spans)
            batch_hashes.view(np.int64)[long_rows] = list(map(hash, texts))
    return hashes.view(np.int64)
