"""Drops the rows whose vectors are certainly not among the most similar ones of their chunk.

Similarities are estimated with the 32 bits in which vectors are stored, with a bound on the
rounding error that holds in the worst case (Higham, "Accuracy and Stability of Numerical
Algorithms", 3.1). A row that cannot be estimated stays. The steps above then compute the exact
scores, and raise the errors.

This speeds up ``ORDER BY vector.similarity.cosine(n.embedding, $query) DESC LIMIT 10``.
"""

from collections.abc import Iterator
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.functions.vectors import FloatArray, matrix_of
from rayft.graph.cypher.operators.base import Execution, UnaryOperator
from rayft.graph.cypher.operators.sort import row_counts
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.values.nested.list_tables import ObjectLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import Chunk, Kind, Vector

# A chunk with fewer rows than this beyond the wanted ones is passed on whole.
_SURPLUS_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 4
# The rows whose vectors are read at once. Lists that are not packed then become objects.
_READ_ROWS = 2_048  # tuning only; tests vary it from 2 to 16
# The numbers that are copied into one matrix, which then stays in the processor's cache.
_MATRIX_NUMBERS = 131_072  # tuning only; tests vary it from 1 to 64
# Twice the unit roundoff of 32 bits, times two for the sums and roots around a dot product.
_ERROR_PER_DIMENSION: Final = 2.0**-22
# The squared lengths for which neither overflow nor underflow disturbs that bound.
_SQUARES: Final = (1e-20, 1e20)
# Squared distances that differ by less than this may give the same score.
_EQUAL_DISTANCES: Final = 1e-12


class ShortlistOperator(UnaryOperator):
    """Drops rows that cannot be among the most similar ones (``plan.Shortlist``)."""

    vectors: tuple[Compiled, ...]
    limit: Compiled
    skip: Compiled | None
    is_cosine: bool

    def run(self, execution: Execution) -> Iterator[Chunk]:
        limits = row_counts(self.limit, execution, "LIMIT") or [0]
        wanted = limits[0] + (row_counts(self.skip, execution, "SKIP") or [0])[0]
        # The rows of different outer rows do not compete.
        is_useful = wanted > 0 and len(limits) == 1
        for chunk in self.input.stream(execution):
            if is_useful and chunk.length >= wanted + _SURPLUS_ROWS_MIN:
                chunk = self._shortened(chunk, wanted, execution)
            yield chunk

    def _shortened(self, chunk: Chunk, wanted: int, execution: Execution) -> Chunk:
        """Keep the rows of a chunk that may be among its ``wanted`` most similar ones."""
        # The bounds on each row's distance from the query vector. NaN means unknown.
        low, high = np.full((2, chunk.length), np.nan)
        first_query = None
        for start in range(0, chunk.length, _READ_ROWS):
            part = chunk.slice(start, start + _READ_ROWS)
            if (operands := self._operands(part, execution)) is None:
                continue
            lists, query = operands
            first_query = query if first_query is None else first_query
            if len(query) != len(first_query):  # a filter above may pass only one length
                continue
            rows = np.flatnonzero(lists.sizes == len(query))
            step = max(_MATRIX_NUMBERS // len(query), 1)
            assert isinstance(lists.table, ObjectLists)
            for some in (rows[at : at + step] for at in range(0, len(rows), step)):
                execution.budget.check()
                if (matrix := lists.table.matrix(lists.numbers[some])) is not None:
                    low[start + some], high[start + some] = _bounds(matrix, query, self.is_cosine)
        # At least ``wanted`` rows are within the cutoff, so a row that is surely beyond it can go.
        cutoff = np.partition(high, wanted - 1)[wanted - 1]  # NaN sorts last
        kept = np.flatnonzero(~(low > cutoff))
        return chunk.take(kept, len(kept))

    def _operands(self, rows: Chunk, execution: Execution) -> tuple[ListVector, FloatArray] | None:
        """Return the rows' lists, and the one vector to which all are compared, if there is one."""
        try:
            a, b = (vector.evaluate(rows, execution.context) for vector in self.vectors)
        except GraphError as error:
            if not is_value_error(error):
                raise
            return None
        for lists, other in ((a, b), (b, a)):
            is_held = isinstance(lists, ListVector) and isinstance(lists.table, ObjectLists)
            if is_held and len(lists) == rows.length and (query := _shared(other)) is not None:
                assert isinstance(lists, ListVector)
                return lists, query
        return None


def _shared(column: Vector) -> FloatArray | None:
    """The vector that is in all rows of a column, if it is valid and of an ordinary length."""
    if column.kind is not Kind.OBJECT or column.null_mask().any():
        return None
    if isinstance(column, ListVector):
        is_shared = (column.numbers == column.numbers[0]).all()
    else:
        is_shared = len(set(map(id, column.data.tolist()))) == 1
    if not is_shared or (matrix := matrix_of(column, np.zeros(1, np.int64))) is None:
        return None
    with np.errstate(all="ignore"):
        return matrix[0] if _SQUARES[0] < (matrix**2).sum() < _SQUARES[1] else None


def _bounds(matrix: Any, query: FloatArray, is_cosine: bool) -> tuple[FloatArray, FloatArray]:
    """Return lower and upper bounds of a distance that falls as the score rises; NaN if unknown."""
    length = np.sqrt((query * query).sum())
    error: Any = (len(query) + 4) * _ERROR_PER_DIMENSION
    with np.errstate(all="ignore"):
        # These are dot products of single rows. A product of the whole matrix would wake the
        # threads of BLAS, which then busy-wait.
        rows = matrix[:, np.newaxis]
        products = (rows @ query.astype(matrix.dtype)).ravel().astype(np.float64)
        squares = (rows @ matrix[..., np.newaxis]).ravel().astype(np.float64)
        squares[(squares <= _SQUARES[0]) | (squares >= _SQUARES[1])] = np.nan
        if is_cosine:
            distances = -products / (np.sqrt(squares) * length)
        else:
            distances = squares - 2 * products + length**2
            error = error * (np.sqrt(squares) + length) ** 2 + _EQUAL_DISTANCES
        return distances - error, distances + error
