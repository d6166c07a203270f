"""Decodes Parquet's type VARIANT, which Arrow reads as a struct of its encoded pieces.

``metadata`` has the keys of all objects, and ``value`` the encoded value. A writer may *shred* a
value: the parts with a usual type are then in ``typed_value``, and the rest stays in ``value``. See
VariantEncoding.md and VariantShredding.md in Apache's repository parquet-format.

A VARIANT holds any JSON-like value. ``arrow_tables.py`` makes one ``Variants`` for each file, and
calls ``cells`` for each column that contains a VARIANT. ``_Reader`` decodes the binary encoding.
Throughout, ``kind`` is an Arrow type.
"""

import json
import struct
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from itertools import pairwise
from typing import Any, Final
from uuid import UUID

from rayft.actors.base.json_values import json_value
from rayft.frames.arrow_values import array_values, moments
from rayft.frames.extras import arrow
from rayft.transfer.tables.native_values import native_value

_PIECES: Final = frozenset({"metadata", "value", "typed_value"})
# the basic types, in a value's lowest two bits
_PRIMITIVE, _SHORT_STRING, _OBJECT, _ARRAY = range(4)
# The numbers of the primitive types, from the specification.
_CONSTANTS: Final = {0: None, 1: True, 2: False}
_BINARY: Final = 15
_STRING: Final = 16
_DAMAGED: Final = "a VARIANT is damaged"


def _integer(data: bytes) -> int:
    return int.from_bytes(data, "little", signed=True)


def _decimal(data: bytes) -> Any:
    return _as_column(Decimal(f"{_integer(data[1:])}e-{data[0]}"), None)


def _as_column(value: Any, kind: str | None) -> Any:
    """Convert a value as the cell of an ordinary column of that Arrow type would be."""
    return array_values(arrow.array([value], kind))[0]


def _moment(unit: str, zone: str, data: bytes) -> Any:
    return moments([_integer(data)], unit, zone)[0]


# Maps the number of each primitive type of a fixed size to that size, and to its conversion.
_FIXED: Final[dict[int, tuple[int, Callable[[bytes], Any]]]] = {
    **{3 + n: (2**n, _integer) for n in range(4)},  # integers of 1, 2, 4 and 8 bytes
    7: (8, lambda data: struct.unpack("<d", data)[0]),
    # a scale byte, and 4, 8 or 16 bytes of digits
    **{8 + n: (1 + 4 * 2**n, _decimal) for n in range(3)},
    11: (4, lambda data: _as_column(_integer(data), "date32")),
    12: (8, partial(_moment, "us", "UTC")),
    13: (8, partial(_moment, "us", "")),
    14: (4, lambda data: struct.unpack("<f", data)[0]),
    17: (8, lambda data: _as_column(_integer(data), "time64[us]")),
    18: (8, partial(_moment, "ns", "UTC")),
    19: (8, partial(_moment, "ns", "")),
    20: (16, lambda data: UUID(bytes=data)),
}


class Variants:
    """Finds and decodes the VARIANT values of one Parquet file."""

    def __init__(self, file: Any) -> None:
        self._types = arrow.types
        # Arrow shows a group's logical type only in this text. Spark 4.0 has it in its own schema.
        spark = (file.schema_arrow.metadata or {}).get(b"org.apache.spark.sql.parquet.row.metadata")
        self._are_declared = "(Variant(" in str(file.schema) or b'"variant"' in (spark or b"")

    def is_variant(self, kind: Any) -> bool:
        """Whether an Arrow type is the struct in which a VARIANT is stored."""
        names = {one.name for one in kind} if self._types.is_struct(kind) else set()
        if not (len(names) > 1 and "metadata" in names and names <= _PIECES):
            return False
        is_binary = "binary" in str(kind.field("metadata").type)
        return is_binary and (self._are_declared or "typed_value" in names)

    def flattened(self, table: Any) -> Any:
        """Replace a table's structs, except for those of a VARIANT, by a column for each field."""
        number = 0
        while number < table.num_columns:
            kind = table.field(number).type
            if not self._types.is_struct(kind) or self.is_variant(kind):
                number += 1
                continue
            fields = table.select([number]).flatten()
            table = table.remove_column(number)
            for offset, one in enumerate(fields.schema):
                table = table.add_column(number + offset, one, fields[offset])
        return table

    def cells(self, cells: Sequence[Any], kind: Any, *, nested: bool) -> list[Any]:
        """Decode a column. Without ``nested``, what no property can hold becomes JSON text.

        Raises ``ValueError``.
        """
        try:
            values = [self._decoded(cell, kind) for cell in cells]
            return values if nested else list(map(_storable, values))
        except IndexError, UnicodeError:
            raise ValueError(_DAMAGED) from None
        except RecursionError:
            raise ValueError("a VARIANT is nested too deeply") from None

    def _decoded(self, cell: Any, kind: Any) -> Any:
        """Decode each VARIANT within a cell, at any depth of structs, maps and lists."""
        if cell is None or not kind.num_fields:
            return cell
        if self.is_variant(kind):
            return self._unshredded(cell, kind, _object_keys(cell["metadata"]))
        if self._types.is_struct(kind):
            return {one.name: self._decoded(cell[one.name], one.type) for one in kind}
        if self._types.is_map(kind):
            return {key: self._decoded(item, kind.item_type) for key, item in cell.items()}
        return [self._decoded(member, kind.value_type) for member in cell]

    def _unshredded(self, pieces: dict[str, Any], kind: Any, keys: Sequence[str]) -> Any:
        """Put a value together from its shredded and its encoded part."""
        encoded = pieces.get("value")
        rest = None if encoded is None else _Reader(encoded, keys).value(0)
        typed = pieces.get("typed_value")
        if typed is None:
            return rest
        kind = kind.field("typed_value").type
        if type(typed) is list:
            return [self._unshredded(one or {}, kind.value_type, keys) for one in typed]
        if type(typed) is not dict:
            return typed
        if type(rest or {}) is not dict:
            raise ValueError(_DAMAGED)
        fields = {
            name: self._unshredded(one, kind.field(name).type, keys)
            for name, one in typed.items()
            if one and any(piece is not None for piece in one.values())
        }
        return dict(sorted(((rest or {}) | fields).items()))


