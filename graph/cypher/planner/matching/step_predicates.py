"""A predicate on all relationships or nodes of a path is tested at each step of the path.

With ``WHERE all(r IN relationships(p) WHERE r.open)`` no trail is followed beyond a relationship
that fails. And the predicate no longer needs the path, so ``rules/reach.py`` may apply. In the same
way ``WHERE length(p) <= $depth`` ends the trails, since a pattern's bounds cannot be parameters.
"""

from __future__ import annotations

from collections.abc import Iterable

from rayft.graph.cypher.algebra.effects import is_random_condition
from rayft.graph.cypher.plan import EDGE, FROM, STEP
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph, Predicate
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    FunctionCall,
    ListLiteral,
    Literal,
    Parameter,
    Quantifier,
    Unary,
    Variable,
)
from rayft.graph.cypher.syntax.variables import (
    all_of,
    free_variables,
    has_pattern,
    rename_variables,
)

__all__ = ["length_bound", "move_into_steps"]


def move_into_steps(
    graph: PatternGraph, edge: Edge, others: Iterable[Edge], bound: set[str]
) -> None:
    """Add to the test of ``edge`` what the graph's predicates ask of each of its steps.

    A predicate leaves the graph when all parts of variable length in its path have the test. What
    it asks of the path's other nodes or relationships takes its place.
    """
    repeated = {each.variable for each in (edge, *others) if each.many}
    left: list[Predicate] = []
    for predicate in graph.predicates:
        each = predicate.expression
        if not isinstance(each, Quantifier) or each.quantifier not in ("all", "none"):
            left.append(predicate)
            continue
        needs = free_variables(each.predicate) - {each.variable}
        found = _elements(graph, edge, each, repeated)
        if found is None or not needs <= bound or has_pattern(each) or is_random_condition(each):
            left.append(predicate)
            continue
        column, parts, singles = found
        test = rename_variables(each.predicate, {each.variable: column})
        test = test if each.quantifier == "all" else Unary("NOT", test)
        edge.test = all_of([test] if edge.test is None else [edge.test, test])
        predicate.tested.add(edge.variable)
        if not parts <= predicate.tested:
            left.append(predicate)
            continue
        for name in singles:
            one = ListLiteral((Variable(name),))
            alone = Quantifier(each.quantifier, each.variable, one, each.predicate)
            left.append(Predicate(alone, needs | {name}))
    graph.predicates = left


def length_bound(graph: PatternGraph, edge: Edge) -> tuple[Expression, bool] | None:
    """A parameter that the length of ``edge`` must stay below, and whether it may be equal."""
    lengths = [FunctionCall("size", (Variable(edge.variable),))]
    paths = [name for name, _, edges in graph.paths if edge.variable in edges]
    lengths += [FunctionCall("length", (Variable(name),)) for name in paths]
    for predicate in graph.predicates:
        test = predicate.expression
        if not isinstance(test, Binary) or test.operator not in ("<", "<=", "="):
            continue
        if test.left in lengths and isinstance(test.right, (Literal, Parameter)):
            return test.right, test.operator != "<"
    return None


def _elements(
    graph: PatternGraph, edge: Edge, each: Quantifier, repeated: set[str]
) -> tuple[str, set[str], list[str]] | None:
    """Where the elements of a quantifier's list come from, if some are steps of ``edge``.

    Gives the column of a step that holds them, all edges of variable length that have some, and the
    variables that hold the others.
    """
    if each.source == Variable(edge.variable):
        return EDGE, {edge.variable}, []
    paths = {name: (nodes, edges) for name, nodes, edges in graph.paths if edge.variable in edges}
    for path, *names in graph.lists:
        for name, column in zip(names, (FROM, STEP), strict=True):
            if path in paths and name is not None and each.source == Variable(name):
                return column, {edge.variable}, []
    for path, (nodes, edges) in paths.items():
        parts = repeated.intersection(edges)
        if each.source == FunctionCall("relationships", (Variable(path),)):
            return EDGE, parts, [name for name in edges if name not in parts]
        if each.source == FunctionCall("nodes", (Variable(path),)):
            # A step has the node at its right end.
            after = [node for node, name in zip(nodes[1:], edges, strict=True) if name not in parts]
            return STEP, parts, [nodes[0], *after]
    return None
