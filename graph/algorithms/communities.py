"""Communities: label propagation and Louvain.

Both let nodes move to the community where their neighbours are. The weight from each node to each
community is the adjacency matrix with the columns of each community added up, so a step is done for
many nodes at once. Nodes that move at the same time do not see each other's move and could change
places for ever. Two rules prevent it (Lu, Halappanavar and Kalyanaraman, *Parallel heuristics for
scalable community detection*, 2015): nodes take turns in groups, and of two singleton communities
only the one with the larger label joins the other.

Both algorithms are deterministic: the same graph gives the same communities on every server.

The option ``seeds`` has an initial community for each node, or a negative number for none. The
result then uses these ids, and numbers new communities from the greatest seed on.

A *label* here is the number of a node's community, not a node label of the graph.
"""

from collections.abc import Collection
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.components import numbered
from rayft.graph.algorithms.projection import (
    BOTH,
    OUT,
    PAGE_ROWS,
    Columns,
    FloatArray,
    Graph,
    Options,
)
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base import distinct
from rayft.graph.values.arrays import pieces
from rayft.graph.values.vector import BoolArray, IntArray

Labels = npt.NDArray[np.int32]

# The number of node groups that are updated in turn. More groups come closer to the sequential
# algorithm, but need more NumPy calls.
_GROUPS = 8
# The limit on sweeps over all nodes in one level. Each sweep gains less than the previous one.
_SWEEPS_MAX = 20
_LEVELS_MAX = 20
# The sum of all weights must be a finite float.
_WEIGHT_MAX = 1e298
# Knuth's multiplicative hash: spreads neighbouring positions over the groups.
_SPREAD = 2_654_435_761


class _Group:
    """Nodes that move at the same time, with their rows of the matrix.

    A node's *lead* is a lower bound on how much better its community is for it than any other.
    Only nodes without a lead are examined, which gives the same moves as examining all.
    """

    def __init__(self, matrix: Any, nodes: IntArray) -> None:
        self.nodes = nodes
        self.matrix = matrix[nodes]
        self.leads = np.full(len(nodes), -1.0)
        self.drift = 0.0  # the partition's ``_drift`` at the group's last turn


class _Partition:
    """The communities of the nodes, which move to where their score is best.

    The score of node i in community C is the weight from i to C, minus ``prices[i]`` times the sum
    of the ``degrees`` of C's other nodes. Without prices, that is label propagation.
    """

    def __init__(
        self, matrix: Any, labels: Labels, degrees: FloatArray, prices: FloatArray | None = None
    ) -> None:
        count = len(labels)
        self.labels = labels.copy()
        self._degrees = degrees
        self._prices = prices
        self._totals = np.bincount(labels, weights=degrees, minlength=count)
        self._sizes = np.bincount(labels, minlength=count)
        self._drift = 0.0  # an upper bound on how far any of the totals has changed
        self._moved = np.zeros(count)  # 1 for the nodes that moved at their last turn
        linked = np.flatnonzero(np.diff(matrix.indptr))
        turns = (linked * _SPREAD >> 16) % _GROUPS
        self._groups = [_Group(matrix, linked.compress(turns == turn)) for turn in range(_GROUPS)]

    def sweep(self, budget: Budget) -> bool:
        """Give each group a turn, and return whether a node has moved."""
        for group in self._groups:
            budget.check()
            # A neighbour that moves may lower one score and raise another.
            group.leads -= 2 * (group.matrix @ self._moved)
            if self._prices is not None:
                group.leads -= 2 * (self._drift - group.drift) * self._prices.take(group.nodes)
                group.drift = self._drift
            self._moved[group.nodes] = 0
            if len(rows := np.flatnonzero(group.leads < 0)):
                self._move(*self._choices(group, rows))
        return bool(self._moved.any())

    def _choices(self, group: _Group, rows: IntArray) -> tuple[IntArray, IntArray]:
        """Return the nodes that have a better community, and the best (the smallest on ties)."""
        nodes = group.nodes.take(rows)
        own = self.labels.take(nodes)
        matrix = group.matrix if len(rows) == len(group.nodes) else group.matrix[rows]
        owners, labels, scores = _by_community(matrix, self.labels)
        # Each entry is a node (``owners``), a neighbouring community, and the weight between them.
        # Separate the score for staying in the own community from the scores for moving.
        home = np.flatnonzero(labels == own.take(owners))
        staying = np.zeros(len(nodes))
        staying[owners.take(home)] = scores.take(home)
        scores[home] = -np.inf
        if self._prices is not None:
            prices = self._prices.take(nodes)
            staying -= prices * (self._totals.take(own) - self._degrees.take(nodes))
            scores -= prices.take(owners) * self._totals.take(labels)
        best = np.full(len(nodes), -np.inf)
        np.maximum.at(best, owners, scores)
        # A community that is no neighbour yet has a score of at most 0.
        group.leads[rows] = staying - np.maximum(best, 0)
        is_better = best > staying + (1e-12 if self._prices is None else 1e-9)
        tops = np.flatnonzero(scores >= np.where(is_better, best - 1e-12, np.inf).take(owners))
        chosen = np.full(len(nodes), len(self.labels), dtype=labels.dtype)
        np.minimum.at(chosen, owners.take(tops), labels.take(tops))
        return nodes.compress(is_better), chosen.compress(is_better)

    def _move(self, nodes: IntArray, labels: IntArray) -> None:
        """Move nodes to the communities ``labels``, and update the totals and sizes."""
        if self._prices is not None:
            own = self.labels.take(nodes)
            # Of two singleton communities, only the one with the larger label may join the other.
            may_move = (labels < own) | (self._sizes.take(own) > 1) | (self._sizes.take(labels) > 1)
            nodes = nodes.compress(may_move)
            labels = labels.compress(may_move)
            touched = np.concatenate((own.compress(may_move), labels))
            before = self._totals.take(touched)
            degrees = self._degrees.take(nodes)
            np.add.at(self._totals, touched, np.concatenate((-degrees, degrees)))
            np.add.at(self._sizes, touched, np.repeat((-1, 1), len(nodes)))
            self._drift += np.abs(self._totals.take(touched) - before).max(initial=0)
        self.labels[nodes] = labels
        self._moved[nodes] = 1


