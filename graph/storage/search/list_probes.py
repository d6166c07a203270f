"""Decides which inverted lists a vector search reads.

There is no fixed number of probes. A search reads the lists nearest to its query, and doubles their
number in each round. It skips the remaining lists once a round shows two things:

* Hardly any of the round's vectors were near enough to be scored (``nearest.py`` counts them).
* The round's vectors were clearly farther than earlier ones, so the lists' ranking is reliable.

Both tests are heuristics, so a skipped list may still hold a true neighbour. Vectors without
clusters, outdated centroids and selective filters tend to fail the tests, and the search then reads
more lists, up to all of them. Even that does not make it exact: the distance bounds by which it
chooses the vectors to score are statistical (``distance_bounds.py``).

An *inverted list* has the vectors that are nearest to one centroid (``index/centroids.py``), and to
*probe* a list is to read it. A *segment* is an immutable part of the index, whose rows are sorted
by list. ``effort`` scales the number of lists in the first round.
"""

from collections import defaultdict
from itertools import pairwise
from typing import Final

import numpy as np

from rayft.graph.storage.index.bit_codes import Floats
from rayft.graph.storage.index.segments import SegmentPage
from rayft.graph.storage.search.distance_bounds import QueriedSegments, SegmentRows
from rayft.graph.values.arrays import spans

# Below this many vectors, a full scan is faster than probing the inverted lists.
_PROBED_ROWS_MIN = 49_152
# With the default options, the first round reads this many lists.
_FIRST_LISTS = 24
# Beyond this share of the lists, one scan of the rest is faster than further rounds.
_PROBED_SHARE_MAX: Final = 0.5
# A search tracks its ``_LOWEST_BOUNDS`` lowest distance bounds. If the last round supplied more
# than the fraction ``_LATE_SHARE_MAX`` of them, the ranking of the inverted lists is unreliable,
# and the search must go on.
_LOWEST_BOUNDS: Final = 64
_LATE_SHARE_MAX: Final = 0.2


class InvertedListProbe:
    """Tracks which inverted lists a search has read, in segments that share their centroids."""

    def __init__(self, queried: QueriedSegments, numbers: list[int], effort: float) -> None:
        self._numbers = numbers
        # A matrix with a row for each segment, which has the first row of each inverted list.
        self._offsets = np.array([queried.bodies[number].lists.offsets for number in numbers])
        sizes = np.diff(self._offsets.sum(axis=0, dtype=np.int64))
        ranked = queried.segments[numbers[0]].centroids().rank(queried.query)
        self._ranked = ranked[sizes[ranked] > 0]
        self._total_rows = sizes[self._ranked].cumsum()
        # The current round reads the lists ``_ranked[_start:_stop]``.
        self._start = 0
        self._stop = round(effort * _FIRST_LISTS)
        self._lowest: Floats = np.empty(0, np.float32)

    def selections(self) -> list[SegmentRows]:
        """Return the rows that the current round reads in each segment."""
        lists = np.sort(self._ranked[self._start : self._stop])
        starts = self._offsets[:, lists].astype(np.int64)
        sizes = self._offsets[:, lists + 1] - starts
        rows = spans(starts.ravel(), sizes.ravel())
        cuts = pairwise([0, *sizes.sum(axis=1).cumsum().tolist()])
        return [*map(SegmentRows, self._numbers, [rows[start:stop] for start, stop in cuts])]

    def advance(self, bounds: Floats, *, had_candidates: bool) -> bool:
        """Finish a round, given its coarse distance ``bounds``. Return whether to run another."""
        if self._stop >= len(self._ranked):
            return False
        self._lowest = np.concatenate([self._lowest, bounds[~np.isnan(bounds)]])
        is_ranking_reliable = False
        if len(self._lowest) >= _LOWEST_BOUNDS:
            self._lowest = np.partition(self._lowest, _LOWEST_BOUNDS - 1)[:_LOWEST_BOUNDS]
            is_ranking_reliable = (
                int((bounds <= self._lowest[-1]).sum()) <= _LATE_SHARE_MAX * _LOWEST_BOUNDS
            )
        if is_ranking_reliable and not had_candidates:
            return False
        # Double both the lists and the rows read so far. Lists differ in size, and the stopping
        # criteria need a round with as many rows as all earlier rounds together.
        doubled = int(self._total_rows.searchsorted(2 * self._total_rows[self._stop - 1])) + 1
        self._start, self._stop = self._stop, max(2 * self._stop, doubled)
        if self._stop > _PROBED_SHARE_MAX * len(self._ranked):
            self._stop = len(self._ranked)
        return True


def plan_probes(
    queried: QueriedSegments, effort: float
) -> tuple[list[InvertedListProbe], list[SegmentRows]]:
    """Split the segments into those searched through inverted lists and those scanned in full."""
    by_centroids = defaultdict[SegmentPage | None, list[int]](list)
    for number, segment in enumerate(queried.segments):
        by_centroids[segment.centroid_page].append(number)
    probes = list[InvertedListProbe]()
    scanned = list[SegmentRows]()
    for page, group in by_centroids.items():
        if page is not None and sum([queried.segments[n].size for n in group]) >= _PROBED_ROWS_MIN:
            probes.append(InvertedListProbe(queried, group, effort))
        else:
            scanned += [SegmentRows(number, None) for number in group]
    return probes, scanned
