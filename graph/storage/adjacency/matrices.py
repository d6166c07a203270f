"""Adjacency matrices: how many relationships of some types lead from each node to each other one.

A statement that counts the matches of a pattern multiplies such matrices. A matrix has rows and
columns only for the nodes that have such a relationship, so its size depends only on the
relationships of its types.

A matrix is built from the relationship table in one pass and one sort, or from the matrix of the
other direction. A root records a few later changes to relationships of these types, and the next
reader applies them to a copy of the matrix. After more than ``CHANGES_MAX`` changes, the matrix is
dropped.

For example, the relationships 5->8, 5->9 and 7->9 give the ``sources`` [5, 7], the ``targets`` [8,
9], the ``starts`` [0, 2, 3] and the ``columns`` [0, 1, 1]. This is the compressed sparse row (CSR)
form. A *root* is one version of the graph.
"""

import threading
from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple
from weakref import WeakValueDictionary

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.adjacency.matrix_patches import patched
from rayft.graph.storage.adjacency.runs import Array, Selection, narrowed
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.cells.relationships import DEAD, RelationshipTable
from rayft.graph.values.vector import IntArray

# Bytes per relationship that a matrix needs while it is built, and approximately afterwards.
BUILDING_BYTES = 48
_KEPT_BYTES = 24
# The maximum number of changes recorded since a matrix was built. Each write copies that list.
CHANGES_MAX = 512  # tuning only; tests vary it from 2 to 16
# The source and the target of a relationship, and 1 if it was created or -1 if it was deleted.
Change = tuple[int, int, int]
# Arrays of ones, by length. Matrices without parallel relationships share them as their ``counts``,
# which would otherwise be most of their memory.
_ONES: WeakValueDictionary[int, npt.NDArray[np.float64]] = WeakValueDictionary()


class AdjacencyMatrix(NamedTuple):
    """A read-only sparse adjacency matrix in canonical CSR form.

    ``sources`` and ``targets`` are the sorted node ids of its rows and columns. The entries of row
    ``i`` begin at ``starts[i]``, and each has a column and a count of relationships.
    """

    sources: IntArray
    targets: IntArray
    starts: Array
    columns: Array
    counts: npt.NDArray[np.float64]
    is_simple: bool  # whether all counts are 1
    # Caches whether all sources (side 0) or targets (side 1) have a label. Maps (side, label) to
    # the epoch of the label table and the answer.
    labelled: dict[tuple[int, str], tuple[object, bool]]

    @property
    def size_bytes(self) -> int:
        return sum([array.nbytes for array in self[:5]])


class MatrixCopy:
    """A cache entry for an adjacency matrix.

    ``debt`` is the read work that the matrix would have saved while it was missing.
    """

    __slots__ = ("__weakref__", "_build_lock", "_earlier_state", "debt", "matrix")

    def __init__(self, older: tuple[MatrixCopy, tuple[Change, ...]] | None = None) -> None:
        """Create an empty cache entry.

        ``older`` has the entry of an earlier graph state and the changes since, for ``patched``.
        """
        self.matrix: AdjacencyMatrix | None = None
        self.debt = 0
        self._earlier_state = older
        self._build_lock = threading.Lock()

    def after(self, changes: Sequence[Change]) -> MatrixCopy | None:
        """Return a cache entry that also records ``changes``; None if patching would not pay."""
        older, earlier = self._earlier_state or (self, ())
        if older.matrix is None or len(earlier) + len(changes) > CHANGES_MAX:
            return None
        return MatrixCopy((older, (*earlier, *changes)))

    @property
    def can_be_patched(self) -> bool:
        return (older := self._earlier_state) is not None and older[0].matrix is not None

    def patched(self, direction: str) -> AdjacencyMatrix | None:
        """Return the earlier matrix with the recorded changes applied; None if it is not cached."""
        older, changes = self._earlier_state or (self, ())
        if (matrix := older.matrix) is None:
            return None
        # Sum up the changes for each (row node, column node). "both" counts a self-loop only once.
        change_by_pair = Counter[tuple[int, int]]()
        for source, target, sign in changes:
            pair_by_direction = {"out": (source, target), "in": (target, source)}
            for pair in (
                {*pair_by_direction.values()}
                if direction == "both"
                else (pair_by_direction[direction],)
            ):
                change_by_pair[pair] += sign
        if not (net_changes := {pair: number for pair, number in change_by_pair.items() if number}):
            return matrix
        counts = None if matrix.is_simple else matrix.counts
        # This calls the function of ``matrix_patches.py``, with the first four fields.
        sources, targets, starts, columns, counts = patched(*matrix[:4], counts, net_changes)
        ones = _ones(len(columns)) if counts is None else counts
        return AdjacencyMatrix(sources, targets, starts, columns, ones, counts is None, {})

    @staticmethod
    def fits(count: int) -> bool:
        """Whether there is memory to build and cache a matrix of ``count`` relationships."""
        return COPIES.has_room(_KEPT_BYTES * count, (BUILDING_BYTES - _KEPT_BYTES) * count)

    def made(self, make: Callable[[], AdjacencyMatrix]) -> AdjacencyMatrix:
        """Build and cache the matrix. Other threads wait instead of building their own."""
        with self._build_lock:
            if (matrix := self.matrix) is None:
                matrix = make()
                self.matrix = matrix
                self.debt = 0
                self._earlier_state = None
                COPIES.add(self, matrix.size_bytes)
        return matrix

    def drop(self) -> None:
        self.matrix = None


