"""Reads the labels that a graph uses, and the names that its constraints depend on.

The planner (``planning.py``) needs these when a table or column is renamed in PostgreSQL. A name
that a constraint or a privilege refers to must stay as it is in the graph, and a new table must not
take a label that the graph uses for its own data.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.schema import EXISTS, KEY, UNIQUE
from rayft.transfer.constraints import all_constraints
from rayft.transfer.guarded_names import Place
from rayft.transfer.target_graph import rows_if_allowed

_IS_CLOSED: Final = "SHOW CURRENT GRAPH TYPE YIELD closed"


@dataclass(frozen=True, slots=True)
class GraphNames:
    """The labels, types and properties that a graph uses or declares.

    A uniqueness constraint alone counts as a declaration only in a closed schema.
    """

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


def read_graph_names(graph: JobHandle) -> GraphNames:
    names = GraphNames({label for (label,) in rows_if_allowed(graph, "CALL db.labels()")})
    is_closed = rows_if_allowed(graph, _IS_CLOSED) == [[True]]
    for one in all_constraints(graph):
        pairs = [(one.label, name) for name in one.properties]
        if is_closed or one.kind != UNIQUE:
            names.declared.update(filter(None, [one.label, one.enforced_label]))
            names.declared_properties.update(pairs)
        if one.kind in (EXISTS, KEY):
            names.required_properties.update(pairs)
    return names


def schema_version(graph: JobHandle) -> int:
    """Return a hash of the graph's constraints, which is valid only within this process."""
    rules = frozenset(replace(one, name="", is_dependent=False) for one in all_constraints(graph))
    return hash((rules, str(rows_if_allowed(graph, _IS_CLOSED))))
