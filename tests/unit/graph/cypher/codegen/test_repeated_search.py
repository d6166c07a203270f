"""Rows of generated code that test paths from the same node share a search."""

from random import Random

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.codegen.repeated_search import RepeatedSearch
from tests.unit.graph.engine_support import Graph

NODES = 8
PAIRS = "UNWIND $pairs AS pair MATCH (a:N {n: pair[0]}), (b:N {n: pair[1]})"


def graph_of(links, policy):
    graph = Graph()
    graph.result("CREATE CONSTRAINT FOR (n:N) REQUIRE n.n IS UNIQUE")
    graph.result(f"UNWIND range(0, {NODES - 1}) AS n CREATE (:N {{n: n}})")
    graph.result(f"{PAIRS} CREATE (a)-[:R]->(b)", {"pairs": links})
    graph.engine = type(graph.engine)()
    graph.engine.code_generation = policy
    return graph


def random_pairs(rng, count):
    return [[rng.randrange(NODES), rng.randrange(NODES)] for _ in range(count)]


@pytest.fixture
def questions(monkeypatch):
    """The pairs that the shared search was asked about."""
    asked = []
    reaches = RepeatedSearch.reaches

    def watched(search, source, target):
        asked.append((source, target))
        return reaches(search, source, target)

    monkeypatch.setattr(RepeatedSearch, "reaches", watched)
    return asked


@pytest.mark.parametrize("length", ["*0..", "*", "*0..2", "*1..2", "*1..3"])
def test_the_answers_are_those_of_the_operators(length, questions):
    text = f"{PAIRS} RETURN EXISTS {{ (a)-[:R{length}]->(b) }}"
    for seed in range(5):
        rng = Random(seed)
        links = random_pairs(rng, 10)
        # Many sources repeat in a row, and some return later.
        pairs = [*sorted(random_pairs(rng, 16), key=lambda pair: pair[0]), *random_pairs(rng, 4)]
        generated, plain = (
            list(graph_of(links, policy).result(text, {"pairs": pairs}).rows())
            for policy in (ALWAYS, NEVER)
        )
        assert generated == plain
    assert questions


def test_a_statement_that_writes_shares_no_search(questions):
    text = f"""{PAIRS} CALL (a, b) {{
        WITH a, b, EXISTS {{ (a)-[:R*]->(b) }} AS was_reached
        CREATE (a)-[:R]->(b) RETURN was_reached
    }} RETURN was_reached"""
    rows = graph_of([], ALWAYS).result(text, {"pairs": [[0, 1], [0, 1]]}).rows()
    assert [row[0] for row in rows] == [False, True]
    assert not questions


def test_each_node_is_expanded_once_for_all_targets():
    class Run:
        def spend(self, steps):
            pass

    expanded = []

    def chain(node):
        expanded.append(node)
        return ([node], [node + 1]) if node < 5 else ([], [])

    search = RepeatedSearch(Run(), chain, 0, None)
    assert search.reaches(0, 2)
    assert expanded == [0, 1]
    assert [search.reaches(0, target) for target in (1, 9, 4, 9)] == [True, False, True, False]
    assert expanded == [0, 1, 2, 3, 4, 5]
