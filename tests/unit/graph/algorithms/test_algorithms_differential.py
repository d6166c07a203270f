"""Every algorithm against networkx over random graphs.

The graphs have isolated nodes, self-loops, parallel relationships, deleted nodes and relationships,
two labels and two types; each comparison is made over the whole graph and over a part of it.
"""

import math
from random import Random
from typing import Any

import numpy as np
import pytest

from rayft.graph.algorithms import ranking
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Kind, Vector

pytestmark = pytest.mark.randomized

networkx = pytest.importorskip("networkx")
pytest.importorskip("scipy")

PROCEDURES = algorithm_procedures()
SAMPLES = 6  # more than 100 pass as well
Edge = tuple[int, int, int, float]  # relationship, source, target, weight
Rows = list[dict[str, Any]]


class Sample:
    """A random graph, as a root and as lists."""

    def __init__(self, seed: int) -> None:
        random = Random(seed)
        count = random.choice([1, 2, 7, 12, 24])
        edges = random.choice([0, count, 3 * count, 8 * count])
        self.root = Root.empty()
        write_set = WriteSet()
        ids = np.arange(count)
        write_set.create_nodes(ids, (), {})
        self.labels = {n: {"A", "B"} if n % 3 else {"A"} for n in range(count)}
        write_set.add_label(ids, "A")
        write_set.add_label(np.array([n for n in range(count) if n % 3], dtype=np.int64), "B")
        self.root.apply(write_set)
        self.edges: dict[str, list[Edge]] = {"X": [], "Y": []}
        number = 0
        for name in ("X", "Y"):
            pairs = [(random.randrange(count), random.randrange(count)) for _ in range(edges)]
            weights = [random.choice([0.5, 1.0, 2.0, 3.25]) for _ in pairs]
            if not pairs:
                continue
            write_set = WriteSet()
            numbers = np.arange(number, number + len(pairs))
            sources, targets = (np.array(end, dtype=np.int64) for end in zip(*pairs, strict=True))
            write_set.create_relationships(
                numbers, name, sources, targets, {"w": Vector.of(Kind.FLOAT, weights)}
            )
            self.root.apply(write_set)
            self.edges[name] = [
                (n, a, b, w) for n, (a, b), w in zip(numbers.tolist(), pairs, weights, strict=True)
            ]
            number += len(pairs)
        self._delete(random, count)

    def _delete(self, random: Random, count: int) -> None:
        gone = random.randrange(count) if count > 2 else None
        for name, edges in self.edges.items():
            dead = [e for e in edges if gone in e[1:3] or random.random() < 0.1]
            if dead:
                write_set = WriteSet()
                write_set.delete_relationships(np.array([e[0] for e in dead]))
                self.root.apply(write_set)
            self.edges[name] = [e for e in edges if e not in dead]
        if gone is not None:
            write_set = WriteSet()
            write_set.delete_nodes(np.array([gone]))
            self.root.apply(write_set)
            del self.labels[gone]

    def networkx(self, part: bool, multi: bool = True) -> Any:
        """The same graph there: all of it, or the nodes with B and the relationships X."""
        graph = networkx.MultiDiGraph() if multi else networkx.DiGraph()
        nodes = [n for n, labels in self.labels.items() if "B" in labels or not part]
        graph.add_nodes_from(nodes)
        for name in ("X",) if part else ("X", "Y"):
            for number, a, b, w in self.edges[name]:
                if a in graph and b in graph:
                    graph.add_edge(a, b, **({"key": number} if multi else {}), w=w)
        return graph


def rows(sample: Sample, name: str, part: bool = False, **options: Any) -> Rows:
    procedure = PROCEDURES[f"algo.{name}"]
    if part:
        options = {"labels": ["B"], "types": "X", **options}
    call = Call(sample.root, Budget(QueryLimits()), frozenset(procedure.columns))
    found: Rows = []
    for chunk in procedure.chunks(call, (options,)):
        columns = {key: vector.to_list() for key, vector in chunk.columns.items()}
        found += [
            dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)
        ]
    return found


def values(sample: Sample, name: str, column: str, part: bool, **options: Any) -> dict[int, Any]:
    return {row["node"]: row[column] for row in rows(sample, name, part, **options)}


def same(found: dict[Any, float], expected: dict[Any, float]) -> None:
    assert found.keys() == expected.keys()
    assert found == pytest.approx(expected, rel=1e-5, abs=1e-7)


def groups(labels: dict[int, int]) -> set[frozenset[int]]:
    found: dict[int, set[int]] = {}
    for node, label in labels.items():
        found.setdefault(label, set()).add(node)
    return {frozenset(group) for group in found.values()}


@pytest.fixture(scope="module", params=range(SAMPLES))
def sample(request: pytest.FixtureRequest) -> Sample:
    return Sample(request.param)


each_part = pytest.mark.parametrize("part", [False, True], ids=["whole", "part"])


