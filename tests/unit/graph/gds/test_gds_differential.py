"""The algorithms under the names of GDS agree with NetworkX on random graphs, in all modes."""

import itertools
from collections import defaultdict
from random import Random

import numpy as np
import pytest
from gds_support import Database

from rayft.graph.errors import GraphError, LimitError
from rayft.graph.gds.adapters import GDS_ALGORITHMS
from rayft.graph.gds.results import NodeResult, PairResult, PathResult

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.randomized,
    pytest.mark.fixed_ids,
]

nx = pytest.importorskip("networkx")
NODES = 40


def random_graph(seed: int, directed: bool):
    """A graph in NetworkX and as the projection g, whose database has other entities between."""
    rng = Random(seed)
    plain = nx.gnm_random_graph(NODES, 75, seed, directed)
    graph = nx.relabel_nodes(plain, {node: 2 * node for node in plain})
    for _, _, data in graph.edges(data=True):
        data["weight"] = rng.uniform(0.5, 4)
    database = Database()
    database.run(
        "UNWIND $vectors AS v CREATE (:N {v: v})-[:OTHER]->(:X)",
        vectors=[[rng.gauss(0, 1) for _ in range(4)] for _ in graph],
    )
    assert [row["id"] for row in database.run("MATCH (n:N) RETURN id(n) AS id")] == sorted(graph)
    database.run(
        "UNWIND $edges AS e MATCH (a), (b) WHERE id(a) = e[0] AND id(b) = e[1] "
        "CREATE (a)-[:R {w: e[2]}]->(b)",
        edges=[list(edge) for edge in graph.edges(data="weight")],
    )
    database.run(
        "CALL gds.graph.project('g', {N: {properties: 'v'}}, "
        "{R: {orientation: $o, properties: 'w'}})",
        o="NATURAL" if directed else "UNDIRECTED",
    )
    return database, graph


@pytest.fixture(scope="module", params=[(1, True), (2, True), (3, False), (4, False)], ids=str)
def both(request):
    return random_graph(*request.param)


@pytest.fixture(scope="module")
def undirected():
    return random_graph(5, False)


def groups(values: dict[int, int]) -> set[frozenset[int]]:
    found = defaultdict(set)
    for node, group in values.items():
        found[group].add(node)
    return set(map(frozenset, found.values()))


@pytest.mark.parametrize("weight", [None, "weight"])
def test_centralities(both, weight):
    database, graph = both
    weighted = {"relationshipWeightProperty": weight and "w"}
    degree = graph.out_degree if graph.is_directed() else graph.degree
    assert database.values("degree", **weighted) == pytest.approx(dict(degree(weight=weight)))
    assert database.values("betweenness", **weighted) == pytest.approx(
        nx.betweenness_centrality(graph, normalized=False, weight=weight)
    )
    # GDS does not pass on what reaches a sink, so its scores are a multiple of NetworkX's.
    for sources in ([], [0, 6]):
        settings = {"maxIterations": 500, "tolerance": 1e-13, "sourceNodes": sources, **weighted}
        chosen = dict.fromkeys(sources, 1) or None
        expected = nx.pagerank(
            graph, personalization=chosen, weight=weight, tol=1e-14, max_iter=999
        )
        found = database.values("pageRank", scaler="L1Norm", **settings)
        assert found == pytest.approx(expected, abs=1e-9)
    scores = database.values("pageRank", maxIterations=500, tolerance=1e-13, **weighted)
    arcs = graph.to_directed()
    for node in graph:
        shares = [
            scores[near] * data.get(weight, 1) / arcs.out_degree(near, weight)
            for near, _, data in arcs.in_edges(node, data=True)
        ]
        assert scores[node] == pytest.approx(0.15 + 0.85 * sum(shares))


@pytest.mark.parametrize("improved", [False, True])
def test_closeness(both, improved):
    database, graph = both
    expected = nx.closeness_centrality(graph, wf_improved=improved)
    assert database.values("closeness", useWassermanFaust=improved) == pytest.approx(expected)


