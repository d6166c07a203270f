"""Centrality algorithms: PageRank, degree, closeness and betweenness.

PageRank is power iteration, with a sparse matrix or with a pass over the pages of a ``PagedGraph``.
Closeness and betweenness need a search from every node; searches run side by side, so that one pass
over the relationships serves many of them:

* closeness: 64 searches at a time, with one 64-bit word per node and one bit per search (Then et
  al., *The More the Merrier*, VLDB 2015);
* betweenness: Brandes' accumulation (2001) over a block of columns, one for each search; a level of
  all of them is one product of the sparse matrix with that block.

Both scan all relationships for a level only while the frontier is dense.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cached_property
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms.projection import (
    BOTH,
    IN,
    OUT,
    Columns,
    FloatArray,
    Graph,
    Options,
    PagedGraph,
    Rows,
)
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import distinct, numbered
from rayft.graph.traversal.subgraph import run_starts
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import IntArray

_Words = npt.NDArray[np.uint64]

_WORD_BITS = 64
# The cost of following one relationship from a sparse frontier, relative to its cost in a pass over
# all relationships.
_THIN = 12  # tuning only; tests vary it from 0 to 100
# The number of cells (nodes x searches) in one batch of betweenness searches. Each array of a batch
# then takes 16 MiB.
_BLOCK_CELLS = 1 << 21  # tuning only; tests vary it from 1 to 256


def pagerank(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute PageRank scores that sum to 1. Sinks spread their score over all nodes.

    With ``sources`` the random walk restarts only at those nodes (personalised PageRank).
    ``unscaled`` gives the scores of Neo4j's GDS instead.
    """
    count = graph.count
    if not count:
        return _ranked(graph, np.empty(0), 0, True)
    if options.get("unscaled"):
        return _unscaled_pagerank(graph, options, budget)
    out_weights, passed_on = _transitions(graph, budget, refuses_negative=True)
    is_sink = out_weights == 0
    shares = np.divide(1.0, out_weights, out=np.zeros(count), where=~is_sink)
    restart = np.full(count, 1 / count)
    if options["sources"] is not None:
        restart = np.zeros(count)
        restart[options["sources"]] = 1 / len(options["sources"])
    damping = options["damping"]
    scores = restart
    iterations = 0
    converged = False
    while iterations < options["iterations"] and not converged:
        budget.check()
        budget.progress = iterations / options["iterations"]
        iterations += 1
        spread = passed_on(scores * shares)
        next_scores = damping * (spread + scores[is_sink].sum() * restart) + (1 - damping) * restart
        converged = float(np.abs(next_scores - scores).sum()) < options["tolerance"]
        scores = next_scores
    return _ranked(graph, scores / scores.sum(), iterations, converged)


def _unscaled_pagerank(graph: Graph, options: Options, budget: Budget) -> Columns:
    """PageRank as Brin and Page (1998) wrote it: 1 - d, plus d times what the neighbours pass on.

    The details are those of GDS. A node passes on only what it gained in the last iteration, and
    only if that exceeds the tolerance. The start counts as an iteration. A node without outgoing
    relationships passes on nothing, and negative weights count as 0.
    """
    count = graph.count
    damping = options["damping"]
    out, passed_on = _transitions(graph, budget, refuses_negative=False)
    shares = np.divide(damping, out, out=np.zeros(count), where=out > 0)
    scores = np.full(count, 1 - damping)
    if options["sources"] is not None:
        biases = options.get("source_weights")
        scores = np.zeros(count)
        scores[options["sources"]] = (1 - damping) * (1 if biases is None else np.asarray(biases))
    gains = scores
    for iteration in range(1, options["iterations"]):
        budget.check()
        budget.progress = iteration / options["iterations"]
        gains = passed_on(gains * shares)
        scores += gains
        gains[gains <= options["tolerance"]] = 0
        if not gains.any():
            return _ranked(graph, scores, iteration, True)
    return _ranked(graph, scores, options["iterations"], False)


