"""The table of algorithms for ``algo.*`` and ``gds.*``, with their options, outputs and costs.

``run_here`` runs a ``Job`` in this process. A caller with worker processes supplies its own runner,
which can send a job to a worker, since its arrays and options are plain data. ``Job.work`` helps to
decide whether that is worthwhile.

A result has arrays as columns. If ``"summary"`` is wanted, some results also have under that key a
dictionary of plain values about the whole run, such as the number of iterations.

Servers of the last release pickle jobs for the workers of this one. So ``Job`` and ``Graph`` get no
new fields, and an algorithm must read any option that was added later with ``options.get``.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from rayft.graph.algorithms import (
    communities,
    components,
    embeddings,
    leiden,
    metrics,
    nearest,
    neighbourhoods,
    node_values,
    paths,
    ranking,
)
from rayft.graph.algorithms.options import Option
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Columns, Graph, PagedGraph
from rayft.graph.cypher.runtime.budget import Budget, exceeds_budget
from rayft.graph.errors import LimitError


@dataclass(frozen=True, slots=True)
class Job:
    """The inputs of one algorithm run. They are plain data, so a worker process can run it."""

    algorithm: str
    graph: Graph
    options: Mapping[str, Any]
    wanted: frozenset[str]  # the result columns that the caller will read

    @property
    def work(self) -> float:
        """Estimate the number of visits to nodes and relationships."""
        passes = ALGORITHMS[self.algorithm].passes(self)
        return passes * (self.graph.count + len(self.graph.sources))

    @property
    def memory_bytes(self) -> int:
        """About how much memory the run needs, besides the graph."""
        return ALGORITHMS[self.algorithm].memory(self.graph, self.options)


Runner = Callable[[Job, Budget], Columns]


def _linear(node_bytes: int, relationship_bytes: int) -> Callable[[Graph, Mapping[str, Any]], int]:
    return lambda graph, _: node_bytes * graph.count + relationship_bytes * len(graph.sources)


_USUAL_MEMORY = _linear(64, 48)


@dataclass(frozen=True, slots=True)
class Algorithm:
    """A graph algorithm.

    Each entry of ``outputs`` is (output name, type, column in the result of ``run``).

    ``passes`` estimates the cost of a run, in passes over the graph. ``nodes`` names the options
    that hold nodes, and ``properties`` the option that names properties of nodes. ``memory``
    estimates the bytes that a run needs.
    """

    name: str
    run: Callable[[Graph, Mapping[str, Any], Budget, frozenset[str]], Columns]
    outputs: tuple[tuple[str, str, str], ...]
    own_options: tuple[Option, ...]
    passes: Callable[[Job], float]
    description: str
    nodes: tuple[str, ...] = ()
    properties: str | None = None
    memory: Callable[[Graph, Mapping[str, Any]], int] = _USUAL_MEMORY
    # Given the counts of nodes and relationships, decides whether to use a ``PagedGraph``.
    is_paged: Callable[[Budget, int, int], bool] = lambda budget, nodes, relationships: False

    @property
    def options(self) -> tuple[Option, ...]:
        """The options that select a subgraph, which every algorithm takes, and its own."""
        return (*_SELECT, *self.own_options)


def _always(budget: Budget, nodes: int, relationships: int) -> bool:
    return True


def _without_room_for_matrix(budget: Budget, nodes: int, relationships: int) -> bool:
    return 64 * nodes + 40 * relationships > budget.spare_bytes()


def run_here(job: Job, budget: Budget) -> Columns:
    """Run a job in this process.

    Raises:
        GraphError: the algorithm's own errors, or ``LimitError`` at the time or memory limit.
    """
    algorithm = ALGORITHMS[job.algorithm]
    options = dict(job.options)
    left_bytes = budget.left_bytes
    try:
        columns = algorithm.run(job.graph, options, budget, job.wanted)
    except LimitError:
        if budget.left_bytes >= 0:
            raise
        needed = max(int(algorithm.memory(job.graph, options)), left_bytes - budget.left_bytes)
        raise exceeds_budget(f"The algorithm {job.algorithm}", needed, left_bytes) from None
    if "summary" not in job.wanted:
        columns.pop("summary", None)
    return columns


def run_charged(runner: Runner, job: Job, budget: Budget) -> Columns:
    """Run a job, and release its working memory. Its result stays charged to the budget."""
    used = budget.used_bytes
    # A paged graph reads from the store, which only this process can do. Other threads get to run
    # between two pages.
    columns = (run_here if isinstance(job.graph, PagedGraph) else runner)(job, budget)
    budget.release(budget.used_bytes - used)
    budget.charge(result_bytes(columns))
    return columns


def result_bytes(columns: Columns) -> int:
    """The memory that the columns of a result take."""
    parts = [
        c if isinstance(c, tuple) else (c,) for name, c in columns.items() if name != "summary"
    ]
    return sum([array.nbytes for part in parts for array in part])


_DIRECTIONS = {"OUT": OUT, "IN": IN, "BOTH": BOTH}
_DIRECTIONS |= {"NATURAL": OUT, "REVERSE": IN, "UNDIRECTED": BOTH}

_SELECT = (
    Option("labels", "labels", "strings", aliases=("nodeLabels",)),
    Option("types", "types", "strings", aliases=("relationshipTypes",)),
    Option("subgraph", "subgraph", "graph"),
)
_WEIGHT = Option("weight", "weight", "string", aliases=("relationshipWeightProperty",))


def _direction(default: str) -> Option:
    return Option(
        "direction",
        "direction",
        "string",
        default,
        choices=_DIRECTIONS,
        aliases=("orientation",),
    )


def _iterations(default: int) -> Option:
    return Option("maxIterations", "iterations", "integer", default, low=1, high=10_000)


def _tolerance(default: float) -> Option:
    return Option("tolerance", "tolerance", "float", default, low=0, high=1)


def _sources(name: str, alias: str) -> Option:
    other = {"source": "sources", "sources": "source"}[name]
    return Option(name, "sources", "nodes", aliases=(other, alias))


def _fixed(passes: float) -> Callable[[Job], float]:
    return lambda job: passes


# The cost of one SciPy graph search, in passes over the graph. It is rated higher than its running
# time, because these searches never release the GIL.
_ONE_SEARCH = 10.0


def _searches(job: Job) -> float:
    """Betweenness's cost in passes over the graph. Each unweighted search counts as two."""
    sample = job.options["sample"]
    each = 2.0 if job.graph.weights is None else 3 * _ONE_SEARCH
    return each * (job.graph.count if sample is None else min(sample, job.graph.count))


