"""Many breadth-first searches at once, each of which begins at the end of a trail.

A search and a node that it has reached are one integer, ``search * width + node``. So the frontiers
of all searches are one sorted array, and a level takes the same few NumPy calls for one search as
for a thousand. That suits many small searches. Those that turn out deep or large start again one by
one (``breadth.py``, ``between.py``), where a level and a node cost less.

A *trail* is a path that repeats no relationship, and a search may not use those of its trail again.
``width`` exceeds all node ids. With a width of 1,000, the *pair* 2,017 thus means that search 2 has
reached node 17. Each search belongs to an input *row* of the Cypher operator.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.distinct import among, distinct, numbered
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.between import PairSearch
from rayft.graph.traversal.breadth import growing_trees
from rayft.graph.traversal.limits import DEEP_LEVELS, HeldMemory
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.subgraph import marked, run_starts
from rayft.graph.traversal.walks import Matrix
from rayft.graph.values.vector import BoolArray, IntArray

NO_PAIRS: IntArray = np.zeros(0, dtype=np.int64)
# Recently visited (search, node) pairs stay in a separate array, up to this number. Otherwise a
# search along a chain would copy its whole visited set at every step.
_RECENT_PAIRS_MAX = 4_096  # tuning only; tests vary it from 1 to 16
# From this number of pairs on, merging two sorted arrays is faster than a binary search for each.
_MERGED_PAIRS_MIN = 1_024  # tuning only; tests vary it from 0 to 16
# In ``distances_between``, many searches may share the frontier at one end. Advancing that frontier
# has this extra cost, in relationships, for each search that waits for it.
_WAITING_COST = 1 / 8
# The fixed cost of one level, in units of the work for one (search, node) pair.
_LEVEL_PAIRS = 512
# A batch is split into single searches once its work per search reaches this number of pairs. For
# deep searches, a quarter of that is enough.
_ALONE_PAIRS = 8_192  # tuning only; tests vary it from 512 to 4_096

# A vectorized edge filter that depends on the input row. Its arguments are each edge's input row,
# left node, relationship and right node. It returns a mask, or None if all edges pass.
RowTest = Callable[[IntArray, IntArray, IntArray, IntArray], BoolArray | None]


def searches_max(root: GraphReads) -> int:
    """The most rows that can search together before ``search * width + node`` could overflow."""
    return max((1 << 60) // max(root.next_node_id, 1), 1)


@dataclass(frozen=True, slots=True)
class Origins:
    """The starting points of a batch of searches.

    Each search continues a trail, and must not reuse that trail's relationships (``used``). All
    trails have the same length.
    """

    rows: IntArray  # the input row of each trail
    nodes: IntArray  # the last node of each trail
    used: Matrix

    @staticmethod
    def at(rows: IntArray, nodes: IntArray) -> Origins:
        """Make origins that are trails of length zero at ``nodes``."""
        return Origins(rows, nodes, np.zeros((len(rows), 0), dtype=np.int64))

    @property
    def length(self) -> int:
        return int(self.used.shape[1])

    def take(self, places: IntArray) -> Origins:
        return Origins(self.rows[places], self.nodes[places], self.used[places])

    def longer(self, places: IntArray, relationships: IntArray, nodes: IntArray) -> Origins:
        """Extend each trail ``places[i]`` by ``relationships[i]``, which leads to ``nodes[i]``."""
        used = np.concatenate((self.used[places], relationships[:, None]), axis=1)
        return Origins(self.rows[places], nodes, used)


class Stepper:
    """Expands the searches of many input rows, for paths of ``minimum`` to ``maximum`` steps.

    ``network_of`` returns the network of one row. If the edge filter depends on the row,
    ``row_test`` evaluates it for many rows at once. ``visited`` counts the (search, node) pairs
    reached so far.
    """

    def __init__(
        self,
        network_of: Callable[[int], StoredNetwork],
        row_test: RowTest | None,
        minimum: int,
        maximum: int | None,
    ) -> None:
        self._network_of = network_of
        self._row_test = row_test
        self._first = network_of(0)
        self.root, self.budget = self._first.root, self._first.budget
        self.minimum = minimum
        self.maximum = maximum
        # Whether all rows may follow the same edges, so that they can share searches.
        self.alike = row_test is None
        self.width = max(self.root.next_node_id, 1)
        self.visited = 0

    def network(self, row: int) -> StoredNetwork:
        return self._first if self.alike else self._network_of(row)

    def network_after(self, origins: Origins, search: int) -> StoredNetwork:
        """Return one search's network, without the relationships that its origin trail has used."""
        return self.network(origins.rows.item(search)).without(origins.used[search])

    def follow(
        self,
        origins: Origins,
        searches: IntArray,
        nodes: IntArray,
        *,
        backwards: bool = False,
        onward: bool = False,
    ) -> Iterator[Edges]:
        """Expand ``nodes``, and yield batches of (searches, relationships, neighbours).

        With ``onward``, steps to dead ends may be left out (``Network.expand_onward``).
        """
        network = self._first.reversed() if backwards else self._first
        if self.alike:
            expand = network.expand_onward if onward else network.expand
        else:
            expand = network.unfiltered_onward if onward else network.unfiltered
        for places, relationships, neighbours in expand(nodes):
            owners = searches.take(places)
            allowed: BoolArray | None = None
            if self._row_test is not None:
                self.budget.check()
                here = nodes.take(places)
                left, right = (neighbours, here) if network.backwards else (here, neighbours)
                allowed = self._row_test(origins.rows[owners], left, relationships, right)
            for used in origins.used.T:
                unused = used[owners] != relationships
                allowed = unused if allowed is None else allowed & unused
            if allowed is None:
                yield owners, relationships, neighbours
            else:
                yield owners[allowed], relationships[allowed], neighbours[allowed]

    def degree(self, nodes: IntArray, *, backwards: bool) -> int:
        """The total degree of ``nodes``: how many relationships expanding them would read."""
        return int(self.degrees(nodes, backwards=backwards).sum())

    def degrees(self, nodes: IntArray, *, backwards: bool) -> IntArray:
        """How many relationships expanding each of ``nodes`` would read."""
        network = self._first.reversed() if backwards else self._first
        return network.degrees(nodes)


