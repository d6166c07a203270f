"""Finds the nearest vectors among the entities of a root.

An index gives candidates (``vectors.py``). They are scored by the vectors that they have in the
reading root, so a search sees no deleted entity and nothing that others have not committed, and it
sees its own transaction's writes. If too few of the candidates are left to be sure of the nearest,
more are asked for, and in the end every member is looked at.

A search among given entities knows their number, so it needs no estimate to choose its way. It asks
the index while that is cheaper than to compare them all. So if they lie far from the vector, where
the index does not reach them, they are compared in the end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import numpy as np

from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.index.neighbours import Floats
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.writes.index_upkeep import members_of
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["SPARE", "nearest", "nearest_among"]

Keep = Callable[[IntArray], BoolArray]

# Candidates beyond those wanted: some may have changed or gone.
SPARE = 8
_MORE = 8  # times as many are asked for each time
# From this share of an index on, looking at all of it costs no more.
_ALL_SHARE = 0.25
# The graph reckons with 32 bits, in another order.
_ROUNDING = 1e-5
# One candidate from the HNSW graph costs about as much as comparing so many vectors.
_CANDIDATE_COST = 8
# Among given entities, the index is asked for this many candidates and this share of its vectors at
# least. That keeps the recall of vectors without clusters (``benchmarks/filtered_search.py``).
_CANDIDATES_MIN = 1_024
_CANDIDATES_SHARE = 0.02
# Vectors are compared in batches of so many numbers, which bounds the memory of a search.
_BATCH_NUMBERS = 1 << 18


def nearest(
    root: GraphReads, info: IndexInfo, vector: Floats, count: int, keep: Keep | None = None
) -> tuple[IntArray, Floats]:
    """Find the ``count`` members of a vector index nearest to ``vector``, with their scores.

    Args:
        vector: normalised by the index (``VectorIndex.normalised``).
        keep: which of some members are wanted at all.
    """
    index = root.serving_index(info)
    assert isinstance(index, VectorIndex), "only a vector index knows what is near"
    wanted_max = max(index.size * _ALL_SHARE, 4 * count)
    found = _from_index(root, index, vector, count, keep, count + SPARE, wanted_max)
    return found or _compared(root, index, vector, count, keep, members_of(root, info))


def nearest_among(
    root: GraphReads,
    info: IndexInfo,
    vector: Floats,
    count: int,
    ids: IntArray,
    check: Callable[[], None],
) -> tuple[IntArray, Floats]:
    """Like ``nearest``, among ``ids``, which are ascending and distinct.

    ``check`` is called between pieces of work, and raises when time is up.
    """
    index = root.serving_index(info)
    assert isinstance(index, VectorIndex), "only a vector index knows what is near"

    def keep(candidates: IntArray) -> BoolArray:
        check()
        return among(candidates, ids)

    expected = (count + SPARE) * max(index.size / max(len(ids), 1), 1)
    wanted = int(max(2 * expected, _CANDIDATES_MIN, index.size * _CANDIDATES_SHARE))
    found = _from_index(root, index, vector, count, keep, wanted, len(ids) / _CANDIDATE_COST)
    if found is not None:
        return found
    rows = _BATCH_NUMBERS // len(vector)
    return _compared(root, index, vector, count, keep, np.split(ids, range(rows, len(ids), rows)))


def _from_index(
    root: GraphReads,
    index: VectorIndex,
    vector: Floats,
    count: int,
    keep: Keep | None,
    wanted: int,
    wanted_max: float,
) -> tuple[IntArray, Floats] | None:
    """Ask the index for ever more candidates; None if ``wanted_max`` of them are too few."""
    while wanted <= wanted_max:
        found = index.nearest(vector, wanted)
        ids, scores = _scored_members(root, index, found.ids, vector, keep)
        if found.reach is None or np.count_nonzero(scores >= found.reach - _ROUNDING) >= count:
            return _best(ids, scores, count)
        wanted *= _MORE
    return None


def _compared(
    root: GraphReads,
    index: VectorIndex,
    vector: Floats,
    count: int,
    keep: Keep | None,
    batches: Iterable[IntArray],
) -> tuple[IntArray, Floats]:
    """The nearest of some entities, by an exact comparison with each."""
    parts = [_best(*_scored_members(root, index, ids, vector, keep), count) for ids in batches]
    if not parts:
        return np.empty(0, np.int64), np.empty(0, np.float32)
    ids, scores = np.concatenate([p[0] for p in parts]), np.concatenate([p[1] for p in parts])
    return _best(ids, scores, count)


def _scored_members(
    root: GraphReads, index: VectorIndex, ids: IntArray, vector: Floats, keep: Keep | None
) -> tuple[IntArray, Floats]:
    """Score those of ``ids`` that are members with a fitting vector in this root."""
    if len(ids):
        ids = ids[root.members(index.info, ids)]
    if keep is not None and len(ids):
        ids = ids[keep(ids)]
    number = root.key_names.ids.get(index.info.properties[0])
    if number is None or not len(ids):
        return np.empty(0, np.int64), np.empty(0, np.float32)
    values = root.stored_values(index.info, index.info.properties[0], ids)
    rows, others = index.stored_vectors(values, len(vector))
    whole = np.isfinite(others).all(axis=1)  # packed numbers may be infinite, or all 0
    return ids[rows][whole], index.scores(vector, others[whole])


def _best(ids: IntArray, scores: Floats, count: int) -> tuple[IntArray, Floats]:
    """The ``count`` best ids and their scores. Among equal scores the lowest ids win."""
    order = np.lexsort((ids, -scores))[:count]
    return ids[order], scores[order]
