"""Graph algorithms through Cypher, with SciPy alone, with igraph and networkx if they are there.

``python benchmarks/algorithms.py [nodes relationships]``. Without arguments two graphs are
measured: 10,000 nodes with 121,716 relationships, and 100,000 with 1,768,515. All run in this
process, one after the other; each figure is the median of several runs, in milliseconds of
processor time, so that a busy machine does not count. "Cypher" is a whole statement: it reads the
graph out of the store, computes, and counts the rows. The others begin with a graph that is ready
in their own form.
"""

from __future__ import annotations

import importlib
import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import numpy as np
from neo4j.time import DateTime
from scipy import sparse
from scipy.sparse import csgraph

from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet

SIZES = ((10_000, 121_716), (100_000, 1_768_515))
# Searches of betweenness: one from each node takes half a minute on the small graph.
SAMPLE = 64
# A measurement that takes longer than this is not repeated, and a peer that does is not waited for.
LONG_SECONDS = 5.0
ROUNDS = 5

Action = Callable[[], object]


def random_pairs(nodes: int, relationships: int) -> tuple[Any, Any]:
    """Ends with uneven degrees: the most popular node has some hundred times the average."""
    random = np.random.default_rng(1)
    sources = random.integers(0, nodes, relationships)
    targets = (random.random(relationships) ** 2 * nodes).astype(np.int64)
    return sources, random.permutation(nodes)[targets]


def store(nodes: int, sources: Any, targets: Any) -> Root:
    root = Root.empty()
    write_set = WriteSet()
    write_set.create_nodes(np.arange(nodes), ("User",), {})
    write_set.create_relationships(np.arange(len(sources)), "FRIEND", sources, targets, {})
    root.apply(write_set)
    return root


def milliseconds(action: Action | None) -> str:
    """The median of some runs; a dash where there is nothing to run."""
    if action is None:
        return "-"
    times: list[float] = []
    while len(times) < ROUNDS and sum(times) < LONG_SECONDS:
        begin = time.process_time()
        action()
        times.append(time.process_time() - begin)
    return f"{median(times) * 1000:,.1f}"


def through_cypher(root: Root) -> Callable[[str], Action]:
    engine = Engine()
    limits = QueryLimits(memory_bytes_max=1 << 34)

    def action(call: str) -> Action:
        prepared = engine.prepare(f"CALL algo.{call} RETURN count(*)")

        def run() -> None:
            transaction = Transaction(
                engine,
                root,
                None,
                now=DateTime(2024, 1, 1),
                random=Random(1),
                read_only=True,
                limits=limits,
            )
            transaction.run(prepared).rows()

        return run

    return action


def with_scipy(nodes: int, sources: Any, targets: Any) -> dict[str, Action]:
    shape = (nodes, nodes)
    matrix = sparse.coo_array((np.ones(len(sources)), (sources, targets)), shape=shape).tocsr()
    against = matrix.T.tocsr()
    out = np.maximum(matrix.sum(axis=1), 1)

    def pagerank() -> None:
        scores = np.full(nodes, 1 / nodes)
        change = 1.0
        while change > 1e-7:
            following = 0.15 / nodes + 0.85 * (against @ (scores / out))
            change = float(np.abs(following - scores).sum())
            scores = following

    return {
        "pageRank": pagerank,
        "wcc": lambda: csgraph.connected_components(matrix, connection="weak"),
        "scc": lambda: csgraph.connected_components(matrix, connection="strong"),
        "bfs": lambda: csgraph.breadth_first_order(matrix, 0),
        "shortestPaths": lambda: csgraph.dijkstra(matrix, indices=[0]),
    }


def with_igraph(nodes: int, sources: Any, targets: Any) -> dict[str, Action]:
    try:
        igraph = importlib.import_module("igraph")
    except ImportError:
        return {}
    graph = igraph.Graph(n=nodes, edges=np.column_stack((sources, targets)), directed=True)
    simple = graph.as_undirected()
    ones = [1.0] * len(sources)
    return {
        "pageRank": graph.pagerank,
        "wcc": lambda: graph.connected_components("weak"),
        "scc": lambda: graph.connected_components("strong"),
        "labelPropagation": simple.community_label_propagation,
        "louvain": simple.community_multilevel,
        "triangleCount": simple.list_triangles,
        "kCore": simple.coreness,
        "bfs": lambda: graph.bfs(0),
        "shortestPaths": lambda: graph.distances(0, weights=ones),
        "betweenness": lambda: graph.betweenness(sources=list(range(SAMPLE))),
    }


def with_networkx(nodes: int, sources: Any, targets: Any) -> dict[str, Action]:
    """Only for the small graph: the large one takes minutes."""
    if nodes > SIZES[0][0]:
        return {}
    try:
        networkx = importlib.import_module("networkx")
    except ImportError:
        return {}
    graph = networkx.DiGraph()
    graph.add_nodes_from(range(nodes))
    graph.add_edges_from(zip(sources.tolist(), targets.tolist(), strict=True))
    graph.remove_edges_from(list(networkx.selfloop_edges(graph)))
    simple = graph.to_undirected()
    return {
        "wcc": lambda: list(networkx.weakly_connected_components(graph)),
        "scc": lambda: list(networkx.strongly_connected_components(graph)),
        "pageRank": lambda: networkx.pagerank(graph, tol=1e-11),
        "labelPropagation": lambda: list(networkx.community.label_propagation_communities(simple)),
        "louvain": lambda: networkx.community.louvain_communities(simple, seed=1),
        "triangleCount": lambda: networkx.triangles(simple),
        "kCore": lambda: networkx.core_number(simple),
        "bfs": lambda: list(networkx.bfs_edges(graph, 0)),
        "shortestPaths": lambda: networkx.single_source_dijkstra_path_length(graph, 0),
        "betweenness": lambda: networkx.betweenness_centrality(graph, k=SAMPLE, seed=1),
    }


CALLS = {
    "degree": "degree() YIELD node",
    "pageRank": "pageRank() YIELD node, score",
    "wcc": "wcc() YIELD node, componentId",
    "scc": "scc() YIELD node, componentId",
    "bfs": "bfs({source: 0}) YIELD node, depth",
    "shortestPaths": "shortestPaths({source: 0}) YIELD target, cost",
    "kCore": "kCore() YIELD node, coreValue",
    "triangleCount": "triangleCount() YIELD node, triangleCount",
    "labelPropagation": "labelPropagation() YIELD node, communityId",
    "louvain": "louvain() YIELD node, communityId",
    "betweenness": f"betweenness({{sampleSize: {SAMPLE}}}) YIELD node, score",
}


def main() -> None:
    given = [int(argument) for argument in sys.argv[1:3]]
    for nodes, relationships in [tuple(given)] if given else SIZES:
        pairs = random_pairs(nodes, relationships)
        cypher = through_cypher(store(nodes, *pairs))
        others = [make(nodes, *pairs) for make in (with_scipy, with_igraph, with_networkx)]
        print(f"\n{nodes:,} nodes, {relationships:,} relationships\n")
        print("| | Cypher | SciPy | igraph | networkx |")
        print("|---|---|---|---|---|")
        for name, call in CALLS.items():
            found = [milliseconds(cypher(call)), *(milliseconds(o.get(name)) for o in others)]
            print(f"| `{name}` | {' | '.join(found)} |", flush=True)


if __name__ == "__main__":
    main()
