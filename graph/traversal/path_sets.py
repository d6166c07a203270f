"""Describes a set of paths without enumerating them, and the values computed along its paths.

A ``PathSet`` is a subgraph with start nodes, end nodes and bounds on the length. A ``Fold`` is a
value such as a path's cost. The algorithms in ``summaries.py`` and ``best_first.py`` take these as
their input.

For example, ``reduce(s = 0, r IN rs | s + r.km)`` is a fold with the operator ``+``, a ``first`` of
0, and each edge's ``km`` as its ``terms``. Nodes are *positions* in the subgraph, and edges are its
*entries* (``subgraph.py``).
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, Literal

import numpy as np
import numpy.typing as npt

from rayft.graph.traversal.breadth import breadth_first_tree, reachable
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.subgraph import FloatArray, Subgraph, marked
from rayft.graph.values.vector import BoolArray, IntArray

# An array of integers or floats. Its dtype is ``object`` if it mixes both or has nulls (None).
Numbers = npt.NDArray[Any]
Unique = Literal["nodes", "nothing", "relationships"]
UFUNCS: dict[str, np.ufunc] = {"+": np.add, "*": np.multiply, "min": np.minimum, "max": np.maximum}
# A float represents every integer below this bound exactly.
EXACT_FLOAT_MAX = 2.0**53
# One operation on floats errs by at most half of this fraction of its result.
ROUNDING = 2.0**-52
# Limits on the effort for ``PathSet.paths_at_least``.
_COUNTED_SOURCES = 16
_COUNTED_STEPS = 4_096
_COUNTED_PATHS_MAX = 1 << 32


class MustListError(Exception):
    """An algorithm does not apply to this graph or these values, so paths must be enumerated."""


@dataclass(frozen=True, slots=True)
class PathSet:
    """The paths from ``sources`` to ``ends`` that have ``minimum`` to ``maximum`` steps.

    ``sources`` are node positions in ``subgraph``. The paths of a repeated source count once for
    each occurrence. ``ends`` is a mask over the nodes. Every end and every edge must lie on a walk
    of at most ``maximum`` steps from a source. Unless ``minimum`` is 0, the walk to an end must
    have at least one step.

    ``unique`` says what a path may not repeat. In an ``undirected`` subgraph, a
    relationship may have an entry at each of its nodes.

    An algorithm reports all work beyond a few vectorized passes over the subgraph to ``spend``, in
    the units of ``limits.py``. That raises ``MustListError`` if listing turns out to be cheaper.
    """

    subgraph: Subgraph
    sources: IntArray
    ends: BoolArray
    minimum: int
    maximum: int | None
    unique: Unique
    undirected: bool
    budget: SearchBudget
    held: HeldMemory | None = None  # charges the subgraph and working arrays to the budget
    spend: Callable[[int], None] = lambda work: None

    def hops_to_ends(self) -> FloatArray:
        """The distance from each node to the nearest end node; infinite if none is reachable."""
        return least_hops(self.subgraph.transposed(), self.ends.nonzero()[0], self.budget)

    def paths_at_least(self) -> int:
        """A quick lower bound on the number of paths from the sources, to any node.

        It counts the shortest paths to the nearest nodes. In a graph whose paths are too many to
        list, even those are usually many.
        """
        offsets = self.subgraph.offsets.data
        targets = self.subgraph.targets.data
        steps_left = _COUNTED_STEPS + len(targets) // 16
        level = dict.fromkeys(self.sources[:_COUNTED_SOURCES].tolist(), 1)
        seen = {*level}
        total = 0
        depth = 0
        while level and depth != self.maximum and total < _COUNTED_PATHS_MAX:
            following: dict[int, int] = {}
            for node, count in level.items():
                if (steps_left := steps_left - 1 - offsets[node + 1] + offsets[node]) < 0:
                    return total
                for head in targets[offsets[node] : offsets[node + 1]]:
                    if head not in seen:
                        following[head] = following.get(head, 0) + count
            seen.update(following)
            level = following
            total = total + sum(following.values())
            depth = depth + 1
        return total

    def trimmed(self) -> PathSet:
        """Return the same path set without the edges from which no end node is within reach."""
        if self.ends.take(self.subgraph.targets).all():
            return self
        hops = self.hops_to_ends().take(self.subgraph.targets)
        return replace(self, subgraph=self.subgraph.where(hops < (self.maximum or np.inf)))


@dataclass(frozen=True, slots=True)
class Formula:
    """The operations on floats by which a statement computes a ``Fold``, in the statement's order.

    It begins with ``start`` of the path's source, or of its end if ``reverse`` is set. At each step
    it applies the ``operations``, which have an operand for each edge. Finally it combines the
    value with ``after`` of the path's end, also if ``reverse`` is set. A null is NaN.

    The least value of a sum may have a ``penalty``, which is not negative. It is multiplied by the
    length, and added last, or before ``after`` if ``penalty_precedes`` is set.

    ``is_required`` says that the exact rounding is needed, however much work it takes.
    """

    start: FloatArray
    operations: tuple[tuple[np.ufunc, FloatArray], ...]
    after: FloatArray | None
    reverse: bool
    is_required: bool = False
    penalty: float = 0.0
    penalty_precedes: bool = False

    def extended(self, values: FloatArray, entries: IntArray) -> FloatArray:
        """The values of some paths after one more step, along the edges ``entries``."""
        for operation, operands in self.operations:
            values = operation(values, operands.take(entries))
        return values


@dataclass(frozen=True, slots=True)
class Fold:
    """A sum, product, minimum or maximum over the values along a path.

    ``operator`` is a key of ``UFUNCS``. ``first`` has a value for each source of the path set, and
    ``terms`` for each edge. ``last``, if given, has a value for each node, which applies where a
    path ends. A null makes the result null. ``formula`` is given if the result must be rounded in
    another way than by these operands.
    """

    operator: str
    first: Numbers
    terms: Numbers
    last: Numbers | None = None
    formula: Formula | None = field(default=None, kw_only=True)

    def neutral(self, count: int) -> Numbers:
        """An array of ``count`` copies of the operator's identity element."""
        return np.full(count, {"+": 0, "*": 1, "min": np.inf, "max": -np.inf}[self.operator])

    @property
    def operands(self) -> list[Numbers]:
        return [each for each in (self.first, self.terms, self.last) if each is not None]

    @property
    def has_nulls(self) -> bool:
        mixed = [each for each in self.operands if each.dtype == object]
        return any(np.isnan(each.astype(np.float64)).any() for each in mixed)

    @property
    def has_fractions(self) -> bool:
        inexact = [each.astype(np.float64) for each in self.operands if each.dtype != np.int64]
        return any((np.floor(each) < each).any() for each in inexact)

    @property
    def is_length(self) -> bool:
        """Whether the fold is the path's length: a sum of integer ones, starting from 0."""
        if self.operator != "+" or [each.dtype for each in self.operands] != [np.int64] * 2:
            return False
        return not self.first.any() and bool((self.terms == 1).all())