def _from_sources(job: Job) -> float:
    """The cost of Dijkstra's algorithm in passes over the graph: one search per source."""
    sources = job.options["sources"]
    return _ONE_SEARCH * (job.graph.count if sources is None else len(sources))


def _leiden_passes(job: Job) -> float:
    """Leiden's work in passes over the graph: 100 per iteration, plus 200 for the levels."""
    trials, iterations, _ = leiden.effort(len(job.graph.sources))
    return 100.0 * trials * iterations + 200


def _fast_rp_passes(job: Job) -> float:
    """FastRP's work in passes over the graph. A product costs one pass per 8 dimensions."""
    features = sum([node_values.width(values) for _, values in job.options["features"] or ()])
    products = len(job.options["iteration_weights"]) + 1 + features / 16
    return float(products * (job.options["dimension"] or 0) / 8 + 20 * features)


def _knn_passes(job: Job) -> float:
    return nearest.steps(job.graph, job.options) / (job.graph.count + len(job.graph.sources) + 1)


_SEED = Option("seed", "seed", "integer", 0, aliases=("randomSeed",))
_RESOLUTION = Option("resolution", "resolution", "float", 1.0, low=0, aliases=("gamma",))
_NODE = ("node", "node", "node")
_SCORE = ("score", "float", "score")
_COMPONENT = ("componentId", "integer", "component")
_COMMUNITY = ("communityId", "integer", "community")
_PAIRS = (
    ("node1", "node", "node1"),
    ("node2", "node", "node2"),
    ("similarity", "float", "similarity"),
)
_ROUTE = (
    ("source", "node", "source"),
    ("target", "node", "target"),
    ("cost", "float", "cost"),
    ("path", "path", "path"),
)
_VISITS = (_NODE, ("depth", "integer", "depth"), ("parent", "node", "parent"))

