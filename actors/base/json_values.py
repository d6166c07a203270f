"""Converts values of the engine or the Neo4j driver to plain JSON.

Dates and other values that JSON lacks become text, and vectors become lists. Points become maps in
files and in the shell. Neo4j's Query API formats points as text, and leaves out the names of time
zones (https://neo4j.com/docs/query-api/current/plain-json/).
"""

import math
from base64 import b64encode
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final

from rayft.graph.cypher.runtime.value_arithmetic import float_text
from rayft.graph.cypher.syntax.literals import scalar_text
from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship
from rayft.graph.values.element_ids import node_element_id
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import is_driver_vector
from rayft.graph.values.temporal.values import temporal_text


def json_value(value: Any, query_api: bool = False) -> Any:
    """Convert a value to the types that ``json.dumps`` takes."""
    if type(value) in _UNCHANGED:
        return value
    convert = _converters().get(type(value)) or next(
        f for t, f in _converters().items() if isinstance(value, t)
    )
    return convert(value, query_api)


def query_api_value(value: Any) -> Any:
    """Convert a value to the plain JSON of the Query API."""
    if type(value) in _UNCHANGED:
        return value
    return _converters().get(type(value), json_value)(value, True)


def _list(value: Any, query_api: bool) -> list[Any]:
    return [each if type(each) in _UNCHANGED else json_value(each, query_api) for each in value]


def _map(value: Any, query_api: bool) -> dict[str, Any]:
    return {k: v if type(v) in _UNCHANGED else json_value(v, query_api) for k, v in value.items()}


def _node(node: Any, query_api: bool) -> dict[str, Any]:
    labels = list(node.labels) if query_api else sorted(node.labels)
    return {"elementId": node.element_id, "labels": labels, "properties": _map(node, query_api)}


def _relationship(relationship: Any, query_api: bool) -> dict[str, Any]:
    start, end = end_ids(relationship)
    ends = {"startNodeElementId": start, "endNodeElementId": end}
    kind = {"type": relationship.type}
    middle = ends | kind if query_api else kind | ends
    return {
        "elementId": relationship.element_id,
        **middle,
        "properties": _map(relationship, query_api),
    }


def _temporal(value: Any, query_api: bool) -> str:
    return temporal_text(value).partition("[")[0] if query_api else temporal_text(value)


def _point(point: driver.Point, query_api: bool) -> Any:
    if query_api:
        return well_known_text(point)
    return {**dict(zip("xyz", map(float, point), strict=False)), "srid": point.srid}


_UNCHANGED: Final = frozenset((type(None), bool, int, str))


@cache
def _converters() -> dict[type, Callable[[Any, bool], Any]]:
    """The function that converts each type. Any other type is converted as its first base here."""
    return {
        Relationship: _relationship,
        Node: _node,
        Path: lambda path, api: _list(path_steps(path), api),
        **dict.fromkeys(driver.TEMPORALS, _temporal),
        **dict.fromkeys((driver.Point, driver.CartesianPoint, driver.WGS84Point), _point),
        **dict.fromkeys((bytes, bytearray), lambda value, _: b64encode(value).decode()),
        **dict.fromkeys((dict, Mapping), _map),
        list: _list,
        float: lambda value, _: value if math.isfinite(value) else scalar_text(value),
        NumberVector: lambda value, _: value.to_native(),
        UUID: lambda value, _: str(value),
        object: lambda value, api: (
            _list(value.to_native(), api) if is_driver_vector(value) else str(value)
        ),
    }


def end_ids(relationship: Relationship) -> list[str]:
    """The element ids of a relationship's nodes."""
    return [
        node_element_id(relationship.database, end)
        for end in (relationship.start, relationship.end)
    ]


def path_steps(path: Path) -> list[Any]:
    """The nodes and relationships of a path, alternating."""
    steps: list[Any] = [path.nodes[0]]
    for pair in zip(path.relationships, path.nodes[1:], strict=True):
        steps += pair
    return steps


def well_known_text(point: driver.Point) -> str:
    """Format a point in the extended well-known text of PostGIS."""
    numbers = " ".join(float_text(float(number)) for number in point)
    return f"SRID={point.srid};POINT {'Z ' if len(point) == 3 else ''}({numbers})"
