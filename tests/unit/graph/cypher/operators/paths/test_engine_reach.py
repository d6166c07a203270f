"""The ends of trails, found by searches, are exactly those that enumerating the trails gives."""

from collections.abc import Callable
from itertools import count
from random import Random

import pytest

from rayft.graph.engine import QueryLimits
from tests.queries.randomized.thresholds import change, random_values
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

Edges = list[tuple[int, int, int]]  # source, target, weight
Allowed = Callable[[int, int, int], bool]  # of a step: left node, right node, weight

_ARROWS = {"->": ("-", "->"), "<-": ("<-", "-"), "-": ("-", "-")}
_BOUNDS = [(0, None), (0, 2), (1, None), (1, 3), (2, None), (2, 4), (3, None), (3, 5), (4, 4)]


def _graph(nodes: int, edges: Edges, chunk_rows: int = 2048) -> Graph:
    graph = Graph("CREATE CONSTRAINT FOR (n:P) REQUIRE n.id IS UNIQUE", chunk_rows=chunk_rows)
    graph.run("UNWIND range(0, $n - 1) AS i CREATE (:P {id: i})", n=nodes)
    graph.run(
        "UNWIND $edges AS e MATCH (a:P {id: e[0]}), (b:P {id: e[1]})"
        " CREATE (a)-[:R {w: e[2]}]->(b)",
        edges=[list(edge) for edge in edges],
    )
    return graph


def _random_edges(random: Random, nodes: int, number: int) -> Edges:
    return [
        (random.randrange(nodes), random.randrange(nodes), random.randrange(4))
        for _ in range(number)
    ]


def _least_lengths(
    nodes: int, edges: Edges, arrow: str, bounds: tuple[int, int | None], allowed: Allowed
) -> list[tuple[int, int, int]]:
    """(start, end, least length) of all trails, by enumeration."""
    steps = [(a, b, w, number) for number, (a, b, w) in enumerate(edges) if arrow != "<-"]
    steps += [(b, a, w, number) for number, (a, b, w) in enumerate(edges) if arrow != "->"]
    found: dict[tuple[int, int], int] = {}
    level = {(start, start, frozenset[int]()) for start in range(nodes)}
    for length in range(len(edges) + 1 if bounds[1] is None else bounds[1] + 1):
        for start, end, _ in level if length >= bounds[0] else ():
            found.setdefault((start, end), length)
        level = {
            (start, b, used | {number})
            for start, end, used in level
            for a, b, w, number in steps
            if a == end and number not in used and allowed(a, b, w)
        }
    return sorted((*ends, length) for ends, length in found.items())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_ends_and_least_lengths_are_those_of_the_trails(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    random = Random(seed)
    if seed:  # small graphs take the ways of large ones
        change(
            monkeypatch, random_values(seed, "cypher.operators.paths.reach", "traversal.frontiers")
        )
    nodes = random.randint(4, 8)
    edges = _random_edges(random, nodes, random.randint(nodes - 1, 8))
    graph = _graph(nodes, edges, random.choice((3, 2048)))
    tests: list[tuple[str, Allowed]] = [
        ("true", lambda left, right, w: True),
        ("all(r IN relationships(p) WHERE r.w > 0)", lambda left, right, w: w > 0),
        ("none(n IN tail WHERE n.id = 1)", lambda left, right, w: right != 1),
    ]
    for (arrow, (before, after)), bounds in ((a, b) for a in _ARROWS.items() for b in _BOUNDS):
        where, allowed = random.choice(tests)
        expected = _least_lengths(nodes, edges, arrow, bounds, allowed)
        pairs = [row[:2] for row in expected]
        repeated = f"{{{bounds[0]},{'' if bounds[1] is None else bounds[1]}}}"
        match = f"MATCH p = (a) ((){before}[:R]{after}(tail)){repeated} (b) WHERE {where}"
        given = random.choice(("MATCH (a:P)", "MATCH (b:P)", "MATCH (a:P), (b:P)"))
        text = f"{given} WITH * {match} RETURN"
        assert sorted(graph.run(f"{text} a.id, b.id, min(length(p))")) == expected, text
        assert sorted(graph.run(f"{text} DISTINCT a.id, b.id")) == pairs, text
        ends = graph.column(f"MATCH (a:P) WHERE a.id < 3 WITH a {match} RETURN DISTINCT b.id")
        assert sorted(ends) == sorted({end for start, end in pairs if start < 3}), match


@pytest.fixture(scope="module")
def dense() -> Graph:
    """More trails than could ever be enumerated; node 300 hangs on a bridge, and 301 is alone."""
    ring = [(i, (i + 1) % 300, 1) for i in range(300)]
    return _graph(302, [*ring, *_random_edges(Random(1), 300, 1_500), (300, 0, 1)])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH (a:P {id: 0})-[*1..10]-(b) RETURN count(DISTINCT b)", 301),
        ("MATCH (a:P {id: 300})-[*]-(b) RETURN count(DISTINCT b)", 300),
        ("MATCH (a:P {id: 0})-[*2..]-(b) RETURN count(DISTINCT b)", 301),
        ("MATCH (a:P {id: 300})-[*3..]-(b) RETURN count(DISTINCT b)", 300),
        ("MATCH (a:P {id: 0})-[*4..12]->(b) RETURN count(DISTINCT b)", 300),
        ("MATCH (a:P {id: 300})--()-[*]-(b) RETURN count(DISTINCT b)", 300),
        ("MATCH (a:P)-[*]->(b) RETURN count(DISTINCT b)", 300),
        ("MATCH p = (:P {id: 300})-[*]-(:P {id: 0}) RETURN min(length(p))", 1),
        ("MATCH (:P {id: 300})-[r*]-(b) WITH b, size(r) AS n RETURN min(n)", 1),
        ("MATCH p = (:P {id: 300})-[*]-(b) WHERE length(p) < 2 RETURN count(DISTINCT b)", 1),
        ("MATCH (a:P {id: 0}), (b:P {id: 301}) RETURN EXISTS { (a)-[*]-(b) }", False),
        ("MATCH (a:P {id: 0}), (b:P {id: 300}) RETURN EXISTS { (a)-[*]->(b) }", False),
        ("MATCH (a:P) WHERE NOT (a)-[*]-(a) RETURN count(*)", 2),
        (
            "MATCH p = (:P {id: 0})-[*]->(b) WHERE all(r IN relationships(p) WHERE r.w > 0)"
            " AND none(n IN nodes(p) WHERE n.id > 299) RETURN count(DISTINCT b)",
            300,
        ),
        ("MATCH (:P {id: 0})-[rs*]-(b) WHERE all(r IN rs WHERE r.w > 9) RETURN count(*)", 0),
    ],
)
@pytest.mark.usefixtures("operators_only")
def test_a_dense_graph_takes_few_steps(dense: Graph, text: str, expected: object) -> None:
    checks = count()
    dense.limits = QueryLimits(cancelled=lambda: next(checks) > 300)
    assert dense.value(text) == expected


