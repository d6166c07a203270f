"""Converts graph, temporal and spatial values to and from PackStream structures.

The tag says what a structure is; :class:`~bolt.versions.Dialect` says which of two shapes it has.

    tag      value          fields
    4E  N    Node           id, labels, properties [, element id]
    52  R    Relationship   id, start, end, type, properties [, element id, start's, end's]
    72  r    in a path      id, type, properties [, element id]
    50  P    Path           distinct nodes, distinct relationships, indices
    44  D    Date           days since 1970-01-01
    54  T    Time           nanoseconds since midnight, offset in seconds
    74  t    local Time     nanoseconds since midnight
    49  I    DateTime       UTC seconds, nanoseconds, offset in seconds   (46 F: local seconds)
    69  i    DateTime       UTC seconds, nanoseconds, zone name           (66 f: local seconds)
    64  d    local DateTime local seconds, nanoseconds
    45  E    Duration       months, days, seconds, nanoseconds
    58  X    point          srid, x, y
    59  Y    point          srid, x, y, z
    56  V    vector         type of its numbers, the numbers big-endian: both as bytes
    3F  ?    unsupported    name of the type, Bolt's version that has it, {message}

A path's indices come in pairs: which relationship (counted from 1, negative if walked against its
direction), then which node (counted from 0) it leads to.

As with Neo4j, a client that does not support vectors or UUIDs gets a placeholder: the "unsupported"
structure from Bolt 6.0 on, and before that a map (``originalType``, ``reason``).

Zones: a fixed offset is read as ``datetime.timezone``, as the engine makes it. A named zone is
read as ``pytz``'s, whose instances keep which of its two offsets an ambiguous local time has; the
engine and the driver take them. Values with ``zoneinfo`` zones are written as well. Offsets are
worked out here, because ``neo4j.time`` allows whole minutes only while Bolt and historical time
zones have offsets with seconds.

Source: https://neo4j.com/docs/bolt/current/bolt/structure-semantics/.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cache, lru_cache, partial
from typing import Any

import pytz  # type: ignore[import-untyped]

from rayft.bolt.errors import EncodingError, ParameterError
from rayft.bolt.packer import FieldsFunction, Packer, pack
from rayft.bolt.packstream import Structure, StructureHook
from rayft.bolt.versions import Dialect
from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship
from rayft.graph.values.element_ids import database_of, node_element_id
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.points import checked_coordinates
from rayft.graph.values.temporal.values import (
    PinnedZone,
    by_installed_rules,
    date_time_of_instant,
    installed_zone,
    named_zone,
)

_Fields = tuple[int, tuple[Any, ...]]

_NODE = 0x4E
_RELATIONSHIP = 0x52
_UNBOUND = 0x72
_PATH = 0x50
_DATE = 0x44
_TIME = 0x54
_LOCAL_TIME = 0x74
_LOCAL_DATETIME = 0x64
_DURATION = 0x45
_DATETIME = 0x49
_DATETIME_ZONE = 0x69
_DATETIME_LEGACY = 0x46
_DATETIME_ZONE_LEGACY = 0x66
_POINT_2D = 0x58
_POINT_3D = 0x59
_VECTOR = 0x56
_UNSUPPORTED = 0x3F

_UNIX_EPOCH_ORDINAL = 719_163  # the day number of 1970-01-01, where 0001-01-01 is 1
_ORDINAL_MAX = 3_652_059  # the day number of 9999-12-31
_NANOS = 1_000_000_000
_DAY_SECONDS = 86_400
_OFFSET_SECONDS_MAX = 18 * 3600  # the limit of Neo4j and of the engine


# --- writing -----------------------------------------------------------------------------------


@cache
def packer_for(dialect: Dialect) -> Packer:
    """Return the packer that encodes all of the engine's values in ``dialect``."""
    nodes = _node_fields if dialect.element_ids else _node_fields_4
    unbound = _unbound_fields if dialect.element_ids else _unbound_fields_4
    structures: dict[type, FieldsFunction] = {
        Node: nodes,
        Relationship: _relationship_fields if dialect.element_ids else _relationship_fields_4,
        _Unbound: lambda value: unbound(value.relationship),
        Path: _path_fields,
    }
    substitutes: dict[type, Callable[[Any], Any]] = {}
    if dialect.vectors:
        structures[NumberVector] = _vector_fields
    else:
        substitutes[NumberVector] = _placeholder
    if not dialect.uuids:
        substitutes[UUID] = _unsupported_uuid if dialect.vectors else _placeholder
    return Packer(structures, substitutes, partial(_driver_structures, dialect))


