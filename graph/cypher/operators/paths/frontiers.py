"""Many breadth-first searches at once, each of which begins at the end of a trail.

A search and a node that it has reached are one integer, ``search * width + node``. So the frontiers
of all searches are one sorted array, and a level takes the same few NumPy calls for one search as
for a thousand.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.operators.base import Execution, arange
from rayft.graph.cypher.operators.expand import DIRECTIONS, Found, expand_pieces
from rayft.graph.cypher.operators.paths.steps import FLIPPED, Steps
from rayft.graph.cypher.operators.paths.walks import Matrix
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.values.vector import BoolArray, Chunk, IntArray

__all__ = ["NO_PAIRS", "Frontiers", "Origins", "Stepper", "distances_between"]

NO_PAIRS: IntArray = np.zeros(0, dtype=np.int64)
# The pairs of the latest levels are kept apart until they are so many. Otherwise a search along a
# chain would copy all that it has seen for every step.
_RECENT_PAIRS_MAX = 4_096
# A search that waits for a level counts as so many relationships.
_WAITING_COST = 1 / 8


@dataclass(frozen=True, slots=True)
class Origins:
    """Where searches begin: trails of equal length, whose relationships they must not use."""

    rows: IntArray  # of the chunk
    nodes: IntArray  # at which the trails end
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
        """The trails at ``places``, each with one more step."""
        used = np.concatenate((self.used[places], relationships[:, None]), axis=1)
        return Origins(self.rows[places], nodes, used)


class Stepper:
    """Takes the steps that a pattern allows for the rows of one chunk.

    ``reverse``: the pattern is walked from its right end. ``visited`` counts the pairs that all
    searches have reached, by which callers choose how many searches run together.
    """

    __slots__ = ("_chunk", "_reverse", "execution", "steps", "visited", "width")

    def __init__(self, execution: Execution, steps: Steps, chunk: Chunk, *, reverse: bool) -> None:
        self.execution = execution
        self.steps = steps
        self._chunk = chunk
        self._reverse = reverse
        self.width = max(int(execution.context.root.next_node_id), 1)
        self.visited = 0

    def follow(
        self, origins: Origins, searches: IntArray, nodes: IntArray, *, backwards: bool = False
    ) -> Iterator[Found]:
        """The steps from ``nodes``, in pieces: searches, relationships and neighbours."""
        execution, steps = self.execution, self.steps
        for positions, relationships, neighbours in expand_pieces(
            execution.context.root, nodes, self._direction(backwards), steps.types
        ):
            execution.budget.check()
            owners = searches[positions]
            allowed: BoolArray | None = None
            if steps.test is not None or steps.distinct_from:
                here = nodes[positions]
                ends = (here, neighbours) if self._reverse == backwards else (neighbours, here)
                rows = origins.rows[owners]
                allowed = steps.allowed(execution, self._chunk, rows, relationships, ends)
            for used in origins.used.T:
                unused = used[owners] != relationships
                allowed = unused if allowed is None else allowed & unused
            if allowed is None:
                yield owners, relationships, neighbours
            else:
                yield owners[allowed], relationships[allowed], neighbours[allowed]

    def degree(self, nodes: IntArray, *, backwards: bool) -> int:
        """The number of relationships that a step from all of ``nodes`` looks at."""
        root = self.execution.context.root
        return int(root.degree(nodes, self._direction(backwards), self.steps.types).sum())

    def _direction(self, backwards: bool) -> str:
        direction = DIRECTIONS[self.steps.direction]
        return FLIPPED[direction] if backwards else direction


class Frontiers:
    """The latest level of each search: ``pairs``, ascending, and their two parts."""

    __slots__ = (
        "_backwards",
        "_older",
        "_origins",
        "_recent",
        "_stepper",
        "nodes",
        "pairs",
        "searches",
    )

    def __init__(self, stepper: Stepper, origins: Origins, targets: IntArray | None = None) -> None:
        """Start the searches at their origins, or backwards from ``targets`` if given."""
        self._stepper = stepper
        self._origins = origins
        self._backwards = targets is not None
        self._older = self._recent = NO_PAIRS
        self.searches = arange(len(origins.rows))
        self.nodes = origins.nodes if targets is None else targets
        self.pairs = self.searches * stepper.width + self.nodes

    def remember(self) -> None:
        """Keep later levels from coming back to the pairs of this one."""
        self._stepper.execution.budget.charge(self.pairs.nbytes)
        self._recent = _merged(self._recent, self.pairs)
        if len(self._recent) > _RECENT_PAIRS_MAX:
            self._older, self._recent = _merged(self._older, self._recent), NO_PAIRS

    def seen(self, pairs: IntArray) -> BoolArray:
        """Which of ``pairs`` are remembered."""
        found = among(pairs, self._recent)
        return found | among(pairs, self._older) if len(self._older) else found

    def advance(self) -> None:
        """Go on to the next level. There must be a pair to go on from."""
        stepper = self._stepper
        steps = stepper.follow(self._origins, self.searches, self.nodes, backwards=self._backwards)
        pieces = [distinct(searches * stepper.width + nodes) for searches, _, nodes in steps]
        pairs = pieces[0] if len(pieces) == 1 else distinct(np.concatenate(pieces))
        self.pairs = pairs[~self.seen(pairs)]
        self.searches, self.nodes = np.divmod(self.pairs, stepper.width)
        stepper.visited += len(pairs)

    def keep(self, searches: BoolArray) -> None:
        """End the searches for which the mask is false."""
        kept = searches[self.searches]
        if not kept.all():
            self.pairs = self.pairs[kept]
            self.searches, self.nodes = self.searches[kept], self.nodes[kept]

    def close(self) -> None:
        """Give back the memory."""
        self._stepper.execution.budget.release(self._older.nbytes + self._recent.nbytes)


def _merged(pairs: IntArray, others: IntArray) -> IntArray:
    """Two ascending arrays as one. The stable sort merges sorted runs in linear time."""
    return np.sort(np.concatenate((pairs, others)), kind="stable") if len(pairs) else others


def distances_between(
    stepper: Stepper, origins: Origins, targets: IntArray, limits: IntArray
) -> IntArray:
    """The fewest steps from each origin to its target, or -1 if that is more than its limit.

    The searches go from both ends, and the side with fewer relationships takes the next step. A
    search ends when its sides meet, or when one of them has nowhere to go. Searches share their
    frontier on the side that has fewer distinct nodes, unless their steps depend on the row.
    """
    found = np.where(origins.nodes == targets, 0, -1)
    sides = [Frontiers(stepper, origins), Frontiers(stepper, origins, targets)]
    common, owners = 1, arange(len(found))  # that side, and the search of each origin in it
    if len(found) > 1 and not origins.length and stepper.steps.alike:
        starts, ends = distinct(origins.nodes), distinct(targets)
        common, nodes = (0, starts) if len(starts) < len(ends) else (1, ends)
        owners = nodes.searchsorted(sides[common].nodes)
        some = Origins.at(origins.rows[: len(nodes)], nodes)
        sides[common] = Frontiers(stepper, some, nodes if common else None)
    shared, own = sides[common], sides[1 - common]
    # The shared side has few relationships, but each of its steps keeps all searches waiting. That
    # counts against it, so that the other side gets its turn, and finds its dead ends.
    waiting, waited = (len(found) - len(shared.nodes)) * _WAITING_COST, [0.0, 0.0]
    start_count = len(sides[0].nodes)
    for side in sides:
        side.remember()
    going = (found < 0) & (limits > 0)
    distance = 0
    while going.any():
        own.keep(going)
        shared.keep(_marked(owners[going], len(found)))
        near, far = sides
        cost = stepper.degree(near.nodes, backwards=False) + waited[0]
        if cost > start_count and stepper.degree(far.nodes, backwards=True) + waited[1] < cost:
            near = far
        waited[common] = waited[common] + waiting if near is shared else 0
        near.advance()
        near.remember()
        distance += 1
        meets = among(owners[own.searches] * stepper.width + own.nodes, shared.pairs)
        found[own.searches[meets]] = distance
        going = _marked(own.searches, len(found)) & _marked(shared.searches, len(found))[owners]
        going &= (found < 0) & (limits > distance)
    for side in sides:
        side.close()
    return found


def _marked(places: IntArray, count: int) -> BoolArray:
    marks = np.zeros(count, dtype=np.bool_)
    marks[places] = True
    return marks
