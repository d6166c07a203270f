"""The table of algorithms: what each takes, gives and costs.

``run_here`` runs a ``Job`` in this process. Whoever has other processes hands in another runner,
which sends a job there (its arrays and options are plain data) and may ask ``work`` whether that
pays.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from rayft.graph.algorithms import communities, components, neighbourhoods, paths, ranking
from rayft.graph.algorithms.options import Option
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Graph
from rayft.graph.cypher.runtime.budget import Budget

__all__ = ["ALGORITHMS", "Algorithm", "Job", "Runner", "run_here"]

Columns = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Job:
    """One run of an algorithm: plain data, so that another process can do it."""

    algorithm: str
    graph: Graph
    options: Mapping[str, Any]
    wanted: frozenset[str]  # columns that somebody will read

    @property
    def work(self) -> float:
        """About how many times a node or a relationship is looked at."""
        passes = ALGORITHMS[self.algorithm].passes(self)
        return passes * (self.graph.count + len(self.graph.sources))


Runner = Callable[[Job, Budget], Columns]


@dataclass(frozen=True, slots=True)
class Algorithm:
    """A graph algorithm. Each of its ``outputs`` has a name, a kind, and a column of ``run``.

    ``passes``: about how often a run looks at every relationship. ``nodes`` names the options
    that hold nodes.
    """

    name: str
    run: Callable[[Graph, Mapping[str, Any], Budget, frozenset[str]], Columns]
    outputs: tuple[tuple[str, str, str], ...]
    options: tuple[Option, ...]
    passes: Callable[[Job], float]
    description: str
    nodes: tuple[str, ...] = ()


def run_here(job: Job, budget: Budget) -> Columns:
    """Run a job in this process.

    Raises:
        GraphError: see the algorithm; LimitError when time or memory is used up.
    """
    return ALGORITHMS[job.algorithm].run(job.graph, job.options, budget, job.wanted)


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


# SciPy's searches hold the interpreter all the time, so they count for more than their time.
_ONE_SEARCH = 10.0


def _searches(job: Job) -> float:
    """The work of betweenness in passes over the graph: two for each search."""
    sample = job.options["sample"]
    return 2.0 * (job.graph.count if sample is None else min(sample, job.graph.count))


def _from_sources(job: Job) -> float:
    """The work of Dijkstra's algorithm in passes over the graph, by its number of sources."""
    sources = job.options["sources"]
    return _ONE_SEARCH * (job.graph.count if sources is None else len(sources))


_NODE = ("node", "node", "node")
_SCORE = ("score", "float", "score")
_COMPONENT = ("componentId", "integer", "component")
_COMMUNITY = ("communityId", "integer", "community")
_VISITS = (_NODE, ("depth", "integer", "depth"), ("parent", "node", "parent"))

_RANKING = (
    Algorithm(
        "pageRank",
        ranking.pagerank,
        (_NODE, _SCORE),
        (
            *_SELECT,
            _WEIGHT,
            Option("damping", "damping", "float", 0.85, low=0, high=1, aliases=("dampingFactor",)),
            _iterations(100),
            _tolerance(1e-7),
            _sources("sources", "sourceNodes"),
        ),
        lambda job: min(job.options["iterations"], 50),
        "Importance of nodes by the importance of those that point to them",
        ("sources",),
    ),
    Algorithm(
        "degree",
        ranking.degree,
        (_NODE, _SCORE),
        (*_SELECT, _WEIGHT, _direction(OUT)),
        _fixed(1),
        "Number of relationships, or sum of their weights",
    ),
    Algorithm(
        "closeness",
        ranking.closeness,
        (_NODE, _SCORE),
        (
            *_SELECT,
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
            *_SELECT,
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
        _SELECT,
        _fixed(_ONE_SEARCH),
        "Weakly connected components",
    ),
    Algorithm(
        "scc",
        components.strong,
        (_NODE, _COMPONENT),
        _SELECT,
        _fixed(_ONE_SEARCH),
        "Strongly connected components",
    ),
    Algorithm(
        "labelPropagation",
        communities.label_propagation,
        (_NODE, _COMMUNITY),
        (*_SELECT, _WEIGHT, _iterations(10)),
        lambda job: 10.0 * job.options["iterations"],
        "Communities by the label that most neighbours have",
    ),
    Algorithm(
        "louvain",
        communities.louvain,
        (_NODE, _COMMUNITY),
        (
            *_SELECT,
            _WEIGHT,
            Option("resolution", "resolution", "float", 1.0, low=0, aliases=("gamma",)),
            Option("maxLevels", "levels", "integer", 10, low=1, high=20),
            _tolerance(1e-4),
        ),
        _fixed(200),
        "Communities of high modularity",
    ),
    Algorithm(
        "triangleCount",
        neighbourhoods.triangles,
        (
            _NODE,
            ("triangleCount", "integer", "triangles"),
            ("coefficient", "float", "coefficient"),
        ),
        _SELECT,
        _fixed(50),
        "Triangles through each node, and its local clustering coefficient",
    ),
    Algorithm(
        "kCore",
        components.core_numbers,
        (_NODE, ("coreValue", "integer", "core")),
        _SELECT,
        _fixed(20),
        "The largest k for which a node is in a k-core",
    ),
    Algorithm(
        "topologicalSort",
        components.topological_order,
        (_NODE, ("depth", "integer", "depth")),
        _SELECT,
        _fixed(20),
        "Nodes of an acyclic graph, each after all that point to it",
    ),
    Algorithm(
        "nodeSimilarity",
        neighbourhoods.similarity,
        (
            ("node1", "node", "node1"),
            ("node2", "node", "node2"),
            ("similarity", "float", "similarity"),
        ),
        (
            *_SELECT,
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
        (
            ("source", "node", "source"),
            ("target", "node", "target"),
            ("cost", "float", "cost"),
            ("path", "path", "path"),
        ),
        (
            *_SELECT,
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
        "bfs",
        paths.breadth_first,
        _VISITS,
        (
            *_SELECT,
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
        (*_SELECT, _direction(OUT), _sources("source", "sourceNode")),
        _fixed(_ONE_SEARCH),
        "Nodes in the order of a depth-first search",
        ("sources",),
    ),
)

ALGORITHMS: Mapping[str, Algorithm] = {a.name: a for a in (*_RANKING, *_STRUCTURE, *_PATHS)}
