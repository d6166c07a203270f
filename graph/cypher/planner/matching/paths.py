"""Plans paths with a selector, such as ``SHORTEST 2 GROUPS (a) ((x)-->(y)-->(z))+ (b)``.

If the path is one repeated step, the solver plans a search. For any other path, an inner plan lists
the paths between its two end nodes, and the shortest are selected. The end nodes are found first,
with the predicates that read only them. That does not change the selection, which is made for each
pair of ends. The other predicates are tested afterwards.
"""

from dataclasses import replace
from math import inf

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import Types
from rayft.graph.cypher.binder.unrolling import repetition
from rayft.graph.cypher.plan import Argument, Plan, SelectPaths
from rayft.graph.cypher.planner.context import Planned, PlannerContext, Scope
from rayft.graph.cypher.planner.matching.automaton import automaton_of
from rayft.graph.cypher.planner.matching.pattern_graph import judged_by_steps, own_tests
from rayft.graph.cypher.planner.matching.remainders import (
    is_repeatable,
)
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, free_variables, has_pattern


def finds_ends_first(pattern: s.PathPattern, where: s.Expression | None, scope: Scope) -> bool:
    """Whether a path with a selector needs ``plan_selected``, which binds its end nodes first."""
    assert pattern.selector is not None
    if not is_one_search(pattern):
        return True
    _, least, _ = repetition(pattern.relationships[0])
    wants_one_shortest = pattern.selector.count == s.Literal(1) and least <= 1
    inside = free_variables(pattern.relationships) | {pattern.variable}
    reads_path = any(name not in scope for name in free_variables(pattern.nodes) & inside)
    return not wants_one_shortest and not reads_path and _has_open_end(pattern, where, scope)


def _has_open_end(pattern: s.PathPattern, where: s.Expression | None, scope: Scope) -> bool:
    """Whether an end node of a path is unbound, and could be any node with its labels.

    Such a node has no property map, no inline WHERE, and no ``=`` or IN test in ``where``.
    """
    equal = [c for c in conjuncts(where) if isinstance(c, s.Binary) and c.operator in ("=", "IN")]
    named = scope.keys() | free_variables(tuple(equal))
    return any(
        end.variable not in named and end.properties is None and end.where is None
        for end in (pattern.nodes[0], pattern.nodes[-1])
    )


def any_steps(pattern: s.PathPattern) -> s.RelationshipPattern:
    """A variable-length relationship that matches a superset of a pattern's paths."""
    parts = [*map(repetition, pattern.relationships)]
    singles = [single for once, _, _ in parts for single in once.singles]
    longest = sum(inf if most is None else most * len(once.singles) for once, _, most in parts)
    is_typed = all(single.types for single in singles)
    types = sorted({name for single in singles for name in single.types if is_typed})
    directions = {single.direction for single in singles}
    direction = directions.pop() if len(directions) == 1 else s.Direction.BOTH
    hops = 0, None if longest == inf else int(longest)
    return s.RelationshipPattern(None, tuple(types), direction, None, hops)


def is_one_search(pattern: s.PathPattern) -> bool:
    """Whether a path with a selector repeats one relationship, and has no whole-path predicate."""
    if pattern.where is not None or len(pattern.relationships) != 1 or pattern.mode is not None:
        return False
    step = pattern.relationships[0]
    if isinstance(step, s.QuantifiedPath):
        return judged_by_steps(step.path)
    if step.filter is not None and len(step.filter.variables) > 2:
        return False  # a bidirectional search cannot give the filter the path so far
    return step.hops is not None and step.search is None and not has_pattern(step)


