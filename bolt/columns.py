"""Columnar results for clients that ask for them: the data of RECORD messages in a few buffers.

A COLUMNS message stands for as many RECORD messages as it has rows. Only Rayft's own handle asks
for it (``patch_bolt`` in HELLO, ``Dialect.columns``), and it accepts RECORD messages too. It is a
PackStream structure:

    tag 72   number of rows, then a list of columns: [kind, valid, data ...]

    kind 0   values    a PackStream list of them, as in a RECORD
    kind 1   Boolean   a bit for each row
    kind 2   Integer   8 bytes
    kind 3   Float     8 bytes
    kind 4   String    offsets, 4 bytes each; the texts in UTF-8, concatenated
    kind 5   Date      days since 1970-01-01, 4 bytes
    kind 6   List of Floats   offsets, 4 bytes each; the numbers, concatenated
    kind 7   List      offsets, 4 bytes each; the number of elements; a column of those, of kind 1-5
    kind 8   Time, date-time or duration   see ``temporal_columns.py``
    kind 9   Node or relationship   the database; the keys; the columns of an ``EntityVector``
    kind 10  Map, without null rows   the keys; a column for each key

For n rows there are n + 1 offsets: value i runs from offset i to offset i + 1. Numbers are
little-endian. ``valid`` is null if there is no null among the values; else it has a bit for each
row. The lowest bit of a byte comes first. That is how Apache Arrow lays out its arrays, so a client
that wants these has nothing to convert.

Kinds 7 to 10 are sent only to a client that has also asked for ``LISTS_PATCH``.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from itertools import chain, islice, pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.bolt.errors import PackStreamError
from rayft.bolt.framing import frame
from rayft.bolt.hydration import graph_hook, packer_for
from rayft.bolt.limits import PACK_DEPTH_MAX, RESULTS
from rayft.bolt.packstream import unpack
from rayft.bolt.temporal_columns import TemporalCells, temporal_data
from rayft.bolt.versions import Dialect
from rayft.graph.values.arrow_texts import is_for_kernels, text_array, text_buffers
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.entities import EntityVector, entities_of
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.temporal.vector import DAY, TemporalType, TemporalVector
from rayft.graph.values.vector import IntArray, Kind, Vector

COLUMNS_TAG = 0x72
_UNIX_EPOCH_ORDINAL = 719_163
_HEAD = bytes((0xB2, COLUMNS_TAG))
_OFFSET_MAX = 2**31 - 1
# The lists around a value of kind 0: those of the columns, of its column, and of the values.
_FRAME_DEPTH = 3


class ColumnKind(IntEnum):
    """The encoding of one column in a COLUMNS message."""

    VALUES = 0
    BOOLEAN = 1
    INTEGER = 2
    FLOAT = 3
    STRING = 4
    DATE = 5
    FLOATS = 6
    LIST = 7
    TEMPORAL = 8
    ENTITY = 9
    MAP = 10


_DTYPES = {
    ColumnKind.BOOLEAN: np.dtype("?"),
    ColumnKind.INTEGER: np.dtype("<i8"),
    ColumnKind.FLOAT: np.dtype("<f8"),
    ColumnKind.DATE: np.dtype("<i4"),
}
_ELEMENT_KINDS = (
    ColumnKind.BOOLEAN,
    ColumnKind.INTEGER,
    ColumnKind.FLOAT,
    ColumnKind.STRING,
    ColumnKind.DATE,
)
_OF_VECTOR = {
    Kind.BOOL: ColumnKind.BOOLEAN,
    Kind.INT: ColumnKind.INTEGER,
    Kind.FLOAT: ColumnKind.FLOAT,
}


# --- writing -----------------------------------------------------------------------------------


def encode_columns(
    columns: Sequence[Vector | list[Any]], count: int, dialect: Dialect, *, with_lists: bool = False
) -> bytes:
    """Encode rows as one framed COLUMNS message. Raises ``EncodingError``.

    ``with_lists`` says that the client reads the kinds from ``LIST`` on.
    """
    pack = packer_for(dialect).pack
    encoded = [_encode(column, count, with_lists) for column in columns]
    # The values may nest as deeply as in a RECORD.
    return frame(_HEAD + pack(count) + pack(encoded, PACK_DEPTH_MAX + _FRAME_DEPTH))


def _encode(column: Vector | list[Any], count: int, with_lists: bool = False) -> list[Any]:
    if with_lists and isinstance(column, EntityVector):
        inner = [_encode(one, count, with_lists) for one in column.columns]
        return [ColumnKind.ENTITY, None, column.database, list(column.keys), inner]
    if with_lists and isinstance(column, MapVector) and column.present is None:
        inner = [_encode(one, count, with_lists) for one in column.fields]
        return [ColumnKind.MAP, None, list(column.keys), inner]
    if isinstance(column, ListVector) and (
        encoded := _lists(column.sizes, column.elements(), column.present, with_lists)
    ):
        return encoded
    if isinstance(column, Vector) and (encoded := _buffered_strings(column)):
        return encoded
    if isinstance(column, TemporalVector) and column.type is TemporalType.DATE:
        days = column.cells[:, DAY] * ~column.null_mask()
        return [ColumnKind.DATE, _bits(column.present), _data(ColumnKind.DATE, days)]
    if with_lists and isinstance(column, TemporalVector):
        return [ColumnKind.TEMPORAL, _bits(column.present), *temporal_data(column)]
    if isinstance(column, FloatLists) and column.matrix.size <= _OFFSET_MAX:
        offsets = np.r_[0, column.width * (~column.null_mask()).cumsum()].astype("<i4")
        numbers = _data(ColumnKind.FLOAT, column.matrix)
        return [ColumnKind.FLOATS, _bits(column.present), offsets.tobytes(), numbers]
    if isinstance(column, Vector):
        kind = _OF_VECTOR.get(column.kind)
        if kind is not None:
            # The slot of a null may hold another row's value, which must not be sent.
            data = column.data
            if column.valid is not None:
                data = np.where(column.valid, data, data.dtype.type(0))
            return [kind, _bits(column.valid), _data(kind, data)]
        column = column.data.tolist()
    kinds = set(map(type, column))
    nulls = type(None) in kinds
    kinds.discard(type(None))
    write = _writer(next(iter(kinds))) if len(kinds) == 1 else None
    if kinds == {list}:
        write = partial(_object_lists, with_lists=with_lists)
    if write is None:
        return [ColumnKind.VALUES, None, column]
    valid = None
    if nulls:
        valid = np.fromiter((value is not None for value in column), np.bool_, count)
    return write(column, valid) or [ColumnKind.VALUES, None, column]


def _buffered_strings(column: Vector) -> list[Any] | None:
    """Encode strings without making their objects; None if they are few, or not in buffers."""
    if not is_for_kernels(column):
        return None
    valid = ~column.null_mask()
    if (
        not valid.any()
        or (texts := text_array(column if valid.all() else column.take(valid))) is None
    ):
        return None
    offsets, data = text_buffers(texts)
    sizes = np.zeros(len(column), np.int64)
    sizes[valid] = np.diff(offsets)
    return _with_offsets(ColumnKind.STRING, sizes, None if valid.all() else valid, data.tobytes())


def _strings(column: list[Any], valid: npt.NDArray[np.bool_] | None) -> list[Any] | None:
    if valid is not None:
        column = [value or "" for value in column]
    text = "".join(column)
    try:
        data = text.encode()
        if len(data) != len(text):
            column = [value.encode() for value in column]
    except UnicodeEncodeError:
        return None  # fall back to PackStream, whose packer reports the error
    return _with_offsets(ColumnKind.STRING, _sizes(column), valid, data)


def _sizes(values: list[Any]) -> IntArray:
    return np.fromiter(map(len, values), np.int64, len(values))


def _with_offsets(
    kind: ColumnKind, sizes: IntArray, valid: npt.NDArray[np.bool_] | None, *data: Any
) -> list[Any] | None:
    offsets = np.concatenate(([0], sizes.cumsum()))
    if offsets[-1] > _OFFSET_MAX:
        return None
    return [kind, _bits(valid), offsets.astype("<i4").tobytes(), *data]


def _dates(column: list[Any], valid: npt.NDArray[np.bool_] | None) -> list[Any]:
    days = (0 if v is None else v.to_ordinal() - _UNIX_EPOCH_ORDINAL for v in column)
    return [ColumnKind.DATE, _bits(valid), np.fromiter(days, "<i4", len(column)).tobytes()]


def _object_lists(
    column: list[Any], valid: npt.NDArray[np.bool_] | None, with_lists: bool
) -> list[Any] | None:
    if valid is not None:
        column = [() if value is None else value for value in column]
    first = type(next(chain.from_iterable(column), None))
    if first is not float and not (with_lists and _writer(first)):
        return None
    return _lists(_sizes(column), list(chain.from_iterable(column)), valid, with_lists)


def _lists(
    sizes: IntArray,
    elements: Vector | list[Any],
    valid: npt.NDArray[np.bool_] | None,
    with_lists: bool,
) -> list[Any] | None:
    """Encode lists by their sizes and elements; None unless those are of one plain type."""
    if not len(elements):
        return None
    inner = _encode(elements, len(elements))
    if inner[:2] == [ColumnKind.FLOAT, None]:
        return _with_offsets(ColumnKind.FLOATS, sizes, valid, inner[2])
    if not with_lists or inner[0] not in _ELEMENT_KINDS:
        return None
    return _with_offsets(ColumnKind.LIST, sizes, valid, len(elements), inner)


def _plain(kind: ColumnKind) -> Callable[[list[Any], Any], list[Any] | None]:
    def write(column: list[Any], valid: npt.NDArray[np.bool_] | None) -> list[Any] | None:
        if valid is not None:
            column = [0 if value is None else value for value in column]
        try:
            return [kind, _bits(valid), _data(kind, np.array(column, _DTYPES[kind]))]
        except OverflowError:
            return None  # fall back to PackStream, whose packer reports the error

    return write


_WRITERS: dict[type, Callable[[list[Any], Any], list[Any] | None]] = {
    bool: _plain(ColumnKind.BOOLEAN),
    int: _plain(ColumnKind.INTEGER),
    float: _plain(ColumnKind.FLOAT),
    str: _strings,
}


def _writer(kind: type) -> Callable[[list[Any], Any], list[Any] | None] | None:
    return _WRITERS.get(kind) or (_dates if kind is driver.Date else None)


def _data(kind: ColumnKind, values: npt.NDArray[Any]) -> bytes:
    if kind is ColumnKind.BOOLEAN:
        return np.packbits(values, bitorder="little").tobytes()
    return values.astype(_DTYPES[kind], copy=False).tobytes()


def _bits(valid: npt.NDArray[np.bool_] | None) -> bytes | None:
    return None if valid is None else np.packbits(valid, bitorder="little").tobytes()


# --- reading -----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class WireColumn:
    """One received column of a COLUMNS message. ``parts`` has its values or buffers."""

    kind: ColumnKind
    count: int
    valid: bytes | None
    parts: tuple[Any, ...]

    def values(self) -> list[Any]:
        """Decode the column to a list of Python values."""
        if self.kind is ColumnKind.ENTITY:
            database, keys, columns = self.parts
            return entities_of([column.values() for column in columns], keys, database)
        if self.kind is ColumnKind.MAP:
            keys, columns = self.parts
            return maps_of([column.values() for column in columns], keys)
        if self.kind is ColumnKind.TEMPORAL:
            present = self.present()
            made = iter(self.parts[0].values(present))
            return [next(made) if ok else None for ok in present.tolist()]
        if self.kind is ColumnKind.VALUES:
            found: list[Any] = self.parts[0]
            return found
        if self.kind is ColumnKind.STRING:
            found = self._texts()
        elif self.kind is ColumnKind.FLOATS:
            numbers = np.frombuffer(self.parts[1], "<f8").tolist()
            found = [numbers[start:end] for start, end in self._spans()]
        elif self.kind is ColumnKind.LIST:
            elements = self.parts[1].values()
            found = [elements[start:end] for start, end in self._spans()]
        elif self.kind is ColumnKind.BOOLEAN:
            found = self._flags(self.parts[0]).tolist()
        else:
            cells: list[Any] = np.frombuffer(self.parts[0], _DTYPES[self.kind]).tolist()
            found = cells
            if self.kind is ColumnKind.DATE:
                make = driver.Date.from_ordinal
                made = {day: make(day + _UNIX_EPOCH_ORDINAL) for day in set(found)}
                found = list(map(made.__getitem__, found))
        return self.with_nulls(found)

    def present(self) -> npt.NDArray[np.bool_]:
        """A mask that is false for the nulls."""
        if self.kind is ColumnKind.VALUES:
            return np.array([value is not None for value in self.parts[0]], np.bool_)
        return np.ones(self.count, np.bool_) if self.valid is None else self._flags(self.valid)

    def with_nulls(self, values: list[Any]) -> list[Any]:
        """Put None into a list with an item for each row, where this column has a null."""
        if self.valid is not None:
            for row in np.flatnonzero(~self._flags(self.valid)).tolist():
                values[row] = None
        return values

    def _flags(self, bits: bytes) -> npt.NDArray[np.bool_]:
        packed = np.frombuffer(bits, np.uint8)
        return np.unpackbits(packed, count=self.count, bitorder="little").astype(np.bool_)

    def _spans(self) -> list[tuple[int, int]]:
        offsets = np.frombuffer(self.parts[0], "<i4").tolist()
        return list(pairwise(offsets))

    def _texts(self) -> list[str]:
        data = self.parts[1]
        text = data.decode()
        if len(text) == len(data):
            return [text[start:end] for start, end in self._spans()]
        return [data[start:end].decode() for start, end in self._spans()]


def maps_of(columns: Sequence[list[Any]], keys: Sequence[str]) -> list[dict[str, Any]]:
    """Make a map for each row from the values of a ``MAP``'s columns."""
    return [dict(zip(keys, row, strict=True)) for row in zip(*columns, strict=True)]


