"""The immutable segments of a vector index.

A segment has vectors of one length. Its head has their ascending ids, and its body is one of::

    plain   f32 the vectors
    coded   u64 codes; f32 distance of each vector from the centre; f32 alignments; f32 the centre

The codes (``bit_codes.py``) are those of the vectors minus the segment's own *centre*. So they stay
accurate when all embeddings point in much the same direction, and when that direction drifts.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.index.bit_codes import (
    Codes,
    Floats,
    code_words,
    codes_of,
    rotated_directions,
)
from rayft.graph.storage.index.segments import Segment, SegmentPage
from rayft.graph.values.vector import IntArray

__all__ = ["CodedVectors", "SegmentBuilder", "VectorSegment", "segment_rows_max"]

# These limit the size of a block, and the time for which a merge holds up a write.
_ROWS_MAX = 32_768
_PLAIN_NUMBERS_MAX: Final = 2**20
_CODED_NUMBERS_MAX: Final = 2**24


def segment_rows_max(dimensions: int, *, is_coded: bool) -> int:
    """The number of vectors that fit into one segment."""
    return min(_ROWS_MAX, (_CODED_NUMBERS_MAX if is_coded else _PLAIN_NUMBERS_MAX) // dimensions)


class CodedVectors(NamedTuple):
    """The body of a coded segment. ``radii`` has the length of each vector minus the centre."""

    codes: Codes
    radii: Floats
    alignments: Floats
    centre: Floats


@dataclass(eq=False, slots=True, kw_only=True)
class VectorSegment(Segment):
    """A segment that has a body in place of dictionaries."""

    dimensions: int
    is_coded: bool
    body: SegmentPage

    def pages(self) -> list[SegmentPage]:
        return [self.head, self.body]

    def plain(self) -> Floats:
        """The vectors of a plain segment, as the rows of a matrix."""
        return self._view(self.body, self._parse_plain)

    def coded(self) -> CodedVectors:
        """The body of a coded segment."""
        return self._view(self.body, self._parse_coded)

    def _parse_plain(self, data: memoryview) -> Floats:
        return np.frombuffer(data, np.float32).reshape(self.size, self.dimensions)

    def _parse_coded(self, data: memoryview) -> CodedVectors:
        codes = np.frombuffer(data, np.uint64, code_words(self.dimensions) * self.size)
        floats = np.frombuffer(data, np.float32, 2 * self.size + self.dimensions, codes.nbytes)
        radii, alignments, centre = np.split(floats, [self.size, 2 * self.size])
        return CodedVectors(codes.reshape(-1, self.size), radii, alignments, centre)


class SegmentBuilder:
    """Makes segments of vectors that come in batches, by ascending ids.

    The segments are coded if there is a ``centre``, and plain otherwise.
    """

    def __init__(self, dimensions: int, centre: Floats | None) -> None:
        self._dimensions, self._centre = dimensions, centre
        self._rows_max = segment_rows_max(dimensions, is_coded=centre is not None)
        self._segments: list[VectorSegment] = []
        # For each batch, its ids and its arrays of the body, which continue along their last axis.
        self._batches: list[tuple[npt.NDArray[Any], ...]] = []
        self._rows = 0

    def add(self, ids: IntArray, vectors: Floats) -> None:
        while len(ids):
            rows = min(len(ids), self._rows_max - self._rows)
            self._batches.append((ids[:rows], *self._encode(vectors[:rows])))
            self._rows += rows
            ids, vectors = ids[rows:], vectors[rows:]
            if self._rows == self._rows_max:
                self._end_segment()

    def finish(self) -> list[VectorSegment]:
        if self._rows:
            self._end_segment()
        return self._segments

    def _encode(self, vectors: Floats) -> tuple[npt.NDArray[Any], ...]:
        if self._centre is None:
            return (vectors.ravel(),)
        with np.errstate(all="ignore"):  # a search compares the vectors that overflow exactly
            directions, radii = rotated_directions(vectors - self._centre)
            # Only the centre itself has an alignment below 1, since it has no direction.
            alignments = np.maximum(np.einsum("ij->i", np.abs(directions)), 1)
            return codes_of(directions), radii, alignments

    def _end_segment(self) -> None:
        ids, *arrays = (np.concatenate(each, axis=-1) for each in zip(*self._batches, strict=True))
        self._batches, self._rows = [], 0
        if self._centre is not None:
            arrays.append(self._centre)
        head, body = ids.astype(np.int64).tobytes(), b"".join([each.tobytes() for each in arrays])
        segment = VectorSegment(
            size=len(ids),
            first=ids.item(0),
            last=ids.item(-1),
            size_bytes=len(head) + len(body),
            head=SegmentPage(head),
            dictionaries=[],
            dimensions=self._dimensions,
            is_coded=self._centre is not None,
            body=SegmentPage(body),
        )
        self._segments.append(segment)
