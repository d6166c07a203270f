"""Adapters, which offer the algorithms of ``algorithms/catalogue.py`` under the names of GDS.

An adapter runs its algorithm, and gives the result the columns of GDS. Options and descriptions are
taken from ``ALGORITHMS``. An adapter declares only the ones that GDS adds or defines differently.

GDS is Neo4j's Graph Data Science library. For example, ``_degree`` serves ``gds.degree.stream`` and
the other modes of that procedure. The decorator ``GDS_ALGORITHMS.add`` takes the name, the class of
the result, the columns of stream mode, the columns of stats mode, and then the options. The adapter
gets an ``Invocation``, and calls ``run.compute`` with the names of the wanted columns, separated by
spaces.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any

import numpy as np

from rayft.graph.algorithms.catalogue import ALGORITHMS
from rayft.graph.algorithms.metrics import METRICS
from rayft.graph.algorithms.options import Option
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Columns, Graph, PagedGraph
from rayft.graph.gds import statistics
from rayft.graph.gds.configuration import choice, option, refusal
from rayft.graph.gds.invocation import WEIGHT, Invocation
from rayft.graph.gds.projection_format import Array
from rayft.graph.gds.results import (
    AlgorithmResult,
    NodeResult,
    PairResult,
    PathResult,
    TraversalResult,
)
from rayft.graph.storage.base.distinct import distinct, numbered

Outputs = Mapping[str, str]
Adapter = Callable[[Invocation], AlgorithmResult]


@dataclass(frozen=True, slots=True)
class GdsAlgorithm:
    """An algorithm as GDS exposes it.

    ``streamed`` and ``statistics`` map the output columns of stream mode and stats mode to their
    types.
    """

    name: str
    entry: str  # its name in ``ALGORITHMS``
    description: str
    compute: Adapter
    form: type[AlgorithmResult]  # the class of its result, which decides the modes
    streamed: Outputs
    statistics: Outputs
    options: tuple[Option, ...] = ()
    required: tuple[str, ...] = ()
    # Unsupported options, each with its default, which is the only value that is accepted.
    not_honoured: Mapping[str, Any] = field(default_factory=dict)
    size_option: str = ""  # the option that omits small communities in stream and write mode


class _Algorithms(list[GdsAlgorithm]):
    def add(
        self,
        name: str,
        form: type[AlgorithmResult],
        streamed: Outputs,
        statistics: Outputs,
        *options: Option | str | tuple[str, Mapping[str, Any]],
        entry: str = "",
        description: str = "",
        **more: Any,
    ) -> Callable[[Adapter], Adapter]:
        """Register an adapter for the algorithm ``entry``, which defaults to ``name``.

        A string in ``options`` names one of the algorithm's own options, whose value is passed to
        it. A pair (name, fields) does the same, but overrides those fields of the ``Option``.
        """
        algorithm = ALGORITHMS[entry or name]
        options_by_name = {
            alias: each for each in algorithm.options for alias in (each.name, *each.aliases)
        }
        own = [(each, {}) if isinstance(each, str) else each for each in options]
        taken = tuple(
            each
            if isinstance(each, Option)
            else replace(options_by_name[each[0]], name=each[0], **each[1])
            for each in own
        )

        def enter(compute: Adapter) -> Adapter:
            text = description or algorithm.description
            self.append(
                GdsAlgorithm(
                    name, algorithm.name, text, compute, form, streamed, statistics, taken, **more
                )
            )
            return compute

        return enter


GDS_ALGORITHMS = _Algorithms()

# The default of ``topK`` and ``bottomK``.
_K = 10
_PATH_BYTES = 300  # the overhead of a path's two arrays, without their data
_LEVELS = "intermediateCommunityIds"
_COEFFICIENT = "localClusteringCoefficient"

_WEIGHT = option(WEIGHT, "string")
_ORIENTATION = choice("orientation", "NATURAL", ("NATURAL", "REVERSE", "UNDIRECTED"))
_SEED = option("seedProperty", "string")
_CONSECUTIVE = option("consecutiveIds", "boolean", False)
_SOURCE = option("sourceNode", "any")
_TARGET = option("targetNode", "any")
_RANDOM_SEED = ("randomSeed", {"default": None})
_ITERATIONS = ("maxIterations", {"high": inf})
_TOLERANCE = ("tolerance", {"high": inf})
_HIERARCHY = (
    _WEIGHT,
    _SEED,
    _CONSECUTIVE,
    ("maxLevels", {"high": inf}),
    _TOLERANCE,
    option("includeIntermediateCommunities", "boolean", False, "intermediate"),
)
_SEARCH = (_SOURCE, option("targetNodes", "any", ()), option("maxDepth", "integer", -1, low=-1))

_NODE = {"nodeId": "integer"}
_SCORES = _NODE | {"score": "float"}
_COMPONENTS = _NODE | {"componentId": "integer"}
_COMMUNITIES = _NODE | {"communityId": "integer"}
_PAIRS = {"node1": "integer", "node2": "integer", "similarity": "float"}
_PATHS = dict.fromkeys(("index", "sourceNode", "targetNode"), "integer") | {
    "totalCost": "float",
    "nodeIds": "list of integer",
    "costs": "list of float",
    "path": "path",
}
_VISITS = {"sourceNode": "integer", "nodeIds": "list of integer", "path": "path"}
_NODE_COUNT = {"nodeCount": "integer"}
_CONVERGENCE = {"ranIterations": "integer", "didConverge": "boolean"}
_CENTRALITY = {"centralityDistribution": "map"}
_COMPONENT_SIZES = {"componentCount": "integer", "componentDistribution": "map"}
_COMMUNITY_SIZES = {"communityCount": "integer", "communityDistribution": "map"}
_MODULARITY = {"modularity": "float", "modularities": "list of float", "ranLevels": "integer"}
_SIMILARITY = {
    "nodesCompared": "integer",
    "similarityPairs": "integer",
    "similarityDistribution": "map",
}


# ----------------------------------------------------------------------------- centrality


def _scores(run: Invocation, scores: Array, **more: Any) -> AlgorithmResult:
    found = {} if run.streams else statistics.centrality_distribution(scores)
    columns = {"nodeId": run.selection.ids, "score": scores}
    return NodeResult(columns, {"centralityDistribution": found, **more}, "score")


def _convergence(columns: Columns) -> dict[str, Any]:
    summary = columns["summary"]
    return {"ranIterations": summary["iterations"], "didConverge": summary["converged"]}


@GDS_ALGORITHMS.add("degree", NodeResult, _SCORES, _CENTRALITY, _WEIGHT, _ORIENTATION)
def _degree(run: Invocation) -> AlgorithmResult:
    direction = {"NATURAL": OUT, "REVERSE": IN}.get(run.configuration["orientation"], BOTH)
    graph = run.graph(both_ways=True, positive=True)
    return _scores(run, run.compute("score", graph, direction=direction)["score"])


@GDS_ALGORITHMS.add(
    "pageRank",
    NodeResult,
    _SCORES,
    _CONVERGENCE | _CENTRALITY,
    _WEIGHT,
    "dampingFactor",
    ("maxIterations", {"default": 20, "high": inf}),
    _TOLERANCE,
    option("sourceNodes", "any", ()),
    option("scaler", "any", "NONE"),
)
def _page_rank(run: Invocation) -> AlgorithmResult:
    scale = statistics.scaler_of(run.configuration["scaler"])
    source_nodes = run.configuration["sourceNodes"]
    sources = None
    biases = None
    # The sources are a node, a list of nodes, or a list of [node, bias] pairs.
    if (
        isinstance(source_nodes, list | tuple)
        and source_nodes
        and all(type(each) is list for each in source_nodes)
    ):
        if not all(len(each) == 2 and type(each[1]) in (int, float) for each in source_nodes):
            raise refusal("`sourceNodes` must be nodes, or pairs of a node and its bias.")
        biases = np.array([bias for _, bias in source_nodes], dtype=np.float64)
        source_nodes = [node for node, _ in source_nodes]
    if source_nodes or type(source_nodes) is int:
        sources = run.positions("sourceNodes", source_nodes)
    graph = run.graph(both_ways=True, positive=True)
    found = run.compute(
        "score", graph, direction=OUT, unscaled=True, sources=sources, source_weights=biases
    )
    return _scores(run, scale(found["score"]), **_convergence(found))


@GDS_ALGORITHMS.add("closeness", NodeResult, _SCORES, _CENTRALITY, "useWassermanFaust")
def _closeness(run: Invocation) -> AlgorithmResult:
    return _scores(run, run.compute("score")["score"])


@GDS_ALGORITHMS.add(
    "betweenness",
    NodeResult,
    _SCORES,
    _CENTRALITY,
    _WEIGHT,
    "samplingSize",
    option("samplingSeed", "integer"),
)
def _betweenness(run: Invocation) -> AlgorithmResult:
    return _scores(run, run.compute("score", seed=run.configuration["samplingSeed"] or 0)["score"])


# ----------------------------------------------------------------------------- communities


def _groups(
    run: Invocation, groups: Array, noun: str, levels: Array | None = None, **more: Any
) -> AlgorithmResult:
    """Build a result from each node's group id. ``noun`` is "community" or "component"."""
    _, numbers = numbered(groups)
    sizes = np.bincount(numbers)
    configuration = run.configuration
    stored = f"{noun}Id"
    columns = {
        "nodeId": run.selection.ids,
        stored: numbers if configuration["consecutiveIds"] else groups,
        "intermediateCommunityIds": np.full(len(groups), None) if levels is None else levels,
    }
    if size_min := configuration.get(f"min{noun.title()}Size"):
        kept = sizes[numbers] >= size_min
        columns = {name: values[kept] for name, values in columns.items()}
    counts = {
        f"{noun}Count": len(sizes),
        f"{noun}Distribution": statistics.size_distribution(sizes),
    }
    return NodeResult(columns, counts | more, stored if levels is None else _LEVELS)


