"""Notifications: what a statement that ran could have been better at, and where in the text."""

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.cypher.analysis.remarks import REMARKS_MAX
from rayft.graph.notifications import Position
from tests.unit.graph.engine_support import Graph

SCRIPT = (
    "CREATE (:Person {name: 'Ada', born: 1815})-[:KNOWS {since: 1833}]->(:Person {name: 'Bob'})",
    "CREATE INDEX FOR (p:Person) ON (p.name)",
    "CREATE TEXT INDEX FOR (p:Person) ON (p.name)",
)
LABEL, TYPE, KEY = (
    f"Statement.Unknown{name}Warning" for name in ("Label", "RelationshipType", "PropertyKey")
)
PRODUCT, UNBOUNDED = "Statement.CartesianProduct", "Statement.UnboundedVariableLengthPattern"
NEVER = "Statement.UnsatisfiableRelationshipTypeExpression"
EXHAUSTIVE = "Statement.ExhaustiveShortestPath"
DEPRECATED, HINT = "Statement.FeatureDeprecationWarning", "Schema.HintedIndexNotFound"


@pytest.fixture(scope="module")
def graph() -> Graph:
    return Graph(*SCRIPT)


# A caret under the text marks the places, in the order of the codes.
REMARKS = [
    ("MATCH (n:Perso) RETURN n", "         ^", [LABEL]),
    ("MATCH (Perso:Perso) RETURN 1", "             ^", [LABEL]),
    ("MATCH (n:Person:`Per so`) RETURN n", "                ^", [LABEL]),
    ("MATCH (n:Person|Perso) RETURN n", "                ^", [LABEL]),
    ("MATCH (n) WHERE n:Perso RETURN n", "                  ^", [LABEL]),
    ("MATCH (n) WHERE NOT n:(Perso|Person) RETURN n", "                       ^", [LABEL]),
    ("MATCH ()-[:KNOWS|KNEW]->() RETURN 1", "                 ^", [TYPE]),
    ("MATCH ()-[r]->() WHERE r:KNEW RETURN 1", "                         ^", [TYPE]),
    ("MATCH (n:Person {nme: 'Ada'}) RETURN n", "                 ^", [KEY]),
    ("MATCH (n {name: 'a long text'}) RETURN n.nme", " " * 41 + "^", [KEY]),
    ("MATCH (n) SET n.new = n.old", "                        ^", [KEY]),
    ("MATCH (n:Perso) RETURN n.nme", "         ^               ^", [LABEL, KEY]),
    ("MATCH (n:Perso) MATCH (m:Perso) RETURN n", "         ^               ^", [LABEL, LABEL]),
    ("MATCH (n) WHERE EXISTS { (n)-->(:Perso) } RETURN n", " " * 33 + "^", [LABEL]),
    ("RETURN 'text' AS x UNION MATCH (n:Perso) RETURN n.name AS x", " " * 34 + "^", [LABEL]),
    ("MATCH ()-[:KNOWS&!KNOWS]->() RETURN 1", "           ^", [NEVER]),
    ("MATCH ()-[:!%]->() RETURN 1", "           ^", [NEVER]),
    ("MATCH ()-[:KNOWS&(%|!KNOWS)]->(), ()-[:KNOWS&$('KNOWS')]->() RETURN 1", "^", [PRODUCT]),
    ("MATCH (a:Person), (b:Person) RETURN a, b", "^", [PRODUCT]),
    ("MATCH (a)--(b), (c)--(d), (b)--(e) RETURN a, c", "^", [PRODUCT]),
    ("WITH 'long text' AS t OPTIONAL MATCH (a), () RETURN a", " " * 22 + "^", [PRODUCT]),
    ("MATCH p = shortestPath((a)-[*]->(b)) RETURN p", "      ^", [UNBOUNDED]),
    ("MATCH p = allShortestPaths((a)-[*1..]->(b)) RETURN p", "      ^", [UNBOUNDED]),
    ("MATCH p = shortestPath((a)-[r]->(b)) RETURN p", "      ^", [DEPRECATED]),
    (
        "MATCH p = shortestPath((a)-[*..5]-(b)) WHERE length(p) > 1 RETURN p",
        "      ^",
        [EXHAUSTIVE],
    ),
    (
        "MATCH p = shortestPath((a)-[*..5]-(b)) WHERE all(n IN nodes(p) WHERE n:Person) RETURN p",
        "",
        [],
    ),
    ("MATCH ()-[:KNOWS|:KNOWS]->() RETURN 1", "                 ^", [DEPRECATED]),
    ("MATCH (a)--(b) RETURN shortestPath((a)-[*]-(b))", " " * 22 + "^", [UNBOUNDED]),
    ("MATCH (n) RETURN n {.name, .nme}", " " * 28 + "^", [KEY]),
    ("MATCH (n) RETURN id(n), -id(n)", " " * 17 + "^" + " " * 7 + "^", [DEPRECATED, DEPRECATED]),
    ("MATCH (a)-->(b) SET a = b", "                    ^", [DEPRECATED]),
    ("MATCH (a)-[r]->() SET a += r", "                      ^", [DEPRECATED]),
    ("MATCH (n) CALL { WITH n RETURN n.name AS x } RETURN x", "          ^", [DEPRECATED]),
    ("MATCH (n:Person) USING INDEX n:Person(born) RETURN n", " " * 17 + "^", [HINT]),
    ("MATCH (n:Person) USING POINT INDEX n:Person(name) RETURN n", " " * 17 + "^", [HINT]),
]


