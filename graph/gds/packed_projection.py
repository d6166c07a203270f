"""Encodes and decodes stored projections, which consist of separately compressed parts.

=====================  ============================================================================
part                   what it holds
=====================  ============================================================================
``graph``              the ids of the nodes, ascending; a node's place there is its *position*
``label:NAME``         a bit for each node
``property:NAME``      the values of the nodes that have one of the property's labels
``type:NAME``          relationships by source: degrees, targets, and an array for each property
=====================  ============================================================================

``mutate`` adds a part, and never rewrites one. An undirected relationship is stored once.

A *projection* is a named copy of a part of the graph, on which the algorithms of GDS run. The
``*_part`` functions encode it, ``PackedProjection`` reads it, and ``ProjectionSubset`` selects the
labels and types for one call.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import repeat
from typing import Any

import numpy as np

from rayft.graph.algorithms import node_values
from rayft.graph.algorithms.projection import PAGE_ROWS, POSITIONS_MAX, Graph
from rayft.graph.cypher.operators.base import slices
from rayft.graph.cypher.operators.spilling.sorter import Sorter
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import LimitError
from rayft.graph.gds.configuration import refusal
from rayft.graph.gds.projection_format import Array, GrowingArray, ProjectionPart, pack
from rayft.graph.storage.projections.catalog import StoredProjection
from rayft.graph.values.nested.list_tables import segments
from rayft.graph.values.vector import Chunk, Kind, Vector

# The label or type of entities that were projected with '*', or that have none.
ALL = "__ALL__"
_GRAPH = "graph"
_LABEL = "label:"
PROPERTY = "property:"
TYPE = "type:"


@dataclass(slots=True)
class Relationships:
    """The relationships of one type. Their ends are node positions in the projection, not ids."""

    sources: Array
    targets: Array
    properties: dict[str, Array] = field(default_factory=dict)
    undirected: bool = False
    # Whether parallel relationships were merged. If so, an undirected self-loop counts only once.
    aggregated: bool = False

    @property
    def count(self) -> int:
        """The relationship count that GDS reports, in which an undirected one counts twice."""
        if not self.undirected:
            return len(self.sources)
        loops = int(np.count_nonzero(self.sources == self.targets)) if self.aggregated else 0
        return 2 * len(self.sources) - loops

    def take(self, rows: Array) -> Relationships:
        """Select relationships by an index array or a boolean mask."""
        properties = {name: values[rows] for name, values in self.properties.items()}
        ends = self.sources[rows], self.targets[rows]
        return Relationships(*ends, properties, self.undirected, self.aggregated)

    def directed(self) -> Relationships:
        """The same relationships, with each undirected one in both directions."""
        if not self.undirected:
            return self
        back = self.take(self.sources != self.targets) if self.aggregated else self
        return Relationships(
            np.concatenate((self.sources, back.targets)),
            np.concatenate((self.targets, back.sources)),
            {k: np.concatenate((v, back.properties[k])) for k, v in self.properties.items()},
        )


def nodes_part(ids: Array, header: Mapping[str, Any], budget: Budget) -> dict[str, bytes]:
    """Encode the part that holds the node ids and the projection's metadata."""
    if len(ids) > POSITIONS_MAX:
        raise LimitError(f"A projection can have at most {POSITIONS_MAX:,} nodes.")
    # The ids are stored as the differences between neighbours.
    return {_GRAPH: pack(header, {"steps": np.diff(ids, prepend=0)}, budget)}


def label_part(label: str, members: Array, budget: Budget) -> dict[str, bytes]:
    """Encode the part that records a label's nodes. ``members`` is a mask over all nodes."""
    return {_LABEL + label: pack({}, {"members": np.packbits(members)}, budget)}


def property_part(
    name: str, labels: Sequence[str], values: node_values.Values, state: str, budget: Budget
) -> dict[str, bytes]:
    """Encode the part for a node property, with the ``values`` of the nodes in ``labels``."""
    if isinstance(values, node_values.Lists):
        arrays = {"values": values.items if len(values.items) else np.empty(0)}
        arrays["lengths"] = values.lengths
    elif values.shape[1:] == (0,):
        arrays = {"values": np.empty(0), "lengths": np.zeros(len(values), np.int32)}
    else:
        arrays = {"values": values}
    number = "Integer" if arrays["values"].dtype.kind == "i" else "Float"
    kind = f"List of {number}" if node_values.holds_lists(values) else number
    header = {"labels": list(labels), "type": kind, "state": state}
    return {PROPERTY + name: pack(header, arrays, budget)}


