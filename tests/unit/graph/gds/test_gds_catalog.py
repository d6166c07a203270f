"""Projections as clients make, read and drop them, and what is refused."""

import math

import pytest
from gds_support import ENGINE, Database

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.cypher.runtime.budget import StatementCaller
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.gds.adapters import GDS_ALGORITHMS
from rayft.graph.gds.results import AlgorithmResult
from rayft.graph.transactions.read_set import read_set_of

pytestmark = [pytest.mark.randomized, pytest.mark.fixed_ids]

LIBRARY = """
CREATE (a:Person {name: 'a', age: 16, tags: [1, 2]}), (b:Person {name: 'b', age: 18, tags: [2]}),
       (c:Person {name: 'c'}), (x:Book {name: 'x', price: 9.5}), (y:Book {name: 'y', price: 3}),
       (a)-[:KNOWS {w: 1}]->(b), (b)-[:KNOWS {w: 2}]->(a), (a)-[:KNOWS {w: 4}]->(c),
       (a)-[:READ {pages: 4}]->(x), (a)-[:READ {pages: 42}]->(x), (b)-[:READ]->(x)
"""
A, B, C, X, Y = range(5)
LINKS = "CALL gds.graph.relationships.stream('g')"
WEIGHTS = (
    "CALL gds.graph.relationshipProperty.stream('g', 'p') YIELD sourceNodeId, targetNodeId, "
    "propertyValue RETURN sourceNodeId, targetNodeId, propertyValue"
)
VALUES = "CALL gds.graph.nodeProperty.stream('g', $key) YIELD nodeId, propertyValue"


@pytest.fixture
def database():
    return Database(LIBRARY)


@pytest.mark.parametrize(
    ("nodes", "relationships", "counts"),
    [
        ("'*'", "'*'", (5, 6)),
        ("'Person'", "'*'", (3, 3)),
        ("['Person', 'Book']", "['READ']", (5, 3)),
        ("'Book'", "'KNOWS'", (2, 0)),
        ("{P: {label: 'Person'}, Q: 'Person'}", "{K: {type: 'KNOWS'}, L: 'KNOWS'}", (3, 6)),
        ("'*'", "{KNOWS: {orientation: 'undirected'}}", (5, 6)),
        ("'*'", "{KNOWS: {Orientation: 'UNDIRECTED', aggregation: 'SINGLE'}}", (5, 4)),
    ],
)
def test_counts(database, nodes, relationships, counts):
    made = database.one(f"CALL gds.graph.project('g', {nodes}, {relationships})")
    listed = database.one("CALL gds.graph.list('g')")
    for row in (made, listed, database.one("CALL gds.graph.list()")):
        assert (row["nodeCount"], row["relationshipCount"]) == counts
    assert len(database.run(LINKS)) == counts[1]
    assert listed["degreeDistribution"]["mean"] == pytest.approx(counts[1] / counts[0])
    estimate = database.one(f"CALL gds.graph.project.estimate({nodes}, {relationships})")
    assert estimate["nodeCount"] == counts[0] and estimate["relationshipCount"] >= counts[1]


@pytest.mark.parametrize(
    ("projected", "expected"),
    [
        ("{property: 'pages', defaultValue: 1}", [(A, X, 4), (A, X, 42), (B, X, 1)]),
        ("{property: 'pages', defaultValue: 0, aggregation: 'SUM'}", [(A, X, 46), (B, X, 0)]),
        ("{property: 'pages', defaultValue: 7, aggregation: 'MIN'}", [(A, X, 4), (B, X, 7)]),
        ("{property: 'pages', defaultValue: 7, aggregation: 'MAX'}", [(A, X, 42), (B, X, 7)]),
        ("{property: 'pages', aggregation: 'COUNT'}", [(A, X, 2), (B, X, 0)]),
        ("{property: '*', aggregation: 'COUNT'}", [(A, X, 2), (B, X, 1)]),
    ],
)
def test_relationship_properties(database, projected, expected):
    database.run(f"CALL gds.graph.project('g', '*', {{READ: {{properties: {{p: {projected}}}}}}})")
    assert database.tuples(WEIGHTS) == expected