def test_components(both):
    database, graph = both
    arcs = graph.to_directed()
    assert groups(database.values("wcc")) == {*map(frozenset, nx.weakly_connected_components(arcs))}
    assert groups(database.values("scc")) == {
        *map(frozenset, nx.strongly_connected_components(arcs))
    }
    arcs.remove_edges_from(
        [(a, b) for a, b, w in graph.to_directed().edges(data="weight") if w <= 3]
    )
    expected = {*map(frozenset, nx.weakly_connected_components(arcs))}
    strong = {"relationshipWeightProperty": "w", "threshold": 3}
    assert groups(database.values("wcc", **strong)) == expected
    large = database.values("wcc", minComponentSize=3, **strong)
    assert groups(large) == {each for each in expected if len(each) >= 3}
    (summary,) = database.call("wcc.stats", **strong)
    assert summary["componentCount"] == len(expected)
    assert summary["componentDistribution"]["max"] == max(map(len, expected))


def test_triangles_and_cores(undirected):
    database, graph = undirected
    assert database.values("triangleCount") == nx.triangles(graph)
    assert database.values("localClusteringCoefficient") == pytest.approx(nx.clustering(graph))
    assert database.values("kcore") == nx.core_number(graph)
    total = database.call("triangleCount.stats")[0]["globalTriangleCount"]
    assert 3 * total == sum(nx.triangles(graph).values()) > 0


@pytest.mark.parametrize("name", ["louvain", "leiden"])
def test_modularity(undirected, name):
    database, graph = undirected
    settings = {"relationshipWeightProperty": "w", "includeIntermediateCommunities": True}
    rows = database.call(f"{name}.stream", **settings)
    (summary,) = database.call(f"{name}.stats", **settings)
    for level, modularity in enumerate(summary["modularities"]):
        found = groups({row["nodeId"]: row["intermediateCommunityIds"][level] for row in rows})
        assert modularity == pytest.approx(nx.community.modularity(graph, found))
    assert found == groups({row["nodeId"]: row["communityId"] for row in rows})
    assert (summary["communityCount"], summary["ranLevels"]) == (len(found), level + 1)
    theirs = nx.community.modularity(graph, nx.community.louvain_communities(graph, seed=1))
    assert summary["modularity"] > 0.95 * theirs


def test_label_propagation_gives_each_node_a_label_that_most_neighbours_have(undirected):
    database, graph = undirected
    found = database.values("labelPropagation", maxIterations=100)
    for node in graph:
        around = [found[other] for other in graph[node]]
        assert around.count(found[node]) == max(map(around.count, around), default=0)


def test_node_similarity(both):
    database, graph = both
    expected = {}
    for first, second in itertools.permutations(graph, 2):
        near, far = set(graph[first]), set(graph[second])
        if near & far:
            expected[first, second] = len(near & far) / len(near | far)
    rows = database.call("nodeSimilarity.stream", topK=NODES)
    assert {(r["node1"], r["node2"]): r["similarity"] for r in rows} == pytest.approx(expected)
    best = [row["similarity"] for row in database.call("nodeSimilarity.stream", topN=3)]
    assert best == pytest.approx(sorted(expected.values(), reverse=True)[:3])


def test_knn(undirected):
    database, _ = undirected
    vectors = {n: np.array(v) for n, v in database.tuples("MATCH (n:N) RETURN id(n), n.v")}
    rows = database.call("knn.stream", nodeProperties=["v"], topK=1)
    assert len(rows) == NODES
    for row in rows:
        own = vectors[row["node1"]]
        others = {n: v for n, v in vectors.items() if v is not own}
        cosines = {n: v @ own / np.linalg.norm(v) / np.linalg.norm(own) for n, v in others.items()}
        assert row["node2"] == max(cosines, key=cosines.get)
        assert row["similarity"] == pytest.approx((1 + cosines[row["node2"]]) / 2, abs=1e-6)


