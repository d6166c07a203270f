"""Leiden, Yen, FastRP, kNN and the options of GDS, as jobs, against peers or their definitions."""

from collections.abc import Callable
from itertools import groupby, islice, pairwise
from typing import Any

import numpy as np
import pytest

from rayft.graph.algorithms import communities, nearest
from rayft.graph.algorithms.catalogue import ALGORITHMS, Job, run_here
from rayft.graph.algorithms.node_values import ValuesBuilder
from rayft.graph.algorithms.options import read_options
from rayft.graph.algorithms.projection import BOTH, IN, OUT, Graph
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.values.references import objects

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

networkx = pytest.importorskip("networkx")

WANTED = frozenset({"summary", "levels", "path", "costs"})


def graph_of(count: int, edges: Any = (), weights: Any = None) -> Graph:
    ends = np.array(edges, dtype=np.int32).reshape(-1, 2)
    weights = None if weights is None else np.array(weights, dtype=np.float64)
    return Graph(np.arange(count), *ends.T.copy(), np.arange(len(ends)), weights)


def random_graph(seed: int, count: int, edges: int, weighted: bool = True) -> Graph:
    """A graph that is likely to have self-loops, parallel relationships and equal costs."""
    rng = np.random.default_rng(seed)
    weights = rng.choice([0.5, 1, 2, 3.25], edges) if weighted else None
    return graph_of(count, rng.integers(count, size=(edges, 2)), weights)


def values_of(given: Any) -> Any:
    """The values of a property as a job takes them."""
    if type(given) is not list:
        return given
    builder = ValuesBuilder("p", Budget(QueryLimits()), floats=True)
    builder.put(np.arange(len(given)), objects(given))
    return builder.build(np.ones(len(given), np.bool_))


def job_of(name: str, graph: Graph, **options: Any) -> Job:
    if options.get(key := ALGORITHMS[name].properties):
        options[key] = [(*names, values_of(given)) for *names, given in options[key]]
    return Job(name, graph, read_options(name, ALGORITHMS[name].options, {}) | options, WANTED)


def run(name: str, graph: Graph, **options: Any) -> dict[str, Any]:
    return run_here(job_of(name, graph, **options), Budget(QueryLimits()))


def as_networkx(graph: Graph, kind: Any) -> Any:
    found = kind()
    found.add_nodes_from(range(graph.count))
    weights = np.ones(len(graph.sources)) if graph.weights is None else graph.weights
    ends = graph.sources.tolist(), graph.targets.tolist()
    found.add_weighted_edges_from(zip(*ends, weights.tolist(), strict=True))
    return found


def groups(labels: Any) -> list[set[int]]:
    return [set(np.flatnonzero(labels == label).tolist()) for label in np.unique(labels)]


def cliques(number: int, size: int) -> Graph:
    return graph_of(number * size, list(networkx.ring_of_cliques(number, size).edges))


# --------------------------------------------------------------------------- communities

KINDS: dict[str, Callable[[], Any]] = {
    "karate club": networkx.karate_club_graph,
    "les miserables": networkx.les_miserables_graph,
    "planted": lambda: networkx.random_partition_graph([30] * 12, 0.25, 0.02, seed=1),
    "random": lambda: networkx.gnm_random_graph(500, 2_000, seed=1),
    "scale-free": lambda: networkx.barabasi_albert_graph(600, 3, seed=1),
    "grid": lambda: networkx.grid_2d_graph(20, 25),
    "small world": lambda: networkx.watts_strogatz_graph(500, 6, 0.1, seed=1),
    "tree": lambda: networkx.balanced_tree(3, 5),
    "loops and parallels": lambda: as_networkx(random_graph(1, 60, 300), networkx.MultiGraph),
    "many loops": lambda: networkx.MultiGraph(
        [*networkx.gnm_random_graph(200, 600, seed=1).edges, *[(n, n) for n in range(20)] * 20]
    ),
    "scattered": lambda: networkx.gnm_random_graph(400, 250, seed=1),
}
LARGER_KINDS: dict[str, Callable[[], Any]] = {
    "larger random": lambda: networkx.gnm_random_graph(12_000, 60_000, seed=1),
}


