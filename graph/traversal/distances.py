"""Lower bounds on the distances to one node, which become exact as more work is spent on them.

A caller that enumerates trails towards the node reports its own work, and a backward search from
the node may then do the same amount. So the two meet in the middle, and neither reads much more of
the graph than it must. A node that the backward search has not reached is further away than its
frontier.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

import numpy as np

from rayft.graph.traversal.breadth import (
    BreadthFirst,
    breadth_first_tree,
    growing_trees,
    steps_within,
)
from rayft.graph.traversal.limits import DEEP_LEVELS
from rayft.graph.traversal.relaxation import grown
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.vector import IntArray

FAR: Final = np.iinfo(np.int64).max // 4
# The fixed cost of expanding one level, in units of the work for one relationship.
_STEP_WORK = 256  # tuning only; tests vary it from 1 to 16
# The backward search's initial budget, in relationships. Good distance bounds are needed early,
# because the caller must enumerate its trails again whenever a bound proves too low.
_FIRST_WORK = 4_096  # tuning only; tests vary it from 0 to 16


def step_work(network: StoredNetwork, nodes: IntArray) -> int:
    """The cost of expanding the given nodes by one hop."""
    return _STEP_WORK + network.degree_sum(nodes)


class Distances:
    """Computes lower bounds on the distances to ``target`` by an incremental backward search."""

    def __init__(self, network: StoredNetwork, target: int) -> None:
        self.target = target
        self._backward = network.reversed()
        self._search = BreadthFirst(self._backward, [target])
        # ``_beyond`` is the lower bound on the distance of all nodes that are not reached yet.
        self._numbers = self._search.numbers
        self._beyond = 1
        self._trees: Iterator[tuple[SearchTree, int]] | None = None
        self._ends: IntArray = np.ones(1, dtype=np.int64)  # the number of nodes up to each depth
        self._credit = _FIRST_WORK
        self._spent = 0
        self._next_work = step_work(self._backward, np.array([target]))

    def at_least(self, nodes: IntArray) -> IntArray:
        """A lower bound on each node's distance; ``FAR`` if it is known not to reach the target."""
        numbers = self._numbers.find(nodes)
        return np.where(numbers < 0, self._beyond, self._ends.searchsorted(numbers, "right"))

    def spend(self, work: int) -> None:
        """Grant the backward search ``work`` more units, and advance it as far as they allow."""
        self._credit += work
        while self._credit >= self._next_work and self._beyond < FAR:
            self._credit -= self._next_work
            self._grow()

    @property
    def is_deep(self) -> bool:
        """Whether the search has taken many levels, and has not grown exponentially."""
        return self._search.depth >= DEEP_LEVELS and self._numbers.count < self._search.depth**3

    def make_exact(self, node: int) -> None:
        """Extend the backward search until the exact distance of ``node`` is known.

        From this call on, the search advances by many levels at a time.
        """
        self._trees = self._trees or growing_trees(self._backward, np.array([self.target]))
        while not self._numbers.has(node) and self._beyond < FAR:
            self._grow()

    def _grow(self) -> None:
        """Advance the backward search: by one level, or after ``make_exact`` to its next tree."""
        self._spent += self._next_work
        if self._trees is None:
            search = self._search
            search.advance()
            self._ends = grown(self._ends, search.depth + 1, FAR)
            self._ends[search.depth] = search.numbers.count
            self._beyond = search.depth + 1 if len(search.frontier) else FAR
            self._next_work = step_work(self._backward, np.asarray(search.frontier, np.int64))
        elif (found := next(self._trees, None)) is None:
            self._beyond = FAR
        elif len((tree := found[0]).nodes) > self._numbers.count:
            self._numbers.add(tree.nodes)  # both searches visit the nodes in the same order
            self._ends = np.bincount(tree.depths).cumsum()
            self._beyond, self._next_work = len(self._ends), 4 * len(tree.nodes)

    def is_outworked(self, work: int) -> bool:
        """Whether the backward search is complete, and cost less than a quarter of ``work``."""
        return self._beyond == FAR and work > 4 * self._spent


def behind_bridges(network: StoredNetwork, origin: int, target: int) -> IntArray:
    """The sorted nodes that no undirected trail from ``origin`` to ``target`` can visit.

    A bridge is a relationship on no cycle. A trail that crosses one cannot come back, so it crosses
    only those between its ends. In a spanning tree numbered in preorder, the relationship above a
    node is a bridge if no other one leads out of the node's subtree (Tarjan 1974).
    """
    network = network.without_rules()
    tree = breadth_first_tree(network, np.array([target]))
    parents, relationships_at = tree.links
    # The relationship from each node to its parent, and the nodes of each depth from 1 on.
    over = np.append(-1, relationships_at(np.arange(1, len(parents))))
    ends = np.bincount(tree.depths).cumsum().tolist()
    levels = [np.arange(start, stop) for start, stop in pairwise(ends)]
    # The size of each node's subtree.
    sizes = np.ones(len(parents), dtype=np.int64)
    for level in reversed(levels):
        network.budget.check()
        np.add.at(sizes, parents[level], sizes[level])
    # The preorder numbers: a node follows its parent and the subtrees of its elder siblings.
    numbers = np.zeros(len(sizes), dtype=np.int64)
    for level in levels:
        network.budget.check()
        before = sizes[level].cumsum() - sizes[level]
        eldest = parents[level].searchsorted(parents[level])
        numbers[level] = numbers[parents[level]] + 1 + before - before[eldest]
    # The lowest and highest number that a subtree reaches, other than by edges to parents.
    low = numbers.copy()
    high = numbers.copy()
    for here, relationships, there in steps_within(network, tree, len(ends)):
        others = relationships != over[here]
        np.minimum.at(low, here[others], numbers[there[others]])
        np.maximum.at(high, here[others], numbers[there[others]])
    for level in reversed(levels):
        network.budget.check()
        np.minimum.at(low, parents[level], low[level])
        np.maximum.at(high, parents[level], high[level])
    # The root is the target, so a subtree below a bridge is useless unless it has the origin.
    origin_number = numbers[tree.place(origin)].max(initial=0)
    behind = np.zeros(len(sizes), dtype=np.bool_)
    for level in levels:
        network.budget.check()
        first = numbers[level]
        end = numbers[level] + sizes[level]
        is_bridge = (low[level] >= first) & (high[level] < end)
        has_origin = (first <= origin_number) & (origin_number < end)
        behind[level] = behind[parents[level]] | (is_bridge & ~has_origin)
    return np.sort(tree.nodes[behind])
