"""From a syntax tree to a plan: each clause on top of the plan before it.

The planner keeps a scope (what is bound, and what it is known to hold) beside the growing plan.
Clauses read what the clauses before them did, the whole of it: write operators consume their
input before they write, so a plan never sees half of an earlier clause's effects.

Planning needs statistics and the list of indexes, so a plan belongs to a root's schema; the
engine plans again when that changes. Rewrites that look at whole plans are in ``rules/``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.relations import Relation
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
from rayft.graph.cypher.planner.logical.normal_form import normal_form
from rayft.graph.cypher.planner.matching.matches import apart_from_rows, together
from rayft.graph.cypher.planner.matching.patterns import PatternSolver, plan_pattern
from rayft.graph.cypher.planner.projection import plan_projection, projected
from rayft.graph.cypher.planner.subqueries import applied, plan_call, plan_foreach
from rayft.graph.cypher.planner.writes import plan_create, plan_delete, plan_merge, plan_update
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of
from rayft.graph.values.vector import Kind

__all__ = ["context_of", "plan_clauses", "plan_query"]


_UNWIND_ROWS = 10.0


def plan_query(query: s.Query, statistics: Statistics, procedures: Procedures) -> PlannedQuery:
    """The plan of an analysed query, before rewrites."""
    context = context_of(statistics, procedures)
    return united(query, [plan_clauses(context, part.clauses, {}, {}) for part in query.parts])


def context_of(statistics: Statistics, procedures: Procedures, **state: Any) -> PlannerContext:
    return PlannerContext(statistics, procedures, plan_pattern, plan_clauses, **state)


def plan_clauses(
    context: PlannerContext, clauses: tuple[s.Clause, ...], scope: Scope, imported: Scope
) -> PlannedQuery:
    """The plan of clauses that go on from rows with the variables ``scope``.

    Those that are ``imported`` from around a subquery stay in scope whatever WITH projects.
    """
    given = Relation(context.types_of(scope), context.types_of(imported), {})
    groups = together(normal_form(clauses, given, context.fresh_variable))
    plan: p.Plan = p.Argument()
    for clause, *others in groups:
        if others:
            plan, scope = PatternSolver(context, plan, scope).solve(clause, *others)
        elif isinstance(clause, (s.Return, s.With)):
            plan, scope = plan_projection(context, plan, clause, scope, imported)
        elif isinstance(clause, s.CallProcedure) and len(clauses) == 1:
            # A standalone CALL gives its columns as the result, and without YIELD all of them.
            plan, found = _call(context, plan, replace(clause, all_columns=True), scope)
            names = tuple(name for name in found if name not in scope)
            return PlannedQuery(projected(plan, names), names, found)
        elif not isinstance(clause, s.Finish):
            plan, scope = _CLAUSES[type(clause)](context, plan, clause, scope)
    returns = clauses and isinstance(clauses[-1], s.Return)
    return PlannedQuery(plan, tuple(scope) if returns else (), scope)


def _match(context: PlannerContext, plan: p.Plan, clause: s.Match, before: Scope) -> Planned:
    row = context.fresh("row") if clause.optional else None
    inner, scope = (p.Argument(), {**before, row: None}) if row else (plan, before)
    if before and (apart := apart_from_rows(clause, before.keys(), plan.rows)):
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


def _unwind(context: PlannerContext, plan: p.Plan, clause: s.Unwind, scope: Scope) -> Planned:
    plan, source = context.lift(plan, clause.source, scope)
    plan = p.Unwind(plan, source, clause.variable, rows=plan.rows * _UNWIND_ROWS)
    return plan, {**scope, clause.variable: PLAIN if is_plain(clause.source, scope) else None}


def _foreach(context: PlannerContext, plan: p.Plan, clause: s.Foreach, scope: Scope) -> Planned:
    elements = _unwind(context, p.Argument(), s.Unwind(clause.source, clause.variable), scope)
    return plan_foreach(context, (plan, scope), elements, clause.clauses), scope


def _call(context: PlannerContext, plan: p.Plan, clause: s.CallProcedure, scope: Scope) -> Planned:
    procedure = find_procedure(context.procedures, clause.name)
    arguments, yields = clause.arguments, clause.yields
    if arguments is None:  # a standalone CALL then takes parameters by name
        arguments = tuple(s.Parameter(name) for name, _ in procedure.required)
    if yields is None:
        yields = tuple((column, column) for column in procedure.columns if clause.all_columns)
    plan, arguments = context.lift(plan, arguments, scope)
    context.has_deleted |= procedure.writes
    step = p.WritingCall if procedure.writes else p.ProcedureCall
    plan = step(plan, clause.name, arguments, yields, rows=plan.rows * _UNWIND_ROWS)
    scope = scope | {variable: None for _, variable in yields}
    return context.filtered(plan, conjuncts(clause.where), scope), scope


_CLAUSES: dict[type, Callable[[PlannerContext, p.Plan, Any, Scope], Planned]] = {
    s.CallProcedure: _call,
    s.CallSubquery: plan_call,
    s.Create: plan_create,
    s.Delete: plan_delete,
    s.Foreach: _foreach,
    s.Match: _match,
    s.Merge: plan_merge,
    s.Remove: plan_update,
    s.Set: plan_update,
    s.Unwind: _unwind,
}