def of_kind(kind: str) -> Graph:
    made = networkx.convert_node_labels_to_integers((KINDS | LARGER_KINDS)[kind]())
    edges = list(made.edges(data="weight", default=1))
    return graph_of(len(made), [edge[:2] for edge in edges], [edge[2] for edge in edges])


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize(
    ("kind", "resolution"),
    [(kind, resolution) for kind in KINDS for resolution in (1.0, 2.5)]
    + [pytest.param(kind, 1.0, marks=pytest.mark.slow) for kind in LARGER_KINDS],
)
def test_leiden_is_within_a_percent_of_leidenalg(kind: str, resolution: float) -> None:
    leidenalg, igraph = pytest.importorskip("leidenalg"), pytest.importorskip("igraph")
    graph = of_kind(kind)
    theirs = leidenalg.find_partition(
        igraph.Graph(graph.count, np.column_stack((graph.sources, graph.targets)).tolist()),
        leidenalg.RBConfigurationVertexPartition,
        weights=graph.weights,
        resolution_parameter=resolution,
        seed=1,
    )
    peer = as_networkx(graph, networkx.MultiGraph)
    expected = networkx.community.modularity(peer, list(theirs), resolution=resolution)
    ours = groups(run("leiden", graph, resolution=resolution)["community"])
    assert networkx.community.modularity(peer, ours, resolution=resolution) >= 0.99 * expected


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("name", ["leiden", "louvain"])
@pytest.mark.parametrize("kind", ["grid", "scale-free", "loops and parallels", "scattered"])
def test_levels_are_nested_and_connected_and_have_their_modularity(name: str, kind: str) -> None:
    graph = of_kind(kind)
    peer = as_networkx(graph, networkx.MultiGraph)
    found = run(name, graph, intermediate=True)
    levels, summary = found["levels"].T, found["summary"]
    assert len(levels) == summary["levels"] > 1
    assert levels[-1].tolist() == found["community"].tolist()
    assert found["community"].tolist() == run(name, graph)["community"].tolist()
    for level, modularity in zip(levels, summary["modularities"], strict=True):
        assert all(networkx.is_connected(peer.subgraph(group)) for group in groups(level))
        assert modularity == pytest.approx(networkx.community.modularity(peer, groups(level)))
    for finer, coarser in pairwise(levels):
        assert len(set(zip(finer, coarser, strict=True))) == len(set(finer)) > len(set(coarser))
    first = run(name, graph, levels=1)
    assert first["community"].tolist() == levels[0].tolist()
    assert summary["converged"] and not first["summary"]["converged"]


def test_leiden_depends_on_the_seed_and_not_on_the_unit_of_the_weights() -> None:
    graph = random_graph(1, 100, 400)
    assert graph.weights is not None
    scaled = Graph(graph.ids, graph.sources, graph.targets, None, graph.weights / 2**40)
    first, again, other = (
        run("leiden", each, seed=seed)["community"].tolist()
        for each, seed in ((graph, -1), (scaled, -1), (graph, 2))
    )
    assert first == again != other


@pytest.mark.parametrize("resolution", [1.0, 50.0])
def test_leiden_from_seeds_repeats_its_result(resolution: float) -> None:
    graph, seeds = random_graph(1, 100, 400), np.arange(100) % 9 - 1
    first, again = (run("leiden", graph, seeds=seeds, resolution=resolution) for _ in "12")
    assert first["community"].tolist() == again["community"].tolist()


def test_communities_refuse_weights_whose_sum_is_infinite() -> None:
    with pytest.raises(GraphError, match="Scale them down"):
        run("leiden", graph_of(2, [(0, 1), (0, 1)], [1e308, 1e308]))


