"""Which plans the planner makes, what EXPLAIN and PROFILE show, and limits."""

from collections.abc import Iterator
from typing import Any

import pytest

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import CypherError, GraphError, LimitError
from tests.unit.graph.engine_support import Graph, lay_flat

pytestmark = pytest.mark.extended(needs="large data")

_SCRIPT = (
    "CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE",
    "CREATE INDEX FOR (n:City) ON (n.name)",
    "UNWIND range(1, 40) AS i CREATE (:User {id: i})",
    "UNWIND range(1, 4) AS i CREATE (:City {name: 'c' + toString(i)})",
    "MATCH (u:User), (c:City) WHERE (u.id % 4) + 1 = toInteger(substring(c.name, 1)) "
    "CREATE (u)-[:IN]->(c)",
)


@pytest.fixture(scope="module")
def graph() -> Graph:
    return Graph(*_SCRIPT)


def _operators(plan: Any) -> Iterator[str]:
    for child in plan["children"]:
        yield from _operators(child)
    yield plan["operatorType"]


def _explained(graph: Graph, text: str) -> list[str]:
    """Operators from the leaf up."""
    return list(_operators(graph.result("EXPLAIN " + text).plan))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH (n:User {id: 1}) RETURN n", ["NodeUniqueIndexSeek"]),
        ("MATCH (n:User) WHERE 1 = n.id RETURN n", ["NodeUniqueIndexSeek"]),
        ("MATCH (n) WHERE n:User AND n.id = 1 RETURN n", ["NodeUniqueIndexSeek"]),
        ("MATCH (n:User) WHERE n.id IN [1, 2] RETURN n", ["NodeIndexIn"]),
        (
            "MATCH (n:User) WHERE n.id > 3 AND n.id <= 5 RETURN n",
            ["NodeIndexRange", "Filter", "Filter"],
        ),
        ("MATCH (n:User) WHERE 3 < n.id < 5 RETURN n", ["NodeIndexRange", "Filter"]),
        ("MATCH (n:User) WHERE n.age = 1 RETURN n", ["NodeByLabelScan", "Filter"]),
        ("MATCH (n) RETURN n", ["AllNodesScan"]),
        ("MATCH (n) RETURN count(*)", ["NodeCountFromCountStore"]),
        ("MATCH (n:User) RETURN count(n) AS c", ["NodeCountFromCountStore"]),
        ("MATCH (n) RETURN count(n), count(n.id)", ["NodeCountFromCountStore"] * 2),
        ("MATCH ()-[r:IN]->() RETURN count(r)", ["RelationshipCountFromCountStore"]),
        ("MATCH (n:User) RETURN count(n.id)", ["NodeByLabelScan", "EagerAggregation"]),
        ("MATCH (u:User)-->(c:City {name: 'c1'}) RETURN u", ["NodeIndexSeek", "Expand(All)"]),
        ("MATCH (c:City {name: 'c1'})<--(u:User {id: 4}) RETURN u", ["NodeUniqueIndexSeek"]),
        (
            "MATCH (a:User {id: 1}), (c:City {name: 'c2'}) WITH * MATCH (a)-[:IN]->(c) RETURN a",
            ["NodeUniqueIndexSeek", "NodeIndexSeek", "Expand(Into)"],
        ),
        ("MATCH (a:User), (b:City) WHERE a.x = b.y RETURN a", ["ValueHashJoin"]),
        ("MATCH (a:User), (b:City) RETURN a", ["CartesianProduct"]),
        ("UNWIND $rows AS r MATCH (u:User {id: r.id}) RETURN u", ["Unwind", "NodeUniqueIndexSeek"]),
        ("UNWIND $rows AS r MATCH (u:User {age: r.age}) RETURN u", ["ValueHashJoin"]),
        ("MATCH (n:User) RETURN n ORDER BY -n.id LIMIT 3", ["Top"]),
        ("MATCH (n:User) RETURN n ORDER BY n.id LIMIT 3", ["NodeIndexRange", "Limit"]),
        ("MATCH (n:User) WHERE (n)-->(:City) RETURN n", ["SemiApply"]),
        ("MATCH (n:User) WHERE NOT (n)-->(:City) AND n.id > 0 RETURN n", ["SemiApply"]),
        ("MATCH (n:User) WHERE (n)-->() RETURN n", ["NodeByLabelScan", "Degree"]),
        ("MATCH (n:User) WHERE NOT (n)-->() RETURN n", ["Degree", "Filter"]),
        ("MATCH (n:User) RETURN n.id, COUNT { (n)-[:IN]-() }", ["Degree"]),
        ("MATCH (n:User)-[r]->() RETURN n.id, count(r), min(n.id)", ["Degree", "EagerAggregation"]),
        ("MATCH (n:User {id: 1}) OPTIONAL MATCH (n)-->(m) RETURN n, count(m)", ["Degree"]),
        ("MATCH (n:User {id: 1}) RETURN COUNT { (n)-[:IN]->()<-[:X]-() }", ["Degree"]),
        (
            "MATCH (n:User)-[r]->() RETURN n.id, count(r.x)",
            ["RelationshipScan", "EagerAggregation"],
        ),
        ("MATCH (n:User)-[r]->(m) RETURN n.id, m.name, count(r)", ["RelationshipScan"]),
        ("MATCH (n) WHERE id(n) = 3 RETURN n", ["NodeByIdSeek"]),
        ("MATCH ()-[r]->() WHERE elementId(r) = $id RETURN r", ["RelationshipByIdSeek"]),
        ("MATCH (a)-[r:IN]-(b) WHERE id(r) IN $ids RETURN a, b", ["RelationshipByIdSeek"]),
        ("CREATE (a) CREATE (b) CREATE (a)-[:T]->(b)", ["Create"]),
    ],
)
def test_operators(graph: Graph, text: str, expected: list[str]) -> None:
    found = _explained(graph, text)
    assert [name for name in found if name in expected] == expected, found


