"""Finds the best path value for each node, for measures that a detour can never improve.

Examples are the least sum of non-negative terms, the widest bottleneck, and the greatest product of
probabilities. Cutting a cycle out of a walk then makes it no worse, so the best walk is a path, and
the graph may have any cycles. Only paths that return to their source need special handling.

Lengths come from a breadth-first search, and unbounded sums from the search for cheapest paths. Any
other value takes a round of relaxation for each step (Bellman 1958).

A *walk* may repeat nodes and relationships. A *measure* is a ``Fold`` (a value along each path)
with ``wanted``, which is ``min`` or ``max``. ``best_of_walks`` is the entry point: ``_searches``
splits the task into searches, and ``_best`` runs one of them for one measure.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.formulas import Searched, as_written
from rayft.graph.traversal.limits import ARRAY_STEP_WORK, ENTRY_WORK
from rayft.graph.traversal.path_sets import (
    UFUNCS,
    Fold,
    MustListError,
    Numbers,
    PathSet,
    least_costs,
    least_hops,
)
from rayft.graph.traversal.subgraph import Subgraph
from rayft.graph.values.vector import BoolArray, IntArray

# In an undirected pattern, finding cycles back to the source takes one search for each of the
# source's relationships. With more relationships than this, the paths are enumerated instead.
_RETURNS_MAX = 256  # tuning only; tests vary it from 8 to 0


def detours_never_pay(fold: Fold, wanted: str) -> bool:
    """Whether extending a path can never improve its value under ``fold``.

    ``wanted`` says whether the best value is the ``min`` or the ``max``.
    """
    if wanted not in ("max", "min") or fold.operator == wanted:
        return False
    terms = fold.terms.astype(np.float64)
    if fold.operator == "*":
        is_signed = any((each.astype(np.float64) < 0).any() for each in fold.operands)
        return wanted == "max" and not is_signed and not (terms > 1).any() and fold.last is None
    return fold.operator != "+" or not (terms < 0 if wanted == "min" else terms > 0).any()


class _ExtremeWalkSearch(NamedTuple):
    """The input of one search, which continues walks from ``seeds`` for up to ``steps_max`` steps.

    Walk ``i`` began at start number ``origins[i]``, and reached ``seeds[i]`` by the edge
    ``entries[i]``. If ``entries`` is None, the walks are still empty. The relationship ids of
    ``subgraph`` are the edge numbers of the path set.
    """

    subgraph: Subgraph
    origins: IntArray
    entries: IntArray | None
    seeds: IntArray
    steps_max: int | None
    goals: BoolArray


def best_of_walks(
    paths: PathSet, measures: Sequence[tuple[Fold, str]], *, by_source: bool
) -> Iterator[tuple[IntArray, list[Numbers]]]:
    """Yield end nodes (sources, if ``by_source``) with each measure's best value.

    A node may be yielded more than once.
    """
    subgraph = replace(paths.subgraph, relationships=np.arange(len(paths.subgraph.targets)))
    starts = paths.sources
    goals = paths.ends
    if by_source:  # search backwards, from the end nodes to the sources
        subgraph = subgraph.transposed()
        starts = goals.nonzero()[0]
        goals = np.zeros_like(goals)
        goals[paths.sources] = True
        measures = [(_turned(fold, paths), wanted) for fold, wanted in measures]
    for search in _searches(paths, subgraph, starts, goals):
        paths.spend(ARRAY_STEP_WORK + 2 * ENTRY_WORK * subgraph.size)
        hops = least_hops(search.subgraph, search.seeds, paths.budget, search.steps_max)
        positions = (search.goals & (hops < np.inf)).nonzero()[0]
        lengths = hops.take(positions).astype(np.int64) + (search.entries is not None)
        values: list[Numbers] = []
        for fold, wanted in measures:
            if fold.is_length:
                values.append(lengths)
                continue
            # Search, and then add the nulls, the operand of the last node, and the statement's
            # own rounding.
            best, is_known = _best(search, fold, wanted, paths)
            column = best.take(positions)
            if not is_known.take(positions).all():
                column = np.where(is_known.take(positions), column.astype(object), np.array(None))
            if fold.last is not None:
                column = combined(fold.operator, column, fold.last.take(positions))
            if fold.formula is not None:
                best = np.where(is_known, best.astype(np.float64), np.nan)
                searched = _searched(search, starts, fold, best, positions, by_source=by_source)
                column = as_written(paths, fold, wanted, searched, column)
            values.append(column)
        yield positions, values


def _turned(fold: Fold, paths: PathSet) -> Fold:
    """Reverse a fold, for a search that goes from the end nodes to the sources."""
    first = fold.neutral(int(paths.ends.sum())) if fold.last is None else fold.last[paths.ends]
    last = np.zeros(len(paths.ends), dtype=fold.first.dtype)
    last[paths.sources] = fold.first
    return replace(fold, first=first, last=None if fold.is_length else last)


def _searches(
    paths: PathSet, subgraph: Subgraph, starts: IntArray, goals: BoolArray
) -> Iterator[_ExtremeWalkSearch]:
    """Yield the searches whose results together cover all paths from ``starts`` to ``goals``."""
    # The paths of length 0.
    if not paths.minimum:
        yield _ExtremeWalkSearch(subgraph, np.arange(len(starts)), None, starts, 0, goals)
    if paths.maximum == 0:
        return
    # All other paths. Their first step is taken here, so that no walk is empty.
    origins, taken = subgraph.entries_of(starts)
    entries = subgraph.relationships.take(taken).astype(np.int64)
    seeds = subgraph.targets.take(taken).astype(np.int64)
    search = _ExtremeWalkSearch(
        subgraph, origins, entries, seeds, paths.maximum and paths.maximum - 1, goals
    )
    if paths.unique == "nothing" or not (paths.undirected or paths.unique == "nodes"):
        yield search
        return
    # A walk back to the source may be no valid path: it repeats a node, and in an undirected
    # pattern it may reuse its first relationship. So the source is treated separately.
    assert len(starts) == 1, "such paths are searched from one source at a time"
    is_source = np.arange(len(goals)) == starts[0]
    yield search._replace(goals=goals & ~is_source)
    if paths.unique == "nodes" or not paths.minimum or not goals[starts[0]]:
        return
    if len(entries) > _RETURNS_MAX:
        raise MustListError
    # For each first step, search the way back to the source without that relationship.
    ids = paths.subgraph.relationships
    for at in np.arange(len(entries))[:, None]:
        others = subgraph.where(ids != ids[entries[at]])
        yield _ExtremeWalkSearch(
            others, origins[at], entries[at], seeds[at], search.steps_max, is_source
        )


def _searched(
    search: _ExtremeWalkSearch,
    starts: IntArray,
    fold: Fold,
    best: Numbers,
    outputs: IntArray,
    *,
    by_source: bool,
) -> Searched:
    """Describe a finished search. Each first step begins at a copy of its start node."""
    graph = search.subgraph
    count = len(search.subgraph.nodes)
    graph = replace(graph, nodes=np.arange(count))
    if search.entries is None:
        return Searched(graph, search.seeds, outputs, best, 0, by_source)
    copies = np.arange(len(search.seeds))
    graph = Subgraph(
        np.append(graph.nodes, starts.take(search.origins)),
        np.append(graph.offsets, len(graph.targets) + 1 + copies),
        np.append(graph.targets, search.seeds),
        np.append(graph.relationships, search.entries),
    )
    best = np.append(best, fold.first.take(search.origins).astype(np.float64))
    steps_max = None if search.steps_max is None else search.steps_max + 1
    return Searched(graph, count + copies, outputs, best, steps_max, by_source)


def _best(
    search: _ExtremeWalkSearch, fold: Fold, wanted: str, paths: PathSet
) -> tuple[Numbers, BoolArray]:
    """Return each node's best value without ``fold.last``, and a mask of the nodes with one."""
    values = fold.first.take(search.origins)
    subgraph = search.subgraph
    if search.entries is not None:
        values = combined(fold.operator, values, fold.terms.take(search.entries))
    seeds = search.seeds[_present(values)]
    values = values[_present(values)]
    subgraph = subgraph.where(_present(fold.terms).take(subgraph.relationships))
    terms = _typed(fold.terms.take(subgraph.relationships))
    values = _typed(values)
    # The least sum without a bound on the length is an ordinary search for cheapest paths.
    is_plain = (fold.operator, wanted, search.steps_max) == ("+", "min", None)
    if is_plain and values.dtype == terms.dtype != object and (values >= 0).all():
        weighted = replace(subgraph, weights=terms.astype(np.float64))
        costs = least_costs(weighted, seeds, values.astype(np.float64), paths.budget)
        is_known = costs < np.inf
        return np.where(is_known, costs, 0).astype(values.dtype), is_known
    search = search._replace(subgraph=subgraph, seeds=seeds)
    return _relaxed(search, Fold(fold.operator, values, terms), wanted, paths)