class BatchCost:
    """Tracks the cost of a batch of searches, to decide when they should run one by one."""

    __slots__ = ("_levels", "_pairs")

    def __init__(self) -> None:
        self._levels = 0
        self._pairs = 0.0

    def add_level(self, pairs: int, searches: int) -> None:
        """Add one level's cost, given its number of (search, node) pairs and of searches."""
        self._levels += 1
        self._pairs += (_LEVEL_PAIRS + pairs) / max(searches, 1)

    @property
    def is_deep(self) -> bool:
        return self._levels >= DEEP_LEVELS and 4 * self._pairs >= _ALONE_PAIRS

    @property
    def is_large(self) -> bool:
        return self._pairs >= _ALONE_PAIRS


class Frontiers:
    """The current frontiers of many searches.

    ``pairs`` has the sorted values ``search * width + node``. ``searches`` and ``nodes`` have the
    same pairs, decoded.
    """

    def __init__(self, stepper: Stepper, origins: Origins, targets: IntArray | None = None) -> None:
        """Start the searches at their origins, or backwards from ``targets`` if given."""
        self._stepper = stepper
        self._origins = origins
        self._backwards = targets is not None
        self._older = self._recent = NO_PAIRS
        self.searches = np.arange(len(origins.rows))
        self._held = HeldMemory(stepper.budget)
        self._wanted: BoolArray | None = None
        self.has_advanced = False
        self.nodes = origins.nodes if targets is None else targets
        self.pairs = self.searches * stepper.width + self.nodes

    def remember(self) -> None:
        """Mark the current frontier as visited, so that later levels do not return to it."""
        self._held.add(self.pairs.nbytes)
        self._recent = _merged(self._recent, self.pairs)
        if len(self._recent) > _RECENT_PAIRS_MAX:
            self._older = _merged(self._older, self._recent)
            self._recent = NO_PAIRS

    def seen(self, pairs: IntArray) -> BoolArray:
        """Return a mask of the (search, node) ``pairs`` that are marked as visited."""
        found = among(pairs, self._recent)
        return found | among(pairs, self._older) if len(self._older) else found

    def advance(self, *, onward: bool = False) -> None:
        """Expand to the next level. The frontier must not be empty.

        With ``onward``, the level may lack dead ends (``Network.expand_onward``).
        """
        stepper = self._stepper
        self.has_advanced = True
        steps = stepper.follow(
            self._origins, self.searches, self.nodes, backwards=self._backwards, onward=onward
        )
        parts = [distinct(searches * stepper.width + nodes) for searches, _, nodes in steps]
        pairs = parts[0] if len(parts) == 1 else distinct(np.concatenate(parts))
        self.pairs = _without(_without(pairs, self._older), self._recent)
        self.searches = self.pairs // stepper.width  # several times as fast as divmod
        self.nodes = self.pairs - self.searches * stepper.width
        stepper.visited += len(pairs)

    def keep(self, searches: BoolArray) -> None:
        """End the searches for which the mask is false."""
        self._wanted = searches
        kept = searches[self.searches]
        if not kept.all():
            self.pairs = self.pairs[kept]
            self.searches, self.nodes = self.searches[kept], self.nodes[kept]

    @property
    def search_count(self) -> int:
        """The number of searches that still have a frontier, or 1 if none has."""
        return 1 + int(np.count_nonzero(self.searches[1:] != self.searches[:-1]))

    def spread(self, depth_max: int | None, *, lazy: bool) -> Iterator[Edges]:
        """Search forwards from the current frontier, which counts as depth 0.

        Yields arrays of (searches, nodes, depths). Each search reports a node once, in the order of
        depth and then id. Set ``lazy`` if the caller may stop early.
        """
        searches = self.searches
        starts = self.nodes
        depth = -1
        batch = BatchCost()
        is_batch = len(self._origins.rows) > 1
        # Advance all searches together while they are small and shallow.
        while is_batch and len(self.pairs) and not (batch.is_deep or batch.is_large):
            if (depth := depth + 1) > 0:
                self.advance()
            self.remember()
            yield self.searches, self.nodes, np.full(len(self.nodes), depth)
            if depth == depth_max:
                return
            batch.add_level(len(self.pairs), self.search_count)
        # Run each unfinished search again on its own, and skip the depths that were yielded above.
        for search in distinct(self.searches).tolist():
            network = self._stepper.network_after(self._origins, search)
            own = starts[slice(*searches.searchsorted([search, search + 1]))]
            for tree, first in growing_trees(network, own, depth_max, lazy=lazy):
                first = max(first, int(tree.depths.searchsorted(depth, "right")))
                depths = tree.depths[first:]
                nodes = _sorted_by_level(tree.nodes[first:], depths, self._stepper.width)
                yield np.full(len(nodes), search), nodes, depths
                if self._wanted is not None and not self._wanted[search]:
                    break


