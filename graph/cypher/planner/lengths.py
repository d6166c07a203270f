"""Decides whether to count the paths of a pattern like ``-[*1..3]->`` separately per length."""

from __future__ import annotations

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import steps_of

__all__ = ["has_many_paths"]

# Below this many paths per node, as in a tree, listing them is as fast as counting them.
_PATHS_MIN = 16
# Below this total number of matches, the fixed cost of counting each length does not pay.
_ROWS_MIN = 6_000


def has_many_paths(listing: p.Plan, runs: float) -> bool:
    """Whether a plan that lists paths for ``runs`` outer rows is worth replacing by counts."""
    steps = steps_of(listing)
    fans_out = any(
        isinstance(step, (p.Repeat, p.VariableExpand))
        and step.rows >= _PATHS_MIN * max(step.input.rows, 1.0)
        for step in steps
    )
    return fans_out and runs * max(step.rows for step in steps) >= _ROWS_MIN
