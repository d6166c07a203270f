"""Chooses an algorithm for each variable-length expansion, to avoid listing all of its paths.

``needs.py`` derives what is needed, and ``DESIGN.md`` has the table of the methods.

``MATCH p = (a:User)-[r*]->(b) RETURN a, b, min(length(p)) AS hops``::

    EagerAggregation a, b, min(size(r)) AS hops     EagerAggregation a, b, min(anon) AS hops
    BuildPath p = (a)-[r]-(b)                       VarLengthExpand(Pruning) (a)-[*1..]->(b)
    VarLengthExpand(All) (a)-[r*1..]->(b)           NodeByLabelScan a:User
    NodeByLabelScan a:User

``MATCH (a:User)-[r*]->(b:Post) RETURN max(size(r)) AS depth``::

    EagerAggregation max(size(r)) AS depth      EagerAggregation max(anon) AS depth
    Filter b:Post                               PathSummary max(length)
    VarLengthExpand(All) (a)-[r*1..]->(b)         VarLengthExpand(All) (a)-[r*1..]->(b)
    NodeByLabelScan a:User                        Filter b:Post
                                                NodeByLabelScan a:User

The expansions are processed bottom-up. The choice for one may rewrite its *readers*, the steps
above it, even those outside of its subquery.

To *list* paths is to enumerate them one by one. A *method* computes what the statement needs
without doing so. The *consumer* is the first reader that does not handle each row independently,
such as an aggregation or a LIMIT. An ``Exit`` among the readers marks the end of an inner plan.
"""

from dataclasses import replace
from itertools import count

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.properties import is_single
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan.walk import (
    chain_of,
    stacked,
    with_inner_plans,
)
from rayft.graph.cypher.rules.paths.collected_sets import with_distinct_ends
from rayft.graph.cypher.rules.paths.end_steps import with_end_step, with_length_column
from rayft.graph.cypher.rules.paths.goals import with_bounds, with_goal
from rayft.graph.cypher.rules.paths.nearest import (
    first_passing_path,
    nearest_meetings,
    shortest_of_groups,
    with_presorted_top,
)
from rayft.graph.cypher.rules.paths.needs import PathNeeds, needs_of
from rayft.graph.cypher.rules.paths.ranking import as_expansion, first_paths, ranked
from rayft.graph.cypher.rules.paths.readers import (
    Exit,
    counting_paths_once,
    ignores_order,
    outer_rows,
    until_consumer,
    until_reduced,
)
from rayft.graph.cypher.rules.paths.searches import (
    first_match,
    needs_only_ends,
    searched,
    searches_each_row,
)
from rayft.graph.cypher.rules.paths.shapes import (
    closing_cycles,
    common_ends,
    follows_paths,
    on_cycles,
)
from rayft.graph.cypher.rules.paths.summaries import fused, summarised
from rayft.graph.cypher.rules.paths.uses import PathUses
from rayft.graph.cypher.rules.top import rows_wanted
from rayft.graph.cypher.syntax.variables import free_variables

# With fewer input rows than this, each row gets its own search, which may then end early.
_MANY_ROWS = 16  # tuning only; tests vary it from 0 to 4
# With at least this many pairs of end nodes, all their shortest paths are listed by batched
# searches, rather than summarised or ranked.
_FEW_PAIRS = 8  # tuning only; tests vary it from 1_000 to 1

# A plan, and the steps above it (its *readers*), the lowest first.
_Rewritten = tuple[p.Plan, list[p.Plan]]


def path_methods(plan: p.Plan, one_row: bool) -> p.Plan:
    """Choose the cheapest algorithm for each variable-length expansion in a plan.

    ``one_row`` says whether the plan begins with a single row.
    """
    return _MethodChooser(one_row).visit(plan, [])[0]


