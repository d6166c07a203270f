"""Converts Arrow arrays to graph values, for imports and query parameters.

Lists, maps and structs are converted recursively. ``array_cells`` avoids Python objects where it
can, and returns a typed column instead (``typed_cells.py``, ``text_cells.py``).

Temporal arrays are read as the integers that Arrow stores, because Python's own types would lose
their nanoseconds.
"""

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import cache, partial
from itertools import accumulate, islice, pairwise
from typing import Any

from rayft.frames.extras import arrow
from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import NANOS, TypedCells, arrow_vector
from rayft.graph.cypher.functions.temporal_parse import parse_zone
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.from_python import time_span
from rayft.graph.values.temporal.values import (
    UNIX_EPOCH_ORDINAL,
    date_time_of_instant,
    time_of_ticks,
)
from rayft.graph.values.temporal.wide_dates import date_of_ordinal

Counts = Iterable[int | None]

_TEXTS = ("string", "large_string")


def array_cells(array: Any) -> Sequence[Any]:
    """Like ``array_values``, but return ``TypedCells`` where the array's type allows it."""
    if arrow.types.is_dictionary(array.type) and str(array.type.value_type) in _TEXTS:
        array = array.cast(arrow.large_string())
    if str(array.type) in _TEXTS:
        array = array.cast(arrow.large_string())
        array.validate(full=True)
        return TextCells(array if isinstance(array, arrow.Array) else array.combine_chunks())
    vector = arrow_vector(array)
    return array_values(array) if vector is None else TypedCells(vector)


def array_values(array: Any, leaf_values: Callable[[Any], list[Any]] | None = None) -> list[Any]:
    """Convert an Arrow array or chunked array to a list of values, with ``None`` for null.

    ``leaf_values``, if given, converts the leaf arrays (those that are not lists, maps or structs),
    and is called for them in order. Raises ``GraphError`` or ``ValueError`` for an unsupported time
    zone or year.
    """
    values = partial(array_values, leaf_values=leaf_values)
    if isinstance(array, arrow.ChunkedArray):
        return [value for chunk in array.chunks for value in values(chunk)]
    types = arrow.types
    kind = array.type
    if types.is_dictionary(kind):
        return values(array.dictionary.take(array.indices))
    if types.is_map(kind):
        # A map array is a flat array of entries, and the offsets at which each map begins.
        bounds = array.offsets.to_pylist() if len(array) else [0]
        keys, items = map(values, array.values[bounds[0] : bounds[-1]].flatten())
        entries = zip(keys, items, strict=True)
        maps = [dict(islice(entries, end - start)) for start, end in pairwise(bounds)]
        return [m if ok else None for m, ok in zip(maps, array.is_valid().to_pylist(), strict=True)]
    if types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind):
        members = values(array.flatten())
        lengths = array.value_lengths().to_pylist()
        pairs = zip(lengths, accumulate(length or 0 for length in lengths), strict=True)
        return [None if length is None else members[end - length : end] for length, end in pairs]
    if types.is_struct(kind):
        names = [field.name for field in kind]
        fields = [*map(values, array.flatten())]
        rows = zip(array.is_valid().to_pylist(), *fields, strict=True)
        return [dict(zip(names, row, strict=True)) if valid else None for valid, *row in rows]
    return leaf_values(array) if leaf_values else _leaf_values(array)


def _leaf_values(array: Any) -> list[Any]:
    types = arrow.types
    kind = array.type
    if types.is_float16(kind):
        return array_values(array.cast(arrow.float64()))
    if types.is_decimal(kind):
        return _convert_each(decimal_value, array.to_pylist())
    if types.is_temporal(kind):
        return _temporal_values(array)
    is_number = types.is_integer(kind) or types.is_floating(kind)
    return list(array.to_numpy().tolist() if is_number and not array.null_count else array.tolist())


def _temporal_values(array: Any) -> list[Any]:
    types = arrow.types
    kind = array.type
    if types.is_interval(kind):
        return _convert_each(
            lambda one: driver.Duration(
                months=one.months, days=one.days, nanoseconds=one.nanoseconds
            ),
            array.to_pylist(),
        )
    if types.is_date(kind):
        days = array.cast(arrow.date32(), safe=False).view(arrow.int32()).to_pylist()
        return _convert_each(lambda day: date_of_ordinal(UNIX_EPOCH_ORDINAL + day), days)
    counts = array.view(arrow.int32() if kind.bit_width == 32 else arrow.int64()).to_pylist()
    if types.is_timestamp(kind):
        return moments(counts, kind.unit, kind.tz or "")
    if types.is_duration(kind):
        return durations(counts, kind.unit)
    return _of_nanos(partial(time_of_ticks, zone=None), counts, kind.unit)


def moments(counts: Counts, unit: str, zone: str) -> list[Any]:
    """Convert counts of ``unit`` since 1970 to datetimes, which are local without a ``zone``."""
    parsed_zone = parse_zone("Z" if zone == "UTC" else zone) if zone else None
    return _of_nanos(partial(date_time_of_instant, zone=parsed_zone), counts, unit)


def durations(counts: Counts, unit: str) -> list[Any]:
    """Convert counts of ``unit`` to durations."""
    return _of_nanos(time_span, counts, unit)


def decimal_value(number: Decimal) -> int | float | Decimal:
    """Convert a decimal to an int if it has no decimal places, and otherwise to a float.

    Databases export their integers as such decimals. A decimal that a float would round is returned
    unchanged: it is refused later, unless the user has chosen a type for it.
    """
    if number.as_tuple().exponent == 0:
        return int(number)
    rounded = float(number)
    readings = Decimal(repr(rounded)), Decimal.from_float(rounded)
    return rounded if not number.is_finite() or number in readings else number


def _of_nanos(convert: Callable[[int], Any], counts: Counts, unit: str) -> list[Any]:
    """Scale counts of ``unit`` to nanoseconds, and pass each to ``convert``."""
    factor = NANOS[unit]
    return _convert_each(lambda count: convert(count * factor), counts)


def _convert_each(convert: Callable[[Any], Any], values: Iterable[Any]) -> list[Any]:
    convert = cache(convert)  # columns repeat their values
    return [None if value is None else convert(value) for value in values]