_COUNTED = ("r", "*", "a", "DISTINCT r")


@pytest.mark.parametrize("pattern", ["-[r:T]->", "<-[r:T]-", "-[r:T]-", "-[r]-", "-[r:T|S|T]-"])
def test_known_counts_of_relationships(pattern: str) -> None:
    """There are more relationships than nodes, loops and changes of the transaction among them."""
    graph = Graph(
        "CREATE (a:A)-[:T]->(b:B)-[:T]->(a), (a)-[:T]->(a), (b)-[:S]->(a), (b)-[:U]->(b)",
        "MATCH (a:A), (b:B) CREATE (a)-[:T]->(b), (a)-[:T]->(b)",
    )
    transaction = graph.transaction()
    for change in ("MATCH (:B)-[r:T]->() DELETE r", "MATCH (a:A) CREATE (a)-[:T]->(:C)"):
        transaction.run(graph.engine.prepare(change)).rows()
        for what in _COUNTED:
            text = f"MATCH (a){pattern}() RETURN count({what})"
            prepared = graph.engine.prepare(text)
            listed = f"MATCH (a){pattern}() RETURN {what.replace('*', '1')}"
            rows = transaction.run(graph.engine.prepare(listed)).rows()
            assert transaction.run(prepared).rows() == [(len(rows),)], text
            plan = list(_operators(transaction.run(graph.engine.prepare("EXPLAIN " + text)).plan))
            assert plan == ["Argument", "RelationshipCountFromCountStore", "ProduceResults"]


def test_the_filter_of_an_index_range_is_kept(graph: Graph) -> None:
    assert graph.value("MATCH (n:User) WHERE n.id > 38 RETURN count(*)") == 2
    assert graph.value("MATCH (n:User) WHERE n.id > 'a' RETURN count(*)") == 0
    graph.run("CREATE (:User {id: date('2024-01-02')})")
    assert graph.value("MATCH (n:User) WHERE n.id > date('2024-01-01') RETURN count(*)") == 1
    graph.run("MATCH (n:User) WHERE n.id > date('2024-01-01') DELETE n")