@GDS_ALGORITHMS.add(
    "wcc",
    NodeResult,
    _COMPONENTS,
    _COMPONENT_SIZES,
    _WEIGHT,
    _SEED,
    _CONSECUTIVE,
    option("threshold", "float", 0.0),
    size_option="minComponentSize",
)
def _components(run: Invocation) -> AlgorithmResult:
    graph = run.graph()
    seeds = run.seeds()
    threshold = run.configuration["threshold"]
    if threshold and run.configuration[WEIGHT] is None:
        raise refusal(f"`threshold` needs a `{WEIGHT}`.")

    def pages() -> Iterator[Graph]:
        for page in graph.pages():
            kept = page.weights > threshold if threshold else slice(None)
            yield Graph(graph.ids, page.sources[kept], page.targets[kept])
        if seeds is not None:  # nodes with the same seed are known to be connected
            order = np.argsort(seeds, kind="stable").astype(np.int32)
            same = (seeds[order[1:]] == seeds[order[:-1]]) & (seeds[order[1:]] >= 0)
            yield from Graph(graph.ids, order[1:][same], order[:-1][same]).pages()

    found = run.compute("component", PagedGraph(graph.ids, pages))["component"]
    if seeds is not None and len(seeds):  # a component keeps its least seed, or gets a new number
        if int(seeds.max()) + int(found.max()) >= np.iinfo(np.int64).max:
            raise refusal(f"The seed {seeds.max()} leaves no ids above it. Use smaller seeds.")
        numbers = np.arange(found.max() + 1) + max(seeds.max(), -1) + 1
        np.minimum.at(numbers, found[seeds >= 0], seeds[seeds >= 0])
        found = numbers[found]
    return _groups(run, found, "component")


