"""Strongly connected components, numbered in topological order.

SciPy handles subgraphs of medium size. Tarjan's algorithm (1972) in plain Python handles tiny
subgraphs, and those that are too large for an uninterruptible call of SciPy.
"""

import numpy as np

from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.subgraph import Subgraph, marked
from rayft.graph.values.vector import IntArray

# Below this many nodes and edges, plain Python is faster than a call of SciPy.
_SCIPY_SIZE_MIN = 400  # tuning only; tests vary it from 0 to 16
# Peeling off the nodes without incoming edges must shrink the graph to at most this fraction of its
# size. Otherwise Tarjan's algorithm is used.
_REST_SHARE_MAX = 0.75
_NODES_PER_CHECK = 4_096
_ELEMENT_BYTES = 48


def strong_components(subgraph: Subgraph, budget: SearchBudget) -> IntArray:
    """The component number of each node. No edge leads to a component with a lower number."""
    held = HeldMemory(budget)
    held.add(_ELEMENT_BYTES * subgraph.size)
    sources = subgraph.sources()
    count = len(subgraph.nodes)
    # Histories and hierarchies are often created in a topological order.
    if (sources < subgraph.targets).all():
        return np.arange(count)
    if (sources > subgraph.targets).all():
        return np.arange(count - 1, -1, -1)
    if subgraph.size >= _SCIPY_SIZE_MIN and subgraph.fits_one_call:
        numbers = _by_scipy(subgraph, sources, budget)
        # SciPy's numbering gives a topological order in practice, but that is not guaranteed.
        if (numbers.take(sources) <= numbers.take(subgraph.targets)).all():
            return numbers
    if not subgraph.fits_one_call and (peeled := _by_peeling(subgraph, budget)) is not None:
        return peeled
    return _by_tarjan(subgraph, budget)


def _by_peeling(subgraph: Subgraph, budget: SearchBudget) -> IntArray | None:
    """Remove the nodes without incoming edges, so that the rest may be small enough for SciPy.

    Returns None if that removes too little, or if memory is short.
    """
    budget.check()
    is_entered = marked(subgraph.targets, len(subgraph.nodes))
    rest = subgraph.leaving(is_entered.nonzero()[0])
    if (
        rest.size > _REST_SHARE_MAX * subgraph.size
        or 4 * _ELEMENT_BYTES * rest.size > budget.left_bytes
    ):
        return None
    numbers: IntArray = (~is_entered).cumsum(dtype=np.int64) - 1
    numbers[is_entered] = len(numbers) - len(rest.nodes) + strong_components(rest, budget)
    return numbers


def _by_scipy(subgraph: Subgraph, sources: IntArray, budget: SearchBudget) -> IntArray:
    budget.before_long_step()
    budget.before_rows(subgraph.size // 16)
    from scipy.sparse import csgraph, csr_array

    # SciPy's search does not support parallel edges, so duplicates are removed.
    pairs = sources << 32
    pairs |= subgraph.targets
    pairs.sort()
    repeated = (pairs[1:] == pairs[:-1]).nonzero()[0]
    targets = subgraph.targets
    offsets = subgraph.offsets
    if len(repeated):
        targets = np.delete(pairs, repeated).astype(np.int32)
        offsets = (offsets - repeated.searchsorted(offsets)).astype(np.int32)
    ones = np.broadcast_to(1.0, len(targets))
    matrix = csr_array((ones, targets, offsets), shape=(len(subgraph.nodes),) * 2)
    count, labels = csgraph.connected_components(matrix, connection="strong")
    numbers: IntArray = count - 1 - labels.astype(np.int64)
    return numbers


def _by_tarjan(subgraph: Subgraph, budget: SearchBudget) -> IntArray:
    count = len(subgraph.nodes)
    offsets = subgraph.offsets.data
    targets = subgraph.targets.data
    numbers = np.zeros(count, dtype=np.int64)
    # Tarjan's low-link of each node: 0 before its visit, and ``done`` once it has a component.
    low = np.zeros(count, dtype=np.int64).data
    done = count + 1
    pending: list[int] = []
    visits = completed = 0
    for root in range(count):
        if low[root]:
            continue
        stack = [(root, offsets[root], 0)]  # (node, its next edge, its visit number)
        while stack:
            node, entry, visit = stack.pop()
            if not visit:
                low[node] = visit = visits = visits + 1
                pending.append(node)
                if not visits % _NODES_PER_CHECK:
                    budget.check()
            end = offsets[node + 1]
            while entry < end and low[targets[entry]]:
                low[node] = min(low[node], low[targets[entry]])
                entry += 1
            if entry < end:
                stack += (node, entry, visit), (targets[entry], offsets[targets[entry]], 0)
            elif low[node] == visit:
                completed += 1
                while low[node] != done:
                    member = pending.pop()
                    low[member], numbers[member] = done, completed
    return completed - numbers