def _driver_structures(dialect: Dialect) -> dict[type, FieldsFunction]:
    return {
        driver.Date: lambda value: (_DATE, (value.to_ordinal() - _UNIX_EPOCH_ORDINAL,)),
        driver.Time: _time_fields,
        driver.DateTime: _datetime_fields if dialect.utc else _datetime_fields_legacy,
        driver.Duration: _duration_fields,
        driver.Point: _point_fields,
    }


def _duration_fields(value: driver.Duration) -> _Fields:
    """A duration's fields, with non-negative nanoseconds as Neo4j sends them."""
    months, days, seconds, nanoseconds = value
    more, nanoseconds = divmod(nanoseconds, _NANOS)
    return _DURATION, (months, days, seconds + more, nanoseconds)


def _node_fields(node: Node) -> _Fields:
    return _NODE, (node.id, node.labels, node.properties, node.element_id)


def _node_fields_4(node: Node) -> _Fields:
    return _NODE, (node.id, node.labels, node.properties)


def _relationship_fields(rel: Relationship) -> _Fields:
    start = rel.start
    end = rel.end
    database = rel.database
    ids = (rel.element_id, node_element_id(database, start), node_element_id(database, end))
    return _RELATIONSHIP, (rel.id, start, end, rel.type, rel.properties, *ids)


def _relationship_fields_4(rel: Relationship) -> _Fields:
    return _RELATIONSHIP, (rel.id, rel.start, rel.end, rel.type, rel.properties)


def _unbound_fields(rel: Relationship) -> _Fields:
    return _UNBOUND, (rel.id, rel.type, rel.properties, rel.element_id)


def _unbound_fields_4(rel: Relationship) -> _Fields:
    return _UNBOUND, (rel.id, rel.type, rel.properties)


class _Unbound:
    """A relationship inside a path. It is sent without its end nodes, which the path implies."""

    __slots__ = ("relationship",)

    def __init__(self, relationship: Relationship) -> None:
        self.relationship = relationship


def _path_fields(path: Path) -> _Fields:
    if len(path.nodes) != len(path.relationships) + 1:
        raise EncodingError("a path must have one node more than it has relationships")
    nodes: dict[int, int] = {path.nodes[0].id: 0}
    distinct_nodes = [path.nodes[0]]
    relationships: dict[int, int] = {}
    distinct_relationships: list[_Unbound] = []
    indices: list[int] = []
    at = path.nodes[0].id
    for rel, node in zip(path.relationships, path.nodes[1:], strict=True):
        position = relationships.setdefault(rel.id, len(relationships) + 1)
        if position > len(distinct_relationships):
            distinct_relationships.append(_Unbound(rel))
        place = nodes.setdefault(node.id, len(nodes))
        if place == len(distinct_nodes):
            distinct_nodes.append(node)
        if (rel.start, rel.end) == (at, node.id):
            indices += (position, place)
        elif (rel.end, rel.start) == (at, node.id):
            indices += (-position, place)
        else:
            raise EncodingError(f"relationship {rel.id} of a path does not join its two nodes")
        at = node.id
    return _PATH, (distinct_nodes, distinct_relationships, indices)


