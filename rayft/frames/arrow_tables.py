"""Converts the rows of a query result to an Arrow table, or to a frame of pandas or polars.

``Result.to_arrow`` and its relatives add each received batch to an ``ArrowColumns``. That keeps a
list of *pieces* for each column, and widens the column's type as batches arrive.

Data that arrived in columnar form (``bolt/columns.py``) is used as it is. Other values are
converted once a type that holds all of them is known (``arrow_types.py``).

A column whose values have no type in common is a union in Arrow, and has objects in the other
frames. Only ``table``, whose schema must be known in advance, makes strings of it: text stays as it
is, and other values become JSON.

A piece is one batch of one column, in one of three forms: an Arrow array, a list of Python values,
or a ``WireColumn`` (a column as the server has sent it) of times, entities or maps. ``kind`` is an
Arrow type throughout. For example, the batches ``[1, 2]`` and ``[2.5]`` are two pieces, whose
joined type is ``double``. ``table`` then converts the first piece to that type.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate, chain
from typing import Any

import pyarrow as pa
from pyarrow import compute

from rayft.bolt.columns import ColumnKind, WireColumn
from rayft.frames.arrow_types import (
    FIXED_TYPES,
    fields_of,
    has_large_integers,
    has_nanoseconds,
    has_own_zones,
    infer_type,
    integer_type,
    join_types,
    mixed_paths,
    storage_type,
)
from rayft.frames.arrow_values import array_values
from rayft.frames.extras import needed
from rayft.frames.object_columns import as_object, native_moment, pandas_moment
from rayft.frames.temporal_arrays import temporal_array, temporal_column_type
from rayft.frames.typed_cells import NANOS
from rayft.graph.values import NumberVector
from rayft.graph.values.driver_types import Date, DateTime, Duration, Time
from rayft.graph.values.element_ids import element_id_prefix
from rayft.graph.values.nested.entities import NODE_FIELDS
from rayft.graph.values.temporal.values import UNIX_EPOCH_ORDINAL, epoch_nanos

Values = Sequence[Any]

_TEXT = pa.string()
_INT64 = pa.int64()
_FLOAT64 = pa.float64()


class ArrowColumns:
    """Accumulates the rows of a result as Arrow columns.

    ``types`` holds each column's inferred type, which is wide enough for all rows added so far,
    including dropped ones. Pass it in advance to give all tables the same schema.
    """

    def __init__(self, names: Sequence[str], types: Sequence[Any] = ()) -> None:
        self._names = names
        # The pieces of each column: Arrow arrays, and not yet converted lists of values or
        # received columns of times, entities or maps.
        self._pieces: list[list[Any]] = [[] for _ in names]
        self.types = list(types) or [pa.null() for _ in names]
        self.rows = 0
        self.with_vectors: set[int] = set()  # the columns in which a VECTOR was added

    def add_columns(self, count: int, columns: Sequence[WireColumn]) -> None:
        """Add ``count`` rows that came as columns."""
        self.rows += count
        for number, piece in enumerate(map(from_wire, columns)):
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
        """Return the rows that were added since ``drop_rows``, as a ``pyarrow.Table``."""
        columns = [
            pa.chunked_array([_piece_as_array(piece, kind) for piece in pieces], type=kind)
            for pieces, kind in zip(self._pieces, map(storage_type, self.types), strict=True)
        ]
        for number, kind in enumerate(self.types):
            if not _needs_original_values(kind):
                self._pieces[number] = columns[number].chunks  # arrays are smaller than lists
        return pa.Table.from_arrays(columns, names=list(self._names))

    def exact_table(self) -> Any:
        """Like ``table``, but with a union type where values have no type in common."""
        table = self.table()
        for number, (name, kind) in enumerate(zip(self._names, self.types, strict=True)):
            if mixed_paths(kind, name):
                table = table.set_column(number, name, _with_unions(self._values(number), kind))
        return table

    def objects(self, number: int, moment: Callable[[DateTime], Any] = native_moment) -> list[Any]:
        """Return the values of a column as Python objects; see ``needs_objects``."""
        return [as_object(value, self.types[number], moment) for value in self._values(number)]

    def _values(self, number: int) -> list[Any]:
        return list(chain.from_iterable(map(_values_of_piece, self._pieces[number])))

    def take_table(self) -> Any:
        """Return the added rows as an Arrow table, and drop them."""
        table = self.table()
        self.drop_rows()
        return table

    def frame(self) -> Any:
        """Return the added rows as a DataFrame of pandas, in which no value is rounded or cut.

        pandas converts an integer column that contains nulls to floats. Where that would round
        them, a column gets the type ``Int64`` instead, and lists and maps hold Python's own values.
        """
        pandas = needed("pandas")
        table = self.table()
        exact_series = {}
        for number, (column, kind) in enumerate(zip(table.columns, self.types, strict=True)):
            if needs_objects(kind) or has_own_zones(kind):
                # pandas finds the type of date-times that turn out to share their zone.
                dtype = None if pa.types.is_timestamp(kind) else object
                exact_series[number] = pandas.Series(
                    self.objects(number, pandas_moment), dtype=dtype
                )
            elif has_large_integers(kind) and column.type != _INT64:
                exact_series[number] = pandas.Series(column.to_pylist(), dtype=object)
            elif has_large_integers(kind) and column.null_count:
                exact_series[number] = column.to_pandas(
                    types_mapper={_INT64: pandas.Int64Dtype()}.get
                )
        # Let Arrow convert the other columns, and then put the exact ones in their places.
        for number in exact_series:
            table = table.set_column(number, self._names[number], pa.nulls(len(table)))
        frame = table.to_pandas()
        for number, series in exact_series.items():
            frame[self._names[number]] = series
        return frame

    def polars_frame(self) -> Any:
        """Return the added rows as a DataFrame of polars. Mixed values get the type ``Object``."""
        polars = needed("polars")
        frame = polars.from_arrow(self.table())
        for number, (name, kind) in enumerate(zip(self._names, self.types, strict=True)):
            if mixed_paths(kind, name):
                frame.replace_column(
                    number, polars.Series(name, self.objects(number), polars.Object)
                )
        return frame


def needs_objects(kind: Any) -> bool:
    """Whether Arrow's conversion to pandas or NumPy would change more than the values' zones."""
    return bool(mixed_paths(kind, "")) or (
        has_nanoseconds(kind) and not pa.types.is_timestamp(kind)
    )


def _needs_original_values(kind: Any) -> bool:
    """Whether a column's pieces must be kept, because its Arrow array loses something."""
    return needs_objects(kind) or has_own_zones(kind)


