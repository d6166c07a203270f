"""One shortest path between two nodes: a search from both ends, a level at a time.

The side with the smaller frontier takes the next step. The first step that reaches the other side's
nodes ends the search: the sides have then taken ``i`` and ``j`` steps, and no path is shorter than
``i + j``, else they had met before. A shortest path repeats no node, so relationship uniqueness
needs no check.

This is the search that people wait for, and most of its time would go into looking up what is never
looked at: which relationship led where matters for one step of each level. So a step reads the
store's flat adjacency itself, keeps what it took to find neighbours, and says the rest when a path
is read off. A test is asked about nodes that have not been seen, and of no others.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.paths.steps import Walker
from rayft.graph.cypher.operators.paths.walks import Walks
from rayft.graph.storage.adjacency import FlatLists
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["one_between"]

# Up to here nodes that stand in a frontier twice cost less than finding them.
_DOUBLES_MAX = 256
_POSITIONS: IntArray = np.arange(1 << 16, dtype=np.int64)


class _Walked:
    """A step that the walker took."""

    __slots__ = ("_frontier", "_positions", "_relationships", "nbytes", "neighbours")

    def __init__(
        self, frontier: IntArray, positions: IntArray, relationships: IntArray, neighbours: IntArray
    ) -> None:
        self._frontier = frontier
        self._positions = positions
        self._relationships = relationships
        self.neighbours = neighbours
        self.nbytes = positions.nbytes + relationships.nbytes + neighbours.nbytes

    def over(self, place: int) -> tuple[int, int]:
        """The node that a neighbour was reached from, and the relationship."""
        node = self._frontier.item(self._positions.item(place))
        return node, self._relationships.item(place)


class _Flat:
    """A step over flat adjacency: entry ``i`` of the step is entry ``_index[i]`` of the store."""

    __slots__ = (
        "_ends",
        "_frontier",
        "_index",
        "_lists",
        "_places",
        "nbytes",
        "neighbours",
    )

    def __init__(
        self, frontier: IntArray, ends: IntArray, index: IntArray, lists: FlatLists
    ) -> None:
        self._frontier = frontier
        self._ends = ends
        self._index = index
        self._places: IntArray | None = None  # of the entries that passed a test
        self._lists = lists
        self.neighbours = lists.neighbours_at(index)
        self.nbytes = ends.nbytes + index.nbytes + self.neighbours.nbytes

    def narrow(self, walker: Walker, seen: BoolArray) -> None:
        """Keep what leads to nodes that are not ``seen`` and passes the test."""
        places = np.flatnonzero(~seen.take(self.neighbours))
        if len(places):
            nodes = self._frontier.take(self._ends.searchsorted(places, "right"))
            relationships = self._lists.relationships_at(self._index.take(places))
            allowed = walker.allowed(nodes, relationships, self.neighbours.take(places))
            places = places if allowed is None else places[allowed]
        self._places = places
        self.neighbours = self.neighbours.take(places)

    def over(self, place: int) -> tuple[int, int]:
        """The node that a neighbour was reached from, and the relationship."""
        if self._places is not None:
            place = self._places.item(place)
        node = self._frontier.item(int(self._ends.searchsorted(place, "right")))
        return node, self._lists.relationships_at(self._index[place : place + 1]).item()


class _Side:
    """One end of a search."""

    __slots__ = ("_flat", "_tested", "_walker", "frontier", "levels", "seen")

    def __init__(self, walker: Walker, node: int, size: int) -> None:
        self._walker = walker
        self._flat: list[FlatLists] | None = walker.flat()
        self._tested = walker.tested
        self.frontier: IntArray = np.array([node], dtype=np.int64)
        self.seen: BoolArray = np.zeros(size, dtype=np.bool_)
        self.seen[node] = True
        self.levels: list[list[Any]] = []

    def _steps(self) -> Iterator[Any]:
        frontier = self.frontier
        if self._flat is None:
            for found in self._walker.expand(frontier):
                yield _Walked(frontier, *found)
            return
        for lists in self._flat:
            starts, counts = lists.of(frontier)
            ends = counts.cumsum()
            total = ends.item(-1)
            if total > len(_POSITIONS):
                # Hubs are walked in pieces.
                for found in self._walker.expand(frontier):
                    yield _Walked(frontier, *found)
                return
            positions = _POSITIONS[:total]
            if len(frontier) == 1:
                index = positions + starts
            else:
                index = (starts - ends + counts).repeat(counts)
                index += positions
            step = _Flat(frontier, ends, index, lists)
            if self._tested:
                step.narrow(self._walker, self.seen)
            yield step

    def step(self, others: BoolArray) -> tuple[int, int, int] | None:
        """Take a step; (from, relationship, to) if it reaches one of ``others``."""
        steps: list[Any] = []
        fresh: list[IntArray] = []
        for step in self._steps():
            neighbours = step.neighbours
            if not len(neighbours):
                continue
            meeting = others.take(neighbours)
            place = int(meeting.argmax())
            if meeting[place]:
                node, relationship = step.over(place)
                return node, relationship, neighbours.item(place)
            steps.append(step)
            fresh.append(neighbours[~self.seen.take(neighbours)])
        self.levels.append(steps)
        if not fresh:
            self.frontier = self.frontier[:0]
            return None
        found = fresh[0] if len(fresh) == 1 else np.concatenate(fresh)
        self.frontier = found if len(found) <= _DOUBLES_MAX else distinct(found)
        self.seen[found] = True
        return None

    def back(self, node: int) -> tuple[list[int], list[int]]:
        """Nodes and relationships from ``node``, of the last level, to where the side began."""
        nodes, relationships = [node], []
        for steps in reversed(self.levels):
            for step in steps:
                hit = step.neighbours == node
                place = int(hit.argmax())
                if hit[place]:
                    node, relationship = step.over(place)
                    relationships.append(relationship)
                    nodes.append(node)
                    break
        return nodes, relationships


def one_between(walker: Walker, source: int, target: int, maximum: int | None) -> Walks | None:
    """A shortest path between two different nodes; ``walker`` goes forwards."""
    size = int(walker.execution.context.root.next_node_id)
    forward, backward = _Side(walker, source, size), _Side(walker.reversed(), target, size)
    budget = walker.execution.budget
    held = 2 * size
    budget.charge(held)
    hops = 0
    while maximum is None or hops < maximum:
        budget.check()
        near, far = forward, backward
        if len(backward.frontier) < len(forward.frontier):
            near, far = backward, forward
        met = near.step(far.seen)
        hops += 1
        if met is None:
            if not len(near.frontier):
                break
            level = sum([step.nbytes for step in near.levels[-1]])
            budget.charge(level)
            held += level
            continue
        budget.release(held)
        begin, relationship, end = met
        if near is backward:
            begin, end = end, begin
        before, first = forward.back(begin)
        after, last = backward.back(end)
        return Walks(
            np.array([before[::-1] + after], dtype=np.int64),
            np.array([[*first[::-1], relationship, *last]], dtype=np.int64),
        )
    budget.release(held)
    return None