@each_part
def test_pagerank(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    for weight in (None, "w"):
        expected = networkx.pagerank(graph, weight=weight, tol=1e-10, max_iter=1000)
        options = {"tolerance": 1e-10, "maxIterations": 1000, "weight": weight}
        same(values(sample, "pageRank", "score", part, **options), expected)
    if graph:
        source = min(graph)
        expected = networkx.pagerank(
            graph, weight=None, personalization={source: 1}, tol=1e-10, max_iter=1000
        )
        options = {"tolerance": 1e-10, "maxIterations": 1000, "sources": source}
        same(values(sample, "pageRank", "score", part, **options), expected)


@each_part
def test_components(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    for name, expected in (
        ("wcc", networkx.weakly_connected_components(graph)),
        ("scc", networkx.strongly_connected_components(graph)),
    ):
        found = values(sample, name, "componentId", part)
        assert groups(found) == {frozenset(component) for component in expected}
        firsts = list(dict.fromkeys(found.values()))
        assert firsts == list(range(len(firsts))), "numbered by their first node"


@each_part
def test_degree(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    for weight in (None, "w"):
        for direction, degree in (("IN", "in_degree"), ("OUT", "out_degree"), ("BOTH", "degree")):
            expected = dict(getattr(graph, degree)(weight=weight))
            options = {"direction": direction, "weight": weight}
            same(values(sample, "degree", "score", part, **options), expected)


@pytest.fixture(params=[0, 10**9], ids=["thin", "thick"])
def front(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Searches take one of their two ways at every level, whatever suits the graph."""
    monkeypatch.setattr(ranking, "_THIN", request.param)


@each_part
@pytest.mark.usefixtures("front")
def test_closeness(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    for improved in (False, True):
        expected = networkx.closeness_centrality(graph, wf_improved=improved)
        found = values(sample, "closeness", "score", part, wassermanFaust=improved)
        same(found, expected)


@each_part
@pytest.mark.usefixtures("front")
def test_betweenness(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part, multi=False)
    for direction, seen in (("OUT", graph), ("BOTH", graph.to_undirected())):
        for normalized in (False, True):
            expected = networkx.betweenness_centrality(seen, normalized=normalized)
            options = {"direction": direction, "normalized": normalized}
            same(values(sample, "betweenness", "score", part, **options), expected)


@each_part
def test_triangles_and_cores(sample: Sample, part: bool) -> None:
    graph = networkx.Graph(sample.networkx(part, multi=False).to_undirected())
    graph.remove_edges_from(list(networkx.selfloop_edges(graph)))
    assert values(sample, "triangleCount", "triangleCount", part) == networkx.triangles(graph)
    same(values(sample, "triangleCount", "coefficient", part), networkx.clustering(graph))
    assert values(sample, "kCore", "coreValue", part) == networkx.core_number(graph)


def _similar(metric: str, a: dict[int, float], b: dict[int, float]) -> float:
    common = a.keys() & b.keys()
    if not common:
        return 0.0
    if metric == "JACCARD":
        return len(common) / len(a.keys() | b.keys())
    if metric == "OVERLAP":
        return len(common) / min(len(a), len(b))
    norms = [math.sqrt(sum(w * w for w in side.values())) for side in (a, b)]
    return sum(a[n] * b[n] for n in common) / (norms[0] * norms[1])


@each_part
@pytest.mark.parametrize("metric", ["JACCARD", "OVERLAP", "COSINE"])
def test_similarity(sample: Sample, part: bool, metric: str) -> None:
    graph = sample.networkx(part)
    near: dict[int, dict[int, float]] = {n: {} for n in graph}
    for a, b, w in graph.edges(data="w"):
        near[a][b] = near[a].get(b, 0) + w
    expected = {
        (a, b): score
        for a in graph
        for b in graph
        if a != b and (score := _similar(metric, near[a], near[b]))
    }
    options = {"metric": metric, "weight": "w"}

    def found(**more: Any) -> dict[tuple[int, int], float]:
        result = rows(sample, "nodeSimilarity", part, **options, **more)
        return {(row["node1"], row["node2"]): row["similarity"] for row in result}

    same(found(topK=0), {pair: score for pair, score in expected.items() if pair[0] < pair[1]})
    same(found(topK=100), expected)
    best = found(topK=2)
    for node in graph:
        scores = sorted((s for (a, _), s in expected.items() if a == node), reverse=True)
        mine = [s for (a, _), s in best.items() if a == node]
        assert mine == pytest.approx(scores[:2])
    nodes = list(graph)
    pairs = list(zip(nodes, nodes[1:] + nodes[:1], strict=True))
    if pairs:
        given = found(first=[a for a, _ in pairs], second=[b for _, b in pairs])
        same(given, {(a, b): _similar(metric, near[a], near[b]) for a, b in pairs})


@each_part
@pytest.mark.parametrize("direction", ["OUT", "IN", "BOTH"])
def test_shortest_paths(sample: Sample, part: bool, direction: str) -> None:
    graph = sample.networkx(part)
    if direction == "IN":
        graph = graph.reverse()
    if direction == "BOTH":
        graph = graph.to_undirected()
    for weight in (None, "w"):
        expected = {
            (a, b): cost
            for a, costs in networkx.all_pairs_dijkstra_path_length(graph, weight=weight or "none")
            for b, cost in costs.items()
        }
        options = {"direction": direction, "weight": weight}
        found = rows(sample, "shortestPaths", part, **options)
        costs = {(row["source"], row["target"]): row["cost"] for row in found}
        same(costs, {pair: cost for pair, cost in expected.items() if pair[0] != pair[1]})
        for row in found:
            _check_path(sample, row, direction, weight)
        near = rows(sample, "shortestPaths", part, maxCost=2, **options)
        assert len(near) == sum(0 < cost <= 2 for cost in expected.values())
        if graph:
            ends = [min(graph), max(graph)]
            some = rows(sample, "shortestPaths", part, source=ends[0], target=ends, **options)
            assert {row["target"] for row in some} == {b for b in ends if (ends[0], b) in expected}


def _check_path(sample: Sample, row: dict[str, Any], direction: str, weight: str | None) -> None:
    """Its relationships lead from source to target and cost what it says."""
    known = {number: (a, b, w) for edges in sample.edges.values() for number, a, b, w in edges}
    path = row["path"]
    assert (path.nodes[0], path.nodes[-1]) == (row["source"], row["target"])
    cost = 0.0
    steps = zip(path.nodes, path.nodes[1:], path.relationships, strict=False)
    for (a, b, number), _ in zip(steps, path.relationships, strict=True):
        ends = known[number][:2]
        assert ends in {"OUT": [(a, b)], "IN": [(b, a)], "BOTH": [(a, b), (b, a)]}[direction]
        cost += known[number][2] if weight else 1
    assert cost == row["cost"]


@each_part
def test_searches(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    if not graph:
        return
    source = min(graph)
    depths = networkx.single_source_shortest_path_length(graph, source)
    found = rows(sample, "bfs", part, source=source)
    assert {row["node"]: row["depth"] for row in found} == depths
    assert [row["depth"] for row in found] == sorted(depths.values())
    near = rows(sample, "bfs", part, source=source, maxDepth=1)
    assert {row["node"] for row in near} == {n for n, depth in depths.items() if depth <= 1}
    deep = rows(sample, "dfs", part, source=source)
    assert {row["node"] for row in deep} == depths.keys()
    _check_depth_first(graph, deep)
    for row in found + deep:
        assert row["parent"] is None if row["node"] == source else True
        assert row["parent"] is None or graph.has_edge(row["parent"], row["node"])


def _check_depth_first(graph: Any, found: Rows) -> None:
    """A node is found from the latest one that had a neighbour left."""
    seen: list[int] = []
    for row in found:
        if seen:
            open_nodes = [n for n in seen if set(graph.successors(n)) - set(seen)]
            path = [row["parent"]]
            parents = {r["node"]: r["parent"] for r in found}
            assert open_nodes[-1] == path[0] or _deeper(parents, open_nodes, path[0])
        seen.append(row["node"])


def _deeper(parents: dict[int, int | None], open_nodes: list[int], node: int) -> bool:
    """No node that is still open lies below ``node`` in the tree."""
    for other in open_nodes:
        above = parents[other]
        while above is not None:
            if above == node:
                return False
            above = parents[above]
    return True


@each_part
def test_topological_order(sample: Sample, part: bool) -> None:
    graph = sample.networkx(part)
    if not networkx.is_directed_acyclic_graph(graph):
        with pytest.raises(Exception, match="no topological order"):
            rows(sample, "topologicalSort", part)
        return
    order = {row["node"]: n for n, row in enumerate(rows(sample, "topologicalSort", part))}
    assert order.keys() == set(graph)
    assert all(order[a] < order[b] for a, b in graph.edges())


@each_part
def test_communities(sample: Sample, part: bool) -> None:
    """Louvain is as good as networkx's, to some per cent; communities are connected."""
    graph = sample.networkx(part)
    whole = networkx.Graph()
    whole.add_nodes_from(graph)
    for a, b in graph.edges():
        weight = whole.get_edge_data(a, b, {"weight": 0})["weight"]
        whole.add_edge(a, b, weight=weight + 1)
    found = groups(values(sample, "louvain", "communityId", part))
    assert sum(map(len, found)) == len(graph)
    if whole.number_of_edges():
        best = networkx.community.louvain_communities(whole, seed=1)
        reached = networkx.community.modularity(whole, found)
        assert reached >= networkx.community.modularity(whole, best) - 0.06
        assert all(networkx.is_connected(whole.subgraph(group)) for group in found)
    labels = groups(values(sample, "labelPropagation", "communityId", part))
    components = list(networkx.connected_components(whole))
    assert all(any(group <= component for component in components) for group in labels)


def test_samples_differ() -> None:
    """The random graphs cover what the module says."""
    samples = [Sample(seed) for seed in range(SAMPLES)]
    edges = [[e for edges in s.edges.values() for e in edges] for s in samples]
    assert any(not found for found in edges)
    assert any(a == b for found in edges for _, a, b, _ in found)
    assert any(len({e[1:3] for e in found}) < len(found) for found in edges)
    assert any(networkx.is_directed_acyclic_graph(s.networkx(False)) for s in samples)
