"""Quantified paths and selectors: tables of examples, and a judge that enumerates every trail."""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError, LimitError
from tests.unit.graph.engine_support import Graph, lay_flat

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

# a -> b -> c -> d -> a, and a -> c
_SCRIPT = """
CREATE (a:N {i: 'a', k: 1})-[:R {w: 1}]->(b:N {i: 'b', k: 2})-[:R {w: 2}]->(c:N {i: 'c', k: 3}),
       (c)-[:S {w: 3}]->(d:M {i: 'd', k: 4}), (a)-[:R {w: 9}]->(c), (d)-[:R {w: 1}]->(a)
"""
_A = "MATCH p = ({i: 'a'})"
_P = " RETURN reduce(s = '', n IN nodes(p) | s + n.i)"

# query -> rows in any order; a single value stands for a row of one
_EXAMPLES: list[tuple[str, list[Any]]] = [
    (_A + "-[:R]->{1,2}()" + _P, ["ab", "ac", "abc"]),
    (_A + "-[:R]->{2}()" + _P, ["abc"]),
    (_A + "-[:R]->{,1}()" + _P, ["a", "ab", "ac"]),
    (_A + "-[:R]->{2,}()" + _P, ["abc"]),
    (_A + "-[r:R WHERE r.w < 5]->+()" + _P, ["ab", "abc"]),
    (_A + "-[r {w: 1}]->*()" + _P, ["a", "ab"]),
    (_A + "-[r:!R]-+()" + _P, []),
    (_A + "-->+(:M)" + _P, ["acd", "abcd", "acdabcd"][:2]),
    ("MATCH ({i: 'a'})-[r]->{2}() RETURN [x IN r | x.w]", [([1, 2],), ([9, 3],)]),
    # group variables are lists outside, and single inside
    (
        "MATCH ((x)-[r:R]->(y) WHERE x.k + 1 = y.k){2} "
        "RETURN [n IN x | n.i], [n IN y | n.i], [q IN r | q.w]",
        [(["a", "b"], ["b", "c"], [1, 2])],
    ),
    (
        "MATCH p = (s {i: 'a'}) ((x)-->(m)-->(y)){1,2} (t) WHERE size(m) = 2 "
        "RETURN [n IN x | n.i], [n IN m | n.i], [n IN y | n.i], t.i, length(p)",
        [
            (["a", "c"], ["b", "d"], ["c", "a"], "a", 4),
            (["a", "d"], ["c", "a"], ["d", "b"], "b", 4),
        ],
    ),
    # from the right end
    (
        "MATCH (s) ((x)-->(m)-[r]->(y))+ (t {i: 'a'}) RETURN s.i, [n IN m | n.i], [q IN r | q.w]",
        [("c", ["d"], [1]), ("a", ["b", "d"], [2, 1])],
    ),
    # several groups, and nodes side by side with them
    (
        "MATCH p = (s {i: 'a'}) ((x)-[:R]->(y))+ ((u)-[:S]->(v)){0,1} (t:M)"
        " RETURN [n IN x | n.i], [n IN u | n.i], [n IN nodes(p) | n.i]",
        [(["a"], ["c"], ["a", "c", "d"]), (["a", "b"], ["c"], ["a", "b", "c", "d"])],
    ),
    ("MATCH (x:M) ((a)-->(b))+ (y {i: 'b'}) RETURN size(a), [n IN b | n.i]", [(2, ["a", "b"])]),
    ("MATCH ((a)-->(b)){1}((c)<--(d)){1} RETURN count(*)", [2]),
    # a subquery inside takes a plan for each repetition
    ("MATCH ((x)-[:R]->(y) WHERE EXISTS { (y)-[:S]->() })+ RETURN [n IN x | n.i]", [["a"], ["b"]]),
    ("MATCH ({i: 'a'})-[r WHERE EXISTS { ()-[:S {w: r.w + 1}]->() }]->*(x) RETURN x.i", ["a"]),
    ("MATCH (z:M) MATCH ({i: 'a'}) ((x)-->(y WHERE y.k < z.k))+ RETURN count(*)", [3]),
    # and may ask about what the same MATCH finds around it
    ("MATCH (z:M)-->({i: 'a'}) ((x)-->(y WHERE y.k < z.k))+ () RETURN count(*)", [3]),
    ("MATCH ({i: 'a'}) ((x)-->(m)-->(y) WHERE m.k < z.k)+ (z:M) RETURN [n IN m | n.i]", [["c"]]),
    ("MATCH ({i: 'a'})-[r WHERE r.w < z.k]->+(z:M) RETURN size(r)", [3]),
    ("MATCH SHORTEST 1 ({i: 'a'})-[r WHERE r.w < z.k]->+(z:M) RETURN size(r)", [3]),
    ("MATCH ({i: 'b'}) ((x)-->(x))+ RETURN count(*)", [0]),
    ("MATCH (a) WHERE (a)-[:S]->+() RETURN a.i", ["c"]),
    ("MATCH (a) WHERE NOT (a)-[:R]->{1,2}() RETURN a.i", ["c"]),
    ("MATCH (a {i: 'a'})((x)-->(y))+(b) RETURN DISTINCT b.i", ["a", "b", "c", "d"]),
    ("OPTIONAL MATCH (n:None) MATCH (n)-->+(m) RETURN m", []),
    ("MATCH (n:M) OPTIONAL MATCH (n) ((x)-[:S]->(y)-->(z))+ (m) RETURN x, m", [(None, None)]),
    ("MATCH DIFFERENT RELATIONSHIPS (a:M)-->(b)-->(c) RETURN c.i", ["b", "c"]),
    # selectors
    (_A.replace("=", "= SHORTEST 1") + "-->+({i: 'd'})" + _P, ["acd"]),
    (_A.replace("=", "= SHORTEST 2 PATHS") + "-->+({i: 'd'})" + _P, ["acd", "abcd"]),
    (_A.replace("=", "= SHORTEST 9 PATH GROUPS") + "-->+({i: 'd'})" + _P, ["acd", "abcd"]),
    (_A.replace("=", "= ANY") + "-->{3,}({i: 'd'})" + _P, ["abcd"]),
    (_A.replace("=", "= ALL PATHS") + "-->{3}({i: 'd'})" + _P, ["abcd"]),
    ("MATCH p = ANY SHORTEST (a {i: 'a'})-->+(a)" + _P, ["acda"]),
    ("MATCH p = SHORTEST $two (:M)-->+({i: 'c'})" + _P, ["dac", "dabc"]),
    ("MATCH p = ALL SHORTEST ({i: 'a'})-->(b)-->+(c:M)" + _P, ["acd"]),
    (
        "MATCH p = SHORTEST 1 ({i: 'a'}) ((x)-->(y)-->(z))+ (t)" + _P,
        ["abc", "acd", "abcda", "acdab"],
    ),
    ("MATCH SHORTEST 1 (p = (:M)-->+(b) WHERE length(p) % 2 = 1)" + _P, ["da", "dacd", "dabc"]),
    # a predicate after the pattern tests what was selected
    (_A.replace("=", "= SHORTEST 1") + "-->+(b) WHERE length(p) = 2" + _P, ["acd"]),
    ("MATCH (a:M), (b {i: 'b'}) MATCH p = SHORTEST 1 (b)-[:S*]->(a)" + _P, []),
    # a predicate after shortestPath() says which path is wanted
    ("MATCH p = shortestPath(({i: 'a'})-[*]->({i: 'c'})) WHERE length(p) > 1" + _P, ["abc"]),
    (
        "MATCH (a {i: 'a'}), (c {i: 'c'}), p = shortestPath((a)-[r*]->(c))"
        " WHERE all(x IN r WHERE x.w < 5)" + _P,
        ["abc"],
    ),
    (
        "MATCH (a {i: 'a'}), p = allShortestPaths((a)-[*]->(b)), (b)-[:S]->(d)"
        " WHERE none(n IN nodes(p) WHERE n.k > 3) AND size(relationships(p)) <> 1 AND d.k = 4" + _P,
        ["abc"],
    ),
    (
        "MATCH p = shortestPath(({i: 'a'})-[*]->(b {i: 'c'}))"
        " WHERE all(r IN relationships(p) WHERE r.w < 5) AND all(n IN nodes(p) WHERE n.k < 3)"
        " RETURN 1",
        [],
    ),
    ("MATCH p = shortestPath((:M)-[*]->({i: 'b'})) WHERE all(n IN nodes(p) WHERE n:N)" + _P, []),
    (
        "MATCH (a {i: 'a'}) OPTIONAL MATCH p = shortestPath((a)-[*]->({i: 'c'}))"
        " WHERE length(p) = 2 RETURN length(p)",
        [2],
    ),
    ("MATCH p = shortestPath((:M)-[*]->({i: 'c'})) WITH p WHERE length(p) > 2" + _P, []),
    # shortest paths as values
    (
        "MATCH (a {i: 'a'}), (d:M) RETURN length(shortestPath((a)-[*]->(d))), "
        "size(allShortestPaths((a)-[*]-(d))), shortestPath((a)-[:S*]->(d))",
        [(2, 1, None)],
    ),
    (
        "MATCH (a {i: 'a'}) RETURN [p = shortestPath((a)-[*]->(b:M)) WHERE b.k = 4 | length(p)]",
        [[2]],
    ),
    ("MATCH (a:N), (d:M) WHERE length(shortestPath((a)-[:R*]->(d))) = 1 RETURN a.i", []),
]