def test_orientations_with_aggregation(database):
    spec = {"type": "KNOWS", "aggregation": "SUM", "properties": {"p": "w"}}
    types = {"U": spec | {"orientation": "UNDIRECTED"}, "R": spec | {"orientation": "REVERSE"}}
    database.run("CALL gds.graph.project('g', 'Person', $types)", types=types)
    assert database.tuples(WEIGHTS) == [
        *[(A, B, 3), (A, C, 4), (B, A, 3), (C, A, 4)],
        *[(A, B, 2), (B, A, 1), (C, A, 4)],
    ]


def test_node_properties_and_schema(database):
    database.run(
        "CALL gds.graph.project('g', {Person: {properties: {age: {defaultValue: 0}, tags: {}}}, "
        "Book: {properties: 'price'}}, 'READ', {relationshipProperties: 'pages'})"
    )
    assert database.tuples(VALUES, key="age") == [(A, 16), (B, 18), (C, 0)]
    assert database.tuples(VALUES, key="tags") == [(A, [1, 2]), (B, [2]), (C, None)]
    assert database.tuples(VALUES, key="price") == [(X, 9.5), (Y, 3.0)]
    assert database.tuples(
        "MATCH (n) WHERE n.name IN ['a', 'x'] RETURN gds.util.nodeProperty('g', n, 'price')"
    ) == [(None,), (9.5,)]
    schema = database.one("CALL gds.graph.list('g')")["schemaWithOrientation"]
    assert {label: list(keys) for label, keys in schema["nodes"].items()} == {
        "Person": ["age", "tags"],
        "Book": ["price"],
    }
    assert schema["relationships"]["READ"]["direction"] == "DIRECTED"
    assert math.isnan(database.tuples(WEIGHTS.replace("'p'", "'pages'"))[2][2])


def test_a_projection_is_a_picture_of_its_moment(database):
    database.run("CALL gds.graph.project('g', 'Person', 'KNOWS')")
    database.run("MATCH (n {name: 'c'}) DETACH DELETE n CREATE (:Person)")
    assert database.values("degree") == {A: 2, B: 1, C: 0}
    assert database.call("degree.write", writeProperty="d")[0]["nodePropertiesWritten"] == 2
    assert database.tuples(
        "CALL gds.degree.stream('g') YIELD nodeId RETURN gds.util.asNode(nodeId).d"
    ) == [(2.0,), (1.0,), (None,)]
    assert database.tuples(
        "RETURN gds.util.asNode(0).name, size(gds.util.asNodes([0, 2, -1, 99]))"
    ) == [("a", 1)]


def test_mutated_results_feed_the_next_algorithm(database):
    database.run("CALL gds.graph.project('g', ['Person', 'Book'], ['KNOWS', 'READ'])")
    people = {"nodeLabels": ["Person"]}
    database.call("degree.mutate", mutateProperty="d", **people)
    assert database.tuples(VALUES, key="d") == [(A, 2), (B, 1), (C, 0)]
    similar = {"mutateRelationshipType": "LIKE", "mutateProperty": "p"}
    database.call("knn.mutate", nodeProperties="d", topK=1, **similar, **people)
    database.call(
        "graph.relationships.toUndirected",
        relationshipType="LIKE",
        mutateRelationshipType="BOTH",
        aggregation="MAX",
    )
    assert database.values("degree", relationshipTypes=["BOTH"]) == {A: 1, B: 2, C: 1, X: 0, Y: 0}
    database.run("CALL gds.graph.nodeProperties.write('g', [{d: 'degree'}])")
    database.run("CALL gds.graph.relationship.write('g', 'LIKE', 'p')")
    assert database.tuples("MATCH (n)-[r:LIKE]->() RETURN n.degree, r.p") == [
        (2, 0.5),
        (1, 0.5),
        (0, 0.5),
    ]
    assert database.one("CALL gds.graph.nodeProperties.drop('g', 'd')")["propertiesRemoved"] == 3
    assert (
        database.one("CALL gds.graph.relationships.drop('g', 'LIKE')")["deletedRelationships"] == 3
    )
    schema = database.one("CALL gds.graph.list()")["schema"]
    assert (schema["nodes"]["Person"], [*schema["relationships"]]) == (
        {},
        ["KNOWS", "READ", "BOTH"],
    )


