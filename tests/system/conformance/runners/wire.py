"""Values on their way between the suite and its runners: as JSON that loses nothing.

null, true, false, strings and lists are themselves. Everything else is a map with one key, its
type: ``{"integer": "9223372036854775807"}``. Integers are text, since JavaScript reads numbers of
JSON as floats; floats are the 16 hexadecimal digits of their bits, so NaN and -0.0 survive.

    integer "12"   float "3ff0000000000000"   bytes "00ff"   map {key: value}   uuid "text"
    date [y, m, d]   local_time [h, m, s, ns]   time [h, m, s, ns, offset in seconds]
    local_datetime [y, m, d, h, m, s, ns]   datetime [y, m, d, h, m, s, ns, offset or zone's name]
    duration [months, days, seconds, ns], as text   point [srid, x, y(, z)], as bits
    vector [type, value...]
    node [id, labels, map]   relationship [id, type, start's id, end's id, map]   path [entity, ...]

The suite encodes what a scenario expects with this same file, and runners of other languages write
the same forms; so one comparison serves all. It runs under every version of the Python driver.
"""

import math
import struct
from datetime import timedelta
from typing import Any

import pytz
from neo4j.graph import Node, Path, Relationship
from neo4j.spatial import CartesianPoint, Point, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time

# The Python driver's names of vectors' types, and those of Cypher.
VECTORS = {
    "i8": "INT8",
    "i16": "INT16",
    "i32": "INT32",
    "i64": "INT64",
    "f32": "FLOAT32",
    "f64": "FLOAT64",
}
NAN_BITS = "7ff8000000000000"


def bits(value: float) -> str:
    return NAN_BITS if math.isnan(value) else struct.pack(">d", value).hex()


def from_bits(text: str) -> float:
    return float(struct.unpack(">d", bytes.fromhex(text))[0])


def encode(value: Any) -> Any:
    """What the driver gave, as JSON."""
    match value:
        case None | bool() | str():
            return value
        case int():
            return {"integer": str(value)}
        case float():
            return {"float": bits(value)}
        case bytes() | bytearray():
            return {"bytes": value.hex()}
        case Point():  # before tuple, which it is
            return {"point": [value.srid, *map(bits, value)]}
        case Duration():  # likewise
            return {"duration": list(map(str, value))}
        case list() | tuple():
            return [encode(item) for item in value]
        case dict():
            return {"map": {key: encode(item) for key, item in value.items()}}
        case DateTime():
            return _encode_datetime(value)
        case Date():
            return {"date": list(value.year_month_day)}
        case Time():
            clock = [value.hour, value.minute, int(value.second), value.nanosecond]
            if value.tzinfo is None:
                return {"local_time": clock}
            return {"time": [*clock, _seconds(value.tzinfo.utcoffset(None))]}
    return _encode_entity(value)


def _encode_datetime(value: Any) -> Any:
    fields = [value.year, value.month, value.day, value.hour, value.minute]
    fields += [int(value.second), value.nanosecond]
    if value.tzinfo is None:
        return {"local_datetime": fields}
    name = getattr(value.tzinfo, "zone", None) or getattr(value.tzinfo, "key", None)
    if name is None or (name == "UTC" and value.tzinfo is pytz.UTC):
        return {"datetime": [*fields, _seconds(value.utcoffset())]}
    return {"datetime": [*fields, name]}


def _seconds(offset: timedelta) -> int:
    return round(offset.total_seconds())


def _encode_entity(value: Any) -> Any:
    match value:
        case Node():
            return {"node": [_id(value), sorted(value.labels), _properties(value)]}
        case Relationship():
            ends = [_id(node) for node in value.nodes]
            return {"relationship": [_id(value), value.type, *ends, _properties(value)]}
        case Path():
            entities: list[Any] = [value.nodes[0]]
            for step, node in zip(value.relationships, value.nodes[1:], strict=True):
                entities += [step, node]
            return {"path": [encode(entity) for entity in entities]}
    if type(value).__name__ == "UUID":
        return {"uuid": str(value)}
    if type(value).__name__ == "Vector":
        return {"vector": [VECTORS[value.dtype.value], *map(encode, value.to_native())]}
    raise TypeError(f"no form for {value!r}")


def _id(entity: Any) -> str:
    return str(getattr(entity, "element_id", None) or entity.id)


def _properties(entity: Any) -> Any:
    return {key: encode(value) for key, value in entity.items()}


def decode(form: Any) -> Any:
    """What the driver is to be given, from JSON."""
    if isinstance(form, list):
        return [decode(item) for item in form]
    if not isinstance(form, dict):
        return form
    ((kind, value),) = form.items()
    return _DECODERS[kind](value)


def _point(value: list[Any]) -> Any:
    srid, *ordinates = value
    return (WGS84Point if srid in (4326, 4979) else CartesianPoint)(map(from_bits, ordinates))


def _time(value: list[int]) -> Any:
    *clock, offset = value
    return Time(*clock, tzinfo=pytz.FixedOffset(offset // 60))


def _datetime(value: list[Any]) -> Any:
    *fields, zone = value
    if isinstance(zone, str):
        return pytz.timezone(zone).localize(DateTime(*fields))
    return DateTime(*fields, tzinfo=pytz.FixedOffset(zone // 60))


def _duration(value: list[str]) -> Any:
    months, days, seconds, nanoseconds = map(int, value)
    return Duration(months=months, days=days, seconds=seconds, nanoseconds=nanoseconds)


def _uuid(value: str) -> Any:
    import uuid

    return uuid.UUID(value)


def _vector(value: list[Any]) -> Any:
    from neo4j.vector import Vector  # of the driver's line 6

    kind, *items = value
    short = next(short for short, name in VECTORS.items() if name == kind)
    return Vector.from_native([decode(item) for item in items], short)


_DECODERS = {
    "integer": int,
    "float": from_bits,
    "bytes": bytes.fromhex,
    "map": lambda value: {key: decode(item) for key, item in value.items()},
    "date": lambda value: Date(*value),
    "local_time": lambda value: Time(*value),
    "time": _time,
    "local_datetime": lambda value: DateTime(*value),
    "datetime": _datetime,
    "duration": _duration,
    "point": _point,
    "uuid": _uuid,
    "vector": _vector,
}
