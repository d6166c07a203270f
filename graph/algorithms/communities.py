"""Communities: label propagation and Louvain.

Both let nodes move to the community where their neighbours are. How much a node has to do with each
community is a product of the matrix of relationships with the matrix of memberships, so a step is
done for many nodes at once. Nodes that move at the same time do not see each other's move and
could change places for ever. Two rules prevent it (Lu, Halappanavar and Kalyanaraman, *Parallel
heuristics for scalable community detection*, 2015): nodes take turns in groups, and of two nodes
that are alone only the one with the larger label joins the other.

Chance plays no part: the same graph gives the same communities on every server.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.components import numbered
from rayft.graph.algorithms.projection import BOTH, FloatArray, Graph, PositionArray
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError

__all__ = ["label_propagation", "louvain", "modularity"]

Options = Mapping[str, Any]
Columns = dict[str, Any]
Labels = npt.NDArray[np.int32]

# Groups of nodes that take turns. More are closer to moving one by one, and cost more calls.
_GROUPS = 8
# Times that all nodes may move before communities become nodes; each sweep gains less than before.
_SWEEPS_MAX = 20
_LEVELS_MAX = 20
# Knuth's multiplicative hash: spreads neighbouring positions over the groups.
_SPREAD = 2_654_435_761


class _Ties(NamedTuple):
    """For some nodes, the communities of their neighbours and the weight that leads there."""

    filled: npt.NDArray[np.int64]  # nodes (positions in the group) that have neighbours
    starts: npt.NDArray[np.int64]
    rows: npt.NDArray[np.int64]  # for each tie, its place in ``filled``
    labels: Labels
    weights: FloatArray


def _ties(matrix: Any, labels: Labels) -> _Ties:
    from scipy import sparse

    count = len(labels)
    members = sparse.csr_array(
        (np.ones(count), labels, np.arange(count + 1, dtype=np.int32)), shape=(count, count)
    )
    ties = matrix @ members
    lengths = np.diff(ties.indptr)
    filled = np.flatnonzero(lengths)
    rows = np.repeat(np.arange(len(filled)), lengths[filled])
    return _Ties(filled, ties.indptr[filled].astype(np.int64), rows, ties.indices, ties.data)


def _best(ties: _Ties, scores: FloatArray) -> tuple[FloatArray, Labels]:
    """For each node its best score, and the smallest label that has it."""
    best = np.maximum.reduceat(scores, ties.starts)
    worst = np.iinfo(np.int32).max
    candidates = np.where(scores >= best[ties.rows] - 1e-12, ties.labels, worst)
    return best, np.minimum.reduceat(candidates, ties.starts).astype(np.int32)


def _groups(count: int) -> list[npt.NDArray[np.int64]]:
    """Divide ``count`` nodes into groups that are updated in turn."""
    number = 1 if count == 1 else _GROUPS
    group = (np.arange(count, dtype=np.uint64) * np.uint64(_SPREAD) >> np.uint64(16)) % number
    return [found for g in range(number) if len(found := np.flatnonzero(group == g))]


def _undirected(graph: Graph, budget: Budget) -> Any:
    """Weights between neighbours, both ways; loops count twice, as they do in a degree."""
    from scipy import sparse

    if graph.weights is not None and bool((graph.weights < 0).any()):
        raise CypherArgumentError("Communities cannot be found with negative weights.")
    budget.charge(48 * len(graph.sources) + 64 * graph.count)
    matrix = graph.matrix(BOTH)
    matrix.sum_duplicates()
    matrix = matrix + sparse.diags_array(matrix.diagonal()).tocsr()
    matrix.eliminate_zeros()
    return matrix.tocsr()


# --------------------------------------------------------------------------- label propagation


def label_propagation(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Each node takes the label that weighs most among its neighbours (Raghavan et al. 2007).

    A node keeps its label while no other weighs more.
    """
    labels = np.arange(graph.count, dtype=np.int32)
    if graph.count and len(graph.sources):
        matrix = _undirected(graph, budget)
        parts = [(nodes, matrix[nodes]) for nodes in _groups(graph.count)]
        for _ in range(options["iterations"]):
            if not _propagate(parts, labels, budget):
                break
    return {"node": graph.ids, "community": numbered(labels)}


def _propagate(parts: list[tuple[Any, Any]], labels: Labels, budget: Budget) -> int:
    """Run one round of label propagation, and return how many nodes changed their label."""
    moved = 0
    for nodes, matrix in parts:
        budget.check()
        ties = _ties(matrix, labels)
        if not len(ties.filled):
            continue
        own = labels[nodes[ties.filled]]
        best, label = _best(ties, ties.weights)
        kept = np.zeros(len(own))
        mine = np.flatnonzero(ties.labels == own[ties.rows])
        kept[ties.rows[mine]] = ties.weights[mine]
        change = kept < best - 1e-12
        labels[nodes[ties.filled[change]]] = label[change]
        moved += int(np.count_nonzero(change))
    return moved


# --------------------------------------------------------------------------- Louvain