class _MethodChooser:
    def __init__(self, one_row: bool) -> None:
        self._one_row = one_row
        self._numbers = count(1)

    def _fresh(self, prefix: str) -> str:
        return f"{prefix}_of_path{next(self._numbers)}"

    def visit(self, plan: p.Plan, outer: list[p.Plan]) -> _Rewritten:
        """Rewrite a plan and the ``outer`` steps above it, which begin with its ``Exit``."""
        first, *readers = chain_of(plan) + outer
        plan, readers = self._visit_inner(first, readers)
        while readers and not isinstance(readers[0], Exit):
            plan = stacked(readers[:1], plan)
            readers = readers[1:]
            if isinstance(plan, p.VariableExpand):
                plan, readers = self._choose(plan, readers)
            elif isinstance(plan, p.Repeat) and needs_only_ends(plan, readers):
                plan, readers = self._visit_inner(replace(plan, reach=True), readers)
            elif isinstance(plan, p.ShortestPath):
                plan = with_bounds(plan, readers)
                readers = with_presorted_top(plan, readers) if self._one_row else readers
                plan, readers = self._of_all_shortest(plan, readers) or (plan, readers)
            elif isinstance(plan, p.SemiApply) and plan.input.rows >= _MANY_ROWS:
                plan, readers = self._visit_inner(closing_cycles(plan), readers)
            else:
                plan, readers = self._visit_inner(plan, readers)
        return plan, readers

    def _visit_inner(self, step: p.Plan, readers: list[p.Plan]) -> _Rewritten:
        """Apply the rule to the inner plans of a step.

        Only a choice inside an ``Apply``, ``Optional`` or ``RollUp`` can also rewrite that step and
        its readers.
        """
        outer = [Exit(step), *readers]
        if not isinstance(step, (p.Apply, p.Optional, p.RollUp)):
            return with_inner_plans(step, lambda inner: self.visit(inner, outer)[0]), readers
        inner, (end, *readers) = self.visit(step.inner, outer)
        assert isinstance(end, Exit)
        return with_inner_plans(end.owner, lambda _: inner), readers

    def _choose(self, step: p.VariableExpand, readers: list[p.Plan]) -> _Rewritten:
        """Return the replacement for an expansion, or the expansion itself, and its new readers.

        The methods are tried in the order of preference. An expansion ``is_short`` if it has at
        most three hops, for which listing is usually the fastest.
        """
        # A test that reads the path so far can only be evaluated by listing.
        if p.WALKED in free_variables(step.test):
            return step, readers
        is_many = step.input.rows * outer_rows(readers) >= _MANY_ROWS or follows_paths(step)
        if not step.is_short:
            step = with_goal(on_cycles(step, readers) if is_many else step, readers, self._fresh)
            readers = with_distinct_ends(step, readers)
        _, consumer = until_consumer(readers)
        # Without a consumer, each path gives a row of its own.
        if consumer is None and not step.is_short:
            return with_length_column(step, readers, self._fresh)
        if consumer is None or step.pair_test is not None:
            return step, readers
        if step.is_short:
            return self._reduced(step, readers, is_many=False) or (step, readers)
        # One path to each end node is enough.
        if (search := first_match(step, readers) or shortest_of_groups(step, readers)) is not None:
            return search, readers
        # Any few paths are enough.
        if not is_many and isinstance(consumer, p.Limit):
            early_paths = first_paths(step, readers, self._fresh) or first_passing_path(
                step, readers
            )
            return early_paths or step, readers
        # The best paths are needed, or an aggregate of all. For ``min`` or ``max``, a summary is
        # preferred to a ranking.
        runs_once = self._one_row and is_single(step.input)
        readers = counting_paths_once(step, readers) if runs_once else readers
        best = ranked(step, readers, self._fresh, runs_once=runs_once)
        if best is None or not isinstance(consumer, p.Top):
            reduced = self._reduced(step, readers, is_many=is_many) or common_ends(step, readers)
            if reduced is not None:
                return reduced
        if (best := best or nearest_meetings(step, readers, self._fresh)) is not None:
            return self._with_tests(best), readers
        # No method applies, but one may apply after the first or last hop is split off.
        is_reduced = isinstance(consumer, (p.Aggregation, p.Distinct))
        split = with_end_step(step, readers, self._fresh) if is_reduced else None
        return (step, readers) if split is None else (step.input, split)

    def _of_all_shortest(self, search: p.ShortestPath, readers: list[p.Plan]) -> _Rewritten | None:
        """Aggregate or rank all shortest paths between two nodes without listing them.

        In a grid, there can be billions of such paths.
        """
        step = as_expansion(search, search.relationship or self._fresh(f"{p.HIDDEN}steps"))
        if step is None or step.is_short or step.input.rows * outer_rows(readers) >= _FEW_PAIRS:
            return None
        if search.path is not None:
            ends = (step.source, step.target)
            steps = (str(step.relationship),)
            readers = [p.BuildPath(step, search.path, ends, steps, rows=step.rows), *readers]
        if not isinstance(until_consumer(readers)[1], p.Top):
            return self._reduced(step, readers, is_many=False)
        best = ranked(step, readers, self._fresh, runs_once=False)
        return (self._with_tests(best), readers) if isinstance(best, p.BestPaths) else None

    def _reduced(
        self, step: p.VariableExpand, readers: list[p.Plan], *, is_many: bool
    ) -> _Rewritten | None:
        """Use a reachability search or a ``PathSummary``, if no individual path is needed."""
        passed, consumer = until_consumer(readers) if step.is_short else until_reduced(readers)
        if consumer is None:
            return None
        path_readers = [*passed, consumer]
        rest = readers[len(passed) :]
        step = replace(step, any_order=ignores_order(consumer))
        needs = needs_of(PathUses(step, path_readers, self._fresh))
        if needs is None or (isinstance(rest[0], p.Top) and not _suits_sort(needs, rest[0])):
            return None
        search = searched(step, needs, readers)
        # Prefer a summary if no search suffices, or if many rows would each need their own search.
        if not step.is_short and (search is None or (is_many and searches_each_row(search))):
            path_readers = fused(path_readers) if consumer is rest[0] else path_readers
            if summarised_plan := summarised(
                step, path_readers, self._fresh, is_search=search is not None
            ):
                summary, path_readers = summarised_plan
                if summary.count is not None and isinstance(rest[0], p.Top):
                    path_readers = [self._copies(summary, rest[0]), *path_readers]
                return self._with_tests(summary), _rejoined(path_readers, rest)
        return None if search is None else (search, _rejoined(needs.readers, rest))

    def _copies(self, summary: p.PathSummary, top: p.Top) -> p.Unwind:
        """Repeat each summary row once per path that it stands for, up to SKIP + LIMIT times."""
        paths = s.Variable(str(summary.count))
        wanted = rows_wanted(top)
        assert wanted is not None
        fits = s.Comparison((s.Literal(0), paths, wanted), ("<", "<"))
        copies = call("range", s.Literal(1), s.Case(None, ((fits, paths),), wanted))
        return p.Unwind(summary, copies, self._fresh(f"{p.HIDDEN}copy"), rows=summary.rows)

    def _with_tests(self, method: p.Plan) -> p.Plan:
        """Apply this rule inside the filter plans (``ends``, ``accepts``) of a ``PathMethod``."""
        if not isinstance(method, p.PathMethod):
            return method

        def visit(inner: p.Plan) -> p.Plan:
            return inner if inner is method.listing else self.visit(inner, [Exit(method)])[0]

        return with_inner_plans(method, visit)


def _rejoined(rewritten: list[p.Plan], rest: list[p.Plan]) -> list[p.Plan]:
    """Join the ``rewritten`` steps with the ``rest`` of the steps above an expansion.

    The lists overlap in the consumer (``readers.py``), which ends one and begins the other.
    """
    match rest[0]:
        case Exit(p.RollUp(mode="count") as owner):
            return [*rewritten, Exit(replace(owner, value=owner.name)), *rest[1:]]
        case Exit() | p.Top():
            return [*rewritten[:-1], *rest]
    return [*rewritten, *rest[1:]]


def _suits_sort(needs: PathNeeds, top: p.Top) -> bool:
    """Whether a ``PathSummary`` may feed an ORDER BY with LIMIT, whose limit it cannot use."""
    sums = [m for m in needs.measures if m.fold != p.PATH_LENGTH and m.fold.operator in ("+", "*")]
    # Descending order is excluded, because it puts null first, whereas ``max`` ignores null.
    # ``top.items[0][1]`` says whether the first sort key is descending.
    return all(each.wanted is not p.Wanted.EACH and not top.items[0][1] for each in sums)