@pytest.mark.parametrize("name", ["leiden", "louvain", "labelPropagation"])
def test_communities_keep_the_ids_of_their_seeds(name: str) -> None:
    ring = cliques(3, 6)
    ends = [*zip(ring.sources, ring.targets, strict=True), (3, 3)]
    seeds = np.array([42] * 5 + [-1] + [7] * 6 + [-1] * 7)
    found = run(name, graph_of(19, ends), seeds=seeds)["community"].tolist()
    assert found[:12] == [42] * 6 + [7] * 6
    assert len(set(found[12:18])) == 1 and found[12] != found[18] and min(found[12:]) > 42


@pytest.mark.parametrize("name", ["leiden", "louvain", "labelPropagation"])
@pytest.mark.parametrize(
    "graph", [graph_of(0), graph_of(3), graph_of(2, [(0, 1)], [0]), graph_of(2, [(0, 0)])]
)
@pytest.mark.parametrize("seeded", [False, True])
def test_nodes_without_neighbours_stay_alone(name: str, graph: Graph, seeded: bool) -> None:
    seeds = np.full(graph.count, -1) if seeded else None
    found = run(name, graph, intermediate=True, seeds=seeds)
    assert found["community"].tolist() == list(range(graph.count))


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", ["louvain", "labelPropagation"])
@pytest.mark.parametrize("seed", range(4))
def test_communities_are_those_of_examining_every_node(name, seed, monkeypatch) -> None:
    graph = random_graph(seed, 300, 400 * (1 + seed))
    options = {"resolution": 1.0 + 4 * (seed % 2), "direction": (BOTH, OUT)[seed % 2]}
    found = run(name, graph, **options)["community"]
    sweep = communities._Partition.sweep

    def without_leads(partition, budget):
        for group in partition._groups:
            group.leads[:] = -1
        return sweep(partition, budget)

    monkeypatch.setattr(communities._Partition, "sweep", without_leads)
    assert found.tolist() == run(name, graph, **options)["community"].tolist()


def test_label_propagation_follows_directions_and_node_weights() -> None:
    graph, seeds = graph_of(3, [(0, 1), (0, 2)]), np.array([5, 6, 7])
    found = run("labelPropagation", graph, seeds=seeds, direction=OUT)
    assert found["community"].tolist() == [6, 6, 7]
    assert found["summary"] == {"iterations": 2, "converged": True}
    votes = np.array([1.0, 1, 2])
    found = run("labelPropagation", graph, seeds=seeds, direction=OUT, node_weights=votes)
    assert found["community"].tolist() == [7, 6, 7]


# --------------------------------------------------------------------------- ranking


def test_unscaled_pagerank_has_the_figures_of_the_manual_of_gds() -> None:
    edges = [(0, 1), (0, 3), (0, 2), (1, 0), (2, 0), (3, 0)]
    edges += [pair for site in range(4, 8) for pair in ((site, 0), (3, site))]
    found = run("pageRank", graph_of(8, edges), unscaled=True, iterations=20)
    assert found["score"][[0, 1, 4]] == pytest.approx([3.215682, 1.054270, 0.327858], abs=1e-6)
    assert found["summary"] == {"iterations": 20, "converged": False}
    found = run("pageRank", graph_of(8, edges), unscaled=True, iterations=20, tolerance=0.1)
    assert found["score"][[0, 1, 4]] == pytest.approx([1.581245, 0.598019, 0.233750], abs=1e-6)
    assert found["summary"]["converged"]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("biases", [None, {3: 1.0, 5: 2.5}])
