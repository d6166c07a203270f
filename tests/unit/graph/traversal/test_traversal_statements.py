"""Each syntax for a search gives the same answers, and keeps the same promises, by each method."""

import gc
from functools import cache
from itertools import count
from random import Random
from unittest.mock import patch

import pytest

from rayft.graph.algorithms import local_searches
from rayft.graph.authorization.privileges import (
    GraphAction,
    Privilege,
    Restrictions,
    privileges,
    restrictions_of,
)
from rayft.graph.authorization.property_conditions import PropertyCondition, operand_of
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators.paths import blocks
from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.library.apoc.support.expansion import Expansion
from rayft.graph.storage.store import IdAllocator
from rayft.graph.traversal import breadth, compiled, stored, subgraph
from rayft.graph.traversal.layouts import Way, layout_of
from rayft.graph.traversal.limits import HeldMemory
from tests.unit.graph.engine_support import Graph, plain
from tests.unit.graph.traversal.search_methods import METHODS, forced

pytestmark = [pytest.mark.extended(needs="large data"), pytest.mark.randomized]

ENDS = "MATCH (a:N {i: 0}), (b:N {i: $last}) "
LINK = "UNWIND $links AS e MATCH (a:N {i: e[0]}), (b:N {i: e[1]}) CREATE (a)-[:R {w: e[2]}]->(b)"
# On a chain of weights 1 from a to b, each of these gives its length.
SEARCHES = [
    "MATCH (a)-[:R*]->(x) RETURN count(DISTINCT x)",
    "MATCH (a)-[:R* {w: 1}]-(x) RETURN count(DISTINCT x)",
    "MATCH p = (a)-[:R* {w: 1}]->(b) RETURN length(p)",
    "MATCH p = shortestPath((a)-[:R*]->(b)) RETURN length(p)",
    "MATCH p = allShortestPaths((a)-[:R*]->(b)) RETURN length(p)",
    "MATCH p = SHORTEST 2 (a)-[:R]->+(b) RETURN length(p)",
    "MATCH p = (x)-[:R *BFS]->(b) RETURN max(length(p))",
    "MATCH (a)-[:R *WSHORTEST (r, n | coalesce(r.w, 9)) total]->(b) RETURN total",
    "MATCH (a)-[:R *WSHORTEST 9999 (r, n | coalesce(r.w, 9)) total]->(b) RETURN total",
    "MATCH (a)-[:R *ALLSHORTEST (r, n | coalesce(r.w, 9)) total]->(b) RETURN total",
    "CALL apoc.algo.dijkstra(a, b, 'R>', 'w', 9) YIELD weight RETURN weight",
    "CALL apoc.path.subgraphNodes(a, {minLevel: 1}) YIELD node RETURN count(node)",
    "CALL algo.shortestPaths({source: a, target: b, weight: 'w'}) YIELD cost RETURN cost",
    "CALL algo.bfs({source: a}) YIELD depth RETURN max(depth)",
]


def graph_of(size, links, first_id=0):
    graph = Graph("CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE")
    graph.allocator = IdAllocator(first_id, first_id)
    graph.run("UNWIND range(0, $size - 1) AS i CREATE (:N {i: i})", size=size)
    graph.run(LINK, links=links)
    return graph.fork()


@cache
def chain(length, first_id=0):
    return graph_of(length + 1, [[i, i + 1, 1] for i in range(length)], first_id)


@cache
def tangle(seed):
    """A ring with a few chords, loops and parallel relationships."""
    rng = Random(seed)
    pairs = [(i, (i + 1) % 14) for i in range(14)] + [rng.choices(range(16), k=2) for _ in range(3)]
    pairs += [(seed, seed), pairs[seed + 5]]
    graph = graph_of(17, [[*pair, rng.randrange(4)] for pair in pairs])
    graph.run("MATCH (n:N) WHERE n.i % 5 = $seed SET n:Stop", seed=seed)
    return graph.fork()


def ask(graph, texts, last=12, before=(), parameters=None, **limits):
    """The sorted answers to some searches, in a transaction that is not committed."""
    transaction = graph.transaction(limits=QueryLimits(**limits), explicit=True, shared=True)
    transaction.code_generation, given = NEVER, {"last": last, **(parameters or {})}
    found = [
        sorted(plain(transaction.run(graph.engine.prepare(ENDS + text), given).rows()), key=repr)
        for text in (*before, *texts)
    ]
    return found[len(before) :]


@pytest.fixture(params=METHODS)
def method(request):
    with forced(request.param):
        yield


@pytest.mark.parametrize("first_id", [0, 2**47])
def test_each_syntax_follows_a_chain(method, first_id):
    assert ask(chain(12, first_id), SEARCHES) == [[[12]]] * len(SEARCHES)