def _transitions(
    graph: Graph, budget: Budget, *, refuses_negative: bool
) -> tuple[FloatArray, Callable[[FloatArray], FloatArray]]:
    """Return each node's total outgoing weight, and a function that propagates scores.

    The function takes a value per node, and returns each node's weighted sum over its incoming
    relationships.
    """
    budget.charge(48 * graph.count)
    out_weights = np.zeros(graph.count)
    # Cache the pages if they fit in half of the free memory, which speeds up every later pass.
    cached_pages: list[Graph] = []
    size = 0
    room = budget.spare_bytes() // 2
    for page in graph.pages():
        if refuses_negative and page.weights is not None and (page.weights < 0).any():
            raise CypherArgumentError("PageRank does not support negative weights.")
        np.add.at(out_weights, page.sources, 1.0 if page.weights is None else page.weights.clip(0))
        size += page.size_bytes - page.ids.nbytes
        cached_pages.append(page) if size <= room else cached_pages.clear()
    if not isinstance(graph, PagedGraph):
        budget.charge(16 * len(graph.sources))
        incoming = graph.matrix(IN)
        np.maximum(incoming.data, 0, out=incoming.data)
        return out_weights, incoming.dot
    budget.charge(size if cached_pages else 0)

    def passed_on(values: FloatArray) -> FloatArray:
        sums = np.zeros(graph.count)
        for page in cached_pages or graph.pages():
            budget.check()
            sent = values.take(page.sources)
            np.add.at(
                sums, page.targets, sent if page.weights is None else sent * page.weights.clip(0)
            )
        return sums

    return out_weights, passed_on


def _ranked(graph: Graph, scores: FloatArray, iterations: int, converged: bool) -> Columns:
    summary = {"iterations": iterations, "converged": converged}
    return {"node": graph.ids, "score": scores, "summary": summary}


