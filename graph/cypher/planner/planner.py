"""Turns a query into a physical plan: binds it, optimizes it, and chooses the physical steps.

The planner tracks the bound variables and their column types beside the growing plan. Steps that
write consume their input first, so a plan never sees half of a clause's effects.

Planning needs statistics and the list of indexes, so a plan is valid for one schema. The engine
plans again when the schema changes. Rewrites of whole physical plans are in ``rules/``.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.binder.clauses import BoundQuery, bind, may_delete
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.planner.access_paths.sort_keys import LimitedSortKeys
from rayft.graph.cypher.planner.context import (
    Planned,
    PlannedQuery,
    PlannerContext,
    Scope,
    Statistics,
    united,
)
from rayft.graph.cypher.planner.lengths import has_many_paths
from rayft.graph.cypher.planner.logical import operators as logical
from rayft.graph.cypher.planner.logical.counting import counted_by, split_by_length
from rayft.graph.cypher.planner.logical.joins import whole_patterns
from rayft.graph.cypher.planner.logical.optimizer import optimized
from rayft.graph.cypher.planner.matching.matches import apart_from_rows
from rayft.graph.cypher.planner.matching.patterns import PatternSolver, plan_pattern
from rayft.graph.cypher.planner.projection import plan_extension, plan_projection, plan_rows
from rayft.graph.cypher.planner.subqueries import applied, as_one_clause, plan_call, plan_foreach
from rayft.graph.cypher.planner.writes import plan_create, plan_delete, plan_merge, plan_update
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import Names, all_of, free_variables
from rayft.graph.supervision import count_work
from rayft.graph.values.vector import Kind

_Operators = Sequence[logical.LogicalOperator]

_DROPPING = (logical.Deduplication, logical.Grouping, logical.Projecting)
# The estimated number of elements in a list, and of rows from a procedure call.
_UNWIND_ROWS = 10.0
_WRITES: dict[type, Callable[[PlannerContext, p.Plan, Any, Scope], Planned]] = {
    s.Create: plan_create,
    s.Delete: plan_delete,
    s.Merge: plan_merge,
    s.Remove: plan_update,
    s.Set: plan_update,
}

# These operators pass all variables on. In a larger scope, they see only those that they read.
_ONLY_ADDING = (logical.MultiJoin, logical.Mutation, logical.PatternJoin)
_SCOPE_MAX = 32  # randomized: 0..4
_CLAUSES_WITH_STARS_MAX = 64  # randomized: 0..8


def plan_query(query: s.Query, statistics: Statistics, procedures: Procedures) -> PlannedQuery:
    """Plan an analysed query. ``rules.rewrite_plan`` is applied to the result afterwards."""
    count_work(sum(len(part.clauses) for part in query.parts))
    first, *others = [
        bind(_without_stars(part), procedures, query.is_optimized) for part in query.parts
    ]
    context = context_of(first, statistics, procedures)
    parts = [context.plan_clauses(first.clauses, {}, {})]
    for branch in others:  # each branch of a UNION has its own variables
        own = _with_sort_keys(statistics, branch)
        context = replace(context, statistics=own, query=branch, labels={}, reached={})
        parts.append(context.plan_clauses(branch.clauses, {}, {}))
    return united(parts, distinct=not all(query.union_all))


def context_of(query: BoundQuery, statistics: Statistics, procedures: Procedures) -> PlannerContext:
    """Create the context in which the clauses of a bound query are planned."""
    statistics = _with_sort_keys(statistics, query)
    return PlannerContext(statistics, procedures, plan_pattern, plan_pipeline, query)


def _with_sort_keys(statistics: Statistics, query: BoundQuery) -> Statistics:
    return with_fields(statistics, {"sort_keys": LimitedSortKeys(query)})


def plan_pipeline(
    context: PlannerContext, pipeline: logical.Pipeline, scope: Scope, imported: Scope, kept: Names
) -> PlannedQuery:
    """Optimize a logical pipeline and build its physical plan. ``scope`` describes its input.

    Args:
        imported: a subquery's outer variables, which any of its operators can read.
        kept: the variables that the caller still needs after a pipeline without RETURN.
    """
    columns = pipeline.columns
    needed = kept.union(columns or ())
    operators = whole_patterns(_rewritten(context, pipeline.operators, needed))
    plan, found = _plan_operators(context, operators, scope, imported, needed)
    if pipeline.is_counted:
        plan, found = _by_length(context, operators, scope, (plan, found), needed)
    if columns is not None and found.keys() != {*columns}:
        plan, found = plan_projection(context, plan, (), columns, found)
    return PlannedQuery(plan, columns or (), found)


def _plan_operators(
    context: PlannerContext, operators: _Operators, given: Scope, imported: Scope, needed: Names
) -> Planned:
    """Choose the physical steps for rewritten operators whose input has the variables ``given``."""
    last_reads = _last_reads(operators, needed)
    plan: p.Plan = p.Argument()
    scope, counted_at = given, _counting_position(operators)
    for at, operator in enumerate(operators):
        count_work()
        if at == counted_at:
            plan, scope = _by_length(context, operators[:at], given, (plan, scope), operator.reads)
        lost = {n: k for n, k in imported.items() if n not in scope and last_reads.get(n, 0) >= at}
        is_join = isinstance(operator, (logical.MultiJoin, logical.PatternJoin))
        if lost and (is_join or not operator.reads.isdisjoint(lost)):
            plan = p.Recall(plan, tuple(lost), rows=plan.rows)
            scope = lost | scope
        if isinstance(operator, (logical.MultiJoin, logical.RecursiveJoin)):
            names = _distinct_reads(operators[at + 1 : at + 3])
            context.distinct_ends.update(names if len(names) == 1 else ())
        if isinstance(operator, logical.Projecting):
            is_live = (name for name in scope if last_reads.get(name, 0) > at)
            live = tuple(islice(is_live, _SCOPE_MAX + 1))
            if len(live) <= _SCOPE_MAX:
                plan, scope = plan_projection(context, plan, operator.items, live, scope)
            else:
                plan, scope = plan_extension(context, plan, operator.items, scope)
            continue
        seen = _seen_by(operator, scope)
        if isinstance(operator, logical.PatternJoin) and operator.optional:
            plan, found = _optional_join(context, plan, operator, seen, operators[at + 1 : at + 2])
        else:
            plan, found = _plan_operator(context, plan, operator, seen)
        scope = found if seen is scope else scope | found
    return plan, scope


def _seen_by(operator: logical.LogicalOperator, scope: Scope) -> Scope:
    """The part of a large scope that a join or a write needs, so that its cost is constant.

    One more variable stays, since an operator without variables is planned for a single row.
    """
    if len(scope) <= _SCOPE_MAX or not isinstance(operator, _ONLY_ADDING):
        return scope
    names = operator.reads.union(islice(scope, 1))
    return {name: scope[name] for name in sorted(names) if name in scope}


def _without_stars(query: s.SingleQuery) -> s.SingleQuery:
    """Drop each plain ``WITH *`` of a long query, since it would only add a step."""
    if len(query.clauses) <= _CLAUSES_WITH_STARS_MAX:
        return query
    plain = s.With(s.Projection((), True, False, (), None, None), None)
    return replace(query, clauses=tuple([one for one in query.clauses if one != plain]))


def _last_reads(operators: _Operators, needed: Names) -> dict[str, int]:
    """Map each variable to the position of the last operator that reads it.

    The ``needed`` variables count as read after the last operator. Reads are recorded only after
    the first operator that drops variables, since all variables are available until then.
    """
    found: dict[str, int] = {}
    has_dropped = False
    for at, operator in enumerate(operators):
        if has_dropped:
            found.update(dict.fromkeys(operator.reads, at))
        has_dropped = has_dropped or isinstance(operator, _DROPPING)
    return found | dict.fromkeys(needed, len(operators))


def _counting_position(operators: _Operators) -> int | None:
    """Find the first grouping, if it counts variable-length matches by at most one key."""
    has_recursion = False
    for at, operator in enumerate(operators):
        if isinstance(operator, logical.Grouping):
            keys = counted_by(operator) if has_recursion else None
            return at if keys is not None and len(keys) < p.OUTPUTS_MAX else None
        parts = operator.parts if isinstance(operator, logical.MultiJoin) else (operator,)
        has_recursion = has_recursion or logical.RecursiveJoin in map(type, parts)
    return None


def _by_length(
    context: PlannerContext, operators: _Operators, given: Scope, listing: Planned, needed: Names
) -> Planned:
    """Replace ``listing`` by a union of one plan per path length, if that counts faster."""
    plan, scope = listing
    pays = context.query.is_optimized and has_many_paths(plan, context.runs)
    if not pays or not (lengths := split_by_length(operators)):
        return listing
    kept = {name: kind for name, kind in scope.items() if name in needed}
    parts = [_plan_operators(context, each, given, {}, needed)[0] for each in lengths]
    return p.Union(tuple(parts), tuple(kept), rows=plan.rows), kept


def _distinct_reads(readers: Sequence[logical.LogicalOperator]) -> Names:
    """Return the variables that a following DISTINCT or duplicate-insensitive grouping reads.

    The result is empty if ``readers`` does not begin with such an operation.
    """
    match readers:
        case [logical.Deduplication() as first, *_]:
            return first.reads
        case [logical.Projecting(items), logical.Deduplication() as second]:
            return free_variables(items) | second.reads.difference(dict(items))
        case [logical.Grouping(_, aggregates) as first, *_] if all(
            isinstance(call, s.FunctionCall)
            and (call.distinct or definition_of(call.name).ignores_duplicates)
            for _, call in aggregates
        ):
            return first.reads
    return frozenset()


def _rewritten(
    context: PlannerContext, operators: tuple[logical.LogicalOperator, ...], needed: Names
) -> list[logical.LogicalOperator]:
    """Apply the logical rewrites, with the types that hold before and after the first deletion."""
    _, types, surviving, is_optimized = context.query
    if not is_optimized:
        return [*operators]
    if context.has_deleted or types == surviving:
        return optimized(operators, needed, surviving)
    deleting = (at for at, each in enumerate(operators) if _may_delete(context, each))
    first = next(deleting, len(operators))
    later = optimized(operators[first:], needed, surviving)
    needed = needed.union(*[operator.reads for operator in later])
    return optimized(operators[:first], needed, types) + later


def _may_delete(context: PlannerContext, operator: logical.LogicalOperator) -> bool:
    return operator.has_effects and may_delete(operator, context.procedures)


def _plan_operator(
    context: PlannerContext, plan: p.Plan, operator: logical.LogicalOperator, scope: Scope
) -> Planned:
    match operator:
        case logical.PatternJoin():
            return _join(context, plan, operator, scope, plan.rows if scope else None)
        case logical.MultiJoin(parts):
            return PatternSolver(context, plan, scope).solve(*[part.match for part in parts])
        case logical.Mutation():
            return _mutation(context, plan, operator, scope)
        case logical.Unnest(source, variable):
            return _unwind(context, plan, source, variable, scope)
        case logical.DependentJoin():
            return plan_call(context, plan, operator, scope)
        case logical.ProcedureJoin(call):
            return _call(context, plan, call, scope)
    return plan_rows(context, plan, operator, scope)


def _join(
    context: PlannerContext,
    plan: p.Plan,
    join: logical.PatternJoin,
    scope: Scope,
    rows: float | None,
) -> Planned:
    """Plan an inner join. ``rows`` estimates its input, or is None if that has no variables."""
    clause = join.match
    apart = None
    if rows is not None and isinstance(join, logical.RecursiveJoin):
        apart = apart_from_rows(clause, scope.keys(), rows)
    if apart is None:
        return plan_pattern(context, plan, clause.patterns, clause.where, scope)
    own, later = apart
    paths, found = plan_pattern(context, p.Argument(), clause.patterns, all_of(own), {})
    # A subquery without imports runs only once, unless its result is too large to be cached.
    plan = applied(context, plan, paths, {}, found)
    scope = scope | found
    return context.filtered(plan, later, scope), scope


def _optional_join(
    context: PlannerContext,
    plan: p.Plan,
    join: logical.PatternJoin,
    before: Scope,
    later: _Operators,
) -> Planned:
    """Plan a left outer join. ``later`` begins with the operator that reads its rows, if any."""
    row = context.fresh("row")
    given = {**before, row: None}
    with context.for_each_row(plan):
        inner, scope = _join(context, p.Argument(), join, given, plan.rows if before else None)
        keys = counted_by(later[0]) if later and isinstance(join, logical.RecursiveJoin) else None
        if keys is not None and keys.isdisjoint(join.binds):
            matching = [replace(join, optional=False)]
            inner, scope = _by_length(
                context, matching, given, (inner, scope), later[0].reads & join.binds
            )
    new = {name: kind for name, kind in scope.items() if name not in before and name != row}
    nulls = tuple((name, int(Kind.OBJECT if kind is None else kind)) for name, kind in new.items())
    return p.Optional(plan, inner, row, nulls, rows=plan.rows * max(inner.rows, 1.0)), before | new


def _unwind(
    context: PlannerContext, plan: p.Plan, source: s.Expression, variable: str, scope: Scope
) -> Planned:
    plan, lifted = context.lift(plan, source, scope)
    plan = p.Unwind(plan, lifted, variable, rows=plan.rows * _UNWIND_ROWS)
    return plan, {**scope, variable: None}


def _mutation(
    context: PlannerContext, plan: p.Plan, mutation: logical.Mutation, scope: Scope
) -> Planned:
    if isinstance(clause := mutation.clause, s.Foreach):
        elements = _unwind(context, p.Argument(), clause.source, clause.variable, scope)
        return plan_foreach(context, (plan, scope), elements, clause.clauses), scope
    return _WRITES[type(clause)](context, plan, clause, scope)


def _call(context: PlannerContext, plan: p.Plan, call: s.CallProcedure, scope: Scope) -> Planned:
    procedure = find_procedure(context.procedures, call.name)
    yields = call.yields or ()
    step = p.WritingCall if procedure.writes else p.ProcedureCall

    def plan_on(plan: p.Plan) -> Planned:
        plan, arguments = context.lift(plan, call.arguments or (), scope)
        plan = step(plan, call.name, arguments, yields, rows=plan.rows * _UNWIND_ROWS)
        return plan, scope | {variable: None for _, variable in yields}

    if procedure.writes:
        context.has_deleted = True
        plan, found = as_one_clause(context, (plan, scope), call, plan_on)
    else:
        plan, found = plan_on(plan)
    return context.filtered(plan, conjuncts(call.where), found), found
