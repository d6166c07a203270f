"""The operator of ``plan.BestPaths``: generates paths best first until enough pass the filter.

The Sort operator above recomputes each cost by the query's own expression, which may round floats
differently. So more paths are output if their costs are nearly equal to the last one.

An example is ``MATCH p = (a)-[*]->(b) RETURN p ORDER BY length(p) LIMIT 3``. The sort key is a
*fold*: a value that is accumulated along the path. ``_best`` searches ever larger parts of the
graph (``_stages``), until ``_first`` finds enough paths in one of them. Raising ``MustListError``
makes the base class enumerate all paths instead, which is called *listing*.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from math import inf
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import Execution, pick, slices
from rayft.graph.cypher.operators.paths.methods.base import PathMethodOperator, RowTest
from rayft.graph.cypher.operators.paths.methods.inputs import groups_of, rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.race import ListingRace
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.traversal.best_first import CheapestFirst, RankedPath
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.meeting_paths import MeetingPaths
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX, Fold, MustListError, PathSet
from rayft.graph.traversal.subgraph import Subgraph
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import Chunk, Kind, Vector

# Two costs may differ by the fraction ``_ROUNDING`` through rounding alone. The paths whose costs
# are that close to the last wanted path's are output, too. A grid can have billions of them, so
# they end after ``_NEAR_TIES_STEPS_MAX`` steps, but not before ``_NEAR_TIES_MIN`` paths.
_ROUNDING = 1e-12
_NEAR_TIES_STEPS_MAX = 1 << 14
_NEAR_TIES_MIN = 64
# The hop limits of the first searches for shortest paths. Only if these find too few paths is the
# whole reachable subgraph read.
_LENGTHS = (2, 8, 64)
# Before it reads the whole graph, a search for cheapest paths tries the cost limits ``_RADII``, in
# multiples of the mean weight. That mean is estimated from ``_SAMPLED_WEIGHTS`` weights.
_FIRST_RADIUS = 8.0  # tuning only; tests vary it from 0.5 to 2
_RADII = (_FIRST_RADIUS, 4 * _FIRST_RADIUS)
_SAMPLED_WEIGHTS = 64
_BATCH_PATHS_MAX = 1_024  # tuning only; tests vary it from 1 to 16


class _Wanted(NamedTuple):
    """Asks for the best ``paths`` paths that cost at most ``cost_max``.

    With ``ties``, all further paths with the same cost as the last one are wanted, too.
    """

    paths: int
    cost_max: float
    ties: bool


class BestPathsOperator(PathMethodOperator):
    """Joins input rows with their best paths by length or cost (``plan.BestPaths``).

    ``count`` is the number of paths wanted. Only paths that pass the test ``accepts`` count.
    ``page_size`` is the LIMIT of a statement that has no ORDER BY.
    """

    plan: p.BestPaths
    count: Compiled
    accepts: RowTest | None
    page_size: Compiled | None

    def rows_for(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        if self.plan.partner is not None:
            chunk = rows_with_nodes(execution, chunk, [self.plan.partner[0].name])
            return self.by_groups(execution, chunk, np.arange(chunk.length), self._best_of_pairs)
        step = self.parts.expansion
        names = [*self.parts.context, *execution.carried, *([step.target] if step.into else [])]
        return self.by_groups(execution, chunk, groups_of(chunk, names), self._answer)

    def _wanted(self, execution: Execution) -> int:
        """The number of paths to find, which is at least 1."""
        count = self.count.value(execution.context)
        if type(count) is not int:
            raise MustListError
        return max(count, 1)

    def _best_of_pairs(
        self, execution: Execution, row: Chunk, race: ListingRace
    ) -> Iterable[Chunk]:
        """Find the shortest pairs of paths that meet at a node; output each pair's first path."""
        race.give_up()  # each listed path would need an expansion of its own from the partner
        assert self.plan.partner is not None
        step = self.parts.expansion
        count = self._wanted(execution)
        partner, minimum = self.plan.partner
        sources, partners = (row.columns[name].data for name in (step.source, partner.name))
        network = self.parts.listing.steps.network(execution, row, 0)
        for hops in (*_LENGTHS, None):
            paths = self.path_set(execution, row, race, sources, hops)
            other = reached_subgraph(network, partners, hops)
            pairs = MeetingPaths(paths, other, other.position(partners.item()), minimum)
            wanted = _Wanted(count, hops or inf, self.plan.ties)
            best = self._first(execution, row, pairs.paths, pairs.lengths, wanted)
            if len(best) >= count:
                break
        return slices(self._rows(row, paths, pairs.first_paths(best)), execution.chunk_rows)

    def _answer(self, execution: Execution, group: Chunk, race: ListingRace) -> Iterable[Chunk]:
        """Compute the output of one group of rows, in a race with the listing of its paths."""
        count = self._wanted(execution)
        size = None if self.page_size is None else self.page_size.value(execution.context)
        if type(size) is int:
            # Without an order, any paths will do. The two ways compete for the first page only, so
            # that all pages of the same size normally see the paths in the same order.
            race.rows_wanted = size = max(size, 1)
            race.advance(self.few_paths)
            first_page = self._best(execution, group, race, size)
            if count == size:
                return first_page
            race.give_up()
        return self._best(execution, group, race, count)

    def _best(
        self, execution: Execution, group: Chunk, race: ListingRace, count: int
    ) -> Iterable[Chunk]:
        """Find the group's ``count`` best paths, in the first search area that has enough."""
        sources = group.columns[self.parts.expansion.source].data
        stages = [(None, inf)] if self.plan.descending else self._stages(execution, group, count)
        for within, cost_max in stages:
            paths = self.path_set(execution, group, race, sources, within)
            paths = paths.trimmed() if self.plan.descending else paths
            fold = self.fold_of(execution, group, paths, 0)
            ties = self.plan.ties
            if self.plan.second is not None:
                # If this fails, all paths that tie in length are output.
                with Attempt(execution.budget):
                    ties = True
                    second = self.fold_of(execution, group, paths, 1)
                    fold = _after_length(second, paths)
                    ties = self.plan.ties or second.has_fractions
            best = self._first(execution, group, paths, fold, _Wanted(count, cost_max, ties))
            if len(best) >= count:
                break
        # Paths whose cost is null would fill the remaining places, and only a listing finds them.
        if len(best) < count and fold.has_nulls:
            raise MustListError
        return slices(self._rows(group, paths, best), execution.chunk_rows)

    def _stages(
        self, execution: Execution, group: Chunk, count: int
    ) -> Iterator[tuple[Subgraph | int | None, float]]:
        """Yield ever larger search areas: a subgraph, a hop limit, or None for the whole graph.

        Each comes with the cost up to which the area is sure to contain the best paths.
        """
        plan = self.plan
        is_single = count == 1 and not self.plan.ties and self.accepts is None
        if plan.fold == p.PATH_LENGTH:
            maximum = self.parts.listing.steps.bounded(execution).maximum
            yield from ((hops, inf) for hops in _LENGTHS if maximum is None or hops < maximum)
        elif is_single and (route := self.cheapest_route(execution, group)):
            yield route, inf
            return
        elif not self.parts.expansion.into and (nearby := self.surroundings(execution, group)):
            weights = nearby.network.subgraph.weights
            assert weights is not None
            mean_weight = float(weights[:: 1 + len(weights) // _SAMPLED_WEIGHTS].mean())
            yield from ((nearby.within(1.001 * n * mean_weight), n * mean_weight) for n in _RADII)
        yield None, inf

    def _first(
        self,
        execution: Execution,
        group: Chunk,
        paths: PathSet,
        fold: Fold,
        wanted: _Wanted,
    ) -> list[RankedPath]:
        """Generate paths best first, until enough have passed ``accepts`` or none are left."""
        count, cost_max, ties = wanted
        order = CheapestFirst(cost_max)
        ranked = order.search(paths, _as_costs(fold, descending=self.plan.descending))
        best: list[RankedPath] = []
        rejected_count = 0
        while len(best) < count:
            batch = [*islice(ranked, min(count - len(best) + rejected_count, _BATCH_PATHS_MAX))]
            if not batch:
                return best
            if self.accepts is not None:
                passed = self.accepts.passed(execution, self._rows(group, paths, batch))
                rejected_count += int((~passed).sum())
                batch = [batch[at] for at in passed.nonzero()[0]]
            best += batch
        # Enough paths were found. Lower the search's ceiling, so that ``ranked`` now yields only
        # the paths that tie with the last one, or that differ from it by no more than rounding.
        last = best[count - 1]
        margin = self._margin(fold, best[count - 1].cost)
        order.ceiling = last.cost + margin
        if ties:
            best += ranked
        elif margin and not self._has_equal_steps(fold):
            best += islice(
                ranked, max(_NEAR_TIES_STEPS_MAX // (len(last.entries) + 1), _NEAR_TIES_MIN)
            )
        return best

    def _margin(self, fold: Fold, cost: float) -> float:
        """By how much rounding alone can make a path's cost exceed ``cost``."""
        if fold.operator == "*":
            return _ROUNDING * (1 + abs(cost))  # the cost is a logarithm
        if not fold.has_fractions and (
            fold.terms.dtype == np.int64 or not self.plan.fold.operations
        ):
            return 0.0
        operands = np.concatenate(fold.operands).astype(np.float64)
        may_cancel = (operands < 0).any() or self.plan.fold.operations
        return _ROUNDING * (abs(cost) + float(np.nanmax(np.abs(operands)) if may_cancel else 0))

    def _has_equal_steps(self, fold: Fold) -> bool:
        """Whether all steps cost the same, so that equally good paths are rounded alike."""
        is_uniform = all((each == each[:1]).all() for each in (fold.first, fold.terms))
        return is_uniform and fold.last is None and not self.plan.fold.operations

    def _rows(self, group: Chunk, paths: PathSet, found: list[RankedPath]) -> Chunk:
        """Build an output row for each path: its input row, its end node and its relationships."""
        step = self.parts.expansion
        subgraph = paths.subgraph
        ends = np.array([path.end for path in found], dtype=np.int64)
        added = {step.target: Vector(Kind.NODE, subgraph.nodes.take(ends))}
        if step.relationship is not None:
            lists = [path.entries[::-1] if step.reverse else path.entries for path in found]
            entries = np.fromiter(chain.from_iterable(lists), np.int64)
            ids = Vector(Kind.RELATIONSHIP, subgraph.relationships.take(entries).astype(np.int64))
            sizes = np.fromiter(map(len, lists), np.int64)
            added[step.relationship] = ListVector.of_elements(sizes, ids)
        return pick(group, np.array([path.origin for path in found], dtype=np.int64), added)


def _after_length(fold: Fold, paths: PathSet) -> Fold:
    """Combine the sort keys (length, ``fold``) into a single sum along the path.

    Each hop gets an extra cost that exceeds any possible difference in ``fold``, so length
    dominates.
    """
    operands = [each.astype(np.float64) for each in fold.operands]
    uses = (paths.maximum or inf) if paths.unique == "nothing" else 1
    step_cost = np.ceil(2 * uses * sum([np.abs(each).sum() for each in operands])) + 1
    if not step_cost * uses * (len(fold.terms) + 1) < EXACT_FLOAT_MAX:  # a null gives NaN
        raise MustListError
    first, terms, *last = operands
    return Fold("+", first, terms + step_cost, *last)


def _as_costs(fold: Fold, *, descending: bool) -> Fold:
    """Convert a fold to a sum of floats for which lower is better. Null becomes infinity."""
    operands = [each.astype(np.float64) for each in fold.operands]
    if descending and fold.has_nulls:
        raise MustListError
    if fold.operator == "*":
        # A search for the smallest integer product would miss the overflow error of a larger one.
        may_overflow = not descending and fold.terms.dtype != np.float64
        if may_overflow or any((each <= 0).any() for each in operands):
            raise MustListError
        operands = [np.log(each) for each in operands]
    return Fold("+", *[np.fmin(0.0 - each if descending else each, np.inf) for each in operands])