def _values_of_piece(piece: Any) -> list[Any]:
    if isinstance(piece, list):
        return piece
    return piece.values() if isinstance(piece, WireColumn) else list(array_values(piece))


def _with_unions(values: Values, kind: Any) -> Any:
    """Convert values of the inferred type ``kind`` to an array, with a union for mixed ones."""
    if not mixed_paths(kind, ""):
        return _array(values, storage_type(kind))
    if pa.types.is_list(kind):
        return _lists(values, kind, _with_unions)
    if pa.types.is_struct(kind):
        return _structs(values, kind, _with_unions)
    # A sparse union has a full-length array for each member, with null in the rows of the others.
    member_numbers: dict[Any, int] = {}
    member_of_row = [
        member_numbers.setdefault(_union_member_key(value), len(member_numbers)) for value in values
    ]
    children = []
    for number in member_numbers.values():
        member_values = [
            value if code == number else None
            for value, code in zip(values, member_of_row, strict=True)
        ]
        member_type = infer_type(member_values)
        is_nested = pa.types.is_nested(member_type)
        # No type holds a distant date-time with nanoseconds, so it becomes text.
        children.append(
            _with_unions(member_values, member_type)
            if is_nested
            else _array(member_values, storage_type(member_type))
        )
    return pa.UnionArray.from_sparse(pa.array(member_of_row, pa.int8()), children)


def _union_member_key(value: Any) -> Any:
    """Return a key that is the same for the values that share a member of a union."""
    if isinstance(value, (DateTime, Time)):
        return type(value), value.tzinfo is None, bool(value.nanosecond % 1_000)
    return type(value)


