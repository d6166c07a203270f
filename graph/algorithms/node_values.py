"""The values of a node property, for algorithms and projections: numbers, or lists of numbers.

``Values`` is a 1-D array for numbers, a 2-D array for lists of equal length, and ``Lists`` for
ragged lists. As in GDS, a missing integer is the minimum int64, and a missing float is NaN.

A *column* has one entry per node. It stores ragged lists as an object array of arrays, in which a
missing list is None.
"""

from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.arrays import spans
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.references import boxed, objects
from rayft.graph.values.vector import CHUNK_ROWS, Kind, Vector

Array = npt.NDArray[Any]

_MISSING_INTEGER = np.iinfo(np.int64).min
# The batch size for converting numbers from or to Python objects. A conversion holds the GIL.
_CELLS_AT_ONCE = 65_536  # tuning only; tests vary it from 1 to 16
# The batch size in nodes for reading a property. It is small because values may be long lists.
_PAGE_ROWS = 1_024  # tuning only; tests vary it from 1 to 16
_ARRAY_BYTES = 120  # the overhead of one NumPy array, without its data
_NUMBERS = frozenset((int, float))


class Lists(NamedTuple):
    """Concatenated lists of numbers. A missing list has the length -1."""

    lengths: Array
    items: Array


Values = Array | Lists


def _unfit(name: str, value: Any) -> GraphError:
    """Build the error for a value that is no number or list of numbers, or of the wrong form."""
    if type(value) in _NUMBERS:
        rule = f"be a list on all nodes or on none, but is {value!r} on one"
    else:
        items = value if type(value) in (list, tuple) else [value]
        rule = f"hold numbers, not {next(v for v in items if type(v) not in _NUMBERS)!r:.80}"
    return CypherTypeError(f"The node property `{name}` must {rule}.")


