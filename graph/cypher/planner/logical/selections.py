"""A total condition of a WITH moves into the clause before it, and so on towards its pattern.

    MATCH p = ... WITH length(p) AS n WHERE n < 3             MATCH p = ... WHERE length(p) < 3
    CALL () { ... RETURN a } WITH * WHERE a.k = 1             CALL () { ... WHERE a.k = 1 RETURN a }
    OPTIONAL MATCH (a)-->(b) WITH * WHERE b.k = 1             MATCH (a)-->(b) WHERE b.k = 1
    OPTIONAL MATCH (a)-->(b) WITH * WHERE b IS NULL           WITH * WHERE NOT EXISTS { (a)-->(b) }

The last two are outer joins that become an inner join and an anti-join.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random
from rayft.graph.cypher.algebra.failures import is_condition
from rayft.graph.cypher.algebra.relations import (
    Operation,
    groups,
    is_map,
    items_of,
    may_fail,
    only_reads,
    projecting,
    selecting,
)
from rayft.graph.cypher.algebra.types import ENTITIES
from rayft.graph.cypher.planner.logical.names import Fresh, mentioned, substituted
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, descendants, free_variables, has_pattern

__all__ = ["selected_sooner"]

# Each projection that a condition passes may double its size.
_PARTS_MAX = 100


def selected_sooner(fresh: Fresh, first: Operation, last: Operation) -> list[Any] | None:
    """Both clauses, with one condition of the last in the first."""
    clause, shape = last.clause, last.clause.projection
    if not clause.where or shape.skip or shape.limit or shape.distinct or groups(shape):
        return None
    tests, items = conjuncts(clause.where), items_of(shape, last.before)
    if is_random(both := (first.clause, clause)) or asserts(both):
        return None
    for test in tests:
        if has_pattern(tuple(items[name] for name in mentioned(test) if name in items)):
            continue
        moved = substituted(test, items)
        if moved is not None and not free_variables(moved):
            break  # a test of parameters may guard their use in the later ones
        is_total = moved is not None and is_condition(moved, last.before.columns)
        may_move = is_total and len(descendants(moved)) <= _PARTS_MAX
        if may_move and (found := _with_test(first, moved)):
            return [*found, replace(clause, where=all_of(t for t in tests if t is not test))]
    return None


def _with_test(operation: Operation, test: s.Expression) -> list[Any] | None:
    """Clauses for those rows of an operation that pass a test."""
    clause, before, after = operation
    new = after.columns.keys() - before.columns.keys()
    if isinstance(clause, s.Match):
        return _match_with_test(operation, test, new)
    if has_pattern(test):
        return None
    if isinstance(clause, s.With):
        items = items_of(clause.projection, before)
        # In a WHERE, an expression that equals an item means its column.
        hides = any(n in before.columns and v != s.Variable(n) for n, v in items.items())
        is_clear = not hides or all(isinstance(value, s.Variable) for value in items.values())
        return [selecting(clause, test)] if is_clear and is_map(clause.projection) else None
    if not isinstance(clause, s.CallSubquery) or clause.optional or not only_reads(clause):
        return None
    parts = [_part_with_test(part, test) for part in clause.query.parts]
    if not free_variables(test) <= new or None in parts:
        return None
    return [replace(clause, query=replace(clause.query, parts=tuple(parts)))]


def _match_with_test(operation: Operation, test: s.Expression, new: Set[str]) -> list[Any] | None:
    match, before, after = operation
    if any(path.shortest for path in match.patterns):  # a condition decides which path that is
        return None
    # Within a longer pattern, another one might be searched for far more rows.
    if has_pattern(test) and any(path.relationships for path in match.patterns):
        return None
    if match.optional and may_fail(match, before):
        return None
    entities = [s.Variable(name) for name in new if after.columns[name] in ENTITIES]
    is_found = isinstance(test, s.IsNull) and test.operand in entities
    if not match.optional or _rejects_nulls(test, new):
        required = replace(match, optional=False)
        return [required if is_found and _rejects_nulls(test, new) else selecting(required, test)]
    if not is_found:
        return None
    lacks = s.Unary("NOT", s.PatternPredicate(match.patterns, match.where, "subquery"))
    nulls = dict.fromkeys(sorted(new), s.Literal(None))
    return [projecting(before.identity, lacks), projecting(before.identity | nulls)]


def _part_with_test(part: s.SingleQuery, test: s.Expression) -> Any:
    *body, end = part.clauses
    if not body or not isinstance(end, s.Return) or end.projection.star:
        return None
    names = projecting({item.name: s.Variable(item.name) for item in end.projection.items})
    tested = s.With(end.projection, None), replace(names, where=test)
    return replace(part, clauses=(*body, *tested, s.Return(names.projection)))


def _rejects_nulls(test: s.Expression, names: Set[str]) -> bool:
    """Whether a total condition is not true where all of some variables are null."""
    match test:
        case s.Binary("AND" | "OR" as operator, left, right):
            sides = [_rejects_nulls(side, names) for side in (left, right)]
            return any(sides) if operator == "AND" else all(sides)
        case s.Binary(_, left, right):
            return _is_null(left, names) or _is_null(right, names)
        case s.IsNull(value, True) | s.HasLabels(value):
            return _is_null(value, names)
    return _is_null(test, names)


def _is_null(value: s.Expression, names: Set[str]) -> bool:
    subject = value.subject if isinstance(value, s.Property) else value
    return isinstance(subject, s.Variable) and subject.name in names
