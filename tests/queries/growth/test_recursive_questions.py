"""Recursive questions on graphs with far too many paths to list, in their usual spellings."""

from functools import cache
from itertools import count
from unittest.mock import patch

import pytest

import rayft
from rayft.graph.cypher.operators.paths.methods import best, cycles
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.engine import QueryLimits
from rayft.graph.errors import CypherArgumentError, LimitError
from rayft.graph.traversal import trails
from tests.unit.graph.engine_support import Graph, plain

pytestmark = pytest.mark.extended(needs="large data")

# A run may look at its deadline this often. A listing does so for every few thousand paths.
CHECKS_MAX = 1_500
WORDS = {
    "(A)": "(a:N {id: 0})",
    "(Z)": "(z:N {id: 40})",
    "COST": "reduce(s = 0, r IN relationships(p) | s + r.w)",
    "AMOUNT": "reduce(s = 1, r IN relationships(p) | r.w * s)",
}


@cache
def ladder():
    """The nodes 0 to 40, each with relationships of the weights 1 and 2 to the next one.

    R has no more. C has a loop at 20, too, and a branch from 1 to node 41. S and T alternate.
    """
    return Graph(
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "UNWIND range(0, 41) AS i CREATE (:N {id: i, name: toString(i)})",
        "UNWIND range(0, 39) AS i MATCH (a:N {id: i}), (b:N {id: i + 1}) UNWIND [1, 2] AS w"
        " UNWIND ['R', 'C', ['S', 'T'][i % 2]] AS type CREATE (a)-[:$(type) {w: w}]->(b)",
        "MATCH (a:N {id: 20}) CREATE (a)-[:C {w: -5}]->(a)",
        "MATCH (a:N {id: 1}), (b:N {id: 41}) CREATE (a)-[:C]->(b)",
    )


