"""Shortest walks that an automaton accepts (``planner/matching/automaton.py``).

The search is breadth first over pairs of a node and a state. It reaches each pair once, so its time
is linear in the graph, where the number of trails is exponential.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.operators.base import Execution, arange, entity_ids
from rayft.graph.cypher.operators.expand import Found
from rayft.graph.cypher.operators.paths.steps import Steps, Walker
from rayft.graph.cypher.plan import Transition
from rayft.graph.values.vector import Chunk, IntArray, Kind

__all__ = ["Automaton"]


@dataclass(frozen=True, slots=True)
class Automaton:
    """Transitions with their compiled steps, and the columns of a path's first and last node."""

    transitions: tuple[tuple[Transition, Steps], ...]
    ends: tuple[str, ...]

    def shortest(self, execution: Execution, chunk: Chunk, rows: IntArray) -> dict[int, list[int]]:
        """The relationships of a shortest walk, for those of ``rows`` that have one."""
        sources, targets = (entity_ids(chunk.columns[name], Kind.NODE)[0] for name in self.ends)
        shared = all(steps.alike for _, steps in self.transitions)
        groups: dict[int, list[int]] = {}
        for row in rows.tolist():
            groups.setdefault(sources.item(row) if shared else row, []).append(row)
        found = {}
        for group in groups.values():
            search = _Search(self, execution, chunk, group[0])
            search.run(sources.item(group[0]), targets[group])
            for row in group:
                execution.budget.check()
                if (walk := search.walk_to(targets.item(row))) is not None:
                    found[row] = walk
            execution.budget.release(search.held_bytes)
        return found


@dataclass(frozen=True, slots=True)
class _Reached:
    """Ascending nodes that came into a state together, from ``places`` of ``before``."""

    state: int
    nodes: IntArray
    before: _Reached | None
    places: IntArray
    relationships: IntArray | None


class _Search:
    def __init__(self, automaton: Automaton, execution: Execution, chunk: Chunk, row: int) -> None:
        self._budget = execution.budget
        self._walkers = [
            (transition, Walker(execution, steps, chunk, row, backwards=False))
            for transition, steps in automaton.transitions
        ]
        self._last = max(transition.target for transition, _ in self._walkers)
        shape = self._last + 1, int(execution.context.root.next_node_id)
        self.held_bytes = shape[0] * shape[1]
        self._budget.charge(self.held_bytes)
        self._seen = np.zeros(shape, dtype=np.bool_)
        self._accepted: list[_Reached] = []

    def run(self, source: int, targets: IntArray) -> None:
        """Search until all targets are accepted, or nothing new is reached."""
        level = [_Reached(0, np.array([source]), None, arange(1), None)]
        while level:
            for reached in level:  # the list grows meanwhile
                level += self._following(reached, walking=False)
            self._accepted += [reached for reached in level if reached.state == self._last]
            if self._seen[self._last, targets].all():
                return
            level = [new for reached in level for new in self._following(reached, walking=True)]

    def _following(self, reached: _Reached, *, walking: bool) -> Iterator[_Reached]:
        """What is new after the transitions with a relationship, or after those without."""
        for transition, walker in self._walkers:
            if transition.source != reached.state or (transition.direction is None) == walking:
                continue
            seen = self._seen[transition.target]
            steps = walker.expand(reached.nodes) if walking else [_stay(walker, reached.nodes)]
            for places, relationships, nodes in steps:
                new = np.flatnonzero(~seen[nodes])
                if len(new):
                    nodes, first = np.unique(nodes[new], return_index=True)
                    seen[nodes] = True
                    self._budget.charge(3 * nodes.nbytes)
                    self.held_bytes += 3 * nodes.nbytes
                    over = relationships[new[first]] if walking else None
                    yield _Reached(transition.target, nodes, reached, places[new[first]], over)

    def walk_to(self, target: int) -> list[int] | None:
        """The relationships of the walk to a node, the last one first."""
        for reached in self._accepted if self._seen[self._last, target] else ():
            place = int(reached.nodes.searchsorted(target))
            if place == len(reached.nodes) or reached.nodes[place] != target:
                continue
            walk = []
            while reached.before is not None:
                if reached.relationships is not None:
                    walk.append(reached.relationships.item(place))
                reached, place = reached.before, reached.places.item(place)
            return walk
        return None


def _stay(walker: Walker, nodes: IntArray) -> Found:
    """The nodes that pass a test, as steps to themselves. The test reads no relationship."""
    allowed = walker.allowed(nodes, nodes, nodes)
    places = arange(len(nodes)) if allowed is None else np.flatnonzero(allowed)
    return places, places, nodes[places]
