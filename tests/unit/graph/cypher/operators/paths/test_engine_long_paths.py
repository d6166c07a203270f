"""Long trails, and the shortest of them, agree with a plain recursion on thin graphs."""

from random import Random

import pytest

from rayft.graph.cypher.operators.paths import histories
from rayft.graph.traversal import distances
from rayft.graph.values.references import PathRef
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="large data"), pytest.mark.usefixtures("operators_only")]

NODES = 14


def thin_graph(seed):
    """A tree that is nearly a chain, and three more relationships, created in any order."""
    rng = Random(seed)
    pairs = [[max(i - rng.choice([1, 1, 1, 3]), 0), i] for i in range(1, NODES)]
    pairs += [[i := rng.randrange(NODES), max(i - rng.choice([0, 1, 4]), 0)] for _ in range(3)]
    if seed % 2:
        rng.shuffle(pairs)
    graph = Graph(f"UNWIND range(0, {NODES - 1}) AS i CREATE (:N {{id: i}})")
    graph.run(
        "UNWIND range(0, size($pairs) - 1) AS i MATCH (a {id: $pairs[i][0]}), "
        "(b {id: $pairs[i][1]}) CREATE (a)-[:R {i: i}]->(b)",
        pairs=pairs,
    )
    return graph, pairs


def trails(pairs, node, is_directed, used=()):
    for number, (a, b) in enumerate(pairs):
        if number not in used and (node == a or (node == b and not is_directed)):
            end = b if node == a else a
            yield end, [*used, number]
            yield from trails(pairs, end, is_directed, (*used, number))


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("head", ["", ">"])
def test_trails_in_segments(seed, head, monkeypatch):
    monkeypatch.setattr(histories, "_RECENT_STEPS_MAX", 1 + seed % 3)
    graph, pairs = thin_graph(seed)
    expected = sorted(trails(pairs, 0, bool(head)))
    result = "RETURN z.id, [x IN relationships(p) | x.i]"
    for limit in ("", " LIMIT 10000"):
        found = graph.run(f"MATCH p = (:N {{id: 0}})-[*]-{head}(z) {result}{limit}")
        assert sorted(found) == expected
        found = graph.run(f"MATCH p = (:N {{id: 0}})(()--{head}()--{head}())+(z) {result}{limit}")
        assert sorted(found) == [each for each in expected if len(each[1]) % 2 == 0]
    lengths = graph.run(f"MATCH p = (:N {{id: 0}})--{head}()-[*0..]-{head}(z) RETURN length(p)")
    assert sorted(lengths) == sorted((len(trail),) for _, trail in expected)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("head", ["", ">"])
def test_the_shortest_trails_to_every_node(seed, head, monkeypatch):
    if seed < 4:  # bridges are looked for at once
        monkeypatch.setattr(distances.Distances, "is_outworked", lambda *_: True)
    graph, pairs = thin_graph(seed)
    lengths = {}
    for end, trail in trails(pairs, 2, bool(head)):
        lengths.setdefault(end, []).append(len(trail))
    expected = [(end, each) for end in sorted(lengths) for each in sorted(lengths[end])[:3]]
    text = f"MATCH p = SHORTEST 3 (:N {{id: 2}})--{head}+(z) RETURN z.id, length(p)"
    assert sorted(graph.run(text)) == expected


@pytest.mark.parametrize("pattern", ["--+", "--()--*", "(()--())+"])
def test_a_condition_on_the_path_is_tested_after_the_selection(pattern):
    graph, _ = thin_graph(0)
    selected = f"MATCH p = SHORTEST 2 (:N {{id: 2}}){pattern}(z)"
    every = graph.run(f"{selected} RETURN z.id, length(p)")
    found = graph.run(f"{selected} WHERE length(p) > 3 RETURN z.id, length(p)")
    assert sorted(found) == sorted(row for row in every if row[1] > 3) != []


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "later",
    [
        "MATCH (z)-[r]->(c) WHERE c.id > 4 AND r.i <> a.id",
        "MATCH (z)--(c), (c)-->(:N {id: 5})",
        "MATCH q = (z)<--(a)",
        "OPTIONAL MATCH (z)-->(:N {id: 5})",
    ],
)
def test_a_later_match_narrows_the_ends_of_a_selector(later):
    graph, _ = thin_graph(1)
    selected, result = "MATCH p = SHORTEST 2 (a:N {id: 2})--+(z)", "RETURN z.id, length(p)"
    apart = graph.run(f"{selected} WITH * SKIP 0 {later} {result}")
    assert sorted(graph.run(f"{selected} {later} {result}")) == sorted(apart) != []


def test_a_search_makes_only_the_paths_that_are_read(monkeypatch):
    made, initialise = [], PathRef.__init__
    monkeypatch.setattr(PathRef, "__init__", lambda *given: made.append(1) or initialise(*given))
    graph, _ = thin_graph(0)
    selected = "MATCH p = ANY SHORTEST (:N {id: 0})-->+(z)"
    assert graph.run(f"{selected} WHERE length(p) > 0 RETURN count(z) >= 13") == [(True,)]
    assert not made
    path = graph.value(f"{selected} WITH * ORDER BY z.id DESC LIMIT 1 RETURN p")
    assert path.end_node["id"] == 13
    assert len(made) == 1
