"""Assembles a new projection from node labels, properties and relationships.

``native_projection.py`` and ``cypher_projection.py`` read the data, and both add it to a
``ProjectionDraft``. This module converts the values and merges parallel relationships.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import numpy as np

from rayft.graph.algorithms.node_values import ValuesBuilder
from rayft.graph.algorithms.projection import float_values
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import GraphError
from rayft.graph.gds import catalog_access
from rayft.graph.gds.configuration import refusal, shown
from rayft.graph.gds.packed_projection import (
    TYPE,
    Relationships,
    label_part,
    nodes_part,
    property_part,
    type_part,
)
from rayft.graph.gds.projection_format import Array, ProjectionPart
from rayft.graph.values.semantics import type_name
from rayft.graph.values.vector import Vector

AGGREGATIONS = ("DEFAULT", "NONE", "SINGLE", "SUM", "MIN", "MAX", "COUNT")
_REDUCTIONS = {"SUM": np.add, "COUNT": np.add, "MIN": np.fmin, "MAX": np.fmax}
_FROM_DATABASE = "PERSISTENT"


class ProjectionDraft:
    """Collects the parts of a new projection, whose nodes have the ascending ``ids``."""

    def __init__(self, execution: Execution, ids: Array) -> None:
        self._execution = execution
        self._budget = execution.budget
        self._parts: dict[str, bytes] = {}
        self._members: dict[str, Array] = {}
        self.ids = ids
        self._relationship_count = 0

    def add_label(self, label: str, positions: Array) -> None:
        """Add a label to the nodes at ``positions``. Every node needs at least one label."""
        self._budget.charge(len(self.ids))
        members = self._members[label] = np.zeros(len(self.ids), dtype=np.bool_)
        members[positions] = True
        self._parts |= label_part(label, members, self._budget)

    def add_property(self, name: str, labels: Sequence[str], builder: ValuesBuilder) -> None:
        """Add a property of the nodes that have one of ``labels``."""
        present = np.logical_or.reduce([self._members[label] for label in labels])
        values = builder.build(present)
        self._parts |= property_part(name, labels, values, _FROM_DATABASE, self._budget)

    def add_type(self, name: str, pages: Iterable[Relationships]) -> None:
        self._parts |= type_part(name, pages, len(self.ids), _FROM_DATABASE, self._budget)
        self._relationship_count += ProjectionPart(self._parts[TYPE + name]).header["count"]

    def store(
        self, name: str, configuration: Mapping[str, Any], *, stored_nodes: bool
    ) -> dict[str, Any]:
        """Add the projection to the catalog, and return its name and counts for the result.

        ``stored_nodes`` says whether its ids are those of database nodes, not arbitrary integers.
        """
        context = self._execution.context
        header = {
            "configuration": shown(configuration),
            "created_ms": catalog_access.now_ms(context),
            "stored_nodes": stored_nodes,
            "visibility": catalog_access.UserCatalog(context).visibility(),
        }
        parts = nodes_part(self.ids, header, self._budget) | self._parts
        catalog_access.create(self._execution, name, parts)
        counts = {"nodeCount": len(self.ids), "relationshipCount": self._relationship_count}
        return {"graphName": name, **counts}


def unfit_property(name: str, value: Any) -> GraphError:
    """Build the error for a node property value whose type cannot be projected."""
    found = "a List of other values" if type(value) in (list, tuple) else type_name(value)
    if type(value) in (int, float):
        found = "a number beside other values"
    return refusal(
        f"The node property `{name}` cannot be projected: its values must all be numbers, or all "
        f"be lists of numbers, but one is {found}."
    )


def relationship_values(values: Vector, name: str, default: float) -> Array:
    """Convert the values of a relationship property to floats. Raises ``GraphError``."""
    rule = f"The relationship property `{name}` cannot be projected: its values must be numbers"
    return float_values(values, default, lambda v: refusal(f"{rule}, but one is {type_name(v)}."))


def aggregated(given: Relationships, ways: Mapping[str, str], budget: Budget) -> Relationships:
    """Merge parallel relationships.

    ``ways`` maps properties to aggregations such as SUM. Any other property keeps its first value.

    For COUNT, the values must be 1 or 0 already. GDS merges the two directions of an undirected
    self-loop, so SUM and COUNT take it twice.
    """
    sources = given.sources
    targets = given.targets
    if given.undirected:
        sources, targets = np.minimum(sources, targets), np.maximum(sources, targets)
    with budget.reserving(40 * len(sources)):
        pairs = sources.astype(np.int64) << 32 | targets
        order = np.argsort(pairs, kind="stable")
        starts = np.flatnonzero(np.diff(pairs[order], prepend=-1))
    budget.check()
    first = order[starts]
    properties = {}
    for name, values in given.properties.items():
        reduction = _REDUCTIONS.get(ways.get(name, ""))
        if reduction is None or not len(starts):
            properties[name] = values[first]
        else:
            properties[name] = reduction.reduceat(values[order], starts)
            if given.undirected and reduction is np.add:
                properties[name][sources[first] == targets[first]] *= 2
    return Relationships(sources[first], targets[first], properties, given.undirected, True)
