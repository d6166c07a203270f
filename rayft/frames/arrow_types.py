"""Infers the Arrow type for a column of graph values, including nested values.

    null                     whatever the rest of its column is
    Boolean, Integer, Float  bool, int64, double; Integers beside Floats become double
    String, UUID             string
    ByteArray                binary
    Date                     date32
    LocalDateTime, DateTime  timestamp[us], or [ns] if a value needs it; in the zone that all
                             values name, and else in UTC
    LocalTime, Time          time64[us] or [ns], string: Arrow has no time with an offset
    Duration                 struct<months, days, seconds, nanoseconds>
    Point                    struct<srid, x, y, z>
    List, VECTOR             list
    Map                      struct with all keys that occur
    Node                     struct<id, element_id, labels, properties>
    Relationship             struct<id, element_id, type, start, end, properties>
    Path                     struct<nodes, relationships>

Some values have no type in common, and are *mixed*: an Integer that a double would round and a
Float, or a date-time with nanoseconds and one beyond the years that nanoseconds can count. Their
storage type is a string, which only Ray Data gets (``arrow_tables.py``).

``infer_type`` and ``join_types`` work on *inferred* types, which keep more facts than the table
above: that integers are large, that values are mixed, that a map is empty, and that date-times are
distant or have zones of their own. So a column gets the same type however its rows are divided.
``storage_type`` gives the type of the array.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import reduce
from itertools import chain
from operator import attrgetter
from typing import Any

import pyarrow as pa

from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship
from rayft.graph.values.driver_types import Date, DateTime, Duration, Point, Time
from rayft.graph.values.temporal.values import (
    epoch_nanos,
    installed_zone,
    offset_seconds,
    zone_name,
)

# A double holds every integer up to this size.
EXACT_INTEGER_MAX = 2**53

# Arrow types that no real column has serve as markers in inferred types. These two mark integers
# that a double would round, and mixed values.
_LARGE_INTEGER = pa.decimal128(19, 0)
_MIXED = pa.large_string()
# Date-times that are mixed only because no unit has both their years and their digits.
_WIDE_TIMES = pa.large_binary()
_STORED_AS = {_LARGE_INTEGER: pa.int64(), _MIXED: pa.string(), _WIDE_TIMES: pa.string()}
# The unit that marks date-times beyond the range of nanoseconds. They are stored as microseconds.
_DISTANT = "ms"
_NEAR_MICROSECONDS_MAX = 2**63 // 1_000 - 10**11  # a day less, for the offset of any zone
# The zone that marks date-times whose zones the column cannot name. They are stored in UTC.
_OWN_ZONES = "*"

_SCALARS: dict[type, Any] = {
    bool: pa.bool_(),
    float: pa.float64(),
    str: pa.string(),
    UUID: pa.string(),
    bytes: pa.binary(),
    Date: pa.date32(),
}
# The Arrow types of a VECTOR's coordinates, in the order of ``COORDINATE_TYPES``.
_COORDINATES = (pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.float32(), pa.float64())
_FIELDS: dict[type, dict[str, Callable[[Any], Any]]] = {
    Duration: {name: attrgetter(name) for name in ("months", "days", "seconds", "nanoseconds")},
    Point: {
        "srid": lambda value: value.srid,
        "x": lambda value: float(value[0]),
        "y": lambda value: float(value[1]),
        "z": lambda value: float(value[2]) if len(value) > 2 else None,
    },
    Node: {
        "id": lambda value: value.id,
        "element_id": lambda value: value.element_id,
        "labels": lambda value: list(value.labels),
        "properties": lambda value: value.properties,
    },
    Relationship: {
        name: attrgetter(name)
        for name in ("id", "element_id", "type", "start", "end", "properties")
    },
    Path: {
        "nodes": lambda value: list(value.nodes),
        "relationships": lambda value: list(value.relationships),
    },
}
# These fields have one type even if they are null or empty in all rows.
FIXED_TYPES = {"z": pa.float64(), "labels": pa.list_(pa.string())}


def fields_of(kind: type) -> Mapping[str, Callable[[Any], Any]] | None:
    """For a type that becomes an Arrow struct, map each field name to its getter; else None."""
    return _FIELDS[Point] if issubclass(kind, Point) else _FIELDS.get(kind)


def infer_type(values: Sequence[Any]) -> Any:
    """Infer the type that can hold all the values of a column."""
    classes = dict.fromkeys(map(type, values))
    classes.pop(type(None), None)
    types = (_infer_of_kind(kind, [v for v in values if type(v) is kind]) for kind in classes)
    return reduce(join_types, types, pa.null())


def integer_type(least: int, greatest: int) -> Any:
    """Return the inferred type of integers within these bounds."""
    return pa.int64() if max(-least, greatest) <= EXACT_INTEGER_MAX else _LARGE_INTEGER


def _infer_of_kind(kind: type, values: Sequence[Any]) -> Any:
    """Return the inferred type of values that all have the Python type ``kind``."""
    if kind in _SCALARS:
        return _SCALARS[kind]
    if kind is int:
        return integer_type(min(values), max(values))
    if kind is DateTime:
        return reduce(join_types, set(map(_type_of_date_time, values)))
    if kind is Time:
        return reduce(join_types, set(map(_type_of_time, values)))
    if kind is NumberVector:
        return pa.list_(reduce(join_types, map(_coordinate_type, values)))
    if kind is dict:
        names = dict.fromkeys(chain.from_iterable(values))
        return pa.struct([(name, infer_type([v.get(name) for v in values])) for name in names])
    fields = fields_of(kind)
    if fields is not None:
        return pa.struct(
            (name, FIXED_TYPES.get(name) or infer_type([*map(get, values)]))
            for name, get in fields.items()
        )
    if issubclass(kind, (list, tuple)):
        return pa.list_(infer_type(list(chain.from_iterable(values))))
    return pa.string()


def timestamp_type(sample: DateTime, distance: int, has_nanoseconds: bool) -> Any:
    """Return the inferred type of date-times in the zone of ``sample``.

    ``distance`` is the most microseconds between one of them and 1970.
    """
    is_distant = distance > _NEAR_MICROSECONDS_MAX
    if is_distant and has_nanoseconds:
        return _WIDE_TIMES
    unit = "ns" if has_nanoseconds else _DISTANT if is_distant else "us"
    if sample.tzinfo is None:
        return pa.timestamp(unit)
    name = zone_name(sample.tzinfo)
    if name is None:
        return pa.timestamp(unit, _OWN_ZONES if offset_seconds(sample) else "UTC")
    # For Arrow, "UTC" is the offset zero. Cypher tells that from the zone of this name.
    return pa.timestamp(unit, name if name != "UTC" and installed_zone(name) else _OWN_ZONES)


def _type_of_date_time(value: DateTime) -> Any:
    microseconds, rest = divmod(epoch_nanos(value), 1_000)
    return timestamp_type(value, abs(microseconds), bool(rest))


def _type_of_time(value: Time) -> Any:
    if value.tzinfo is not None:
        return pa.string()
    return pa.time64("ns" if value.nanosecond % 1_000 else "us")


def _coordinate_type(vector: NumberVector) -> Any:
    kind = _COORDINATES[vector.kind]
    return infer_type(vector.to_native()) if kind == pa.int64() else kind


def join_types(one: Any, other: Any) -> Any:
    """Return the common inferred type that can hold the values of both arguments."""
    if one == other or pa.types.is_null(other):
        return one
    if pa.types.is_null(one):
        return other
    if _is_integer(one) and _is_integer(other):
        return _LARGE_INTEGER if _LARGE_INTEGER in (one, other) else pa.int64()
    if _fits_double(one) and _fits_double(other):
        return pa.float64()
    if pa.types.is_time(one) and pa.types.is_time(other):
        return pa.time64("ns")
    if pa.types.is_timestamp(one) and pa.types.is_timestamp(other):
        return _join_timestamps(one, other)
    if all(kind == _WIDE_TIMES or pa.types.is_timestamp(kind) for kind in (one, other)):
        return _WIDE_TIMES
    if pa.types.is_list(one) and pa.types.is_list(other):
        return pa.list_(join_types(one.value_type, other.value_type))
    if pa.types.is_struct(one) and pa.types.is_struct(other):
        types = {field.name: field.type for field in one}
        for field in other:
            types[field.name] = join_types(types.get(field.name, pa.null()), field.type)
        return pa.struct(types.items())
    return _MIXED


def _join_timestamps(one: Any, other: Any) -> Any:
    units = {one.unit, other.unit} - {"us"}
    if (one.tz is None) != (other.tz is None):
        return _MIXED
    if len(units) > 1:
        return _WIDE_TIMES
    return pa.timestamp(min(units, default="us"), one.tz if one.tz == other.tz else _OWN_ZONES)


def _is_integer(kind: Any) -> bool:
    return bool(pa.types.is_integer(kind) or kind == _LARGE_INTEGER)


def _fits_double(kind: Any) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind))


def storage_type(inferred: Any) -> Any:
    """Convert an inferred type to the Arrow type in which its values are stored."""
    if pa.types.is_list(inferred):
        return pa.list_(storage_type(inferred.value_type))
    if pa.types.is_struct(inferred):
        fields = [(field.name, storage_type(field.type)) for field in inferred]
        return pa.struct(fields) if fields else pa.null()  # Parquet has no empty struct
    if pa.types.is_timestamp(inferred):
        unit = "ns" if inferred.unit == "ns" else "us"
        return pa.timestamp(unit, "UTC" if inferred.tz == _OWN_ZONES else inferred.tz)
    return _STORED_AS.get(inferred, inferred)


def has_large_integers(inferred: Any) -> bool:
    """Whether converting the values to doubles could round an integer."""
    return any(kind == _LARGE_INTEGER for _, kind in _leaves(inferred, ""))


def has_nanoseconds(inferred: Any) -> bool:
    """Whether a time or date-time among the values has digits that Python's own types lack."""
    return any(getattr(kind, "unit", "") == "ns" for _, kind in _leaves(inferred, ""))


def has_own_zones(inferred: Any) -> bool:
    """Whether the storage type keeps only the instants of date-times, and not their zones."""
    return any(getattr(kind, "tz", "") == _OWN_ZONES for _, kind in _leaves(inferred, ""))


def mixed_paths(inferred: Any, name: str, *, with_times: bool = True) -> list[str]:
    """List the field paths, such as ``p.age``, in the column ``name`` that have mixed types.

    Without ``with_times``, a path that has only date-times is left out. Text holds those unchanged.
    """
    mixed = (_MIXED, _WIDE_TIMES) if with_times else (_MIXED,)
    return [path for path, kind in _leaves(inferred, name) if kind in mixed]


def _leaves(kind: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Yield the path and the type of each member that is neither a list nor a struct."""
    if pa.types.is_list(kind):
        yield from _leaves(kind.value_type, f"{path}[]")
    elif pa.types.is_struct(kind):
        for field in kind:
            yield from _leaves(field.type, f"{path}.{field.name}")
    else:
        yield path, kind
