"""Samples and walks are right, uniform, and the same whichever way the adjacency is read."""

from collections import Counter
from types import SimpleNamespace

import numpy as np
import pytest
from msgspec.structs import replace

from rayft.graph.algorithms.neighbours import Neighbours
from rayft.graph.algorithms.sampling import random_walks, sample_neighbourhoods
from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.errors import CypherArgumentError, LimitError
from tests.unit.graph.engine_support import Graph

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.randomized,
    pytest.mark.fixed_ids,
]

UNLIMITED = SimpleNamespace(check=lambda: None, charge=lambda size: None, expect=lambda size: None)
NODES, LABELLED = 120, 100
_RNG = np.random.default_rng(1)
# R stays within the label A, and has no loop. S has loops, and leaves the label.
EDGES = [("R", a, b) for a, b in (100 * _RNG.random((500, 2)) ** 3).astype(int).tolist() if a != b]
EDGES += [("S", a, b) for a, b in [(3, 3), *_RNG.integers(NODES, size=(150, 2)).tolist()]]


@pytest.fixture(scope="module")
def graph():
    return Graph(
        f"UNWIND range(1, {LABELLED}) AS i CREATE (:A)",
        f"UNWIND range(1, {NODES - LABELLED}) AS i CREATE (:B)",
        *(
            f"UNWIND {[[a, b] for kind, a, b in EDGES if kind == name]} AS e "
            f"MATCH (a) WHERE id(a) = e[0] MATCH (b) WHERE id(b) = e[1] CREATE (a)-[:{name}]->(b)"
            for name in "RS"
        ),
    )


def choices(node, labels, types, direction):
    """The neighbour at each relationship that may be followed."""
    edges = [(i, a, b) for i, (kind, a, b) in enumerate(EDGES) if not types or kind in types]
    found = {i: b for i, a, b in edges if a == node and direction != "in"}
    found |= {i: a for i, a, b in edges if b == node and direction != "out"}
    return {i: end for i, end in found.items() if not labels or end < LABELLED}


@pytest.mark.sampled(3)
@pytest.mark.parametrize("direction", ["in", "out", "both"])
@pytest.mark.parametrize("types", [None, ("R",)])
@pytest.mark.parametrize("labels", [None, ("A",)])
def test_both_ways_draw_the_same_from_what_is_there(graph, monkeypatch, labels, types, direction):
    part, fan_outs = (labels, types, direction), [3, -1, 2]
    neighbours, everyone = Neighbours(graph.root.fork(), UNLIMITED, *part), np.arange(LABELLED)

    def draw(seed):
        sample = sample_neighbourhoods(neighbours, np.array([7, 3, 99, 1]), fan_outs, seed)
        return [one.tolist() for one in (*sample, random_walks(neighbours, everyone, 4, seed))]

    for _ in range(60):  # the store makes its copies for readers that come again
        list(neighbours.pieces(everyone))
    assert neighbours.flat()
    nodes, edges, sources, targets, walks = first = draw(5)
    monkeypatch.setattr(Neighbours, "flat", lambda self: None)
    monkeypatch.setattr("rayft.graph.algorithms.neighbours._PIECE_ROWS", 20)
    assert draw(5) == first != draw(6)

    assert nodes[:4] == [7, 3, 99, 1] and len(set(nodes)) == len(nodes)
    frontier = reached = set(nodes[:4])
    rows = [(e, nodes[s], nodes[t]) for e, s, t in zip(edges, sources, targets, strict=True)]
    for fan_out in [*fan_outs, 0]:
        for node in frontier:
            drawn, there = [row[:2] for row in rows if row[2] == node], choices(node, *part)
            count = len(there) if fan_out < 0 else min(fan_out, len(there))
            assert len(drawn) == len(set(drawn) & there.items()) == count
        frontier = {source for _, source, target in rows if target in frontier} - reached
        reached = reached | frontier
    assert reached == set(nodes) and [walk[0] for walk in walks] == everyone.tolist()
    for here, there in {(walk[i], walk[i + 1]) for walk in walks for i in range(4)}:
        assert there in (choices(here, *part).values() or [-1])