def answer(text, checks_max=CHECKS_MAX, **limits):
    for word, meaning in WORDS.items():
        text = text.replace(word, meaning)
    graph, limits = ladder().fork(), QueryLimits(count().__next__, checks_max, **limits)
    rows = graph.transaction(limits=limits).run(graph.engine.prepare(text)).rows()
    return [value for row in rows for value in row]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH p = (A)-[:R*]->(Z) RETURN count(p), min(COST), avg(COST)", [2**40, 40, 60.0]),
        ("MATCH p = (A)-[:C*]->(Z) RETURN count(*), min(COST), max(length(p))", [2**41, 35, 41]),
        ("MATCH p = (A)-[:R]->{1,30}(x {name: '30'}) RETURN sum(AMOUNT)", [3**30]),
        ("MATCH p = (A)-[:R]->()-[:R*]->(x {name: '35'}) RETURN sum(AMOUNT)", [3**35]),
        ("MATCH p = (A)-[:R*]->(Z) RETURN sum(AMOUNT)", [float(3**40)]),
        (
            "MATCH p = (A)-[:C*]->(Z) RETURN length(p) AS n, count(*) ORDER BY n",
            [40, 2**40, 41, 2**40],
        ),
        ("MATCH (A) RETURN COUNT { (a)-[:R*]->(x) WHERE NOT (x)-->() }", [2**40]),
        (
            "MATCH (a:N) OPTIONAL MATCH p = (a)-[:R*]->() WITH a, max(COST) AS c RETURN sum(c)",
            [1640],
        ),
        ("MATCH (A) CALL (a) { MATCH p = (a)-[:R*]->() RETURN p } RETURN max(length(p))", [40]),
        ("MATCH (A)((u)-[:R]->())+() RETURN max(reduce(s = 0, n IN u | s + n.id))", [780]),
        ("MATCH (A)-[q:R*]->() RETURN max(apoc.coll.sum([r IN q | r.w]))", [80.0]),
        ("MATCH p = (A)-[:R*]-(Z) RETURN COST AS c ORDER BY c LIMIT 3", [40, 41, 41]),
        ("MATCH p = (A)-[:C*]->(Z) WITH p ORDER BY COST DESC LIMIT 1 RETURN length(p)", [40]),
        ("MATCH p = (A)-[:R*]-(Z) RETURN size(nodes(p)) ORDER BY length(p) LIMIT 1", [41]),
        (
            "MATCH p = (A)-[:R*]-(Z) UNWIND relationships(p) AS r"
            " WITH p, sum(r.w) AS c RETURN min(c)",
            [40],
        ),
        ("MATCH p = (A)-[:R*]-(x) WHERE COST <= 35 RETURN count(DISTINCT x)", [36]),
        ("MATCH p = (A)-[:R*]-(Z) WHERE COST <= 41 RETURN count(*)", [41]),
        ("MATCH (A)-[:R*]->(x) RETURN x.id ORDER BY x.id LIMIT 3", [1, 1, 2]),
        ("MATCH p = (A)-[:R*]-() UNWIND relationships(p) AS r RETURN count(DISTINCT r)", [80]),
        ("MATCH p = (A)-[:C*]->(Z) UNWIND nodes(p) AS n RETURN count(DISTINCT n)", [41]),
        ("MATCH p = (A)-[:R*]->(Z) UNWIND nodes(p) AS n RETURN count(n)", [41 * 2**40]),
        ("MATCH (A)-[q:C*]->() RETURN count(DISTINCT last(q))", [82]),
        ("MATCH p = (A)-[:C*]->(Z) RETURN DISTINCT nodes(p)[1].id", [1]),
        ("MATCH (A)-[:C*]->(x)-[:C*]->(Z) RETURN count(DISTINCT x)", [39]),
        ("MATCH (A)-[:C*]->(x)<-[:C*]-(:N {id: 20}) RETURN count(DISTINCT x)", [21]),
        ("MATCH (A)(()-[:S]->()-[:T]->())+(x) RETURN count(DISTINCT x)", [20]),
        ("MATCH (a:N) WHERE (a)-[:C*]->({name: '41'}) RETURN count(*)", [2]),
        ("MATCH p = (a:N)-[:C*]->(a) RETURN [n IN nodes(p) | n.id]", [[20, 20]]),
        ("MATCH p = (A)-[:C*]->({name: '41'}) RETURN length(p)", [2, 2]),
        ("MATCH p = (A)-[:C*]->(:N {id: 41}) RETURN length(p)", [2, 2]),
        (
            "MATCH (A)-[e:R {w: 1}]->() SET e.w = -9 WITH a"
            " MATCH p = (a)-[:R*]->(Z) RETURN min(COST)",
            [30],
        ),
        ("MATCH p = (A)-[:R*]->(Z) RETURN count(DISTINCT p)", [2**40]),
        ("UNWIND [1, 2] AS i MATCH p = (:N {id: 38})-[:R*]->(Z) RETURN count(DISTINCT p)", [4]),
        ("MATCH (A)-[:R*]->(x) WHERE COUNT { (x)-[:R]->() } > 2 RETURN x LIMIT 1", []),
        ("MATCH (A)-[:R*]->(x) WHERE NOT (x)-->() RETURN x.id LIMIT 1", [40]),
        (
            "MATCH (A)-[q:R*]->(Z) RETURN round(sum(reduce(s = 1.0, r IN q | s * r.w / 3)), 9)",
            [1.0],
        ),
        (  # a single path is rounded as it is written
            "MATCH (:N {id: 38})-[q:R* {w: 1}]->(Z)"
            " RETURN sum(reduce(s = 1.0, r IN q | s * r.w / 10))",
            [0.01],
        ),
        ("MATCH p = (A)-[:R*]-(Z) RETURN COST AS c ORDER BY length(p), c LIMIT 2", [40, 41]),
        ("MATCH p = (A)-[:R*]-(Z) RETURN COST + 30 * length(p) AS c ORDER BY c LIMIT 1", [1240]),
        ("MATCH (A) OPTIONAL MATCH p = (a)-[:R*]-(Z) RETURN min(coalesce(length(p), 0))", [40]),
        (
            "MATCH p = (A)-[:R*]->(x) WITH x, p ORDER BY length(p)"
            " WITH x, head(collect(p)) AS q RETURN sum(length(q))",
            [820],
        ),
        (
            "MATCH p = (Z)<-[:C*]-(x)-[:C*]->(:N {id: 41}) RETURN x.id ORDER BY length(p) LIMIT 1",
            [1],
        ),
        (
            "MATCH p = (A)-[:R*]->(x), q = (:N {id: 30})-[:R*]->(x)"
            " RETURN min(length(p) + length(q))",
            [32],
        ),
        ("MATCH p = allShortestPaths((A)-[:C*]-(Z)) RETURN count(p), max(COST)", [2**40, 80]),
        ("MATCH p = ALL SHORTEST (A)-[:C]-+(Z) RETURN COST AS c ORDER BY c LIMIT 2", [40, 41]),
        ("MATCH p = (A)-[:R*]-(Z) RETURN length(p) LIMIT 1", [40]),
        ("MATCH p = (A)-[:R*]-({name: '39'}) RETURN length(p) LIMIT 1", [39]),
        ("MATCH p = (A)-[:R*]-(Z) RETURN length(p) LIMIT 2", [40, 40]),
        ("MATCH (A)-[:R*]->(x) RETURN size(apoc.coll.toSet(collect(x.name)))", [40]),
        (
            "MATCH (A)-[:R*]->(x) WITH collect(x) AS l MATCH (y:N) WHERE NOT y IN l RETURN y.id",
            [0, 41],
        ),
        (
            "MATCH (A), (x:N) OPTIONAL MATCH p = (a)-[:R*]->(x) WITH x, p WHERE p IS NULL"
            " RETURN DISTINCT x.id",
            [0, 41],
        ),
        ("MATCH (Z), p = (A)-[:R*]->(x) WHERE NOT z IN nodes(p) RETURN count(DISTINCT x)", [39]),
        (
            "MATCH p = (A)-[:R*]->(x) WHERE NOT '39' IN [n IN nodes(p) | n.name] RETURN max(x.id)",
            [38],
        ),
        ("MATCH p = (A)-[:R*]->(x) WHERE NOT 1 IN [n IN nodes(p) | n.none] RETURN count(*)", [0]),
        ("MATCH (A)-[:R*]->(x) WITH DISTINCT x SET x.seen = true RETURN count(*)", [40]),
    ],
)
def test_a_question_is_answered_without_listing_its_paths(text, expected):
    assert repr(answer(text)) == repr(expected)


