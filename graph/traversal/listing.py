"""Lists paths one step at a time, in plain Python.

Extending trails by one level costs dozens of NumPy calls, however few the trails are. Along a
chain, that overhead dominates. ``NarrowTrails`` therefore takes over from the operators while the
trails are few.

A *trail* is a path that repeats no relationship, and a *level* is all trails of one length. The
module also has ``simple_paths_between``, which lists the paths between two nodes that repeat no
node, and ``StepAllowance``, which limits a naive attempt at such a task.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import repeat

import numpy as np

from rayft.graph.storage.adjacency import Incident
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.breadth import (
    reachable,
    reached_subgraph,
)
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network, SubgraphNetwork
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.traversal.walks import Matrix
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import IntArray

# Above this number of trails in one level, vectorized expansion is faster than plain Python.
_TRAILS_MAX = 96  # tuning only; tests vary it from 1 to 16
_LOOKBACK_MAX = 512  # tuning only; tests vary it from 1 to 16
_TRAIL_BYTES = 200
_EARLIER_STEP_BYTES = 80
# Simple paths are first enumerated without pruning, for up to this number of steps. That costs
# about as much as computing the distances that pruning needs.
_UNPRUNED_STEPS_MAX = 256  # tuning only; tests vary it from 1 to 16


class TooManyStepsError(Exception):
    """A path enumeration has exceeded its ``StepAllowance``."""


class StepAllowance:
    """Limits the steps of a naive path enumeration, tried before a search with a costly setup."""

    def __init__(self, steps_max: int) -> None:
        self._steps_left = steps_max

    def incident(self, expander: Callable[[int], Incident], node: int) -> Incident:
        """Return the relationships and neighbours of ``node``, and deduct them from the allowance.

        Raises ``TooManyStepsError`` if the allowance is exceeded.
        """
        steps = expander(node)
        self._steps_left -= 1 + len(steps[0])
        if self._steps_left < 0:
            raise TooManyStepsError
        return steps


class NarrowTrails:
    """Extends a few trails of one length level by level, until they end or become many.

    The initial trails have the relationships ``earlier``, and end at ``nodes``. Every trail has a
    number, its *place*: the initial trails come first, and each new trail gets the next number.
    With ``repeats`` they are walks, which may use a relationship again.
    """

    def __init__(
        self, network: Network, earlier: Matrix, nodes: IntArray, *, repeats: bool
    ) -> None:
        self._network = network
        self._earlier = earlier
        self._repeats = repeats
        self._held = HeldMemory(network.budget)
        self._held.add(_EARLIER_STEP_BYTES * earlier.size)
        self._earlier_sets = [set(trail) for trail in earlier.tolist()]
        # For each relationship in use, the number of the first trail that contains it.
        self._first_use: dict[int, int] = dict.fromkeys(earlier.ravel().tolist(), 0)
        # For each trail: the trail that it extends, its last relationship, and its initial trail.
        self._parents = [-1] * len(nodes)
        self._relationships = [-1] * len(nodes)
        self._origins = [*range(len(nodes))]
        self.frontier = nodes  # the end nodes of the longest trails, which are numbered last
        self.length = int(earlier.shape[1])
        self.is_wide = False
        # The relationships of the newest trails, as long as each extends the one before it. They
        # move into the lists above only if the chain branches.
        self._chained: list[IntArray] = []
        self._on_chain: NodeNumbers | None = None  # the positions that this chain has visited

    @property
    def count(self) -> int:
        return len(self._parents) + sum(map(len, self._chained))

    def origins(self, first: int) -> IntArray:
        """For each trail from number ``first`` on, the initial trail that it extends."""
        if len(self._earlier) == 1:
            return np.zeros(self.count - first, dtype=np.int64)
        self._unchain()
        return np.array(self._origins[first:], dtype=np.int64)

    def advance(self, trails_min: int, length_max: int | None) -> tuple[IntArray, IntArray]:
        """Extend the trails by whole levels, until about ``trails_min`` new trails exist.

        Returns the end node and the length of each new trail.
        """
        network = self._network
        first_length = self.length + 1
        # Read from an in-memory ``Subgraph`` if there is one with all nodes of the frontier. There
        # a single trail can follow a chain of nodes without any bookkeeping for each step.
        compact = network.compact(network.node_work * trails_min)
        start = NO_IDS if compact is None else compact.subgraph.positions(self.frontier)
        if compact is None or (start < 0).any():
            nodes, sizes = self._levels(network.incident, self.frontier, trails_min, length_max)
        else:
            left = trails_min if length_max is None else min(trails_min, length_max - self.length)
            if len(start) == 1 and len(nodes := self._chain(compact, start.item(), left)):
                nodes = compact.subgraph.ids(nodes)
                self._count_trails(len(nodes))
                self.frontier, self.length = nodes[-1:], self.length + len(nodes)
                return nodes, np.arange(first_length, self.length + 1)
            nodes, sizes = self._levels(compact.incident_ids, start, trails_min, length_max)
            nodes = compact.subgraph.nodes.take(nodes)
        self._count_trails(len(nodes))
        if sizes:
            self.frontier = nodes[len(nodes) - sizes[-1] :]
        self.length += len(sizes)
        lengths = np.arange(first_length, self.length + 1)
        return nodes, lengths if sizes.count(1) == len(sizes) else lengths.repeat(sizes)

    def _count_trails(self, count: int) -> None:
        self._network.count_narrow_step(count, count)
        self._held.add(_TRAIL_BYTES * count)

    def _chain(self, network: SubgraphNetwork, position: int, steps_max: int) -> IntArray:
        """Follow a chain: extend the single trail for as long as its end node has one edge.

        Returns the added nodes. Adds nothing if the chain meets itself or an earlier trail.
        """
        subgraph = network.subgraph
        entries = []
        starts = subgraph.offsets.data
        stops = subgraph.offsets[1:].data
        if self._on_chain is None:
            self._on_chain = NodeNumbers(network)
            self._on_chain.add_few([position])
        targets = subgraph.targets.data
        for _ in repeat(None, steps_max):
            if stops[position] - (entry := starts[position]) != 1:
                break
            entries.append(entry)
            position = targets[entry]
        taken = np.fromiter(entries, np.int64, len(entries))
        ids = subgraph.relationships.take(taken).astype(np.int64, copy=False)
        nodes = subgraph.targets.take(taken).astype(np.int64)
        is_simple = len(self._on_chain.add(nodes)) == len(nodes)
        if not is_simple or not self._first_use.keys().isdisjoint(ids.data):
            return NO_IDS
        self._chained.append(ids)
        return nodes

    def _unchain(self) -> None:
        """Move the trails in ``_chained`` into the per-trail lists, such as ``_parents``."""
        for ids in self._chained:
            self._network.budget.check()
            first = len(self._parents)
            self._first_use.update(zip(ids.data, range(first, first + len(ids)), strict=True))
            self._parents += range(first - 1, first - 1 + len(ids))
            self._relationships += ids.tolist()
            self._origins += self._origins[-1:] * len(ids)
        self._chained = []
        self._on_chain = None

    def _levels(
        self,
        incident: Callable[[int], Incident],
        frontier: IntArray,
        trails_min: int,
        length_max: int | None,
    ) -> tuple[IntArray, list[int]]:
        """Extend the trails level by level. Return the new end nodes and each level's size."""
        # The chain has reached a dead end, so it need not be moved into the lists.
        if self._chained and not incident(frontier.item())[0]:
            return NO_IDS, [0]
        self._unchain()
        parents = self._parents
        relationships = self._relationships
        origins = self._origins
        first_use = self._first_use
        queue = frontier.tolist()
        # ``count`` is the next trail's number, and ``level_end`` the first number of the new level.
        count = level_end = len(parents)
        first = count - len(queue)
        enough = count + trails_min
        levels_max = None if length_max is None else length_max - self.length
        sizes: list[int] = []
        for place, node in enumerate(queue, first):  # the queue grows meanwhile
            ids, ends = incident(node)
            if count + len(ends) - level_end > _TRAILS_MAX:
                # The level is too wide. Discard its beginning, and let the caller go on with
                # arrays.
                del parents[level_end:], relationships[level_end:], origins[level_end:]
                self.is_wide = True
                break
            for step, id in enumerate(ids):
                if id not in first_use:
                    first_use[id] = count
                elif self._has(place, id):
                    continue
                queue.append(ends[step])
                parents.append(place)
                relationships.append(id)
                origins.append(origins[place])
                count += 1
            if place + 1 == level_end:
                sizes.append(count - level_end)
                level_end = count
                if count >= enough or len(sizes) == levels_max or self.is_wide:
                    break
        return np.array(queue[len(frontier) : level_end - first], dtype=np.int64), sizes

    def _has(self, place: int, relationship: int) -> bool:
        """Whether a trail already contains a relationship, and so must not follow it again."""
        if self._repeats:
            return False
        if relationship in self._earlier_sets[self._origins[place]]:
            return True
        # Walk back along the trail. No trail numbered below ``first_user`` has the relationship.
        first_user = self._first_use[relationship]
        lookback = 0
        while place >= first_user and self._relationships[place] != relationship:
            place = self._parents[place]
            lookback = lookback + 1
        if lookback > _LOOKBACK_MAX:  # arrays compare long trails faster
            self.is_wide = True
            self._network.budget.check()
        return place >= first_user

    def relationships_of(self, places: IntArray) -> list[IntArray]:
        """Return the relationship ids of each trail whose number is in ``places``."""
        # Each trail is traced back to one that is known. Trails after ``last`` are in ``_chained``.
        known: dict[int, IntArray] = dict(enumerate(self._earlier))
        last = len(self._parents) - 1
        chained = np.concatenate([NO_IDS, *self._chained])
        for wanted in distinct(np.minimum(places, last)).tolist():
            place = wanted
            newer = []
            while place not in known:
                newer.append(self._relationships[place])
                place = self._parents[place]
            known[wanted] = np.concatenate((known[place], np.array(newer[::-1], dtype=np.int64)))
        return [
            known[place]
            if place <= last
            else np.concatenate((known[last], chained[: place - last]))
            for place in places.tolist()
        ]


