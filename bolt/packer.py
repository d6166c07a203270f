"""Encodes Python values as PackStream, Bolt's binary format (see :mod:`bolt.packstream`).

A packer is a table from ``type(value)`` to a function that returns bytes, so a scalar costs one
lookup and one call, and a list is one ``join`` of its items' bytes. The bytes of small integers, of
headers and of map keys are cached. A column of values of one type is packed in bulk: maps with the
same keys, and structures, are packed field by field. Every value is written in its shortest form.

Source: https://neo4j.com/docs/bolt/current/packstream/.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain, repeat
from operator import add
from struct import Struct
from struct import pack as pack_struct
from typing import Any
from uuid import UUID

import numpy as np

from rayft.bolt.errors import EncodingError
from rayft.bolt.limits import PACK_DEPTH_MAX
from rayft.bolt.packstream import Structure

# Packs a value of one type; the second argument is how many levels of containers may still follow.
PackFunction = Callable[[Any, int], bytes]
# Packs a column of values of one type, or returns None if they must be packed one by one.
ColumnFunction = Callable[[Sequence[Any], int], list[bytes] | None]
# Returns the structure tag and the fields for a value whose type PackStream lacks.
FieldsFunction = Callable[[Any], tuple[int, tuple[Any, ...]]]

_INT_LOW = -0x80
_INT_HIGH = 0x4000
_write_i16 = Struct(">bh").pack
_write_i32 = Struct(">bi").pack
_write_i64 = Struct(">bq").pack
_write_f64 = Struct(">bd").pack
_M16 = 0xC9 - 256
_M32 = 0xCA - 256
_M64 = 0xCB - 256
_MFLOAT = 0xC1 - 256


def _one_byte_int(value: int) -> bytes:
    return bytes((value & 0xFF,) if value >= -0x10 else (0xC8, value & 0xFF))


def _header(tiny: int | None, first: int, size: int) -> bytes:
    if tiny is not None and size < 0x10:
        return bytes((tiny + size,))
    if size < 0x100:
        return bytes((first, size))
    if size < 0x10000:
        return bytes((first + 1,)) + size.to_bytes(2, "big")
    if size < 0x80000000:
        return bytes((first + 2,)) + size.to_bytes(4, "big")
    raise EncodingError(
        f"a value of size {size} cannot be sent: PackStream's limit is 2,147,483,647"
    )


_SMALL_INTS = (
    *map(_one_byte_int, range(_INT_LOW, 0x80)),
    *map(partial(_write_i16, _M16), range(0x80, _INT_HIGH)),
)
_STRING_HEADERS = tuple(_header(0x80, 0xD0, size) for size in range(0x100))
_LIST_HEADERS = tuple(_header(0x90, 0xD4, size) for size in range(0x100))
_MAP_HEADERS = tuple(_header(0xA0, 0xD8, size) for size in range(0x100))
_NULL = b"\xc0"
_FALSE = b"\xc2"
_TRUE = b"\xc3"


def list_header(size: int) -> bytes:
    """The marker, and size where it needs one, of a list of ``size`` items."""
    return _LIST_HEADERS[size] if size < 0x100 else _header(0x90, 0xD4, size)


def bytes_header(size: int) -> bytes:
    """The marker and size of a byte array."""
    return _header(None, 0xCC, size)


def _pack_null(_value: None, _depth: int) -> bytes:
    return _NULL


def _pack_bool(value: bool, _depth: int) -> bytes:
    return _TRUE if value else _FALSE


def _pack_int(value: int, _depth: int) -> bytes:
    if _INT_LOW <= value < _INT_HIGH:
        return _SMALL_INTS[value + 0x80]
    if -0x8000 <= value < 0x8000:
        return _write_i16(_M16, value)
    if -0x80000000 <= value < 0x80000000:
        return _write_i32(_M32, value)
    if -0x8000000000000000 <= value < 0x8000000000000000:
        return _write_i64(_M64, value)
    raise EncodingError(f"integer {value:#x} does not fit in 64 bits")


def _pack_float(value: float, _depth: int) -> bytes:
    return _write_f64(_MFLOAT, value)


# The minimum length at which a list of floats, such as an embedding, is packed in one call.
_FLOATS_MIN = 32
_FLOAT = {float}
_STR = {str}


def _pack_floats(values: Any) -> bytes:
    """Encode the items of a list of floats in bulk, each as a marker and eight bytes."""
    count = len(values)
    numbers = pack_struct(f">{count}d", *values)
    packed = bytearray(9 * count)
    packed[::9] = b"\xc1" * count
    for place in range(8):
        packed[place + 1 :: 9] = numbers[place::8]
    return bytes(packed)


_MARKED_FLOAT = np.dtype([("marker", "u1"), ("number", ">f8")])


def _pack_float_array(value: np.ndarray[Any, Any], depth: int) -> bytes:
    """Pack a NumPy vector of floats as a list. Callers must convert other arrays themselves."""
    if type(value) is not np.ndarray or value.ndim != 1 or value.dtype.char not in "efd":
        raise EncodingError(f"a value of type {type(value).__name__} cannot be sent over Bolt")
    if depth <= 0:
        raise _too_deep()
    items = np.empty(len(value), _MARKED_FLOAT)
    items["marker"], items["number"] = 0xC1, value
    return list_header(len(value)) + items.tobytes()


def _pack_str(value: str, _depth: int) -> bytes:
    try:
        raw = value.encode()
    except UnicodeEncodeError as error:
        raise EncodingError(
            f"a string cannot be sent as UTF-8: {error.reason} at character {error.start}"
        ) from None
    size = len(raw)
    return (_STRING_HEADERS[size] if size < 0x100 else _header(0x80, 0xD0, size)) + raw


def _pack_bytes(value: bytes | bytearray, _depth: int) -> bytes:
    return bytes_header(len(value)) + value


def _pack_uuid(value: UUID, _depth: int) -> bytes:
    return b"\xe0" + value.bytes


# A cache of encoded map keys, which repeat in every row. Its limits keep it small for any query.
_KEYS: dict[str, bytes] = {}
_KEYS_MAX = 4096
_KEY_LENGTH_MAX = 64


def _pack_key(key: Any) -> bytes:
    if type(key) is not str:
        raise EncodingError(f"a map key must be a string, not {type(key).__name__}")
    raw = _pack_str(key, 0)
    if len(key) <= _KEY_LENGTH_MAX:
        if len(_KEYS) >= _KEYS_MAX:
            _KEYS.clear()  # lru_cache takes twice as long for a hit
        _KEYS[key] = raw
    return raw


# Below this count, maps or structures are faster to pack one by one than field by field.
_ROWS_MIN = 4
# The minimum length at which a list is packed as a column.
_COLUMN_ITEMS_MIN = 8
# A longer column is packed in slices of this size, so that other threads can run in between.
_SLICE_VALUES = 512


def _int_column(values: Sequence[int], _depth: int) -> list[bytes]:
    small = _SMALL_INTS
    return [
        small[value - _INT_LOW] if _INT_LOW <= value < _INT_HIGH else _pack_int(value, 0)
        for value in values
    ]


def _str_column(values: Sequence[str], _depth: int) -> list[bytes] | None:
    try:
        raws = list(map(str.encode, values))
    except UnicodeEncodeError:
        return None  # fall back to ``_pack_str``, which reports the error
    if max(map(len, raws)) >= len(_STRING_HEADERS):
        return [_header(0x80, 0xD0, len(raw)) + raw for raw in raws]
    return list(map(add, map(_STRING_HEADERS.__getitem__, map(len, raws)), raws))


def _joined(columns: Iterable[Iterable[bytes]]) -> list[bytes]:
    """Join the bytes of each row. A constant column may be an infinite ``repeat``."""
    return list(map(b"".join, zip(*columns, strict=False)))


# NumPy types whose ``item()`` does not return the value, but a count of units.
_NO_SCALARS = ("datetime64", "timedelta64")


class PackTable(dict[type, PackFunction]):
    """Maps each type to the function that packs its values.

    A subclass of a known type (an IntEnum, NumPy's float64) is added on first use. NumPy's other
    scalars are packed as the result of their ``item()``.
    """

    complete: Callable[[], None]  # adds the types that wait for their first use

    def __missing__(self, kind: type) -> PackFunction:
        function: PackFunction
        if kind.__module__ != "numpy":
            self.complete()
        for base in kind.__mro__:
            if base in self:
                function = self[base]
                break
        else:
            if kind.__module__ != "numpy" or kind.__name__ in _NO_SCALARS:
                raise EncodingError(f"a value of type {kind.__name__} cannot be sent over Bolt")

            def function(value: Any, depth: int) -> bytes:
                native = value.item()
                return self[type(native)](native, depth)

        self[kind] = function
        return function


class Packer:
    """Encodes values as PackStream.

    ``structures`` maps an additional type to a function that gives a value's tag and fields.
    ``substitutes`` maps a type to a function that gives another value to send instead.
    ``late_structures`` gives more ``structures``. It is called when a value has an unknown type.

    Holds no state between calls; threads may share one.
    """

    __slots__ = ("_columns", "_table")

    def __init__(
        self,
        structures: Mapping[type, FieldsFunction] | None = None,
        substitutes: Mapping[type, Callable[[Any], Any]] | None = None,
        late_structures: Callable[[], Mapping[type, FieldsFunction]] = dict,
    ) -> None:
        self._table = PackTable(
            {
                type(None): _pack_null,
                bool: _pack_bool,
                int: _pack_int,
                float: _pack_float,
                str: _pack_str,
                bytes: _pack_bytes,
                bytearray: _pack_bytes,
                list: self._pack_list,
                tuple: self._pack_list,
                dict: self._pack_map,
                Structure: self._pack_structure,
                UUID: _pack_uuid,
                np.ndarray: _pack_float_array,
            }
        )
        self._columns: dict[type, ColumnFunction] = {
            int: _int_column,
            str: _str_column,
            tuple: self._names_column,
            dict: self._map_column,
        }
        self._add(structures or {})
        self._table.complete = lambda: self._add(late_structures())
        for kind, substitute in (substitutes or {}).items():
            self._table[kind] = self._by_substitute(substitute)

    def _add(self, structures: Mapping[type, FieldsFunction]) -> None:
        for kind, fields_of in structures.items():
            self._table[kind] = self._by_fields(fields_of)
            self._columns[kind] = partial(self._structure_column, fields_of)

    def pack(self, value: Any, depth: int = PACK_DEPTH_MAX) -> bytes:
        """Encode one value. Raises ``EncodingError`` if PackStream has no form for it."""
        return self._table[type(value)](value, depth)

    def pack_column(self, values: Sequence[Any], depth: int = PACK_DEPTH_MAX) -> list[bytes]:
        """Encode each of ``values``, which may be a NumPy array."""
        if hasattr(values, "tolist"):
            values = values.tolist()
        if len(values) > _SLICE_VALUES:
            starts = range(0, len(values), _SLICE_VALUES)
            slices = [self.pack_column(values[at : at + _SLICE_VALUES], depth) for at in starts]
            return list(chain.from_iterable(slices))
        kinds = set(map(type, values))
        table = self._table
        together = self._columns.get(kinds.pop()) if len(kinds) == 1 else None
        packed = together(values, depth) if together else None
        return packed or [table[type(value)](value, depth) for value in values]

    def _names_column(self, values: Sequence[tuple[Any, ...]], depth: int) -> list[bytes] | None:
        """Pack a column whose rows all have the same tuple of strings, such as node labels."""
        if not _STR.issuperset(map(type, chain.from_iterable(values))) or len(set(values)) > 1:
            return None
        return [self._pack_list(values[0], depth)] * len(values)

    def _map_column(self, values: Sequence[dict[Any, Any]], depth: int) -> list[bytes] | None:
        keys = list(values[0])
        if len(values) < _ROWS_MIN or depth <= 0 or not 0 < len(keys) < len(_MAP_HEADERS):
            return None
        if not all(map(keys.__eq__, map(list, values))):
            return None
        columns: list[Iterable[bytes]] = [repeat(_MAP_HEADERS[len(keys)])]
        for key, items in zip(keys, zip(*map(dict.values, values), strict=True), strict=True):
            columns += repeat(_KEYS.get(key) or _pack_key(key)), self.pack_column(items, depth - 1)
        return _joined(columns)

    def _structure_column(
        self, fields_of: FieldsFunction, values: Sequence[Any], depth: int
    ) -> list[bytes] | None:
        if len(values) < _ROWS_MIN or depth <= 0:
            return None
        tags, rows = zip(*map(fields_of, values), strict=True)
        if len(set(tags)) > 1:  # different tags may have different numbers of fields
            return None
        cells = [self.pack_column(fields, depth - 1) for fields in zip(*rows, strict=True)]
        return _joined([[bytes((0xB0 + len(cells), tags[0]))] * len(values), *cells])

    def _pack_list(self, value: list[Any] | tuple[Any, ...], depth: int) -> bytes:
        if depth <= 0:
            raise _too_deep()
        size = len(value)
        table = self._table
        if size < _COLUMN_ITEMS_MIN:
            packed = _LIST_HEADERS[size]
            for item in value:
                packed += table[type(item)](item, depth - 1)
            return packed
        if size >= _FLOATS_MIN and type(value[0]) is float and set(map(type, value)) == _FLOAT:
            return list_header(size) + _pack_floats(value)
        return list_header(size) + b"".join(self.pack_column(value, depth - 1))

    def _pack_map(self, value: dict[Any, Any], depth: int) -> bytes:
        if depth <= 0:
            raise _too_deep()
        table = self._table
        below = depth - 1
        keys = _KEYS
        size = len(value)
        parts = [_MAP_HEADERS[size] if size < 0x100 else _header(0xA0, 0xD8, size)]
        for key, item in value.items():
            if (kind := type(item)) is bytes:  # may be large, so only the join copies it
                parts += keys.get(key) or _pack_key(key), bytes_header(len(item)), item
            else:
                parts += keys.get(key) or _pack_key(key), table[kind](item, below)
        return b"".join(parts)

    def _pack_structure(self, value: Structure, depth: int) -> bytes:
        return self._pack_fields(value.tag, value.fields, depth)

    def _pack_fields(self, tag: int, fields: tuple[Any, ...], depth: int) -> bytes:
        if depth <= 0:
            raise _too_deep()
        if len(fields) > 15:
            raise EncodingError(f"a structure has at most 15 fields, not {len(fields)}")
        table = self._table
        packed = bytes((0xB0 + len(fields), tag))
        for field in fields:
            packed += table[type(field)](field, depth - 1)
        return packed

    def _by_fields(self, fields_of: FieldsFunction) -> PackFunction:
        def function(value: Any, depth: int) -> bytes:
            tag, fields = fields_of(value)
            return self._pack_fields(tag, fields, depth)

        return function

    def _by_substitute(self, substitute: Callable[[Any], Any]) -> PackFunction:
        def function(value: Any, depth: int) -> bytes:
            return self.pack(substitute(value), depth)

        return function


def _too_deep() -> EncodingError:
    return EncodingError(
        f"a value nested deeper than {PACK_DEPTH_MAX} levels cannot be sent: return its parts"
    )


_plain = Packer()
pack = _plain.pack
