"""Patterns that a query spreads over several clauses come together, so that they are planned whole.

Each function gets the last operations so far, and gives the clauses that replace them, or None.
Whatever then runs for other rows than before must be total.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import is_total_match, type_of
from rayft.graph.cypher.algebra.relations import (
    Items,
    Operation,
    Relation,
    imports_of,
    is_map,
    items_of,
    may_fail,
    projecting,
    relation_behind,
)
from rayft.graph.cypher.algebra.types import NODE, pattern_types
from rayft.graph.cypher.planner.logical.names import Fresh, mentioned, substituted
from rayft.graph.cypher.planner.matching.matches import may_join
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, has_pattern, takes_all

__all__ = [
    "across_projection",
    "equated",
    "one_projection",
    "same_nodes",
    "unnested",
    "with_constants",
    "without_projection",
]


def with_constants(fresh: Fresh, last: Operation) -> list[Any] | None:
    """A pattern does not depend on a column that is constant.

    ``WITH $a AS x MATCH (n) WHERE n.k > x`` is ``WITH $a AS x MATCH (n) WHERE n.k > $a``.
    """
    if not last.before.constants:
        return None
    found = substituted(last.clause, last.before.constants)
    return None if found is None or found is last.clause else [found]


def same_nodes(fresh: Fresh, last: Operation) -> list[Any] | None:
    """Two nodes that must be equal are one.

    ``MATCH (a)-->(b), (c)-->(d) WHERE b = c`` is ``MATCH (a)-->(b), (b)-->(d) WITH *, b AS c``.
    """
    match, before, after = last
    tests = [] if match.optional else conjuncts(match.where)
    for test in tests:
        ends = equated(test)
        if len(ends) != 2 or any(after.columns.get(name) != NODE for name in ends):
            continue
        kept, new = sorted(ends, key=lambda name: (name not in before.columns, name))
        if new not in before.columns and is_total_match(match.patterns, None, before.columns):
            same = {new: s.Variable(kept)}
            rest = replace(match, where=all_of(each for each in tests if each is not test))
            if (found := substituted(rest, same)) is not None:
                return [found, projecting(after.identity | same)]
    return None


def equated(test: s.Expression) -> set[str]:
    """The variables of ``a = b``, or of the same test of their ids."""
    match test:
        case s.Binary("=", s.Variable(one), s.Variable(other)):
            return {one, other}
        case s.Binary("=", s.FunctionCall(name, (left,)), s.FunctionCall(same, (right,))):
            if name == same and name in ("id", "elementid"):
                return equated(s.Binary("=", left, right)) if type(left) is s.Variable else set()
    return set()


def one_projection(fresh: Fresh, first: Operation, last: Operation) -> list[Any] | None:
    """``WITH a.k AS x WITH x AS y`` is ``WITH a.k AS y``."""
    lower, upper = _plain_items(first), _plain_items(last)
    if lower is None or upper is None or first.before.imported.keys() & lower.keys() - upper.keys():
        return None
    values = substituted(tuple(upper.values()), lower)
    return None if values is None else [projecting(dict(zip(upper, values, strict=True)))]


def without_projection(fresh: Fresh, first: Operation, last: Operation) -> list[Any] | None:
    """``WITH a, b RETURN a.k`` is ``RETURN a.k``, unless a dropped name could mean something."""
    items = _plain_items(first)
    if items is None or any(value != s.Variable(name) for name, value in items.items()):
        return None
    return None if takes_all(last.clause) or has_pattern(last.clause) else [last.clause]


def _plain_items(operation: Operation) -> Items | None:
    """The items of a WITH that does nothing but name variables, properties and parameters."""
    clause, before, _ = operation
    items = items_of(clause.projection, before)
    plain = s.Literal, s.Parameter, s.Property, s.Variable
    is_plain = all(isinstance(v, plain) and type_of(v, before.columns) for v in items.values())
    if not is_plain or clause.where or not is_map(clause.projection):
        return None
    # In another scope, the variables of a pattern might be bound.
    return None if has_pattern(clause) else items


def across_projection(
    fresh: Fresh, first: Operation, between: Operation, last: Operation
) -> list[Any] | None:
    """A projection between two parts of a pattern comes after both.

    ``MATCH (a)-->(b) WITH b AS c MATCH (c)-->(d)`` is ``MATCH (a)-->(b) MATCH (b)-->(d) WITH b AS
    c, d``.
    """
    match, before = last.clause, between.before
    is_free = all(may_join(each) and not may_fail(each, rows) for each, rows, _ in (first, last))
    if not is_free or (items := _plain_items(between)) is None:
        return None
    own = _renamed(match, last.before.columns, before, fresh)
    moved = substituted(match, items | own)
    if moved is None or pattern_types(moved.patterns).keys().isdisjoint(before.columns):
        return None
    found = {name: own[name] for name in pattern_types(match.patterns) if name in own}
    return [first.clause, moved, projecting(items | found)]


def unnested(fresh: Fresh, first: Operation, last: Operation) -> list[Any] | None:
    """A dependent join with nothing but patterns is a join with these.

    ``CALL (a) { MATCH (a)-->(b) RETURN b.k AS k }`` and ``UNWIND [(a)-->(b) | b.k] AS k`` are
    ``MATCH (a)-->(b) WITH a, b.k AS k``.
    """
    clause, before, _ = last
    body: list[Any]
    match clause:
        case s.Unwind(s.PatternComprehension(pattern, where, value), name):
            if any(step.hops for step in pattern.relationships):  # a search would mix the lists
                return None
            seen, items = tuple(before.columns), {name: value}
            body = [s.Match((pattern,), where, False)]
        case s.CallSubquery(s.Query(parts=(part,)), optional=False, transactions=None):
            seen = imports_of(clause, part, before)
            *body, end = part.clauses
            body = body[clause.imports is None and not clause.everything :]
            if not isinstance(end, s.Return) or end.projection.star or not is_map(end.projection):
                return None
            items = items_of(end.projection, before)
        case _:
            return None
    inside = Relation({name: before.columns[name] for name in seen}, {}, {})
    for each in body:
        if type(each) is not s.Match or may_fail(each, inside):
            return None
        inside = relation_behind(inside, each)
    is_joined = body and mentioned(getattr(body[0], "patterns", ())).intersection(seen)
    if not is_joined or may_fail(first.clause, first.before):
        return None
    whole = (*body, tuple(items.values()))
    if not all(type_of(value, inside.columns) for value in items.values()):
        return None
    if (moved := substituted(whole, _renamed(whole, seen, before, fresh))) is None:
        return None
    results = dict(zip(items, moved[-1], strict=True))
    return [first.clause, *moved[:-1], projecting(before.identity | results)]


def _renamed(tree: Any, seen: Collection[str], around: Relation, fresh: Fresh) -> Items:
    """For each variable of a tree's own, one that is none of the columns ``around``."""
    own = sorted(mentioned(tree).difference(seen))
    return {name: fresh(name) if name in around.columns else s.Variable(name) for name in own}
