"""Each method of each search agrees with a plain one, on graphs with loops and parallel steps."""

from functools import cache
from itertools import pairwise
from math import inf
from random import Random

import networkx as nx
import numpy as np
import pytest

from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.traversal.between import PairSearch
from rayft.graph.traversal.breadth import growing_trees, reached_subgraph
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.gradual import PausedSearch, gradual_walk_ends_among
from rayft.graph.traversal.layouts import Way
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from tests.unit.graph.engine_support import Graph
from tests.unit.graph.traversal.search_methods import METHODS, forced

pytestmark = pytest.mark.extended(needs="generated cases")

WAYS = [
    (Way("out", None),),
    (Way("in", ("B", "A")),),
    (Way("both", ("A",)),),
    (Way("both", None),),
    (Way("in", ("B",)), Way("out", ("A", "Unknown"))),
]


def allowed(here, ids, there):
    return (here + 2 * ids + 3 * there) % 7 > 0


def weight(here, ids, there):
    return (ids + there) % 4 * 1.5


@cache
def drawn(seed):
    rng, graph = Random(seed), Graph()
    nodes = graph.column("UNWIND range(1, 40) AS i CREATE (n) RETURN id(n)")
    for name in "ABAB":
        pairs = [rng.choices(nodes[4:], k=2) for _ in range(8 + seed)]
        graph.run(
            "UNWIND $pairs AS e MATCH (a), (b) WHERE id(a) = e[0] AND id(b) = e[1] "
            f"CREATE (a)-[:{name}]->(b)",
            pairs=[*pairs, pairs[0], pairs[1][:1] * 2],
        )
    return graph.root, nodes


@pytest.fixture(params=METHODS)
def cases(request):
    """For each graph: a generator of random numbers, a network, and the steps of each node."""
    budget, found = Budget(QueryLimits()), []
    for seed in range(10):
        (root, nodes), ways = drawn(seed), WAYS[seed % len(WAYS)]
        rules = StepRules(allowed, weight, is_plain=seed != 9) if seed % 2 else None
        steps = {
            node: {
                id: (end, weight(node, id, end) if rules else 1)
                for way in ways
                for id, end in zip(*root.expander(*way)(node), strict=True)
                if not rules or allowed(node, id, end)
            }
            for node in nodes
        }
        found.append((Random(seed), StoredNetwork(root, budget, ways, rules), steps))
    with forced(request.param):
        yield found
    found.clear()
    assert budget.used_bytes == 0


def by_queue(steps, starts, depth_max):
    """The relationships of the path to each node, in the order of a plain queue."""
    paths = dict.fromkeys(starts, ())
    queue = [*paths]
    for node in queue:
        for id, (end, _) in steps[node].items():
            if end not in paths and len(paths[node]) != depth_max:
                paths[end] = (*paths[node], id)
                queue.append(end)
    return paths


def cost_of(path, steps):
    walked = [*zip(pairwise(path.nodes), path.relationships, strict=True)]
    assert all(steps[here][id][0] == there for (here, there), id in walked)
    return sum(steps[here][id][1] for (here, _), id in walked)


def all_paths(tree):
    return tree.paths(np.arange(len(tree.nodes))).references(0, len(tree.nodes))


@pytest.mark.parametrize("bound", [None, 500, 20_000, 45_000, 100_000])
def test_nodes_keep_their_numbers_whenever_they_move_to_a_table(bound):
    network = Network(Budget(QueryLimits()))
    network.dense_bound = lambda: bound
    for rng in map(Random, range(10)):
        numbers, expected = NodeNumbers(network), []
        for _ in range(12):
            nodes = np.array(rng.choices(range(100), k=rng.randint(1, 15)))
            new = [node for node in dict.fromkeys(nodes.tolist()) if node not in expected]
            few = rng.random() < 0.3
            assert new == [*(numbers.add_few(nodes.tolist()) if few else nodes[numbers.add(nodes)])]
            expected += new
        assert numbers.find(np.array([100, *expected])).tolist() == [*range(-1, len(expected))]


