"""Encodes property values as byte strings that compare as the values do in ORDER BY.

A range index compares nothing but bytes, so one array holds keys of any types and of several
properties. A key begins with a tag for the rank of its type in Cypher's total order
(``values/semantics.py``). Three rules hold for all keys:

* Two values have the same key exactly if ORDER BY cannot tell them apart, as with 1 and 1.0.
* No key is the beginning of another. So the key of several values is their keys end to end.
* No key begins with ``END`` or ends with a zero byte. So ``key + END`` is greater than all that
  begins with ``key``, and NumPy may pad keys with zeros.

A *rank* is the position of a type in that order. An *equality key* is the same as the sort key, but
is None for a value that equals nothing, such as null or NaN. ``sort_key`` encodes one value. The
other functions give the same bytes for whole columns, faster.

For example::

    "ab"    tag of strings, 0x63 0x64 (each byte of the UTF-8 plus 2), 0x01
    30      tag of non-negative numbers, 30.0 as a big-endian float, two bytes for "no difference"
    [30]    tag of lists, the key of 30, 0x01
"""

import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.limits import NESTED_LEVELS_MAX
from rayft.graph.storage.base.byte_strings import padded_rows
from rayft.graph.values import semantics
from rayft.graph.values.arrow_texts import ArrowTexts, text_array, text_buffers
from rayft.graph.values.references import Work
from rayft.graph.values.semantics import order_key, rank_of
from rayft.graph.values.temporal.values import NANOS_PER_DAY, NANOS_PER_SECOND, zone_name
from rayft.graph.values.temporal.vector import TemporalType, TemporalVector
from rayft.graph.values.vector import Kind, Vector

END = b"\xff"

# A key's first byte is the tag of its type. Tags are two apart, because numbers need two: one for
# negative numbers, and one for the others.
_TAGS = [bytes([2 * rank + 2]) for rank in range(semantics.NULL + 2)]
_NEGATIVE = _TAGS[semantics.NUMBER][0]
_POSITIVE = _NEGATIVE + 1
_STRING = _TAGS[semantics.STRING]
_NAN_KEY = _TAGS[semantics.NAN]
# The terminator of variable-length values. It sorts below any tag and any byte of a string.
_STOP = b"\x01"
# Adds 2 to each byte of a string, so that all bytes sort above ``_STOP``. This keeps the order,
# because UTF-8 sorts by code point and has no byte above 0xF4.
_SHIFTED = bytes([min(byte + 2, 0xFE) for byte in range(256)])

# A number is encoded as the nearest float, then an integer's difference from it (at most 512).
_NUMBER = np.dtype([("tag", "u1"), ("float", ">u8"), ("rest", ">u2")])
_pack_float = struct.Struct(">BdH").pack
_INVERTED = bytes(range(255, -1, -1))
_EXACT_MAX = 2**53
_REST_MAX = 1024
_NO_REST = 2 * _REST_MAX + 1
# The key range of *plain numbers*: those from 0 to below 2^53, which sort like their float64 bits.
PLAIN_NUMBERS = _pack_float(_POSITIVE, 0, _NO_REST), _pack_float(_POSITIVE, _EXACT_MAX, 0)

# The size in bytes of each integer in the order key of a temporal value.
_TEMPORAL_BYTES = {
    semantics.ZONED_DATETIME: (10, 3),
    semantics.LOCAL_DATETIME: (10,),
    semantics.DATE: (6,),
    semantics.ZONED_TIME: (7, 3),
    semantics.LOCAL_TIME: (7,),
    semantics.DURATION: (16, 9, 9),
}
_NEVER_STORED = (semantics.NULL, semantics.NODE, semantics.RELATIONSHIP, semantics.PATH)
# Below this many rows, encoding values one by one is faster.
_VECTOR_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 16
# The longest string whose entry is in the narrowest class of runs (``runs.py``).
_NARROW_STRING_BYTES = 54


def sort_key(value: Any) -> bytes:
    """Encode null or a property value as bytes that sort as ORDER BY sorts the values."""
    kind = type(value)
    if kind is int and 0 <= value <= _EXACT_MAX:
        return _pack_float(_POSITIVE, value, _NO_REST)
    if kind is str:
        return _STRING + value.encode("utf-8", "surrogatepass").translate(_SHIFTED) + _STOP  # type: ignore[no-any-return]
    if kind is float:
        return _number_key(value)
    if value is None:
        return _TAGS[semantics.NULL]
    rank = rank_of(value)
    if rank == semantics.NUMBER:
        return _number_key(value)
    return _TAGS[rank] + _encode_body(rank, value) + _STOP


def _number_key(value: float) -> bytes:
    """Encode a number as its tag, the nearest float, and an integer's difference from that."""
    if value != value:
        return _NAN_KEY
    nearest = float(value)
    # ``rest`` orders the large integers that round to one float. It is odd, so that the key never
    # ends with a zero byte.
    rest = _NO_REST
    if isinstance(value, int):
        rest += 2 * max(-_REST_MAX, min(value - int(nearest), _REST_MAX))
    if nearest >= 0:
        return _pack_float(_POSITIVE, abs(nearest), rest)
    key = _pack_float(_NEGATIVE, nearest, rest)
    # Invert the float's bytes, so that a negative number of greater magnitude sorts first.
    return key[:1] + key[1:9].translate(_INVERTED) + key[9:]


