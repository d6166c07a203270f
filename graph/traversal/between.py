"""Shortest paths between two nodes, by a breadth-first search from both ends.

The side with the smaller frontier takes the next step. The first step that reaches a node of the
other side ends the search: no path is shorter, or the sides would have met before. A shortest path
repeats no node, so relationship uniqueness needs no check.

When the two sides have done as much work as a complete search by SciPy would take, that search
answers instead. Its tree also serves later pairs that have the same end.
"""

import numpy as np

from rayft.graph.traversal.breadth import FULL_SEARCH_WORK, BreadthFirst
from rayft.graph.traversal.compiled import scipy_breadth_first
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.references import PathRef

# A complete search is considered only if the two sides have not met after this many steps. In
# a shallower graph, a bidirectional search visits far fewer nodes.
_DEEP_STEPS = 6  # tuning only; tests vary it from 1 to 4


class PairSearch:
    """Searches one network for pairs of different nodes, up to ``length_max`` steps apart."""

    __slots__ = ("_backward", "_forward", "_last_target", "_length_max", "_tree")

    def __init__(self, forward: Network, backward: Network, length_max: int | None) -> None:
        self._forward = forward
        self._backward = backward
        self._length_max = length_max
        # The last complete search: whether it went backwards, its start, and its result.
        self._tree: tuple[bool, int, SearchTree] | None = None
        self._last_target = -1

    def path(self, source: int, target: int) -> PathRef | None:
        """One shortest path, or None if there is none."""
        found = self._search(source, target)
        if not isinstance(found, SearchTree):
            return found
        if found.nodes.item(0) == source:
            return found.path_to(target)
        path = found.path_to(source)
        return None if path is None else PathRef(path.nodes[::-1], path.relationships[::-1])

    def distance(self, source: int, target: int) -> int:
        """The length of a shortest path, or -1 if there is none."""
        found = self._search(source, target)
        if not isinstance(found, SearchTree):
            return -1 if found is None else len(found.relationships)
        place = found.place(target if found.nodes.item(0) == source else source)
        return len(found.paths(place).relationships) if len(place) else -1

    def known_tree(self, source: int, target: int) -> SearchTree | None:
        """The tree of an earlier complete search from ``source``, or backwards from ``target``."""
        if self._tree is not None and self._tree[1] == (target if self._tree[0] else source):
            return self._tree[2]
        return None

    def _search(self, source: int, target: int) -> PathRef | SearchTree | None:
        """Return a shortest path, a complete search tree from one of the two nodes, or None."""
        if (tree := self.known_tree(source, target)) is not None:
            return tree
        # If the target repeats, a complete search from it is the one that can be used again.
        backwards = target == self._last_target
        self._last_target = target
        ahead = BreadthFirst(self._forward, [source], with_paths=True)
        back = BreadthFirst(self._backward, [target], with_paths=True)
        length = work = 0
        while length != self._length_max:
            near, far = (back, ahead) if len(back.frontier) < len(ahead.frontier) else (ahead, back)
            if not len(near.frontier):
                break
            if not near.depth and _is_hub_beside(near, far):
                near, far = far, near
            work -= near.network.work
            if (step := near.advance(far.numbers, onward=far.depth > 0)) is not None:
                # The sides have met. Join the way back to the source with the way to the target.
                left, relationship, right = step if near is ahead else step[::-1]
                (before, first), (after, last) = ahead.way_back(left), back.way_back(right)
                return PathRef((*before[::-1], *after), (*first[::-1], relationship, *last))
            work += near.network.work
            if (length := length + 1) >= _DEEP_STEPS and length != self._length_max:
                tree = self._complete(backwards, target if backwards else source, work)
                if tree is not None:
                    return tree
        return None

    def _complete(self, backwards: bool, start: int, work: int) -> SearchTree | None:
        """Search the whole graph from one end; None until the ``work`` so far justifies that."""
        compact = (self._backward if backwards else self._forward).compact(work // 2)
        if compact is None or work < compact.scipy_work(FULL_SEARCH_WORK / 4):
            return None
        if (position := compact.subgraph.position(start)) < 0:
            return None
        tree = scipy_breadth_first(compact, np.array([position]), self._length_max)
        self._tree = backwards, start, tree.in_ids(compact.subgraph)
        return self._tree[2]


def _is_hub_beside(near: BreadthFirst, far: BreadthFirst) -> bool:
    """Whether the side ``far`` of a bidirectional search should expand before the side ``near``.

    That is so if ``near`` starts at a high-degree node and ``far`` has reached few nodes.
    """
    network = near.network
    if not isinstance(network, StoredNetwork) or far.numbers.count > network.narrow_nodes_max:
        return False
    if network.rules is not None or network.root.restrictions is not None:
        # With filters or restrictions, finding the degree costs as much as the expansion itself.
        return False
    return len(network.incident(int(near.frontier[0]))[1]) > Network.narrow_entries_max
