"""Brings an adjacency matrix up to date after a few writes, by copying its arrays once.

Without patches, the first count after each small write builds its matrices again. For 4 million
relationships, ``MATCH (:Forum)-[:HAS_MEMBER]->(:Person)-[:LIKES]->(:Message) RETURN count(*)`` then
takes fifteen times as long.

The matrix is in compressed sparse row form (``matrices.py``). ``sources`` and ``targets`` are the
sorted node ids of its rows and columns. Row ``i`` has the entries from ``starts[i]`` to before
``starts[i + 1]``, and each entry has a column index and a count of relationships.
"""

from collections.abc import Mapping

import numpy as np

from rayft.graph.storage.adjacency.runs import Array
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.values.vector import IntArray

# Up to this many columns, searching for each is faster than building a lookup table.
_SEARCHED_MAX = 8  # tuning only; tests vary it from 0 to 2


def patched(
    old_sources: IntArray,
    old_targets: IntArray,
    starts: Array,
    columns: Array,
    counts: Array | None,
    changes: Mapping[tuple[int, int], int],
) -> tuple[IntArray, IntArray, Array, Array, Array | None]:
    """Return a copy of an adjacency matrix with ``changes`` applied.

    ``changes`` maps (source, target) to a non-zero change in the number of relationships. The other
    arguments and the result are the fields of an ``AdjacencyMatrix``, with None for counts that are
    all 1. Neither matrix has an empty row or column.
    """
    pairs = np.array(sorted(changes), dtype=np.int64)
    added = np.array([changes[source, target] for source, target in pairs.tolist()], np.float64)
    # Add an empty row for each new source, and a column for each new target. A column that is
    # inserted in the middle shifts the indexes of the later ones.
    sources, gaps = _with_nodes(old_sources, pairs[:, 0])
    starts = np.insert(starts, gaps, starts[gaps])
    targets, gaps = _with_nodes(old_targets, pairs[:, 1])
    if len(gaps) and gaps[0] < len(old_targets):
        columns = _shifted(np.arange(len(old_targets), dtype=columns.dtype), gaps, 1).take(columns)
    # Find each changed pair's position among the entries, and compute its new count.
    rows = sources.searchsorted(pairs[:, 0])
    changed_columns = targets.searchsorted(pairs[:, 1])
    lows = starts[rows]
    highs = starts[rows + 1]
    # With another dtype, each search would convert its whole row.
    changed_columns = changed_columns.astype(columns.dtype)
    searches = zip(lows.tolist(), highs.tolist(), changed_columns, strict=True)
    places = np.array(
        [low + columns[low:high].searchsorted(column) for low, high, column in searches]
    )
    is_new = (places == highs) | (columns.take(places, mode="clip") != changed_columns)
    totals = added + np.where(is_new, 0, 1 if counts is None else counts.take(places, mode="clip"))
    is_gone = totals == 0
    # Compute where to insert the new entries, after the entries with a count of 0 are removed.
    inserted = places[is_new] - places[is_gone].searchsorted(places[is_new])
    if counts is not None or (totals > 1).any():
        counts = np.ones(len(columns)) if counts is None else counts.copy()
        counts[places[~is_new]] = totals[~is_new]
        counts = _edited(counts, places[is_gone], inserted, totals[is_new])
        counts = None if counts.max(initial=1) == 1 else counts
    columns = _edited(columns, places[is_gone], inserted, changed_columns[is_new])
    starts = _shifted(starts, rows + 1, is_new.astype(np.int64) - is_gone)
    # Remove the rows and the columns that have lost their last entry.
    if is_gone.any():
        empty = distinct(rows[starts[rows] == starts[rows + 1]])
        sources = np.delete(sources, empty)
        starts = np.delete(starts, empty)
        gone = distinct(changed_columns[is_gone])
        if len(empty := _unmet(gone, columns)):
            if empty[0] < len(targets) - len(empty):
                numbers = np.arange(len(targets), dtype=columns.dtype)
                columns = _shifted(numbers, empty, -1).take(columns)
            targets = np.delete(targets, empty)
    return sources, targets, starts, columns, counts


def _unmet(wanted: Array, columns: Array) -> Array:
    """Return the ``wanted`` columns that do not occur in ``columns``."""
    if len(wanted) <= _SEARCHED_MAX:
        return wanted[[column not in columns for column in wanted]]
    return wanted[np.isin(wanted, columns, invert=True, kind="table").nonzero()]


def _with_nodes(nodes: IntArray, more: IntArray) -> tuple[IntArray, IntArray]:
    """Insert ``more`` into the sorted ``nodes``. Also return the insertion positions."""
    more = distinct(more)
    new = more[~among(more, nodes)]
    gaps = nodes.searchsorted(new)
    return np.insert(nodes, gaps, new) if len(new) else nodes, gaps


def _shifted(numbers: Array, firsts: IntArray, steps: IntArray | int) -> Array:
    """Add ``steps[i]`` to ``numbers[firsts[i]:]`` for each i, in place. ``firsts`` ascend."""
    shifts = np.broadcast_to(steps, len(firsts)).cumsum().astype(numbers.dtype)
    numbers[firsts[0] :] += shifts.repeat(np.diff(firsts, append=len(numbers)))
    return numbers


def _edited(values: Array, removed: IntArray, places: IntArray, new: Array) -> Array:
    """Delete the positions ``removed``, and then insert ``new`` before the positions ``places``."""
    values = np.delete(values, removed) if len(removed) else values
    return np.insert(values, places, new) if len(places) else values
