"""Results as graphs of networkx: the nodes, relationships and paths in them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from rayft.actors.client.extras import needed
from rayft.graph.values import Node, Path, Relationship

__all__ = ["networkx_graph"]


def networkx_graph(values: Iterable[Any]) -> Any:
    """A ``networkx.MultiDiGraph`` of all entities in the values, nested ones included.

    Nodes have their ids as keys, and so have relationships. Properties are attributes, and so are
    ``labels`` and ``type``: a property of that name has an underscore behind it. An end that is not
    among the values is a node without attributes.
    """
    graph = needed("networkx").MultiDiGraph()
    waiting = list(values)
    waiting.reverse()
    while waiting:
        value = waiting.pop()
        if isinstance(value, Node):
            graph.add_node(value.id)
            graph.nodes[value.id].update(_attributes(value.properties, "labels", value.labels))
        elif isinstance(value, Relationship):
            edge = graph.add_edge(value.start, value.end, key=value.id)
            attributes = _attributes(value.properties, "type", value.type)
            graph.edges[value.start, value.end, edge].update(attributes)
        elif isinstance(value, Path):
            waiting += [*value.relationships, *value.nodes]
        elif isinstance(value, Mapping):
            waiting += value.values()
        elif isinstance(value, list):
            waiting += reversed(value)
    return graph


def _attributes(properties: Mapping[str, Any], name: str, value: Any) -> dict[str, Any]:
    found = {f"{key}_" if key == name else key: one for key, one in properties.items()}
    return {**found, name: value}