@GDS_ALGORITHMS.add("scc", NodeResult, _COMPONENTS, _COMPONENT_SIZES, _CONSECUTIVE)
def _strong_components(run: Invocation) -> AlgorithmResult:
    found = run.compute("component", run.graph(both_ways=True))
    return _groups(run, found["component"], "component")


@GDS_ALGORITHMS.add(
    "labelPropagation",
    NodeResult,
    _COMMUNITIES,
    _CONVERGENCE | _COMMUNITY_SIZES,
    _WEIGHT,
    _SEED,
    _CONSECUTIVE,
    _ITERATIONS,
    option("nodeWeightProperty", "string"),
    size_option="minCommunitySize",
)
def _label_propagation(run: Invocation) -> AlgorithmResult:
    weights = run.numbers("nodeWeightProperty", 1.0)
    graph = run.graph(both_ways=run.selection.is_merged)
    found = run.compute("community", graph, seeds=run.seeds(), node_weights=weights)
    return _groups(run, found["community"], "community", **_convergence(found))


@GDS_ALGORITHMS.add(
    "louvain",
    NodeResult,
    _COMMUNITIES | {_LEVELS: "list of integer"},
    _MODULARITY | _COMMUNITY_SIZES,
    *_HIERARCHY,
    option("maxIterations", "integer", 10, "iterations", low=1),
    size_option="minCommunitySize",
)
@GDS_ALGORITHMS.add(
    "leiden",
    NodeResult,
    _COMMUNITIES | {_LEVELS: "list of integer"},
    _MODULARITY | _COMMUNITY_SIZES | _NODE_COUNT | {"didConverge": "boolean"},
    *_HIERARCHY,
    "gamma",
    "theta",
    _RANDOM_SEED,
    size_option="minCommunitySize",
)
def _modularity(run: Invocation) -> AlgorithmResult:
    intermediate = run.configuration["includeIntermediateCommunities"]
    if intermediate and run.configuration["consecutiveIds"]:
        raise refusal(
            "`consecutiveIds` and `includeIntermediateCommunities` are mutually exclusive."
        )
    graph = run.graph(both_ways=run.selection.is_merged)  # modularity ignores the weights' scale
    found = run.compute(
        "community levels" if intermediate else "community", graph, seeds=run.seeds()
    )
    summary = found["summary"]
    return _groups(
        run,
        found["community"],
        "community",
        found["levels"] if intermediate else None,
        modularity=summary["modularity"],
        modularities=list(summary["modularities"]),
        ranLevels=summary["levels"],
        didConverge=summary["converged"],
        nodeCount=run.selection.count,
    )


