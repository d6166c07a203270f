"""Dynamic programming over an acyclic graph of states, with one pass over its edges per value.

The edges are called *moves*. The passes are plain Python, so a move takes the same time in a deep
graph as in a wide one, and integers stay exact. A state has the value None if no path with a
non-null value reaches it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import add, gt, lt, mul
from typing import NamedTuple

import numpy as np

from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.path_sets import Numbers
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.values.vector import BoolArray, IntArray

Values = list[float | None]
# The states at which paths begin, with their values there.
_Seeds = Iterable[tuple[int, float]]

COMBINE: dict[str, Callable[[float, float], float]] = {"+": add, "*": mul, "min": min, "max": max}
# The work of one pass for each move, in the units of ``limits.py``.
MOVE_WORK = 250
_MOVES_PER_CHECK = 1 << 15
_VALUE_BYTES = 48
# A larger integer becomes a float, because the number of paths in a graph such as a commit history
# can have thousands of digits.
_EXACT_MAX = 1 << 128


class Moves(NamedTuple):
    """The edges of a graph with ``states`` states. Move ``i`` follows subgraph edge ``entries[i]``.

    For a pass, all moves to a state must come before all moves from it.
    """

    states: int
    tails: IntArray
    heads: IntArray
    entries: IntArray

    @staticmethod
    def joined(states: int, parts: Sequence[Moves]) -> Moves:
        tails = np.concatenate([NO_IDS, *[part.tails for part in parts]])
        heads = np.concatenate([NO_IDS, *[part.heads for part in parts]])
        entries = np.concatenate([NO_IDS, *[part.entries for part in parts]])
        return Moves(states, tails, heads, entries)

    def take(self, which: IntArray | BoolArray | slice) -> Moves:
        return Moves(self.states, self.tails[which], self.heads[which], self.entries[which])

    def reversed(self) -> Moves:
        return Moves(self.states, self.heads[::-1], self.tails[::-1], self.entries[::-1])


def _pages(
    moves: Moves, terms: Numbers, budget: SearchBudget
) -> Iterator[Iterable[tuple[int, int, float]]]:
    """Yield pages of (from state, to state, term) for the moves whose term is not null."""
    held = HeldMemory(budget)
    held.add(_VALUE_BYTES * moves.states)
    for start in range(0, len(moves.tails), _MOVES_PER_CHECK):
        budget.check()
        _, tails, heads, entries = moves.take(slice(start, start + _MOVES_PER_CHECK))
        page = zip(tails.tolist(), heads.tolist(), terms.take(entries).tolist(), strict=True)
        yield [move for move in page if move[2] is not None] if terms.dtype == object else page


def propagate_best(
    moves: Moves,
    seeds: _Seeds,
    operator: str,
    terms: Numbers,
    budget: SearchBudget,
    *,
    greatest: bool,
) -> Values:
    """The least or greatest value of the paths to each state. No factor may be negative."""
    values: Values = [None] * moves.states
    combine = COMBINE[operator]
    is_better = gt if greatest else lt
    for state, value in seeds:
        if (known := values[state]) is None or is_better(value, known):
            values[state] = value
    for page in _pages(moves, terms, budget):
        for tail, head, term in page:
            if (before := values[tail]) is not None:
                value = combine(before, term)
                if (known := values[head]) is None or is_better(value, known):
                    values[head] = value
    return values


def propagate_products(moves: Moves, seeds: _Seeds, terms: Numbers, budget: SearchBudget) -> Values:
    """For each state, the sum of the products along its paths. With all ones, this counts paths."""
    values: Values = [None] * moves.states
    for state, value in seeds:
        values[state] = value if (known := values[state]) is None else known + value
    low = -_EXACT_MAX
    high = _EXACT_MAX
    for page in _pages(moves, terms, budget):
        for tail, head, term in page:
            if (before := values[tail]) is not None:
                value = before * term if low < before < high else float(before) * term
                values[head] = value if (known := values[head]) is None else known + value
    return values


def propagate_sums(
    moves: Moves, seeds: _Seeds, terms: Numbers, budget: SearchBudget
) -> tuple[list[float], list[float]]:
    """For each state, the number of its paths whose sum is not null, and the total of the sums."""
    counts: list[float] = [0] * moves.states
    totals = counts.copy()
    for state, value in seeds:
        counts[state] += 1
        totals[state] += value
    for page in _pages(moves, terms, budget):
        for tail, head, term in page:
            if count := counts[tail]:
                counts[head] += count if count < _EXACT_MAX else float(count)
                totals[head] += totals[tail] + count * term
    return counts, totals
