"""Vector indexes. Answers and errors are those of Neo4j 5.26, which rounds scores more."""

from typing import Any

import numpy as np
import pytest

from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index import vectors
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.values.number_vectors import NumberVector
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

NODES = "CALL db.index.vector.queryNodes($i, $k, $q) YIELD node, score RETURN node.id, score"
FAILED = "Neo.ClientError.Procedure.ProcedureCallFailed"
INVALID = "Neo.ClientError.General.InvalidArguments"
DEFAULTS = {
    "vector.hnsw.ef_construction": 100,
    "vector.hnsw.m": 16,
    "vector.quantization.enabled": True,
    "vector.similarity_function": "COSINE",
}


def graph_of(vectors: list[Any], function: str = "cosine") -> Graph:
    graph = Graph("CREATE (:A)")
    graph.run(
        "CREATE VECTOR INDEX $name IF NOT EXISTS FOR (n:A) ON n.e OPTIONS {indexConfig:"
        " {`vector.dimensions`: toInteger($d), `vector.similarity_function`: $f}}",
        name="i",
        d=3.0,
        f=function,
    )
    graph.run(
        "UNWIND range(0, size($v) - 1) AS id CREATE (:A {id: id, e: $v[id]}), (:B {e: $v[id]})",
        v=vectors,
    )
    return graph


def found(graph: Graph, query: Any, k: int = 10) -> list[tuple[Any, Any]]:
    return graph.run(NODES, i="i", k=k, q=query)


def test_scores() -> None:
    values = [
        [1, 0, 0],
        [0, 1, 0],
        [0.5, 0.5, 0.0],
        [-1, 0, 0],
        [0, 0, 0],
        [1, 2],
        [1.0, 0.0, 0.1],
        [1e39, 0.0, 0.0],
        NumberVector.of([0, 0, 7], 0),
        "text",
        None,
    ]
    assert found(graph_of(values), [1.0, 0, 0]) == [
        (0, 1.0),
        (7, 1.0),
        (6, 0.9975185990333557),
        (2, 0.8535534143447876),
        (1, 0.5),
        (8, 0.5),
        (3, 0.0),
    ]
    assert found(graph_of(values, "EUCLIDEAN"), [1, 0, 0], 6) == [
        (0, 1.0),
        (6, 0.9900990128517151),
        (2, 0.6666666865348816),
        (4, 0.5),
        (1, 0.3333333432674408),
        (3, 0.20000000298023224),
    ]


def test_an_index_without_dimensions_compares_equally_long_vectors() -> None:
    graph = Graph("CREATE VECTOR INDEX i FOR (m:A) ON m.e")
    graph.run("CREATE (:A {id: 1, e: [1.0, 0.0]}), (:A {id: 2, e: [1.0, 0.0, 0.0]})")
    assert found(graph, [2, 0]) == [(1, 1.0)]
    assert found(graph, [2, 0, 0]) == [(2, 1.0)]
    assert found(graph, [2]) == []


def test_relationships_and_several_types() -> None:
    graph = Graph("CREATE VECTOR INDEX i FOR ()-[r:T|U]-() ON (r.e)")
    graph.run("CREATE (a)-[:T {e: [1, 2]}]->(b)-[:U {e: [1, 1]}]->(a)-[:V {e: [1, 1]}]->(b)")
    text = (
        "CALL db.index.vector.queryRelationships('i', 3, [1, 1]) YIELD relationship AS r, score"
        " RETURN type(r), score"
    )
    assert graph.run(text) == [("U", 1.0), ("T", 0.9743416309356689)]