def _offset_seconds(zone: tzinfo, moment: datetime | None) -> int:
    """The zone's UTC offset in seconds at the local time ``moment`` (None for a fixed zone)."""
    offset = zone.utcoffset(None if moment is None else moment.replace(tzinfo=zone))
    if offset is None:
        raise EncodingError(f"time zone {zone} gives no offset: use a fixed offset for a time")
    if offset.microseconds:
        raise EncodingError(f"time zone {zone} has an offset with a fraction of a second")
    return offset.days * _DAY_SECONDS + offset.seconds


def _moment(value: driver.DateTime) -> datetime:
    hour, minute, second, _ = value.hour_minute_second_nanosecond
    return datetime(*value.year_month_day, hour, minute, second)


def _time_fields(value: driver.Time) -> _Fields:
    if value.tzinfo is None:
        return _LOCAL_TIME, (value.ticks,)
    return _TIME, (value.ticks, _offset_seconds(value.tzinfo, None))


def _local_seconds(value: driver.DateTime) -> tuple[int, int]:
    hour, minute, second, nanosecond = value.hour_minute_second_nanosecond
    days = value.to_ordinal() - _UNIX_EPOCH_ORDINAL
    return days * _DAY_SECONDS + hour * 3600 + minute * 60 + second, nanosecond


def _zone_name(zone: tzinfo) -> str | None:
    if isinstance(zone, PinnedZone) and installed_zone(zone.key) is None:
        return None  # the gateway has the same rules, and could not decode the name
    name = getattr(zone, "zone", None) or getattr(zone, "key", None)
    return name if isinstance(name, str) else None


def _datetime_fields(value: driver.DateTime) -> _Fields:
    seconds, nanoseconds = _local_seconds(value)
    zone = value.tzinfo
    if zone is None:
        return _LOCAL_DATETIME, (seconds, nanoseconds)
    if type(zone) is timezone:
        offset = _offset_seconds(zone, None)
        return _DATETIME, (seconds - offset, nanoseconds, offset)
    offset = _offset_seconds(zone, _moment(value))
    name = _zone_name(zone)
    if name is not None:
        return _DATETIME_ZONE, (seconds - offset, nanoseconds, name)
    return _DATETIME, (seconds - offset, nanoseconds, offset)


def _datetime_fields_legacy(value: driver.DateTime) -> _Fields:
    value = by_installed_rules(value)  # the client derives the instant from the local time
    seconds, nanoseconds = _local_seconds(value)
    zone = value.tzinfo
    if zone is None:
        return _LOCAL_DATETIME, (seconds, nanoseconds)
    name = _zone_name(zone)
    if name is not None:
        return _DATETIME_ZONE_LEGACY, (seconds, nanoseconds, name)
    return _DATETIME_LEGACY, (seconds, nanoseconds, _offset_seconds(zone, _moment(value)))


def _point_fields(point: driver.Point) -> _Fields:
    srid = point.srid
    size = len(point)
    if srid is None or size not in (2, 3):
        raise EncodingError(f"a point of {size} coordinates and SRID {srid} cannot be sent")
    return (_POINT_2D if size == 2 else _POINT_3D), (srid, *point)


def _vector_fields(vector: NumberVector) -> _Fields:
    return _VECTOR, (_VECTOR_MARKERS[vector.kind], vector.big_endian())


def _placeholder(value: NumberVector | UUID) -> dict[str, str]:
    """A placeholder for a value that the client cannot read; see ``unreadable``."""
    if isinstance(value, UUID):
        kind = f'UUID("{value}")'
    else:
        bits = "64" if value.coordinate_type in ("INTEGER", "FLOAT") else ""
        kind = f"VECTOR({len(value)}, {value.coordinate_type}{bits})"
    return {"originalType": kind, "reason": "UNKNOWN_TYPE"}


def _unsupported_uuid(value: UUID) -> Structure:
    return Structure(_UNSUPPORTED, ("UUID", 6, 1, {"message": f"the value is {value}"}))


# Byte sequences that occur only in placeholders for unsupported values.
_PLACEHOLDER = pack({"reason": "UNKNOWN_TYPE"})[1:]
_UNSUPPORTED_UUID = pack(Structure(_UNSUPPORTED, ("UUID", 6, 1, {})))[:-1]