@pytest.mark.parametrize(
    "predicate",
    [
        "all(x IN nodes(p) WHERE x.id <> 2)",
        "all(x IN nodes(p) WHERE x.id >= a.id)",
        "all(x IN nodes(p) WHERE x.id <= b.id)",
        "all(x IN nodes(p) WHERE any(a IN [0, 1, 2, 4] WHERE a = x.id))",
        "none(x IN relationships(p) WHERE x.w = 0)",
        "none(x IN relationships(p) WHERE x.missing = 0)",
    ],
)
@pytest.mark.parametrize(
    "pattern",
    ["(a)-[*0..2]-(b)", "(a)--()-[*0..2]->(b:P {id: 3})", "(a)-[*0..2]-()<--()-[*1..2]-(b)"],
)
def test_predicates_on_all_steps_keep_their_meaning(pattern: str, predicate: str) -> None:
    graph = _graph(5, _random_edges(Random(5), 5, 9))
    rows = "RETURN a.id, b.id, [r IN relationships(p) | id(r)]"
    pushed = graph.run(f"MATCH p = {pattern} WHERE {predicate} {rows}")
    afterwards = graph.run(f"MATCH p = {pattern} WHERE coalesce({predicate}, false) {rows}")
    assert sorted(pushed) == sorted(afterwards)


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN min(length(p)), max(length(p))", [(1, 2)]),
        ("RETURN min(length(p)), count(*)", [(1, 2)]),
        ("WHERE length(p) > 1 RETURN min(length(p))", [(2,)]),
        ("WITH length(p) AS n RETURN DISTINCT n ORDER BY n", [(1,), (2,)]),
        ("WITH length(p) AS n RETURN min(-n)", [(-2,)]),
    ],
)
def test_longer_trails_are_kept_where_they_show(rest: str, expected: list[object]) -> None:
    graph = _graph(3, [(0, 1, 0), (1, 2, 0), (0, 2, 0)])
    assert graph.run(f"MATCH p = (:P {{id: 0}})-[*]->(:P {{id: 2}}) {rest}") == expected
