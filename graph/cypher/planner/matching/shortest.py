"""Predicates of a MATCH on the path that ``shortestPath(...)`` finds.

They say which path is wanted: the shortest of those that pass, as in Neo4j. What must hold for all
relationships or nodes of the path becomes a test of each step, and the search stays what it was.
Any other predicate makes a selected path of it, ``SHORTEST 1 (p = (a)-[*]->(b) WHERE ...)``, for
which the plain search is tried first: its path often passes, and other ways are many.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from rayft.graph.cypher.planner.context import PlannerContext
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    Lambda,
    Literal,
    PathPattern,
    PathSelector,
    Quantifier,
    RelationshipPattern,
    Unary,
)
from rayft.graph.cypher.syntax.trees import conjuncts, judges_each, names_of_path
from rayft.graph.cypher.syntax.variables import all_of, free_variables, rename_variables

__all__ = ["Filtered", "filtered_search", "with_tests_inside"]

Patterns = tuple[PathPattern, ...]


class Filtered(NamedTuple):
    """A shortest path with a predicate, split from the other patterns of its MATCH.

    ``others`` are found first, with the predicate ``before``; then ``path``, with ``after``.

    ``search``: the kind of ``shortestPath`` that it was.
    """

    others: Patterns
    before: Expression | None
    path: PathPattern
    after: Expression | None
    search: str


def with_tests_inside(
    context: PlannerContext, patterns: Patterns, where: Expression | None
) -> tuple[Patterns, Expression | None]:
    """The patterns with predicates such as ``all(r IN relationships(p) WHERE ...)`` as tests."""
    found = list(patterns)
    left: list[Expression] = []
    for predicate in conjuncts(where):
        for place, pattern in enumerate(found):
            changed = _tested(context, pattern, predicate)
            if changed is not None:
                found[place], start = changed
                left.extend(start)
                break
        else:
            left.append(predicate)
    return tuple(found), all_of(left)


def _tested(
    context: PlannerContext, pattern: PathPattern, predicate: Expression
) -> tuple[PathPattern, list[Expression]] | None:
    """The path with a predicate as the test of its steps, and what its first node must pass."""
    judged = "" if pattern.shortest is None else judges_each(pattern, predicate)
    step = pattern.relationships[0] if judged else None
    if not isinstance(step, RelationshipPattern) or step.hops is None:
        return None
    if step.filter is not None and len(step.filter.variables) > 2:
        return None  # it looks at the way so far
    assert isinstance(predicate, Quantifier)
    test, name = predicate.predicate, predicate.variable
    if predicate.quantifier == "none":
        test = Unary("NOT", test)
    names = context.fresh("r"), context.fresh("n")
    body = rename_variables(test, {name: names[0 if judged == "relationships" else 1]})
    if step.filter is not None:
        before = dict(zip(step.filter.variables, names, strict=False))
        body = Binary("AND", rename_variables(step.filter.body, before), body)
    pattern = replace(pattern, relationships=(replace(step, filter=Lambda(names, body)),))
    if judged == "relationships":
        return pattern, []
    first = pattern.nodes[0]
    if first.variable is None:
        first = replace(first, variable=context.fresh("n"))
        pattern = replace(pattern, nodes=(first, *pattern.nodes[1:]))
    return pattern, [rename_variables(test, {name: str(first.variable)})]


def filtered_search(patterns: Patterns, where: Expression | None) -> Filtered | None:
    """The last shortest path on which a predicate is left, apart from the other patterns."""
    predicates = conjuncts(where)
    for pattern in reversed(patterns):
        if pattern.shortest is None:
            continue
        inside = [c for c in predicates if free_variables(c) & names_of_path(pattern)]
        if not inside:
            continue
        rest = [c for c in predicates if not any(c is taken for taken in inside)]
        others = tuple(other for other in patterns if other is not pattern)
        mine = free_variables(pattern) - free_variables(others)
        before = [c for c in rest if others and not free_variables(c) & mine]
        after = [c for c in rest if not any(c is done for done in before)]
        selector = PathSelector(Literal(1), pattern.shortest == "all")
        steps = tuple(
            replace(step, hops=(1, 1))
            if isinstance(step, RelationshipPattern) and step.hops is None
            else step
            for step in pattern.relationships
        )
        path = replace(
            pattern, shortest=None, selector=selector, relationships=steps, where=all_of(inside)
        )
        return Filtered(others, all_of(before), path, all_of(after), pattern.shortest)
    return None