def test_unscaled_pagerank_is_proportional_to_that_of_networkx(seed: int, biases: Any) -> None:
    graph = random_graph(seed, 30, 70)
    sources = biases and np.array(list(biases))
    options = {"sources": sources, "source_weights": biases and list(biases.values())}
    scores = run("pageRank", graph, unscaled=True, iterations=500, tolerance=0, **options)["score"]
    peer = as_networkx(graph, networkx.MultiDiGraph)
    expected = networkx.pagerank(peer, personalization=biases, tol=1e-12, max_iter=500)
    assert scores / scores.sum() == pytest.approx(list(expected.values()), abs=1e-8)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("direction", [OUT, BOTH])
def test_weighted_betweenness_agrees_with_networkx(seed: int, direction: str) -> None:
    graph = random_graph(seed, 25, 70)
    peer = as_networkx(graph, networkx.MultiDiGraph if direction == OUT else networkx.MultiGraph)
    expected = networkx.betweenness_centrality(peer, weight="weight", normalized=False)
    found = run("betweenness", graph, direction=direction)["score"]
    assert found == pytest.approx(list(expected.values()))


def test_a_random_sample_of_betweenness_is_a_part_of_the_whole() -> None:
    graph = random_graph(1, 40, 120, weighted=False)
    whole = run("betweenness", graph)["score"]
    first, again, other = (run("betweenness", graph, sample=9, seed=s)["score"] for s in (1, 1, 2))
    assert first.tolist() == again.tolist() != other.tolist()
    assert first.any() and (first <= whole + 1e-9).all()


# --------------------------------------------------------------------------- neighbourhoods


@pytest.mark.parametrize(
    "peer",
    [
        networkx.lollipop_graph(30, 3_000),
        networkx.barbell_graph(5, 1_000),
        networkx.ladder_graph(1_000),
        networkx.wheel_graph(2_000),
        networkx.power(networkx.path_graph(1_000), 3),
        networkx.disjoint_union_all([networkx.lollipop_graph(n, n) for n in range(3, 30)]),
    ],
    ids=["tail", "bridge", "ladder", "hub", "band", "components"],
)
def test_cores_and_triangles_of_long_and_uneven_graphs(peer) -> None:
    nodes = range(len(peer))
    graph = graph_of(len(peer), [*peer.edges, *list(peer.edges)[::7], (0, 0)])
    cores = networkx.core_number(peer)
    triangles = networkx.triangles(peer)
    assert run("kCore", graph)["core"].tolist() == [cores[node] for node in nodes]
    assert run("triangleCount", graph)["triangles"].tolist() == [triangles[node] for node in nodes]


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("width", [1, 5])
def test_the_cores_of_a_chain_or_band_take_few_rounds(width: int, monkeypatch) -> None:
    rounds = []
    monkeypatch.setattr(Budget, "check", lambda budget: rounds.append(1))
    edges = [(node - step, node) for step in range(1, width + 1) for node in range(step, 50_000)]
    found = run("kCore", graph_of(50_000, edges))
    assert set(found["core"].tolist()) == {width}
    assert 0 < len(rounds) < 50


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(8))
def test_cores_of_a_band_with_loops_and_parallels_follow_their_definition(seed: int) -> None:
    rng = np.random.default_rng(seed)
    edges = [(node - step, node) for step in (1, 2, 2) for node in range(step, 1_000)]
    edges += [(node, node - seed % 2) for node in rng.integers(1, 1_000, 4).tolist() * 3]
    peer = networkx.MultiGraph(edges)
    expected = np.zeros(1_000, dtype=int)
    core = 0
    while peer:
        degree, node = min((degree, node) for node, degree in peer.degree)
        core = max(core, degree)
        expected[node] = core
        peer.remove_node(node)
    assert (run("kCore", graph_of(1_000, edges), multigraph=True)["core"] == expected).all()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("reach", [3, 100, 6_000])
