"""Indexes: a query gives the same with them as without, and the better one is taken."""

from random import Random
from typing import Any

import pytest
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime

from rayft.graph.engine import Transaction
from rayft.graph.errors import ConstraintError, CypherError, SchemaError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.write_set_codec import decode, encode
from tests.unit.graph.engine_support import NOW, Graph, plain

DATA = (
    "UNWIND range(0, 199) AS i CREATE (:N {a: i % 7, b: i % 5, c: i, name: 'name ' + i % 40,"
    " day: date({year: 2000 + i % 30}), at: datetime({year: 2000 + i % 30, timezone: '+02:00'})})",
    "CREATE (:N {a: 1}), (:N {a: 1.0, b: 'x'}), (:N {b: 2}), (:N {name: 5}), (:N {name: true}),"
    " (:N {name: ''}), (:N {a: 'name', b: null, name: ['name 1']}), (:N {a: [1, 2], b: [3]}),"
    " (:Other {a: 1, b: 2, name: 'name 1'})",
    "MATCH (x:N), (y:N {c: x.c + 1}) CREATE (x)-[:R {w: x.c % 11, t: x.name}]->(y)",
    "MATCH (x:N {c: 3}) CREATE (x)-[:R {w: 3, t: 'name 9'}]->(x), (x)-[:S {w: 3}]->(x)",
)
INDEXES = (
    "CREATE INDEX FOR (n:N) ON (n.a, n.b)",
    "CREATE INDEX FOR (n:N) ON (n.a, n.b, n.c)",
    "CREATE INDEX FOR (n:N) ON (n.day)",
    "CREATE INDEX FOR (n:N) ON (n.at)",
    "CREATE TEXT INDEX FOR (n:N) ON (n.name)",
    "CREATE INDEX FOR ()-[r:R]-() ON (r.w)",
    "CREATE TEXT INDEX FOR ()-[r:R]-() ON (r.t)",
)


@pytest.fixture(scope="module")
def bare() -> Graph:
    return Graph(*DATA)


@pytest.fixture(scope="module")
def indexed() -> Graph:
    return Graph(INDEXES[0], *DATA, *INDEXES[1:])


def leaf(graph: Graph, query: str, **parameters: Any) -> tuple[str, str]:
    """The first step of a plan, and what it says of itself."""
    plan = graph.result("EXPLAIN " + query, parameters).plan
    assert plan is not None
    while plan["children"][0]["operatorType"] != "Argument":
        plan = plan["children"][0]
    return plan["operatorType"], plan["args"].get("Details", "")


@pytest.mark.parametrize(
    ("where", "operator", "details"),
    [
        ("n.a = 3 AND n.b = 2", "NodeIndexSeek", "a = "),
        ("n.a = 3", "NodeIndexRange", "(a = "),
        ("n.a = 3 AND n.b > 2", "NodeIndexRange", "b > "),
        ("n.a = 3 AND n.b = 1 AND 20 <= n.c < 90", "NodeIndexRange", "c >= "),
        ("n.a = 3 AND n.b >= 'a'", "NodeIndexRange", ""),
        ("n.a = [1, 2] AND n.b > [2]", "NodeIndexRange", ""),
        ("n.a > 5", "NodeIndexRange", "a > "),
        ("n.a = null", "NodeIndexRange", ""),
        ("n.a = 1 AND n.b IS NULL", "NodeIndexRange", ""),
        ("n.day > date('2020-01-01')", "NodeIndexRange", "day > "),
        ("date('2001-01-01') <= n.day < date('2002-06-01')", "NodeIndexRange", ""),
        ("n.day > 5", "NodeIndexRange", ""),
        ("n.at <= datetime('2003-01-01T00:00+02:00')", "NodeIndexRange", ""),
        ("n.at < datetime('2002-12-31T22:00Z')", "NodeIndexRange", ""),
        ("n.name = 'name 7'", "NodeIndexSearch", "TEXT INDEX n:N(name = "),
        ("n.name = 5", "NodeIndexSearch", ""),
        ("n.name = ['name 1']", "NodeIndexSearch", ""),
        ("n.name = ''", "NodeIndexSearch", ""),
        ("n.name CONTAINS 'e 1'", "NodeIndexSearch", "name CONTAINS "),
        ("n.name CONTAINS ''", "NodeIndexSearch", ""),
        ("n.name CONTAINS null", "NodeIndexSearch", ""),
        ("n.name CONTAINS 5", "NodeIndexSearch", ""),
        ("n.name STARTS WITH 'name 3'", "NodeIndexSearch", "name STARTS WITH "),
        ("n.name ENDS WITH '9'", "NodeIndexSearch", "name ENDS WITH "),
        ("'name 7' CONTAINS n.name", "NodeByLabelScan", ""),
    ],
)
def test_nodes(bare: Graph, indexed: Graph, where: str, operator: str, details: str) -> None:
    query = f"MATCH (n:N) WHERE {where} RETURN n ORDER BY id(n)"
    found = leaf(indexed, query)
    assert found[0] == operator
    assert details in found[1]
    assert leaf(bare, query)[0] == "NodeByLabelScan"
    assert plain(indexed.run(query)) == plain(bare.run(query))


