"""Recomputes the best path values with the same float rounding as the statement's own formula.

Floats round differently in each order of operations. A search from the last node of a pattern adds
from the wrong end, and one term for each step turns ``x * share / 100`` into ``x * (share / 100)``.
The result is close, but a comparison with it can come out wrong.

So the search only shows which paths are nearly the best, and those are computed again by the
``Formula``. Each of its operations is monotonic, even after rounding. Of the paths that begin at
the same node and meet at another, only the best one therefore needs to go on. With a penalty for
the length, that path must also be no longer than the others, so the paths advance step by step.

For example, ``(0.1 + 0.2) + 0.3`` is 0.6000000000000001, but ``0.1 + (0.2 + 0.3)`` is 0.6.
``as_written`` is the entry point. It replays the formula in the statement's direction: with
``from_inputs`` if the search had that direction too, and otherwise with ``from_outputs``.
"""

from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.limits import ARRAY_STEP_WORK, ENTRY_WORK, HeldMemory
from rayft.graph.traversal.path_sets import UFUNCS, Fold, Formula, MustListError, Numbers, PathSet
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph, marked
from rayft.graph.values.vector import BoolArray, IntArray

# No rounding changes a value by this fraction of the largest number that went into it.
_MARGIN = 1e-9
_WALK_BYTES = 128
# Going against a search takes a walk from each output. Unless the formula is required, this ends
# after this many steps, and the outputs that are not done keep the search's value.
_OPTIONAL_STEPS_MAX = 1 << 23


class Searched(NamedTuple):
    """A search for the best walks from ``inputs`` to ``outputs``, with its results.

    In place of ids, ``graph`` holds the node positions and edge numbers of the path set. ``best``
    has the value that the search has found for each of its nodes, or NaN. With ``by_source``, the
    search went from the ends of the paths to their sources.
    """

    graph: Subgraph
    inputs: IntArray
    outputs: IntArray
    best: FloatArray
    steps_max: int | None
    by_source: bool


def as_written(
    paths: PathSet, fold: Fold, wanted: str, searched: Searched, values: Numbers
) -> Numbers:
    """Correct ``values``, the ``min`` or ``max`` of ``fold`` at the outputs of a search."""
    assert fold.formula is not None
    with np.errstate(all="ignore"):
        replay = _Replay(paths, fold, fold.formula, wanted, searched)
        is_forwards = fold.formula.reverse == searched.by_source
        exact = replay.from_inputs() if is_forwards else replay.from_outputs()
    close = values.astype(np.float64)
    differs = (exact < close) | (exact > close)
    if differs.any():
        values = values.astype(np.float64 if values.dtype == np.float64 else object)
        values[differs] = exact[differs]
    return values


