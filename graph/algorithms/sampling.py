"""Samples of neighbourhoods and random walks, from the store's own adjacency.

Each random choice is an index into a node's relationships, in the order that ``expand`` returns. So
the result depends only on the seed and on the part of the graph that the user may see.
"""

from collections.abc import Sequence

import numpy as np

from rayft.graph.algorithms.neighbours import Neighbours
from rayft.graph.algorithms.projection import FloatArray
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.adjacency import FlatAdjacency
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

ALL = -1  # the fan-out that takes every relationship
# The working memory for one sampled relationship.
_ROW_BYTES = 64
_EMPTY: IntArray = np.empty(0, np.int64)


def sample_neighbourhoods(
    graph: Neighbours, nodes: IntArray, fan_outs: Sequence[int], seed: int
) -> tuple[IntArray, IntArray, IntArray, IntArray]:
    """Sample relationships hop by hop, each time for the nodes that the last hop discovered.

    This is the sampling of GraphSAGE (Hamilton, Ying and Leskovec 2017), without replacement.
    Returns four arrays: all nodes, starting with the given ones; the sampled relationships; and for
    each relationship, the index of the sampled neighbour and that of the expanded node.
    """
    rng = np.random.default_rng(seed)
    expanded_count = 0
    relationships = [_EMPTY]
    sources = [_EMPTY]
    targets = [_EMPTY]
    for fan_out in fan_outs:
        if expanded_count == len(nodes):
            break
        met = [nodes]
        for first, lists, keys in graph.pieces(nodes[expanded_count:]):
            counts, index = _draw(*lists.of(keys), fan_out, rng, graph.budget)
            relationships.append(lists.relationships_at(index))
            targets.append((np.arange(len(keys)) + (expanded_count + first)).repeat(counts))
            met.append(lists.neighbours_at(index))
        expanded_count = len(nodes)
        # Append the new neighbours to ``nodes``, and translate all sampled ones to indexes there.
        ids, ranks = numbered(np.concatenate(met))
        positions = np.full(len(ids), -1)
        positions[ranks[:expanded_count]] = np.arange(expanded_count)
        new = np.flatnonzero(positions < 0)
        positions[new] = np.arange(expanded_count, len(ids))
        sources.append(positions[ranks[expanded_count:]])
        nodes = np.concatenate((nodes, ids[new]))
    return nodes, np.concatenate(relationships), np.concatenate(sources), np.concatenate(targets)


def _draw(
    starts: IntArray, degrees: IntArray, fan_out: int, rng: np.random.Generator, budget: Budget
) -> tuple[IntArray, IntArray]:
    """Sample up to ``fan_out`` positions from each adjacency list, by Floyd's algorithm.

    Returns the number of samples per list, and the sampled positions.
    """
    counts = degrees if fan_out == ALL else np.minimum(degrees, fan_out)
    budget.charge(_ROW_BYTES * int(counts.sum()))
    places = spans(starts, counts)
    if len(large := np.flatnonzero(degrees > counts)):
        steps = np.arange(fan_out)[:, None]
        tops = degrees[large] - fan_out + steps
        # Random numbers are drawn node by node, so the sample does not depend on the batching.
        drawn = (rng.random((len(large), fan_out)).T * (tops + 1)).astype(np.int64, order="C")
        for step in range(1, fan_out):
            budget.check()
            np.copyto(drawn[step], tops[step], where=(drawn[:step] == drawn[step]).any(axis=0))
        places[counts.cumsum()[large] - fan_out + steps] = drawn + starts[large]
    return counts, places


def random_walks(graph: Neighbours, nodes: IntArray, steps: int, seed: int) -> IntArray:
    """Return one walk per start node, as a row of ``steps + 1`` ids; -1 follows a dead end."""
    graph.budget.charge((_ROW_BYTES + 8 * steps) * len(nodes))
    rng = np.random.default_rng(seed)
    lists = None
    walks = np.full((steps + 1, len(nodes)), -1, np.int64)
    walks[0], walking = nodes, np.arange(len(nodes))
    for row in walks[1:]:
        if not len(nodes):
            break
        graph.budget.check()
        draws = rng.random(len(nodes))
        lists = lists or graph.flat()
        nodes, goes_on = _step(lists, nodes, draws) if lists else _step_slowly(graph, nodes, draws)
        if goes_on is not None:
            walking = walking[goes_on]
        row[walking] = nodes
    return walks.T


def _step(
    lists: FlatAdjacency, keys: IntArray, draws: FloatArray
) -> tuple[IntArray, BoolArray | None]:
    """Advance the walks by a step; return the next nodes, and a mask of the walks that go on.

    The mask is None if all of them do.
    """
    starts, degrees = lists.of(keys)
    starts += (draws * degrees).astype(np.int64)
    if np.count_nonzero(degrees) == len(keys):
        return lists.neighbours_at(starts), None
    goes_on = degrees > 0
    return lists.neighbours_at(starts[goes_on]), goes_on


def _step_slowly(
    graph: Neighbours, nodes: IntArray, draws: FloatArray
) -> tuple[IntArray, BoolArray]:
    """Advance the walks by one step when no flat adjacency lists are available.

    Many walks meet at the same hubs, so each distinct node is expanded only once.
    """
    (ids, ranks), ends = numbered(nodes), np.full(len(nodes), -1)
    for first, lists, keys in graph.pieces(ids):
        some = np.flatnonzero((ranks >= first) & (ranks < first + len(keys)))
        found, goes_on = _step(lists, keys[ranks[some] - first], draws[some])
        ends[some if goes_on is None else some[goes_on]] = found
    return ends[ends >= 0], ends >= 0
