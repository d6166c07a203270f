"""Results as Apache Arrow tables.

Columns that came as columns (``bolt/columns.py``) are used as they are. Other values are looked at
first, to find the type that holds all of them, nested ones included:

    null                     whatever the rest of its column is
    Boolean, Integer, Float  bool, int64, double; Integers beside Floats become double
    String, UUID             string
    ByteArray                binary
    Date                     date32
    LocalDateTime, DateTime  timestamp[us], timestamp[us, tz=UTC]
    LocalTime, Time          time64[us], string: Arrow has no time with an offset
    Duration                 struct<months, days, seconds, nanoseconds>
    Point                    struct<srid, x, y, z>
    List, VECTOR             list
    Map                      struct with all keys that occur
    Node                     struct<id, element_id, labels, properties>
    Relationship             struct<id, element_id, type, start, end, properties>
    Path                     struct<nodes, relationships>

Digits of a time beyond the microsecond are cut off, as in Python's own types. Values that have no
type in common become strings: text as it is, and others as JSON.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import reduce
from itertools import accumulate, chain
from typing import Any

from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time

from rayft.actors.client.extras import needed
from rayft.bolt.columns import ColumnKind, WireColumn
from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship

__all__ = ["ArrowColumns"]

pa: Any = needed("pyarrow")

Values = Sequence[Any]

_TEXT, _WHOLE, _REAL = pa.string(), pa.int64(), pa.float64()
_EPOCH_DAY = 719_163
_SCALARS: dict[type, Any] = {
    bool: pa.bool_(),
    int: _WHOLE,
    float: _REAL,
    str: _TEXT,
    UUID: _TEXT,
    bytes: pa.binary(),
    Date: pa.date32(),
}
# In the order of ``COORDINATE_TYPES``.
_NUMBERS = (pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.float32(), pa.float64())
_FIELDS: dict[type, dict[str, Callable[[Any], Any]]] = {
    Duration: {
        "months": lambda value: value.months,
        "days": lambda value: value.days,
        "seconds": lambda value: value.seconds,
        "nanoseconds": lambda value: value.nanoseconds,
    },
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
        "id": lambda value: value.id,
        "element_id": lambda value: value.element_id,
        "type": lambda value: value.type,
        "start": lambda value: value.start,
        "end": lambda value: value.end,
        "properties": lambda value: value.properties,
    },
    Path: {
        "nodes": lambda value: list(value.nodes),
        "relationships": lambda value: list(value.relationships),
    },
}
_ALWAYS = {"z": _REAL, "labels": pa.list_(_TEXT)}  # whatever is in them


class ArrowColumns:
    """Gathers the columns of a result, piece by piece."""

    def __init__(self, names: Sequence[str]) -> None:
        self._names = names
        # Of each column: arrays, and lists of values whose type is not settled yet.
        self._pieces: list[list[Any]] = [[] for _ in names]
        self._types = [pa.null() for _ in names]  # so far
        self.rows = 0

    def add_rows(self, rows: Sequence[Values]) -> None:
        """Rows as lists of values."""
        self.rows += len(rows)
        for pieces, values in zip(self._pieces, zip(*rows, strict=True), strict=False):
            pieces.append(list(values))

    def add_columns(self, count: int, columns: Sequence[WireColumn]) -> None:
        """The same rows of all columns, as they came."""
        self.rows += count
        for pieces, column in zip(self._pieces, columns, strict=True):
            pieces.append(_from_wire(column))

    def take_table(self) -> Any:
        """What was added since the last table, as a ``pyarrow.Table``."""
        columns = [_column(*both) for both in zip(self._pieces, self._types, strict=True)]
        self._types = [column.type for column in columns]
        self._pieces = [[] for _ in self._names]
        self.rows = 0
        return pa.Table.from_arrays(columns, names=list(self._names))


def _from_wire(column: WireColumn) -> Any:
    """An array over the buffers that came, or the list of values."""
    if column.kind is ColumnKind.VALUES:
        return column.values()
    buffers = [None if part is None else pa.py_buffer(part) for part in column.parts]
    valid = None if column.valid is None else pa.py_buffer(column.valid)
    if column.kind is ColumnKind.FLOATS:
        size = len(column.parts[1]) // 8
        numbers = pa.Array.from_buffers(_REAL, size, [None, buffers[1]])
        kind = pa.list_(_REAL)
        return pa.Array.from_buffers(kind, column.count, [valid, buffers[0]], children=[numbers])
    return pa.Array.from_buffers(_WIRE_TYPES[column.kind], column.count, [valid, *buffers])


_WIRE_TYPES = {
    ColumnKind.BOOLEAN: pa.bool_(),
    ColumnKind.INTEGER: _WHOLE,
    ColumnKind.FLOAT: _REAL,
    ColumnKind.STRING: _TEXT,
    ColumnKind.DATE: pa.date32(),
}


def _column(pieces: Sequence[Any], before: Any) -> Any:
    """One column, with a type that holds all of its pieces, and those ``before``."""
    loose = [piece for piece in pieces if isinstance(piece, list)]
    kinds = [piece.type for piece in pieces if not isinstance(piece, list)]
    common = reduce(_joined, kinds, _type_of(list(chain.from_iterable(loose))))
    common = _joined(before, common)
    return pa.chunked_array([_fitted(piece, common) for piece in pieces], type=common)


def _fitted(piece: Any, kind: Any) -> Any:
    if isinstance(piece, list):
        return _array(piece, kind)
    if piece.type == kind:
        return piece
    if pa.types.is_floating(kind):
        return piece.cast(kind, safe=False)
    return _array(piece.to_pylist(), kind)


# --- types -------------------------------------------------------------------------------------


def _type_of(values: Values) -> Any:
    """The type that holds all these values."""
    kinds = dict.fromkeys(map(type, values))
    kinds.pop(type(None), None)
    if len(kinds) == 1:
        return _type_of_kind(next(iter(kinds)), values)
    found = (_type_of_kind(k, [v for v in values if type(v) is k]) for k in kinds)
    return reduce(_joined, found, pa.null())


def _type_of_kind(kind: type, values: Values) -> Any:
    """The same, of values of one Python type and nulls."""
    if kind in _SCALARS:
        return _SCALARS[kind]
    there = [value for value in values if value is not None]
    if kind is DateTime:
        zones = [pa.timestamp("us", None if v.tzinfo is None else "UTC") for v in there]
        return reduce(_joined, dict.fromkeys(zones))
    if kind is Time:
        return _TEXT if any(value.tzinfo is not None for value in there) else pa.time64("us")
    if kind is NumberVector:
        return reduce(_joined, (pa.list_(_NUMBERS[k]) for k in {v.kind for v in there}))
    if issubclass(kind, (list, tuple)) and _fields_of(kind) is None:
        return pa.list_(_type_of(list(chain.from_iterable(there))))
    if kind is dict:
        names = dict.fromkeys(chain.from_iterable(there))
        # Parquet has no empty struct.
        return _struct({n: _type_of([v.get(n) for v in there]) for n in names}) or pa.null()
    fields = _fields_of(kind)
    if fields is None:
        return _TEXT
    return _struct(
        {name: _ALWAYS.get(name) or _type_of([*map(get, there)]) for name, get in fields.items()}
    )


def _struct(types: Mapping[str, Any]) -> Any:
    return pa.struct(list(types.items())) if types else None


def _fields_of(kind: type) -> Mapping[str, Callable[[Any], Any]] | None:
    return _FIELDS[Point] if issubclass(kind, Point) else _FIELDS.get(kind)


def _joined(one: Any, other: Any) -> Any:
    """The type that holds what two types hold."""
    if one == other or pa.types.is_null(other):
        return one
    if pa.types.is_null(one):
        return other
    if _is_number(one) and _is_number(other):
        return _WHOLE if pa.types.is_integer(one) and pa.types.is_integer(other) else _REAL
    if pa.types.is_list(one) and pa.types.is_list(other):
        return pa.list_(_joined(one.value_type, other.value_type))
    if pa.types.is_struct(one) and pa.types.is_struct(other):
        types = {field.name: field.type for field in one}
        for field in other:
            types[field.name] = _joined(types.get(field.name, pa.null()), field.type)
        return _struct(types)
    return _TEXT


def _is_number(kind: Any) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind))


# --- arrays ------------------------------------------------------------------------------------


def _array(values: Values, kind: Any) -> Any:
    """Values as an array of a type that holds them."""
    if pa.types.is_list(kind):
        return _lists(values, kind)
    if pa.types.is_struct(kind):
        return _structs(values, kind)
    if pa.types.is_null(kind):
        return pa.nulls(len(values))
    if pa.types.is_string(kind):
        values = [value if value is None else _text(value) for value in values]
    elif pa.types.is_date(kind):
        values = [v.to_ordinal() - _EPOCH_DAY if type(v) is Date else v for v in values]
    elif pa.types.is_timestamp(kind):
        values = [None if value is None else _microseconds(value) for value in values]
    elif pa.types.is_time(kind):
        values = [None if value is None else value.ticks // 1_000 for value in values]
    elif pa.types.is_floating(kind):
        values = [value if value is None else float(value) for value in values]
    return pa.array(values, kind)


def _lists(values: Values, kind: Any) -> Any:
    lists = [_members(value) for value in values]
    ends = accumulate((len(one) for one in lists), initial=0)
    # A null in the place of an offset makes that list null.
    offsets = [end if one is not None else None for end, one in zip(ends, values, strict=False)]
    offsets.append(sum(map(len, lists)))
    members = _array(list(chain.from_iterable(lists)), kind.value_type)
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), members, type=kind)


def _members(value: Any) -> Values:
    if value is None:
        return ()
    found: Values = value.to_native() if type(value) is NumberVector else value
    return found


def _structs(values: Values, kind: Any) -> Any:
    children = []
    for field in kind:
        cells = [None if v is None else _cell(v, field.name) for v in values]
        children.append(_array(cells, field.type))
    missing = pa.array([value is None for value in values], pa.bool_())
    return pa.StructArray.from_arrays(children, fields=list(kind), mask=missing)


def _cell(value: Any, name: str) -> Any:
    if type(value) is dict:
        return value.get(name)
    fields = _fields_of(type(value)) or {}
    return fields[name](value) if name in fields else None


def _microseconds(value: DateTime) -> int:
    """Since 1970; of the local clock if it has no zone."""
    days = value.to_ordinal() - _EPOCH_DAY
    seconds = days * 86_400 + value.hour * 3_600 + value.minute * 60 + value.second
    offset = value.utcoffset()
    if offset is not None:
        seconds -= offset.days * 86_400 + offset.seconds
    return seconds * 1_000_000 + value.nanosecond // 1_000


def _text(value: Any) -> str:
    """Text as it is, values that have a usual form in it, and others as JSON."""
    if isinstance(value, str):
        return value
    plain = _plain(value)
    return plain if isinstance(plain, str) else json.dumps(plain, ensure_ascii=False)


def _plain(value: Any) -> Any:
    """In terms of JSON."""
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, dict):
        return {key: _plain(member) for key, member in value.items()}
    fields = None if isinstance(value, Duration) else _fields_of(type(value))
    if fields is not None:
        return {name: _plain(get(value)) for name, get in fields.items()}
    if isinstance(value, NumberVector) or (
        isinstance(value, Iterable) and not isinstance(value, Duration)
    ):
        return [_plain(member) for member in _members(value)]
    return value.iso_format() if hasattr(value, "iso_format") else str(value)