def _relaxed(
    search: _ExtremeWalkSearch, fold: Fold, wanted: str, paths: PathSet
) -> tuple[Numbers, BoolArray]:
    """Run Bellman-Ford. Return each node's best value, and a mask of the nodes that have one."""
    subgraph = search.subgraph
    heads = search.seeds
    values = fold.first
    terms = fold.terms
    if values.dtype != terms.dtype:
        values = values.astype(object)
        terms = terms.astype(object)
    best = np.zeros(len(subgraph.nodes), dtype=values.dtype)
    is_known = np.zeros(len(best), dtype=np.bool_)
    step_work = ENTRY_WORK * (8 if values.dtype == object else 2)
    for steps in count():
        paths.budget.check()
        paths.spend(2 * ARRAY_STEP_WORK + step_work * len(heads))
        known = best.take(heads)
        gains = ~is_known.take(heads) | (values < known if wanted == "min" else values > known)
        heads = heads[gains]
        values = values[gains]
        best[heads], is_known[heads] = values, True
        UFUNCS[wanted].at(best, heads, values)
        if steps == search.steps_max or not len(heads):
            break
        frontier = distinct(heads)
        places, entries = subgraph.entries_of(frontier)
        values = UFUNCS[fold.operator](best.take(frontier).take(places), terms.take(entries))
        heads = subgraph.targets.take(entries).astype(np.int64)
    return best, is_known


def _present(values: Numbers) -> BoolArray:
    """Return a mask of the values that are neither null nor NaN."""
    present: BoolArray = ~np.isnan(values.astype(np.float64))
    return present


def _typed(values: Numbers) -> Numbers:
    """Convert an object array without nulls to integers or floats, unless it mixes the two."""
    types = {*map(type, values)} if values.dtype == object else set()
    return values.astype(types.pop()) if len(types) == 1 else values


def combined(operator: str, left: Numbers, right: Numbers) -> Numbers:
    """Apply a fold's operator to each pair of values. A null gives null."""
    found: Numbers
    if left.dtype == right.dtype != object:
        found = UFUNCS[operator](left, right)
    else:
        found = np.full(len(left), None)
        both = _present(left) & _present(right)
        found[both] = UFUNCS[operator](left[both].astype(object), right[both].astype(object))
    return found
