"""Values that a driver returned, as JSON for programs that know nothing of Neo4j.

Dates and other values that JSON lacks become text, points and vectors maps and lists.
"""

from __future__ import annotations

import base64
import math
from collections.abc import Iterable, Mapping
from typing import Any

from neo4j.graph import Node, Path, Relationship
from neo4j.spatial import Point

from rayft.actors.transfer.cypher_text import shown
from rayft.actors.transfer.driver_values import is_vector

__all__ = ["json_value"]


def json_value(value: Any) -> Any:
    """Convert a value of the driver to the types that ``json.dumps`` takes."""
    if value is None or isinstance(value, (bool, int, str)):
        return value
    if isinstance(value, float):
        return value if math.isfinite(value) else shown(value)
    if isinstance(value, Node):
        labels = sorted(value.labels)
        return {"elementId": value.element_id, "labels": labels, "properties": _map(value)}
    if isinstance(value, Relationship):
        start, end = value.start_node, value.end_node
        return {
            "elementId": value.element_id,
            "type": value.type,
            "startNodeElementId": start.element_id if start else None,
            "endNodeElementId": end.element_id if end else None,
            "properties": _map(value),
        }
    if isinstance(value, Path):
        steps: list[Any] = [value.nodes[0]]
        for pair in zip(value.relationships, value.nodes[1:], strict=True):
            steps.extend(pair)
        return [json_value(step) for step in steps]
    if isinstance(value, Point):
        coordinates = dict(zip(("x", "y", "z"), map(float, value), strict=False))
        return {**coordinates, "srid": value.srid}
    if is_vector(value):
        return [json_value(member) for member in value.to_native()]
    if isinstance(value, (bytes, bytearray)):
        return base64.b64encode(value).decode("ascii")
    if isinstance(value, Mapping):
        return _map(value)
    if isinstance(value, Iterable) and not isinstance(value, tuple):
        return [json_value(member) for member in value]
    return shown(value)  # temporal values (a duration is a tuple) and UUIDs


def _map(value: Any) -> dict[str, Any]:
    return {key: json_value(member) for key, member in value.items()}
