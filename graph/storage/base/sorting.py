"""A sort of Python objects that lets other threads run.

``sorted`` holds the interpreter lock until it is done: 1.7 s for half a million strings in tuples.
So do the growth of a set of a million keys, and the freeing of a million objects. This is a sample
sort in which no call, and no container that is freed at once, has much more than ``_RUN_ITEMS``: it
sorts runs of the input, cuts all runs at the same keys, and merges the pieces between two cuts.

For example, ``ranks_in_pieces(["b", "a", "b", "d"])`` is ``[1, 0, 1, 2]``. A *run* is the sorted,
distinct keys of one batch of the input.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any

import numpy as np

from rayft.graph.values.vector import IntArray

Key = Callable[[Any], Any] | None
Check = Callable[[], None]

# The number of items to sort in one call. For short lists of numbers, that takes about 30 ms.
_RUN_ITEMS = 8_192  # tuning only; tests vary it from 4 to 32
# The number of keys sampled from each run to choose the partition boundaries of the merge.
_SAMPLES = 32  # tuning only; tests vary it from 2 to 4


def sorted_in_pieces[Item](items: Sequence[Item], key: Key = None) -> list[Item]:
    """Sort like ``sorted``, but let other threads run.

    The keys must be hashable and totally ordered.
    """
    if len(items) <= _RUN_ITEMS:
        return sorted(items, key=key)  # type: ignore[type-var, arg-type]
    order = np.argsort(ranks_in_pieces(items, key), kind="stable")
    return [items[row] for row in order.data]


def ranks_in_pieces(items: Sequence[Any], key: Key = None, check: Check = lambda: None) -> IntArray:
    """Return each item's dense rank: the number of distinct keys that are smaller than its own.

    The keys must be hashable and totally ordered. ``check`` is called between batches. It may
    raise, or block until the statement is scheduled again.
    """
    if len(items) <= _RUN_ITEMS:
        return _distinct_and_ranks(items if key is None else list(map(key, items)))[1]
    runs: list[list[Any]] = []  # the sorted, distinct keys of each batch of items
    ranks_in_runs = []
    try:
        for start in range(0, len(items), _RUN_ITEMS):
            check()
            batch = items[start : start + _RUN_ITEMS]
            run, ranks_in_run = _distinct_and_ranks(batch if key is None else list(map(key, batch)))
            runs.append(run)
            ranks_in_runs.append(ranks_in_run)
        # Map each item's place in its run to the rank of that key among all keys.
        return np.concatenate(list(map(np.take, _global_ranks(runs, check), ranks_in_runs)))
    finally:
        # Free one run at a time, so that other threads can run in between.
        while runs:
            runs.pop()


def _distinct_and_ranks(keys: Sequence[Any]) -> tuple[list[Any], IntArray]:
    """The distinct keys in ascending order, and the place of each key among them."""
    distinct = sorted(dict.fromkeys(keys))
    place = dict(zip(distinct, range(len(distinct)), strict=True))
    return distinct, np.fromiter(map(place.__getitem__, keys), np.int64, len(keys))


def _global_ranks(runs: list[list[Any]], check: Check) -> list[IntArray]:
    """Return, for each run, the ranks of its keys among the distinct keys of all runs."""
    samples = [key for run in runs for key in run[:: max(_RUN_ITEMS // _SAMPLES, 2)]]
    cuts = sorted_in_pieces(samples)[_SAMPLES::_SAMPLES]
    ranks = [np.empty(len(run), np.int64) for run in runs]
    starts = [0] * len(runs)
    # Each round ranks the keys of all runs up to the next cut. ``keys_before`` counts the distinct
    # keys of the earlier rounds.
    keys_before = 0
    for number in range(len(cuts) + 1):
        check()
        ends = [
            bisect_right(run, cuts[number], start) if number < len(cuts) else len(run)
            for run, start in zip(runs, starts, strict=True)
        ]
        pieces = list(map(slice, starts, ends))
        distinct, round_ranks = _distinct_and_ranks(
            list(chain.from_iterable(map(list.__getitem__, runs, pieces)))
        )
        round_ranks += keys_before
        for ranks_of_run, piece in zip(ranks, pieces, strict=True):
            count = piece.stop - piece.start
            ranks_of_run[piece] = round_ranks[:count]
            round_ranks = round_ranks[count:]
        starts = ends
        keys_before = keys_before + len(distinct)
    return ranks
