"""Matches that are counted and not listed: exact numbers, limits, and the store's matrices.

``tests/queries/differential/counted.py`` compares random patterns. Here are the cases that it
cannot reach.
"""

import math
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from itertools import product
from random import Random

import numpy as np
import pytest

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.counting import cycles, operator
from rayft.graph.cypher.operators.counting.memory import CannotCountError
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner import planner, samples
from rayft.graph.cypher.planner.samples import Sample
from rayft.graph.cypher.rules import rewrite
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import CypherTypeError, LimitError
from rayft.graph.storage.adjacency import matrix_between, topology
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.distinct import numbered
from tests.queries.randomized.settings import always_counting
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

HUB = 2_000  # its nodes on either side
THROUGH = "MATCH (a:A)-[:R]->(h:H)-[:S]->(b:B)"
RATED = "MATCH (a:A)-[:R]->(h:H)-[s:S]->(b:B)"


def _own(graph):
    fork = graph.fork()
    fork.engine = Engine()
    return fork


@cache
def _hub():
    return Graph(
        f"CREATE (h:H) FOREACH (i IN range(1, {HUB}) | CREATE (:A {{i: i}})-[:R]->(h))"
        f" FOREACH (i IN range(1, {HUB}) | CREATE (h)-[:S {{w: i}}]->(:B {{i: i}}))"
    )


@cache
def _hubs():
    return Graph(
        "UNWIND range(1, 40) AS hub CREATE (h:H)"
        " FOREACH (i IN range(1, 50) | CREATE (:A)-[:R]->(h))"
        " FOREACH (i IN range(1, 400) | CREATE (h)-[:S {w: i}]->())"
    )


@pytest.fixture
def listed(monkeypatch):
    """The numbers of input rows that were left to the operators which list matches."""
    found, original = [], CountMatchesOperator._listed

    def spy(self, execution, rows):
        found.append(rows.length)
        return original(self, execution, rows)

    monkeypatch.setattr(CountMatchesOperator, "_listed", spy)
    return found


def _plan(graph, text):
    return walk(graph.engine.prepare(text).shape.executable(graph.root).plan)