@pytest.mark.parametrize(
    ("pattern", "operator"),
    [
        ("()-[r:R {w: 3}]->()", "RelationshipIndexSeek"),
        ("(x)-[r:R {w: 3}]->(y)", "RelationshipIndexSeek"),
        ("(x)<-[r:R {w: 3}]-(y)", "RelationshipIndexSeek"),
        ("(x)-[r:R {w: 3}]-(y)", "RelationshipIndexSeek"),
        ("(x {b: 2})-[r:R]-(y) WHERE r.w = 3", "RelationshipIndexSeek"),
        ("(x)-[r:R]->(y) WHERE r.w IN [1, 2, 2, 'x']", "RelationshipIndexIn"),
        ("(x)-[r:R]->(y) WHERE 8 < r.w", "RelationshipIndexRange"),
        ("(x)-[r:R]->(y) WHERE r.t CONTAINS '12'", "RelationshipIndexSearch"),
        ("(x)-[r:R]->(y) WHERE r.t ENDS WITH ' 9'", "RelationshipIndexSearch"),
        ("(x)-[r:R {w: 3}]->(y)-[s:R]->(z)", "RelationshipIndexSeek"),
        ("(x)-[r:R {w: 3}]->(y), (v)-[s:R {w: 3}]->(z) WHERE x.b = v.b", ""),
        ("(x)-[r:R {w: 3}]->(y), (v)-[s:S {w: 3}]->(z)", ""),
        ("(x)-[r:R {w: 3}]->(x)", "NodeByLabelScan"),
        ("(x:N {c: 4})-[r:R {w: 3}]-(y)", ""),
        ("(x)-[r:R|S {w: 3}]->(y)", ""),
        ("(x)-[q:R*1..2]->(y)-[r:R {w: 3}]->(z) WHERE x.c < 9", ""),
        ("p = (x)-[r:R {w: 3}]->(y)-[:R*0..1]->(z)", ""),
    ],
)
def test_relationships(bare: Graph, indexed: Graph, pattern: str, operator: str) -> None:
    query = f"MATCH {pattern} RETURN *"
    if operator:
        assert leaf(indexed, query)[0].replace("AllNodesScan", "NodeByLabelScan") == operator
    want, found = plain(bare.run(query)), plain(indexed.run(query))
    assert sorted(map(repr, found)) == sorted(map(repr, want))
    assert want


@pytest.fixture(scope="module")
def places() -> list[Graph]:
    """Points everywhere, close to the poles and to the 180th meridian among them."""
    random = Random(5)
    near = [0.0, 0.001, 0.5, 3.0]
    rows = []
    for _ in range(100):
        longitude = random.choice([random.uniform(-180, 180), 180 - random.choice(near)])
        latitude = random.choice([random.uniform(-90, 90), 90 - random.choice(near)])
        signs = random.choice([1, -1]), random.choice([1, -1])
        rows.append(WGS84Point((longitude * signs[0], latitude * signs[1])))
        rows.append(CartesianPoint((random.randint(-9, 9), random.randint(-9, 9))))
        rows.append(WGS84Point((longitude, latitude, random.uniform(-1000, 9000))))
        rows.append(CartesianPoint([float(random.randint(-5, 5)) for _ in range(3)]))
    graphs = [Graph(), Graph("CREATE POINT INDEX FOR (n:N) ON (n.at)")]
    for graph in graphs:
        graph.run("UNWIND $rows AS at CREATE (:N {at: at})", rows=rows)
    return graphs


@pytest.mark.parametrize(
    "where",
    [
        "point.distance(n.at, $p) < $d",
        "point.distance($p, n.at) <= $d",
        "$d >= point.distance(n.at, $p)",
        "point.withinBBox(n.at, $p, $q)",
        "n.at = $p",
    ],
)
def test_points(places: list[Graph], where: str) -> None:
    bare, indexed = places
    query = f"MATCH (n:N) WHERE {where} RETURN id(n) ORDER BY id(n)"
    used = leaf(indexed, query)
    assert used[0] in ("NodeIndexArea", "NodeIndexSearch")
    assert used[1].startswith("POINT INDEX n:N(at ")
    points = bare.column("MATCH (n:N) RETURN n.at LIMIT 40")
    total = 0
    for number, p in enumerate(points):
        far = [0, 2.5, 8] if isinstance(p, CartesianPoint) else [0, 90, 1e5, 2e6, 1.2e7]
        d, q = far[number % len(far)], points[(number + 4) % len(points)]
        found = indexed.column(query, p=p, q=q, d=d)
        assert found == bare.column(query, p=p, q=q, d=d)
        total += len(found)
    assert total >= 8
    for p, d in ((None, 1), (points[0], None), (points[0], "x"), (points[1], float("nan"))):
        assert indexed.run(query, p=p, q=p, d=d) == bare.run(query, p=p, q=p, d=d)


