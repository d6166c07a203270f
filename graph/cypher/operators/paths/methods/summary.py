"""The ``PathSummary`` operator, which aggregates paths without enumerating them.

Rows can share a pass in three ways, and the operator takes the one with the fewest groups:

* Rows with the same source share its summary.
* Rows that no later step tells apart are *pooled*: one pass starts from all their sources.
* If the target is bound or unused, one pass *backwards* serves all sources.

For ``MATCH p = (a)-[*]->(b) RETURN b, count(*), min(length(p))``, the operator outputs rows that
each stand for many paths to one ``b``, with their number and their least length.

* A *pass* is one run of ``traversal/summaries.py`` over the subgraph that a group of rows reaches.
* A *fold* is a value that is accumulated along a path, such as its length or cost.
* A *measure* is a fold with its aggregate (``plan.PathMeasure``), such as the least length.
* A *penalty* is a multiple of the length that is added to a fold, as in ``cost + 2 * length(p)``.
* To *list* paths is to enumerate them. Raising ``MustListError`` falls back to that.

The main flow is ``rows_for``, ``_summarised`` and ``_rows``. Most other methods deal with floats: a
pass may add them in another order than the statement does, and so round them differently.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from itertools import chain

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import Execution, pick, slices
from rayft.graph.cypher.operators.paths.methods.base import (
    MANY_PATHS,
    PathMethodOperator,
)
from rayft.graph.cypher.operators.paths.methods.folds import formula_of, may_round
from rayft.graph.cypher.operators.paths.methods.inputs import groups_of
from rayft.graph.cypher.operators.paths.methods.race import ListingRace
from rayft.graph.cypher.operators.paths.methods.values import RowContext
from rayft.graph.cypher.operators.paths.methods.written_order import Measure, WrittenOrder
from rayft.graph.cypher.syntax import Direction, PathMode
from rayft.graph.storage.base.distinct import among, distinct, numbered
from rayft.graph.traversal.path_sets import Fold, MustListError, Numbers, PathSet, least_hops
from rayft.graph.traversal.summaries import (
    Summary,
    SummaryRequest,
    counted_steps,
    steps_on_paths,
    summarise,
)
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# If only reachability matters, a group with fewer rows than this uses a search for each row.
_SHARING_ROWS_MIN = 16  # tuning only; tests vary it from 1 to 4
# An existence test first searches only ``_NEAR_HOPS`` hops, and then searches fully for the rows
# without a match. The short search pays only if it finds a match for every row, so it is skipped
# for ``_NEAR_ROWS_MAX`` rows or more.
_NEAR_HOPS = 2  # tuning only; tests vary it from 1 to 3
_NEAR_ROWS_MAX = 4_096
# If the subgraph has more than this many nodes per valid path end, the nodes from which
# no such end is reachable are removed first.
_NODES_PER_END = 16  # tuning only; tests vary it from 1 to 4
# The relative cost of an enumerated path if the pattern continues after it. It is high because the
# next expansion must avoid each path's relationships, and so cannot share work between paths.
_CONTINUED_ROW_COST = 64
# Above this total, the paths are enumerated if they are few enough. A later multiplication might
# overflow for the total, although it would not for any single path.
_LARGE_TOTAL = 1 << 40
# Up to this many paths are enumerated if a summary could round a total of floats differently.
_EXACT_TOTAL_PATHS = 1 << 13  # tuning only; tests vary it from 0 to 16


class _Sharing(Enum):
    """How the rows of a group share one pass. The module's docstring describes the three ways."""

    SOURCE = auto()
    POOLED = auto()
    BACKWARDS = auto()


