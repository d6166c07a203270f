"""Values of the driver or the handle, as JSON for programs that know nothing of Neo4j.

Dates and other values that JSON lacks become text, points and vectors maps and lists.
"""

from __future__ import annotations

import base64
import math
from collections.abc import Iterable, Mapping
from typing import Any

from neo4j.graph import Node, Path, Relationship
from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time

from rayft.actors.tools.transfer.cypher_text import shown
from rayft.actors.tools.transfer.driver_values import is_vector
from rayft.graph import values as own
from rayft.graph.values.temporal.values import temporal_text

__all__ = ["json_value"]


def json_value(value: Any) -> Any:
    """Convert a value of the driver to the types that ``json.dumps`` takes."""
    if value is None or isinstance(value, (bool, int, str)):
        return value
    if isinstance(value, float):
        return value if math.isfinite(value) else shown(value)
    if isinstance(value, (Date, DateTime, Duration, Time)):
        return temporal_text(value)
    if isinstance(value, (Node, own.Node)):
        labels = sorted(value.labels)
        return {"elementId": value.element_id, "labels": labels, "properties": _map(value)}
    if isinstance(value, (Relationship, own.Relationship)):
        start, end = _ends(value)
        return {
            "elementId": value.element_id,
            "type": value.type,
            "startNodeElementId": start,
            "endNodeElementId": end,
            "properties": _map(value),
        }
    if isinstance(value, (Path, own.Path)):
        steps: list[Any] = [value.nodes[0]]
        for pair in zip(value.relationships, value.nodes[1:], strict=True):
            steps.extend(pair)
        return [json_value(step) for step in steps]
    if isinstance(value, Point):
        coordinates = dict(zip(("x", "y", "z"), map(float, value), strict=False))
        return {**coordinates, "srid": value.srid}
    if is_vector(value) or isinstance(value, own.NumberVector):
        return [json_value(member) for member in value.to_native()]
    if isinstance(value, (bytes, bytearray)):
        return base64.b64encode(value).decode("ascii")
    if isinstance(value, Mapping):
        return _map(value)
    if isinstance(value, Iterable) and not isinstance(value, tuple):
        return [json_value(member) for member in value]
    return shown(value)  # a UUID


def _ends(link: Relationship | own.Relationship) -> list[str | None]:
    """The element ids of a relationship's nodes."""
    if isinstance(link, Relationship):
        return [None if node is None else node.element_id for node in link.nodes]
    return [own.Node(end, (), {}, link.database).element_id for end in (link.start, link.end)]


def _map(value: Any) -> dict[str, Any]:
    return {key: json_value(member) for key, member in value.items()}
