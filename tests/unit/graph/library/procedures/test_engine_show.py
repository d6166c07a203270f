"""SHOW commands, and the procedures by which tools learn what a graph is made of."""

from typing import Any

import pytest

from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.errors import ConstraintError, CypherError, LimitError, SchemaError
from rayft.graph.library.procedures.built_in import BUILT_IN
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

SCHEMA = (
    "CREATE INDEX byName FOR (p:Person) ON (p.name, p.born)",
    "CREATE TEXT INDEX text FOR (p:Person) ON (p.name)",
    "CREATE INDEX paid FOR ()-[r:PAID]-() ON (r.amount)",
    "CREATE LOOKUP INDEX labels FOR (n) ON EACH labels(n)",
    "CREATE INDEX ON :City",
    "CREATE EDGE INDEX ON :PAID",
    "CREATE CONSTRAINT one FOR (c:City) REQUIRE c.code IS UNIQUE",
    "CREATE CONSTRAINT two FOR (c:City) REQUIRE c.name IS NOT NULL",
    "CREATE CONSTRAINT three FOR (c:City) REQUIRE c.name IS :: STRING",
    "CREATE CONSTRAINT four FOR ()-[r:PAID]-() REQUIRE (r.id, r.`odd ``key`) IS RELATIONSHIP KEY",
)


def named(graph: Graph, text: str) -> list[Any]:
    return graph.column(f"{text} YIELD name")


def test_what_the_words_choose() -> None:
    graph = Graph(*SCHEMA)
    for text, expected in (
        ("SHOW TEXT INDEXES", ["text"]),
        ("SHOW LOOKUP INDEXES", ["index_City", "index_relationship_PAID", "labels"]),
        ("SHOW RANGE INDEXES", ["byName", "four", "one", "paid"]),
        ("SHOW VECTOR INDEXES", []),
        ("SHOW CONSTRAINTS", ["four", "one", "three", "two"]),
        ("SHOW UNIQUENESS CONSTRAINTS", ["one"]),
        ("SHOW NODE KEY CONSTRAINTS", []),
        ("SHOW KEY CONSTRAINTS", ["four"]),
        ("SHOW PROPERTY TYPE CONSTRAINTS", ["three"]),
        ("SHOW NODE EXISTENCE CONSTRAINTS", ["two"]),
    ):
        assert named(graph, text) == expected, text


def test_columns() -> None:
    graph = Graph(*SCHEMA)
    brief = graph.result("SHOW INDEXES").fields
    whole = graph.result("SHOW INDEXES YIELD *").fields
    assert whole[: len(brief)] == brief
    assert whole[len(brief) :] == ("trackedSince", "options", "failureMessage", "createStatement")
    assert graph.run(
        "SHOW INDEXES YIELD name, type, entityType, labelsOrTypes, properties, options"
        " WHERE name = 'paid'"
    ) == [
        (
            "paid",
            "RANGE",
            "RELATIONSHIP",
            ["PAID"],
            ["amount"],
            {"indexConfig": {}, "indexProvider": "range-1.0"},
        )
    ]
    assert graph.run("SHOW CONSTRAINTS YIELD name, type, ownedIndex, propertyType") == [
        ("four", "RELATIONSHIP_KEY", "four", None),
        ("one", "UNIQUENESS", "one", None),
        ("three", "NODE_PROPERTY_TYPE", None, "STRING"),
        ("two", "NODE_PROPERTY_EXISTENCE", None, None),
    ]


def test_cypher_25_has_other_columns_of_constraints() -> None:
    graph = Graph(*SCHEMA)
    fields = graph.result("CYPHER 25 SHOW CONSTRAINTS").fields
    assert fields[6:] == ("enforcedLabel", "ownedIndex", "propertyType")
    unique = "UNIQUENESS CONSTRAINTS YIELD name, type, classification"
    assert graph.run(f"SHOW {unique}") == [("one", "UNIQUENESS", "undesignated")]
    found = [("one", "NODE_PROPERTY_UNIQUENESS", "undesignated")]
    assert graph.run(f"CYPHER 25 SHOW {unique}") == found
    assert graph.run(f"CYPHER 25 SHOW NODE {unique} RETURN *") == found


def test_order_and_limit() -> None:
    graph = Graph(*SCHEMA)
    assert graph.run("SHOW INDEXES YIELD name ORDER BY name DESC SKIP 1 LIMIT 2") == [
        ("paid",),
        ("one",),
    ]
    text = "SHOW INDEXES YIELD name AS n, type ORDER BY n LIMIT 5 WHERE type = 'RANGE' RETURN n"
    assert graph.run(text) == [("byName",), ("four",)]


def test_what_is_shown_can_be_made_again() -> None:
    graph = Graph(*SCHEMA)
    made = graph.column(
        "SHOW INDEXES YIELD id, createStatement AS made, owningConstraint AS owner"
        " ORDER BY id WHERE owner IS NULL RETURN made"
    )
    made += graph.column(
        "SHOW CONSTRAINTS YIELD id, createStatement ORDER BY id RETURN createStatement"
    )
    assert Graph(*made).digest() == graph.digest()