def test_the_index_is_shown_as_it_was_made() -> None:
    graph = Graph("CREATE VECTOR INDEX `a b` FOR (n:A|B) ON (n.e)")
    text = "SHOW VECTOR INDEXES YIELD name, type, labelsOrTypes, properties, options, indexProvider"
    options = {"indexConfig": DEFAULTS, "indexProvider": "vector-2.0"}
    row = ("a b", "VECTOR", ["A", "B"], ["e"], options, "vector-2.0")
    assert graph.run(text) == [row]
    (statement,) = graph.column("SHOW INDEXES YIELD createStatement")
    again = Graph(statement)
    assert again.run(text) == [row]
    graph.run("DROP INDEX $x", x="a b")
    assert graph.run("SHOW VECTOR INDEXES") == []


def test_the_older_way_to_make_one() -> None:
    graph = Graph("CALL db.index.vector.createNodeIndex('i', 'A', 'e', 2, 'euclidean')")
    call = "CALL db.index.vector.createRelationshipIndex($n, $t, 'e', toInteger($d), 'cosine')"
    graph.run(call, n="r", t="T", d=3.0)
    shown = graph.column("SHOW VECTOR INDEXES YIELD createStatement")
    assert "()-[r:`T`]-()" in shown[1] and "`vector.dimensions`: 3" in shown[1]
    graph.run("CREATE (:A {id: 1, e: [1, 2]})")
    assert found(graph, [1, 2]) == [(1, 1.0)]


def test_settings_of_neo4j_2026() -> None:
    config = "{indexConfig: {`vector.quantization.type`: 'none'}}"
    graph = Graph("CREATE VECTOR INDEX i FOR (n:A) ON n.e OPTIONS " + config)
    shown = graph.column("SHOW INDEXES YIELD options RETURN options.indexConfig")
    assert shown[0]["vector.quantization.enabled"] is False


def test_what_is_refused() -> None:
    for options, code, part in (
        ("{indexConfig: {`vector.dimensions`: 0}}", INVALID, "must be between 1 and 4096"),
        ("{indexConfig: {`vector.dimensions`: 4097}}", INVALID, "must be between 1 and 4096"),
        ("{indexConfig: {`vector.dimensions`: null}}", INVALID, "must be between 1 and 4096"),
        ("{indexConfig: {`vector.dimensions`: 'a'}}", INVALID, "Expected an Integer"),
        ("{indexConfig: {`vector.similarity_function`: 'dot'}}", INVALID, "unsupported"),
        ("{indexConfig: {`vector.similarity_function`: 3}}", INVALID, "Expected a String"),
        ("{indexConfig: {`vector.hnsw.m`: 513}}", INVALID, "must be between 1 and 512"),
        ("{indexConfig: {`vector.quantization.enabled`: 3}}", INVALID, "Expected a Boolean"),
        ("{indexConfig: {`vector.quantization.type`: 'x'}}", INVALID, "[none, scalar, binary]"),
        ("{indexConfig: {foo: 3}}", INVALID, "'foo' is an unrecognized setting"),
        ("{indexConfig: 3}", INVALID, "Expected a map"),
        ("{foo: 3}", "Neo.ClientError.Statement.SyntaxError", "valid options are"),
        ("{indexProvider: 'range-1.0'}", INVALID, "index provider 'range-1.0'"),
    ):
        with pytest.raises(GraphError) as refused:
            Graph("CREATE VECTOR INDEX i FOR (n:A) ON n.e OPTIONS " + options)
        assert (refused.value.code, part in refused.value.message) == (code, True), options
    graph = graph_of([[1, 2, 3]])
    graph.run("CREATE VECTOR INDEX r FOR ()-[r:T]-() ON r.e")
    for index, k, query, part in (
        ("i", 0, [1, 0, 0], "must be positive"),
        ("i", 1, [1, 0], "has 2 dimensions, but indexed vectors have 3"),
        ("i", 1, [], "has 0 dimensions"),
        ("i", 1, None, "'query' must not be null"),
        ("i", 1, [0, 0, 0], "positive and finite l2-norm"),
        ("i", 1, ["a", 0, 0], "finite values"),
        ("i", None, [1, 0, 0], "'numberOfNearestNeighbours' must not be null"),
        ("no", 1, [1, 0, 0], "There is no such vector schema index: no"),
        ("r", 1, [1, 0, 0], "cannot be queried for nodes"),
    ):
        with pytest.raises(GraphError) as refused:
            graph.run(NODES, i=index, k=k, q=query)
        assert (refused.value.code, part in refused.value.message) == (FAILED, True), part