def test_the_topological_order_has_thin_and_wide_generations(reach: int) -> None:
    rng = np.random.default_rng(reach)
    ends = np.arange(1, 6_000).repeat(3)
    edges = np.column_stack((np.maximum(ends - rng.integers(1, reach, len(ends)), 0), ends))
    edges = np.unique(rng.permutation(6_000)[edges], axis=0)
    graph = graph_of(6_000, edges)
    generations = list(networkx.topological_generations(as_networkx(graph, networkx.DiGraph)))
    found = run("topologicalSort", graph_of(6_000, edges.repeat(2, axis=0)))
    expected = [(node, depth) for depth, nodes in enumerate(generations) for node in nodes]
    assert list(zip(found["node"].tolist(), found["depth"].tolist(), strict=True)) == expected


@pytest.mark.parametrize("top", [1, 4, 30])
def test_the_most_similar_nodes_are_the_first_of_all_pairs(top: int) -> None:
    graph = random_graph(top, 80, 400, weighted=False)

    def pairs(top: int) -> list[tuple[int, float, int]]:
        found = run("nodeSimilarity", graph, top=top, cutoff=0.1)
        return list(zip(found["node1"], -found["similarity"], found["node2"], strict=True))

    ranked = sorted([each for a, cost, b in pairs(0) for each in ((a, cost, b), (b, cost, a))])
    rows = groupby(ranked, key=lambda pair: pair[0])
    assert pairs(top) == [pair for _, row in rows for pair in islice(row, top)]


def test_triangles_leave_out_nodes_with_too_many_neighbours() -> None:
    graph = random_graph(1, 30, 150)
    peer = as_networkx(graph, networkx.Graph)
    peer.remove_edges_from(list(networkx.selfloop_edges(peer)))
    expected = networkx.triangles(peer.subgraph(n for n in peer if peer.degree(n) <= 9))
    found = run("triangleCount", graph, degree_max=9)
    assert found["triangles"].tolist() == [expected.get(node, -1) for node in peer]
    assert found["summary"]["triangles"] == sum(expected.values()) / 3 > 0


@pytest.mark.parametrize("metric", ["JACCARD", "OVERLAP"])
@pytest.mark.parametrize("bottom", [0, 3])
def test_weighted_similarity_of_nodes_within_the_degree_limits(metric: str, bottom: int) -> None:
    graph = random_graph(2, 20, 90)
    rows = networkx.to_numpy_array(as_networkx(graph, networkx.MultiDiGraph))
    nodes = [node for node, row in enumerate(rows) if 3 <= np.count_nonzero(row) <= 5]
    expected = []
    for a in nodes:
        scores = []
        for b in nodes:
            whole = np.maximum(rows[a], rows[b]).sum()
            whole = whole if metric == "JACCARD" else min(rows[a].sum(), rows[b].sum())
            if a != b and (common := np.minimum(rows[a], rows[b]).sum()):
                scores.append(common / whole)
        expected += sorted(scores, reverse=not bottom)[:3]
    options = {"degree_min": 3, "degree_max": 5, "top": 3, "bottom": bottom}
    found = run("nodeSimilarity", graph, metric=metric, weighted=True, **options)
    assert found["similarity"] == pytest.approx(expected)
    assert found["summary"] == {"compared": len(nodes)}


# --------------------------------------------------------------------------- paths