def test_a_relationship_that_is_looked_up_for_each_row(bare: Graph, indexed: Graph) -> None:
    for query in (
        "UNWIND [3, 4, null, 'x'] AS w MATCH (x)-[r:R {w: w}]->(y) RETURN w, count(r), sum(x.c)",
        "MATCH (n:N {c: 5}) OPTIONAL MATCH (x)-[r:R {w: n.c}]->(y) RETURN count(r), count(n)",
        "MATCH (n:N) WHERE n.c < 9 AND EXISTS { (x)-[:R {w: n.c}]->() } RETURN n.c",
    ):
        assert indexed.run(query) == bare.run(query)


def test_an_index_follows_what_is_written() -> None:
    graph = Graph(*INDEXES, "CREATE (:N {a: 1, b: 1, name: 'abc'})-[:R {w: 1, t: 'abc'}]->(:N)")
    by_name = "MATCH (n:N) WHERE n.name CONTAINS $x RETURN count(n)"
    by_weight = "MATCH ()-[r:R {w: $x}]->() RETURN count(r)"
    assert (graph.value(by_name, x="b"), graph.value(by_weight, x=1)) == (1, 1)
    graph.run("MATCH (n:N {a: 1})-[r:R]->() SET n.name = 'xyz', r.w = 2")
    assert (graph.value(by_name, x="b"), graph.value(by_weight, x=1)) == (0, 0)
    assert (graph.value(by_name, x="yz"), graph.value(by_weight, x=2)) == (1, 1)
    graph.run("MATCH (n:N {a: 1}) DETACH DELETE n")
    assert (graph.value(by_name, x="yz"), graph.value(by_weight, x=2)) == (0, 0)


def test_the_index_that_tells_more_is_taken() -> None:
    graph = Graph(
        "UNWIND range(1, 3000) AS i CREATE (:P {sex: i % 2, city: i % 500, born: i % 90})",
        "CREATE INDEX FOR (n:P) ON (n.sex)",
        "CREATE INDEX FOR (n:P) ON (n.city)",
        "CREATE INDEX FOR (n:P) ON (n.born)",
    )
    for order in (("sex", "city", "born"), ("born", "city", "sex")):
        where = " AND ".join(f"n.{key} = 1" for key in order)
        assert "(city = " in leaf(graph, f"MATCH (n:P) WHERE {where} RETURN n")[1]
    assert "(born = " in leaf(graph, "MATCH (n:P {sex: 1, born: 3}) RETURN n")[1]
    assert "(born = " in leaf(graph, "MATCH (n:P {born: 3}) WHERE n.city > 3 RETURN n")[1]


def test_a_merge_is_not_misled_by_a_text_index() -> None:
    graph = Graph("CREATE TEXT INDEX FOR (n:N) ON (n.name)", "CREATE (:N {name: 5})")
    graph.run("UNWIND [5, 'x', 'x'] AS name MERGE (:N {name: name})")
    assert graph.column("MATCH (n:N) RETURN n.name") == [5, "x"]


def test_values_of_a_parameter_decide_at_run_time(bare: Graph, indexed: Graph) -> None:
    query = "MATCH (n:N) WHERE n.day >= $x RETURN count(n)"
    for value in (Date(2010, 1, 1), DateTime(2010, 1, 1), 5, "a", None, [1], True, float("nan")):
        assert indexed.value(query, x=value) == bare.value(query, x=value)


