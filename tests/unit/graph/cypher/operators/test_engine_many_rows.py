"""Searches and writes for many rows: the answers of single rows, for a fraction of the work."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from itertools import pairwise
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from rayft.graph.cypher.codegen import NEVER, Policy
from rayft.graph.cypher.operators.paths import select, shortest
from rayft.graph.engine import Engine
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.traversal import many, stored
from rayft.graph.values.nested import lazy_lists
from tests.unit.graph.engine_support import Graph, answer_to, plain

pytestmark = pytest.mark.extended(needs="large data")

# No whole statement is generated, so that the operators run, and hand on pieces of their rows.
PIECES = Policy(runs_before=None, overrun=0, adaptive=False)
_ENGINE = Engine()
_ENGINE.code_generation = PIECES


def _linked(count: int, links: list[tuple[int, int]]) -> Graph:
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
    graph.engine = _ENGINE
    graph.run("UNWIND range(0, $n - 1) AS i CREATE (:N {id: i, name: 'n' + i})", n=count)
    graph.run("MATCH (n:N) WHERE n.id >= $n - 4 SET n:Goal", n=count)
    graph.run(
        "UNWIND $links AS l MATCH (a:N {id: l[0]}), (b:N {id: l[1]}) "
        "CREATE (a)-[:K {w: (l[0] + l[1]) % 3}]->(b)",
        links=list(map(list, links)),
    )
    return graph


@cache
def _random(nodes: int, links: int, seed: int = 0) -> Graph:
    rng = Random(seed)
    return _linked(nodes, [(rng.randrange(nodes), rng.randrange(nodes)) for _ in range(links)])


@contextmanager
def _at_most(method: str, calls: int, entries: int = 0) -> Iterator[None]:
    """Fail as soon as a method of the root is called more often, or has given more entries."""
    real, done = getattr(Root, method), Counter[str]()

    def counted(*arguments: Any, **options: Any) -> Any:
        result = real(*arguments, **options)
        done.update(calls=1, entries=len(result[0]) if entries else 0)
        assert done["calls"] <= calls and done["entries"] <= entries, (method, done)
        return result

    with patch.object(Root, method, counted), patch.object(Root, "flat_adjacency", lambda *_: None):
        yield


def _planned(graph: Graph, text: str) -> str:
    """Plan a statement now, so that the planner's samples are not counted."""
    graph.engine.prepare(text).shape.executable(graph.root)
    return text


# shortest paths


def _paths(graph: Graph, text: str) -> list[Any]:
    """The paths as lengths between ends, and with their relationships if all are asked for."""
    found = []
    for a, b, path in graph.run(f"{text} RETURN id(a), id(b), p"):
        nodes, steps = [node.id for node in path.nodes], path.relationships
        assert (nodes[0], nodes[-1]) == (a, b)
        assert [{r.start, r.end} for r in steps] == [set(pair) for pair in pairwise(nodes)]
        found.append((a, b, len(steps), [r.id for r in steps if "all" in text.lower()]))
    return sorted(found)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("bound", ["a", "b", "a), (b"])
