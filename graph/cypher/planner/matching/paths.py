"""Planning of selected paths: ``SHORTEST 2 GROUPS (a) ((x)-->(y)-->(z))+ (b)``.

Where the path is one repeated step, the solver makes a search of it. Any other path is found by its
own plan between its two nodes, and the shortest are taken of what that plan gives. The nodes are
found first, with all that the clause says of them alone: that changes no selection, since paths are
only compared if they have the same ends. What it says of the rest is tested afterwards.
An end that may be any node is looked for only among those that a search from the other one reaches.
"""

from __future__ import annotations

from dataclasses import replace
from math import inf

from rayft.graph.cypher.plan import Argument, Plan, Repeat, SelectPaths, ShortestPath
from rayft.graph.cypher.planner.context import PlannerContext, Scope
from rayft.graph.cypher.planner.matching.automaton import automaton_of
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, judged_by_steps
from rayft.graph.cypher.syntax import (
    Binary,
    Direction,
    Expression,
    Literal,
    NodePattern,
    PathPattern,
    QuantifiedPath,
    RelationshipPattern,
)
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, free_variables, has_pattern
from rayft.graph.values.vector import Kind

__all__ = ["finds_ends_first", "plan_selected", "repeat_plan", "repeated_edge", "search_plan"]


def finds_ends_first(pattern: PathPattern, where: Expression | None, scope: Scope) -> bool:
    """Whether a selected path is for ``plan_selected``, and not for the solver of patterns."""
    assert pattern.selector is not None
    if not is_one_search(pattern):
        return True
    hops = pattern.relationships[0].hops
    assert hops is not None
    is_plain = pattern.selector.count == Literal(1) and (hops[0] or 0) <= 1
    inside = free_variables(pattern.relationships) | {pattern.variable}
    reads_path = any(name not in scope for name in free_variables(pattern.nodes) & inside)
    return not is_plain and not reads_path and _has_open_end(pattern, where, scope)


def _has_open_end(pattern: PathPattern, where: Expression | None, scope: Scope) -> bool:
    """Whether one end of a path is not bound, and no condition names the nodes that it may be."""
    equal = [c for c in conjuncts(where) if isinstance(c, Binary) and c.operator in ("=", "IN")]
    named = scope.keys() | free_variables(tuple(equal))
    return any(
        end.variable not in named and end.properties is None and end.where is None
        for end in (pattern.nodes[0], pattern.nodes[-1])
    )


def _any_steps(pattern: PathPattern) -> RelationshipPattern:
    """One relationship of variable length that connects at least the ends of a path."""
    singles: list[RelationshipPattern] = []
    longest: float = 0
    for step in pattern.relationships:
        once = step.path.singles if isinstance(step, QuantifiedPath) else (step,)
        times = 1 if step.hops is None else step.hops[1]
        singles += once
        longest += inf if times is None else times * len(once)
    types = {name for single in singles for name in single.types}
    directions = {single.direction for single in singles}
    return RelationshipPattern(
        None,
        tuple(sorted(types)) if all(single.types for single in singles) else (),
        directions.pop() if len(directions) == 1 else Direction.BOTH,
        None,
        (0, None if longest == inf else int(longest)),
    )


def is_one_search(pattern: PathPattern) -> bool:
    """Whether a selected path is a single step repeated, with no predicate on the whole."""
    if pattern.where is not None or len(pattern.relationships) != 1 or pattern.mode is not None:
        return False
    step = pattern.relationships[0]
    if isinstance(step, QuantifiedPath):
        return judged_by_steps(step.path)
    if step.filter is not None and len(step.filter.variables) > 2:
        return False  # it looks at the way so far, which a search from both ends does not know
    return step.hops is not None and step.search is None and not has_pattern(step)


def repeated_edge(context: PlannerContext, step: QuantifiedPath, left: str, right: str) -> Edge:
    """A quantified path that takes a plan of its own for each repetition."""
    path = context.named(step.path)
    types = {name for single in path.singles for name in single.types}
    if any(not single.types for single in path.singles):
        types = set()
    edge = Edge(context.fresh("r"), left, right, tuple(sorted(types)), Direction.BOTH, step.hops)
    edge.group = replace(step, path=path)
    return edge


def search_plan(
    plan: Plan, edge: Edge, bound: tuple[bool, bool], distinct: tuple[str, ...], rows: float
) -> Plan:
    """The plan of an edge of which some paths are wanted and not all."""
    selector = edge.selector
    return ShortestPath(
        plan,
        edge.left,
        edge.right,
        edge.variable,
        edge.path,
        edge.types,
        edge.direction,
        edge.minimum,
        edge.maximum,
        bound,
        edge.every,
        edge.test,
        edge.weight,
        edge.totals[0] if edge.totals else None,
        distinct,
        None if selector is None else selector.count,
        rows=rows,
    )


