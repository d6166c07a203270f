"""Ends of fixed patterns without duplicates, beside the same patterns walk by walk."""

from random import Random
from typing import Any

import pytest

from rayft.graph.cypher.operators.paths import ends
from rayft.graph.cypher.rules import ends as rule
from rayft.graph.engine import Engine
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

_ARROWS = ("-->", "-[:A]->", "<--", "<-[:B]-", "--", "-[:A|B]-")


@pytest.fixture(autouse=True)
def _always(monkeypatch: pytest.MonkeyPatch) -> None:
    """Small graphs have few walks."""
    monkeypatch.setattr(rule, "_WALKS_MIN", 0)


def _new(*script: str, chunk_rows: int = 2048) -> Graph:
    """A graph with plans of its own."""
    graph = Graph(chunk_rows=chunk_rows)
    graph.engine = Engine()
    for text in script:
        graph.run(text)
    return graph


def _graph(random: Random) -> Graph:
    """Few nodes, many relationships: loops and parallel ones among them."""
    graph = _new()
    count = random.randrange(1, 7)
    graph.run("UNWIND range(0, $last) AS i CREATE (:P {id: i})", last=count - 1)
    for kind in "AB":
        pairs = [
            {"a": random.randrange(count), "b": random.randrange(count)}
            for _ in range(random.randrange(count + 4))
        ]
        graph.run(
            "UNWIND $pairs AS r MATCH (a:P {id: r.a}), (b:P {id: r.b})"
            f" CREATE (a)-[:{kind}]->(b)",
            pairs=pairs,
        )
    return graph


def _operators(graph: Graph, text: str) -> set[str]:
    plan = graph.result(f"EXPLAIN {text}").plan
    found, stack = set(), [plan]
    while stack:
        node = stack.pop()
        found.add(node["operatorType"])
        stack.extend(node["children"])
    return found


@pytest.mark.sampled(3)
@pytest.mark.parametrize("seed", range(12))
def test_ends_are_those_of_all_walks(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    random = Random(seed)
    monkeypatch.setattr(ends, "_PAIRS_MAX", random.choice((1, 4, 1 << 18)))
    monkeypatch.setattr(ends, "_BLOCK_ROWS", random.choice((1, 3, 8192)))
    graph = _graph(random)
    for hops in (3, 4, 5):
        arrows = [random.choice(_ARROWS) for _ in range(hops)]
        if random.random() < 0.3:
            arrows = [arrows[0]] * hops
        if random.random() < 0.3:  # two clauses: only within each no relationship is used twice
            arrows[1] += "(m) MATCH (m)"
        chain = "()".join(arrows).replace("(m) MATCH (m)()", "(m) MATCH (m)")
        first = random.choice(("MATCH (a:P {id: 0})", "MATCH (a:P)"))
        pattern = f"{first} WITH a SKIP 0 MATCH (a){chain}(b)"
        shown = _operators(graph, f"{pattern} RETURN DISTINCT b.id")
        assert "Expand(Ends)" in shown or "(m)" in chain
        walks = graph.run(f"{pattern} RETURN a.id, b.id")
        assert sorted(graph.run(f"{pattern} RETURN DISTINCT a.id, b.id")) == sorted(set(walks))
        assert graph.run(f"{pattern} RETURN count(DISTINCT b)") == [(len({b for _, b in walks}),)]


@pytest.mark.usefixtures("operators_only")
def test_an_end_whose_witness_fails_is_found_another_way(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two ways to the middle; the one remembered may be the one that cannot go on."""
    decided: list[int] = []
    decide = ends._EndNodeSearch._decide

    def counted(search: Any, undecided: Any) -> Any:
        for found in decide(search, undecided):
            decided.append(len(found))
            yield found

    monkeypatch.setattr(ends._EndNodeSearch, "_decide", counted)
    for first, second in ("xy", "yx"):
        graph = _new(f"UNWIND ['s', '{first}', '{second}', 'm'] AS i CREATE (:P {{id: i}})")
        # s -> x -> m and s -> y -> m; on from m only over x -> m again.
        for a, b in ("sx", "sy", "xm", "ym", "mx"):
            graph.run("MATCH (a {id: $a}), (b {id: $b}) CREATE (a)-[:K]->(b)", a=a, b=b)
        pattern = "MATCH (:P {id: 's'})-->()-->()-->()-->(b)"
        assert graph.column(f"{pattern} RETURN b.id") == ["m"]
        assert graph.column(f"{pattern} RETURN DISTINCT b.id") == ["m"]
    assert sum(decided) == 1


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a)-->()-->()-->(b) RETURN b",
        "MATCH (a)-->()-->()-->(b) RETURN count(b)",
        "MATCH (a)-->()-->(c)-->(b) RETURN DISTINCT b, c",
        "MATCH (a)-->()-[r]->()-->(b) RETURN DISTINCT b, r",
        "MATCH p = (a)-->()-->()-->(b) RETURN DISTINCT p",
        "MATCH (a)-->()-->()-->(b) RETURN DISTINCT b LIMIT 1",
        "MATCH (a)-->()-->(b) RETURN DISTINCT b",
        "MATCH (a)-->()-->()-->(a) RETURN DISTINCT a",
    ],
)
def test_walks_are_enumerated_where_they_are_asked_for(text: str) -> None:
    graph = _new("CREATE (:P)-[:K]->(:P)-[:K]->(:P)-[:K]->(:P)")
    assert "Expand(Ends)" not in _operators(graph, text)
    graph.run(text)


def test_many_rows_and_nulls_at_the_beginning() -> None:
    graph = _new("UNWIND range(0, 99) AS i CREATE (:P {id: i})")
    graph.run("MATCH (a:P), (b:P) WHERE b.id IN [a.id + 1, a.id * 2, a.id] CREATE (a)-[:K]->(b)")
    pattern = (
        "UNWIND range(-5, 99) AS i OPTIONAL MATCH (a:P {id: i}) WITH i, a"
        " MATCH (a)-->()-->()-->()-->(b)"
    )
    walks = graph.run(f"{pattern} RETURN i, b.id")
    small = _new(chunk_rows=7)
    small.root = graph.root
    for one in (graph, small):
        assert sorted(one.run(f"{pattern} RETURN DISTINCT i, b.id")) == sorted(set(walks))


def test_few_walks_are_walked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.undo()
    graph = _new("UNWIND range(0, 39) AS i CREATE (:P {id: i})")
    text = "MATCH (a:P) WITH a SKIP 0 MATCH (a)-->()-->()-->(b) RETURN DISTINCT b"
    for modulus, expected in ((20, False), (1, True)):
        graph.run("MATCH (a:P), (b:P) WHERE (a.id + b.id) % $m = 0 CREATE (a)-[:K]->(b)", m=modulus)
        graph.engine = Engine()
        assert ("Expand(Ends)" in _operators(graph, text)) is expected