def _rows(expected: list[Any]) -> list[tuple[Any, ...]]:
    return [row if isinstance(row, tuple) else (row,) for row in expected]


@pytest.mark.parametrize(("text", "rows"), _EXAMPLES)
def test_examples(text: str, rows: list[Any]) -> None:
    found = Graph(_SCRIPT).run(text, two=2)
    assert sorted(map(repr, found)) == sorted(map(repr, _rows(rows)))


_REFUSED = [
    ("MATCH ((a)-->+(b))+ RETURN 1", "Quantified paths cannot be nested"),
    ("MATCH ((a)-[*]->(b)){2} RETURN 1", "Quantified paths cannot be nested"),
    ("MATCH ((a) ((b)-->(c))+)+ RETURN 1", "Quantified paths cannot be nested"),
    ("MATCH ((a))+ RETURN 1", "must have at least one relationship"),
    ("MATCH ((a)-->(b))* RETURN 1", "must have at least one node or relationship"),
    ("MATCH (a)-->{0}(b) RETURN 1", "must allow at least one repetition"),
    ("MATCH (a)-->{3,1}(b) RETURN 1", "has a lower bound above its upper bound"),
    ("MATCH (a)-[*]->+(b) RETURN 1", "can have either * or a quantifier"),
    ("MATCH (a)(b) RETURN 1", "must be connected by a relationship, or separated by a comma"),
    ("MATCH ((a)-->(b)) (c) RETURN 1", "needs a quantifier here"),
    ("MATCH ((x)-->(y))+(x) RETURN 1", "`x` occurs both inside and outside"),
    ("MATCH ((x)-->(y))+ ((x)-->(z))+ RETURN 1", "`x` occurs in more than one"),
    ("MATCH (x) MATCH ((x)-->(y))+ RETURN 1", "`x` is bound by an earlier clause"),
    ("MATCH (r) MATCH ()-[r]->+() RETURN 1", "`r` is bound by an earlier clause"),
    ("MATCH p = (z) ((x)-->(y WHERE y.k = size(p)))+ RETURN 1", "Variable `p` not defined"),
    ("MATCH ((x)-->(y))+ WHERE x.k = 1 RETURN 1", "was List<Node>"),
    ("CREATE ((a)-[:R]->(b)){2}", "cannot be used in CREATE"),
    ("MERGE (a)-[:R]->{2}(b)", "cannot be used in MERGE"),
    ("MATCH REPEATABLE ELEMENTS (a)-->+(b) RETURN 1", "write an upper limit"),
    ("MATCH REPEATABLE ELEMENTS ACYCLIC (a)-->(b) RETURN 1", "cannot be combined with ACYCLIC"),
    ("MATCH ACYCLIC (a)-->(b), TRAIL (b)-->(c) RETURN 1", "must have the same path mode"),
    ("MATCH ACYCLIC (a)-[*1..3]->(b) RETURN 1", "cannot be combined with"),
    ("MERGE ACYCLIC (a)-[:R]->(b)", "cannot be used in MERGE"),
    ("MATCH SHORTEST (a)-->+(b) RETURN 1", "SHORTEST needs a number of paths"),
    ("MATCH SHORTEST 0 (a)-->+(b) RETURN 1", "must be at least 1"),
    ("MATCH SHORTEST $k (a)-->+(b) RETURN 1", "must be a positive integer, but it was 'x'"),
    ("MATCH SHORTEST 1 (a)-->+(b), (c) RETURN 1", "must be the only path of its MATCH"),
    ("MATCH shortestPath((a)-->+(b)) RETURN 1", "write SHORTEST 1"),
    ("MATCH shortestPath((a)-[*2..]->(b)) RETURN 1", "a minimal length of 0 or 1"),
    ("MATCH (a) RETURN shortestPath((a)-[*]->(b))", "needs both of its end nodes to be bound"),
]


