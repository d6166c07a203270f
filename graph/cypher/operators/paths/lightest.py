"""Paths of the smallest total weight, in rounds of relaxation (Bellman 1958, Moore 1959).

Round ``r`` looks at all relationships of the nodes that round ``r - 1`` made cheaper, at once: a
few array operations, where a queue would take a step in Python for each relationship. After it the
weights are right for paths of at most ``r`` relationships, so a limit on the length costs nothing.
An entry (a node made cheaper in a round) points to the entry it came from: that is its path. As
weights are not negative, it repeats no node.

*All* lightest paths are read off backwards from the ends: a step belongs to one if the weight of
the node before it and its own make up that of the node after it, each with the relationships that
are left. Two sums are equal here if they differ by less than one in a billion.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.paths.steps import FloatArray, Walker
from rayft.graph.cypher.operators.paths.walks import Walks, path_vector
from rayft.graph.cypher.plan import WALKED, WEIGHT
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

__all__ = ["lightest"]

_BLOCK_ROWS = 8192
_TOLERANCE = 1e-9

Weighted = tuple[Walks, Any]  # and the weights of the walks, as numbers of the type they had


def lightest(
    walker: Walker, origin: int, target: int | None, maximum: int | None, *, every: bool
) -> Iterator[Weighted]:
    """Lightest paths from the origin to ``target`` or to all nodes, as the pattern reads.

    :raises CypherTypeError, CypherArgumentError: a step weighs no number, or a negative one.
    """
    if target == origin:
        return
    found: Iterator[tuple[Walks, FloatArray]]
    if every and walker.steps.greedy:
        found = _enumerated(walker, origin, target, maximum)
    else:
        relaxed = _Relaxation(walker, origin, target)
        relaxed.run(maximum, ties=every)
        found = relaxed.all_paths(maximum) if every else relaxed.paths()
    for walks, totals in found:
        if walker.backwards:
            walks = walks.turned()
        totals = totals + walker.first_weights(walks.nodes[:, 0])
        yield walks, totals.astype(np.int64) if walker.integral else totals


@dataclass(slots=True)
class _Round:
    """The nodes that a round made cheaper, each with the entry of the round before it came from."""

    nodes: IntArray
    weights: FloatArray
    before: IntArray
    relationships: IntArray

    @property
    def nbytes(self) -> int:
        return self.nodes.nbytes * 4


class _Relaxation:
    """The lightest way to each node, found in rounds."""

    __slots__ = ("_best", "_mark", "_round", "origin", "rounds", "target", "walker")

    def __init__(self, walker: Walker, origin: int, target: int | None) -> None:
        count = int(walker.execution.context.root.next_node_id)
        self.walker = walker
        self.origin = origin
        self.target = target
        self._best: FloatArray = np.full(count, np.inf)
        self._best[origin] = 0
        self._round: IntArray = np.zeros(count, dtype=np.int64)  # that made a node cheaper last
        self._mark: IntArray = np.zeros(count, dtype=np.int64)
        start = np.array([origin], dtype=np.int64)
        nothing = np.zeros(1, dtype=np.int64)
        self.rounds = [_Round(start, np.zeros(1), nothing, nothing)]

    def run(self, maximum: int | None, *, ties: bool) -> None:
        """Relax until nothing gets cheaper; ``ties``: ways as light as the best one count too."""
        while maximum is None or len(self.rounds) <= maximum:
            last = self._useful(self.rounds[-1], ties)
            if not len(last.nodes):
                return
            following = self._relaxed(last)
            if not len(following.nodes):
                return
            self.walker.execution.budget.charge(following.nbytes)
            self._round[following.nodes] = len(self.rounds)
            self.rounds.append(following)

    def _useful(self, last: _Round, ties: bool) -> _Round:
        """The entries from which ``target`` could still become cheaper."""
        if self.target is None:
            return last
        limit = self._best[self.target]
        kept = last.weights <= limit if ties else last.weights < limit
        # Entries are referred to by their places, so those not followed stay, without weight.
        return last if kept.all() else self._without(last, kept)

    def _without(self, last: _Round, kept: BoolArray) -> _Round:
        rows = np.flatnonzero(kept)
        return _Round(last.nodes[rows], last.weights[rows], rows, last.relationships[rows])

    def _relaxed(self, last: _Round) -> _Round:
        walker, places = self.walker, None
        if last is not self.rounds[-1]:
            places = last.before
        more = self._more(last, places) if walker.steps.greedy else None
        parts = []
        for found in walker.expand(last.nodes, more):
            positions, relationships, neighbours = found
            totals = last.weights[positions] + walker.weights(last.nodes, found)
            better = np.flatnonzero(totals < self._best[neighbours])
            nodes, totals = neighbours[better], totals[better]
            np.minimum.at(self._best, nodes, totals)
            parts.append((nodes, totals, positions[better], relationships[better]))
        nodes, weights, before, relationships = (
            np.concatenate(part) for part in zip(*parts, strict=True)
        )
        chosen = np.flatnonzero(weights == self._best[nodes])
        # Of several ways that are as light, the one that is written last stays.
        self._mark[nodes[chosen]] = chosen
        chosen = chosen[self._mark[nodes[chosen]] == chosen]
        nodes, weights = nodes[chosen], weights[chosen]
        before, relationships = before[chosen], relationships[chosen]
        if places is not None:
            before = places[before]
        return _Round(nodes, weights, before, relationships)

    def _more(self, last: _Round, places: IntArray | None) -> Any:
        """The path and weight of each step that is tested, for tests that ask."""
        entries = np.arange(len(last.nodes)) if places is None else places
        way = self._back(len(self.rounds) - 1, entries).turned()

        def columns(
            positions: IntArray, relationships: IntArray, neighbours: IntArray
        ) -> dict[str, Vector]:
            walks = way.longer(positions, relationships, neighbours)
            added = {WALKED: path_vector(walks.nodes, walks.relationships)}
            assert self.walker.steps.test is not None
            if WEIGHT in self.walker.steps.test.uses:
                found = positions, relationships, neighbours
                totals = last.weights[positions] + self.walker.weights(last.nodes, found)
                totals = totals + self.walker.first_weights(walks.nodes[:, 0])
                added[WEIGHT] = Vector(Kind.FLOAT, totals)
            return added

        return columns

    # ----------------------------------------------------------------- reading paths off

    def _back(self, number: int, entries: IntArray) -> Walks:
        """The ways of entries of one round back to the origin."""
        nodes, over = [self.rounds[number].nodes[entries]], []
        while number:
            here = self.rounds[number]
            over.append(here.relationships[entries])
            entries = here.before[entries]
            number -= 1
            nodes.append(self.rounds[number].nodes[entries])
        relationships = np.stack(over, axis=1) if over else np.zeros((len(entries), 0), np.int64)
        return Walks(np.stack(nodes, axis=1), relationships)

    def paths(self) -> Iterator[tuple[Walks, FloatArray]]:
        """One lightest path to each node, or to the target."""
        for number, found in enumerate(self.rounds[1:], 1):
            current = self._round[found.nodes] == number
            if self.target is not None:
                current &= found.nodes == self.target
            entries = np.flatnonzero(current)
            if len(entries):
                self.walker.execution.budget.check()
                yield self._back(number, entries).turned(), found.weights[entries]
        self._close()

    def all_paths(self, maximum: int | None) -> Iterator[tuple[Walks, FloatArray]]:
        """All lightest paths to each node, or to the target."""
        weights = _Weights(self.rounds, maximum is not None)
        reached = self._best < np.inf
        reached[self.origin] = False
        ends = np.flatnonzero(reached)
        if self.target is not None:
            ends = ends[ends == self.target]
        budget, back = self.walker.execution.budget, self.walker.reversed()
        stack = [
            (Walks.of_length_zero(part), self._best[part], self._best[part])
            for part in np.array_split(ends, max(len(ends) // _BLOCK_ROWS, 1))
        ]
        while stack:
            budget.check()
            walks, totals, here = stack.pop()
            left = None if maximum is None else maximum - walks.relationships.shape[1]
            if left == 0 or not len(walks):
                continue
            last = walks.nodes[:, -1]
            for found in back.expand(last):
                positions, relationships, nodes = found
                before, known = weights.at(nodes, left)
                gap = np.abs(before + back.weights(last, found) - here[positions])
                known &= gap <= _TOLERANCE * np.maximum(np.abs(here[positions]), 1.0)
                known &= ~(walks.nodes[positions] == nodes[:, None]).any(axis=1)
                rows = np.flatnonzero(known)
                for start in range(0, len(rows), _BLOCK_ROWS):
                    part = rows[start : start + _BLOCK_ROWS]
                    longer = walks.longer(positions[part], relationships[part], nodes[part])
                    sums = totals[positions[part]]
                    done = longer.nodes[:, -1] == self.origin
                    if done.any():
                        yield longer.take(done).turned(), sums[done]
                    if not done.all():
                        rest = ~done
                        stack.append((longer.take(rest), sums[rest], before[part][rest]))
        self.walker.integral = self.walker.integral and back.integral
        self._close()

    def _close(self) -> None:
        self.walker.execution.budget.release(sum(found.nbytes for found in self.rounds[1:]))


class _Weights:
    """The least weight of each node for paths of at most some number of relationships."""

    __slots__ = ("_keys", "_limited", "_rounds", "_weights")

    def __init__(self, rounds: list[_Round], limited: bool) -> None:
        self._rounds = len(rounds)
        self._limited = limited
        numbers = np.repeat(np.arange(len(rounds)), [len(r.nodes) for r in rounds])
        keys = np.concatenate([r.nodes for r in rounds]) * self._rounds + numbers
        order = np.argsort(keys)
        self._keys = keys[order]
        self._weights = np.concatenate([r.weights for r in rounds])[order]

    def at(self, nodes: IntArray, left: int | None) -> tuple[FloatArray, BoolArray]:
        """Weights before a step, the first of ``left`` at most; and where there are any."""
        last = self._rounds - 1
        if self._limited and left is not None:
            last = min(last, left - 1)
        places = np.searchsorted(self._keys, nodes * self._rounds + last, "right") - 1
        places = np.maximum(places, 0)
        known: BoolArray = self._keys[places] // self._rounds == nodes
        known &= self._keys[places] <= nodes * self._rounds + last
        return self._weights[places], known


def _enumerated(
    walker: Walker, origin: int, target: int | None, maximum: int | None
) -> Iterator[tuple[Walks, FloatArray]]:
    """All lightest paths where a test looks at the way so far, so that ways cannot share ends.

    Every path without a repeated node is tried, unless it is heavier than one that was found.
    """
    budget = walker.execution.budget
    best: dict[int, float] = {}
    kept: dict[int, list[tuple[Walks, FloatArray]]] = {}
    stack = [(Walks.of_length_zero(np.array([origin], dtype=np.int64)), np.zeros(1))]
    while stack:
        budget.check()
        walks, totals = stack.pop()
        budget.release(walks.nbytes)
        if maximum is not None and walks.relationships.shape[1] >= maximum:
            continue
        last = walks.nodes[:, -1]
        for found in walker.expand(last, _way(walker, walks, totals)):
            positions, relationships, nodes = found
            sums = totals[positions] + walker.weights(last, found)
            fresh = ~(walks.nodes[positions] == nodes[:, None]).any(axis=1)
            if target in best:
                fresh &= sums <= best[target] + _TOLERANCE
            rows = np.flatnonzero(fresh)
            longer = walks.longer(positions[rows], relationships[rows], nodes[rows])
            sums = sums[rows]
            _keep(longer, sums, target, best, kept)
            for start in range(0, len(rows), _BLOCK_ROWS):
                part = longer.slice(start, start + _BLOCK_ROWS)
                budget.charge(part.nbytes)
                stack.append((part, sums[start : start + _BLOCK_ROWS]))
    for parts in kept.values():
        yield from parts


def _way(walker: Walker, walks: Walks, totals: FloatArray) -> Any:
    def columns(positions: IntArray, relationships: IntArray, nodes: IntArray) -> dict[str, Vector]:
        longer = walks.longer(positions, relationships, nodes)
        found = positions, relationships, nodes
        sums = totals[positions] + walker.weights(walks.nodes[:, -1], found)
        sums = sums + walker.first_weights(longer.nodes[:, 0])
        return {
            WALKED: path_vector(longer.nodes, longer.relationships),
            WEIGHT: Vector(Kind.FLOAT, sums),
        }

    return columns


def _keep(
    walks: Walks,
    totals: FloatArray,
    target: int | None,
    best: dict[int, float],
    kept: dict[int, list[tuple[Walks, FloatArray]]],
) -> None:
    """Remember the walks that are as light as the lightest to their ends."""
    for row, (node, total) in enumerate(zip(walks.nodes[:, -1].tolist(), totals, strict=True)):
        if target is not None and node != target:
            continue
        known = best.get(node, np.inf)
        margin = _TOLERANCE * max(abs(total), 1.0)
        if total < known - margin:
            best[node] = total
            kept[node] = []
        elif total > known + margin:
            continue
        kept[node].append((walks.slice(row, row + 1), totals[row : row + 1]))
