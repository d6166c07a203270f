"""Counts, totals and extremes of a set of paths, by their ends or by their sources.

A row of a summary stands for some of the paths at one node, and a node may have several rows.
There are three methods:

* In a tree each node has one path, so a breadth-first search knows all lengths.
* If no path can gain by a detour, the best walk is a path, and ``extremes.py`` searches for it.
* Otherwise the paths are unfolded into a graph without cycles, through which the values propagate.

For example, ``MATCH p = (a)-[*]->(x) RETURN x, count(*), max(length(p))`` needs a path count and
one *measure* for each end node. A measure is a ``Fold`` (a value along each path, here its length)
with ``wanted``, the aggregate over the paths (here ``max``). Nodes are given as *positions* in the
path set's subgraph, and edges as *entries* of it. ``MustListError`` tells the caller to enumerate
the paths instead.
"""

from collections.abc import Sequence
from math import isnan
from typing import NamedTuple

import numpy as np

from rayft.graph.traversal.extremes import best_of_walks, detours_never_pay
from rayft.graph.traversal.formulas import Searched, as_written
from rayft.graph.traversal.path_sets import Fold, MustListError, Numbers, PathSet, least_hops
from rayft.graph.traversal.propagation import (
    COMBINE,
    MOVE_WORK,
    Moves,
    Values,
    propagate_best,
    propagate_products,
    propagate_sums,
)
from rayft.graph.traversal.subgraph import NO_IDS, FloatArray, Subgraph
from rayft.graph.traversal.unfolding import StateGraph, unfolded
from rayft.graph.traversal.waves import propagate_in_waves, waves_of
from rayft.graph.values.vector import BoolArray, IntArray, Vector

# An integer result below this bound cannot have overflowed, even if it was estimated with floats.
_SAFE_MAGNITUDE = 2.0**62
# Marks a path count that overflows a 64-bit integer.
_TOO_MANY = -1


class SummaryRequest(NamedTuple):
    """Specifies which aggregates to compute over a set of paths.

    A measure is a value along each path (a ``Fold``) and its aggregate: ``min``, ``max``, ``sum``,
    or ``each`` for separate rows by value. ``by_source`` groups by source instead of by end node.
    It needs distinct sources, and allows neither ``each`` nor ``trails``.
    """

    measures: Sequence[tuple[Fold, str]]
    counts: bool
    trails: bool
    by_source: bool


class Summary(NamedTuple):
    """Aggregates over a set of paths, in columns. A row covers some of the paths at one node.

    A row has its node, its value of each measure, and its path count if that was requested. A count
    is negative if it overflows. ``trails`` has the edges that a row's paths have used within the
    strongly connected component of their end node.
    """

    positions: IntArray
    values: list[Numbers]
    counts: IntArray = NO_IDS
    trails: Sequence[tuple[int, ...]] = ()


def summarise(paths: PathSet, request: SummaryRequest) -> list[Summary]:
    """Compute the requested aggregates without enumerating paths, in one or more batches of rows.

    Raises ``MustListError`` if no method applies.
    """
    if not request.by_source and _is_tree(paths) and all(f.is_length for f, _ in request.measures):
        return [_of_tree(paths, request)]
    may_search = paths.minimum <= 1 and not (request.counts or request.trails)
    may_search = may_search and all(detours_never_pay(*each) for each in request.measures)
    if not may_search:
        return [_propagated(paths, request)]
    # Without measures, only the end nodes are asked for, and the path set has them already.
    is_directed = not paths.undirected and paths.unique != "nodes"
    if is_directed and not request.measures and not request.by_source:
        return [Summary(paths.ends.nonzero()[0], [])]
    parts = best_of_walks(paths, request.measures, by_source=request.by_source)
    return [Summary(positions, values) for positions, values in parts]


def _is_tree(paths: PathSet) -> bool:
    """Whether there is one source, no edge leads to it, and one edge leads to each other node."""
    targets = paths.subgraph.targets
    count = len(paths.subgraph.nodes)
    if len(paths.sources) > 1 or len(targets) != count - 1:
        return False
    return bool((np.bincount(np.append(targets, paths.sources), minlength=count) == 1).all())