def _most_rows(node):
    return max([node["rows"], *map(_most_rows, node["children"])])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{THROUGH} RETURN count(*)", HUB**2),
        (f"{THROUGH} WHERE a.i % 2 = 0 AND b.i > 10 RETURN count(b)", HUB // 2 * (HUB - 10)),
        (f"{THROUGH} WITH a, sum(b.i) AS n RETURN max(n)", HUB * (HUB + 1) // 2),
        (f"{THROUGH} WITH a.i AS i, avg(b.i) AS n, max(b.i) AS m RETURN min(n + m)", 3000.5),
        (f"{THROUGH} RETURN count(DISTINCT a) + count(DISTINCT b)", 2 * HUB),
        ("MATCH (:A)-[:R]->(h)<-[:R]-(:A) RETURN count(*)", HUB * (HUB - 1)),
        ("MATCH (a)--(:H)--(c) WHERE a <> c AND NOT (a)--(c) RETURN count(*)", 4000 * 3999),
        ("MATCH (a)--(:H)--(c) WHERE NOT a = c RETURN count(*)", 4000 * 3999),
        (f"{THROUGH} WHERE NOT EXISTS {{ MATCH (a:A)--(b:B) }} RETURN count(*)", HUB**2),
        (f"{THROUGH} WHERE NOT (a)-->(b:Other) RETURN count(*)", HUB**2),
        ("MATCH p = (:A)-[:R]->(:H)-[:S]->(:B) RETURN count(p)", HUB**2),
        ("MATCH (a:A)-[:R]->(h) OPTIONAL MATCH (h)-[:S]->(b:B) RETURN count(*)", HUB**2),
        ("MATCH (a:A)-[:R]->(h) WITH h AS g MATCH (g)-[:S]->(:B) RETURN count(*)", HUB**2),
        (f"{RATED} WITH a, sum(s.w) AS n RETURN max(n)", HUB * (HUB + 1) // 2),
        (f"{RATED} WITH a, avg(s.w) AS n, min(s.w * b.i) AS m RETURN min(n + m)", 1001.5),
        (f"{RATED} RETURN max(s.w) + count(s.w)", HUB + HUB**2),
        ("MATCH (a:B)<-[:S]-()-[s:S]->() WITH a, sum(s.w) AS n RETURN max(n)", 2_000_999),
        ("MATCH (a:A) RETURN sum(COUNT { (a)-[:R]->()-[:S]->(:B) })", HUB**2),
    ],
)
def test_paths_through_a_hub_get_no_row_each(text, expected):
    result = _own(_hub()).result(f"PROFILE {text}")
    assert result.rows() == [(expected,)]
    assert _most_rows(result.plan) <= 2 * HUB + 1


@cache
def _diamonds():
    """Several paths lead to most nodes. One relationship is doubled, and S has cycles."""
    return Graph(
        "UNWIND range(0, 6) AS i CREATE (:A {i: i})",
        "MATCH (a), (b) WHERE b.i - a.i IN [1, 2] CREATE (a)-[:R]->(b)",
        "MATCH (a {i: 0}), (b {i: 1}) CREATE (a)-[:R]->(b)",
        "MATCH (a), (b) WHERE (a.i * b.i) % 5 = 1 CREATE (a)-[:S {w: a.i}]->(b)",
    )


def _check_counted(text, step, monkeypatch):
    """The plan counts, has a step of some class, and gives the rows of a plan that lists."""
    with always_counting():
        graph = _own(_diamonds())
        assert {p.CountMatches, step} <= {*map(type, _plan(graph, text))}
        counted = graph.result(text).rows()
    monkeypatch.setattr(planner, "split_by_length", lambda _: [])
    for rule in ("count_matches", "path_methods"):
        monkeypatch.setitem(rewrite.RULES, rule, lambda plan, _: plan)
    assert sorted(counted) == sorted(_own(_diamonds()).result(text).rows())


@pytest.mark.parametrize(
    "text",
    [
        "MATCH p = (a)-[r:S*1..3]-(b) RETURN a.i, count(b)",
        "MATCH (a)-[:S]->(b), (b)-[:S*1..2]-(c) WHERE 12 / c.i > 2 RETURN sum(c.i), count(a)",
        "MATCH (a)-[:S]->(b) MATCH (b)-[:S*1..2]-(c) RETURN count(*)",
        "MATCH (a)-[:S*2..3 {w: 1}]-(b) RETURN count(*)",
        "MATCH (a) (()-[:R]->()-[:S]->()){1,2} (b) RETURN b.i, count(*)",
        "MATCH (a) RETURN a.i, COUNT { (a)-[:S]-{1,3}() }",
        "MATCH (a) OPTIONAL MATCH (a)-[:R*2..3]->(b) RETURN a.i, count(b), count(*)",
        "MATCH (a) CALL (a) { MATCH (a)-[:R*2..3]->() WITH count(*) AS n RETURN n + a.i AS m }"
        " RETURN a.i, m",
        "MATCH (a) RETURN a.i, COUNT { MATCH (a)-->()-->(b) RETURN b UNION ALL RETURN a AS b }",
    ],
)
def test_each_branch_of_a_union_of_lengths_is_counted(text, monkeypatch):
    _check_counted(text, p.Union, monkeypatch)


@pytest.mark.parametrize(
    "result", ["sum(c.i)", "sum(s.w), count(*)", "avg(c.i)", "sum(c.i), count(c.i), max(c.i)"]
)
def test_a_pattern_after_counted_paths_is_counted_too(result, monkeypatch):
    text = f"MATCH (a)-[:R*0..]->(b) MATCH (b)-[:S]->()-[s:S]->(c) RETURN a.i, {result}"
    _check_counted(text, p.PathSummary, monkeypatch)


def test_a_small_statement_keeps_its_plan():
    graph = _own(Graph("CREATE (:A)-[:R]->(:H)-[:S]->(:B)"))
    assert p.CountMatches not in map(type, _plan(graph, f"{THROUGH} RETURN count(*)"))


@pytest.mark.parametrize(
    "values",
    [
        "[1, -3, 2, null]",
        "[0.5, -0.25, null]",
        "[1, 2.5]",
        "[2.0 ^ 100, 1.0]",
        "[9223372036854775807, 9007199254740993, -1]",
        "[9007199254740993, 1]",
        "[1 / 0.0, 1.0]",
        "[0 / 0.0, 1.0]",
        "[duration('P1M2DT3S'), duration('PT1H'), null]",
        "[null, null]",
    ],
)
@pytest.mark.parametrize(
    ("match", "key", "value"),
    [
        *[(THROUGH, key, "b.v") for key in ("a.i", "b.v", "1")],
        *[(RATED, key, "s.v") for key in ("a.i", "1")],
        ("MATCH (a:B)<-[:S]-()-[s:S]->()", "id(a)", "s.v"),
    ],
)
def test_aggregates_of_all_kinds_of_values_are_those_of_listed_matches(
    values, match, key, value, monkeypatch
):
    graph = Graph(
        "CREATE (h:H) FOREACH (i IN [1, 1, 2] | CREATE (:A {i: i})-[:R]->(h)) "
        f"FOREACH (v IN {values} | CREATE (h)-[:S {{v: v}}]->(b:B {{v: v}}), (h)-[:S]->(b))"
    )
    functions = ("sum", "avg", "count", "min", "max")[: 5 if "(a:A)" in match else 3]
    text = f"{match} RETURN {key} AS k, {', '.join(f'{name}({value})' for name in functions)}"
    with always_counting():
        counting = _own(graph)
        assert p.CountMatches in map(type, _plan(counting, text))
        found = sorted(map(repr, counting.run(text)))
    monkeypatch.setitem(rewrite.RULES, "count_matches", lambda plan, _: plan)
    assert found == sorted(map(repr, _own(graph).run(text)))


def test_a_value_that_cannot_be_summed_is_an_error():
    graph = _own(Graph("CREATE (:A)-[:R]->(:H)-[:S]->(:B {v: 'text'})"))
    with always_counting(), pytest.raises(CypherTypeError, match="sum"):
        graph.run(f"{THROUGH} RETURN a, sum(b.v)")


def test_a_test_that_fails_for_a_node_outside_all_matches_fails_nothing(listed):
    graph = _own(
        Graph(
            "CREATE (:A {i: 1})-[:R]->(:H)-[:S]->(:B {v: 1}), (:X)-[:S]->(:B {v: 0})"
            " FOREACH (i IN range(1, 30) | CREATE (:B), (:H))"
        )
    )
    with always_counting():
        assert graph.value(f"{THROUGH} WHERE 1 / b.v > 0 RETURN count(*)") == 1
    assert listed


def test_matches_are_listed_where_there_is_no_memory_to_count_them(listed):
    graph, text = _own(_hub()), f"{THROUGH} WHERE a.i < 3 RETURN count(*)"
    assert graph.value(text) == 2 * HUB and not listed
    graph.limits = QueryLimits(memory_bytes_max=40_000)
    assert graph.value(text) == 2 * HUB and listed


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH (a:A)-[:R]->(:H)-[s:S]->() WHERE s.w > 0 RETURN count(*)", 40 * 50 * 400),
        ("MATCH (a:A)-[:R]->(:H)-[s:S]->() RETURN sum(s.w)", 40 * 50 * 200 * 401),
        ("MATCH (:A)-[:R]->(h:H)-[s:S]->() WITH h, max(s.w) AS w RETURN sum(w)", 40 * 400),
    ],
)
def test_factors_that_do_not_fit_into_memory_are_counted_in_pieces(
    text, expected, listed, monkeypatch
):
    graph, calls = _own(_hubs()), []
    divide = operator.counted_in_pieces
    monkeypatch.setattr(operator, "counted_in_pieces", lambda *a: calls.append(a) or divide(*a))
    graph.limits = QueryLimits(memory_bytes_max=1 << 20)
    assert graph.value(text) == expected
    assert calls and not listed