def value_columns(rows: Sequence[Sequence[Any]]) -> list[WireColumn]:
    """Turn rows into columns of the kind ``VALUES``. Without a row, there is no column."""
    columns = map(list, zip(*rows, strict=True))
    return [WireColumn(ColumnKind.VALUES, len(rows), None, (values,)) for values in columns]


def column_batches(rows: Iterable[Sequence[Any]], size: int) -> Iterator[list[WireColumn]]:
    """Apply ``value_columns`` to ``size`` rows at a time."""
    remaining = iter(rows)
    return iter(lambda: value_columns(list(islice(remaining, size))), [])


def row_count(body: bytes) -> int:
    """Read a message's row count without decoding the rest."""
    count, _ = unpack(body, 2, RESULTS)
    return int(count)


def decode_columns(body: bytes, dialect: Dialect) -> tuple[int, list[WireColumn]]:
    """Decode an unframed COLUMNS message to (rows, columns). Raises ``PackStreamError``."""
    count, at = unpack(body, len(_HEAD), RESULTS)
    columns, end = unpack(body, at, RESULTS, graph_hook(dialect))
    if not body.startswith(_HEAD) or type(columns) is not list or end != len(body):
        raise PackStreamError("a COLUMNS message must be one structure of two fields")
    return count, [_decode(dialect, count, *column) for column in columns]


def _decode(
    dialect: Dialect, count: int, kind: int, valid: bytes | None, *parts: Any
) -> WireColumn:
    if kind == ColumnKind.LIST:
        offsets, size, elements = parts
        parts = offsets, _decode(dialect, size, *elements)
    elif kind == ColumnKind.TEMPORAL:
        parts = (TemporalCells.of_data(dialect, count, *parts),)
    elif kind in (ColumnKind.ENTITY, ColumnKind.MAP):
        parts = *parts[:-1], [_decode(dialect, count, *column) for column in parts[-1]]
    return WireColumn(ColumnKind(kind), count, valid, parts)
