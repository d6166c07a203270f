"""Finds the nearest vectors among the entities of a root.

A *distance* here is the square of the Euclidean one, between normalised vectors. A search has
three steps, each of which costs more for a vector than the one before:

1. The segments give a coarse lower bound of every vector's distance (``index/bit_codes.py``).
2. The vectors with the lowest coarse bounds get a fine bound.
3. Those with the lowest fine bounds are read from the root, and scored exactly.

The search ends when no bound is left below the distance of the worst hit. So difficult data and
selective filters cost time, and not recall. Step 3 applies filters and the user's rights.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import accumulate, pairwise
from math import inf
from typing import Final

import numpy as np

from rayft.graph.storage.index.bit_codes import (
    Floats,
    coarse_cosines,
    codes_of,
    fine_cosines,
    rotated_directions,
)
from rayft.graph.storage.index.search_entries import LiveSegment
from rayft.graph.storage.index.segments import DamagedSegmentError
from rayft.graph.storage.index.vectors import BATCH_ROWS, VectorIndex, segment_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.cosine import similarities
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["nearest", "nearest_among"]

Keep = Callable[[IntArray], BoolArray]

# The first round of steps 2 and 3 takes about this many vectors, and each later one a multiple.
_FIRST_ROUND_ROWS: Final = 128
_ROUND_GROWTH: Final = 32
# The bound that ends a round has this rank in a sample of all bounds.
_SAMPLE_RANK: Final = 16
# Step 3 begins with this many vectors beyond those wanted, and doubles its batches up to a limit.
_SPARE_ROWS: Final = 8
_SCORED_ROWS_MAX: Final = 4_096
# The relative error of a distance that is computed with 32 bits.
_ROUNDING: Final = 2e-6


def nearest(
    root: GraphReads,
    info: IndexInfo,
    vector: Floats,
    count: int,
    keep: Keep | None = None,
    check: Callable[[], None] = lambda: None,
) -> tuple[IntArray, Floats]:
    """Find the ``count`` members of a vector index nearest to ``vector``, with their scores.

    Args:
        vector: normalised by the index (``VectorIndex.normalised``).
        keep: tells which of some members are wanted at all.
        check: is called between pieces of work, and raises when time is up.
    """
    return _TopHitsSearch(root, info, vector, count, keep, check).run(None)


def nearest_among(
    root: GraphReads,
    info: IndexInfo,
    vector: Floats,
    count: int,
    ids: IntArray,
    check: Callable[[], None],
) -> tuple[IntArray, Floats]:
    """Like ``nearest``, among ``ids``, which are ascending and distinct."""
    return _TopHitsSearch(root, info, vector, count, None, check).run(ids)


class _Bounds:
    """Lower bounds of the distances from a query to the vectors of some parts.

    ``coarse`` has one for each *row*: each vector of the parts, or each that is ``among`` some ids.
    It is NaN for a dead vector. A bound that overflows counts as 0.
    """

    def __init__(
        self, index: VectorIndex, parts: list[LiveSegment], vector: Floats, among: IntArray | None
    ) -> None:
        self._index, self._vector = index, vector
        self._parts = parts = sorted(parts, key=lambda part: not segment_of(part).is_coded)
        self._places = None if among is None else [part.places(among) for part in parts]
        sizes = [part.size for part in parts] if self._places is None else map(len, self._places)
        self._margin = index.margin(sum(sizes))
        self._coded = [each.coded() for each in map(segment_of, parts) if each.is_coded]
        if self._coded:
            centres = np.array([coded.centre for coded in self._coded])
            self._directions, self._radii = rotated_directions(vector - centres)
            self._codes = codes_of(self._directions)
        bounds = [self._coarse_of(number) for number in range(len(parts))]
        self._starts = [0, *accumulate(map(len, bounds))]
        self.coarse: Floats = np.concatenate(bounds)

    def _coarse_of(self, number: int) -> Floats:
        part = self._parts[number]
        places = slice(None) if self._places is None else self._places[number]
        if number < len(self._coded):
            codes, radii, _, _ = self._coded[number]
            codes = codes if isinstance(places, slice) else codes.take(places, axis=1)
            cosines = coarse_cosines(codes, self._codes[:, number], self._margin)
            bounds = _distances_by_angle(radii[places], self._radii[number], cosines)
        elif self._index.cosine:
            cosines = segment_of(part).plain()[places] @ self._vector
            bounds = (2 - 2 * _ROUNDING - 2 * cosines).astype(np.float32, copy=False)
        else:
            bounds = _distances(segment_of(part).plain()[places], self._vector) * (1 - _ROUNDING)
        if part.live is not None and self._places is None:
            bounds[~part.live] = np.nan
        return bounds

    def of_rank(self, rank: int) -> float:
        """Estimate the coarse bound below which ``rank`` rows lie; infinity if there are fewer."""
        sample = self.coarse[:: rank // _SAMPLE_RANK | 1]
        if len(sample) <= _SAMPLE_RANK:
            return inf
        return float(np.fmin(np.partition(sample, _SAMPLE_RANK)[_SAMPLE_RANK], inf))

    def fine(self, rows: IntArray) -> tuple[IntArray, Floats]:
        """The ids and the fine bounds of some ascending rows."""
        ids, bounds = np.empty(len(rows), np.int64), self.coarse[rows]
        for number, (start, stop) in enumerate(pairwise(rows.searchsorted(self._starts).tolist())):
            if start == stop:
                continue
            places = rows[start:stop] - self._starts[number]
            if self._places is not None:
                places = self._places[number][places]
            ids[start:stop] = self._parts[number].segment.documents()[0][places]
            if number < len(self._coded):
                codes, radii, alignments, _ = self._coded[number]
                codes, direction = codes.take(places, axis=1), self._directions[number]
                cosines = fine_cosines(codes, alignments[places], direction, self._margin)
                fine = _distances_by_angle(radii[places], self._radii[number], cosines)
                bounds[start:stop] = fine
        return ids, bounds


def _distances_by_angle(radii: Floats, query_radius: np.float32, cosines: Floats) -> Floats:
    """Apply the law of cosines at a segment's centre, rounding down."""
    distances = cosines * (-2 * query_radius)
    distances += radii * (1 - _ROUNDING)
    distances *= radii
    distances += query_radius * query_radius * (1 - _ROUNDING)
    distances[~np.isfinite(distances)] = 0
    return distances