def test_a_count_that_overflows_is_an_error_only_for_rows_that_are_counted():
    text = "MATCH (A)-[:R|C*]->(x) WITH x, 1 / 1 AS k WHERE x.id * k <= {} RETURN count(*)"
    assert answer(text.format(2)) == [4 + 16]
    with pytest.raises(CypherArgumentError, match="more paths than an Integer can count"):
        answer(text.format(40))


@pytest.mark.parametrize("limits", [{"checks_max": 200}, {"memory_bytes_max": 8 << 20}])
@pytest.mark.parametrize("ending", ["SET x.seen = true", "RETURN collect(x.id)"])
def test_a_listing_that_reaches_a_limit_names_a_cheaper_form(ending, limits):
    with pytest.raises(LimitError, match=r"listing every path .* WITH DISTINCT"):
        answer(f"MATCH (A)-[:R*]->(x) {ending}", **limits)


def test_a_listing_that_has_ended_is_not_blamed():
    text = "MATCH (A)-[:R*..14]->(x) WITH collect(x) AS l"
    text += " UNWIND l AS x UNWIND l AS y RETURN count(x = y)"
    with pytest.raises(LimitError, match="Raise the timeout"):
        answer(text, 200)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH p = (:N {id: 3})<-[:R*]-(x) RETURN DISTINCT x.id, length(p)", [2, 1, 1, 2, 0, 3]),
        ("MATCH (:N {id: 3})<-[:R*]-(x) RETURN collect(DISTINCT x.id), count(*)", [[2, 1, 0], 14]),
        (
            "UNWIND [7, 3, 9] AS i MATCH p = (:N {id: i})-[:R*]->(x)"
            " RETURN i, count(DISTINCT x) + max(length(p))",
            [7, 66, 3, 74, 9, 62],
        ),
    ],
)
def test_rows_come_in_the_order_of_the_input_and_then_the_nearest_first(text, expected):
    assert answer(text) == expected


