"""The ``estimate`` mode: predicts the memory of a projection or algorithm without running it."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from rayft.graph.algorithms.catalogue import ALGORITHMS, Job
from rayft.graph.algorithms.projection import POSITIONS_MAX, Graph
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.gds.adapters import GdsAlgorithm, similarity_properties
from rayft.graph.gds.catalog_access import UserCatalog
from rayft.graph.gds.configuration import Configuration, option, read_configuration
from rayft.graph.gds.declaring import Rows, readable_size
from rayft.graph.gds.invocation import WEIGHT, job_options
from rayft.graph.gds.native_projection import counts_of, native_configuration
from rayft.graph.gds.packed_projection import ProjectionSubset

ESTIMATE = {
    "requiredMemory": "string",
    "treeView": "string",
    "mapView": "map",
    "bytesMin": "integer",
    "bytesMax": "integer",
    "nodeCount": "integer",
    "relationshipCount": "integer",
    "heapPercentageMin": "float",
    "heapPercentageMax": "float",
}
_COUNTS = (
    option("nodeCount", "integer", low=0, high=POSITIONS_MAX),
    option("relationshipCount", "integer", low=0, high=POSITIONS_MAX),
)


def estimate_projection(call: Call, nodes: Any, relationships: Any, given: Any) -> Rows:
    """Estimate a projection's uncompressed size, and the memory needed to build it."""
    counts, sizes = _projection(call, nodes, relationships, given)
    stored = sum(sizes.values())
    yield _row(call, "graph projection", counts, sizes | {"while it is made": 3 * stored}, stored)


def _projection(
    call: Call, nodes: Any, relationships: Any, given: Any
) -> tuple[tuple[int, int], dict[str, int]]:
    """Return a projection's node and relationship counts, and the estimated bytes of each.

    The configuration may supply the counts, in order to estimate a hypothetical graph.
    """
    rest = dict(given) if isinstance(given, Mapping) else given
    named = {each.name: rest.pop(each.name, None) for each in _COUNTS if isinstance(rest, dict)}
    node_count, relationship_count = read_configuration("the estimate", _COUNTS, named).values()
    configuration = native_configuration(nodes, relationships, rest)
    if node_count is None and relationship_count is None:
        node_count, relationship_count = counts_of(call.root, configuration)
    node_count = node_count or 0
    relationship_count = relationship_count or 0
    node_keys, relationship_keys = (
        len({name for entry in configuration[key].values() for name in entry["properties"]})
        for key in ("nodeProjection", "relationshipProjection")
    )
    degrees = 4 * node_count * len(configuration["relationshipProjection"])
    sizes = {
        "nodes": (8 + 8 * node_keys) * node_count,
        "relationships": degrees + (4 + 8 * relationship_keys) * relationship_count,
    }
    return (node_count, relationship_count), sizes


def estimate_run(
    call: Call,
    algorithm: GdsAlgorithm,
    graph: Any,
    configuration: Configuration,
    passed: Mapping[str, Any],
) -> Rows:
    """Estimate an algorithm's memory. ``graph`` is a projection's name, or a map defining one."""
    sizes: dict[str, int] = {}
    widths: dict[str, int] = {}
    if isinstance(graph, Mapping):
        rest = dict(graph)
        ends = rest.pop("nodeProjection", "*"), rest.pop("relationshipProjection", "*")
        counts, sizes = _projection(call, *ends, rest)
    else:
        projection = UserCatalog(call.execution.context).open(graph, configuration["username"])
        chosen = configuration["nodeLabels"], configuration["relationshipTypes"]
        selection = ProjectionSubset(projection, *chosen)
        counts = selection.count, projection.relationship_count(selection.types)
        # The length of each property's lists if they form a matrix, and otherwise 1.
        widths = {k: (*part.shape("values"), 1)[1] for k, part in projection.properties.items()}
    node_count, count = counts

    def blank(*shape: int) -> Any:  # a dummy array of this shape that takes no memory
        return np.broadcast_to(np.zeros(1), shape)

    named = configuration.get("nodeProperties")
    metrics = {} if named is None else similarity_properties(named)
    features = configuration.get("featureProperties", ())
    values = {name: blank(node_count, widths.get(name, 1)) for name in (*metrics, *features)}
    options = job_options(algorithm.entry, passed) | {
        "properties": [(name, metric, values[name]) for name, metric in metrics.items()],
        "features": [(name, values[name]) for name in features],
    }
    weights = blank(count) if configuration.get(WEIGHT) else None
    shape = Graph(blank(node_count), blank(count), blank(count), None, weights)
    if ALGORITHMS[algorithm.entry].is_paged(call.budget, *counts):
        shape = Graph(shape.ids, blank(0), blank(0))
        count = 0
    sizes["unpacked graph"] = 8 * node_count + (8 if weights is None else 16) * count
    sizes["algorithm"] = int(Job(algorithm.entry, shape, options, frozenset()).memory_bytes)
    yield _row(call, algorithm.name, counts, sizes, sum(sizes.values()))


def _row(
    call: Call, name: str, counts: tuple[int, int], sizes: Mapping[str, int], least: int
) -> dict[str, Any]:
    """Build the result row. ``least`` is the lower estimate, and the sum of ``sizes`` the upper."""
    most = sum(sizes.values())
    required = readable_size(most)
    if least < most:
        required = f"[{readable_size(least)} ... {required}]"
    parts = [{"name": part, "memoryUsage": readable_size(size)} for part, size in sizes.items()]
    lines = [f"{name}: {required}", *[f"|-- {p['name']}: {p['memoryUsage']}" for p in parts]]
    allowed = call.budget.used_bytes + call.budget.left_bytes
    return {
        "requiredMemory": required,
        "treeView": "\n".join(lines),
        "mapView": {"name": name, "memoryUsage": required, "components": parts},
        "bytesMin": least,
        "bytesMax": most,
        "nodeCount": counts[0],
        "relationshipCount": counts[1],
        "heapPercentageMin": least / allowed,
        "heapPercentageMax": most / allowed,
    }