def matrix_between(sources: IntArray, targets: IntArray) -> AdjacencyMatrix:
    """Build the adjacency matrix of the edges from ``sources[i]`` to ``targets[i]``."""
    targets, columns = numbered(targets)
    # Shortcut without a sort: the sources ascend, and so do the targets of each source.
    if len(sources) and (sources[1:] >= sources[:-1]).all():
        is_first = np.concatenate(([True], sources[1:] != sources[:-1], [True]))
        if (is_first[1:-1] | (columns[1:] > columns[:-1])).all():  # the entries are in order
            starts = is_first.nonzero()[0]
            ones = _ones(len(columns))
            sources = sources if len(starts) > len(sources) else sources.take(starts[:-1])
            starts = narrowed(starts)
            columns = narrowed(columns)
            return AdjacencyMatrix(sources, targets, starts, columns, ones, True, {})
    sources, rows = numbered(sources)
    return _matrix_from_coordinates(sources, targets, rows, columns)


def transposed(matrix: AdjacencyMatrix) -> AdjacencyMatrix:
    """Transpose a matrix that has no parallel relationships. The node arrays are shared."""
    rows = np.arange(len(matrix.sources), dtype=matrix.starts.dtype).repeat(np.diff(matrix.starts))
    labelled = {
        (1 - side, label): answer for (side, label), answer in matrix.labelled.copy().items()
    }
    result = _matrix_from_coordinates(
        matrix.targets, matrix.sources, matrix.columns.astype(np.int64), rows
    )
    return result._replace(labelled=labelled)


def _matrix_from_coordinates(
    sources: IntArray, targets: IntArray, rows: IntArray, columns: Array
) -> AdjacencyMatrix:
    """Build a CSR matrix from unsorted (row, column) coordinates. ``rows`` is overwritten."""
    bits = len(targets).bit_length()
    starts = np.zeros(len(sources) + 1, dtype=np.int64)
    np.bincount(rows).cumsum(out=starts[1:])
    # Pack row and column into one integer, so that a plain sort orders the entries.
    rows <<= bits
    rows |= columns
    cells: Array = rows.astype(np.uint32) if len(sources) << bits < 2**32 else rows
    cells.sort()
    is_new = cells[1:] != cells[:-1]
    if is_simple := bool(is_new.all()):
        counts = _ones(len(cells))
    else:
        # Equal coordinates are parallel relationships. Keep one entry, with their count.
        firsts = np.flatnonzero(np.concatenate(([True], is_new)))
        counts = np.diff(firsts, append=len(cells)).astype(np.float64)
        cells = cells.take(firsts)
        starts = firsts.searchsorted(starts)
    # Remove the row again, which leaves the column.
    cells &= (1 << bits) - 1
    starts = narrowed(starts)
    cells = narrowed(cells)
    return AdjacencyMatrix(sources, targets, starts, cells, counts, is_simple, {})


def _ones(count: int) -> npt.NDArray[np.float64]:
    """Return ``count`` ones as a view of a shared array.

    The view covers at least half of the array, because SciPy would copy a smaller view.
    """
    size = 1 << max(count - 1, 0).bit_length()
    ones = _ONES.get(size)
    if ones is None:
        ones = _ONES[size] = np.ones(size)
    return ones[:count]


def matrix_of(
    table: RelationshipTable, direction: str, types: Selection, total: int
) -> AdjacencyMatrix:
    """Build the adjacency matrix of ``types`` from the relationship table.

    ``total`` is the number of such relationships. In the direction "both", a self-loop counts once.
    """
    sources, targets = _sources_and_targets(table, types, total)
    if direction == "in":
        return matrix_between(targets, sources)
    if direction == "both":
        is_not_loop = sources != targets
        reversed_sources = targets[is_not_loop]
        reversed_targets = sources[is_not_loop]
        sources = np.append(sources, reversed_sources)
        targets = np.append(targets, reversed_targets)
    return matrix_between(sources, targets)


def _sources_and_targets(
    table: RelationshipTable, types: Selection, total: int
) -> tuple[IntArray, IntArray]:
    """Return the sources and targets of the relationships of ``types``.

    ``total`` is the number of these relationships. The scan stops once it has found them all.
    """
    sources = [np.empty(0, dtype=np.int64)]
    targets = [np.empty(0, dtype=np.int64)]
    for number in table.order():
        chunk = table.chunks[number]
        rows: slice | IntArray = slice(None)
        # The table stores each type id plus 1. ``common`` is that value if the whole chunk has one
        # type, and otherwise 0. Only a mixed chunk needs to be filtered.
        if not (common := chunk.common_cell()):
            cells = chunk.first_array
            if types is None:
                wanted = cells != DEAD
            else:
                wanted = cells == types[0] + 1 if len(types) == 1 else np.isin(cells - 1, types)
            if not len(rows := wanted.nonzero()[0]):
                continue
        elif types is not None and common - 1 not in types:
            continue
        arrays = chunk.arrays
        sources.append(arrays[1][rows])
        targets.append(arrays[2][rows])
        if not (total := total - len(sources[-1])):
            break
    return np.concatenate(sources), np.concatenate(targets)