def least_hops(
    subgraph: Subgraph, starts: IntArray, budget: SearchBudget, hops_max: int | None = None
) -> FloatArray:
    """The distance of each position from the nearest start; infinite if it is not reached."""
    hops = np.full(len(subgraph.nodes), np.inf)
    positions, depths = reachable(SubgraphNetwork(subgraph, budget), starts, hops_max)
    hops[positions] = depths
    return hops


def reached_mask(subgraph: Subgraph, starts: IntArray, budget: SearchBudget) -> BoolArray:
    """Return a mask of the subgraph's nodes that are reachable from ``starts``."""
    tree = breadth_first_tree(SubgraphNetwork(subgraph, budget), starts, with_paths=False)
    return marked(tree.nodes, len(subgraph.nodes))


def least_costs(
    subgraph: Subgraph, starts: IntArray, start_costs: FloatArray, budget: SearchBudget
) -> FloatArray:
    """Return the least cost of reaching each node from ``starts``; infinite if it is unreachable.

    The subgraph's weights must be finite and non-negative.
    """
    assert subgraph.weights is not None
    count = len(subgraph.nodes)
    entries = len(subgraph.targets) + len(starts)
    with_origin = Subgraph(  # a virtual source node has an edge to each start
        np.arange(count + 1),
        np.concatenate((subgraph.offsets, [entries]), dtype=np.int32),
        np.concatenate((subgraph.targets, starts), dtype=np.int32),
        np.arange(entries),
        np.concatenate((subgraph.weights, start_costs)),
    )
    tree = CheapestPaths(SubgraphNetwork(with_origin, budget)).tree(count)
    costs = np.full(count + 1, np.inf)
    costs[tree.nodes] = tree.costs
    return costs[:count]
