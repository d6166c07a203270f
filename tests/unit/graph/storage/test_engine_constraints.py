"""Constraints: what they refuse, in which words, and when."""

from typing import Any

import pytest

from rayft.graph.errors import ConstraintError, CypherError, RequiredPropertyError, SchemaError
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

VALIDATION = "Neo.ClientError.Schema.ConstraintValidationFailed"
CREATION = "Neo.DatabaseError.Schema.ConstraintCreationFailed"


def refused(graph: Graph, text: str, **parameters: Any) -> ConstraintError:
    """The error of a statement, which must have left no trace."""
    error = graph.error(text, **parameters)
    assert isinstance(error, ConstraintError), error
    return error


NODE, REL = "(n:N)", "()-[r:R]-()"


def test_a_deleted_node_must_have_lost_its_relationships_in_the_end() -> None:
    graph = Graph("CREATE (:A)-[:T]->(:B)")
    error = refused(graph, "MATCH (a:A)-->(b) DELETE a SET b.x = 1")
    assert "still has relationships" in error.message
    assert error.code == VALIDATION


@pytest.mark.parametrize(
    ("constraint", "good", "bad", "message"),
    [
        (
            f"FOR {NODE} REQUIRE n.p IS NOT NULL",
            ["CREATE (:N {p: 1})", "CREATE (n:N) SET n.p = 1", "CREATE (:M)", "MERGE (:N {p: 3})"],
            [
                "CREATE (:N)",
                "CREATE (:N {q: 1})",
                "CREATE (n:N {p: 1}) REMOVE n.p",
                "MERGE (:N {q: 1})",
            ],
            "Node({}) with label `N` must have the property `p`",
        ),
        (
            f"ON {NODE} ASSERT EXISTS (n.p)",
            ["CREATE (:N {p: 1})"],
            [
                "MATCH (m:M) SET m:N",
                "CREATE (:N {p: null})",
                "UNWIND [1, null] AS p CREATE (:N {p: p})",
            ],
            "Node({}) with label `N` must have the property `p`",
        ),
        (
            f"FOR {NODE} REQUIRE (n.p, n.q) IS NODE KEY",
            ["CREATE (:N {p: 1, q: 1}), (:N {p: 1, q: 2})"],
            ["CREATE (:N {p: 1})", "CREATE (:N {q: 1})"],
            "Node({}) with label `N` must have the properties (`p`, `q`)",
        ),
        (
            f"FOR {NODE} REQUIRE n.p IS :: INTEGER",
            ["CREATE (:N {p: 1})", "CREATE (:N)", "CREATE (n:N {p: 'x'}) SET n.p = 5"],
            ["CREATE (:N {p: 'x'})", "UNWIND [1, 'x'] AS p CREATE (:N {p: p})"],
            "Node({}) with label `N` required the property `p` to be of type `INTEGER`, but was of "
            "type `STRING`.",
        ),
        (
            f"FOR {REL} REQUIRE r.p IS NOT NULL",
            ["CREATE ()-[:R {p: 1}]->()", "CREATE ()-[r:R]->() SET r.p = 1", "CREATE ()-[:S]->()"],
            ["CREATE ()-[:R]->()", "CREATE ()-[r:R {p: 1}]->() SET r.p = null"],
            "Relationship({}) with type `R` must have the property `p`",
        ),
        (
            f"FOR {REL} REQUIRE r.p IS TYPED STRING",
            ["CREATE ()-[:R {p: 'x'}]->()"],
            ["CREATE ()-[:R {p: 1.5}]->()"],
            "Relationship({}) with type `R` required the property `p` to be of type `STRING`, but "
            "was of type `FLOAT`.",
        ),
    ],
)
def test_what_is_required(constraint: str, good: list[str], bad: list[str], message: str) -> None:
    graph = Graph("CREATE (:M {r: 1})", f"CREATE CONSTRAINT {constraint}")
    for text in good:
        graph.run(text)
    for text in bad:
        error = refused(graph, text)
        assert isinstance(error, RequiredPropertyError)
        assert error.code == VALIDATION
        parts = message.split("{}")
        assert error.message.startswith(parts[0]), text
        assert error.message.endswith(parts[1]), text
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.parametrize(
    ("constraint", "text", "message"),
    [
        ("FOR (n:N) REQUIRE n.p IS UNIQUE", "CREATE (:N {p: 1}), (:N {p: 1.0})", "`p` = 1"),
        (
            "FOR (n:N) REQUIRE (n.p, n.q) IS KEY",
            "CREATE (:N {p: 1, q: 'a'}), (:N {p: 1, q: 'a'})",
            "properties `p`, `q` = 1, 'a'",
        ),
        (
            "FOR ()-[r:R]-() REQUIRE r.p IS UNIQUE",
            "CREATE ()-[:R {p: 1}]->()-[:R {p: 1}]->()",
            "already exists with type `R` and property `p` = 1",
        ),
        (
            "FOR ()-[r:R]-() REQUIRE (r.p, r.q) IS RELATIONSHIP KEY",
            "UNWIND [1, 1] AS i CREATE ()-[:R {p: i, q: i}]->()",
            "already exists with type `R` and properties `p`, `q` = 1, 1",
        ),
    ],
)
def test_uniqueness(constraint: str, text: str, message: str) -> None:
    graph = Graph(f"CREATE CONSTRAINT c {constraint}")
    assert message in refused(graph, text).message
    graph.run("DROP CONSTRAINT c")
    graph.run(text)
    error = refused(graph, f"CREATE CONSTRAINT c {constraint}")
    assert error.code == CREATION
    assert error.message.startswith("Unable to create constraint 'c': Both ")