def _storable(value: Any) -> Any:
    """Return a value unchanged if a property can hold it, and otherwise as JSON text."""
    if type(value) in (dict, list):
        try:
            native_value(value)
        except ValueError:
            return json.dumps(value, ensure_ascii=False, default=_as_json)
    return value


def _as_json(value: Any) -> Any:
    return str(value) if isinstance(value, Decimal) else json_value(value)


def _object_keys(metadata: bytes) -> list[str]:
    """Decode the dictionary of object keys.

    It has a header byte, the number of keys, their offsets, and their bytes. The header's low four
    bits are the version, and its top two bits give the size of each number.
    """
    if metadata[0] & 0x0F != 1:
        raise ValueError(f"a VARIANT has the unknown version {metadata[0] & 0x0F}")
    size = 1 + (metadata[0] >> 6)
    reader = _Reader(metadata, ())
    (count,) = reader.numbers(1, 1, size)
    start = 1 + size * (count + 2)
    offsets = reader.numbers(1 + size, count + 1, size)
    return [reader.take(start + low, high - low).decode() for low, high in pairwise(offsets)]


class _Reader:
    """Reads an encoded value. Offsets may overlap, so it reads no more bytes than there are."""

    def __init__(self, data: bytes, keys: Sequence[str]) -> None:
        self._data = data
        self._object_keys = keys
        self._unread_bytes = len(data)

    def take(self, start: int, size: int) -> bytes:
        self._unread_bytes -= size
        if size < 0 or self._unread_bytes < 0 or start + size > len(self._data):
            raise ValueError(_DAMAGED)
        return self._data[start : start + size]

    def numbers(self, start: int, count: int, size: int) -> list[int]:
        """Read ``count`` unsigned integers of ``size`` bytes each."""
        data = self.take(start, count * size)
        return [int.from_bytes(data[n : n + size], "little") for n in range(0, len(data), size)]

    def value(self, start: int) -> Any:
        """Decode the value whose first byte is at ``start``."""
        header, basic_type = divmod(self.take(start, 1)[0], 4)
        start += 1
        if basic_type == _PRIMITIVE:
            return self._primitive(header, start)
        if basic_type == _SHORT_STRING:
            return self.take(start, header).decode()
        # An array or an object: the count, the ids of the keys (objects only), the offsets of the
        # members, and the members. The header's bits give the size of each kind of number.
        is_large = header & (0x10 if basic_type == _OBJECT else 0x04)
        count_size = 4 if is_large else 1
        (count,) = self.numbers(start, 1, count_size)
        start += count_size
        if basic_type == _ARRAY:
            return self._members(start, count, 1 + (header & 3))
        id_size = 1 + (header >> 2 & 3)
        names = [self._object_keys[number] for number in self.numbers(start, count, id_size)]
        members = self._members(start + count * id_size, count, 1 + (header & 3))
        return dict(zip(names, members, strict=True))

    def _members(self, start: int, count: int, offset_size: int) -> list[Any]:
        offsets = self.numbers(start, count, offset_size)
        return [self.value(start + (count + 1) * offset_size + offset) for offset in offsets]

    def _primitive(self, number: int, start: int) -> Any:
        if number in _CONSTANTS:
            return _CONSTANTS[number]
        if number in (_BINARY, _STRING):
            data = self.take(start + 4, self.numbers(start, 1, 4)[0])
            return data.decode() if number == _STRING else data
        if number not in _FIXED:
            raise ValueError(f"a VARIANT has a value of the unknown type {number}")
        size, convert = _FIXED[number]
        return convert(self.take(start, size))
