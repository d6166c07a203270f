"""Converts the columns of a result to NumPy arrays, or to tensors for Ray Data.

A column is a matrix if its values are lists of numbers of one length. Bolt sends every float of a
list with 64 bits, so the stored precision is inferred by the store's own rule: float32 if that
holds all numbers exactly. A VECTOR has its own type.

``numpy_columns`` implements ``Result.to_numpy``. A column of embeddings such as ``[[0.5, 1.0],
[2.0, 0.25]]`` becomes a 2 x 2 array of float32.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pyarrow as pa
from pyarrow import compute

from rayft.frames.arrow_tables import ArrowColumns, needs_objects
from rayft.frames.arrow_types import has_large_integers
from rayft.graph.values.feature_arrays import Array, fits_float32


@dataclass
class ListSurvey:
    """Statistics about a list column, which decide whether and how it becomes a matrix.

    They cover all rows, so that all blocks get the same type.
    """

    lengths: set[int] = field(default_factory=set)  # each batch's minimum and maximum list length
    has_nulls: bool = False
    is_wide: bool = False  # whether the values need more than 32-bit floats

    def matrix(self, column: Any) -> Array | None:
        """Convert a batch of the column to a matrix, with NaN for null; None if not possible."""
        if not _has_number_lists(column) or len(self.lengths) != 1 or 0 in self.lengths:
            return None
        dtype = column.type.value_type.to_pandas_dtype()
        if dtype == np.float64 and not self.is_wide:
            dtype = np.float32
        if self.has_nulls and np.dtype(dtype).kind != "f":
            return None
        (length,) = self.lengths
        rows: Array = compute.list_flatten(column).to_numpy().astype(dtype).reshape(-1, length)
        if not column.null_count:
            return rows
        with_nulls = np.full((len(column), length), np.nan, dtype)
        with_nulls[column.is_valid().to_numpy()] = rows
        return with_nulls


def _has_number_lists(column: Any) -> bool:
    if not pa.types.is_list(column.type):
        return False
    member = column.type.value_type
    return bool(pa.types.is_floating(member) or pa.types.is_integer(member))


def survey_lists(columns: ArrowColumns, surveys: Sequence[ListSurvey]) -> None:
    """Update each column's ``ListSurvey`` with the rows currently in ``columns``."""
    for number, (survey, column) in enumerate(zip(surveys, columns.table().columns, strict=True)):
        survey.has_nulls |= column.null_count > 0
        if not pa.types.is_list(column.type) or column.null_count == len(column):
            continue
        survey.lengths.update(compute.min_max(compute.list_value_length(column)).as_py().values())
        members = compute.list_flatten(column)
        survey.has_nulls |= members.null_count > 0
        if _has_number_lists(column) and not survey.is_wide:
            survey.is_wide = number in columns.with_vectors or not fits_float32(members.to_numpy())


def numpy_columns(columns: ArrowColumns) -> dict[str, Array]:
    """Copy each column into a new NumPy array, without rounding any integer."""
    surveys = [ListSurvey() for _ in columns.types]
    survey_lists(columns, surveys)
    table = columns.table()
    arrays = {}
    for number, (survey, kind) in enumerate(zip(surveys, columns.types, strict=True)):
        name = table.column_names[number]
        column = table[name]
        if needs_objects(kind):
            arrays[name] = np.fromiter(columns.objects(number), object, len(column))
        elif (matrix := survey.matrix(column)) is not None:
            arrays[name] = matrix
        elif pa.types.is_nested(column.type) or (column.null_count and has_large_integers(kind)):
            arrays[name] = np.fromiter(column.to_pylist(), object, len(column))
        else:
            arrays[name] = column.to_numpy().copy()
    return arrays
