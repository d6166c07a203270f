"""A column of equally long lists of floats, such as embeddings, as one matrix.

Imports and write sets carry this form, so that no number becomes a Python object on its way into
the store. Whoever reads ``data`` gets ordinary lists.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from rayft.graph.limits import LIST_LENGTH_MAX, WRITE_SET_BYTES_MAX
from rayft.graph.values.nested.base import NESTED_ROWS_MIN, NestedVector, present_in
from rayft.graph.values.nested.list_tables import ObjectLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import BoolArray, ObjectArray, Vector

# The list lengths that may be stored as a matrix. The store keeps shorter lists as Python lists.
MATRIX_WIDTHS: Final = range(8, LIST_LENGTH_MAX + 1)


class FloatLists(NestedVector):
    """Lists of floats. ``matrix`` has a float32 or float64 row for each non-null list."""

    __slots__ = ("matrix",)

    def __init__(self, matrix: npt.NDArray[Any], present: BoolArray | None = None) -> None:
        assert matrix.shape[1] in MATRIX_WIDTHS, "write sets do not validate these lists again"
        super().__init__(None if present is None or present.all() else present)
        self.matrix = matrix

    @property
    def vector_count(self) -> int:
        return 1

    @property
    def width(self) -> int:
        return int(self.matrix.shape[1])

    def __len__(self) -> int:
        return len(self.matrix if self.present is None else self.present)

    def as_float32(self) -> npt.NDArray[np.float32] | None:
        """Return the matrix as float32, or None if the conversion would be lossy."""
        with np.errstate(over="ignore", invalid="ignore"):
            narrow = self.matrix.astype(np.float32, copy=False)
            return narrow if narrow is self.matrix or (narrow == self.matrix).all() else None

    def _made(self) -> ObjectArray:
        # Row by row, so that other threads can run meanwhile.
        return np.fromiter([row.tolist() for row in self.matrix], object, len(self.matrix))

    def take(self, rows: Any) -> FloatLists:
        if self.present is None:
            return FloatLists(self.matrix[_as_slice(rows)])
        present = self.present[rows]
        return FloatLists(self.matrix[self.present.cumsum()[rows][present] - 1], present)

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [one for one in vectors if isinstance(one, FloatLists) and one.width == self.width]
        if len(alike) < len(vectors):
            return Vector._concat(self, vectors)
        return FloatLists(np.concatenate([one.matrix for one in alike]), present_in(alike))


def _as_slice(rows: Any) -> Any:
    """Turn consecutive row numbers into a slice, which selects them without a copy."""
    are_numbers = isinstance(rows, np.ndarray) and rows.dtype.kind == "i" and len(rows) > 1
    if are_numbers and rows[0] >= 0 and (np.diff(rows) == 1).all():
        return slice(rows[0], rows[-1] + 1)
    return rows


def float_lists(values: Sequence[Any]) -> FloatLists | None:
    """Convert equally long lists of floats, and nulls, to a matrix; None for any other values.

    Rows that share one list give None, too, since a matrix would multiply their memory.
    """
    first = next((value for value in values if value is not None), None)
    if type(first) is not list or len(first) not in MATRIX_WIDTHS:
        return None
    lists = [value for value in values if value is not None]
    if len(set(map(id, lists))) < len(lists):
        return None
    pack = Struct(f"{len(first)}d").pack
    data = bytearray()
    for value in lists:
        if type(value) is not list or len(value) != len(first) or set(map(type, value)) != {float}:
            return None
        data += pack(*value)
    present = np.array([value is not None for value in values])
    return FloatLists(np.frombuffer(data).reshape(len(lists), -1), present)


def packed_lists(vector: Vector) -> FloatLists | None:
    """Like ``float_lists``, for a column whose lists are still the store's ``array`` objects."""
    if isinstance(vector, FloatLists):
        return vector
    if type(vector) is not ListVector or not isinstance(vector.table, ObjectLists):
        return None
    present = ~vector.null_mask()
    numbers = vector.numbers[present]
    if len(numbers) < NESTED_ROWS_MIN or len(distinct_codes(numbers)[0]) < len(numbers):
        return None
    if int(vector.sizes.max()) not in MATRIX_WIDTHS or vector.sizes.sum() > WRITE_SET_BYTES_MAX:
        return None
    matrix = vector.table.matrix(numbers)
    return None if matrix is None else FloatLists(matrix, present)