def simple_paths_between(
    network: Network, source: int, target: int, length_max: int
) -> Iterator[PathRef]:
    """Yield all paths from ``source`` to ``target`` that repeat no node.

    The search is depth first, and follows each node's relationships in reverse order.

    A small search runs without pruning. A larger one takes a step only if the target can still be
    reached within ``length_max``.
    """
    if source == target:
        return iter([PathRef((source,), ())])
    if length_max == 0:
        return iter(())
    incident = partial(StepAllowance(_UNPRUNED_STEPS_MAX).incident, network.incident)
    try:
        return iter([*_simple_paths(network, incident, source, target, lambda _: length_max - 1)])
    except TooManyStepsError:
        return _pruned_simple_paths(network, source, target, length_max)


def _pruned_simple_paths(
    network: Network, source: int, target: int, length_max: int
) -> Iterator[PathRef]:
    part = reached_subgraph(network, np.array([source]), length_max)
    if (goal := part.position(target)) < 0:
        return
    compact = SubgraphNetwork(part, network.budget)
    compact.held.add(2 * part.size_bytes)
    length_max = min(length_max, len(part.nodes))
    distances = np.full(len(part.nodes), length_max)
    distances.put(*reachable(compact.reversed(), np.array([goal]), length_max))
    start = part.position(source)
    depths_max = length_max - distances
    for path in _simple_paths(compact, compact.incident_ids, start, goal, depths_max.item):
        yield PathRef(tuple(part.nodes.take(path.nodes).tolist()), path.relationships)


def _simple_paths(
    network: Network,
    incident: Callable[[int], Incident],
    source: int,
    target: int,
    depth_max: Callable[[int], int],
) -> Iterator[PathRef]:
    """Yield the simple paths from ``source`` to ``target``, depth first.

    A path is pruned if it takes more than ``depth_max(node)`` steps to an intermediate node.
    """

    def steps_from(node: int) -> Iterator[tuple[int, int]]:
        relationships, neighbours = incident(node)
        return zip(reversed(relationships), reversed(neighbours), strict=True)

    path = {source: -1}  # maps each node of the current path to the relationship that reached it
    stack = [steps_from(source)]
    while stack:
        network.count_narrow_step(0, 1)
        if (step := next(stack[-1], None)) is None:
            stack.pop()
            path.popitem()
            continue
        relationship, node = step
        if node == target:
            yield PathRef((*path, target), (*path.values(), relationship)[1:])
        elif node not in path and len(path) <= depth_max(node):
            path[node] = relationship
            stack.append(steps_from(node))