def test_the_costs_of_paths_need_no_memory_for_their_nodes():
    database = Database(
        "UNWIND range(0, 3000) AS i CREATE (n) WITH collect(n) AS nodes UNWIND range(1, 3000) AS i "
        "WITH nodes[i - 1] AS a, nodes[i] AS b CREATE (a)-[:R]->(b)",
        "CALL gds.graph.project('g', '*', '*')",
    )
    database.limits["memory_bytes_max"] = 2**24
    call = "CALL gds.allShortestPaths.dijkstra.stream('g', {sourceNode: 0})"
    assert database.tuples(f"{call} YIELD totalCost RETURN max(totalCost)") == [(3000,)]
    with pytest.raises(LimitError):
        database.run(f"{call} YIELD nodeIds RETURN count(nodeIds)")


def test_paths(both):
    database, graph = both
    source = max(graph, key=lambda node: len(graph[node]))
    costs, paths = nx.single_source_dijkstra(graph, source)
    settings = {"sourceNode": source, "relationshipWeightProperty": "w"}
    rows = database.call("allShortestPaths.dijkstra.stream", **settings)
    assert [row["nodeIds"] for row in rows] == [paths[node] for node in costs]
    for index, row in enumerate(rows):
        assert row["costs"] == pytest.approx([costs[node] for node in row["nodeIds"]])
        assert (row["index"], row["totalCost"]) == (index, row["costs"][-1])
        assert [node.id for node in row["path"].nodes] == row["nodeIds"]
    target = rows[-1]["targetNode"]
    (one,) = database.call("shortestPath.dijkstra.stream", targetNodes=[target], **settings)
    assert one["nodeIds"] == paths[target]
    rows = database.call("shortestPath.yens.stream", targetNode=target, k=4, **settings)
    expected = itertools.islice(nx.shortest_simple_paths(graph, source, target, "weight"), 4)
    assert [row["nodeIds"] for row in rows] == list(expected)


def test_all_pairs(both):
    database, graph = both
    rows = database.call("allShortestPaths.stream", relationshipWeightProperty="w")
    costs = nx.all_pairs_dijkstra_path_length(graph)
    assert {(r["sourceNodeId"], r["targetNodeId"]): r["distance"] for r in rows} == pytest.approx(
        {(a, b): cost for a, found in costs for b, cost in found.items() if a != b}
    )


@pytest.mark.parametrize("name", ["bfs", "dfs"])
@pytest.mark.parametrize("depth", [None, 0, 2])
def test_traversals(both, name, depth):
    database, graph = both
    source = max(graph, key=lambda node: len(graph[node]))
    near = nx.single_source_shortest_path_length(graph, source, depth)
    ordered = nx.DiGraph()
    ordered.add_node(source)
    ordered.add_edges_from(sorted(graph.to_directed().subgraph(near).edges, reverse=name == "dfs"))
    expected = [source, *(node for _, node in getattr(nx, f"{name}_edges")(ordered, source))]
    settings = {"sourceNode": source, "maxDepth": depth}
    (row,) = database.call(f"{name}.stream", **settings)
    assert (row["sourceNode"], row["nodeIds"]) == (source, expected)
    assert [node.id for node in row["path"].nodes] == expected
    assert all(step.type == "NEXT" for step in row["path"].relationships)
    (row,) = database.call(f"{name}.stream", targetNodes=expected[3:][::-1], **settings)
    assert row["nodeIds"] == expected[:4]
    kind = f"{name}{depth}"
    (summary,) = database.call(f"{name}.mutate", mutateRelationshipType=kind, **settings)
    added = f"CALL gds.graph.relationships.stream('g', ['{kind}']) YIELD sourceNodeId, targetNodeId"
    assert sorted(database.tuples(added)) == sorted(itertools.pairwise(expected))
    assert summary["relationshipsWritten"] == len(expected) - 1
    database.run("CALL gds.graph.relationships.drop('g', $kind)", kind=kind)
    assert database.call(f"{name}.stats", **settings)[0]["configuration"]["sourceNode"] == source
    assert database.call(f"{name}.stream.estimate", **settings)[0]["nodeCount"] == NODES