def degree(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute each node's degree, weighted if there are weights. BOTH counts a self-loop twice."""
    budget.charge(16 * graph.count)
    scores = np.zeros(graph.count)
    entering = np.zeros(graph.count) if options["direction"] == BOTH else scores
    for page in graph.pages():
        for direction, sums, ends in (OUT, scores, page.sources), (IN, entering, page.targets):
            if options["direction"] in (direction, BOTH):
                np.add.at(sums, ends, 1.0 if page.weights is None else page.weights)
    if entering is not scores:
        scores += entering
    return {"node": graph.ids, "score": scores}


def closeness(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute closeness centrality.

    A node's score is the number of nodes that reach it, divided by the sum of their distances to
    it, or 0 if no node reaches it. ``wasserman_faust`` multiplies the score by the fraction of
    nodes that reach it, so that nodes of small components do not rank first.
    """
    count = graph.count
    direction = options["direction"]
    along = graph.rows(direction)
    against = graph.rows({OUT: IN, IN: OUT, BOTH: BOTH}[direction])
    budget.charge(40 * len(along.neighbours) + 48 * count)
    reached = np.zeros(count, dtype=np.int64)
    total = np.zeros(count, dtype=np.int64)
    for first in range(0, count, _WORD_BITS):
        budget.progress = first / count
        sources = np.arange(first, min(first + _WORD_BITS, count))
        for distance, (nodes, words) in enumerate(_levels(along, against, sources, budget), 1):
            found = np.bitwise_count(words).astype(np.int64)
            reached[nodes] += found
            total[nodes] += distance * found
    scores = np.divide(reached, total, out=np.zeros(count), where=total > 0)
    if options["wasserman_faust"] and count > 1:
        scores *= reached / (count - 1)
    return {"node": graph.ids, "score": scores}


def _levels(
    along: Rows, against: Rows, nodes: IntArray, budget: Budget
) -> Iterator[tuple[IntArray, _Words]]:
    """Search from up to 64 nodes, and yield the combined frontier after each step.

    Bit i of a node's word is set if search i has just reached that node.
    """
    unseen = np.full(len(along.starts) - 1, ~np.uint64(0))
    words = np.left_shift(np.uint64(1), np.arange(len(nodes), dtype=np.uint64))
    # Empty rows are left out, so that each segment ends where the next begins.
    filled = np.flatnonzero(np.diff(against.starts))
    segments = against.starts.take(filled).astype(np.int64)
    while len(nodes):
        budget.check()
        unseen[nodes] ^= words
        starts = along.starts.take(nodes)
        lengths = along.starts[1:].take(nodes) - starts
        if _THIN * int(lengths.sum()) < len(along.neighbours):
            nodes, words = _pushed(along, starts, lengths, words)
        else:  # a dense frontier is pulled by all nodes
            front = np.zeros(len(unseen), dtype=np.uint64)
            front[nodes] = words
            nodes = filled
            words = np.bitwise_or.reduceat(front.take(against.neighbours), segments)
        words &= unseen.take(nodes)
        new = np.flatnonzero(words != 0)
        nodes = nodes.take(new).astype(np.int64, copy=False)
        words = words.take(new)
        yield nodes, words


def _pushed(rows: Rows, starts: Any, lengths: Any, words: _Words) -> tuple[Any, _Words]:
    """Advance a sparse frontier by pushing each node's bit words to its neighbours."""
    targets = rows.neighbours[spans(starts, lengths)]
    sent_words = np.repeat(words, lengths)
    order = np.argsort(targets, kind="stable")
    targets = targets[order]
    sent_words = sent_words[order]
    begins = np.flatnonzero(run_starts(targets))
    return targets[begins], np.bitwise_or.reduceat(sent_words, begins)


# --------------------------------------------------------------------------- betweenness


def betweenness(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute betweenness centrality: each node's share of the shortest paths between others.

    ``sample`` limits the number of searches. Their sources are evenly spread over the nodes, and
    the result is scaled up. With a ``seed`` the searches begin at random nodes instead, those of
    high degree more often, and the result is not scaled, as in GDS. In a graph with weights the
    shortest paths are the cheapest. With ``multigraph``, each parallel relationship makes a path.

    Raises:
        CypherArgumentError: a weight is not positive.
    """
    count = graph.count
    directed = options["direction"] != BOTH
    is_multigraph = bool(options.get("multigraph"))
    matrix = (
        graph.counted(options["direction"]) if is_multigraph else graph.simple(options["direction"])
    )
    sample = options["sample"]
    seed = options.get("seed")
    if sample is None or sample >= count:
        chosen = np.arange(count)
    elif seed is None:
        chosen = np.arange(sample) * count // sample
    else:
        # Efraimidis and Spirakis (2006): the smallest keys are a weighted sample.
        keys = np.random.default_rng(seed % 2**64).exponential(size=count)
        chosen = np.sort(np.argsort(keys / (np.diff(matrix.indptr) + 1e-9))[:sample])
    if graph.weights is None:
        scores = _dependencies(matrix, chosen, budget)
    else:
        cheapest, ties = _cheapest(graph, options["direction"])
        ways = ties if is_multigraph else np.ones(len(ties))
        scores = _weighted_dependencies(cheapest, ways, chosen, budget)
    if seed is None and len(chosen) < count:
        scores *= count / len(chosen)
    if not directed:
        scores /= 2
    if options["normalized"] and count > 2:
        scores *= (1 if directed else 2) / ((count - 1) * (count - 2))
    return {"node": graph.ids, "score": scores}


def _dependencies(matrix: Any, sources: npt.NDArray[Any], budget: Budget) -> FloatArray:
    """Brandes' dependency of the sources on each node, summed over the sources."""
    count = matrix.shape[0]
    block = max(1, min(_WORD_BITS, _BLOCK_CELLS // max(count, 1)))
    budget.charge(24 * matrix.nnz + 48 * count * block)
    against = matrix.T.tocsr()
    scores = np.zeros(count)
    for start in range(0, len(sources), block):
        budget.progress = start / len(sources)
        scores += _SearchBatch(matrix, against, sources[start : start + block]).dependencies(budget)
    return scores


def _cheapest(graph: Graph, direction: str) -> tuple[Any, FloatArray]:
    """The adjacency matrix with the minimum weight of parallel edges, and without self-loops.

    The array says for each entry how many edges have that weight.
    """
    from scipy import sparse

    matrix = graph.matrix(direction).tocoo()
    apart = matrix.row != matrix.col
    near = matrix.row[apart]
    far = matrix.col[apart]
    weights = matrix.data[apart]
    if bool((weights <= 0).any()):
        raise CypherArgumentError("Betweenness takes only weights that are greater than 0.")
    order = np.argsort(weights)
    pairs = near.astype(np.int64) * graph.count + far
    _, firsts, entries = np.unique(pairs[order], return_index=True, return_inverse=True)
    kept = order[firsts]
    ties = _sums(entries, weights[order] == weights[kept][entries], len(kept))
    return sparse.csr_array((weights[kept], (near[kept], far[kept])), shape=matrix.shape), ties


def _weighted_dependencies(
    matrix: Any, ways: FloatArray, sources: npt.NDArray[Any], budget: Budget
) -> FloatArray:
    """Sum Brandes' dependencies like ``_dependencies``, but over weighted shortest paths.

    The relationships on the cheapest paths from a source form an acyclic graph. The searches of a
    block lie side by side in one such graph, whose nodes are the cells ``search * count + node``.
    ``ways`` is the number of relationships for which each entry of the matrix stands.
    """
    from scipy import sparse
    from scipy.sparse import csgraph

    count = matrix.shape[0]
    block = max(1, _BLOCK_CELLS // (matrix.nnz + count + 1))
    budget.charge(64 * (matrix.nnz + count) * min(block, len(sources)))
    near = np.repeat(np.arange(count), np.diff(matrix.indptr))
    far = matrix.indices
    scores = np.zeros(count)
    for start in range(0, len(sources), block):
        budget.check()
        budget.progress = start / len(sources)
        chosen = sources[start : start + block]
        costs = csgraph.dijkstra(matrix, indices=chosen)
        before = costs[:, near]
        after = costs[:, far]
        # An edge lies on a cheapest path if its weight equals the difference of its ends' costs.
        search, edge = np.nonzero((before + matrix.data == after) & (before < after))
        ends = (search * count + near[edge], search * count + far[edge])
        acyclic = sparse.csr_array((ways[edge], ends), shape=(costs.size, costs.size))
        first = np.arange(len(chosen)) * count + chosen
        dependencies = _accumulated(acyclic, first, budget)
        dependencies[first] = 0
        scores += dependencies.reshape(costs.shape).sum(axis=0)
    return scores


def _accumulated(acyclic: Any, first: npt.NDArray[Any], budget: Budget) -> FloatArray:
    """Count the paths from ``first`` in topological order, and add up dependencies in reverse."""
    size = acyclic.shape[0]
    incoming_left = np.bincount(acyclic.indices, minlength=size)
    paths = np.zeros(size)
    dependencies = np.zeros(size)
    paths[first] = 1
    front = first
    steps = []
    while len(front):
        budget.check()
        starts = acyclic.indptr[front]
        lengths = acyclic.indptr[front + 1] - starts
        entries = spans(starts, lengths)
        near = np.repeat(front, lengths)
        far = acyclic.indices[entries]
        through = paths[near] * acyclic.data[entries]
        np.add.at(paths, far, through)
        np.subtract.at(incoming_left, far, 1)
        steps.append((near, far, through))
        front = distinct(np.sort(far[incoming_left[far] == 0]))
    for near, far, through in reversed(steps):
        np.add.at(dependencies, near, through / paths[far] * (1 + dependencies[far]))
    return dependencies


class _SearchBatch:
    """A batch of simultaneous searches. Cell ``node * width + search`` holds a node's state.

    A dense frontier advances by one matrix product. A sparse one follows only its own edges, which
    matters for graphs with thousands of levels, such as road networks.
    """

    def __init__(self, matrix: Any, against: Any, sources: npt.NDArray[Any]) -> None:
        self.matrix = matrix
        self.against = against
        self.width = len(sources)
        self.shape = (matrix.shape[0], self.width)
        cells = matrix.shape[0] * self.width
        self.first = sources * self.width + np.arange(self.width)
        self.paths = np.zeros(cells)  # the number of shortest paths from the source
        self.levels = np.full(cells, -1, dtype=np.int32)

    def dependencies(self, budget: Budget) -> FloatArray:
        """Return each node's dependency score (Brandes), summed over the batch's searches."""
        # Forwards: find each cell's level, and its number of shortest paths.
        front = self.first
        self.paths[front], self.levels[front] = 1, 0
        fronts = []
        while len(front):
            budget.check()
            fronts.append(front)
            front, paths = self._following(front)
            self.paths[front], self.levels[front] = paths, len(fronts)
        # Backwards: each cell collects its share of the paths through its successors.
        found = np.zeros(len(self.paths))
        for level in range(len(fronts) - 2, 0, -1):
            budget.check()
            cells = fronts[level]
            after = fronts[level + 1]
            shares = (1 + found[after]) / self.paths[after]
            found[cells] = self.paths[cells] * self._gathered(cells, after, shares)
        total: FloatArray = found.reshape(self.shape).sum(axis=1)
        return total

    def _edges(self, cells: npt.NDArray[Any]) -> tuple[Any, Any, bool]:
        """Return the offsets and lengths of the frontier's edge lists, and whether it is sparse."""
        nodes = cells // self.width
        starts = self.matrix.indptr[nodes]
        lengths = self.matrix.indptr[nodes + 1] - starts
        return starts, lengths, _THIN * int(lengths.sum()) < self.matrix.nnz * self.width

    def _targets(self, cells: npt.NDArray[Any], starts: Any, lengths: Any) -> npt.NDArray[Any]:
        """Return the (node, search) cell that each outgoing relationship of ``cells`` leads to."""
        nodes = self.matrix.indices[spans(starts, lengths)].astype(np.int64)
        targets: npt.NDArray[Any] = nodes * self.width + np.repeat(cells % self.width, lengths)
        return targets

    def _following(self, front: npt.NDArray[Any]) -> tuple[npt.NDArray[Any], FloatArray]:
        """The cells of the next level, and how many shortest paths lead to each."""
        starts, lengths, is_sparse = self._edges(front)
        if not is_sparse:
            paths = np.zeros(len(self.paths))
            paths[front] = self.paths[front]
            paths = (self.against @ paths.reshape(self.shape)).ravel()
            cells = np.flatnonzero((paths > 0) & (self.levels < 0))
            return cells, paths[cells]
        targets = self._targets(front, starts, lengths)
        new = self.levels[targets] < 0
        targets = targets[new]
        sent_paths = np.repeat(self.paths[front], lengths)[new]
        cells, places = numbered(targets)
        return cells, _sums(places, sent_paths, len(cells))

    def _gathered(self, cells: npt.NDArray[Any], after: Any, shares: FloatArray) -> FloatArray:
        """For each cell, sum the shares of its successors in the next level."""
        starts, lengths, is_sparse = self._edges(cells)
        spread = np.zeros(len(self.paths)) if not is_sparse else self._spread
        spread[after] = shares
        if not is_sparse:
            found: FloatArray = (self.matrix @ spread.reshape(self.shape)).ravel()[cells]
            return found
        successor_shares = spread[self._targets(cells, starts, lengths)]
        spread[after] = 0
        rows = np.repeat(np.arange(len(cells)), lengths)
        return _sums(rows, successor_shares, len(cells))

    @cached_property
    def _spread(self) -> FloatArray:
        """A scratch array that is all zeros, except while ``_gathered`` uses it."""
        return np.zeros(len(self.paths))


def _sums(groups: npt.NDArray[Any], values: FloatArray, count: int) -> FloatArray:
    """Sum each group's values. The cast is for empty input, for which NumPy gives integers."""
    found: FloatArray = np.bincount(groups, weights=values, minlength=count).astype(np.float64)
    return found