@pytest.mark.sampled(17)
@pytest.mark.parametrize("word", ["MATCH", "OPTIONAL MATCH"])
@pytest.mark.parametrize("selector", ["", "SHORTEST 2"])
@pytest.mark.parametrize("start", [1, -1])
@pytest.mark.parametrize(
    ("where", "once"),
    [
        ("b.id IS NOT NULL OR b:City", True),
        ("b <> x AND a.id < 5", True),
        ("NOT (b)-->(x)", True),
        ("id(b) + 2 > id(x)", False),
        ("b.id > x.id", True),
        ("b.id > x.id AND b.id < x.id + 9", False),
        ("b.id = x.id", False),
    ],
)
def test_paths_that_the_rows_hardly_narrow_are_found_once(
    graph, word, selector, start, where, once
):
    rows = "MATCH (x:User)"
    paths = f"p = {selector} (a:User {{id: {start}}})-[:IN]-{{1,2}}(b)"
    counts = "RETURN count(p), sum(b.id), sum(x.id + b.id)"
    text = f"{rows} {word} {paths} WHERE {where} {counts}"
    assert ("Apply" in _explained(graph, text)) == once
    assert graph.run(text) == graph.run(
        f"MATCH {paths} WITH * {rows} WITH * WHERE {where} {counts}"
    )


@pytest.mark.parametrize(
    "text",
    [
        "WITH 1 AS one MATCH {} RETURN count(DISTINCT b)",
        "MATCH (x:X) MATCH {} WHERE b <> x RETURN count(DISTINCT b)",
        "MATCH (x:X) OPTIONAL MATCH {} RETURN count(DISTINCT b)",
        "MATCH (x:X) CALL (x) {{ MATCH {} RETURN b }} RETURN count(DISTINCT b)",
    ],
)
def test_paths_that_are_found_once_are_not_listed_where_their_ends_will_do(text):
    """Twelve nodes that all know one another have more trails than any limit lets through."""
    graph = Graph(
        "UNWIND range(1, 12) AS i CREATE (:N {i: i})",
        "MATCH (a:N), (b:N) WHERE a <> b CREATE (a)-[:R]->(b)",
        "CREATE (:X), (:X)",
    )
    graph.limits = QueryLimits(memory_bytes_max=1 << 20)
    assert graph.value(text.format("(:N {i: 1})-[*]->(b)")) == 12


def test_a_subquery_with_random_values_runs_for_each_path():
    graph = Graph("CREATE (a:A)-[:R]->(b), (a)-[:R]->(b)")
    text = "MATCH (:A)-[*]->(b) CALL (b) { RETURN rand() AS r } RETURN count(DISTINCT r)"
    assert graph.value(text) == 2


def test_a_row_without_optional_paths_stays(graph):
    paths = "OPTIONAL MATCH p = (a:User {id: 1})-[:IN*1]->(b) WHERE b <> x"
    assert graph.run(f"MATCH (x:City) {paths} RETURN count(*), count(p)") == [(4, 3)]


def test_creates_in_a_row_are_one(graph: Graph) -> None:
    text = " ".join(f"CREATE (n{i}:M {{i: {i}}})" for i in range(500))
    assert _explained(graph, text).count("Create") == 1


def test_explain_does_not_run(graph: Graph) -> None:
    before = graph.digest()
    result = graph.result("EXPLAIN CREATE (n:X) RETURN n")
    assert (result.fields, result.rows(), result.profiled) == (("n",), [], False)
    assert graph.digest() == before