def type_part(
    name: str, pages: Iterable[Relationships], node_count: int, state: str, budget: Budget
) -> dict[str, bytes]:
    """Encode the part for a relationship type. ``pages`` must not be empty."""
    sorter = Sorter(budget, (("sources", False),))
    count = 0
    for page in pages:
        count += page.count
        ends = {"sources": page.sources, "targets": page.targets}
        columns = {key: Vector(Kind.INT, values) for key, values in ends.items()}
        columns |= {PROPERTY + key: Vector(Kind.FLOAT, v) for key, v in page.properties.items()}
        for chunk in slices(Chunk(columns, len(page.sources)), PAGE_ROWS):
            sorter.add(chunk)
        if sorter.count > POSITIONS_MAX // 2:
            raise LimitError(
                f"A projected type can have at most {POSITIONS_MAX // 2:,} relationships."
            )
    degrees = np.zeros(node_count, np.int32)
    arrays = {"targets": GrowingArray("<i4", budget)}
    arrays |= {PROPERTY + k: GrowingArray(v.dtype.str, budget) for k, v in page.properties.items()}
    for chunk in sorter.drain(repeat(PAGE_ROWS)):
        np.add.at(degrees, chunk.columns["sources"].data, np.int32(1))
        for key, array in arrays.items():
            array.extend(chunk.columns[key].data)
    header = {
        "count": count,
        "undirected": page.undirected,
        "aggregated": page.aggregated,
        "properties": list(page.properties),
        "state": state,
    }
    return {TYPE + name: pack(header, {"degrees": degrees, **arrays}, budget)}


class PackedProjection:
    """Reads a stored projection for one statement, and charges unpacked arrays to its budget."""

    def __init__(self, stored: StoredProjection, budget: Budget) -> None:
        self.stored = stored
        self.name = stored.name
        self.budget = budget
        self._graph = self._part(_GRAPH)
        self.header = self._graph.header
        (self.node_count,) = self._graph.shape("steps")
        self.labels = self._parts(_LABEL)
        self.properties = self._parts(PROPERTY)
        self.types = self._parts(TYPE)
        budget.allow_for_graph(self.node_count, self.relationship_count())

    def _part(self, name: str) -> ProjectionPart:
        return ProjectionPart(*[self.stored.parts[key] for key in self.stored.slice_names(name)])

    def _parts(self, prefix: str) -> dict[str, ProjectionPart]:
        names = [name for name in self.stored.parts if name.startswith(prefix)]
        return {name[len(prefix) :]: self._part(name) for name in names}

    @cached_property
    def ids(self) -> Array:
        """The ids of all nodes, ascending."""
        return np.cumsum(self._graph.array("steps", self.budget))

    def relationship_count(self, types: Sequence[str] | None = None) -> int:
        """The number of relationships of some types, or of all."""
        chosen = self.types if types is None else types
        return sum([self.types[name].header["count"] for name in chosen])

    def members(self, labels: Sequence[str]) -> Array:
        """A mask of the nodes that have any of ``labels``."""
        if len(labels) == len(self.labels):  # all labels together cover every node
            return np.ones(self.node_count, dtype=np.bool_)
        found = np.zeros(self.node_count, dtype=np.bool_)
        for label in labels:
            bits = self.labels[label].array("members", self.budget)
            found |= np.unpackbits(bits, count=self.node_count).view(np.bool_)
        return found

    def values(self, name: str) -> Array:
        """The values of a node property for all nodes. Raises ``GraphError`` if there is none."""
        (name,) = self.chosen("node property", self.properties, (name,), wildcard=False)
        part = self.properties[name]
        present = self.members(part.header["labels"])
        values: Any = part.array("values", self.budget)
        if "lengths" in part:
            values = node_values.Lists(part.array("lengths", self.budget), values)
        return node_values.as_column(values, present, self.budget)

    def relationships(self, name: str, properties: Sequence[str] = ()) -> Relationships:
        """The relationships of a type. Raises ``GraphError`` if it lacks one of ``properties``."""
        part = self.types[name]
        budget = self.budget
        for key in properties:
            self.chosen(f"property of `{name}`", part.header["properties"], (key,), wildcard=False)
        size_bytes = 8 * (1 + len(properties)) * part.shape("targets")[0]
        budget.check_estimate(f"Unpacking the relationships `{name}`", size_bytes)
        targets = part.array("targets", budget)
        budget.charge(targets.nbytes)
        return Relationships(
            np.repeat(np.arange(self.node_count, dtype=np.int32), part.array("degrees", budget)),
            targets,
            {key: part.array(PROPERTY + key, budget) for key in properties},
            part.header["undirected"],
            part.header["aggregated"],
        )

    def pages(self, name: str, weight: str | None) -> Iterator[Graph]:
        """Like ``relationships``, but only a page of them is unpacked at a time."""
        part = self.types[name]
        budget = self.budget
        weights: Iterator[Array | None] = repeat(None)
        if weight is not None:
            known = part.header["properties"]
            self.chosen(f"property of `{name}`", known, (weight,), wildcard=False)
            weights = part.pages(PROPERTY + weight, PAGE_ROWS)
        degrees = part.array("degrees", budget)
        targets = part.pages("targets", PAGE_ROWS)
        for rows, _, counts in segments(degrees, repeat(PAGE_ROWS)):
            budget.check()
            sources = np.arange(rows.start, rows.stop, dtype=np.int32).repeat(counts)
            yield Graph(self.ids, sources, next(targets), None, next(weights))
        budget.release(degrees.nbytes)

    def chosen(
        self, what: str, known: Any, names: Sequence[str], *, wildcard: bool = True
    ) -> tuple[str, ...]:
        """Return ``names`` without repeats, or all ``known`` names for the wildcard '*'.

        Raises ``GraphError`` if a name is not ``known``.
        """
        if wildcard and "*" in names:
            return tuple(known)
        for name in names:
            if name not in known:
                has = ", ".join(f"`{each}`" for each in list(known)[:50]) or "none"
                raise refusal(f"The graph `{self.name}` has no {what} `{name}`. It has {has}.")
        return tuple(dict.fromkeys(names))


