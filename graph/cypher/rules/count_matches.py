"""Avoids listing matches that are only counted. Each row gets a *weight*: its number of matches.

``MATCH (u:User)-[r:KNOWS]->(f)-[:WROTE]->(p:Post) RETURN count(*) AS n``::

    EagerAggregation count(*) AS n           EagerAggregation sum(anon) AS n
    Filter p:Post                            CountMatches (u)-[:KNOWS]->(f), (f)-[:WROTE]->(p) ...
    Expand(All) (f)-[:WROTE]->(p)              Projection 1 AS anon
    Filter u:User                              Filter p:Post
    RelationshipScan (u)-[r:KNOWS]->(f)        Expand(All) (f)-[:WROTE]->(p)
                                               Filter u:User
                                               RelationshipScan (u)-[r:KNOWS]->(f)

The rule applies below DISTINCT, below aggregates that ignore duplicates or accept a weight, and
inside COUNT { } and EXISTS { }. The steps in between must be deterministic, and handle each row
independently. Each maximal run of these steps that forms a pattern (``counted_patterns.py``)
becomes one ``CountMatches`` if many rows are expected. Later steps may read at most two of the
pattern's nodes, not counting those that ``CountMatches`` can aggregate itself. The other steps pass
the weight on (eager aggregation; Yan, Larson 1995).

Counting a single relationship whose other end is unused becomes a ``Degree`` step. That step has no
fixed cost, so it is used even if few rows are expected.

``MATCH (u:User) RETURN u, COUNT { (u)-[:KNOWS]->() } AS n``::

    Projection u, anon AS n                Projection u, anon AS n
    RollUpApply COUNT { ... } AS anon      Degree (u)-[:KNOWS]->()
      Expand(All) (u)-[:KNOWS]->()         NodeByLabelScan u:User
    NodeByLabelScan u:User

To *list* matches is to produce one row for each. A *link* is one relationship of a counted pattern,
and its *anchor* is the node that the input rows provide, if any.

``_Rewriter.visit`` finds the steps that only count their input. ``_Rewriter._weighted`` rewrites
the chain of steps below such a step. ``_longest_run`` finds the patterns in that chain, and
``_run_of`` decides whether counting one is possible and pays.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import count
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.aggregates import counted_variable, heeds_duplicates, takes_weights
from rayft.graph.cypher.algebra.columns import DEPENDENT, bound_by, extended, narrowed, read_for
from rayft.graph.cypher.algebra.effects import is_random_step, steps
from rayft.graph.cypher.algebra.properties import sorts, streams_in_order, work_of
from rayft.graph.cypher.plan.terms import terms_of
from rayft.graph.cypher.plan.walk import inner_plans, stacked, with_children
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.rules.counted_patterns import CountedPatternBuilder, only_narrows
from rayft.graph.cypher.rules.ends import ends
from rayft.graph.cypher.rules.reversed_patterns import node_scan
from rayft.graph.cypher.rules.weighted_aggregates import has_path_weight, measurable, with_weights
from rayft.graph.cypher.syntax.variables import Names
from rayft.graph.values.vector import Kind

# The fixed cost of counting, for each relationship of the pattern and each inclusion-exclusion term
# (``plan/terms.py``). The unit is the time to list one row.
_FIXED_ROWS = 2_000  # tuning only; tests vary it from 0 to 16
# With fewer source nodes than this, ``ends.py`` finds the ends of a chain faster.
_FEW_SOURCES = 64  # tuning only; tests vary it from 0 to 16
# If an EXISTS has at least this many matches, stopping at the first one is faster than
# counting all of them by intersections.
_MANY_MATCHES = 500
# Computing an aggregate's value for one relationship costs as much as listing this many matches.
_MEASURED_ROWS = 3  # tuning only; tests vary it from 0 to 2
# Below this selectivity, a hash join is faster than testing the equality on each counted pair.
_JOINED_SHARE = 0.05
# An expansion that follows less than this share of a type's relationships seldom repeats one.
_REPEATED_SHARE = 0.25  # tuning only; tests vary it from 0 to 1
# Below this number of relationships per row, counting them saves little over listing them.
_SPARSE_DEGREE = 3
# The matching steps, which never bind a variable to null.
_MATCHING: tuple[type, ...] = (p.IndexSeek, p.NodeLabelScan, p.RelationshipScan)
_MATCHING += (p.BuildPath, p.Expand, p.VariableExpand)
# The matching steps that have a ``source`` and a ``target`` node.
_EDGES = (p.Expand, p.RelationshipScan, p.VariableExpand)
# The steps that can pass a weight column from their input through to their output.
_PASSING: tuple[type, ...] = (*_MATCHING, p.AsEntity, p.Extend, p.Filter, p.Project, p.Prune)
_PASSING += (p.Cartesian, p.HashJoin, p.Optional, p.RollUp, p.SemiApply, p.Unwind)


def count_matches(plan: p.Plan, statistics: Statistics) -> p.Plan:
    """Use ``CountMatches`` wherever it is valid and is estimated to be faster."""
    # A statement has one outer row. Pass 0 instead if the whole plan is cheap (see ``_OuterRows``).
    return _Rewriter(statistics).visit(plan, _OuterRows(float(work_of(plan) >= _FIXED_ROWS), False))


# The aggregation above a ``CountMatches``, if any. Its aggregates may be pushed into that step.
_Reader = p.Aggregation | None


class _OuterRows(NamedTuple):
    """Describes the outer rows for which a plan runs. The parameters named ``place`` hold one.

    Attributes:
        rows: their estimated number. It is 0 if the plan is too small to justify a rewrite that has
            a fixed cost.
        is_inner: the plan is a subquery, so the results of different outer rows must not be merged.
    """

    rows: float
    is_inner: bool

    def inside(self, step: p.Step) -> _OuterRows:
        """Return the outer rows for the inner plan of ``step``."""
        is_inner = self.is_inner or not isinstance(step.input, p.Argument)
        return _OuterRows(self.rows * max(step.input.rows, 1.0), is_inner)


class _WeightedPlan(NamedTuple):
    """A plan, and its column of weights if it has one."""

    plan: p.Plan
    weight: str | None = None


class _ChainRequirements(NamedTuple):
    """The requirements that the plan above places on a chain of steps.

    ``needs`` has the columns that are needed after each step. ``reader`` aggregates the chain's
    output.
    """

    needs: Sequence[Names]
    reader: _Reader
    is_sorted: bool  # the input is sorted, and groups must keep that order
    # Whether the input comes from UNWIND or a procedure. If so, counts that are grouped by the
    # input's nodes must keep the input's order.
    is_given: bool
    statistics: Statistics


class _PatternSteps(NamedTuple):
    """A run of ``steps`` that forms a pattern.

    ``shape`` is a template for the counting step that replaces them. ``parts`` maps each node to
    the steps that depend on that node alone.
    """

    steps: Sequence[p.Step]
    shape: p.CountMatches | p.Degree
    parts: dict[str, tuple[p.Step, ...]]


class _Rewriter:
    """Applies the rule to one plan.

    In its methods, ``counts`` says whether the number of duplicate rows matters. It does for
    ``count(*)``, and does not for DISTINCT or EXISTS, whose rows need no weight.
    """

    def __init__(self, statistics: Statistics) -> None:
        self._statistics = statistics
        self._numbers = count(1)
        # Caches visits, since an unchanged plan is visited twice. An entry holds the plan, so that
        # its id is not reused.
        self._visited: dict[tuple[int, _OuterRows], tuple[p.Plan, p.Plan]] = {}

    def _fresh(self, word: str) -> str:
        return f"{p.HIDDEN}{word}{next(self._numbers)}"

    def visit(self, plan: p.Plan, place: _OuterRows) -> p.Plan:
        """Rewrite the aggregations, DISTINCTs and subqueries anywhere in a plan."""
        if isinstance(plan, p.Argument):
            return plan
        if isinstance(plan, (p.Aggregation, p.Distinct)):
            key = id(plan), place
            if key not in self._visited:
                self._visited[key] = plan, self._aggregated(plan, place)
            return self._visited[key][1]
        if isinstance(plan, (p.RollUp, p.SemiApply)):
            return self._asked(plan, self.visit(plan.input, place), place)
        inner = plan.inner if isinstance(plan, (*DEPENDENT, p.CountMatches)) else None
        inside = place.inside(plan) if inner and isinstance(plan, p.Step) else place
        return with_children(
            plan, lambda child: self.visit(child, inside if child is inner else place)
        )

    def _aggregated(self, plan: p.Aggregation | p.Distinct, place: _OuterRows) -> p.Plan:
        """Rewrite an aggregation or DISTINCT to take weighted rows, if it can and that pays."""
        rewritten: p.Plan
        if isinstance(plan, p.Aggregation):
            plan = self._without_optional(_fused(plan))
        items = plan.aggregates if isinstance(plan, p.Aggregation) else ()
        counts = any(map(heeds_duplicates, items))
        may_weigh = all(takes_weights(item) or has_path_weight(item) for item in items)
        may_count = may_weigh and not is_random_step(plan)
        if may_count and (counts or not _has_few_sources(plan)):
            if isinstance(plan, p.Distinct):
                rows = self._weighted(plan.input, frozenset(plan.names), False, place)
                rewritten = replace(plan, input=rows.plan)
            else:
                plain = self._with_plain_counts(plan)
                needed = read_for(plain, ())
                rows = self._weighted(plain.input, needed, counts, place, plain)
                rewritten = with_weights(plain, rows.plan, rows.weight)
            if place.rows or _helps_few_rows(rows, rewritten):
                return rewritten
        return replace(plan, input=self.visit(plan.input, place))

    def _without_optional(self, plan: p.Aggregation) -> p.Aggregation:
        """Replace an OPTIONAL MATCH whose rows are only counted by a sum of per-row counts.

        In ``OPTIONAL MATCH (u)-->(p) RETURN u, count(p)``, a ``RollUp`` counts the matches of each
        input row, and the aggregation adds those counts.
        """
        step = plan.input
        count_column = self._fresh("found")
        if not isinstance(step, p.Optional) or is_random_step(plan) or is_random_step(step):
            return plan
        # The variables that are null only in a row without a match, so that they count matches.
        never_null = {
            name for name in bound_by(step) if _marked(step.inner, name, "") is step.inner
        }
        counting = [item for item in plan.aggregates if counted_variable(item) in never_null]
        others = tuple(item for item in plan.aggregates if item not in counting)
        if not counting or any(map(heeds_duplicates, others)):
            return plan
        if not read_for(replace(plan, aggregates=others), ()).isdisjoint(bound_by(step)):
            return plan
        total = p.AggregateItem("", "sum", (s.Variable(count_column),), False)
        items = [replace(total, name=i.name) if i in counting else i for i in plan.aggregates]
        rows = p.RollUp(
            step.input, step.inner, step.row, count_column, "count", rows=step.input.rows
        )
        return replace(plan, input=rows, aggregates=tuple(items))

    def _with_plain_counts(self, plan: p.Aggregation) -> p.Aggregation:
        """Rewrite ``count(x)`` of a pattern variable so that it no longer reads ``x``.

        It becomes ``count(*)``, or the count of a marker column if an OPTIONAL MATCH binds ``x``.
        """
        for number, item in enumerate(plan.aggregates):
            if (counted := counted_variable(item)) is not None:
                mark = self._fresh("found")
                rows = _marked(plan.input, counted, mark)
                if rows is not None:
                    # An unchanged input means that the variable is never null.
                    item = replace(
                        item, arguments=() if rows is plan.input else (s.Variable(mark),)
                    )
                    items = (*plan.aggregates[:number], item, *plan.aggregates[number + 1 :])
                    plan = replace(plan, input=rows, aggregates=items)
        return plan

    def _asked(self, step: p.RollUp | p.SemiApply, below: p.Plan, place: _OuterRows) -> p.Plan:
        """Put a subquery step on ``below``, and make its inner plan count matches if possible."""
        inside = place.inside(step)._replace(is_inner=True)
        mode = step.mode if isinstance(step, p.RollUp) else "exists"
        # A ``RollUp`` with a ``value`` reads a column of the matches, so it cannot just count.
        if isinstance(step, p.SemiApply) or step.value is None:
            counts = mode == "count"
            inner, weight = self._weighted(step.inner, frozenset(), counts, inside)
            if isinstance(inner, p.Degree) and isinstance(inner.input, p.Argument):
                return _of_degree(step, replace(inner, input=below, rows=step.rows))
            if isinstance(step, p.RollUp) and mode == "count":
                return replace(step, input=below, inner=inner, value=weight)
            if not _stops_sooner(step.inner, inner):
                return replace(step, input=below, inner=inner)
        return replace(step, input=below, inner=self.visit(step.inner, inside))

    def _weighted_leaf(
        self, leaf: p.Plan, needed: Names, counts: bool, place: _OuterRows
    ) -> _WeightedPlan:
        """Rewrite the plan below a chain. A union passes on the weights of its branches."""
        if not isinstance(leaf, p.Union) or not counts or not place.rows:
            return _WeightedPlan(self.visit(leaf, place))
        names = tuple(name for name in leaf.names if name in needed)
        branches = [self._weighted(part, frozenset(names), True, place) for part in leaf.parts]
        if not any(part.weight for part in branches):
            return _WeightedPlan(
                replace(leaf, parts=tuple(part.plan for part in branches), names=names)
            )
        weight = self._fresh("matches")
        parts = tuple(
            extended(r, {weight: s.Variable(w) if w else s.Literal(1)}) for r, w in branches
        )
        return _WeightedPlan(p.Union(parts, (*names, weight), rows=parts[-1].rows), weight)

    def _weighted(
        self, top: p.Plan, needed: Names, counts: bool, place: _OuterRows, reader: _Reader = None
    ) -> _WeightedPlan:
        """Rewrite ``top`` to give weighted rows with the columns ``needed``.

        ``counts`` says whether the number of duplicates matters.

        A ``CountMatches`` may omit the columns whose aggregates in ``reader`` it can compute.
        """
        chain: list[p.Step] = []
        needs: list[Names] = []  # the columns that are needed after each step of ``chain``
        # Go down as long as the steps can pass a weight on. ``top`` ends as the plan below them.
        while isinstance(top, p.Step) and type(top) in _PASSING and not is_random_step(top):
            if (step := _trimmed(top, needed, counts)) is not None:
                chain.insert(0, step)
                needs.insert(0, needed)
                needed = read_for(step, needed)
            top = top.input
        sorting_kinds = {type(step) for step in steps(top) if sorts(step)}
        is_given = any(isinstance(n, (p.Unwind, p.ProcedureCall)) for n in (*steps(top), *chain))
        # An ordered index scan may stop early, so only a count without a fixed cost is allowed.
        cost_context = place._replace(rows=0.0) if p.IndexRange in sorting_kinds else place
        rows = self._weighted_leaf(top, needed, counts, place)
        # Rebuild the chain from the bottom. Count each run that forms a pattern, and keep the rest.
        at = 0
        while at < len(chain):
            # The aggregates can be pushed into a count only while the rows have no weight yet.
            reader = None if rows.weight else reader
            requirements = _ChainRequirements(
                needs[at:], reader, bool(sorting_kinds), is_given, self._statistics
            )
            run = _longest_run(chain[at:], requirements, cost_context)
            if run is None:
                rows = self._passed(rows, chain[at], counts, place)
            else:
                rows = self._counted(rows, run, counts, place)
            at += 1 if run is None else len(run.steps)
        return rows

    def _passed(
        self, rows: _WeightedPlan, step: p.Step, counts: bool, place: _OuterRows
    ) -> _WeightedPlan:
        """Put a step on top of ``rows``, passing the weight on and rewriting its inner plans."""
        if isinstance(step, (p.RollUp, p.SemiApply)):
            return rows._replace(plan=self._asked(step, rows.plan, place))
        if isinstance(step, (p.Cartesian, p.HashJoin)):
            step = replace(
                step, right=self.visit(step.right, _OuterRows(min(place.rows, 1.0), False))
            )
        elif isinstance(step, p.Optional) and not step.nulls:
            # Nothing reads this OPTIONAL MATCH. It only repeats a row for each match, and keeps a
            # row without a match once.
            match_count = s.Variable(self._fresh("found"))
            counting = p.RollUp(step.input, step.inner, step.row, match_count.name, "count")
            plan = self._asked(replace(counting, rows=rows.plan.rows), rows.plan, place)
            at_least_once = s.Case(
                None, ((s.Binary("=", match_count, s.Literal(0)), s.Literal(1)),), match_count
            )
            return self._times(rows, plan, at_least_once)
        elif isinstance(step, p.Optional):
            names = frozenset(name for name, _ in step.nulls)
            inside = place.inside(step)._replace(is_inner=True)
            inner = self._weighted(step.inner, names, counts, inside)
            step = replace(step, inner=inner.plan)
            if inner.weight is not None:
                # A row without a match has a null weight, and counts once.
                nulls = (*step.nulls, (inner.weight, int(Kind.INT)))
                times = s.FunctionCall("coalesce", (s.Variable(inner.weight), s.Literal(1)))
                return self._times(rows, replace(step, input=rows.plan, nulls=nulls), times)
        on_top = step if step.input is rows.plan else replace(step, input=rows.plan)
        return rows._replace(plan=_passing(on_top, rows.weight))

    def _times(self, rows: _WeightedPlan, plan: p.Plan, factor: s.Expression) -> _WeightedPlan:
        """Return ``plan``, an extension of ``rows``, with weights multiplied by ``factor``."""
        if rows.weight is None and isinstance(factor, s.Variable):
            return _WeightedPlan(plan, factor.name)
        weight = rows.weight or self._fresh("matches")
        value = factor if rows.weight is None else s.Binary("*", s.Variable(weight), factor)
        return _WeightedPlan(p.Extend(plan, ((weight, value),), rows=plan.rows), weight)

    def _counted(
        self, rows: _WeightedPlan, run: _PatternSteps, counts: bool, place: _OuterRows
    ) -> _WeightedPlan:
        """Put the ``Degree`` or ``CountMatches`` that replaces ``run`` on top of ``rows``."""
        shape = run.shape
        if isinstance(shape, p.Degree):
            below = rows.plan if isinstance(run.steps[0], p.Expand) else shape.input
            degree = replace(shape, input=below, name=self._fresh("degree"))
            return (
                self._times(rows, degree, s.Variable(degree.name))
                if counts
                else _WeightedPlan(degree)
            )
        weight = rows.weight or (self._fresh("matches") if counts else None)
        # The original steps stay as the fallback plan, in which each match is one row.
        inner = _stacked([step for step in run.steps if type(step) is not p.Project], rows.weight)
        inner = self.visit(inner, _OuterRows(0.0, True))
        if weight != rows.weight:
            inner = p.Extend(inner, ((weight or "", s.Literal(1)),), rows=inner.rows)
        # The steps that depend on one node become a plan that filters or weights that node.
        tested = []
        parts = []
        for node, node_steps in run.parts.items():
            row = self._fresh("place")
            inside = _OuterRows(place.rows, True)
            part = self._weighted(_stacked(node_steps, None), frozenset((row,)), counts, inside)
            tested.append(p.NodePlan(node, row, part.weight))
            parts.append(part.plan)
        shape = replace(shape, inner=inner, parts=tuple(parts), tested=tuple(tested), weight=weight)
        return _WeightedPlan(
            replace(shape, input=rows.plan, weighted=rows.weight is not None), weight
        )


def _fused(plan: p.Aggregation) -> p.Aggregation:
    """Inline a projection into the aggregation above it, if each computed item is read once."""
    below = plan.input
    if not isinstance(below, p.Project) or only_narrows(below) or is_random_step(below):
        return plan
    values: dict[s.Expression, s.Expression] = {
        s.Variable(name): value for name, value in below.items
    }
    read_values = [
        *dict(plan.keys).values(),
        *(a for item in plan.aggregates for a in item.arguments),
    ]
    computed = [name for name, value in values.items() if not isinstance(value, s.Variable)]
    if not values.keys() >= {*read_values} or any(
        read_values.count(name) != 1 for name in computed
    ):
        return plan
    keys = tuple((name, values[key]) for name, key in plan.keys)
    items = [replace(i, arguments=tuple(values[a] for a in i.arguments)) for i in plan.aggregates]
    return replace(plan, input=below.input, keys=keys, aggregates=tuple(items))


def _longest_run(
    chain: Sequence[p.Step], asked: _ChainRequirements, place: _OuterRows
) -> _PatternSteps | None:
    """Return the longest prefix of ``chain`` that forms a pattern worth counting, if any."""
    if not isinstance(chain[0], (p.Expand, p.RelationshipScan, p.IndexSeek)):
        return None
    builder = CountedPatternBuilder()
    longest = None
    for length, step in enumerate(chain, 1):
        if not builder.take(step):
            return None if _is_join(step, builder) else longest
        if not place.rows and len(builder.links) > 1:
            break  # A small plan can only use ``Degree``, which counts a single relationship.
        longest = _run_of(builder, chain[:length], asked, place) or longest
    return longest


def _is_join(step: p.Plan, gathered: CountedPatternBuilder) -> bool:
    """Whether a step is a selective equality filter in a two-hop pattern.

    ``memoize.py`` turns such a filter into a hash join, which is faster than counting.
    """
    if not isinstance(step, p.Filter):
        return False
    if not isinstance(step.predicate, s.Binary) or step.predicate.operator != "=":
        return False
    is_within = len(gathered.links) == 2 and read_for(step, ()) <= gathered.columns
    return is_within and step.rows < _JOINED_SHARE * step.input.rows


def _run_of(
    gathered: CountedPatternBuilder,
    run: Sequence[p.Step],
    asked: _ChainRequirements,
    place: _OuterRows,
) -> _PatternSteps | None:
    """Plan the count for the steps ``run``. Return None if that is impossible or does not pay.

    ``gathered`` holds the pattern of those steps. Costs are in units of one listed row: ``work`` is
    the cost of listing for one outer row, and ``fixed_cost`` the least cost of counting. A *term*
    is one pattern of the inclusion-exclusion sum (``plan/terms.py``). ``axes`` are the nodes by
    which the counts are grouped. ``measurables`` are the variables that only the aggregates read,
    and for which ``CountMatches`` can compute those aggregates itself.
    """
    pattern = gathered.pattern()
    needed = asked.needs[len(run) - 1]
    if pattern is None:
        return None
    read_links = [link for link in pattern.links if link.relationship in needed]
    # Later steps may read the pattern's nodes and relationships, but no other column of the run.
    if needed & gathered.columns - {*pattern.nodes, *(link.relationship for link in read_links)}:
        return None
    # Counting gains nothing for a single hop whose relationships must each be read anyway.
    if len(pattern.links) == 1 and (read_links or pattern.links[0].tests):
        return None
    if (degree := _as_degree(gathered, run[0], needed)) is not None:
        return _PatternSteps(run, degree, {})
    # Compare the costs of listing and of counting.
    listed = [step for step in run if not only_narrows(step) and not isinstance(step, p.Filter)]
    work = sum([one.rows + one.input.rows * sum(map(work_of, inner_plans(one))) for one in listed])
    may_pay = place.rows > 0 and work * place.rows >= _FIXED_ROWS * len(pattern.links)
    terms = terms_of(pattern, loops=False) if may_pay else None
    fixed_cost = _FIXED_ROWS * (len(pattern.links) + len(terms or ()))
    if terms is None or work * place.rows < fixed_cost:
        return None
    if len(terms) > 1 and _is_sparse(listed, asked.statistics, place.rows):
        return None
    measured_rows = sum([asked.statistics.relationships_of(link.types) for link in read_links])
    if work * place.rows < _MEASURED_ROWS * measured_rows:
        return None
    # Decide what the counting step outputs, and whether it must keep its input rows apart.
    is_tree = len(pattern.links) + 1 == len(pattern.nodes) and len(terms) == 1
    measurables: Names = frozenset()
    if asked.reader is not None and len(run) == len(asked.needs):
        measurables = measurable(asked.reader, pattern, is_tree=is_tree)
    kept = tuple(sorted(needed - gathered.columns))
    anchored = gathered.anchor is not None
    is_apart = bool(kept) or asked.is_sorted or (place.is_inner and anchored)
    is_apart = is_apart or (asked.is_given and gathered.anchor in needed - measurables)
    if not anchored and (is_apart or not isinstance(run[0], p.RelationshipScan)):
        return None
    anchor_axis = {*pattern.nodes[: int(is_apart)]}
    axes = anchor_axis | (needed & {*pattern.nodes})
    required_axes = anchor_axis | (axes - measurables)
    if len(required_axes) == 1 or (read_links and not required_axes):
        axes = required_axes
    if read_links and (
        len(required_axes) > 1 or any(link.relationship not in measurables for link in read_links)
    ):
        return None
    # If the counts were grouped by all nodes, there would be about one row for each match.
    if len(axes) > p.OUTPUTS_MAX or len(axes) == len(pattern.nodes):
        return None
    if _lists_last_link(listed[-1], axes, asked.statistics, work * place.rows):
        return None
    outputs = tuple(name for name in pattern.nodes if name in needed & axes)
    below = run[0].input
    rows = run[-1].rows if axes else 1.0
    rows_min = int(fixed_cost * below.rows / work) if anchored and fixed_cost else 0
    shape = p.CountMatches(
        below, below, pattern, anchored, outputs, kept, is_apart, rows_min, rows=rows
    )
    parts = {node: tuple(own) for node, own in gathered.parts.items()}
    return _PatternSteps(run, shape, parts)


def _is_sparse(listed: Sequence[p.Step], statistics: Statistics, runs: float) -> bool:
    """Whether a run has only expansions that hardly branch, and that seldom repeat a relationship.

    Each term of a count would then read about as many relationships as listing does.
    """
    return all(
        isinstance(step, p.Expand)
        and step.rows < _SPARSE_DEGREE * step.input.rows
        and step.rows * runs < statistics.relationships_of(step.types)
        for step in listed
        if not isinstance(step, p.SemiApply)
    )


def _lists_last_link(last: p.Step, axes: set[str], statistics: Statistics, work: float) -> bool:
    """Whether counts grouped by the nodes ``axes`` would still give about one row per match.

    That happens if ``axes`` are the two ends of the last expansion, and the expansion follows so
    few relationships that it seldom repeats one. The steps before it may be counted instead.
    """
    if not isinstance(last, p.Expand) or last.into or axes != {last.source, last.target}:
        return False
    return work < _REPEATED_SHARE * statistics.relationships_of(last.types)


def _as_degree(gathered: CountedPatternBuilder, first: p.Step, needed: Names) -> p.Degree | None:
    """Return a ``Degree`` step for a one-hop pattern with an unused, unfiltered end, or None.

    A relationship scan is replaced by a scan of the other end's nodes, if there are fewer of those.
    """
    link, *other_links = gathered.links
    used_nodes = needed | {*gathered.parts, *(node for node, _ in gathered.labels)}
    source = link.source
    target = link.target
    direction = link.direction
    # Without an anchor, either end can be the one whose degree is read.
    if target in used_nodes and gathered.anchor is None:
        source, target, direction = target, source, flipped(direction)
    if other_links or gathered.unequal or link.role != "each" or target in {*used_nodes, source}:
        return None
    nodes: p.Plan = first.input
    labels = [label for _, label in gathered.labels]
    tests = gathered.parts.get(source, [])
    if isinstance(first, p.RelationshipScan):
        may_move = all(type(t) is p.Filter and t.timing is p.Timing.WRITTEN for t in tests)
        # ``first.nodes`` is the size of the alternative node scan, or 0 if there is none.
        if not 0 < first.nodes <= first.rows or not may_move:
            return None
        nodes = node_scan(first, source, labels)
        predicates: list[s.Expression]
        predicates = [s.HasLabels(s.Variable(source), (label,)) for label in labels[1:]]
        predicates += [test.predicate for test in tests if isinstance(test, p.Filter)]
        for predicate in predicates:
            nodes = p.Filter(nodes, predicate, rows=nodes.rows)
    elif labels or tests or gathered.anchor != source:
        return None
    return p.Degree(nodes, source, "", link.types, direction, rows=nodes.rows)


def _of_degree(step: p.RollUp | p.SemiApply, degree: p.Degree) -> p.Plan:
    """Replace a step whose inner plan is a single ``Degree`` by steps without an inner plan."""
    # Without ``every``, a ``Degree`` drops the rows with degree 0, as EXISTS does.
    if isinstance(step, p.SemiApply) and not step.negated:
        return degree
    count = s.Variable(degree.name)
    degree = replace(degree, every=True)
    if isinstance(step, p.SemiApply):
        return p.Filter(degree, s.Binary("=", count, s.Literal(0)), rows=step.rows)
    if step.mode == "count":
        return replace(degree, name=step.name)
    return p.Extend(degree, ((step.name, s.Binary(">", count, s.Literal(0))),), rows=step.rows)


def _helps_few_rows(rows: _WeightedPlan, reader: p.Plan) -> bool:
    """Whether to keep the rewrite of a small plan: it must have introduced a ``Degree`` step.

    It must also have no weighted aggregate, since generated code cannot compute a weighted sum.
    """
    items = reader.aggregates if isinstance(reader, p.Aggregation) else ()
    has_degree = rows.weight is not None or isinstance(rows.plan, p.Degree)
    return has_degree and all(len(item.arguments) < 2 for item in items)


def _stops_sooner(listing: p.Plan, counting: p.Plan) -> bool:
    """Whether ``listing``, which can stop early, answers an EXISTS faster than ``counting``."""
    if not streams_in_order(listing, renumbered=True):
        return False
    if not streams_in_order(counting, renumbered=True):
        return True
    return listing.rows >= _MANY_MATCHES and any(map(_has_cycle, steps(counting)))


def _has_cycle(step: p.Plan) -> bool:
    """Whether a step counts a pattern with a cycle in any of its inclusion-exclusion terms."""
    if not isinstance(step, p.CountMatches):
        return False
    places = {name: place for place, name in enumerate(step.pattern.nodes)}
    ends = [(places[link.source], places[link.target]) for link in step.pattern.links]
    for nodes, *_ in terms_of(step.pattern, loops=False) or ():
        sides = {frozenset((nodes[a], nodes[b])) for a, b in ends if nodes[a] != nodes[b]}
        # A connected graph with at least as many edges as nodes has a cycle.
        if len(sides) >= len({*nodes}):
            return True
    return False


def _has_few_sources(plan: p.Plan) -> bool:
    """Whether ``ends.py`` would find the ends of a chain from only a few start nodes."""
    chains = [node for node in steps(ends(plan)) if isinstance(node, p.ExpandEnds)]
    return any(chain.input.rows < _FEW_SOURCES for chain in chains)


def _stacked(run: Sequence[p.Step], weight: str | None) -> p.Plan:
    """Stack the steps on a new ``Argument``, and make them pass on the column ``weight``."""
    return stacked([_passing(step, weight) for step in run], p.Argument(rows=run[0].input.rows))


def _passing(step: p.Step, name: str | None) -> p.Step:
    """Change a step, if necessary, so that it passes on the column ``name``."""
    if name is None:
        return step
    if isinstance(step, p.Prune):
        return replace(step, names=(*step.names, name))
    if isinstance(step, p.Project):
        return replace(step, items=(*step.items, (name, s.Variable(name))))
    if isinstance(step, p.Unwind) and step.needed is not None:
        return replace(step, needed=(*step.needed, name))
    return step


def _trimmed(step: p.Step, needed: Names, counts: bool) -> p.Step | None:
    """Trim a step to the ``needed`` columns; None if the step can be dropped."""
    if isinstance(step, p.Project):
        items = [
            item for item in step.items if item[0] in needed or type(item[1]) is not s.Variable
        ]
        return replace(step, items=tuple(items))
    kept = narrowed(step, needed) if isinstance(step, (p.BuildPath, p.Optional)) else step
    return None if isinstance(kept, p.Optional) and not kept.nulls and not counts else kept


def _marked(step: p.Plan, name: str, mark: str) -> p.Plan | None:
    """Return ``step`` itself if a pattern guarantees that the variable ``name`` is never null.

    If an OPTIONAL MATCH binds the variable, return the plan with a new column ``mark``, which is
    null exactly where ``name`` is null. In any other case, return None.
    """
    if isinstance(step, p.Union):
        return step if all(_marked(part, name, mark) is part for part in step.parts) else None
    if type(step) not in _PASSING or isinstance(step, (p.Cartesian, p.HashJoin)):
        return None
    assert isinstance(step, p.Step)
    if isinstance(step, p.Project):
        value = dict(step.items).get(name)
        # Follow an alias. The empty name stands for a computed value, which may be null.
        name = value.name if isinstance(value, s.Variable) else ""
    elif isinstance(step, p.Optional) and name in bound_by(step):
        if _marked(step.inner, name, mark) is not step.inner:
            return None
        inner = p.Extend(step.inner, ((mark, s.Literal(True)),), rows=step.inner.rows)
        return replace(step, inner=inner, nulls=(*step.nulls, (mark, int(Kind.BOOL))))
    elif type(step) in _MATCHING:
        ends = (step.source, step.target) if isinstance(step, _EDGES) else ()
        if name in bound_by(step) or name in ends:
            return step
    elif name in bound_by(step):
        return None
    below = _marked(step.input, name, mark) if name else None
    if below is None or below is step.input:
        # None if nothing is known, and the unchanged step if the variable is never null.
        return below and step
    return _passing(replace(step, input=below), mark)
