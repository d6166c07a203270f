"""``apoc.algo``: cheapest and simple paths, and the relationships within a set of nodes.

The searches themselves are in ``graph/traversal``. They see the graph as a *network*, which follows
only the relationships that a filter such as ``'ROAD>|FERRY'`` allows. A network calls
``_CostReader`` with arrays of steps: from the nodes ``here``, over the relationships ``ids``, to
the nodes ``there``.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.paths import between
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.selection import ids_of, nodes_of, steps_of
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.listing import simple_paths_between
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray
from rayft.graph.traversal.yen import cheapest_simple_paths
from rayft.graph.values.references import PathRef, RelationshipRef
from rayft.graph.values.vector import BoolArray, IntArray, Kind

ALGORITHMS = Namespace()
_TYPES = "relTypesAndDirections :: STRING"
_PATHS = "(path :: PATH, weight :: FLOAT)"


class _CostReader:
    """Reads the costs of relationships. A valid cost is a non-negative number."""

    def __init__(self, root: GraphReads, key: str, default: float) -> None:
        self._root = root
        self._key = key
        self._default = default

    def _read(self, ids: IntArray) -> FloatArray:
        values = self._root.relationship_property(ids, self._key)
        if values.kind in (Kind.INT, Kind.FLOAT):
            return np.where(values.null_mask(), self._default, values.data.astype(np.float64))
        numbers = [v if type(v) in (int, float) else self._default for v in values.to_list()]
        return np.array(numbers, dtype=np.float64)

    def are_valid(self, here: IntArray, ids: IntArray, there: IntArray) -> BoolArray:
        return self._read(ids) >= 0

    def checked(self, here: IntArray, ids: IntArray, there: IntArray) -> FloatArray:
        """Return the cost of each step. Raises ``ValueError`` if one is not valid."""
        if not ((costs := self._read(ids)) >= 0).all():
            raise ValueError(
                f"a relationship has no property `{self._key}` that is a non-negative number: "
                "give a default weight."
            )
        return costs


def _cheapest(
    call: Call, start: Any, end: Any, types: str | None, key: str, default: float, count: int
) -> list[tuple[PathRef, float]]:
    """Find the ``count`` cheapest paths between two nodes.

    Consecutive rows with the same settings reuse one search object.
    """
    type_filters = steps_of(types)
    costs = _CostReader(call.root, key, default)
    settings = "apoc", type_filters, key, repr(default)
    if call.memo.get("settings") != settings:
        rules = StepRules(None, costs.checked, key=settings)
        search = CheapestPaths(StoredNetwork(call.root, call.budget, type_filters, rules))
        call.memo.update(settings=settings, search=search)
    with suppress(ValueError):
        return _routes(call.memo["search"], start.id, end.id, count)
    # The search met an invalid cost. Repeat it over the valid relationships, and fail only if an
    # invalid one might have led to a cheaper path.
    valid = StoredNetwork(
        call.root, call.budget, type_filters, StepRules(costs.are_valid, costs.checked)
    )
    search = CheapestPaths(valid)
    tree = search.tree(start.id, ids_of([end]))
    # Look at all relationships that leave a node which is cheaper to reach than the end. One
    # matters if its target was not reached, or is costlier to reach than its source.
    nearer = np.flatnonzero(tree.costs < tree.costs[tree.place(end.id)].min(initial=math.inf))
    for rows, ids, there in valid.unfiltered(tree.nodes[nearer]):
        known_costs = tree.costs.take(tree.nodes.searchsorted(there), mode="clip")
        may_improve = ~among(there, tree.nodes) | (known_costs > tree.costs[nearer[rows]])
        costs.checked(NO_IDS, ids[may_improve], NO_IDS)
    return _routes(search, start.id, end.id, count)


def _routes(search: CheapestPaths, start: int, end: int, count: int) -> list[tuple[PathRef, float]]:
    """Return up to ``count`` cheapest paths with their costs. For several, use Yen's algorithm."""
    route = search.route(start, end)
    network = search.network
    if route is None or count == 1:
        return [] if route is None else [route]
    reachable = network.weighed(reached_subgraph(network, np.array([start])))
    compact = SubgraphNetwork(reachable, network.budget)
    compact.held.add(reachable.size_bytes)
    paths = cheapest_simple_paths(compact, reachable.position(start), reachable.position(end))
    return [(path, costs[-1]) for path, costs in islice(paths, count)]


@ALGORITHMS.procedure(
    f"apoc.algo.dijkstra(startNode :: NODE, endNode :: NODE, {_TYPES}, "
    "weightPropertyName :: STRING, defaultWeight = null :: FLOAT, "
    f"numberOfWantedPaths = 1 :: INTEGER) :: {_PATHS}",
    "The cheapest paths between two nodes, by a property of relationships.",
)
def dijkstra(
    call: Call, start: Any, end: Any, types: str, key: str, default: float | None, count: int
) -> Iterator[Any]:
    cost = math.nan if default is None else default
    yield from _cheapest(call, start, end, types, key, cost, max(count, 1))


@ALGORITHMS.procedure(
    f"apoc.algo.aStar(startNode :: NODE, endNode :: NODE, {_TYPES}, weightPropertyName :: STRING, "
    f"latPropertyName :: STRING, lonPropertyName :: STRING) :: {_PATHS}",
    "The cheapest path between two nodes. Places of the nodes are not needed to find it.",
)
def a_star(
    call: Call, start: Any, end: Any, types: str, key: str, latitude: str, longitude: str
) -> Iterator[Any]:
    yield from _cheapest(call, start, end, types, key, math.nan, 1)


@ALGORITHMS.procedure(
    f"apoc.algo.aStarConfig(startNode :: NODE, endNode :: NODE, {_TYPES}, config :: MAP) :: "
    f"{_PATHS}",
    "The same as apoc.algo.aStar, with {weight: 'km', default: 1}.",
)
def a_star_config(
    call: Call, start: Any, end: Any, types: str, config: Mapping[str, Any] | None
) -> Iterator[Any]:
    given = config or {}
    key = str(given.get("weight", "distance"))
    default = float(given.get("default", math.inf))
    yield from _cheapest(call, start, end, types, key, default, 1)


@ALGORITHMS.procedure(
    f"apoc.algo.allSimplePaths(startNode :: NODE, endNode :: NODE, {_TYPES}, "
    "maxNodes :: INTEGER) :: (path :: PATH)",
    "All paths between two nodes that visit no node twice, up to the given length.",
)
def simple_paths(call: Call, start: Any, end: Any, types: str, most: int) -> Iterator[Any]:
    network = StoredNetwork(call.root, call.budget, steps_of(types))
    yield from ((path,) for path in simple_paths_between(network, start.id, end.id, max(most, 0)))


@ALGORITHMS.procedure(
    "apoc.algo.cover(nodes :: ANY) :: (rel :: RELATIONSHIP)", "The relationships between nodes."
)
def cover(call: Call, nodes: Sequence[Any]) -> Iterator[Any]:
    for id in between(call.root, list(nodes_of(call.root, nodes))):
        yield (RelationshipRef(id),)