def _of_tree(paths: PathSet, request: SummaryRequest) -> Summary:
    """Summarise a tree, in which each node has one path, and all measures are its length."""
    if request.measures or paths.minimum > 1:
        hops = least_hops(paths.subgraph, paths.sources, paths.budget).astype(np.int64)
    else:
        # No length is needed. It only matters whether a path is empty.
        hops = np.ones(len(paths.ends), dtype=np.int64)
        hops[paths.sources] = 0
    positions = (paths.ends & (hops >= paths.minimum)).nonzero()[0]
    lengths = hops.take(positions)
    trails = [()] * (len(positions) if request.trails else 0)
    return Summary(positions, [lengths] * len(request.measures), np.ones_like(lengths), trails)


def _propagated(paths: PathSet, request: SummaryRequest) -> Summary:
    """Summarise by unfolding the paths into an acyclic graph, and propagating values in it."""
    graph = unfolded(paths, [fold for fold, wanted in request.measures if wanted == "each"])
    flow = _Flow(graph, paths, by_source=request.by_source)
    of_states = iter(graph.values)
    columns = [
        flow.told_apart(fold, next(of_states)) if wanted == "each" else flow.measured(fold, wanted)
        for fold, wanted in request.measures
    ]
    # A measure without nulls has a value wherever a path arrives, so its mask can serve as
    # ``has_path``.
    without_nulls = [at for at, (fold, _) in enumerate(request.measures) if not fold.has_nulls]
    if request.counts:
        # ``has_path`` marks the output states that some path reaches.
        counts, has_path = flow.counts()
    elif without_nulls:
        counts = NO_IDS
        has_path = columns[without_nulls[0]][1]
    else:
        is_reached = graph.reached(paths.budget, backwards=request.by_source)
        counts = NO_IDS
        has_path = is_reached.take(flow.outputs)
    states = flow.outputs[has_path]
    used = graph.used.take(states).tolist() if request.trails else []
    return Summary(
        graph.positions.take(states),
        [values[has_path] for values, _ in columns],
        counts,
        [graph.trails[number] for number in used],
    )


