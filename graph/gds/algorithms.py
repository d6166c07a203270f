"""The algorithms of GDS: their names, options, defaults and columns.

Each row names an entry of ``graph/algorithms``, and a function that runs it and gives the result
the columns of GDS. An option with a key is passed on under that key.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from rayft.graph.algorithms.catalogue import Columns
from rayft.graph.algorithms.metrics import METRICS
from rayft.graph.algorithms.options import Option
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Graph
from rayft.graph.gds import statistics
from rayft.graph.gds.configuration import choice, option, refusal
from rayft.graph.gds.parts import Array
from rayft.graph.gds.results import NodeResult, PairResult, PathResult, Result
from rayft.graph.gds.run import WEIGHT, Run
from rayft.graph.storage.base.distinct import distinct

__all__ = ["GDS_ALGORITHMS", "GdsAlgorithm", "similarity_properties"]

Outputs = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class GdsAlgorithm:
    """An algorithm as GDS has it. ``streamed`` and ``statistics`` map columns to their kinds."""

    name: str
    entry: str
    description: str
    compute: Callable[[Run], Result]
    form: type[Result]
    streamed: Outputs
    statistics: Outputs
    options: tuple[Option, ...] = ()
    required: tuple[str, ...] = ()
    not_honoured: Mapping[str, Any] = field(default_factory=dict)  # options, with their defaults
    size_option: str = ""  # leaves out small communities in the modes stream and write


# ----------------------------------------------------------------------------- centrality


def _scores(run: Run, scores: Array, **more: Any) -> Result:
    found = {} if run.streams else statistics.centrality_distribution(scores)
    columns = {"nodeId": run.selection.ids, "score": scores}
    return NodeResult(columns, {"centralityDistribution": found, **more}, "score")


def _convergence(columns: Columns) -> dict[str, Any]:
    summary = columns["summary"]
    return {"ranIterations": summary["iterations"], "didConverge": summary["converged"]}


def _page_rank(run: Run) -> Result:
    scaled = statistics.scaler_of(run.configuration["scaler"])
    given, sources, biases = run.configuration["sourceNodes"], None, None
    if isinstance(given, list | tuple) and given and all(type(each) is list for each in given):
        if not all(len(each) == 2 and type(each[1]) in (int, float) for each in given):
            raise refusal("`sourceNodes` must be nodes, or pairs of a node and its bias.")
        biases = np.array([bias for _, bias in given], dtype=np.float64)
        given = [node for node, _ in given]
    if given or type(given) is int:
        sources = run.positions("sourceNodes", given)
    graph = run.graph(both_ways=True, positive=True)
    found = run.compute(
        "score", graph, direction=OUT, unscaled=True, sources=sources, source_weights=biases
    )
    return _scores(run, scaled(found["score"]), **_convergence(found))


def _degree(run: Run) -> Result:
    direction = {"NATURAL": OUT, "REVERSE": IN}.get(run.configuration["orientation"], BOTH)
    graph = run.graph(both_ways=True, positive=True)
    return _scores(run, run.compute("score", graph, direction=direction)["score"])


def _closeness(run: Run) -> Result:
    return _scores(run, run.compute("score")["score"])


def _betweenness(run: Run) -> Result:
    return _scores(run, run.compute("score", seed=run.configuration["samplingSeed"] or 0)["score"])


# ----------------------------------------------------------------------------- communities


def _groups(run: Run, groups: Array, noun: str, levels: Array | None = None, **more: Any) -> Result:
    """The result for the number of each node's community or component, as ``noun`` says."""
    order = np.argsort(groups, kind="stable")
    starts = np.flatnonzero(np.diff(groups[order], prepend=-1))
    sizes = np.diff(starts, append=len(groups))
    numbers = np.empty(len(groups), dtype=np.int64)
    numbers[order] = np.repeat(np.arange(len(sizes)), sizes)
    configuration, stored = run.configuration, f"{noun}Id"
    columns = {
        "nodeId": run.selection.ids,
        stored: numbers if configuration["consecutiveIds"] else groups,
        "intermediateCommunityIds": np.full(len(groups), None) if levels is None else levels,
    }
    if size_min := configuration.get(f"min{noun.title()}Size"):
        kept = sizes[numbers] >= size_min
        columns = {name: values[kept] for name, values in columns.items()}
    found = {f"{noun}Count": len(sizes), f"{noun}Distribution": statistics.size_distribution(sizes)}
    return NodeResult(columns, found | more, stored if levels is None else _LEVELS)


