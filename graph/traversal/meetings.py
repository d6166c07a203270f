"""Finds the nodes that two sources can reach by edge-disjoint paths.

Think of an origin with one step to each of the two sources. By Menger's theorem, a node has two
such paths unless all ways from the origin to it use one step, a *bottleneck*. Each node gets the
first of its bottlenecks as a label. A node to which two different labels lead has none, and each
step from it is a new label. Strongly connected components are processed in topological order.
"""

from itertools import groupby
from operator import itemgetter

import numpy as np

from rayft.graph.traversal.components import strong_components
from rayft.graph.traversal.limits import SearchBudget
from rayft.graph.traversal.subgraph import Subgraph, stable_order
from rayft.graph.values.vector import BoolArray, IntArray

# A label is usually the number of a bottleneck edge. The special labels mean: not reached, no
# bottleneck, and the virtual edge to the first or to the second source.
_UNREACHED = -1
_FREE = -2
_FIRST = -3
_SECOND = -4
_ENTRIES_PER_CHECK = 1 << 14


def meeting_nodes(
    subgraph: Subgraph, sources: tuple[int, int], minimum: int, budget: SearchBudget
) -> BoolArray:
    """Return a mask of the nodes that both ``sources`` can reach by edge-disjoint paths.

    Each path has at least ``minimum`` steps, which is 0 or 1.
    """
    components = strong_components(subgraph, budget)
    found = _without_bottleneck(subgraph, components, sources, budget)
    if minimum:
        for source in {*sources}:
            is_arrival = subgraph.targets == source
            found[source] &= (
                components[subgraph.sources()[is_arrival]] == components[source]
            ).any()
            if found[source]:
                # A non-empty path can end at its own source only through a cycle. To test that
                # case, redirect the source's incoming edges to a copy of it, and search again.
                copy = len(found)
                offsets = np.append(subgraph.offsets, subgraph.offsets[-1:])
                targets = np.where(is_arrival, copy, subgraph.targets).astype(np.int32)
                split = Subgraph(np.arange(copy + 1), offsets, targets, subgraph.relationships)
                found[source] = meeting_nodes(split, sources, 0, budget)[copy]
    return found


def _without_bottleneck(
    subgraph: Subgraph, components: IntArray, sources: tuple[int, int], budget: SearchBudget
) -> BoolArray:
    """Label all nodes, and return a mask of the reached ones that have no bottleneck."""
    labels = [_UNREACHED] * len(subgraph.nodes)
    labels[sources[0]] = _FIRST
    labels[sources[1]] = _FREE if sources[0] == sources[1] else _SECOND
    tails = subgraph.sources()
    heads = subgraph.targets
    leaves = components.take(tails) != components.take(heads)
    # Order the edges by their source's component, with the inner edges before those that leave.
    entries = stable_order(2 * components.take(tails) + leaves)
    # An edge within a component has that component as its key. Edges between components have -1.
    keys = np.where(leaves, -1, components.take(tails)).take(entries)
    steps = zip(keys.data, tails[entries].data, entries.data, heads[entries].data, strict=True)
    for key, run in groupby(steps, itemgetter(0)):
        if key >= 0:
            following: dict[int, list[tuple[int, int]]] = {}
            for _, tail, entry, head in run:
                following.setdefault(tail, []).append((entry, head))
            _label_component(labels, following, budget)
            continue
        for _, tail, entry, head in run:
            if not entry % _ENTRIES_PER_CHECK:
                budget.check()
            label = entry if labels[tail] == _FREE else labels[tail]
            if label != _UNREACHED and label != labels[head]:
                labels[head] = label if labels[head] == _UNREACHED else _FREE
    is_free: BoolArray = np.array(labels) == _FREE
    return is_free


def _label_component(
    labels: list[int], following: dict[int, list[tuple[int, int]]], budget: SearchBudget
) -> None:
    """Propagate the bottleneck labels within one strongly connected component.

    The pass is repeated until it finds no further node without a bottleneck.
    """
    fixed_labels = {node: labels[node] for node in following if labels[node] != _UNREACHED}
    while True:
        pass_labels = fixed_labels.copy()
        freed = []
        queue = [*fixed_labels]
        for done, tail in enumerate(queue):  # the queue grows meanwhile
            if not done % _ENTRIES_PER_CHECK:
                budget.check()
            for entry, head in following[tail]:
                label = entry if pass_labels[tail] == _FREE else pass_labels[tail]
                if head not in pass_labels:
                    pass_labels[head] = label
                    queue.append(head)
                elif pass_labels[head] not in (label, _FREE):
                    freed.append(head)
        if not freed:
            break
        fixed_labels |= dict.fromkeys(freed, _FREE)
    for node, label in pass_labels.items():
        labels[node] = label
