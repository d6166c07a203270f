"""Cheapest paths with arrays, in rounds of relaxation (Bellman 1958, Moore 1959).

A *label* is a path that was the cheapest to its node when it was found. It is unrelated to node
labels. Each label points to the label that it extends, and a *round* extends many labels by one
step.

With a limit on the path length, each round extends all labels of the previous round. The costs
after round ``r`` are then right for paths of at most ``r`` steps. Without a limit, a round takes
only the cheaper labels, as delta-stepping does (Meyer and Sanders 2003), so that fewer are extended
in vain.
"""

from collections.abc import Callable
from math import inf

import numpy as np
import numpy.typing as npt

from rayft.graph.traversal.limits import ARRAY_STEP_WORK, HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray
from rayft.graph.traversal.tree import ParentLinks, SearchTree
from rayft.graph.values.vector import BoolArray, IntArray

# A test of steps that depends on the path so far. It gets the tree of all paths found (labels), and
# for each step the label that it extends, its relationship and the node reached.
PathTest = Callable[[SearchTree, IntArray, IntArray, IntArray], BoolArray]

# Unless the search proceeds by path length, each round extends only the cheapest third of the
# queued paths (labels), but at least this many.
_ROUND_LABELS_MIN = 512  # tuning only; tests vary it from 2 to 8
_LABEL_BYTES = 64
# The rows of ``Relaxation._labels``, which has one column for each label: its last node, that
# node's dense number, the label that it extends, its last relationship, and its length.
_NODE, _NUMBER, _PARENT, _RELATIONSHIP, _DEPTH = range(5)


