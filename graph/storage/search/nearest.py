"""Finds the nearest vectors among the entities of a root.

A *distance* here is the square of the Euclidean one, between normalised vectors. A search has
three steps, each of which costs more for a vector than the one before:

1. The segments give a coarse lower bound of each vector's distance (``distance_bounds.py``).
2. The vectors with the lowest coarse bounds get a fine bound.
3. Those with the lowest fine bounds are read from the root, and scored exactly.

These steps repeat until no bound is left below the distance of the worst hit. Step 3 applies
filters and the user's rights, so a selective filter makes the search go on for longer.

The search of a small index is exact. That of a large one may miss a hit, for two reasons:

* Its segments are *coded*: they store a few bits of each vector (its *code*), which give only
  statistical bounds. ``margin`` is their safety margin, in standard deviations.
* Its vectors are clustered into *inverted lists*. Each *round* runs the three steps on further
  lists, the nearest first. The remaining lists are skipped once a round has found hardly any
  candidates, which is a heuristic (``list_probes.py``). A *probe* tracks the lists read so far.

No bound can tell equally distant vectors apart. So of many copies of a vector, only those with the
lowest ids reach step 2. And once a search has scored many vectors, it skips those that could beat
its worst hit only by a rounding error.

A vector's *checksum* comes from its segment, and only lets the root read that vector faster. Its
*fingerprint* serves to find copies: vectors with one fingerprint are equally far from the query.

A *root* is one version of the graph, and a *segment* is an immutable part of its vector index. The
entry points are ``nearest`` and ``nearest_among``.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import accumulate, chain, pairwise
from math import inf
from typing import Final, Protocol

import numpy as np

from rayft.graph.storage.index.bit_codes import Floats
from rayft.graph.storage.index.segments import DamagedSegmentError
from rayft.graph.storage.index.vectors import BATCH_ROWS, VectorIndex, segment_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.search.distance_bounds import (
    DistanceBounds,
    QueriedSegments,
    SegmentRows,
    rounding_error,
    squared_distances,
)
from rayft.graph.storage.search.list_probes import InvertedListProbe, plan_probes
from rayft.graph.values.cosine import similarities
from rayft.graph.values.vector import BoolArray, IntArray

Keep = Callable[[IntArray], BoolArray]

# Within a round, the first pass computes fine bounds for about ``_FIRST_PASS_ROWS`` vectors. Each
# later pass takes ``_PASS_GROWTH`` times as many.
_FIRST_PASS_ROWS: Final = 128
_PASS_GROWTH: Final = 32
# The first batch of exact scoring has spare vectors beyond the wanted hits, because a second batch
# costs as much as about 50 vectors. Bounds from codes are looser than those of plain segments, and
# need more spare vectors. Later batches double in size, up to ``_SCORED_ROWS_MAX``.
_CODED_SPARE_ROWS: Final = 32
_PLAIN_SPARE_ROWS: Final = 2
_SCORED_ROWS_MAX: Final = 4_096
# A search looks for ties once it has more candidates than this, besides the wanted hits.
_TIED_ROWS_MAX = 256
# A search reads further inverted lists if its last round found more than this many candidates per
# wanted hit. A candidate is a vector whose distance bound is low enough for a hit.
_LATE_CANDIDATES_PER_HIT: Final = 0.1
# A search that probes inverted lists looks for at least this many hits. Fewer hits would say too
# little about whether the remaining lists can be skipped.
_PROBED_HITS_MIN: Final = 10
# A search of more vectors than this calls ``before_long_step`` first. Generated code then gives up
# at once instead of half-way through.
_SHORT_SEARCH_ROWS_MAX = 262_144


class VectorSearchBudget(Protocol):
    """The methods of a statement's ``Budget`` by which a search can be stopped."""

    def check(self) -> None: ...
    def before_long_step(self) -> None: ...


def nearest(
    root: GraphReads,
    info: IndexInfo,
    vector: Floats,
    count: int,
    keep: Keep | None = None,
    budget: VectorSearchBudget | None = None,
) -> tuple[IntArray, Floats]:
    """Find the ``count`` members of a vector index nearest to ``vector``, with their scores.

    Args:
        vector: normalised by the index (``VectorIndex.normalised``).
        keep: a filter that returns a mask of the ids that may be hits.
    """
    return _TopHitsSearch(root, info, vector, count, keep, budget).run(None)


def nearest_among(
    root: GraphReads,
    info: IndexInfo,
    vector: Floats,
    count: int,
    ids: IntArray,
    budget: VectorSearchBudget | None = None,
) -> tuple[IntArray, Floats]:
    """Like ``nearest``, among ``ids``, which are ascending and distinct."""
    return _TopHitsSearch(root, info, vector, count, None, budget).run(ids)


