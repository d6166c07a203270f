"""Algorithms on common neighbours: triangle count, clustering coefficient and node similarity.

Triangles are found by looking up, for each pair of neighbours of a node, whether the two are
adjacent.

Common neighbours of all pairs are a product of sparse matrices. The product can be far larger than
the graph (a hub makes a pair of every two of its neighbours), so it is computed and consumed in
blocks of rows with a bounded number of multiplications.
"""

from collections.abc import Collection, Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.projection import (
    Columns,
    FloatArray,
    Graph,
    Options,
    grouped,
    sorted_pairs,
)
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.arrays import pieces, spans

METRICS = ("JACCARD", "OVERLAP", "COSINE")
# The maximum number of multiplications in one block. Each may produce a 12-byte matrix entry.
_BLOCK_PRODUCTS = 1 << 22  # tuning only; tests vary it from 1 to 64
_ENTRY_BYTES = 48
# The number of neighbour pairs that are tested in one batch, which fits the processor's cache.
_BLOCK_PAIRS = 1 << 16  # tuning only; tests vary it from 1 to 64
# The entries of one table for that test, where a row counts as 8 more. It has at most 2 MiB.
_TABLE_ENTRIES = 1 << 13  # tuning only; tests vary it from 1 to 64


def _blocks(left: Any, right: Any, budget: Budget) -> Iterator[slice]:
    """Split the rows of ``left`` into blocks that bound the size of ``left[block] @ right``."""
    lengths = np.diff(right.indptr).astype(np.int64)
    sums = np.concatenate(([0], np.cumsum(lengths[left.indices])))
    products = np.diff(sums[left.indptr])  # the multiplications of each row
    for rows in pieces(products, _BLOCK_PRODUCTS):
        budget.check()
        budget.progress = rows.start / len(products)
        size = _ENTRY_BYTES * int(products[rows].sum())
        budget.charge(size)
        yield rows
        budget.release(size)