@pytest.mark.parametrize(("text", "message"), _REFUSED)
def test_refused(text: str, message: str) -> None:
    with pytest.raises(GraphError) as caught:
        Graph(_SCRIPT).run(text, k="x")
    assert message in str(caught.value)


@pytest.mark.not_randomized
def test_hubs_stay_within_the_budget() -> None:
    graph = Graph(
        "CREATE (h:H) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R]->(:L {i: i})-[:R]->(h)"
    )
    graph.limits = QueryLimits(memory_bytes_max=400_000)
    assert graph.value("MATCH p = SHORTEST 1 (:L {i: 1})-->+(x) RETURN count(p)") == 301
    for text in ("(:L {i: 1}) ((a)-->(b)-->(c))+ (x)", "SHORTEST 400 (:L {i: 1})-->+(:L {i: 2})"):
        with pytest.raises(LimitError):
            graph.run(f"MATCH p = {text} RETURN count(p)")


# --------------------------------------------------------------------------- a naive judge

_NODES = 4


class Edge(NamedTuple):
    source: int
    target: int
    weight: int


class Trail(NamedTuple):
    nodes: tuple[int, ...]
    edges: tuple[int, ...]


_edges = st.lists(
    st.builds(Edge, st.integers(0, 3), st.integers(0, 3), st.integers(0, 2)), max_size=6
)
_ARROWS = {"->": ("-", "->"), "<-": ("<-", "-"), "-": ("-", "-")}
_BOUND = ["MATCH (a), (b) MATCH", "MATCH (a) MATCH", "MATCH (b) MATCH", "MATCH"]


