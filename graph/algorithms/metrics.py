"""How similar two nodes are by one property, from 0 to 1, as the kNN of GDS defines it.

| property          | metric                  | similarity                                    |
|-------------------|-------------------------|-----------------------------------------------|
| a number          | DEFAULT                 | 1 / (1 + difference); 0 if one is missing     |
| a list of floats  | COSINE (default)        | (1 + cosine) / 2; 0 if one is all zeros       |
|                   | PEARSON                 | (1 + correlation) / 2; 0 if one is constant   |
|                   | EUCLIDEAN               | 1 / (1 + distance)                            |
| a list of integers| JACCARD (default)       | common items / all items                      |
|                   | OVERLAP                 | common items / items of the shorter list      |

A ``Metric`` compares many small groups of nodes in one call, so that NumPy does the loops.
"""

from typing import Any, Protocol

import numpy as np

from rayft.graph.algorithms import node_values
from rayft.graph.algorithms.node_values import Array
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.values import cosine

METRICS = ("DEFAULT", "COSINE", "EUCLIDEAN", "PEARSON", "JACCARD", "OVERLAP")
# Vectors are processed in blocks of this many coordinates, which fit the processor's cache.
_BLOCK_CELLS = 1 << 18  # tuning only; tests vary it from 1 to 64


class Metric(Protocol):
    """The similarity of nodes by one property. Nodes are given by their positions."""

    width: int  # the approximate number of values read per node, for sizing blocks

    def compare(self, left: Array, right: Array) -> Array:
        """Compare ``left[g, i]`` with ``right[g, j]`` for all g, i and j, to about six digits."""

    def exact(self, nodes: Array, others: Array) -> Array:
        """Compare ``nodes[i]`` with ``others[i, j]`` for all i and j, in double precision."""

    def arrange(self, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget) -> Array:
        """Order ``nodes`` so that each of ``2 ** depth`` equal parts tends to hold similar ones."""


def metric_of(name: str, metric: str, values: Any, budget: Budget) -> Metric:
    """Create the ``Metric`` named ``metric`` over the ``values`` of the property ``name``.

    Raises:
        CypherArgumentError, CypherTypeError: the metric does not fit the values.
    """
    if not node_values.holds_lists(values):
        numbers = node_values.as_matrix(name, values, budget, gaps=True)[:, 0]
        if metric != "DEFAULT":
            raise CypherArgumentError(
                f"The metric {metric} compares lists, but `{name}` is a single number. Use DEFAULT."
            )
        if not np.isfinite(numbers).any():
            raise CypherArgumentError(f"No node has the property `{name}`.")
        return _Numbers(numbers)
    if metric in ("DEFAULT", "JACCARD", "OVERLAP") and node_values.holds_integers(values):
        return _Sets(node_values.as_sets(name, values, budget), metric == "OVERLAP")
    if metric in ("JACCARD", "OVERLAP"):
        raise CypherArgumentError(
            f"The metric {metric} compares lists of integers, but `{name}` holds other values. Use"
            " COSINE, EUCLIDEAN or PEARSON."
        )
    vectors = node_values.as_matrix(name, values, budget)
    budget.charge(8 * vectors.size + 16 * len(vectors))
    if metric == "EUCLIDEAN":
        return _DistanceMetric(vectors)
    return _Angles(vectors, metric == "PEARSON", budget)


class _Numbers:
    """The similarity of single numbers: 1 / (1 + difference)."""

    width = 1

    def __init__(self, numbers: Array) -> None:
        self._numbers = numbers.astype(np.float64)

    def compare(self, left: Array, right: Array) -> Array:
        with np.errstate(invalid="ignore", over="ignore"):
            apart = np.abs(self._numbers[left][:, :, None] - self._numbers[right][:, None, :])
        found: Array = np.fmax(1 / (1 + apart), 0)  # NaN becomes 0
        return found

    def exact(self, nodes: Array, others: Array) -> Array:
        return self.compare(nodes[:, None], others)[:, 0]

    def arrange(self, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget) -> Array:
        # A random rotation makes each call split the sorted nodes at different places.
        ordered = nodes[np.argsort(self._numbers[nodes], kind="stable")]
        return np.roll(ordered, rng.integers(len(nodes)))


