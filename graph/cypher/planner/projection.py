"""Planning of WITH and RETURN: projection, aggregation, DISTINCT, ORDER BY, SKIP, LIMIT, WHERE.

The order of effects is that of openCypher 9, section "WITH": project or aggregate, DISTINCT,
ORDER BY, SKIP, LIMIT, then WHERE. ORDER BY and WHERE see the projected names and, unless the
projection aggregates or is DISTINCT, the variables from before; a projected name hides an older
one. An expression in ORDER BY that equals a projected expression means its column.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from dataclasses import fields, replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.algebra.relations import Items, groups
from rayft.graph.cypher.planner.context import PLAIN, Planned, PlannerContext, Scope, is_plain
from rayft.graph.cypher.syntax import Expression, FunctionCall, Query, Return, Variable, With, trees
from rayft.graph.cypher.syntax.trees import PATTERNS, conjuncts
from rayft.graph.cypher.syntax.variables import free_variables, rewrite

__all__ = ["plan_projection", "projected"]


def plan_projection(
    context: PlannerContext, plan: p.Plan, clause: With | Return, scope: Scope, imported: Scope
) -> Planned:
    """The plan of WITH or RETURN on top of ``plan``.

    ``imported``: variables from around a subquery, which stay in scope whatever is projected.
    """
    shape, is_last = clause.projection, isinstance(clause, Return)
    items = {item.name: item.expression for item in shape.items}
    if shape.star:
        # ``RETURN *`` of a subquery means what is its own; EXISTS may have nothing of its own.
        own = (is_last and scope.keys() - imported.keys()) or scope.keys()
        hidden = (p.HIDDEN, " ") if is_last else p.HIDDEN
        names = [name for name in sorted(own - items.keys()) if not name.startswith(hidden)]
        items = {name: Variable(name) for name in names} | items
    is_grouped, result, older = groups(shape), _result_scope(items, scope), set[str]()
    lost = scope.keys() - {*items, *imported} if is_grouped or shape.distinct else set()
    order = tuple((_with_columns(i.expression, items, lost), i.descending) for i in shape.order_by)
    where = _with_columns(test, items, lost) if (test := getattr(clause, "where", None)) else None
    read = free_variables((order, where)) - items.keys()
    if is_grouped:
        plan = _aggregate(context, (plan, scope), items, imported)
    else:
        plan, lifted = context.lift(plan, tuple(items.items()), scope)
        if not shape.distinct:  # older variables stay while ORDER BY or WHERE need them
            result, older = _result_scope(dict(lifted), scope), scope.keys() & read
        plan = p.Project(
            plan, (*lifted, *((n, Variable(n)) for n in sorted(older))), rows=plan.rows
        )
    if shape.distinct:
        plan = p.Distinct(plan, tuple(items), rows=max(plan.rows * 0.5, 1.0))
    if is_grouped or shape.distinct:  # a hub no longer has more rows than any other node
        context.reached = {n: way for n, way in context.reached.items() if n not in items}
        plan = _recalled(plan, older := imported.keys() & read)
    scope = {n: kind for n, kind in (scope | result).items() if n in older or n in result}
    plan = _sorted(context, plan, order, scope)
    if shape.limit or shape.skip:
        rows = min(plan.rows, 10.0) if shape.limit else plan.rows
        plan = p.Limit(plan, shape.limit, shape.skip, writes(plan), rows=rows)
    for test in conjuncts(where):
        plan = p.Filter(*context.lift(plan, test, scope), rows=max(plan.rows * 0.3, 1.0))
    plan = projected(plan, items) if older or order else plan
    dropped = {n: imported[n] for n in sorted(imported.keys() - result.keys()) if not is_last}
    return _recalled(plan, dropped.keys()), dropped | result


def _result_scope(items: Items, scope: Scope) -> Scope:
    return {
        name: scope.get(e.name) if type(e) is Variable else PLAIN if is_plain(e, scope) else None
        for name, e in items.items()
    }


def _with_columns(expression: Expression, items: Items, lost: set[str]) -> Expression:
    """``expression`` with every projected expression in it replaced by its column.

    ``lost``: the variables from before that it cannot read in any other way.
    """
    # A variable counts if it is projected under another name, and its own has no new meaning.
    columns = {e: n for n, e in items.items() if type(e) is not Variable or e.name not in items}
    # After ``b AS a, a.k AS k``, the part ``a.k`` of an expression reads the new a, as in Neo4j.
    moved = {name for name, e in items.items() if isinstance(e, Variable) and e.name != name}
    if moved and expression not in columns:
        stale = [e for e in columns if moved & free_variables(e) and not trees.aggregates(e)]
        columns = {e: n for e, n in columns.items() if e not in stale or lost & free_variables(e)}

    def visit(node: object) -> object:
        if isinstance(node, Query):  # a subquery has its own aggregates and variables
            return node
        return Variable(columns[node]) if isinstance(node, Expression) and node in columns else None

    return _rewritten_in_scope(expression, visit)


def _rewritten_in_scope(
    expression: Expression, visit: Callable[[Any], Any], local: frozenset[str] = frozenset()
) -> Expression:
    """Like ``rewrite``, but no column is confused with a ``local`` variable of a comprehension."""

    def scoped(node: Any) -> Any:
        found = visit(node)
        if local and isinstance(found, Variable) and local & free_variables((node, found)):
            found = None
        if found is not None or not (own := trees.bound_variables(node)):
            return found
        parts: dict[str, Any] = {}
        for name in (each.name for each in fields(node)):
            if isinstance(part := getattr(node, name), Expression):
                seen = local if name in ("initial", "source") else local.union(own)
                parts[name] = _rewritten_in_scope(part, visit, seen)
        return replace(node, **parts)

    replaced: Expression = rewrite(expression, scoped)
    return replaced


def _aggregate(context: PlannerContext, below: Planned, items: Items, imported: Scope) -> p.Plan:
    """Aggregation: group by the items without aggregates, then compute the others on top."""
    keys = {name: e for name, e in items.items() if not trees.aggregates(e)}
    results = {e: name for name, e in items.items() if trees.is_aggregate(e)}
    if len(keys) + len(results) == len(items):
        return _aggregation(context, below, keys, results)
    # The items speak of the variables from before, so the new names come only with the last step.
    fresh, results = context.fresh, {}
    held = {n: e if isinstance(e, Variable) else Variable(fresh("k")) for n, e in keys.items()}
    columns = {e: held[name] for name, e in keys.items()}

    def visit(node: object) -> object:
        if not isinstance(node, Expression):
            return None
        if trees.is_aggregate(node):
            return Variable(results.setdefault(node, fresh("a")))
        return columns.get(node, node if isinstance(node, PATTERNS) else None)

    values = tuple((n, held.get(n) or _rewritten_in_scope(e, visit)) for n, e in items.items())
    # What a subquery imports and uses beside an aggregate is a key, too: no rows, no result.
    constants = {n: Variable(n) for n in sorted(free_variables(values) & imported.keys())}
    keys = {held[name].name: e for name, e in keys.items()} | constants
    plan = _aggregation(context, below, keys, results)
    return p.Project(*context.lift(plan, values, _result_scope(keys, below[1])), rows=plan.rows)


def _aggregation(
    context: PlannerContext, below: Planned, keys: Items, collected: dict[Expression, str]
) -> p.Plan:
    items = tuple(
        p.AggregateItem(column, node.name, node.arguments, node.distinct)
        if isinstance(node, FunctionCall)
        else p.AggregateItem(column, "count", (), False)
        for node, column in collected.items()
    )
    plan, lifted = context.lift(below[0], (tuple(keys.items()), items), below[1])
    return p.Aggregation(plan, *lifted, rows=max(plan.rows**0.75, 1.0) if keys else 1.0)


def _sorted(context: PlannerContext, plan: p.Plan, order: Any, scope: Scope) -> p.Plan:
    """The plan sorted by ``order``, which has values and whether each descends."""
    columns, added = [], {}
    for value, descending in order:
        is_column = isinstance(value, Variable) and value.name in scope
        columns.append((name := value.name if is_column else context.fresh("s"), descending))
        if not is_column:
            plan, added[name] = context.lift(plan, value, scope)
    return p.Sort(extended(plan, added), tuple(columns), rows=plan.rows) if order else plan


def _recalled(plan: p.Plan, names: Set[str]) -> p.Plan:
    """Bring back variables from around a subquery."""
    return p.Recall(plan, tuple(sorted(names)), rows=plan.rows) if names else plan


def projected(plan: p.Plan, names: Iterable[str]) -> p.Plan:
    return p.Project(plan, tuple((name, Variable(name)) for name in names), rows=plan.rows)
