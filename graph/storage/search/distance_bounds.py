"""Lower bounds on the distances from a query vector to the vectors in an index's segments.

A *distance* is the squared Euclidean distance. Quantized (coded) segments give a coarse bound and a
fine one (``index/bit_codes.py``). For plain segments, both bounds are the exact distance, rounded
down.

A *segment* is an immutable part of a vector index. A coded one stores, for each vector, a binary
code of its direction from a *centre*, and its *radius*, the distance from that centre. The codes
bound the angle between a vector and the query, and the law of cosines turns that into a distance.
``margin`` is the safety margin of these statistical bounds, in standard deviations.

``nearest.py`` makes one ``QueriedSegments`` for a query, and then one ``DistanceBounds`` for each
set of rows that it examines. It reads the cheap ``coarse`` bounds of all those rows, and asks
``fine`` only for the rows with the lowest ones.
"""

from collections.abc import Callable, Iterator
from itertools import accumulate, pairwise
from math import inf
from typing import Final, NamedTuple

import numpy as np

from rayft.graph.storage.index.bit_codes import (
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

# ``of_rank`` estimates the n-th lowest bound from a sample. It samples about one in
# ``n / _SAMPLE_RANK`` bounds, and returns the one with this rank in the sample.
_SAMPLE_RANK: Final = 16
# The relative error of a distance that is computed with 32 bits.
_ROUNDING: Final = 2e-6


class SegmentRows(NamedTuple):
    """Selected ``rows`` (None: all) of the segment at index ``number`` in ``QueriedSegments``."""

    number: int
    rows: IntArray | None


class QueriedSegments:
    """An index's segments, with the query vector encoded relative to each of their centres.

    The coded (quantized) segments come first.
    """

    def __init__(self, live_segments: list[LiveSegment], query: Floats, *, is_cosine: bool) -> None:
        self.query = query
        self._is_cosine = is_cosine
        self.live_segments = sorted(
            live_segments, key=lambda live_segment: not segment_of(live_segment).is_coded
        )
        self.segments = [*map(segment_of, self.live_segments)]
        self.bodies = [segment.coded() for segment in self.segments if segment.is_coded]
        if self.bodies:
            centres = np.concatenate([body.centres for body in self.bodies])
            self._first_centres = [0, *accumulate([len(body.centres) for body in self.bodies])]
            self._directions, self._radii = rotated_directions(query - centres)
            self._codes = codes_of(self._directions)

    def coarse(self, number: int, rows: IntArray | None, margin: float) -> Floats:
        """Return coarse lower bounds of the distances to a segment's ``rows``; NaN if deleted."""
        segment = self.segments[number]
        chosen = slice(None) if rows is None else rows
        if not segment.is_coded:
            bounds = self._plain_bounds(segment.plain()[chosen])
        elif rows is None or 2 * len(rows) > segment.size:
            bounds = self._coded_bounds(number, None, margin)[chosen]
        else:
            bounds = self._coded_bounds(number, rows, margin)
        if (live := self.live_segments[number].live) is not None:
            bounds[~live[segment.places_of(chosen)]] = np.nan
        return bounds

    def _plain_bounds(self, vectors: Floats) -> Floats:
        if not self._is_cosine:
            return squared_distances(vectors, self.query) * (1 - _ROUNDING)
        # Avoid a matrix product: it would wake the BLAS threads, which then busy-wait for longer
        # than the product takes.
        cosines: Floats = np.einsum("ij,j->i", vectors, self.query)
        return (2 - 2 * _ROUNDING - 2 * cosines).astype(np.float32, copy=False)

    def _coded_bounds(self, number: int, rows: IntArray | None, margin: float) -> Floats:
        """Return the coarse bounds for the ``rows`` (None: all) of a coded segment."""
        body = self.bodies[number]
        own_centres = slice(*self._first_centres[number : number + 2])
        records = body.records if rows is None else body.records.take(rows, axis=1, mode="clip")
        codes, radii, _, _ = record_fields(records)
        centre_numbers = None
        query_radii = self._radii[own_centres.start]
        if len(body.owners):
            centre_numbers = (body.owners if rows is None else body.owners[rows]).astype(np.int64)
            query_radii = self._radii[own_centres].take(centre_numbers, mode="clip")
        cosines = coarse_cosines(codes, self._codes[:, own_centres], margin, centre_numbers)
        return _law_of_cosines(radii.copy(), query_radii, cosines)

    def _centre_numbers(self, number: int, rows: IntArray) -> IntArray:
        """The centres of a segment's ``rows``, numbered through all segments."""
        centre_numbers = self.bodies[number].owners
        first = self._first_centres[number]
        return (
            centre_numbers[rows].astype(np.int64) + first
            if len(centre_numbers)
            else np.full(len(rows), first)
        )

    def fine(self, selected: dict[int, IntArray], margin: float) -> tuple[IntArray, Floats]:
        """Return the checksums and the fine distance bounds of quantized vectors.

        ``selected`` maps a segment's number to rows of that segment.
        """
        centre_numbers = np.concatenate([self._centre_numbers(*each) for each in selected.items()])
        records = [self.bodies[n].records.take(rows, axis=1) for n, rows in selected.items()]
        codes, radii, alignments, checksums = record_fields(np.concatenate(records, axis=1))
        cosines = fine_cosines(codes, alignments, self._directions, centre_numbers, margin)
        return checksums, _law_of_cosines(radii, self._radii[centre_numbers], cosines)


class DistanceBounds:
    """Lower bounds of the distances to all rows of ``selections``, concatenated.

    ``coarse`` is NaN for a dead vector, and 0 where it overflows. ``starts`` has the position of
    each selection in ``coarse``, and of the end. ``check`` is called between two selections.
    """

    def __init__(
        self,
        queried: QueriedSegments,
        selections: list[SegmentRows],
        margin: float,
        check: Callable[[], None],
    ) -> None:
        self._queried = queried
        self._selections = selections
        self._margin = margin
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
        bounds = self.coarse[positions]
        is_coded = np.zeros(len(positions), np.bool_)
        coded = {}
        for span, number, rows in self._by_segment(positions, ids):
            if self._queried.segments[number].is_coded:
                coded[number], is_coded[span] = rows, True
        if coded:
            checksums[is_coded], bounds[is_coded] = self._queried.fine(coded, self._margin)
        return ids, checksums, bounds

    def fingerprints(self, positions: IntArray) -> tuple[IntArray, IntArray]:
        """Return the ids and the fingerprints for ascending positions in ``coarse``.

        Vectors with one fingerprint are equally far from the query, and the copies of a vector
        in one segment have the same fingerprint.
        """
        ids = np.zeros(len(positions), np.int64)
        fingerprints = self.coarse[positions].view(np.int32).astype(np.int64)
        for span, number, rows in self._by_segment(positions, ids):
            if self._queried.segments[number].is_coded:
                _, radii, _, checksums = record_fields(self._queried.bodies[number].records)
                fingerprints[span] = checksums[rows] << 32 | radii[rows].view(np.uint32)
        return ids, fingerprints

    def _by_segment(
        self, positions: IntArray, ids: IntArray
    ) -> Iterator[tuple[slice, int, IntArray]]:
        """Yield each segment's span of ``positions``, its number and its rows. Fills in ``ids``."""
        cuts = positions.searchsorted(self.starts).tolist()
        for place, (start, stop) in enumerate(pairwise(cuts)):
            if start == stop:
                continue
            number, selected = self._selections[place]
            segment = self._queried.segments[number]
            rows = positions[start:stop] - self.starts[place]
            rows = rows if selected is None else selected[rows]
            ids[start:stop] = segment.documents()[0][segment.places_of(rows)]
            yield slice(start, stop), number, rows


def _law_of_cosines(radii: Floats, query_radius: Floats | np.float32, cosines: Floats) -> Floats:
    """Apply the law of cosines at the vectors' centres, rounding down."""
    distances = cosines * (-2 * query_radius)
    distances += radii * (1 - _ROUNDING)
    distances *= radii
    distances += query_radius * query_radius * (1 - _ROUNDING)
    distances[~np.isfinite(distances)] = 0
    return distances


def rounding_error(distance: float, *, is_cosine: bool) -> float:
    """How far below ``distance`` the bound of a vector can lie merely because of rounding."""
    return 2 * _ROUNDING * (distance + (1.5 if is_cosine else 0))


def squared_distances(vectors: Floats, query: Floats) -> Floats:
    """The squared Euclidean distance from each row of ``vectors`` to ``query``."""
    differences = vectors - query
    distances: Floats = np.einsum("ij,ij->i", differences, differences)
    return distances