class _Flow:
    """Propagates values from start states to accepting states, or in reverse with ``by_source``.

    ``outputs`` are the states at which the values arrive.
    """

    def __init__(self, graph: StateGraph, paths: PathSet, *, by_source: bool) -> None:
        finals = graph.accepting.nonzero()[0]
        self._ends = graph.positions.take(finals)
        self._paths = paths
        self._by_source = by_source
        self._moves = graph.moves
        self._waves = waves_of(graph, paths.budget) or []
        self._graph = graph
        self._inputs = graph.starts
        self.outputs = finals
        if by_source:
            self._moves = graph.moves.reversed()
            self._inputs = finals
            self.outputs = graph.starts
            self._waves = [wave.reversed() for wave in reversed(self._waves)]

    def counts(self) -> tuple[IntArray, BoolArray]:
        """Return the path count of each reached output state, and a mask of the reached states."""
        # The number of paths is the sum, over all paths, of a product of ones.
        ones = np.ones(len(self._paths.subgraph.targets), dtype=np.int64)
        fold = self._oriented(Fold("*", np.ones_like(self._paths.sources), ones))
        counts, has_path = self._in_waves(fold, "sum") or _as_arrays(self._results(fold, "sum"))
        return _as_counts(counts[has_path]), has_path

    def told_apart(self, fold: Fold, of_states: FloatArray) -> tuple[Numbers, BoolArray]:
        """Like ``measured``, for a fold whose values the states have already, as floats."""
        kind = fold.terms.dtype
        values = of_states.take(self.outputs)
        # The operands of a minimum or maximum may be integers that no float holds.
        is_exact = fold.operator in ("+", "*") and not kind.hasobject and fold.first.dtype == kind
        if not is_exact or fold.last is not None:
            return self.measured(fold, "each")
        return values.astype(kind), np.ones(len(values), dtype=np.bool_)

    def measured(self, fold: Fold, wanted: str) -> tuple[Numbers, BoolArray]:
        """Aggregate ``fold`` for each output state. Return the values and their validity mask."""
        own = self._oriented(fold)
        values, has_value = self._in_waves(own, wanted) or _as_arrays(self._exactly(own, wanted))
        if fold.formula is not None:
            values = as_written(self._paths, fold, wanted, self._searched(own, wanted), values)
        return values, has_value

    def _searched(self, fold: Fold, wanted: str) -> Searched:
        """Find the best value of every state, which shows the paths that are nearly the best."""
        graph = self._graph
        moves = self._graph.moves
        paths = self._paths
        paths.spend(MOVE_WORK * len(moves.heads))
        best = propagate_best(
            self._moves,
            self._seeds(fold),
            fold.operator,
            fold.terms,
            paths.budget,
            greatest=wanted == "max",
        )
        states = Subgraph(graph.positions, graph.offsets(), moves.heads, moves.entries)
        states = states.transposed() if self._by_source else states
        values = np.array(best, dtype=np.float64)
        return Searched(states, self._inputs, self.outputs, values, None, self._by_source)

    def _seeds(self, fold: Fold) -> list[tuple[int, float]]:
        """Return (input state, initial value) for the input states whose value is not null."""
        pairs = zip(self._inputs.tolist(), fold.first.tolist(), strict=True)
        return [(state, value) for state, value in pairs if value is not None]

    def _oriented(self, fold: Fold) -> Fold:
        """Return ``fold`` with ``first`` indexed by input state and ``last`` by output state.

        With ``by_source``, values flow backwards, so the two arrays are swapped.
        """
        first = fold.first
        last = None if fold.last is None else fold.last.take(self._ends)
        if self._by_source:
            first, last = fold.neutral(len(self._ends)) if last is None else last, first
        return Fold(fold.operator, first, fold.terms, last)

    def _in_waves(self, fold: Fold, wanted: str) -> tuple[Numbers, BoolArray] | None:
        """Aggregate with NumPy (``waves.py``). Returns None if plain Python must do it instead."""
        if not self._waves or fold.has_nulls:
            return None
        if fold.terms.dtype == np.float64 and self._paths.minimum and fold.operator in ("+", "*"):
            fold = Fold(fold.operator, *[each.astype(np.float64) for each in fold.operands])
        budget = self._paths.budget
        return propagate_in_waves(self._waves, self._inputs, self.outputs, fold, wanted, budget)

    def _exactly(self, fold: Fold, wanted: str) -> Values:
        """Compute each output state's value in plain Python.

        A total that exceeds the range of integers is returned as a float.
        """
        if fold.operator == "*" and wanted != "sum":
            if wanted != "each" and any((e.astype(np.float64) < 0).any() for e in fold.operands):
                raise MustListError  # a negative factor reverses the order
            self._check_products(fold)
        values = self._results(fold, wanted)
        if wanted != "sum":
            return values
        if fold.operator == "*":
            is_growing = not fold.has_nulls and all((each >= 1).all() for each in fold.operands)
            if not is_growing or max(filter(None, values), default=0) >= _SAFE_MAGNITUDE:
                self._check_products(fold)
        if any(map(isnan, filter(None, values))):
            raise MustListError
        return [value if not value or abs(value) < 1 << 63 else float(value) for value in values]

    def _check_products(self, fold: Fold) -> None:
        """Raise ``MustListError`` if an intermediate product of integers may overflow."""
        if fold.terms.dtype == np.float64:
            return
        first, terms, *last = (np.fmax(np.abs(e.astype(np.float64)), 1.0) for e in fold.operands)
        bounds = self._results(Fold("*", first, terms, *last), "max")
        if max(filter(None, bounds), default=0) >= _SAFE_MAGNITUDE:
            raise MustListError

    def _results(self, fold: Fold, wanted: str) -> Values:
        """Aggregate ``fold`` for each output state in plain Python, without checks of overflow."""
        self._paths.spend(MOVE_WORK * (len(self._moves.heads) + len(self.outputs)))
        seeds = self._seeds(fold)
        last = fold.last
        moves = self._moves
        budget = self._paths.budget
        outputs = self.outputs.tolist()
        if wanted == "sum" and fold.operator == "+":
            counts, totals = propagate_sums(moves, seeds, fold.terms, budget)
            added = [0] * len(outputs) if last is None else last.tolist()
            return [
                totals[state] + counts[state] * more if counts[state] and more is not None else None
                for state, more in zip(outputs, added, strict=True)
            ]
        if wanted == "sum":
            values = propagate_products(moves, seeds, fold.terms, budget)
        else:
            greatest = wanted == "max"
            values = propagate_best(
                moves, seeds, fold.operator, fold.terms, budget, greatest=greatest
            )
        values = [values[state] for state in outputs]
        if last is None:
            return values
        combine = COMBINE[fold.operator]
        operands = zip(values, last.tolist(), strict=True)
        return [None if a is None or b is None else combine(a, b) for a, b in operands]