def test_seeds_name_components_and_join_them():
    database = Database(
        "CREATE ({s: 7})-[:R]->({s: 5}), ({s: 9}), ({s: 9})-[:R]->(), ()",
        "CALL gds.graph.project('g', '*', '*', {nodeProperties: 's'})",
    )
    *seeded, new = database.values("wcc", seedProperty="s").values()
    assert seeded == [5, 5, 9, 9, 9] and new > 9
    found = database.values("wcc", seedProperty="s", consecutiveIds=True)
    assert list(found.values()) == [0, 0, 1, 1, 1, 2]


def test_a_seed_must_leave_ids_for_the_components():
    def components(seed):
        project = "CALL gds.graph.project('g', '*', '*', {nodeProperties: 's'})"
        database = Database(f"CREATE ({{s: {seed}}}), ({{s: 3}}), ()", project)
        return list(database.values("wcc", seedProperty="s").values())

    assert components(2**63 - 4) == [2**63 - 4, 3, 2**63 - 1]
    with pytest.raises(GraphError, match="Use smaller seeds"):
        components(2**63 - 3)


def test_one_statement_projects_computes_writes_and_drops(database):
    assert database.tuples(
        "MATCH (a:Person)-->(b) WITH gds.graph.project('g', a, b) AS g "
        "CALL gds.degree.stream(g.graphName) YIELD nodeId, score "
        "WITH gds.util.asNode(nodeId) AS n, score SET n.d = score WITH sum(score) AS total "
        "CALL gds.graph.drop('g') YIELD graphName RETURN total, gds.graph.exists(graphName)"
    ) == [(6.0, False)]
    assert database.tuples("MATCH (n {name: 'a'}) RETURN n.d") == [(4.0,)]


@pytest.mark.parametrize("chunk_rows", [1, 2, 2048])
def test_cypher_projection(database, chunk_rows):
    database.limits = {"chunk_rows": chunk_rows}
    database.run(
        "MATCH (s) OPTIONAL MATCH (s)-[r]->(t) WITH gds.graph.project('g', s, t, {"
        "sourceNodeLabels: labels(s), targetNodeLabels: labels(t), relationshipType: type(r), "
        "sourceNodeProperties: s {.price, .tags}, targetNodeProperties: t {.price, .tags}, "
        "relationshipProperties: {p: coalesce(r.pages, r.w, 0)}}, "
        "{undirectedRelationshipTypes: ['READ']}) AS unused RETURN 1"
    )
    settings = {"relationshipWeightProperty": "p"}
    assert database.values("degree", **settings) == {A: 51, B: 2, C: 0, X: 46, Y: 0}
    assert database.values("degree", nodeLabels=["Person"], **settings) == {A: 5, B: 2, C: 0}
    assert database.tuples(VALUES, key="price")[3:] == [(X, 9.5), (Y, 3)]
    assert database.tuples(VALUES, key="tags")[:3] == [(A, [1, 2]), (B, [2]), (C, None)]


def test_cypher_projections_of_integers_of_groups_and_of_no_rows(database):
    made = database.run(
        "UNWIND [['g', 42, 84], ['h', 1, null], ['g', 13, 84]] AS r "
        "RETURN r[0] AS name, gds.graph.project(r[0], r[1], r[2]).nodeCount AS nodes"
    )
    assert made == [{"name": "g", "nodes": 3}, {"name": "h", "nodes": 1}]
    assert database.values("degree") == {13: 1, 42: 1, 84: 0}
    with pytest.raises(GraphError, match="projected from integers"):
        database.call("degree.write", writeProperty="d")
    assert database.tuples("MATCH (n:No) RETURN gds.graph.project('i', n, null)") == [(None,)]
    assert len(database.run("CALL gds.graph.drop(['g', 'h', 'i'], false)")) == 2