@pytest.mark.parametrize(("text", "carets", "codes"), REMARKS)
def test_what_is_remarked_upon(graph: Graph, text: str, carets: str, codes: list[str]) -> None:
    found = graph.fork().result(text).notifications
    assert [each.code for each in found] == codes
    places = [place for place, mark in enumerate(carets) if mark == "^"]
    for each, offset in zip(found, places, strict=False):
        assert each.position == Position(offset, 1, offset + 1)
        assert each.description in each.gql_description
        assert "{" not in each.title


QUIET = [
    "MATCH (n:Person {name: 'Ada'})-[:KNOWS]->(m) RETURN m.name, n.born",
    "CREATE (:New {key: 1})-[:OTHER {key: 2}]->(:Newer)",
    "MERGE (n:New {key: 1}) ON CREATE SET n.made = true",
    "MATCH (n) SET n:New, n.key = 1 REMOVE n:Newer, n.made",
    "UNWIND [{nme: 1}] AS row RETURN row.nme, date().year",
    "WITH {a: 1} AS map MATCH (n) SET n += map",
    # Planned as joins, or from one node: nothing is multiplied.
    "MATCH (a:Person), (b:Person) WHERE a.name = b.name RETURN a",
    "MATCH (a:Person), (b:Person) WHERE a.born = b.born RETURN a",
    "MATCH (a:Person {name: 'Ada'}), (b:Person {name: 'Bob'}) CREATE (a)-[:LIKES]->(b)",
    "MATCH (a)--(b), (b)--(c) RETURN a",
    "MATCH p = shortestPath((a)-[*..5]->(b)) RETURN p",
    "MATCH (n) CALL (n) { RETURN n.name AS x } RETURN x",
    "MATCH (n:Person) USING INDEX n:Person(name) USING TEXT INDEX SEEK n:Person(name) "
    "WHERE n.name = 'Ada' RETURN n",
    "MATCH (n:Person)-->(m) USING SCAN n:Person USING JOIN ON n, m RETURN n",
    "MATCH (n) RETURN elementId(n), '|:'",
    "SHOW INDEXES YIELD name",
    "CALL db.labels()",
]


@pytest.mark.parametrize("text", QUIET)
def test_what_is_not(graph: Graph, text: str) -> None:
    assert graph.fork().result(text).notifications == ()


def test_lines_and_columns() -> None:
    text = "MATCH (n)\nWHERE n.name = 'a longer text' AND\n  n:Perso\nRETURN n"
    [label] = Graph(*SCRIPT).result(text).notifications
    assert label.position == Position(text.index("Perso"), 3, 5)


def test_a_name_is_unknown_until_it_is_used() -> None:
    graph = Graph("CREATE ()")
    text = "MATCH (n:City {mayor: 'x'}) RETURN n"
    assert [n.code for n in graph.result(text).notifications] == [LABEL, KEY]
    graph.run("CREATE (:City)")
    assert [n.code for n in graph.result(text).notifications] == [KEY]
    graph.run("CREATE (:City {mayor: 1})")
    assert graph.result(text).notifications == ()
    other = Graph("CREATE ()")
    assert other.engine is graph.engine
    assert [n.code for n in other.result(text).notifications] == [LABEL, KEY]


