"""Algorithms as a client calls them: names, options, errors, results worked out by hand."""

from random import Random
from typing import Any

import pytest
from neo4j.time import DateTime

from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError, LimitError
from rayft.graph.storage.store import IdAllocator, Root

pytestmark = [pytest.mark.randomized, pytest.mark.fixed_ids]

pytest.importorskip("scipy")


ENGINE = Engine()
# Two triangles, joined by c -> d; f stands alone with a loop; g - h is of another label and type.
SCRIPT = """
CREATE (a:P {n: 'a'}), (b:P {n: 'b'}), (c:P {n: 'c'}), (d:P {n: 'd'}), (e:P {n: 'e'}),
       (x:P {n: 'x'}), (f:P {n: 'f'}), (g:Q {n: 'g'}), (h:Q {n: 'h'}),
       (a)-[:R {w: 1}]->(b), (b)-[:R {w: 1}]->(c), (a)-[:R {w: 5}]->(c), (c)-[:R {w: 2.5}]->(d),
       (d)-[:R]->(e), (e)-[:R]->(x), (d)-[:R]->(x), (f)-[:R {w: 0}]->(f), (g)-[:S {w: 'no'}]->(h)
"""


class _Database:
    def __init__(self, *script: str, **limits: Any) -> None:
        self.root, self.allocator = Root.empty(), IdAllocator(0, 0)
        self.limits = QueryLimits()
        for text in script:
            self.run(text)
        self.limits = QueryLimits(**limits)

    def run(self, text: str, **parameters: Any) -> list[tuple[Any, ...]]:
        transaction = Transaction(
            ENGINE,
            self.root,
            self.allocator,
            now=DateTime(2024, 1, 1),
            random=Random(1),
            limits=self.limits,
        )
        rows = transaction.run(ENGINE.prepare(text), parameters).rows()
        self.root = transaction.root
        return rows


@pytest.fixture(scope="module", params=[1, 4, 2048], ids=lambda rows: f"chunks of {rows}")
def database(request: pytest.FixtureRequest) -> _Database:
    return _Database(SCRIPT, chunk_rows=request.param)


