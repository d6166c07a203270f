"""Breadth first search from one node to all others, and for all shortest paths between two.

``Tree`` keeps for each node one relationship over which it was first reached, ``Levels`` keeps all
of them: paths are read off backwards. For a single path between two nodes see ``between``.

A shortest path repeats no node, so relationship uniqueness needs no check.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.paths.steps import Walker
from rayft.graph.cypher.operators.paths.walks import Walks, path_vector
from rayft.graph.cypher.plan import WALKED
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.adjacency import spans
from rayft.graph.storage.base.distinct import common, distinct
from rayft.graph.values.vector import BoolArray, IntArray, Vector

__all__ = ["Levels", "Tree", "all_between"]

_WALKS_MAX = 8192


def _nodes(walker: Walker) -> int:
    return int(walker.execution.context.root.next_node_id)


class Tree:
    """One shortest path to each node."""

    __slots__ = ("_over", "_parents", "_seen", "depth", "origin", "walker")

    def __init__(self, walker: Walker, origin: int) -> None:
        count = _nodes(walker)
        self.walker = walker
        self.origin = origin
        self.depth = 0
        self._seen: BoolArray = np.zeros(count, dtype=np.bool_)
        self._seen[origin] = True
        # Written before they are read, so that only what is reached costs memory.
        self._parents: IntArray = np.zeros(count, dtype=np.int64)
        self._over: IntArray = np.zeros(count, dtype=np.int64)

    def grow(self, maximum: int | None) -> Iterator[IntArray]:
        """The nodes of one level after the other, ascending; ``depth`` says which."""
        frontier: IntArray = np.array([self.origin], dtype=np.int64)
        more = self._more if self.walker.steps.greedy else None
        while maximum is None or self.depth < maximum:
            fresh: list[IntArray] = []
            before = frontier
            given = None if more is None else lambda *found, nodes=before: more(nodes, *found)
            for positions, relationships, neighbours in self.walker.expand(frontier, given):
                new = np.flatnonzero(~self._seen[neighbours])
                nodes = neighbours[new]
                # Of several ways to a node the last one written stays, in both arrays alike.
                self._parents[nodes] = frontier[positions[new]]
                self._over[nodes] = relationships[new]
                nodes = distinct(nodes)
                self._seen[nodes] = True
                fresh.append(nodes)
            frontier = fresh[0] if len(fresh) == 1 else distinct(np.concatenate(fresh))
            if not len(frontier):
                return
            self.depth += 1
            yield frontier

    def back(self, nodes: IntArray) -> Walks:
        """The ways from nodes of the present depth back to the origin."""
        columns, over = [nodes], []
        for _ in range(self.depth):
            over.append(self._over[columns[-1]])
            columns.append(self._parents[columns[-1]])
        walks = np.stack(columns, axis=1)
        return Walks(walks, np.stack(over, axis=1) if over else np.zeros((len(nodes), 0), np.int64))

    def _more(
        self, frontier: IntArray, positions: IntArray, relationships: IntArray, nodes: IntArray
    ) -> dict[str, Vector]:
        walks = self.back(frontier).turned().longer(positions, relationships, nodes)
        return {WALKED: path_vector(walks.nodes, walks.relationships)}


@dataclass(slots=True)
class _Level:
    """Relationships over which the nodes of one level were reached, by reached node."""

    nodes: IntArray  # ascending; a node stands once for each relationship that reaches it
    parents: IntArray
    relationships: IntArray

    @property
    def nbytes(self) -> int:
        return self.nodes.nbytes * 3


class Levels:
    """All shortest paths to each node."""

    __slots__ = ("_found", "_seen", "frontier", "walker")

    def __init__(self, walker: Walker, origin: int) -> None:
        self.walker = walker
        self._seen: BoolArray = np.zeros(_nodes(walker), dtype=np.bool_)
        self._seen[origin] = True
        self.frontier: IntArray = np.array([origin], dtype=np.int64)
        self._found: list[_Level] = []

    @property
    def depth(self) -> int:
        return len(self._found)

    def grow(self) -> bool:
        """Take a step; whether it reached new nodes, which are ``frontier`` then."""
        parts: list[tuple[IntArray, IntArray, IntArray]] = []
        for positions, relationships, neighbours in self.walker.expand(self.frontier):
            new = np.flatnonzero(~self._seen[neighbours])
            parts.append((neighbours[new], self.frontier[positions[new]], relationships[new]))
        nodes, parents, relationships = (np.concatenate(part) for part in zip(*parts, strict=True))
        order = np.argsort(nodes, kind="stable")
        level = _Level(nodes[order], parents[order], relationships[order])
        self.walker.execution.budget.charge(level.nbytes)
        self._found.append(level)
        self.frontier = distinct(level.nodes)
        self._seen[self.frontier] = True
        return bool(len(self.frontier))

    def back(self, walks: Walks) -> Iterator[Walks]:
        """The walks, whose last nodes are of the last level, led on to the origin."""
        budget: Budget = self.walker.execution.budget
        stack: list[tuple[int, Walks]] = [(self.depth, walks)]
        budget.charge(walks.nbytes)
        while stack:
            budget.check()
            depth, walks = stack.pop()
            budget.release(walks.nbytes)
            if depth == 0:
                yield walks
                continue
            level = self._found[depth - 1]
            last = walks.nodes[:, -1]
            starts = np.searchsorted(level.nodes, last, "left")
            counts = np.searchsorted(level.nodes, last, "right") - starts
            for begin, end in pieces(counts, _WALKS_MAX):
                index = spans(starts[begin:end], counts[begin:end])
                rows = np.repeat(np.arange(begin, end), counts[begin:end])
                longer = walks.longer(rows, level.relationships[index], level.parents[index])
                budget.charge(longer.nbytes)
                stack.append((depth - 1, longer))

    def close(self) -> None:
        """Give back the memory."""
        self.walker.execution.budget.release(sum(level.nbytes for level in self._found))


def pieces(counts: IntArray, most: int) -> Iterator[tuple[int, int]]:
    """Cut rows into ranges whose counts add up to at most ``most``, or single rows."""
    ends: Any = np.cumsum(counts)
    start = 0
    while start < len(counts):
        done = int(ends[start - 1]) if start else 0
        stop = max(int(np.searchsorted(ends, done + most, side="right")), start + 1)
        yield start, stop
        start = stop


def all_between(
    walker: Walker, source: int, target: int, minimum: int, maximum: int | None
) -> Iterator[Walks]:
    """All shortest paths between two different nodes, if their length is allowed."""
    forward, backward = Levels(walker, source), Levels(walker.reversed(), target)
    while maximum is None or forward.depth + backward.depth < maximum:
        near = forward if len(forward.frontier) <= len(backward.frontier) else backward
        if not near.grow():
            break
        meeting = common(forward.frontier, backward.frontier)
        if len(meeting):
            if forward.depth + backward.depth >= minimum:
                for walks in forward.back(Walks.of_length_zero(meeting)):
                    yield from backward.back(walks.turned())
            break
    forward.close()
    backward.close()
