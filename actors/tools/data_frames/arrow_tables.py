"""Results as Apache Arrow tables, and as data frames of pandas.

Data that arrived in columnar form (``bolt/columns.py``) is used as it is. Other values are
converted once a type that holds all of them is known (``arrow_types.py``).

Digits of a time beyond the microsecond are cut off, as in Python's own types. In a column of
strings, text stays as it is, and other values become JSON.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from itertools import accumulate, chain
from typing import Any

from neo4j.time import Date, DateTime, Duration

from rayft.actors.tools.data_frames.arrow_types import (
    fields_of,
    has_large_integers,
    infer_type,
    integer_type,
    join_types,
    storage_type,
)
from rayft.actors.tools.data_frames.extras import needed
from rayft.bolt.columns import ColumnKind, WireColumn
from rayft.bolt.date_time_lists import DateTimeList
from rayft.graph.values import NumberVector

__all__ = ["ArrowColumns"]

pa: Any = needed("pyarrow")

Values = Sequence[Any]

_TEXT, _WHOLE, _REAL = pa.string(), pa.int64(), pa.float64()
_EPOCH_DAY = 719_163


class ArrowColumns:
    """Accumulates the rows of a result as Arrow columns.

    ``types`` holds each column's inferred type, which is wide enough for all rows added so far,
    including dropped ones. Pass it in advance to give all tables the same schema.
    """

    def __init__(self, names: Sequence[str], types: Sequence[Any] = ()) -> None:
        self._names = names
        # The pieces of each column: Arrow arrays, and not yet converted lists of values or
        # date-time columns.
        self._pieces: list[list[Any]] = [[] for _ in names]
        self.types = list(types) or [pa.null() for _ in names]
        self.rows = 0
        self.with_vectors: set[int] = set()  # the columns in which a VECTOR was added

    def add_rows(self, rows: Sequence[Values]) -> None:
        """Add rows that are lists of values."""
        self._add(len(rows), map(list, zip(*rows, strict=True)))

    def add_columns(self, count: int, columns: Sequence[WireColumn]) -> None:
        """Add ``count`` rows that came as columns."""
        self._add(count, map(_from_wire, columns))

    def _add(self, count: int, pieces: Iterable[Any]) -> None:
        self.rows += count
        for number, piece in enumerate(pieces):
            self._pieces[number].append(piece)
            self.types[number] = join_types(self.types[number], _type_of_piece(piece))
            is_listed = isinstance(piece, list) and pa.types.is_list(self.types[number])
            if is_listed and NumberVector in map(type, piece):
                self.with_vectors.add(number)

    def drop_rows(self) -> None:
        """Forget the rows that were added, and keep their types."""
        self._pieces = [[] for _ in self._names]
        self.rows = 0

    def table(self) -> Any:
        """The rows that were added since ``drop_rows``, as a ``pyarrow.Table``."""
        columns = [
            pa.chunked_array([_fitted(piece, kind) for piece in pieces], type=kind)
            for pieces, kind in zip(self._pieces, map(storage_type, self.types), strict=True)
        ]
        self._pieces = [column.chunks for column in columns]  # arrays are smaller than lists
        return pa.Table.from_arrays(columns, names=list(self._names))

    def take_table(self) -> Any:
        """Return the added rows as an Arrow table, and drop them."""
        table = self.table()
        self.drop_rows()
        return table

    def frame(self) -> Any:
        """The added rows as a DataFrame of pandas, in which no integer is rounded.

        pandas converts an integer column that contains nulls to floats. Where that would round
        them, a column gets the type ``Int64`` instead, and lists and maps hold Python's own values.
        """
        pandas = needed("pandas")
        table = self.table()
        frame = table.to_pandas()
        for name, column, kind in zip(self._names, table.columns, self.types, strict=True):
            if not has_large_integers(kind):
                continue
            if column.type != _WHOLE:
                frame[name] = pandas.Series(column.to_pylist(), dtype=object)
            elif column.null_count:
                frame[name] = column.to_pandas(types_mapper={_WHOLE: pandas.Int64Dtype()}.get)
        return frame


def _from_wire(column: WireColumn) -> Any:
    """Wrap a received column's buffers in an Arrow array, or return its values as a list."""
    if column.kind is ColumnKind.VALUES:
        return column if isinstance(column.parts[0], DateTimeList) else column.values()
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


def _type_of_piece(piece: Any) -> Any:
    if isinstance(piece, list):
        return infer_type(piece)
    if isinstance(piece, WireColumn):
        return pa.timestamp("us", "UTC" if piece.parts[0].is_zoned else None)
    if piece.null_count == len(piece):
        return pa.null()
    if piece.type != _WHOLE:
        return piece.type
    bounds = needed("pyarrow.compute").min_max(piece)
    return integer_type(bounds["min"].as_py(), bounds["max"].as_py())


def _fitted(piece: Any, kind: Any) -> Any:
    if isinstance(piece, list):
        return _array(piece, kind)
    if isinstance(piece, WireColumn):
        if not pa.types.is_timestamp(kind):
            return _array(piece.values(), kind)
        buffers = [pa.py_buffer(piece.valid), pa.py_buffer(piece.parts[0].microseconds)]
        return pa.Array.from_buffers(kind, piece.count, buffers)
    if piece.type == kind:
        return piece
    if piece.type == _WHOLE and kind == _REAL:
        return piece.cast(kind)
    return _array(piece.to_pylist(), kind)


def _array(values: Values, kind: Any) -> Any:
    """Convert values to an Arrow array of the type ``kind``, which must be able to hold them."""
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
    fields = fields_of(type(value)) or {}
    return fields[name](value) if name in fields else None


def _microseconds(value: DateTime) -> int:
    """The microseconds from 1970 to a date-time; one without a zone counts as UTC."""
    days = value.to_ordinal() - _EPOCH_DAY
    seconds = days * 86_400 + value.hour * 3_600 + value.minute * 60 + value.second
    offset = value.utcoffset()
    if offset is not None:
        seconds -= offset.days * 86_400 + offset.seconds
    return seconds * 1_000_000 + value.nanosecond // 1_000


def _text(value: Any) -> str:
    """Convert a value for a column of strings: to its usual text form if it has one, else JSON."""
    if isinstance(value, str):
        return value
    plain = _plain(value)
    return plain if isinstance(plain, str) else json.dumps(plain, ensure_ascii=False)


def _plain(value: Any) -> Any:
    """Convert a value to the types that JSON has."""
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, dict):
        return {key: _plain(member) for key, member in value.items()}
    fields = None if isinstance(value, Duration) else fields_of(type(value))
    if fields is not None:
        return {name: _plain(get(value)) for name, get in fields.items()}
    if isinstance(value, NumberVector) or (
        isinstance(value, Iterable) and not isinstance(value, Duration)
    ):
        return [_plain(member) for member in _members(value)]
    return value.iso_format() if hasattr(value, "iso_format") else str(value)
