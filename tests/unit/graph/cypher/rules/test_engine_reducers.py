"""Patterns from a node that all rows share: semi-join reducers, and searches with a common end.

The graphs are those of a permission service. Work is counted, and answers are compared with those
of ``CYPHER optimizer=off``.
"""

from collections import Counter
from itertools import product
from random import Random

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators import reducers
from rayft.graph.cypher.operators.paths import reach, shared_end
from rayft.graph.cypher.rules import index_order, rewrite
from rayft.graph.cypher.runtime.budget import TIMED_OUT
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.traversal.stored import StoredNetwork
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

OFF = "CYPHER optimizer=off "
USER = "MATCH (u:User {id: $u})"
PATH = "(u)-[:MEMBER*0..]->()-[g:VIEWER]->()-[:CONTAINS*0..]->(d)"
LIVE = "(g.ends IS NULL OR g.ends > $now)"
MAY = f"EXISTS {{ {PATH} WHERE {LIVE} }}"
MINE = f"{USER}-[:MEMBER*0..]->(p) WITH u, collect(DISTINCT p) AS mine"
AMONG = f"EXISTS {{ (d)<-[:CONTAINS*0..]-()<-[g:VIEWER]-(p) WHERE p IN mine AND {LIVE} }}"
EITHER = (
    f"EXISTS {{ (u)-[g:VIEWER]->()-[:CONTAINS*0..]->(d) WHERE {LIVE} }}"
    f" OR EXISTS {{ {PATH.replace('MEMBER*0..]->()', 'MEMBER*]->(:Group)')} WHERE {LIVE} }}"
)
NESTED = (
    "EXISTS { (d)<-[:CONTAINS*0..]-()<-[g:VIEWER]-(p)"
    f" WHERE {LIVE} AND EXISTS {{ (u)-[:MEMBER*0..]->(p) }} }}"
)
NEWEST = "RETURN d.id ORDER BY d.at DESC LIMIT 10"
SORTED_DOCS = "MATCH (d:Doc) WHERE d.at IS NOT NULL WITH d ORDER BY d.at DESC"
PAGES = [
    f"{USER}, (d:Doc) WHERE d.at IS NOT NULL AND {MAY} {NEWEST}",
    f"{USER} MATCH (d:Doc) WHERE {MAY} {NEWEST}",
    f"{MINE} MATCH (d:Doc) WHERE d.at IS NOT NULL AND {AMONG} {NEWEST}",
    f"{SORTED_DOCS} {USER} WHERE {MAY} RETURN d.id LIMIT 10",
    f"MATCH (x:Doc) WITH x AS d ORDER BY d.at DESC {USER} WHERE {MAY} RETURN d.id LIMIT 10",
    f"{USER}, (d:Doc) CALL (u, d) {{ MATCH {PATH} WHERE {LIVE} RETURN g LIMIT 1 }} {NEWEST}",
    f"{USER}, (d:Doc) WHERE {MAY} OR (u)-[:OWNS]->(d) {NEWEST}",
    f"MATCH (d:Doc) WHERE {MAY.replace('(u)', '(:User {id: $u})')} {NEWEST}",
    f"{USER}, (d:Doc) WHERE {EITHER} {NEWEST}",
    f"{USER}, (d:Doc) WHERE {NESTED} {NEWEST}",
]
EACH = "UNWIND $ds AS id MATCH (d:Doc {id: id})"
BATCHES = [
    f"{USER} {EACH} WITH u, d WHERE {MAY} RETURN d.id ORDER BY d.id",
    f"{USER} MATCH {PATH} WHERE d:Doc AND d.id IN $ds AND {LIVE}"
    " RETURN DISTINCT d.id ORDER BY d.id",
    f"{USER} {EACH} CALL (u, d) {{ MATCH {PATH} WHERE {LIVE} RETURN g LIMIT 1 }}"
    " RETURN d.id ORDER BY d.id",
]
_SCHEMA = [
    *[
        f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE"
        for label in ("User", "Group", "Folder", "Doc")
    ],
    "CREATE INDEX FOR (d:Doc) ON (d.at)",
]
_DOCS = 6_000
_FOLDERS = 600
_GROUPS = 200
GUEST, STAFF, NOBODY = range(3)