class PathSummaryOperator(PathMethodOperator):
    """Joins input rows with aggregates over their paths, such as the count or the minimum cost."""

    plan: p.PathSummary

    def rows_for(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Group the rows so that they need the fewest passes, and yield each group's output.

        Below a LIMIT, a few paths are listed first, since they may be enough. The summary may then
        cover those paths again, so this is not done if paths are counted or added up.
        """
        if (
            execution.soon
            and not self._counts_paths
            and (yield from self.first_paths(execution, chunk))
        ):
            return
        ways = self._ways_to_share(execution)
        groups = {way: groups_of(chunk, (*self.parts.context, *ways[way])) for way in ways}
        way = min(groups, key=lambda each: groups[each].max())
        group_numbers = groups[way]
        if self.parts.expansion.reach:
            is_in_small_group = np.bincount(group_numbers).take(group_numbers) < _SHARING_ROWS_MIN
            if is_in_small_group.any():
                yield from self.listed(execution, pick(chunk, is_in_small_group.nonzero()[0], {}))
                chunk = pick(chunk, (~is_in_small_group).nonzero()[0], {})
                group_numbers = numbered(group_numbers[~is_in_small_group])[1]
        method = self._steps if self.plan.step_lists else self._summarised
        yield from self.by_groups(execution, chunk, group_numbers, partial(method, way=way))

    def _ways_to_share(self, execution: Execution) -> dict[_Sharing, Sequence[str]]:
        """The possible ways to share a pass, each with the columns on which a group must agree."""
        plan = self.plan
        step = self.parts.expansion
        bound_target = [step.target] if step.into else []
        read_later = [
            *execution.carried,
            *bound_target,
            *[name for name in plan.kept if name != step.target],
        ]
        if plan.step_lists:
            return {_Sharing.SOURCE: [step.source, *bound_target], _Sharing.POOLED: read_later}
        ways: dict[_Sharing, Sequence[str]] = {_Sharing.SOURCE: [step.source]}
        if step.direction is Direction.BOTH or step.mode is PathMode.ACYCLIC:
            return ways  # these searches treat paths back to their own source specially
        ways[_Sharing.POOLED] = read_later
        is_apart = plan.continued or any(each.wanted is p.Wanted.EACH for each in plan.measures)
        if not is_apart and (step.into or step.target not in plan.kept):
            ways[_Sharing.BACKWARDS] = bound_target
        return ways

    @property
    def _counts_paths(self) -> bool:
        """Whether the result would change if a path were represented twice."""
        return bool(self.plan.count) or any(each.is_total for each in self.plan.measures)

    @property
    def row_cost(self) -> int:
        return _CONTINUED_ROW_COST if self.plan.continued else 1

    def completed(self, listed: Chunk) -> Chunk:
        added = dict.fromkeys(self.plan.added, Vector.nulls(Kind.OBJECT, listed.length))
        for measure in self.plan.measures:
            if measure.fold == p.PATH_LENGTH:
                added[measure.name] = listed.columns[str(self.parts.expansion.length)]
        if self.plan.count is not None:
            added[self.plan.count] = Vector.constant(1, listed.length)
        return listed.with_columns(added)

    def _sources(self, group: Chunk, way: _Sharing) -> IntArray:
        """The sources of a pass. A pooled count needs a source once for each row that has it."""
        sources = group.columns[self.parts.expansion.source].data
        return sources if way is _Sharing.POOLED and self._counts_paths else distinct(sources)

    def _summarised(
        self, execution: Execution, group: Chunk, race: ListingRace, way: _Sharing
    ) -> Iterable[Chunk]:
        """Compute the output of one group by a pass over the subgraph that it reaches."""
        plan = self.plan
        # If no column is added, only the existence of a path matters. Try short paths first.
        nearby_output = list[Chunk]()
        if way is _Sharing.BACKWARDS and not plan.added and group.length < _NEAR_ROWS_MAX:
            nearby_output, group = self._decided_nearby(execution, group, race)
            if not group.length:
                return nearby_output
        # Read the subgraph. For a least cost between two nodes, one cheapest path is enough.
        is_least = [each.wanted for each in plan.measures] == [p.Wanted.LEAST] and not plan.count
        route = self.cheapest_route(execution, group) if is_least else None
        paths = self.path_set(execution, group, race, self._sources(group, way), route)
        if plan.added and not route and _NODES_PER_END * paths.ends.sum() < len(paths.ends):
            paths = paths.trimmed()
        # Evaluate each fold for all steps, and make sure that floats are rounded as required.
        folds = [self.fold_of(execution, group, paths, at) for at in range(len(plan.measures))]
        if (listed := self._listed_for_rounding(execution, group, folds, way)) is not None:
            return listed
        row = RowContext(execution, group)
        folds = [self._with_formula(row, paths, at, fold, way) for at, fold in enumerate(folds)]
        measures = [*zip(folds, map(_wanted, plan.measures, folds), strict=True)]
        request = SummaryRequest(
            measures, bool(plan.count), plan.continued, way is _Sharing.BACKWARDS
        )
        # Run the pass. Each summary is paired with the targets of its rows, or with None.
        summaries: list[tuple[Summary, IntArray | None]]
        if any(map(self._needs_written_order, plan.measures, folds)):
            summaries = self._in_written_order(row, paths, request)
            way = _Sharing.BACKWARDS if self.parts.expansion.reverse else way
        elif any(_mixes_starts(paths, fold, way) for fold in folds):
            sources = numbered(group.columns[self.parts.expansion.source].data)[1]
            by_single_source = partial(self._summarised, way=_Sharing.SOURCE)
            return self.by_groups(execution, group, sources, by_single_source)
        else:
            summaries = [(summary, None) for summary in summarise(paths, request)]
        if _has_large_totals([summary for summary, _ in summaries], request):
            listed = self.listed_if_few(execution, group, MANY_PATHS)
            if listed is not None:
                return listed
        return chain(
            nearby_output, *[self._rows(execution, group, way, paths, *each) for each in summaries]
        )

    def _has_formula(self, measure: p.PathMeasure) -> bool:
        """Whether a ``Formula`` can describe a measure: the first node gives its initial value."""
        planned = measure.fold
        penalty = measure.fold.penalty
        if penalty and measure.wanted is p.Wanted.LEAST and penalty.per_step.value >= 0:
            planned = penalty.rest
        return planned.in_order and (self.parts.expansion.reverse or not planned.begins_at_target)

    def _may_round(self, measure: p.PathMeasure, fold: Fold) -> bool:
        """Whether a measure may be rounded, even if its terms are whole, as 0.9 + 0.1 is."""
        planned = measure.fold
        penalty = measure.fold.penalty
        if penalty is not None:
            has_parts = bool(penalty.per_step.value % 1 or penalty.rest.operations)
        else:
            has_parts = bool(planned.operations) and not self._has_formula(measure)
        return may_round(fold) or (has_parts and fold.terms.dtype != np.int64)

    def _rounds_as_written(self, measure: p.PathMeasure, fold: Fold, way: _Sharing) -> bool:
        """Whether a pass gives each path the value that the statement would compute."""
        if measure.fold.operations or not self._has_formula(measure):
            return False
        if not self._may_round(measure, fold):
            return True
        if way is _Sharing.BACKWARDS or measure.fold.penalty is not None:
            return False
        is_uniform = fold.last is None and bool((fold.terms == fold.terms[:1]).all())
        return is_uniform or not self.parts.expansion.reverse

    def _decides_rows(self, measure: p.PathMeasure) -> bool:
        """Whether the last digit of a measure can add or drop a row."""
        is_limited = self.parts.expansion.cost_limit is not None
        return measure.is_tested or measure.wanted is p.Wanted.EACH or is_limited

    def _listed_for_rounding(
        self, execution: Execution, group: Chunk, folds: list[Fold], way: _Sharing
    ) -> Iterator[Chunk] | None:
        """List the paths if a summary cannot round floats as the statement does, and they are few.

        Raises ``MustListError`` if the rounding can add or drop a row, and no pass reproduces it.
        """
        paths_max = 0
        for measure, fold in zip(self.plan.measures, folds, strict=True):
            if not self._may_round(measure, fold) or self._rounds_as_written(measure, fold, way):
                continue
            if measure.is_total:  # the order in which the paths add up is undefined anyway
                paths_max = max(paths_max, _EXACT_TOTAL_PATHS)
            elif not self._decides_rows(measure):
                paths_max = paths_max if self._has_formula(measure) else MANY_PATHS
            elif not _has_known_order(measure):
                raise MustListError
        return self.listed_if_few(execution, group, paths_max) if paths_max else None

    def _with_formula(
        self, row: RowContext, paths: PathSet, at: int, fold: Fold, way: _Sharing
    ) -> Fold:
        """Give a fold the statement's formula, if a pass alone would round it otherwise."""
        measure = self.plan.measures[at]
        reverse = self.parts.expansion.reverse
        if measure.is_total or not self._has_formula(measure):
            return fold
        if self._rounds_as_written(measure, fold, way):
            return fold
        if (formula := formula_of(self.parts.folds[at], fold, row, paths, reverse=reverse)) is None:
            return fold
        return replace(fold, formula=replace(formula, is_required=self._decides_rows(measure)))

    def _needs_written_order(self, measure: p.PathMeasure, fold: Fold) -> bool:
        """Whether the expansion's own pass cannot round a measure as needed, even by a formula."""
        if fold.formula is not None:  # against the pattern, a value is unknown until the far end
            return fold.formula.reverse and measure.wanted is p.Wanted.EACH
        is_other = not (measure.is_total or self._has_formula(measure))
        return is_other and self._decides_rows(measure) and self._may_round(measure, fold)

    def _in_written_order(
        self, row: RowContext, paths: PathSet, request: SummaryRequest
    ) -> list[tuple[Summary, IntArray | None]]:
        """Summarise from the pattern's first node. Each summary comes with its targets, if needed.

        The rows of a reversed expansion are grouped by source, as are those ``by_source``.
        """
        step = self.parts.expansion
        measures = []
        for at, (fold, wanted) in enumerate(request.measures):
            planned = self.plan.measures[at]
            may_differ = self._may_round(planned, fold) or fold.formula is not None
            is_exact = may_differ and not planned.is_total and _has_known_order(planned)
            measures.append(Measure(self.parts.folds[at], wanted, is_exact))
        by_head = step.target in self.plan.kept if step.reverse else request.by_source
        passes = WrittenOrder(row, paths, measures, step.reverse)
        summaries = passes.summaries(counts=request.counts, by_head=by_head)
        if step.reverse:
            return [*summaries]
        return [
            (summary if heads is None else summary._replace(positions=heads), None)
            for summary, heads in summaries
        ]

    def _decided_nearby(
        self, execution: Execution, group: Chunk, race: ListingRace
    ) -> tuple[list[Chunk], Chunk]:
        """Search up to ``_NEAR_HOPS`` hops. Return the output, and the rows without a match."""
        way = _Sharing.BACKWARDS
        sources = group.columns[self.parts.expansion.source].data
        paths = self.path_set(execution, group, race, distinct(sources), _NEAR_HOPS)
        output = list[Chunk]()
        is_unmatched = np.ones(group.length, dtype=np.bool_)
        for summary in summarise(paths, SummaryRequest((), False, False, True)):
            output += self._rows(execution, group, way, paths, summary)
            is_unmatched &= ~among(sources, distinct(paths.subgraph.nodes.take(summary.positions)))
        return output, pick(group, is_unmatched.nonzero()[0], {})

    def _rows(
        self,
        execution: Execution,
        group: Chunk,
        way: _Sharing,
        paths: PathSet,
        summary: Summary,
        targets: IntArray | None = None,
    ) -> Iterator[Chunk]:
        """Join a group with a summary. One that is grouped by source may have ``targets``, too."""
        plan = self.plan
        step = self.parts.expansion
        positions = summary.positions
        values = zip(plan.measures, summary.values, strict=True)
        columns = {measure.name: _vector_of(numbers) for measure, numbers in values}
        if plan.count is not None:
            columns[plan.count] = Vector(Kind.INT, summary.counts)
        if plan.continued and step.relationship is not None:
            sizes = np.fromiter(map(len, summary.trails), np.int64)
            entries = np.fromiter(chain.from_iterable(summary.trails), np.int64)
            ids = paths.subgraph.relationships.take(entries).astype(np.int64)
            columns[step.relationship] = ListVector.of_elements(
                sizes, Vector(Kind.RELATIONSHIP, ids)
            )
        # ``summary.positions`` are sources after a backward pass, and targets otherwise. They are
        # joined with the group's column of those nodes. Unbound targets become a new column
        # instead.
        join_column = (
            step.source if way is _Sharing.BACKWARDS else step.target if step.into else None
        )
        summary_rows = Chunk(columns, len(positions))
        targets = positions if join_column is None else targets
        if targets is not None:
            nodes = paths.subgraph.nodes.take(targets)
            summary_rows = summary_rows.with_columns({step.target: Vector(Kind.NODE, nodes)})
        is_ordered = summary_rows.length > 1 and not step.any_order
        if is_ordered and (order := self._nearest_first(summary_rows, paths, targets)) is not None:
            summary_rows = pick(summary_rows, order, {})
            positions = positions.take(order)
        group = group.slice(0, 1) if way is _Sharing.POOLED else group
        on = (
            None
            if join_column is None
            else (paths.subgraph.positions(group.columns[join_column].data), positions)
        )
        return self._joined(execution, group, paths, summary_rows, on)

    def _nearest_first(
        self, found: Chunk, paths: PathSet, targets: IntArray | None
    ) -> IntArray | None:
        """The order of the rows by distance from the source, which is that of listed paths.

        Client programs rely on this order when they follow a chain of nodes.
        """
        plan = self.plan
        subgraph = paths.subgraph
        unaggregated = [each for each in plan.measures if each.wanted is p.Wanted.EACH]
        if lengths := [each.name for each in unaggregated if each.fold == p.PATH_LENGTH]:
            distances = found.columns[lengths[0]].data
        elif self.parts.expansion.target in plan.kept and targets is not None:
            distances = least_hops(subgraph, paths.sources, paths.budget).take(targets)
        else:
            return None
        return distances.argsort(kind="stable")

    def _steps(
        self, execution: Execution, group: Chunk, race: ListingRace, way: _Sharing
    ) -> Iterable[Chunk]:
        """Output one row for each step that lies on a path, instead of one for each path.

        A row may also hold only the source node of a path.

        This serves statements that only need the nodes or relationships on the paths, such as
        ``UNWIND nodes(p) AS n RETURN DISTINCT n``. The two columns ``plan.step_lists`` stand for
        the lists of a path's nodes and relationships.
        """
        plan = self.plan
        step = self.parts.expansion
        paths = self.path_set(execution, group, race, self._sources(group, way))
        if _NODES_PER_END * paths.ends.sum() < len(paths.ends):
            paths = paths.trimmed()
        subgraph = paths.subgraph
        columns = dict[str, Vector]()
        if plan.count is None:
            lone_sources = paths.sources[paths.ends.take(paths.sources) & (not paths.minimum)]
            entries = steps_on_paths(paths)[:: -1 if step.reverse else 1]
            sides = [subgraph.sources().take(entries), subgraph.targets.take(entries)]
        else:  # each node of a path is counted once: as the source, or where a step arrives
            lone_sources, entries, counts = counted_steps(paths)
            sides, columns[plan.count] = [subgraph.targets.take(entries)], Vector(Kind.INT, counts)
        if step.target in plan.kept and not step.into:
            # A step that arrives at an end node reports it as the target. Any other step reports an
            # arbitrary end node.
            heads = sides[-1]
            is_end = paths.ends.take(sides[-1])
            ends = np.append(lone_sources, np.where(is_end, heads, heads[is_end][:1]))
            columns[step.target] = Vector(Kind.NODE, subgraph.nodes.take(ends))
        # The rows of the lone sources come first, with 0 relationships. Each other row has 1.
        sizes = np.repeat((0, 1), (len(lone_sources), len(entries)))
        positions = np.append(
            lone_sources, np.stack(sides[::-1] if step.reverse else sides, axis=1)
        )
        nodes = Vector(Kind.NODE, subgraph.nodes.take(positions))
        ids = Vector(Kind.RELATIONSHIP, subgraph.relationships.take(entries).astype(np.int64))
        columns[plan.step_lists[0]] = ListVector.of_elements(np.where(sizes, len(sides), 1), nodes)
        columns[plan.step_lists[1]] = ListVector.of_elements(sizes, ids)
        step_rows = Chunk(columns, len(sizes))
        group = group.slice(0, 1) if way is _Sharing.POOLED else group
        return self._joined(execution, group, paths, step_rows, None)

    def _joined(
        self,
        execution: Execution,
        group: Chunk,
        paths: PathSet,
        found: Chunk,
        on: tuple[IntArray, IntArray] | None,
    ) -> Iterator[Chunk]:
        """Join ``group`` with ``found`` on equal node positions ``on`` (None: cross join)."""
        step = self.parts.expansion
        size = execution.chunk_rows
        if not step.into and step.target not in found.columns:
            # Fill the target column with an arbitrary end node. Only the recheck of a predicate can
            # still read the column, and every end node passes that predicate.
            end = paths.subgraph.nodes[paths.ends.argmax()]
            found = found.with_columns({step.target: Vector(Kind.NODE, np.full(found.length, end))})
        if step.relationship is not None and not self.plan.continued:
            found = found.with_columns({step.relationship: Vector.nulls(Kind.OBJECT, found.length)})
        if on is None and group.length == 1:
            if found.length:
                for some in slices(found, size):
                    execution.budget.check()
                    yield pick(group, np.zeros(some.length, dtype=np.int64), some.columns)
            return
        # A cross join is a join in which all keys are 0. Sort ``found`` by key, so that the matches
        # of each row of ``group`` are one range of ``order``.
        left, right = on or (np.zeros(group.length, np.int64), np.zeros(found.length, np.int64))
        order = right.argsort(kind="stable")
        sizes = np.bincount(right, minlength=len(paths.ends) + 1)  # the position -1 has no rows
        starts = (sizes.cumsum() - sizes).take(left)
        counts = sizes.take(left)
        for piece in pieces(counts, size):
            rows = np.arange(piece.start, piece.stop).repeat(counts[piece])
            places = order.take(spans(starts[piece], counts[piece]))
            for start in range(0, len(rows), size):
                execution.budget.check()
                some = pick(found, places[start : start + size], {})
                yield pick(group, rows[start : start + size], some.columns)


def _mixes_starts(paths: PathSet, fold: Fold, way: _Sharing) -> bool:
    """Whether a shared pass would merge paths for which the formula needs different operands."""
    if way is _Sharing.SOURCE or fold.formula is None or not fold.formula.reverse:
        return False
    starts = [fold.first]
    if way is _Sharing.BACKWARDS and fold.formula.after is not None and fold.last is not None:
        starts.append(fold.last[paths.ends])
    return any((each != each[:1]).any() for each in starts)


def _has_known_order(measure: p.PathMeasure) -> bool:
    """Whether it is known in which order the statement combines the measure's operands."""
    return measure.fold.in_order or measure.fold.penalty is not None


def _wanted(measure: p.PathMeasure, fold: Fold) -> str:
    """The aggregate that a pass computes for a measure. For a mean, that is the sum."""
    if measure.wanted is not p.Wanted.MEAN:
        return str(measure.wanted.value)
    if fold.has_nulls:
        raise MustListError
    return "sum"


def _has_large_totals(summaries: list[Summary], request: SummaryRequest) -> bool:
    """Whether a sum that may consist of integers exceeds ``_LARGE_TOTAL`` in any row."""
    places = [
        at
        for at, (fold, wanted) in enumerate(request.measures)
        if wanted == "sum" and fold.terms.dtype != np.float64
    ]
    totals = [summary.values[at].astype(np.float64) for summary in summaries for at in places]
    return any((np.abs(each) > _LARGE_TOTAL).any() for each in totals)


def _vector_of(numbers: Numbers) -> Vector:
    if numbers.dtype == object:
        return Vector.from_values(numbers.tolist())
    return Vector(Kind.FLOAT if numbers.dtype == np.float64 else Kind.INT, numbers)