def test_a_topological_order_leaves_cycles_out(undirected):
    database = Database(
        "CREATE (a), (b), (c), (d), (e), (c)-[:R]->(b)-[:R]->(a), (c)-[:R]->(a), "
        "(a)-[:R]->(d)-[:R]->(d)-[:R]->(e)",
        "CALL gds.graph.project('g', '*', 'R')",
    )
    found = database.values("dag.topologicalSort", computeMaxDistanceFromSource=True)
    assert list(found.items()) == [(2, 0.0), (1, 1.0), (0, 2.0)]
    assert database.values("dag.topologicalSort") == dict.fromkeys(found)
    with pytest.raises(GraphError, match="needs directed"):
        undirected[0].values("dag.topologicalSort")


NEEDED = {
    "fastRP": {"embeddingDimension": 8, "featureProperties": ["v"], "propertyRatio": 0.5},
    "knn": {"nodeProperties": {"v": "EUCLIDEAN"}, "topK": 2},
    "shortestPath.dijkstra": {"sourceNode": 0, "targetNode": 2},
    "allShortestPaths.dijkstra": {"sourceNode": 0},
    "shortestPath.yens": {"sourceNode": 0, "targetNode": 2, "k": 3},
}
WRITING = [each for each in GDS_ALGORITHMS if "write" in each.form.MODES]


@pytest.mark.sampled(7)
@pytest.mark.parametrize("algorithm", WRITING, ids=lambda each: each.name)
def test_write_and_mutate_store_what_stream_gives(undirected, algorithm):
    database, _ = undirected
    name, needed = algorithm.name, NEEDED.get(algorithm.name, {})
    key = name.replace(".", "_")
    streamed = [tuple(row.values()) for row in database.call(f"{name}.stream", **needed)]
    if algorithm.form is NodeResult:
        expected, targets = [row[:2] for row in streamed], {"Property": key}
        written = f"MATCH (n:N) RETURN id(n), n.{key}"
        mutated = f"CALL gds.graph.nodeProperty.stream('h', '{key}') YIELD nodeId, propertyValue"
    else:
        targets = {"RelationshipType": key}
        expected, held = [row[1:4] for row in streamed], "totalCost"
        if algorithm.form is PairResult:
            expected, held, targets = streamed, "score", targets | {"Property": "score"}
        written = f"MATCH (a)-[r:{key}]->(b) RETURN id(a), id(b), r.{held}"
        mutated = (
            f"CALL gds.graph.relationshipProperty.stream('h', '{held}') "
            "YIELD sourceNodeId, targetNodeId, propertyValue"
        )
    database.run(
        "CALL gds.graph.project('h', {N: {properties: 'v'}}, {R: {orientation: 'UNDIRECTED'}})"
    )
    for mode, query in (("write", written), ("mutate", mutated)):
        settings = needed | {mode + what: value for what, value in targets.items()}
        (summary,) = database.call(f"{name}.{mode}", "h", **settings)
        assert summary[algorithm.form.WRITTEN] == len(expected) > 0
        assert sorted(database.tuples(query)) == sorted(expected)
        for graph in ("h", {"nodeCount": 10**9, "relationshipCount": 2 * 10**9}):
            (estimate,) = database.call(f"{name}.{mode}.estimate", graph, **settings)
            assert 8 * estimate["nodeCount"] < estimate["bytesMin"] <= estimate["bytesMax"]
    database.run("CALL gds.graph.drop('h')")
    if algorithm.form is not PathResult:
        assert set(algorithm.statistics) < set(database.call(f"{name}.stats", **needed)[0])