def _own_engine(graph):
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    return graph


def _link(graph, source, kind, target, pairs):
    graph.run(
        f"UNWIND $pairs AS x MATCH (a:{source} {{id: x[0]}}) MATCH (b:{target} {{id: x[1]}})"
        f" CREATE (a)-[:{kind} {{ends: x[2]}}]->(b)",
        pairs=[[*pair] for pair in pairs],
    )


@pytest.fixture(scope="module")
def tenant():
    """The guest sees one folder at the bottom, and the staff sees the root."""
    graph = _own_engine(Graph(*_SCHEMA))
    for label, size in (("User", 3), ("Group", _GROUPS), ("Folder", _FOLDERS)):
        graph.run(f"UNWIND range(0, {size - 1}) AS i CREATE (:{label} {{id: i}})")
    graph.run(f"UNWIND range(0, {_DOCS - 1}) AS i CREATE (:Doc {{id: i, at: i * 7919 % {_DOCS}}})")
    _link(graph, "Folder", "CONTAINS", "Folder", [(i // 4, i) for i in range(1, _FOLDERS)])
    _link(graph, "Folder", "CONTAINS", "Doc", [(i % _FOLDERS, i) for i in range(_DOCS)])
    _link(graph, "Group", "MEMBER", "Group", [(i, i // 3) for i in range(1, _GROUPS)])
    _link(graph, "User", "MEMBER", "Group", [(STAFF, _GROUPS - 1)])
    _link(graph, "Group", "VIEWER", "Folder", [(i % _GROUPS, i) for i in range(_FOLDERS)])
    _link(graph, "User", "VIEWER", "Folder", [(GUEST, _FOLDERS - 1), (GUEST, 0, 1)])
    return graph


def _most_rows(plan):
    return max([plan.get("rows", 0), *map(_most_rows, plan["children"])])


def _expected_page(user):
    ids = [range(_FOLDERS - 1, _DOCS, _FOLDERS), range(_DOCS), []][user]
    return [(i,) for i in sorted(ids, key=lambda i: -(i * 7919 % _DOCS))[:10]]


@pytest.mark.parametrize("user", [GUEST, STAFF, NOBODY])
@pytest.mark.parametrize("text", PAGES)
def test_a_page_takes_few_rows_however_many_nodes_match(tenant, text, user):
    result = tenant.result(f"PROFILE {text}", {"u": user, "now": 5})
    assert result.rows() == _expected_page(user)
    assert _most_rows(result.plan) < _DOCS // 10


@pytest.mark.parametrize("user", [GUEST, STAFF])
@pytest.mark.parametrize("text", [text for text in PAGES if "x AS d" not in text])
def test_an_exists_that_a_reducer_decides_does_not_search(tenant, text, user):
    result = tenant.result(f"PROFILE {text}", {"u": user, "now": 5})
    assert result.rows() == _expected_page(user)
    inner_rows = []
    step = result.plan
    while step["children"]:
        step, *inner_plans = step["children"]
        inner_rows += map(_most_rows, inner_plans)
    assert inner_rows and not any(inner_rows)


def test_a_page_is_not_sifted_if_too_much_leads_to_its_nodes(tenant, monkeypatch):
    graph = tenant.fork()
    graph.run(
        "MATCH (d:Doc {id: $id}) FOREACH (_ IN range(1, 20000) | CREATE ()-[:CONTAINS]->(d))",
        id=_expected_page(STAFF)[0][0],
    )
    sifted = []
    sift = reducers._Sieve.ends_among
    monkeypatch.setattr(
        reducers._Sieve, "ends_among", lambda *a: sifted.append(sift(*a)) or sifted[-1]
    )
    assert graph.run(PAGES[0], u=STAFF, now=5) == _expected_page(STAFF)
    assert sifted == [None]


def test_a_large_search_is_not_finished_if_the_scan_soon_has_enough(tenant, monkeypatch):
    monkeypatch.setattr(reducers, "_in_index_order", None)
    assert tenant.run(PAGES[0], u=STAFF, now=5) == _expected_page(STAFF)


def test_many_nodes_of_a_reducer_are_not_sorted_if_the_scan_soon_has_enough(tenant, monkeypatch):
    monkeypatch.setattr(reducers, "_SEARCH_WORK", 1_000)  # the search finishes at once
    monkeypatch.setattr(reducers, "_ends_among", None)
    monkeypatch.setattr(reducers, "_in_index_order", None)
    assert tenant.run(PAGES[0], u=STAFF, now=5) == _expected_page(STAFF)


def test_a_reducer_that_does_not_fit_in_memory_is_left_out(tenant, monkeypatch):
    monkeypatch.setattr(reducers, "_WORK_BYTES", tenant.limits.memory_bytes_max // 100)
    result = tenant.result(f"PROFILE {PAGES[0]}", {"u": GUEST, "now": 5})
    assert result.rows() == _expected_page(GUEST)
    assert _most_rows(result.plan) > _DOCS // 2


def test_a_deadline_that_passes_in_a_reducer_ends_the_statement(tenant, monkeypatch):
    expansions = []
    expand = StoredNetwork.expand
    monkeypatch.setattr(StoredNetwork, "expand", lambda *a: expansions.append(1) or expand(*a))
    graph = tenant.fork()
    graph.limits = replace(graph.limits, clock=lambda: len(expansions), deadline_s=0.5)
    with pytest.raises(GraphError) as raised:
        graph.run(PAGES[0], u=GUEST, now=5)
    assert raised.value.code == TIMED_OUT
    assert len(expansions) == 1


@pytest.mark.parametrize("text", BATCHES)
def test_a_batch_searches_from_its_user_once(tenant, text, monkeypatch):
    searches = []
    search = shared_end.gradual_walk_ends
    monkeypatch.setattr(reach, "distances_between", None)  # the search between pairs of nodes
    monkeypatch.setattr(
        shared_end, "gradual_walk_ends", lambda *a: searches.append(1) or search(*a)
    )
    ids = [*range(300, 400)]
    assert tenant.column(text, u=STAFF, now=5, ds=ids) == ids
    assert len(searches) == 1


def test_a_common_end_that_reaches_much_is_not_searched_for_few_pairs(tenant, monkeypatch):
    monkeypatch.setattr(shared_end, "SharedEnd", None)
    text = f"MATCH (f:Folder {{id: 0}}) {EACH} WHERE (f)-[:CONTAINS*]->(d) RETURN count(*)"
    assert tenant.value(text, ds=[*range(20)]) == 20


def test_a_shared_search_raises_no_error_for_a_step_that_no_pair_needs():
    graph = Graph(
        "CREATE (s:S)-[:R {k: 1}]->()-[:R {k: 1}]->()-[:R {k: 1}]->()-[:R {k: 0}]->()"
        " FOREACH (i IN range(1, 2100) | CREATE (s)-[:R {k: 1}]->(:T {i: i}))"
    )
    text = (
        "MATCH (s:S), (t:T) WHERE t.i <= $last WITH s, t SKIP 0"
        " WHERE EXISTS { (s)-[r:R WHERE 1 / r.k = 1]->+(t) } RETURN count(*)"
    )
    assert [graph.value(text, last=last) for last in (20, 2100)] == [20, 2100]


# ----------------------------------------------------------------- answers on random graphs

_CONDITIONS = [
    MAY,
    f"NOT {MAY}",
    EITHER,
    NESTED,
    NESTED.replace("AND EXISTS", "AND NOT EXISTS"),
    f"({MAY} OR (u)-[:OWNS]->(d)) AND NOT (u)-[:VIEWER]->(d)",
    f"{MAY} OR NOT (u)-[:OWNS]->(d)",
    f"{MAY} XOR (u)-[:OWNS]->(d)",
    "(u)-[:OWNS]->(d) OR EXISTS { (u)-[:MEMBER|VIEWER|CONTAINS*]->(d) WHERE d.kind = 1 }",
    "(u)-[:MEMBER*0..]->()-[:VIEWER]->()-[:CONTAINS*..3]-(d)",
    f"{MAY} OR (u)-[:OWNS]->(d)",
    f"{MAY} OR d.id % 5 = 0",
    f"{MAY} AND (u)-[:OWNS|VIEWER]->(d)",
    f"EXISTS {{ {PATH.replace('*0..', '*1..2')} }}",
    "(d)<-[:CONTAINS*2..]-(:Folder)<-[:VIEWER]-()<-[:MEMBER*0..1]-(u)",
    "(u)-[:MEMBER]-()-[:MEMBER]-()-[:VIEWER]->()-[:CONTAINS]->(d)",  # no relationship twice
    "EXISTS { (u)-[:MEMBER*]->(t:Group)-[g]->(f)-[:CONTAINS]->(d) WHERE t.id <> f.id % 3 }",
    "EXISTS { (u)-[:MEMBER]->(t)-[:VIEWER]->(f)-[:CONTAINS]->(d) WHERE t.id >= u.id % 3 }",
    "EXISTS { (u) ((a)-[g:MEMBER|VIEWER|CONTAINS]->(b) WHERE a.id <= b.id){1,4} (d) }",
    "EXISTS { (d) ((a)<-[g:MEMBER|VIEWER|CONTAINS]-(b) WHERE a.id >= b.id){1,4} (u) }",
    "EXISTS { MATCH (u)-[:OWNS]->(d) RETURN 1 AS x UNION MATCH (u)-->()-->(d) RETURN 1 AS x }",
    "EXISTS { MATCH (u)-[:OWNS]->(d) RETURN count(*) }",
    "EXISTS { OPTIONAL MATCH (u)-[:OWNS]->(d) RETURN d }",
    "EXISTS { (d)<-[:CONTAINS*]-()<-[:VIEWER]-(p) WHERE EXISTS { (u)-[:MEMBER*0..]->(p) } }",
    "EXISTS { (u)-[:MEMBER*0..]->()-[g:VIEWER]->()-[:CONTAINS]->(d:Doc) WHERE g.ends > d.id % 9 }",
]
_STARTS = [
    USER,
    "OPTIONAL MATCH (u:User {id: $u + 4})",
    f"{USER} WITH collect(u)[0] AS u",
]
_ENDS = [
    "RETURN d.id ORDER BY d.at DESC, d.id LIMIT 7",
    "RETURN d.id ORDER BY d.at, d.id SKIP 2 LIMIT 30",
    "RETURN d.at ORDER BY d.at DESC LIMIT 40",
    "AND d.at >= 3 AND d.at < 20 RETURN d.at ORDER BY d.at LIMIT 9",
    "AND d.kind = 1 RETURN d.at ORDER BY d.at DESC LIMIT 9",
    "RETURN d.kind, d.at ORDER BY d.kind, d.at LIMIT 40",
    "RETURN min(d.at), max(d.at)",
]
_WRITES = [
    "MATCH (u:User), (f:Folder {id: 2}) CREATE (u)-[:VIEWER]->(f)-[:CONTAINS]->(:Doc {at: u.id})",
    "MATCH (d:Doc) WHERE d.id % 4 = 0 SET d.at = 25 - d.id % 20",
    "MATCH (f:Folder {id: 1}) DETACH DELETE f",
    "MATCH (d:Doc) WHERE d.id % 3 = 0 REMOVE d:Doc",
]
_DENIED = [
    privileges("TRAVERSE", labels=["Secret"], types=(), denied=True),
    privileges("READ", labels=["Secret"], types=(), keys=["at"], denied=True),
    privileges("READ", labels=(), types=["VIEWER"], keys=["ends"], denied=True),
]


_STAGES = ["sifted", "looked up", "sorted"]
_LAST_HOP = reducers._last_hop


class _EndlessForwards:
    """A network in which no search finishes, unless it goes backwards."""

    def __init__(self, network):
        self._network = network

    def __getattr__(self, name):
        return getattr(self._network, name)

    def degrees(self, nodes):
        return self._network.degrees(nodes) + 10**9


def _force(monkeypatch, stage):
    """Make reducers sift pages, look them up among their nodes, or sort those nodes at once."""

    def endless_last_hop(*arguments):
        hop = yield from _LAST_HOP(*arguments)
        return hop._replace(network=_EndlessForwards(hop.network))

    monkeypatch.setattr(reducers, "_last_hop", endless_last_hop if stage == "sifted" else _LAST_HOP)
    monkeypatch.setattr(reducers, "_SORTED_AT_ONCE", 256 if stage == "sorted" else 0)
    monkeypatch.setattr(reducers, "_SORT_ROWS", 1)


def _random_graph(random):
    graph = _own_engine(Graph(*_SCHEMA, "CREATE INDEX FOR (d:Doc) ON (d.kind, d.at)"))
    sizes = {"User": 6, "Group": 6, "Folder": 10, "Doc": 60}
    for label, size in sizes.items():
        values = [*range(22), 2.0, 2.5, "a", None, None]
        graph.run(
            f"UNWIND $rows AS x CREATE (n:{label} {{id: x[0], at: x[1], kind: x[2]}})"
            " FOREACH (_ IN x[3] | SET n:Secret)",
            rows=[
                [i, random.choice(values), random.choice([0, 1, 1, None]), [1] * (i % 7 == 5)]
                for i in range(size)
            ],
        )
    for source, kind, target, number in [
        ("User", "MEMBER", "Group", 8),
        ("Group", "MEMBER", "Group", 5),
        ("Group", "VIEWER", "Folder", 6),
        ("User", "VIEWER", "Doc", 12),
        ("User", "OWNS", "Doc", 20),
        ("Folder", "CONTAINS", "Folder", 7),
        ("Folder", "CONTAINS", "Doc", 60),
    ]:
        pairs = [
            (*map(random.randrange, (sizes[source], sizes[target])), random.choice([None, 2, 8]))
            for _ in range(number)
        ]
        _link(graph, source, kind, target, pairs)
    return graph


@pytest.fixture(scope="module")
def small():
    return _random_graph(Random(1))


def _random_statement(random):
    if random.random() < 0.2:
        return random.choice(BATCHES)
    if random.random() < 0.2:
        return f"{MINE} MATCH (d:Doc) WHERE {AMONG} {random.choice(_ENDS)}"
    if random.random() < 0.1:
        limit = random.choice(["LIMIT 1", "SKIP 1 LIMIT 1", "LIMIT 2"])
        call = f"{random.choice(['', 'OPTIONAL'])} CALL (u, d) {{ MATCH {PATH} RETURN g {limit} }}"
        return f"{USER} MATCH (d:Doc) {call} {random.choice(_ENDS[:3])}"
    start, condition, end = map(random.choice, (_STARTS, _CONDITIONS, _ENDS))
    return f"{start} MATCH (d:Doc) WHERE ({condition}) {end}"


def _last_rows(graph, texts, parameters):
    """Run statements in one transaction that is not committed. Equal numbers stay equal."""
    transaction = graph.transaction(explicit=True, shared=True)
    return [transaction.run(graph.engine.prepare(text), parameters).rows() for text in texts][-1]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "seed", [*range(4), *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 40)]]
)
def test_the_answers_are_those_of_the_plain_plan(seed, monkeypatch):
    random = Random(seed)
    used = Counter()
    graph = _random_graph(random)
    sort = reducers._in_index_order
    monkeypatch.setattr(reducers, "_in_index_order", lambda *a: used.update("r") or sort(*a))
    sift = reducers._ends_among
    monkeypatch.setattr(reducers, "_ends_among", lambda *a: used.update("s") or sift(*a))
    monkeypatch.setattr(index_order, "_PAGE_ROWS", 0)
    monkeypatch.setattr(shared_end, "_FEW_PAIRS", 2)
    unrestricted = graph.limits
    for _ in range(30):
        # These make a reducer finish before the first page, or after some.
        monkeypatch.setattr(reducers, "_PAGE_ROWS", random.choice([0, 4, 256]))
        _force(monkeypatch, random.choice(_STAGES))
        denied = random.choice(_DENIED) if random.random() < 0.4 else frozenset()
        graph.limits = replace(
            unrestricted,
            chunk_rows=random.choice([5, 2048]),
            restrictions=restrictions_of(privileges("ALL") | denied),
        )
        text = _random_statement(random)
        before = []
        if not denied and random.random() < 0.4:
            write = random.choice(_WRITES)
            if random.random() < 0.5:
                before = [write]
            else:
                text = f"CALL () {{ {write} }} {text}"
        parameters = {"u": random.randrange(6), "now": 5, "ds": random.sample(range(70), 50)}
        expected = _last_rows(graph, [*before, OFF + text], parameters)
        assert _last_rows(graph, [*before, text], parameters) == expected, (before, text)
    assert used["r"] >= 3 and used["s"] >= 3


@pytest.mark.parametrize(
    "rest",
    [
        *[f"{USER} WHERE {condition}" for condition in _CONDITIONS],
        f"MATCH (u:User) WHERE u IN all AND {MAY}",
        f"{USER}, (f:Folder {{id: 3}}) WHERE (u)-[*1..3]->(f)-[:CONTAINS]->(d)",
        f"{USER}, (f:Folder) WHERE (u)-[:MEMBER]->()-[:VIEWER]->(f)-[:CONTAINS]->(d)",
        f"{USER} WHERE EXISTS {{ (u)-[:OWNS]->(d) WHERE d.kind = 1 }}",
        f"{USER} WHERE EXISTS {{ (u)-[:OWNS]->(d)<-[:VIEWER]-() }}",
        f"{USER} WHERE EXISTS {{ (u)-[:OWNS]->(d), (:Folder {{id: -1}}) }}",
        f"{USER} WHERE EXISTS {{ (u)-[:OWNS]->(d) WHERE u.id IN [1, 2] AND u IN all }}",
        f"{USER} WHERE EXISTS {{ (u)-[*2..3]->(d) }}",
    ],
)
@pytest.mark.parametrize("stage", _STAGES)
@pytest.mark.sampled(30)
def test_a_reducer_decides_a_match_only_if_it_has_tested_the_whole_pattern(
    small, rest, stage, monkeypatch
):
    _force(monkeypatch, stage)
    text = (
        "MATCH (a:User) WITH collect(a) AS all MATCH (d:Doc) WITH all, d ORDER BY d.id"
        f" {rest} RETURN d.id LIMIT 500"
    )
    for user in (1, 4):
        assert small.run(text, u=user, now=5) == small.run(OFF + text, u=user, now=5)


def test_ties_keep_the_order_of_the_index_wherever_a_reducer_takes_over(monkeypatch):
    graph = _random_graph(Random(0))
    graph.limits = replace(graph.limits, chunk_rows=4)
    texts = [
        f"{USER}, (d:Doc) WHERE {MAY} RETURN d.id ORDER BY d.at {way} LIMIT 60"
        for way in ("ASC", "DESC")
    ]

    def answers():
        return [graph.run(text, u=user, now=5) for text in texts for user in range(6)]

    with monkeypatch.context() as patch:
        patch.setitem(rewrite.RULES, "semi_join_reducers", lambda plan, _: plan)
        expected = answers()
    _own_engine(graph)
    for rows, stage in product((0, 4, 256), _STAGES):
        monkeypatch.setattr(reducers, "_PAGE_ROWS", rows)
        _force(monkeypatch, stage)
        assert answers() == expected


def test_an_error_in_a_reducer_is_raised_only_if_a_match_has_it(tenant):
    graph = tenant.fork()
    graph.run(f"{USER} CREATE (u)-[:VIEWER {{ends: 0}}]->(:Folder)", u=GUEST)
    text = PAGES[0].replace("g.ends > $now", "1 / g.ends > $now")
    assert graph.run(text, u=GUEST, now=5) == _expected_page(GUEST)
    graph.run("MATCH ()-[:VIEWER {ends: 0}]->(f) CREATE (f)-[:CONTAINS]->(:Doc {at: 1e6})")
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, u=GUEST, now=5)


def test_an_error_in_sifting_is_raised_only_if_a_match_has_it(tenant):
    graph = tenant.fork()
    text = (
        f"{USER}, (d:Doc) WHERE EXISTS {{ (u)-[:MEMBER*0..]->()-[:VIEWER]->()"
        f"-[c:CONTAINS WHERE 1 / coalesce(c.ends, 1) = 1]->*(d) }} {NEWEST}"
    )
    graph.run(
        "MATCH (d:Doc {id: $id}) CREATE (:Folder)-[:CONTAINS {ends: 0}]->(d)",
        id=_expected_page(STAFF)[0][0],
    )
    assert graph.run(text, u=STAFF) == _expected_page(STAFF)
    graph.run("MATCH (f:Folder {id: 9}) CREATE (f)-[:CONTAINS {ends: 0}]->(:Doc {at: 1e6})")
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, u=STAFF)
