"""Graph algorithms through Cypher, with SciPy alone, with igraph and networkx if they are there.

``python benchmarks/algorithms.py [nodes relationships]``. Without arguments two graphs are
measured: 10,000 nodes with 121,716 relationships, and 100,000 with 1,768,515. All run in this
process, one after the other; each figure is the median of several runs, in milliseconds of
processor time, so that a busy machine does not count. "Cypher" is a whole statement: it reads the
graph out of the store, computes, and counts the rows. The others begin with a graph that is ready
in their own form.

``python benchmarks/algorithms.py --large 1000000 [name ...]`` measures Leiden, Dijkstra, Yen,
FastRP and kNN, or those named, at that many relationships and a tenth as many nodes. "Algorithm" is
the part of the statement that the peer does too. igraph lacks FastRP and kNN, so their peers are
``fastrp``, ``pynndescent`` and ``faiss-cpu``; a peer that is not installed is left out.
"""

import argparse
import importlib
import os
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
# Idle threads of these libraries spin, which would count as processor time.
os.environ.update({f"{name}_NUM_THREADS": "1" for name in ("OMP", "OPENBLAS", "NUMBA", "RAYON")})

import numpy as np
from neo4j.time import DateTime
from scipy import sparse
from scipy.sparse import csgraph

from rayft.graph.algorithms import communities
from rayft.graph.algorithms.catalogue import Job, Runner, run_here
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.number_vectors import COORDINATE_TYPES, NumberVector
from rayft.graph.values.vector import Kind, Vector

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


