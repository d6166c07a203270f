"""A sort of Python objects that lets other threads run.

``sorted`` holds the interpreter lock until it is done: 1.7 s for half a million strings in tuples.
A server that sends no heartbeat for so long is voted out. This is a sample sort, which never gives
``sorted`` much more than ``_RUN_ITEMS`` at a time: it sorts runs of the input, cuts all runs at the
same keys, and merges the pieces between two cuts.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

__all__ = ["sorted_in_pieces"]

Item = TypeVar("Item")

# Sorting so many lists of a few numbers takes about 30 ms.
_RUN_ITEMS = 8_192
# The cuts are chosen among so many keys of each run.
_SAMPLES = 32


def sorted_in_pieces(
    items: Sequence[Item],
    key: Callable[[Item], Any] | None = None,
    check: Callable[[], None] = lambda: None,
) -> list[Item]:
    """Sort as ``sorted`` does, but let other threads run. The keys must be totally ordered.

    ``check`` is called between the pieces. It may raise, or wait for the statement's next turn.
    """
    if len(items) <= _RUN_ITEMS:
        return sorted(items, key=key)  # type: ignore[type-var, arg-type]
    keys = items if key is None else [key(item) for item in items]
    return [items[row] for row in _order(len(items), keys.__getitem__, check)]


def _order(count: int, key_of: Callable[[int], Any], check: Callable[[], None]) -> list[int]:
    """The rows in the order of their keys; rows with equal keys keep their order."""
    runs = []
    for start in range(0, count, _RUN_ITEMS):
        check()
        runs.append(sorted(range(start, min(start + _RUN_ITEMS, count)), key=key_of))
    samples = [row for run in runs for row in run[:: _RUN_ITEMS // _SAMPLES]]
    cuts = sorted_in_pieces(samples, key_of)[_SAMPLES::_SAMPLES]
    taken = [0] * len(runs)
    order: list[int] = []
    for cut in map(key_of, cuts):
        check()
        below: list[int] = []
        equal: list[int] = []  # any number of rows, which need no sorting
        for number, run in enumerate(runs):
            first = bisect_left(run, cut, taken[number], key=key_of)
            end = bisect_right(run, cut, first, key=key_of)
            below += run[taken[number] : first]
            equal += run[first:end]
            taken[number] = end
        order += sorted(below, key=key_of)
        order += equal
    rest = [row for run, start in zip(runs, taken, strict=True) for row in run[start:]]
    return order + sorted(rest, key=key_of)
