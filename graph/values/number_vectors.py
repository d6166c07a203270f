"""Cypher's VECTOR type: a fixed-length sequence of numbers of one type, such as an embedding.

Unlike a list, a vector is a single value, whose numbers cannot be read or changed one by one. Each
number is stored in one to eight little-endian bytes, not as a Python object. No number is NaN,
infinite or -0.0, so two vectors are equal exactly if their types and bytes are.

Source: Neo4j's Cypher manual, "Vectors" and "Vector functions".
"""

from array import array
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import numpy.typing as npt

# The coordinate types in sort order. Stored bytes identify a type by its index here.
COORDINATE_TYPES: Final = ("INTEGER8", "INTEGER16", "INTEGER32", "INTEGER", "FLOAT32", "FLOAT")
_DTYPES: Final = tuple(np.dtype(code) for code in ("<i1", "<i2", "<i4", "<i8", "<f4", "<f8"))
_DRIVER_TYPES: Final = ("i8", "i16", "i32", "i64", "f32", "f64")
DIMENSIONS_MAX: Final = 4_096

# The metrics that ``vector_distance`` and ``vector_norm`` support.
DISTANCES: Final = ("EUCLIDEAN", "EUCLIDEAN_SQUARED", "MANHATTAN", "COSINE", "DOT", "HAMMING")
NORMS: Final = ("EUCLIDEAN", "MANHATTAN")


class NumberVector:
    """A value of type VECTOR. Immutable."""

    # No __getitem__ and no __iter__: NumPy must take it for one value and not for a sequence.
    __slots__ = ("data", "kind")

    def __init__(self, kind: int, data: bytes) -> None:
        """Make a vector of type ``COORDINATE_TYPES[kind]`` from little-endian ``data``.

        Raises:
            ValueError: ``data`` is empty, too long or truncated, or has a non-finite number.
        """
        size, rest = divmod(len(data), _DTYPES[kind].itemsize)
        if rest or not 0 < size <= DIMENSIONS_MAX:
            raise ValueError(
                f"a vector must have 1 to {DIMENSIONS_MAX} numbers of type "
                f"{COORDINATE_TYPES[kind]}, which does not match its size of {len(data)} bytes"
            )
        if _DTYPES[kind].kind == "f":
            numbers = np.frombuffer(data, _DTYPES[kind])
            if not np.isfinite(numbers).all():
                raise ValueError("the numbers of a vector must be finite")
            data = (numbers + 0.0).astype(_DTYPES[kind]).tobytes()
        self.kind = kind
        self.data = data

    @staticmethod
    def of(numbers: Sequence[float], kind: int) -> NumberVector:
        """A vector of these numbers, rounded or cut to its type.

        Raises:
            ValueError: the length is not allowed, a number is not finite, or a number is beyond the
                range of the type.
        """
        dtype = _DTYPES[kind]
        if dtype.kind == "f":
            with np.errstate(over="ignore"):
                return NumberVector(kind, np.array(numbers, np.float64).astype(dtype).tobytes())
        bounds = np.iinfo(dtype)
        # Raises OverflowError or ValueError for a number that is not finite.
        whole = [int(number) for number in numbers]
        if any(not bounds.min <= number <= bounds.max for number in whole):
            raise ValueError(f"a number is beyond the range of {COORDINATE_TYPES[kind]}")
        return NumberVector(kind, np.array(whole, dtype).tobytes())

    @property
    def coordinate_type(self) -> str:
        return COORDINATE_TYPES[self.kind]

    def numbers(self) -> npt.NDArray[Any]:
        """The numbers as an array that cannot be written to."""
        return np.frombuffer(self.data, _DTYPES[self.kind])

    def to_native(self) -> list[Any]:
        """Return the vector's numbers as a list of Python's integers or floats."""
        found: list[Any] = self.numbers().tolist()
        return found

    def big_endian(self) -> bytes:
        """The vector's numbers as big-endian bytes, as Bolt sends them."""
        return self.numbers().astype(_DTYPES[self.kind].newbyteorder(">")).tobytes()

    @staticmethod
    def from_big_endian(kind: int, data: bytes) -> NumberVector:
        """Make a vector from big-endian bytes. Raises ``ValueError`` as the constructor does."""
        if len(data) % _DTYPES[kind].itemsize:
            return NumberVector(kind, data)  # the constructor raises the error
        swapped = np.frombuffer(data, _DTYPES[kind].newbyteorder(">")).astype(_DTYPES[kind])
        return NumberVector(kind, swapped.tobytes())

    def __len__(self) -> int:
        return len(self.data) // _DTYPES[self.kind].itemsize

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, NumberVector) and other.kind == self.kind and other.data == self.data
        )

    def __hash__(self) -> int:
        return hash((self.kind, self.data))

    def __repr__(self) -> str:
        return f"vector({self.to_native()}, {len(self)}, {self.coordinate_type})"


def numbers_of(value: Any) -> npt.NDArray[Any] | None:
    """Convert a vector or a list of finite numbers to a NumPy array; None if it is not valid."""
    if type(value) is array:
        packed = np.frombuffer(value, value.typecode)
        return packed if len(packed) <= DIMENSIONS_MAX and np.isfinite(packed).all() else None
    if type(value) is NumberVector:
        return value.numbers()
    if type(value) is not list and type(value) is not tuple:
        return None
    if not 0 < len(value) <= DIMENSIONS_MAX or isinstance(value[0], str):
        return None
    try:
        found = np.array(value)
    except ValueError, OverflowError:
        return None
    if found.ndim != 1 or found.dtype.kind not in "if" or not np.isfinite(found).all():
        return None
    return found


def is_driver_vector(value: Any) -> bool:
    """Whether a value is the driver's ``Vector``."""
    return type(value).__module__ == "neo4j.vector"


def vector_type(value: Any) -> str:
    """Return the Cypher coordinate type of a ``NumberVector`` or of a Neo4j driver's vector."""
    kind = value.kind if type(value) is NumberVector else _DRIVER_TYPES.index(value.dtype.value)
    return COORDINATE_TYPES[kind]