@pytest.mark.parametrize(
    "search",
    [
        "shortestPath((a)-[*]->(b))",
        "shortestPath((a)-[*0..2]-(b))",
        "allShortestPaths((a)-[*]-(b))",
        "allShortestPaths((a)<-[*0..]-(b)) WHERE none(n IN nodes(p) WHERE n.id = 3)",
        "allShortestPaths((a)-[*]-(b)) WHERE none(r IN relationships(p) WHERE r.w = k)",
        "ALL SHORTEST (a)((x)--(y) WHERE x.id < y.id + 4)+(b)",
        "(a)-[*BFS 2..3]->(b)",
    ],
)
def test_rows_that_search_together_find_what_each_finds_alone(bound: str, search: str) -> None:
    graph = _random(12, 22)
    text = f"MATCH ({bound}) WITH *, {bound[0]}.id % 3 AS k MATCH p = {search}"
    with patch.object(shortest, "_TOGETHER_MIN", 1 << 30):
        alone = _paths(graph, text)
    assert alone and _paths(graph, text) == alone
    with patch.object(many, "_ENTRIES_MAX", 90), patch.object(shortest, "_TOGETHER", (999, 9)):
        assert _paths(graph, text) == alone


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    "match",
    [
        "MATCH p = shortestPath((a)-[*]->(b))",
        "MATCH p = allShortestPaths((a)<-[*..4]-(b)) WHERE all(n IN nodes(p) WHERE n.id <> 3)",
        "MATCH p = allShortestPaths((a)-[*]->(b)) WHERE none(r IN relationships(p) WHERE r.w = k)",
        "WHERE (a)-[*]->(b) MATCH p = (a)-[*0]-(a) WITH a, a AS b, p",
        "WHERE (a)-[*2..5]->(b) MATCH p = (b)-[*0]-(b) WITH b AS a, b, p",
    ],
)
def test_dropping_dead_ends_changes_no_answer(match: str, seed: int) -> None:
    graph = _random(20, 30, seed)
    text = f"MATCH (a), (b) WITH a, b, a.id % 3 AS k SKIP 0 {match}"
    expected = _paths(graph, text)
    with patch.multiple(stored, _DEAD_END_STEPS_MIN=1, _DEAD_END_SHARE_MIN=0):
        assert expected and _paths(graph, text) == expected


@pytest.mark.parametrize(
    "test",
    [
        "MATCH p = shortestPath((a)-[*]->(b)) WHERE all(r IN relationships(p) WHERE r.w >= 0)",
        "WHERE EXISTS { (a)-[r WHERE r.w >= 0]->+(b) }",
    ],
)
def test_searches_from_both_ends_do_not_test_the_steps_to_dead_ends(test: str) -> None:
    # Each of ten sources leads to a hub with 2,000 leaves, and so many lead to that of the targets.
    links = [(source, 20) for source in range(10)] + [(21, target) for target in range(10, 20)]
    links += [(20, leaf) for leaf in range(30, 2_030)]
    links += [(leaf, 21) for leaf in range(2_030, 4_030)]
    graph = _linked(4_030, [*links, (20, 22), (22, 23), (23, 21)])
    text = (
        "UNWIND range(0, 9) AS i MATCH (a:N {id: i}), (b:N {id: i + 10}) WITH a, b SKIP 0"
        f" {test} RETURN count(*)"
    )
    _planned(graph, text)
    tested = []
    allowed = stored.StoredNetwork.allowed

    def counted(network: Any, here: Any, *others: Any, **options: Any) -> Any:
        tested.append(len(here))
        return allowed(network, here, *others, **options)

    with patch.object(stored.StoredNetwork, "allowed", counted):
        assert graph.value(text) == 10
    assert 0 < sum(tested) < 100


@pytest.mark.sampled(2)
@pytest.mark.parametrize("search", ["shortestPath", "allShortestPaths"])
@pytest.mark.parametrize("end", [":Goal", ":N {name: 'n1999'}", "{name: 'n' + (a.id + 1000)}"])
def test_a_thousand_rows_share_their_searches(search: str, end: str) -> None:
    graph = _random(2_000, 6_000)
    text = f"MATCH (a:N) WHERE a.id < 1000 MATCH p = {search}((a)-[*]->({end})) RETURN a.id"
    _planned(graph, text)
    with _at_most("expand", calls=60, entries=300_000 if "a.id" in end else 80_000):
        assert len(set(graph.column(text))) > 800


def test_paths_come_in_the_order_of_their_rows() -> None:
    ids = _random(2_000, 6_000).column(
        "UNWIND range(1, 50) AS i MATCH p = shortestPath((:N {id: i})-[*]-(:N {id: 0})) RETURN i"
    )
    assert ids == sorted(ids) and len(ids) > 40