QUERIES: list[tuple[str, list[tuple[Any, ...]]]] = [
    # on a part of the graph: without c -> d, and without a -> c
    (
        "MATCH p = (a:P)-[r:R]->(b) WHERE r.w < 2 AND a.n <> 'f' WITH project(p) AS part "
        "CALL degree_centrality.get(part, 'out') YIELD node, degree RETURN node.n, degree",
        [("a", 1.0), ("b", 1.0), ("c", 0.0)],
    ),
    (
        "MATCH (a:P)-[r]->(b) WHERE r.w > 2 WITH project([a, b], r) AS part "
        "CALL algo.wcc({subgraph: part, labels: 'P'}) YIELD node, componentId "
        "RETURN componentId, collect(node.n)",
        [(0, ["a", "c", "d"])],
    ),
    (
        "MATCH p = (:Q)-->() WITH project(p) AS part CALL weakly_connected_components.get(part) "
        "YIELD node RETURN collect(node.n), size(part.nodes), size(part.edges)",
        [(["g", "h"], 2, 1)],
    ),
    (
        "CALL weakly_connected_components.get() YIELD node, component_id "
        "RETURN component_id, collect(node.n)",
        [(0, ["a", "b", "c", "d", "e", "x"]), (1, ["f"]), (2, ["g", "h"])],
    ),
    (
        "CALL algo.wcc({nodeLabels: 'Q', relationshipTypes: ['R']}) YIELD node, componentId "
        "RETURN node.n, componentId",
        [("g", 0), ("h", 1)],
    ),
    ("CALL algo.scc() YIELD componentId RETURN count(DISTINCT componentId)", [(9,)]),
    (
        "CALL community_detection.get(null) YIELD node, community_id WHERE node:P "
        "RETURN community_id, collect(node.n)",
        [(0, ["a", "b", "c"]), (1, ["d", "e", "x"]), (2, ["f"])],
    ),
    (
        "CALL algo.labelPropagation({labels: ['P']}) YIELD node, communityId "
        "RETURN communityId, collect(node.n)",
        [(0, ["a", "b", "c"]), (1, ["d", "e", "x"]), (2, ["f"])],
    ),
    (
        "CALL algo.triangleCount() YIELD node, triangleCount, coefficient WHERE triangleCount > 0 "
        "RETURN node.n, triangleCount, round(coefficient, 2)",
        [
            ("a", 1, 1.0),
            ("b", 1, 1.0),
            ("c", 1, 0.33),
            ("d", 1, 0.33),
            ("e", 1, 1.0),
            ("x", 1, 1.0),
        ],
    ),
    (
        "CALL degree_centrality.get('in') YIELD node, degree WHERE degree > 1 "
        "RETURN node.n, degree",
        [("c", 2.0), ("x", 2.0)],
    ),
    (
        "CALL betweenness_centrality.get(TRUE, FALSE) YIELD node, betweenness_centrality AS b "
        "WHERE b > 0 RETURN node.n, b",
        [("c", 6.0), ("d", 6.0)],
    ),
    (
        "MATCH (a {n: 'a'}), (x {n: 'x'}) "
        "CALL algo.shortestPaths({source: a, target: x, weight: 'w', types: 'R'}) "
        "YIELD cost, path RETURN cost, [n IN nodes(path) | n.n], length(path)",
        [(5.5, ["a", "b", "c", "d", "x"], 4)],
    ),
    (
        "MATCH (a {n: 'a'}) CALL algo.shortestPaths({sourceNode: a, maxCost: 1}) "
        "YIELD target, cost RETURN target.n, cost",
        [("a", 0.0), ("b", 1.0), ("c", 1.0)],
    ),
    (
        "MATCH (n) WHERE n.n IN ['a', 'e'] CALL algo.bfs({source: n, maxDepth: 1}) "
        "YIELD node, depth, parent RETURN n.n, node.n, depth, parent.n",
        [
            ("a", "a", 0, None),
            ("a", "b", 1, "a"),
            ("a", "c", 1, "a"),
            ("e", "e", 0, None),
            ("e", "x", 1, "e"),
        ],
    ),
    (
        "MATCH (a {n: 'a'}) CALL algo.dfs({source: a}) YIELD node RETURN collect(node.n)",
        [(["a", "b", "c", "d", "e", "x"],)],
    ),
    (
        "CALL algo.topologicalSort({types: ['S']}) YIELD node, depth WHERE depth > 0 RETURN node.n",
        [("h",)],
    ),
    (
        "CALL algo.kCore() YIELD node, coreValue WHERE coreValue < 2 RETURN node.n",
        [("f",), ("g",), ("h",)],
    ),
    (
        "CALL node_similarity.jaccard() YIELD node1, node2, similarity "
        "RETURN node1.n, node2.n, similarity",
        [("a", "b", 0.5), ("d", "e", 0.5)],
    ),
    (
        "MATCH (n:P) WITH collect(n) AS ns "
        "CALL node_similarity.overlap_pairwise(ns[..2], ns[1..3]) YIELD node1, node2, similarity "
        "RETURN node1.n, node2.n, similarity",
        [("a", "b", 1.0), ("b", "c", 0.0)],
    ),
    ("CALL pagerank.get() YIELD rank RETURN round(sum(rank), 6)", [(1.0,)]),
    (
        "MATCH (f {n: 'f'}) CALL algo.pageRank({sourceNodes: [f]}) YIELD node, score "
        "WHERE score > 0 RETURN node.n, round(score, 6)",
        [("f", 1.0)],
    ),
    ("CALL algo.pageRank({labels: ['Nobody']}) YIELD node RETURN count(*)", [(0,)]),
    ("UNWIND [1, 2] AS i CALL algo.wcc() YIELD node RETURN i, count(*)", [(1, 9), (2, 9)]),
    (
        "CALL algo.degree({direction: 'BOTH'}) YIELD node, score SET node.degree = score "
        "RETURN sum(node.degree)",
        [(18.0,)],
    ),
]


