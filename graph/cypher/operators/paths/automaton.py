"""Finds the shortest walks that a path automaton accepts (``planner/matching/automaton.py``).

The search is breadth first over pairs of a node and a state. It reaches each pair once, so its time
is linear in the graph, whereas the number of trails is exponential. A second search goes backwards
from the targets while it has the smaller frontier. Once the two have met, each skips the pairs that
are too far from the other end. So the time depends only on the neighbourhoods of the two ends.

The automaton's states are positions in the pattern. A transition either follows one relationship,
or stays at a node and may test it. The search starts in state 0, and a walk is *accepted* if it
ends in the highest state. Unlike a trail, a walk may use a relationship twice.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.operators.base import Execution, entity_ids
from rayft.graph.cypher.operators.expand import Found
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.plan import Transition
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.relaxation import grown
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind


@dataclass(frozen=True, slots=True)
class Automaton:
    """A compiled path automaton. ``ends`` are the columns of the path's first and last node."""

    transitions: tuple[tuple[Transition, Steps], ...]
    ends: tuple[str, ...]

    def shortest(self, execution: Execution, chunk: Chunk, rows: IntArray) -> dict[int, list[int]]:
        """Map each of ``rows`` that has an accepted walk to the relationships of a shortest one."""
        sources, targets = (entity_ids(chunk.columns[name], Kind.NODE)[0] for name in self.ends)
        # Rows with the same source share a search, unless the allowed steps depend on the row.
        shared = all(steps.alike for _, steps in self.transitions)
        groups: dict[int, list[int]] = {}
        for row in rows.tolist():
            groups.setdefault(sources.item(row) if shared else row, []).append(row)
        walks = {}
        for group in groups.values():
            source = sources[group[:1]]
            goals = targets[group]
            search = _AutomatonSearch(self, execution, chunk, group[0], source, backwards=False)
            back = _AutomatonSearch(
                self, execution, chunk, group[0], distinct(goals), backwards=True
            )
            if (goals == goals[0]).all() and _meet(search, back):
                search.bound = back, search.depth + back.depth
            # Only the forward search gives walks. The backward one is advanced while it is
            # narrower, since it shows that no walk exists if it runs out of nodes.
            while search.width and not search.has_accepted(goals):
                if search.bound or back.has_accepted(source) or search.width <= back.width:
                    search.grow()
                elif back.width:
                    back.grow()
                else:
                    break
            for row in group:
                execution.budget.check()
                if (walk := search.walk_to(targets.item(row))) is not None:
                    walks[row] = walk
        return walks

    def relationships(self, execution: Execution, chunk: Chunk, row: int, length: int) -> IntArray:
        """A superset of the relationships on a row's accepted walks of up to ``length`` hops."""
        source, target = (entity_ids(chunk.columns[n], Kind.NODE)[0][[row]] for n in self.ends)
        search = _AutomatonSearch(self, execution, chunk, row, source, backwards=False)
        back = _AutomatonSearch(self, execution, chunk, row, target, backwards=True)
        while search.width and back.width and search.depth + back.depth < length:
            (search if search.width <= back.width else back).grow()
        search.bound = back, length
        while search.width and search.depth < length:
            search.grow()
        # Search backwards once more, within the forward search's distances, and collect the steps.
        again = _AutomatonSearch(self, execution, chunk, row, target, backwards=True)
        again.bound, again.walked = (search, length), [np.zeros(0, dtype=np.int64)]
        while again.width and again.depth < length:
            again.grow()
        return distinct(np.concatenate(again.walked))


def _meet(search: _AutomatonSearch, back: _AutomatonSearch) -> bool:
    """Expand two searches until they share a (node, state) pair; return whether they met."""
    near = search
    other = back
    while not near.touches(other):
        if not (search.width and back.width):
            return False
        near, other = (search, back) if search.width <= back.width else (back, search)
        near.grow()
    return True


@dataclass(frozen=True, slots=True)
class _Reached:
    """A sorted batch of nodes that the search has reached in one state, by one transition.

    ``places`` has the position of each node's predecessor in ``before.nodes``.
    """

    state: int
    nodes: IntArray
    before: _Reached | None
    places: IntArray
    relationships: IntArray | None


class _StateDepths:
    """The search depth at which each node was reached in one state of the automaton."""

    def __init__(self, network: StoredNetwork) -> None:
        self._numbers = NodeNumbers(network)
        self._depths: IntArray = np.zeros(1, dtype=np.int64)

    def add(self, nodes: IntArray, depth: int) -> None:
        first = self._numbers.count + 1
        end = first + len(self._numbers.add(nodes))
        self._depths = grown(self._depths, end, 0)
        self._depths[first:end] = depth + 1

    def of(self, nodes: IntArray) -> IntArray:
        """Each node's depth plus 1, or 0 if the node has not been reached in this state."""
        return self._depths.take(self._numbers.find(nodes) + 1)


