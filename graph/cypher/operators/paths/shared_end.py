"""Tests many pairs of nodes that have one end in common, by one search for all their chunks."""

from __future__ import annotations

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.breadth import reachable
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.values.vector import IntArray

__all__ = ["SharedEnd"]


class SharedEnd:
    """The least lengths of the walks from one node. ``minimum`` is 0 or 1."""

    def __init__(self, network: Network, node: int, minimum: int, maximum: int | None) -> None:
        starts = np.array([node])
        if minimum:
            steps = () if maximum == 0 else network.expand(starts)
            starts = distinct(np.concatenate([NO_IDS, *[ends for _, _, ends in steps]]))
        nodes, depths = reachable(network, starts, maximum and maximum - minimum)
        self._numbers, self._held = NodeNumbers(network), HeldMemory(network.budget)
        self._numbers.add(nodes)
        self._held.add(depths.nbytes)
        self._lengths = np.append(depths + minimum, -1)

    def lengths(self, nodes: IntArray) -> IntArray:
        """The least length for each node, or -1 if no walk leads there."""
        return self._lengths.take(self._numbers.find(nodes))
