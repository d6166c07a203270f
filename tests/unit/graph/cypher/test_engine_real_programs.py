"""Statements that programs for Neo4j 4.4, Neo4j 5 and Memgraph depend on."""

import re

import pytest

from rayft.graph.cypher.functions.registry import descriptions
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph, answer_to

pytestmark = pytest.mark.randomized

BTREE, LUCENE = "native-btree-1.0", "lucene+native-3.0"


@pytest.mark.parametrize(
    "end",
    [
        "WITH DISTINCT(x) RETURN x",
        "WITH DISTINCT ((`x`)), 2 AS y RETURN x",
        "RETURN DISTINCT( x ) ORDER BY x",
        "RETURN (x) LIMIT 1",
        "RETURN (x) UNION RETURN 1 AS x",
        "WITH x AS y CALL (y) { WITH y AS x RETURN (x) } RETURN DISTINCT x",
    ],
)
def test_a_variable_in_parentheses_keeps_its_name(end: str) -> None:
    result = Graph().result(f"UNWIND [1, 1] AS x {end}")
    assert (result.fields, result.rows()) == (("x",), [(1,)])


def test_a_map_projection_in_parentheses_keeps_its_name() -> None:
    assert Graph().run("WITH {a: 1, b: 2} AS m WITH DISTINCT(m {.a}) RETURN m") == [({"a": 1},)]


@pytest.mark.parametrize(
    "what",
    [
        "CONSTRAINT ON (n:L) ASSERT n.p IS UNIQUE",
        "CONSTRAINT ON (n:L) ASSERT EXISTS (n.p)",
        "CONSTRAINT ON (n:L) ASSERT n.p IS TYPED STRING",
        "INDEX ON :L",
        "INDEX ON :L(p)",
        "EDGE INDEX ON :T(p)",
    ],
)
def test_memgraphs_drop_of_what_is_not_there_notifies(what: str) -> None:
    graph = Graph(f"CREATE {what}")
    assert not graph.result(f"DROP {what}").notifications
    (notification,) = graph.result(f"DROP {what}").notifications
    assert notification.code.endswith("IndexOrConstraintDoesNotExist")


def test_memgraphs_drop_of_an_index_leaves_that_of_a_constraint() -> None:
    graph = Graph("CREATE CONSTRAINT ON (n:L) ASSERT n.p IS UNIQUE")
    assert graph.result("DROP INDEX ON :L(p)").notifications
    assert len(graph.run("SHOW CONSTRAINTS")) == 1


def test_the_schema_procedures_of_neo4j_4() -> None:
    graph = Graph("UNWIND range(1, 50) AS i CREATE (:User {id: i, name: 'u' + i, a: i, b: 2})")
    graph.run("CREATE LOOKUP INDEX all FOR (n) ON EACH labels(n)")
    wanted = [
        ("createUniquePropertyConstraint", "id", ["id"], BTREE, "UNIQUE"),
        ("createNodeKey", "key", ["a", "b"], BTREE, "UNIQUE"),
        ("createIndex", "name", ["name"], LUCENE, "NONUNIQUE"),
        ("createIndex", "tag", ["tag"], BTREE, "NONUNIQUE"),
    ]
    for procedure, name, keys, provider, _ in wanted:
        (row,) = graph.run(
            f"call db.{procedure}($n, ['User'], $k, $p);", n=name, k=keys, p=provider
        )
        assert row[:4] == (name, ["User"], keys, provider)
    listed = "call db.indexes() yield name, uniqueness, provider, labelsOrTypes, properties;"
    assert graph.run(listed) == [
        ("all", "NONUNIQUE", "token-lookup-1.0", [], []),
        *((name, unique, provider, ["User"], keys) for _, name, keys, provider, unique in wanted),
    ]
    assert "Index" in str(graph.result("EXPLAIN MATCH (u:User {name: 'ada'}) RETURN u").plan)
    assert answer_to(graph, "CREATE (:User {id: 1, a: 3, b: 3})").endswith("ValidationFailed")
    described = graph.column("CALL db.constraints() YIELD description")
    assert described[0] == "CONSTRAINT ON ( user:User ) ASSERT (user.id) IS UNIQUE"
    for description in described:
        graph.run(f"DROP {description}")
    assert graph.run("CALL db.constraints") == []


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (f"'i', ['A', 'B'], ['x'], '{BTREE}'", "one label"),
        (f"'i', ['A'], [], '{BTREE}'", "properties"),
        (f"'i', ['A'], ['x', 'x'], '{BTREE}'", "properties"),
        (f"'i', [null], null, '{BTREE}'", "one label"),
        ("'i', ['A'], ['x'], 'other'", BTREE),
        (f"'taken', ['A'], ['x'], '{BTREE}'", "taken"),
    ],
)
def test_an_index_that_cannot_be_created(arguments: str, words: str) -> None:
    with pytest.raises(GraphError, match=words):
        Graph("CREATE INDEX taken FOR (n:B) ON (n.y)").run(f"CALL db.createIndex({arguments})")


_SAMPLES = {"MAP": "{0}", "LIST<MAP>": "[{0}]", "STRING": "'a'", "BOOLEAN": "false", "NODE": "n"}
_WITH_MAPS = [
    each
    for each in descriptions()
    if each.name.startswith(("apoc.", "map."))
    and any(kind in ("MAP", "LIST<MAP>") for _, kind, _ in each.arguments())
]


@pytest.mark.parametrize("entity", ["n", "r", "apoc.create.vNode([], {a: 1})"])
def test_an_entity_in_place_of_a_map_stands_for_its_properties(entity: str) -> None:
    graph = Graph("CREATE ({a: 1, `b.c`: 'x'})-[:T {a: 2}]->()")
    assert len(_WITH_MAPS) > 25
    for function in _WITH_MAPS:
        samples = [_SAMPLES.get(kind, "[]") for _, kind, _ in function.arguments()]
        text = f"MATCH (n)-[r]->() RETURN {function.name}({', '.join(samples)})"
        answers = {answer_to(graph, text.format(e)) for e in (entity, f"properties({entity})")}
        assert len({re.sub(r"id=-\d+", "", answer) for answer in answers}) == 1, text


def test_a_procedure_takes_an_entity_in_place_of_a_map() -> None:
    graph = Graph("CREATE ({a: 1})")
    run = (
        "MATCH (n) SET n.a = 2 WITH n CALL apoc.cypher.run('RETURN a', n) YIELD value RETURN value"
    )
    assert graph.value(run) == {"a": 2}
    merge = "MATCH (n) CALL apoc.merge.node(['B'], n) YIELD node RETURN properties(node)"
    assert graph.value(merge) == {"a": 2}