def test_a_plan_is_a_tree_of_maps(graph: Graph) -> None:
    plan = graph.result("EXPLAIN MATCH (n:User)-[r]->(c) WHERE c.name = 'x' RETURN n.id AS i").plan
    assert plan is not None
    assert plan["operatorType"] == "ProduceResults"
    assert plan["identifiers"] == ["i"]
    top = plan["children"][0]
    assert (top["operatorType"], top["args"]["Details"]) == ("Projection", "n.id AS i")

    def check(node: dict[str, Any]) -> None:
        assert set(node) == {"operatorType", "args", "identifiers", "children"}
        assert all(isinstance(v, (str, int, float)) for v in node["args"].values())
        assert not any(name.startswith("@") for name in node["identifiers"])
        for child in node["children"]:
            check(child)

    check(plan)


def test_profile_counts_rows(graph: Graph) -> None:
    result = graph.result("PROFILE MATCH (c:City)<-[:IN]-(u) RETURN count(u.id)")
    assert result.rows() == [(40,)]
    assert result.profiled
    found: dict[str, int] = {}

    def visit(node: dict[str, Any]) -> None:
        found[node["operatorType"]] = node["rows"]
        for child in node["children"]:
            visit(child)

    assert result.plan is not None
    visit(result.plan)
    assert found["ProduceResults"] == found["EagerAggregation"] == 1
    assert 40 in found.values()


# --------------------------------------------------------------------------- limits


class _Clock:
    """Seconds that grow by one with every look."""

    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        self.now += 1.0
        return self.now


def test_deadline() -> None:
    graph = Graph()
    limits = QueryLimits(clock=_Clock(), deadline_s=50.0, chunk_rows=10)
    transaction = graph.transaction(limits=limits)
    prepared = graph.engine.prepare("UNWIND range(1, 100000) AS x RETURN count(x)")
    with pytest.raises(LimitError) as raised:
        transaction.run(prepared).rows()
    assert raised.value.code == "Neo.ClientError.Transaction.TransactionTimedOut"


@pytest.mark.parametrize(
    "text",
    [
        "UNWIND range(1, 900) AS x UNWIND range(1, 900) AS y WITH x, y UNWIND [1, 2] AS z RETURN z",
        "MATCH (a:N), (b:N), (c:N), (d:N) RETURN count(*)",
        "MATCH (:N)-[*]->(n:N) RETURN size(collect(n)[1..])",
        "MATCH (a:N) WHERE NOT EXISTS { (a)-[r*2..]->(b) WHERE size(r) > b.i } RETURN a",
        "MATCH (a:N) WHERE NOT (a)-[*16..]-(:M) RETURN a",
        "UNWIND range(1, 100) AS i MATCH (a:N), (b:N), (c:N) SET a.x = b.x + i",
        # One chunk of rows, each of which may take long.
        "WITH [1] AS s, [2] AS t UNWIND range(1, 8000) AS i RETURN count(s = t)",
        "WITH [[1], 2] AS s UNWIND range(1, 8000) AS i RETURN count([i] IN s)",
        "WITH [1] AS s UNWIND range(1, 8000) AS i RETURN count(toStringList(s))",
        "WITH [1] AS s UNWIND range(1, 8000) AS i RETURN count(s IS :: LIST<INTEGER>)",
        # One small value, which is large when written out.
        "RETURN reduce(s = [1], x IN range(1, 100) | [s, s]) AS x",
    ],
)
def test_long_queries_can_be_cancelled(text: str) -> None:
    graph = Graph(
        "UNWIND range(1, 60) AS i CREATE (:N {i: i})",
        "MATCH (a:N), (b:N) WHERE a.i < b.i CREATE (a)-[:T]->(b)",
    )
    looks = 0

    def cancelled() -> bool:
        nonlocal looks
        looks += 1
        return looks > 30

    transaction = graph.transaction(limits=QueryLimits(cancelled=cancelled))
    with pytest.raises(LimitError, match="terminated"):
        transaction.run(graph.engine.prepare(text)).rows()