def test_projections_in_batches(database):
    assert database.tuples(
        "UNWIND ['g', 'h'] AS name CALL (name) { MATCH (n) "
        "RETURN gds.graph.project(name, n).nodeCount AS nodes } IN TRANSACTIONS RETURN nodes"
    ) == [(5,), (5,)]
    with pytest.raises(GraphError, match="in a query with CALL IN TRANSACTIONS"):
        database.run(
            "MATCH (n) WITH gds.graph.project('i', n) AS i CALL (i) { CREATE () } IN TRANSACTIONS"
        )


@pytest.mark.parametrize("key", ["sourceNodeProperties", "relationshipProperties"])
def test_a_node_is_no_number(database, key):
    with pytest.raises(GraphError, match=r"`k` cannot be projected.* one is Node"):
        database.run(f"MATCH (a)-->(b) RETURN gds.graph.project('g', a, b, {{{key}: {{k: a}}}})")


def test_projection_by_two_queries(database):
    query = "CALL gds.graph.project.cypher('g', $nodes, $links, $c)"
    given = {
        "nodes": "MATCH (n:Person) WHERE n.age > $age RETURN id(n) AS id, n.age AS age",
        "links": "MATCH (a)-[r:KNOWS]->(b) RETURN id(a) AS source, id(b) AS target, r.w AS p",
    }
    with pytest.raises(GraphError, match="validateRelationships"):
        database.run(query, **given, c={"parameters": {"age": 1}})
    database.run(query, **given, c={"parameters": {"age": 1}, "validateRelationships": False})
    assert database.tuples(WEIGHTS) == [(A, B, 1), (B, A, 2)]
    assert database.tuples(VALUES, key="age") == [(A, 16), (B, 18)]


def test_paths_have_virtual_relationships(database):
    database.run("CALL gds.graph.project('g', '*', {KNOWS: {properties: 'w'}})")
    assert database.tuples(
        "MATCH (s {name: 'b'}), (t:Person) CALL gds.shortestPath.dijkstra.stream('g', "
        "{sourceNode: s, targetNode: t, relationshipWeightProperty: 'w'}) YIELD path "
        "RETURN [n IN nodes(path) | n.name], [r IN relationships(path) | r.cost], length(path)"
    ) == [(["b", "a"], [2], 1), (["b"], [], 0), (["b", "a", "c"], [2, 4], 2)]
    written = {"writeRelationshipType": "P", "writeNodeIds": True, "writeCosts": True}
    database.call("shortestPath.dijkstra.write", sourceNode=B, targetNode=C, **written)
    assert database.one("MATCH ()-[r:P]->() RETURN properties(r) AS p")["p"] == {
        "totalCost": 2.0,
        "nodeIds": [B, A, C],
        "costs": [0.0, 1.0, 2.0],
    }


def test_projections_belong_to_their_users(database):
    for user, label in (("ann", "Person"), ("bob", "Book")):
        database.caller = StatementCaller(user, administers=False)
        assert database.tuples("RETURN gds.graph.exists('g')") == [(False,)]
        assert database.run("CALL gds.graph.drop('g', false)") == []
        database.run(f"CALL gds.graph.project('g', '{label}', '*')")
    assert database.one("CALL gds.graph.list()")["nodeCount"] == 2
    with pytest.raises(GraphError, match="Only administrators"):
        database.values("degree", username="ann")
    database.caller = StatementCaller("root", administers=True)
    assert len(database.run("CALL gds.graph.list()")) == 2
    with pytest.raises(GraphError, match="'ann', 'bob' each have"):
        database.values("degree")
    assert list(database.values("degree", username="ann")) == [A, B, C]
    database.run("CALL gds.graph.drop('g', true, '', 'ann')")
    assert list(database.values("degree")) == [X, Y]


