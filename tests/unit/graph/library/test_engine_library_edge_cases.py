"""Built-in functions and procedures give the right answers for unusual arguments."""

import math

import pytest

from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized


def value_of(graph, statement):
    [[value]] = graph.run(statement)
    return value


@pytest.mark.parametrize("what", ["label", "type", "nodeProperty", "typeProperty"])
def test_renaming_to_the_same_name_loses_nothing(what):
    graph = Graph("CREATE (:A {A: 1})-[:A {A: 2}]->()")
    graph.run(f"CALL apoc.refactor.rename.{what}('A', 'A')")
    assert value_of(graph, "MATCH (n:A)-[r:A]->() RETURN n.A + r.A") == 3


def test_unflatten_leaves_its_argument_unchanged():
    statement = "UNWIND [{b: {c: 1}}] AS m RETURN [apoc.map.unflatten({a: m, `a.b.d`: 2}), m]"
    assert value_of(Graph(), statement) == [{"a": {"b": {"c": 1, "d": 2}}}, {"b": {"c": 1}}]


@pytest.mark.parametrize(
    ("call", "wanted"),
    [
        ("sigmoid(-1000)", 0.0),
        ("cosh(-1000)", math.inf),
        ("sinh(-1000)", -math.inf),
        ("sech(1000)", 0.0),
        ("sech(-1000)", 0.0),
        ("csch(-1000)", -0.0),
        ("coth(1e-20)", 1e20),
    ],
)
def test_math_of_extreme_arguments(call, wanted):
    assert repr(value_of(Graph(), f"RETURN apoc.math.{call}")) == repr(wanted)


@pytest.mark.parametrize("compression", ["NONE", "GZIP"])
def test_decompress_reads_only_the_given_charset(compression):
    def read(written, charset):
        data = f"apoc.util.compress('é', {{compression: '{compression}', charset: '{written}'}})"
        config = f"{{compression: '{compression}', charset: '{charset}'}}"
        return value_of(Graph(), f"RETURN apoc.util.decompress({data}, {config})")

    assert read("ISO-8859-1", "ISO-8859-1") == "é"
    with pytest.raises(GraphError, match="is not known"):
        read("UTF-8", "unknown")
    with pytest.raises(GraphError, match="ascii"):
        read("UTF-8", "ASCII")


@pytest.mark.parametrize("pattern", ["(x:A)", "()-[x:A]-()"])
def test_the_index_of_a_key_shows_the_statement_of_its_constraint(pattern):
    graph = Graph(f"CREATE CONSTRAINT k FOR {pattern} REQUIRE x.id IS KEY")
    shown = "SHOW INDEXES YIELD name, createStatement WHERE name = 'k' RETURN createStatement"
    assert value_of(graph, shown) == value_of(graph, "SHOW CONSTRAINTS YIELD createStatement")


def test_a_fractional_edit_distance_is_rounded_down():
    graph = Graph("CREATE (:A {t: 'quack'}), (:A {t: 'quark'})")
    graph.run("CREATE FULLTEXT INDEX f FOR (n:A) ON EACH [n.t]")
    search = "CALL db.index.fulltext.queryNodes('f', 'quick~1.5') YIELD node RETURN node.t"
    assert value_of(graph, search) == "quack"


def test_a_vector_keeps_its_type_beside_null():
    graph, start = Graph(), "CYPHER 25 WITH vector([1, 2], 2, INTEGER8) AS v RETURN"
    wanted = "LIST<VECTOR<INTEGER8 NOT NULL>(2)> NOT NULL"
    assert value_of(graph, f"{start} valueType([v, null])") == wanted
    assert value_of(graph, f"{start} valueType([[v], [v, null]])") == f"LIST<{wanted}> NOT NULL"


def test_the_error_for_a_predicate_names_the_value_that_is_not_boolean():
    graph = Graph("CREATE (:A), (:A {x: 7})")
    with pytest.raises(GraphError, match="got 7"):
        graph.run("MATCH (n:A) WHERE n.x RETURN n")


def test_memgraphs_validation_does_not_fail_for_a_row_that_the_match_excludes():
    graph = Graph("CREATE (:A {x: 1})-[:R]->(), (:A {x: 2})")
    graph.run("UNWIND range(1, 30) AS i CREATE ()-[:R]->()")
    match = "MATCH (n:A)-[:R]->(b) WHERE mgps.validate_predicate(n.x = 2, 'no', [])"
    assert value_of(graph, f"{match} RETURN n.x") == 1