def unreadable(records: bytes, dialect: Dialect) -> bool:
    """Whether records contain a placeholder for a value that their client cannot read."""
    if dialect.uuids:
        return False
    return (_UNSUPPORTED_UUID if dialect.vectors else _PLACEHOLDER) in records


# --- reading -----------------------------------------------------------------------------------


def parameter_hook(dialect: Dialect) -> StructureHook:
    """A hook that decodes a client's temporal and spatial values, or raises ``ParameterError``."""
    return _scalar_hook(dialect.utc, dialect.vectors, True)


@cache
def _scalar_hook(utc: bool, vectors: bool, given: bool = False) -> StructureHook:
    """Build the hook that decodes temporal and spatial values.

    ``given`` says that the values come from a client, so the coordinates of points are validated.
    """
    readers = dict(_SCALARS)
    if given:
        for tag in (_POINT_2D, _POINT_3D):
            readers[tag] = (_read_given_point, readers[tag][1])
    if vectors:
        readers[_VECTOR] = (_read_vector, (bytes, bytes))
    readers.update(_DATETIMES_UTC if utc else _DATETIMES_LEGACY)

    def hook(tag: int, fields: list[Any]) -> Any:
        try:
            reader, kinds = readers[tag]
        except KeyError:
            raise ParameterError(_refusal(tag)) from None
        if tuple(map(type, fields)) != kinds:
            expected = ", ".join(kind.__name__ for kind in kinds)
            raise ParameterError(f"structure {tag:02x} needs the fields ({expected})")
        try:
            return reader(*fields)
        except (ValueError, OverflowError) as error:
            raise ParameterError(f"structure {tag:02x} is out of range: {error}") from None

    return hook


def _refusal(tag: int) -> str:
    if tag in (_NODE, _RELATIONSHIP, _UNBOUND, _PATH):
        return (
            "nodes, relationships and paths cannot be parameters: pass an id or properties instead"
        )
    if tag in (_DATETIME, _DATETIME_ZONE, _DATETIME_LEGACY, _DATETIME_ZONE_LEGACY):
        return f"DateTime structure {tag:02x} belongs to another protocol version than negotiated"
    return f"structure with tag {tag:02x} is not known in this protocol version"


@lru_cache(maxsize=16_384)
def _read_date(days: int) -> driver.Date:
    ordinal = days + _UNIX_EPOCH_ORDINAL
    if not 1 <= ordinal <= _ORDINAL_MAX:
        raise ValueError("a date must be between the years 1 and 9999")
    return driver.Date.from_ordinal(ordinal)


def _offset_zone(offset: int) -> tzinfo:
    if abs(offset) > _OFFSET_SECONDS_MAX:
        raise ValueError(f"an offset of {offset} seconds is more than 18 hours")
    return UTC if offset == 0 else timezone(timedelta(seconds=offset))


def _read_time(nanoseconds: int, offset: int) -> driver.Time:
    return driver.Time.from_ticks(nanoseconds, _offset_zone(offset))


def _read_local_datetime(
    seconds: int, nanoseconds: int, zone: tzinfo | None = None
) -> driver.DateTime:
    more, nanoseconds = divmod(nanoseconds, _NANOS)  # some clients send more than 10**9 nanoseconds
    days, second = divmod(seconds + more, _DAY_SECONDS)
    time = driver.Time.from_ticks(second * _NANOS + nanoseconds, zone)
    return driver.DateTime.combine(_read_date(days), time)


def _read_datetime(seconds: int, nanoseconds: int, offset: int) -> driver.DateTime:
    return _read_local_datetime(seconds + offset, nanoseconds, _offset_zone(offset))


def _read_datetime_legacy(seconds: int, nanoseconds: int, offset: int) -> driver.DateTime:
    return _read_local_datetime(seconds, nanoseconds, _offset_zone(offset))