def test_memgraph_forms() -> None:
    graph = Graph(*SCHEMA, "CREATE (:City {name: 'x', code: 1})")
    assert graph.run("SHOW INDEX INFO") == [
        ("label+property", "Person", ["name", "born"], 0),
        ("label_text", "Person", "name", 0),
        ("edge-type+property", "PAID", "amount", 0),
        ("label", "City", None, 1),
        ("edge-type", "PAID", None, 0),
    ]
    assert graph.run("SHOW CONSTRAINT INFO") == [
        ("unique", "City", ["code"], ""),
        ("exists", "City", "name", ""),
        ("data_type", "City", "name", "STRING"),
    ]


def test_procedures() -> None:
    graph = Graph()
    names = named(graph, "SHOW PROCEDURES")
    assert names == sorted(names)
    assert set(BUILT_IN) <= set(names)
    assert graph.run(
        "SHOW PROCEDURES YIELD name, mode, signature WHERE name = 'db.awaitIndex'"
    ) == [
        (
            "db.awaitIndex",
            "READ",
            "db.awaitIndex(indexName :: STRING, timeOutSeconds = 300 :: INTEGER)",
        )
    ]
    assert (
        graph.column("SHOW PROCEDURES YIELD name, description WHERE description = '' RETURN name")
        == []
    )
    rows = graph.run("CALL mg.procedures() YIELD name, signature WHERE name = 'db.labels' RETURN *")
    assert rows == [("db.labels", "db.labels() :: (label :: STRING)")]


@pytest.fixture(scope="module")
def people() -> Graph:
    return Graph(
        "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.name IS KEY",
        "CREATE (a:Person {name: 'a', born: 1970}), (b:Person:Actor {name: 'b', tags: ['x']}),"
        " (c:Film {title: 'f', at: date('2020-01-01')}), (), (a)-[:KNOWS {since: 1}]->(b),"
        " (b)-[:IN {role: 'r'}]->(c), (b)-[:IN]->(c), (a)-[:KNOWS {since: 1.5}]->(a)",
    )


def test_types_of_properties(people: Graph) -> None:
    assert people.run("CALL db.schema.nodeTypeProperties()") == [
        (":`Person`", ["Person"], "name", ["String"], True),
        (":`Person`", ["Person"], "born", ["Long"], True),
        (":`Person`:`Actor`", ["Person", "Actor"], "name", ["String"], True),
        (":`Person`:`Actor`", ["Person", "Actor"], "tags", ["StringArray"], True),
        (":`Film`", ["Film"], "title", ["String"], True),
        (":`Film`", ["Film"], "at", ["Date"], True),
        ("", [], None, None, False),
    ]
    assert people.run("CALL db.schema.relTypeProperties()") == [
        (":`KNOWS`", "since", ["Double", "Long"], True),
        (":`IN`", "role", ["String"], False),
    ]


def test_the_graph_of_labels(people: Graph) -> None:
    ((nodes, relationships),) = people.run("CALL db.schema.visualization()")
    labels = {node.id: node.labels[0] for node in nodes}
    assert sorted(labels.values()) == ["Actor", "Film", "Person"]
    assert all(node.properties["name"] == labels[node.id] for node in nodes)
    assert [(labels[r.start], r.type, labels[r.end]) for r in relationships] == [
        ("Actor", "IN", "Film"),
        ("Person", "IN", "Film"),
        ("Person", "KNOWS", "Actor"),
        ("Person", "KNOWS", "Person"),
    ]


def test_what_tools_that_write_queries_ask(people: Graph) -> None:
    """The questions of langchain-neo4j."""
    properties = (
        "CALL apoc.meta.data() YIELD label, other, elementType, type, property "
        'WHERE NOT type = "RELATIONSHIP" AND elementType = $element AND NOT label IN $without '
        "WITH label AS name, collect({property: property, type: type}) AS properties "
        "RETURN name, properties"
    )
    assert people.run(properties, element="node", without=["Film"]) == [
        (
            "Person",
            [
                {"property": "name", "type": "STRING"},
                {"property": "born", "type": "INTEGER"},
                {"property": "tags", "type": "LIST"},
            ],
        ),
        ("Actor", [{"property": "name", "type": "STRING"}, {"property": "tags", "type": "LIST"}]),
    ]
    assert [row[0] for row in people.run(properties, element="relationship", without=[])] == [
        "KNOWS",
        "IN",
    ]
    joined = (
        "CALL apoc.meta.data() YIELD label, other, elementType, type, property "
        'WHERE type = "RELATIONSHIP" AND elementType = "node" UNWIND other AS other_node '
        "RETURN label, property, toString(other_node)"
    )
    assert people.run(joined) == [
        ("Actor", "IN", "Film"),
        ("Person", "IN", "Film"),
        ("Person", "KNOWS", "Actor"),
        ("Person", "KNOWS", "Person"),
    ]
    row = "CALL apoc.meta.data({sample: 5}) YIELD label, property, unique, index, existence"
    assert people.run(f"{row} WHERE property = 'name' AND label = 'Person' RETURN *") == [
        (True, True, "Person", "name", True)
    ]


