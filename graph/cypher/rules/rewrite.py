"""The order in which plan rewrites run."""

from __future__ import annotations

from collections.abc import Callable

from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.rules.columns import prune_columns
from rayft.graph.cypher.rules.consecutive_creates import consecutive_creates
from rayft.graph.cypher.rules.count_store import count_store
from rayft.graph.cypher.rules.degrees import degrees
from rayft.graph.cypher.rules.ends import ends
from rayft.graph.cypher.rules.index_order import index_order
from rayft.graph.cypher.rules.least_lengths import least_lengths
from rayft.graph.cypher.rules.reach import reach
from rayft.graph.cypher.rules.row_order import row_order
from rayft.graph.cypher.rules.semi_apply import semi_apply
from rayft.graph.cypher.rules.stages import in_stages
from rayft.graph.cypher.rules.top import limit_early, top
from rayft.graph.cypher.rules.values import by_value
from rayft.graph.cypher.rules.walk import bottom_up

__all__ = ["rewrite_plan"]

# Each looks at one node whose inputs have been rewritten already.
_RULES: tuple[Callable[[Plan], Plan], ...] = (
    semi_apply,
    top,
    count_store,
    row_order,
    by_value,
    least_lengths,
)


def rewrite_plan(
    plan: Plan, names: tuple[str, ...], statistics: Statistics, one_row: bool = True
) -> Plan:
    """The plan after all rewrites; ``names``: the result's columns.

    ``one_row``: whether the plan begins with a single row, as all but pieces of a statement do.

    Raises:
        LimitError: the plan is too large or too deep to be run.
    """
    # The rules after this one may recurse over the plan.
    plan = in_stages(bottom_up(plan, consecutive_creates))
    for rule in _RULES:
        plan = bottom_up(plan, rule)
    plan = bottom_up(index_order(plan, statistics, one_row), limit_early)
    return bottom_up(ends(reach(prune_columns(plan, names))), degrees)
