"""Cheapest paths from one node, for weights that are not negative.

A search begins as Dijkstra's algorithm in plain Python. If its queue grows long, it restarts with
arrays (``relaxation.py``). It restarts in a ``Subgraph``, and later in SciPy, each time when its
work so far equals the setup cost. SciPy cannot stop at a target, but it can stop at a cost. So it
searches within a radius that grows until the targets lie inside. In a subgraph that is too large
for SciPy, ``delta_stepping.py`` takes over once the queue is long.
"""

from collections.abc import Iterator
from heapq import heappop, heappush
from math import inf

import numpy as np

from rayft.graph.storage.base.distinct import among
from rayft.graph.traversal.compiled import scipy_dijkstra, scipy_dijkstra_block
from rayft.graph.traversal.delta_stepping import NODE_BYTES, delta_stepping
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network, SubgraphNetwork
from rayft.graph.traversal.relaxation import Relaxation
from rayft.graph.traversal.subgraph import weighted_searches_per_call
from rayft.graph.traversal.tree import ParentLinks, SearchTree
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import IntArray

# Above this queue length, vectorized relaxation is faster than a binary heap.
_QUEUE_MAX = 96  # tuning only; tests vary it from 1 to 8
# Dijkstra's algorithm settles this many nodes before the search considers another method.
_NODES_AT_A_TIME = 16  # tuning only; tests vary it from 1 to 4
# The cost of setting up a SciPy search, per node and edge of the subgraph.
_PREPARING_WORK = 0.25
# A subgraph with up to this many nodes plus edges is searched completely, not within a growing
# radius. That costs about as much as the overhead of one more SciPy call.
_SMALL_SIZE_MAX = 4_096  # tuning only; tests vary it from 0 to 16
_NODE_BYTES = 250
# The work of a single-source search: a fixed part, and a part for each node that it reaches.
_SEARCH_WORK = 60_000  # tuning only; tests vary it from 1e9 to 1
_REACHED_WORK = 200
# The work and memory per source and subgraph node, when a block of sources is searched in one call.
_BLOCK_NODE_WORK = 10
_BLOCK_NODE_BYTES = 64


