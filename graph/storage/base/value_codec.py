"""Encodes property values as bytes and decodes them, for write sets, snapshots and digests.

A value is one tag byte and its contents, little-endian. The form is canonical: equal values of the
same type have equal bytes. Nothing is ever unpickled; an unknown tag, a length beyond the end or
text that is not UTF-8 is ``CorruptionError``.

======  =================  ===================================================================
tag     value              contents
======  =================  ===================================================================
0       null
1, 2    false, true
3       integer            i64
4       float              f64
5       string             u32 length in bytes, UTF-8
6       byte array         u32 length, bytes
7       list               u32 count, values
8       integer list       u32 count, i64 each
9       float list         u32 count, f64 each
10      date               i32 proleptic Gregorian ordinal
11      time               i64 nanoseconds since midnight, zone
12      date-time          i32 ordinal, i64 nanoseconds since local midnight, zone
13      duration           i64 months, i64 days, i64 seconds, i32 nanoseconds
14      point              u16 SRID, u8 dimensions, f64 each
15      vector             u8 type of its numbers, u32 length in bytes, the numbers
16      UUID               16 bytes, as RFC 9562 has them
17      map                u32 count; by ascending key, u32 length, UTF-8 and the value
======  =================  ===================================================================

``zone_codec.py`` has the bytes of a zone.
"""

import struct
from array import array
from functools import lru_cache
from itertools import pairwise
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.errors import CorruptionError, CypherArgumentError, CypherTypeError
from rayft.graph.limits import NESTED_LEVELS_MAX
from rayft.graph.storage.base.zone_codec import read_zone, write_zone
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS, FloatLists
from rayft.graph.values.temporal.values import NANOS_PER_DAY, UNIX_EPOCH_ORDINAL

_U32 = struct.Struct("<I")
_TAG_I64 = struct.Struct("<Bq")
_TAG_F64 = struct.Struct("<Bd")
_TAG_U32 = struct.Struct("<BI")
_TAG_DATE = struct.Struct("<Bi")
_TAG_DATE_TIME = struct.Struct("<Biq")
_TAG_DURATION = struct.Struct("<Bqqqi")
_TAG_POINT = struct.Struct("<BHB")
_TAG_VECTOR = struct.Struct("<BBI")

(
    _NULL,
    _FALSE,
    _TRUE,
    _INT,
    _FLOAT,
    _STRING,
    _BYTES,
    _LIST,
    _INTS,
    _FLOATS,
    _DATE,
    _TIME,
    _DATE_TIME,
    _DURATION,
    _POINT,
    _VECTOR,
    _UUID,
    _MAP,
) = range(18)
# The tags that ``cells/`` handles in bulk.
FALSE_TAG = _FALSE
TRUE_TAG = _TRUE
STRING_TAG = _STRING
LIST_TAG = _LIST
INTS_TAG = _INTS
FLOATS_TAG = _FLOATS
TEMPORAL_TAGS = (_DATE, _TIME, _DATE_TIME, _DURATION)


# Constructing a date takes microseconds, and most written dates are today's, so they are cached.
@lru_cache(maxsize=1024)
def _date_of(ordinal: int) -> driver.Date:
    return driver.Date.from_ordinal(ordinal)


class UtcNanos(int):
    """Nanoseconds since 1970, to be encoded as a date-time in UTC without a zone.

    Building and encoding a ``DateTime`` takes longer than all the rest of a small write's capture.
    """

    __slots__ = ()
    tzinfo = None


def encode_value(value: Any) -> bytes:
    """Encode one property value."""
    out = bytearray()
    write_value(out, value)
    return bytes(out)


def decode_value(data: bytes) -> Any:
    """Decode a value that fills all of ``data``. Raises ``CorruptionError``."""
    try:
        value, end = read_value(data, 0)
    except (struct.error, ValueError, IndexError, OverflowError) as error:
        raise CorruptionError(f"damaged property value: {error}") from error
    if end != len(data):
        raise CorruptionError(f"{len(data) - end} bytes after the end of a property value")
    return value


def write_value(out: bytearray, value: Any) -> None:
    """Append the bytes of ``value``. Raises ``CypherTypeError`` if it cannot be a property."""
    kind = type(value)
    if kind is str:
        text = value.encode("utf-8", "surrogatepass")
        out += _TAG_U32.pack(_STRING, len(text))
        out += text
    elif kind is int:
        out += _TAG_I64.pack(_INT, value)
    elif kind is float:
        out += _TAG_F64.pack(_FLOAT, value)
    elif kind is bool:
        out.append(_TRUE if value else _FALSE)
    elif value is None:
        out.append(_NULL)
    elif kind is list or kind is tuple:
        _write_list(out, value)
    elif kind is array:  # a packed list of floats (see ``cells/heap.py``)
        out += _TAG_U32.pack(_FLOATS, len(value))
        out += np.array(value, dtype="<f8").tobytes()
    elif kind is UtcNanos:
        days, ticks = divmod(value, NANOS_PER_DAY)
        out += _TAG_DATE_TIME.pack(_DATE_TIME, days + UNIX_EPOCH_ORDINAL, ticks)
        write_zone(out, value)
    elif isinstance(value, (bytes, bytearray)):
        out += _TAG_U32.pack(_BYTES, len(value))
        out += value
    else:
        _write_structure(out, value)


