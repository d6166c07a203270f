"""Defines searches that announce the work of each step, so that a caller can pause or drop them.

Such a search is a generator. It yields the work of its next step before it takes that step, so it
never expands a hub unasked. One unit of work is one node or relationship that a step reads.
"""

from collections.abc import Generator

import numpy as np

from rayft.graph.traversal.breadth import BreadthFirst
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.vector import IntArray

# The fixed cost of one level of a search, in units of work.
_LEVEL_WORK = 32  # tuning only; tests vary it from 1 to 16

type Gradual[Result] = Generator[int, None, Result]


class PausedSearch[Result]:
    """A gradual search, with the work that it has done so far."""

    def __init__(self, search: Gradual[Result]) -> None:
        self._search = search
        self.work = 0  # includes the step that has been announced, but not yet taken

    def resume(self, work_max: int) -> Result | None:
        """Take steps while the total work stays within ``work_max``; return the result, if any.

        A search that has returned its result, or raised an error, must not be resumed.
        """
        while self.work <= work_max:
            try:
                self.work += next(self._search)
            except StopIteration as end:
                result: Result = end.value
                return result
        return None


def gradual_walk_ends(
    network: StoredNetwork, starts: IntArray, minimum: int, maximum: int | None
) -> Gradual[SearchTree]:
    """Find the nodes that walks of ``minimum`` (0 or 1) to ``maximum`` hops reach from ``starts``.

    A node's depth in the returned tree is its number of hops minus ``minimum``.
    """
    if minimum and len(starts):
        yield _level_work(network, starts)
        steps = () if maximum == 0 else network.expand(starts)
        starts = np.concatenate([NO_IDS, *[ends for _, _, ends in steps]])
    search = BreadthFirst(network, starts)
    while len(search.frontier) and search.depth + minimum != maximum:
        yield _level_work(network, np.asarray(search.frontier, dtype=np.int64))
        search.advance()
    return search.tree()


def _level_work(network: StoredNetwork, nodes: IntArray) -> int:
    # Exact degrees, because a restricted user's work must not reveal hidden relationships.
    entries = sum([int(network.root.degree(nodes, *way).sum()) for way in network.ways])
    return _LEVEL_WORK + len(nodes) + entries