def _by_community(matrix: Any, labels: Labels) -> tuple[IntArray, IntArray, FloatArray]:
    """Add up the columns of each community. Return the rows, labels and values of the sums.

    The conversion to CSC is a counting sort, which is faster than a product of matrices.
    """
    from scipy import sparse

    columns: Any = labels.take(matrix.indices)
    if len(columns) < len(labels):  # a late turn has few nodes, and needs few columns
        found, columns = distinct.numbered(columns.astype(np.int64))
    else:
        found = np.arange(len(labels))
    entries = matrix.data, columns.astype(np.int32, copy=False), matrix.indptr
    sums = sparse.csr_array(entries, shape=(matrix.shape[0], len(found))).tocsc()
    sums.has_sorted_indices = True
    sums.sum_duplicates()
    return sums.indices.astype(np.int64), found.repeat(np.diff(sums.indptr)), sums.data


def undirected(graph: Graph, budget: Budget) -> Any:
    """The symmetric weight matrix. Self-loops count twice, as they do in a degree.

    Raises:
        CypherArgumentError: a weight is negative.
    """
    matrix = _weights(graph, OUT, budget)
    return (matrix + matrix.T).tocsr()


def _weights(graph: Graph, direction: str, budget: Budget) -> Any:
    """The matrix of positive weights, in which parallel relationships are added up."""
    if graph.weights is not None and bool((graph.weights < 0).any()):
        raise CypherArgumentError("Community detection does not support negative weights.")
    if graph.weights is not None and graph.weights.max(initial=0) > _WEIGHT_MAX:
        raise CypherArgumentError(
            f"Community detection does not support weights above {_WEIGHT_MAX:g}. Scale them down."
        )
    budget.charge(48 * len(graph.sources) + 104 * graph.count)
    matrix = graph.matrix(direction)
    matrix.sum_duplicates()
    matrix.eliminate_zeros()
    return matrix


def diagonal(values: FloatArray) -> Any:
    """The sparse matrix that has ``values`` on its diagonal."""
    from scipy import sparse

    places = np.arange(len(values) + 1, dtype=np.int32)
    return sparse.csr_array((values, places[:-1], places), shape=(len(values), len(values)))


def _initial_labels(seeds: IntArray) -> Labels:
    """Number the initial communities in seed order, then give each unseeded node its own."""
    seeded = seeds >= 0
    labels = np.empty(len(seeds), dtype=np.int32)
    values, labels[seeded] = np.unique(seeds[seeded], return_inverse=True)
    labels[~seeded] = len(values) + np.arange(np.count_nonzero(~seeded))
    return labels