def _graph(edges: list[Edge], chunk_rows: int) -> Graph:
    graph = Graph(f"UNWIND range(0, {_NODES - 1}) AS i CREATE (:N {{i: i}})", chunk_rows=chunk_rows)
    for number, edge in enumerate(edges):
        graph.run(
            "MATCH (a {i: $s}), (b {i: $t}) CREATE (a)-[:R {w: $w, n: $n}]->(b)",
            s=edge.source,
            t=edge.target,
            w=edge.weight,
            n=number,
        )
    return graph


def _trails(edges: list[Edge], direction: str) -> Iterator[Trail]:
    def walk(trail: Trail) -> Iterator[Trail]:
        yield trail
        for number, edge in enumerate(edges):
            ways = set()
            if direction in ("->", "-"):
                ways.add((edge.source, edge.target))
            if direction in ("<-", "-"):
                ways.add((edge.target, edge.source))
            for begin, end in ways:
                if begin == trail.nodes[-1] and number not in trail.edges:
                    yield from walk(Trail((*trail.nodes, end), (*trail.edges, number)))

    for start in range(_NODES):
        yield from walk(Trail((start,), ()))


def _shown(trail: Trail) -> tuple[Any, ...]:
    return trail.nodes[0], trail.nodes[-1], list(trail.nodes), list(trail.edges)


_VALUES = "RETURN a.i, b.i, [n IN nodes(p) | n.i], [r IN relationships(p) | r.n]"
_repeats = st.tuples(st.integers(0, 2), st.one_of(st.none(), st.integers(1, 3))).filter(
    lambda hops: hops[1] is None or hops[0] <= hops[1]
)


