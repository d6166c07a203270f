"""Converts the Parquet types that Arrow does not fully decode, including nested occurrences.

A Parquet schema has one entry per *leaf*: a primitive field, which may be inside lists, maps and
structs. Arrow returns intervals as raw bytes, and older versions do the same for UUIDs.

An INT96 timestamp, as Spark and Hive write it, has a day and nanoseconds. Arrow's 64-bit timestamps
have either the full range of years or nanosecond precision, so such a file is read twice: in
microseconds and in nanoseconds.

``arrow_tables.py`` calls ``leaf_types`` once for a file, and ``column_cells`` for each column of
each block. Most columns have no such type, and are converted by ``array_cells`` alone.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final
from uuid import UUID

from rayft.frames.arrow_values import array_cells, array_values, moments
from rayft.graph.values.lazy_driver import driver

INT96: Final = "INT96"


def _interval(cell: bytes) -> driver.Duration:
    months, days, milliseconds = struct.unpack("<3I", cell)
    return driver.Duration(months=months, days=days, milliseconds=milliseconds)


_FROM_BYTES: Final = {"UUID": lambda cell: UUID(bytes=cell), "Interval": _interval}


def leaf_types(file: Any) -> list[str]:
    """The type of each leaf of a Parquet file, in the order of its columns and their fields."""
    return [INT96 if one.physical_type == INT96 else str(one.logical_type) for one in file.schema]


def is_of_ray(kind: Any) -> bool:
    """Whether a type is an extension of Ray Data, such as a tensor.

    Arrow knows these only after ``import ray.data``. A file must give the same values before and
    after that, so they are read as they are stored.
    """
    return str(getattr(kind, "extension_name", "")).startswith("ray.data.")


def column_cells(array: Any, in_nanos: Any, types: Iterator[str]) -> Sequence[Any]:
    """Convert a Parquet column to cells, consuming one item of ``types`` for each of its leaves.

    INT96 was read as microseconds for ``array``, and as nanoseconds for ``in_nanos``.
    """
    column_leaf_types = [next(types) for _ in range(_leaf_count(array.type))]
    if {INT96, *_FROM_BYTES}.isdisjoint(column_leaf_types) and not has_type(array.type, is_of_ray):
        return array_cells(array)
    # Timestamps without a part below a microsecond need no second reading.
    if (
        column_leaf_types == [INT96]
        and _is_timestamp(array)
        and not _further_nanos(array, in_nanos).any()
    ):
        return array_cells(array)
    remaining_types = iter(column_leaf_types)
    leaves_in_nanos = iter(_leaves(in_nanos))

    def values(leaf: Any) -> list[Any]:
        """Convert the next leaf. An extension type may cover several leaves of the schema."""
        kind, *_ = [next(remaining_types) for _ in range(_leaf_count(leaf.type))]
        return _leaf_values(leaf, next(leaves_in_nanos), kind)

    return array_values(array, values)


def has_type(kind: Any, test: Callable[[Any], bool]) -> bool:
    """Whether an Arrow type, or one of its members at any depth, passes a test."""
    return test(kind) or any(has_type(kind.field(n).type, test) for n in range(kind.num_fields))


def _leaf_count(kind: Any) -> int:
    kind = getattr(kind, "storage_type", kind)
    return sum(_leaf_count(kind.field(n).type) for n in range(kind.num_fields)) or 1


def _leaves(array: Any) -> list[Any]:
    """Return the primitive arrays within an array, in the order of their conversion."""
    found = []

    def collect(leaf: Any) -> list[None]:
        found.append(leaf)
        return [None] * len(leaf)

    array_values(array, collect)
    return found


def _leaf_values(leaf: Any, in_nanos: Any, kind: str) -> list[Any]:
    """Convert one primitive array, whose Parquet type is ``kind``, to Python values."""
    if kind == INT96 and _is_timestamp(leaf):
        micros = leaf.view("int64").to_pylist()
        nanos = _further_nanos(leaf, in_nanos).tolist()
        counts = [m if m is None else 1000 * m + n for m, n in zip(micros, nanos, strict=True)]
        return moments(counts, "ns", leaf.type.tz or "")
    values = array_values(leaf.storage if is_of_ray(leaf.type) else leaf)
    if convert := _FROM_BYTES.get(kind):
        return [convert(one) if type(one) is bytes else one for one in values]
    return values


def _is_timestamp(array: Any) -> bool:
    return str(array.type).startswith("timestamp")


def _further_nanos(in_micros: Any, in_nanos: Any) -> Any:
    """The sub-microsecond part of each timestamp, in nanoseconds.

    Both terms of the subtraction wrap around alike on overflow, so the result is exact.
    """
    micros, nanos = (one.view("int64").fill_null(0).to_numpy() for one in (in_micros, in_nanos))
    return nanos - 1000 * micros