def louvain(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Communities of high modularity (Blondel et al. 2008), each connected.

    Nodes move while that raises the modularity; then each community becomes a node of a smaller
    graph, and it begins anew. At each level a community that came apart is split first, as in the
    Leiden method, which never lowers the modularity.
    """
    labels = np.arange(graph.count, dtype=np.int32)
    if graph.count and len(graph.sources):
        matrix = _undirected(graph, budget)
        for _ in range(min(options["levels"], _LEVELS_MAX)):
            found = _level(matrix, options["resolution"], options["tolerance"], budget)
            if found is None:
                break
            labels = found[labels]
            matrix = _condensed(matrix, found)
    return {"node": graph.ids, "community": numbered(labels)}


def _level(matrix: Any, resolution: float, tolerance: float, budget: Budget) -> Labels | None:
    """Communities of the nodes of one level; None if every node is best off alone."""
    count = matrix.shape[0]
    degrees = matrix.sum(axis=1)
    if not degrees.sum():
        return None
    labels = np.arange(count, dtype=np.int32)
    loops = matrix.diagonal()
    parts = [(nodes, matrix[nodes], loops[nodes]) for nodes in _groups(count)]
    best, value = labels, modularity(matrix, labels, resolution)
    for _ in range(_SWEEPS_MAX):
        labels = labels.copy()
        moved = sum([_move(part, labels, degrees, resolution, budget) for part in parts])
        reached = modularity(matrix, labels, resolution)
        gain = reached - value
        if gain > 0:
            best, value = labels, reached
        if not moved or gain < tolerance:
            break
    best = _connected(matrix, best)
    return best if int(best.max()) + 1 < count else None


def _move(
    part: tuple[Any, Any, FloatArray],
    labels: Labels,
    degrees: FloatArray,
    resolution: float,
    budget: Budget,
) -> int:
    """Move the nodes of a group to where the modularity grows most; how many moved.

    The gain of node i in community C is, up to what is the same for all C, its ties to C without
    itself, less ``resolution * degree(i) * degree(C without i) / degree(all)``.
    """
    budget.check()
    nodes, matrix, loops = part
    ties = _ties(matrix, labels)
    if not len(ties.filled):
        return 0
    totals = np.bincount(labels, weights=degrees, minlength=len(labels))
    sizes = np.bincount(labels, minlength=len(labels))
    movers = nodes[ties.filled]
    own, degree = labels[movers], degrees[movers]
    price = resolution * degree / degrees.sum()
    home = ties.labels == own[ties.rows]
    weights = ties.weights - np.where(home, loops[ties.filled][ties.rows], 0)
    others = totals[ties.labels] - np.where(home, degree[ties.rows], 0)
    scores = weights - price[ties.rows] * others
    staying = -price * (totals[own] - degree)
    mine = np.flatnonzero(home)
    staying[ties.rows[mine]] = scores[mine]
    best, label = _best(ties, scores)
    change = best > staying + 1e-9
    change &= ~((sizes[own] == 1) & (sizes[label] == 1) & (label > own))
    labels[movers[change]] = label[change]
    return int(np.count_nonzero(change))


def modularity(matrix: Any, labels: Labels, resolution: float = 1.0) -> float:
    """The modularity of a partition: the weight inside communities beyond the expected."""
    degrees = matrix.sum(axis=1)
    total = float(degrees.sum())
    inside = 0.0
    for low, high in _pages(matrix):
        rows = np.repeat(np.arange(low, high), np.diff(matrix.indptr[low : high + 1]))
        span = slice(matrix.indptr[low], matrix.indptr[high])
        inside += float(matrix.data[span][labels[rows] == labels[matrix.indices[span]]].sum())
    shares = np.bincount(labels, weights=degrees) / total
    return inside / total - resolution * float((shares * shares).sum())


def _pages(matrix: Any, rows: int = 65_536) -> Iterator[tuple[int, int]]:
    count = matrix.shape[0]
    for low in range(0, count, rows):
        yield low, min(low + rows, count)


def _connected(matrix: Any, labels: Labels) -> Labels:
    """Split the communities that are not connected, and return the new labels."""
    from scipy import sparse
    from scipy.sparse import csgraph

    rows: PositionArray = np.repeat(
        np.arange(matrix.shape[0], dtype=np.int32), np.diff(matrix.indptr)
    )
    inside = labels[rows] == labels[matrix.indices]
    pairs = (rows[inside], matrix.indices[inside])
    kept = sparse.coo_array((np.ones(len(pairs[0])), pairs), shape=matrix.shape).tocsr()
    found = csgraph.connected_components(kept, directed=False)[1]
    return numbered(found).astype(np.int32)


def _condensed(matrix: Any, labels: Labels) -> Any:
    """Contract each community to a node, with its inner weights as a self-loop."""
    from scipy import sparse

    count, communities = matrix.shape[0], int(labels.max()) + 1
    members = sparse.csr_array(
        (np.ones(count), labels, np.arange(count + 1, dtype=np.int32)), shape=(count, communities)
    )
    return (members.T.tocsr() @ (matrix @ members)).tocsr()