# Some clients send an offset such as +01:00 as the zone's name, and Neo4j accepts that.
_OFFSET = re.compile(r"([+-])(\d\d)(?::?(\d\d)(?::?(\d\d))?)?")


def _named_offset(name: str) -> int | None:
    """Parse a zone name such as +01:00 to seconds; None if it names a real zone."""
    if name == "Z":
        return 0
    if (match := _OFFSET.fullmatch(name)) is None:
        return None
    hours, minutes, seconds = (int(part or 0) for part in match.groups()[1:])
    offset = hours * 3600 + minutes * 60 + seconds
    return -offset if match[1] == "-" else offset


def _named_zone(name: str) -> Any:
    # Check the name first, because pytz would search its files for an unknown one.
    if name not in pytz.all_timezones_set:
        raise ValueError(f"time zone {name[:64]!r} is not known")
    return pytz.timezone(name)


def _native(seconds: int) -> datetime:
    return datetime(1970, 1, 1) + timedelta(seconds=seconds)


def _corrects(exact: datetime, by_pytz: datetime) -> bool:
    """Whether ``pytz``, which knows only the years from 1901 to 2037, has a wrong offset.

    ``pytz`` also rounds local mean time to minutes. That does not count as wrong, since
    ``neo4j.time`` needs whole minutes.
    """
    offset = exact.utcoffset()
    return offset != by_pytz.utcoffset() and offset is not None and not offset.seconds % 60


def _read_datetime_zone(seconds: int, nanoseconds: int, name: str) -> driver.DateTime:
    if (fixed := _named_offset(name)) is not None:
        return _read_datetime(seconds, nanoseconds, fixed)
    more, nanoseconds = divmod(nanoseconds, _NANOS)
    local = _named_zone(name).fromutc(_native(seconds + more))
    offset = local.utcoffset()
    zone = named_zone(name)
    if _corrects(zone.fromutc(_native(seconds + more).replace(tzinfo=zone)), local):
        return date_time_of_instant((seconds + more) * _NANOS + nanoseconds, zone)
    return _read_local_datetime(
        seconds + more + offset.days * _DAY_SECONDS + offset.seconds, nanoseconds, local.tzinfo
    )


def _read_datetime_zone_legacy(seconds: int, nanoseconds: int, name: str) -> driver.DateTime:
    """Decode a zoned date-time that is given in local seconds.

    Local seconds are ambiguous in a repeated hour, for which standard time is chosen. A time that
    the clocks skip is moved forward by the length of the gap.
    """
    if (fixed := _named_offset(name)) is not None:
        return _read_datetime_legacy(seconds, nanoseconds, fixed)
    more, nanoseconds = divmod(nanoseconds, _NANOS)
    zone = _named_zone(name)
    moment = _native(seconds + more)
    local = zone.normalize(zone.localize(moment, is_dst=False))
    passes = [moment.replace(tzinfo=named_zone(name), fold=fold) for fold in (0, 1)]
    if _corrects(later := max(passes, key=datetime.timestamp), local):
        return _read_datetime_zone(round(later.timestamp()), nanoseconds, name)
    skipped = (local.replace(tzinfo=None) - moment) // timedelta(seconds=1)
    return _read_local_datetime(seconds + more + skipped, nanoseconds, local.tzinfo)


def _read_duration(months: int, days: int, seconds: int, nanoseconds: int) -> driver.Duration:
    return driver.Duration(months=months, days=days, seconds=seconds, nanoseconds=nanoseconds)


def _read_point(srid: int, *coordinates: float) -> driver.Point:
    try:
        kind, size = driver.POINT_CLASSES[srid]
    except KeyError:
        known = ", ".join(map(str, driver.POINT_CLASSES))
        raise ValueError(f"SRID {srid} is not one of {known}") from None
    if size != len(coordinates):
        raise ValueError(f"SRID {srid} takes {size} coordinates, not {len(coordinates)}")
    return kind(coordinates)


