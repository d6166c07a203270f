"""Leiden communities (Traag, Waltman and van Eck, *From Louvain to Leiden*, 2019).

graspologic-native finds the partition; DESIGN.md says why that library. It returns only the final
partition, so the levels below it are built here: Louvain's method runs inside each final community.
The levels are therefore nested, every community of every level is connected, and the modularity
rises from level to level.
"""

from collections.abc import Collection
from typing import Any

import numpy as np

from rayft.graph.algorithms import communities
from rayft.graph.algorithms.communities import Labels
from rayft.graph.algorithms.projection import Columns, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget

# The default of ``maxLevels``. A lower limit cuts the hierarchy, and the result is a finer level.
LEVELS = 10
# Each entry has a maximum number of relationships, and the effort for such a graph: the number of
# trials, the iterations per trial, and the limit on sweeps before each refinement (0 for no limit).
# Small graphs get more trials, because their results vary more and trials are cheap. A large graph
# gets about the time that igraph takes, which lowers modularity only if it has no clear
# communities.
_EFFORTS = ((5_000, (8, 10, 2)), (50_000, (2, 10, 0)), (300_000, (1, 8, 0)))
_EFFORT_OF_LARGE_GRAPHS = (1, 3, 2)
# The library takes only positive values for the resolution and for theta.
_POSITIVE = 1e-12


def effort(relationships: int) -> tuple[int, int, int]:
    """Return (trials, iterations per trial, sweep limit) for a graph of this size."""
    fitting = (found for size, found in _EFFORTS if relationships <= size)
    return next(fitting, _EFFORT_OF_LARGE_GRAPHS)


def working_bytes(graph: Graph) -> int:
    """Estimate Leiden's working memory, without the graph's matrix."""
    return 96 * len(graph.sources) + 256 * graph.count


def leiden(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Find connected communities of high modularity by the Leiden method.

    With the option ``intermediate``, the result also has the finer levels of their hierarchy.

    Raises:
        CypherArgumentError: a weight is negative.
    """
    matrix = communities.undirected(graph, budget)
    if not matrix.nnz:
        alone = np.arange(graph.count, dtype=np.int32)
        return communities.hierarchy(graph, matrix, [alone], options, budget, wanted, True)
    budget.charge(working_bytes(graph))
    # Normalise the weights to a mean of 1, so that the effect of theta is independent of their
    # unit.
    matrix.data /= matrix.data.max()
    matrix.data /= matrix.data.mean()
    matrix.eliminate_zeros()
    find = _partition if options.get("seeds") is None else _from_seeds
    final = communities.connected(matrix, find(matrix, options, budget))
    budget.progress = 0.7
    levels = [final]
    limit = options["levels"]
    if options["intermediate"] or limit < LEVELS:
        levels = [*_finer_levels(matrix, final, options, budget), final]
    converged = len(levels) <= limit or limit >= LEVELS
    # Return at most ``limit`` levels. A limit below the default may cut off the final one.
    levels = [*levels[:-1][: limit - 1], final] if converged else levels[:limit]
    if not options["intermediate"]:
        wanted = set(wanted) - {"levels"}
    return communities.hierarchy(graph, matrix, levels, options, budget, wanted, converged)


def _partition(matrix: Any, options: Options, budget: Budget) -> Labels:
    """Call graspologic-native, which releases the GIL but cannot be interrupted."""
    import graspologic_native

    count = matrix.shape[0]
    matrix = _without_loops(matrix)
    trials, iterations, sweeps = effort(matrix.nnz // 2)
    budget.check()
    _, found = graspologic_native.leiden_csr(
        matrix.indptr.astype(np.int64),
        matrix.indices.astype(np.int32),
        matrix.data,
        matrix.shape[0],
        resolution=max(options["resolution"], _POSITIVE),
        randomness=max(options["theta"], _POSITIVE),
        iterations=iterations,
        trials=trials,
        seed=options["seed"] % 2**64,
        max_local_moving_iterations=sweeps or None,
    )
    budget.check()
    labels = np.zeros(matrix.shape[0], dtype=np.int32)
    labels[np.fromiter(found, np.int64, len(found))] = np.fromiter(found.values(), np.int32)
    return labels[:count]


def _from_seeds(matrix: Any, options: Options, budget: Budget) -> Labels:
    """Move single nodes between the seeded communities, and let Leiden merge the results.

    The library can begin with given communities, but then its result changes from run to run.
    """
    levels, _ = communities.louvain_levels(matrix, {**options, "levels": 1}, budget)
    if not levels:
        return _partition(matrix, options, budget)
    (moved,) = levels
    merged = _partition(communities.condensed(matrix, moved), options, budget)[moved]
    resolution = options["resolution"]
    return max(moved, merged, key=lambda each: communities.modularity(matrix, each, resolution))


def _without_loops(matrix: Any) -> Any:
    """Replace each self-loop by a relationship to a new leaf, which comes after all nodes.

    The library miscounts self-loops. A leaf ends in the community of its only neighbour, where its
    relationship adds to the modularity exactly what the loop did.
    """
    from scipy import sparse

    loops = matrix.diagonal()
    anchors = np.flatnonzero(loops)
    if not len(anchors):
        return matrix
    shape = (len(loops), len(anchors))
    leaves = sparse.csr_array((loops[anchors] / 2, (anchors, np.arange(len(anchors)))), shape=shape)
    rest = (matrix - communities.diagonal(loops)).tocsr()
    none = sparse.csr_array((len(anchors), len(anchors)))
    return sparse.bmat([[rest, leaves], [leaves.T.tocsr(), none]], format="csr")


def _finer_levels(matrix: Any, final: Labels, options: Options, budget: Budget) -> list[Labels]:
    """The levels of Louvain's method that are finer than ``final``, and nested in it.

    A relationship between two final communities becomes a self-loop at each end. So no node can
    join another community, and the degrees, on which the modularity depends, stay as they are.
    """
    inside = communities.inside(matrix, final)
    inside = (inside + communities.diagonal(matrix.sum(axis=1) - inside.sum(axis=1))).tocsr()
    levels, _ = communities.louvain_levels(inside, {**options, "seeds": None}, budget)
    return [level for level in levels if level.max() > final.max()]