def test_a_relationship_gives_its_key_up() -> None:
    graph = Graph(
        "CREATE CONSTRAINT FOR ()-[r:R]-() REQUIRE r.p IS UNIQUE",
        "CREATE (:A)-[:R {p: 1}]->(:B)-[:R {p: 2}]->(:C)",
    )
    graph.run("MATCH ()-[r:R]->() SET r.p = 3 - r.p")
    refused(graph, "MATCH ()-[r:R]->() SET r.p = 7")
    graph.run("MATCH (a)-[r:R {p: 1}]->(b) DELETE r CREATE (b)-[:R {p: 1}]->(a)")
    refused(graph, "MATCH (a:A), (c:C) CREATE (a)-[:R {p: 1}]->(c)")
    graph.run("MATCH (a:A), (c:C) MERGE (a)-[:R {p: 5}]->(c) MERGE (a)-[:R {p: 5}]->(c)")
    assert sorted(graph.column("MATCH ()-[r:R]->() RETURN r.p")) == [1, 2, 5]


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        ("n.p IS NOT NULL", "Node({1}) with label `N` must have the property `p`"),
        ("n.p IS :: STRING", "Node({0}) with label `N` required the property `p`"),
        ("(n.p, n.q) IS KEY", "Node({0}) with label `N` must have the properties"),
    ],
)
def test_data_that_breaks_a_new_constraint(rule: str, reason: str) -> None:
    graph = Graph("CREATE (:N {p: 1}), (:N)")
    error = refused(graph, f"CREATE CONSTRAINT c FOR (n:N) REQUIRE {rule}")
    assert (error.code, error.message) == (
        CREATION,
        f"Unable to create constraint 'c': {error.message.partition(': ')[2]}",
    )
    assert reason.format(*graph.node_ids()) in error.message
    assert graph.run("SHOW CONSTRAINTS") == []


TYPES = [
    ("BOOLEAN", "true"),
    ("STRING", "'x'"),
    ("INTEGER", "1"),
    ("FLOAT", "1.0"),
    ("DATE", "date('2020-01-01')"),
    ("LOCAL TIME", "localtime('10:00')"),
    ("ZONED TIME", "time('10:00Z')"),
    ("LOCAL DATETIME", "localdatetime('2020-01-01T10:00')"),
    ("ZONED DATETIME", "datetime('2020-01-01T10:00Z')"),
    ("DURATION", "duration('P1D')"),
    ("POINT", "point({x: 1, y: 2})"),
    ("LIST<INTEGER NOT NULL>", "[1, 2]"),
    ("LIST<STRING>", "['x']"),
    ("LIST", "[1, 2.5]"),
]


