"""Converts columns of Arrow and pandas to the engine's typed vectors, without Python objects.

This is the fast path of imports, for numbers, Booleans, text, dates and simple lists. The result is
wrapped in ``TypedCells``, so that other code can treat it as a sequence.

For a column of any other type, these functions return None. The caller then converts it cell by
cell (``arrow_values.py``).

A ``Vector`` is the engine's column of values: an array of one ``Kind``, and a mask ``valid`` (or
``present``) of the rows that are not null. ``arrow_vector`` and ``pandas_vector`` are the entry
points. A *moment* is a date or a date-time.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from rayft.frames.extras import arrow
from rayft.graph.limits import LIST_LENGTH_MAX
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, ArrowTexts, is_ascii
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS, FloatLists, float_lists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.temporal.from_python import is_plain_utc
from rayft.graph.values.temporal.values import NANOS_PER_DAY, UTC
from rayft.graph.values.temporal.vector import DAY, TICKS, TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# The nanoseconds in each unit of time.
NANOS = {"D": NANOS_PER_DAY, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_KINDS = {"b": Kind.BOOL, "i": Kind.INT, "u": Kind.INT, "f": Kind.FLOAT}
_ARROW_NUMBERS = {
    **{f"{sign}int{bits}": f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)},
    "float": "float32",
    "double": "float64",
}


class TypedCells(Sequence[Any]):
    """A vector as a sequence of cells. Columnar code reads ``vector`` directly."""

    __slots__ = ("vector",)

    def __init__(self, vector: Vector) -> None:
        self.vector = vector

    @staticmethod
    def joined(parts: Sequence[Any]) -> TypedCells:
        return TypedCells(Vector.concat([part.vector for part in parts]))

    def __len__(self) -> int:
        return len(self.vector)

    def __iter__(self) -> Iterator[Any]:
        return iter(self.vector.to_list())

    def __getitem__(self, rows: Any) -> Any:
        if isinstance(rows, slice):
            return TypedCells(self.vector.take(np.arange(*rows.indices(len(self)))))
        return self.vector.take(np.array([rows])).to_list()[0]

    def take(self, kept: Any) -> TypedCells:
        return TypedCells(self.vector.take(kept))

    def __contains__(self, cell: object) -> bool:
        return bool(self.vector.null_mask().any()) if cell is None else cell in iter(self)


def arrow_vector(array: Any) -> Vector | None:
    """Convert an Arrow array or chunked array to a typed vector, or return None if none fits."""
    name = str(array.type)
    if isinstance(array, arrow.ChunkedArray):
        parts = [arrow_vector(chunk) for chunk in array.chunks]
        vectors = [part for part in parts if part is not None]
        return Vector.concat(vectors) if vectors and len(vectors) == len(parts) else None
    if not len(array):
        return None
    if name in ("string", "large_string", "string_view"):
        return text_vector(array.cast(arrow.large_string()))
    if name.startswith(("timestamp", "date32")):
        return _arrow_moments(array)
    if name != "bool" and name not in _ARROW_NUMBERS:
        return _arrow_lists(array)
    # Read the buffers directly, because Arrow's own conversions to NumPy import pandas.
    validity, data = array.buffers()
    rows = slice(array.offset, array.offset + len(array))
    if name == "bool":
        values = _bits(data, rows)
    else:
        values = np.frombuffer(data, _ARROW_NUMBERS[name], rows.stop)[rows]
    return _of_numbers(values, _bits(validity, rows) if array.null_count else None)


def _arrow_lists(array: Any) -> Vector | None:
    """Convert lists, or 1-D tensors, that any database stores as they are; else return None.

    Float lists of equal length become a matrix.
    """
    if len(getattr(array.type, "shape", ())) == 1:  # Arrow's tensors, and those of Ray Data
        array = array.storage
    types = arrow.types
    kind = array.type
    is_list = types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind)
    if not is_list or (members := array.flatten()).null_count or not len(members):
        return None
    present = arrow_bits(array.is_valid())
    sizes = list_sizes(array)
    width = int(sizes.max())
    is_matrix = width in MATRIX_WIDTHS and len(members) == width * present.sum()
    if is_matrix and types.is_floating(kind.value_type):
        dtype = f"f{kind.value_type.bit_width // 8}"
        floats = np.frombuffer(members.buffers()[1], dtype, members.offset + len(members))
        return _of_matrix(floats[members.offset :].reshape(-1, width), present)
    return plain_lists(sizes, arrow_vector(members), present)


def list_sizes(array: Any) -> IntArray:
    """Return the length of each list in an array of lists, which is 0 for null."""
    lengths = array.value_lengths().cast(arrow.int64())
    sizes = np.frombuffer(lengths.buffers()[1], np.int64, len(array), 8 * lengths.offset)
    return sizes * arrow_bits(array.is_valid())


def plain_lists(sizes: IntArray, elements: Vector | None, present: BoolArray) -> Vector | None:
    """Divide elements without nulls into lists; None unless all are certainly storable."""
    if elements is None or not (elements.typed or type(elements) in (ArrowTexts, TemporalVector)):
        return None
    if sizes.max() > LIST_LENGTH_MAX:
        return None
    return ListVector.of_elements(sizes, elements, None if present.all() else present)


def _pandas_float_lists(series: Any) -> Vector | None:
    """Convert a Series of equal-length float lists or arrays to a matrix, or else return None."""
    present = series.notna().to_numpy(dtype=bool)
    cells = series.to_numpy()[present].tolist()
    if not cells or any(type(cell) is not np.ndarray for cell in cells):
        lists = float_lists(cells)
        return None if lists is None else FloatLists(lists.matrix, present)
    (shape, typecode), *others = {(cell.shape, cell.dtype.char) for cell in cells}
    # "e", "f" and "d" are NumPy's codes for floats of 16, 32 and 64 bits.
    if others or typecode not in "efd" or len(shape) != 1 or shape[0] not in MATRIX_WIDTHS:
        return None
    return _of_matrix(np.array(cells), present)


def _of_matrix(matrix: Any, present: BoolArray) -> Vector:
    dtype = np.float64 if matrix.itemsize == 8 else np.float32
    return FloatLists(matrix.astype(dtype, copy=False), present)


def _arrow_moments(array: Any) -> Vector | None:
    validity, data = array.buffers()
    rows = slice(array.offset, array.offset + len(array))
    counts = np.frombuffer(data, f"i{array.type.bit_width // 8}", rows.stop)[rows]
    unit = getattr(array.type, "unit", "D")
    zone = getattr(array.type, "tz", None)
    return _of_moments(counts, unit, zone, _bits(validity, rows) if array.null_count else None)


def python_moments(cells: Sequence[Any], unit: str) -> Vector | None:
    """Convert Python's dates ("D") or date-times ("us"); None if any has a time zone."""
    if any(getattr(cell, "tzinfo", None) for cell in cells):
        return None
    moments = np.array(cells, f"datetime64[{unit}]")
    missing = np.isnat(moments)
    return _of_moments(moments.view(np.int64), unit, None, ~missing if missing.any() else None)


