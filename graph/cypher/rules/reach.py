"""Where duplicates do not matter, a variable-length pattern only needs the nodes it reaches.

Enumerating trails takes time exponential in their length; reaching nodes level by level takes time
linear in the graph. The two give the same *set* of (row, node) pairs if the shortest trail to any
node is no shorter than the minimum, that is for a minimum of 0 or 1, with one exception: an
undirected pattern with minimum 1 may come back to where it began over the same relationship, which
is no trail, so the rule leaves it alone. With REPEATABLE ELEMENTS all this is no question: what can
be reached in ``n + 1`` steps is next to what can be reached in ``n``.

Duplicates do not matter below DISTINCT, below aggregates that ignore them, and below a test of
existence, as long as only row-wise operators lie between. There, an OPTIONAL MATCH whose variables
nobody needs is left out, too.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.planner.context import free_variables, is_random
from rayft.graph.cypher.syntax import Direction, PathMode

__all__ = ["IGNORE_DUPLICATES", "ignores_duplicates", "reach"]

_ROW_WISE = (
    p.Filter,
    p.Extend,
    p.Project,
    p.Prune,
    p.Expand,
    p.VariableExpand,
    p.Repeat,
    p.StepNodes,
    p.ShortestPath,
    p.SelectPaths,
    p.Unwind,
    p.IndexSeek,
    p.IdSeek,
    p.AsEntity,
    p.BuildPath,
    p.SemiApply,
    p.RollUp,
    p.Optional,
    p.HashJoin,
    p.Cartesian,
    p.Recall,
    p.Sort,
)
# Aggregates that give the same for rows that come again.
IGNORE_DUPLICATES = frozenset(("min", "max"))


def reach(plan: p.Plan, duplicates: bool = True) -> p.Plan:
    """The plan with ``reach`` set where it may be; ``duplicates``: whether they matter above."""
    if isinstance(plan, (p.Distinct, p.Aggregation)):
        matter = not ignores_duplicates(plan)
    else:
        matter = duplicates or not _is_row_wise(plan)
    if isinstance(plan, p.Optional) and not matter and not plan.nulls:
        return reach(plan.input, duplicates)  # nobody asks for what it finds
    if isinstance(plan, p.VariableExpand) and not matter and _fits(plan):
        plan = replace(plan, reach=True)
    changes: dict[str, Any] = {}
    for name in ("input", "right", "inner", "match"):
        child = getattr(plan, name, None)
        if isinstance(child, p.Plan):
            changes[name] = reach(child, _matter(plan, name, matter))
    if isinstance(plan, p.Union):
        changes["parts"] = tuple(reach(part, duplicates) for part in plan.parts)
    return replace(plan, **changes) if changes else plan


def ignores_duplicates(plan: p.Plan) -> bool:
    """Whether a node gives the same for rows that come once as for rows that come again."""
    if isinstance(plan, p.Aggregation):
        return all(item.distinct or item.function in IGNORE_DUPLICATES for item in plan.aggregates)
    return isinstance(plan, p.Distinct)


def _is_row_wise(plan: p.Plan) -> bool:
    if isinstance(plan, p.Apply):  # it must give the same rows for a row that comes again
        return not plan.writes and not is_random(plan.inner)
    return isinstance(plan, _ROW_WISE)


def _matter(plan: p.Plan, name: str, matter: bool) -> bool:
    if name != "inner":
        return matter
    if isinstance(plan, p.SemiApply):
        return False
    if isinstance(plan, p.RollUp):
        return plan.mode != "exists"
    return matter


def _fits(plan: p.VariableExpand) -> bool:
    if plan.relationship is not None or plan.into or plan.distinct_from:
        return False
    if plan.mode not in (None, PathMode.WALK) or p.WALKED in free_variables(plan.test):
        return False
    return (
        plan.mode is PathMode.WALK
        or plan.minimum == 0
        or (plan.minimum == 1 and plan.direction is not Direction.BOTH)
    )
