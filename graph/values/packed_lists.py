"""A vector whose lists of floats are still the arrays that the store keeps them in.

To make a Python list of an embedding takes ten times as long as to compare it with another. So the
lists are made only when somebody reads ``data``.
"""

from __future__ import annotations

from array import array
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import BoolArray, Kind, Vector

__all__ = ["PackedLists", "unpacked"]


class PackedLists(Vector):
    """An OBJECT vector. ``packed`` has its values, with arrays in the place of some lists."""

    __slots__ = ("_objects", "packed")

    def __init__(self, packed: npt.NDArray[Any]) -> None:
        self.kind, self.valid = Kind.OBJECT, None
        self.packed = packed
        self._objects: npt.NDArray[Any] | None = None

    @property
    def data(self) -> npt.NDArray[Any]:  # type: ignore[override]  # no vector is ever changed
        if self._objects is None:
            self._objects = unpacked(self.packed.copy())
        return self._objects

    def __len__(self) -> int:
        return len(self.packed)

    def null_mask(self) -> BoolArray:
        return np.array([value is None for value in self.packed.tolist()], dtype=np.bool_)

    def take(self, rows: Any) -> Vector:
        return PackedLists(self.packed[rows])

    def slice(self, start: int, stop: int) -> Vector:
        return PackedLists(self.packed[start:stop])


def unpacked(values: npt.NDArray[Any]) -> npt.NDArray[Any]:
    """Replace arrays by lists of floats, in place. Rows that share an array share its list."""
    lists: dict[int, list[float]] = {}
    for row, value in enumerate(values.tolist()):
        if type(value) is array:
            values[row] = lists.get(id(value)) or lists.setdefault(id(value), value.tolist())
    return values
