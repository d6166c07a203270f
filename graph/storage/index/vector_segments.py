"""The immutable segments of a vector index.

A segment has vectors of one length. Its head has their ascending ids, and its body is one of::

    plain   f32 the vectors
    coded   u64 a record for each vector; i64 the number of centres; f32 the centres;
            if there are several, u16 the centre of each vector

A *record* has the words of a code, a word with the vector's distance from its centre and its
alignment, and the checksum of the stored list (``cells/heap_matrices.py``). Records are the columns
of a matrix, as codes are.

The codes (``bit_codes.py``) are those of the vectors minus the nearest of the segment's own
*centres* (``centres.py``). So they stay accurate when many embeddings point in much the same
direction, and when that direction drifts.

The *rows* of a body have the order of the ids, unless the segment has centroids (``centroids.py``).
Its rows are then sorted into inverted lists, and the body goes on::

    u16 the place of each row's id; u16 the row of each id; u16 where each list begins, and the end

A *code* has the sign bits of a rotated vector. Its *radius* is the vector's distance from its
centre, and its *alignment* is a factor that corrects estimates from the code. An *inverted list*
has the vectors that are nearest to one centroid. A *place* is a position in the ascending ids.

``vectors.py`` builds segments with ``SegmentBuilder``, and searches read them through
``VectorSegment.plain`` or ``VectorSegment.coded``. A vector of 768 floats takes 3,072 bytes in a
plain body, and its record takes 112 bytes in a coded one.
"""

from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.cells.heap_matrices import row_checksums
from rayft.graph.storage.index.bit_codes import (
    Codes,
    Floats,
    code_words,
    codes_of,
    rotated_directions,
)
from rayft.graph.storage.index.centres import nearest_centres
from rayft.graph.storage.index.centroids import Centroids
from rayft.graph.storage.index.segments import Segment, SegmentPage
from rayft.graph.values.vector import IntArray

# The limits on the vectors in a segment, and on their total number of coordinates. They bound the
# size of a block, and the time for which a merge holds up a write.
_ROWS_MAX = 32_768  # tuning only; tests vary it from 4 to 64
_PLAIN_NUMBERS_MAX: Final = 2**20
_CODED_NUMBERS_MAX: Final = 2**24