def test_a_projection_has_what_its_user_sees_and_is_refused_after_a_denial(database):
    database.run("CALL gds.graph.project('before', '*', '*')")
    denied = privileges("TRAVERSE", labels=["Book"], types=(), denied=True)
    denied |= privileges("READ", keys=["age"], denied=True)
    database.limits = {"restrictions": restrictions_of(privileges("MATCH") | denied)}
    database.run(
        "CALL gds.graph.project('g', '*', '*', {nodeProperties: {age: {defaultValue: 0}}})"
    )
    assert database.values("degree") == {A: 2, B: 1, C: 0}
    assert database.tuples(VALUES, key="age") == [(A, 0), (B, 0), (C, 0)]
    assert database.tuples("RETURN gds.util.asNode($id)", id=X) == [(None,)]
    with pytest.raises(GraphError, match="other privileges"):
        database.values("degree", "before")
    with pytest.raises(GraphError, match="not allowed"):
        database.call("degree.write", writeProperty="d")
    assert len(database.run("CALL gds.graph.drop('before')")) == 1


@pytest.fixture(scope="module")
def projected():
    return Database(
        LIBRARY,
        "CALL gds.graph.project('g', '*', 'READ', {nodeProperties: ['age', 'tags'], "
        "relationshipProperties: 'pages'})",
        "MATCH (n:Person) WITH n LIMIT 1 DETACH DELETE n",
    )


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("graph.project('g', '*', '*')", "A graph with name 'g' already exists"),
        ("graph.project(' ', '*', '*')", "not blank"),
        ("graph.project(null, '*', '*')", "name of a graph"),
        ("graph.project('h', 'Persn', '*')", "label `Persn` was not found"),
        ("graph.project('h', [], '*')", "node projection is empty"),
        ("graph.project('h', 3, '*')", "a string, a list or a map"),
        ("graph.project('h', '*', '*', {nodeProperties: 'name'})", "`name`.* one is String"),
        ("graph.project('h', '*', '*', {nodeProperties: 'nme'})", "`nme` was not found"),
        ("graph.project('h', '*', '*', {nodeProperties: {tags: {defaultValue: 1}}})", "a number"),
        ("graph.project('h', '*', {READ: {orientation: 'BOTH'}})", "one of 'NATURAL'"),
        ("graph.project('h', 'Book', 'READ', {validateRelationships: true})", "not projected"),
        ("graph.drop('h')", "Graph with name `h` does not exist on database `neo4j`"),
        ("pageRank.stream('g', {maxIteration: 3})", "Did you mean `maxIterations`"),
        ("pageRank.stream('g', {maxIterations: 0})", "at least 1"),
        ("pageRank.stream('g', {scaler: 'Best'})", "one of NONE, MINMAX"),
        ("pageRank.stream('g', {sourceNodes: [99]})", "id 99 in `sourceNodes`"),
        ("pageRank.stream('g', {nodeLabels: ['Person']})", "no node label `Person`"),
        ("pageRank.stream('g', {relationshipWeightProperty: 'w'})", "`w`. It has `pages`"),
        ("pageRank.write('g')", "needs a value for the configuration key `writeProperty`"),
        ("pageRank.mutate('g', {mutateProperty: 'age'})", "`age` already exists"),
        ("louvain.stream('g', {relationshipWeightProperty: 'pages'})", "with a `defaultValue`"),
        ("louvain.stream('g', {seedProperty: 'tags'})", "has lists"),
        ("knn.stream('g', {nodeProperties: 'age'})", "id 2 has no value for `age`"),
        ("knn.stream('g', {nodeProperties: 'age', randomJoins: 3})", "support the option `randomJ"),
        ("shortestPath.dijkstra.stream('g', {sourceNode: 1})", "`targetNode`"),
        ("node2vec.stream('g')", "no procedure with the name `gds.node2vec.stream`.*nearest name"),
        ("beta.leiden.write('g')", "nearest name is `gds.leiden.write`"),
        ("pagerank.stream('g')", "nearest name is `gds.pageRank.stream`"),
    ],
)
def test_what_is_refused(projected, call, message):
    with pytest.raises(GraphError, match=message):
        projected.run(f"CALL gds.{call}")