def _distances(vectors: Floats, query: Floats) -> Floats:
    differences = vectors - query
    distances: Floats = np.einsum("ij,ij->i", differences, differences)
    return distances


class _TopHitsSearch:
    """One search. It keeps the best hits so far, in order; among equal ones the lowest ids win."""

    def __init__(
        self,
        root: GraphReads,
        info: IndexInfo,
        vector: Floats,
        count: int,
        keep: Keep | None,
        check: Callable[[], None],
    ) -> None:
        index = root.serving_index(info)
        assert isinstance(index, VectorIndex), "only a vector index has vectors"
        self._root, self._index, self._vector, self._count = root, index, vector, count
        self._keep, self._check = keep, check
        self._ids: IntArray = np.empty(0, np.int64)
        self._distances = np.empty(0, np.float64)

    @property
    def _reach(self) -> float:
        """The distance beyond which a vector cannot become a hit any more."""
        return float(self._distances[-1]) if len(self._ids) == self._count else inf

    def run(self, among: IntArray | None) -> tuple[IntArray, Floats]:
        """Return the hits and their scores, which go from 0 to 1 as in Neo4j."""
        while self._count:
            with suppress(DamagedSegmentError), np.errstate(all="ignore"):
                if among is not None and len(among) <= BATCH_ROWS:
                    self._score(among)
                else:
                    self._search_index(among)
                break
            self._ids, self._distances = self._ids[:0], self._distances[:0]
        if self._index.cosine:
            return self._ids, (1 - self._distances / 4).astype(np.float32)
        return self._ids, (1 / (1 + self._distances.astype(np.float32))).astype(np.float32)

    def _search_index(self, among: IntArray | None) -> None:
        all_parts = self._root.search_parts(self._index)
        parts = [part for part in all_parts if segment_of(part).dimensions == len(self._vector)]
        if not parts:
            return
        bounds = _Bounds(self._index, parts, self._vector, among)
        done, rank = -inf, _FIRST_ROUND_ROWS + 4 * self._count
        while done < self._reach:
            self._check()
            limit = min(bounds.of_rank(rank), self._reach)
            rows = np.flatnonzero(bounds.coarse <= limit)
            self._score_within_reach(*bounds.fine(rows[bounds.coarse[rows] > done]))
            done, rank = max(done, limit), rank * _ROUND_GROWTH

    def _score_within_reach(self, ids: IntArray, bounds: Floats) -> None:
        """Score entities in the order of their bounds, for as long as they can become hits."""
        order = np.argsort(bounds)
        ids, bounds = ids[order], bounds[order]
        start, size = 0, self._count + _SPARE_ROWS
        while start < (stop := min(start + size, int((bounds <= self._reach).sum()))):
            self._score(np.sort(ids[start:stop]))
            start, size = stop, max(size, min(2 * size, _SCORED_ROWS_MAX))

    def _score(self, ids: IntArray) -> None:
        """Compare the query with the vectors that the root shows for some ids."""
        root, info = self._root, self._index.info
        self._check()
        if len(ids):
            ids = ids[root.members(info, ids)]
        if self._keep is not None and len(ids):
            ids = ids[self._keep(ids)]
        all_ids, all_distances = [self._ids], [self._distances]
        for start in range(0, len(ids), BATCH_ROWS):
            for owners, vectors in self._index.read(root, ids[start : start + BATCH_ROWS]):
                if vectors.shape[1] != len(self._vector):
                    continue
                all_ids.append(owners)
                if self._index.cosine:
                    # Unlike BLAS, einsum rounds equal rows equally, wherever they stand.
                    scores = similarities(np.einsum("ij,j->i", vectors, self._vector))
                    all_distances.append(4 * (1 - scores.astype(np.float64)))
                else:
                    all_distances.append(_distances(vectors, self._vector).astype(np.float64))
        ids, distances = np.concatenate(all_ids), np.concatenate(all_distances)
        best = np.lexsort((ids, distances))[: self._count]
        self._ids, self._distances = ids[best], distances[best]