@pytest.mark.parametrize(("text", "expected"), QUERIES, ids=[text[:60] for text, _ in QUERIES])
def test_rows(database: _Database, text: str, expected: list[tuple[Any, ...]]) -> None:
    assert sorted(database.run(text), key=repr) == sorted(expected, key=repr)


VECTORS = """
UNWIND [[1, 1, 1], [1, 1, 1.0], [1, 1, 1], [1, 1, 0], [0.0, 1, 0], [1, 0, 1], [0, 0, 0], null] AS v
CREATE (:V {v: v})
"""


@pytest.mark.not_randomized
def test_similarity_of_vectors() -> None:
    database = _Database(VECTORS)
    pairs = database.run(
        "CALL node_similarity.cosine('v') YIELD node1, node2, similarity "
        "RETURN id(node1), id(node2), round(similarity, 3)"
    )
    found = {(a, b): similarity for a, b, similarity in pairs}
    assert len(found) == 21 and all(a < b for a, b in found)
    expected = {(0, 1): 1.0, (1, 3): 0.816, (2, 4): 0.577, (0, 5): 0.816, (4, 5): 0.0, (0, 6): 0.0}
    assert {pair: found[pair] for pair in expected} == expected
    given = (
        "MATCH (n:V) WITH n ORDER BY id(n) WITH collect(n) AS n "
        "CALL node_similarity.cosine_pairwise('v', n[..3], n[3..$end]) YIELD similarity "
        "RETURN round(similarity, 3)"
    )
    assert database.run(given, end=6) == [(0.816,), (0.577,), (0.816,)]
    with pytest.raises(CypherArgumentError, match="equal length"):
        database.run(given, end=5)
    assert _Database().run("CALL node_similarity.cosine('v')") == []


@pytest.mark.parametrize(
    ("value", "message"), [("[1, 2]", "same length"), ("7", "list on all"), ("['a']", "not 'a'")]
)
def test_what_is_no_vector_is_refused(value: str, message: str) -> None:
    with pytest.raises(CypherTypeError, match=message):
        _Database(VECTORS, f"CREATE (:V {{v: {value}}})").run("CALL node_similarity.cosine('v')")


ALL = [
    "pageRank", "degree", "closeness", "betweenness", "wcc", "scc", "labelPropagation", "louvain",
    "triangleCount", "kCore", "topologicalSort", "nodeSimilarity", "shortestPaths",
]  # fmt: skip


@pytest.mark.parametrize("name", ALL)
def test_an_empty_graph_has_no_rows(name: str) -> None:
    assert _Database().run(f"CALL algo.{name}()") == []


