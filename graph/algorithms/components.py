"""Connected components, k-cores and topological order.

Weak components take one pass over the relationships, with a union-find on arrays. Strong ones come
from SciPy (Pearce's variant of Tarjan's algorithm). Both are numbered by their node with the
smallest id, so the same graph always gives the same numbers.
"""

from collections.abc import Collection
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.projection import (
    OUT,
    PAGE_ROWS,
    Columns,
    Graph,
    Options,
    PositionArray,
    grouped,
)
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import IntArray

_CHECKED_EVERY = 4_096  # tuning only; tests vary it from 1 to 16
# Python follows this many relationships in the time that a round of NumPy's calls takes.
_FEW_ENDS = 128  # tuning only; tests vary it from 0 to 16
# Chains are searched for once the rounds of a core have taken about as long as that search, which
# reads this many relationships in the time of a round.
_ENDS_PER_ROUND = 1 << 14  # tuning only; tests vary it from 1 to 64


def weak(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Find the weakly connected components, which ignore the direction of relationships."""
    budget.charge(24 * graph.count)
    # A union-find forest, in which no parent has a greater position than its child.
    parents = np.arange(graph.count, dtype=np.int32)
    for page in graph.pages():
        near = _roots(parents, page.sources)
        far = _roots(parents, page.targets)
        # For edges between two trees, hang the greater root below the lesser, until none is left.
        while len(apart := np.flatnonzero(near != far)):
            budget.check()
            near = near.take(apart)
            far = far.take(apart)
            near, far = np.minimum(near, far), np.maximum(near, far)
            np.minimum.at(parents, far, near)
            far = _roots(parents, far)
            near = _roots(parents, near)
    nodes = np.arange(graph.count, dtype=np.int32)
    for start in range(0, graph.count, PAGE_ROWS):
        budget.check()
        _roots(parents, nodes[start : start + PAGE_ROWS])
    numbers = np.cumsum(parents == nodes, dtype=np.int32) - 1
    return {"node": graph.ids, "component": numbers[parents].astype(np.int64)}


def _roots(parents: PositionArray, nodes: PositionArray) -> PositionArray:
    """Find the union-find roots of some nodes, with path compression.

    This is vectorized pointer jumping: each step halves the length of a chain of these nodes.
    """
    moving = nodes
    above = parents.take(nodes)
    while len(moving):
        higher = parents.take(above)
        rows = np.flatnonzero(higher != above)
        moving = moving.take(rows)
        above = higher.take(rows)
        parents[moving] = above
    return parents.take(nodes)


def strong(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Find the strongly connected components, whose nodes all reach one another."""
    from scipy.sparse import csgraph

    if not graph.count:
        return {"node": graph.ids, "component": graph.ids}
    budget.charge(40 * len(graph.sources) + 24 * graph.count)
    # Parallel relationships are removed, because they can make SciPy's search loop for ever.
    matrix = graph.simple(OUT)
    labels = csgraph.connected_components(matrix, connection="strong")[1]
    return {"node": graph.ids, "component": numbered(labels)}


def numbered(labels: npt.NDArray[Any]) -> npt.NDArray[np.int64]:
    """Renumber a partition's labels as 0, 1, ... in the order of their first occurrence."""
    count = len(labels)
    places = np.arange(count)
    first = np.full(int(labels.max(initial=0)) + 1, count)
    np.minimum.at(first, labels, places)
    first = first.take(labels)
    numbers: npt.NDArray[np.int64] = (first == places).cumsum().take(first) - 1
    return numbers


def core_numbers(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Compute each node's core number: the largest k for which it is in a k-core.

    A k-core is a subgraph in which every node has at least k neighbours. Nodes with too few
    neighbours are removed in batches until none is left (Batagelj and Zaversnik's peeling). With
    ``multigraph``, relationships count instead of neighbours, and a self-loop counts twice.

    A node is *due* when it has at most ``core`` neighbours left, and a *wave* is a batch of due
    nodes, which are removed together.
    """
    budget.charge(56 * len(graph.sources) + 96 * graph.count)
    near, far = (graph.sources, graph.targets) if options.get("multigraph") else graph.pairs()
    starts, neighbours = grouped(
        np.concatenate((near, far)), np.concatenate((far, near)), graph.count
    )
    lengths = np.diff(starts).astype(np.int64)
    degrees = lengths.copy()  # at most ``core`` for a node that is due or removed
    cores = np.zeros(graph.count, dtype=np.int64)
    unpeeled = np.arange(graph.count)
    while len(unpeeled):
        budget.check()
        remaining = degrees.take(unpeeled)
        core = int(remaining.min())
        cores[unpeeled] = core
        wave = unpeeled.compress(remaining == core)
        rounds = 0
        while len(wave := _peel_singly(starts, neighbours, degrees, core, wave)):
            budget.check()
            rounds += 1
            # Long chains would take a round for each node. After many rounds, remove them at once.
            if rounds == 1 + (len(near) + graph.count) // _ENDS_PER_ROUND:
                wave = _with_chains(near, far, degrees, core, wave)
                wave = np.concatenate((wave, _newest(near, far, degrees, core)))
            ends = neighbours.take(spans(starts.take(wave), lengths.take(wave))).astype(np.int64)
            ends = ends.compress(degrees.take(ends) > core)
            np.subtract.at(degrees, ends, 1)
            wave = distinct(ends.compress(degrees.take(ends) <= core))
        unpeeled = unpeeled.compress(degrees.take(unpeeled) > core)
    return {"node": graph.ids, "core": cores}


def _with_chains(near: Any, far: Any, degrees: IntArray, core: int, wave: IntArray) -> IntArray:
    """Add to ``wave`` each connected set of nodes that have no neighbour to spare and touch it."""
    from scipy import sparse
    from scipy.sparse import csgraph

    is_tight = degrees == core + 1
    is_tight[wave] = True
    kept = is_tight.take(near) & is_tight.take(far)
    ends = near.compress(kept), far.compress(kept)
    links = sparse.csr_array((np.ones(len(ends[0])), ends), shape=(len(degrees), len(degrees)))
    labels = csgraph.connected_components(links, directed=False)[1]
    wave = np.flatnonzero(np.isin(labels, labels[wave], kind="table"))
    degrees[wave] = core
    return wave


def _newest(near: Any, far: Any, degrees: IntArray, core: int) -> IntArray:
    """Make the last nodes due, as far back as each has at most ``core`` earlier neighbours.

    They could be removed one by one from the end. That undoes the growth of a graph in which each
    new node was linked to a few recent ones, and whose waves would have a single node.
    """
    is_left = degrees > core
    kept = is_left.take(near) & is_left.take(far)
    later = np.concatenate((np.maximum(near, far).compress(kept), near[kept & (near == far)]))
    start = np.flatnonzero(np.bincount(later) > core).max(initial=-1) + 1
    found: IntArray = start + np.flatnonzero(is_left[start:])
    degrees[found] = core
    return found


def _peel_singly(starts: Any, neighbours: Any, degrees: Any, core: int, wave: IntArray) -> IntArray:
    """Remove some nodes one by one, while few are due. Return the nodes that are due then."""
    if len(wave) > _FEW_ENDS:
        return wave
    starts, neighbours, degrees = (array.data for array in (starts, neighbours, degrees))
    due = wave.tolist()
    for done, node in enumerate(due):  # the loop appends to the list
        ends = neighbours[starts[node] : starts[node + 1]]
        if len(ends) * (len(due) - done) > _FEW_ENDS or done > 2 * _FEW_ENDS:
            return np.array(due[done:])
        for end in ends:
            if (degree := degrees[end] - 1) >= core:
                degrees[end] = degree
                if degree == core:
                    due.append(end)
    return wave[:0]


def topological_order(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Sort the nodes topologically (Kahn 1962). ``depth`` is the longest path to each node.

    With ``skip_cycles``, the nodes on a cycle or reachable from one are left out.

    Raises:
        CypherArgumentError: there is a cycle, so there is no such order.
    """
    budget.charge(24 * len(graph.sources) + 96 * graph.count)
    starts, neighbours = grouped(graph.sources, graph.targets, graph.count)
    lengths = np.diff(starts).astype(np.int64)
    incoming_left = np.bincount(graph.targets, minlength=graph.count)
    last = np.zeros(graph.count, dtype=np.int64)
    wave = np.flatnonzero(incoming_left == 0)  # the nodes of one depth
    ordered = [wave]
    sizes = [len(wave)]
    while len(wave):
        budget.check()
        if len(wave) + int(lengths.take(wave).sum()) <= _FEW_ENDS:
            ordered.append(found := _thin_waves(starts, neighbours, incoming_left, wave, sizes))
            wave = found[len(found) - sizes[-1] :]
            continue
        ends = neighbours.take(spans(starts.take(wave), lengths.take(wave))).astype(np.int64)
        np.subtract.at(incoming_left, ends, 1)
        ends = ends.compress(incoming_left.take(ends) == 0)
        # As in a queue, a node takes the place of the last relationship that it has waited for.
        np.maximum.at(last, ends, places := np.arange(len(ends)))
        wave = ends.compress(last.take(ends) == places)
        ordered.append(wave)
        sizes.append(len(wave))
    order = np.concatenate(ordered)
    if len(order) < graph.count and not options.get("skip_cycles"):
        raise CypherArgumentError(
            f"There is no topological order: {graph.count - len(order)} of {graph.count} nodes "
            "are on a cycle, or reachable from one. `algo.scc` shows the cycles."
        )
    return {"node": graph.ids[order], "depth": np.arange(len(sizes)).repeat(sizes)}


def _thin_waves(
    starts: Any, neighbours: Any, waiting: Any, wave: IntArray, sizes: list[int]
) -> IntArray:
    """Return the waves after ``wave``, until one is wide. Their lengths are added to ``sizes``."""
    starts, neighbours, waiting = (array.data for array in (starts, neighbours, waiting))
    ordered: list[int] = []
    rows = [neighbours[starts[node] : starts[node + 1]] for node in wave.tolist()]
    width = 0
    while rows and width <= _FEW_ENDS and len(ordered) < _CHECKED_EVERY:
        following = []
        width = 0
        for row in rows:
            for end in row:
                waiting[end] = left = waiting[end] - 1
                if not left:
                    ordered.append(end)
                    following.append(successors := neighbours[starts[end] : starts[end + 1]])
                    width += len(successors)
        sizes.append(len(following))
        rows = following
    return np.array(ordered, dtype=np.int64)
