"""The cosine of vectors, for Cypher's functions, vector indexes and graph algorithms.

A vector is the last axis of an array. One that is all zeros has no direction, and gives NaN.
"""

from typing import Any

import numpy as np
import numpy.typing as npt

Array = npt.NDArray[Any]


def lengths(vectors: Array) -> Array:
    """The Euclidean length of each vector."""
    found: Array = np.sqrt(np.einsum("...i,...i->...", vectors, vectors))
    return found


def unit_vectors(vectors: Array) -> Array:
    """Scale the vectors to a Euclidean norm of 1, so that a dot product gives the cosine."""
    with np.errstate(all="ignore"):
        found: Array = vectors / lengths(vectors)[..., np.newaxis]
    return found


def cosines(a: Array, b: Array) -> Array:
    """The cosine of each pair's angle, from -1 to 1."""
    # Do not use ``lengths``: NumPy's ``sum`` has a smaller rounding error than ``einsum``.
    products = np.sqrt((a * a).sum(axis=-1)) * np.sqrt((b * b).sum(axis=-1))
    found: Array = np.clip((a * b).sum(axis=-1) / products, -1, 1)
    return found


def similarities(cosine: Array) -> Array:
    """Convert cosines to Neo4j's similarity scores, which range from 0 to 1."""
    found: Array = (1 + np.clip(cosine, -1, 1)) / 2
    return found
