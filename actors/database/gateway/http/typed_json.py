"""Converts values to and from the typed JSON of Neo4j's Query API.

Typed JSON tags each value with its type, as in ``{"$type": "Integer", "_value": "1"}``, so that no
information is lost. It is used for both results and parameters.

Source: https://neo4j.com/docs/query-api/current/typed-json/.
"""

import re
from base64 import b64decode
from collections.abc import Callable
from datetime import UTC
from functools import cache
from typing import Any

from rayft.actors.base.json_values import end_ids, json_value, path_steps, well_known_text
from rayft.graph.cypher.runtime.value_arithmetic import float_text
from rayft.graph.errors import GraphError
from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship
from rayft.graph.values.driver_types import (
    CartesianPoint,
    Date,
    DateTime,
    Duration,
    Point,
    Time,
    WGS84Point,
)
from rayft.graph.values.element_ids import database_of
from rayft.graph.values.temporal.values import temporal_text, zone_name

# The Query API's names for vector coordinate types, in the order of ``COORDINATE_TYPES``.
_COORDINATES = ("INT8", "INT16", "INT32", "INT64", "FLOAT32", "FLOAT64")


class ValueRefused(Exception):
    """A parameter in typed JSON is not valid."""


def typed(value: Any) -> dict[str, Any]:
    """Convert a value of the engine to typed JSON, with ``$type`` and ``_value``."""
    name, write = _TYPED[type(value)]
    return {"$type": name if isinstance(name, str) else name(value), "_value": write(value)}


def _typed_map(value: dict[str, Any]) -> dict[str, Any]:
    return {key: typed(item) for key, item in value.items()}


def _time_type(value: Time) -> str:
    return "LocalTime" if value.tzinfo is None else "Time"


def _datetime_type(value: DateTime) -> str:
    if value.tzinfo is None:
        return "LocalDateTime"
    return "OffsetDateTime" if zone_name(value.tzinfo) is None else "ZonedDateTime"


def _typed_node(node: Node) -> dict[str, Any]:
    return {
        "_element_id": node.element_id,
        "_labels": list(node.labels),
        "_properties": _typed_map(node.properties),
    }


def _typed_relationship(found: Relationship) -> dict[str, Any]:
    start, end = end_ids(found)
    return {
        "_element_id": found.element_id,
        "_start_node_element_id": start,
        "_end_node_element_id": end,
        "_type": found.type,
        "_properties": _typed_map(found.properties),
    }


def _typed_vector(value: NumberVector) -> dict[str, Any]:
    coordinates = [str(number) for number in value.to_native()]
    return {"coordinatesType": _COORDINATES[value.kind], "coordinates": coordinates}


def _itself(value: Any) -> Any:
    return value


# For each type: its name (or a function from a value to the name), and the value's encoder.
_TYPED: dict[type, tuple[str | Callable[[Any], str], Callable[[Any], Any]]] = {
    type(None): ("Null", _itself),
    bool: ("Boolean", _itself),
    int: ("Integer", str),
    float: ("Float", float_text),
    str: ("String", _itself),
    bytes: ("Base64", json_value),
    list: ("List", lambda value: [typed(item) for item in value]),
    dict: ("Map", _typed_map),
    Date: ("Date", temporal_text),
    Time: (_time_type, temporal_text),
    DateTime: (_datetime_type, temporal_text),
    Duration: ("Duration", temporal_text),
    **dict.fromkeys((Point, CartesianPoint, WGS84Point), ("Point", well_known_text)),
    NumberVector: ("Vector", _typed_vector),
    UUID: ("UUID", str),
    Node: ("Node", _typed_node),
    Relationship: ("Relationship", _typed_relationship),
    Path: ("Path", lambda value: [typed(step) for step in path_steps(value)]),
}


# --- parameters -----------------------------------------------------------------------------------