def _read_given_point(srid: int, *coordinates: float) -> driver.Point:
    point = _read_point(srid, *coordinates)
    return type(point)(
        checked_coordinates(coordinates, geographic=isinstance(point, driver.WGS84Point))
    )


# The marker of each coordinate type, in the order of ``COORDINATE_TYPES``.
_VECTOR_MARKERS = (b"\xc8", b"\xc9", b"\xca", b"\xcb", b"\xc6", b"\xc1")


def _read_vector(marker: bytes, data: bytes) -> NumberVector:
    if marker not in _VECTOR_MARKERS:
        raise ValueError(f"{marker[:4].hex()} is not a valid marker for a vector's element type")
    return NumberVector.from_big_endian(_VECTOR_MARKERS.index(marker), data)


_Reader = tuple[Callable[..., Any], tuple[type, ...]]
_SCALARS: dict[int, _Reader] = {
    _DATE: (_read_date, (int,)),
    _TIME: (_read_time, (int, int)),
    _LOCAL_TIME: (lambda ticks: driver.Time.from_ticks(ticks), (int,)),
    _LOCAL_DATETIME: (_read_local_datetime, (int, int)),
    _DURATION: (_read_duration, (int, int, int, int)),
    _POINT_2D: (_read_point, (int, float, float)),
    _POINT_3D: (_read_point, (int, float, float, float)),
}
_DATETIMES_UTC: dict[int, _Reader] = {
    _DATETIME: (_read_datetime, (int, int, int)),
    _DATETIME_ZONE: (_read_datetime_zone, (int, int, str)),
}
_DATETIMES_LEGACY: dict[int, _Reader] = {
    _DATETIME_LEGACY: (_read_datetime_legacy, (int, int, int)),
    _DATETIME_ZONE_LEGACY: (_read_datetime_zone_legacy, (int, int, str)),
}


@cache
def graph_hook(dialect: Dialect) -> StructureHook:
    """A hook that decodes a server's values, including nodes, relationships and paths.

    The hook raises ``ParameterError`` for a structure that no server of ours writes.
    """
    scalars = _scalar_hook(dialect.utc, dialect.vectors)
    extra = 1 if dialect.element_ids else 0

    def hook(tag: int, fields: list[Any]) -> Any:
        size = len(fields)
        if tag == _NODE and size == 3 + extra and type(fields[1]) is list:
            return Node(fields[0], tuple(fields[1]), fields[2], *_database(fields[3:]))
        if tag == _RELATIONSHIP and size == 5 + 3 * extra:
            ends = (fields[1], fields[2])
            return Relationship(fields[0], fields[3], *ends, fields[4], *_database(fields[5:6]))
        if tag == _UNBOUND and size == 3 + extra:
            return fields
        if tag == _PATH and size == 3:
            return _read_path(*fields)
        return scalars(tag, fields)

    return hook


def _database(element_ids: list[Any]) -> tuple[str, ...]:
    """The database named in a structure's element id; empty if it has no element id."""
    if not all(type(element_id) is str for element_id in element_ids):
        raise ParameterError("an element id is not a string")
    return tuple(map(database_of, element_ids))


def _read_path(nodes: list[Node], relationships: list[list[Any]], indices: list[int]) -> Path:
    """Decode a path. The sign of a relationship's index gives its direction within the path."""
    try:
        walked = [nodes[0]]
        if len(indices) % 2 or any(place < 0 for place in indices[1::2]) or 0 in indices[::2]:
            raise ValueError
        steps: list[Relationship] = []
        for position, place in zip(indices[::2], indices[1::2], strict=True):
            before, after = walked[-1], nodes[place]
            id_, type_, properties = relationships[abs(position) - 1][:3]
            start, end = (before, after) if position > 0 else (after, before)
            steps.append(Relationship(id_, type_, start.id, end.id, properties, start.database))
            walked.append(after)
    except LookupError, ValueError, TypeError, AttributeError:
        raise ParameterError("a path's indices do not fit its nodes and relationships") from None
    return Path(tuple(walked), tuple(steps))