def _write_list(out: bytearray, values: list[Any] | tuple[Any, ...]) -> None:
    kinds = set(map(type, values)) if values and type(values[0]) is not str else None
    if kinds == {int}:
        out += struct.pack(f"<BI{len(values)}q", _INTS, len(values), *values)
    elif kinds == {float}:
        out += struct.pack(f"<BI{len(values)}d", _FLOATS, len(values), *values)
    else:
        out += _TAG_U32.pack(_LIST, len(values))
        for value in values:
            write_value(out, value)


def write_float_lists(out: bytearray, lists: FloatLists) -> None:
    """Append the bytes that ``write_value`` would give for each row of a column."""
    records = np.empty(len(lists.matrix), _float_list_record(lists.width))
    with np.errstate(invalid="ignore"):  # converting a signalling NaN would warn
        records["tag"], records["count"], records["floats"] = _FLOATS, lists.width, lists.matrix
    # The matrix has no rows for the nulls. Write the records up to each null, and then the null.
    done = 0
    for nulls_before, row in enumerate(np.flatnonzero(lists.null_mask()).tolist()):
        out += records[done : row - nulls_before].tobytes()
        out.append(_NULL)
        done = row - nulls_before
    out += records[done:].view(np.uint8).data


def read_float_lists(data: bytes, start: int, rows: int) -> tuple[FloatLists, int] | None:
    """Decode the output of ``write_float_lists``, and return it with its end position.

    Returns None if the bytes hold any other values.
    """
    # ``head`` is the tag and the count of the first list, which all other lists must repeat.
    head = b""
    width = 0
    end = start
    present = np.ones(rows, np.bool_)
    nulls = []
    for row in range(rows):
        if head and data.startswith(head, end):
            end += _TAG_U32.size + 8 * width
        elif data[end] == _NULL:
            present[row] = False
            nulls.append(end)
            end += 1
        elif data[end] == _FLOATS and not head:
            head = data[end : end + _TAG_U32.size]
            width = _TAG_U32.unpack_from(data, end)[1]
            end += _TAG_U32.size + 8 * width
        else:
            return None
    if width not in MATRIX_WIDTHS or end > len(data):
        return None
    view = memoryview(data)
    # Without the null bytes between them, the lists are an array of equal records.
    runs = [view[before + 1 : after] for before, after in pairwise([start - 1, *nulls, end])]
    records = np.frombuffer(b"".join(runs) if nulls else runs[0], _float_list_record(width))
    return FloatLists(records["floats"], present), end


def _float_list_record(width: int) -> np.dtype[np.void]:
    return np.dtype([("tag", "u1"), ("count", "<u4"), ("floats", "<f8", (width,))])


def _write_structure(out: bytearray, value: Any) -> None:
    """Append a map, a temporal value, a point, a vector or a UUID. Raises for other types."""
    if isinstance(value, dict):
        out += _TAG_U32.pack(_MAP, len(value))
        for key in sorted(value):
            text = key.encode("utf-8", "surrogatepass")
            out += _U32.pack(len(text))
            out += text
            write_value(out, value[key])
    elif isinstance(value, driver.DateTime):
        out += _TAG_DATE_TIME.pack(_DATE_TIME, value.to_ordinal(), value.timetz().ticks)
        write_zone(out, value)
    elif isinstance(value, driver.Date):
        out += _TAG_DATE.pack(_DATE, value.to_ordinal())
    elif isinstance(value, driver.Time):
        out += _TAG_I64.pack(_TIME, value.ticks)
        write_zone(out, value)
    elif isinstance(value, driver.Duration):
        parts = value.months, value.days, value.seconds, value.nanoseconds
        try:
            out += _TAG_DURATION.pack(_DURATION, *parts)
        except struct.error as error:
            raise CypherArgumentError(f"duration {value} does not fit in 64 bits") from error
    elif isinstance(value, driver.Point):
        if value.srid not in driver.POINT_CLASSES:
            raise CypherArgumentError(f"point {value} has an unknown coordinate system")
        out += _TAG_POINT.pack(_POINT, value.srid, len(value))
        out += struct.pack(f"<{len(value)}d", *value)
    elif isinstance(value, NumberVector):
        out += _TAG_VECTOR.pack(_VECTOR, value.kind, len(value.data))
        out += value.data
    elif isinstance(value, UUID):
        out.append(_UUID)
        out += value.bytes
    else:
        raise CypherTypeError(
            "Property values can only be of primitive types or arrays thereof. Encountered: a "
            f"value of type {type(value).__name__}.",
            diagnostics=gql.UNSTORABLE_VALUE,
        )