class ProjectionSubset:
    """The subgraph of a projection that ``nodeLabels`` and ``relationshipTypes`` select.

    Raises ``GraphError`` if the projection lacks a label or type.
    """

    def __init__(
        self, projection: PackedProjection, labels: Sequence[str], types: Sequence[str]
    ) -> None:
        self.projection = projection
        self.labels = projection.chosen("node label", projection.labels, labels)
        self.types = projection.chosen("relationship type", projection.types, types)
        headers = [projection.types[name].header for name in self.types]
        self.undirected = bool(headers) and all(header["undirected"] for header in headers)
        # Whether an undirected self-loop may count once, which only both directions can express.
        self.is_merged = self.undirected and any(header["aggregated"] for header in headers)
        self.members = projection.members(self.labels)
        self.count = int(np.count_nonzero(self.members))
        self._whole = self.count == projection.node_count
        self.ids = projection.ids if self._whole else projection.ids[self.members]

    def values(self, name: str) -> Array:
        """The values of a node property for the selected nodes."""
        values = self.projection.values(name)
        return values if self._whole else values[self.members]

    def nodes_alone(self) -> Graph:
        """The selected nodes without any relationship."""
        return Graph(self.ids, np.empty(0, np.int32), np.empty(0, np.int32))

    def pages(self, weight: str | None, *, both_ways: bool) -> Iterator[Graph]:
        """Yield the same relationships as ``graph()``, in the same order, a page at a time."""
        places = None if self._whole else np.cumsum(self.members, dtype=np.int32) - 1
        for name in self.types:
            header = self.projection.types[name].header
            is_doubled = header["undirected"] and (both_ways or not self.undirected)
            for is_back in (False, True) if is_doubled else (False,):
                for page in self.projection.pages(name, weight):
                    near, far = (
                        (page.targets, page.sources) if is_back else (page.sources, page.targets)
                    )
                    # A merged self-loop counts once, so it is left out of the backward direction.
                    kept = (near != far) | (not (is_back and header["aggregated"]))
                    if places is not None:
                        kept &= self.members[near] & self.members[far]
                        near = places[near]
                        far = places[far]
                    weights = None if page.weights is None else page.weights[kept]
                    yield Graph(self.ids, near[kept], far[kept], None, weights)

    def graph(self, weight: str | None, *, both_ways: bool) -> Graph:
        """Unpack the selected subgraph into the arrays that algorithms take.

        If all selected types are undirected, each relationship appears once, or in both directions
        with ``both_ways``.
        """
        found = [Relationships(np.empty(0, np.int32), np.empty(0, np.int32), {})]
        for name in self.types:
            each = self.projection.relationships(name, () if weight is None else (weight,))
            if not self._whole:
                each = each.take(self.members[each.sources] & self.members[each.targets])
            found.append(each.directed() if both_ways or not self.undirected else each)
        sources = np.concatenate([each.sources for each in found])
        targets = np.concatenate([each.targets for each in found])
        if not self._whole:
            places = np.cumsum(self.members, dtype=np.int32) - 1
            sources = places[sources]
            targets = places[targets]
        weights = None
        if weight is not None:
            weights = np.concatenate([np.empty(0), *[r.properties[weight] for r in found[1:]]])
        return Graph(self.ids, sources, targets, None, weights)