def repeat_plan(
    context: PlannerContext,
    plan: Plan,
    edge: Edge,
    outer: Scope,
    bound: tuple[bool, bool],
    distinct: tuple[str, ...],
    rows: float,
) -> Plan:
    """The plan of a repeated path, walked from an end that is bound; ``outer``: as the clause
    found it."""
    assert edge.group is not None
    path, reverse = edge.group.path, not bound[0]
    nodes = [str(node.variable) for node in path.nodes]
    begin, end = (nodes[-1], nodes[0]) if reverse else (nodes[0], nodes[-1])
    row = context.fresh("row")
    scope: Scope = {**outer, row: None, begin: Kind.NODE}
    inner, _ = context.plan_pattern(context, Argument(), (path,), None, scope)
    return Repeat(
        plan,
        inner,
        row,
        edge.right if reverse else edge.left,
        edge.left if reverse else edge.right,
        begin,
        end,
        tuple(str(single.variable) for single in path.singles),
        edge.lists,
        edge.variable,
        edge.minimum,
        edge.maximum,
        all(bound),
        reverse,
        distinct,
        edge.mode,
        rows=rows,
    )


def plan_selected(
    context: PlannerContext,
    plan: Plan,
    pattern: PathPattern,
    where: Expression | None,
    scope: Scope,
    search: str | None = None,
) -> tuple[Plan, Scope]:
    """Plan a path with a selector, and a predicate, on top of a plan.

    ``search``: the kind of ``shortestPath`` that may find the path at once.
    """
    assert pattern.selector is not None
    first, last = _named(context, pattern.nodes[0]), _named(context, pattern.nodes[-1])
    if len(pattern.nodes) == 1:
        last = first
    ends = {first.variable, last.variable}
    inside = {name for name in (*free_variables(pattern), pattern.variable) if name not in scope}
    alone = [c for c in conjuncts(where) if not (free_variables(c) & inside) - ends]
    rest = [c for c in conjuncts(where) if not any(c is done for done in alone)]
    nodes: tuple[PathPattern, ...] = PathPattern(None, (first,), ()), PathPattern(None, (last,), ())
    if first.variable != last.variable and _has_open_end(pattern, where, scope):
        nodes = (PathPattern(None, (first, last), (_any_steps(pattern),), shortest="one"),)
    plan, scope = context.plan_pattern(context, plan, nodes, all_of(alone), scope)

    bare = [NodePattern(first.variable, (), None), NodePattern(last.variable, (), None)]
    if search is None and is_one_search(pattern):
        between = replace(pattern, nodes=tuple(bare))
        return context.plan_pattern(context, plan, (between,), all_of(rest), scope)
    path, row = pattern.variable or context.fresh("p"), context.fresh("row")
    inner_pattern = replace(
        pattern,
        variable=path,
        nodes=(bare[0], *pattern.nodes[1:-1], bare[1]) if pattern.relationships else (bare[0],),
        selector=None,
        where=None,
    )
    inner, found = context.plan_pattern(
        context, Argument(), (inner_pattern,), pattern.where, {**scope, row: None}
    )
    quick = None
    if search is not None:
        quick, known = context.plan_pattern(
            context,
            Argument(),
            (replace(inner_pattern, shortest=search),),
            None,
            {**scope, row: None},
        )
        quick = context.filtered(quick, conjuncts(pattern.where), known)
        found = {name: kind for name, kind in found.items() if name in known}
    names = tuple(name for name in found if name not in scope and name != row)
    selector = pattern.selector
    plan = SelectPaths(
        plan,
        inner,
        row,
        path,
        selector.count,
        selector.groups,
        names,
        _repeated_parts(pattern),
        quick,
        (str(first.variable), str(last.variable)),
        automaton_of(pattern, scope),
        rows=plan.rows,
    )
    scope = {**scope, **{name: found[name] for name in names}}
    return context.filtered(plan, rest, scope), scope


def _repeated_parts(pattern: PathPattern) -> tuple[tuple[int, int], ...]:
    """The lengths that ``SelectPaths`` reckons with."""
    parts: list[tuple[int, int | None]] = []  # relationships of one repetition, least repetitions
    for step in pattern.relationships:
        if isinstance(step, QuantifiedPath):
            parts.append((len(step.path.relationships), step.hops[0]))
        elif step.hops is None or step.search is not None:
            parts.append((1, None))
        else:
            parts.append((1, 1 if step.hops[0] is None else step.hops[0]))
    lengths = [width * (1 if least is None else least) for width, least in parts]
    # A search is not limited, and may find a path without relationships.
    lengths = [
        0 if getattr(step, "search", None) is not None else length
        for step, length in zip(pattern.relationships, lengths, strict=True)
    ]
    return tuple(
        (width, sum(lengths) - length)
        for (width, least), length in zip(parts, lengths, strict=True)
        if least is not None
    )


def _named(context: PlannerContext, node: NodePattern) -> NodePattern:
    return node if node.variable is not None else replace(node, variable=context.fresh("n"))
