"""Planning of CALL { } and FOREACH.

Both are an ``Apply``: the inner plan runs once for a chunk of outer rows. FOREACH is a subquery
that unwinds its list and runs the clauses for each element, and gives no rows back.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.analysis.subqueries import imported_names
from rayft.graph.cypher.planner.context import PLAIN, PlannerContext, Scope, is_plain
from rayft.graph.cypher.syntax import CallSubquery, Clause, Foreach, Merge, Query, Set, SingleQuery
from rayft.graph.cypher.syntax.trees import declared_anew, returns_rows
from rayft.graph.cypher.syntax.variables import has_pattern, rename_variables
from rayft.graph.values.vector import Kind

__all__ = ["PartPlanner", "plan_call", "plan_foreach", "plan_once"]

# Plans clauses on top of an argument: (clauses, variables in scope, those that stay in scope)
# to (plan, scope, whether they write).
PartPlanner = Callable[[SingleQuery, Scope, Scope], tuple[p.Plan, Scope, bool]]
_FOREACH_ROWS = 10.0


def _visible(scope: Scope) -> tuple[str, ...]:
    return tuple(name for name in scope if not name.startswith(p.HIDDEN))


def plan_call(
    context: PlannerContext, plan: p.Plan, clause: CallSubquery, scope: Scope, planner: PartPlanner
) -> tuple[p.Plan, Scope, bool]:
    """The plan of CALL on top of ``plan``, the variables after it, and whether it writes."""
    if clause.everything:
        imported: Scope = {name: scope[name] for name in _visible(scope)}
    else:
        imported = {variable.name: scope[variable.name] for variable in clause.imports or ()}
    plan, query, values = context.with_values(plan, clause.query, imported)
    clause, imported = replace(clause, query=query), imported | values
    inner, results, writes, imports = _plan_parts(clause, imported, scope, planner)
    unit = not returns_rows(clause.query)
    names = () if unit else tuple((name, _kind(kind)) for name, kind in results.items())
    rows = plan.rows if unit else max(plan.rows * inner.rows, 1.0)
    applied = p.Apply(
        plan,
        inner,
        context.fresh("row"),
        tuple(imports),
        names,
        unit=unit,
        optional=clause.optional and not unit,
        writes=writes,
        each_row=writes,
        plain=_plain(scope),
        rows=rows,
    )
    added = {} if unit else results
    return applied, {**scope, **added}, writes


def plan_once(context: PlannerContext, plan: p.Plan, inner: p.Plan, found: Scope) -> p.Plan:
    """Each row of ``plan`` with each of ``inner``, which imports nothing and binds ``found``.

    Its rows are found once and not again for each row, unless they are too many to be held.
    """
    names = tuple((name, _kind(kind)) for name, kind in found.items())
    return p.Apply(plan, inner, context.fresh("row"), (), names, rows=plan.rows * inner.rows)


def _plan_parts(
    clause: CallSubquery, imported: Scope, scope: Scope, planner: PartPlanner
) -> tuple[p.Plan, Scope, bool, dict[str, None]]:
    """The parts of the inner query as one plan: plan, columns, writes, what they import."""
    query: Query = clause.query
    plans: list[p.Plan] = []
    scopes: list[Scope] = []
    writes = False
    imports = dict.fromkeys(imported)
    for part in query.parts:
        inside = dict(imported)
        if clause.imports is None and (named := imported_names(part)) is not None:
            part = SingleQuery(part.clauses[1:])  # without its importing WITH
            inside = {name: scope[name] for name in named or _visible(scope)}
            imports.update(dict.fromkeys(inside))
        part = SingleQuery(_folded(part.clauses))
        inner, found, wrote = planner(part, inside, imported)
        plans.append(inner)
        scopes.append(found)
        writes = writes or wrote
    results = scopes[0]
    plan = plans[0]
    if len(plans) > 1:
        # Of a column it is known what all parts agree on.
        results = {
            name: kind if all(other[name] is kind for other in scopes) else None
            for name, kind in results.items()
        }
        names = tuple(results)
        rows = sum(each.rows for each in plans)
        plan = p.RowOrder(p.Union(tuple(plans), names, rows=rows), rows=rows)
        if not query.union_all[0] and names:
            plan = p.Distinct(plan, names, rows=rows)
    return plan, results, writes, imports


def _plain(scope: Scope) -> tuple[str, ...]:
    return tuple(name for name, kind in scope.items() if kind is PLAIN)


def _kind(kind: Kind | None) -> int:
    return int(kind if kind in (Kind.NODE, Kind.RELATIONSHIP) else Kind.OBJECT)


def _folded(clauses: tuple[Clause, ...]) -> tuple[Clause, ...]:
    """``MERGE ... SET ...`` for one row is MERGE with the items ON CREATE and ON MATCH.

    As one clause it runs for many outer rows at once where each must see what the last one did.
    """
    if not clauses or not isinstance(clauses[0], Merge):
        return clauses
    merge = clauses[0]
    rest = 1
    while rest < len(clauses):
        clause = clauses[rest]
        if not isinstance(clause, Set) or has_pattern(clause.items):
            break
        merge = replace(
            merge,
            on_create=merge.on_create + clause.items,
            on_match=merge.on_match + clause.items,
        )
        rest += 1
    return (merge, *clauses[rest:])


def _with_own_names(
    context: PlannerContext, clauses: tuple[Clause, ...], scope: Scope
) -> tuple[Clause, ...]:
    """The clauses of FOREACH, where what they create has other names than what is outside."""
    names: dict[str, str] = {}
    renamed: list[Clause] = []
    for clause in clauses:
        for name in declared_anew(clause):
            if name in scope and name not in names:
                names[name] = context.fresh("own")
        renamed.append(rename_variables(clause, names) if names else clause)
    return tuple(renamed)


def plan_foreach(
    context: PlannerContext, plan: p.Plan, clause: Foreach, scope: Scope, planner: PartPlanner
) -> p.Plan:
    """The plan of FOREACH on top of ``plan``."""
    listed, source = context.lift(p.Argument(), clause.source, scope)
    element: Kind | None = PLAIN if is_plain(clause.source, scope) else None
    inner_scope: Scope = {**scope, clause.variable: element}
    elements = p.Unwind(listed, source, clause.variable, rows=_FOREACH_ROWS)
    clauses = _with_own_names(context, clause.clauses, scope)
    body, _, _ = planner(SingleQuery(_folded(clauses)), inner_scope, {})
    writing = partial(p.Apply, names=(), unit=True, writes=True, each_row=True)
    for rows, seen in ((elements, inner_scope), (plan, scope)):
        row = context.fresh("row")
        body = writing(rows, body, row, tuple(seen), plain=_plain(seen), rows=rows.rows)
    return body
