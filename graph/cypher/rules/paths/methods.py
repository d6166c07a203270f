"""Paths are listed only if the statement needs them. This rule chooses the method for the others.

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

The expansions of a statement take their turns from the lowest to the highest. Each may rewrite its
readers, also those outside of its own inner plan.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import count

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import PROJECTIONS, bound_by, read_for
from rayft.graph.cypher.algebra.effects import asserts, is_random_step
from rayft.graph.cypher.algebra.properties import below_run, repeats_no_rows, sorts
from rayft.graph.cypher.plan.walk import (
    chain_of,
    is_recheck,
    own_parts,
    stacked,
    walk,
    with_inner_plans,
)
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.rules.paths.goals import with_bounds, with_goal
from rayft.graph.cypher.rules.paths.needs import PathNeeds, needs_of
from rayft.graph.cypher.rules.paths.ranking import ranked
from rayft.graph.cypher.rules.paths.readers import (
    Exit,
    ignores_duplicates,
    needed_below,
    outer_rows,
    until_consumer,
)
from rayft.graph.cypher.rules.paths.uses import PathUses, with_expressions
from rayft.graph.cypher.rules.turned_patterns import turned
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["path_methods"]

# The search for trails that reach the lower bound recurses once for each of its relationships.
_MINIMUM_MAX = 16
# Fewer rows than this search one by one, because each of those searches may end early.
_MANY_ROWS = 16

# A plan, and the readers of its rows.
_Rewritten = tuple[p.Plan, list[p.Plan]]


def path_methods(plan: p.Plan) -> p.Plan:
    """The plan with the cheapest method for each expansion of variable length."""
    return _MethodChooser().visit(plan, [])[0]


class _MethodChooser:
    def __init__(self) -> None:
        self._numbers = count(1)

    def _fresh(self, prefix: str) -> str:
        return f"{prefix}_of_path{next(self._numbers)}"

    def visit(self, plan: p.Plan, outer: list[p.Plan]) -> _Rewritten:
        """Rewrite a plan, and its ``outer`` readers, of which the first is its ``Exit``."""
        first, *readers = (*chain_of(plan), *outer)
        plan, readers = self._visit_inner(first, readers)
        while readers and not isinstance(readers[0], Exit):
            plan, readers = stacked(readers[:1], plan), readers[1:]
            if isinstance(plan, p.VariableExpand):
                plan, readers = self._choose(plan, readers)
            elif isinstance(plan, p.Repeat) and _needs_only_ends(plan, readers):
                plan, readers = self._visit_inner(replace(plan, reach=True), readers)
            elif isinstance(plan, p.ShortestPath):
                plan = with_bounds(plan, readers)
            else:
                plan, readers = self._visit_inner(plan, readers)
        return plan, readers

    def _visit_inner(self, step: p.Plan, readers: list[p.Plan]) -> _Rewritten:
        outer = [Exit(step), *readers]
        if not isinstance(step, (p.Apply, p.Optional, p.RollUp)):
            return with_inner_plans(step, lambda inner: self.visit(inner, outer)[0]), readers
        inner, (end, *readers) = self.visit(step.inner, outer)
        assert isinstance(end, Exit)
        return with_inner_plans(end.owner, lambda _: inner), readers

    def _choose(self, step: p.VariableExpand, readers: list[p.Plan]) -> _Rewritten:
        if p.WALKED in free_variables(step.test):
            return step, readers
        is_many = step.input.rows * outer_rows(readers) >= _MANY_ROWS
        is_deep = not step.is_short
        if is_deep:
            step = with_goal(_on_cycles(step) if is_many else step, readers, self._fresh)
        passed, consumer = until_consumer(readers)
        if consumer is None or step.pair_test is not None:
            return step, readers
        if is_deep and (best := ranked(step, readers, self._fresh)):
            return self._with_tests(best), readers
        needs = needs_of(PathUses(step, [*passed, consumer], self._fresh))
        if needs is None:
            return step, readers
        rest = readers[len(passed) :]
        search = _searched(step, needs, readers)
        if is_deep and (search is None or (is_many and _searches_each_row(search))):
            summary = self._summary(step, [*passed, consumer], is_search=search is not None)
            if summary is not None:
                return summary[0], _rejoined(summary[1], rest)
        return (step, readers) if search is None else (search, _rejoined(needs.readers, rest))

    def _summary(
        self, step: p.VariableExpand, readers: list[p.Plan], *, is_search: bool
    ) -> _Rewritten | None:
        """A ``PathSummary``, if it can help. ``is_search``: a search for each row would do, too."""
        if step.into and step.reverse and not is_search:
            step = turned(step)  # floats are then added in the written order
        tests, readers = _tests_of_target(step, readers)
        uses = PathUses(step, _fused(readers), self._fresh)
        needs = needs_of(uses)
        if needs is None or not _can_summarise(step, needs) or not _go_on(step, uses.avoiding):
            return None
        kept = needs.kept - {step.relationship}
        is_end_read = step.target in kept or step.into
        if is_search and is_end_read and (step.source in kept or not _follows_paths(step)):
            return None
        lengths = [each.name for each in needs.measures if each.fold == p.PATH_LENGTH]
        listing = replace(step, input=p.Argument(), length=min(lengths, default=None))
        summary = p.PathSummary(
            input=step.input,
            listing=replace(listing, reach=True, relationship=None) if is_search else listing,
            ends=stacked(tests, p.Argument()) if tests else None,
            row=self._fresh(f"{p.HIDDEN}row"),
            kept=tuple(sorted(kept)),
            measures=needs.measures,
            count=needs.count,
            step_lists=needs.step_lists,
            continued=needs.continued,
            rows=(tests or [step])[-1].rows,
        )
        return self._with_tests(summary), needs.readers

    def _with_tests(self, method: p.Plan) -> p.Plan:
        """Choose the methods within the plans by which a method tests its paths."""
        if not isinstance(method, p.PathMethod):
            return method

        def visit(inner: p.Plan) -> p.Plan:
            return inner if inner is method.listing else self.visit(inner, [Exit(method)])[0]

        changed: p.Plan = with_inner_plans(method, visit)
        return changed


def _rejoined(rewritten: list[p.Plan], rest: list[p.Plan]) -> list[p.Plan]:
    """The rewritten readers up to the consumer, and the ``rest``, which begins with the old one."""
    match rest[0]:
        case Exit(p.RollUp(mode="count") as owner):
            return [*rewritten, Exit(replace(owner, value=owner.name)), *rest[1:]]
        case Exit():
            return [*rewritten[:-1], *rest]
    return [*rewritten, *rest[1:]]


def _is_alike(step: p.VariableExpand) -> bool:
    """Whether the test of a step is the same for all rows."""
    return free_variables(step.test) <= {*p.STEP_COLUMNS}


def _on_cycles(step: p.VariableExpand) -> p.VariableExpand:
    """An expansion that closes a cycle runs only for the rows whose nodes lie on one."""
    if not step.into or step.direction is s.Direction.BOTH or not _is_alike(step):
        return step
    link, _ = below_run(step.input, p.Filter)
    closes = step.source == step.target and step.minimum > 0
    if isinstance(link, (p.Expand, p.RelationshipScan)) and _allows(step, link):
        way = link.source, link.target, link.direction
        closes |= way == (step.target, step.source, step.direction)
        closes |= way == (step.source, step.target, flipped(step.direction))
    return replace(step, input=_cycle_test(step, step.input)) if closes else step


def _cycle_test(step: p.VariableExpand, below: p.Plan) -> p.OnCycle:
    source, target, rows = step.source, step.target, below.rows
    return p.OnCycle(
        below, source, target, step.types, step.direction, step.reverse, step.test, rows=rows
    )


def _allows(
    step: p.VariableExpand, other: p.Expand | p.RelationshipScan | p.VariableExpand
) -> bool:
    """Whether an expansion may use every relationship that another step may."""
    return step.test is None and (not step.types or set() < {*other.types} <= {*step.types})


def _searched(step: p.VariableExpand, needs: PathNeeds, readers: list[p.Plan]) -> p.Plan | None:
    """A search for the ends of the paths, if that is enough and is likely to beat the listing."""
    if not needs.is_reachability or not _search_pays(step):
        return None
    length = needs.measures[0].name if needs.measures else None
    is_alike = _is_alike(step) and not step.distinct_from
    is_any = (step.minimum, step.maximum, step.longest, length) == (1, None, None, None)
    step = replace(step, relationship=None, end_test=None, reach=True, length=length)
    is_closed, below = step.source == step.target and is_alike and is_any, step.input
    if is_closed and isinstance(below, p.OnCycle) and below == _cycle_test(step, below.input):
        return replace(below, search=replace(step, input=p.Argument()))
    pooled = is_alike and step.ends_like_walks and not step.into and needs.kept <= {step.target}
    shows_order = p.Limit in map(type, readers) and any(map(sorts, walk(step.input)))
    return replace(step, pooled=pooled and step.input.rows > 1 and not shows_order)


def _search_pays(step: p.VariableExpand) -> bool:
    if step.mode is s.PathMode.ACYCLIC or (step.into and step.mode is s.PathMode.WALK):
        return False
    if step.ends_like_walks:
        return not step.into or step.maximum is None or step.maximum > 1
    # Each relationship of the lower bound takes another round of searches.
    is_short = step.is_short and (step.maximum or 0) <= step.minimum + 1
    return step.minimum <= _MINIMUM_MAX and not is_short


def _needs_only_ends(step: p.Repeat, readers: list[p.Plan]) -> bool:
    """Whether a repetition of up to two relationships need go on only once from each node.

    If those have a direction and different types, each belongs to the node at which the repetition
    begins or ends. So a walk that repeats none of these nodes is a trail.
    """
    passed, consumer = until_consumer(readers)
    if consumer is None or not ignores_duplicates(consumer) or is_random_step(step):
        return False
    if step.minimum > 1 or step.maximum is not None or step.mode is not None:
        return False
    if needed_below([*passed, consumer]) & {step.relationships, *step.lists}:
        return False
    links = [each for each in chain_of(step.inner) if isinstance(each, p.Expand)]
    if len(links) != len(step.steps) or any(each.direction is s.Direction.BOTH for each in links):
        return False
    match [{*each.types} for each in links]:
        case [first, second]:
            return bool(first and second) and first.isdisjoint(second)
    return len(links) == 1


def _searches_each_row(search: p.Plan) -> bool:
    """Whether a summary could serve many rows at once, for which this search runs one by one."""
    if not isinstance(search, p.VariableExpand) or search.pooled:
        return False
    return search.minimum <= 1 and search.ends_like_walks


def _follows_paths(step: p.VariableExpand) -> bool:
    """Whether an expansion goes on from the ends of an earlier one."""
    earlier = [e for e in chain_of(step.input) if isinstance(e, (p.PathSummary, p.VariableExpand))]
    return any(bound_by(each) & {step.source, step.target} for each in earlier)


def _can_summarise(step: p.VariableExpand, needs: PathNeeds) -> bool:
    is_each = any(measure.wanted is p.Wanted.EACH for measure in needs.measures)
    if is_each and step.cost_limit is not None:
        return False  # the listing stops at the limit, and a summary would go on
    if needs.step_lists and step.target in needs.kept and not step.into:
        return False
    if step.direction is s.Direction.BOTH and step.mode is not s.PathMode.WALK:
        return step.minimum <= 1 and not (needs.count or needs.continued or is_each)
    return True


def _go_on(step: p.VariableExpand, later: Sequence[p.Expand | p.VariableExpand]) -> bool:
    """Whether some steps continue a path in its direction, over relationships that it allows.

    Such steps can meet a relationship of the path only within the component of its end.
    """
    ahead: set[str | None] = {step.target}
    for each in later:
        start, end = each.source, each.target
        if each.direction is not step.direction:
            start, end = str(end), start
        if start not in ahead or each.direction is s.Direction.BOTH or not _allows(step, each):
            return False
        if not {*step.distinct_from} <= {*each.distinct_from}:
            return False
        ahead.add(end)
    return not later or (step.maximum, step.longest, step.mode) == (None, None, None)


def _tests_of_target(
    step: p.VariableExpand, readers: list[p.Plan]
) -> tuple[list[p.Plan], list[p.Plan]]:
    """Split off the first readers that only decide whether a path's target is a match."""
    of_path, counts = {str(step.relationship)}, not ignores_duplicates(readers[-1])
    tests: list[p.Plan] = []
    others: list[p.Plan] = []
    found: tuple[list[p.Plan], list[p.Plan]] = [], readers
    for at, each in enumerate([] if step.into else readers[:-1]):
        if isinstance(each, (Exit, p.Recall, p.Sort, *PROJECTIONS)) or is_random_step(each):
            break
        if is_recheck(each):
            break
        if of_path & read_for(each, bound_by(each)):
            if not isinstance(each, (p.BuildPath, p.StepNodes)) or getattr(each, "acyclic", False):
                break
            of_path |= bound_by(each)
            others.append(each)
            continue
        if (counts and not repeats_no_rows(each)) or asserts(own_parts(each)):
            break
        tests.append(each)
        rest = [*others, *readers[at + 1 :]]
        read = needed_below(rest).union(*[read_for(e, bound_by(e)) for e in others])
        if all(read.isdisjoint(bound_by(test)) for test in tests):
            found = [*tests], rest
    return found


def _fused(readers: list[p.Plan]) -> list[p.Plan]:
    """Merge a last projection into the aggregation, so that each aggregate has its own folds."""
    match readers:
        case [*earlier, p.Project(_, items) as last, p.Aggregation() as consumer]:
            computed = {name for name, value in items if not isinstance(value, s.Variable)}
            if computed <= read_for(consumer, ()) and not is_random_step(last):
                values: dict[s.Expression, s.Expression] = {s.Variable(n): e for n, e in items}
                merged = with_expressions(consumer, lambda value: substitute(value, values))
                return [*earlier, merged]
    return readers
