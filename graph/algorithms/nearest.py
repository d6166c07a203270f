"""The k nearest neighbours of every node, by the mean similarity of some properties.

In a small graph all pairs are compared, which is exact. A large one is searched by NN-descent
(Dong, Charikar and Li 2011), whose time grows little faster than the number of nodes:

1. Each metric orders the nodes a few times at random, so that similar ones tend to be close. The
   nodes of each window of that order are compared with each other.
2. In each iteration, the neighbours of a node and the nodes whose neighbour it is are compared with
   each other, because a neighbour's neighbour is likely to be a neighbour. Two nodes that were both
   candidates in the previous iteration are not compared again.

The search may miss a neighbour, but the similarities that it returns are exact.
"""

from collections.abc import Collection, Iterator
from functools import reduce
from math import ceil, log2

import numpy as np

from rayft.graph.algorithms import node_values
from rayft.graph.algorithms.metrics import Metric, metric_of
from rayft.graph.algorithms.node_values import Array
from rayft.graph.algorithms.projection import Columns, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError

# Comparing all pairs is as fast as NN-descent for up to ``_EXACT_NODES * k`` nodes, where k is the
# number of neighbours kept per node.
_EXACT_NODES = 400
# The number of extra neighbours to keep for each node, and the minimum total. The search follows
# these neighbours, and gets stuck with too few.
_SPARE = 5
_KEPT_MIN = 15
# The search starts from ``_ORDERS`` random orderings of the nodes. Each is cut into runs
# (windows) of up to ``_WINDOW_NODES`` nodes, within which all pairs are compared. Long runs are
# cheap, because each is one product of dense matrices.
_ORDERS = 4
_WINDOW_NODES = 1_024
# The maximum number of new candidates, and of old ones, per node and iteration of NN-descent.
_CANDIDATES_MAX = 60
# The number of matrix cells in one block, and the working memory for each cell.
_BLOCK_CELLS = 1 << 18
_CELL_BYTES = 64
# The maximum number of candidate neighbours (offers) that are buffered before a merge.
_OFFERS_MAX = 1 << 18
# For entries of ``_NeighbourLists``: the mask of the low 32 bits, and the mark of an empty entry.
_LOW = (1 << 32) - 1
_EMPTY = 1 << 32


def _kept(count: int, options: Options) -> int:
    """The number of neighbours that the search keeps for each of ``count`` nodes."""
    return int(min(max(options["top"] + _SPARE, _KEPT_MIN), max(count - 1, 0)))


def _window(kept: int) -> int:
    return max(_WINDOW_NODES, 4 * kept)


def _width(options: Options) -> int:
    """The number of values per node that a comparison reads, over all properties."""
    return sum([node_values.width(values) for *_, values in options["properties"] or ()])


def steps(graph: Graph, options: Options) -> float:
    """Estimate the cost of a kNN search, in the unit of ``Job.work``."""
    compared = min(graph.count, _EXACT_NODES * _kept(graph.count, options))
    return graph.count * (compared * (2 + _width(options) / 16) + 20 * _width(options))


def working_bytes(graph: Graph, options: Options) -> int:
    """Estimate the memory of a kNN search, including its result and the property matrices."""
    return _search_bytes(graph.count, options) + 16 * graph.count * _width(options)


def _search_bytes(count: int, options: Options) -> int:
    kept = _kept(count, options)
    cells = min(_window(kept) ** 2, count * count * (1 + _width(options)))
    return 64 * count * kept + _CELL_BYTES * cells + 24 * kept * min(count, _OFFERS_MAX)


