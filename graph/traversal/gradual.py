"""Defines searches that announce the work of each step, so that a caller can pause or drop them.

Such a search is a generator. It yields the work of its next step before it takes that step, so it
never expands a hub unasked. One unit of work is one node or relationship that a step reads.
"""

from collections.abc import Generator

import numpy as np

from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.distinct import among, common
from rayft.graph.traversal.breadth import BreadthFirst, walk_ends
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.subgraph import NO_IDS, Subgraph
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


def gradual_walk_ends_among(
    network: StoredNetwork,
    starts: IntArray,
    minimum: int,
    maximum: int | None,
    candidates: IntArray,
) -> Gradual[IntArray]:
    """Find those of ``candidates`` that ``gradual_walk_ends`` would find.

    The search goes backwards from the candidates, and then forwards along only the steps that it
    has read. That is cheap if the starts reach much and few nodes lead to a candidate, as with a
    tree of folders. ``starts``, ``candidates`` and the result are ascending and distinct.
    """
    back = network.reversed()
    seen = NodeNumbers(back)
    seen.add_new(candidates)
    # A shortest walk from the starts passes no further start, so the search ends at each of them.
    frontier = candidates if minimum else candidates[~among(candidates, starts)]
    steps: list[Edges] = [(NO_IDS, NO_IDS, NO_IDS)]
    depth = 0
    while len(frontier) and depth != maximum:
        yield _level_work(back, frontier)
        earlier = [NO_IDS]
        for places, relationships, sources in back.expand(frontier):
            steps.append((sources, relationships, frontier.take(places)))
            earlier.append(sources.take(seen.add(sources)))
        frontier = np.concatenate(earlier)
        frontier = frontier[~among(frontier, starts)]
        depth += 1
    sources, relationships, targets = map(np.concatenate, zip(*steps, strict=True))
    subgraph = Subgraph.of_steps(sources, relationships, targets, candidates)
    start_positions = among(subgraph.nodes, starts).nonzero()[0]
    if not len(start_positions):
        return NO_IDS
    forward = SubgraphNetwork(subgraph, network.budget)
    ends = walk_ends(forward, start_positions, minimum, maximum).nodes
    return common(candidates, np.sort(subgraph.ids(ends)))


def _level_work(network: StoredNetwork, nodes: IntArray) -> int:
    return _LEVEL_WORK + len(nodes) + int(network.degrees(nodes).sum())