def test_counts_by_two_nodes_need_not_fit_into_memory(listed):
    graph = _own(_hub())
    graph.limits = QueryLimits(memory_bytes_max=8 << 20)
    text = f"{THROUGH} WHERE a.i <= 500 AND a.i < b.i RETURN count(*)"
    assert graph.value(text) == sum(HUB - i for i in range(1, 501))
    assert p.CountMatches in map(type, _plan(graph, text)) and not listed


def test_a_count_that_floats_would_round_is_not_given():
    graph = _own(_hub())
    star = "MATCH (h:H)" + "".join(f" MATCH (h)-[:S]->(b{n}:B)" for n in range(4))
    assert graph.value(f"{star} RETURN count(*)") == HUB**4
    with pytest.raises(LimitError, match="cannot be counted exactly"):
        graph.value(f"{star} MATCH (h)<-[:R]-(:A) RETURN count(*)")


def test_a_pattern_with_too_many_matches_to_count_can_still_exist():
    graph = _own(_hub())
    star = "".join(f" MATCH (h)-[:S]->(b{n}:B)" for n in range(5))
    text = f"MATCH (h:H) UNWIND [1, 2] AS i RETURN EXISTS {{ {star} WHERE b3 <> b4 }}"
    assert graph.column(text) == [True, True]


