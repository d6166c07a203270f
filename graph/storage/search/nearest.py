"""Finds the nearest vectors among the entities of a root.

An index gives candidates (``vectors.py``). They are scored by the vectors that they have in the
reading root, so a search sees no deleted entity and nothing that others have not committed, and it
sees its own transaction's writes. If too few of the candidates are left to be sure of the nearest,
more are asked for, and in the end every member is looked at.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from rayft.graph.storage.index.neighbours import Floats
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.writes.index_upkeep import members_of
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["SPARE", "nearest"]

Keep = Callable[[IntArray], BoolArray]

# Candidates beyond those wanted: some may have changed or gone.
SPARE = 8
_MORE = 8  # times as many are asked for each time
# From this share of an index on, looking at all of it costs no more.
_ALL_SHARE = 0.25
# The graph reckons with 32 bits, in another order.
_ROUNDING = 1e-5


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
    wanted = count + SPARE
    while wanted <= max(index.size * _ALL_SHARE, 4 * count):
        found = index.nearest(vector, wanted)
        ids, scores = _scored_members(root, index, found.ids, vector, keep)
        if found.reach is None:
            return _best(ids, scores, count)
        sure = np.count_nonzero(scores >= found.reach - _ROUNDING)
        if sure >= count:
            return _best(ids, scores, count)
        wanted *= _MORE
    parts = [
        _best(*_scored_members(root, index, ids, vector, keep), count)
        for ids in members_of(root, info)
    ]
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
