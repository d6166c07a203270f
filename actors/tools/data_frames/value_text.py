"""Values of a result as short text for people, in the notation of Cypher."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time

from rayft.graph.cypher.literals import cypher_name, point_text
from rayft.graph.values import Node, NumberVector, Path, Relationship
from rayft.graph.values.temporal.values import temporal_text

__all__ = ["scalar_text", "value_text"]


def value_text(value: Any, chars_max: int) -> str:
    """Format a value in at most ``chars_max`` characters, reading no more of it than that."""
    text = ""
    for piece in [value] if isinstance(value, str) else _pieces(value):
        text += piece
        if len(text) > chars_max:
            return f"{text[: chars_max - 1]}…"
    return text


def scalar_text(value: Any) -> str:
    """The usual text of a value that JSON has no type for."""
    if isinstance(value, (Date, DateTime, Duration, Time)):
        return temporal_text(value)
    if isinstance(value, Point):
        return point_text(value)
    return value.hex() if isinstance(value, (bytes, bytearray)) else str(value)


def _pieces(value: Any) -> Iterator[str]:
    if isinstance(value, Node):
        yield from _entity("()", value.labels, value.properties)
    elif isinstance(value, Relationship):
        yield from _entity("[]", (value.type,), value.properties)
    elif isinstance(value, Path):
        yield from _pieces(value.nodes[0])
        for relationship, node in zip(value.relationships, value.nodes[1:], strict=True):
            is_forward = relationship.end == node.id
            yield "-" if is_forward else "<-"
            yield from _pieces(relationship)
            yield "->" if is_forward else "-"
            yield from _pieces(node)
    elif isinstance(value, Mapping):
        yield "{"
        for number, (name, member) in enumerate(value.items()):
            yield f"{', ' * bool(number)}{cypher_name(name)}: "
            yield from _pieces(member)
        yield "}"
    elif isinstance(value, (list, NumberVector)):
        yield "["
        for number, member in enumerate(value if isinstance(value, list) else value.to_native()):
            yield ", " * bool(number)
            yield from _pieces(member)
        yield "]"
    elif value is None or isinstance(value, (bool, int, float, str)):
        yield json.dumps(value, ensure_ascii=False)
    else:
        yield scalar_text(value)


def _entity(brackets: str, names: Any, properties: Mapping[str, Any]) -> Iterator[str]:
    yield brackets[0] + "".join(f":{cypher_name(name)}" for name in names)
    if properties:
        yield " " * bool(names)
        yield from _pieces(properties)
    yield brackets[1]
