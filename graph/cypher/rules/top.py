"""LIMIT spares the work for rows that it drops.

ORDER BY with LIMIT keeps only the rows that can be in the result (top-k).

``MATCH (u:User) RETURN u.name AS name ORDER BY name LIMIT 3``::

    Projection name                Projection name
    Limit LIMIT 3                  Top name ASC LIMIT 3
    Sort name ASC                  Projection u.name AS name
    Projection u.name AS name      NodeByLabelScan u:User
    NodeByLabelScan u:User

``Top`` and ``Limit`` then move below the steps that only add columns and have no state, so that
those are computed for the rows of the result alone.

``MATCH (u:User) RETURN u.bio AS bio, u.age AS age ORDER BY age LIMIT 3``::

    Projection bio, age                        Projection bio, age
    Top age ASC LIMIT 3                        Projection u.bio AS bio, u.age AS age
    Projection u.bio AS bio, u.age AS age      Top anon ASC LIMIT 3
    NodeByLabelScan u:User                     Projection u.age AS anon
                                               NodeByLabelScan u:User
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import subject_of, value_below
from rayft.graph.cypher.algebra.effects import has_state
from rayft.graph.cypher.plan.walk import stacked
from rayft.graph.cypher.syntax import Expression, Variable

__all__ = ["limit_early", "limited", "top"]


def top(plan: p.Plan) -> p.Plan:
    """``Limit(Sort(x))`` becomes ``Top(x)``. Sorting consumes its input, so writes run anyway."""
    if not isinstance(plan, p.Limit) or plan.limit is None:
        return plan
    steps: list[Any] = []
    sort: Any = plan.input
    while _adds_columns(sort) and not plan.exhaust:
        steps, sort = [replace(sort, rows=plan.rows), *steps], sort.input
    if not isinstance(sort, p.Sort):
        return plan
    return stacked(steps, p.Top(sort.input, sort.items, plan.limit, plan.skip, rows=plan.rows))


def limit_early(plan: p.Plan) -> p.Plan:
    """``Limit`` and ``Top`` below the steps that give one row for each row."""
    if not isinstance(plan, (p.Limit, p.Top)) or (isinstance(plan, p.Limit) and plan.exhaust):
        return plan
    items = plan.items if isinstance(plan, p.Top) else ()
    values: list[Any] = [Variable(name) for name, _ in items]
    steps: list[Any] = []
    source: Any = plan.input
    while _adds_columns(source):
        lower = [value_below(source, value) for value in values]
        if not all(isinstance(value, Variable) or subject_of(value) for value in lower):
            break
        steps.insert(0, replace(source, rows=plan.rows))
        values, source = lower, source.input
    if not any(_computes(step, values) for step in steps):
        return plan
    return stacked(steps, limited(plan, source, values))


def limited(plan: p.Limit | p.Top, source: p.Plan, values: list[Any]) -> p.Limit | p.Top:
    """The same step on a lower ``source``, in whose terms ``values`` are its sort columns."""
    if isinstance(plan, p.Limit):
        return replace(plan, input=source)
    # These names are free: their columns end here, and a sort below has dropped its own.
    names = [f"{p.HIDDEN}sort {place}" for place in range(len(values))]
    keyed = p.Extend(source, tuple(zip(names, values, strict=True)), rows=source.rows)
    order = tuple((name, down) for name, (_, down) in zip(names, plan.items, strict=True))
    return replace(plan, input=keyed, items=order)


def _adds_columns(plan: p.Plan) -> bool:
    if isinstance(plan, (p.Project, p.Extend)):
        return not has_state(plan.items)
    if isinstance(plan, p.RollUp):
        return not has_state(plan.inner)
    return isinstance(plan, p.BuildPath) and not plan.acyclic


def _computes(step: p.Plan, values: list[Expression]) -> bool:
    """Whether a step does more than hand on columns and compute the sort ``values``."""
    if not isinstance(step, (p.Project, p.Extend)):
        return True
    return not all(isinstance(item, Variable) or item in values for _, item in step.items)