class ValuesBuilder:
    """Converts the Cypher values of one node property to numeric arrays, batch by batch.

    ``unfit(name, value)`` builds the error for an invalid value, such as a number where other nodes
    have lists. With ``floats``, vectors of any type become lists of floats.
    """

    def __init__(
        self,
        name: str,
        budget: Budget,
        unfit: Callable[[str, Any], GraphError] = _unfit,
        *,
        floats: bool = False,
    ) -> None:
        self._name = name
        self._budget = budget
        self._unfit = unfit
        self._vector_type = np.float64 if floats else None
        self._pages: list[tuple[Array, Values]] = []  # (node positions, their values)

    def read(
        self, root: GraphReads, ids: Array, positions: Array, key: str, default: Any = None
    ) -> None:
        """Read the property ``key`` of the nodes ``ids``, and store the values at ``positions``."""
        for start in range(0, len(ids), _PAGE_ROWS):
            page = slice(start, start + _PAGE_ROWS)
            self.put(positions[page], root.node_property(ids[page], key), default)

    def put(self, positions: Array, values: Vector, default: Any = None) -> None:
        """Store ``values`` at ``positions``. Raises ``GraphError`` for an unsupported type."""
        self._budget.check()
        missing = values.null_mask()
        if default is not None and missing.any():
            self.put(positions[missing], Vector.constant(default, int(missing.sum())))
        positions = positions[~missing]
        values = values.take(~missing)
        self._budget.charge(16 * len(positions))
        if not len(positions):
            return
        if values.kind in (Kind.INT, Kind.FLOAT):
            self._pages.append((positions, values.data))
            return
        given = boxed(values)
        kinds = set(map(type, given))
        if kinds <= _NUMBERS:
            self._pages.append((positions, np.array(given)))
            return
        if others := kinds - {list, tuple, NumberVector}:
            wrong = others - _NUMBERS or others
            raise self._unfit(self._name, next(v for v in given if type(v) in wrong))
        step = max(_CELLS_AT_ONCE // max(*map(len, given), 1), 1)
        for start in range(0, len(given), step):
            lists = self._lists(given[start : start + step], NumberVector in kinds)
            self._budget.charge(lists.items.nbytes)
            self._pages.append((positions[start : start + step], lists))

    def _lists(self, given: list[Any], has_vectors: bool) -> Lists:
        lengths = np.fromiter(map(len, given), np.int32, len(given))
        items = list(chain.from_iterable(v for v in given if type(v) is not NumberVector))
        kinds = set(map(type, items))
        if not kinds <= _NUMBERS:
            lists = (v for v in given if type(v) is not NumberVector)
            raise self._unfit(self._name, next(v for v in lists if set(map(type, v)) - _NUMBERS))
        if not has_vectors:
            return Lists(lengths, np.array(items, np.float64 if float in kinds else np.int64))
        rows = [v.numbers() if type(v) is NumberVector else v for v in given if len(v)]
        return Lists(lengths, np.concatenate(rows or [[]], dtype=self._vector_type))

    def renumber(self, positions: Array) -> None:
        """Move the value at each position ``p`` to ``positions[p]``."""
        self._pages = [(positions[places], page) for places, page in self._pages]

    def build(self, chosen: Array) -> Values:
        """Return the values of the nodes in a mask. Raises ``GraphError`` for mixed types."""
        lists = [(places, page) for places, page in self._pages if isinstance(page, Lists)]
        numbers = [(places, page) for places, page in self._pages if not isinstance(page, Lists)]
        if lists and numbers:
            raise self._unfit(self._name, numbers[0][1].item(0))
        if not lists:
            are_integers = bool(numbers) and all(page.dtype.kind == "i" for _, page in numbers)
            found = np.full(len(chosen), _MISSING_INTEGER if are_integers else np.nan)
            for places, page in numbers:
                found[places] = page
            return found.compress(chosen)
        # The items lie in the order of arrival. Gather them in the order of the chosen nodes.
        places = np.concatenate([places for places, _ in lists])
        sizes = np.concatenate([page.lengths for _, page in lists])
        lengths = np.full(len(chosen), -1, np.int32)
        starts = np.zeros(len(chosen), np.int64)
        lengths[places], starts[places] = sizes, np.cumsum(sizes) - sizes
        items = _joined([page.items for _, page in lists])
        if (np.diff(places) <= 0).any() or not chosen[places].all():
            with self._budget.reserving(24 * len(items)):
                items = items[spans(starts[chosen], np.maximum(lengths[chosen], 0))]
        return _as_values(lengths[chosen], items)


def _joined(arrays: Any) -> Array:
    """Concatenate arrays. Empty ones do not affect the type, and integers get 64 bits."""
    items: Array = np.concatenate([each for each in arrays if len(each)] or [np.empty(0, int)])
    return items.astype(np.int64, copy=False) if items.dtype.kind == "i" else items


def _as_values(lengths: Array, items: Array) -> Values:
    """Return a matrix if all lists are present and equally long, and otherwise ``Lists``."""
    if len(lengths) and lengths.min() == lengths.max() >= 0:
        return items.reshape(len(lengths), lengths.item(0))
    return Lists(lengths, items)


def read_values(root: GraphReads, ids: Array, key: str, budget: Budget) -> Values:
    """Read a property of the nodes ``ids``. Raises ``CypherTypeError`` for unsupported values."""
    builder = ValuesBuilder(key, budget, floats=True)
    builder.read(root, ids, np.arange(len(ids)), key)
    return builder.build(np.ones(len(ids), np.bool_))


# ----------------------------------------------------------------------------- for algorithms


def holds_lists(values: Values) -> bool:
    """Whether the nodes have lists, and not single numbers."""
    return isinstance(values, Lists) or values.ndim == 2


def holds_integers(values: Values) -> bool:
    """Whether the nodes have lists with nothing but integers."""
    numbers = values.items if isinstance(values, Lists) else values
    return holds_lists(values) and numbers.dtype.kind in "iu"


def width(values: Values) -> int:
    """The length of the first non-empty list, or 1 if the values are single numbers."""
    if isinstance(values, Lists):
        return int(next(iter(values.lengths[values.lengths > 0]), 0))
    return int(values.shape[1]) if values.ndim == 2 else 1


def as_matrix(name: str, values: Values, budget: Budget, *, gaps: bool = False) -> Array:
    """Convert values to a float matrix with one row per node.

    With ``gaps``, a missing single number becomes NaN instead of raising an error.

    Raises:
        CypherTypeError: the lists differ in length.
        CypherArgumentError: a node lacks the property, or a number is not finite.
    """
    if isinstance(values, Lists):
        lengths = _whole(name, values).lengths
        raise CypherTypeError(
            f"The node property `{name}` must have the same length on all nodes, not "
            f"{width(values)} and {lengths[lengths != width(values)].min()}."
        )
    if values.dtype.kind != "f":
        budget.charge(8 * values.size)
        values = np.where(values == _MISSING_INTEGER, np.nan, values)
    matrix = values if values.ndim == 2 else values[:, None]
    if not matrix.shape[1] and len(matrix):
        raise CypherArgumentError(f"The node property `{name}` is an empty list on every node.")
    if not gaps and not np.isfinite(matrix).all():
        raise CypherArgumentError(
            f"The node property `{name}` is missing, NaN or infinite on some nodes. {_REMEDY}"
        )
    return matrix


def as_sets(name: str, values: Values, budget: Budget) -> Any:
    """Convert integer lists to a sparse 0/1 matrix: a row per node, a column per distinct item.

    Raises:
        CypherArgumentError: a node lacks the property.
    """
    from scipy import sparse

    if not isinstance(values, Lists):
        values = Lists(np.full(len(values), values.shape[1]), values.ravel())
    lengths, items = _whole(name, values)
    budget.charge(48 * len(items))
    known, columns = np.unique(items, return_inverse=True)
    starts = np.concatenate(([0], np.cumsum(lengths)))
    ones = np.ones(len(columns), dtype=np.float32)
    sets = sparse.csr_array((ones, columns, starts), shape=(len(lengths), max(len(known), 1)))
    sets.sum_duplicates()
    sets.data[:] = 1
    return sets


_REMEDY = "Give it a value on every node, or select only the nodes that have it."


def _whole(name: str, lists: Lists) -> Lists:
    """Return ``lists`` unchanged. Raises ``CypherArgumentError`` if a node lacks its list."""
    if (lists.lengths < 0).any():
        raise CypherArgumentError(f"The node property `{name}` is missing on some nodes. {_REMEDY}")
    return lists


# ----------------------------------------------------------------------------- columns


def as_column(values: Values, present: Array, budget: Budget) -> Array:
    """Expand ``values`` to one entry per node, with missing values where ``present`` is false."""
    if isinstance(values, Lists):
        (lengths, items), start = values, 0
        budget.charge(_ARRAY_BYTES * len(lengths))
        values = np.full(len(lengths), None, dtype=object)
        for position, length in enumerate(lengths.tolist()):
            if length >= 0:
                values[position] = items[start : start + length]
                start += length
    if len(values) == len(present):
        return values
    if values.ndim == 2:
        values = np.fromiter(values, dtype=object, count=len(values))
    missing = {"i": _MISSING_INTEGER, "f": np.nan}.get(values.dtype.kind)
    found = np.full(len(present), missing, dtype=values.dtype)
    found[present] = values
    return found


def of_column(column: Array) -> Values:
    """Convert a column without missing entries back to ``Values``."""
    if column.dtype != object:
        return column
    return _as_values(np.fromiter(map(len, column), np.int32, len(column)), _joined(column))


def is_present(values: Array) -> Array:
    """A mask of the values that are not missing."""
    if values.ndim == 2:
        return np.ones(len(values), dtype=np.bool_)
    if values.dtype == object:
        return np.array([each is not None for each in values], dtype=np.bool_)
    present: Array = values != _MISSING_INTEGER if values.dtype.kind == "i" else ~np.isnan(values)
    return present


def as_vector(values: Array) -> Vector:
    """Convert an array to a column of Cypher values. Split large ones with ``pieces`` first."""
    if values.dtype == object:
        return objects([None if each is None else each.tolist() for each in values])
    if values.ndim == 2:
        return objects(values.tolist())
    return Vector.of(Kind.INT if values.dtype.kind == "i" else Kind.FLOAT, values)


def pieces(*columns: Array) -> Iterator[slice]:
    """Divide columns of one length into pieces that ``as_vector`` converts in milliseconds."""
    rows = _CELLS_AT_ONCE
    for values in columns:
        if values.ndim == 2:
            rows = min(rows, CHUNK_ROWS, _CELLS_AT_ONCE // max(values.shape[1], 1))
        elif values.dtype == object:
            longest = max([len(each) for each in values if each is not None], default=0)
            rows = min(rows, CHUNK_ROWS, _CELLS_AT_ONCE // max(longest, 1))
    rows = max(rows, 1)
    return (slice(start, start + rows) for start in range(0, len(columns[0]), rows))
