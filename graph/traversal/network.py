"""The interface through which searches read the graph.

A *network* consists of the edges (*steps*) that one search may follow, and their weights. Searches
know nothing else of the graph. ``stored.py`` has the network that reads the store.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from rayft.graph.storage.adjacency import Edges, Incident
from rayft.graph.traversal.limits import (
    ARRAY_STEP_WORK,
    ENTRY_WORK,
    SCIPY_CALL_WORK,
    HeldMemory,
    SearchBudget,
)
from rayft.graph.traversal.subgraph import FloatArray, Positions, Subgraph
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import IntArray

WeightedSteps = tuple[Sequence[int], Sequence[int], Sequence[float]]
Upcoming = Callable[[], Sequence[int]]

# A vectorized expansion reads this many relationships per batch, unless one node has more.
PIECE_ENTRIES_MAX = 1 << 17  # tuning only; tests vary it from 1 to 16
# A search in plain Python checks the deadline at intervals of this many work units.
_CHECK_WORK = 200_000
_NARROW_STEP_WORK = 4_000
# Importing SciPy takes a third of a second, so a search imports it only after this amount of work.
_IMPORT_WORK = 8_000_000  # tuning only; tests vary it from 0 to 16


class Network:
    """The graph as a search sees it: the edges (*steps*) that it may follow, and their weights.

    A network belongs to one statement and one state of the graph.
    """

    # A frontier within these limits counts as narrow, and is expanded in plain Python.
    narrow_nodes_max = 20  # tuning only; tests vary it from 1 to 4
    narrow_entries_max = 600  # tuning only; tests vary it from 1 to 16
    narrow_depth_min = 0
    # The work of one call of ``incident``.
    node_work = 2_000
    # The expected work of a search's next step, for each node of its frontier.
    frontier_node_work = 300

    def __init__(self, budget: SearchBudget) -> None:
        self.budget = budget
        self.work = 0  # the total work of all searches in this network so far
        self._check_at = _CHECK_WORK

    @property
    def incident(self) -> Callable[[int], Incident]:
        """A function that returns (relationships, neighbours) for the edges that leave a node."""
        raise NotImplementedError

    def weighted(self, node: int, upcoming: Upcoming = tuple) -> WeightedSteps:
        """The relationships, neighbours and weights of one node's steps.

        ``upcoming()`` gives the nodes that the search will probably ask for next.
        """
        raise NotImplementedError

    def expand(self, nodes: IntArray) -> Iterable[Edges]:
        """Yield the steps from ``nodes`` in batches: (indices, relationships, neighbours)."""
        raise NotImplementedError

    def expand_onward(self, nodes: IntArray) -> Iterable[Edges]:
        """Like ``expand``, but may leave out the steps to *dead ends*: nodes that no step leaves.

        A search from both ends may use this once its other side has taken a step. A path can have a
        dead end only as its last node, and the other side has then seen all steps to that node.
        """
        return self.expand(nodes)

    def neighbours(self, nodes: IntArray) -> Iterable[IntArray]:
        """Like ``expand``, but yield only the neighbours."""
        return (neighbours for _, _, neighbours in self.expand(nodes))

    def weights(self, here: IntArray, relationships: IntArray, there: IntArray) -> FloatArray:
        """The weights of some steps. In a network without weights, each step weighs 1."""
        return np.ones(len(relationships))

    def weighed(self, subgraph: Subgraph) -> Subgraph:
        """Return a copy of ``subgraph`` with this network's weight for each edge."""
        weights = np.empty(len(subgraph.targets))
        for page, steps in subgraph.pages():
            self.budget.check()
            weights[page] = self.weights(*steps)
        return replace(subgraph, weights=weights)

    def reversed(self) -> Network:
        """The network with each step in the opposite direction."""
        raise NotImplementedError

    def without_rules(self) -> Network:
        """Return this network without its filter and weights, so possibly with more edges."""
        return self

    def dense_bound(self) -> int | None:
        """An exclusive upper bound on the node ids; None if the ids are too sparse for an array."""
        return None

    def compact(self, more_work: int = 0) -> SubgraphNetwork | None:
        """Return a copy of the whole network in CSR arrays, or None if that does not pay off yet.

        The copy is returned if it is cached, or if the work so far justifies building it.
        ``more_work`` is additional work of the search, done elsewhere or about to be done.
        """
        return None

    def count_narrow_step(self, nodes: int, entries: int) -> None:
        """Add the cost of a plain Python expansion to ``work``; check the deadline periodically."""
        self.work += _NARROW_STEP_WORK + self.node_work * nodes + 2 * ENTRY_WORK * entries
        if self.work >= self._check_at:
            self._check_at = self.work + _CHECK_WORK
            self.budget.check()

    def count_wide_step(self, entries: int) -> None:
        """Add the cost of a vectorized expansion to ``work``, and check the deadline."""
        self.work += ARRAY_STEP_WORK + ENTRY_WORK * entries
        self.budget.check()


