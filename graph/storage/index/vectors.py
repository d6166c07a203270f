"""Vector indexes: which values they take, and how they make and merge their segments.

A vector index is a search index (``search_entries.py``) with segments of its own kind
(``vector_segments.py``). A small index has plain segments. In a large one, all but the smallest
segments are coded. ``search/nearest.py`` searches them.

Codes cannot be moved to another centre, so a merge reads the vectors from the root again. The new
segment then has no trace of a deleted vector, not even in its centres.

The large segments of a large index also have inverted lists. A new segment shares the centroids of
another while those are current, and trains new ones otherwise. Old segments keep their centroids.

An index without ``vector.dimensions`` takes vectors of any length, in separate segments.

Terms in this file:

* A *segment* is an immutable part of the index. A *plain* one has the vectors themselves, and a
  *coded* one has a short binary code of each, relative to a *centre* of that segment.
* *Centroids* divide vectors into *inverted lists*, of which a search reads only the nearest.
* A *root* is one version of the graph, and ``length`` is a vector's number of dimensions.
* A *trace* is anything that still depends on a deleted vector, which an erasure must remove.
"""

import math
import sys
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import accumulate
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.index.bit_codes import Floats
from rayft.graph.storage.index.centres import choose_centres
from rayft.graph.storage.index.centroids import (
    Centroids,
    ReadVectors,
    estimate_population,
    train_centroids,
)
from rayft.graph.storage.index.search_entries import (
    Contents,
    Filling,
    LiveSegment,
    LiveSegments,
    SearchIndex,
    StoredReads,
    joined_ids,
)
from rayft.graph.storage.index.segments import DamagedSegmentError, SegmentPage
from rayft.graph.storage.index.vector_segments import (
    SegmentBuilder,
    VectorSegment,
    segment_rows_max,
)
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.cosine import unit_vectors
from rayft.graph.values.number_vectors import DIMENSIONS_MAX, numbers_of
from rayft.graph.values.vector import IntArray

COSINE = "COSINE"
EUCLIDEAN = "EUCLIDEAN"

# Vectors are read from a root in batches of this size, which bounds the memory of that work.
BATCH_ROWS: Final = 256  # tuning only; tests vary it from 1 to 16
# An index with at most this many vectors is not quantized, and its searches are exact.
_EXACT_ROWS_MAX = 8_192
# Below this many vectors, or of dimensions, binary codes do not make a search faster.
_CODED_ROWS_MIN = 256
_CODED_DIMENSIONS_MIN: Final = 17
# A segment gets inverted lists (IVF) if its index has ``_LISTED_POPULATION_MIN`` vectors and the
# segment itself has ``_LISTED_ROWS_MIN``. Up to 200,000 vectors, a scan of all codes was as fast as
# probing.
_LISTED_POPULATION_MIN = 262_144
_LISTED_ROWS_MIN = 2_048
# The centres of a large segment are chosen from one in this many of its vectors. So a cluster of a
# few hundred vectors is noticed.
_ROWS_PER_SAMPLE: Final = 48
# Segments are merged when together they are this many times as large as the largest of them.
_MERGE_RATIO: Final = 3
# Safety margins of the distance bounds, in standard deviations (``bit_codes.py``). The first is for
# the default options. With the second, a bound practically never fails.
_DEFAULT_MARGIN: Final = 2.5
_CERTAIN_MARGIN: Final = 7.0
# The margin added for each doubling of the HNSW options, and when quantization is disabled.
_MARGIN_PER_DOUBLING: Final = 0.25
_UNQUANTIZED_MARGIN: Final = 1.0


def segment_of(live_segment: LiveSegment) -> VectorSegment:
    """Return ``live_segment.segment``, narrowed to the type ``VectorSegment``."""
    assert isinstance(live_segment.segment, VectorSegment)
    return live_segment.segment