def _node_values(run: Invocation, column: str, values: Array, **more: Any) -> AlgorithmResult:
    columns = {"nodeId": run.selection.ids, column: values}
    return NodeResult(columns, {"nodeCount": run.selection.count, **more}, column)


@GDS_ALGORITHMS.add(
    "triangleCount",
    NodeResult,
    _NODE | {"triangleCount": "integer"},
    _NODE_COUNT | {"globalTriangleCount": "integer"},
    option("maxDegree", "integer", None, "degree_max", low=2),
    description="The number of triangles through each node",
    not_honoured={"labelFilter": []},
)
def _triangles(run: Invocation) -> AlgorithmResult:
    limit = run.configuration["maxDegree"]
    if limit and run.selection.is_merged:  # both directions double each degree
        found = run.compute("triangles", run.graph(both_ways=True), degree_max=2 * limit)
    else:
        found = run.compute("triangles")
    total = found["summary"]["triangles"]
    return _node_values(run, "triangleCount", found["triangles"], globalTriangleCount=total)


@GDS_ALGORITHMS.add(
    _COEFFICIENT,
    NodeResult,
    _NODE | {_COEFFICIENT: "float"},
    _NODE_COUNT | {"averageClusteringCoefficient": "float"},
    entry="triangleCount",
    description="The fraction of a node's pairs of neighbours that are neighbours, too",
    not_honoured={"triangleCountProperty": None},
)
def _clustering(run: Invocation) -> AlgorithmResult:
    values = run.compute("coefficient")["coefficient"]
    mean = float(values.mean()) if len(values) else 0.0
    return _node_values(run, _COEFFICIENT, values, averageClusteringCoefficient=mean)


@GDS_ALGORITHMS.add(
    "kcore", NodeResult, _NODE | {"coreValue": "integer"}, {"degeneracy": "integer"}, entry="kCore"
)
def _cores(run: Invocation) -> AlgorithmResult:
    is_merged = run.selection.is_merged
    values = run.compute("core", run.graph(both_ways=is_merged))["core"]
    if is_merged:  # both directions double each degree
        values = values // 2
    return _node_values(run, "coreValue", values, degeneracy=int(values.max(initial=0)))


# ----------------------------------------------------------------------------- similarity


def _pairs(run: Invocation, found: Columns, **more: Any) -> AlgorithmResult:
    """Build the result of a similarity algorithm from its columns ``found``."""
    values = found["similarity"]
    summary = {
        "nodesCompared": found["summary"]["compared"],
        "similarityPairs": len(values),
        "similarityDistribution": {} if run.streams else statistics.similarity_distribution(values),
    }
    return PairResult({name: found[name] for name in _PAIRS}, summary | more)


