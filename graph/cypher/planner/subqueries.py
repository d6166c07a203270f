"""Planning of CALL { } and FOREACH.

Both are an ``Apply``: the inner plan runs once for a chunk of outer rows. FOREACH is a subquery
that unwinds its list and runs the clauses for each element, and gives no rows back.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.effects import keys_read, writes
from rayft.graph.cypher.planner.context import (
    PLAIN,
    Planned,
    PlannerContext,
    Scope,
    united,
)
from rayft.graph.cypher.planner.logical.building import pipeline_of
from rayft.graph.cypher.planner.logical.operators import DependentJoin, Mutation, Pipeline
from rayft.graph.cypher.syntax.variables import has_pattern
from rayft.graph.values.vector import Kind

__all__ = ["applied", "plan_call", "plan_foreach"]


def plan_call(context: PlannerContext, plan: p.Plan, join: DependentJoin, scope: Scope) -> Planned:
    """Plan a ``CALL { }`` subquery on top of ``plan``."""
    imports = {name: scope[name] for name in join.imports if name in join.reads}
    plan, branches, values = context.with_values(plan, join.branches, imports)
    imports |= values
    with context.for_each_row(plan):
        parts = [
            context.plan_pipeline(context, _folded(context, branch), imports, imports, frozenset())
            for branch in branches
        ]
    inner, _, found = united(parts, distinct=join.distinct, in_order=True)
    if branches[0].columns is not None:
        step, scope = applied(context, plan, inner, imports, found), scope | found
        plan = replace(step, optional=join.optional, rows=max(step.rows, 1.0))
    else:
        plan = applied(context, plan, inner, imports, None)
    if join.transactions is None or (status := join.transactions.status) is None:
        return plan, scope
    # Only EXPLAIN sees this plan: see ``rules/transaction_pieces.py``.
    return extended(plan, {status: s.Literal(None)}), {**scope, status: None}


def applied(
    context: PlannerContext, plan: p.Plan, inner: p.Plan, seen: Scope, found: Scope | None
) -> p.Apply:
    """Plan a dependent join with ``inner``, which imports ``seen`` and binds ``found``.

    If ``found`` is None, the rows of ``plan`` pass through unchanged.
    """
    ids, changes = (Kind.NODE, Kind.RELATIONSHIP), writes(inner)
    names = tuple((n, int(k if k and k in ids else Kind.OBJECT)) for n, k in (found or {}).items())
    step = p.Apply(plan, inner, context.fresh("row"), tuple(seen), names, unit=found is None)
    plain = tuple(name for name, kind in seen.items() if kind is PLAIN)
    rows = plan.rows if step.unit else plan.rows * inner.rows
    return replace(step, writes=changes, each_row=changes, plain=plain, rows=rows)


def _folded(context: PlannerContext, pipeline: Pipeline) -> Pipeline:
    """Fold each SET that follows a leading MERGE into its ON CREATE and ON MATCH items.

    That is equivalent for a single row. The merged clause can run for a batch of outer rows,
    although each row must see the writes of the previous one.
    """
    while context.query.is_optimized:
        match pipeline.operators[:2]:
            case Mutation(s.Merge() as merge), Mutation(s.Set(items)) if not has_pattern(items):
                if _would_miss(merge.on_create, items) or _would_miss(merge.on_match, items):
                    break
                if merge.on_match and _is_shared(merge.pattern, merge.on_match + items):
                    break
                both = s.Merge(merge.pattern, merge.on_create + items, merge.on_match + items)
                pipeline = replace(pipeline, operators=(Mutation(both), *pipeline.operators[2:]))
            case _:
                break
    return pipeline


def _is_shared(pattern: s.PathPattern, items: tuple[s.SetItem, ...]) -> bool:
    """Whether several matches of a pattern may write to the same entity.

    Each clause must then finish for all matches before the next clause begins.
    """
    elements = pattern.singles or pattern.nodes
    own = s.Variable(elements[0].variable or "")
    subjects = (
        s.Variable(item.variable)
        if isinstance(item, (s.SetLabels, s.SetProperties))
        else item.subject
        for item in items
    )
    return len(elements) > 1 or any(subject != own for subject in subjects)


def _would_miss(earlier: tuple[s.SetItem, ...], later: tuple[s.SetItem, ...]) -> bool:
    """Whether the ``later`` items might not see the ``earlier`` ones, if both were in one clause.

    Consecutive assignments to one entity compute all their values before any is written.
    """
    subject = getattr(later[0], "subject", None)
    if not earlier or subject is None or subject != getattr(earlier[-1], "subject", None):
        return False
    keys = keys_read(p.Filter(p.Argument(), s.ListLiteral(tuple(_operands(later)))))
    if keys is None or not isinstance(subject, s.Variable):
        return True
    return any(
        isinstance(item, s.SetDynamicProperty)
        or (isinstance(item, s.SetProperty) and item.key in keys)
        for item in earlier
    )


def _operands(items: tuple[s.SetItem, ...]) -> Iterator[s.Expression]:
    for item in items:
        if isinstance(item, s.SetDynamicProperty):
            yield item.key
        if not isinstance(item, s.SetLabels):
            yield item.value


def plan_foreach(
    context: PlannerContext, outer: Planned, elements: Planned, clauses: tuple[s.Clause, ...]
) -> p.Plan:
    """Plan a FOREACH on top of ``outer``. ``elements`` is the plan that unwinds its list."""
    pipeline = _folded(context, pipeline_of(clauses, elements[1], (), context.fresh))
    with context.for_each_row(outer[0]), context.for_each_row(elements[0]):
        body = context.plan_pipeline(context, pipeline, elements[1], {}, frozenset()).plan
    for plan, seen in (elements, outer):
        body = applied(context, plan, body, seen, None)
    return body