def test_types() -> None:
    for name, _ in TYPES:
        graph = Graph(f"CREATE CONSTRAINT FOR (n:N) REQUIRE n.p IS :: {name}")
        for other, value in TYPES:
            if other == name or (name == "LIST" and other.startswith("LIST")):
                graph.run(f"CREATE (:N {{p: {value}}})")
            else:
                refused(graph, f"CREATE (:N {{p: {value}}})")
        if name.startswith("LIST"):
            graph.run("CREATE (:N {p: []})")
    graph = Graph("CREATE CONSTRAINT c FOR (n:N) REQUIRE n.p IS :: FLOAT | INT | STRING")
    assert graph.column("SHOW CONSTRAINTS YIELD propertyType") == ["STRING | INTEGER | FLOAT"]
    graph.run("UNWIND [1, 2.5, 'x'] AS p CREATE (:N {p: p})")
    refused(graph, "CREATE (:N {p: true})")


@pytest.mark.parametrize("name", ["NODE", "MAP", "ANY", "INTEGER NOT NULL", "LIST<LIST<INTEGER>>"])
def test_types_that_no_property_has(name: str) -> None:
    with pytest.raises((CypherError, SchemaError)) as raised:
        Graph().run(f"CREATE CONSTRAINT FOR (n:N) REQUIRE n.p IS :: {name}")
    assert raised.value.code == "Neo.ClientError.Statement.SyntaxError"


def test_a_later_statement_of_a_transaction_may_complete_a_node() -> None:
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.p IS NOT NULL")
    prepare = graph.engine.prepare
    for text, complete in (("MATCH (n:N) SET n.p = 1", True), ("MATCH (n:N) SET n.q = 1", False)):
        head = graph.root.fork()
        private = graph.root.fork()
        graph.root = private
        transaction = graph.transaction(explicit=True)
        transaction.run(prepare("CREATE (:N)"))
        transaction.run(prepare(text))
        if complete:
            head.apply(transaction.write_set)
            assert head.node_count == 1
        else:
            with pytest.raises(RequiredPropertyError):
                head.apply(transaction.write_set)
            assert head.node_count == 0
        graph.root = head.fork()
        graph.run("MATCH (n) DELETE n")


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (
            "CREATE CONSTRAINT u FOR (n:N) REQUIRE n.u IS UNIQUE",
            "EquivalentSchemaRuleAlreadyExists",
        ),
        ("CREATE CONSTRAINT x FOR (n:N) REQUIRE n.u IS UNIQUE", "ConstraintAlreadyExists"),
        ("CREATE CONSTRAINT x FOR (n:N) REQUIRE n.u IS KEY", "ConstraintAlreadyExists"),
        ("CREATE CONSTRAINT x FOR (n:N) REQUIRE n.t IS :: STRING", "ConstraintAlreadyExists"),
        ("CREATE CONSTRAINT x FOR (n:N) REQUIRE n.i IS UNIQUE", "IndexAlreadyExists"),
        ("CREATE CONSTRAINT x IF NOT EXISTS FOR (n:N) REQUIRE n.i IS UNIQUE", "IndexAlreadyExists"),
        (
            "CREATE CONSTRAINT x IF NOT EXISTS FOR (n:N) REQUIRE n.u IS KEY",
            "ConstraintAlreadyExists",
        ),
        ("CREATE CONSTRAINT u FOR (n:N) REQUIRE n.z IS UNIQUE", "ConstraintWithNameAlreadyExists"),
        ("CREATE CONSTRAINT i FOR (n:N) REQUIRE n.z IS UNIQUE", "IndexWithNameAlreadyExists"),
    ],
)
def test_constraints_in_the_way(text: str, code: str) -> None:
    graph = Graph(
        "CREATE CONSTRAINT u FOR (n:N) REQUIRE n.u IS UNIQUE",
        "CREATE CONSTRAINT t FOR (n:N) REQUIRE n.t IS :: INTEGER",
        "CREATE INDEX i FOR (n:N) ON (n.i)",
    )
    with pytest.raises(SchemaError) as raised:
        graph.run(text)
    assert raised.value.code == f"Neo.ClientError.Schema.{code}"


