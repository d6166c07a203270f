"""Node properties as the input of an algorithm: a number or a list of numbers for each node.

A property arrives as an array with a row for each node, or as a list of Cypher values.
"""

from __future__ import annotations

from itertools import chain
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.number_vectors import NumberVector

__all__ = ["as_matrix", "as_sets", "holds_integers", "holds_lists", "width"]

_LISTS = (list, tuple, NumberVector, np.ndarray)
# Lists that are converted between two checks of the budget.
_PAGE_ROWS = 4_096


def _first(values: Any) -> Any:
    """The first value that is neither null nor empty, or else the first that is not null."""
    present = (value for value in values if value is not None)
    first = next(present, None)
    if isinstance(first, _LISTS) and not len(first):
        return next((value for value in present if isinstance(value, _LISTS) and len(value)), first)
    return first


def holds_lists(values: Any) -> bool:
    """Whether the nodes have lists, and not single numbers."""
    return isinstance(_first(values), _LISTS)


def holds_integers(values: Any) -> bool:
    """Whether the nodes have lists with nothing but integers."""
    if isinstance(values, np.ndarray) and values.dtype != object:
        return values.ndim == 2 and values.dtype.kind in "iu"
    lists = (value for value in values if value is not None)
    return holds_lists(values) and all(
        type(value) in (list, tuple) and set(map(type, value)) <= {int} for value in lists
    )


def width(values: Any) -> int:
    """How many numbers the first node has."""
    first = _first(values)
    return len(first) if isinstance(first, _LISTS) else 1


def as_matrix(name: str, values: Any, budget: Budget, *, gaps: bool = False) -> npt.NDArray[Any]:
    """A row of floats for each node. With ``gaps``, a missing single number becomes NaN.

    Raises:
        CypherTypeError: a value is no number or list of numbers, or the lists differ in length.
        CypherArgumentError: a node lacks the property, or a number is not finite.
    """
    if isinstance(values, np.ndarray) and values.dtype != object:
        matrix = values if values.ndim == 2 else values[:, None]
        if matrix.dtype.kind != "f":
            budget.charge(8 * matrix.size)
            matrix = matrix.astype(np.float64)
    else:
        lists = holds_lists(values)
        budget.charge(8 * len(values) * width(values))
        matrix = np.empty((len(values), width(values)))
        for start in range(0, len(values), _PAGE_ROWS):
            budget.check()
            page = values[start : start + _PAGE_ROWS]
            if all(type(v) is NumberVector and len(v) == matrix.shape[1] for v in page):
                matrix[start : start + len(page)] = [value.numbers() for value in page]
                continue
            rows = [_list(name, value) for value in page] if lists else [[value] for value in page]
            _check_rows(name, rows, matrix.shape[1], {int, float} if lists else _SINGLE)
            matrix[start : start + len(rows)] = np.array(rows, dtype=np.float64)
    if not matrix.shape[1] and len(matrix):
        raise CypherArgumentError(f"The node property `{name}` is an empty list on every node.")
    if not gaps and not np.isfinite(matrix).all():
        raise CypherArgumentError(
            f"The node property `{name}` is missing, NaN or infinite on some nodes. Give it a value"
            " on every node, or select only the nodes that have it."
        )
    return matrix


def as_sets(name: str, values: Any, budget: Budget) -> Any:
    """A sparse matrix with a row for each node, and a 1 in a column for each of its integers.

    Raises:
        CypherTypeError: a value is no list of integers.
        CypherArgumentError: a node lacks the property.
    """
    from scipy import sparse

    if isinstance(values, np.ndarray) and values.dtype != object:
        budget.charge(48 * values.size)
        lengths, items = np.full(len(values), values.shape[1]), values.ravel()
    else:
        rows = [_list(name, value) for value in values]
        _check_rows(name, rows, None, {int})
        lengths = np.fromiter(map(len, rows), np.int64, len(rows))
        budget.charge(48 * int(lengths.sum()))
        items = np.fromiter(chain.from_iterable(rows), np.int64)
    known, columns = np.unique(items, return_inverse=True)
    starts = np.concatenate(([0], np.cumsum(lengths)))
    ones = np.ones(len(columns), dtype=np.float32)
    sets = sparse.csr_array((ones, columns, starts), shape=(len(values), max(len(known), 1)))
    sets.sum_duplicates()
    sets.data[:] = 1
    return sets


_SINGLE: set[type] = {int, float, type(None)}


def _list(name: str, value: Any) -> Any:
    """One node's value as a list."""
    if type(value) in (list, tuple):
        return value
    if value is None:
        raise CypherArgumentError(
            f"The node property `{name}` is missing on some nodes. Give it a value on every node,"
            " or select only the nodes that have it."
        )
    if not isinstance(value, _LISTS):
        raise CypherTypeError(
            f"The node property `{name}` must be a list on all nodes or on none, but is {value!r}"
            " on one."
        )
    return (value.numbers() if isinstance(value, NumberVector) else np.asarray(value)).tolist()


def _check_rows(name: str, rows: list[Any], length: int | None, types: set[type]) -> None:
    if not set(map(type, chain.from_iterable(rows))) <= types:
        wrong = next(item for row in rows for item in row if type(item) not in types)
        expected = "numbers" if float in types else "integers"
        raise CypherTypeError(f"The node property `{name}` must hold {expected}, not {wrong!r}.")
    if length is not None and (others := set(map(len, rows)) - {length}):
        raise CypherTypeError(
            f"The node property `{name}` must have one length on all nodes, not {length} and"
            f" {min(others)}."
        )