def test_many_pairs_with_few_paths_find_their_common_ends_together():
    text = "UNWIND range(1, 500) AS i MATCH (a:N {id: 37 + i % 2}), (b:N {id: 36}) WITH * SKIP 0"
    text += " MATCH (a)-[:R*]->(x)<-[:R*]-(b) RETURN count(DISTINCT [i, x])"
    assert answer(text, 400) == [1250]


def test_a_search_for_short_cycles_stays_near_its_rows():
    graph = Graph(
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "UNWIND range(0, 500) AS i CREATE (:N {id: i})",
        "MATCH (a:N) UNWIND [1, -3] AS d MATCH (b:N {id: a.id + d}) CREATE (a)-[:R]->(b)",
    )
    text = (
        "MATCH (a:N) WHERE a.id % 1000 < 20 WITH a SKIP 0 MATCH (a)-[:R*..4]->(a) RETURN count(*)"
    )
    with patch.object(cycles, "strong_components", wraps=cycles.strong_components) as components:
        assert plain(graph.run(text)) == [[74]]
    assert len(components.call_args.args[0].nodes) == 24


def test_the_nearest_ends_of_many_starts_take_no_search_each():
    text = "UNWIND range(1, 200) AS i MATCH p = (a:N {id: i % 2 + 38})-[:R*]->(x)"
    text += " WITH i, p ORDER BY length(p) WITH i, head(collect(p)) AS q RETURN sum(length(q))"
    assert answer(text, checks_max=100) == [200]


@pytest.mark.parametrize("size", [1, 2, 3, 4, 5, 6, 60])
@pytest.mark.parametrize("maximum", [1, 4, 5])
def test_a_bounded_search_looks_for_a_cycle_only_nearby(size, maximum):
    graph = Graph("UNWIND range(0, 59) AS i CREATE (:N {id: i})")
    graph.run("MATCH (a), (b {id: (a.id + 1) % $n}) WHERE a.id < $n CREATE (a)-[:R]->(b)", n=size)
    text = f"MATCH p = ANY SHORTEST (a {{id: 0}})--{{1,{maximum}}}(a) RETURN length(p)"
    with patch.object(trails, "steps_within", wraps=trails.steps_within) as steps:
        assert graph.column(text) == ([size] if size <= maximum else [])
    assert len(steps.call_args.args[1].nodes) <= 5


def test_a_total_below_a_limit_is_a_float_if_an_early_weight_is():
    graph = Graph("CREATE (:A)-[:R {w: 1.0}]->(b)-[:R {w: 100}]->(), (b)-[:R {w: 102}]->()")
    text = "MATCH (:A)-[*WSHORTEST (r, n | r.w) total]->() RETURN total / 2 LIMIT 9"
    assert graph.column(text) == [0.5, 50.5, 51.5]


def test_cycles_are_listed_within_their_components():
    graph = ladder().fork()
    graph.run("MATCH (a:N) CREATE (a)-[:R]->(:N)-[:R]->(a)")
    transaction = graph.transaction(limits=QueryLimits(count().__next__, 400))
    prepared = graph.engine.prepare("MATCH p = (a:N)-[:R*]->(a) RETURN count(p)")
    assert plain(transaction.run(prepared).rows()) == [[84]]