def test_if_not_exists_is_content_with_what_does_the_same() -> None:
    graph = Graph("CREATE CONSTRAINT k FOR (n:N) REQUIRE n.u IS KEY")
    before = graph.digest()
    for text in (
        "CREATE CONSTRAINT k IF NOT EXISTS FOR (n:Other) REQUIRE n.z IS UNIQUE",
        "CREATE CONSTRAINT x IF NOT EXISTS FOR (n:N) REQUIRE n.u IS KEY",
        "CREATE CONSTRAINT x IF NOT EXISTS FOR (n:N) REQUIRE n.u IS UNIQUE",
        "CREATE INDEX x IF NOT EXISTS FOR (n:N) ON (n.u)",
    ):
        graph.run(text)
        assert graph.digest() == before


def test_constraints_are_dropped_by_what_they_say() -> None:
    graph = Graph()
    rules = (
        "(n:N) ASSERT EXISTS (n.p)",
        "(n:N) ASSERT n.p, n.q IS UNIQUE",
        "(n:N) ASSERT n.p IS TYPED STRING",
    )
    for rule in rules:
        graph.run(f"CREATE CONSTRAINT ON {rule}")
    for left, rule in zip((2, 1, 0), rules, strict=True):
        graph.run(f"DROP CONSTRAINT ON {rule}")
        assert len(graph.run("SHOW CONSTRAINTS")) == left


def test_rules_whose_names_would_coincide_are_all_made() -> None:
    graph = Graph()
    for label, key in (("A_b", "c"), ("A", "b_c"), ("A", "b_c")):
        graph.run(f"CREATE INDEX IF NOT EXISTS FOR (n:{label}) ON (n.{key})")
        graph.run(f"CREATE CONSTRAINT IF NOT EXISTS FOR (n:N{label}) REQUIRE n.{key} IS UNIQUE")
    names = ["A_b_c", "A_b_c_2"]
    indexes = graph.run("SHOW INDEXES YIELD name, owningConstraint WHERE owningConstraint IS NULL")
    assert [name for name, _ in indexes] == [f"index_{name}" for name in names]
    constraints = graph.run("SHOW CONSTRAINTS YIELD name")
    assert constraints == [(f"constraint_N{name}",) for name in names]
    refused(graph, "CREATE (:NA {b_c: 1}), (:NA {b_c: 1})")


def test_a_type_constraint_is_not_taken_for_another() -> None:
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.p IS :: INTEGER")
    with pytest.raises(SchemaError, match="conflicting"):
        graph.run("CREATE CONSTRAINT IF NOT EXISTS FOR (n:N) REQUIRE n.p IS :: STRING")


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ("true", "true"),
        ("[true, 'x' = 'y']", "[true, false]"),
        ("date('2020-02-01')", "2020-02-01"),
        ("datetime('2020-02-01T10:00[Europe/Berlin]')", "2020-02-01T10:00:00+01:00[Europe/Berlin]"),
    ],
)
def test_messages_show_the_value_that_there_would_be_twice(value: str, shown: str) -> None:
    rule = "CREATE CONSTRAINT FOR (n:N) REQUIRE n.p IS UNIQUE"
    graph = Graph(rule, "CREATE (:N {p: 1}), (:N {p: 2})")
    for text in (
        f"CREATE (:N {{p: {value}}}), (:N {{p: {value}}})",
        f"MATCH (n:N) SET n.p = {value}",
    ):
        assert refused(graph, text).message.endswith(f"`p` = {shown}")
    graph.run(f"CREATE (:N {{p: {value}}})")
    assert refused(graph, f"CREATE (:N {{p: {value}}})").message.endswith(f"`p` = {shown}")
    graph = Graph(f"UNWIND [1, 2] AS i CREATE (:N {{p: {value}}})")
    assert refused(graph, rule).message.endswith(f"p = {shown}")
