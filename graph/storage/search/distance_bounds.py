"""Lower bounds on the distances from a query vector to the vectors in an index's segments.

A *distance* is the squared Euclidean distance. Quantized (coded) segments give a coarse bound and a
fine one (``index/bit_codes.py``). For plain segments, both bounds are the exact distance, rounded
down.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import accumulate, pairwise
from math import inf
from typing import Final, NamedTuple

import numpy as np

from rayft.graph.storage.index.bit_codes import (
    Codes,
    Floats,
    coarse_cosines,
    codes_of,
    fine_cosines,
    rotated_directions,
)
from rayft.graph.storage.index.search_entries import LiveSegment
from rayft.graph.storage.index.vector_segments import record_fields
from rayft.graph.storage.index.vectors import segment_of
from rayft.graph.values.vector import IntArray

__all__ = ["DistanceBounds", "QueriedParts", "SegmentRows", "squared_distances"]

# ``of_rank`` estimates the n-th lowest bound from a sample. It samples about one in
# ``n / _SAMPLE_RANK`` bounds, and returns the one with this rank in the sample.
_SAMPLE_RANK: Final = 16
# The relative error of a distance that is computed with 32 bits.
_ROUNDING: Final = 2e-6


class SegmentRows(NamedTuple):
    """Selected ``rows`` (None: all) of the segment at index ``number`` in ``QueriedParts``."""

    number: int
    rows: IntArray | None


class QueriedParts:
    """An index's segments, with the query vector encoded relative to each segment's centre.

    The coded (quantized) segments come first.
    """

    def __init__(self, parts: list[LiveSegment], query: Floats, *, is_cosine: bool) -> None:
        self.query, self._is_cosine = query, is_cosine
        self.parts = sorted(parts, key=lambda part: not segment_of(part).is_coded)
        self.segments = [*map(segment_of, self.parts)]
        self.bodies = [segment.coded() for segment in self.segments if segment.is_coded]
        if self.bodies:
            centres = np.array([body.centre for body in self.bodies])
            self._directions, self._radii = rotated_directions(query - centres)
            self._codes = codes_of(self._directions)

    def coarse(self, number: int, rows: IntArray | None, margin: float) -> Floats:
        """Return coarse lower bounds of the distances to a segment's ``rows``; NaN if deleted."""
        segment, chosen = self.segments[number], slice(None) if rows is None else rows
        if not segment.is_coded:
            bounds = self._plain_bounds(segment.plain()[chosen])
        elif rows is None or 2 * len(rows) > segment.size:
            bounds = self._coded_bounds(number, self.bodies[number].records, margin)[chosen]
        else:
            records = self.bodies[number].records.take(rows, axis=1, mode="clip")
            bounds = self._coded_bounds(number, records, margin)
        if (live := self.parts[number].live) is not None:
            bounds[~live[segment.places_of(chosen)]] = np.nan
        return bounds

    def _plain_bounds(self, vectors: Floats) -> Floats:
        if not self._is_cosine:
            return squared_distances(vectors, self.query) * (1 - _ROUNDING)
        # Avoid a matrix product: it would wake the BLAS threads, which then busy-wait for longer
        # than the product takes.
        cosines: Floats = np.einsum("ij,j->i", vectors, self.query)
        return (2 - 2 * _ROUNDING - 2 * cosines).astype(np.float32, copy=False)

    def _coded_bounds(self, number: int, records: Codes, margin: float) -> Floats:
        codes, radii, _, _ = record_fields(records)
        cosines = coarse_cosines(codes, self._codes[:, number], margin)
        return _distances_by_angle(radii.copy(), self._radii[number], cosines)

    def fine(self, gathered: dict[int, Codes], margin: float) -> tuple[IntArray, Floats]:
        """Return the checksums and the fine distance bounds of quantized vectors.

        ``gathered`` maps a segment's number to the selected records of that segment.
        """
        owners = np.repeat([*gathered], [records.shape[1] for records in gathered.values()])
        codes, radii, alignments, checksums = record_fields(
            np.concatenate([*gathered.values()], axis=1)
        )
        cosines = fine_cosines(codes, alignments, self._directions, owners, margin)
        return checksums, _distances_by_angle(radii, self._radii[owners], cosines)


class DistanceBounds:
    """Lower bounds of the distances to all rows of ``selections``, concatenated.

    ``coarse`` is NaN for a dead vector, and 0 where it overflows. ``starts`` has the position of
    each selection in ``coarse``, and of the end. ``check`` is called between two selections.
    """

    def __init__(
        self,
        queried: QueriedParts,
        selections: list[SegmentRows],
        margin: float,
        check: Callable[[], None],
    ) -> None:
        self._queried, self._selections, self._margin = queried, selections, margin
        bounds: list[Floats] = []
        for number, rows in selections:
            if bounds:
                check()
            bounds.append(queried.coarse(number, rows, margin))
        self.coarse: Floats = np.concatenate(bounds)
        self.starts = [0, *accumulate(map(len, bounds))]

    def of_rank(self, rank: int) -> float:
        """Estimate the coarse bound below which ``rank`` rows lie; infinity if there are fewer."""
        sample = self.coarse[:: rank // _SAMPLE_RANK | 1]
        if len(sample) <= _SAMPLE_RANK:
            return inf
        return float(np.fmin(np.partition(sample, _SAMPLE_RANK)[_SAMPLE_RANK], inf))

    def fine(self, positions: IntArray) -> tuple[IntArray, IntArray, Floats]:
        """Return the ids, checksums and fine bounds for ascending positions in ``coarse``."""
        ids, checksums = np.zeros((2, len(positions)), np.int64)
        bounds, is_coded = self.coarse[positions], np.zeros(len(positions), np.bool_)
        cuts, gathered = positions.searchsorted(self.starts).tolist(), {}
        for place, (start, stop) in enumerate(pairwise(cuts)):
            if start == stop:
                continue
            number, selected = self._selections[place]
            segment, rows = (
                self._queried.segments[number],
                positions[start:stop] - self.starts[place],
            )
            rows = rows if selected is None else selected[rows]
            ids[start:stop] = segment.documents()[0][segment.places_of(rows)]
            if segment.is_coded:
                gathered[number] = self._queried.bodies[number].records.take(rows, axis=1)
                is_coded[start:stop] = True
        if gathered:
            checksums[is_coded], bounds[is_coded] = self._queried.fine(gathered, self._margin)
        return ids, checksums, bounds


def _distances_by_angle(
    radii: Floats, query_radius: Floats | np.float32, cosines: Floats
) -> Floats:
    """Apply the law of cosines at a segment's centre, rounding down."""
    distances = cosines * (-2 * query_radius)
    distances += radii * (1 - _ROUNDING)
    distances *= radii
    distances += query_radius * query_radius * (1 - _ROUNDING)
    distances[~np.isfinite(distances)] = 0
    return distances


def squared_distances(vectors: Floats, query: Floats) -> Floats:
    """The squared Euclidean distance from each row of ``vectors`` to ``query``."""
    differences = vectors - query
    distances: Floats = np.einsum("ij,ij->i", differences, differences)
    return distances