def test_search_clause() -> None:
    """As Neo4j 2026.08 answers."""
    graph = Graph(
        "CREATE VECTOR INDEX one FOR (n:M) ON n.e",
        "CREATE VECTOR INDEX two FOR (n:M|N) ON n.e WITH [n.year, n.g]",
        "CREATE VECTOR INDEX three FOR ()-[r:R|S]-() ON r.e WITH [r.year]",
        "UNWIND range(0, 9) AS i CREATE (:M {id: i, e: [i, 10 - i], year: 2000 + i,"
        " g: CASE WHEN i % 2 = 0 THEN 'a' ELSE 'b' END})",
        "CREATE (:N {id: 20, e: [9, 1], year: 2001, g: 'a'}), (:M {id: 21, e: [9, 1]})",
        "CREATE (a)-[:R {id: 1, e: [1, 2], year: 5}]->(b)",
    )
    for text, expected in (
        ("MATCH (m:M) SEARCH m IN (VECTOR INDEX one FOR [1, 0] LIMIT 3)", [9, 21, 8]),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX one FOR $v LIMIT $k)", [9, 21]),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX two FOR $v WHERE m.year > 2003 LIMIT 3)", [9, 8, 7]),
        (
            "MATCH (m) SEARCH m IN"
            " (VECTOR INDEX two FOR $v WHERE 2003 < m.year AND m.g = 'a' LIMIT 3)",
            [8, 6, 4],
        ),
        (
            "MATCH (m) SEARCH m IN (VECTOR INDEX two FOR $v WHERE m.year IN [2001, 2002] LIMIT 3)",
            [20, 2, 1],
        ),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX two FOR $v WHERE m.g IS NULL LIMIT 3)", [21]),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX two FOR $v LIMIT 3) WHERE m.year > 2005", [9]),
        ("MATCH (m) WHERE m.year > 2005 SEARCH m IN (VECTOR INDEX two FOR $v LIMIT 3)", [9]),
        ("MATCH (m:N) SEARCH m IN (VECTOR INDEX two FOR $v LIMIT 3)", [20]),
        ("MATCH (m) WHERE m:M SEARCH m IN (VECTOR INDEX two FOR $v LIMIT 3) WHERE m.g = 'b'", [9]),
        ("MATCH (x:M {id: 3}) MATCH (m) SEARCH m IN (VECTOR INDEX one FOR x.e LIMIT 2)", [3, 2]),
        ("MATCH ()-[m]->() SEARCH m IN (VECTOR INDEX three FOR $v LIMIT 2)", [1]),
        ("OPTIONAL MATCH (m) SEARCH m IN (VECTOR INDEX one FOR $v LIMIT 2)", [9, 21]),
        ("OPTIONAL MATCH (m) SEARCH m IN (VECTOR INDEX one FOR null LIMIT 2)", [None]),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX one FOR null LIMIT 2)", []),
        ("MATCH (m) SEARCH m IN (VECTOR INDEX one FOR $v LIMIT 0)", []),
    ):
        assert graph.column(f"{text} RETURN m.id", v=[1, 0], k=2) == expected, text
    scored = "MATCH (m) SEARCH m IN (VECTOR INDEX one FOR [1, 0] LIMIT 1) SCORE AS s RETURN s"
    assert graph.value(scored) == 0.996941864490509
    for search, code in (
        ("m IN (VECTOR INDEX no FOR $v LIMIT 1)", "Schema.IndexNotFound"),
        ("m IN (VECTOR INDEX one FOR $v WHERE m.year = 1 LIMIT 1)", "Statement.PropertyNotFound"),
        (
            "m IN (VECTOR INDEX two FOR $v WHERE m.g = 1 OR true LIMIT 1)",
            "Statement.SyntaxError",
        ),
        ("m IN (VECTOR INDEX one FOR $v)", "Statement.SyntaxError"),
        ("q IN (VECTOR INDEX one FOR $v LIMIT 1)", "Statement.SyntaxError"),
        ("m IN (TEXT INDEX one FOR $v LIMIT 1)", "Statement.SyntaxError"),
    ):
        with pytest.raises(GraphError) as refused:
            graph.run(f"MATCH (m) SEARCH {search} RETURN m", v=[1, 0])
        assert refused.value.code == f"Neo.ClientError.{code}", search