class CheapestPaths:
    """Finds the cheapest paths that cost at most ``cost_max`` in one network.

    The last shortest-path tree is cached for further searches from the same node.
    """

    __slots__ = ("_backward", "_cost_max", "_last", "_last_pair", "network")

    def __init__(self, network: Network, cost_max: float = inf) -> None:
        self.network = network
        self._cost_max = max(cost_max, 0.0)
        # The cached last search: its source, its tree, and whether the tree is complete.
        self._last: tuple[int, SearchTree, bool] | None = None
        self._last_pair = -1, -1
        self._backward: CheapestPaths | None = None

    def route(self, source: int, target: int) -> tuple[PathRef, float] | None:
        """Return a cheapest path and its cost, or None if there is no path.

        Consecutive calls with the same target may share one backward search.
        """
        shares_target = self._last_pair[1] == target and self._last_pair[0] != source
        self._last_pair = source, target
        # Search backwards from a repeated target only if the network has been copied to a subgraph,
        # which validates all weights. Otherwise the backward search could fail on a weight that a
        # forward search would never read.
        if not shares_target or self.network.compact() is None:
            tree = self.tree(source, np.array([target]))
            path = tree.path_to(target)
            return None if path is None else (path, tree.costs[tree.place(target)].item())
        self._backward = self._backward or CheapestPaths(self.network.reversed(), self._cost_max)
        if (back := self._backward.tree(target, np.array([source])).path_to(source)) is None:
            return None
        path = PathRef(back.nodes[::-1], back.relationships[::-1])
        nodes = np.array(path.nodes)
        ids = np.array(path.relationships, dtype=np.int64)
        # Sum the weights from source to target, so that the cost rounds as in a forward search.
        return path, self.network.weights(nodes[:-1], ids, nodes[1:]).cumsum()[-1:].sum().item()

    def tree(self, source: int, targets: IntArray | None = None) -> SearchTree:
        """The cheapest paths to the ``targets`` within reach, or to all nodes within reach.

        The tree's nodes are sorted. They include every node that costs less than the most expensive
        target.
        """
        if self._last is not None and self._last[0] == source:
            _, tree, is_complete = self._last
            if is_complete or _has_all(tree, targets):
                return tree
        # A search without targets is likely to be as large as the one before it.
        expected_nodes = len(self._last[1].nodes) if self._last and targets is None else 0
        self._last = None
        work = 2 * expected_nodes * self.network.node_work
        tree = _search(self.network, source, targets, self._cost_max, work, 0.0)
        self._last = source, tree, not _has_all(tree, targets)
        return tree

    def trees(self, sources: IntArray, targets: IntArray | None) -> Iterator[SearchTree]:
        """Yield the shortest-path tree of each source.

        The sources are searched one by one, until passing them to SciPy in batches is cheaper.
        """
        network = self.network
        done = 0
        saving = 0  # the work that batching the sources in SciPy would have saved so far
        while done < len(sources):
            compact = network if isinstance(network, SubgraphNetwork) else network.compact()
            if compact is not None and saving >= compact.scipy_work(0, by_weight=True):
                block = sources[done : done + _block_size(compact)]
                yield from self._block(compact, block)
                done += len(block)
                continue
            begun = 0 if compact is None else compact.work
            yield (tree := self.tree(sources.item(done), targets))
            done += 1
            if compact is not None:
                count = len(compact.subgraph.nodes)
                saving += _SEARCH_WORK + compact.work - begun - _BLOCK_NODE_WORK * count
                # This search stopped at its targets, but a batch would visit the other nodes, too.
                if _has_all(tree, targets):
                    saving -= _REACHED_WORK * (count - len(tree.nodes))

    def _block(self, compact: SubgraphNetwork, sources: IntArray) -> Iterator[SearchTree]:
        """Yield the trees of several sources, from one call of SciPy."""
        if compact is self.network:
            yield from scipy_dijkstra_block(compact, sources, self._cost_max)
            return
        starts = compact.subgraph.positions(sources)
        found = scipy_dijkstra_block(compact, starts[starts >= 0], self._cost_max)
        for source, start in zip(sources.tolist(), starts.tolist(), strict=True):
            yield self.tree(source) if start < 0 else next(found).in_ids(compact.subgraph)


def _block_size(network: SubgraphNetwork) -> int:
    """The number of sources for one call of SciPy, within its limits of time and memory."""
    room = network.budget.left_bytes // (_BLOCK_NODE_BYTES * (len(network.subgraph.nodes) + 1))
    return max(min(weighted_searches_per_call(network.subgraph.size), room), 1)


def _has_all(tree: SearchTree, targets: IntArray | None) -> bool:
    return targets is not None and bool(among(targets, tree.nodes).all())


def _search(
    network: Network,
    source: int,
    targets: IntArray | None,
    cost_max: float,
    earlier_work: int,
    radius: float,
) -> SearchTree:
    """Search from ``source``, and switch to a faster method as the search grows.

    ``radius`` is the cost up to which an earlier attempt has searched without an answer.
    """
    search: _Dijkstra | Relaxation = _Dijkstra(network, source, targets, cost_max)
    work_at_start = network.work - earlier_work
    scipy_at = inf
    if isinstance(network, SubgraphNetwork):
        scipy_at = work_at_start + network.scipy_work(_PREPARING_WORK, by_weight=True)
    while len(search.waiting):
        if network.work >= scipy_at and isinstance(network, SubgraphNetwork):
            return _by_scipy(network, source, targets, cost_max, max(radius, search.radius))
        compact = network.compact()
        if compact is not None and (start := compact.subgraph.position(source)) >= 0:
            ends = None if targets is None else compact.subgraph.positions(targets)
            # If the subgraph lacks a target, search without targets, so as to reach all nodes.
            ends = None if ends is None or (ends < 0).any() else ends
            radius = max(radius, search.radius)
            tree = _search(compact, start, ends, cost_max, network.work - work_at_start, radius)
            return tree.in_ids(compact.subgraph)
        if isinstance(search, _Dijkstra) and search.is_wide:
            if isinstance(network, SubgraphNetwork) and scipy_at == inf and _has_room(network):
                return delta_stepping(network, source, targets, cost_max)
            radius = search.radius
            search = Relaxation(network, source, targets, cost_max)
        search.advance()
    return search.tree()


