"""Formats the values that a driver returned for people to read.

``graph/cypher/literals.py`` has the other form, which makes the values again: there a date is
``date("2026-01-31")``, and here ``2026-01-31``.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any, Final
from uuid import UUID

from neo4j.graph import Node, Path, Relationship
from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time

from rayft.actors.tools.transfer.driver_values import is_vector, vector_type
from rayft.graph.cypher.literals import CONTROLS, cypher_name, point_text
from rayft.graph.values.temporal.values import temporal_text

__all__ = ["shown"]

_ESCAPES: Final = {
    **CONTROLS,
    **str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}),
}


def shown(value: Any) -> str:
    """Format a value for people, with strings quoted and control characters escaped."""
    text = _text(value)
    return text if text.isprintable() else text.translate(CONTROLS)


def _text(value: Any) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, bool):
        return "TRUE" if value else "FALSE"
    if isinstance(value, int):
        return str(value)
    if isinstance(value, float):
        return _float_text(value)
    if isinstance(value, str):
        return f'"{value.translate(_ESCAPES)}"'
    if isinstance(value, (Date, DateTime, Duration, Time)):
        return temporal_text(value)
    if isinstance(value, Point):
        return point_text(value)
    if isinstance(value, (bytes, bytearray)):
        return f"0x{value.hex()}"
    if is_vector(value):
        members = value.to_native()
        texts = ", ".join(_text(member) for member in members)
        return f"vector([{texts}], {len(members)}, {vector_type(value)})"
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, Node):
        return _node_text(value)
    if isinstance(value, Relationship):
        return f"[:{cypher_name(value.type)}{_properties_text(value.items())}]"
    if isinstance(value, Path):
        return _path_text(value)
    if isinstance(value, Mapping):
        return f"{{{_pairs_text(value.items())}}}"
    if isinstance(value, Iterable):
        return f"[{', '.join(_text(member) for member in value)}]"
    return str(value)


def _float_text(value: float) -> str:
    if math.isfinite(value):
        return repr(value)
    return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"


def _pairs_text(pairs: Iterable[tuple[str, Any]]) -> str:
    return ", ".join(f"{cypher_name(key)}: {_text(value)}" for key, value in pairs)


def _properties_text(pairs: Iterable[tuple[str, Any]]) -> str:
    text = _pairs_text(pairs)
    return f" {{{text}}}" if text else ""


def _node_text(node: Node) -> str:
    labels = "".join(f":{cypher_name(label)}" for label in sorted(node.labels))
    properties = _properties_text(node.items())
    return f"({labels}{properties if labels else properties.strip()})"


def _path_text(path: Path) -> str:
    text = _node_text(path.nodes[0])
    for before, relationship, node in zip(
        path.nodes, path.relationships, path.nodes[1:], strict=False
    ):
        forward = relationship.start_node == before
        arrow = _text(relationship)
        text += f"-{arrow}->" if forward else f"<-{arrow}-"
        text += _node_text(node)
    return text