def _as_arrays(values: Values) -> tuple[Numbers, BoolArray]:
    return Vector.objects(values).data, np.array([v is not None for v in values], dtype=np.bool_)


def _as_counts(counts: Numbers) -> IntArray:
    return np.where(counts <= np.iinfo(np.int64).max, counts, _TOO_MANY).astype(np.int64)


def steps_on_paths(paths: PathSet) -> IntArray:
    """Return the edges that lie on at least one of the paths.

    In a sparse subgraph, such as a chain or a hierarchy, they are sorted by distance from the
    sources. Raises ``MustListError`` if the answer depends on the trails within a large strongly
    connected component.
    """
    subgraph = paths.subgraph
    budget = paths.budget
    # Shortcut: if every edge leads to an end node, every edge lies on a trail. The shortest path to
    # the edge's start either can be extended by the edge, or already uses its relationship.
    is_used = paths.ends.take(subgraph.targets)
    if paths.minimum > 1 or paths.unique == "nodes" or not is_used.all():
        is_used[:] = False
        graph = unfolded(paths)
        is_on_path = graph.reached(budget, backwards=False).take(graph.moves.tails)
        is_on_path &= graph.reached(budget, backwards=True).take(graph.moves.heads)
        is_used[graph.moves.entries[is_on_path]] = True
    entries = is_used.nonzero()[0]
    if len(entries) > 2 * len(subgraph.nodes):
        return entries
    hops = least_hops(subgraph, paths.sources, budget).take(subgraph.sources().take(entries))
    return entries.take(hops.argsort(kind="stable"))


def counted_steps(paths: PathSet) -> tuple[IntArray, IntArray, IntArray]:
    """Count the paths that start at each source, and the paths that use each edge.

    Returns the sources, the edges, and one array with the counts of both, in that order. Zero
    counts are left out. An edge may occur several times, and its counts then add up.
    """
    graph = unfolded(paths)
    ones = np.ones(len(paths.subgraph.targets), dtype=np.int64)

    def counts_from(moves: Moves, states: IntArray) -> Numbers:
        paths.spend(2 * MOVE_WORK * len(moves.heads))
        found = propagate_products(moves, [(n, 1) for n in states.tolist()], ones, paths.budget)
        return np.array([min(count or 0, 1 << 63) for count in found], dtype=object)

    # The paths over a move are (the ways to its start) times (the ways from its end to a goal).
    before = counts_from(graph.moves, graph.starts)
    after = counts_from(graph.moves.reversed(), graph.accepting.nonzero()[0])
    of_sources = after[graph.starts]
    of_moves = before[graph.moves.tails] * after[graph.moves.heads]
    counts = _as_counts(np.concatenate((of_sources, of_moves)))
    return paths.sources[of_sources > 0], graph.moves.entries[of_moves > 0], counts[counts != 0]