def _components(run: Run) -> Result:
    graph, seeds, threshold = run.graph(), run.seeds(), run.configuration["threshold"]
    sources, targets = graph.sources, graph.targets
    if threshold:
        if graph.weights is None:
            raise refusal(f"`threshold` needs a `{WEIGHT}`.")
        sources, targets = sources[graph.weights > threshold], targets[graph.weights > threshold]
    if seeds is not None:  # nodes with one seed are known to be connected
        order = np.argsort(seeds, kind="stable").astype(np.int32)
        same = (seeds[order[1:]] == seeds[order[:-1]]) & (seeds[order[1:]] >= 0)
        sources = np.concatenate((sources, order[1:][same]))
        targets = np.concatenate((targets, order[:-1][same]))
    found = run.compute("component", Graph(graph.ids, sources, targets))["component"]
    if seeds is not None and len(seeds):  # a component keeps its least seed, or gets a new number
        numbers = np.arange(found.max() + 1) + max(seeds.max(), -1) + 1
        np.minimum.at(numbers, found[seeds >= 0], seeds[seeds >= 0])
        found = numbers[found]
    return _groups(run, found, "component")


def _strong_components(run: Run) -> Result:
    found = run.compute("component", run.graph(both_ways=True))
    return _groups(run, found["component"], "component")


def _label_propagation(run: Run) -> Result:
    weights = run.numbers("nodeWeightProperty", 1.0)
    found = run.compute("community", seeds=run.seeds(), node_weights=weights)
    return _groups(run, found["community"], "community", **_convergence(found))


def _modularity(run: Run) -> Result:
    intermediate = run.configuration["includeIntermediateCommunities"]
    if intermediate and run.configuration["consecutiveIds"]:
        raise refusal("`consecutiveIds` and `includeIntermediateCommunities` exclude each other.")
    found = run.compute("community levels" if intermediate else "community", seeds=run.seeds())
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


def _node_values(run: Run, column: str, values: Array, **more: Any) -> Result:
    columns = {"nodeId": run.selection.ids, column: values}
    return NodeResult(columns, {"nodeCount": run.selection.count, **more}, column)


def _triangles(run: Run) -> Result:
    found = run.compute("triangles")
    total = found["summary"]["triangles"]
    return _node_values(run, "triangleCount", found["triangles"], globalTriangleCount=total)


def _clustering(run: Run) -> Result:
    values = run.compute("coefficient")["coefficient"]
    mean = float(values.mean()) if len(values) else 0.0
    return _node_values(run, _COEFFICIENT, values, averageClusteringCoefficient=mean)


def _cores(run: Run) -> Result:
    values = run.compute("core")["core"]
    return _node_values(run, "coreValue", values, degeneracy=int(values.max(initial=0)))


# ----------------------------------------------------------------------------- similarity


def _pairs(run: Run, found: Columns, **more: Any) -> Result:
    values = found["similarity"]
    summary = {
        "nodesCompared": found["summary"]["compared"],
        "similarityPairs": len(values),
        "similarityDistribution": {} if run.streams else statistics.similarity_distribution(values),
    }
    return PairResult({name: found[name] for name in _PAIRS}, summary | more)