def segment_rows_max(dimensions: int, *, is_coded: bool) -> int:
    """The number of vectors that fit into one segment."""
    return min(_ROWS_MAX, (_CODED_NUMBERS_MAX if is_coded else _PLAIN_NUMBERS_MAX) // dimensions)


class InvertedLists(NamedTuple):
    """The inverted lists of a quantized segment. The arrays are empty if it has no centroids.

    ``places`` maps a row to the position of its id, and ``rows`` is the inverse. ``offsets`` has
    the first row of each list, followed by the end of the last.
    """

    places: npt.NDArray[np.uint16]
    rows: npt.NDArray[np.uint16]
    offsets: npt.NDArray[np.uint16]


class CodedVectors(NamedTuple):
    """The quantized vectors of a segment. ``records`` has a column for each vector.

    ``owners`` has the number of each vector's centre, and is empty if there is only one centre.
    """

    records: Codes
    centres: Floats
    owners: npt.NDArray[np.uint16]
    lists: InvertedLists


def record_fields(records: Codes) -> tuple[Codes, Floats, Floats, IntArray]:
    """Return the codes, radii, alignments and checksums in some records."""
    radii, alignments = records[-2].view(np.float32).reshape(-1, 2).T
    return records[:-2], radii, alignments, records[-1].view(np.int64)


@dataclass(eq=False, slots=True, kw_only=True)
class VectorSegment(Segment):
    """A segment whose ``body`` holds vectors or their binary codes, instead of terms."""

    dimensions: int
    is_coded: bool
    body: SegmentPage
    centroid_page: SegmentPage | None  # shared among segments, and not counted in ``size_bytes``

    def pages(self) -> list[SegmentPage]:
        return [self.head, self.body, *filter(None, [self.centroid_page])]

    def centroids(self) -> Centroids:
        assert self.centroid_page is not None
        return self._view(self.centroid_page, Centroids.parse)

    def places_of(self, rows: IntArray | slice) -> IntArray | slice:
        """Map rows of the body to positions in the segment's sorted array of ids."""
        if self.centroid_page is None:
            return rows
        return self.coded().lists.places[rows].astype(np.int64)

    def rows_of(self, places: IntArray) -> IntArray:
        """Map ascending positions in the segment's array of ids to sorted rows of the body."""
        if self.centroid_page is None:
            return places
        return np.sort(self.coded().lists.rows[places], kind="stable").astype(np.int64)

    def plain(self) -> Floats:
        """Return the vectors of an unquantized segment, as the rows of a matrix."""
        return self._view(self.body, self._parse_plain)

    def coded(self) -> CodedVectors:
        """Return the binary codes, the centres and the inverted lists of a quantized segment."""
        return self._view(self.body, self._parse_coded)

    def _parse_plain(self, data: memoryview) -> Floats:
        return np.frombuffer(data, np.float32).reshape(self.size, self.dimensions)

    def _parse_coded(self, data: memoryview) -> CodedVectors:
        words = np.frombuffer(data, np.uint64, (code_words(self.dimensions) + 2) * self.size)
        centre_count = np.frombuffer(data, np.int64, 1, words.nbytes).item()
        rest = data[words.nbytes + 8 :]
        centres = np.frombuffer(rest, np.float32, centre_count * self.dimensions).reshape(
            centre_count, -1
        )
        numbers = np.frombuffer(rest[centres.nbytes :], np.uint16)
        centre_numbers, numbers = np.split(numbers, [self.size if centre_count > 1 else 0])
        lists = InvertedLists(*np.split(numbers, [self.size, 2 * self.size]))
        return CodedVectors(words.reshape(-1, self.size), centres, centre_numbers, lists)


class SegmentBuilder:
    """Builds vector segments from batches of vectors in ascending id order.

    The vectors are quantized (*coded*) if ``centres`` is given, and stored as floats otherwise.
    Quantized segments get inverted lists if ``centroids`` is given, as (page, parsed contents).
    """

    def __init__(
        self,
        dimensions: int,
        centres: Floats | None,
        centroids: tuple[SegmentPage, Centroids] | None,
    ) -> None:
        self._centroid_page = centroids[0] if centroids else None
        self._centroids = centroids[1] if centroids else None
        self._dimensions = dimensions
        self._centres = centres
        self._rows_max = segment_rows_max(dimensions, is_coded=centres is not None)
        self._segments: list[VectorSegment] = []
        # For each batch, its ids and the result of ``_encode``.
        self._batches: list[tuple[npt.NDArray[Any], ...]] = []
        self._rows = 0

    def add(self, ids: IntArray, vectors: Floats, stored: npt.NDArray[Any]) -> None:
        """Add normalised ``vectors``. ``stored`` has their original values, for the checksums."""
        while len(ids):
            rows = min(len(ids), self._rows_max - self._rows)
            self._batches.append((ids[:rows], *self._encode(vectors[:rows], stored[:rows])))
            self._rows += rows
            ids = ids[rows:]
            vectors = vectors[rows:]
            stored = stored[rows:]
            if self._rows == self._rows_max:
                self._end_segment()

    def finish(self) -> list[VectorSegment]:
        if self._rows:
            self._end_segment()
        return self._segments

    def _encode(self, vectors: Floats, stored: npt.NDArray[Any]) -> tuple[npt.NDArray[Any], ...]:
        """Encode a batch.

        A plain segment takes the vectors as they are. A coded segment takes their records, the
        numbers of their centres and, if it has centroids, the numbers of their inverted lists.
        """
        if self._centres is None:
            return (vectors,)
        with np.errstate(all="ignore"):  # after an overflow, searches use the exact vector
            centre_numbers = nearest_centres(vectors, self._centres)
            directions, radii = rotated_directions(vectors - self._centres[centre_numbers])
            # The minimum of 1 affects only a vector equal to its centre, which has no direction.
            alignments = np.maximum(np.einsum("ij->i", np.abs(directions)), 1)
            lists = [] if self._centroids is None else [self._centroids.assign(vectors)]
        floats = np.column_stack([radii, alignments]).view(np.uint64)
        checksums = row_checksums(stored).view(np.uint64)
        return np.column_stack([codes_of(directions).T, floats, checksums]), centre_numbers, *lists

    def _end_segment(self) -> None:
        """Turn the batches collected so far into one segment."""
        ids, *arrays = (np.concatenate(array) for array in zip(*self._batches, strict=True))
        self._batches = []
        self._rows = 0
        if self._centres is not None:
            arrays = self._coded_body(self._centres, *arrays)
        head = ids.astype(np.int64).tobytes()
        body = b"".join([array.tobytes() for array in arrays])
        segment = VectorSegment(
            size=len(ids),
            first=ids.item(0),
            last=ids.item(-1),
            size_bytes=len(head) + len(body),
            head=SegmentPage(head),
            dictionaries=[],
            dimensions=self._dimensions,
            is_coded=self._centres is not None,
            body=SegmentPage(body),
            centroid_page=self._centroid_page,
        )
        self._segments.append(segment)

    def _coded_body(
        self,
        centres: Floats,
        records: Codes,
        centre_numbers: npt.NDArray[np.uint16],
        list_numbers: IntArray | None = None,
    ) -> list[npt.NDArray[Any]]:
        """Return the arrays of a coded body, in their stored order."""
        lists = []
        if self._centroids is not None and list_numbers is not None:
            places = list_numbers.argsort(kind="stable")
            all_numbers = np.arange(len(self._centroids.directions) + 1)
            offsets = list_numbers[places].searchsorted(all_numbers)
            lists = [np.concatenate([places, places.argsort(), offsets]).astype(np.uint16)]
            records = records[places]
            centre_numbers = centre_numbers[places]
        count = np.array([len(centres)], np.int64)
        return [
            records.T,
            count,
            centres,
            centre_numbers if len(centres) > 1 else centre_numbers[:0],
            *lists,
        ]