@pytest.mark.sampled(2)
def test_breadth_first_search_has_the_order_and_the_paths_of_a_queue(cases):
    for rng, network, steps in cases:
        for count, depth_max in (1, None), (1, 2), (3, None), (30, 1), (2, 0):
            starts = rng.choices([*steps], k=count)
            trees = growing_trees(network, np.array(starts), depth_max, with_paths=True)
            paths = [path for tree, first in trees for path in all_paths(tree)[first:]]
            expected = by_queue(steps, starts, depth_max)
            assert [(path.nodes[-1], path.relationships) for path in paths] == [*expected.items()]
            assert all(cost_of(path, steps) >= 0 for path in paths)
            part = reached_subgraph(network, np.array(starts), depth_max)
            inner = [node for node in sorted(expected) if len(expected[node]) != depth_max]
            assert part.nodes.tolist() == sorted(expected)
            assert part.relationships.tolist() == [id for node in inner for id in steps[node]]


@pytest.mark.sampled(2)
def test_a_search_from_both_ends_finds_a_shortest_path(cases):
    for rng, network, steps in cases:
        length_max = rng.choice([None, None, 3])
        search = PairSearch(network, network.reversed(), length_max)
        one, *others = rng.sample([*steps], 8)
        for source, target in [(n, one) for n in others] + [(one, n) for n in others]:
            expected = by_queue(steps, [source], length_max).get(target)
            path = search.path(source, target)
            assert search.distance(source, target) == (len(expected) if expected else -1)
            assert (path is None) == (expected is None)
            if path is not None:
                assert (path.nodes[0], path.nodes[-1]) == (source, target)
                assert len(path.relationships) == len(expected) and cost_of(path, steps) >= 0


@pytest.mark.sampled(2)
def test_a_search_back_from_candidates_finds_those_at_which_a_walk_ends(cases):
    for rng, network, steps in cases:
        for minimum, maximum in (0, None), (1, None), (0, 0), (1, 0), (1, 1), (0, 2), (1, 3):
            starts, candidates = (sorted(rng.sample([*steps], k)) for k in (rng.randrange(5), 15))
            level = {*starts}
            ends = set() if minimum else level
            for _ in range(len(steps) if maximum is None else maximum):
                level = {end for node in level for end, _ in steps[node].values()}
                ends = ends | level
            search = gradual_walk_ends_among(
                network, np.array(starts, np.int64), minimum, maximum, np.array(candidates)
            )
            assert PausedSearch(search).resume(inf).tolist() == sorted(ends & {*candidates})


def test_a_short_path_to_a_hub_is_found_without_following_the_steps_of_the_hub():
    graph = Graph()
    ((source, hub),) = graph.column(
        "CREATE ()<-[:A]-(a)-[:A]->()-[:A]->(hub)"
        " FOREACH (i IN range(1, 700) | CREATE ()-[:A]->(hub)) RETURN [id(a), id(hub)]"
    )
    network = StoredNetwork(graph.root, Budget(QueryLimits()), WAYS[0])
    assert PairSearch(network, network.reversed(), None).distance(source, hub) == 2
    assert network.reversed().work == 0


def test_a_search_that_has_reached_its_length_limit_does_not_copy_the_graph(monkeypatch):
    graph = Graph()
    ((source, target),) = graph.column(
        f"CREATE (a){'-[:A]->()' * 6}-[:A]->(b) RETURN [id(a), id(b)]"
    )
    network = StoredNetwork(graph.root, Budget(QueryLimits()), WAYS[0])
    monkeypatch.setattr(StoredNetwork, "compact", lambda *_: pytest.fail("it asked for a copy"))
    assert PairSearch(network, network.reversed(), 6).path(source, target) is None


@pytest.mark.sampled(2)
def test_cheapest_paths_cost_what_networkx_says(cases):
    for rng, network, steps in cases:
        peer = nx.empty_graph(steps, nx.MultiDiGraph)
        peer.add_weighted_edges_from((n, *step) for n in steps for step in steps[n].values())
        for cost_max in inf, inf, 3:
            search, source = CheapestPaths(network, cost_max), rng.choice([*steps])
            expected = nx.single_source_dijkstra_path_length(peer, source, cost_max)
            for targets in rng.sample([*expected], 1), rng.sample([*steps], 2), None:
                tree = search.tree(source, targets and np.array(targets))
                found = dict(zip(tree.nodes.tolist(), tree.costs.tolist(), strict=True))
                assert found.items() <= expected.items() and [*found] == sorted(found)
                assert found.keys() >= expected.keys() & (targets or expected)
                assert {p.nodes[-1]: cost_of(p, steps) for p in all_paths(tree)} == found
