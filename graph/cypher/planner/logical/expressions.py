"""Expressions and patterns in their plainest form. A list that is only counted is not made.

    size(collect(x))                                 count(x)
    size([x IN collect(n) WHERE x.ok])               count(CASE WHEN n.ok THEN n END)
    size([(a)-->(b) | b.name])                       COUNT { (a)-->(b) }
    isEmpty([(a)-->(b) | b])                         COUNT { (a)-->(b) } = 0
    size(COLLECT { ... })                            COUNT { ... }
    EXISTS { MATCH (a)-->(b) RETURN b }              EXISTS { (a)-->(b) }
    WHERE any(x IN [(a)-->(b) | b] WHERE x.ok)       WHERE EXISTS { (a)-->(b) WHERE b.ok }
    (a)-[:R*2]->(b)                                  (a)-[:R]->()-[:R]->(b)

What is left out must be total.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import is_total_match, type_of
from rayft.graph.cypher.algebra.relations import Operation, is_map
from rayft.graph.cypher.algebra.types import ANY, ENTITIES, Types, pattern_types
from rayft.graph.cypher.planner.logical.names import mentioned, substituted
from rayft.graph.cypher.planner.matching.pattern_graph import ANY_NODE, repetition
from rayft.graph.cypher.syntax.trees import bound_variables, conjuncts
from rayft.graph.cypher.syntax.variables import (
    all_of,
    descendants,
    free_variables,
    has_pattern,
    rewrite,
)

__all__ = ["counted", "may_simplify", "simplified"]

# Longer chains stay whole, since a search finds their ends sooner.
_UNROLLED_HOPS_MAX = 3
_BEGINNINGS = frozenset((s.CountSubquery, s.ExistsSubquery, s.QuantifiedPath, s.Quantifier))


def simplified(operation: Operation, *, unrolls: bool) -> Any:
    """A clause with the plain form of each expression and pattern."""
    clause, before, after = operation
    if not may_simplify(clause):
        return clause
    # ORDER BY must still equal an item, so both get the same form, whichever columns they see.
    types = {**before.columns}
    types |= {n: kind if types.get(n, kind) == kind else ANY for n, kind in after.columns.items()}

    def visit(node: Any) -> Any:
        found: Any = None
        if isinstance(node, s.FunctionCall):
            found = counted(node, types)
        elif isinstance(node, s.PathPattern) and unrolls:
            found = _unrolled(node)
        elif isinstance(node, (s.CountSubquery, s.ExistsSubquery)):
            found = _as_pattern(node, types)
        elif isinstance(node, s.Query) or any(name in types for name in bound_variables(node)):
            return node
        return found and rewrite(found, visit)

    if isinstance(clause, s.Match):
        tests = conjuncts(clause.where)
        if (plain := [_as_existence(test, types) or test for test in tests]) != tests:
            clause = replace(clause, where=all_of(plain))
    return rewrite(clause, visit)


def may_simplify(tree: Any) -> bool:
    """Whether a tree has a part that one of the forms above begins with."""
    return any(
        type(node) in _BEGINNINGS
        or (type(node) is s.RelationshipPattern and node.hops)
        or (type(node) is s.FunctionCall and node.name in ("isempty", "size"))
        for node in descendants(tree)
    )


def counted(call: s.FunctionCall, types: Types) -> s.Expression | None:
    """The count that equals the ``size`` of a list, or its test for ``isEmpty``, if any."""
    if call.name == "isempty" and (size := counted(replace(call, name="size"), types)):
        return s.Binary("=", size, s.Literal(0)) if type_of(call.arguments[0], types) else None
    match call.arguments[0] if call.name == "size" and len(call.arguments) == 1 else None:
        case s.FunctionCall(name="collect") as listed:
            return replace(listed, name="count")
        case s.CollectSubquery(query=query):
            return s.CountSubquery(query)
        case s.PatternComprehension(pattern, test, value):
            is_total = type_of(value, {**pattern_types((pattern,)), **types})
            return s.PatternCount((pattern,), test) if is_total else None
        case s.ListComprehension(name, s.FunctionCall("collect", (value,), once), test) as each:
            if test is None or free_variables(test) != {name} or has_pattern(each):
                return None
            if type_of(each, types) and (not once or type_of(value, types) in ENTITIES):
                passes = substituted(test, {name: value})
                chosen = s.Case(None, ((passes, value),), None)
                return s.FunctionCall("count", (chosen,), once) if passes else None
    return None


def _as_pattern(node: s.CountSubquery | s.ExistsSubquery, types: Types) -> s.Expression | None:
    match [part.clauses for part in node.query.parts]:
        case [(s.Match(patterns, where, False), s.Return(projection))] if is_map(projection):
            inside = {**pattern_types(patterns), **types}
            if all(type_of(item.expression, inside) for item in projection.items):
                if isinstance(node, s.CountSubquery):
                    return s.PatternCount(patterns, where)
                return s.PatternPredicate(patterns, where, "subquery")
    return None


def _as_existence(test: s.Expression, types: Types) -> s.Expression | None:
    """The same condition for a WHERE, in which null is as good as false."""
    match test:
        case s.Quantifier("any", name, s.PatternComprehension(pattern, where, value), passes):
            is_total = type_of(test, types) and not has_pattern(passes)
            if is_total and (own := substituted(passes, {name: value})):
                return s.PatternPredicate((pattern,), all_of([*conjuncts(where), own]), "subquery")
        case s.Binary("=", s.FunctionCall("size", (s.ListComprehension() as kept,)), zero):
            is_total = type_of(kept, types) and not has_pattern(kept)
            if zero == s.Literal(0) and kept.predicate and is_total:
                holds = s.Binary("AND", kept.predicate, s.IsNull(kept.predicate, True))
                return s.Quantifier("none", kept.variable, kept.source, holds)
    return None


def _unrolled(path: s.PathPattern) -> s.PathPattern | None:
    """A path with the first part that it repeats a fixed number of times written out."""
    # A condition on a named path may prune it while it grows, which needs the repetition.
    if path.variable or path.shortest or path.selector or path.mode:
        return None
    for at, step in enumerate(path.relationships):
        if step.hops is None or not (times := step.hops[0]) or times != step.hops[1]:
            continue
        once = repetition(step)[0]
        is_short = times <= _UNROLLED_HOPS_MAX and once.nodes[0] == once.nodes[-1] == ANY_NODE
        if is_short and not mentioned(once) and is_total_match((once,), None, {}):
            nodes = (*path.nodes[: at + 1], *(once.nodes[1:] * times)[:-1], *path.nodes[at + 1 :])
            before, after = path.relationships[:at], path.relationships[at + 1 :]
            return replace(
                path, nodes=nodes, relationships=before + once.relationships * times + after
            )
    return None