@pytest.mark.parametrize(
    "text",
    [
        "UNWIND range(1, 100000) AS x RETURN collect(x)",
        "UNWIND range(1, 100000) AS x RETURN x ORDER BY x",
        "UNWIND range(1, 100000) AS x RETURN DISTINCT x",
        "UNWIND range(1, 100000) AS x RETURN x, count(*)",
        "UNWIND range(1, 100000) AS x CREATE ({x: x})",
        "UNWIND range(1, 100000) AS x MERGE ({x: x})",
        "WITH range(1, 2000) AS s UNWIND range(1, 9) AS x WITH [s, x] AS t ORDER BY t RETURN t",
    ],
)
@pytest.mark.usefixtures("operators_only")
def test_memory_is_limited(text: str) -> None:
    graph = Graph()
    transaction = graph.transaction(limits=QueryLimits(memory_bytes_max=200_000))
    with pytest.raises(LimitError, match="memory"):
        transaction.run(graph.engine.prepare(text)).rows()


def test_top_holds_few_rows() -> None:
    graph = Graph()
    transaction = graph.transaction(limits=QueryLimits(memory_bytes_max=1_000_000))
    text = "UNWIND range(1, 100000) AS x RETURN x ORDER BY -x LIMIT 3"
    assert transaction.run(graph.engine.prepare(text)).rows() == [(100000,), (99999,), (99998,)]


@pytest.mark.parametrize(
    "inner",
    [
        "RETURN count(*) AS c",
        "RETURN collect(m.i) AS c",
        "RETURN collect(DISTINCT m.i) AS c",
        "WITH DISTINCT m RETURN m.i AS c",
        "RETURN m.i AS c ORDER BY c",
        "RETURN m.i AS c ORDER BY c LIMIT 2",
        "MATCH (o:N) WHERE o.i = m.i RETURN o.i AS c",
    ],
)
def test_what_an_inner_plan_held_is_given_back(inner: str) -> None:
    graph = Graph("UNWIND range(1, 100) AS i CREATE (n:N {i: i})-[:R]->(n)")
    limits = QueryLimits(memory_bytes_max=100_000, chunk_rows=50)
    text = f"UNWIND range(1, 40) AS x MATCH (n:N) CALL (n) {{ MATCH (n)-->(m) {inner} }} RETURN c"
    result = graph.transaction(limits=limits).run(graph.engine.prepare(text))
    assert sum(1 for _ in result.rows()) == 4_000


@pytest.mark.usefixtures("operators_only")
def test_a_search_along_a_chain_can_be_cancelled() -> None:
    graph = Graph(
        "UNWIND range(1, 200) AS i CREATE (:N {i: i})",
        "MATCH (a:N), (b:N) WHERE b.i = a.i + 1 CREATE (a)-[:R]->(b)",
    )
    lay_flat(graph)
    text = "MATCH (a:N {i: 1}), (b:N {i: $end}) RETURN length(shortestPath((a)-[*]->(b)))"

    def search(end: int, looks_max: int) -> int:
        looks = iter(range(1_000))
        limits = QueryLimits(cancelled=lambda: next(looks) > looks_max)
        graph.transaction(limits=limits).run(graph.engine.prepare(text), {"end": end}).rows()
        return next(looks)

    for_one_step = search(2, 1_000)
    with pytest.raises(LimitError, match="terminated"):
        search(200, for_one_step + 2)


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("CALL no.such()", "Neo.ClientError.Procedure.ProcedureNotFound"),
        ("MATCH (n) RETURN m", "Neo.ClientError.Statement.SyntaxError"),
        ("RETURN $missing", "Neo.ClientError.Statement.ParameterMissing"),
        ("MATCH (n) RETURN n LIMIT $text", "Neo.ClientError.Statement.ArgumentError"),
        ("MATCH (n) RETURN n SKIP $negative", "Neo.ClientError.Statement.ArgumentError"),
        ("RETURN 1 / 0", "Neo.ClientError.Statement.ArithmeticError"),
        ("MATCH (n) WHERE n.id RETURN n", "Neo.ClientError.Statement.TypeError"),
        ("UNWIND [1] AS x RETURN $big + x", "Neo.ClientError.Statement.ArgumentError"),
    ],
)
def test_codes(graph: Graph, text: str, code: str) -> None:
    parameters = {"text": "a", "negative": -1, "big": 2**70}
    with pytest.raises(GraphError) as raised:
        graph.result(text, parameters).rows()
    assert raised.value.code == code
    assert isinstance(raised.value, CypherError) or "Syntax" not in code