def test_vector_properties_take_32_bits_a_number() -> None:
    graph = graph_of([[1, 2, 3]])
    write = "MATCH (n:A {id: 0}) CALL db.create.setNodeVectorProperty(n, $key, $v)"
    assert graph.run(write, key="e", v=[0.1, 0.2, 1]) == []
    assert graph.column("MATCH (n:A {id: 0}) RETURN n.e") == [
        [0.10000000149011612, 0.20000000298023224, 1.0]
    ]
    graph.run(
        "UNWIND [1, 2] AS id CALL (id) { CREATE (n:A {id: id}) WITH n"
        " CALL db.create.setNodeVectorProperty(n, 'e', [id, 0, 1]) }"
    )
    assert [row[0] for row in found(graph, [9, 0, 1])] == [2, 1, 0]
    graph.run(
        "CREATE (a)-[r:T]->(a) WITH r"
        " CALL db.create.setRelationshipVectorProperty(r, 'e', [0.1]) SET r.x = 1"
    )
    assert graph.run("MATCH ()-[r]->() RETURN r.e, r.x") == [([0.10000000149011612], 1)]
    older = "CALL db.create.setVectorProperty(n, 'e', [1, 2, 3]) YIELD node"
    assert graph.column(f"MATCH (n:A {{id: 0}}) {older} AS m SET m.x = n.id + 1 RETURN m.e") == [
        [1, 2, 3]
    ]
    assert graph.column(f"MATCH (n:A {{id: 0}}) {older} RETURN node.x") == [1]
    assert "db.create.setNodeVectorProperty" in graph.column("SHOW PROCEDURES YIELD name")
    for wrong in (None, [], ["a"], [1e39], "a"):
        with pytest.raises(GraphError) as refused:
            graph.run(write, key="e", v=wrong)
        assert refused.value.code == FAILED


def test_a_search_sees_what_its_transaction_sees() -> None:
    graph = graph_of([[1, 0, 0], [1, 1, 0], [0, 1, 0]])
    before = [0, 1, 2]

    def ids(run: Any) -> list[int]:
        return [row[0] for row in run(NODES, {"i": "i", "k": 3, "q": [1, 0, 0]})]

    writer, reader = (graph.fork().transaction(explicit=True) for _ in range(2))

    def inside(transaction: Any) -> Any:
        return lambda text, values=None: transaction.run(
            graph.engine.prepare(text), values or {}
        ).rows()

    write, read = inside(writer), inside(reader)
    write("CREATE (:A {id: 3, e: [5, 0, 0]})")
    write("MATCH (n:A {id: 0}) SET n.e = [0, 0, 1]")
    write("MATCH (n:A {id: 1}) REMOVE n:A")
    assert ids(write) == [3, 0, 2]
    assert ids(read) == ids(lambda text, values: graph.run(text, **values)) == before
    write("MATCH (n:A {id: 3}) DELETE n")
    assert ids(write) == [0, 2]
    assert ids(read) == before