def offered(graph: Graph, text: str) -> list[str]:
    notifications = graph.result(text).notifications
    return [one.description.partition(" Did you mean ")[2] for one in notifications]


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("MATCH (p:Persn)-[:knows]->() RETURN p.nmae", ["`KNOWS`?", "`Person`?", "`name`?"]),
        ("MATCH (p:People)-[r]->() RETURN r.sinse", ["", "`since`?"]),
        ("MATCH (p:Volcano) RETURN p.x", ["", ""]),
    ],
)
def test_the_nearest_name_is_offered(graph: Graph, text: str, names: list[str]) -> None:
    assert sorted(offered(graph, text)) == names


def test_a_name_that_nothing_has_any_more_is_not_offered() -> None:
    graph, text = Graph(*SCRIPT), "MATCH (p:Persn)-[r:KNOW]->() RETURN r.sinse"
    assert all(offered(graph, text))
    graph.run("MATCH (n) DETACH DELETE n CREATE ()")
    assert offered(graph, text) == ["", "", ""]


@pytest.mark.parametrize("mode", ["", "EXPLAIN "])
def test_a_hidden_name_is_not_offered(mode: str) -> None:
    graph, text = Graph(*SCRIPT), f"{mode}MATCH (p:Persn) RETURN p.bron"
    assert all(offered(graph, text))
    denial = privileges("TRAVERSE", labels=["Person"], denied=True)
    graph.limits = replace(graph.limits, restrictions=restrictions_of(privileges("ALL") | denial))
    assert offered(graph, text) == ["", ""]


def test_explain_profile_and_batches() -> None:
    graph = Graph(*SCRIPT)
    for mode in ("EXPLAIN", "PROFILE"):
        result = graph.result(f"{mode} MATCH (n:Perso) RETURN n")
        result.rows()
        assert [(n.code, n.position) for n in result.notifications] == [
            (LABEL, Position(len(mode) + 10, 1, len(mode) + 11))
        ]
    texts = [f"MATCH (n:Person {{name: '{name}'}}) RETURN n.nme" for name in ("Ada", "Elizabeth")]
    for text in texts:
        [key] = graph.result(text).notifications
        assert key.position == Position(text.index("nme"), 1, text.index("nme") + 1)


def test_what_a_client_can_make_grow() -> None:
    labels = "|".join(f"L{i}" for i in range(2 * REMARKS_MAX))
    found = Graph("CREATE ()").result(f"MATCH (n:{labels}) RETURN n").notifications
    assert len(found) == REMARKS_MAX


@pytest.mark.parametrize(
    "hint",
    ["INDEX n:L", "INDEX n(x)", "n:L(x)", "JOIN n", "SCAN n", "INDEX m:L(x)"],
)
def test_hints_that_are_none(hint: str) -> None:
    with pytest.raises(Exception, match=r"Invalid input|Unexpected end|not defined"):
        Graph().run(f"MATCH (n:L) USING {hint} RETURN n")


@pytest.mark.parametrize(
    ("command", "code"),
    [
        ("CREATE INDEX i IF NOT EXISTS FOR (p:Person) ON (p.name)", "AlreadyExists"),
        ("DROP INDEX nope IF EXISTS", "DoesNotExist"),
        ("DROP CONSTRAINT nope  IF EXISTS", "DoesNotExist"),
    ],
)
def test_schema_commands_without_effect(graph: Graph, command: str, code: str) -> None:
    [found] = graph.result(command).notifications
    assert found.code == f"Schema.IndexOrConstraint{code}"
    assert found.title == f"`{' '.join(command.split())}` has no effect."


def test_vector_index_without_dimensions() -> None:
    create = "CREATE VECTOR INDEX FOR (m:Movie) ON m.plot"
    [found] = Graph().result(create).notifications
    assert found.code == "Schema.VectorIndexDimensionsNotSpecified"
    config = "OPTIONS {indexConfig: {`vector.dimensions`: 3}}"
    assert not Graph().result(f"{create} {config}").notifications