class VectorIndex(SearchIndex):
    """A vector index on one property. It has no keys, since it reads vectors as matrices."""

    __slots__ = ("_margin", "cosine", "dimensions", "effort")

    # Raise the number when codes or the layout of segments change.
    terms_version = b"vectors 3"
    batch_rows = 16_384
    has_keys = False

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        options = dict(info.options)
        self.dimensions = options.get("vector.dimensions")
        self.cosine = options.get("vector.similarity_function", COSINE) == COSINE
        # No HNSW graph is built. Instead, an ``m`` above 16 or an ``ef_construction`` above 100
        # makes searches more thorough.
        effort = max(int(options.get("vector.hnsw.m", 0)) / 16, 1)
        effort *= max(int(options.get("vector.hnsw.ef_construction", 0)) / 100, 1)
        self._margin = _DEFAULT_MARGIN + _MARGIN_PER_DOUBLING * math.log2(effort)
        if not options.get("vector.quantization.enabled", True):
            self._margin += _UNQUANTIZED_MARGIN
        self.effort = math.sqrt(effort)  # scales the minimum number of inverted lists to probe

    def margin(self, rows: int) -> float:
        """Return the safety margin, in standard deviations, for a search of ``rows`` vectors."""
        return _CERTAIN_MARGIN if rows <= _EXACT_ROWS_MAX else self._margin

    # values

    def normalised(self, numbers: npt.NDArray[Any]) -> Floats | None:
        """Convert a vector to float32, with unit norm for cosine; None if that is impossible."""
        found = self._normalised_rows(numbers[np.newaxis])[0]
        return found if np.isfinite(found).all() else None

    def _normalised_rows(self, numbers: npt.NDArray[Any]) -> Floats:
        """Convert a matrix to float32.

        For cosine, rows get unit norm, and a zero row becomes NaN.
        """
        with np.errstate(all="ignore"):
            scaled = unit_vectors(numbers.astype(np.float64)) if self.cosine else numbers
            return scaled.astype(np.float32, copy=False)

    def read(
        self, root: StoredReads, ids: IntArray, checksums: IntArray | None = None
    ) -> Iterator[tuple[IntArray, Floats, npt.NDArray[Any]]]:
        """Read the vectors of ``ids``, grouped by their number of dimensions.

        Yields (ids, normalised vectors, stored vectors) for each group.
        """
        request = self.info, self.info.properties[0], ids
        all_as_matrix = root.stored_matrix(*request, checksums)
        groups = (
            _group_by_length(ids, root.stored_values(*request))
            if all_as_matrix is None
            else [(ids, all_as_matrix)]
        )
        for group_ids, numbers in groups:
            if (length := numbers.shape[1]) <= DIMENSIONS_MAX and self.dimensions in (None, length):
                matrix = self._normalised_rows(numbers)
                is_valid = np.isfinite(matrix).all(axis=1)
                rows = slice(None) if is_valid.all() else is_valid
                yield group_ids[rows], matrix[rows], numbers[rows]

    def _read_of_length(
        self, root: Contents, length: int, ids: IntArray
    ) -> tuple[IntArray, Floats]:
        """Read the normalised vectors of dimension ``length``, skipping ids outside the index."""
        for owners, vectors, _ in self.read(root, ids[root.members(self.info, ids)]):
            if vectors.shape[1] == length:
                return owners, vectors
        return ids[:0], np.empty((0, length), np.float32)

    # segments

    def enter(self, root: Contents, ids: IntArray, filling: Filling) -> int:
        """Add segments with the vectors of ``ids`` to ``filling``, and return their number."""
        others = filling.others + filling.live_segments
        live_segments = self._new_segments(root, ids[root.members(self.info, ids)], others)
        filling.live_segments += live_segments
        if len(filling.live_segments) > len(live_segments):
            with suppress(DamagedSegmentError):  # a refresh replaces the segment
                filling.live_segments = self._merge_due(
                    root, filling.live_segments, filling.others, lambda: None
                )
        return sum([live_segment.size for live_segment in live_segments])

    def trace_test(self, root: Contents) -> Callable[[LiveSegment], bool]:
        """Return a test for segments whose vectors or centroids stem from a deleted vector."""
        # Caches, for each page of centroids, whether a vector of its training sample has changed.
        checked: dict[SegmentPage | None, bool] = {None: False}

        def has_traces(live_segment: LiveSegment) -> bool:
            segment = segment_of(live_segment)
            if segment.centroid_page not in checked:
                read = partial(self._read_of_length, root, segment.dimensions)
                checked[segment.centroid_page] = segment.centroids().has_traces(read)
            return live_segment.live is not None or checked[segment.centroid_page]

        return has_traces

    def rewritten(
        self, root: Contents, live_segments: Sequence[LiveSegment], others: Sequence[LiveSegment]
    ) -> LiveSegments:
        """Build new segments from the live vectors of ``live_segments``, read from ``root``."""
        return self._new_segments(
            root, joined_ids(live_segment.ids() for live_segment in live_segments), others
        )

    def _uses_codes(self, root: Contents, dimensions: int) -> bool:
        return dimensions >= _CODED_DIMENSIONS_MIN and root.live_max(self) > _EXACT_ROWS_MAX

    def _new_segments(
        self, root: Contents, ids: IntArray, others: Sequence[LiveSegment]
    ) -> LiveSegments:
        """Build segments from the vectors that the ascending ``ids`` have in ``root``."""
        centres = self._choose_centres_by_length(root, ids)
        builders = dict[int, SegmentBuilder]()
        for length in centres:
            if len(ids) > (rows := segment_rows_max(length, is_coded=True)):
                # Give each segment its own centres. A shared centre would retain coordinates of a
                # vector after that vector is erased from another segment.
                first = self._new_segments(root, ids[:rows], others)
                return first + self._new_segments(root, ids[rows:], [*others, *first])
        for start in range(0, len(ids), BATCH_ROWS):
            for owners, vectors, stored in self.read(root, ids[start : start + BATCH_ROWS]):
                if (length := vectors.shape[1]) not in builders:
                    is_large = length in centres and len(ids) >= _LISTED_ROWS_MIN
                    centroids = (
                        self._find_or_train_centroids(root, length, others, ids)
                        if is_large
                        else None
                    )
                    builders[length] = SegmentBuilder(length, centres.get(length), centroids)
                builders[length].add(owners, vectors, stored)
        return tuple(
            [LiveSegment.of(each) for builder in builders.values() for each in builder.finish()]
        )

    def _find_or_train_centroids(
        self, root: Contents, length: int, others: Sequence[LiveSegment], ids: IntArray
    ) -> tuple[SegmentPage, Centroids] | None:
        """Find or train the centroids for a new segment of ``ids``; None if the index is small."""
        if root.live_max(self) < _LISTED_POPULATION_MIN:
            return None
        read = partial(self._read_of_length, root, length)
        same_length = [
            live_segment for live_segment in others if segment_of(live_segment).dimensions == length
        ]
        # First try the existing segments' sizes as the population. That usually finds reusable
        # centroids without scanning all indexed entities.
        if reusable := _current_centroids(
            same_length, read, len(ids) + sum([live_segment.size for live_segment in same_length])
        ):
            return reusable
        members = root.members_between(self.info, 0, sys.maxsize)
        if (population := estimate_population(read, members)) < _LISTED_POPULATION_MIN:
            return None
        if reusable := _current_centroids(same_length, read, population):
            return reusable
        centroids = train_centroids(read, members, population)
        return None if centroids is None else (SegmentPage(centroids.encode()), centroids)

    def _choose_centres_by_length(self, root: Contents, ids: IntArray) -> dict[int, Floats]:
        """Choose the centres of the codes from a sample, for each vector length.

        Lengths whose vectors are not to be quantized are omitted.
        """
        if len(ids) < _CODED_ROWS_MIN or root.live_max(self) <= _EXACT_ROWS_MAX:
            return {}
        # Sample at random, because a fixed stride could miss all entities that have a vector.
        size = min(len(ids) // 4 + 1, max(BATCH_ROWS, len(ids) // _ROWS_PER_SAMPLE))
        sample = np.sort(np.random.default_rng(0).choice(ids, size, replace=False))
        centres = {}
        for _, vectors, _ in self.read(root, sample):
            count, length = vectors.shape
            # Use codes only if the sample suggests at least ``_CODED_ROWS_MIN`` vectors of this
            # length.
            if count * len(ids) >= _CODED_ROWS_MIN * size and self._uses_codes(root, length):
                centres[length] = choose_centres(vectors)
        return centres

    def balanced(
        self,
        root: Contents,
        live_segments: Iterable[LiveSegment],
        before_long_step: Callable[[], None],
    ) -> LiveSegments:
        return self._merge_due(root, live_segments, (), before_long_step)

    def _merge_due(
        self,
        root: Contents,
        live_segments: Iterable[LiveSegment],
        others: LiveSegments,
        before_long_step: Callable[[], None],
    ) -> LiveSegments:
        """Do at most one merge for each vector length, and return all resulting segments."""
        by_length = defaultdict[int, list[LiveSegment]](list)
        for live_segment in sorted(live_segments, key=lambda live_segment: live_segment.size):
            if live_segment.size:
                by_length[segment_of(live_segment).dimensions].append(live_segment)
        result: list[LiveSegment] = []
        for length, ascending in by_length.items():
            due = _segments_to_merge(ascending, uses_codes=self._uses_codes(root, length))
            if sum([live_segment.size for live_segment in due]) > BATCH_ROWS:
                before_long_step()
            replaced = {live_segment.segment for live_segment in due}
            result += [
                live_segment for live_segment in ascending if live_segment.segment not in replaced
            ]
            result += self.rewritten(root, due, [*others, *ascending]) if due else ()
        return tuple(result)


def _current_centroids(
    live_segments: Sequence[LiveSegment], read: ReadVectors, population: int
) -> tuple[SegmentPage, Centroids] | None:
    """Find centroids of some segment that still represent an index of ``population`` vectors."""
    segment_by_page = {segment.centroid_page: segment for segment in map(segment_of, live_segments)}
    for page, segment in segment_by_page.items():
        if page is not None and not segment.is_damaged:
            with suppress(DamagedSegmentError):  # a refresh replaces the segment
                if segment.centroids().is_current(read, population):
                    return page, segment.centroids()
    return None


def _segments_to_merge(ascending: list[LiveSegment], *, uses_codes: bool) -> list[LiveSegment]:
    """Choose the segments to merge into one segment.

    ``ascending`` has the segments of one vector length, sorted by size.

    Segments that are mostly dead or that lack their codes come first, and then the smallest ones.
    """
    rows_max = segment_rows_max(segment_of(ascending[0]).dimensions, is_coded=uses_codes)
    stale = [
        live_segment
        for live_segment in ascending
        if 2 * live_segment.size < live_segment.segment.size
        or (
            uses_codes
            and live_segment.size >= _CODED_ROWS_MIN
            and not segment_of(live_segment).is_coded
        )
    ]
    if stale:
        fitting = sum(
            total <= rows_max for total in accumulate(live_segment.size for live_segment in stale)
        )
        return stale[: max(fitting, 1)]
    # Slide a window that fits one segment over the sizes. Choose the last window whose total is at
    # least ``_MERGE_RATIO`` times its largest member.
    due: list[LiveSegment] = []
    start = total = 0
    for stop, live_segment in enumerate(ascending, 1):
        total += live_segment.size
        while total > rows_max:
            total -= ascending[start].size
            start += 1
        if total >= _MERGE_RATIO * live_segment.size:
            due = ascending[start:stop]
    return due


def _group_by_length(
    ids: IntArray, values: Sequence[Any]
) -> list[tuple[IntArray, npt.NDArray[Any]]]:
    """Group the numeric lists in ``values`` by length, and return (ids, matrix) for each group."""
    vectors = [np.asarray(value) if type(value) is array else numbers_of(value) for value in values]
    by_length = defaultdict[int, list[int]](list)
    for row, vector in enumerate(vectors):
        if vector is not None:
            by_length[len(vector)].append(row)
    return [(ids[rows], np.array([vectors[row] for row in rows])) for rows in by_length.values()]
