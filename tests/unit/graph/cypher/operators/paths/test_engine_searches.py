"""Shortest and lightest paths: tables of examples, and a judge that tries every path."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError, LimitError
from tests.unit.graph.engine_support import Graph, lay_flat

pytestmark = pytest.mark.randomized

# a - b - e is short, a - d - b - c - e is light; f is on its own, and loops.
_SCRIPT = """
CREATE (a:N {i: 'a', k: 1}), (b:N {i: 'b', k: 2}), (c:N {i: 'c', k: 3}), (d:N {i: 'd', k: 4}),
       (e:N {i: 'e', k: 5}), (f:M {i: 'f', k: 6}),
       (a)-[:R {w: 4}]->(b), (a)-[:R {w: 1}]->(d), (d)-[:R {w: 1}]->(b), (b)-[:R {w: 9}]->(e),
       (b)-[:S {w: 2}]->(c), (c)-[:S {w: 2}]->(e), (f)-[:R {w: 1}]->(f), (a)-[:R {w: 4}]->(b)
"""
_ENDS = "MATCH (a {i: 'a'}), (e {i: 'e'}) "
_PATH = "RETURN reduce(s = '', n IN nodes(p) | s + n.i)"

_EXAMPLES: list[tuple[str, list[tuple[Any, ...]]]] = [
    (_ENDS + "MATCH p = (a)-[*BFS]->(e) " + _PATH, [("abe",)]),
    (_ENDS + "MATCH p = (a)-[*BFS ..1]->(e) " + _PATH, []),
    (_ENDS + "MATCH p = (a)-[*bfs 3..5]->(e) " + _PATH, []),
    (_ENDS + "MATCH p = (a)-[*bfs..9 (r, n | r.w < 9)]->(e) " + _PATH, [("abce",)]),
    (_ENDS + "MATCH p = (a)-[*bfs (r, n | n.k <> 2)]->(e) " + _PATH, []),
    (_ENDS + "MATCH p = (a)-[:R *bfs (r, n | r.w < 9)]->(e) " + _PATH, []),
    (_ENDS + "MATCH p = (e)<-[*bfs (r, n | n.k < 5)]-(a) " + _PATH, [("eba",)]),
    (_ENDS + "MATCH p = (a)-[*bfs (r, n, p | length(p) < 3 AND r.w < 9)]->(e) " + _PATH, []),
    (_ENDS + "MATCH (a)-[rs *bfs]->(e) RETURN [r IN rs | r.w]", [([4, 9],)]),
    (
        "MATCH (a {i: 'a'})-[*bfs]->(x) RETURN x.i ORDER BY x.i",
        [("b",), ("c",), ("d",), ("e",)],
    ),
    ("MATCH (x)-[*bfs]->({i: 'c'}) RETURN x.i ORDER BY x.i", [("a",), ("b",), ("d",)]),
    ("MATCH ({i: 'f'})-[*bfs]->(x) RETURN x.i", []),
    ("MATCH ({i: 'f'})-[*bfs 0..]->(x) RETURN x.i", [("f",)]),
    # a search may be a part of a longer path
    (_ENDS + "MATCH p = (x)<-[:R]-(a)-[*bfs 2..]->(e) WHERE x.i = 'd' " + _PATH, [("dabe",)]),
    (
        _ENDS + "MATCH p = (a)-[*WSHORTEST (r, n | r.w) total]->(e) "
        "RETURN reduce(s = '', n IN nodes(p) | s + n.i), total",
        [("adbce", 6)],
    ),
    (_ENDS + "MATCH (a)-[*WSHORTEST 3 (r, n | r.w) total]->(e) RETURN total", [(8,)]),
    (_ENDS + "MATCH (a)-[*WSHORTEST 2 (r, n | r.w / 2.0) total]->(e) RETURN total", [(6.5,)]),
    (_ENDS + "MATCH (a)-[*wshortest (r, n | 1) w]->(e) RETURN w", [(2,)]),
    # where nodes have weights, the first one counts too
    (_ENDS + "MATCH (a)-[*wshortest (r, n | n.k) w]->(e) RETURN w", [(8,)]),
    (_ENDS + "MATCH (a)-[*wshortest (r, n | n.k + coalesce(r.w, 0)) w]->(e) RETURN w", [(19,)]),
    (
        _ENDS + "MATCH (a)-[*wshortest (r, n | r.w) w (r, n | n.k <> 4)]->(e) RETURN w",
        [(8,)],
    ),
    (
        _ENDS + "MATCH (a)-[*wshortest (r, n | r.w) w (r, n, p, t | t < 6)]->(e) RETURN w",
        [],
    ),
    (_ENDS + "MATCH (a)-[*wshortest (r, n | r.w) w]->(e) WHERE w > 6 RETURN w", []),
    (
        _ENDS + "MATCH p = (a)-[*ALLSHORTEST 3 (r, n | r.w) w]->(e) "
        "RETURN reduce(s = '', n IN nodes(p) | s + n.i), w",
        [("abce", 8), ("abce", 8)],
    ),
    (
        _ENDS + "MATCH (a)-[*allshortest (r, n | r.w) w (r, n, p, t | size(nodes(p)) < 5)]->(e) "
        "RETURN w",
        [(8,), (8,)],
    ),
    (_ENDS + "MATCH (a)-[*allshortest 2 (r, n | 1) w]->(e) RETURN w", [(2,), (2,)]),
    (
        "MATCH (a {i: 'a'})-[*wshortest (r, n | r.w) w]->(x) RETURN x.i, w ORDER BY x.i",
        [("b", 2), ("c", 4), ("d", 1), ("e", 6)],
    ),
    (
        "MATCH (x)-[*wshortest (r, n | r.w) w]->({i: 'b'}) RETURN x.i, w ORDER BY x.i",
        [("a", 2), ("d", 1)],
    ),
    (_ENDS + "MATCH p = (a)-[*KSHORTEST|3]->(e) RETURN length(p)", [(2,), (2,), (3,)]),
    (
        _ENDS
        + "MATCH p = (a)-[*kShortest ..3 | 9]->(e) RETURN length(p) AS l, count(*) ORDER BY l",
        [(2, 2), (3, 3)],
    ),
    (_ENDS + "MATCH p = (a)-[:R *KSHORTEST]->(e) RETURN count(p)", [(3,)]),
    # a filter for each step of a trail
    (
        "MATCH p = ({i: 'a'})-[*1..2 (r, n | n.k <> 4 AND r.w < 9)]->() " + _PATH,
        [("ab",), ("ab",), ("abc",), ("abc",)],
    ),
    (
        "MATCH p = ({i: 'a'})-[*2 (r, n, p | nodes(p)[1].k = 4)]->() " + _PATH,
        [("adb",)],
    ),
    ("MATCH ({i: 'a'})-[* (r, n | n.k <> 4)]->(x) RETURN DISTINCT x.k", [(2,), (3,), (5,)]),
    # the filter may use what is bound around it
    ("MATCH (a {i: 'a'}) MATCH (a)-[*bfs (r, n | n.k > a.k + 2)]->(x) RETURN x.i", [("d",)]),
    (
        "UNWIND [2, 3] AS k MATCH ({i: 'a'})-[*2 (r, n | n.k <= k)]->(x) RETURN k, x.i",
        [
            (3, "c"),
            (3, "c"),
        ],
    ),
    # nothing leads from null, or to it
    ("OPTIONAL MATCH (x:None) MATCH (x)-[*bfs]-(y) RETURN y", []),
    ("MATCH (a {i: 'a'}) OPTIONAL MATCH (x:None) MATCH (a)-[*bfs]-(x) RETURN x", []),
    ("MATCH (a {i: 'a'}) OPTIONAL MATCH (a)-[*bfs]->(x:M) RETURN x", [(None,)]),
    (_ENDS + "OPTIONAL MATCH p = (e)-[*wshortest (r, n | 1) w]->(a) RETURN p, w", [(None, None)]),
]


@pytest.mark.parametrize(("text", "rows"), _EXAMPLES)
def test_examples(text: str, rows: list[tuple[Any, ...]]) -> None:
    found = Graph(_SCRIPT).run(text)
    assert (
        found == rows
        if "ORDER BY" in text
        else Counter(map(repr, found)) == Counter(map(repr, rows))
    )


_REFUSED = [
    ("MATCH (a)-[*wshortest (r, n | n.i) w]->(b) RETURN w", "must be a number, but it was 'b'"),
    ("MATCH (a)-[*wshortest (r, n | r.no) w]->(b) RETURN w", "must be a number, but it was null"),
    ("MATCH (a)-[*allshortest (r, n | -r.w) w]->(b) RETURN w", "must not be negative, but it was"),
    ("MATCH (a)-[*wshortest (r, n | 'x')]->(b) RETURN 1", "a number for the weight of a path"),
    ("MATCH (a)-[*bfs (r, n | 1)]->(b) RETURN 1", "Boolean"),
    ("MATCH (a)-[rs *bfs (r, n | rs = [])]->(b) RETURN 1", "Variable `rs` not defined"),
    ("MATCH (a)-[*wshortest (r, n | 1) a]->(b) RETURN 1", "Variable `a` already declared"),
    ("MATCH (a)-[*bfs (r, n | (n)--())]->(b) RETURN 1", "A pattern or subquery cannot appear"),
    ("CREATE (a)-[:R *bfs]->(b)", "Variable length relationships cannot be used"),
    (
        "MATCH (a)-[x * (r, n | size(y) > 0)]->(b)-[y * (r, n | size(x) > 0)]->(c) RETURN 1",
        "refer to one another",
    ),
]


@pytest.mark.parametrize(("text", "message"), _REFUSED)
def test_refused(text: str, message: str) -> None:
    with pytest.raises(GraphError) as caught:
        Graph(_SCRIPT).run(text)
    assert message in str(caught.value)


@pytest.mark.not_randomized
def test_a_hub_stays_within_the_budget() -> None:
    graph = Graph(
        "CREATE (h:H) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R]->(:L {i: i})-[:R]->(h)"
    )
    graph.limits = QueryLimits(memory_bytes_max=200_000)
    assert graph.value("MATCH (:L {i: 1})-[*bfs]->(x) RETURN count(x)") == 300
    with pytest.raises(LimitError):
        graph.run("MATCH p = (:L {i: 1})-[*]->(x) RETURN count(p)")


@pytest.mark.not_randomized
def test_levels_of_a_search_are_counted() -> None:
    graph = Graph(
        "CREATE (a:A)-[:R]->(h:H)-[:R]->()-[:R]->(i:H)-[:R]->(b:B)",
        "MATCH (h:H) UNWIND range(1, 10000) AS i CREATE (h)-[:R]->()",
    )
    text = "MATCH (a:A), (b:B) RETURN length(shortestPath((a)-[*]-(b)))"
    assert graph.run(text) == [(4,)]
    graph.limits = QueryLimits(memory_bytes_max=150_000)
    with pytest.raises(LimitError, match="memory"):
        graph.run(text)


# --------------------------------------------------------------------------- a naive judge

_NODES = 5


class Edge(NamedTuple):
    source: int
    target: int
    weight: int


_edges = st.lists(
    st.builds(Edge, st.integers(0, 4), st.integers(0, 4), st.integers(0, 3)), max_size=9
)
Paths = dict[tuple[int, int], list[tuple[int, ...]]]


def _graph(edges: list[Edge]) -> Graph:
    graph = Graph(f"UNWIND range(0, {_NODES - 1}) AS i CREATE (:N {{i: i}})")
    for number, edge in enumerate(edges):
        graph.run(
            "MATCH (a {i: $s}), (b {i: $t}) CREATE (a)-[:R {w: $w, n: $n}]->(b)",
            s=edge.source,
            t=edge.target,
            w=edge.weight,
            n=number,
        )
    return graph


def _simple(edges: list[Edge], direction: str, banned: int) -> Paths:
    """All paths that repeat no node and enter none but by a relationship to a node not banned."""

    def walk(nodes: tuple[int, ...], used: tuple[int, ...]) -> Iterator[tuple[int, Any]]:
        yield nodes[-1], used
        for number, edge in enumerate(edges):
            ways = []
            if direction in ("->", "-"):
                ways.append((edge.source, edge.target))
            if direction in ("<-", "-"):
                ways.append((edge.target, edge.source))
            for begin, end in ways:
                if begin == nodes[-1] and end not in nodes and end != banned:
                    yield from walk((*nodes, end), (*used, number))

    found: Paths = {}
    for start in range(_NODES):
        for end, used in walk((start,), ()):
            if used:
                found.setdefault((start, end), []).append(used)
    return found


def _weight(edges: list[Edge], path: tuple[int, ...]) -> int:
    return sum(edges[number].weight for number in path)


_ARROWS = {"->": ("-", "->"), "<-": ("<-", "-"), "-": ("-", "-")}
_BOUND = [
    "MATCH (a), (b) MATCH",
    "MATCH (a) MATCH",
    "MATCH (b) MATCH",
    "MATCH",
]


@pytest.mark.not_randomized
@given(
    _edges,
    st.sampled_from(["->", "<-", "-"]),
    st.integers(0, 4),
    st.one_of(st.none(), st.integers(0, 4)),
    st.sampled_from(_BOUND),
    st.booleans(),
)
def test_every_search_agrees_with_trying_all_paths(
    edges: list[Edge], direction: str, banned: int, most: int | None, bound: str, flat: bool
) -> None:
    graph = _graph(edges)
    if flat:
        lay_flat(graph)
        assert not edges or graph.root.flat_adjacency("out")
    left, right = _ARROWS[direction]
    paths = {
        ends: [path for path in found if most is None or len(path) <= most]
        for ends, found in _simple(edges, direction, banned).items()
    }
    paths = {ends: found for ends, found in paths.items() if found}
    high = "" if most is None else str(most)
    where = f"(e, n | n.i <> {banned})"

    def run(search: str, value: str) -> list[tuple[Any, ...]]:
        text = f"{bound} p = (a){left}[rs {search}]{right}(b) RETURN a.i, b.i, {value}"
        return graph.run(text)

    rows = run(f"*bfs ..{high} {where}", "length(p)")
    assert sorted(rows) == sorted((*ends, min(map(len, f))) for ends, f in paths.items())

    least = {ends: min(_weight(edges, path) for path in found) for ends, found in paths.items()}
    rows = run(f"*wshortest {high} (e, n | e.w) w {where}", "w, reduce(s = 0, r IN rs | s + r.w)")
    assert sorted(rows) == sorted((*ends, w, w) for ends, w in least.items())

    rows = run(f"*allshortest {high} (e, n | e.w) w {where}", "[r IN relationships(p) | r.n]")
    wanted = [
        (*ends, list(path))
        for ends, found in paths.items()
        for path in found
        if _weight(edges, path) == least[ends]
    ]
    assert sorted(rows) == sorted(wanted)
    # A test that looks at the path takes another way to the same answer.
    if direction == "->" and bound != "MATCH (b) MATCH":
        same = where.replace("e, n", "e, n, p, t").replace("|", "| t >= 0 AND length(p) > 0 AND")
        rows = run(f"*allshortest {high} (e, n | e.w) w {same}", "[r IN relationships(p) | r.n]")
        assert sorted(rows) == sorted(wanted)