_LONG = "UNWIND range(1, 1000) AS i WITH i, "


@pytest.mark.parametrize(
    "text",
    [
        _LONG + "$long + i AS t RETURN count(t)",
        _LONG + "toUpper($long + i) AS t RETURN count(t)",
        _LONG + "replace('a' + i, 'a', $long) AS t RETURN count(t)",
        _LONG + "range(1, 10000 + i) AS l RETURN count(l)",
        _LONG + "$list[0..10000 + i] AS l RETURN count(l)",
        _LONG + "reduce(s = '', x IN [1, 2, i] | $long + x) AS t RETURN count(t)",
    ],
)
def test_values_of_one_chunk_are_counted_before_they_fill_the_memory(text: str) -> None:
    graph = Graph()
    graph.limits = QueryLimits(memory_bytes_max=8_000_000)
    with pytest.raises(LimitError, match="memory"):
        graph.run(text, long="x" * 20_000, list=list(range(20_000)))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("text", "result"),
    [
        (_LONG + "$long + i AS t RETURN sum(size(t))", 20_002_893),
        (_LONG + "$long + i AS t WHERE t STARTS WITH 'x' RETURN count(*)", 1000),
        (_LONG + "size($long + 'y' + i) AS n RETURN sum(n)", 20_003_893),
        (_LONG + "range(1, 1100 + i % 2) AS l RETURN sum(size(l))", 1_100_500),
        (_LONG + "[x IN range(1, 2000) | x + i] AS l RETURN sum(size(l))", 2_000_000),
        (
            _LONG + "reduce(s = '', x IN range(1, 200) | s + $piece) AS t RETURN sum(size(t))",
            20_000_000,
        ),
        (
            "UNWIND range(1, 1000) AS i UNWIND [x IN range(1, 2000) | x + i] AS y RETURN count(y)",
            2_000_000,
        ),
        ("MATCH (n:N) RETURN sum(size([(n)-->(m) | m.i]))", 100_000),
        ("MATCH (n:N) WITH [(n)-->(m) | m.i] AS l UNWIND l AS i RETURN count(i)", 100_000),
    ],
)
def test_what_has_been_passed_on_is_not_counted_any_more(text: str, result: int) -> None:
    graph = Graph(
        "CREATE (m:M {i: 1}) WITH m UNWIND range(1, 1000) AS i CREATE (n:N)"
        " WITH n, m UNWIND range(1, 100) AS j CREATE (n)-[:R]->(m)"
    )
    graph.limits = QueryLimits(memory_bytes_max=3_000_000, chunk_rows=50)
    assert graph.run(text, long="x" * 20_000, piece="x" * 100) == [(result,)]


def test_what_is_held_stays_counted() -> None:
    graph = Graph()
    graph.limits = QueryLimits(memory_bytes_max=3_000_000, chunk_rows=50)
    for held in ("collect(t) AS l RETURN size(l)", "t ORDER BY i RETURN count(t)"):
        with pytest.raises(LimitError, match="memory"):
            graph.run(_LONG + f"$long + i AS t WITH i, {held}", long="x" * 20_000)


@pytest.mark.parametrize("limit", [1, 700, 5000])
def test_the_first_rows_in_order_of_many_chunks(limit: int) -> None:
    graph = Graph(chunk_rows=97)
    text = "UNWIND range(1, 20000) AS i WITH i * 7919 % 20011 AS x RETURN x ORDER BY x LIMIT $limit"
    expected = sorted(i * 7919 % 20011 for i in range(1, 20001))[:limit]
    assert [x for (x,) in graph.run(text, limit=limit)] == expected
