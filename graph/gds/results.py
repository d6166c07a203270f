"""The result types of algorithms, and how each is streamed, written or added to a projection.

A result has a value for each node, pairs of similar nodes, paths, or a traversal. Each form knows
its modes, and the options and columns that they add, so an algorithm only says which form it has.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import repeat
from typing import Any, ClassVar

import numpy as np

from rayft.graph.algorithms.node_values import as_vector, pieces
from rayft.graph.algorithms.options import Option
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.gds.configuration import Configuration, option, refusal
from rayft.graph.gds.packed_projection import (
    PackedProjection,
    ProjectionSubset,
    Relationships,
    property_part,
    type_part,
)
from rayft.graph.gds.projection_format import Array
from rayft.graph.gds.writing import write_node_properties, write_relationships
from rayft.graph.library.apoc.creation import virtual_relationship_of
from rayft.graph.values.references import NodeRef, PathRef, objects, tighten
from rayft.graph.values.vector import Chunk

MUTATED = "TRANSIENT"
_ALL_MODES = ("stream", "stats", "mutate", "write")
_STEP_BYTES = 300  # the estimated memory of one virtual relationship in a path


def chunks_of(call: Call, columns: Mapping[str, Array]) -> Iterator[Chunk]:
    """Yield the requested columns in chunks. All have one length, and the first is numeric."""
    first = next(iter(columns.values()))
    wanted = {name: values for name, values in columns.items() if name in call.wanted}
    for piece in pieces(first, *wanted.values()):
        vectors = {name: as_vector(values[piece]) for name, values in wanted.items()}
        yield Chunk(vectors, len(first[piece]))


def check_new_type(projection: PackedProjection, name: str) -> None:
    """Raise ``GraphError`` unless a projection can get a relationship type of this name."""
    if name in projection.types or name == "*":
        raise refusal(
            f"Relationship type `{name}` already exists in the graph `{projection.name}`. Choose "
            "another name, or remove it with gds.graph.relationships.drop."
        )


@dataclass
class AlgorithmResult:
    """An algorithm's result: ``columns`` for stream mode, and ``statistics`` for the others."""

    columns: dict[str, Array]
    statistics: dict[str, Any] = field(default_factory=dict)

    MODES: ClassVar[tuple[str, ...]] = ("stream",)
    # The column that counts what the modes write and mutate have added.
    WRITTEN: ClassVar[str] = "relationshipsWritten"

    @staticmethod
    def options(mode: str) -> tuple[Option, ...]:
        """The extra options of write or mutate mode. Those of type string are required."""
        return (option(f"{mode}RelationshipType", "string"),)

    @staticmethod
    def check_mutate(projection: PackedProjection, configuration: Configuration) -> None:
        """Raise ``GraphError`` if the property or type that ``mutate`` would add exists."""
        check_new_type(projection, configuration["mutateRelationshipType"])

    def stream(self, call: Call) -> Iterator[Chunk]:
        return chunks_of(call, self.columns)

    def write(self, call: Call, configuration: Configuration) -> int:
        """Write the result to the database, and return the number of items written."""
        found = self._relationships("write", configuration)
        return write_relationships(call, configuration["writeRelationshipType"], *found)

    def mutate(
        self, selection: ProjectionSubset, configuration: Configuration
    ) -> tuple[int, dict[str, bytes]]:
        """Return the number of items added, and the encoded parts to add to the projection."""
        projection = selection.projection
        *ends, properties = self._relationships("mutate", configuration)
        sources, targets = (np.searchsorted(projection.ids, each) for each in ends)
        return len(sources), type_part(
            configuration["mutateRelationshipType"],
            [Relationships(sources, targets, properties)],
            projection.node_count,
            MUTATED,
            projection.budget,
        )

    def _relationships(
        self, mode: str, configuration: Configuration
    ) -> tuple[Array, Array, dict[str, Array]]:
        """The result as relationships: the ids of their ends, and their properties."""
        raise NotImplementedError