@pytest.mark.parametrize(
    ("text", "error", "message"),
    [
        (
            "CALL algo.pageRank({dampling: 1})",
            CypherArgumentError,
            "no option `dampling`. It takes l",
        ),
        ("CALL algo.pageRank({damping: 2})", CypherArgumentError, "between 0 and 1, not 2"),
        ("CALL algo.pageRank({damping: 'a'})", CypherTypeError, "must be a finite number, not 'a'"),
        ("CALL algo.pageRank({damping: 0.0/0.0})", CypherTypeError, "must be a finite number"),
        ("CALL algo.pageRank({maxIterations: 0})", CypherArgumentError, "between 1 and 10000"),
        ("CALL algo.pageRank({labels: [1]})", CypherTypeError, "a string or a list of strings"),
        ("CALL algo.pageRank({sources: []})", CypherArgumentError, "empty list"),
        ("CALL algo.pageRank({sources: [null]})", CypherTypeError, "a node or a list of nodes"),
        ("CALL algo.pageRank($x)", CypherTypeError, "takes a map of options"),
        ("CALL algo.pageRank({weight: 'w'})", CypherTypeError, "must be a number, but `w` is 'no'"),
        ("CALL algo.degree({direction: 'UP'})", CypherArgumentError, "one of 'OUT', 'IN', 'BOTH'"),
        ("CALL algo.bfs()", CypherArgumentError, "give it as `source`"),
        ("CALL algo.bfs({source: 77})", CypherArgumentError, "id 77 .* does not exist"),
        (
            "MATCH (g:Q) CALL algo.bfs({source: g, labels: 'P'}) YIELD node RETURN node",
            CypherArgumentError,
            "not in the graph that `labels` selects",
        ),
        ("CALL algo.topologicalSort()", CypherArgumentError, "1 of 9 nodes are on a cycle"),
        ("CALL algo.nodeSimilarity({first: 1})", CypherArgumentError, "two lists"),
        ("CALL pagerank.get(1, 2)", CypherArgumentError, "`damping` of pagerank.get"),
        ("CALL pagerank.get('many')", GraphError, "Integer"),
        ("CALL algo.pagerank()", GraphError, "no procedure"),
        ("CALL algo.pageRank() YIELD rank", GraphError, "rank"),
    ],
)
def test_refused(database: _Database, text: str, error: type[GraphError], message: str) -> None:
    with pytest.raises(error, match=message):
        database.run(text, x=3)


@pytest.mark.parametrize("name", ["shortestPaths", "pageRank", "closeness", "nodeSimilarity"])
def test_budgets_hold(name: str) -> None:
    text = f"CALL algo.{name}()"
    script = "UNWIND range(1, 2000) AS i CREATE (:N)-[:R]->(:N)"
    with pytest.raises(LimitError, match="memory budget"):
        _Database(script, memory_bytes_max=20_000).run(text)
    with pytest.raises(LimitError, match="terminated"):
        _Database(script, cancelled=lambda: True).run(text)


def test_results_of_earlier_rows_are_not_counted() -> None:
    script = "UNWIND range(1, 1000) AS i CREATE (:N)-[:R]->(:N)"
    text = (
        "MATCH (n) WITH n LIMIT 60 CALL algo.pageRank({sourceNodes: [n], maxIterations: 1})"
        " YIELD score RETURN count(*)"
    )
    assert _Database(script, memory_bytes_max=1_000_000).run(text) == [(120_000,)]


def test_leiden_under_our_name_and_memgraphs(database: _Database) -> None:
    expected = [(0, ["a", "b", "c"]), (1, ["d", "e", "x"]), (2, ["f"])]
    found = database.run(
        "CALL algo.leiden({labels: 'P'}) "
        "YIELD node, communityId, intermediateCommunityIds AS ids, modularity, modularities "
        "WHERE ids IS NULL AND modularities = [modularity] AND abs(modularity * 256 - 122) < 1e-9 "
        "RETURN communityId, collect(node.n)"
    )
    assert found == expected
    assert database.run(
        "CALL leiden_community_detection.get() YIELD node, community_id, communities "
        "WHERE communities[-1] = community_id RETURN community_id, collect(node.n)"
    ) == [*expected, (3, ["g", "h"])]


