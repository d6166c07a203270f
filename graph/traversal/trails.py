"""Finds the k shortest trails between two nodes, and the shortest cycle through a node.

Trails are enumerated from the source, depth first in blocks, with a limit on their length: a
partial trail that cannot reach the target within the limit is pruned (``distances.py``). If more
trails are wanted than were found, the limit rises to the smallest length that a pruned trail needs
(iterative deepening A*, Korf 1985). So the first trails cost little more than a shortest path.

In an undirected pattern, distances are a poor bound for cycles, because the shortest way back
reuses the same relationships. ``shortest_cycle`` finds the length of the shortest cycle that uses
no relationship twice. It labels each node with the relationship by which the search left the
origin. A relationship between nodes with different labels closes a cycle.
"""

from collections.abc import Iterator

import numpy as np

from rayft.graph.storage.base.distinct import among
from rayft.graph.traversal.breadth import (
    growing_trees,
    steps_within,
)
from rayft.graph.traversal.distances import FAR, Distances, behind_bridges, step_work
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.traversal.walks import Walks, block_rows
from rayft.graph.values.vector import BoolArray, IntArray


def shortest_trails(
    network: StoredNetwork,
    origin: int,
    distances: Distances,
    minimum: int,
    maximum: int | None,
    count: int,
    *,
    groups: bool,
) -> Iterator[Walks]:
    """Trails from the origin to the target of ``distances``.

    These are the ``count`` shortest trails, or with ``groups`` all trails of the ``count`` smallest
    lengths.
    """
    search = _Enumeration(network, origin, distances)
    limit = minimum
    distances.spend(0)
    while count > 0:
        # In a deep graph, get the exact distance first. With only a lower bound, the enumeration
        # would restart for each level.
        if limit < FAR and distances.is_deep:
            distances.make_exact(origin)
        limit = max(limit, distances.at_least(np.array([origin])).item())
        if limit >= FAR or (maximum is not None and limit > maximum):
            return
        found = 0
        for walks in search.of_length(limit):
            if not groups:
                walks = walks.slice(0, count - found)
            found += len(walks)
            yield walks
            if not groups and found == count:
                return
        count -= (found > 0) if groups else found
        limit = search.following


class _Enumeration:
    """Enumerates the trails between two nodes, one length at a time.

    ``following`` is the next length to try: the smallest that any pruned trail could reach.
    """

    __slots__ = ("_behind", "_distances", "_network", "_origin", "_work", "following")

    def __init__(self, network: StoredNetwork, origin: int, distances: Distances) -> None:
        self._network = network
        self._origin = origin
        self._distances = distances
        # The nodes behind bridges, which no trail can visit, once they have been computed.
        self._behind: IntArray | None = None
        self._work = 0
        self.following = FAR

    def of_length(self, length: int) -> Iterator[Walks]:
        """All trails of one length."""
        network = self._network
        budget = self._network.budget
        stack = [Walks.of_length_zero(np.array([self._origin], dtype=np.int64))]
        self.following, held = FAR, HeldMemory(budget)
        rows_max = block_rows(budget, length)
        while stack:
            budget.check()
            walks = stack.pop()
            depth = walks.relationships.shape[1]
            held.add(-walks.nbytes if depth else 0)
            if depth == length:
                yield from filter(len, [walks.take(walks.nodes[:, -1] == self._distances.target)])
            self._spend(step_work(network, walks.nodes[:, -1]))
            # Prune again: the distance bounds may have tightened since these trails were queued.
            walks = walks.take(self._in_time(walks.nodes[:, -1], depth, length))
            for positions, relationships, nodes in network.expand(walks.nodes[:, -1]):
                fresh = ~(walks.relationships[positions] == relationships[:, None]).any(axis=1)
                rows = np.flatnonzero(fresh)
                rows = rows[self._in_time(nodes[rows], depth + 1, length)]
                for start in range(0, len(rows), rows_max):
                    part = rows[start : start + rows_max]
                    longer = walks.longer(positions[part], relationships[part], nodes[part])
                    held.add(longer.nbytes)
                    stack.append(longer)

    def _spend(self, work: int) -> None:
        """Grant the backward search the same work, and find dead ends once that pays."""
        self._work += work
        self._distances.spend(work)
        # An undirected trail may be near the target, but have already used the only relationship
        # that leads there. Such dead ends lie behind bridges.
        is_undirected = self._network.is_undirected
        if self._behind is None and is_undirected and self._distances.is_outworked(self._work):
            self._behind = behind_bridges(self._network, self._origin, self._distances.target)

    def _in_time(self, nodes: IntArray, depth: int, length: int) -> BoolArray:
        """Return a mask of the trails that may still reach the target within ``length`` steps.

        The trails end at ``nodes``, and have already taken ``depth`` of those steps.
        """
        needed = depth + self._distances.at_least(nodes)
        if self._behind is not None:
            needed[among(nodes, self._behind)] = FAR
        in_time: BoolArray = needed <= length
        if not in_time.all():
            self.following = min(self.following, int(needed[~in_time].min()))
        return in_time


def shortest_cycle(network: Network, origin: int, maximum: int | None) -> int:
    """The length of the shortest trail from a node to itself, or ``FAR``.

    The network must allow each step in both directions, or in neither. If that trail is longer
    than ``maximum``, the result is only known to exceed ``maximum``, too.
    """
    radius = None if maximum is None else max(maximum // 2, 0)
    for tree, _ in growing_trees(network, np.array([origin]), radius, with_paths=True):
        if (length := _cycle_within(network, tree, tree.depths.item(-1))) < FAR:
            return length
    return _cycle_within(network, tree, FAR)


def _cycle_within(network: Network, tree: SearchTree, depth: int) -> int:
    """Return the length of the shortest cycle through the tree's root, or ``FAR`` if none.

    Only edges that start at a depth of less than ``depth`` may close the cycle.
    """
    parents, relationships_at = tree.links
    # Find each node's ancestor directly below the root, by pointer doubling. The relationship from
    # the root to that ancestor is the node's label.
    branches = np.where(parents > 0, parents, np.arange(len(parents)))
    for _ in range(tree.depths.item(-1).bit_length()):
        branches = branches.take(branches)
    labels = np.append(-1, relationships_at(branches[1:]))
    best = FAR
    for here, relationships, there in steps_within(network, tree, depth):
        # Index 0 is the root. An edge closes a cycle if it joins two labels, or loops at the root.
        label = np.where(here == 0, relationships, labels[here])
        closes = np.where(there == 0, here == 0, label != labels[there])
        near_ends = here[closes]
        far_ends = there[closes]
        lengths = tree.depths[near_ends] + 1 + tree.depths[far_ends]
        best = int(lengths.min(initial=best))
    return best