def _encode_body(rank: int, value: Any) -> bytes:
    """Encode the part of a value's sort key between its tag and its end."""
    if rank in _TEMPORAL_BYTES:
        parts = order_key(value)[1:]
        parts = parts[0] if type(parts[0]) is tuple else parts
        sizes = _TEMPORAL_BYTES[rank]
        body = b"".join(map(_sortable_integer, parts, sizes))
        # An additional last part is the name of the time zone.
        return body + string_prefix(parts[-1]) if len(parts) > len(sizes) else body
    if rank == semantics.BOOLEAN:
        return b"\x01" if value else b"\x00"
    if rank == semantics.LIST:
        return b"".join(map(sort_key, value))
    if rank == semantics.MAP:
        names = sorted(value)
        return b"".join(map(sort_key, (len(names), *names, *map(value.get, names))))
    if rank == semantics.STRING:
        return string_prefix(value)[1:]
    if rank == semantics.BYTES:
        return bytes(value).hex().encode()
    if rank == semantics.IDENTIFIER:
        return bytes(value.bytes)
    if rank == semantics.POINT:
        return b"".join(map(_number_key, (order_key(value)[1], *map(float, value))))
    assert rank == semantics.VECTOR, f"a value of rank {rank} is never stored"
    return b"".join(map(_number_key, (value.kind, len(value), *value.to_native())))


def _sortable_integer(value: int, size: int) -> bytes:
    """Encode a signed integer in ``size`` bytes, with a bias that makes the bytes sort."""
    return (value + (1 << (8 * size - 1))).to_bytes(size)


def string_prefix(text: str) -> bytes:
    """Return the common prefix of the sort keys of all strings that start with ``text``."""
    return _STRING + text.encode("utf-8", "surrogatepass").translate(_SHIFTED)


def type_range(rank: int) -> tuple[bytes, bytes]:
    """Return the half-open range of the sort keys of one type. The number range excludes NaN."""
    return _TAGS[rank], _TAGS[rank + 1]


def _can_equal_stored_value(value: Any, work: Work | None = None) -> bool:
    """Whether any stored value can equal ``value``. False if it contains a null or NaN."""
    rank = rank_of(value)
    if rank == semantics.LIST or rank == semantics.MAP:
        work = work or Work()
        if work.level >= NESTED_LEVELS_MAX:
            return False
        work.enter(len(value))
        members = value.values() if rank == semantics.MAP else value
        found = all(_can_equal_stored_value(member, work) for member in members)
        work.level -= 1
        return found
    if rank == semantics.POINT:
        return all(map(_can_equal_stored_value, value))
    return bool(value == value) if rank == semantics.NUMBER else rank not in _NEVER_STORED


def equality_key(values: Sequence[Any]) -> bytes | None:
    """The sort key for an equality lookup; None if no stored value can equal ``values``."""
    if len(values) == 1 and (type(only := values[0]) is int or type(only) is str):
        return sort_key(only)
    key = b""
    for value in values:
        kind = type(value)
        plain = kind is int or kind is str or (kind is float and value == value)
        if not plain and not _can_equal_stored_value(value):
            return None
        key += sort_key(value)
    return key


def plain_numbers(vector: Vector) -> npt.NDArray[np.float64] | None:
    """Convert a non-empty vector to floats; None unless all rows are numbers in [0, 2^53)."""
    vector = _as_typed_vector(vector)
    if vector.kind not in (Kind.INT, Kind.FLOAT) or vector.null_mask().any():
        return None
    nearest = vector.data + 0.0  # the addition also turns -0.0 into 0.0
    # A NaN fails these comparisons, too.
    return nearest if nearest.min() >= 0 and nearest.max() < _EXACT_MAX else None


def plain_number_keys(numbers: npt.NDArray[np.float64], room: int = 0) -> npt.NDArray[np.bytes_]:
    """Encode numbers in [0, 2^53) as sort keys, each padded with ``room`` zero bytes."""
    keys = np.zeros(len(numbers), f"S{_NUMBER.itemsize + room}")
    fields = np.ndarray(len(keys), _NUMBER, keys, 0, keys.strides)
    fields["tag"], fields["float"], fields["rest"] = _POSITIVE, numbers.view(np.uint64), _NO_REST
    return keys