@GDS_ALGORITHMS.add(
    "nodeSimilarity",
    PairResult,
    _PAIRS,
    _SIMILARITY,
    _WEIGHT,
    "similarityMetric",
    ("similarityCutoff", {"high": 1}),
    option("degreeCutoff", "integer", 1, "degree_min", low=1),
    option("upperDegreeCutoff", "integer", 2**31 - 1, "degree_max", low=1),
    ("topK", {"low": 1}),
    option("bottomK", "integer", _K, low=1),
    option("topN", "integer", 0, low=0),
    option("bottomN", "integer", 0, low=0),
    option("useComponents", "any", False),
)
def _node_similarity(run: Invocation) -> AlgorithmResult:
    configuration = run.configuration
    # Clients send both topK and bottomK even if the user set neither. So an option counts as set
    # only if it differs from the default.
    bottom = configuration["bottomK"] if configuration["bottomK"] != _K else None
    if (bottom and configuration["topK"] != _K) or (
        configuration["topN"] and configuration["bottomN"]
    ):
        raise refusal(
            "`topK` and `bottomK` are mutually exclusive, and so are `topN` and `bottomN`."
        )
    found = run.compute(" ".join(_PAIRS), bottom=bottom, weighted=configuration[WEIGHT] is not None)
    if total := configuration["topN"] or configuration["bottomN"]:
        order = np.argsort(
            found["similarity"] * (-1 if configuration["topN"] else 1), kind="stable"
        )
        best = order[:total]
        found |= {name: found[name][best] for name in _PAIRS}
    return _pairs(run, found)


def similarity_properties(given: Any) -> dict[str, str]:
    """Parse kNN's ``nodeProperties`` into {property: metric}. Raises ``GraphError``."""
    found: dict[str, str] = {}
    for each in given if isinstance(given, list | tuple) else [given]:
        for name, metric in each.items() if isinstance(each, dict) else [(each, "DEFAULT")]:
            if not isinstance(name, str) or str(metric).upper() not in METRICS:
                raise refusal(
                    "`nodeProperties` must be names, or maps from names to one of "
                    f"{', '.join(METRICS)}, not {given!r:.80}."
                )
            found[name] = metric.upper()
    if not found:
        raise refusal("`nodeProperties` must name at least one property.")
    return found


@GDS_ALGORITHMS.add(
    "knn",
    PairResult,
    _PAIRS,
    _SIMILARITY | _CONVERGENCE | {"nodePairsConsidered": "integer"},
    option("nodeProperties", "any"),
    "topK",
    "similarityCutoff",
    "sampleRate",
    "deltaThreshold",
    _ITERATIONS,
    _RANDOM_SEED,
    required=("nodeProperties",),
    not_honoured={"perturbationRate": 0.0, "randomJoins": 10, "initialSampler": "UNIFORM"},
)
def _knn(run: Invocation) -> AlgorithmResult:
    metrics = similarity_properties(run.configuration["nodeProperties"])
    properties = [(name, metric, run.features(name)) for name, metric in metrics.items()]
    found = run.compute(" ".join(_PAIRS), run.selection.nodes_alone(), properties=properties)
    return _pairs(run, found, nodePairsConsidered=found["summary"]["pairs"], **_convergence(found))


@GDS_ALGORITHMS.add(
    "fastRP",
    NodeResult,
    _NODE | {"embedding": "list of float"},
    _NODE_COUNT,
    _WEIGHT,
    "embeddingDimension",
    "iterationWeights",
    "normalizationStrength",
    "nodeSelfInfluence",
    "propertyRatio",
    option("featureProperties", "strings", ()),
    _RANDOM_SEED,
    required=("embeddingDimension",),
)
def _fast_rp(run: Invocation) -> AlgorithmResult:
    features = [(name, run.features(name)) for name in run.configuration["featureProperties"]]
    found = run.compute("embedding", features=features or None)
    return _node_values(run, "embedding", found["embedding"])


# ----------------------------------------------------------------------------- paths


def _source(run: Invocation) -> Array:
    sources = run.positions("sourceNode", run.configuration["sourceNode"])
    if len(sources) != 1:
        raise refusal("`sourceNode` must be one node.")
    return sources


def _path_search(
    name: str, *options: Option | tuple[str, Mapping[str, Any]], **more: Any
) -> Callable[[Adapter], Adapter]:
    """Register an adapter whose result is weighted paths from ``sourceNode``."""
    return GDS_ALGORITHMS.add(name, PathResult, _PATHS, {}, _WEIGHT, _SOURCE, *options, **more)