def test_yens_gives_paths_and_the_costs_along_them(
    database: _Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rayft.graph.algorithms.procedures.CHUNK_ROWS", 2)
    text = (
        "MATCH (a {n: 'a'}), (x {n: $to}) "
        "CALL algo.yens({source: a, target: x, k: 5, weight: 'w', types: 'R'}) "
        "YIELD index, path, costs RETURN index, [n IN nodes(path) | n.n], costs"
    )
    assert database.run(text, to="x") == [
        (0, list("abcdx"), [0, 1, 2, 4.5, 5.5]),
        (1, list("abcdex"), [0, 1, 2, 4.5, 5.5, 6.5]),
        (2, list("acdx"), [0, 5, 7.5, 8.5]),
        (3, list("acdex"), [0, 5, 7.5, 8.5, 9.5]),
    ]
    assert database.run(text, to="a") == [(0, ["a"], [0])]
    assert database.run(text, to="g") == []


def test_stored_embeddings_lead_to_the_nearest_nodes() -> None:
    database = _Database(
        SCRIPT,
        "MATCH (n:P) SET n.size = 1, n.place = vector([1, 2], 2, FLOAT32)",
        "CALL algo.fastRP({labels: 'P', embeddingDimension: 256, direction: 'BOTH', "
        "featureProperties: ['size', 'place'], propertyRatio: 0.1, iterationWeights: [1, 1]}) "
        "YIELD node, embedding SET node.e = embedding",
    )
    assert database.run(
        "CALL algo.knn({labels: 'P', nodeProperties: ['e', 'size'], topK: 1}) YIELD node1, node2 "
        "WHERE node1.n IN ['a', 'e'] RETURN node1.n, node2.n, size(node1.e)"
    ) == [("a", "b", 256), ("e", "x", 256)]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("fastRP()", "needs the option `embeddingDimension`"),
        ("fastRP({embeddingDimension: 4, iterationWeights: ['a']})", "a list of finite numbers"),
        ("fastRP({embeddingDimension: 4, iterationWeights: []})", "needs `iterationWeights`"),
        ("fastRP({embeddingDimension: 4, iterationWeights: [1e300]})", "do not fit 32-bit"),
        ("fastRP({embeddingDimension: 4, propertyRatio: 0.5})", "needs `featureProperties`"),
        ("fastRP({embeddingDimension: 4, featureProperties: 'typo'})", "`typo` is missing"),
        ("knn()", "needs the option `nodeProperties`"),
        ("knn({nodeProperties: 'n'})", "`n` must hold numbers, not 'a'"),
        ("yens({source: 0})", "one node as source and one as target"),
    ],
)
def test_wrong_input_of_embeddings_neighbours_and_paths(call: str, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        _Database(SCRIPT).run(f"CALL algo.{call}")


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        ("jaccard([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 1 / 7),
        ("overlap([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 0.25),
        ("cosine([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 0.882757381034594),
        ("pearson([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 0.468277483648113),
        ("euclidean([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 0.160030485454022),
        ("euclideanDistance([1.0, 5.0, 3.0, 6.7], [5, 2.5, 3.1, 9.0])", 5.248809388804284),
        ("jaccard([1, null, 3], [1, 2, 3])", 2 / 3),
        ("jaccard([1, 1], [1, 2])", 1 / 3),
        ("jaccard([], [])", 1),
        ("jaccard(null, [1])", 0),
        ("overlap([], [1])", 0),
        ("cosine([1, null, 3], [1, 2, 3])", 0.845154254728517),
        ("cosine([1e300, 0], vector([-1, 0], 2, INTEGER8))", -1),
        ("cosine([0], [1])", float("nan")),
        ("cosine(null, [1])", None),
        ("pearson([0.1, 0.1, 0.1], [1, 2, 3])", 0),
    ],
)
def test_similarity_functions(call: str, expected: float | None) -> None:
    ((found,),) = _Database().run(f"RETURN gds.similarity.{call}")
    assert found == pytest.approx(expected, nan_ok=True)


@pytest.mark.parametrize(
    "call", ["cosine([1], [1, 2])", "pearson([], [])", "jaccard(['a', 1], [1])"]
)
def test_similarity_functions_refuse_other_lists(call: str) -> None:
    with pytest.raises((CypherArgumentError, CypherTypeError), match=r"gds\.similarity"):
        _Database().run(f"RETURN gds.similarity.{call}")
