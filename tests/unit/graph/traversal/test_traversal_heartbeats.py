"""SciPy holds the interpreter lock, so no search may give it enough work to delay heartbeats."""

from functools import partial

import numpy as np
import pytest
from scipy.sparse import csgraph

from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.traversal import components, network, stored, subgraph
from tests.unit.graph.traversal.test_traversal_statements import SEARCHES, ask, chain

pytestmark = pytest.mark.extended(needs="generated cases")

TEXTS = [
    *[text for text in SEARCHES if "algo.bfs" not in text],  # a large job has its own process
    "MATCH p = (a)-[:R*]->() RETURN min(reduce(s = 0, r IN relationships(p) | s + r.w))",
    "MATCH p = (a)-[:R*]->(b) RETURN p ORDER BY length(p) LIMIT 2",
    "CREATE (b)-[:R {w: 1}]->(a)",
    "MATCH p = (a)-[:R*]->() RETURN count(p)",
    "MATCH (n:N) WITH collect(n) AS l CALL algo.shortestPaths("
    "{sources: l, weight: 'w', maxCost: 9}) YIELD cost RETURN count(*)",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size_max", [100, 400])  # the chain has 121 nodes and steps
def test_no_call_exceeds_the_size_limit(monkeypatch, size_max):
    sizes = {"breadth_first_order": [], "connected_components": [], "dijkstra": []}

    def watched(name, function, matrix, *arguments, **options):
        sizes[name].append((matrix.shape[0] + matrix.nnz) * len(options.get("indices", [0])))
        return function(matrix, *arguments, **options)

    for name in sizes:
        monkeypatch.setattr(csgraph, name, partial(watched, name, getattr(csgraph, name)))
    for name in "_CALL_SIZE_MAX", "_WEIGHTED_CALL_SIZE_MAX":
        monkeypatch.setattr(subgraph, name, size_max)
    monkeypatch.setattr(network, "SCIPY_CALL_WORK", 0)
    monkeypatch.setattr(stored, "_BUILD_WORK_MIN", 0)
    monkeypatch.setattr(components, "_SCIPY_SIZE_MIN", 0)
    ask(chain(60), TEXTS, 60)
    assert all(size <= size_max for each in sizes.values() for size in each)
    assert all(sizes.values()) == (size_max == 400)


def test_the_components_of_a_large_graph_are_found_in_its_core(monkeypatch):
    """300 nodes depend on 30, among which are the cycles."""
    monkeypatch.setattr(subgraph, "_CALL_SIZE_MAX", 100)
    monkeypatch.setattr(components, "_SCIPY_SIZE_MIN", 0)
    monkeypatch.setattr(components, "_by_tarjan", None)
    tails, heads = np.random.default_rng(1).integers(300, size=(2, 450))
    graph = subgraph.Subgraph.of_steps(tails, np.arange(450), heads // 10 * 10)
    found = components.strong_components(graph, Budget(QueryLimits()))
    reaches = np.isfinite(csgraph.shortest_path(graph.matrix().toarray()))
    assert (np.equal.outer(found, found) == (reaches & reaches.T)).all()
    assert (found[graph.sources()] <= found[graph.targets]).all()
    assert found.max() + 1 < len(found)
