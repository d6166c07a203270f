"""Chooses the physical plan steps for projections, grouping, DISTINCT, sorts, limits and filters.

``planner.py`` calls this module for each logical operator (``logical/operators.py``) that comes
from a WITH or a RETURN.
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.aggregates import aggregate_item
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.planner.context import Planned, PlannerContext, Scope
from rayft.graph.cypher.planner.logical import operators as logical


def plan_projection(
    context: PlannerContext, plan: p.Plan, items: logical.Items, live: tuple[str, ...], scope: Scope
) -> Planned:
    """Plan a projection that computes ``items`` and passes on the ``live`` variables."""
    plan, items = context.lift(plan, items, scope)
    projected = dict(items)
    items += logical.passing(tuple([name for name in live if name not in projected]))
    return p.Project(plan, items, rows=plan.rows), _scope_of(items, scope)


def plan_extension(
    context: PlannerContext, plan: p.Plan, items: logical.Items, scope: Scope
) -> Planned:
    """Plan a projection that computes ``items``, and keeps all other columns of its input."""
    plan, items = context.lift(plan, tuple(logical.computed(items).items()), scope)
    return extended(plan, dict(items)), scope | _scope_of(items, scope)


def plan_rows(
    context: PlannerContext, plan: p.Plan, operator: logical.LogicalOperator, scope: Scope
) -> Planned:
    """Plan an operator that merges, sorts or drops rows. Its row estimate is a fixed guess."""
    match operator:
        case logical.Grouping(keys, aggregates):
            items = tuple(aggregate_item(name, value) for name, value in aggregates)
            plan, lifted = context.lift(plan, (keys, items), scope)
            plan = p.Aggregation(plan, *lifted, rows=max(plan.rows**0.75, 1.0) if keys else 1.0)
            return plan, _merged(context, _scope_of(keys + aggregates, scope))
        case logical.Deduplication(variables):
            scope = _merged(context, {each.name: scope[each.name] for each in variables})
            return p.Distinct(plan, tuple(scope), rows=max(plan.rows * 0.5, 1.0)), scope
        case logical.Ordering(order):
            return _sorted(context, plan, order, scope), scope
        case logical.Pagination(skip, limit):
            rows = min(plan.rows, 10.0) if limit else plan.rows
            return p.Limit(plan, limit, skip, writes(plan), rows=rows), scope
    assert isinstance(operator, logical.Selection)
    for test in operator.predicates:
        plan = p.Filter(*context.lift(plan, test, scope), rows=max(plan.rows * 0.3, 1.0))
    return plan, scope


def _scope_of(items: logical.Items, scope: Scope) -> Scope:
    """Return the scope after a projection. Only a plain variable keeps its known column kind."""
    return {name: scope.get(e.name) if type(e) is s.Variable else None for name, e in items}


def _merged(context: PlannerContext, scope: Scope) -> Scope:
    """Forget by which expansions the nodes in ``scope`` were reached, and return ``scope``.

    Estimates assume that an expansion reaches hubs more often than other nodes. That bias ends once
    duplicate rows are merged.
    """
    context.reached = {name: way for name, way in context.reached.items() if name not in scope}
    return scope


def _sorted(
    context: PlannerContext, plan: p.Plan, order: tuple[s.SortItem, ...], scope: Scope
) -> p.Plan:
    """Plan an ORDER BY. A sort key that is not a variable is first computed as a hidden column."""
    columns = []
    added = {}
    for key in order:
        if isinstance(key.expression, s.Variable):
            name = key.expression.name
        else:
            name = context.fresh("s")
            plan, added[name] = context.lift(plan, key.expression, scope)
        columns.append((name, key.descending))
    return p.Sort(extended(plan, added), tuple(columns), rows=plan.rows)
