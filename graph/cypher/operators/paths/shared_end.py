"""Tests reachability for many node pairs with a common end, by one search that chunks share.

For many pairs, that search pays off however much it reaches. For fewer, it is tried with a limit on
its work, which suffices for a user's groups or a document's folders.

An example is a chunk of documents that are each tested for ``(user)-[:CAN_READ*]->(doc)`` with the
same user. ``PairsWithEnd`` decides when to search from the user, and ``SharedEnd`` holds the
result.
"""

from collections.abc import Callable
from math import inf
from typing import cast

import numpy as np

from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.traversal.breadth import walk_ends
from rayft.graph.traversal.gradual import PausedSearch, gradual_walk_ends
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.vector import IntArray

# From this number of pairs, a complete search from their common end pays off.
_MANY_PAIRS = 2_048  # tuning only; tests vary it from 1 to 16
# A limited search is tried from this number of pairs, and again whenever that has grown by the
# factor ``_GROWTH``.
_FEW_PAIRS = 16  # tuning only; tests vary it from 1 to 16
_GROWTH = 4
# The limit on its work (see ``traversal/gradual.py``): a fixed part, and a part for each pair.
_BATCH_WORK = 384  # tuning only; tests vary it from 0 to 64
_PAIR_WORK = 8


class SharedEnd:
    """The set of nodes that are reachable from one node, optionally with their distances."""

    def __init__(
        self, network: Network, tree: SearchTree, minimum: int, *, with_lengths: bool
    ) -> None:
        self._numbers = NodeNumbers(network)
        self._held = HeldMemory(network.budget)
        self._numbers.add_new(tree.nodes)
        self._lengths = None
        if with_lengths:
            self._held.add(tree.depths.nbytes)
            self._lengths = np.append(tree.depths + minimum, -1)

    def lengths(self, nodes: IntArray) -> IntArray:
        """The distance of each node, or -1 if it is unreachable.

        Without ``with_lengths``, a reachable node gets an arbitrary non-negative number.
        """
        numbers = self._numbers.find(nodes)
        if self._lengths is None:
            return cast("IntArray", numbers)  # they may have 32 bits, but only their sign is read
        lengths: IntArray = self._lengths.take(numbers)
        return lengths


class PairsWithEnd:
    """Counts the pairs that have one end in common, and searches from it once that pays off.

    ``key`` identifies the search: its node, its direction and the relationships that it avoids.
    """

    def __init__(self, key: tuple[int, bool, list[int]], *, with_lengths: bool) -> None:
        self.key = key
        self._with_lengths = with_lengths
        self._pairs = 0
        self._next_attempt_pairs: float = min(_FEW_PAIRS, _MANY_PAIRS)
        self._found: SharedEnd | None = None

    def lengths(
        self, far: IntArray, steps: Steps, budget: Budget, network_of: Callable[[], StoredNetwork]
    ) -> IntArray | None:
        """Return ``SharedEnd.lengths`` for the other ends, or None if each pair needs a search."""
        self._pairs += len(far)
        if self._found is None and self._pairs >= self._next_attempt_pairs:
            is_last = self._pairs >= _MANY_PAIRS
            self._next_attempt_pairs = inf if is_last else min(_GROWTH * self._pairs, _MANY_PAIRS)
            # The search may meet an error in a step that no pair needs, or run out of memory.
            with Attempt(budget):
                self._found = self._search(network_of(), steps)
        return None if self._found is None else self._found.lengths(far)

    def _search(self, network: StoredNetwork, steps: Steps) -> SharedEnd | None:
        start = np.array([self.key[0]])
        tree: SearchTree | None
        if self._pairs >= _MANY_PAIRS:
            tree = walk_ends(network, start, steps.minimum, steps.maximum)
        else:
            search = gradual_walk_ends(network, start, steps.minimum, steps.maximum)
            tree = PausedSearch(search).resume(_BATCH_WORK + _PAIR_WORK * self._pairs)
        if tree is None:
            return None
        return SharedEnd(network, tree, steps.minimum, with_lengths=self._with_lengths)