def _of_moments(counts: Any, unit: str, zone: str | None, valid: BoolArray | None) -> Vector | None:
    """Convert counts of ``unit`` since 1970 to a vector of dates or date-times.

    Returns None for data that this fast path does not support, such as a zone other than UTC.
    """
    if zone not in (None, "UTC"):
        return None
    counts = counts if valid is None else counts * valid
    cells = np.zeros((len(counts), 4), dtype=np.int64)
    cells[:, DAY], rest = np.divmod(counts.astype(np.int64), NANOS_PER_DAY // NANOS[unit])
    cells[:, TICKS] = rest * NANOS[unit]
    kind = TemporalType.ZONED_DATETIME if zone else TemporalType.LOCAL_DATETIME
    kind = TemporalType.DATE if unit == "D" else kind
    vector = TemporalVector(kind, cells, valid, (UTC if zone else None,))
    return vector if is_ordinary(vector) else None


def text_vector(array: Any) -> Vector:
    """Convert an array of the type ``large_string``. Many short strings stay in its buffers."""
    texts: Vector | None = None
    if len(array) >= KERNEL_ROWS_MIN and len(present := array.drop_null()):
        with suppress(ValueError):
            present.validate(full=not is_ascii(present))
            texts = ArrowTexts.of_array(present)
    if texts is None:
        return Vector.objects(text_list(array), Kind.STRING)
    if not array.null_count:
        return texts
    valid = arrow_bits(array.is_valid())
    # Spread the texts over all rows. A null row takes a neighbour's text, and is then masked.
    return texts.take(valid.cumsum() - 1).with_nulls(valid)


def text_list(array: Any) -> list[Any]:
    """Convert an array of the type ``large_string`` to Python strings."""
    try:
        return list(array.to_pylist())
    except ValueError:  # JSON may have lone surrogates
        encoded = array.cast(arrow.large_binary()).to_pylist()
        return [None if one is None else one.decode("utf-8", "surrogatepass") for one in encoded]


def arrow_bits(array: Any) -> BoolArray:
    """Convert an array of Booleans. The value in the place of a null is unspecified."""
    return _bits(array.buffers()[1] or b"", slice(array.offset, array.offset + len(array)))


def _bits(buffer: Any, rows: slice) -> BoolArray:
    """Unpack the given rows of an Arrow bitmap into a Boolean array."""
    packed = np.frombuffer(buffer, np.uint8)[rows.start // 8 : -(-rows.stop // 8)]
    bits: BoolArray = np.unpackbits(packed, bitorder="little").view(np.bool_)
    return bits[rows.start % 8 :][: rows.stop - rows.start]


def pandas_vector(series: Any) -> Vector | None:
    """Convert a pandas Series to a typed vector, with null for NaN; None if no vector type fits."""
    dtype = series.dtype
    # NumPy's kinds: "O" is objects, "U" is text, and "M" is date-times.
    if getattr(dtype, "storage", "") == "pyarrow" and dtype.kind in "OUM":
        return arrow_vector(series.array.__arrow_array__())
    if dtype.name == "object":
        return _pandas_float_lists(series)
    if dtype.kind == "M" and hasattr(array := series.array, "asi8"):
        if array.tz is not None and not is_plain_utc(array.tz):
            return None
        return _of_moments(array.asi8, array.unit, array.tz and "UTC", ~array.isna())
    numbers = dtype if isinstance(dtype, np.dtype) else getattr(dtype, "numpy_dtype", None)
    if numbers is None or numbers.kind not in _KINDS or numbers.itemsize > 8 or not len(series):
        return None
    missing = series.isna().to_numpy(dtype=bool)
    if missing.all():
        return None
    if not missing.any():
        return _of_numbers(series.to_numpy(numbers), None)
    return _of_numbers(series.to_numpy(numbers, na_value=numbers.type(0)), ~missing)


def _of_numbers(values: Any, valid: BoolArray | None) -> Vector | None:
    """Build a vector of numbers or Booleans; None if an unsigned integer is too large."""
    if values.dtype == np.uint64 and values.max() >= np.uint64(2**63):
        return None
    if valid is not None:  # the bytes of null cells are garbage, and must not reach the log
        values = np.where(valid, values, values.dtype.type(0))
    return Vector.of(_KINDS[values.dtype.kind], values, valid)
