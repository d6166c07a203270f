"""The order in which plan rewrites run."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.rules.columns import prune_columns
from rayft.graph.cypher.rules.consecutive_creates import consecutive_creates
from rayft.graph.cypher.rules.count_matches import count_matches
from rayft.graph.cypher.rules.count_store import count_store
from rayft.graph.cypher.rules.ends import ends
from rayft.graph.cypher.rules.index_order import index_order
from rayft.graph.cypher.rules.late_paths import late_paths
from rayft.graph.cypher.rules.least_lengths import least_lengths
from rayft.graph.cypher.rules.reach import reach
from rayft.graph.cypher.rules.row_order import row_order
from rayft.graph.cypher.rules.semi_apply import semi_apply
from rayft.graph.cypher.rules.separate_aggregates import separate_aggregates
from rayft.graph.cypher.rules.stages import in_stages
from rayft.graph.cypher.rules.top import limit_early, top
from rayft.graph.cypher.rules.values import by_value
from rayft.graph.cypher.rules.walk import bottom_up

__all__ = ["RULES", "rewrite_plan"]


class _Given(NamedTuple):
    """The arguments of ``rewrite_plan``."""

    names: tuple[str, ...]
    statistics: Statistics
    one_row: bool


_Rule = Callable[[Plan, _Given], Plan]


def _at_each_node(rule: Callable[[Plan], Plan]) -> _Rule:
    return lambda plan, _: bottom_up(plan, rule)


# A test runs statements with and without each of these.
RULES: dict[str, _Rule] = {
    "consecutive_creates": _at_each_node(consecutive_creates),
    "stages": lambda plan, _: in_stages(plan),  # the rules after this one may recurse
    "semi_apply": _at_each_node(semi_apply),
    "top": _at_each_node(top),
    "count_store": _at_each_node(count_store),
    "row_order": _at_each_node(row_order),
    "by_value": _at_each_node(by_value),
    "least_lengths": _at_each_node(least_lengths),
    "index_order": lambda plan, given: index_order(plan, given.statistics, given.one_row),
    "late_paths": _at_each_node(late_paths),
    "limit_early": _at_each_node(limit_early),
    "separate_aggregates": _at_each_node(separate_aggregates),
    "prune_columns": lambda plan, given: prune_columns(plan, given.names),
    "reach": lambda plan, _: reach(plan),
    "count_matches": lambda plan, given: count_matches(plan, given.statistics),
    "ends": lambda plan, _: ends(plan),
}


def rewrite_plan(
    plan: Plan, names: tuple[str, ...], statistics: Statistics, one_row: bool = True
) -> Plan:
    """The plan after all rewrites; ``names``: the result's columns.

    ``one_row``: whether the plan begins with a single row, as all but pieces of a statement do.

    Raises:
        LimitError: the plan is too large or too deep to be run.
    """
    given = _Given(names, statistics, one_row)
    for rule in RULES.values():
        plan = rule(plan, given)
    return plan
