"""The factors of a count: sparse vectors over nodes, and sparse matrices over pairs of nodes.

A factor lists its nodes by ascending id, so its size does not depend on the size of the graph. An
absent node or pair has the value 0. Values are floats, which hold integers exactly below
``EXACT_MAX``. SciPy is imported by the first count, because that takes 0.1 s.

To count the matches of ``(a:Person)-[:KNOWS]->(b)``, a ``Weights`` vector has a 1 for each person,
and a ``Pairs`` matrix has the number of KNOWS relationships for each pair of nodes. The count is
the sum of their product. A *place* is an index into a factor's sorted array of node ids.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.adjacency import AdjacencyMatrix
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.values.vector import IntArray

Floats = npt.NDArray[np.float64]
Sparse = Any  # a CSR array of SciPy

EXACT_MAX = 2.0**53
# The number of lookup table cells that can be filled in the time of one binary search.
_CELLS_PER_ID = 32  # tuning only; tests vary it from 0 to 4


def csr(values: Floats, columns: Any, starts: Any, width: int) -> Sparse:
    """Build a CSR matrix of ``width`` columns. Row i has the entries from ``starts[i]`` on."""
    from scipy.sparse import csr_array

    return csr_array((values, columns, starts), shape=(len(starts) - 1, width))


def sparse_of(values: Floats, rows: Any, columns: Any, shape: tuple[int, ...]) -> Sparse:
    """Build a sparse matrix. Entries for the same cell are summed."""
    from scipy.sparse import csr_array

    return csr_array((values, (rows, columns)), shape=shape)


def _same(nodes: IntArray, others: IntArray) -> bool:
    return nodes is others or (len(nodes) == len(others) and bool((nodes == others).all()))


def places_in(nodes: IntArray, ids: IntArray) -> IntArray:
    """Return the index in ``nodes`` of each of ``ids``, or -1. Both must be sorted and unique."""
    # Only ``nodes[first:stop]`` and ``ids[within]`` lie in the range that both arrays cover.
    first = stop = 0
    if len(ids):
        first, stop = nodes.searchsorted((ids.item(0), ids.item(-1) + 1)).tolist()
    if first == stop:
        return np.full(len(ids), -1, dtype=np.int64)
    low = nodes.item(first)
    high = nodes.item(stop - 1)
    places = np.empty(len(ids), dtype=np.int64)
    within = slice(*ids.searchsorted((low, high + 1)).tolist())
    places[: within.start] = places[within.stop :] = -1
    ids = ids[within]
    # Consecutive nodes need only a subtraction. Dense ones get a lookup table, and sparse ones a
    # binary search.
    if high - low + 1 == stop - first:
        places_within = places[within]
        np.subtract(ids, low - first, out=places_within)
    elif high - low < _CELLS_PER_ID * len(ids):
        table = np.full(high - low + 1, -1, dtype=np.int32)
        table[nodes[first:stop] - low] = np.arange(first, stop, dtype=np.int32)
        places[within] = table.take(ids - low)
    else:
        insertion_points = nodes.searchsorted(ids)
        places[within] = np.where(nodes.take(insertion_points) == ids, insertion_points, -1)
    return places


@dataclass(frozen=True, slots=True)
class Weights:
    """A sparse vector: a nonzero weight for each of ``nodes``. ``values`` is None if all are 1."""

    nodes: IntArray
    values: Floats | None = None

    @staticmethod
    def of(nodes: IntArray, values: npt.NDArray[Any]) -> Weights:
        """Build a sparse vector from a dense one, dropping nodes whose value is 0 or False."""
        if np.count_nonzero(values) < len(values):
            kept = values.astype(np.bool_, copy=False).nonzero()[0]
            nodes = nodes.take(kept)
            values = values.take(kept)
        return Weights(nodes, None if values.dtype == np.bool_ else values)

    def at(self, ids: IntArray) -> Floats | None:
        """The weights of the sorted nodes ``ids``, with 0 for absent ones; None if all are 1."""
        if _same(self.nodes, ids):
            return self.values
        places = places_in(self.nodes, ids)
        if self.values is not None:
            weights: Floats = np.append(self.values, 0.0).take(places)
            return weights
        return None if places.min(initial=0) >= 0 else (places >= 0).astype(np.float64)

    def dense(self, ids: IntArray) -> Floats:
        """The same as ``at``, but always as an array."""
        values = self.at(ids)
        return np.ones(len(ids)) if values is None else values

    def times(self, other: Weights) -> Weights:
        """Multiply two vectors element by element. Only their common nodes remain."""
        if len(other.nodes) < len(self.nodes):
            return other.times(self)
        values = other.at(self.nodes)
        if values is None:
            return self
        if self.values is not None:
            return Weights.of(self.nodes, values * self.values)
        return Weights.of(self.nodes, values > 0 if other.values is None else values)


class Pairs:
    """A sparse matrix with a row for each of ``sources`` and a column for each of ``targets``.

    ``is_simple`` says that all its entries are 1. A matrix and its transpose (``flipped``) share
    their caches: the row-major and column-major layouts, and the entry counts of rows and columns.
    """

    __slots__ = ("_degrees", "_layouts", "_side", "is_simple", "sources", "targets")

    def __init__(
        self, sources: IntArray, targets: IntArray, rows: Sparse, is_simple: bool = False
    ) -> None:
        self.sources = sources
        self.targets = targets
        self.is_simple = is_simple
        # Both caches have the original matrix at index 0, and its transpose at index 1. ``_side``
        # says which of the two this object is.
        self._layouts: list[Sparse] = [rows, None]
        self._degrees: list[IntArray | None] = [None, None]
        self._side = 0

    @staticmethod
    def of(matrix: AdjacencyMatrix) -> Pairs:
        rows = csr(matrix.counts, matrix.columns, matrix.starts, len(matrix.targets))
        return Pairs(matrix.sources, matrix.targets, rows, matrix.is_simple)

    @property
    def flipped(self) -> Pairs:
        twin = Pairs(self.targets, self.sources, None, self.is_simple)
        twin._layouts = self._layouts
        twin._degrees = self._degrees
        twin._side = 1 - self._side
        return twin

    @property
    def size(self) -> int:
        """The number of entries."""
        return len(self._layouts[0].data)

    @property
    def size_bytes(self) -> int:
        return 12 * (self.size + len(self.sources) + len(self.targets))

    @property
    def rows(self) -> Sparse:
        """The matrix in CSR layout, with a row for each source. A transpose is built lazily."""
        if self._layouts[self._side] is None:
            self._layouts[1] = self._layouts[0].T.tocsr()
        return self._layouts[self._side]

    @property
    def degrees(self) -> IntArray:
        """The number of entries of each source."""
        found = self._degrees[self._side]
        if found is None:
            if self._layouts[self._side] is None:
                found = np.bincount(self._layouts[0].indices, minlength=len(self.sources))
            else:
                found = np.diff(self.rows.indptr).astype(np.int64)
            self._degrees[self._side] = found
        return found

    def applied(self, values: Floats | None) -> Floats:
        """Multiply the matrix by a dense vector over its targets. None means all ones."""
        if values is None:
            if self.is_simple and not self._side:
                return self.degrees.astype(np.float64)
            values = np.ones(len(self.targets))
        found: Floats = (self._layouts[0].T if self._side else self._layouts[0]) @ values
        return found

    def summed(self, weights: Weights) -> Weights:
        """Multiply the matrix by a sparse vector over its targets, giving one over its sources."""
        return Weights.of(self.sources, self.applied(weights.at(self.targets)))

    def greatest(self, keys: Floats) -> Floats:
        """For each target, return the maximum of its sources' ``keys``, or -inf if it has none."""
        stored = self._layouts[0]
        found = np.full(len(self.targets), -np.inf)
        if not self._side:
            np.maximum.at(found, stored.indices, keys.repeat(self.degrees))
        elif len(some := self.flipped.degrees.nonzero()[0]):
            found[some] = np.maximum.reduceat(keys.take(stored.indices), stored.indptr.take(some))
        return found

    def loops(self) -> Weights:
        """Return the diagonal: the entries whose source and target are the same node."""
        columns = places_in(self.targets, self.sources)
        rows = np.arange(len(columns)).repeat(self.degrees)
        found = np.flatnonzero(columns.take(rows) == self.rows.indices)
        return Weights(self.sources.take(rows.take(found)), self.rows.data.take(found))

    def marks(self) -> Pairs:
        """Return a matrix with the same entries, each set to 1."""
        if self.is_simple:
            return self
        rows = self.rows
        ones = csr(np.ones(self.size), rows.indices, rows.indptr, len(self.targets))
        return Pairs(self.sources, self.targets, ones, True)

    def within(self, sources: IntArray, targets: IntArray) -> Pairs:
        """The submatrix for a subset of the sources and a subset of the targets."""
        if len(sources) == len(self.sources) and len(targets) == len(self.targets):
            return self
        if self._layouts[self._side] is None:
            return self.flipped.within(targets, sources).flipped
        rows = self.rows
        if len(sources) < len(self.sources):
            rows = rows[places_in(self.sources, sources)]
        if len(targets) < len(self.targets):
            columns = places_in(targets, self.targets).astype(rows.indices.dtype).take(rows.indices)
            is_kept = columns >= 0
            starts = np.zeros(len(columns) + 1, dtype=rows.indptr.dtype)
            is_kept.cumsum(out=starts[1:])
            kept = is_kept.nonzero()[0]
            rows = csr(
                rows.data.take(kept), columns.take(kept), starts.take(rows.indptr), len(targets)
            )
        return Pairs(sources, targets, rows, self.is_simple)

    def from_some(self, places: IntArray) -> Pairs:
        """The submatrix of the rows at ``places``, without the columns that become empty."""
        rows = self.rows[places]
        used_columns, columns = numbered(rows.indices.astype(np.int64))
        rows = csr(rows.data, columns.astype(rows.indices.dtype), rows.indptr, len(used_columns))
        return Pairs(
            self.sources.take(places), self.targets.take(used_columns), rows, self.is_simple
        )

    def scaled(self, of_sources: Floats | None, of_targets: Floats | None) -> Sparse:
        """Scale the rows by ``of_sources`` and the columns by ``of_targets``. None means 1."""
        rows = self.rows
        values = rows.data if of_sources is None else rows.data * of_sources.repeat(self.degrees)
        values = values if of_targets is None else values * of_targets.take(rows.indices)
        if values is rows.data:
            return rows
        return csr(values, rows.indices, rows.indptr, len(self.targets))

    def widened(self, sources: IntArray, targets: IntArray) -> Sparse:
        """The matrix, padded with empty rows and columns to cover ``sources`` and ``targets``."""
        rows = self.rows
        starts = rows.indptr
        columns = rows.indices
        if len(sources) > len(self.sources):
            starts = np.zeros(len(sources) + 1, dtype=starts.dtype)
            starts[places_in(sources, self.sources) + 1] = self.degrees
            starts.cumsum(out=starts)
        if len(targets) > len(self.targets):
            columns = places_in(targets, self.targets).astype(columns.dtype).take(columns)
        return csr(rows.data, columns, starts, len(targets))