def from_wire(column: WireColumn) -> Any:
    """Wrap a received column's buffers in an Arrow array, or return its values as a list."""
    if column.kind is ColumnKind.VALUES:
        return column.values()
    if column.kind in (ColumnKind.TEMPORAL, ColumnKind.ENTITY, ColumnKind.MAP):
        return column
    # ``valid`` is the bitmap of the rows that are not null. For lists, ``parts`` holds the offsets
    # and then the elements.
    valid = None if column.valid is None else pa.py_buffer(column.valid)
    if column.kind is ColumnKind.LIST:
        elements = from_wire(column.parts[1])
        list_buffers = [valid, pa.py_buffer(column.parts[0])]
        return pa.Array.from_buffers(
            pa.list_(elements.type), column.count, list_buffers, children=[elements]
        )
    buffers = [None if part is None else pa.py_buffer(part) for part in column.parts]
    if column.kind is ColumnKind.FLOATS:
        size = len(column.parts[1]) // 8
        numbers = pa.Array.from_buffers(_FLOAT64, size, [None, buffers[1]])
        kind = pa.list_(_FLOAT64)
        return pa.Array.from_buffers(kind, column.count, [valid, buffers[0]], children=[numbers])
    return pa.Array.from_buffers(_WIRE_TYPES[column.kind], column.count, [valid, *buffers])


_WIRE_TYPES = {
    ColumnKind.BOOLEAN: pa.bool_(),
    ColumnKind.INTEGER: _INT64,
    ColumnKind.FLOAT: _FLOAT64,
    ColumnKind.STRING: _TEXT,
    ColumnKind.DATE: pa.date32(),
}


def _entity_pieces(column: WireColumn) -> dict[str, Any]:
    """Split a column of nodes or relationships into a piece for each field.

    The entry ``properties`` is itself a dictionary, with a piece for each key.
    """
    # ``columns`` holds the ids, the other fields, and then one column for each of ``keys``.
    database, keys, columns = column.parts
    ids, *fields = map(from_wire, columns[: len(columns) - len(keys)])
    is_node = len(fields) + 1 == NODE_FIELDS
    prefix = element_id_prefix(database, of_node=is_node)
    element_ids = compute.binary_join_element_wise(prefix, ids.cast(_TEXT), "")
    # As in a column of objects, the keys have the order in which the rows first show them.
    properties = sorted(
        (int(present.argmax()), place, key, one)
        for place, (key, one) in enumerate(zip(keys, columns[1 + len(fields) :], strict=True))
        if (present := one.present()).any()
    )
    return {
        "id": ids,
        "element_id": element_ids,
        **dict(zip(["labels"] if is_node else ["type", "start", "end"], fields, strict=True)),
        "properties": {key: from_wire(one) for _, _, key, one in properties},
    }


def _map_pieces(column: WireColumn) -> dict[str, Any]:
    keys, columns = column.parts
    return dict(zip(keys, map(from_wire, columns), strict=True))


def _type_of_piece(piece: Any) -> Any:
    """Infer the type of a piece: a list, a received column, an array, or a dict of pieces."""
    if isinstance(piece, list):
        return infer_type(piece)
    if isinstance(piece, dict):
        return pa.struct((name, _type_of_piece(one)) for name, one in piece.items())
    if isinstance(piece, WireColumn) and piece.kind is ColumnKind.ENTITY:
        fields = _entity_pieces(piece).items()
        return pa.struct((name, FIXED_TYPES.get(name) or _type_of_piece(f)) for name, f in fields)
    if isinstance(piece, WireColumn) and piece.kind is ColumnKind.MAP:
        return _type_of_piece(_map_pieces(piece))
    if isinstance(piece, WireColumn):
        return temporal_column_type(piece)
    if piece.null_count == len(piece):
        return pa.null()
    if pa.types.is_list(piece.type):
        return pa.list_(_type_of_piece(piece.values))
    if piece.type != _INT64:
        return piece.type
    bounds = compute.min_max(piece)
    return integer_type(bounds["min"].as_py(), bounds["max"].as_py())


