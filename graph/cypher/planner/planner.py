"""From a query to a physical plan: bind it, rewrite its logical plan, and choose steps for that.

The planner keeps a scope (what is bound, and what it is known to hold) beside the growing plan.
Steps that write consume their input first, so a plan never sees half of a clause's effects.

Planning needs statistics and the list of indexes, so a plan belongs to a root's schema; the
engine plans again when that changes. Rewrites of whole physical plans are in ``rules/``.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cache, partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.binder.clauses import BoundQuery, bind, may_delete
from rayft.graph.cypher.planner.access_paths.sort_keys import limited_sort_keys
from rayft.graph.cypher.planner.context import (
    PLAIN,
    Planned,
    PlannedQuery,
    PlannerContext,
    Scope,
    Statistics,
    is_plain,
    united,
)
from rayft.graph.cypher.planner.logical import operators as logical
from rayft.graph.cypher.planner.logical.joins import whole_patterns
from rayft.graph.cypher.planner.logical.optimizer import optimized
from rayft.graph.cypher.planner.matching.matches import apart_from_rows
from rayft.graph.cypher.planner.matching.patterns import PatternSolver, plan_pattern
from rayft.graph.cypher.planner.projection import plan_projection, plan_rows
from rayft.graph.cypher.planner.subqueries import applied, plan_call, plan_foreach
from rayft.graph.cypher.planner.writes import plan_create, plan_delete, plan_merge, plan_update
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import Names, all_of
from rayft.graph.values.vector import Kind

__all__ = ["context_of", "plan_query"]

_UNWIND_ROWS = 10.0


def plan_query(query: s.Query, statistics: Statistics, procedures: Procedures) -> PlannedQuery:
    """The plan of an analysed query, before the rules."""
    first, *others = [bind(part, procedures) for part in query.parts]
    context = context_of(first, statistics, procedures)
    parts = [context.plan_clauses(first.clauses, {}, {})]
    for branch in others:  # it has its own variables
        own = _with_sort_keys(statistics, branch)
        context = replace(context, statistics=own, query=branch, labels={}, reached={})
        parts.append(context.plan_clauses(branch.clauses, {}, {}))
    return united(parts, distinct=not all(query.union_all))


def context_of(query: BoundQuery, statistics: Statistics, procedures: Procedures) -> PlannerContext:
    """Create the context in which the clauses of a bound query are planned."""
    statistics = _with_sort_keys(statistics, query)
    return PlannerContext(statistics, procedures, plan_pattern, plan_pipeline, query)


def _with_sort_keys(statistics: Statistics, query: BoundQuery) -> Statistics:
    return replace(statistics, sort_keys=cache(partial(limited_sort_keys, query)))


def plan_pipeline(
    context: PlannerContext, pipeline: logical.Pipeline, scope: Scope, imported: Scope, kept: Names
) -> PlannedQuery:
    """The physical plan for rows with the variables ``scope``.

    Args:
        imported: the variables from around a subquery, which any of its operators can read.
        kept: the variables that the caller reads of a pipeline without RETURN.
    """
    columns = pipeline.columns
    needed = kept.union(columns or ())
    operators = whole_patterns(_rewritten(context, pipeline.operators, needed))
    # Nothing is dropped before the second operator, so the reads of the first do not matter.
    last_reads = {name: at for at, each in enumerate(operators) if at for name in each.reads}
    last_reads.update(dict.fromkeys(needed, len(operators)))
    plan: p.Plan = p.Argument()
    for at, operator in enumerate(operators):
        lost = {n: k for n, k in imported.items() if n not in scope and last_reads.get(n, 0) >= at}
        is_join = isinstance(operator, (logical.MultiJoin, logical.PatternJoin))
        if lost and (is_join or not operator.reads.isdisjoint(lost)):
            plan, scope = p.Recall(plan, tuple(lost), rows=plan.rows), lost | scope
        if isinstance(operator, logical.Projecting):
            live = tuple([name for name in scope if last_reads.get(name, 0) > at])
            plan, scope = plan_projection(context, plan, operator.items, live, scope)
        else:
            plan, scope = _plan_operator(context, plan, operator, scope)
    if columns is not None and scope.keys() != {*columns}:
        plan, scope = plan_projection(context, plan, (), columns, scope)
    return PlannedQuery(plan, columns or (), scope)


def _rewritten(
    context: PlannerContext, operators: tuple[logical.LogicalOperator, ...], needed: Names
) -> list[logical.LogicalOperator]:
    """Apply the logical rewrites, with the types that hold before and after the first deletion."""
    _, types, surviving = context.query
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
            return _join(context, plan, operator, scope)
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
    context: PlannerContext, plan: p.Plan, join: logical.PatternJoin, before: Scope
) -> Planned:
    clause, is_recursive = join.match, isinstance(join, logical.RecursiveJoin)
    row = context.fresh("row") if clause.optional else None
    inner, scope = (p.Argument(), {**before, row: None}) if row else (plan, before)
    if before and is_recursive and (apart := apart_from_rows(clause, before.keys(), plan.rows)):
        own, later = apart
        paths, found = plan_pattern(context, p.Argument(), clause.patterns, all_of(own), {})
        # Without imports, its rows are found once, unless they are too many to be held.
        inner, scope = applied(context, inner, paths, {}, found), scope | found
        inner = context.filtered(inner, later, scope)
    else:
        inner, scope = plan_pattern(context, inner, clause.patterns, clause.where, scope)
    if row is None:
        return inner, scope
    new = {name: kind for name, kind in scope.items() if name not in before and name != row}
    nulls = tuple((name, int(Kind.OBJECT if kind is None else kind)) for name, kind in new.items())
    return p.Optional(plan, inner, row, nulls, rows=plan.rows * max(inner.rows, 1.0)), before | new


def _unwind(
    context: PlannerContext, plan: p.Plan, source: s.Expression, variable: str, scope: Scope
) -> Planned:
    plan, lifted = context.lift(plan, source, scope)
    plan = p.Unwind(plan, lifted, variable, rows=plan.rows * _UNWIND_ROWS)
    return plan, {**scope, variable: PLAIN if is_plain(source, scope) else None}


def _mutation(
    context: PlannerContext, plan: p.Plan, mutation: logical.Mutation, scope: Scope
) -> Planned:
    match clause := mutation.clause:
        case s.Create():
            return plan_create(context, plan, clause, scope)
        case s.Merge():
            return plan_merge(context, plan, clause, scope)
        case s.Delete():
            return plan_delete(context, plan, clause, scope)
        case s.Foreach(variable, source, body):
            elements = _unwind(context, p.Argument(), source, variable, scope)
            return plan_foreach(context, (plan, scope), elements, body), scope
        case s.Set() | s.Remove():
            return plan_update(context, plan, clause, scope)


def _call(context: PlannerContext, plan: p.Plan, call: s.CallProcedure, scope: Scope) -> Planned:
    procedure, yields = find_procedure(context.procedures, call.name), call.yields or ()
    plan, arguments = context.lift(plan, call.arguments or (), scope)
    context.has_deleted |= procedure.writes
    step = p.WritingCall if procedure.writes else p.ProcedureCall
    plan = step(plan, call.name, arguments, yields, rows=plan.rows * _UNWIND_ROWS)
    scope = scope | {variable: None for _, variable in yields}
    return context.filtered(plan, conjuncts(call.where), scope), scope