def _node_similarity(run: Run) -> Result:
    given = run.configuration
    # Clients send both with their defaults, so only another value says which one is meant.
    bottom = given["bottomK"] if given["bottomK"] != _K else None
    if (bottom and given["topK"] != _K) or (given["topN"] and given["bottomN"]):
        raise refusal("`topK` and `bottomK` exclude each other, and so do `topN` and `bottomN`.")
    found = run.compute(" ".join(_PAIRS), bottom=bottom, weighted=given[WEIGHT] is not None)
    if total := given["topN"] or given["bottomN"]:
        order = np.argsort(found["similarity"] * (-1 if given["topN"] else 1), kind="stable")
        found |= {name: found[name][order[:total]] for name in _PAIRS}
    return _pairs(run, found)


def similarity_properties(given: Any) -> dict[str, str]:
    """Read kNN's option ``nodeProperties`` as the metric of each name. Raises ``GraphError``."""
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


def _knn(run: Run) -> Result:
    metrics = similarity_properties(run.configuration["nodeProperties"])
    properties = [(name, metric, run.features(name)) for name, metric in metrics.items()]
    found = run.compute(" ".join(_PAIRS), run.selection.nodes_alone(), properties=properties)
    return _pairs(run, found, nodePairsConsidered=found["summary"]["pairs"], **_convergence(found))


def _fast_rp(run: Run) -> Result:
    features = [(name, run.features(name)) for name in run.configuration["featureProperties"]]
    found = run.compute("embedding", features=features or None)
    return _node_values(run, "embedding", found["embedding"])


# ----------------------------------------------------------------------------- paths


def _paths(run: Run) -> Result:
    given = run.configuration
    ends = {"sources": run.positions("sourceNode", given["sourceNode"])}
    named = [name for name in ("targetNode", "targetNodes") if given.get(name) is not None]
    if "targetNode" in given:
        if len(named) != 1:
            raise refusal("Give the end of the paths as either `targetNode` or `targetNodes`.")
        ends["targets"] = distinct(run.positions(named[0], given[named[0]]))
    if len(ends["sources"]) != 1:
        raise refusal("`sourceNode` must be one node.")
    graph = run.graph()
    graph = replace(graph, relationships=np.arange(len(graph.sources)))
    found = run.compute("source target cost path costs", graph, **ends)
    order = np.argsort(found["cost"], kind="stable")
    stops = found["path"].ends.tolist()
    run.call.budget.charge(_PATH_BYTES * len(stops))

    def by_path(values: Array) -> Array:
        parts = (values[start:stop] for start, stop in zip([0, *stops], stops, strict=False))
        return np.fromiter(parts, dtype=object, count=len(stops))[order]

    return PathResult(
        {
            "index": np.arange(len(order)),
            "sourceNode": found["source"][order],
            "targetNode": found["target"][order],
            "totalCost": found["cost"][order],
            "nodeIds": by_path(found["path"].nodes),
            "costs": by_path(found["costs"]),
        }
    )


# ----------------------------------------------------------------------------- the table

_K = 10
_PATH_BYTES = 300  # of the two arrays that a path has, besides their numbers
_LEVELS = "intermediateCommunityIds"
_COEFFICIENT = "localClusteringCoefficient"

_WEIGHT = option(WEIGHT, "string")
_SEED = option("seedProperty", "string")
_CONSECUTIVE = option("consecutiveIds", "boolean", False)
_RANDOM_SEED = option("randomSeed", "integer", None, "seed")
_SOURCE, _TARGET = option("sourceNode", "any"), option("targetNode", "any")
_HIERARCHY = (
    _WEIGHT,
    _SEED,
    _CONSECUTIVE,
    option("maxLevels", "integer", 10, "levels", low=1),
    option("tolerance", "float", 1e-4, "tolerance", low=0),
    option("includeIntermediateCommunities", "boolean", False, "intermediate"),
)


def _iterations(default: int) -> Option:
    return option("maxIterations", "integer", default, "iterations", low=1)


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