def checked_paths(graph: Graph, found: dict[str, Any], direction: str) -> list[tuple[int, ...]]:
    """The relationships of each path, after checking its nodes and costs against them."""
    assert graph.weights is not None
    paths, taken = found["path"], []
    for number, (low, high) in enumerate(pairwise([0, *paths.ends.tolist()])):
        nodes = paths.nodes[low:high].tolist()
        edges = paths.relationships[low - number : high - number - 1]
        assert len(set(nodes)) == len(nodes)
        assert (nodes[0], nodes[-1]) == (found["source"][number], found["target"][number])
        for step, edge in zip(pairwise(nodes), edges, strict=True):
            ends = graph.sources[edge], graph.targets[edge]
            assert step in {OUT: [ends], IN: [ends[::-1]], BOTH: [ends, ends[::-1]]}[direction]
        assert found["costs"][low:high].tolist() == [0, *np.cumsum(graph.weights[edges])]
        assert found["cost"][number] == found["costs"][high - 1]
        taken.append(tuple(edges.tolist()))
    return taken


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("direction", [OUT, IN, BOTH])
def test_yens_finds_every_simple_path_in_order(seed: int, direction: str) -> None:
    graph = random_graph(seed, 7, 16)
    assert graph.weights is not None
    graph.weights[: seed % 4] = 0
    peer = as_networkx(graph, networkx.MultiGraph if direction == BOTH else networkx.MultiDiGraph)
    peer = peer.reverse() if direction == IN else peer
    every = networkx.all_simple_edge_paths(peer, 0, 1)
    expected = sorted(sum(peer.edges[edge]["weight"] for edge in path) for path in every)
    found = run("yens", graph, sources=[0], targets=[1], k=10**6, direction=direction)
    assert found["cost"].tolist() == expected
    assert len(set(checked_paths(graph, found, direction))) == len(expected)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_yens_agrees_with_networkx_on_a_grid(seed: int) -> None:
    edges = list(networkx.convert_node_labels_to_integers(networkx.grid_2d_graph(8, 8)).edges)
    graph = graph_of(64, edges, np.random.default_rng(seed).random(len(edges)))
    peer = as_networkx(graph, networkx.Graph)
    expected = islice(networkx.shortest_simple_paths(peer, 0, 63, "weight"), 25)
    found = run("yens", graph, sources=[0], targets=[63], k=25, direction=BOTH)
    assert found["path"].nodes.tolist() == [node for path in expected for node in path]


@pytest.mark.parametrize("direction", [OUT, IN, BOTH])
def test_dijkstra_gives_the_cost_up_to_each_node(direction: str) -> None:
    graph = random_graph(1, 20, 60)
    found = run("shortestPaths", graph, sources=np.array([0, 3]), direction=direction)
    assert len(checked_paths(graph, found, direction)) >= 20


# --------------------------------------------------------------------------- FastRP


def unit(rows: Any) -> Any:
    return rows / np.maximum(np.linalg.norm(rows, axis=1, keepdims=True), 1e-30)


def random_vectors(graph: Graph, dimension: int, **options: Any) -> Any:
    options = {"iteration_weights": (), "self_influence": 1.0, **options}
    return run("fastRP", graph, dimension=dimension, **options)["embedding"]


@pytest.mark.parametrize("normalization", [0.0, -0.5])
@pytest.mark.parametrize("weighted", [False, True])
def test_fast_rp_follows_its_definition(normalization: float, weighted: bool) -> None:
    graph = random_graph(1, 40, 100, weighted)
    matrix = networkx.to_numpy_array(as_networkx(graph, networkx.MultiDiGraph))
    means = matrix / np.maximum(matrix.sum(axis=1, keepdims=True), 1e-30)
    degrees = np.maximum(np.bincount(graph.sources, minlength=40), 1)
    vectors = np.sign(random_vectors(graph, 30)) * degrees[:, None] ** normalization
    expected = 0.25 * unit(vectors)
    for weight in (0.5, 0, 2):
        vectors = means @ vectors
        expected += weight * unit(vectors)
    options = {"iteration_weights": (0.5, 0, 2, 0), "self_influence": 0.25}
    found = run("fastRP", graph, dimension=30, normalization=normalization, **options)
    assert np.allclose(found["embedding"], expected, atol=1e-5)


def test_random_vectors_are_sparse_and_depend_only_on_seed_and_id() -> None:
    signs = np.sign(random_vectors(graph_of(500), 256))
    assert [np.mean(signs == sign) for sign in (-1, 1)] == pytest.approx([1 / 6] * 2, abs=0.005)
    assert np.abs(unit(signs) @ unit(signs).T - np.eye(500)).max() < 0.4
    none = np.empty(0, dtype=np.int32)
    some = Graph(np.array([7, 300]), none, none)
    assert (np.sign(random_vectors(some, 256)) == signs[[7, 300]]).all()
    assert (np.sign(random_vectors(some, 256, seed=1)) != signs[[7, 300]]).any()