def test_what_a_transaction_writes_is_entered_once() -> None:
    """It writes on a fork, which has the same indexes, and again when it is committed."""
    graph = Graph("CREATE VECTOR INDEX i FOR (n:A) ON n.e")
    index = graph.root.schema.indexes["i"]
    for text, size in (
        ("CREATE (:A {e: [1, 2], x: 'a'})", 1),
        ("UNWIND range(1, 9) AS i CREATE (:A {e: [i, 2], x: toString(i)})", 10),
        ("MATCH (n:A {x: 'a'}) SET n.x = 'b', n.e = [9, 9]", 10),
        ("MATCH (n:A {x: 'b'}) SET n.x = 'a', n.e = [2, 1]", 10),
    ):
        transaction = graph.transaction(explicit=True)
        transaction.base = graph.root.fork()
        transaction.run(graph.engine.prepare(text), {}).rows()
        graph.root.apply(transaction.write_set)
        assert sum(part.size for part in graph.root.search_segments(index)) == size, text


@pytest.mark.not_randomized
def test_many_vectors_are_found_by_their_codes(monkeypatch: Any) -> None:
    """Against exact search: new, changed, deleted and unlabelled ones.

    So it is after a restart from a snapshot, and on a server that has applied the log.
    """
    monkeypatch.setattr(vectors, "_EXACT_ROWS_MAX", 1_000)
    chance = np.random.default_rng(7)
    centres = chance.normal(size=(20, 24))
    data = centres[chance.integers(0, 20, 3_000)] + 0.4 * chance.normal(size=(3_000, 24))
    graph = Graph("CREATE VECTOR INDEX i FOR (n:A) ON n.e")
    write = "UNWIND range(0, size($v) - 1) AS id CREATE (:A {id: id, e: $v[id]})"
    graph.run(write, v=data.tolist())
    data[:200] = -data[200:400]
    graph.run("UNWIND range(0, 199) AS id MATCH (n:A {id: id}) SET n.e = $v[id]", v=data.tolist())
    graph.run("MATCH (n:A) WHERE n.id >= 2800 DELETE n")
    graph.run("MATCH (n:A) WHERE 2600 <= n.id < 2800 REMOVE n:A")
    data = data[:2_600] / np.linalg.norm(data[:2_600], axis=1, keepdims=True)
    restored = graph.fork()
    restored.root = read_snapshot(write_snapshot(graph.root))
    follower = graph.fork()
    follower.root = graph.replayed()
    assert digest(restored.root) == graph.digest() == digest(follower.root)
    for asked in (graph, restored, follower):
        right = 0
        for query in data[::130]:
            expected = np.argsort(-(data @ query), kind="stable")[:10].tolist()
            got = asked.run(NODES, i="i", k=10, q=query.tolist())
            assert len(got) == 10
            right += len({row[0] for row in got} & set(expected))
        assert right >= 0.95 * 10 * len(data[::130])


@pytest.mark.not_randomized
def test_a_search_gives_as_many_hits_as_were_asked_for():
    graph = Graph(
        "UNWIND range(1, 100010) AS i CREATE (:Many {v: [1.0, i / 1000.0]})",
        "CREATE VECTOR INDEX many FOR (n:Many) ON n.v",
    )
    search = "MATCH (n:Many) SEARCH n IN (VECTOR INDEX many FOR [1, 0] LIMIT $k) RETURN count(n)"
    call = "CALL db.index.vector.queryNodes('many', $k, [1, 0]) YIELD node RETURN count(node)"
    for text in (search, call):
        assert graph.value(text, k=100_005) == 100_005
        assert graph.value(text, k=2**63 - 1) == 100_010


def test_the_options_name_the_filter_properties_as_graphrag_reads_them() -> None:
    graph = Graph()
    graph.run("CREATE VECTOR INDEX plain FOR (n:A) ON n.e")
    graph.run("CREATE VECTOR INDEX tenants FOR (n:B) ON n.e WITH [n.tenant, n.year]")
    shown = graph.run(
        "SHOW VECTOR INDEXES YIELD name, options ORDER BY name "
        "RETURN options.indexConfig.`vector.filterable_properties`"
    )
    assert shown == [(None,), (["tenant", "year"],)]