@pytest.mark.parametrize(
    "pattern",
    [
        "(a)-[:R]->(h)-[:S]->(b:B) MATCH (h)-[:S]->(:B)",
        "(a)-[:R]->(h)-[s:S]->() MATCH (h)-[t:S]->(c) WHERE id(s) <> id(t) + 1 MATCH (c)<-[:S]-()",
        "(a)-[:R]->(h)-[:S]->(b) MATCH (b)<-[:S]-(g) MATCH (g)-[s:S]->() WHERE id(s) > a.i",
    ],
)
def test_a_test_of_existence_that_lists_stops_at_the_first_matches(pattern, monkeypatch):
    def give_up(*_):
        raise CannotCountError

    monkeypatch.setattr(CountMatchesOperator, "_counted", give_up)
    text = f"PROFILE MATCH (a:A) WHERE a.i < 4 RETURN EXISTS {{ MATCH {pattern} }}"
    result = _own(_hub()).result(text)
    assert result.rows() == [(True,)] * 3
    assert _most_rows(result.plan) < HUB**2 / 4


def test_a_cycle_that_must_exist_is_not_counted_where_there_are_many():
    graph = _own(Graph("UNWIND range(1, 30) AS i CREATE (:N)"))
    graph.run("MATCH (a:N), (b:N) WHERE a <> b CREATE (a)-[:R]->(b)")
    clique = "{ (a)-->(b)-->(c)-->(d), (a)-->(c), (a)-->(d), (b)-->(d) }"
    assert p.CountMatches in map(type, _plan(graph, f"MATCH (a:N) RETURN COUNT {clique}"))
    assert p.CountMatches not in map(type, _plan(graph, f"MATCH (a:N) RETURN EXISTS {clique}"))


def test_groups_keep_the_order_of_a_list_that_their_nodes_come_from():
    graph = _own(_hub())
    graph.run("CREATE INDEX FOR (a:A) ON (a.i)")
    text = "UNWIND [7, 3, 9, 3] AS i MATCH (a:A {i: i})-[:R]->(:H)-[:S]->(:B) RETURN a.i, count(*)"
    with always_counting():
        assert p.CountMatches in map(type, _plan(graph, text))
        assert graph.run(text) == [(7, HUB), (3, 2 * HUB), (9, HUB)]


def test_a_cycle_is_stopped_when_its_statement_is(listed, monkeypatch):
    monkeypatch.setattr(cycles, "_PIECE_ROWS", 1_024)
    graph, checks = _own(Graph("UNWIND range(1, 60) AS i CREATE (:N)")), iter(range(100))
    graph.run("MATCH (a:N), (b:N) WHERE id(a) < id(b) CREATE (a)-[:R]->(b)")
    text = "MATCH (a)-->(b)-->(c)-->(d), (a)-->(c), (a)-->(d), (b)-->(d) RETURN count(*)"
    assert graph.value(text) == math.comb(60, 4)
    assert p.CountMatches in map(type, _plan(graph, text)) and not listed
    graph.limits = QueryLimits(cancelled=lambda: next(checks, None) is None)
    with pytest.raises(LimitError, match="terminated"):
        graph.value(text)


@pytest.mark.parametrize(
    ("write", "expected"),
    [
        ("MATCH (h:H) CREATE (h)-[:S]->(:B)", HUB * (HUB + 1)),
        ("MATCH (h:H) CREATE (h)-[:S]->(:Other)", HUB**2),
        ("MATCH (b:B {i: 7}) DETACH DELETE b", HUB * (HUB - 1)),
        ("MATCH (b:B {i: 7}) REMOVE b:B CREATE (:B)", HUB * (HUB - 1)),
    ],
)
def test_a_write_is_counted_by_its_own_root_alone(write, expected):
    graph, text = _own(_hub()), f"{THROUGH} RETURN count(*)"
    assert [graph.value(text) for _ in range(2)] == [HUB**2] * 2
    before = _own(graph)
    graph.run(write)
    assert [each.value(text) for each in (graph, before) * 2] == [expected, HUB**2] * 2


