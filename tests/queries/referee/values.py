"""Values of the engine and of the driver as text: equal if type and content are."""

import re
from datetime import timedelta, timezone, tzinfo
from math import isclose
from typing import Any

import neo4j.graph
from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time
from neo4j.vector import Vector

from rayft.graph import values

__all__ = ["for_driver", "nearly_equal", "text"]

_INEXACT = re.compile(
    r"-?\d+\.\d+(?:e[+-]?\d+)?|-?\d+e[+-]?\d+"
    r"|duration\((?P<months>-?\d+), (?P<days>-?\d+), (?P<seconds>-?\d+), (?P<nanos>-?\d+)\)"
)
_TOLERANCES = {64: 1e-13, 32: 1e-5}  # by the bits of a float
_SECONDS = 2_629_746, 86_400, 1  # of a month, a day and a second


def text(value: Any) -> str:
    """Ids are left out, for they differ between databases."""
    match value:
        case str() | bool() | int() | float() | None:
            return repr(value)
        case dict():
            return "{" + ", ".join(f"{k}: {text(v)}" for k, v in sorted(value.items())) + "}"
        case Point():
            return f"point({value.srid}; {', '.join(repr(float(c)) for c in value)})"
        case Duration():
            return f"duration{tuple(value)}"
        case list() | tuple():
            return "[" + ", ".join(map(text, value)) + "]"
        case Vector() | values.NumberVector():
            return str(value).replace(" NOT NULL", "")
        case DateTime() | Time():
            offset, zone = value.utcoffset(), _zone(value)
            local = value.replace(tzinfo=None).iso_format()
            return f"{type(value).__name__}({local}, {offset}, {zone})"
        case Date():
            return f"Date({value.iso_format()})"
    return _entity(value)


class _Offset(tzinfo):
    """An offset without a name, whose methods take the driver's values."""

    def __init__(self, offset: timedelta) -> None:
        self._offset = offset

    def utcoffset(self, moment: Any) -> timedelta:
        return self._offset


def for_driver(value: Any) -> Any:
    """A value of the engine as a parameter of the driver."""
    match value:
        case dict():
            return {key: for_driver(item) for key, item in value.items()}
        case list():
            return [for_driver(item) for item in value]
        case DateTime() | Time() if isinstance(value.tzinfo, timezone):
            return value.replace(tzinfo=_Offset(value.tzinfo.utcoffset(None)))
    return value


def _zone(value: Any) -> str | None:
    """The name of a zone: the engine's zones have another attribute for it than the driver's."""
    name = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)
    return None if name == "UTC" else name


def _entity(value: Any) -> str:
    match value:
        case values.Node():
            return _node(value.labels, value.properties)
        case neo4j.graph.Node():
            return _node(value.labels, dict(value))
        case values.Relationship():
            return f"[:{value.type} {text(value.properties)}]"
        case neo4j.graph.Relationship():
            return f"[:{value.type} {text(dict(value))}]"
        case values.Path() | neo4j.graph.Path():
            nodes = [text(node) for node in value.nodes]
            steps = [text(relationship) for relationship in value.relationships]
            return "path " + " ".join([*map("".join, zip(nodes, steps, strict=False)), nodes[-1]])
    return f"{type(value).__name__} {value}"


def _node(labels: Any, properties: dict[str, Any]) -> str:
    return f"({''.join(f':{label}' for label in sorted(labels))} {text(properties)})"


def nearly_equal(shown: str, other: str, *, bits: int = 64) -> bool:
    """Whether two texts differ in nothing but the last digits of floats and of durations."""
    if _INEXACT.sub("#", shown) != _INEXACT.sub("#", other):
        return False
    pairs = zip(_INEXACT.finditer(shown), _INEXACT.finditer(other), strict=True)
    return all(_close(*pair, _TOLERANCES[bits]) for pair in pairs)


def _close(number: re.Match[str], other: re.Match[str], tolerance: float) -> bool:
    if number["months"] is None or other["months"] is None:
        return isclose(
            float(number[0]), float(other[0]), rel_tol=tolerance, abs_tol=tolerance / 100
        )
    *parts, nanos = map(int, number.groups())
    *others, other_nanos = map(int, other.groups())
    whole = sum(abs(part) * seconds for part, seconds in zip(parts, _SECONDS, strict=True))
    apart = abs((parts[2] - others[2]) * 10**9 + nanos - other_nanos)
    if parts[1] != others[1]:  # a day, and what is a nanosecond short of one
        days = (parts[1] - others[1]) * _SECONDS[1] + parts[2] - others[2]
        return parts[0] == others[0] and abs(days * 10**9 + nanos - other_nanos) == 1
    # A float of 64 bits has 16 digits for the whole duration.
    return parts[:2] == others[:2] and apart < max(1_000, whole // 10**6)