def planted_pairs(nodes: int, relationships: int) -> tuple[Any, Any]:
    """Ends of which 70 % lie within a group of 200 nodes, and the others as in ``random_pairs``."""
    random = np.random.default_rng(2)
    sources, anywhere = random_pairs(nodes, relationships)
    near = np.minimum(sources // 200 * 200 + random.integers(0, 200, relationships), nodes - 1)
    shuffled = random.permutation(nodes)
    return shuffled[sources], shuffled[np.where(random.random(relationships) < 0.7, near, anywhere)]


def store(nodes: int, sources: Any, targets: Any, weights: Any = None, vectors: Any = None) -> Root:
    root = Root.empty()
    write_set = WriteSet()
    properties = {}
    if vectors is not None:
        kind = COORDINATE_TYPES.index("FLOAT32")
        properties["vector"] = Vector.objects([NumberVector(kind, v.tobytes()) for v in vectors])
    write_set.create_nodes(np.arange(nodes), ("User",), properties)
    properties = {} if weights is None else {"weight": Vector.of(Kind.FLOAT, weights)}
    write_set.create_relationships(np.arange(len(sources)), "FRIEND", sources, targets, properties)
    root.apply(write_set)
    return root


def timed(action: Action) -> tuple[list[float], Any]:
    """The seconds of some runs, and the result of the last."""
    times: list[float] = []
    while len(times) < ROUNDS and sum(times) < LONG_SECONDS:
        begin = time.process_time()
        result = action()
        times.append(time.process_time() - begin)
    return times, result


def milliseconds(action: Action | None) -> str:
    """The median of some runs; a dash where there is nothing to run."""
    return "-" if action is None else f"{median(timed(action)[0]) * 1000:,.1f}"


def installed(name: str) -> Any:
    """The module of a peer, or None."""
    try:
        return importlib.import_module(name)
    except ImportError:
        return None


def through_cypher(root: Root, runner: Runner = run_here) -> Callable[[str], Action]:
    engine = Engine(algorithm_procedures(runner))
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
    if (igraph := installed("igraph")) is None:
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
    if nodes > SIZES[0][0] or (networkx := installed("networkx")) is None:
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


# --------------------------------------------------------------------------- large graphs


@dataclass
class Case:
    """Calls that do the same job, its peers, and how to describe the quality of a result."""

    calls: dict[str, str]
    root: Root
    peers: dict[str, Action]
    result: Callable[[dict[str, Any]], Any] = lambda columns: None  # in the form of the peers'
    quality: Callable[[Any], str] = lambda result: ""


def leiden_cases(kind: str, nodes: int, relationships: int) -> Iterator[Case]:
    pairs = (random_pairs if kind == "random" else planted_pairs)(nodes, relationships)
    matrix = sparse.coo_array((np.ones(relationships), pairs), shape=(nodes, nodes)).tocsr()
    peers: dict[str, Action] = {}
    if igraph := installed("igraph"):
        graph = igraph.Graph(n=nodes, edges=np.column_stack(pairs))
        peers["igraph"] = lambda: graph.community_leiden("modularity").membership
    levels = "leiden({includeIntermediateCommunities: true}) YIELD intermediateCommunityIds"
    yield Case(
        {
            f"`leiden`, {kind}": "leiden() YIELD node, communityId",
            f"`leiden`, {kind}, all levels": levels,
        },
        store(nodes, *pairs),
        peers,
        lambda columns: columns["community"],
        partial(modularity, (matrix + matrix.T).tocsr()),
    )


def modularity(matrix: Any, labels: Any) -> str:
    return f"modularity {communities.modularity(matrix, np.asarray(labels)):.4f}"


def path_cases(nodes: int, relationships: int) -> Iterator[Case]:
    pairs = random_pairs(nodes, relationships)
    weights = np.random.default_rng(3).uniform(1, 10, relationships)
    root = store(nodes, *pairs, weights)
    # Half of the nodes are nearer than the target.
    costs = csgraph.dijkstra(sparse.csr_array((weights, pairs), shape=(nodes, nodes)), indices=0)
    target = int(np.argsort(costs)[nodes // 2])
    igraph, listed = installed("igraph"), weights.tolist()
    graph = igraph and igraph.Graph(n=nodes, edges=np.column_stack(pairs), directed=True)
    ends = f"source: 0, target: {target}, weight: 'weight'"
    for name, call, peer in (
        (
            "`shortestPaths`, to all nodes",
            "shortestPaths({source: 0, weight: 'weight'}) YIELD target, cost",
            lambda: graph.distances(0, weights=listed),
        ),
        (
            "`shortestPaths`, to one node",
            f"shortestPaths({{{ends}}}) YIELD path, cost",
            lambda: graph.get_shortest_path(0, target, weights=listed),
        ),
        (
            "`yens`, 3 paths",
            f"yens({{{ends}, k: 3}}) YIELD path, cost",
            lambda: graph.get_k_shortest_paths(0, target, k=3, weights=listed),
        ),
    ):
        yield Case({name: call}, root, {"igraph": peer} if igraph else {})


def fast_rp_cases(nodes: int, relationships: int) -> Iterator[Case]:
    pairs = planted_pairs(nodes, relationships)
    peers = {}
    if fastrp := installed("fastrp"):
        matrix = sparse.coo_array((np.ones(relationships), pairs), shape=(nodes, nodes)).tocsr()
        matrix = matrix + matrix.T
        rows = matrix.indptr.astype(np.int64), matrix.indices.astype(np.int64), matrix.data
        peers["fastrp"] = lambda: fastrp.fit_csr(*rows, nodes, 128, seed=1, undirected=False)
    call = "fastRP({embeddingDimension: 128, direction: 'BOTH'}) YIELD node, embedding"
    yield Case({"`fastRP`, 128 numbers": call}, store(nodes, *pairs), peers)


def knn_cases(nodes: int, relationships: int) -> Iterator[Case]:
    """Vectors of 64 numbers that vary mostly in 12 directions; the result has the relationships."""
    random = np.random.default_rng(4)
    vectors = random.normal(size=(nodes, 12)) @ random.normal(size=(12, 64))
    vectors += 0.5 * random.normal(size=vectors.shape)
    vectors = (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype(np.float32)
    top = relationships // nodes
    nearest = [np.argpartition(-(vectors @ one), top)[: top + 1] for one in vectors[:200]]

    def recall(found: Any) -> str:
        hits = [len(set(found[node]) & set(true) - {node}) for node, true in enumerate(nearest)]
        return f"recall {np.mean(hits) / top:.3f}"

    def with_faiss() -> Any:
        index = faiss.IndexHNSWFlat(64, 16, faiss.METRIC_INNER_PRODUCT)
        index.add(vectors)
        return index.search(vectors, top + 1)[1]

    def with_descent(some: Any) -> Any:
        search = descent.NNDescent(some, metric="dot", n_neighbors=top + 6, random_state=1)
        return search.neighbor_graph[0][:, : top + 1]

    peers: dict[str, Action] = {}
    if descent := installed("pynndescent"):
        with_descent(vectors[:5_000])  # compiles its loops
        peers["pynndescent"] = partial(with_descent, vectors)
    if faiss := installed("faiss"):
        peers["faiss"] = with_faiss
    none = np.empty(0, dtype=np.int64)
    call = f"knn({{nodeProperties: 'vector', topK: {top}}}) YIELD node1, node2, similarity"
    yield Case(
        {f"`knn`, {top} of each node": call},
        store(nodes, none, none, vectors=vectors),
        peers,
        lambda columns: columns["node2"].reshape(nodes, top),
        recall,
    )


LARGE = {
    "leiden": partial(leiden_cases, "with groups"),
    "leiden-random": partial(leiden_cases, "random"),
    "paths": path_cases,
    "fastRP": fast_rp_cases,
    "knn": knn_cases,
}


def measure(case: Case) -> None:
    """Print a row for each call of a case and each peer."""
    inner: list[float] = []
    results: list[Any] = [None]

    def runner(job: Job, budget: Any) -> dict[str, Any]:
        begin = time.process_time()
        results[0] = run_here(job, budget)
        inner.append(time.process_time() - begin)
        return results[0]

    peers = []
    for peer, action in case.peers.items():
        times, result = timed(action)
        peers.append((peer, median(times), case.quality(result)))
    for name, call in case.calls.items():
        inner.clear()
        whole = median(timed(through_cypher(case.root, runner)(call))[0])
        ours = (
            f"{name} | {whole:.2f} | {median(inner):.2f} | {case.quality(case.result(results[0]))}"
        )
        for peer, seconds, quality in peers:
            ratio = median(inner) / seconds
            print(f"| {ours} | {peer} | {seconds:.2f} | {quality} | {ratio:.2f} |", flush=True)
        if not peers:
            print(f"| {ours} | - | - | | - |", flush=True)


def large(relationships: int, names: list[str]) -> None:
    nodes = relationships // 10
    print(f"\n{nodes:,} nodes, {relationships:,} relationships; seconds\n")
    print("| | Cypher | algorithm | result | peer | its time | its result | ratio |")
    print("|---|---:|---:|---|---|---:|---|---:|")
    for name in names:
        for case in LARGE[name](nodes, relationships):
            measure(case)


def main() -> None:
    parser = argparse.ArgumentParser(description="Measures graph algorithms beside peers.")
    parser.add_argument("--large", type=int, metavar="RELATIONSHIPS")
    parser.add_argument("words", nargs="*", help=f"two sizes, or with --large: {', '.join(LARGE)}")
    arguments = parser.parse_args()
    if arguments.large:
        if unknown := set(arguments.words) - set(LARGE):
            parser.error(f"there is no {min(unknown)}, but {', '.join(LARGE)}")
        large(arguments.large, arguments.words or list(LARGE))
        return
    given = [int(word) for word in arguments.words[:2]]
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
