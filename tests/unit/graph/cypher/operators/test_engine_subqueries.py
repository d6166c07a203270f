"""CALL { }, FOREACH, COLLECT { }, FINISH: what they give, by table; and that chunks do not show."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rayft.graph.errors import CypherError, CypherTypeError, GraphError
from tests.unit.graph.engine_support import Graph, plain

pytestmark = pytest.mark.extended(needs="generated cases")

_SCRIPT = (
    "CREATE INDEX FOR (n:P) ON (n.id)",
    "UNWIND range(1, 4) AS i CREATE (:P {id: i, v: i * 10})",
    "MATCH (a:P), (b:P) WHERE a.id < b.id CREATE (a)-[:K {w: a.id + b.id}]->(b)",
)


@pytest.fixture(scope="module")
def people() -> Graph:
    return Graph(*_SCRIPT)


READS: list[tuple[str, list[Any]]] = [
    # what is seen of outside
    ("CALL { RETURN 1 AS x } RETURN x", [[1]]),
    ("CALL () { RETURN 1 AS x } RETURN x", [[1]]),
    ("UNWIND [1, 2] AS x CALL { WITH x RETURN x + 1 AS y } RETURN x, y", [[1, 2], [2, 3]]),
    ("UNWIND [1, 2] AS x CALL { WITH * RETURN x + 1 AS y } RETURN x, y", [[1, 2], [2, 3]]),
    ("UNWIND [1, 2] AS x CALL (x) { RETURN x + 1 AS y } RETURN x, y", [[1, 2], [2, 3]]),
    ("UNWIND [1, 2] AS x CALL (*) { RETURN x + 1 AS y } RETURN x, y", [[1, 2], [2, 3]]),
    ("WITH 1 AS x CALL { WITH 2 AS x RETURN x AS y } RETURN x, y", [[1, 2]]),
    ("WITH 1 AS x, 2 AS y CALL (x) { WITH 3 AS z RETURN x + z AS s } RETURN s", [[4]]),
    ("WITH 1 AS x, 2 AS y CALL { WITH y WITH y * 2 AS z RETURN z } RETURN x, y, z", [[1, 2, 4]]),
    # a variable that is not imported may be bound anew
    ("WITH 1 AS n CALL { MATCH (n:P) RETURN max(n.id) AS m } RETURN n, m", [[1, 4]]),
    # rows: multiplied, lost, kept
    ("UNWIND [1, 2] AS x CALL (x) { UNWIND range(1, x) AS y RETURN y } RETURN x, y",
     [[1, 1], [2, 1], [2, 2]]),
    ("UNWIND [1, 2] AS x CALL (x) { UNWIND [] AS y RETURN y } RETURN x", []),
    ("UNWIND [1, 2] AS x OPTIONAL CALL (x) { UNWIND range(2, x) AS y RETURN y } RETURN x, y"
     " ORDER BY y",
     [[2, 2], [1, None]]),
    ("UNWIND [1, 2] AS x OPTIONAL CALL () { UNWIND [] AS y RETURN y } RETURN x, y",
     [[1, None], [2, None]]),
    ("UNWIND [1, 2] AS x CALL () { MATCH (n:P) RETURN n.id AS i } RETURN x, sum(i)",
     [[1, 10], [2, 10]]),
    ("OPTIONAL CALL db.labels() YIELD label RETURN label", [["P"]]),
    ("UNWIND [] AS x CALL (x) { RETURN 1 AS y } RETURN y", []),
    # patterns and subqueries inside reduce()
    ("MATCH (n:P) RETURN n.id, reduce(s = 0, i IN [1, 2] | s + i * COUNT { (n)-->({id: i + 2}) })",
     [[1, 3], [2, 3], [3, 2], [4, 0]]),
    ("MATCH (n:P) RETURN n.id, reduce(s = 0, i IN [1, 2] | s + reduce(t = i, i IN [i, 3] |"
     " t * i + COUNT { (n)-->() }))", [[1, 39], [2, 31], [3, 23], [4, 15]]),
    ("MATCH (n:P) WHERE allReduce(s = 0, i IN [1, 1] | s + i, s < COUNT { (n)-->() })"
     " RETURN n.id", [[1]]),
    # each outer row for itself
    ("MATCH (n:P) CALL (n) { MATCH (n)-->(m) RETURN count(m) AS c } RETURN n.id, c",
     [[1, 3], [2, 2], [3, 1], [4, 0]]),
    ("MATCH (n:P) CALL (n) { MATCH (n)-->(m) RETURN m.id AS i ORDER BY i DESC LIMIT 1 }"
     " RETURN n.id, i", [[1, 4], [2, 4], [3, 4]]),
    ("MATCH (n:P) CALL (n) { UNWIND range(1, n.id * 2) AS i WITH i SKIP 3 LIMIT 2 RETURN i }"
     " RETURN n.id, i", [[2, 4], [3, 4], [3, 5], [4, 4], [4, 5]]),
    ("MATCH (n:P) CALL (n) { MATCH (n)-->(m) RETURN m.id AS i ORDER BY i SKIP 1 LIMIT 1 }"
     " RETURN n.id, i", [[1, 3], [2, 4]]),
    ("UNWIND [1, 1] AS x CALL (x) { UNWIND [x, x] AS y RETURN DISTINCT y } RETURN x, y",
     [[1, 1], [1, 1]]),
    # UNION keeps the order of outer rows, and is distinct for each
    ("UNWIND [1, 2] AS x CALL (x) { RETURN x AS y UNION ALL RETURN -x AS y } RETURN y",
     [[1], [-1], [2], [-2]]),
    ("UNWIND [1, 1] AS x CALL { WITH x RETURN x AS y UNION WITH x RETURN x AS y } RETURN y",
     [[1], [1]]),
    ("CALL { MATCH (n:P {id: 1}) RETURN n UNION MATCH (n:P {id: 2}) RETURN n } RETURN n.id",
     [[1], [2]]),
    ("CALL { RETURN 1 AS a, 2 AS b UNION ALL RETURN 3 AS b, 4 AS a } RETURN a, b",
     [[1, 2], [4, 3]]),
    # nesting
    ("MATCH (n:P) CALL (n) { MATCH (n)-->(m) CALL (m) { MATCH (m)-->(o) RETURN count(o) AS c }"
     " RETURN sum(c) AS s } RETURN n.id, s", [[1, 3], [2, 1], [3, 0], [4, 0]]),
    ("MATCH (n:P) WHERE EXISTS { CALL (n) { MATCH (n)-->(m) RETURN count(m) AS c } WITH c"
     " WHERE c = 2 RETURN c } RETURN n.id", [[2]]),
    # whole queries in expressions
    ("MATCH (n:P) RETURN COLLECT { MATCH (n)-->(m) RETURN m.id ORDER BY m.id DESC }",
     [[[4, 3, 2]], [[4, 3]], [[4]], [[]]]),
    ("RETURN COLLECT { UNWIND [1, null] AS x RETURN x } AS l", [[[1, None]]]),
    ("MATCH (n:P {id: 1}) RETURN COLLECT { MATCH (n)-->(m) RETURN count(m) AS c } AS l", [[[3]]]),
    ("MATCH (n:P) WHERE size(COLLECT { MATCH (n)-->(m) RETURN m }) = 1 RETURN n.id", [[3]]),
    # what a subquery binds for itself is nothing that the pattern around it waits for
    ("MATCH (n:P {id: COUNT { (n)-->(m) }}) RETURN n.id", [[2]]),
    ("MATCH (n:P)-[r {w: size(COLLECT { MATCH (n)-->(o) RETURN o })}]->(m) RETURN n.id", [[1]]),
    ("MATCH (x:P {id: 3}) MATCH (n)-[* {w: COUNT { MATCH (x)<--(o) } + 1}]->(m) RETURN n.id, m.id",
     [[1, 2]]),
    ("MATCH (collect:P {id: 1}) RETURN collect {.id} AS m", [[{"id": 1}]]),
    ("MATCH (n:P) RETURN n.id, COUNT { MATCH (n)-->(m) RETURN m.id UNION RETURN 2 AS `m.id` } AS c",
     [[1, 3], [2, 3], [3, 2], [4, 1]]),
    ("MATCH (n:P) WHERE EXISTS { MATCH (n {id: 1}) RETURN n UNION MATCH (n {id: 3}) RETURN n }"
     " RETURN n.id", [[1], [3]]),
    ("MATCH (n:P) WHERE EXISTS { MATCH (n)-->(m) WITH count(m) AS c WHERE c > 1 RETURN c }"
     " RETURN n.id", [[1], [2]]),
    # an aggregate inside is none of the query around it
    ("MATCH (n:P) RETURN n.id AS i, COUNT { MATCH (n)-->(m) RETURN count(m) AS c } AS one",
     [[1, 1], [2, 1], [3, 1], [4, 1]]),
    # the other clauses
    ("MATCH (n) FINISH", []),
    ("UNWIND [3, 1, 2] AS x RETURN x ORDER BY x OFFSET 1 LIMIT 1", [[2]]),
    ("UNWIND [3, 1, 2] AS x ORDER BY x DESC SKIP 1 LIMIT 1 RETURN x", [[2]]),
    ("MATCH (n:P) ORDER BY n.v DESC LIMIT 1 MATCH (m)-->(n) OFFSET 2 RETURN count(m)", [[1]]),
    ("UNWIND [3, 1, 2] AS x LIMIT 2 WITH x ORDER BY x RETURN x", [[1], [3]]),
    ("RETURN 1 AS x UNION DISTINCT RETURN 1 AS x", [[1]]),
    ("USE neo4j MATCH (n:P) RETURN count(n)", [[4]]),
    ("USE graph.byElementId('4:x:0') MATCH (n:P) RETURN count(n)", [[4]]),
    ("USE `memgraph` RETURN 1 UNION USE Neo4j RETURN 1", [[1]]),
    ("CYPHER 5 RETURN 1", [[1]]),
    ("CYPHER 25 runtime=slotted planner=cost RETURN 1", [[1]]),
    ("CYPHER runtime = parallel RETURN 1", [[1]]),
    # GQL's words for WITH, UNWIND and CREATE, which are names elsewhere
    ("FOR x IN [3, 1, 2] FILTER x > 1 RETURN x", [[3], [2]]),
    ("UNWIND [7, 10] AS v OPTIONAL MATCH (n:P) FILTER WHERE n.v = v RETURN v", [[10]]),
    ("LET x = 1, y = 2 LET z = x + y = 3 RETURN x, y, z", [[1, 2, True]]),
    ("MATCH (n:P {id: 3}) LET m = n MATCH (m)-->(k) RETURN k.id", [[4]]),
    ("MATCH (n:P {id: 3}) RETURN COLLECT { LET v = n.v FOR x IN [1, v] RETURN x } AS l",
     [[[1, 30]]]),
    ("MATCH (n:P) WHERE EXISTS { FILTER n.id > 3 RETURN 1 AS x } RETURN n.id", [[4]]),
    ("MATCH (n:P {id: 3}) RETURN COUNT { let = (n)--() WHERE length(let) = 1 } AS c", [[3]]),
    ("WITH 1 AS for, 2 AS let, 3 AS insert, {filter: 4} AS collect"
     " RETURN for, let, insert, collect {for, .filter, let: 5} AS m",
     [[1, 2, 3, {"for": 1, "filter": 4, "let": 5}]]),
]  # fmt: skip


@pytest.mark.parametrize(("text", "rows"), READS)
def test_what_is_returned(people: Graph, text: str, rows: list[Any]) -> None:
    assert plain(people.run(text)) == rows


@pytest.mark.parametrize("text", [text for text, _ in READS])
def test_chunks_do_not_show(people: Graph, text: str) -> None:
    small = people.fork(chunk_rows=1)
    assert sorted(map(repr, plain(small.run(text)))) == sorted(map(repr, plain(people.run(text))))


# --------------------------------------------------------------------------- writes

WRITES = [
    "CALL (x) { CREATE (:N {v: x}) }",
    "CALL (x) { CREATE (n:N {v: x}) SET n.w = x RETURN n.w AS r }",
    "CALL (x) { CREATE (n:N {v: x}) RETURN n } RETURN n.v",
    "CALL (x) { MERGE (n:N {v: x}) SET n.c = coalesce(n.c, 0) + 1 RETURN n.c AS r }",
    "CALL (x) { MERGE (n:N {v: x}) SET n += {v: x + 1} }",
    "CALL (x) { MERGE (n:N {v: x}) WITH n, x MERGE (n)-[r:R]->(m:M {v: x % 2}) }",
    "CALL (x) { MATCH (n:N) WITH x, count(n) AS c CREATE (:N {v: c}) RETURN c AS r }",
    "CALL (x) { MATCH (n:P {id: x}) SET n.v = n.v + 1 RETURN n.v AS r }",
    "CALL (x) { MATCH (n:P) WHERE n.v > x SET n.v = n.v - x }",
    "CALL (x) { MATCH (n:P {id: x}) SET n.id = x + 1 }",
    "CALL (x) { MATCH (n:P) SET n.last = x }",
    "CALL (x) { OPTIONAL MATCH (n:P {id: x}) MATCH (m:P {id: 1}) SET m.last = x }",
    "CALL (x) { MATCH (n:P {id: x})-[r:K]->(m) SET m.last = x DELETE r }",
    "CALL (x) { MATCH (n:P {id: x}) DETACH DELETE n }",
    "CALL (x) { MATCH (n:P) WHERE n.v > x * 10 DETACH DELETE n }",
    "CALL (x) { MATCH (n:P {id: x})-->(m) DETACH DELETE m }",
    "CALL (x) { MATCH (n:P {id: x}), (m:P) WHERE m.id > n.id DETACH DELETE m }",
    "CALL (x) { MATCH (n:P) WITH n ORDER BY n.id LIMIT 1 DETACH DELETE n }",
    "CALL (x) { MATCH (a:P {id: x}), (b:P {id: 1}) MERGE (a)-[r:L]->(b) SET r.c = x }",
    "CALL (x) { MATCH (a:P {id: x}) SET a:Q WITH x MATCH (q:Q) RETURN count(q) AS r }",
    "CALL (x) { MATCH (a:P {id: x}) REMOVE a.v WITH a RETURN a.v AS r }",
    "CALL { WITH x CREATE (:N {v: x}) UNION WITH x MERGE (:N {v: x + 1}) }",
    "CALL { WITH x MERGE (n:N {v: x}) RETURN n.v AS r UNION ALL WITH x MATCH (n:N)"
    " RETURN count(n) AS r }",
    "CALL (x) { CALL (x) { CREATE (:N {v: x}) } MATCH (n:N) RETURN count(n) AS r }",
    "CALL (x) { UNWIND [x, 1] AS y MERGE (n:N {v: y}) ON MATCH SET n.m = coalesce(n.m, 0) + 1 }",
    "CALL (x) { MATCH (n:P {id: 1}) SET n.v = x WITH n SET n.w = n.v }",
    "CALL (x) { MATCH (n:P {id: 1}) SET n.w = n.v WITH n, x SET n.v = x }",
    "CALL (x) { CREATE (n:N {v: x}) WITH n MATCH (m:M) CREATE (m)-[:R]->(n) }",
    "CALL (x) { CREATE (:N {v: x}) WITH x MATCH (n) RETURN count(n) AS r }",
    "CALL (x) { MATCH (n:P {id: x}) CREATE (n)-[:K]->(:P {id: x}) }",
    "CALL (x) { MATCH (n:P {id: 1}) WITH n, size(values(n)) + n.v AS s SET n.v = s }",
    "CALL (x) { MATCH (n:P {id: 1}) SET n.l = labels(n)[0] WITH n SET n:A }",
    "CALL (x) { CREATE (n:$('N' + x) {v: x}) WITH n MATCH (m:N1) RETURN count(m) AS r }",
    "CALL (x) { MATCH (n:P {id: x}) SET n['v'] = 0 WITH n MATCH (m {v: 0}) RETURN count(m) AS r }",
    "FOREACH (y IN [x, 1] | CREATE (:N {v: y}))",
    "FOREACH (y IN [x, 1] | MERGE (n:N {v: y}) MERGE (m:M {v: x}) MERGE (n)-[:R]->(m))",
    "FOREACH (y IN [x, 1] | MERGE (n:N {v: y}) SET n.c = coalesce(n.c, 0) + x)",
    "MATCH (n:P {id: x}) FOREACH (y IN [1, 2] | SET n.v = n.v * 2 SET n.w = n.v)",
    "MATCH (n:P {id: x}) FOREACH (y IN [n.v, 1] | SET n.v = n.v + y)",
    "MATCH (n:P {id: x}) FOREACH (m IN [n] | DETACH DELETE m)",
    "FOREACH (y IN [x, 1] | FOREACH (z IN [y, 1] | MERGE (n:N {v: z}) ON MATCH SET n.m = y))",
    "FOREACH (y IN [] | CREATE (:N))",
    "FOREACH (y IN null | CREATE (:N))",
]


# With maps of their own for each row, whose keys decide whether rows may run together.
MAP_WRITES = [
    "MATCH (n:P {id: row.id}) SET n += row",
    "MATCH (n:P) WHERE n.id = row.id SET n += row",
    "MATCH (n:P {id: row.id}) SET n += row.more",
    "MATCH (n:P {id: row.id}) SET n += row.more, n.id = row.id + 1",
    "MATCH (n:P {id: row.id}), (m:P {v: row.v}) SET n += row.more, m.w = row.id",
    "MATCH (n:P {id: row.id}) SET n += row.more SET n.v = row.v",
    "MATCH (n:P {id: row.id}) SET n += row.more WITH n, row SET n += row",
    "MATCH (n:P {id: row.id}) SET n += row.more RETURN n.v AS r",
    "MATCH (n:P {id: row.id}) WITH row, n MATCH (n)-->(m) SET m += n",
    "MERGE (n:P {id: row.id}) SET n += row.more",
    "MERGE (n:P {id: row.id}) WITH n, row MERGE (m:P {id: row.v}) SET m += row.more",
    "UNWIND [row, row.more] AS row2 MATCH (n:P {id: row2.id}) SET n += row2",
]


def _state(graph: Graph) -> Any:
    """The graph without ids."""
    nodes = graph.run("MATCH (n) RETURN labels(n), properties(n)")
    links = graph.run(
        "MATCH (a)-[r]->(b) RETURN properties(a), type(r), properties(r), properties(b)"
    )
    return [sorted(repr(_in_order(row)) for row in rows) for rows in (nodes, links)]


def _in_order(row: Any) -> Any:
    return [sorted(v.items()) if isinstance(v, dict) else v for v in plain(row)]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("text", WRITES)
@settings(max_examples=6, deadline=None)
@given(values=st.lists(st.integers(1, 5), max_size=6))
def test_rows_see_what_earlier_rows_wrote(people: Graph, text: str, values: list[int]) -> None:
    """One outer row after another is the judge: chunks of one row."""
    ending = " RETURN x, r" if text.endswith(" AS r }") else ""
    together, apart = people.fork(), people.fork(chunk_rows=1)
    text = f"UNWIND $values AS x {'WITH x ' if text.startswith('F') else ''}{text}{ending}"
    results = [graph.result(text, {"values": values}) for graph in (together, apart)]
    first, second = (sorted(repr(plain(row)) for row in result.rows()) for result in results)
    assert first == second
    assert results[0].statistics == results[1].statistics
    assert _state(together) == _state(apart)
    assert together.replayed().node_count == together.root.node_count


_maps = st.fixed_dictionaries(
    {"id": st.integers(1, 4), "v": st.integers(1, 4)},
    optional={
        "more": st.none()
        | st.fixed_dictionaries(
            {}, optional={"id": st.integers(1, 4), "v": st.integers(1, 4), "w": st.integers(1, 2)}
        )
    },
)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("text", MAP_WRITES)
@settings(max_examples=12, deadline=None)
@given(rows=st.lists(_maps, max_size=5))
def test_rows_with_maps_see_what_earlier_rows_wrote(
    people: Graph, text: str, rows: list[Any]
) -> None:
    together, apart = people.fork(), people.fork(chunk_rows=1)
    flat = [{k: v for k, v in row.items() if k != "more" or "row.more" in text} for row in rows]
    ending = " RETURN r" if text.endswith(" AS r") else ""
    text = f"UNWIND $rows AS row CALL (row) {{ {text} }}{ending}"
    results: list[Any] = []
    for graph in (together, apart):
        try:
            results.append(sorted(repr(row) for row in graph.run(text, rows=flat)))
        except GraphError as error:
            results.append(type(error))
    assert results[0] == results[1]
    if isinstance(results[0], list):
        assert _state(together) == _state(apart)


def test_rows_pass_through_what_returns_nothing() -> None:
    graph = Graph()
    assert graph.run("UNWIND [1, 2] AS x CALL (x) { CREATE (:N {v: x}) } RETURN x") == [(1,), (2,)]
    assert graph.run("UNWIND [1, 2] AS x FOREACH (y IN [] | CREATE (:M)) RETURN x") == [(1,), (2,)]
    assert graph.run("UNWIND [1, 2] AS x CALL (x) { MATCH (n) FINISH } RETURN x") == [(1,), (2,)]


def test_a_limit_after_a_subquery_does_not_stop_its_writes() -> None:
    graph = Graph(chunk_rows=2)
    text = "UNWIND range(1, 9) AS x CALL (x) { CREATE (n:N) RETURN n } RETURN x LIMIT 1"
    assert graph.run(text) == [(1,)]
    assert graph.value("MATCH (n:N) RETURN count(n)") == 9


def test_both_parts_of_a_union_without_rows_write() -> None:
    graph = Graph("CREATE (:A) UNION CREATE (:B)")
    assert graph.value("MATCH (n) RETURN count(n)") == 2


@pytest.mark.usefixtures("operators_only")
def test_a_subquery_for_many_rows_runs_once_for_all() -> None:
    graph = Graph("CREATE INDEX FOR (n:N) ON (n.v)")
    rows = [{"v": number, "w": -number} for number in range(5000)]
    for inner in (
        "MERGE (n:N {v: row.v}) SET n.w = row.w",
        "MERGE (n:N {v: row.v}) MERGE (m:M {v: row.w}) MERGE (n)-[:R]->(m)",
        "MATCH (n:N {v: row.v}) SET n += row",
        "MATCH (n:N {v: row.v}), (m:N {v: row.v}) CREATE (n)-[:S]->(m)",
    ):
        graph.run(f"UNWIND $rows AS row CALL (row) {{ {inner} }}", rows=rows)
        # Steps of a write set tell: row by row they would be thousands.
        assert len(graph.log[-1].operations) < 50, inner


def test_what_is_no_list_counts_as_one_element() -> None:
    graph = Graph()
    graph.run("FOREACH (x IN $x | CREATE (:N {v: x}))", x=5)
    assert graph.column("MATCH (n:N) RETURN n.v") == [5]


def test_a_failure_inside_fails_the_statement() -> None:
    graph = Graph("CREATE (:N {v: 'a'})")
    with pytest.raises(CypherTypeError):
        graph.run("MATCH (n:N) CALL (n) { CREATE (:M) SET n.v = n.v * 2 }")


REFUSED = [
    ("CALL { RETURN 1 AS x } RETURN y", "UndefinedVariable"),
    ("WITH 1 AS x CALL { RETURN x AS y } RETURN y", "UndefinedVariable"),
    ("CALL (x) { RETURN 1 AS y } RETURN y", "UndefinedVariable"),
    ("WITH 1 AS x CALL { WITH y RETURN y AS z } RETURN z", "UndefinedVariable"),
    ("WITH 1 AS x CALL () { RETURN x AS y } RETURN y", "UndefinedVariable"),
    ("WITH 1 AS x CALL (x, x) { RETURN x AS y } RETURN y", "VariableAlreadyBound"),
    ("WITH 1 AS x CALL { RETURN 2 AS x } RETURN x", "VariableAlreadyBound"),
    ("WITH 1 AS x CALL (x) { RETURN x } RETURN x", "VariableAlreadyBound"),
    ("WITH 1 AS x CALL (x) { WITH 2 AS x RETURN x AS y } RETURN y", "VariableAlreadyBound"),
    ("WITH 1 AS x CALL (x) { UNWIND [1] AS x RETURN x AS y } RETURN y", "VariableAlreadyBound"),
    ("WITH 1 AS x CALL { WITH x AS y RETURN y } RETURN y", "InvalidImport"),
    ("WITH 1 AS x CALL { WITH x WHERE x > 0 RETURN x AS y } RETURN y", "InvalidImport"),
    ("WITH 1 AS x CALL { WITH DISTINCT x RETURN x AS y } RETURN y", "InvalidImport"),
    ("CALL { MATCH (n) } RETURN 1", "InvalidClauseComposition"),
    ("WITH 1 AS x CALL { WITH x } RETURN 1", "InvalidClauseComposition"),
    ("CALL { RETURN 1 AS x }", "InvalidClauseComposition"),
    ("CALL { MATCH (n) RETURN n.x } RETURN 1", "NoExpressionAlias"),
    ("MATCH (n) CALL (n) { CREATE (m) } RETURN m", "UndefinedVariable"),
    ("CYPHER 5 CREATE (n) CALL (n) { RETURN 1 AS x } RETURN x", "InvalidClauseComposition"),
    ("CALL { RETURN 1 AS x UNION RETURN 2 AS y } RETURN x", "DifferentColumnsInUnion"),
    ("CALL { CREATE (n) WITH count(*) AS c WHERE count(c) > 1 RETURN c } RETURN c",
     "InvalidAggregation"),
    ("MATCH (n) WHERE EXISTS { CALL (n) { SET n.x = 1 } RETURN 1 } RETURN n",
     "InvalidClauseComposition"),
    ("RETURN COLLECT { MATCH (n) }", "InvalidClauseComposition"),
    ("RETURN COLLECT { RETURN 1 AS a, 2 AS b }", "InvalidNumberOfColumns"),
    ("RETURN COLLECT { CREATE (n) RETURN n }", "InvalidClauseComposition"),
    ("FOREACH (x IN [1] | CREATE (n)) RETURN x", "UndefinedVariable"),
    ("FOREACH (x IN [1] | CREATE (n)) RETURN n", "UndefinedVariable"),
    ("FOREACH (x IN [1] | SET y.v = x)", "UndefinedVariable"),
    ("FOREACH (x IN [1] | MATCH (n))", "InvalidClauseComposition"),
    ("CYPHER 5 FOREACH (x IN [1] | CREATE (n)) MATCH (m) RETURN m", "InvalidClauseComposition"),
    ("FOREACH (x IN collect(1) | CREATE (n))", "InvalidAggregation"),
    ("FINISH RETURN 1", "InvalidClauseComposition"),
    ("USE other RETURN 1", "DatabaseNotFound"),
    ("USE graph.byName('a') RETURN 1", "UnexpectedSyntax"),
    ("CYPHER 3.5 RETURN 1", "UnexpectedSyntax"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "detail"), REFUSED)
def test_what_is_refused(text: str, detail: str) -> None:
    with pytest.raises(CypherError) as caught:
        Graph().run(text)
    assert caught.value.detail == detail
    assert "^" in caught.value.message


def _rows_of(plan: dict[str, Any], name: str) -> int:
    found = plan["rows"] if plan["operatorType"].startswith(name) else 0
    return int(found) + sum(_rows_of(child, name) for child in plan["children"])


@pytest.mark.parametrize(
    "inner", ["(n)-->(m)", "MATCH (n)-->(m) RETURN m", "MATCH (n)-->(m) WITH m RETURN m.v AS v"]
)
def test_existence_is_not_enumerated(inner: str) -> None:
    """Of hubs a few relationships are looked at, even if one of the nodes has none."""
    graph = Graph("UNWIND range(1, 5) AS i CREATE (:Hub {i: i})", chunk_rows=16)
    graph.run("MATCH (h:Hub) WHERE h.i <> 2 UNWIND range(1, 400) AS j CREATE (h)-[:R]->(:Leaf)")
    result = graph.result(f"PROFILE MATCH (n:Hub) WHERE EXISTS {{ {inner} }} RETURN count(*)")
    assert result.rows() == [(4,)]
    assert result.plan is not None
    assert _rows_of(result.plan, "Expand") < 4 * 400 / 2


def test_a_limit_for_each_row_is_not_enumerated() -> None:
    graph = Graph("UNWIND range(1, 5) AS i CREATE (:Hub {i: i})", chunk_rows=16)
    graph.run("MATCH (h:Hub) WHERE h.i <> 2 UNWIND range(1, 400) AS j CREATE (h)-[:R]->({j: j})")
    text = (
        "MATCH (h:Hub) CALL (h) { MATCH (h)-->(m) RETURN m SKIP 30 LIMIT 2 } RETURN h.i, count(*)"
    )
    result = graph.result(f"PROFILE {text}")
    assert sorted(result.rows()) == [(1, 2), (3, 2), (4, 2), (5, 2)]
    assert result.plan is not None
    assert _rows_of(result.plan, "Expand") < 4 * 400 / 2


@pytest.mark.parametrize(
    ("inner", "shown"),
    [
        ("CREATE (:N {v: x})", ("SubqueryForeach", "sees x")),
        ("MATCH (n:N {v: x}) RETURN n LIMIT 2", ("Apply", "sees x")),
        ("MATCH (n:N {v: x}) RETURN n LIMIT 1", ("SemiApply", "EXISTS { ... }")),
    ],
)
def test_a_plan_says_how_a_subquery_runs(inner: str, shown: tuple[str, str]) -> None:
    plan = Graph().result(f"EXPLAIN UNWIND [1] AS x CALL (x) {{ {inner} }} FINISH").plan
    assert plan is not None
    (node,) = plan["children"]
    assert (node["operatorType"], node["args"]["Details"]) == shown