_RANKING = (
    Algorithm(
        "pageRank",
        ranking.pagerank,
        (_NODE, _SCORE),
        (
            _WEIGHT,
            Option("damping", "damping", "float", 0.85, low=0, high=1, aliases=("dampingFactor",)),
            _iterations(100),
            _tolerance(1e-7),
            _sources("sources", "sourceNodes"),
        ),
        lambda job: min(job.options["iterations"], 50),
        "Importance of nodes by the importance of those that point to them",
        ("sources",),
        is_paged=_without_room_for_matrix,
    ),
    Algorithm(
        "degree",
        ranking.degree,
        (_NODE, _SCORE),
        (_WEIGHT, _direction(OUT)),
        _fixed(1),
        "Number of relationships, or sum of their weights",
        is_paged=_always,
    ),
    Algorithm(
        "closeness",
        ranking.closeness,
        (_NODE, _SCORE),
        (
            _direction(OUT),
            Option(
                "wassermanFaust",
                "wasserman_faust",
                "boolean",
                False,
                aliases=("useWassermanFaust",),
            ),
        ),
        lambda job: job.graph.count / 8,
        "How near a node is to all that reach it",
    ),
    Algorithm(
        "betweenness",
        ranking.betweenness,
        (_NODE, _SCORE),
        (
            _WEIGHT,
            _direction(OUT),
            Option("normalized", "normalized", "boolean", False),
            Option("sampleSize", "sample", "integer", low=1, aliases=("samplingSize",)),
        ),
        _searches,
        "How many shortest paths lead through a node",
    ),
)

_STRUCTURE = (
    Algorithm(
        "wcc",
        components.weak,
        (_NODE, _COMPONENT),
        (),
        _fixed(_ONE_SEARCH),
        "Weakly connected components",
        is_paged=_always,
    ),
    Algorithm(
        "scc",
        components.strong,
        (_NODE, _COMPONENT),
        (),
        _fixed(_ONE_SEARCH),
        "Strongly connected components",
    ),
    Algorithm(
        "labelPropagation",
        communities.label_propagation,
        (_NODE, _COMMUNITY),
        (_WEIGHT, _iterations(10)),
        lambda job: 10.0 * job.options["iterations"],
        "Communities by the label that most neighbours have",
        memory=_linear(104, 48),
    ),
    Algorithm(
        "louvain",
        communities.louvain,
        (_NODE, _COMMUNITY),
        (
            _WEIGHT,
            _RESOLUTION,
            Option("maxLevels", "levels", "integer", 10, low=1, high=20),
            _tolerance(1e-4),
        ),
        _fixed(200),
        "Communities of high modularity",
        memory=_linear(104, 48),
    ),
    Algorithm(
        "leiden",
        leiden.leiden,
        (
            _NODE,
            _COMMUNITY,
            ("intermediateCommunityIds", "list of integer", "levels"),
            ("modularity", "float", "modularity"),
            ("modularities", "list of float", "modularities"),
        ),
        (
            _WEIGHT,
            _RESOLUTION,
            Option("theta", "theta", "float", 0.01, low=0),
            Option("maxLevels", "levels", "integer", leiden.LEVELS, low=1),
            _tolerance(1e-4),
            _SEED,
            Option("includeIntermediateCommunities", "intermediate", "boolean", False),
        ),
        _leiden_passes,
        "Connected communities of high modularity, at several levels",
        memory=lambda graph, options: leiden.working_bytes(graph) + _USUAL_MEMORY(graph, options),
    ),
    Algorithm(
        "triangleCount",
        neighbourhoods.triangles,
        (
            _NODE,
            ("triangleCount", "integer", "triangles"),
            ("coefficient", "float", "coefficient"),
        ),
        (),
        _fixed(50),
        "Triangles through each node, and its local clustering coefficient",
        memory=_linear(96, 72),
    ),
    Algorithm(
        "kCore",
        components.core_numbers,
        (_NODE, ("coreValue", "integer", "core")),
        (),
        _fixed(20),
        "The largest k for which a node is in a k-core",
        memory=_linear(96, 56),
    ),
    Algorithm(
        "topologicalSort",
        components.topological_order,
        (_NODE, ("depth", "integer", "depth")),
        (),
        _fixed(20),
        "Nodes of an acyclic graph, each after all that point to it",
    ),
    Algorithm(
        "nodeSimilarity",
        neighbourhoods.similarity,
        _PAIRS,
        (
            _WEIGHT,
            _direction(OUT),
            Option(
                "metric",
                "metric",
                "string",
                "JACCARD",
                choices={name: name for name in neighbourhoods.METRICS},
                aliases=("similarityMetric",),
            ),
            Option("topK", "top", "integer", 10, low=0),
            Option("cutoff", "cutoff", "float", 1e-42, low=0, aliases=("similarityCutoff",)),
            Option("first", "first", "nodes"),
            Option("second", "second", "nodes"),
        ),
        _fixed(100),
        "How many neighbours two nodes have in common: Jaccard, overlap or cosine",
        ("first", "second"),
    ),
)