def _has_room(network: SubgraphNetwork) -> bool:
    return 4 * NODE_BYTES * len(network.subgraph.nodes) < network.budget.left_bytes


def _by_scipy(
    network: SubgraphNetwork, source: int, targets: IntArray | None, cost_max: float, radius: float
) -> SearchTree:
    """Search within a growing cost ``radius``, until the tree has all targets.

    Once a 32nd of the nodes is reached, the next search goes up to ``cost_max`` at once.
    """
    if network.subgraph.size <= _SMALL_SIZE_MAX:
        return scipy_dijkstra(network, source, cost_max)
    factor = 3.0
    reached = 0
    while True:
        is_large = 32 * reached > len(network.subgraph.nodes)
        is_last = targets is None or is_large or not radius
        radius = cost_max if is_last else min(factor * radius, cost_max)
        tree = scipy_dijkstra(network, source, radius)
        if radius == cost_max or _has_all(tree, targets):
            return tree
        if len(tree.nodes) < 2 * reached:
            # The tree has not even doubled, so let the radius grow much faster.
            factor *= factor * factor
        reached = len(tree.nodes)


class _Dijkstra:
    """Dijkstra's algorithm with a binary heap.

    It sets ``is_wide`` when the caller should switch to the vectorized ``Relaxation``.
    """

    def __init__(
        self, network: Network, source: int, targets: IntArray | None, cost_max: float
    ) -> None:
        self._network = network
        self._cost_max = cost_max
        self._held = HeldMemory(network.budget)
        # The targets that are not settled yet.
        self._targets = None if targets is None else set(targets.tolist())
        # Maps each discovered node to (least cost so far, previous node, relationship).
        self._labels: dict[int, tuple[float, int, int]] = {source: (0.0, source, -1)}
        self._settled: list[int] = []
        # Among equal costs, targets come first, and then nodes in the order of their discovery.
        self.waiting = [(0.0, 0, source)]
        self.radius = 0.0
        self.is_wide = not network.narrow_nodes_max

    def advance(self) -> None:
        """Settle a few nodes."""
        network = self._network
        queue = self.waiting
        labels = self._labels
        targets = self._targets or set()
        cost_max = self._cost_max
        known = len(labels)
        entries = 0

        def upcoming() -> list[int]:
            return [node for _, _, node in queue]

        for _ in range(_NODES_AT_A_TIME):
            if not queue:
                break
            cost, _, node = heappop(queue)
            # Skip an outdated entry: a cheaper path to this node was found after it was queued.
            if cost > labels[node][0]:
                continue
            self._settled.append(node)
            self.radius = cost
            targets.discard(node)
            if not targets and self._targets is not None:
                queue.clear()
                break
            relationships, neighbours, weights = network.weighted(node, upcoming)
            if len(queue) + len(neighbours) > _QUEUE_MAX or not network.narrow_nodes_max:
                self.is_wide = True
                heappush(queue, (cost, 0, node))
                break
            entries += len(neighbours)
            for relationship, end, weight in zip(relationships, neighbours, weights, strict=True):
                total = cost + weight
                if total <= cost_max and (end not in labels or total < labels[end][0]):
                    labels[end] = total, node, relationship
                    heappush(queue, (total, 0 if end in targets else len(labels), end))
        network.count_narrow_step(_NODES_AT_A_TIME, 16 * entries)
        self._held.add(_NODE_BYTES * (len(labels) - known))

    def tree(self) -> SearchTree:
        nodes = np.sort(np.array(self._settled, dtype=np.int64))
        costs, before, relationships = zip(*[self._labels[n] for n in nodes.tolist()], strict=True)

        def links() -> ParentLinks:
            ids = np.array(relationships, dtype=np.int64)
            return ParentLinks(np.where(ids < 0, -1, nodes.searchsorted(before)), ids.take)

        return SearchTree(self._network.budget, nodes, links, costs=np.array(costs))