@pytest.mark.parametrize("algorithm", GDS_ALGORITHMS, ids=lambda each: each.name)
def test_any_value_of_any_option_gives_a_result_or_an_error_for_the_client(algorithm):
    database = Database("CREATE (n:N {v: 1})-[:R {v: 1}]->(n), (:E {v: 1}), (:F {v: 1})")
    database.run("MATCH (n:F) DELETE n")
    database.run("CALL gds.graph.project('g', {N: {properties: 'v'}}, {R: {properties: 'v'}})")
    database.run("CALL gds.graph.project('empty', {F: {properties: 'v'}}, [])")
    needed = {"nodeProperties": "v", "embeddingDimension": 2, "k": 1}
    known = [each.name for each in algorithm.options]
    usual = {key: needed.get(key, 0) for key in known if key in (*algorithm.required, "targetNode")}
    mode = f"{algorithm.name}.{'stats' if algorithm.statistics else 'stream'}"
    assert database.call(mode, **usual) or algorithm.form is AlgorithmResult
    assert not algorithm.statistics or database.call(mode, "empty", **usual)
    for key in known:
        for value in (-1, 2**62, 1e308, math.nan, "v", [], [[]], [None], {"v": 1}, True):
            try:
                database.call(mode, **usual | {key: value})
            except GraphError as error:
                assert error.code.startswith(("Neo.ClientError", "Neo.TransientError")), error


@pytest.mark.not_randomized
def test_unpacked_projections_count_against_the_budget():
    database = Database("UNWIND range(1, 20000) AS i CREATE (n)-[:R]->(n)")
    database.run("CALL gds.graph.project('g', '*', '*')")
    database.limits = {"memory_bytes_max": 200_000}
    with pytest.raises(LimitError, match="memory"):
        database.call("degree.stats")
    database.limits = {"memory_bytes_max": 4_000_000}  # which 40 runs together would exceed
    rows = "UNWIND range(1, 40) AS i CALL gds.degree.stats('g') YIELD computeMillis RETURN i"
    assert len(database.run(rows)) == 40


def test_gds_list_and_show_procedures_agree(database):
    listed = database.run("CALL gds.list()")
    shown = database.tuples("SHOW PROCEDURES YIELD name WHERE name STARTS WITH 'gds.'")
    assert [(row["name"],) for row in listed if row["type"] == "procedure"] == shown
    assert {"gds.version", "gds.graph.project"} < {
        r["name"] for r in listed if r["type"] == "function"
    }


@pytest.mark.parametrize(
    ("text", "only_catalog", "reads_nothing"),
    [
        ("CALL gds.graph.drop('g')", True, True),
        ("MATCH (a)-->(b) RETURN gds.graph.project('g', a, b)", True, True),
        ("CALL gds.wcc.write('g', {writeProperty: 'c'})", False, True),
        ("MATCH (a) SET a.x = 1 RETURN gds.graph.project('g', a)", False, False),
        ("CALL gds.graph.drop('g') YIELD graphName CREATE (:G)", False, False),
        (
            "CALL gds.graph.drop('g') YIELD graphName CALL apoc.create.node([], {}) YIELD node "
            "RETURN 1",
            False,
            False,
        ),
    ],
)
def test_which_statements_change_only_the_catalog_or_hold_no_write_back(
    text, only_catalog, reads_nothing
):
    prepared = ENGINE.prepare(text)
    found = read_set_of(prepared)
    assert (prepared.kind, prepared.only_catalog) == ("write", only_catalog)
    assert (not (found.everything or found.given or found.labels)) == reads_nothing
