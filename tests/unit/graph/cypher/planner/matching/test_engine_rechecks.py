"""A filter, lookup or join raises an error only for a row that the whole pattern matches."""

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.queries.differential.divided import ShuffledWorkers
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.fixture(scope="module")
def shop():
    """Order 7 has no items, and only its payments have failed. Orders are the fewer nodes."""
    return Graph(
        "CREATE INDEX FOR (o:Order) ON (o.id)",
        "CREATE INDEX FOR (o:Order) ON (o.day)",
        "CREATE INDEX FOR (o:Order) ON (o.shop, o.number)",
        "CREATE TEXT INDEX FOR (o:Order) ON (o.name)",
        "CREATE INDEX FOR ()-[r:PAID]-() ON (r.id)",
        "UNWIND range(0, 39) AS i CREATE (o:Order {id: i, total: 4, shop: 1, number: i,"
        " name: toString(i), items: CASE i WHEN 7 THEN 0 WHEN 8 THEN 4 ELSE 2 END,"
        " day: date('2024-03-01') - duration({days: i})})"
        " FOREACH (j IN [1, 2, 3] | CREATE (o)-[:PAID {id: i}]->(:Payment {ok: i <> 7, id: i}))",
    )


@pytest.fixture(params=[(ALWAYS, 2048), (NEVER, 2048), (NEVER, 4)], ids=["code", "chunk", "chunks"])
def graph(request, shop):
    graph = shop.fork(chunk_rows=request.param[1])
    graph.engine = Engine()
    graph.engine.code_generation = request.param[0]
    return graph


@pytest.mark.parametrize(
    "match",
    [
        "(p:Payment {ok: $ok})<-[:PAID]-(o:Order) WHERE o.total / o.items > 1",
        "(o:Order)-[*1..2]->(p) WHERE p.ok = $ok AND o.total / o.items > 1",
        "(o:Order)-->(p) WHERE toBoolean(p.ok) = $ok AND o.total / o.items > 1",
        "(o:Order)-->(p) WHERE (o)-->({ok: $ok}) AND o.total / o.items > 1",
        "(o:Order)-->(p {ok: $ok}) WHERE EXISTS { (o)-->() WHERE o.total / o.items > 1 }",
        "(o:Order)-->(p {ok: $ok}) WHERE NOT EXISTS { (o)-->() WHERE o.total / o.items = 1 }",
        "(o:Order)-->(p {ok: $ok}) WHERE COUNT { (o)-->() } / o.items > 0",
        "(p:Payment {ok: $ok}), (o:Order) WHERE p.id = o.number AND o.total / o.items > 1",
        "(p:Payment {ok: $ok}), (o:Order) WHERE p.id - o.id = 0 AND p.id = o.id * (2 / o.items)",
        "(o:Order) WITH o SKIP 0 MATCH (p:Payment {ok: $ok})"
        " WHERE p.id - o.id = 0 AND p.id = o.id * (2 / o.items)",
        "(a:Order {id: 0}) WITH $ok = (a.id > 0) AS no SKIP 0"
        " MATCH (o:Order)-[*]->(p) WHERE p.ok <> no AND o.total / o.items > 1",
        "(a:Order) WITH a SKIP 0 MATCH (a)-->(p {ok: $ok}), (o:Order {id: 2 / a.items - 1})",
    ],
)
@pytest.mark.parametrize("before", ["", "CREATE (j:Job) WITH j"])
def test_only_a_matching_row_fails(graph, before, match):
    text = f"{before} MATCH {match} RETURN p.id"
    assert sorted(graph.column(text, ok=True)) == sorted([*{*range(40)} - {7, 8}] * 3)
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, ok=False)