def _sorted_by_level(nodes: IntArray, depths: IntArray, width: int) -> IntArray:
    """Sort nodes by id within each depth, to match batches and generated code.

    ``depths`` must be sorted.
    """
    if len(nodes) and (depths.item(-1) + 1) * width >= 1 << 63:
        return nodes[np.lexsort((nodes, depths))]
    levels = depths * width
    return np.sort(levels + nodes) - levels


def _without(pairs: IntArray, others: IntArray) -> IntArray:
    """The ``pairs`` that are not among ``others``. Both are ascending and distinct."""
    if not len(others):
        return pairs
    if len(pairs) < _MERGED_PAIRS_MIN + len(others) // 4:
        return pairs.compress(others.take(others.searchsorted(pairs), mode="clip") != pairs)
    # Tag ``pairs`` with a low bit of 1 and ``others`` with 0. After the merge, a pair that occurs
    # in both arrays directly follows its copy from ``others``.
    both = _merged(others << 1, pairs << 1 | 1)
    is_new = (both & 1).astype(np.bool_)
    is_new[1:] &= both[1:] - both[:-1] != 1
    remaining: IntArray = both.compress(is_new) >> 1
    return remaining


def _merged(pairs: IntArray, others: IntArray) -> IntArray:
    """Merge two sorted arrays. The stable sort does that in linear time."""
    return np.sort(np.concatenate((pairs, others)), kind="stable") if len(pairs) else others