def test_a_matrix_lasts_until_its_type_is_written_or_the_cache_drops_it():
    graph = _own(_hub())

    def matrix():
        return graph.root.adjacency_matrix(None, "out", ("S",))

    first = matrix()
    graph.run("MATCH (h:H) CREATE (:A)-[:R]->(h) SET h.i = 1")
    assert matrix() is first
    graph.run("MATCH (h:H) CREATE (h)-[:S]->(h)")
    second = matrix()
    assert len(second.counts) == HUB + 1
    COPIES.clear()
    assert matrix() is not second
    graph.run("MATCH (h:H) UNWIND range(1, 600) AS i CREATE (h)-[:S]->()")
    assert len(matrix().counts) == HUB + 601


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_a_patched_matrix_equals_a_new_one(seed, monkeypatch):
    random, graph = Random(seed), _own(Graph("UNWIND range(0, 11) AS i CREATE (:N {i: i})"))
    create = "UNWIND $pairs AS p MATCH (a {i: p[0]}), (b {i: p[1]}) CREATE (a)-[:%s]->(b)"
    delete = "MATCH (a)-[r]->(b) WHERE a.i IN $pairs[0] OR b.i = $pairs[0][0] DELETE r"
    keys = [*product(("out", "in", "both"), (None, ("R",)))]
    graph.run("CREATE (a)-[:R]->(a)-[:S]->(a)")
    monkeypatch.setattr("rayft.graph.storage.adjacency.matrix_patches._SEARCHED_MAX", seed)
    made, make = [], topology.matrix_of
    monkeypatch.setattr(topology, "matrix_of", lambda *given: made.append(given) or make(*given))
    for _ in range(14):
        for _ in range(random.randint(1, 2)):
            pairs = [[random.randrange(12) for _ in "ab"] for _ in range(random.choice((1, 6)))]
            graph.run(
                random.choice((create % "R", create % "R", create % "S", delete)), pairs=pairs
            )
        for direction, types in keys:
            root = graph.root
            new = make(root.table, direction, types and (root.type_id("R"),), root.table.count)
            found = root.adjacency_matrix(None, direction, types)
            assert all(map(np.array_equal, found[:6], new[:6]))
    assert len(made) <= len(keys)


def test_a_reader_of_few_nodes_makes_no_matrix():
    root = _own(_hub()).root
    COPIES.clear()
    assert root.adjacency_matrix(np.array([1, 2]), "out", ("R",)) is None


@pytest.mark.parametrize("spread", [1, 3, 2**40])
@pytest.mark.parametrize("order", [list, sorted, lambda pairs: sorted({*pairs})])
def test_a_matrix_counts_parallel_relationships(spread, order):
    random = Random(spread)
    pairs = order([(random.randrange(9) * spread, random.randrange(9) * spread) for _ in range(60)])
    sources, targets = np.array(pairs).T
    matrix = matrix_between(sources, targets)
    rows = matrix.sources.repeat(np.diff(matrix.starts))
    entries = zip(rows, matrix.targets[matrix.columns], matrix.counts, strict=True)
    assert [*entries] == [(*pair, pairs.count(pair)) for pair in sorted(set(pairs))]
    nodes, places = numbered(sources)
    assert (nodes[places] == sources).all() and matrix.is_simple == (len(pairs) < 60)


@pytest.mark.parametrize("nodes", [1, 300, 60_000, 90_000])
def test_a_transposed_matrix_equals_a_new_one(nodes):
    """The cells of the last two fill 32 bits, and need more."""
    sources = np.arange(2 * nodes) // 2
    targets = 3 * ((7 * sources + np.arange(2 * nodes) % 2) % (nodes + 1))
    found, order = (
        topology.transposed(matrix_between(sources, targets)),
        targets.argsort(None, "stable"),
    )
    assert all(map(np.array_equal, found[:6], matrix_between(targets[order], sources[order])[:6]))


