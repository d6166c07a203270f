"""Brings an adjacency matrix up to date after a few writes, by copying its arrays once.

Without patches, the first count after each small write builds its matrices again. For 4 million
relationships, ``MATCH (:Forum)-[:HAS_MEMBER]->(:Person)-[:LIKES]->(:Message) RETURN count(*)`` then
takes fifteen times as long.

The matrix is in compressed sparse row form (``matrices.py``). ``sources`` and ``targets`` are the
sorted node ids of its rows and columns. Row ``i`` has the entries from ``starts[i]`` to before
``starts[i + 1]``, and each entry has a column index and a count of relationships.

For example, the relationships 5->8 and 7->9 give the ``sources`` [5, 7], the ``targets`` [8, 9],
the ``starts`` [0, 1, 2] and the ``columns`` [0, 1]. The change ``{(5, 9): 1}`` adds 5->9, after
which the ``starts`` are [0, 2, 3] and the ``columns`` [0, 1, 1].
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
    count_changes = np.array(
        [changes[source, target] for source, target in pairs.tolist()], np.float64
    )
    # Add an empty row for each new source, and a column for each new target. A column that is
    # inserted in the middle shifts the indexes of the later ones.
    sources, insertion_points = _insert_nodes(old_sources, pairs[:, 0])
    starts = np.insert(starts, insertion_points, starts[insertion_points])
    targets, insertion_points = _insert_nodes(old_targets, pairs[:, 1])
    if len(insertion_points) and insertion_points[0] < len(old_targets):
        columns = _add_from_positions(
            np.arange(len(old_targets), dtype=columns.dtype), insertion_points, 1
        ).take(columns)
    # Find each changed pair's position among the entries, and compute its new count.
    rows = sources.searchsorted(pairs[:, 0])
    changed_columns = targets.searchsorted(pairs[:, 1])
    lows = starts[rows]
    highs = starts[rows + 1]
    # With another dtype, each search would convert its whole row.
    changed_columns = changed_columns.astype(columns.dtype)
    searches = zip(lows.tolist(), highs.tolist(), changed_columns, strict=True)
    entry_positions = np.array(
        [low + columns[low:high].searchsorted(column) for low, high, column in searches]
    )
    is_new = (entry_positions == highs) | (
        columns.take(entry_positions, mode="clip") != changed_columns
    )
    new_counts = count_changes + np.where(
        is_new, 0, 1 if counts is None else counts.take(entry_positions, mode="clip")
    )
    is_gone = new_counts == 0
    # Compute where to insert the new entries, after the entries with a count of 0 are removed.
    inserted = entry_positions[is_new] - entry_positions[is_gone].searchsorted(
        entry_positions[is_new]
    )
    if counts is not None or (new_counts > 1).any():
        counts = np.ones(len(columns)) if counts is None else counts.copy()
        counts[entry_positions[~is_new]] = new_counts[~is_new]
        counts = _delete_and_insert(counts, entry_positions[is_gone], inserted, new_counts[is_new])
        counts = None if counts.max(initial=1) == 1 else counts
    columns = _delete_and_insert(
        columns, entry_positions[is_gone], inserted, changed_columns[is_new]
    )
    starts = _add_from_positions(starts, rows + 1, is_new.astype(np.int64) - is_gone)
    # Remove the rows and the columns that have lost their last entry.
    if is_gone.any():
        empty_rows = distinct(rows[starts[rows] == starts[rows + 1]])
        sources = np.delete(sources, empty_rows)
        starts = np.delete(starts, empty_rows)
        targets, columns = _drop_empty_columns(targets, columns, distinct(changed_columns[is_gone]))
    return sources, targets, starts, columns, counts


def _drop_empty_columns(
    targets: IntArray, columns: Array, candidates: Array
) -> tuple[IntArray, Array]:
    """Remove those ``candidates`` that no entry uses. Returns the new targets and columns."""
    empty = _absent_columns(candidates, columns)
    if not len(empty):
        return targets, columns
    # Unless only the last columns go, the later ones get lower indexes.
    if empty[0] < len(targets) - len(empty):
        indexes = np.arange(len(targets), dtype=columns.dtype)
        columns = _add_from_positions(indexes, empty, -1).take(columns)
    return np.delete(targets, empty), columns


def _absent_columns(wanted: Array, columns: Array) -> Array:
    """Return the ``wanted`` columns that do not occur in ``columns``."""
    if len(wanted) <= _SEARCHED_MAX:
        return wanted[[column not in columns for column in wanted]]
    return wanted[np.isin(wanted, columns, invert=True, kind="table").nonzero()]


def _insert_nodes(nodes: IntArray, more: IntArray) -> tuple[IntArray, IntArray]:
    """Insert ``more`` into the sorted ``nodes``. Also return the insertion positions."""
    more = distinct(more)
    new = more[~among(more, nodes)]
    gaps = nodes.searchsorted(new)
    return np.insert(nodes, gaps, new) if len(new) else nodes, gaps


def _add_from_positions(numbers: Array, firsts: IntArray, steps: IntArray | int) -> Array:
    """Add ``steps[i]`` to ``numbers[firsts[i]:]`` for each i, in place. ``firsts`` ascend."""
    shifts = np.broadcast_to(steps, len(firsts)).cumsum().astype(numbers.dtype)
    numbers[firsts[0] :] += shifts.repeat(np.diff(firsts, append=len(numbers)))
    return numbers


def _delete_and_insert(values: Array, removed: IntArray, places: IntArray, new: Array) -> Array:
    """Delete the positions ``removed``, and then insert ``new`` before the positions ``places``."""
    values = np.delete(values, removed) if len(removed) else values
    return np.insert(values, places, new) if len(places) else values
