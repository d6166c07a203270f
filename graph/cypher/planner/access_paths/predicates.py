"""Predicates in the form in which an index can answer them.

These hold in three-valued logic: ``(a AND b) OR (a AND c)`` implies ``a``; ``n.id = 1 OR n.id = 2``
is ``n.id IN [1, 2]``; ``any(x IN $ids WHERE n.id = x)`` is ``n.id IN $ids``; ``$x IN [n.a, n.b]``
is ``n.a = $x OR n.b = $x``; and ``n.id = coalesce($id, n.id)`` implies
``$id IS NULL OR n.id = $id``.
"""

from __future__ import annotations

from functools import partial, reduce

from rayft.graph.cypher.algebra.types import COMPARISONS, is_constant
from rayft.graph.cypher.planner.context import as_existence
from rayft.graph.cypher.syntax import (
    Binary,
    Comparison,
    Expression,
    FunctionCall,
    HasLabels,
    IsNull,
    ListComprehension,
    ListLiteral,
    Literal,
    Parameter,
    Property,
    Quantifier,
    Unary,
    Variable,
)
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["cannot_fail", "disjuncts", "factors", "links_of", "members_of"]

_CONNECTIVES = frozenset(("AND", "OR", "XOR"))
# A longer list of properties is not made a tree of ORs, which would be as deep.
_PROPERTIES_MAX = 8


def cannot_fail(test: Expression) -> bool:
    """Whether a predicate only compares labels and properties, so that no row makes it fail."""
    if isinstance(test, HasLabels):
        return isinstance(test.subject, Variable)
    if isinstance(test, IsNull):
        return _property(test.operand)
    if isinstance(test, Unary) and test.operator == "NOT":
        return cannot_fail(test.operand)
    if not isinstance(test, Binary):
        return False
    if test.operator in _CONNECTIVES:
        return cannot_fail(test.left) and cannot_fail(test.right)
    sides = (test.left, test.right)
    return test.operator in COMPARISONS and all(map(_is_operand, sides))


def _is_operand(value: Expression) -> bool:
    """Whether a value is a variable, its property, or the same for all rows."""
    return isinstance(value, Variable) or _property(value) or is_constant(value)


def links_of(test: Expression) -> list[Expression]:
    """The single comparisons of a chain such as ``a < b < c``; any other test as it is."""
    if isinstance(test, Comparison):
        return [*map(Binary, test.operators, test.operands, test.operands[1:])]
    return [test]


def members_of(value: Expression) -> Expression:
    """The different values for which ``x IN value`` holds; what is no list counts as one."""
    return FunctionCall("coll.distinct", (Binary("+", ListLiteral(()), value),))


def _property(expression: Expression) -> bool:
    return isinstance(expression, Property) and isinstance(expression.subject, Variable)


def factors(predicate: Expression | None) -> list[Expression]:
    """The operands of a tree of ANDs, ORs with common factors taken apart."""
    return [factor for test in conjuncts(predicate) for factor in _factored(as_existence(test))]


def _factored(predicate: Expression) -> list[Expression]:
    """Conjuncts that together say what one predicate says: common factors, then what is left."""
    if isinstance(predicate, Quantifier) and predicate.quantifier == "any":
        return [_membership(predicate)]
    if isinstance(predicate, Comparison) and len(free_variables(predicate)) > 1:
        links = links_of(predicate)
        return links if all(map(cannot_fail, links)) else [predicate]
    if not isinstance(predicate, Binary):
        return [predicate]
    if predicate.operator == "IN":
        return [_any_property(predicate)]
    if predicate.operator == "=":
        return [*_optional_filter(predicate), predicate]
    if predicate.operator != "OR":
        return [predicate]
    parts = [conjuncts(part) for part in disjuncts(predicate)]
    common = [test for test in parts[0] if all(test in part for part in parts[1:])]
    left = [[test for test in part if test not in common] for part in parts]
    members = _members([part[0] for part in left]) if {*map(len, left)} == {1} else None
    if members is not None:
        return [*common, members]
    # The OR implies its common factors, so it may stay as it is beside them.
    return [*(test for test in common if cannot_fail(test)), predicate]


def _membership(each: Quantifier) -> Expression:
    """``property IN list`` for ``any(x IN list WHERE property = x)``; else the predicate itself."""
    test, member = each.predicate, Variable(each.variable)
    if not isinstance(test, Binary) or test.operator != "=":
        return each
    for subject, value in ((test.left, test.right), (test.right, test.left)):
        if not _property(subject) or each.variable in free_variables(subject):
            continue
        if value == member:
            return Binary("IN", subject, each.source)
        if isinstance(value, Property) and value.subject == member:
            return Binary("IN", subject, ListComprehension(each.variable, each.source, None, value))
    return each


def _any_property(test: Binary) -> Expression:
    """An OR of equalities for ``$x IN [n.a, n.b]``; else the predicate itself."""
    items = test.right.items if isinstance(test.right, ListLiteral) else ()
    if not 1 < len(items) <= _PROPERTIES_MAX or not all(map(_property, items)):
        return test
    if not isinstance(test.left, (Literal, Parameter)):
        return test
    equalities: list[Expression] = [Binary("=", item, test.left) for item in items]
    return reduce(partial(Binary, "OR"), equalities)


def _optional_filter(test: Binary) -> list[Expression]:
    """What ``n.key = coalesce($x, n.key)`` implies, in the form that an index answers."""
    call = test.right
    if not isinstance(call, FunctionCall) or call.name != "coalesce" or not _property(test.left):
        return []
    given = call.arguments[0]
    if call.arguments[1:] != (test.left,) or not isinstance(given, Parameter):
        return []
    return [Binary("OR", IsNull(given, negated=False), Binary("=", test.left, given))]


def disjuncts(predicate: Expression) -> list[Expression]:
    """The operands of a tree of ORs."""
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