def triangles(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute each node's triangle count and local clustering coefficient.

    Directions, parallel relationships and self-loops do not count. Each relationship is directed
    towards the end whose degree has more binary digits, so a triangle u -> v -> w, u -> w is found
    once, and a hub has few outgoing ones (Schank and Wagner 2005).

    A node with more neighbours than ``degree_max`` gets -1, and its triangles count for no node.
    With ``multigraph``, that limit counts relationships, and a node with a self-loop is its own
    neighbour in the coefficient's number of pairs.
    """
    count = graph.count
    budget.charge(
        72 * len(graph.sources) + 96 * count + _TABLE_ENTRIES**2 // 16 + 48 * _BLOCK_PAIRS
    )
    near, far = graph.pairs()
    degrees = np.bincount(near, minlength=count) + np.bincount(far, minlength=count)
    is_multigraph = options.get("multigraph")
    hubs = np.zeros(count, dtype=np.bool_)
    if degree_max := options.get("degree_max"):
        hubs = (graph.degrees() if is_multigraph else degrees) > degree_max
        kept = ~(hubs[near] | hubs[far])
        near = near[kept]
        far = far[kept]
    # Nodes of similar degree keep their order, which spares the cache.
    order = np.argsort(np.frexp(degrees)[1].astype(np.uint8), kind="stable")
    ranks = np.empty(count, dtype=np.int32)
    ranks[order] = np.arange(count, dtype=np.int32)
    triangle_counts = _closed_pairs(
        *sorted_pairs(ranks.take(near), ranks.take(far)), count, budget
    )[ranks]
    if is_multigraph:
        degrees[distinct(graph.sources[graph.sources == graph.targets])] += 1
    pairs = degrees.astype(np.float64) * (degrees - 1) / 2
    coefficient = np.divide(triangle_counts, pairs, out=np.zeros(count), where=pairs > 0)
    summary = {"triangles": int(triangle_counts.sum()) // 3}
    triangle_counts[hubs] = -1
    return {
        "node": graph.ids,
        "triangles": triangle_counts,
        "coefficient": coefficient,
        "summary": summary,
    }


def _closed_pairs(near: Any, far: Any, count: int, budget: Budget) -> npt.NDArray[np.int64]:
    """Count each node's triangles: pairs of entries (u, v), (u, w) that an entry (v, w) closes.

    The rows of a few nodes v at a time become a dense table, with only the columns that they use.
    So a pair is tested by two reads, without a search.
    """
    lengths = np.bincount(near, minlength=count)
    starts = np.concatenate(([0], lengths.cumsum()))
    # Each entry (u, v) is paired with the later entries of its row.
    following = (starts[1:].astype(np.int32).take(near) - 1) - np.arange(len(far), dtype=np.int32)
    paired = np.flatnonzero((following > 0) & (lengths > 0).take(far)).astype(np.int32)
    # Group the entries (u, v) that have such a partner by their node v.
    entering, paired = grouped(far.take(paired), paired, count)
    through = np.zeros(len(far), dtype=np.int64)  # for each entry (u, v), its triangles
    triangle_counts = np.zeros(count, dtype=np.int64)
    columns = np.zeros(count, dtype=np.int32)  # 0 is the empty column of all other nodes
    for rows in pieces(lengths + 8, _TABLE_ENTRIES):
        budget.check()
        budget.progress = rows.start / count
        entries = paired[entering[rows.start] : entering[rows.stop]].astype(np.int64)
        held = slice(starts[rows.start], starts[rows.stop])
        ends = far[held]
        columns[ends] = np.arange(1, len(ends) + 1)
        # ``table[v, columns[w]]`` says whether the entry (v, w) exists, for this batch of nodes v.
        table = np.zeros((rows.stop - rows.start, len(ends) + 1), dtype=np.bool_)
        table[near[held] - rows.start, columns.take(ends)] = True
        for piece in pieces(following.take(entries), _BLOCK_PAIRS):
            budget.check()
            some = entries[piece]
            counts = following.take(some).astype(np.int64)
            thirds = far.take(spans(some + 1, counts))
            cells = ((far.take(some) - rows.start) * np.int64(table.shape[1])).repeat(counts)
            cells += columns.take(thirds)
            is_closed = table.take(cells)
            through[some] = np.add.reduceat(is_closed, counts.cumsum() - counts, dtype=np.int32)
            np.add.at(triangle_counts, thirds.compress(is_closed), 1)
        columns[ends] = 0
    np.add.at(triangle_counts, near, through)
    np.add.at(triangle_counts, far, through)
    return triangle_counts


def similarity(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute the neighbourhood similarity of all pairs of nodes that share a neighbour.

    With ``first`` and ``second``, only the given pairs are scored, even if they share no neighbour.
    Only nodes with ``degree_min`` to ``degree_max`` neighbours are compared. ``bottom`` keeps the
    least similar of each node instead of the ``top`` most similar. ``weighted`` makes Jaccard and
    overlap add up the smaller weight of each common neighbour.

    The weights of parallel relationships add up. With ``multigraph``, only the first one counts,
    and a node is not its own neighbour.

    Raises:
        CypherArgumentError: the lists differ in length, or ``weighted`` meets a negative weight.
    """
    matrix = graph.matrix(options["direction"])
    budget.charge(40 * matrix.nnz + 32 * graph.count)
    if options.get("multigraph"):
        matrix = _first_entries(matrix)
    else:
        matrix.sum_duplicates()
    metric = options["metric"]
    degrees = np.diff(matrix.indptr)
    compared = degrees >= options.get("degree_min", 1)
    compared &= degrees <= (options.get("degree_max") or graph.count)
    weighted = metric != "COSINE" and bool(options.get("weighted")) and graph.weights is not None
    if weighted and bool((matrix.data < 0).any()):
        raise CypherArgumentError("Weighted Jaccard and overlap do not support negative weights.")
    if metric != "COSINE" and not weighted:
        matrix.data[:] = 1
    matrix.data *= np.repeat(compared, degrees)
    matrix.eliminate_zeros()
    sizes = np.sqrt((matrix * matrix).sum(axis=1)) if metric == "COSINE" else matrix.sum(axis=1)
    if options["first"] is not None:
        first = options["first"]
        second = options["second"]
        if second is None or len(first) != len(second):
            raise CypherArgumentError(
                "Pairwise similarity needs two lists of nodes of equal length."
            )
        common = np.asarray((matrix[first] * matrix[second]).sum(axis=1), dtype=np.float64)
        scores = _scores(metric, common, sizes[first], sizes[second])
        return {"node1": graph.ids[first], "node2": graph.ids[second], "similarity": scores}
    parts = [_NO_PAIRS, *_similar_pairs(matrix, sizes, weighted, options, budget)]
    firsts, seconds, scores = map(np.concatenate, zip(*parts, strict=True))
    return {
        "node1": graph.ids[firsts],
        "node2": graph.ids[seconds],
        "similarity": scores,
        "summary": {"compared": int(np.count_nonzero(compared))},
    }


def _first_entries(matrix: Any) -> Any:
    """Keep the first of each group of parallel entries, and none of the diagonal."""
    from scipy import sparse

    entries = matrix.tocoo()
    pairs = entries.row.astype(np.int64) * matrix.shape[0] + entries.col
    kept = np.unique(pairs, return_index=True)[1]
    kept = kept[entries.row[kept] != entries.col[kept]]
    places = entries.row[kept], entries.col[kept]
    return sparse.csr_array((entries.data[kept], places), shape=matrix.shape)


_Pairs = tuple[npt.NDArray[Any], npt.NDArray[Any], FloatArray]
_NO_PAIRS: _Pairs = (np.empty(0, np.int64), np.empty(0, np.int64), np.empty(0))


def _similar_pairs(
    matrix: Any, sizes: FloatArray, weighted: bool, options: Options, budget: Budget
) -> Iterator[_Pairs]:
    """Yield (first nodes, second nodes, scores) of the pairs to report, block by block."""
    against = matrix.T.tocsr()
    top, sign = (options["bottom"], 1) if options.get("bottom") else (options["top"], -1)
    for rows in _blocks(matrix, against, budget):
        products = _smaller_weights(matrix[rows], against) if weighted else matrix[rows] @ against
        first = np.repeat(np.arange(rows.start, rows.stop), np.diff(products.indptr))
        second = products.indices
        scores = _scores(options["metric"], products.data, sizes[first], sizes[second])
        # A listing of all pairs has each pair once. A ranking per node may have both directions.
        kept = (scores >= options["cutoff"]) & (first != second if top else first < second)
        if top:
            kept = _best(first, second, np.where(kept, sign * scores, np.inf), products.indptr, top)
        first = first[kept]
        second = second[kept]
        scores = scores[kept]
        budget.charge(24 * len(first))
        yield first, second, scores


def _best(rows: Any, columns: Any, costs: FloatArray, starts: Any, top: int) -> Any:
    """Find the ``top`` entries of each row with the least finite cost, by row, cost and column.

    Few entries are sorted. A long row is cut into ``top`` parts, and no entry is needed that costs
    more than the cheapest of each part.
    """
    lengths = np.diff(starts).astype(np.int64)
    bounds = np.full(len(lengths), np.finfo(np.float64).max)
    if len(long := np.flatnonzero(lengths > top)):
        cuts = starts[long, None] + lengths[long, None] * np.arange(top + 1) // top
        least = np.minimum.reduceat(np.append(costs, np.inf), cuts.ravel()).reshape(cuts.shape)
        sampled_bounds = least[:, :top].max(axis=1)
        given_bounds = bounds[long]
        bounds[long] = np.minimum(sampled_bounds, given_bounds)
    found = np.flatnonzero(costs <= bounds.repeat(lengths))
    # Ranks make one integer of two keys, which sorts several times as fast as ``lexsort``.
    ranks = np.unique(costs.take(found), return_inverse=True)[1]
    ranks = np.unique(ranks << 32 | columns.take(found), return_inverse=True)[1]
    found = found.take(np.argsort(rows.take(found) << 32 | ranks))
    counts = np.bincount(rows.take(found) - rows[:1])
    return found.take(spans(counts.cumsum() - counts, counts.clip(max=top)))


def _smaller_weights(left: Any, right: Any) -> Any:
    """Compute a matrix product that sums ``min(a, b)`` instead of ``a * b``."""
    from scipy import sparse

    starts = right.indptr[left.indices].astype(np.int64)
    lengths = right.indptr[left.indices + 1] - starts
    entries = spans(starts, lengths)
    weights = np.minimum(np.repeat(left.data, lengths), right.data[entries])
    ends = np.concatenate(([0], np.cumsum(lengths)))[left.indptr]
    shape = (left.shape[0], right.shape[1])
    products = sparse.csr_array((weights, right.indices[entries], ends), shape=shape)
    products.sum_duplicates()
    return products


def _scores(metric: str, common: FloatArray, first: FloatArray, second: FloatArray) -> FloatArray:
    """Compute a metric from the size of the common neighbourhood and those of both nodes."""
    if metric == "JACCARD":
        divisor = first + second - common
    elif metric == "OVERLAP":
        divisor = np.minimum(first, second)
    else:
        divisor = first * second
    return np.divide(common, divisor, out=np.zeros(len(common)), where=divisor > 0)