def test_features_fill_the_end_of_the_embedding() -> None:
    features = [("age", [1, 1, -2]), ("tastes", [[0.5, 2], [0.5, 2], [-1, -4]])]
    found = random_vectors(graph_of(3), 64, features=features, property_ratio=0.25)
    start, end = unit(found[:, :48]), unit(found[:, 48:])
    assert np.allclose(end[0], end[1]) and np.allclose(end[0], -end[2]) and end.any()
    assert not np.allclose(start[0], start[1])


def test_the_nearest_embeddings_are_in_the_same_clique() -> None:
    graph = cliques(10, 8)
    embedding = run("fastRP", graph, dimension=128, direction=BOTH)["embedding"]
    found = run("knn", graph, properties=[("e", "DEFAULT", embedding)], top=5)
    assert len(found["node1"]) == 400 and (found["node1"] // 8 == found["node2"] // 8).all()


# --------------------------------------------------------------------------- kNN


def sample(metric: str, count: int) -> tuple[Any, Any]:
    """Values for a metric, and the similarity of all pairs by SciPy's distances."""
    from scipy.spatial.distance import cdist

    rng = np.random.default_rng(1)
    if metric == "DEFAULT":
        numbers = rng.normal(size=count) * 50
        return numbers, 1 / (1 + np.abs(numbers[:, None] - numbers))
    if metric in ("JACCARD", "OVERLAP"):
        tastes = rng.random((20, 80)) < 0.2
        has = tastes[rng.integers(20, size=count)] & (rng.random((count, 80)) < 0.7)
        common, sizes = has.astype(float) @ has.T, has.sum(axis=1)
        whole = np.minimum.outer(sizes, sizes)
        whole = whole if metric == "OVERLAP" else np.add.outer(sizes, sizes) - common
        return [(np.flatnonzero(row) * 10**12).tolist() for row in has], common / whole
    vectors = rng.normal(size=(count, 8))
    if metric == "EUCLIDEAN":
        return vectors + 1e6, 1 / (1 + cdist(vectors, vectors))
    return vectors, 1 - cdist(
        vectors, vectors, "cosine" if metric == "COSINE" else "correlation"
    ) / 2


@pytest.mark.sampled(6)
@pytest.mark.parametrize("count", [2, 60, 700])
@pytest.mark.parametrize(
    "metrics", ["DEFAULT", "COSINE", "PEARSON", "EUCLIDEAN", "JACCARD", "OVERLAP", "COSINE DEFAULT"]
)
def test_knn_finds_the_nearest(metrics: str, count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(nearest, "_EXACT_NODES", 20)  # so that the 700 are searched
    monkeypatch.setattr(nearest, "_WINDOW_NODES", 60)
    samples = {metric: sample(metric, count) for metric in metrics.split()}
    expected = np.mean([pairs for _, pairs in samples.values()], axis=0)
    np.fill_diagonal(expected, -1)
    properties = [("p", metric, values) for metric, (values, _) in samples.items()]
    found = run("knn", graph_of(count), properties=properties, top=5)
    top = min(5, count - 1)
    assert found["node1"].tolist() == np.repeat(np.arange(count), top).tolist()
    assert len(set(zip(found["node1"], found["node2"], strict=True))) == count * top
    assert np.allclose(found["similarity"], expected[found["node1"], found["node2"]], atol=1e-9)
    best = -np.sort(-expected)[:, :top]
    scores = found["similarity"].reshape(count, top)
    assert (np.diff(scores) <= 0).all()
    assert np.mean(scores >= best[:, -1:] - 1e-9) >= (1 if count < 700 else 0.98)
    assert found["summary"]["converged"]


@pytest.mark.not_randomized
def test_knn_of_many_nodes_compares_few_pairs_and_repeats_for_a_seed() -> None:
    vectors = np.random.default_rng(1).normal(size=(6_500, 4))
    vectors[:500] = vectors[0]
    first, again = (
        run("knn", graph_of(6_500), properties=[("p", "COSINE", vectors)], seed=3) for _ in "12"
    )
    assert first["summary"]["pairs"] < 6_500 * 5_000
    assert first["node2"].tolist() == again["node2"].tolist() and len(first["node2"]) == 65_000


def test_knn_gives_0_to_what_cannot_be_compared_and_heeds_the_cutoff() -> None:
    for metric, values in (
        ("DEFAULT", [1, 2, None]),
        ("COSINE", [[1, 0], [0, 1.0], [0, 0]]),
        ("PEARSON", [[1, 0, -1], [1, -2, 1], [0.1, 0.1, 0.1]]),
        ("DEFAULT", [[1, 2], [2, 2], []]),
    ):
        options = {"properties": [("p", metric, values)]}
        scores = run("knn", graph_of(3), **options)["similarity"]
        assert scores == pytest.approx([0.5, 0, 0.5, 0, 0, 0])
        assert run("knn", graph_of(3), cutoff=0.4, **options)["node2"].tolist() == [1, 0]
    for count in (0, 1):
        found = run("knn", graph_of(count), properties=[("p", "DEFAULT", [1] * count)])
        assert not len(found["node1"])


@pytest.mark.parametrize(
    ("metric", "values", "message"),
    [
        ("DEFAULT", [[1.0], None], "`p` is missing on some nodes"),
        ("DEFAULT", [None, None], "No node has the property `p`"),
        ("DEFAULT", [[1.0], [1.0, 2.0]], "the same length on all nodes, not 1 and 2"),
        ("DEFAULT", [[1.0], 2], "a list on all nodes or on none"),
        ("DEFAULT", [1, "a"], "must hold numbers, not 'a'"),
        ("DEFAULT", [[True], [False]], "must hold numbers, not True"),
        ("COSINE", [[1.0], [np.inf]], "NaN or infinite"),
        ("COSINE", [[], []], "an empty list on every node"),
        ("COSINE", [1, 2], "compares lists, but `p` is a single number"),
        ("JACCARD", [[1.5], [2.0]], "compares lists of integers"),
    ],
)
def test_knn_names_the_property_that_it_cannot_use(metric: str, values: Any, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        run("knn", graph_of(2), properties=[("p", metric, values)])


# --------------------------------------------------------------------------- limits

HEAVY = {
    "leiden": {"intermediate": True},
    "fastRP": {"dimension": 64},
    "knn": {"properties": [("p", "DEFAULT", np.random.default_rng(1).random(300))]},
    "yens": {"sources": [0], "targets": [1], "k": 5},
}


@pytest.mark.parametrize("name", HEAVY)
def test_a_job_keeps_to_its_budget_and_its_estimate(name: str) -> None:
    job = job_of(name, random_graph(1, 300, 2_000), **HEAVY[name])
    run_here(job, Budget(QueryLimits(memory_bytes_max=int(1.2 * job.memory_bytes))))
    with pytest.raises(LimitError, match="memory budget"):
        run_here(job, Budget(QueryLimits(memory_bytes_max=job.memory_bytes // 2)))
    with pytest.raises(LimitError, match="terminated"):
        run_here(job, Budget(QueryLimits(cancelled=lambda: True)))


def test_a_job_of_an_earlier_release_gets_nothing_but_arrays() -> None:
    options = {"resolution": 1.0, "levels": 10, "tolerance": 1e-4}
    job = Job("louvain", cliques(3, 4), options, frozenset({"community"}))
    assert set(run_here(job, Budget(QueryLimits()))) == {"node", "community"}
