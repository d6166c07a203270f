"""Tests reachability for many node pairs with a common end, by one search that chunks share."""

from typing import cast

import numpy as np

from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.traversal.breadth import breadth_first_tree
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.vector import IntArray


def walk_ends(network: Network, node: int, minimum: int, maximum: int | None) -> SearchTree:
    """Find the nodes that walks of ``minimum`` (0 or 1) to ``maximum`` hops reach from ``node``.

    A node's depth in the returned tree is its number of hops minus ``minimum``.
    """
    starts = np.array([node])
    if minimum:
        steps = () if maximum == 0 else network.expand(starts)
        starts = np.concatenate([NO_IDS, *[ends for _, _, ends in steps]])
    return breadth_first_tree(network, starts, maximum and maximum - minimum, with_paths=False)


class SharedEnd:
    """The set of nodes that are reachable from one node, optionally with their distances."""

    def __init__(self, network: Network, node: int, steps: Steps, *, with_lengths: bool) -> None:
        tree = walk_ends(network, node, steps.minimum, steps.maximum)
        self._numbers, self._held = NodeNumbers(network), HeldMemory(network.budget)
        self._numbers.add_new(tree.nodes)
        self._lengths = None
        if with_lengths:
            self._held.add(tree.depths.nbytes)
            self._lengths = np.append(tree.depths + steps.minimum, -1)

    def lengths(self, nodes: IntArray) -> IntArray:
        """The distance of each node, or -1 if it is unreachable.

        Without ``with_lengths``, a reachable node gets an arbitrary non-negative number.
        """
        numbers = self._numbers.find(nodes)
        if self._lengths is None:
            return cast("IntArray", numbers)  # they may have 32 bits, but only their sign is read
        lengths: IntArray = self._lengths.take(numbers)
        return lengths