@settings(max_examples=40, deadline=None)
@given(
    _edges,
    st.sampled_from(["->", "<-", "-"]),
    _repeats,
    st.sampled_from(_BOUND),
    st.sampled_from([1, 3, 2048]),
)
def test_quantified_paths_are_the_trails(
    edges: list[Edge], direction: str, hops: tuple[int, int | None], bound: str, size: int
) -> None:
    graph = _graph(edges, size)
    left, right = _ARROWS[direction]
    low, high = hops
    bounds = f"{{{low},{'' if high is None else high}}}"
    trails = list(_trails(edges, direction))

    def check(pattern: str, width: int, fits: Callable[[Trail, int], bool]) -> None:
        wanted = [
            _shown(trail)
            for trail in trails
            if len(trail.edges) % width == 0
            and low <= len(trail.edges) // width <= (99 if high is None else high)
            and all(fits(trail, at) for at in range(0, len(trail.edges), width))
        ]
        found = graph.run(f"{bound} p = (a){pattern}(b) {_VALUES}")
        assert sorted(found) == sorted(wanted), pattern

    step = f"{left}[r]{right}"
    check(f"{left}[r WHERE r.w > 0]{right}{bounds}", 1, lambda t, at: edges[t.edges[at]].weight > 0)
    check(
        f"((x){step}(y) WHERE x.i <= y.i + r.w){bounds}",
        1,
        lambda t, at: t.nodes[at] <= t.nodes[at + 1] + edges[t.edges[at]].weight,
    )
    check(
        f"((x){step}(y){left}[s]{right}(z) WHERE r.w <= s.w OR x.i = z.i){bounds}",
        2,
        lambda t, at: (
            edges[t.edges[at]].weight <= edges[t.edges[at + 1]].weight
            or t.nodes[at] == t.nodes[at + 2]
        ),
    )


@settings(max_examples=40, deadline=None)
@given(
    _edges,
    st.sampled_from(["->", "<-", "-"]),
    _repeats,
    st.sampled_from(_BOUND),
    st.integers(1, 3),
)
def test_selectors_take_the_shortest_trails(
    edges: list[Edge], direction: str, hops: tuple[int, int | None], bound: str, count: int
) -> None:
    graph = _graph(edges, 2048)
    if len(edges) % 2:
        lay_flat(graph)
    left, right = _ARROWS[direction]
    low, high = hops
    bounds = f"{{{low},{'' if high is None else high}}}"
    patterns = [
        (f"(a){left}[r WHERE r.w > 0]{right}{bounds}(b)", 0),
        (f"(a){left}[]{right}(){left}[r WHERE r.w > 0]{right}{bounds}(b)", 1),
    ]
    for pattern, first in patterns:
        parts: dict[tuple[int, int], list[Trail]] = {}
        for trail in _trails(edges, direction):
            rest = trail.edges[first:]
            most = 99 if high is None else high
            heavy = all(edges[number].weight > 0 for number in rest)
            if heavy and len(trail.edges) >= first and low <= len(rest) <= most:
                parts.setdefault((trail.nodes[0], trail.nodes[-1]), []).append(trail)
        everything = Counter(repr(_shown(t)) for trails in parts.values() for t in trails)

        rows = graph.run(f"{bound} p = SHORTEST {count} GROUPS {pattern} {_VALUES}")
        wanted = []
        for trails in parts.values():
            lengths = sorted({len(t.edges) for t in trails})[:count]
            wanted += [_shown(t) for t in trails if len(t.edges) in lengths]
        assert sorted(rows) == sorted(wanted), pattern

        # Which of equally short paths are taken is open.
        rows = graph.run(f"{bound} p = SHORTEST {count} {pattern} {_VALUES}")
        assert not Counter(map(repr, rows)) - everything, pattern
        found = Counter((*row[:2], len(row[3])) for row in rows)
        lengths_wanted = Counter(
            (*ends, length)
            for ends, trails in parts.items()
            for length in sorted(len(t.edges) for t in trails)[:count]
        )
        assert found == lengths_wanted, pattern


@settings(max_examples=30, deadline=None)
@given(_edges, st.sampled_from(["->", "<-", "-"]))
def test_a_quantified_path_equals_its_repetitions_written_out(
    edges: list[Edge], direction: str
) -> None:
    """Among other relationships of the pattern, none of which may be used again."""
    graph = _graph(edges, 2048)
    left, right = _ARROWS[direction]
    step = f"{left}[]{right}"
    found = graph.run(
        f"MATCH (a)--(m) ((x){step}(){step}(z) WHERE x.i <= z.i){{1,2}} (b){step}(c) "
        "RETURN a.i, m.i, b.i, c.i"
    )
    once = f"MATCH (a)--(m){step}(){step}(b){step}(c) WHERE m.i <= b.i"
    twice = f"MATCH (a)--(m){step}(){step}(k){step}(){step}(b){step}(c) WHERE m.i <= k.i <= b.i"
    written = [
        row for text in (once, twice) for row in graph.run(f"{text} RETURN a.i, m.i, b.i, c.i")
    ]
    assert Counter(found) == Counter(written)