class SubgraphNetwork(Network):
    """A network over a ``Subgraph``. Nodes and relationships are indices into its arrays, not ids.

    ``is_isolated`` says that this process sends no Raft heartbeats, so that a long call of SciPy is
    harmless.
    """

    narrow_nodes_max = 32  # tuning only; tests vary it from 1 to 4
    node_work = 1_000

    def __init__(
        self, subgraph: Subgraph, budget: SearchBudget, *, is_isolated: bool = False
    ) -> None:
        super().__init__(budget)
        self.subgraph = subgraph
        self.held = HeldMemory(budget)
        self._is_isolated = is_isolated
        self._offsets = subgraph.offsets.data
        self._targets = subgraph.targets.data
        self._ids = subgraph.relationships.data
        self._reversed: SubgraphNetwork | None = None

    @property
    def incident(self) -> Callable[[int], Incident]:
        return self._incident

    def _incident(self, node: int) -> Incident:
        start = self._offsets[node]
        stop = self._offsets[node + 1]
        return range(start, stop), self._targets[start:stop]

    def incident_ids(self, node: int) -> Incident:
        """Like ``incident``, but return relationship ids instead of edge indexes."""
        start = self._offsets[node]
        stop = self._offsets[node + 1]
        return self._ids[start:stop], self._targets[start:stop]

    def weighted(self, node: int, upcoming: Upcoming = tuple) -> WeightedSteps:
        start = self._offsets[node]
        stop = self._offsets[node + 1]
        weights = self.subgraph.weights
        own = [1.0] * (stop - start) if weights is None else weights[start:stop].tolist()
        return range(start, stop), self._targets[start:stop], own

    def expand(self, nodes: IntArray) -> Iterator[Edges]:
        for first, counts, entries in self._entries(nodes):
            places = np.arange(first, first + len(counts)).repeat(counts)
            yield places, entries, self.subgraph.targets.take(entries).astype(np.int64)

    def neighbours(self, nodes: IntArray) -> Iterator[IntArray]:
        for _, _, entries in self._entries(nodes):
            yield self.subgraph.targets.take(entries).astype(np.int64)

    def _entries(self, nodes: IntArray) -> Iterator[tuple[int, Positions, IntArray]]:
        """Yield, for each batch of ``nodes``: its start index, its degrees and its edge indexes."""
        offsets = self.subgraph.offsets
        starts = offsets.take(nodes).astype(np.int64)
        counts = offsets[1:].take(nodes) - starts
        is_small = counts.sum() <= PIECE_ENTRIES_MAX
        for piece in (slice(0, len(nodes)),) if is_small else pieces(counts, PIECE_ENTRIES_MAX):
            entries = spans(starts[piece], counts[piece])
            self.count_wide_step(len(entries))
            yield piece.start, counts[piece], entries

    def weights(self, here: IntArray, relationships: IntArray, there: IntArray) -> FloatArray:
        weights = self.subgraph.weights
        return np.ones(len(relationships)) if weights is None else weights.take(relationships)

    def reversed(self) -> SubgraphNetwork:
        """Return the network with all edges reversed. Its edge indexes differ from this one's."""
        if self._reversed is None:
            self._reversed = self.over(self.subgraph.transposed())
        return self._reversed

    def over(self, subgraph: Subgraph) -> SubgraphNetwork:
        """Wrap another subgraph in a network with the same budget, and charge for its memory."""
        network = SubgraphNetwork(subgraph, self.budget, is_isolated=self._is_isolated)
        network.held.add(subgraph.size_bytes)
        return network

    def dense_bound(self) -> int:
        return len(self.subgraph.nodes)

    def scipy_work(self, work_per_element: float, *, by_weight: bool = False) -> float:
        """Return the amount of work after which a search should switch to SciPy.

        The result is infinite if the subgraph is too large for one call, or memory is short.
        """
        needed_bytes = 64 * len(self.subgraph.nodes) + 8 * len(self.subgraph.targets)
        fits = self.subgraph.fits_one_weighted_call if by_weight else self.subgraph.fits_one_call
        if not (fits or self._is_isolated) or needed_bytes > self.budget.left_bytes:
            return np.inf
        fixed = SCIPY_CALL_WORK if "scipy.sparse.csgraph" in sys.modules else _IMPORT_WORK
        return fixed + work_per_element * self.subgraph.size