@dataclass
class NodeResult(AlgorithmResult):
    """A result with one value per node. ``stored`` names the column that write and mutate save."""

    stored: str = ""

    MODES = _ALL_MODES
    WRITTEN: ClassVar[str] = "nodePropertiesWritten"

    @staticmethod
    def options(mode: str) -> tuple[Option, ...]:
        return (option(f"{mode}Property", "string"),)

    @staticmethod
    def check_mutate(projection: PackedProjection, configuration: Configuration) -> None:
        if (name := configuration["mutateProperty"]) in projection.properties:
            raise refusal(
                f"Node property `{name}` already exists in the graph `{projection.name}`. Choose "
                "another name, or remove it with gds.graph.nodeProperties.drop."
            )

    def write(self, call: Call, configuration: Configuration) -> int:
        key = configuration["writeProperty"]
        columns = self.columns
        return write_node_properties(call, [(columns["nodeId"], key, columns[self.stored])])

    def mutate(
        self, selection: ProjectionSubset, configuration: Configuration
    ) -> tuple[int, dict[str, bytes]]:
        name = configuration["mutateProperty"]
        values = self.columns[self.stored]
        budget = selection.projection.budget
        return len(values), property_part(name, selection.labels, values, MUTATED, budget)


class PairResult(AlgorithmResult):
    """Pairs of nodes with their similarity."""

    MODES = _ALL_MODES

    @staticmethod
    def options(mode: str) -> tuple[Option, ...]:
        return (*AlgorithmResult.options(mode), option(f"{mode}Property", "string"))

    def _relationships(
        self, mode: str, configuration: Configuration
    ) -> tuple[Array, Array, dict[str, Array]]:
        columns = self.columns
        key = configuration[f"{mode}Property"]
        return columns["node1"], columns["node2"], {key: columns["similarity"]}


class PathResult(AlgorithmResult):
    """A result of paths. As in GDS, ``path`` has virtual relationships that carry the costs."""

    MODES = ("stream", "mutate", "write")

    @staticmethod
    def options(mode: str) -> tuple[Option, ...]:
        details = (option("writeNodeIds", "boolean", False), option("writeCosts", "boolean", False))
        return (*AlgorithmResult.options(mode), *(details if mode == "write" else ()))

    def stream(self, call: Call) -> Iterator[Chunk]:
        if "path" not in call.wanted:
            yield from super().stream(call)
            return
        for piece in pieces(self.columns["nodeIds"]):
            vectors = {name: as_vector(values[piece]) for name, values in self.columns.items()}
            rows = zip(*(vectors[k].to_list() for k in ("index", "nodeIds", "costs")), strict=True)
            vectors["path"] = objects(
                [
                    _path(
                        call, nodes, f"PATH_{index}", [{"cost": c} for c in np.diff(costs).tolist()]
                    )
                    for index, nodes, costs in rows
                ]
            )
            yield Chunk(vectors, len(vectors["path"]))

    def _relationships(
        self, mode: str, configuration: Configuration
    ) -> tuple[Array, Array, dict[str, Array]]:
        columns = self.columns
        properties = {"totalCost": columns["totalCost"]}
        for key, asked in (("nodeIds", "writeNodeIds"), ("costs", "writeCosts")):
            if configuration.get(asked):
                properties[key] = columns[key]
        return columns["sourceNode"], columns["targetNode"], properties


class TraversalResult(AlgorithmResult):
    """The result of BFS or DFS: the column ``nodeIds`` has the nodes in visiting order."""

    MODES = ("stream", "stats", "mutate")

    def stream(self, call: Call) -> Iterator[Chunk]:
        nodes = self.columns["nodeIds"].tolist()
        vectors = {"sourceNode": tighten(nodes[:1]), "nodeIds": objects([nodes])}
        if "path" in call.wanted:
            call.budget.charge(_STEP_BYTES * len(nodes))
            vectors["path"] = objects([_path(call, nodes, "NEXT", repeat(None))])
        yield Chunk(vectors, 1)

    def _relationships(
        self, mode: str, configuration: Configuration
    ) -> tuple[Array, Array, dict[str, Array]]:
        nodes = self.columns["nodeIds"]
        return nodes[:-1], nodes[1:], {}


def _path(call: Call, nodes: list[int], kind: str, properties: Iterable[Any]) -> PathRef | None:
    """A path of virtual relationships; null if the database does not have all of its nodes."""
    context = call.execution.context
    if not context.root.nodes_alive(np.array(nodes)).all():
        return None
    steps = [
        virtual_relationship_of(context, NodeRef(near), kind, held, NodeRef(far))
        for near, far, held in zip(nodes, nodes[1:], properties, strict=False)
    ]
    return PathRef(tuple(nodes), tuple([step.id for step in steps]), tuple(steps))
