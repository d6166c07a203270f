"""The result of a search: a tree of the edges by which each node was reached.

Most callers need only the nodes, so the edges are computed lazily when a path is requested.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import IntArray

# Up to this number of paths are reconstructed one by one in plain Python, rather than with arrays.
_FEW_PATHS = 24  # tuning only; tests vary it from 0 to 4
_PLACE_BYTES = 32
_PATH_STEP_BYTES = 48


class PathArrays(NamedTuple):
    """Many paths, concatenated into one array of node ids and one of relationship ids.

    A path with n nodes has n - 1 relationships.
    """

    ends: IntArray  # the offset in ``nodes`` at which each path ends
    nodes: IntArray
    relationships: IntArray

    def references(self, start: int, stop: int) -> list[PathRef]:
        """Return the paths in ``range(start, stop)`` as objects. The range must not be empty."""
        # Each path has one relationship less than nodes. So the relationships of path n begin n
        # places before its nodes do.
        first = self.ends.item(start - 1) if start else 0
        ends = self.ends[start:stop].tolist()
        nodes = self.nodes[first : ends[-1]].tolist()
        relationships = self.relationships[first - start : ends[-1] - stop].tolist()
        found = []
        low = 0
        for number, end in enumerate(ends):
            high = end - first
            steps = relationships[low - number : high - number - 1]
            found.append(PathRef(tuple(nodes[low:high]), tuple(steps)))
            low = high
        return found


class ParentLinks(NamedTuple):
    """For each node of a tree, its parent's index (-1 for a root) and the relationship from it."""

    parents: IntArray
    # Maps the indexes of non-root nodes to the relationships from their parents.
    relationships_at: Callable[[IntArray], IntArray]


class SearchTree:
    """The ``nodes`` that a search has reached, with their parent links, depths and costs.

    A *place* is an index into ``nodes``. The optional function ``route`` returns the nodes and
    relationships of the path to one place, which is faster than following ``links``.
    """

    __slots__ = ("_budget", "_costs", "_depths", "_held", "_links", "_route", "nodes")

    def __init__(
        self,
        budget: SearchBudget,
        nodes: IntArray,
        links: ParentLinks | Callable[[], ParentLinks],
        *,
        depths: IntArray | Callable[[], IntArray] | None = None,
        costs: FloatArray | None = None,
        route: Callable[[int], tuple[IntArray, IntArray]] | None = None,
    ) -> None:
        self._route = route
        self._budget = budget
        self._held = HeldMemory(budget)
        self._held.add(_PLACE_BYTES * len(nodes))
        self.nodes = nodes
        self._links = links
        self._depths = depths
        self._costs = costs

    @property
    def links(self) -> ParentLinks:
        if not isinstance(self._links, ParentLinks):
            self._links = self._links()
        return self._links

    @property
    def costs(self) -> FloatArray:
        """The cost of the path to each node; its depth if the search has no weights."""
        return self.depths.astype(np.float64) if self._costs is None else self._costs

    @property
    def depths(self) -> IntArray:
        """The depth of each node. If the search gave none, pointer doubling computes them."""
        if callable(self._depths):
            self._depths = self._depths()
        elif self._depths is None:
            parents = self.links.parents
            ahead = np.where(parents < 0, np.arange(len(parents)), parents)
            depths = (parents >= 0).astype(np.int64)
            while (further := depths.take(ahead)).any():
                self._budget.check()
                depths += further
                ahead = ahead.take(ahead)
            self._depths = depths
        return self._depths

    def place(self, node: int) -> IntArray:
        """Return the index of ``node`` in ``nodes`` as an array; empty if it was not reached."""
        return np.flatnonzero(self.nodes == node)

    def in_ids(self, subgraph: Subgraph) -> SearchTree:
        """Return this tree with the node and edge indexes of ``subgraph`` replaced by real ids."""
        own_links = self._links
        own_route = self._route

        def links() -> ParentLinks:
            parents, entries_at = own_links if isinstance(own_links, ParentLinks) else own_links()
            return ParentLinks(
                parents, lambda places: subgraph.relationships.take(entries_at(places))
            )

        def route(place: int) -> tuple[IntArray, IntArray]:
            assert own_route is not None
            positions, entries = own_route(place)
            return subgraph.ids(positions), subgraph.relationships.take(entries)

        return SearchTree(
            self._budget,
            subgraph.ids(self.nodes),
            links,
            depths=self._depths,
            costs=self._costs,
            route=None if own_route is None else route,
        )

    def lineages(self, places: IntArray) -> tuple[IntArray, IntArray]:
        """The concatenated node indices of the paths to ``places``, and each path's end offset."""
        parents = self.links.parents
        if len(places) <= _FEW_PATHS:
            lines = [lineage(parents.data, place, self._budget) for place in places.tolist()]
            return np.concatenate([NO_IDS, *lines]), np.cumsum([*map(len, lines)], dtype=np.int64)
        ends = (self.depths.take(places) + 1).cumsum()
        self._budget.expect(_PATH_STEP_BYTES * ends.item(-1))
        along = np.empty(ends[-1], dtype=np.int64)
        # Fill all paths at once, from their last nodes back to their roots.
        cursors = ends - 1
        while len(places):
            self._budget.check()
            along[cursors] = places
            places = parents.take(places)
            going = places >= 0
            places = places[going]
            cursors = cursors[going] - 1
        return along, ends

    def paths(self, places: IntArray) -> PathArrays:
        """Return the path from a start node to each of ``nodes[places]``."""
        if len(places) == 1 and self._route is not None:
            nodes, relationships = self._route(places.item())
            return PathArrays(np.array([len(nodes)]), nodes, relationships)
        return self.paths_along(*self.lineages(places))

    def paths_along(self, along: IntArray, ends: IntArray) -> PathArrays:
        """Convert the node indexes from ``lineages`` into paths of node and relationship ids."""
        parents, relationships_at = self.links
        steps = along[parents.take(along) >= 0]
        return PathArrays(ends, self.nodes.take(along), relationships_at(steps))

    def path_to(self, node: int) -> PathRef | None:
        """The path from a start to a node, or None if the node was not reached."""
        place = self.place(node)
        return self.paths(place).references(0, 1)[0] if len(place) else None


def lineage(parents: memoryview, last: int, budget: SearchBudget) -> IntArray:
    """Return the node indexes from the root down to ``last``. A root's parent is negative."""
    budget.check()
    line = []
    while last >= 0:
        line.append(last)
        last = parents[last]
    return np.array(line[::-1], dtype=np.int64)
