"""Plans ``shortestPath(...)`` when the WHERE clause has predicates on the path.

As in Neo4j, the result is the shortest path that satisfies the predicates. A predicate on all
relationships or nodes becomes a test of each step of the search. Any other predicate turns the
pattern into ``SHORTEST 1 (p = (a)-[*]->(b) WHERE ...)``. The plain search is then tried first,
because its path often passes and listing the others is expensive.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.planner.context import Patterns, Planned, PlannerContext, Scope
from rayft.graph.cypher.planner.matching.paths import plan_selected
from rayft.graph.cypher.syntax.trees import conjuncts, judges_each, names_of_path
from rayft.graph.cypher.syntax.variables import all_of, free_variables, rename_variables


def plan_shortest(
    context: PlannerContext, plan: Plan, patterns: Patterns, where: s.Expression, scope: Scope
) -> Planned | None:
    """Plan ``shortestPath`` patterns whose path ``where`` reads. Return None if it reads none."""
    # Push as many predicates as possible into the searches. ``left`` collects the others.
    found = list(patterns)
    left = list[s.Expression]()
    for predicate in conjuncts(where):
        for place, pattern in enumerate(found):
            if (changed := _tested(context, pattern, predicate)) is not None:
                found[place], left = changed[0], left + changed[1]
                break
        else:
            left.append(predicate)
    if found != list(patterns):
        return context.plan_pattern(context, plan, tuple(found), all_of(left), scope)
    # None could be pushed. Find a search whose path they read, and plan it after other patterns.
    for path in reversed(patterns):
        path_tests = [c for c in left if path.shortest and free_variables(c) & names_of_path(path)]
        if not path_tests:
            continue
        rest = [c for c in left if c not in path_tests]
        if others := tuple(other for other in patterns if other is not path):
            path_variables = free_variables(path) - free_variables(others)
            before = all_of(c for c in rest if not free_variables(c) & path_variables)
            plan, scope = context.plan_pattern(context, plan, others, before, scope)
            rest = [c for c in rest if free_variables(c) & path_variables]
        selector = s.PathSelector(s.Literal(1), path.shortest == "all")
        steps = tuple(r if r.hops else replace(r, hops=(1, 1)) for r in path.relationships)
        path = replace(path, selector=selector, relationships=steps, where=all_of(path_tests))
        return plan_selected(context, plan, path, all_of(rest), scope)
    return None


def _tested(
    context: PlannerContext, pattern: s.PathPattern, predicate: s.Expression
) -> tuple[s.PathPattern, list[s.Expression]] | None:
    """Push an ``all(...)`` predicate down into the per-hop filter of a ``shortestPath``.

    Returns the new pattern and the predicates left to test on its first node, or None on failure.
    """
    if not isinstance(predicate, s.Quantifier) or predicate.quantifier != "all":
        return None
    # "relationships" or "nodes" if the predicate tests each of those in this path.
    list_kind = "" if pattern.shortest is None else judges_each(pattern, predicate)
    step = pattern.relationships[0] if list_kind else None
    if not isinstance(step, s.RelationshipPattern) or step.hops is None:
        return None
    if step.filter is not None and len(step.filter.variables) > 2:
        return None  # the filter reads the path so far
    test = predicate.predicate
    name = predicate.variable
    names = context.fresh("r"), context.fresh("n")
    body = rename_variables(test, {name: names[0 if list_kind == "relationships" else 1]})
    if step.filter is not None:
        before = dict(zip(step.filter.variables, names, strict=False))
        body = s.Binary("AND", rename_variables(step.filter.body, before), body)
    pattern = replace(pattern, relationships=(replace(step, filter=s.Lambda(names, body)),))
    if list_kind == "relationships":
        return pattern, []
    # A hop tests only the node that it leads to, so the path's first node needs its own test.
    first = pattern.nodes[0].variable or context.fresh("n")
    nodes = replace(pattern.nodes[0], variable=first), *pattern.nodes[1:]
    return replace(pattern, nodes=nodes), [rename_variables(test, {name: first})]
