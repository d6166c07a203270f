"""Converts the values of a property to one NumPy array, with embeddings as the rows of a matrix."""

from array import array
from collections.abc import Sequence
from itertools import chain
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.number_vectors import NumberVector

Array = npt.NDArray[Any]


def fits_float32(numbers: Array) -> bool:
    """Whether all floats convert to float32 without loss, which is the store's rule, too."""
    with np.errstate(over="ignore"):
        return np.array_equal(numbers.astype(np.float32), numbers, equal_nan=True)


def feature_array(values: Sequence[Any]) -> Array:
    """Convert property values to an array with one row each: numeric if possible, else objects.

    Raises ``ValueError`` if lists of numbers differ in their lengths.
    """
    kinds = set(map(type, values))
    if kinds <= {int, float} or kinds == {bool}:
        return np.array(values)
    lists = [value for value in values if type(value) is list] if list in kinds else []
    members = set(map(type, chain.from_iterable(lists)))
    if not (kinds <= {list, array, NumberVector} and members <= {int, float, bool}):
        return np.fromiter(values, object, len(values))
    if len(lengths := set(map(len, values))) > 1:
        raise ValueError(f"has lists of {min(lengths)} and of {max(lengths)} numbers")
    if kinds == {array} and len({value.typecode for value in values}) == 1:
        return np.frombuffer(b"".join(values), values[0].typecode).reshape(len(values), -1)
    if NumberVector in kinds:
        return np.array([one.numbers() if type(one) is NumberVector else one for one in values])
    matrix = np.array(values)
    is_narrow = matrix.dtype.kind == "f" and fits_float32(matrix)
    return matrix.astype(np.float32) if is_narrow else matrix