def grown[Number: (np.int64, np.float64)](
    array: npt.NDArray[Number], size: int, fill: float
) -> npt.NDArray[Number]:
    """Return ``array``, or a padded copy if its last axis is shorter than ``size``."""
    known = array.shape[-1]
    if size <= known:
        return array
    larger = np.full_like(array, fill, shape=(*array.shape[:-1], max(size, known * 3 // 2)))
    larger[..., :known] = array
    return larger


class Relaxation:
    """A vectorized single-source search, which ends when all ``targets`` have their least cost.

    With ``by_length``, round ``r`` finds the paths of ``r`` steps. With ``ties``, paths that cost
    exactly as much as the most expensive target are extended, too.
    """

    def __init__(
        self,
        network: Network,
        source: int,
        targets: IntArray | None,
        cost_max: float,
        *,
        by_length: bool = False,
        ties: bool = False,
        test: PathTest | None = None,
    ) -> None:
        self._network = network
        self._cost_max = cost_max
        self._test = test
        self._by_length = by_length
        self._ties = ties
        self._held = HeldMemory(network.budget)
        self._numbers = NodeNumbers(network)
        self._numbers.add_few([source, *([] if targets is None else targets.tolist())])
        self._targets = None if targets is None else self._numbers.find(targets)
        # For each node number, ``_least`` has the least cost so far, and ``_best`` the path (label)
        # with that cost. NaN marks an unreached node, because a real cost may be infinite.
        self._least: FloatArray = grown(np.zeros(1), self._numbers.count, np.nan)
        self._best: IntArray = grown(np.zeros(1, dtype=np.int64), self._numbers.count, -1)
        self._labels: IntArray = np.array([[source], [0], [-1], [-1], [0]], dtype=np.int64)
        self._costs: FloatArray = np.zeros(1)
        self._count = 1
        # The queue of paths (labels) that have yet to be extended, as column indexes of
        # ``_labels``.
        self.waiting: IntArray = np.zeros(1, dtype=np.int64)
        self.rounds = 0

    @property
    def radius(self) -> float:
        """The cost up to which all nodes have their final cost."""
        return float(self._costs.take(self.waiting).min(initial=inf))

    def advance(self) -> None:
        """Extend a batch of queued paths by one step. The queue ``waiting`` must not be empty."""
        chosen = self.waiting
        rest = NO_IDS
        first_new = self._count
        if not self._by_length and len(chosen) > _ROUND_LABELS_MIN:
            count = max(len(chosen) // 3, _ROUND_LABELS_MIN)
            order = self._costs.take(chosen).argpartition(count)
            chosen, rest = chosen.take(order[:count]), chosen.take(order[count:])
        for places, relationships, nodes in self._network.expand(self._labels[_NODE].take(chosen)):
            parents = chosen.take(places)
            if self._test is not None and len(parents):
                mask = self._test(self.labels(), parents, relationships, nodes)
                parents = parents[mask]
                relationships = relationships[mask]
                nodes = nodes[mask]
            self._relax(parents, relationships, nodes)
        # Queue the new labels. Drop those that are outdone, or cost more than all targets.
        waiting = np.concatenate((rest, np.arange(first_new, self._count)))
        waiting = waiting[self._best.take(self._labels[_NUMBER].take(waiting)) == waiting]
        if not np.isnan(limit := self._target_cost()):
            costs = self._costs.take(waiting)
            waiting = waiting[costs <= limit if self._ties else costs < limit]
        self._network.work += 2 * ARRAY_STEP_WORK
        self.waiting = waiting
        self.rounds += 1

    def _target_cost(self) -> float:
        """The highest cost among the targets, or NaN while any target is unreached."""
        if self._targets is None:
            return np.nan
        return float(self._least.take(self._targets).max(initial=0))

    def _relax(self, parents: IntArray, relationships: IntArray, nodes: IntArray) -> None:
        """Add a label for each node that one of these steps reaches more cheaply than before."""
        weights = self._network.weights(self._labels[_NODE].take(parents), relationships, nodes)
        totals = self._costs.take(parents) + weights
        self._numbers.add(nodes)
        numbers = self._numbers.find(nodes).astype(np.int64)
        least = self._least = grown(self._least, self._numbers.count, np.nan)
        best = self._best = grown(self._best, self._numbers.count, -1)
        # The negated comparison is also true for an unreached node, whose cost is NaN.
        steps = (~(totals >= least.take(numbers)) & (totals <= self._cost_max)).nonzero()[0]
        improved = numbers.take(steps)
        costs = totals.take(steps)
        least.put(improved, costs)
        np.minimum.at(least, improved, costs)
        # Several steps may improve one node. Keep only the cheapest.
        steps = steps[costs == least.take(improved)]
        improved = numbers.take(steps)
        best.put(improved[::-1], steps[::-1])  # of equally cheap steps, the first one stays
        steps = steps[best.take(improved) == steps]
        # Append a label for each remaining step.
        start = self._count
        stop = self._count + len(steps)
        self._held.add(_LABEL_BYTES * len(steps))
        self._labels, self._costs = grown(self._labels, stop, 0), grown(self._costs, stop, 0)
        new = self._labels[:, start:stop]
        for row, values in enumerate((nodes, numbers, parents, relationships)):
            new[row] = values.take(steps)
        new[_DEPTH] = self._labels[_DEPTH].take(new[_PARENT]) + 1
        self._costs[start:stop] = totals.take(steps)
        best.put(new[_NUMBER], np.arange(start, stop))
        self._count = stop

    def labels(self) -> SearchTree:
        """The tree of all paths that were once the cheapest. A node may occur in it repeatedly."""
        labels = self._labels[:, : self._count]
        costs = self._costs[: self._count]
        links = ParentLinks(labels[_PARENT], labels[_RELATIONSHIP].take)
        budget = self._network.budget
        return SearchTree(budget, labels[_NODE], links, depths=labels[_DEPTH], costs=costs)

    def best_labels(self) -> IntArray:
        """Return the sorted indexes in ``labels()`` of the cheapest path to each reached node."""
        return np.sort(self._best[self._best >= 0])

    def tree(self) -> SearchTree:
        """Return the tree of cheapest paths, with its nodes sorted.

        The search must have ended, and must not be ``by_length``.
        """
        best = self.best_labels()
        best = best[~(self._costs.take(best) > self._target_cost())]
        best = best.take(self._labels[_NODE].take(best).argsort())
        labels = self._labels.take(best, axis=1)
        places = np.empty(self._numbers.count, dtype=np.int64)
        places[labels[_NUMBER]] = np.arange(len(best))
        before = labels[_PARENT]
        parents = np.where(before < 0, -1, places.take(self._labels[_NUMBER].take(before)))
        links = ParentLinks(parents, labels[_RELATIONSHIP].take)
        return SearchTree(self._network.budget, labels[_NODE], links, costs=self._costs.take(best))