@pytest.mark.slow
@pytest.mark.not_randomized
def test_a_method_changes_no_answer():
    texts = [
        *SEARCHES,
        "MATCH p = (a)-[*]-() RETURN [r IN relationships(p) | id(r)]",
        "MATCH ()-[rs*3..9]->(b) WHERE all(r IN rs WHERE r.w < 3) RETURN [r IN rs | id(r)]",
        "MATCH REPEATABLE ELEMENTS (a)-[rs]->{1,16}(b) RETURN [r IN rs | id(r)]",
        "MATCH (c:Stop)-->()-[*2..]-(x) RETURN DISTINCT c.i, x.i",
        "MATCH (c:N) RETURN c.i, EXISTS { (c)-[*..5]->(b) }, EXISTS { (a)-[*3..6]->(c) }",
        "MATCH (c:N) WHERE c <> b MATCH p = shortestPath((c)-[*]->(b)) RETURN c.i, length(p)",
        "MATCH (c:N) WITH * SKIP 0 MATCH (c)-[*WSHORTEST (r, n | r.w + n.i) t]->(b) RETURN c.i, t",
        "MATCH p = (c)-[rs *WSHORTEST (r, n | r.w) t]->(b) "
        "RETURN nodes(p)[0].i, startNode(rs[0]).i, t, reduce(s = 0, r IN rs | s + r.w)",
    ]
    for graph in [tangle(1), tangle(2)]:
        with forced("python"), patch.object(blocks, "_NARROW_BLOCKS", 99):
            expected = ask(graph, texts)
        for name in METHODS:
            with forced(name):
                assert ask(graph, texts) == expected, name


@pytest.mark.sampled(2)
@pytest.mark.not_randomized
def test_apoc_searches_as_it_would_list(method):
    rng = Random(1)
    text = "CALL apoc.path.expandConfig($starts, $config) YIELD path RETURN path"
    for _ in range(60):
        graph = tangle(rng.randrange(3))
        ids = graph.column("MATCH (n) RETURN id(n)")
        options = {
            "relationshipFilter": rng.choice(["R>", "<R|R>", "<"]),
            "labelFilter": rng.choice(["-Stop", "/Stop", ">Stop", "+N|/Stop", "+Stop"]),
            "minLevel": rng.randrange(4),
            "maxLevel": rng.randrange(6),
            "limit": rng.randrange(6),
            "bfs": False,
            "filterStartNode": True,
            "beginSequenceAtStart": False,
            "allowlistNodes": rng.sample(ids, 13),
            **{f"{name}Nodes": rng.sample(ids, 3) for name in ("end", "terminator", "denylist")},
        }
        config = dict(rng.sample([*options.items()], 3), uniqueness="NODE_GLOBAL")
        given = {"starts": rng.choices(ids, k=rng.choice([1, 3])), "config": config}
        with patch.object(Expansion, "is_search", lambda *_: False):
            expected = plain(graph.run(text, **given))
        assert plain(graph.run(text, **given)) == expected, given


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "write",
    [
        "CREATE (a)-[:R {w: 5}]->(b)",
        "MATCH (:N {i: 6})-[r]->() DELETE r",
        "MATCH (:N {i: 6})-[r]->() SET r.w = r.w + 3",
    ],
)
def test_a_cached_subgraph_shows_a_write_to_its_transaction_alone(write):
    graph, steps = chain(12), [*SEARCHES, write, *SEARCHES, write]
    with forced("python"):
        expected = ask(graph, SEARCHES, before=[write, write])
    with forced("scipy"):
        before = ask(graph, SEARCHES)
        assert ask(graph, SEARCHES, before=steps) == expected != before
        assert ask(graph, SEARCHES) == before


@pytest.mark.parametrize("write", ["SET n.closed = true", "SET n:Stop"])
def test_a_cached_filter_of_nodes_follows_writes_and_the_direction(write):
    step = "-[:R *BFS (r, n | NOT n:Stop AND n.closed IS NULL)]-"
    texts = [f"MATCH (a){step}(x) RETURN count(x)", f"MATCH (x){step}(a) RETURN count(x)"]
    graph = chain(12).fork()
    with forced("scipy"):
        for closed in 9, 4:
            graph.run(f"MATCH (n:N {{i: $i}}) {write}", i=closed)
            graph = graph.fork()
            assert ask(graph, texts) == [[[closed - 1]], [[closed]]]


def test_a_cached_filter_belongs_to_its_parameters(method):
    text = "MATCH (a)-[:R* {w: $w}]->(x) RETURN count(DISTINCT x)"
    for value, expected in (1, 12), (2, 0), (True, 0), (1.0, 12), ("1", 0):
        assert ask(chain(12), [text], parameters={"w": value}) == [[[expected]]]


