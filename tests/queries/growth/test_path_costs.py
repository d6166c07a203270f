"""Methods for paths give the numbers that a listing gives, and never do much more work."""

from functools import cache
from itertools import count
from random import Random
from unittest.mock import patch

import pytest

from rayft.graph.cypher.operators.paths.methods import base
from rayft.graph.cypher.rules import rewrite
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.traversal import best_first
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

KM = "reduce(s = 0.0, r IN relationships(p) | s + r.w)"
SHARE = "reduce(s = 1, r IN relationships(p) | s * r.w / 3)"


def graph_of(links):
    """A graph with a relationship for each (start id, end id, weight)."""
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
    ids = sorted({node for link in links for node in link[:2]})
    graph.run("UNWIND $ids AS i CREATE (:N {id: i, price: 5})", ids=ids)
    graph.run(
        "UNWIND $links AS l MATCH (a:N {id: l[0]}), (b:N {id: l[1]})"
        " CREATE (a)-[:R {w: l[2]}]->(b)",
        links=[*map(list, links)],
    )
    return graph


@cache
def grid(side):
    rng, cells = Random(side), range(side * side)
    pairs = [(i, i + 1) for i in cells if (i + 1) % side] + [(i, i + side) for i in cells[:-side]]
    return graph_of([(*pair, rng.choice([0.0, 0.1, 0.2, 0.3, 0.3, 0.7, 0.7])) for pair in pairs])


@cache
def layers(depth, width, weight):
    """Node 0, and below it fully linked layers."""
    levels = [[0], *[range(1 + k * width, 1 + (k + 1) * width) for k in range(depth)]]
    return graph_of(
        [(a, b, weight) for k in range(depth) for a in levels[k] for b in levels[k + 1]]
    )