@pytest.mark.parametrize(
    ("text", "error", "code"),
    [
        ("CREATE INDEX x FOR (n:N) ON (n.a)", "equivalent index on :N(a)", "IndexAlreadyExists"),
        (
            "CREATE INDEX i FOR (n:N) ON (n.z)",
            "'i' already exists",
            "IndexWithNameAlreadyExists",
        ),
        (
            "CREATE INDEX c FOR (n:N) ON (n.z)",
            "'c' already exists",
            "ConstraintWithName",
        ),
        ("CREATE INDEX FOR (n:N) ON (n.u)", "a constraint on :N(u)", "ConstraintAlreadyExists"),
        ("DROP INDEX u", "belongs to a constraint", "ForbiddenOnConstraintIndex"),
        ("DROP INDEX none", "no index named 'none'", "IndexDropFailed"),
        ("DROP CONSTRAINT i", "no constraint named 'i'", "ConstraintDropFailed"),
    ],
)
def test_what_cannot_be_done(text: str, error: str, code: str) -> None:
    graph = Graph(
        "CREATE INDEX i FOR (n:N) ON (n.a)",
        "CREATE CONSTRAINT u FOR (n:N) REQUIRE n.u IS UNIQUE",
        "CREATE CONSTRAINT c FOR (n:N) REQUIRE n.a IS NOT NULL",
    )
    before = graph.digest()
    with pytest.raises(SchemaError) as raised:
        graph.run(text)
    assert error in raised.value.message
    assert code in raised.value.code
    assert graph.digest() == before


def test_one_property_may_have_indexes_of_both_kinds() -> None:
    graph = Graph(
        "UNWIND range(1, 100) AS i CREATE (:N {name: 'n' + i})",
        "CREATE INDEX r FOR (n:N) ON (n.name)",
        "CREATE TEXT INDEX t FOR (n:N) ON (n.name)",
    )
    assert leaf(graph, "MATCH (n:N {name: 'n5'}) RETURN n")[0] == "NodeIndexSeek"
    assert leaf(graph, "MATCH (n:N) WHERE n.name ENDS WITH '5' RETURN n")[0] == "NodeIndexSearch"
    graph.run("DROP INDEX r")
    assert leaf(graph, "MATCH (n:N {name: 'n5'}) RETURN n")[0] == "NodeIndexSearch"
    assert len(graph.run("MATCH (n:N {name: 'n5'}) RETURN n")) == 1


def test_an_option_that_is_none_of_ours() -> None:
    graph = Graph()
    graph.run("CREATE TEXT INDEX t FOR (n:N) ON (n.p) OPTIONS {indexProvider: 'text-2.0'}")
    with pytest.raises(CypherError, match=r"The available .* \[range-1.0\]"):
        graph.run("CREATE INDEX FOR (n:N) ON (n.p) OPTIONS {indexProvider: 'text-2.0'}")


def test_a_constraint_leaves_the_index_that_was_there_before() -> None:
    """Memgraph's programs make both at every start, and drop the constraint by its name."""
    graph = Graph("CREATE (:P {name: 'a'})")
    graph.root.database = "9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e"  # no older server runs
    names = "SHOW INDEXES YIELD name RETURN collect(name)"
    for text in ("CREATE INDEX ON :P(name)", "CREATE CONSTRAINT ON (p:P) ASSERT p.name IS UNIQUE"):
        graph.run(text)
        graph.run(text)
    assert graph.value(names) == ["constraint_P_name", "index_P_name"]
    graph.run("CREATE (:P {name: 'b'})")
    with pytest.raises(ConstraintError):
        graph.run("CREATE (:P {name: 'b'})")
    assert (
        digest(read_snapshot(write_snapshot(graph.root)))
        == graph.digest()
        == digest(graph.replayed())
    )
    graph.run("DROP CONSTRAINT constraint_P_name")
    assert graph.value(names) == ["index_P_name"]
    graph.run("CREATE (:P {name: 'b'})")
    assert graph.value("MATCH (p:P {name: 'b'}) RETURN count(p)") == 2
    graph.run("DROP INDEX ON :P(name)")
    assert graph.value(names) == []


@pytest.mark.parametrize(
    "text",
    [
        "CREATE INDEX a IF NOT EXISTS FOR (n:A) ON (n.x)",
        "CREATE FULLTEXT INDEX a IF NOT EXISTS FOR (n:A) ON EACH [n.x]",
        "CREATE CONSTRAINT a IF NOT EXISTS FOR (n:A) REQUIRE n.x IS UNIQUE",
        "DROP INDEX old IF EXISTS",
        "DROP CONSTRAINT older IF EXISTS",
    ],
)
def test_two_transactions_make_the_same_at_once(text: str) -> None:
    """Programs start together, and each makes sure that its indexes are there."""
    graph = Graph(
        "CREATE INDEX old FOR (n:Old) ON (n.x)",
        "CREATE CONSTRAINT older FOR (n:Old) REQUIRE n.y IS UNIQUE",
    )
    changes = []
    for _ in range(2):
        transaction = Transaction(
            graph.engine, graph.root.fork(), graph.allocator, now=NOW, random=Random(1)
        )
        transaction.run(graph.engine.prepare(text))
        changes.append(transaction.write_set)
    for write_set in changes:
        graph.root.apply(decode(encode(write_set)))
