"""The k shortest trails between two nodes, by length, and ways round from a node to itself.

A search from the target gives the distance of every node to it. Then trails are enumerated from
the source, depth first in blocks, with a limit on their length: a partial trail that cannot reach
the target within the limit is not followed. If more trails are wanted than were found, the limit
goes up to the least length that was turned away (iterative deepening A*, Korf 1985, with exact
distances). So the first trails cost little more than a shortest path.

Without directions the distance says little of ways round: the shortest way back is the way come.
``_round`` finds how long the shortest way round is that uses no relationship twice, if there is
one: label each node with the relationship by which the search left the origin; a relationship
between nodes with different labels closes a way round, and the shortest of these is the shortest.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher.operators.paths.breadth import Search
from rayft.graph.cypher.operators.paths.steps import Walker
from rayft.graph.cypher.operators.paths.walks import Walks
from rayft.graph.cypher.plan import FROM, STEP
from rayft.graph.cypher.syntax import Direction
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import IntArray

__all__ = ["Distances", "shortest_trails"]

_BLOCK_ROWS = 8192
_FAR = np.iinfo(np.int64).max // 4


def shortest_trails(
    walker: Walker,
    origin: int,
    target: int,
    minimum: int,
    maximum: int | None,
    count: int,
    known: Distances,
    *,
    groups: bool,
) -> Iterator[Walks]:
    """Trails from the origin to the target, the ``count`` shortest or all of the ``count`` smallest
    lengths, as ``walker`` goes."""
    distances = known.to(walker, target)
    least = int(distances[origin])
    if origin == target and minimum > 0:
        least = _round(walker, origin, distances)
    limit = max(least, minimum)
    if minimum == 0 and origin == target:
        limit = 0
    while limit < _FAR and (maximum is None or limit <= maximum) and count > 0:
        found = 0
        following = [_FAR]
        for walks in _of_length(walker, origin, target, limit, distances, following):
            if not groups:
                walks = walks.slice(0, count - found)
            found += len(walks)
            yield walks
            if not groups and found == count:
                return
        count -= (found > 0) if groups else found
        limit = following[0]


class Distances:
    """Distances to the node that was asked for last: rows often share an end."""

    __slots__ = ("_found", "_target")

    def __init__(self) -> None:
        self._target = -1
        self._found: IntArray = np.zeros(0, dtype=np.int64)

    def to(self, walker: Walker, target: int) -> IntArray:
        """The distance of each node to the target, as ``walker`` goes."""
        if target != self._target or not walker.steps.alike:
            self._found = _distances(walker.reversed(), target)
            self._target = target
        return self._found


def _distances(walker: Walker, target: int) -> IntArray:
    """The number of steps from each node to the target; ``_FAR`` where there is no way."""
    size = int(walker.execution.context.root.next_node_id)
    distances: IntArray = np.full(size, _FAR, dtype=np.int64)
    distances[target] = 0
    search = Search(walker, target)
    while search.grow():
        distances[search.frontier] = search.depth
    return distances


def _of_length(
    walker: Walker,
    origin: int,
    target: int,
    length: int,
    distances: IntArray,
    following: list[int],
) -> Iterator[Walks]:
    """All trails of one length; ``following[0]`` becomes the least length that was turned away."""
    budget = walker.execution.budget
    stack = [Walks.of_length_zero(np.array([origin], dtype=np.int64))]
    while stack:
        budget.check()
        walks = stack.pop()
        depth = walks.relationships.shape[1]
        if depth == length:
            ended = walks.take(walks.nodes[:, -1] == target)
            if len(ended):
                yield ended
        for positions, relationships, nodes in walker.expand(walks.nodes[:, -1]):
            fresh = ~(walks.relationships[positions] == relationships[:, None]).any(axis=1)
            needed = depth + 1 + distances[nodes]
            late = fresh & (needed > length)
            if late.any():
                following[0] = min(following[0], int(needed[late].min()))
            rows = np.flatnonzero(fresh & ~late)
            for start in range(0, len(rows), _BLOCK_ROWS):
                part = rows[start : start + _BLOCK_ROWS]
                longer = walks.longer(positions[part], relationships[part], nodes[part])
                budget.charge(longer.nbytes)
                stack.append(longer)
        budget.release(walks.nbytes if depth else 0)


def _round(walker: Walker, origin: int, distances: IntArray) -> int:
    """The length of the shortest way round from a node to itself, or ``_FAR``."""
    start: IntArray = np.array([origin], dtype=np.int64)
    if walker.steps.direction is not Direction.BOTH:
        nearest = [
            int(distances[nodes].min()) for _, _, nodes in walker.expand(start) if len(nodes)
        ]
        return min(min(nearest, default=_FAR) + 1, _FAR)
    steps = walker.steps
    if steps.test is not None and steps.test.uses & {FROM, STEP}:
        # It may allow a step and not the step back, which would hide ways round from this search.
        walker = walker.with_steps(replace(steps, test=None))
    labels: IntArray = np.full(len(distances), -1, dtype=np.int64)
    depths: IntArray = np.full(len(distances), _FAR, dtype=np.int64)
    depths[origin] = 0
    frontier, depth, best = start, 0, _FAR
    while len(frontier) and 2 * depth < best:
        fresh = []
        for positions, relationships, nodes in walker.expand(frontier):
            here = frontier[positions]
            label = np.where(here == origin, relationships, labels[here])
            new = depths[nodes] == _FAR
            labels[nodes[new][::-1]] = label[new][::-1]
            depths[nodes[new]] = depth + 1
            fresh.append(distinct(nodes[new]))
            # The relationship that labelled a neighbour of the origin is no way round.
            closes = np.where(nodes == origin, nodes == here, label != labels[nodes])
            if closes.any():
                best = min(best, int((depth + 1 + depths[nodes[closes]]).min()))
        frontier = fresh[0] if len(fresh) == 1 else distinct(np.concatenate(fresh))
        depth += 1
    return best
