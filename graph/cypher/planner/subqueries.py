"""Planning of CALL { } and FOREACH.

Both are an ``Apply``: the inner plan runs once for a chunk of outer rows. FOREACH is a subquery
that unwinds its list and runs the clauses for each element, and gives no rows back.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import takewhile
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.analysis.subqueries import imported_names
from rayft.graph.cypher.planner.context import (
    PLAIN,
    Planned,
    PlannerContext,
    Scope,
    united,
    visible,
)
from rayft.graph.cypher.syntax.trees import declared_anew, returns_rows
from rayft.graph.cypher.syntax.variables import has_pattern, rename_variables
from rayft.graph.values.vector import Kind

__all__ = ["applied", "plan_call", "plan_foreach"]


def plan_call(
    context: PlannerContext, plan: p.Plan, clause: s.CallSubquery, scope: Scope
) -> Planned:
    """The plan of CALL on top of ``plan``."""
    names = visible(scope) if clause.everything else [each.name for each in clause.imports or ()]
    imported = {name: scope[name] for name in names}
    plan, query, values = context.with_values(plan, clause.query, imported)
    imported, imports, parts = imported | values, imported | values, []
    for part in query.parts:
        clauses, inside = part.clauses, imported
        if clause.imports is None and (named := imported_names(part)) is not None:
            clauses = clauses[1:]  # without its importing WITH
            inside = {name: scope[name] for name in named or visible(scope)}
        imports |= inside
        parts.append(context.plan_clauses(context, _folded(clauses), inside, imported))
    inner, _, found = united(query, parts, in_order=True)
    if returns_rows(query):
        step, scope = applied(context, plan, inner, imports, found), scope | found
        plan = replace(step, optional=clause.optional, rows=max(step.rows, 1.0))
    else:
        plan = applied(context, plan, inner, imports, None)
    if clause.transactions is None or (status := clause.transactions.status) is None:
        return plan, scope
    # Only EXPLAIN sees this plan: see ``rules/transaction_pieces.py``.
    return extended(plan, {status: s.Literal(None)}), {**scope, status: None}


def applied(
    context: PlannerContext, plan: p.Plan, inner: p.Plan, seen: Scope, found: Scope | None
) -> p.Apply:
    """Each row of ``plan`` with each of ``inner``, which imports ``seen`` and binds ``found``.

    With None for that, the rows of ``plan`` stay as they are.
    """
    ids, changes = (Kind.NODE, Kind.RELATIONSHIP), writes(inner)
    names = tuple((n, int(k if k and k in ids else Kind.OBJECT)) for n, k in (found or {}).items())
    step = p.Apply(plan, inner, context.fresh("row"), tuple(seen), names, unit=found is None)
    plain = tuple(name for name, kind in seen.items() if kind is PLAIN)
    rows = plan.rows if step.unit else plan.rows * inner.rows
    return replace(step, writes=changes, each_row=changes, plain=plain, rows=rows)


def _folded(clauses: tuple[s.Clause, ...]) -> tuple[s.Clause, ...]:
    """``MERGE ... SET ...`` for one row is MERGE with the items ON CREATE and ON MATCH.

    As one clause it runs for many outer rows at once where each must see what the last one did.
    """
    if not clauses or not isinstance(merge := clauses[0], s.Merge):
        return clauses
    sets: list[Any] = [*takewhile(lambda c: type(c) is s.Set and not has_pattern(c), clauses[1:])]
    items = tuple(item for each in sets for item in each.items)
    merge = replace(merge, on_create=merge.on_create + items, on_match=merge.on_match + items)
    return (merge, *clauses[1 + len(sets) :])


def plan_foreach(
    context: PlannerContext, outer: Planned, elements: Planned, clauses: tuple[s.Clause, ...]
) -> p.Plan:
    """The plan of FOREACH on top of ``outer``, given the plan of the ``elements`` for one row."""
    # What the clauses create gets other names than what is outside.
    names, renamed = dict[str, str](), []
    for clause in clauses:
        hiding = (declared_anew(clause) & outer[1].keys()) - names.keys()
        names |= {name: context.fresh("own") for name in sorted(hiding)}
        renamed.append(rename_variables(clause, names) if names else clause)
    body = context.plan_clauses(context, _folded(tuple(renamed)), elements[1], {}).plan
    for plan, seen in (elements, outer):
        body = applied(context, plan, body, seen, None)
    return body