@pytest.mark.sampled(4)
@pytest.mark.not_randomized
@pytest.mark.parametrize(
    ("denial", "removal"),
    [
        (
            privileges("TRAVERSE", labels=["Stop"], types=[], denied=True),
            "MATCH (n:Stop) DETACH DELETE n",
        ),
        (privileges("READ", keys=["w"], denied=True), "MATCH ()-[r]->() REMOVE r.w"),
    ],
)
def test_a_restricted_user_shares_no_subgraph(method, denial, removal):
    graph, restrictions = tangle(3), restrictions_of(privileges("ALL") | denial)
    everything = ask(graph, SEARCHES)
    visible = ask(graph, SEARCHES, restrictions=restrictions)
    assert visible == ask(graph, SEARCHES, before=[removal]) != everything
    assert ask(graph, SEARCHES) == everything


def test_a_new_label_hides_a_node_of_a_cached_subgraph():
    denial = privileges("TRAVERSE", labels=["Stop"], types=[], denied=True)
    graph, restrictions = chain(12).fork(), restrictions_of(privileges("ALL") | denial)
    with forced("scipy"):
        for hidden in 9, 4:
            graph.run("MATCH (n:N {i: $i}) SET n:Stop", i=hidden)
            graph = graph.fork()
            assert ask(graph, SEARCHES[:1], 0, restrictions=restrictions) == [[[hidden - 1]]]


@pytest.mark.parametrize("of_nodes", [True, False])
@pytest.mark.not_randomized
def test_a_cached_subgraph_follows_the_values_that_a_rule_tests(of_nodes):
    def user(name):
        denial = Privilege(GraphAction.TRAVERSE, of_nodes, denied=True)
        condition = PropertyCondition("bars", "=", operand_of(name), False)
        return Restrictions(privileges("ALL"), conditional=frozenset({(denial, condition)}))

    def layout(name):
        return layout_of(restricted(graph.root, user(name), writes=False), (Way("out", ("R",)),))

    graph = chain(12).fork()
    everything = ask(graph, SEARCHES[:1], 0)
    with forced("scipy"):
        for hidden in 9, 4:
            graph.run(f"MATCH ()-[r]->(n {{i: $i}}) SET {'rn'[of_nodes]}.bars = 'ann'", i=hidden)
            graph = graph.fork()
            assert ask(graph, SEARCHES[:1], 0, restrictions=user("ann")) == [[[hidden - 1]]]
            assert ask(graph, SEARCHES[:1], 0, restrictions=user("ben")) == everything
            assert layout("ann") is layout("ann") is not layout("ben")


@pytest.mark.sampled(3)
@pytest.mark.parametrize("weight", ["'heavy'", "-1"])
def test_only_a_step_that_a_search_takes_can_make_it_fail(method, weight):
    write = [f"MATCH (:N {{i: 10}})-[r]->() SET r.w = {weight}"]
    for text in (
        "MATCH (a)-[:R *WSHORTEST (r, n | r.w) total]->(b) RETURN total",
        "CALL apoc.algo.dijkstra(a, b, 'R>', 'w') YIELD weight RETURN weight",
        "CALL algo.shortestPaths({source: a, target: b, weight: 'w'}) YIELD cost RETURN cost",
    ):
        assert ask(chain(12), [text], 10, write) == [[[10]]]
        with pytest.raises(GraphError, match=r"number|negative"):
            ask(chain(12), [text], 11, write)


@pytest.mark.parametrize(
    "call",
    [
        "apoc.algo.allSimplePaths(a, n, 'R', n.i % 6) YIELD path AS found",
        "apoc.path.spanningTree(n, {maxLevel: 2, labelFilter: '-Stop'}) YIELD path AS found",
        "apoc.path.subgraphNodes(n, {maxLevel: 2, endNodes: [a, b]}) YIELD node AS found",
    ],
)
@pytest.mark.not_randomized
def test_apoc_lists_a_small_neighbourhood_without_a_search(call):
    texts = [f"MATCH (n:N) CALL {call} RETURN n.i, collect(found)"]
    with forced("python"):
        expected = ask(tangle(1), texts)
    with patch.object(breadth, "BreadthFirst", side_effect=AssertionError):
        assert ask(tangle(1), texts) == expected != [[]]


