"""Semi-joins as access paths: finds a node from the other end of an EXISTS pattern.

``MATCH (p:Post) WHERE EXISTS { (p)<-[:WROTE]-(:User {id: $id}) }`` is how GraphQL libraries filter
by a relationship. As a filter, the predicate is tested for every post. Planned on its own, with
``p`` unbound, the pattern begins at the user and finds the few posts that can pass. The predicate
still runs as a filter.

An OR of such predicates becomes the union of the access paths of its branches.
"""

from dataclasses import replace
from operator import itemgetter

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan import Argument, Distinct, Filter
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner.access_paths.access import node_access
from rayft.graph.cypher.planner.access_paths.conditions import Conditions
from rayft.graph.cypher.planner.access_paths.disjunctions import union_of
from rayft.graph.cypher.planner.access_paths.indexes import AccessPath
from rayft.graph.cypher.planner.access_paths.predicates import factors
from rayft.graph.cypher.planner.context import PlannerContext, Scope
from rayft.graph.cypher.planner.subqueries import applied
from rayft.graph.cypher.syntax.trees import conjuncts, junction_operands
from rayft.graph.cypher.syntax.variables import all_of, has_pattern
from rayft.graph.values.vector import Kind

# The maximum number of branches of an OR, since each of them is planned twice.
_BRANCHES_MAX = 8


def through_pattern(
    context: PlannerContext, variable: str, labels: set[str], predicate: s.Expression, scope: Scope
) -> tuple[AccessPath, float] | None:
    """The access path to a node through the pattern of a predicate, and its cost in rows.

    ``scope``: the other variables of the predicate, which are bound.
    """
    branches = junction_operands(predicate, "OR")
    if len(branches) > _BRANCHES_MAX or not has_pattern(predicate) or is_random(predicate):
        return None
    if len(branches) == 1:
        return _through_one(context, variable, labels, predicate, scope)
    # For each branch, its cheapest access path with the cost. Each branch must have one.
    ways: list[tuple[AccessPath, float]] = []
    for branch in branches:
        tests = factors(branch)
        direct = node_access(Conditions(variable, tests, set(scope)), labels, context.statistics)
        through_patterns = [_through_one(context, variable, labels, test, scope) for test in tests]
        candidates = [
            way
            for way in (*through_patterns, (direct, direct.rows) if direct.seek else None)
            if way is not None
        ]
        if not candidates:
            return None
        ways.append(min(candidates, key=itemgetter(1)))
    return replace(union_of([way for way, _ in ways]), consumed=()), sum(map(itemgetter(1), ways))


def _through_one(
    context: PlannerContext, variable: str, labels: set[str], predicate: s.Expression, scope: Scope
) -> tuple[AccessPath, float] | None:
    """Like ``through_pattern``, for a predicate that is not an OR."""
    match predicate if not context.in_semi_join else None:
        case s.PatternPredicate(patterns, where):
            pass
        case s.Quantifier("any" | "single", _, s.PatternComprehension(pattern, where)):
            patterns = (pattern,)
        case _:
            return None
    if any(path.selector is not None or path.shortest is not None for path in patterns):
        return None
    if all(node.variable != variable for path in patterns for node in path.nodes):
        return None
    tests = [s.HasLabels(s.Variable(variable), (label,)) for label in sorted(labels)]
    # The pattern is planned a second time for the filter. Nested patterns get no semi-join, or
    # planning time would double with each level.
    context.in_semi_join = True
    inner, _ = context.plan_pattern(
        context, Argument(), patterns, all_of([*tests, *conjuncts(where)]), scope
    )
    context.in_semi_join = False
    distinct_nodes = Distinct(inner, (variable,), rows=inner.rows)
    leaf = applied(context, Argument(), distinct_nodes, scope, {variable: Kind.NODE})
    leaf = replace(leaf, is_access_path=True)
    work = sum(step.rows for step in walk(inner) if not isinstance(step, Filter))
    return AccessPath(variable, inner.rows, True, (), leaf), work
