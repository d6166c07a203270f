"""Components, PageRank and degrees hold their nodes, and only a page of their relationships."""

import numpy as np
import pytest
from scipy import sparse
from scipy.sparse import csgraph

from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.graph.algorithms import components, projection
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.errors import LimitError
from rayft.graph.gds import packed_projection
from tests.unit.graph.gds.gds_support import Database

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

PROJECT = (
    "CALL gds.graph.project($name, ['A', 'B'], "
    "{R: {properties: 'w'}, U: {type: 'R', orientation: 'UNDIRECTED', properties: 'w'}})"
)
WEIGHTED = "relationshipWeightProperty: 'w'"
CALLS = (
    "algo.wcc()",
    "algo.degree({weight: 'w', direction: 'BOTH'})",
    "algo.pageRank({weight: 'w', maxIterations: 3})",
    f"gds.wcc.stream($name, {{{WEIGHTED}, threshold: 1.5}})",
    f"gds.degree.stream($name, {{{WEIGHTED}}})",
    "gds.pageRank.stream($name, {maxIterations: 3})",
    f"gds.pageRank.stream($name, {{{WEIGHTED}, maxIterations: 3, nodeLabels: ['B']}})",
)


def use_pages_of(rows, monkeypatch):
    for module in components, projection, packed_projection:
        monkeypatch.setattr(module, "PAGE_ROWS", rows)


@pytest.mark.not_randomized
def test_a_limit_below_the_size_of_the_relationships_changes_no_result(monkeypatch, tmp_path):
    database = Database(
        "UNWIND range(1, 200) AS i CREATE (:A {i: i}), (:B {i: 2 * i})",
        "MATCH (a), (b) WHERE a.i % 3 = b.i % 3 CREATE (a)-[:R {w: a.i * b.i % 4}]->(b)",
    )
    database.run(PROJECT, name="whole")
    expected = [database.tuples(f"CALL {call}", name="whole") for call in CALLS]
    use_pages_of(1_000, monkeypatch)
    database.limits = {"memory_bytes_max": 7 * database.root.relationship_count}
    with pytest.raises(LimitError, match="memory budget"):
        database.run(PROJECT, name="paged")
    database.limits |= {"temporary_files": SpillFiles(tmp_path), "disk_bytes_max": 1 << 30}
    database.run(PROJECT, name="paged")
    for call, rows in zip(CALLS, expected, strict=True):
        found = database.tuples(f"CALL {call}", name="paged")
        assert [node for node, _ in found] == [node for node, _ in rows], call
        np.testing.assert_allclose([v for _, v in found], [v for _, v in rows], err_msg=call)


@pytest.mark.parametrize("seed", range(8))
def test_components_that_grow_across_pages(monkeypatch, seed):
    use_pages_of(37, monkeypatch)
    rng, count = np.random.default_rng(seed), 600
    chain = (np.arange(count), np.arange(count)[::-1], rng.permutation(count))[seed % 3]
    ends = np.array([chain[1:], chain[:-1]]) if seed < 3 else rng.integers(0, count, (2, 70 * seed))
    graph = projection.Graph(np.arange(count), *ends.astype(np.int32))
    matrix = sparse.coo_matrix((np.ones(len(ends[0])), tuple(ends)), (count, count))
    found = components.weak(graph, {}, Budget(QueryLimits()), ())["component"]
    assert (found == components.numbered(csgraph.connected_components(matrix)[1])).all()