def _community_ids(labels: Labels, seeds: IntArray | None) -> IntArray:
    """An id for the community of each node.

    A seed becomes the id of the community that has most of the nodes with this seed. A community
    that wins several seeds takes the most frequent one.
    """
    numbers = numbered(labels)
    if seeds is None or not (seeded := seeds >= 0).any():
        return numbers
    values, ranks = np.unique(seeds[seeded], return_inverse=True)
    # Encode each (community, seed) as one integer, and sort these by their numbers of nodes. Then
    # keep the first pair of each seed, and of those the first of each community.
    pairs, votes = np.unique(numbers[seeded] * len(values) + ranks, return_counts=True)
    pairs = pairs[np.argsort(-votes, kind="stable")]
    pairs = pairs[np.sort(np.unique(pairs % len(values), return_index=True)[1])]
    winners, first = np.unique(pairs // len(values), return_index=True)
    ids = np.full(int(numbers.max()) + 1, -1)
    ids[winners] = values[pairs[first] % len(values)]
    return _with_new_ids(ids, seeds)[numbers]


def _with_new_ids(ids: IntArray, seeds: IntArray) -> IntArray:
    """Replace the negative ``ids`` by numbers above all seeds, in place."""
    missing = np.flatnonzero(ids < 0)
    greatest = int(seeds.max(initial=-1))
    if greatest + len(missing) > np.iinfo(np.int64).max:
        raise CypherArgumentError(
            f"The seed {greatest} leaves no ids for new communities, which are numbered above the "
            "largest seed. Use smaller seeds."
        )
    ids[missing] = greatest + np.arange(1, len(missing) + 1)
    return ids


# --------------------------------------------------------------------------- label propagation


def label_propagation(
    graph: Graph, options: Options, budget: Budget, wanted: Collection[str]
) -> Columns:
    """Find communities by label propagation (Raghavan et al. 2007).

    Each node adopts the label with the greatest total weight among its neighbours, and keeps its
    own on a tie. With the ``direction`` OUT, its neighbours are the nodes that it points to.
    ``node_weights`` multiply the votes of the nodes.

    Raises:
        CypherArgumentError: a weight is negative.
    """
    seeds = options.get("seeds")
    direction = options.get("direction", BOTH)
    initial = np.arange(graph.count, dtype=np.int32) if seeds is None else _initial_labels(seeds)
    matrix = undirected(graph, budget) if direction == BOTH else _weights(graph, direction, budget)
    if (votes := options.get("node_weights")) is not None:
        if not bool((np.isfinite(votes) & (votes >= 0)).all()):
            raise CypherArgumentError("The weight of each node must be a number of at least 0.")
        matrix.data *= votes[matrix.indices]
    partition = _Partition(matrix, initial, np.zeros(graph.count))
    iterations = 0
    converged = False
    while iterations < options["iterations"] and not converged:
        budget.progress = iterations / options["iterations"]
        iterations += 1
        converged = not partition.sweep(budget)
    labels = partition.labels
    if seeds is None:
        ids = numbered(labels)
    else:
        of_label = np.full(int(initial.max(initial=-1)) + 1, -1)
        of_label[initial] = seeds
        ids = _with_new_ids(of_label, seeds)[labels]
    summary = {"iterations": iterations, "converged": converged}
    return {"node": graph.ids, "community": ids, "summary": summary}


# --------------------------------------------------------------------------- Louvain


def louvain(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Find connected communities of high modularity by Louvain's method (Blondel et al. 2008).

    Nodes move while that raises the modularity; then each community becomes a node of a smaller
    graph, and the process repeats. At each level a disconnected community is split first, as in the
    Leiden method, which never lowers the modularity.
    """
    matrix = undirected(graph, budget)
    levels, converged = louvain_levels(matrix, options, budget)
    levels = levels or [np.arange(graph.count, dtype=np.int32)]
    return hierarchy(graph, matrix, levels, options, budget, wanted, converged)


def louvain_levels(matrix: Any, options: Options, budget: Budget) -> tuple[list[Labels], bool]:
    """Return each node's community at each level, and whether the method has converged."""
    levels: list[Labels] = []
    seeds = options.get("seeds")
    initial = None if seeds is None else _initial_labels(seeds)
    for _ in range(min(options["levels"], _LEVELS_MAX)):
        found = _level(matrix, None if levels else initial, options, budget)
        if found is None:
            return levels, True
        budget.charge(4 * len(levels[0] if levels else found))
        levels.append(found[levels[-1]] if levels else found)
        matrix = condensed(matrix, found)
        budget.progress += (1 - budget.progress) / 2  # each level takes less time than the last
    return levels, False


def hierarchy(
    graph: Graph,
    matrix: Any,
    levels: list[Labels],
    options: Options,
    budget: Budget,
    wanted: Collection[str],
    converged: bool,
) -> Columns:
    """The result of Louvain or Leiden: the last level, all levels if wanted, and a summary."""
    shown = levels if "levels" in wanted else levels[-1:]
    budget.charge(16 * graph.count * len(shown))
    ids = [_community_ids(level, options.get("seeds")) for level in shown]
    degrees = matrix.sum(axis=1)
    values = [modularity(matrix, level, options["resolution"], degrees) for level in levels]
    summary = {
        "levels": len(levels),
        "modularity": values[-1],
        "modularities": values,
        "converged": converged,
    }
    columns = {"node": graph.ids, "community": ids[-1], "summary": summary}
    if "levels" in wanted:
        columns["levels"] = np.column_stack(ids)
    return columns


def _level(matrix: Any, initial: Labels | None, options: Options, budget: Budget) -> Labels | None:
    """Find the communities of one level. Return None if no nodes are merged."""
    if not matrix.nnz:
        return None
    resolution = options["resolution"]
    tolerance = options["tolerance"]
    count = matrix.shape[0]
    degrees = matrix.sum(axis=1)
    labels = np.arange(count, dtype=np.int32) if initial is None else initial
    best = labels
    best_modularity = modularity(matrix, labels, resolution, degrees)
    loops = matrix.diagonal()
    without_loops = matrix - diagonal(loops) if loops.any() else matrix
    partition = _Partition(without_loops, labels, degrees, resolution * degrees / degrees.sum())
    for _ in range(options.get("iterations", _SWEEPS_MAX)):
        if not partition.sweep(budget):
            break
        labels = partition.labels.copy()
        new_modularity = modularity(matrix, labels, resolution, degrees)
        gain = new_modularity - best_modularity
        if gain > 0:
            best = labels
            best_modularity = new_modularity
        if gain < tolerance:
            break
    del partition, without_loops  # the next step copies the matrix, too
    best = connected(matrix, best)
    return best if int(best.max()) + 1 < count else None


def modularity(
    matrix: Any, labels: Labels, resolution: float = 1.0, degrees: FloatArray | None = None
) -> float:
    """Compute a partition's modularity: the actual minus the expected intra-community weight."""
    if not matrix.nnz:
        return 0.0
    totals = np.bincount(labels, weights=matrix.sum(axis=1) if degrees is None else degrees)
    total = float(totals.sum())
    within = float(np.einsum("i,i", matrix.data, _is_inside(matrix, labels)))
    return within / total - resolution * float(np.square(totals / total).sum())


def _is_inside(matrix: Any, labels: Labels) -> BoolArray:
    """For each entry of the matrix, whether both its ends are in one community."""
    found = np.empty(matrix.nnz, dtype=np.bool_)
    lengths = np.diff(matrix.indptr)
    for rows in pieces(lengths, PAGE_ROWS):  # whose temporary arrays stay in the processor's cache
        entries = slice(matrix.indptr[rows.start], matrix.indptr[rows.stop])
        found[entries] = labels[rows].repeat(lengths[rows]) == labels.take(matrix.indices[entries])
    return found


def inside(matrix: Any, labels: Labels) -> Any:
    """A copy of the matrix without the relationships between communities."""
    kept = matrix.copy()
    kept.data *= _is_inside(matrix, labels)
    kept.eliminate_zeros()
    return kept


def connected(matrix: Any, labels: Labels) -> Labels:
    """Split the communities that are not connected, and return the new labels."""
    from scipy.sparse import csgraph

    # The matrix is symmetric, so its strong components are the weak ones, and need no transpose.
    found = csgraph.connected_components(inside(matrix, labels), connection="strong")[1]
    return numbered(found).astype(np.int32)


def condensed(matrix: Any, labels: Labels) -> Any:
    """Contract each community to a node, with its inner weights as a self-loop."""
    from scipy import sparse

    count = matrix.shape[0]
    communities = int(labels.max()) + 1
    members = sparse.csr_array(
        (np.ones(count), labels, np.arange(count + 1, dtype=np.int32)), shape=(count, communities)
    )
    return (members.T.tocsr() @ (matrix @ members)).tocsr()
