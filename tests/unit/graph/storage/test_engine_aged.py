"""Statements give the same answers on a young graph and on a packed one with ids beyond 2^40."""

import numpy as np
import pytest

from rayft.graph.algorithms.neighbours import Neighbours
from rayft.graph.algorithms.sampling import random_walks
from rayft.graph.cypher.operators.expand import _by_runs
from rayft.graph.storage.write_set import WriteSet
from tests.queries.randomized.settings import FIRST_ID, applied
from tests.unit.graph.algorithms.test_sampling import UNLIMITED
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

SCRIPT = (
    *(
        f"UNWIND range({k}0, {k}9) AS i CREATE (:N {{i: i, v: [1.0, i / 9.0]}})"
        for k in range(1, 7)
    ),
    *(
        f"MATCH (a), (b {{i: a.i * {k} % 60 + 10}}) CREATE (a)-[:R {{w: {k}}}]->(b)"
        for k in (2, 3, 7)
    ),
    "MATCH (n) WHERE n.i % 11 = 0 DETACH DELETE n",
    "CREATE VECTOR INDEX near FOR (n:N) ON n.v",
)
STATEMENTS = (
    "MATCH (a)-->(b)-->(c)-->(a) RETURN a.i, count(*)",
    "MATCH (a)-->()-[r]->() RETURN a.i, sum(r.w)",
    "MATCH (a)-[*]->(b) RETURN a.i, count(DISTINCT b)",
    "MATCH p = shortestPath(({i: 10})-[*]-(b)) WHERE b.i > 10 RETURN b.i, length(p)",
    "MATCH (a) WITH id(a) AS known MATCH (b) WHERE id(b) IN [known, -1] RETURN b.i",
    "CALL algo.pageRank({}) YIELD node, score RETURN node.i, round(score, 6)",
    "CALL algo.wcc({}) YIELD componentId RETURN count(DISTINCT componentId)",
    "CALL db.index.vector.queryNodes('near', 3, [1.0, 2.0]) YIELD node RETURN node.i",
    "CALL apoc.meta.stats() YIELD relTypes RETURN relTypes",
    "MATCH (n) WHERE n.i % 3 = 0 MERGE (n)-[:S]->(m:M {i: -n.i}) SET n:Third RETURN m.i",
    "CALL apoc.meta.stats() YIELD relTypes RETURN relTypes",
)


def answers(graph):
    found = [sorted(graph.run(text)) for text in STATEMENTS]
    root = graph.root.fork()
    neighbours, nodes = Neighbours(root, UNLIMITED, ("N",), None, "both"), root.some_nodes("N", 99)
    walks = random_walks(neighbours, nodes, 9, 1)
    assert neighbours.flat()
    sample = root.some_relationships(1, 10_000, 32)
    return [*found, root.node_property(walks.ravel(), "i").to_list(), len(sample)]


def test_an_aged_graph_answers_like_a_young_one():
    expected = answers(Graph(*SCRIPT))
    with applied({"aged": True, "storage.writes.repacking._RUN_CHUNKS_MIN": 2}):
        graph = Graph(*SCRIPT)
        assert answers(graph) == expected and all(expected)
    assert graph.root.has_packs and graph.value("MATCH (n) RETURN min(id(n))") >= FIRST_ID


def test_pairs_of_a_row_and_a_high_id_do_not_overflow():
    root, write_set, high = Graph().root, WriteSet(), 2**48 - 1
    write_set.create_nodes(np.array([0, 1, high]), (), {})
    write_set.create_relationships([0], "R", [0], [high], {})
    root.apply(write_set)
    rows = np.arange(2**16 + 1)
    found, _ = _by_runs(root, np.minimum(rows, 1), np.full(len(rows), high), rows, "out", None)
    assert found.tolist() == [0]
