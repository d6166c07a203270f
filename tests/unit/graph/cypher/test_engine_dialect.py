"""Texts that mean two things, by the operators and by generated code.

Memgraph's values are those of its manual: "Functions", "Data types" and "Time to live".
"""

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph, answer_to

pytestmark = pytest.mark.randomized

NOW_MS = 1_715_949_000_000
WRONG = "! Neo.ClientError.Statement.ArgumentError"
LAP = "duration({hour: 26, minute: 3})"
# An expression, Neo4j's value, and Memgraph's.
CASES = [
    ("timestamp()", NOW_MS, NOW_MS * 1000),
    ("timestamp(duration({hour: 11, minute: 25}))", 41_100_000, 41_100_000_000),
    ("timestamp(LocalDateTime('2024-07-15T14:15:00'))", 1721052900000, 1721052900000000),
    ("timestamp(datetime('1970-01-01T01:00:01.000002+01:00'))", 1000, 1_000_002),
    ("timestamp(date('1969-12-31'))", -86_400_000, -86_400_000_000),
    ("timestamp(date('+10000-01-01'))", 253_402_300_800_000, 253_402_300_800_000_000),
    ("timestamp(localTime('00:01'))", 60_000, 60_000_000),
    ("timestamp(null)", None, None),
    ("timestamp(duration('P1M'))", WRONG, WRONG),
    (
        "[x IN [-1.5, 1.5, -0.4, -2.5, 0.49999999999999994, 3] | round(x)]",
        [-1.0, 2.0, 0.0, -2.0, 0.0, 3.0],
        [-2.0, 2.0, 0.0, -3.0, 0.0, 3.0],
    ),
    ("round(-1.25, 1)", -1.3, -1.3),
    ("valueType(42)", "INTEGER NOT NULL", "INTEGER"),
    ("valueType(['a'])", "LIST<STRING NOT NULL> NOT NULL", "LIST"),
    ("valueType(localdatetime())", "LOCAL DATETIME NOT NULL", "LOCAL_DATE_TIME"),
    ("valueType(null)", "NULL", "NULL"),
    (
        "[toBoolean('T'), toBooleanOrNull('f'), toBoolean('true')]",
        [None, None, True],
        [True, False, True],
    ),
    ("toBooleanList(['t', 'x', 0, 1.5])", [None, None, False, None], [True, None, False, None]),
    (f"[{LAP}.day, {LAP}.hour, {LAP}.minute]", [0, 26, 1563], [1, 2, 123]),
    ("duration({hour: 24}) = duration({day: 1})", False, True),
    ("toString(duration({day: 1, hour: -25}))", "P1DT-25H", "PT-1H"),
    ("date('2024-01-03') - date('2024-01-01') > duration('PT47H')", None, True),
    ("-duration('PT1H') < duration('PT0S') <= duration('PT0.000001S')", None, True),
    ("duration('P1M') < duration('P40D')", None, None),
    ("1 < duration('P1D')", None, None),
    ("localTime('T22:10:32.300600').microsecond", 300_600, 600),
    (
        "[{microsecond: 1234}.microsecond, duration('PT1S').microsecond]",
        [1234, 10**6],
        [1234, 10**6],
    ),
    ("toString(localTime({minute: 15, millisecond: 3}))", WRONG, "00:15:00.003"),
]


def graph_in(memgraph, policy=NEVER):
    graph = Graph()
    graph.engine = Engine()
    graph.engine.memgraph, graph.engine.code_generation = memgraph, policy
    return graph


@pytest.mark.parametrize("policy", [NEVER, ALWAYS], ids=["operators", "generated"])
@pytest.mark.parametrize(("expression", "neo4j", "memgraph"), CASES)
def test_each_dialect_has_its_meaning(expression, neo4j, memgraph, policy):
    for graph, prefix, value in (
        (graph_in(False, policy), "", neo4j),
        (graph_in(True, policy), "", memgraph),
        (graph_in(True, policy), "CYPHER 5 ", neo4j),
    ):
        wanted = value if value == WRONG else repr([[value]])
        assert answer_to(graph, f"{prefix}RETURN {expression}") == wanted


def test_statements_in_strings_have_the_dialect():
    graph = graph_in(True)
    graph.run(
        "CALL apoc.periodic.iterate('RETURN round(-1.5) AS a', 'CREATE ({a:a, b:round(-2.5)})', {})"
    )
    assert graph.run("MATCH (n) RETURN n.a, n.b") == [(-2.0, -3.0)]
    inner = "CALL apoc.cypher.run('RETURN timestamp() AS t', {}) YIELD value RETURN value.t"
    assert graph.value(inner) == NOW_MS * 1000


def test_a_property_may_be_called_microsecond():
    graph = graph_in(True)
    graph.run("CREATE (n {a: 1}) SET n.microsecond = 1234 SET n.b = n.microsecond REMOVE n.a")
    assert graph.run("MATCH (n) WHERE n.microsecond = 1234 RETURN n.b") == [(1234,)]
    graph.run("MATCH (n) REMOVE n.microsecond")
    assert graph.value("MATCH (n) RETURN keys(n)") == ["b"]


def test_show_has_memgraphs_columns_unless_it_names_neo4js():
    graph = graph_in(True)
    graph.run("CREATE INDEX ON :A(b)")
    graph.run("CREATE CONSTRAINT ON (n:A) ASSERT EXISTS (n.c)")
    assert graph.run("SHOW INDEXES") == graph.run("SHOW INDEX INFO") != []
    assert graph.run("SHOW CONSTRAINTS") == graph.run("SHOW CONSTRAINT INFO") != []
    assert graph.run("SHOW INDEXES YIELD labelsOrTypes") == [(["A"],)]


@pytest.mark.parametrize("call", ["round('a')", "round()", "timestamp(1, 2)", "timestamp('a')"])
def test_errors_are_those_of_the_other_dialect(call):
    messages = []
    for memgraph in (False, True):
        with pytest.raises(GraphError) as caught:
            graph_in(memgraph).run(f"RETURN {call}")
        messages.append(str(caught.value))
    assert messages[0] == messages[1]