class _AutomatonSearch:
    """A breadth-first search over (node, state) pairs. ``width`` is the size of its frontier.

    A caller may set ``bound`` to the opposite search and a maximum length. From then on, only pairs
    on walks of at most that length are reached. If ``walked`` is also set to a list, it collects
    the relationships of these walks.
    """

    def __init__(
        self,
        automaton: Automaton,
        execution: Execution,
        chunk: Chunk,
        row: int,
        origins: IntArray,
        *,
        backwards: bool,
    ) -> None:
        self._held = HeldMemory(execution.budget)
        self._networks = []
        for each, steps in automaton.transitions:
            network = steps.network(execution, chunk, row)
            turned = _turned(each), network.reversed()
            self._networks.append(turned if backwards else (each, network))
        highest = max(transition.target for transition, _ in automaton.transitions)
        first, self._last = (highest, 0) if backwards else (0, highest)
        self._seen = [_StateDepths(network) for _ in range(highest + 1)]
        self._seen[first].add(origins, 0)
        self.depth = 0
        self.bound: tuple[_AutomatonSearch, int] | None = None
        self.walked: list[IntArray] | None = None
        self._accepted: list[_Reached] = []
        self._enter([_Reached(first, origins, None, np.arange(len(origins)), None)])

    def has_accepted(self, nodes: IntArray) -> bool:
        """Whether all ``nodes`` have been reached in the search's final state."""
        return bool(self._seen[self._last].of(nodes).all())

    def touches(self, other: _AutomatonSearch) -> bool:
        """Whether another search has reached a (node, state) pair of this search's frontier."""
        return any(other._seen[each.state].of(each.nodes).any() for each in self._level)

    def are_within(self, state: int, nodes: IntArray, steps: int) -> BoolArray:
        """Which ``nodes`` may be reachable in ``state`` within ``steps`` hops of the origins."""
        seen = self._seen[state].of(nodes)
        within: BoolArray = seen <= steps + 1
        return within if self.width and self.depth < steps else within & (seen != 0)

    def grow(self) -> None:
        """Advance the search by one hop."""
        self.depth += 1
        self._enter([new for each in self._level for new in self._following(each, walking=True)])

    def _enter(self, level: list[_Reached]) -> None:
        """Make ``level`` the frontier, along with all that it reaches without taking a hop."""
        for reached in level:  # the loop also visits the items that it appends
            level += self._following(reached, walking=False)
        self._accepted += [reached for reached in level if reached.state == self._last]
        self._level, self.width = level, sum(len(reached.nodes) for reached in level)

    def _following(self, reached: _Reached, *, walking: bool) -> Iterator[_Reached]:
        """Yield the new (node, state) pairs that one transition reaches.

        With ``walking``, only transitions that follow a relationship are taken, and without it only
        the others.
        """
        for transition, network in self._networks:
            if transition.source != reached.state or (transition.direction is None) == walking:
                continue
            seen = self._seen[transition.target]
            steps = network.expand(reached.nodes) if walking else [_stay(network, reached.nodes)]
            for places, relationships, nodes in steps:
                is_new = seen.of(nodes) == 0
                if self.bound is not None:
                    other, length = self.bound
                    is_near = other.are_within(transition.target, nodes, length - self.depth)
                    is_new &= is_near
                    if self.walked is not None and walking:
                        self.walked.append(relationships[is_near])
                        self._held.add(self.walked[-1].nbytes)
                new = np.flatnonzero(is_new)
                if len(new):
                    nodes, first = np.unique(nodes[new], return_index=True)
                    seen.add(nodes, self.depth)
                    self._held.add(3 * nodes.nbytes)
                    over = relationships[new[first]] if walking else None
                    yield _Reached(transition.target, nodes, reached, places[new[first]], over)

    def walk_to(self, target: int) -> list[int] | None:
        """Return the accepted walk to ``target`` as relationship ids in reverse order, or None."""
        if self.has_accepted(np.array([target])):
            for reached in self._accepted:
                place = int(reached.nodes.searchsorted(target))
                if place == len(reached.nodes) or reached.nodes[place] != target:
                    continue
                walk = []
                while reached.before is not None:
                    if reached.relationships is not None:
                        walk.append(reached.relationships.item(place))
                    place = reached.places.item(place)
                    reached = reached.before
                return walk
        return None


def _turned(transition: Transition) -> Transition:
    return replace(transition, source=transition.target, target=transition.source)


def _stay(network: StoredNetwork, nodes: IntArray) -> Found:
    """Take a transition that follows no relationship: keep the nodes that pass its test.

    The result has the form of an expansion in which each node leads to itself.
    """
    allowed = network.allowed(nodes, nodes, nodes)
    places = np.arange(len(nodes)) if allowed is None else np.flatnonzero(allowed)
    return places, places, nodes[places]
