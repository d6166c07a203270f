"""Trains the centroids that divide the vectors of a large index into inverted lists (IVF).

Centroids are directions from one *origin*, and a vector belongs to the list whose direction is
closest to its own. They come from mini-batch k-means (Sculley, 2010) on a sample of the index.
Many segments share one page of centroids::

    i64 number of lists, size of the sample, population; i64 ids of the sample;
    i64 checksums of its vectors; f32 the origin; f32 the directions

The checksums reveal when the data has drifted, and when an erasure concerns the centroids.

A search then reads only the lists whose directions are near its query. A *segment* is an immutable
part of the index. The *members* are the entities with the index's label or type, and the
*population* is the number of those that have a vector. An *erasure* removes all traces of deleted
data from the files.

``vectors.py`` calls ``train_centroids`` when it builds a large segment. For example, an index of a
million vectors gets up to 1,000 lists, from a sample of about 64,000 vectors.
"""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np

from rayft.graph.storage.cells.heap_matrices import row_checksums
from rayft.graph.storage.index.bit_codes import Floats
from rayft.graph.values.cosine import unit_vectors
from rayft.graph.values.vector import IntArray

# Takes ascending ids, and returns the ids that have a vector of the right dimension, with their
# vectors.
ReadVectors = Callable[[IntArray], tuple[IntArray, Floats]]

# The limits on the number of inverted lists, and on the floats in all their centroids. They bound
# the size of the centroid page, and the time for which training holds up a write.
_LISTS_MAX: Final = 1_024
_NUMBERS_MAX: Final = 2**20
_SAMPLES_PER_LIST: Final = 64
_BATCH_ROWS: Final = 1_024
# The factor that discounts earlier batches at each k-means step, since they were assigned to less
# accurate centroids.
_DECAY: Final = 0.95
# Centroids are retrained for new segments once the index has grown by the factor ``_GROWTH_MAX``,
# or the fraction ``_CHANGED_SHARE_MAX`` of the training sample has changed.
_GROWTH_MAX: Final = 3
_CHANGED_SHARE_MAX: Final = 0.4
_SPOT_CHECKS: Final = 128


class Centroids(NamedTuple):
    """The k-means centroids of a vector index, as views into their stored page.

    ``population`` is the number of vectors that the index had when they were trained.
    """

    population: int
    sample: IntArray
    checksums: IntArray
    origin: Floats
    directions: Floats

    @staticmethod
    def parse(data: bytes | memoryview) -> Centroids:
        """Parse a page of centroids without copying it. Raises ``ValueError`` if malformed."""
        lists, size, population = np.frombuffer(data, np.int64, 3).tolist()
        sample = np.frombuffer(data, np.int64, size, 24)
        checksums = np.frombuffer(data, np.int64, size, 24 + 8 * size)
        floats = np.frombuffer(data, np.float32, offset=24 + 16 * size).reshape(lists + 1, -1)
        return Centroids(population, sample, checksums, floats[0], floats[1:])

    def encode(self) -> bytes:
        counts = np.array([len(self.directions), len(self.sample), self.population], np.int64)
        arrays = counts, self.sample, self.checksums, self.origin, self.directions
        return b"".join([array.tobytes() for array in arrays])

    def assign(self, vectors: Floats) -> IntArray:
        """Assign each vector to the inverted list of its nearest centroid."""
        lists: IntArray = ((vectors - self.origin) @ self.directions.T).argmax(axis=1)
        return lists

    def rank(self, query: Floats) -> IntArray:
        """Return the numbers of all inverted lists, nearest to ``query`` first."""
        return np.argsort(np.einsum("ij,j->i", self.directions, self.origin - query))

    def is_current(self, read: ReadVectors, population: int) -> bool:
        """Whether the centroids still represent an index that has ``population`` vectors."""
        if population > _GROWTH_MAX * self.population:
            return False
        rows = slice(None, None, max(len(self.sample) // _SPOT_CHECKS, 1))
        return self._changed_fraction(read, rows) <= _CHANGED_SHARE_MAX

    def has_traces(self, read: ReadVectors) -> bool:
        """Whether any vector in the training sample has since been deleted or overwritten."""
        starts = range(0, len(self.sample), _BATCH_ROWS)
        return any(self._changed_fraction(read, slice(at, at + _BATCH_ROWS)) for at in starts)

    def _changed_fraction(self, read: ReadVectors, rows: slice) -> float:
        """Return the fraction of the sample's ``rows`` whose vectors are deleted or changed."""
        ids = self.sample[rows]
        found_ids, vectors = read(ids)
        is_same = self.checksums[rows][ids.searchsorted(found_ids)] == row_checksums(vectors)
        return 1 - int(is_same.sum()) / len(ids)


def _random_sample(ids: IntArray, count: int) -> IntArray:
    """Choose up to ``count`` of ``ids`` at random, with a fixed seed."""
    return np.random.default_rng(0).choice(ids, min(count, len(ids)), replace=False)


def estimate_population(read: ReadVectors, members: IntArray) -> int:
    """Estimate from a sample how many of the entities ``members`` have a vector."""
    sample = np.sort(_random_sample(members, _BATCH_ROWS // 2))
    return len(members) * len(read(sample)[0]) // len(sample)


def train_centroids(read: ReadVectors, members: IntArray, population: int) -> Centroids | None:
    """Cluster a sample of the members' vectors, with one batch in memory at a time.

    Returns None if the first batch has no vector.
    """
    list_count = min(math.isqrt(population), _LISTS_MAX)
    members_per_vector = len(members) / population
    candidates = _random_sample(members, int(_SAMPLES_PER_LIST * list_count * members_per_vector))
    batches = (
        read(np.sort(ids)) for ids in np.array_split(candidates, _SAMPLES_PER_LIST) if len(ids)
    )
    found_ids, vectors = next(batches)
    if not len(found_ids):
        return None
    sampled_ids = [found_ids]
    checksums = [row_checksums(vectors)]
    # The first batch gives the origin, which is its median, and the initial directions.
    origin = np.sort(vectors, axis=0)[len(vectors) // 2]
    seed_rows = _random_sample(
        np.arange(len(vectors)), min(list_count, _NUMBERS_MAX // len(origin))
    )
    with np.errstate(all="ignore"):
        sums = _unit_directions(vectors[seed_rows] - origin)
        # Each later batch adds each vector's direction to the sum of the nearest centroid.
        for found_ids, vectors in batches:
            sampled_ids.append(found_ids)
            checksums.append(row_checksums(vectors))
            points = _unit_directions(vectors - origin)
            nearest = (points @ _unit_directions(sums).T).argmax(axis=1)
            sums *= _DECAY
            for number, point in zip(nearest.tolist(), points, strict=True):
                sums[number] += point
    sample = np.concatenate(sampled_ids)
    order = sample.argsort()
    return Centroids(
        population, sample[order], np.concatenate(checksums)[order], origin, _unit_directions(sums)
    )


def _unit_directions(vectors: Floats) -> Floats:
    """Scale vectors to unit norm. A vector that cannot be normalised becomes all zeros."""
    directions = unit_vectors(vectors)
    directions[~np.isfinite(directions).all(axis=1)] = 0
    return directions