@pytest.mark.parametrize(
    "test",
    [
        "o.id = 1 / $n",
        "o.id IN [1 / $n]",
        "0 < o.id <= 1 / $n",
        "o.shop = 1 AND o.number = 1 / $n",
        "o.shop = 1 AND o.number IN [1 / $n]",
        "o.name STARTS WITH toString(11 / $n)",
        "(o.id = -1 OR o.id = 1 / $n)",
        "id(o) = FIRST_ID / $n",
        "r.id = 1 / $n",
        "EXISTS { (p)<--(:Order {id: 1 / $n}) }",
    ],
)
def test_a_lookup_fails_only_if_a_row_reaches_its_predicate(graph, test):
    test = test.replace("FIRST_ID", str(graph.node_ids()[0]))
    text = (
        "CREATE (j:Job) WITH j MATCH (o:Order)-[r:PAID]->(p:Payment)"
        f" WHERE p.id + o.id >= $least AND {test} RETURN count(*)"
    )
    assert graph.value(text, least=0, n=1) == 3
    assert graph.value(text, least=100, n=0) == 0
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, least=0, n=0)


@pytest.mark.parametrize("day", ["d", "$day"])
@pytest.mark.parametrize(
    "rest", ["CALL (o) { SET o.seen = true } IN TRANSACTIONS", "WITH o ORDER BY o.day LIMIT 50"]
)
def test_a_branch_of_an_or_guards_the_lookup_of_the_next(graph, day, rest):
    text = f"WITH $day AS d MATCH (o:Order) WHERE {day} = '' OR o.day = date({day}) {rest}"
    assert graph.value(f"{text} RETURN count(*)", day="") == 40
    assert graph.value(f"{text} RETURN count(*)", day="2024-03-01") == 1
    with pytest.raises(GraphError, match="parsed"):
        graph.run(f"{text} RETURN count(*)", day="never")


def test_an_ordered_scan_keeps_its_order_if_a_branch_fails(graph):
    text = "MATCH (o:Order) WHERE $d = '' OR o.day > date($d) RETURN o.id ORDER BY o.day LIMIT 2"
    assert graph.column(text, d="") == [39, 38]


@pytest.mark.parametrize("result", ["count(DISTINCT p)", "count(*)"])
@pytest.mark.parametrize("step", ["-->", "-[*]->"])
def test_an_aggregate_neither_counts_nor_hides_a_failed_row(graph, step, result):
    text = f"MATCH (o:Order){step}(p) WHERE p.ok <> $no AND 4 / o.items > 1 RETURN {result}"
    assert graph.value(text, no=False) == 38 * 3
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, no=True)


def test_a_worker_hands_back_a_part_with_a_failed_row(shop):
    graph, workers = shop.fork(), ShuffledWorkers(shop.root, fates=("sent",))
    text = "MATCH (o:Order)-->(p) WHERE p.ok AND 4 / o.items > 1 AND o.id < 9 RETURN count(*)"
    transaction = graph.transaction(limits=workers.within(graph.limits), read_only=True)
    prepared = graph.engine.prepare(f"CYPHER runtime=parallel {text}")
    assert transaction.run(prepared, {}).rows() == [(7 * 3,)]
    assert workers.done.count("failed") == 1


@pytest.mark.parametrize(
    "match",
    [
        "(a:A)-[r*1..2]->(b:B) WHERE b.ok AND all(x IN r WHERE 4 / x.k > 1)",
        "(a:A)-[r WHERE 4 / r.k > 1]->{1,2}(b:B) WHERE b.ok",
        "(a:A WHERE a.ok) MATCH (a)-[r*1..2]->(:C) WHERE all(x IN r WHERE 4 / x.k > 1)",
        "(a:A WHERE a.ok) MATCH (a)-[r*1..2]->(:C) WHERE none(x IN r WHERE 4 / x.k < 1)",
    ],
)
def test_a_search_whose_steps_can_fail_answers_as_in_earlier_releases(match):
    graph = Graph(
        "CREATE (c:C) WITH c UNWIND range(0, 39) AS i CREATE (a:A {ok: i > 0}) FOREACH"
        " (j IN [1, 2, 3] | CREATE (a)-[:R {k: sign(i)}]->(:B {ok: i > 0})-[:S {k: 1}]->(c))"
    )
    assert graph.value(f"MATCH {match} RETURN count(*)") == 39 * 3
