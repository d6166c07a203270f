"""Counts the matches of a factor network (``network.py``) by summing out one variable at a time.

* A variable with one neighbour is eliminated by a matrix-vector product. That is all that a pattern
  without cycles needs (Yannakakis 1981), and it takes one pass over each factor.
* A variable with two neighbours is eliminated by a matrix product, the cheapest first. A product
  that would be too large is computed in batches of one neighbour's nodes.
* A triangle, or a network without such a variable, is enumerated by ``cycles.py``.

This is variable elimination as in Abo Khamis, Ngo, Rudra 2016, "FAQ: questions asked frequently".

A *variable* is a node of the pattern. A *factor* is a vector of weights for one variable, or a
matrix for two linked variables. To count ``(a)-->(b)-->(c)``, c is eliminated by weighting each b
with its number of c's. Then b is eliminated in the same way, and the weights of a are added up. A
*middle* is a variable with two neighbours. ``room`` tracks the memory of the count.
"""

from collections.abc import Iterator, Sequence
from functools import reduce
from math import prod
from operator import add
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.counting.cycles import Matches, matches
from rayft.graph.cypher.operators.counting.factors import (
    Floats,
    Pairs,
    Weights,
    places_in,
    sparse_of,
)
from rayft.graph.cypher.operators.counting.memory import CountMemory
from rayft.graph.cypher.operators.counting.network import FactorNetwork
from rayft.graph.values.arrays import pieces
from rayft.graph.values.vector import IntArray

# The variables by which the count is grouped, each with its candidate nodes. A count is a number
# without an axis, a vector with one axis, and a sparse matrix with two.
Axes = Sequence[tuple[int, IntArray]]
# A matrix product is split if it sums too many two-hop paths. If its result is small, that limit is
# multiplied by this factor, since adding a path to an existing entry is that much cheaper than
# creating an entry.
_PATHS_PER_ENTRY = 8  # tuning only; tests vary it from 1 to 4


def zero(axes: Axes) -> Any:
    """The count 0 in the form for ``axes``: a number, a vector or a sparse matrix."""
    shape = tuple(len(nodes) for _, nodes in axes)
    none = np.empty(0, dtype=np.int32)
    return np.zeros(shape) if len(axes) < 2 else sparse_of(np.empty(0), none, none, shape)


def simplify(network: FactorNetwork, kept: Sequence[int], room: CountMemory) -> None:
    """Eliminate variables while the new factor is no larger than the factors that it replaces."""
    while True:
        room.check()
        network.sum_leaves(kept)
        network.align()
        middle, work = _cheapest_middle(network, kept)
        if middle is None or _closes_triangle(network, middle):
            return
        if work > sum([pairs.size for pairs in network.links[middle].values()]):
            return
        _multiply(network, middle, room)


def counted(network: FactorNetwork, axes: Axes, room: CountMemory) -> Any:
    """Count the matches of a factor network, grouped by ``axes``. This modifies the network."""
    kept = [variable for variable, _ in axes]
    with room.scope():
        network.sum_leaves(kept)
        room.hold(network.size_bytes)
        while True:
            simplify(network, kept, room)
            if network.is_empty:
                return zero(axes)
            # The count is known once only the grouping variables, or a single variable, remain.
            if len(network.weights) <= max(len(set(kept)), 1):
                return _result(network, axes)
            middle, work = _cheapest_middle(network, kept)
            if middle is None or (len(network.weights) == 3 and _closes_triangle(network, middle)):
                return _listed(network, axes, room)
            if _closes_triangle(network, middle):
                _close(network, middle, room)
                continue
            # Eliminate the middle by a matrix product. If that is too much work at once, split the
            # nodes of its larger neighbour into parts, and add up the counts of the parts.
            sizes = {end: len(network.weights[end].nodes) for end in network.links[middle]}
            larger_end = max(sizes, key=sizes.__getitem__)
            cells = prod(sizes.values())
            is_small = cells <= 2 * room.entries_max  # two cells fit the memory of one entry
            work_max = room.entries_max * (_PATHS_PER_ENTRY if is_small else 1)
            if work > work_max and sizes[larger_end] > 1:
                parts = _divided(network, middle, larger_end, work_max)
                return reduce(add, (counted(part, axes, room) for part in parts))
            _multiply(network, middle, room)


def pair_bounds(network: FactorNetwork, one: int, other: int) -> Floats:
    """For each node of variable ``one``, bound how many nodes of ``other`` it can match with.

    ``FactorNetwork.align`` must have been called.
    """
    most = float(len(network.weights[other].nodes))
    bounds: dict[int, Floats | None] = {other: None}
    queue = [other]
    for variable in queue:
        for end, pairs in network.links[variable].items():
            if end not in bounds:
                bounds[end] = np.minimum(pairs.flipped.applied(bounds[variable]), most)
                queue.append(end)
    found = bounds[one]
    assert found is not None, "the variables differ"
    return found