def test_apoc_needs_no_cost_for_a_step_back():
    text = "CALL apoc.algo.dijkstra(a, b, 'R>', 'w') YIELD weight RETURN weight"
    assert ask(chain(12), [text], before=["MATCH (n {i: 3}) CREATE (n)-[:R]->(a)"]) == [[[12]]]


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("name", ["python", "arrays", "python in a subgraph"])
def test_a_search_ends_at_its_deadline(name):
    for text in SEARCHES:
        with forced(name), pytest.raises(LimitError, match="timeout"):
            ask(chain(5_000), [text], 5_000, clock=count().__next__, deadline_s=40)


@pytest.mark.not_randomized
def test_a_search_keeps_to_its_budget_and_leaves_no_memory_to_the_collector():
    for text in SEARCHES:
        with pytest.raises(LimitError, match="memory budget"):
            ask(chain(5_000), [text], 5_000, memory_bytes_max=100_000)
    gc.collect()
    gc.disable()
    try:
        with forced("scipy"):
            ask(chain(12), SEARCHES)
        assert not any(type(each) is HeldMemory for each in gc.get_objects())
    finally:
        gc.enable()


@pytest.mark.not_randomized
def test_a_local_search_does_not_read_a_large_graph():
    graph = graph_of(20_000, [[i, i + 1, 1] for i in range(19_999) if i != 5])
    with patch.object(stored, "read_subgraph", side_effect=AssertionError):
        for text in SEARCHES:
            assert ask(graph, [text], 5, ["CREATE ()-[:R]->()"]) == [[[5]]]


@pytest.mark.not_randomized
def test_a_large_search_goes_to_scipy_unless_the_call_would_be_too_long(monkeypatch):
    for text in SEARCHES[0], SEARCHES[3], SEARCHES[7], *SEARCHES[10:13]:
        for size_max in 20_000, 5_000:
            monkeypatch.setattr(subgraph, "_CALL_SIZE_MAX", size_max)
            monkeypatch.setattr(subgraph, "_WEIGHTED_CALL_SIZE_MAX", size_max)
            with patch.object(compiled, "_announce") as calls:
                assert ask(chain(5_000), [text], 5_000) == [[[5_000]]]
            assert calls.called == (size_max == 20_000), text


ROUTES = (
    "YIELD source, target, cost, path RETURN source.i, target.i, cost, "
    "nodes(path)[0].i, nodes(path)[-1].i, reduce(s = 0, r IN relationships(path) | s + r.w)"
)


def ask_each_node(graph, text):
    """The joined answers of one statement for each node ``n`` of a tangle."""
    with forced("python"):
        found = [ask(graph, [f"WITH a, b AS n {text}"], last=i)[0] for i in range(17)]
    return [sorted([row for rows in found for row in rows], key=repr)]


@pytest.mark.parametrize("option", ["maxCost: 4", "target: a", "direction: 'BOTH'"])
def test_sources_in_blocks_find_what_each_finds_alone(option):
    call = f"CALL algo.shortestPaths({{sources: l, weight: 'w', {option}}}) {ROUTES}"
    expected = ask_each_node(tangle(1), f"WITH a, [n] AS l {call}")
    with forced("scipy"), patch.object(subgraph, "_WEIGHTED_CALL_SIZE_MAX", 200):
        assert ask(tangle(1), [f"MATCH (n:N) WITH a, collect(n) AS l {call}"]) == expected


@pytest.mark.parametrize("method", ["python in a subgraph", "scipy"])
@pytest.mark.parametrize(
    "call",
    [
        "algo.bfs({source: n, direction: 'BOTH', maxDepth: 2 + n.i}) YIELD node, depth, parent "
        "RETURN n.i, collect([node.i, depth, parent.i])",
        "apoc.path.subgraphNodes(n, {maxLevel: n.i / 4, labelFilter: ['-Stop', '/Stop'][n.i / 9]}) "
        "YIELD node RETURN n.i, collect(node.i)",
    ],
)
def test_rows_of_one_call_find_what_each_finds_alone(call, method):
    expected = ask_each_node(tangle(1), f"CALL {call}")
    with forced(method):
        assert ask(tangle(1), [f"MATCH (n:N) CALL {call}"]) == expected


@pytest.mark.not_randomized
def test_an_unbounded_search_of_a_large_graph_becomes_a_job():
    call = f"CALL algo.shortestPaths({{source: n, weight: 'w', direction: 'IN'}}) {ROUTES}"
    expected = ask_each_node(tangle(1), call)
    with (
        forced("scipy"),
        patch.object(subgraph, "_WEIGHTED_CALL_SIZE_MAX", 8),
        patch.object(local_searches, "run_charged", wraps=local_searches.run_charged) as jobs,
    ):
        assert ask(tangle(1), [f"MATCH (n:N) {call}"]) == expected
    assert 0 < jobs.call_count < 17  # a node without relationships needs no job
