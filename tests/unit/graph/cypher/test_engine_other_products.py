"""Memgraph's forms that work in every database, and the advice for what does not exist."""

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.runtime.budget import QueryLimits, StatementCaller
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph


@pytest.fixture(params=[ALWAYS, NEVER], ids=["generated", "operators"])
def graph(request) -> Graph:
    graph = Graph()
    graph.run("CREATE (:A {x: 1})-[:R]->(:B {x: 2})-[:R]->(:B {x: 3})-[:S]->(:B {x: 4})")
    graph.engine.code_generation = request.param
    return graph


def test_a_parameter_names_a_label_or_a_type(graph):
    query = "MATCH (n:$label)-[:$type]->() RETURN n.x ORDER BY n.x"
    assert graph.column(query, label="A", type="R") == [1]
    assert graph.column(query, label="B", type="S") == [3]
    assert graph.value("CREATE (n:$labels) RETURN labels(n)", labels=["C", "D"]) == ["C", "D"]
    change = "MATCH (n:A) WITH n, {l: 'Z'} AS row SET n:$new:row.l REMOVE n:$old RETURN labels(n)"
    assert sorted(graph.value(change, new="Y", old="A")) == ["Y", "Z"]


@pytest.mark.parametrize(
    ("hops", "found"),
    [
        ("*..$n", [[2], [2, 3, 4]]),
        ("*2..$n", [[], [3, 4]]),
        ("*BFS..$n", [[2], [2, 3, 4]]),
        ("*BFS ..$n (r, m | m.x < 4)", [[2], [2, 3]]),
    ],
)
def test_a_parameter_limits_the_length_of_a_path(graph, hops, found):
    query = f"MATCH (:A)-[{hops}]->(b) RETURN b.x ORDER BY b.x"
    assert [graph.column(query, n=n) for n in (1, 3)] == found


def test_one_plan_serves_each_user_with_the_own_name(graph):
    for name in ("ada", "bo"):
        graph.limits = QueryLimits(
            caller=lambda _, name=name: StatementCaller(name, roles=("reader",))
        )
        assert graph.run("MATCH (a:A) RETURN username(), roles()") == [(name, ["reader"])]


@pytest.mark.parametrize(
    ("statement", "advice"),
    [
        ("CREATE NODE TABLE P(name STRING PRIMARY KEY)", "IS NODE KEY"),
        ("CREATE REL TABLE K(FROM P TO P)", "needs no declaration"),
        ("DROP TABLE P", "DETACH DELETE"),
        ("COPY P FROM 'people.csv' (header=true)", "rayft import"),
        ("COPY (MATCH (p) RETURN p.name) TO 'out.csv'", "rayft export"),
        ("EXPORT DATABASE 'folder'", "rayft export"),
        ("INSTALL FTS", "built in"),
        ("LOAD FROM 'people.csv' RETURN *", "LOAD CSV"),
        ("LOAD WITH HEADERS (a INT64) FROM 'people.csv' RETURN *", "LOAD CSV"),
        ("MATCH (a)-[e:K* SHORTEST 1..4]->(b) RETURN e", "ANY SHORTEST"),
        ("MATCH (a)-[e:K* ALL SHORTEST 1..4]->(b) RETURN e", "= ALL SHORTEST"),
        ("MATCH (a)-[e:K* ACYCLIC 1..4]->(b) RETURN e", "= ACYCLIC"),
        ("MATCH (a)-[e:K* WSHORTEST(km)]->(b) RETURN e", "(r, n | r.km)"),
        ("MATCH (a)-[e:K*1..2 (r, n | WHERE n.x > 1)]->(b) RETURN e", "Leave WHERE out"),
        ("RETURN CAST('1' AS INT64)", "toInteger(x)"),
        ("RETURN cast('1', 'INT64')", "toInteger(x)"),
        ("MATCH (n) RETURN label(n)", "labels(n)[0]"),
        ("CALL SHOW_TABLES() RETURN *", "db.labels()"),
        ("LOAD PARQUET FROM 'x' AS row RETURN row", "rayft import"),
        ("CALL apoc.load.json('x')", "rayft import"),
        ("CALL export_util.json('x')", "rayft export"),
        ("CALL mg.load_all()", "db.register"),
        ("RETURN Status::Good", "no enums"),
        ("RETURN toEnum('Status', 'Good')", "no enums"),
        ("MATCH (a)-[*$n]->(b) RETURN b", "*..$n"),
        ("SHOW MEMORY INFO", "SHOW STORAGE INFO"),
        ("SET GLOBAL PARAMETER x = 1", "with each statement"),
        ("MATCH (a)-[*WSHORTEST $n (r, m | r.km)]->(b) RETURN b", "write the number"),
        ("SHOW METRICS", "/metrics"),
        ("RELOAD BOLT_SERVER TLS", "Overwrite the certificate"),
        ("EDGE IMPORT MODE ACTIVE", "rayft import"),
        ("SET SESSION SETTING 'a' TO 'b'", "SHOW SETTINGS"),
        ("MATCH p = ()-->() RETURN derive(p, {})", "project(path)"),
        ("CALL convert_c.to_tree([])", "apoc.convert.toTree"),
        ("CALL katz_centrality.get()", "algo.pageRank"),
        ("CALL node2vec.get_embeddings()", "algo.fastRP"),
        ("CALL embeddings.node_sentence()", "as parameters"),
        ("CALL graph_analyzer.analyze()", "apoc.meta.stats"),
        ("DROP GRAPH other", "DROP DATABASE"),
    ],
)
def test_what_is_missing_names_its_replacement(statement, advice):
    with pytest.raises(GraphError) as refusal:
        Graph().run(statement)
    assert advice in refusal.value.message.splitlines()[0]


@pytest.mark.parametrize("selector", ["ANY SHORTEST", "ALL SHORTEST", "TRAIL", "ACYCLIC"])
def test_the_advised_patterns_work(graph, selector):
    query = f"MATCH p = {selector} (a:A)-[:R]->{{1,5}}(b) RETURN length(p) ORDER BY b.x"
    assert graph.column(query) == [1, 2]