def plan_selected(
    context: PlannerContext,
    plan: Plan,
    path: s.PathPattern,
    where: s.Expression | None,
    scope: Scope,
) -> Planned:
    """Plan a path with a selector, and a predicate, on top of a plan.

    If the path is also a ``shortestPath``, that search is tried first.
    """
    assert path.selector is not None
    nodes = [replace(node, variable=node.variable or context.fresh("n")) for node in path.nodes]
    first, last = nodes[0], nodes[-1]
    ends = str(first.variable), str(last.variable)
    inside = {*free_variables(path), path.variable}.difference(scope, ends)
    end_tests = [c for c in conjuncts(where) if not free_variables(c) & inside]
    later_tests = [c for c in conjuncts(where) if free_variables(c) & inside]
    types = {**context.types_of(scope), **dict.fromkeys(ends, NODE)}
    (first, own), (last, more) = (_without_fallible(end, types, inside) for end in (first, last))
    end_tests = [*own, *more, *end_tests]
    # An error may only be raised for end nodes that have a path. So predicates that can fail run
    # under TRY before the search, and again after it.
    postponed = [test for test in end_tests if _is_postponed(test, types)]
    end_tests = [s.Unary("TRY", test) if test in postponed else test for test in end_tests]
    later_tests = postponed + later_tests
    # First bind the two ends. If one could be any node, a search finds only the reachable ones.
    end_patterns = tuple(s.PathPattern(None, (end,), ()) for end in (first, last))
    if ends[0] != ends[1] and _has_open_end(path, where, scope):
        end_patterns = (s.PathPattern(None, (first, last), (any_steps(path),), shortest="one"),)
    plan, scope = context.plan_pattern(context, plan, end_patterns, all_of(end_tests), scope)
    # Then plan the path between the bound ends, whose conditions have been tested already.
    nodes[0], nodes[-1] = (s.NodePattern(end, (), None) for end in ends)
    between = replace(path, nodes=tuple(nodes))
    if is_one_search(path):
        return context.plan_pattern(context, plan, (between,), all_of(later_tests), scope)
    name = path.variable or context.fresh("p")
    row = context.fresh("row")
    between = replace(between, variable=name, selector=None, where=None)
    inner_scope = {**scope, row: None}
    without_search = replace(between, shortest=None)
    quick = None
    inner, path_scope = context.plan_pattern(
        context, Argument(), (without_search,), path.where, inner_scope
    )
    if path.shortest is not None:
        quick, quick_scope = context.plan_pattern(
            context, Argument(), (between,), None, inner_scope
        )
        quick = context.filtered(quick, conjuncts(path.where), quick_scope)
        path_scope = {each: kind for each, kind in path_scope.items() if each in quick_scope}
    added_scope = {each: kind for each, kind in path_scope.items() if each not in inner_scope}
    count = path.selector.count
    groups = path.selector.groups
    parts = _repeated_parts(path)
    plan = SelectPaths(
        plan, inner, row, name, count, groups, tuple(added_scope), parts, quick, ends
    )
    plan = replace(plan, automaton=automaton_of(path, scope), rows=plan.input.rows)
    return context.filtered(plan, later_tests, scope | added_scope), scope | added_scope


def _is_postponed(test: s.Expression, types: Types) -> bool:
    """Whether a predicate can fail, and may be tested a second time after the search."""
    return predicate_can_fail(test, types) and is_repeatable(test)


def _without_fallible(
    end: s.NodePattern, types: Types, inside: set[str | None]
) -> tuple[s.NodePattern, list[s.Expression]]:
    """Split a path's end node into a bare node and its conditions, if one of those can fail.

    A node whose conditions read the path's inner variables (``inside``) is returned unchanged.
    """
    own = own_tests(replace(end, labels=()), str(end.variable))
    tests = [each for test in own for each in conjuncts(test)]
    if free_variables(end) & inside or not any(_is_postponed(test, types) for test in tests):
        return end, []
    return s.NodePattern(end.variable, end.labels, None), tests


def _repeated_parts(pattern: s.PathPattern) -> tuple[tuple[int, int], ...]:
    """For each repeated part, return (hops per repetition, minimum hops of all other parts)."""
    # Leave out searches such as *BFS: no length limit applies to them, and they may match 0 hops.
    listed = [
        step
        for step in pattern.relationships
        if isinstance(step, s.QuantifiedPath) or not step.search
    ]
    repeated = [repetition(step) for step in listed if step.hops is not None]
    # For each repeated part: its hops per repetition, and its own minimum number of hops.
    parts = [(len(once.singles), len(once.singles) * least) for once, least, _ in repeated]
    total = len(listed) - len(parts) + sum(least for _, least in parts)
    return tuple((width, total - least) for width, least in parts)