class _Replay:
    """Applies a formula along the walks that are nearly the best.

    Nearness is judged by *costs*, which add up along a walk, and of which the lowest is the best.
    """

    def __init__(
        self, paths: PathSet, fold: Fold, formula: Formula, wanted: str, searched: Searched
    ) -> None:
        self._paths = paths
        self._formula = formula
        self._searched = searched
        self._combine = UFUNCS[fold.operator]
        self._sign = -1.0 if wanted == "max" else 1.0
        self._better = np.fmax if wanted == "max" else np.fmin
        self._held = HeldMemory(paths.budget)
        # Convert to costs: the logarithm turns a product into a sum, and the sign a max into a min.
        values = searched.best, fold.terms.astype(np.float64)
        self._best, self._terms = (
            self._sign * (np.log(each) if fold.operator == "*" else each) for each in values
        )
        # Large numbers may cancel each other out and leave a small value with a large rounding
        # error. ``_hidden`` estimates their size, which widens the margin for "nearly the best".

        operands = [each for _, each in formula.operations]
        if fold.operator == "*":
            self._hidden = 1 + _largest(self._best)
        else:
            self._hidden = _largest(formula.start) + _largest(formula.after)
            if any((each < 0).any() for each in operands):
                self._hidden += _largest(self._best) + sum(map(_largest, operands))
        graph = searched.graph
        if searched.steps_max is None:  # otherwise a worse walk may be the only one that is short
            # Keep only the edges that reach their target at nearly its best cost.
            costs = self._best.take(graph.sources()) + self._terms.take(graph.relationships)
            margin = _MARGIN * (_largest(self._best) + self._hidden)
            graph = graph.where(costs <= self._best.take(graph.targets) + margin)
        self._graph = graph

    def from_inputs(self) -> FloatArray:
        """Follow the direction of the search, by rounds of relaxation."""
        graph = self._graph
        nodes = self._searched.inputs
        outputs = self._searched.outputs
        exact = np.full(len(graph.nodes), np.nan)
        values = self._formula.start[graph.nodes[nodes]]
        final = exact.copy()
        steps = 0
        origin = self._any_input() if self._searched.by_source else None
        while len(nodes):
            before = exact.take(nodes)
            self._better.at(exact, nodes, values)
            nodes = distinct(nodes[(exact.take(nodes) == values) & (before != values)])
            found = self._finished(exact.take(nodes), nodes if origin is None else origin, steps)
            final[nodes] = self._better(final.take(nodes), found)
            if steps == self._searched.steps_max:
                break
            rows, entries, heads = self._steps(graph, nodes)
            values = self._formula.extended(exact.take(nodes.take(rows)), entries)
            nodes = heads
            steps = steps + 1
        at_outputs: FloatArray = final.take(outputs)
        return at_outputs

    def _any_input(self) -> IntArray:
        """Return one input. Raises ``MustListError`` unless ``after`` is the same for all of them.

        Walks from different inputs are merged, so the input of the best one is not known.
        """
        inputs = self._searched.inputs
        after = self._formula.after
        if after is not None and not _are_all_equal(after.take(self._graph.nodes.take(inputs))):
            raise MustListError
        return inputs[:1]

    def from_outputs(self) -> FloatArray:
        """Go against the direction of the search. Each output *owns* the walks that begin there."""
        graph = self._graph.transposed()
        outputs = self._searched.outputs
        is_input = marked(self._searched.inputs, len(graph.nodes))
        goals = self._best.take(outputs)
        exact = np.full(len(outputs), np.nan)
        margins = _MARGIN * (np.abs(goals) + self._hidden)
        owners = np.isfinite(goals).nonzero()[0]
        nodes = outputs.take(owners)
        costs = np.zeros(len(owners))
        values = self._formula.start[graph.nodes[nodes]]
        length = 0
        stalled = _Stalled()
        steps_left = np.inf if self._formula.is_required else _OPTIONAL_STEPS_MAX
        while len(nodes):
            # Record the walks that have reached an input, and then extend all walks by one step.
            done = is_input.take(nodes).nonzero()[0]
            ends = nodes[done] if self._searched.by_source else outputs.take(owners[done])
            self._better.at(exact, owners[done], self._finished(values[done], ends, length))
            if length == self._searched.steps_max:
                break
            rows, entries, nodes = self._steps(graph, nodes)
            if (steps_left := steps_left - len(nodes)) < 0:
                exact[owners] = np.nan
                break
            owners = owners.take(rows)
            terms = self._terms.take(entries)
            costs = costs.take(rows) + terms
            margin = margins.take(owners)
            values = self._formula.extended(values.take(rows), entries)
            # Keep the walks that can still end near their owner's best cost.
            kept = (costs + self._best.take(nodes) <= goals.take(owners) + margin).nonzero()[0]
            # Of the walks with the same owner and node, keep the one with the best exact value.
            keys = owners * len(graph.nodes) + nodes
            ranks = self._sign * values
            if (np.diff(owners.take(kept)) == 0).any():
                kept = kept.take(_least_of_each(keys.take(kept), ranks.take(kept)))
            # After a nearly free step, a walk must beat all earlier ones, or it could cycle
            # forever.
            if (is_stalled := (np.abs(terms) <= margin).take(kept)).any():
                some = kept[is_stalled]
                is_stalled[is_stalled] = ~stalled.improves(keys[some], ranks[some])
                self._paths.spend(ENTRY_WORK * len(stalled.keys))
                kept = kept[~is_stalled]
            owners = owners[kept]
            nodes = nodes[kept]
            costs = costs[kept]
            values = values[kept]
            length += 1
        return exact

    def _steps(self, graph: Subgraph, nodes: IntArray) -> tuple[IntArray, IntArray, IntArray]:
        """The steps from ``nodes``: (index into ``nodes``, edge of the path set, next node)."""
        count = int(graph.degrees(nodes).sum())
        self._paths.budget.check()
        self._paths.spend(2 * ARRAY_STEP_WORK + 2 * ENTRY_WORK * count)
        self._held.resize(_WALK_BYTES * count)
        rows, taken = graph.entries_of(nodes)
        entries = graph.relationships.take(taken)
        heads = graph.targets.take(taken)
        return rows, entries.astype(np.int64), heads.astype(np.int64)

    def _finished(self, values: FloatArray, ends: IntArray, length: int) -> FloatArray:
        """Apply the formula's last operations: ``after``, and the length penalty."""
        formula = self._formula
        operands = list[FloatArray | float]()
        if formula.after is not None:
            operands.append(formula.after.take(self._graph.nodes.take(ends)))
        if formula.penalty:
            operands.insert(0 if formula.penalty_precedes else 1, formula.penalty * length)
        for operand in operands:
            values = self._combine(values, operand)
        return values


class _Stalled:
    """Remembers the walks whose last step cost next to nothing, as they may go round in a cycle."""

    def __init__(self) -> None:
        self.keys = NO_IDS
        self._ranks = np.zeros(0)

    def improves(self, keys: IntArray, ranks: FloatArray) -> BoolArray:
        """Record some walks. Return a mask of those that rank below all earlier ones of a key."""
        known = len(self.keys)
        keys = np.append(self.keys, keys)
        ranks = np.append(self._ranks, ranks)
        kept = _least_of_each(keys, ranks)
        self.keys, self._ranks = keys.take(kept), ranks.take(kept)
        return marked(kept[kept >= known] - known, len(keys) - known)


def _least_of_each(keys: IntArray, ranks: FloatArray) -> IntArray:
    """For each key in ascending order, the first index at which it has its least rank."""
    order = keys.argsort(kind="stable")
    ranks = ranks.take(order)
    is_first = np.diff(keys.take(order), prepend=-1) != 0
    groups = is_first.cumsum() - 1
    least = (ranks == np.fmin.reduceat(ranks, is_first.nonzero()[0]).take(groups)).nonzero()[0]
    firsts: IntArray = order.take(least[np.diff(groups.take(least), prepend=-1) != 0])
    return firsts


def _largest(values: FloatArray | None) -> float:
    """The greatest finite magnitude among some values."""
    return 0.0 if values is None else float(np.abs(values[np.isfinite(values)]).max(initial=0.0))


def _are_all_equal(values: npt.NDArray[Any]) -> bool:
    """Whether there is exactly one distinct value. All NaNs count as one."""
    return len(values) > 0 and bool((values == values[0]).all() or (values != values).all())