@cache
def tree():
    return graph_of([((i - 1) // 6, i, 1) for i in range(1, 9331)])


def rows(graph, text, checks_max=2_000):
    """The rows of a statement that may look at its deadline ``checks_max`` times."""
    transaction = graph.transaction(limits=QueryLimits(count().__next__, checks_max))
    return transaction.run(graph.engine.prepare(text)).rows()


def listed(graph, text):
    graph = graph.fork()
    graph.engine = Engine()
    with patch.dict(rewrite.RULES, path_methods=lambda plan, _: plan):
        return graph.run(text)


@pytest.mark.parametrize(
    "text",
    [
        f"MATCH p = (a)-[:R*..7]-(:N {{id: 14}}) WHERE {KM} <= 0.9 RETURN DISTINCT a.id",
        f"MATCH p = (a)-[:R*..7]-(:N {{id: 14}}) RETURN a.id, min({KM})",
        f"MATCH p = (a)-[:R*]->(:N {{id: 35}}) RETURN a.id, min({KM}), max({KM})",
        f"MATCH p = (a)-[:R*]->(:N {{id: 35}}) RETURN DISTINCT a.id, {KM}",
        f"MATCH p = (a)-[:R*..7]-(:N {{id: 14}}) RETURN a.id, min({KM} + a.id * 0.1)",
        f"MATCH p = (a)-[:R*]->(:N {{id: 35}}) RETURN a.id, max(a.id * 0.1 + {KM})",
        f"MATCH (b:N) WITH b SKIP 0 MATCH p = (a)-[:R*]->(b) RETURN b.id, max({KM} + a.id * 0.1)",
        f"MATCH (b:N) WITH b SKIP 0 MATCH p = (a)-[:R*]->(b) RETURN b.id, max({KM} + a.price)",
        f"MATCH (a:N) WITH a SKIP 0 MATCH p = (a)-[:R*]->() RETURN a.id, max({KM})",
        f"MATCH p = (:N {{id: 0}})-[:R*]->(b) RETURN b.id, max({SHARE.replace('1', '1.0')})",
        "MATCH p = (:N {id: 0})-[q:R*]->(b)"
        " RETURN b.id, min(reduce(s = 0, r IN q | s + r.w + 0.1))",
        "MATCH p = (:N {id: 0})-[q:R*]->(b)"
        " WHERE reduce(s = 0, r IN q | s + r.w) + 0.1 * length(p) <= 1.7 RETURN DISTINCT b.id",
    ],
)
def test_floats_are_rounded_as_the_statement_says(text):
    with patch.object(base, "MANY_PATHS", 0):  # as if the paths were too many to try a listing
        assert sorted(grid(6).run(text)) == sorted(listed(grid(6), text))


def test_the_towns_within_a_distance_are_those_from_which_a_search_arrives():
    text = "MATCH p = (a)-[:R*..13]-(:N {{id: 55}}) WHERE {} <= 1.2 RETURN DISTINCT a.id"
    found = sorted(rows(grid(12), text.format(KM), 20_000))
    assert found == sorted({*grid(12).run(text.format(KM).replace("DISTINCT", ""))})


def test_a_filter_on_a_sum_plus_a_value_of_the_first_node_lists_no_paths():
    text = f"MATCH p = (a)-[:R*..30]-(:N {{id: 14}}) WHERE {KM} + a.price < 99 RETURN DISTINCT a"
    assert len(rows(grid(6), text)) == 36


def test_the_cheapest_of_many_paths_that_nearly_tie_comes_first():
    graph = graph_of(
        [(i, i + 1, 0.7) for i in range(49) if (i + 1) % 7] + [(i, i + 7, 0.1) for i in range(42)]
    )
    text = f"MATCH p = (:N {{id: 0}})-[:R*]->(:N {{id: 48}}) RETURN {KM} AS km ORDER BY km LIMIT 3"
    assert graph.run(text) == listed(graph, text)


@pytest.mark.parametrize("value", ["b.price", "b.price * 1.0", "duration({days: b.price})"])
def test_an_average_over_more_paths_than_an_integer_counts(value):
    text = f"MATCH (a:N {{id: 0}})-[:R*]->(b) RETURN avg({value}) = min({value})"
    assert rows(layers(19, 10, 1), text) == [(True,)]


def test_an_average_of_lengths_over_more_paths_than_an_integer_counts():
    text = "MATCH p = (:N {id: 0})-[:R*19..]->(b) RETURN round(avg(length(p)), 9)"
    with patch.object(base, "MANY_PATHS", 0):
        assert rows(layers(19, 10, 1), text) == [(19.0,)]


@pytest.mark.parametrize("more", ["", "(r, n, p, w | w >= 0)"])
@pytest.mark.parametrize(
    ("light", "heavy"),
    [(3_000_000_000, 3_000_000_002), (3e9 + 0.25, 3e9 + 0.5), (1e-10, 2e-10), (2**53, 2**53 + 1)],
)
def test_all_shortest_tells_close_weights_apart(light, heavy, more):
    graph = graph_of([(0, 1, heavy), (0, 1, light), (0, 1, heavy)])
    text = (
        f"MATCH (:N {{id: 0}})-[q *ALLSHORTEST (r, n | r.w) total {more}]->() RETURN q[0].w, total"
    )
    assert graph.run(text) == [(light, light)]


def test_all_shortest_ties_floats_that_differ_by_rounding():
    graph = graph_of([(0, 1, 0.1), (1, 2, 0.2), (0, 2, 0.3)])
    text = "MATCH (:N {id: 0})-[q *ALLSHORTEST (r, n | r.w)]->(:N {id: 2}) RETURN size(q)"
    assert sorted(graph.column(text)) == [1, 2]


@pytest.mark.parametrize("ends", ["(:N {id: 0})STEP()", "()STEP(:N {id: 2})"])
@pytest.mark.parametrize("maximum", ["", "5"])
def test_integer_totals_beyond_the_precision_of_floats_are_exact(ends, maximum):
    graph = graph_of([(0, 1, 2**60 + 3), (0, 1, 2**60 + 1), (1, 2, 2), (1, 2, 1)])
    pattern = ends.replace("STEP", f"-[q *WSHORTEST {maximum} (r, n | r.w) total]->")
    found = graph.run(f"MATCH {pattern} WHERE size(q) = 2 RETURN [r IN q | r.w], total")
    assert found == [([2**60 + 1, 1], 2**60 + 2)]


@pytest.mark.parametrize(
    "text",
    [
        "MATCH p = (:N {id: 0})-[:R*]->(b) RETURN b.id ORDER BY length(p) DESC, b.id LIMIT 10",
        "MATCH p = (:N {id: 0})-[:R*]->(b) RETURN length(p) ORDER BY length(p) LIMIT 9000",
        "MATCH p = (:N {id: 9000})-[:R*]-(:N {id: 2000}) RETURN length(p) LIMIT 25",
        "MATCH p = (:N {id: 9000})-[:R*]-(:N {id: 2000}) RETURN length(p) AS n ORDER BY n LIMIT 2",
    ],
)
def test_a_ranking_gives_way_to_a_cheaper_listing(text):
    """Ranking a path costs dozens of times as much as listing it."""
    with patch.object(best_first, "heappop", wraps=best_first.heappop) as ranked:
        assert tree().run(text) == listed(tree(), text)
    assert ranked.call_count < 9331 // 4


def test_pages_without_an_order_cover_each_path_once():
    text = "MATCH (:N {{id: 0}})-[q:R*]->(:N {{id: 35}}) RETURN [r IN q | id(r)] SKIP {} LIMIT 100"
    pages = [tuple(path) for skip in (0, 100, 200) for path in grid(6).column(text.format(skip))]
    assert len({*pages}) == len(pages) == 252


@pytest.mark.parametrize(
    ("start", "body"),
    [
        ("1", "x * e.w / 100"),
        ("1", "e.w / 100 * x"),
        ("1.0", "x / 100 * e.w"),
        ("1", "toFloat(x) / (2 * 50) * e.w"),
        ("1", "x - x * e.w / 100"),
        ("1", "coalesce(x * e.w / 100, x)"),
        ("1", "CASE WHEN e.w < 0 THEN x WHEN e.w > 99 THEN -x ELSE x * e.w / 100 END"),
    ],
)
def test_any_linear_fold_is_summed_without_listing(start, body):
    text = f"MATCH (:N {{id: 0}})-[r:R*]->() RETURN sum(reduce(x = {start}, e IN r | {body}))"
    assert rows(layers(24, 2, 50.0), text, 200) == [(24.0,)]


def test_a_sum_of_divided_floats_needs_no_listing():
    graph = graph_of([(i, i + 1, w) for i in range(30) for w in (0.0, 2.0**i)])
    text = f"MATCH p = (:N {{id: 0}})-[:R*]->(:N {{id: 30}}) RETURN avg({KM} / 2)"
    assert rows(graph, text, 200) == [((2**30 - 1) / 4,)]


@pytest.mark.parametrize(("weight", "total"), [(50, 0), (150, 14), (25.0, 0.875)])
def test_a_division_of_integers_is_no_product(weight, total):
    text = "MATCH (:N {id: 0})-[r:R*]->() RETURN sum(reduce(x = 1, e IN r | x * e.w / 100))"
    assert repr(rows(layers(3, 2, weight), text)) == repr([(total,)])


@pytest.mark.parametrize(
    "test",
    [
        "all(n IN nodes(p) WHERE single(m IN nodes(p) WHERE m = n))",
        "all(n IN nodes(p) WHERE single(m IN nodes(p) WHERE elementId(n) = elementId(m)))",
        "all(n IN nodes(p) WHERE 1 = size([m IN nodes(p) WHERE m = n]))",
        "none(n IN nodes(p) WHERE size([m IN nodes(p) WHERE m = n]) > 1)",
        "size(apoc.coll.toSet(nodes(p))) = size(nodes(p))",
        "size(coll.distinct(nodes(p))) = length(p) + 1",
        "NOT apoc.coll.containsDuplicates(nodes(p))",
    ],
)
def test_a_test_that_no_node_repeats_needs_no_listing(test):
    text = f"MATCH p = (:N {{id: 0}})-[:R*]->() WHERE {test} RETURN count(*)"
    assert rows(layers(24, 2, 50.0), text, 200) == [(2**25 - 2,)]
    assert rows(graph_of([(0, 1, 1), (1, 0, 1), (1, 1, 1), (1, 2, 1)]), text) == [(2,)]