def key_array(columns: Sequence[Vector]) -> npt.NDArray[np.bytes_] | None:
    """The sort keys of many plain numbers or short strings, without an object for each.

    Returns None for any other column, for one with a null, and for several columns.
    """
    if len(columns) > 1 or len(vector := columns[0]) < _VECTOR_ROWS_MIN:
        return None
    if vector.kind in (Kind.INT, Kind.FLOAT) and (numbers := plain_numbers(vector)) is not None:
        return plain_number_keys(numbers)
    is_plain = isinstance(vector, ArrowTexts) and not vector.null_mask().any()
    if not is_plain or (array := text_array(vector)) is None:
        return None
    offsets, data = text_buffers(array)
    sizes = np.diff(offsets)
    if (longest := int(sizes.max())) > _NARROW_STRING_BYTES:
        return None
    # Each row takes the byte before its string along, as room for the tag.
    shifted = np.append(np.uint8(0), data + np.uint8(_SHIFTED[0]))
    cells = padded_rows(shifted, offsets[:-1], sizes + 1, longest + 2)
    cells[:, 0] = _STRING[0]
    cells[np.arange(len(cells)), sizes + 1] = _STOP[0]
    return cells.view(f"S{longest + 2}").ravel()


def _number_keys(vector: Vector) -> list[bytes | None]:
    """The ``equality_key`` of each row of a vector of integers or floats."""
    data = vector.data
    nearest = data + 0.0
    bits = nearest.view(np.uint64)
    fields = np.empty(len(data), dtype=_NUMBER)
    fields["rest"] = _NO_REST
    negative = nearest < 0
    fields["tag"] = _POSITIVE - negative
    fields["float"] = np.where(negative, ~bits, bits)
    if vector.kind is Kind.INT and np.abs(nearest).max() >= _EXACT_MAX:
        # Subtract the nearest float in two halves, since it may be 2 ** 63 and overflow int64.
        half = (nearest / 2).astype(np.int64)
        rest = np.where(np.abs(nearest) >= _EXACT_MAX, data - half - half, 0)
        fields["rest"] = _NO_REST + 2 * rest
    keys: list[bytes | None] = fields.view(f"S{_NUMBER.itemsize}").tolist()
    for row in np.flatnonzero(np.isnan(nearest) | vector.null_mask()).tolist():
        keys[row] = None
    return keys


def _string_keys(texts: list[Any]) -> list[bytes | None]:
    """The ``equality_key`` of each string or null, made for all at once where possible."""
    if len(texts) >= _VECTOR_ROWS_MIN and None not in texts:
        # Encode all strings in one call, joined by zeros. Then put an end and a tag around each
        # separator, and split there. That works only if no string contains a zero itself.
        joined = "\0".join(texts)
        if joined.count("\0") == len(texts) - 1:
            separator = _SHIFTED[:1]
            whole = string_prefix(joined).replace(separator, _STOP + separator + _STRING) + _STOP
            return list(whole.split(separator))
    return [None if text is None else sort_key(text) for text in texts]


def equality_keys(columns: Sequence[Vector]) -> list[bytes | None]:
    """The ``equality_key`` of each row; one column for each property."""
    parts = [_equality_column(column) for column in columns]
    if len(parts) == 1:
        return parts[0]
    return [b"".join(row) if all(row) else None for row in zip(*parts, strict=True)]


def _as_typed_vector(vector: Vector) -> Vector:
    """Convert a long vector of objects to a typed vector, if its values allow that."""
    if vector.kind is Kind.OBJECT and len(vector) >= _VECTOR_ROWS_MIN:
        with suppress(OverflowError):
            return Vector.from_values(vector.data.tolist())
    return vector


def _date_time_keys(vector: TemporalVector) -> list[bytes | None] | None:
    """The ``equality_key`` of each date-time, made without objects.

    Returns None for other temporal values.
    """
    if vector.type is not TemporalType.ZONED_DATETIME:
        return None
    instant_bytes, offset_bytes = _TEMPORAL_BYTES[semantics.ZONED_DATETIME]
    tag = _TAGS[semantics.ZONED_DATETIME]
    names = [string_prefix(zone_name(zone) or "") + _STOP for zone in vector.zones]
    # The instant and the offset, as ``_sortable_integer`` encodes them, form one big integer.
    size = instant_bytes + offset_bytes
    shift = 8 * offset_bytes
    bias = (1 << (8 * size - 1)) + (1 << (shift - 1))
    rows = zip(*vector.cells.T.tolist(), vector.null_mask().tolist(), strict=True)
    # Each key is the tag, that integer, and the name of the zone.
    return [
        None
        if is_null
        else tag
        + (
            ((day * NANOS_PER_DAY + ticks - offset * NANOS_PER_SECOND) << shift) + offset + bias
        ).to_bytes(size)
        + names[zone]
        for day, ticks, offset, zone, is_null in rows
    ]


def _equality_column(vector: Vector) -> list[bytes | None]:
    """Return the ``equality_key`` of each row, by the fastest way for the vector's kind."""
    if isinstance(vector, TemporalVector) and (keys := _date_time_keys(vector)) is not None:
        return keys
    vector = _as_typed_vector(vector)
    if (array := key_array([vector])) is not None:
        return array.tolist()  # type: ignore[no-any-return]
    kind = vector.kind
    if kind is Kind.NODE or kind is Kind.RELATIONSHIP:
        return [None] * len(vector)
    if (kind is Kind.INT or kind is Kind.FLOAT) and len(vector) >= _VECTOR_ROWS_MIN:
        return _number_keys(vector)
    if kind is Kind.STRING:
        return _string_keys(vector.to_list())
    return [None if value is None else equality_key((value,)) for value in vector.to_list()]