def test_scans_and_matrices_see_writes_to_chunks_of_one_type():
    graph = _own(Graph("UNWIND range(1, 9000) AS i CREATE (:A {i: i})-[:R]->(:B)"))
    graph.run("MATCH (a:A) CREATE (a)-[:S]->(a)")
    for deleted in (0, 1, 2, 5_000):
        graph.run("MATCH (a:A) WHERE a.i <= $deleted DETACH DELETE a", deleted=deleted)
        root, left = graph.root, 9_000 - deleted
        assert len(root.scan_nodes("A", 0, 10**6)[0]) == left
        assert root.has_label(root.some_nodes("A", 10**6), "A").tolist() == [True] * left
        for name in "RS":
            COPIES.clear()
            assert len(root.scan_relationships(name, 0, 10**6)[0]) == left
            assert len(root.adjacency_matrix(None, "out", (name,)).columns) == left


def test_estimates_know_that_rows_arrive_at_hubs():
    graph = _own(_hub())
    graph.run("UNWIND range(1, 999) AS i CREATE (:H)")
    sample, onward = Sample(graph.root), ("H", ("S",), "out")
    assert sample.degree(*onward) == 2
    assert sample.degree_behind(("A", ("R",), "out"), onward) == HUB


def test_estimates_know_the_labels_at_the_ends_of_a_rare_type():
    graph = _own(_hub())
    graph.run("UNWIND range(1, 20) AS i CREATE (:P)-[:KNOWS]->(:P)")
    sample = Sample(graph.root)
    assert sample.share(None, ("KNOWS",), "out", "P") == 1
    assert sample.share(None, ("KNOWS",), "out", "A") < 0.1


def test_groups_with_a_null_key_keep_their_counts_when_a_statement_is_repeated():
    """The nodes come in the order of their ids at first, and then in none."""
    graph = _own(Graph("UNWIND range(0, 9999) AS i CREATE (:N {k: [1, 2, null][i % 3]})"))
    place = "$ids[CASE WHEN i < 39000 THEN i / 4 ELSE i % 2 * 9000 END]"
    text = f"UNWIND range(0, 39999) AS i MATCH (n) WHERE id(n) = {place} RETURN n.k, count(*)"
    for _ in range(3):
        assert dict(graph.run(text, ids=graph.node_ids())) == {1: 14_000, 2: 13_000, None: 13_000}


def test_threads_share_the_making_of_a_matrix(monkeypatch: pytest.MonkeyPatch) -> None:
    root = Graph("UNWIND range(1, 50) AS i CREATE ()-[:R]->()").root
    monkeypatch.setattr(topology.MatrixCopy, "fits", lambda *_: False)
    assert root.adjacency_matrix(None, "out", ("R",)) is None
    together = threading.Barrier(4, timeout=60)
    monkeypatch.setattr(topology.MatrixCopy, "fits", lambda *_: together.wait() >= 0)
    with ThreadPoolExecutor(4) as threads:
        made = [*threads.map(lambda _: root.adjacency_matrix(None, "out", ("R",)), range(4))]
    assert made[0] is not None and len({*map(id, made)}) == 1


def test_samples_serve_later_statements_until_a_count_changes(monkeypatch):
    monkeypatch.setattr(samples, "_KEPT_RELATIONSHIPS_MIN", 0)
    graph, way = Graph("UNWIND range(1, 99) AS i CREATE (:A)-[:R]->(:B)"), ("A", ("R",), "out")
    assert Sample(graph.root).degree(*way) == 1
    with monkeypatch.context() as patched:
        patched.setattr(Sample, "_degrees_of", None)
        assert Sample(graph.root.fork()).degree(*way) == 1
    for text, degree in (("MATCH (b:B) SET b:A", 0.5), ("MATCH (a:A) CREATE (a)-[:R]->(a)", 1.5)):
        graph.run(text)
        assert Sample(graph.root).degree(*way) == degree


def test_samples_outlast_a_small_write_unless_it_is_large_for_their_type(monkeypatch):
    graph = _own(Graph("UNWIND range(1, 10000) AS i CREATE (:A)-[:R]->(:B)"))
    graph.run("CREATE (c:C)-[:S]->(c)")
    assert Sample(graph.root).degree("C", ("S",), "out") == 1
    graph.run("CREATE (:A)-[:R]->(:B)")
    with monkeypatch.context() as patched:
        patched.setattr(Sample, "_degrees_of", None)
        assert Sample(graph.root).degree("C", ("S",), "out") == 1
    graph.run("MATCH (c:C) CREATE (c)-[:S]->(c)")
    assert Sample(graph.root).degree("C", ("S",), "out") == 2
