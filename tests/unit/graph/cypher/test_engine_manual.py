"""Names, schema commands and numbers as Neo4j's manual has them; the values are Neo4j 2026.08's."""

import pytest

from rayft.graph.cypher.functions.registry import known_names
from rayft.graph.cypher.functions.reserved import RESERVED_NAMES
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized


@pytest.mark.parametrize("name", ["नाम", "ชื่อ", "cafe\u0301", "price€", "my$name", "a‿b", "limits$"])
def test_a_name_may_have_accents_vowel_signs_and_currencies(name):
    graph = Graph(f"CREATE (:{name} {{{name}: 1}})")
    result = graph.result(f"MATCH ({name}:{name}) RETURN {name}.{name} + 1 AS {name}")
    assert (result.fields, result.rows()) == ((name,), [(2,)])
    assert graph.value("MATCH (n) RETURN keys(n)") == [name]


def test_a_parameter_may_follow_a_keyword_without_a_blank():
    text = "UNWIND$list AS x WITH x WHERE x IN$list RETURN x + $नाम SKIP$n limit$n"
    assert Graph().column(text, list=[1, 2, 3], n=1, नाम=10) == [12]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("MATCH ()-[r]->() WITH r, r AS s MATCH ()-[r]-()-[s]-()", 0),
        ("MATCH ()-[r]->() MATCH ()-[s]->() MATCH ()-[r]-(), ()-[s]-()", 16),
        ("MATCH ()-[r*1..2]->() MATCH ()-[s]->() MATCH ()-[r*]->(), ()-[s]->()", 8),
        ("MATCH ()-[r*1..2]->() MATCH ()-[s]->() MATCH ()-[s]->(), ()-[r*]->()", 8),
        ("WITH [] AS none MATCH ()-[none*0..]->()", 3),
        ("MATCH (a) WITH a, [] AS none MATCH ()-[none*0..]->(a)", 3),
        ("WITH [] AS none MATCH ()-[none*]->()", 0),
        ("MATCH ()-[r*1..2]->() MATCH ()-[s*1..2]->() MATCH ()-[r*]->(), ()-[s*]->()", 10),
        ("MATCH ()-[r]->() WITH [r, r] AS twice MATCH ()-[twice*]-()", 0),
    ],
)
def test_the_relationships_of_a_pattern_differ_also_if_they_are_bound(text, count):
    graph = Graph("CREATE (a)-[:R]->(b), (a)-[:R]->(a), (b)-[:R]->()")
    assert graph.value(f"{text} RETURN count(*)") == count


def test_profile_carries_out_a_schema_command_and_explain_does_not():
    graph, create = Graph(), "CREATE INDEX i FOR (n:A) ON n.x"
    graph.run(f"EXPLAIN {create}")
    assert graph.column("SHOW INDEXES YIELD name") == []
    result = graph.result(f"PROFILE {create}")
    assert (result.counters.indexes_added, result.plan["operatorType"]) == (1, "CreateIndex")
    graph.run("PROFILE DROP INDEX i")
    assert graph.column("SHOW INDEXES YIELD name") == []


@pytest.mark.parametrize("text", ["CREATE INDEX FOR (n:A) ON n.x", "CREATE ()"])
def test_profile_changes_nothing_in_read_mode(text):
    graph = Graph()
    with pytest.raises(GraphError, match="read access mode"):
        graph.transaction(read_only=True).run(graph.engine.prepare(f"PROFILE {text}"))


def test_labels_and_types_of_the_schema_are_in_use():
    graph = Graph(
        "CREATE (:A)",
        "CREATE INDEX a FOR (n:A) ON n.x",
        "CREATE FULLTEXT INDEX b FOR (n:B|C) ON EACH [n.x]",
        "CREATE CONSTRAINT d FOR (n:D) REQUIRE n.x IS NOT NULL",
        "CREATE INDEX r FOR ()-[r:R]-() ON r.x",
        "CREATE LOOKUP INDEX FOR (n) ON EACH labels(n)",
    )
    assert graph.column("CALL db.labels()") == ["A", "B", "C", "D"]
    assert graph.column("CALL db.relationshipTypes()") == ["R"]
    graph.run("DROP INDEX b")
    assert graph.column("CALL db.labels()") == ["A", "D"]