def knn(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Find each node's ``top`` most similar nodes with a similarity of at least ``cutoff``.

    The best match comes first. ``properties`` has a tuple (name, metric, values) for each property
    (``metrics.py``).

    Raises:
        CypherArgumentError, CypherTypeError: there is no property, or one cannot be compared.
    """
    if not options["properties"]:
        raise CypherArgumentError(
            "kNN needs the option `nodeProperties`, which names the properties to compare."
        )
    count = graph.count
    properties = options["properties"] if count else ()
    metrics = [metric_of(name, metric, values, budget) for name, metric, values in properties]
    budget.charge(_search_bytes(count, options))
    search = _KnnSearch(metrics, count, _kept(count, options), budget)
    iterations = 1
    converged = True
    if count > _EXACT_NODES * search.kept > 0:
        iterations, converged = search.descend(options)
    elif search.kept:
        search.compare_all()
    neighbours, scores = search.best(options["top"])
    first, place = np.nonzero(scores >= options["cutoff"])
    return {
        "node1": graph.ids[first],
        "node2": graph.ids[neighbours[first, place]],
        "similarity": scores[first, place],
        "summary": {
            "compared": count,
            "pairs": search.pairs,
            "iterations": iterations,
            "converged": converged,
        },
    }


class _NeighbourLists:
    """The best neighbours of each node so far.

    Each entry is packed into one integer, so that sorting a row puts the best neighbour first. The
    high bits hold the negated score, followed by the neighbour. The lowest bit says that the
    neighbour is new (not yet compared with the others). An empty entry holds the node itself.

    Candidate neighbours (offers) are buffered, and then merged into many rows at once.
    """

    def __init__(self, count: int, kept: int) -> None:
        self._kept = kept
        nodes = np.arange(count, dtype=np.int32)[:, None]
        self.entries = np.repeat(_EMPTY | nodes.astype(np.int64) << 1, kept, axis=1)
        # A copy of the neighbours. Each row is padded with its own node to a multiple of 8.
        self._known = np.repeat(nodes, kept // 8 * 8 + 8, axis=1)
        self.neighbours = self._known[:, :kept]
        # For each node, the score that a candidate must exceed to enter its list.
        self.floors = np.full(count, -1, dtype=np.float32)
        self._offers: list[tuple[Array, Array, Array]] = []
        self._waiting = 0

    def offer(self, nodes: Array, others: Array, scores: Array) -> None:
        """Buffer ``others`` as candidate neighbours of ``nodes`` until the next ``merge``."""
        # Drop candidates that are already neighbours. Eight booleans are tested as one 64-bit word,
        # because NumPy is slow to reduce short rows.
        words = (self._known.take(nodes, axis=0) == others[:, None]).view(np.uint64)
        fresh = np.flatnonzero(reduce(np.bitwise_or, words.T) == 0)
        self._offers.append((nodes.take(fresh), others.take(fresh), scores.take(fresh)))
        self._waiting += len(fresh)
        if self._waiting > _OFFERS_MAX:
            self.merge()

    def merge(self) -> None:
        """Merge the buffered candidates into the neighbour lists."""
        offers = self._offers
        waiting = self._waiting
        self._offers = []
        self._waiting = 0
        if not waiting:
            return
        nodes, others, scores = (np.concatenate(parts) for parts in zip(*offers, strict=True))
        # Sort the offers by (node, candidate), and drop repeated pairs.
        pairs = nodes.astype(np.int64) << 32 | others
        order = np.argsort(pairs)
        pairs = pairs.take(order)
        first = np.flatnonzero(np.diff(pairs, prepend=-1))
        pairs = pairs.take(first)
        scores = np.abs(scores.take(order.take(first)))
        # Non-negative floats sort in the same order as their bit patterns.
        entries = -scores.view(np.int32).astype(np.int64) << 32 | (pairs & _LOW) << 1 | 1
        nodes = pairs >> 32
        while len(nodes):
            nodes, entries = self._enter(nodes, entries)

    def _enter(self, nodes: Array, entries: Array) -> tuple[Array, Array]:
        """Insert up to ``kept`` candidates per node, and return the others that still qualify."""
        kept = self._kept
        # ``nodes`` is sorted. Give each node a row, and each of its candidates a place in it.
        begins = np.flatnonzero(np.diff(nodes, prepend=-1))
        touched = nodes.take(begins)
        row = np.repeat(np.arange(len(begins)), np.diff(begins, append=len(nodes)))
        place = np.arange(len(nodes)) - begins.take(row)
        fits = place < kept
        # Put the present entries and the candidates side by side, sort, and keep the better half.
        rows = np.full((len(touched), 2 * kept), np.iinfo(np.int64).max)
        rows[:, :kept] = self.entries.take(touched, axis=0)
        rows.ravel()[(row * (2 * kept) + kept + place)[fits]] = entries[fits]
        rows.sort()
        best = self.entries[touched] = rows[:, :kept]
        self.neighbours[touched] = (best & _LOW) >> 1
        worst = best[:, -1]
        scores = (-(worst >> 32)).astype(np.int32).view(np.float32)
        self.floors[touched] = np.where(worst >= _EMPTY, -1, scores)
        rest = np.flatnonzero(~fits & (entries < worst.take(row)))
        return nodes.take(rest), entries.take(rest)


class _KnnSearch:
    """A search for ``kept`` neighbours of each node."""

    def __init__(self, metrics: list[Metric], count: int, kept: int, budget: Budget) -> None:
        self._metrics = metrics
        self._count = count
        self._budget = budget
        self._width = sum([metric.width for metric in metrics])
        self.kept = kept
        self.pairs = 0  # the number of pairs compared so far
        self._lists = _NeighbourLists(count, kept)

    def _blocks(self, length: int, cells_each: int) -> Iterator[slice]:
        step = max(1, _BLOCK_CELLS // max(cells_each, 1))
        for start in range(0, length, step):
            self._budget.check()
            yield slice(start, start + step)

    def _compare(self, left: Array, right: Array) -> Array:
        self.pairs += left.size * right.shape[1]
        scores = self._metrics[0].compare(left, right)
        for metric in self._metrics[1:]:
            scores += metric.compare(left, right)
        return scores.astype(np.float32, copy=False)

    def compare_all(self) -> None:
        """Compare each node with all others."""
        nodes = np.arange(self._count, dtype=np.int32)
        self._budget.charge(16 * self._count * self._width)
        # Each block of rows has to gather the values of all nodes. Blocks have some tens of rows,
        # to amortize that cost.
        for block in self._blocks(self._count, self._count // 2):
            rows = nodes[block]
            scores = self._compare(rows[None], nodes[None])[0]
            scores[np.arange(len(rows)), rows] = -1
            best = np.argpartition(-scores, self.kept - 1)[:, : self.kept]
            self._lists.neighbours[block] = best
        self.pairs = self._count * (self._count - 1)

    def descend(self, options: Options) -> tuple[int, bool]:
        """Search by NN-descent; return the number of iterations, and whether it converged."""
        rng = np.random.default_rng(options["seed"] % 2**64)
        # Step 1: cut each random order into ``2 ** depth`` windows of ``size`` nodes.
        depth = ceil(log2(self._count / _window(self.kept)))
        size = -(-self._count >> depth)
        orders = max(_ORDERS, len(self._metrics))
        for number in range(orders):
            # Some nodes are taken twice, so that all windows are equally long.
            nodes = np.resize(rng.permutation(self._count).astype(np.int32), size << depth)
            metric = self._metrics[number % len(self._metrics)]
            nodes = metric.arrange(nodes, depth, rng, self._budget)
            self._compare_windows(nodes.reshape(-1, size))
            self._budget.progress = 0.4 * (number + 1) / orders
        # Step 2: iterate, visiting the nodes in the last of those orders.
        order = nodes[np.sort(np.unique(nodes, return_index=True)[1])]
        candidates = min(max(ceil(2 * options["sample_rate"] * self.kept), 2), _CANDIDATES_MAX)
        for iteration in range(1, options["iterations"] + 1):
            changes = self._iterate(order, candidates, rng)
            self._budget.progress += (1 - self._budget.progress) / 3
            if changes <= options["delta"] * self._count * self.kept:
                return iteration, True
        return options["iterations"], False

    def _compare_windows(self, windows: Array) -> None:
        """Compare all pairs within each row of ``windows``, and update the neighbour lists."""
        size = windows.shape[1]
        lists = self._lists
        for block in self._blocks(len(windows), size * (size + self._width)):
            nodes = windows[block]
            scores = self._compare(nodes, nodes)
            floors = lists.floors.take(nodes)
            if floors.min() < 0:
                # Only a node's ``kept`` best matches in this run can enter its list, so raise the
                # threshold to them. One more is counted because the node matches itself.
                least = np.partition(scores, size - self.kept - 1)[:, :, size - self.kept - 1]
                floors = np.maximum(np.nextafter(least, np.float32(-1)), floors)
            self._offer(nodes, nodes, scores, scores > floors[:, :, None], False)
        lists.merge()

    def _iterate(self, order: Array, candidates: int, rng: np.random.Generator) -> int:
        """Run one iteration of NN-descent, and return the number of new neighbours."""
        lists = self._lists
        marked = (lists.entries & 1).astype(np.bool_)
        old, _ = self._around(~marked, candidates, rng)
        has_old = not marked.all()
        new, counts = self._around(marked, candidates, rng)
        # Clear the "new" bit of the sampled neighbours. Those that were not sampled keep it.
        lists.entries[counts < candidates] &= ~1
        crowded = np.flatnonzero(counts == candidates)
        for block in self._blocks(len(crowded), self.kept * candidates):
            rows = crowded[block]
            neighbours = lists.neighbours[rows]
            taken = reduce(np.logical_or, (neighbours == one[:, None] for one in new[rows].T))
            lists.entries[rows] &= ~taken.astype(np.int64)
        low = 0
        counts = counts[order]
        # Nodes with similar numbers of new candidates are batched, to keep the padding small.
        while low < candidates:
            high = min(max(low + 1, low * 3 // 2), candidates)
            centres = order[(counts > low) & (counts <= high)]
            for block in self._blocks(len(centres), (high + candidates) * (high + self._width)):
                left = new[centres[block], :high]
                self._join(left, np.hstack((left, old[centres[block]])) if has_old else left)
            low = high
        lists.merge()
        return int(np.count_nonzero(lists.entries & 1))

    def _around(self, marked: Array, limit: int, rng: np.random.Generator) -> tuple[Array, Array]:
        """Sample up to ``limit`` forward and reverse neighbours per node, over ``marked`` links.

        Returns the samples, each padded with the node itself, and their sizes.
        """
        from scipy import sparse

        count = self._count
        starts = np.concatenate(([0], np.cumsum(marked.sum(axis=1))))
        links = (np.ones(starts[-1], dtype=np.bool_), self._lists.neighbours[marked], starts)
        matrix = sparse.csr_array(links, shape=(count, count))
        matrix = matrix + matrix.T.tocsr()
        degrees = np.diff(matrix.indptr)
        found = np.repeat(np.arange(count, dtype=np.int32)[:, None], limit, axis=1)
        places = np.arange(limit)
        for block in self._blocks(count if matrix.nnz else 0, limit):
            # Sample consecutive neighbours from a random offset, wrapping around at the row's end.
            lengths = degrees[block, None]
            shifted = places + (rng.random(lengths.shape) * lengths).astype(np.int64)
            shifted -= lengths * (shifted >= lengths)
            taken = matrix.indices.take(matrix.indptr[:-1][block, None] + shifted, mode="clip")
            np.copyto(found[block], taken, where=places < lengths, casting="unsafe")
        return found, np.minimum(degrees, limit)

    def _join(self, left: Array, right: Array) -> None:
        """Compare the nodes of each group, and offer each pair to both of its nodes."""
        scores = self._compare(left, right)
        height = left.shape[1]
        floors = self._lists.floors.take(right)
        self._offer(left, right, scores, scores > floors[:, :height, None], False)
        if right.shape[1] > height:
            # Skip the first nodes of ``right``: they are those of ``left``, which were handled
            # above.
            floors[:, :height] = np.inf
            self._offer(left, right, scores, scores > floors[:, None, :], True)

    def _offer(self, left: Array, right: Array, scores: Array, good: Array, back: bool) -> None:
        """For each ``good`` pair, propose the right node as a neighbour of the left one.

        With ``back``, propose the left node as a neighbour of the right one instead.
        """
        height = left.shape[1]
        breadth = right.shape[1]
        # Decode each flat index of (group, left node, right node) into its two nodes.
        cells = np.flatnonzero(good)
        rows = cells // breadth
        first = left.take(rows)
        second = right.take((rows // height - rows) * breadth + cells)
        nodes, others = (second, first) if back else (first, second)
        self._lists.offer(nodes, others, scores.take(cells))

    def best(self, top: int) -> tuple[Array, Array]:
        """The ``top`` best neighbours of each node and their exact similarities, or -1 for none."""
        top = min(top, self.kept)
        neighbours = np.empty((self._count, top), dtype=np.int32)
        scores = np.empty((self._count, top))
        nodes = np.arange(self._count if top else 0)
        for block in self._blocks(len(nodes), self.kept * self._width):
            own = nodes[block]
            others = np.sort(self._lists.neighbours[block])
            exact = np.mean([metric.exact(own, others) for metric in self._metrics], axis=0)
            exact[others == own[:, None]] = -1
            order = np.argsort(-exact, kind="stable")[:, :top]
            neighbours[block] = np.take_along_axis(others, order, axis=1)
            scores[block] = np.take_along_axis(exact, order, axis=1)
        return neighbours, scores