def read_value(data: bytes | memoryview, position: int, depth: int = 0) -> tuple[Any, int]:
    """Decode the value that starts at ``position``, and return it with its end position.

    Raises ``CorruptionError``, ``struct.error``, ``ValueError`` or ``IndexError`` for damage;
    callers turn all of them into a ``CorruptionError`` that names the place.
    """
    tag = data[position]
    position += 1
    if tag == _STRING:
        raw, position = _read_sized_bytes(data, position)
        return str(raw, "utf-8", "surrogatepass"), position
    if tag == _INT:
        return _unpack("<q", data, position)
    if tag == _FLOAT:
        return _unpack("<d", data, position)
    if tag <= _TRUE:
        return (None, False, True)[tag], position
    if tag == _BYTES:
        raw, position = _read_sized_bytes(data, position)
        return bytes(raw), position
    if tag in (_LIST, _INTS, _FLOATS):
        return _read_list(data, position, tag, depth)
    if tag == _MAP:
        return _read_map(data, position, depth)
    return _read_structure(data, position, tag)


def _unpack(form: str, data: bytes | memoryview, position: int) -> tuple[Any, int]:
    return struct.unpack_from(form, data, position)[0], position + struct.calcsize(form)


def _read_sized_bytes(data: bytes | memoryview, position: int) -> tuple[bytes | memoryview, int]:
    """Read a u32 length and that many bytes. Returns them with their end position."""
    (length,) = _U32.unpack_from(data, position)
    position += 4
    if length > len(data) - position:
        raise CorruptionError(f"a value of {length} bytes extends beyond the end of its block")
    return data[position : position + length], position + length


def _read_list(
    data: bytes | memoryview, position: int, tag: int, depth: int
) -> tuple[list[Any], int]:
    (count,) = _U32.unpack_from(data, position)
    position += 4
    if depth >= NESTED_LEVELS_MAX or count * (1 if tag == _LIST else 8) > len(data) - position:
        raise CorruptionError(f"a list of {count} elements extends beyond the end of its block")
    if tag == _LIST:
        values = []
        for _ in range(count):
            value, position = read_value(data, position, depth + 1)
            values.append(value)
        return values, position
    form = f"<{count}{'q' if tag == _INTS else 'd'}"
    return list(struct.unpack_from(form, data, position)), position + 8 * count


def _read_map(data: bytes | memoryview, position: int, depth: int) -> tuple[dict[str, Any], int]:
    (count,) = _U32.unpack_from(data, position)
    position += 4
    if depth >= NESTED_LEVELS_MAX or count > len(data) - position:
        raise CorruptionError(f"a map of {count} members extends beyond the end of its block")
    members = {}
    for _ in range(count):
        raw, position = _read_sized_bytes(data, position)
        members[str(raw, "utf-8", "surrogatepass")], position = read_value(
            data, position, depth + 1
        )
    return members, position


def _read_structure(data: bytes | memoryview, position: int, tag: int) -> tuple[Any, int]:
    """Decode a temporal value, point, vector or UUID whose ``tag`` has been read."""
    if tag == _DATE:
        ordinal, position = _unpack("<i", data, position)
        return _date_of(ordinal), position
    if tag == _TIME:
        ticks, position = _unpack("<q", data, position)
        zone, position = read_zone(data, position, 0, ticks)
        return driver.Time.from_ticks(ticks, zone), position
    if tag == _DATE_TIME:
        ordinal, ticks = struct.unpack_from("<iq", data, position)
        zone, position = read_zone(data, position + 12, ordinal, ticks)
        return driver.DateTime.combine(
            _date_of(ordinal), driver.Time.from_ticks(ticks, zone)
        ), position
    if tag == _DURATION:
        months, days, seconds, nanoseconds = struct.unpack_from("<qqqi", data, position)
        duration = driver.Duration(
            months=months, days=days, seconds=seconds, nanoseconds=nanoseconds
        )
        return duration, position + 28
    if tag == _POINT:
        srid, dimensions = struct.unpack_from("<HB", data, position)
        known = driver.POINT_CLASSES.get(srid)  # (class, number of dimensions)
        if known is None or known[1] != dimensions:
            raise CorruptionError(f"unknown coordinate system {srid} of {dimensions} dimensions")
        coordinates = struct.unpack_from(f"<{dimensions}d", data, position + 3)
        return known[0](coordinates), position + 3 + 8 * dimensions
    if tag == _VECTOR:
        kind = data[position]
        raw, position = _read_sized_bytes(data, position + 1)
        return NumberVector(kind, bytes(raw)), position
    if tag == _UUID:
        return UUID(bytes=bytes(data[position : position + 16])), position + 16
    raise CorruptionError(f"unknown tag {tag} of a property value; is it of a newer version?")