def value_of(document: Any) -> Any:
    """Convert typed JSON to a value of the engine. Raises ``ValueRefused``."""
    if type(document) is not dict or document.keys() != {"$type", "_value"}:
        raise ValueRefused(
            'A parameter in typed JSON has this form: {"$type": "Integer", "_value": "1"}.'
        )
    name = document["$type"]
    content = document["_value"]
    reader = _readers().get(name) if type(name) is str else None
    if reader is None:
        raise ValueRefused(f"The type {name!r:.60} is not supported as a parameter.")
    kind, read = reader
    if type(content) is kind:
        try:
            return read(content)
        except GraphError as error:
            raise ValueRefused(error.message) from None
        except ValueError, KeyError, TypeError:
            pass
    raise ValueRefused(f"{content!r:.60} is not a value of type {name}.")


@cache
def _readers() -> dict[str, tuple[type, Callable[[Any], Any]]]:
    """Map each ``$type`` to the JSON type of its ``_value``, and the function that parses it."""
    # Imported lazily: it loads all of Cypher's functions, and few clients send typed values.
    from rayft.graph.cypher.functions import temporal_parse as parse

    return {
        "Null": (type(None), _itself),
        "Boolean": (bool, _itself),
        "Integer": (str, int),
        "Float": (str, float),
        "String": (str, _itself),
        "Base64": (str, lambda text: b64decode(text, validate=True)),
        "List": (list, lambda items: [value_of(item) for item in items]),
        "Map": (dict, lambda items: {key: value_of(item) for key, item in items.items()}),
        "Date": (str, parse.parse_date),
        "Time": (str, lambda text: parse.parse_time(text, UTC)),
        "LocalTime": (str, parse.parse_local_time),
        "OffsetDateTime": (str, lambda text: parse.parse_date_time(text, UTC)),
        "ZonedDateTime": (str, lambda text: parse.parse_date_time(text, UTC)),
        "LocalDateTime": (str, parse.parse_local_date_time),
        "Duration": (str, parse.parse_duration),
        "Point": (str, _read_point),
        "Vector": (dict, _read_vector),
        "UUID": (str, UUID),
    }


_POINT = re.compile(r"SRID=(\d{1,5});\s*POINT\s*(?:Z\s*)?\(([^()]{1,200})\)")


def _read_point(text: str) -> Point:
    matched = _POINT.fullmatch(text)
    if matched is None:
        raise ValueError
    numbers = tuple(float(number) for number in matched[2].split())
    # The class and the number of coordinates for each SRID.
    kind, size = {
        "7203": (CartesianPoint, 2),
        "9157": (CartesianPoint, 3),
        "4326": (WGS84Point, 2),
        "4979": (WGS84Point, 3),
    }[matched[1]]
    if len(numbers) != size:
        raise ValueError
    return kind(numbers)


def _read_vector(content: dict[str, Any]) -> NumberVector:
    kind = _COORDINATES.index(content["coordinatesType"])
    read = float if _COORDINATES[kind].startswith("FLOAT") else int
    return NumberVector.of([read(number) for number in content["coordinates"]], kind)


# --- results --------------------------------------------------------------------------------------


def result_value_of(document: Any) -> Any:
    """The inverse of ``typed``: as ``value_of``, but also for nodes, relationships and paths."""
    match document:
        case {"$type": "List", "_value": list(items)}:
            return [result_value_of(item) for item in items]
        case {"$type": "Map", "_value": dict(items)}:
            return {key: result_value_of(item) for key, item in items.items()}
        case {"$type": "Path", "_value": list(items)}:
            steps = [result_value_of(item) for item in items]
            # Nodes and relationships alternate.
            return Path(tuple(steps[::2]), tuple(steps[1::2]))
        case {"$type": "Node" | "Relationship" as name, "_value": dict(content)}:
            try:
                return _read_entity(name, content)
            except ValueError, KeyError, TypeError, AttributeError:
                raise ValueRefused(f"{content!r:.60} is not a value of type {name}.") from None
    return value_of(document)


def _read_entity(name: str, content: dict[str, Any]) -> Node | Relationship:
    def number(key: str) -> int:
        return int(content[key].rpartition(":")[2])

    properties = {key: value_of(item) for key, item in content["_properties"].items()}
    database = database_of(content["_element_id"])
    if name == "Node":
        return Node(number("_element_id"), tuple(content["_labels"]), properties, database)
    ends = number("_start_node_element_id"), number("_end_node_element_id")
    return Relationship(number("_element_id"), content["_type"], *ends, properties, database)