def _cheapest_middle(network: FactorNetwork, kept: Sequence[int]) -> tuple[int | None, float]:
    """Choose the variable with two neighbours that is cheapest to eliminate, if there is one.

    Also returns its cost, which is the number of two-hop paths through it.
    """
    works = {
        variable: float(np.dot(*[pairs.degrees for pairs in links.values()]))
        for variable, links in ({} if network.is_empty else network.links).items()
        if len(links) == 2 and variable not in kept
    }
    return min(works.items(), key=lambda item: item[1], default=(None, 0.0))


def _closes_triangle(network: FactorNetwork, middle: int) -> bool:
    """Whether the two neighbours of the variable ``middle`` are linked with each other."""
    one, other = network.links[middle]
    return other in network.links[one]


def _multiply(network: FactorNetwork, middle: int, room: CountMemory) -> None:
    """Eliminate a variable with two neighbours, by multiplying its two matrices."""
    (one, left), (other, right) = sorted(network.links[middle].items())
    entries_max = min(int(left.degrees.dot(right.degrees)), len(left.targets) * len(right.targets))
    room.hold(24 * entries_max)
    rows = left.flipped.rows @ right.scaled(network.weights[middle].values, None)
    network.remove(middle)
    network.link(one, other, Pairs(left.targets, right.targets, rows))


def _close(network: FactorNetwork, middle: int, room: CountMemory) -> None:
    """Eliminate the corner ``middle`` of a triangle, summing it into the opposite side's matrix."""
    one, other = network.links[middle]
    axes = [(end, network.weights[end].nodes) for end in (one, other)]
    corners = {end: Weights(nodes) for end, nodes in axes}
    triangle = FactorNetwork({**corners, middle: network.weights[middle]})
    for a, b in ((one, other), (one, middle), (other, middle)):
        triangle.set_link(a, b, network.links[a][b])
    network.remove(middle)
    network.set_link(one, other, Pairs(axes[0][1], axes[1][1], _listed(triangle, axes, room)))


def _divided(
    network: FactorNetwork, middle: int, end: int, work_max: int
) -> Iterator[FactorNetwork]:
    """Split a network into parts, each with a subset of the nodes of variable ``end``.

    ``work_max`` is the budget of two-hop paths through variable ``middle`` for each part.
    """
    (onward,) = [pairs for other, pairs in network.links[middle].items() if other != end]
    works = network.links[end][middle].marks().applied(onward.degrees.astype(np.float64))
    for piece in pieces(works, work_max):
        part = network.copy()
        part.weigh(end, Weights(network.weights[end].nodes[piece]))
        yield part


def _result(network: FactorNetwork, axes: Axes) -> Any:
    """Read the count off an aligned network in which nothing is left to eliminate.

    Only the variables of ``axes`` remain, or a single variable if there are no axes.
    """
    if not axes:
        (only,) = network.weights.values()
        return np.float64(len(only.nodes) if only.values is None else only.values.sum())
    (one, sources), (other, targets) = axes[0], axes[-1]
    weights = network.weights[one]
    if len(axes) == 1:
        return weights.dense(sources)
    # Both axes are the same variable, so the matrix has entries only for equal nodes.
    if one == other:
        ends = places_in(sources, weights.nodes), places_in(targets, weights.nodes)
        return sparse_of(weights.dense(weights.nodes), *ends, (len(sources), len(targets)))
    pairs = network.links[one][other]
    rows = pairs.scaled(weights.values, network.weights[other].values)
    return Pairs(pairs.sources, pairs.targets, rows).widened(sources, targets)


def _listed(network: FactorNetwork, axes: Axes, room: CountMemory) -> Any:
    """Compute the count of an aligned network by enumerating its matches."""
    wanted = tuple(variable for variable, _ in axes)
    places = [places_in(nodes, network.weights[variable].nodes) for variable, nodes in axes]
    total, held = zero(axes), list[Matches]()

    def matrix() -> Any:
        """Sum the buffered matches into a sparse matrix over the two axes."""
        values = [np.ones(rows.length) if rows.values is None else rows.values for rows in held]
        one, other = (
            at.take(np.concatenate([rows.places[variable] for rows in held]))
            for at, variable in zip(places, wanted, strict=True)
        )
        return sparse_of(np.concatenate(values), one, other, total.shape)

    with room.scope():
        for rows in matches(network, wanted, room):
            if not axes:
                total += rows.length if rows.values is None else rows.values.sum()
            elif len(axes) == 1:
                values = 1.0 if rows.values is None else rows.values
                np.add.at(total, places[0].take(rows.places[wanted[0]]), values)
            else:
                held.append(rows)
                if sum([rows.length for rows in held]) >= room.entries_max:
                    total = total + matrix()
                    held = []
        return total + matrix() if held else total
