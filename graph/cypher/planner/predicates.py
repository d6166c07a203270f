"""Predicates in the form in which an index can answer them.

Two equivalences of three-valued logic, applied before a MATCH is planned:

* ``MATCH ... WITH n WHERE n.id = 1`` filters what MATCH may as well filter, if WITH does no more
  than hand variables on. Only comparisons of properties with constants are moved: they cannot
  fail, so nobody can tell at which step they were made. An OPTIONAL MATCH in between is no
  obstacle, unless it finds what is compared.
* ``(a AND b) OR (a AND c)`` is ``a AND (b OR c)``, and ``n.id = 1 OR n.id = 2`` is
  ``n.id IN [1, 2]``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher.planner.context import conjuncts, free_variables
from rayft.graph.cypher.syntax import (
    Binary,
    Clause,
    Expression,
    IsNull,
    ListLiteral,
    Literal,
    Match,
    Parameter,
    Property,
    Unary,
    Variable,
    With,
)

__all__ = ["factors", "filtered_early"]

_COMPARISONS = frozenset(("=", "<>", "<", "<=", ">", ">=", "STARTS_WITH", "ENDS_WITH", "CONTAINS"))
_CONNECTIVES = frozenset(("AND", "OR", "XOR"))
_CONSTANTS = (Literal, Parameter)


def filtered_early(clauses: tuple[Clause, ...]) -> tuple[Clause, ...]:
    """The clauses with predicates of a plain WITH moved into the MATCH before it."""
    result = list(clauses)
    for place, following in enumerate(clauses):
        if not isinstance(following, With) or following.where is None or not _hands_on(following):
            continue
        start = place - 1
        while start >= 0 and _is_match(result[start], optional=True):
            start -= 1
        if start < 0 or not _is_match(result[start], optional=False):
            continue
        match: Any = result[start]
        known = free_variables(match.patterns)
        moved: list[Expression] = []
        kept: list[Expression] = []
        for test in conjuncts(following.where):
            early = _plain(test) and (start == place - 1 or free_variables(test) <= known)
            (moved if early else kept).append(test)
        if moved:
            result[start] = replace(match, where=_all([*conjuncts(match.where), *moved]))
            result[place] = replace(following, where=_all(kept))
    return tuple(result)


def _is_match(clause: Clause, optional: bool) -> bool:
    return isinstance(clause, Match) and clause.optional is optional


def _hands_on(clause: With) -> bool:
    """Whether WITH gives the rows and variables that it gets, if perhaps fewer variables."""
    projection = clause.projection
    if projection.distinct or projection.order_by or projection.skip or projection.limit:
        return False
    return all(item.expression == Variable(item.name) for item in projection.items)


def _plain(test: Expression) -> bool:
    if isinstance(test, IsNull):
        return _property(test.operand)
    if isinstance(test, Unary) and test.operator == "NOT":
        return _plain(test.operand)
    if not isinstance(test, Binary):
        return False
    if test.operator in _CONNECTIVES:
        return _plain(test.left) and _plain(test.right)
    if test.operator == "IN":
        listed = test.right.items if isinstance(test.right, ListLiteral) else (test.right,)
        return _property(test.left) and all(isinstance(each, _CONSTANTS) for each in listed)
    sides = (test.left, test.right)
    return (
        test.operator in _COMPARISONS
        and any(_property(side) for side in sides)
        and all(_property(side) or isinstance(side, _CONSTANTS) for side in sides)
    )


def _property(expression: Expression) -> bool:
    return isinstance(expression, Property) and isinstance(expression.subject, Variable)


def _all(tests: list[Expression]) -> Expression | None:
    found: Expression | None = None
    for test in tests:
        found = test if found is None else Binary("AND", found, test)
    return found


def factors(predicate: Expression | None) -> list[Expression]:
    """The operands of a tree of ANDs, ORs with common factors taken apart."""
    return [factor for test in conjuncts(predicate) for factor in _factored(test)]


def _factored(predicate: Expression) -> list[Expression]:
    """Conjuncts that together say what one predicate says: common factors, then what is left."""
    if not isinstance(predicate, Binary) or predicate.operator != "OR":
        return [predicate]
    parts = [conjuncts(part) for part in _disjuncts(predicate)]
    common = [test for test in parts[0] if all(test in part for part in parts[1:])]
    left = [[test for test in part if test not in common] for part in parts]
    if not all(len(part) == 1 for part in left):
        return [predicate]
    members = _members([part[0] for part in left])
    return [predicate] if members is None else [*common, members]


def _disjuncts(predicate: Expression) -> list[Expression]:
    found: list[Expression] = []
    stack = [predicate]
    while stack:
        node = stack.pop()
        if isinstance(node, Binary) and node.operator == "OR":
            stack.extend((node.right, node.left))
        else:
            found.append(node)
    return found


def _members(tests: list[Expression]) -> Expression | None:
    """``property IN [constants]`` for equalities of one property with constants."""
    subject: Expression | None = None
    constants: list[Expression] = []
    for test in tests:
        if not isinstance(test, Binary) or test.operator != "=":
            return None
        sides = (test.left, test.right) if _property(test.left) else (test.right, test.left)
        if not _property(sides[0]) or not isinstance(sides[1], (Literal, Parameter)):
            return None
        if subject is not None and sides[0] != subject:
            return None
        subject = sides[0]
        constants.append(sides[1])
    assert subject is not None, "an OR has operands"
    return Binary("IN", subject, ListLiteral(tuple(constants)))
