"""Reads which names a graph uses, and which its schema and its privileges hold fast."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from rayft.transfer.guarded_names import Place
from rayft.transfer.import_target import ImportTarget, rows_if_allowed

_CONSTRAINTS: Final = """
SHOW CONSTRAINTS YIELD type, labelsOrTypes, properties, enforcedLabel, propertyType
"""
_IS_CLOSED: Final = "SHOW CURRENT GRAPH TYPE YIELD closed"


@dataclass(frozen=True, slots=True)
class GraphNames:
    """Uniqueness alone declares a name only in a closed schema."""

    labels: set[str] = field(default_factory=set)  # those that nodes have
    declared: set[str] = field(default_factory=set)  # labels and types
    # Pairs of a label or type, and a property.
    declared_properties: set[tuple[str, str]] = field(default_factory=set)
    required_properties: set[tuple[str, str]] = field(default_factory=set)

    def hold(self, places: Iterable[Place]) -> None:
        """Keep the names of these places as if the graph type declared them."""
        for place in places:
            if place.key:
                self.declared_properties.add((place.names[0], place.key))
            else:
                self.declared.add(place.names[0])


def read_graph_names(graph: ImportTarget) -> GraphNames:
    names = GraphNames({label for (label,) in rows_if_allowed(graph, "CALL db.labels()")})
    is_closed = rows_if_allowed(graph, _IS_CLOSED) == [[True]]
    for kind, (owner,), properties, label, _ in rows_if_allowed(graph, _CONSTRAINTS):
        pairs = [(owner, name) for name in properties or ()]
        if is_closed or "UNIQUE" not in kind:
            names.declared.update(filter(None, [owner, label]))
            names.declared_properties.update(pairs)
        if "EXISTENCE" in kind or "KEY" in kind:
            names.required_properties.update(pairs)
    return names


def schema_version(graph: ImportTarget) -> int:
    """A hash that changes with the graph's constraints. It is valid within this process."""
    rows = [*rows_if_allowed(graph, _CONSTRAINTS), *rows_if_allowed(graph, _IS_CLOSED)]
    return hash(frozenset(map(str, rows)))