_PATHS = (
    Algorithm(
        "shortestPaths",
        paths.shortest_paths,
        _ROUTE,
        (
            _WEIGHT,
            _direction(OUT),
            _sources("source", "sourceNode"),
            Option("target", "targets", "nodes", aliases=("targets", "targetNode", "targetNodes")),
            Option("maxCost", "cost", "float", low=0),
        ),
        _from_sources,
        "Cheapest paths from some nodes, or between all pairs",
        ("sources", "targets"),
    ),
    Algorithm(
        "yens",
        paths.yens,
        (("index", "integer", "index"), *_ROUTE, ("costs", "list of float", "costs")),
        (
            _WEIGHT,
            _direction(OUT),
            _sources("source", "sourceNode"),
            Option("target", "targets", "nodes", aliases=("targetNode",)),
            Option("k", "k", "integer", 1, low=1),
        ),
        # Each path also costs thousands of interpreted Python steps, however small the graph is.
        lambda job: (
            job.options["k"] * (_ONE_SEARCH + 1e5 / (job.graph.count + len(job.graph.sources) + 1))
        ),
        "The k cheapest paths between two nodes",
        ("sources", "targets"),
        memory=_linear(48, 96),
    ),
    Algorithm(
        "bfs",
        paths.breadth_first,
        _VISITS,
        (
            _direction(OUT),
            _sources("source", "sourceNode"),
            Option("maxDepth", "depth", "integer", low=0),
        ),
        _fixed(_ONE_SEARCH),
        "Nodes in the order of a breadth-first search",
        ("sources",),
    ),
    Algorithm(
        "dfs",
        paths.depth_first,
        _VISITS,
        (_direction(OUT), _sources("source", "sourceNode")),
        _fixed(_ONE_SEARCH),
        "Nodes in the order of a depth-first search",
        ("sources",),
    ),
)

_VECTORS = (
    Algorithm(
        "fastRP",
        embeddings.fast_rp,
        (_NODE, ("embedding", "list of float", "embedding")),
        (
            _WEIGHT,
            _direction(OUT),
            Option("embeddingDimension", "dimension", "integer", low=1, high=65_536),
            Option("iterationWeights", "iteration_weights", "floats", (0.0, 1.0, 1.0)),
            Option("normalizationStrength", "normalization", "float", 0.0),
            Option("nodeSelfInfluence", "self_influence", "float", 0.0),
            Option("featureProperties", "features", "strings"),
            Option("propertyRatio", "property_ratio", "float", 0.0, low=0, high=1),
            _SEED,
        ),
        _fast_rp_passes,
        "A vector for each node, which is alike for nodes with alike neighbourhoods",
        properties="features",
        memory=embeddings.working_bytes,
    ),
    Algorithm(
        "knn",
        nearest.knn,
        _PAIRS,
        (
            Option("nodeProperties", "properties", "strings"),
            Option(
                "metric", "metric", "string", "DEFAULT", choices={n: n for n in metrics.METRICS}
            ),
            Option("topK", "top", "integer", 10, low=1),
            Option("cutoff", "cutoff", "float", 0.0, low=0, high=1, aliases=("similarityCutoff",)),
            Option("sampleRate", "sample_rate", "float", 0.5, low=0, high=1),
            Option("deltaThreshold", "delta", "float", 0.001, low=0, high=1),
            _iterations(100),
            _SEED,
        ),
        _knn_passes,
        "The k nodes whose properties are most like those of each node",
        properties="properties",
        memory=nearest.working_bytes,
    ),
)

ALGORITHMS: Mapping[str, Algorithm] = {
    a.name: a for a in (*_RANKING, *_STRUCTURE, *_PATHS, *_VECTORS)
}