def test_what_neomodel_asks() -> None:
    """Indexes and constraints are made again and again; some errors mean that all is well."""
    made = (
        "CREATE INDEX index_User_age FOR (n:User) ON (n.age); ",
        "CREATE CONSTRAINT unique_User_email FOR (n:User) REQUIRE n.email IS UNIQUE",
        "CREATE INDEX index_PAID_sum FOR ()-[r:PAID]-() ON (r.sum); ",
        "CREATE CONSTRAINT unique_PAID_ref FOR ()-[r:PAID]-() REQUIRE r.ref IS UNIQUE",
    )
    graph = Graph(*made)
    for text in made:
        with pytest.raises(SchemaError) as raised:
            graph.run(text)
        assert raised.value.code == "Neo.ClientError.Schema.EquivalentSchemaRuleAlreadyExists"
    assert [row[1] for row in graph.run("SHOW INDEXES") if row[4] != "LOOKUP"] == [
        "index_PAID_sum",
        "index_User_age",
        "unique_PAID_ref",
        "unique_User_email",
    ]
    text = "SHOW CONSTRAINTS WHERE entityType='NODE' AND 'User' IN labelsOrTypes"
    assert [row[1] for row in graph.run(text)] == ["unique_User_email"]
    graph.run("CREATE (:User {email: 'x'})")
    with pytest.raises(ConstraintError, match="already exists with label `User`"):
        graph.run("CREATE (:User {email: 'x'})")


def test_an_empty_graph() -> None:
    graph = Graph()
    assert graph.run("CALL db.schema.visualization()") == [([], [])]
    for name in ("db.schema.nodeTypeProperties", "db.schema.relTypeProperties", "apoc.meta.data"):
        assert graph.run(f"CALL {name}()") == []


def test_many_nodes_and_labels() -> None:
    graph = Graph(
        "UNWIND range(0, 999) AS i CREATE (n:$('L' + i % 70) {i: i})"
        " WITH n, i WHERE i % 2 = 0 SET n:Even"
    )
    rows = graph.run("CALL db.schema.nodeTypeProperties()")
    assert len(rows) == 70
    assert sum("Even" in row[1] for row in rows) == 35


def test_a_survey_can_be_stopped(people: Graph) -> None:
    transaction = people.transaction(limits=QueryLimits(cancelled=lambda: True))
    with pytest.raises(LimitError):
        transaction.run(people.engine.prepare("CALL apoc.meta.data()")).rows()


def test_procedures_without_rows() -> None:
    graph = Graph("CREATE INDEX i FOR (n:N) ON (n.p)")
    for text in (
        "db.awaitIndexes()",
        "db.awaitIndexes(5)",
        "db.awaitIndex('i')",
        "db.resampleIndex('i')",
        "db.prepareForReplanning()",
    ):
        assert graph.run(f"CALL {text}") == []
    assert graph.run("CALL db.awaitIndexes() RETURN 1 AS x") == [(1,)]
    with pytest.raises(SchemaError, match="no index named 'none'"):
        graph.run("CALL db.awaitIndex('none')")
    with pytest.raises(CypherError):
        graph.run("CALL db.awaitIndex()")


def test_plans_are_forgotten() -> None:
    graph = Graph("CREATE (:N)")
    assert graph.run("MATCH (n:N) RETURN count(n)") == [(1,)]
    texts = [graph.run("CALL db.clearQueryCaches()")[0][0] for _ in range(2)]
    before, after = (int(text.split()[-2]) for text in texts)
    assert before > after == 1  # the call itself
    assert graph.run("MATCH (n:N) RETURN count(n)") == [(1,)]


def test_memgraph_programs_make_their_schema_at_every_start() -> None:
    schema = (
        "CREATE INDEX ON :User",
        "CREATE INDEX ON :User(id)",
        "CREATE CONSTRAINT ON (n:User) ASSERT n.id IS UNIQUE",
        "CREATE CONSTRAINT ON (n:User) ASSERT EXISTS (n.id)",
    )
    graph = Graph(*schema, *schema)
    assert graph.run("SHOW INDEX INFO") == [
        ("label", "User", None, 0),
        ("label+property", "User", "id", 0),
    ]
    assert [row[0] for row in graph.run("SHOW CONSTRAINT INFO")] == ["unique", "exists"]
    owners = graph.column("SHOW RANGE INDEXES YIELD owningConstraint")
    assert owners == ["constraint_User_id", None]
    graph = Graph("CREATE INDEX ON :User(id)", "UNWIND [1, 1] AS id CREATE (:User {id: id})")
    with pytest.raises(ConstraintError):
        graph.run(schema[2])