@pytest.mark.sampled(3)
@pytest.mark.parametrize("selector", ["SHORTEST 1", "SHORTEST 2", "ALL SHORTEST"])
@pytest.mark.parametrize(
    "pattern",
    [
        "(a)(()--()--())+(b)",
        "(a)((x)-[r]-(y)-->(z) WHERE r.w > 0 AND x.id <> z.id AND y.id <> a.id)*(b)",
        "(a)--+(m:Goal)<--{2,}(b)",
        "(a)-->(m)((x)--(y) WHERE x.id < y.id)*()--(b)",
        "((a)--+(m)--(b) WHERE m.id > 2 AND m.id <> a.id)",
        "(a)--+(b)--+(b)",
    ],
)
def test_the_automaton_changes_no_selection(selector: str, pattern: str) -> None:
    graph, text = _random(7, 8, seed=3), f"MATCH (a), (b) MATCH p = {selector} {pattern}"
    with patch.object(select, "_ROW_TRAILS_MAX", 1 << 30):
        enumerated = _paths(graph, text)
    with patch.object(select, "_ROW_TRAILS_MAX", 0):
        assert enumerated and _paths(graph, text) == enumerated


@pytest.mark.parametrize(
    ("pattern", "target", "lengths"),
    [
        ("SHORTEST 1 (a)(()-[:K]-()-[:K]-())+(b)", 1, []),  # at an odd distance
        ("ALL SHORTEST (a)(()-[:K]-()-[:K]-())+(b)", 400, []),  # not connected
        ("SHORTEST 3 (a)-[:K]-+(:Missing)-[:K]-+(b)", 1, []),
        ("SHORTEST 1 (a)(()-[:K]-()-[:K]-())+(b)", 399, [38]),
    ],
)
def test_a_selector_does_not_try_all_trails(pattern: str, target: int, lengths: list[int]) -> None:
    across = [(node, node + 1) for node in range(400) if node % 20 < 19]
    grid = _linked(401, across + [(node, node + 20) for node in range(380)])
    text = f"MATCH (a:N {{id: 0}}), (b:N {{id: $b}}) MATCH p = {pattern} RETURN length(p)"
    _planned(grid, text)
    with _at_most("expand", calls=200, entries=20_000):
        assert grid.column(text, b=target) == lengths