class _TopHitsSearch:
    """One k-nearest-neighbour search. It keeps the best hits sorted; ties go to the lowest id."""

    def __init__(
        self,
        root: GraphReads,
        info: IndexInfo,
        vector: Floats,
        count: int,
        keep: Keep | None,
        budget: VectorSearchBudget | None,
    ) -> None:
        index = root.serving_index(info)
        assert isinstance(index, VectorIndex), "only a vector index has vectors"
        self._root = root
        self._index = index
        self._vector = vector
        self._count = count
        self._keep = keep
        self._budget = budget
        self._spare_rows = self._scored_rows = 0
        self._ids: IntArray = np.empty(0, np.int64)
        self._distances = np.empty(0, np.float64)

    def _check(self) -> None:
        if self._budget is not None:
            self._budget.check()

    def _before_long_step(self) -> None:
        if self._budget is not None:
            self._budget.before_long_step()

    @property
    def _worst_hit_distance(self) -> float:
        """The distance beyond which a vector cannot become a hit any more."""
        return float(self._distances[-1]) if len(self._ids) == self._count else inf

    @property
    def _bound_max(self) -> float:
        """The highest distance bound at which a vector is still worth scoring."""
        worst = self._worst_hit_distance
        if self._scored_rows <= self._count + _TIED_ROWS_MAX or worst == inf:
            return worst
        return worst - rounding_error(worst, is_cosine=self._index.cosine)

    def run(self, among: IntArray | None) -> tuple[IntArray, Floats]:
        """Return the hits and their scores, which go from 0 to 1 as in Neo4j."""
        wanted = self._count
        # This is a retry loop, and ``wanted`` never changes: with 0, there is nothing to search.
        # An attempt that succeeds ends it by ``break``. One that meets a damaged segment drops its
        # hits, and the next attempt rebuilds that segment.
        while wanted:
            with suppress(DamagedSegmentError), np.errstate(all="ignore"):
                if among is not None and len(among) <= BATCH_ROWS:
                    self._score(among)
                else:
                    self._search_index(among)
                break
            self._ids, self._distances = self._ids[:0], self._distances[:0]
            self._scored_rows = 0
        ids = self._ids[:wanted]
        distances = self._distances[:wanted]
        # Between unit vectors, the squared distance goes from 0 to 4.
        if self._index.cosine:
            return ids, (1 - distances / 4).astype(np.float32)
        return ids, (1 / (1 + distances.astype(np.float32))).astype(np.float32)

    def _search_index(self, among: IntArray | None) -> None:
        """Search the segments round by round, for all members or only for those ``among``."""
        all_segments = self._root.search_segments(self._index, self._before_long_step)
        live_segments = [
            live_segment
            for live_segment in all_segments
            if segment_of(live_segment).dimensions == len(self._vector)
        ]
        if not live_segments:
            return
        size = sum([live_segment.size for live_segment in live_segments])
        if size > _SHORT_SEARCH_ROWS_MAX:
            self._before_long_step()
        queried = QueriedSegments(live_segments, self._vector, is_cosine=self._index.cosine)
        # ``bodies`` has the codes of the coded segments, so it is empty if all are plain.
        self._spare_rows = _CODED_SPARE_ROWS if queried.bodies else _PLAIN_SPARE_ROWS
        if among is None:
            margin = self._index.margin(size)
            # ``effort`` comes from the index's options, and scales the first round's lists.
            # ``scanned`` are the rows that are searched at once, without a probe.
            probes, scanned = plan_probes(queried, self._index.effort)
        else:
            rows = [
                segment_of(live_segment).rows_of(live_segment.places(among))
                for live_segment in queried.live_segments
            ]
            margin = self._index.margin(sum(map(len, rows)))
            probes = []
            scanned = [*map(SegmentRows, range(len(rows)), rows)]
        if probes:
            self._count = max(self._count, _PROBED_HITS_MIN)
        while probes or scanned:
            probes = self._search_round(queried, probes, scanned, margin)
            scanned = []

    def _search_round(
        self,
        queried: QueriedSegments,
        probes: list[InvertedListProbe],
        scanned: list[SegmentRows],
        margin: float,
    ) -> list[InvertedListProbe]:
        """Run one round: search the rows ``scanned`` and each probe's next inverted lists.

        Returns the probes that need another round.
        """
        probed = [probe.selections() for probe in probes]
        selections = [*chain(*probed), *scanned]
        bounds = DistanceBounds(queried, selections, margin, self._check)
        fine = self._search_rows(bounds)
        if not probes:
            return []
        candidates = sum([int((each <= self._worst_hit_distance).sum()) for each in fine])
        had_candidates = (
            self._worst_hit_distance == inf or candidates > _LATE_CANDIDATES_PER_HIT * self._count
        )
        # Each probe gets the part of the coarse bounds that belongs to its own lists.
        cuts = [bounds.starts[number] for number in accumulate(map(len, probed), initial=0)]
        return [
            probe
            for probe, (start, stop) in zip(probes, pairwise(cuts), strict=True)
            if probe.advance(bounds.coarse[start:stop], had_candidates=had_candidates)
        ]

    def _search_rows(self, bounds: DistanceBounds) -> list[Floats]:
        """Refine the lowest coarse bounds and score the best vectors. Returns the fine bounds."""
        # Each pass handles the vectors whose coarse bounds lie above ``handled_up_to``, up to
        # ``limit``, which is about the ``rank``-th lowest coarse bound.
        handled_up_to = -inf
        rank = _FIRST_PASS_ROWS + 4 * self._count
        all_fine = []
        if self._worst_hit_distance < inf:
            rank *= _PASS_GROWTH
        while handled_up_to < self._bound_max:
            self._check()
            limit = min(bounds.of_rank(rank), self._bound_max)
            positions = np.flatnonzero(bounds.coarse <= limit)
            positions = positions[bounds.coarse[positions] > handled_up_to]
            if len(positions) > self._count + _TIED_ROWS_MAX:
                positions = positions[self._mask_without_copies(*bounds.fingerprints(positions))]
            ids, checksums, fine = bounds.fine(positions)
            self._score_promising(ids, checksums, fine)
            all_fine.append(fine)
            handled_up_to = max(handled_up_to, limit)
            rank = rank * _PASS_GROWTH
        return all_fine

    def _mask_without_copies(self, ids: IntArray, fingerprints: IntArray) -> BoolArray:
        """Keep only as many visible copies of a vector as could be hits, the lowest ids first."""
        count = self._count
        ascending = np.sort(fingerprints)
        # The fingerprints that occur more than ``count`` times.
        frequent = ascending[count:][ascending[count:] == ascending[:-count]]
        if not len(frequent):
            return np.ones(len(ids), np.bool_)
        nearest_frequent = frequent.take(frequent.searchsorted(fingerprints), mode="clip")
        is_copy: BoolArray = nearest_frequent == fingerprints
        # Sort the visible copies by fingerprint and id, and keep the first ``count`` of each.
        copies = np.flatnonzero(is_copy)
        copies = copies[ids[copies].argsort(kind="stable")]
        copies = copies[self._visible(ids[copies])]
        copies = copies[fingerprints[copies].argsort(kind="stable")]
        ranks = np.arange(len(copies)) - fingerprints[copies].searchsorted(fingerprints[copies])
        is_copy[copies[ranks < count]] = False
        return ~is_copy

    def _visible(self, ids: IntArray) -> IntArray:
        """The positions of those ascending ``ids`` that the user may see and the filter keeps."""
        kept = self._root.members(self._index.info, ids).nonzero()[0] if len(ids) else ids
        if self._keep is not None and len(kept):
            kept = kept[self._keep(ids[kept])]
        return kept

    def _score_promising(self, ids: IntArray, checksums: IntArray, bounds: Floats) -> None:
        """Score candidates exactly, lowest distance bound first, until none can become a hit."""
        order = np.argsort(bounds)
        bounds = bounds[order]
        start = 0
        size = self._count + self._spare_rows
        while start < (stop := min(start + size, int((bounds <= self._bound_max).sum()))):
            rows = order[start:stop]
            rows = rows[ids[rows].argsort()]
            self._score(ids[rows], checksums[rows])
            start = stop
            size = max(size, min(2 * size, _SCORED_ROWS_MAX))

    def _score(self, ids: IntArray, checksums: IntArray | None = None) -> None:
        """Score the visible vectors of ``ids`` exactly, and update the best hits."""
        self._check()
        kept = self._visible(ids)
        self._scored_rows += len(kept)
        all_ids = [self._ids]
        all_distances = [self._distances]
        for start in range(0, len(kept), BATCH_ROWS):
            rows = kept[start : start + BATCH_ROWS]
            known = None if checksums is None else checksums[rows]
            for owners, vectors, _ in self._index.read(self._root, ids[rows], known):
                if vectors.shape[1] != len(self._vector):
                    continue
                all_ids.append(owners)
                if self._index.cosine:
                    # Unlike BLAS, einsum gives equal rows the same result at any position.
                    scores = similarities(np.einsum("ij,j->i", vectors, self._vector))
                    all_distances.append(4 * (1 - scores.astype(np.float64)))
                else:
                    all_distances.append(
                        squared_distances(vectors, self._vector).astype(np.float64)
                    )
        ids = np.concatenate(all_ids)
        distances = np.concatenate(all_distances)
        best = np.lexsort((ids, distances))[: self._count]
        self._ids, self._distances = ids[best], distances[best]
