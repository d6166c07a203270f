"""Implements the ``Network`` (``network.py``) that reads its edges from the stored graph.

Filters and weights are functions of arrays, and one call costs as much as dozens of steps in plain
Python. So they are evaluated *ahead* of the search where that is harmless: for the surroundings of
a narrow frontier, and for all relationships once the search has grown large. If such an evaluation
fails, the network goes back to evaluating only the steps that the search takes. An error therefore
reaches the user only from a relationship that the search has come to.

A *step* is a relationship in the direction in which it is followed. The *rules* are a search's
filter and weights. A frontier is *narrow* if it is small enough to be expanded node by node in
plain Python. *Work* estimates the time spent (``limits.py``); once it is high enough, ``compact``
copies all steps into a ``Subgraph``. A ``Layout`` is a cache entry for such a copy, and its *debt*
is the work that searches have done without the copy.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial, reduce
from itertools import pairwise
from math import inf

import numpy as np

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.storage.adjacency import Edges, Incident
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.single import OPPOSITE, Expander
from rayft.graph.traversal.layouts import Layout, Way, layout_of, read_subgraph
from rayft.graph.traversal.limits import ARRAY_STEP_WORK, ENTRY_WORK, HeldMemory, SearchBudget
from rayft.graph.traversal.network import (
    PIECE_ENTRIES_MAX,
    Network,
    SubgraphNetwork,
    Upcoming,
    WeightedSteps,
)
from rayft.graph.traversal.subgraph import FloatArray, Subgraph, stable_order
from rayft.graph.values.arrays import pieces
from rayft.graph.values.vector import BoolArray, IntArray

# The work of building a subgraph, in this order: the fixed cost, the cost per edge, the cost per
# scanned relationship of any type, and the cost per edge of evaluating filter and weight.
_BUILD_WORK_MIN = 500_000  # tuning only; tests vary it from 0 to 1e5
_BUILD_WORK = 45
_SCAN_WORK = 1
_RULE_WORK = 20
# This fraction of earlier statements' work counts towards the cost of building a subgraph.
_DEBT_SHARE = 1 / 4
# The memory per edge while a subgraph is built, and the maximum number of edges in a subgraph.
_BUILD_BYTES = 96
_ENTRIES_MAX = 1 << 24
# A plain Python step prefetches up to ``_AHEAD_NODES`` nodes or ``_AHEAD_ENTRIES`` edges. The cache
# of prefetched edges is cleared when it exceeds ``_KNOWN_ENTRIES_MAX``.
_AHEAD_NODES = 48  # tuning only; tests vary it from 1 to 4
_AHEAD_ENTRIES = 256  # tuning only; tests vary it from 1 to 16
_KNOWN_ENTRIES_MAX = 8_192  # tuning only; tests vary it from 1 to 16
# A cheapest-path search prefetches this many extra nodes for each node in its queue.
_AHEAD_LEVELS = 4
# While the store has no flat copy of the adjacency lists, a step with arrays costs
# ``_SCATTERED_FACTOR`` times more. Plain Python then handles frontiers of up to
# ``_SCATTERED_NARROW_NODES`` nodes.
_SCATTERED_FACTOR = 4
_SCATTERED_NARROW_NODES = 240  # tuning only; tests vary it from 1 to 4
# Ids count as dense if the next id is at most ``_IDS_PER_NODE * node_count + _SPARE_IDS``.
_IDS_PER_NODE = 8  # tuning only; tests vary it from 0 to 4
_SPARE_IDS = 1 << 14  # tuning only; tests vary it from 0 to 64
# Dead ends are looked for in a batch of at least ``_DEAD_END_STEPS_MIN`` steps. They are left out
# if they are ``_DEAD_END_SHARE_MIN`` of a sample of about ``_DEAD_END_SAMPLE`` nodes.
_DEAD_END_STEPS_MIN = 512  # tuning only; tests vary it from 1 to 16
_DEAD_END_SHARE_MIN = 0.5  # tuning only; tests vary it from 0 to 1
_DEAD_END_SAMPLE = 16

_StepTest = Callable[[IntArray, IntArray, IntArray], BoolArray | None]


@dataclass(frozen=True, slots=True)
class StepRules:
    """The edge filter and the edge weights of a search.

    Both functions take arrays of (from nodes, relationships, to nodes), and may raise
    ``GraphError`` or ``ValueError``.

    * ``allowed`` returns a mask of the edges to follow. None means all.
    * ``weights`` returns non-negative weights.
    * ``is_plain`` says that both functions are cheap and deterministic, so they may be evaluated
      for edges that the search has not reached.
    * ``key``, if not None, lets results be cached between statements. Rules with equal keys must
      give equal results, and read only relationship properties. With ``reads_nodes``, they may also
      read the labels and properties of an edge's two nodes.
    * ``allowed_ahead`` replaces ``allowed`` for prefetching and for the cache. It is needed if the
      error handling of ``allowed`` is valid for only one search.
    """

    allowed: _StepTest | None = None
    weights: Callable[[IntArray, IntArray, IntArray], FloatArray] | None = None
    is_plain: bool = True
    key: Hashable = None
    reads_nodes: bool = False
    allowed_ahead: _StepTest | None = None


class StoredNetwork(Network):
    """A network that reads the store. Its nodes and relationships are ids.

    ``ways`` has the types and directions to follow, and ``rules`` the filter and the weights. With
    ``backwards``, the two nodes of a step are swapped before they are passed to the rules.
    """

    def __init__(
        self,
        root: GraphReads,
        budget: SearchBudget,
        ways: tuple[Way, ...],
        rules: StepRules | None = None,
        *,
        backwards: bool = False,
    ) -> None:
        super().__init__(budget)
        self.root = root
        self.ways = ways
        self.rules = rules
        self.backwards = backwards
        expanders = [root.expander(*way) for way in ways]
        self._expander = expanders[0] if len(ways) == 1 else partial(_along_all, expanders)
        self._reads_ahead = rules is None or rules.is_plain
        # Whether the store has a cached copy of the adjacency lists in one array. A user with
        # restrictions never counts as having one: the method decides which of several equal paths
        # is found, and that must not reveal whether data is hidden.

        # equal paths is found, so it must not depend on that.
        self._is_flat = root.restrictions is None and all(root.flat_adjacency(*way) for way in ways)
        if rules is not None:
            self.narrow_nodes_max = 4 if rules.is_plain else 0
            self.narrow_depth_min = 3  # prefetching pays off only if the frontier stays small
        elif not self._is_flat:
            self.narrow_nodes_max = _SCATTERED_NARROW_NODES
            self.narrow_entries_max = _SCATTERED_FACTOR * Network.narrow_entries_max
        if not self._is_flat:
            self.frontier_node_work = _SCATTERED_FACTOR * Network.frontier_node_work
        if root.restrictions is not None:
            self.node_work = 2 * Network.node_work
        # The prefetched steps of each node: (relationships, neighbours, weights).
        self._known: dict[int, WeightedSteps] = {}
        self._known_entries = self._loads = 0
        self._reversed: StoredNetwork | None = None
        self._compact: SubgraphNetwork | None = None
        # The cache entries for the plain subgraph, and for the one with the filter and weights.
        self._layouts: tuple[Layout, Layout] | None = None
        self._compact_at = 0.0  # the amount of work after which a subgraph is built
        self._reported_work = 0

    def reversed(self) -> StoredNetwork:
        if self.rules is None and self.is_undirected:
            return self
        if self._reversed is None:
            ways = tuple([Way(OPPOSITE[direction], types) for direction, types in self.ways])
            self._reversed = StoredNetwork(
                self.root, self.budget, ways, self.rules, backwards=not self.backwards
            )
        return self._reversed

    def without(self, relationships: IntArray) -> StoredNetwork:
        """Return a network that also filters out ``relationships``, which should be few."""
        if not len(relationships):
            return self
        rules = self.rules or StepRules()

        def allowed(
            test: _StepTest | None, here: IntArray, ids: IntArray, there: IntArray
        ) -> BoolArray:
            mask: BoolArray = (relationships[:, None] != ids).all(axis=0)
            passed = None if test is None else test(here, ids, there)
            return mask if passed is None else mask & passed

        ahead = partial(allowed, rules.allowed_ahead or rules.allowed)
        fewer = replace(
            rules, allowed=partial(allowed, rules.allowed), allowed_ahead=ahead, key=None
        )
        return StoredNetwork(self.root, self.budget, self.ways, fewer, backwards=self.backwards)

    def without_rules(self) -> StoredNetwork:
        return StoredNetwork(self.root, self.budget, self.ways)

    @property
    def is_undirected(self) -> bool:
        return all(way.direction == "both" for way in self.ways)

    def dense_bound(self) -> int | None:
        bound = self.root.next_node_id
        is_dense = bound <= _IDS_PER_NODE * stored_root(self.root).node_count + _SPARE_IDS
        return bound if is_dense else None

    # ----------------------------------------------------------------- steps with arrays

    def degree_sum(self, nodes: IntArray) -> int:
        """An upper bound on the total degree of ``nodes``."""
        return sum([int(self.root.degree_bounds(nodes, *way).sum()) for way in self.ways])

    def degrees(self, nodes: IntArray) -> IntArray:
        """The number of steps that leave each node, before the filter.

        The numbers are exact, so that no choice by them reveals relationships that are hidden.
        """
        return reduce(np.add, [self.root.degree(nodes, *way) for way in self.ways])

    def expand(self, nodes: IntArray) -> Iterator[Edges]:
        return self._filter(nodes, self.unfiltered(nodes))

    def expand_onward(self, nodes: IntArray) -> Iterator[Edges]:
        return self._filter(nodes, self.unfiltered_onward(nodes))

    def _filter(self, nodes: IntArray, batches: Iterator[Edges]) -> Iterator[Edges]:
        """Apply the edge filter to batches of the steps from ``nodes``, and count their work."""
        for places, relationships, neighbours in batches:
            self.count_wide_step(len(places))
            if not self._is_flat:
                self.work += _SCATTERED_FACTOR * (ARRAY_STEP_WORK + ENTRY_WORK * len(places))
            if self.rules is not None:
                self.work += ARRAY_STEP_WORK + ENTRY_WORK * len(places)
                mask = self.allowed(nodes.take(places), relationships, neighbours)
                if mask is not None:
                    yield places[mask], relationships[mask], neighbours[mask]
                    continue
            yield places, relationships, neighbours

    def unfiltered(self, nodes: IntArray) -> Iterator[Edges]:
        """Like ``expand``, but without applying the filter."""
        if len(self.ways) == 1 or not len(nodes):
            yield from expand_pieces(self.root, nodes, *self.ways[0])
            return
        degrees = np.sum([self.root.degree_bounds(nodes, *way) for way in self.ways], axis=0)
        for piece in pieces(degrees, PIECE_ENTRIES_MAX):
            parts = [self.root.expand(nodes[piece], *way) for way in self.ways]
            places, relationships, neighbours = map(np.concatenate, zip(*parts, strict=True))
            order = stable_order(places)
            yield places[order] + piece.start, relationships[order], neighbours[order]

    def unfiltered_onward(self, nodes: IntArray) -> Iterator[Edges]:
        """Like ``expand_onward``, but without applying the filter.

        Dead ends, such as the users of a group or the files of a folder, are left out of a large
        batch if a sample shows that they are common.
        """
        for places, relationships, neighbours in self.unfiltered(nodes):
            if len(neighbours) >= _DEAD_END_STEPS_MIN and not self.is_undirected:
                sample = neighbours[:: max(len(neighbours) // _DEAD_END_SAMPLE, 1)]
                if (self.degrees(sample) == 0).mean() >= _DEAD_END_SHARE_MIN:
                    onward = self.degrees(neighbours).nonzero()[0]
                    yield places.take(onward), relationships.take(onward), neighbours.take(onward)
                    continue
            yield places, relationships, neighbours

    def allowed(
        self, here: IntArray, relationships: IntArray, there: IntArray, *, is_ahead: bool = False
    ) -> BoolArray | None:
        """Evaluate the edge filter. Return a mask of the edges that pass; None means all."""
        if self.rules is None or self.rules.allowed is None or not len(relationships):
            return None
        first, second = (there, here) if self.backwards else (here, there)
        if is_ahead and self.rules.allowed_ahead is not None:
            return self.rules.allowed_ahead(first, relationships, second)
        return self.rules.allowed(first, relationships, second)

    def weights(self, here: IntArray, relationships: IntArray, there: IntArray) -> FloatArray:
        if self.rules is None or self.rules.weights is None or not len(relationships):
            return np.ones(len(relationships))
        first, second = (there, here) if self.backwards else (here, there)
        return self.rules.weights(first, relationships, second)

    # ----------------------------------------------------------------- steps of one node

    @property
    def incident(self) -> Expander:
        return self._expander if self.rules is None else self._filtered

    def _filtered(self, node: int) -> Incident:
        return (self._known.get(node) or self.weighted(node))[:2]

    def weighted(self, node: int, upcoming: Upcoming = tuple) -> WeightedSteps:
        if (known := self._known.get(node)) is not None:
            return known
        if self._known_entries > _KNOWN_ENTRIES_MAX:
            self._known = {}
            self._known_entries = 0
        self._loads += 1
        # Prefetching ramps up slowly, because most searches soon end or switch to arrays.
        if self._reads_ahead and self._loads > 1:
            try:
                others = [each for each in upcoming() if each not in self._known]
                nodes_max = min(self._loads**2, _AHEAD_NODES) + _AHEAD_LEVELS * len(others)
                return self._load([node, *others], nodes_max)
            except (GraphError, ValueError) as error:
                self._stop_reading_ahead(error)
        return self._load([node], 1)

    def _load(self, wanted: list[int], nodes_max: int) -> WeightedSteps:
        """Return the filtered, weighted edges of ``wanted[0]``; prefetch those of nearby nodes."""
        incidents = self._surroundings(wanted, nodes_max)
        nodes = np.fromiter(incidents, np.int64, len(incidents))
        places = np.arange(len(nodes)).repeat([len(ids) for ids, _ in incidents.values()])
        relationships, neighbours = (
            np.asarray(lists[0] if len(lists) == 1 else [n for ids in lists for n in ids], np.int64)
            for lists in zip(*incidents.values(), strict=True)
        )
        self.count_narrow_step(len(nodes), 0)
        self.count_wide_step(len(places))
        mask = self.allowed(nodes[places], relationships, neighbours, is_ahead=nodes_max > 1)
        if mask is not None:
            places = places[mask]
            relationships = relationships[mask]
            neighbours = neighbours[mask]
        weights = self.weights(nodes[places], relationships, neighbours)
        # For a hub, return views of the arrays instead of building and caching Python lists.
        if len(nodes) == 1 and len(places) > _AHEAD_ENTRIES:
            return relationships.data, neighbours.data, weights.data
        ids, ends, costs = relationships.tolist(), neighbours.tolist(), weights.tolist()
        cuts = pairwise(places.searchsorted(np.arange(len(nodes) + 1)).tolist())
        for node, (start, stop) in zip(incidents, cuts, strict=True):
            self._known[node] = ids[start:stop], ends[start:stop], costs[start:stop]
        self._known_entries += len(ids) + 4 * len(nodes)
        return self._known[wanted[0]]

    def _surroundings(self, wanted: list[int], nodes_max: int) -> dict[int, Incident]:
        """Read the unfiltered relationships of up to ``nodes_max`` uncached nodes.

        The nodes are visited breadth first, beginning with ``wanted``.
        """
        found: dict[int, Incident] = {}
        queue = [*wanted]
        entries_max = max(_AHEAD_ENTRIES, 4 * nodes_max)
        for node in queue:  # the queue grows meanwhile
            if node in found or node in self._known:
                continue
            incident = self._expander(node)
            if len(queue) + len(incident[1]) > entries_max:
                return found or {node: incident}
            found[node] = incident
            if len(found) == nodes_max:
                break
            queue += incident[1]
        return found

    def _stop_reading_ahead(self, error: Exception) -> None:
        """Give up prefetching after an error. An exceeded limit is raised again."""
        if isinstance(error, LimitError):
            raise error
        self._reads_ahead = False
        if self.rules is not None:
            self.narrow_nodes_max = 0

    # ----------------------------------------------------------------- all steps as a subgraph

    def compact(self, more_work: int = 0) -> SubgraphNetwork | None:
        if self._compact is not None or not self._reads_ahead:
            return self._compact
        # ``plain`` caches all steps of the types, and ``ruled`` those with filter and weights.
        plain, ruled = self._layouts or self._find_layouts()
        ruled.debt += self.work - self._reported_work
        self._reported_work = self.work
        if (subgraph := ruled.subgraph) is not None:
            self._compact = SubgraphNetwork(subgraph, self.budget)
        elif self.work + more_work >= self._compact_at:
            self._compact_at = inf  # there is only one attempt
            try:
                self._compact = self._build(plain, ruled)
            except (GraphError, ValueError) as error:
                if isinstance(error, LimitError):
                    raise
                ruled.debt = 0
        return self._compact

    def _find_layouts(self) -> tuple[Layout, Layout]:
        """Look up the cached subgraphs, and compute after how much work to build a missing one."""
        root = self.root
        rules = self.rules
        plain = ruled = layout_of(root, self.ways)
        if rules is not None:
            ruled = Layout()
            if rules.key is not None:
                variant = rules.key, self.backwards and rules.reads_nodes
                ruled = layout_of(root, self.ways, variant, reads_nodes=rules.reads_nodes)
        if ruled.subgraph is None:
            entries = self._entries_max()
            price = _BUILD_WORK_MIN + (0 if rules is None else _RULE_WORK * entries)
            if plain.subgraph is None:
                # One scan for each type, or a single one if all types are wanted.
                scans = sum([len(way.types or "*") for way in self.ways])
                price += _SCAN_WORK * scans * stored_root(root).relationship_count
                price += _BUILD_WORK * entries
            self._compact_at = max(price - _DEBT_SHARE * ruled.debt, 1)
        self._layouts = plain, ruled
        return self._layouts

    def _entries_max(self) -> int:
        """An upper bound on the number of steps, including hidden and filtered ones.

        It affects only the choice of the search method, and no result.
        """
        root = stored_root(self.root)
        total = 0
        for direction, types in self.ways:
            count = root.relationship_count if types is None else sum(map(root.type_count, types))
            total += 2 * count if direction == "both" else count
        return total

    def _build(self, plain: Layout, ruled: Layout) -> SubgraphNetwork | None:
        """Build and cache the subgraph. Returns None if it is too large or has infinite weights."""
        budget = self.budget
        entries = self._entries_max()
        if entries > _ENTRIES_MAX or 2 * _BUILD_BYTES * entries > budget.spare_bytes():
            return None
        budget.before_long_step()
        budget.before_rows(entries // 16)
        building = HeldMemory(budget)
        building.add(_BUILD_BYTES * entries)
        if (subgraph := plain.subgraph) is None:
            plain.keep(subgraph := read_subgraph(self.root, self.ways, budget))
        if self.rules is not None:
            subgraph = self._with_rules(subgraph, self.rules)
            if subgraph.weights is not None and not np.isfinite(subgraph.weights).all():
                return None  # SciPy treats an infinite weight as a missing edge
            ruled.keep(subgraph)
        network = SubgraphNetwork(subgraph, budget)
        network.held.add(subgraph.size_bytes)
        return network

    def _with_rules(self, subgraph: Subgraph, rules: StepRules) -> Subgraph:
        if rules.allowed is not None:
            mask = np.ones(len(subgraph.targets), dtype=np.bool_)
            for page, steps in subgraph.pages():
                self.budget.check()
                if (allowed := self.allowed(*steps, is_ahead=True)) is not None:
                    mask[page] = allowed
            subgraph = subgraph.where(mask)
        return subgraph if rules.weights is None else self.weighed(subgraph)


def _along_all(expanders: list[Expander], node: int) -> Incident:
    relationships: list[int] = []
    neighbours: list[int] = []
    for expander in expanders:
        ids, ends = expander(node)
        relationships += ids
        neighbours += ends
    return relationships, neighbours


def expand_pieces(
    root: GraphReads, ids: IntArray, direction: str, types: tuple[str, ...] | None
) -> Iterable[Edges]:
    """Yield the result of ``root.expand`` in bounded batches. Positions index into ``ids``."""
    if len(ids) == 1 or len(ids) * root.degree_max(direction, types) <= PIECE_ENTRIES_MAX:
        return (root.expand(ids, direction, types),)
    degrees = root.degree_bounds(ids, direction, types)
    if degrees.sum() <= PIECE_ENTRIES_MAX:
        return (root.expand(ids, direction, types),)
    return _bounded(root, ids, degrees, Way(direction, types))


def _bounded(root: GraphReads, ids: IntArray, degrees: IntArray, way: Way) -> Iterator[Edges]:
    for piece in pieces(degrees, PIECE_ENTRIES_MAX):
        rows, relationships, neighbours = root.expand(ids[piece], *way)
        yield rows + piece.start, relationships, neighbours
