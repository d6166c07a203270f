"""Converts the nodes, relationships and paths in a query result to a NetworkX graph.

This implements ``Result.to_networkx``. ``networkx_tables.py`` has the opposite direction.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from rayft.frames.extras import needed
from rayft.graph.cypher.syntax.literals import scalar_text
from rayft.graph.values import Node, NumberVector, Path, Relationship
from rayft.graph.values.lazy_driver import driver


def entities_in(values: Iterable[Any]) -> list[Node | Relationship]:
    """Collect the distinct nodes and relationships in the values, at any depth, in order."""
    entities: dict[Node | Relationship, None] = {}
    for outermost in values:
        stack = [outermost]
        while stack:
            value = stack.pop()
            if isinstance(value, (Node, Relationship)):
                entities[value] = None
            elif isinstance(value, Path):
                stack += reversed([*value.nodes, *value.relationships])
            elif isinstance(value, Mapping):
                stack += reversed([*value.values()])
            elif isinstance(value, list):
                stack += reversed(value)
    return list(entities)


def networkx_graph(entities: Iterable[Node | Relationship], *, flat: bool) -> Any:
    """Build the ``networkx.MultiDiGraph`` that ``Result.to_networkx`` describes.

    If a relationship's end node is not among ``entities``, it is added without attributes.
    """
    graph = needed("networkx").MultiDiGraph()
    for entity in entities:
        if isinstance(entity, Node):
            labels = "".join(f":{label}" for label in entity.labels) if flat else entity.labels
            graph.add_node(entity.id)
            graph.nodes[entity.id].update(_attributes(entity, flat, "labels", labels))
        else:
            edge = entity.start, entity.end, graph.add_edge(entity.start, entity.end, entity.id)
            graph.edges[edge].update(_attributes(entity, flat, "type", entity.type))
    return graph


def _attributes(entity: Node | Relationship, flat: bool, name: str, value: Any) -> dict[str, Any]:
    """An entity's properties, and its labels or type as the attribute ``name``.

    A property that is also called ``name`` gets an underscore appended.
    """
    properties = entity.properties.items()
    attributes = {f"{k}_" if k == name else k: _flat(one) if flat else one for k, one in properties}
    return {**attributes, name: value}


def _flat(value: Any) -> Any:
    """Convert a value to a number, a Boolean or a text. A list or a map becomes JSON."""
    plain = _plain(value)
    return json.dumps(plain, ensure_ascii=False) if isinstance(plain, (list, dict)) else plain


def _plain(value: Any) -> Any:
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    if isinstance(value, Mapping):
        return {key: _plain(member) for key, member in value.items()}
    value = value.to_native() if isinstance(value, NumberVector) else value
    if isinstance(value, (list, tuple)) and not isinstance(value, (driver.Duration, driver.Point)):
        return list(map(_plain, value))
    return scalar_text(value)