def test_a_point_can_be_made_of_the_properties_of_a_node_or_relationship():
    graph = Graph("CREATE ({x: 1, y: 2, name: 'a'})-[:R {latitude: 1, longitude: 3}]->()")
    assert graph.run("MATCH (a)-[r]->() RETURN point(a).y, point(r).longitude") == [(2.0, 3.0)]


@pytest.mark.parametrize(
    ("expression", "seen"),
    [("point(n).x", [0.0, 1.0, 2.0]), ("toString(n)", ["(:N)", "(:N:M)", "(:N:M)"])],
)
def test_a_function_of_a_whole_node_sees_what_the_row_before_has_written(expression, seen):
    graph = Graph("CREATE (:N {x: 0, y: 0})")
    inner = f"WITH {expression} AS seen SET n.x = i, n:M RETURN seen"
    text = f"CYPHER 25 MATCH (n:N) UNWIND [1, 2, 3] AS i CALL (n, i) {{ {inner} }} RETURN seen"
    assert graph.column(text) == seen


def test_a_users_function_keeps_a_name_that_a_built_in_one_has_taken_since():
    names = {*known_names(), "allreduce", "project", "property_exists"} - RESERVED_NAMES
    assert names >= {"format", "collect_list", "coll.distinct"}
    mine = {
        name: user_function(describe_function(name, ["x"], 0, ""), 1, 1, lambda _, x: [x[0]])
        for name in names
    }
    graph = Graph("CREATE ()-[:R]->()")
    graph.engine = Engine(functions=mine)
    for name in names:
        text = f"CYPHER 25 UNWIND [1, 2] AS i RETURN {name}(true)[0] AS x"
        assert graph.column(text) == [True, True], name
    # What queries are rewritten to does not call them either.
    assert graph.column("MATCH ()-[r*]->() MATCH ()-[r*]->() RETURN 1 AS x") == [1]


@pytest.mark.parametrize(
    "call",
    ["uuid({})", "sinh('a')", "string.join([], 1)", "string.join([1], '')", "coll.remove([], '')"],
)
def test_wrong_types_for_newer_functions_are_refused_before_there_is_a_row(call):
    with pytest.raises(GraphError, match="Type mismatch"):
        Graph().run(f"MATCH (n) RETURN {call}")


@pytest.mark.parametrize("joined", ["[n.x] || 'a'", "'a' || [1]"])
def test_a_list_and_a_string_are_not_joined_even_without_a_row(joined):
    with pytest.raises(GraphError, match="Type mismatch"):
        Graph().run(f"MATCH (n) RETURN {joined}")


def test_what_is_looked_for_in_no_elements_is_not_computed():
    text = "UNWIND $rows AS row RETURN 6 / row[0] IN row[1]"
    rows = [[0, []], [2, [3]], [0, None], [3, [3]]]
    assert Graph().column(text, rows=rows) == [False, True, None, False]
    with pytest.raises(GraphError, match="by zero"):
        Graph().run(text, rows=[*rows, [0, [1]]])


def test_procedures_for_administrators_are_marked():
    text = "SHOW PROCEDURES EXECUTABLE BY somebody YIELD name, admin WHERE admin RETURN name"
    marked = [name for name in Graph().column(text) if not name.startswith("apoc.trigger.")]
    assert marked == ["db.cdc.query", "rayft.changes.records"]


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("coth(0.5)", 2.1639534137386525),
        ("coth(-1000)", -1.0),
        (
            "point.distance(point({longitude: 12.78, latitude: 56.7, height: 100}), "
            "point({longitude: 12.79, latitude: 56.71, height: 100}))",
            1269.9148706779097,
        ),
        ("point.distance(point({x: 0, y: 0}), point({x: 1e200, y: 0}))", 1e200),
    ],
)
def test_last_digits(expression, value):
    assert Graph().value(f"RETURN {expression}") == value
