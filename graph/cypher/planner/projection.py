"""Planning of WITH and RETURN: projection, aggregation, DISTINCT, ORDER BY, SKIP, LIMIT, WHERE.

The order of effects is that of openCypher 9, section "WITH": project or aggregate, DISTINCT,
ORDER BY, SKIP, LIMIT, then WHERE. ORDER BY and WHERE see the projected names and, unless the
projection aggregates or is DISTINCT, the variables from before; a projected name hides an older
one. An expression in ORDER BY that equals a projected expression means its column.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, fields, replace
from typing import Any

from rayft.graph.cypher.algebra.relations import groups
from rayft.graph.cypher.plan import (
    AggregateItem,
    Aggregation,
    Distinct,
    Extend,
    Filter,
    Limit,
    Plan,
    Project,
    Recall,
    Sort,
)
from rayft.graph.cypher.planner.context import PLAIN, PlannerContext, Scope, is_plain
from rayft.graph.cypher.syntax import (
    Expression,
    FunctionCall,
    Projection,
    Query,
    Return,
    Variable,
    With,
    trees,
)
from rayft.graph.cypher.syntax.trees import PATTERNS, conjuncts
from rayft.graph.cypher.syntax.variables import Names, free_variables, rewrite

__all__ = ["plan_projection"]

Items = list[tuple[str, Expression]]


@dataclass
class _Clause:
    """A projection while it is planned."""

    context: PlannerContext
    plan: Plan
    scope: Scope  # of the plan so far
    items: Items
    order: list[tuple[Expression, bool]]
    where: Expression | None
    result: Scope

    def read_later(self) -> Names:
        """The variables that ORDER BY and WHERE read."""
        return free_variables((*[e for e, _ in self.order], self.where))


def plan_projection(
    context: PlannerContext,
    plan: Plan,
    written: With | Return,
    scope: Scope,
    *,
    writes: bool,
    imported: Scope,
) -> tuple[Plan, Scope]:
    """The plan of WITH or RETURN on top of ``plan``.

    ``writes``: a write clause came before. ``imported``: variables from around a subquery, which
    ORDER BY and WHERE see whatever is projected.
    """
    projection, where = written.projection, getattr(written, "where", None)
    last = isinstance(written, Return)
    # ``RETURN *`` of a subquery means what is its own; EXISTS may have nothing of its own.
    own = scope.keys() - imported.keys() if last else None
    items = _items(projection, own or scope, ("@", " ") if last else ("@",))
    names = [name for name, _ in items]
    aggregates = groups(projection)
    lost = scope.keys() - {*names, *imported} if aggregates or projection.distinct else set()
    order = [(_with_columns(i.expression, items, lost), i.descending) for i in projection.order_by]
    clause = _Clause(context, plan, scope, items, order, where, _result_scope(items, scope))
    if where is not None:
        clause.where = _with_columns(where, items, lost)
    visible = _aggregate(clause, imported) if aggregates else _project(clause, projection.distinct)
    if projection.distinct:
        rows = max(clause.plan.rows * 0.5, 1.0)
        clause.plan = Distinct(clause.plan, tuple(names), rows=rows)
        visible = set(names)
    if aggregates or projection.distinct:  # a hub no longer has more rows than any other node
        context.reached = {n: way for n, way in context.reached.items() if n not in names}
    visible |= _recall(clause, visible, imported)
    clause.scope = {n: kind for n, kind in (scope | clause.result).items() if n in visible}
    _sort(clause, visible)
    _limit(clause, projection, writes=writes)
    _where(clause)
    if visible != set(names) or projection.order_by:
        items_out = tuple((name, Variable(name)) for name in names)
        clause.plan = Project(clause.plan, items_out, rows=clause.plan.rows)
    return clause.plan, clause.result


def _items(projection: Projection, scope: Iterable[str], hidden: tuple[str, ...]) -> Items:
    """The items of a projection. ``*`` leaves out the names that begin with a ``hidden`` prefix."""
    items: Items = []
    if projection.star:
        new = {item.name for item in projection.items}
        names = (n for n in sorted(scope) if not n.startswith(hidden) and n not in new)
        items.extend((n, Variable(n)) for n in names)
    items.extend((item.name, item.expression) for item in projection.items)
    return items


def _result_scope(items: Items, scope: Scope) -> Scope:
    result: Scope = {}
    for name, expression in items:
        if isinstance(expression, Variable):
            result[name] = scope.get(expression.name)
        else:
            result[name] = PLAIN if is_plain(expression, scope) else None
    return result


def _with_columns(expression: Expression, items: Items, lost: set[str]) -> Expression:
    """``expression`` with every projected expression in it replaced by its column.

    ``lost``: the variables from before that it cannot read in any other way.
    """
    columns = {e: name for name, e in items if not isinstance(e, Variable)}
    # A variable that is projected under another name, unless the name is still what it was.
    names = {name for name, _ in items}
    columns |= {e: name for name, e in items if isinstance(e, Variable) and e.name not in names}
    # After ``b AS a, a.k AS k``, the part ``a.k`` of an expression reads the new a, as in Neo4j.
    moved = {name for name, e in items if isinstance(e, Variable) and e.name != name}
    if moved and expression not in columns:
        stale = [e for e in columns if moved & free_variables(e) and not trees.aggregates(e)]
        columns = {e: n for e, n in columns.items() if e not in stale or lost & free_variables(e)}

    def visit(node: object) -> object:
        if isinstance(node, Query):  # a subquery has its own aggregates and variables
            return node
        if isinstance(node, Expression):
            name = columns.get(node)
            return None if name is None else Variable(name)
        return None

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


# ----------------------------------------------------------------------------- the two forms


def _project(clause: _Clause, distinct: bool) -> set[str]:
    """Projection. Without DISTINCT, older variables stay while ORDER BY or WHERE need them."""
    clause.plan, lifted = clause.context.lift(clause.plan, tuple(clause.items), clause.scope)
    items = [*lifted]
    if not distinct:
        clause.result = _result_scope(items, clause.scope)
        older = (clause.read_later() & clause.scope.keys()) - clause.result.keys()
        items += [(name, Variable(name)) for name in sorted(older)]
    clause.plan = Project(clause.plan, tuple(items), rows=clause.plan.rows)
    return {name for name, _ in items}


def _aggregate(clause: _Clause, imported: Scope) -> set[str]:
    """Aggregation: group by the items without aggregates, then compute the others on top."""
    keys: Items = [(name, e) for name, e in clause.items if not trees.aggregates(e)]
    results = {e: name for name, e in clause.items if trees.is_aggregate(e)}
    if len(keys) + len(results) == len(clause.items):
        clause.plan = _aggregation(clause, keys, results)
        return set(clause.result)
    # The items speak of the variables from before, so the new names come only with the last step.
    fresh, results = clause.context.fresh, {}
    held = {name: e if isinstance(e, Variable) else Variable(fresh("k")) for name, e in keys}
    columns = {e: held[name] for name, e in keys}

    def visit(node: object) -> object:
        if not isinstance(node, Expression):
            return None
        if trees.is_aggregate(node):
            return Variable(results.setdefault(node, fresh("a")))
        return columns.get(node, node if isinstance(node, PATTERNS) else None)

    values = [held.get(name) or _rewritten_in_scope(e, visit) for name, e in clause.items]
    # What a subquery imports and uses beside an aggregate is a key, too: no rows, no result.
    constants = {n: Variable(n) for n in sorted(free_variables(tuple(values)) & imported.keys())}
    keys = [*({held[name].name: e for name, e in keys} | constants).items()]
    plan, lifted = clause.context.lift(
        _aggregation(clause, keys, results), tuple(values), _result_scope(keys, clause.scope)
    )
    clause.plan = Project(plan, tuple(zip(clause.result, lifted, strict=True)), rows=plan.rows)
    return set(clause.result)


def _aggregation(clause: _Clause, keys: Items, collected: dict[Expression, str]) -> Plan:
    items = tuple(
        AggregateItem(column, node.name, node.arguments, node.distinct)
        if isinstance(node, FunctionCall)
        else AggregateItem(column, "count", (), False)
        for node, column in collected.items()
    )
    plan, lifted = clause.context.lift(clause.plan, (tuple(keys), items), clause.scope)
    rows = max(plan.rows**0.75, 1.0) if keys else 1.0
    return Aggregation(plan, *lifted, rows=rows)


# --------------------------------------------------------------------------- what follows


def _recall(clause: _Clause, visible: set[str], imported: Scope) -> set[str]:
    """Bring back variables from around a subquery that ORDER BY or WHERE ask for."""
    names = (imported.keys() & clause.read_later()) - visible
    if names:
        clause.plan = Recall(clause.plan, tuple(sorted(names)), rows=clause.plan.rows)
    return names


def _sort(clause: _Clause, visible: set[str]) -> None:
    if not clause.order:
        return
    columns: list[tuple[str, bool]] = []
    added: Items = []
    for expression, descending in clause.order:
        if isinstance(expression, Variable) and expression.name in visible:
            columns.append((expression.name, descending))
            continue
        clause.plan, lifted = clause.context.lift(clause.plan, expression, clause.scope)
        name = clause.context.fresh("s")
        added.append((name, lifted))
        columns.append((name, descending))
    if added:
        clause.plan = Extend(clause.plan, tuple(added), rows=clause.plan.rows)
    clause.plan = Sort(clause.plan, tuple(columns), rows=clause.plan.rows)


def _limit(clause: _Clause, projection: Projection, *, writes: bool) -> None:
    if projection.limit is None and projection.skip is None:
        return
    rows = min(clause.plan.rows, 10.0) if projection.limit is not None else clause.plan.rows
    clause.plan = Limit(clause.plan, projection.limit, projection.skip, writes, rows=rows)


def _where(clause: _Clause) -> None:
    for predicate in conjuncts(clause.where):
        clause.plan, lifted = clause.context.lift(clause.plan, predicate, clause.scope)
        clause.plan = Filter(clause.plan, lifted, rows=max(clause.plan.rows * 0.3, 1.0))
