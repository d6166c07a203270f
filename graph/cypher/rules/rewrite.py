"""Applies the rewrite rules of this folder to a physical plan, in a fixed order.

It runs after the planner and before the compiler. Each rule has its own module, whose docstring
usually shows a plan before (left) and after (right) the rewrite.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import bottom_up, walk
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.rules.column_lifetimes import column_lifetimes
from rayft.graph.cypher.rules.consecutive_creates import consecutive_creates
from rayft.graph.cypher.rules.count_store import count_store
from rayft.graph.cypher.rules.eager_aggregates import eager_aggregates
from rayft.graph.cypher.rules.kept_order import kept_order
from rayft.graph.cypher.rules.known_distinct import known_distinct
from rayft.graph.cypher.rules.late_paths import late_paths
from rayft.graph.cypher.rules.semi_apply import semi_apply
from rayft.graph.cypher.rules.separate_aggregates import separate_aggregates
from rayft.graph.cypher.rules.shortlist import shortlist
from rayft.graph.cypher.rules.stages import in_stages
from rayft.graph.cypher.rules.top import limit_early, top, top_below_joins
from rayft.graph.cypher.rules.values import by_value
from rayft.graph.supervision import count_work

if TYPE_CHECKING:
    from rayft.graph.cypher.rules import count_matches as counting
    from rayft.graph.cypher.rules import ends, memoize, unread_optionals
    from rayft.graph.cypher.rules import index_order as ordering
    from rayft.graph.cypher.rules import semi_join_reducers as reducers
    from rayft.graph.cypher.rules.paths import methods as paths
else:
    counting = LazyModule("rayft.graph.cypher.rules.count_matches")
    ends = LazyModule("rayft.graph.cypher.rules.ends")
    memoize = LazyModule("rayft.graph.cypher.rules.memoize")
    ordering = LazyModule("rayft.graph.cypher.rules.index_order")
    paths = LazyModule("rayft.graph.cypher.rules.paths.methods")
    reducers = LazyModule("rayft.graph.cypher.rules.semi_join_reducers")
    unread_optionals = LazyModule("rayft.graph.cypher.rules.unread_optionals")


class _Given(NamedTuple):
    """The arguments of ``rewrite_plan``."""

    names: tuple[str, ...]
    statistics: Statistics
    one_row: bool
    ordered: bool
    kinds: set[type]  # the classes of the steps in the original plan


_Rule = Callable[[p.Plan, _Given], p.Plan]


def _with_any(rule: _Rule, *kinds: type) -> _Rule:
    """Wrap a rule so that it runs only if the original plan has a step of one of these kinds."""
    return lambda plan, given: plan if given.kinds.isdisjoint(kinds) else rule(plan, given)


def _at_each_node(rule: Callable[[p.Plan], p.Plan], *kinds: type) -> _Rule:
    """Like ``_with_any``, for a rule that rewrites a single node. It is applied inputs first."""
    return _with_any(lambda plan, _: bottom_up(plan, rule), *kinds)


def _after_one_row(rule: Callable[[p.Plan], p.Plan], *kinds: type) -> _Rule:
    """Like ``_at_each_node``, for a rule that needs unique keys, and thus a single input row."""
    return _with_any(lambda plan, given: bottom_up(plan, rule) if given.one_row else plan, *kinds)


# The rules in the order in which they run. A test compares results with and without each rule.
RULES: dict[str, _Rule] = {
    "consecutive_creates": _with_any(lambda plan, _: consecutive_creates(plan), p.Create),
    "stages": lambda plan, _: in_stages(plan),  # bounds the depth, so later rules may recurse
    "semi_apply": _at_each_node(semi_apply, p.Apply, p.RollUp),
    "top": _at_each_node(top, p.Sort),
    "count_store": _at_each_node(count_store, p.Aggregation, p.RollUp),
    "by_value": _at_each_node(by_value, p.AllNodesScan, p.NodeLabelScan),
    "index_order": _with_any(
        lambda plan, given: ordering.index_order(plan, given.statistics, given.one_row),
        p.Aggregation,
        p.Sort,
    ),
    "semi_join_reducers": _with_any(
        lambda plan, given: reducers.semi_join_reducers(plan, given.statistics),
        p.Aggregation,
        p.Sort,
    ),
    "late_paths": _at_each_node(late_paths, p.BuildPath),
    "limit_early": _at_each_node(limit_early, p.Limit, p.Aggregation),
    "top_below_joins": _after_one_row(top_below_joins, p.Limit),
    "separate_aggregates": _at_each_node(separate_aggregates, p.Aggregation),
    "path_methods": _with_any(
        lambda plan, given: paths.path_methods(plan, given.one_row),
        p.Repeat,
        p.ShortestPath,
        p.VariableExpand,
    ),
    "shortlist": _at_each_node(shortlist, p.Sort),
    "column_lifetimes": lambda plan, given: column_lifetimes(plan, given.names),
    "unread_optionals": _with_any(
        lambda plan, _: unread_optionals.unread_optionals(plan), p.Optional
    ),
    "known_distinct": _after_one_row(known_distinct, p.Aggregation),
    "count_matches": _with_any(
        lambda plan, given: counting.count_matches(plan, given.statistics),
        p.Aggregation,
        p.Distinct,
        p.RollUp,
    ),
    "ends": _with_any(lambda plan, _: ends.ends(plan), p.Aggregation, p.Distinct),
    "eager_aggregates": _at_each_node(eager_aggregates, p.Aggregation),
    "memoize": _with_any(
        lambda plan, given: memoize.memoize(plan, given.names, given.statistics),
        p.Apply,
        p.Expand,
        p.Optional,
        p.RollUp,
        p.VariableExpand,
    ),
    "kept_order": lambda plan, given: kept_order(plan, given.names, given.ordered),
}
# A plan needs these rules to run, and to give its rows in the right order.
_REQUIRED = ("stages", "kept_order")


def rewrite_plan(
    plan: p.Plan,
    names: tuple[str, ...],
    statistics: Statistics,
    is_optimized: bool = True,
    one_row: bool = True,
    ordered: bool = False,
) -> p.Plan:
    """Apply the rules to a plan whose result has the columns ``names``.

    ``one_row`` says that the plan's input is a single row. That is false only for the later pieces
    of a statement with CALL IN TRANSACTIONS. ``ordered`` says that the order of several input rows
    must be kept. Without ``is_optimized``, only the required rules apply.

    Raises:
        LimitError: the plan is too deep to be run.
    """
    kinds = [*map(type, walk(plan))]
    given = _Given(names, statistics, one_row, ordered, {*kinds})
    for name in RULES if is_optimized else _REQUIRED:
        count_work(len(kinds) // len(RULES))
        plan = RULES[name](plan, given)
    return plan