_CENTRALITIES = (
    GdsAlgorithm(
        "degree",
        "degree",
        "The number of a node's relationships, or the sum of their weights",
        _degree,
        NodeResult,
        _SCORES,
        _CENTRALITY,
        (_WEIGHT, choice("orientation", "NATURAL", ("NATURAL", "REVERSE", "UNDIRECTED"))),
    ),
    GdsAlgorithm(
        "pageRank",
        "pageRank",
        "The importance of nodes, by the importance of those that point to them",
        _page_rank,
        NodeResult,
        _SCORES,
        _CONVERGENCE | _CENTRALITY,
        (
            _WEIGHT,
            option("dampingFactor", "float", 0.85, "damping", low=0, high=1),
            _iterations(20),
            option("tolerance", "float", 1e-7, "tolerance", low=0),
            option("sourceNodes", "any", ()),
            option("scaler", "any", "NONE"),
        ),
    ),
    GdsAlgorithm(
        "betweenness",
        "betweenness",
        "How many shortest paths lead through a node",
        _betweenness,
        NodeResult,
        _SCORES,
        _CENTRALITY,
        (
            _WEIGHT,
            option("samplingSize", "integer", None, "sample", low=1),
            option("samplingSeed", "integer"),
        ),
    ),
    GdsAlgorithm(
        "closeness",
        "closeness",
        "How near a node is to all that reach it",
        _closeness,
        NodeResult,
        _SCORES,
        _CENTRALITY,
        (option("useWassermanFaust", "boolean", False, "wasserman_faust"),),
    ),
)

_COMMUNITY_DETECTION = (
    GdsAlgorithm(
        "wcc",
        "wcc",
        "Weakly connected components",
        _components,
        NodeResult,
        _COMPONENTS,
        _COMPONENT_SIZES,
        (_WEIGHT, _SEED, _CONSECUTIVE, option("threshold", "float", 0.0)),
        size_option="minComponentSize",
    ),
    GdsAlgorithm(
        "scc",
        "scc",
        "Strongly connected components",
        _strong_components,
        NodeResult,
        _COMPONENTS,
        _COMPONENT_SIZES,
        (_CONSECUTIVE,),
    ),
    GdsAlgorithm(
        "labelPropagation",
        "labelPropagation",
        "Communities, by the label that most neighbours have",
        _label_propagation,
        NodeResult,
        _COMMUNITIES,
        _CONVERGENCE | _COMMUNITY_SIZES,
        (_WEIGHT, _SEED, _CONSECUTIVE, _iterations(10), option("nodeWeightProperty", "string")),
        size_option="minCommunitySize",
    ),
    GdsAlgorithm(
        "louvain",
        "louvain",
        "Communities of high modularity",
        _modularity,
        NodeResult,
        _COMMUNITIES | {_LEVELS: "list of integer"},
        _MODULARITY | _COMMUNITY_SIZES,
        (*_HIERARCHY, _iterations(10)),
        size_option="minCommunitySize",
    ),
    GdsAlgorithm(
        "leiden",
        "leiden",
        "Connected communities of high modularity",
        _modularity,
        NodeResult,
        _COMMUNITIES | {_LEVELS: "list of integer"},
        _MODULARITY | _COMMUNITY_SIZES | _NODE_COUNT | {"didConverge": "boolean"},
        (
            *_HIERARCHY,
            option("gamma", "float", 1.0, "resolution", low=0),
            option("theta", "float", 0.01, "theta", low=0),
            _RANDOM_SEED,
        ),
        size_option="minCommunitySize",
    ),
    GdsAlgorithm(
        "triangleCount",
        "triangleCount",
        "The number of triangles through each node",
        _triangles,
        NodeResult,
        _NODE | {"triangleCount": "integer"},
        _NODE_COUNT | {"globalTriangleCount": "integer"},
        (option("maxDegree", "integer", None, "degree_max", low=2),),
        not_honoured={"labelFilter": []},
    ),
    GdsAlgorithm(
        _COEFFICIENT,
        "triangleCount",
        "The fraction of a node's pairs of neighbours that are neighbours, too",
        _clustering,
        NodeResult,
        _NODE | {_COEFFICIENT: "float"},
        _NODE_COUNT | {"averageClusteringCoefficient": "float"},
        not_honoured={"triangleCountProperty": None},
    ),
    GdsAlgorithm(
        "kcore",
        "kCore",
        "The largest k for which a node is in a k-core",
        _cores,
        NodeResult,
        _NODE | {"coreValue": "integer"},
        {"degeneracy": "integer"},
    ),
)

