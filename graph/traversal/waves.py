"""A vectorized form of ``propagation.py``, for wide graphs whose values have one numeric type.

A *wave* is a batch of edges: all that leave the states whose values are final (Kahn 1962). Values
are computed as floats, with NaN for a missing one. So integers are accepted only while floats
represent them exactly.

For 2,000 products with 24,000 parts, waves make ``MATCH (a:Part)-[rs:USES*]->(x) WHERE a.id < 2000
AND NOT (x)-[:USES]->() RETURN x.id, sum(reduce(n = 1, r IN rs | n * r.amount))`` three times as
fast.
"""

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.limits import SearchBudget
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX, UFUNCS, Fold, Numbers
from rayft.graph.traversal.propagation import Moves
from rayft.graph.traversal.unfolding import StateGraph
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

# One vectorized wave takes as long as ``_WAVE_MOVES_MIN`` moves in plain Python. So waves must
# average that size, apart from an allowance of ``_SMALL_WAVES`` waves.
_WAVE_MOVES_MIN = 128  # tuning only; tests vary it from 0 to 4
_SMALL_WAVES = 8  # tuning only; tests vary it from 0 to 4


def waves_of(graph: StateGraph, budget: SearchBudget) -> list[Moves] | None:
    """Split the edges into batches (waves) in topological order, for vectorized propagation.

    Returns None if the batches would be so small that plain Python is faster.
    """
    moves = graph.moves
    if len(moves.heads) < _SMALL_WAVES * _WAVE_MOVES_MIN:
        return None
    return _consecutive_waves(moves) or _earliest_waves(graph, budget)


def _consecutive_waves(moves: Moves) -> list[Moves] | None:
    """Split the moves into waves without reordering, which suits states numbered by level."""
    # For each move, the lowest state that it or a later move leads to. States below it are final.
    first_incomplete = np.minimum.accumulate(moves.heads[::-1])[::-1]
    waves = list[Moves]()
    start = 0
    while start < len(moves.heads):
        if start < _WAVE_MOVES_MIN * (len(waves) - _SMALL_WAVES):
            return None
        stop = int(moves.tails.searchsorted(first_incomplete[start]))
        assert stop > start, "the states are in topological order"
        waves.append(moves.take(slice(start, stop)))
        start = stop
    return waves


def _earliest_waves(graph: StateGraph, budget: SearchBudget) -> list[Moves] | None:
    """Split the moves into waves by Kahn's algorithm. Returns None if they are too small."""
    moves = graph.moves
    offsets = graph.offsets()
    incoming_left = np.bincount(moves.heads, minlength=moves.states)
    ready = (incoming_left == 0).nonzero()[0]
    degrees = np.diff(offsets)
    waves = list[Moves]()
    credit = _SMALL_WAVES * _WAVE_MOVES_MIN
    while len(ready) and credit >= 0:
        budget.check()
        waves.append(wave := moves.take(spans(offsets.take(ready), degrees.take(ready))))
        np.subtract.at(incoming_left, wave.heads, 1)
        ready = distinct(wave.heads[incoming_left.take(wave.heads) == 0])
        credit += len(wave.heads) - _WAVE_MOVES_MIN
    return None if len(ready) else waves


def propagate_in_waves(
    waves: list[Moves],
    inputs: IntArray,
    outputs: IntArray,
    fold: Fold,
    wanted: str,
    budget: SearchBudget,
) -> tuple[Numbers, BoolArray] | None:
    """Aggregate ``fold`` for each output state, and return the values and their validity mask.

    Returns None if floats would not be exact. ``fold.first`` has a value for each of the states
    ``inputs``, and ``fold.last`` for each of the ``outputs``.
    """
    is_total = wanted == "sum"
    combine = UFUNCS[fold.operator]
    kind = fold.terms.dtype
    if kind.hasobject or any(each.dtype != kind for each in fold.operands):
        return None
    if fold.operator == "*":
        # Accept only a maximum or a sum over positive factors. That result is at least as large as
        # each path's product, so an overflow in any product shows in it.
        if wanted not in ("max", "sum") or not all((each > 0).all() for each in fold.operands):
            return None
    elif is_total:
        return None
    merge = np.add if is_total else np.fmax if wanted == "max" else np.fmin
    values = np.full(waves[0].states, 0.0 if is_total else np.nan)
    terms = fold.terms.astype(float)
    merge.at(values, inputs, fold.first.astype(float))
    is_known = np.zeros(len(values), dtype=np.bool_)
    is_known[inputs] = True
    for _, tails, heads, entries in waves:
        budget.check()
        merge.at(values, heads, combine(values.take(tails), terms.take(entries)))
        is_known[heads[is_known.take(tails)]] = True
    found = values.take(outputs)
    is_known = is_known.take(outputs)
    found = np.where(is_known, found if fold.last is None else combine(found, fold.last), 0)
    return (found.astype(kind), is_known) if (np.abs(found) < EXACT_FLOAT_MAX).all() else None
