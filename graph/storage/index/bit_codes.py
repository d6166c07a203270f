"""Binary codes of vectors, and the bounds on angles that they give (RaBitQ; Gao and Long, 2024).

A vector is padded with zeros and rotated in a fixed, pseudo-random way. Its *code* is the signs of
the result. The rotation makes the error of an estimate independent of the data, so there is no
training, and the standard deviation of the error is known. A *margin* is a number of such
deviations, which turns an estimate into a bound that rarely fails.

There are two estimates of the cosine between a query and a coded vector:

* The coarse one counts the bits in which their codes differ. Each bit differs with a probability
  of the angle divided by pi (Charikar, 2002).
* The fine one multiplies the rotated query with the signs, and divides by the same product for
  the vector itself, its *alignment*. It costs about twenty times as much.

Codes are the columns of a matrix of 64-bit words, so that NumPy's loops run along many vectors.

A vector index stores ``codes_of(rotated_directions(vectors)[0])``: 768 bits for an embedding of 768
floats. A search (``search/distance_bounds.py``) calls ``coarse_cosines`` for all codes, and
``fine_cosines`` for the most promising ones. Only the best of those are then read and scored
exactly.
"""

import hashlib
from functools import cache, lru_cache
from typing import Final

import numpy as np
import numpy.typing as npt

Floats = npt.NDArray[np.float32]
Codes = npt.NDArray[np.uint64]

# A code normally has two bits per dimension, clamped to the range from ``_BITS_MIN`` to
# ``_DOUBLED_BITS_MAX``. A vector with more dimensions than that gets one bit per dimension.
_BITS_MIN: Final = 256
_DOUBLED_BITS_MAX: Final = 768
# A single round of rotation would not randomize sparse vectors well enough.
_ROTATION_ROUNDS: Final = 2
# Temporary arrays of this size stay in the processor's cache.
_BATCH_BYTES: Final = 384 * 1024
_BITS_OF_BYTE: Final = np.unpackbits(np.arange(256, dtype=np.uint8)).reshape(256, 8)
_SIGNS_OF_BYTE: Final = 2 * _BITS_OF_BYTE.astype(np.float32) - 1


def code_words(dimensions: int) -> int:
    """The number of 64-bit words in the code of a vector."""
    bits = max(dimensions, _BITS_MIN, min(2 * dimensions, _DOUBLED_BITS_MAX))
    # ``-(-a // b)`` is ``a / b`` rounded up.
    return -(-bits // 64)


@cache
def _rotation_signs(bits: int) -> Floats:
    """Return the pseudo-random sign flips for each round of the rotation.

    Stored codes depend on them, so they come from a hash and not from NumPy's RNG.
    """
    stream = hashlib.shake_128(b"rayft vector rotation").digest(_ROTATION_ROUNDS * bits)
    signs = np.where(np.frombuffer(stream, np.uint8) & 1, 1, -1)
    return signs.astype(np.float32).reshape(_ROTATION_ROUNDS, bits)


def rotated_directions(vectors: Floats) -> tuple[Floats, Floats]:
    """Normalise and rotate each row of a matrix. Also return the rows' original norms.

    Each round flips some signs and applies a Fourier transform. Both steps preserve angles.
    """
    count, dimensions = vectors.shape
    lengths = np.sqrt(np.einsum("ij,ij->i", vectors, vectors))
    rotated = np.zeros((count, 64 * code_words(dimensions)), np.float32)
    divisors = np.where(lengths, lengths, 1)[:, np.newaxis]
    unit_vectors = rotated[:, :dimensions]
    np.divide(vectors, divisors, out=unit_vectors)
    for signs in _rotation_signs(rotated.shape[1]):
        rotated *= signs
        spectrum = np.fft.fft(rotated.view(np.complex64), norm="ortho")
        rotated = spectrum.astype(np.complex64, copy=False).view(np.float32)
    return rotated, lengths


def codes_of(directions: Floats) -> Codes:
    """Quantize each row of ``directions`` to its sign bits. Each code is a column of the result."""
    return np.packbits(directions > 0, axis=1).view(np.uint64).T


@lru_cache(maxsize=64)
def _cosine_by_differing_bits(bits: int, margin: float) -> Floats:
    """Return a table from the number of differing bits to an upper bound of the cosine."""
    share = np.arange(bits + 1) / bits
    # The rotation's axes are orthogonal. That lowers the binomial variance, most at right angles.
    variance = share * (1 - share) - (np.sin(np.pi * share) ** 2 / np.pi) ** 2
    least_share = np.maximum(share - margin * np.sqrt(np.abs(variance) / bits), 0)
    cosines: Floats = np.cos(np.pi * least_share).astype(np.float32)
    return cosines


def coarse_cosines(
    codes: Codes,
    query_codes: Codes,
    margin: float,
    query_columns: npt.NDArray[np.int64] | None = None,
) -> Floats:
    """Return upper bounds of the cosines to a query, from the Hamming distances of the codes.

    ``query_columns`` says with which column of ``query_codes`` each code is compared. Without it,
    there is one column.
    """
    step = 1 + _BATCH_BYTES // (1 + codes[0].nbytes)
    differing = np.zeros(codes.shape[1], np.uint16)
    for start in range(0, len(codes), step):
        query_words = query_codes[start : start + step]
        if query_columns is not None:
            query_words = query_words.take(query_columns, axis=1, mode="clip")
        words = codes[start : start + step] ^ query_words
        # Sum in the narrowest type that cannot overflow. NumPy returns popcounts as uint8, so a
        # uint8 sum needs no conversion.
        sum_type = np.min_scalar_type(64 * len(words))
        differing += np.add.reduce(np.bitwise_count(words), axis=0, dtype=sum_type)
    return _cosine_by_differing_bits(64 * len(codes), margin).take(differing, mode="clip")


def _signed_sums(codes: Codes, directions: Floats, direction_rows: npt.NDArray[np.int64]) -> Floats:
    """Return the dot product of the signs of code ``i`` with ``directions[direction_rows[i]]``."""
    rows = np.ascontiguousarray(codes.T).view(np.uint8)
    sums = np.empty(len(rows), np.float32)
    step = _BATCH_BYTES // directions[0].nbytes
    for start in range(0, len(rows), step):
        batch = slice(start, start + step)
        factors = directions.take(direction_rows[batch], axis=0)
        signs = _SIGNS_OF_BYTE.take(rows[batch], axis=0, mode="clip").reshape(factors.shape)
        sums[batch] = np.einsum("ij,ij->i", signs, factors)
    return sums


def fine_cosines(
    codes: Codes,
    alignments: Floats,
    directions: Floats,
    direction_rows: npt.NDArray[np.int64],
    margin: float,
) -> Floats:
    """Upper bounds of the cosines between each coded vector and its row of ``directions``."""
    sums = _signed_sums(codes, directions, direction_rows)
    bits = directions.shape[1]
    # The error's deviation is proportional to the sine of the true angle. So the bound is the
    # greater solution c of: (c - estimate) ** 2 = spread * (1 - c ** 2).
    spread = margin**2 * (1 / alignments**2 - 1 / bits)
    estimates = np.clip(sums / alignments, -1, 1)
    bounds: Floats = (estimates + np.sqrt(spread * (1 + spread - estimates**2))) / (1 + spread)
    return bounds