def _piece_as_array(piece: Any, kind: Any) -> Any:
    """Convert one piece of a column to an Arrow array of the storage type ``kind``."""
    if isinstance(piece, list):
        return _array(piece, kind)
    if isinstance(piece, WireColumn):
        convert = temporal_array if piece.kind is ColumnKind.TEMPORAL else _struct_array
        array = convert(piece, kind)
        return _array(piece.values(), kind) if array is None else array
    if piece.type == kind:
        return piece
    if piece.type == _INT64 and kind == _FLOAT64:
        return piece.cast(kind)
    return _array(piece.to_pylist(), kind)


def _struct_array(column: WireColumn, kind: Any) -> Any:
    """Convert entities or maps to the storage type ``kind``; None if that needs their objects."""
    if not pa.types.is_struct(kind):
        return None
    if column.kind is ColumnKind.MAP:
        return _struct_of_pieces(_map_pieces(column), kind, column.count)
    pieces = _entity_pieces(column)
    if kind.names != list(pieces) or not pa.types.is_struct(kind.field("properties").type):
        return None
    return _struct_of_pieces(pieces, kind, column.count)


def _struct_of_pieces(pieces: dict[str, Any], kind: Any, count: int) -> Any:
    """Build an array of structs from a piece for each field. A missing field is null."""
    children = []
    for field in kind:
        piece = pieces.get(field.name, pa.nulls(count, field.type))
        if isinstance(piece, dict):
            children.append(_struct_of_pieces(piece, field.type, count))
        else:
            children.append(_piece_as_array(piece, field.type))
    return pa.StructArray.from_arrays(children, fields=list(kind))


def _array(values: Values, kind: Any) -> Any:
    """Convert values to an Arrow array of the type ``kind``, which must be able to hold them."""
    if pa.types.is_list(kind):
        return _lists(values, kind, _array)
    if pa.types.is_struct(kind):
        return _structs(values, kind, _array)
    if pa.types.is_null(kind):
        return pa.nulls(len(values))
    if pa.types.is_string(kind):
        values = [value if value is None else _text(value) for value in values]
    elif pa.types.is_date(kind):
        values = [v.to_ordinal() - UNIX_EPOCH_ORDINAL if type(v) is Date else v for v in values]
    elif pa.types.is_timestamp(kind):
        values = [
            None if value is None else epoch_nanos(value) // NANOS[kind.unit] for value in values
        ]
    elif pa.types.is_time(kind):
        values = [None if value is None else value.ticks // NANOS[kind.unit] for value in values]
    elif pa.types.is_floating(kind):
        values = [value if value is None else float(value) for value in values]
    return pa.array(values, kind)


def _lists(values: Values, kind: Any, convert: Callable[[Values, Any], Any]) -> Any:
    """Build an array of lists. ``convert`` converts the members of all lists at once."""
    lists = [_members(value) for value in values]
    ends = accumulate((len(one) for one in lists), initial=0)
    # A null in the place of an offset makes that list null.
    offsets = [end if one is not None else None for end, one in zip(ends, values, strict=False)]
    offsets.append(sum(map(len, lists)))
    members = convert(list(chain.from_iterable(lists)), kind.value_type)
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), members)


def _members(value: Any) -> Values:
    if value is None:
        return ()
    members: Values = value.to_native() if type(value) is NumberVector else value
    return members


def _structs(values: Values, kind: Any, convert: Callable[[Values, Any], Any]) -> Any:
    """Build an array of structs. ``convert`` converts the values of each field."""
    children = []
    for field in kind:
        cells = [None if v is None else _field_value(v, field.name) for v in values]
        children.append(convert(cells, field.type))
    missing = pa.array([value is None for value in values], pa.bool_())
    return pa.StructArray.from_arrays(children, names=[field.name for field in kind], mask=missing)


def _field_value(value: Any, name: str) -> Any:
    """One field of a map, or of a value that becomes a struct; None if it has no such field."""
    if type(value) is dict:
        return value.get(name)
    fields = fields_of(type(value)) or {}
    return fields[name](value) if name in fields else None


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
