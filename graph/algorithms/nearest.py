"""The k nearest neighbours of every node, by the mean similarity of some properties.

Few nodes are compared pair by pair, which is exact. Many are searched by NN-descent (Dong, Charikar
and Li 2011), whose time grows little faster than the number of nodes:

1. Each metric orders the nodes a few times at random, so that similar ones tend to be close. The
   nodes of each stretch of that order are compared with each other.
2. In each iteration, the neighbours of a node and the nodes whose neighbour it is are compared with
   each other, because a neighbour's neighbour is likely to be a neighbour. Two nodes that were
   both there in the iteration before are not compared again.

The search may miss a neighbour, but the similarities that it returns are exact.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from math import ceil, log2
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms import node_values
from rayft.graph.algorithms.metrics import Metric, metric_of
from rayft.graph.algorithms.projection import Graph
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError

__all__ = ["knn", "steps", "working_bytes"]

Options = Mapping[str, Any]
Columns = dict[str, Any]
Array = npt.NDArray[Any]

# Up to so many nodes for each neighbour that is kept, comparing all pairs takes no longer.
_EXACT_NODES = 400
# Neighbours that are kept beyond those asked for, and the least that are kept: the search moves
# along them, and gets stuck with too few.
_SPARE, _KEPT_MIN = 5, 15
# Orders with which the search begins, and the most nodes in a stretch for each kept neighbour.
_ORDERS, _STRETCH = 6, 8
# The most nodes of each kind, new and old, that are compared around one node in an iteration.
_CANDIDATES_MAX = 60
# Similarities and gathered numbers of one block, and the bytes that each may need on its way.
_BLOCK_CELLS = 1 << 20
_CELL_BYTES = 48


def _kept(count: int, options: Options) -> int:
    return int(min(max(options["top"] + _SPARE, _KEPT_MIN), max(count - 1, 0)))


def _width(options: Options) -> int:
    return sum([node_values.width(values) for *_, values in options["properties"] or ()])


def steps(graph: Graph, options: Options) -> float:
    """The work of a search, in the unit of ``Job.work``."""
    compared = min(graph.count, _EXACT_NODES * _kept(graph.count, options))
    return graph.count * (compared * (2 + _width(options) / 16) + 20 * _width(options))


def working_bytes(graph: Graph, options: Options) -> int:
    """The memory of a search, with its result and the properties as matrices."""
    return _search_bytes(graph.count, options) + 16 * graph.count * _width(options)


def _search_bytes(count: int, options: Options) -> int:
    cells = min(_BLOCK_CELLS, count * count * (1 + _width(options)))
    return 64 * count * _kept(count, options) + _CELL_BYTES * cells


def knn(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """For each node, the ``top`` most similar others that reach ``cutoff``, the best first.

    ``properties`` has a name, a metric and the values of each property (``metrics.py``).

    Raises:
        CypherArgumentError, CypherTypeError: there is no property, or one cannot be compared.
    """
    if not options["properties"]:
        raise CypherArgumentError("kNN needs the option `nodeProperties`: what it is to compare.")
    count = graph.count
    metrics = [metric_of(*each, budget) for each in options["properties"]] if count else []
    budget.charge(_search_bytes(count, options))
    search = _Search(metrics, count, _kept(count, options), budget)
    iterations, converged = 1, True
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


class _Search:
    """The best ``kept`` neighbours of each node so far, the best first."""

    def __init__(self, metrics: list[Metric], count: int, kept: int, budget: Budget) -> None:
        self._metrics, self._count, self._budget = metrics, count, budget
        self._width = sum([metric.width for metric in metrics])
        self.kept = kept
        self.pairs = 0  # that were compared
        # A place that is still empty holds the node itself, with a negative score.
        self._neighbours = np.repeat(np.arange(count, dtype=np.int32)[:, None], kept, axis=1)
        self._scores = np.full((count, kept), -1, dtype=np.float32)
        self._new = np.zeros((count, kept), dtype=np.bool_)  # not yet compared with the others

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
        for block in self._blocks(self._count, self._count):
            rows = nodes[block]
            scores = self._compare(rows[None], nodes[None])[0]
            scores[np.arange(len(rows)), rows] = -1
            best = np.argpartition(-scores, self.kept - 1)[:, : self.kept]
            self._neighbours[block] = best
        self.pairs = self._count * (self._count - 1)

    def descend(self, options: Options) -> tuple[int, bool]:
        """Search by NN-descent; return the number of iterations, and whether it converged."""
        rng = np.random.default_rng(options["seed"] % 2**64)
        depth = ceil(log2(self._count / (_STRETCH * self.kept)))
        size = -(-self._count >> depth)
        orders = max(_ORDERS, len(self._metrics))
        for number in range(orders):
            # Some nodes are taken twice, so that all stretches are equally long.
            nodes = np.resize(rng.permutation(self._count).astype(np.int32), size << depth)
            metric = self._metrics[number % len(self._metrics)]
            nodes = metric.arrange(nodes, depth, rng, self._budget)
            self._compare_stretches(nodes.reshape(-1, size))
            self._budget.progress = 0.4 * (number + 1) / orders
        order = nodes[np.sort(np.unique(nodes, return_index=True)[1])]
        candidates = min(max(ceil(2 * options["sample_rate"] * self.kept), 2), _CANDIDATES_MAX)
        for iteration in range(1, options["iterations"] + 1):
            changes = self._iterate(order, candidates, rng)
            self._budget.progress += (1 - self._budget.progress) / 3
            if changes <= options["delta"] * self._count * self.kept:
                return iteration, True
        return options["iterations"], False

    def _compare_stretches(self, stretches: Array) -> None:
        size = stretches.shape[1]
        for block in self._blocks(len(stretches), size * (size + 2 * self._width)):
            nodes = stretches[block]
            scores = self._compare(nodes, nodes)
            # Only the best of a stretch can be kept. The node itself is one of them.
            floor = np.partition(scores, size - self.kept - 1)[:, :, size - self.kept - 1]
            floor = np.maximum(np.nextafter(floor, np.float32(-1)), self._scores[nodes, -1])
            cells = np.flatnonzero(scores > floor[:, :, None])
            rows = cells // size
            others = nodes.ravel()[rows // size * size + cells % size]
            self._offer(nodes.ravel()[rows], others, scores.ravel()[cells])

    def _iterate(self, order: Array, candidates: int, rng: np.random.Generator) -> int:
        """Compare the nodes around each node; return how many neighbours were replaced."""
        old, _ = self._around(~self._new, candidates, rng)
        new, counts = self._around(self._new, candidates, rng)
        for block in self._blocks(self._count, self.kept * candidates):
            taken = self._neighbours[block][:, :, None] == new[block][:, None, :]
            self._new[block] &= ~taken.any(axis=2)
        changes, low = 0, 0
        # Nodes with about as many new candidates go together, so that few places are empty.
        while low < candidates:
            high = min(max(low + 1, low * 3 // 2), candidates)
            centres = order[(counts[order] > low) & (counts[order] <= high)]
            breadth = high + candidates
            for block in self._blocks(len(centres), breadth * (high + self._width)):
                left = new[centres[block], :high]
                changes += self._join(left, np.hstack((left, old[centres[block]])))
            low = high
        return changes

    def _around(self, marked: Array, limit: int, rng: np.random.Generator) -> tuple[Array, Array]:
        """For each node, a sample of the nodes that marked links connect it to, and their number.

        The places that are left over hold the node itself.
        """
        from scipy import sparse

        count = self._count
        starts = np.concatenate(([0], np.cumsum(marked.sum(axis=1))))
        links = (np.ones(starts[-1], dtype=np.bool_), self._neighbours[marked], starts)
        matrix = sparse.csr_array(links, shape=(count, count))
        matrix = matrix + matrix.T.tocsr()
        degrees = np.diff(matrix.indptr)
        found = np.repeat(np.arange(count, dtype=np.int32)[:, None], limit, axis=1)
        places = np.arange(limit)
        for block in self._blocks(count if matrix.nnz else 0, limit):
            # The sample is a stretch of the node's row that begins at random, and wraps around.
            lengths = degrees[block, None]
            shifted = places + (rng.random(lengths.shape) * lengths).astype(np.int64)
            shifted -= lengths * (shifted >= lengths)
            taken = matrix.indices.take(matrix.indptr[:-1][block, None] + shifted, mode="clip")
            np.copyto(found[block], taken, where=places < lengths, casting="unsafe")
        return found, np.minimum(degrees, limit)

    def _join(self, left: Array, right: Array) -> int:
        """Compare the nodes of each group, and offer each pair to both of its nodes."""
        scores = self._compare(left, right)
        height, breadth = left.shape[1], right.shape[1]
        floors = self._scores[right, -1]
        to_left = np.flatnonzero(scores > floors[:, :height, None])
        floors[:, :height] = np.inf  # ``right`` begins with ``left``, whose pairs occur both ways
        to_right = np.flatnonzero(scores > floors[:, None, :])
        cells = np.concatenate((to_left, to_right))
        rows = cells // breadth
        first = left.ravel()[rows]
        second = right.ravel()[rows // height * breadth + cells - rows * breadth]
        cut = len(to_left)
        nodes = np.concatenate((first[:cut], second[cut:]))
        others = np.concatenate((second[:cut], first[cut:]))
        return self._offer(nodes, others, scores.ravel()[cells])

    def _offer(self, nodes: Array, others: Array, scores: Array) -> int:
        """Let ``others`` replace worse neighbours of ``nodes``; return how many did."""
        kept = self.kept
        known = (self._neighbours.take(nodes, axis=0) == others[:, None]).any(axis=1)
        fresh = np.flatnonzero(~known & (nodes != others))
        if not len(fresh):
            return 0
        pairs = nodes[fresh].astype(np.int64) * self._count + others[fresh]
        order = np.argsort(pairs)
        order = fresh[order[np.diff(pairs[order], prepend=-1) != 0]]
        nodes, others, scores = nodes[order], others[order], np.maximum(scores[order], 0)
        # The bits of floats that are not negative sort as the floats do.
        order = np.argsort((nodes.astype(np.int64) << 32) - scores.view(np.int32))
        nodes, others, scores = nodes[order], others[order], scores[order]
        begins = np.diff(nodes, prepend=-1) != 0
        touched, row = nodes[begins], np.cumsum(begins) - 1
        # Merge two sorted lists: an offer comes after the better offers and the neighbours that
        # are at least as good, and the neighbours fill the remaining places in their order.
        rank = np.arange(len(nodes)) - np.flatnonzero(begins)[row]
        rank += np.count_nonzero(self._scores.take(nodes, axis=0) >= scores[:, None], axis=1)
        taken = rank < kept
        cells = row[taken] * kept + rank[taken]
        stays = np.ones((len(touched), kept), dtype=np.bool_)
        stays.ravel()[cells] = False
        survivors = np.arange(kept) < np.count_nonzero(stays, axis=1)[:, None]
        for table, offered in (
            (self._neighbours, others[taken]),
            (self._scores, scores[taken]),
            (self._new, True),
        ):
            rows = table.take(touched, axis=0)
            rows[stays] = rows[survivors]
            rows.ravel()[cells] = offered
            table[touched] = rows
        return len(cells)

    def best(self, top: int) -> tuple[Array, Array]:
        """The ``top`` best neighbours of each node and their exact similarities, or -1 for none."""
        top = min(top, self.kept)
        neighbours = np.empty((self._count, top), dtype=np.int32)
        scores = np.empty((self._count, top))
        nodes = np.arange(self._count if top else 0)
        for block in self._blocks(len(nodes), 4 * self.kept * self._width):
            own, others = nodes[block], np.sort(self._neighbours[block])
            exact = np.mean([metric.exact(own, others) for metric in self._metrics], axis=0)
            exact[others == own[:, None]] = -1
            order = np.argsort(-exact, kind="stable")[:, :top]
            neighbours[block] = np.take_along_axis(others, order, axis=1)
            scores[block] = np.take_along_axis(exact, order, axis=1)
        return neighbours, scores