def distances_between(
    stepper: Stepper, origins: Origins, targets: IntArray, limits: IntArray
) -> IntArray:
    """The fewest steps from each origin to its target, or -1 if that is more than its limit.

    The searches go from both ends, and the side with fewer relationships takes the next step. A
    search ends when its sides meet, or when one of them has nowhere to go. Searches share their
    frontier on the side that has fewer distinct nodes, unless their steps depend on the row.
    """
    # ``found`` has the distances, and ``going`` marks the searches that have not ended.
    found = np.where(origins.nodes == targets, 0, -1)
    going = (found < 0) & (limits > 0)
    if len(found) == 1:
        return _distances_alone(stepper, origins, targets, limits * going, found)
    sides = [Frontiers(stepper, origins), Frontiers(stepper, origins, targets)]
    # ``common`` is the index of the shared side. ``owners`` has each origin's search on that side.
    common = 1
    owners = np.arange(len(found))
    if not origins.length and stepper.alike:
        starts = distinct(origins.nodes)
        ends = distinct(targets)
        common, nodes = (0, starts) if len(starts) < len(ends) else (1, ends)
        owners = nodes.searchsorted(sides[common].nodes)
        some = Origins.at(origins.rows[: len(nodes)], nodes)
        sides[common] = Frontiers(stepper, some, nodes if common else None)
    shared = sides[common]
    own = sides[1 - common]
    # The cheaper side advances next. The shared side has few relationships, but all searches wait
    # for each of its steps, so that waiting is added to its cost. This gives the other side turns,
    # in which searches at a dead end can finish.
    waiting = (len(found) - len(shared.nodes)) * _WAITING_COST
    waited = [0.0, 0.0]
    shared_count = max(len(shared.nodes), 1)
    start_count = len(sides[0].nodes)
    for side in sides:
        side.remember()
    distance = 0
    batch = BatchCost()
    while going.any() and not batch.is_deep:
        own.keep(going)
        shared.keep(marked(owners[going], len(found)))
        near, far = sides
        cost = stepper.degree(near.nodes, backwards=False) + waited[0]
        if cost > start_count and stepper.degree(far.nodes, backwards=True) + waited[1] < cost:
            near, far = far, near
        waited[common] = waited[common] + waiting if near is shared else 0
        near.advance(onward=far.has_advanced)
        near.remember()
        distance += 1
        # The searches that have ended early leave their share of the work to the others.
        open_count = shared.search_count
        batch.add_level(len(near.pairs) * open_count // shared_count, open_count)
        # A search has ended if a node of its own frontier is in its shared frontier, too.
        meets = among(owners[own.searches] * stepper.width + own.nodes, shared.pairs)
        found[own.searches[meets]] = distance
        going = marked(own.searches, len(found)) & marked(shared.searches, len(found))[owners]
        going &= (found < 0) & (limits > distance)
    return _distances_alone(stepper, origins, targets, limits * going, found)


def _distances_alone(
    stepper: Stepper, origins: Origins, targets: IntArray, limits: IntArray, found: IntArray
) -> IntArray:
    """Fill in the distances ``found`` without batching, for the rows with a positive limit.

    Rows that have the same node at one end share a search where possible.
    """
    # Searches with equal ``keys`` form a group, which takes one search from its ``near`` node.
    searches = keys = (limits > 0).nonzero()[0]
    near = origins.nodes
    far = targets
    if len(searches) > 1 and stepper.alike and not origins.length:
        if len(distinct(far[searches])) < len(distinct(near[searches])):
            near, far = far, near
        searches = searches[near[searches].argsort(kind="stable")]
        keys = near[searches]
    for start, stop in pairwise([*run_starts(keys).nonzero()[0].tolist(), len(keys)]):
        group = searches[start:stop]
        network = stepper.network_after(origins, group.item(0))
        limit = int(limits[group].max())
        if len(group) == 1:
            search = PairSearch(network, network.reversed(), limit)
            found[group] = search.distance(origins.nodes[group].item(), targets[group].item())
            continue
        network = network.reversed() if near is targets else network
        goals, numbers = numbered(far[group])
        depths = np.full(len(goals), -1)
        for tree, first in growing_trees(network, near[group[:1]], limit):
            hits = first + among(tree.nodes[first:], goals).nonzero()[0]
            depths[goals.searchsorted(tree.nodes[hits])] = tree.depths[hits]
            if depths.min() >= 0:
                break
        group_depths = depths[numbers]
        is_within_limit = group_depths <= limits[group]
        found[group] = np.where(is_within_limit, group_depths, -1)
    return found
