"""Expressions where a plan is around them: filters, grouping, EXPLAIN."""

import math
from itertools import count

import pytest
from neo4j.time import DateTime

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import CypherTypeError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized


def test_in_whole_queries():
    graph = Graph("CREATE (:A {x: 1}), (:A {x: 'a'}), (:A {x: 7}), (:A)")
    assert graph.column("MATCH (n:A) WHERE n.x IS :: INTEGER NOT NULL RETURN n.x") == [1, 7]
    grouped = "MATCH (n:A) RETURN CASE n.x WHEN > 5 THEN 'high' WHEN IS NULL THEN 'none' END AS c"
    assert graph.run(grouped + ", count(*) ORDER BY c") == [("high", 1), ("none", 1), (None, 2)]
    assert graph.value("MATCH (n:A) RETURN CASE count(*) WHEN > 3 THEN sum(size([n])) END") == 4
    assert graph.value("MATCH (inf:A {x: 7}) RETURN inf.x") == 7
    assert graph.column("UNWIND [INF, 1.5] AS nan RETURN nan") == [math.inf, 1.5]
    assert graph.column("CALL db.labels() YIELD label AS inf RETURN inf") == ["A"]
    plan = graph.result("EXPLAIN MATCH (n:A) WHERE n.x IS NOT :: LIST<INT> RETURN n").plan
    assert "n.x IS NOT :: LIST<INTEGER>" in str(plan)


def test_vectors_in_columns_and_alone_agree():
    graph = Graph("UNWIND range(1, 50) AS i CREATE (:V {v: [i, 1.5, i % 7], i: i})")
    for name in ("cosine", "euclidean"):
        text = f"vector.similarity.{name}(n.v, $q)"
        rows = graph.run(f"MATCH (n:V) RETURN n.v, {text}", q=[1, 2, 3])
        alone = [
            graph.value(f"RETURN vector.similarity.{name}($v, [1, 2, 3])", v=v) for v, _ in rows
        ]
        assert [similarity for _, similarity in rows] == alone


def test_degrees():
    graph = Graph("CREATE (a:A)-[:R]->(:B)-[:R]->(:C), (a)-[:S]->(a)")
    text = "MATCH (n) RETURN degree(n), inDegree(n), outDegree(n) ORDER BY labels(n)"
    assert graph.run(text) == [(2, 1, 2), (2, 1, 1), (1, 1, 0)]
    assert graph.column("OPTIONAL MATCH (n:None) RETURN degree(n)") == [None]
    text = "MATCH (n:B) CREATE (n)-[:T]->(:D) RETURN degree(n)"
    assert [graph.value(text) for _ in range(2)] == [3, 4]


def test_show_functions():
    graph = Graph()
    result = graph.result("SHOW FUNCTIONS")
    assert result.fields == ("name", "category", "description")
    rows = result.rows()
    assert ("abs", "Numeric", "The absolute value.") in rows
    assert len(rows) > 140
    assert graph.result("SHOW ALL FUNCTIONS YIELD *").fields[3:5] == ("signature", "isBuiltIn")
    text = "SHOW BUILT IN FUNCTIONS YIELD name, aggregating ORDER BY name DESC LIMIT 3"
    last = ["zoned_time", "zoned_datetime", "vector_norm"]
    assert graph.column(text + " RETURN name") == last
    text = "SHOW FUNCTION EXECUTABLE BY CURRENT USER YIELD name AS f, argumentDescription AS a"
    assert graph.run(text + " WHERE f = 'left' RETURN [x IN a | x.type]") == [
        (["STRING", "INTEGER"],)
    ]
    assert graph.run("SHOW FUNCTIONS WHERE name = 'percentileCont'")[0][1] == "Aggregating"
    everybody = "SHOW FUNCTIONS EXECUTABLE BY somebody YIELD name"
    assert graph.run(everybody) == graph.run("SHOW FUNCTIONS YIELD name")
    own = "SHOW USER DEFINED FUNCTIONS WHERE NOT name CONTAINS '.'"
    assert graph.run(own) == []
    assert graph.column(
        "SHOW FUNCTIONS YIELD name, deprecatedBy WHERE deprecatedBy = 'elementId'"
    ) == ["id"]


def test_clocks_of_a_transaction_and_its_statements():
    graph = Graph()
    times = iter([DateTime(2024, 1, 1, 10), DateTime(2024, 1, 1, 11)])
    begun = DateTime(2024, 1, 1, 9)
    transaction = graph.transaction(now=begun, clock=lambda: next(times))
    text = "RETURN datetime.transaction().hour, datetime.statement().hour, time().hour"
    rows = [transaction.run(graph.engine.prepare(text)).rows() for _ in range(2)]
    assert rows == [[(9, 10, 10)], [(9, 11, 11)]]
    assert graph.value("RETURN datetime.transaction() = datetime.realtime()") is True


@pytest.mark.parametrize(
    "reading",
    ["datetime.realtime().epochMillis", "time.realtime().second", "apoc.date.currentTimestamp()"],
)
def test_the_real_time_goes_on_within_a_statement(reading):
    graph = Graph()
    seconds = count()
    limits = QueryLimits(real_time=lambda: next(seconds) * 10**9)
    for text in (f"UNWIND [1, 2] AS i RETURN {reading}", f"RETURN {reading} AS a, {reading} AS b"):
        rows = graph.transaction(limits=limits).run(graph.engine.prepare(text)).rows()
        assert len({value for row in rows for value in row}) == 2


def test_long_sums_are_legal_and_go_from_left_to_right() -> None:
    graph = Graph("UNWIND range(1, 9) AS i CREATE (:N {i: i, s: 's' + i})")
    ones = " + 1" * 3000
    assert graph.run(f"RETURN 1{ones}, 1{ones} + 'a' + 1 + 1, 1{ones} * 2") == [
        (3001, "3001a11", 3002)
    ]
    assert graph.run("RETURN 2" + " * 3 % 5" * 500 + ", 0.5" + " - 1" * 500) == [(2, -499.5)]
    text = " + n.i - 1" * 200
    assert graph.run(f"MATCH (n:N) WHERE 0{text} > 1000 RETURN sum(n.i{text})") == [(4_224,)]
    rows = graph.run("MATCH (n:N {i: 2}) RETURN n.s" + " || n.s" * 300)
    assert rows == [("s2" * 301,)]
    assert graph.run("MATCH (n:N) RETURN count(*)" + " + count(n)" * 300) == [(301 * 9,)]
    with pytest.raises(CypherTypeError, match="subtract"):
        graph.run("MATCH (n:N) RETURN n.i" + " + 1" * 300 + " - n.s")
