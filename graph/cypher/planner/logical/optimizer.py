"""Applies the rewrites of a logical plan in their order.

It runs after ``building.py`` and before physical planning. These rewrites, such as predicate
pushdown and column pruning, need no row estimates.
"""

from collections.abc import Sequence

from rayft.graph.cypher.algebra.types import Types
from rayft.graph.cypher.planner.logical.joins import (
    equated,
    inline_constants,
    join_across_projections,
    unify_nodes,
    unnest_subqueries,
)
from rayft.graph.cypher.planner.logical.operators import (
    DependentJoin,
    Grouping,
    LogicalOperator,
    Mutation,
    PatternJoin,
    Projecting,
)
from rayft.graph.cypher.planner.logical.pruning import prune
from rayft.graph.cypher.planner.logical.pushdown import push_down_predicates
from rayft.graph.cypher.syntax.variables import Names, has_pattern

# A pipeline with more operators gets only predicate pushdown, so that planning takes linear time.
_OPERATORS_MAX = 192  # tuning only; tests vary it from 32 to 1
# Most small statements have these operators after a single MATCH, and need no rewrite.
_PLAIN_RESULTS = ([Projecting], [Grouping], [Mutation], [Mutation, Projecting])


def optimized(
    operators: Sequence[LogicalOperator], needed: Names, types: Types
) -> list[LogicalOperator]:
    """Rewrite a pipeline, preserving its effects and the values of the ``needed`` variables."""
    plan = [*operators]
    if not _may_gain(plan, needed):
        return plan
    if len(plan) > _OPERATORS_MAX:
        return push_down_predicates(plan, types)
    plan = pruned = prune(inline_constants(unnest_subqueries(plan, types)), needed, types)
    plan = unify_nodes(push_down_predicates(plan, types), types)
    if plan != pruned:  # a predicate that has moved may have been the last reader of an item
        plan = pruned = prune(plan, needed, types)
    plan = join_across_projections(plan, types)
    return plan if plan == pruned else prune(plan, needed, types)


def _has_unread_items(last: LogicalOperator, needed: Names) -> bool:
    match last:
        case Projecting(items) | Grouping(_, items):
            return not needed.issuperset(dict(items))
    return False


def _may_gain(plan: list[LogicalOperator], needed: Names) -> bool:
    """Whether any rewrite could apply. This quick test saves time for small statements."""
    if len(plan) <= 1:  # a single subquery may be the body of IN TRANSACTIONS, and must stay one
        return DependentJoin not in map(type, plan)
    if type(first := plan[0]) is PatternJoin and not any(map(equated, first.predicates)):
        rest = [type(operator) for operator in plan[1:]]
        if rest in _PLAIN_RESULTS and not _has_unread_items(plan[-1], needed):
            return False
    has_join = any(isinstance(operator, (DependentJoin, PatternJoin)) for operator in plan)
    return has_join or has_pattern(tuple(each for each in plan if not each.has_effects))