@pytest.mark.parametrize("more", ["[]", "[null]", "[1]"])
def test_nodes_are_found_in_a_long_list_of_ancestors(more):
    text = "MATCH (:N {id: 9})-[:R*..20]->(x) WITH collect(DISTINCT x) AS old"
    text += f" WITH old + {more} AS old UNWIND range(1, 10) AS i MATCH (y:N)"
    text += " RETURN y IN old AS found, count(*), min(y.id) ORDER BY count(*)"
    assert answer(text) == [True, 200, 10, None if more == "[null]" else False, 220, 0]


def test_the_states_of_a_summary_stay_charged_while_they_grow():
    """A server that is short of memory stops the statement that has charged the most."""
    charged = []
    text = "MATCH p = (A)-[:R*]->() RETURN count(DISTINCT COST)"
    with patch.object(Budget, "check", lambda budget: charged.append(budget.used_bytes)):
        assert answer(text) == [80]
    assert max(charged) > 100_000


def test_paths_that_come_once_for_each_row_of_earlier_transactions():
    start = "UNWIND [1, 2] AS i CALL (i) { CREATE () } IN TRANSACTIONS"
    start += " MATCH p = (:N {id: 0})-[:R*]->()"
    totals = "UNWIND relationships(p) AS r WITH p, sum(r.w) AS c RETURN min(c)"
    with rayft.open() as db:
        db.query("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        db.query("CREATE (:N {id: 0})-[:R {w: 1}]->()-[:R {w: 1}]->()")
        assert db.query(f"{start} RETURN count(DISTINCT p)").single()[0] == 2
        assert db.query(f"{start} {totals}").single()[0] == 2


def test_a_chain_passes_its_target_again_only_on_a_cycle():
    graph = Graph(
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "UNWIND range(0, 3000) AS i CREATE (:N {id: i})",
        "MATCH (a:N), (b:N {id: a.id + 1}) CREATE (a)-[:R {to: b.id}]->(b)",
    )
    text = "MATCH (:N {id: 0})-[q:R*]->(:N {id: 20}) RETURN [r IN q | r.to] AS l ORDER BY l"
    assert plain(graph.run(text)) == [[[*range(1, 21)]]]
    graph.run("MATCH (a:N {id: 3000}), (b:N {id: 20}) CREATE (a)-[:R {to: 20}]->(b)")
    assert plain(graph.run(text)) == [[[*range(1, 21)]], [[*range(1, 3001), 20]]]
    for pattern, last in ("(a)-[:R*]->(b)", 100), ("(b)<-[:R*]-(a)", 0):
        rows = graph.run(
            "MATCH (a:N {id: 0}) UNWIND [2000, 2500, 100] AS i MATCH (b:N {id: i})"
            f" MATCH p = shortestPath({pattern}) RETURN length(p), last(nodes(p)).id"
        )
        assert plain(rows)[-1] == [100, last]


@pytest.mark.parametrize(
    ("start", "page", "expected", "is_ranked"),
    [
        (30, "LIMIT 5000", 1024, False),
        (30, "SKIP 1000 LIMIT 5000", 24, False),
        (30, "SKIP 1020 LIMIT 10", 4, False),
        (0, "SKIP 1020 LIMIT 10", 10, True),
        (20, "LIMIT 1024", 1024, True),
    ],
)
def test_a_limit_without_an_order_tries_a_listing_first(start, page, expected, is_ranked):
    text = f"MATCH p = (:N {{id: {start}}})-[:R*]->(Z) WITH p {page} RETURN count(DISTINCT p)"
    with patch.object(best, "CheapestFirst", wraps=best.CheapestFirst) as ranking:
        assert answer(text, checks_max=100_000) == [expected]
    assert ranking.called == is_ranked
