"""Chooses the centres relative to which a segment of a vector index quantizes its vectors.

The error of a code grows with its vector's distance from the centre. In a tight cluster far from
the centre, as embeddings of templated texts form, the error exceeds all differences between the
members, and a search would have to score every one of them. So each large and tight cluster gets a
centre of its own, also inside another cluster. Most segments have no such cluster, and one centre.

A *segment* is an immutable part of a vector index. It stores a short binary *code* of each vector's
difference from a centre (``bit_codes.py``). ``choose_centres`` starts with the median of a sample,
and adds the mean of each cluster that it finds.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.index.bit_codes import Floats

# Each centre costs a search about as much as five vectors that it scores.
_CENTRES_MAX: Final = 128
# Two vectors are in one cluster if, seen from their centre, their angle has at least this cosine.
# A centre of their own then halves their squared distance from it, or does better.
_COSINE_MIN: Final = 0.5
# A cluster needs this many members in the sample. The mean of fewer would be a poor centre.
_MEMBERS_MIN: Final = 4
# The depth to which clusters inside clusters are found.
_DEPTH_MAX: Final = 3
# Offsets below this share of a vector's squared norm are rounding errors, and have no direction.
_NEGLIGIBLE: Final = 1e-13


def choose_centres(sample: Floats) -> Floats:
    """Return the median of a sample of vectors, and the means of its tight clusters, as rows."""
    centres = np.sort(sample, axis=0)[np.newaxis, len(sample) // 2]
    with np.errstate(all="ignore"):
        for _ in range(_DEPTH_MAX):
            means = _cluster_means(sample, centres, _CENTRES_MAX - len(centres))
            if not means:
                break
            centres = np.vstack([centres, *means])
        # Drop the centres that are not the nearest one of any sampled vector.
        return centres[np.flatnonzero(np.bincount(nearest_centres(sample, centres)))]


def nearest_centres(vectors: Floats, centres: Floats) -> npt.NDArray[np.uint16]:
    """Return the number of the centre that is nearest to each vector."""
    if len(centres) == 1:
        return np.zeros(len(vectors), np.uint16)
    # Centres of nested clusters lie so close together that 32 bits would not tell them apart.
    exact = centres.astype(np.float64)
    nearness = 2 * (vectors @ exact.T) - np.einsum("ij,ij->i", exact, exact)
    numbers: npt.NDArray[np.uint16] = nearness.argmax(axis=1).astype(np.uint16)
    return numbers


def _cluster_means(sample: Floats, centres: Floats, count_max: int) -> list[Floats]:
    """Find clusters among the vectors that share a centre, the largest first."""
    centre_numbers = nearest_centres(sample, centres)
    offsets = sample - centres[centre_numbers]
    squares = np.einsum("ij,ij->i", offsets, offsets)
    squares[squares <= _NEGLIGIBLE * np.einsum("ij,ij->i", sample, sample)] = np.inf
    directions = offsets / np.sqrt(squares)[:, np.newaxis]
    are_close = (directions @ directions.T >= _COSINE_MIN) & (
        centre_numbers[:, np.newaxis] == centre_numbers
    )
    # Greedily take the vector with the most close ones as a cluster, and remove its members.
    sizes = are_close.sum(axis=1)
    means: list[Floats] = []
    while len(means) < count_max and sizes.max() >= _MEMBERS_MIN:
        members = are_close[sizes.argmax()].copy()
        means.append(sample[members].mean(axis=0, dtype=np.float64).astype(np.float32))
        sizes -= are_close[:, members].sum(axis=1)
        sizes[members] = 0
        are_close[:, members] = False
    return means