_SIMILARITIES = (
    GdsAlgorithm(
        "nodeSimilarity",
        "nodeSimilarity",
        "How many neighbours two nodes have in common",
        _node_similarity,
        PairResult,
        _PAIRS,
        _SIMILARITY,
        (
            _WEIGHT,
            choice("similarityMetric", "JACCARD", ("JACCARD", "OVERLAP", "COSINE"), "metric"),
            option("similarityCutoff", "float", 1e-42, "cutoff", low=0, high=1),
            option("degreeCutoff", "integer", 1, "degree_min", low=1),
            option("upperDegreeCutoff", "integer", 2**31 - 1, "degree_max", low=1),
            option("topK", "integer", _K, "top", low=1),
            option("bottomK", "integer", _K, low=1),
            option("topN", "integer", 0, low=0),
            option("bottomN", "integer", 0, low=0),
            option("useComponents", "any", False),
        ),
    ),
    GdsAlgorithm(
        "knn",
        "knn",
        "The k nodes whose properties are most like those of each node",
        _knn,
        PairResult,
        _PAIRS,
        _SIMILARITY | _CONVERGENCE | {"nodePairsConsidered": "integer"},
        (
            option("nodeProperties", "any"),
            option("topK", "integer", _K, "top", low=1),
            option("similarityCutoff", "float", 0.0, "cutoff", low=0, high=1),
            option("sampleRate", "float", 0.5, "sample_rate", low=0, high=1),
            option("deltaThreshold", "float", 0.001, "delta", low=0, high=1),
            _iterations(100),
            _RANDOM_SEED,
        ),
        ("nodeProperties",),
        {"perturbationRate": 0.0, "randomJoins": 10, "initialSampler": "UNIFORM"},
    ),
    GdsAlgorithm(
        "fastRP",
        "fastRP",
        "A vector for each node, which is alike for nodes with alike neighbourhoods",
        _fast_rp,
        NodeResult,
        _NODE | {"embedding": "list of float"},
        _NODE_COUNT,
        (
            _WEIGHT,
            option("embeddingDimension", "integer", None, "dimension", low=1, high=65_536),
            option("iterationWeights", "floats", (0.0, 1.0, 1.0), "iteration_weights"),
            option("normalizationStrength", "float", 0.0, "normalization"),
            option("nodeSelfInfluence", "float", 0.0, "self_influence"),
            option("propertyRatio", "float", 0.0, "property_ratio", low=0, high=1),
            option("featureProperties", "strings", ()),
            _RANDOM_SEED,
        ),
        ("embeddingDimension",),
    ),
)

_PATH_FINDING = (
    GdsAlgorithm(
        "shortestPath.dijkstra",
        "shortestPaths",
        "The cheapest path from a node to one or more others",
        _paths,
        PathResult,
        _PATHS,
        {},
        (_WEIGHT, _SOURCE, _TARGET, option("targetNodes", "any")),
        ("sourceNode",),
    ),
    GdsAlgorithm(
        "allShortestPaths.dijkstra",
        "shortestPaths",
        "The cheapest paths from a node to all that it reaches",
        _paths,
        PathResult,
        _PATHS,
        {},
        (_WEIGHT, _SOURCE),
        ("sourceNode",),
    ),
    GdsAlgorithm(
        "shortestPath.yens",
        "yens",
        "The k cheapest paths between two nodes",
        _paths,
        PathResult,
        _PATHS,
        {},
        (_WEIGHT, _SOURCE, _TARGET, option("k", "integer", None, "k", low=1)),
        ("sourceNode", "targetNode", "k"),
    ),
)

GDS_ALGORITHMS = (*_CENTRALITIES, *_COMMUNITY_DETECTION, *_SIMILARITIES, *_PATH_FINDING)
