"""Planning of CALL { } and FOREACH.

Both are an ``Apply``: the inner plan runs once for a chunk of outer rows. FOREACH is a subquery
that unwinds its list and runs the clauses for each element, and gives no rows back.
"""

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.plan.walk import stacked, steps_of
from rayft.graph.cypher.planner.context import (
    Planned,
    PlannerContext,
    Scope,
    united,
)
from rayft.graph.cypher.planner.logical.building import pipeline_of
from rayft.graph.cypher.planner.logical.operators import DependentJoin
from rayft.graph.cypher.syntax.variables import mentioned
from rayft.graph.values.vector import Kind


def plan_call(context: PlannerContext, plan: p.Plan, join: DependentJoin, scope: Scope) -> Planned:
    """Plan a ``CALL { }`` subquery on top of ``plan``."""
    imports = {name: scope[name] for name in join.imports if name in join.reads}
    plan, branches, values = context.with_values(plan, join.branches, imports)
    imports |= values
    with context.for_each_row(plan):
        parts = [
            context.plan_pipeline(context, branch, imports, imports, frozenset())
            for branch in branches
        ]
    inner, _, returned = united(parts, distinct=join.distinct, in_order=True)
    # A subquery without RETURN has no columns, and passes the outer rows on unchanged.
    if branches[0].columns is not None:
        step = applied(context, plan, inner, imports, returned)
        scope = scope | returned
        plan = replace(step, optional=join.optional, rows=max(step.rows, 1.0))
    else:
        plan = applied(context, plan, inner, imports, None)
    if join.transactions is None or (status := join.transactions.status) is None:
        return plan, scope
    # ``REPORT STATUS AS status`` binds a variable. A placeholder is enough, because only EXPLAIN
    # shows this plan. To run, the statement is cut up by ``rules/transaction_pieces.py``.
    return extended(plan, {status: s.Literal(None)}), {**scope, status: None}


def applied(
    context: PlannerContext, plan: p.Plan, inner: p.Plan, seen: Scope, found: Scope | None
) -> p.Apply:
    """Plan a dependent join with ``inner``, which imports ``seen`` and binds ``found``.

    If ``found`` is None, the rows of ``plan`` pass through unchanged.
    """
    id_kinds = (Kind.NODE, Kind.RELATIONSHIP)
    inner_writes = writes(inner)
    names = tuple(
        (n, int(k if k and k in id_kinds else Kind.OBJECT)) for n, k in (found or {}).items()
    )
    step = p.Apply(plan, inner, context.fresh("row"), tuple(seen), names, unit=found is None)
    rows = plan.rows if step.unit else plan.rows * inner.rows
    return replace(step, writes=inner_writes, rows=rows)


def as_one_clause(
    context: PlannerContext,
    outer: Planned,
    clause: s.Clause | tuple[object, ...],
    plan_on: Callable[[p.Plan], Planned],
) -> Planned:
    """Plan a clause that writes, so that a row takes all its steps before the next row does.

    ``clause`` may be some items of a SET or REMOVE. ``plan_on`` plans it on top of a given plan.

    The clause's steps go into an ``Apply`` with ``is_clause``. That is unnecessary if it has only
    one step that matters, as a plain CREATE has.
    """
    plan, scope = outer
    inner, scope_after = plan_on(p.Argument(rows=plan.rows))
    steps = steps_of(inner)
    # The steps that only convert columns read nothing that a write changes.
    if sum(not isinstance(step, (p.AsEntity, p.BuildPath)) for step in steps) <= 1:
        return stacked(steps, plan), scope_after
    yields = clause.yields if isinstance(clause, s.CallProcedure) else None
    used_names = mentioned(clause).union(name for _, name in yields or ())
    imports = {name: kind for name, kind in scope.items() if name in used_names}
    added_scope = {
        name: kind for name, kind in scope_after.items() if name in used_names and name not in scope
    }
    is_unit = isinstance(inner, p.Update)
    step = applied(context, plan, inner, imports, None if is_unit else added_scope)
    return replace(step, is_clause=True, rows=inner.rows), scope | added_scope


def plan_foreach(
    context: PlannerContext, outer: Planned, elements: Planned, clauses: tuple[s.Clause, ...]
) -> p.Plan:
    """Plan a FOREACH on top of ``outer``. ``elements`` is the plan that unwinds its list."""
    pipeline = pipeline_of(clauses, elements[1], (), context.fresh)
    with context.for_each_row(outer[0]), context.for_each_row(elements[0]):
        body = context.plan_pipeline(context, pipeline, elements[1], {}, frozenset()).plan
    # Nest two dependent joins: the body runs for each element, and that for each outer row.
    for plan, seen in (elements, outer):
        body = applied(context, plan, body, seen, None)
    return body