@pytest.mark.parametrize(("a", "b"), [(0, 4_001), (4_001, 0)])
def test_a_selector_gives_up_when_the_smaller_component_is_exhausted(a: int, b: int) -> None:
    tree = [(node, (node - 1) // 5) for node in range(1, 4_000)]
    graph = _linked(4_002, [*tree, (4_000, 4_001)])
    text = (
        "MATCH (a:N {id: $a}), (b:N {id: $b}) "
        "MATCH p = SHORTEST 1 (a)(()-[:K]-()-[:K]-())+(b) RETURN length(p)"
    )
    _planned(graph, text)
    with _at_most("expand", calls=50, entries=2_000):
        assert graph.column(text, a=a, b=b) == []


# writes

_ROWS = "MATCH (o:N {id: 0}) UNWIND range(1, $rows) AS i "
_TOGETHER = [
    "FOREACH (k IN [i] | MERGE (a:N {id: k}) MERGE (b:N {id: k + 2}) MERGE (a)-[:P]->(b))",
    "CALL (o, i) { CREATE (l:L) SET l.id = i MERGE (p:N {id: i % 9}) CREATE (l)-[:O]->(p) }",
    "CALL (o, i) { CREATE (l:L {i: i}) MERGE (o)-[:H]->(l) CREATE (l)-[:H]->(:M {i: i}) }",
    "CALL (i) { MERGE (p:N {id: i % 9}) ON CREATE SET p.c = i CREATE (:L {i: i, c: p.c}) }",
]
_IN_PIECES = [
    "MERGE (o)<-[:K]-(:N {id: 10 + i % 20})",
    "MERGE p = (o)-[:T]->(t:T {i: i % 4}) ON MATCH SET t.last = i RETURN i, length(p), t.last",
    "FOREACH (k IN [i] | MERGE (a:N {id: k}) MERGE (b:N {id: k + 1.0}) MERGE (a)-[:P]->(b))",
    "CALL (i) { MERGE (a:N {id: i}) MERGE (b:N {id: i + 1}) ON CREATE SET b.second = true }",
    "CALL (o) { MERGE (o)-[r:S]->(o) SET r.n = coalesce(o.n, 0) SET o.n = r.n + 1 "
    "RETURN o.n AS n, o.n > 3 AS more, r } RETURN i, n, more, type(r)",
    "OPTIONAL CALL (i) { MATCH (a:N {id: i - 5}) CREATE (b:N) SET b.id = i, b.a = a.id RETURN b } "
    "RETURN i, b.a",
    "CALL (i) { CREATE (n {id: i + 9}) SET n:N WITH n MATCH (m:N {id: i + 10}) SET m.seen = 1 }",
]
_OTHERS = [
    "CALL (i) { MERGE (:A {i: i}) MERGE (:A:B {i: i + 1}) MERGE (:A {i: i + 2, j: 1}) }",
    "CALL (i) { CREATE (l:L) SET l.i = i WITH l MATCH (m:L) RETURN sum(m.i) AS s } RETURN i, s",
    "CALL (o, i) { CREATE (l:L) WITH o AS l SET l.i = i RETURN l.i AS s } RETURN i, s",
    "CALL (i) { CREATE (:L {i: i}) RETURN apoc.meta.nodes.count(['L']) AS s } RETURN i, s",
    "MERGE (o)-[:T]->(:T {i: 1 / (i - 30)})",
    "MERGE (o)-[:T]->(:N {id: 30 - i})",
    "DETACH DELETE o WITH o, i MERGE (:A {i: i})-[:T]->(:B {name: o.name})",
]


def _written(text: str, policy: Policy, prefix: str = "") -> Any:
    graph = _random(5, 3).fork()
    graph.engine = Engine()
    graph.engine.code_generation = policy
    text = (prefix + _ROWS + text).replace("$rows", "40")
    trial = graph.fork()
    trial.engine = graph.engine
    if (answer := answer_to(trial, text)).startswith("!"):
        assert "Syntax" not in answer
        return answer
    counters = graph.result(text).counters
    assert digest(graph.replayed()) == graph.digest()
    contents = graph.run(
        "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN coll.sort(labels(a)), type(r), "
        "[x IN [a, r, b] | apoc.map.sortedProperties(x)]"
    )
    return answer, counters, sorted(map(repr, plain(contents)))


@pytest.mark.sampled(7)
@pytest.mark.parametrize("text", [*_TOGETHER, *_IN_PIECES, *_OTHERS])
def test_many_rows_write_what_one_after_another_writes(text: str) -> None:
    assert _written(text, PIECES) == _written(text, NEVER, "CYPHER optimizer=off ")


@pytest.mark.parametrize("text", [*_TOGETHER, *_IN_PIECES])
def test_a_thousand_rows_write_in_few_steps(text: str) -> None:
    graph = _random(5, 3).fork()
    graph.engine = _ENGINE
    with _at_most("apply", calls=4 if text in _TOGETHER else 12):
        graph.run(_ROWS + text, rows=1_000)


@pytest.mark.parametrize("rows", [5, 300])
def test_merge_does_not_walk_or_count_the_relationships_of_a_hub(rows: int) -> None:
    """To count them takes as long as to walk them, once one of them is deleted."""
    graph = _linked(5_100, [(node, int(node >= 5_000)) for node in range(2, 5_100)])
    graph.run("MATCH (n:N {id: 4000}) DETACH DELETE n")
    text = _planned(graph, _ROWS + "MERGE (o)<-[:K]-(n:N {id: i + 1}) RETURN count(n)")
    with _at_most("degree", calls=0), _at_most("expand", calls=1, entries=rows):
        assert graph.value(text, rows=rows) == rows


def test_few_paths_through_a_hub_are_built_below_a_limit() -> None:
    graph = _linked(3_000, [(node, 0) for node in range(1, 3_000)])
    with patch.object(lazy_lists, "FlatLists", wraps=lazy_lists.FlatLists) as built:
        assert len(graph.run("MATCH p = (:N {id: 7})-[*1..2]-() RETURN p LIMIT 30")) == 30
    assert 0 < sum(len(call.args[0]) for call in built.call_args_list) < 1_000


def test_merge_uses_the_index_of_a_label_that_it_fills() -> None:
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
    graph.engine = _ENGINE
    with _at_most("apply", calls=20):
        graph.run("FOREACH (i IN range(1, 2000) | MERGE (:N {id: i})-[:K]->())")


def test_pieces_give_virtual_nodes_different_ids() -> None:
    graph = _random(5, 3).fork()
    graph.engine = _ENGINE
    text = "CALL (o, i) { SET o.i = i RETURN apoc.create.vNode([], {i: o.i}) AS v } RETURN v"
    assert len({node.id for node in graph.column(_ROWS + text, rows=40)}) == 40


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ends", ["(a)", "(a), (b)"])
def test_the_paths_of_sorted_rows_stay_in_order_over_many_chunks(ends: str) -> None:
    graph = _random(12, 22).fork(chunk_rows=32)
    graph.engine = _ENGINE
    text = (
        f"MATCH {ends} WITH * ORDER BY a.id LIMIT 999 "
        "MATCH p = allShortestPaths((a)-[*0..]-(b)) RETURN a.id"
    )
    ids = graph.column(text)
    assert ids == sorted(ids) and len(ids) > 100
    for module, limit, value in ((many, "_ENTRIES_MAX", 90), (shortest, "_HELD_BYTES_MAX", 7_000)):
        with patch.object(module, limit, value), patch.object(shortest, "_TOGETHER", (999, 9)):
            assert graph.column(text) == ids


@pytest.mark.parametrize(
    "body",
    [
        "CREATE (a:N {id: -999}) SET a.id = i RETURN a.id",
        "CREATE (a:N {id: -999}) SET a.id = i RETURN i",
        "CREATE (a:N {id: -999}) SET a = {id: i} RETURN a.id",
        "CREATE (a:N {id: -999}) SET a += m RETURN a.id",
        "CREATE (a:N $given) SET a.id = i RETURN a.id",
        "CREATE (a:N {id: -999}) REMOVE a.id RETURN coalesce(a.id, i)",
        "CREATE (a:N) SET a.id = -999 SET a.id = i RETURN a.id",
        "CREATE (a:N) SET a.id = -999 REMOVE a:N RETURN a.id + 999 + i",
        "CREATE (a:N) SET a.id = -999 WITH a AS b, i SET b.id = i RETURN i",
        "CREATE (a:N) SET a.id = -999 FOREACH (j IN [i] | SET a.id = j) RETURN i",
        "MERGE (a:N {k: i}) ON CREATE SET a.id = -999 SET a.id = i RETURN i",
        "CREATE ()-[a:K {id: -999}]->() SET a.id = i RETURN a.id",
    ],
)
def test_each_row_may_hold_the_same_unique_value_for_a_while(body: str) -> None:
    graph = _random(5, 3).fork()
    graph.engine = _ENGINE
    graph.run("CREATE CONSTRAINT FOR ()-[k:K]-() REQUIRE k.id IS UNIQUE")
    text = f"UNWIND range(50, 99) AS i WITH i, {{id: i}} AS m CALL (i, m) {{ {body} AS x }}"
    assert graph.column(f"{text} RETURN x", given={"id": -999}) == list(range(50, 100))
