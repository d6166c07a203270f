"""The values of a node property in a projection: numbers, or lists of numbers.

Values are one array with an entry for each node. It has one dimension for numbers, and two for
lists of one length. Lists of several lengths are arrays within an array of objects. As in GDS, a
missing integer is the least one, a missing float is NaN, and a missing list is None.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.gds.configuration import refusal
from rayft.graph.gds.parts import Array, Part
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.references import boxed, objects
from rayft.graph.values.semantics import type_name
from rayft.graph.values.vector import CHUNK_ROWS, Kind, Vector

__all__ = [
    "ValuesBuilder",
    "as_arrays",
    "as_vector",
    "from_part",
    "is_present",
    "pieces",
    "spread",
    "type_of",
]

MISSING_INTEGER = np.iinfo(np.int64).min
# So many numbers become Python objects in one call, which holds the interpreter's lock.
_CELLS_AT_ONCE = 65_536
_ARRAY_BYTES = 120  # of an array besides its numbers


class ValuesBuilder:
    """Collects the values of one property from Cypher's values."""

    def __init__(self, name: str, budget: Budget) -> None:
        self._name = name
        self._budget = budget
        self._numbers: list[tuple[Array, Array]] = []
        self._lists: dict[int, Array] = {}

    def put(self, positions: Array, values: Vector, default: Any = None) -> None:
        """Set the values of some nodes. Raises ``GraphError`` for a type that GDS lacks."""
        self._budget.check()
        missing = values.null_mask()
        if default is not None and missing.any():
            self.put(positions[missing], Vector.constant(default, int(missing.sum())))
        positions, values = positions[~missing], values.take(~missing)
        self._budget.charge(16 * len(positions))
        if values.kind in (Kind.INT, Kind.FLOAT):
            self._numbers += [(positions, values.data)] if len(positions) else []
            return
        given = boxed(values)
        if given and {int, float} >= set(map(type, given)):
            self._numbers.append((positions, np.array(given)))
            return
        for position, value in zip(positions.tolist(), given, strict=True):
            numbers = self._lists[position] = self._as_list(value)
            self._budget.charge(numbers.nbytes + _ARRAY_BYTES)

    def _as_list(self, value: Any) -> Array:
        if isinstance(value, NumberVector):
            return value.numbers()
        is_list = isinstance(value, list) or type(value) is tuple
        if is_list and {int, float} >= set(map(type, value)):
            return np.array(value, dtype=None if value else np.int64)
        found = "a List of other values" if is_list else type_name(value)
        if type(value) in (int, float):
            found = "a number beside other values"
        raise refusal(
            f"The node property `{self._name}` cannot be projected: its values must all be numbers,"
            f" or all be lists of numbers, but one is {found}."
        )

    def renumber(self, positions: Array) -> None:
        """Move each value to the position that ``positions`` has for its present one."""
        self._numbers = [(positions[places], numbers) for places, numbers in self._numbers]
        self._lists = {positions.item(place): each for place, each in self._lists.items()}

    def build(self, count: int) -> Array:
        """Return the values of all ``count`` nodes. Raises ``GraphError`` for mixed types."""
        if self._lists and self._numbers:
            self._as_list(0)
        if self._lists:
            found = np.full(count, None, dtype=object)
            for position, numbers in self._lists.items():
                found[position] = numbers
            return found
        whole = bool(self._numbers) and all(each.dtype.kind == "i" for _, each in self._numbers)
        found = np.full(count, MISSING_INTEGER if whole else np.nan)
        for positions, numbers in self._numbers:
            found[positions] = numbers
        return found


def as_arrays(values: Array) -> dict[str, Array]:
    """The arrays of numbers in which a part stores values."""
    if values.dtype != object:
        return {"values": values}
    lengths = np.array([-1 if each is None else len(each) for each in values], dtype=np.int32)
    filled = [each for each in values if each is not None and len(each)]
    flat = np.concatenate(filled) if filled else np.empty(0)
    if flat.dtype.kind == "i":
        flat = flat.astype(np.int64)
    if len(lengths) and lengths.min() == lengths.max() > 0:
        return {"values": flat.reshape(len(lengths), -1)}
    return {"values": flat, "lengths": lengths}


def type_of(arrays: dict[str, Array]) -> str:
    """The name that GDS has for the type of what ``as_arrays`` has returned."""
    values = arrays["values"]
    number = "Integer" if values.dtype.kind == "i" else "Float"
    return f"List of {number}" if values.ndim == 2 or "lengths" in arrays else number


def from_part(part: Part, budget: Budget) -> Array:
    """The values that a part has stored."""
    values = part.array("values", budget)
    if "lengths" not in part:
        return values
    lengths = part.array("lengths", budget)
    budget.charge(_ARRAY_BYTES * len(lengths))
    found, start = np.full(len(lengths), None, dtype=object), 0
    for position, length in enumerate(lengths.tolist()):
        if length >= 0:
            found[position] = values[start : start + length]
            start += length
    return found


def spread(values: Array, present: Array) -> Array:
    """Put values at the places where ``present`` is true, and missing values at the others."""
    if len(values) == len(present):
        return values
    if values.ndim == 2:
        values = np.fromiter(values, dtype=object, count=len(values))
    missing = {"i": MISSING_INTEGER, "f": np.nan}.get(values.dtype.kind)
    found = np.full(len(present), missing, dtype=values.dtype)
    found[present] = values
    return found


def is_present(values: Array) -> Array:
    """A mask of the values that are not missing."""
    if values.ndim == 2:
        return np.ones(len(values), dtype=np.bool_)
    if values.dtype == object:
        return np.array([each is not None for each in values], dtype=np.bool_)
    present: Array = values != MISSING_INTEGER if values.dtype.kind == "i" else ~np.isnan(values)
    return present


def as_vector(values: Array) -> Vector:
    """Convert one of the ``pieces`` of some values to a column of Cypher's values."""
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