class _Angles:
    """Cosine, or Pearson's correlation, which is the cosine of centred vectors."""

    def __init__(self, vectors: Array, centred: bool, budget: Budget) -> None:
        self._vectors = vectors
        self._centred = centred
        self.width = vectors.shape[1] + 1
        self._points = np.empty((len(vectors), self.width), dtype=np.float32)
        self._factors = np.empty(len(vectors))
        step = max(1, _BLOCK_CELLS // self.width)
        for start in range(0, len(vectors), step):
            budget.check()
            units, self._factors[start : start + step] = self._units(vectors[start : start + step])
            # An extra coordinate, which is 1 for each non-zero vector, makes the dot product of two
            # points their similarity.
            points = np.column_stack((units, units.any(axis=1)))
            self._points[start : start + step] = points / np.sqrt(2)

    def _units(self, vectors: Array) -> tuple[Array, Array]:
        """Return the unit vectors and their scale factors. A zero vector has the factor 0."""
        units = vectors.astype(np.float64)
        if self._centred:
            units -= units[..., :1].copy()  # so that a constant vector becomes exactly 0
            units -= units.mean(axis=-1, keepdims=True)
        lengths = cosine.lengths(units)
        factors = np.divide(1, lengths, out=np.zeros(len(lengths)), where=lengths > 0)
        return units * factors[:, None], factors

    def compare(self, left: Array, right: Array) -> Array:
        columns = self._points.take(right, axis=0)
        # In a kNN search, each row of ``right`` starts with the nodes of ``left``. Their points are
        # then sliced from ``columns`` instead of being gathered again.
        shared = np.array_equal(left, right[:, : left.shape[1]])
        rows = columns[:, : left.shape[1]] if shared else self._points.take(left, axis=0)
        found: Array = rows @ columns.transpose(0, 2, 1)
        return found

    def exact(self, nodes: Array, others: Array) -> Array:
        own, factors = self._units(self._vectors[nodes])
        # Pearson's correlation needs only ``own`` to be centred. Its numbers add up to 0, so
        # centring the other vectors would not change the dot products.
        products = self._vectors.take(others, axis=0).astype(np.float64) @ own[:, :, None]
        theirs = self._factors.take(others)
        found = cosine.similarities(products[:, :, 0] * theirs)
        return np.where((factors[:, None] > 0) & (theirs > 0), found, 0)

    def arrange(self, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget) -> Array:
        return _projection_tree(self._points, nodes, depth, rng, budget)


class _DistanceMetric:
    """The Euclidean similarity of vectors: 1 / (1 + distance)."""

    def __init__(self, vectors: Array) -> None:
        self._vectors = vectors
        self.width = vectors.shape[1]

    def compare(self, left: Array, right: Array) -> Array:
        # Use a member of each group as the origin. The coordinates become small, so the sums of
        # squares below lose little precision.
        origin = self._vectors[left[:, :1]].astype(np.float64)
        rows = self._vectors.take(left, axis=0) - origin
        columns = self._vectors.take(right, axis=0) - origin
        with np.errstate(invalid="ignore", over="ignore"):
            squares = (-2 * rows) @ columns.transpose(0, 2, 1)
            squares += np.einsum("gik,gik->gi", rows, rows)[:, :, None]
            squares += np.einsum("gjk,gjk->gj", columns, columns)[:, None, :]
        found: Array = 1 / (1 + np.sqrt(np.abs(squares, out=squares), out=squares))
        return np.fmax(found, 0, out=found)

    def exact(self, nodes: Array, others: Array) -> Array:
        with np.errstate(over="ignore"):
            apart = self._vectors[others] - self._vectors[nodes, None].astype(np.float64)
        found: Array = 1 / (1 + np.sqrt(np.einsum("ijk,ijk->ij", apart, apart)))
        return found

    def arrange(self, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget) -> Array:
        return _projection_tree(self._vectors, nodes, depth, rng, budget)


def _projection_tree(
    points: Array, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget
) -> Array:
    """Order ``nodes`` by the leaves of a random projection tree (Dasgupta and Freund 2008).

    The nodes are halved ``depth`` times. Each part is projected onto the line through two of its
    points, chosen at random, and split at the median. All leaves are thus equally large.
    """
    step = max(1, _BLOCK_CELLS // points.shape[1])
    for level in range(depth):
        parts = nodes.reshape(1 << level, -1)
        size = parts.shape[1]
        ends = np.take_along_axis(parts, rng.integers(size, size=(len(parts), 2)), axis=1)
        heights = np.empty(parts.shape, dtype=points.dtype)
        together = max(1, step // size)
        for first in range(0, len(parts), together):
            some = slice(first, first + together)
            with np.errstate(invalid="ignore", over="ignore"):
                lines = (points[ends[some, 0]] - points[ends[some, 1]])[:, :, None]
                for start in range(0, size, step):
                    budget.check()
                    block = points.take(parts[some, start : start + step], axis=0)
                    heights[some, start : start + step] = (block @ lines)[:, :, 0]
        nodes = np.take_along_axis(parts, np.argpartition(heights, size // 2), axis=1).ravel()
    return nodes


class _Sets:
    """Jaccard's index or the overlap coefficient."""

    def __init__(self, sets: Any, overlap: bool) -> None:
        self._sets = sets
        self._overlap = overlap
        self._sizes = np.diff(sets.indptr).astype(np.float64)
        # The mean set size, times 8 because each item is copied into several integer arrays.
        self.width = 8 * (sets.nnz // len(self._sizes) + 1)

    def compare(self, left: Array, right: Array) -> Array:
        """Count common items by one sparse product, in which each group has its own columns."""
        from scipy import sparse

        groups = len(left)
        height = left.shape[1]
        breadth = right.shape[1]
        rows, columns = self._sets[left.ravel()], self._sets[right.ravel()]
        # Number each (group, item), so that items of different groups never match.
        keys = [
            np.repeat(np.arange(groups) * self._sets.shape[1], np.diff(side.indptr[::size]))
            + side.indices
            for side, size in ((rows, height), (columns, breadth))
        ]
        known, items = np.unique(np.concatenate(keys), return_inverse=True)
        rows, columns = (
            sparse.csr_array((side.data, part, side.indptr), shape=(side.shape[0], len(known) + 1))
            for side, part in ((rows, items[: rows.nnz]), (columns, items[rows.nnz :]))
        )
        product = (rows @ columns.T).tocoo()
        first = product.row
        place = product.col
        own = self._sizes[left.ravel()][first]
        theirs = self._sizes[right.ravel()][place]
        whole = np.minimum(own, theirs) if self._overlap else own + theirs - product.data
        found = np.zeros((left.size, breadth))
        found[first, place % breadth] = product.data / whole
        return found.reshape(groups, height, breadth)

    def exact(self, nodes: Array, others: Array) -> Array:
        return self.compare(nodes[:, None], others)[:, 0]

    def arrange(self, nodes: Array, depth: int, rng: np.random.Generator, budget: Budget) -> Array:
        """Sort by two MinHash values, which similar sets are likely to share (Broder 1997)."""
        filled = np.flatnonzero(self._sizes)
        keys = np.zeros(len(self._sizes), dtype=np.int64)
        for _ in range(2):
            budget.check()
            ranks = rng.permutation(self._sets.shape[1])[self._sets.indices]
            keys *= self._sets.shape[1]
            keys[filled] += np.minimum.reduceat(ranks, self._sets.indptr[filled])
        ordered: Array = nodes[np.argsort(keys[nodes], kind="stable")]
        return ordered
