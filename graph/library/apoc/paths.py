"""``apoc.path`` and ``apoc.neighbors``: path expansion, neighbourhoods, and functions of paths.

An *expansion* follows relationships from start nodes, as far as a configuration of filters allows.
This module declares the procedures and converts their results. ``support/expansion.py`` parses the
configuration, and ``support/spanning.py`` chooses and runs the search. A *ring* holds the nodes at
one distance from the start.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.expansion import Expansion
from rayft.graph.library.apoc.support.selection import ends_of, ids_of, nodes_of
from rayft.graph.library.apoc.support.spanning import expanded_nodes, expanded_paths
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

PATHS = Namespace()
Config = Mapping[str, Any] | None
_REFERENCE_BYTES = 88


def _expansion(call: Call, config: dict[str, object]) -> Expansion:
    """Parse a configuration. Consecutive rows share the result if it has only simple values."""
    if not {*map(type, config.values())} <= {str, int, bool, type(None)}:
        return Expansion.of(call.root, config)
    key = repr(config)
    cached: tuple[str, Expansion] | None = call.memo.get("expansion")
    if cached is None or cached[0] != key:
        cached = call.memo["expansion"] = key, Expansion.of(call.root, config)
    return cached[1]


def _paths(call: Call, start: Any, config: Config, **fixed: Any) -> Iterator[PathRef]:
    """Yield the paths of an expansion. ``fixed`` overrides settings of ``config``."""
    wanted = _expansion(call, {**(config or {}), **fixed})
    yield from expanded_paths(call, list(nodes_of(call.root, start)), wanted)


def _reached_nodes(
    call: Call, start: Any, config: Config, *, with_lengths: bool = False
) -> Iterator[tuple[IntArray, IntArray]]:
    """Yield batches of the distinct nodes reached, with their distances if ``with_lengths``."""
    wanted = _expansion(call, {**(config or {}), "uniqueness": "NODE_GLOBAL"})
    return expanded_nodes(call, list(nodes_of(call.root, start)), wanted, with_lengths=with_lengths)


def _references(call: Call, nodes: IntArray) -> list[NodeRef]:
    call.budget.charge(_REFERENCE_BYTES * len(nodes))
    return [NodeRef(node) for node in nodes.tolist()]


def _or_null(paths: Iterator[PathRef], config: Config) -> Iterator[Any]:
    """Yield a row for each path, or a null if there is none and the config says ``optional``."""
    if (first := next(paths, None)) is not None or (config or {}).get("optional"):
        yield (first,)
        yield from ((path,) for path in paths)


@PATHS.procedure(
    "apoc.path.expand(startNode :: ANY, relFilter :: STRING, labelFilter :: STRING, "
    "minDepth :: INTEGER, maxDepth :: INTEGER) :: (path :: PATH)",
    "Paths from nodes, by filters such as 'KNOWS>|<LIKES' and '+Person|-Robot'.",
)
def expand_simply(
    call: Call, start: Any, types: str | None, labels: str | None, least: int, most: int
) -> Iterator[Any]:
    config = {"relationshipFilter": types, "labelFilter": labels}
    found = _paths(call, start, config, minLevel=least, maxLevel=most)
    yield from ((path,) for path in found)


@PATHS.procedure(
    "apoc.path.expandConfig(startNode :: ANY, config :: MAP) :: (path :: PATH)",
    "Paths from nodes, by a configuration: relationshipFilter, labelFilter, minLevel, maxLevel, "
    "uniqueness, bfs, limit, endNodes, terminatorNodes, sequence and others.",
)
def expand_config(call: Call, start: Any, config: Config) -> Iterator[Any]:
    yield from _or_null(_paths(call, start, config), config)


def _check_min_level(config: Config) -> None:
    if (config or {}).get("minLevel", -1) not in (-1, 0, 1):
        raise ValueError("minLevel can only be 0 or 1 in subgraph procedures")


@PATHS.procedure(
    "apoc.path.subgraphNodes(startNode :: ANY, config :: MAP) :: (node :: NODE)",
    "The nodes that can be reached from nodes, by a configuration as for expandConfig.",
    gives_chunks=True,
)
def subgraph_nodes(call: Call, start: Any, config: Config) -> Iterator[Any]:
    _check_min_level(config)
    needs_null = (config or {}).get("optional")
    for nodes, _ in _reached_nodes(call, start, config):
        needs_null = False
        yield Chunk({"node": Vector(Kind.NODE, nodes)}, len(nodes))
    if needs_null:
        yield Chunk({"node": Vector.nulls(Kind.NODE, 1)}, 1)


@PATHS.procedure(
    "apoc.path.subgraphAll(startNode :: ANY, config :: MAP) :: "
    "(nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
    "All nodes that can be reached from nodes, and the relationships between them.",
)
def subgraph_all(call: Call, start: Any, config: Config) -> Iterator[Any]:
    _check_min_level(config)
    nodes = [
        node for ids, _ in _reached_nodes(call, start, config) for node in _references(call, ids)
    ]
    yield nodes, [RelationshipRef(id) for id in between(call.root, nodes)]


def between(root: GraphReads, nodes: Sequence[Any]) -> list[int]:
    """The ids of the relationships that have both ends in ``nodes``, in ascending order."""
    ids = distinct(ids_of(nodes))
    if not len(ids):
        return []
    _, relationships, others = root.expand(ids, "out")
    return [int(id) for id in distinct(relationships[among(others, ids)])]


@PATHS.procedure(
    "apoc.path.spanningTree(startNode :: ANY, config :: MAP) :: (path :: PATH)",
    "One path to each node that can be reached from nodes.",
)
def spanning_tree(call: Call, start: Any, config: Config) -> Iterator[Any]:
    _check_min_level(config)
    yield from _or_null(_paths(call, start, config, uniqueness="NODE_GLOBAL"), config)


# ----------------------------------------------------------------------------- neighbours

_NEIGHBOR_ARGUMENTS = '(node :: NODE, relTypes = "" :: STRING, distance = 1 :: INTEGER)'
_RING_BYTES = 64


def _rings(call: Call, node: Any, types: str | None, distance: int) -> list[list[int]]:
    """The nodes at distance 1, 2 and so on from a node, as a list for each distance."""
    if not types or distance < 1:
        return []
    call.budget.charge(distance * _RING_BYTES)
    config = {"relationshipFilter": types, "minLevel": 1, "maxLevel": distance}
    rings: list[list[int]] = [[] for _ in range(distance)]
    for nodes, depths in _reached_nodes(call, node, config, with_lengths=True):
        call.budget.charge(_REFERENCE_BYTES * len(nodes))
        for near, depth in zip(nodes.tolist(), depths.tolist(), strict=True):
            rings[depth - 1].append(near)
    return rings


@PATHS.procedure(
    f"apoc.neighbors.tohop{_NEIGHBOR_ARGUMENTS} :: (node :: NODE)",
    "The nodes within the given number of hops, by types such as 'KNOWS>|<LIKES'.",
)
def to_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    yield from ((NodeRef(near),) for ring in _rings(call, node, types, distance) for near in ring)


@PATHS.procedure(
    f"apoc.neighbors.tohop.count{_NEIGHBOR_ARGUMENTS} :: (value :: INTEGER)",
    "Counts the nodes within the given number of hops.",
)
def count_to_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    if rings := _rings(call, node, types, distance):
        yield (sum(map(len, rings)),)


@PATHS.procedure(
    f"apoc.neighbors.byhop{_NEIGHBOR_ARGUMENTS} :: (nodes :: LIST<NODE>)",
    "The nodes 1, 2, ... relationships away, a list for each distance.",
)
def by_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    yield from (([*map(NodeRef, ring)],) for ring in _rings(call, node, types, distance))


@PATHS.procedure(
    f"apoc.neighbors.byhop.count{_NEIGHBOR_ARGUMENTS} :: (value :: LIST<INTEGER>)",
    "How many nodes are 1, 2, ... relationships away.",
)
def count_by_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    if rings := _rings(call, node, types, distance):
        yield ([len(ring) for ring in rings],)


@PATHS.procedure(
    f"apoc.neighbors.athop{_NEIGHBOR_ARGUMENTS} :: (node :: NODE)",
    "The nodes at exactly the given number of hops.",
)
def at_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    for ring in _rings(call, node, types, distance)[-1:]:
        yield from ((NodeRef(near),) for near in ring)


@PATHS.procedure(
    f"apoc.neighbors.athop.count{_NEIGHBOR_ARGUMENTS} :: (value :: INTEGER)",
    "Counts the nodes at exactly the given number of hops.",
)
def count_at_hop(call: Call, node: Any, types: str | None, distance: int) -> Iterator[Any]:
    yield from ((len(ring),) for ring in _rings(call, node, types, distance)[-1:])


# ----------------------------------------------------------------------------- functions


@PATHS.function(
    "apoc.path.create(startNode :: NODE, rels = [] :: LIST<RELATIONSHIP>) :: PATH",
    "The path from a node along relationships.",
    context=True,
)
def create(context: Context, start: Any, relationships: Sequence[Any] | None) -> PathRef:
    nodes = [start.id]
    walked = []
    for relationship in relationships or ():
        if relationship is None:
            break
        source, target = ends_of(context.root, relationship)
        if nodes[-1] not in (source, target):
            raise ValueError("the relationships do not form a connected path.")
        nodes.append(target if nodes[-1] == source else source)
        walked.append(relationship.id)
    return PathRef(tuple(nodes), tuple(walked))


@PATHS.function(
    "apoc.path.slice(path :: PATH, offset = 0 :: INTEGER, length = -1 :: INTEGER) :: PATH",
    "The part of a path that begins at `offset` and has `length` relationships.",
)
def cut(path: PathRef, offset: int, length: int) -> PathRef:
    first = min(max(offset, 0), len(path.relationships))
    last = len(path.relationships) if length < 0 else first + length
    return PathRef(path.nodes[first : last + 1], path.relationships[first:last])


@PATHS.function(
    "apoc.path.combine(path1 :: PATH, path2 :: PATH) :: PATH",
    "Two paths as one; the second begins where the first ends.",
)
def combine(first: PathRef, second: PathRef | None) -> PathRef | None:
    if second is None:
        return None
    if first.nodes[-1] != second.nodes[0]:
        raise ValueError("the second path does not begin where the first ends.")
    return PathRef(first.nodes + second.nodes[1:], first.relationships + second.relationships)


@PATHS.function(
    "apoc.path.elements(path :: PATH) :: LIST<ANY>",
    "The nodes and relationships of a path, in their order along it.",
)
def elements(path: PathRef) -> list[Any]:
    found: list[Any] = [NodeRef(path.nodes[0])]
    for node, relationship in zip(path.nodes[1:], path.relationships, strict=True):
        found += (RelationshipRef(relationship), NodeRef(node))
    return found