def test_a_copy_serves_one_state_and_one_set_of_privileges():
    graph = Graph("CREATE (a:A)-[:R]->(:A {i: 1}), (a)-[:R]->(:A:Secret), (a)-[:S]->(:A), (:B)")

    def reached(**denied):
        given = privileges("ALL") | privileges("TRAVERSE", **denied, denied=True)
        root = restricted(graph.root.fork(), restrictions_of(given), writes=False)
        neighbours = Neighbours(root, UNLIMITED, ("A",), None, "both")
        walks = random_walks(neighbours, np.zeros(50, np.int64), 9, 1)
        assert neighbours.flat()
        return len(set(walks.ravel())) - 1

    for change, counts in [
        ("RETURN 1", [3, 2, 2]),
        ("MATCH (n {i: 1}) SET n:Secret", [3, 1, 2]),
        ("MATCH (n {i: 1}) REMOVE n:A", [2, 1, 1]),
        ("MATCH (a)-[:S]->() CREATE (a)-[:R]->(:A)", [3, 2, 2]),
        ("MATCH ()-[r:S]->() DELETE r", [2, 1, 2]),
    ]:
        graph.run(change)
        hidden = [((), ()), (("Secret",), ()), ((), ("S",))]
        assert [reached(labels=labels, types=types) for labels, types in hidden] == counts


def test_all_subsets_and_steps_are_equally_likely():
    count = 2_000
    root = Graph(
        "UNWIND range(1, 5) AS i CREATE (:End)",
        f"UNWIND range(1, {count}) AS i CREATE (:Start)",
        "MATCH (a:Start), (b:End) CREATE (a)-[:R]->(b)",
    ).root
    neighbours = Neighbours(root, UNLIMITED, None, None, "out")
    starts = np.array([*root.each_node("Start")])
    sources = sample_neighbourhoods(neighbours, starts, [3], 1)[2]
    subsets = Counter(map(frozenset, sources.reshape(count, 3).tolist()))
    steps = Counter(random_walks(neighbours, starts, 1, 1)[:, 1].tolist())
    assert list(subsets.values()) == pytest.approx([count / 10] * 10, rel=0.2)
    assert list(steps.values()) == pytest.approx([count / 5] * 5, rel=0.15)


def call(graph, procedure, limits=None, **options):
    usual = {"nodes": bytes(8), "direction": "both", "seed": 1, "fanOuts": [1], "steps": 1}
    prepared = graph.engine.prepare(f"CALL rayft.arrays.{procedure}($o)")
    transaction = graph.transaction(limits=limits or graph.limits)
    return transaction.run(prepared, {"o": usual | options}).rows()


@pytest.mark.parametrize(
    ("procedure", "options", "message"),
    [
        ("sample", {"nodes": bytes(16)}, "twice"),
        ("sample", {"nodes": bytes(3)}, "8 little-endian"),
        ("sample", {"nodes": b"\xff" * 8}, "no node with the id -1"),
        ("sample", {"nodes": b"\x7f" * 8}, "no node with the id"),
        ("sample", {"labels": ["B"]}, "no node with the id 0"),
        ("sample", {"fanOuts": 5}, "for each hop"),
        ("sample", {"fanOuts": [1_001]}, "from -1 to 1,000"),
        ("walks", {"seed": -1}, "seed"),
        ("walks", {"steps": 1.5}, "steps"),
        ("walks", {"direction": "up"}, "direction"),
        ("subgraph", {"nodeFeatures": [1]}, "list of names"),
    ],
)
def test_wrong_arguments(graph, procedure, options, message):
    with pytest.raises(CypherArgumentError, match=message):
        call(graph, procedure, **options)


@pytest.mark.parametrize(
    ("procedure", "options"), [("sample", {"fanOuts": [-1] * 3}), ("walks", {"steps": 10_000})]
)
@pytest.mark.not_randomized
def test_the_memory_limit_holds(graph, procedure, options):
    limits = replace(graph.limits, memory_bytes_max=30_000)
    assert call(graph, procedure, limits)
    with pytest.raises(LimitError):
        call(graph, procedure, limits, **options)