@_path_search(
    "shortestPath.dijkstra",
    _TARGET,
    option("targetNodes", "any"),
    entry="shortestPaths",
    description="The cheapest path from a node to one or more others",
    required=("sourceNode",),
)
@_path_search(
    "allShortestPaths.dijkstra",
    entry="shortestPaths",
    description="The cheapest paths from a node to all that it reaches",
    required=("sourceNode",),
)
@_path_search(
    "shortestPath.yens",
    _TARGET,
    ("k", {"default": None}),
    entry="yens",
    required=("sourceNode", "targetNode", "k"),
)
def _paths(run: Invocation) -> AlgorithmResult:
    configuration = run.configuration
    ends = {"sources": _source(run)}
    named = [name for name in ("targetNode", "targetNodes") if configuration.get(name) is not None]
    if "targetNode" in configuration:
        if len(named) != 1:
            raise refusal("Give the end of the paths as either `targetNode` or `targetNodes`.")
        ends["targets"] = distinct(run.positions(named[0], configuration[named[0]]))
    graph = run.graph()
    graph = replace(graph, relationships=np.arange(len(graph.sources)))
    # All paths together can be far larger than the graph, so they are traced only if needed.
    is_yielded = run.streams and not run.call.wanted.isdisjoint(("nodeIds", "costs", "path"))
    is_traced = is_yielded or configuration.get("writeNodeIds") or configuration.get("writeCosts")
    found = run.compute("source target cost" + (" path costs" if is_traced else ""), graph, **ends)
    order = np.argsort(found["cost"], kind="stable")
    columns = {
        "index": np.arange(len(order)),
        "sourceNode": found["source"][order],
        "targetNode": found["target"][order],
        "totalCost": found["cost"][order],
    }
    if is_traced:
        stops = found["path"].ends.tolist()
        run.call.budget.charge(_PATH_BYTES * len(stops))
        for name, values in ("nodeIds", found["path"].nodes), ("costs", found["costs"]):
            parts = (values[start:stop] for start, stop in zip([0, *stops], stops, strict=False))
            columns[name] = np.fromiter(parts, dtype=object, count=len(stops))[order]
    return PathResult(columns)


@GDS_ALGORITHMS.add(
    "allShortestPaths",
    AlgorithmResult,
    {"sourceNodeId": "integer", "targetNodeId": "integer", "distance": "float"},
    {},
    _WEIGHT,
    entry="shortestPaths",
    description="The cost of the cheapest path between any two nodes",
)
def _all_pairs(run: Invocation) -> AlgorithmResult:
    found = run.compute("source target cost")
    ends = {"sourceNodeId": found["source"], "targetNodeId": found["target"]}
    return AlgorithmResult(ends | {"distance": found["cost"]})


@GDS_ALGORITHMS.add("bfs", TraversalResult, _VISITS, {}, *_SEARCH, required=("sourceNode",))
@GDS_ALGORITHMS.add("dfs", TraversalResult, _VISITS, {}, *_SEARCH, required=("sourceNode",))
def _traversal(run: Invocation) -> AlgorithmResult:
    graph = run.graph()
    sources = _source(run)
    depth = run.configuration["maxDepth"]
    targets = graph.ids[run.positions("targetNodes", run.configuration["targetNodes"])]
    if run.entry == "dfs":  # GDS visits the last neighbour first, so reverse the numbering
        last = graph.count - 1
        graph = Graph(graph.ids[::-1], last - graph.sources, last - graph.targets)
        sources = last - sources
    nodes = run.compute("node", graph, sources=sources, depth=None if depth < 0 else depth)["node"]
    # The traversal ends at the first target that it visits.
    hits = np.flatnonzero(np.isin(nodes, targets))
    return TraversalResult({"nodeIds": nodes[: hits[0] + 1] if len(hits) else nodes})


@GDS_ALGORITHMS.add(
    "dag.topologicalSort",
    AlgorithmResult,
    _NODE | {"maxDistanceFromSource": "float"},
    {},
    option("computeMaxDistanceFromSource", "boolean", False),
    entry="topologicalSort",
    not_honoured={WEIGHT: None},
)
def _topological_order(run: Invocation) -> AlgorithmResult:
    if run.selection.undirected:
        raise refusal("A topological order needs directed relationships, but these are UNDIRECTED.")
    found = run.compute("node depth", skip_cycles=True)
    is_asked = run.configuration["computeMaxDistanceFromSource"]
    depths = found["depth"].astype(np.float64) if is_asked else np.full(len(found["node"]), None)
    return AlgorithmResult({"nodeId": found["node"], "maxDistanceFromSource": depths})
